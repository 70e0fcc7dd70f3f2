# SPDX-License-Identifier: Apache-2.0
"""`from.reply: {queue: NAME}`: an event is acknowledged only when the API's response is stored."""

import pytest

from parts import Admin, bridge_config
from parts.waiting import poll

DEAD = 'celadon.dead.jobs'


@pytest.fixture
def start(bus, api, start_bridge):
    bus.bind_queue('jobs', durable=True)

    def start(timeout='30s', **settings):
        return start_bridge(bridge_config(bus.url(), {
            'name': 'jobs', 'from': {'queue': 'jobs', 'reply': {'queue': 'results'}}, 'to': {'url': api.url, 'timeout': timeout},
            'backoff': {'base': '20ms', 'cap': '100ms'}, **settings}, admin={'listen': '127.0.0.1:0'}), services=False).ready()

    return start


def publish(bus, name, **properties):
    bus.publish(b'{}', exchange='', key='jobs', properties={'message_id': name, **properties})


@pytest.mark.sanitized
def test_only_successful_responses_are_stored_and_calls_get_their_reply(bus, api, start):
    responses = {'good': [(201, {'body': '{"done": 1}'})], 'retried': [(200, {'body': '2'}), 500], 'rejected': [422],
                 'long': [(200, {'body': 'x' * 1001})], 'call': [(422, {'body': 'no'})]}
    api.respond = lambda request: responses[request.key].pop()
    bus.bind_queue('back', durable=True)
    bridge = start(max_message=1000)
    assert bus.queue('results').durable
    for name, properties in (('good', {'correlation_id': 'c'}), ('retried', {}), ('rejected', {}), ('long', {}), ('call', {'reply_to': 'back'})):
        publish(bus, name, **properties)

    assert {(m.properties['message_id'], m.properties['correlation_id'], m.properties['delivery_mode'], m.headers['x-celadon-status'], m.body)
            for m in bus.take('results', 2)} == {('good', 'c', 2, 201, b'{"done": 1}'), ('retried', 'retried', 2, 200, b'2')}
    assert {m.properties['message_id']: m.headers['x-celadon-reason'] for m in bus.take(DEAD, 2)} == {'rejected': 'http_status', 'long': 'too_large'}
    assert bus.take('back', 1)[0].body == b'no'
    assert bridge.drain() == 0
    assert [bus.queue(name)[:2] for name in ('jobs', 'results', DEAD)] == [(0, 0)] * 3


@pytest.mark.long
def test_a_timeout_is_retried_for_an_event_but_not_for_a_call(bus, api, start):
    bus.bind_queue('back', durable=True)
    gate = api.hold()
    bridge = start(timeout='500ms')
    publish(bus, 'call', reply_to='back', expiration='1500')
    assert bus.take('back', 1)[0].headers['x-celadon-status'] == 0
    publish(bus, 'event')
    api.requests.wait_for(3)
    api.respond = lambda request: 200
    gate.answer(*[200] * 50)
    assert bus.take('results', 1)[0].properties['message_id'] == 'event'
    assert bridge.drain() == 0
    assert [request.key for request in api.requests.items()].count('call') == 1


@pytest.mark.long
@pytest.mark.sanitized
def test_an_event_stays_in_its_queue_while_its_response_cannot_be_stored(bus, api, start):
    bridge = start()
    bus.delete_queue('results')
    publish(bus, 'first')
    poll(lambda: bus.queue('results'), 'the queue')
    assert bus.take('results', 1)[0].properties['message_id'] == 'first'

    bus.refuse_publishes('results')
    bridge.catch_up()
    seen = len(bridge.log)
    publish(bus, 'second')
    bridge.wait_log('BRIDGE-RESPONSE-FAILED', seen)
    assert bridge.drain() == 0
    poll(lambda: bus.queue('jobs')[:2] == (1, 0), 'the requeued event')

    bridge = start()
    bridge.wait_log('BRIDGE-RESPONSE-FAILED')
    Admin(bridge).wait_for_note('response queue')
    bus.refuse_publishes('results', False)
    assert bus.take('results', 1)[0].properties['message_id'] == 'second'
    Admin(bridge).wait_for_note('response queue', present=False)
    assert bridge.drain() == 0
    assert [request.key for request in api.requests.items()] == ['first', 'second', 'second']
    assert bus.queue('jobs')[:2] == bus.queue(DEAD)[:2] == (0, 0)


def test_with_ignore_reply_to_a_task_is_retried_and_its_response_is_stored(bus, api, start):
    responses = {'task': [200, 500], 'rejected': [422]}
    api.respond = lambda request: responses[request.key].pop()
    bus.bind_queue('back', durable=True)
    bridge = start(**{'from': {'queue': 'jobs', 'reply': {'queue': 'results', 'ignore_reply_to': True}}})
    publish(bus, 'task', reply_to='never-declared', correlation_id='c')
    publish(bus, 'rejected', reply_to='back')
    assert bus.take('results', 1)[0].properties['correlation_id'] == 'c'
    assert bus.take(DEAD, 1)[0].properties['reply_to'] == 'back'
    assert bridge.drain() == 0
    assert [bus.queue(name)[:2] for name in ('jobs', 'back')] == [(0, 0)] * 2
