# SPDX-License-Identifier: Apache-2.0
"""SIGHUP before the bridge has read its configuration."""

import contextlib
import errno
import os
import signal
import subprocess

import pytest

from parts import PATIENCE_S, Feed, bridge_config, poll, process, program, route


def config(*names):
    return bridge_config('memory://', *(route('http://127.0.0.1:1/', name, pool=name) for name in names))


def open_when_read(path):
    """Without O_NONBLOCK, the test would wait forever for a bridge that has ended."""
    opened = []

    def try_to_open():
        try:
            opened.append(os.open(path, os.O_WRONLY | os.O_NONBLOCK))
        except OSError as error:
            assert error.errno == errno.ENXIO
        return opened

    poll(try_to_open, 'the bridge to open its configuration')
    return open(opened[0], 'w', encoding='utf-8')


@contextlib.contextmanager
def start_with_sighup(path, text, *flags):
    """A named pipe holds the bridge while it reads `text`. At the signal, the file already has a further route. Yields the process and its log."""
    log = Feed('bridge log')
    os.mkfifo(path)
    bridge = process.spawn(['env', '--default-signal=HUP', program(), 'bridge', *flags, path], stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    reader = process.follow(bridge.stderr, lambda line: log.close() if line is None else log.append(line))
    try:
        with open_when_read(path) as pipe:
            pipe.write(text)
            pipe.flush()
            path.unlink()
            path.write_text(config('orders', 'added'))
            bridge.send_signal(signal.SIGHUP)
        yield bridge, log
    finally:
        process.end(bridge)
        reader.join()


def test_a_starting_bridge_defers_sighup_and_then_reloads(tmp_path):
    with start_with_sighup(tmp_path / 'bridge.yaml', config('orders')) as (bridge, log):
        assert '1 new' in log.first(lambda line: 'BRIDGE-RELOADED' in line, what='the reload')
        bridge.terminate()
        assert bridge.wait(PATIENCE_S) == 0


@pytest.mark.parametrize('text, flags, status', [('routes: 7', [], 78), (config('orders'), ['--check'], -signal.SIGHUP)], ids=['invalid', 'check'])
def test_sighup_does_not_hide_an_invalid_configuration_and_still_ends_a_check(tmp_path, text, flags, status):
    with start_with_sighup(tmp_path / 'bridge.yaml', text, *flags) as (bridge, _):
        assert bridge.wait(PATIENCE_S) == status
