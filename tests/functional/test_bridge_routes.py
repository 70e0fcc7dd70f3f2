# SPDX-License-Identifier: Apache-2.0
"""Hundreds of routes, each with a queue of its own."""
from __future__ import annotations

import json
import threading
from typing import Any

import pytest

from oracle import notification

ROUTES, THOUSANDS = 400, 5000
EXCHANGE = 'amq.topic'
CHANGING, STAYING = 'customer-200', 'customer-201'


def configure(bus: Any, api: Any, timeout: str) -> str:
    """One of the routes has this timeout. JSON is YAML, too, and quickly written."""
    return json.dumps({'transport': bus.url(), 'routes': [
        {'name': name, 'from': {'binding': {'exchange': EXCHANGE, 'queue': name, 'keys': [f'{name}.#']}},
         'to': {'url': f'{api.url}/{name}', 'timeout': timeout if name == CHANGING else '30s'}}
        for name in (f'customer-{number}' for number in range(ROUTES))]})


@pytest.mark.parametrize('bus', ['file'], indirect=True)
def test_a_route_among_hundreds_changes_and_no_event_is_lost(bus: Any, api: Any, start_bridge: Any) -> None:
    bridge = start_bridge(configure(bus, api, '10s'), services=False).ready()

    def publish() -> None:
        for number in range(0, 40, 8):
            for name in (CHANGING, STAYING):
                bus.publish(*(notification(each) for each in range(number, number + 8)), exchange=EXCHANGE, key=f'{name}.order')

    publisher = threading.Thread(target=publish)
    publisher.start()
    for timeout in ('11s', '12s', '13s'):
        line = bridge.reload(configure(bus, api, timeout))
        assert f'{ROUTES - 1} routes as before, 1 changed, 0 new, 0 removed, 0 refused' in line.text
    publisher.join()

    api.answered.wait_for(80)
    assert bridge.drain() == 0
    got = sorted((request.path.strip('/'), request.key) for request in api.requests.items())
    assert got == sorted((name, f'id-{number}') for name in (CHANGING, STAYING) for number in range(40))


def route_of(number: int, source: dict[str, Any]) -> dict[str, Any]:
    return {'name': f'customer-{number}', 'from': source, 'to': {'url': 'http://127.0.0.1:9'}}


@pytest.mark.long
@pytest.mark.parametrize('bus', ['file'], indirect=True)
def test_thousands_of_changes_that_are_refused_take_no_longer_than_a_start(bus: Any, start_bridge: Any) -> None:
    def configure_all(refused: int) -> str:
        return json.dumps({'transport': bus.url(), 'routes': [
            route_of(number, {'queue': f'gone-{number}'} if number < refused else
                     {'binding': {'exchange': EXCHANGE, 'queue': f'events-{number}', 'keys': [f'{number}.#']}})
            for number in range(THOUSANDS)]})

    bridge = start_bridge(configure_all(refused=0), services=False).ready()
    start_us = bridge.cpu_us()

    line = bridge.reload(configure_all(refused=THOUSANDS // 2))

    assert f'{THOUSANDS // 2} routes as before, 0 changed, 0 new, 0 removed, {THOUSANDS // 2} refused' in line.text
    assert bridge.cpu_us() - start_us < 2.5 * start_us  # and not eight times; other programs disturb the one more than the other
