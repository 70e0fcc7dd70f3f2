# SPDX-License-Identifier: Apache-2.0
"""Django's admin in Chromium: the layout on a phone and on a laptop, double clicks, and the README's picture."""
import os
from pathlib import Path

import pytest

from django_project import only_on
from parts import poll
from parts.browser import Browser

# The page, and each element of the content that scrolls sideways or leaves the screen. Django hides some headings in a box of 1 px.
FIND_OVERFLOWS = '''
    const width = document.documentElement.clientWidth;
    const scrolls = element => element.scrollWidth > element.clientWidth + 1 && /auto|scroll/.test(getComputedStyle(element).overflowX);
    const leaves = element => element.getBoundingClientRect().right > width + 1 && !element.closest('#changelist-filter li');
    const found = [...document.querySelectorAll('#content-start, #content-start *')].filter(element => scrolls(element) || leaves(element));
    return [width, document.documentElement.scrollWidth, found.map(element => element.outerHTML.slice(0, 100))]'''
MEASURE = 'return [...document.querySelectorAll(arguments[0])].map(element => element.getBoundingClientRect().toJSON())'
COUNT_BROKEN_DATES = "return [...document.querySelectorAll('time span')].filter(span => span.getClientRects().length > 1).length"


@pytest.fixture(scope='module')
def browser():
    with Browser() as browser:
        yield browser


def ask_to_cancel_all(browser):
    browser.run('''
        document.querySelector('#action-toggle').click();
        document.querySelector('[name=select_across]').value = 1;
        document.querySelector('[name=action]').value = 'cancel';
        document.querySelector('[name=index]').click()''')
    browser.wait_for('No, take me back')


@only_on('6.1', '5.2')
def test_no_page_scrolls_sideways(admin, browser, tmp_path):
    """The test leaves its screenshots in its folder."""
    admin.configure(SCHEDULES={'nightly-report': {'task': 'shop.tasks.report_sales', 'schedule': '0 3 * * *', 'timezone': 'America/New_York'},
                               'shop.tasks.synchronize_the_stock_of_all_warehouses': {'task': 'shop.tasks.fail', 'schedule': 'every 1h'}})
    failed = admin.check('''
        failed = enqueue_failure('ж' * 70, {'url': 'https://shop.example/' + 'orders/' * 40}, error='W' * 300 + ' 🍕', cause='the disk is read-only')
        create_invoice.enqueue(2058), send_receipt.enqueue(2059), delay(send_reminder, 2060)
        work()
        queues = operator.open(QUEUES)
        for fields, _ in queues.forms:
            queues.post(fields)
        work()
        operator.open(failed).press('Run again')
        work()
        results.select().filter(id=failed.id).update(task='shop.tasks.' + 'long_name_' * 8)
        echo.enqueue()
        let_pass(2 * 86400)
        print(failed.id)''')
    pages = {'list': 'record/', 'question': 'record/', 'task': f'record/{failed}/change/',
             'log': f'record/{failed}/history/', 'queues': 'overview/'}
    with admin.serve(browser) as address:
        for width, scheme in (390, 'light'), (1280, 'light'), (390, 'dark'), (1280, 'dark'), (800, 'light'):
            with browser.emulate(width, 1400, scheme):
                for name, path in pages.items():
                    browser.open(f'{address}/{path}')
                    if name == 'question':
                        ask_to_cancel_all(browser)
                    browser.screenshot(tmp_path / f'{name}-{width}-{scheme}.png')
                    assert browser.run(FIND_OVERFLOWS) == [width, width, []], name
                    assert browser.run(COUNT_BROKEN_DATES) == 0
                    assert all(box['width'] > 300 for box in browser.run(MEASURE, 'pre'))
                rows = browser.run(MEASURE, '#celadon-schedules tbody tr')
                assert len(rows) == 2 and all(row['height'] < 300 for row in rows)
                assert all(box['width'] for box in browser.run(MEASURE, '#celadon-schedules tbody :is(time, [type=submit], .celadon-badge)'))
    assert [line for line in browser.complaints() if 'favicon' not in line] == []


@only_on('6.1')
def test_a_double_click_runs_a_schedule_or_a_task_once(admin, browser):
    """The server holds the first response until the second request has arrived, as on a slow connection."""
    (admin.folder / 'slow.py').write_text('\n'.join([
        'import threading', 'both = threading.Barrier(2)', 'def middleware(respond):', '    def wait(request):',
        '        response = respond(request)', '        if request.method == "POST":', '            both.wait(60)', '        return response',
        '    return wait']))
    failed = admin.check('failed = create_invoice.enqueue(1); work(); print(failed.id)')
    with open(admin.folder / 'settings.py', 'a') as file:
        file.write('import sys\nMIDDLEWARE += ["slow.middleware"] * ("runserver" in sys.argv)\n')
    with admin.serve(browser) as address:
        for path, label, text in ('overview/', 'Run now', 'already enqueued'), (f'record/{failed}/change/', 'Run again', 'changed meanwhile'):
            browser.open(f'{address}/{path}')
            browser.run('const click = () => document.querySelector(arguments[0]).click(); setTimeout(click); setTimeout(click, 500)', f'[value="{label}"]')
            browser.wait_for(text)
    admin.check("work(); assert (count('report'), count('invoice 1')) == (1, 2)")


@only_on('6.1')
def test_the_list_looks_as_the_readme_shows_it(admin, browser, tmp_path):
    """The picture is docs/admin.png if CELADON_PICTURE names that file."""
    admin.configure(TIME_ZONE='UTC', SCHEDULES={})
    admin.check('''
        delay(send_reminder, 2051), send_receipt.enqueue(2057, language='de'), create_invoice.enqueue(2058)
        work()
        Path('prices.csv').touch()
        import_prices.enqueue('prices.csv'), create_invoice.enqueue(2059)''')
    with admin.serve(browser) as address, admin.spawn('celadon.django:workers'), browser.emulate(1100, 660, 'light'):
        poll(lambda: 'import' in (admin.folder / 'ledger').read_text(), 'the start')
        browser.run("localStorage.setItem('django.admin.navSidebarIsOpen', 'false')")
        browser.open(f'{address}/record/')
        assert browser.run("return [...document.querySelectorAll('.celadon-badge')].map(badge => badge.innerText)") == [
            'waiting', 'running', 'failed', 'successful', 'delayed']
        browser.screenshot(Path(os.environ.get('CELADON_PICTURE') or tmp_path / 'admin.png'))
