# SPDX-License-Identifier: Apache-2.0
"""The driver for Python wherever code runs: threads, greenlets, handlers of signals, children of forks, coroutines, interpreters."""

import importlib.util
import subprocess
import sys

import pytest

from parts import releases
from parts.python_service import PYTHON, driver_environment
from test_python import run_service

pytest.importorskip('celadon._core', reason='built without the headers of Python')

EVENTLET = 'import eventlet; eventlet.monkey_patch()'
PATCHES = {'threads': '', 'eventlet': EVENTLET, 'gevent': 'from gevent import monkey; monkey.patch_all()',
           'eventlet on asyncio': f'import os, sys; os.environ["EVENTLET_HUB"] = "asyncio"; sys.path.insert(0, "FOLDER"); {EVENTLET}'}

# With greenlets, nobody would answer a call that stops its thread.
EVERYWHERE = '''
import asyncio
import celadon

class Endpoint:
    def wait(self, ctxt):
        signal.setitimer(signal.ITIMER_REAL, 0.05)  # while nothing runs but the hub, or the main thread calls
        return notified.wait(20)

    async def echo(self, ctxt, msg, seconds):
        await asyncio.sleep(seconds)
        return msg

    async def info(self, ctxt, publisher_id, event_type, payload, metadata):
        await asyncio.sleep(0)
        notified.set()

def serve(topic):
    server = oslo_messaging.get_rpc_server(transport, oslo_messaging.Target(topic=topic, server='s'), [Endpoint()], executor=sys.argv[2])
    server.start()
    return server

notified = threading.Event()
notifications = oslo_messaging.get_notification_transport(cfg.CONF, sys.argv[1])
listener = oslo_messaging.get_notification_listener(notifications, [oslo_messaging.Target(topic='n')], [Endpoint()], executor=sys.argv[2])
listener.start()
notifier = oslo_messaging.Notifier(notifications, 'p', driver='messagingv2', topics=['n'])
signal.signal(signal.SIGALRM, lambda *_: notifier.info({}, 'e', {}))
second = serve('second')
assert oslo_messaging.get_rpc_client(transport, oslo_messaging.Target(topic='second')).call({}, 'wait')
assert call('second') == 1
assert celadon.wait(Endpoint().echo({}, 2, 0.01)) == 2

child = os.fork()
if child == 0:
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    signal.alarm(60)  # instead of a hang
    if sys.argv[2] == 'eventlet':
        eventlet.hubs.use_hub()  # as oslo.service does
    childs = serve('child')
    os._exit(0 if call('child') == 1 else 3)
while os.waitpid(child, os.WNOHANG) == (0, 0):
    assert call('t') == 1
for one in listener, second, server:
    one.stop()
    one.wait()
'''


def patch(kind, folder):
    """Debian 12's eventlet has no such hub, but runs with the code of a later one."""
    if kind == 'eventlet on asyncio' and not importlib.util.find_spec('eventlet.hubs.asyncio'):
        release = releases.prepare('trixie')
        subprocess.run([releases.OTHER_DEBIAN, release, 'cp', '-r', '/usr/lib/python3/dist-packages/eventlet', folder], check=True)
    return PATCHES[kind].replace('FOLDER', str(folder))


@pytest.mark.parametrize('kind', PATCHES)
def test_threads_and_greenlets_and_handlers_of_signals_and_children_send_and_serve(kind, tmp_path):
    if kind == 'eventlet on asyncio' and sys.version_info >= (3, 14):
        pytest.skip('this hub does not start in a forked child, even without Celadon')
    done = run_service(EVERYWHERE, patch=patch(kind, tmp_path))
    assert (done.returncode, done.stderr) == (0, '')


def test_a_second_interpreter_of_a_process_is_refused():
    """As mod_wsgi has them: they would take each other's requests."""
    done = subprocess.run([*PYTHON, '-c', '''
import celadon
import _xxsubinterpreters as interpreters  # has another name since Python 3.13
interpreters.run_string(interpreters.create(), 'import celadon')
'''], env=driver_environment(), capture_output=True, text=True, check=False)
    if 'No module' in done.stderr:
        pytest.skip('this Python has no module for interpreters')
    assert 'ImportError' in done.stderr and 'WSGIDaemonProcess' in done.stderr


def test_what_a_native_thread_has_to_say_is_logged_where_greenlets_run():
    """Greenlets that wait for a lock of the log would otherwise wait for ever, if a thread of tpool has it."""
    done = run_service('''
import logging
from eventlet import patcher, tpool

class Lines(logging.Handler):
    def emit(self, record):
        if 'unanswered_calls=1' in record.getMessage():
            print(get_ident() == main, flush=True)
            os._exit(0)

def ask():
    try:
        oslo_messaging.get_rpc_client(transport, oslo_messaging.Target(topic='nobody'), timeout=0.1).call({}, 'm')
    except oslo_messaging.MessagingTimeout:
        pass

get_ident = patcher.original('_thread').get_ident
main = get_ident()
logging.getLogger('celadon').addHandler(Lines())
logging.getLogger('celadon').setLevel('INFO')
tpool.execute(ask)
time.sleep(60)
''', patch=EVENTLET)
    assert (done.stdout, done.stderr) == ('True\n', '')
