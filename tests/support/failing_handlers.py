# SPDX-License-Identifier: Apache-2.0
"""The Python handlers of test_failure_table.py: `failing_handlers.py URL HANDLER API`. Each message names the way in which its handler fails."""

import asyncio
import collections
import logging
import signal
import sys

import celadon
import celadon.aio

URL, HANDLER, API = sys.argv[1:]
attempts = collections.Counter()


class Empty(Exception):
    def __len__(self):
        return 0


class BrokenLength(Exception):
    def __len__(self):
        raise KeyError('fields')


class BrokenText(Exception):
    def __str__(self):
        raise KeyError('text')


class BrokenAttributes(Exception):
    def __getattr__(self, name):
        raise KeyError(name)


def caused_by(cause):
    error = ValueError('the disk is full')
    error.__cause__ = cause
    return error


ERRORS = {
    'ordinary': lambda: ValueError('the disk is full'),
    'empty': lambda: ValueError(''),
    'latin-1': lambda: ValueError(b'caf\xe9 is busy'),
    'all-bytes': lambda: ValueError(bytes(range(256)).decode(errors='surrogateescape')),
    'huge': lambda: ValueError('中' * 2**20),  # 18 MiB in the JSON of a failure
    'zero-length': Empty,
    'broken-length': BrokenLength,
    'broken-text': BrokenText,
    'broken-attributes': BrokenAttributes,
    'broken-cause': lambda: caused_by(BrokenAttributes()),
    'broken-syntax-error': lambda: SyntaxError('invalid', ('file', 1, 1, 5)),
}


def attempt(failure):
    sys.stderr.write(f'attempt {failure}\n')
    attempts[failure] += 1
    if failure == 'unencodable-result':
        return {object(): 1}
    if failure != 'none' and attempts[failure] == 1:
        raise ERRORS[failure]()


async def attempt_in_coroutine(failure):
    return attempt(failure)


run = {'def': attempt, 'async': attempt_in_coroutine, 'wait': lambda failure: celadon.wait(attempt_in_coroutine(failure))}[API.split('-')[1]]


class Endpoint:
    def run(self, context, failure):
        return run(failure)

    def info(self, context, publisher, event_type, payload, metadata):
        return run(payload['failure'])


class BatchEndpoint:
    def info(self, messages):
        message, = messages
        return run(message['payload']['failure'])


async def listen(events):
    async for event in events:
        with event, event.process(requeue=True):
            attempt(event.payload['failure'])


async def serve_with_aio():
    stopped = asyncio.ensure_future(celadon.aio.stopped())
    async with celadon.aio.connect(URL) as bus:
        if HANDLER == 'listener':
            async with bus.notifications('notifications', pool='jobs') as events:
                listening = asyncio.ensure_future(listen(events))
                await stopped
            await listening
        elif HANDLER == 'worker':
            async with bus.worker(lambda event: run(event.payload['failure']), queue='jobs', max_attempts=1, failure_pause=0):
                await stopped
        else:
            async with bus.server('jobs', 'host', [Endpoint()], ack_late=True):
                await stopped


def serve_with_driver():
    import oslo_messaging
    from oslo_config import cfg

    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    if 'listener' in HANDLER:
        transport = oslo_messaging.get_notification_transport(cfg.CONF, f'celadon+{URL}')
        targets = [oslo_messaging.Target(topic='notifications')]
        options = {'executor': 'threading', 'pool': 'jobs', 'allow_requeue': HANDLER != 'dropping-listener'}
        if HANDLER == 'batch-listener':
            server = oslo_messaging.get_batch_notification_listener(transport, targets, [BatchEndpoint()], batch_size=2, batch_timeout=0.01, **options)
        else:
            server = oslo_messaging.get_notification_listener(transport, targets, [Endpoint()], **options)
    else:
        transport = oslo_messaging.get_rpc_transport(cfg.CONF, f'celadon+{URL}')
        server = oslo_messaging.get_rpc_server(transport, oslo_messaging.Target(topic='jobs', server='host'), [Endpoint()], executor='threading')
    server.start(override_pool_size=1)  # no other thread can hide a thread's end
    signal.sigwait([signal.SIGTERM])
    server.stop()
    server.wait()
    transport.cleanup()


class OneShortLine(logging.Formatter):
    def format(self, record):
        return f'{record.levelname} {super().format(record)!a:.2000}'


logging.basicConfig()
logging.getLogger().handlers[0].setFormatter(OneShortLine())
if API.startswith('aio'):
    asyncio.run(serve_with_aio())
else:
    serve_with_driver()
