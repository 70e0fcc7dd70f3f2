# SPDX-License-Identifier: Apache-2.0
"""An event that the bridge cannot read is never taken for another kind of event: not for text, and not for an unmatched event."""

import json

import pytest

from parts import FileBus, PythonCaller, bridge_config, poll, run_program

FILL = [[0]] * 250000  # 1.5 MB of JSON that is too large to parse within the tests' mem_max
LONG = 'x' * 4096 + ' urgent'


@pytest.fixture
def deliver(tmp_path, api, start_bridge):
    """Run routes on one queue until its messages are settled. Returns the requests, and the reason and error of each dead letter."""
    def run(routes, *bodies, **properties):
        bus = FileBus(tmp_path / 'bus.db')
        bus.publish(*(body if isinstance(body, bytes) else json.dumps(body).encode() for body in bodies), exchange='', key='in', properties=properties)
        routes = [{'name': f'r{i}', 'from': {'queue': 'in'}, 'concurrency': 1, 'on_unmatched': 'ack', 'dead_letter': {'queue': 'dead'}, **route,
                   'to': {'url': api.url, **route.get('to', {})}} for i, route in enumerate(routes)]
        bridge = start_bridge(bridge_config(bus.url(), *routes, mem_max='16MiB'), services=False).ready()
        poll(lambda: bus.queue('in')[:2] == (0, 0), 'the events')
        assert bridge.drain() == 0
        return api.requests.items(), [(dead.headers['x-celadon-reason'], dead.headers['x-celadon-error']) for dead in bus.take('dead')]
    return run


def test_jq_never_gets_large_json_as_a_string(deliver):
    cut = json.dumps(FILL)[:-1]  # not JSON, so this body is text at any size
    requests, dead = deliver([{'to': {'transform': {'jq': '[type]'}}}], {'fill': []}, {'fill': FILL}, cut.encode())
    assert [json.loads(request.body) for request in requests] == [['object'], ['string']]
    assert [reason for reason, _ in dead] == ['too_large']


@pytest.mark.long
@pytest.mark.parametrize('route', [{}, {'batch': {'count': 2, 'linger': '1ms'}, 'concurrency': 2},
                                   {'to': {'cloudevents': {'mode': 'structured', 'type': 't'}}}], ids=['as_it_is', 'batch', 'cloudevent'])
def test_large_json_is_sent_as_json_by_a_route_that_reads_no_field(deliver, route):
    (request,), dead = deliver([route], {'fill': FILL}, content_type='text/plain' if 'to' not in route else 'application/json')
    body = json.loads(request.body)
    assert (body[0] if 'batch' in route else body.get('data', body)) == {'fill': FILL} and not dead
    assert 'json' in request.headers['content-type']


@pytest.mark.long
def test_a_large_cloudevent_keeps_its_attributes(deliver):
    event = {'data': FILL, 'specversion': '1.0', 'id': '7', 'source': '/shop', 'type': 'paid'}
    (request,), dead = deliver([{'match': {'event_type': 'paid'}}], event, content_type='application/cloudevents+json')
    assert (request.key, json.loads(request.body), dead) == ('/shop 7', event, [])


def test_a_large_notification_in_a_plain_queue_keeps_its_fields(deliver):
    notifications = [{'payload': {'fill': 'x' * 300000, 'n': n}, 'event_type': 'paid', 'message_id': f'm{n}'} for n in (1, 2)]
    requests, dead = deliver([{'match': ['event_type eq paid', 'json:/payload/n eq 2']}],
                             *({'oslo.version': '2.0', 'oslo.message': json.dumps(each)} for each in notifications))
    assert ([request.key for request in requests], dead) == (['m2'], [])


@pytest.mark.parametrize('others', [[], [{'match': ['json:/kind eq none']}]], ids=['alone', 'shared_source'])
def test_an_event_is_dead_lettered_if_its_match_cannot_be_evaluated(deliver, others):
    events = [{'kind': 'order', 'note': 'urgent'}, {'kind': 'order', 'note': 'later'}, {'kind': 'order'},
              {'kind': 'refund', 'note': LONG},  # the second condition is false, whatever the first is
              {'kind': 'order', 'note': LONG}, {'kind': 'order', 'note': '\0urgent'}, {'kind': '\0order', 'note': 'urgent'}]
    requests, dead = deliver([{'match': ['json:/note regex urgent', 'json:/kind glob order*']}, *others], *events)
    assert [json.loads(request.body) for request in requests] == events[:1]
    assert [(reason, 'a condition cannot be evaluated' in error) for reason, error in dead] == [('unprocessable', True)] * 3


def test_the_dead_letter_remains_if_another_route_delivers_the_event(deliver):
    requests, dead = deliver([{}, {'match': ['json:/kind glob order*']}], {'kind': '\0order'})
    assert (len(requests), [reason for reason, _ in dead]) == (1, ['unprocessable'])


def test_a_body_that_cannot_be_decompressed_is_not_a_missing_field(deliver):
    requests, dead = deliver([{'match': ['body glob order*']}, {'match': ['body eq other']}], b'\x1f\x8b\x08 broken', content_encoding='gzip')
    assert (requests, [(reason, 'a condition needs to read the body' in error) for reason, error in dead]) == ([], [('unprocessable', True)] * 2)


def test_a_call_fails_with_the_reason_if_its_match_cannot_be_evaluated(bus, api, start_bridge):
    route = {'name': 'r', 'from': {'rpc': {'exchange': 'x', 'topic': 't', 'server': 's'}}, 'match': ['json:/note regex urgent'], 'to': {'url': api.url}}
    bridge = start_bridge(bridge_config(bus.url(), route)).ready()
    caller = PythonCaller(bus, 't')
    name, error = caller.call('act', {'note': LONG}).error
    caller.close()
    assert name == 'RemoteError' and '4096 bytes' in error and not api.requests.items()
    assert error in run_program('bridge', 'explain', bridge.config_path, json.dumps({'method': 'act', 'args': {'note': LONG}})).stdout


def test_a_request_is_refused_if_its_match_cannot_be_evaluated(tmp_path, ask):
    bus = FileBus(tmp_path / 'bus.db')
    _, client = ask(bus.url(), {'name': 'in', 'from': {'http': '/in'}, 'to': {'queue': 'in'}, 'match': ['body regex urgent'], 'on_unmatched': 'ack'})
    assert [client.send('/in', body)[0] for body in (b'urgent', b'later', LONG.encode(), b'\0urgent')] == [202, 202, 400, 400]
    assert [message.body for message in bus.take('in')] == [b'urgent']


@pytest.mark.long
def test_a_request_gets_413_only_at_the_memory_limit_of_jq(tmp_path, ask):
    bus = FileBus(tmp_path / 'bus.db')
    route = {'name': 'in', 'from': {'http': '/in'}, 'to': {'queue': 'in', 'transform': {'jq': '.fill[.at] = 1 | [.fill | length]'}}}
    _, client = ask(bus.url(), route, mem_max='16MiB')
    assert client.code('/in', json.dumps({'fill': [], 'at': 100000000})) == (413, 'too_large')
    assert client.send('/in', json.dumps({'fill': FILL, 'at': 0}))[0] == 202
    assert [json.loads(message.body) for message in bus.take('in')] == [[len(FILL)]]
