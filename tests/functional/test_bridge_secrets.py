# SPDX-License-Identifier: Apache-2.0
"""Secrets: those that change while the bridge runs, and the path of an API's URL, which is one for many webhooks."""

import base64
import http.server
import json
import os

import pytest

from oracle import notification
from parts import PATIENCE_S, Admin, bridge_config, route, run_program


def mount(folder, number, secret):
    """As Kubernetes does with a Secret: a link to another folder takes the place of the one before."""
    (folder / f'..{number}').mkdir(parents=True)
    (folder / f'..{number}' / 'hook').write_text(secret, encoding='utf-8')
    (folder / '..new').symlink_to(f'..{number}')
    os.rename(folder / '..new', folder / '..data')
    if number == 1:
        (folder / 'hook').symlink_to('..data/hook')


def test_a_secret_that_changes_alone_is_taken_over(bus, api, start_bridge, tmp_path):
    mount(tmp_path, 1, f'{api.url}/old')
    bridge = start_bridge(bridge_config(bus.url(), route('{credential:hook}')), '--watch', environment={'CREDENTIALS_DIRECTORY': str(tmp_path)})
    bridge.ready()
    mount(tmp_path, 2, f'{api.url}/new')
    assert '1 changed' in bridge.wait_log('BRIDGE-RELOADED').text
    bus.publish(notification())
    assert api.requests.wait_for(1)[0].path == '/new'
    assert bridge.drain() == 0


def answer(request):
    """What a webhook may say of its secret: it redirects to the same one elsewhere."""
    return 301, {'Location': f'https://127.0.0.2{request.path}'}


@pytest.mark.long
@pytest.mark.parametrize('place', ['in the file', 'elsewhere'])
def test_nobody_is_shown_the_path_of_an_apis_url(bus, api, start_bridge, tmp_path, place):
    """A literal URL appears only in a dead letter's x-celadon-url, and in the request that `explain` prints."""
    api.respond = answer
    url = f'{api.url}/sesame?key=sesame'
    environment = {'HOOK': url}
    bridge = start_bridge(bridge_config(bus.url(), route(url if place == 'in the file' else '{env:HOOK}', max_attempts=2),
                                        admin={'listen': '127.0.0.1:0'}), environment=environment).ready()
    bus.publish(notification())
    assert 'HTTP 301: redirect to https://127.0.0.2' in bridge.wait_log('BRIDGE-DEAD-LETTER').text
    kept = bus.take('celadon.dead.instances', 1)[0].headers['x-celadon-response-headers']
    assert 'https://127.0.0.2/' in kept and 'sesame' not in kept
    admin = Admin(bridge)
    shown = {path: admin.ask(path).text for path in ('/', '/config', '/status', '/routes', '/routes/instances', '/failures', '/metrics')}
    event = tmp_path / 'event.json'
    event.write_bytes(notification())
    for verb in (['bridge', 'check'], ['bridge', 'check', '--online'], ['bridge', 'doctor'], ['doctor'], ['bridge', 'explain']):
        done = run_program(*verb, bridge.config_path, *[event] * (verb[-1] == 'explain'), environment=environment)
        shown[' '.join(verb)] = done.stdout + done.stderr
    assert bridge.drain() == 0
    shown['log'] = str(bridge.log.items())
    assert 'redirects to https://127.0.0.2 (301)' in shown['bridge check --online']
    assert 'POST ' in shown['bridge explain'] and '"name": "instances"' in shown['/config']
    assert [what for what, text in shown.items() if 'sesame' in text] == ['bridge explain'] * (place == 'in the file')


@pytest.mark.parametrize('bus', ['file'], indirect=True)
@pytest.mark.sanitized
def test_credentials_that_the_api_echoes_reach_no_dead_letter_and_no_log(bus, start_bridge):
    environment = {name: f's3cr3t/{name}' for name in ('TOKEN', 'HEADER', 'PATH_PART', 'QUERY', 'MEMBER')}

    class Echo(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            sent = json.loads(self.rfile.read(int(self.headers['Content-Length'])))
            body = json.dumps([self.path, self.headers['Authorization'], self.headers['X-Shop'], sent['k']]).replace('/', '\\/').encode()
            self.send_response(422)
            self.send_header('Location', f'https://127.0.0.2{self.path}')
            self.send_header('Content-Length', str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with http.server.HTTPServer(('127.0.0.1', 0), Echo) as server:
        to = {'url': f'http://127.0.0.1:{server.server_port}/hooks/{{env:PATH_PART}}?q={{env:QUERY}}', 'auth': {'bearer': 'env:TOKEN'},
              'headers': {'X-Shop': '{event_type} {env:HEADER}'}, 'transform': {'set': {'/k': '{env:MEMBER}'}}}
        bridge = start_bridge(bridge_config(bus.url(), route(None, to=to), admin={'listen': '127.0.0.1:0'}), environment=environment).ready()
        bus.publish(notification())
        server.timeout = PATIENCE_S
        server.handle_request()
    headers = bus.take('celadon.dead.instances', 1)[0].headers
    body = base64.b64decode(headers['x-celadon-response-body']).decode()
    failures = Admin(bridge).ask('/failures').text
    assert bridge.drain() == 0
    assert body.count('***') == 5 and 'hooks' in body and 'HTTP 422' in failures
    assert 's3cr3t' not in f'{headers} {body} {failures} {bridge.log.items()}'


@pytest.mark.long
def test_the_management_api_gets_the_credentials_of_the_first_host_as_the_broker_does(broker, bus):
    """Also where a % stands for itself."""
    user = bus.add_user(['.*'] * 3)
    for step in f'change_password(<<"{user}">>, <<"a@b%c">>, <<"test">>)', f'set_tags(<<"{user}">>, [monitoring], <<"test">>)':
        assert broker.evaluate(f'rabbit_auth_backend_internal:{step}') == 'ok'
    hosts = ','.join(f'{user}:a%40b%c@{host}:{broker.port}' for host in ('127.0.0.1', 'localhost'))
    done = run_program('bridge', 'doctor', '--url', f'rabbit://{hosts}/{bus.name}', '--management', broker.start_management())
    assert 'the management API is reachable' in done.stdout and 'wrong' not in done.stdout


def test_explain_prints_what_comes_from_elsewhere_by_its_name(tmp_path):
    """But the host, which says where events go."""
    to = {'url': 'https://{env:API_HOST}/{env:PLACE}/{json:/order}?code={env:KEY}', 'method': '{env:METHOD}',
          'headers': {'Ocp-Apim-Subscription-Key': '{env:KEY}'}, 'transform': {'set': {'/key': '{env:KEY|b64}'}}}
    (tmp_path / 'bridge.yaml').write_text(bridge_config('rabbit://h/', route(None, match=None, to=to, **{'from': {'queue': 'q'}})), encoding='utf-8')
    (tmp_path / 'event.json').write_text('{"order": 17}', encoding='utf-8')
    environment = {'API_HOST': 'api.example.com', 'PLACE': 'sesame', 'KEY': 'sesame', 'METHOD': 'PUT'}
    lines = run_program('bridge', 'explain', tmp_path / 'bridge.yaml', tmp_path / 'event.json', environment=environment).stdout.splitlines()
    assert lines[1] == '  PUT https://api.example.com/{env:PLACE}/17?code={env:KEY}'
    assert '  Ocp-Apim-Subscription-Key: {env:KEY}' in lines
    assert '  {"order":17,"key":"{env:KEY|b64}"}' in lines
