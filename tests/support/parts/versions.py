# SPDX-License-Identifier: Apache-2.0
"""Celadon's releases, as CHANGELOG.md lists them. An entry without a commit is not released yet."""

import os
import pathlib
import re

_CHANGELOG = (pathlib.Path(__file__).parents[3] / 'CHANGELOG.md').read_text(encoding='utf-8')

# {version: commit}, the newest release first. The version 0.8.0 is '0.8' here.
COMMITS = dict(re.findall(r'^## ([\d.]+?)(?:\.0)?\n\nCommit `(\w+)`', _CHANGELOG, re.MULTILINE))
LAST = next(iter(COMMITS))


def tested_since(oldest):
    """The last release and `oldest`. CELADON_RELEASES=all adds the releases in between, each of which costs a build."""
    if os.environ.get('CELADON_RELEASES') != 'all':
        return [LAST, oldest]
    versions = list(COMMITS)
    return versions[:versions.index(oldest) + 1]
