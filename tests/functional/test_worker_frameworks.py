# SPDX-License-Identifier: Apache-2.0
"""`celadon worker` and Bus.worker() with real Flask, Django and Sentry. `make test-pip` runs these tests again with PyPI's libraries.

Each ledger is a table in PostgreSQL. Orders arrive while the worker is stopped, killed, and cut off from the database."""

import json
import re
import signal
import sys
import textwrap

import pytest
import sentry_sdk

from parts import FileBus, poll
from parts.example import wait_for_consumers
from parts.worker_command import Application
from test_frameworks import PAGE, sentry  # noqa: F401, a fixture
from test_python_postgres import cursor, server  # noqa: F401, fixtures

pytestmark = pytest.mark.long
ROUND = 50  # orders between two interruptions
CONCURRENCY = 4
NEW_TABLE = 'DROP TABLE IF EXISTS booking; CREATE TABLE booking (id serial PRIMARY KEY, number int, attempt int)'
SENTRY_VERSION = int(sentry_sdk.VERSION.partition('.')[0])


def publish(bus, numbers):
    bus.publish(*(json.dumps(number).encode() for number in numbers), exchange='', key='orders')


def check_ledger(application, bus, cursor, *arguments):  # noqa: F811
    """Each tenth order fails its first attempt after its INSERT. Returns the last worker."""
    cursor.execute(NEW_TABLE)
    arguments += '--queue', 'orders', '--quorum'

    def wait_for_orders(count):
        def has_them():
            cursor.execute('SELECT count(DISTINCT number) FROM booking')
            return cursor.fetchone()[0] >= count

        poll(has_them, f'{count} orders')

    for first, interrupt in (0, lambda worker: worker.stop()), (ROUND, lambda worker: worker.kill()):
        with application.start(*arguments) as worker:
            publish(bus, range(first, first + ROUND))
            wait_for_orders(first + ROUND // 3)
            assert not interrupt(worker)
        wait_for_consumers(bus, 'orders', 0)
    with application.start(*arguments) as worker:
        publish(bus, range(2 * ROUND, 3 * ROUND))
        wait_for_orders(2 * ROUND)
        cursor.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'shop' AND datname IS NOT NULL AND pid <> pg_backend_pid()")
        publish(bus, range(3 * ROUND, 4 * ROUND))
        wait_for_orders(4 * ROUND)
        assert worker.stop() == 0
    cursor.execute('SELECT number, attempt FROM booking')
    rows = cursor.fetchall()
    assert {number for number, _ in rows} == set(range(4 * ROUND))
    assert [number for number, attempt in rows if number % 10 == 0 and attempt == 1] == [], 'a failed attempt was committed'
    assert len(rows) <= 4 * ROUND + 3 * CONCURRENCY, 'only the kill and the lost connections may repeat an order'
    assert not bus.queue('orders.dead').ready
    return worker


def check_each_line_appears_once(worker):
    """A line names its call, because a kill can leave two copies of an order with the same attempt number."""
    calls = re.findall(r'booked order \d+ in call (\S+)', '\n'.join(worker.log.items()))
    assert len(calls) == len(set(calls)) >= 2 * ROUND


OWN_PROGRAM = '''
import asyncio, celadon.aio

def work(handler, payloads, **options):
    async def main():
        async with celadon.aio.connect('memory://') as bus, bus.worker(handler, queue='orders', max_attempts=1, **options) as worker:
            for payload in payloads:
                await bus.publish('orders', payload)
            while worker.stats().handled + worker.stats().dead_lettered < len(payloads):
                await asyncio.sleep(0.01)
        print(worker.stats().handled, worker.stats().dead_lettered)

    asyncio.run(main())
'''


def run_own_program(application, source, **variables):
    """`source` calls work(). Returns the numbers of handled events and of dead letters."""
    done = application.run(sys.executable, '-c', OWN_PROGRAM + textwrap.dedent(source), **variables)
    assert done.returncode == 0, done.stderr
    print(done.stderr)
    return tuple(map(int, done.stdout.split()))


# --- Flask -------------------------------------------------------------------------------------

FLASK = '''
    import asyncio, os, time, uuid
    import celadon.aio, flask, flask_sqlalchemy

    app = flask.Flask('shop')
    app.config['SQLALCHEMY_DATABASE_URI'] = 'postgresql+psycopg2://shop@/postgres?host=%(host)s'
    db = flask_sqlalchemy.SQLAlchemy(app)
    app.logger.warning('the application is loaded')

    class Booking(db.Model):
        id = db.Column(db.Integer, primary_key=True)
        number = db.Column(db.Integer)
        attempt = db.Column(db.Integer)

    def begin(event):
        assert 'order' not in flask.g
        flask.g.order = event.payload
        db.session.add(Booking(number=event.payload, attempt=event.attempt))
        db.session.flush()

    def end(event):
        if event.payload %% 10 == 0 and event.attempt == 1:
            raise ConnectionError('the API is busy')
        app.logger.info('booked order %%d in call %%s', event.payload, uuid.uuid4())
        db.session.commit()

    def handle(event):
        begin(event)
        time.sleep(0.02)
        end(event)

    async def handle_async(event):
        assert not flask.has_app_context()
        with app.app_context():
            begin(event)
            await asyncio.sleep(0.02)
            end(event)'''
PUSHED = '''
    import shop
    from shop import handle, handle_async
    shop.app.app_context().push()'''


@pytest.mark.parametrize('target', ['shop:handle', 'pushed:handle', 'pushed:handle_async', 'shop:handle --processes'])
def test_flask_stores_each_order_and_no_failed_attempt(bus, tmp_path, server, cursor, target):  # noqa: F811
    worker = check_ledger(Application(tmp_path, bus.url(), shop=FLASK % server, pushed=PUSHED), bus, cursor, *target.split())
    assert re.search('isolated frameworks: .*Flask', worker.wait_for('WORKER-STARTING')) and not worker.count('WORKER-NO-FLASK-APP')
    check_each_line_appears_once(worker)


def test_a_failed_teardown_of_flask_is_retried(tmp_path):
    bus = FileBus(tmp_path / 'bus.db')
    application = Application(tmp_path, bus.url(), shop='''
        import flask
        app = flask.Flask('shop')

        @app.teardown_appcontext
        def commit(error):
            if flask.g.attempt == 1:
                raise ConnectionError('the commit has failed')
            app.logger.info('committed')

        def handle(event):
            flask.g.attempt = event.attempt''')
    with application.start('shop:handle', '--queue', 'orders') as worker:
        publish(bus, [1])
        worker.wait_for('committed')


def test_flask_without_an_application_is_reported(tmp_path):
    application = Application(tmp_path, 'memory://', shop="import flask\napp = 'a package'\ndef handle(event): pass")
    with application.start('shop:handle', '--queue', 'orders') as worker:
        assert 'module shop has no application' in worker.wait_for('WORKER-NO-FLASK-APP')


@pytest.mark.parametrize('handler', ['in_thread', 'in_task'])
def test_in_a_program_a_rollback_spares_the_rows_of_other_attempts_and_the_starts_g_stays(tmp_path, server, cursor, handler):  # noqa: F811
    cursor.execute(NEW_TABLE)
    stats = run_own_program(Application(tmp_path, '', shop=FLASK % server), f'''
        import flask, threading
        from shop import Booking, app, db
        added, rolled_back, torn_down = threading.Barrier(2), threading.Event(), []
        app.teardown_appcontext(lambda error: torn_down.append(flask.g.pop('client', None)))

        def begin(event):
            assert flask.g.client == 'of the start'
            db.session.add(Booking(number=event.payload))

        def wait(event):
            added.wait()
            if event.payload == 1:
                rolled_back.wait()

        def end(event):
            if event.payload == 2:
                db.session.rollback()
                rolled_back.set()
                raise ConnectionError('the API is busy')
            db.session.commit()

        def in_thread(event):
            begin(event), wait(event), end(event)

        async def in_task(event):
            begin(event), await asyncio.to_thread(wait, event), end(event)

        with app.app_context():
            flask.g.client = 'of the start'
            work({handler}, [1, 2])
            assert torn_down == [None, None]''')
    cursor.execute('SELECT number FROM booking')
    assert (stats, cursor.fetchall()) == ((1, 1), [(1,)])


# --- Django ------------------------------------------------------------------------------------

SETTINGS = '''
    SECRET_KEY = 'test'
    DATABASES = {'default': {'ENGINE': 'django.db.backends.postgresql', 'HOST': %(host)r, 'USER': 'shop', 'NAME': 'postgres', 'CONN_MAX_AGE': None}}
    CACHES = {'default': {'BACKEND': 'cache_backend.Cache'}}
    LOGGING = {'version': 1, 'handlers': {'console': {'class': 'logging.StreamHandler'}}, 'loggers': {'shop': {'handlers': ['console']}}}'''
CACHE_BACKEND = '''
    import logging
    from django.core.cache.backends.locmem import LocMemCache

    class Cache(LocMemCache):
        user = None  # the attempt that has this connection

        def close(self, **options):
            logging.info('closed the cache of %s', self.user)
            self.user = None'''
DJANGO = '''
    import asyncio, contextlib, logging, time, uuid
    from asgiref.sync import sync_to_async
    from django.core.cache import cache
    from django.db import DatabaseError, IntegrityError, connection, models, transaction

    cache.user = 'the import'

    class Booking(models.Model):
        id = models.AutoField(primary_key=True)
        number = models.IntegerField()
        attempt = models.IntegerField()

        class Meta:
            app_label, db_table = 'shop', 'booking'

    def handle(event):
        if cache.user:
            logging.error('shared cache of %s', cache.user)
        cache.user = event.payload
        Booking.objects.create(number=event.payload, attempt=event.attempt)
        time.sleep(0.02)
        if event.payload % 10 == 0 and event.attempt == 1:
            raise ConnectionError('the API is busy')
        logging.getLogger('shop').info('booked order %d in call %s', event.payload, uuid.uuid4())

    async def handle_async(event):
        await sync_to_async(transaction.atomic(handle))(event)

    def catch_duplicate(event):  # without a savepoint, the caught error rolls the attempt back
        handle(event)
        if event.payload % 10 == 5:
            with contextlib.suppress(IntegrityError), transaction.atomic(savepoint=event.attempt > 1):
                Booking.objects.create(id=Booking.objects.filter(number=event.payload).first().id)

    def catch_failed_read(event):  # Django does not note this error
        handle(event)
        with contextlib.suppress(DatabaseError), transaction.atomic() if event.attempt > 1 else contextlib.nullcontext():
            Booking.objects.filter(number=models.F('number') / 0).count()

    decorated = transaction.atomic(catch_duplicate)

    def lose_connection(event):
        with connection.cursor() as cursor:
            cursor.execute('SELECT pg_terminate_backend(pg_backend_pid())' if event.attempt == 1 else 'SELECT 1')
        logging.info('reconnected')

    async def hang_or_handle(event):
        if event.payload == 'hang':
            logging.info('hanging')
            await sync_to_async(lambda: connection.cursor().execute('SELECT pg_advisory_lock(1)'))()
        else:
            await handle_async(event)'''


def django_application(folder, url, server):  # noqa: F811
    atomic = re.search(r'^def atomic.*\n(?: .*\n)+', PAGE, re.MULTILINE)[0]
    application = Application(folder, url, settings=SETTINGS % server, cache_backend=CACHE_BACKEND, shop=f'{textwrap.dedent(DJANGO)}\n{atomic}')
    application.environment['DJANGO_SETTINGS_MODULE'] = 'settings'
    return application


@pytest.mark.parametrize('arguments', ['shop:catch_duplicate --around shop:atomic', 'shop:handle_async',
                                       'shop:catch_duplicate --around shop:atomic --processes'])
def test_django_stores_each_order_and_no_failed_attempt(bus, tmp_path, server, cursor, arguments):  # noqa: F811
    worker = check_ledger(django_application(tmp_path, bus.url(), server), bus, cursor, *arguments.split())
    assert re.search('isolated frameworks: .*Django', worker.wait_for('WORKER-STARTING'))
    own = worker.count('shared cache of the import') if '--processes' in arguments else 0  # each child has its own copy
    assert worker.count(f'closed the cache of {4 * ROUND - 1}') and worker.count('shared cache') == own
    check_each_line_appears_once(worker)


def test_a_timeout_in_a_query_of_psycopg2_kills_the_child_and_rolls_its_transaction_back(tmp_path, server, cursor):  # noqa: F811
    """psycopg2 runs no signal handler during a query."""
    bus = FileBus(tmp_path / 'bus.db')
    application = django_application(tmp_path, bus.url(), server)
    (tmp_path / 'late.py').write_text(textwrap.dedent('''
        from celadon._children import children
        from shop import Booking, atomic, connection, logging
        children.GRACE_S = 0.2

        def handle(event):
            Booking.objects.create(number=event.payload, attempt=event.attempt)
            if event.attempt == 1:
                connection.cursor().execute('SELECT pg_advisory_xact_lock(1)')'''))
    cursor.execute(f'{NEW_TABLE}; SELECT pg_advisory_lock(1)')
    with application.start('late:handle', '--queue', 'orders', '--processes', '--around', 'late:atomic', '--timeout', '1') as worker:
        publish(bus, [1])
        assert 'timeout of 1 s' in worker.wait_for('WORKER-RETRY')
        cursor.execute('SELECT pg_advisory_unlock(1)')
        poll(lambda: cursor.execute('SELECT attempt FROM booking') or cursor.rowcount, 'the retry')
    assert (1,) not in cursor.fetchall()


@pytest.mark.parametrize('target', ['shop:catch_duplicate', 'shop:catch_failed_read'])
def test_a_silent_rollback_of_django_is_retried(tmp_path, server, cursor, target):  # noqa: F811
    bus = FileBus(tmp_path / 'bus.db')
    cursor.execute(NEW_TABLE)
    with django_application(tmp_path, bus.url(), server).start(target, '--queue', 'orders', '--around', 'shop:atomic') as worker:
        publish(bus, [5])
        worker.wait_for('Django will roll back')
        poll(lambda: cursor.execute('SELECT number, attempt FROM booking') or cursor.fetchall() == [(5, 2)], 'the second attempt')


def test_a_silent_rollback_of_django_also_fails_the_attempt_in_a_program(tmp_path, server, cursor):  # noqa: F811
    cursor.execute(NEW_TABLE)
    assert run_own_program(django_application(tmp_path, '', server), '''
        import django
        django.setup()
        import shop
        work(shop.catch_duplicate, [5, 6], around=[shop.atomic])''') == (1, 1)
    cursor.execute('SELECT number FROM booking')
    assert cursor.fetchall() == [(6,)]


def test_in_a_program_attempts_get_their_own_caches_and_the_programs_variables(tmp_path, server):  # noqa: F811
    assert run_own_program(django_application(tmp_path, '', server), '''
        import contextvars, django, threading
        django.setup()
        from django.core.cache import caches
        clients, both, tenant = [caches['default']], threading.Barrier(2), contextvars.ContextVar('tenant')

        def handle(event):
            clients.append(caches['default'])
            both.wait()
            assert tenant.get() == 'north'

        tenant.set('north')
        work(handle, [1, 2])
        assert len(set(map(id, clients))) == 3 and caches['default'] is clients[0]''') == (2, 0)


def test_in_a_program_coroutines_keep_the_one_thread_and_connection_of_the_orm(tmp_path, server):  # noqa: F811
    assert run_own_program(django_application(tmp_path, '', server), '''
        import asgiref.sync, django, django.db
        django.setup()
        backends = set()

        @asgiref.sync.sync_to_async
        def query():
            with django.db.connection.cursor() as cursor:
                cursor.execute('SELECT pg_backend_pid()')
                backends.add(cursor.fetchone())

        async def handle(event):
            await query()
            assert event.payload != 3

        work(handle, range(12))
        assert len(backends) == 1''') == (11, 1)


def test_djangos_decorator_loses_an_order_as_the_manual_warns(tmp_path, server, cursor):  # noqa: F811
    bus = FileBus(tmp_path / 'bus.db')
    cursor.execute(NEW_TABLE)
    with django_application(tmp_path, bus.url(), server).start('shop:decorated', '--queue', 'orders', '--concurrency', '1') as worker:
        publish(bus, [5, 6])
        worker.wait_for('booked order 6')
        assert worker.stop() == 0 and not worker.count('WORKER-RETRY')
    cursor.execute('SELECT number FROM booking')
    assert cursor.fetchall() == [(6,)] and not bus.queue('orders').ready


@pytest.mark.parametrize('prefix, link', [('/shop', '/shop/orders'), (None, '/orders')])
def test_each_kind_of_handler_gets_djangos_prefix_and_needs_no_valid_cache(tmp_path, prefix, link):
    bus = FileBus(tmp_path / 'bus.db')
    settings = f"SECRET_KEY = 'test'\nROOT_URLCONF = 'shop'\nFORCE_SCRIPT_NAME = {prefix!r}\nCACHES = {{'default': {{'BACKEND': 'unused.Cache'}}}}"
    application = Application(tmp_path, bus.url(), settings=settings, shop='''
        import logging
        from asgiref.sync import sync_to_async
        from django.urls import path, reverse
        urlpatterns = [path('orders', print, name='orders')]

        def in_thread(event):
            logging.info('link %s', reverse('orders'))

        async def in_task(event):
            in_thread(event)

        async def in_djangos_thread(event):
            await sync_to_async(in_thread)(event)

        async def workers(bus):
            yield [bus.worker(handler, queue=handler.__name__) for handler in (in_thread, in_task, in_djangos_thread)]''')
    for queue in 'in_thread', 'in_task', 'in_djangos_thread':
        bus.publish(b'1', exchange='', key=queue)
    with application.start('shop:workers', DJANGO_SETTINGS_MODULE='settings') as worker:
        poll(lambda: worker.count('INFO link') >= 3, 'three links')
        assert worker.stop() == 0 and worker.count(f'INFO link {link}') == 3 and not worker.count('Traceback')


def test_a_thread_of_django_replaces_its_lost_connection(tmp_path, server):  # noqa: F811
    bus = FileBus(tmp_path / 'bus.db')
    with django_application(tmp_path, bus.url(), server).start('shop:lose_connection', '--queue', 'orders', '--concurrency', '1') as worker:
        publish(bus, [1])
        worker.wait_for('reconnected')


def test_a_hanging_query_of_a_coroutine_delays_no_other_event_and_connections_are_closed(tmp_path, server, cursor):  # noqa: F811
    def count(query):
        cursor.execute(f'SELECT count(*) FROM {query}')
        return cursor.fetchone()[0]

    bus = FileBus(tmp_path / 'bus.db')
    cursor.execute(f'{NEW_TABLE}; SELECT pg_advisory_lock(1)')
    with django_application(tmp_path, bus.url(), server).start('shop:hang_or_handle', '--queue', 'orders', '--timeout', '10m') as worker:
        publish(bus, ['hang'])
        worker.wait_for('hanging')
        publish(bus, range(1, 10))
        poll(lambda: count('booking') == 9, 'the other orders')
        cursor.execute('SELECT pg_advisory_unlock(1)')
        poll(lambda: count("pg_stat_activity WHERE backend_type = 'client backend'") == 1, 'the closed connections')


def test_a_query_that_outlasts_its_timeout_is_reported_and_its_event_is_requeued_at_a_stop(tmp_path, server, cursor):  # noqa: F811
    bus = FileBus(tmp_path / 'bus.db')
    cursor.execute('SELECT pg_advisory_lock(1)')
    with django_application(tmp_path, bus.url(), server).start('shop:hang_or_handle', '--queue', 'orders', '--timeout', '2', '--no-retry-queue') as worker:
        publish(bus, ['hang'])
        worker.wait_for('set a statement_timeout')
        worker.send_signal(signal.SIGTERM)
        worker.wait_for('WORKER-STOPPING')
        cursor.execute('SELECT pg_advisory_unlock(1)')
        assert worker.wait_exit() == 0
    assert bus.queue('orders').ready == 1


# --- Sentry ------------------------------------------------------------------------------------

SENTRY = '''
    import asyncio, logging, os, threading
    import celadon, sentry_sdk
    from sentry_sdk.integrations.logging import LoggingIntegration

    options = {} if 'DEFAULTS' in os.environ else {'integrations': [LoggingIntegration(event_level=logging.ERROR)]}
    sentry_sdk.init(**options, shutdown_timeout=60, auto_enabling_integrations=False)
    sentry_sdk.set_tag('service', 'shop')
    logging.getLogger('shop').warning('a line of the import')
    barrier = threading.Barrier(4)

    def begin(event):
        sentry_sdk.set_user({'id': str(event.payload)})
        sentry_sdk.set_tag(f'order_{event.payload}', 'yes')

    def fail(event):  # the worker reports each kind of error once
        raise type(f'Error{event.payload}', (Exception,), {})()

    def handle(event):
        begin(event)
        barrier.wait()
        fail(event)

    def handle_in_child(event):
        begin(event)
        fail(event)

    async def handle_async(event):
        begin(event)
        await asyncio.to_thread(barrier.wait)
        fail(event)

    def reject(event):
        raise celadon.Reject(f'order {event.payload} was moved to queue other.dead: 100%s')

    async def workers(bus):
        yield [bus.worker(reject, queue=queue) for queue in ('orders', '100% mails')]'''


@pytest.mark.parametrize('target', ['shop:handle', 'shop:handle_async', 'shop:handle_in_child --processes'])
def test_each_report_to_sentry_has_only_its_own_user_tags_and_trace(tmp_path, sentry, target):  # noqa: F811
    (dsn, documents), bus = sentry, FileBus(tmp_path / 'bus.db')
    application = Application(tmp_path, bus.url(), shop=SENTRY)
    with application.start(*target.split(), '--queue', 'orders', '--max-attempts', '1', SENTRY_DSN=dsn, no_proxy='127.0.0.1') as worker:
        publish(bus, range(8))
        poll(lambda: worker.count('NOTIFICATION-DEAD-LETTER') == 8, 'eight dead letters')
        assert worker.stop() == 0 and not worker.count('WORKER-SENTRY-SILENT')
    reports = {report['exception']['values'][-1]['type']: (report['user'], report['tags']) for report in documents if 'exception' in report}
    assert reports == {f'Error{number}': ({'id': str(number)}, {'service': 'shop', f'order_{number}': 'yes'}) for number in range(8)}
    if hasattr(sentry_sdk, 'continue_trace'):  # an older SDK 1 gives an error no trace
        assert len({report['contexts']['trace']['trace_id'] for report in documents if 'exception' in report}) == 8


@pytest.mark.parametrize('handler', ['handle', 'handle_async'])
def test_in_a_program_each_report_to_sentry_has_its_own_user(tmp_path, sentry, handler):  # noqa: F811
    dsn, documents = sentry
    source = f'import shop\nwork(shop.{handler}, range(4))'
    assert run_own_program(Application(tmp_path, '', shop=SENTRY), source, SENTRY_DSN=dsn, no_proxy='127.0.0.1') == (0, 4)
    users = {report['exception']['values'][-1]['type']: report['user']['id'] for report in documents if 'exception' in report}
    assert users == {f'Error{number}': str(number) for number in range(4)}


def test_a_program_whose_tests_mock_the_frameworks_gets_no_scope(tmp_path):
    assert run_own_program(Application(tmp_path, ''), '''
        import sys, unittest.mock
        sys.modules.update(dict.fromkeys(['sentry_sdk', 'flask', 'django.db', 'django.core.cache'], unittest.mock.Mock()))
        work(lambda event: None, [1])''') == (1, 0)


def test_sentry_groups_dead_letters_by_their_queue(tmp_path, sentry):  # noqa: F811
    (dsn, documents), bus, queues = sentry, FileBus(tmp_path / 'bus.db'), ['orders', '100% mails']
    for queue in queues:
        bus.publish(b'1', b'2', exchange='', key=queue)
    with Application(tmp_path, bus.url(), shop=SENTRY).start('shop:workers', SENTRY_DSN=dsn, no_proxy='127.0.0.1') as worker:
        poll(lambda: worker.count('NOTIFICATION-DEAD-LETTER') == 4, 'four dead letters')
        assert worker.stop() == 0
    assert worker.count('was moved to queue 100% mails.dead: order 2 was moved to queue other.dead: 100%s') == 1
    formats = [report['logentry']['message'] for report in documents if 'logentry' in report]
    assert sorted(formats) == sorted(f'NOTIFICATION-DEAD-LETTER %s was moved to queue {queue.replace("%", "%%")}.dead: %s' for queue in 2 * queues)


def test_the_log_says_whether_sentrys_defaults_report_no_failure(tmp_path, sentry):  # noqa: F811
    (dsn, documents), bus = sentry, FileBus(tmp_path / 'bus.db')
    application = Application(tmp_path, bus.url(), shop=SENTRY)
    with application.start('shop:fail', '--queue', 'orders', '--max-attempts', '1', SENTRY_DSN=dsn, no_proxy='127.0.0.1', DEFAULTS='1') as worker:
        publish(bus, [1])
        worker.wait_for('NOTIFICATION-DEAD-LETTER')
        assert worker.stop() == 0
    is_silent = not any('exception' in document for document in documents)
    assert worker.count('WORKER-SENTRY-SILENT') == is_silent == (SENTRY_VERSION >= 3)
    with application.start('shop:fail', '--queue', 'orders', DEFAULTS='1') as worker:
        assert not worker.count('WORKER-SENTRY-SILENT'), 'without a DSN, Sentry is off'
