# SPDX-License-Identifier: Apache-2.0
"""A user's steps: get the sources, run commands in a shell, and follow the README."""
import re
import shutil
import subprocess
from pathlib import Path

from parts import documented_config, poll, process
from parts.example import Example

ROOT = Path(__file__).resolve().parents[2]
README = (ROOT / 'README.md').read_text()
COMMIT = 'git add . && git -c user.name=test -c user.email=test@celadon.example commit --quiet --message=sources'


class Shell:
    """Runs command lines in the folder `home`, with further environment variables."""

    def __init__(self, home, **variables):
        self.home = home
        self.variables = variables

    def assignments(self):
        return [f'{name}={value}' for name, value in self.variables.items()]

    def command(self, line):
        return ['env', '--unset=PYTHONPATH', '--unset=VIRTUAL_ENV', '--unset=CONDA_PREFIX', f'--chdir={self.home}', *self.assignments(), 'sh', '-c', line]

    def run(self, line, status=0):
        done = subprocess.run(self.command(line), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        assert done.returncode == status, done.stdout
        return done.stdout


def make_checkout(folder):
    """A git repository whose only commit is the working tree."""
    shutil.copytree(ROOT, folder, symlinks=True, ignore=shutil.ignore_patterns('.git', 'build', 'build-*', 'node_modules', '*venv', '*.so'))
    Shell(folder).run(f'git init && {COMMIT}')
    return folder


def run_readme_example(shell, transport, script):
    """Start the README's bridge and `script` from .venv, send the README's order, and wait for the line that the README shows."""
    console = re.search(rf'^\$ python3 {script} &\n(?:.* &\n)?\$ (curl .*)\n.*\n(.*)', README, re.MULTILINE)
    curl, printed = console.groups()
    source = re.findall(r'^```python\n(.*?)^```$', README[:console.start()], re.MULTILINE | re.DOTALL)[-1]
    api_port = process.free_port()
    config = documented_config('README.md', transport, f'http://127.0.0.1:{api_port}')
    if 'bus.worker' in source:
        config = re.sub(r'.*name: shop.*\n', '', config)
    (shell.home / 'bridge.yaml').write_text(config)
    (shell.home / script).write_text(re.sub(r"rabbit://[^']+", transport, source.replace('8080', str(api_port))))
    with Example(*shell.command('exec .venv/bin/celadon bridge bridge.yaml')):
        poll(lambda: subprocess.call(shell.command('.venv/bin/celadon top --ready bridge.yaml')) == 0, 'a ready bridge')
        with Example(*shell.command(f'exec .venv/bin/python3 -u {script} >&2')) as consumer:
            shell.run(re.sub(r'127\.0\.0\.1:\d+', re.search(r'http: {listen: "(.*?)"}', config)[1], curl))
            consumer.log.first(lambda line: line == printed)
