# SPDX-License-Identifier: Apache-2.0
"""The bridge's admin endpoints, by Python's own HTTP client."""

import http.client
import json
import re
import socket
import time

from prometheus_client.parser import text_string_to_metric_families

from .waiting import PATIENCE_S, TookTooLong


class _UnixConnection(http.client.HTTPConnection):
    def __init__(self, path):
        super().__init__('localhost', timeout=PATIENCE_S)
        self._path = path

    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(PATIENCE_S)
        self.sock.connect(self._path)


class Answer:
    def __init__(self, response):
        self.status = response.status
        self.headers = response.headers
        self.text = response.read().decode()

    def json(self):
        return json.loads(self.text)


class Admin:
    def __init__(self, bridge):
        self.address = re.fullmatch(r'listens at (.*)', bridge.wait_log('BRIDGE-ADMIN').text)[1]

    def _connect(self):
        if self.address.startswith('unix:'):
            return _UnixConnection(self.address[len('unix:'):])
        return http.client.HTTPConnection(self.address[len('http://'):], timeout=PATIENCE_S)

    def ask(self, path, method='GET', body=None, headers=None):
        connection = self._connect()
        try:
            connection.request(method, path, body, headers or {})
            return Answer(connection.getresponse())
        finally:
            connection.close()

    def post(self, path, body=b''):
        return self.ask(path, 'POST', body)

    def route(self, name='instances'):
        return self.ask(f'/routes/{name}').json()

    def wait_for(self, path, wanted):
        """The answer to GET, as soon as `wanted(answer)` is true."""
        end = time.monotonic() + PATIENCE_S
        while not wanted(answer := self.ask(path)):
            if time.monotonic() > end:
                raise TookTooLong(f'GET {path} still says {answer.status}: {answer.text}')
        return answer

    def wait_for_note(self, text, present=True):
        """Wait until a note of /readyz contains `text`, or until no note does."""
        self.wait_for('/readyz', lambda response: any(text in note for note in response.json()['notes']) == present)

    def metrics(self):
        """{(name, frozenset of labels): value}; the text is Prometheus's, each family once and with its type."""
        families = list(text_string_to_metric_families(self.ask('/metrics').text))
        names = [family.name for family in families]
        assert len(names) == len(set(names))
        assert all(family.type in ('counter', 'gauge', 'histogram') for family in families)
        samples = {}
        for family in families:
            for sample in family.samples:
                place = sample.name, frozenset(sample.labels.items())
                assert place not in samples
                assert sample.labels.keys() - {'le'} <= set(re.findall(r'\w+', family.documentation.partition(' Labels: ')[2])), place  # for the manual
                samples[place] = sample.value
        return samples


def value(metrics, name, **labels):
    return metrics[f'celadon_bridge_{name}', frozenset(labels.items())]
