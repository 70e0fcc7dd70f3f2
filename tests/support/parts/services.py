# SPDX-License-Identifier: Apache-2.0
"""What the services of a cloud have declared on its broker before anybody listens to them."""

import re
import urllib.parse
from collections.abc import Iterable
from ssl import CERT_NONE

import amqp
import yaml

from .rabbitmq import Vhost, connect
from .releases import NEWEST, NEWEST_PERMITS_TRANSIENT_QUEUES


def _declare(channel: amqp.Channel, exchange: str, queues: Iterable[str]) -> None:
    durable = channel.connection.server_properties['version'].startswith(NEWEST) and not NEWEST_PERMITS_TRANSIENT_QUEUES
    channel.exchange_declare(exchange, 'topic', durable=durable, auto_delete=False)
    for queue in queues:
        channel.queue_declare(queue, durable=durable, auto_delete=False)
        channel.queue_bind(queue, exchange, queue)


def declare_as_service(bus: Vhost, exchange: str = 'nova', queues: Iterable[str] = ()) -> None:
    """Declare an exchange and queues named as their keys, as a notifier with oslo.messaging's defaults does; on the newest broker, as one
    with the option that it needs there."""
    with bus.channel() as channel:
        _declare(channel, exchange, queues)


def _urls(settings: dict, route: dict) -> list[str]:
    """Those of the route's brokers. A password that is named, and not held, is left out."""
    urls = settings['transports'][route['transport']] if 'transport' in route else settings['transport']
    return [re.sub(r'{(file|env|credential):.*?}', '', url) for url in ([urls] if isinstance(urls, str) else urls)]


def _start_at(url: urllib.parse.SplitResult, source: dict) -> None:
    options = dict(urllib.parse.parse_qsl(url.query))
    if url.scheme != 'rabbit' or not url.port or 'true' in (options.get('amqp_durable_queues'), options.get('rabbit_quorum_queue')):
        return
    shared = [] if 'pool' in source else [f'{topic}.{priority}' for topic in source['topics'] for priority in source['priorities']]
    try:
        with connect(url.port, urllib.parse.unquote(url.path[1:]), login_method='PLAIN',
                     ssl={'cert_reqs': CERT_NONE} if 'ssl' in options else False) as connection:
            _declare(connection.channel(), source['exchange'], shared)
    except (OSError, amqp.AMQPError):  # it is there with other settings, or the broker is away
        pass


def start_services(config: str) -> None:
    """Have all be there that the notifications of a bridge's configuration come from, unless it says that they are durable. What is
    there already stays as it is. If a broker is away, nothing is declared there."""
    settings = yaml.load(config, yaml.CSafeLoader)
    for route in settings['routes']:
        source = route['from'].get('notifications')
        if source and not source.get('durable'):
            for url in _urls(settings, route):
                _start_at(urllib.parse.urlsplit(url), source)
