# SPDX-License-Identifier: Apache-2.0
"""The API of compose.yaml: `api.py [HOST PORT]`. It prints each request, and rejects a body without
the word "order" with HTTP 422."""
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Api(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get('Content-Length', 0))).decode(errors='replace')
        status = 204 if 'order' in body else 422
        print(f'POST {self.path!r} {body!r} -> {status}')
        self.send_response_only(status)
        self.end_headers()


host, port = sys.argv[1:] or ('', '8080')
ThreadingHTTPServer((host, int(port)), Api).serve_forever()
