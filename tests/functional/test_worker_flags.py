# SPDX-License-Identifier: Apache-2.0
"""The command line of `celadon worker`: its help, its values, and its errors."""

import inspect
import json
import shlex
import shutil
import socket
import sys

import pytest

from parts import FileBus, program, run_program
from parts.worker_command import Application
from test_python_aio import aio

command_line = pytest.importorskip('celadon._command.command_line')
USAGE = 64
HELP = json.loads(run_program('help', 'worker', '--json').stdout)
JOBS = '''
    import contextlib

    def handle(event): pass
    def no_event(): pass
    def bus_first(bus, event): pass
    def generator(event): yield
    class Handler: pass
    async def workers(bus): yield [bus.worker(handle, queue='orders')]
    async def no_bus(): yield []
    async def no_list(bus): yield bus.worker(handle, queue='orders')
    async def empty(bus): yield []
    async def wrong_handler(bus): yield [bus.worker(handle, queue='orders'), bus.worker(no_event, queue='mails')]
    async def wrong_option(bus): yield [bus.worker(handle, queue='orders', timeout=0)]

    @contextlib.asynccontextmanager
    async def session(event): yield'''


def read(text):
    line = command_line.read_command_line(['worker', *shlex.split(text)])
    command_line.check_worker_flags(line)
    return line


# --- The help ----------------------------------------------------------------------------------

def test_each_option_of_a_worker_is_a_flag_with_the_same_default():
    flags = {flag['name']: flag for flag in HELP['flags']}
    assert len(flags) == len(HELP['flags']), 'the help has a flag twice'
    assert {f'--{name}' for name in flags} == {*command_line.READERS, *command_line.SWITCHES}
    assert {f'--{name}' for name, flag in flags.items() if flag['kind'] == 'switch'} == set(command_line.SWITCHES)
    assert {f'--{name}' for name, flag in flags.items() if flag['kind'] == 'list'} == set(command_line.LISTS)
    parameters = inspect.signature(aio.Bus.worker).parameters
    options = command_line.CommandLine('jobs:handle', {f'--{name}': None for name in flags}).make_options()
    assert set(options) == set(parameters) - {'self', 'handler'}
    defaults = read('jobs:handle --queue orders ' + ' '.join(f'--{name} {flags[name]["default"]}' for name in ('concurrency', 'timeout', 'failure-pause')))
    for name, value in defaults.make_options().items():
        assert name == 'queue' or value == parameters[name].default
    assert command_line.CONCURRENCY == parameters['concurrency'].default
    assert tuple(flags['log-level']['choices']) == command_line.LOG_LEVELS


def test_python_and_the_program_print_the_same_help(tmp_path):
    application = Application(tmp_path, '')
    text = application.run(program(), 'worker', 'jobs:handle', '-h', PATH='/nowhere').stdout
    assert text.startswith('usage: celadon worker') and max(map(len, text.splitlines())) <= 80
    assert application.run(sys.executable, '-m', 'celadon', 'worker', '--help', LC_ALL='C').stdout == text


def test_the_examples_of_the_help_are_valid():
    for example in HELP['examples']:
        assert command_line.read_command_line(shlex.split(example['command'])[1:]).target.startswith('jobs:')


def test_the_help_the_man_page_and_the_completion_list_the_commands_for_workers(tmp_path):
    run_program('man', str(tmp_path))
    for name in 'worker', 'replay', 'dead-letters':
        assert f'\n  {name}' in run_program('--help').stdout
        assert f'.B {name}\n'.replace('-', r'\-') in (tmp_path / 'celadon.1').read_text()
        assert run_program('complete', name[:3]).stdout.startswith(f'{name}\t')
    assert r'\-\-max\-attempts' in (tmp_path / 'celadon-worker.1').read_text()
    assert run_program('complete', 'worker', 'jobs:handle', '--max-a').stdout.startswith('--max-attempts\t')
    assert run_program('complete', 'dead-letters', 'pu').stdout.startswith('purge\t')
    assert run_program('replay', '--help').stdout == run_program('bridge', 'replay', '--help').stdout
    assert run_program('help', '--all').stdout.count('usage: celadon bridge replay') == 1


# --- Values ------------------------------------------------------------------------------------

@pytest.mark.parametrize('text, options', [
    ("--keys 'order.*' jobs:handle --keys=refund.# --queue orders --exchange shop --declare-exchange --quorum",
     {'keys': ['order.*', 'refund.#'], 'queue': 'orders', 'exchange': 'shop', 'declare_exchange': True, 'quorum': True}),
    ('--queue q --queue q --no-declare --no-retry-queue --no-quorum -- jobs:handle', {'queue': 'q', 'declare': False, 'retry_queue': False, 'quorum': False}),
    ('jobs:handle –pool audit —retry-queue --topics a --topics b', {'pool': 'audit', 'retry_queue': True, 'topics': ['a', 'b']}),
    ('jobs:handle --queue q --concurrency 1 --prefetch 1 --max-attempts 1 -u bus:// --http [::1]:0 --log-level WARN',
     {'queue': 'q', 'concurrency': 1, 'prefetch': 1, 'max_attempts': 1}),
])
def test_flags_become_options(text, options):
    assert (read(text).target, read(text).make_options()) == ('jobs:handle', options)


def test_times_have_units_and_a_bare_number_is_seconds():
    for text, seconds in {'10m': 600, '500ms': 0.5, '20': 20, '0.25': 0.25, '.5': 0.5, '1.5s': 1.5, '1h30m': 5400, '1d': 86400, '1ms': 0.001}.items():
        assert read(f'jobs:handle --queue q --timeout {text}').make_options()['timeout'] == seconds
    for text, seconds in {'0': 0, '500ms': 0.5, '10': 10}.items():
        assert read(f'jobs:handle --queue q --failure-pause {text}').make_options()['failure_pause'] == seconds


# --- Errors ------------------------------------------------------------------------------------

MISTAKES = {
    '--queue q': 'MODULE:FUNCTION is missing',
    'jobs:handle': '--queue is missing',
    'jobs --queue q': 'write shop.jobs:handle',
    'jobs.py:handle --queue q': 'write shop.jobs:handle',
    'shop/jobs:handle --queue q': 'write shop.jobs:handle',
    'shop..jobs:handle --queue q': 'write shop.jobs:handle',
    'jobs:handle --queue': '--queue needs a value',
    'jobs:handle --queue --quorum': '--queue needs a value',
    'jobs:handle --queue=': '--queue is "", expected a name',
    'jobs:handle --queue "a\nb"': r'--queue is "a\nb", expected a name',
    f'jobs:handle --queue {"ü" * 128}': '1 to 255 bytes',
    'jobs:handle --queue a,b': 'a function that yields workers',
    'jobs:handle --queue a --queue b': 'a function that yields workers',
    'jobs:handle --queue a --pool b': '--queue and --pool exclude each other',
    'jobs:handle --queue q --retry-queue --no-retry-queue': 'exclude each other',
    'jobs:handle --queue q --quorum --no-quorum': 'exclude each other',
    'jobs:handle --pool p --no-quorum': '--no-quorum needs --queue',
    'jobs:handle --queue q --quorum=false': '--quorum takes no value',
    'jobs:handle --queue q --max_attempts 5': 'did you mean "--max-attempts"?',
    'jobs:handle --queue q --keys a': '--keys needs --exchange',
    'jobs:handle --queue q --exchange x': '--exchange needs --keys',
    'jobs:handle --queue q --exchange x --keys a b': 'repeat the flag',
    'jobs:handle --queue q --exchange x --keys a,b': 'repeat the flag',
    'jobs:handle --queue q --exchange x --keys order.py': 'the shell has expanded a wildcard',
    'jobs:handle --queue q --exchange x' + ' --keys a' * 1025: 'at most 1024 times',
    'jobs:handle --queue q --declare-exchange': '--declare-exchange needs --keys',
    'jobs:handle --queue q --topics t': '--topics needs --pool',
    'jobs:handle --queue q --serializer jobs:it': '--serializer needs --pool',
    'jobs:handle --pool p --no-declare': '--no-declare needs --queue',
    'jobs:handle --pool p --exchange x --keys a': '--keys needs --queue',
    'jobs:handle --pool p --schedule @daily': '--schedule needs --queue',
    'jobs:handle --queue q --timezone UTC': '--timezone needs --schedule',
    'jobs:handle --queue q --catch-up 1': '--catch-up needs --schedule',
    'jobs:handle --queue q --schedule every 5m': 'quote wildcards and spaces',
    'jobs:handle --queue q --schedule "5/15 * * * *"': '"5/15"',
    'jobs:handle --queue q --schedule @daily --timezone Berlin': '"Berlin"',
    'jobs:handle --queue q.clock --schedule @daily': '.clock',
    **{f'jobs:handle --queue q --schedule @daily {flag}': 'exclude each other'
       for flag in ('--concurrency 2', '--prefetch 4', '--no-quorum', '--exchange x --keys a')},
    'jobs:handle --queue q --prefetch 3': '--prefetch must be at least --concurrency, which is 4',
    **{f'jobs:handle --queue q --{flag}={value}': f'--{flag} is "{value}", expected ' for flag, values in {
        'concurrency': ['0', '-1', '2.5', '65536', '٤'], 'max-attempts': ['0', 'none'], 'failure-pause': ['11', '-1', '1m', ''],
        'timeout': ['0', '0.0001', '25h', 'inf', 'nan', '1,5', '1.2.3', '10min', 'm'], 'http': ['8000', ':8000', 'host:65536', '::1:80'],
        'max-memory': ['500', '0M', '1.5G'], 'log-level': ['loud'], 'catch-up': ['0', '1001'], 'around': ['transaction']}.items() for value in values},
    'jobs:handle rabbit://user:very-secret@host/ --queue q': '"rabbit://***"',
    'rabbit://user:very-secret@host/ --queue q': 'write shop.jobs:handle',
    'jobs:handle user:very-secret@host --queue q': '"***"',
    'jobs:handle --queue rabbit://user:very-secret@host/': 'behind --url',
    'jobs:handle --queue q --broker=rabbit://user:very-secret@host/': 'unknown flag "--broker"',
    'jobs:handle --queue q --password very-secret': 'unknown flag "--password"',
    'jobs:handle --queue q -pvery-secret': 'unknown flag "-p"',
}


def test_a_mistake_gets_one_line_that_says_what_is_right(capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / 'order.py').touch()
    for text, remedy in MISTAKES.items():
        with pytest.raises(SystemExit) as ended:
            read(text)
        line, = capsys.readouterr().err.splitlines()
        assert ended.value.code == USAGE and remedy in line and 'very-secret' not in line, text
        assert line.startswith('celadon worker: ') and line.endswith(' (celadon worker --help)')


@pytest.fixture
def application(tmp_path):
    """Its queue has one event, which no failed start may consume."""
    bus = FileBus(tmp_path / 'bus.db')
    bus.publish(b'{}', exchange='', key='orders')
    yield Application(tmp_path, bus.url(), jobs=JOBS, broken='import a_missing_dependency', script='raise SystemExit(0)')
    assert [message.properties.get('redelivered', False) for message in bus.take('orders')] == [False]


@pytest.mark.parametrize('text, status, remedy', [
    ('jobs:wrong_handler', USAGE, 'the handler of the worker of queue mails cannot be called with an event'),
    ('jbos:handle --queue orders', USAGE, 'finds no module "jbos"'),
    ('jobs:hnadle --queue orders', USAGE, 'has no "hnadle"; did you mean "handle"?'),
    ('jobs:no_event --queue orders', USAGE, 'jobs:no_event cannot be called with an event'),
    ('jobs:bus_first --queue orders', USAGE, 'handle(event, bus)'),
    ('jobs:generator --queue orders', USAGE, 'without `yield`'),
    ('jobs:Handler --queue orders', USAGE, 'jobs:Handler is not a handler'),
    ('jobs:workers --max-attempts 5', USAGE, 'remove --max-attempts'),
    ('jobs:no_bus', USAGE, 'must take the bus'),
    ('jobs:no_list', 1, 'must yield one list'),
    ('jobs:empty', 1, 'must yield one list'),
    ('jobs:handle --queue orders --around jobs:generator', USAGE, '--around jobs:generator lacks @contextlib.contextmanager'),
    ('jobs:handle --queue orders --around jobs:session', USAGE, 'needs an `async def` handler'),
    ('jobs:handle --pool audit --serializer jobs:Handler', USAGE, '--serializer jobs:Handler must be an instance'),
    ('jobs:handle --queue orders -u rabbit://user:{env:PASSWORD}@127.0.0.1:1/', USAGE, '--url has a secret reference'),
    ('jobs:handle --queue orders --url=', USAGE, 'set CELADON_URL or --url'),
    ('jobs:handle --queue orders -u rabit://user:very-secret@127.0.0.1:1/', USAGE, '--url: '),
])
def test_an_unusable_application_gets_one_line_and_consumes_nothing(application, text, status, remedy):
    code, error = application.fail(*text.split())
    line, = error.splitlines()
    assert code == status and remedy in line and 'very-secret' not in line


@pytest.mark.parametrize('text, place', [('broken:handle --queue orders', 'broken.py", line 1'), ('script:handle', 'script.py", line 1'),
                                         ('jobs:wrong_option', 'in wrong_option')])
def test_an_error_of_the_application_gets_its_traceback(application, text, place):
    status, error = application.fail(*text.split())
    assert status == 1 and error.startswith('Traceback') and place in error


def test_an_address_in_use_fails_the_start(application):
    with socket.create_server(('127.0.0.1', 0)) as taken:
        status, error = application.fail('jobs:workers', '--http', f'127.0.0.1:{taken.getsockname()[1]}')
    assert status == 1 and '(--http): [Errno 98]' in error


def test_a_missing_queue_is_a_denied_start(application):
    status, error = application.fail('jobs:handle', '--queue', 'mails', '--no-declare')
    assert status == 3 and 'mails' in error.splitlines()[-1] and 'Traceback' not in error


# --- Finding Python ----------------------------------------------------------------------------

def write_python(folder, status):
    """A stand-in that prints its path when it runs the command. `status` tells whether it has the package."""
    folder.mkdir(exist_ok=True)
    (folder / 'python3').write_text(f'#!/bin/sh\n[ "$1" = -m ] || exit {status}\necho "$0" "$@"')
    (folder / 'python3').chmod(0o755)
    return str(folder)


def test_without_the_package_the_error_says_how_to_install_it(tmp_path):
    (tmp_path / 'old/celadon').mkdir(parents=True)
    (tmp_path / 'old/celadon/__init__.py').touch()  # as in a release without the command
    status, error = Application(tmp_path, '').fail('jobs:handle', PYTHONPATH=str(tmp_path / 'old'))
    assert status == 1 and 'python3-celadon' in error and 'pip install' in error and len(error.splitlines()) == 1


def test_the_python_beside_the_program_comes_first_and_the_systems_python_last(tmp_path):
    application, on_path = Application(tmp_path, ''), write_python(tmp_path / 'path', 0)
    assert application.run(program(), 'worker', 'a b', PATH=on_path).stdout == f'{on_path}/python3 -m celadon worker a b\n'
    beside = write_python(tmp_path / 'venv', 0)
    copy = shutil.copy(program(), beside)
    assert application.run(copy, 'worker', PATH=on_path).stdout.startswith(f'{beside}/python3 ')
    write_python(tmp_path / 'venv', 1)
    assert f'{beside}/python3 -m pip install' in application.run(copy, 'worker', PATH=on_path).stderr
    write_python(tmp_path / 'path', 1)
    application.environment.pop('VIRTUAL_ENV', None)
    assert 'MODULE:FUNCTION is missing' in application.fail(PATH=on_path)[1]
    assert 'pip install' in application.fail(PATH=on_path, VIRTUAL_ENV=str(tmp_path))[1]
