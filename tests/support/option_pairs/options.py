# SPDX-License-Identifier: Apache-2.0
"""The options, and the routes that combine them. A *factor* is a group of alternative settings, its *levels*. An absent factor sets nothing."""

import itertools
import json
import random
from collections import Counter
from collections.abc import Callable
from typing import Any

Json = dict[str, Any]
Choice = dict[str, str]  # a level for each factor

EXCHANGE, DEAD_LETTERS, RESPONSES = 'shop', 'dead', 'responses'
SECRET, SECRET_VARIABLE = 'a-secret-of-the-inbound-routes', 'INBOUND_SECRET'
JQ_SHARE = 0.15  # of the routes that may get a jq program, whose compilation is slow

NUMBER, KEY = '{json:/payload/number}', '{json:/payload/key}'
MATCH = ['json:/payload/kind ne unmatched']
FAILURES = {'retry': 'json:/code in 404, 500', 'throttle': 'json:/code in 429, 503'}
ANSWER = {'ok': 'json:/code eq 200', **FAILURES}
LISTED = {**FAILURES, 'reject': 'body exists'}
BY_ID = {'results': '/items', 'id': '/ref', 'event_id': NUMBER}
BY_INDEX = {'results': '/items', 'index': '/index', 'missing': 'ok', 'no_results': 'ok'}
FAILURES_BY_ID = {'batch': {'per_item': {**BY_ID, 'missing': 'ok'}}, 'answer': LISTED}
BY_KEY = {'order': 'key', 'order_key': KEY}
STRICT = {'strict': True, 'delivery_limit': 'none'}
CLOUDEVENT = {'type': 'order', 'subject': NUMBER, 'data': 'notification'}
STATUS_RULES = [('409', 'ok'), ('422', 'ok'), ('429', 'ok'), ('4xx', 'ok'), ('500', 'ok'), ('404', 'reject'), ('4xx', 'reject'), ('5xx', 'reject'),
                ('4xx', 'retry'), ('500', 'throttle')]

# A level without settings changes the source, the events or the API.
OUTBOUND: dict[str, dict[str, Json]] = {
    'source': {'shared': {}, 'notifications': {}, 'http': {}, 'http-split': {}},
    'body': {'text': {}},
    'api': {'small-batches': {}},
    'responses': {'queue': {'from': {'reply': {'queue': RESPONSES}}}},
    'batch': {
        'count': {'batch': {'count': 8}},
        'wrap': {'batch': {'count': 5, 'wrap': 'events', 'linger': '300ms'}},
        'ndjson': {'batch': {'format': 'ndjson', 'bytes': 1500}},
        'cloudevents': {'batch': {'count': 8, 'format': 'cloudevents'}, 'to': {'cloudevents': {'mode': 'structured', **CLOUDEVENT}}},
    },
    'response': {  # also selects the format of the API's responses
        'answer': {'answer': ANSWER},
        'word': {'body_verdict': True},
        'number': {'body_verdict': True},
        'header': {'body_verdict': True},
        'number-without-items': {'body_verdict': True, 'batch': {'per_item': True}},
        'items': {'batch': {'per_item': True}},
        'items-by-id': {'batch': {'per_item': BY_ID}, 'answer': ANSWER},
        'items-in-400': {'batch': {'per_item': '/items'}, 'answer': ANSWER, 'status': {'400': 'ok'}},
        'failures-by-id': FAILURES_BY_ID,
        'failures-by-index': {'batch': {'per_item': BY_INDEX}, 'answer': LISTED},
        'rollback-409': {**FAILURES_BY_ID, 'status': {'409': 'ok'}},
        'rollback-4xx': {**FAILURES_BY_ID, 'status': {'4xx': 'ok'}},
    },
    'status': {f'{code}-{verdict}': {'status': {code: verdict}} for code, verdict in STATUS_RULES},
    'profile': {name: {'profile': name} for name in ('knative', 'eventgrid', 'never-reject')},
    'on_reject': {'discard': {'on_reject': 'discard'}},
    'on_ambiguous': {'reject': {'on_ambiguous': 'reject'}},
    'on_expired': {word: {'on_expired': word} for word in ('dead_letter', 'discard')},
    'gone': {word: {'gone': word} for word in ('reject', 'disable')},
    'timeout': {'short': {'to': {'timeout': '1s'}}},
    'order': {
        'key': BY_KEY,
        'key-limit': {**BY_KEY, 'order_block_max': '2s'},
        'key-stop': {**BY_KEY, 'order_block_max': '2s', 'on_block': 'stop'},
        'key-strict': {**BY_KEY, **STRICT},
        'queue-strict': {'order': 'queue', **STRICT},
    },
    'isolation': {'key': {'isolation_key': KEY}},
    'rate': {'steady': {'rate': {'per_second': 40}}, 'burst': {'rate': {'per_second': 20, 'burst': 8}}},
    'concurrency': {'8': {'concurrency': 8}, 'adaptive': {'concurrency': {'max': 8}}},
    'match': {word: {'match': MATCH, 'on_unmatched': word} for word in ('ack', 'dead_letter')},
    'transform': {
        'steps': {'to': {'transform': {'pick': ['/payload'], 'set': {'/copy': '{json:/payload/number|json}'}}}},
        'jq': {'to': {'transform': {'jq': '{payload, copy: .payload.number}'}}},
    },
    'templates': {'on': {'to': {'headers': {'X-Event': NUMBER, 'Idempotency-Key': f'own-{NUMBER}'}}}},
    'cloudevents': {mode: {'to': {'cloudevents': {'mode': mode, **CLOUDEVENT}}} for mode in ('binary', 'structured')},
    'compression': {'gzip': {'to': {'compression': 'gzip'}}},
    'limit': {'1': {'max_attempts': 1}, '2': {'max_attempts': 2}, '5': {'max_attempts': 5}, 'age': {'max_age': '3s'}},
    'hold': {'0': {'hold_max': '0s'}},
    'breaker': {'off': {'breaker': 'off'}, 'eager': {'breaker': {'failures': 3, 'cap': '1s'}}},
    'max_message': {'small': {'max_message': 2000}},
}

INBOUND: dict[str, dict[str, Json]] = {
    'in_auth': {
        'bearer': {'from': {'http': {'auth': {'bearer': f'env:{SECRET_VARIABLE}'}}}},
        'signature': {'from': {'http': {'signature': {'secrets': f'env:{SECRET_VARIABLE}', 'header': 'X-Signature'}}}},
    },
    'in_compression': {'gzip': {}},
    'in_match': {word: {'match': ['json:/payload/kind ne unwanted'], 'on_unmatched': word} for word in ('ack', 'reject')},
    'in_max_message': {'small': {'max_message': 2500}},
    'in_properties': {'on': {'to': {'properties': {'message_id': NUMBER, 'expiration': '{json:/payload/ttl}'}}}},
    'in_response': {'fixed': {'to': {'status': 200, 'response': {'body': 'thanks'}}}},
    'in_transform': {'steps': {'to': {'transform': {'drop': ['/extra']}}}, 'jq': {'to': {'transform': {'jq': 'del(.extra)'}}}},
}

FACTORS = OUTBOUND | INBOUND


class Conflict(Exception):
    """Two levels cannot be combined."""


def merge(first: Json, second: Json) -> Json:
    merged = dict(first)
    for key, value in second.items():
        if isinstance(value, dict) and isinstance(first.get(key), dict):
            merged[key] = merge(first[key], value)
        elif merged.setdefault(key, value) != value:
            raise Conflict(key)
    return merged


def apply_levels(route: Json, factors: dict[str, dict[str, Json]], choice: Choice) -> Json:
    for factor, level in choice.items():
        if factor in factors:
            route = merge(route, factors[factor][level])
    return route


def is_inbound(choice: Choice) -> bool:
    return choice.get('source') in ('http', 'http-split')


def outbound_route(name: str, queue: str, choice: Choice, api_url: str) -> Json:
    common = {'exchange': EXCHANGE, 'single_active_consumer': 'order' in choice}
    if choice.get('source') == 'notifications':
        source = {'notifications': {**common, 'topics': queue, 'priorities': 'info', 'pool': queue, 'durable': True}}
    else:
        source = {'binding': {**common, 'keys': f'{queue}.info', 'queue': queue, 'declare_exchange': True}}
    path = f'/{NUMBER}?text={{json:/payload/text}}' if 'templates' in choice else ''
    route = {'name': name, 'from': source, 'to': {'url': f'{api_url}/{name}{path}'}, 'backoff': {'base': '100ms', 'cap': '500ms'},
             'dead_letter': {'queue': DEAD_LETTERS}}
    route = apply_levels(route, OUTBOUND, choice)
    return merge(route, {'batch': {'format': 'lines'}}) if 'body' in choice and 'batch' in route else route


def inbound_route(queue: str, choice: Choice) -> Json:
    to: Json = {'exchange': EXCHANGE, 'routing_key': f'{queue}.info', 'timeout': '90s'}
    if 'body' in choice:
        to['headers'] = {field: f'{{headers.{field}}}' for field in ('number', 'kind', 'key', 'text')}
    source = {'http': {'path': f'/{queue}', 'split': choice['source'] == 'http-split'}}
    return apply_levels({'name': f'{queue}-in', 'from': source, 'to': to}, INBOUND, choice)


TWIN: Choice = {'match': 'ack'}  # the second route of a shared source


def make_routes(name: str, choice: Choice, api_url: str) -> list[Json]:
    """The route of a choice, followed by any route that feeds or shares its source. Raises Conflict."""
    routes = [outbound_route(name, name, choice, api_url)]
    if choice.get('source') == 'shared':
        routes.append(outbound_route(f'{name}-twin', name, TWIN, api_url))
    if is_inbound(choice):
        routes.append(inbound_route(name, choice))
    elif choice.keys() & INBOUND:
        raise Conflict('no inbound route')
    if 'body' not in choice:
        return routes
    if choice.get('source') in ('notifications', 'http-split') or choice.keys() & {'transform', 'in_transform'}:
        raise Conflict('a setting needs JSON')
    return json.loads(json.dumps(routes).replace('json:/payload/', 'headers.'))  # a text event has its fields in headers


def add_rarest_level(rng: random.Random, choice: Choice, factor: str, tried: Counter) -> None:
    """Add the level that makes the least tried pairs with the choice's other levels. That level may be the factor's absence."""
    levels = [level for level in (None, *FACTORS[factor]) if level != 'jq' or rng.random() < JQ_SHARE]
    rng.shuffle(levels)
    pairs = {level: [frozenset([other, (factor, level)]) for other in choice.items()] for level in levels}
    rarest = max(levels, key=lambda level: sum(0.25 ** tried[pair] for pair in pairs[level]))
    tried.update(pairs[rarest])
    if rarest:
        choice[factor] = rarest
        try:
            make_routes('route', choice, '')
        except Conflict:
            del choice[factor]


def draw_choices(rng: random.Random, count: int, find_invalid: Callable[[list[Choice]], set[int]]) -> list[Choice]:
    """Each round adds one factor to each choice, and takes back the levels that make a configuration invalid."""
    rank = {'source': -1, 'transform': 1, 'in_transform': 1}  # inbound factors need their source, and jq slows down each later round
    orders = [sorted(rng.sample(list(FACTORS), len(FACTORS)), key=lambda factor: rank.get(factor, 0)) for _ in range(count)]
    choices: list[Choice] = [{} for _ in orders]
    tried: Counter = Counter()
    for factors in zip(*orders):
        for choice, factor in zip(choices, factors):
            add_rarest_level(rng, choice, factor, tried)
        while invalid := find_invalid(choices):
            for index in invalid:
                del choices[index][factors[index]]
    return choices


def count_pairs(choices: list[Choice]) -> int:
    return len({pair for choice in choices for pair in itertools.combinations(sorted(choice.items()), 2)})
