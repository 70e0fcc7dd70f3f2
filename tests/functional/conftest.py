# SPDX-License-Identifier: Apache-2.0
"""What the functional tests share: one broker for all, and for each a virtual host, an API and bridges of its own."""

import os
import random
import sys

import pytest

from parts import Api, Bridge, Client, FileBus, MemoryBus, RabbitMQ, entry_config, program, releases, start_services

SEED = int(os.environ.setdefault('CELADON_SEED', str(random.SystemRandom().randrange(2**32))))  # also of workers

if sys.version_info < (3, 12):  # or else eventlet imports all of setuptools, which is a fifth of the start of a service
    os.environ['SETUPTOOLS_USE_DISTUTILS'] = 'stdlib'
os.environ['EVENTLET_NO_GREENDNS'] = 'yes'  # or else each service imports dnspython, although it resolves no name but localhost


def pytest_report_header(config):
    try:
        return f'celadon: {program()}'
    except FileNotFoundError as problem:
        pytest.exit(str(problem), returncode=4)


def pytest_terminal_summary(terminalreporter):
    reports = [report for some in terminalreporter.stats.values() for report in some if getattr(report, 'when', '') == 'teardown']
    notes = dict.fromkeys(text for report in reports for name, text in report.user_properties if name == 'note')
    if notes:
        terminalreporter.section('notes')
        for text in notes:
            terminalreporter.write_line(text)


def _add_note(request, text):
    """In the test's report, which also comes from another process."""
    request.node.user_properties.append(('note', text))


@pytest.fixture
def note(request):
    """A function that puts a text into the summary at the end of the run."""
    return lambda text: _add_note(request, f'{request.node.name}: {text}')


@pytest.fixture
def rng(request):
    """Random numbers of the test's own; the same again for the same seed."""
    text = f'repeat the random tests with CELADON_SEED={SEED}'
    print(text)
    _add_note(request, text)
    return random.Random(f'{SEED} {request.node.name}')


@pytest.fixture(scope='session')
def broker():
    if os.environ.get('CELADON_BROKER') == 'none':
        pytest.skip('CELADON_BROKER=none')
    with RabbitMQ(frugal=True) as broker:
        yield broker


def _restarts_a_broker(item):
    """Does the test use the restartable broker or a cluster? A test that gets its cluster in another way needs the marks in its file."""
    return bool({'restartable_broker', 'cluster', 'Cluster'} & {*item.fixturenames, *item.function.__code__.co_names})


@pytest.hookimpl(tryfirst=True)  # before -m looks at the marks
def pytest_collection_modifyitems(items):
    items.sort(key=lambda item: not item.path.name.startswith(('test_python', 'test_rpc')))  # at the end, these long files would run alone
    for item in items:
        if 'newest_broker' in item.fixturenames:
            item.add_marker('newest')
        if _restarts_a_broker(item):
            item.add_marker('restarts')
            item.add_marker('long')


@pytest.fixture(scope='session')
def newest_broker(request):
    """It refuses queues that are neither durable nor exclusive."""
    if os.environ.get('CELADON_BROKER') in (releases.NEWEST, 'none'):
        yield request.getfixturevalue('broker')
        return
    with RabbitMQ(version=releases.NEWEST, frugal=True) as broker:
        yield broker


@pytest.fixture
def newest_bus(newest_broker):
    vhost = newest_broker.vhost()
    yield vhost
    vhost.delete()


@pytest.fixture
def restartable_broker(broker, quick_dead_lettering):
    """The broker for a test that stops and kills it: no other test uses it meanwhile. If the test fails, what it logged is in the report."""
    begun = len(broker.log())
    yield broker
    print(broker.log()[begun:])
    if not broker.is_running():  # left so by a test that failed
        broker.start()


@pytest.fixture
def quick_dead_lettering(broker):
    """Other tests keep RabbitMQ's default, so that a binding which the bridge declares too late makes those tests fail."""
    broker.set_quick_dead_lettering()
    yield
    broker.set_quick_dead_lettering(False)


@pytest.fixture
def bus(request, tmp_path):
    """A vhost of RabbitMQ; for a test that is marked `on_both_buses` once more a bus in a file, `on_all_buses` also one in memory."""
    kind = getattr(request, 'param', 'rabbit')
    if kind != 'rabbit':
        yield FileBus(tmp_path / 'bus.db') if kind == 'file' else MemoryBus()
        return
    vhost = request.getfixturevalue('broker').vhost()
    _add_note(request, f'the broker is RabbitMQ {releases.real_broker_version(vhost.broker.version)}')
    yield vhost
    vhost.delete()


@pytest.fixture
def api():
    with Api() as api:
        yield api


@pytest.fixture
def start_bridge(request):
    """A function that starts a bridge, for a bus in memory where that is. Its log is shown when the test fails."""
    bridges = []
    bus = request.getfixturevalue('bus') if 'bus' in request.fixturenames else None

    def start(config, *flags, services=True, **options):
        """The services that it listens to are there, or else (services=False) it waits for them."""
        if services:
            start_services(config)
        bridge = getattr(bus, 'start_bridge', Bridge)(config, *flags, **options)
        bridges.append(bridge)
        return bridge

    yield start
    for number, bridge in enumerate(bridges, 1):
        bridge.close()
        print(f'--- log of bridge {number} ---')
        for line in bridge.log.items()[-200:]:
            print(line)


@pytest.fixture
def ask(start_bridge):
    """Starts a bridge for requests; gives it and a client of it."""
    clients = []

    def start(transport, *routes, environment=None, **settings):
        bridge = start_bridge(entry_config(transport, *routes, **settings), services=False, environment=environment)
        bridge.log.first(lambda line: line.id in ('BRIDGE-READY', 'TRANSPORT-DOWN'), what='its broker')  # a request waits for that for 3 s only
        clients.append(Client(int(bridge.wait_log('BRIDGE-HTTP').text.rpartition(':')[2])))
        return bridge, clients[-1]

    yield start
    for client in clients:
        client.close()
