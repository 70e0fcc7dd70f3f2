# SPDX-License-Identifier: Apache-2.0
"""APIs that ask for the client certificate after they have read the path. lib/net/tls_renegotiation_test.c tests the limits."""

import json
import pathlib
import socket

import pytest

from parts import Certificates, bridge_config, poll, process

pytestmark = [pytest.mark.long, pytest.mark.sanitized]

MODULES = 'mpm_event', 'authz_core', 'ssl', 'headers', 'proxy', 'proxy_http'
APACHE = '''
ServerName localhost
Listen 127.0.0.1:{port}
PidFile pid
DefaultRuntimeDir .
ErrorLog error.log
User nobody
Group nogroup
StartServers 1
SSLEngine on
SSLProtocol {protocol}
SSLCertificateFile {certificate}
SSLCertificateKeyFile {key}
SSLCACertificateFile {ca}
RequestHeader set X-Subject "expr=%{{SSL_CLIENT_S_DN}}"
ProxyPass / {api}/ disablereuse=on
<Location /required>
    SSLVerifyClient require
</Location>
<Location /optional>
    SSLVerifyClient optional
</Location>
'''


@pytest.fixture(scope='module')
def certificates():
    return Certificates(process.make_folder())


def is_listening(port):
    with socket.socket() as client:
        return client.connect_ex(('127.0.0.1', port)) == 0


@pytest.fixture(params=['TLSv1.3', 'TLSv1.2'])
def apache_url(request, certificates, api):
    folder, port = pathlib.Path(process.make_folder()), process.free_port()
    certificate, key = certificates.server('localhost')
    (folder / 'conf').write_text(
        ''.join(f'LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so\n' for name in MODULES) +
        APACHE.format(port=port, protocol=request.param, certificate=certificate, key=key, ca=certificates.ca, api=api.url))
    server = process.spawn(['/usr/sbin/apache2', '-d', folder, '-f', 'conf', '-DFOREGROUND'])
    poll(lambda: is_listening(port), 'Apache')
    yield f'https://localhost:{port}'
    process.end(server)
    print((folder / 'error.log').read_text())


def filled_route(bus, name, url, certificates, client, bodies, **settings):
    """A route whose queue has these events. `client` is a certificate with its key, or empty."""
    bus.bind_queue(name, keys=[name], durable=True)
    bus.publish(*bodies, key=name)
    tls = {'ca_file': certificates.ca, **dict(zip(('client_certificate', 'client_key'), client))}
    return {'name': name, 'from': {'queue': name}, 'to': {'url': url, 'tls': tls, 'timeout': '2m'}, **settings}


def test_apache_gets_the_certificate_for_a_location(bus, api, apache_url, certificates, start_bridge):
    bodies = [json.dumps([number, 'x' * 10000 * number]).encode() for number in range(10)]
    client = certificates.client('bridge')
    clients = {'/required/a': client, '/optional/b': client, '/optional/c': ()}
    routes = [filled_route(bus, path[-1], apache_url + path, certificates, files, bodies, concurrency=2) for path, files in clients.items()]
    bridge = start_bridge(bridge_config(bus.url(), *routes), services=False).ready()
    api.answered.wait_for(len(clients) * len(bodies))
    assert bridge.drain() == 0
    seen = [(request.path, request.body, request.headers.get('x-subject', ''), request.headers['x-celadon-attempt'])
            for request in api.answered.items()]
    assert sorted(seen) == sorted((path, body, 'CN=bridge' if files else '', '1') for path, files in clients.items() for body in bodies)


def test_a_late_refusal_of_the_certificate_keeps_the_event(bus, api, apache_url, certificates, start_bridge, tmp_path):
    untrusted = Certificates(tmp_path).client('untrusted')
    clients = {'missing': (), 'expired': certificates.client('bridge', days=-1), 'untrusted': untrusted}
    routes = [filled_route(bus, name, f'{apache_url}/required', certificates, files, [b'{}'], on_ambiguous='reject')
              for name, files in clients.items()]
    bridge = start_bridge(bridge_config(bus.url(), *routes), services=False).ready()
    for name in clients:
        bridge.log.first(lambda line: f'route={name} ' in line.text and 'TLS with localhost failed' in line.text, what='the refusal')
    assert bridge.drain() == 0
    assert not api.requests.items() and not bridge.lines('BRIDGE-DEAD-LETTER')
    poll(lambda: all(bus.queue(name).ready == 1 for name in clients), 'the requeued events')
