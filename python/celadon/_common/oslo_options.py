# SPDX-License-Identifier: Apache-2.0
"""From a service's configuration to a URL of the library."""
from __future__ import annotations

import contextlib
import functools
import importlib
import os
from typing import Any, Optional
from urllib.parse import urlencode

from oslo_config import cfg
from oslo_messaging import opts, server
from oslo_messaging._drivers import amqp, base, common, impl_rabbit
from oslo_messaging.transport import TransportURL

from celadon import _core
from celadon._common import masking, messages
from celadon._common.log import LOG

GROUP = 'oslo_messaging_rabbit'
NOTIFICATIONS = 'oslo_messaging_notifications'
VERSIONS = {'messaging': 1, 'messagingv2': 2}  # of notifications, by the driver that sends them
# The defaults of lib/driver/options.c. They stay as they are when oslo.messaging changes its own
# defaults.
LIBRARY_DEFAULTS = {
    'amqp_auto_delete': False,
    'amqp_durable_queues': False,
    'direct_mandatory_flag': True,
    'enable_cancel_on_failover': False,
    'heartbeat_timeout_threshold': 60,
    'kombu_failover_strategy': 'round-robin',
    'kombu_missing_consumer_retry_timeout': 60,
    'kombu_reconnect_delay': 1.0,
    'kombu_reconnect_splay': 0.0,
    'rabbit_ha_queues': False,
    'rabbit_interval_max': 30,
    'rabbit_login_method': 'AMQPLAIN',
    'rabbit_qos_prefetch_count': 0,
    'rabbit_quorum_delivery_limit': 0,
    'rabbit_quorum_max_memory_bytes': 0,
    'rabbit_quorum_max_memory_length': 0,
    'rabbit_quorum_queue': False,
    'rabbit_retry_backoff': 2,
    'rabbit_retry_interval': 1,
    'rabbit_stream_fanout': False,
    'rabbit_transient_queues_ttl': 1800,
    'rabbit_transient_quorum_queue': False,
    'ssl': False,
    'use_queue_manager': False,
}


def _spell(value: Any) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def _belongs_in_url(conf: cfg.ConfigOpts, name: str) -> bool:
    """The URL repeats no default of the library, because the mere presence of an option can select
    upstream's slower reconnect schedule. An option without such a default may be unsupported, which
    deserves a warning only if the service has set the option."""
    value = conf[GROUP][name]
    if value in (None, ''):
        return False
    if name in LIBRARY_DEFAULTS:
        return value != LIBRARY_DEFAULTS[name]
    return conf.get_location(name, GROUP).location != cfg.Locations.opt_default


def _set_options(conf: cfg.ConfigOpts, options: list[cfg.Opt]) -> dict[str, str]:
    return {
        option.dest: _spell(conf[GROUP][option.dest])
        for option in options
        if _belongs_in_url(conf, option.dest)
    }


# a service has a transport for RPC and one for notifications, mostly with the same options
@functools.lru_cache(maxsize=8)
def _warn(refused: str, group: str = GROUP) -> None:
    LOG.warning('options of [%s] that are ignored: %s', group, refused)


def _understood(options: dict[str, str]) -> dict[str, str]:
    """Options that the library can heed together. The log names the others, once for all."""
    heeded: dict[str, str] = {}
    problems, before = dict.fromkeys(options, 'not tried'), -1
    while len(heeded) > before:  # some need others, which may come later
        before = len(heeded)
        for name in list(problems):
            problem = _core.check_url(
                f'rabbit://localhost/?{urlencode({**heeded, name: options[name]})}'
            )
            if problem:
                problems[name] = problem
            else:
                heeded[name] = options[name]
                del problems[name]
    if problems:
        _warn(', '.join(f'{name} ({problem})' for name, problem in problems.items()))
    return heeded


def _share_locks(conf: cfg.ConfigOpts) -> None:
    """Processes of one program number their queues under a lock of oslo.concurrency's. The library
    learns by a variable where that is."""
    path = getattr(getattr(conf, 'oslo_concurrency', None), 'lock_path', None)
    if path:
        # who only notifies needs no such lock; others are told when they do
        with contextlib.suppress(OSError):
            os.makedirs(path, exist_ok=True)
        os.environ['OSLO_LOCK_PATH'] = path


def _read_rabbit(conf: cfg.ConfigOpts, url: TransportURL) -> dict[str, str]:
    """The library's options. The URL's query comes before the group."""
    options = [*impl_rabbit.rabbit_opts, *amqp.amqp_opts, *getattr(base, 'base_opts', [])]
    conf.register_opts(options, group=cfg.OptGroup(GROUP, title='RabbitMQ driver options'))
    query = {**_understood(_set_options(conf, options)), **url.query}
    query.setdefault('processname', messages.process_name())
    if 'use_queue_manager' in query:
        _share_locks(conf)
    return query


def read(conf: cfg.ConfigOpts, url: TransportURL) -> tuple[Any, str]:
    """The transport's `conf`, as callers see it, and the library's URL. `celadon` alone is
    `celadon+rabbit`."""
    scheme = url.transport.removeprefix('celadon').removeprefix('+') or 'rabbit'
    query = _read_rabbit(conf, url) if scheme == 'rabbit' else url.query
    text = str(TransportURL(conf, scheme, url.virtual_host, url.hosts, query))
    problem = _core.check_url(text)
    if problem:
        raise ValueError(f'transport_url: {problem}')
    # after the check, because its errors quote the query
    seen = common.ConfigOptsProxy(conf, url, GROUP) if scheme == 'rabbit' else conf
    return seen, masking.HiddenText(text)


def warn_of_inherited_credentials(url: TransportURL) -> None:
    """The same URL would fail after a switch back to oslo.messaging's driver."""
    heirs = [
        host.hostname
        for at, host in enumerate(url.hosts)
        if host.username is None and any(before.username for before in url.hosts[:at])
    ]
    if heirs:
        LOG.warning(
            'transport_url: these hosts inherit the user and password of an earlier host: %s. '
            "oslo.messaging's own driver logs in to them as guest, so repeat the credentials "
            'before each host',
            ', '.join(heirs),
        )


def read_pool_size(conf: cfg.ConfigOpts) -> int:
    """oslo.messaging itself registers executor_thread_pool_size only when a server is created."""
    conf.register_opts(server._pool_opts)
    return int(conf.executor_thread_pool_size)


def _warn_of_telemetry(conf: cfg.ConfigOpts) -> None:
    """Metrics and tracing are in oslo.messaging's clients and servers, which celadon.aio does not
    use."""
    for kind in 'metrics', 'tracing':
        group, switch = f'oslo_messaging_{kind}', f'{kind}_enabled'
        try:
            conf.register_opts(
                getattr(importlib.import_module(f'oslo_messaging._{kind}.client'), group),
                group=group,
            )
        except (ImportError, AttributeError):  # this oslo.messaging has no such options
            continue
        if conf[group][switch]:
            _warn(
                f'{switch} (celadon.aio has no {kind}; use oslo.messaging with the driver instead)',
                group,
            )


def _parse_urls(conf: cfg.ConfigOpts, url: Optional[str]) -> list[TransportURL]:
    """The URLs for RPC and for notifications. The errors of oslo.config and oslo.messaging quote
    the URL, or a part of its password."""
    try:
        return [
            TransportURL.parse(conf, own) for own in (url, url or conf[NOTIFICATIONS].transport_url)
        ]
    except (ValueError, cfg.Error):
        raise ValueError(
            'transport_url cannot be parsed: write one URL, such as '
            'rabbit://user:password@host1:5672,user:password@host2:5672/vhost, and the special '
            'characters of a password as %XX'
        ) from None


def read_service(conf: cfg.ConfigOpts, url: Optional[str]) -> tuple[str, str, messages.Defaults]:
    """What celadon.aio needs of a service's configuration: the library's URLs for RPC and for
    notifications, and the defaults. `url` comes before the service's own."""
    for group, options in opts.list_opts():
        if group in (None, NOTIFICATIONS):
            conf.register_opts(options, group=group)
    _warn_of_telemetry(conf)
    told = conf[NOTIFICATIONS]
    drivers = list(dict.fromkeys(told.driver))
    unknown = [name for name in drivers if name not in VERSIONS and name != 'noop']
    if unknown:
        _warn(
            f'driver = {", ".join(unknown)} (supported: noop, {", ".join(VERSIONS)})', NOTIFICATIONS
        )
    defaults = messages.Defaults(
        exchange=conf.control_exchange,
        timeout=conf.rpc_response_timeout,
        threads=conf.executor_thread_pool_size,
        topics=told.topics,
        retry=told.retry,
        versions=[VERSIONS[name] for name in drivers or ['messagingv2'] if name in VERSIONS],
    )
    urls = [read(conf, parsed)[1] for parsed in _parse_urls(conf, url)]
    return urls[0], urls[1], defaults
