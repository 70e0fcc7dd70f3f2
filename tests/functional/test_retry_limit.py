# SPDX-License-Identifier: Apache-2.0
"""With a retry limit, a silent broker is a delivery failure. Only the caller's own timeout is reported as a timeout."""

import contextlib
import socket
import time
import types
from concurrent.futures import ThreadPoolExecutor

import oslo_messaging
import pytest
from oslo_config import cfg

from parts import PATIENCE_S, CCaller, CServer, run_program
from parts.proxy import AmqpProxy, hold
from parts.rpc import EXCHANGE

pytest.importorskip('celadon._core', reason='built without the headers of Python')
pytestmark = pytest.mark.long

TOPIC = 'compute'
CEL_RETRY_NEVER = -2
LONG_S = 10 + PATIENCE_S  # one attempt takes at most 10 s
SHORT_S = 1
SLOW_S = 2


def send_in_python(url, how, timeout_s):
    open_transport = oslo_messaging.get_notification_transport if how == 'notify' else oslo_messaging.get_rpc_transport
    transport = open_transport(cfg.CONF, f'celadon+{url}')
    try:
        if how == 'notify':  # Notifier would only log the exception
            transport._send_notification(oslo_messaging.Target(exchange=EXCHANGE, topic='notifications.info'), {}, {'event_type': 'x'}, 2.0, retry=0)
        else:
            client = oslo_messaging.get_rpc_client(transport, oslo_messaging.Target(exchange=EXCHANGE, topic=TOPIC), timeout=timeout_s, retry=0)
            getattr(client, how)({}, 'echo', msg='hello')
    except oslo_messaging.MessagingException as error:
        return type(error).__name__
    finally:
        transport.cleanup()
    return 'sent'


def send_in_c(url, how, timeout_s):
    with contextlib.closing(CCaller(types.SimpleNamespace(url=lambda: url), TOPIC)) as caller:
        order = caller.begin('echo', {'msg': 'hello'}, do=how, retry=CEL_RETRY_NEVER, timeout_ms=int(1000 * timeout_s))
        return caller.raw(order).get('error', {'code': 'sent'})['code']


def send_with_the_command(url, how, timeout_s):
    return run_program(how, '--url', url, '--exchange', EXCHANGE, '--retry', '0', '--timeout', f'{timeout_s:.0f}s', 'x').returncode


# The results of each sender: after a success, a delivery failure, and a timeout.
SENT, FAILED, TIMED_OUT = range(3)
RESULTS = {send_in_python: ('sent', 'MessageDeliveryFailure', 'MessagingTimeout'), send_in_c: ('sent', 'CEL_ECONNECT', 'CEL_ETIMEDOUT'),
           send_with_the_command: (0, 3, 2)}
WITH_TIMEOUT = [(send_in_python, 'call'), (send_in_c, 'call'), (send_with_the_command, 'notify')]
WITHOUT_REPLY = [(send, how) for send in (send_in_python, send_in_c) for how in ('cast', 'notify')] + [(send_with_the_command, 'notify')]
ALL = WITH_TIMEOUT[:2] + WITHOUT_REPLY


def check_senders(senders, url, timeout_s, expected):
    """The senders run concurrently, because each waits for seconds."""
    with ThreadPoolExecutor(len(senders)) as pool:
        results = {(send.__name__, how): pool.submit(send, url, how, timeout_s) for send, how in senders}
    assert {name: result.result() for name, result in results.items()} == {(send.__name__, how): RESULTS[send][expected] for send, how in senders}


@pytest.fixture(params=['drops packets', 'never greets'])
def silent_url(request):
    """Linux drops the packets of further connections while a socket's backlog is full."""
    drops = request.param == 'drops packets'
    with socket.create_server(('127.0.0.1', 0), backlog=0 if drops else 100) as server, socket.create_connection(server.getsockname()):
        yield f'rabbit://user:password@127.0.0.1:{server.getsockname()[1]}/'


@pytest.fixture
def proxy(bus):
    with contextlib.closing(CServer(bus, TOPIC, 'one')), AmqpProxy(bus.broker.port) as proxy:
        proxy.url = bus.notifying_url(port=proxy.port)
        yield proxy


def test_a_silent_broker_is_a_delivery_failure(silent_url):
    check_senders(ALL, silent_url, LONG_S, FAILED)


def test_a_timeout_that_passes_before_the_retry_limit_is_a_timeout(silent_url):
    check_senders(WITH_TIMEOUT, silent_url, SHORT_S, TIMED_OUT)


def test_a_broker_that_falls_silent_after_the_login_is_a_delivery_failure(proxy):
    proxy.at('client', 'exchange.declare', hold, times=100)
    check_senders(WITHOUT_REPLY, proxy.url, LONG_S, FAILED)


def test_a_timeout_that_passes_after_the_login_is_a_timeout(proxy):
    proxy.at('client', 'exchange.declare', hold, times=100)
    check_senders(WITH_TIMEOUT, proxy.url, SHORT_S, TIMED_OUT)


def test_a_slow_broker_still_works(proxy):
    def delay(pair, frame, rule):
        time.sleep(SLOW_S)
        pair.send(frame.sender, frame.raw)
        return True

    for name in 'connection.start', 'exchange.declare-ok':
        rule = proxy.at('broker', name, delay, times=100)
    check_senders(ALL, proxy.url, LONG_S, SENT)
    assert len(rule.happened) >= len(WITHOUT_REPLY)
