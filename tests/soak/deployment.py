# SPDX-License-Identifier: Apache-2.0
"""Installs examples/production on seven hosts, as docs/operations/production-deployment.md says.

The commands, the values to replace, the secrets of each host, the open ports and the short timeouts are all read from the manual."""

import contextlib
import functools
import pathlib
import re
import subprocess

import hosts

from parts import Certificates, FaultServer, process, program
from parts.production import ROOT
from parts.rabbitmq import FEW_THREADS

PAGE, EXAMPLE = 'operations/production-deployment.md', ROOT / 'examples/production'
PROCEDURES = 'operations/routine-procedures.md'
FOLDER, UNIT, CONFIG = '/root/production', 'celadon-bridge@shop', '/etc/celadon/shop.yaml'


@functools.cache
def section(heading, page=PAGE):
    return re.search(rf'^#+ {heading}\n(.*?)(?=^##|\Z)', (ROOT / 'docs' / page).read_text(), re.MULTILINE | re.DOTALL)[1]


def table(heading):
    """The rows of the section's table, without its header."""
    return [line.strip('| ').split(' | ') for line in section(heading).splitlines() if line.startswith('| ')][1:]


def quoted(cell):
    return re.findall('`(.*?)`', cell)


def steps(heading, page=PAGE):
    """The hosts and the commands of each part of a code block that begins with "# On HOSTS:"."""
    found = re.findall(r'^# On (.*):\n((?:[^`\n].*\n)+)', section(heading, page), re.MULTILINE)
    assert found, f'{page} has no commands under "{heading}"'
    return found


def procedure(heading):
    return steps(heading, PROCEDURES)


def replaced(text):
    """Give each of the listed values another value."""
    values = [value for row in table('Replace the values') for value in quoted(row[0])]
    return re.sub('|'.join(map(re.escape, values)), lambda value: 'my-' + value[0].replace('example.com', 'test'), text)


def assert_no_risk(output):
    assert re.search('^fine ', output, re.MULTILINE) and not re.search('^(risk|wrong) ', output, re.MULTILINE), output


def answer_checks(visit):
    """An API for `check --online`, which also asks for a path that does not exist."""
    while True:
        request = visit.read()
        visit.answer(request, 200 if request.path in ('/orders', '/payments') else 404)


def install_program(host, path):
    """Also install the shared libraries that the host's newer Debian does not have."""
    host.write('/usr/bin/celadon', pathlib.Path(path).read_bytes(), '0755')
    libraries = dict(re.findall(r'(\S+) => (/\S+)', subprocess.run(['ldd', path], capture_output=True, text=True, check=True).stdout))
    for name in re.findall(r'(\S+) => not found', host.run('ldd /usr/bin/celadon')):
        host.write(f'/usr/lib/{name}', pathlib.Path(libraries[name]).read_bytes())


def _install_package(host):
    """The files that the deployment needs of the package `celadon`, from the build under test."""
    install_program(host, program())
    host.write('/usr/lib/systemd/system/celadon-bridge@.service', (ROOT / 'systemd/celadon-bridge@.service.in').read_text().replace('@bindir@', '/usr/bin'))
    host.run('systemd-sysusers -', (ROOT / 'systemd/sysusers.d/celadon.conf').read_bytes())
    host.write('/usr/share/celadon/monitoring/alerts.yaml', (ROOT / 'monitoring/alerts.yaml').read_text())
    for path in EXAMPLE.iterdir():
        host.write(f'/usr/share/doc/celadon/examples/production/{path.name}', path.read_text())


class Deployment:
    """`hosts` has the hosts under the page's names. `files` has the contents of ~/production after the installation."""

    def __init__(self, stack, has_short_timeouts):
        self.has_short_timeouts, self.files = has_short_timeouts, {}
        names = [name for row in table('Production deployment') for name in quoted(row[0])]
        booted = hosts.boot([replaced('hooks.example.com' if name == 'proxy' else name) for name in names],
                            [replaced('api.example.com'), replaced('alerts.example.com')])
        self.hosts = dict(zip(names, stack.enter_context(booted)))
        self.nodes, self.bridges = ([host for name, host in self.hosts.items() if name.startswith(kind)] for kind in ('rabbit', 'bridge'))
        self.private_ca, self.public_ca = Certificates(process.make_folder()), Certificates(process.make_folder())
        self.publishers_ca = self.private_ca.ca
        self.api = stack.enter_context(FaultServer(answer_checks, self.public_ca.server(replaced('api.example.com')), (hosts.OUTSIDE, 443)))
        self.alertmanager = stack.enter_context(FaultServer(address=(hosts.OUTSIDE, 9093)))

    def run(self, *some_steps, on=None, **variables):
        """Run steps of the manual on the hosts that they name, or only `on` one host. Returns the output."""
        return ''.join(host.run(f'[ ! -d {FOLDER} ] || cd {FOLDER}\n{replaced(commands)}', **variables)
                       for names, commands in some_steps for host in ([on] if on else map(self.hosts.get, names.split(', '))))

    def install(self):
        for host in self.bridges:
            _install_package(host)
        for host in *self.bridges, self.hosts['proxy']:
            host.run('cat >> /etc/ssl/certs/ca-certificates.crt', pathlib.Path(self.public_ca.ca).read_bytes())
        for host in self.nodes:  # all hosts share this machine's processors
            host.write('/etc/rabbitmq/rabbitmq-env.conf', f'SERVER_ADDITIONAL_ERL_ARGS="{FEW_THREADS}"\nCTL_ERL_ARGS="{FEW_THREADS} +sbwt none"\n')
        self._close_other_ports()
        self._prepare_files()
        self._distribute_files()
        self.run(*steps('Start RabbitMQ'))
        assert_no_risk(self.run(*steps('Start the bridges')))
        self.run(*steps('Start nginx and Prometheus'))

    def _close_other_ports(self):
        def addresses(cell):
            return ', '.join(self.hosts[name.strip('`')].address if '`' in name else hosts.OUTSIDE for name in cell.split(', '))

        for name, host in self.hosts.items():
            rules = [f'ip saddr {{ {addresses(sources)} }} tcp dport {{ {ports} }} accept' for sources, targets, ports, _ in table('Ports')
                     if name in quoted(targets)]
            host.add_firewall('ports', '; '.join([*rules, 'tcp flags & (syn | ack) == syn drop']))

    def _prepare_files(self):
        first = self.bridges[0]
        self.run(*steps('Copy the files'))
        self.files = {name: replaced(first.run(f'cat {FOLDER}/{name}')) for name in first.run(f'ls {FOLDER}').split()}
        for row in table('Choose the timeouts'):
            name, shipped, short = quoted(''.join(row))
            assert shipped in self.files[name]
            if self.has_short_timeouts:
                self.files[name] = self.files[name].replace(shipped, short)
        first.write(f'{FOLDER}/bridge.yaml', self.files['bridge.yaml'])
        self.run(*steps('Replace the values'))
        assert first.run(f'cat {FOLDER}/definitions.json; rm {FOLDER}/*') == self.files['definitions.json']

    def _distribute_files(self):
        rows = table('Distribute the files')
        all_secrets = {secret for row in rows for secret in quoted(row[1])}
        for names, own_secrets, subject, issuer in rows:
            for host in map(self.hosts.get, quoted(names)):
                paths = [self.private_ca.ca]
                if issuer != 'none':
                    ca = self.private_ca if issuer == 'your CA' else self.public_ca
                    paths += ca.server(replaced(subject.strip('`')) if quoted(subject) else host.name)
                files = self.files | {name: pathlib.Path(path).read_text() for name, path in zip(('ca.pem', 'host.crt', 'host.key'), paths)}
                for name in files.keys() - all_secrets.difference(quoted(own_secrets)):
                    host.write(f'{FOLDER}/{name}', files[name], '0600')

    def copy(self, name, source, *targets):
        """Copy a file of ~/production to other hosts."""
        self.files[name] = source.run(f'cat {FOLDER}/{name}')
        for host in targets:
            host.write(f'{FOLDER}/{name}', self.files[name], '0600')

    def trust(self, *authorities):
        """Make these CAs the content of ca.pem in ~/production, and the CAs that new publishers trust."""
        text = ''.join(pathlib.Path(authority.ca).read_text() for authority in authorities)
        path = pathlib.Path(process.make_folder(), 'ca.pem')
        path.write_text(text)
        self.publishers_ca = str(path)
        for host in self.hosts.values():
            host.write(f'{FOLDER}/ca.pem', text, '0600')

    def issue_certificate(self, host):
        """Put a certificate of the private CA into ~/production of a node or a bridge host."""
        self.put_certificate(host, self.private_ca.server(self.subject(host)))

    def subject(self, host):
        return replaced('bridges.example.com') if host in self.bridges else host.name

    def put_certificate(self, host, paths):
        for name, path in zip(('host.crt', 'host.key'), paths):
            host.write(f'{FOLDER}/{name}', pathlib.Path(path).read_text(), '0600')

    def secret(self, name):
        return self.files[name].strip()

    def kill(self, node):
        node.run('systemctl kill --signal=KILL rabbitmq-server; systemctl stop rabbitmq-server')

    def erase(self, node):
        """Kill the node, and leave its host as after the installation of the packages."""
        self.kill(node)
        node.run('systemctl reset-failed; rm -r /var/lib/rabbitmq/{mnesia,.erlang.cookie} /etc/rabbitmq/{rabbitmq.conf,ca.pem,host.crt,host.key}')

    def rename(self, node, name):
        for host in self.hosts.values():
            host.run(f'sed -i "s/ {node.name}$/ {name}/" /etc/hosts')
        node.run(f'hostname {name}')
        node.name = name
        self.issue_certificate(node)

    def start_nodes(self):
        """Also reset the unit's limit of five starts in ten minutes."""
        for options in '--no-block', '':  # a node may wait for the other nodes
            for node in self.nodes:
                node.run(f'systemctl reset-failed; systemctl start {options} rabbitmq-server')


@contextlib.contextmanager
def deploy(has_short_timeouts):
    with contextlib.ExitStack() as stack:
        deployment = Deployment(stack, has_short_timeouts)
        deployment.install()
        yield deployment
