# SPDX-License-Identifier: Apache-2.0
"""The client of memcached with Debian's memcached, and with Python's clients on the same keys."""

import json
import os
import pathlib
import random
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import Any

import memcache
import pylibmc
import pytest
from pymemcache.client.base import Client
from pymemcache.client.hash import HashClient

from parts import PATIENCE_S, Certificates, process, program

PROBE = pathlib.Path(program()).parent / 'tests' / 'memcached_probe'
KETAMA, KETAMA_WEIGHTED, RENDEZVOUS, MODULO = range(4)


class Memcached:
    """Debian's memcached on a port of 127.0.0.1."""

    def __init__(self, *options: str) -> None:
        self.port = process.free_port()
        self.address = f'127.0.0.1:{self.port}'
        self._options = options
        self._process: subprocess.Popen | None = None
        self.start()

    def start(self) -> None:
        self._process = process.spawn(['memcached', '-l', '127.0.0.1', '-p', str(self.port), '-U', '0', '-t', '1', *self._options],
                                      owner='memcache')
        until = time.monotonic() + PATIENCE_S
        while True:
            with socket.socket() as probe:
                if probe.connect_ex(('127.0.0.1', self.port)) == 0:
                    return
            assert time.monotonic() < until and self._process.poll() is None, 'memcached does not start'
            time.sleep(0.005)

    def seconds_left(self, key: str) -> int:
        """How long it keeps the key; -1: for good."""
        with socket.create_connection(('127.0.0.1', self.port)) as connection:
            connection.sendall(f'mg {key} t\r\n'.encode())
            return int(connection.makefile().readline().removeprefix('HD t'))

    def suspend(self) -> None:
        process.suspend(self._process)

    def resume(self) -> None:
        process.resume(self._process)

    def kill(self) -> None:
        assert self._process
        process.end(self._process)


class Cache:
    """Our client, in a process of its own."""

    def __init__(self, servers: str, placement: int = KETAMA, silent_ms: int = 10_000, ca: str | None = None,
                 credentials: tuple[str, str] | None = None) -> None:
        names = dict(zip(('MEMCACHED_USER', 'MEMCACHED_PASSWORD'), credentials or ()))
        self._process = process.spawn([str(PROBE), servers, str(placement), str(silent_ms), *([ca] if ca else [])],
                                      stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env={**os.environ, **names})

    def send(self, *requests: dict[str, Any]) -> dict[str, Any]:
        """All at once: their results, and the first error."""
        self._process.stdin.write(json.dumps(requests) + '\n')
        self._process.stdin.flush()
        return json.loads(self._process.stdout.readline())

    def do(self, command: str, key: str, **more: Any) -> dict[str, Any]:
        """One that does not fail."""
        answer = self.send({'command': command, 'key': key, **more})
        assert answer['error'] == 'CEL_OK', answer
        return answer['results'][0]

    def await_ok(self, *requests: dict[str, Any]) -> None:
        """Ask until nothing fails."""
        until = time.monotonic() + PATIENCE_S
        while (answer := self.send(*requests))['error'] != 'CEL_OK':
            assert time.monotonic() < until, answer['text']
            time.sleep(0.01)

    def end(self) -> None:
        self._process.stdin.close()
        assert process.wait_end(self._process, PATIENCE_S)
        process.end(self._process)
        assert self._process.returncode == 0


@pytest.fixture(name='start')
def start_fixture() -> Iterator[Callable[..., Any]]:
    """start(Memcached, …) and start(Cache, …); they end with the test."""
    started: list[Any] = []

    def start(kind: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        started.append(kind(*arguments, **options))
        return started[-1]

    yield start
    for part in reversed(started):
        (part.end if isinstance(part, Cache) else part.kill)()


@pytest.mark.sanitized
def test_each_command_does_what_memcached_says(start: Callable[..., Any]) -> None:
    cache = start(Cache, start(Memcached).address)
    assert cache.do('GET', 'k')['result'] == 0
    assert cache.do('SET', 'k', value='one', flags=4294967295 >> 1)['result'] == 1
    got = cache.do('GET', 'k')
    assert (got['result'], got['value'], got['flags']) == (1, 'one', 4294967295 >> 1)
    assert cache.do('ADD', 'k', value='two')['result'] == 0
    assert cache.do('CAS', 'k', value='two', cas=got['cas'])['result'] == 1
    assert cache.do('CAS', 'k', value='three', cas=got['cas'])['result'] == 0
    assert cache.do('CAS', 'gone', value='three', cas=got['cas'])['result'] == 0
    assert cache.do('GET', 'k')['value'] == 'two'
    assert cache.do('DELETE', 'k')['result'] == 1
    assert cache.do('DELETE', 'k')['result'] == 0
    assert cache.do('ADD', 'k', value='')['result'] == 1
    assert cache.do('GET', 'k')['value'] == ''

    assert cache.do('INCR', 'n', number=1)['result'] == 0
    cache.do('SET', 'n', value='40')
    assert cache.do('INCR', 'n', number=2)['number'] == 42
    assert cache.do('DECR', 'n', number=1)['number'] == 41
    assert cache.do('DECR', 'n', number=100)['number'] == 0
    refused = cache.send({'command': 'INCR', 'key': 'k', 'number': 1}, {'command': 'GET', 'key': 'n'})
    assert refused['error'] == 'CEL_EINVAL' and 'non-numeric value' in refused['text']
    assert refused['results'][1]['result'] == 1


def test_lifetimes_are_seconds_even_beyond_30_days(start: Callable[..., Any]) -> None:
    server = start(Memcached)
    cache = start(Cache, server.address)
    cache.do('SET', 'none', value='x')
    cache.do('SET', 'day', value='x', ttl=86400)
    cache.do('SET', 'year', value='x', ttl=365 * 86400)
    cache.do('SET', 'touched', value='x')
    assert cache.do('TOUCH', 'touched', ttl=60 * 86400)['result'] == 1
    assert cache.do('TOUCH', 'gone', ttl=1)['result'] == 0
    left = {key: server.seconds_left(key) for key in ('none', 'day', 'year', 'touched')}
    assert left['none'] == -1
    assert abs(left['day'] - 86400) < 60
    assert abs(left['year'] - 365 * 86400) < 60
    assert abs(left['touched'] - 60 * 86400) < 60
    cache.do('TOUCH', 'day')
    assert server.seconds_left('day') == -1


@pytest.mark.sanitized
def test_keys_and_values_are_kept_whole_or_refused(start: Callable[..., Any]) -> None:
    cache = start(Cache, start(Memcached, '-I', '512k').address)
    keys = ['k' * 250, 'a b', ' ', 'tab\tand\nnewline', 'del\x7f', 'é' * 125, 'k' * 185 + ' ', '\x01']
    stored = cache.send(*({'command': 'SET', 'key': key, 'value': key} for key in keys))
    assert stored['error'] == 'CEL_OK', stored
    assert [got['value'] for got in cache.send(*({'command': 'GET', 'key': key} for key in keys))['results']] == keys
    for key in 'k' * 251, 'k' * 186 + ' ', 'é' * 126:
        assert cache.send({'command': 'SET', 'key': key, 'value': 'x'})['error'] == 'CEL_EINVAL'

    large = 'x' * 500_000
    cache.do('SET', 'large', value=large)
    assert cache.do('GET', 'large')['value'] == large
    refused = cache.send({'command': 'SET', 'key': 'large', 'value': 'x' * 600_000}, {'command': 'GET', 'key': 'a b'})
    assert refused['error'] == 'CEL_ETOOBIG' and 'object too large for cache' in refused['text']
    assert refused['results'][1]['value'] == 'a b'


def pymemcache(addresses: list[str]) -> Any:
    return HashClient(addresses)


def python_memcached(addresses: list[str]) -> Any:
    return memcache.Client(addresses)


def ketama(addresses: list[str]) -> Any:
    return pylibmc.Client(addresses, behaviors={'ketama': True})


def ketama_weighted(addresses: list[str]) -> Any:
    return pylibmc.Client(addresses, behaviors={'ketama_weighted': True})


def text(value: Any) -> Any:
    return value.decode() if isinstance(value, bytes) else value


@pytest.mark.parametrize(('client', 'placement'), [(ketama, KETAMA), (ketama_weighted, KETAMA_WEIGHTED), (pymemcache, RENDEZVOUS),
                                                   (python_memcached, MODULO)])
def test_another_client_finds_all_keys_and_we_find_its(start: Callable[..., Any], client: Callable[[list[str]], Any], placement: int) -> None:
    addresses = [start(Memcached).address for _ in range(3)]
    cache = start(Cache, ','.join(addresses), placement)
    other = client(addresses)
    keys = [f'{name}-{number}' for number in range(300) for name in ('ours', 'theirs')]
    stored = cache.send(*({'command': 'SET', 'key': key, 'value': key} for key in keys if key.startswith('ours')))
    assert stored['error'] == 'CEL_OK'
    for key in keys:
        if key.startswith('theirs'):
            assert other.set(key, key)
    assert [text(other.get(key)) for key in keys] == keys
    assert [got.get('value') for got in cache.send(*({'command': 'GET', 'key': key} for key in keys))['results']] == keys
    for address in addresses:
        host, port = address.split(':')
        items = int(Client((host, int(port))).stats()[b'curr_items'])
        assert 60 < items < 400, 'the keys are spread'


def test_weights_are_what_libmemcached_makes_of_them(start: Callable[..., Any], rng: random.Random) -> None:
    addresses = [f'{start(Memcached).address}:{rng.randint(1, 10)}' for _ in range(3)]
    cache = start(Cache, ','.join(addresses), KETAMA_WEIGHTED)
    keys = [f'{rng.getrandbits(64):x}' for _ in range(1000)]
    assert cache.send(*({'command': 'SET', 'key': key, 'value': key} for key in keys))['error'] == 'CEL_OK'
    assert ketama_weighted(addresses).get_multi(keys) == {key: key.encode() for key in keys}


@pytest.mark.sanitized
def test_a_password_is_told_to_servers_that_ask_for_it(start: Callable[..., Any]) -> None:
    passwords = pathlib.Path(process.make_folder('memcache'), 'passwords')
    passwords.write_text('ours:correct-horse\n', encoding='utf-8')
    process.give_to('memcache', passwords)
    closed, open_to_all = start(Memcached, '-Y', str(passwords)), start(Memcached)
    cache = start(Cache, f'{closed.address},{open_to_all.address}', credentials=('ours', 'correct-horse'))
    keys = [str(number) for number in range(20)]
    assert cache.send(*({'command': 'SET', 'key': key, 'value': key} for key in keys))['error'] == 'CEL_OK'
    assert [got['value'] for got in cache.send(*({'command': 'GET', 'key': key} for key in keys))['results']] == keys
    assert start(Cache, open_to_all.address).do('GET', 'auth')['result'] == 0, 'a server that does not ask has no copy of the password'

    for credentials, why in (('ours', 'wrong'), 'authentication failure'), (None, 'the server requires a username and a password'):
        refused = start(Cache, closed.address, credentials=credentials).send({'command': 'GET', 'key': '1'})
        assert refused['error'] == 'CEL_EAUTH' and why in refused['text'], refused


@pytest.mark.sanitized
def test_a_server_that_is_killed_is_missed_and_found_again(start: Callable[..., Any]) -> None:
    server, other = start(Memcached), start(Memcached)
    cache = start(Cache, f'{server.address},{other.address}')
    requests = [{'command': 'SET', 'key': str(number), 'value': 'x'} for number in range(200)]
    assert cache.send(*requests)['error'] == 'CEL_OK'
    server.kill()
    missed = cache.send(*requests)
    assert missed['error'] in ('CEL_ECONNECT', 'CEL_EUNKNOWN') and server.address.replace(':', ' port ') in missed['text']
    results = [got['result'] for got in missed['results']]
    assert 50 < results.count(1) < 150, 'the other one has its part'
    server.start()
    cache.await_ok(*requests)


def test_a_server_that_hangs_costs_one_timeout(start: Callable[..., Any]) -> None:
    server = start(Memcached)
    cache = start(Cache, server.address, silent_ms=500)
    get = {'command': 'GET', 'key': 'k'}
    cache.await_ok(get)  # a busy machine may take its time
    server.suspend()
    assert cache.send(get, get, get)['error'] == 'CEL_ETIMEDOUT'
    for _ in range(10):
        assert cache.send(get)['error'] == 'CEL_ECONNECT', 'whoever waits for the server gets CEL_ETIMEDOUT'
    server.resume()
    cache.await_ok(get)


@pytest.mark.sanitized
def test_tls_is_spoken_with_whom_it_should_be(start: Callable[..., Any]) -> None:
    certificates = Certificates(process.make_folder('memcache'))
    cert, key = certificates.server('localhost')
    process.give_to('memcache', cert, key)
    server = start(Memcached, '-Z', '-o', f'ssl_chain_cert={cert},ssl_key={key}')
    cache = start(Cache, f'localhost:{server.port}', ca=certificates.ca)
    value = 'x' * 500_000
    cache.do('SET', 'k', value=value)
    assert cache.do('GET', 'k')['value'] == value
    stranger = start(Cache, server.address, ca=certificates.ca)
    refused = stranger.send({'command': 'GET', 'key': 'k'})
    assert refused['error'] == 'CEL_ETLS', refused
