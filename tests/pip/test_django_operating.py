# SPDX-License-Identifier: Apache-2.0
"""The commands of docs/python/operating-django-tasks.md print what the page shows."""
import re

from django_project import only_on
from installing import ROOT
from parts import poll

PAGE = (ROOT / 'docs/python/operating-django-tasks.md').read_text()
VARYING = re.compile(r'[-0-9a-f]{36}|\d{4}-\d\d-\d\dT\S+|\S+:\d+ +\d+')  # ids, times, and a worker with an age
TASKS = '''
import os, time
from django.tasks import task

@task
def export():
    time.sleep(600)

@task
def send_receipt():
    if not os.path.exists('repaired'):
        raise OSError('the mail server is down')
'''


@only_on('6.1')
def test_each_command_of_the_page_prints_what_the_page_shows(site):
    def await_statuses(*statuses):
        poll(lambda: [status for status, in site.postgres.query('SELECT status FROM celadon_record ORDER BY task')] == [*statuses], str(statuses))

    (site.folder / 'store').mkdir()
    (site.folder / 'store/__init__.py').touch()
    (site.folder / 'store/tasks.py').write_text(TASKS)
    (site.folder / 'manage.py').write_text('from django.core import management\nmanagement.execute_from_command_line()\n')
    site.configure(options={'prefix': 'store.'}, INSTALLED_APPS=['celadon.django.Outbox', 'celadon.django.Records', 'store', 'jobs'])
    site.migrate()
    export_id = site.python('from store.tasks import *; send_receipt.enqueue(); print(export.enqueue().id)').strip()
    steps = re.findall(r'^```console\n\$ (.*?)\n(.*?)^```$', PAGE, re.MULTILINE | re.DOTALL)
    with site.spawn_command() as worker:
        await_statuses('RUNNING', 'FAILED')
        (site.folder / 'repaired').touch()
        for command, shown in steps:
            done = site.run('bash', '-c', command, ID=export_id)
            assert done.returncode == 0, done.stderr
            assert VARYING.sub('', done.stdout).split() == VARYING.sub('', shown).split(), command
        await_statuses('CANCELLED', 'SUCCESSFUL')
        assert worker.stop() == 0
