# SPDX-License-Identifier: Apache-2.0
"""What a message says when a broker or an API cannot be used: what is wrong, where, and what would be right."""

import http.server
import os
import ssl
import subprocess
import threading

import pytest

from parts import Api, Certificates, WallClock, bridge_config, route, run_program
from parts.certs import KEY
from parts.rabbitmq import PASSWORD

DAYS = 24 * 60 * 60


def without_rights(bus):
    return bus.url(bus.add_user(['.*'] * 3), PASSWORD).removesuffix(bus.name) + '%2F'


def limit(kind, number):
    def prepare(bus):
        bus.set_limit(kind, number)
        return bus.url()

    return prepare


def management(bus):
    return bus.url(port=bus.broker.start_management().rsplit(':', 1)[1])


def stopped(bus):
    bus.broker.evaluate(f'rabbit_vhost_sup_sup:stop_and_delete_vhost(<<"{bus.name}">>)')
    return bus.url()


BROKER = {  # what makes the broker refuse, and returns the URL; how long somebody waits for it; words of why, and of what helps
    'the management API': (management, '3s', 'the AMQP handshake has not started yet', '5672'),
    'TLS is wanted': (lambda bus: bus.url(port=bus.broker.tls_port), '20s', 'the broker requires TLS', 'ssl=true'),
    'no TLS': (lambda bus: bus.url(ssl='true'), '20s', 'TLS with 127.0.0.1 failed', 'the peer does not use TLS on this port'),
    'a vhost that is missing': (lambda bus: bus.url() + '-missing', '20s', '-missing not found', "the URL's path"),
    'a vhost that is stopped': (stopped, '4s', 'is down', 'rabbitmqctl restart_vhost'),
    'no right to a vhost': (without_rights, '20s', 'refused for user', 'set_permissions'),
    'a password': (lambda bus: bus.url(password='x'), '20s', 'Login was refused', 'check user and password'),
    'connections': (limit('max-connections', 1), '4s', 'connection limit (1) is reached', 'set_vhost_limits'),
    'queues': (limit('max-queues', 0), '20s', 'queue limit in vhost', 'raise max-queues'),
}


@pytest.mark.long
@pytest.mark.parametrize('case', BROKER)
def test_what_a_broker_refuses(bus, case):
    prepare, seconds, why, remedy = BROKER[case]
    done = run_program('call', '--url', prepare(bus), '--topic', 'nobody', '--timeout', seconds, 'ask')
    message = done.stderr.splitlines()[-1]
    assert done.returncode in (2, 3) and message.startswith('celadon call: ')
    assert why in message and remedy in message


def test_an_http_server_is_no_broker(api):
    done = run_program('call', '--url', api.url.replace('http', 'rabbit'), '--topic', 'nobody', 'ask')
    assert done.returncode == 3 and 'an HTTP server listens on this port; check the port:' in done.stderr


@pytest.mark.long
def test_another_host_serves_where_one_is_no_broker(bus, api):
    hosts = ','.join(f'celadon:x@127.0.0.1:{api.port}' for _ in range(3))  # they are tried in any order
    done = run_program('notify', '--url', bus.url().replace('rabbit://', f'rabbit://{hosts},'), 'something.happened', '{}')
    assert done.returncode == 0, done.stderr


@pytest.mark.long
def test_a_route_whose_queue_has_no_room_waits_for_it_and_the_others_go_on(bus, api, start_bridge):
    for name in 'ab':
        bus.bind_queue(name, durable=True)
    routes = [route(api.url, name, match=None, **{'from': {'queue': name}}) for name in 'ab']
    start_bridge(bridge_config(bus.url(), routes[0], park={'ladder': ['1s']})).ready().drain()
    limit('max-queues', len(bus.queues()))(bus)
    bridge = start_bridge(bridge_config(bus.url(), *routes, park={'ladder': ['1s']})).ready()
    assert 'or raise max-queues' in bridge.wait_log('BRIDGE-ROUTE-WAITS').text
    limit('max-queues', -1)(bus)
    assert bridge.wait_log('BRIDGE-ROUTE-OPENED').text == 'route=b has started consuming'


# --- TLS ---


@pytest.fixture(scope='module')
def authority(tmp_path_factory):
    return Certificates(tmp_path_factory.mktemp('certificates'))


def beneath(authority, folder):
    """The certificate of an authority beneath that one, and localhost's by it, which is sent alone."""
    def sign(name, issuer, extensions):
        base = os.path.join(folder, name)
        with open(base + '.ext', 'w', encoding='utf-8') as file:
            file.write(extensions)
        subprocess.run(['openssl', 'req', '-newkey', *KEY, '-subj', f'/CN={name}', '-keyout', base + '.key', '-out', base + '.csr'],
                       check=True, capture_output=True)
        subprocess.run(['openssl', 'x509', '-req', '-in', base + '.csr', '-CA', issuer + '.crt', '-CAkey', issuer + '.key', '-CAcreateserial',
                        '-extfile', base + '.ext', '-out', base + '.crt'], check=True, capture_output=True)
        return base

    base = sign('localhost', sign('middle', authority.ca.removesuffix('.crt'), 'basicConstraints=CA:TRUE'), 'subjectAltName=DNS:localhost')
    return base + '.crt', base + '.key'


CERTIFICATES = {  # which certificate the server has, how far the clock is off, and words of what is said
    'no intermediate': (beneath, 0, 'unable to get local issuer certificate, which is /CN=middle: the server must send that certificate too'),
    'expired': (lambda authority, _: authority.server('localhost', -1), 0, "and this machine's clock shows"),
    'a clock that is behind': (lambda authority, _: authority.server('localhost'), -30 * DAYS, 'certificate is not yet valid: it is valid from'),
    'a clock that is ahead': (lambda authority, _: authority.server('localhost'), 30 * DAYS, 'certificate has expired: it is valid until'),
    'another name': (lambda authority, _: authority.server('elsewhere.example'), 0, 'hostname mismatch: it is for DNS:elsewhere.example'),
}


class Answer(http.server.BaseHTTPRequestHandler):
    def do_OPTIONS(self):
        self.send_response(204)
        self.end_headers()


@pytest.mark.parametrize('case', CERTIFICATES)
def test_what_is_wrong_with_a_certificate(authority, tmp_path, case):
    make, seconds, words = CERTIFICATES[case]
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*make(authority, tmp_path))
    clock = WallClock()
    clock.jump(seconds)
    with http.server.HTTPServer(('127.0.0.1', 0), Answer) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f'https://localhost:{server.server_port}/'
        path = tmp_path / 'bridge.yaml'
        path.write_text(bridge_config('memory://', route(url, to={'url': url, 'ca_file': authority.ca})))
        done = run_program('bridge', 'check', '--online', '--quiet', path, environment=clock.environment)
        server.shutdown()
    assert done.returncode == 1 and words in done.stdout


def test_a_proxy_of_the_environment_that_is_not_used(tmp_path):
    environment = {'HTTPS_PROXY': 'http://127.0.0.1:3128'}
    path = tmp_path / 'bridge.yaml'
    for url, is_told in ('https://127.0.0.1:1/', True), ('http://127.0.0.1:1/', False):
        path.write_text(bridge_config('memory://', route(url)))
        wrong = run_program('bridge', 'check', '--online', '--quiet', path, environment=environment).stdout
        assert 'Failed to connect' in wrong and ('; HTTPS_PROXY is not used: ' in wrong) == is_told


def test_an_api_that_wants_tls(tmp_path):
    path = tmp_path / 'bridge.yaml'
    with Api().certify() as api:
        path.write_text(bridge_config('memory://', route(api.https_url.replace('https', 'http'))))
        done = run_program('bridge', 'check', '--online', '--quiet', path)
    assert done.returncode == 1 and 'requires TLS on this port: begin its URL with https://' in done.stdout
