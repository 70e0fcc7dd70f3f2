# SPDX-License-Identifier: Apache-2.0
"""The services of test_lost_node.py, with default settings. Each prints its results as lines.

    lost_node_service.py workers URL             the job "long" lasts until a line arrives on standard input
    lost_node_service.py rpc URL SERVES [CALLS]  serves one topic, and calls another topic
"""

import asyncio
import contextlib
import logging
import sys
import time

import celadon.aio

CALLS_MAX = 10000


async def run_workers(url):
    async def handle(event):
        print('job', event.payload['id'], flush=True)
        if event.payload['id'] == 'long':
            await asyncio.to_thread(sys.stdin.readline)

    async with celadon.aio.connect(url) as bus:
        async with bus.worker(handle, queue='jobs', timeout=900), bus.worker(handle, queue='legacy-jobs'):
            await celadon.aio.stopped()


class Endpoint:
    def echo(self, context, value):
        return value


def run_rpc(url, serves, calls=None):
    import oslo_messaging
    from oslo_config import cfg

    transport = oslo_messaging.get_rpc_transport(cfg.CONF, f'celadon+{url}')
    oslo_messaging.get_rpc_server(transport, oslo_messaging.Target(topic=serves, server='host'), [Endpoint()], executor='threading').start()
    print('serving', flush=True)
    if not calls:
        sys.stdin.readline()
        return
    client = oslo_messaging.RPCClient(transport, oslo_messaging.Target(topic=calls), timeout=4)
    for _ in range(CALLS_MAX):
        with contextlib.suppress(oslo_messaging.MessagingException):
            print('reply', client.call({}, 'echo', value=time.monotonic()), flush=True)
        time.sleep(0.5)


logging.basicConfig(stream=sys.stdout)
if sys.argv[1] == 'workers':
    asyncio.run(run_workers(sys.argv[2]))
else:
    run_rpc(*sys.argv[2:])
