# SPDX-License-Identifier: Apache-2.0
"""The opposite of test_secret_ledger.py: the masks leave an error about an ordinary mistake readable."""

import json

import pytest

from parts import check_config, run_program

TOKEN = 'Tq7mZx2KpW9vRb4N'
UUID = '3f2b8c1e-9a4d-4e7b-8c21-5d6f7a8b9c0d'


def config_with(route):
    return f'transport: "memory://"\nhttp: {{listen: "127.0.0.1:1"}}\nroutes: [{{name: jobs, {route}}}]'


def outbound(setting, query=''):
    return config_with(f'from: {{queue: jobs}}, to: {{url: "https://127.0.0.1:1/{query}", {setting}}}')


def inbound(path):
    return config_with(f'from: {{http: {{path: "{path}"}}}}, to: {{queue: jobs}}')


def error_of(*arguments):
    done = run_program(*arguments, environment={'CELADON_URL': 'memory://'})
    assert done.returncode != 0
    return done.stdout + done.stderr


def test_an_error_repeats_an_ordinary_argument():
    for *command, mistake in [('bridge', 'replay', 'bridge.yaml', '--since', '2026-13-01T10:00:00Z'),
                              ('bridge', 'dead-letters', 'show', 'bridge.yaml', UUID),
                              ('bridge', 'check', 'guest@2.yaml'),
                              ('bridge', 'check', 'amqp://127.0.0.1:1/shop'),
                              ('bridge', 'check', 'bus:///missing/guest@2.db'),
                              ('bridge', 'check', '--onlien'),
                              ('call', '--topic', 'agent', 'invite', 'mail=guest@shop'),
                              ('call', '--topic', 'agent', 'invite', '{"url": "http://127.0.0.1/a"'),
                              ('doctor', '--management', '127.0.0.1:1'),
                              ('listen', '--url', 'rabit://[::1]:1/shop'),
                              ('listen', '--url', 'rabit://localhost:1,127.0.0.1:1/shop')]:
        assert mistake in error_of(*command, mistake)


def test_an_error_repeats_an_ordinary_setting():
    for config, mistake in [(outbound('auth: {bearer: "env:%s"}'), 'AUTH0_M2M_B2B_TOKEN'),
                            (outbound('auth: {bearer: "file:%s"}'), '/missing/Auth0M2MB2BToken'),
                            (outbound('auth: {%s: }'), 'baerer'),
                            (outbound('auth: {%s: 1}'), 'bearerToken'),
                            (outbound('headers: {X-Shop: "{env:%s}"}'), 'S3_GUEST'),
                            (outbound('headers: {%s: }'), 'X-B3-Sampled'),
                            (outbound('ca_file: %s'), 'certs/ShopCorpGlobalRootG2.pem'),
                            (outbound('tls: {client_key: %s}'), 'certs/bridge.key'),
                            (outbound('%s'), 'timeout:5s'),
                            (outbound('timeout: %s'), '1h30x'),
                            (inbound('%s'), 'sales/{region}/{id}')]:
        status, output, _ = check_config(config % mistake)
        assert status != 0 and mistake in output


def test_a_masked_error_still_names_the_mistake():
    assert 'unknown flag "-url=***"; did you mean "--url"?' in error_of('listen', f'-url=shop:{TOKEN}@127.0.0.1:1')
    assert 'amqp://***: ' in error_of('bridge', 'check', f'amqp://shop:{TOKEN}@127.0.0.1:1/')
    assert '"/hooks/in?token=***"' in check_config(inbound(f'/hooks/in?token={TOKEN}'))[1]
    assert 'header "Content-Type:***"' in check_config(outbound('headers: {Content-Type:text/csv}'))[1]
    assert 'the anchor &*** is' in check_config(outbound(f'auth: {{bearer: *{TOKEN}}}'))[1]
    assert ': "***" is not quoted' in error_of('notify', 'paid', '--context', f'{{auth_token:{TOKEN}}}')
    assert 'unknown key "bearer:***"' in check_config(outbound(f'auth: {{bearer:{TOKEN}}}'))[1]


@pytest.mark.parametrize('value, shown', [(TOKEN, '***'), (TOKEN[1:], TOKEN[1:]), ('{json:/id}', UUID)], ids=['long', 'short', 'event'])
def test_explain_hides_a_key_only_if_it_is_a_long_literal(tmp_path, value, shown):
    config = outbound(f'headers: {{X-Shop-Key: "{value}"}}', f'?key={value}')
    (tmp_path / 'bridge.yaml').write_text(config.replace('http: {listen: "127.0.0.1:1"}', ''))
    output = run_program('bridge', 'explain', tmp_path / 'bridge.yaml', json.dumps({'id': UUID})).stdout
    assert f'?key={shown}\n' in output and f'X-Shop-Key: {shown}\n' in output
