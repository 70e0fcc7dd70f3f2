# SPDX-License-Identifier: Apache-2.0
import logging

from django.tasks import task

from store.models import Order


@task
def book(order_id: int) -> None:
    """A task can run twice, so only the first run books the order."""
    if Order.objects.filter(id=order_id, is_booked=False).update(is_booked=True):
        logging.info('booked order %d', order_id)
