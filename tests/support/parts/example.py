# SPDX-License-Identifier: Apache-2.0
"""A program of examples/ as a process, and the queue that it consumes."""

import pathlib
import subprocess

import amqp

from . import process
from .bridge import program
from .waiting import PATIENCE_S, Feed, poll


def built_example(name):
    return pathlib.Path(program()).parent / 'examples' / name


def wait_for_consumers(bus, queue, count):
    """Asks over AMQP, because the broker's statistics of a quorum queue are some seconds old."""
    def has_them():
        try:
            with bus.channel() as channel:
                return channel.queue_declare(queue, passive=True).consumer_count == count
        except amqp.NotFound:
            return False

    poll(has_them, f'{count} consumers of {queue}')


class Example:
    """For `with`, whose end is a kill -9. `log` has the lines of standard error. `options` are those of subprocess.Popen."""

    def __init__(self, *argv, **options):
        self.log = Feed(f'log of {argv}')
        self._process = process.spawn(list(map(str, argv)), stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, **options)
        self._reader = process.follow(self._process.stderr, lambda line: self.log.close() if line is None else self.log.append(line))

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        self.kill()
        print(self.log.name, *self.log.items()[-50:], sep='\n')

    def kill(self):
        if self._process.returncode is None:
            process.end(self._process)
        self._reader.join()

    def wait_exit(self, seconds=PATIENCE_S):
        assert process.wait_end(self._process, seconds), 'the example is still running'
        self.kill()
        return self._process.returncode

    def send_signal(self, number):
        self._process.send_signal(number)

    def stop(self, seconds=PATIENCE_S):
        """SIGTERM; returns the exit status."""
        self._process.terminate()
        return self.wait_exit(seconds)
