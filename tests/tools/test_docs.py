# SPDX-License-Identifier: Apache-2.0
"""What the documentation shows is what is there."""
import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def test_the_listener_in_the_readme_is_the_example():
    example = (ROOT / 'examples/notifications.c').read_text()
    listing, = re.findall(r'^```c\n(.*?)^```$', (ROOT / 'README.md').read_text(), re.MULTILINE | re.DOTALL)
    assert listing == example[example.index('#include'):]


def test_the_site_of_the_documentation_has_no_link_that_leads_nowhere():
    done = subprocess.run([ROOT / 'tools/fresh', 'docs', ROOT / 'tools/docs'], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == 0, done.stdout
    page = (ROOT / 'build/site/reference/future.html').read_text()
    assert 'cel_await' in page and not re.search(r'(src|href)="https?://[^"]*[.](js|css)', page)
