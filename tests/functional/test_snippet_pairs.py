# SPDX-License-Identifier: Apache-2.0
"""Users combine the outbound snippets of "Common tasks". No pair may lose an event after a 504 and a kill that each follow a commit.

CELADON_PAIRS sets the number of random pairs; `all` runs every pair."""

import itertools
import json
import os
import pathlib
import random
import re
import threading

import pytest
import yaml

from parts import PATIENCE_S, TookTooLong, bridge_config, poll, run_program
from parts.bulk_api import BulkApi

PAGE = pathlib.Path(__file__).parents[2] / 'docs/guides/common-tasks.md'
SNIPPETS = {heading: text for heading, text in re.findall(r'^### ([^\n]+)\n\n```yaml\n(.*?)^```$', PAGE.read_text(encoding='utf-8'), re.MULTILINE | re.DOTALL)
            if 'routes:' not in text}
BATCH, STATUS = 'Send events in batches', 'Change which status codes are retried'
STRICT, ISOLATION = "Keep the order of each customer's events", 'Keep one failing customer from delaying the others'
INVALID_PAIRS = [(BATCH, 'Set the prefetch count and concurrency'), (BATCH, 'Build the URL from the event'), (BATCH, ISOLATION),
                 (STRICT, 'Turn the circuit breaker off'), (STRICT, 'Retry for two hours'), (STRICT, ISOLATION)]
DEAD_LETTERS = 'celadon.dead.orders'
ENVIRONMENT = {'REGION': 'eu', 'TOKEN': 'token'}


def sample_pairs():
    """The pair that has lost events, and random pairs."""
    excluded = [{BATCH, STATUS}, *map(set, INVALID_PAIRS)]
    pairs = [pair for pair in itertools.combinations(SNIPPETS, 2) if set(pair) not in excluded]
    count = os.environ.get('CELADON_PAIRS', '6')
    if count != 'all':
        pairs = random.Random(os.environ['CELADON_SEED']).sample(pairs, int(count))
    return [(BATCH, STATUS), *(pytest.param(pair, marks=pytest.mark.long) for pair in pairs)]


def combine(pair, api_url):
    """A route with the keys of both snippets. Of two sources or URLs, the longer one wins, because that one has the snippet's point."""
    first, second = (yaml.safe_load(SNIPPETS[heading].replace('https://api.example.com', api_url).replace('file:/etc/celadon/token', 'env:TOKEN'))
                     for heading in pair)
    targets = first.get('to', {}), second.get('to', {})
    url = max((target.get('url', api_url) for target in targets), key=len)
    source = max((snippet.get('from', {'queue': 'q'}) for snippet in (first, second)), key=lambda keys: len(str(keys)))
    route = {'name': 'orders', **first, **second, 'from': source, 'to': {**targets[0], **targets[1], 'url': url}}
    if schedule := route.get('backoff', {}).get('schedule'):
        route['backoff'] = {'schedule': ['200ms'] * len(schedule)}  # the test cannot wait for an hour
    return route


def declare_source(bus, source):
    """Declare the objects that the bridge expects to exist. Returns the name of the route's queue."""
    with bus.channel() as channel:
        if 'binding' in source:
            channel.exchange_declare(source['binding']['exchange'], 'topic', durable=True, auto_delete=False)
            return source['binding']['queue']
        return channel.queue_declare(source['queue'].replace('{env:REGION}', ENVIRONMENT['REGION']), durable=True, auto_delete=False).queue


@pytest.mark.parametrize('pair', sample_pairs(), ids=' + '.join)
def test_two_snippets_together_lose_no_event(bus, api, start_bridge, rng, pair):
    def start(**more):
        return start_bridge(bridge_config(bus.url(), more | route, park={'ladder': ['1s']}), environment=ENVIRONMENT).ready()

    def publish_some():
        with bus.sender(exchange='', key=queue) as send:
            for number in itertools.islice(numbers, rng.randint(8, 15)):
                state = 'paid' if number % 5 else 'open'
                send(str(number), json.dumps({'order_id': number, 'customer_id': number // 3, 'state': state, 'amount': 100}))
                if state == 'paid' or route.get('on_unmatched') != 'ack':
                    expected.add(number)

    def hold_until_killed():
        is_killed.wait(PATIENCE_S)
        return 200

    def find_missing():
        dead.update(int(letter.properties['message_id']) for letter in bus.empty(DEAD_LETTERS))
        return expected - database.stored - dead

    route, numbers, expected, dead, is_killed = combine(pair, api.url), itertools.count(1), set(), set(), threading.Event()
    queue = declare_source(bus, route['from'])
    api.respond = database = BulkApi()
    bridge = start()
    for respond in (lambda: 504), hold_until_killed:
        database.after_commit.append(respond)
        publish_some()
        poll(lambda: not database.after_commit, 'a commit')
    bridge.kill()
    is_killed.set()
    publish_some()

    answered_before = len(api.answered)
    bridge = start()
    api.answered.first(lambda request: request.status == 409, answered_before, what='a duplicate')
    if 'status' not in route:  # a 409 is then retried, and can block other events until an operator adds this setting
        assert bridge.drain() == 0
        bridge = start(status={409: 'ok'})
    try:
        poll(lambda: not find_missing(), 'all events')
    except TookTooLong:
        pytest.fail(f'neither stored nor dead-lettered: {sorted(find_missing())}; the queues: {bus.queues()}')
    assert bridge.drain() == 0
    assert database.stored | dead == expected


@pytest.mark.long
def test_check_rejects_only_the_known_invalid_pairs(tmp_path):
    def is_valid(pair):
        (tmp_path / 'bridge.yaml').write_text(bridge_config('amqp://127.0.0.1/', combine(pair, 'http://127.0.0.1')))
        return run_program('bridge', '--check', tmp_path / 'bridge.yaml', environment=ENVIRONMENT).returncode == 0

    assert {frozenset(pair) for pair in itertools.combinations(SNIPPETS, 2) if not is_valid(pair)} == set(map(frozenset, INVALID_PAIRS))
