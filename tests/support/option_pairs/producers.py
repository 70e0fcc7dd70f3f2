# SPDX-License-Identifier: Apache-2.0
"""Publishes events to the broker, or posts them to an inbound route."""

import gzip
import hmac
import json
import subprocess

import amqp

from parts import PATIENCE_S, Client, FileBus, program
from parts.file_bus import message_line
from parts.rabbitmq import Vhost

from .events import TTL_MS, Event, Record
from .options import EXCHANGE, SECRET, Json


def field_headers(event: Event) -> dict[str, str]:
    return {name: str(value) for name, value in event.fields.items()} if event.is_text else {}


def make_message(record: Record, event: Event) -> tuple[bytes, str, Json, Json]:
    """The body, routing key, headers and properties. Some messages have line breaks, some are compressed, and some have no id."""
    body = (event.value if event.is_text else json.dumps(event.value, indent=event.number % 2 or None)).encode()
    properties = {'content_type': event.content_type}
    if event.number % 3:
        properties['message_id'] = f'{event.queue}-{event.number}'
    if event.kind == 'expiring':
        properties['expiration'] = TTL_MS
    if event.number % 5 == 0 and event.kind != 'large' and record.choice.get('source') != 'notifications':
        body = gzip.compress(body)
        properties['content_encoding'] = 'gzip'
    return body, f'{event.queue}.info', field_headers(event), properties


def publish(bus: FileBus | Vhost, record: Record, events: list[Event]) -> None:
    messages = [make_message(record, event) for event in events]
    if isinstance(bus, FileBus):
        command = [program(), 'bus', 'publish', '--url', bus.url(), '--lines', '--exchange', EXCHANGE, f'{events[0].queue}.info', '-']
        subprocess.run(command, input='\n'.join(message_line(*message) for message in messages), text=True, timeout=PATIENCE_S, check=True)
        return
    with bus.channel() as channel:
        for body, key, headers, properties in messages:
            channel.basic_publish_confirm(amqp.Message(body, application_headers=headers, **properties), exchange=EXCHANGE, routing_key=key)


def send_request(client: Client, record: Record, events: list[Event]) -> int:
    choice, first = record.choice, events[0]
    headers = {'Content-Type': first.content_type, **{name: value.encode() for name, value in field_headers(first).items()}}
    if first.is_text:
        body = first.value.encode()
    else:
        values = [event.value | ({'extra': 1} if 'in_transform' in choice else {}) for event in events]
        body = json.dumps(values if choice['source'] == 'http-split' else values[0]).encode()
    if 'in_compression' in choice and first.kind != 'large':
        body = gzip.compress(body)
        headers['Content-Encoding'] = 'gzip'
    if choice.get('in_auth') == 'bearer':
        headers['Authorization'] = f'Bearer {SECRET}'
    elif choice.get('in_auth') == 'signature':
        headers['X-Signature'] = hmac.new(SECRET.encode(), body, 'sha256').hexdigest()
    return client.send(f'/{first.queue}', body, **headers)[0]


def post(client: Client, record: Record, events: list[Event]) -> None:
    """The elements of a refused array are sent again one by one."""
    success = 200 if 'in_response' in record.choice else 202
    if record.choice['source'] == 'http-split' and send_request(client, record, events) == success:
        return
    for event in events:
        if (status := send_request(client, record, [event])) != success:
            record.refused[event.number] = status
