# SPDX-License-Identifier: Apache-2.0
"""An API behind https: what its certificate does not prove is not sent there, and the events are kept."""

import http.server
import ssl
import subprocess
import threading

import pytest

from oracle import notification
from parts import Api, Certificates, bridge_config, lasting_queues, poll, program, route, run_program

DEAD = 'celadon.dead.instances'


@pytest.fixture
def api():
    with Api().certify('localhost') as api:
        yield api


def https_route(api, ca_file, **settings):
    target = {'url': api.https_url, 'timeout': '30s'}
    if ca_file:
        target['ca_file'] = ca_file
    return route(api.https_url, to=target, **settings)


@pytest.mark.sanitized
def test_events_are_delivered_to_the_name_that_the_certificate_proves(bus, api, start_bridge):
    bridge = start_bridge(bridge_config(bus.url(), https_route(api, api.certificates.ca))).ready()
    bus.publish(notification(1), notification(2))

    api.requests.wait_for(2)
    assert bridge.drain() == 0
    assert sorted(request.key for request in api.requests.items()) == ['id-1', 'id-2']
    assert {request.body for request in api.requests.items()} == {notification(1), notification(2)}
    assert bridge.lines('BRIDGE-ROUTE-FAILING') == []
    assert bus.queue('celadon')[:2] == (0, 0)


@pytest.mark.long
@pytest.mark.sanitized
@pytest.mark.parametrize('case, why', [
    pytest.param('another-name', "the certificate of localhost is refused: hostname mismatch",
                 id='another-name'),
    pytest.param('another-authority', 'the certificate of localhost is refused: ', id='another-authority'),
    pytest.param('system-store', 'the certificate of localhost is refused: unable to get local issuer certificate', id='system-store'),
])
def test_an_event_for_an_unproven_api_is_kept_and_the_log_says_why(
        bus, api, start_bridge, tmp_path, case, why):
    ca_file = api.certificates.ca
    if case == 'another-name':
        api.stop()
        api.certify('elsewhere.example').start()
    elif case == 'another-authority':
        ca_file = Certificates(tmp_path).ca
    else:
        ca_file = None
    bridge = start_bridge(bridge_config(bus.url(), https_route(api, ca_file, max_attempts=1))).ready()
    bus.publish(notification())

    failing = bridge.wait_log('BRIDGE-ROUTE-FAILING')
    assert failing.level == 'WARN' and why in failing.text
    assert bridge.drain() == 0
    assert len(bridge.lines('BRIDGE-ROUTE-FAILING')) == 1
    assert len(api.requests) == 0
    assert bus.queue('celadon')[:2] == (1, 0)
    assert bus.queue(DEAD).ready == 0


@pytest.mark.skipif(subprocess.run(['unshare', '--mount', 'true'], check=False).returncode != 0, reason='no mounts can be made here')
def test_without_a_ca_file_the_systems_authorities_count(api, tmp_path):
    """The program sees a file of the system's that has ours."""
    config = tmp_path / 'bridge.yaml'
    config.write_text(bridge_config(f'bus://{tmp_path}/bus.db', https_route(api, None)))
    command = 'mount --bind "$0" /etc/ssl/certs/ca-certificates.crt && exec "$@"'
    done = subprocess.run(['unshare', '--mount', 'sh', '-c', command, api.certificates.ca, program(), 'bridge', 'check', '--online', config],
                          stdout=subprocess.PIPE, text=True, check=False)
    assert done.returncode == 0, done.stdout
    assert f'{api.https_url} is reachable' in done.stdout


@pytest.mark.sanitized
def test_an_event_waits_until_the_api_shows_the_right_certificate(bus, api, start_bridge):
    api.stop()
    api.certify('elsewhere.example').start()
    bridge = start_bridge(bridge_config(
        bus.url(), https_route(api, api.certificates.ca, max_attempts=1000))).ready()
    bus.publish(notification())
    bridge.wait_log('BRIDGE-ROUTE-FAILING')
    assert bus.queue('celadon')[:2] == (0, 1)
    assert len(api.requests) == 0

    api.stop()
    api.certify('localhost').start()
    assert api.requests.get(0).body == notification()
    bridge.wait_log('BRIDGE-ROUTE-RECOVERED')
    assert bridge.drain() == 0
    assert len(api.requests) == 1
    assert bus.queue('celadon')[:2] == (0, 0)
    assert bus.queue(DEAD).ready == 0


def test_ssl_cert_file_is_not_trusted_for_an_api_or_an_issuer_and_the_error_has_the_remedy(api, tmp_path):
    def check(**settings):
        (tmp_path / 'bridge.yaml').write_text(bridge_config('memory://', route(api.https_url, to={'url': api.https_url, **settings})))
        return run_program('bridge', 'check', '--online', tmp_path / 'bridge.yaml', environment={'SSL_CERT_FILE': str(api.certificates.ca)}).stdout

    remedy = 'set ca_file: "{env:SSL_CERT_FILE}" in "tls"'
    assert remedy in check()
    assert remedy in check(auth={'oauth2': {'token_url': api.https_url, 'client_id': 'bridge', 'client_secret': 'env:SSL_CERT_FILE'}})
    assert f'{api.https_url} is reachable' in check(tls={'ca_file': '{env:SSL_CERT_FILE}'})


def test_a_batch_is_sent_once_to_a_server_that_ends_each_response_without_close_notify(bus, start_bridge, tmp_path):
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            bodies.append(self.rfile.read(int(self.headers['Content-Length'])))
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b'stored')

    bodies, certificates, tls = [], Certificates(tmp_path), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*certificates.server('localhost'))
    with http.server.HTTPServer(('127.0.0.1', 0), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.handle_request, daemon=True).start()
        url = f'https://localhost:{server.server_port}'
        bridge = start_bridge(bridge_config(bus.url(), route(url, to={'url': url, 'ca_file': certificates.ca}, batch={'count': 2}))).ready()
        bus.publish(notification(1))
        poll(lambda: bodies and bus.queue('celadon')[:2] == (0, 0), 'the acknowledgement')
        assert bridge.drain() == 0
    assert not bridge.lines('BRIDGE-ROUTE-FAILING') and not any(queue.ready for queue in lasting_queues(bus).values())
