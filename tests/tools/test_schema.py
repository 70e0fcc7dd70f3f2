# SPDX-License-Identifier: Apache-2.0
"""`celadon bridge schema` and celadon-bridge.yaml(5), judged by python3-jsonschema and by the bridge's own parser."""
import copy
import json
import re
import subprocess

import jsonschema
import pytest
import yaml
from test_snippets import PROGRAM, ROOT, alternatives, blocks, configurations

ROUTE = {'name': 'shop', 'from': {'queue': 'orders'}, 'to': {'url': 'http://127.0.0.1/'}}
HTTP_ROUTE = {'name': 'orders', 'from': {'http': {'path': '/orders'}}, 'to': {'queue': 'orders'}}
CONFIG = {'transport': 'memory://', 'http': {'listen': '127.0.0.1:0'}, 'routes': [ROUTE, HTTP_ROUTE]}


def output(*arguments):
    return subprocess.run([PROGRAM, 'bridge', 'schema', *arguments], capture_output=True, text=True, check=True).stdout


@pytest.fixture(scope='module')
def validator():
    schema = json.loads(output())
    jsonschema.Draft7Validator.check_schema(schema)
    assert json.loads(output('--json')) == schema
    return jsonschema.Draft7Validator(schema)


def keys(schema, path=''):
    """(path as in config_keys.def, schema) of every key."""
    for form in schema.get('anyOf', []):
        yield from keys(form, path)
    for name, key in schema.get('properties', {}).items():
        yield path + name, key
        yield from keys(key, f'{path}{name}.')
    if path == 'routes.':
        yield from keys(schema['items']['else'], 'route.')
        yield from keys(schema['items']['then'], 'http_route.')


def config_with(path, value):
    config = copy.deepcopy(CONFIG)
    *parents, name = path.split('.')
    mapping = {'route': config['routes'][0], 'http_route': config['routes'][1]}.get(parents[0] if parents else '')
    mapping, parents = (mapping, parents[1:]) if mapping else (config, parents)
    for parent in parents:
        mapping = mapping.setdefault(parent, {})
    mapping[name] = value
    return config


def check(config):
    """What `celadon bridge check` says about it."""
    done = subprocess.run([PROGRAM, 'bridge', 'check', '-'], input=json.dumps(config), capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def test_every_key_has_a_description_and_every_description_a_key(validator):
    found = dict(keys(validator.schema))
    assert [path for path, key in found.items() if 'Value: ' not in key.get('description', '')] == [], 'add a row to cli/config_keys.def'
    assert sorted(re.findall(r'^KEY\("([^"]+)"', (ROOT / 'cli/config_keys.def').read_text(), re.MULTILINE)) == sorted(found)


@pytest.mark.long
def test_the_schema_and_the_bridge_accept_every_default(validator):
    defaults = [(path, key) for path, key in keys(validator.schema) if 'default' in key]
    assert len(defaults) > 60
    for path, key in defaults:
        jsonschema.Draft7Validator(key).validate(key['default'])
        said = check(config_with(path, key['default']))[1]  # it may miss the keys that go with this key
        assert not re.search(rf'unknown key|"{path.rpartition(".")[2]}" (is "|must be)', said), path


def manual_examples():
    for block in blocks():
        page, language, note, text = block.values
        is_for_command_line = page == 'docs/reference/commands-and-flags.md' and 'routes:' not in text
        if language == 'yaml' and not note and not is_for_command_line:
            yield pytest.param(text, id=block.id)


@pytest.mark.parametrize('text', manual_examples())
def test_the_configurations_of_the_manual_are_valid(validator, text):
    for part in alternatives(text):
        errors = [jsonschema.exceptions.best_match(validator.iter_errors(yaml.safe_load(whole))) for whole in configurations(part).values()]
        assert None in errors


@pytest.mark.parametrize('file', ['systemd/orders.yaml', 'kubernetes/bridge.yaml', 'examples/compose/bridge.yaml'])
def test_the_shipped_configurations_are_valid(validator, file):
    validator.validate(yaml.safe_load((ROOT / file).read_text()))


@pytest.mark.parametrize('path, value', [
    ('drian', '1s'), ('log.formt', 'json'), ('route.concurency', 4), ('route.to.tls.ca', 'x'), ('route.concurrency.maximum', 4),
    ('route.to.auth.baerer', 'env:HOME'), ('route.answer.okay', 'body exists'), ('http_route.to.url', 'http://127.0.0.1/'),
    ('http_route.from.http.methd', 'PUT'), ('route.to.queue', 'q'),
    ('log.format', 'xml'), ('drain', 30), ('drain', 'soon'), ('mem_max', '1GB'), ('route.concurrency', 0), ('route.to.context', 'perhaps'),
    ('route.backoff.schedule', '1s'), ('route.to.cloudevents', 'both'), ('route.rate', {'burst': 2}), ('route.to', {}), ('routes', []),
])
def test_the_schema_and_the_bridge_reject_a_misspelt_key_and_a_wrong_value(validator, path, value):
    assert validator.is_valid(CONFIG) and check(CONFIG)[0] == 0
    assert not validator.is_valid(config_with(path, value))
    assert check(config_with(path, value))[0] != 0


@pytest.mark.parametrize('path', ['drain', 'mem_max', 'log.level', 'route.concurrency', 'route.to.context'])
def test_a_value_may_come_from_the_environment(validator, path):
    validator.validate(config_with(path, '{env:VALUE}'))


def test_the_man_page_lists_every_key(validator):
    page = output('--man')
    items = set(re.findall(r'^\.TP\n\.B (\S+)$', page, re.MULTILINE))
    assert items == {re.sub(r'^(http_)?route\.', '', path) for path, _ in keys(validator.schema)}
    assert page.isascii() and 'Value: a duration from 0s to 10m. Default: 30s.' in page
