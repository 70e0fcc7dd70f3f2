# SPDX-License-Identifier: Apache-2.0
"""The ledger of secrets: plant canaries, make ordinary mistakes, and search every output. docs/internals/architecture.md describes the method.

A mistyped password can become a host name, so all programs run in a sandbox. Canaries.plant() explains the placeholders of the tables."""

import base64
import contextlib
import functools
import http.client
import json
import os
import re
import signal
import socket
import tempfile
from pathlib import Path
from urllib.parse import quote

import pytest

from parts import PATIENCE_S, Feed, poll, program
from parts.canaries import ALPHABETS, KINDS, Canaries, readings
from parts.echo_server import STYLES, EchoHandler
from parts.python_service import FOLDER, PYTHON
from parts.rabbitmq import PASSWORD, USER
from parts.sandbox import Sandbox

pytestmark = pytest.mark.long

SEEDS = os.environ.get('CELADON_CANARY_SEEDS', '1').split()  # fixed, because a rare canary is indistinguishable from a name
API_PORT, ADMIN_PORT, INBOUND_PORT = 8000, 9000, 9001
API = f'http://127.0.0.1:{API_PORT}'
URL = 'amqp://shop:<secret>@127.0.0.1/'


@pytest.fixture
def sandbox(tmp_path):
    with Sandbox(tmp_path) as sandbox:
        sandbox.environment.update(CELADON_URL=f'bus://{tmp_path}/bus.db', CREDENTIALS_DIRECTORY=str(tmp_path), PYTHONPATH=built('python'))
        yield sandbox


@pytest.fixture(params=SEEDS, ids='seed {}'.format)
def canaries(request, sandbox):
    return Canaries(sandbox, f'{request.param} {request.node.name}')


def built(path):
    return str(Path(program()).resolve().parent / path)


def start(sandbox, *arguments, **variables):
    return sandbox.start(built('celadon'), *arguments, **variables)


def celadon(sandbox, *arguments, until=None):
    return start(sandbox, *arguments).output(until)


def start_with_defaults(sandbox, defaults, *arguments):
    folder = tempfile.mkdtemp(dir=sandbox.folder)
    write(sandbox, defaults, f'{folder}/celadon/config.yaml')
    return start(sandbox, *arguments, CELADON_URL='', XDG_CONFIG_HOME=folder)


def write(sandbox, text, name='bridge.yaml'):
    (sandbox.folder / name).parent.mkdir(parents=True, exist_ok=True)
    (sandbox.folder / name).write_text(text, encoding='utf-8')
    return name


def run_probe(sandbox, mode, arguments):
    output = sandbox.start(*PYTHON, str(FOLDER / 'secret_probe.py'), mode, *arguments).output()
    assert 'the probe has finished' in output
    return output


def assert_no_leak(canaries, programs=()):
    """`programs` run concurrently, because `doctor` waits 10 s for a broker that is down."""
    for started in programs:
        canaries.search(started.output())
    if canaries.leaks:
        pytest.fail('\n'.join(f'LEAK of {canary}\n    {line[:400]}' for canary, line in canaries.leaks.items()), pytrace=False)


# --- The ledger's own tools --------------------------------------------------------------------

def test_the_sandbox_has_only_its_own_loopback_interface_and_sends_no_dns_query(sandbox):
    routes = sandbox.start('sh', '-c', 'tail -n +2 /proc/net/route; grep -sv " lo$" /proc/net/ipv6_route').output()
    assert routes == ''
    with socket.create_server(('127.0.0.1', 0)) as outside, pytest.raises(ConnectionRefusedError):
        sandbox.call(socket.create_connection, outside.getsockname())
    with sandbox.call(socket.socket, type=socket.SOCK_DGRAM) as name_server:
        name_server.bind(('127.0.0.1', 53))
        assert 'resolve' in celadon(sandbox, 'listen', '--url', 'amqp://broker.invalid/', until='resolve')
        with pytest.raises(BlockingIOError):
            name_server.recv(512, socket.MSG_DONTWAIT)


def test_the_search_finds_a_piece_of_a_canary_in_each_encoding(canaries):
    for secret in canaries.fill(['<secret>'], len(KINDS)):
        piece = secret[3:16]
        for text in piece, quote(piece), json.dumps(json.dumps(piece)), 'x' + base64.b64encode(piece.encode()).decode():
            assert canaries.find(f'refused: {text}') == {f'{secret} in <secret>'}


# --- Broker URLs -------------------------------------------------------------------------------

BROKER_URLS = [
    # valid, unless the password needs escapes
    URL,
    'amqp://shop:<encoded>@127.0.0.1:1/',
    'amqp://shop:{file:<name>}@127.0.0.1/',
    'amqp://shop:{env:<name>}@127.0.0.1/',
    # pasted with other text
    f'"{URL}"',
    f'URL={URL}',
    URL + URL,
    f'{URL};{URL}',
    f'amqp://{USER}:{PASSWORD}@127.0.0.1/shop:<encoded>@127.0.0.1',  # RabbitMQ repeats the unknown virtual host
    # a separator is missing or misplaced
    'amqp://shop:<encoded>',
    'amqp://shop:<encoded>%40127.0.0.1:5672/',
    'amqp://shop@<encoded>:127.0.0.1/',
    'amqp://127.0.0.1@shop:<encoded>/',
    'amqp:/shop:<secret>@127.0.0.1/',
    'shop:<secret>@127.0.0.1',
    # the syntax of other clients
    'amqp://shop@127.0.0.1/?password=<secret>',
    'host=127.0.0.1;username=shop;password=<secret>',
]


@pytest.fixture
def broker_urls(sandbox, canaries, broker):
    """With two separators, a part of an unescaped password becomes a host."""
    sandbox.forward(5672, broker.port)
    word = lambda: 'X' + canaries.invent('hex')[:8]
    split_passwords = [word() + first + word() + second + word() for first, second in ('@/', '@,', '@?', ',@', '/@', '#@')]
    return canaries.fill(BROKER_URLS) + [canaries.plant(URL, password) for password in split_passwords]


def test_broker_urls_in_flags_variables_and_the_defaults_file(sandbox, canaries, broker_urls):
    programs = [start(sandbox, 'doctor', '--url', url) for url in broker_urls]
    programs += [start(sandbox, 'bus', 'ls', CELADON_URL=url) for url in broker_urls]
    programs += [start_with_defaults(sandbox, f'url: {json.dumps(url, ensure_ascii=False)}', 'bus', 'ls') for url in broker_urls]
    assert_no_leak(canaries, programs)


def test_broker_urls_in_a_bridge_and_in_a_c_worker(sandbox, canaries, broker_urls):
    for url in broker_urls:
        config = {'transport': url, 'routes': [{'name': 'jobs', 'from': {'queue': 'jobs'}, 'to': {'url': API}}]}
        canaries.search(celadon(sandbox, 'bridge', write(sandbox, json.dumps(config, ensure_ascii=False)), until='TRANSPORT-DOWN'))
        canaries.search(sandbox.start(built('tests/worker_probe'), url, '.', '{"queue": "jobs"}').output(until='TRANSPORT-DOWN'))
    assert_no_leak(canaries)


def test_broker_urls_in_the_status_of_a_bridge(sandbox, canaries, broker_urls):
    pages = []
    for url in broker_urls:
        config = {'transport': url, 'admin': {'listen': f'127.0.0.1:{ADMIN_PORT}'},
                  'routes': [{'name': 'jobs', 'from': {'queue': 'jobs'}, 'to': {'url': API}}]}
        bridge = start(sandbox, 'bridge', write(sandbox, json.dumps(config, ensure_ascii=False)))
        with contextlib.suppress(AssertionError, ConnectionError):  # the bridge has refused the URL or the login, and has exited
            bridge.wait_for('TRANSPORT-DOWN')
            pages.append(sandbox.call(fetch, ADMIN_PORT, 'GET', '/status'))
        bridge.kill()
    assert any('not connected to RabbitMQ since' in page for page in pages)
    canaries.search('\n'.join(pages))
    assert_no_leak(canaries)


def test_a_private_key_in_the_place_of_its_path(sandbox, canaries):
    write(sandbox, canaries.plant('-----BEGIN PRIVATE KEY-----\n<secret>\n-----END PRIVATE KEY-----', canaries.invent('base64')), 'key')
    for option in 'ssl_key_file', 'ssl_cert_file':
        config = CONFIG_START.replace('memory://', f'amqps://127.0.0.1/?{option}={{credential:key}}')
        output = celadon(sandbox, 'bridge', write(sandbox, config), until='TRANSPORT-DOWN')
        canaries.search(output)
        assert "set the option to the file's path" in output
    assert_no_leak(canaries)


@pytest.mark.parametrize('interface', ['aio', 'driver'])
def test_broker_urls_in_python(sandbox, canaries, broker_urls, interface):
    if interface == 'driver':  # of the password "a@b?c", oslo.messaging passes on only "a@b", which ends in a valid host
        broker_urls = [url for url in broker_urls if not re.search('@[^/]*[?#].*@', url)]
    output = run_probe(sandbox, interface, broker_urls)
    assert 'ACCESS_REFUSED' in output
    canaries.search(output)
    assert_no_leak(canaries)


# --- Command lines and files -------------------------------------------------------------------

COMMAND_LINES = [
    ['doctor', f'-url={URL}'],
    ['doctor', '-url=shop:<secret>@127.0.0.1'],
    ['doctor', f'--uri={URL}'],
    ['doctor', '--password=<secret>'],
    ['doctor', '--user=shop:<secret>'],
    ['doctor', '--admin', 'http://ops:<secret>@127.0.0.1'],
    ['doctor', '--management', 'http://ops:<secret>@127.0.0.1:1'],
    ['doctor', '--management', 'ops:<secret>'],
    ['bridge', 'check', '<name>'],
    ['bridge', 'explain', f'--route={URL}', 'bridge.yaml', '{}'],
    ['cast', '--url', 'memory://', '--topic', 'agent', 'start', '--context', "{'auth_token': '<secret>'}"],
    ['cast', '--url', 'memory://', '--topic', 'agent', 'start', '--context', '{"auth_token": "<secret>"'],
    ['cast', '--url', 'memory://', '--topic', 'agent', 'start', '--context', '{auth_token:<secret>}'],
]
CONFIG_START = f'''transport: "memory://"
routes:
- name: jobs
  from: {{binding: {{exchange: shop, keys: [paid], queue: jobs, declare_exchange: true}}}}
  to:
    url: {API}
    '''
SETTINGS = [
    # a secret instead of a reference
    'auth: {bearer: "<secret>"}',
    'auth: {bearer: "{env:<name>}"}',
    'auth: {basic: {username: shop, password: "<secret>"}}',
    'signature: {secrets: "whsec_<secret>"}',
    'tls: {client_key: "{env:<name>}"}',
    # a shell has expanded the reference's name
    'auth: {bearer: "env:<secret>"}',
    'auth: {bearer: "file:<secret>"}',
    'auth: {bearer: "credential:<secret>"}',
    # a secret in another place or format
    'auth: "Bearer <secret>"',
    'password: "<secret>"',
    'headers: {Authorization: "Bearer <secret>"}',
    'headers: {X-Functions-Key: "<secret>"}',
    'proxy: {url: "http://shop:<secret>@127.0.0.1:1"}',
    'signature: {secrets: "env:<name>"}',
]
TEMPLATE_SETTINGS = ['headers: {X-Shop: "{env:<secret>}"}', 'transform: {set: {/pin: "{env:<secret>}"}}']
DEFAULTS = [f'url: "{URL}"', 'management: "ops:<secret>"', 'password: "<secret>"']


def with_typos(settings):
    """Each setting as written, and with each mistake around its quoted value."""
    forms = '{}: "{}"{}', '{}: {}{}', '{}: "{}{}', '{}:{}{}', '{} {}{}', '{}={}{}', '  {}: "{}"{}', '{}s: "{}"{}'
    return [form.format(*re.fullmatch('(.*): "(.*)"(.*)', setting).groups()) for setting in settings for form in forms]


def commands_of(verb):
    yield verb['name'].split()
    for child in verb['verbs']:
        yield from commands_of(child)


def test_a_url_without_its_flag_in_each_command(sandbox, canaries):
    for command in commands_of(json.loads(celadon(sandbox, 'help', '--json'))):
        if command not in (['man'], ['notify']):  # a URL is a valid folder, and a valid event type
            short, long = canaries.fill([URL, URL + 'v' * 200], times=1)
            canaries.search(celadon(sandbox, *command, short) + '\n' + celadon(sandbox, *command, long, '{}'))
    assert_no_leak(canaries)


def test_mistyped_flags(sandbox, canaries, bus):
    sandbox.forward(5672, bus.broker.port)
    sandbox.environment['CELADON_URL'] = bus.url(port=5672)
    write(sandbox, CONFIG_START)
    lines = canaries.fill(['\t'.join(words) for words in COMMAND_LINES])
    assert_no_leak(canaries, [start(sandbox, *line.split('\t')) for line in lines])


def test_mistyped_settings(sandbox, canaries):
    for setting in canaries.fill(with_typos(SETTINGS), times=1) + canaries.fill(TEMPLATE_SETTINGS, kinds=['hex', 'base64']):
        canaries.search(celadon(sandbox, 'bridge', 'explain', write(sandbox, CONFIG_START + setting), '{}'))
    assert_no_leak(canaries)


def test_mistyped_settings_in_a_reload(sandbox, canaries):
    valid = f'admin: {{listen: "127.0.0.1:{ADMIN_PORT}"}}\nlog: {{format: json, level: debug}}\n{CONFIG_START}'
    bridge = start(sandbox, 'bridge', write(sandbox, valid))
    bridge.wait_for('BRIDGE-READY')
    for setting in canaries.fill(SETTINGS, times=1):
        known = len(bridge.lines)
        write(sandbox, valid + setting)
        bridge.process.send_signal(signal.SIGHUP)
        bridge.lines.first(re.compile('"BRIDGE-RELOAD(ED|-FAILED)"').search, known, what='the end of the reload')
        for page in '/readyz', '/status', '/config':
            canaries.search(sandbox.call(fetch, ADMIN_PORT, 'GET', page))
    bridge.process.terminate()
    assert 'must not be a literal value' in bridge.output()
    canaries.search(bridge.output())
    assert_no_leak(canaries)


def test_a_mistyped_defaults_file(sandbox, canaries):
    files = canaries.fill([f'{line}\ntimeout: 1s\n' for line in with_typos(DEFAULTS)], times=1)
    assert_no_leak(canaries, [start_with_defaults(sandbox, text, 'doctor', '--url', 'memory://') for text in files])


# --- A correct configuration, and peers that echo ----------------------------------------------

TARGETS = [
    'url: "<api>", auth: {bearer: "file:<name>"}',
    'url: "<api>", auth: {basic: {username: shop, password: "env:<name>"}}',
    'url: "<api>", auth: {header: {name: X-Shop, value: "credential:<name>"}}',
    'url: "<api>", headers: {X-Shop: "{env:<name>}"}',
    'url: "<api>?code={env:<name>}"',
    'url: "<api>?key=<encoded>"',
    'url: "<api>/{env:<name>_ENCODED}"',
    'url: "<api>", transform: {set: {/pin: "{env:<name>}"}}',
    'url: "<api>", proxy: {url: "' + API + '", auth: {basic: {username: shop, password: "env:<name>"}}}',
]
LOGINS = [
    'url: "<api>", auth: {oauth2: {token_url: "<api>", client_id: shop, client_secret: "env:<name>"}}',
    'url: "<api>", auth: {oauth2: {token_url: "<api>", client_id: shop, client_secret: "env:<name>", client_auth: post}}',
    'url: "<api>", auth: {keystone: {auth_url: "<api>", username: shop, password: "env:<name>", project_name: shop}}',
]
GUARDS = ['auth: {bearer: "env:<name>"}', 'auth: {query: {name: code, value: "env:<name>"}}', 'signature: {scheme: github, secrets: "env:<name>"}']
ADMIN_PAGES = '/', '/readyz', '/metrics', '/status', '/routes', '/config', '/failures', '/failed-events', '/events/order-17'
TRACEPARENT = f'00-{1:032}-{1:016}-01'


def fetch(port, method, path, body=None, **headers):
    with contextlib.closing(http.client.HTTPConnection('127.0.0.1', port, timeout=PATIENCE_S)) as connection:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return f'{response.headers}{response.read().decode()}'


class EchoSite:
    """A bridge whose peers all echo. publish() sends one event to all routes."""

    def __init__(self, sandbox, canaries, log_format):
        self.sandbox, self.canaries, self.log_format = sandbox, canaries, log_format
        self.requests = Feed('requests')
        self.collector_header, = canaries.fill(['X-Shop: "env:<name>"'], times=1)
        sandbox.serve(API_PORT, functools.partial(EchoHandler, self.requests))

    def configure(self, targets, guards=()):
        lines = [f'transport: "{self.sandbox.environment["CELADON_URL"]}"',
                 f'admin: {{listen: "127.0.0.1:{ADMIN_PORT}"}}',
                 f'http: {{listen: "127.0.0.1:{INBOUND_PORT}"}}' if guards else '',
                 f'log: {{level: debug, outcomes: all, format: {self.log_format}}}',
                 f'tracing: {{endpoint: "{API}/json", headers: {{{self.collector_header}}}}}',
                 'drain: 100ms',
                 'routes:']
        lines += [f'- {{name: out{number}, from: {{binding: {{exchange: shop, keys: [paid], queue: out{number}, declare_exchange: true}}}}, '
                  f'max_attempts: 1, status: {{301: reject}}, dead_letter: {{queue: dead}}, to: {{{target}}}}}' for number, target in enumerate(targets)]
        lines += [f'- {{name: in{number}, from: {{http: {{path: /{number}, {guard}}}}}, to: {{queue: out0}}}}' for number, guard in enumerate(guards)]
        write(self.sandbox, '\n'.join(lines))

    def start(self):
        self.bridge = start(self.sandbox, 'bridge', 'bridge.yaml')
        self.bridge.wait_for('BRIDGE-READY')

    def publish(self, **members):
        self.event = json.dumps({'event_type': 'paid', '_unique_id': 'order-17', 'payload': {}, **members})
        message = {'routing_key': 'paid', 'content_type': 'application/json', 'headers': {'traceparent': TRACEPARENT}, 'body': self.event}
        celadon(self.sandbox, 'bus', 'publish', '--exchange', 'shop', '--lines', 'paid', write(self.sandbox, json.dumps(message), 'event.json'))

    def wait_for_log(self, log_id, count):
        poll(lambda: sum(log_id in line for line in self.bridge.lines.items()) >= count, f'{count} times {log_id}')

    def search_outputs(self):
        for page in ADMIN_PAGES:
            self.canaries.search(self.sandbox.call(fetch, ADMIN_PORT, 'GET', page))
        for command in 'doctor', 'top', 'bridge check --online', 'bridge definitions', 'bridge dead-letters show':
            self.canaries.search(celadon(self.sandbox, *command.split(), 'bridge.yaml'))
        self.canaries.search(celadon(self.sandbox, 'bridge', 'where', 'bridge.yaml', 'order-17'))
        self.canaries.search(celadon(self.sandbox, 'bridge', 'explain', 'bridge.yaml', self.event))
        self.requests.first(lambda request: 'resourceSpans' in request, what='spans')
        self.bridge.process.terminate()
        self.canaries.search(self.bridge.output())
        self.canaries.search('\n'.join(request.partition('resourceSpans')[2] for request in self.requests.items()))


@pytest.mark.parametrize('log_format, styles', [('text', STYLES[::2]), ('json', STYLES[1::2])], ids=['text', 'json'])
def test_echoes_of_apis_proxies_and_token_issuers(sandbox, canaries, log_format, styles):
    rows = [(target.replace('<api>', f'{API}/{style}'), canaries.invent(kind))
            for target in TARGETS + LOGINS for style, kind in zip(styles, canaries.random.sample(KINDS, len(styles)))]
    site = EchoSite(sandbox, canaries, log_format)
    site.configure([canaries.plant(target, secret) for target, secret in rows])
    site.start()
    site.publish()
    site.wait_for_log('BRIDGE-AUTH-NOT-RENEWED', len(LOGINS) * len(styles))
    site.wait_for_log('BRIDGE-DEAD-LETTER', len(TARGETS) * len(styles))
    received = '\n'.join(readings('\n'.join(site.requests.items())))
    assert [target for target, secret in rows if secret not in received] == []
    site.search_outputs()
    canaries.search(celadon(sandbox, 'bridge', 'dead-letters', 'export', 'bridge.yaml'))
    assert_no_leak(canaries)


def test_the_echo_of_a_secret_that_contains_another_variables_value(sandbox, canaries):
    tenant = sandbox.environment['TENANT'] = canaries.plant('<secret>', canaries.invent('hex'))
    headers = 'X-Shop: "{env:<name>}"', 'X-Tenant: "{env:TENANT}"'
    site = EchoSite(sandbox, canaries, 'text')
    site.configure([canaries.plant(f'url: "{API}/json", headers: {{{", ".join(order)}}}', f'sk_{tenant}_' + canaries.invent('hex'))
                    for order in (headers, headers[::-1])])
    site.start()
    site.publish()
    site.wait_for_log('BRIDGE-DEAD-LETTER', 2)
    site.bridge.kill()
    assert_no_leak(canaries, [site.bridge])


def test_echoes_of_secrets_that_a_reload_has_rotated(sandbox, canaries):
    signing_key = lambda: 'whsec_' + canaries.invent('base64')
    token = lambda: canaries.invent('hex')
    rows = [(f'url: "{API}/json/{{file:<name>}}"', token),
            (f'url: "{API}/json", signature: {{secrets: "file:<name>"}}', signing_key),
            (f'url: "{API}/json", proxy: {{url: "{API}", auth: {{basic: {{username: shop, password: "file:<name>"}}}}}}', token)]
    targets = [canaries.plant(target, invent()) for target, invent in rows]
    site = EchoSite(sandbox, canaries, 'text')
    site.configure(targets)
    site.start()
    site.publish()
    site.wait_for_log('BRIDGE-DEAD-LETTER', len(rows))
    for target, (_, invent) in zip(targets, rows):
        write(sandbox, canaries.plant('<secret>', invent()), re.search(r'file:(\w+)', target)[1])
    site.bridge.process.send_signal(signal.SIGHUP)
    site.bridge.wait_for('BRIDGE-RELOADED')
    site.publish(_unique_id='order-18')
    site.wait_for_log('BRIDGE-DEAD-LETTER', 2 * len(rows))
    site.search_outputs()
    assert_no_leak(canaries)


def test_inbound_credentials_context_tokens_and_an_api_that_is_down(sandbox, canaries):
    secrets = [canaries.invent(canaries.random.choice(KINDS)) for _ in GUARDS]
    unreachable = canaries.fill([target.replace('<api>', 'http://127.0.0.1:1/down') for target in TARGETS + LOGINS], times=1)
    site = EchoSite(sandbox, canaries, 'text')
    site.configure([f'url: "{API}/json", transform: {{jq: "error(tojson)"}}', *unreachable], list(map(canaries.plant, GUARDS, secrets)))
    site.start()
    tail = start(sandbox, 'bridge', 'tail', '--count', '1', 'bridge.yaml')
    tail.wait_for('listening')
    site.publish(_context_auth_token=canaries.plant('<secret>', canaries.invent('base64')))
    assert 'order-17' in tail.output()
    canaries.search(tail.output())
    for path in range(len(GUARDS) + 1):  # each secret at each route, and at an unknown path
        for secret in secrets:
            canaries.search(sandbox.call(fetch, INBOUND_PORT, 'POST', f'/{path}?code={quote(secret, safe="")}', '{}',
                                         Authorization=f'Bearer {secret}'.encode(), traceparent=TRACEPARENT))
    site.wait_for_log('BRIDGE-AUTH-NOT-RENEWED', len(LOGINS))
    site.bridge.wait_for('unprocessable')
    site.search_outputs()
    assert_no_leak(canaries)


# --- A program's exceptions --------------------------------------------------------------------

def test_urls_in_the_exceptions_of_a_python_worker(sandbox, canaries):
    kinds = list(ALPHABETS)  # without passphrases: in an exception's text, a URL ends at a space
    texts = canaries.fill(['cannot reach postgres://shop:<secret>@db/shop', '{"url":"redis://:<secret>@cache:6379"}'], len(kinds), kinds)
    log = run_probe(sandbox, 'worker', texts)
    dead_letters = celadon(sandbox, 'bridge', 'dead-letters', 'export', '--queue', 'jobs.dead')
    assert log.count('direct cause') == dead_letters.count('ConnectionError') == len(texts)
    canaries.search(log)
    canaries.search(dead_letters)
    assert_no_leak(canaries)
