"""Each tool says yes to a sound tree and no to a broken one, and names what is broken."""
import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]

MAP = '''
# the API
include/celadon: jansson.h
lib/low: include/celadon
lib/high: include/celadon lib/low ssl/
lib/low/special.c: lib/low uv.h
tests: cmocka.h
'''
FILES = {
    'tools/layers.txt': MAP,
    'include/celadon/api.h': '#include <celadon/other.h>\n#include <jansson.h>\n#include <stddef.h>\n',
    'include/celadon/other.h': 'int other(void);\n',
    'lib/low/low.h': '#include <celadon/api.h>\n',
    'lib/low/low.c': '#include "low/low.h"\n#include <sys/epoll.h>\n',
    'lib/low/low_test.c': '#include "low/low.h"\n#include "test.h"\n',
    'lib/low/special.c': '#include "low.h"\n#include <uv.h>\n',
    'lib/high/high.c': '#include "low/low.h"\n#include <ssl/tls.h>\n',
    'tests/support/test.h': '#include <cmocka.h>\n',
}


class Tree:
    """A small project of its own with a copy of the tools."""

    def __init__(self, root):
        self.root = root
        shutil.copytree(ROOT / 'tools', root / 'tools', ignore=shutil.ignore_patterns('__pycache__', '*.c'))
        for name, text in FILES.items():
            self.write(name, text)

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def run(self, tool, *arguments, **env):
        return subprocess.run([self.root / 'tools' / tool, *arguments], env=os.environ | env, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def complaint(self, tool, *arguments, **env):
        result = self.run(tool, *arguments, **env)
        assert result.returncode == 1, result.stdout
        return result.stdout


@pytest.fixture
def tree(tmp_path):
    return Tree(tmp_path)


def test_layers_accepts_what_the_table_allows(tree):
    result = tree.run('check-layers')
    assert (result.returncode, result.stdout) == (0, '')


@pytest.mark.parametrize('file, text, complaint', [
    ('lib/low/low.c', '\n#include "high/high.h"\n', 'lib/low/low.c:2: lib/low -> lib/high/high.h'),
    ('lib/low/low.c', '# include <uv.h>\n', 'lib/low/low.c:1: lib/low -> uv.h'),
    ('lib/low/low.c', '#include "test.h"\n', 'lib/low/low.c:1: lib/low -> tests/support/test.h'),
    ('lib/low/low.c', '#include "nowhere.h"\n', '"nowhere.h" is no file of ours'),
    ('lib/low/low.c', '#include MACRO\n', 'must name its file'),
    ('lib/low/low_test.c', '#include "high/high.h"\n', 'lib/low -> lib/high/high.h'),
    ('lib/low/special.c', '#include <celadon/api.h>\n', 'lib/low/special.c -> include/celadon/api.h'),
    ('include/celadon/api.h', '#include "low/low.h"\n', 'include/celadon -> lib/low/low.h'),
    ('lib/new/new.c', '', 'lib/new has C files but no row'),
    ('tools/layers.txt', MAP + 'lib/gone: lib/low\n', 'there is no lib/gone'),
    ('tools/layers.txt', MAP.replace('ssl/', 'ssl/ lib/lwo'), 'lib/high may include lib/lwo, which is neither'),
    ('tools/layers.txt', MAP + 'lib/low: lib/high\n', 'layers.txt:8: expected a comment'),
    ('tools/layers.txt', MAP + 'lib/new lib/low\n', 'layers.txt:8: expected a comment'),
    ('tools/layers.txt', '# only a comment\n', 'no rule found'),
])
def test_layers_names_the_arrow_that_is_not_in_the_table(tree, file, text, complaint):
    tree.write('lib/high/high.h', '')
    tree.write(file, text)
    assert complaint in tree.complaint('check-layers')


@pytest.mark.parametrize('statement, target', [
    ('from celadon._low import other\nfrom . import other\nfrom celadon import _core\nimport json', None),
    ('from celadon._high.top import name', '_high'), ('def late():\n    from celadon import _high', '_high'), ('from .._high import top', '_high'),
    ('import celadon.aio', 'aio.py'), ('from celadon import aio', 'aio.py'),
])
def test_layers_covers_the_imports_of_the_python_package(tree, statement, target):
    tree.write('tools/layers.txt', MAP + 'python/celadon/_low:\npython/celadon/_high: python/celadon/_low\n')
    tree.write('python/celadon/aio.py', 'from celadon._high import top')
    tree.write('python/celadon/_high/top.py', 'from celadon._low import bottom')
    tree.write('python/celadon/_low/bottom.py', statement)
    result = tree.run('check-layers')
    assert result.returncode == len(result.stdout.splitlines()) == bool(target)
    assert not target or f'python/celadon/_low -> python/celadon/{target} is not in' in result.stdout


def function(lines, signature='static int f(int a,\n             int b)'):
    return f'{signature}\n{{\n' + '        a++;\n' * (lines - 2 - len(signature.splitlines())) + '}\n'


def test_size_counts_from_the_signature_to_the_closing_brace(tree):
    tree.write('lib/low/low.c', function(70))
    assert tree.run('check-size').returncode == 0
    tree.write('lib/low/low.c', 'int a;\n\n' + function(71))
    assert 'lib/low/low.c:3: f has 71 lines' in tree.complaint('check-size')
    tree.write('lib/low/low.c', 'int a;\n' + function(71, 'TEST(it_works)'))
    assert 'lib/low/low.c:2: it_works has 71 lines' in tree.complaint('check-size')


def test_size_counts_the_lines_of_a_file(tree):
    tree.write('lib/low/low.c', '\n' * 1000)
    assert tree.run('check-size').returncode == 0
    tree.write('lib/low/low.c', '\n' * 1001)
    assert 'lib/low/low.c: 1001 lines' in tree.complaint('check-size')


def test_headers_must_compile_alone_in_both_languages(tree):
    tree.write('include/celadon/api.h', 'struct x { int a; };\n')
    assert tree.run('check-headers').returncode == 0
    tree.write('include/celadon/api.h', 'size_t f(void);\n')
    assert 'api.h' in tree.complaint('check-headers')
    tree.write('include/celadon/api.h', 'struct x { int class; };\n')
    assert 'api.h' in tree.complaint('check-headers')


@pytest.mark.skipif(' version 14.' not in subprocess.run(['clang-format', '--version'], capture_output=True, text=True).stdout, reason='another clang-format')
def test_format_names_the_files_that_are_laid_out_otherwise(tree):
    shutil.copy(ROOT / '.clang-format', tree.root)
    assert tree.run('check-format').returncode == 0
    tree.write('lib/low/low.c', 'int  a;\nint  b;\n')
    output = tree.complaint('check-format')
    assert output.startswith('lib/low/low.c:1:') and len(output.splitlines()) == 1
    tree.write('.clang-format', 'nonsense')
    assert 'clang-format' in tree.complaint('check-format')


def test_lint_reads_new_files_again_when_they_change(tree, monkeypatch):
    monkeypatch.setenv('XDG_CACHE_HOME', str(tree.root / '.cache'))
    wrong = {'lib/low/new.c': 'int f(int a);\nint f(int a)\n{\n        if (a);\n        return a;\n}\n', 'tools/new': '#!/bin/sh\nrm $1\n', 'tools/new.py': 'import os\n',
             'tools/folder/moved.py': 'import os\n'}
    for path in ('.clang-tidy', '.flake8'):
        shutil.copy(ROOT / path, tree.root)
    (tree.root / 'build').mkdir()
    copied = [str(path.relative_to(tree.root)) for path in tree.root.glob('tools/**/*')]  # these are read where they come from
    exempt = [*FILES, *copied, 'tools/old.py', 'tools/moved.py', 'tests/released/']
    tree.write('tools/lint-exempt', (ROOT / 'tools/lint-exempt').read_text() + '\n'.join([*exempt, '']))
    for path in 'tools/old.py', 'tests/released/other.py':
        tree.write(path, 'import os\n')
    for path, text in wrong.items():
        tree.write(path, text)
    output = tree.complaint('check-lint')
    assert all(path in output for path in wrong) and not any(name in output for name in ('old.py', 'other.py'))
    for path in wrong:
        tree.write(path, '')
    assert tree.run('check-lint').returncode == 0
    tree.write('tools/new.py', 'import os\n')
    assert 'tools/new.py:1' in tree.complaint('check-lint')


def test_lint_shares_passed_c_files_with_another_checkout_until_a_header_changes(tree, monkeypatch):
    monkeypatch.setenv('XDG_CACHE_HOME', str(tree.root / '.cache'))
    for path in ('.clang-tidy', '.flake8'):
        shutil.copy(ROOT / path, tree.root)
    tree.write('tools/lint-exempt', '\n'.join([*FILES, 'tools/']))
    tree.write('.spy/clang-tidy', f'#!/bin/sh\necho "$@" >>{tree.root}/.calls\nexec {shutil.which("clang-tidy")} "$@"\n')
    (tree.root / '.spy/clang-tidy').chmod(0o755)
    monkeypatch.setenv('PATH', f'{tree.root}/.spy', prepend=':')
    tree.write('lib/low/new.c', '#include "outer.h"\nint main(void)\n{\n        return RESULT;\n}\n')
    tree.write('lib/low/outer.h', '#include "inner.h"\n')
    tree.write('lib/low/inner.h', '#define RESULT 0\n')
    for _ in range(2):  # without build/, as in a new clone
        assert tree.run('check-lint').returncode == 0
    assert (tree.root / '.calls').read_text().count('new.c') == 1
    tree.write('lib/low/inner.h', '')
    assert 'lib/low/new.c:4' in tree.complaint('check-lint')


TOY_RELEASES = '''
BROKERS, NEWEST, Unavailable = {'4.3': 'forky'}, '4.3', LookupError
def prepare(release): pass
def real_broker_version(version): return '4.3.7'
'''
PROJECT = "project('toy', 'c')\nassert(get_option('tests'))\n"


@pytest.fixture
def toy(tree):
    """A project whose unit tests are scripts."""
    def add_tests(**scripts):
        tree.write('meson.build', PROJECT + ''.join(f"test('{name}', find_program('{name}'), protocol: 'tap', suite: 'rt')\n" for name in scripts))
        for name, script in scripts.items():
            tree.write(name, f'#!/bin/sh\n{script}\n')
            (tree.root / name).chmod(0o755)

    tree.write('meson_options.txt', "option('tests', type: 'boolean', value: false)\n")
    tree.write('tests/functional/test_restart.py', 'import pytest\n@pytest.mark.long\n@pytest.mark.restarts\ndef test_restart(): pass\n')
    tree.add_tests = add_tests
    add_tests(good='echo 1..2; echo ok 1 - one; echo ok 2 - two')
    return tree


def last_line(output):
    return output.splitlines()[-1]


def test_run_tests_counts_each_tap_result_in_one_build_and_with_what_takes_long_in_all(toy):
    for parts, passed in (('unit',), 2), (('unit', 'long'), 8):
        result = toy.run('run-tests', *parts)
        assert (result.returncode, last_line(result.stdout)) == (0, f'{passed} passed, 0 failed')


def test_run_tests_fails_with_the_output_of_what_failed(toy):
    toy.add_tests(wrong='echo 1..2; echo ok 1 - one; echo "not ok 2 - two"; exit 1',
                  killed='echo 1..3; echo ok 1 - one; echo last words >&2; kill -ABRT $$',
                  leaking='echo 1..1; echo ok 1 - one; echo "leaked 8 bytes" >&2; exit 1')
    output = toy.complaint('run-tests', 'plain')
    assert last_line(output) == '4 passed, 3 failed'
    for test, words in ('wrong', 'two'), ('killed', 'the program ended with '), ('leaking', 'the program ended with '):
        assert f'failed: unit, plain: {test}: {words}' in output
    last = output.rpartition('\n== ')[2]
    assert 'last words' in last and 'leaked 8 bytes' in last


def test_run_tests_fails_when_nothing_was_tested(toy):
    toy.add_tests(empty='echo 1..0')
    output = toy.complaint('run-tests', 'plain')
    assert 'failed: unit, plain: no test has run' in output and last_line(output) == '1 passed, 1 failed'


def test_run_tests_fails_when_the_build_does(toy):
    toy.write('broken.c', 'int f(void) { return }\n')
    toy.write('meson.build', PROJECT + "static_library('broken', 'broken.c')\n")
    output = toy.complaint('run-tests', 'plain')
    assert last_line(output) == '0 passed, 1 failed'
    assert 'broken.c:1' in output
    toy.write('meson.build', PROJECT + 'nonsense(\n')
    assert last_line(toy.complaint('run-tests', 'plain')) == '0 passed, 1 failed'


@pytest.mark.parametrize('parts, passed', [(['functional'], {'plain': '2'}), (['functional', 'long'], {'plain': '2', 'long': '1', 'sanitized': '2'})])
def test_run_tests_runs_each_functional_test_with_its_build(toy, parts, passed):
    toy.write('tests/support/parts/releases.py', TOY_RELEASES)
    toy.write('tests/README.md', '\n## Tests of the guarantees\n`test_toy:test_good`')
    toy.write('tests/tools/test_none.py', '')
    toy.write('tests/functional/test_restart.py', 'from test_toy import *\npytestmark = [pytest.mark.restarts, pytest.mark.long, pytest.mark.brokers]\n')
    toy.write('tests/functional/test_toy.py', '''
import os, pytest
def test_good(): assert os.environ['CELADON_BUILD'].endswith('/build')
@pytest.mark.sanitized
def test_marked(): pass
@pytest.mark.long
@pytest.mark.sanitized
def test_marked_and_long(): assert os.environ['CELADON_BUILD'].endswith('/build-asan') or os.environ['CELADON_BROKER'] == '4.3'
@pytest.mark.long
def test_long(): assert os.environ['CELADON_BUILD'].endswith('/build')
@pytest.mark.skip
def test_not(): pass
''')
    result = toy.run('run-tests', *parts, CELADON_CI='1')
    assert result.returncode == 0 and last_line(result.stdout).endswith(', 0 failed')
    assert dict(re.findall(r'== functional, (\w+): (\d+) passed', result.stdout)) == passed
    assert sorted(re.findall(r'== restarts, (\w+): 2 passed', result.stdout.rpartition('== build')[2])) == [*passed][1:]
    assert bool(re.search(r'slowest.* s  \S*test_toy', result.stdout, re.DOTALL)) == ('long' in parts)
    toy.write('tests/functional/test_toy.py', 'import nowhere\n')
    output = toy.complaint('run-tests', 'functional')
    assert last_line(output).startswith('0 passed, ')
    assert "No module named 'nowhere'" in output.rpartition('\n== ')[2]


@pytest.mark.parametrize('named, prepare, failure', [
    ('4.3.7', 'pass', None), ('4.3.6', 'pass', 'is really 4.3.7'), ('4.3.7', 'raise Unavailable("no mirror")', 'cannot be set up: no mirror')])
def test_run_tests_requires_the_broker_that_the_manual_names(toy, named, prepare, failure):
    toy.write('tests/support/parts/releases.py', TOY_RELEASES.replace('pass', prepare))
    toy.write('docs/operations/rabbitmq.md', f'## Tested versions\n\nRabbitMQ {named}.\n\nNot 4.3.7.\n')
    toy.write('tests/functional/test_good.py', 'def test_good(): pass\n')
    result = toy.run('run-tests', 'brokers')
    assert result.returncode == bool(failure) and (failure or '3 passed, 0 failed') in result.stdout


def test_run_tests_changes_its_seed_only_with_the_sources(toy, monkeypatch):
    def seed():
        return re.search(r'unit, plain: random: (\d+)', toy.complaint('run-tests', 'unit'))[1]

    for name in 'CELADON_SEED', 'CEL_TEST_SEED':
        monkeypatch.delenv(name, raising=False)
    toy.add_tests(random='echo 1..1; echo "not ok 1 - $CEL_TEST_SEED"')
    first, second = seed(), seed()
    toy.write('new.c', 'int n;\n')
    assert first == second != seed()


@pytest.mark.parametrize('place', ['', 'def test_toy(): '])
def test_run_tests_fails_a_test_that_is_skipped_for_a_missing_module(toy, place):
    toy.write('tests/functional/test_good.py', 'def test_good(): pass\n')
    toy.write('tests/functional/test_toy.py', f'import pytest\n{place}pytest.importorskip("nowhere")\n')
    assert "No module named 'nowhere'" in toy.complaint('run-tests', 'functional').rpartition('\n== ')[2]


def test_run_tests_says_at_the_end_why_a_test_failed_and_what_the_bridge_logged(toy):
    toy.write('tests/functional/test_toy.py', '''
import pytest
@pytest.fixture
def bridge():
    yield
    for line in range(1000): print('line', line)
@pytest.mark.parametrize('case', ['a b'])
def test_wrong(bridge, case): assert case == 'right'
''')
    last = toy.complaint('run-tests', 'functional').rpartition('\n== ')[2].splitlines()
    assert last[-2:] == ['failed: functional, plain: tests.functional.test_toy: test_wrong[a b]', '0 passed, 1 failed']
    assert any("assert 'a b' == 'right'" in line for line in last) and last[-3] == 'line 999' and len(last) < 160


@pytest.mark.parametrize('fault', ["assert False, 'an event'", 'os.kill(os.getpid(), 11)', "raise parts.TookTooLong('no request came to the API')"])
def test_run_tests_forgives_no_functional_test_that_fails_once(toy, fault):
    shutil.copytree(ROOT / 'tests/support/parts', toy.root / 'tests/support/parts')
    toy.write('tests/pytest.ini', '[pytest]\npythonpath = support\n')
    toy.write('tests/functional/test_toy.py', f"""
import os, pathlib, parts
def test_toy():
    try: pathlib.Path(__file__).with_name('ran').touch(exist_ok=False)
    except FileExistsError: return
    {fault}
""")
    assert last_line(toy.complaint('run-tests', 'functional')).endswith(', 1 failed')  # xdist runs what has killed its worker once more


@pytest.mark.parametrize('fault', ['echo not ok 1 - it; exit 1', 'kill -SEGV $$'])
def test_run_tests_forgives_no_unit_test_that_fails_once(toy, fault):
    toy.add_tests(late=f'echo 1..1; [ -e ran ] && echo ok 1 - it || {{ touch ran; {fault}; }}')
    assert last_line(toy.complaint('run-tests', 'unit')) == '0 passed, 1 failed'


def test_run_tests_quick_keeps_the_compiler_flags_of_an_existing_build(toy):
    subprocess.run(['meson', 'setup', 'build', '-Dtests=true'], cwd=toy.root, check=True)
    assert '== unit, plain: 2 passed, 0 failed' in toy.run('run-tests', 'quick').stdout
    options = json.loads((toy.root / 'build/meson-info/intro-buildoptions.json').read_text())
    assert [option['value'] for option in options if option['name'] == 'werror'] == [False]


def test_run_tests_quick_has_one_build(toy):
    result = toy.run('run-tests', 'quick')
    assert [line for line in result.stdout.splitlines() if line.startswith('== build') and 'passed' not in line] == ['== build, plain']
    assert '== unit, plain: 2 passed, 0 failed' in result.stdout and '== functional, quick' in result.stdout


NEEDS_DEBIAN_13 = """
import os, pytest
@pytest.mark.parametrize('case', ['a b'])
def test_with_debian_13(case):
    if os.environ.get('CELADON_ONLY_THIS_DEBIAN') or os.environ.get('CELADON_CI'):
        pytest.skip('Debian trixie takes minutes to set up: `make test-all` runs this test')
"""
SHORT_AND_LONG = 'import pytest\ndef test_short(): pass\n@pytest.mark.long\ndef test_long(): pass\n'


def test_run_tests_rest_adds_what_make_test_omits_without_a_second_compilation(toy, monkeypatch):
    def count_passed(*parts, **env):
        output = toy.run('run-tests', *parts, **env).stdout
        return {phase: int(n) for phase, n in re.findall(r'^== ((?:unit|functional|tools).*): (\d+) passed, 0 failed', output, re.MULTILINE)}

    for name in 'CELADON_CI', 'CELADON_ONLY_THIS_DEBIAN':
        monkeypatch.delenv(name, raising=False)
    toy.write('program.c', 'int main(void) { return 0; }\n')
    toy.write('meson.build', (toy.root / 'meson.build').read_text() + "test('slow', executable('program', 'program.c'), suite: 'long')\n")
    toy.write('tests/support/parts/releases.py', TOY_RELEASES)
    toy.write('tests/functional/test_toy.py', SHORT_AND_LONG + NEEDS_DEBIAN_13)
    for name in 'weather', 'docs':
        toy.write(f'tests/tools/test_{name}.py', SHORT_AND_LONG)
    assert count_passed('unit', 'functional') == {'unit, plain': 2, 'functional, plain': 1, 'tools': 1}
    built = (toy.root / 'build/program').stat().st_mtime_ns
    assert count_passed('rest', CELADON_CI='1') == {'unit, plain': 1, 'unit, sanitized': 3, 'unit, threads': 3, 'unit, valgrind': 2,
                                                    'functional, other Debian': 1, 'functional, long': 1, 'tools': 2, 'tools, long': 1}
    assert (toy.root / 'build/program').stat().st_mtime_ns == built
    assert '-Werror' in (toy.root / 'build/compile_commands.json').read_text()


@pytest.fixture
def ci(tree):
    """A function that runs .ci/run and the Makefile. Its arguments are the scripts for both calls of tools/run-tests, and for tools/setup."""
    shutil.copy(ROOT / 'Makefile', tree.root)
    shutil.copytree(ROOT / '.ci', tree.root / '.ci')
    tree.write('tools/fresh', '#!/bin/sh\nexport VISIBLE=$1\nshift\nexec "$@"\n')

    def run(short, rest, setup=''):
        tree.write('tools/setup', f'#!/bin/sh\n{setup}\n')
        tree.write('tools/run-tests', f'#!/bin/sh\nif [ "$1" = rest ]; then {rest}; else {short}; fi\n')
        return tree.run('../.ci/run', CELADON_CI='')

    return run


def test_ci_runs_make_test_with_only_its_packages_and_then_the_rest(ci):
    script = 'echo "run: $* with $VISIBLE, CI=$CELADON_CI"; echo 1 passed, 0 failed'
    assert re.findall('run: (.*)', ci(script, script).stdout) == ['unit functional with build,test, CI=', 'rest with build,test,ci, CI=1']


@pytest.mark.parametrize('short, rest, status, count', [
    ('echo 3 passed, 0 failed', 'echo 40 passed, 0 failed', 0, '43 passed, 0 failed'),
    ('echo 3 passed, 2 failed; exit 1', 'echo 40 passed, 0 failed', 1, '43 passed, 2 failed'),
    ('echo 3 passed, 0 failed', 'echo 40 passed, 5 failed; exit 1', 1, '43 passed, 5 failed'),
    ('echo 3 passed, 2 failed; exit 1', 'echo 40 passed, 5 failed; exit 1', 1, '43 passed, 7 failed'),
    ('printf unfinished; kill -9 $$', 'echo 40 passed, 0 failed', 1, '40 passed, 1 failed'),
    ('echo 3 passed, 0 failed', 'printf unfinished; kill -9 $$', 1, '3 passed, 1 failed'),
    ('echo 3 passed, 0 failed; exit 1', 'echo 40 passed, 0 failed', 1, '43 passed, 1 failed'),
    ('echo 3 passed, 0 failed', 'true', 1, '3 passed, 1 failed'),
])
def test_ci_ends_with_the_sum_of_both_runs_and_fails_with_either_run(ci, short, rest, status, count):
    result = ci(short, rest)
    assert (result.returncode, last_line(result.stdout)) == (status, count)
    assert re.findall(r'^\d+ passed.*', result.stdout, re.MULTILINE) == [count]


def test_ci_repeats_the_failures_of_make_test_at_the_end(ci):
    output = ci('echo failed: the test; echo 0 passed, 1 failed; exit 1', 'seq 1000; echo 40 passed, 0 failed').stdout
    assert 'failed: the test' in output.rpartition('1000\n')[2]


def test_ci_counts_one_failure_if_the_packages_cannot_be_installed(ci):
    result = ci('echo 3 passed, 0 failed', 'echo 40 passed, 0 failed', setup='echo no network >&2; exit 1')
    assert (result.returncode, result.stdout) == (1, 'no network\n0 passed, 1 failed\n')


@pytest.fixture
def machine(tree):
    """A Debian where commands are ours: nothing installed, no root, no sudo; `tools/setup` runs with it as PATH."""
    tree.write('bin/id', '#!/bin/sh\necho 1000\n')
    tree.write('bin/apt-get', '#!/bin/sh\necho apt-get must not run\nexit 1\n')
    tree.write('bin/dpkg-query', '#!/bin/sh\nexit 1\n')
    for name in 'id', 'apt-get', 'dpkg-query':
        (tree.root / 'bin' / name).chmod(0o755)
    return tree


def test_setup_is_silent_when_nothing_is_missing(machine):
    machine.write('bin/dpkg-query', '#!/bin/sh\nshift 3\nfor p; do echo installed $p; done\n')
    result = machine.run('setup', 'build', 'test', 'demo', 'bench', 'fuzz', PATH=str(machine.root / 'bin'))
    assert (result.returncode, result.stdout) == (0, '')


def test_setup_says_what_to_do_without_root_and_sudo(machine):
    output = machine.complaint('setup', 'fuzz', PATH=str(machine.root / 'bin'))
    assert 'there is no sudo' in output and 'libclang-rt-dev' in output


def test_setup_says_what_to_do_when_sudo_fails(machine):
    machine.write('bin/sudo', '#!/bin/sh\nexit 1\n')
    (machine.root / 'bin/sudo').chmod(0o755)
    assert 'still missing' in machine.complaint('setup', 'fuzz', PATH=str(machine.root / 'bin'))


def test_setup_knows_its_groups(machine):
    assert "no group is called 'tset'" in machine.complaint('setup', 'tset')


def test_setup_leaves_other_systems_alone(machine):
    (machine.root / 'bin/apt-get').unlink()
    result = machine.run('setup', 'fuzz', PATH=str(machine.root / 'bin'))
    assert result.returncode == 0 and 'not Debian' in result.stdout


GUIDE = '''# Guide

[01_one.c](../../examples/programming/01_one.c), with `cel_run()`:

```c
int main(void)
{
```

```text
1
```

```sh
anything
```
'''
GUIDE_START = GUIDE[:GUIDE.index('```c')]


# The other documents that are compared with the code.
OSLO = 'Uses `cel_run()`, `cel_way.fast`, `CEL_EODD` and `ssl`: `way_test:a_way_is_short`, `test_way:test_way`\n'
VERDICTS = 'BRIDGE_STATUS(200, 299, OK, 0, "done")\nBRIDGE_TRANSPORT(LATE, "late", RETRY, 0, "no answer")\nBRIDGE_PROFILE("p", 404, 404, OK, "gone")\n'
ANSWERS = '''
| Status | Verdict | Meaning |
|---|---|---|
| 200 to 299 | OK | done |

| Failure | Verdict | Meaning |
|---|---|---|
| `late` | RETRY | no answer |

| Profile | Verdicts |
|---|---|
| `p` | 404: OK |

'''
PROOF = '| elsewhere | `test_way:test_way`, `way_test:a_way_is_short` |\n'


@pytest.fixture
def guide(tree):
    """A tree with a guide that shows one program, and the other documents."""
    tree.write('docs/c-library/oslo-messaging-equivalents.md', OSLO)
    tree.write('docs/reference/rabbitmq-connection.md', '`ssl`\n')
    tree.write('lib/driver/options.c', 'static const option table[] = {\n        {"ssl", OPTION_BOOL},\n};\n')
    tree.write('include/celadon/way.h', '/* cel_said is not there. */\ntypedef struct cel_way {\n        int fast; /* or slow */\n} cel_way;\n'
                                        '#define CEL_ERRORS(X) X(EODD, -1, "odd")\n')
    tree.write('lib/low/way_test.c', 'TEST(a_way_is_short)\n{\n}\n')
    tree.write('tests/functional/test_way.py', 'def test_way():\n    pass\n')
    tree.write('docs/reference/retry-rules.md', ANSWERS)
    tree.write('tests/README.md', PROOF)
    tree.write('docs/internals/architecture.md', '`verdict/`, `verdict/*.def`, `verdicts.def`, `lib/low/lost.[ch]`, `/readyz`, `to.context`\n')
    tree.write('docs/reference/log-messages.md', '`WAY-LOST`\n')
    tree.write('lib/low/lost.c', 'cel_warn(NULL, "WAY-LOST", "");\n')
    tree.write('bridge/verdict/verdicts.def', VERDICTS)
    tree.write('docs/c-library/tutorial.md', GUIDE)
    tree.write('docs/c-library/runtime.md', '')
    tree.write('docs/c-library/host-agent.md', '')
    tree.write('docs/openstack/migrating-from-eventlet.md', '')
    tree.write('include/celadon/run.h', 'int cel_run(void);\n')
    tree.write('examples/programming/01_one.c', '#include <x.h>\n\nint main(void)\n{\n        return cel_run();\n}\n')
    tree.write('examples/programming/01_one.out', '1\n')
    tree.write('examples/programming/meson.build', "foreach name : ['01_one']\nendforeach\n")
    return tree


def test_docs_accepts_excerpts_and_output_as_they_are(guide):
    result = guide.run('check-docs')
    assert (result.returncode, result.stdout) == (0, '')


@pytest.mark.parametrize('file, text, complaint', [
    ('docs/c-library/tutorial.md', GUIDE.replace('int main', 'int  main'), 'tutorial.md:5: this is not in examples/programming/01_one.c'),
    ('docs/c-library/tutorial.md', GUIDE.replace('int main', 'main'), 'tutorial.md:5: this is not in'),
    ('docs/c-library/tutorial.md', GUIDE_START + '```c\n```\n', 'tutorial.md:5: this is not in'),
    ('docs/c-library/tutorial.md', GUIDE.replace('](', '] ('), 'tutorial.md:5: no C file is linked to'),
    ('docs/c-library/tutorial.md', GUIDE.replace('/01_one.c)', '/02_two.c)'), 'there is no examples/programming/02_two.c'),
    ('docs/c-library/tutorial.md', GUIDE.replace('\n1\n', '\n2\n'), 'tutorial.md:10: examples/programming/01_one.out says something else'),
    ('docs/c-library/tutorial.md', GUIDE + '```c\nint', 'tutorial.md:17: this block has no end'),
    ('docs/c-library/tutorial.md', GUIDE.replace('cel_run', 'cel_walk'), 'tutorial.md:3: no header knows cel_walk'),
    ('docs/c-library/tutorial.md', GUIDE + '```sh\n\ncel_walk\n```\n', 'tutorial.md:19: no header knows cel_walk'),
    ('docs/c-library/tutorial.md', GUIDE_START, '01_one.c: neither docs/c-library/tutorial.md nor docs/c-library/runtime.md shows it'),
    ('docs/openstack/migrating-from-eventlet.md', '`cel_walk()`\n', 'migrating-from-eventlet.md:1: no header knows cel_walk'),
    ('examples/programming/02_two.c', '', '02_two.c: there is no 02_two.out'),
    ('examples/programming/meson.build', "['01']", '01_one.c: examples/programming/meson.build does not build'),
    ('docs/c-library/oslo-messaging-equivalents.md', OSLO.replace('cel_run', 'cel_walk'), 'oslo-messaging-equivalents.md:1: no header knows cel_walk'),
    ('docs/c-library/oslo-messaging-equivalents.md', OSLO.replace('cel_run', 'cel_said'), 'oslo-messaging-equivalents.md:1: no header knows cel_said'),
    ('docs/c-library/oslo-messaging-equivalents.md', OSLO.replace('EODD', 'EEVEN'), 'oslo-messaging-equivalents.md:1: no header knows CEL_EEVEN'),
    ('docs/c-library/oslo-messaging-equivalents.md', OSLO.replace('.fast', '.slow'), 'oslo-messaging-equivalents.md:1: cel_way has no member slow'),
    ('docs/c-library/oslo-messaging-equivalents.md', OSLO.replace('is_short', 'is_long'), 'oslo-messaging-equivalents.md:1: there is no test a_way_is_long in way_test'),
    ('docs/c-library/oslo-messaging-equivalents.md', OSLO.replace(':test_way', ':test_road'), 'oslo-messaging-equivalents.md:1: there is no test test_road in test_way'),
    ('docs/reference/rabbitmq-connection.md', 'ssl\n', 'rabbitmq-connection.md: option ssl of lib/driver/options.c is not in it'),
    ('lib/driver/options.c', '', 'options.c: no option is found in it'),
    ('docs/reference/retry-rules.md', ANSWERS.replace('| OK | done', '| RETRY | done'), 'retry-rules.md: the table "| Status | Verdict | Meaning |" is not that of'),
    ('lib/low/way.c', 'cel_warn(NULL, "WAY-FOUND", "");\n', 'way.c: docs/reference/log-messages.md does not list the log id WAY-FOUND'),
    *(('docs/internals/architecture.md', f'`{path}`', f'architecture.md:1: there is no {path}') for path in ('route/verdicts.def', 'lost.c', 'route/')),
    ('tests/README.md', '', 'tests/README.md: no test is found in it'),
    ('tests/README.md', PROOF.replace(':test_way', ':test_road'), 'tests/README.md: there is no test test_road in test_way'),
])
def test_docs_names_what_differs_from_programs_and_code(guide, file, text, complaint):
    guide.write(file, text)
    assert complaint in guide.complaint('check-docs')


def test_output_must_be_as_written_and_the_program_succeed(tree):
    tree.write('program', '#!/bin/sh\necho one\necho two\n')
    program, expected = tree.root / 'program', tree.root / 'expected'
    program.chmod(0o755)
    tree.write('expected', 'one\ntwo\n')
    assert (tree.run('check-output', program, expected).returncode, tree.run('check-output').returncode) == (0, 1)
    tree.write('expected', 'one\nthree\n')
    output = tree.complaint('check-output', program, expected)
    assert '-three' in output and '+two' in output
    tree.write('expected', 'one\ntwo')  # the end of the line counts
    tree.complaint('check-output', program, expected)
    tree.write('expected', 'one\ntwo\n')
    tree.write('program', '#!/bin/sh\necho one\necho two\nkill -ABRT $$\n')
    assert 'ended with status -6' in tree.complaint('check-output', program, expected)
