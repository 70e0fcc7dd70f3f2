# SPDX-License-Identifier: Apache-2.0
"""What the benchmarks share: programs whose output is heard, the order of contenders, and how results are judged.

It also has the parts of tests/support found, so they are imported after it."""
from __future__ import annotations

import argparse
import os
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, Optional

ROOT = Path(__file__).resolve().parents[1]
BUILD = Path(os.environ.get('CELADON_BUILD', ROOT / 'build'))
NODE = ROOT / 'bench/node'
sys.path.insert(0, str(ROOT / 'tests/support'))

from parts import Feed, TookTooLong, process, releases  # noqa: E402

HEAR_S = 60
EVENT_KIB = 60  # of mem_max, for an event in hand and its TLS connection; bridge/config/capacity.c wants as much


def mem_max(in_flight):
    """What a bridge needs that has so many events in hand; no less than its default."""
    return f'{max(128, in_flight * EVENT_KIB // 1024 + 1)}MiB'


def amqp_url(vhost: Any) -> str:
    """The URL as programs know it that are not Celadon's."""
    return str(vhost.url().replace('rabbit://', 'amqp://', 1))


def install_node_modules() -> None:
    if not (NODE / 'node_modules').exists():
        subprocess.run(['npm', 'ci', '--loglevel=error'], cwd=NODE, check=True)


def add_baseline_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument('--baseline', metavar='PROGRAM', help='another build of celadon, which runs as the contender "baseline"')


def add_queue_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument('--broker', action='append', choices=list(releases.BROKERS), help='the version of RabbitMQ; may be repeated (default: oldest and newest)')
    parser.add_argument('--queue', action='append', choices=('classic', 'quorum'), help='the type of the durable queue; may be repeated (default: both)')


def chosen_brokers(arguments: argparse.Namespace) -> list[str]:
    return arguments.broker or [releases.OLDEST, releases.NEWEST]


def chosen_queue_types(arguments: argparse.Namespace) -> list[str]:
    return arguments.queue or ['classic', 'quorum']


def vhost_with_queue(broker: Any, name: str, queue_type: str = 'classic') -> Any:
    """A new virtual host with a durable queue."""
    vhost = broker.vhost()
    with vhost.channel() as channel:
        channel.queue_declare(name, durable=True, auto_delete=False, arguments={'x-queue-type': queue_type})
    return vhost


def version(*command: str) -> str:
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=True)
    return done.stdout.split('/')[-1].strip()


def machine(broker: Any = None, **versions: str) -> str:
    """Where this is measured, and with what."""
    cpu = re.search(r'model name\s*: (.*)', Path('/proc/cpuinfo').read_text(encoding='utf-8'))
    if broker:
        versions = {'RabbitMQ': broker.evaluate('rabbit_misc:version()').strip('"'), **versions}
    return ', '.join([cpu[1] if cpu else os.uname().machine, f'{os.cpu_count()} cores', f'Linux {os.uname().release}', f'load {os.getloadavg()[0]:.1f}',
                      *(f'{name} {number}' for name, number in versions.items())])


def rotated(things: Iterable[Any], by: int) -> list[Any]:
    """In another order in each round."""
    things = list(things)
    by %= len(things)
    return things[by:] + things[:by]


def ratios(mine: Sequence[Any], theirs: Sequence[Any], what: str = 'rate') -> list[float]:
    """Of each round."""
    return [getattr(a, what) / getattr(b, what) for a, b in zip(mine, theirs)]


def judge(title: str, values: Sequence[float], least: Optional[float] = None, most: Optional[float] = None) -> None:
    """Print how a goal was met. `values` has the figure of each round; the median decides."""
    kept = [value >= least if least is not None else value <= (most or 0) for value in (statistics.median(values), *values)]
    goal = f'at least {least:,}' if least is not None else f'at most {most:,}'
    verdict = 'NOT met' if not kept[0] else 'met' if all(kept) else 'met by the median, not in every round'
    print(f'  {title:<56}{statistics.median(values):>10,.2f}   rounds {min(values):,.2f} to {max(values):,.2f}; goal: {goal}, {verdict}')


def print_ratio(title: str, values: Sequence[float]) -> None:
    """Print the median and the range of a ratio that has no goal."""
    print(f'  {title:<56}{statistics.median(values):>10,.2f}   rounds {min(values):,.2f} to {max(values):,.2f}')


def print_beside_baseline(mine: Sequence[Any], baseline: Sequence[Any]) -> None:
    print_ratio('rate of celadon, beside baseline', ratios(mine, baseline))
    print_ratio('CPU time of celadon, beside baseline', ratios(mine, baseline, 'cpu_us'))


def perform(main: Callable[[], Any]) -> None:
    """Run it, and end the program."""
    try:
        sys.exit(main())
    except (RuntimeError, OSError, subprocess.SubprocessError) as error:
        sys.exit(f'bench/{Path(sys.argv[0]).name}: {error}')


class Program:
    def __init__(self, name, command):
        self.name = name
        self._log = Path(process.make_folder(), 'log')
        with self._log.open('w') as stderr:
            self._process = process.spawn(list(map(str, command)), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=stderr, text=True)
        self.pid = self._process.pid
        self._said = Feed(name)
        process.follow(self._process.stdout, lambda line: self._said.close() if line is None else self._said.append(line))

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        self.end()

    def hear(self, number, what, seconds=HEAR_S):
        """Line `number` of what it prints."""
        try:
            return self._said.get(number, seconds, what)
        except TookTooLong as error:
            raise RuntimeError(f'{error}\n{self._log.read_text()}') from error

    def await_log(self, text, seconds=HEAR_S):
        """Wait until it has logged that."""
        until = time.monotonic() + seconds
        while text not in self._log.read_text():
            if time.monotonic() > until or process.wait_end(self._process, 0.02):
                raise RuntimeError(f'{self.name} does not log {text}\n{self._log.read_text()}')

    def answer(self):
        """Send it an empty line."""
        self._process.stdin.write('\n')
        self._process.stdin.flush()

    def finish(self, seconds=HEAR_S):
        """Wait until it has ended by itself, as it should."""
        if not process.wait_end(self._process, seconds) or self._process.wait() != 0:
            raise RuntimeError(f'{self.name} ends with status {self._process.returncode}\n{self._log.read_text()}')

    def cpu_us(self):
        return process.cpu_us(self.pid)

    def list_processes(self) -> list[int]:
        """The ids of the process and its descendants, such as jq or Celery's pool."""
        found = [self.pid]
        for pid in found:
            for path in Path(f'/proc/{pid}/task').glob('*/children'):
                found += map(int, path.read_text(encoding='ascii').split())
        return found

    def total_cpu_us(self) -> float:
        return float(sum(map(process.cpu_us, self.list_processes())))

    def check_running(self) -> None:
        if process.wait_end(self._process, 0):
            raise RuntimeError(f'{self.name} has ended unexpectedly\n{self._log.read_text()[-4000:]}')

    def wake_ups(self):
        """How often its threads have gone to sleep."""
        return sum(int(re.search(r'\nvoluntary_ctxt_switches:\s*(\d+)', (task / 'status').read_text())[1])
                   for task in Path(f'/proc/{self.pid}/task').iterdir())

    def end(self):
        process.end(self._process)
