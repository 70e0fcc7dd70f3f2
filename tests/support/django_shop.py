# SPDX-License-Identifier: Apache-2.0
"""A Django site that publishes an event after the transaction of each request."""

import os

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import transaction
from django.http import HttpResponse
from django.urls import path

import celadon

URL = os.environ['BROKER_URL']


def order(request, number):
    with transaction.atomic():
        transaction.on_commit(lambda: celadon.publish(URL, 'orders', number))
    return HttpResponse(status=201)


settings.configure(ROOT_URLCONF=__name__, SECRET_KEY='test', USE_I18N=False,
                   DATABASES={'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': ':memory:'}})
urlpatterns = [path('orders/<int:number>', order)]
application = get_wsgi_application()
