# SPDX-License-Identifier: Apache-2.0
"""`bench/soak --minutes`: a bridge and a Python worker with steady traffic, failures, reloads and reconnects; README.md has the method."""
import functools
import math
import os
import statistics
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, NamedTuple

import amqp

from programs import BUILD, ROOT, Program, machine
from parts import Bridge, RabbitMQ, entry_config, poll, process, releases
from parts.rabbitmq import Vhost
from soak_traffic import BRIDGE_QUEUE, QUEUES, Ledger, send_events, serve_api
from soak_worker import GOOD
from traffic import print_header, print_row

PERIODS = 6  # the last period is compared with the first
CYCLE_S_MAX = 30  # each cycle has one reload and one reconnect
SAMPLES_PER_CYCLE = 10
HISTORY_EVENTS = 32768  # the number of outcomes that the bridge remembers for `where`
WARM_UP_S_MAX = 600


class Quantity(NamedTuple):
    """The last period may reach the first period's value times `factor`, plus `margin`."""
    title: str
    factor: float = 1
    margin: float = math.inf


MEMORY = Quantity('anonymous memory (MiB)', margin=1)
DESCRIPTORS = Quantity('descriptors', margin=2)  # connections to the API come and go
MEDIAN_DELAY = Quantity('median delay (ms)', factor=1.5, margin=2)
P99_DELAY = Quantity('p99 delay (ms)')  # without a limit, because it depends on the reconnects' random backoff
LOAD = Quantity('load average')

Figures = dict[tuple[str, Quantity], float]  # the string names the measured process or consumer


class Period(NamedTuple):
    begun: float
    ended: float
    usage: Figures


def make_config(url: str, api_url: str, port: int, reloads: int) -> str:
    """Each reload changes every route. With the short `hold_max`, flaky events pass through a delay queue."""
    concurrency = 16 + reloads % 2
    inbound = [{'name': f'to-{queue}', 'from': {'http': f'/{queue}'}, 'to': {'queue': queue, 'declare': False}, 'concurrency': concurrency}
               for queue in QUEUES]
    outbound = {'name': BRIDGE_QUEUE, 'from': {'queue': BRIDGE_QUEUE}, 'to': {'url': api_url}, 'concurrency': concurrency, 'hold_max': '1s'}
    return str(entry_config(url, *inbound, outbound, port=port, park={'ladder': ['1s', '3s']}))


def fill_history(vhost: Vhost) -> None:
    """The history is a ring of 1.5 MiB, whose pages become resident at their first use. The soak's own traffic would fill the ring for most of an hour."""
    with vhost.channel() as channel:
        for number in range(HISTORY_EVENTS):
            message = amqp.Message('{}', message_id=f'warm-up-{number}')
            amqp.Channel.basic_publish(channel, message, routing_key=BRIDGE_QUEUE)  # without waiting for a publisher confirm
        poll(lambda: not channel.queue_declare(BRIDGE_QUEUE, passive=True).message_count, 'the end of the warm-up', WARM_UP_S_MAX)


def anonymous_mib(pid: int) -> float:
    """The resident size also has the pages of files. The kernel can evict those pages at any time, which would hide growth."""
    with open(f'/proc/{pid}/smaps_rollup', encoding='ascii') as lines:
        return sum(int(line.split()[1]) for line in lines if line.startswith(('Anonymous:', 'Swap:'))) / 1024


class Soak:
    def __init__(self, vhost: Vhost, bridge: Any, worker: Program, configure: Callable[[int], str]) -> None:
        self._vhost, self._bridge, self._worker, self._configure = vhost, bridge, worker, configure
        self.cycles = 0

    def _sample(self) -> Figures:
        self._worker.check_running()
        if not self._bridge.rss_bytes():
            raise RuntimeError(f'the bridge has ended with status {self._bridge.wait_exit()}: {self._bridge.log.items()[-20:]}')
        return {('bridge', MEMORY): anonymous_mib(self._bridge.pid()),
                ('worker', MEMORY): anonymous_mib(self._worker.pid),
                ('bridge', DESCRIPTORS): self._bridge.descriptors(),
                ('worker', DESCRIPTORS): len(os.listdir(f'/proc/{self._worker.pid}/fd')),
                ('machine', LOAD): os.getloadavg()[0]}

    def _run_cycle(self, seconds: float) -> list[Figures]:
        self.cycles += 1
        begun, samples = time.monotonic(), []
        self._vhost.close_connections()
        for number in range(1, SAMPLES_PER_CYCLE + 1):
            time.sleep(max(0, begun + seconds * number / SAMPLES_PER_CYCLE - time.monotonic()))
            samples.append(self._sample())
            if number == SAMPLES_PER_CYCLE // 2:
                self._bridge.reload(self._configure(self.cycles))
        return samples

    def run_period(self, seconds: float, sender: Future[None]) -> Period:
        begun, samples = time.monotonic(), []
        cycles = math.ceil(seconds / CYCLE_S_MAX)
        for _ in range(cycles):
            samples += self._run_cycle(seconds / cycles)
            if sender.done():
                raise RuntimeError(f'the sender has failed: {sender.exception()}; log of the bridge: {self._bridge.log.items()[-20:]}')
        usage = {key: statistics.median(sample[key] for sample in samples) for key in samples[0]}
        print(time.strftime('%H:%M:%S'), ', '.join(f'{name} {quantity.title} {value:.1f}' for (name, quantity), value in usage.items()), file=sys.stderr)
        return Period(begun, time.monotonic(), usage)


def measure_delays(ledger: Ledger, period: Period) -> Figures:
    """The delays of the good events that were sent in this period. A consumer without a success has an infinite delay."""
    events = [event for event in ledger.accepted if period.begun <= event.sent_at < period.ended and event.kind == GOOD and event.number in ledger.delays_s]
    figures = {}
    for queue in QUEUES:
        delays_ms = sorted(1000 * ledger.delays_s[event.number][0] for event in events if event.queue == queue) or [math.inf]
        figures[queue, MEDIAN_DELAY] = statistics.median(delays_ms)
        figures[queue, P99_DELAY] = delays_ms[len(delays_ms) * 99 // 100]
    return figures


def report_growth(periods: list[Figures], period_minutes: float) -> list[str]:
    """Print the figures of all periods. Returns the faults."""
    faults = []
    print_header('Minutes', *(f'{number * period_minutes:.3g}–{(number + 1) * period_minutes:.3g}' for number in range(len(periods))))
    for name, quantity in periods[0]:
        values = [figures[name, quantity] for figures in periods]
        print_row(f'{name}: {quantity.title}', *(f'{value:,.1f}' for value in values))
        if values[-1] > (limit := values[0] * quantity.factor + quantity.margin):
            faults.append(f'{name}: {quantity.title} grew from {values[0]:.1f} to {values[-1]:.1f}; the limit is {limit:.1f}')
    return faults


def soak_on(vhost: Vhost, api_url: str, ledger: Ledger, minutes: float, per_second: float) -> list[str]:
    """Returns the faults."""
    port, stop, period_s = process.free_port(), threading.Event(), 60 * minutes / PERIODS
    configure = functools.partial(make_config, vhost.url(), api_url, port)
    command = ['env', f'PYTHONPATH={BUILD}/python', sys.executable, ROOT / 'bench/soak_worker.py', vhost.url(), ledger.path]
    with Bridge(configure(0)) as bridge, Program('the worker', command) as worker, ThreadPoolExecutor() as threads:
        bridge.ready()
        worker.hear(0, 'its start')
        fill_history(vhost)
        soak = Soak(vhost, bridge, worker, configure)
        sender = threads.submit(send_events, port, per_second, ledger, stop)
        try:
            periods = [soak.run_period(period_s, sender) for _ in range(PERIODS)]
        finally:
            stop.set()
        sender.result()
        faults = ledger.settle(vhost)
        print(f'{minutes:g} minutes, {soak.cycles} reloads, {soak.cycles} reconnects')
        ledger.print_table()
        faults += report_growth([period.usage | measure_delays(ledger, period) for period in periods], minutes / PERIODS)
        if status := bridge.drain():
            faults.append(f'the bridge has ended with status {status} after SIGTERM')
    return faults


def soak_events(minutes: float, per_second: float) -> int:
    """Returns the exit status."""
    ledger = Ledger()
    with RabbitMQ(version=releases.NEWEST) as broker, serve_api(ledger) as api_url:
        print(machine(broker), flush=True)
        vhost = broker.vhost()
        with vhost.channel() as channel:
            for queue in QUEUES:
                channel.queue_declare(queue, durable=True, auto_delete=False, arguments={'x-queue-type': 'quorum'})
        faults = soak_on(vhost, api_url, ledger, minutes, per_second)
    print('\nFAILED:' if faults else '\npassed: no event is missing, and nothing grew beyond its limit', *faults, sep='\n  ')
    return 1 if faults else 0
