# SPDX-License-Identifier: Apache-2.0
"""celadon.publish(), for code without asyncio."""

import asyncio
import contextlib
import http.client
import inspect
import json
import signal
import socket
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from parts import PATIENCE_S, poll, process
from parts.python_service import FOLDER, PYTHON, driver_environment
from test_python_aio import aio, celadon, in_a_loop, run_program

QUEUE = 'orders'
GUNICORN_TIMEOUT_S = 30


def declare(bus, **arguments):
    with bus.channel() as channel:
        channel.queue_declare(QUEUE, durable=True, auto_delete=False, arguments=arguments)


def take_payloads(bus):
    return [json.loads(message.body) for message in bus.empty(QUEUE)]


@pytest.fixture(autouse=True)
def close_transports():
    yield
    celadon._publisher._close_transports()


@pytest.fixture
def url(bus):
    declare(bus)
    return bus.url()


def test_threads_share_one_connection(bus, url):
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda number: celadon.publish(url, QUEUE, number, timeout=PATIENCE_S), range(40)))
    assert len(bus.connections()) == 1
    assert sorted(take_payloads(bus)) == list(range(40))


def test_a_message_is_persistent_and_has_its_options(bus, url):
    with bus.channel() as channel:
        channel.queue_bind(QUEUE, 'amq.topic', 'order.*')
    properties = {'message_id': 'order-17', 'content_type': 'image/png', 'correlation_id': 'call-1'}
    celadon.publish(url, 'order.paid', b'\0\xff', exchange='amq.topic', headers={'tenant': 'a'}, timeout=PATIENCE_S, **properties)
    message, = bus.empty(QUEUE)
    assert (message.body, message.headers) == (b'\0\xff', {'tenant': 'a'})
    assert {**properties, 'delivery_mode': 2}.items() <= message.properties.items()


@pytest.mark.brokers
def test_a_publisher_that_starts_first_fails_and_leaves_the_queue_type_to_the_worker(bus):
    with pytest.raises(aio.MessageUndeliverable, match=f"queue {QUEUE!r} does not exist: start its worker"):
        celadon.publish(bus.url(), QUEUE, 'early', timeout=PATIENCE_S)
    declare(bus, **{'x-queue-type': 'quorum'})
    celadon.publish(bus.url(), QUEUE, 'late', timeout=PATIENCE_S)
    assert take_payloads(bus) == ['late']


def test_a_process_publishes_after_a_fork_and_during_its_exit(bus, url):
    done = run_program(f'''
import atexit, os
atexit.register(lambda: send(role + ' exits'))  # runs after Celadon has closed its connection
import celadon
def send(payload):
    celadon.publish({url!r}, {QUEUE!r}, payload, timeout=None)
send('first')
role = 'parent' if os.fork() else 'child'
assert role == 'child' or os.wait()[1] == 0
send(role)''')
    assert done.returncode == 0 and 'TRANSPORT-DOWN' not in done.stderr, done.stderr
    assert take_payloads(bus) == ['first', 'child', 'child exits', 'parent', 'parent exits']


@pytest.mark.brokers
def test_the_exit_is_silent_and_closes_the_connection_with_a_handshake(bus, url):
    def closings():
        return [line for line in bus.broker.log().splitlines() if 'closing AMQP connection' in line and name in line]

    name = uuid.uuid4().hex
    done = run_program(f'import celadon; celadon.publish({bus.url(processname=name)!r}, {QUEUE!r}, 1, timeout=None)')
    assert (done.returncode, done.stderr, take_payloads(bus)) == (0, '', [1])
    poll(closings, 'the end of the connection')
    assert '[info]' in closings()[0]


@pytest.mark.long
def test_a_silent_broker_causes_a_timeout_and_does_not_prevent_the_exit():
    with socket.create_server(('127.0.0.1', 0)) as silent:
        done = run_program(f'import celadon; celadon.publish("rabbit://127.0.0.1:{silent.getsockname()[1]}/", "orders", 1, timeout=0.1)')
    assert done.returncode == 1 and 'celadon.aio.MessagingTimeout' in done.stderr
    assert inspect.signature(celadon.publish).parameters['timeout'].default < GUNICORN_TIMEOUT_S


@pytest.mark.long
def test_publishing_resumes_after_a_restart_without_the_messages_of_failed_calls(restartable_broker, bus, url, caplog):
    celadon.publish(url, QUEUE, 'before', timeout=PATIENCE_S)
    restartable_broker.stop()
    poll(lambda: 'TRANSPORT-DOWN' in caplog.text, 'the loss of the connection')
    with pytest.raises(aio.MessagingTimeout):
        celadon.publish(url, QUEUE, 'timed out', timeout=0.1)
    previous = signal.signal(signal.SIGALRM, signal.default_int_handler)
    with pytest.raises(KeyboardInterrupt):
        signal.setitimer(signal.ITIMER_REAL, 0.5)
        celadon.publish(url, QUEUE, 'interrupted', timeout=4 * PATIENCE_S)
    signal.signal(signal.SIGALRM, previous)
    with ThreadPoolExecutor() as threads:
        waiting = threads.submit(celadon.publish, url, QUEUE, 'during', timeout=4 * PATIENCE_S)
        restartable_broker.start()
        waiting.result()
    celadon.publish(url, QUEUE, 'after', timeout=PATIENCE_S)
    assert take_payloads(bus) == ['before', 'during', 'after']


@in_a_loop
async def test_a_coroutine_gets_an_error_but_its_thread_and_a_def_handler_publish():
    def forward(event):
        celadon.publish(url, 'invoices', event.payload)

    url, invoices = f'memory://{uuid.uuid4()}', asyncio.Queue()
    async with aio.connect(url) as link, link.worker(invoices.put, queue='invoices'), link.worker(forward, queue=QUEUE, concurrency=1):
        with pytest.raises(RuntimeError, match=r'await asyncio.to_thread\(celadon.publish, '):
            celadon.publish(url, QUEUE, 'from a coroutine')
        await asyncio.to_thread(celadon.publish, url, QUEUE, 'from a thread')
        assert (await invoices.get()).payload == 'from a thread'


def test_an_error_names_the_wrong_argument():
    for wrong, words in [({'url': None}, 'url=None'), ({'url': 'orders'}, 'URL: '), ({'queue': 17}, 'queue=17'), ({'timeout': '5'}, "timeout='5'"),
                         ({'payload': object()}, 'cannot be sent'), ({'url': f'memory://?a{600 * "ä"}=1'}, 'unknown option')]:
        with pytest.raises((TypeError, ValueError), match=words):
            celadon.publish(**{'url': 'memory://', 'queue': QUEUE, 'payload': 1, **wrong})


@pytest.mark.long
@pytest.mark.parametrize('options', ['-k sync', '-k sync --preload', '--threads 4 --preload', '-k gevent', '-k gevent --preload'])
def test_each_request_to_django_under_gunicorn_publishes_once(bus, url, options, capfd):
    def order(number):
        with contextlib.closing(http.client.HTTPConnection(*listener.getsockname(), timeout=PATIENCE_S)) as client:
            client.request('POST', f'/orders/{number}')
            return client.getresponse().status

    with socket.create_server(('127.0.0.1', 0)) as listener, ThreadPoolExecutor(8) as clients:
        command = [*PYTHON, '-B', '-m', 'gunicorn', '--bind', f'fd://{listener.fileno()}', '--workers', '2', *options.split(), 'django_shop']
        server = process.spawn(command, cwd=FOLDER, pass_fds=[listener.fileno()], env={**driver_environment(), 'BROKER_URL': url})
        try:
            assert set(clients.map(order, range(100))) == {201}
        finally:
            process.end(server, signal.SIGTERM, 2 * GUNICORN_TIMEOUT_S)
    assert server.returncode == 0 and 'Traceback' not in capfd.readouterr().err
    assert sorted(payload for payload in take_payloads(bus) if payload != 'loaded') == list(range(100))


def test_no_variable_in_a_traceback_shows_the_password():
    """Error trackers send the repr() of each frame's variables."""
    url = f'rabbit://user:secret-word@127.0.0.1:{process.free_port()}/'

    async def publish_in_a_coroutine():
        celadon.publish(url, QUEUE, 17)

    for fail in (lambda: celadon.publish(url, QUEUE, 17, timeout=0.05), lambda: celadon.publish(url, QUEUE, 1j),
                 lambda: celadon.publish(f'wrong-{url}', QUEUE, 17), lambda: asyncio.run(publish_in_a_coroutine()),
                 lambda: aio.connect(f'wrong-{url}'), lambda: aio.connect(url, concurrency=0)):
        with pytest.raises((aio.MessagingException, RuntimeError, TypeError, ValueError)) as raised:
            fail()
        variables = repr([entry.locals for entry in raised.traceback if entry.frame.f_globals['__name__'].startswith('celadon')])
        assert "'url'" in variables and 'secret-word' not in variables
