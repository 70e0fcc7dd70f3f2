# SPDX-License-Identifier: Apache-2.0
"""A TCP proxy on loopback that lengthens the round trip: delay.py PORT BROKER_PORT MILLISECONDS.

The proxy keeps reading while earlier bytes wait, so the delay does not limit the throughput."""
import collections
import contextlib
import select
import socket
import sys
import threading
import time

CHUNK_BYTES, CHUNKS_MAX = 65536, 1024


def forward(source: socket.socket, target: socket.socket, delay_s: float) -> None:
    """Uses select(), because poll() and epoll round a timeout up to a millisecond."""
    waiting: collections.deque[tuple[float, bytes]] = collections.deque()
    is_open = True
    with contextlib.suppress(OSError):
        while is_open or waiting:
            sources = [source] if is_open and len(waiting) < CHUNKS_MAX else []
            if select.select(sources, [], [], max(waiting[0][0] - time.monotonic(), 0) if waiting else None)[0]:
                chunk = source.recv(CHUNK_BYTES)
                is_open = bool(chunk)
                waiting.append((time.monotonic() + delay_s, chunk))
            while waiting and waiting[0][0] <= time.monotonic():
                target.sendall(waiting.popleft()[1])
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def serve(port: int, broker_port: int, round_trip_ms: int) -> None:
    listener = socket.create_server(('127.0.0.1', port))
    print('READY', file=sys.stderr, flush=True)
    while True:
        client, _ = listener.accept()
        broker = socket.create_connection(('127.0.0.1', broker_port))
        for source, target in (client, broker), (broker, client):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=forward, args=(source, target, round_trip_ms / 2000), daemon=True).start()


if __name__ == '__main__':
    serve(*map(int, sys.argv[1:]))
