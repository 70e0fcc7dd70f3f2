# SPDX-License-Identifier: Apache-2.0
"""Two bridges behind HAProxy, with the configuration of docs/operations/scaling.md."""
import contextlib
import itertools
import re
import socket
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from parts import Feed, process
from parts.entry import Client, entry_config

PAGE = Path(__file__).parents[2] / 'docs/operations/scaling.md'
CLIENTS = 4


class Service:
    """HAProxy and its bridges."""

    def __init__(self, bus, start_bridge, check_interval='500ms'):
        text = re.search(r'^<!-- skip: haproxy.cfg.*?```text\n(.*?)^```$', PAGE.read_text(encoding='utf-8'), re.MULTILINE | re.DOTALL)[1]
        listener = socket.create_server(('127.0.0.1', 0))  # accepts connections before HAProxy has started
        self.port = listener.getsockname()[1]
        self.configs, self.bridges, self.log = {}, {}, Feed('log of HAProxy')
        replacements = {':8080': f'fd@{listener.fileno()}', '500ms': check_interval}
        for name in 'bridge1', 'bridge2':
            port, probes = process.free_port(), process.free_port()
            replacements[f'{name}:8090 port 9181'] = f'127.0.0.1:{port} port {probes}'
            self.configs[name] = entry_config(bus.url(), port=port, admin={'listen': f'127.0.0.1:{process.free_port()}', 'probes': f'127.0.0.1:{probes}'})
            self.bridges[name] = start_bridge(self.configs[name]).ready()
        for documented, local in replacements.items():
            assert documented in text
            text = text.replace(documented, local)
        path = Path(process.make_folder(), 'haproxy.cfg')
        path.write_text(f'global\n    maxconn 100\n    max-spread-checks 1h\n{text}', encoding='utf-8')
        with listener:
            self._haproxy = process.spawn(['/usr/sbin/haproxy', '-f', path], pass_fds=[listener.fileno()], stderr=subprocess.PIPE, text=True)
        process.follow(self._haproxy.stderr, self.log.append)

    def wait_state(self, name, state):
        self.log.first(lambda line: f'celadon/{name} is {state}' in line, what=f'{name} to be {state}')

    def close(self):
        process.end(self._haproxy)


@contextlib.contextmanager
def requests_that_all_succeed(bus, port):
    """Clients send requests during the block, and never retry. Yields a function that waits for some more responses."""
    responses, numbers, stop = Feed('responses'), itertools.count(), threading.Event()

    def send_requests():
        with contextlib.closing(Client(port)) as client:
            while not stop.wait(0.01):
                body = b'%d' % next(numbers)
                responses.append((client.send('/orders', body)[0], body))

    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(send_requests) for _ in range(CLIENTS)]
        try:
            yield lambda: responses.wait_for(len(responses) + 5 * CLIENTS)
        finally:
            stop.set()
            for client in clients:
                client.result()
    statuses, bodies = zip(*responses.items())
    assert set(statuses) == {202}
    assert sorted(message.body for message in bus.take('orders')) == sorted(bodies)


@pytest.mark.long
def test_a_rolling_restart_fails_no_request(bus, start_bridge):
    with contextlib.closing(Service(bus, start_bridge)) as service, requests_that_all_succeed(bus, service.port) as wait_for_responses:
        wait_for_responses()
        for name, bridge in service.bridges.items():
            assert bridge.drain() == 0
            service.wait_state(name, 'DOWN')
            start_bridge(service.configs[name]).ready()
            service.wait_state(name, 'UP')
            wait_for_responses()


def test_a_shutdown_that_the_health_check_has_not_noticed_fails_no_request(bus, start_bridge):
    with contextlib.closing(Service(bus, start_bridge, check_interval='1h')) as service:
        assert service.bridges['bridge2'].drain() == 0
        with requests_that_all_succeed(bus, service.port) as wait_for_responses:
            wait_for_responses()
        assert not any('is DOWN' in line for line in service.log.items())
