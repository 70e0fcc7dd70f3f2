# SPDX-License-Identifier: Apache-2.0
"""Requests with credentials: what proves who sends them, where it comes from, and what follows when it is refused."""

import base64

import pytest

from oracle import notification
from parts import Admin, bridge_config, poll, route, run_program
from parts.issuer import Issuer, Keystone

DEAD = 'celadon.dead.instances'


def auth_route(url, auth, **settings):
    return route(url, to={'url': url, 'timeout': '10s', 'auth': auth}, **settings)


def asks_for(token):
    """An API that takes this token only."""
    return lambda request: 200 if request.headers.get('authorization') == token else 401


def test_a_new_token_in_a_file_is_sent_without_a_restart(bus, api, start_bridge, tmp_path):
    """A refused token is read again at once, and the request sent again in the same attempt."""
    secret = tmp_path / 'token'
    secret.write_text('old\n')
    api.respond = asks_for('Bearer old')
    bridge = start_bridge(bridge_config(bus.url(), auth_route(api.url, {'bearer': f'file:{secret}'}))).ready()
    bus.publish(notification(1))
    assert api.answered.get(0).status == 200

    secret.write_text('new\n')
    api.respond = asks_for('Bearer new')
    bus.publish(notification(2))
    last = api.answered.first(lambda request: request.key == 'id-2' and request.status == 200)
    assert bridge.drain() == 0
    assert last.headers['x-celadon-attempt'] == '1'
    assert bridge.lines('BRIDGE-ROUTE-OPEN') == []
    assert not any(secret in line.raw for line in bridge.log.items() for secret in ('old', 'new'))


@pytest.mark.long
@pytest.mark.sanitized
def test_a_crowd_of_events_gets_one_token_and_another_one_when_it_is_refused(bus, api, start_bridge, tmp_path):
    secret = tmp_path / 'secret'
    secret.write_text('s3cret')
    with Issuer() as issuer:
        api.respond = asks_for('Bearer token-1')
        bridge = start_bridge(bridge_config(bus.url(), auth_route(api.url, {'oauth2': {
            'token_url': issuer.url, 'client_id': 'bridge', 'client_secret': f'file:{secret}', 'scope': 'events'}}))).ready()
        bus.publish(*(notification(number) for number in range(50)))
        api.answered.wait_for(50)
        assert len(issuer.requests) == 1
        headers, fields = issuer.requests.get(0)
        assert fields == {'grant_type': 'client_credentials', 'scope': 'events'}
        assert headers['Authorization'] == 'Basic ' + base64.b64encode(b'bridge:s3cret').decode()

        api.respond = asks_for('Bearer token-2')
        bus.publish(*(notification(number) for number in range(50, 100)))
        api.answered.wait_for_each({f'id-{number}' for number in range(50, 100)},
                                   lambda request: request.key if request.status == 200 else None)
        assert bridge.drain() == 0
        assert len(issuer.requests) == 2
    assert {request.headers['x-celadon-attempt'] for request in api.requests.items()} == {'1'}
    assert bridge.lines('BRIDGE-ROUTE-OPEN') == []
    assert bus.queue('celadon')[:2] == (0, 0)


def test_routes_with_the_same_credentials_log_in_once(bus, api, start_bridge, tmp_path):
    secret = tmp_path / 'secret'
    secret.write_text('s3cret')
    with Issuer() as issuer:
        def one(name, scope):
            return auth_route(api.url, {'oauth2': {'token_url': issuer.url, 'client_id': 'bridge', 'client_secret': f'file:{secret}',
                                                   'scope': scope}}, name=name, pool=name)

        bridge = start_bridge(bridge_config(bus.url(), one('a', 'x'), one('b', 'x'), one('c', 'y'))).ready()
        bus.publish(notification())
        sent = [request.headers['authorization'] for request in api.answered.wait_for(3)]
        assert len(issuer.requests) == 2
        assert {sent.count(token) for token in sent} == {1, 2}
        assert bridge.drain() == 0


@pytest.mark.sanitized
def test_while_there_is_no_token_nothing_is_sent_and_the_event_waits(bus, api, start_bridge, tmp_path):
    secret = tmp_path / 'secret'
    secret.write_text('s3cret')
    with Issuer() as issuer:
        issuer.status = 503
        bridge = start_bridge(bridge_config(bus.url(), auth_route(api.url, {'oauth2': {
            'token_url': issuer.url, 'client_id': 'bridge', 'client_secret': f'file:{secret}', 'client_auth': 'post'}},
            max_attempts=1), admin={'listen': '127.0.0.1:0'})).ready()
        bus.publish(notification())
        failed = bridge.wait_log('BRIDGE-AUTH-NOT-RENEWED')
        assert 'the token endpoint returned HTTP 503: temporarily_unavailable' in failed.text
        issuer.requests.wait_for(3)
        assert len(api.requests) == 0
        Admin(bridge).wait_for_note('cannot renew its credentials')

        issuer.status = 200
        assert api.answered.get(0).headers['authorization'] == f'Bearer token-{len(issuer.requests)}'
        Admin(bridge).wait_for_note('credentials', present=False)
        assert issuer.requests.get(0)[1] == {'grant_type': 'client_credentials', 'client_id': 'bridge', 'client_secret': 's3cret'}
        assert bridge.drain() == 0
    assert len(api.requests) == 1
    assert bus.queue(DEAD).ready == 0
    assert not any('s3cret' in line.raw for line in bridge.log.items())


def oauth2_at(issuer):
    return {'oauth2': {'token_url': issuer.url, 'client_id': 'bridge', 'client_secret': 'env:PATH'}}


@pytest.mark.long
def test_a_probe_or_a_reload_ends_the_wait_after_a_denied_login(bus, api, start_bridge):
    """Without them, these logins would take minutes."""
    with Issuer() as issuer:
        issuer.status, issuer.error = 401, 'invalid_client'
        config = bridge_config(bus.url(), auth_route(api.url, oauth2_at(issuer), max_attempts=1, max_age='1s'), admin={'listen': '127.0.0.1:0'})
        bridge = start_bridge(config).ready()
        admin = Admin(bridge)
        bus.publish(notification())
        assert 'client_auth: post' in bridge.wait_log('BRIDGE-AUTH-NOT-RENEWED').text
        poll(lambda: admin.post('/routes/instances/probe') and len(issuer.requests) >= 7, 'logins after probes')
        logins = len(issuer.requests)
        poll(lambda: bridge.reload(config) and len(issuer.requests) >= logins + 4, 'logins after reloads')
        issuer.status = 200
        poll(lambda: admin.post('/routes/instances/probe') and len(api.answered) == 1, 'the delivery')
        assert bridge.drain() == 0
    assert bus.queue(DEAD).ready == 0


def test_check_sends_a_wrong_secret_once_for_several_routes(api, tmp_path):
    with Issuer() as issuer:
        issuer.status = 401
        routes = [auth_route(api.url, oauth2_at(issuer), name=name, pool=name) for name in 'abcdef']
        (tmp_path / 'bridge.yaml').write_text(bridge_config('memory://', *routes))
        assert run_program('bridge', 'check', '--online', tmp_path / 'bridge.yaml').stdout.count('returned HTTP 401') == 6
        assert len(issuer.requests) == 1


@pytest.mark.long
def test_a_slow_login_may_use_the_timeout_of_the_route(bus, api, start_bridge):
    with Issuer() as issuer:
        issuer.delay_s = 11
        bridge = start_bridge(bridge_config(bus.url(), route(api.url, to={'url': api.url, 'timeout': '1m', 'auth': oauth2_at(issuer)}))).ready()
        bus.publish(notification())
        assert f'{api.url} is reachable' in run_program('bridge', 'check', '--online', bridge.config_path).stdout
        api.answered.first(lambda request: request.method == 'POST')
        assert bridge.drain() == 0 and not bridge.lines('BRIDGE-AUTH-NOT-RENEWED')


@pytest.mark.long
def test_keystone_gives_a_token_and_says_where_the_api_is(bus, api, start_bridge, tmp_path):
    """With a password and with an application credential. A refused token is replaced by one that Keystone issues anew."""
    (tmp_path / 'password').write_text(Keystone.password)
    (tmp_path / 'credential').write_text(Keystone.credential_secret)
    with Keystone(('public', 'one', f'{api.url}/public'), ('internal', 'one', f'{api.url}/one'),
                  ('internal', 'two', f'{api.url}/two/')) as keystone:
        by_password = {'auth_url': keystone.url, 'username': 'bridge', 'password': f'file:{tmp_path}/password',
                       'project_name': 'service', 'service_type': 'events', 'interface': 'internal', 'region_name': 'two'}
        by_credential = {'auth_url': keystone.url, 'application_credential_id': Keystone.credential_id,
                         'application_credential_secret': f'file:{tmp_path}/credential', 'service_type': 'events'}
        keystone.ready()
        bridge = start_bridge(bridge_config(
            bus.url(), auth_route('/v1/{event_type}', {'keystone': by_password}, name='first', pool='first'),
            auth_route('/v1/x?a=b', {'keystone': by_credential}, name='second', pool='second'))).ready()
        bus.publish(notification(1))
        first, second = sorted(api.answered.wait_for(2), key=lambda request: request.path, reverse=True)
        assert (first.path, second.path) == ('/two/v1/compute.instance.create.end', '/public/v1/x?a=b')
        tokens = {first.headers['x-auth-token'], second.headers['x-auth-token']}
        assert len(tokens) == 2

        api.respond = lambda request: 401 if request.headers['x-auth-token'] in tokens else 200
        bus.publish(notification(2))
        fresh = [request for request in api.answered.wait_for(6) if request.status == 200 and request.key == 'id-2']
        assert {request.headers['x-celadon-attempt'] for request in fresh} == {'1'}
        assert bridge.drain() == 0
        assert len(keystone.token_requests.wait_for(4)) == 4
        assert "the endpoint in Keystone's catalog" in run_program('bridge', 'check', '--online', bridge.config_path).stdout
    assert bridge.lines('BRIDGE-ROUTE-OPEN') == []
