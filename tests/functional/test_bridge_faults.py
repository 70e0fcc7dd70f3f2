# SPDX-License-Identifier: Apache-2.0
"""API servers that misbehave: each fault has the outcome that docs/reference/retry-rules.md says, nothing is lost, and the bridge lives."""

import contextlib
from collections import namedtuple

import pytest

from oracle import notification
from parts import Bridge, Certificates, FaultServer, Ledger, bridge_config, declare_as_service, faults, route
from parts.ledger import DEAD, DELIVERED

# What a fault is to lead to: the event is delivered, or a dead letter with this reason, after so many requests, of
# which the API may have acted on one without an answer (None: chance); `error` is in the letter.
Outcome = namedtuple('Outcome', 'end requests reason maybe error', defaults=(None, None, None, ''))

ATTEMPTS = 4
TAKEN = Outcome(DELIVERED, 1)  # a status that came is what counts, whatever follows it


def gave_up(requests, maybe, error, reason='max_attempts'):
    return Outcome(DEAD, requests, reason, maybe, error)


CASES = {
    'reset_at_once': (faults.reset_at_once, gave_up(ATTEMPTS, None, '')),  # before or after the request was written, who knows
    'reset_unanswered': (faults.reset_unanswered, gave_up(ATTEMPTS, True, 'reset')),
    'reset_after_head': (faults.reset_after_head, TAKEN),
    'close_inside_head': (faults.close_inside_head, TAKEN),
    'close_inside_body': (faults.close_inside_body, TAKEN),
    'half_close': (faults.half_close, gave_up(ATTEMPTS, True, 'broke before the response arrived')),
    'never_answer': (faults.never_answer, gave_up(ATTEMPTS, True, 'no response within')),
    'drip_head': (faults.drip_head, TAKEN),
    'drip_body': (faults.drip_body, TAKEN),
    'wrong_chunks': (faults.wrong_chunks, TAKEN),
    'wrong_chunks_of_an_error': (faults.wrong_chunks_of_an_error, gave_up(ATTEMPTS, False, 'chunk')),
    'endless_body': (faults.endless_body, TAKEN),
    'endless_head': (faults.endless_head, TAKEN),
    'huge_header': (faults.huge_header, TAKEN),
    'garbage': (faults.garbage, gave_up(3, True, 'the response is not HTTP')),
    'another_protocol': (faults.another_protocol, gave_up(3, True, 'the response is not HTTP')),
    'only_1xx': (faults.only_1xx, gave_up(ATTEMPTS, True, 'no response within')),
    'no_status_of_http': (faults.answer_with(999), gave_up(3, False, 'HTTP 999: no', 'http_status')),
    'teapot': (faults.answer_with(418), gave_up(1, False, 'HTTP 418: no', 'http_status')),
}
Seen = namedtuple('Seen', 'outcome ledger server')


def fault_route(name, url, **settings):
    """What the server is too slow for ends in time; all else has time on a busy machine."""
    timeout = {'never_answer': '1s', 'only_1xx': '1s', 'drip_head': '3s', 'drip_body': '3s'}.get(name, '30s')
    return route(url, **{'name': name, 'pool': name, 'max_attempts': ATTEMPTS, 'to': {'url': url, 'timeout': timeout},
                         'backoff': {'base': '1ms', 'cap': '1ms'}, 'breaker': {'open': '1ms', 'cap': '10ms'}, **settings})


@pytest.fixture(scope='module')
def seen(broker):
    """What came of one event at each fault, and of another one when the server had come to its senses. One bridge has a route for each
    fault, so that all of them happen at once."""
    bus = broker.vhost()
    declare_as_service(bus)
    ledgers = {name: Ledger(bus, name, f'celadon.dead.{name}') for name in CASES}
    with contextlib.ExitStack() as stack:
        servers = {name: stack.enter_context(FaultServer(fault)) for name, (fault, _) in CASES.items()}
        bridge = stack.enter_context(Bridge(bridge_config(
            bus.url(), *(fault_route(name, server.url) for name, server in servers.items())))).ready()
        try:
            _let_happen(bus, bridge, servers, ledgers)
        finally:
            print(*bridge.log.items(), sep='\n')
        yield {name: Seen(_outcome(servers[name], ledgers[name]), ledgers[name], servers[name]) for name in CASES}
    bus.delete()


def _publish(bus, ledgers, number, ends):
    with bus.sender() as send:
        send(f'id-{number}', notification(number))
    for name, ledger in ledgers.items():
        ledger.expect(f'id-{number}', notification(number), ends[name])


def _let_happen(bus, bridge, servers, ledgers):
    _publish(bus, ledgers, 1, {name: outcome.end for name, (_, outcome) in CASES.items()})
    for name, (_, outcome) in CASES.items():
        if outcome.end == DEAD:
            bridge.log.first(lambda line: line.id == 'BRIDGE-DEAD-LETTER' and f'route={name} ' in line.text, what=f'the end of {name}')
        else:
            servers[name].requests.wait_for(1)
    for server in servers.values():
        server.behave()
    _publish(bus, ledgers, 2, dict.fromkeys(CASES, DELIVERED))
    for server in servers.values():
        server.answered.first(lambda request: request.key == 'id-2')
    assert bridge.drain() == 0


def _outcome(server, ledger):
    ledger.balance(server.requests.items())  # nothing is lost, whatever the fault
    requests = len([request for request in server.requests.items() if request.key == 'id-1'])
    if not ledger.letters:
        return Outcome(DELIVERED, requests)
    headers = ledger.letters[0].headers
    return Outcome(DEAD, int(headers['x-celadon-attempts']), headers['x-celadon-reason'], headers['x-celadon-maybe-delivered'],
                   headers['x-celadon-error'])


@pytest.mark.long
@pytest.mark.sanitized
@pytest.mark.parametrize('name', CASES)
def test_each_fault_of_an_api_has_the_outcome_that_is_documented(seen, name):
    """Whatever comes back, and if nothing does, the event is delivered or put aside, and the next one is well."""
    expected = CASES[name][1]
    outcome = seen[name].outcome
    if expected.end == DEAD and expected.maybe is None:
        outcome = outcome._replace(maybe=None)
    assert outcome._replace(error='') == expected._replace(error='')
    assert expected.error in outcome.error


@pytest.mark.sanitized
def test_a_kept_connection_that_was_dead_costs_no_attempt(bus, start_bridge):
    """A server that ends its kept connections at the moment they are used again; each event is sent once more, on a new one."""
    ledger = Ledger(bus)
    with FaultServer(faults.close_kept) as server:
        bridge = start_bridge(bridge_config(bus.url(), route(server.url, concurrency=1, max_attempts=1))).ready()
        ids = ledger.publish(20)
        server.answered.wait_for(20)
        assert bridge.drain() == 0
    ledger.balance(server.answered.items())
    assert len(server.requests) == 20 + 19  # the first one had no connection to find dead
    assert {request.key for request in server.answered.items()} == set(ids)


@pytest.mark.sanitized
def test_an_answer_that_nobody_asked_for_is_not_taken_for_one(bus, start_bridge):
    """What lies on a kept connection before a request is written cannot be its answer."""
    ledger = Ledger(bus)
    with FaultServer(faults.answer_twice) as server:
        bridge = start_bridge(bridge_config(bus.url(), route(server.url, concurrency=1))).ready()
        for number in range(1, 6):
            ledger.publish(1)
            server.requests.wait_for(number)
        assert bridge.drain() == 0
        assert len(server.connections) == 5
    ledger.balance(server.requests.items())


@pytest.mark.long
@pytest.mark.sanitized
def test_an_expired_certificate_is_the_routes_fault_and_its_events_wait_for_a_new_one(bus, start_bridge, tmp_path):
    """No attempt is spent on an API that cannot prove who it is; nothing is even sent there."""
    certificates = Certificates(str(tmp_path))
    ledger = Ledger(bus)
    with FaultServer(certificate=certificates.server('localhost', days=-1)) as server:
        bridge = start_bridge(bridge_config(bus.url(), fault_route(
            'instances', server.url, pool='celadon', max_attempts=1,
            to={'url': server.url, 'timeout': '30s', 'ca_file': certificates.ca}))).ready()
        ledger.publish(10)
        assert 'expired' in bridge.wait_log('BRIDGE-ROUTE-FAILING').text
        bridge.wait_log('BRIDGE-ROUTE-OPEN')
        server.connections.wait_for(5)
        assert bus.queue('celadon')[:2] != (0, 0)
        assert len(server.requests) == 0 == bus.queue('celadon.dead.instances').ready
        server.behave(certificate=certificates.server('localhost'))
        server.answered.wait_for_each(ledger.ids, lambda request: request.key)
        assert bridge.drain() == 0
    ledger.balance(server.requests.items())


@pytest.mark.long
def test_a_route_makes_no_more_connections_than_it_has_requests_at_once(bus, start_bridge):
    """And keeps them: a thousand events need no seventeenth."""
    ledger = Ledger(bus)
    with FaultServer() as server:
        bridge = start_bridge(bridge_config(bus.url(), route(server.url, concurrency=16))).ready()
        ledger.publish(1000)
        server.answered.wait_for(1000)
        assert bridge.drain() == 0
        assert len(server.connections) <= 16
    ledger.balance(server.requests.items())


def test_the_log_says_why_a_dead_letter_queue_that_is_gone_cannot_be_declared(bus, api, start_bridge):
    api.respond = lambda request: 400
    bridge = start_bridge(bridge_config(bus.url(), route(api.url))).ready()
    bus.delete_queue('celadon.dead.instances')
    assert bus.broker.evaluate(f'rabbit_vhost_limit:set(<<"{bus.name}">>, [{{<<"max-queues">>, 1}}], <<"test">>)') == 'ok'
    bus.publish(notification())

    assert 'queue limit' in bridge.wait_log('BRIDGE-DEAD-LETTER-FAILED').text
    assert bus.queue('celadon').unacked == 1
    assert bus.broker.evaluate(f'rabbit_vhost_limit:clear(<<"{bus.name}">>, <<"test">>)') == 'ok'
    bridge.wait_log('BRIDGE-DEAD-LETTER')  # the queue is there again
    assert len(bus.take('celadon.dead.instances', 1)) == 1
    assert bridge.drain() == 0


def test_a_dead_letter_queue_that_takes_nothing_once_it_is_declared_again_is_told(bus, api, start_bridge):
    api.respond = lambda request: 400
    config = bridge_config(bus.url(), route(api.url), queue_type='classic')  # only a classic queue can refuse its first message
    bridge = start_bridge(config).ready()
    bus.delete_queue('celadon.dead.instances')
    bus.refuse_publishes('celadon.dead.instances')
    bus.publish(notification())

    bridge.wait_log('BRIDGE-DEAD-LETTER-FAILED')
    bus.refuse_publishes('celadon.dead.instances', False)
    bridge.wait_log('BRIDGE-DEAD-LETTER')
    assert bridge.drain() == 0
