# SPDX-License-Identifier: Apache-2.0
"""The export of spans to a collector that misbehaves on command. tests/collector has the real receiver, and exporter_test.c the timing."""

import contextlib
import json

import pytest

from parts import Admin, Certificates, FaultServer, Ledger, bridge_config, faults, lasting_queues, poll, process, route, run_program, value
from parts.ledger import DEAD

TRACE, PUBLISHER = 'a1' * 16, 'b2' * 8
SAMPLED = f'00-{TRACE}-{PUBLISHER}-01'


@pytest.fixture
def collector():
    with FaultServer() as server:
        yield server


def spans_in(requests):
    spans = [span for request in requests.items() for span in json.loads(request.body)['resourceSpans'][0]['scopeSpans'][0]['spans']]
    return [{**span, **{each['key']: each['value'].popitem()[1] for each in span['attributes']}} for span in spans]


def wait_for_spans(collector, count):
    poll(lambda: len(spans_in(collector.answered)) >= count, f'{count} spans')
    return spans_in(collector.answered)


def publish(bus, ledger, traceparent=SAMPLED, **event):
    key, body = ledger.event(**event)
    bus.publish(body, properties={'message_id': key}, **({'traceparent': traceparent} if traceparent else {}))
    ledger.confirm(key)
    return key


@pytest.mark.long
@pytest.mark.sanitized
def test_each_attempt_of_a_sampled_event_has_a_span_that_its_request_names(bus, api, collector, start_bridge):
    """The retry waits in a delay queue."""
    ledger = Ledger(bus)
    api.respond = lambda request: 200 if request.key.startswith('event') else {'1': 500, '2': 422}[request.headers['x-celadon-attempt']]
    to = {'url': f'{api.url}/hush?token=hush', 'headers': {'X-Key': 'hush'}}
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, to=to, hold_max='0s'), park={'ladder': ['20ms']},
                                        tracing={'endpoint': collector.url})).ready()
    unsampled = SAMPLED[:-1] + '0'
    others = {publish(bus, ledger, given): sent for given, sent in [(unsampled, unsampled), (SAMPLED.upper(), None), (None, None)]}
    key = publish(bus, ledger, name='traced', end=DEAD, text='hush')
    ledger.wait_for_letters()
    requests = api.answered.wait_for(5)
    wait_for_spans(collector, 2)
    assert bridge.drain() == 0

    ledger.balance(requests)
    spans = spans_in(collector.requests)
    assert bridge.times_parked() > 0
    assert [(span['celadon.attempt'], span['celadon.verdict'], span['error.type']) for span in spans] == [('1', 'retry', '500'), ('2', 'reject', '422')]
    for span in spans:
        assert span.items() >= {'traceId': TRACE, 'parentSpanId': PUBLISHER, 'celadon.route': 'instances', 'celadon.queue': 'celadon',
                                'celadon.event.id': key}.items()
    assert [request.headers['traceparent'] for request in requests if request.key == key] == [f'00-{TRACE}-{span["spanId"]}-01' for span in spans]
    assert {request.key: request.headers.get('traceparent') for request in requests if request.key != key} == others
    assert ledger.letters[0].headers['traceparent'] == SAMPLED
    assert not any(b'hush' in request.body for request in collector.requests.items())


@pytest.mark.long
def test_a_failure_that_the_caller_gets_is_not_reported_as_a_retry(bus, api, collector, start_bridge):
    statuses = {'failed': [500], 'missing': [404], 'limited': [429], 'invalid': [422], 'retried': [503, 200]}
    api.respond = lambda request: statuses[request.key][int(request.headers['x-celadon-attempt']) - 1]
    with bus.channel() as channel:
        for queue in ('calls', 'replies'):
            channel.queue_declare(queue, durable=True, auto_delete=False)
    calls = {'name': 'calls', 'from': {'queue': 'calls', 'reply': True}, 'to': {'url': api.url, 'timeout': '5m'}, 'concurrency': 1}
    bridge = start_bridge(bridge_config(bus.url(), calls, tracing={'endpoint': collector.url}), services=False).ready()
    for key in statuses:
        bus.publish('{}', exchange='', key='calls', properties={'message_id': key, 'reply_to': 'replies'}, traceparent=SAMPLED)

    verdicts = {span.get('error.type'): span['celadon.verdict'] for span in wait_for_spans(collector, 6)}
    assert verdicts == {'500': 'answered', '404': 'answered', '429': 'answered', '422': 'answered', '503': 'throttle', None: 'ok'}
    assert 'retrying' not in bridge.wait_log('BRIDGE-ROUTE-FAILING').text


@pytest.mark.long
def test_no_fault_of_the_collector_affects_events_or_readiness(bus, api, start_bridge):
    """Each fault has a bridge of its own, so that the waits overlap. The last collector is down."""
    partial_success = faults.answer_with(200, body=b'{"partialSuccess": {"rejectedSpans": "1"}}')
    dropping = [faults.answer_with(400), partial_success]
    kinds = [*dropping, faults.answer_with(503, 'Retry-After: 600\r\n'), faults.never_answer, faults.drip_head, faults.reset_unanswered,
             faults.garbage, faults.endless_body]
    ledger = Ledger(bus)
    with contextlib.ExitStack() as stack:
        collectors = [stack.enter_context(FaultServer(kind)) for kind in kinds]
        endpoints = [*(each.url for each in collectors), f'http://127.0.0.1:{process.free_port()}']
        bridges = [start_bridge(bridge_config(bus.url(), route(f'{api.url}/{number}', pool=f'pool-{number}', concurrency=1),
                                              admin={'listen': '127.0.0.1:0'}, tracing={'endpoint': endpoint})).ready()
                   for number, endpoint in enumerate(endpoints)]
        publish(bus, ledger)
        for each in collectors:
            each.requests.wait_for(1)
        assert 'refused' in bridges[-1].wait_log('BRIDGE-COLLECTOR').text
        for bridge in bridges[:len(dropping)]:
            bridge.wait_log('BRIDGE-SPANS-DROPPED')
            assert value(Admin(bridge).metrics(), 'spans_dropped_total') == 1

        for _ in range(4):
            publish(bus, ledger)
        api.answered.wait_for(5 * len(bridges))
        for bridge in bridges:
            assert Admin(bridge).ask('/readyz').status == 200
            bridge.terminate()
        assert {bridge.wait_exit() for bridge in bridges} == {0}

    assert bridges[-1].lines('BRIDGE-SPANS-DROPPED')[-1].text.startswith('total=5 ')
    assert not any(queue.ready or queue.unacked for queue in lasting_queues(bus).values())
    for number in range(len(bridges)):
        ledger.balance([request for request in api.requests.items() if request.path.endswith(f'/{number}')])


@pytest.mark.long
@pytest.mark.sanitized
def test_a_reload_adds_the_section_rereads_its_secrets_and_removes_it(bus, api, start_bridge, tmp_path):
    ledger, certificates, token = Ledger(bus), Certificates(tmp_path), tmp_path / 'token'
    with FaultServer(certificate=certificates.server('localhost')) as collector:
        def config(**settings):
            return bridge_config(bus.url(), route(api.url), admin={'listen': '127.0.0.1:0'}, **settings)

        def deliver():
            key = publish(bus, ledger)
            return api.answered.first(lambda request: request.key == key).headers['traceparent']

        bridge = start_bridge(config(), environment={'OTEL_EXPORTER_OTLP_ENDPOINT': collector.url, 'OTEL_TRACES_EXPORTER': 'otlp'}).ready()
        assert deliver() == SAMPLED
        for number, secret in enumerate(['hush-1', 'hush-2']):
            token.write_text(f'{secret}\n')
            bridge.reload(config(tracing={'endpoint': f'{collector.url}/hush', 'ca_file': certificates.ca,
                                          'headers': {'Authorization': f'Bearer {{file:{token}}}', 'X-Key': 'hush'}}))
            assert deliver() != SAMPLED
            export = collector.answered.get(number)
            assert (export.path, export.headers['authorization']) == ('/hush/v1/traces', f'Bearer {secret}')
        shown = Admin(bridge).ask('/config').text
        assert collector.url in shown and 'hush' not in shown
        bridge.reload(config())
        assert deliver() == SAMPLED
        assert bridge.drain() == 0
    assert len(spans_in(collector.requests)) == 2
    ledger.balance(api.requests.items())


@pytest.mark.long
def test_a_route_keeps_its_own_traceparent_and_a_batch_has_no_span(bus, api, collector, start_bridge):
    own = route(api.url, name='own', pool='own', to={'url': api.url, 'headers': {'TraceParent': '{headers.traceparent}'}})
    batched = route(api.url, name='batched', pool='batched', batch={'count': 2, 'linger': '1ms'})
    bridge = start_bridge(bridge_config(bus.url(), own, batched, tracing={'endpoint': collector.url})).ready()
    publish(bus, Ledger(bus))
    assert {request.headers.get('traceparent') for request in api.answered.wait_for(2)} == {SAMPLED, None}
    wait_for_spans(collector, 1)
    assert bridge.drain() == 0
    assert [span['celadon.route'] for span in spans_in(collector.requests)] == ['own']


@pytest.mark.long
@pytest.mark.sanitized
def test_refused_timed_out_and_canceled_requests_are_spans_with_an_error(bus, collector, start_bridge):
    with FaultServer(faults.never_answer) as api:
        targets = {'connect': {'url': f'http://127.0.0.1:{process.free_port()}'}, 'timeout': {'url': api.url, 'timeout': '200ms'},
                   'canceled': {'url': f'{api.url}/canceled', 'timeout': '5m'}}
        routes = [route(api.url, name=name, pool=name, to=to) for name, to in targets.items()]
        bridge = start_bridge(bridge_config(bus.url(), *routes, drain='0s', tracing={'endpoint': collector.url})).ready()
        publish(bus, Ledger(bus))

        def has_span(name):
            return any(span['celadon.route'] == span['error.type'] == name for span in spans_in(collector.requests))

        api.requests.first(lambda request: request.path == '/canceled')
        poll(lambda: has_span('connect') and has_span('timeout'), 'the failed requests')
        assert bridge.drain() == 0
        poll(lambda: has_span('canceled'), 'the canceled request')
    assert all(span['status'] == {'code': 2} and 'http.response.status_code' not in span for span in spans_in(collector.requests))


def test_check_online_reports_a_failing_collector_as_a_risk(bus, api, collector, tmp_path):
    def check(endpoint):
        tracing = {'endpoint': f'{endpoint}/hush', 'headers': {'Authorization': 'Bearer hush-token', 'X-Team': 'hush-team'}}
        (tmp_path / 'bridge.yaml').write_text(bridge_config(bus.url(), route(api.url), tracing=tracing))
        done = run_program('bridge', 'check', '--online', str(tmp_path / 'bridge.yaml'))
        assert done.returncode == 0 and 'hush' not in done.stdout
        return next(line for line in done.stdout.splitlines() if 'tracing: ' in line)

    bus.bind_queue('celadon')
    assert check(collector.url).startswith('fine')
    assert check(f'http://127.0.0.1:{process.free_port()}').startswith('risk')
    collector.behave(faults.answer_with(401))
    assert 'tracing.headers' in check(collector.url)
    collector.behave(faults.answer_with(200, body=b'<html>Sign in</html>'))
    assert 'returned a web page' in check(collector.url)
    collector.behave(faults.answer_with(200, body=b'{"partialSuccess": {"errorMessage": "hush-token of hush-team expires at /hush/v1/traces"}}'))
    assert 'warns: *** of *** expires at /***;' in check(collector.url)
