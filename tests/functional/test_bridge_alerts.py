# SPDX-License-Identifier: Apache-2.0
"""Each way to refuse, block or dead-letter an event fires an alert. A test causes the failure in a real bridge, and records the bridge's metrics.
promtool then runs monitoring/alerts.yaml on a history in which the recorded failure goes on for an hour."""

import json
import pathlib
import re
import subprocess

import pytest

from parts import Admin, poll, process, value

pytestmark = pytest.mark.long

ALERTS = pathlib.Path(__file__).resolve().parents[2] / 'monitoring/alerts.yaml'
INBOUND = {'name': 'in', 'from': {'http': '/orders'}, 'to': {'queue': 'orders', 'declare': False}}
DOWN = {('up', frozenset()): 0}  # a scrape that fails


class History:
    """The series that Prometheus stores if it scrapes once a minute."""

    def __init__(self):
        self._minutes = []

    def hold(self, minutes, **scrapes):
        """The bridges, by instance, keep these metrics. Other bridges are not targets."""
        samples = {(instance, *series): number for instance, scrape in scrapes.items() for series, number in {('up', frozenset()): 1, **scrape}.items()
                   if not series[0].endswith('_bucket')}
        self._minutes += [samples] * minutes
        return self

    def repeat(self, before, after):
        """For an hour, counters grow each minute as they did between the two scrapes, and a held event stays held."""
        def growth(series):
            if series[0].endswith('oldest_unsettled_seconds'):
                return 60 if after[series] > 0 else 0
            return after[series] - before.get(series, 0) if series[0].endswith('_total') else 0

        self.hold(30, a=before)
        for minute in range(60):
            self.hold(1, a={series: number + minute * growth(series) for series, number in after.items()})
        return self

    def alerts(self):
        """The names of the alerts that fire at any time, without "Celadon"."""
        def text(series):
            instance, name, labels = series
            pairs = ','.join(f'{label}={json.dumps(word)}' for label, word in (('job', 'celadon'), ('instance', instance), *labels))
            return {'series': f'{name}{{{pairs}}}',
                    'values': ' '.join(f'{minute[series]:f}' if series in minute else 'stale' for minute in self._minutes)}

        length = len(self._minutes)
        query = {'expr': f'count by (alertname) (count_over_time(ALERTS{{alertstate="firing"}}[{length}m]))', 'eval_time': f'{length - 1}m'}
        test = {'interval': '1m', 'input_series': [text(series) for series in set().union(*self._minutes)], 'promql_expr_test': [query]}
        path = pathlib.Path(process.make_folder(), 'test.yaml')
        path.write_text(json.dumps({'rule_files': [str(ALERTS)], 'evaluation_interval': '1m', 'tests': [test]}))
        done = subprocess.run(['promtool', 'test', 'rules', path], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        assert done.returncode == 0 or ' got: ' in done.stdout, done.stdout  # the test expects no alert, so promtool lists those that fire
        return set(re.findall(r'alertname="Celadon(\w+)"', done.stdout))


class Shop:
    """A bridge that publishes POST /orders to the queue `orders`, and delivers that queue to the API."""

    def __init__(self, ask, bus, api, inbound=None, routes=(), url=None, top=None, **settings):
        with bus.channel() as channel:
            channel.queue_declare('orders', durable=True, auto_delete=False)
        outbound = {'name': 'out', 'from': {'queue': 'orders'}, 'to': {'url': api.url}, **settings}
        self.bridge, self.client = ask(url or bus.url(), inbound or INBOUND, outbound, *routes, admin={'listen': '127.0.0.1:0'}, **top or {})
        self.admin = Admin(self.bridge)
        self.before = self.admin.metrics()

    def order(self, count=1, status=202, path='/orders', **fields):
        for _ in range(count):
            assert self.client.send(path, json.dumps({'tenant': 'good', **fields}))[0] == status

    def scrape_when(self, metric, at_least=1, **labels):
        scrapes = []

        def has_reached():
            scrapes.append(self.admin.metrics())
            return scrapes[-1].get((f'celadon_bridge_{metric}', frozenset(labels.items())), -1) >= at_least

        poll(has_reached, f'{metric} {labels} to reach {at_least}')
        return scrapes[-1]

    def delivered(self, count):
        return self.scrape_when('settled_total', count, route='out', outcome='ok')

    def alerts(self, after=None):
        """The alerts if all that has happened since the start goes on."""
        return History().repeat(self.before, after or self.admin.metrics()).alerts()


@pytest.fixture
def shop(ask, bus, api):
    api.respond = lambda request: json.loads(request.body).get('api_status', 200)
    return lambda **settings: Shop(ask, bus, api, **settings)


# --- No failure


def test_an_idle_bridge_a_reload_and_a_rolling_restart_fire_no_alert(shop, api):
    old = shop()
    history = History().hold(60, a=old.before)
    old.order(3)
    history.hold(1, a=old.delivered(3))
    old.bridge.reload(pathlib.Path(old.bridge.config_path).read_text().replace('- name: out', '- name: out\n  concurrency: 3'))
    old.bridge.wait_log('BRIDGE-ROUTE-ENDED')
    old.order(3)
    history.hold(1, a=old.delivered(3))  # the counters of a changed route start at 0

    gate = api.hold()
    old.order()
    api.requests.wait_for(7)
    new = shop()
    old.bridge.terminate()
    old.bridge.wait_log('BRIDGE-DRAINING')
    history.hold(1, a=old.admin.metrics(), b=new.before)
    gate.answer(200, 200)
    assert old.bridge.wait_exit() == 0
    new.order()
    history.hold(1, a=DOWN, b=new.before).hold(60, b=new.delivered(1))
    assert history.alerts() == set()


def test_retries_that_succeed_fire_no_alert(shop, api):
    statuses = iter((500, 200))
    api.respond = lambda request: next(statuses)
    bridge = shop(backoff={'base': '20ms'})
    bridge.order()
    assert bridge.alerts(bridge.delivered(1)) == set()


# --- Refused


def test_a_deleted_queue_of_an_inbound_route_fires_an_alert_after_one_request(shop, bus):
    bridge = shop()
    bus.delete_queue('orders')
    bridge.order(status=503)
    assert 'InboundErrors' in History().hold(30, a=bridge.before).hold(10, a=bridge.admin.metrics()).alerts()


def test_a_full_queue_of_an_inbound_route_fires_an_alert(shop, bus):
    bridge = shop()
    bus.refuse_publishes('orders')
    poll(lambda: bridge.client.send('/orders')[0] == 503, 'the policy')
    assert bridge.alerts() == {'InboundErrors'}


def test_a_resource_alarm_fires_an_alert(shop, bus):
    bridge = shop(inbound={**INBOUND, 'to': {**INBOUND['to'], 'timeout': '1s'}})
    with bus.broker.memory_alarm():
        poll(lambda: bridge.client.send('/orders')[0] >= 500, 'an error')
        assert 'InboundErrors' in bridge.alerts()


def test_a_wrong_token_fires_an_alert(shop, tmp_path):
    (tmp_path / 'token').write_text('a-token-that-the-sender-does-not-have')
    bridge = shop(inbound={**INBOUND, 'from': {'http': {'path': '/orders', 'auth': {'bearer': f'file:{tmp_path}/token'}}}})
    bridge.order(status=401)
    assert bridge.alerts() == {'InboundRejected'}


def test_a_path_without_a_route_fires_an_alert(shop):
    bridge = shop()
    bridge.order(status=404, path='/order')
    assert bridge.alerts() == {'InboundUnrouted'}


# --- Stuck


def test_a_bridge_that_dies_vanishes_or_keeps_restarting_fires_an_alert(shop):
    first, second = shop().before, shop().before
    assert History().hold(30, a=first, b=second).hold(10, a=DOWN, b=second).alerts() == {'BridgeDown'}
    assert History().hold(30, a=first, b=second).hold(10).alerts() == {'NoBridge'}
    crashes = History()
    for scrape in (first, second) * 4:
        crashes.hold(2, a=scrape).hold(1, a=DOWN)
    assert crashes.alerts() == {'BridgeRestarting'}


def test_an_unreachable_broker_fires_an_alert(shop, bus):
    assert 'BrokerDisconnected' in shop(url=bus.url(port=process.free_port())).alerts()


def test_a_missing_source_queue_fires_an_alert(shop):
    assert shop(**{'from': {'queue': 'missing'}}).alerts() == {'RouteNotConsuming'}


def test_a_paused_route_fires_an_alert(shop):
    bridge = shop()
    bridge.admin.post('/routes/out/pause')
    assert 'RoutePaused' in bridge.alerts()


def test_an_api_that_hangs_and_its_backlog_fire_alerts(shop, api):
    api.hold()
    bridge = shop(concurrency=1)
    bridge.order(10)
    api.requests.wait_for(1)
    assert {'RouteStalled', 'BacklogOld'} <= bridge.alerts(bridge.scrape_when('queue_messages', queue='orders', use='source'))


def test_an_api_that_is_down_fires_an_alert(shop, api):
    api.stop()
    bridge = shop()
    bridge.order(30)
    bridge.scrape_when('breaker_state', route='out')
    assert 'CircuitBreakerOpen' in bridge.alerts(bridge.scrape_when('breaker_open_seconds_total', 0.001, route='out'))


def test_missing_credentials_fire_an_alert(shop, api, tmp_path):
    (tmp_path / 'secret').write_text('a-secret')
    oauth2 = {'token_url': f'http://127.0.0.1:{process.free_port()}/', 'client_id': 'shop', 'client_secret': f'file:{tmp_path}/secret'}
    bridge = shop(to={'url': api.url, 'auth': {'oauth2': oauth2}})
    bridge.order()
    assert bridge.alerts(bridge.scrape_when('attempts_failed_total', route='out')) & {'RouteFailing', 'RouteStalled', 'CircuitBreakerOpen'}


def test_a_quiet_route_whose_api_fails_fires_an_alert(shop):
    bridge = shop(hold_max='0s', backoff={'base': '1m'})
    bridge.order()
    bridge.before = bridge.delivered(1)
    bridge.order(api_status=500)
    assert bridge.alerts(bridge.scrape_when('settled_total', route='out', outcome='parked')) == {'RouteFailing'}


def test_a_dead_letter_that_the_broker_rejects_fires_an_alert_while_other_events_are_delivered(shop, bus):
    bridge = shop()
    bus.refuse_publishes('celadon.dead.out')
    bridge.order(api_status=422)
    bridge.bridge.wait_log('BRIDGE-DEAD-LETTER-FAILED')
    bridge.order(3)
    assert bridge.alerts(bridge.delivered(3)) == {'EventBlocked'}


def test_a_throttled_tenant_fires_an_alert_while_other_tenants_are_served(shop, api):
    api.respond = lambda request: (429, {'Retry-After': '600'}) if b'throttled' in request.body else 200
    bridge = shop(isolation_key='{json:/tenant}')
    bridge.order(3)
    bridge.delivered(3)
    bridge.order(tenant='throttled')
    assert 'TenantsInTrouble' in bridge.alerts(bridge.scrape_when('keys_in_trouble', route='out'))


def test_a_backlog_that_has_moved_to_the_backlog_queue_fires_an_alert(shop, api):
    """The source queue stays empty, because a second route shares that queue."""
    bridge = shop(routes=[{'name': 'slow', 'from': {'queue': 'orders'}, 'to': {'url': api.url}, 'concurrency': 1}])
    bridge.admin.post('/routes/slow/pause')
    bridge.order(20)
    bridge.delivered(20)
    assert 'RouteBacklogOld' in bridge.alerts(bridge.scrape_when('queue_messages', queue='celadon.park.for.slow', use='parked'))


def test_overdue_events_fire_an_alert(shop, bus):
    bridge = shop(hold_max='0s', top={'park': {'ladder': ['1s']}}, backoff={'base': '1m'})
    bridge.order(api_status=500)
    bridge.scrape_when('settled_total', route='out', outcome='parked')
    bus.refuse_publishes('orders')
    assert 'DelayedEventsOverdue' in bridge.alerts(bridge.scrape_when('parked_overdue', broker='default'))


# --- Dead-lettered


def test_a_dead_letter_fires_an_alert_even_if_it_is_older_than_the_first_scrape(shop):
    bridge = shop()
    bridge.order(api_status=422)
    after = bridge.scrape_when('queue_messages', queue='celadon.dead.out', use='dead_letter')
    assert value(after, 'settled_total', route='out', outcome='dead') == 1
    assert History().hold(30, a=bridge.before).hold(5, a=after).alerts() == {'DeadLettersGrowing'}
    assert History().hold(30, a=after).alerts() == {'DeadLettersWaiting'}


# --- Strict routes

STRICT = {'order': 'key', 'order_key': '{json:/tenant}', 'strict': True, 'delivery_limit': 'none', 'order_block_max': '1ms', 'prefetch': 8}


def pages_within_five_minutes(bridge, after):
    return 'StrictRouteStalled' in History().hold(3, a=bridge.before).hold(5, a=after).alerts()


@pytest.mark.parametrize('order', ['key', 'queue'])
def test_a_blocked_account_of_a_strict_route_pages_only_when_the_route_is_paused(shop, order):
    """With `order: queue`, the account has a backlog in the queue."""
    bridge = shop(**STRICT if order == 'key' else {key: setting for key, setting in STRICT.items() if key != 'order_key'} | {'order': order})
    bridge.order(3 if order == 'key' else 20, api_status=422)
    bridge.scrape_when('order_blocked_events', 3 if order == 'key' else 8, route='out')
    assert not pages_within_five_minutes(bridge, bridge.scrape_when('queue_messages', int(order == 'queue'), queue='orders', use='source'))
    bridge.admin.post('/routes/out/pause')
    assert pages_within_five_minutes(bridge, bridge.scrape_when('held', route='out'))


def test_a_retry_after_that_pauses_a_strict_route_pages_before_the_prefetch_is_full(shop, api):
    api.respond = lambda request: (429, {'Retry-After': '600'})
    bridge = shop(**STRICT, status={429: 'throttle'})
    bridge.order()
    bridge.scrape_when('breaker_state', route='out')
    bridge.order(tenant='other')
    assert pages_within_five_minutes(bridge, bridge.scrape_when('held', 2, route='out'))
