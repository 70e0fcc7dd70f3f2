# SPDX-License-Identifier: Apache-2.0
"""Authentication, query parameters, properties, `match`, `transform`, `split` and fixed responses on inbound routes."""

import base64
import concurrent.futures
import gzip
import hmac
import json
import pathlib
import re

import pytest
import yaml

from parts import Admin, Client, check_config, entry_config, run_program
from parts.admin import value
from parts.proxy import AmqpProxy, cut_before, hold
from parts.waiting import poll

ADMIN = {'listen': '127.0.0.1:0'}


def inbound(name, http=None, to=None, **settings):
    """A route from /NAME to the queue NAME."""
    return {'name': name, 'from': {'http': {'path': f'/{name}', **(http or {})}}, 'to': {'queue': name, **(to or {})}, **settings}


def bodies(messages):
    return [json.loads(message.body) for message in messages]


def ids(messages):
    return [message.properties['message_id'] for message in messages]


@pytest.mark.long
@pytest.mark.sanitized
def test_secrets_in_a_header_in_basic_and_in_the_query_rotate_and_do_not_leak(bus, ask, tmp_path):
    old, new = tmp_path / 'old', tmp_path / 'new'
    old.write_text('s3cret:1\n')
    new.write_text('s3cret:2')
    secrets = [f'file:{old}', f'file:{new}']
    bridge, client = ask(bus.url(), inbound('header', {'auth': {'header': {'name': 'X-Key', 'value': secrets}}}),
                         inbound('basic', {'auth': {'basic': {'username': 'mail', 'password': secrets}}}),
                         inbound('other', {'auth': {'basic': {'username': 'other', 'password': secrets}}}), inbound('query'),
                         http={'auth': {'query': {'name': 'k', 'value': secrets}}}, admin=ADMIN, log={'outcomes': 'all'})

    def basic(path, pair):
        return client.send(path, Authorization=f'basic {base64.b64encode(pair.encode()).decode()}')[0]

    def statuses(secret):
        return [client.send('/header', x_key=secret)[0], basic('/basic', f'mail:{secret}'), client.send(f'/query?a=b&k={secret.replace(":", "%3A")}')[0]]

    assert statuses('s3cret:1') == statuses('s3cret:2') == [202] * 3
    for wrong in ('s3cret:3', 's3cret:', 's3cret:11', 'S3CRET:1', ''):
        assert statuses(wrong) == [401] * 3
    assert [basic('/other', 'mail:s3cret:1'), basic('/other', 'other:s3cret:1'), client.send('/query?k=s3cret:1%00x')[0]] == [401, 202, 401]
    assert [client.send(path)[2]['WWW-Authenticate'].split()[0] for path in ('/header', '/basic', '/query')] == ['Token', 'Basic', 'Token']
    old.with_name('next').write_text('s3cret:3')
    old.with_name('next').replace(old)
    poll(lambda: statuses('s3cret:3') == [202] * 3, 'the new secret')
    assert statuses('s3cret:1') == [401] * 3
    shown = [Admin(bridge).ask(path).text for path in ('/metrics', '/routes', '/config')]
    assert bridge.drain() == 0
    shown += [bus.take(queue) for queue in ('header', 'basic', 'query')] + bridge.log.items()
    assert 's3cret' not in repr(shown) and 'bWFpbDpz' not in repr(shown)


@pytest.mark.sanitized
def test_query_parameters_and_properties_become_part_of_the_message(bus, ask):
    properties = {'message_id': '{json:/id}', 'type': 'order.{json:/state}', 'correlation_id': '{headers.Idempotency-Key}', 'reply_to': 'back',
                  'app_id': '{query.shop}', 'content_type': 'application/json', 'content_encoding': 'utf-8', 'priority': '{query.p|default:"5"}',
                  'expiration': '{query.ttl|default:"1h"}'}
    headers = {'x-shop': '{query.shop}', 'x-was': '{event_type} {message_id}'}
    bridge, client = ask(bus.url(), inbound('orders', to={'properties': properties, 'headers': headers}))
    sent = client.send('/orders?flag&x=100%&shop=north+s%C3%BCd&shop=2', b'{"id": "e1", "state": "paid"}', Idempotency_Key='r9', Content_Type='text/plain')
    assert sent[:2] == (202, {'id': 'e1'})
    message, = bus.take('orders', 1)
    assert {name: message.properties[name] for name in properties} == {
        **properties, 'message_id': 'e1', 'type': 'order.paid', 'correlation_id': 'r9', 'app_id': 'north süd', 'priority': 5, 'expiration': '3600000'}
    assert message.headers == {'x-shop': 'north süd', 'x-was': 'order.paid e1'}

    assert client.send('/orders?p=0&ttl=60000', b'{}', Idempotency_Key='r10')[0] == 202
    message, = bus.take('orders', 1)
    assert [message.properties.get(name) for name in ('message_id', 'type', 'app_id', 'priority', 'expiration')] == ['r10', None, None, 0, '60000']
    for query in ('p=256', 'p=-1', 'p=high', 'ttl=soon', 'ttl=999999999999', 'shop=a%0Ab', 'shop=%ff', f'shop={"a" * 256}'):
        assert client.code(f'/orders?{query}') == (400, 'unprocessable'), query
    assert bridge.drain() == 0
    assert bus.queue('orders').ready == 0


@pytest.mark.sanitized
def test_an_unmatched_request_is_dropped_only_with_on_unmatched_ack_and_is_counted(bus, ask):
    match = ['json:/kind eq paid', 'headers.x-live ne no', 'query.shop ne test']
    bridge, client = ask(bus.url(), inbound('drops', match=match, on_unmatched='ack'), inbound('rejects', match=match),
                         inbound('typed', to={'properties': {'type': '{json:/kind}'}}, match={'event_type': 'pa*'}), admin=ADMIN)
    paid, viewed = b'{"kind": "paid"}', b'{"kind": "viewed"}'
    for path, body, headers in (('', viewed, {}), ('', paid, {'X_Live': 'no'}), ('?shop=test', paid, {})):
        status, answer, _ = client.send(f'/drops{path}', body, **headers)
        assert (status, answer['messages']) == (202, 0)
        assert client.code(f'/rejects{path}', body, **headers) == (422, 'unmatched')
    for unreadable in (b'', b'kind=paid', b'{"kind": "paid"'):
        assert client.code('/drops', unreadable) == (400, 'unprocessable')
    assert [client.send('/typed', body)[0] for body in (paid, viewed)] == [202, 422]
    packed = gzip.compress(paid)
    assert client.send('/drops', packed, Content_Encoding='gzip')[1]['messages'] == 1
    assert value(Admin(bridge).metrics(), 'unmatched_total', route='drops') == 3
    assert bridge.drain() == 0
    message, = bus.take('drops')
    assert (message.body, message.properties['content_encoding']) == (packed, 'gzip')
    assert bus.queue('rejects').ready == 0


@pytest.mark.long
@pytest.mark.sanitized
def test_a_transform_runs_after_the_signature_check_and_templates_read_the_original(bus, ask, tmp_path):
    (tmp_path / 'secret').write_text('secret')
    steps = {'rename': {'/order': '/kwargs/order'}, 'set': {'/id': '{message_id}', '/shop': '{query.shop|lower}'}}
    signed = {'signature': {'scheme': 'github', 'secrets': f'file:{tmp_path}/secret'}}
    bridge, client = ask(bus.url(), inbound('steps', signed, {'transform': steps, 'headers': {'x-order': '{json:/order}'}}),
                         inbound('jq', to={'transform': {'jq': '{pattern: "paid", data: .}'}}, max_message=100),
                         inbound('text', to={'transform': {'jq': '.note'}, 'properties': {'content_type': 'text/plain'}}),
                         inbound('form', to={'transform': {'set': {'/form': '{body}'}}}), inbound('set', to={'transform': {'set': {'/a': 1}}}),
                         log={'outcomes': 'all'})
    body = gzip.compress(b'{"order": 19.90}')
    headers = {'X_GitHub_Delivery': 'd1', 'Content_Encoding': 'gzip', 'X_Hub_Signature_256': f'sha256={hmac.digest(b"secret", body, "sha256").hex()}'}
    assert client.send('/steps?shop=North', body, **headers)[0] == 202
    assert client.code('/steps', gzip.compress(b'{"order": 1}'), **headers) == (401, 'credentials')
    message, = bus.take('steps', 1)
    assert message.body == b'{"kwargs":{"order":19.90},"id":"d1","shop":"north"}' and message.headers == {'x-order': '19.90'}
    assert 'content_encoding' not in message.properties

    for path, sent, made in (('jq', b'{"id": 12345678901234567890}', b'{"pattern":"paid","data":{"id":12345678901234567890}}'),
                             ('text', b'{"note": "a \\"b\\""}', b'a "b"'), ('form', b'a="1"&b', b'{"form":"a=\\"1\\"&b"}')):
        assert client.send(f'/{path}', sent, Content_Type='text/html')[0] == 202
        message, = bus.take(path, 1)
        assert (message.body, message.properties['content_type']) == (made, 'text/plain' if path == 'text' else 'application/json')
    for path, sent in (('/set', b'a=1'), ('/set', b'[1]'), ('/jq', b'["%s"]' % (b'a' * 90)), ('/text', b'"private words"')):
        assert client.code(path, sent) == (400, 'unprocessable')
    assert bridge.drain() == 0
    assert 'private words' not in repr(bridge.log.items())


@pytest.mark.long
def test_an_endless_jq_program_is_stopped_and_stalls_no_other_route(bus, ask):
    bridge, client = ask(bus.url(), inbound('jq', to={'transform': {'jq': 'if .spin then until(false; .) else . end'}, 'timeout': '1m'}),
                         inbound('plain'), admin=ADMIN)
    admin = Admin(bridge)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        spinning = pool.submit(Client(client.port).code, '/jq', b'{"spin": true}')
        poll(lambda: spinning.done() or value(admin.metrics(), 'inflight', route='jq') == 1, 'the request')
        assert [client.send(path)[0] for path in ('/plain', '/jq')] == [202, 202]
        assert spinning.result() == (400, 'unprocessable')
    assert bridge.drain() == 0


@pytest.mark.sanitized
def test_each_element_becomes_a_message_whose_id_is_the_same_for_a_retry(bus, ask):
    bridge, client = ask(bus.url(), inbound('bare', {'split': True}),
                         inbound('inner', {'split': '/a/events'}, {'transform': {'jq': '[.n]'}, 'properties': {'message_id': '{json:/id}'}},
                                 match=['json:/n gt 0'], on_unmatched='ack'), admin=ADMIN)

    def send(body, **headers):
        status, answer, _ = client.send('/bare', body, **headers)
        assert status == 202
        return bus.take('bare', answer['messages'])

    events = b'\xef\xbb\xbf [ {"a": 1.50} , {"a": 1.50},"x,]", null,[7] ]'
    first = send(events)
    assert [message.body for message in first] == [b'{"a": 1.50}', b'{"a": 1.50}', b'"x,]"', b'null', b'[7]']
    assert len(set(ids(first))) == 5 and ids(first) == ids(send(gzip.compress(events), Content_Encoding='gzip'))
    assert not set(ids(first)) & set(ids(send(b'[{"a": 1.50}]')))
    assert ids(send(b'[1, 2]', Idempotency_Key='k')) == ['k-0', 'k-1']
    assert len(set(ids(send(b'[1, 2]', Idempotency_Key='k' * 255)))) == 2
    assert send(b'[]') == []

    batch = json.dumps([{'specversion': '1.0', 'source': '/s', 'id': name, 'type': 't'} for name in 'ab'])
    assert client.send('/bare', batch, Content_Type='application/cloudevents-batch+json')[0] == 202
    assert client.send('/bare', b'[1, 2]', ce_specversion='1.0', ce_source='/s', ce_id='c', ce_type='t')[0] == 202
    taken = bus.take('bare', 4)
    assert ids(taken) == ['/s a', '/s b', '/s c-0', '/s c-1'] and [message.headers for message in taken] == [{}] * 4
    assert [message.properties['content_type'] for message in taken[1:3]] == ['application/cloudevents+json', 'application/json']

    inner = json.dumps({'a': {'events': [{'id': 'x', 'n': 1}, {'n': 0}, {'n': 2}]}})
    assert client.send('/inner', inner, Idempotency_Key='k')[1] == {'id': 'k', 'messages': 2}
    taken = bus.take('inner', 2)
    assert (ids(taken), bodies(taken)) == (['x', 'k-2'], [[1], [2]])
    assert value(Admin(bridge).metrics(), 'unmatched_total', route='inner') == 1
    assert bridge.drain() == 0


@pytest.mark.sanitized
def test_a_request_with_an_invalid_element_or_too_many_publishes_nothing(bus, ask):
    bridge, client = ask(bus.url(), inbound('bare', {'split': True}, {'headers': {'x-a': '{json:/a}{headers.x-pad}'}}, match=['json:/a ne no']), mem_max='8MiB')
    for body in (b'', b'{}', b'7', b'[1,', b'[1] [2]', b'["\xff"]', b'[{"a": 1}, {"a": "\\n"}]'):
        assert client.code('/bare', body) == (400, 'unprocessable'), body
    status, answer, _ = client.send('/bare', b'[{"a": 1}, {"a": "no"}]')
    assert (status, answer['detail'], answer['stored']) == (422, 'element 1', 'no')
    assert 'more than 10000 elements' in client.send('/bare', json.dumps([0] * 10001))[1]['detail']
    assert client.code('/bare', json.dumps([0] * 1000), X_Pad='a' * 8000) == (413, 'too_large')
    assert bridge.drain() == 0
    assert bus.queue('bare').ready == 0


@pytest.mark.long
@pytest.mark.sanitized
def test_a_split_request_gets_its_fixed_response_only_after_all_confirms(bus, ask):
    response = {'body': '[accepted]\n', 'content_type': 'text/xml'}
    events = json.dumps([{'n': f'n{number}.'} for number in range(500)])
    bus.bind_queue('full', durable=True, arguments={'x-max-length': 499, 'x-overflow': 'reject-publish'})
    with AmqpProxy(bus.broker.port) as proxy:
        bridge, client = ask(bus.url(port=proxy.port), *(inbound(name, {'split': True}, {'response': response, 'status': 200, 'timeout': timeout})
                                                         for name, timeout in (('all', '1m'), ('full', '1m'), ('slow', '300ms'))))
        cut = proxy.at('client', 'basic.publish body', cut_before, containing=b'"n300."')
        status, answer, fields = client.send('/all', events)
        assert (status, answer, fields.get_all('Content-Type')) == (200, b'[accepted]\n', ['text/xml'])
        assert len(cut.happened) == 1
        stored = {(message.properties['message_id'].rpartition('-')[2], message.body) for message in bus.take('all')}
        assert stored == {(str(number), b'{"n": "n%d."}' % number) for number in range(500)}

        status, answer, _ = client.send('/full', events)
        assert (status, answer['code'], answer['stored']) == (503, 'refused', 'perhaps')

        last = proxy.at('client', 'basic.publish body', hold, containing=b'"last"')
        status, answer, _ = client.send('/slow', b'["first", "last"]')
        assert (status, answer['code'], answer['stored']) == (504, 'unconfirmed', 'perhaps')
        last.release()
        assert bridge.drain() == 0


def test_explain_shows_the_messages_of_a_split_request():
    route = inbound('bare', {'split': True}, {'transform': {'jq': '{data: .n}'}, 'properties': {'type': '{query.t}'}},
                    match=['json:/n gt 0'], on_unmatched='ack')
    path = check_config(entry_config('memory://', route))[2]
    shown = json.loads(run_program('bridge', 'explain', path, '--request', 'POST /bare?t=x', '--header', 'Idempotency-Key: k', '[{"n": 0}, {"n": 1}]').stdout)
    message, = shown['messages']
    assert (shown['unmatched'], message['message_id'], message['type'], json.loads(message['body'])) == (1, 'k-1', 'x', {'data': 1})


def test_the_recipe_accepts_senders_with_a_token_or_a_password_and_their_retries_keep_the_ids(bus, ask, tmp_path):
    """The bodies are excerpts in the senders' formats."""
    page = (pathlib.Path(__file__).parents[2] / 'docs/guides/webhook-inbox.md').read_text(encoding='utf-8')
    block = re.search(r'^## Senders with a token.*?^```yaml\n(.*?)^```$', page, re.MULTILINE | re.DOTALL)[1]
    (tmp_path / 'secret').write_text('hush')
    routes = yaml.safe_load(re.sub('/etc/celadon/[a-z]+', str(tmp_path / 'secret'), block))['routes']
    bridge, client = ask(bus.url(), *routes)

    def webhooks(attempt):
        hubspot = [{'eventId': 1, 'subscriptionId': 2, 'portalId': portal, 'occurredAt': 4, 'attemptNumber': attempt} for portal in (3, 5)]
        return {'gitlab': ({'object_kind': 'push'}, {'X_Gitlab_Token': 'hush', 'Idempotency_Key': 'k'}),
                'telegram': ({'update_id': 7}, {'X_Telegram_Bot_Api_Secret_Token': 'hush'}),
                'adyen': ({'live': 'false', 'notificationItems': [{'NotificationRequestItem': {'eventCode': 'AUTHORISATION'}}]}, None),
                'postmark': ({'RecordType': 'Bounce'}, None),
                'mailjet': ([{'event': 'sent'}, {'event': 'open'}], None),
                'sendgrid': ([{'sg_event_id': 'a'}, {'sg_event_id': 'b'}], None),
                'hubspot?token=hush': (hubspot, {})}

    assert [path.partition('?')[0] for path in webhooks(0)] == [route['name'] for route in routes]
    taken = []
    for attempt in range(2):
        for path, (body, headers) in webhooks(attempt).items():
            basic = {'Authorization': f'Basic {base64.b64encode(f"{path}:hush".encode()).decode()}'}
            status, answer, _ = client.send(f'/{path}', json.dumps(body), **(basic if headers is None else headers))
            assert status == (202 if path == 'sendgrid' else 200) and (answer == b'[accepted]') == (path == 'adyen')
            assert client.send(f'/{path.partition("?")[0]}', json.dumps(body))[0] == 401
        taken.append(ids(bus.take('hooks')))
    assert taken[0] == taken[1] and len(set(taken[0])) == 10
    assert bridge.drain() == 0


@pytest.mark.long
def test_the_largest_array_is_stored_in_a_quorum_queue(bus, ask):
    bus.bind_queue('bare', durable=True, arguments={'x-queue-type': 'quorum'})
    bridge, client = ask(bus.url(), inbound('bare', {'split': True}, {'timeout': '1m'}))
    assert client.send('/bare', json.dumps([{'n': n} for n in range(10000)]), Idempotency_Key='k')[:2] == (202, {'id': 'k', 'messages': 10000})
    assert bridge.drain() == 0
    assert {(message.properties['message_id'], message.body) for message in bus.take('bare')} == {(f'k-{n}', b'{"n": %d}' % n) for n in range(10000)}


FORM = {'Content_Type': 'application/x-www-form-urlencoded'}
GZIP_FORM = gzip.compress(b'kind=paid'), {**FORM, 'Content_Encoding': 'gzip'}
MULTIPART = b'--b\r\nContent-Disposition: form-data; name="kind"\r\n\r\npaid\r\n--b--\r\n', {'Content_Type': 'multipart/form-data; boundary=b'}


@pytest.mark.sanitized
def test_a_form_is_dropped_or_converted_only_if_it_was_read(bus, ask):
    bridge, client = ask(bus.url(), inbound('forms', match=['headers.x-live ne no', 'form.kind eq paid'], on_unmatched='ack'),
                         inbound('typed', to={'properties': {'type': '{form.kind}'}}, match={'event_type': 'paid'}, on_unmatched='ack'),
                         inbound('converts', to={'transform': {'set': {'/state': '{form.kind}'}}}),
                         inbound('stamps', to={'transform': {'set': {'/state': 'new'}}}))

    def send(path, body, headers):
        status, response, _ = client.send(path, body, **headers)
        return status, response.get('messages')

    plain = b'kind=paid', FORM
    for path in '/forms', '/typed':
        assert [send(path, body, FORM) for body in (b'kind=paid', b'kind=viewed', b'a=1\n', b'')] == [(202, 1)] + [(202, 0)] * 3
    assert send('/forms', *GZIP_FORM) == send('/forms', GZIP_FORM[0], FORM) == send('/typed', *GZIP_FORM) == (202, 1)
    assert send('/forms', MULTIPART[0], {**MULTIPART[1], 'X_Live': 'no'}) == (202, 0)
    assert send('/converts', *plain)[0] == send('/converts', *GZIP_FORM)[0] == 202
    for unread in (MULTIPART, (GZIP_FORM[0][:-9], GZIP_FORM[1]), (b'kind=paid', {'Content_Type': 'text/plain'}),
                   (b'\x0b\x04\x80kind=paid\x03', {**FORM, 'Content_Encoding': 'br'}), (b' {"kind": "paid"', FORM)):
        assert send('/forms', *unread)[0] == send('/converts', *unread)[0] == 400, unread
    assert send('/typed', *MULTIPART)[0] == send('/stamps', *plain)[0] == 400
    assert bridge.drain() == 0
    assert [message.body for message in bus.take('forms')] == [b'kind=paid', GZIP_FORM[0], GZIP_FORM[0]]
    assert bodies(bus.take('converts')) == [{'state': 'paid'}] * 2


def test_a_placeholder_falls_back_to_another_field_of_the_request_but_never_to_a_credential(bus, ask):
    _, client = ask(bus.url(), inbound('rows', to={'headers': {'row': '{headers.x-row|or:json:/id|or:query.id}'}}))
    for body, headers in (b'{"id": 2}', {'X_Row': '1'}), (b'{"id": 2}', {}), (b'{"id": {}}', {}):
        assert client.send('/rows?id=3', body, **headers)[0] == 202
    assert [message.headers['row'] for message in bus.take('rows', 3)] == ['1', '2', '3']

    status, output, _ = check_config(entry_config(bus.url(), inbound('rows', to={'headers': {'row': '{query.id|or:headers.Authorization}'}})))
    assert status != 0 and '{query.id|or:headers.Authorization} is not available' in output


def test_a_signed_route_accepts_any_query_string_and_still_verifies_the_body(bus, ask):
    schemes = {'named': {'scheme': 'github'}, 'custom': {'header': 'X-Hub-Signature-256', 'prefix': 'sha256='}}
    routes = [inbound(name, {'signature': {**scheme, 'secrets': 'env:SECRET'}}) for name, scheme in schemes.items()]
    bridge, client = ask(bus.url(), *routes, inbound('unsigned'), environment={'SECRET': 'secret'})
    body, queries = b'{"issue": 1}', ['actor=u1', '', 'flag&a=%00&b=%zz']
    signature = {'X-Hub-Signature-256': f'sha256={hmac.new(b"secret", body, "sha256").hexdigest()}'}
    for name in schemes:
        assert [client.send(f'/{name}?{query}', body, **signature)[0] for query in queries] == [202] * len(queries)
        assert client.send(f'/{name}?actor=u1', b'{"issue": 2}', **signature)[0] == 401
        assert bodies(bus.empty(name)) == [{'issue': 1}] * len(queries)
    assert client.code('/unsigned?actor=u1', body, **signature) == (400, 'unprocessable')
    assert bridge.drain() == 0
