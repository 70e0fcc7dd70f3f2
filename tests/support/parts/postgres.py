# SPDX-License-Identifier: Apache-2.0
"""Debian's PostgreSQL, which listens only on a socket in its own folder."""

import contextlib
import signal
import subprocess
from pathlib import Path

import psycopg2

from . import process
from .waiting import PATIENCE_S, poll


class Postgres:
    """For `with`. `options` are those of a connection. Only with `syncs` does a commit wait for the disk."""

    def __init__(self, syncs=False):
        self._fsync = f'--fsync={"on" if syncs else "off"}'
        self._programs = max(Path('/usr/lib/postgresql').glob('*/bin'))
        self._folder = process.make_folder('postgres')
        self.options = {'host': self._folder, 'user': 'shop', 'dbname': 'postgres'}

    def __enter__(self):
        initdb = self._spawn('initdb', '--no-sync', '--auth=trust', '--username=shop', '--locale=C', '--encoding=UTF8', 'data')
        assert process.wait_end(initdb, 4 * PATIENCE_S)
        process.end(initdb)
        self._start()
        return self

    def __exit__(self, *unused):
        self._stop()

    @contextlib.contextmanager
    def outage(self, crashes=False):
        """A crash loses the commits that have not waited for the disk."""
        self._stop(signal.SIGQUIT if crashes else signal.SIGINT)
        try:
            yield
        finally:
            self._start()

    def _spawn(self, name, *arguments):
        return process.spawn([self._programs / name, *arguments], owner='postgres', cwd=self._folder, stdout=subprocess.DEVNULL)

    def _start(self):
        self._server = self._spawn('postgres', '-D', 'data', self._fsync, '-h', '', '-k', self._folder)
        poll(lambda: subprocess.run([self._programs / 'pg_isready', '-q', '-h', self._folder], check=False).returncode == 0, 'PostgreSQL')

    def _stop(self, how=signal.SIGINT):
        process.end(self._server, how)

    def query(self, statement):
        """The rows of the result, if the statement has a result."""
        with contextlib.closing(psycopg2.connect(**self.options)) as connection, connection:
            cursor = connection.cursor()
            cursor.execute(statement)
            return cursor.description and cursor.fetchall()
