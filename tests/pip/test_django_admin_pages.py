# SPDX-License-Identifier: Apache-2.0
"""What the pages of Django's admin report, mask and find, on another site and in another language too."""
import re
import shutil

from django_project import only_on
from installing import ROOT

newest = only_on('6.1')


# --- Secrets

@newest
def test_the_admin_shows_no_secret_of_a_task(admin):
    """The case django-admin-shows-a-secret-of-a-task. Each secret contains "s3cr", or is 123456."""
    admin.check('''
        failed = enqueue_failure(error="cannot reach postgres://shop:s3cr-1@db/shop with {'api_key': 's3cr-2'}", cause="Login(token='s3cr-3')")
        named = echo.enqueue(tokens=['s3cr-4', 's3cr-5'], pin_secret=123456, secretary='front desk', tokenizer='bert')
        nested = echo.enqueue({'headers': {'Authorization': 'Basic s3cr-6'}}, '{"password": "s3cr-7"}', 'https://api.example/?key=s3cr-8')
        positional = reset_login.enqueue('user-17', 's3cr-9')
        cut = echo.enqueue('visible', 'amqp://shop:s3cr' + 'x' * 5000 + '@broker')
        work()
        for where in LIST, failed, named, nested, positional, cut:
            page = operator.open(where)
            assert '***' in page.text and 's3cr' not in page.html and ': 123456' not in page.text and '=123456' not in page.text
        assert '"secretary": "front desk", "tokenizer": "bert"' in operator.open(named).text
        assert '"user": "user-17", "new_password": "***"' in operator.open(positional).text
        assert 's3cr-1' not in failed.task.get_result(failed.id).errors[0].traceback
        assert operator.search('s3cr') == set()''')


@newest
def test_the_admin_masks_the_positional_arguments_of_a_renamed_task(admin):
    admin.check('''
        old = reset_login.enqueue('user-17', 's3cr-9')
        results.select().update(task='shop.tasks.former_name')
        for where in LIST, old:
            page = operator.open(where)
            assert '***' in page.text and 's3cr' not in page.html
        assert operator.search('s3cr') == set()''')


@newest
def test_no_search_filter_or_action_reveals_a_masked_value(admin):
    admin.check('''
        from django.contrib import admin
        admin.site.add_action(lambda *unused: None, 'export_all_columns')
        secret, visible = echo.enqueue('order-1', api_token='tok_01*'), echo.enqueue('order-2', note='tok_03')
        viewer = Operator('view')
        assert viewer.search('tok_01') == viewer.search('tok_02') == viewer.search('order-1 tok_0') == viewer.search('*') == set()
        assert viewer.search('tok_0') == ids(visible) and viewer.search('api_token') == ids(secret)
        for lookup in 'body__contains', 'body__regex', 'history__gt', 'result__contains', 'error', 'head__contains':
            assert viewer.open(**{lookup: 'tok_01'}).status == 400
        assert 'export_all_columns' not in operator.open().html''')


@newest
def test_the_admin_of_a_tenant_shows_no_tasks(admin):
    admin.check('''
        waiting = echo.enqueue()
        connection.schema_name = 'public'  # as django-tenants does for each request
        assert {operator.open(where).status for where in (LIST, QUEUES, waiting)} == {200}
        connection.schema_name = 'acme'
        assert {operator.open(where).status for where in (LIST, QUEUES, waiting, f'{LIST}{waiting.id}/history/')} == {403}
        assert 'celadon_records' not in operator.open('/admin/').html''')


# --- The search and the list

@newest
def test_the_search_finds_what_an_operator_can_read(admin):
    admin.check('''
        order, both, other = send_receipt.enqueue(2058), echo.enqueue('Müller', {'zip': 5601}), echo.enqueue('Müller', 'Щётка', 'a/b "c" 100%')
        failed = enqueue_failure(cause='the disk is read-only')
        work()
        assert operator.search('2058') == operator.search('RECEIPT') == operator.search(order.id) == operator.search(order.id[:8].upper()) == ids(order)
        assert operator.search('Müller 5601') == ids(both) and operator.search('MÜLLER') == ids(both, other)
        assert operator.search('щЁТКА') == operator.search('a/b "c" 100%') == ids(other)
        assert operator.search('disk read-only') == ids(failed)
        hidden = f'{timezone.now():%Y-%m}', str(int(results.find_record(failed.id).attempted_at)), 'enqueued_at', 'u00fc', 'M_ller', '😀'
        assert [operator.search(text) for text in hidden] == [set()] * len(hidden)
        assert operator.open(q='müller', queue='shop.mail').ids == []''')


@newest
def test_counts_and_searches_end_at_their_limits(admin):
    admin.check('''
        from celadon._django.records.pages import search, task_list
        oldest, *others = [echo.enqueue('pear', number) for number in range(6)]
        search.SEARCHED_MAX, search.BATCH_MAX = 5, 2
        assert operator.search('pear') == ids(*others) and operator.search(oldest.id) == ids(oldest)
        search.FOUND_MAX = 3
        assert operator.search('pear') == ids(*others[2:])
        assert 'end at' not in operator.open().text
        task_list.COUNTED_MAX = 4
        assert '4 tasks The count and the pages end at 4 tasks' in operator.open().text''')


@newest
def test_the_list_shows_any_arguments_and_errors_as_they_are(admin):
    admin.check(r'''
        deep = []
        for _ in range(100):
            deep = [deep]
        odd = [echo.enqueue('ж' * 70), echo.enqueue({'a': 1, 'kwargs': {}, 'enqueued_at': 2}, b=3), echo.enqueue(5601, {'page': [1, '"]' * 9000]}),
               echo.enqueue('x' * 9000), echo.enqueue(deep), echo.enqueue('\0'), enqueue_failure(error='no 🍕 left')]
        work()
        text = operator.open().text
        for line in '"' + 'ж' * 70 + '"', '{"a": 1, "kwargs": {}, "enqueued_at": 2}, b=3', '5601, {"page": [1]}, …', "RuntimeError('no 🍕 left')":
            assert line in text, line
        assert {operator.open(result).status for result in odd} == {200}''')


# --- Reports

@newest
def test_a_dismissed_task_keeps_its_failure_its_end_and_its_duration(admin):
    admin.check('''
        import re
        failed, waiting = create_invoice.enqueue(1), delay(send_reminder, 2)
        work()
        let_pass(3600)
        page = operator.open(failed)
        facts = re.search('Last error .* Finished .* Last attempt took [0-9.]+ s', page.text)[0]
        page = page.press('Dismiss')
        assert page.messages == ['Dismissed 1 task.']
        assert 'State dismissed' in page.text and facts in page.text and 'The failure was dismissed.' in page.text
        page = operator.open(waiting).press('Cancel the task')
        assert page.messages == ['Cancelled 1 task.'] and 'The task was cancelled.' in page.text
        assert operator.open().act('cancel', failed).messages == ['Skipped 1 task in the state “dismissed”.']''')


@newest
def test_the_attempts_have_an_entry_for_a_lost_worker(admin):
    admin.check('''
        Path('prices.csv').touch()
        long = import_prices.enqueue('prices.csv')
        with worker():
            wait_until(lambda: count('import prices.csv'))
            assert 'was lost' not in operator.open(long).text
        let_pass(60)
        page = operator.open(long)
        assert 'State waiting' in page.text and 'The worker was lost' in page.text''')


@newest
def test_a_schedule_is_overdue_while_no_worker_runs(admin):
    admin.configure(SCHEDULES={'stock': {'task': 'shop.tasks.report_sales', 'schedule': 'every 1s'}})
    admin.check('''
        from celadon._django.records.pages import formatting
        assert 'no run yet' in operator.open(QUEUES).text
        with worker() as process:
            wait_until(lambda: count('report'))
            assert 'overdue' not in operator.open(QUEUES).text
            process.terminate()
            process.wait()
        let_pass(3600)
        last = results.select().latest('enqueued_at')
        results.select().filter(id=last.id).update(attempted_at=last.enqueued_at + 600)
        page = operator.open(QUEUES)
        assert 'Check that a worker runs' in page.text and 'stock no worker' in page.text and 'shop.mail no worker' not in page.text
        start, slot = formatting.show_time(last.enqueued_at + 600), formatting.show_time(last.enqueued_at + 1)
        assert page.html.index(start) < page.html.index(slot) < page.html.index('>overdue<')
        assert formatting.show_time(last.enqueued_at) not in page.html
        page.press('Run now')
        assert 'stock no worker' in operator.open(QUEUES).text''')


@newest
def test_a_changed_expression_is_not_overdue_before_its_first_slot(admin):
    """The test moves the last run of "0 * * * *" to a slot of that expression, and to a slot of an earlier expression."""
    admin.configure(SCHEDULES={'stock': {'task': 'shop.tasks.report_sales', 'schedule': '0 * * * *', 'timezone': 'UTC'}})
    admin.check('''
        operator.open(QUEUES).press('Run now')
        hour = time.time() // 3600 * 3600 - 3 * 3600
        for slot, is_overdue in (hour, True), (hour + 1800, False), (hour + 1800.5, True):  # the last is an operator's run
            results.select().update(status='SUCCESSFUL', enqueued_at=slot, attempted_at=slot, due_at=slot)
            text = operator.open(QUEUES).text
            assert ('overdue' in text) == ('no worker' in text) == is_overdue''')


@newest
def test_a_queue_lacks_a_worker_only_if_its_overdue_tasks_do_not_start(admin):
    admin.check('''
        Path('prices.csv').touch()
        delay(send_reminder, 1)
        long, behind = import_prices.enqueue('prices.csv'), echo.enqueue()
        assert 'no worker' not in operator.open(QUEUES).text
        let_pass(60)
        text = operator.open(QUEUES).text
        assert 'shop.default no worker 2 waiting' in text and 'nightly-report no worker' in text and 'shop.mail 1 delayed' in text
        with worker():
            wait_until(lambda: count('import prices.csv'))
            results.select().filter(id=long.id).update(attempted_at=time.time() - 600)
            assert 'shop.default 1 waiting 1 running' in operator.open(QUEUES).text
        results.select().filter(id=long.id).update(status='SUCCESSFUL', attempted_at=time.time())  # between two tasks of a backlog
        assert 'no worker' not in operator.open(QUEUES).text''')


@newest
def test_the_pages_show_a_time_outside_the_calendar(admin):
    """Another publisher has sent the zero time of Go, which is before the year 1 in America."""
    admin.configure(TIME_ZONE='America/Chicago')
    admin.check('''
        odd = echo.enqueue()
        results.select().update(enqueued_at=datetime.datetime.fromisoformat('0001-01-01T00:00:00+00:00').timestamp())
        assert '-62135596800' in operator.open().text and '-62135596800' in operator.open(odd).text''')


@newest
def test_each_time_names_its_zone(admin):
    script = '''
        import re
        waiting = echo.enqueue()
        assert re.search(r'0 3 1 1 [*] America/New_York .* \\d{4}-01-01 09:00:00 CET', operator.open(QUEUES).text)
        for where in LIST, QUEUES, waiting:
            assert set(re.findall(r'\\d\\d:\\d\\d:\\d\\d (\\w*)', operator.open(where).text)) in ({'CET'}, {'CEST'}, {'CET', 'CEST'})'''
    for has_zones in True, False:
        admin.configure(USE_TZ=has_zones)
        admin.check(script)


# --- Other sites and languages

def test_the_pages_work_on_another_site(admin):
    (admin.folder / 'urls.py').write_text('\n'.join([
        'from django.contrib import admin', 'from django.urls import path', 'import celadon.django',
        'site = admin.AdminSite("operations")', 'celadon.django.register_admin(site)', 'celadon.django.register_admin(admin.site)',
        'urlpatterns = [path("admin/", admin.site.urls), path("operations/", site.urls)]']))
    admin.check('''
        waiting = echo.enqueue()
        listing = operator.open('/operations/celadon_records/record/')
        question = listing.act('cancel')
        own_page = operator.open(f'{listing.url}{waiting.id}/change/')
        queues = operator.open('/operations/celadon_records/overview/')
        for page in listing, question, own_page, queues, question.confirm(), queues.press('Run now'):
            assert page.status == 200 and page.url.startswith('/operations/') and '"/admin/' not in page.html
        assert state(waiting) == 'cancelled' ''')


@newest
def test_a_project_translates_each_text(admin):
    """As the manual says. Each translation is the English text between « and »."""
    shutil.copytree(ROOT / 'python/celadon', admin.folder / 'celadon-texts')
    (admin.folder / 'locale').mkdir()
    admin.configure(LANGUAGE_CODE='de', LOCALE_PATHS=['locale'])
    admin.manage('makemessages', '--locale', 'de', '--no-wrap')
    catalog = admin.folder / 'locale/de/LC_MESSAGES/django.po'
    text = re.sub(r'msgid "(.+)"\nmsgstr ""', r'msgid "\1"\nmsgstr "«\1»"', catalog.read_text())
    catalog.write_text(re.sub(r'msgid_plural "(.+)"\n.*\n.*', r'msgid_plural "\1"\nmsgstr[0] "«\1»"\nmsgstr[1] "«\1»"', text))
    admin.manage('compilemessages')
    admin.manage('makemigrations', '--check', '--dry-run')
    admin.check(r'''
        import re
        failed, done, delayed = create_invoice.enqueue(1), send_receipt.enqueue(2), delay(send_reminder, 3)
        work()
        question = operator.open().act('cancel')
        pages = [question, operator.open(QUEUES), operator.open(done), operator.open(delayed), operator.open(failed).press('«Dismiss»')]
        assert question.confirm().messages == ['«Cancelled 1 tasks.»']
        for page in pages:
            text = re.sub(r'Traceback.*503|ConnectionError\(.*?\)|[0-9a-f-]{36}', '', page.text)
            while '«' in text:
                text = re.sub('«[^«»]*»', '', text)
            words = set(re.findall(r'[A-Za-z][\w./-]+', text)) - {'CET', 'CEST', 'null', 'nightly-report', 'America/New_York', 'builtins.ConnectionError'}
            assert not [word for word in words if not word.startswith('shop.')], words
        listing = operator.open().text
        assert all(f'«{text}»' in listing for text in ('Tasks', 'State', 'dismissed', 'queue', 'Dismiss failed tasks', 'tasks'))''')
