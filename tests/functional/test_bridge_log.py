# SPDX-License-Identifier: Apache-2.0
"""The bridge's log as text and as JSON."""

import contextlib
import hmac
import json
import re
import resource
import subprocess

import pytest

from oracle import notification
from parts import Admin, Bridge, FileBus, bridge_config, poll, process, program, route, run_program, value
from parts.entry import ORDERS, Client, entry_config

FOREIGN = 'a" status=200 \\ \x9b[2J\u2028\u202eü'


def lines_about_a_dead_letter(tmp_path, api, log_format):
    bus = FileBus(tmp_path / 'bus.db')
    api.respond = lambda request: 422
    with Bridge(bridge_config(bus.url(), route(api.url), log={'format': log_format})) as bridge:
        bridge.log.first(lambda line: 'BRIDGE-READY' in line.raw, what='that it is ready')
        bus.publish(notification(message_id=FOREIGN))
        bridge.log.first(lambda line: 'BRIDGE-DEAD-LETTER' in line.raw, what='a dead letter')
        assert bridge.drain() == 0
        return [line.raw for line in bridge.log.items()]


def test_every_line_is_a_json_object_with_the_pairs_as_members(tmp_path, api):
    lines = [json.loads(line) for line in lines_about_a_dead_letter(tmp_path, api, 'json')]
    assert all({'time', 'level', 'id', 'message'} <= line.keys() for line in lines)
    dead, = (line for line in lines if line['id'] == 'BRIDGE-DEAD-LETTER')
    assert {'level': 'warn', 'route': 'instances', 'reason': 'http_status', 'status': 422, 'attempts': 1, 'key': FOREIGN,
            'queue': 'celadon.dead.instances'}.items() <= dead.items()


@pytest.mark.parametrize('log_format', ['text', 'json'])
def test_no_control_character_of_an_event_reaches_the_log(tmp_path, api, log_format):
    text = ''.join(lines_about_a_dead_letter(tmp_path, api, log_format))
    assert '[2J' in text and not re.search('[\x00-\x1f\x7f-\x9f\u2028\u202e]', text)


def test_an_audit_log_has_the_final_outcome_of_every_event_in_a_burst(tmp_path, api, start_bridge):
    """Each outcome occurs more often than the rate limit of other log lines allows."""
    bus, each = FileBus(tmp_path / 'bus.db'), 300
    api.respond = lambda request: 422 if request.key.startswith('rejected') else 200
    routes = route(api.url, 'keeps', pool='keeps'), route(api.url, 'discards', pool='discards', on_reject='discard')
    bridge = start_bridge(bridge_config(bus.url(), *routes, log={'outcomes': 'all'}, admin={'listen': '127.0.0.1:0'})).ready()
    bus.publish(*(notification(message_id=f'{kind}-{n}', event_type='other' if kind == 'other' else 'compute.instance.update')
                  for n in range(each) for kind in ('good', 'rejected', 'other')))
    for name in 'keeps', 'discards':
        Admin(bridge).wait_for(f'/routes/{name}', lambda answer: answer.json()['unmatched'] == each)
    api.answered.wait_for(4 * each)
    assert bridge.drain() == 0

    outcomes = {('keeps', 'rejected'): 'BRIDGE-DEAD-LETTER', ('discards', 'rejected'): 'BRIDGE-DISCARDED'}
    logged = [(line.id, *re.search(r'route=(\w+) .* key=([\w-]+)', line.text).groups()) for line in bridge.log.items() if ' key=' in line.text]
    assert sorted(logged) == sorted((outcomes.get((name, kind), 'BRIDGE-EVENT'), name, f'{kind}-{n}')
                                    for name in ('keeps', 'discards') for kind in ('good', 'rejected', 'other') for n in range(each))
    assert not bridge.lines('BRIDGE-LOG-SUPPRESSED')


@pytest.mark.long
def test_an_audit_log_has_every_accepted_request_and_counts_the_errors_that_it_suppresses(tmp_path, ask):
    bridge, client = ask(FileBus(tmp_path / 'bus.db').url(), log={'outcomes': 'all'}, admin={'listen': '127.0.0.1:0'})
    admin, errors, ids = Admin(bridge), 0, []
    while len(ids) < 300 or not value(admin.metrics(), 'log_suppressed_total', id='BRIDGE-REQUEST-INFO'):
        ids.append(client.send('/orders')[1]['id'])
        errors += client.send('/unknown')[0] == 404
    suppressed = value(admin.metrics(), 'log_suppressed_total', id='BRIDGE-REQUEST-INFO')
    assert bridge.drain() == 0

    lines = [line.text for line in bridge.lines('BRIDGE-REQUEST')]
    assert [text.rpartition(' id=')[2] for text in lines if ' status=202 ' in text] == ids
    assert sum(' status=404 ' in text for text in lines) == errors - suppressed
    assert sum(int(line.text.removeprefix('id=BRIDGE-REQUEST-INFO suppressed=')) for line in bridge.lines('BRIDGE-LOG-SUPPRESSED')) == suppressed


def test_a_refused_webhook_is_logged_and_listed_without_its_body_or_secret(tmp_path, ask):
    hooks = {'name': 'hooks', 'from': {'http': {'path': '/hooks', 'auth': {'bearer': 'env:TOKEN'}}}, 'match': ['json:/repository exists'],
             'to': {'exchange': 'amq.topic', 'routing_key': '{json:/repository}.push'}}
    signed = {'name': 'signed', 'from': {'http': {'path': '/signed', 'signature': {'scheme': 'github', 'secrets': 'env:TOKEN'}}},
              'to': {'queue': 'q', 'transform': {'jq': 'error(.card)'}}, 'max_message': 100}
    bridge, client = ask(FileBus(tmp_path / 'bus.db').url(), hooks, signed, admin={'listen': '127.0.0.1:0'}, environment={'TOKEN': 'secret-token'})
    admin, token, body = Admin(bridge), {'Authorization': 'Bearer secret-token'}, b'{"repository": "secret.js", "card": "secret"}'
    signature = {'X-Hub-Signature-256': f'sha256={hmac.new(b"secret-token", body, "sha256").hexdigest()}'}
    assert [client.send(*request, **headers)[0] for *request, headers in (
        ('/hooks', body, token), ('/hooks', b'{}', token), ('/hooks', b'{"repository": "a"}', token), ('/signed', body, signature),
        ('/hooks', body, {}), ('/signed', b'{}', signature), ('/none', body, token),
        ('/hooks?a=secret', body, token), ('/signed', b'x' * 101, signature))] == [400, 422, 404, 400, 401, 401, 404, 400, 413]
    failures = admin.ask('/failures').json()[::-1]
    top = run_program('top', '--admin', admin.address.removeprefix('http://')).stdout
    assert bridge.drain() == 0

    lines = [line.raw for line in bridge.lines('BRIDGE-REQUEST')]
    reasons = ['contains a dot', 'does not match', 'no queue is bound', 'transform failed', 'query string, which route hooks', 'max_message']
    assert len(lines) == len(reasons) and all(' WARN ' in line and reason in line for line, reason in zip(lines, reasons))
    assert [(one['route'], one['status'], one['what']) for one in failures] == [
        ('hooks', 400, 'unprocessable'), ('hooks', 422, 'unmatched'), ('hooks', 404, 'no_queue'), ('signed', 400, 'unprocessable')]
    assert 'contains a dot' in top and 'secret' not in f'{lines}{failures}{top}'


def test_top_names_the_reason_why_a_webhook_was_not_authenticated(tmp_path, ask):
    signed = {'name': 'signed', 'from': {'http': {'path': '/signed', 'signature': {'scheme': 'github', 'secrets': 'env:TOKEN'}}},
              'to': {'queue': 'q'}, 'max_message': 100}
    bridge, client = ask(FileBus(tmp_path / 'bus.db').url(), signed, admin={'listen': '127.0.0.1:0'}, environment={'TOKEN': 'secret-token'})
    admin = Admin(bridge)
    for body, reason in (b'{}', 'HTTP 401: the signature matches none'), (b'x' * 101, 'HTTP 413: the limit for this route'):
        client.send('/signed', body, **{'X-Hub-Signature-256': f'sha256={"0" * 64}'})
        assert reason in run_program('top', '--admin', admin.address.removeprefix('http://')).stdout
    assert admin.ask('/failures').json() == [] and not admin.route('signed')['failing']


@pytest.mark.long
def test_refusals_have_a_rate_limit_that_other_clients_cannot_use_up(tmp_path, ask):
    bridge, client = ask(FileBus(tmp_path / 'bus.db').url(), {'name': 'a', 'from': {'http': '/a'}, 'match': ['json:/a exists'], 'to': {'queue': 'q'}},
                         admin={'listen': '127.0.0.1:0'})
    admin, sent = Admin(bridge), {}
    for path, log_id in ('/a?b=c', 'BRIDGE-REQUEST-INFO'), ('/a', 'BRIDGE-REQUEST-REFUSED'):
        while not value(admin.metrics(), 'log_suppressed_total', id=log_id):
            sent[path] = sent.get(path, 0) + len([client.send(path) for _ in range(50)])
    suppressed = value(admin.metrics(), 'log_suppressed_total', id='BRIDGE-REQUEST-REFUSED')
    assert bridge.drain() == 0
    assert 100 <= sum(' status=422 ' in line.text for line in bridge.lines('BRIDGE-REQUEST')) == sent['/a'] - suppressed


@pytest.mark.long
@pytest.mark.parametrize('room', [0, 50], ids=['between lines', 'within a line'])
def test_a_full_disk_counts_every_lost_line_and_the_next_line_is_whole(tmp_path, room):
    """A limit on the file's size stands for the full disk. The broker is in memory, so that the limit hits only the log."""
    log, port, admin_port = tmp_path / 'log', process.free_port(), process.free_port()
    (tmp_path / 'bridge.yaml').write_text(entry_config('memory://', port=port, log={'outcomes': 'all', 'format': 'json'},
                                                       admin={'listen': f'127.0.0.1:{admin_port}'}))
    with log.open('w') as stderr, contextlib.closing(Client(port)) as client, contextlib.closing(Client(admin_port)) as admin:
        bridge = process.spawn([program(), 'bridge', tmp_path / 'bridge.yaml'], stderr=stderr, stdout=subprocess.DEVNULL,
                               restore_signals=False)  # SIGXFSZ stays ignored
        try:
            poll(lambda: 'BRIDGE-READY' in log.read_text(), 'the start')
            client.send('/orders')
            resource.prlimit(bridge.pid, resource.RLIMIT_FSIZE, (log.stat().st_size + room, resource.RLIM_INFINITY))
            assert [client.send('/orders')[0] for _ in range(20)] == [202] * 20
            resource.prlimit(bridge.pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
            last = client.send('/orders')[1]['id']
            assert b'\nceladon_bridge_log_lost_total 20\n' in admin.send('/metrics', None, 'GET')[1]
            assert 'log lines that could not be written: 20;' in run_program('top', '--admin', f'127.0.0.1:{admin_port}').stdout
            lines = log.read_text().splitlines()
        finally:
            process.end(bridge)
    assert json.loads(lines[-1]).items() >= {'field_id': last, 'lost_lines': 20}.items()
    assert [len(line) for line in lines if not line.endswith('}')] == [room] * bool(room)


@pytest.mark.long
@pytest.mark.parametrize('log_format', ['json', 'text'])
def test_only_the_lines_about_a_validly_traced_event_end_their_fields_with_the_trace_id(tmp_path, api, log_format):
    trace_id, port = '0af7651916cd43dd8448eb211c80319c', process.free_port()
    parent = f'00-{trace_id}-b7ad6b7169203331-01'
    cloudevent = {'ce-specversion': '1.0', 'ce-id': 'cloudevent', 'ce-source': '/shop', 'ce-type': 'paid', 'ce-traceparent': parent}
    requests = {'traced': {'traceparent': parent}, 'rejected': {'traceparent': parent}, 'cloudevent': cloudevent, 'untraced': {},
                'invalid': {'traceparent': parent.upper()}}
    api.respond = lambda request: 422 if request.key == 'rejected' else 200
    reader = {'name': 'reader', 'from': {'queue': 'orders'}, 'to': {'url': api.url, 'headers': {'Idempotency-Key': '{json:/name}'}}}
    config = entry_config(FileBus(tmp_path / 'bus.db').url(), ORDERS, reader, port=port, log={'outcomes': 'all', 'format': log_format})
    with Bridge(config) as bridge, contextlib.closing(Client(port)) as client:
        bridge.log.first(lambda line: 'BRIDGE-READY' in line.raw, what='that it is ready')
        for name, headers in requests.items():
            assert client.send('/orders', json.dumps({'name': name}), Idempotency_Key=name, **headers)[0] == 202
        assert client.send('/unknown', traceparent=parent)[0] == 404
        api.answered.wait_for(len(requests))
        assert bridge.drain() == 0
        lines = [line.raw for line in bridge.log.items() if 'trace_id' in line.raw]

    if log_format == 'json':
        assert {json.loads(line)['trace_id'] for line in lines} == {trace_id}
        lines = [json.loads(line)['message'] for line in lines]
    expected = [' id=traced {}$', ' id=rejected {}$', ' status=404 .* {}: ', ' key=traced {}$', ' key=cloudevent {}$', 'route=reader {} HTTP 422',
                ' key=rejected queue=celadon.dead.reader {}: HTTP 422']
    assert [sum(bool(re.search(form.format(f'trace_id={trace_id}'), line)) for line in lines) for form in expected] == [1] * len(lines)


def test_an_unreachable_broker_logs_the_first_requests_and_counts_the_others(ask):
    bridge, client = ask(f'rabbit://127.0.0.1:{process.free_port()}/')
    assert {client.code('/orders') for _ in range(100)} == {(503, 'away')}
    assert bridge.drain() == 0
    suppressed = sum(int(line.text.removeprefix('id=BRIDGE-REQUEST-OUTAGE suppressed=')) for line in bridge.lines('BRIDGE-LOG-SUPPRESSED'))
    assert 20 <= len(bridge.lines('BRIDGE-REQUEST')) == 100 - suppressed < 50
