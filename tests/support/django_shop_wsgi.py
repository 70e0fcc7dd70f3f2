# SPDX-License-Identifier: Apache-2.0
"""Publishes an event when gunicorn loads this module, and imports the Django site at the first request.

If Debian 13's Django is imported before gevent's monkey patch, all greenlets share one database connection, and requests fail."""

import importlib
import os

import celadon


def application(environ, start_response):
    return importlib.import_module('django_shop').application(environ, start_response)


celadon.publish(os.environ['BROKER_URL'], 'orders', 'loaded')
