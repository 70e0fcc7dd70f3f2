# SPDX-License-Identifier: Apache-2.0
"""The column Waiting, the gauge `prefetched` and the dead letters in /status, compared with RabbitMQ's own counts."""

import itertools
import json
import os
import re

import pytest

from parts import Admin, FileBus, bridge_config, poll, program, releases, run_program
from parts.admin import value
from parts.cluster import Cluster
from parts.proxy import AmqpProxy, hold
from parts.rabbitmq import Vhost
from parts.terminal import Terminal

ADMIN = {'listen': '127.0.0.1:0'}
EVENTS = 30


def consumer(name, url, queue=None, **settings):
    return {'name': name, 'from': {'queue': queue or name}, 'to': {'url': f'{url}/{name}', 'timeout': '5m'}, 'concurrency': 4, **settings}


def declare(bus, *queues, kind='classic'):
    for queue in queues:
        bus.bind_queue(queue, keys=(), durable=True, arguments={'x-queue-type': kind})


def send(bus, queue, count=EVENTS):
    bus.publish(*(json.dumps({'n': number, 'account': 1}).encode() for number in range(count)), exchange='', key=queue)


def status_of(admin):
    return admin.ask('/status?queues=now').json()


def routes_of(admin):
    return {route['name']: route for route in status_of(admin)['routes']}


def wait_for_waiting(admin, **expected):
    """None stands for an unknown count."""
    admin.wait_for('/status?queues=now', lambda response: expected.items() <= {
        route['name']: route.get('waiting') for route in response.json()['routes']}.items())


def list_messages(broker, vhost):
    """The ready and the unacknowledged messages of each queue, according to rabbitmqctl."""
    rows = json.loads(broker.ctl('list_queues', '--vhost', vhost, '--formatter', 'json', 'name', 'messages'))
    return {row['name']: row['messages'] for row in rows}


def top(admin):
    return run_program('top', '--admin', admin.address.removeprefix('http://')).stdout


def test_a_paused_route_counts_its_prefetched_events(bus, api, start_bridge):
    declare(bus, 'shop')
    admin = Admin(start_bridge(bridge_config(bus.url(), consumer('shop', api.url), admin=ADMIN)).ready())
    admin.post('/routes/shop/pause')
    send(bus, 'shop')
    poll(lambda: value(admin.metrics(), 'prefetched') == 8, 'a full prefetch')
    assert re.search(rf'^shop +paused +0 +0 +{EVENTS} +shop$', top(admin), re.MULTILINE)
    assert value(admin.metrics(), 'held', route='shop') == 0
    admin.post('/routes/shop/resume')
    wait_for_waiting(admin, shop=0)
    assert value(admin.metrics(), 'prefetched') == 0


@pytest.mark.long
def test_in_each_state_waiting_and_in_flight_add_up_to_the_count_of_rabbitmqctl(bus, api, start_bridge):
    gate = api.hold()
    statuses = {'/blocked': itertools.repeat(500), '/half-open': itertools.repeat(500)}
    api.respond = lambda request: next(statuses.get(request.path, iter(())), None) or gate(request)
    routes = [consumer('runs', api.url),
              consumer('batches', api.url, batch={'count': 4}),
              consumer('ordered', api.url, order='key', order_key='{json:/n}'),
              consumer('blocked', api.url, order='key', order_key='{json:/account}', on_block='wait', order_block_max='100ms', breaker='off'),
              consumer('open', 'http://127.0.0.1:1', breaker={'open': '10m', 'cap': '10m', 'failures': 1}, hold_max='10m'),
              consumer('half-open', api.url, breaker={'open': '50ms', 'cap': '50ms', 'failures': 1}, hold_max='10m'),
              consumer('paused', api.url),
              consumer('configured', api.url, paused=True)]
    names = [route['name'] for route in routes]
    declare(bus, *names, kind='quorum')
    bridge = start_bridge(bridge_config(bus.url(), *routes, consumer('missing', api.url), admin=ADMIN), services=False)
    admin = Admin(bridge)
    wait_for_waiting(admin, runs=0, paused=0, missing=None, configured=None)  # an empty queue without consumers may lack a leader
    admin.post('/routes/paused/pause')
    for name in names:
        send(bus, name)
    admin.wait_for('/routes/half-open', lambda response: response.json()['state'] != 'runs')
    statuses['/half-open'] = iter([200])  # one probe succeeds, and further requests get no response
    states = {**{name: name for name in names}, 'batches': 'runs', 'ordered': 'runs', 'configured': 'paused', 'missing': 'waits'}
    del states['half-open']  # which lasts only for seconds
    admin.wait_for('/routes', lambda response: states.items() <= {route['name']: route['state'] for route in response.json()}.items())

    def agrees():
        counts, shown = list_messages(bus.broker, bus.name), routes_of(admin)
        sums = {name: shown[name].get('waiting', -EVENTS) + shown[name]['inflight'] for name in names}
        print(counts, sums, {name: route['state'] for name, route in shown.items()})
        parked = sum(count for queue, count in counts.items() if queue.startswith('celadon.park.') and '.turn.' not in queue)
        return sums == {name: counts[name] for name in names} and sum(sums.values()) + parked + shown['half-open']['delivered'] == EVENTS * len(names)

    poll(agrees, 'the counts of rabbitmqctl')
    assert re.search(r'^missing +waits +0 +0 +\? +missing$', top(admin), re.MULTILINE)


@pytest.mark.long
def test_a_shared_source_counts_for_each_route_and_a_backlog_queue_for_its_own_route(bus, api, start_bridge):
    declare(bus, 'orders')
    routes = [consumer(name, api.url, 'orders') for name in ('shop', 'audit')]
    admin = Admin(start_bridge(bridge_config(bus.url(), *routes, admin=ADMIN)).ready())
    admin.post('/routes/shop/pause')
    send(bus, 'orders')
    api.answered.wait_for(EVENTS)
    wait_for_waiting(admin, shop=EVENTS, audit=0)

    admin.post('/routes/audit/pause')
    send(bus, 'orders', 7)
    wait_for_waiting(admin, shop=EVENTS + 7, audit=7)
    backlog = 'celadon.park.for.shop'
    poll(lambda: {'orders': 7, backlog: EVENTS}.items() <= list_messages(bus.broker, bus.name).items(), 'the counts of rabbitmqctl')
    poll(lambda: value(metrics := admin.metrics(), 'prefetched') + value(metrics, 'held', route='shop') == 7 + bus.queue(backlog).unacked,
         'each unacknowledged event once')
    assert re.search(r'^audit +paused .* 7 +orders \(shared\)$', top(admin), re.MULTILINE)


@pytest.mark.long
def test_parked_events_make_the_count_a_minimum_also_after_a_restart(tmp_path, api, start_bridge):
    bus = FileBus(tmp_path / 'bus.db')
    api.respond = lambda request: 500
    hooks = {'name': 'hooks', 'from': {'http': '/hooks'}, 'to': {'queue': 'shop'}}
    config = bridge_config(bus.url(), hooks, consumer('shop', api.url, backoff={'schedule': ['1h']}), admin=ADMIN, http={'listen': '127.0.0.1:0'})
    first = start_bridge(config, services=False).ready()
    admin = Admin(first)
    assert 'parked' not in top(admin) and not routes_of(admin)['shop']['waiting_is_minimum']
    send(bus, 'shop', 1)
    admin.wait_for('/routes/shop', lambda response: response.json()['parked'] == 1)
    assert admin.ask('/status').json()['routes'][0]['waiting_is_minimum']  # before the next poll
    wait_for_waiting(admin, shop=0, hooks=None)
    assert 'source_queues' not in routes_of(admin)['hooks']
    assert first.drain() == 0
    shown = top(Admin(start_bridge(config, services=False).ready()))
    assert re.search(r'^shop +runs .* 0\+ +shop$', shown, re.MULTILINE) and '\nEvents parked in delay queues now: 1. ' in shown


@pytest.mark.long
def test_a_count_that_may_omit_the_events_of_another_bridge_is_a_minimum(bus, api, start_bridge):
    api.hold()
    declare(bus, 'shop')
    bus.bind_queue('ledger', keys=(), durable=True, arguments={'x-queue-type': 'quorum', 'x-single-active-consumer': True})
    config = bridge_config(bus.url(), consumer('shop', api.url), consumer('ledger', api.url, order='queue'), admin=ADMIN)

    def wait_for_counts(admin, **expected):
        poll(lambda: dict(re.findall(r'^(\w+) +runs .* (\S+) +\1$', top(admin), re.MULTILINE)) == expected, f'the counts {expected}')

    active = Admin(start_bridge(config, services=False).ready())
    send(bus, 'ledger', 3)
    wait_for_counts(active, shop='0', ledger='2')
    wait_for_counts(Admin(start_bridge(config, services=False).ready()), shop='0+', ledger='0+')
    wait_for_counts(active, shop='0+', ledger='2')


def test_a_paused_route_without_a_count_still_mentions_its_delayed_messages(bus, api, ask):
    inbound = {'name': 'later', 'from': {'http': '/later'}, 'to': {'queue': 'shop', 'delay': '1h'}}
    bridge, client = ask(bus.url(), inbound, consumer('shop', api.url, paused=True), admin=ADMIN)
    admin = Admin(bridge.ready())
    assert client.send('/later', '{}')[0] == 202
    poll(lambda: 'Delayed messages may be waiting in the broker for shop' in top(admin), 'the delayed message')
    assert 'waiting' not in routes_of(admin)['shop']


def test_a_bridge_that_starts_without_its_broker_lists_its_routes_only_in_the_status(start_bridge):
    routes = consumer('shop', 'http://127.0.0.1:1'), consumer('off', 'http://127.0.0.1:1', paused=True)
    admin = Admin(start_bridge(bridge_config('rabbit://guest:guest@127.0.0.1:1/', *routes, admin=ADMIN), services=False))
    assert re.search(r'^off +paused ', top(admin), re.MULTILINE)
    assert re.search(r'^shop +waits +0 +0 +\? +shop$', top(admin), re.MULTILINE)
    assert admin.ask('/status?state=waits&sort=attention').json()['states']['waits'] == 1
    assert admin.ask('/routes').json() == [] and 'route="shop"' not in admin.ask('/metrics').text


@pytest.mark.long
def test_delayed_messages_make_only_their_destinations_count_a_minimum_and_only_while_they_wait(bus, api, ask):
    inbound = [{'name': f'to-{queue}', 'from': {'http': f'/{queue}'}, 'to': {'queue': queue, 'delay': '{json:/delay}'}} for queue in ('shop', 'crm')]
    routes = *inbound, consumer('shop', api.url), consumer('crm', api.url)
    bridge, client = ask(bus.url(), *routes, admin=ADMIN)
    admin = Admin(bridge.ready())

    def minimums(admin):
        return [name for name, route in routes_of(admin).items() if route.get('waiting_is_minimum')]

    wait_for_waiting(admin, shop=0, crm=0)
    assert minimums(admin) == [] and 'Delayed' not in top(admin)
    assert client.send('/shop', '{"delay": "1s"}')[0] == 202
    api.requests.wait_for(1)
    poll(lambda: minimums(admin) == [], 'an exact count')

    assert client.send('/shop', '{"delay": "1h"}')[0] == 202
    poll(lambda: minimums(admin) == ['shop'], 'a minimum')
    shown = top(admin)
    replica = Admin(ask(bus.url(), *routes, admin=ADMIN)[0].ready())
    poll(lambda: [name for name, route in routes_of(replica).items() if route.get('may_have_delayed_messages')] == ['shop'],
         'the delayed message in a replica that has published nothing')
    assert re.search(r'^shop +runs .* 0\+ ', shown, re.MULTILINE) and 'Delayed messages may be waiting in the broker for shop, and' in shown
    assert 'celadon.delay.' not in shown + admin.ask('/status').text + admin.ask('/metrics').text


@pytest.mark.long
def test_a_narrow_terminal_lists_the_routes_with_a_backlog_or_an_unknown_count(tmp_path, api, start_bridge):
    bus = FileBus(tmp_path / 'bus.db')
    fillers = [{'name': f'to-{name}', 'from': {'http': f'/{name}'}, 'to': {'queue': name}} for name in ('idle', 'shop')]
    routes = consumer('idle', api.url), consumer('shop', api.url, paused=True), consumer('missing', api.url)
    admin = Admin(start_bridge(bridge_config(bus.url(), *fillers, *routes, admin=ADMIN, http={'listen': '127.0.0.1:0'}), services=False))
    wait_for_waiting(admin, idle=0, shop=0)
    send(bus, 'shop', 3)
    wait_for_waiting(admin, shop=3)
    command = [program(), 'top', '--admin', admin.address.removeprefix('http://')]
    with Terminal(command, columns=80) as terminal:
        terminal.wait_for(r'^ROUTE +SOURCE\nmissing +missing\nshop +shop\n\n')
        terminal.wait_for(r'^shop +paused .* 3$')
    with Terminal(command, columns=100) as terminal:
        terminal.wait_for(r'HELD FOR +WAITING +SOURCE\n(.*\n)*idle +runs .* 0 +idle$')


@pytest.mark.long
def test_a_lost_connection_makes_the_count_unknown_and_only_the_status_has_the_cause(bus, api, start_bridge):
    declare(bus, 'shop')
    hooks = {'name': 'hooks', 'from': {'http': '/hooks'}, 'to': {'queue': 'shop', 'declare': False}}
    with AmqpProxy(bus.broker.port) as proxy:
        config = bridge_config(bus.url(port=proxy.port), hooks, consumer('shop', api.url), admin=ADMIN, http={'listen': '127.0.0.1:0'})
        admin = Admin(start_bridge(config).ready())
        wait_for_waiting(admin, shop=0)
        admin.wait_for('/status?queues=now', lambda response: response.json()['dead_letters'].get('messages') == 0)
        poll(lambda: (status := status_of(admin))['now'][:19] > status['started_at'][:19], 'the next second')
        before = admin.ask('/status').json()['now'][:19]
    status = admin.wait_for('/status', lambda response: 'not connected to RabbitMQ' in response.text and not response.json()['ready']).json()
    assert 'waiting' not in status['routes'][0]
    assert status_of(admin)['dead_letters'] == {'complete': False, 'queues_count': 0, 'queues': []}
    sentences = {'reasons': 'inbound routes cannot publish: the broker is not connected', 'notes': 'not connected to RabbitMQ'}
    for member, sentence in sentences.items():
        since, error = re.fullmatch(rf'{sentence} since (\S+)Z: (.*)', status[member][0]).groups()
        assert status['started_at'][:19] <= before <= since <= status['now'][:19] and f'127.0.0.1 port {proxy.port}' in error
        assert admin.ask('/readyz').json()[member][0] == sentence


@pytest.mark.long
def test_a_frozen_dead_letter_queue_has_an_unknown_count(bus, api, start_bridge):
    declare(bus, 'shop')
    api.respond = lambda request: 422
    with AmqpProxy(bus.broker.port) as proxy:
        admin = Admin(start_bridge(bridge_config(bus.url(port=proxy.port), consumer('shop', api.url), admin=ADMIN)).ready())

        def wait_for_dead_letters(*expected):
            poll(lambda: ((found := status_of(admin)['dead_letters'])['complete'], found.get('messages')) == expected, f'the count {expected}')

        send(bus, 'shop', 2)
        wait_for_dead_letters(True, 2)
        frozen = proxy.at('broker', 'queue.declare-ok', hold, containing=b'celadon.dead.shop')
        wait_for_dead_letters(False, None)
        frozen.release()
        wait_for_dead_letters(True, 2)


@pytest.mark.long
@pytest.mark.skipif(not os.environ.get('CELADON_SOAK'), reason='`make soak-lost-node` runs this test')
def test_on_three_nodes_a_queue_without_a_leader_has_an_unknown_count(api, start_bridge):
    """The bridge's node keeps running. First two queues lose their only member, and then the third queue loses its majority."""
    with Cluster(version=releases.NEWEST, frugal=True) as cluster:
        bus = cluster.vhost()
        survivor, second, victim = cluster.nodes
        declare(Vhost(second, bus.name), 'replicated', kind='quorum')
        with Vhost(victim, bus.name).channel() as channel:
            for name in 'paused', 'configured':
                channel.queue_declare(name, durable=True, auto_delete=False, arguments={'x-queue-type': 'quorum', 'x-quorum-initial-group-size': 1})
        names = 'replicated', 'paused', 'configured'
        routes = [consumer(name, api.url, paused=name == 'configured') for name in names]
        admin = Admin(start_bridge(bridge_config(Vhost(survivor, bus.name).url(), *routes, admin=ADMIN), services=False).ready())
        for name in names:
            admin.post(f'/routes/{name}/pause')
            send(bus, name)

        def expect_all_events():
            wait_for_waiting(admin, **dict.fromkeys(names, EVENTS))
            poll(lambda: dict.fromkeys(names, EVENTS).items() <= list_messages(survivor, bus.name).items(), 'the counts of rabbitmqctl')

        expect_all_events()
        victim.kill()
        wait_for_waiting(admin, replicated=EVENTS, paused=None, configured=None)
        assert 'messages' not in status_of(admin)['dead_letters']
        second.kill()
        for _ in range(5):  # a surviving leader can still report its count
            assert {route.get('waiting') for route in status_of(admin)['routes']} <= {None, EVENTS}
        cluster.mend()
        expect_all_events()


@pytest.mark.long
def test_top_has_one_plain_line_for_all_dead_letters_and_its_command_runs(tmp_path, api, start_bridge):
    bus = FileBus(tmp_path / 'bus.db')
    api.respond = lambda request: 422
    names = [f'route{number}' for number in range(1, 6)]
    fillers = [{'name': f'to-{name}', 'from': {'http': f'/{name}'}, 'to': {'queue': name}} for name in names]
    config = bridge_config(bus.url(), *fillers, *(consumer(name, api.url) for name in names), admin=ADMIN, http={'listen': '127.0.0.1:0'})
    bridge = start_bridge(config, services=False).ready()
    admin = Admin(bridge)
    assert 'dead letter' not in top(admin)
    for name, count in zip(names, (1, 1, 2, 1, 1)):
        send(bus, name, count)
    admin.wait_for('/status', lambda response: response.json()['dead_letters'].get('messages') == 6)
    with Terminal([program(), 'top', '--admin', admin.address.removeprefix('http://')], columns=200) as terminal:
        command = terminal.wait_for(r'^6 dead letters in 5 queues, 2 in celadon.dead.route3; for the causes: celadon (.*) \(CONFIG is .*\n\nROUTE ')[1]
        assert ': ready, started' in terminal.text() and re.search(rb'\n\x1b\[K6 dead letters[^\x1b]*\n', terminal.raw)
    summary = run_program(*command.replace('CONFIG', str(bridge.config_path)).split())
    assert summary.returncode == 0 and 'route3' in summary.stdout and '422' in summary.stdout
    assert re.search(r'^COUNT +OLDEST +NEWEST +ERROR\n +2 .* HTTP 422: ', summary.stdout, re.MULTILINE)
    of_all_routes = run_program('bridge', 'dead-letters', 'summary', bridge.config_path).stdout
    assert re.search(r'^COUNT +OLDEST +NEWEST +ROUTE +ERROR\n +2 .* route3 +HTTP 422: ', of_all_routes, re.MULTILINE)


def test_a_route_that_serves_rpc_has_no_count(bus, start_bridge):
    served = {'name': 'calls', 'from': {'rpc': {'topic': 'compute', 'server': 'one'}}, 'to': {'url': 'http://127.0.0.1:1/{method}'}}
    admin = Admin(start_bridge(bridge_config(bus.url(), served, admin=ADMIN)).ready())
    assert not {'waiting', 'waiting_is_minimum', 'source_queues'} & set(routes_of(admin)['calls'])
