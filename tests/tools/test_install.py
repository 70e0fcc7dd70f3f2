# SPDX-License-Identifier: Apache-2.0
"""Programs outside of the tree are built against what `make install` puts in place, and pip builds with or without that library."""
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from parts import bridge_config, process, route
from parts.python_package import list_built_files, list_files

ROOT = Path(__file__).resolve().parents[2]
BUILD = Path(os.environ.get('CELADON_BUILD', ROOT / 'build'))
RUN_WORKER = ROOT / 'tests/support/run_worker.py'

C = (ROOT / 'examples/programming/01_hello.c').read_text()
CPP = '''
#include <celadon/celadon.h>
#include <cstdio>

int main()
{
        return cel_main([](cel_ctx *ctx, void *name) {
                std::printf("hello\\n");
                int r = cel_sleep_ms(ctx, 10);
                return r < 0 ? r : std::printf("goodbye, %s\\n", static_cast<const char *>(name)) > 0 ? 0 : CEL_ESYSTEM;
        }, const_cast<char *>("world"));
}
'''


def run(*command, **env):
    done = subprocess.run(command, env=os.environ | env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope='module')
def installed(tmp_path_factory):
    """The folder that everything is installed below, and the one of libraries in it."""
    root = tmp_path_factory.mktemp('installed')
    run('meson', 'install', '-C', BUILD, '--no-rebuild', '--quiet', DESTDIR=str(root))
    description, = root.rglob('celadon.pc')
    return root, description.parent.parent


@pytest.mark.parametrize('compiler, source', [(['gcc', '-std=c11', '-xc'], C), (['g++', '-std=c++17', '-xc++'], CPP)], ids=['c', 'c++'])
def test_a_program_needs_only_what_pkg_config_says(installed, tmp_path, compiler, source):
    root, libraries = installed
    flags = run('pkg-config', '--cflags', '--libs', 'celadon', PKG_CONFIG_SYSROOT_DIR=str(root), PKG_CONFIG_PATH=str(libraries / 'pkgconfig'))
    (tmp_path / 'hello').write_text(source)
    run(*compiler, '-Wall', '-Wextra', '-Werror', tmp_path / 'hello', '-o', tmp_path / 'program', '-xnone', *flags.split())
    assert run(tmp_path / 'program', LD_LIBRARY_PATH=str(libraries)) == 'hello\ngoodbye, world\n'


LARGE_ARRAY = """
#include <celadon/celadon.h>
#include <stdio.h>
static __attribute__((noinline)) void report(void) { char line[144 * 1024]; snprintf(line, sizeof(line), "%d orders", 7); puts(line); }
static int work(cel_ctx *ctx, void *reports) { int r = cel_yield(ctx); if (reports) report(); return r; }
static int run(cel_ctx *ctx, void *arg)
{
        cel_scope *scope;
        if (cel_scope_open(ctx, CEL_SCOPE_FAIL_FAST, &scope) < 0)
                return CEL_EINVAL;
        for (int i = 0; i < 9; i++)
                cel_spawn(ctx, scope, i == 4 ? "reporter" : "neighbour", work, i == 4 ? scope : NULL, NULL);
        return cel_scope_close(ctx, scope);
}
int main(void) { return cel_main(run, NULL); }
"""


def test_with_the_flags_of_the_uninstalled_library_a_large_array_hits_the_stack_guard(tmp_path):
    flags = run('pkg-config', '--cflags', '--libs', 'celadon', PKG_CONFIG_PATH=str(BUILD / 'meson-uninstalled'))
    (tmp_path / 'large.c').write_text(LARGE_ARRAY)
    run('gcc', '-O2', tmp_path / 'large.c', '-o', tmp_path / 'program', *flags.split())
    done = subprocess.run([tmp_path / 'program'], env={'LD_LIBRARY_PATH': str(BUILD)}, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode < 0 and 'reporter' in done.stderr


def test_the_shared_library_exports_what_the_headers_offer_and_nothing_else(installed):
    root, libraries = installed
    headers = '\n'.join(path.read_text() for path in root.rglob('include/celadon/*.h'))
    offered = re.findall(r'^CEL_API [^;(]*?(cel_\w+)(?=[(\[;])', headers, re.MULTILINE)
    exported = [line.split()[-1] for line in run('nm', '-D', '--defined-only', libraries / 'libceladon.so').splitlines()]
    assert sorted(exported) == sorted(offered)


def test_man_and_shells_know_the_program(installed):
    names = {path.name for path in installed[0].rglob('*')}
    assert {'celadon.1', 'celadon-bridge.1', 'celadon-bridge.yaml.5', 'celadon.bash', '_celadon', 'celadon.fish'} <= names
    assert {'alerts.yaml', 'dashboard.json', 'TROUBLESHOOTING.md'} <= names


def test_the_sources_of_the_tutorial_are_installed(installed):
    examples, = installed[0].rglob('doc/celadon/examples/programming')
    assert sorted(path.name for path in examples.glob('*.c')) == sorted(path.name for path in (ROOT / 'examples/programming').glob('*.c'))


def test_every_link_of_the_installed_manual_and_alert_rules_has_a_target(installed):
    manual, = installed[0].rglob('doc/celadon/manual')
    alerts, = installed[0].rglob('alerts.yaml')
    prose = {page: re.sub(r'(?ms)^```.*?^```$', '', page.read_text()) for page in manual.rglob('*.md')}
    targets = [page.parent / target for page, text in prose.items() for target in re.findall(r'\]\(([^)\s#:]+)[#)]', text)]
    targets += [manual / page for page in re.findall(r'/manual/(.*)#', alerts.read_text())]
    assert len(targets) > 100 and [target for target in targets if not target.exists()] == []
    assert '](SECURITY.md)' in prose[manual / 'index.md']


def test_a_program_finds_the_version_it_was_built_for(installed):
    _, libraries = installed
    assert 'Library soname: [libceladon.so.1]' in run('readelf', '-d', libraries / 'libceladon.so')


def test_who_installs_into_a_folder_of_his_own_is_told_what_to_set(installed):
    _, libraries = installed
    prefix = libraries.parents[1]  # libraries are in PREFIX/lib/TRIPLET
    said = run(ROOT / 'tools/after-install', prefix)
    assert f'PATH="{prefix}/bin:$PATH"' in said
    assert f'PKG_CONFIG_PATH="{libraries}/pkgconfig"' in said
    assert f'LD_LIBRARY_PATH="{libraries}"' in said
    assert f'PYTHONPATH="{prefix}/lib/python3' in said


@pytest.mark.skipif(os.geteuid() != 0, reason='only root can be another user')
def test_where_only_root_may_write_sudo_does(tmp_path):
    (tmp_path / 'sudo').write_text('#!/bin/sh\necho sudo "$@"\n')
    (tmp_path / 'sudo').chmod(0o755)
    into = [*process.NOBODY, ROOT / 'tools/into']
    assert run(*into, '/usr/local/not/there', 'echo', 'hello', PATH=f'{tmp_path}:/usr/bin') == 'sudo echo hello\n'
    assert run(*into, '/tmp/not/there', 'echo', 'hello', PATH=f'{tmp_path}:/usr/bin') == 'hello\n'


@pytest.fixture(scope='module')
def library(installed):
    """How pkg-config and programs are told of the library that is installed there."""
    root, libraries = installed
    return {'PKG_CONFIG_SYSROOT_DIR': str(root), 'PKG_CONFIG_PATH': str(libraries / 'pkgconfig'), 'LD_LIBRARY_PATH': str(libraries)}


def test_oslo_messaging_finds_the_driver(installed, library):
    package, = installed[0].rglob('celadon/oslo.py')
    found = run('/usr/bin/python3', ROOT / 'tests/support/call_itself.py', PYTHONPATH=str(package.parents[1]), **library)
    assert Path(found.strip()).parent == package.parent


def test_the_installed_program_runs_a_worker(installed, library):
    package, = installed[0].rglob('celadon/oslo.py')
    celadon, = installed[0].rglob('bin/celadon')
    found = run('/usr/bin/python3', RUN_WORKER, celadon, PYTHONPATH=str(package.parents[1]), **library)
    assert Path(found.strip()) == package.parent


def test_each_file_of_the_python_package_is_installed(installed):
    package, = installed[0].rglob('celadon/oslo.py')
    assert list_files(package.parent) == list_built_files()


def make_sdist(folder):
    run('env', f'--chdir={ROOT}', '/usr/bin/python3', 'setup.py', '--quiet', 'sdist', f'--dist-dir={folder}')
    sdist, = folder.glob('*.tar.gz')
    return sdist


def make_venv(folder):
    """Returns the environment's interpreter, which sees the system's pip and oslo.messaging."""
    run('/usr/bin/python3', '-m', 'venv', '--without-pip', '--system-site-packages', folder / 'venv')
    return folder / 'venv/bin/python'


def write_file(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)


@pytest.mark.parametrize('source', ['checkout', 'git', 'sdist'])
def test_pip_installs_the_driver(installed, library, tmp_path, source):
    where = str(ROOT)
    if source == 'git':
        git = 'git', f'--git-dir={tmp_path}/repository/.git', f'--work-tree={ROOT}', '-c', 'user.name=test', '-c', 'user.email=test@celadon.example'
        run('git', 'init', '--quiet', tmp_path / 'repository')
        run(*git, 'add', 'pyproject.toml', 'setup.py', 'include/celadon/version.h', 'python')
        run(*git, 'commit', '--quiet', '--message=all that pip needs')
        where = f'git+file://{tmp_path}/repository'
    if source == 'sdist':
        where = make_sdist(tmp_path)
    python = make_venv(tmp_path)
    run(python, '-m', 'pip', 'install', '--quiet', '--no-build-isolation', '--no-index', '--no-deps', where, CFLAGS='-O0', **library)

    found = Path(run(python, ROOT / 'tests/support/call_itself.py', PYTHONPATH='', **library).strip())
    assert found.is_relative_to(tmp_path)
    assert 'libceladon.so.1' in run('readelf', '-d', found.with_name('_core.abi3.so'))
    assert not python.with_name('celadon').exists()
    package, = installed[0].rglob('celadon/oslo.py')
    assert list_files(found.parent) == list_files(package.parent)
    assert Path(run(python, RUN_WORKER, python, '-m', 'celadon', PYTHONPATH='', **library).strip()) == found.parent


@pytest.mark.long
def test_with_an_older_library_pip_builds_the_library_and_the_programs(tmp_path):
    older = tmp_path / 'older'
    write_file(older / 'celadon.pc', f'Name: celadon\nDescription:\nVersion: 0.9.0\nCflags: -I{older}\nLibs: -L{older} -lceladon\n')
    write_file(older / 'celadon/celadon.h', '#error the header of an older release')
    write_file(older / 'libceladon.so', 'the library of an older release')
    python = make_venv(tmp_path)
    run(python, '-m', 'pip', 'install', '--no-index', '--no-cache-dir', '--find-links=/usr/share/python-wheels', make_sdist(tmp_path),
        PKG_CONFIG_PATH=str(older), CFLAGS=f'-O0 -I{older}', LDFLAGS=f'-L{older}', CCACHE_DISABLE='1')  # pip's random folders defeat ccache

    module = Path(run(python, ROOT / 'tests/support/call_itself.py', PYTHONPATH='').strip()).with_name('_core.abi3.so')
    assert module.is_relative_to(tmp_path)
    dynamic = run('readelf', '-d', module)
    assert 'libsqlite3.so' in dynamic and 'libssl.so' in dynamic and not re.search('libceladon|RUNPATH|RPATH', dynamic)
    assert run('nm', '-D', '--defined-only', '--just-symbols', module).split() == ['PyInit__core']
    config = tmp_path / 'bridge.yaml'
    config.write_text(bridge_config('memory://', route('http://127.0.0.1/', to={'url': 'http://127.0.0.1/', 'transform': {'jq': '.payload'}})))
    run('setsid', '--wait', python.with_name('celadon'), 'bridge', '--check', config)  # celadon-jq has 10 s to start, so restore the CPU priority
    assert Path(run(python, RUN_WORKER, python.with_name('celadon'), PYTHONPATH='').strip()) == module.parent  # the environment is not active

    assert programs_to_install(python) == ['celadon', 'celadon-jq']  # an upgrade replaces pip's own programs
    run(python, '-m', 'pip', 'uninstall', '--yes', 'celadon')
    assert list(tmp_path.glob('venv/**/celadon*')) == []


def programs_to_install(python, **env):
    return run(python, '-B', '-c', 'import setup; print(*setup.programs_to_install())', PYTHONPATH=str(ROOT), **env).split()


@pytest.mark.parametrize('in_venv, existing, expected', [(True, 'venv/bin/celadon', []), (True, 'prefix/bin/celadon', ['celadon', 'celadon-jq']),
                                                         (False, 'prefix/bin/celadon-jq', []), (False, '.local/bin/celadon', [])])
def test_pip_omits_the_programs_if_it_could_overwrite_those_of_make_install(tmp_path, in_venv, existing, expected):
    python = make_venv(tmp_path) if in_venv else '/usr/bin/python3'
    write_file(tmp_path / existing, 'an older release')
    assert programs_to_install(python, HOME=str(tmp_path), PATH=str(tmp_path / 'prefix/bin')) == expected


def error_of_build_without_meson(path):
    done = subprocess.run(['/usr/bin/python3', 'setup.py', 'build_ext'], cwd=ROOT, env={'PATH': path}, capture_output=True, text=True, check=False)
    assert done.returncode == 1 and 'Traceback' not in done.stderr
    return done.stderr


def test_pip_prints_one_line_that_installs_the_missing_packages_and_does_not_call_apt(tmp_path):
    write_file(tmp_path / 'dpkg-query', '#!/bin/sh\n/usr/bin/dpkg-query "$@" | /bin/sed -E "s/(meson|libjq-dev|valgrind)=installed//g"')
    (tmp_path / 'dpkg').symlink_to(shutil.which('dpkg'))
    for name in 'apt-get', 'apt-cache', 'sudo':
        write_file(tmp_path / name, f'#!/bin/sh\n>{tmp_path}/called')
    line = error_of_build_without_meson(tmp_path).splitlines()[-1].replace('sudo ', '')
    assert line == 'apt-get update && apt-get satisfy --yes --no-install-recommends meson libjq-dev'
    assert not (tmp_path / 'called').exists()


def test_without_apt_pip_names_the_missing_programs_and_libraries(tmp_path):
    assert {'  program meson', '  library jansson'} <= set(error_of_build_without_meson(tmp_path).splitlines())


def test_pip_says_that_free_threaded_python_is_not_supported():
    program = 'import runpy, setuptools, sysconfig; sysconfig.get_config_vars()["Py_GIL_DISABLED"] = 1; runpy.run_path("setup.py", run_name="__main__")'
    done = subprocess.run(['/usr/bin/python3', '-c', program, '--version'], cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 1 and done.stderr.startswith('celadon: free-threaded Python')
