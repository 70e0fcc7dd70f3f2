# SPDX-License-Identifier: Apache-2.0
"""An HTTP server that misbehaves on command.

    with FaultServer(faults.reset_after_head) as server:
        … requests to server.url …
        server.behave()                             # from now on it answers 200

Design notes. It is sockets and threads and no HTTP library, since all of those insist on being right. It keeps each request that came
whole, as Api does. A fault is a function of one visit, which is a connection from its first byte to its last:

    fault(visit)        with visit.read() for a request, visit.send(), visit.pause(), visit.reset(); when it returns, the connection ends

What goes on without an end goes on until the client has left or the server behaves: a visit raises Over then, and nobody else needs to know.
"""

import contextlib
import socket
import ssl
import struct
import threading

from . import process
from .api import Listener, Request
from .waiting import Feed

OK = b'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok'


class Over(Exception):
    """The client has left, or the server is to behave."""


class Visit:
    """One connection."""

    def __init__(self, server, connection):
        self._server = server
        self._socket = connection
        self._stream = connection.makefile('rb')
        self._ended = threading.Event()

    def read(self):
        """The next request, whole."""
        lines = []
        while not lines or lines[-1]:
            line = self._stream.readline()
            if not line:
                raise Over
            lines.append(line.rstrip(b'\r\n').decode('latin-1'))
        method, path, _ = lines[0].split(' ')
        headers = {name.lower(): value.strip() for name, value in (line.split(':', 1) for line in lines[1:-1])}
        body = self._stream.read(int(headers.get('content-length', 0)))
        request = Request({'method': method, 'path': path, 'headers': headers}, body)
        self._server.requests.append(request)
        return request

    def send(self, data):
        self._socket.sendall(data)

    def answer(self, request, status=200, headers='', body=b'ok'):
        request.status = status
        self.send(f'HTTP/1.1 {status} As Told\r\nContent-Length: {len(body)}\r\n{headers}\r\n'.encode() + body)
        self._server.answered.append(request)

    def pause(self, seconds):
        """For faults that are slow; not for tests that wait."""
        if self._ended.wait(seconds):
            raise Over

    def await_leave(self):
        """Until the client has left."""
        while self._stream.read(65536):
            pass

    def end_output(self):
        self._socket.shutdown(socket.SHUT_WR)

    def reset(self):
        """RST in place of FIN."""
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
        self._end()
        raise Over

    def cut(self):
        """From another thread."""
        self._ended.set()
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def run(self, fault):
        with contextlib.suppress(Over, OSError, ValueError):
            fault(self)
        self._end()

    def _end(self):
        with contextlib.suppress(OSError):
            self._stream.close()
            self._socket.close()


class FaultServer:
    """On 127.0.0.1; with `certificate` (certificate file, key file) it speaks TLS, as localhost."""

    def __init__(self, fault=None, certificate=None, address=None):
        """`address` is another (host, port) to listen at, for which `url` does not apply."""
        self.requests = Feed('requests at the fault server')
        self.answered = Feed('answers of the fault server')
        self.connections = Feed('connections to the fault server')
        self.fault = fault or behave
        self.certificate = certificate
        self.port = process.free_port()
        self.url = f'http{"s" if certificate else ""}://{"localhost" if certificate else "127.0.0.1"}:{self.port}'
        self._visits = set()
        self._lock = threading.Lock()
        self._listener = Listener(socket.AF_INET, address or ('127.0.0.1', self.port), self._on_connection)

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        self._listener.close()
        self._cut_visits()

    def behave(self, fault=None, certificate=None):
        """Do something else from now on, by default what a good server does. Connections that there are end."""
        self.fault = fault or behave
        self.certificate = certificate or self.certificate
        self._cut_visits()

    def _cut_visits(self):
        with self._lock:
            visits = list(self._visits)
        for visit in visits:
            visit.cut()

    def _on_connection(self, connection):
        threading.Thread(target=self._serve, args=(connection, self.fault, self.certificate), daemon=True).start()

    def _serve(self, connection, fault, certificate):
        self.connections.append(fault)
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*certificate)
            try:
                connection = context.wrap_socket(connection, server_side=True)
            except OSError:
                connection.close()
                return
        visit = Visit(self, connection)
        with self._lock:
            self._visits.add(visit)
        if fault is not self.fault:  # behave() came between
            visit.cut()
        visit.run(fault)
        with self._lock:
            self._visits.discard(visit)


# --- What a server may do. ---


def behave(visit):
    while True:
        visit.answer(visit.read())


def answer_with(status, headers='', body=b'no'):
    def fault(visit):
        while True:
            visit.answer(visit.read(), status, headers, body)
    return fault


def reset_at_once(visit):
    visit.reset()


def reset_unanswered(visit):
    visit.read()
    visit.reset()


def reset_after_head(visit):
    visit.read().status = 200
    visit.send(b'HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\nthe begin')
    visit.reset()


def close_inside_head(visit):
    visit.read().status = 200
    visit.send(b'HTTP/1.1 200 OK\r\nContent-Le')


def close_inside_body(visit):
    visit.read().status = 200
    visit.send(b'HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\nthe begin')


def half_close(visit):
    """It says no more, and still listens."""
    visit.read()
    visit.end_output()
    visit.await_leave()


def never_answer(visit):
    visit.read()
    visit.await_leave()


def drip_head(visit):
    visit.read().status = 200
    for byte in b'HTTP/1.1 200 OK\r\n' + b'X: drop\r\n' * 100_000:
        visit.send(bytes([byte]))
        visit.pause(0.02)


def drip_body(visit):
    visit.read().status = 200
    visit.send(b'HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n')
    for _ in range(100_000):
        visit.send(b'.')
        visit.pause(0.02)


def wrong_chunks(visit):
    visit.read().status = 200
    visit.send(b'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\nhow many?\r\nmore\r\n')
    visit.await_leave()


def wrong_chunks_of_an_error(visit):
    visit.read().status = 500
    visit.send(b'HTTP/1.1 500 No\r\nTransfer-Encoding: chunked\r\n\r\n-1\r\nhello\r\n')
    visit.await_leave()


def endless_body(visit):
    visit.read().status = 200
    visit.send(b'HTTP/1.1 200 OK\r\n\r\n')
    while True:
        visit.send(bytes(65536))


def endless_head(visit):
    visit.read().status = 200
    visit.send(b'HTTP/1.1 200 OK\r\n')
    while True:
        visit.send(b'X-More: and more\r\n' * 100)


def huge_header(visit):
    visit.read().status = 200
    visit.send(b'HTTP/1.1 200 OK\r\nX-Huge: ' + b'x' * 1_000_000 + b'\r\nContent-Length: 0\r\n\r\n')
    visit.await_leave()


def garbage(visit):
    visit.read()
    visit.send(b'\x16\x03\x01\x00\xa5\x01\x00\x00\xa1\r\n\r\n' * 10)


def another_protocol(visit):
    visit.read()
    visit.send(b'220 mail.example.com ESMTP\r\n')
    visit.await_leave()


def only_1xx(visit):
    visit.read()
    while True:
        visit.send(b'HTTP/1.1 103 Early Hints\r\nLink: </x>\r\n\r\n')
        visit.pause(0.001)


def close_kept(visit):
    """One good answer on each connection; then it looks open, until something is asked."""
    visit.answer(visit.read())
    visit.read()


def answer_twice(visit):
    """Two answers to the first request: the second is nobody's."""
    visit.read().status = 200
    visit.send(OK + OK)
    visit.await_leave()
