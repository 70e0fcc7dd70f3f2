# SPDX-License-Identifier: Apache-2.0
"""The bridges and the workers, each with a virtual host of its own."""
import contextlib
import json
import os
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, NamedTuple, Optional

import amqp

from programs import BUILD, HEAR_S, ROOT, Program, amqp_url
from parts import process
from shapes import PAYLOADS
from traffic import PLAIN, QUEUE, QUORUM, new_vhost, route_config, start_bridge, start_inbound_bridge

from comparison.install import CAMEL_CLASSES, GO_PROGRAM, PYTHON_PACKAGES
from comparison.ledger import EVENTS_MAX, Ledger

BRIDGES = BRIDGE, GO, CAMEL = 'bridge', 'Go', 'Camel'
WORKERS = ASYNC, AIO_PIKA, FASTSTREAM, DEF, DRAMATIQ, CELERY = 'worker-async', 'aio-pika', 'FastStream', 'worker-def', 'Dramatiq', 'Celery'
# Three of those workers also run with other settings.
VARIANTS = BACKOFF, DRAMATIQ_DEFAULT, CELERY_CLASSIC, CELERY_DEFAULT = 'worker-backoff', 'Dramatiq-default', 'Celery-classic', 'Celery-default'
# These rivals run only in rows without failures, and mq-bridge's bridge only from a queue to HTTP.
MQ_BRIDGE, MQ_HANDLER, REPID = 'mq-bridge', 'mq-bridge-handler', 'Repid'
OUTBOUND_BRIDGES, ALL_WORKERS = (*BRIDGES, MQ_BRIDGE), (*WORKERS, REPID, MQ_HANDLER)
COMPARED_WITH = {GO: BRIDGE, CAMEL: BRIDGE, MQ_BRIDGE: BRIDGE,  # by rival
                 AIO_PIKA: ASYNC, FASTSTREAM: ASYNC, REPID: ASYNC,
                 DRAMATIQ: DEF, CELERY: DEF, MQ_HANDLER: DEF}
NEED_DELAY_QUEUE = GO, CAMEL, AIO_PIKA, FASTSTREAM
OUTBOUND, INBOUND = 'outbound', 'inbound'
BASES = {'base-async': ASYNC, 'base-def': DEF}  # the workers of another build
HANDLERS = {ASYNC: 'handle_in_loop', DEF: 'handle_in_thread'}  # in worker_programs.py
RUN_MODULE = sys.executable, '-S', '-m'  # -S hides the system's packages
GOGC = os.environ.get('GOGC', '400')
DATA = json.dumps(PAYLOADS['1kB'])


class Settings(NamedTuple):
    """The settings of all workers in a row."""
    handlers: int = 4
    prefetch: Optional[int] = 16  # None: each program's own default
    adds_retries: bool = True  # false: aio-pika and FastStream, which have no retries of their own, dead-letter a failed event
    round_trip_ms: int = 0  # that a proxy adds between the worker and the broker
    uses_command: bool = True  # false: Celadon's worker runs in a program, as it must before release 0.15
    backoff: Optional[str] = None  # for `celadon worker --backoff`
    is_quorum: bool = True  # false: the queues are classic, and Celery has its default, a direct exchange
    variables: tuple[str, ...] = ()  # for the worker's environment, each as NAME=VALUE


class Contender(contextlib.ExitStack):
    """`direction` and `concurrency` apply only to a bridge; a `concurrency` of None is the default of an outbound bridge.
    `port` is the API's for an outbound bridge, and otherwise the bridge's."""

    def __init__(self, broker: Any, name: str, retry_s: int = 1, direction: str = OUTBOUND, concurrency: Optional[int] = 16,
                 settings: Settings = Settings(), build: Path = BUILD) -> None:
        super().__init__()
        self.settings, self.build = settings, build
        self.name, self.direction, self.concurrency = name, direction, concurrency
        self.port, self.published = process.free_port(), 0
        self.ledger = Ledger(os.path.join(process.make_folder(in_memory=True), 'ledger'))
        self.vhost = self.enter_context(new_vhost(broker, QUORUM if settings.is_quorum else {}, [] if name in (DRAMATIQ, CELERY) else [QUEUE]))
        self.vhost.set_default_queue_type('quorum' if settings.is_quorum else 'classic')
        self.channel = self.enter_context(self.vhost.channel())
        if name in NEED_DELAY_QUEUE and not settings.adds_retries:
            self.channel.queue_declare('dead', durable=True, auto_delete=False, arguments=QUORUM)
            self._route_dead_letters(QUEUE, 'dead')
        elif name in NEED_DELAY_QUEUE and direction == OUTBOUND:
            self._add_delay_queue(retry_s)

    def _add_delay_queue(self, seconds: int) -> None:
        self.channel.queue_declare('delay', durable=True, auto_delete=False, arguments={**QUORUM, 'x-message-ttl': 1000 * seconds})
        self._route_dead_letters(QUEUE, 'delay')
        self._route_dead_letters('delay', QUEUE)

    def _route_dead_letters(self, source: str, target: str) -> None:
        self.vhost.set_policy(source, f'^{source}$', {'dead-letter-exchange': '', 'dead-letter-routing-key': target,
                                                      'dead-letter-strategy': 'at-least-once', 'overflow': 'reject-publish'})

    def _start_bridge(self) -> Program:
        if self.name == BRIDGE and self.direction == INBOUND:
            assert self.concurrency is not None
            program, self.port = start_inbound_bridge(self.vhost, self.concurrency)
            return program
        if self.name == BRIDGE:
            keys = {'concurrency': self.concurrency} if self.concurrency else {}
            return start_bridge(route_config(self.vhost, PLAIN, f'http://127.0.0.1:{self.port}', **keys))
        if self.name == MQ_BRIDGE:
            self.settings = Settings(handlers=self.concurrency, prefetch=2 * self.concurrency) if self.concurrency else Settings(prefetch=None)
            return self._start_worker()
        command = ['env', f'GOGC={GOGC}', str(GO_PROGRAM)] if self.name == GO else ['java', '-cp', f'{CAMEL_CLASSES}:{CAMEL_CLASSES}/*', 'Bridge']
        program = Program(self.name, [*command, self.direction, amqp_url(self.vhost), QUEUE, self.port, self.concurrency])
        program.await_log('READY')
        return program

    def _start_delay(self) -> int:
        """Returns the proxy's port."""
        port: int = process.free_port()
        command = [sys.executable, Path(__file__).with_name('delay.py'), port, self.vhost.broker.port, self.settings.round_trip_ms]
        self.enter_context(Program('delay', command)).await_log('READY')
        return port

    def _make_url(self) -> str:
        return amqp_url(self.vhost) if self.name in COMPARED_WITH else str(self.vhost.url())

    def _start_python(self, title: str, url: str, command: list[Any]) -> Program:
        packages = PYTHON_PACKAGES if self.name in COMPARED_WITH else self.build / 'python'
        settings = {**self.settings._asdict(), 'name': BASES.get(self.name, self.name), 'url': url, 'queue': QUEUE, 'ledger': self.ledger.path,
                    'api_port': self.port}
        variables = [f'PATH={Path(sys.executable).parent}', f'PYTHONPATH={packages}:{ROOT}/bench', f'CELADON_BENCH_WORKER={json.dumps(settings)}']
        if self.settings.prefetch:
            variables.append(f'dramatiq_queue_prefetch={self.settings.prefetch}')
        return Program(title, ['env', *variables, *self.settings.variables, *command])

    def _start_worker(self) -> Program:
        url = self._make_url()
        if self.name == REPID:  # ignores the URL's virtual host
            self.vhost.broker.evaluate(f'application:set_env(rabbit, default_vhost, <<"{self.vhost.name}">>)')
        if self.settings.round_trip_ms:
            url = url.replace(f':{self.vhost.broker.port}/', f':{self._start_delay()}/')
        return self._start_python(self.name, url, self._make_worker_command(url))

    def start_publisher(self, plan: Path) -> Program:
        command = [*RUN_MODULE, 'comparison.delayed_publisher', plan]
        return self.enter_context(self._start_python(f'the publisher for {self.name}', self._make_url(), command))

    def _make_worker_command(self, url: str) -> list[Any]:
        module, handlers, prefetch = 'comparison.worker_programs', self.settings.handlers, self.settings.prefetch
        if self.name in HANDLERS and self.settings.uses_command:
            flags = [f'--url={url}', f'--queue={QUEUE}', f'--concurrency={handlers}', '--log-level=warning', *([f'--prefetch={prefetch}'] if prefetch else [])]
            if self.settings.backoff:
                flags.append(f'--backoff={self.settings.backoff}')
            return [self.build / 'celadon', 'worker', f'{module}:{HANDLERS[self.name]}', *flags]
        if self.name == DRAMATIQ:
            return [*RUN_MODULE, 'dramatiq', f'{module}:set_up_dramatiq', '--processes=1', f'--threads={handlers}']
        return [*RUN_MODULE, module]

    def start(self) -> None:
        self.program = self.enter_context(self._start_bridge() if self.name in OUTBOUND_BRIDGES else self._start_worker())
        if self.direction == OUTBOUND and not self.wait(self._has_consumer, step_s=0.2):
            raise RuntimeError(f'{self.name} does not consume its queue after {HEAR_S} s')

    def _has_consumer(self) -> bool:
        with contextlib.suppress(amqp.NotFound), self.vhost.channel() as channel:
            return bool(channel.queue_declare(QUEUE, passive=True).consumer_count)
        return False

    def wait(self, holds: Callable[[], bool], seconds: float = HEAR_S, step_s: float = 0.02) -> bool:
        deadline = time.monotonic() + seconds
        while not (has_held := holds()) and time.monotonic() < deadline:
            self.program.check_running()
            time.sleep(step_s)
        return has_held

    def wait_handled(self, numbers: range, seconds: float = HEAR_S) -> bool:
        return self.wait(lambda: self.ledger.count_handled(numbers) == len(numbers), seconds)

    def _make_message(self, number: int, failures: int, seconds: float) -> amqp.Message:
        body, headers = f'{{"number": {number}, "failures": {failures}, "seconds": {seconds}, "data": {DATA}}}', None
        if self.name == CELERY:
            body, headers = f'[[{body}], {{}}, {{}}]', {'task': 'book', 'id': str(number)}
        elif self.name == REPID:
            headers = {'topic': 'book'}
        elif self.name == DRAMATIQ:
            body = (f'{{"queue_name": "{QUEUE}", "actor_name": "book", "args": [{body}], "kwargs": {{}}, "options": {{}}, '
                    f'"message_id": "{number}", "message_timestamp": {int(1000 * time.time())}}}')
        return amqp.Message(body, content_type='application/json', content_encoding='utf-8', delivery_mode=2, message_id=str(number),
                            application_headers=headers)

    def publish(self, failures: Iterable[int], seconds: float = 0) -> range:
        """Publishes an event of the ledger for each item of `failures`. Returns the events' numbers."""
        first, exchange = self.published, QUEUE if self.name == CELERY else ''  # Celery's delayed retries need its topic exchange
        for count in failures:
            if self.published == EVENTS_MAX:
                raise RuntimeError(f'the ledger of {self.name} is full; measure fewer rows in one run')
            amqp.Channel.basic_publish(self.channel, self._make_message(self.published, count, seconds), exchange, QUEUE)
            self.published += 1
        return range(first, self.published)

    def cpu_us(self) -> float:
        """Reads the clocks of clock_getcpuclockid(), which include the threads that have ended."""
        return sum(time.clock_gettime_ns(~pid << 3 | 2) for pid in self.program.list_processes()) / 1000

    def figures(self, cpu_us_before: float, events: float, seconds: float) -> dict[str, float]:
        cpu_us = self.cpu_us() - cpu_us_before
        if not events:
            raise RuntimeError(f'{self.name} has completed no event in {seconds:.1f} s; raise --seconds')
        peak_bytes = sum(process.rss_bytes(pid, at_most=True) for pid in self.program.list_processes())
        return {'events': events, 'rate': events / seconds, 'cpu_us': cpu_us / events, 'memory_mib': peak_bytes / 2**20}
