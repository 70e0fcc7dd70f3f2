# SPDX-License-Identifier: Apache-2.0
"""A worker's queue POOL.dead on a real broker: its listing, its replay, its permissions, and the manual's policy. The worker is the tutorial's."""

import contextlib
import json
import re
import shlex
from pathlib import Path

import pytest

from parts import FileBus, poll, run_program
from parts.example import Example, built_example, wait_for_consumers

ROOT = Path(__file__).parents[2]
POOL, DEAD = 'backups', 'backups.dead'
PERMISSIONS = [r'^backups(\.dead)?$', r'^(backups|amq\.default)$', '^(backups|openstack)$']  # configure, write, read


def event(message_id, **payload):
    message = {'message_id': message_id, 'event_type': 'backup.end', 'priority': 'INFO', 'payload': payload, '_context_auth_token': 'secret-token'}
    return json.dumps({'oslo.version': '2.0', 'oslo.message': json.dumps(message)})


def publish(bus, *bodies, **headers):
    bus.publish(*map(str.encode, bodies), exchange='', key=POOL, **headers)


@contextlib.contextmanager
def running_worker(bus, url=None, **options):
    with Example(built_example('minimal-worker'), url or bus.url(), **options) as worker:
        wait_for_consumers(bus, POOL, 1)
        yield worker
        assert worker.stop() == 0
    wait_for_consumers(bus, POOL, 0)


def wait_for_log(worker, text, count=1):
    poll(lambda: sum(text in line for line in worker.log.items()) >= count, f'{count} log lines with {text}')


def read_dead_letters(url, subcommand, *flags):
    done = run_program('bridge', 'dead-letters', subcommand, '--queue', DEAD, '--json', *flags, environment={'CELADON_URL': url})
    assert done.returncode == 0, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


def list_reasons(url, *flags):
    return sorted((letter['reason'], letter['idempotency_key']) for letter in read_dead_letters(url, 'list', *flags))


def set_the_manuals_policy(bus):
    page = (ROOT / 'docs/reference/worker-failures.md').read_text()
    command = re.search(r'^rabbitmqctl (set_policy .*?)^```', page, re.MULTILINE | re.DOTALL)[1]
    words = shlex.split(command.replace('\\\n', '').replace('-p /', f'-p {bus.name}').replace('inventory-events', POOL))
    bus.broker.ctl(*words)
    return json.loads(words[-1])


@pytest.mark.brokers
def test_dead_letters_are_listed_without_their_tokens_and_can_be_replayed(bus, tmp_path):
    rejected, unprocessable = ('rejected', 'bad'), ('unprocessable', '')
    with open(tmp_path / 'output', 'w') as output, running_worker(bus, stdout=output) as worker:
        publish(bus, event('bad', host='a'), 'not JSON', event('good', disk='sda'))
        wait_for_log(worker, 'was moved', 2)
        assert list_reasons(bus.url(), '--since', '-1h') == [rejected, unprocessable]
        assert list_reasons(bus.url(), '--match', 'event_type eq backup.end') == [rejected]
        shown, = read_dead_letters(bus.url(), 'show', '--key', 'bad', '--reason', 'rejected')
        assert shown['error'] == 'the payload has no disk'
        assert '_context_auth_token' in json.dumps(shown) and 'secret-token' not in json.dumps(shown)

        assert run_program('bus', 'move', '--url', bus.url(), DEAD, POOL).returncode == 0
        wait_for_log(worker, 'was moved', 4)
    assert (tmp_path / 'output').read_text() == 'backup.end: sda\n'
    assert ({message.body.decode() for message in bus.take(DEAD, 2)}, bus.empty(POOL)) == ({event('bad', host='a'), 'not JSON'}, [])


@pytest.mark.long
@pytest.mark.brokers
def test_listings_do_not_reach_the_delivery_limit_of_an_existing_dead_letter_queue(bus):
    bus.bind_queue(DEAD, 'other', [], durable=True, arguments={'x-queue-type': 'quorum', 'x-delivery-limit': 1})
    with running_worker(bus) as worker:
        for count in range(1, 5):
            publish(bus, event(str(count)))
            wait_for_log(worker, 'was moved', count)
            assert len(list_reasons(bus.url())) == count
    assert len(bus.take(DEAD, 4)) == 4


def test_the_listing_reads_the_embedded_broker_and_creates_no_file(tmp_path):
    bus = FileBus(tmp_path / 'bus.db')
    listing = 'bridge', 'dead-letters', 'list', '--queue', DEAD
    assert (run_program(*listing, '--url', bus.url()).returncode, list(tmp_path.iterdir())) == (1, [])
    assert run_program(*listing, 'bridge.yaml').returncode == run_program(*listing[:3]).returncode == 64
    with Example(built_example('minimal-worker'), bus.url()) as worker:
        poll(lambda: (tmp_path / 'bus.db').exists() and (pool := bus.queue(POOL)) and pool.consumers, 'the worker')
        publish(bus, event('bad'))
        wait_for_log(worker, 'was moved')
    bus.publish(b'from elsewhere', exchange='', key=DEAD)
    assert list_reasons(bus.url()) == list_reasons(bus.url()) == [('rejected', 'bad'), ('unknown', '')]


@pytest.mark.long
@pytest.mark.brokers
def test_a_missing_permission_is_named_and_loses_nothing(bus):
    def permit(configure, write, read):
        bus.broker.change(f'rabbit_auth_backend_internal:set_permissions(<<"{user}">>, <<"{bus.name}">>, '
                          f'<<{json.dumps(configure)}>>, <<{json.dumps(write)}>>, <<{json.dumps(read)}>>, <<"test">>)')

    configure, write, read = PERMISSIONS
    user = bus.add_user(['^backups$', write, read])
    with Example(built_example('minimal-worker'), bus.url(user)) as worker:
        assert worker.wait_exit() == 1
        assert any(DEAD in line and '"configure"' in line for line in worker.log.items())
    permit(configure, '^backups$', read)
    with running_worker(bus, bus.url(user)) as worker:
        publish(bus, event('bad'))
        wait_for_log(worker, '"write" on amq.default')
        permit(*PERMISSIONS)
        wait_for_log(worker, 'was moved')
    assert (len(bus.take(DEAD, 1)), bus.empty(DEAD), bus.empty(POOL)) == (1, [], [])


@pytest.mark.long
@pytest.mark.brokers
def test_a_classic_pool_is_used_with_a_warning(bus):
    bus.bind_queue(POOL, 'other', [], durable=True, arguments={'x-queue-type': 'classic'})
    publish(bus, event('bad'))
    with running_worker(bus) as worker:
        wait_for_log(worker, 'TRANSPORT-AS-IT-IS')
        assert len(bus.take(DEAD, 1)) == 1


@pytest.mark.long
@pytest.mark.brokers
def test_the_manuals_policy_keeps_events_at_the_delivery_limit_and_the_worker_keeps_unreadable_headers(bus):
    def crash_a_consumer():
        with bus.channel() as channel:
            return channel.basic_get(POOL) is not None

    with running_worker(bus):
        policy = set_the_manuals_policy(bus)
    publish(bus, event('crash'))
    for _ in range(policy['delivery-limit'] + 1):
        poll(crash_a_consumer, 'a redelivery')
    poll(lambda: list_reasons(bus.url(), '--since', '-1h') == [('delivery_limit', 'crash')], 'the dead letter')

    nested = 1
    for _ in range(20):
        nested = {'level': nested}
    with running_worker(bus) as worker:
        publish(bus, event('unreadable', disk='sda'), nested=nested)
        wait_for_log(worker, 'was moved')
    assert [message.body.decode() for message in bus.take(DEAD, 2)] == [event('crash'), event('unreadable', disk='sda')]
