# SPDX-License-Identifier: Apache-2.0
"""`declare: false` at the top: the bridge and its commands declare nothing, and lose no event over a missing queue."""

import collections
import copy

import pytest

from parts import USER, Admin, Client, Ledger, check_config, declared, entry_config, poll, process, run_program
from parts.definitions import add_powerless_user, import_definitions, printed_definitions
from parts.diagnosed import Report, count_broker_errors
from parts.ledger import DEAD
from parts.rabbitmq import PASSWORD

DELAY, DUE, DEAD_LETTERS, BACKLOG = 'celadon.park.delay.100ms', 'celadon.park.due', 'celadon.dead.orders', 'celadon.park.for.orders'
INBOUND = {'name': 'in', 'from': {'http': '/in'}, 'to': {'queue': 'inbox', 'quorum': True}}


class Site:
    """A source queue, a configuration, and its definitions. The API fails a `late` event once, and rejects a `bad` event."""

    def __init__(self, bus, api, *other_routes, is_administrator=False, **settings):
        self.bus, self.api, self.client = bus, api, Client(process.free_port())
        self.user, url = add_powerless_user(bus)
        route = {'name': 'orders', 'from': {'queue': 'orders'}, 'to': {'url': api.url}, 'hold_max': '0s', 'backoff': {'base': '400ms', 'cap': '400ms'},
                 'concurrency': 64, **settings}
        self.config = entry_config(bus.url() if is_administrator else url, route, INBOUND, *other_routes, port=self.client.port, declare=False,
                                   park={'ladder': ['100ms']}, admin={'listen': f'127.0.0.1:{process.free_port()}'})
        self.path = check_config(self.config)[2]
        self.definitions = printed_definitions(self.config, '--user', self.user)
        self.ledger = Ledger(bus, 'orders', DEAD_LETTERS, (DELAY, DUE, BACKLOG))
        self._attempts = collections.Counter()
        bus.bind_queue('orders', durable=True)
        api.respond = self._respond

    def _respond(self, request):
        self._attempts[request.key] += 1
        return 422 if b'bad' in request.body else 500 if b'late' in request.body and self._attempts[request.key] == 1 else 200

    def item(self, section, name):
        return next(item for item in self.definitions[section] if item.get('name', item.get('source')) == name)

    def import_all(self):
        import_definitions(self.bus, self.definitions)

    def import_without(self, section, name):
        definitions = copy.deepcopy(self.definitions)
        for key in section, 'bindings':
            definitions[key] = [item for item in definitions[key] if item.get('name', item.get('source')) != name]
        import_definitions(self.bus, definitions)

    def publish(self):
        """Publish events of each kind. Returns the ids of the events that the API will accept."""
        self.ledger.publish(2, name='bad', end=DEAD)
        return self.ledger.publish(3, name='late') + self.ledger.publish(5)

    def wait_delivered(self, ids):
        poll(lambda: set(ids) <= {request.key for request in self.api.requests.items() if request.status == 200}, 'the deliveries')

    def doctor(self):
        return Report('bridge', 'doctor', self.path, '--management', self.bus.broker.start_management().replace('//', f'//{USER}:{PASSWORD}@'))


@pytest.mark.long
def test_retries_dead_letters_and_commands_work_without_one_denial(bus, api, start_bridge):
    ordered = {'name': 'ordered', 'from': {'queue': 'inbox'}, 'to': {'url': api.url}, 'order': 'queue'}
    site = Site(bus, api, ordered, isolation_key='{json:/message_id}', dead_letter={'copy': 'alerts'})
    assert site.definitions['permissions'][0]['configure'] == '^$'
    site.import_all()
    bridge = start_bridge(site.config).ready()

    site.wait_delivered([*site.publish(), site.client.send('/in')[1]['id']])
    assert len(bus.take('alerts', 2)) == 2
    assert 'bad-1' in run_program('bridge', 'dead-letters', 'list', site.path, '--json').stdout
    assert 'a dead letter' in run_program('bridge', 'where', site.path, 'bad-2').stdout
    api.respond = lambda request: 200
    assert run_program('bridge', 'replay', site.path).returncode == 0
    site.wait_delivered(['bad-1', 'bad-2'])
    assert run_program('bridge', 'send', site.path, '{}', '--route', 'orders').returncode == 0
    report = Report('bridge', 'check', '--online', site.path)

    assert not report.wrong and 'match the definitions' in report.unseen
    assert bridge.drain() == 0 and bridge.times_parked() >= 3
    assert not [line for line in bridge.log.items() if line.level == 'ERROR']
    count_broker_errors(bus, '')  # waits for the broker's log
    assert f"refused for user '{site.user}'" not in bus.broker.log()


@pytest.mark.long
def test_nothing_is_declared_even_with_all_permissions(bus, api, start_bridge):
    site = Site(bus, api, is_administrator=True, isolation_key='{json:/message_id}', dead_letter={'copy': 'alerts'})
    before = declared(bus)
    bridge = start_bridge(site.config).ready()
    site.publish()
    bridge.wait_log('BRIDGE-DEAD-LETTER-FAILED')
    bridge.wait_log('BRIDGE-PARK-FAILED')

    status, problem = site.client.send('/in')[:2]
    assert (status, problem['code']) == (503, 'no_queue') and 'celadon bridge definitions' in problem['detail']
    assert 'remove --declare' in run_program('bridge', 'send', site.path, '{}', '--route', 'orders', '--declare').stderr
    wrong = Report('bridge', 'check', '--online', site.path).wrong
    assert all(f'{section[:-1]} "{item["name"]}" is missing' in wrong for section in ('queues', 'exchanges') for item in site.definitions[section])
    Admin(bridge).wait_for_note('4 more queues or exchanges are missing')
    assert declared(bus) == before
    assert bridge.drain() == 0


@pytest.mark.parametrize('subcommand', ['summary', 'list'])
def test_a_missing_dead_letter_queue_is_an_error_only_if_the_bridge_cannot_declare_it(bus, api, subcommand):
    site = Site(bus, api)
    site.import_without('queues', DEAD_LETTERS)

    done = run_program('bridge', 'dead-letters', subcommand, site.path)
    assert done.returncode == 1 and f'queue {DEAD_LETTERS} is missing' in done.stderr
    done = run_program('bridge', 'dead-letters', subcommand, check_config(site.config.replace('declare: false', 'declare: true'))[2])
    assert done.returncode == 0 and 'missing' not in done.stderr


@pytest.mark.long
@pytest.mark.usefixtures('quick_dead_lettering')
@pytest.mark.parametrize('kind, name, log_id', [
    ('queue', DELAY, 'BRIDGE-PARK-FAILED'), ('exchange', DELAY, 'BRIDGE-PARK-FAILED'), ('queue', DUE, 'BRIDGE-ROUTE-FAILING'),
    ('exchange', DUE, 'BRIDGE-ROUTE-FAILING'), ('queue', DEAD_LETTERS, 'BRIDGE-DEAD-LETTER-FAILED'), ('queue', BACKLOG, 'BRIDGE-PARK-FAILED'),
    ('queue', 'results', 'BRIDGE-RESPONSE-FAILED')])
def test_a_missing_queue_is_named_and_its_events_survive_a_crash(bus, api, start_bridge, kind, name, log_id):
    sharer = {'name': 'sharer', 'from': {'queue': 'orders'}, 'match': {'event_type': 'none'}, 'to': {'url': api.url}}
    source = {'queue': 'orders', **({'reply': {'queue': name}} if name == 'results' else {})}
    site = Site(bus, api, *[sharer] * (name == BACKLOG), **{'from': source})
    site.import_without(f'{kind}s', name)
    text = f'{kind} {name} is missing'

    with site.ledger.incident('a missing queue, and kill -9', 20):
        crashing = start_bridge(site.config).ready()
        ids = site.publish()
        crashing.wait_log(log_id)
        crashing.kill()
        bridge = start_bridge(site.config).ready()
        ids += site.publish()
        bridge.wait_log(log_id)
        admin = Admin(bridge)
        admin.wait_for_note(text)
        assert text in run_program('top', site.path, '--once').stdout
        assert admin.ask('/readyz').status == 200 and site.client.send('/in')[0] == 202

        site.import_all()
        site.wait_delivered(ids)
        site.ledger.wait_for_letters()
        admin.wait_for_note('missing', present=False)
        poll(lambda: bus.queue('orders')[:2] == (0, 0), 'the last acknowledgements')
        assert bridge.drain() == 0
    site.ledger.balance(api.requests.items())
    assert [text in line.text for line in bridge.lines('BRIDGE-QUEUE-MISSING')] == [True]
    assert len(bridge.lines('BRIDGE-QUEUE-FOUND')) == 1
    if name == 'results':
        assert {message.properties['correlation_id'] for message in bus.empty(name)} == set(ids)


def test_the_bridge_binds_its_delay_queues(bus, api, start_bridge):
    site = Site(bus, api)
    import_definitions(bus, {**site.definitions, 'bindings': []})
    start_bridge(site.config).ready()

    site.wait_delivered(site.publish())


@pytest.mark.long
def test_a_running_bridge_restores_a_binding_and_notices_deleted_queues(bus, api, start_bridge):
    site = Site(bus, api)
    site.import_without('queues', DEAD_LETTERS)
    bridge = start_bridge(site.config).ready()
    admin = Admin(bridge)
    admin.wait_for_note(DEAD_LETTERS)  # the first poll is over

    with bus.broker.events('binding.created') as wait_for_binding, bus.channel() as channel:
        channel.queue_unbind(DUE, DUE, '#')
        channel.queue_delete('inbox')
        channel.queue_delete('orders')
        wait_for_binding(DUE)
    admin.wait_for_note('queue inbox is missing')
    admin.wait_for_note("the queue's owner")
    assert admin.ask('/readyz').status == 200
    bridge.reload(site.config.replace('queue: inbox', 'queue: renamed'))
    admin.wait_for_note('queue inbox', present=False)


@pytest.mark.long
def test_doctor_accepts_the_definitions_and_existing_classic_queues(bus, api):
    site = Site(bus, api, isolation_key='{json:/tenant}')
    for name in DEAD_LETTERS, BACKLOG:
        bus.bind_queue(name, keys=(), durable=True)
    site.item('queues', DELAY)['arguments']['x-quorum-initial-group-size'] = 1
    site.import_all()

    report = site.doctor()
    assert not report.wrong and 'match the definitions' in report.fine


@pytest.mark.parametrize('section, name, member, value, gravity, words', [
    ('queues', DELAY, 'x-dead-letter-exchange', None, 'wrong', f'x-dead-letter-exchange is not set, but is "{DUE}"'),
    ('queues', DELAY, 'x-message-ttl', 5, 'wrong', 'x-message-ttl is 5, but is 100'),
    ('queues', DELAY, 'x-message-ttl', None, 'wrong', 'x-message-ttl is not set'),
    ('queues', DUE, 'x-dead-letter-strategy', None, 'wrong', 'x-dead-letter-strategy is not set'),
    ('queues', DELAY, 'x-dead-letter-routing-key', 'other', 'risk', 'x-dead-letter-routing-key is "other", but is not set'),
    ('queues', DELAY, 'arguments', {}, 'wrong', 'x-queue-type is "classic"'),
    ('queues', 'inbox', 'arguments', {}, 'risk', 'x-queue-type is "classic"'),
    ('queues', DEAD_LETTERS, 'x-delivery-limit', 3, 'risk', 'x-delivery-limit is 3'),
    ('exchanges', DUE, 'type', 'direct', 'wrong', 'durable topic exchange'),
    ('exchanges', DUE, 'auto_delete', True, 'wrong', 'durable topic exchange'),
    ('bindings', DUE, 'destination', 'orders', 'risk', 'is also bound to "orders"'),
    ('bindings', DUE, 'routing_key', 'orders', 'risk', 'is not bound')])
def test_doctor_reports_each_difference_from_the_definitions(bus, api, section, name, member, value, gravity, words):
    site = Site(bus, api)
    item = site.item(section, name)
    changed = item['arguments'] if member.startswith('x-') else item
    changed[member] = value
    if value is None:
        del changed[member]
    site.import_all()

    report = site.doctor()
    assert [line for line in getattr(report, gravity).splitlines() if f'"{name}"' in line and words in line], report.problems
    assert 'match the definitions' not in report.fine


@pytest.mark.parametrize('pattern, denied', [(r'^(amq\.default|inbox)$', DUE), (r'^(celadon\..*|inbox)$', "the bridge's queues")])
def test_check_online_reports_a_missing_write_permission(bus, api, pattern, denied):
    site = Site(bus, api)
    site.definitions['permissions'][0]['write'] = pattern
    site.import_all()

    assert denied in Report('bridge', 'check', '--online', site.path).wrong


def test_check_refuses_the_routes_that_need_declarations():
    def check(side, settings):
        route = {'name': 'a', 'from': {'http': '/a'}, 'to': {'url': 'https://api.example.com/'}, side: settings}
        return check_config(entry_config('rabbit://host/', route, declare=False))[:2]

    for side, settings, remedy in [('from', {'binding': {'exchange': 'x', 'queue': 'q'}}, 'from: {queue: NAME}'),
                                   ('from', {'notifications': {'pool': 'p'}}, 'from: {queue: NAME}'),
                                   ('from', {'rpc': {'topic': 't', 'server': 's'}}, 'move the route'),
                                   ('to', {'notifications': {'event_type': 'e'}}, 'to: {exchange: NAME}'),
                                   ('to', {'rpc': {'topic': 't', 'method': 'm'}}, 'move the route'),
                                   ('to', {'reply': True, 'queue': 'q'}, 'remove "reply"'),
                                   ('to', {'declare': True, 'queue': 'q'}, 'remove the route\'s "declare"')]:
        status, printed = check(side, settings)
        assert status == 78 and f'"{side}.{next(iter(settings))}"' in printed and remedy in printed
    for side, settings in ('from', {'queue': 'q', 'reply': True}), ('to', {'exchange': 'x', 'reply': False}), ('to', {'queue': 'q', 'declare': False}):
        assert check(side, settings)[0] == 0
