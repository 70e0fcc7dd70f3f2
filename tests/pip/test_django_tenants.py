# SPDX-License-Identifier: Apache-2.0
"""celadon.django with django-tenants, which gives each tenant a schema of PostgreSQL."""
import pytest

from django_project import WORKERS, Site
from parts import poll

MODELS = """
from django_tenants.models import DomainMixin, TenantMixin

class Tenant(TenantMixin):
    auto_create_schema = False

class Domain(DomainMixin):
    pass
"""
TASKS = """
    from django.db import connection

    @task
    def enter(schema):
        begun_in = connection.cursor().execute('SELECT current_schema()').fetchone()[0]
        connection.set_schema(schema)
        note('schema', begun_in, connection.cursor().execute('SELECT current_schema()').fetchone()[0])"""


@pytest.fixture
def configure(tmp_path, broker, postgres, make_environment):
    """A function that returns the site. The schema `acme` has its own table of the outbox, as after a migration with TENANT_APPS."""
    def configure(options=None, **settings):
        site.configure(options=options, INSTALLED_APPS=['django_tenants', *applications], SHARED_APPS=applications, TENANT_APPS=applications,
                       DATABASES={'default': site.database | {'ENGINE': 'django_tenants.postgresql_backend', 'CONN_MAX_AGE': None}},
                       DATABASE_ROUTERS=['django_tenants.routers.TenantSyncRouter'], TENANT_MODEL='jobs.Tenant', TENANT_DOMAIN_MODEL='jobs.Domain', **settings)
        return site

    applications = ['django.contrib.contenttypes', 'celadon.django.Outbox', 'jobs']
    site = Site(tmp_path, broker.vhost(), postgres, (make_environment('"django==6.1.*" "psycopg[binary]" django-tenants'), 'django.tasks'))
    with open(site.folder / 'jobs/models.py', 'a') as file:
        file.write(MODELS)
    site.extend_tasks(TASKS)
    postgres.query('CREATE TABLE jobs_tenant (id int, schema_name text); CREATE SCHEMA acme; CREATE TABLE acme.celadon_outbox (LIKE celadon_outbox)')
    yield configure
    postgres.query('DROP SCHEMA acme CASCADE')


def test_a_tenants_task_waits_in_the_public_outbox(configure):
    site = configure()
    site.python("""
        connection.set_schema('acme')
        with transaction.atomic():
            for number in range(3):
                echo.enqueue(number)
        with contextlib.suppress(ValueError), transaction.atomic():
            transaction.on_commit(lambda: int('a faulty hook'))
            echo.enqueue(3)""")
    assert site.count_outbox_rows() == 1 and site.postgres.query('SELECT * FROM acme.celadon_outbox') == []
    with site.start(WORKERS):
        assert sorted(site.await_notes('echo', 4)) == [[[number], {}] for number in range(4)]
        poll(lambda: not site.count_outbox_rows(), 'an empty outbox')


@pytest.mark.parametrize('processes, limits_calls', [(None, False), (False, True)])
def test_each_attempt_begins_in_the_public_schema(configure, processes, limits_calls):
    site = configure({'concurrency': 1, 'processes': processes}, TENANT_LIMIT_SET_CALLS=limits_calls)
    site.python("for _ in range(3): enter.enqueue('acme')")
    with site.start(WORKERS):
        assert site.await_notes('schema', 3) == [['public', 'acme']] * 3
