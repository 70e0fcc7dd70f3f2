#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A Django project whose tasks run on Celadon. docs/python/django-tasks.md shows a run."""
import os

from django.core import management

if __name__ == '__main__':
    os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'store.settings')
    management.execute_from_command_line()
