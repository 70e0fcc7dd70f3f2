# SPDX-License-Identifier: Apache-2.0
"""`make soak-payments`: no account stops other accounts without a page. Two bridges run docs/guides/payments.md on the production cluster.

CELADON_SOAK=1 selects the full size. The small size applies SMALL_SETTINGS to the recipe, shortens the alerts' `for`, and asserts no durations."""

import collections
import contextlib
import itertools
import json
import os
import pathlib
import re
import time
import urllib.parse
import urllib.request

import pytest

from parts import PATIENCE_S, Admin, Bridge, FaultServer, poll, process, run_program, value
from parts.payments import BIG, DIVERT, DIVERT_QUEUE, FROZEN, SMALL_ACCOUNTS, Payments, Replicas, big_route, recipe
from parts.production import Production
from parts.rabbitmq import Vhost

FULL = bool(os.environ.get('CELADON_SOAK'))
BEHIND_POISON, BAD_ROUNDS, DIVERTED = (4000, 20, int(os.environ.get('CELADON_DIVERTED', '5000'))) if FULL else (100, 2, 300)
SMALL_SETTINGS = {'prefetch': 400, 'order_block_max': '2s'}
TRAFFIC_PER_S = 100 if FULL else 20
SURGE_PER_S = 200  # of the account that has an incident, in addition to its share of the traffic
WAIT_S_MAX, HANGING_S_MAX, KILLED_S_MAX, FROZEN_S_MAX, ALERT_S_MAX, PAGE_S_MAX, STALL_S_MAX = 5, 10, 15, 60, 180, 300, 600
ROOT = pathlib.Path(__file__).resolve().parents[2]
STALLED = 'CeladonStrictRouteStalled'
RUNBOOK = (ROOT / 'docs/TROUBLESHOOTING.md').read_text().partition(f'`{STALLED}`')[2].partition('\n## ')[0]


class Prometheus:
    def __init__(self, stack, ports):
        folder, self._address = pathlib.Path(process.make_folder()), f'127.0.0.1:{process.free_port()}'
        rules, interval = (ROOT / 'monitoring/alerts.yaml').read_text(), '15s' if FULL else '1s'
        (folder / 'rules').write_text(rules if FULL else rules.replace('for: 3m', 'for: 1s'))
        job = {'job_name': 'celadon', 'static_configs': [{'targets': [f'127.0.0.1:{port}' for port in ports]}]}
        (folder / 'config').write_text(json.dumps({'global': {'scrape_interval': interval, 'evaluation_interval': interval},
                                                   'rule_files': [f'{folder}/rules'], 'scrape_configs': [job]}))
        stack.callback(process.end, process.spawn(['prometheus', f'--config.file={folder}/config', f'--storage.tsdb.path={folder}/data',
                                                   f'--web.listen-address={self._address}', '--log.level=error']))
        poll(lambda: len(self._query('celadon_bridge_build_info')) == len(ports), 'the first scrapes', PATIENCE_S + 15)

    def _query(self, expression):
        time.sleep(0.2)
        with contextlib.suppress(OSError), urllib.request.urlopen(f'http://{self._address}/api/v1/query?query={urllib.parse.quote(expression)}') as response:
            return [series['metric'] for series in json.load(response)['data']['result']]
        return [{'alertname': 'Prometheus does not respond'}]

    def alerts(self, state='firing', ever=False):
        """The names of the critical alerts."""
        selector = f'ALERTS{{severity="critical",alertstate=~"{state}"}}'
        return {labels['alertname'] for labels in self._query(f'count_over_time({selector}[1h])' if ever else selector)}


class Shop:
    """The recipe with a big account's own queue, its senders, API and Prometheus. A missed time limit is noted in `too_slow`, so that one run measures all."""

    def __init__(self, stack, cluster, url_options='', **to):
        self.cluster, self.bus = cluster, cluster.vhost()
        stack.callback(self.bus.delete)
        self.payments = Payments(self.bus)
        api_url = stack.enter_context(FaultServer(self.payments.serve)).url
        config, big = recipe('rabbit://', api_url), big_route(api_url)
        config['transport'] = self.bus.bridge_url([*config['routes'], big]) + url_options
        for route in *config['routes'], big:
            route['to'].update(to)
        if not FULL:
            config['routes'][0].update(SMALL_SETTINGS)
        self.payments.routing_keys[BIG], = big['from']['binding']['keys']
        self.prefetch = 5000 if FULL else SMALL_SETTINGS['prefetch']
        self.all_bridges, self.too_slow, ports = [], [], [process.free_port(), process.free_port()]

        def start_bridge(text):
            """The bridges start and restart in turn, each on its own port."""
            port = ports[len(self.all_bridges) % 2]
            self.all_bridges.append(stack.enter_context(Bridge(text, environment={'ADMIN_PORT': str(port)})))
            return self.all_bridges[-1]

        config['admin']['listen'] = '127.0.0.1:{env:ADMIN_PORT}'
        self.replicas = Replicas(self.bus, config, start_bridge, [big])
        self.prometheus = Prometheus(stack, ports)

    @property
    def admins(self):
        return [Admin(bridge) for bridge in self.replicas.bridges]

    def report(self, what, seconds, limit):
        print(f'{what}: {seconds:.2f} s', flush=True)
        if FULL and seconds >= limit:
            self.too_slow.append(f'{what}: {seconds:.2f} s, more than {limit} s')

    def traffic(self, avoiding=None):
        """The senders connect to another node than `avoiding`."""
        self.payments.bus = Vhost(next(node for node in self.cluster.nodes if node is not avoiding), self.bus.name)
        return self.payments.traffic(TRAFFIC_PER_S)

    def surge(self, account, count):
        self.payments.send(itertools.repeat(account, count), SURGE_PER_S)

    @contextlib.contextmanager
    def others_continue(self, incident, affected=(), limit=WAIT_S_MAX):
        payments, first = self.payments, len(self.payments.sent_at)
        yield
        payments.send(['third'], SURGE_PER_S)
        names = [name for name in list(payments.sent_at)[first:] if name.partition('-')[0] not in affected]
        poll(lambda: all(name in payments.booked_at for name in names), 'the payments of other accounts', PATIENCE_S + limit)
        self.report(f'{incident}, longest wait of {len(names)} other payments', max(payments.booked_at[name] - payments.sent_at[name] for name in names), limit)

    def expect_page(self, incident, since, sign):
        """`sign` is what `top` shows, and how the alert's runbook names the cause. Returns the output of `top`."""
        poll(lambda: STALLED in self.prometheus.alerts(), 'the page', STALL_S_MAX if FULL else PATIENCE_S)
        self.report(f'{incident}, until the page', time.monotonic() - since, PAGE_S_MAX)
        top = ''.join(run_program('top', '--admin', admin.address.removeprefix('http://')).stdout for admin in self.admins)
        assert sign in RUNBOOK and sign in top, top
        return top

    def expect_calm(self):
        poll(lambda: STALLED not in self.prometheus.alerts('firing|pending'), 'the end of the alert', PATIENCE_S + 60)

    def blocking(self):
        """The active bridge's admin API, and the event with the most events behind it."""
        def find():
            return [(admin, event) for admin in self.admins for event in admin.route('payments').get('blocking', [])]

        poll(find, 'a blocking event')
        return find()[0]

    def repair(self):
        for faults in self.payments.refused, self.payments.hanging, self.payments.limited, self.payments.delays:
            faults.clear()
        self.replicas.probe()
        self.payments.wait_until_booked(seconds=STALL_S_MAX + DIVERTED / 50)

    def active_node(self):
        """The node to which the active consumer of `payments` is connected."""
        name = self.bus.broker.evaluate(
            f'hd([node(proplists:get_value(channel_pid, C)) || C <- rabbit_amqqueue:consumers_all(<<"{self.bus.name}">>), '
            'proplists:get_value(active, C), element(4, proplists:get_value(queue_name, C)) == <<"payments">>])').strip("'")
        return next(node for node in self.cluster.nodes if node.name == name)


def audit(bridges):
    """The ids in the audit log, by route and outcome."""
    outcomes = collections.defaultdict(set)
    for line in itertools.chain.from_iterable(bridge.log.items() for bridge in bridges):
        if line.id in ('BRIDGE-EVENT', 'BRIDGE-DEAD-LETTER'):
            fields = dict(re.findall(r'(\w+)=(\S+)', line.text))
            outcomes[fields['route'], fields.get('outcome', 'dead')].add(fields['key'])
    return outcomes


@pytest.fixture(name='cluster', scope='module')
def cluster_fixture():
    with Production() as cluster:
        yield cluster


@contextlib.contextmanager
def open_shop(cluster, **options):
    """In the end, no payment is lost or overtaken, and the audit log reconciles."""
    with contextlib.ExitStack() as stack:
        shop = Shop(stack, cluster, **options)
        payments = shop.payments
        try:
            yield shop
            payments.assert_balanced()
        except BaseException:
            for number, bridge in enumerate(shop.all_bridges):
                print(f'--- log of bridge {number}', *[line for line in bridge.log.items() if line.id != 'BRIDGE-EVENT'][-40:], sep='\n')
            raise
        print(f'{len(payments.sent_at)} payments: {len(payments.booked_at)} booked, {len(payments.skipped)} skipped, {payments.duplicates} duplicates')
        assert [bridge.drain() for bridge in shop.replicas.bridges] == [0, 0]

        outcomes = audit(shop.all_bridges)
        assert set().union(*(ids for (_, outcome), ids in outcomes.items() if outcome == 'ok')) == payments.booked_at.keys()
        assert outcomes['payments', 'diverted'] == outcomes[f'payments-{FROZEN}', 'ok']
        assert outcomes['payments', 'dead'] == payments.skipped == {letter.properties['message_id'] for letter in shop.bus.empty('celadon.dead.payments')}
        assert shop.too_slow == []


def test_bad_accounts_stop_no_other_account(cluster):
    with open_shop(cluster) as shop, shop.traffic():
        payments, bad = shop.payments, SMALL_ACCOUNTS[:20]
        with shop.others_continue('burst of the account with its own queue', {BIG}):
            payments.delays[BIG] = 0.1  # the backlog lasts through the next incident
            shop.surge(BIG, shop.prefetch * 6 // 5)
        with shop.others_continue('poison payment', {'second', BIG}):
            poison = payments.send_poison('second')
            shop.surge('second', BEHIND_POISON)
            admin, event = shop.blocking()
        assert event['id'] == poison
        with shop.others_continue('after the skip', {'second', BIG}):
            payments.skipped.add(poison)
            assert run_program('bridge', 'skip', '--admin', admin.address.removeprefix('http://'), poison).returncode == 0
            payments.wait_until_booked(but={BIG})
        with shop.others_continue('twenty bad accounts', {*bad, BIG}):
            payments.refused.update(bad)
            payments.send(bad, SURGE_PER_S)
            payments.send(bad * BAD_ROUNDS, 20)
        shop.repair()
        with shop.others_continue('one account with 429', {'second'}):
            payments.limited['second'] = 20 if FULL else 2
            payments.send(['second'] * 10 * BAD_ROUNDS, 20)
        shop.repair()
        with shop.others_continue('100 hanging accounts', SMALL_ACCOUNTS, HANGING_S_MAX):
            payments.hanging.update(SMALL_ACCOUNTS)
            payments.send(SMALL_ACCOUNTS, SURGE_PER_S)
            payments.send(['third'] * 50 * BAD_ROUNDS, 20)  # in the full size, for more than two timeouts
        shop.repair()
        poll(lambda: 'CeladonStrictDeadLetter' in shop.prometheus.alerts(), 'the page for the skipped payment')
        assert not FULL or shop.prometheus.alerts(ever=True) == {'CeladonStrictDeadLetter'}


def test_the_burst_of_a_healthy_account_pages(cluster):
    with open_shop(cluster) as shop, shop.traffic():
        shop.payments.delays['second'] = 0.1
        shop.surge('second', shop.prefetch * 3 // 2)
        poll(lambda: shop.bus.count('payments') > 0, 'a full prefetch')
        full_at = shop.payments.sent_at[f'second-{shop.prefetch}']
        assert 'order_key=second ' in shop.expect_page('burst', full_at, 'can prefetch no more events')
        shop.repair()
        shop.expect_calm()


def test_a_forgotten_pause_pages(cluster):
    with open_shop(cluster) as shop, shop.traffic():
        since = time.monotonic()
        shop.replicas.roll_out(has_second_route=False, paused=True)
        shop.expect_page('forgotten pause', since, 'paused')
        shop.replicas.roll_out(has_second_route=False)
        shop.repair()


def test_a_frozen_account_is_diverted_and_a_forgotten_second_route_pages(cluster):
    with open_shop(cluster) as shop, shop.traffic():
        payments, replicas = shop.payments, shop.replicas
        payments.refused.add(FROZEN)
        shop.surge(FROZEN, shop.prefetch)
        poll(lambda: any(value(admin.metrics(), 'order_stalled', route='payments') for admin in shop.admins), 'the stall')
        stalled_at = payments.sent_at[f'{FROZEN}-{payments.booked[FROZEN] + shop.prefetch}']
        poll(lambda: 'CeladonKeysStalled' in shop.prometheus.alerts(), 'the critical alert', STALL_S_MAX)
        shop.report('full window, until the alert', time.monotonic() - stalled_at, ALERT_S_MAX)
        assert shop.blocking()[1]['order_key'] == FROZEN
        replicas.divert()
        poll(lambda: shop.bus.count('payments') == 0, 'the end of the backlog', STALL_S_MAX)
        payments.wait_until_booked(but={FROZEN})
        shop.report('full window, until other accounts have caught up', time.monotonic() - stalled_at, STALL_S_MAX)
        shop.expect_calm()

        since = time.monotonic()
        replicas.roll_out(has_second_route=False, divert=DIVERT)
        payments.wait_until_booked(but={FROZEN})
        with shop.others_continue('diverted account', {FROZEN}):
            before = max(bridge.rss_bytes(at_most=True) for bridge in replicas.bridges)
            shop.surge(FROZEN, DIVERTED)
            waiting = payments.sent[FROZEN] - payments.booked[FROZEN]
            poll(lambda: shop.bus.count(DIVERT_QUEUE) >= waiting, 'the payments in the divert queue', STALL_S_MAX)
        assert max(bridge.rss_bytes() for bridge in replicas.bridges) <= before + 8 * 2**20
        shop.expect_page('forgotten second route', since, 'no route of this bridge consumes the divert queue')
        replicas.roll_out(divert=DIVERT)
        with shop.others_continue('after the repair', {FROZEN}):
            shop.repair()
        replicas.end_diversion()


def test_planned_restarts_page_nobody_and_payments_outlast_a_killed_node(cluster):
    with open_shop(cluster) as shop:
        for number, bridge in enumerate(shop.replicas.bridges):
            with shop.traffic():
                assert bridge.drain() == 0
                shop.replicas.restart(number)
        for node in cluster.nodes if FULL else [shop.active_node()]:
            with shop.traffic(avoiding=node):
                node.shut_down()
                cluster.mend()
                shop.payments.wait_until_booked()
        shop.expect_calm()
        assert not FULL or shop.prometheus.alerts(ever=True) == set()

        node = shop.active_node()
        with shop.traffic(avoiding=node), shop.others_continue('killed node', limit=KILLED_S_MAX):
            shop.payments.send(SMALL_ACCOUNTS, SURGE_PER_S)
            node.kill()
            shop.payments.send(SMALL_ACCOUNTS, SURGE_PER_S)
        cluster.mend()


@pytest.mark.skipif(not FULL, reason='waits for heartbeat timeouts')
def test_payments_outlast_a_frozen_bridge_and_a_frozen_node_with_short_timeouts(cluster):
    for node in cluster.nodes:
        node.evaluate('net_kernel:set_net_ticktime(20, 0)')  # this test is the last on the cluster
    with open_shop(cluster, url_options='&heartbeat_timeout_threshold=15', timeout='7s') as shop:
        with shop.traffic(), shop.replicas.bridges[0].suspended(), shop.others_continue('frozen bridge', limit=FROZEN_S_MAX):
            shop.payments.send(SMALL_ACCOUNTS, 20)
        shop.payments.wait_until_booked()
        node = shop.active_node()
        with shop.traffic(avoiding=node):
            node.suspend()
            try:
                with shop.others_continue('frozen node', limit=FROZEN_S_MAX):
                    shop.payments.send(SMALL_ACCOUNTS, 20)
            finally:
                node.resume()
