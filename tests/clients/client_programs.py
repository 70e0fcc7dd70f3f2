# SPDX-License-Identifier: Apache-2.0
"""Builds the clients, with libraries from Maven Central and the Go module proxy. Each function returns the program's command."""

import re
import subprocess
from pathlib import Path

from parts import process

HERE = Path(__file__).resolve().parent
GUIDE = HERE.parents[1] / 'docs/guides/rpc-and-replies.md'
CLASSPATH_GOAL = 'org.apache.maven.plugins:maven-dependency-plugin:3.8.1:build-classpath'


def build_go():
    program = Path(process.make_folder(), 'peer')
    subprocess.run(['go', 'build', '-buildvcs=false', '-o', program], cwd=HERE / 'go', check=True)
    return [program]


def build_spring(boot_version):
    folder = Path(process.make_folder())
    beans = '\n'.join(re.findall(r'^```java\n(.*?)^```$', GUIDE.read_text(encoding='utf-8'), re.MULTILINE | re.DOTALL))
    source = (HERE / 'spring/Peer.java').read_text(encoding='utf-8').replace("// The tests insert the guide's beans here.", beans)
    if boot_version.startswith('3.'):
        source = source.replace('JacksonJson', 'Jackson2Json').replace('tools.jackson', 'com.fasterxml.jackson')
    (folder / 'Peer.java').write_text(source, encoding='utf-8')
    subprocess.run(['mvn', '-B', '-q', f'-Dspring.boot={boot_version}', f'-Dmdep.outputFile={folder}/classpath', CLASSPATH_GOAL],
                   cwd=HERE / 'spring', check=True)
    classpath = f'{folder}:{(folder / "classpath").read_text(encoding="utf-8")}'
    subprocess.run(['javac', '-encoding', 'UTF-8', '-cp', classpath, folder / 'Peer.java'], check=True)
    return ['java', '-cp', classpath, 'Peer']
