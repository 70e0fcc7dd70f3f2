# SPDX-License-Identifier: Apache-2.0
"""Celadon's releases, from CHANGELOG.md and from before its oldest entry. An entry without a commit is not released yet."""

import os
import pathlib
import re

_CHANGELOG = (pathlib.Path(__file__).parents[3] / 'CHANGELOG.md').read_text(encoding='utf-8')

# The stored data of every release must stay readable, so a release that leaves the changelog moves here.
_BEFORE_THE_CHANGELOG = {
    '0.11': 'b2fbc223', '0.10': '242a6c47', '0.9': '685d79b9', '0.8': 'd5213d3a', '0.7': '07116fdc', '0.6': 'bc55bd97',
    '0.5': '79f5f087', '0.4': 'ace671d0', '0.3': '234d3ecf', '0.2': '91441d7c', '0.1': '540ddebc',
}

# {version: commit}, the newest release first. The version 0.8.0 is '0.8' here.
COMMITS = dict(re.findall(r'^## ([\d.]+?)(?:\.0)?\n\nCommit `(\w+)`', _CHANGELOG, re.MULTILINE)) | _BEFORE_THE_CHANGELOG
LAST = next(iter(COMMITS))


def tested_since(oldest):
    """The last release and `oldest`. CELADON_RELEASES=all adds the releases in between, each of which costs a build."""
    if os.environ.get('CELADON_RELEASES') != 'all':
        return [LAST, oldest]
    versions = list(COMMITS)
    return versions[:versions.index(oldest) + 1]
