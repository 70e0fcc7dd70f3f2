# SPDX-License-Identifier: Apache-2.0
"""No combination of route options loses an event: see "Pairs of options" in tests/README.md."""

import os

import pytest

from option_pairs.api import Api
from option_pairs.options import count_pairs
from option_pairs.run import Run

FIRST_SEED = int(os.environ.get('CELADON_FIRST_SEED', 9))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get('CELADON_SEEDS', 2)))


@pytest.mark.long
@pytest.mark.parametrize('seed, bus', [(seed, 'file' if seed % 10 else 'rabbit') for seed in SEEDS], indirect=['bus'])
def test_each_event_is_stored_or_dead_lettered_or_dropped_by_its_own_setting(seed, bus, start_bridge, note):
    with Api() as api:
        run = Run(seed, bus, api)
        faults = run.play(start_bridge)
    note(f'{count_pairs(run.choices)} pairs; events: {dict(run.count_fates().most_common())}')
    assert not faults, '\n'.join(faults)
