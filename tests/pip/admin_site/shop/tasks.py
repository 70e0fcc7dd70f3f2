# SPDX-License-Identifier: Apache-2.0
"""Each start adds a line to the file `ledger`."""
import importlib
import os
import time

task = importlib.import_module(os.environ['TASKS_PACKAGE']).task


def note(*words):
    with open('ledger', 'a') as file:
        print(*words, file=file)


@task
def create_invoice(order):
    note('invoice', order)
    if not os.path.exists('repaired'):
        raise ConnectionError('the PDF service returned HTTP 503')
    return {'invoice': f'R-{order}'}


@task(queue_name='mail')
def send_receipt(order, language='en'):
    note('receipt', order)


@task(queue_name='mail')
def send_reminder(order):
    note('reminder', order)


@task(takes_context=True)
def import_prices(context, file):
    """Runs while the file exists."""
    note('import', file)
    while os.path.exists(file):
        context.raise_if_stopping()
        time.sleep(0.02)


@task
def report_sales():
    note('report')


@task(takes_context=True)
def reset_login(context, user, token):
    return {'user': user, 'new_password': token}


@task
def echo(*args, **kwargs):
    note('echo')


@task
def fail(*args, **kwargs):
    """The files `cause` and `error` have the texts, so that the arguments do not."""
    with open('cause') as cause, open('error') as error:
        raise RuntimeError(error.read()) from OSError(cause.read())
