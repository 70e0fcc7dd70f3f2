# SPDX-License-Identifier: Apache-2.0
"""One contender of bench/durability: `durable_publishers.py NAME FILE SECONDS IN-FLIGHT` prints its synced writes per second."""
import itertools
import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

BODY = 'x' * 500
WARM_UP = 3500  # messages, after which SQLite overwrites its write-ahead log instead of growing it
LOG_BYTES = 4 << 20  # SQLite reuses its write-ahead log at this size

Contender = tuple[Callable[[], Any], Callable[[], int]]  # publishes one message; counts the stored messages


def open_appender(path: str) -> Contender:
    file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)

    def write() -> None:
        os.write(file, BODY.encode())
        os.fdatasync(file)

    return write, lambda: os.fstat(file).st_size // len(BODY)


def open_overwriter(path: str) -> Contender:
    """Such a sync need not record a new file size."""
    file, numbers = os.open(path, os.O_WRONLY | os.O_CREAT), itertools.count()
    os.write(file, bytes(LOG_BYTES))
    os.fsync(file)

    def write() -> None:
        os.pwrite(file, BODY.encode(), next(numbers) * len(BODY) % (LOG_BYTES - len(BODY)))
        os.fdatasync(file)

    return write, lambda: next(numbers)


def open_celadon(path: str) -> Contender:
    import sqlite3

    import celadon

    def count() -> int:
        return int(sqlite3.connect(path).execute('SELECT count(*) FROM messages').fetchone()[0])

    url = f'bus://{path}'
    celadon.publish(url, 'bench', BODY, declare=True)
    return lambda: celadon.publish(url, 'bench', BODY), lambda: count() - 1


def open_huey(path: str) -> Contender:
    from huey.storage import SqliteStorage

    storage = SqliteStorage(filename=path, fsync=True, timeout=60)
    return lambda: storage.enqueue(BODY.encode()), storage.queue_size


def open_litequeue(path: str) -> Contender:
    """The threads share a connection, because SQLite would let further connections sleep."""
    from litequeue import LiteQueue

    queue, lock = LiteQueue(path), threading.Lock()
    queue.conn.execute('PRAGMA synchronous = FULL')

    def put() -> None:
        with lock:
            queue.put(BODY)

    return put, queue.qsize


CONTENDERS = {'append': open_appender, 'overwrite': open_overwriter, 'celadon': open_celadon, 'huey': open_huey, 'litequeue': open_litequeue}


def measure(name: str, path: str, seconds: float, in_flight: int) -> float:
    publish, count_stored = CONTENDERS[name](path)
    for _ in range(WARM_UP):
        publish()
    began = time.monotonic()

    def publish_until_end(_: int) -> int:
        published = 0
        while time.monotonic() < began + seconds:
            publish()
            published += 1
        return published

    with ThreadPoolExecutor(in_flight) as threads:
        published = sum(threads.map(publish_until_end, range(in_flight)))
    rate = published / (time.monotonic() - began)
    if (stored := count_stored() - WARM_UP) != published:
        sys.exit(f'{name} has confirmed {published} messages, and has stored {stored}')
    return rate


if __name__ == '__main__':
    print(measure(sys.argv[1], sys.argv[2], float(sys.argv[3]), int(sys.argv[4])))
