# SPDX-License-Identifier: Apache-2.0
"""Django's admin finds its templates and styles in the wheel of `make wheel`, outside the checkout."""
from pathlib import Path

from admin_project import AdminProject
from installing import ROOT
from parts.python_package import SOURCES


class InstalledProject(AdminProject):
    def run(self, *argv, **variables):
        return super().run(*argv, PYTHONPATH='', **variables)


def test_the_admin_of_the_wheel_has_its_pages_and_styles(tmp_path, make_environment):
    programs = make_environment(f'"django==6.1.*" {ROOT}/build/wheel/*.whl')
    project = InstalledProject(tmp_path, (programs, 'django.tasks'))
    project.configure(DEBUG=False, STATIC_ROOT='collected',
                      STORAGES={'staticfiles': {'BACKEND': 'django.contrib.staticfiles.storage.ManifestStaticFilesStorage'}})
    project.manage('collectstatic', '--no-input')
    package, styles = project.check('''
        import celadon, re
        failed = enqueue_failure(error='the server is down')
        work()
        pages = [operator.open(where) for where in (failed, LIST, QUEUES)]
        assert 'the server is down' in pages[0].text and pages[1].ids == [failed.id] and 'nightly-report' in pages[2].text
        pages.append(pages[1].act('dismiss'))
        assert [page.status for page in pages] == [200] * 4 and pages[3].buttons
        print(celadon.__path__[0], *{re.search(r'/static/(celadon/.*?css)', page.html)[1] for page in pages})''').split()
    assert Path(package).is_relative_to(programs.parent)
    assert (tmp_path / 'collected' / styles).read_text() == (SOURCES / '_django/records/static/celadon/admin.css').read_text()
