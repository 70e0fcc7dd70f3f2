# SPDX-License-Identifier: Apache-2.0
"""Synthetic events of realistic sizes. The cost of JSON depends on its number of values as well as on its size, so the shapes differ."""
import json
from pathlib import Path
from typing import Any

from parts import process

NOVA, WEBHOOK, ORDER, SMALL_ORDER = 'nova', 'webhook', 'order', 'small-order'
ID = 32 * '#'  # events.c writes the event's number here
UUID, TIME = '5e3f2a86-8d5c-4c8a-b5a7-6f2f3f0c9d11', '2026-01-01T00:00:00Z'


def make_fields(prefix: str, count: int) -> dict[str, Any]:
    values = 'active', None, TIME, 2048, UUID, False, 'compute-1', None
    return {f'{prefix}_{number}': values[number % len(values)] for number in range(count)}


def make_versioned(name: str, data: dict[str, Any]) -> dict[str, Any]:
    return {'nova_object.name': name, 'nova_object.namespace': 'nova', 'nova_object.version': '1.0', 'nova_object.data': data}


def make_notification() -> dict[str, Any]:
    """5 kB: a versioned notification in oslo.messaging's envelope, with a token in its context."""
    instance = {'uuid': ID, **make_fields('instance', 54),
                'flavor': make_versioned('FlavorPayload', make_fields('flavor', 15)),
                'ip_addresses': [make_versioned('IpPayload', make_fields('port', 7))],
                'block_devices': [make_versioned('BlockDevicePayload', make_fields('device', 5))]}
    context = {**make_fields('_context_user', 15), '_context_auth_token': 'gAAAAAB' + 176 * 'x', '_context_request_id': f'req-{UUID}',
               '_context_roles': ['member', 'reader'], **make_fields('_context_project', 14)}
    message = {'message_id': ID, 'publisher_id': 'nova-compute:compute-1', 'event_type': 'instance.create.end', 'priority': 'INFO',
               'payload': make_versioned('InstanceCreatePayload', instance), 'timestamp': '2026-01-01 00:00:00.000001', '_unique_id': ID, **context}
    return {'oslo.version': '2.0', 'oslo.message': json.dumps(message)}


def make_resource(name: str, fields: int, links: int) -> dict[str, Any]:
    urls = {f'link_{number}_url': f'https://api.example.com/{name}/example/storefront/links/{number}' for number in range(links)}
    return {**make_fields(name, fields), **urls}


def make_webhook() -> dict[str, Any]:
    """24 kB: nested objects with many URLs, as a code hosting service sends."""
    user = make_resource('user', 7, 11)
    repository = {**make_resource('repository', 36, 47), 'owner': user}
    branch = {'ref': 'main', 'user': user, 'repository': repository}
    change = {'id': ID, **make_resource('change', 30, 17), 'user': user, 'head': branch, 'base': branch}
    return {'message_id': ID, 'action': 'opened', 'change': change, 'repository': repository, 'sender': user}


def make_order(line_count: int = 854) -> dict[str, Any]:
    """100 kB by default: a long array of small objects with short values."""
    lines = [{'sku': f'A-{number:05}', 'title': f'Article {number}', 'quantity': number % 9 + 1, 'price': 19.99, 'taxable': True, 'tags': ['sale', 'new']}
             for number in range(line_count)]
    return {'message_id': ID, 'created_at': TIME, 'lines': lines, 'customer': {'id': ID}}


PATTERNS = {NOVA: json.dumps(make_notification()), WEBHOOK: json.dumps(make_webhook()), ORDER: json.dumps(make_order()), SMALL_ORDER: json.dumps(make_order(7))}
PAYLOADS = {'1kB': make_order(7), '5kB': json.loads(make_notification()['oslo.message']), '24kB': make_webhook(), '100kB': make_order()}  # of plain events
SIZE_PERCENTS = {'1kB': 60, '5kB': 30, '24kB': 8, '100kB': 2}  # a mix of those payloads


def write_pattern(kind: str) -> Path:
    """Returns a file for events_load_pattern()."""
    path = Path(process.make_folder(), f'{kind}.json')
    path.write_text(PATTERNS[kind], encoding='ascii')
    return path
