# SPDX-License-Identifier: Apache-2.0
"""A FastAPI application that publishes and consumes events in its own process. Prefer orders.py,
which needs no AMQP client.

    TRANSPORT_URL=rabbit://guest:guest@127.0.0.1/ python3 -m uvicorn shop:app
    curl -X POST http://127.0.0.1:8000/orders/7/paid

It also needs prometheus_client. Failed events wait in the queue shop-payments.retry, and rejected
events in shop-payments.dead.

uvicorn handles SIGTERM, so the service runs with signals=False. uvicorn exits only after the
startup and all requests have ended, so neither may wait for the broker without a limit."""
import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Iterator

from fastapi import FastAPI, HTTPException, Response
from prometheus_client import CONTENT_TYPE_LATEST, CollectorRegistry, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

import celadon.aio

QUEUE = 'shop-payments'
SEND_S = 2


async def book(event: celadon.aio.Message) -> None:
    if not isinstance(event.payload, dict) or 'order' not in event.payload:
        raise celadon.aio.Reject('the event has no order')
    print('booked', event.payload['order'], flush=True)  # write to your database here


class WorkerCollector(Collector):
    def __init__(self, worker: celadon.aio.Worker):
        self._worker = worker

    def collect(self) -> Iterator[Metric]:
        stats = self._worker.stats()
        yield GaugeMetricFamily(
            'shop_worker_running',
            'Whether the worker has started, and is not stopping.',
            stats.running,
        )
        yield GaugeMetricFamily(
            'shop_worker_stalled',
            'Whether failing or hanging events hold every handler.',
            stats.stalled,
        )
        yield CounterMetricFamily('shop_worker_handled', 'Successful attempts.', stats.handled)
        yield CounterMetricFamily('shop_worker_retried', 'Failed attempts.', stats.retried)
        yield CounterMetricFamily(
            'shop_worker_dead_lettered',
            'Events that were moved to the dead-letter queue.',
            stats.dead_lettered,
        )


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with celadon.aio.connect(os.environ['TRANSPORT_URL']) as bus:
        app.state.bus = bus
        app.state.worker = bus.worker(book, queue=QUEUE)
        app.state.service = celadon.aio.Service(app.state.worker)
        app.state.registry = CollectorRegistry()
        app.state.registry.register(WorkerCollector(app.state.worker))
        task = asyncio.create_task(app.state.service.run(signals=False))
        try:
            yield
        finally:
            task.cancel()
            await asyncio.wait([task])  # for the running handlers


app = FastAPI()
app.router.lifespan_context = lifespan  # since FastAPI 0.93 also FastAPI(lifespan=lifespan)


@app.post('/orders/{order}/paid', status_code=202)
async def report_payment(order: int) -> None:
    try:
        await app.state.bus.publish(QUEUE, {'order': order}, timeout=SEND_S)
    except celadon.aio.MessagingException:
        raise HTTPException(503, 'the broker has not confirmed the event') from None


@app.get('/health')
async def check_health() -> None:
    health = app.state.service.health()
    if not health.ready:
        raise HTTPException(503, health.reason)


@app.get('/live')
async def check_liveness() -> None:
    health = app.state.service.health()
    if not health.live:
        raise HTTPException(503, health.reason)


@app.get('/metrics')
async def read_metrics() -> Response:
    return Response(
        generate_latest(app.state.registry), headers={'Content-Type': CONTENT_TYPE_LATEST}
    )
