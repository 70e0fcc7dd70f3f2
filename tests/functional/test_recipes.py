# SPDX-License-Identifier: Apache-2.0
"""The recipes of the documentation: their configurations are taken from the pages, and the switch that each page describes is played while
services go on sending. No event may be lost, whoever had the job at that moment."""

import base64
import contextlib
import hmac
import http.client
import itertools
import json
import pathlib
import re
import socket
import ssl
import threading
import time
import uuid

import pytest

from parts import Admin, Certificates, Feed, Publisher, documented_config, process, run_program
from parts.definitions import import_definitions, recipe_definitions
from parts.rabbitmq import connect

ROOT = pathlib.Path(__file__).resolve().parents[2]

# What OpenStack's services send: (exchange, topic, event type, payload), where ID is another one in each event.
NOVA = 'nova', 'versioned_notifications', 'instance.power_on.end', {
    'nova_object.name': 'InstanceActionPayload', 'nova_object.namespace': 'nova', 'nova_object.version': '1.8', 'nova_object.data': {
        'uuid': 'ID', 'display_name': 'web-1', 'host': 'compute-1', 'state': 'active', 'power_state': 'running', 'fault': None,
        'tenant_id': '6f70656e737461636b20342065766572', 'metadata': {}, 'locked': False, 'launched_at': '2026-01-01T00:00:00Z', 'flavor': {
            'nova_object.name': 'FlavorPayload', 'nova_object.namespace': 'nova', 'nova_object.version': '1.4', 'nova_object.data': {
                'name': 'm1.small', 'vcpus': 1, 'memory_mb': 2048, 'root_gb': 20, 'rxtx_factor': 1.0, 'extra_specs': {}}}}}
OLD_NOVA = 'nova', 'notifications', 'compute.instance.delete.end', {
    'instance_id': 'ID', 'tenant_id': '6f70656e737461636b20342065766572', 'display_name': 'web-1', 'node': 'compute-1', 'state': 'deleted',
    'memory_mb': 2048, 'vcpus': 1, 'metadata': {'storage': 'wanted'}, 'created_at': '2026-01-01 00:00:00+00:00'}
NEUTRON = 'neutron', 'notifications', 'network.create.end', {'network': {
    'id': 'ID', 'name': 'blue', 'tenant_id': '6f70656e737461636b20342065766572', 'admin_state_up': True, 'mtu': 1450, 'status': 'ACTIVE',
    'subnets': [], 'shared': False, 'router:external': False, 'provider:network_type': 'vxlan', 'provider:segmentation_id': 1862}}
CINDER = 'openstack', 'notifications', 'volume.create.end', {
    'volume_id': 'ID', 'tenant_id': '6f70656e737461636b20342065766572', 'host': 'storage@lvm#lvm', 'availability_zone': 'nova', 'size': 1,
    'status': 'available', 'replication_status': None, 'volume_attachment': [], 'metadata': []}


class Service:
    """Sends events of its kind from begin() to stop(), in a virtual host of its own."""

    def __init__(self, vhost, event):
        self.exchange, self._topic, self._event_type, self._payload = event
        self.vhost = vhost
        self.sent = []  # the ids of what its events are about
        self._ids = (f'{vhost.name.partition("-")[2]:0>8}-0000-4000-8000-{n:012}' for n in itertools.count())
        self._publisher = Publisher(vhost, exchange=self.exchange, topic=self._topic)
        self._publisher.notify('service.start', {})  # which declares its exchange
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run)

    @property
    def key(self):
        return f'{self._topic}.info'

    def begin(self):
        self._thread.start()

    def stop(self):
        self._stopping.set()
        if self._thread.ident:
            self._thread.join()
        self._publisher.close()

    def _send(self):
        about = next(self._ids)
        self._publisher.notify(self._event_type, json.loads(json.dumps(self._payload).replace('ID', about)), context={'auth_token': 'secret'})
        self.sent.append(about)

    def _run(self):
        while not self._stopping.wait(0.03):
            self._send()


def about(text):
    """The id that a service gave to what this event is about."""
    return re.search(r'\d{8}-0000-4000-8000-\d{12}', text)[0]


class OldListener:
    """As there are many: RabbitMQ takes an event for handled when it has sent it. `deliver` gets what is in oslo.messaging's envelope."""

    def __init__(self, service, deliver, queue='old', arguments=None):
        self._deliver = deliver
        self._stopping = threading.Event()
        self._connection = connect(service.vhost.broker.port, service.vhost.name)
        channel = self._connection.channel()
        channel.queue_declare(queue, durable=True, auto_delete=False, arguments=arguments)
        channel.queue_bind(queue, service.exchange, service.key)
        channel.basic_consume(queue, no_ack=True, callback=self._take)
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def stop(self):
        """What it has in hand is lost."""
        self._stopping.set()
        self._thread.join()
        self._connection.close()

    def _take(self, message):
        if not self._stopping.is_set():
            self._deliver(json.loads(message.body)['oslo.message'])

    def _run(self):
        while not self._stopping.is_set():
            with contextlib.suppress(TimeoutError):
                self._connection.drain_events(timeout=0.05)


@pytest.fixture
def cloud(broker):
    """A function that starts services: {name: Service}."""
    services = {}

    def start(**events):
        services.update({name: Service(broker.vhost(), event) for name, event in events.items()})
        return services

    yield start
    for service in services.values():
        service.stop()
        service.vhost.delete()


def configuration(page, services, api):
    return documented_config(page, {name: service.vhost.url() for name, service in services.items()}, api.url)


# --- docs/openstack/replace-a-listener.md ----------------------------------------------------------------------

MEMBERS = {'message_id': str, 'publisher_id': str, 'event_type': str, 'priority': str, 'timestamp': str, 'payload': dict}


def take_notification(request):
    """204 for a notification with these members and no others, else 422."""
    body = json.loads(request.body)
    is_right = request.path == '/v1/notifications' and {name: type(value) for name, value in body.items()} == MEMBERS
    return 204 if is_right and uuid.UUID(body['message_id']) else 422


def post_from(port):
    """What the old listener does with an event."""
    def post(text):
        notification = json.loads(text)
        connection = http.client.HTTPConnection('127.0.0.1', port)
        connection.request('POST', '/v1/notifications', json.dumps({name: notification[name] for name in MEMBERS}), {'User-Agent': 'old'})
        connection.getresponse().read()
        connection.close()

    return post


def is_from_bridge(request):
    return request.headers['user-agent'].startswith('celadon')


def wait_for_both(api, services, start):
    """Wait until the API has got an event of each service from the old listener and from the bridge."""
    for service in services.values():
        senders = {}

        def is_second(request, service=service, senders=senders):
            event = about(request.body.decode())
            senders.setdefault(event, set()).add(is_from_bridge(request))
            return len(senders[event]) == 2 and event in service.sent

        api.answered.first(is_second, start, what=f'an event of {service.exchange} from both')


def test_the_bridge_takes_the_place_of_a_listener_and_gives_it_back(cloud, api, start_bridge):
    def start_old():
        return [OldListener(service, post_from(api.port)) for service in services.values()]

    api.respond = take_notification
    services = cloud(nova=NOVA, neutron=NEUTRON, cinder=CINDER)
    old = start_old()
    for service in services.values():
        service.begin()
    bridge = start_bridge(configuration('docs/openstack/replace-a-listener.md', services, api), services=False).ready()
    wait_for_both(api, services, 0)
    for listener in old:
        listener.stop()
    for service in services.values():
        service.vhost.delete_queue('old')
        api.answered.wait_for_each(service.sent[-1:], lambda request: about(request.body.decode()))

    begun = len(api.answered)
    old = start_old()
    wait_for_both(api, services, begun)
    assert bridge.drain() == 0
    for service in services.values():
        service.stop()
        api.answered.wait_for_each(service.sent, lambda request: about(request.body.decode()))
    for listener in old:
        listener.stop()
    requests = api.answered.items()
    assert {request.status for request in requests} == {204}
    for service in services.values():
        from_bridge = [event for event in (about(request.body.decode()) for request in requests if is_from_bridge(request)) if event in service.sent]
        assert from_bridge == sorted(from_bridge)


def test_check_finds_no_risk_in_the_listeners_configuration(tmp_path):
    urls = {name: f'rabbit://a:b@localhost/{name}' for name in ('nova', 'neutron', 'cinder')}
    (tmp_path / 'bridge.yaml').write_text(documented_config('docs/openstack/replace-a-listener.md', urls, 'https://localhost'))
    done = run_program('bridge', 'check', tmp_path / 'bridge.yaml')
    assert (done.returncode, done.stdout + done.stderr) == (0, '')


@pytest.mark.long
def test_an_event_that_keeps_failing_does_not_stall_the_listeners_route(cloud, api, start_bridge):
    api.respond = lambda request: 500 if request.key == api.requests.get(0).key else 204
    services = cloud(nova=NOVA, neutron=NEUTRON, cinder=CINDER)
    config = configuration('docs/openstack/replace-a-listener.md', services, api).replace('order_block_max: 5m', 'order_block_max: 100ms')
    start_bridge(config, services=False).ready()
    services['nova'].begin()
    letter, = services['nova'].vhost.take('celadon.dead.nova', 1)
    assert letter.headers['x-celadon-reason'] == 'order_blocked'
    api.answered.first(lambda request: request.status == 204)


# --- Argo Events, on the same page -------------------------------------------------------------------

class Argo:
    """Event sources, the event bus, and a sensor that makes a workflow of each event."""

    TOKEN = 'af3qqs321f2ddwf1'
    BODY_BYTES_MAX = 1024 * 1024

    def __init__(self, starting):
        self.workflows = Feed('workflows')  # what each is about
        self.refused = Feed('workflows that are there already')
        self._names = set()
        self._lock = threading.Lock()
        self._starting = starting  # so many requests come before the webhooks are ready

    def webhook(self, request):
        """How an event source of this type answers."""
        if request.headers.get('authorization') != f'Bearer {self.TOKEN}':
            return 401, {'body': 'Invalid Auth token'}
        with self._lock:
            self._starting -= 1
            if self._starting >= 0:
                return 400, {'body': 'endpoint is inactive'}
        if request.path != '/notifications':
            return 404
        if request.method != 'POST' or len(request.body) > self.BODY_BYTES_MAX:
            return 400
        self.trigger(json.loads(request.body)['oslo.message'])
        return 200, {'body': 'success'}

    def trigger(self, text):
        """The sensor names a workflow after the event, and Kubernetes has no two objects of one name."""
        event = json.loads(text)
        with self._lock:
            if event['message_id'] in self._names:
                self.refused.append(event['message_id'])
                return
            self._names.add(event['message_id'])
        self.workflows.append(about(json.dumps(event['payload'])))


@pytest.mark.long
def test_workflows_are_started_by_the_bridge_and_by_the_old_event_sources_again(cloud, api, start_bridge, tmp_path):
    services = cloud(nova=OLD_NOVA, neutron=NEUTRON)
    argo = Argo(starting=len(services))
    (tmp_path / 'webhook').write_text(argo.TOKEN)
    api.respond = argo.webhook
    api.stop()
    old = [OldListener(service, argo.trigger) for service in services.values()]
    for service in services.values():
        service.begin()
        argo.workflows.get(0)
    bridge = start_bridge('admin: {listen: "127.0.0.1:0"}\n' + configuration('docs/openstack/replace-a-listener.md#Argo Events', services, api), services=False,
                          environment={'CREDENTIALS_DIRECTORY': str(tmp_path)}).ready()
    for service in services.values():
        begun = len(service.sent) + 1  # that one may have been on its way before the bridge was ready
        argo.workflows.first(lambda event, service=service, begun=begun: event in service.sent[begun:])  # by the old ones; the bridge has it too
    for source in old:
        source.stop()
    api.start()
    for name, service in services.items():
        Admin(bridge).post(f'/routes/{name}/probe')
        argo.workflows.wait_for_each(service.sent, str)
        service.vhost.delete_queue('old')
    argo.refused.wait_for(len(services))
    assert not any(b'secret' in request.body for request in api.requests.items())

    assert bridge.drain() == 0
    old = [OldListener(service, argo.trigger, 'argo') for service in services.values()]
    for service in services.values():
        assert run_program('bus', 'move', '--url', service.vhost.url(), 'celadon.argo', 'argo').returncode == 0
        service.vhost.delete_queue('celadon.argo')
        service.stop()
        argo.workflows.wait_for_each(service.sent, str)
    for source in old:
        source.stop()
    assert sorted(argo.workflows.items()) == sorted(event for service in services.values() for event in service.sent)


# --- docs/operations/scaling.md -------------------------------------------------------------------------

def test_several_bridges_keep_the_order_of_each_key(bus, api, start_bridge):
    """Two parts, and a second bridge for one of them, which takes over."""
    page = 'docs/operations/scaling.md'
    definitions = recipe_definitions((ROOT / page).read_text()).replace('"vhost": "/"', f'"vhost": "{bus.name}"')
    import_definitions(bus, json.loads(definitions))
    config = documented_config(page, bus.url(), api.url)
    first, spare, other = (start_bridge(config.replace('orders-1', f'orders-{part}')).ready() for part in (1, 1, 2))
    customers = [f'customer-{number}' for number in range(40)]
    for number in range(10):
        for customer in customers:
            bus.publish(json.dumps([customer, number]), exchange='amq.topic', key='order.created', customer=customer)
        if number == 4:
            assert first.drain() == 0
    api.answered.wait_for(400)
    assert spare.drain() == other.drain() == 0
    sent = [json.loads(request.body) for request in api.requests.items()]
    assert all([number for name, number in sent if name == customer] == list(range(10)) for customer in customers)
    by_bridge = [int(re.search(r'(\d+) events delivered', bridge.wait_log('BRIDGE-STOPPED').text)[1]) for bridge in (first, spare, other)]
    assert all(by_bridge) and sum(by_bridge) == 400


# --- docs/guides/webhook-inbox.md ----------------------------------------------------------------------

INBOX = 'docs/guides/webhook-inbox.md'
NGINX = """\
user root;
daemon off;
pid {folder}/nginx.pid;
error_log stderr notice;
events {{}}
http {{
    access_log off;
    client_body_temp_path {folder}/body;
    proxy_temp_path {folder}/proxy;
    fastcgi_temp_path {folder}/fastcgi;
    uwsgi_temp_path {folder}/uwsgi;
    scgi_temp_path {folder}/scgi;
    {inbox}
}}
"""


@pytest.fixture
def start_nginx():
    """A function that starts nginx, as the page has it, for these bridges; gives a function that sends a webhook to it."""
    servers = []

    def start(*ports):
        folder, port = process.make_folder(), process.free_port()
        authority = Certificates(folder)
        certificate, key = authority.server('hooks.example.com')
        inbox = re.search(r'^```nginx\n(.*?)^```$', (ROOT / INBOX).read_text(), re.MULTILINE | re.DOTALL)[1]
        for known, here in {'443': f'127.0.0.1:{port}', ':8090': f':{ports[0]}', ':8091': f':{ports[1]}', '/etc/ssl/hooks.crt': certificate,
                            '/etc/ssl/private/hooks.key': key}.items():
            assert known in inbox
            inbox = inbox.replace(known, here)
        with open(f'{folder}/nginx.conf', 'w', encoding='utf-8') as file:
            file.write(NGINX.format(folder=folder, inbox=inbox))
        servers.append(process.spawn(['nginx', '-p', folder, '-c', f'{folder}/nginx.conf'], stderr=process.subprocess.PIPE, text=True))
        log = Feed('log of nginx')
        process.follow(servers[-1].stderr, log.append)
        assert log.first(lambda line: line is None or 'start worker process ' in line, what='nginx to start'), log.items()
        tls = ssl.create_default_context(cafile=authority.ca)

        def send(path, body, **headers):
            connection = http.client.HTTPConnection('hooks.example.com')
            connection.sock = tls.wrap_socket(socket.create_connection(('127.0.0.1', port)), server_hostname='hooks.example.com')
            with contextlib.closing(connection):
                connection.request('POST', path, body, {name.replace('_', '-'): value for name, value in headers.items()})
                return connection.getresponse().status

        return send

    yield start
    for server in servers:
        process.end(server, process.signal.SIGTERM)


def sign(secret, *parts):
    return hmac.new(secret, b'.'.join(parts), 'sha256')


def test_no_webhook_is_refused_while_one_bridge_after_the_other_restarts(bus, api, start_bridge, start_nginx, tmp_path):
    for name in ('github', 'stripe', 'standard'):
        (tmp_path / name).write_text(f'whsec_{"c2VjcmV0" * 4}\n')
    secret = (tmp_path / 'github').read_bytes().strip()
    configs = [documented_config(f'{INBOX}#An inbox in production', bus.url(), api.url).replace('/etc/celadon', str(tmp_path)) for _ in range(2)]
    bridges = [start_bridge(config, services=False).ready() for config in configs]
    send = start_nginx(*(int(re.search(r'listen: "127.0.0.1:(\d+)', config)[1]) for config in configs))

    now, event = str(int(time.time())).encode(), b'{"id": "evt_1"}'
    assert send('/stripe', event, Stripe_Signature=f't={now.decode()},v1={sign(secret, now, event).hexdigest()}') == 202
    signature = base64.b64encode(sign(b'secret' * 4, b'msg_1', now, b'{}').digest()).decode()
    assert send('/standard', b'{}', webhook_id='msg_1', webhook_timestamp=now.decode(), webhook_signature=f'v1,{signature}') == 202
    assert send('/github', b'{}', X_Hub_Signature_256='sha256=00') == 401

    sent, stop, answers = itertools.count(), threading.Event(), Feed('answers')

    def send_on():
        while not stop.is_set():
            answers.append(send('/github', b'{}', X_Hub_Signature_256=f'sha256={sign(secret, b"{}").hexdigest()}', X_GitHub_Event='push',
                                X_GitHub_Delivery=f'id-{next(sent)}'))

    sender = threading.Thread(target=send_on)
    sender.start()
    for number in (0, 1, 0):
        assert bridges[number].drain() == 0
        bridges[number] = start_bridge(configs[number], services=False).ready()
        answers.wait_for(len(answers) + 1)  # or else one slow request could meet both bridges while each is down
    stop.set()
    sender.join()
    assert set(answers.items()) == {202}
    api.answered.wait_for_each({'evt_1', 'msg_1', *(f'id-{number}' for number in range(len(answers)))}, lambda request: request.key)
    assert {(request.path, request.headers.get('x-github-event')) for request in api.requests.items()} == {
        ('/hooks/github', 'push'), ('/hooks/stripe', None), ('/hooks/standard', None)}
    for bridge in bridges:
        assert bridge.drain() == 0
