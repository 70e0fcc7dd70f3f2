# SPDX-License-Identifier: Apache-2.0
"""The application that uWSGI runs: it hands each request to the recorder that nginx names (api.py), and answers as that says.

On the socket, per request: a line of JSON, then the body; back comes a line with the status and more headers. Each thread has a connection
of its own.
"""

import gzip
import json
import socket
import threading

_local = threading.local()


def _recorder(path):
    if getattr(_local, 'path', None) != path:
        connection = socket.socket(socket.AF_UNIX)
        connection.connect(path)
        _local.stream, _local.path = connection.makefile('rwb'), path
    return _local.stream


def application(environ, start_response):
    body = environ['wsgi.input'].read(int(environ.get('CONTENT_LENGTH') or 0))
    headers = {name[5:].replace('_', '-').lower(): value for name, value in environ.items() if name.startswith('HTTP_')}
    headers['content-type'] = environ.get('CONTENT_TYPE', '')
    request = {'method': environ['REQUEST_METHOD'], 'path': environ['REQUEST_URI'], 'headers': headers, 'bytes': len(body)}

    stream = _recorder(environ['CELADON_RECORDER'])
    stream.write(json.dumps(request).encode() + b'\n' + body)
    stream.flush()
    status, more = json.loads(stream.readline())

    answer = more.pop('body', '' if status in (204, 205) else '{"status": %d}\n' % status).encode()
    if more.get('Content-Encoding') == 'gzip':
        answer = gzip.compress(answer)
    headers = {'Content-Type': 'application/json', 'Content-Length': str(len(answer)), 'Location': '/elsewhere', **more}
    start_response(f'{status} As Told', list(headers.items()))
    return [answer]
