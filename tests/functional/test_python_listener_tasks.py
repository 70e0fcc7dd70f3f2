# SPDX-License-Identifier: Apache-2.0
"""With the automatic acknowledgement, a process() block in another task still decides its event."""

import asyncio
import contextlib
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from parts import PATIENCE_S
from test_python_acknowledgements import first, no_garbage_collection, remaining, send, url  # noqa: F401, fixtures
from test_python_aio import aio, in_a_loop
from test_python_casts import until

EVENTS = 10


class Program:
    """Gives each event to a task. The blocks wait for `may_end`."""

    def __init__(self, slots=EVENTS):
        self.slots, self.may_end = asyncio.Semaphore(slots), asyncio.Event()
        self.tasks, self.seen, self.booked = set(), [], []

    async def book(self, event):
        async with self.slots, event.process(requeue=True):
            await self.may_end.wait()
            self.booked.append(event.payload)

    def start(self, event):
        self.seen.append(event.payload)
        self.tasks.add(task := asyncio.create_task(self.book(event)))
        task.add_done_callback(self.tasks.discard)

    async def read(self, events):
        async for event in events:
            self.start(event)

    async def read_without_a_variable(self, events):
        iterator = events.__aiter__()
        while True:
            self.start(await iterator.__anext__())

    async def read_into_a_queue(self, events):
        async def work():
            while True:
                await self.book(await queue.get())

        queue = asyncio.Queue()
        self.tasks |= {asyncio.create_task(work()) for _ in range(2)}
        async for event in events:
            self.seen.append(event.payload)
            queue.put_nowait(event)


@pytest.fixture(autouse=True)
def short_quiet_period(monkeypatch):
    monkeypatch.setattr('celadon._aio.notifications.QUIET_S', 0.02)
    monkeypatch.setattr('celadon._aio.notifications.RECHECK_S', 0.02)


async def cancel(*tasks):
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks)


def count_unsettled(events):
    return len(events._unsettled)


@pytest.mark.parametrize('way, slots', [('read', 2), ('read', EVENTS), ('read_into_a_queue', 2), ('read_without_a_variable', 2)])
@in_a_loop
async def test_no_event_is_acknowledged_before_its_block_has_ended(url, caplog, way, slots):  # noqa: F811
    """The stop cancels the loop, and then the tasks, which drop their events."""
    program = Program(slots)
    async with aio.connect(url) as bus:
        await send(bus, *range(EVENTS))
        async with bus.notifications(prefetch=EVENTS) as events:
            reader = asyncio.create_task(getattr(program, way)(events))
            await until(lambda: len(program.seen) == EVENTS)
            await asyncio.sleep(0.1)
            assert count_unsettled(events) == EVENTS
            await cancel(reader)
            del reader
            await cancel(*program.tasks)
            await asyncio.sleep(0.1)
        assert await remaining(bus) == list(range(EVENTS))
    assert caplog.messages == []


@in_a_loop
async def test_a_pause_between_blocks_acknowledges_no_waiting_event(url, monkeypatch, caplog):  # noqa: F811
    async def book(event):
        async with lock:
            async with event.process():
                await asyncio.sleep(0.001)
            booked.append(event.payload)
            await asyncio.sleep(0.005)

    monkeypatch.setattr('celadon._aio.notifications.QUIET_S', PATIENCE_S)
    lock, booked, tasks = asyncio.Lock(), [], []
    async with aio.connect(url) as bus:
        await send(bus, *range(EVENTS))
        async with bus.notifications(prefetch=3) as events:
            async for event in events:
                tasks.append(asyncio.create_task(book(event)))
                if len(tasks) == EVENTS:
                    break
            await asyncio.gather(*tasks)
        assert (booked, await remaining(bus), caplog.messages) == (list(range(EVENTS)), [], [])


@pytest.mark.parametrize('prefetch, keeps', [(1, False), (4, False), (4, True)])
@in_a_loop
async def test_events_without_a_block_are_acknowledged(url, caplog, prefetch, keeps):  # noqa: F811
    """An event that the program keeps needs acknowledge()."""
    async def read(events):
        async for event in events:
            if event.payload % 5 == 0:
                program.start(event)
            elif keeps:
                kept.append(event)
                event.acknowledge()

    async def end_blocks():
        await until(lambda: program.seen)
        await asyncio.sleep(0.01)
        program.may_end.set()

    program, kept = Program(), []
    async with aio.connect(url) as bus:
        await send(bus, *range(21))
        async with bus.notifications(prefetch=prefetch) as events:
            reader = asyncio.create_task(read(events))
            await end_blocks()
            await until(lambda: len(program.booked) == 5 and not count_unsettled(events))
            await cancel(reader)
        assert (sorted(program.booked), await remaining(bus), caplog.messages) == ([0, 5, 10, 15, 20], [], [])


@in_a_loop
async def test_a_plain_loop_that_keeps_its_events_waits_only_once(url, monkeypatch):  # noqa: F811
    monkeypatch.setattr('celadon._aio.notifications.FIRST_BLOCK_S', 0.02)
    kept = []
    async with aio.connect(url) as bus:
        await send(bus, *range(EVENTS))
        async with bus.notifications(prefetch=2) as events:
            async for event in events:
                kept.append(event)
                if len(kept) == 3:  # beyond the prefetch
                    monkeypatch.setattr('celadon._aio.notifications.FIRST_BLOCK_S', PATIENCE_S * 2)
                if len(kept) == EVENTS:
                    break
        assert await remaining(bus) == [EVENTS - 1]


@in_a_loop
async def test_a_block_that_begins_too_late_warns_once_and_protects_the_later_events(url, monkeypatch, caplog):  # noqa: F811
    async def book(event):
        await (until(lambda: not count_unsettled(events)) if event.payload == 'first' else asyncio.sleep(0.05))
        with contextlib.suppress(ConnectionError), event.process(requeue=True):
            attempts.append(event.payload)
            if event.payload == 'later' and not event.redelivered:
                raise ConnectionError('the database is down')

    async def read(events):
        async for event in events:
            tasks.append(asyncio.create_task(book(event)))

    monkeypatch.setattr('celadon._aio.notifications.FIRST_BLOCK_S', 0.01)
    attempts, tasks = [], []
    async with aio.connect(url) as bus, bus.notifications() as events:
        reader = asyncio.create_task(read(events))
        await send(bus, 'first')
        await until(lambda: attempts)
        await send(bus, 'later')
        await until(lambda: attempts == ['first', 'later', 'later'])
        await cancel(reader)
    assert ['Pass auto_ack=False' in message for message in caplog.messages] == [True]


@pytest.mark.skipif(sys.version_info < (3, 11), reason='needs asyncio.TaskGroup')
@in_a_loop
async def test_a_cancelled_task_group_loses_no_waiting_event(url):  # noqa: F811
    async def serve(bus):
        async with bus.notifications() as events, asyncio.TaskGroup() as group:
            async for event in events:
                program.seen.append(event.payload)
                group.create_task(program.book(event))

    program = Program(2)
    async with aio.connect(url) as bus:
        await send(bus, *range(EVENTS))
        serving = asyncio.create_task(serve(bus))
        await until(lambda: len(program.seen) == EVENTS)
        await cancel(serving)
        assert await remaining(bus) == list(range(EVENTS))


@pytest.mark.parametrize('keeps', [False, True])
@in_a_loop
async def test_with_event_in_a_task_decides_its_event(url, monkeypatch, caplog, keeps):  # noqa: F811
    async def book(event):
        with event:
            await asyncio.sleep(0.001)
            if event.payload == 'cancelled' and not event.redelivered:
                asyncio.current_task().cancel()
                await asyncio.sleep(PATIENCE_S)
            ended.append(event.payload)
            assert event.payload != 'fails'

    async def read(events):
        async for event in events:
            kept.append((asyncio.create_task(book(event)), keeps and event))

    monkeypatch.setattr('celadon._aio.notifications.QUIET_S', PATIENCE_S * 2)
    payloads, ended, kept = ['fails', 'cancelled', 'good'] * 3, [], []
    async with aio.connect(url) as bus:
        await send(bus, *payloads)
        async with bus.notifications(prefetch=2) as events:
            reader = asyncio.create_task(read(events))
            await until(lambda: len(ended) == len(payloads) and caplog.text.count('was moved to queue notifications.info.dead') == 3)
            await cancel(reader)
        assert (sorted(ended), await remaining(bus)) == (sorted(payloads), [])


# --- Kept events

def set_first_wait(monkeypatch, seconds):
    monkeypatch.setattr('celadon._aio.notifications.FIRST_BLOCK_S', seconds)


async def outlast_first_wait(events):
    """Ends the wait that the test has set to PATIENCE_S, and then outlasts the short timers."""
    events._end_first_wait()
    await asyncio.sleep(0.1)


@pytest.mark.parametrize('blocks', ['none yet', 'one has ended', 'one has ended in a thread', 'one has begun in the loop body'])
@in_a_loop
async def test_a_stop_loses_no_event_that_waits_for_a_paused_consumer(url, monkeypatch, caplog, blocks):  # noqa: F811
    """The consumer books only the first event. The other events fill the prefetch."""
    def book(event):
        with event.process():
            pass

    async def book_slowly(event):
        async with event.process():
            await may_end.wait()

    async def read(events):
        async for event in events:
            queue.put_nowait(event)
            if blocks == 'one has begun in the loop body' and event.payload == 1:
                tasks.append(asyncio.create_task(book_slowly(queue.get_nowait())))
                await until(lambda: events._in_blocks)

    set_first_wait(monkeypatch, PATIENCE_S)
    queue, tasks, may_end = asyncio.Queue(), [], asyncio.Event()
    async with aio.connect(url) as bus:
        await send(bus, *range(EVENTS))
        async with bus.notifications(prefetch=4) as events:
            reader = asyncio.create_task(read(events))
            await until(lambda: len(events._held) == 4)
            if blocks == 'none yet':
                await asyncio.sleep(0.1)
                assert queue.qsize() == 4
            if blocks == 'one has ended in a thread':
                with ThreadPoolExecutor(1) as pool:
                    await asyncio.wrap_future(pool.submit(book, queue.get_nowait()))
            elif not tasks:
                book(queue.get_nowait())
            await until(lambda: len(events._held) == 4)
            await outlast_first_wait(events)
            await cancel(reader)
            may_end.set()
        assert await remaining(bus) == list(range(1, EVENTS))
    assert caplog.messages == []


@pytest.mark.parametrize('has_blocks', [False, True])
@in_a_loop
async def test_a_batch_that_exceeds_the_prefetch_does_not_stall(url, monkeypatch, has_blocks):  # noqa: F811
    """The first batch fits, so that its blocks have run before the prefetch is full."""
    async def read(events):
        batch = []
        async for event in events:
            batch.append(event)
            if event.payload % 7 == 1:
                for event in batch:
                    with event.process() if has_blocks else contextlib.nullcontext():
                        booked.append(event.payload)
                batch.clear()

    set_first_wait(monkeypatch, 0.02)
    booked = []
    async with aio.connect(url) as bus:
        await send(bus, *range(23))
        async with bus.notifications(prefetch=4) as events:
            reader = asyncio.create_task(read(events))
            await until(lambda: len(booked) == 23 and not count_unsettled(events))
            await cancel(reader)
        assert (booked, await remaining(bus)) == (list(range(23)), [])


@in_a_loop
async def test_a_loop_that_keeps_no_event_never_waits(url, monkeypatch):  # noqa: F811
    set_first_wait(monkeypatch, PATIENCE_S * 2)
    async with aio.connect(url) as bus:
        await send(bus, *range(EVENTS))
        async with bus.notifications() as events:
            async for event in events:
                assert not events._held
                if event.payload == EVENTS - 1:
                    break
        assert await remaining(bus) == [EVENTS - 1]


@in_a_loop
async def test_a_collector_with_a_timeout_waits_for_less_than_that_timeout(url, monkeypatch):  # noqa: F811
    set_first_wait(monkeypatch, PATIENCE_S * 2)
    kept = []
    async with aio.connect(url) as bus:
        await send(bus, *range(EVENTS))
        async with bus.notifications(prefetch=2) as events:
            async for event in events.with_timeout(0.2):
                if event:
                    kept.append(event)
                elif len(kept) == EVENTS:
                    break
                else:  # the machine is slow
                    assert not events._held
        assert await remaining(bus) == []


@in_a_loop
async def test_a_closing_listener_acknowledges_the_events_of_a_collector(url, monkeypatch):  # noqa: F811
    set_first_wait(monkeypatch, PATIENCE_S * 2)
    kept = []
    async with aio.connect(url) as bus:
        await send(bus, *range(EVENTS))
        events = bus.notifications()
        async for event in events:
            kept.append(event)
            if len(kept) == EVENTS:
                break
        await until(lambda: not events._unsettled)  # until then, the listener holds the last event
        assert await remaining(bus) == [EVENTS - 1]


@in_a_loop
async def test_a_stop_requeues_the_events_of_a_consumer_that_acknowledges_after_its_work(url, monkeypatch):  # noqa: F811
    async def read(events):
        async for event in events:
            waiting.put_nowait(event)

    set_first_wait(monkeypatch, PATIENCE_S * 2)
    waiting = asyncio.Queue()
    async with aio.connect(url) as bus:
        await send(bus, *range(EVENTS))
        async with bus.notifications() as events:
            reader = asyncio.create_task(read(events))
            await until(lambda: waiting.qsize() == EVENTS and events._asking)
            waiting.get_nowait().acknowledge()
        await reader
        assert await remaining(bus) == list(range(1, EVENTS))


@in_a_loop
async def test_kept_events_beside_concurrent_blocks_stall_with_a_warning_until_they_are_acknowledged(url, monkeypatch, caplog):  # noqa: F811
    async def read(events):
        async for event in events:
            (kept.append if event.payload else program.start)(event)

    set_first_wait(monkeypatch, 0.01)
    monkeypatch.setattr('celadon._runtime.loops.PATIENCE_S', 0.05)
    program, kept = Program(), []
    program.may_end.set()
    async with aio.connect(url) as bus:
        await send(bus, *range(4))
        async with bus.notifications(prefetch=2) as events:
            reader = asyncio.create_task(read(events))
            await until(lambda: '2 of 2 prefetch slots wait for acknowledge()' in caplog.text)
            assert len(kept) == 2
            kept[0].acknowledge()
            await until(lambda: len(kept) == 3)
            await cancel(reader)
        assert await remaining(bus) == [2, 3]


@in_a_loop
async def test_the_last_event_is_acknowledged_when_its_task_ends_without_a_block(url, monkeypatch):  # noqa: F811
    """The loop's variable still refers to that event."""
    async def ignore(event):
        await may_end.wait()

    async def read(events):
        async for event in events:
            tasks.append(asyncio.create_task(ignore(event) if event.payload else program.book(event)))

    set_first_wait(monkeypatch, PATIENCE_S * 2)
    program, tasks, may_end = Program(), [], asyncio.Event()
    program.may_end.set()
    async with aio.connect(url) as bus, bus.notifications() as events:
        reader = asyncio.create_task(read(events))
        await send(bus, 0, 1)
        await until(lambda: len(tasks) == 2)
        await asyncio.sleep(0.1)
        assert count_unsettled(events) == 1
        may_end.set()
        await until(lambda: not count_unsettled(events))
        await cancel(reader)


@in_a_loop
async def test_an_event_that_is_dropped_between_two_loops_is_requeued_once(url):  # noqa: F811
    """As in a service that starts its loop and its tasks again after a failure."""
    async def read(events):
        async for event in events:
            deliveries.append((event.payload, event.redelivered))
            if event.payload == 'first':
                program.start(event)
            else:
                kept.append(event)

    program, deliveries, kept = Program(), [], []
    program.may_end.set()
    async with aio.connect(url) as bus:
        await send(bus, 'first', 'dropped')
        async with bus.notifications(prefetch=1) as events:
            for count in 2, 3:
                reader = asyncio.create_task(read(events))
                await until(lambda: len(deliveries) == count and events._held)
                await cancel(reader)
                del reader
                await until(lambda: not events.is_read())
                kept.clear()
                await asyncio.sleep(0)
            await send(bus, 'last')
            assert (await first(events)).payload == 'last'
    assert deliveries == [('first', False), ('dropped', False), ('dropped', True)]


@in_a_loop
async def test_a_batch_that_is_dropped_between_two_loops_is_acknowledged(url, monkeypatch):  # noqa: F811
    set_first_wait(monkeypatch, PATIENCE_S * 2)
    booked = []
    async with aio.connect(url) as bus:
        await send(bus, *range(12))
        async with bus.notifications(prefetch=4) as events:
            while len(booked) < 12:
                batch = []
                async for event in events:
                    batch.append(event)
                    if len(batch) == 3:
                        break
                event.acknowledge()
                await until(lambda: not events.is_read())
                booked += [event.payload for event in batch]
                batch.clear()
                await asyncio.sleep(0)
        assert (booked, await remaining(bus)) == (list(range(12)), [])
