# SPDX-License-Identifier: Apache-2.0
"""The scenarios of `make compare`. They use only settings and functions that Celadon has had since 0.6, but `worker-*` needs 0.11.

A scenario stays within the documented guarantees, so that a correct build has the same outcomes in every run."""

import contextlib
import itertools
import json
import random
import statistics
import threading
import time
from collections import Counter

from parts import Admin, FaultServer, poll, value
from parts.ledger import Casts
from trial import cpu_seconds

SCENARIOS = {}
SLOW = set()  # the scenarios that can wait for minutes; `make test-all` skips them


def scenario(function):
    SCENARIOS[function.__name__.replace('_', '-')] = function
    return function


def slow_scenario(function):
    SLOW.add(function)
    return scenario(function)


def texts(*sizes_kb):
    return ['x' * 1000 * size for size in sizes_kb]


def deliver_backlog(trial, config):
    """The API responds only after the bridge has filled its prefetch."""
    trial.wait_until_idle(trial.start_bridge(config))
    trial.api.release()
    trial.expect_progress()


# --- The bridge


@scenario
def deep_backlog(trial):
    """3,000 events of 1 KB to 1 MB, of which the API rejects 10 and fails 30 once"""
    orders = trial.account('orders')
    ids = trial.publish(orders, (texts(1) * 90 + texts(4, 8, 8, 16, 16, 32, 64, 128, 256, 1000)) * 30)
    trial.api.rejected.update(ids[99::300])
    trial.api.failing.update(ids[96::100])
    config = trial.config(trial.route(orders, concurrency=32))
    deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


@scenario
def plain_route(trial):
    """10,000 events of 1 KB in an existing classic queue, on a route that declares no source"""
    orders = trial.account('orders')
    trial.publish(orders, texts(1) * 10_000)
    config = trial.config(trial.route(orders))
    deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


@scenario
def empty_responses(trial):
    """the same route, whose API returns 204"""
    trial.api.success, trial.api.body = 204, lambda ids: b''
    plain_route(trial)


@scenario
def json_responses(trial):
    """the same route, whose API returns 200 with a record of 1 KB; the record has no id that would end the search for a refusal"""
    record = json.dumps({f'field_{number}': 'x' * 35 for number in range(20)}).encode()
    trial.api.body = lambda ids: record
    plain_route(trial)


@scenario
def default_binding(trial):
    """the same transient events in the queue that a binding declares by default: a classic queue up to 0.16, then a quorum queue"""
    orders = trial.account('orders', declare=False)
    config = trial.config(trial.route(orders, **{'from': {'binding': {'exchange': 'amq.topic', 'queue': 'orders'}}}))
    trial.start_bridge(config)
    trial.publish(orders, texts(1) * 10_000)
    trial.api.release()
    trial.expect_progress()
    trial.finish(trial.start_bridge, config)


@scenario
def batch_responses(trial):
    """the same events in batches of 100, whose responses have a result of 200 bytes for each event, and no summary"""
    orders = trial.account('orders')
    trial.publish(orders, texts(1) * 10_000)
    trial.api.body = lambda ids: json.dumps({'results': [{'id': event_id, 'status': 201, 'location': 'x' * 150} for event_id in ids]}).encode()
    route = trial.route(orders, batch={'count': 100})
    route['to']['timeout'] = '5m'  # counts twice toward RabbitMQ's consumer timeout
    config = trial.config(route)
    deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


def deliver_with_default_retries(trial, count, fails, order_keys=0):
    """The route has no retry settings, so a parked event waits for at least 10 s."""
    orders = trial.account('orders', order_keys=order_keys)
    trial.publish(orders, texts(1) * count)
    route = trial.route(orders)
    del route['backoff']
    config = json.dumps({'transport': trial.bus.url(), 'admin': {'listen': '127.0.0.1:0'}, 'routes': [route]})
    trial.api.fails = fails
    trial.api.release()
    trial.start_bridge(config)
    trial.expect_progress(stall_s=120)
    trial.finish(trial.start_bridge, config)


@scenario
def random_failures(trial):
    """a route with the default retries, whose API returns 500 for 5 % of the requests"""
    chance = random.Random(1)
    deliver_with_default_retries(trial, 5000, lambda: chance.random() < 0.05)


@scenario
def overloaded_api(trial, order_keys=0):
    """a route with the default retries, whose API accepts 200 requests per second and returns 500 for the others"""
    used_slots = set()

    def is_overloaded():
        slot = int(time.monotonic() * 200)
        is_used = slot in used_slots
        used_slots.add(slot)
        return is_used

    deliver_with_default_retries(trial, 3000, is_overloaded, order_keys)


@slow_scenario
def ordered_overload(trial):
    """the same API, and a route with 50 order keys"""
    overloaded_api(trial, order_keys=50)


@scenario
def locked_record(trial):
    """one event of an ordered route always gets 429, with a Retry-After of four minutes once another event has succeeded"""
    has_long_wait = threading.Event()

    def choose_retry_after():
        if any(request.status == 200 for request in trial.api.requests.items()):
            has_long_wait.set()
        return 240 if has_long_wait.is_set() else 1

    payments = trial.account('payments', order_keys=1000)
    trial.api.throttled.add(trial.publish(payments, texts(1) * 10)[0])
    trial.api.retry_after = choose_retry_after
    config = trial.config(trial.route(payments, concurrency=1))  # so the bridge has read each earlier response
    trial.api.release()
    trial.start_bridge(config)
    poll(has_long_wait.is_set, 'a retry of the locked event')
    trial.publish(payments, texts(1) * 190)
    trial.expect_progress(count=199)
    trial.api.throttled.clear()
    trial.finish(trial.start_bridge, config)


def limit_per_second(count):
    requests_by_second = Counter()

    def is_over_limit():
        second = int(time.monotonic())
        requests_by_second[second] += 1
        return requests_by_second[second] > count

    return is_over_limit


def deliver_despite_retry_after(trial, throttles):
    accounts = trial.account('payments', order_keys=50), trial.account('orders'), trial.account('shops')
    for account in accounts:
        trial.publish(account, texts(1) * 200)
    routes = [trial.route(account, concurrency=4) for account in accounts]
    routes[-1]['isolation_key'] = '{json:/payload/name}'
    trial.api.throttles = throttles
    config = trial.config(*routes)
    deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


@scenario
def rate_limit(trial):
    """an ordered, an unordered and a tenant route get Retry-After beyond 100 requests per second"""
    deliver_despite_retry_after(trial, limit_per_second(100))


@scenario
def maintenance_window(trial):
    """the same routes get only Retry-After for five seconds, from the 101st request on"""
    def is_in_window():
        requests = trial.api.requests.items(100)
        return bool(requests) and time.monotonic() < requests[0].arrived + 5

    deliver_despite_retry_after(trial, is_in_window)


@scenario
def ordered_maintenance(trial):
    """an ordered route meets five seconds of maintenance, whose Retry-After exceeds order_block_max"""
    def respond(ids):
        requests = trial.api.requests.items(100)
        return (503, 5) if requests and time.monotonic() < requests[0].arrived + 5 else (200, None)

    payments = trial.account('payments', order_keys=50)
    trial.publish(payments, texts(1) * 300)
    trial.api.script = respond
    config = trial.config(trial.route(payments, order_block_max='3s'))
    deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


@scenario
def ordered_lasting_lock(trial):
    """the opposite: the first event of the only key always gets such a Retry-After, and must be dead-lettered"""
    payments = trial.account('payments', order_keys=1)
    locked = trial.publish(payments, texts(1) * 30)[0]
    trial.api.script = lambda ids: (503, 2) if locked in ids else (200, None)
    config = trial.config(trial.route(payments, order_block_max='1s'))
    deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


@scenario
def ordered_rollout(trial):
    """a bad rollout fails one event of three keys three times, and then all events; a Retry-After stands for six minutes of that outage"""
    failures, has_long_wait = Counter(), threading.Event()

    def respond(ids):
        if unlucky not in ids and failures[unlucky] < 3:
            time.sleep(0.1)  # so that the other keys still have events when the outage begins
            return 200, None
        failures.update(ids)
        if unlucky in ids and len(failures) > 1:
            has_long_wait.set()
            return 500, 360
        return 500, None

    payments = trial.account('payments', order_keys=3)
    unlucky = trial.publish(payments, texts(1) * 150)[3]
    trial.api.script = respond
    config = trial.config(trial.route(payments, concurrency=1))  # so the bridge has read each earlier response
    trial.api.release()
    trial.start_bridge(config)
    poll(has_long_wait.is_set, 'a retry during the outage')
    trial.stop_all()
    trial.api.script = None
    trial.finish(trial.start_bridge, config)


def count_requests(trial, ids):
    return sum(request.key in ids for request in trial.api.requests.items())


@scenario
def no_breaker_outage(trial):
    """with `breaker: off`, an outage with Retry-After outlasts order_block_max for five keys, and ends when a later event is retried"""
    has_ended = threading.Event()

    def respond(ids):
        if ids[0] in first_events:
            return 503, 1
        if count_requests(trial, ids) > 1:
            has_ended.set()
        return (200, None) if has_ended.is_set() else (503, 1)

    payments = trial.account('payments', order_keys=5)
    first_events = trial.publish(payments, texts(1) * 300)[:5]
    trial.api.script = respond
    config = trial.config(trial.route(payments, breaker='off', order_block_max='2500ms'))
    deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


@scenario
def no_breaker_locked_keys(trial):
    """the opposite: two locked keys fill the prefetch; the other keys count as stalled if most locked events wait for Retry-After"""
    payments = trial.account('payments')
    config = trial.config(trial.route(payments, order='key', order_key='{json:/payload/text}', breaker='off', order_block_max='1500ms',
                                      concurrency=4, lane_depth=4))
    trial.publish(payments, ['first'])
    deliver_backlog(trial, config)
    trial.api.release(count=0)
    locked = trial.publish(payments, ['locked', 'also locked'] * 20)
    trial.publish(payments, [f'key {number}' for number in range(50)])
    trial.api.throttled.update(locked)
    trial.api.release()
    trial.expect_progress()
    trial.figures['stalls'] += count_requests(trial, locked) > 1.5 * len(locked)
    trial.finish(trial.start_bridge, config)


def config_with_splits(trial, orders, accepted=409, **settings):
    route = trial.route(orders, batch={'count': 16}, status={accepted: 'ok'}, **settings)
    route['to']['timeout'] = '5m'  # counts twice toward RabbitMQ's consumer timeout
    return trial.config(route)


@scenario
def rate_limited_split(trial):
    """16 duplicates split a batch, 64 new events follow, and the API returns 429 beyond four requests per second"""
    orders = trial.account('orders')
    trial.api.duplicates.update(trial.publish(orders, texts(1) * 80)[:16])
    trial.api.throttles = limit_per_second(4)
    config = config_with_splits(trial, orders)
    deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


@slow_scenario
def throttled_tenant(trial):
    """a duplicate splits a batch of 16, whose first event gets 429 until the other events are delivered"""
    orders = trial.account('orders')
    throttled, duplicate, *_ = trial.publish(orders, texts(1) * 16)
    trial.api.throttled.add(throttled)
    trial.api.duplicates.add(duplicate)
    config = config_with_splits(trial, orders)
    trial.api.release()
    trial.start_bridge(config)
    trial.expect_progress(count=15, stall_s=60)
    trial.api.throttled.clear()
    trial.finish(trial.start_bridge, config)


@scenario
def accepted_4xx(trial):
    """batches with `4xx: ok`, where the API returns 422 for each request with one of two events; these two events are lost"""
    orders = trial.account('orders')
    refused = set(trial.publish(orders, texts(1) * 32)[::16])
    trial.api.script = lambda ids: (422 if refused.intersection(ids) else 200, None)
    config = config_with_splits(trial, orders, '4xx')
    trial.api.release()
    trial.start_bridge(config)
    trial.expect_progress(count=30)
    poll(lambda: not trial.bus.queue('orders').unacked, 'the last acknowledgement')
    trial.finish(trial.start_bridge, config, count=30)


@scenario
def batch_with_one_retry(trial):
    """batches with `max_attempts: 2`, where the API returns 500 for each request with one poison message"""
    orders = trial.account('orders')
    poison = trial.publish(orders, texts(1) * 64)[7]
    trial.api.script = lambda ids: (500 if poison in ids else 200, None)
    config = config_with_splits(trial, orders, max_attempts=2)
    deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


@scenario
def batch_retry_overload(trial, **settings):
    """the opposite: one batch of 50 gets a random 500, and the API also returns 500 beyond eight single events per second"""
    numbers, is_overloaded = itertools.count(), limit_per_second(8)
    orders = trial.account('orders')
    trial.publish(orders, texts(1) * 200)
    trial.api.script = lambda ids: (500 if next(numbers) == 0 or (len(ids) == 1 and is_overloaded()) else 200, None)
    route = trial.route(orders, batch={'count': 50, 'linger': '1s'}, max_attempts=2, **settings)
    route['to']['timeout'] = '5m'
    config = trial.config(route)
    deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


@scenario
def batch_retry_parked(trial):
    """the same API, and the failed events pass a delay queue"""
    batch_retry_overload(trial, hold_max='1s', backoff={'base': '3s', 'cap': '3s'})


@scenario
def batch_retry_ordered(trial):
    """an ordered batch has a poison message and one retry, and a second backoff would exceed order_block_max"""
    payments = trial.account('payments', order_keys=16)
    poison = trial.publish(payments, texts(1) * 16)[3]
    trial.api.script = lambda ids: (500 if poison in ids else 200, None)
    config = config_with_splits(trial, payments, backoff={'schedule': ['1s']}, order_block_max='1500ms')
    deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


@contextlib.contextmanager
def hanging_tenants(trial):
    """Yields the account, and the ids of the events of two tenants. These events get no response until the end of the block."""
    shops = trial.account('shops')
    route = trial.route(shops, isolation_key='{json:/payload/text}', concurrency=4)
    route['to']['timeout'] = '1s'
    config = trial.config(route)
    hanging = trial.publish(shops, ['first', 'second'] * 30)  # a third tenant would open the route's circuit breaker
    trial.api.hangs = lambda ids: ids[0] in hanging
    trial.api.release()
    trial.start_bridge(config)
    trial.api.requests.wait_for(12)
    yield shops, hanging
    trial.api.hangs = lambda ids: False
    trial.expect_progress()
    trial.finish(trial.start_bridge, config)


@slow_scenario
def tenant_timeout(trial):
    """two tenants hang, and a healthy tenant has one timeout; its retry counts as stalled after 20 requests of the hanging tenants"""
    with hanging_tenants(trial) as (shops, hanging):
        trial.api.hangs = lambda ids: ids[0] in hanging or count_requests(trial, ids) == 1
        requests_max = count_requests(trial, hanging) + 20
        trial.publish(shops, ['healthy'])
        while not shops.finished() and count_requests(trial, hanging) < requests_max:
            trial.api.requests.wait_for(len(trial.api.requests) + 1)
        trial.figures['stalls'] += not shops.finished()


@slow_scenario
def tenant_without_timeout(trial):
    """the opposite: two tenants hang, and must leave slots for 100 events of a healthy tenant"""
    with hanging_tenants(trial) as (shops, _):
        trial.publish(shops, ['healthy'] * 100)  # more events would be a flood, whose copies depend on the machine's speed
        trial.expect_progress(count=100)


@slow_scenario
def transient_events(trial):
    """six routes get transient events, while their user has reached max-channels; a lost connection counts as a stall"""
    accounts, user = [trial.account(f'orders{number}') for number in range(6)], trial.bus.add_user(['.*'] * 3)
    config = trial.config(*map(trial.route, accounts))
    bridge = trial.start_bridge(config.replace(trial.bus.url(), trial.bus.url(user)))
    time.sleep(5)  # the checks after the start need channels too
    in_use = f'length([C || C <- rabbit_channel:info_all([user]), C == [{{user, <<"{user}">>}}]])'
    trial.bus.broker.change(f'rabbit_auth_backend_internal:set_user_limits(<<"{user}">>, #{{<<"max-channels">> => {in_use}}}, <<"test">>)')
    for account in accounts:
        trial.publish(account, texts(1) * 20)
    trial.wait_until_idle(bridge)
    trial.api.release()
    trial.expect_progress()
    trial.figures['stalls'] += bool(bridge.lines('TRANSPORT-DOWN'))
    trial.finish(trial.start_bridge, config)


def fill_shared_source(trial):
    accounts = [trial.account(name, 'orders') for name in ('audit', 'billing', 'mail', 'search')]
    trial.publish(accounts[0], texts(50) * 1200)
    return trial.config(*map(trial.route, accounts))


@scenario
def shared_source(trial):
    """four healthy routes share a backlog of 1,200 events of 50 KB"""
    config = fill_shared_source(trial)
    deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


@scenario
def broker_alarm(trial):
    """the shared source, while an alarm blocks all publishers"""
    config = fill_shared_source(trial)
    with trial.bus.broker.memory_alarm():
        deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


@scenario
def unreadable_events(trial):
    """100 routes share a source, and cannot evaluate their conditions for 200 events"""
    orders = trial.account('orders')
    trial.publish(orders, texts(5) * 200)  # too long for a regular expression
    route = trial.route(orders, match=['json:/payload/text regex ^y'], on_unmatched='ack')
    config = trial.config(route, *(route | {'name': f'tenant{number}'} for number in range(99)))
    deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


def command_route(bridge, account, command):
    assert Admin(bridge).post(f'/routes/{account.name}/{command}').status == 200


def wrap_with_token(body):
    return json.dumps({'oslo.version': '2.0', 'oslo.message': json.dumps(json.loads(body) | {'_context_auth_token': 'secret'})}).encode()


@scenario
def nova_notifications(trial):
    """3,000 notifications of 5 KB, with 170 fields, an envelope and a token"""
    nova = trial.account('nova')
    trial.publish(nova, [{f'field_{number}': 'available' for number in range(170)}] * 3000, wrap_with_token)
    config = trial.config(trial.route(nova, concurrency=32))
    deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


@scenario
def hanging_route(trial):
    """a healthy route, while the large notifications of a hanging route wait for memory"""
    hanging, healthy = trial.account('hanging'), trial.account('healthy')
    config = trial.config(trial.route(hanging, concurrency=16), trial.route(healthy, concurrency=1), mem_max='16MiB')
    bridge = trial.start_bridge(config)
    command_route(bridge, hanging, 'pause')  # so that the bodies fill the memory before the requests do
    trial.publish(hanging, [[{'number': number, 'state': 'up'} for number in range(13_000)]] * 16, wrap_with_token)
    trial.wait_until_idle(bridge)
    command_route(bridge, hanging, 'resume')
    trial.wait_until_idle(bridge)
    trial.api.release(healthy)
    trial.publish(healthy, texts(1) * 100)
    trial.expect_progress(healthy)
    trial.finish(trial.start_bridge, config)


@scenario
def tight_memory(trial):
    """an ordered and an unordered route prefetch more than a mem_max of 8 MiB"""
    accounts = trial.account('payments', order_keys=7), trial.account('orders')
    for account in accounts:
        trial.publish(account, texts(1, 20, 100, 5, 250) * 60)
    config = trial.config(*(trial.route(account, concurrency=32) for account in accounts), mem_max='8MiB')
    deliver_backlog(trial, config)
    trial.finish(trial.start_bridge, config)


@scenario
def delivery_limit(trial):
    """an ordered route at mem_max, on a quorum queue whose policy sets a low delivery limit"""
    payments = trial.account('payments', declare=False)  # at mem_max, such a route does not promise the order
    source = {'binding': {'exchange': 'shop', 'queue': 'payments', 'declare_exchange': True, 'quorum': True}}
    config = trial.config(trial.route(payments, order='queue', prefetch=150, **{'from': source}), mem_max='8MiB')
    trial.bus.limit_deliveries('payments', 5)
    bridge = trial.start_bridge(config)
    trial.publish(payments, texts(200) * 150)
    trial.wait_until_idle(bridge)
    trial.api.release()
    trial.expect_progress()
    trial.finish(trial.start_bridge, config)


def fill_two_queues(trial):
    accounts = trial.account('payments', order_keys=7), trial.account('orders')
    for account in accounts:
        trial.publish(account, texts(1, 2, 20) * 200)
    return accounts


def deliver_first_events(trial, bridge, accounts):
    """Afterwards, the bridge has requests in flight and prefetched events."""
    trial.api.release(count=100)
    trial.expect_progress(count=100 * len(accounts))
    trial.wait_until_idle(bridge)


def stop_with_requests_in_flight(trial, bridge):
    with trial.stopping(bridge):
        bridge.wait_log('BRIDGE-DRAINING')
        trial.api.release()


@scenario
def reload(trial):
    """a reload replaces an ordered and an unordered route that have requests in flight"""
    accounts = fill_two_queues(trial)
    before, after = (trial.config(*(trial.route(account, concurrency=count) for account in accounts)) for count in (16, 24))
    bridge = trial.start_bridge(before)
    deliver_first_events(trial, bridge, accounts)
    bridge.reload(after, expect=None)
    trial.wait_until_idle(bridge)
    trial.api.release()
    bridge.wait_log('BRIDGE-RELOADED')
    trial.expect_progress()
    trial.finish(trial.start_bridge, after)


@scenario
def sigterm(trial):
    """SIGTERM with a backlog, on an ordered and an unordered route"""
    accounts = fill_two_queues(trial)
    config = trial.config(*map(trial.route, accounts))
    bridge = trial.start_bridge(config)
    deliver_first_events(trial, bridge, accounts)
    stop_with_requests_in_flight(trial, bridge)
    trial.finish(trial.start_bridge, config)


@scenario
def standby(trial):
    """a second bridge takes over an ordered quorum queue with a single active consumer"""
    payments = trial.account('payments', order_keys=7, arguments={'x-queue-type': 'quorum', 'x-single-active-consumer': True})
    trial.publish(payments, texts(1, 2, 20) * 200)
    config = trial.config(trial.route(payments))
    active = trial.start_bridge(config)
    deliver_first_events(trial, active, [payments])
    trial.wait_until_idle(trial.start_bridge(config))
    stop_with_requests_in_flight(trial, active)
    trial.expect_progress()
    trial.finish(trial.start_bridge, config)


@scenario
def large_rpc_request(trial):
    """an RPC request of nearly the maximum size, while two paused routes hold small events"""
    paused = trial.account('audit'), trial.account('search')
    compute = trial.account('compute', declare=False, form=Casts)
    server = trial.route(compute, **{'from': {'rpc': {'exchange': 'nova', 'topic': 'compute', 'server': 'one'}}})
    config = trial.config(server, *(trial.route(account, concurrency=256) for account in paused), mem_max='16MiB')
    bridge = trial.start_bridge(config)
    trial.publish(paused[0], texts(1))  # without any running handler, the bridge would exceed mem_max to avoid a deadlock
    trial.api.requests.wait_for(1)
    for account in paused:
        command_route(bridge, account, 'pause')
    for account in paused * 10:
        trial.publish(account, texts(15) * 50)
    poll(lambda: not any(trial.bus.queue(account.queue).ready for account in paused), 'the prefetch of the paused routes')
    bridge.wait_log('MEMORY-FULL')
    trial.wait_until_idle(bridge)
    trial.api.release(compute)
    trial.publish(compute, [[[1]] * 20_000])
    trial.expect_progress(compute, stall_s=5)  # a short wait is safe only while the last release stalls here too
    trial.finish(trial.start_bridge, trial.config(server, *map(trial.route, paused)))


@contextlib.contextmanager
def shared_login(trial, is_answered):
    """A route with a long timeout starts the first login, and a route with a short timeout then needs the same token.
    The issuer responds to a login as soon as `is_answered(number)` is true. After the block, the issuer responds to all logins."""
    ended, numbers = threading.Event(), itertools.count(1)

    def issue_token(visit):
        while True:
            request, number = visit.read(), next(numbers)
            while not ended.is_set() and not is_answered(number):
                visit.pause(0.05)
            visit.answer(request, body=json.dumps({'access_token': f'token-{number}', 'token_type': 'Bearer'}).encode())

    with FaultServer(issue_token) as issuer:
        auth = {'oauth2': {'token_url': issuer.url, 'client_id': 'bridge', 'client_secret': 'env:PATH'}}
        accounts = trial.account('reports'), trial.account('orders')
        routes = [trial.route(account) for account in accounts]
        for route, timeout in zip(routes, ('5m', '1s')):
            route['to'] |= {'auth': auth, 'timeout': timeout}
        config = trial.config(*routes)
        trial.api.release()
        bridge = trial.start_bridge(config)
        trial.publish(accounts[0], texts(1) * 5)
        issuer.requests.wait_for(1)
        trial.publish(accounts[1], texts(1) * 5)
        yield bridge
        ended.set()
        trial.finish(trial.start_bridge, config)


@scenario
def hanging_login(trial):
    """the first login gets no response, and two routes with timeouts of 5 min and 1 s need its token"""
    with shared_login(trial, lambda number: number > 1):
        trial.expect_progress()


@scenario
def slow_login(trial):
    """the same routes, and each login takes longer than two attempts of the route with the short timeout"""
    has_elapsed = threading.Event()
    with shared_login(trial, lambda number: number == 1 and has_elapsed.is_set()) as bridge:
        poll(lambda: value(Admin(bridge).metrics(), 'attempts_failed_total', route='orders') >= 10, 'two timeouts of each event')
        has_elapsed.set()
        trial.expect_progress()


@slow_scenario
def idle_binding_keys(trial):
    """100 routes with 30 binding keys each are idle for 85 s, and must restore a deleted binding meanwhile"""
    orders = trial.account('orders', declare=False)

    def route(name, keys):
        return trial.route(orders, name=name, **{'from': {'binding': {'exchange': 'amq.direct', 'queue': name, 'keys': keys}}})

    idle = [route(f'idle{number}', [f'{number}.{key}' for key in range(30)]) for number in range(100)]
    busy = route('orders', ['orders'])
    trial.api.release()
    bridge = trial.start_bridge(trial.config(busy, *idle))
    trial.wait_until_idle(bridge)
    trial.figures['cpu'] -= cpu_seconds(bridge.process)  # the start does not count
    with trial.bus.channel() as channel:
        channel.queue_unbind('orders', 'amq.direct', 'orders')
    time.sleep(85)  # each binding is renewed within this time
    event_id, body = orders.next_event('')
    orders.expect(event_id, b'')
    trial.bus.publish(body, exchange='amq.direct', key='orders', properties={'message_id': event_id})
    trial.expect_progress()
    trial.finish(trial.start_bridge, trial.config(busy))


# --- C programs


@scenario
def c_handover(trial):
    """two consumers alternate, and each closes while it holds an unacknowledged message"""
    trial.publish(trial.account('orders', order_keys=1), texts(1) * 300)
    trial.start_program('handover.c', 'orders')
    trial.expect_progress()
    trial.finish(trial.start_program, 'listeners.c', '0', 'orders')


@scenario
def c_listeners(trial):
    """four listeners with messages of 20 KB share a memory limit of 16 MiB"""
    queues = 'audit', 'billing', 'mail', 'search'
    for queue in queues:
        trial.publish(trial.account(queue), texts(20) * 300)
    listeners = trial.start_program('listeners.c', '30', *queues)
    trial.expect_progress()
    trial.figures['handlers'] = statistics.median(listeners.handlers or [0])
    trial.finish(trial.start_program, 'listeners.c', '0', *queues)


@scenario
def c_publishes(trial):
    """10,000 concurrent publishes of 20 KB"""
    orders, count = trial.account('orders'), 10_000
    for number in range(count):
        orders.expect(f'orders-{number}', b'')
    trial.start_program('publishers.c', 'orders', str(count))
    trial.start_program('listeners.c', '0', 'orders')
    trial.expect_progress()
    trial.finish(trial.start_program, 'listeners.c', '0', 'orders')


# --- Python workers


def start_worker(trial, style, count):
    worker = trial.start_program('worker.py', style)
    trial.publish(trial.account('orders', declare=False), texts(1) * count)
    return worker


@scenario
def python_closed_database(trial):
    """SIGTERM closes a worker's database while prefetched events wait for a semaphore"""
    start_worker(trial, 'database', 100).wait_log('full')
    trial.finish(trial.start_program, 'worker.py', 'plain')


@scenario
def python_slow_worker(trial):
    """SIGTERM, while prefetched events wait for a worker that handles one event at a time"""
    start_worker(trial, 'slow', 100).wait_log('full')
    trial.finish(trial.start_program, 'worker.py', 'plain')


@scenario
def python_repeated_loop(trial):
    """a loop under asyncio.timeout() skips an event without acknowledging it, and the queue is idle"""
    start_worker(trial, 'repeated', 1)
    trial.expect_progress()
    trial.finish(trial.start_program, 'worker.py', 'plain')


@scenario
def python_failing_batch(trial):
    """a worker cancels its loop after each batch, and the first ten events always fail"""
    trial.account('celadon.dead.orders')
    trial.bus.set_policy('dead', '^orders$', {'dead-letter-exchange': '', 'dead-letter-routing-key': 'celadon.dead.orders'})
    trial.start_program('worker.py', 'batches')
    ids = trial.publish(trial.account('orders', declare=False), ['invalid'] * 10 + texts(1) * 10)
    trial.api.rejected.update(ids[:10])
    trial.expect_progress()
    trial.finish(trial.start_program, 'worker.py', 'plain')


@scenario
def python_stopped_batch(trial):
    """the same worker fails a batch three times without its database, and again after SIGTERM"""
    start_worker(trial, 'batches-without-database', 20).wait_log('waiting')
    trial.finish(trial.start_program, 'worker.py', 'plain')


# --- The failure rule of workers


@scenario
def worker_partial_outage(trial):
    """every second event of 4,000 fails; a worker that slows down its new events counts as stalled"""
    orders = trial.account('orders')
    trial.publish(orders, ['up', 'down'] * 2000)
    worker = trial.start_program('queue_worker.py', 'down')

    def has_slowed_down():
        return any('WORKER-BUDGET-SPENT' in line and 'queue orders:' in line for line in worker.log.items())

    for count in range(100, 2001, 100):
        trial.expect_progress(count=count)
        trial.figures['stalls'] += has_slowed_down()
        if trial.figures['stalls']:
            break
    trial.figures['requests'] = worker.failures
    trial.finish(trial.start_program, 'queue_worker.py')


@slow_scenario
def worker_total_outage(trial):
    """all 2,000 events fail for a minute"""
    trial.publish(trial.account('orders'), ['down'] * 2000)
    worker = trial.start_program('queue_worker.py', 'down')
    time.sleep(60)
    trial.figures['requests'] = worker.failures
    trial.finish(trial.start_program, 'queue_worker.py')
