# SPDX-License-Identifier: Apache-2.0
"""A FastAPI service that sends and receives events without an AMQP client. The script `run` starts
the service and its bridge (orders.yaml).

    curl -X POST http://127.0.0.1:8000/orders/7/paid
    curl http://127.0.0.1:8000/bookings

In production, let only the bridge reach /events/."""
import http.client
import json
import os
import sqlite3
from contextlib import closing

from fastapi import Body, FastAPI, Header, HTTPException

BRIDGE_PORT = int(os.environ.get('BRIDGE_PORT', 8090))
DATABASE = 'orders.db'
SEND_S = 5

app = FastAPI()
with closing(sqlite3.connect(DATABASE)) as schema:
    schema.execute('CREATE TABLE IF NOT EXISTS handled (idempotency_key TEXT PRIMARY KEY)')
    schema.execute('CREATE TABLE IF NOT EXISTS bookings (order_id INTEGER)')


@app.post('/orders/{order}/paid', status_code=202)
def report_payment(order: int) -> None:
    """Publish an event. The key depends only on the payment, so a client may repeat its request."""
    headers = {'Content-Type': 'application/json', 'Idempotency-Key': f'order-{order}-paid'}
    try:
        with closing(
            http.client.HTTPConnection('127.0.0.1', BRIDGE_PORT, timeout=SEND_S)
        ) as bridge:
            bridge.request('POST', '/payments', json.dumps({'order': order}), headers)
            status = bridge.getresponse().status
    except (OSError, http.client.HTTPException) as error:
        raise HTTPException(503, f'the bridge is unreachable: {error}') from None
    if status != 202:
        raise HTTPException(503, f'the bridge returned HTTP {status}')


@app.post('/events/paid')
def book(order: int = Body(embed=True), idempotency_key: str = Header()) -> None:
    """Receive an event. The bridge acknowledges the event after a 200, retries it after a 500, and
    dead-letters it after a 422.

    One transaction stores the key and the booking, so a crash keeps both or neither. A duplicate
    gets a 200 too."""
    with closing(sqlite3.connect(DATABASE)) as database, database:
        if database.execute('INSERT OR IGNORE INTO handled VALUES (?)', [idempotency_key]).rowcount:
            database.execute('INSERT INTO bookings VALUES (?)', [order])


@app.get('/bookings')
def list_bookings() -> list[int]:
    with closing(sqlite3.connect(DATABASE)) as database:
        return [order for order, in database.execute('SELECT order_id FROM bookings')]
