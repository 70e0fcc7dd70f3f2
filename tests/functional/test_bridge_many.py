# SPDX-License-Identifier: Apache-2.0
"""Thousands of requests under way: what an API that takes its time to answer needs."""
import asyncio
import json
import threading

import pytest

from parts import PATIENCE_S, bridge_config, on_both_buses, route, run_program

AT_ONCE = 700  # each takes a descriptor, of which a process may have 1,024 only
BODY = b'{}'


class SlowApi:
    """Answers nobody before so many requests are under way."""

    def __init__(self, at_once: int) -> None:
        self.gathered = threading.Event()
        self._at_once = at_once
        self._waiting: list[asyncio.WriteTransport] = []
        self._loop = asyncio.new_event_loop()
        self._server = self._loop.run_until_complete(self._loop.create_server(lambda: Connection(self), '127.0.0.1', 0, backlog=at_once))
        self._thread = threading.Thread(target=self._loop.run_forever)
        self._thread.start()
        self.url = f'http://127.0.0.1:{self._server.sockets[0].getsockname()[1]}/'

    def take(self, transport: asyncio.WriteTransport) -> None:
        """One more request is there."""
        self._waiting.append(transport)
        if len(self._waiting) == self._at_once:
            for waiting in self._waiting:
                waiting.write(b'HTTP/1.1 204 No Content\r\n\r\n')
            self.gathered.set()

    def close(self) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._server.close()
        for waiting in self._waiting:
            waiting.abort()
        self._loop.run_until_complete(asyncio.sleep(0))  # in which their descriptors are closed
        self._loop.close()


class Connection(asyncio.Protocol):
    def __init__(self, api: SlowApi) -> None:
        self._api = api
        self._bytes = b''

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        self._bytes += data
        if self._bytes.endswith(b'\r\n\r\n' + BODY):
            self._api.take(self._transport)


@pytest.fixture
def slow_api():
    server = SlowApi(AT_ONCE)
    yield server
    server.close()


@on_both_buses
def test_as_many_requests_of_one_queue_are_under_way_as_the_route_may_have(bus, slow_api, start_bridge, tmp_path):
    events = tmp_path / 'events'
    events.write_text(''.join(json.dumps({'routing_key': 'work', 'body': BODY.decode()}) + '\n' for _ in range(AT_ONCE)))
    assert run_program('bus', 'publish', 'work', str(events), '--lines', '--url', bus.url()).returncode == 0

    bridge = start_bridge(bridge_config(bus.url(), route(slow_api.url, **{'from': {'queue': 'work'}}, match=None, concurrency=AT_ONCE)))
    assert slow_api.gathered.wait(PATIENCE_S)
    assert bridge.drain() == 0
    assert f'{AT_ONCE} events delivered' in bridge.lines('BRIDGE-STOPPED')[0].text


def test_what_thousands_of_requests_lack_is_said_at_the_start(bus, api, start_bridge):
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, concurrency=10000), mem_max='64MiB')).ready()
    assert any('"mem_max" is too low for 10000 unacknowledged events' in line.text for line in bridge.lines('BRIDGE-CAPACITY'))
    assert bridge.drain() == 0
