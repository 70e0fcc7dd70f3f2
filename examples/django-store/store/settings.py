# SPDX-License-Identifier: Apache-2.0
"""The database is a file in the current directory."""
SECRET_KEY = 'only for this example'
INSTALLED_APPS = ['django.tasks', 'store']  # with django.tasks, `manage.py check` checks TASKS
DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': 'store.sqlite3'}}

TASKS = {'default': {'BACKEND': 'celadon.django.Backend', 'OPTIONS': {'prefix': 'store.'}}}
