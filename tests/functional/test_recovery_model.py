# SPDX-License-Identifier: Apache-2.0
"""The promise of the dead-letter commands, in random sequences of commands: docs/reference/dead-letter-queues.md#the-promise.

CELADON_SEQUENCES sets the number of sequences of each test. Their seeds count up from CELADON_SEED."""

import os
import traceback
from concurrent.futures import ThreadPoolExecutor

import pytest

from parts.cluster import Cluster
from parts.recovery_model import Sequence
from parts.recovery_queue import slow_disk

pytestmark = pytest.mark.brokers

SEQUENCES = int(os.environ.get('CELADON_SEQUENCES', '4'))


def check_sequences(bus, steps, count=SEQUENCES, concurrency=12, **options):
    def find_violation(seed):
        with Sequence(bus, seed, **options) as sequence:
            try:
                sequence.check(steps)
            except Exception:
                return '\n'.join([*sequence.history, *sequence.describe_state(), traceback.format_exc(limit=-3)])
        return None

    first = int(os.environ['CELADON_SEED'])
    print(f'{count} sequences from CELADON_SEED={first}')
    with ThreadPoolExecutor(concurrency) as pool:
        violations = list(filter(None, pool.map(find_violation, range(first, first + count))))
    if violations:
        pytest.fail('\n'.join([f'{len(violations)} of {count} sequences have failed', *violations]), pytrace=False)


@pytest.mark.long
@pytest.mark.sanitized
def test_the_promise_holds_on_one_node(bus):
    check_sequences(bus, steps=8)


@pytest.mark.long
@pytest.mark.sanitized
def test_the_promise_holds_with_a_slow_disk(bus):
    with slow_disk(bus.broker):
        check_sequences(bus, steps=2, is_slow=True)


@pytest.fixture(scope='module')
def cluster():
    with Cluster(frugal=True) as nodes:
        yield nodes


@pytest.mark.newest
def test_the_promise_holds_on_three_nodes(cluster):
    check_sequences(cluster.vhost(), steps=5, cluster=cluster)


@pytest.mark.newest
def test_the_promise_holds_when_a_node_is_lost(cluster):
    check_sequences(cluster.vhost(), steps=1, count=SEQUENCES // 10 + 1, concurrency=1, cluster=cluster, loses_node=True)
