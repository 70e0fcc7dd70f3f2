# SPDX-License-Identifier: Apache-2.0
"""Installs the rivals into the build directory. go/go.mod, camel/pom.xml, requirements.txt and file-queues.txt pin their versions."""
import hashlib
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from programs import BUILD, version

HERE = Path(__file__).resolve().parent
FOLDER = BUILD.resolve() / 'rivals'
GO_PROGRAM, CAMEL_CLASSES, PYTHON_PACKAGES = FOLDER / 'go/consumer', FOLDER / 'camel', FOLDER / 'python'
FILE_QUEUES = FOLDER / 'file-queues'
COPY_JARS = 'org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies'


def build(target: Path, sources: list[Path], *commands: list[Any]) -> None:
    """Runs the commands in the sources' folder, unless the folder `target` was built from the same sources."""
    stamp = target / hashlib.sha256(b''.join(path.read_bytes() for path in sorted(sources))).hexdigest()
    if stamp.exists():
        return
    print(f'installing {target}', file=sys.stderr)
    shutil.rmtree(target, ignore_errors=True)
    target.mkdir(parents=True)
    for command in commands:
        subprocess.run(command, cwd=sources[0].parent, stdout=sys.stderr, check=True)
    stamp.touch()


def install_bridges() -> dict[str, str]:
    """Returns the versions."""
    module, pom = HERE / 'go/go.mod', HERE / 'camel/pom.xml'
    build(GO_PROGRAM.parent, [module, HERE / 'go/main.go'], ['go', 'build', '-buildvcs=false', '-o', GO_PROGRAM])
    build(CAMEL_CLASSES, [pom, HERE / 'camel/Bridge.java'],
          ['mvn', '-B', '-q', f'-DoutputDirectory={CAMEL_CLASSES}', COPY_JARS],
          ['javac', '-proc:none', '-cp', f'{CAMEL_CLASSES}/*', '-d', CAMEL_CLASSES, 'Bridge.java'])
    return {'Go': version('go', 'version', str(GO_PROGRAM)).split(': go')[-1],
            'amqp091-go': re.findall(r'amqp091-go v(\S+)', module.read_text(encoding='utf-8'))[0],
            'Java': version('java', '--version').split()[1],
            'Camel': re.findall(r'<camel>(.*?)<', pom.read_text(encoding='utf-8'))[0]}


def install_packages(target: Path, pins: Path, *names: str) -> dict[str, str]:
    """Returns the versions of Python, and of the named packages."""
    build(target, [pins], [sys.executable, '-m', 'pip', 'install', '--quiet', '--no-deps', '--target', target, '-r', pins])
    return {'Python': sys.version.split()[0], **dict(re.findall(rf'^({"|".join(names)})==(\S+)', pins.read_text(encoding='utf-8'), re.MULTILINE))}


def install_workers() -> dict[str, str]:
    return install_packages(PYTHON_PACKAGES, HERE / 'requirements.txt', 'aio-pika', 'celery', 'dramatiq', 'faststream', 'mq-bridge', 'repid')


def install_file_queues() -> dict[str, str]:
    return install_packages(FILE_QUEUES, HERE / 'file-queues.txt', 'huey', 'litequeue')
