# SPDX-License-Identifier: Apache-2.0
"""The import's generators of random numbers, which a fork would copy to each child.

Design notes. A child seeds a generator again only if the system has seeded it, and if the import
has not used it. Any other sequence may be intended, as for a table that all processes share."""
from __future__ import annotations

import contextlib
import copy
import functools
import random
import sys
from collections.abc import Callable
from typing import Any

from celadon._children import early_exit

# Of the Mersenne Twister and its init_by_array(), which Python promises to keep.
WORDS, UNUSED_FIRST_WORD, BASE_SEED = 624, 0x80000000, 19650218
BASE_FACTOR, FIRST_PASS_FACTOR, SECOND_PASS_FACTOR = 1812433253, 1664525, 1566083941
SYSTEM_SEED_WORDS_MIN = 600  # a program's seed is short, and is repeated to fill the state


def _mix(word: int, factor: int) -> int:
    return (word ^ word >> 30) * factor % 2**32


def _has_system_seed(generator: random.Random) -> bool:
    """Python keeps no seed, but the state of an unused generator can be computed backwards."""
    *state, position = generator.getstate()[1]
    if position != WORDS or state[0] != UNUSED_FIRST_WORD:
        return False
    seed_words, base, previous = set(), BASE_SEED, 0
    for i in range(1, WORDS):
        base = (_mix(base, BASE_FACTOR) + i) % 2**32
        word = ((state[i] + i) ^ _mix(state[i - 1], SECOND_PASS_FACTOR)) % 2**32
        seed_words.add((word - (base ^ _mix(previous, FIRST_PASS_FACTOR))) % 2**32)
        previous = word
    return len(seed_words) >= SYSTEM_SEED_WORDS_MIN


def _has_system_entropy(bits: Any) -> bool:
    """For a BitGenerator of numpy, whose seed from the system has 128 random bits."""
    seed = bits._seed_seq
    is_unused = copy.deepcopy(bits).random_raw() == type(bits)(seed).random_raw()
    return bool(is_unused and type(seed.entropy) is int and 96 < seed.entropy.bit_length() <= 128)


def _seed_bits(bits: Any) -> None:
    bits.state = type(bits)().state


def list_seeders() -> list[Callable[[], object]]:
    """Call this before the fork, because the search writes to each page with an object. Each child
    calls the results."""
    numpy: Any = sys.modules.get('numpy.random')
    seeders = [numpy.seed] if numpy else []  # Python does so only for its own global generator
    for found in early_exit.find_instances(random.Random, *([numpy.BitGenerator] if numpy else ())):
        with contextlib.suppress(Exception):  # no state or no seed, as in SystemRandom
            if not isinstance(found, random.Random):
                if _has_system_entropy(found):
                    seeders.append(functools.partial(_seed_bits, found))
            elif _has_system_seed(found):
                seeders.append(functools.partial(random.Random.seed, found))
    return seeders
