# SPDX-License-Identifier: Apache-2.0
"""Casts that wait for a thread executor: what a stop does to them, with each setting of the manual."""

import collections
import json
import pathlib
import signal

import pytest

from parts import program, run_program
from parts.example import Example

PROBE = pathlib.Path(program()).parent / 'tests/executor_probe'
THREADS, BACKLOG, LATER = 4, 40, 10


def cast(bus, numbers):
    bus.publish(*(json.dumps({'method': 'work', 'args': {'n': n}}) for n in numbers), exchange='', key='jobs')


def wait_for(server, text):
    return server.log.first(lambda line: text in line, what=text)


def started(server):
    return [int(line.split()[1]) for line in server.log.items() if line.startswith('started ')]


@pytest.mark.parametrize('setting, lost', [('default', BACKLOG - THREADS), ('concurrency_max', 0), ('ack_late', 0)])
def test_an_expired_drain_requeues_each_waiting_cast_or_counts_it_in_one_error(bus, setting, lost):
    url = bus.url(amqp_durable_queues='true')
    with Example(PROBE, url, setting) as server:
        wait_for(server, 'ready')
        cast(bus, range(BACKLOG))
        assert run_program('call', '--url', url, '--topic', 'jobs', 'oslo_rpc_server_ping').returncode == 0  # follows the casts in their queue
        server.send_signal(signal.SIGTERM)
        wait_for(server, 'stopped')
        cast(bus, range(BACKLOG, BACKLOG + LATER))
        if lost:  # the running methods must not delay the error
            wait_for(server, 'RPC-CASTS-DROPPED')
        server.send_signal(signal.SIGUSR2)
        assert server.wait_exit() == 0

    queued = [json.loads(message.body)['args']['n'] for message in bus.take('jobs', BACKLOG + LATER - THREADS - lost) + bus.empty('jobs')]
    expected = [*range(BACKLOG - lost), *range(BACKLOG, BACKLOG + LATER)]
    assert collections.Counter(started(server) + queued) == collections.Counter(expected)
    errors = [line for line in server.log.items() if ' ERROR ' in line]
    assert len(errors) == bool(lost)
    assert all(word in error for error in errors for word in (f'count={lost},', 'ack_late', 'concurrency_max'))


def test_an_expired_drain_counts_the_fanout_casts_that_ack_late_cannot_keep(bus):
    with Example(PROBE, bus.url(amqp_durable_queues='true'), 'ack_late') as server:
        wait_for(server, 'ready')
        bus.publish(*['{"method": "work"}'] * BACKLOG, '{"method": "last"}', exchange='jobs_fanout', key='')
        wait_for(server, 'RPC-REFUSED')
        server.send_signal(signal.SIGTERM)
        assert f'count={BACKLOG - THREADS},' in wait_for(server, 'RPC-CASTS-DROPPED')
