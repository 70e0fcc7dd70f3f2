# SPDX-License-Identifier: Apache-2.0
"""The code and the claims of docs/python/from-celery.md, and the README's example."""
import json
import re
import textwrap

from django_project import QUEUE, only_on, read_metrics
from installing import README, ROOT
from parts import poll

PAGE = (ROOT / 'docs/python/from-celery.md').read_text()
BLOCKS = [textwrap.dedent(block) for block in re.findall(r'^ *```python\n(.*?)^ *```$', PAGE, re.MULTILINE | re.DOTALL)]
APPLICATIONS = ['celadon.django.Outbox', 'store', 'jobs']
IMPORTS = '''
from django.db import transaction
from django.tasks import task
from jobs.tasks import note, wait_while_held
from jobs.models import Order
from store.models import *
'''


def find_block(words):
    block, = (block for block in BLOCKS if words in block)
    return block


def write_store(site, models, tasks):
    (site.folder / 'store').mkdir()
    (site.folder / 'store/__init__.py').touch()
    (site.folder / 'store/models.py').write_text(f'from django.db import models\n{models}')
    (site.folder / 'store/tasks.py').write_text(IMPORTS + tasks)


def apply_settings(site, source):
    settings = {'INSTALLED_APPS': ['store', 'jobs']}
    exec(source, settings)
    site.configure(INSTALLED_APPS=settings['INSTALLED_APPS'], TASKS=settings['TASKS'])
    site.migrate()


def await_handled(worker, count):
    poll(lambda: read_metrics(worker)[f'handled_total{{queue="{QUEUE}"}}'] == count, f'{count} successes')


def count_lock_waits(site):
    return site.postgres.query('SELECT count(*) FROM pg_locks WHERE NOT granted')[0][0]


@only_on('6.1')
def test_the_readmes_task_has_its_result(site):
    settings, tasks = re.findall(r'^```python\n(.*?)^```$', README, re.MULTILINE | re.DOTALL)[:2]
    write_store(site, '', tasks)
    apply_settings(site, settings)
    result_id = site.python('from store.tasks import book; print(book.enqueue(17).id)').strip()
    with site.spawn_command() as worker:
        poll(lambda: site.postgres.query('SELECT status FROM celadon_record') == [('SUCCESSFUL',)], 'the success')
        assert worker.stop() == 0
    assert site.python(f'from store.tasks import book; print(book.get_result({result_id!r}).return_value)') == 'booked order 17\n'


@only_on('6.1')
def test_the_moved_project_runs_its_schedule_and_keeps_results(site):
    write_store(site, '', find_block('def digest') + "\ndef send_mail_for(order_id):\n    note('mail', order_id)\n    return 'sent'\n")
    apply_settings(site, find_block('TASKS =').replace('0 8 * * *', 'every 2s'))
    with site.spawn_command() as worker:
        assert site.await_notes('mail')[0] == [17]
        site.python('''
            import decimal, uuid, celadon.django, pytest
            from django.tasks import default_task_backend
            from store.tasks import Order, send_receipt

            result = default_task_backend.get_result(send_receipt.enqueue((1, 2)).id)
            while not result.is_finished:
                time.sleep(0.05)
                result.refresh()
            assert (result.status, result.return_value, result.errors, result.args) == ('SUCCESSFUL', 'sent', [], [[1, 2]])
            assert celadon.django.cancel(send_receipt.using(run_after=timezone.now() + datetime.timedelta(hours=1)).enqueue(3).id)
            assert send_receipt.call(4) == 'sent'
            for value in Order(id=1), timezone.now(), uuid.uuid4(), decimal.Decimal(1):
                with pytest.raises(TypeError):
                    send_receipt.enqueue(value)''')
        assert all(queue['consumers'] for queue in json.loads(site.manage('celadon_status', '--json').stdout)['queues'])
        assert worker.stop() == 0


@only_on('6.1')
def test_an_album_is_published_once_after_all_its_photos(site):
    write_store(site, find_block('class Album'), find_block('def create_album') + textwrap.dedent('''
        def write_thumbnail(photo_id):
            note('begun', photo_id)
            wait_while_held(f'hold-{photo_id}')

        @task
        def publish_album(album_id):
            note('album', album_id, Album.objects.get(id=album_id).pending)'''))
    site.configure(INSTALLED_APPS=APPLICATIONS)
    site.migrate()
    (site.folder / 'hold-3').touch()
    site.python('from store.tasks import *; create_album([1, 2, 3])')
    first, second, last = site.bus.take(QUEUE, 3)

    def publish(*messages):
        for message in messages:
            site.bus.publish(message.body, exchange='', key=QUEUE, properties={'message_id': message.properties['message_id']})

    with site.spawn_command('--http', '127.0.0.1:0') as worker:
        publish(first, first, second, second, last, last)
        await_handled(worker, 4)
        site.await_notes('begun', 6)
        assert site.postgres.query('SELECT pending FROM store_album') == [([3],)] and not site.notes('album')

        (site.folder / 'hold-row').touch()  # both runs of the last task reach the row together
        with site.spawn_python('''
                from store.tasks import *
                with transaction.atomic():
                    Album.objects.select_for_update().get()
                    os.remove('hold-3')
                    wait_while_held('hold-row')'''):
            poll(lambda: count_lock_waits(site) == 2, 'both runs')
            (site.folder / 'hold-row').unlink()
            await_handled(worker, 7)
        site.python('from store.tasks import *; create_album([])')
        site.await_notes('album', 2)
        assert worker.stop() == 0
    assert site.notes('album') == [[1, []], [2, []]] and site.bus.queue(QUEUE).ready + site.count_outbox_rows() == 0


@only_on('6.1')
def test_one_unique_task_waits_and_no_change_is_missed(site):
    write_store(site, find_block('class WaitingReindex'), find_block('def request_reindex') + textwrap.dedent('''
        def rebuild_index(shop_id):
            note('index', shop_id, Order.objects.count())
            wait_while_held('hold-run')'''))
    site.configure(INSTALLED_APPS=APPLICATIONS)
    site.migrate()
    for name in 'hold-request', 'hold-run':
        (site.folder / name).touch()
    site.python('from store.tasks import *\nfor _ in range(5): request_reindex(7)')
    with site.spawn_python('''
            from store.tasks import *
            with transaction.atomic():
                Order.objects.create(id=1)
                request_reindex(7)
                note('requested')
                wait_while_held('hold-request')'''):
        site.await_notes('requested')
        with site.spawn_command('--http', '127.0.0.1:0') as worker:
            poll(lambda: count_lock_waits(site) == 1, "the task's wait for the request")
            (site.folder / 'hold-request').unlink()
            site.await_notes('index')
            site.python('from store.tasks import *; Order.objects.create(id=2); request_reindex(7)')
            (site.folder / 'hold-run').unlink()
            await_handled(worker, 2)
            assert worker.stop() == 0
    assert site.notes('index') == [[7, 1], [7, 2]] and site.bus.queue(QUEUE).ready + site.count_outbox_rows() == 0
