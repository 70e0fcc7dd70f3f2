# SPDX-License-Identifier: Apache-2.0
"""Routes with default settings keep the events that an API refuses in a 200, and acknowledge the stored events whose responses look alike.

One bridge serves all routes of a test. A route, its queue and its path at the API have the same name."""

import gzip
import json
from collections import Counter

import pytest

from parts import FileBus, bridge_config, poll

ORDERS = [{'order': 17}, {'order': 18}]
BATCH = {'batch': {'count': len(ORDERS), 'linger': '1m'}}
PHP_NOTICE = '<br />\n<b>Notice</b>:  Undefined index: sku in <b>/var/www/orders.php</b> on line <b>7</b><br />\n'
REFUSAL = '{"ok": false, "error": "channel_not_found"}'


@pytest.fixture
def bus(tmp_path):
    return FileBus(tmp_path / 'bus.db')


@pytest.fixture
def deliver(bus, api, start_bridge):
    """A function that sends the events to each route, and returns the dead letters of each route that has any.
    `routes` maps each name to the route's settings. `respond` gets a route's name and a request, and returns the body or a whole response."""
    def run(routes, events, respond):
        def respond_to_path(request):
            response = respond(request.path[1:], request)
            return (200, {'body': response}) if isinstance(response, str) else response

        api.respond = respond_to_path
        for name in routes:
            bus.publish(*(json.dumps(event).encode() for event in events), exchange='', key=name)
        config = bridge_config(bus.url(), *(
            {'name': name, 'from': {'queue': name}, **settings, 'to': {'url': f'{api.url}/{name}', **settings.get('to', {})}}
            for name, settings in routes.items()))
        bridge = start_bridge(config, services=False).ready()
        poll(lambda: not any(state.ready or state.unacked for name, state in bus.queues().items() if name in routes), 'empty queues')
        assert bridge.drain() == 0
        return {name.removeprefix('celadon.dead.'): bus.take(name, state.ready)
                for name, state in bus.queues().items() if name.startswith('celadon.dead.') and state.ready}
    return run


def count_requests(api):
    return Counter(request.path[1:] for request in api.requests.items())


def orders_in(letters):
    return sorted(json.loads(letter.body)['order'] for letter in letters)


# --- Single events --------------------------------------------------------------------------------

def test_a_refusal_in_a_200_becomes_a_dead_letter_that_names_the_rule(api, deliver):
    responses = {
        'chat': REFUSAL,
        'graphql': '{"data": {"addOrder": null}, "errors": [{"message": "denied"}]}',
        'json-rpc': '{"jsonrpc": "2.0", "id": 1, "error": {"code": -32602, "message": "invalid params"}}',
        'long': json.dumps({'errors': [{'message': 'denied', 'stack': 'at resolve; ' * 1000}]}),
        'php': PHP_NOTICE + '{"success": false}',
        'windows': '\ufeff\r\n{\r\n\t"Success": false\r\n}\r\n',
        'gzip': (200, {'body': REFUSAL, 'Content-Encoding': 'gzip'}),
    }
    dead = deliver(dict.fromkeys(responses, {}), ORDERS[:1], lambda name, request: responses[name])
    assert count_requests(api) == dict.fromkeys(responses, 1)
    assert {name: orders_in(letters) for name, letters in dead.items()} == dict.fromkeys(responses, [17])
    headers = dead['chat'][0].headers
    assert (headers['x-celadon-reason'], headers['x-celadon-status'], headers['x-celadon-maybe-delivered']) == ('http_status', 422, True)
    assert headers['x-celadon-error'].startswith(f'HTTP 200: {REFUSAL}')
    assert all('status: {200: ok}' in letter.headers['x-celadon-error'] for letter, in dead.values())


def test_a_stored_event_is_acknowledged_although_its_response_has_a_word_for_failure(api, deliver):
    responses = {
        'record': '{"status": "failed", "error": "declined", "id": "p7"}',
        'graphql': '{"errors": [{"message": "no access"}], "data": {"addOrder": {"id": "7", "customer": null}}}',
        'report': '{"processed": 9, "errors": 2}',
        'decision': '{"status": "rejected", "reason": "limit"}',
        'cut-in-null': '{"text": "'.ljust(1024 - len('", "error": nu'), 'x') + '", "error": null}',
        'created': (201, {'body': REFUSAL}),
    }
    assert deliver(dict.fromkeys(responses, {}), ORDERS[:1], lambda name, request: responses[name]) == {}
    assert count_requests(api) == dict.fromkeys(responses, 1)


def test_the_echo_of_an_error_report_is_acknowledged_but_its_refusal_is_not(api, deliver):
    def respond(name, request):
        if name == 'refused':
            return REFUSAL
        return (gzip.decompress(request.body) if name == 'compressed' else request.body).decode()

    compressed = {'to': {'compression': 'gzip'}}
    reports = [{'status': 507, 'error': 'disk full'}, {'error': 'a line of the traceback; ' * 200}]
    dead = deliver({'plain': {}, 'compressed': compressed, 'refused': compressed}, reports, respond)
    assert {name: len(letters) for name, letters in dead.items()} == {'refused': 2}
    assert count_requests(api) == {'plain': 2, 'compressed': 2, 'refused': 2}


def test_a_route_can_ignore_the_body_of_a_200(api, deliver):
    routes = {'status': {'status': {'200': 'ok'}}, 'class': {'status': {'2xx': 'ok'}}, 'as-422': {'status': {'422': 'ok'}},
              'protocol': {'profile': 'standard-webhooks'}, 'answer': {'answer': {'retry': 'json:/error eq busy'}}}
    assert deliver(routes, ORDERS[:1], lambda name, request: REFUSAL) == {}
    assert count_requests(api) == dict.fromkeys(routes, 1)


def test_a_route_that_never_rejects_retries_a_refusal_in_order(api, deliver):
    responses = ['{"ok": true}', '{"ok": true}', REFUSAL]
    route = {'profile': 'never-reject', 'order': 'queue', 'backoff': {'base': '1ms', 'cap': '1ms'}}
    assert deliver({'orders': route}, ORDERS, lambda name, request: responses.pop()) == {}
    sent = [(json.loads(request.body)['order'], request.headers['x-celadon-maybe-delivered']) for request in api.requests.items()]
    assert sent == [(17, '0'), (17, '1'), (18, '0')]


# --- Batches --------------------------------------------------------------------------------------

def test_a_batch_is_kept_only_if_a_count_or_an_envelope_reports_a_failure(api, deliver):
    forms = {
        'count': lambda failed: json.dumps({'num_ingested_docs': 2 - failed, 'num_rejected_docs': failed}),
        'envelope': lambda failed: json.dumps({'success': True, 'data': {'failCount': failed}}),
        'php': lambda failed: PHP_NOTICE + json.dumps({'failed': failed}),
    }
    responses = {f'{name}-{failed}': form(failed) for name, form in forms.items() for failed in (0, 1)}
    responses |= {'empty': '', 'text': 'stored [2]', 'notice': PHP_NOTICE, 'counter': '{"failures_today": 3}'}
    routes = dict.fromkeys(responses, BATCH) | {'counter': {'batch': BATCH['batch'] | {'per_item': False}}}
    dead = deliver(routes, ORDERS, lambda name, request: responses[name])
    assert {name: orders_in(letters) for name, letters in dead.items()} == {f'{name}-1': [17, 18] for name in forms}
    assert count_requests(api) == dict.fromkeys(routes, 1)


def list_results(request, failed_order, padding_kib=0):
    return json.dumps([{'status': 400 if event['order'] == failed_order else 201, 'document': 'x' * padding_kib * 1024}
                       for event in json.loads(request.body)])


def test_the_results_after_a_php_notice_spare_the_stored_event(deliver):
    def respond(name, request):
        return 200, {'body': PHP_NOTICE + list_results(request, 18), 'Content-Type': 'text/html'}

    dead = deliver({'default': BATCH, 'per-item': {'batch': BATCH['batch'] | {'per_item': True}}}, ORDERS, respond)
    assert {name: orders_in(letters) for name, letters in dead.items()} == {'default': [18], 'per-item': [18]}


def test_a_long_response_is_read_up_to_its_share_of_mem_max(api, deliver):
    """The default mem_max allows 5.3 MiB."""
    forms = {'failure': (18, 1500), 'success': (None, 1500), 'too-long': (None, 3000)}
    dead = deliver(dict.fromkeys(forms, BATCH), ORDERS, lambda name, request: list_results(request, *forms[name]))
    assert {name: orders_in(letters) for name, letters in dead.items()} == {'failure': [18], 'too-long': [17, 18]}
    assert 'batch.count' in dead['too-long'][0].headers['x-celadon-error']
    assert count_requests(api) == dict.fromkeys(forms, 1)
