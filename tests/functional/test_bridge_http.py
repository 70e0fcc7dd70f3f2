# SPDX-License-Identifier: Apache-2.0
"""The bridge as an HTTP server, beside nginx. What two servers read differently lets one client put a request into another one's connection."""

import hashlib
import os
import re
import socket
from collections import namedtuple

import pytest

from parts import Admin, Client, bridge_config, process, route
from parts.waiting import PATIENCE_S, Feed

NGINX = """\
{user}
daemon off;
worker_processes 1;
pid {folder}/nginx.pid;
error_log stderr notice;
events {{}}
http {{
    access_log off;
    client_body_temp_path {folder}/body;
    proxy_temp_path {folder}/proxy;
    fastcgi_temp_path {folder}/fastcgi;
    uwsgi_temp_path {folder}/uwsgi;
    scgi_temp_path {folder}/scgi;
    server {{
        listen unix:{folder}/nginx.sock;
        location = / {{ return 200; }}
        location = /livez {{ return 200; }}
        location = /startupz {{ return 503; }}
        location / {{ return 404; }}
    }}
    server {{
        listen 127.0.0.1:{port};
        client_max_body_size 16m;
        location / {{ proxy_pass http://127.0.0.1:{bridge_port}; proxy_set_header Host $host; }}
    }}
}}
"""

MUTATED = int(os.environ.get('CELADON_REQUESTS', '1500'))
BODIES = int(os.environ.get('CELADON_REQUESTS', '600')) // 100
GET = b'GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n'
REQUESTS = [
    GET,
    b'GET /startupz?a=b HTTP/1.1\r\nHost: 127.0.0.1:80\r\nX-A: b, c\r\nAccept: */*\r\n\r\n',
    b'GET /none HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\n\r\nhello',
    b'GET /none HTTP/1.1\r\nHost: localhost\r\nContent-Length: 40\r\n\r\n' + GET,
    b'GET /livez HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n28;b=c\r\n' + GET + b'\r\n0\r\n\r\n',
    b'GET /startupz HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nA: b\r\n\r\n',
]
REFUSALS = 400, 405, 408, 413, 431, 501, 505  # nginx's 405 is about TRACE
PIECES = [b'\r', b'\n', b'\r\n', b'\n\n', b' ', b'\t', b':', b';', b'0', b'\x00', b'\x0b', b'\xff', b',', b'chunked', b'\r\nContent-Length: 5', b'\r\n b',
          b'\r\nTransfer-Encoding: chunked', b'\r\nTransfer-Encoding : chunked', b'\r\nConnection: close', b'HTTP/1.0', GET]


Nginx = namedtuple('Nginx', 'socket port bridge_port')  # where it answers by itself, and where it asks the bridge


@pytest.fixture
def nginx():
    folder, port, bridge_port = process.make_folder(), process.free_port(), process.free_port()
    with open(f'{folder}/nginx.conf', 'w', encoding='utf-8') as file:
        file.write(NGINX.format(folder=folder, user='user root;', port=port, bridge_port=bridge_port))
    log = Feed('log of nginx')
    server = process.spawn(['nginx', '-p', folder, '-c', f'{folder}/nginx.conf'], stderr=process.subprocess.PIPE, text=True, errors='replace')
    process.follow(server.stderr, log.append)
    log.first(lambda line: 'start worker process ' in line, what='nginx to start')
    yield Nginx(f'{folder}/nginx.sock', port, bridge_port)
    process.end(server, process.signal.SIGTERM)


def change(rng, text):
    """Requests in a row, with a few mistakes."""
    for _ in range(rng.randint(0, 3)):
        at = rng.randrange(len(text))
        text = text[:at] + rng.choice([b'', rng.choice(PIECES)]) + text[at + rng.choice([0, 0, 1, 2, 5]):]
    return text


def answers(path, text):
    """The statuses of the answers to these bytes, from the server at that socket; and whether it has ended the connection by itself."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(PATIENCE_S)
        connection.connect(path)
        connection.sendall(text)
        connection.shutdown(socket.SHUT_WR)
        came = b''
        try:
            while piece := connection.recv(65536):
                came += piece
        except ConnectionResetError:
            pass
    return [int(status) for status in re.findall(rb'HTTP/1\.1 (\d{3}) ', came)], b'\r\nConnection: close\r\n' in came


@pytest.mark.sanitized
def test_nginx_reads_no_other_requests_in_the_same_bytes(start_bridge, nginx, rng, tmp_path):
    """What the bridge takes for a request, nginx does too, with the same end; unless nginx refuses it."""
    listen = {'listen': f'unix:{tmp_path}/admin.sock'}
    bridge = start_bridge(bridge_config('rabbit://guest:guest@127.0.0.1:1/', route('http://127.0.0.1:1/'), admin=listen))
    admin = Admin(bridge).address.removeprefix('unix:')
    assert answers(admin, b''.join(REQUESTS)) == answers(nginx.socket, b''.join(REQUESTS)) == ([200, 503, 404, 404, 200, 503], False)

    taken = refused = 0
    for _ in range(MUTATED):
        text = change(rng, b''.join(rng.choices(REQUESTS, k=3)))
        (ours, _), (theirs, ended) = answers(admin, text), answers(nginx.socket, text)
        if ours and ours[-1] in REFUSALS:
            ours.pop()
            refused += 1
        else:
            assert len(theirs) >= len(ours) or ended, (text, ours, theirs)
        for our, their in zip(ours, theirs):  # the bridge looks at the method, too
            assert our == their or their in REFUSALS or (our == 405 and their != 404), (text, ours, theirs)
        taken += len(ours)
    assert taken > MUTATED / 3 and refused > MUTATED / 3
    assert bridge.drain() == 0


@pytest.mark.long
@pytest.mark.sanitized
def test_bodies_of_each_size_arrive_as_they_are_with_nginx_in_front_and_without(bus, ask, nginx, rng):
    bridge, client = ask(bus.url(), port=nginx.bridge_port)
    behind = Client(nginx.port)
    hashes = []
    for size in (0, 1, 16383, 16384, 16385, *(rng.randrange(4 * 2**20) for _ in range(BODIES))):
        body = rng.randbytes(size)
        hashes.append(hashlib.sha256(body).hexdigest())
        pieces = [body[at:at + 50000] for at in range(0, size, 50000)]
        more = {'Transfer_Encoding': 'chunked'} if rng.randrange(2) else {}
        assert rng.choice([client, behind]).send('/orders', pieces if more else body, **more)[0] == 202
    behind.close()
    assert [hashlib.sha256(message.body).hexdigest() for message in bus.take('orders', len(hashes))] == hashes
    assert bridge.drain() == 0
