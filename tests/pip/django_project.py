# SPDX-License-Identifier: Apache-2.0
"""The project django_site/ with PyPI's Django, and the fixtures that run it."""
import json
import re
import shutil
import textwrap
from pathlib import Path

import pytest

from installing import ROOT, Shell
from parts import PATIENCE_S, poll, process
from parts.postgres import Postgres
from parts.worker_command import Application, WorkerProcess

PAGE = ''.join((ROOT / f'docs/{folder}/django-tasks.md').read_text() for folder in ('python', 'reference'))
WORKERS = 'celadon.django:workers'
QUEUE, DEAD = 'shop.default', 'shop.default.dead'
# The libraries, and the package from which the project imports `task`.
SETUPS = {
    '6.1': ('"django==6.1.*"', 'django.tasks'),
    '6.0': ('"django==6.0.*"', 'django.tasks'),
    '5.2': ('"django==5.2.*" django-tasks', 'django_tasks'),
    '6.1 with django-tasks': ('"django==6.1.*" django-tasks', 'django_tasks'),  # as Wagtail installs
}
PRELUDE = '''
import asyncio, contextlib, datetime, os, time, django
django.setup()
from django.db import connection, transaction
from django.utils import timezone
from jobs.tasks import *
'''


def only_on(*setups):
    return pytest.mark.parametrize('setup', setups, indirect=True)


def page_block(first_line):
    return re.search(rf'^```\w+\n({re.escape(first_line)}.*?)^```$', PAGE, re.MULTILINE | re.DOTALL)[1]


@pytest.fixture(scope='session')
def make_environment(installers, newest_python):
    """Returns the `bin` of a virtual environment with the given libraries. Django 5.2 gets Debian's Python."""
    folders = {}

    def make(libraries):
        if libraries not in folders:
            folders[libraries] = Path(process.make_folder())
            python = '/usr/bin/python3' if '5.2' in libraries else newest_python
            print(Shell(folders[libraries], **installers).run(f'uv venv --python {python} && uv pip install --compile-bytecode {libraries}'))
        return folders[libraries] / '.venv/bin'

    return make


@pytest.fixture(params=['6.1', '6.0', '5.2'])
def setup(request, make_environment):
    libraries, package = SETUPS[request.param]
    return make_environment(f'{libraries} "psycopg[binary,pool]" mysqlclient pytest-django'), package


@pytest.fixture(scope='session')
def postgres():
    with Postgres() as postgres:
        yield postgres


class Site(Application):
    """A copy of django_site/, with a virtual host and empty tables."""

    def __init__(self, folder, bus, postgres, setup):
        super().__init__(folder, bus.url())
        self.bus, self.postgres = bus, postgres
        shutil.copytree(Path(__file__).parent / 'django_site', folder, dirs_exist_ok=True)
        (folder / 'notes').touch()
        self.database = {'ENGINE': 'django.db.backends.postgresql', 'NAME': 'postgres', 'USER': 'shop', 'HOST': postgres.options['host']}
        self.environment.update(PATH=f'{setup[0]}:/usr/bin:/bin', TASKS_PACKAGE=setup[1], DJANGO_SETTINGS_MODULE='settings')
        self.configure()
        postgres.query('DROP SCHEMA public CASCADE; CREATE SCHEMA public')
        self.migrate()

    def configure(self, queues=('default',), options=None, **settings):
        backend = {'BACKEND': 'celadon.django.Backend', 'QUEUES': queues, 'OPTIONS': {'prefix': 'shop.', **(options or {})}}
        self.environment['SETTINGS'] = json.dumps({'DATABASES': {'default': self.database}, 'TASKS': {'default': backend}, **settings})

    def manage(self, *arguments, **variables):
        return self.run('python3', '-m', 'django', *arguments, **variables)

    def migrate(self):
        done = self.manage('migrate', '--run-syncdb')
        assert done.returncode == 0, done.stderr

    def use_database(self, database):
        self.database = database
        self.configure()
        self.migrate()

    def use_sqlite(self):
        self.use_database({'ENGINE': 'django.db.backends.sqlite3', 'NAME': 'shop.db'})

    def spawn_python(self, source, **variables):
        """Run code as the web process."""
        return WorkerProcess('python3', '-c', PRELUDE + textwrap.dedent(source), cwd=self.folder, env=self.environment | variables)

    def spawn_command(self, *arguments):
        return WorkerProcess('python3', '-m', 'django', 'celadon_worker', *arguments, cwd=self.folder, env=self.environment)

    def extend_tasks(self, source):
        with open(self.folder / 'jobs/tasks.py', 'a') as file:
            file.write(textwrap.dedent(source) + '\n')

    def python(self, source, **variables):
        """Run code as the web process, and return its output."""
        done = self.run('python3', '-c', PRELUDE + textwrap.dedent(source), **variables)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def notes(self, kind):
        lines = (self.folder / 'notes').read_text().split('\n')[:-1]
        return [values for name, *values in map(json.loads, lines) if name == kind]

    def await_notes(self, kind, count=1):
        poll(lambda: len(self.notes(kind)) >= count, f'{count} notes of {kind}')
        return self.notes(kind)

    def take_bodies(self, queue, count=None):
        return [json.loads(message.body) for message in self.bus.take(queue, count)]

    def count_outbox_rows(self):
        return self.postgres.query('SELECT count(*) FROM celadon_outbox')[0][0]

    def bookings(self):
        return dict(self.postgres.query('SELECT id, bookings FROM jobs_order'))

    def await_bookings(self, numbers):
        poll(lambda: set(numbers) <= {number for number, count in self.bookings().items() if count}, 'the bookings', 4 * PATIENCE_S)


@pytest.fixture
def site(tmp_path, broker, postgres, setup):
    return Site(tmp_path, broker.vhost(), postgres, setup)


read_metrics = WorkerProcess.read_metrics
