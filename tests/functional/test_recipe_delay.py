# SPDX-License-Identifier: Apache-2.0
"""The recipe "Delay delivery" of the common tasks, with a delay of one second."""

import json
import pathlib
import re
import time

import pytest
import yaml

from parts import Ledger, poll
from parts.definitions import import_definitions, recipe_definitions

PAGE = pathlib.Path(__file__).parents[2] / 'docs/guides/common-tasks.md'
RECIPE = re.search(r'^### Delay delivery$.*?(?=^##)', PAGE.read_text(encoding='utf-8'), re.MULTILINE | re.DOTALL)[0]
DELAY_S, BURST = 1, 20


def import_delay_queue(bus):
    """Returns the queue's name."""
    definitions = json.loads(recipe_definitions(RECIPE))
    queue, = definitions['queues']
    queue['vhost'] = bus.name
    queue['arguments']['x-message-ttl'] = DELAY_S * 1000
    import_definitions(bus, definitions)
    return queue['name']


@pytest.mark.long
def test_a_delayed_event_is_never_early_and_survives_a_missing_queue_and_a_restart(restartable_broker, bus, api, ask):
    routes = yaml.safe_load(re.search(r'^```yaml\n(.*?)^```$', RECIPE, re.MULTILINE | re.DOTALL)[1])['routes']
    routes[1]['to']['url'] = api.url
    ledger, sent_at = Ledger(bus, queue='reminders', dead='celadon.dead.reminders'), {}
    delay_queue = import_delay_queue(bus)
    bridge, client = ask(bus.url(), *routes)

    def send_burst():
        for key, body in (ledger.event() for _ in range(BURST)):
            sent_at[key] = time.monotonic()
            poll(lambda: client.send(routes[0]['from']['http'], body, Idempotency_Key=key)[0] == 202, 'a 202')
            ledger.confirm(key)

    with ledger.incident("the route's queue is missing, and the broker restarts", 2 * BURST):
        send_burst()
        poll(lambda: bus.queue(delay_queue).ready == 0, 'the end of the delay')
        bus.bind_queue('reminders', keys=(), durable=True, arguments={'x-queue-type': 'quorum'})
        send_burst()
        restartable_broker.stop()
        restartable_broker.start()
        api.requests.wait_for_each(ledger.ids, lambda request: request.key)
    send_burst()
    api.requests.wait_for_each(ledger.ids, lambda request: request.key)
    assert bridge.drain() == 0

    assert ledger.balance(api.requests.items()).published == 3 * BURST
    assert min(request.arrived - sent_at[request.key] for request in api.requests.items()) > 0.99 * DELAY_S
