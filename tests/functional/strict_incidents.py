# SPDX-License-Identifier: Apache-2.0
"""The incidents of a strict route, and whether each incident pages an operator. test_bridge_monitoring.py runs all rows against the shipped rules.

Before you change a rule, add a row for the incident that the change is for, and a row for the most similar harmless incident.

A row lists only the series that differ from HEALTHY. A series is a number, or a function of the seconds since the incident began. None means that
the series has no sample. The route `r` consumes the queue `q`. The active bridge is the instance `a`, and its standby is the instance `b`."""

from typing import NamedTuple

MINUTE = 60

UP = 'up{}'
STARTED = 'process_start_time_seconds{}'
BUILD = 'celadon_bridge_build_info{}'
ORDER_BY_KEY = 'celadon_bridge_strict_info{route="r",order="key",dead_letter_queue="dead"}'
ORDER_BY_QUEUE = 'celadon_bridge_strict_info{route="r",order="queue",dead_letter_queue="dead"}'
SOURCE = 'celadon_bridge_source_info{route="r",queue="q"}'
READY = 'celadon_bridge_queue_messages{queue="q",use="source"}'
CONSUMERS = 'celadon_bridge_queue_consumers{queue="q",use="source"}'
DEAD_LETTERS = 'celadon_bridge_queue_messages{queue="dead",use="dead_letter"}'
DELIVERED = 'celadon_bridge_settled_total{route="r",outcome="ok"}'
DIVERTED = 'celadon_bridge_settled_total{route="r",outcome="diverted"}'
DEAD_LETTERED = 'celadon_bridge_settled_total{route="r",outcome="dead"}'
SKIPPED = 'celadon_bridge_dead_total{route="r",reason="skipped"}'
UNPROCESSABLE = 'celadon_bridge_dead_total{route="r",reason="unprocessable"}'
OLDEST = 'celadon_bridge_oldest_unsettled_seconds{route="r"}'
BLOCKED = 'celadon_bridge_blocked_seconds{route="r"}'
BLOCKED_EVENTS = 'celadon_bridge_order_blocked_events{route="r"}'
HELD = 'celadon_bridge_held{route="r"}'
IN_FLIGHT = 'celadon_bridge_inflight{route="r"}'
PAUSED = 'celadon_bridge_paused{route="r"}'

# These series also hold before the incident, when the time is negative.
HEALTHY = {UP: 1, STARTED: 0, BUILD: 1, ORDER_BY_KEY: 1, SOURCE: 1, READY: 0, CONSUMERS: 1, DELIVERED: lambda t: 10_000 + 10 * t, DEAD_LETTERED: 0}
OWN_QUEUE = {ORDER_BY_KEY: None, ORDER_BY_QUEUE: 1}
NO_DELIVERIES = {DELIVERED: 10_000}
NO_DIVERT_ROUTE = {'celadon_bridge_divert_info{route="r",queue="d"}': 1, 'celadon_bridge_queue_messages{queue="d",use="divert"}': 5,
                   'celadon_bridge_queue_consumers{queue="d",use="divert"}': 0}
SECOND_FAULT_S = 13 * MINUTE


class Incident(NamedTuple):
    name: str
    minutes: int
    alerts: set  # all alerts that page within those minutes
    series: dict
    has_history: bool = True  # Prometheus has scraped the healthy bridge before
    job: str = ''  # by default the incident's name; target-alerts.yaml watches only the job "celadon"
    known_until_s: int = 0  # the alerts that fire at this time have paged already, and do not count


def pages_within(minutes, alert, name, series, **options):
    return Incident(name, minutes, {alert}, series, **options)


def pages_again_within(minutes, alert, name, first, second):
    """An operator tolerates the first fault, whose alert keeps firing. Then the second fault begins."""
    def combine(series):
        return lambda t: sample((HEALTHY | first | (second if t > SECOND_FAULT_S else {})).get(series), t)

    return Incident(name, SECOND_FAULT_S // MINUTE + minutes, {alert}, {series: combine(series) for series in first | second}, known_until_s=SECOND_FAULT_S)


def never_pages(name, series, minutes=25):
    return Incident(name, minutes, set(), series)


def standby(series):
    return series.replace('{', '{instance="b",')


def lasting(seconds, series):
    """The route is healthy again after these seconds."""
    def limit(name, during):
        return lambda t: sample(during if t < seconds else HEALTHY.get(name, 0), t)

    return {name: limit(name, during) for name, during in series.items()}


def sample(series, t):
    return series(t) if callable(series) else series


def blocking(seconds):
    """A failing event counts as blocking after a minute."""
    return seconds if seconds >= MINUTE else 0


def repeated_blocks(length_s, period_s):
    def age(t):
        return t % period_s if t % period_s <= length_s else 0

    return {OLDEST: age, BLOCKED: lambda t: blocking(age(t))}


def poison_with_restarts(period_s):
    """The active bridge restarts, and the other bridge gets the event as a new event."""
    def of_bridge(turn):
        def age(t):
            return t % period_s if t // period_s % 2 == turn else 0

        return {UP: 1, BUILD: 1, ORDER_BY_KEY: 1, DELIVERED: HEALTHY[DELIVERED], STARTED: lambda t: (t // period_s + 1 - turn) // 2,
                OLDEST: age, BLOCKED: lambda t: blocking(age(t))}

    return of_bridge(0) | {standby(name): series for name, series in of_bridge(1).items()}


INCIDENTS = [
    # --- Blocked events
    pages_within(12, 'CeladonEventBlocked', 'a poison payment', {OLDEST: lambda t: t, BLOCKED: blocking}),
    pages_within(15, 'CeladonEventBlocked', 'a poison payment, and a restart every five minutes', poison_with_restarts(5 * MINUTE)),
    pages_within(15, 'CeladonEventBlocked', 'a poison payment, and a restart in its ninth minute', poison_with_restarts(8.5 * MINUTE)),
    pages_within(15, 'CeladonBridgeRestarting', 'a poison payment, and a restart every two minutes', poison_with_restarts(2 * MINUTE)),
    pages_within(12, 'CeladonEventBlocked', 'a poison payment, and a host that is silent for three minutes',
                 {BLOCKED: lambda t: blocking(t) if t < 4 * MINUTE else None, standby(BLOCKED): lambda t: blocking(t - 6.5 * MINUTE)}),
    never_pages('a payment blocks its account for eight minutes', lasting(8 * MINUTE, {OLDEST: lambda t: t, BLOCKED: blocking})),
    never_pages('one payment in four minutes is retried for 90 s', repeated_blocks(90, 4 * MINUTE)),
    never_pages('one payment in four minutes is retried for 165 s', repeated_blocks(165, 4 * MINUTE)),
    never_pages('one account of a quiet route is blocked for eight minutes',
                NO_DELIVERIES | lasting(8 * MINUTE, {HELD: 7, BLOCKED_EVENTS: lambda t: 7 if blocking(t) else 0})),

    # --- Slow APIs and bursts
    pages_within(32, 'CeladonStrictRouteLate', 'an account pays three times as fast as a slow API accepts its payments',
                 {OLDEST: lambda t: t * 2 / 3, HELD: lambda t: t * 2 // 3}),
    pages_within(22, 'CeladonStrictRouteLate', 'the payments of a burst wait for more than 20 minutes', {OLDEST: lambda t: t, HELD: 4000}),
    never_pages('a burst delays no other account, and ends after 19 minutes', lasting(19 * MINUTE, {OLDEST: lambda t: t, HELD: 4000})),
    pages_within(5, 'CeladonStrictRouteStalled', 'a burst fills the prefetch', {READY: 900, HELD: 5000}),
    never_pages('a burst fills the prefetch for two minutes', lasting(2 * MINUTE, {READY: 900, HELD: 5000})),
    pages_within(18, 'CeladonBacklogOld', 'a slow API leaves the backlog of a big account in RabbitMQ',
                 OWN_QUEUE | {READY: 900, HELD: 16, OLDEST: 48, DELIVERED: lambda t: 10_000 + t // 3}),
    never_pages('the backlog of a big account moves quickly', OWN_QUEUE | {READY: 900, HELD: 16, OLDEST: 2}),
    pages_within(5, 'CeladonStrictRouteStalled', 'the API hangs for the accounts that are not blocked',
                 NO_DELIVERIES | {HELD: 7, IN_FLIGHT: 1, BLOCKED_EVENTS: 7}),

    # --- Operators
    never_pages('one rolling restart', {STARTED: 1} | lasting(MINUTE, {UP: 0}) | lasting(2 * MINUTE, {READY: 900, CONSUMERS: 0})),
    pages_within(5, 'CeladonStrictRouteStalled', 'a forgotten pause', OWN_QUEUE | NO_DELIVERIES | {PAUSED: 1, HELD: 3}),
    never_pages('the standby is paused', {standby(PAUSED): 1, standby(HELD): 0}),
    never_pages('a route with an empty queue is paused in its configuration', NO_DELIVERIES | {PAUSED: 1, CONSUMERS: 0}),
    never_pages('all events belong to a diverted account', NO_DELIVERIES | {HELD: 7, DIVERTED: lambda t: 10 * t}),
    pages_within(5, 'CeladonStrictRouteStalled', 'the route of a divert queue is missing', NO_DIVERT_ROUTE),

    # --- RabbitMQ and Prometheus
    pages_within(6, 'CeladonStrictRouteStalled', 'the queue loses its majority, and reports zeros', NO_DELIVERIES | {CONSUMERS: 0}),
    pages_within(6, 'CeladonStrictRouteStalled', 'the queue loses its majority, and does not reply', NO_DELIVERIES | {CONSUMERS: None, READY: None}),
    pages_within(5, 'CeladonStrictRouteStalled', 'the queue of a big account has never had a consumer, so the sample is omitted',
                 OWN_QUEUE | NO_DELIVERIES | {CONSUMERS: None, READY: 900}, has_history=False),
    pages_within(6, 'CeladonBridgeNotScraped', 'Prometheus never reaches a bridge', {standby(UP): 0}, job='celadon'),
    pages_within(3, 'CeladonBridgeDown', 'a bridge has stopped', dict.fromkeys(HEALTHY) | {UP: 0}),

    # --- Dead letters
    pages_within(1, 'CeladonStrictDeadLetter', 'a dead letter is older than the first scrape', {DEAD_LETTERS: 1}, has_history=False),
    pages_within(1, 'CeladonStrictDeadLetter', 'another consumer has taken a dead letter', {DEAD_LETTERED: 1, DEAD_LETTERS: 0}),
    pages_within(6, 'CeladonStrictDeadLetter', 'an operator skips payments', dict.fromkeys([SKIPPED, DEAD_LETTERED, DEAD_LETTERS], lambda t: 1 + t // MINUTE)),
    Incident('a new Prometheus sees the counts of replayed dead letters', 6, set(), {UNPROCESSABLE: 9, DEAD_LETTERED: 9}, has_history=False),

    # --- A second fault
    pages_again_within(1, 'CeladonStrictRouteDeadLettering', 'a dead letter follows a skipped payment',
                       {SKIPPED: 1, UNPROCESSABLE: 0, DEAD_LETTERED: 1, DEAD_LETTERS: 1}, {UNPROCESSABLE: 1, DEAD_LETTERED: 2, DEAD_LETTERS: 2}),
    pages_again_within(1, 'CeladonStrictRouteDeadLettering', 'a dead letter follows a skipped payment, and zeros are omitted',
                       {SKIPPED: 1, DEAD_LETTERED: 1, DEAD_LETTERS: 1}, {UNPROCESSABLE: 1, DEAD_LETTERED: 2, DEAD_LETTERS: 2}),
    pages_again_within(5, 'CeladonStrictRouteStalled', 'the prefetch fills while a divert queue has no route', NO_DIVERT_ROUTE, {READY: 900}),
    pages_again_within(5, 'CeladonStrictRouteStalled', 'the prefetch fills while an account is blocked', {BLOCKED: blocking}, {READY: 900}),
    pages_again_within(5, 'CeladonStrictRouteStalled', 'the queue loses its majority while the standby is paused', {standby(PAUSED): 1}, {CONSUMERS: 0}),
    pages_again_within(3, 'CeladonBridgeDown', 'the active bridge stops while the standby is down', {standby(BUILD): 1, standby(UP): 0}, {UP: 0}),
]
