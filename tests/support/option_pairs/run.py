# SPDX-License-Identifier: Apache-2.0
"""One seed: its routes in one bridge, which is killed and reloaded while events arrive."""

import contextlib
import gzip
import json
import os
import random
import re
import time
from collections import Counter
from collections.abc import Callable

from parts import PATIENCE_S, Bridge, Client, FileBus, process
from parts.bridge import run_program
from parts.rabbitmq import Vhost

from . import options, producers, rules
from .api import Api, Endpoint
from .events import DeadLetter, Record, draw_event, parse_body
from .options import DEAD_LETTERS, RESPONSES, Choice

ROUTES, WAVES, WAVE_EVENTS = 60, 3, 12
FIRST_ROUTE_LINE = 2
QUIET_S = 3  # without progress, before the API is repaired
STALL_S = PATIENCE_S + 60  # the retry policy lets events rest after an outage
ENVIRONMENT = {options.SECRET_VARIABLE: options.SECRET}


class Run:
    def __init__(self, seed: int, bus: FileBus | Vhost, api: Api) -> None:
        self._bus, self._api = bus, api
        self._port = process.free_port()
        self._checked_file = os.path.join(process.make_folder(), 'bridge.yaml')
        self._revisions: Counter = Counter()  # by a choice's index; a new revision makes a reload replace the route
        self._records: dict[str, Record] = {}
        rng = random.Random(seed)
        self.choices = options.draw_choices(rng, ROUTES, self._find_invalid)
        _, output = self._check(self.choices)
        for index, choice in enumerate(self.choices):
            events = [draw_event(rng, f'r{index}', number, choice) for number in range(WAVES * WAVE_EVENTS)]
            warnings = '\n'.join(re.findall(rf'line {index + FIRST_ROUTE_LINE}:.*', output))
            for route, levels in zip(options.make_routes(f'r{index}', choice, api.url), (choice, options.TWIN)):
                if 'url' in route['to']:
                    record = self._records[route['name']] = Record(route, levels, events, warnings)
                    api.endpoints[route['name']] = Endpoint(record, random.Random(rng.random()))

    # --- The configuration

    def _make_config(self, choices: list[Choice]) -> str:
        """Each choice has one line, so that a finding of `check` names its choice."""
        lines = []
        for index, choice in enumerate(choices):
            routes = options.make_routes(f'r{index}', choice, self._api.url)
            routes[0]['retry_after_max'] = f'{60 + self._revisions[index]}s'
            lines.append(', '.join(map(json.dumps, routes)))
        settings = {'transport': self._bus.url(), 'park': {'ladder': ['500ms', '2s']}, 'mem_max': '1GiB', 'retry_budget': {'percent': 100},
                    'http': {'listen': f'127.0.0.1:{self._port}'}}
        return 'routes: [\n  ' + ',\n  '.join(lines) + ']\n' + ''.join(f'{key}: {json.dumps(value)}\n' for key, value in settings.items())

    def _check(self, choices: list[Choice]) -> tuple[int, str]:
        with open(self._checked_file, 'w', encoding='utf-8') as file:
            file.write(self._make_config(choices))
        done = run_program('bridge', 'check', self._checked_file, environment=ENVIRONMENT)
        return done.returncode, done.stdout + done.stderr

    def _find_invalid(self, choices: list[Choice]) -> set[int]:
        status, output = self._check(choices)
        invalid = {int(line) - FIRST_ROUTE_LINE for line in re.findall(r'bridge\.yaml:(\d+):', output)}
        assert bool(invalid) == bool(status), output
        return invalid

    def _reload(self, bridge: Bridge, changes: Callable[[Choice], bool]) -> None:
        self._revisions.update(index for index, choice in enumerate(self.choices) if changes(choice))
        bridge.reload(self._make_config(self.choices))

    # --- Events

    def _send_wave(self, wave: int) -> None:
        with contextlib.closing(Client(self._port)) as client:
            for index, choice in enumerate(self.choices):
                record = self._records[f'r{index}']
                events = record.events[wave * WAVE_EVENTS:][:WAVE_EVENTS]
                if options.is_inbound(choice):
                    producers.post(client, record, events)
                else:
                    producers.publish(self._bus, record, events)

    def _read_queues(self) -> dict[str, int]:
        """Record the dead letters and the responses. Returns the length of each other queue that has messages."""
        queues = self._bus.queues()
        for message in self._bus.take(DEAD_LETTERS, queues.pop(DEAD_LETTERS).ready):
            record = self._records[message.headers['x-celadon-route']]
            value = parse_body(gzip.decompress(message.body) if message.properties.get('content_encoding') == 'gzip' else message.body)
            event = record.find_event(value)
            record.dead[event.number] = DeadLetter(message.headers['x-celadon-reason'], message.headers.get('x-celadon-status', 0))
            if value != event.value:
                record.changed.add(event.number)
        for message in self._bus.take(RESPONSES, queues.pop(RESPONSES).ready) if RESPONSES in queues else ():
            response = json.loads(message.body)
            if response.get('code') == 200:
                self._records[response['route']].responded.add(response['number'])
        return {name: length for name, state in queues.items() if (length := state.ready + state.unacked)}

    def count_fates(self) -> Counter:
        with self._api.lock:
            return Counter(rules.find_fate(record, event) for record in self._records.values() for event in record.events)

    def _is_finished(self) -> bool:
        return not self._read_queues() and not self.count_fates()[rules.LOST]

    def _wait_while_progressing(self, quiet_s: float, is_done: Callable[[], bool] = lambda: False) -> bool:
        """Returns false if the API has stored no event for `quiet_s`."""
        known, progressed_at = 0, time.monotonic()
        while not is_done():
            if (stored := sum(len(record.stored) for record in self._records.values())) > known:
                known, progressed_at = stored, time.monotonic()
            if time.monotonic() - progressed_at > quiet_s:
                return False
            time.sleep(1)
        return True

    def play(self, start_bridge: Callable[..., Bridge]) -> list[str]:
        """Returns the faults."""
        def start() -> Bridge:
            return start_bridge(self._make_config(self.choices), services=False, environment=ENVIRONMENT).ready()

        bridge = start()
        self._send_wave(0)
        bridge.kill()
        bridge = start()
        self._send_wave(1)
        self._reload(bridge, lambda choice: True)
        self._send_wave(2)
        self._wait_while_progressing(QUIET_S)
        with self._api.lock:
            for endpoint in self._api.endpoints.values():
                endpoint.is_repaired = True
        self._reload(bridge, lambda choice: choice.get('gone') == 'disable')  # such a route waits for an operator
        faults = [] if self._wait_while_progressing(STALL_S, self._is_finished) else [f'unfinished; queued events: {self._read_queues()}']
        if status := bridge.drain():
            faults.append(f'exit status {status}')
        self._read_queues()
        return faults + self._api.errors + [line for record in self._records.values() for line in rules.describe_faults(record)]
