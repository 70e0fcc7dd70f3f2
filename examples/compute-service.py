# SPDX-License-Identifier: Apache-2.0
"""Services as a cloud has them, in plain oslo.messaging. `make demo-deaf` runs them.

    compute-service.py URL             a conductor, which says whom it has heard; SIGHUP reloads
                                       it, SIGTERM stops it
    compute-service.py URL compute-1   a compute that reports to it each second, and says
                                       whether it was answered
    compute-service.py URL 100         100 callers that keep it busy, and say "asked N" and
                                       "answered N" of each call
"""
import itertools
import logging
import os
import signal
import sys
import threading
import time
from typing import Any

import oslo_messaging
from oslo_config import cfg

TIMEOUT_S = 5  # nova waits for 60 by default
PATIENT_S = 3600  # of the callers: a call that is only late is not to count as lost
WORK_S = 0.05
SIGNALS = signal.SIGHUP, signal.SIGTERM


def say(text: str) -> None:
    os.write(1, f'{text}\n'.encode())  # in one piece, whichever thread says something else


class Conductor:
    def report(self, ctxt: dict[str, Any], name: str) -> str:
        say(f'heard {name}')
        return 'noted'

    def work(self, ctxt: dict[str, Any]) -> None:
        time.sleep(WORK_S)


def serve(transport: oslo_messaging.Transport) -> None:
    """Reload and stop as gently as oslo.messaging can: stop(), then wait() for as long as that
    takes."""
    target = oslo_messaging.Target(topic='conductor', server='conductor-1')
    # before there are other threads, so that only sigwait() gets them
    signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
    ended = False
    while not ended:
        server = oslo_messaging.get_rpc_server(
            transport, target, [Conductor()], executor='threading'
        )
        server.start()
        say('ready')
        ended = signal.sigwait(SIGNALS) == signal.SIGTERM
        server.stop()
        server.wait()
    say('stopped')


def report(transport: oslo_messaging.Transport, name: str) -> None:
    client = oslo_messaging.get_rpc_client(
        transport, oslo_messaging.Target(topic='conductor'), timeout=TIMEOUT_S
    )
    while True:
        try:
            client.call({}, 'report', name=name)
            say('answered')
        except oslo_messaging.MessagingTimeout:
            say('no answer')
        time.sleep(1)


def keep_busy(transport: oslo_messaging.Transport, callers: int) -> None:
    client = oslo_messaging.get_rpc_client(
        transport, oslo_messaging.Target(topic='conductor'), timeout=PATIENT_S
    )
    numbers = itertools.count()

    def call_on() -> None:
        for number in numbers:
            say(f'asked {number}')
            client.call({}, 'work')
            say(f'answered {number}')

    for _ in range(callers):
        threading.Thread(target=call_on).start()
    threading.Event().wait()


def main() -> None:
    logging.basicConfig(
        stream=sys.stdout, level=logging.WARNING, format='%(levelname)s %(message)s'
    )
    cfg.CONF([], default_config_files=[])
    transport = oslo_messaging.get_rpc_transport(cfg.CONF, sys.argv[1])
    if len(sys.argv) == 2:
        serve(transport)
    elif sys.argv[2].isdigit():
        keep_busy(transport, int(sys.argv[2]))
    else:
        report(transport, sys.argv[2])


main()
