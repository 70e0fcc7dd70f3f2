# SPDX-License-Identifier: Apache-2.0
"""The application of worker_unit.sh. Its handler does the things that a unit's hardening or its stop could break."""
import concurrent.futures
import mmap
import multiprocessing
import socket
import subprocess
import tempfile
from pathlib import Path

AWAIT_RELEASE = 'touch begun; until [ -e released ]; do sleep 0.1; done'


def handle(event):
    mmap.mmap(-1, mmap.PAGESIZE, prot=mmap.PROT_WRITE | mmap.PROT_EXEC).close()  # as a JIT compiler does
    Path('/proc/meminfo').read_text()  # as psutil does
    socket.if_nameindex()
    tempfile.TemporaryFile().close()
    with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context('spawn')) as pool:
        pool.submit(subprocess.check_call, ['sh', '-c', AWAIT_RELEASE]).result()
    with open('booked', 'a') as booked:
        print(event.payload['order'], file=booked)
