# SPDX-License-Identifier: Apache-2.0
"""`celadon bridge check --replaces` compares the prefetch counts of two files."""

import re

import pytest

from parts import run_program

ORDERED = "order: key, order_key: '{json:/account}'"
STRICT = f'{ORDERED}, strict: true, delivery_limit: none'
SHARED_RATE = 'rate: {per_second: 1, for: server}, hold_max: 30s'


def config(*routes, url='rabbit://h/', name='route'):
    return f'transport: {url}\nroutes:\n' + ''.join(
        f"- {{name: {name}{number}, from: {{queue: q{number}}}, to: {{url: 'http://127.0.0.1/', timeout: 5s}}, {settings}}}\n"
        for number, settings in enumerate(routes))


def compare(folder, old, new):
    (folder / 'old.yaml').write_text(old)
    (folder / 'new.yaml').write_text(new)
    return run_program('bridge', 'check', folder / 'new.yaml', '--replaces', folder / 'old.yaml')


@pytest.mark.parametrize('old, new, changes', [
    (config(STRICT), config(f'{STRICT}, prefetch: 16'), ['5000 to 16']),
    (config(f'{STRICT}, prefetch: 16'), config(STRICT, url='rabbit://other/', name='renamed'), ['16 to 5000']),
    (config(STRICT), config(f'{STRICT}, prefetch: 16, transport: main').replace('transport:', 'transports:\n  main:', 1), ['5000 to 16']),
    (config(f'{ORDERED}, concurrency: 32'), config(f'{ORDERED}, concurrency: 4'), ['164 to 108']),
    (config(ORDERED), config(ORDERED, url='rabbit://h/?rabbit_qos_prefetch_count=50'), ['132 to 50']),
    (config(f'{ORDERED}, {SHARED_RATE}'), config(f'{ORDERED}, {SHARED_RATE}', SHARED_RATE), ['30 to 14']),
    (config('concurrency: 32'), config('concurrency: 4', ORDERED), []),
    (config(STRICT), config(f'{STRICT}, prefetch: 5000, concurrency: 4'), []),
], ids=['lower', 'higher_and_renamed', 'renamed_transport', 'concurrency', 'url', 'shared_rate', 'unordered_or_new', 'same_count'])
def test_check_fails_only_if_the_prefetch_count_of_an_ordered_queue_changes(tmp_path, old, new, changes):
    done = compare(tmp_path, old, new)
    assert re.findall(r'^wrong .* from (\d+ to \d+)', done.stdout, re.MULTILINE) == changes, done
    assert done.returncode == (78 if changes else 0), done


def test_the_replaced_file_must_be_valid_but_needs_no_secrets(tmp_path):
    invalid = compare(tmp_path, config('unknown: 1'), config(STRICT))
    assert invalid.returncode == 78 and 'old.yaml:3' in invalid.stdout + invalid.stderr
    assert compare(tmp_path, config(STRICT, url=f'rabbit://user:{{file:{tmp_path}/deleted}}@h/'), config(STRICT)).returncode == 0


def with_apis(*urls):
    """Ordered routes whose prefetch counts depend on how many routes share a server."""
    return config(*[f'{ORDERED}, {SHARED_RATE}'] * len(urls)).replace('http://127.0.0.1/', '%s') % urls


@pytest.mark.sanitized
@pytest.mark.parametrize('old_urls, changes', [
    (('{env:HOOK}/a', 'http://127.0.0.1/b'), []),
    (('{env:HOOK}/a', '{file:/deleted}'), ['30 to 14'] * 2),
    (('{file:/deleted}/a', '{file:/deleted}/{json:/id}'), []),
], ids=['unchanged', 'two_servers', 'one_deleted_secret'])
def test_the_url_of_an_api_may_begin_with_a_secret(tmp_path, monkeypatch, old_urls, changes):
    monkeypatch.setenv('HOOK', 'http://127.0.0.1')
    done = compare(tmp_path, with_apis(*old_urls), with_apis('{env:HOOK}/a', 'http://127.0.0.1/b'))
    assert re.findall(r'from (\d+ to \d+)', done.stdout) == changes, done
    assert done.returncode == (78 if changes else 0), done


def test_the_path_behind_a_keystone_endpoint_may_be_a_secret(tmp_path, monkeypatch):
    monkeypatch.setenv('HOOK', '/servers')
    keystone = "{auth_url: 'http://127.0.0.1/v3', application_credential_id: a, application_credential_secret: 'env:HOOK', service_type: compute}"
    text = with_apis('{env:HOOK}').replace('timeout: 5s', f'auth: {{keystone: {keystone}}}')
    done = compare(tmp_path, text, text)
    assert done.returncode == 0, done
