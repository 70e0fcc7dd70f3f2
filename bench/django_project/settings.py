# SPDX-License-Identifier: Apache-2.0
"""The project of bench/django-tasks, bench/task-rates and bench/task-records, which pass each contender's settings as JSON."""
import json
import os

SECRET_KEY = 'only for the benchmark'
globals().update(json.loads(os.environ['SETTINGS']))
