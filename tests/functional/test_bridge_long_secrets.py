# SPDX-License-Identifier: Apache-2.0
"""Secrets of 8 KiB, as large OAuth2 tokens are, wherever the bridge reads or sends a secret."""

import contextlib

import pytest

from parts import entry_config, process

TOKEN = 'eyJ-_.0a' * 1024


@pytest.fixture
def secret(tmp_path):
    (tmp_path / 'token').write_text(TOKEN + '\n')
    return f'file:{tmp_path}/token'


@contextlib.contextmanager
def initial_frame_max(broker, size):
    before = broker.evaluate('application:get_env(rabbit, initial_frame_max, 4096)')
    broker.change(f'application:set_env(rabbit, initial_frame_max, {size})')
    try:
        yield
    finally:
        broker.change(f'application:set_env(rabbit, initial_frame_max, {before})')


def add_user(bus):
    user = bus.add_user(['.*'] * 3)
    bus.broker.change(f'rabbit_auth_backend_internal:change_password(<<"{user}">>, binary:copy(<<"{TOKEN[:8]}">>, 1024), <<"test">>)')
    return user


def test_each_kind_of_authentication_sends_and_accepts_the_longest_secret(bus, start_bridge, secret):
    """Each outbound route sends its event to an inbound route of the same bridge."""
    kinds = {'bearer': secret, 'basic': {'username': 'user', 'password': secret}, 'header': {'name': 'X-Key', 'value': secret}}
    port = process.free_port()
    routes = []
    for kind, settings in kinds.items():
        bus.bind_queue(kind, keys=[kind], durable=True)
        routes += [{'name': f'out-{kind}', 'from': {'queue': kind}, 'to': {'url': f'http://127.0.0.1:{port}/{kind}', 'auth': {kind: settings}}},
                   {'name': f'in-{kind}', 'from': {'http': {'path': f'/{kind}', 'auth': {kind: settings}}}, 'to': {'queue': 'accepted'}}]
    bridge = start_bridge(entry_config(bus.url(), *routes, port=port)).ready()
    for kind in kinds:
        bus.publish(f'"{kind}"', key=kind)
    assert len(bus.take('accepted', len(kinds))) == len(kinds)
    assert bridge.drain() == 0


@pytest.mark.brokers
def test_each_of_three_hosts_may_have_the_longest_password(bus, ask, secret):
    host = f'{add_user(bus)}:{{{secret}}}@127.0.0.1:{bus.broker.port}'
    with initial_frame_max(bus.broker, 16384):
        bridge, client = ask(f'rabbit://{host},{host},{host}/{bus.name}', {'name': 'in', 'from': {'http': '/in'}, 'to': {'queue': 'in'}})
        assert client.send('/in')[0] == 202
        assert bridge.drain() == 0


@pytest.mark.long
@pytest.mark.brokers
def test_a_login_that_is_too_large_for_the_broker_names_the_brokers_setting(bus, ask, secret):
    bridge, _ = ask(bus.url(add_user(bus), f'{{{secret}}}'), {'name': 'in', 'from': {'http': '/in'}, 'to': {'queue': 'in'}})
    assert 'initial_frame_max' in bridge.wait_log('TRANSPORT-DOWN').text
