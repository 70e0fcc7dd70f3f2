# SPDX-License-Identifier: Apache-2.0
"""For the tests' scripts, which run as the web process: an operator who uses the pages' own forms, and a worker."""
import contextlib
import datetime
import html.parser
import subprocess
import sys
import time
from pathlib import Path

from django.contrib.auth.models import Permission, User
from django.db.models import F
from django.test import Client
from django.utils import timezone

from celadon._django.records import results
from shop import tasks

LIST, QUEUES = '/admin/celadon_records/record/', '/admin/celadon_records/overview/'
PATIENCE_S = 120


class Page(html.parser.HTMLParser):
    """`text` is that of the content, and `ids` are those of the listed tasks."""

    def __init__(self, client, response):
        super().__init__()
        self.client, self.status, self.html = client, response.status_code, response.content.decode()
        self.url = response.wsgi_request.get_full_path()
        self.forms, self.ids, self._texts = [], [], []
        self.feed(self.html.partition('id="content-start"')[2].partition('>')[2])
        self.text = ' '.join(''.join(self._texts).split())
        self.buttons = [label for _, buttons in self.forms for label in buttons]
        self.messages = [str(message) for message in (getattr(response, 'context_data', None) and response.wsgi_request._messages or ())]
        print(self.status, self.url, self.text[:1500], sep=' | ')

    def handle_starttag(self, tag, pairs):
        attributes = dict(pairs)
        self._texts.append(' ')
        if tag == 'form':
            self.forms.append(({}, {}))
        elif tag == 'a' and attributes['href'].endswith('/change/'):
            self.ids.append(attributes['href'].split('/')[-3])
        elif tag == 'input' and attributes['type'] == 'hidden':
            self.forms[-1][0][attributes['name']] = attributes['value']
        elif tag == 'input' and attributes['type'] == 'submit':
            self.forms[-1][1][attributes['value']] = {attributes['name']: attributes['value']} if 'name' in attributes else {}

    def handle_data(self, text):
        self._texts.append(text)

    def post(self, fields):
        return Page(self.client, self.client.post(self.url, fields, follow=True))

    def press(self, label, **changes):
        fields, buttons = next(form for form in self.forms if label in form[1])
        return self.post(fields | buttons[label] | changes)

    def press_missing(self, name):
        """Sends the field of a button that the page does not have."""
        return self.post(self.forms[0][0] | {name: ''})

    def act(self, action, *selected):
        """Without `selected`, the operator selects all tasks of all pages."""
        ids = [result.id for result in selected] or self.ids
        return self.post(self.forms[-1][0] | {'action': action, 'index': 0, '_selected_action': ids, 'select_across': int(not selected)})

    def confirm(self):
        return self.press(*self.buttons)


class Operator:
    def __init__(self, *permissions, name='admin'):
        """A superuser, or a user with permissions such as 'view'."""
        user, _ = User.objects.get_or_create(username='-'.join([name, *permissions]), is_staff=True, is_superuser=not permissions)
        user.user_permissions.set(Permission.objects.filter(codename__in=[f'{permission}_record' for permission in permissions]))
        self.client = Client(enforce_csrf_checks=True)
        self.client.force_login(user)

    def open(self, where=LIST, **query):
        """`where` is a path, or a task's result."""
        return Page(self.client, self.client.get(where if isinstance(where, str) else f'{LIST}{where.id}/change/', query))

    def search(self, text):
        return set(self.open(q=text).ids)


def ids(*selected):
    return {result.id for result in selected}


def state(result):
    return results.state_of(results.find_record(result.id))


def count(line):
    return Path('ledger').read_text().splitlines().count(line)


def delay(task, *args):
    return task.using(run_after=timezone.now() + datetime.timedelta(hours=1)).enqueue(*args)


def enqueue_failure(*args, error='it has failed', cause='', **kwargs):
    Path('error').write_text(error)
    Path('cause').write_text(cause)
    return tasks.fail.enqueue(*args, **kwargs)


def wait_until(condition):
    limit = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < limit, 'the event has not come'
        time.sleep(0.1)


def let_pass(seconds):
    """Makes each record older."""
    results.select().update(**{name: F(name) - seconds for name in ('enqueued_at', 'due_at', 'changed_at', 'started_at', 'attempted_at')})


@contextlib.contextmanager
def worker():
    """The end is a kill, unless the block has stopped the worker."""
    with subprocess.Popen([sys.executable, '-m', 'django', 'celadon_worker']) as process:
        try:
            yield process
        finally:
            process.kill()


def work():
    """Runs a worker until it has consumed each message that is due. Each queue runs its tasks in order."""
    lasts = [tasks.echo.using(queue_name=name).enqueue() for name in ('default', 'mail')]
    unfinished = results.select().filter(results.match_state('waiting') | results.match_state('running'))
    with worker() as process:
        wait_until(lambda: not unfinished.exists())
        process.terminate()
        assert process.wait() == 0
    results.select().filter(id__in=ids(*lasts)).delete()
