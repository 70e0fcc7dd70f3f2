# SPDX-License-Identifier: Apache-2.0
"""Debian hosts with systemd, RabbitMQ 4.3, nginx and Prometheus, on a network that has no route to the outside.

tools/boot-debian gives each host its own processes and network namespace. Each host writes to its own overlay of one cached root folder.
The test has the address OUTSIDE on the same network."""

import contextlib
import ctypes
import functools
import os
import pathlib
import secrets
import signal
import subprocess

import pytest

from parts import PATIENCE_S, poll, process, releases
from parts.production import ROOT

CLONE_NEWNET = 0x40000000
PACKAGES, MEGABYTES = 'systemd,rabbitmq-server,nginx,prometheus,curl,ca-certificates', 1500
SUBNET = '10.99.0'
OUTSIDE = f'{SUBNET}.1'
COMMAND_S = 6 * PATIENCE_S
LIBC = ctypes.CDLL(None, use_errno=True)


@contextlib.contextmanager
def _restoring_network():
    with open('/proc/thread-self/ns/net', 'rb') as previous:
        try:
            yield
        finally:
            assert os.path.samefile(previous.fileno(), previous.name) or LIBC.setns(previous.fileno(), CLONE_NEWNET) == 0


def _ip(*commands):
    subprocess.run(['ip', '-batch', '-'], input='\n'.join(commands), text=True, check=True)


@contextlib.contextmanager
def private_network():
    """Threads and processes that the calling thread starts meanwhile have a loopback interface and a firewall of their own."""
    with _restoring_network():
        if LIBC.unshare(CLONE_NEWNET) != 0:
            pytest.skip(f'cannot create a network namespace: {os.strerror(ctypes.get_errno())}')
        _ip('link set lo up')
        yield


@functools.cache
def _root_folder():
    """The first call on a machine takes minutes."""
    done = subprocess.run([ROOT / 'tools/debian-root', 'servers', releases.BROKERS[releases.NEWEST], str(MEGABYTES), PACKAGES],
                          capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise releases.Unavailable(done.stderr.strip().splitlines()[-1])
    return done.stdout.strip()


def _find_systemd(ancestor):
    """Each process from tools/boot-debian down to systemd has one child."""
    while pathlib.Path(f'/proc/{ancestor}/comm').read_text() != 'systemd\n':
        ancestor = int(subprocess.run(['pgrep', '--parent', str(ancestor)], capture_output=True, check=True).stdout)
    return ancestor


class Host:
    def __init__(self, name, number):
        self.name, self.address, self._link, self._pid = name, f'{SUBNET}.{number}', f'host{number}', None
        self._folder = pathlib.Path(process.make_folder(in_memory=True))
        for part in 'upper/etc', 'work', 'root':
            (self._folder / part).mkdir(parents=True)
        for file, text in {'hostname': name, 'machine-id': secrets.token_hex(16)}.items():
            (self._folder / 'upper/etc' / file).write_text(f'{text}\n')
        boot = 'mount -t overlay overlay -o "lowerdir=$0,upperdir=upper,workdir=work" root && exec "$@"'
        self._process = process.spawn(['unshare', '--mount', 'sh', '-c', boot, _root_folder(), ROOT / 'tools/boot-debian', self._folder / 'root',
                                       'touch /booted; exec sleep infinity'], cwd=self._folder, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE)

    def connect(self):
        """Wait for the boot, and connect the host to the switch."""
        poll(lambda: (self._folder / 'upper/booted').exists() or self._process.poll() is not None, f'the boot of {self.name}', COMMAND_S)
        assert self._process.returncode is None, self._process.stderr.read()
        self._pid = _find_systemd(self._process.pid)
        _ip(f'link add {self._link} type veth peer name eth0 netns {self._pid}', f'link set {self._link} master switch up')
        with self.network():
            _ip(f'address add {self.address}/24 dev eth0', 'link set eth0 up')

    def close(self):
        if self._pid:
            os.kill(self._pid, signal.SIGKILL)
            process.wait_end(self._process, PATIENCE_S)  # tools/boot-debian removes its control groups
        process.end(self._process)
        self._process.stderr.close()

    @contextlib.contextmanager
    def network(self):
        """Sockets and processes that the calling thread creates meanwhile belong to this host's network namespace."""
        with _restoring_network(), open(f'/proc/{self._pid}/ns/net', 'rb') as namespace:
            assert LIBC.setns(namespace.fileno(), CLONE_NEWNET) == 0
            yield

    def run(self, script, stdin=b'', **variables):
        """Run shell commands as root, all of which must succeed. Returns their output."""
        done = subprocess.run(['nsenter', f'--target={self._pid}', '--mount', '--uts', '--ipc', '--net', '--pid', '--cgroup', 'bash', '-euo', 'pipefail',
                               '-c', script], env={'PATH': '/usr/sbin:/usr/bin', 'HOME': '/root', 'LANG': 'C.UTF-8', **variables},
                              input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=COMMAND_S, check=False)
        output = done.stdout.decode(errors='replace')
        assert done.returncode == 0, f'on {self.name}, status {done.returncode}:\n{script}\n{output}'
        return output

    def write(self, path, content, mode='0644'):
        self.run(f'install -D -m {mode} /dev/stdin {path}', content.encode() if isinstance(content, str) else content)

    def add_firewall(self, table, rules):
        """`rules` are nftables rules for the packets that come from other hosts."""
        with self.network():
            subprocess.run(['nft', f'table inet {table} {{ chain input {{ type filter hook input priority 0; iif lo accept; {rules}; }}; }}'], check=True)

    @contextlib.contextmanager
    def port_blocked(self, port):
        self.add_firewall('blocked', f'tcp dport {port} drop')
        try:
            yield
        finally:
            with self.network():
                subprocess.run(['nft', 'delete table inet blocked'], check=True)

    @contextlib.contextmanager
    def dropping_packets(self):
        """The host's link stays up, but the switch forwards no packet from or to the host."""
        _ip(f'link set {self._link} nomaster')
        try:
            yield
        finally:
            _ip(f'link set {self._link} master switch')

    @contextlib.contextmanager
    def frozen(self, group=''):
        """No process of this control group runs, by default of the whole host. The kernel still acknowledges packets."""
        freeze = pathlib.Path(f'/proc/{self._pid}/root/sys/fs/cgroup', group, 'cgroup.freeze')
        freeze.write_text('1')
        try:
            yield
        finally:
            with contextlib.suppress(FileNotFoundError):  # systemd has ended the service
                freeze.write_text('0')


@contextlib.contextmanager
def boot(names, outside_names):
    """Yields a host for each of `names`. The hosts resolve each other's names, and resolve `outside_names` to OUTSIDE."""
    _root_folder()  # may need the machine's own network
    with private_network(), contextlib.ExitStack() as stack:
        _ip('link add switch address 02:00:00:00:00:01 type bridge', f'address add {OUTSIDE}/24 dev switch', 'link set switch up')
        hosts = [stack.enter_context(contextlib.closing(Host(name, number))) for number, name in enumerate(names, 2)]
        lines = ['127.0.0.1 localhost', f'{OUTSIDE} {" ".join(outside_names)}', *(f'{host.address} {host.name}' for host in hosts), '']
        for host in hosts:
            host.connect()
            host.write('/etc/hosts', '\n'.join(lines))
            host.run('sed -i "s/^hosts:.*/hosts: files/" /etc/nsswitch.conf; : > /etc/resolv.conf')
        yield hosts
