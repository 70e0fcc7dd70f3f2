# SPDX-License-Identifier: Apache-2.0
"""What `doctor` can see with the manual's permissions, and how it reaches the management API."""

import pytest

from parts import process
from parts.certs import Certificates
from parts.diagnosed import ORDERED, QUORUM, SINGLE, Diagnosed, Report

pytestmark = pytest.mark.brokers


@pytest.mark.parametrize('arguments', [QUORUM | SINGLE, QUORUM], ids=['single', 'shared'])
def test_a_single_active_consumer_that_the_user_cannot_see_is_unseen_and_not_absent(bus, api, start_bridge, arguments):
    site = Diagnosed(bus, api.url, ORDERED)
    site.declare(arguments)
    assert not start_bridge(site.config, services=False).ready().lines('BRIDGE-ORDER-SHARED')
    report = site.doctor(management=False)
    assert 'whether queue "orders" has a single active consumer' in report.unseen and 'single active' not in report.risk
    assert ('has no single active consumer' in site.doctor().risk) == (arguments == QUORUM)


def test_a_monitoring_user_without_permissions_gets_the_command_that_helps(bus):
    site = Diagnosed(bus)
    user = site.monitoring_user
    bus.broker.change(f'rabbit_auth_backend_internal:clear_permissions(<<"{user}">>, <<"{bus.name}">>, <<"test">>)')
    assert site.doctor().wrong.endswith("rabbitmqctl set_permissions -p VHOST USER '^$' '^$' '^$'")
    site.set_permissions(user, ['^$'] * 3)
    assert site.doctor().wrong == ''


@pytest.fixture
def https_management(broker):
    """The URL of a second listener of the management API, with a certificate of the broker's CA."""
    broker.start_management()
    port = process.free_port()
    listener = f'[{{port, {port}}}, {{ip, "127.0.0.1"}}, {{ssl, true}}, {{ssl_opts, element(2, application:get_env(rabbit, ssl_options))}}]'
    broker.evaluate(f'rabbit_web_dispatch:register_context_handler(test_tls, {listener}, "", rabbit_mgmt_dispatcher:build_dispatcher([]), "test")')
    yield f'https://localhost:{port}'
    broker.evaluate('rabbit_web_dispatch:unregister_context(test_tls)')


def test_the_management_api_is_verified_with_the_ca_of_the_broker(bus, https_management, tmp_path):
    def doctor(url, management=https_management, **environment):
        return Report('bridge', 'doctor', '--url', url, '--management', management, environment=environment)

    ca = bus.broker.certificates.ca
    for report in doctor(bus.tls_url()), doctor(bus.url(ssl_ca_file=ca)), doctor(bus.url(), SSL_CERT_FILE=ca):
        assert report.wrong == '' and 'the management API is reachable' in report.fine
    for report in doctor(bus.url()), doctor(bus.url(ssl_ca_file=Certificates(str(tmp_path)).ca)):
        assert report.wrong.endswith("ssl_ca_file of the broker's URL")
    assert 'certificate' in doctor(bus.tls_url(), https_management.replace('localhost', '127.0.0.1')).wrong
