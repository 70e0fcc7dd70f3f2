# SPDX-License-Identifier: Apache-2.0
"""The project of test_django_tasks.py. The variable SETTINGS has the test's settings, as JSON."""
import json
import os

SECRET_KEY = 'only for tests'
INSTALLED_APPS = ['jobs']
globals().update(json.loads(os.environ['SETTINGS']))
