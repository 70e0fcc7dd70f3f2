# SPDX-License-Identifier: Apache-2.0
"""django_site/ with celadon.django.Records, its web process, and the databases and setups that the records support."""
import contextlib
import json
import re
import subprocess
import textwrap

import pytest

from database_servers import mariadb, pgbouncer
from django_project import PAGE, PRELUDE, Site
from parts import PATIENCE_S, FileBus, poll, process
from parts.worker_command import WorkerProcess

APPLICATIONS = ['celadon.django.Outbox', 'celadon.django.Records', 'jobs']
TASKS = '''
    import signal
    from django.db import connection

    @task
    def give(name, value=None):
        note('gave', name)
        return value

    @task
    def repeat_text(text, count):
        return text * count

    @task
    def need(file, text=''):
        note('needed', file)
        if not os.path.exists(file):
            raise LookupError(f'{file} is missing {text}')
        return 'found'

    @task(takes_context=True)
    def hold(context, name, how='polite'):
        """Runs while the file NAME exists."""
        note('holding', name)
        if how == 'deaf':
            signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        wait_while_held(name, context.raise_if_stopping if how == 'polite' else lambda: None)
        note('released', name)
        return name

    @task
    def crash():
        os.kill(os.getpid(), signal.SIGKILL)

    @task
    def execute(statement):
        connection.cursor().execute(statement)
        note('executed', statement)'''
# Replies to each line of JSON with the value of that code's last expression.
CONSOLE = '''
import ast, sys, traceback
from celadon.django import cancel, run_again
from celadon._django.records import results

backend = importlib.import_module(os.environ['TASKS_PACKAGE']).default_task_backend
later = lambda seconds: timezone.now() + datetime.timedelta(seconds=seconds)
state = lambda result_id: results.state_of(results.find_record(result_id))

def publish(result_id, **members):
    """As a redelivery or a replay."""
    from celadon._django import catalog, outbox
    record = results.find_record(result_id)
    body = json.dumps(json.loads(record.body) | members).encode()
    outbox.publish(os.environ['CELADON_URL'], outbox.Row(result_id, catalog.find_place(record.queue).for_publishing(), body))

for line in sys.stdin:
    try:
        code = ast.parse(json.loads(line))
        last = code.body.pop().value if isinstance(code.body[-1], ast.Expr) else ast.parse('None').body[0].value
        exec(compile(code, 'test', 'exec'))
        reply = [eval(compile(ast.Expression(last), 'test', 'eval')), None]
    except Exception:
        reply = [None, traceback.format_exc()]
    print(json.dumps(reply, default=str), flush=True)
'''
TENANT_MODELS = '''
from django_tenants.models import DomainMixin, TenantMixin

class Tenant(TenantMixin):
    auto_create_schema = False

class Domain(DomainMixin):
    pass
'''
# Each supported release of Django occurs at least twice.
VARIANTS = [('6.1', 'PostgreSQL'), ('5.2', 'SQLite'), ('6.1', 'MariaDB'), ('6.0', 'PgBouncer'), ('6.1', 'tenants'), ('5.2', 'least permissions'),
            ('6.0', 'pool')]


class Raised(Exception):
    """Has the traceback of the web process."""


class RecordedSite(Site):
    """`web` runs code in one web process, which starts at the first call after configure()."""

    _console = None
    _fixed = {}  # settings for each later configure()

    def __init__(self, *arguments):
        self.stack = contextlib.ExitStack()
        super().__init__(*arguments)
        self.extend_tasks(TASKS)

    def configure(self, *arguments, **settings):
        self.end_web()
        super().configure(*arguments, **{'INSTALLED_APPS': APPLICATIONS, **self._fixed, **settings})

    def end_web(self):
        if self._console:
            process.end(self._console)
            self._console.stdout.close()
            self._console = None

    def web(self, source):
        self._console = self._console or process.spawn(['python3', '-c', PRELUDE + CONSOLE], cwd=self.folder, env=self.environment, text=True,
                                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        print(json.dumps(textwrap.dedent(source)), file=self._console.stdin, flush=True)
        assert process.wait_readable(self._console.stdout.fileno(), 2 * PATIENCE_S), source
        value, error = json.loads(self._console.stdout.readline())
        if error:
            raise Raised(error)
        return value

    def start_queue(self, name, **variables):
        return WorkerProcess('python3', '-m', 'django', 'celadon_worker', '--queue', name, cwd=self.folder, env=self.environment | variables)

    def enqueue(self, task, *args):
        """The id."""
        return self.web(f'{task}.enqueue(*{args!r}).id')

    def read(self, result_id, expression):
        return self.web(f'result = backend.get_result({result_id!r})\n{expression}')

    def state(self, result_id):
        return self.web(f'state({result_id!r})')

    def await_state(self, state, *ids):
        for result_id in ids:
            poll(lambda: self.state(result_id) == state, f'a {state} task')

    def events(self, result_id):
        """The kind of each entry of the history."""
        history = self.web(f'results.read_history(results.find_record({result_id!r}))')
        return [entry.get('event') or next(kind for kind in ('worker', 'error', 'note') if kind in entry) for entry in history]

    def begin_to_hold(self, name, how='polite'):
        (self.folder / name).touch()
        result_id = self.enqueue('hold', name, how)
        poll(lambda: [name] in self.notes('holding'), 'the start')
        return result_id

    def release(self, name):
        (self.folder / name).unlink()

    def set_constants(self, **values):
        """Such as chores_ROUND_S=1."""
        for name, value in values.items():
            module, constant = name.split('_', 1)
            self.extend_tasks(f'from celadon._django.records import {module}\n{module}.{constant} = {value}')

    # --- Variants

    def _use_tenants(self):
        with open(self.folder / 'jobs/models.py', 'a') as file:
            file.write(TENANT_MODELS)
        self.postgres.query('CREATE TABLE jobs_tenant (id int, schema_name text); CREATE SCHEMA IF NOT EXISTS acme_records')
        self.extend_tasks('''
            from django.tasks.signals import task_started
            connection.set_schema('acme_records')
            task_started.connect(lambda **_: connection.set_schema('acme_records'), weak=False)''')
        self.database |= {'ENGINE': 'django_tenants.postgresql_backend'}
        shared = ['django.contrib.contenttypes', *APPLICATIONS]
        self._fixed = dict(INSTALLED_APPS=['django_tenants', *shared], SHARED_APPS=shared, TENANT_APPS=['jobs'], TENANT_MODEL='jobs.Tenant',
                           TENANT_DOMAIN_MODEL='jobs.Domain', DATABASE_ROUTERS=['django_tenants.routers.TenantSyncRouter'])

    def _use_least_permissions(self):
        command = re.search(r"set_permissions -p store store '\^.*?\n```", PAGE, re.DOTALL)[0].replace('store', 'shop')
        self.environment['CELADON_URL'] = self.bus.url(self.bus.add_user(re.findall(r"'(.*?)'", command)))
        self.postgres.query('DROP ROLE IF EXISTS modest; CREATE ROLE modest LOGIN; GRANT USAGE ON SCHEMA public TO modest; '
                            'GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO modest')
        self.database |= {'USER': 'modest'}

    def use(self, variant):
        if variant == 'SQLite':
            self.bus = FileBus(self.folder / 'bus.db')
            self.environment['CELADON_URL'] = self.bus.url()
            self.use_sqlite()
        elif variant == 'MariaDB':
            self.use_database(self.stack.enter_context(mariadb()))
        elif variant == 'PgBouncer':
            self.database = self.stack.enter_context(pgbouncer(self.database))
        elif variant == 'pool':
            self.database |= {'OPTIONS': {'pool': {'min_size': 1, 'max_size': 2}, 'server_side_binding': True, 'prepare_threshold': 0}}
        elif variant == 'tenants':
            self._use_tenants()
        elif variant == 'least permissions':
            self._use_least_permissions()
        self.configure()


@contextlib.contextmanager
def open_site(folder, broker, postgres, setup):
    site = RecordedSite(folder, broker.vhost(), postgres, setup)
    with site.stack, contextlib.ExitStack() as stack:
        stack.callback(site.end_web)
        yield site


@pytest.fixture
def variant():
    return 'PostgreSQL'


@pytest.fixture
def shop(tmp_path, broker, postgres, setup, make_environment, variant):
    if variant == 'tenants':
        setup = make_environment('"django==6.1.*" "psycopg[binary]" django-tenants'), 'django.tasks'
    with open_site(tmp_path, broker, postgres, setup) as site:
        site.use(variant)
        yield site


def on(*pairs):
    """Each pair has a release of Django, and a variant."""
    return pytest.mark.parametrize('setup, variant', pairs, indirect=['setup'])
