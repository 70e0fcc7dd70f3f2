# SPDX-License-Identifier: Apache-2.0
"""An inventory in memory, for trying worker.c and worker.py: `worker-api.py PORT`. It rejects a
name that starts with "bad" with HTTP 422."""
import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

servers: set[str] = set()


class Api(BaseHTTPRequestHandler):
    def respond(self, status: int) -> None:
        self.send_response_only(status)
        self.end_headers()

    def do_GET(self) -> None:
        self.respond(200 if self.path.removeprefix('/servers/') in servers else 404)

    def do_POST(self) -> None:
        name = json.loads(self.rfile.read(int(self.headers['Content-Length'])))['name']
        if name.startswith('bad'):
            self.respond(422)
        elif name in servers:
            self.respond(409)
        else:
            servers.add(name)
            print('created', name, flush=True)
            self.respond(201)


HTTPServer(('127.0.0.1', int(sys.argv[1])), Api).serve_forever()
