# SPDX-License-Identifier: Apache-2.0
"""The mask for passwords in logged tracebacks, and its effect on the program's logging."""

import base64
import io
import logging
import logging.handlers
import random
import uuid

import pytest

from celadon._common.masking import _filter_record, text_of
from test_python_aio import aio, in_a_loop
from test_python_casts import until

LOG = logging.getLogger('celadon')
PASSWORD, KEY = 'hV3kQ8zL/n5XcJ1wYd6G', 'key_Tq7mZx2K'
TEXT = f'{KEY} is unknown to postgres://shop:{PASSWORD}@db/shop'


class Redacting(logging.Formatter):
    def formatException(self, info):
        return super().formatException(info).replace(KEY, '[removed]')


class Delegating(logging.Formatter):
    def format(self, record):
        return Redacting().format(record)


class Colouring(logging.Formatter):
    def format(self, record):
        return f'\x1b[31m{super().format(record)}\x1b[0m'


class Dropping(logging.Formatter):
    def format(self, record):
        record.exc_info = None
        return super().format(record)


def raise_key_error(*unused):
    raise KeyError('unprintable')


UNPRINTABLE = {'getattr': {'__getattr__': raise_key_error}, 'str': {'__str__': raise_key_error}, 'bool': {'__bool__': raise_key_error},
               'empty': {'__len__': lambda self: 0}, 'len': {'__len__': raise_key_error}}


@pytest.fixture
def handler(monkeypatch):
    """The only handler of the package's logger."""
    handler = logging.StreamHandler(io.StringIO())
    monkeypatch.setattr(LOG, 'handlers', [handler])
    monkeypatch.setattr(LOG, 'propagate', False)
    return handler


async def run_failing_job(error, cause=None):
    """The job must run once, whatever happens to its log record."""
    async def handle(event):
        attempts.append(event.payload)
        raise error from cause

    attempts = []
    async with aio.connect(f'memory://{uuid.uuid4()}') as bus, bus.worker(handle, queue='jobs', max_attempts=1) as worker:
        await bus.publish('jobs', 17)
        await until(lambda: worker.stats().dead_lettered == 1)
    assert attempts == [17]


def filter_record_of(error, has_frames=True):
    try:
        raise error
    except Exception:
        record = logging.makeLogRecord({'msg': '%s', 'args': (error,), 'exc_info': (type(error), error, error.__traceback__ if has_frames else None)})
    assert _filter_record(record)
    return record


@pytest.mark.parametrize('formatter', [None, Colouring()], ids=['default', 'colouring'])
@in_a_loop
async def test_a_workers_traceback_has_the_url_without_its_password(handler, formatter):
    handler.setFormatter(formatter)
    await run_failing_job(RuntimeError('no booking'), OSError(TEXT))
    assert f'OSError: {TEXT.replace(PASSWORD, "***")}\n' in handler.stream.getvalue()


@pytest.mark.parametrize('place', ['root', 'package', 'instance', 'delegate', 'buffer'])
@in_a_loop
async def test_the_mask_does_not_bypass_the_programs_formatter(handler, monkeypatch, place):
    handler.setFormatter(Redacting())
    with monkeypatch.context() as patch:
        if place == 'root':
            LOG.handlers, LOG.propagate = [], True
            patch.setattr(logging.root, 'handlers', [handler])
        elif place == 'instance':
            handler.setFormatter(logging.Formatter())
            handler.formatter.formatException = Redacting().formatException
        elif place == 'delegate':
            handler.setFormatter(Delegating())
        elif place == 'buffer':
            LOG.handlers = [logging.handlers.MemoryHandler(1, target=handler)]
        await run_failing_job(RuntimeError('no booking'), OSError(TEXT))
    assert '[removed]' in handler.stream.getvalue() and KEY not in handler.stream.getvalue()


@pytest.mark.parametrize('place', ['handler', 'logger'])
@in_a_loop
async def test_the_mask_does_not_bypass_a_filter_that_removes_the_exception(handler, monkeypatch, place):
    def remove_exception(record):
        record.exc_info = None
        return True

    owner = handler if place == 'handler' else LOG
    monkeypatch.setattr(owner, 'filters', [*owner.filters, remove_exception])
    await run_failing_job(RuntimeError('no booking'), OSError(TEXT))
    assert 'no booking' in handler.stream.getvalue() and KEY not in handler.stream.getvalue()


@in_a_loop
async def test_the_mask_does_not_bypass_a_formatter_that_drops_the_exception(handler):
    handler.setFormatter(Dropping())
    await run_failing_job(RuntimeError('no booking'), OSError(TEXT))
    assert 'no booking' in handler.stream.getvalue() and KEY not in handler.stream.getvalue()


def test_an_error_in_the_programs_formatter_does_not_leave_the_filter(handler, monkeypatch):
    handler.setFormatter(logging.Formatter())
    monkeypatch.setattr(handler.formatter, 'format', raise_key_error)
    assert filter_record_of(OSError(TEXT)).exc_text is None


@in_a_loop
async def test_a_job_with_an_unprintable_exception_runs_once(handler):
    await run_failing_job(type('ApiError', (Exception,), UNPRINTABLE['getattr'])(TEXT))
    assert 'ApiError' in handler.stream.getvalue() and PASSWORD not in handler.stream.getvalue()


@pytest.mark.parametrize('has_frames', [True, False])
@pytest.mark.parametrize('kind', UNPRINTABLE)
def test_the_mask_accepts_an_unprintable_exception(handler, kind, has_frames):
    text = handler.format(filter_record_of(type('ApiError', (Exception,), UNPRINTABLE[kind])(TEXT), has_frames))
    assert 'ApiError' in text and PASSWORD not in text
    assert ('in filter_record_of' in text) == has_frames


def test_a_harmless_traceback_is_left_to_the_formatter(handler):
    assert filter_record_of(OSError('postgres://db:5432/shop')).exc_text is None


def test_unescaped_base64_passwords_are_masked():
    rng = random.Random(1)  # fixed, because a rare password looks like a port and a path
    for _ in range(200):
        password = base64.b64encode(rng.randbytes(rng.randrange(12, 65))).decode()
        assert text_of(OSError(f'no postgres://shop:{password}@db/shop')) == 'no postgres://shop:***@db/shop'


def test_a_url_without_a_password_stays_readable():
    for text in ('https://api:8443/users/ann@shop', 'smtp://mail:25 refuses guest@shop', 'no response from http://api: ask ann@shop',
                 'rabbit://one:5672,two:5672/ has no user ann@shop', 'http://api:{port}/users/ann@shop', 'http://api:/users/ann@shop',
                 'http://[::1]:80/users/ann@shop'):
        assert text_of(OSError(text)) == text
