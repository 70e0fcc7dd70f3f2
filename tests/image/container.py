# SPDX-License-Identifier: Apache-2.0
"""The image at work: Debian's podman runs it, as the manifests for Kubernetes have it run.

Design notes. A container has this machine's network, since broker and API listen on its loopback. Its configuration and its secrets are mounted as a kubelet
does that: each file is a link into the folder that the link `..data` names, and that one link is replaced when something changes."""

import json
import os
import pathlib
import shutil
import subprocess

from parts import Bridge, process

ROOT = pathlib.Path(__file__).resolve().parents[2]
ARCHIVE = ROOT / 'build/celadon-image.tar'
RESTRICTED = ['--rm', '--pull=never', '--network=host', '--read-only', '--read-only-tmpfs=false', '--cap-drop=all', '--security-opt=no-new-privileges',
              '--passwd=false',  # podman would make an entry for the user
              '--ulimit=nofile=1024:1024', '--ulimit=nproc=500:500']  # without these two podman asks for more than every machine gives


class Podman:
    """Podman with a storage of its own, which has our image and nothing else. It never asks a registry."""

    def __init__(self):
        self._folder = process.make_folder()
        self._command = ['podman', f'--root={self._folder}/storage', f'--runroot={self._folder}/run', '--storage-driver=vfs', '--runtime=runc',
                        '--cgroup-manager=cgroupfs', '--events-backend=none']

    def __enter__(self):
        self.say('load', '--quiet', f'--input={ARCHIVE}')
        return self

    def __exit__(self, *unused):
        self.say('rm', '--all', '--force', '--time=0')

    def say(self, *arguments):
        """What it prints."""
        done = subprocess.run([*self._command, *arguments], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def run(self, *arguments):
        """What a container prints that ends by itself."""
        return self.say('run', *RESTRICTED, *arguments)

    def queues_of_the_default_bus(self):
        """Publish to bus:// in a container with default options, and return the queues that the bus then has."""
        options = [option for option in RESTRICTED if not option.startswith(('--read-only', '--passwd'))]
        port = process.free_port()
        config = Mounted(bridge_yaml=f'''
transport: bus://
http: {{listen: "127.0.0.1:{port}"}}
routes: [{{name: orders, from: {{http: /orders}}, to: {{queue: orders}}}}]''')
        container = self.say('run', '--detach', *options, f'--volume={config.path}:/etc/celadon:ro', 'celadon').strip()
        subprocess.run(['curl', '--silent', '--fail', '--retry', '5', '--retry-connrefused', '--json', '{}', f'http://127.0.0.1:{port}/orders'], check=True)
        listed = self.say('exec', container, 'celadon', 'bus', 'ls', '--json', '--url', 'bus:///.local/state/celadon/bus.db')
        self.say('stop', container)
        return [json.loads(line) for line in listed.splitlines()]

    def spawn(self, *arguments, **options):
        """Start a container, as a process that ends with it."""
        return process.spawn([*self._command, 'run', *RESTRICTED, *arguments], stdin=subprocess.DEVNULL, **options)

    def image(self):
        """What the image says of itself."""
        return json.loads(self.say('image', 'inspect', 'celadon'))[0]


class Mounted:
    """A folder as a kubelet makes one of a ConfigMap or a Secret."""

    def __init__(self, **files):
        self.path = pathlib.Path(process.make_folder())
        self._generation = 0
        self.replace(**files)

    def replace(self, **files):
        """Other contents for the files; names have `_` for a dot."""
        self._generation += 1
        folder = self.path / f'..{self._generation}'
        folder.mkdir()
        for name, text in files.items():
            (folder / name.replace('_', '.')).write_text(text, encoding='utf-8')
            if self._generation == 1:
                (self.path / name.replace('_', '.')).symlink_to(f'..data/{name.replace("_", ".")}')
        (self.path / '..new').symlink_to(folder.name)
        os.replace(self.path / '..new', self.path / '..data')
        if self._generation > 1:
            shutil.rmtree(self.path / f'..{self._generation - 1}')


class Container(Bridge):
    """A bridge in a container; `secrets` are files, `options` more of `podman run`, and `flags` stand in the place of the image's own command."""

    def __init__(self, config, podman, *flags, secrets=None, options=()):
        self.configuration = Mounted(bridge_yaml=config)
        self.secrets = Mounted(**secrets or {})
        self._podman = podman
        self._options = options
        super().__init__(config, *flags)

    def _spawn(self, flags, **options):
        mounts = [f'--volume={self.configuration.path}:/etc/celadon:ro', f'--volume={self.secrets.path}:/run/secrets:ro']
        return self._podman.spawn(*mounts, *self._options, 'celadon', *flags, **options)

    def write_config(self, config):
        self.configuration.replace(bridge_yaml=config)
