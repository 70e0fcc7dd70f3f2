# SPDX-License-Identifier: Apache-2.0
"""promtool runs the alert rules of the worker guide on the metrics of a real RabbitMQ."""
import re
import urllib.request

import pytest

from parts import PATIENCE_S, RabbitMQ, poll, process
from test_bridge_monitoring import ROOT, check_rules

REFERENCE = (ROOT / 'docs/reference/workers.md').read_text()
ALERTS = {'WorkerBacklog': ['orders'], 'WorkerEventsFailing': ['orders.retry', 'orders.dead']}
QUEUES = 'orders', 'orders.retry', 'orders.dead', 'other-orders.dead'


def scrape_with_unacknowledged_events(broker, bus):
    """{series: value}, while each queue's only event is unacknowledged."""
    port = process.free_port()
    broker.evaluate('application:load(rabbitmq_prometheus)')
    broker.evaluate(f'application:set_env(rabbitmq_prometheus, tcp_config, [{{port, {port}}}, {{ip, "127.0.0.1"}}])')
    broker.enable_plugin('rabbitmq_prometheus')
    path = re.search(r'`(/metrics/.*?)`', REFERENCE)[1]

    def scrape():
        with urllib.request.urlopen(f'http://127.0.0.1:{port}{path}', timeout=PATIENCE_S) as response:
            return dict(re.findall(r'^(\w+_queue_messages\S*) (\d+)$', response.read().decode(), re.MULTILINE))

    with bus.channel() as channel:
        for queue in QUEUES:
            channel.queue_declare(queue, durable=True, auto_delete=False, arguments={'x-queue-type': 'quorum'})
            bus.publish(b'{}', exchange='', key=queue)
            channel.basic_consume(queue, callback=lambda message: None)
        poll(lambda: sum(int(value) for series, value in scrape().items() if '_unacked{' in series) == len(QUEUES), 'the unacknowledged events')
        return scrape()


@pytest.mark.long
@pytest.mark.brokers
def test_the_alerts_count_unacknowledged_events_and_ignore_a_short_wait(tmp_path):
    with RabbitMQ() as broker:
        bus = broker.vhost()
        samples = scrape_with_unacknowledged_events(broker, bus)

    def case(fires, **histories):
        """The alerts after 20 minutes. Each node has a history in promtool's notation, where V is the scraped value."""
        series = [{'series': name.replace('{', f'{{instance="{node}",'), 'values': history.replace('V', value)}
                  for node, history in histories.items() for name, value in samples.items()]
        checks = [{'eval_time': '20m', 'alertname': alert, 'exp_alerts': [{'exp_labels': {'vhost': bus.name, 'queue': queue}} for queue in queues if fires]}
                  for alert, queues in ALERTS.items()]
        return {'interval': '1m', 'input_series': series, 'alert_rule_test': checks}

    rules = tmp_path / 'rules.yaml'
    rules.write_text(re.search(r'^```yaml\n(.*?)^```', REFERENCE, re.MULTILINE | re.DOTALL)[1])
    check_rules(tmp_path, [rules], '1m', [case(True, leader='V+0x20'),
                                          case(True, old_leader='V+0x10 stale', new_leader='_x10 V+0x10'),
                                          case(False, leader='V+0x9 0 V+0x9')])
