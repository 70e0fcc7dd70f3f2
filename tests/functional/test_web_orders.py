# SPDX-License-Identifier: Apache-2.0
"""examples/web/orders.py: a web service that speaks only HTTP books each order exactly once."""

import concurrent.futures
import contextlib
import http.client
import json
import os
import signal
import socket
import sqlite3
import sys
import threading
from pathlib import Path

import pytest

from parts import PATIENCE_S, poll, process, program, run_program

EXAMPLE = Path(__file__).parents[2] / 'examples/web'


class Orders:
    def __init__(self, folder):
        self.folder, self.running = folder, {}
        self.port, self.bridge_port = process.free_port(), process.free_port()
        self.url = f'bus://{folder}/broker.db'

    def start(self, name):
        """Kills the program first if it is running."""
        commands = {'both': [EXAMPLE / 'run'], 'bridge': ['env', f'TRANSPORT_URL={self.url}', program(), 'bridge', EXAMPLE / 'orders.yaml'],
                    'service': [sys.executable, '-B', '-m', 'uvicorn', '--app-dir', EXAMPLE, '--port', str(self.port), '--no-access-log', 'orders:app']}
        if name in self.running:
            process.end(self.running[name])
        self.running[name] = process.spawn(commands[name], cwd=self.folder, env=os.environ | {
            'SERVICE_PORT': str(self.port), 'BRIDGE_PORT': str(self.bridge_port), 'PYTHON': sys.executable, 'TRANSPORT_URL': '',
            'PATH': f'{Path(program()).parent}:{os.environ["PATH"]}'})

    def request(self, method, path, *rest):
        try:
            with contextlib.closing(http.client.HTTPConnection('127.0.0.1', self.port, timeout=PATIENCE_S)) as connection:
                connection.request(method, path, *rest)
                response = connection.getresponse()
                return response.status, response.read()
        except (OSError, http.client.HTTPException):
            return None, None

    def pay(self, order):
        poll(lambda: self.request('POST', f'/orders/{order}/paid')[0] == 202, f'a 202 for order {order}', seconds=4 * PATIENCE_S)

    def bookings(self):
        status, body = self.request('GET', '/bookings')
        return sorted(json.loads(body)) if status == 200 else []

    def are_queues_empty(self):
        queues = [json.loads(line) for line in run_program('bus', 'ls', '--json', '--url', self.url).stdout.splitlines()]
        return queues and not any(queue['ready'] or queue['unsettled'] for queue in queues)


@pytest.fixture
def orders(tmp_path):
    made = Orders(tmp_path)
    yield made
    for one in made.running.values():
        process.end(one)


def test_one_command_starts_and_stops_the_service_and_its_bridge(orders):
    orders.start('both')
    for order in 7, 7, 8:
        orders.pay(order)
    poll(orders.are_queues_empty, 'the acknowledgements')
    assert orders.bookings() == [7, 8]
    orders.running['both'].send_signal(signal.SIGTERM)
    assert process.wait_end(orders.running['both'], PATIENCE_S)
    for port in orders.port, orders.bridge_port:
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(('127.0.0.1', port))


@pytest.mark.long
def test_a_failed_booking_does_not_store_its_key(orders):
    def deliver():
        return orders.request('POST', '/events/paid', '{"order": 7}', {'Content-Type': 'application/json', 'Idempotency-Key': 'k'})[0]

    orders.start('service')
    poll(lambda: orders.request('GET', '/bookings')[0], 'the service', seconds=4 * PATIENCE_S)
    with contextlib.closing(sqlite3.connect(orders.folder / 'orders.db')) as database:
        database.execute("CREATE TRIGGER fault BEFORE INSERT ON bookings BEGIN SELECT RAISE(ABORT, 'the disk is full'); END")
        assert deliver() == 500
        database.execute('DROP TRIGGER fault')
    assert (deliver(), deliver(), orders.bookings()) == (200, 200, [7])


@pytest.mark.long
def test_each_order_is_booked_exactly_once_while_both_programs_are_killed(orders):
    """Orders arrive during each kill. The client repeats every tenth request, as if the response had been lost."""
    def pay(order):
        orders.pay(order)
        if order % 10 == 0:
            orders.pay(order)
        if order in kills:
            with killing:
                orders.start(kills[order])

    kills, killing = dict(zip(range(40, 280, 40), ['bridge', 'service'] * 3)), threading.Lock()
    orders.start('service')
    orders.start('bridge')
    with concurrent.futures.ThreadPoolExecutor(4) as clients:
        list(clients.map(pay, range(300)))
    poll(lambda: orders.are_queues_empty() and orders.bookings(), 'the acknowledgements', seconds=4 * PATIENCE_S)
    assert orders.bookings() == list(range(300))
