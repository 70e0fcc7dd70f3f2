# SPDX-License-Identifier: Apache-2.0
"""Runs programs that must reach no other host, although their input may name any host.

Design notes. One thread enters new network and mount namespaces. The processes and sockets that this thread creates stay in those namespaces.
The network has only a loopback interface. That alone would not stop a DNS query, because nscd and systemd-resolved listen on socket files, and
resolve names in the machine's network. So the mounts limit name resolution to /etc/hosts."""

import contextlib
import ctypes
import fcntl
import os
import select
import socket
import socketserver
import struct
import subprocess
import threading
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Optional

from . import process
from .waiting import PATIENCE_S, Feed

CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000
SIOCSIFFLAGS, IFF_UP = 0x8914, 1
EMPTIED_FOLDERS = '/var/run/nscd', '/etc/celadon', '/var/lib/celadon'  # the last two have the machine's defaults for flags, and its bus


def _enter_namespaces(folder: Path) -> None:
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET | CLONE_NEWNS) != 0:
        raise unittest.SkipTest(f'cannot create namespaces: {os.strerror(ctypes.get_errno())}')
    subprocess.run(['mount', '--make-rprivate', '/'], check=True)
    for name, text in ('nsswitch.conf', 'hosts: files\n'), ('resolv.conf', 'nameserver 127.0.0.1\n'):
        (folder / name).write_text(text)
        if os.path.exists(f'/etc/{name}'):
            subprocess.run(['mount', '--bind', folder / name, f'/etc/{name}'], check=True)
    for path in filter(os.path.isdir, EMPTIED_FOLDERS):
        subprocess.run(['mount', '--types', 'tmpfs', 'tmpfs', path], check=True)
    with socket.socket() as control:
        fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack('16sH22x', b'lo', IFF_UP))


class _Server(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 256


class Program:
    """A process in a sandbox. `lines` has its standard output and its standard error."""

    def __init__(self, child: subprocess.Popen) -> None:
        self.process = child
        self.lines = Feed(f'output of {child.args}')
        self._reader = process.follow(child.stdout, lambda line: self.lines.close() if line is None else self.lines.append(line))

    def wait_for(self, text: str, start: int = 0) -> None:
        self.lines.first(lambda line: text in line, start, what=text)

    def output(self, until: Optional[str] = None) -> str:
        """The whole output, once the process has exited. A line that contains `until` kills the process."""
        if until:
            with contextlib.suppress(AssertionError):  # the process has exited without that line, or the check below fails
                self.wait_for(until)
                self.kill()
        assert process.wait_end(self.process, PATIENCE_S), f'still running after {self.lines.items()[-3:]}: {self.process.args}'
        self.kill()
        return '\n'.join(self.lines.items())

    def kill(self) -> None:
        if self.process.returncode is None:
            process.end(self.process)
        self._reader.join()


class Sandbox(contextlib.ExitStack):
    """Programs run in `folder`, and get only the variables in `environment`. Without the permission to create namespaces, the test is skipped."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder
        self.environment = {'PATH': os.defpath, 'HOME': str(folder)}
        self._thread = self.enter_context(ThreadPoolExecutor(max_workers=1))
        self.call(_enter_namespaces, folder)

    def call(self, function: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        """Call a function inside the namespaces."""
        return self._thread.submit(function, *arguments, **options).result()

    def start(self, *argv: str, **variables: str) -> Program:
        started = Program(self.call(process.spawn, argv, cwd=self.folder, env=self.environment | variables, stdin=subprocess.DEVNULL,
                                    stdout=subprocess.PIPE, stderr=subprocess.STDOUT, encoding='utf-8', errors='replace', pipesize=2**20))
        self.callback(started.kill)
        return started

    def serve(self, port: int, handler: Callable[..., Any]) -> socketserver.TCPServer:
        """Listen inside the sandbox. The handler runs outside."""
        server = self.enter_context(self.call(_Server, ('127.0.0.1', port), handler))
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        self.callback(server.shutdown)
        return server

    def forward(self, port: int, outer_port: int) -> None:
        """Make a test's server on the machine's loopback interface available at `port` in the sandbox."""
        def relay(inner: socket.socket, *unused: Any) -> None:
            with contextlib.suppress(ConnectionError), socket.create_connection(('127.0.0.1', outer_port)) as outer:
                directions = {inner.fileno(): (inner, outer), outer.fileno(): (outer, inner)}
                readable = select.poll()
                readable.register(inner, select.POLLIN)
                readable.register(outer, select.POLLIN)
                while True:
                    source, destination = directions[readable.poll()[0][0]]
                    if not (data := source.recv(65536)):
                        return
                    destination.sendall(data)

        self.serve(port, relay)
