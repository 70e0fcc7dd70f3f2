# SPDX-License-Identifier: Apache-2.0
"""What the demonstrations show."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from parts import PATIENCE_S, poll

TOOLS = Path(__file__).parents[2] / 'tools'


@pytest.mark.parametrize('transport', ['file', 'rabbit'])
def test_the_demo_delivers_survives_an_outage_and_replays_and_leaves_nothing(transport, request):
    bus = request.getfixturevalue('bus') if transport == 'rabbit' else None
    groups = 'build,demo,demo-rabbit' if bus else 'build,demo'
    done = subprocess.run([TOOLS / 'fresh', groups, sys.executable, TOOLS / 'demo', *([bus.url()] if bus else [])], capture_output=True,
                          text=True, timeout=10 * PATIENCE_S, check=False)
    assert (done.returncode, done.stderr) == (0, ''), done.stdout
    assert re.findall(r'API: POST /orders {"order": (\d)} -> (\d+)', done.stdout) == [('1', '200'), ('2', '200'), ('3', '422'), ('3', '200')]
    assert re.search(r'dead-letters list bridge.yaml\n(.*\n)?.*422.*unknown currency', done.stdout)
    assert re.search(r'\$ celadon call .*\n  "active"', done.stdout)
    assert re.search(r"worker: WORKER-RETRY .*the database is down.*\n +worker: booked {'order': 4} in attempt 2", done.stdout)
    if bus:
        assert 'correct-horse' not in done.stdout
        poll(lambda: all(name.startswith('celadon.reply.') for name in bus.queues()), 'the end of its queues')


@pytest.mark.parametrize(('queue', 'exchange', 'taken'), [('demo-jobs', 'shop', 'queue demo-jobs'), ('orders', 'demo', 'exchange demo')])
def test_the_demo_leaves_an_existing_queue_or_exchange_alone(bus, queue, exchange, taken):
    bus.bind_queue(queue, exchange, ['order'], durable=True)
    bus.publish('1', exchange=exchange, key='order')
    done = subprocess.run([sys.executable, TOOLS / 'demo', bus.url()], capture_output=True, text=True, timeout=10 * PATIENCE_S, check=False)
    assert done.returncode == 1 and f'{taken} already exists' in done.stderr
    bus.publish('2', exchange=exchange, key='order')
    assert len(bus.take(queue, 2)) == 2 and list(bus.queues()) == [queue]


def test_an_interrupted_demo_deletes_its_queues(bus):
    with subprocess.Popen([sys.executable, TOOLS / 'demo', bus.url()], stdout=subprocess.PIPE, text=True) as demo:
        assert any(line.startswith('2. ') for line in demo.stdout)
        demo.stdout.close()
        assert demo.wait(PATIENCE_S) != 0
    poll(lambda: not any(name.startswith('demo') for name in bus.queues()), 'the deletion of the queues')


@pytest.mark.long
def test_a_service_on_our_driver_loses_no_call_and_gets_over_what_leaves_another_one_deaf(monkeypatch):
    """How many calls upstream's driver loses is chance."""
    monkeypatch.delenv('CELADON_BROKER', raising=False)  # upstream's driver needs transient queues
    done = subprocess.run([TOOLS / 'fresh', 'build,deaf', TOOLS / 'demo-deaf'], capture_output=True, text=True,
                          timeout=20 * PATIENCE_S, check=False)
    assert (done.returncode, done.stderr) == (0, ''), done.stdout
    assert re.findall(r'^  stock: +\d+ calls lost\n  celadon: +(\d+) calls lost$', done.stdout, re.MULTILINE) == ['0', '0']
    assert re.findall(r'^ +\d+ s +(\w+): (WARNING TRANSPORT-QUEUE-LOST|answered again|still no answer)', done.stdout, re.MULTILINE) == [
        ('celadon', 'WARNING TRANSPORT-QUEUE-LOST'), ('celadon', 'answered again'), ('stock', 'still no answer'), ('stock', 'answered again')]
