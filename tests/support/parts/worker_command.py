# SPDX-License-Identifier: Apache-2.0
"""An application in a folder, and `celadon worker` as a process that runs that application."""

import os
import re
import subprocess
import sys
import textwrap
import urllib.request

from .bridge import program
from .example import Example
from .python_service import driver_environment
from .waiting import PATIENCE_S


class WorkerProcess(Example):
    @property
    def pid(self):
        return self._process.pid

    def wait_for(self, text, start=0):
        return self.log.first(lambda line: text in line, start, what=text)

    def count(self, text):
        return sum(text in line for line in self.log.items())

    def http_port(self):
        return int(re.search(r'port (\d+)', self.wait_for('WORKER-HTTP'))[1])

    def read_metrics(self):
        """The samples by their names and labels, without the common prefix."""
        with urllib.request.urlopen(f'http://127.0.0.1:{self.http_port()}/metrics', timeout=PATIENCE_S) as response:
            return {name: float(value) for name, value in re.findall(r'(?m)^celadon_worker_(\S+) (\S+)$', response.read().decode())}


class Application:
    """`modules` has the source of each module. The command finds the tests' own Python first."""

    def __init__(self, folder, url, **modules):
        self.folder = folder
        self.environment = {**driver_environment(), 'CELADON_URL': url, 'PYTHONDONTWRITEBYTECODE': '1',
                            'PATH': f'{os.path.dirname(sys.executable)}:{os.environ["PATH"]}'}
        for name, source in modules.items():
            (folder / f'{name}.py').write_text(textwrap.dedent(source))

    def spawn(self, *arguments, **variables):
        return WorkerProcess(program(), 'worker', *arguments, cwd=self.folder, env=self.environment | variables)

    def start(self, *arguments, **variables):
        """Returns when the first worker is ready."""
        worker = self.spawn(*arguments, **variables)
        try:
            worker.wait_for('WORKER-READY')
        except BaseException:
            worker.__exit__()
            raise
        return worker

    def run(self, *argv, **variables):
        """Run any command to its end."""
        return subprocess.run(argv, cwd=self.folder, env=self.environment | variables, capture_output=True, text=True, timeout=PATIENCE_S, check=False)

    def fail(self, *arguments, **variables):
        """The exit status and the standard error of a command that does not start."""
        done = self.run(program(), 'worker', *arguments, **variables)
        return done.returncode, done.stderr
