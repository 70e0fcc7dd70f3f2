# SPDX-License-Identifier: Apache-2.0
"""Tasks that write their observations to the file `notes`. With the variable NEW, this module is the next release."""
import asyncio
import importlib
import importlib.util
import json
import os
import sys
import time

from django.db.models import F
from django.utils.functional import SimpleLazyObject

import celadon
from jobs.models import Order

task = importlib.import_module(os.environ['TASKS_PACKAGE']).task


def note(*values):
    with open('notes', 'a') as file:
        file.write(json.dumps(values, default=str) + '\n')


def wait_while_held(name, between=lambda: None):
    while os.path.exists(name):
        between()
        time.sleep(0.02)


@task
def echo(*args, **kwargs):
    note('echo', args, kwargs)
    return {'not JSON'}


@task
async def count_orders():
    await asyncio.sleep(0)
    note('orders', await Order.objects.acount())
    await echo.aenqueue('from a task')


@task(takes_context=True)
def describe(context):
    result = context.task_result
    note('describe', {'id': result.id, 'status': result.status, 'queue': result.task.queue_name, 'attempt': context.attempt, 'now': time.time(),
                      'enqueued_at': result.enqueued_at, 'run_after': result.task.run_after})


@task(takes_context=True)
def fail(context, name, how='error'):
    note(name, context.attempt)
    if how == 'error':
        raise OSError('the server is down')
    if how == 'exit':
        sys.exit(0)
    if how == 'reject':
        raise celadon.Reject('invalid')
    if how == 'coroutine':
        return asyncio.sleep(0)
    if context.attempt < 3:
        raise celadon.Retry(after=1)


@task(takes_context=True)
def import_rows(context, name, swallows=False):
    note('begun', name, context.attempt)
    try:
        wait_while_held('hold', context.raise_if_stopping)
    except celadon.Stopping:
        if swallows:
            return
        raise
    note('imported', name)


@task(takes_context=True)
async def import_rows_async(context, name):
    import_rows.func(context, name)


@task
def book(number, held=False):
    if held:
        note('held', number)
        wait_while_held('hold')
    try:
        is_found = Order.objects.filter(id=number).update(bookings=F('bookings') + 1)
    except Exception as error:
        raise RuntimeError('the booking has failed') from error
    if not is_found:
        note('no row', number)


if os.environ.get('NEW'):
    @task(takes_context=True)
    def added(context, number):
        assert context.attempt == 1
        book.func(number)

    @task
    def changed(number):
        book.func(number)
else:
    @task
    def changed():
        note('the old function')


lazy_object = SimpleLazyObject(lambda: note('evaluated'))


def add_lazy_module(name):
    spec = importlib.util.spec_from_file_location(name, 'unimported.py')
    spec.loader = importlib.util.LazyLoader(spec.loader)
    sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(sys.modules[name])
