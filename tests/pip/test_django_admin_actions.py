# SPDX-License-Identifier: Apache-2.0
"""Each action of Django's admin applies only to what its page has shown. A ledger counts the starts in a real worker."""
import pytest

from database_servers import mariadb
from django_project import only_on

newest = only_on('6.1')


def test_only_a_permitted_user_sees_and_repairs_a_failed_task(admin):
    admin.check('''
        MARKUP = '<img src=x onerror=alert(1)>'
        invoice, marked = create_invoice.enqueue(1), enqueue_failure(MARKUP, error=MARKUP)
        work()
        viewer, stranger = Operator('view'), Operator('none')
        for where in LIST, marked:
            page = viewer.open(where)
            assert MARKUP in page.text and MARKUP not in page.html
        assert [stranger.open(where).status for where in (LIST, QUEUES, invoice)] == [403] * 3
        assert viewer.open(invoice).buttons == viewer.open(QUEUES).buttons == []
        assert [viewer.open(invoice).press_missing(name).status for name in ('run', 'dismiss', 'cancel')] == [403] * 3
        assert viewer.open(invoice).post({'run': ''}).status == 403  # without the CSRF token
        for action in 'run_again', 'dismiss':
            viewer.open().act(action, invoice)
        assert Operator('view', 'run').open(invoice).buttons == ['Run again'] and Operator('view', 'cancel').open(invoice).buttons == ['Dismiss']
        assert operator.open(f'{LIST}{invoice.id}/delete/').status == operator.open(f'{LIST}add/').status == 403
        assert state(invoice) == 'failed'

        Path('repaired').touch()
        assert operator.open(invoice).press('Run again').messages == ['Enqueued 1 task.']
        work()
        assert (state(invoice), count('invoice 1')) == ('successful', 2)
        assert '"invoice": "R-1"' in viewer.open(invoice).text and operator.open(invoice).buttons == []
        assert 'admin Enqueued again.' in viewer.open(f'{LIST}{invoice.id}/history/').text''')


@newest
def test_the_admin_repeats_no_finished_task(admin):
    """The case django-admin-repeats-finished-tasks. The second click comes after the task has failed again."""
    admin.check('''
        failed, done, delayed, cancelled = create_invoice.enqueue(1), send_receipt.enqueue(2), delay(send_reminder, 3), send_reminder.enqueue(4)
        operator.open(cancelled).press('Cancel the task')
        work()
        page, own_page = operator.open(), operator.open(failed)
        assert sorted(page.act('run_again', failed, done, delayed, cancelled).messages) == [
            'Enqueued 1 task.', *(f'Skipped 1 task in the state “{name}”.' for name in ('cancelled', 'delayed', 'successful'))]
        work()
        assert page.act('run_again', failed).messages == ['Skipped 1 task that has changed meanwhile.']
        assert own_page.press('Run again').messages == ['The task has changed meanwhile.']
        work()
        assert [count(line) for line in ('invoice 1', 'receipt 2', 'reminder 3', 'reminder 4')] == [2, 1, 0, 0]''')


@newest
def test_an_old_page_does_not_dismiss_or_cancel_the_run_of_another_operator(admin):
    admin.check('''
        first, second = create_invoice.enqueue(1), create_invoice.enqueue(2)
        work()
        own_page, listing = operator.open(first), operator.open()
        Operator(name='other').open().act('run_again', first, second)
        for _ in 'waiting', 'failed again':
            before = state(first)
            assert own_page.press('Dismiss').messages == ['The task has changed meanwhile.']
            for action in 'dismiss', 'cancel':
                assert listing.act(action, first, second).messages == ['Skipped 2 tasks that have changed meanwhile.']
            assert state(first) == state(second) == before
            work()
        assert (count('invoice 1'), state(first)) == (2, 'failed')''')


@newest
def test_cancel_stops_a_task_that_has_started_meanwhile_but_hides_no_new_failure(admin):
    admin.check('''
        Path('prices.csv').touch()
        failing, long = create_invoice.enqueue(1), import_prices.enqueue('prices.csv')
        own_page, listing = operator.open(failing), operator.open(state='waiting')
        with worker():
            wait_until(lambda: count('import prices.csv'))
            assert own_page.press('Cancel the task').messages == ['The task has changed meanwhile.']
            done, running, skipped = listing.act('cancel', failing, long).messages
            assert (done, skipped) == ('Cancelled 1 task.', 'Skipped 1 task that has changed meanwhile.') and running.startswith('1 task is running')
            wait_until(lambda: state(long) == 'cancelled')
        assert state(failing) == 'failed' ''')


@newest
@pytest.mark.parametrize('action, after', [('cancel', 'cancelled'), ('dismiss', 'dismissed'), ('run_again', 'waiting')])
def test_an_action_on_all_tasks_takes_only_those_of_its_question(admin, action, after):
    admin.configure(USE_THOUSAND_SEPARATOR=True)
    admin.check(f'''
        def add(orders):
            added = [create_invoice.enqueue(order) for order in orders]
            {'pass' if action == 'cancel' else 'work()'}
            return added

        send_receipt.enqueue(0)
        work()
        assert operator.open().act({action!r}).messages[0].startswith('No selected task is in a state for this action')
        named = add(range(52))
        question = operator.open().act({action!r})
        assert ' 52 tasks' in question.text and 'shop.tasks.create_invoice 52' in question.text
        late, = add([99])
        before = state(late)
        assert question.confirm().messages[0].endswith(' 52 tasks.')
        assert set(map(state, named)) == {{{after!r}}} and state(late) == before
        assert question.confirm().messages == ['Skipped 52 tasks that have changed meanwhile.']''')


@newest
def test_a_question_names_the_oldest_tasks_if_more_match(admin):
    admin.check('''
        import dataclasses
        from celadon._django.records.pages import actions
        actions.CANCEL = dataclasses.replace(actions.CANCEL, tasks_max=3, batch_max=2)
        waiting = [echo.enqueue() for _ in range(4)]
        question = operator.open().act('cancel')
        assert 'Cancel 3 tasks?' in question.text and 'only the oldest' in question.text
        assert question.confirm().messages == ['Cancelled 3 tasks.']
        assert list(map(state, waiting)) == ['cancelled'] * 3 + ['waiting']''')


@newest
def test_run_now_is_for_a_delayed_task_but_not_for_a_waiting_task(admin):
    admin.check('''
        first, second, delayed = send_receipt.enqueue(1), send_receipt.enqueue(2), delay(send_reminder, 3)
        page = operator.open(first)
        assert page.buttons == ['Cancel the task']
        assert page.press_missing('run').messages == ['Skipped 1 task in the state “waiting”.']
        operator.open(delayed).press('Run now')
        work()
        assert [line for line in Path('ledger').read_text().splitlines() if line != 'echo'] == ['receipt 1', 'receipt 2', 'reminder 3']''')


@newest
def test_a_form_with_invalid_fields_changes_nothing(admin):
    admin.check('''
        waiting = echo.enqueue()
        assert {operator.open(waiting).press('Cancel the task', shown_at=text).status for text in ('', 'nan', 'inf', 'today')} == {400}
        question = operator.open().act('cancel')
        assert {question.press(*question.buttons, ids=text).status for text in ('', '17', ','.join([waiting.id] * 10001))} == {400}
        queues = operator.open(QUEUES)
        assert [queues.press('Run now', **field).status for field in ({'run_id': '17'}, {'schedule': 'shop.default'})] == [400, 404]
        assert operator.open(f'{LIST}17/change/').status == 404
        assert (state(waiting), results.select().count()) == ('waiting', 1)''')


@newest
def test_repeating_many_tasks_on_sqlite_lets_the_application_write_in_between(admin):
    """Also with ATOMIC_REQUESTS. The writer notes how many tasks were still failed at each of its writes."""
    admin.configure(DATABASES={'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': 'shop.db', 'ATOMIC_REQUESTS': True}})
    admin.check('''
        import threading
        with transaction.atomic():
            for order in range(250):
                create_invoice.enqueue(order)
        results.select().update(status='FAILED')
        question, seen = operator.open().act('run_again'), set()

        def write():
            while 0 not in seen:
                with transaction.atomic():
                    seen.add(results.select().filter(status='FAILED').count())
                time.sleep(0.01)

        threading.Thread(target=write, daemon=True).start()
        assert question.confirm().messages == ['Enqueued 250 tasks.']
        assert len(seen - {0, 250}) >= 2, seen''')


RACES = '''
    import concurrent.futures, threading
    from django.contrib.admin.models import LogEntry

    def press_together(where, label):
        pages, barrier = [Operator().open(where) for _ in range(4)], threading.Barrier(4)

        def press(page):
            barrier.wait()
            try:
                return page.press(label).status
            finally:
                connection.close()

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            assert set(pool.map(press, pages)) == {200}

    failed, other, waiting = create_invoice.enqueue(1), create_invoice.enqueue('Müller 5601'), delay(send_reminder, 2)
    work()
    old_page = operator.open(QUEUES)
    press_together(QUEUES, 'Run now')
    press_together(failed, 'Run again')
    press_together(other, 'Dismiss')
    press_together(waiting, 'Cancel the task')
    work()
    assert old_page.press('Run now').messages == ['This run of the schedule was already enqueued.']
    assert (count('report'), count('invoice 1'), LogEntry.objects.count()) == (1, 2, 4)
    operator.open(QUEUES).press('Run now')
    work()
    assert count('report') == 2
    assert operator.search('MÜLLER 5601') == operator.search(other.id[:13]) == ids(other)'''


def test_concurrent_clicks_act_once_on_sqlite(admin):
    admin.check(RACES)


@newest
def test_concurrent_clicks_act_once_on_mariadb(admin):
    with mariadb() as database:
        admin.use_database(database)
        admin.check(RACES)


@newest
def test_concurrent_clicks_act_once_on_postgresql_and_a_late_commit_is_not_cancelled(admin, postgres):
    postgres.query('DROP SCHEMA public CASCADE; CREATE SCHEMA public')
    admin.use_database({'ENGINE': 'django.db.backends.postgresql', 'NAME': 'postgres', 'USER': 'shop', 'HOST': postgres.options['host']})
    admin.check(RACES + '''
    named = echo.enqueue()
    with concurrent.futures.ThreadPoolExecutor(1) as pool, transaction.atomic():
        late = echo.enqueue()
        question = pool.submit(lambda: operator.open().act('cancel')).result()
    question.confirm()
    assert (state(named), state(late)) == ('cancelled', 'waiting')''')
