# SPDX-License-Identifier: Apache-2.0
"""A running `celadon worker`: its handlers, its log, its probes and its stop."""

import contextlib
import http.client
import json
import os
import re
import signal
import socket
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from parts import PATIENCE_S, FileBus, on_both_buses, poll, process, program
from parts.worker_command import Application

pytest.importorskip('celadon', reason='built without the headers of Python')

JOBS = '''
    import asyncio, contextvars, decimal, functools, logging, os, time
    import celadon

    SESSION = contextvars.ContextVar('session', default='none')
    SESSION.set('of the import')
    decimal.getcontext().rounding = decimal.ROUND_DOWN

    def book(event, bus):
        if event.payload == 'pear' and not os.path.exists('price'):
            raise celadon.Reject('pears have no price')
        celadon.wait(bus.publish('invoices', event.payload))

    async def invoice(prefix, event, bus=None):
        await bus.publish('mails', [prefix, event.payload])

    def mail(event):
        logging.info('mailed %s; session %s; %s', event.payload, SESSION.get(), decimal.getcontext().rounding)

    async def workers(bus):
        SESSION.set('of the generator')
        yield [bus.worker(book, queue='orders'), bus.worker(functools.partial(invoice, 'paid'), queue='invoices'),
               bus.worker(mail, queue='mails', concurrency=1, timeout=90, max_attempts=7)]
        logging.info('resources closed')

    def slow(event):
        logging.info('began %s', event.payload)
        while event.payload != 'quick' and not os.path.exists(event.payload):
            time.sleep(0.01)

    async def slow_coroutine(event):
        await asyncio.to_thread(slow, event)

    def fail(event):
        logging.getLogger('shop.orders').info('booking')
        logging.getLogger('library').warning('deprecated')
        raise ConnectionError('rabbit://user:' + event.payload + '@host/ is down')'''


@pytest.fixture
def file_bus(tmp_path):
    return FileBus(tmp_path / 'bus.db')


@pytest.fixture
def application(tmp_path, file_bus):
    return Application(tmp_path, file_bus.url(), jobs=JOBS)


def publish(bus, queue, *payloads):
    bus.publish(*(json.dumps(payload).encode() for payload in payloads), exchange='', key=queue)


# --- Handlers ----------------------------------------------------------------------------------

@on_both_buses
def test_a_function_gets_the_bus_and_its_dead_letter_is_replayed(bus, tmp_path):
    application = Application(tmp_path, bus.url(), jobs=JOBS)
    with application.start('jobs:mail', '--queue', 'invoices') as mails, \
            application.start('jobs:book', '--queue', 'orders', '--quorum', '--timeout', '10m', '--max-attempts', '500') as orders:
        assert orders.wait_for('WORKER-READY').endswith('queue orders: concurrency 4, timeout 600 s, max attempts 500')
        assert mails.wait_for('WORKER-READY').endswith('timeout 20 s, no attempt limit')
        publish(bus, 'orders', 'apple', 'pear')
        mails.wait_for('mailed apple')
        orders.wait_for('pears have no price')
        assert 'pears have no price' in application.run(program(), 'dead-letters', 'list', '--queue', 'orders.dead').stdout
        (tmp_path / 'price').touch()
        assert application.run(program(), 'replay', '--queue', 'orders.dead').returncode == 0
        mails.wait_for('mailed pear')
        assert (orders.stop(), mails.stop()) == (0, 0)
        assert mails.count('mailed') == 2 and not orders.count('Traceback')


def test_yielded_handlers_get_the_bus_and_no_context_variable_except_the_rounding(application, file_bus):
    with application.start('jobs:workers') as worker:
        poll(lambda: worker.count('WORKER-READY') == 3, 'three workers')
        assert worker.count('queue mails: concurrency 1, timeout 90 s, max attempts 7') == 1
        publish(file_bus, 'orders', 'apple')
        assert worker.wait_for('mailed').endswith("mailed ['paid', 'apple']; session none; ROUND_DOWN")
        assert worker.stop() == 0
        assert worker.log.items()[-1].endswith('resources closed')


def test_a_pool_gets_its_serializer_and_its_scopes(application, file_bus):
    (application.folder / 'audit.py').write_text('''if True:
        import contextlib, functools, logging
        class Serializer:
            def deserialize_entity(self, context, entity): return entity['name'].upper()
            serialize_entity = serialize_context = deserialize_context = staticmethod(lambda value: value)
        SERIALIZER = Serializer()
        @contextlib.contextmanager
        def scope(name, event):
            yield
            logging.info('left %s', name)
        outer, inner = functools.partial(scope, 'outer'), functools.partial(scope, 'inner')
        def handle(event): logging.info('got %s', event.payload)''')
    with application.start('audit:handle', '--pool', 'audit', '--topics', 'servers', '--serializer', 'audit:SERIALIZER',
                           '--around', 'audit:outer', '--around', 'audit:inner') as worker:
        assert application.run(program(), 'notify', '--topic', 'servers', 'created', '{"name": "web"}').returncode == 0
        worker.wait_for('left outer')
        assert re.findall(r'INFO (got .*|left .*)', '\n'.join(worker.log.items())) == ['got WEB', 'left inner', 'left outer']


@pytest.mark.long
def test_a_refused_login_is_retried(bus, tmp_path):
    begun = len(bus.broker.log())
    with Application(tmp_path, bus.url(password='very-secret'), jobs=JOBS).spawn('jobs:mail', '--queue', 'mails', '--http', '127.0.0.1:0') as worker:
        poll(lambda: bus.broker.log()[begun:].count('invalid credentials') >= 2, 'a second login')
        assert [get(worker, path)[0] for path in ('/readyz', '/livez')] == [503, 200]
        assert worker.stop() == 0 and not worker.count('very-secret') and not worker.count('WORKER-READY')


# --- The log -----------------------------------------------------------------------------------

OWN_HANDLER = '''
    import logging.config
    from jobs import fail
    logging.config.dictConfig({
        'version': 1, 'formatters': {'own': {'format': 'own: %%(message)s'}},
        'handlers': {'console': {'class': 'logging.StreamHandler', 'formatter': 'own'}, 'null': {'class': 'logging.NullHandler'}},
        'loggers': {%r: {'handlers': ['console']}, 'library': {'handlers': ['null']}}})'''


def log_of_a_failure(application, file_bus, *arguments):
    publish(file_bus, 'orders', 'very-secret')
    with application.spawn(*arguments, '--queue', 'orders', '--max-attempts', '1') as worker:
        worker.wait_for('NOTIFICATION-DEAD-LETTER')
        assert worker.stop() == 0 and worker.count('Traceback') == 1 and not worker.count('very-secret')
    return worker


def test_a_logger_with_its_own_handler_logs_each_line_once(tmp_path, file_bus):
    worker = log_of_a_failure(Application(tmp_path, file_bus.url(), jobs=JOBS, shop=OWN_HANDLER % 'shop'), file_bus, 'shop:fail')
    assert [worker.count(text) for text in ('booking', 'own: booking', 'WARNING deprecated', 'INFO WORKER-READY')] == [1, 1, 1, 1]


@pytest.mark.parametrize('setup, flags, lines', [('', [], 0), ('', ['--log-level', 'info'], 2), ("logging.getLogger('httpx').setLevel('INFO')", [], 1)])
def test_the_info_lines_of_http_clients_appear_only_on_request(tmp_path, file_bus, setup, flags, lines):
    application = Application(tmp_path, file_bus.url(), shop=f'''
        import logging
        {setup}
        def handle(event):
            for name in 'httpx', 'urllib3.poolmanager':
                logging.getLogger(name).info('a URL with a token')
                logging.getLogger(name).warning('a warning')
            logging.info('booked')''')
    publish(file_bus, 'orders', 'apple')
    with application.start('shop:handle', '--queue', 'orders', *flags) as worker:
        worker.wait_for('booked')
        assert (worker.count('a URL with a token'), worker.count('a warning')) == (lines, 2)


def test_a_null_handler_of_the_root_logger_hides_no_failure(tmp_path, file_bus):
    shop = 'import logging\nfrom jobs import fail\nlogging.root.addHandler(logging.NullHandler())'
    assert log_of_a_failure(Application(tmp_path, file_bus.url(), jobs=JOBS, shop=shop), file_bus, 'shop:fail').count('booking') == 1


WRAPPER = '''
    import logging, logging.handlers, sys

    class Exporter(logging.Handler):
        def emit(self, record):
            pass

    class Forwarder(logging.handlers.QueueHandler):
        def enqueue(self, record):
            print('own:', record.getMessage(), file=sys.stderr)

    logging.root.addHandler(%s)'''


@pytest.mark.parametrize('handler, setup, counts', [
    ('Exporter()', '', [0, 1, 1, 0]),
    ('Exporter()', 'logging.root.handlers.clear()', [1, 1, 1, 0]),
    ('Exporter()', 'logging.root.addHandler(logging.StreamHandler())', [0, 1, 1, 0]),
    ('logging.NullHandler()', '', [1, 1, 1, 0]),
    ('Forwarder(None)', '', [0, 1, 1, 1])], ids=['exporter', 'removed exporter', 'exporter and own handler', 'null handler', 'queue handler'])
def test_a_handler_that_precedes_the_command_neither_hides_nor_doubles_a_line(tmp_path, file_bus, handler, setup, counts):
    application = Application(tmp_path, file_bus.url(), jobs=JOBS, sitecustomize=WRAPPER % handler, shop=f'import logging\nfrom jobs import fail\n{setup}')
    application.environment['PYTHONPATH'] += f':{tmp_path}'
    publish(file_bus, 'orders', 'apple')
    with application.start('shop:fail', '--queue', 'orders', '--max-attempts', '1') as worker:
        worker.wait_for('NOTIFICATION-DEAD-LETTER')
        assert worker.stop() == 0
    assert [worker.count(text) for text in ('booking', 'deprecated', 'WORKER-HANDLER-FAILED', 'own: WORKER-READY')] == counts


def test_a_configured_root_logger_keeps_its_level_and_format_and_gets_the_workers_lines(tmp_path, file_bus):
    worker = log_of_a_failure(Application(tmp_path, file_bus.url(), jobs=JOBS, shop=OWN_HANDLER % ''), file_bus, 'shop:fail')
    assert [worker.count(text) for text in ('booking', 'deprecated', 'WORKER-READY', 'own: WORKER-READY')] == [0, 1, 1, 1]


@pytest.mark.parametrize('level, counts', [('error', [0, 0, 0]), ('warning', [0, 1, 0]), ('debug', [1, 1, 1])])
def test_the_log_level_applies_to_the_application_and_the_worker(tmp_path, file_bus, level, counts):
    application = Application(tmp_path, file_bus.url(), jobs=JOBS, shop=OWN_HANDLER % '')
    worker = log_of_a_failure(application, file_bus, 'shop:fail', '--log-level', level)
    assert [worker.count(text) for text in ('booking', 'deprecated', 'WORKER-READY')] == counts


# --- Probes ------------------------------------------------------------------------------------

def get(worker, path, method='GET'):
    with contextlib.closing(http.client.HTTPConnection('127.0.0.1', worker.http_port(), timeout=PATIENCE_S)) as client:
        client.request(method, path)
        response = client.getresponse()
        return response.status, response.read().decode()


def test_the_probes_and_metrics_follow_the_worker(application, file_bus):
    queue = 'a "queue" \\ ü'
    with application.start('jobs:slow', '--queue', queue, '--http', '127.0.0.1:0') as worker:
        poll(lambda: get(worker, '/readyz?verbose') == (200, 'ready\n'), 'the readiness')
        assert (get(worker, '/livez', 'HEAD'), get(worker, '/health')[0]) == ((200, ''), 404)
        file_bus.publish(b'"quick"', b'"quick"', b'not JSON', b'"late"', exchange='', key=queue)

        def metrics():
            families = text_string_to_metric_families(get(worker, '/metrics')[1])
            return {(sample.name.removeprefix('celadon_worker_'), *sample.labels.values()): sample.value for family in families for sample in family.samples
                    if 'oldest_attempt' not in sample.name}

        poll(lambda: metrics() == {('ready',): 1, ('stalled', queue): 0, ('handled_total', queue): 2, ('retried_total', queue): 0,
                                   ('dead_lettered_total', queue): 1}, 'the counters')
        worker.wait_for('began late')
        worker.send_signal(signal.SIGTERM)
        poll(lambda: get(worker, '/readyz') == (503, 'the service is stopping\n'), 'the stop')
        assert get(worker, '/livez')[0] == 200 and metrics()['ready', ] == 0


def test_idle_clients_get_a_limited_number_of_connections_and_fail_no_probe(application):
    with application.start('jobs:slow', '--queue', 'orders', '--http', '127.0.0.1:0') as worker, contextlib.ExitStack() as stack:
        clients = [stack.enter_context(socket.create_connection(('127.0.0.1', worker.http_port()))) for _ in range(70)]
        assert get(worker, '/livez')[0] == 200
        assert process.wait_readable(clients[0], 0), 'the oldest connection is closed'
        assert worker.stop() == 0 and not worker.count('Traceback')


# --- The stop ----------------------------------------------------------------------------------

@pytest.mark.parametrize('handler', ['jobs:slow', 'jobs:slow_coroutine'])
def test_a_stop_says_what_it_waits_for_and_finishes_those_attempts(application, file_bus, handler):
    with application.start(handler, '--queue', 'orders', '--concurrency', '2', '--timeout', '10m') as worker:
        publish(file_bus, 'orders', 'quick', 'first', 'second')
        worker.wait_for('began first')
        worker.wait_for('began second')
        worker.send_signal(signal.SIGTERM)
        count, seconds = re.search(r'for (\d+) running attempts, for at most ([\d.]+) s', worker.wait_for('WORKER-STOPPING')).groups()
        assert count == '2' and 600 - 2 * PATIENCE_S < float(seconds) <= 600
        for name in 'first', 'second':
            (application.folder / name).touch()
        assert worker.wait_exit() == 0
    assert [(queue.ready, queue.unacked) for queue in file_bus.queues().values()] == [(0, 0)] * 3


@pytest.mark.parametrize('error, queue', [('ValueError', 'orders'), ('celadon.Reject', 'orders.dead')])
def test_a_failure_during_a_stop_uses_no_attempt_but_a_rejection_counts(tmp_path, file_bus, error, queue):
    publish(file_bus, 'orders', 'pear')
    application = Application(tmp_path, file_bus.url(), jobs=f'''
        import asyncio, signal, celadon
        async def handle(event):
            signal.raise_signal(signal.SIGTERM)
            for iteration in range(100):  # the loop begins the stop
                await asyncio.sleep(0)
            raise {error}('pears have no price')''')
    with application.spawn('jobs:handle', '--queue', 'orders', '--max-attempts', '1') as worker:
        assert worker.wait_exit() == 0
    assert {name: state.ready for name, state in file_bus.queues().items() if state.ready} == {queue: 1}


def test_a_stop_requeues_the_event_of_a_late_thread(application, file_bus):
    with application.start('jobs:slow', '--queue', 'orders', '--timeout', '10ms') as worker:
        file_bus.publish(b'"never"', exchange='', key='orders', properties={'message_id': 'order-17'})
        worker.wait_for('WORKER-OVERRUN')
        assert worker.stop() == 0
        assert re.search(r"for 1 running attempt, for at most 0.0 s.*event 'order-17' in orders \(overdue\)$", worker.wait_for('WORKER-STOPPING'))
    assert file_bus.queue('orders').ready == 1


def test_the_line_of_a_stop_names_at_most_16_events(application, file_bus):
    publish(file_bus, 'orders', *['never'] * 18)
    with application.start('jobs:slow', '--queue', 'orders', '--timeout', '10ms', '--concurrency', '18') as worker:
        poll(lambda: worker.count('WORKER-OVERRUN') == 18, 'the timeouts')
        assert worker.stop() == 0
    line = worker.wait_for('WORKER-STOPPING')
    assert 'for 18 running attempts' in line and line.count('(overdue)') == 16 and line.endswith('and 2 more')


@pytest.mark.parametrize('flags, queue', [('--max-attempts 1', 'orders.dead'), ('--max-attempts 1 --concurrency 1', 'orders.dead'), ('', 'orders.retry')])
def test_a_job_that_hangs_through_two_stops_leaves_its_queue(application, file_bus, flags, queue):
    publish(file_bus, 'orders', 'never')
    for expected in 'orders', queue:
        with application.start('jobs:slow', '--queue', 'orders', '--timeout', '10ms', *flags.split()) as worker:
            worker.wait_for('WORKER-OVERRUN')
            assert worker.stop() == 0
        assert {name: state.ready for name, state in file_bus.queues().items() if state.ready} == {expected: 1}
    assert 'still running after its timeout' in file_bus.take(queue)[0].headers['x-celadon-error']


@pytest.mark.long
def test_a_redelivered_job_whose_timeout_passes_during_the_stop_uses_no_attempt(tmp_path, file_bus):
    publish(file_bus, 'orders', 'long')
    application = Application(tmp_path, file_bus.url(), jobs='''
        import asyncio, signal
        async def handle(event):
            signal.raise_signal(signal.SIGTERM)
            await asyncio.Event().wait()''')
    for _ in range(2):
        with application.spawn('jobs:handle', '--queue', 'orders', '--max-attempts', '1', '--timeout', '1s') as worker:
            assert worker.wait_exit() == 0
    assert {name: state.ready for name, state in file_bus.queues().items() if state.ready} == {'orders': 1}


@pytest.mark.parametrize('number, status', [(signal.SIGTERM, -signal.SIGTERM), (signal.SIGINT, 130)])
def test_a_second_signal_ends_the_process_and_loses_nothing(application, file_bus, number, status):
    with application.start('jobs:slow', '--queue', 'orders', '--timeout', '10m') as worker:
        publish(file_bus, 'orders', 'never')
        worker.wait_for('began never')
        worker.send_signal(signal.SIGINT)
        worker.wait_for('waiting for 1 running attempt,')
        worker.send_signal(number)
        assert worker.wait_exit() == status and not worker.count('Traceback')
    assert len(file_bus.take('orders', 1)) == 1


@pytest.mark.parametrize('callback', range(1, 9))
def test_a_second_sigint_loses_no_callback_of_the_stop(tmp_path, file_bus, callback):
    application = Application(tmp_path, file_bus.url(), jobs=f'''
        import asyncio, itertools, logging, os, signal, sys, threading
        callbacks = itertools.count(1)

        def interrupt_callback(frame, kind, argument):
            if kind == 'call' and frame.f_code is asyncio.Handle._run.__code__ and next(callbacks) == {callback}:
                sys.setprofile(None)
                signal.raise_signal(signal.SIGINT)

        def profile_the_stop(record):
            if 'WORKER-STOPPING' in record.msg:
                sys.setprofile(interrupt_callback)
            return True

        def hang(event):
            os.kill(os.getpid(), signal.SIGINT)
            threading.Event().wait()

        async def workers(bus):
            logging.getLogger('celadon').addFilter(profile_the_stop)
            try:
                yield [bus.worker(hang, queue='orders', timeout=600)]
            finally:
                logging.info('resources closed')''')
    with application.start('jobs:workers') as worker:
        publish(file_bus, 'orders', 'never')
        assert worker.wait_exit() == 130 and worker.count('resources closed') == 1 and not worker.count('Traceback')
    assert len(file_bus.take('orders', 1)) == 1


def test_a_third_sigint_interrupts_a_blocking_cleanup(tmp_path, file_bus):
    application = Application(tmp_path, file_bus.url(), jobs='''
        import logging, signal, threading
        async def workers(bus):
            yield [bus.worker(lambda event: None, queue='orders')]
            signal.raise_signal(signal.SIGINT)
            logging.info('still cleaning up')
            signal.raise_signal(signal.SIGINT)
            threading.Event().wait()''')
    with application.start('jobs:workers') as worker:
        worker.send_signal(signal.SIGINT)
        assert worker.wait_exit() == 130 and worker.count('still cleaning up') == 1 and not worker.count('Traceback')


def test_the_handler_of_the_application_gets_the_second_sigint(tmp_path, file_bus):
    application = Application(tmp_path, file_bus.url(), jobs='''
        import asyncio, logging, signal
        async def replace_handler(event):
            signal.signal(signal.SIGINT, lambda *arguments: logging.info('own handler'))
            logging.info('replaced')
        async def workers(bus):
            yield [bus.worker(replace_handler, queue='orders')]
            signal.raise_signal(signal.SIGINT)
            await asyncio.sleep(0)''')
    with application.start('jobs:workers') as worker:
        publish(file_bus, 'orders', 'quick')
        worker.wait_for('replaced')
        worker.send_signal(signal.SIGINT)
        assert worker.wait_exit() == 0 and worker.count('own handler') == 2


def test_a_sigint_after_the_close_of_the_loop_raises_immediately(tmp_path, file_bus):
    application = Application(tmp_path, file_bus.url(), jobs='''
        import atexit, logging, signal
        @atexit.register
        def interrupt():
            try:
                signal.raise_signal(signal.SIGINT)
            except KeyboardInterrupt:
                logging.info('interrupted')
        def handle(event):
            pass''')
    with application.start('jobs:handle', '--queue', 'orders') as worker:
        assert worker.stop() == 0 and worker.count('INFO interrupted') == 1 and not worker.count('Traceback')


def test_a_second_sigint_after_a_failure_is_raised_between_callbacks(tmp_path, file_bus):
    application = Application(tmp_path, file_bus.url(), jobs='''
        import asyncio, logging, signal
        async def workers(bus):
            try:
                yield [bus.worker(lambda event: None, queue='missing', declare=False)]
            finally:
                signal.raise_signal(signal.SIGINT)
                for iteration in range(10):  # the loop handles the first signal
                    await asyncio.sleep(0)
                signal.raise_signal(signal.SIGINT)
                logging.info('still cleaning up')
                await asyncio.Event().wait()''')
    status, log = application.fail('jobs:workers')
    assert status == 130 and 'INFO still cleaning up' in log, log


def test_a_first_signal_does_not_interrupt_the_cleanup_after_a_failure(tmp_path, file_bus):
    application = Application(tmp_path, file_bus.url(), jobs='''
        import os, signal
        async def workers(bus):
            try:
                yield [bus.worker(lambda event: None, queue='missing', declare=False)]
            finally:
                os.kill(os.getpid(), signal.SIGTERM)''')
    assert application.fail('jobs:workers')[0] == 3


@pytest.mark.parametrize('caught', ['ImportError', 'BaseException'])
def test_a_signal_during_the_import_ends_the_command_before_any_event(tmp_path, file_bus, caught):
    publish(file_bus, 'orders', 'quick')
    application = Application(tmp_path, file_bus.url(), jobs=JOBS, heavy=f'''
        import sys, time
        from jobs import slow
        try:
            print('importing', file=sys.stderr)
            while True:
                time.sleep(0.01)
        except {caught}:
            pass''')
    with application.spawn('heavy:slow', '--queue', 'orders') as worker:
        worker.wait_for('importing')
        assert worker.stop() == 0 and not worker.count('Traceback')
    assert file_bus.queue('orders').ready == 1


def test_a_child_of_the_import_dies_of_its_signal_and_a_later_child_does_not_keep_the_port(tmp_path, file_bus):
    application = Application(tmp_path, file_bus.url(), forks='''
        import logging, os, signal, time
        if not os.fork():
            os.kill(os.getpid(), signal.SIGTERM)
            os._exit(0)
        STATUS = os.wait()[1]

        def handle(event):
            if not os.fork():
                logging.info('child %d; the first child had status %d', os.getpid(), STATUS)
                os.close(2)
                time.sleep(600)''')
    with application.start('forks:handle', '--queue', 'orders', '--http', '127.0.0.1:0') as worker:
        publish(file_bus, 'orders', 1)
        child, status = map(int, re.findall(r' (\d+)(?:;|$)', worker.wait_for('INFO child')))
        assert status == signal.SIGTERM
        worker.send_signal(signal.SIGKILL)
        poll(lambda: not is_listening(worker.http_port()), 'the free port')
        os.kill(child, 0)


def is_listening(port):
    with socket.socket() as client:
        return client.connect_ex(('127.0.0.1', port)) == 0


# --- Process pools -----------------------------------------------------------------------------

POOLS = '''
    import ctypes, functools, logging, multiprocessing, os, sys
    forks = multiprocessing.get_context('fork')

    def hang_in_c():
        lock, mutex = ctypes.CDLL(None).pthread_mutex_lock, ctypes.create_string_buffer(64)
        lock(mutex)
        print('hanging', file=sys.stderr, flush=True)
        lock(mutex)

    def convert(pool, event):
        logging.info('process %d has the child %d', os.getpid(), pool.apply(hang_in_c if event.payload == 'hang' else os.getpid))

    async def workers(bus):
        with forks.Pool(1) as pool:
            yield [bus.worker(functools.partial(convert, pool), queue='images', timeout=0.1)]'''
IMPORTED_POOL = 'import functools, pools\nconvert = functools.partial(pools.convert, pools.forks.Pool(1))'
POOLS_OF_THE_START = ['pools:workers', 'imported:convert --queue images --timeout 0.1']


def start_pool(folder, bus, arguments, payload):
    publish(bus, 'images', payload)
    return Application(folder, bus.url(), pools=POOLS, imported=IMPORTED_POOL).start(*arguments.split())


def read_process_ids(worker):
    return map(int, re.search(r'process (\d+) has the child (\d+)', worker.wait_for('has the child')).groups())


def read_parent(pid):
    """None for a process that has ended."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        state, parent = Path(f'/proc/{pid}/stat').read_text().rpartition(')')[2].split()[:2]
        return None if state == 'Z' else int(parent)


@pytest.mark.parametrize('arguments', POOLS_OF_THE_START)
def test_the_sigint_of_a_terminal_stops_a_worker_with_an_idle_pool(tmp_path, file_bus, arguments):
    with start_pool(tmp_path, file_bus, arguments, 'quick') as worker:
        group, _ = read_process_ids(worker)
        os.killpg(group, signal.SIGINT)
        assert worker.wait_exit() == 0 and not worker.count('Traceback')


@pytest.mark.parametrize('arguments', POOLS_OF_THE_START)
def test_a_stop_ends_a_pool_whose_job_hangs_in_c(tmp_path, file_bus, arguments):
    with start_pool(tmp_path, file_bus, arguments, 'hang') as worker:
        worker.wait_for('hanging')
        assert worker.stop() == 0
    assert file_bus.queue('images').ready == 1


def test_only_a_daemon_of_the_import_survives_a_sigint(tmp_path, file_bus):
    application = Application(tmp_path, file_bus.url(), jobs='''
        import multiprocessing, signal, sys
        for is_daemon in False, True:
            child = multiprocessing.get_context('fork').Process(target=signal.raise_signal, args=[signal.SIGINT], daemon=is_daemon)
            child.start()
            child.join()
            print('status', child.exitcode, file=sys.stderr)
        def handle(event):
            pass''')
    with application.start('jobs:handle', '--queue', 'orders') as worker:
        assert [line for line in worker.log.items() if line.startswith('status')] == [f'status {-signal.SIGINT}', 'status 0']


def test_the_child_of_a_killed_worker_obeys_each_sigterm(tmp_path, file_bus):
    application = Application(tmp_path, file_bus.url(), jobs='''
        import logging, os, time
        def handle(event):
            if not os.fork():
                logging.info('process %d has the child %d', os.getppid(), os.getpid())
                time.sleep(600)''')
    with application.start('jobs:handle', '--queue', 'orders') as worker:
        publish(file_bus, 'orders', 1)
        parent, child = read_process_ids(worker)
        worker.send_signal(signal.SIGKILL)
        poll(lambda: read_parent(child) not in (parent, None), 'the orphan')
        os.kill(child, signal.SIGTERM)
        poll(lambda: read_parent(child) is None, 'the end of the orphan')
