# SPDX-License-Identifier: Apache-2.0
"""`make soak-cluster`: two bridges on three RabbitMQ 4 nodes, with the faults of actors.py. Every request that got a 2xx must be accounted for.
The seed repeats the order and the duration of the faults, but not the timing of the programs."""

import concurrent.futures
import functools
import json
import os
import random
import statistics
import threading
import time

from accounts import ORDERED, ROUTES, Accounts
from actors import RECOVERY_S, Bridges, Deployments, Nodes, Operator, Skipper

from parts import Api, entry_config, lasting_queues, poll, released_program, releases
from parts.cluster import Cluster

SECONDS = 60 * float(os.environ.get('CELADON_MINUTES', '3'))
SEED = int(os.environ.get('CELADON_SEED') or random.SystemRandom().randrange(2**32))
KEYS = 'a', 'b', 'c'  # each route has one sender for each key
ORDER = {'order': 'key', 'order_key': '{json:/key}', 'delivery_limit': 'none',
         'concurrency': 8}  # a quorum queue keeps its order only while the prefetch count is not lowered
SETTINGS = {'plain': {},
            'ordered': {**ORDER, 'order_block_max': '20s'},
            'stopping': {**ORDER, 'order_block_max': '2s', 'on_block': 'stop'},
            'batched': {'batch': {'count': 4, 'linger': '200ms'}},
            'isolated': {'isolation_key': '{json:/key}'}}


def declare_sources(bus):
    bus.set_default_queue_type('quorum')
    with bus.channel() as channel:
        for name in ROUTES:
            arguments = {'x-queue-type': 'quorum', 'x-delivery-limit': 10**9, 'x-single-active-consumer': name in ORDERED}
            channel.queue_declare(name, durable=True, auto_delete=False, arguments=arguments)


def configuration(url, api, port, admin_port, concurrency):
    """The last release accepts this configuration too."""
    inbound = [{'name': f'to-{name}', 'from': {'http': f'/{name}'}, 'to': {'queue': name, 'declare': False}} for name in ROUTES]
    outbound = [{'name': name, 'from': {'queue': name}, 'to': {'url': f'{api.url}/{name}', 'timeout': f'{10 + concurrency}s'}, 'concurrency': concurrency,
                 'hold_max': '2s', 'backoff': {'base': '200ms', 'cap': '3s'}, 'breaker': {'open': '1s', 'cap': '2s'}, **SETTINGS[name]} for name in ROUTES]
    return entry_config(url, *inbound, *outbound, port=port, drain='5s', park={'ladder': ['1s', '3s']}, admin={'listen': f'127.0.0.1:{admin_port}'})


def play(actors, accounts, ports, stop):
    """Run the senders and the actors until the time is over, or until one of them fails."""
    with concurrent.futures.ThreadPoolExecutor(len(actors) + len(ROUTES) * len(KEYS)) as pool:
        tasks = [pool.submit(actor.run) for actor in actors]
        tasks += [pool.submit(accounts.send, route, key, ports, random.Random(f'{SEED} {route} {key}'), stop) for route in ROUTES for key in KEYS]
        try:
            concurrent.futures.wait(tasks, SECONDS, concurrent.futures.FIRST_EXCEPTION)
        finally:
            stop.set()
    for task in tasks:
        task.result()


def settle(bus, accounts):
    """With a healthy API, wait until the queues are empty and every event is delivered or dead-lettered."""
    accounts.fails_on_poison = False

    def is_settled():
        for route in ROUTES:
            accounts.dead |= {json.loads(letter.body)['id'] for letter in bus.empty(f'celadon.dead.{route}')}
        return not accounts.missing() and not any(queue.ready for queue in lasting_queues(bus).values())

    try:
        poll(is_settled, 'every event', RECOVERY_S)
    except AssertionError:
        raise AssertionError(f'lost: {sorted(accounts.missing())[:50]}; queues: {bus.queues()}') from None


def test_no_event_is_lost_or_overtaken_on_a_cluster_with_faults():
    print(f'repeat the faults with: make soak-cluster SEED={SEED}', flush=True)
    released_program()
    accounts, stop = Accounts(), threading.Event()

    def rng(name):
        return random.Random(f'{SEED} {name}')

    with Cluster(version=releases.NEWEST, frugal=True) as cluster, Api() as api:
        api.respond = accounts.respond
        bus = cluster.vhost()
        declare_sources(bus)
        url = bus.url()
        bridges = Bridges(rng('bridges'), stop, functools.partial(configuration, url, api), time.monotonic() + SECONDS / 3)
        nodes = Nodes(rng('nodes'), stop, cluster, bus.name)
        actors = (nodes, bridges, Deployments(rng('api'), stop, api, accounts), Operator(rng('operator'), stop, configuration(url, api, 1, 2, 4), accounts),
                  Skipper(rng('skipper'), stop, bridges, accounts))
        nodes.wait_for_replicas()
        queues = lasting_queues(bus).keys()
        try:
            play(actors, accounts, bridges.ports, stop)
            settle(bus, accounts)
            bridges.measure()
        except BaseException:
            for number, bridge in enumerate(bridges.running):
                print(f'--- log of bridge {number}', *bridge.log.items()[-60:], sep='\n')
            raise
        finally:
            print(*(dict(actor.done) for actor in actors), accounts.summary(), sep='\n')

        *earlier, (stacks, memory, descriptors) = bridges.usage
        first_half = earlier[:(len(earlier) + 1) // 2] or bridges.usage
        _, usual_memory, usual_descriptors = (statistics.median(column) for column in zip(*first_half))
        print(f'first bridge: {usual_memory / 2**20:.1f} MiB and {usual_descriptors:.0f} descriptors in the first half, '
              f'{memory / 2**20:.1f} MiB and {descriptors} at the end, plus {stacks / 2**20:.1f} MiB of task stacks; {len(queues)} queues')
        assert accounts.overtaken == []
        assert accounts.skipped <= accounts.dead | accounts.purged
        assert {name.partition('-')[0] for name in accounts.deliveries} == set(ROUTES)
        assert memory <= usual_memory + 8 * 2**20
        assert 0 < stacks <= 12 * 2**20  # an API outage needs several hundred stacks of 12 KiB, which the runtime keeps for new tasks
        assert descriptors <= usual_descriptors + 48  # the connections to the API come and go
        assert lasting_queues(bus).keys() - queues <= {'celadon.park.for.isolated'}  # the bridge declares a backlog queue when it needs the queue
        assert [bridge.drain() for bridge in bridges.running] == [0, 0]
