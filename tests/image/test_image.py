# SPDX-License-Identifier: Apache-2.0
"""The container image, run by podman: without root, without a place to write to, with its configuration as Kubernetes mounts it."""

import base64
import json
import pathlib
import subprocess
import tarfile

import pytest
from container import ARCHIVE, ROOT, Mounted

from parts import Admin, bridge_config, process, rabbitmq, route

MEGABYTES_MAX = 20
SECRETS = {'rabbitmq': rabbitmq.PASSWORD}


def version(*flags):
    return subprocess.run([ROOT / 'tools/version', *flags], capture_output=True, text=True, check=True).stdout.strip()


def notification(number):
    return json.dumps({'message_id': f'id-{number}', 'event_type': 'compute.instance.create.end', 'publisher_id': 'compute.host-1',
                       'priority': 'INFO', 'payload': {'number': number}, 'timestamp': '2026-11-23 15:00:00.000001'}).encode()


def secret_url(bus, **options):
    """The URL of the bus, with the password in a secret."""
    return bus.url(password='{credential:rabbitmq}', **options)


def configuration(bus, api, **settings):
    admin = {'listen': '127.0.0.1:0', 'probes': '127.0.0.1:0'}
    return bridge_config(secret_url(bus), route(api.url, **settings), admin=admin)


def probes(container):
    """The endpoints that a kubelet asks."""
    admin = Admin(container)
    line = container.log.first(lambda line: line.id == 'BRIDGE-ADMIN' and 'health checks' in line.text, what='probes')
    admin.address = line.text.removeprefix('serves health checks and metrics at ')
    return admin


def test_events_are_delivered_probes_answer_and_sigterm_lets_requests_end(bus, api, start_container):
    container = start_container(configuration(bus, api), secrets=SECRETS).ready()
    kubelet = probes(container)
    assert [kubelet.ask(path).status for path in ('/livez', '/startupz', '/readyz')] == [200] * 3
    gate = api.hold()
    bus.publish(notification(1))
    api.requests.wait_for(1)

    container.terminate()
    container.wait_log('BRIDGE-DRAINING')
    assert kubelet.ask('/livez').status == 200 and kubelet.ask('/readyz').status == 503
    gate.answer(200)

    assert container.wait_exit() == 0
    assert '1 events delivered' in container.lines('BRIDGE-STOPPED')[0].text
    assert bus.queue('celadon')[:2] == (0, 0)


@pytest.mark.parametrize('user', ['65532:65532', '1000770000'])
def test_the_directory_of_a_long_replay_is_writable(podman, user):
    podman.run('--read-only=false', f'--user={user}', 'celadon', 'notify', '--url', 'bus:///var/tmp/bus.db', 'written', '{}')


def test_what_has_not_ended_in_time_goes_back(bus, api, start_container):
    config = configuration(bus, api).replace('drain: 30s', 'drain: 200ms')
    container = start_container(config, secrets=SECRETS).ready()
    api.hold()
    bus.publish(notification(1))
    api.requests.wait_for(1)
    assert container.drain() == 0
    assert bus.queue('celadon')[:2] == (1, 0)


def test_a_second_sigterm_ends_it_at_once(bus, api, start_container):
    """The kernel keeps signals from process 1 that it has no handler for."""
    container = start_container(configuration(bus, api), secrets=SECRETS).ready()
    api.hold()
    bus.publish(notification(1))
    api.requests.wait_for(1)
    container.terminate()
    container.wait_log('BRIDGE-DRAINING')
    container.terminate()
    container.wait_exit()
    assert bus.queue('celadon')[:2] == (1, 0)


def test_a_changed_configmap_and_a_changed_secret_are_followed(bus, api, start_container):
    to = {'url': f'{api.url}/a', 'auth': {'bearer': 'credential:token'}}
    secrets = {**SECRETS, 'token': 'old'}
    container = start_container(configuration(bus, api, to=to), secrets=secrets).ready()
    bus.publish(notification(1))
    assert api.requests.wait_for(1)[0].headers['authorization'] == 'Bearer old'

    container.secrets.replace(**{**secrets, 'token': 'new'})
    container.write_config(configuration(bus, api, to={**to, 'url': f'{api.url}/b'}))
    container.wait_log('BRIDGE-RELOADED')
    bus.publish(notification(2))
    request = api.requests.wait_for(2)[1]
    assert (request.path, request.headers['authorization']) == ('/b', 'Bearer new')

    container.write_config('routes: []\n')
    assert 'the previous configuration stays active' in container.wait_log('BRIDGE-RELOAD-FAILED').text
    assert container.drain() == 0


@pytest.mark.parametrize('config, said', [
    ('transport: rabbit://\nrotes: []\n', '/etc/celadon/bridge.yaml:2:1: unknown key "rotes"'),
    ('transport: "rabbit://guest:{credential:nothing}@127.0.0.1/"\nroutes: []\n', 'cannot be read from /run/secrets/nothing: No such file'),
])
def test_a_wrong_configuration_is_told_and_ends_the_container(start_container, config, said):
    container = start_container(config, services=False)
    assert container.wait_exit() == 78
    assert any(said in line.raw for line in container.log.items())


def test_any_user_and_an_authority_of_ones_own_will_do(bus, api, start_container):
    """As OpenShift has it: a user that nobody knows. The broker's certificate and the API's are of an authority that takes the place of all others."""
    api.stop()
    api.certify().start()
    authorities = pathlib.Path(process.make_folder(), 'ca.pem')
    authorities.write_text(''.join(pathlib.Path(certificates.ca).read_text(encoding='utf-8') for certificates in (api.certificates, bus.broker.certificates)),
                           encoding='utf-8')
    url = secret_url(bus, host='localhost', port=bus.broker.tls_port, ssl='true')
    container = start_container(bridge_config(url, route(f'{api.https_url}/tls', durable=True)), secrets=SECRETS,
                                options=['--user=1000770000', f'--volume={authorities}:/etc/ssl/certs/ca-certificates.crt:ro']).ready()
    bus.publish(notification(1))
    assert api.requests.wait_for(1)[0].path == '/tls'
    assert container.drain() == 0


def test_a_dead_letter_that_the_broker_does_not_take_waits_until_there_is_a_place_for_it(bus, api, podman, start_container):
    with bus.channel() as channel:
        channel.queue_declare('jobs', durable=True, auto_delete=False)
    bus.publish(b'x' * 100000, exchange='', key='jobs')
    api.respond = lambda request: 400
    config = configuration(bus, api, match=None, **{'from': {'queue': 'jobs'}})
    with bus.broker.limit_messages(50000):
        container = start_container(config, secrets=SECRETS).ready()
        said = container.wait_log('BRIDGE-DEAD-LETTER-FAILED').text
        assert '/var/lib/celadon' in said
        assert container.drain() == 0
        assert bus.queue('jobs')[:2] == (1, 0)

        container = start_container(config, secrets=SECRETS, options=['--volume=celadon-data:/var/lib/celadon']).ready()
        container.wait_log('BRIDGE-DEAD-LETTER-FILE')
        assert container.drain() == 0
        assert bus.queue('jobs')[:2] == (0, 0)
    stored = podman.run('--volume=celadon-data:/var/lib/celadon', 'celadon', 'bus', 'ls', '--json', '--url', 'bus:///var/lib/celadon/bus.db')
    assert json.loads(stored)['ready'] == 1


def test_the_default_bus_of_the_readme_stores_an_order(podman):
    assert [queue['ready'] for queue in podman.queues_of_the_default_bus()] == [1]


def test_other_commands_run_too_and_have_jq_and_character_sets(podman):
    """Both are files that no program of the image is linked with."""
    message = {'routing_key': 'q', 'content_type': 'application/json; charset=iso-8859-15',
               'body_base64': base64.b64encode('{"price": "5 €"}'.encode('iso-8859-15')).decode()}
    config = 'transport: "memory://"\nroutes:\n  - {name: a, from: {queue: q}, to: {url: "http://h/", transform: {jq: "[.price, 6 * 7]"}}}\n'
    files = Mounted(bridge_yaml=config, event_json=json.dumps(message))
    said = podman.run(f'--volume={files.path}:/etc/celadon:ro', 'celadon', 'bridge', 'explain', '/etc/celadon/bridge.yaml', '/etc/celadon/event.json')
    assert '["5 €",42]' in said


def test_a_schedule_finds_its_time_zone(podman):
    config = 'transport: "memory://"\nroutes:\n  - {name: a, from: {schedule: "0 8 * * *", timezone: Asia/Kolkata}, to: {url: "http://h/"}}\n'
    files = Mounted(bridge_yaml=config)
    assert 'T08:00:00+05:30' in podman.run(f'--volume={files.path}:/etc/celadon:ro', 'celadon', 'bridge', 'explain', '/etc/celadon/bridge.yaml')


def test_the_image_is_small_and_says_what_it_is(podman):
    assert ARCHIVE.stat().st_size < MEGABYTES_MAX * 1e6
    image = podman.image()
    assert image['Labels']['org.opencontainers.image.version'] == version()
    assert int(image['User'].partition(':')[0]) > 0
    assert podman.run('celadon', '--version') == f'celadon {version()}\n'


def test_nothing_in_the_archive_tells_when_it_was_packed():
    with tarfile.open(ARCHIVE) as archive:
        layer = archive.extractfile(max(archive, key=lambda member: member.size))
        with tarfile.open(fileobj=layer) as files:
            assert {member.mtime for member in (*archive, *files)} == {int(version('--date'))}
