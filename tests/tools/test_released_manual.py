# SPDX-License-Identifier: Apache-2.0
"""docs/reference/compatibility.md: the interfaces in the last release's manual and alert rules still exist. Other tests compare today's pages with the code."""
import ast
import json
import re
import subprocess
import textwrap

import pytest

from deliberate_changes import REFUSED, REMOVED, without_removed
from parts import versions
from parts.bridge import run_program
from test_snippets import BLOCK, ROOT, check_yaml

COMMIT = versions.COMMITS[versions.LAST]
ALERTS = 'monitoring/alerts.yaml', 'examples/production/target-alerts.yaml', 'docs/*/workers.md'


def git(*words):
    return subprocess.run(['git', *words], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout


def released_text(*patterns):
    try:
        git('cat-file', '-e', COMMIT)
    except (subprocess.CalledProcessError, FileNotFoundError):
        pytest.skip(f'this checkout does not have the commit {COMMIT}')
    return git('grep', '-h', '--no-line-number', '--no-color', '', COMMIT, '--', *patterns)


def lost(find, *patterns):
    """The items that `find(text)` yields for the last release's files, but not for today's files, except deliberate removals."""
    released = set(find(released_text(*patterns)))
    assert released
    return without_removed(released - set(find(''.join(file.read_text() for pattern in patterns for file in ROOT.glob(pattern)))))


def sections(text):
    return re.findall(r'^##+ (.*)\n((?:(?!##).*\n)*)', text, re.MULTILINE)


def test_alerts_keep_their_names():
    assert not lost(re.compile(r'- alert: (\w+)').findall, *ALERTS)


def test_metrics_keep_their_types_and_labels():
    def find(text):
        for name, kind, labels in re.findall(r'^\| `(\w+)` \| (\w+) \| (.*?) \|', text, re.MULTILINE):
            yield from ((name, kind, label) for label in ('', *labels.split(', ')))

    assert not lost(find, 'docs/reference/metrics.md')
    assert not lost(re.compile(r'\| `(\w+)` \| (counter|gauge) \|').findall, 'docs/reference/metrics.md', 'docs/reference/workers.md')


def test_commands_keep_their_exit_statuses_and_short_flags():
    """Also their names and long flags. Today's page omits repeated flags and statuses, so ask the program."""
    def list_items(command):
        """The page lists the flags that all subcommands have under their group."""
        items = {'', *command['exit_statuses'], *(f'--{flag["name"]}' for flag in command['flags'])}
        items |= {f'-{flag["letter"]}, --{flag["name"]}' for flag in command['flags'] if 'letter' in flag}
        return items | set.intersection(*map(list_items, command['verbs'])) if command['verbs'] else items

    def offered(group):
        for command in group['verbs']:
            yield from ((heading, item) for heading in (f'celadon {command["name"]}', 'Shared flags') for item in list_items(command))
            yield from offered(command)

    released = set()
    for heading, section in sections(released_text('docs/reference/commands-and-flags.md')):
        if heading.startswith(('celadon ', 'Shared flags')):
            flags, _, statuses = section.partition('Exit status:')
            listed = re.findall(r'^\| `-.*?`|^(?:\[Shared flags\]|`--[a-z-]+`[,.]).*', flags, re.MULTILINE)
            items = re.findall('--[a-z-]+', ' '.join(listed)) + re.findall(r'`(-\w, --[a-z-]+)', flags) + re.findall(r'[*`](\d+)[*`]', statuses)
            released |= {(heading, item) for item in ('', *items)}
    assert released and not without_removed(released - set(offered(json.loads(run_program('help', '--json').stdout))))


def test_python_functions_keep_their_parameters():
    def find(text):
        for name, section in sections(text):
            for signature in re.findall(r'^(?:async )?(?:def )?(\w+\(.*(?:\n    .*)*)', ''.join(code for *_, code in BLOCK.findall(section)), re.MULTILINE):
                parameters = ast.parse(f'def {signature}: ...').body[0].args
                yield from (f'{name}: {each.arg} at position {n}' for n, each in enumerate(parameters.posonlyargs + parameters.args))
                yield from (f'{name}: {each.arg} by name' for each in parameters.args + parameters.kwonlyargs)

    assert not lost(find, 'docs/python/api.md')


def test_each_deliberate_change_has_an_upgrade_step():
    page = (ROOT / 'docs/operations/upgrading.md').read_text()
    steps = ' '.join(page.partition(f'### From {versions.LAST}\n')[2].partition('\n### ')[0].split())
    assert not {change: step for change, step in (REMOVED | REFUSED).items() if not step or step not in steps}


def has_step(complaint):
    """Does one reading of the block have only deliberate errors?"""
    readings = [re.findall(r'^snippet[.]yaml:\d+.*', reading, re.MULTILINE) for reading in complaint.split('says of it:')]
    return any(errors and all(any(words in error for words in REFUSED) for error in errors) for errors in readings)


@pytest.mark.long
def test_the_released_configurations_are_still_valid(tmp_path_factory):
    blocks = [text for note, language, text in BLOCK.findall(released_text('README.md', 'docs/*.md')) if language == 'yaml' and not note.startswith('skip')]
    complaints = {text: check_yaml(textwrap.dedent(text), tmp_path_factory.mktemp('block'), None, allows_warnings=True) for text in blocks}
    assert blocks and not {text: complaint for text, complaint in complaints.items() if complaint and not has_step(complaint)}
