# SPDX-License-Identifier: Apache-2.0
"""Finds the examples for a cluster in the manual and the shipped files, and installs each example on the production cluster.

Only host names, ports, file paths and secrets are replaced. The examples run side by side, so each URL also gets its own user and virtual host."""

import collections
import json
import pathlib
import re

import yaml

from parts import declare_as_service, process
from parts.definitions import recipe_definitions
from parts.production import ROOT, manual_permissions

SECRET = 'whsec_' + 'c2Vj/mV+' * 4  # for every password, token and signature
EXTENSION = '# already in the file'  # marks a block that adds to the configuration of its own page, or else of a page that it links to
BLOCK = re.compile(r'^ *```(\w*)[^\n]*\n(.*?)^ *```$', re.MULTILINE | re.DOTALL)
URL = re.compile(r'(?P<scheme>(?:celadon\+)?rabbit|celadon|amqps?)://(?P<hosts>(?:\{[^}]*\}|[^/?\s"])*)/?[^?\s"]*(?P<query>[^\s"]*)')

Example = collections.namedtuple('Example', 'name content page')  # `content` is a bridge's parsed YAML, or the text of a service's configuration


def _has_several_hosts(text):
    return any(',' in url['hosts'].rstrip(',') for url in URL.finditer(text))


def _blocks():
    """Yields the place, language, text and page of each block that has a URL with several hosts."""
    for path in [ROOT / 'README.md', *sorted(ROOT.glob('docs/**/*.md'))]:
        page = path.read_text(encoding='utf-8')
        for block in BLOCK.finditer(page):
            if _has_several_hosts(block[2]):
                yield f'{path.relative_to(ROOT)}:{page.count(chr(10), 0, block.start()) + 1}', block[1], block[2], page


def bridge_examples():
    """The files for Kubernetes count too, because their single host is the Service of a cluster."""
    blocks = [(Example(name, yaml.safe_load(text), page), EXTENSION in text) for name, language, text, page in _blocks() if language == 'yaml']
    found = [example for example, is_extension in blocks if not is_extension]
    for added in (example for example, is_extension in blocks if is_extension):
        pages = [pathlib.Path(added.name).name.partition(':')[0], *re.findall(r'([\w-]+\.md)[#)]', added.page)]
        extended = next(example.content for page in pages for example in found if f'/{page}:' in example.name)
        extended.update(added.content, routes=extended['routes'] + added.content['routes'])
    for path in sorted(path for folder in ('kubernetes', 'examples', 'systemd') for path in (ROOT / folder).rglob('*.yaml')):
        name, text = str(path.relative_to(ROOT)), path.read_text(encoding='utf-8')
        if re.search('^routes:', text, re.MULTILINE) and ('kubernetes' in name or _has_several_hosts(text)):
            found.append(Example(name, yaml.safe_load(text), ''))
    return found


def driver_examples():
    return [Example(name, text, page) for name, _, text, page in _blocks() if re.search('^transport_url *= *celadon', text, re.MULTILINE)]


def local_url(cluster, printed, make_user):
    """The URL for a new virtual host, and that virtual host. `make_user(bus, password)` returns a user's name.
    A host without credentials stays without credentials. A single host stands for all nodes, as a load balancer does."""
    url, bus = URL.fullmatch(printed), cluster.vhost()
    logins = [host.rpartition('@')[0] for host in url['hosts'].split(',')]
    password = logins[0].partition(':')[2]
    user = make_user(bus, password if password and '{' not in password else SECRET)
    has_tls = url['scheme'] == 'amqps' or 'ssl=true' in url['query']
    hosts = [(re.sub('^[^:]+', user, login) + '@' if login else '') + f'localhost:{node.tls_port if has_tls else node.port}'
             for login, node in zip(logins if len(logins) > 1 else logins + [''] * 2, cluster.nodes)]
    query = re.sub('(?<=ssl_ca_file=)[^&]+', str(cluster.ca_file), url['query'])
    return f'{url["scheme"]}://{",".join(hosts)}/{bus.name}{query}', bus


def _with_local_api(route, start_api, ca_file):
    local = json.loads(re.sub(r'(?<=")(https?)://[^/"]+', lambda url: start_api(route['name'], url[1]), json.dumps(route)))
    if local['to'].get('url', '').startswith('https'):
        local['to'].setdefault('tls', {})['ca_file'] = str(ca_file)  # in place of the system's CA certificates
    return local


class Installation:
    """A bridge's example on the cluster. `start_api(route, scheme)` returns the URL of a server for the route with that name."""

    def __init__(self, example, cluster, start_api):
        self.name, self.routes = example.name, example.content['routes']
        self._cluster, self._page = cluster, example.page
        self._folder = pathlib.Path(process.make_folder())
        self._buses = collections.defaultdict(list)  # by the transport's name
        self.environment = {'SSL_CERT_FILE': str(cluster.ca_file), 'CREDENTIALS_DIRECTORY': str(self._folder)}
        self.config = json.loads(self._replace_secrets(json.dumps(example.content)))
        if 'transport' in self.config:
            self.config['transport'] = self._connect('default', self.config['transport'])
        for name, urls in self.config.get('transports', {}).items():
            self.config['transports'][name] = self._connect(name, urls)
        self.config['routes'] = [_with_local_api(route, start_api, cluster.ca_file) for route in self.config['routes']]
        for route in self.routes:
            for bus in self.buses(route):
                self._declare_for_publishers(route['from'], bus)

    def buses(self, route):
        return self._buses[route.get('transport', 'default')]

    def bridge_config(self):
        """The text for one more bridge, and the port of its inbound routes."""
        config, port = dict(self.config), process.free_port()
        if 'http' in config:
            config['http'] = dict(config['http'], listen=f'127.0.0.1:{port}')
        if 'admin' in config:
            config['admin'] = {key: f'127.0.0.1:{process.free_port()}' if key in ('listen', 'probes') else value for key, value in config['admin'].items()}
        return yaml.safe_dump(config, sort_keys=False), port

    def _replace_secrets(self, text):
        for name in re.findall(r'(?:file:/[\w/]*/|credential:)([\w.-]+)', text):
            (self._folder / name).write_text(SECRET)
        self.environment.update(dict.fromkeys(re.findall(r'env:(\w+)["}]', text), SECRET))
        return re.sub(r'file:/[\w/]*/', f'file:{self._folder}/', text)

    def _connect(self, transport, urls):
        if isinstance(urls, list):
            return [self._connect(transport, url) for url in urls]
        routes = [route for route in self.routes if route.get('transport', 'default') == transport]
        url, bus = local_url(self._cluster, urls, lambda bus, password: bus.add_limited_user(manual_permissions(routes), password))
        self._buses[transport].append(bus)
        return url

    def _declare_for_publishers(self, source, bus):
        """Declare the queue or exchange that an example takes for granted. A queue follows the checklist, and an exchange follows the example's page."""
        own_queues = [route['to'].get('queue') for route in self.routes if route['to'].get('declare', True)]
        exchange = source.get('binding', {}).get('exchange', 'amq.')
        if 'notifications' in source:
            declare_as_service(bus, source['notifications'].get('exchange', 'openstack'))
        with bus.channel() as channel:
            if 'queue' in source and source['queue'] not in own_queues:
                channel.queue_declare(source['queue'], durable=True, auto_delete=False, arguments={'x-queue-type': 'quorum', 'x-delivery-limit': 10**9})
            if not exchange.startswith('amq.') and not source['binding'].get('declare_exchange'):
                printed = recipe_definitions(self._page)
                definition = next((item for item in json.loads(printed)['exchanges'] if item['name'] == exchange), {}) if printed else {}
                channel.exchange_declare(exchange, definition.get('type', 'topic'), durable=True, auto_delete=False, arguments=definition.get('arguments'))
