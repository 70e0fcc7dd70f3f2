# SPDX-License-Identifier: Apache-2.0
"""`make soak-payments`: incidents and procedures on examples/production. Each test is one incident, and can run alone.

CELADON_SOAK=1 selects the full size. The small size shortens Prometheus's intervals, and asserts no durations."""

import contextlib
import json
import os
import re
import time

import amqp
import pytest
from customers import WEBHOOK_ACCOUNTS, Publisher
from deployment import FOLDER, UNIT, assert_no_risk, deploy, install_program, replaced, steps
from shop import FULL, LIGHT_TRAFFIC_PER_S, RELOAD, STALL_S_MAX, STALLED, SURGE_PER_S, open_shop

from parts import PATIENCE_S, poll, program, released_program, value
from parts.payments import BIG, COUNTS_AGE_S, DIVERT, DIVERT_QUEUE, FROZEN, SMALL_ACCOUNTS, big_route, recipe

BEHIND_POISON, BAD_ROUNDS, DIVERTED = (4000, 20, int(os.environ.get('CELADON_DIVERTED', '5000'))) if FULL else (100, 2, 300)
ROLLING_RESTARTS, RESTART_EVERY_S = (10, 300) if FULL else (1, 6)
HANGING_S_MAX, KILLED_S_MAX, WEBHOOK_S_MAX, SILENT_S_MAX, SILENT_AS_SHIPPED_S_MAX = 10, 15, 15, 60, 200
ALERT_S_MAX, OUTAGE_PAGE_S_MAX, BLOCKED_PAGE_S_MAX = 180, 360, 900
PAYMENT_BYTES_MAX = 512 * 1024
GUIDE, API = 'guides/payments.md', replaced('https://api.example.com')
SILENCES = {'frozen_host': lambda host: host.frozen(), 'dropped_packets': lambda host: host.dropping_packets(),
            'frozen_process': lambda host: host.frozen(rf'system.slice/system-celadon\x2dbridge.slice/{UNIT}.service')}

full_size_only = pytest.mark.skipif(not FULL, reason='depends on real durations; `make soak-payments` runs it')
with_short_timeouts = pytest.mark.parametrize('deployment', ['short_timeouts'], indirect=True)


@pytest.fixture(name='deployment', scope='module')
def deployment_fixture(request):
    with deploy(has_short_timeouts=hasattr(request, 'param')) as deployment:
        yield deployment


# --- The deployment's page


def test_the_installation_passes_its_verification_and_a_stopped_bridge_pages(deployment):
    doctor, consumers, targets = steps('Verify the deployment')
    stop, start = steps('Test the alert')
    with open_shop(deployment) as shop:
        time.sleep(COUNTS_AGE_S)
        shop.prometheus.wait_for_scrapes()
        assert_no_risk(deployment.run(doctor))
        assert sorted(re.findall(r'^(?:orders|payments)\S*\t.*', deployment.run(consumers), re.MULTILINE)) == [
            'orders\ttrue', 'orders\ttrue', 'payments\tfalse', 'payments\ttrue', 'payments.globex\tfalse', 'payments.globex\ttrue']
        assert deployment.run(targets).count('=> 1 ') == 2
        name = json.loads(deployment.run(*steps('Send a payment')))['id']
        shop.payments.sent_at[name] = shop.payments.webhook_seconds[name] = 0
        poll(lambda: name in shop.payments.booked_at, 'the payment')

        with shop.traffic(LIGHT_TRAFFIC_PER_S), shop.others_continue('stopped bridge'):
            since, earlier = time.monotonic(), len(deployment.alertmanager.requests)
            deployment.run(stop)
            shop.payments.send(WEBHOOK_ACCOUNTS, SURGE_PER_S)
            shop.expect_page('CeladonBridgeDown', 'stopped bridge', since, ALERT_S_MAX)
            deployment.alertmanager.requests.first(lambda request: b'CeladonBridgeDown' in request.body, earlier)
            deployment.run(start)
            shop.expect_calm('CeladonBridgeDown')
        assert shop.payments.webhook_errors == []
        assert not any('BRIDGE-CAPACITY' in line for line in shop.log(deployment.bridges[0]))


def test_a_bridge_that_was_never_scraped_pages(deployment):
    with open_shop(deployment) as shop, deployment.bridges[1].port_blocked(9181):
        since = time.monotonic()
        shop.prometheus.start_without_history()
        shop.expect_page('CeladonBridgeNotScraped', 'blocked port', since, OUTAGE_PAGE_S_MAX)
        poll(lambda: [labels.get('instance') for labels in shop.prometheus.query('ALERTS{alertstate="firing"}')] == [replaced('bridge2:9181')],
             'one alert, which names the bridge')


def test_the_densest_payments_are_delivered_and_larger_or_unreadable_payments_are_refused(deployment):
    def filled(body, element):
        start = body.removesuffix('}') + ', "items": ['
        return (start + f'{element},' * ((PAYMENT_BYTES_MAX - len(start) - 3) // (len(element) + 1)) + '0]}').ljust(PAYMENT_BYTES_MAX)

    with open_shop(deployment) as shop, shop.traffic():
        for element in '{}', '[]', '0', '""', '[{}]', '[' * 98 + ']' * 98, '{"":' * 97 + '{}' + '}' * 97:
            shop.payments.send(['second', BIG, WEBHOOK_ACCOUNTS[0]], SURGE_PER_S, lambda body: filled(body, element))
        for unreadable in 'not JSON', '{}', '{"account": ""}', '{"account": "cut", "numb', '{"account": "deep", "items": ' + '[' * 100 + ']' * 100 + '}':
            assert shop.payments.post('unreadable-1', unreadable) in (400, 422), unreadable
        too_large = '{"account": "large", "number": 1}'.ljust(PAYMENT_BYTES_MAX + 1)
        assert shop.payments.post('large-1', too_large) == 413
        with contextlib.closing(Publisher(deployment, deployment.nodes)) as publisher, pytest.raises(amqp.PreconditionFailed):
            poll(lambda: publisher.try_publish('payment.made', 'large-1', too_large), 'the reply of a node')


def test_a_downgrade_and_an_upgrade_keep_the_order_of_a_blocked_account(deployment):
    previous = released_program()
    with open_shop(deployment) as shop, shop.traffic():
        shop.payments.send_poison('second')
        for version, path in {'downgrade': previous, 'upgrade': program()}.items():
            shop.surge('second', 100)
            for host in deployment.bridges:
                install_program(host, path)
            with shop.others_continue(version, {'second'}):
                deployment.run(*steps('Upgrade or downgrade the bridges'))
        shop.repair()


# --- Accounts


def skip_and_purge(shop, poison):
    top, skip, purge = steps('Skipping a payment', GUIDE)
    deployment, (host, event) = shop.deployment, shop.blocking()
    assert event['id'] == poison and poison in deployment.run(top)
    shop.payments.skipped.add(poison)
    deployment.run(skip, on=host, ID=poison)
    shop.expect_page('CeladonStrictDeadLetter', 'skipped payment', time.monotonic())
    assert f'key={poison}:' in deployment.run(purge, ID=poison)
    assert json.loads(deployment.bridges[0].run(f'tail -n 1 {FOLDER}/skipped.jsonl'))['message_id'] == poison


def test_bad_accounts_stop_no_other_account(deployment):
    with open_shop(deployment, shrinks=True) as shop, shop.traffic():
        payments, bad = shop.payments, SMALL_ACCOUNTS[:20]
        with shop.others_continue('burst of the account with its own queue', {BIG}):
            payments.delays[BIG] = 0.1  # the backlog lasts through the next incident
            shop.surge(BIG, shop.prefetch * 6 // 5)
        with shop.others_continue('poison payment', {'second', BIG}):
            poison = payments.send_poison('second')
            shop.surge('second', BEHIND_POISON)
            shop.blocking()
        with shop.others_continue('after the skip', {'second', BIG}):
            skip_and_purge(shop, poison)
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
        assert not FULL or shop.prometheus.alerts(ever=True) == {'CeladonStrictDeadLetter'}


def test_a_poison_payment_pages_although_the_bridges_restart(deployment):
    with open_shop(deployment, shrinks=True) as shop, shop.traffic(LIGHT_TRAFFIC_PER_S):
        since = time.monotonic()
        shop.payments.send_poison(SMALL_ACCOUNTS[0])
        for restart in 1, 2:
            time.sleep(max(0, since + restart * RESTART_EVERY_S - time.monotonic()))
            shop.blocking()[0].run(f'systemctl restart {UNIT}')
        shop.expect_page('CeladonEventBlocked', 'poison payment with restarts', since, BLOCKED_PAGE_S_MAX)
        shop.repair()


def test_a_burst_that_fills_the_prefetch_pages(deployment):
    with open_shop(deployment, shrinks=True) as shop, shop.traffic():
        shop.payments.delays['second'] = 0.1 if FULL else 1
        shop.surge('second', shop.prefetch * 3 // 2)
        shop.wait_for_count('payments', lambda count: count > 0)
        shop.expect_stall('burst', shop.payments.sent_at[f'second-{shop.prefetch}'], 'can prefetch no more events')
        assert 'order_key=second ' in shop.top()
        shop.repair()
        shop.expect_calm()


@full_size_only
def test_a_harmless_burst_pages_nobody(deployment):
    """The last payments of the burst wait for longer than a blocked payment needs to page."""
    with open_shop(deployment) as shop, shop.traffic(LIGHT_TRAFFIC_PER_S):
        with shop.others_continue('harmless burst', {'burst'}):
            shop.payments.delays['burst'] = 0.25
            shop.surge('burst', 4000)
            poll(lambda: shop.prometheus.query('celadon_bridge_oldest_unsettled_seconds > 660'), 'a long wait', BLOCKED_PAGE_S_MAX)
            shop.expect_no_page()
        shop.repair()


def test_a_forgotten_pause_pages(deployment):
    with open_shop(deployment) as shop, shop.traffic():
        since = time.monotonic()
        shop.roll_out(paused=True)
        shop.expect_stall('forgotten pause', since, 'paused')
        shop.roll_out()
        shop.repair()


def test_a_moved_account_loses_no_payment(deployment):
    route = json.loads(json.dumps(big_route(API)).replace(BIG, 'second'))
    routing_key, = route['from']['binding']['keys']
    with open_shop(deployment) as shop, shop.traffic():
        payments = shop.payments
        shop.edit(route)
        with pytest.raises(AssertionError, match='wrong .*payments.second'):  # an operator who forgets the permissions is stopped
            deployment.run(RELOAD)
        with contextlib.closing(Publisher(deployment, deployment.nodes)) as publisher, pytest.raises(amqp.ChannelError, match='NO_ROUTE'):
            poll(lambda: publisher.try_publish(routing_key, 'early-1', '{}'), 'the reply of a node')

        shop.add_route(route)
        payments.delays['second'] = 0.05
        shop.surge('second', 100)
        with payments.holding('second'):
            poll(lambda: 'outcome=ok' in deployment.run(*steps('Moving an account', GUIDE), ID=f'second-{payments.sent["second"]}'), 'the last payment')
            payments.routing_keys['second'] = routing_key
        shop.surge('second', 100)
        shop.repair()
        poll(lambda: sum(admin.route(route['name'])['delivered'] for admin in shop.admins) >= 100, 'the deliveries of the new route')


def test_a_frozen_account_is_diverted_and_a_forgotten_second_route_pages(deployment):
    def wait_for_line(pattern):
        poll(lambda: re.search(pattern, deployment.run(*steps('Starting a diversion', 'guides/diverting-an-account.md')), re.MULTILINE), pattern)

    def memory(field):
        return max(int(host.run(f'grep {field} /proc/$(systemctl show --property=MainPID --value {UNIT})/status').split()[1]) for host in deployment.bridges)

    second_route = recipe('rabbit://', API)['routes'][1]
    with open_shop(deployment, shrinks=True) as shop, shop.traffic():
        payments = shop.payments
        payments.refused.add(FROZEN)
        shop.surge(FROZEN, shop.prefetch)
        poll(lambda: any(value(admin.metrics(), 'order_stalled', route='payments') for admin in shop.admins), 'the stall')
        stalled_at = payments.sent_at[f'{FROZEN}-{payments.booked[FROZEN] + shop.prefetch}']
        shop.expect_page('CeladonKeysStalled', 'full window', stalled_at, ALERT_S_MAX)
        assert shop.blocking()[1]['order_key'] == FROZEN
        shop.add_route(second_route)
        shop.roll_out(second_route, paused=True)
        wait_for_line('^payments\t0\t')
        shop.roll_out(second_route, divert=DIVERT)
        shop.wait_for_count('payments', lambda count: count == 0)
        payments.wait_until_booked(but={FROZEN})
        shop.report('full window, until other accounts have caught up', time.monotonic() - stalled_at, STALL_S_MAX)
        shop.expect_calm()

        since = time.monotonic()
        shop.roll_out(divert=DIVERT)
        payments.wait_until_booked(but={FROZEN})
        with shop.others_continue('diverted account', {FROZEN}):
            before_kib = memory('VmHWM')
            shop.surge(FROZEN, DIVERTED)
            waiting = payments.sent[FROZEN] - payments.booked[FROZEN]
            shop.wait_for_count(DIVERT_QUEUE, lambda count: count >= waiting)
        assert memory('VmRSS') <= before_kib + 8 * 1024
        shop.expect_stall('forgotten second route', since, 'no route of this bridge consumes the divert queue')
        shop.roll_out(second_route, divert=DIVERT)
        with shop.others_continue('after the repair', {FROZEN}):
            shop.repair(STALL_S_MAX + DIVERTED / 50)

        shop.roll_out(second_route, divert=DIVERT, paused=True)
        wait_for_line('^payments\t0\t')
        time.sleep(COUNTS_AGE_S)
        wait_for_line(f'^{DIVERT_QUEUE}\t.*\t0$')
        shop.roll_out()
        shop.import_definitions()


# --- Silent hosts


def silence_the_active_bridge(deployment, silence):
    """The small size does not wait for the heartbeat timeout."""
    with open_shop(deployment) as shop, shop.traffic():
        payments, limit = shop.payments, SILENT_S_MAX if deployment.has_short_timeouts else SILENT_AS_SHIPPED_S_MAX
        poll(lambda: shop.admins[0].route('payments')['delivered'], 'a payment through the first bridge')
        with SILENCES[silence](deployment.bridges[0]), shop.others_continue(silence, limit=limit) if FULL else contextlib.nullcontext():
            wanted = len(payments.webhook_seconds) + 3
            poll(lambda: len(payments.webhook_seconds) >= wanted, 'webhooks during the silence')
        shop.report(f'{silence}, slowest webhook', max(list(payments.webhook_seconds.values())), WEBHOOK_S_MAX)
        assert payments.webhook_errors == []
        payments.send(SMALL_ACCOUNTS * (5 if FULL else 1), 50)  # the bridge is back, with its old events


@pytest.mark.parametrize('silence', SILENCES if FULL else ['dropped_packets', 'frozen_process'])
def test_webhooks_outlast_a_silent_bridge(deployment, silence):
    silence_the_active_bridge(deployment, silence)


# --- Nodes


@full_size_only
def test_planned_restarts_page_nobody(deployment):
    with open_shop(deployment) as shop, shop.traffic():
        deployment.run(*steps('Upgrade or downgrade the bridges'), *steps('Restart the nodes'))
        shop.expect_no_page()


def test_rolling_restarts_keep_the_order_of_a_blocked_account(deployment):
    with open_shop(deployment) as shop, shop.traffic(LIGHT_TRAFFIC_PER_S):
        account = SMALL_ACCOUNTS[0]
        shop.payments.send_poison(account)
        for _ in range(ROLLING_RESTARTS):
            deployment.start_nodes()
            shop.surge(account, 100)
            deployment.run(*steps('Restart the nodes'))
            shop.payments.wait_until_booked(but={account})
        shop.repair()


def test_payments_outlast_a_killed_node(deployment):
    with open_shop(deployment) as shop:
        node = shop.active_node()
        with shop.traffic(avoiding=node), shop.others_continue('killed node', limit=KILLED_S_MAX):
            shop.payments.send(SMALL_ACCOUNTS, SURGE_PER_S)
            deployment.kill(node)
            shop.payments.send(SMALL_ACCOUNTS, SURGE_PER_S)


@pytest.mark.parametrize('survivor', ['follower', pytest.param('leader', marks=full_size_only)])
def test_a_lost_majority_pages(deployment, survivor):
    """No event waits in a bridge, so the queue's counts are the only sign."""
    with open_shop(deployment) as shop:
        shop.prometheus.wait_for_scrapes()
        leader = shop.find_node('list_queues name leader', 'payments\t')
        followers = [node for node in deployment.nodes if node is not leader]
        shop.expect_calm()
        since = time.monotonic()
        for node in followers if survivor == 'leader' else (followers[0], leader):
            deployment.kill(node)
        with shop.traffic():
            try:
                shop.expect_page(STALLED, f'only a {survivor} is left', since, OUTAGE_PAGE_S_MAX)
            finally:
                print('pages:', *sorted(shop.prometheus.alerts()))
                deployment.start_nodes()
        shop.payments.wait_until_booked(seconds=3 * PATIENCE_S)


# --- The short timeouts


@full_size_only
@with_short_timeouts
@pytest.mark.parametrize('silence', SILENCES)
def test_payments_outlast_a_silent_bridge(deployment, silence):
    silence_the_active_bridge(deployment, silence)


@full_size_only
@with_short_timeouts
def test_payments_outlast_a_frozen_node(deployment):
    with open_shop(deployment) as shop:
        node = shop.active_node()
        with shop.traffic(avoiding=node), node.frozen(), shop.others_continue('frozen node', limit=SILENT_S_MAX):
            shop.payments.send(SMALL_ACCOUNTS, 20)
