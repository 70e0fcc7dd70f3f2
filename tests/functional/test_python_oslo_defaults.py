# SPDX-License-Identifier: Apache-2.0
"""The options of [oslo_messaging_rabbit] reach the library, whichever defaults a release of oslo.messaging has."""

import re
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import oslo_messaging
import pytest
from oslo_config import cfg
from oslo_messaging._drivers import amqp, impl_rabbit

_options = pytest.importorskip('celadon._common.oslo_options', reason='built without the headers of Python')

UPSTREAM = {option.dest: option for option in [*impl_rabbit.rabbit_opts, *amqp.amqp_opts]}
FUTURE_DEFAULTS = {'rabbit_quorum_queue': True, 'amqp_durable_queues': True, 'ssl': True, 'direct_mandatory_flag': False,
                   'heartbeat_timeout_threshold': 0, 'kombu_reconnect_delay': 0.5, 'kombu_failover_strategy': 'shuffle'}


@pytest.fixture
def passed_on(tmp_path):
    """A function that writes settings into a service's file, and returns the options of the library's URL."""
    def read(**settings):
        path = tmp_path / 'service.conf'
        path.write_text('[oslo_messaging_rabbit]\n' + ''.join(f'{name} = {value}\n' for name, value in settings.items()))
        conf = cfg.ConfigOpts()
        conf([], default_config_files=[str(path)])
        _, url = _options.read(conf, oslo_messaging.TransportURL.parse(conf, 'celadon+rabbit://localhost'))
        return {name: value for name, value in parse_qsl(urlsplit(url).query, keep_blank_values=True) if name != 'processname'}

    _options._warn.cache_clear()
    return read


@pytest.mark.parametrize('name, future', FUTURE_DEFAULTS.items())
def test_a_changed_default_applies_and_hides_no_setting(passed_on, monkeypatch, name, future):
    monkeypatch.setattr(UPSTREAM[name], 'default', future)
    assert passed_on(**{name: future}) == passed_on() == {name: str(future).lower()}
    assert passed_on(**{name: _options.LIBRARY_DEFAULTS[name]}) == {}


def test_a_changed_default_hides_no_setting_of_a_string(passed_on, monkeypatch):
    monkeypatch.setattr(UPSTREAM['kombu_compression'], 'default', 'gzip')
    assert passed_on(kombu_compression='gzip') == {'kombu_compression': 'gzip'}


def test_an_empty_string_names_no_file(passed_on, monkeypatch):
    monkeypatch.setattr(UPSTREAM['ssl_ca_file'], 'default', None)  # as in 18.4; the default of 14.0 is the empty string
    assert passed_on(ssl_ca_file='') == {}


def test_a_file_that_repeats_the_defaults_keeps_the_fast_reconnect_schedule(passed_on):
    assert passed_on(**_options.LIBRARY_DEFAULTS) == {}


@pytest.mark.parametrize('default', [None, '1.3'])
def test_an_unsupported_option_is_named_only_if_it_is_set(passed_on, monkeypatch, caplog, default):
    others = [option for option in impl_rabbit.rabbit_opts if option.dest != 'tls_minimum_version']
    monkeypatch.setattr(impl_rabbit, 'rabbit_opts', [*others, cfg.StrOpt('tls_minimum_version', default=default)])
    without = passed_on()
    assert 'ignored' not in caplog.text
    assert passed_on(tls_minimum_version='1.3') == without
    assert 'ignored: tls_minimum_version' in caplog.text


def test_the_driver_knows_the_defaults_of_the_library():
    source = (Path(__file__).parents[2] / 'lib/driver/options.c').read_text()
    defaults = {}
    for name, kind, members in re.findall(r'{"(\w+)", OPTION_(BOOL|INT|SECONDS|CHOICE), \.at = AT([^}]*)', source):
        text, = re.findall(r'(?:by_default = |words = {")([\w-]+)', members) or ['0']
        defaults[name] = {'BOOL': lambda text: text == 'true', 'INT': int, 'SECONDS': lambda ms: int(ms) / 1000, 'CHOICE': str}[kind](text)
    del defaults['ssl_enforce_hostname_verification']  # the library supports only one value
    del defaults['rabbit_quroum_max_memory_length'], defaults['rabbit_quroum_max_memory_bytes']  # only past releases have these names
    assert _options.LIBRARY_DEFAULTS == defaults
