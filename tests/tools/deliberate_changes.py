# SPDX-License-Identifier: Apache-2.0
"""The deliberate exceptions to the compatibility promise. Each exception quotes its step from docs/operations/upgrading.md."""
from parts import versions

# The tables apply while this version is the last release.
SINCE = '0.17'

# {a released key, flag, metric, log id, alert, Python name or parameter, as the failing test prints it: words of its upgrade step}
REMOVED = {}

# {words of an error that refuses a formerly valid configuration of the bridge: words of its upgrade step}
REFUSED = {}

if versions.LAST != SINCE:
    REMOVED, REFUSED = {}, {}


def without_removed(items):
    """An item is a name, or a tuple of a name and its place or details."""
    return sorted(item for item in items if not REMOVED.keys() & set(item if isinstance(item, tuple) else [item]))
