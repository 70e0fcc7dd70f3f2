# SPDX-License-Identifier: Apache-2.0
"""Who hands out tokens: a token endpoint for OAuth2 clients, and Keystone."""

import json
import os
import shutil
import signal
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs

from . import process
from .waiting import PATIENCE_S, Feed

KEYSTONE = os.path.join(os.path.dirname(__file__), 'keystone_app.py')


class Issuer:
    """An OAuth2 token endpoint: token-1, token-2, … Its requests are (headers, fields). `status` is what it answers; `life_s`
    how long tokens live; `delay_s` how long a login takes."""

    def __init__(self):
        self.requests = Feed('token requests')
        self.status = 200
        self.life_s = 3600
        self.delay_s = 0
        self.error = 'temporarily_unavailable'
        self._counting = threading.Lock()
        issuer = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = 'HTTP/1.1'

            def do_POST(self):
                fields = {name: values[0] for name, values in parse_qs(
                    self.rfile.read(int(self.headers['Content-Length'])).decode()).items()}
                with issuer._counting:
                    issuer.requests.append((self.headers, fields))
                    status, number = issuer.status, len(issuer.requests)
                answer = {'access_token': f'token-{number}', 'token_type': 'Bearer', 'expires_in': issuer.life_s}
                body = json.dumps(answer if status == 200 else {'error': issuer.error}).encode()
                time.sleep(issuer.delay_s)
                self.send_response(status)
                self.send_header('Content-Type', 'application/json')
                self.send_header('Content-Length', str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *unused):
                pass

        self._server = ThreadingHTTPServer(('127.0.0.1', 0), Handler)
        self._server.daemon_threads = True
        self.url = f'http://127.0.0.1:{self._server.server_port}/token'
        self._thread = threading.Thread(target=self._server.serve_forever, daemon=True)
        self._thread.start()

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        self._server.shutdown()
        self._server.server_close()


class Keystone:
    """Debian's Keystone under uWSGI, with SQLite: one user, `bridge`, with a password and an application credential, in the project
    `service`, and a catalog with `endpoints` of the type `events`: (interface, region, url)."""

    password = 's3cret-pass'
    credential_id = 'c' * 32
    credential_secret = 's3cret-cred'

    def __init__(self, *endpoints):
        self._folder = process.make_folder()
        self.log = Feed('Keystone')
        self.token_requests = Feed('token requests at Keystone')
        self.url = f'http://127.0.0.1:{process.free_port()}/v3'
        what = {'project': 'service', 'username': 'bridge', 'password': self.password, 'credential_id': self.credential_id,
                'credential_secret': self.credential_secret, 'service_type': 'events', 'endpoints': endpoints}
        with open(os.path.join(self._folder, 'what.json'), 'w', encoding='utf-8') as file:
            json.dump(what, file)
        self._uwsgi = process.spawn(
            ['uwsgi', '--plugin', 'python3', '--wsgi-file', KEYSTONE, '--need-app', '--http-socket', self.url.split('/')[2],
             '--processes', '1', '--lazy-apps'],  # no threads: oslo.log uses eventlet's lock, which can deadlock native threads
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, errors='replace',
            env={'PATH': '/usr/sbin:/usr/bin:/sbin:/bin', 'CELADON_KEYSTONE': self._folder})
        process.follow(self._uwsgi.stderr, self._take_line)

    def ready(self):
        """Wait until it serves: it takes some seconds to load, and most of a minute beside other tests."""
        self.log.first(lambda line: 'WSGI app 0' in line and 'ready' in line, seconds=4 * PATIENCE_S, what='Keystone to be ready')
        return self

    def _take_line(self, line):
        self.log.append(line or '')
        if line and 'POST /v3/auth/tokens' in line:  # uWSGI tells it when it is answered
            self.token_requests.append(line)

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        process.end(self._uwsgi, signal.SIGKILL)
        shutil.rmtree(self._folder, ignore_errors=True)
