# SPDX-License-Identifier: Apache-2.0
"""The run at the start of a guide prints what the guide shows. Only the addresses differ."""

import re
from pathlib import Path

import pytest

from parts import process
from test_guide_failures import read_blocks, type_consoles
from test_readme import ROOT, home  # noqa: F401 (a fixture)

pytestmark = pytest.mark.long


@pytest.mark.parametrize('guide', ['batches', 'concurrency', 'message-ordering', 'retries', 'tenant-isolation', 'webhook-inbox'])
def test_the_run_of_a_guide_prints_what_the_guide_shows(guide, bus):
    ports = {port: str(process.free_port()) for port in ('8080', '8090')}
    page = re.sub('|'.join(ports), lambda found: ports[found[0]], (ROOT / f'docs/guides/{guide}.md').read_text())
    page = page.replace('rabbit://guest:guest@127.0.0.1:5672/', bus.url())
    Path(re.search(r'as\s+`(\w+\.yaml)`', page)[1]).write_text(read_blocks(page, 'yaml')[0])
    Path('api.py').write_text(read_blocks(page, 'python')[0])
    type_consoles(page, ports['8080'])
