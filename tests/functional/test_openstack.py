# SPDX-License-Identifier: Apache-2.0
"""docs/openstack/celadon-with-openstack.md: what is to be typed there does what it says, and the example gets the events of all services
that the table lists."""

import pathlib
import re
import subprocess

from parts import Publisher, documented_config

PAGE = (pathlib.Path(__file__).parents[2] / 'docs' / 'openstack/celadon-with-openstack.md').read_text()
DRIVER_PAGE = (pathlib.Path(__file__).parents[2] / 'docs' / 'openstack/oslo-messaging-driver.md').read_text()


def test_the_commands_switch_a_service_and_back(tmp_path):
    there, back = re.findall(r'^sed .*/etc/nova/nova.conf$', DRIVER_PAGE, re.MULTILINE)
    text = ('[DEFAULT]\n#transport_url = rabbit://\ntransport_url = {0}rabbit://u:p@h1,u:p@h2/\n'
            '[oslo_messaging_notifications]\ntransport_url={0}rabbit://u:p@h3/\n')
    file = tmp_path / 'nova.conf'
    file.write_text(text.format(''))
    for command, scheme in (there, 'celadon+'), (there, 'celadon+'), (back, ''):
        subprocess.run(command.replace('/etc/nova/nova.conf', str(file)), shell=True, check=True)
        assert file.read_text() == text.format(scheme)


def senders():
    """(exchange, topic) of each notification that services send, from the table."""
    rows = re.findall(r'^\| (\w+) \| `(\w+)` \| (.*?) \|', PAGE, re.MULTILINE)
    assert len(rows) >= 7
    for service, exchange, topics in rows:
        for topic in re.findall('`([^`]+)`', topics):
            if (service, topic) != ('ironic', 'notifications'):  # sensor data
                yield exchange, topic


def test_the_example_delivers_the_events_of_all_services(bus, api, start_bridge):
    bridge = start_bridge(documented_config('docs/openstack/celadon-with-openstack.md', bus.url(), api.url)).ready()
    for exchange, topic in senders():
        with Publisher(bus, exchange=exchange, topic=topic) as publisher:
            publisher.notify(f'{exchange}.{topic}', {})
    paths = re.findall('https://api.example.com(/.*?)"', PAGE)
    seen = api.requests.wait_for(len(paths))
    assert sorted(request.path for request in seen) == sorted(paths)
    assert bridge.drain() == 0
