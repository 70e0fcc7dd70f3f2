# SPDX-License-Identifier: Apache-2.0
"""An API, proxy, token issuer and trace collector that repeats each request's credentials in an error. No real peer of the tests does that."""

import html
import http.server
import json
import re
from typing import Any
from urllib.parse import quote, urlsplit

from .waiting import Feed

# The first segment of a request's path selects the response. "redirect" also repeats the path in the Location header.
STYLES = 'json', 'latin1', 'html', 'percent', 'shortened', 'redirect'


class EchoHandler(http.server.BaseHTTPRequestHandler):
    def __init__(self, requests: Feed, *arguments: Any) -> None:
        """`requests` gets each request as text."""
        self.requests = requests
        super().__init__(*arguments)

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get('Content-Length', 0))).decode()
        style = urlsplit(self.path).path.split('/')[1]
        headers = [self.headers[name].encode('latin-1') for name in ('Authorization', 'Proxy-Authorization', 'X-Shop', 'X-Tenant') if name in self.headers]
        self.requests.append(' '.join([self.path, *map(bytes.decode, headers), body]))

        values = [header.decode('latin-1' if style == 'latin1' else 'utf-8') for header in headers]
        values += map(json.loads, re.findall(r'"(?:password|pin)": ?("(?:\\.|[^"\\])*")', body))
        encode = {'html': html.escape, 'percent': lambda value: quote(value, safe=' '), 'shortened': lambda value: f'{value[:-4]}...'}.get(style, str)
        echo = ' '.join(['refused', *map(encode, values), *re.findall('client_secret=(.*)', body), self.path])
        error = {'message': echo} if self.path.endswith('/auth/tokens') else echo
        if 'resourceSpans' in body:
            self._respond(200, json.dumps({'partialSuccess': {'errorMessage': echo}}))
        else:
            self._respond(301 if style == 'redirect' else 400, f'<p>{echo}</p>' if style == 'html' else json.dumps({'error': error}))

    do_GET = do_OPTIONS = do_POST

    def _respond(self, status: int, text: str) -> None:
        self.send_response_only(status)
        if status == 301:
            self.send_header('Location', urlsplit(self.path)._replace(scheme='https', netloc='127.0.0.1:1').geturl())
        self.send_header('Content-Length', str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())
