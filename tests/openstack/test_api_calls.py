# SPDX-License-Identifier: Apache-2.0
"""The examples of docs/openstack/call-an-openstack-api.md, as printed, against the real APIs.

The ledger is the cloud itself: the state of its resources, and the requests in its logs. All tests share one cloud."""

import contextlib
import json
import re
import urllib.error
import urllib.request
import uuid
from pathlib import Path

import oslo_messaging
import pytest
from oslo_config import cfg

import settings
from cloud import SERVICES, START_S, THINGS, Cloud
from parts import Bridge, poll
from parts.proxy import AmqpProxy

PAGE = Path(__file__).parents[2] / 'docs/openstack/call-an-openstack-api.md'
EXAMPLES = re.findall(r'^```yaml\n(.*?)^```$', PAGE.read_text(), re.MULTILINE | re.DOTALL)
EVENTS = 3  # for each route and batch
ACCEPTED = r' .*(status:|HTTP/1\.1) 20\d'  # the end of a line in the access log of eventlet or uWSGI
NO_TOKEN_CACHE = {'keystone_authtoken': {'token_cache_time': -1}}  # else an API accepts a revoked token for five minutes

CALLER = '''
import sys, oslo_messaging, nova.exception
from oslo_config import cfg
transport = oslo_messaging.get_rpc_transport(cfg.CONF, sys.argv[1], allowed_remote_exmods=['nova.exception'])
client = oslo_messaging.get_rpc_client(transport, oslo_messaging.Target('cloud', 'metadata'))
try:
    client.call({}, 'set_metadata', server=sys.argv[2], metadata={'role': 'web'})
except nova.exception.InstanceNotFound:
    print('not found')
'''


def locate(service):
    return f'http://127.0.0.1:{settings.ENDPOINTS[service]}'


class User:
    """A client of the APIs, with the administrator's token."""

    def __init__(self):
        user = {'name': 'admin', 'domain': {'id': 'default'}}
        login = {'identity': {'methods': ['password'], 'password': {'user': {**user, 'password': settings.PASSWORD}}}, 'scope': {'project': user}}
        self._token = ''
        with self._open('POST', 'identity', '/auth/tokens', {'auth': login}) as response:
            self._token = response.headers['X-Subject-Token']

    def _open(self, method, service, path, body=None):
        headers = {'Content-Type': 'application/json', 'X-Auth-Token': self._token, 'OpenStack-API-Version': 'compute 2.37'}
        request = urllib.request.Request(locate(service) + path, body and json.dumps(body).encode(), headers, method=method)
        return urllib.request.urlopen(request, timeout=START_S)

    def send(self, *request):
        with self._open(*request) as response:
            return json.loads(response.read() or 'null')

    def create(self, service, path, kind, **fields):
        return self.send('POST', service, path, {kind: fields})[kind]['id']

    def read_server(self, server):
        return self.send('GET', 'compute', f'/servers/{server}')['server']

    def has_expired(self):
        try:
            self.send('GET', 'identity', '/auth/catalog')
        except urllib.error.HTTPError as error:
            return error.code in (401, 404)
        return False


class Site:
    """The cloud, with the user that the page asks for, and with servers."""

    def __init__(self, bus, cloud, credentials):
        self.bus, self.cloud, self._credentials = bus, cloud, credentials
        self.admin = admin = User()
        project = admin.create('identity', '/projects', 'project', name='service')
        self.bridge_user = admin.create('identity', '/users', 'user', name='celadon', password='open sesame')
        (credentials / 'keystone').write_text('open sesame')
        for role in admin.send('GET', 'identity', '/roles')['roles']:
            if role['name'] in ('admin', 'service'):
                admin.send('PUT', 'identity', f'/projects/{project}/users/{self.bridge_user}/roles/{role["id"]}')
        cloud.make('first', THINGS)
        self._first = admin.read_server(admin.send('GET', 'compute', '/servers')['servers'][0]['id'])
        admin.send('PUT', 'compute', f'/os-quota-sets/{self._first["tenant_id"]}', {'quota_set': {'instances': -1, 'cores': -1}})
        self.servers = [self._first['id'], *(self.boot() for _ in range(EVENTS - 1))]
        self.transport = oslo_messaging.get_rpc_transport(cfg.CONF, bus.url())

    def boot(self):
        server = self.admin.create('compute', '/servers', 'server', name='more', imageRef=self._first['image']['id'],
                                   flavorRef=self._first['flavor']['id'], networks='none')
        poll(lambda: self.admin.read_server(server)['status'] == 'ACTIVE', 'a server that has booted', START_S)
        return server

    def client(self, topic):
        return oslo_messaging.get_rpc_client(self.transport, oslo_messaging.Target('cloud', topic), timeout=START_S)

    @contextlib.contextmanager
    def run_bridges(self, examples=EXAMPLES, port=None):
        """A bridge for each example. Only the addresses of RabbitMQ and Keystone are replaced."""
        texts = [re.sub(r'rabbit://[^"]*', self.bus.url(port=port), text).replace('https://keystone.example.com/v3', locate('identity')) for text in examples]
        with contextlib.ExitStack() as stack:
            bridges = [stack.enter_context(Bridge(text, environment={'CREDENTIALS_DIRECTORY': str(self._credentials)})) for text in texts]
            try:
                yield [bridge.ready() for bridge in bridges]
            except BaseException:
                print(*(line for bridge in bridges for line in bridge.log.items()[-30:]), sep='\n')
                raise

    def count_requests(self, service, pattern):
        return sum(bool(re.search(pattern, line)) for line in self.cloud.root.logs[service].items())

    def wait_until_idle(self):
        def is_idle():
            return not any(queue.ready or queue.unacked for name, queue in self.bus.queues().items()
                           if name.startswith(('celadon.', 'power', 'metadata')) and not name.startswith(('celadon.dead.', 'celadon.try.')))

        poll(is_idle, 'empty queues', START_S)

    def settle(self, bridges):
        """Stop the bridges when they have delivered everything. Returns the dead letters by route."""
        self.wait_until_idle()
        assert [bridge.drain() for bridge in bridges] == [0] * len(bridges)
        letters = {name.removeprefix('celadon.dead.'): self.bus.empty(name) for name in self.bus.queues() if name.startswith('celadon.dead.')}
        return {route: len(some) for route, some in letters.items() if some}

    def restart_keystone(self, token_s):
        self.cloud.root.stop('keystone')
        self.cloud.root.write('/etc/keystone/keystone.conf.d/tokens.conf', f'[token]\nexpiration = {token_s}\n')
        self.cloud.start('keystone')


class Batch:
    """Events for each route of the page, except the route for calls: one new server, and EVENTS of each other kind."""

    def __init__(self, site):
        self._site, admin = site, site.admin
        self._projects = [admin.create('identity', '/projects', 'project', name=uuid.uuid4().hex) for _ in range(EVENTS)]
        self._networks = [admin.create('network', '/v2.0/networks', 'network') for _ in range(EVENTS)]
        self._new_server, self._ports, self._statuses = site.boot(), [], {}
        for network, server in zip(self._networks, site.servers):
            self._ports.append(admin.create('network', '/v2.0/ports', 'port', network_id=network, device_id=server, device_owner='compute:nova'))
            admin.send('PUT', 'network', f'/v2.0/ports/{self._ports[-1]}', {'port': {'name': 'renamed'}})
            admin.send('PUT', 'network', f'/v2.0/networks/{network}?fields=id', {'network': {'name': 'renamed'}})  # the query marks it in the log
            action, self._statuses[server] = ('stop', 'SHUTOFF') if admin.read_server(server)['status'] == 'ACTIVE' else ('start', 'ACTIVE')
            site.client('power').cast({}, 'set_power', server=server, action=action)

    def count_requests(self):
        """For each notification, how often its API has accepted the bridge's request."""
        count = self._site.count_requests
        return [*(count('nova-api', f'Creating event network-changed:{port}') for port in self._ports),
                *(count('nova-api', rf'(wsgi\.server|pid:).*PUT /v2.1/os-quota-sets/{project}{ACCEPTED}') for project in self._projects),
                *(count('neutron', f'PUT /v2.0/networks/{network}{ACCEPTED}') for network in self._networks),
                count('nova-api', rf'(wsgi\.server|pid:).*PUT /v2.1/servers/{self._new_server}/tags/unreviewed{ACCEPTED}')]

    def _read_groups(self, project):
        return self._site.admin.send('GET', 'identity', f'/groups?name=members-{project}')['groups']

    def check_effects(self, requests=1):
        """Wait until each notification has caused so many requests, and check the resources."""
        admin = self._site.admin
        poll(lambda: min(self.count_requests()) >= requests, f'{requests} requests for each notification', START_S)
        for server, status in self._statuses.items():
            poll(lambda: admin.read_server(server)['status'] == status, f'a server that is {status}', START_S)
        for project in self._projects:
            poll(lambda: len(self._read_groups(project)) == 1, 'a group', START_S)
            assert admin.send('GET', 'compute', f'/os-quota-sets/{project}')['quota_set']['instances'] == 25
        for network in self._networks:
            found = admin.send('GET', 'network', f'/v2.0/networks/{network}')['network']
            assert (found['name'], found['description']) == ('renamed', 'changed by admin')
        assert admin.read_server(self._new_server)['tags'] == ['unreviewed']


@pytest.fixture(scope='module')
def site(broker, tmp_path_factory):
    bus = broker.vhost()
    with Cloud(bus.url(), nova=NO_TOKEN_CACHE, neutron=NO_TOKEN_CACHE) as cloud:
        cloud.start(*SERVICES)
        site = Site(bus, cloud, tmp_path_factory.mktemp('credentials'))
        yield site
        site.transport.cleanup()
    bus.delete()


def test_a_call_returns_the_response_and_a_404_raises_novas_exception(site):
    with site.run_bridges() as bridges:
        assert site.client('metadata').call({}, 'set_metadata', server=site.servers[0], metadata={'role': 'web'}) == {'metadata': {'role': 'web'}}
        assert site.admin.read_server(site.servers[0])['metadata'] == {'role': 'web'}
        assert site.cloud.root.run('python3', '-c', CALLER, site.bus.url(), str(uuid.uuid4())) == 'not found\n'
        assert site.settle(bridges) == {}


def raise_prefetch(pair, frame, _):
    """Change the count of a basic.qos to 1,000, which is in the two bytes before the flag and the frame's end."""
    pair.send(frame.sender, frame.raw[:-4] + (1000).to_bytes(2, 'big') + frame.raw[-2:])
    return True


def test_requests_that_are_repeated_after_a_kill_do_no_harm(site):
    """No acknowledgement reaches RabbitMQ before the kill, so every request is repeated."""
    with AmqpProxy(site.bus.broker.port) as proxy:
        proxy.at('client', 'basic.qos', raise_prefetch, times=-1)
        with site.run_bridges(port=proxy.port) as bridges:
            site.wait_until_idle()
            proxy.at('client', 'basic.ack', lambda *_: True, times=-1)
            batch = Batch(site)
            batch.check_effects()
            for bridge in bridges:
                bridge.kill()
    with site.run_bridges() as bridges:
        batch.check_effects(requests=2)
        assert site.settle(bridges) == {'power': EVENTS}
        assert set(batch.count_requests()) == {2}


def test_events_wait_while_keystone_and_the_apis_are_down(site):
    """uWSGI accepts connections while it loads an API. The bridges are suspended meanwhile, so that no timeout repeats a request."""
    with site.run_bridges() as bridges:  # which declare the queues
        site.settle(bridges)
    batch = Batch(site)
    for name in 'keystone', 'neutron', 'nova-api':
        site.cloud.root.stop(name)
    with site.run_bridges() as bridges:
        for bridge in bridges:
            bridge.wait_log('BRIDGE-AUTH-NOT-RENEWED')
        site.cloud.start('keystone')
        for bridge in bridges:  # whose probes now go to the APIs that are still down
            bridge.wait_log('BRIDGE-AUTH-RENEWED')
        with bridges[2].suspended():
            site.cloud.start('neutron')
            site.admin.send('GET', 'network', '/v2.0/networks')
        bridges[2].wait_log('BRIDGE-ROUTE-CLOSED')  # else nova would accept a start, and then fail it for want of neutron
        with bridges[0].suspended(), bridges[3].suspended():
            site.cloud.start('nova-api')
            site.admin.read_server(site.servers[0])
        batch.check_effects()
        assert site.settle(bridges) == {}
    assert set(batch.count_requests()) == {1}


def test_an_expired_token_is_renewed(site):
    site.restart_keystone(token_s=30)
    try:
        with site.run_bridges() as bridges:
            Batch(site).check_effects()
            poll(User().has_expired, "the expiry of a token that is newer than the bridges' tokens", START_S)
            Batch(site).check_effects()
            assert site.settle(bridges) == {}
    finally:
        site.restart_keystone(token_s=3600)


def test_a_revoked_token_is_renewed(site):
    with site.run_bridges() as bridges:
        Batch(site).check_effects()
        site.admin.send('PATCH', 'identity', f'/users/{site.bridge_user}', {'user': {'password': 'open sesame'}})  # revokes the user's tokens
        start = len(site.cloud.root.logs['nova-api'])
        Batch(site).check_effects()
        site.cloud.root.logs['nova-api'].first(lambda line: re.search(r'(status:|HTTP/1\.1) 401', line), start, what='a 401')
        assert site.settle(bridges) == {}


def test_a_route_that_does_not_ignore_its_own_user_triggers_itself(site):
    with site.run_bridges([EXAMPLES[2].replace(', json:/_context_user_name ne celadon', '')]) as (bridge,):
        network = site.admin.create('network', '/v2.0/networks', 'network')
        site.admin.send('PUT', 'network', f'/v2.0/networks/{network}', {'network': {'name': 'renamed'}})
        poll(lambda: site.count_requests('neutron', f'PUT /v2.0/networks/{network} ') > 5, 'a loop', START_S)
        assert bridge.drain() == 0


def test_nova_rejects_a_tag_with_a_notification_as_its_body(site):
    with site.run_bridges([EXAMPLES[0].replace("      transform: {jq: 'null'}\n", '')]):
        site.boot()
        letter, = site.bus.take('celadon.dead.tag', 1)
        assert letter.headers['x-celadon-status'] == 400
