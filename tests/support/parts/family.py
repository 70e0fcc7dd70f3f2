# SPDX-License-Identifier: Apache-2.0
"""The descendants of a process that a test has started."""

import contextlib
from pathlib import Path

from .waiting import poll


def children_of(pid):
    found = []
    for path in Path(f'/proc/{pid}/task').glob('*/children'):
        with contextlib.suppress(OSError):
            found += map(int, path.read_text().split())
    return found


def descendants_of(pid):
    return [member for child in children_of(pid) for member in (child, *descendants_of(child))]


def is_alive(pid):
    with contextlib.suppress(OSError):
        return Path(f'/proc/{pid}/stat').read_text().rpartition(')')[2].split()[0] != 'Z'
    return False


def await_ends(pids):
    poll(lambda: not any(map(is_alive, pids)), f'the end of the processes {pids}')
