# SPDX-License-Identifier: Apache-2.0
"""The agents of docs/openstack/migrating-from-eventlet.md, with one configuration: a caller that knows nothing of their steps sees no difference."""

import asyncio
import contextlib
import importlib.util
import pathlib
import re
import signal
import sqlite3
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import oslo_messaging
import pytest
from oslo_config import cfg
from oslo_context.context import RequestContext

from parts import PATIENCE_S, Feed, poll, process, program
from parts.python_service import PYTHON, driver_environment
from test_memcached import Memcached

celadon = pytest.importorskip('celadon')
pytest.importorskip('celadon.aio', reason='built without the headers of Python')

FOLDER = pathlib.Path(__file__).parents[2] / 'examples' / 'agent'
PEERS = {'agent_1_eventlet': 'agent_3_coroutines', 'agent_2_threads': 'agent_1_eventlet', 'agent_3_coroutines': 'agent_2_threads', 'c-1': 'c-2'}
STEPS = [host for host in PEERS if host != 'c-1']

spec = importlib.util.spec_from_file_location('agent_api', FOLDER / 'agent_api.py')
agent_api = sys.modules['agent_api'] = importlib.util.module_from_spec(spec)
spec.loader.exec_module(agent_api)


def command(host, bus, cache, folder):
    """Of the step that the host is called after, or of the same agent in C."""
    if host.startswith('c-'):
        return [pathlib.Path(program()).parent / 'examples/compute-agent', '--url', bus.url(amqp_durable_queues='true'), '--host', host,
                '--memcached', cache.address]
    config = folder / f'{host}.conf'
    config.write_text(f'''[DEFAULT]
transport_url = {'celadon+' * (host != 'agent_1_eventlet')}{bus.url(host='localhost', port=bus.broker.tls_port)}
control_exchange = cloud
host = {host}
database = {folder}/{host}.db
memcached = {cache.address}
audit_s = 1
logging_context_format_string = %(levelname)s [%(request_id)s] %(message)s
[oslo_messaging_rabbit]
ssl = true
ssl_ca_file = {bus.broker.certificates.ca}
amqp_durable_queues = true
''')
    return [*PYTHON, FOLDER / f'{host}.py', '--config-file', config]


class Agent:
    def __init__(self, host, *places):
        self.said = Feed(host)
        self.database = places[-1] / f'{host}.db'
        self._process = process.spawn(command(host, *places), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                      env=driver_environment())
        process.follow(self._process.stdout, lambda line: self.said.close() if line is None else self.said.append(line))

    def wait_ready(self, times):
        seconds = 4 * PATIENCE_S  # importing all takes long beside other tests
        poll(lambda: self.said.items().count('ready') >= times, 'an agent that is ready', seconds)

    def signal(self, number):
        self._process.send_signal(number)

    def end(self):
        self.signal(signal.SIGTERM)
        assert process.wait_end(self._process, PATIENCE_S), self.said.items()


class Heard:
    """What the agents tell of."""

    def __init__(self):
        self.events = Feed('events')

    def info(self, ctxt, publisher_id, event_type, payload, metadata):
        self.events.append((publisher_id, event_type, payload))


@pytest.fixture(scope='module')
def heard(broker):
    return Heard()


@pytest.fixture(scope='module')
def bus(broker):
    if not broker.takes_transient_queues:
        pytest.skip("this oslo.messaging's own driver needs transient queues for RPC")
    vhost = broker.vhost()
    yield vhost
    vhost.delete()


@pytest.fixture(scope='module')
def agents(bus, heard, tmp_path_factory):
    transport = oslo_messaging.get_notification_transport(cfg.CONF, bus.url(amqp_durable_queues='true'))
    targets = [oslo_messaging.Target(exchange='cloud', topic='notifications'), oslo_messaging.Target(exchange='demo', topic='demo-events')]
    listener = oslo_messaging.get_notification_listener(transport, targets, [heard], executor='threading')
    listener.start()
    cache, folder = Memcached(), tmp_path_factory.mktemp('agents')
    agents = {host: Agent(host, bus, cache, folder) for host in [*PEERS, 'c-2']}
    for agent in agents.values():
        agent.wait_ready(1)
    yield agents
    for agent in agents.values():
        agent.end()
    listener.stop()
    listener.wait()
    transport.cleanup()
    cache.kill()
    assert not any('stops all coroutines' in line or 'synchronous decorator' in line for agent in agents.values() for line in agent.said.items())


@pytest.fixture(scope='module')
def call(bus, agents):
    """A caller as others have it, on upstream's driver."""
    transport = oslo_messaging.get_rpc_transport(cfg.CONF, bus.url(amqp_durable_queues='true'))
    client = oslo_messaging.get_rpc_client(transport, oslo_messaging.Target(exchange='cloud', topic='agents'))

    def call(host, method, /, timeout=PATIENCE_S, **args):
        where = {'exchange': 'openstack', 'topic': 'demo'} if host.startswith('c-') else {}
        return client.prepare(**where, server=host, timeout=timeout).call({}, method, **args)

    yield call
    transport.cleanup()


def check(call, heard, host, name):
    peer, begun = PEERS[host], len(heard.events)
    assert call(host, 'state', name=name) is None
    assert call(host, 'boot', name=name) == 'active'
    assert call(host, 'state', name=name) == call(host, 'state', name=name) == 'active'  # of the database, and of the cache
    assert call(host, 'move', name=name, host=peer) == 'active'
    assert (call(host, 'state', name=name), call(peer, 'state', name=name)) == (None, 'active')
    for where in host, peer:
        for event, state in ('start', 'building'), ('end', 'active'):
            payload = {'display_name': name, 'host': where, 'state': state}
            heard.events.first((where, f'compute.instance.create.{event}', payload).__eq__, begun, what=f'{event} on {where}')
    heard.events.first(lambda event: event[:2] == (host, 'compute.audit'), begun)


def answers(call, host):
    try:
        return call(host, 'state', name='none', timeout=2) is None
    except oslo_messaging.MessagingTimeout:
        return False


@pytest.mark.long
@pytest.mark.parametrize('host', PEERS)
def test_each_step_does_the_same(call, heard, host):
    check(call, heard, host, f'web-{host}')


class Conductor:
    target = oslo_messaging.Target(version='3.0')

    def __init__(self):
        self.is_called = threading.Event()

    @oslo_messaging.expected_exceptions(agent_api.FlavorNotFound)
    def get_flavor(self, ctxt, name):
        if name != 'small':
            raise agent_api.FlavorNotFound(name)
        self.is_called.set()
        time.sleep(0.02)  # an unlocked update would be lost meanwhile
        return agent_api.Flavor(name, 1)


@pytest.fixture(scope='module')
def transport(bus, agents):
    """Of upstream's driver."""
    transport = oslo_messaging.get_rpc_transport(cfg.CONF, bus.url(amqp_durable_queues='true'), allowed_remote_exmods=agent_api.EXCEPTION_MODULES)
    yield transport
    transport.cleanup()


@pytest.fixture(scope='module')
def conductor(transport):
    endpoint = Conductor()
    server = oslo_messaging.get_rpc_server(transport, agent_api.CONDUCTOR(exchange='cloud', server='c'), [endpoint], executor='threading',
                                           serializer=agent_api.Serializer())
    server.start()
    yield endpoint
    server.stop()
    server.wait()


@pytest.fixture(scope='module')
def request_of(transport, conductor):
    """A caller with a request context and a serializer."""
    client = oslo_messaging.get_rpc_client(transport, agent_api.AGENTS(exchange='cloud'), serializer=agent_api.Serializer(), timeout=PATIENCE_S)

    def call(host, method, /, request_id=None, version='1.1', **args):
        return client.prepare(server=host, version=version).call(RequestContext(request_id=request_id, overwrite=False), method, **args)

    return call


@pytest.mark.long
@pytest.mark.parametrize('host', STEPS)
def test_concurrent_requests_succeed_and_log_their_own_request_ids(request_of, agents, host):
    def move(number):
        return request_of(host, 'move', request_id=f'req-{number}', name=f'{host}.{number}', host=PEERS[host])

    def logged():
        return [found.groups() for line in agents[host].said.items() if (found := re.search(rf'\[(.*)\] mov(?:ing|ed) {host}\.(\d+)', line))]

    with ThreadPoolExecutor(20) as callers:
        assert list(callers.map(move, range(20))) == ['active'] * 20
    poll(lambda: len(logged()) == 40, 'two log lines for each request')
    assert sorted(logged()) == sorted([(f'req-{number}', str(number)) for number in range(20)] * 2)


@pytest.mark.long
@pytest.mark.parametrize('host', STEPS)
def test_the_agent_and_its_caller_catch_the_conductors_exception_by_its_class(request_of, agents, host):
    with pytest.raises(agent_api.FlavorNotFound, match='huge'):
        request_of(host, 'claim', request_id='req-huge', flavor='huge')
    with pytest.raises(oslo_messaging.RemoteError, match='UnsupportedVersion'):
        request_of(host, 'claim', version='1.2', flavor='small')
    request_of(host, 'move', request_id='req-after', name=request_of(host, 'boot', name='next'), host=PEERS[host])
    agents[host].said.first(lambda line: '[req-after] moved' in line)
    logged, = [line for line in agents[host].said.items() if 'req-huge' in line]  # an expected exception is not logged
    assert logged.startswith('WARNING [req-huge] the conductor has no flavor huge')


@pytest.mark.long
@pytest.mark.parametrize('host', STEPS)
def test_no_update_under_a_lock_is_lost(request_of, conductor, host):
    """In step 2, claim() is a coroutine and release() runs in a thread."""
    small = agent_api.Flavor('small', 1)
    with ThreadPoolExecutor(15) as callers:
        conductor.is_called.clear()
        claims = [callers.submit(request_of, host, 'claim', flavor='small') for _ in range(10)]
        assert conductor.is_called.wait(PATIENCE_S)
        releases = [callers.submit(request_of, host, 'release', flavor=small) for _ in range(3)]
        assert [claim.result() for claim in claims] == [small] * 10
        assert all(release.result() is not None for release in releases)
    assert request_of(host, 'release', flavor=small) == 10 - 4


@pytest.mark.long
@pytest.mark.parametrize('host', STEPS)
def test_a_timer_and_a_listener_go_on_after_a_failure(call, bus, agents, heard, host):
    async def notify(*payloads):
        async with celadon.aio.connect(bus.url(amqp_durable_queues='true'), exchange='cloud') as cloud:
            for payload in payloads:
                await cloud.notifier('volumes').error({}, 'volume.lost', payload)

    name, agent = f'lost-{host}', agents[host]
    assert call(host, 'boot', name=name) == 'active'
    with contextlib.closing(sqlite3.connect(agent.database, isolation_level=None)) as database:
        database.execute('ALTER TABLE instances RENAME TO hidden')
        agent.said.first(lambda line: 'no such table: instances' in line)
        asyncio.run(notify({'id': 7}, {'instance': name}))
        agent.said.first(lambda line: 'the event will be requeued' in line)
        database.execute('ALTER TABLE hidden RENAME TO instances')
    begun = len(heard.events)
    poll(lambda: call(host, 'state', name=name) == 'error', 'a state that the listener has changed')
    assert any("KeyError: 'instance'" in line for line in agent.said.items())
    heard.events.first(lambda event: event[:2] == (host, 'compute.audit'), begun)


@pytest.mark.long
def test_requests_that_come_with_a_reload_are_answered(call, agents):
    """On upstream's driver, a reload loses those that it has acknowledged and not begun, so nobody calls that agent meanwhile."""
    hosts = [host for host in PEERS if host != 'agent_1_eventlet']
    with ThreadPoolExecutor(4 * len(hosts)) as callers:
        booted = [callers.submit(call, host, 'boot', name=f'reloading-{n}') for n in range(4) for host in hosts]
        for agent in agents.values():
            agent.signal(signal.SIGHUP)
        assert [future.result() for future in booted] == ['active'] * len(booted)
    for agent in agents.values():
        agent.wait_ready(2)
    assert call('agent_1_eventlet', 'boot', name='reloaded') == 'active'


def test_they_go_on_after_a_restart_of_the_broker(call, agents, heard, restartable_broker):
    """The restart deletes their queues. A caller on upstream's driver hears nothing until they have declared them again."""
    restartable_broker.stop()
    restartable_broker.start()
    for host in agents:
        poll(lambda host=host: answers(call, host), f'an answer of {host}', 2 * PATIENCE_S)
    begun = len(heard.events)
    for host in agents:  # its events have their way again
        heard.events.first(lambda event, host=host: event[:2] == (host, 'compute.audit'), begun, what=f'an audit of {host}')
    for host in PEERS:
        check(call, heard, host, f'restarted-{host}')
