# SPDX-License-Identifier: Apache-2.0
"""Provokes each row of the manual's RabbitMQ pitfalls, and each "Verify" of the production checklist, with the manual's permissions.

Two checks of the checklist are elsewhere: "Durable exchanges" in test_bridge_doctor.py, and "Alerts" in test_bridge_monitoring.py.
"""

import re

import pytest

from parts import poll, releases, run_program
from parts.cluster import Cluster
from parts.diagnosed import ORDERED, QUORUM, SINGLE, Diagnosed, Report, binding
from parts.production import ROOT, policy_commands
from parts.rabbitmq import PASSWORD, connect


def wait_for_finding(site, finding, is_present=True):
    """The management API shows counts and policies some seconds late."""
    poll(lambda: (finding in site.doctor().problems) == is_present, finding)


def fill(site, queue):
    site.declare(queue=queue)
    site.bus.publish('1', '2', '3', exchange='', key=queue)


def with_policy(site, definition, arguments=None):
    site.bus.set_policy('all', '.*', definition)
    site.declare(arguments)


# --- Pitfalls -------------------------------------------------------------------------------------

CYCLE = {'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'orders'}
PITFALLS = {  # the manual's row: the route's settings, the provocation, and words of the finding
    'Delivery limit': ({}, lambda site: site.declare(QUORUM | {'x-delivery-limit': 5}), 'with delivery-limit 5'),
    'Growing queues': ({}, lambda site: fill(site, 'notifications.info'), '"notifications.info": 3 messages, and no consumer. oslo'),
    'No consumers': ({}, lambda site: fill(site, 'other'), '"other": 3 messages, and no consumer'),
    'Delayed retries': (ORDERED, lambda site: with_policy(site, {'delayed-retry-type': 'all', 'delayed-retry-min': 1000}, QUORUM), 'are overtaken'),
    '`consumer-timeout`': ({}, lambda site: site.declare(QUORUM | {'x-consumer-timeout': 60000}), 'consumer-timeout is 1m'),
    'Unsafe dead-letter exchange': ({}, lambda site: site.declare({'x-dead-letter-exchange': 'other'}), 'dead-letters at most once'),
    'Dead-letter cycle': ({}, lambda site: site.declare(CYCLE), 'dead-letters to itself'),
    'Mirrored queues': ({}, lambda site: with_policy(site, {'ha-mode': 'all'}), 'classic mirrored queue'),
    'Transient queue': ({}, lambda site: site.declare(durable=False), '"orders": it is not durable'),
    'Transient exchange': (binding(), lambda site: site.declare_exchange(durable=False), 'exchange "shop" is transient'),
    'Auto-delete': ({}, lambda site: site.declare(auto_delete=True), 'it is auto-delete'),
    'No single active consumer': (ORDERED, lambda site: site.declare(QUORUM), 'no single active consumer'),
    'Removed binding key': (binding(keys=['new']), lambda site: site.bus.bind_queue('orders', 'shop', ['old'], durable=True), 'with the key "old"'),
    'Streams': ({}, lambda site: site.declare({'x-queue-type': 'stream'}), 'is a stream'),
    '`message-ttl`, `expires`': ({}, lambda site: with_policy(site, {'message-ttl': 60000}), 'during an API outage are deleted'),
    'Overdue delayed events': ({}, lambda site: fill(site, 'celadon.park.overdue'), '3 delayed events are overdue'),
    'Stuck delayed messages': ({}, lambda site: fill(site, 'celadon.delay.unroutable'), '3 delayed messages have stopped'),
    '`max-length`': ({}, lambda site: site.declare({'x-max-length': 5}), 'drops the oldest messages'),
}
CLUSTER_PITFALLS = {'One member', 'Slow failover', 'RabbitMQ 3.8.10 to 3.12.4'}
ONLY_ON = {'Delayed retries': releases.NEWEST, 'Mirrored queues': releases.OLDEST, 'Transient exchange': releases.OLDEST}


def test_each_pitfall_of_the_manual_has_a_test():
    section = (ROOT / 'docs/operations/rabbitmq.md').read_text(encoding='utf-8').partition('## Pitfalls')[2].partition('\n#')[0]
    assert set(re.findall(r'^\| \[?(.*?)(?:\]| \|)', section, re.MULTILINE)) == {'Pitfall', *PITFALLS, *CLUSTER_PITFALLS}


@pytest.mark.long
@pytest.mark.brokers
@pytest.mark.parametrize('row', PITFALLS)
def test_doctor_reports_the_pitfall(bus, api, row):
    if ONLY_ON.get(row, bus.broker.version) != bus.broker.version:
        pytest.skip(f'a pitfall of RabbitMQ {ONLY_ON[row]}')
    settings, provoke, finding = PITFALLS[row]
    site = Diagnosed(bus, api.url, settings)
    assert finding not in site.doctor().problems
    provoke(site)
    wait_for_finding(site, finding)


def check_doctor_with_one_link_cut(cluster, bus, api):
    """The management API's node loses its link to the node of the queue `far`. The bridge's node reaches both nodes."""
    asked, connected, far = cluster.nodes
    site = Diagnosed(bus, api.url, {'from': {'queue': 'far'}})
    site.write_config(site.url.replace(f':{asked.port}/', f':{connected.port}/'))
    bus.set_policy('far', '^far$', {'delivery-limit': 10**9}, priority=100)
    with connect(far.port, bus.name) as connection:
        connection.channel().queue_declare('far', durable=True, auto_delete=False, arguments={'x-queue-type': 'quorum', 'x-quorum-initial-group-size': 1})
    missed_policy, unreachable = '"far": a quorum queue with delivery-limit 20', f'node {far.name} is down, or a network partition'
    wait_for_finding(site, missed_policy, False)
    assert unreachable not in site.doctor().problems

    cluster.cut_links(far, [asked])
    poll(lambda: '"far": its policy' in site.doctor().unseen, 'a queue without statistics')
    report = site.doctor()
    assert unreachable in report.risk and missed_policy not in report.problems and report.wrong == ''


@pytest.mark.long
@pytest.mark.brokers
def test_doctor_reports_the_pitfalls_of_a_cluster_and_accepts_the_policy_of_the_checklist(api):
    with Cluster(frugal=True) as cluster:
        for node in cluster.nodes:
            node.start_management()
        bus = cluster.vhost()
        site = Diagnosed(bus, api.url, {}, {'name': 'alone', 'from': {'queue': 'alone'}})
        site.declare(QUORUM)
        site.declare(QUORUM | {'x-quorum-initial-group-size': 1}, 'alone')
        wait_for_finding(site, '"alone": it has one replica in a cluster of 3 nodes')
        rows = bus.broker.ctl('list_queues', '-p', bus.name, 'name', 'type', 'members').splitlines()
        assert {row.split()[0]: row.count('@') for row in rows if '\tquorum' in row} == {'orders': 3, 'alone': 1}

        slow = '"orders": when a bridge\'s node fails'
        wait_for_finding(site, 'update to 3.12.5', bus.broker.version == releases.OLDEST)
        wait_for_finding(site, slow, bus.broker.version == releases.NEWEST)
        if bus.broker.version == releases.NEWEST:
            for command in policy_commands(bus.name):
                bus.broker.ctl(*command)
            wait_for_finding(site, slow, False)
            bus.set_policy('older', '^orders$', {'overflow': 'reject-publish'})
            wait_for_finding(site, 'set consumer-disconnected-timeout to 5000 in the queue\'s policy "older"')
            check_doctor_with_one_link_cut(cluster, bus, api)


@pytest.mark.brokers
def test_a_policy_for_queues_that_do_not_exist_yet_is_reported_or_unseen(bus):
    """The version of RabbitMQ decides whether the tag `monitoring` may list policies."""
    site = Diagnosed(bus)
    bus.set_policy('all', '.*', {'message-ttl': 1000, 'expires': 600000})
    report = site.doctor()
    assert ('dead letters are deleted' in report.risk) != ('"policymaker"' in report.unseen)
    site.set_tags(site.monitoring_user, 'monitoring, policymaker')
    report = site.doctor()
    assert 'dead letters are deleted' in report.risk and 'after 10m without use' in report.risk and 'policymaker' not in report.unseen


# --- The checklist --------------------------------------------------------------------------------

@pytest.mark.brokers
def test_check_online_names_each_missing_permission(bus, api):
    site = Diagnosed(bus, api.url, binding())
    site.declare_exchange()
    assert site.check_online().wrong == ''
    for column, permission in enumerate(['configure', 'write', 'read']):
        site.set_permissions(site.user, site.permissions[:column] + ['^$'] + site.permissions[column + 1:])
        assert f'"{permission}"' in site.check_online().wrong


@pytest.mark.long
def test_check_online_verifies_the_login_and_the_certificate_of_each_node_and_api(broker, bus, api):
    def wrong(password, port):
        hosts = f'{site.user}:{PASSWORD}@localhost:{broker.tls_port},{site.user}:{password}@localhost:{port}'
        site.write_config(f'amqps://{hosts}/{bus.name}?ssl_ca_file={broker.certificates.ca}')
        return site.check_online().wrong

    site = Diagnosed(bus, api.url)
    valid, misnamed = broker.add_tls_port(), broker.add_tls_port('other')
    assert wrong(PASSWORD, valid) == ''
    assert wrong('outdated', valid).startswith(f'host localhost:{valid}: ')
    assert re.match(f'host localhost:{misnamed}: .*certificate', wrong(PASSWORD, misnamed))
    api.stop()
    site.routes[0]['to']['url'] = api.certify().start().https_url
    assert re.match('route "orders": .*certificate', wrong(PASSWORD, valid))


@pytest.mark.long
@pytest.mark.brokers
def test_doctor_names_each_policy_that_deletes_events_of_a_running_bridge(bus, api, start_bridge):
    site = Diagnosed(bus, api.url)
    site.declare(QUORUM)
    start_bridge(site.config, services=False).ready()
    poll(lambda: not site.doctor().problems.strip(), 'a report without problems')
    bus.set_policy('all', '.*', {'message-ttl': 1000, 'max-length': 5, 'delivery-limit': 3})
    for queue in 'orders', 'celadon.dead.orders':
        for finding in 'after 1s', 'beyond max-length', 'a quorum queue with delivery-limit 3':
            wait_for_finding(site, f'"{queue}": {finding}')


@pytest.mark.parametrize('timeout, is_too_long', [('31s', True), ('30s', False)])
def test_check_names_an_ordered_route_whose_timeout_is_too_long(bus, api, timeout, is_too_long):
    site = Diagnosed(bus, api.url, ORDERED | {'to': {'url': api.url, 'timeout': timeout}})
    assert ('half the heartbeat timeout' in Report('bridge', 'check', site.path).risk) == is_too_long


@pytest.mark.parametrize('mem_max, is_too_low', [('8MiB', True), ('128MiB', False)])
def test_the_log_names_a_memory_limit_that_is_too_low(bus, api, start_bridge, mem_max, is_too_low):
    site = Diagnosed(bus, api.url, {'max_message': '9MiB'})
    site.declare()
    assert bool(start_bridge(f'{site.config}mem_max: {mem_max}\n', services=False).ready().lines('BRIDGE-CAPACITY')) == is_too_low


@pytest.mark.long
@pytest.mark.brokers
def test_rabbitmqctl_lists_both_bridges_and_one_active_consumer_of_an_ordered_route(bus, api, start_bridge):
    site = Diagnosed(bus, api.url, ORDERED, {'name': 'shared', 'from': {'queue': 'shared'}, **ORDERED})
    site.declare(QUORUM | SINGLE)
    site.declare(QUORUM, 'shared')
    for _ in range(2):
        start_bridge(site.config, services=False).ready()
    rows = bus.broker.ctl('list_consumers', '-p', bus.name, 'queue_name', 'active').splitlines()
    for queue in 'orders', 'shared':  # the printed permissions hide both queues' arguments, so both routes take turns
        assert sorted(row for row in rows if f'{queue}\t' in row) == [f'celadon.park.turn.{queue}\tfalse', f'celadon.park.turn.{queue}\ttrue', f'{queue}\ttrue']
    assert site.doctor().wrong == ''


def test_explain_shows_that_a_400_dead_letters_the_event(bus):
    output = run_program('bridge', 'explain', Diagnosed(bus).path, '{}', '--status', '400').stdout
    assert 'HTTP 400: reject' in output and 'celadon.dead.orders' in output
