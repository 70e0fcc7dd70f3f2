# SPDX-License-Identifier: Apache-2.0
"""Delayed messages in `check` and `doctor`, and on outbound routes."""

import concurrent.futures
import json
import re
import shlex
import threading
import time

import pytest

from parts import Admin, bridge_config, declared, entry_config, lasting_queues, poll, run_program
from parts.diagnosed import ORDERED, QUORUM, SINGLE, Diagnosed, Report

PREFIX = 'celadon.delay.'
LATER = {'name': 'later', 'from': {'http': '/later'}, 'to': {'queue': 'orders', 'delay': '{headers.delay}', 'declare': False}}


class Delaying(Diagnosed):
    """The configuration also has an inbound route that delays messages for the queue `orders`."""

    def write_config(self, transport):
        self.config = entry_config(transport, *self.routes, LATER, park={'ladder': ['1m']})
        self.path.write_text(self.config)


def send(client, delay, count=1, path='/later'):
    assert [client.send(path, Delay=delay)[0] for _ in range(count)] == [202] * count


def wait_for_risk(report, words):
    """The management API shows counts and policies some seconds late. Returns the finding."""
    found = []
    poll(lambda: found.extend(line for line in report().risk.splitlines() if words in line) or found, words, 90)
    return found[0]


# --- check and doctor -----------------------------------------------------------------------------

@pytest.mark.brokers
def test_check_online_names_each_missing_permission_and_declares_nothing(bus, api):
    site = Delaying(bus, api.url)
    site.declare(QUORUM)
    before = declared(bus)
    assert site.check_online().wrong == ''
    for column, permission in enumerate(['configure', 'write', 'read']):
        patterns = list(site.permissions)
        patterns[column] = patterns[column].replace(r'celadon\.delay\.', 'other')
        site.set_permissions(site.user, patterns)
        wrong = site.check_online().wrong
        assert wrong.startswith('route "later": ') and f'"{permission}"' in wrong and PREFIX in wrong
    assert declared(bus) == before


@pytest.mark.long
@pytest.mark.brokers
@pytest.mark.sanitized
def test_a_policy_is_reported_before_the_first_delay_and_its_remedy_works(bus, api):
    site, plain = Delaying(bus, api.url), Diagnosed(bus, api.url)
    site.declare(QUORUM)
    bus.set_policy('tidy', '^celadon', {'expires': 600000})
    report = site.doctor()
    assert (PREFIX in report.risk) != (f'{PREFIX}* that do not exist yet' in report.unseen)
    for each in site, plain:
        each.set_tags(each.monitoring_user, 'monitoring, policymaker')
    report = plain.doctor()
    assert PREFIX not in report.problems + report.unseen + report.fine
    report = Report('bridge', 'doctor', '--url', bus.url(), *plain._management_flag(True))
    assert PREFIX not in report.problems and '"expires" is set by the policy "tidy", so RabbitMQ would delete' in report.unseen
    finding, = (line for line in site.check_online(management=True).risk.splitlines() if PREFIX in line)
    assert '"expires" is set by the policy "tidy"' in finding and finding in site.doctor().risk
    bus.broker.ctl(*shlex.split(finding.partition(': rabbitmqctl ')[2]))
    assert PREFIX not in site.doctor().problems
    assert PREFIX not in Report('bridge', 'doctor', '--url', bus.url(), *plain._management_flag(True)).unseen


@pytest.mark.long
def test_the_queue_limit_of_the_virtual_host_must_allow_the_steps(bus, api):
    site = Delaying(bus, api.url)
    site.set_tags(site.monitoring_user, 'monitoring, policymaker')
    bus.set_limit('max-queues', 20)
    assert 'the bridge needs 32 more' in site.check_online(management=True).wrong


@pytest.mark.long
def test_the_policies_of_another_programs_delays_are_reported(bus, api, ask):
    site = Diagnosed(bus, api.url)
    site.declare(QUORUM)
    send(ask(bus.url(), LATER)[1], '10m')
    bus.set_policy('tidy', r'^celadon\.delay\.', {'expires': 600000, 'message-ttl': 599000, 'max-length': 9, 'overflow': 'drop-head'})
    for key in 'expires', 'message-ttl', 'max-length', 'overflow':
        wait_for_risk(lambda: site.check_online(management=True), f'"{key}" is set by the policy "tidy"')
    assert 'tidy' in site.doctor().risk


@pytest.mark.long
def test_doctor_reports_no_risk_under_a_healthy_load(bus, api, ask):
    def keep_sending():
        while not stop.wait(0.02):
            send(client, '1s')

    site, stop = Delaying(bus, api.url), threading.Event()
    site.declare(QUORUM)
    client = ask(site.url, *site.routes, LATER, park={'ladder': ['1m']})[1]
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        sending = pool.submit(keep_sending)
        try:
            api.answered.wait_for(50)
            poll(lambda: 'delayed messages wait in the step queues' in site.doctor().fine, 'the counts')
            for _ in range(5):
                assert PREFIX not in site.doctor().problems
        finally:
            stop.set()
        sending.result()


@pytest.mark.long
def test_doctor_reports_stuck_messages_with_their_remedies(bus, api, ask):
    """`gone` is deleted, `lost` loses its exit queue, and the exit queue of `full` blocks the step 1s."""
    def has_all_findings():
        send(client, '1s', 100, '/full')  # a full quorum queue accepts some messages before it refuses the others
        report = site.doctor()
        print(report.wrong, report.risk, report.unseen, sep='\n')  # shown after a failure
        return all(words in report.risk for words in findings)

    site = Delaying(bus, api.url)
    routes = [{'name': name, 'from': {'http': f'/{name}'}, 'to': {'queue': name, 'delay': '{headers.delay}'}} for name in ('gone', 'lost', 'full')]
    client = ask(bus.url(), *routes)[1]
    for name in 'gone', 'lost':
        send(client, '1s', path=f'/{name}')
        bus.take(name, 1)
    for name, deleted in ('gone', 'gone'), ('lost', f'{PREFIX}queue.lost'):
        bus.delete_queue(deleted)
        bus.publish('1', '2', '3', exchange='', key=f'{PREFIX}1s', **{'x-celadon-delay-1s': f'{PREFIX}queue.{name}'})
    wait_for_risk(lambda: site.doctor(management=False), f'"{PREFIX}unroutable": 3 delayed messages')
    bus.refuse_publishes(f'{PREFIX}queue.full')
    findings = '3 delayed messages are overdue, because queue "gone" does not exist', f'"{PREFIX}unroutable": 3', 'the step is blocked'
    poll(has_all_findings, 'the findings', 90)
    command = re.search('`celadon (bus move .*?)`', wait_for_risk(lambda: site.doctor(management=False), 'unroutable'))[1]
    assert run_program(*command.replace('NAME', 'lost').split(), '--url', bus.url()).returncode == 0
    assert len(bus.take('lost', 3)) == 3


# --- Outbound routes ------------------------------------------------------------------------------

def consumer(api, **settings):
    return {'name': 'orders', 'from': {'queue': 'orders'}, 'to': {'url': api.url}, **settings}


def declare_orders(bus, arguments):
    bus.bind_queue('orders', keys=(), durable=True, arguments=arguments)


@pytest.mark.long
@pytest.mark.brokers
def test_a_delayed_event_is_parked_dead_lettered_and_replayed_like_any_other(bus, api, ask, tmp_path):
    """The event passes three queues before the source, which is more than the source's delivery limit."""
    declare_orders(bus, {'x-queue-type': 'quorum', 'x-delivery-limit': 2})
    api.respond = lambda request: 500
    route = consumer(api, max_attempts=3, hold_max='0s', backoff={'base': '1s', 'cap': '1s'})
    bridge, client = ask(bus.url(), route, LATER, park={'ladder': ['1s']})
    assert client.send('/later', Delay='4s', Idempotency_Key='k1')[0] == 202
    poll(lambda: bus.queue('celadon.dead.orders').ready == 1, 'the dead letter')
    assert [request.key for request in api.requests.items()] == ['k1'] * 3

    config = tmp_path / 'bridge.yaml'
    config.write_text(bridge_config(bus.url(), route, park={'ladder': ['1s']}))
    letter = json.loads(run_program('bridge', 'dead-letters', 'list', str(config), '--json').stdout)
    assert (letter['reason'], letter['attempts'], letter['queue']) == ('max_attempts', 3, 'orders')
    api.respond = lambda request: 200
    replay = run_program('bridge', 'replay', str(config))
    assert replay.returncode == 0, replay.stderr
    assert api.answered.wait_for(4)[3].key == 'k1'
    assert bridge.drain() == 0
    assert bridge.times_parked() >= 2 and not any(state.ready for state in lasting_queues(bus).values())
    assert not [line for line in bridge.log.items() if 'EARLY' in line.id]


@pytest.mark.long
def test_an_ordered_route_keeps_the_order_in_which_delayed_events_arrive(bus, api, ask):
    declare_orders(bus, QUORUM | SINGLE)
    failures = [500, 503]
    api.respond = lambda request: failures.pop() if failures else 200
    bridge, client = ask(bus.url(), consumer(api, **ORDERED), LATER)
    keys = [f'k{number}' for number in range(20)]
    assert [client.send('/later', Delay='1s', Idempotency_Key=key)[0] for key in keys] == [202] * 20
    assert [request.key for request in api.answered.wait_for(22)] == ['k0', 'k0', *keys]


def test_early_events_are_delivered_with_one_warning(bus, api, start_bridge):
    def publish(due):
        bus.publish('{}', exchange='', key='orders', **{'x-celadon-delay-due': due})

    declare_orders(bus, QUORUM)
    bridge = start_bridge(bridge_config(bus.url(), consumer(api), admin={'listen': '127.0.0.1:0'}), services=False).ready()
    now_ms = int(time.time() * 1000)
    for due in 'tomorrow', now_ms + 30_000:
        publish(due)
    api.answered.wait_for(2)
    bridge.catch_up()
    assert not bridge.lines('NOTIFICATION-EARLY')
    for _ in range(3):
        publish(now_ms + 3_600_000)
    api.answered.wait_for(5)
    assert Admin(bridge).ask('/readyz').status == 200
    assert bridge.drain() == 0
    assert len(bridge.lines('NOTIFICATION-EARLY')) == 1 and len(api.requests) == 5
