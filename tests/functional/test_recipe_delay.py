# SPDX-License-Identifier: Apache-2.0
"""A user's own queue that delays messages with its TTL, as the manual of version 0.15 recommended."""

import time

import pytest

from parts import Ledger, poll

DELAY_S, BURST = 1, 20
DELAY_QUEUE = 'reminders.after-1s'
ARGUMENTS = {'x-queue-type': 'quorum', 'x-message-ttl': DELAY_S * 1000, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'reminders',
             'x-dead-letter-strategy': 'at-least-once', 'x-overflow': 'reject-publish'}


@pytest.mark.long
def test_a_delayed_event_is_never_early_and_survives_a_missing_queue_and_a_restart(restartable_broker, bus, api, ask):
    routes = [{'name': 'later', 'from': {'http': '/reminders'}, 'to': {'queue': DELAY_QUEUE, 'declare': False}},
              {'name': 'reminders', 'from': {'queue': 'reminders'}, 'to': {'url': api.url}}]
    ledger, sent_at = Ledger(bus, queue='reminders', dead='celadon.dead.reminders'), {}
    bus.bind_queue(DELAY_QUEUE, keys=(), durable=True, arguments=ARGUMENTS)
    bridge, client = ask(bus.url(), *routes)

    def send_burst():
        for key, body in (ledger.event() for _ in range(BURST)):
            sent_at[key] = time.monotonic()
            poll(lambda: client.send(routes[0]['from']['http'], body, Idempotency_Key=key)[0] == 202, 'a 202')
            ledger.confirm(key)

    with ledger.incident("the route's queue is missing, and the broker restarts", 2 * BURST):
        send_burst()
        poll(lambda: bus.queue(DELAY_QUEUE).ready == 0, 'the end of the delay')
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
