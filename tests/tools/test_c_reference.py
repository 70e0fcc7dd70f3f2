# SPDX-License-Identifier: Apache-2.0
"""An entry of docs/c-library/reference replaces a header's comment, and must be reviewed when that comment changes."""
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PROBLEMS = "print(*entries.Page('task').problems())"
WRITE = "entries.Page('task').write_declarations()"
SITE = "print(entries.Page('task').for_site(str, headers.Reference().entry))"


@pytest.fixture
def tree(tmp_path):
    for folder in 'include', 'docs/c-library/reference', 'tools':
        shutil.copytree(ROOT / folder, tmp_path / folder)
    return tmp_path


def run(tree, statement, old='', new=''):
    header = tree / 'include/celadon/task.h'
    assert old in header.read_text()
    header.write_text(header.read_text().replace(old, new))
    return subprocess.check_output([sys.executable, '-c', f'import entries, headers; {statement}'], cwd=tree / 'tools', text=True).strip()


@pytest.mark.parametrize('old, new, words', [
    ('It runs after the caller next waits.', 'It runs immediately.', 'task.h has changed here'),
    ('/* tasks end on their own;', '/* tasks go on;', 'task.h has changed here'),
    ('there is no fire-and-forget', 'tasks can be detached', 'task.md:1: task.h has changed here'),
    ('unsigned cel_scope_tasks', 'size_t cel_scope_tasks', 'task.h has changed here'),
    ('cel_scope_tasks(', 'cel_scope_size(', 'differ in cel_scope_tasks'),
])
def test_a_changed_comment_or_declaration_is_reported(tree, old, new, words):
    assert words in run(tree, PROBLEMS, old, new)


def test_a_moved_line_break_is_not_a_change(tree):
    assert run(tree, PROBLEMS, 'It runs after the caller', 'It runs after\n * the caller') == ''


@pytest.mark.parametrize('old, new', [
    ('unsigned cel_scope_tasks', 'int cel_scope_tasks'),
    ('\n```c\nunsigned cel_scope_tasks(cel_scope *scope);\n```\n', ''),
])
def test_a_wrong_or_missing_declaration_is_reported_and_regenerated(tree, old, new):
    page = tree / 'docs/c-library/reference/task.md'
    correct = page.read_text()
    page.write_text(correct.replace(old, new))
    assert 'run tools/entries.py' in run(tree, PROBLEMS)
    run(tree, WRITE)
    assert page.read_text() == correct


def test_a_regenerated_declaration_still_requires_a_review_of_the_text(tree):
    problems = run(tree, f'{WRITE}; {PROBLEMS}', 'unsigned cel_scope_tasks', 'size_t cel_scope_tasks')
    assert 'task.h has changed here' in problems and 'run tools/entries.py' not in problems


def test_the_site_shows_the_entry_or_else_the_comment(tree):
    page = run(tree, SITE, 'CEL_END\n', '/* A new comment. */\nCEL_API void cel_task_new_function(void);\n\nCEL_END\n')
    assert page.count('unsigned cel_scope_tasks(cel_scope *scope);') == 1 and 'void cel_task_new_function(void);' in page
    assert 'A new comment.' in page and 'fire-and-forget' not in page and 'tasks end on their own' not in page
