# SPDX-License-Identifier: Apache-2.0
"""One incident on the production deployment: the traffic, the operator's actions, Prometheus's alerts, and the final accounting."""

import collections
import contextlib
import http.client
import itertools
import json
import os
import re
import time
import urllib.parse

import yaml
from customers import WEBHOOK_ACCOUNTS, Customers, connect
from deployment import CONFIG, FOLDER, UNIT, procedure, section, steps

from parts import PATIENCE_S, Admin, poll

FULL = bool(os.environ.get('CELADON_SOAK'))
SMALL_SETTINGS = {'prefetch': 400, 'order_block_max': '2s'}
SMALL_PROMETHEUS = {'interval: 15s': 'interval: 1s', 'for: [123]m': 'for: 3s', r'\[9m:15s\]\) >= 36': '[10s:1s]) >= 10', '>= 180': '>= 3'}
TRAFFIC_PER_S, ORDERS_PER_S, WEBHOOKS_PER_S = 100 if FULL else 20, 2, 2
LIGHT_TRAFFIC_PER_S = 10  # for long incidents whose outcome does not depend on the load
SURGE_PER_S = 200  # of the account that has an incident, in addition to its share of the traffic
WAIT_S_MAX, PAGE_S_MAX, STALL_S_MAX = 5, 300, 600
STALLED = 'CeladonStrictRouteStalled'
RUNBOOK = section('Events of a strict route wait', 'TROUBLESHOOTING.md')
KEEP_PREVIOUS, EXPLAIN, COMPARE_PREFETCH, PRINT_DEFINITIONS, IMPORT_DEFINITIONS, RELOAD, VERIFY_ROUTES = procedure('Change the configuration')
DOCTOR, LIST_CONSUMERS, LIST_TARGETS = steps('Verify the deployment')
CONSUMERS = ['orders\ttrue', 'orders\ttrue', 'payments\tfalse', 'payments\ttrue', 'payments.globex\tfalse', 'payments.globex\ttrue']


class HostAdmin(Admin):
    """The admin API on a host's loopback address."""

    def __init__(self, host):
        self.host = host

    def _connect(self):
        connection = http.client.HTTPConnection('127.0.0.1:9180', timeout=PATIENCE_S)
        with self.host.network():
            connection.connect()
        return connection


class Prometheus:
    def __init__(self, deployment):
        self._host, self._files = deployment.hosts['prometheus'], deployment.files

    def start_without_history(self):
        for name in () if FULL else ('prometheus.yml', 'alerts.yaml', 'target-alerts.yaml'):
            text = self._files[name]
            for pattern, shorter in SMALL_PROMETHEUS.items():
                text = re.sub(pattern, shorter, text)
            self._host.write(f'/etc/prometheus/{name}', text)
        self._host.run('systemctl stop prometheus; find /var/lib/prometheus/metrics2 -mindepth 1 -delete; systemctl start prometheus')

    def query(self, expression):
        """The labels of each series. Waits while Prometheus starts."""
        series = []

        def responds():
            time.sleep(0.5)
            with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection(self._host.address, 9090, timeout=PATIENCE_S)) as client:
                client.request('GET', f'/api/v1/query?query={urllib.parse.quote(expression)}')
                if (response := client.getresponse()).status == 200:
                    series.extend(item['metric'] for item in json.load(response)['data']['result'])
                    return True
            return False

        poll(responds, 'Prometheus')
        return series

    def wait_for_scrapes(self):
        poll(lambda: len(self.query('celadon_bridge_queue_consumers{queue="payments"}')) == 2, 'the first scrapes', PATIENCE_S + 30)

    def alerts(self, state='firing', ever=False):
        """The names of the critical alerts."""
        selector = f'ALERTS{{severity="critical",alertstate=~"{state}"}}'
        return {labels['alertname'] for labels in self.query(f'count_over_time({selector}[1h])' if ever else selector)}


class Shop:
    """Begins with new bridge processes, empty queues and an empty Prometheus. A missed time limit is noted in `too_slow`, so that one run measures all."""

    def __init__(self, deployment, is_small):
        self.deployment, self.payments, self.prometheus = deployment, Customers(deployment), Prometheus(deployment)
        self.admins, self.too_slow = [HostAdmin(host) for host in deployment.bridges], []
        self.replayed = set()  # the ids of the dead letters that the operator has replayed
        self._settings = SMALL_SETTINGS if is_small else {}
        self.prefetch = self._settings.get('prefetch', 5000)
        deployment.start_nodes()
        self._stop_bridges()
        with self.channel() as channel:
            for queue in 'orders', 'payments', 'payments.globex', 'celadon.dead.payments':
                channel.queue_purge(queue)
        deployment.api.behave(self.payments.serve)
        self.edit()
        for admin in self.admins:
            admin.host.run(f'cat {FOLDER}/bridge.yaml > {CONFIG}; journalctl --rotate --vacuum-size=1; systemctl reset-failed; systemctl start {UNIT}')
            admin.wait_for('/startupz', lambda response: response.status == 200)
        self.prometheus.start_without_history()
        if FULL:
            self.prometheus.wait_for_scrapes()

    # --- Traffic

    @contextlib.contextmanager
    def traffic(self, per_second=TRAFFIC_PER_S, avoiding=None):
        """The publishers connect to other nodes than `avoiding`."""
        payments = self.payments
        payments.nodes = [node for node in self.deployment.nodes if node is not avoiding]
        with payments.traffic(per_second), payments.traffic(ORDERS_PER_S, payments.orders), \
                payments.traffic(WEBHOOKS_PER_S, itertools.cycle(WEBHOOK_ACCOUNTS)):
            yield

    def surge(self, account, count):
        self.payments.send(itertools.repeat(account, count), SURGE_PER_S)

    def repair(self, seconds=STALL_S_MAX):
        for faults in self.payments.refused, self.payments.hanging, self.payments.limited, self.payments.delays:
            faults.clear()
        for admin in self.admins:
            for route in 'payments', 'payments-acme':
                admin.post(f'/routes/{route}/probe')
        self.payments.wait_until_booked(seconds=seconds)

    # --- The operator

    def edit(self, *more_routes, **settings):
        """Edit bridge.yaml on both hosts. `settings` are for the route `payments`."""
        text = self.deployment.files['bridge.yaml']
        if more_routes or settings or self._settings:
            config = yaml.safe_load(text)
            next(route for route in config['routes'] if route['name'] == 'payments').update(self._settings, **settings)
            config['routes'] += more_routes
            text = yaml.safe_dump(config)
        for host in self.deployment.bridges:
            host.write(f'{FOLDER}/bridge.yaml', text)

    def import_definitions(self):
        deployment = self.deployment
        deployment.run(PRINT_DEFINITIONS)
        deployment.nodes[0].write(f'{FOLDER}/definitions.json', deployment.bridges[0].run(f'cat {FOLDER}/definitions.json'))
        deployment.run(IMPORT_DEFINITIONS)

    def roll_out(self, *more_routes, **settings):
        self.edit(*more_routes, **settings)
        self.reload(RELOAD)

    def reload(self, step):
        """Run a step that reloads both bridges, and wait until the new file is active."""
        before = [admin.ask('/config').json()['generation'] for admin in self.admins]
        self.deployment.run(step)
        for admin, generation in zip(self.admins, before):
            admin.wait_for('/config', lambda response: response.json()['generation'] > generation)

    def add_route(self, route):
        """Grant the permissions, reload, and verify."""
        def is_verified():
            lines = self.deployment.run(VERIFY_ROUTES).splitlines()
            return {f'{binding["keys"][0]}\t{binding["queue"]}', f'{binding["queue"]}\ttrue', f'{binding["queue"]}\tfalse'} <= set(lines)

        binding = route['from']['binding']
        self.edit(route)
        self.import_definitions()
        self.roll_out(route)
        poll(is_verified, 'the binding and the consumers of the new route')

    def top(self):
        return ''.join(host.run(f'celadon top --once {CONFIG}') for host in self.deployment.bridges)

    # --- Observations

    @contextlib.contextmanager
    def channel(self):
        with connect(self.deployment, self.payments.nodes[0], 'celadon') as connection:
            yield connection.channel()

    def wait_for_count(self, queue, is_wanted):
        with self.channel() as channel:
            poll(lambda: is_wanted(channel.queue_declare(queue, passive=True).message_count), f'the ready messages of {queue}', STALL_S_MAX)

    def blocking(self):
        """The active bridge's host, and the event with the most events behind it."""
        def find():
            return [(admin.host, event) for admin in self.admins for event in admin.route('payments').get('blocking', [])]

        poll(find, 'a blocking event', PATIENCE_S + 60)
        return find()[0]

    def find_node(self, command, pattern):
        """The node that `rabbitmqctl` names in the line that matches."""
        line = next(line for line in self.deployment.nodes[0].run(f'rabbitmqctl -p shop {command}').splitlines() if re.match(pattern, line))
        return next(node for node in self.deployment.nodes if node.name in line)

    def active_node(self):
        """The node to which the active consumer of `payments` is connected."""
        return self.find_node('list_consumers queue_name channel_pid active', 'payments\t.*\ttrue')

    def consumers(self):
        return sorted(re.findall(r'^(?:orders|payments)\S*\t.*', self.deployment.run(LIST_CONSUMERS), re.MULTILINE))

    def log(self, host):
        return host.run(f'journalctl --sync; journalctl -u {UNIT} -o cat').splitlines()

    # --- Expectations

    def report(self, what, seconds, limit):
        print(f'{what}: {seconds:.2f} s', flush=True)
        if FULL and seconds >= limit:
            self.too_slow.append(f'{what}: {seconds:.2f} s, more than {limit} s')

    @contextlib.contextmanager
    def others_continue(self, incident, affected=(), limit=WAIT_S_MAX):
        payments, first = self.payments, len(self.payments.sent_at)
        yield
        payments.send(['third'], SURGE_PER_S)
        names = [name for name in list(payments.sent_at)[first:] if name.partition('-')[0] not in affected]
        poll(lambda: all(name in payments.booked_at for name in names), 'the events of other accounts', PATIENCE_S + limit)
        self.report(f'{incident}, longest wait of {len(names)} other events', max(payments.booked_at[name] - payments.sent_at[name] for name in names), limit)

    def expect_page(self, alert, incident, since, limit=PAGE_S_MAX):
        poll(lambda: alert in self.prometheus.alerts(), alert, PATIENCE_S + limit * FULL)
        self.report(f'{incident}, until {alert}', time.monotonic() - since, limit)

    def expect_stall(self, incident, since, sign):
        """`sign` is what `top` shows, and how the alert's runbook names the cause."""
        assert sign in RUNBOOK
        self.expect_page(STALLED, incident, since)
        poll(lambda: sign in self.top(), f'"{sign}" in top')

    def expect_all_consumers(self):
        poll(lambda: self.consumers() == CONSUMERS, 'both consumers of each queue')

    def expect_health(self):
        """The deployment passes its verification, once RabbitMQ's statistics have caught up."""
        self.expect_all_consumers()
        poll(lambda: not re.search('^risk ', self.deployment.run(DOCTOR), re.MULTILINE), 'a diagnosis without a risk')

    def expect_calm(self, alert=STALLED):
        poll(lambda: alert not in self.prometheus.alerts('firing|pending'), 'the end of the alert', PATIENCE_S + 180)

    def expect_no_page(self):
        """Only for the full size, in which the alerts have their real durations."""
        time.sleep(45)  # a poll of the queues, a scrape and an evaluation
        poll(lambda: not self.prometheus.alerts('pending'), 'the end of all pending alerts', STALL_S_MAX)
        assert self.prometheus.alerts(ever=True) == set()

    # --- Accounting

    def _stop_bridges(self):
        return [host.run(f'systemctl stop {UNIT}; systemctl show --property=Result --value {UNIT}').strip() for host in self.deployment.bridges]

    def _audit(self):
        """The ids in the audit log, by route and outcome."""
        outcomes = collections.defaultdict(set)
        for line in itertools.chain.from_iterable(map(self.log, self.deployment.bridges)):
            if found := re.search('BRIDGE-(EVENT|DEAD-LETTER|REQUEST(?=.* status=202 )) ', line):
                fields = dict(re.findall(r'(\w+)=(\S+)', line))
                outcomes[fields['route'], fields['outcome'] if found[1] == 'EVENT' else found[1]].add(fields.get('key') or fields['id'])
        return outcomes

    def reconcile(self):
        """No accepted event is lost, no payment is overtaken, and the audit log agrees with the senders and the API."""
        payments = self.payments
        payments.assert_balanced()
        print(f'{len(payments.sent_at)} events: {len(payments.booked_at)} booked, {len(payments.skipped)} skipped, {payments.duplicates} duplicates')
        assert self._stop_bridges() == ['success'] * 2 and payments.faults == []
        outcomes = self._audit()
        assert set().union(*(ids for (_, outcome), ids in outcomes.items() if outcome == 'ok')) == payments.booked_at.keys()
        assert set().union(*(ids for (_, outcome), ids in outcomes.items() if outcome == 'DEAD-LETTER')) == payments.skipped | self.replayed
        assert outcomes['payments', 'diverted'] == outcomes['payments-acme', 'ok']
        assert outcomes['webhooks', 'REQUEST'] == payments.webhook_seconds.keys()
        with self.channel() as channel:
            assert channel.queue_declare('celadon.dead.payments', passive=True).message_count == 0
        assert self.too_slow == []


@contextlib.contextmanager
def open_shop(deployment, shrinks=False):
    """An incident that `shrinks` has SMALL_SETTINGS in the small size."""
    shop = Shop(deployment, shrinks and not FULL)
    try:
        yield shop
        shop.reconcile()
    except BaseException:
        for host in deployment.bridges:
            print(f'--- log of {host.name}', *[line for line in shop.log(host) if not re.search('BRIDGE-(EVENT|REQUEST) ', line)][-40:], sep='\n')
        raise
