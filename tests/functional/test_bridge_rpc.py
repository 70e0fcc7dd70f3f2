# SPDX-License-Identifier: Apache-2.0
"""RPC over HTTP: oslo.messaging calls a topic that the bridge serves, and plain AMQP clients wait at a reply queue."""

import base64
import json
import threading
import time

import amqp
import pytest

from parts import PATIENCE_S, Admin, FaultServer, Outcome, PythonCaller, bridge_config, faults, poll, route
from parts.ledger import Casts
from parts.proxy import AmqpProxy, hold

EXCHANGE = 'x'  # of PythonCaller
DEAD = 'celadon.dead.instances'


def rpc(api, url=None, **settings):
    """A route that serves the topic `compute`."""
    source = {'topic': 'compute', 'server': 'bridge-1', 'exchange': EXCHANGE, **settings.pop('rpc', {})}
    return route(url or api.url, **{'from': {'rpc': source}, 'match': None, **settings})


@pytest.fixture
def caller(bus):
    caller = PythonCaller(bus, 'compute', allowed=['nova.exception'])
    yield caller
    caller.close()


def answers(api, **of):
    """Answer each path by its last part: a status, or (status, text)."""
    def respond(request):
        answer = of[request.path.rsplit('/', 1)[-1]]
        return (answer[0], {'body': answer[1]}) if isinstance(answer, tuple) else answer

    api.respond = respond


@pytest.mark.sanitized
def test_calls_become_requests_and_answers_results_or_failures(bus, api, start_bridge, caller):
    """What oslo.messaging calls, an API answers."""
    answers(api, state=(200, '{"power": [1, "on"]}'), scalar=(200, '"text"'), large=(200, f'[{2 ** 70}]'), nothing=204, empty=(200, ''),
            missing=(404, 'no such thing'), forbidden=403, conflict=409, mapped=(422, 'no ö'), broken=(200, 'no JSON'),
            deep=(200, '[' * 65 + ']' * 65), error=500)
    bridge = start_bridge(bridge_config(bus.url(), rpc(
        api, api.url + '/v1/', rpc={'context': True, 'failures': {422: 'nova.exception.Invalid'}}))).ready()
    context = {'request_id': 'req-7', 'user': 'alice'}

    assert caller.call('state', {'id': 7}, context=context, timeout_ms=20000) == Outcome({'power': [1, 'on']})
    assert caller.call('scalar', namespace='ns', version='2.7') == Outcome('text')
    assert caller.call('large', {'n': 2 ** 80}) == Outcome([2 ** 70])
    assert caller.call('nothing', server='bridge-1') == Outcome(None)
    assert caller.call('empty') == Outcome(None)
    assert caller.call('missing') == Outcome(error=('NotFound', 'HTTP 404: no such thing'))
    assert caller.call('forbidden').error[0] == 'Forbidden'
    assert caller.call('conflict').error[0] == 'Conflict'
    assert caller.call('mapped') == Outcome(error=('Invalid', 'HTTP 422: no ö'))
    for method in 'broken', 'deep':
        assert caller.call(method) == Outcome(error=('RemoteError', "the API's response is not JSON, or is nested too deeply (fixed limit)"))
    assert caller.call('error').error[0] == 'RemoteError'
    assert caller.call('_private').error[0] == 'NoSuchMethod'
    assert caller.call('oslo_rpc_server_ping') == Outcome('pong')

    first, second, large, *_ = api.requests.items()
    assert (first.method, first.path, json.loads(first.body)) == ('POST', '/v1/-/1.0/state', {'id': 7})
    assert 0 < int(first.headers['x-celadon-deadline-ms']) <= 20000
    assert first.headers['x-openstack-request-id'] == 'req-7' and first.key
    assert json.loads(base64.b64decode(first.headers['x-celadon-context']))['user'] == 'alice'
    assert second.path == '/v1/ns/2.7/scalar' and second.body == b'{}'
    assert json.loads(large.body) == {'n': 2 ** 80}
    assert len(api.requests) == 12  # none twice
    assert bridge.drain() == 0
    assert bus.queue(DEAD)[:2] == (0, 0)


def test_a_2xx_that_breaks_off_is_a_failure_for_its_caller(bus, start_bridge, caller):
    with FaultServer() as api:
        bridge = start_bridge(bridge_config(bus.url(), rpc(api))).ready()
        for fault in faults.close_inside_head, faults.close_inside_body, faults.wrong_chunks:
            api.behave(fault)
            assert caller.call('state').error[0] == 'RemoteError'
        assert bridge.drain() == 0


@pytest.mark.long
def test_a_parked_cast_may_come_back_before_its_confirm(bus, api, start_bridge, caller):
    """On a busy machine the bridge may read first that a copy is back, and then that it is there. It is no duplicate for that."""
    answers = iter([500, 200])
    api.respond = lambda request: next(answers)
    with AmqpProxy(bus.broker.port) as proxy:
        bridge = start_bridge(bridge_config(bus.url(port=proxy.port), rpc(api, hold_max='0s', backoff={'base': '200ms', 'cap': '200ms'}),
                                            park={'ladder': ['200ms']})).ready()
        confirm = proxy.at('broker', 'basic.ack', hold)
        assert caller.cast('reboot') == Outcome()
        api.answered.wait_for(2)
        assert len(confirm.happened) == 1
        confirm.release()
        assert bridge.drain() == 0
    assert bus.queue('compute')[:2] == (0, 0)


@pytest.mark.long
def test_a_call_is_made_again_only_where_the_api_has_not_acted(bus, api, start_bridge, caller):
    busy = iter([503, 425, 200])
    api.respond = lambda request: next(busy) if request.path.endswith('busy') else 502
    bridge = start_bridge(bridge_config(bus.url(), rpc(api))).ready()

    assert caller.call('busy') == Outcome({'status': 200})
    assert caller.call('doubtful').error[0] == 'RemoteError'
    assert [request.path for request in api.requests.items()] == ['/-/1.0/busy'] * 3 + ['/-/1.0/doubtful']
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_call_ends_with_its_caller_and_a_monitored_one_may_last(bus, api, start_bridge, caller):
    gate = api.hold()
    bridge = start_bridge(bridge_config(bus.url(), rpc(api, to={'url': api.url, 'timeout': '1s'}))).ready()
    outcomes = []
    slow = threading.Thread(target=lambda: outcomes.append(caller.call('slow', timeout_ms=60000, monitor_s=6)))

    assert caller.call('late', timeout_ms=300).error in ('timeout', ('RemoteError', "no response before the caller's timeout"))
    reply_queue, = [name for name in bus.queues() if name.startswith('reply_')]
    with bus.publishes() as wait_for_message:
        slow.start()
        for _ in range(2):  # signs of life, of which there is one in three seconds
            wait_for_message(reply_queue)
    gate.answer(200, 200)
    slow.join()
    assert outcomes == [Outcome({'status': 200})]
    assert bridge.drain() == 0


def test_a_cast_is_an_event(bus, api, start_bridge, caller):
    api.respond = lambda request: 400 if request.path.endswith('refused') else 200
    bridge = start_bridge(bridge_config(bus.url(), rpc(api))).ready()
    for method in 'refused', 'taken':
        assert caller.cast(method, {'n': 1}) == Outcome(None)
    assert caller.cast('all', fanout=True) == Outcome(None)

    letter, = bus.take(DEAD, 1)
    assert json.loads(json.loads(letter.body)['oslo.message'])['method'] == 'refused'
    assert letter.headers['x-celadon-reason'] == 'http_status'
    api.requests.wait_for(3)
    assert bridge.drain() == 0
    assert sorted(request.path for request in api.requests.items()) == ['/-/1.0/all', '/-/1.0/refused', '/-/1.0/taken']
    assert bus.queue('compute')[:2] == (0, 0)


def test_a_cast_that_was_parked_comes_back_and_is_no_duplicate(bus, api, start_bridge, caller):
    statuses = iter([500, 200])
    api.respond = lambda request: next(statuses)
    bridge = start_bridge(bridge_config(bus.url(), rpc(api, hold_max='0s'), park={'ladder': ['100ms']})).ready()
    caller.cast('reboot', {'n': 1})

    first, second = api.requests.wait_for(2)
    assert (first.path, first.body, first.key) == (second.path, second.body, second.key)
    assert second.headers['x-celadon-attempt'] == '2'
    assert bridge.drain() == 0
    assert bus.queue('compute')[:2] == (0, 0)


def test_after_a_crash_a_call_that_was_not_answered_is_made_again_if_the_route_says_so(bus, api, start_bridge, caller):
    gate = api.hold()
    config = bridge_config(bus.url(), rpc(api, rpc={'ack': 'after_reply'}))
    first = start_bridge(config).ready()
    outcomes = []
    calling = threading.Thread(target=lambda: outcomes.append(caller.call('slow', timeout_ms=60000)))

    calling.start()
    api.requests.wait_for(1)
    first.kill()
    second = start_bridge(config).ready()
    one, two = api.requests.wait_for(2)
    gate.answer(200, 200)
    calling.join()
    assert outcomes == [Outcome({'status': 200})]
    assert one.key == two.key and two.headers['x-celadon-redelivered'] == '1'
    assert second.drain() == 0


@pytest.mark.long
def test_a_reload_changes_a_server_while_a_call_is_under_way_and_loses_none(bus, api, start_bridge, caller):
    gate = api.hold()
    bridge = start_bridge(bridge_config(bus.url(), rpc(api, api.url + '/old'))).ready()
    outcomes = []
    calling = threading.Thread(target=lambda: outcomes.append(caller.call('slow', timeout_ms=60000)))

    calling.start()
    api.requests.wait_for(1)
    bridge.reload(bridge_config(bus.url(), rpc(api, api.url + '/new')))
    gate.answer(200, 200)
    calling.join()
    assert outcomes == [Outcome({'status': 200})]
    assert caller.call('next') == Outcome({'status': 200})
    bridge.wait_log('BRIDGE-ROUTE-ENDED')
    assert [request.path for request in api.requests.items()] == ['/old/-/1.0/slow', '/new/-/1.0/next']

    api.respond = lambda request: 200
    calling = threading.Thread(target=lambda: outcomes.extend(caller.call('often') for _ in range(60)))
    calling.start()
    for n in range(4):
        bridge.reload(bridge_config(bus.url(), rpc(api, f'{api.url}/{n}')))
    calling.join()
    assert outcomes == [Outcome({'status': 200})] * 61
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_route_that_sends_nothing_takes_no_requests_and_is_ready_only_while_it_consumes(bus, api, start_bridge, caller):
    """While it is paused, or its breaker is open, calls end with their callers, and casts wait."""
    bridge = start_bridge(bridge_config(bus.url(), rpc(api, hold_max='10m', breaker={'open': '5m', 'cap': '5m'}),
                                        admin={'listen': '127.0.0.1:0'})).ready()
    admin = Admin(bridge)

    def counts():
        state = admin.route()
        return state['received'], state['held'], len(api.requests)

    assert admin.post('/routes/instances/pause').status == 200
    assert caller.call('late', timeout_ms=500) == Outcome(error='timeout')
    caller.cast('reboot')
    poll(lambda: bus.queue('compute')[:2] == (0, 2), 'both to be fetched ahead')
    assert counts() == (0, 0, 0)
    assert admin.ask('/readyz').json() == {'ready': True, 'reasons': [], 'notes': ['route instances is paused']}
    api.respond = lambda request: 511
    assert admin.post('/routes/instances/resume').status == 200

    bridge.wait_log('BRIDGE-ROUTE-OPEN')
    assert caller.call('later', timeout_ms=500) == Outcome(error='timeout')
    assert counts() == (1, 1, 1)  # the cast
    api.respond = lambda request: 200
    assert admin.post('/routes/instances/probe').status == 200
    assert caller.call('now') == Outcome({'status': 200})
    assert [request.path for request in api.requests.items()] == ['/-/1.0/reboot'] * 2 + ['/-/1.0/now']

    with bus.channel() as channel:
        with bridge.suspended():
            channel.queue_delete('compute')
            channel.queue_declare('compute', exclusive=True)  # so that the bridge cannot
        admin.wait_for('/readyz', lambda answer: answer.status == 503 and
                       answer.json()['reasons'] == ['route instances is not consuming its queue'])
    admin.wait_for('/readyz', lambda answer: answer.status == 200)
    assert caller.call('again') == Outcome({'status': 200})
    assert bridge.drain() == 0


# --- Plain AMQP ---------------------------------------------------------------------------------


@pytest.fixture
def replying(bus, api, start_bridge):
    """A bridge that answers what is published to `jobs`."""
    with bus.channel() as channel:
        channel.queue_declare('jobs', durable=True, auto_delete=False)
    return start_bridge(bridge_config(bus.url(), route(api.url, **{'from': {'queue': 'jobs', 'reply': True}, 'match': None}))).ready()


def ask(bus, *bodies, seconds=PATIENCE_S, **properties):
    """Publish to `jobs`, and wait for as many replies."""
    replies = []
    with bus.channel() as channel:
        channel.auto_decode = False
        channel.basic_consume('amq.rabbitmq.reply-to', no_ack=True, callback=replies.append)
        for number, body in enumerate(bodies):
            channel.basic_publish(amqp.Message(body, reply_to='amq.rabbitmq.reply-to', correlation_id=f'c-{number}', **properties),
                                  exchange='', routing_key='jobs')
        until = time.monotonic() + seconds
        while len(replies) < len(bodies):
            channel.connection.drain_events(timeout=max(0.001, until - time.monotonic()))
    return sorted(replies, key=lambda reply: reply.properties['correlation_id'])


def test_an_amqp_client_gets_the_answer_at_its_reply_queue(bus, api, replying):
    """RabbitMQ's own request and reply."""
    api.respond = lambda request: (200, {'body': 'done', 'Content-Encoding': 'gzip'}) if request.body == b'one' else (418, {'body': 'no'})
    one, two = ask(bus, b'one', b'two')
    assert (bytes(one.body), one.headers['x-celadon-status']) == (b'done', 200)
    assert one.properties['correlation_id'] == 'c-0' and one.properties['content_type'] == 'application/json'
    assert (bytes(two.body), two.headers['x-celadon-status']) == (b'no', 418)

    # Nobody waits any more: what the API has done is done, what it refused is a dead letter.
    for body in b'one', b'three':
        bus.publish(body, exchange='', key='jobs', properties={'reply_to': 'gone'})
    letter, = bus.take(DEAD, 1)
    assert letter.body == b'three' and letter.properties['reply_to'] == 'gone'
    assert replying.drain() == 0
    assert len(replying.lines('BRIDGE-REPLY-LOST')) == 2
    assert bus.queue('jobs')[:2] == (0, 0)


def test_an_amqp_client_gets_a_refusal_in_a_200_as_it_is(bus, api, start_bridge):
    """It is sent once, and is no dead letter: the client knows."""
    with bus.channel() as channel:
        channel.queue_declare('jobs', durable=True, auto_delete=False)
    start_bridge(bridge_config(bus.url(), route(api.url, **{
        'from': {'queue': 'jobs', 'reply': True}, 'match': None, 'answer': {'ok': 'json:/ok eq true'}}))).ready()
    api.respond = lambda request: (200, {'body': '{"ok": false}'})
    reply, = ask(bus, '{}')
    assert (bytes(reply.body), reply.headers['x-celadon-status']) == (b'{"ok": false}', 200)
    assert len(api.requests) == 1
    assert bus.queue('celadon.dead.instances')[:2] == (0, 0)


@pytest.mark.long
def test_an_amqp_client_is_told_that_there_is_no_answer(bus, api, replying):
    api.stop()
    reply, = ask(bus, b'one', expiration='2000')
    assert reply.headers['x-celadon-status'] == 0 and 'connect' in reply.headers['x-celadon-error'].lower()
    assert replying.drain() == 0
    assert bus.queue('jobs')[:2] == (0, 0) and bus.queue(DEAD)[:2] == (0, 0)


@pytest.mark.long
@pytest.mark.sanitized
def test_a_stop_between_the_first_queue_of_a_server_and_its_next_gives_a_cast_back(bus, api, start_bridge):
    bus.bind_queue('compute', exchange=EXCHANGE, keys=['compute'])
    bus.publish(Casts.write('id-1', 'reboot', {}), exchange=EXCHANGE, key='compute')
    with AmqpProxy(bus.broker.port) as proxy:
        second = proxy.at('client', 'basic.consume', hold, containing=b'compute.bridge-1')
        bridge = start_bridge(bridge_config(bus.url(port=proxy.port), rpc(api)))
        second.happened.wait_for(1)
        poll(lambda: bus.queue('compute').unacked == 1, 'the delivery')
        assert bridge.drain() == 0
        second.release()
    poll(lambda: bus.queue('compute').ready == 1, 'the cast in its queue')
    assert len(api.requests) == 0
