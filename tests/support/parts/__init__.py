# SPDX-License-Identifier: Apache-2.0
"""The real parts that a test, or the demo, puts around the bridge.

    RabbitMQ    Debian's broker, of any of the releases in releases.py, under its own node name, ports and folders;
                `broker.vhost()` is a fresh, empty bus
    Publisher   oslo.messaging's own notifier
    Api         nginx in front of uWSGI in front of a small application; keeps what it gets, answers as it is told
    FileBus     the bus in a file, which tests use as they use a vhost
    MemoryBus   a bus in the memory of the bridge that uses it, likewise
    Admin       a bridge's admin endpoints
    Browser     Debian's Chromium, in a module of its own (browser)
    Bridge      `celadon bridge`, its configuration, its log and its exit status
    Client      sends requests to a bridge; entry_config() is one for them
    Cluster     three nodes of it, in a module of its own
    FaultServer stands in for the API and misbehaves on command (faults)
    declare_as_service, start_services    what the services of a cloud have declared before anybody listens
    Ledger      accounts for every event: published, delivered, parked, dead
    Load        events of all kinds, for as long as a test wants them
    AmqpProxy   stands before a broker and cuts connections at chosen frames, in a module of its own (proxy)
    Issuer, Keystone    give tokens: OAuth2's, and Debian's Keystone, in a module of their own (issuer)
    CServer, PythonServer, CCaller, PythonCaller    RPC, of both kinds
    PythonService    a service in Python on the driver of the build under test
    CListener, PythonListener, c_notify, python_notify    notifications, of both kinds

Everything listens on 127.0.0.1, and ends when it is closed or when the program that started it ends, however that happens.
Nothing sleeps: whoever has to wait waits for the event, with a deadline.
"""

import importlib

_WHERE = {
    'admin': ('Admin', 'value'),
    'api': ('Api', 'Gate', 'SlammedDoor'),
    'bridge': ('Bridge', 'bridge_config', 'check_config', 'documented_config', 'program', 'released_program', 'route', 'run_program'),
    'certs': ('Certificates',),
    'clock': ('WallClock',),
    'entry': ('Client', 'entry_config'),
    'events': ('random_event',),
    'faults': ('FaultServer',),
    'file_bus': ('FileBus', 'on_all_buses', 'on_both_buses'),
    'ledger': ('Ledger', 'Unbalanced'),
    'load': ('Load',),
    'memory_bus': ('MemoryBus',),
    'notify': ('PRIORITIES', 'CListener', 'PythonListener', 'c_notify', 'listening', 'python_notify'),
    'publisher': ('Publisher',),
    'python_service': ('PythonService',),
    'rabbitmq': ('USER', 'RabbitMQ', 'declared', 'lasting_queues'),
    'services': ('declare_as_service', 'start_services'),
    'rpc': ('CCaller', 'CServer', 'Outcome', 'PythonCaller', 'PythonServer'),
    'waiting': ('PATIENCE_S', 'Feed', 'TookTooLong', 'poll'),
}
_MODULES = {name: module for module, names in _WHERE.items() for name in names}
__all__ = ['process', *_MODULES]


def __getattr__(name):
    """Load a part when somebody asks for it: the demo needs no package that only a broker's tests do."""
    if name not in _MODULES:
        raise AttributeError(f'module {__name__!r} has no attribute {name!r}')
    return getattr(importlib.import_module(f'.{_MODULES[name]}', __name__), name)
