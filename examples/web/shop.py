# SPDX-License-Identifier: Apache-2.0
"""A FastAPI application that sends and consumes events.

    TRANSPORT_URL=rabbit://guest:guest@127.0.0.1/ python3 -m uvicorn shop:app
    curl -X POST http://127.0.0.1:8000/orders/7/paid

uvicorn handles SIGTERM, so the application must not call celadon.aio.stopped(). uvicorn exits only after the startup and all requests have ended,
so neither may wait for the broker without a limit."""
import asyncio
import contextlib
import logging
import os
from collections.abc import AsyncIterator

from fastapi import FastAPI, HTTPException

import celadon.aio

LOG = logging.getLogger('shop')
SEND_S = 2
PAUSE_S = 5


async def book(event: celadon.aio.Event) -> None:
    async with event.process(requeue=True):
        if not isinstance(event.payload, dict) or 'order' not in event.payload:
            LOG.error('event %s is rejected, because it names no order', event.message_id)
            event.reject()
            return
        try:
            print('booked', event.payload['order'], flush=True)  # write to your database here
        except Exception:
            LOG.exception('event %s failed, and will be requeued', event.message_id)
            await asyncio.sleep(PAUSE_S)  # before the event is requeued
            raise


async def consume(bus: celadon.aio.Bus) -> None:
    tasks = set()  # asyncio keeps only weak references to tasks
    async with bus.notifications(auto_ack=False, prefetch=20) as events:
        async for event in events:
            task = asyncio.create_task(book(event))
            tasks.add(task)
            task.add_done_callback(tasks.discard)


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with celadon.aio.connect(os.environ['TRANSPORT_URL'], exchange='shop') as bus:
        app.state.bus = bus
        app.state.consumer = asyncio.create_task(consume(bus))  # opening a listener waits for the broker
        try:
            yield
        finally:
            app.state.consumer.cancel()  # the bus still waits for the process() blocks


app = FastAPI()
app.router.lifespan_context = lifespan  # since FastAPI 0.93 also FastAPI(lifespan=lifespan)


@app.post('/orders/{order}/paid', status_code=202)
async def report_payment(order: int) -> None:
    try:
        await asyncio.wait_for(app.state.bus.notifier('shop').info({}, 'order.paid', {'order': order}), SEND_S)
    except (asyncio.TimeoutError, celadon.aio.MessagingException):
        raise HTTPException(503, 'the broker has not confirmed the event') from None


@app.get('/health')
async def check_health() -> None:
    if app.state.consumer.done():
        raise HTTPException(503, f'the consumer has ended: {app.state.consumer.exception()}')
    try:
        await app.state.bus.check_health()
    except celadon.aio.MessagingException as error:
        raise HTTPException(503, str(error)) from None
