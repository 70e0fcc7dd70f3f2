# SPDX-License-Identifier: Apache-2.0
"""Processes, folders and ports that do not outlive the run."""

import atexit
import ctypes
import fcntl
import functools
import os
import pathlib
import random
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading

from . import stalls

# A command's first words, which make it one of a user without rights. He may read what is in a folder of root's, where the checkout may be.
NOBODY = ['setpriv', '--reuid=nobody', '--clear-groups', '--inh-caps=+dac_read_search', '--ambient-caps=+dac_read_search']
SYS_PIDFD_OPEN = 434  # on x86-64 and on 64-bit ARM

_guard = None
_guard_lock = threading.Lock()
_ports_given = set()
_port_locks = None  # a file with a byte for each port


def _tell_guard(line):
    """The guard is a process of its own (guard.py): it ends the others when this process is gone."""
    global _guard
    with _guard_lock:
        if _guard is None:
            script = pathlib.Path(__file__).with_name('guard.py')
            _guard = subprocess.Popen([sys.executable, str(script)], stdin=subprocess.PIPE, text=True,
                                      start_new_session=True)
            atexit.register(_dismiss_guard)
        _guard.stdin.write(line + '\n')
        _guard.stdin.flush()


def _dismiss_guard():
    _guard.stdin.close()
    _guard.wait()


@functools.cache
def _top_folder(in_memory):
    """All others are in it. A container may have little shared memory."""
    has_room = in_memory and os.access('/dev/shm', os.W_OK) and shutil.disk_usage('/dev/shm').free > 2**32
    folder = tempfile.mkdtemp(prefix='celadon-', dir='/dev/shm' if has_room else None)
    os.chmod(folder, 0o755)
    _tell_guard(f'folder {folder}')
    return folder


def make_folder(owner=None, in_memory=False):
    """A temporary folder, which any user may enter. It is removed when this process ends."""
    path = tempfile.mkdtemp(dir=_top_folder(in_memory))
    os.chmod(path, 0o755)
    give_to(owner, path)
    return path


def give_to(owner, *paths):
    """Give files to another user, when we are root and there is a choice."""
    if owner and os.geteuid() == 0:
        for path in paths:
            shutil.chown(path, owner, owner)


def spawn(argv, owner=None, **options):
    """Start a process in a process group of its own. If we are root, it runs as the user `owner`."""
    if owner and os.geteuid() == 0:
        options.update(user=owner, group=owner, extra_groups=[])
    process = subprocess.Popen(argv, start_new_session=True, **options)
    _tell_guard(f'start {process.pid}')
    stalls.add(process)
    return process


def wait_readable(descriptor, seconds):
    """Returns whether it is. select() would take no descriptor above 1,023."""
    waiting = select.poll()
    waiting.register(descriptor, select.POLLIN)
    return bool(waiting.poll(1000 * seconds))


def _open_pidfd(pid):
    """conda-forge's Python, which `make test-pip` uses, has no os.pidfd_open()."""
    descriptor = ctypes.CDLL(None, use_errno=True).syscall(SYS_PIDFD_OPEN, pid, 0)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), f'pidfd_open({pid})')
    return descriptor


def wait_end(process, seconds):
    """Wait until a process has ended; returns whether it has. It remains to be reaped by process.wait()."""
    if process.returncode is not None:
        return True
    descriptor = _open_pidfd(process.pid)
    try:
        return wait_readable(descriptor, seconds)
    finally:
        os.close(descriptor)


def suspend(process):
    """SIGSTOP to a process that spawn() started, and to its group. When this returns, it has stopped: on a busy machine it goes on for
    some milliseconds after the signal."""
    stalls.remove(process.pid)
    os.killpg(process.pid, signal.SIGSTOP)
    os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)


def resume(process):
    os.killpg(process.pid, signal.SIGCONT)
    stalls.add(process)


def end(process, signal_first=None, seconds=20):
    """End a process that spawn() started, and its whole group. With `signal_first` it has `seconds` to end by itself."""
    stalls.remove(process.pid)
    if process.returncode is None:  # not reaped: until then, nobody else can get its number
        if signal_first:
            os.kill(process.pid, signal_first)
            wait_end(process, seconds)
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
    if process.stdin:
        try:
            process.stdin.close()
        except BrokenPipeError:
            pass  # something was left to be written
    _tell_guard(f'ended {process.pid}')


def rss_bytes(pid, at_most=False):
    """The memory that a process has, or the most that it ever had. (ru_maxrss also counts what its parent had before exec().)
    None if the process is exiting."""
    status = pathlib.Path(f'/proc/{pid}/status').read_text(encoding='utf-8')
    found = re.search(r'VmHWM:\s*(\d+)' if at_most else r'VmRSS:\s*(\d+)', status)
    return found and 1024 * int(found[1])


def task_stack_bytes(pid):
    """The resident memory of the runtime's task stacks, whose mappings have no swap reservation (nr) and no huge pages (nh)."""
    smaps = pathlib.Path(f'/proc/{pid}/smaps').read_text(encoding='utf-8')
    mappings = re.findall(r'^Rss: +(\d+).*?^VmFlags:(.*?)$', smaps, re.MULTILINE | re.DOTALL)
    return sum(1024 * int(kib) for kib, flags in mappings if {'nr', 'nh'} <= set(flags.split()))


def cpu_us(pid):
    """What all threads of a process have spent on a core."""
    return sum(int((task / 'schedstat').read_text(encoding='ascii').split()[0]) for task in pathlib.Path(f'/proc/{pid}/task').iterdir()) / 1000


def costs(pid='self'):
    """What a process has: how many threads, how often they have gone to sleep, and its private memory in KiB."""
    def read(path, name):
        return int(re.search(rf'^{name}:\s*(\d+)', pathlib.Path('/proc', str(pid), path, 'status').read_text(encoding='utf-8'), re.MULTILINE)[1])

    threads = os.listdir(f'/proc/{pid}/task')
    return {'threads': len(threads), 'sleeps': sum(read(f'task/{thread}', 'voluntary_ctxt_switches') for thread in threads),
            'private': read('', 'RssAnon')}


def follow(stream, take):
    """Call `take(line)` for each line of `stream`, and `take(None)` at its end, in a thread."""
    def run():
        with stream:
            for line in stream:
                take(line.rstrip('\n'))
        take(None)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread


def _lock_port(port):
    """Keep it from other tests of this machine until this process ends, also while nobody listens there. Returns whether none has it."""
    global _port_locks
    if _port_locks is None:
        _port_locks = os.open(os.path.join(tempfile.gettempdir(), f'celadon-ports-{os.getuid()}'), os.O_RDWR | os.O_CREAT, 0o600)
    try:
        fcntl.lockf(_port_locks, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
    except OSError:
        return False
    return True


def free_port():
    """A port that nobody uses. It lies below the range from which the kernel takes ports for outgoing connections: so
    nobody grabs it while its server is being restarted."""
    for port in random.SystemRandom().sample(range(20000, 32000), 100):
        if port in _ports_given or not _lock_port(port):  # whoever has it may be about to listen there
            continue
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(('127.0.0.1', port))
            except OSError:
                continue
        _ports_given.add(port)
        return port
    raise RuntimeError('no free port between 20000 and 32000')
