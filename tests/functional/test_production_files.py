# SPDX-License-Identifier: Apache-2.0
"""The files of examples/production agree with each other and with the manual. tests/soak/test_payments.py deploys the files."""

import json
import re
import subprocess

import yaml

from parts import run_program
from parts.production import BROKER_GUIDE, ROOT

EXAMPLE = ROOT / 'examples/production'


def test_the_definitions_are_those_of_the_configuration():
    printed = run_program('bridge', 'definitions', EXAMPLE / 'bridge.yaml', '--user', 'celadon')
    assert printed.stdout == (EXAMPLE / 'definitions.json').read_text(), printed.stderr


def test_the_payments_guide_and_the_broker_guide_quote_the_files():
    guide, config = (ROOT / 'docs/guides/payments.md').read_text(), yaml.safe_load((EXAMPLE / 'bridge.yaml').read_text())
    blocks = list(map(yaml.safe_load, re.findall(r'```yaml\n(.*?)```', guide.partition('## Diverting an account')[0], re.DOTALL)))
    assert [route for block in blocks for route in block.pop('routes')] == config['routes'][1:]
    assert all(block.items() <= config.items() for block in blocks)

    limits = re.findall(r'^\| `(.*\.(?:conf|yaml))` \| `(.*?)`', guide, re.MULTILINE)
    assert len(limits) == 3 and all(setting in (EXAMPLE / name).read_text() for names, setting in limits for name in names.split('`, `'))
    quotes = re.findall(r'`([\w.-]+)`\s+has\s+`(.*?)`', BROKER_GUIDE.read_text())
    assert quotes and all(setting in (EXAMPLE / name).read_text() for name, setting in quotes)
    assert re.search('^rabbitmqctl set_policy .*', BROKER_GUIDE.read_text(), re.MULTILINE)[0] in (EXAMPLE / 'create-vhost.sh').read_text()


def test_the_procedure_tries_each_strict_route_and_notices_a_wrong_order_key(tmp_path):
    def explain(text, route):
        (tmp_path / 'bridge.yaml').write_text(re.sub('transport: .*', 'transport: rabbit://', text).replace('/etc/celadon', str(tmp_path)))
        return run_program('bridge', 'explain', tmp_path / 'bridge.yaml', EXAMPLE / 'payment.json', '--route', route)

    (tmp_path / 'webhooks').write_text('whsec_' + 'c2VjcmV0' * 4)
    config, page = (EXAMPLE / 'bridge.yaml').read_text(), (ROOT / 'docs/operations/routine-procedures.md').read_text()
    routes = re.findall('^celadon bridge explain bridge.yaml payment.json --route (.*)', page, re.MULTILINE)
    assert routes == [route['name'] for route in yaml.safe_load(config)['routes'] if route.get('strict')]
    assert [explain(config, route).returncode for route in routes] == [0, 0]
    assert 'order_key: "sample"' in explain(config, 'payments').stdout
    assert explain(config.replace('{json:/account}', '{json:/acount}'), 'payments').returncode == 1


def test_the_payments_guide_finds_the_log_line_of_a_traced_payment():
    guide = (ROOT / 'docs/guides/payments.md').read_text()
    command = re.search(r'^journalctl .* \| (awk .*)', guide, re.MULTILINE)[1]
    traced = re.search('^BRIDGE-EVENT .* key=order-17 trace_id=.*\n', (ROOT / 'docs/operations/monitoring.md').read_text(), re.MULTILINE)[0]
    untraced = re.sub(' trace_id=.*', '', traced)
    for line in untraced, traced:
        log = line.replace('order-17', 'order-170') + '\n' + line
        assert subprocess.check_output(['sh', '-c', f'ID=order-17; {command}'], input=log, text=True) == untraced


def test_only_a_target_of_the_job_that_never_had_metrics_pages(tmp_path):
    def case(name, pages, series):
        return {'name': name, 'interval': '1m', 'input_series': [{'series': labels, 'values': values} for labels, values in series.items()],
                'promql_expr_test': [{'expr': 'count(ALERTS{alertstate="firing"})', 'eval_time': '4m', 'exp_samples': [{'value': 1}] * pages}]}

    up, info = 'up{job="celadon",instance="a"}', 'celadon_bridge_build_info{job="celadon",instance="a"}'
    tests = [case('never up', True, {up: '0x4'}), case('another program has the port', True, {up: '1x4'}), case('no target', True, {'up{job="other"}': '1x4'}),
             case('CeladonBridgeDown pages instead', False, {up: '1 0x3', info: '1 stale'}),
             case('another job', False, {up: '1x4', info: '1x4', 'up{job="other",instance="b"}': '0x4'})]
    (tmp_path / 'test.yaml').write_text(json.dumps({'rule_files': [str(EXAMPLE / 'target-alerts.yaml')], 'tests': tests}))
    done = subprocess.run(['promtool', 'test', 'rules', tmp_path / 'test.yaml'], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
