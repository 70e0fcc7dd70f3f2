# SPDX-License-Identifier: Apache-2.0
"""How many requests go at once, how fast, and how many of them are retries."""

import threading
import time

import pytest

from oracle import notification
from parts import Admin, Gate, bridge_config, poll, route, value


def keys(count):
    return {f'id-{number}' for number in range(count)}


def wait_for_all(api, count):
    api.answered.wait_for_each(keys(count), lambda request: request.status == 200 and request.key)


def assert_rate_kept(api, begun, per_second, burst):
    """Since `begun`, no request came before its time. On a busy machine the API may see any of them late, the first one too."""
    for number, arrived in enumerate(sorted(request.arrived for request in api.requests.items()), 1):
        assert arrived - begun >= (number - burst) / per_second - 0.001, number


@pytest.mark.sanitized
def test_a_route_sends_no_faster_than_its_rate(bus, api, start_bridge):
    """Limits that are limits."""
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, rate={'per_second': 20, 'burst': 5}))).ready()
    begun = time.monotonic()
    bus.publish(*(notification(number) for number in range(30)))

    wait_for_all(api, 30)
    assert_rate_kept(api, begun, per_second=20, burst=5)
    assert bridge.drain() == 0


def test_routes_to_one_server_have_its_rate_together(bus, api, start_bridge):
    """An API that takes so much from us does not ask by which routes it comes."""
    def one(name, per_second):
        return route(f'{api.url}/{name}', name=name, pool=name, rate={'per_second': per_second, 'burst': 5, 'for': 'server'})

    bridge = start_bridge(bridge_config(bus.url(), one('a', 20), one('b', 1000))).ready()
    begun = time.monotonic()
    bus.publish(*(notification(number) for number in range(15)))

    api.answered.wait_for(30)
    assert_rate_kept(api, begun, per_second=20, burst=5)
    assert bridge.drain() == 0


def test_bridges_that_send_one_at_a_time_share_a_few_slow_jobs(bus, api, start_bridge):
    """The second bridge comes when the first one has its hands full, and finds what that has not fetched ahead."""
    api.respond = jobs = Gate()
    config = bridge_config(bus.url(), route(api.url, concurrency=1))
    start_bridge(config).ready()
    bus.publish(notification(0), notification(1))
    api.requests.wait_for(1)
    start_bridge(config).ready()
    api.requests.wait_for(2)
    jobs.answer(200, 200)
    wait_for_all(api, 2)


@pytest.mark.long
@pytest.mark.sanitized
def test_what_waits_for_the_rate_of_a_server_waits_in_its_queue(bus, api, start_bridge):
    names = ('one', 'two', 'three')
    routes = [route(f'{api.url}/{name}', name, pool=name, hold_max='8s', rate={'per_second': 1, 'burst': 1, 'for': 'server'})
              for name in names]
    bridge = start_bridge(bridge_config(bus.url(), *routes)).ready()
    bus.publish(*(notification(number) for number in range(100)))

    api.answered.wait_for(4)
    assert bridge.drain() == 0
    assert bridge.times_parked() == 0


@pytest.mark.long
def test_an_adaptive_route_finds_out_what_the_api_can_take(bus, api, start_bridge):
    """An API that refuses more than four at once is not asked for sixteen again and again."""
    lock, flying, seen = threading.Lock(), [0], []

    def respond(request):
        with lock:
            flying[0] += 1
            at_once = flying[0]
            seen.append(at_once)
        time.sleep(0.01)  # the API's own time
        with lock:
            flying[0] -= 1
        return 503 if at_once > 4 else 200

    api.respond = respond
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, concurrency={'min': 1, 'max': 32},
                                                         breaker={'open': '1ms', 'cap': '1ms'}))).ready()
    bus.publish(*(notification(number) for number in range(400)))
    wait_for_all(api, 400)
    assert bridge.drain() == 0
    later = sorted(seen[len(seen) // 2:])  # it has found out
    assert later[len(later) * 9 // 10] <= 6  # of a fixed 16, a tenth comes while 7 or more are there


def test_finding_out_what_the_api_can_take_costs_no_event_its_only_attempt(bus, api, start_bridge):
    """An adaptive route begins with four requests at once. This API refuses those four, and then takes all events but id-4."""
    first_four = api.respond = Gate()
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, profile='any-non-2xx', max_attempts=1,
                                                         concurrency={'min': 1, 'max': 32}))).ready()
    bus.publish(*(notification(number) for number in range(5)))
    api.requests.wait_for(4)
    api.respond = lambda request: 503 if request.key == 'id-4' else 200
    first_four.answer(503, 503, 503, 503)

    wait_for_all(api, 4)
    [letter] = bus.take('celadon.dead.instances', 1)
    assert letter.headers['x-celadon-idempotency-key'] == 'id-4'
    assert letter.headers['x-celadon-attempts'] <= 4
    assert bridge.drain() == 0


def test_retries_wait_for_the_budget_that_is_written(bus, api, start_bridge):
    """One a second, counted over ten seconds. How much a budget allows in which time, pace_test.c has on a held clock."""
    api.respond = lambda request: 200 if request.key == 'id-4' else 409
    bridge = start_bridge(bridge_config(
        bus.url(), route(api.url, max_attempts=1000, concurrency=64, backoff={'base': '4ms', 'cap': '4ms'}),
        retry_budget={'percent': 0, 'per_second': 1}, admin={'listen': '127.0.0.1:0'})).ready()
    admin = Admin(bridge)
    bus.publish(*(notification(number) for number in range(5)))  # the last one shows that the API works

    poll(lambda: value(admin.metrics(), 'retry_budget_exhausted_total', route='instances') > 0, 'a retry that has to wait')
    api.answered.wait_for(5 + 10)
    assert bridge.drain() == 0
