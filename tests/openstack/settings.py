# SPDX-License-Identifier: Apache-2.0
"""What the services of the small OpenStack are told; all else is as Debian's packages have it."""

import os

IS_NEWEST = os.environ.get('RELEASE') == 'newest'  # else 2025.1; see tools/openstack
PASSWORD = 'secret'

# What one needs to act as the cloud's administrator.
ADMINISTRATOR = {'auth_url': 'http://127.0.0.1:5000/v3', 'username': 'admin', 'password': PASSWORD, 'project_name': 'admin',
                 'user_domain_id': 'default', 'project_domain_id': 'default', 'region_name': 'RegionOne'}
AUTH = {'auth_type': 'password', **ADMINISTRATOR}

# Where each service is, for keystone's catalog.
ENDPOINTS = {'identity': '5000/v3', 'placement': '8778', 'image': '9292', 'compute': '8774/v2.1', 'network': '9696'}
CATALOG = "insert into region (id, description, extra) values ('RegionOne', '', '{}');" + ''.join(
    f"insert into service (id, type, extra) values ('{kind}', '{kind}', '{{}}');" + ''.join(
        'insert into endpoint (id, interface, region_id, service_id, url, extra) '
        f"values ('{kind}-{who}', '{who}', 'RegionOne', '{kind}', 'http://127.0.0.1:{address}', '{{}}');" for who in ('public', 'internal'))
    for kind, address in ENDPOINTS.items())

DATABASES = 'keystone', 'placement', 'glance', 'neutron', 'nova', 'nova_api', 'nova_cell0'
SOCKET_FOLDER = '/run/mariadbd' if IS_NEWEST else '/run/mysqld'  # of their server


def _database(name):
    return {'connection': f'mysql+pymysql://root@localhost/{name}?unix_socket={SOCKET_FOLDER}/mysqld.sock'}


SERVICES = {
    'keystone': {
        'database': _database('keystone'),
        'identity': {'password_hash_rounds': 4},  # each login would take seconds
    },
    'placement': {
        'placement_database': _database('placement'),
        'keystone_authtoken': AUTH,
    },
    'glance': {
        'DEFAULT': {'workers': 1},
        'database': _database('glance'),
        'keystone_authtoken': AUTH,
        'paste_deploy': {'flavor': 'keystone'},
    },
    'neutron': {
        'DEFAULT': {'core_plugin': 'ml2', 'service_plugins': 'router', 'api_workers': 1, 'rpc_workers': 1,
                    'notify_nova_on_port_status_changes': False, 'notify_nova_on_port_data_changes': False},
        'database': _database('neutron'),
        'keystone_authtoken': {**AUTH, 'service_token_roles': 'admin'},  # the newest nova asks as a service, and is the administrator here
        'ml2': {'type_drivers': 'local', 'tenant_network_types': 'local', 'mechanism_drivers': 'openvswitch'},
    },
    'nova': {
        'DEFAULT': {'my_ip': '127.0.0.1', 'compute_driver': 'fake.FakeDriverWithoutFakeNodes', 'enabled_apis': 'osapi_compute', 'osapi_compute_workers': 1},
        'database': _database('nova'),
        'api_database': _database('nova_api'),
        'conductor': {'workers': 1},
        'scheduler': {'workers': 1, 'discover_hosts_in_cells_interval': 1},
        'keystone_authtoken': AUTH,
        'placement': AUTH,
        'neutron': AUTH,
        'glance': AUTH,
        'vnc': {'enabled': False},
    },
}


def _text(*parts):
    """A configuration file's, from several {section: {option: value}}."""
    sections = {}
    for part in parts:
        for name, options in part.items():
            sections.setdefault(name, {}).update(options)
    return ''.join(f'[{name}]\n' + ''.join(f'{option} = {value}\n' for option, value in options.items()) for name, options in sections.items())


def write(root, transport_url, rabbit=None, **more):
    """Have all services of a root speak with this broker, and send their events; see Cloud."""
    messaging = {'DEFAULT': {'transport_url': transport_url, 'use_stderr': True}, 'oslo_messaging_notifications': {'driver': 'messagingv2'},
                 'oslo_messaging_rabbit': rabbit or {}}
    for project, sections in SERVICES.items():
        root.write(f'/etc/{project}/{project}.conf.d/celadon.conf', _text(sections, messaging, more.get(project, {})))
