# SPDX-License-Identifier: Apache-2.0
"""Services in Python on the driver of the build under test, each a process of its own."""

import functools
import os
import pathlib
import re
import shutil
import subprocess
import sys

from . import process, releases
from .bridge import program
from .waiting import Feed

PYTHON = [sys.executable, '-W', 'ignore']  # newer versions of oslo.messaging warn of executors
FOLDER = pathlib.Path(__file__).parents[1]  # where the programs are


@functools.cache
def driver_environment():
    """What has a process find the driver. A build with sanitizers wants theirs loaded first, which Python does not do by itself."""
    build = pathlib.Path(program()).parent
    needed = subprocess.run(['ldd', build / 'libceladon.so'], capture_output=True, text=True, check=True).stdout
    sanitizers = re.findall(r'=> (\S*/lib[at]san\.so\S*)', needed)
    more = {'LD_PRELOAD': ' '.join(sanitizers), 'PYTHONMALLOC': 'malloc', 'ASAN_OPTIONS': 'detect_leaks=0'} if sanitizers else {}
    return {**os.environ, 'PYTHONPATH': str(build / 'python'), **more}


def driver_libraries():
    """{name: path} of the libraries that the driver needs."""
    core = pathlib.Path(program()).parent / 'python/celadon/_core.abi3.so'
    return dict(re.findall(r'(\S+) => (/\S+)', subprocess.run(['ldd', core], stdout=subprocess.PIPE, text=True, check=True).stdout))


@functools.cache
def python_of(release):
    """PYTHON of another Debian, with its oslo.messaging. It is lent the libraries that the driver needs and that it lacks."""
    if not releases.prepare(release):
        return PYTHON
    lent = process.make_folder()
    missing = subprocess.check_output([releases.OTHER_DEBIAN, release, 'sh', '-c', 'for path; do test -e "$path" || echo "$path"; done', 'sh',
                                       *driver_libraries().values()], text=True)
    for path in missing.splitlines():
        shutil.copy(path, lent)
    return [releases.OTHER_DEBIAN, release, 'env', f'LD_LIBRARY_PATH={lent}', '/usr/bin/python3', *PYTHON[1:]]


class PythonService:
    """A program of tests/support, which `command` runs; what it says is in `said`. `variables` are for its environment."""

    def __init__(self, name, *arguments, command=PYTHON, **variables):
        self.said = Feed(name)
        self._process = process.spawn([*command, str(FOLDER / name), *map(str, arguments)], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True,
                                      env={**driver_environment(), **{variable: str(value) for variable, value in variables.items()}})
        self._reader = process.follow(self._process.stdout, self._take)

    @property
    def pid(self):
        return self._process.pid

    def close(self):
        """End it with kill -9, if it has not ended."""
        process.end(self._process)
        self._reader.join()

    def _take(self, line):
        if line is None:
            self.said.close()
        else:
            self.said.append(line)
