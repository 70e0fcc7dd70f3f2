# SPDX-License-Identifier: Apache-2.0
"""Several routes with one source: each gets what it matches, and none holds up another."""

import collections
import threading

import pytest

from oracle import notification
from parts import Admin, bridge_config, on_both_buses, poll, route, run_program

OWN = 'celadon.park.for.'


def keys(*numbers):
    return [f'id-{number}' for number in numbers]


def by_route(api):
    """The keys of the requests that were answered 200, by the last part of their path."""
    found = collections.defaultdict(list)
    for request in api.requests.items():
        if request.status == 200:
            found[request.path.strip('/')].append(request.key)
    return found


@pytest.fixture
def share(bus, api):
    """A function that makes a configuration of routes with one source, a name each; `settings` are of all of them."""
    def share(*names, own=None, **settings):
        return bridge_config(bus.url(), *(route(f'{api.url}/{name}', name, **{**settings, **(own or {}).get(name, {})}) for name in names))

    return share


def left(bus, *names):
    """How many messages are in each queue, in hand or not; None: there is no such queue."""
    return [queue and sum(queue[:2]) for queue in map(bus.queues().get, names)]


@on_both_buses
@pytest.mark.sanitized
def test_each_route_gets_once_what_it_matches(bus, api, start_bridge, share):
    bridge = start_bridge(share('all', 'some', 'none', own={'some': {'match': {'event_type': 'compute.instance.*', 'publisher_id': '*'}},
                                                           'none': {'match': {'event_type': 'volume.*'}}})).ready()
    bus.publish(*(notification(number) for number in range(20)))

    api.answered.wait_for(40)
    assert bridge.drain() == 0
    assert {name: sorted(found) for name, found in by_route(api).items()} == {
        name: sorted(keys(*range(20))) for name in ('all', 'some')}
    assert left(bus, 'celadon', OWN + 'all', OWN + 'some', OWN + 'none') == [0, None, None, None]  # nobody has needed one


@on_both_buses
@pytest.mark.sanitized
def test_a_route_whose_api_fails_holds_up_nobody_and_catches_up(bus, api, start_bridge, share):
    works = []
    api.respond = lambda request: 200 if request.path == '/good' or works else 503
    bridge = start_bridge(share('good', 'bad', breaker={'open': '200ms', 'cap': '200ms'}, max_attempts=1000)).ready()
    bus.publish(*(notification(number) for number in range(50)))

    api.answered.wait_for_each({('/good', key) for key in keys(*range(50))}, lambda request: (request.path, request.key))
    works.append(True)
    api.answered.wait_for_each({('/bad', key) for key in keys(*range(50))},
                               lambda request: (request.path, request.key) if request.status == 200 else None)
    assert bridge.drain() == 0
    assert {name: sorted(found) for name, found in by_route(api).items()} == {
        name: sorted(keys(*range(50))) for name in ('good', 'bad')}


@pytest.mark.long
@on_both_buses
def test_a_slow_api_has_some_in_hand_and_the_others_go_on_without_it(bus, api, start_bridge, share):
    count, goes = 600, threading.Event()  # more than half of what is in hand at once
    api.respond = lambda request: 200 if request.path == '/quick' or goes.wait() else 500
    bridge = start_bridge(share('quick', 'slow', own={'slow': {'concurrency': 4}})).ready()
    bus.publish(*(notification(number) for number in range(count)))

    api.answered.wait_for(count)
    assert {request.path for request in api.answered.items()} == {'/quick'}
    poll(lambda: left(bus, OWN + 'slow')[0], 'events in the new backlog queue')
    goes.set()
    api.answered.wait_for(2 * count)
    assert bridge.drain() == 0
    assert {name: len(set(found)) for name, found in by_route(api).items()} == {'quick': count, 'slow': count}


@pytest.mark.long
@on_both_buses
@pytest.mark.sanitized
def test_what_one_route_gives_up_the_other_has_and_a_replay_is_for_the_first_alone(bus, api, start_bridge, share):
    api.respond = lambda request: 400 if request.path == '/picky' else 200
    bridge = start_bridge(share('easy', 'picky')).ready()
    bus.publish(*(notification(number) for number in range(3)))
    api.answered.wait_for(6)
    letters = bus.take('celadon.dead.picky', 3)
    assert {letter.headers['x-celadon-route'] for letter in letters} == {'picky'}
    assert {letter.headers['x-celadon-origin-queue'] for letter in letters} == {'celadon'}
    bus.publish(notification(3))
    poll(lambda: bus.queue('celadon.dead.picky').ready == 1, 'its dead letter')

    api.respond = lambda request: 200
    done = run_program('bridge', 'replay', bridge.config_path)
    assert done.returncode == 0 and done.stdout.startswith('1 replayed, 0 failed'), done
    last = api.answered.wait_for(9)[-1]
    assert (last.path, last.key) == ('/picky', 'id-3')
    assert bridge.drain() == 0
    assert len(api.requests) == 9


@on_both_buses
def test_a_bridge_that_is_killed_between_two_answers_delivers_to_both(bus, api, start_bridge, share):
    hangs = threading.Event()
    api.respond = lambda request: 200 if request.path == '/first' or hangs.wait() else 500
    config = share('first', 'second')
    bridge = start_bridge(config).ready()
    bus.publish(*(notification(number) for number in range(10)))
    api.answered.wait_for(10)
    api.requests.wait_for(20)
    bridge.kill()
    hangs.set()
    api.answered.wait_for(20)
    before = len(api.requests)

    bridge = start_bridge(config).ready()
    api.answered.wait_for(before + 20)  # each event once more, for both
    assert bridge.drain() == 0
    assert {name: set(found) for name, found in by_route(api).items()} == {name: set(keys(*range(10))) for name in ('first', 'second')}
    assert '/second' in {request.path for request in api.requests.items()[before:]}
    assert not any(left(bus, 'celadon', OWN + 'first', OWN + 'second'))


@pytest.mark.long
@on_both_buses
@pytest.mark.sanitized
def test_an_event_that_one_route_gives_back_at_a_stop_is_no_new_one_to_its_api(bus, api, start_bridge, share):
    """Without an id its key is random."""
    stops = threading.Event()
    api.respond = lambda request: 503 if request.path == '/bad' and stops.wait() else 200
    config = share('good', 'bad')
    bridge = start_bridge(config).ready()
    bus.publish(notification(message_id=None))
    api.answered.wait_for(1)
    api.requests.wait_for(2)
    bridge.terminate()
    bridge.wait_log('BRIDGE-DRAINING')
    stops.set()
    assert bridge.wait_exit() == 0

    api.respond = lambda request: 200
    bridge = start_bridge(config).ready()
    _, first, second = api.answered.wait_for(3)
    assert (second.path, second.key, second.headers['x-celadon-attempt']) == ('/bad', first.key, '2')
    assert bridge.drain() == 0


@pytest.mark.long
@on_both_buses
@pytest.mark.sanitized
def test_routes_come_and_go_while_events_flow(bus, api, start_bridge, share):
    """Each configuration sees 40 events; who was there all the time misses none, nor does one that came first."""
    configs = [['a'], ['a', 'b'], ['a', 'b', 'c'], ['b', 'a'], ['a']]
    bridge = start_bridge(share(*configs[0])).ready()
    sent = 0
    for names in configs:
        publisher = threading.Thread(target=bus.publish, args=[notification(number) for number in range(sent, sent + 20)])
        publisher.start()
        if sent:
            bridge.reload(share(*names))
        publisher.join()
        bus.publish(*(notification(number) for number in range(sent + 20, sent + 40)))
        sent += 40
        api.answered.wait_for_each({(f'/{name}', key) for name in names for key in keys(*range(sent - 20, sent))},
                                   lambda request: (request.path, request.key))
    api.answered.wait_for_each({('/a', key) for key in keys(*range(sent))}, lambda request: (request.path, request.key))
    assert bridge.drain() == 0
    found = by_route(api)
    assert set(keys(*range(60, 160))) <= set(found['b'])
    assert max(collections.Counter(found['a']).values()) == 1
    assert not any(left(bus, 'celadon', OWN + 'a'))  # those that were removed may have left something


@pytest.mark.long
@on_both_buses
def test_events_stay_where_they_are_while_no_route_can_send(bus, api, start_bridge, share):
    """One copy of each, and none for each route."""
    works = []
    api.respond = lambda request: 200 if works else 511
    bridge = start_bridge(share('a', 'b', breaker={'open': '1s', 'cap': '1s'})).ready()
    bus.publish(notification(0))
    for name in 'ab':
        bridge.log.first(lambda line: line.id == 'BRIDGE-ROUTE-OPEN' and f'route={name} ' in line.text, what=name)
    bus.publish(*(notification(number) for number in range(1, 100)))
    api.answered.wait_for(6)  # each route has tried twice more
    poll(lambda: left(bus, 'celadon', OWN + 'a', OWN + 'b') == [99, 1, 1], 'one copy of each')  # of what is tried again there are two for a moment
    works.append(True)

    api.answered.wait_for_each({(f'/{name}', key) for name in 'ab' for key in keys(*range(100))},
                               lambda request: (request.path, request.key) if request.status == 200 else None)
    assert bridge.drain() == 0
    assert left(bus, 'celadon', OWN + 'a', OWN + 'b') == [0, 0, 0]


@pytest.mark.long
@on_both_buses
def test_an_event_that_waited_for_a_route_with_another_name_is_a_dead_letter_that_says_so(bus, api, start_bridge, share):
    api.respond = lambda request: 400
    bridge = start_bridge(share('a', 'old')).ready()
    bus.publish(notification())
    api.answered.wait_for(2)
    assert bridge.drain() == 0

    api.respond = lambda request: 200
    bridge = start_bridge(share('a', 'new')).ready()
    letter, = bus.take('celadon.dead.old', 1)
    bus.publish(letter.body, exchange='', key='celadon', **{**letter.headers, 'x-celadon-not-before': 0})  # as `replay` does
    stray, = bus.take('celadon.dead.a', 2)[1:]
    assert stray.headers['x-celadon-route'] == 'old'
    assert stray.headers['x-celadon-error'] == 'the event was for route "old", which no longer consumes this source'
    assert bridge.drain() == 0
    assert len(api.requests) == 2


@pytest.mark.long
@on_both_buses
def test_what_a_route_has_parked_stays_its_own_when_it_begins_and_ceases_to_share(bus, api, start_bridge, share):
    api.respond = lambda request: 503
    waits = {'hold_max': '0s', 'backoff': {'base': '1s', 'cap': '1s'}, 'max_attempts': 100}
    park = {'ladder': ['300ms']}
    alone = bridge_config(bus.url(), route(f'{api.url}/a', 'a', **waits), park=park)
    both = bridge_config(bus.url(), route(f'{api.url}/a', 'a', **waits), route(f'{api.url}/b', 'b'), park=park)
    bridge = start_bridge(alone).ready()
    bus.publish(notification(0))  # its copy comes back to the source
    api.answered.wait_for(2)
    assert bridge.drain() == 0

    api.respond = lambda request: 503 if request.path == '/a' else 200
    bridge = start_bridge(both).ready()
    bus.publish(notification(1))  # and the copy of this one to the queue of `a`
    api.answered.wait_for_each({('/a', 'id-0'), ('/a', 'id-1'), ('/b', 'id-1')}, lambda request: (request.path, request.key))
    assert bridge.drain() == 0

    api.respond = lambda request: 200
    bridge = start_bridge(alone).ready()
    api.answered.wait_for_each(keys(0, 1), lambda request: request.key if request.path == '/a' and request.status == 200 else None)
    assert bridge.drain() == 0
    assert {name: sorted(found) for name, found in by_route(api).items()} == {'a': keys(0, 1), 'b': keys(1)}
    assert not any(left(bus, 'celadon', OWN + 'a'))


@pytest.mark.long
@on_both_buses
def test_what_waits_for_a_route_that_is_removed_waits_until_it_is_back(bus, api, start_bridge, share):
    api.respond = lambda request: 200 if request.path == '/a' else 503
    bridge = start_bridge(share('a', 'b', 'c', max_attempts=1000)).ready()
    bus.publish(notification())
    api.answered.wait_for_each({'/a', '/b', '/c'}, lambda request: request.path)

    bridge.reload(share('a', 'c', max_attempts=1000))
    assert f'route=b was removed, and 1 events for this route stay in queue {OWN}b' in bridge.wait_log('BRIDGE-EVENTS-LEFT').text
    api.respond = lambda request: 200
    bridge.reload(share('a', 'b', 'c', max_attempts=1000))
    api.answered.wait_for_each({'/b', '/c'}, lambda request: request.path if request.status == 200 else None)

    bridge.reload(share('a', 'c', max_attempts=1000))
    assert f'route=b was removed, and its queue {OWN}b is empty: delete the queue when' in bridge.wait_log('BRIDGE-QUEUE-LEFT').text
    assert bridge.drain() == 0
    assert not any(left(bus, 'celadon', OWN + 'b', OWN + 'c'))


def test_routes_share_the_source_of_several_brokers(bus, newest_bus, api, start_bridge):
    """Of different releases. What waits for one route does so at the broker that it came from."""
    config = bridge_config([bus.url(), newest_bus.url()], *(route(f'{api.url}/{name}', name, max_attempts=1000) for name in ('good', 'bad')))
    api.respond = lambda request: 200 if request.path == '/good' else 503
    bridge = start_bridge(config).ready()
    bus.publish(*map(notification, range(3)))
    newest_bus.publish(*map(notification, range(3, 6)))
    api.answered.wait_for_each(keys(*range(6)), lambda request: request.key if request.path == '/good' else None)
    assert bridge.drain() == 0
    assert left(bus, 'celadon', OWN + 'bad', OWN + 'good') == left(newest_bus, 'celadon', OWN + 'bad', OWN + 'good') == [0, 3, None]

    api.respond = lambda request: 200
    bridge = start_bridge(config).ready()
    api.answered.wait_for_each(keys(*range(6)), lambda request: request.key if request.path == '/bad' and request.status == 200 else None)
    assert bridge.drain() == 0
    assert {name: sorted(found) for name, found in by_route(api).items()} == {name: keys(*range(6)) for name in ('good', 'bad')}
    assert left(bus, 'celadon', OWN + 'bad') == left(newest_bus, 'celadon', OWN + 'bad') == [0, 0]


@pytest.mark.parametrize('bus', ['file'], indirect=True)
def test_the_operator_sees_what_waits_for_one_route_alone(bus, api, start_bridge, share):
    bridge = start_bridge(share('a', 'b') + 'admin: {listen: "127.0.0.1:0"}\n').ready()
    admin = Admin(bridge)
    admin.post('/routes/b/pause')
    bus.publish(notification(1))
    admin.wait_for('/metrics', lambda answer: f'queue_messages{{queue="{OWN}b",use="parked"}}' in answer.text)
    assert admin.ask('/readyz').json()['ready']
    assert bridge.drain() == 0


@pytest.mark.parametrize('bus', ['file'], indirect=True)
def test_the_doctor_knows_whose_events_wait_while_the_bridge_is_stopped(bus, api, start_bridge, share):
    api.respond = lambda request: 200 if request.path == '/a' else 503
    bridge = start_bridge(share('a', 'b', max_attempts=1000)).ready()
    bus.publish(notification())
    api.answered.wait_for_each({'/a', '/b'}, lambda request: request.path)
    assert bridge.drain() == 0
    told = run_program('doctor', bridge.config_path).stdout
    assert f'queue "{OWN}b": 1 messages wait, and it has no consumer: is the bridge running?' in told


def test_a_check_looks_at_a_source_once(bus, api, tmp_path):
    routes = (route(f'{api.url}/{name}', name, match=None, **{'from': {'queue': 'theirs'}}) for name in 'abc')
    (tmp_path / 'bridge.yaml').write_text(bridge_config(bus.url(), *routes))
    out = run_program('bridge', 'check', tmp_path / 'bridge.yaml', '--online').stdout
    assert out.count('there is no queue "theirs"') == 1
    assert [f'"celadon.dead.{name}" does not exist yet' in out for name in 'abc'] == [True] * 3


@pytest.mark.long
@pytest.mark.sanitized
@pytest.mark.parametrize('data, dead_letters', [([[1]] * 30_000, 2), ('x' * 1_500_000, 1)], ids=['conditions', 'event'])
def test_a_replay_reaches_every_route_that_could_not_read_the_event(bus, api, start_bridge, share, data, dead_letters):
    config = share('first', 'second', match=['json:/payload/number eq 1'])
    bridge = start_bridge(config + 'mem_max: 8MiB\n').ready()
    bus.publish(notification(1, data=data))
    poll(lambda: sum(left(bus, 'celadon.dead.first', 'celadon.dead.second')) == dead_letters, 'the dead letters')
    assert bridge.drain() == 0

    bridge = start_bridge(config).ready()
    done = run_program('bridge', 'replay', bridge.config_path)
    assert done.stdout.startswith(f'{dead_letters} replayed'), done
    api.answered.wait_for(2)
    assert bridge.drain() == 0
    assert by_route(api) == {'first': keys(1), 'second': keys(1)}


@pytest.mark.long
@pytest.mark.sanitized
@pytest.mark.parametrize('tenants_n, dead_letters', [(8, 8), (9, 1), (12, 1)])
def test_many_routes_that_cannot_evaluate_their_conditions_share_one_dead_letter(bus, api, start_bridge, share, tenants_n, dead_letters):
    tenants = [f'tenant{number}' for number in range(tenants_n)]
    config = share(*tenants[:3], 'audit', *tenants[3:], own={name: {'match': ['json:/payload/number eq 1']} for name in tenants})
    queues = [f'celadon.dead.{name}' for name in tenants]
    bridge = start_bridge(config + 'mem_max: 8MiB\n').ready()
    bus.publish(notification(1, data=[[1]] * 30_000))
    api.answered.wait_for(1)
    poll(lambda: sum(left(bus, *queues)) >= dead_letters, 'the dead letters')
    assert bridge.drain() == 0
    assert by_route(api) == {'audit': keys(1)}

    bridge = start_bridge(config).ready()
    done = run_program('bridge', 'replay', bridge.config_path, '--reason', 'too_large')
    assert done.stdout.startswith(f'{dead_letters} replayed'), done
    expected = {name: keys(1) for name in tenants} | {'audit': keys(1, 1) if dead_letters == 1 else keys(1)}
    api.answered.wait_for(sum(map(len, expected.values())))
    assert bridge.drain() == 0
    assert by_route(api) == expected and not any(left(bus, *queues))


@pytest.mark.long
def test_an_unreadable_event_for_one_route_is_replayed_to_that_route_only(bus, api, start_bridge, share):
    bridge = start_bridge(share('first', 'second', own={'second': {'status': {200: 'reject'}}})).ready()
    bus.publish(notification(1, data='x' * 1_500_000))
    api.answered.wait_for(2)
    poll(lambda: left(bus, 'celadon.dead.second') == [1], 'the rejected event')
    assert bridge.drain() == 0

    assert run_program('bridge', 'replay', bridge.config_path).stdout.startswith('1 replayed')
    bridge = start_bridge(share('first', 'second') + 'mem_max: 8MiB\n').ready()
    poll(lambda: sum(left(bus, 'celadon.dead.first', 'celadon.dead.second')) == 1, 'the event that is too large')
    assert bridge.drain() == 0

    bridge = start_bridge(share('first', 'second')).ready()
    assert run_program('bridge', 'replay', bridge.config_path).stdout.startswith('1 replayed')
    api.answered.wait_for(3)
    assert bridge.drain() == 0
    assert by_route(api) == {'first': keys(1), 'second': keys(1, 1)}


@pytest.mark.long
def test_an_undecodable_message_of_a_shared_source_is_kept_as_one_dead_letter(bus, api, start_bridge, share):
    bridge = start_bridge(share('first', 'second')).ready()
    bus.publish(b'not compressed', compression='application/x-gzip')
    bus.publish(notification(1))

    api.answered.wait_for(2)
    bridge.wait_log('BRIDGE-DEAD-LETTER')
    assert bridge.drain() == 0
    assert [message.body for name in ('first', 'second') for message in bus.take(f'celadon.dead.{name}')] == [b'not compressed']
    assert left(bus, 'celadon') == [0]
