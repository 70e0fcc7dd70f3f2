# SPDX-License-Identifier: Apache-2.0
"""The project of admin_project.py. The variable SETTINGS has the test's settings, as JSON."""
import json
import os

SECRET_KEY = 'only for tests'
DEBUG, ALLOWED_HOSTS = True, ['*']  # runserver then serves the styles
ROOT_URLCONF, STATIC_URL, TIME_ZONE = 'urls', '/static/', 'Europe/Berlin'
INSTALLED_APPS = ['celadon.django.Outbox', 'celadon.django.Records', 'shop',
                  *(f'django.contrib.{name}' for name in ('admin', 'auth', 'contenttypes', 'sessions', 'messages', 'staticfiles'))]
MIDDLEWARE = ['django.contrib.sessions.middleware.SessionMiddleware', 'django.middleware.csrf.CsrfViewMiddleware',
              'django.contrib.auth.middleware.AuthenticationMiddleware', 'django.contrib.messages.middleware.MessageMiddleware']
TEMPLATES = [{'BACKEND': 'django.template.backends.django.DjangoTemplates', 'APP_DIRS': True, 'OPTIONS': {'context_processors': [
    'django.template.context_processors.request', 'django.contrib.auth.context_processors.auth', 'django.contrib.messages.context_processors.messages']}}]
DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': 'shop.db'}}
SCHEDULES = {'nightly-report': {'task': 'shop.tasks.report_sales', 'schedule': '0 3 1 1 *', 'timezone': 'America/New_York'}}
globals().update(json.loads(os.environ.get('SETTINGS', '{}')))
TASKS = {'default': {'BACKEND': 'celadon.django.Backend', 'QUEUES': ['default', 'mail'], 'SCHEDULES': SCHEDULES,
                     'OPTIONS': {'prefix': 'shop.', 'max_attempts': 1, 'concurrency': 1, 'processes': False}}}
