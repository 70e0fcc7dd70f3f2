# SPDX-License-Identifier: Apache-2.0
"""bus_reader.py FILE READER CELADON: publish to the embedded broker, read its file by other means, publish again, and crash.

READER is `copy`, `sqlite3` for Python's module, or the path of an SQLite library. Prints the number of each confirmed event."""

import contextlib
import ctypes
import os
import shutil
import signal
import sqlite3
import subprocess
import sys

import celadon

QUERY = 'SELECT count(*) FROM messages'


def read(file: str, reader: str) -> None:
    if reader == 'copy':
        for ending in '', '-wal', '-shm':
            shutil.copy(file + ending, f'{file}.backup{ending}')
    elif reader == 'sqlite3':
        with contextlib.closing(sqlite3.connect(file)) as connection:
            connection.execute(QUERY).fetchall()
    else:
        library, database = ctypes.CDLL(reader), ctypes.c_void_p()
        assert library.sqlite3_open(file.encode(), ctypes.byref(database)) == 0
        assert library.sqlite3_exec(database, QUERY.encode(), None, None, None) == 0
        assert library.sqlite3_close(database) == 0


def main(file: str, reader: str, program: str) -> None:
    url = f'bus://{file}'
    subprocess.run([program, 'bus', 'publish', '--url', url, 'orders', '-'], input=b'{"number": 0}', check=True)  # declares the queue
    print(0)
    for number in range(1, 20):
        celadon.publish(url, 'orders', {'number': number})
        print(number, flush=True)
        if number == 1:
            read(file, reader)
            subprocess.run([program, 'bus', 'ls', '--url', url], stdout=subprocess.DEVNULL, check=True)  # a process that leaves
    os.kill(os.getpid(), signal.SIGKILL)


main(*sys.argv[1:])
