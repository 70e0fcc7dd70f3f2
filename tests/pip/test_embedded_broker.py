# SPDX-License-Identifier: Apache-2.0
"""The wheel contains SQLite, so Python's module sqlite3 is a second copy of SQLite in the same process."""
import json
import signal

from installing import ROOT, Shell


def test_reading_the_file_with_pythons_sqlite3_loses_no_confirmed_message(tmp_path):
    shell = Shell(tmp_path)
    shell.run(f'/usr/bin/python3 -m venv --without-pip .venv && /usr/bin/python3 -m pip --python .venv/bin/python install {ROOT}/build/wheel/*.whl')
    confirmed = shell.run(f'exec .venv/bin/python {ROOT}/tests/support/bus_reader.py {tmp_path}/bus.db sqlite3 .venv/bin/celadon', status=-signal.SIGKILL)
    stored = shell.run(f'.venv/bin/celadon bus get --url bus://{tmp_path}/bus.db --count 20 orders')
    assert [json.loads(body)['number'] for body in stored.splitlines()] == [int(number) for number in confirmed.split()] == list(range(20))
