# SPDX-License-Identifier: Apache-2.0
"""Tests an installation of `celadon worker`: `python3 run_worker.py PROGRAM…`, where PROGRAM… is `celadon`, or `python3 -m celadon`.

The worker gets one order from the embedded broker, and then SIGTERM. This program prints the folder of the package that the worker has imported."""
import os
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

PATIENCE_S = float(os.environ.get('CELADON_PATIENCE_S', 60))
JOBS = '''
import celadon

def handle(event):
    print(event.payload['order'], *celadon.__path__)
'''
# A publisher keeps the broker's file open until its process exits, and would log the deletion of the temporary folder.
PUBLISH = 'import celadon, sys; celadon.publish(sys.argv[1], "orders", {"order": 17})'


def read_help(*program):
    return subprocess.run([*program, 'worker', '--help'], stdout=subprocess.PIPE, text=True, check=True).stdout


def handle_an_order(program, folder):
    """--http makes the worker import the modules of its probes too."""
    Path(folder, 'jobs.py').write_text(JOBS)
    url = f'bus://{folder}/bus.db'
    command = [*program, 'worker', 'jobs:handle', '--queue', 'orders', '--url', url, '--http', '127.0.0.1:0']
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as worker:
        watchdog = threading.Timer(PATIENCE_S, worker.kill)
        watchdog.start()
        try:
            log = ''
            while 'WORKER-READY' not in log:
                line = worker.stderr.readline()
                assert line, f'the worker has not started:\n{log}'
                log += line
            subprocess.run([sys.executable, '-c', PUBLISH, url], cwd=folder, check=True)
            order, _, package = worker.stdout.readline().strip().partition(' ')
        finally:
            worker.terminate()
            log += worker.communicate()[1]
            watchdog.cancel()
    assert (order, worker.returncode) == ('17', 0), log
    return package


def main():
    program = sys.argv[1:]
    help_text = read_help(sys.executable, '-m', 'celadon')
    assert '--max-attempts' in help_text and read_help(*program) == help_text
    with tempfile.TemporaryDirectory() as folder:
        print(handle_an_order(program, folder))


main()
