# SPDX-License-Identifier: Apache-2.0
"""The bridge's page, in a real browser."""

import datetime
import itertools
import json
import os
import pathlib
import re
import shlex
import socket
import subprocess
import time
import urllib.error
import urllib.request

import pytest

from oracle import notification
from parts import Admin, Feed, FileBus, WallClock, bridge_config, poll, process, program, route, run_program
from parts.admin import value
from parts.browser import Browser
from parts.proxy import AmqpProxy
from parts.schedule_state import rewind_schedule
from parts.terminal import Terminal
from parts.waiting import PATIENCE_S

TITLE = f'Celadon bridge on {socket.gethostname()}'
ADMIN = {'listen': '127.0.0.1:0'}
ROOT = pathlib.Path(__file__).parents[2]
HOSTILE = '<img src=x onerror="document.title=1">'
SPLIT_WORDS = """const split = [], texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), range = document.createRange()
                 while (texts.nextNode()) for (const word of texts.currentNode.data.matchAll(/\\w+/g)) {
                   range.setStart(texts.currentNode, word.index)
                   range.setEnd(texts.currentNode, word.index + word[0].length)
                   if (range.getClientRects().length > 1) split.push(word[0])
                 }
                 return split"""


@pytest.fixture(scope='module')
def one_browser():
    with Browser() as browser:
        yield browser


@pytest.fixture
def browser(one_browser):
    """The same for all, since its start takes longer than most tests."""
    one_browser.open('about:blank')
    one_browser.complaints()  # those of the page before are not asked for again
    return one_browser


def test_the_page_follows_a_bridge_and_takes_text_for_text(bus, api, start_bridge, browser):
    api.respond = lambda request: 422 if request.key == HOSTILE else 200
    bridge = start_bridge(bridge_config(bus.url(), route(api.url), admin={'listen': '127.0.0.1:0'})).ready()
    admin = Admin(bridge)
    browser.open(f'{admin.address}/')
    browser.wait_for('ready', 'instances', 'runs')

    bus.publish(notification(1), notification(message_id=HOSTILE))
    browser.wait_for('HTTP 422', HOSTILE)
    browser.wait_for('Ready messages', 'celadon.dead.instances')
    assert any(queue['use'] == 'parked' for queue in admin.ask('/status').json()['queues'])
    assert 'celadon.park' not in browser.run('return document.getElementById("queues").textContent')
    admin.post('/routes/instances/pause')
    browser.wait_for('paused', 'route instances is paused')
    assert browser.run('return document.title') == TITLE
    assert browser.complaints() == []

    assert bridge.drain() == 0
    browser.wait_for('no response')


def read_row(browser, name):
    """The cells of a route's row, by their column."""
    heads, *rows = browser.run("return [...document.querySelectorAll('#routes tr:not(.groups)')].map(row => [...row.cells].map(c => c.innerText))")
    return next(dict(zip(heads, row)) for row in rows if row[0].split()[0] == name)


@pytest.mark.long
def test_the_page_shows_waiting_events_and_old_dead_letters_and_fades_while_the_bridge_is_stopped(tmp_path, api, start_bridge, browser):
    bus = FileBus(tmp_path / 'bus.db')
    api.respond = lambda request: 422
    names = [f'shop{number}' for number in range(5)]
    config = bridge_config(bus.url(), *(route(api.url, name, pool=f'<b>{name}') for name in names), admin={'listen': f'127.0.0.1:{process.free_port()}'})
    first = start_bridge(config, services=False).ready()
    admin = Admin(first)
    bus.publish(notification(1), notification(2))
    admin.wait_for('/status', lambda response: response.json()['dead_letters'].get('messages') == 10 and response.json()['cpu_seconds'] > 0.5)
    admin.post('/routes/shop0/pause')
    bus.publish(notification(3), exchange='', key='<b>shop0')
    browser.resize(1280)
    browser.open(f'{admin.address}/')
    browser.wait_for('shop0')
    poll(lambda: read_row(browser, 'shop0')['Waiting'] == '1', 'the waiting event')
    assert 'from <b>shop0' in read_row(browser, 'shop0')['Route']

    def opacity():
        return float(browser.run("return getComputedStyle(document.querySelector('main')).opacity"))

    assert first.drain() == 0
    since = re.search(r'no response from the bridge since [\d: -]{19} UTC', browser.wait_for('no response'))[0]
    assert browser.run('return document.title').startswith(since) and opacity() < 1
    browser.screenshot(tmp_path / 'stopped.png')

    api.respond = lambda request: 200
    start_bridge(config, services=False).ready()
    shown = browser.wait_for('queue celadon.dead.shop0 has 2 dead letters; for the causes: celadon bridge dead-letters summary CONFIG --route shop0',
                             '--route shop0 (CONFIG is the configuration file)',
                             '4 dead letters in 2 further queues', '\nready\n')
    assert not re.search(r'-\d+ % CPU', shown) and read_row(browser, 'shop0')['Dead'] == '0'
    assert browser.run('return document.title') == TITLE and opacity() == 1
    browser.screenshot(tmp_path / 'restarted.png')


@pytest.mark.long
def test_the_page_names_the_cause_of_an_outage(tmp_path, start_bridge, browser):
    bridge = start_bridge(bridge_config('rabbit://guest:guest@127.0.0.1:1/', route('http://127.0.0.1:1/'), admin={'listen': '127.0.0.1:0'}), services=False)
    browser.open(f'{Admin(bridge).address}/')
    browser.wait_for('not connected to RabbitMQ since 20', '127.0.0.1 port 1: Connection refused', 'no counts',
                     'the number of dead letters is unknown')
    assert read_row(browser, 'instances').items() >= {'State': 'waits', 'Waiting': '?'}.items()
    assert browser.run('return document.title') == f'not ready - {TITLE}'
    browser.screenshot(tmp_path / 'page.png')


@pytest.mark.long
def test_the_page_shows_an_unknown_or_old_count_and_names_the_route_for_which_delayed_messages_wait(tmp_path, api, ask, browser):
    now = {'name': 'now', 'from': {'http': '/now'}, 'to': {'queue': 'jobs'}}
    later = {'name': 'later', 'from': {'http': '/later'}, 'to': {'queue': 'jobs', 'delay': '1h'}}
    routes = [{'name': queue, 'from': {'queue': queue}, 'to': {'url': api.url}} for queue in ('jobs', 'missing')]
    bridge, client = ask(FileBus(tmp_path / 'bus.db').url(), now, later, *routes, admin={'listen': '127.0.0.1:0'})
    open_page(browser, bridge, 'from jobs')
    poll(lambda: [read_row(browser, name)['Waiting'] for name in ('jobs', 'missing', 'now')] == ['0', '?', ''], 'the counts')
    assert 'Delayed messages' not in browser.text() and client.send('/later', '{}')[0] == 202
    shown = browser.wait_for('Delayed messages may be waiting')
    assert shown.count('Delayed messages') == 1 and re.search(r'from jobs\n(?:(?!from |/later|/now).)*Delayed messages', shown, re.DOTALL)
    assert_fits(browser, tmp_path / 'delayed')
    browser.run('''const parse = Response.prototype.json
                   Response.prototype.json = async function () { return Object.assign(await parse.call(this), { queues_age_seconds: 24 }) }''')
    browser.wait_for('The counts of queues are 24.0 s old')
    assert read_row(browser, 'jobs')['Waiting'].split() == ['0+', '24.0', 's', 'old']


def queue_routes(bus, url, *names, **settings):
    for name in names:
        bus.bind_queue(name, keys=(), durable=True)
    return [{'name': name, 'from': {'queue': name}, 'to': {'url': f'{url}/{name}'}, **settings} for name in names]


def send_events(bus, queue, *keys):
    for key in keys:
        bus.publish(b'{}', exchange='', key=queue, properties={'message_id': key})


@pytest.mark.long
def test_the_first_view_has_counts_and_later_views_count_parked_and_delivered_events(tmp_path, bus, api, start_bridge, browser):
    api.respond = lambda request: 500 if request.key.startswith('bad') else 200
    routes = queue_routes(bus, api.url, 'shop', backoff={'schedule': ['1h']})
    admin = Admin(start_bridge(bridge_config(bus.url(), *routes, admin={'listen': '127.0.0.1:0'}), services=False).ready())
    browser.resize(1280)
    browser.open(f'{admin.address}/')
    shown = browser.wait_for('runs')
    assert 'unknown' not in shown and 'Parked in delay queues' not in shown and read_row(browser, 'shop')['Waiting'] == '0'

    send_events(bus, 'shop', 'good-1', 'bad-1', 'good-2', 'bad-2', 'good-3')
    browser.wait_for('Parked in delay queues now: 2 events.')
    poll(lambda: read_row(browser, 'shop').items() >= {'Waiting': '0+', 'Delivered': '3', 'Times parked': '2'}.items(), 'the counts')
    browser.screenshot(tmp_path / 'page.png')


@pytest.mark.long
def test_the_page_shows_a_draining_route(bus, api, start_bridge, browser):
    gate = api.hold()
    bridge = start_bridge(bridge_config(bus.url(), *queue_routes(bus, api.url, 'shop'), admin={'listen': '127.0.0.1:0'}), services=False).ready()
    admin = Admin(bridge)
    send_events(bus, 'shop', 'order-1')
    api.requests.wait_for(1)
    bridge.terminate()
    browser.open(f'{admin.address}/')
    browser.wait_for('stopping', 'draining')
    assert read_row(browser, 'shop').items() >= {'State': 'draining', 'In flight': '1'}.items()
    assert re.search(r'^shop +draining +1 +0 ', run_program('top', '--admin', admin.address.removeprefix('http://')).stdout, re.MULTILINE)
    gate.answer(200)
    assert bridge.wait_exit() == 0


@pytest.mark.long
def test_the_skip_command_names_its_route_and_runs_although_the_id_blocks_two_routes(tmp_path, bus, api, start_bridge, browser):
    key = "x: celadon bridge skip CONFIG --route a '$(false)"
    api.respond = lambda request: 500
    routes = queue_routes(bus, api.url, 'ledger', 'audit', order='queue', on_block='wait', order_block_max='100ms', breaker='off')
    bridge = start_bridge(bridge_config(bus.url(), *routes, admin={'listen': f'127.0.0.1:{process.free_port()}'}), services=False).ready()
    for name in 'ledger', 'audit':
        send_events(bus, name, key)
    browser.open(f'{Admin(bridge).address}/')
    browser.wait_for('skip CONFIG --route ledger', 'skip CONFIG --route audit')
    commands = browser.run("return [...document.querySelectorAll('#remarks code')].map(code => code.textContent)")
    assert [shlex.split(command) for command in commands] == [
        ['celadon', 'bridge', 'skip', 'CONFIG', '--route', name, key] for name in ('ledger', 'audit')]
    browser.screenshot(tmp_path / 'page.png')

    command = re.search(r'leaving a gap in its key: celadon (.* --route audit .*)', run_program('top', bridge.config_path).stdout)[1]
    subprocess.run(['bash', '-c', f'{program()} {command}'], check=True, timeout=PATIENCE_S)
    assert len(bus.take('celadon.dead.audit', 1)) == 1 and Admin(bridge).route('ledger')['state'] == 'blocked'


@pytest.mark.long
def test_a_phone_shows_name_state_waiting_events_and_cause_of_50_routes_without_sideways_scrolling(tmp_path, api, start_bridge, browser):
    bus = FileBus(tmp_path / 'bus.db')
    api.respond = lambda request: 500
    names = [f'invoices_of_the_first_region_for_the_billing_department_{number:02}' for number in range(50)]
    routes = [{'name': name, 'from': {'binding': {'exchange': 'amq.topic', 'keys': [name], 'queue': name}}, 'to': {'url': f'{api.url}/{name}'},
               'backoff': {'schedule': ['1h']}} for name in names]
    routes[0]['from'] = {'queue': 'missing'}
    routes[1]['to'] = {'url': 'http://127.0.0.1:1/'}
    admin = Admin(start_bridge(bridge_config(bus.url(), *routes, admin={'listen': '127.0.0.1:0'}), services=False).ready())
    for name in names[1:3]:
        bus.publish(b'{}', exchange='amq.topic', key=name, properties={'message_id': '6a0c1b0e-0001-4000-8000-000000000000'})
    with browser.as_phone():
        browser.open(f'{admin.address}/')
        browser.wait_for('Latest error: HTTP 500', 'Not consuming: ', 'Failed to connect', 'This list has only the 50 longest of ')
        assert browser.run("""return [...document.querySelectorAll('body *')].filter(node => node.getBoundingClientRect().right > 390)
                                     .map(node => node.outerHTML)""") == []
        assert browser.run("""return [...document.querySelectorAll('#routes td[data-head="Waiting"]')]
                                     .filter(cell => cell.offsetWidth > 0 && getComputedStyle(cell, '::before').content.includes('Waiting')).length""") == 50
        browser.screenshot(tmp_path / 'routes.png')
        browser.run("document.getElementById('further-queues').scrollIntoView()")
        browser.screenshot(tmp_path / 'failures.png')


@pytest.fixture
def start_proxy(tmp_path):
    """A function that starts nginx in front of an admin API, as the manual shows it, and returns nginx's host and port."""
    servers = []

    def start(admin):
        location = re.search(r'^```nginx\n(.*?)^```$', (ROOT / 'docs/operations/admin-api.md').read_text(), re.MULTILINE | re.DOTALL)[1]
        location = location.replace('http://127.0.0.1:9180', admin.address).replace('/etc/nginx', str(tmp_path))
        address = f'127.0.0.1:{process.free_port()}'
        folders = ''.join(f'{kind}_temp_path {tmp_path};' for kind in ('client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'))
        (tmp_path / 'celadon.htpasswd').write_text('ops:{PLAIN}secret\n')
        (tmp_path / 'nginx.conf').write_text(f'daemon off; master_process off; pid {tmp_path}/pid; error_log stderr notice; events {{}}\n'
                                             f'http {{ access_log off; {folders} server {{ listen {address}; {location} }} }}')
        servers.append(process.spawn(['nginx', '-p', tmp_path, '-c', tmp_path / 'nginx.conf'], stderr=subprocess.PIPE, text=True))
        log = Feed('log of nginx')
        process.follow(servers[-1].stderr, log.append)
        log.first(lambda line: 'event method' in line, what='nginx to start')
        return address

    yield start
    for server in servers:
        process.end(server)


@pytest.mark.long
def test_behind_the_manuals_proxy_a_bookmark_with_a_password_works_and_nothing_can_be_changed(tmp_path, api, start_bridge, start_proxy, browser):
    bridge = start_bridge(bridge_config(FileBus(tmp_path / 'bus.db').url(), route(api.url), admin={'listen': '127.0.0.1:0'})).ready()
    address = start_proxy(Admin(bridge))
    browser.open(f'http://ops:secret@{address}/celadon/')
    browser.wait_for('instances', 'runs')

    def status_of(method, path, **headers):
        try:
            with urllib.request.urlopen(urllib.request.Request(f'http://{address}/celadon/{path}', method=method, headers=headers)) as response:
                return response.status
        except urllib.error.HTTPError as error:
            return error.code

    login = 'Basic b3BzOnNlY3JldA=='
    assert status_of('GET', 'status') == 401
    assert status_of('GET', 'status', Authorization=login, Host='ops.example.com') == 200
    assert status_of('POST', 'routes/instances/pause', Authorization=login) == 403


def test_each_colour_of_text_has_the_contrast_that_wcag_requires():
    def luminance(colour):
        channels = [byte / 255 for byte in bytes.fromhex(colour if len(colour) == 6 else re.sub('(.)', r'\1\1', colour))]
        linear = [channel / 12.92 if channel <= 0.04045 else ((channel + 0.055) / 1.055) ** 2.4 for channel in channels]
        return 0.2126 * linear[0] + 0.7152 * linear[1] + 0.0722 * linear[2]

    light, dark = re.findall(r':root {(.*?)}', (ROOT / 'bridge/page/page.css').read_text(), re.DOTALL)
    for scheme in light, dark:
        colours = dict(re.findall(r'--(\w+): #(\w+)', scheme))
        for name in 'text', 'quiet', 'good', 'warn', 'bad':
            darker, lighter = sorted(luminance(colours[each]) for each in (name, 'back'))
            assert (lighter + 0.05) / (darker + 0.05) >= 4.5, colours[name]


def test_nothing_is_green_while_text_is_selected_or_the_bridge_is_frozen(tmp_path, api, start_bridge, browser):
    bridge = start_bridge(bridge_config(FileBus(tmp_path / 'bus.db').url(), route(api.url), admin={'listen': '127.0.0.1:0'})).ready()
    browser.open(f'{Admin(bridge).address}/')
    browser.wait_for(TITLE, 'runs')
    green = browser.run("return getComputedStyle(document.querySelector('.good')).color")

    def has_green():
        return browser.run("return [...document.querySelectorAll('*')].some(node => getComputedStyle(node).color === arguments[0])", green)

    browser.run("getSelection().selectAllChildren(document.querySelector('#routes .state'))")
    poll(lambda: not has_green(), 'a page without green')
    assert 'text is selected' in browser.text() and browser.run('return String(getSelection())') == 'runs'
    browser.run('getSelection().removeAllRanges()')
    poll(has_green, 'an update')
    with bridge.suspended():
        poll(lambda: not has_green(), 'a page without green')
        assert 'no response' in browser.text()
    poll(has_green, 'an update')


@pytest.mark.long
def test_a_failing_event_has_one_row_with_its_state_and_commands_for_the_shell(tmp_path, bus, api, start_bridge, browser):
    rejected = "-it's  $(false) <b>"
    api.respond = lambda request: 422 if request.key == rejected else 500
    routes = [{'name': name, 'from': {'queue': name}, 'to': {'url': api.url}, 'backoff': {'schedule': ['100ms', '100ms', last]}, **more}
              for name, last, more in (('held', '5m', {'hold_max': '10m'}), ('parked', '1h', {}))]
    for name in 'held', 'parked':
        bus.bind_queue(name, keys=(), durable=True)
    bridge = start_bridge(bridge_config(bus.url(), *routes, admin={'listen': '127.0.0.1:0'}), services=False).ready()
    for name, key in ('held', 'order-1'), ('parked', 'order-2'), ('parked', rejected):
        bus.publish(b'{}', exchange='', key=name, properties={'message_id': key})
    admin = Admin(bridge)
    admin.wait_for('/failed-events', lambda response: sorted((event['state'], event['failures']) for event in response.json()) == [
        ('dead', 1), ('held', 3), ('parked', 3)])
    browser.resize(1280)
    browser.open(f'{admin.address}/')
    browser.wait_for('next attempt in ', 'dead-lettered', 'celadon bridge where CONFIG order-2')
    rows = browser.run("return [...document.querySelectorAll('#failures tr:not(.details)')].slice(1).map(row => [...row.cells].map(c => c.textContent))")
    assert sorted((key, re.sub(r'\d+ (s|min)$', 'N', state), failures, status) for _, _, key, state, failures, status, *_ in rows) == [
        (rejected, 'dead-lettered', '1', '422'), ('order-1', 'next attempt in N', '3', '500'), ('order-2', 'parked', '3', '500')]
    browser.screenshot(tmp_path / 'page.png')
    assert admin.ask('/failures').json()[0].keys() == {'time', 'route', 'key', 'status', 'what', 'error'}

    def run_shown(subcommand):
        command = re.search(f'^celadon (bridge {subcommand} .*)', browser.text(), re.MULTILINE)[1].replace('CONFIG', bridge.config_path)
        return subprocess.run(['bash', '-c', f'{program()} {command}'], capture_output=True, text=True, check=True, timeout=PATIENCE_S).stdout

    assert '$(false)' in run_shown('dead-letters list')
    api.respond = lambda request: 200
    run_shown('replay')
    admin.wait_for('/failed-events', lambda response: any(event['state'] == 'ok' for event in response.json()))
    browser.open(f'{admin.address}/')
    assert 'celadon bridge replay' not in browser.wait_for('delivered')
    assert browser.complaints() == []


def test_the_time_between_probes_of_a_quiet_route_grows_with_the_backoff(tmp_path, api, start_bridge):
    bus = FileBus(tmp_path / 'bus.db')
    api.respond = lambda request: 500
    admin = Admin(start_bridge(bridge_config(bus.url(), route(api.url, max_attempts=None, breaker=None, backoff=None),
                                             admin={'listen': '127.0.0.1:0'})).ready())
    bus.publish(notification())
    admin.wait_for('/routes/instances', lambda response: any(
        (limit['name'], limit['key']) == ('probe', 'backoff') and limit['value'] > 0.5 for limit in response.json()['limits']))


@pytest.mark.long
def test_every_view_shows_the_limits_of_a_route_and_its_keys_in_trouble(tmp_path, api, start_bridge, browser):
    bus = FileBus(tmp_path / 'bus.db')
    api.respond = lambda request: 500 if request.path == '/tenants' else 200
    tenants = route(f'{api.url}/tenants', 'tenants', pool='tenants', isolation_key='{json:/payload/shop}', max_attempts=None, breaker=None, backoff=None)
    down = route('http://127.0.0.1:1/', 'down', pool='down', max_attempts=None, breaker={'open': '10m', 'cap': '10m'})
    admin = Admin(start_bridge(bridge_config(bus.url(), tenants, down, admin={'listen': '127.0.0.1:0'}), services=False).ready())
    assert admin.route('down')['limits'] == [] and 'keys_in_trouble' not in admin.route('down')
    bus.publish(*(notification(number, payload={'shop': f'{HOSTILE}\x1b[2J'}) for number in range(20)))

    probe = {'name': 'probe', 'value': 600, 'unit': 'seconds between probes', 'cause': 'the circuit breaker is open', 'key': 'breaker.open'}
    admin.wait_for('/routes/down', lambda answer: probe in answer.json()['limits'])
    shown = admin.wait_for('/routes/tenants', lambda answer: answer.json()['keys_in_trouble']).json()
    assert [(key['key'], key['status']) for key in shown['keys_in_trouble']] == [(f'{HOSTILE}\x1b[2J', 500)]
    admin.wait_for_note('tenants whose events are delayed: 1;')
    metrics = admin.metrics()
    assert value(metrics, 'self_limit', route='down', limit='probe', unit=probe['unit'], cause=probe['cause'], key='breaker.open') == 600
    assert value(metrics, 'keys_in_trouble', route='tenants') == shown['keys_in_trouble_count'] == 1 and 'onerror' not in str(metrics)

    limit = '600 seconds between probes: the circuit breaker is open (setting: breaker.open)'
    top = run_program('top', '--admin', admin.address.removeprefix('http://')).stdout
    assert f'down: checking whether the API has recovered, {limit}' in top
    assert f'tenants: isolation keys in trouble (1): "{HOSTILE} [2J"' in top and '\x1b' not in top
    browser.open(f'{admin.address}/')
    browser.wait_for(f'Checking whether the API has recovered, {limit}', f'Isolation keys in trouble (1): "{HOSTILE}')
    assert browser.run('return document.title') == TITLE


@pytest.mark.long
def test_both_views_show_dropped_and_refused_requests_a_failing_route_and_keys_in_reading_order(tmp_path, api, ask, browser):
    api.respond = lambda request: 500
    hooks = {'name': 'hooks', 'from': {'http': {'path': '/hooks', 'split': True}}, 'match': ['json:/key exists'], 'on_unmatched': 'ack',
             'to': {'queue': 'q', 'properties': {'message_id': '{json:/key}'}}}
    ledger = {'name': 'ledger', 'from': {'queue': 'q'}, 'to': {'url': api.url}, 'order': 'key', 'order_key': '{json:/key}', 'on_block': 'wait',
              'order_block_max': '100ms'}
    shop = {'name': 'shop', 'from': {'binding': {'exchange': 'amq.topic', 'queue': 'shop'}}, 'to': {'url': api.url}}
    bus = FileBus(tmp_path / 'bus.db')
    bridge, client = ask(bus.url(), hooks, ledger, shop, admin={'listen': '127.0.0.1:0'})
    admin = Admin(bridge.ready())
    browser.resize(1280)
    browser.open(f'{admin.address}/')
    browser.wait_for('hooks')
    bus.publish(b'{}', exchange='amq.topic', key='a')
    assert [client.send('/hooks', body)[0] for body in ('[{}, {}]', '[{}]', '{}')] == [202, 202, 400]
    admin.wait_for('/routes/shop', lambda response: response.json()['failing'])
    browser.wait_for('failing', 'UTC: HTTP 400: the body is not a JSON array')
    cells = browser.run("return [...[...document.querySelectorAll('#routes tr')].find(row => row.innerText.includes('/hooks')).cells].map(c => c.innerText)")
    assert float(cells[3]) > 0 and (cells[4], cells[-1]) == ('0.0', '3')

    assert client.send('/hooks', json.dumps([{}, {'key': 'a\u202eb'}]))[0] == 202
    shown = browser.wait_for('order_key=a\\u202eb', "skip CONFIG --route ledger 'a'$'\\xe2''")
    top = run_program('top', '--admin', admin.address.removeprefix('http://')).stdout
    assert re.search(r'^shop +failing ', top, re.MULTILINE) and re.search(r'^hooks +1 +0 +0 +4$', top, re.MULTILINE)
    assert re.search(r'^hooks: latest refusal at .*Z: HTTP 400: the body is not a JSON array$', top, re.MULTILINE)
    assert 'skip CONFIG' in top and '\u202e' not in top + shown
    assert admin.route('hooks').items() >= {'delivered': 3, 'dropped': 2, 'unmatched': 4}.items() and admin.route('shop')['state'] == 'runs'
    browser.screenshot(tmp_path / 'page.png')


@pytest.mark.long
def test_in_a_window_of_1280_pixels_no_table_is_cut_off_and_a_time_takes_one_line(tmp_path, start_bridge, browser):
    bus = FileBus(tmp_path / 'bus.db')
    names = 'orders', 'instances-of-the-first-region'
    bridge = start_bridge(bridge_config(bus.url(), *(route('http://127.0.0.1:1/a/path', name, pool=f'events-of-{name}', max_attempts=1) for name in names),
                                        admin={'listen': '127.0.0.1:0'}), services=False).ready()
    bus.publish(notification(message_id='6a0c1b0e-0001-4000-8000-000000000000'))
    browser.resize(1280)
    browser.open(f'{Admin(bridge).address}/')
    browser.wait_for('celadon.dead.instances', '6a0c1b0e', 'Failed to connect')
    assert browser.run("return [...document.querySelectorAll('section')].filter(section => section.scrollWidth > section.clientWidth).length") == 0
    assert browser.run(SPLIT_WORDS) == []
    assert browser.run("""const lines = document.createRange()
                          lines.selectNodeContents(document.querySelector('#failures td'))
                          return lines.getClientRects().length""") == 1
    assert bridge.drain() == 0


@pytest.mark.long
def test_it_looks_as_the_readme_shows_it(tmp_path, api, start_bridge, browser):
    """Its picture is docs/page.png if CELADON_PICTURE names that file. Then there are more events, so that the curves have a shape."""
    picture = os.environ.get('CELADON_PICTURE')
    api.respond = lambda request: 500 if request.key == 'invoice-180' else 200
    port = process.free_port()
    bridge = start_bridge(json.dumps({
        'transport': f'bus://{tmp_path}/bus.db?synchronous=normal', 'http': {'listen': f'127.0.0.1:{port}'}, 'admin': {'listen': '127.0.0.1:0'},
        'routes': [{'name': 'orders', 'from': {'http': '/orders'}, 'to': {'queue': 'orders'}},
                   {'name': 'shop', 'from': {'queue': 'orders'}, 'to': {'url': f'{api.url}/shop'}},
                   {'name': 'invoices', 'from': {'http': '/invoices'}, 'to': {'queue': 'invoices'}},
                   {'name': 'billing', 'from': {'queue': 'invoices'}, 'to': {'url': f'{api.url}/billing'}, 'order': 'key',
                    'order_key': 'account-{json:/account}', 'on_block': 'wait', 'order_block_max': '1s'}]}), services=False).ready()
    browser.resize(1280, 750)
    browser.open(f'{Admin(bridge).address}/')
    for number in range(30000 if picture else 200):
        time.sleep(0.003 if picture else 0)  # the curves show two minutes
        for path in 'orders', 'invoices':
            request = urllib.request.Request(f'http://127.0.0.1:{port}/{path}', json.dumps({'account': number % 1000}).encode(),
                                             {'Content-Type': 'application/json', 'Idempotency-Key': f'{path[:-1]}-{number}'})
            with urllib.request.urlopen(request) as answer:
                assert answer.status == 202
    browser.wait_for('orders', 'shop', 'celadon bridge skip', 'Total since start')
    browser.screenshot(pathlib.Path(picture or tmp_path / 'page.png'))
    assert browser.complaints() == []
    assert bridge.drain() == 0


@pytest.mark.long
def test_those_who_need_attention_come_first_among_many(tmp_path, start_bridge, browser):
    source = {'exchange': 'events', 'declare_exchange': True}
    routes = [route('http://127.0.0.1:1/', f'customer-{number:03}', match=None, dead_letter={'queue': 'dead'},
                    **{'from': {'binding': {**source, 'keys': [f'c{number}'], 'queue': f'c{number}'}}}) for number in range(60)]
    bridge = start_bridge(bridge_config(FileBus(tmp_path / 'bus.db').url(), *routes, admin={'listen': '127.0.0.1:0'}), services=False).ready()
    admin = Admin(bridge)
    browser.open(f'{admin.address}/')
    FileBus(tmp_path / 'bus.db').publish(b'{}', exchange='', key='dead')
    poll(lambda: re.search(r'dead_letter\t1\t.*Latest failures.*\nc0\tsource', browser.text(), re.DOTALL), 'the failures before the empty queues')
    browser.wait_for('50 of 60', 'customer-049')
    admin.post('/routes/customer-059/pause')
    assert 'customer-049' not in browser.wait_for('customer-059', 'paused: 1')
    with Terminal([program(), 'top', '--admin', admin.address[len('http://'):]]) as terminal:
        terminal.wait_for('^26 of 60 routes, paused: 1, runs: 59')
        terminal.wait_for('^customer-059 +paused')

    browser.run("""document.getElementById('name').value = 'R-01'; document.getElementById('choice').dispatchEvent(new Event('input'))""")
    assert 'customer-020' not in browser.wait_for('all: 10', 'customer-010', 'customer-019')
    assert browser.complaints() == []
    assert bridge.drain() == 0


def top_of(bridge, *flags):
    return run_program('top', '--admin', Admin(bridge).address.removeprefix('http://'), *flags).stdout


def open_page(browser, bridge, *texts):
    browser.resize(1280)
    browser.open(f'{Admin(bridge).address}/')
    return browser.wait_for(*texts)


def read_states(browser, *names):
    return [read_row(browser, name)['State'] for name in names]


def assert_fits(browser, picture):
    """On a desktop and on a phone. Leaves a screenshot of each."""
    count_cut_off = "return [...document.querySelectorAll('html, section')].filter(node => node.scrollWidth > node.clientWidth).length"
    browser.screenshot(picture.with_suffix('.1280.png'))
    assert browser.run(count_cut_off) == 0
    with browser.as_phone():
        browser.screenshot(picture.with_suffix('.390.png'))
        assert browser.run(count_cut_off) == 0


def yearly(name, url, **settings):
    return {'name': name, 'from': {'schedule': '0 0 1 1 *', 'timezone': 'Asia/Tokyo'}, 'to': {'url': f'{url}/{name}'}, **settings}


def make_due(bus, name, years=1):
    tokyo = datetime.timezone(datetime.timedelta(hours=9))
    rewind_schedule(bus, f'celadon.schedule.{name}', datetime.datetime(datetime.datetime.now(tokyo).year - years, 7, 1).timestamp())


def test_each_schedule_shows_its_last_slot_after_a_restart_and_after_a_takeover(tmp_path, bus, api, start_bridge, browser):
    api.respond = lambda request: (422, {'body': HOSTILE}) if request.path == '/fails' else 200
    names = 'succeeds', 'fails', 'new'
    config = bridge_config(bus.url(), *(yearly(name, api.url) for name in names), admin=ADMIN)
    first = start_bridge(config).ready()
    make_due(bus, 'succeeds', years=3)
    make_due(bus, 'fails')
    api.answered.wait_for(2)
    assert first.drain() == 0

    def assert_last_slots(bridge):
        shown = open_page(browser, bridge, '-01-01 00:00:00 +09:00, which also stood for 2 skipped slots: delivered',
                          f'-01-01 00:00:00 +09:00: dead-lettered (HTTP 422: {HOSTILE})', 'No finished slot is recorded')
        assert len(re.findall(r'Next slot \d+-01-01 00:00:00 \+09:00\n', shown)) == 3
        assert read_states(browser, *names) == ['runs', 'failing', 'runs']

    second = start_bridge(config).ready()
    assert_last_slots(second)
    assert_fits(browser, tmp_path / 'active')
    top = top_of(second)
    assert re.search(r'^succeeds +\S+\+09:00 +2 +ok\nfails +\S+ +0 +dead\nnew +none recorded', top, re.MULTILINE)
    assert f'fails: the last slot failed: HTTP 422: {HOSTILE}' in top

    standby = start_bridge(config).ready()
    shown = open_page(browser, standby, 'Standby: the active bridge')
    assert 'No finished slot' not in shown and 'Next slot' not in shown and 'LAST SLOT' not in top_of(standby)
    assert read_row(browser, 'fails')['Waiting'] == '0+'
    assert read_states(browser, *names) == ['standby'] * 3
    assert_fits(browser, tmp_path / 'standby')
    second.kill()
    assert_last_slots(standby)
    assert len(api.requests) == 2 and browser.complaints() == []


def test_a_schedule_without_its_broker_claims_no_role_and_no_next_slot(tmp_path, bus, api, start_bridge, browser):
    with AmqpProxy(bus.broker.port) as proxy:
        config = bridge_config(bus.url(port=proxy.port), yearly('digest', api.url), admin=ADMIN)
        connected = start_bridge(config, services=False)
        connected.wait_log('SCHEDULE-ACTIVE')
    for number, bridge in enumerate((connected, start_bridge(config, services=False))):
        shown = open_page(browser, bridge, 'not connected', 'schedule 0 0 1 1 * Asia/Tokyo', 'The last and the next slot are unknown')
        assert 'Next slot' not in shown and 'Standby' not in shown and read_states(browser, 'digest') == ['waits']
        assert re.search(r'^digest +0 0 1 1 \* Asia/Tokyo +no +\? ', top_of(bridge), re.MULTILINE)
        assert_fits(browser, tmp_path / f'down{number}')


def test_a_paused_schedule_blames_no_request(tmp_path, api, start_bridge, browser):
    bus, clock = FileBus(tmp_path / 'bus.db'), WallClock()
    tick = {'name': 'tick', 'from': {'schedule': 'every 1s'}, 'to': {'url': api.url}}
    bridge = start_bridge(bridge_config(bus.url(), tick, yearly('off', api.url, paused=True), admin=ADMIN), environment=clock.environment).ready()
    admin = Admin(bridge)
    admin.post('/routes/tick/pause')
    admin.wait_for('/routes/tick', lambda response: response.json()['schedule']['overdue_seconds'] > 0)
    clock.jump(3600)
    shown = open_page(browser, bridge, ' min; slots wait while the route is paused', 'route off is paused')
    assert 'is overdue' not in shown + top_of(bridge) and 'Standby' not in shown and shown.count('Next slot') == 1
    assert shown.count('unknown until the route is resumed') == 1 and 'a paused route do not know the slots' in top_of(bridge)
    assert_fits(browser, tmp_path / 'paused')
    admin.post('/routes/tick/resume')
    browser.wait_for('Skipped since start: 3,')


def test_a_failing_slot_has_no_key_and_its_skip_ends_the_probes(tmp_path, api, start_bridge, browser):
    bus = FileBus(tmp_path / 'bus.db')
    api.respond = lambda request: 500
    digest = yearly('digest', api.url, on_block='wait', order_block_max='100ms', backoff={'base': '20ms'})
    bridge = start_bridge(bridge_config(bus.url(), digest, admin=ADMIN)).ready()
    make_due(bus, 'digest')
    open_page(browser, bridge, 'a slot has held up the schedule', 'dead-letter the slot', 'Checking whether the API has recovered')
    assert 'key' not in browser.run("return document.getElementById('remarks').innerText")
    assert_fits(browser, tmp_path / 'blocked')
    assert Admin(bridge).post('/routes/digest/skip', json.dumps({'id': api.requests.get(0).key})).status == 200
    shown = open_page(browser, bridge, ': dead-lettered (HTTP 500')
    assert 'hecking whether' not in shown + top_of(bridge)
    assert 'skipped by an operator' in shown and ': skipped; last error: HTTP 500' in top_of(bridge)
    assert_fits(browser, tmp_path / 'skipped')


def test_a_stop_shows_which_routes_drain_and_which_have_ended(tmp_path, api, ask, browser):
    gate = api.hold()
    inbound = [{'name': f'to-{name}', 'from': {'http': f'/{name}'}, 'to': {'queue': name}} for name in ('busy', 'idle')]
    outbound = [{'name': name, 'from': {'queue': name}, 'to': {'url': api.url}} for name in ('idle', 'busy')]
    bridge, client = ask(FileBus(tmp_path / 'bus.db').url(), *inbound, *outbound, yearly('digest', api.url), admin=ADMIN)
    assert client.send('/busy', '{}')[0] == 202
    api.requests.wait_for(1)
    open_page(browser, bridge, 'to-busy')
    bridge.terminate()
    expected = {'busy': 'draining', 'idle': 'stopped', 'digest': 'stopped', 'to-busy': 'stopped', 'to-idle': 'stopped'}
    poll(lambda: read_states(browser, *expected) == list(expected.values()), 'the states of the stop')
    assert sorted(re.findall(r'^(\S+) +(draining|stopped|runs|waits)', top_of(bridge), re.MULTILINE)) == sorted(expected.items())
    assert read_row(browser, 'idle')['Delivered'] == '' and read_row(browser, 'to-busy')['Delivered'] == '1'
    assert_fits(browser, tmp_path / 'stop')
    gate.answer(200)
    assert bridge.wait_exit() == 0


def test_a_failing_route_with_a_long_name_is_found_by_its_state_and_by_its_queue(tmp_path, api, start_bridge, browser):
    bus, name = FileBus(tmp_path / 'bus.db'), 'customer_invoices_of_the_western_region'
    api.respond = lambda request: (500, {'Content-Type': 'text/plain', 'body': '<customer_id> is required'})
    routes = [{'name': f'route{number}', 'from': {'binding': {'exchange': 'amq.topic', 'keys': [f'k{number}'], 'queue': f'queue{number}'}},
               'to': {'url': api.url}, 'backoff': {'schedule': ['1h']}} for number in range(11)]
    routes[7]['name'] = name
    bridge = start_bridge(bridge_config(bus.url(), *routes, admin=ADMIN), services=False).ready()
    bus.publish(b'{}', exchange='amq.topic', key='k7', properties={'message_id': '6a0c1b0e-0001-4000-8000-000000000000'})
    open_page(browser, bridge, 'failing: 1', 'runs: 10', 'Latest error: HTTP 500: <customer_id> is required')
    assert_fits(browser, tmp_path / 'failing')

    def choose(state, search, expected):
        browser.run("""[document.getElementById('states').value, document.getElementById('name').value] = arguments
                       document.getElementById('choice').dispatchEvent(new Event('input'))""", state, search)
        script = "return [...document.querySelectorAll('#routes td[data-head=Route]')].map(cell => cell.innerText.split('\\n')[0])"
        poll(lambda: browser.run(script) == expected, f'the routes {expected}')

    choose('failing', '', [name])
    choose('', 'queue3', ['route3'])
    choose('runs', 'queue7', [])
    assert_fits(browser, tmp_path / 'none')
    assert re.findall(r'^(\S+) +(?:failing|runs) ', top_of(bridge, '--state', 'failing'), re.MULTILINE) == [name]
    assert Admin(bridge).route(name).items() >= {'state': 'runs', 'breaker': {'state': 'closed'}}.items()
    assert len(Admin(bridge).ask('/routes?state=runs').json()) == 11


def test_each_of_six_blocked_keys_has_a_command_and_a_standby_says_that_it_waits(tmp_path, bus, api, start_bridge, browser):
    api.respond = lambda request: 500 if request.key.startswith('bad') else 200
    routes = queue_routes(bus, api.url, 'ledger', order='key', order_key='{json:/account}', on_block='wait', order_block_max='100ms', breaker='off',
                          backoff={'base': '20ms', 'cap': '100ms'})
    active, standby = (start_bridge(bridge_config(bus.url(), *routes, admin=ADMIN), services=False).ready() for _ in range(2))
    keys, numbers = [f'bad-{number}' for number in range(6)], itertools.count()

    def send(key):
        bus.publish(json.dumps({'account': key}).encode(), exchange='', key='ledger', properties={'message_id': key})

    def skippable(text):
        return sorted(re.findall(r'skip CONFIG --route ledger (\S+)', text))

    def has_each_command():
        send(f'good-{next(numbers)}')  # only a failure between successes makes an event suspect
        return skippable(browser.text()) == skippable(top_of(active)) == keys

    for key in keys:
        send(key)
    open_page(browser, active, 'blocked')
    poll(has_each_command, 'a command for each key')
    assert_fits(browser, tmp_path / 'blocked')
    assert top_of(active, '--route', 'other').count('(CONFIG is your YAML file)') == 3

    open_page(browser, standby, 'Standby: this bridge waits for its turn', '\nready\n')
    assert read_row(browser, 'ledger').items() >= {'State': 'standby', 'Waiting': '0+'}.items()
    assert re.search(r'^ledger +standby ', top_of(standby), re.MULTILINE)
    assert_fits(browser, tmp_path / 'standby')


def test_blocked_keys_behind_a_closed_breaker_wait_for_a_shared_probe(tmp_path, api, start_bridge, browser):
    bus = FileBus(tmp_path / 'bus.db')
    api.respond = lambda request: 500
    for account in range(3):
        bus.publish(json.dumps({'account': account}).encode(), exchange='', key='ledger', properties={'message_id': f'pay-{account}'})
    ledger = {'name': 'ledger', 'from': {'queue': 'ledger'}, 'to': {'url': api.url}, 'order': 'key', 'order_key': '{json:/account}',
              'breaker': {'failures': 1000}, 'backoff': {'base': '20ms', 'cap': '20ms'}}
    bridge = start_bridge(bridge_config(bus.url(), ledger, admin=ADMIN), services=False).ready()
    Admin(bridge).wait_for('/routes/ledger', lambda response: response.json()['breaker']['state'] == 'closed' and any(
        (limit['name'], limit['key']) == ('probe', 'breaker') for limit in response.json()['limits']))
    assert 'breaker.open' not in open_page(browser, bridge, 'waits for a probe, which other failing events share')


def test_the_headline_counts_unnamed_warnings_and_the_search_matches_paths_and_schedules(tmp_path, api, ask, browser):
    inbound = {'name': 'reminders', 'from': {'http': '/later'}, 'to': {'queue': 'due'}}
    bridge, _ = ask(FileBus(tmp_path / 'bus.db').url(), inbound, *(yearly(f'job{number}', api.url, paused=True) for number in range(6)), admin=ADMIN)
    open_page(browser, bridge.ready(), '3 more routes are paused', 'ready, with 6 warnings')
    assert 'ready, with 6 warnings' in top_of(bridge)
    assert [found['name'] for found in Admin(bridge).ask('/routes?search=*/later*').json()] == ['reminders']
    assert len(Admin(bridge).ask('/routes?search=0%200%201*').json()) == 6


def test_the_command_for_a_shared_dead_letter_queue_shows_all_its_causes_and_spares_a_strict_route(tmp_path, bus, api, start_bridge, browser):
    bodies = {'/shop': ('text/plain', '<customer_id> is required'), '/crm': ('text/plain', '<vat_id> is required'),
              '/ledger': ('text/html', '<h1>&lt;iban&gt; is required</h1>')}
    api.respond = lambda request: (422, dict(zip(('Content-Type', 'body'), bodies[request.path])))
    shared = queue_routes(bus, api.url, 'shop', 'crm', dead_letter={'queue': 'failed'})
    bus.bind_queue('ledger', keys=(), durable=True, arguments={'x-queue-type': 'quorum', 'x-single-active-consumer': True})
    strict = {'name': 'ledger', 'from': {'queue': 'ledger'}, 'to': {'url': f'{api.url}/ledger'}, 'strict': True, 'order': 'queue', 'delivery_limit': 'none'}
    bridge = start_bridge(bridge_config(bus.url(), *shared, strict, admin=ADMIN), services=False).ready()
    send_events(bus, 'shop', *'ab')
    send_events(bus, 'crm', *'cdefg')
    send_events(bus, 'ledger', 'h')
    bus.publish(b'{}', exchange='', key='celadon.dead.ledger')
    shown = open_page(browser, bridge, 'queue failed has 7 dead letters', 'HTTP 422: <vat_id> is required', 'HTTP 422: <iban> is required')
    assert_fits(browser, tmp_path / 'dead')
    words = shlex.split(re.search(r'for the causes: celadon (.*) \(CONFIG', shown)[1].replace('CONFIG', bridge.config_path))
    summary = run_program(*words).stdout
    assert '7 of 7 dead letters' in summary
    assert re.search(r'5 .*HTTP 422: <vat_id> is required\n +2 .*HTTP 422: <customer_id> is required', summary)
    assert run_program(*words[:-1], 'shop').returncode == 64
