# SPDX-License-Identifier: Apache-2.0
"""The commands of docs/getting-started/quick-start.md print what the page shows. Only the addresses are changed."""

import contextlib
import os
import pathlib
import re
import subprocess

from parts import PATIENCE_S, process, program
from parts.waiting import poll

PAGE = pathlib.Path(__file__).parents[2] / 'docs/getting-started/quick-start.md'


def test_the_quick_start_delivers_dead_letters_and_replays(bus, tmp_path):
    ports = {port: str(process.free_port()) for port in ('8080', '8090', '9180')}
    page = re.sub('|'.join(ports), lambda found: ports[found[0]], PAGE.read_text(encoding='utf-8'))
    page = page.replace('rabbit://guest:guest@127.0.0.1:5672/', bus.url())
    for language, name in (('yaml', 'bridge.yaml'), ('python', 'api.py')):
        (tmp_path / name).write_text(re.search(rf'^```{language}\n(.*?)^```$', page, re.MULTILINE | re.DOTALL)[1], encoding='utf-8')
    shell = {'cwd': tmp_path, 'env': {**os.environ, 'PATH': f'{os.path.dirname(program())}:/usr/bin:{os.environ["PATH"]}'}}

    def prints(command, shown):
        done = subprocess.run(['bash', '-c', command], stdout=subprocess.PIPE, text=True, timeout=PATIENCE_S, check=False, **shell)
        print(f'$ {command}\n{done.stdout}')
        return done.returncode == 0 and re.fullmatch(re.escape(shown.strip()).replace('…', '.*'), done.stdout.strip(), re.DOTALL)

    steps = re.findall(r'^\$ (.*)\n((?:(?!\$ |```).*\n)*)', page, re.MULTILINE)
    assert any(' replay ' in command for command, _ in steps)
    with contextlib.ExitStack() as running:
        for command, shown in steps:
            if command.endswith('&'):
                running.callback(process.end, process.spawn(['bash', '-c', f'exec {command[:-1]}'], **shell))
            elif command.startswith(('cat ', 'grep ')):  # a background process has yet to write the file
                poll(lambda command=command, shown=shown: prints(command, shown), f'the output of `{command}`')
            else:
                assert prints(command, shown), command
