# SPDX-License-Identifier: Apache-2.0
"""The commands refuse a list of broker URLs, and show no misplaced password. lib/wire/url_test.c has all spellings."""

import pytest

from parts import process
from parts.bridge import run_program

CONFIG = '''
transport: "{}"
routes:
  - name: orders
    from: {{queue: orders}}
    to: {{url: "http://127.0.0.1:{}/"}}
'''


@pytest.mark.parametrize('spelling', ['{url}//;{url}//', '{url};{url}', '{url}/v{url}/v', '{url}/?ssl=true&ssl_ca_file=/ca.pem {url}', '{url},{url}/'])
def test_each_command_names_the_right_form_and_no_password(tmp_path, spelling):
    port = process.free_port()
    urls = spelling.format(url=f'amqp://shop:secret-word@127.0.0.1:{port}')
    commands = [('doctor', '--url', urls), ('notify', '--url', urls, 'order.paid', '{}')]
    for name, transport in ('literal', urls), ('reference', '{env:CELADON_URL}'):
        config = tmp_path / f'{name}.yaml'
        config.write_text(CONFIG.format(transport, port))
        commands += [('bridge', config), ('bridge', '--check', config), ('doctor', config), ('bridge', 'definitions', config)]
    for command in commands:
        done = run_program(*command, environment={'CELADON_URL': urls})
        output = ' '.join((done.stdout + done.stderr).split())
        assert done.returncode != 0 and 'list of URLs: write one URL' in output and 'secret-word' not in output, (command, output)


@pytest.mark.brokers
@pytest.mark.parametrize('spelling', ['{url},other:secret-word@{address}/', '{url};username=shop;password=secret-word',
                                      '{url}amqp://other:secret-word@{address}/',
                                      '{url}?password=secret-word', '{url}?ssl=false;password=secret-word', '{url}?password=a@secret-word',
                                      'amqp://{address};password=secret-word', 'shop:secret-word@{address},{url}', 'host={address};Password=secret-word'])
def test_doctor_shows_no_misplaced_password(bus, tmp_path, spelling):
    url = spelling.format(url=bus.url(), address=f'127.0.0.1:{bus.broker.port}')
    config = tmp_path / 'bridge.yaml'
    config.write_text(CONFIG.format(url, process.free_port()))
    for words in ['--url', url], [config]:
        done = run_program('doctor', *words)
        assert done.returncode != 0 and 'secret' not in done.stdout + done.stderr, done
