# SPDX-License-Identifier: Apache-2.0
"""Who may send requests to a bridge: who has a secret, who signs with one, and no web page of somebody else."""

import base64
import hashlib
import hmac
import json
import pathlib
import re
import time

import pytest
import yaml

from parts import Admin, WallClock, check_config, entry_config, process, run_program
from parts.browser import Browser
from parts.waiting import poll

ORDERS = {'name': 'orders', 'from': {'http': '/orders'}, 'to': {'queue': 'orders'}}
OPEN = {'name': 'open', 'from': {'http': {'path': '/open', 'auth': 'none'}}, 'to': {'queue': 'orders'}}

# What the senders' own programs have made and taken: GitHub's manual, the npm packages standardwebhooks 1.4.2 and stripe 23.4.0.
TIME_S = 1800000000
GITHUB = b'Hello, World!', {'X-Hub-Signature-256': 'sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17',
                            'X-GitHub-Delivery': '72d3162e-cc78-11e3-81ab-4c9367dc0958', 'X-GitHub-Event': 'issues'}
STANDARD = ('{"type":"user.created","timestamp":"2027-01-15T08:00:00Z","data":{"name":"Zoë"}}'.encode(), {
    'webhook-id': 'msg_2KWPBgLlAfxdpx2AI54pPJ85f4W', 'webhook-timestamp': str(TIME_S),
    'webhook-signature': 'v1,SxLy4tL4TyShuQFNOmul9xv35pxAsPqp9e+oaWAnQTo='})
STRIPE = (b'{\n  "id": "evt_1NG8Du2eZvKYlo2CUI79vXWy",\n  "object": "event",\n  "type": "invoice.paid"\n}', {
    'Stripe-Signature': f't={TIME_S},v1=7fad2e62782cd7a7aa1840e16ef6a1227bcb609dc04b8e6a3b1c0b4269b8ad33'})
SECRETS = {'github': "It's a Secret to Everybody", 'standard': 'whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw', 'stripe': 'whsec_5WbX5kEWLlfzsGNjH64I8lOOqUB6e8FH'}

HOOKS = {'github': GITHUB, 'standard': STANDARD, 'stripe': STRIPE}
NAMES = {'github': ('72d3162e-cc78-11e3-81ab-4c9367dc0958', 'issues'), 'standard': ('msg_2KWPBgLlAfxdpx2AI54pPJ85f4W', 'user.created'),
         'stripe': ('evt_1NG8Du2eZvKYlo2CUI79vXWy', 'invoice.paid')}  # id and type


@pytest.fixture
def place(tmp_path):
    """A function that writes a secret and gives its place."""
    def put(name, secret):
        path = tmp_path / name
        path.with_suffix('.new').write_text(f'{secret}\n', encoding='utf-8')
        path.with_suffix('.new').replace(path)
        return f'file:{path}'

    return put


def hook(scheme, *secrets):
    return {'name': scheme, 'from': {'http': {'path': f'/{scheme}', 'signature': {'scheme': scheme, 'secrets': list(secrets)}}}, 'to': {'queue': 'hooks'}}


def told(bridge):
    """All that a bridge says of itself, in its log and by its endpoints."""
    admin = Admin(bridge)
    return '\n'.join([*(line.raw for line in bridge.log.items()), *(str(admin.ask(path).text) for path in ('/config', '/metrics', '/routes'))])


@pytest.mark.sanitized
def test_who_has_a_secret_may_send(bus, ask, place):
    places = [place('new', ' secret-new '), place('old', 'secret-old'), place('blank', ' ')]
    bridge, client = ask(bus.url(), ORDERS, OPEN, http={'auth': {'bearer': places}}, admin={'listen': '127.0.0.1:0'}, log={'outcomes': 'all'})
    assert client.send('/orders', Authorization='Bearer secret-new')[0] == 202
    assert client.send('/orders', Authorization='bearer  secret-old')[0] == 202
    assert client.send('/open')[0] == 202
    for text in (None, '', 'Bearer', 'Bearer ', 'Bearer secret', 'Bearer secret-newer', 'Basic secret-new', 'secret-new'):
        status, answer, fields = client.send('/orders', **({} if text is None else {'Authorization': text}))
        assert (status, answer['code'], fields['WWW-Authenticate']) == (401, 'credentials', 'Bearer realm="celadon"') and 'secret-' not in str(answer)

    place('old', 'secret-next')
    poll(lambda: client.send('/orders', Authorization='Bearer secret-next')[0] == 202, 'the next secret')
    assert client.send('/orders', Authorization='Bearer secret-old')[0] == 401
    assert 'secret-' not in told(bridge)
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_secret_that_cannot_be_read_any_more_stays_good(bus, ask, place, tmp_path):
    """Its file may be about to be written."""
    bridge, client = ask(bus.url(), ORDERS, http={'auth': {'bearer': place('one', 'secret-one')}})
    (tmp_path / 'one').unlink()
    poll(lambda: client.send('/orders', Authorization='Bearer secret-one')[0] == 202 and bridge.lines('BRIDGE-AUTH-NOT-RENEWED'), 'a line of the log')
    assert client.send('/orders', Authorization='Bearer secret-one')[0] == 202
    place('one', 'secret-two')
    poll(lambda: client.send('/orders', Authorization='Bearer secret-two')[0] == 202, 'the next secret')
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_secret_that_is_no_key_does_not_replace_one(bus, ask, place):
    bridge, client = ask(bus.url(), hook('standard', place('key', SECRETS['standard'])))
    place('key', SECRETS['standard'].removeprefix('whsec_'))
    poll(lambda: client.send('/standard', b'', **standard(b''))[0] == 202 and bridge.lines('BRIDGE-AUTH-NOT-RENEWED'), 'a line of the log')
    assert client.send('/standard', b'', **standard(b''))[0] == 202
    assert bridge.drain() == 0


@pytest.mark.long
def test_another_secret_takes_a_reload_and_another_address_a_restart(bus, ask, place):
    one, two = place('one', 'secret-one'), place('two', 'secret-two')
    bridge, client = ask(bus.url(), ORDERS, http={'auth': {'bearer': one}})
    bridge.ready()
    place('one', 'secret-next')

    def reload(http, expect='BRIDGE-RELOADED'):
        return bridge.reload(entry_config(bus.url(), ORDERS, port=client.port, http=http), expect).text

    assert '0 refused' in reload({'auth': {'bearer': one}})
    poll(lambda: client.send('/orders', Authorization='Bearer secret-next')[0] == 202, 'the next secret')
    reload({'auth': {'bearer': two}})
    assert [client.send('/orders', Authorization=f'Bearer secret-{name}')[0] for name in ('next', 'two')] == [401, 202]
    assert '"http.listen" has changed' in reload({'listen': f'127.0.0.2:{client.port}'}, 'BRIDGE-RELOAD-FAILED')
    assert bridge.drain() == 0


@pytest.mark.long
def test_strangers_cost_a_head(ask, place):
    """They are refused before the broker is waited for, and before a body is asked for."""
    bridge, client = ask(f'rabbit://guest:guest@127.0.0.1:{process.free_port()}/', ORDERS, hook('github', place('hook', 'secret')),
                         http={'auth': {'bearer': place('one', 'secret-one')}})
    for path in ('/orders', '/github'):
        assert client.code(path, Expect='100-continue', Content_Length=str(2**30)) == (401, 'credentials')
    assert client.code('/orders', Authorization='Bearer secret-one') == (503, 'away')
    assert bridge.drain() == 0


def test_pages_of_others_may_not_send(bus, ask, place):
    bridge, client = ask(bus.url(), ORDERS, OPEN, http={'url': 'https://events.example.com', 'auth': {'bearer': place('one', 'secret-one')}})
    good = {'Authorization': 'Bearer secret-one'}
    for headers in ({'Origin': 'https://evil.example'}, {'Origin': 'http://events.example.com'}, {'Origin': 'null'}, {'Origin': ''},
                    {'Sec_Fetch_Site': 'cross-site'}, {'Sec_Fetch_Site': 'same-site'}):
        assert client.code('/orders', **good, **headers) == client.code('/open', **headers) == client.code('/none', **headers) == (403, 'foreign')
    for headers in ({'Origin': 'https://events.example.com', 'Sec_Fetch_Site': 'same-origin'}, {'Host': 'events.example.com'},
                    {'Host': 'Events.example.com:443'}):
        assert [client.send('/orders', **good, **headers)[0], client.send('/open', **headers)[0]] == [202, 202]
    for host in ('evil.example', 'events.example.com.evil.example', 'events'):
        assert client.send('/orders', Host=host, **good)[0] == 202  # no page has the secret
        assert client.code('/open', Host=host) == client.code('/none', Host=host) == (403, 'foreign')
    assert bridge.drain() == 0


def test_a_sender_of_cloudevents_may_name_itself_in_origin(bus, ask):
    """Azure Event Grid does. No browser sends an Origin without a scheme."""
    bridge, client = ask(bus.url(), OPEN)
    assert client.send('/open', Origin='eventgrid.azure.net')[0] == 202
    assert client.code('/open', Origin='eventgrid.azure.net', Sec_Fetch_Site='cross-site') == (403, 'foreign')
    assert bridge.drain() == 0


def test_a_bridge_may_have_several_names(bus, ask):
    bridge, client = ask(bus.url(), OPEN, http={'url': ['http://celadon:8090', 'https://celadon.shop.svc'], 'auth': 'none'})
    for headers in ({'Host': 'celadon:8090'}, {'Host': 'celadon.shop.svc'}, {'Origin': 'http://celadon:8090'}, {'Origin': 'https://celadon.shop.svc'}):
        assert client.send('/open', **headers)[0] == 202
    for headers in ({'Host': 'celadon.shop'}, {'Origin': 'http://celadon.shop.svc'}):
        assert client.code('/open', **headers) == (403, 'foreign')
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_browser_is_refused_what_a_foreign_page_asks_for(bus, ask, api):
    """It does not tell what an image was answered, so a request for one goes to another server first."""
    api.respond = lambda request: (200, {'Content-Type': 'text/html', 'body': '<p>a page'})
    bridge, client = ask(bus.url())
    with Browser() as browser:
        browser.open(f'{api.url}/')
        browser.run("""fetch(arguments[0], {method: 'POST', mode: 'no-cors', body: '{"item": 7}'})
                       new Image().src = arguments[1]""", f'http://localhost:{client.port}/orders', f'http://localhost:{api.port}/image')
        poll(lambda: any('/orders ' in line and 'status of 403' in line for line in browser.complaints()), 'the browser to complain')
        image = api.requests.first(lambda request: request.path == '/image')
    assert client.code('/orders', None, 'GET', **{name: value for name, value in image.headers.items() if name.startswith('sec-')}) == (403, 'foreign')
    assert bus.queue('orders').ready == 0
    assert bridge.drain() == 0


@pytest.mark.long
def test_webhooks_are_taken_as_their_senders_sign_them(bus, ask, place):
    """At the time of the examples."""
    clock = WallClock()

    def be_at(seconds):
        clock.jump(seconds - int(time.time()))

    be_at(TIME_S)
    bridge, client = ask(bus.url(), *(hook(scheme, place(scheme, secret)) for scheme, secret in SECRETS.items()), environment=clock.environment,
                         admin={'listen': '127.0.0.1:0'}, log={'outcomes': 'all'})
    for scheme, (body, headers) in HOOKS.items():
        path, (name, kind) = f'/{scheme}', NAMES[scheme]
        assert client.send(path, body, Idempotency_Key='another', **headers)[:2] == (202, {'id': name})
        message, = bus.take('hooks', 1)
        assert (message.body, message.properties['message_id'], message.properties['type']) == (body, name, kind)
        status, answer, fields = client.send(path, body + b' ', **headers)
        assert (status, answer['code'], fields['WWW-Authenticate']) == (401, 'credentials', 'Signature')
        assert client.code(path, body) == (401, 'credentials')
    assert client.send('/standard', STANDARD[0], **{name.replace('webhook', 'svix'): value for name, value in STANDARD[1].items()})[0] == 202
    for seconds in (360, -360):
        be_at(TIME_S + seconds)
        assert client.code('/standard', STANDARD[0], **STANDARD[1]) == client.code('/stripe', STRIPE[0], **STRIPE[1]) == (401, 'credentials')
        assert client.send('/github', GITHUB[0], **GITHUB[1])[0] == 202
    assert not any(secret in told(bridge) for secret in SECRETS.values())
    assert bridge.drain() == 0


def github(secret, body, **headers):
    return {'X-Hub-Signature-256': f'sha256={hmac.new(secret.encode(), body, "sha256").hexdigest()}', **headers}


@pytest.mark.sanitized
def test_a_webhook_of_github_is_json_of_a_mebibyte_with_one_of_the_secrets(bus, ask, place):
    one, two = place('one', 'secret-one'), place('two', 'secret-two')
    bridge, client = ask(bus.url(), hook('github', one, two))
    bridge.ready()
    for secret in ('secret-one', 'secret-two'):
        assert client.send('/github', b'{}', **github(secret, b'{}'))[0] == 202
    status, answer, _ = client.send('/github', b'payload=%7B%7D', **github('secret-one', b'payload=%7B%7D', Content_Type='application/x-www-form-urlencoded'))
    assert (status, answer['code']) == (415, 'form') and 'content_type: json' in answer['detail']
    large = b'x' * 2**20
    assert client.send('/github', large, **github('secret-one', large))[0] == 202
    assert client.code('/github', large + b'x', **github('secret-one', large + b'x')) == (413, 'too_large')
    assert client.code('/github', b'{}', **github('secret-one', b'{}', X_GitHub_Delivery='x' * 256)) == (400, 'unprocessable')
    bridge.reload(entry_config(bus.url(), hook('github', one), port=client.port))
    assert client.code('/github', b'{}', **github('secret-two', b'{}')) == (401, 'credentials')
    assert bridge.drain() == 0


def sign_standard(body, seconds):
    mac = hmac.new(base64.b64decode(SECRETS['standard'][6:]), b'x.%d.%s' % (seconds, body), 'sha256').digest()
    return {'webhook_id': 'x', 'webhook_timestamp': str(seconds), 'webhook_signature': f'v1a,x v1,{"A" * 43}= v1,{base64.b64encode(mac).decode()}'}


def standard(body, **headers):
    """Signed now."""
    return {**sign_standard(body, int(time.time())), **headers}


@pytest.mark.sanitized
def test_the_type_of_a_webhook_is_there_if_the_body_has_one(bus, ask, place):
    bridge, client = ask(bus.url(), hook('standard', place('key', SECRETS['standard'])))
    for body, kind in ((b'', None), (b'[1]', None), (b'no JSON', None), (b'{"type": {}}', None), (b'{"a": {"type": "b"}, "type": "c\\u00e9"}', 'cé')):
        assert client.send('/standard', body, **standard(body))[:2] == (202, {'id': 'x'})
        message, = bus.take('hooks', 1)
        assert (message.body, message.properties.get('type')) == (body, kind)
    for headers in ({'webhook_timestamp': 'x'}, {'webhook_timestamp': '9' * 30}, {'webhook_timestamp': ''}, {'webhook_signature': ''}, {'webhook_id': 'y'}):
        assert client.code('/standard', b'', **standard(b'', **headers)) == (401, 'credentials')
    assert bridge.drain() == 0


@pytest.mark.parametrize('scheme', SECRETS)
def test_explain_reads_a_webhook_whatever_its_signature(place, tmp_path, scheme):
    path, (body, headers) = tmp_path / 'bridge.yaml', HOOKS[scheme]
    path.write_text(entry_config('rabbit://127.0.0.1/', hook(scheme, place('key', SECRETS[scheme]))), encoding='utf-8')
    (tmp_path / 'body').write_bytes(body)

    def explain(**more):
        flags = [word for name, text in {**headers, 'Idempotency-Key': 'another', **more}.items() for word in ('--header', f'{name}: {text}')]
        return json.loads(run_program('bridge', 'explain', str(path), '--request', f'POST /{scheme}', *flags, str(tmp_path / 'body')).stdout)

    message = explain()['message']
    assert (message['message_id'], message['type'], message['body']) == (*NAMES[scheme], body.decode())
    form = explain(**{'Content-Type': 'application/x-www-form-urlencoded'})
    assert form['answer']['code'] == 'form' if scheme == 'github' else 'message' in form


# As Slack's manual has it, for "Verifying requests from Slack".
SLACK_TIME_S, SLACK_SECRET = 1531420618, '8f742231b10e8888abcd99yyyzzz85a5'
SLACK = (b'token=xyzz0WbapA4vBCDEFasx0q6G&team_id=T1DC2JH3J&team_domain=testteamnow&channel_id=G8PSS9T3V&channel_name=foobar&user_id=U2CERLKJA&'
         b'user_name=roadrunner&command=%2Fwebhook-collect&text=&response_url=https%3A%2F%2Fhooks.slack.com%2Fcommands%2FT1DC2JH3J%2F397700885554%2F'
         b'96rGlfmibIGlgcZRskXaIFfN&trigger_id=398738663015.47445629121.803a0bc887a14d10d2c447fce8b6703c')


@pytest.mark.long
def test_the_recipe_takes_webhooks_as_other_senders_sign_them(bus, ask, place):
    """By the rules of their manuals, at the time of Slack's example."""
    page = pathlib.Path(__file__).parents[2] / 'docs/guides/webhook-inbox.md'
    block = re.search(r'^## Senders with a signature.*?^```yaml\n(.*?)^```$', page.read_text(encoding='utf-8'), re.MULTILINE | re.DOTALL)[1]
    secrets = {'shopify': 'hush', 'slack': SLACK_SECRET, 'gitlab': SECRETS['standard'], 'meta': 'hush'}
    routes = yaml.safe_load(re.sub('file:/etc/celadon/([a-z]+)', lambda found: place(found[1], secrets.get(found[1], '')), block))['routes']
    clock = WallClock()
    clock.jump(SLACK_TIME_S - int(time.time()))
    bridge, client = ask(bus.url(), *routes, environment=clock.environment)
    body = b'{"event_id": "Ev1", "event": {"type": "app_mention"}, "object_kind": "push", "object": "page"}'
    mac = hmac.new(b'hush', body, 'sha256')
    slack = {'X_Slack_Request_Timestamp': str(SLACK_TIME_S), 'Content_Type': 'application/x-www-form-urlencoded'}
    asked = b'{"type": "url_verification", "challenge": "sesame"}'
    slack_event = hmac.new(SLACK_SECRET.encode(), b'v0:%d:' % SLACK_TIME_S + body, 'sha256').hexdigest()
    hooks = [('/shopify', body, {'X_Shopify_Hmac_SHA256': base64.b64encode(mac.digest()).decode(), 'X_Shopify_Topic': 'orders/create',
                                 'X_Shopify_Webhook_Id': 'hook-17'}, 200, 'hook-17', 'orders/create'),
             ('/slack', SLACK, {**slack, 'X_Slack_Signature': 'v0=a2114d57b48eac39b9ad189dd8316235a7b4a8d21a10bd27519666489c69b503'}, 200, None, None),
             ('/slack', body, {**slack, 'X_Slack_Signature': f'v0={slack_event}'}, 200, 'Ev1', 'app_mention'),
             ('/gitlab', body, sign_standard(body, SLACK_TIME_S), 200, 'x', 'push'),
             ('/meta', body, {'X_Hub_Signature_256': f'sha256={mac.hexdigest()}'}, 200, hashlib.sha256(body).hexdigest()[:32], 'page')]
    for path, signed, headers, status, event_id, event_type in hooks:
        assert [client.send(path, signed, **headers)[0] for _ in range(2)] == [status] * 2, path
        message, duplicate = bus.take('hooks', 2)
        assert (message.body, message.headers['x-sender'], message.properties.get('type')) == (signed, path[1:], event_type)
        ids = {message.properties['message_id'], duplicate.properties['message_id']}
        assert ids == {event_id} if event_id else len(ids) == 2
        assert client.code(path, signed + b' ', **headers) == client.code(path, signed) == (401, 'credentials')
    verified = hmac.new(SLACK_SECRET.encode(), b'v0:%d:' % SLACK_TIME_S + asked, 'sha256').hexdigest()
    assert client.code('/slack', asked, **slack, X_Slack_Signature='v0=00') == (401, 'credentials')
    status, said, fields = client.send('/slack', asked, **slack, X_Slack_Signature=f'v0={verified}')
    assert (status, said, fields['Content-Type'], fields['X-Content-Type-Options']) == (200, b'sesame', 'text/plain', 'nosniff')
    assert client.send('/meta?hub.mode=subscribe&hub.challenge=1158201444&hub.verify_token=a', None, 'GET')[:2] == (200, b'1158201444')
    clock.jump(600)
    assert client.code('/slack', SLACK, **hooks[1][2]) == (401, 'credentials')
    assert bridge.drain() == 0
    assert bus.queue('hooks').ready == 0


@pytest.mark.long
@pytest.mark.parametrize('described, digest, signed', [
    ({'algorithm': 'sha1', 'prefix': 'sha1='}, 'sha1', b''),
    ({'algorithm': 'sha512', 'encoding': 'base64'}, 'sha512', b''),
    ({'prefix': 'HMAC-SHA256 '}, 'sha256', b''),
    ({'signed': '{headers.x-a}.{time}:{body}', 'time': 'ts=', 'prefix': 'h1='}, 'sha256', b'a.%d:')])
def test_a_signature_can_be_described(bus, ask, place, described, digest, signed):
    route = {'name': 'hooks', 'from': {'http': {'path': '/hooks', 'signature': {'header': 'X-Mac', **described, 'secrets': place('one', 'hush')}}},
             'to': {'queue': 'hooks', 'status': 200, 'headers': {'x-mac': '{headers.x-mac}'}}}
    bridge, client = ask(bus.url(), route)
    now = int(time.time())
    mac = hmac.new(b'hush', (signed % now if signed else b'') + b'{}', digest)
    text = base64.b64encode(mac.digest()).decode() if 'encoding' in described else mac.hexdigest()
    header = (f'ts={now};' if signed else '') + described.get('prefix', '') + text
    assert client.send('/hooks', b'{}', X_Mac=header, X_A='a')[0] == 200
    assert client.code('/hooks', b'{ }', X_Mac=header, X_A='a') == (401, 'credentials')
    assert bus.take('hooks', 1)[0].headers['x-mac'] == header  # its reader can check it once more
    assert bridge.drain() == 0


@pytest.mark.sanitized
def test_a_401_names_the_check_that_failed(bus, ask, place):
    signature = {'header': 'X-Mac', 'prefix': 'v1=', 'signed': '{headers.x-id}.{time}.{body}', 'time': 'X-Time', 'id': 'shop-{headers.x-id}',
                 'secrets': place('one', 'hush')}
    bridge, client = ask(bus.url(), {'name': 'hooks', 'from': {'http': {'path': '/hooks', 'signature': signature}}, 'to': {'queue': 'hooks'}},
                         hook('stripe', place('two', 'hush')))

    def send(timestamp, **changes):
        mac = hmac.new(b'hush', f'7.{timestamp}.{{}}'.encode(), 'sha256').hexdigest().upper()
        headers = {'X_Mac': f'v1={mac}', 'X_Time': str(timestamp), 'X_Id': '7', **changes}
        status, answer, _ = client.send('/hooks', b'{}', **{name: value for name, value in headers.items() if value is not None})
        return status, answer.get('detail', answer['id'])

    now = int(time.time())
    assert send(now) == send(now * 1000 + 999) == (202, 'shop-7')
    assert re.fullmatch(r"the signature's timestamp is \d{4} s behind the bridge's clock; the fixed limit is 5 minutes", send((now - 3600) * 1000)[1])
    assert ' s ahead of ' in send(now + 3600)[1]
    assert send(now * 10**6) == (401, "the signature's timestamp is not a number of seconds or milliseconds since 1970")
    assert send(now, X_Mac=None) == (401, 'the request has no X-Mac header')
    assert send(now, X_Time=None) == (401, 'the request has no X-Time header')
    assert send(now, X_Id=None) == (401, 'the request has no x-id header, which the signature covers')
    assert send(now, X_Mac='v2=00') == (401, 'the X-Mac header has no signature that starts with "v1="')
    assert send(now, X_Id='8') == (401, "the signature matches none of the route's secrets")
    assert client.send('/stripe', Stripe_Signature='v1=00')[1]['detail'] == 'the Stripe-Signature header has no timestamp after "t="'
    assert bridge.drain() == 0


def test_a_timestamp_that_is_not_signed_is_refused_also_at_the_start(bus, place, tmp_path):
    path = tmp_path / 'bridge.yaml'
    for signed, is_wrong in (('{time}.{body}', False), ('{headers.x-time}.{body}', False), ('{body}', True)):
        signature = {'header': 'X-Mac', 'time': 'X-Time', 'signed': signed, 'secrets': place('one', 'hush')}
        route = {'name': 'hooks', 'from': {'http': {'path': '/hooks', 'signature': signature}}, 'to': {'queue': 'hooks'}}
        path.write_text(entry_config(bus.url(), route), encoding='utf-8')
        done = run_program('bridge', 'check', str(path))
        assert (done.returncode != 0, '"time" is not signed' in done.stdout + done.stderr) == (is_wrong, is_wrong)
    assert run_program('bridge', str(path)).returncode == done.returncode


@pytest.mark.sanitized
def test_the_type_of_a_webhook_selects_its_queues(bus, ask, place):
    routes = [{**hook('standard', place('key', SECRETS['standard'])), 'name': name, 'to': {'exchange': 'hooks', 'routing_key': key}}
              for name, key in (('last', 'shop.{event_type}'), ('first', '{event_type}.shop'))]
    routes[1]['from']['http']['path'] = '/first'
    bus.bind_queue('invoices', 'hooks', ['shop.invoice.*', '*.shop'])
    bridge, client = ask(bus.url(), *routes)
    paid, created, ping = (b'{"type": "%s"}' % name for name in (b'invoice.paid', b'user.created', b'ping'))
    assert client.send('/standard', paid, **standard(paid))[0] == client.send('/first', ping, **standard(ping))[0] == 202
    assert [message.routing_key for message in bus.take('invoices', 2)] == ['shop.invoice.paid', 'ping.shop']
    assert client.code('/standard', created, **standard(created)) == (404, 'no_queue')
    assert client.code('/first', paid, **standard(paid)) == client.code('/standard', b'{}', **standard(b'{}')) == (400, 'unprocessable')
    assert bridge.drain() == 0


def test_a_sender_that_asks_first_gets_its_answer_and_no_message(bus, ask, tmp_path):
    hooks = {'name': 'hooks', 'from': {'http': {'path': '/hooks', 'challenge': ['validationToken', 'challenge']}}, 'to': {'queue': 'orders'}}
    bridge, client = ask(bus.url(), hooks, ORDERS)
    token = 'Validation: Testing 1+1 <b>'
    status, said, fields = client.send('/hooks?a=b&validationToken=Validation%3A+Testing+1%2B1+%3Cb%3E', b'')
    assert (status, said.decode(), fields['Content-Type'], fields['X-Content-Type-Options']) == (200, token, 'text/plain', 'nosniff')
    assert client.send('/hooks', b'{"challenge": "sesame"}')[:2] == (200, b'sesame')
    assert client.send('/hooks', None, 'HEAD')[:2] == (200, b'')
    assert client.send('/hooks', None, 'OPTIONS', WebHook_Request_Origin='eventgrid.azure.net')[2]['WebHook-Allowed-Origin'] == 'eventgrid.azure.net'
    assert client.code('/hooks?validationToken=a', b'', Origin='http://evil.example') == (403, 'foreign')
    assert client.code('/hooks', None, 'OPTIONS') == client.code('/hooks', None, 'GET') == (405, 'method')
    assert client.code('/hooks?a=b') == client.code('/orders?validationToken=a') == client.code('/hooks?validationToken=%00') == (400, 'unprocessable')
    assert client.send('/hooks', b'{"challenge": 7}')[0] == 202
    assert bridge.drain() == 0
    assert bus.queue('orders').ready == 1


@pytest.mark.parametrize('listen, http, error', [
    ('0.0.0.0', {}, 'other hosts can reach route "orders", but it has no authentication'),
    ('127.0.0.1', {'url': 'https://events.example.com'}, 'other hosts can reach route "orders"'),
    ('127.0.0.1', {'url': 'https://events.example.com/hooks'}, 'has a path; specify only the scheme, host and port'),
    ('127.0.0.1', {'auth': 's3cret'}, '"auth" must be "none", or have exactly one of'),
    ('127.0.0.1', {'auth': {'bearer': 's3cret'}}, 'must not be a literal value'),
    ('127.0.0.1', {'auth': {'bearer': []}}, 'has 0 items'),
])
def test_a_configuration_says_who_may_send(listen, http, error):
    status, said, _ = check_config(entry_config('rabbit://127.0.0.1/', http={'listen': f'{listen}:8090', **http}))
    assert status != 0 and error in said and 's3cret' not in said


def test_a_signature_has_a_secret_of_its_scheme(place):
    def check(**http):
        route = {'name': 'hook', 'from': {'http': {'path': '/hook', **http}}, 'to': {'queue': 'hooks'}}
        return check_config(entry_config('rabbit://127.0.0.1/', route, http={'listen': '0.0.0.0:8090'}))[1]

    plain, key = place('plain', 'secret'), place('key', SECRETS['standard'])
    assert 'is not a Standard Webhooks key' in check(signature={'secrets': plain})
    assert 'remove the "v1," prefix' in check(signature={'secrets': place('shown', f'v1,{SECRETS["standard"]}')})
    assert '"signature" cannot be combined with "auth"' in check(signature={'secrets': key}, auth='none')
    for described, error in (({'scheme': 'github', 'header': 'X-A'}, 'remove one of the two settings'), ({'prefix': 'v0='}, 'needs a "header"'),
                             ({'header': 'a b'}, '"header" is "a b"'), ({'header': 'X-A', 'signed': '{body}.'}, 'must end with {body}'),
                             ({'scheme': 'github', 'id': 'X-Id'}, '"id" has no placeholder'),
                             ({'header': 'X-A', 'type': '{event_type}'}, '{event_type} is not available here'),
                             ({'header': 'X-A', 'signed': '{time}.{body}'}, '{time} is not available here')):
        assert error in check(signature={**described, 'secrets': plain})
    assert check(signature={'secrets': key}) == check(signature={'scheme': 'github', 'secrets': plain}) == check(auth='none') == ''


def test_check_warns_of_secrets_without_tls(place, tmp_path):
    path = tmp_path / 'bridge.yaml'
    for listen, warns in ('0.0.0.0', True), ('127.0.0.1', False):
        path.write_text(entry_config('rabbit://127.0.0.1/', http={'listen': f'{listen}:8090', 'auth': {'bearer': place('one', 'secret')}}), encoding='utf-8')
        done = run_program('bridge', 'check', str(path))
        assert done.returncode == 0 and ('without TLS' in done.stdout) == warns
