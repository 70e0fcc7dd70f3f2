# SPDX-License-Identifier: Apache-2.0
"""The bridge as a service of systemd's: what it tells, and when. The test listens where systemd would."""

import os
import socket

import pytest

from parts import PATIENCE_S, Admin, bridge_config, process, program, route, value


@pytest.fixture
def told(monkeypatch):
    """A function that waits for a state which begins like this, and returns it whole."""
    name = f'@celadon-test-{os.getpid()}'
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind('\0' + name[1:])
        listener.settimeout(PATIENCE_S)
        monkeypatch.setenv('NOTIFY_SOCKET', name)

        def wait_for(beginning, before=None):
            while not (state := listener.recv(4096).decode()).startswith(beginning):
                assert not before or not state.startswith(before)
            return state

        yield wait_for


@pytest.mark.sanitized
def test_systemd_hears_of_start_reload_and_stop(bus, api, start_bridge, told):
    config = bridge_config(bus.url(), route(api.url), admin={'listen': '127.0.0.1:0'})
    bridge = start_bridge(config)
    told('STATUS=Waiting for the broker.', before='READY=1')
    told('READY=1')
    assert told('STATUS=') == 'STATUS=1 routes, runs: 1'
    Admin(bridge).post('/routes/instances/pause')
    assert told('STATUS=') == 'STATUS=1 routes, paused: 1'
    bridge.reload(bridge_config(bus.url(), route(f'{api.url}/other'), admin={'listen': '127.0.0.1:0'}))
    assert told('RELOADING=1').startswith('RELOADING=1\nMONOTONIC_USEC=')
    told('READY=1')
    assert 'paused: 1' in told('STATUS=')  # the operator's word outlives a reload
    assert Admin(bridge).route()['paused']
    assert value(Admin(bridge).metrics(), 'config_generation') == 2
    bridge.reload('nonsense', 'BRIDGE-RELOAD-FAILED')
    told('READY=1')
    assert value(Admin(bridge).metrics(), 'config_reload_failed_total') == 1
    assert bridge.drain() == 0
    assert told('STOPPING=1') == 'STOPPING=1\nSTATUS=Draining in-flight requests.'


def test_systemd_hears_of_a_route_that_waits_for_its_queue(bus, api, start_bridge, told):
    bridge = start_bridge(bridge_config(bus.url(), route(api.url, match=None, **{'from': {'queue': 'nobody-has-declared-it'}})), services=False)
    told('READY=1')
    assert told('STATUS=').startswith('STATUS=1 routes, waits: 1')
    assert bridge.drain() == 0


@pytest.mark.long
def test_a_broker_that_is_down_does_not_hold_up_the_start(api, start_bridge, told):
    bridge = start_bridge(bridge_config(f'rabbit://127.0.0.1:{process.free_port()}/', route(api.url)), services=False)
    told('STATUS=Waiting for the broker.')
    told('READY=1', before='STATUS=')
    assert bridge.drain() == 0 and not bridge.lines('BRIDGE-READY')


def test_the_watchdog_hears_of_a_bridge_that_works(bus, api, start_bridge, told, monkeypatch):
    monkeypatch.setenv('WATCHDOG_USEC', '100000')
    bridge = start_bridge(bridge_config(bus.url(), route(api.url))).ready()
    for _ in range(3):
        told('WATCHDOG=1')
    assert bridge.drain() == 0


def test_the_journal_hears_how_bad_a_line_is():
    read, write = os.pipe()
    place = os.fstat(write)
    sender = process.spawn([program(), 'notify', '--url', 'rabbit://127.0.0.1:1/', 'a.b', '{}'], stderr=write,
                           env=os.environ | {'JOURNAL_STREAM': f'{place.st_dev}:{place.st_ino}'})
    os.close(write)
    with os.fdopen(read) as journal:
        assert ' WARN TRANSPORT-DOWN ' in journal.readline().partition('<4>')[2]
    process.end(sender)
