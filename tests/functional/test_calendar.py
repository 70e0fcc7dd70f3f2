# SPDX-License-Identifier: Apache-2.0
"""cel_schedule_next() for random expressions, zones and times, against a minute-by-minute walk on Python's zoneinfo."""

import bisect
import datetime
import os
import pathlib
import subprocess
import zoneinfo

import pytest

from parts import program

PROBE = pathlib.Path(program()).parent / 'tests/schedule_probe'
DAY_S = 86400
MINUTE = datetime.timedelta(minutes=1)
YEAR_2024_S = 1704067200
RANGES = (0, 59), (0, 23), (1, 31), (1, 12), (0, 6)
# Changes by 30 minutes and by 2 hours, at midnight, at negative hours, in Ramadan, and with a negative saving.
ODD_ZONES = ('Australia/Lord_Howe', 'Antarctica/Troll', 'Pacific/Chatham', 'America/Santiago', 'Asia/Beirut', 'America/Nuuk',
             'Africa/Casablanca', 'Europe/Dublin', 'Asia/Jerusalem', 'America/Havana')


def zone_names():
    return sorted(name for name in zoneinfo.available_timezones() if name[0].isupper())


def fields_of(local):
    return local.minute, local.hour, local.day, local.month, local.isoweekday() % 7


def local_time(zone, time_s):
    return datetime.datetime.fromtimestamp(time_s, zone).replace(tzinfo=None)


def find_change(zone, time_s):
    """The hour of the next change of the clocks, or `time_s` if there is no change within a year."""
    def offset(at_s):
        return datetime.datetime.fromtimestamp(at_s, zone).utcoffset()

    day_s = next((at_s for at_s in range(time_s, time_s + 366 * DAY_S, DAY_S) if offset(at_s + DAY_S) != offset(time_s)), None)
    return next(at_s for at_s in range(day_s, day_s + DAY_S, 3600) if offset(at_s + 3600) != offset(time_s)) if day_s else time_s


def random_field(rng, low, high, likely):
    """A field's text and its values, which are often close to `likely`."""
    first = min(high, max(low, likely + rng.randint(-1, 1)))
    last, step = rng.randint(first, high), rng.randint(1, high // 2)
    return rng.choice([('*', range(low, high + 1)), (f'*/{step}', range(low, high + 1, step)), (f'{first}', [first]),
                       (f'{first},{last}', [first, last]), (f'{first}-{last}', range(first, last + 1)),
                       (f'{first}-{last}/{step}', range(first, last + 1, step))])


def random_expression(rng, near):
    """An expression with slots close to the local time `near`, and the values of its fields."""
    likely = rng.randrange(60), *fields_of(near)[1:]
    limited = 0, 1, rng.choice([None, None, 2, 3, 4])
    fields = [random_field(rng, low, high, likely[i]) if i in limited else ('*', range(low, high + 1)) for i, (low, high) in enumerate(RANGES)]
    return ' '.join(text for text, _ in fields), [set(values) for _, values in fields]


def walk(zone, times_s):
    """For each minute, its local time, and the local times that the clocks reach or skip for the first time."""
    reached = local_time(zone, times_s[0]) - MINUTE
    for time_s in times_s:
        local = local_time(zone, time_s)
        yield [fields_of(local)], [fields_of(reached + (i + 1) * MINUTE) for i in range((local - reached) // MINUTE)]
        reached = max(reached, local)


def make_questions(rng, name):
    """Lines for the probe, each with the slot that follows its time."""
    zone = zoneinfo.ZoneInfo(name)
    change_s = find_change(zone, YEAR_2024_S + rng.randrange(40 * 365) * DAY_S)
    times_s = range(change_s - DAY_S, change_s + DAY_S + 7200, 60)
    minutes = list(walk(zone, times_s))
    for _ in range(8):
        expression, values = random_expression(rng, local_time(zone, change_s + 3599))
        is_fixed = not any(field.startswith('*') for field in expression.split()[:2])
        slots = [time_s for time_s, minute in zip(times_s, minutes) if any(all(map(set.__contains__, values, local)) for local in minute[is_fixed])]
        afters = [change_s + rng.randint(-7200, 10800) for _ in range(20)] + [slot for slot in slots if abs(slot - change_s) < 10800]
        for after_s in change_s - 10800, *afters:
            if slots and after_s < slots[-1]:
                yield f'{after_s} {name} {expression}', slots[bisect.bisect_right(slots, after_s)]


@pytest.fixture(params=['installed', 'slim'])
def zone_folder(request, tmp_path):
    """A slim file leaves all years after the last political change to its rule."""
    if request.param == 'installed':
        return '/usr/share/zoneinfo'
    subprocess.run(['/usr/sbin/zic', '-b', 'slim', '-d', tmp_path, '/usr/share/zoneinfo/tzdata.zi'], check=True)
    return str(tmp_path)


def next_slots(lines, folder):
    done = subprocess.run([PROBE], input=''.join(f'{line}\n' for line in lines), stdout=subprocess.PIPE, text=True,
                          env={**os.environ, 'TZDIR': folder}, check=True)
    return [int(slot) for slot in done.stdout.split()]


@pytest.mark.long
def test_slots_agree_with_a_walk_through_each_minute(rng, zone_folder):
    names = *ODD_ZONES, *rng.sample(zone_names(), 15)
    expected = dict(question for name in names for question in make_questions(rng, name))
    assert len(expected) > 1000
    assert dict(zip(expected, next_slots(expected, zone_folder))) == expected


def test_every_zone_has_noon_when_python_has_it(rng, zone_folder):
    expected = {}
    for name in zone_names():
        day = datetime.date(2024, 1, 1) + datetime.timedelta(days=rng.randrange(40 * 365))
        noon_s = int(datetime.datetime.combine(day, datetime.time(12), zoneinfo.ZoneInfo(name)).timestamp())
        expected[f'{noon_s - 7200} {name} 0 12 * * *'] = noon_s
    assert len(expected) > 300
    assert dict(zip(expected, next_slots(expected, zone_folder))) == expected
