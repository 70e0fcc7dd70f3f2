# SPDX-License-Identifier: Apache-2.0
"""docs/reference/compatibility.md: in one scenario, this version shows every name that the last release shows. Released programs still work."""

import json
import subprocess
import types

import pytest

from parts import PATIENCE_S, Admin, Api, Bridge, Client, FileBus, entry_config, poll, process, program, released_program
from parts.example import compile_example, released_examples
from parts.production import ROOT
from parts.python_service import PYTHON, driver_environment

pytestmark = pytest.mark.long

FAILURES = {'/rejected': 422, '/delayed': (429, {'Retry-After': '600'}), '/blocked': 422, '/rpc/-/1.0/unknown': 404}
QUEUES = 'good', 'rejected', 'delayed', 'blocked'
READS = ['/', '/livez', '/startupz', '/readyz', '/metrics', '/status?queues=now', '/routes', '/routes?route=g*&state=runs&sort=dead&limit=1', '/config',
         '/failures', '/failed-events', '/loglevel', '/routes/inbound', '/routes/good', '/routes/missing', *(f'/events/{name}-1' for name in QUEUES)]
CHANGES = {'/routes/good/pause': '', '/routes/good/resume': '', '/routes/good/probe': '', '/routes/blocked/skip': '{"id": "blocked-1"}', '/loglevel': 'info'}
COMMANDS = [
    'help', 'top --once CONFIG', 'bridge check --online CONFIG', 'bridge explain CONFIG EVENT --route good --status 503',
    *(f'bridge where CONFIG {name}-1' for name in (*QUEUES, 'missing')),
    *(f'bridge dead-letters {verb} CONFIG' for verb in ('summary', 'list', 'export', 'show --key rejected-1')),
    'bus ls', 'bus check', 'bus publish spare EVENT', 'bus show spare', 'bus move spare orders', 'bus get orders', 'bus purge orders', 'bus vacuum',
    'bus delete spare', 'notify order.paid {}', 'bridge send CONFIG EVENT --route good',
    'bridge dead-letters purge CONFIG --key rejected-2 --yes', 'bridge replay CONFIG', 'bridge check EVENT', 'bridge check --no-such-flag',
    'doctor CONFIG', 'bridge doctor CONFIG', 'call price --topic shop', 'call unknown --topic shop', 'cast price --topic shop',
    'ping --topic shop --server first',
]
LISTENERS = {'bridge tail CONFIG --route good --count 1': 'bridge send CONFIG EVENT --route good', 'listen --pool copies --count 1': 'notify order.paid {}'}
NEED_URL = 'bus', 'notify', 'listen', 'call', 'cast', 'ping'


def members(value, path=''):
    """The path of each member of a JSON value, and its type unless the member is null."""
    yield path
    if value is not None:
        yield f'{path}: {"number" if type(value) in (int, float) else type(value).__name__}'
    if isinstance(value, dict):
        for name, member in value.items():
            yield from members(member, f'{path}.{name}')
    elif isinstance(value, list):
        for item in value:
            yield from members(item, f'{path}[]')


def observe_response(admin, method, path, body=None):
    response = admin.ask(path, method, body)
    media_type = response.headers.get_content_type()
    facts = [response.status, media_type, *(members(response.json()) if 'json' in media_type else ())]
    return {f'{method} {path}: {fact}' for fact in facts}


def command_line(executable, command, files, bus):
    words = [files.get(word, word) for word in command.split()] + ['--url', bus.url()] * command.startswith(NEED_URL)
    return [executable, *words, '--json']


def describe_result(command, status, output):
    return {f'{command}: {fact}' for fact in (f'exit status {status}', *members(list(map(json.loads, output.splitlines()))))}


def observe_command(executable, command, files, bus):
    done = subprocess.run(command_line(executable, command, files, bus), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, timeout=PATIENCE_S,
                          check=False)
    assert (done.returncode == 64) == ('no-such-flag' in command), command
    return describe_result(command, done.returncode, done.stdout)


def observe_listener(executable, command, files, bus):
    listener = process.spawn(command_line(executable, command, files, bus), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    try:
        assert process.wait_readable(listener.stderr, PATIENCE_S) and listener.stderr.readline() == 'listening\n'
        observe_command(executable, LISTENERS[command], files, bus)
        output, _ = listener.communicate(timeout=PATIENCE_S)
    finally:
        process.end(listener)
    return describe_result(command, listener.returncode, output)


def make_config(bus, api, port):
    routes = {name: {'name': name, 'from': {'binding': {'exchange': 'amq.topic', 'keys': [name], 'queue': name}}, 'to': {'url': f'{api.url}/{name}'},
                     'backoff': {'base': '10m', 'cap': '10m'}} for name in QUEUES}
    routes['blocked'] |= {'order': 'key', 'order_key': '{json:/account}', 'strict': True, 'delivery_limit': 'none'}
    routes['rpc'] = {'name': 'rpc', 'from': {'rpc': {'topic': 'shop', 'server': 'first'}}, 'to': {'url': f'{api.url}/rpc'}}
    inbound = {'name': 'inbound', 'from': {'http': '/orders'}, 'to': {'queue': 'orders'}, 'max_message': '1KiB'}
    return entry_config(bus.url(), *routes.values(), inbound, port=port, park={'ladder': ['10m']}, admin={'listen': f'127.0.0.1:{process.free_port()}'})


def send_events(bus, admin, port):
    """Returns when each event is delivered, dead-lettered, or in a long backoff."""
    for name in 'good-1', 'rejected-1', 'rejected-2', 'delayed-1', 'blocked-1':
        bus.publish(b'{"account": "acme"}', exchange='amq.topic', key=name.partition('-')[0], properties={'message_id': name, 'type': 'order.paid'})
    client = Client(port)
    assert [client.send('/orders')[0], client.send('/orders', b' ' * 2000)[0], client.send('/missing')[0]] == [202, 413, 404]
    client.close()
    for name, counter, count in ('good', 'delivered', 1), ('rejected', 'dead', 2), ('delayed', 'parked', 1), ('blocked', 'blocking_count', 1):
        poll(lambda: admin.route(name).get(counter) == count, f'"{counter}": {count} in the route {name}')


def observe(executable, folder):
    bus, port, seen = FileBus(folder / 'bus.db', executable), process.free_port(), types.SimpleNamespace()
    (folder / 'event.json').write_text('{"order": 17}')
    bus.publish(b'{}', exchange='', key='orders')
    with Api() as api, Bridge(make_config(bus, api, port), executable=executable) as bridge:
        api.respond = lambda request: FAILURES.get(request.path, 200)
        admin, files = Admin(bridge.ready()), {'CONFIG': bridge.config_path, 'EVENT': folder / 'event.json'}
        send_events(bus, admin, port)
        seen.headers = {name for request in api.answered.wait_for(5) for name in request.headers}
        admin.wait_for('/status?queues=now', lambda response: response.json()['queues'])
        seen.admin = {fact for path in READS for fact in observe_response(admin, 'GET', path)}
        seen.metrics = {(name, label) for name, labels in admin.metrics() for label in ('', *dict(labels))}
        seen.commands = {fact for command in COMMANDS for fact in observe_command(executable, command, files, bus)}
        seen.commands |= {fact for command in LISTENERS for fact in observe_listener(executable, command, files, bus)}
        seen.admin |= {fact for path, body in CHANGES.items() for fact in observe_response(admin, 'POST', path, body)}
    return seen


@pytest.fixture(scope='module')
def released(tmp_path_factory):
    return observe(released_program(), tmp_path_factory.mktemp('released'))


@pytest.fixture(scope='module')
def current(tmp_path_factory):
    return observe(program(), tmp_path_factory.mktemp('current'))


def test_the_admin_api_keeps_its_paths_methods_and_members(released, current):
    assert 'GET /routes: [].blocking[].id: str' in released.admin
    assert not sorted(released.admin - current.admin)


def test_commands_keep_their_exit_statuses_and_members(released, current):
    assert {'bus ls: [].ready: number', 'call price --topic shop: [].result', 'call unknown --topic shop: [].error',
            'bridge tail CONFIG --route good --count 1: [].body: str'} <= released.commands
    assert not sorted(released.commands - current.commands)


def test_exported_metrics_keep_their_labels(released, current):
    assert ('celadon_bridge_dead_total', 'reason') in released.metrics
    assert not sorted(released.metrics - current.metrics)


def test_requests_keep_their_headers(released, current):
    assert 'x-celadon-maybe-delivered' in released.headers
    assert not sorted(released.headers - current.headers)


def test_released_python_programs_print_the_same(bus):
    path = ROOT / 'tests/released/0.15/around.py'
    done = subprocess.run([*PYTHON, path, bus.url()], env=driver_environment(), stdout=subprocess.PIPE, text=True, timeout=PATIENCE_S, check=True)
    assert done.stdout == path.with_suffix('.out').read_text()


def test_released_c_examples_compile_and_print_the_same():
    """The numbered examples need no peer."""
    folder = released_examples()
    extras = {'compute-agent.c': [folder / 'agent/instances.c', '-lsqlite3'], 'host-agent.c': ['-lvirt']}
    has_libvirt = subprocess.run(['pkg-config', '--exists', 'libvirt'], check=False).returncode == 0
    for source in folder.glob('*.c'):
        if has_libvirt or source.name != 'host-agent.c':
            compile_example(source, *extras.get(source.name, []))
    numbered = [path for path in map(compile_example, folder.glob('programming/*.c')) if path.name[0].isdigit()]
    assert len(numbered) > 20
    for path in numbered:
        subprocess.run([ROOT / 'tools/check-output', path, path.with_suffix('.out')], timeout=PATIENCE_S, check=True)
