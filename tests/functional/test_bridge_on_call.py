# SPDX-License-Identifier: Apache-2.0
"""The dashboard, the alerts and the status page of an active bridge and its standby, compared with the ledger of the payments."""

import contextlib
import dataclasses
import itertools
import math
import re
import time

import pytest
import yaml

from parts import Admin, Client, FaultServer, poll, process, run_program
from parts.browser import Browser
from parts.payments import Payments, message, recipe
from test_bridge_monitoring import DASHBOARD, RULES, prometheus

WINDOW_S = 3600  # of all rates; longer than the test, so that a rate is the ledger's total divided by this time
CONCURRENCY, PREFETCH = 8, 100
ACCOUNTS = [f'shop{number}' for number in range(12)]
TILES = [panel for panel in DASHBOARD['panels'] if panel['type'] == 'stat']
BRIDGE_PANELS = [panel for panel in DASHBOARD['panels'] if panel['title'] != 'Failed Django tasks']  # that panel shows a worker
QUICK = {'backoff': {'base': '200ms', 'cap': '200ms'}, 'breaker': {'open': '200ms', 'cap': '200ms'}, 'order_block_max': '1s'}


@dataclasses.dataclass
class Between:
    low: float
    high: float = math.inf

    def __eq__(self, number):
        return self.low <= number <= self.high


def rate_of(total):
    """Prometheus extrapolates, and its last scrape is older than the ledger."""
    return Between(0.85 * total / WINDOW_S, 1.15 * total / WINDOW_S)


class TimedPayments(Payments):
    """End-to-end latency needs a timestamp."""

    @contextlib.contextmanager
    def _sender(self):
        def send(account, name, body):
            payment = message(name, body)
            payment.properties['timestamp'] = int(time.time())
            channel.basic_publish_confirm(payment, exchange='amq.topic', routing_key=self.routing_key(account))

        with self.bus.channel() as channel:
            yield send


def strict_config(bus, api_url, **settings):
    config = recipe(bus.url(), api_url)
    return config | {'routes': [config['routes'][0] | QUICK | {'concurrency': CONCURRENCY} | settings]}


class Site:
    """Two bridges with a strict route and an inbound route, their API, and Prometheus. The first bridge is active."""

    def __init__(self, stack, folder, bus, start_bridge):
        self.began = time.monotonic()
        self.payments = TimedPayments(bus)
        self.dead_letters = self.webhooks = 0
        self.has_had_outage = False
        self.running_api, self._api_port = stack.enter_context(contextlib.ExitStack()), process.free_port()
        self._apis = []
        self.start_api()
        config, ports = strict_config(bus, f'http://127.0.0.1:{self._api_port}', prefetch=PREFETCH), [process.free_port(), process.free_port()]
        config['routes'].append({'name': 'hooks', 'from': {'http': '/hooks'}, 'to': {'queue': 'hooks'}})
        self.bridges = [start_bridge(yaml.safe_dump(config | {'http': {'listen': f'127.0.0.1:{port}'}}), services=False).ready() for port in ports]
        self.client = stack.enter_context(contextlib.closing(Client(ports[0])))
        self.instances = [Admin(bridge).address.removeprefix('http://') for bridge in self.bridges]
        self.running = list(self.instances)
        self.query = stack.enter_context(prometheus(folder, *self.instances))

    def start_api(self):
        self._apis.append(self.running_api.enter_context(FaultServer(self.payments.serve, address=('127.0.0.1', self._api_port))))

    def post_webhooks(self, count):
        assert [self.client.send('/hooks')[0] for _ in range(count)] == [202] * count
        self.webhooks += count

    def kill(self, number):
        self.bridges[number].kill()
        self.running.remove(self.instances[number])

    def read_panel(self, panel):
        """A tile's value, or None without data. A graph's values by legend, except the lines at 0."""
        lines = {}
        for target in panel['targets']:
            for series in self.query(re.sub(r'\$(job|instance|route)', '.*', target['expr']).replace('$__rate_interval', f'{WINDOW_S}s')):
                legend = target['legendFormat'].replace('{{', '{').replace('}}', '}').format(**series['metric'])
                assert legend not in lines
                lines[legend] = float(series['value'][1])
        return lines.get('') if panel in TILES else {legend: number for legend, number in lines.items() if number != 0}

    def expected_rates(self):
        booked, age_s = len(self.payments.booked_at), time.monotonic() - self.began
        refusals = sum(len(api.requests) for api in self._apis) - booked - self.payments.duplicates
        failures = Between(refusals / WINDOW_S) if self.has_had_outage else rate_of(refusals)  # the API cannot count refused connections
        return {
            'Events by outcome': {'ok': rate_of(booked), 'dead': rate_of(self.dead_letters)},
            'Delivered events': {'payments': rate_of(booked)},
            'Failed requests': {'payments': failures},
            'New dead letters': {'payments': rate_of(self.dead_letters)},
            # Prometheus misses the requests before the first sample of a code.
            'API responses': {'200': rate_of(booked), '422': Between(refusals / WINDOW_S / 2, rate_of(refusals).high)},
            'API latency, p99': {'payments': Between(1e-5, 3 * age_s)},
            'End-to-end latency, p99': {'payments': Between(1e-5, 6 * age_s)},
            'Circuit breaker open': {'payments': Between(1e-9, age_s / WINDOW_S) if self.has_had_outage else 0},
            'Incoming requests': {'hooks 202': rate_of(self.webhooks)},
            'CPU': dict.fromkeys(self.instances, Between(1e-9, age_s / WINDOW_S))}

    def expected_gauges(self, blocked, is_open):
        graphs = {title: {} for title in ('Backlog', 'Delayed events', 'Requests in flight', 'Oldest unacknowledged event', 'Memory')}
        if not self.running:
            return graphs | {tile['title']: None for tile in TILES} | {'Bridges down': 2}
        waiting = len(self.payments.sent_at) - len(self.payments.booked_at)
        return graphs | {tile['title']: 0 for tile in TILES} | {
            'Bridges down': 2 - len(self.running),
            'Waiting events': waiting,
            'Blocked events': blocked,
            'Open circuit breakers': int(is_open),
            'Dead letters in queues': self.dead_letters,
            'Backlog': {'payments held': min(waiting, PREFETCH), 'payments ready': max(waiting - PREFETCH, 0)},
            'Requests in flight': {'payments limit': CONCURRENCY},
            'Oldest unacknowledged event': {'payments': Between(0.1, time.monotonic() - self.began) if waiting else 0},
            'Memory': {**{f'{instance} resident': Between(2**20, 2**32) for instance in self.running},
                       f'{self.running[0]} events': Between(waiting, (waiting + 1) * 2**20)}}

    def expect_dashboard(self, blocked=0, is_open=False):
        for panel in BRIDGE_PANELS:
            def agrees(panel=panel):
                shown, expected = self.read_panel(panel), (self.expected_rates() | self.expected_gauges(blocked, is_open))[panel['title']]
                print(panel['title'], shown, expected)
                if panel in TILES:
                    return (shown is None) == (expected is None) and shown == expected
                if panel['title'] == 'API responses' and self.has_had_outage:  # also has the codes of transport errors
                    expected |= {code: Between(0) for code in shown if not code.isdigit()}
                return all(shown.get(legend, 0) == expected.get(legend, 0) for legend in shown | expected)

            poll(agrees, f'the panel "{panel["title"]}"')

    def alerts(self):
        """The alerts that are pending or firing."""
        return {alert for alert, rule in RULES.items() if self.query(rule['expr'])}

    def expect_alerts(self, *alerts, absent=()):
        poll(lambda: self.alerts() & {*alerts, *absent} == set(alerts), f'the alerts {alerts}')


@pytest.fixture(name='browser')
def browser_fixture():
    with Browser() as browser:
        yield browser


def read_page(browser, picture, *texts):
    """The headline's colour and the warnings, once the page shows the texts."""
    poll(lambda: all(text in browser.text() for text in texts), f'{texts} on the page')
    browser.screenshot(picture)
    return browser.run("return [document.getElementById('state').className, ...[...document.querySelectorAll('#remarks .warn')].map(li => li.textContent)]")


def check_health(site, browser, folder):
    site.payments.send(['first'], 1000)
    site.post_webhooks(1)
    poll(lambda: site.query('celadon_bridge_attempts_total and on () celadon_bridge_answers_total'), 'the first samples')
    site.payments.send(ACCOUNTS * 5, 1000)
    site.post_webhooks(40)
    site.payments.wait_until_booked()
    site.expect_dashboard()
    poll(lambda: not site.alerts(), 'no alert')
    for name, instance in ('standby', site.instances[1]), ('healthy', site.instances[0]):
        browser.open(f'http://{instance}/')
        assert read_page(browser, folder / f'{name}.png', 'celadon.dead.payments') == ['good']


def check_blocked_account(site, browser, folder):
    poison = site.payments.send_poison('frozen')
    site.payments.send(['frozen'] * 36, 1000)
    with site.payments.traffic(20, itertools.cycle(ACCOUNTS)):
        Admin(site.bridges[0]).wait_for_note('blocked: an event')
    site.payments.wait_until_booked(but={'frozen'})
    site.expect_dashboard(blocked=37)
    colour, note = read_page(browser, folder / 'blocked.png', 'waiting=36')
    assert colour == 'warn' and re.search(rf'skip CONFIG --route \w+ {poison} \(CONFIG is', note)


def check_outage(site, browser, folder):
    site.running_api.close()
    site.has_had_outage = True
    site.payments.send(ACCOUNTS * 10, 1000)
    site.expect_dashboard(blocked=Between(37, PREFETCH), is_open=True)
    site.expect_alerts('CeladonCircuitBreakerOpen')
    colour, _ = read_page(browser, folder / 'outage.png', 'restore the API', 'payments\tsource\t57\t')
    assert colour == 'warn' and 'skip' not in browser.text()
    site.payments.refused.clear()
    site.start_api()
    site.payments.assert_balanced()


def check_dead_letters(site, browser, folder):
    site.dead_letters = 25
    site.payments.bus.publish(*['{}'] * site.dead_letters, exchange='', key='payments', properties={'message_id': 'no-account'})
    site.expect_dashboard()
    site.payments.send(['first'], 1000)  # ends the warning of a route that keeps failing
    site.expect_alerts('CeladonStrictDeadLetter', 'CeladonStrictRouteDeadLettering')
    colour, _ = read_page(browser, folder / 'dead-letters.png', 'has 25 dead letters', 'with 1 warning', 'no-account')
    assert colour == 'warn' and 'CONFIG --route' not in browser.text()


def test_all_panels_and_the_page_agree_with_the_ledger_in_each_incident(tmp_path, bus, start_bridge, browser):
    with contextlib.ExitStack() as stack:
        site = Site(stack, tmp_path, bus, start_bridge)
        for check in check_health, check_blocked_account, check_outage, check_dead_letters:
            check(site, browser, tmp_path)

        site.kill(0)
        site.payments.send(ACCOUNTS, 1000)
        site.payments.assert_balanced()
        site.expect_dashboard()
        site.expect_alerts('CeladonBridgeDown', absent={'CeladonNoBridge'})
        assert read_page(browser, tmp_path / 'killed.png', 'no response')[0] == 'bad'
        browser.open(f'http://{site.instances[1]}/')
        assert read_page(browser, tmp_path / 'survivor.png', 'has 25 dead letters')[0] == 'warn'

        site.kill(1)
        site.expect_dashboard()
        site.expect_alerts('CeladonBridgeDown', 'CeladonNoBridge')
        assert read_page(browser, tmp_path / 'both-down.png', 'no response')[0] == 'bad'


def test_no_tile_is_green_without_data():
    """Grafana gives "No data" the colour of the first threshold."""
    assert {tile['fieldConfig']['defaults']['thresholds']['steps'][0]['color'] for tile in TILES} == {'text'}


@pytest.mark.long
def test_an_outage_with_503_that_stalls_a_route_gives_one_note_which_begins_with_the_api(bus, api, start_bridge):
    api.respond = lambda request: 503
    config = strict_config(bus, api.url, prefetch=40, order_block_max='1ms', breaker=QUICK['breaker'] | {'failures': 3})
    admin, payments = Admin(start_bridge(yaml.safe_dump(config), services=False).ready()), Payments(bus)
    payments.send(['first'] * 37, 1000)
    admin.wait_for_note('blocked: first check whether the API is down')
    admin.wait_for('/routes/payments', lambda response: response.json()['blocked_events'] == 37)
    assert len(admin.ask('/status').json()['notes']) == 1
    payments.send(ACCOUNTS, 1000)
    status = admin.wait_for('/status', lambda response: response.json()['stalled'] and response.json()['states']['open']).json()
    note, = status['notes']
    assert status['stalled'] == [note]
    assert re.search('open: first check .* stall all other keys.* only if a healthy API.* skip CONFIG --route [a-z]+ first-1$', note)
    doctor = run_program('doctor', '--admin', admin.address.removeprefix('http://'))
    assert doctor.returncode == 1 and doctor.stdout.count('first check') == 1


@pytest.mark.long
@pytest.mark.parametrize('command', ['top', 'doctor'])
def test_the_dead_letters_of_a_strict_route_are_a_warning_until_they_are_removed(bus, api, start_bridge, command):
    admin = Admin(start_bridge(yaml.safe_dump(strict_config(bus, api.url)), services=False).ready())

    def warns():
        done = run_program(command, '--admin', admin.address.removeprefix('http://'))
        assert done.returncode == 0
        return 'strict route payments has 1 dead letter:' in done.stdout

    bus.publish('{}', exchange='', key='celadon.dead.payments')
    poll(warns, 'the warning')
    bus.take('celadon.dead.payments', 1)
    poll(lambda: not warns(), 'the end of the warning')


@pytest.mark.long
@pytest.mark.parametrize('status, settings, fate', [
    (503, {}, 'until you skip the event'), (500, {}, 'is dead-lettered'), (503, {'order_block_max': '15m'}, 'is dead-lettered'),
    (503, {'on_block': 'wait'}, 'without a limit')])
def test_the_log_promises_a_dead_letter_only_if_a_limit_applies(bus, api, start_bridge, status, settings, fate):
    api.respond = lambda request: status if request.key == 'locked-1' else 200
    config = strict_config(bus, api.url, **{'strict': False, 'order_block_max': 'auto', 'backoff': {'base': '1s', 'cap': '1s'}} | settings)
    bridge, payments = start_bridge(yaml.safe_dump(config), services=False).ready(), Payments(bus)
    with payments.traffic(50):
        payments.send(['locked'], 1000)
        assert fate in bridge.log.first(lambda line: 'keeps failing' in line.text).text
