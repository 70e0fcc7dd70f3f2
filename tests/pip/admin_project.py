# SPDX-License-Identifier: Apache-2.0
"""The project admin_site/, which has Django's admin and the records. Its defaults are SQLite and the embedded broker."""
import contextlib
import json
import shutil
import socket
import textwrap
from pathlib import Path

import pytest

from parts import poll, process
from parts.worker_command import Application, WorkerProcess

PRELUDE = '''import django
django.setup()
from django.db import connection, transaction
from shop.tasks import *
from tools import *
operator = Operator()
'''
MIGRATED = {}  # by Python: an SQLite file with empty tables


class AdminProject(Application):
    def __init__(self, folder, setup):
        super().__init__(folder, f'bus://{folder}/bus.db?synchronous=normal')
        shutil.copytree(Path(__file__).parent / 'admin_site', folder, dirs_exist_ok=True)
        (folder / 'ledger').touch()
        self.environment.update(PATH=f'{setup[0]}:/usr/bin:/bin', TASKS_PACKAGE=setup[1], DJANGO_SETTINGS_MODULE='settings', LANG='C.UTF-8')
        if setup not in MIGRATED:
            self.manage('migrate')
            MIGRATED[setup] = shutil.copy(folder / 'shop.db', process.make_folder())
        shutil.copy(MIGRATED[setup], folder)

    def configure(self, **settings):
        self.environment['SETTINGS'] = json.dumps(json.loads(self.environment.get('SETTINGS', '{}')) | settings)

    def use_database(self, database):
        self.configure(DATABASES={'default': database})
        self.manage('migrate')

    def _run_python(self, *arguments):
        done = self.run('python3', *arguments)
        assert done.returncode == 0, f'{done.stdout[-5000:]}\n{done.stderr}'
        return done.stdout

    def manage(self, *arguments):
        return self._run_python('-m', 'django', *arguments)

    def check(self, source):
        """Runs a script with the names of tools.py, and returns its last line of output."""
        (self.folder / 'script.py').write_text(PRELUDE + textwrap.dedent(source))
        return self._run_python('-W', 'error::PendingDeprecationWarning', 'script.py').rstrip('\n').rpartition('\n')[2]

    @contextlib.contextmanager
    def serve(self, browser):
        """Runs Django's server, logs the browser in, and yields the address of the application's pages."""
        session = self.check("print(operator.client.cookies['sessionid'].value)")
        port = process.free_port()
        with WorkerProcess('python3', '-m', 'django', 'runserver', '--noreload', f'127.0.0.1:{port}', cwd=self.folder, env=self.environment):
            poll(lambda: is_listening(port), "Django's server")
            browser.open(f'http://127.0.0.1:{port}/static/celadon/admin.css')
            browser.run('document.cookie = `sessionid=${arguments[0]}; path=/`', session)
            yield f'http://127.0.0.1:{port}/admin/celadon_records'


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(('127.0.0.1', port)) == 0


@pytest.fixture
def admin(tmp_path, setup):
    return AdminProject(tmp_path, setup)
