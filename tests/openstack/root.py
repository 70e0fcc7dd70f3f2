# SPDX-License-Identifier: Apache-2.0
"""Programs that run in a Debian of their own, which is made of layers.

Design notes. The layers below stay as they are. What is written goes to the folder `changes`, which may become a layer itself. Nothing
stays mounted, however the run ends: tools/openstack gives it mounts of its own."""

import pathlib
import signal
import subprocess

from parts import PATIENCE_S, Feed, process

ENVIRONMENT = {'PATH': '/usr/sbin:/usr/bin:/sbin:/bin', 'HOME': '/root', 'LANG': 'C.UTF-8', 'PYTHONDONTWRITEBYTECODE': '1'}


class Root:
    def __init__(self, folder, layers, environment):
        """`folder` gets `changes`, and `root`, where all layers are seen as one. The first layer lies on top."""
        self.path = pathlib.Path(folder, 'root')
        self.logs = {}  # of programs, by their names
        self._environment = ENVIRONMENT | environment
        self._programs = {}
        for name in 'root', 'changes', 'work':
            pathlib.Path(folder, name).mkdir()
        where = f'lowerdir={":".join(map(str, layers))},upperdir={folder}/changes,workdir={folder}/work'
        subprocess.run(['mount', '-t', 'overlay', 'overlay', '-o', where, self.path], check=True)
        subprocess.run(['mount', '-t', 'proc', 'proc', self.path / 'proc'], check=True)
        subprocess.run(['mount', '-t', 'tmpfs', 'tmpfs', self.path / 'dev/shm'], check=True)

    def write(self, path, text):
        file = self.path / path.lstrip('/')
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text, encoding='utf-8')

    def run(self, *argv, text=''):
        """Run a program to its end, with `text` to read; returns what it prints."""
        done = subprocess.run(['chroot', self.path, *argv], env=self._environment, input=text, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise RuntimeError(f'{" ".join(argv)} ended with {done.returncode}:\n{done.stdout}{done.stderr}')
        return done.stdout

    def start(self, name, argv):
        """Start a program; the Feed of its lines."""
        log = self.logs[name] = Feed(name)
        program = self._programs[name] = process.spawn(['chroot', self.path, *argv], env=self._environment, stdin=subprocess.DEVNULL,
                                                       stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors='replace')
        process.follow(program.stdout, lambda line: log.close() if line is None else log.append(line))
        return log

    def send(self, name, number):
        """Send a signal to a program."""
        self._programs[name].send_signal(number)

    def stop(self, name):
        process.end(self._programs.pop(name), signal.SIGTERM, PATIENCE_S)

    def close(self):
        """End all programs, the last one first."""
        for name in reversed([*self._programs]):
            self.stop(name)
        subprocess.run(['umount', '--recursive', self.path], check=True)
