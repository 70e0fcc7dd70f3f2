# SPDX-License-Identifier: Apache-2.0
"""A service that keeps sending calls, casts and notifications to itself, with the transport of a configuration file.

    python_traffic.py FILE

The service repeats each message until the message is accepted. It prints `accepted KIND N`, `delivered KIND N` and `error KIND TEXT`."""
import itertools
import os
import sys
import threading
import time

import oslo_messaging
from oslo_config import cfg


def report(*words):
    os.write(1, f'{" ".join(map(str, words))}\n'.encode())


class Endpoint:
    def handle(self, ctxt, kind, number):
        report('delivered', kind, number)

    def info(self, ctxt, publisher_id, event_type, payload, metadata):
        report('delivered', 'notification', payload)


def keep_sending(kind, send):
    numbers = itertools.count()
    number = next(numbers)
    while True:
        try:
            send(number)
            report('accepted', kind, number)
            number = next(numbers)
        except oslo_messaging.MessagingException as error:
            report('error', kind, repr(error))
        time.sleep(0.2)


def main(path):
    cfg.CONF(['--config-file', path])
    rpc, notifications = oslo_messaging.get_rpc_transport(cfg.CONF), oslo_messaging.get_notification_transport(cfg.CONF)
    oslo_messaging.get_rpc_server(rpc, oslo_messaging.Target(topic='traffic', server='one'), [Endpoint()], executor='threading').start()
    oslo_messaging.get_notification_listener(notifications, [oslo_messaging.Target(topic='notifications')], [Endpoint()], executor='threading').start()
    client = oslo_messaging.get_rpc_client(rpc, oslo_messaging.Target(topic='traffic'), timeout=20)
    notifier = oslo_messaging.Notifier(notifications, 'traffic', driver='messagingv2', topics=['notifications'])
    senders = {'call': lambda number: client.call({}, 'handle', kind='call', number=number),
               'cast': lambda number: client.cast({}, 'handle', kind='cast', number=number),
               'notification': lambda number: notifier.info({}, 'traffic', number)}
    for kind, send in senders.items():
        threading.Thread(target=keep_sending, args=(kind, send)).start()
    threading.Event().wait()


main(sys.argv[1])
