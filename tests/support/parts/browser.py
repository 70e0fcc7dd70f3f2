# SPDX-License-Identifier: Apache-2.0
"""Debian's Chromium, told by WebDriver (W3C) what to do, in a module of its own."""

import base64
import contextlib
import http.client
import json
import os
import re
import subprocess
import time

from . import process
from .waiting import PATIENCE_S, Feed, TookTooLong

# Nothing of what a new profile does by itself, which is to ask other hosts.
FLAGS = ('--headless', '--disable-gpu', '--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync',
         '--disable-dev-shm-usage', '--no-first-run', '--window-size=1400,900')
START_S = 4 * PATIENCE_S  # beside other tests it takes half a minute


class Browser:
    def __init__(self):
        self._driver = process.spawn(['chromedriver', '--port=0'], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        said = Feed('chromedriver')
        process.follow(self._driver.stdout, lambda line: said.close() if line is None else said.append(line))
        started = said.first(lambda line: 'was started successfully' in line, seconds=START_S, what='that it has started')
        self._port = int(re.search(r'on port (\d+)', started)[1])
        root = ['--no-sandbox'] if os.geteuid() == 0 else []  # it does not start as root otherwise
        options = {'args': [*FLAGS, *root, f'--user-data-dir={process.make_folder()}']}
        self._session = ''
        answer = self._ask('POST', '', {'capabilities': {'alwaysMatch': {'goog:chromeOptions': options, 'goog:loggingPrefs': {'browser': 'ALL'}}}})
        self._session = f'/{answer["sessionId"]}'

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        self._ask('DELETE', '')
        process.end(self._driver)

    def _ask(self, method, path, content=None):
        connection = http.client.HTTPConnection('127.0.0.1', self._port, timeout=START_S)
        connection.request(method, f'/session{self._session}{path}', None if content is None else json.dumps(content))
        value = json.loads(connection.getresponse().read())['value']
        connection.close()
        if isinstance(value, dict) and 'error' in value:
            raise RuntimeError(value['message'])
        return value

    def open(self, url):
        self._ask('POST', '/url', {'url': url})

    def resize(self, width, height=900):
        self._ask('POST', '/window/rect', {'width': width, 'height': height})

    def _command(self, name, **parameters):
        self._ask('POST', '/goog/cdp/execute', {'cmd': name, 'params': parameters})

    @contextlib.contextmanager
    def emulate(self, width, height, scheme=''):
        """To be used in a `with`. A window cannot become as narrow as a phone. `scheme` is 'light' or 'dark'."""
        self._command('Emulation.setDeviceMetricsOverride', width=width, height=height, deviceScaleFactor=0, mobile=True)
        self._command('Emulation.setEmulatedMedia', features=[{'name': 'prefers-color-scheme', 'value': scheme}])
        try:
            yield
        finally:
            self._command('Emulation.setEmulatedMedia', features=[])
            self._command('Emulation.clearDeviceMetricsOverride')

    def as_phone(self):
        return self.emulate(390, 844)

    def run(self, script, *arguments):
        """What a function with this body returns on the page."""
        return self._ask('POST', '/execute/sync', {'script': script, 'args': arguments})

    def text(self):
        return self.run('return document.body.innerText')

    def wait_for(self, *texts):
        """Until the page shows all of them; returns its text."""
        until = time.monotonic() + PATIENCE_S
        while any(text not in (shown := self.text()) for text in texts):
            if time.monotonic() > until:
                raise TookTooLong(f'the page does not show all of {texts}, but:\n{shown}')
        return shown

    def complaints(self):
        """What the browser has written to its console."""
        return [entry['message'] for entry in self._ask('POST', '/se/log', {'type': 'browser'})]

    def screenshot(self, path):
        path.write_bytes(base64.b64decode(self._ask('GET', '/screenshot')))
