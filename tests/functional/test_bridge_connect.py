# SPDX-License-Identifier: Apache-2.0
"""How the bridge reaches an API: with a certificate of its own, through a proxy, and not to every address."""

import shutil
import subprocess

import pytest

from oracle import notification
from parts import Admin, Api, Bridge, bridge_config, check_config, process, program, route, run_program
from parts.web_proxy import WebProxy

DEAD = 'celadon.dead.instances'


@pytest.fixture(scope='module')
def secure_api():
    """nginx that wants certificates of its clients."""
    with Api().certify('localhost', clients=True) as api:
        yield api


def target(api, **settings):
    return {'url': api.https_url, 'timeout': '10s'} | settings


@pytest.mark.long
@pytest.mark.sanitized
def test_a_client_certificate_is_shown_and_replaced_without_a_restart(bus, secure_api, start_bridge, tmp_path):
    """To a server whose certificate is good for another name than the URL's."""
    api = secure_api
    certificates = api.certificates
    cert, key = tmp_path / 'client.crt', tmp_path / 'client.key'
    for source, file in zip(certificates.client('first'), (cert, key)):
        shutil.copy(source, file)
    tls = {'ca_file': certificates.ca, 'client_certificate': str(cert), 'client_key': str(key), 'min_version': '1.3', 'server_name': 'localhost'}
    url = api.https_url.replace('localhost', '127.0.0.1')
    bridge = start_bridge(bridge_config(bus.url(), route(url, to=target(api, url=url, tls=tls)))).ready()
    bus.publish(notification(0))
    assert api.answered.get(0).headers['x-client'] == 'CN=first'
    assert api.answered.get(0).headers['host'] == 'localhost'

    for source, file in zip(certificates.client('second'), (cert, key)):
        shutil.copy(source, file)
    number = 1
    while api.answered.get(number - 1).headers['x-client'] == 'CN=first':
        bus.publish(notification(number))
        number += 1
        api.answered.wait_for(number)
    assert api.answered.get(number - 1).headers['x-client'] == 'CN=second'
    assert bridge.drain() == 0
    assert len(bridge.lines('BRIDGE-TLS-RELOADED')) == 1
    assert bridge.lines('BRIDGE-ROUTE-FAILING') == []
    assert {request.headers['x-celadon-attempt'] for request in api.answered.items()} == {'1'}


@pytest.mark.long
def test_events_wait_until_a_certificate_that_has_expired_is_renewed(bus, secure_api, start_bridge, tmp_path):
    """max_attempts is 1, so one that counted would be the last."""
    api, before = secure_api, len(secure_api.answered)
    files = tmp_path / 'client.crt', tmp_path / 'client.key'
    for source, file in zip(api.certificates.client('late', days=-1), files):
        shutil.copy(source, file)
    tls = dict(zip(('client_certificate', 'client_key'), map(str, files)), ca_file=api.certificates.ca)
    bridge = start_bridge(bridge_config(bus.url(), route(api.https_url, max_attempts=1, to=target(api, tls=tls)), admin={'listen': '127.0.0.1:0'})).ready()
    assert f'the certificate {files[0]} expired at 20' in bridge.wait_log('BRIDGE-TLS-EXPIRES').text
    assert 'the certificate of route instances has expired or expires soon: renew it' in Admin(bridge).ask('/status').json()['notes']
    assert f'wrong   route "instances": the certificate {files[0]} expired at 20' in run_program('bridge', 'check', bridge.config_path).stdout
    bus.publish(notification())
    assert f'the API refuses the certificate {files[0]}, which expired at 20' in bridge.wait_log('BRIDGE-ROUTE-FAILING').text
    bridge.wait_log('BRIDGE-ROUTE-OPEN')

    for source, file in zip(api.certificates.client('late'), files):
        shutil.copy(source, file)
    assert api.answered.wait_for(before + 1)[-1].headers['x-client'] == 'CN=late'
    assert bridge.drain() == 0
    assert bus.queue(DEAD).ready == 0


@pytest.mark.sanitized
@pytest.mark.parametrize('algorithm', ['ed25519', 'ec -pkeyopt ec_paramgen_curve:prime256v1'], ids=['other_type', 'same_type'])
def test_a_reload_during_a_renewal_keeps_the_previous_certificate(bus, secure_api, start_bridge, tmp_path, algorithm):
    api, before = secure_api, len(secure_api.answered)
    certificate, key = (shutil.copy(file, tmp_path) for file in api.certificates.client('first'))
    tls = {'ca_file': api.certificates.ca, 'client_certificate': certificate, 'client_key': key}

    def config(timeout):
        return bridge_config(bus.url(), route(api.https_url, to=target(api, tls=tls, timeout=timeout)))

    bridge = start_bridge(config('20s')).ready()
    subprocess.run(['openssl', 'genpkey', '-algorithm', *algorithm.split(), '-out', key], check=True)
    bridge.reload(config('21s'), expect='BRIDGE-RELOAD-FAILED')
    assert 'does not match its private key' in bridge.wait_log('BRIDGE-RELOAD-FAILED').text
    bus.publish(notification())
    assert api.answered.get(before).headers['x-client'] == 'CN=first'
    shutil.copy(api.certificates.client('first')[1], key)
    bridge.reload(config('21s'))
    assert bridge.drain() == 0


def test_an_api_that_wants_a_certificate_is_named_as_that(bus, secure_api, start_bridge):
    tls = {'ca_file': secure_api.certificates.ca}
    bridge = start_bridge(bridge_config(bus.url(), route(secure_api.https_url, max_attempts=1, to=target(secure_api, tls=tls)))).ready()
    bus.publish(notification())
    assert 'the API requires a client certificate: set "client_certificate" in "tls"' in bridge.wait_log('BRIDGE-ROUTE-FAILING').text
    bridge.wait_log('BRIDGE-ROUTE-OPEN')
    assert bridge.drain() == 0
    assert bus.queue(DEAD).ready == 0


@pytest.mark.long
def test_what_a_proxy_refuses_costs_no_attempt(bus, secure_api, start_bridge, tmp_path):
    """403 and 503 to CONNECT are FREE, 407 is the route's; max_attempts is 1, so one that counted would be the last."""
    api = secure_api
    before = len(api.answered)
    cert, key = api.certificates.client('first')
    password = tmp_path / 'password'
    password.write_text('wrong')
    with WebProxy('right') as proxy:
        proxy.answer = lambda number: {0: 403, 1: 503}.get(number, 200)
        bridge = start_bridge(bridge_config(bus.url(), route(api.https_url, max_attempts=1, to=target(
            api, tls={'ca_file': api.certificates.ca, 'client_certificate': cert, 'client_key': key},
            proxy={'url': proxy.url, 'auth': {'basic': {'username': 'me', 'password': f'file:{password}'}}})))).ready()
        bus.publish(notification())
        assert '407' in bridge.wait_log('BRIDGE-ROUTE-FAILING').text
        opened = bridge.wait_log('BRIDGE-ROUTE-OPEN')
        assert ': the proxy does not accept the credentials; ' in opened.text
        assert bus.queue('celadon')[:2] in ((0, 1), (1, 0))

        password.write_text('right')
        api.answered.wait_for(before + 1)
        assert bridge.drain() == 0
        assert set(proxy.requests.items()) == {f'CONNECT {api.https_url.split("/")[2]} HTTP/1.1'}
    assert bus.queue('celadon')[:2] == (0, 0)
    assert bus.queue(DEAD).ready == 0
    assert not any('right' in line.raw.split() for line in bridge.log.items())


class Offline(Bridge):
    def _spawn(self, flags, **options):
        return process.spawn(['unshare', '--net', program(), 'bridge', *flags, self.config_path], **options)


@pytest.mark.sanitized
@pytest.mark.skipif(subprocess.run(['unshare', '--net', 'true'], check=False).returncode != 0, reason='no network of its own can be made here')
def test_an_event_is_not_sent_to_a_metadata_address_and_waits(tmp_path):
    """2852039166 is 169.254.169.254, which is seen when the connection is to be made. This bridge has no network, so nothing gets there in any case."""
    url = f'bus://{tmp_path}/bus.db'
    with Offline(bridge_config(url, route('http://2852039166/latest/meta-data', max_attempts=1))) as bridge:
        bridge.ready()
        run_program('bridge', 'send', bridge.config_path)
        assert 'the host resolves to a forbidden address' in bridge.wait_log('BRIDGE-ROUTE-FAILING').text
        assert 'the host name resolves to a forbidden address' in bridge.wait_log('BRIDGE-ROUTE-OPEN').text
        assert bridge.drain() == 0
    assert len(run_program('bus', 'show', '--url', url, 'celadon', '--json').stdout.splitlines()) == 1


def test_a_metadata_address_in_the_configuration_is_an_error_at_its_place():
    text = bridge_config('rabbit://h/', route('http://169.254.169.254/latest/meta-data'))
    line = [number for number, line in enumerate(text.splitlines(), 1) if '169.254' in line][0]
    status, printed, path = check_config(text)
    assert status == 78
    assert f'{path}:{line}:10: the URL\'s host is a link-local or cloud metadata address' in printed
