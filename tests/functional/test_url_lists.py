# SPDX-License-Identifier: Apache-2.0
"""The commands refuse a list of broker URLs, and show no password. lib/wire/url_test.c has all spellings."""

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


@pytest.mark.parametrize('spelling', ['{url}//;{url}//', '{url};{url}', '{url}/?ssl=true&ssl_ca_file=/ca.pem {url}', '{url},{url}/'])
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
