# SPDX-License-Identifier: Apache-2.0
"""The alert rules and the dashboard in monitoring/, judged by promtool and by a Prometheus that scrapes a bridge."""

import contextlib
import json
import pathlib
import re
import subprocess
import urllib.parse
import urllib.request

import pytest
import yaml

from oracle import notification
from parts import Admin, Certificates, FileBus, poll, process, route
from parts.entry import ORDERS
from strict_incidents import HEALTHY, INCIDENTS, MINUTE, sample

ROOT = pathlib.Path(__file__).resolve().parents[2]
ALERTS = ROOT / 'monitoring/alerts.yaml'
RULES = {rule['alert']: rule for group in yaml.safe_load(ALERTS.read_text())['groups'] for rule in group['rules'] if 'alert' in rule}
DASHBOARD = json.loads((ROOT / 'monitoring/dashboard.json').read_text())
WORKER_PANEL, = [panel for panel in DASHBOARD['panels'] if panel['title'] == 'Failed Django tasks']


def check_rules(folder, rule_files, interval, tests):
    (folder / 'test.yaml').write_text(json.dumps({'rule_files': list(map(str, rule_files)), 'evaluation_interval': interval, 'tests': tests}))
    done = subprocess.run(['promtool', 'test', 'rules', folder / 'test.yaml'], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.long
def test_each_alert_fires_for_its_fault_and_for_nothing_else(tmp_path):
    """alert_cases.yaml has short names for series. In every case each alert is checked: those that it does not list must be silent."""
    cases = yaml.load(pathlib.Path(__file__).with_name('alert_cases.yaml').read_text(), yaml.BaseLoader)  # 0x30 is not a number
    assert {alert for case in cases for alert in case['firing']}.union(*(incident.alerts for incident in INCIDENTS)) >= set(RULES)

    def series(name):
        metric, _, labels = name.rstrip('}').partition('{')
        labels = ','.join(filter(None, ['job="celadon"', '' if 'instance=' in labels else 'instance="a"', labels]))
        return f'{metric if metric.startswith(("up", "process_", "celadon_")) else "celadon_bridge_" + metric}{{{labels}}}'

    tests = [{'name': case['name'], 'interval': '1m',
              'input_series': [{'series': series(name), 'values': values} for name, values in case['series'].items()],
              'promql_expr_test': [{'expr': 'count by (alertname) (ALERTS{alertstate="firing"})', 'eval_time': '30m',
                                    'exp_samples': [{'labels': f'{{alertname="{alert}"}}', 'value': 1} for alert in case['firing']]}]}
             for case in cases]
    check_rules(tmp_path, [ALERTS], '1m', tests)


def test_each_incident_of_a_strict_route_pages_in_time_or_never(tmp_path):
    """With the rules and intervals of examples/production. The critical alerts page, and so do the warnings that the payments guide names.
    Each incident has its own job, so that one evaluation of the rules serves all incidents."""
    step_s, history_s = 15, MINUTE
    warnings = '|'.join(re.findall(r'^\| `(Celadon\w+)` \|', (ROOT / 'docs/guides/payments.md').read_text(), re.MULTILINE))
    inputs, checks = [], []
    for incident in INCIDENTS:
        job, end_s = f'job="{incident.job or incident.name}"', MINUTE * incident.minutes
        for name, during in (HEALTHY | incident.series).items():
            before = HEALTHY.get(name) if incident.has_history else None
            numbers = [sample(before if t < 0 else during, t) for t in range(-history_s, end_s + 1, step_s)]
            inputs.append({'series': name.replace('{', f'{{{job},' if 'instance=' in name else f'{{{job},instance="a",'),
                           'values': ' '.join('stale' if number is None else f'{number:f}' for number in [*numbers, None])})
        paged = ' or '.join(f'count_over_time(ALERTS{{{job},alertstate="firing",{pages}}}[1h])'
                            for pages in ('severity="critical"', f'alertname=~"{warnings}"'))
        if incident.known_until_s:  # Alertmanager does not page again for the same labels
            paged = f'({paged}) unless ALERTS offset {end_s - incident.known_until_s}s'
        checks.append({'expr': f'group by (alertname) ({paged})', 'eval_time': f'{history_s + end_s}s',
                       'exp_samples': [{'labels': f'{{alertname="{alert}"}}', 'value': 1} for alert in incident.alerts]})
    test = {'interval': f'{step_s}s', 'input_series': inputs, 'promql_expr_test': checks}
    check_rules(tmp_path, [ALERTS, ROOT / 'examples/production/target-alerts.yaml'], f'{step_s}s', [test])


def test_each_alert_links_to_a_troubleshooting_section_that_names_the_alert():
    sections = re.findall(r'^## (.*)\n((?:(?!## ).*\n)*)', (ROOT / 'docs/TROUBLESHOOTING.md').read_text(), re.MULTILINE)
    by_anchor = {title.lower().replace(' ', '-'): text for title, text in sections}
    for alert, rule in RULES.items():
        page, anchor = rule['annotations']['runbook_url'].split('#')
        assert page.endswith('/doc/celadon/manual/TROUBLESHOOTING.md') and f'`{alert}`' in by_anchor[anchor]


@contextlib.contextmanager
def prometheus(folder, *targets):
    """Gives a function that runs a query and returns its series."""
    address = f'127.0.0.1:{process.free_port()}'
    (folder / 'prometheus.yaml').write_text(json.dumps({'global': {'scrape_interval': '500ms'}, 'rule_files': [str(ALERTS)],
                                                        'scrape_configs': [{'job_name': 'celadon', 'static_configs': [{'targets': targets}]}]}))

    def query(expression):
        with urllib.request.urlopen(f'http://{address}/api/v1/query', urllib.parse.urlencode({'query': expression}).encode()) as response:
            return json.load(response)['data']['result']

    def has_scraped():
        with contextlib.suppress(OSError):
            return query('celadon_bridge_queue_messages')

    server = process.spawn(['prometheus', f'--config.file={folder}/prometheus.yaml', f'--storage.tsdb.path={folder}/data',
                            f'--web.listen-address={address}', '--log.level=warn'])
    try:
        poll(has_scraped, 'that Prometheus scrapes the bridge')
        yield query
    finally:
        process.end(server)


@pytest.mark.long
def test_a_tile_of_queue_counts_tells_omitted_zeros_from_a_disconnected_broker(tmp_path):
    """With more than 256 routes, the bridge omits the counts that are 0."""
    tiles = [panel for panel in DASHBOARD['panels'] if panel['title'] in ('Waiting events', 'Dead letters in queues', 'Overdue delayed events')]
    assert len(tiles) == 3
    series = {'build_info': '1 1', 'broker_connected': '1 0', 'parked_overdue': '0 0', 'queue_consumers{queue="q",use="source"}': '1 stale'}
    checks = [{'expr': re.sub(r'\$\w+', '.*', tile['targets'][0]['expr']), 'eval_time': time, 'exp_samples': samples}
              for tile in tiles for time, samples in (('0m', [{'value': 0}]), ('1m', []))]
    inputs = [{'series': f'celadon_bridge_{name}', 'values': values} for name, values in series.items()]
    check_rules(tmp_path, [], '1m', [{'interval': '1m', 'input_series': inputs, 'promql_expr_test': checks}])


@pytest.mark.long
def test_the_tile_of_waiting_events_adds_ready_held_and_prefetched_events(tmp_path):
    tile, = [panel for panel in DASHBOARD['panels'] if panel['title'] == 'Waiting events']
    series = {'queue_messages{queue="q",use="source"}': '5', 'held{route="r"}': '20', 'prefetched': '300', 'inflight{route="r"}': '4000'}
    inputs = [{'series': f'celadon_bridge_{name}', 'values': values} for name, values in series.items()]
    check = {'expr': re.sub(r'\$\w+', '.*', tile['targets'][0]['expr']), 'eval_time': '0m', 'exp_samples': [{'value': 325}]}
    check_rules(tmp_path, [], '1m', [{'interval': '1m', 'input_series': inputs, 'promql_expr_test': [check]}])


@pytest.mark.long
def test_the_panel_of_failed_tasks_counts_a_task_once_for_all_workers(tmp_path):
    inputs = [{'series': f'celadon_worker_failed_tasks{{job="shop",instance="{name}",queue="q"}}', 'values': '3'} for name in 'ab']
    check = {'expr': WORKER_PANEL['targets'][0]['expr'], 'eval_time': '0m', 'exp_samples': [{'labels': '{job="shop",queue="q"}', 'value': 3}]}
    check_rules(tmp_path, [], '1m', [{'interval': '1m', 'input_series': inputs, 'promql_expr_test': [check]}])


@pytest.mark.long
def test_every_query_runs_in_a_prometheus_that_scrapes_a_bridge(tmp_path, api, ask):
    bus = FileBus(tmp_path / 'bus.db')
    certificate, key = Certificates(str(tmp_path)).client('celadon', days=-1)
    down = route(None, 'down', pool='down', concurrency=1, max_attempts=None,
                 to={'url': 'https://127.0.0.1:1/', 'tls': {'client_certificate': certificate, 'client_key': key}})
    waiting = route(api.url, 'waiting', match=None, **{'from': {'queue': 'missing'}})
    api.respond = lambda request: 422 if request.key == 'id-0' else 200
    strict = {'name': 'strict', 'from': {'binding': {'exchange': 'shop', 'queue': 'strict', 'declare_exchange': True}}, 'to': {'url': api.url},
              'order': 'queue', 'strict': True, 'delivery_limit': 'none'}
    yearly = {'name': 'yearly', 'from': {'schedule': '@yearly'}, 'to': {'url': api.url}}
    bridge, client = ask(bus.url(), ORDERS, route(api.url), down, waiting, strict, yearly, admin={'listen': '127.0.0.1:0'})
    admin = Admin(bridge.ready())
    bridge.wait_log('SCHEDULE-ACTIVE')

    with prometheus(tmp_path, admin.address.removeprefix('http://')) as query:
        def matches(alert):
            return [series['metric'] for series in query(RULES[alert]['expr'])]

        assert [alert for alert in RULES if matches(alert)] == ['CeladonRouteNotConsuming', 'CeladonCertificateExpiring']
        bus.publish(*map(notification, range(50)))
        assert client.send('/orders')[0] == 202 and client.send('/unknown')[0] == 404
        bridge.reload('routes: wrong', expect='BRIDGE-RELOAD-FAILED')
        for alert, name in {'CeladonDeadLettersGrowing': 'instances', 'CeladonCircuitBreakerOpen': 'down', 'CeladonRouteNotConsuming': 'waiting',
                            'CeladonCertificateExpiring': 'down', 'CeladonReloadPending': None}.items():
            poll(lambda: [labels.get('route') for labels in matches(alert)] == [name], alert)  # the first dead letter is enough

        metrics = set(re.findall(r'celadon_bridge_\w+', ALERTS.read_text() + json.dumps(DASHBOARD['panels'])))
        assert 'HELP celadon_bridge_divert_info ' in admin.ask('/metrics').text  # no route of this bridge diverts
        for metric in metrics - {'celadon_bridge_divert_info'}:
            poll(lambda: query(metric), metric)
        for panel in DASHBOARD['panels']:
            for target in () if panel is WORKER_PANEL else panel['targets']:
                expression = re.sub(r'\$(job|instance|route)', '.*', target['expr']).replace('$__rate_interval', '1m')
                poll(lambda: query(expression), f'data in the panel "{panel["title"]}"')
        for variable in DASHBOARD['templating']['list'][1:]:
            selector, label = re.fullmatch(r'label_values\((.*), (\w+)\)', variable['query']).groups()
            assert {label in series['metric'] for series in query(re.sub(r'\$\w+', '.*', selector))} == {True}

        # The joins of the two longest rules find the bridge's real labels. A test cannot wait for their 15 minutes.
        backlog = RULES['CeladonBacklogOld']['expr'].replace(' offset 15m', '').replace('min_over_time', 'last_over_time')
        poll(lambda: [series['metric']['queue'] for series in query(backlog.replace('15m', '3s'))] == ['down'], 'a backlog')
        stalled = RULES['CeladonRouteStalled']['expr'].replace('unless celadon_bridge_breaker_state > 0', '')
        poll(lambda: [series['metric']['route'] for series in query(stalled)] == ['down'], 'a stalled route')

        bridge.kill()
        poll(lambda: matches('CeladonBridgeDown'), 'that the bridge is down')
