# SPDX-License-Identifier: Apache-2.0
"""A RabbitMQ cluster of three nodes on this machine, and a virtual host of it."""

import contextlib
import itertools
import re

from .rabbitmq import PASSWORD, USER, RabbitMQ, Realm, Vhost

NODES = 3


class Cluster:
    """`nodes` are RabbitMQs. Each can be killed, started, suspended; mend() brings all of them back."""

    def __init__(self, settings='', **options):
        """`settings` are lines of rabbitmq.conf, and `options` are those of RabbitMQ."""
        names = [RabbitMQ.new_name() for _ in range(NODES)]
        settings += ''.join(f'cluster_formation.classic_config.nodes.{number} = {name}\n'
                            for number, name in enumerate(names, 1))
        self._realm = Realm('cluster_formation.peer_discovery_backend = classic_config\n' + settings)
        self.nodes = [RabbitMQ(name, self._realm, **options) for name in names]
        self._vhosts = itertools.count(1)

    def __enter__(self):
        self.start(self.nodes)
        return self

    def __exit__(self, *unused):
        for node in self.nodes:
            node.close()

    def start(self, nodes):
        """At the same time: after a kill of all, each waits for the others."""
        for node in nodes:
            node.begin_start()
        for node in nodes:
            node.wait_started()

    def mend(self):
        self.start([node for node in self.nodes if not node.is_running()])

    def cut_links(self, node, peers):
        """Until its restart, `node` reaches none of `peers`."""
        others = ', '.join(f"'{other.name}'" for other in peers if other is not node)
        for step in 'erlang:set_cookie(N, partitioned)', 'erlang:disconnect_node(N)':
            node.evaluate(f'[{step} || N <- [{others}]]')

    @contextlib.contextmanager
    def partitioned(self, node):
        """To be used in a `with`: `node` reaches no other node, but clients still reach `node`. It is restarted afterwards."""
        self.cut_links(node, self.nodes)
        try:
            yield
        finally:
            node.kill()
            self.mend()

    def first_running(self):
        return next(node for node in self.nodes if node.is_running())

    def on_port(self, port):
        return next(node for node in self.nodes if node.port == port)

    def ctl(self, *arguments):
        """The real rabbitmqctl."""
        self.first_running().ctl(*arguments)

    def vhost(self):
        number = next(self._vhosts)
        node = self.first_running()
        name = f'cluster-{number}'
        node.evaluate(f'rabbit_vhost:add(<<"{name}">>, <<"test">>)')
        node.evaluate(f'rabbit_auth_backend_internal:set_permissions(<<"{USER}">>, <<"{name}">>, '
                      '<<".*">>, <<".*">>, <<".*">>, <<"test">>)')
        return ClusterVhost(self, name)


class ClusterVhost(Vhost):
    def __init__(self, cluster, name):
        self.name = name
        self._cluster = cluster

    @property
    def broker(self):
        return self._cluster.first_running()

    def url(self, **options):
        """With all nodes in it, and quorum queues."""
        one = super().url(**{'rabbit_quorum_queue': 'true', **options})
        host = re.search('@([^/]*)/', one)[1]
        hosts = f',{USER}:{PASSWORD}@'.join(f'127.0.0.1:{node.port}' for node in self._cluster.nodes)
        return one.replace(host, hosts)

    def count(self, queue_name):
        """How many messages wait in a queue; what queue() says of quorum queues is some seconds old."""
        with self.channel() as channel:
            return channel.queue_declare(queue_name, passive=True).message_count

    def restart_leader(self, queue_name):
        """Cause an election, as a restart of the leader's node does, but keep that node's client connections."""
        self.broker.change(
            f'fun() -> {{ok, Queue}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"{self.name}">>, queue, <<"{queue_name}">>)), '
            '{Name, _} = amqqueue:get_pid(Queue), {ok, _, Leader} = ra:members({Name, node()}, infinity), '
            'ok = ra:stop_server(quorum_queues, Leader), ok = ra:restart_server(quorum_queues, Leader), '
            '{ok, _, _} = ra:members(Leader, infinity), ok end()')

    def leader(self, queue_name):
        """The node that leads a quorum queue."""
        name = self.broker.evaluate(
            'element(2, amqqueue:get_pid(element(2, rabbit_amqqueue:lookup('
            f'rabbit_misc:r(<<"{self.name}">>, queue, <<"{queue_name}">>)))))').strip("'")
        return next(node for node in self._cluster.nodes if node.name == name)
