# SPDX-License-Identifier: Apache-2.0
"""The backend for Django's tasks, behind celadon.django. This folder is also the Django application
celadon.django.Outbox.

options.py, message.py and postponing.py need no Django. Only enqueueing.py, running.py and
starting.py need Django's tasks, through interface.py. This folder may import every other
folder except _driver.

An import or Django's setup opens no connection and starts no thread, because the process may fork.
"""
