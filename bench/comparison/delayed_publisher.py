# SPDX-License-Identifier: Apache-2.0
"""Publishes delayed jobs with a worker's own library: delayed_publisher.py PLAN. waiting_jobs.py writes the plan."""
import json
import math
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from comparison.worker_programs import SETTINGS, make_celery, set_up_dramatiq

THREADS = 8  # each thread waits for its publisher confirm


def make_sender() -> Callable[[dict[str, Any], float], Any]:
    """The returned function publishes an event with a delay in seconds."""
    if SETTINGS.name == 'Celery':
        task = make_celery().tasks['book']
        return lambda event, delay_s: task.apply_async([event], countdown=delay_s)
    if SETTINGS.name == 'Dramatiq':
        import dramatiq

        set_up_dramatiq()
        actor = dramatiq.get_broker().get_actor('book')
        return lambda event, delay_s: actor.send_with_options(args=(event,), delay=round(1000 * delay_s))
    import celadon

    return lambda event, delay_s: celadon.publish(SETTINGS.url, SETTINGS.queue, event, delay=delay_s)


def main(path: str) -> None:
    plan, send = json.loads(Path(path).read_text(encoding='utf-8')), make_sender()

    def publish(job: dict[str, Any]) -> None:
        now = time.time()
        if now > plan['deadline']:
            raise RuntimeError('the first jobs are due before all jobs are published; run the benchmark on an idle machine')
        delay_s = math.ceil(job['target'] - now) if job['kind'] == 'whole' else round(job['target'] - now, 3)
        send({'number': job['number'], 'failures': 0, 'seconds': 0, 'due': now + delay_s, 'data': plan['payloads'][job['size']]}, delay_s)

    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(publish, plan['jobs']))


if __name__ == '__main__':
    main(sys.argv[1])
