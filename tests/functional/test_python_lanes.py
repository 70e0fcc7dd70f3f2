# SPDX-License-Identifier: Apache-2.0
"""python/core/lanes.c alone. The test plays the child at the other end of a socket, and also takes the events that reach Python."""

import textwrap

import pytest

from parts import FileBus
from test_python_worker_delivery import run

pytestmark = pytest.mark.sanitized
PROGRAM = '''
import pickle, socket, types
from celadon import _core
from celadon._aio.plain_messages import read_message
from celadon._common.messages import HANDLED

class Child:
    def __init__(self, lanes, pid=os.getpid(), pages_max=0):
        self.ours, self.socket = socket.socketpair()
        self.requests = self.socket.makefile('rb')
        assert _core.lend(lanes, pid, self.ours.fileno(), pages_max)

    async def read(self):
        packed, redelivered, attempt = await asyncio.to_thread(pickle.load, self.requests)
        assert redelivered is False and attempt == 1
        return read_message(packed, redelivered).payload

    def close(self):
        self.requests.close()
        self.socket.close()

async def main():
    lanes, arrivals = _core.lanes(PATIENCE_MS), asyncio.Queue()

    async def take_handover():
        arrival = await arrivals.get()
        handover = _core.handover_of(arrival)
        _core.answer(arrival, HANDLED, None, None)
        return handover

    async def take_successes(count):
        taken = []
        await until(lambda: taken.extend(_core.take_successes(lanes)) or len(taken) >= count)
        return taken

    async with celadon.aio.connect('memory://') as bus:
        worker = bus.worker(print, queue='orders')
        worker.hooks.pool = types.SimpleNamespace(lanes=lanes, begin_stop=lambda: None)
        worker._take = lambda arrived: [arrivals.put_nowait(arrival) for arrival, _ in arrived]
        async with worker:
SCENARIO
    assert arrivals.empty() and not _core.take_successes(lanes)
    print('passed')
asyncio.run(main())'''


@pytest.fixture
def check(tmp_path):
    def check(scenario, patience_ms=600000):
        program = PROGRAM.replace('PATIENCE_MS', str(patience_ms)).replace('SCENARIO', textwrap.indent(textwrap.dedent(scenario), ' ' * 12))
        assert run(FileBus(tmp_path / 'bus.db'), program) == 'passed\n'
    return check


def test_the_most_recent_idle_lane_gets_an_event_and_only_an_event_without_a_lane_reaches_python(check):
    check('''
        older, newer = Child(lanes, 1), Child(lanes, 2)
        for number, child in enumerate([newer, older]):
            await bus.publish('orders', number, event_type=f'type {number}')
            assert await child.read() == number
        await bus.publish('orders', 2)
        assert await take_handover() is None
        for number, child in enumerate([newer, older]):
            child.socket.sendall(b'\\n')
            (event_type, seconds), = await take_successes(1)
            assert event_type == f'type {number}' and 0 < seconds < 600
        await bus.publish('orders', 'x' * (2 << 20))
        assert await older.read() == 'x' * (2 << 20)
        older.socket.sendall(b'\\n')
        await take_successes(1)''')


def test_any_other_reply_ends_the_lane_and_loses_no_byte(check):
    check('''
        for reply in b'[', b'[[1, "failed", null], {}]\\n', b'\\nfinished\\n':
            child = Child(lanes, 7)
            await bus.publish('orders', 1)
            await child.read()
            child.socket.sendall(reply)
            pid, _, unsent, received, is_reset = await take_handover()
            child.close()
            assert (pid, unsent, is_reset) == (7, b'', False) and received + child.ours.recv(100) == reply
            assert not _core.recall(lanes, 7)''')


def test_a_handover_tells_whether_an_ended_child_has_read_its_event(check):
    check('''
        for moment in 'before the event', 'before reading', 'after reading':
            child = Child(lanes)
            if moment == 'before the event':
                child.close()
            await bus.publish('orders', 1)
            if moment == 'before reading':
                await asyncio.to_thread(child.socket.recv, 1, socket.MSG_PEEK)
            elif moment == 'after reading':
                await child.read()
            child.close()
            *_, received, is_reset = await take_handover()
            assert received == b'' and is_reset == (moment != 'after reading'), moment''')


def test_after_its_patience_a_lane_hands_over_the_age_and_the_unsent_bytes(check):
    check('''
        child = Child(lanes)
        await bus.publish('orders', 'x' * (2 << 20))
        _, age_s, unsent, received, is_reset = await take_handover()
        assert age_s >= 0.049 and unsent and not received and not is_reset
        payload, _ = await asyncio.gather(child.read(), asyncio.get_running_loop().sock_sendall(child.ours, unsent))
        assert payload == 'x' * (2 << 20)''', patience_ms=50)


def test_a_recall_ends_an_idle_lane_immediately_and_a_busy_lane_with_a_handover_and_leaks_no_descriptor(check):
    check('''
        descriptors = len(os.listdir('/proc/self/fd'))
        child = Child(lanes, pages_max=1 << 30)
        assert _core.recall(lanes, os.getpid()) and not _core.recall(lanes, os.getpid())
        await bus.publish('orders', 1)
        assert await take_handover() is None
        assert _core.lend(lanes, os.getpid(), child.ours.fileno(), 1 << 30)
        await bus.publish('orders', 2)
        assert await child.read() == 2 and not _core.recall(lanes, os.getpid())
        assert (await take_handover())[2:] == (b'', b'', False)
        child.socket.sendall(b'\\n')
        assert child.ours.recv(100) == b'\\n'
        child.close()
        child.ours.close()
        await until(lambda: len(os.listdir('/proc/self/fd')) <= descriptors)''')


def test_a_success_that_races_with_a_recall_is_either_counted_or_handed_over(check):
    check('''
        child = Child(lanes, 7)
        for number in range(200):
            await bus.publish('orders', number)
            assert await child.read() == number
            child.socket.sendall(b'\\n')
            time.sleep(number % 2 / 5000)
            if _core.recall(lanes, 7):
                assert len(_core.take_successes(lanes)) == 1
            else:
                assert ((await take_handover())[3] or child.ours.recv(100)) == b'\\n'
            assert _core.lend(lanes, 7, child.ours.fileno(), 0)''')


def test_a_success_above_the_memory_threshold_is_handed_over_and_a_lane_needs_a_process_and_a_socket(check):
    check('''
        child = Child(lanes, pages_max=1)
        await bus.publish('orders', 1)
        await child.read()
        child.socket.sendall(b'\\n')
        assert (await take_handover())[3] == b'\\n'
        assert not _core.lend(lanes, 0, child.ours.fileno(), 1) and not _core.lend(lanes, os.getpid(), -1, 1)''')
