# SPDX-License-Identifier: Apache-2.0
"""The world in which the bridge meets all weathers of an API: see tests/weather."""
import os
import subprocess
from pathlib import Path

import pytest

PROGRAM = Path(os.environ.get('CELADON_BUILD', Path(__file__).resolve().parents[2] / 'build')) / 'tests/weather'


def trace(weather, load, seed):
    """All requests of a run and the bridge's log."""
    return subprocess.run([PROGRAM, '--trace', '--load', load, '--seed', str(seed), weather], stdout=subprocess.PIPE, check=True).stdout


@pytest.mark.parametrize('weather, load', [('refuses-10%-500', 'bursts'), ('down-10min-unreachable', 'order'), ('limit-429', 'bursts-1')])
def test_a_seed_repeats_a_run_to_the_byte(weather, load):
    first = trace(weather, load, 1)
    assert len(first.splitlines()) > 300
    assert trace(weather, load, 1) == first
    assert trace(weather, load, 2) != first


@pytest.mark.parametrize('who', ['--held', '--ideal'])
def test_the_bridge_meets_the_goals_that_it_has_met_and_an_ideal_sender_all(who):
    done = subprocess.run([PROGRAM, who], stdout=subprocess.PIPE, text=True, check=False)
    assert done.returncode == 0, done.stdout
