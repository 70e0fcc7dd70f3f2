# SPDX-License-Identifier: Apache-2.0
"""What the status page, `top` and `doctor` say of each trouble, and that they are silent for its healthy counterpart.

The troubles of a cluster are in test_bridge_doctor_manual.py, which starts a cluster.
"""

import contextlib
import json
import re
import typing

import pytest

from parts import Admin, Client, bridge_config, entry_config, poll, process, run_program
from parts.browser import Browser
from parts.diagnosed import ORDERED, QUORUM, SINGLE, Diagnosed, Report

TOKEN = 'the-token-of-the-sender'
PARK = {'ladder': ['1h']}
DELAY = {'x-queue-type': 'quorum', 'x-message-ttl': 600000, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'orders',
         'x-dead-letter-strategy': 'at-least-once', 'x-overflow': 'reject-publish'}


class Shop(Diagnosed):
    """A bridge with the outbound route `orders` and the inbound route `hooks`. The API returns the status that an event names."""

    def __init__(self, bus, api, start_bridge, route=None, hooks_queue=None, is_standby=False):
        """`hooks` publishes to `orders`, or to the queue `later` with the arguments `hooks_queue`."""
        self.client, self._admin_port = Client(process.free_port()), process.free_port()
        self._token = f'{process.make_folder()}/token'
        with open(self._token, 'w', encoding='ascii') as file:
            file.write(TOKEN)
        hooks = {'name': 'hooks', 'from': {'http': {'path': '/hooks', 'auth': {'bearer': f'file:{self._token}'}}},
                 'to': {'queue': 'later' if hooks_queue else 'orders', 'declare': False}}
        super().__init__(bus, api.url, {'backoff': {'schedule': ['10ms', '10ms', '1h']}, **(route or {})}, hooks)
        self.api = api
        api.respond = lambda request: json.loads(request.body or '{}').get('status', 204)
        self.declare(QUORUM | SINGLE)
        if hooks_queue:
            self.declare(hooks_queue, 'later')
        if is_standby:
            start_bridge(bridge_config(self.url, self.routes[0], park=PARK), services=False).ready()
        self.admin = Admin(start_bridge(self.config, services=False).ready())

    def write_config(self, transport):
        self.config = entry_config(transport, *self.routes, port=self.client.port, park=PARK,
                                   admin={'listen': f'127.0.0.1:{self._admin_port}'})
        self.path.write_text(self.config)

    def publish(self, *statuses, padding=0):
        """Publish one event for each status, each after the previous event has left the bridge."""
        def count_settled():
            route = self.admin.route('orders')
            return sum(route[outcome] for outcome in ('delivered', 'parked', 'dead', 'discarded'))

        for status in statuses:
            before = count_settled()
            self.bus.publish(json.dumps({'status': status}) + ' ' * padding, exchange='', key='orders')
            poll(lambda: count_settled() > before, 'the outcome of the event')

    def post(self, status, times=1, path='/hooks', token=TOKEN):
        for _ in range(times):
            assert self.client.send(path, Authorization=f'Bearer {token}')[0] == status

    def throttle(self):
        self.api.respond = lambda request: (429, {'Retry-After': '600'}) if request.body else 204
        self.post(202)

    def deny_default_exchange(self):
        """Without the inbound route in the file, only retries and dead letters need the permission."""
        self.path.write_text(bridge_config(self.url, self.routes[0], park=PARK))
        configure, write, read = self.permissions
        self.set_permissions(self.user, [configure, write.replace(r'amq\.default|', ''), read])

    def diagnose(self):
        """The problems that `celadon doctor` finds, each after its severity, except the problems of this host."""
        report = Report('doctor', self.path, *self._management_flag(True))
        return '\n'.join(f'{severity}: {line}' for severity in ('wrong', 'risk') for line in getattr(report, severity).splitlines()
                         if not line.startswith(('the kernel', 'the process')))

    def top(self):
        done = run_program('top', '--ready', '--admin', f'127.0.0.1:{self._admin_port}')
        assert done.returncode == 0
        return done.stdout


class Trouble(typing.NamedTuple):
    healthy: typing.Callable  # similar events, after which all views are silent
    provoke: typing.Callable
    warning: str = ''  # a pattern for the only warning of the page and of `top`, which `doctor` reports as a risk
    top: str = ''  # a further pattern for `top`
    doctor: str = ''  # a further pattern for `doctor`; only `doctor` sees a trouble without a warning
    settings: dict = {}  # of Shop


TROUBLES = {
    'all events of a quiet route fail': Trouble(
        healthy=lambda shop: shop.publish(500, 204),
        provoke=lambda shop: shop.publish(500),
        warning=r'route orders is failing: 3 failed attempts and no success in the last \w+; last error: HTTP 500', top=r'orders +failing'),
    'the API rejects all events': Trouble(
        settings={'route': {'on_reject': 'discard'}},
        healthy=lambda shop: shop.publish(422, 422, 204, 422),
        provoke=lambda shop: shop.publish(422, 422),
        warning='route orders is failing: 3 failed attempts .* HTTP 422'),
    'all events are dead-lettered without a request': Trouble(
        settings={'route': {'max_message': 1000}},
        healthy=lambda shop: (shop.publish(204, padding=1000), shop.bus.take('celadon.dead.orders', 1), shop.publish(204)),
        provoke=lambda shop: shop.publish(204, 204, 204, padding=1000),
        warning='route orders has dead-lettered its last 3 events; last error: .*max_message'),
    'the circuit breaker is open': Trouble(
        healthy=lambda shop: shop.publish(204),
        provoke=Shop.throttle,
        warning='the circuit breaker of route orders is open: .*Retry-After .* for another [0-9]+m.*status: .*max_attempts', top=r'orders +open'),
    'a route is paused, and not just a standby': Trouble(
        settings={'route': ORDERED, 'is_standby': True},
        healthy=lambda shop: shop.admin.wait_for('/status', lambda response: response.json()['standby']),
        provoke=lambda shop: shop.admin.post('/routes/orders/pause'),
        warning='route orders is paused', top=r'orders +paused'),
    'the sender has a wrong token': Trouble(
        healthy=lambda shop: (shop.post(401, 3, token='guessed'), shop.post(202), shop.post(401, 2, token='guessed')),
        provoke=lambda shop: shop.post(401, token='outdated'),
        warning='route hooks has refused its last 3 requests; last error: HTTP 401'),
    'the user may not write to amq.default': Trouble(
        healthy=lambda shop: shop.publish(204),
        provoke=Shop.deny_default_exchange,
        doctor='wrong: the bridge cannot publish retries .*amq.default'),
    'a policy deletes a delay queue': Trouble(
        settings={'hooks_queue': DELAY},
        healthy=lambda shop: shop.post(202),
        provoke=lambda shop: shop.bus.set_policy('idle', '^later$', {'expires': 3600000}),
        doctor='risk: queue "later": .* after 1h it is deleted with its messages by the policy "idle"'),
    'a policy shortens a delay': Trouble(
        settings={'hooks_queue': DELAY},
        healthy=lambda shop: shop.bus.set_policy('ttl', '^later$', {'message-ttl': 3600000}),
        provoke=lambda shop: shop.bus.set_policy('ttl', '^later$', {'message-ttl': 60000}),
        doctor='risk: queue "later": its delay of 10m is shortened to 1m by the policy "ttl"'),
    'the sender adds a query string': Trouble(
        healthy=lambda shop: (shop.post(202), shop.post(404, 3, path='/login.php?user=admin')),
        provoke=lambda shop: shop.post(400, 3, path='/hooks?attempt=1'),
        warning='route hooks has refused its last 3 requests; last error: HTTP 400: .*query string', top=r'hooks +failing .* 25% +75%'),
}


@pytest.fixture(scope='module')
def browser():
    with Browser() as browser:
        yield browser


@pytest.fixture
def open_shop(bus, api, start_bridge):
    with contextlib.ExitStack() as stack:
        def open_with(**settings):
            shop = Shop(bus, api, start_bridge, **settings)
            stack.callback(shop.client.close)
            return shop

        yield open_with


def read_page(browser, shop):
    """The headline's text, the headline's colour, and the warnings."""
    browser.open(f'{shop.admin.address}/')
    browser.wait_for('Held for', 'hooks')
    return browser.run("""const headline = document.getElementById('state')
                          return [headline.textContent, headline.className, ...[...document.querySelectorAll('#remarks .warn')].map(li => li.textContent)]""")


def wait_for_doctor(shop, pattern):
    """The management API shows counts and policies some seconds late."""
    def matches():
        problems = shop.diagnose()
        print(problems)
        return re.search(pattern, problems)

    poll(matches, f'problems that match {pattern}')


@pytest.mark.long
@pytest.mark.parametrize('name', TROUBLES)
def test_the_views_report_the_trouble_and_not_its_healthy_counterpart(open_shop, browser, tmp_path, name):
    trouble = TROUBLES[name]
    shop = open_shop(**trouble.settings)

    trouble.healthy(shop)
    assert read_page(browser, shop) == ['ready', 'good']
    assert ': ready, started' in shop.top()
    wait_for_doctor(shop, r'\A\Z')

    trouble.provoke(shop)
    wait_for_doctor(shop, trouble.doctor or f'risk: the running bridge reports: {trouble.warning}')
    assert ('wrong: ' in shop.diagnose()) == trouble.doctor.startswith('wrong: ')
    assert shop.admin.ask('/readyz').status == 200
    if trouble.warning:
        headline, colour, warning = read_page(browser, shop)
        browser.screenshot(tmp_path / 'page.png')
        assert (headline, colour) == ('ready, with 1 warning', 'warn') and re.match(trouble.warning, warning)
        for pattern in ': ready, with 1 warning, started', f'note: {trouble.warning}', trouble.top:
            assert re.search(pattern, shop.top())


def test_dead_letters_that_are_confirmed_after_a_later_success_cause_no_warning(open_shop):
    shop = open_shop(route={'batch': {'count': 4, 'linger': '1m'}})
    shop.api.respond = lambda request: max(event['status'] for event in json.loads(request.body))
    for status in 422, 422, 422, 204:
        shop.bus.publish(json.dumps({'status': status}), exchange='', key='orders')
    poll(lambda: shop.admin.route('orders')['dead'] == 3, 'the dead letters')
    assert ': ready, started' in shop.top()


def test_refused_query_strings_count_as_unrouted_requests_but_the_requests_of_check_do_not(open_shop):
    def count_unrouted():
        return sum(n for (name, _), n in shop.admin.metrics().items() if name == 'celadon_bridge_http_refused_total')

    shop = open_shop()
    assert 'a bridge already listens' in shop.check_online().risk
    assert count_unrouted() == 0
    assert shop.client.send('/', method='OPTIONS')[0] == 404
    shop.post(400, path='/hooks?attempt=1')
    assert count_unrouted() == 2 and shop.admin.route('hooks')['answers']['4xx'] == 1


@pytest.mark.brokers
def test_check_online_reports_a_denied_default_exchange_after_the_queues_exist(open_shop):
    shop = open_shop()
    shop.deny_default_exchange()
    assert re.fullmatch("the bridge cannot publish retries .*'amq.default'.*", shop.check_online().wrong)
    shop.set_permissions(shop.user, shop.permissions)
    assert shop.check_online().wrong == ''


@pytest.mark.long
@pytest.mark.brokers
def test_a_check_during_a_resource_alarm_leaves_no_blocked_connection(bus, api, start_bridge):
    """The broker keeps such a connection for about a minute, and counts it toward `max-connections`."""
    site = Diagnosed(bus, api.url)
    site.declare(QUORUM)
    assert start_bridge(site.config, services=False).ready().drain() == 0
    with bus.broker.memory_alarm():
        assert site.check_online().wrong == ''
        rows = bus.broker.evaluate_json('[[V, S] || [{_, V}, {_, S}] <- rabbit_networking:connection_info_all([vhost, state])]')
    assert [bus.name, 'blocked'] not in rows


@pytest.mark.brokers
def test_doctor_tells_a_delay_queue_from_a_queue_without_its_consumer_over_amqp(bus, api):
    queues = {'correct': DELAY, 'lossy': DELAY | {'x-overflow': 'drop-head'}, 'misrouted': DELAY | {'x-dead-letter-routing-key': 'order'},
              'single': DELAY | SINGLE, 'limited': DELAY | {'x-delivery-limit': 5},
              'without-ttl': {name: value for name, value in DELAY.items() if name != 'x-message-ttl'}}
    site = Diagnosed(bus, api.url)
    inbound = [{'name': queue, 'from': {'http': f'/{queue}'}, 'to': {'queue': queue, 'declare': False}} for queue in queues]
    site.path.write_text(entry_config(bus.url(), *site.routes, *inbound))
    for queue, arguments in {'orders': QUORUM, **queues}.items():
        site.declare(arguments, queue)

    report = site.doctor(management=False)
    assert 'queue "correct" delays its messages for 10m' in report.fine
    assert re.findall('^queue "(.*?)"', report.problems, re.MULTILINE) == ['lossy', 'misrouted', 'single', 'limited', 'without-ttl']


@pytest.mark.long
def test_doctor_recognizes_a_delay_queue_outside_the_configuration(bus, api):
    site = Diagnosed(bus, api.url)
    site.declare(QUORUM)
    with bus.channel() as channel:
        channel.queue_bind('orders', 'amq.direct', 'due')
    for queue, key in ('correct', 'due'), ('misrouted', 'other'):
        site.declare(DELAY | {'x-dead-letter-exchange': 'amq.direct', 'x-dead-letter-routing-key': key}, queue)
        bus.publish('1', exchange='', key=queue)
    site.declare({name: value for name, value in DELAY.items() if name != 'x-message-ttl'}, 'work')
    bus.set_policy('ttl', '^work$', {'message-ttl': 3600000})
    bus.publish('1', exchange='', key='work')

    poll(lambda: '"work": 1 messages, and no consumer' in site.doctor().risk, 'the risk of the work queue')
    poll(lambda: '"misrouted": 1 messages, and no consumer' in site.doctor().risk, 'the counts of the management API')
    report = site.doctor()
    assert '"correct"' not in report.problems and '"correct" delays' in report.fine


@pytest.mark.long
def test_doctor_reports_a_dead_letter_before_the_management_api_has_counted_it(bus, api):
    site = Diagnosed(bus, api.url)
    site.declare(QUORUM)
    site.declare(QUORUM, 'celadon.dead.orders')
    assert 'dead letters wait' not in site.doctor().problems

    bus.publish('1', exchange='', key='celadon.dead.orders')
    assert '1 dead letters wait' in site.doctor().risk
