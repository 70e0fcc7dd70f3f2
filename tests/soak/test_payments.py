# SPDX-License-Identifier: Apache-2.0
"""`make soak-payments`: incidents and procedures on examples/production. Each test is one incident, and can run alone.

CELADON_SOAK=1 selects the full size. The small size shortens Prometheus's intervals, and asserts no durations. It skips most routine
procedures, unless CELADON_PROCEDURES=1 is set."""

import contextlib
import json
import os
import random
import re
import time

import amqp
import pytest
from customers import WEBHOOK_ACCOUNTS, Publisher
from deployment import CONFIG, FOLDER, UNIT, assert_no_risk, deploy, install_program, procedure, replaced, section, steps
from shop import (COMPARE_PREFETCH, CONSUMERS, DOCTOR, EXPLAIN, FULL, KEEP_PREVIOUS, LIGHT_TRAFFIC_PER_S, LIST_TARGETS, PRINT_DEFINITIONS, RELOAD,
                  STALL_S_MAX, STALLED, SURGE_PER_S, open_shop)

from parts import PATIENCE_S, Certificates, poll, process, program, released_program, value
from parts.payments import BIG, COUNTS_AGE_S, DIVERT, DIVERT_QUEUE, FROZEN, PERCENT, SMALL_ACCOUNTS, big_route, recipe

BEHIND_POISON, BAD_ROUNDS, DIVERTED = (4000, 20, int(os.environ.get('CELADON_DIVERTED', '5000'))) if FULL else (100, 2, 300)
ROLLING_RESTARTS, RESTART_EVERY_S = (10, 300) if FULL else (1, 6)
HANGING_S_MAX, KILLED_S_MAX, WEBHOOK_S_MAX, SILENT_S_MAX, SILENT_AS_SHIPPED_S_MAX = 10, 15, 15, 60, 200
ALERT_S_MAX, OUTAGE_PAGE_S_MAX, BLOCKED_PAGE_S_MAX = 180, 360, 900
PAYMENT_BYTES_MAX, REPLAY_MEMORY_BYTES = 512 * 1024, 64 * 1024 * 1024
GUIDE, API = 'guides/payments.md', replaced('https://api.example.com')
DEAD_LETTERING = 'CeladonStrictRouteDeadLettering'
SILENCES = {'frozen_host': lambda host: host.frozen(), 'dropped_packets': lambda host: host.dropping_packets(),
            'frozen_process': lambda host: host.frozen(rf'system.slice/system-celadon\x2dbridge.slice/{UNIT}.service')}
COUNT_DEAD_LETTERS, COMPARE_ROLLBACK, ROLL_BACK, VERIFY_ROLLBACK = procedure('Roll back a change')
COUNT_MESSAGES, REPLAY = procedure('Recover dead-lettered payments')

full_size_only = pytest.mark.skipif(not FULL, reason='depends on real durations; `make soak-payments` runs it')
not_in_ci = pytest.mark.skipif(not FULL and 'CELADON_PROCEDURES' not in os.environ, reason='takes too long for CI; `make soak-payments` runs it')
with_short_timeouts = pytest.mark.parametrize('deployment', ['short_timeouts'], indirect=True)


@pytest.fixture(name='deployment', scope='module')
def deployment_fixture(request):
    with deploy(has_short_timeouts=hasattr(request, 'param')) as deployment:
        yield deployment


# --- The deployment's page


def test_the_installation_passes_its_verification_and_a_stopped_bridge_pages(deployment):
    stop, start = steps('Test the alert')
    with open_shop(deployment) as shop:
        time.sleep(COUNTS_AGE_S)
        shop.prometheus.wait_for_scrapes()
        assert_no_risk(deployment.run(DOCTOR))
        assert shop.consumers() == CONSUMERS
        assert deployment.run(LIST_TARGETS).count('=> 1 ') == 2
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
                deployment.run(*procedure('Upgrade or downgrade the bridges'))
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
        poll(lambda: re.search(pattern, deployment.run(*steps('Starting a diversion', GUIDE)), re.MULTILINE), pattern)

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
        deployment.run(*procedure('Upgrade or downgrade the bridges'), *procedure('Restart the nodes'))
        shop.expect_no_page()


def test_a_new_password_and_rolling_restarts_keep_the_order_of_a_blocked_account(deployment):
    generate, *change = procedure("Rotate the broker's password")
    with open_shop(deployment) as shop, shop.traffic(LIGHT_TRAFFIC_PER_S):
        account = SMALL_ACCOUNTS[0]
        shop.payments.send_poison(account)
        deployment.run(generate)
        deployment.copy('celadon.password', deployment.nodes[0], *deployment.bridges)
        deployment.run(*change)
        for _ in range(ROLLING_RESTARTS):
            deployment.start_nodes()
            shop.surge(account, 100)
            deployment.run(*procedure('Restart the nodes'))
            shop.payments.wait_until_booked(but={account})
        shop.expect_all_consumers()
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


# --- Changes of the configuration


def wait_for_empty_queue(deployment):
    for pause in 0, COUNTS_AGE_S:
        time.sleep(pause)
        poll(lambda: 'payments\t0' in deployment.run(COUNT_MESSAGES).splitlines(), 'an empty queue')


def logged_dead_letters(shop):
    return {found[1] for host in shop.deployment.bridges for line in shop.log(host) if (found := re.search(r'DEAD-LETTER .* key=(\S+)', line))}


@not_in_ci
def test_a_reload_fails_only_for_an_invalid_file(deployment):
    def reload(old, new):
        assert old in text
        host.write(CONFIG, text.replace(old, new))
        return host.run(f'systemctl reload {UNIT} && echo succeeded || true').endswith('succeeded\n')

    def wait_for_pending(is_pending):
        poll(lambda: value(shop.admins[1].metrics(), 'config_newer_waits') == is_pending, 'the metric of CeladonReloadPending')

    host, secret, drop_in = deployment.bridges[1], 'secrets: "file:/etc/celadon/webhooks"', f'/run/systemd/system/{UNIT}.service.d/credential.conf'
    host.write(drop_in, '[Service]\nLoadCredential=webhooks:/etc/celadon/webhooks\n')
    host.run('systemctl daemon-reload')
    with open_shop(deployment) as shop:
        text = deployment.files['bridge.yaml']
        with shop.traffic():
            for old, new, succeeds, is_pending in [('order_key:', 'order_kye:', False, 1), (secret, 'secrets: "credential:webhooks"', True, 0),
                                                   (secret, 'secrets: "credential:missing"', False, 1), (secret, secret, True, 0), (':8090', ':8091', True, 1)]:
                assert reload(old, new) == succeeds, new
                wait_for_pending(is_pending)
        assert not any('skipped the check' in line for line in shop.log(host))
        assert not reload('order_key:', '# /run/credentials/ in a comment\n    order_kye:')
        assert reload(secret, f'secrets: "file:/run/credentials/{UNIT}.service/webhooks"')
        wait_for_pending(0)
        poll(lambda: any(f'skipped the check of {CONFIG}' in line for line in shop.log(host)), 'the note in the journal')
        assert not reload(secret, f'{secret}, header: X-Mac, time: X-Time, signed: "{{body}}"')  # the time is not signed
        wait_for_pending(1)
        host.run(f'! celadon bridge check {CONFIG}')
        host.run(f'rm {drop_in}; systemctl daemon-reload')


@not_in_ci
def test_a_wrong_order_key_is_noticed_and_its_dead_letters_are_recovered_in_order(deployment):
    def count_dead_letters():
        return int(re.search(r'^celadon.dead.payments\t(\d+)', deployment.run(COUNT_DEAD_LETTERS), re.MULTILINE)[1])

    with open_shop(deployment) as shop:
        payments = shop.payments
        with shop.traffic():
            deployment.run(KEEP_PREVIOUS, EXPLAIN)
            shop.roll_out(concurrency=64)
            assert count_dead_letters() == 0
            deployment.run(COMPARE_ROLLBACK)
            shop.reload(ROLL_BACK)
            payments.wait_until_booked()

            payments.refused.add('second')
            shop.surge('second', 200)
            shop.edit(order_key='{json:/acount}')
            with pytest.raises(AssertionError, match='a dead letter in celadon.dead.payments'):
                deployment.run(EXPLAIN)
            shop.reload(RELOAD)  # an operator who skips that step
            shop.surge('second', 200)
            poll(lambda: count_dead_letters() > 0, 'the count of the dead letters')
            shop.expect_page(DEAD_LETTERING, 'wrong order key', time.monotonic())
        wait_for_empty_queue(deployment)
        shop.replayed = logged_dead_letters(shop)
        assert len(shop.replayed) >= 400
        payments.refused.clear()
        shop.reload(ROLL_BACK)
        deployment.run(REPLAY)
        poll(lambda: re.search('^(0 replayed|there are no dead letters)', deployment.run(REPLAY), re.MULTILINE), 'the end of the replay')
        with shop.traffic():
            shop.surge('second', 20)


def replay_sorted_export(host):
    block = section('Edit dead letters and replay them', 'guides/dead-letters.md').split('```')[1]
    export, replay, purge = block.replace('bridge.yaml', CONFIG).replace('--status 422', '--route payments --reason unprocessable').strip().splitlines()
    host.run(export)
    lines = host.run('cat rejected.jsonl').splitlines(keepends=True)
    host.write('rejected.jsonl', ''.join(sorted(lines, key=lambda line: json.loads(json.loads(line)['body'])['number'])))
    return host.run(f'{replay} --rate 200/s; {purge} --yes; rm rejected.jsonl')


@full_size_only
@pytest.mark.parametrize('is_reordered', [False, True], ids=['queue', 'sorted_export'])
def test_dead_letters_beyond_the_memory_of_a_replay_are_recovered_in_order(deployment, is_reordered):
    """The large payments come first, so that the replay's memory is full while dead letters beyond its prefetch count of 10,000 are still ready.
    A skipped payment is the first dead letter, and must stay."""
    rng = random.Random(0)
    accounts = [account for account in rng.choices(list(PERCENT), PERCENT.values(), k=13_000) if account != BIG]
    sizes = rng.choices([100, 5000, 100_000, PAYMENT_BYTES_MAX], k=1000) + rng.choices([100, 5000], k=len(accounts) - 1000)
    print(f'{len(sizes)} payments with {sum(sizes) >> 20} MiB')
    assert sum(sizes) > 2 * REPLAY_MEMORY_BYTES
    _, skip, purge = steps('Skipping a payment', GUIDE)
    with open_shop(deployment) as shop:
        payments, host = shop.payments, deployment.bridges[0]
        with shop.traffic(LIGHT_TRAFFIC_PER_S):
            poison = payments.send_poison('third')
            payments.skipped.add(poison)
            deployment.run(skip, on=shop.blocking()[0], ID=poison)
            deployment.run(KEEP_PREVIOUS)
            shop.roll_out(order_key='{json:/acount}')
            payments.send(accounts, SURGE_PER_S, lambda body: body.ljust(sizes.pop(0)))
            shop.expect_page(DEAD_LETTERING, 'dead letters after a skip', time.monotonic())
        if is_reordered:  # an operator who replays too early
            host.run(f'{REPLAY[1].strip()} --limit 10')
        wait_for_empty_queue(deployment)
        shop.replayed = logged_dead_letters(shop) - {poison}
        assert len(shop.replayed) >= len(accounts)
        host.run(f'celadon bridge dead-letters summary {CONFIG}')
        payments.refused.clear()
        payments.delays[FROZEN] = 0.03  # new payments arrive behind this account's backlog
        deployment.run(COMPARE_ROLLBACK)
        shop.reload(ROLL_BACK)
        print(replay_sorted_export(host) if is_reordered else deployment.run(REPLAY))
        with shop.traffic(LIGHT_TRAFFIC_PER_S):
            payments.wait_until_booked(seconds=STALL_S_MAX)
        assert f'key={poison}:' in deployment.run(purge, ID=poison)
    assert payments.duplicates == 0


@not_in_ci
def test_a_lower_prefetch_is_noticed_and_its_rollback_keeps_the_order(deployment):
    with open_shop(deployment) as shop:
        with shop.traffic(LIGHT_TRAFFIC_PER_S):
            deployment.run(KEEP_PREVIOUS, COMPARE_PREFETCH)
            shop.payments.send_poison('second')
            shop.surge('second', 100)
            shop.edit(prefetch=16)
            with pytest.raises(AssertionError, match='wrong .* from 5000 to 16'):
                deployment.run(COMPARE_PREFETCH)
            shop.reload(RELOAD)  # an operator who skips that step
            poll(lambda: any('BRIDGE-ORDER-PREFETCH' in line for host in deployment.bridges for line in shop.log(host)), 'the warning')
            with pytest.raises(AssertionError, match='wrong .* from 16 to 5000'):
                deployment.run(COUNT_DEAD_LETTERS, COMPARE_ROLLBACK)
            shop.repair()
        wait_for_empty_queue(deployment)
        shop.reload(ROLL_BACK)
        shop.surge('second', 20)
        shop.expect_health()


@not_in_ci
def test_a_rollback_unbinds_a_wrong_routing_key(deployment):
    allow, unbind, deny = procedure('Unbind a routing key')
    with open_shop(deployment) as shop, shop.traffic(LIGHT_TRAFFIC_PER_S):
        deployment.run(KEEP_PREVIOUS)
        shop.edit(**{'from': {'binding': {'exchange': 'amq.topic', 'keys': ['payment.#', 'refund.#'], 'queue': 'payments'}}})
        deployment.run(EXPLAIN, COMPARE_PREFETCH)
        shop.import_definitions()
        shop.reload(RELOAD)

        deployment.run(COUNT_DEAD_LETTERS, COMPARE_ROLLBACK)
        shop.reload(ROLL_BACK)
        deployment.run(PRINT_DEFINITIONS)
        deployment.copy('definitions.json', deployment.bridges[0], deployment.nodes[0])
        url, = re.findall(r'^risk .*"refund.#".* (\S+)$', deployment.run(VERIFY_ROLLBACK), re.MULTILINE)
        deployment.run(allow, unbind, deny, URL=url)
        with pytest.raises(AssertionError, match='error: 401'):
            deployment.run(unbind, URL=url)
        deployment.nodes[0].run('rabbitmqctl close_all_connections -p shop --global "a reconnect must not bind the key again"')
        shop.expect_health()
        with contextlib.closing(Publisher(deployment, deployment.nodes)) as publisher, pytest.raises(amqp.ChannelError, match='NO_ROUTE'):
            poll(lambda: publisher.try_publish('refund.made', 'refund-1', '{}'), 'the reply of a node')


# --- Routine procedures


@not_in_ci
@pytest.mark.parametrize('name', ['rabbit2', 'bridge2', 'proxy'])
def test_a_wrong_certificate_is_not_installed(deployment, name):
    host, ca = deployment.hosts[name], deployment.public_ca if name == 'proxy' else deployment.private_ca
    subject, read_installed = deployment.subject(host), 'cat /etc/*/host.crt /etc/*/host.key'
    correct, misnamed, installed = ca.server(subject), ca.server('other.test'), host.run(read_installed)
    try:
        for error, paths in {'hostname mismatch': misnamed, 'has expired': ca.server(subject, days=-1), 'differ': (correct[0], misnamed[1]),
                             'verification failed': Certificates(process.make_folder()).server(subject)}.items():
            deployment.put_certificate(host, paths)
            with pytest.raises(AssertionError, match=f'(?s)on {host.name}, .*{error}'):
                deployment.run(*procedure('Install the host certificates'))
            assert host.run(read_installed) == installed
    finally:
        deployment.put_certificate(host, correct)


@not_in_ci
def test_the_request_through_the_proxy_fails_if_the_proxy_refuses_the_certificates(deployment):
    def install(subject):
        for host in deployment.bridges:
            deployment.put_certificate(host, deployment.private_ca.server(replaced(subject)))
            host.run(f'cp {FOLDER}/host.crt {FOLDER}/host.key /etc/nginx; systemctl restart nginx')

    request, = procedure('Send a request through the proxy')
    with open_shop(deployment):
        install('bridge1')
        try:
            with pytest.raises(AssertionError, match='status 1:'):
                deployment.run(request)
        finally:
            install('bridges.example.com')
        assert deployment.run(request) == '404\n'


@not_in_ci
def test_the_ca_and_the_certificates_are_rotated(deployment):
    def reconnect():
        deployment.run(*procedure('Send a request through the proxy'))
        deployment.nodes[0].run('rabbitmqctl close_all_connections -p shop --global "new connections verify the certificates"')
        shop.payments.send(WEBHOOK_ACCOUNTS + ['second'], SURGE_PER_S)
        shop.payments.wait_until_booked()
        shop.expect_all_consumers()

    verify, *install = procedure('Install the CA certificates')
    old, new = deployment.private_ca, Certificates(process.make_folder())
    with open_shop(deployment) as shop:
        deployment.trust(new)
        with pytest.raises(AssertionError, match='status 60'):  # an operator who begins with the last step is stopped
            deployment.run(verify)
        deployment.trust(old, new)
        with shop.traffic():
            deployment.run(verify, *install)
            reconnect()
            deployment.private_ca = new
            for host in deployment.nodes + deployment.bridges:
                deployment.issue_certificate(host)
            deployment.run(*procedure('Install the host certificates'))
            reconnect()
            deployment.trust(new)
            deployment.run(verify, *install)
            reconnect()
        shop.expect_health()


@not_in_ci
@pytest.mark.parametrize('names', [['rabbit3'], ['rabbit4', 'rabbit3']], ids=['old_name', 'new_name'])
def test_a_node_is_replaced(deployment, names):
    list_classic_queues, forget, join, grow = procedure('Replace a node')
    node = deployment.hosts['rabbit3']
    with open_shop(deployment) as shop, shop.traffic(LIGHT_TRAFFIC_PER_S, avoiding=node):
        for new in (replaced('rabbit3').replace('rabbit3', name) for name in names):
            old = node.name
            assert 'payments' not in deployment.run(list_classic_queues, OLD=old)
            deployment.erase(node)
            deployment.run(forget, OLD=old)
            deployment.rename(node, new)
            deployment.run(join, on=node)
            poll(lambda: '"payments": it has two replicas in a cluster of 3' in deployment.run(DOCTOR), 'the report of the missing replica')
            deployment.run(grow, NEW=new)
            if new != old:
                deployment.files['bridge.yaml'] = deployment.files['bridge.yaml'].replace(old, new)
                shop.roll_out()
            shop.expect_health()
        deployment.kill(deployment.nodes[1])  # the queues now need their new replicas
        shop.payments.send(SMALL_ACCOUNTS, SURGE_PER_S)
        shop.payments.wait_until_booked()


@not_in_ci
def test_a_restored_broker_lacks_only_the_undelivered_events(deployment):
    stop, list_delivered = procedure('Restore the broker from definitions')
    with open_shop(deployment, shrinks=True) as shop:
        payments = shop.payments
        payments.retried = (amqp.ChannelError,)
        with shop.traffic(LIGHT_TRAFFIC_PER_S):
            poison = payments.send_poison('third')
            shop.surge('third', 2)
            skip_and_purge(shop, poison)
            payments.refused.add('second')
            shop.surge('second', 20)
            for node in deployment.nodes:
                deployment.erase(node)
            deployment.run(stop)
            lost = {f'{account}-{number + 1}' for account, count in dict(payments.sent).items() for number in range(count)} - payments.booked_at.keys()
            lost.remove(poison)
            payments.skipped.update(lost)
            payments.refused.clear()
            deployment.run(*steps('Start RabbitMQ'), *steps('Start the bridges'))
            shop.expect_health()
        poll(lambda: payments.sent_at.keys() - set(deployment.run(list_delivered).split()) == lost, 'a list that lacks exactly the lost events')
        assert len(lost) >= 20 and f'{poison} skipped' in deployment.run(list_delivered).splitlines()

        payments.repeat(lost)
        poll(lambda: lost <= payments.booked_at.keys(), 'the repeated events')
        payments.skipped -= lost
        payments.send({name.partition('-')[0] for name in lost}, SURGE_PER_S)


@not_in_ci
def test_the_archive_has_each_line_once_although_the_journal_rotates(deployment):
    def entries(host, command):
        return [(entry['__CURSOR'], entry['MESSAGE']) for entry in map(json.loads, host.run(command).splitlines())]

    def journal(host):
        return entries(host, f'journalctl --sync; journalctl -q --all -u {UNIT} -o json')

    def archive(host):
        return entries(host, 'journalctl --sync; run-parts --exit-on-error --regex=celadon /etc/cron.hourly >/tmp/warnings 2>&1\n'
                             'cd /var/log/celadon-audit; cat $(ls -v *.jsonl)')

    with open_shop(deployment) as shop:
        with shop.traffic():
            shop.surge('second', 10)
            deployment.run(*procedure('Archive the audit log'))
            for host in deployment.bridges * 10:
                shop.surge('second', 10)
                host.run('journalctl --rotate; echo "an interrupted run" > /var/log/celadon-audit/new')
                shop.surge('second', 10)
                archive(host)
                assert host.run('cat /tmp/warnings') == ''
        shop.payments.wait_until_booked()
        for host in deployment.bridges:  # so that no line comes between the archiving and the deletion
            host.run(f'systemctl stop {UNIT}')
        deleted = [journal(host) for host in deployment.bridges]
        assert list(map(archive, deployment.bridges)) == deleted
        for admin in shop.admins:
            admin.host.run(f'journalctl --rotate --vacuum-size=1; systemctl start {UNIT}')
            admin.wait_for('/startupz', lambda response: response.status == 200)
        shop.surge('second', 10)
        shop.log = lambda host: [message for _, message in archive(host)]  # the ledger reconciles the archive
    for host, earlier in zip(deployment.bridges, deleted):
        assert 'lines may be missing' in host.run('cat /tmp/warnings')
        assert archive(host) == earlier + journal(host)


@not_in_ci
def test_large_webhooks_outlast_a_full_disk_of_one_bridge_host(deployment):
    host = deployment.bridges[0]
    host.run('mount -t tmpfs -o size=4k full /var/lib/nginx/body')
    try:
        with open_shop(deployment) as shop, shop.traffic():
            shop.payments.send(WEBHOOK_ACCOUNTS * 5, SURGE_PER_S, lambda body: body.ljust(30_000))
            assert shop.payments.webhook_errors == []
            assert '" 500 ' in host.run('cat /var/log/nginx/access.log')
    finally:
        host.run('umount /var/lib/nginx/body')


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
