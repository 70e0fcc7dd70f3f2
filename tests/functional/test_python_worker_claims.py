# SPDX-License-Identifier: Apache-2.0
"""Claims: a quick handler begins the next prefetched event itself. lib/worker/offers_test.c has the library's side."""

import asyncio
import collections
import contextlib
import contextvars
import json
import logging
import re
import signal
import subprocess
import threading
import time
import uuid

import pytest

from parts import PATIENCE_S, FileBus, poll
from parts.example import wait_for_consumers
from parts.python_service import PYTHON, driver_environment
from test_python_aio import aio, celadon, in_a_loop
from test_python_casts import until
from test_python_worker_delivery import PRELUDE, run

CONCURRENCY = 4  # the default


@pytest.fixture
def file_bus(tmp_path):
    return FileBus(tmp_path / 'bus.db')


async def fill(link, queue, count):
    await asyncio.gather(*(link.publish(queue, number, declare=True) for number in range(count)))


@contextlib.asynccontextmanager
async def with_backlog(url, handle, count, **options):
    """By default, the worker prefetches all events."""
    async with aio.connect(url) as link:
        await fill(link, 'orders', count)
        async with link.worker(handle, queue='orders', **{'prefetch': count, **options}) as worker:
            yield worker


@pytest.fixture
def claims(monkeypatch):
    """Has the inbox of each claim. Every attempt counts as quick."""
    def claim(inbox, arrival):
        claimed = original(inbox, arrival)
        made.extend([inbox] * bool(claimed))
        return claimed

    made, original = [], celadon._core.claim
    monkeypatch.setattr('celadon._core.claim', claim)
    monkeypatch.setattr('celadon._worker.attempts.QUICK_S', PATIENCE_S)
    monkeypatch.setattr('celadon._runtime.handler_threads.ALONE_S', PATIENCE_S)
    return made


@pytest.mark.long
@pytest.mark.parametrize('way', ['coroutine', 'thread'])
@in_a_loop
async def test_claimed_events_keep_the_concurrency_beside_retries_and_share_no_context(claims, way):
    def begin(event):
        running.append(event)
        seen.append((len(running), variable.get(None)))
        variable.set(event)

    def end(event):
        running.remove(event)
        if event.attempt == 1 and event.payload % 50 == 0:
            raise OSError
        handled.append(event.payload)

    def handle(event):
        begin(event)
        time.sleep(0.01)
        end(event)

    async def handle_in_loop(event):
        begin(event)
        await asyncio.sleep(0.01)
        end(event)

    running, seen, handled, variable = [], [], [], contextvars.ContextVar('variable')
    async with with_backlog('memory://claims-' + way, handle if way == 'thread' else handle_in_loop, 600) as worker:
        await until(lambda: worker.stats().handled == 600)
    assert claims and sorted(handled) == list(range(600))
    assert max(count for count, _ in seen) == 4 and {value for _, value in seen} == {None}


@in_a_loop
async def test_coroutines_begin_in_the_order_of_their_events(claims):
    async def handle(event):
        begun.append(event.payload)
        if event.payload % 50 == 0:
            await asyncio.sleep(0.002)

    begun = []
    async with with_backlog('memory://claims-in-order', handle, 3000) as worker:
        await until(lambda: worker.stats().handled == 3000)
    assert claims and begun == list(range(3000))


@in_a_loop
async def test_a_thread_that_has_posted_a_callback_leaves_its_acknowledgement_to_the_event_loop(claims):
    def handle(event):
        if event.payload == 0:  # with two free threads, one report can cover both attempts
            released.wait(PATIENCE_S)
            return
        time.sleep(0.002)
        loop.call_soon_threadsafe(store, event)

    def store(event):
        time.sleep(0.002)
        counts.extend(worker.stats().handled - event.payload for worker in workers)

    loop, counts, workers, released = asyncio.get_running_loop(), [], [], threading.Event()
    async with with_backlog('memory://callbacks', handle, 100, concurrency=2) as worker:
        workers.append(worker)
        await until(lambda: worker.stats().handled == 99)
        released.set()
    assert claims and set(counts) == {-1}


KEEPS_THE_GIL = '''
import ctypes, celadon._runtime.handler_threads, celadon._worker.attempts
celadon._runtime.handler_threads.ALONE_S = celadon._worker.attempts.QUICK_S = 10
pause = ctypes.PyDLL(None).pause
{keyword} handle(event):
    if event.payload < 4:
        time.sleep(0.3)  # until all events have arrived
    while event.payload >= 40:  # among the library's first 64 offers
        pause()
async def main():
    async with celadon.aio.connect(URL) as bus:
        for number in range(100):
            await bus.publish('orders', number, declare=True)
        print('published', flush=True)
        async with bus.worker(handle, queue='orders', prefetch=100):
            await asyncio.Event().wait()
asyncio.run(main())'''


@pytest.mark.long
@pytest.mark.parametrize('keyword', ['async def', 'def'])
def test_a_handler_that_keeps_the_gil_delays_no_claimed_events_acknowledgement(file_bus, keyword):
    def count_events():
        queue = file_bus.queue('orders')
        return queue.ready + queue.unacked

    unfinished = set(range(40, 100))
    command = [*PYTHON, '-c', PRELUDE + KEEPS_THE_GIL.format(keyword=keyword), file_bus.url()]
    with subprocess.Popen(command, env=driver_environment(), stdout=subprocess.PIPE, text=True) as worker:
        try:
            assert worker.stdout.readline() == 'published\n'
            # Each other slot can hold one earlier event.
            poll(lambda: count_events() < len(unfinished) + CONCURRENCY, 'the acknowledgements')
        finally:
            worker.kill()
    poll(lambda: not file_bus.queue('orders').unacked, 'the requeued events')
    assert unfinished <= {int(message.body) for message in file_bus.take('orders')}


@in_a_loop
async def test_a_stop_begins_no_further_event_and_requeues_the_offers(claims, file_bus):
    async def handle(event):
        handled.append(event.payload)
        await asyncio.sleep(0.002)

    handled = []
    async with with_backlog(file_bus.url(), handle, 200) as worker:
        await until(lambda: len(claims) > 8)
        begun = len(handled) + 4
    assert worker.stats().handled == len(handled) <= begun
    assert sorted(handled + [int(message.body) for message in file_bus.take('orders')]) == list(range(200))


@pytest.mark.parametrize('options, quick_s', [({'prefetch': CONCURRENCY}, PATIENCE_S), ({}, 0.001), ({'concurrency': 1}, PATIENCE_S),
                                              ({'retry_queue': False}, PATIENCE_S)])
@in_a_loop
async def test_no_claim_follows_a_slow_attempt_or_breaks_an_order_and_prefetch_turns_claims_off(claims, monkeypatch, options, quick_s):
    async def handle(event):
        await asyncio.sleep(0.003)

    monkeypatch.setattr('celadon._worker.attempts.QUICK_S', quick_s)
    async with with_backlog(f'memory://{uuid.uuid4()}', handle, 40, **options) as worker:
        await until(lambda: worker.stats().handled == 40)
    assert not claims


@in_a_loop
async def test_a_claimed_event_has_its_properties_its_timeout_and_its_dead_letter(claims):
    async def handle(event):
        seen.append((event.payload, event.headers, event.message_id, event.event_type, event.routing_key, event.attempt, event.redelivered))
        if event.payload == 20:
            raise aio.Reject('hopeless')
        if event.payload == 21:
            await asyncio.Event().wait()

    def headers_of(number):
        return {'number': -number, 'größe': [0.5, None, True, {'a': '\0'}]}

    seen, dead = [], asyncio.Queue()
    async with aio.connect('memory://claimed-properties') as link:
        for number in range(100):
            await link.publish('orders', number, headers=headers_of(number), message_id=f'id-{number}', event_type='paid', declare=True)
        async with link.worker(handle, queue='orders', prefetch=100, timeout=0.2, max_attempts=1) as worker:
            await until(lambda: (worker.stats().handled, worker.stats().dead_lettered) == (98, 2))
        async with link.worker(dead.put, queue='orders.dead'):
            letters = [await dead.get(), await dead.get()]
    assert claims and seen == [(number, headers_of(number), f'id-{number}', 'paid', 'orders', 1, False) for number in range(100)]
    assert [(letter.payload, 'timeout' in letter.headers['x-celadon-error']) for letter in letters] == [(20, False), (21, True)]


# --- Neighbours --------------------------------------------------------------------------------

@pytest.mark.long
@pytest.mark.parametrize('prefetch', [CONCURRENCY, 256])
@in_a_loop
async def test_coroutines_keep_their_share_beside_the_backlog_of_threads(prefetch):
    async def handle_in_loop(event):
        await released.wait()
        counts['loop'] += 1

    def handle(event):
        counts['threads'] += 1

    counts, released = collections.Counter(), asyncio.Event()
    async with aio.connect(f'memory://{uuid.uuid4()}') as link:
        await fill(link, 'loop', 2000)
        await fill(link, 'threads', 2000)
        async with link.worker(handle_in_loop, queue='loop', prefetch=prefetch), link.worker(handle, queue='threads', prefetch=256):
            released.set()
            await until(lambda: max(counts.values(), default=0) > 1600)
            assert counts['loop'] > counts['threads'] / 4


@in_a_loop
async def test_claims_resume_after_the_event_of_a_neighbour(claims):
    async def handle(event):
        await released.wait()
        await asyncio.sleep(0.001)

    events, released = asyncio.Queue(), asyncio.Event()
    async with aio.connect('memory://neighbour') as link, link.worker(events.put, queue='other'):
        await fill(link, 'orders', 300)
        async with link.worker(handle, queue='orders', prefetch=300) as worker:
            await link.publish('other', 0)
            await events.get()
            released.set()
            await until(lambda: worker.stats().handled == 300)
    assert claims


# --- Kills, lost connections and leaks ---------------------------------------------------------

LEDGER = '''
import celadon._worker.attempts
celadon._worker.attempts.QUICK_S = 10  # also on a busy machine
{keyword} handle(event):
    os.write(1, b'%d ' % event.payload)
    if event.payload == 300:
        os.kill(os.getpid(), 9)
async def main():
    async with celadon.aio.connect(URL) as bus:
        await asyncio.gather(*(bus.publish('orders', number, declare=True) for number in range(500)))
        async with bus.worker(handle, queue='orders', prefetch=100):
            await asyncio.Event().wait()
asyncio.run(main())'''


@pytest.mark.long
@pytest.mark.parametrize('keyword', ['async def', 'def'])
def test_a_kill_loses_no_event_and_repeats_at_most_the_prefetch_count(bus, keyword):
    done = subprocess.run([*PYTHON, '-c', PRELUDE + LEDGER.format(keyword=keyword), bus.url()], env=driver_environment(), capture_output=True, text=True,
                          timeout=2 * PATIENCE_S, check=False)
    assert done.returncode == -signal.SIGKILL, done.stderr
    wait_for_consumers(bus, 'orders', 0)
    begun, left = set(map(int, done.stdout.split())), {json.loads(message.body) for message in bus.empty('orders')}
    assert begun | left == set(range(500)) and 300 in left and len(begun & left) <= 100


@in_a_loop
async def test_a_lost_connection_logs_its_late_acknowledgements_once_with_their_count(claims, bus, caplog):
    async def handle(event):
        begun.append(event.payload)
        await released.wait()

    begun, released = [], asyncio.Event()
    caplog.set_level(logging.WARNING)
    async with with_backlog(bus.url(), handle, 20, concurrency=10, prefetch=10) as worker:
        await until(lambda: len(begun) == 10)
        await asyncio.to_thread(bus.delete_queue, 'orders')  # else the worker would match the redeliveries with the running events
        await asyncio.to_thread(bus.close_connections)
        await until(lambda: 'TRANSPORT-DOWN' in caplog.text)
        released.set()
        await until(lambda: worker.stats().handled == 10)
    await until(lambda: 'NOTIFICATION-ACK-LATE' in caplog.text)
    line, = (line for line in caplog.messages if 'NOTIFICATION-ACK-LATE' in line)
    assert ' 10 events ' in line


@pytest.mark.sanitized
@pytest.mark.long
def test_claims_failures_and_stops_handle_each_event_once_and_leak_no_memory(file_bus):
    """With AddressSanitizer, the program ends with a leak check. `make soak-worker` also runs this test with ThreadSanitizer."""
    output = run(file_bus, '''
import collections, ctypes, datetime, celadon._worker.attempts
celadon._worker.attempts.QUICK_S = 10
logging.disable(logging.ERROR)
handled = collections.Counter()
def handle(event):
    number = event.payload['number']
    if number % 100 == 7:
        raise celadon.aio.Reject('hopeless')
    if number % 100 == 8 and event.attempt == 1:
        raise OSError
    handled[number] += 1
async def handle_in_loop(event):
    handle(event)
async def main():
    async with celadon.aio.connect('memory://') as bus:
        await asyncio.gather(*(bus.publish('orders', {'number': number, 'at': [datetime.date.min, 0.5, 'größe']}, headers={'a': [number]}, declare=True)
                               for number in range(600)))
        for turn, function in enumerate([handle, handle_in_loop] * 3, 1):
            async with bus.worker(function, queue='orders', prefetch=40):
                await until(lambda: len(handled) >= 99 * turn)
asyncio.run(main())
print(len(handled), set(handled.values()), flush=True)
gc.collect()
getattr(ctypes.CDLL(None), '__lsan_do_recoverable_leak_check', int)()''', ASAN_OPTIONS='detect_leaks=1:leak_check_at_exit=0:log_path=stdout')
    assert output.startswith('594 {1}\n')
    # Python itself leaks a few objects. A leaked reference of the extension has only Python's frames, but would occur for each event.
    assert not re.search(r' \.\./(lib|python)/', output) and sum(map(int, re.findall(r'in (\d+) allocation', output))) < 20, output
