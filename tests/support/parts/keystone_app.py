# SPDX-License-Identifier: Apache-2.0
"""Keystone's WSGI application for uWSGI, with a database of its own, made and filled here.

The folder $CELADON_KEYSTONE gets its files; in what.json there it is said what the catalog has and who there is. The schema is what
the models say, which takes a second; the migrations take ten.
"""

import base64
import contextlib
import json
import os
import sqlite3

FOLDER = os.environ['CELADON_KEYSTONE']
CONFIG = f"""\
[DEFAULT]
use_stderr = true
[database]
connection = sqlite:///{FOLDER}/keystone.db
[fernet_tokens]
key_repository = {FOLDER}/fernet
[fernet_receipts]
key_repository = {FOLDER}/receipts
[credential]
key_repository = {FOLDER}/credential
[cache]
enabled = false
[identity]
password_hash_rounds = 4
"""


def _write_files():
    for name in ('fernet', 'receipts', 'credential'):
        os.makedirs(os.path.join(FOLDER, name), mode=0o700)
        for number in '01':
            with open(os.path.join(FOLDER, name, number), 'wb') as key:
                key.write(base64.urlsafe_b64encode(os.urandom(32)))
    path = os.path.join(FOLDER, 'keystone.conf')
    with open(path, 'w', encoding='utf-8') as file:
        file.write(CONFIG)
    os.environ['OS_KEYSTONE_CONFIG_FILES'] = path
    # Without a write-ahead log, an open read transaction of Keystone makes a later commit fail with "database is locked".
    with contextlib.closing(sqlite3.connect(os.path.join(FOLDER, 'keystone.db'))) as database:
        database.execute('PRAGMA journal_mode = WAL')


_write_files()

from keystone.common import provider_api, sql  # noqa: E402: they read the configuration
from keystone.server import wsgi  # noqa: E402


def _fill(what):
    """One user with one role in one project, one application credential, and a catalog."""
    api = provider_api.ProviderAPIs
    domain = {'id': 'default', 'name': 'Default', 'enabled': True, 'description': ''}
    api.resource_api.create_domain('default', domain)
    project = {'id': 'p' * 32, 'name': what['project'], 'domain_id': 'default', 'enabled': True, 'description': ''}
    api.resource_api.create_project(project['id'], project)
    role = {'id': 'r' * 32, 'name': 'member'}
    api.role_api.create_role(role['id'], role)
    user = api.identity_api.create_user({'name': what['username'], 'password': what['password'], 'domain_id': 'default',
                                         'enabled': True})
    api.assignment_api.add_role_to_user_and_project(user['id'], project['id'], role['id'])
    api.application_credential_api.create_application_credential({
        'id': what['credential_id'], 'name': 'bridge', 'secret': what['credential_secret'], 'user_id': user['id'],
        'project_id': project['id'], 'roles': [role], 'unrestricted': False})
    api.catalog_api.create_service('s' * 32, {'id': 's' * 32, 'type': what['service_type'], 'name': 'events', 'enabled': True})
    for number, (interface, region, url) in enumerate(what['endpoints']):
        if not any(known['id'] == region for known in api.catalog_api.list_regions()):
            api.catalog_api.create_region({'id': region, 'description': ''})
        api.catalog_api.create_endpoint(f'{number:032}', {
            'id': f'{number:032}', 'service_id': 's' * 32, 'interface': interface, 'region_id': region, 'url': url, 'enabled': True})


application = wsgi.initialize_public_application()
with sql.session_for_write() as session:
    sql.ModelBase.metadata.create_all(bind=session.get_bind())
with open(os.path.join(FOLDER, 'what.json'), encoding='utf-8') as file:
    _fill(json.load(file))
