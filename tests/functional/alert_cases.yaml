# SPDX-License-Identifier: Apache-2.0
# Cases for monitoring/alerts.yaml, which test_bridge_monitoring.py hands to `promtool test rules`. Series have one value a minute, in
# promtool's notation. `firing` lists all alerts that fire after 30 minutes.

- name: a healthy, busy bridge with a long queue that moves quickly
  firing: []
  series:
    up: 1x30
    build_info: 1x30
    connected: 1x30
    broker_connected{broker="default"}: 1x30
    parked_overdue{broker="default"}: 0x30
    config_newer_waits: 0x30
    concurrency_limit{route="r"}: 16x30
    source_connected{route="r"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    breaker_state{route="r"}: 0x30
    certificate_expiring{route="r"}: 0x30
    oldest_unsettled_seconds{route="r"}: 0.1x30
    settled_total{route="r",outcome="ok"}: 0+10000x30
    settled_total{route="r",outcome="dead"}: 7x30
    queue_messages{queue="q",use="source"}: 50000x30
    queue_messages{queue="dead",use="dead_letter"}: 7x10 0x20

- name: the bridge has died
  firing: [CeladonBridgeDown, CeladonNoBridge]
  series: {up: 1x5 0x25, build_info: 1x5 stale}
- name: a pod is replaced by a pod that never starts
  firing: [CeladonNoBridge]
  series:
    up: 1x5 stale
    build_info: 1x5 stale
    up{instance="b"}: _x6 0x24
- name: the bridge crashes every few minutes
  firing: [CeladonBridgeRestarting]
  series: {build_info: 1x30, process_start_time_seconds: 1x18 2x2 3x2 4x5}
- name: another program crashes every few minutes
  firing: []
  series: {process_start_time_seconds: 1x18 2x2 3x2 4x5}
- name: another program has died
  firing: []
  series: {up: 1x5 0x25}

- name: one of two brokers is down, which also explains why the route does not consume
  firing: [CeladonBrokerDisconnected]
  series:
    connected: 0x30
    broker_connected{broker="events/1"}: 1x30
    broker_connected{broker="events/2"}: 0x30
    concurrency_limit{route="r"}: 16x30
- name: a broker restarts
  firing: []
  series:
    broker_connected{broker="default"}: 1x28 0 0

- name: one of thousands of routes does not consume, so its sample is omitted
  firing: [CeladonRouteNotConsuming]
  series:
    connected: 1x30
    concurrency_limit{route="r"}: 16x30

- name: a route holds events and delivers none
  firing: [CeladonRouteStalled]
  series:
    oldest_unsettled_seconds{route="r"}: 20x30
    settled_total{route="r",outcome="ok"}: 0+100x10 1000x20
    settled_total{route="r",outcome="parked"}: 0+5x30
- name: a route is idle
  firing: []
  series:
    oldest_unsettled_seconds{route="r"}: 0x30
    settled_total{route="r",outcome="ok"}: 5x30
- name: an event is blocked while other events are delivered
  firing: [CeladonEventBlocked]
  series:
    oldest_unsettled_seconds{route="r"}: 0x15 0+60x15
    settled_total{route="r",outcome="ok"}: 0+100x30
- name: an event stays blocking through consumer timeouts, and through a failover to a bridge that has just received it
  firing: [CeladonEventBlocked]
  series:
    oldest_unsettled_seconds{route="r"}: 100x30
    blocked_seconds{route="r"}: 0x5 60+60x20 0 60+60x3
    settled_total{route="r",outcome="ok"}: 0+100x30
- name: a poison message blocks its key for five minutes
  firing: []
  series:
    blocked_seconds{route="r"}: 0x25 60+60x4
    settled_total{route="r",outcome="ok"}: 0+100x30
- name: blocked keys have just filled the window
  firing: [CeladonKeysStalled]
  series:
    order_window{route="r"}: 5000x30
    order_blocked_events{route="r"}: 0x29 5000
    order_stalled{route="r"}: 0x29 1
- name: blocked keys fill half of the window
  firing: [CeladonWindowHalfBlocked]
  series:
    order_window{route="r"}: 5000x30
    order_blocked_events{route="r"}: 0x29 2500
- name: blocked keys fill less than half of the window, and the route of a diverted key is full
  firing: []
  series:
    order_window{route="r"}: 5000x30
    order_blocked_events{route="r"}: 2499x30
    order_window{route="diverted"}: 0x30
    order_blocked_events{route="diverted"}: 16x30
- name: the retries of a quiet route fail
  firing: [CeladonRouteFailing]
  series:
    concurrency_limit{route="r"}: 16x30
    attempts_failed_total{route="r"}: 0x15 3 4x9 5x4
- name: a retry of a quiet route succeeds on another bridge
  firing: []
  series:
    concurrency_limit{route="r"}: 16x30
    attempts_failed_total{route="r"}: 0x15 3x15
    settled_total{route="r",outcome="ok",instance="b"}: 0x17 1x13
- name: a tenant fails
  firing: [CeladonTenantsInTrouble]
  series:
    keys_in_trouble{route="r"}: 0x10 1x20
- name: an operator has paused a route for a short time
  firing: []
  series:
    paused{route="r"}: 0x10 1x20
- name: an operator has forgotten a paused route
  firing: [CeladonRoutePaused]
  series:
    connected: 1x30
    paused{route="r"}: 1x30
    concurrency_limit{route="r"}: 16x30
    oldest_unsettled_seconds{route="r"}: 20x30

- name: an API is down, and the circuit breaker is half-open for some probes
  firing: [CeladonCircuitBreakerOpen]
  series:
    oldest_unsettled_seconds{route="r"}: 20x30
    breaker_state{route="r"}: 1x26 2 1 2 1
    breaker_open_seconds_total{route="r"}: 0+55x30
- name: a standby keeps its open circuit breaker after the active bridge has recovered
  firing: []
  series:
    oldest_unsettled_seconds{route="r"}: 20x10 0x20
    attempts_failed_total{route="r"}: 0+60x10 600x20
    breaker_state{route="r"}: 1x30
    breaker_open_seconds_total{route="r"}: 0+60x30
    breaker_state{route="r",instance="b"}: 0x30
- name: a quiet route fails, beside a standby whose circuit breaker has stayed open
  firing: [CeladonRouteFailing]
  series:
    oldest_unsettled_seconds{route="r"}: 0x30
    attempts_failed_total{route="r"}: 600x30
    breaker_state{route="r"}: 1x30
    breaker_open_seconds_total{route="r"}: 0+60x30
    breaker_state{route="r",instance="b"}: 0x30
    concurrency_limit{route="r",instance="b"}: 16x30
    attempts_failed_total{route="r",instance="b"}: 0+1x30
- name: the active bridge probes with delayed events, beside a standby with a closed circuit breaker
  firing: [CeladonCircuitBreakerOpen]
  series:
    oldest_unsettled_seconds{route="r"}: 0x30
    attempts_failed_total{route="r"}: 0+6x30
    breaker_state{route="r"}: 1x30
    breaker_open_seconds_total{route="r"}: 0+60x30
    breaker_state{route="r",instance="b"}: 0x30
- name: an API is back, and its route still ramps up
  firing: []
  series:
    breaker_state{route="r"}: 1x20 2x10
    breaker_open_seconds_total{route="r"}: 0+60x20 1200x10

- name: the first dead letter of a route
  firing: [CeladonDeadLettersGrowing]
  series:
    settled_total{route="r",outcome="dead"}: 0x27 1 1 1

- name: dead letters from before the first scrape
  firing: [CeladonDeadLettersWaiting]
  series:
    queue_messages{queue="dead",use="dead_letter"}: 7x30

- name: events circulate through a backlog queue, and few are delivered
  firing: [CeladonRouteBacklogOld]
  series:
    settled_total{route="a.b",outcome="ok"}: 0+10x30
    settled_total{route="a.b",outcome="parked"}: 0+1000x30
    queue_messages{queue="team.park.for.a.b",use="parked"}: 2500x30
- name: a backlog queue moves quickly, and a delay queue is long
  firing: []
  series:
    settled_total{route="r",outcome="ok"}: 0+1000x30
    queue_messages{queue="celadon.park.for.r",use="parked"}: 2500x30
    queue_messages{queue="celadon.park.delay.1h",use="parked"}: 90000x30
- name: the API is too slow for a backlog
  firing: [CeladonBacklogOld]
  series:
    source_info{route="r",queue="q"}: 1x30
    settled_total{route="r",outcome="ok"}: 0+100x30
    queue_messages{queue="q",use="source"}: 2500x30
- name: two bridges together are fast enough for the same backlog
  firing: []
  series:
    source_info{route="r",queue="q"}: 1x30
    source_info{route="r",queue="q",instance="b"}: 1x30
    settled_total{route="r",outcome="ok"}: 0+100x30
    settled_total{route="r",outcome="ok",instance="b"}: 0+100x30
    queue_messages{queue="q",use="source"}: 2500x30
    queue_messages{queue="q",use="source",instance="b"}: 2500x30
- name: an operator has purged the backlog
  firing: []
  series:
    source_info{route="r",queue="q"}: 1x30
    settled_total{route="r",outcome="dead"}: 0x30
    queue_messages{queue="q",use="source"}: 2500x25 0x5

- name: two bridges report the same overdue events
  firing: [CeladonDelayedEventsOverdue]
  series:
    parked_overdue{broker="default"}: 0x20 3x10
    parked_overdue{broker="default",instance="b"}: 0x20 3x10

- name: no bridge can consume the due queue
  firing: [CeladonDelayedEventsOverdue]
  series:
    queue_messages{queue="celadon.park.due",use="parked"}: 0x10 3x20

- name: the first 503 of a quiet inbound route
  firing: [CeladonInboundErrors]
  series:
    answers_total{route="r",status="202",code=""}: 5x30
    answers_total{route="r",status="503",code="no_queue"}: _x25 1x5
- name: a busy inbound route has rare errors, a shutdown, errors of its service, and a scanner
  firing: []
  series:
    answers_total{route="r",status="202",code=""}: 0+1000x30
    answers_total{route="r",status="503",code="away"}: 0+1x30
    answers_total{route="r",status="503",code="stopping"}: 0x24 500x5
    answers_total{route="r",status="500",code=""}: 0+100x30
    answers_total{route="r",status="401",code="credentials"}: 0+100x30
    http_refused_total{code="no_route"}: 0x20 100x9
- name: the senders have the wrong secret
  firing: [CeladonInboundRejected]
  series:
    answers_total{route="r",status="202",code=""}: 0+10x10 100x19
    answers_total{route="r",status="401",code="credentials"}: _x11 10+10x19
- name: the senders use a path that has no route
  firing: [CeladonInboundUnrouted]
  series:
    http_refused_total{code="no_route"}: 0+1x30

- name: a client certificate is due for renewal
  firing: [CeladonCertificateExpiring]
  series:
    certificate_expiring{route="r"}: 0x10 1x20

- name: a reload has failed
  firing: [CeladonReloadPending]
  series: {config_newer_waits: 0x10 1x20}
- name: a full disk has lost log lines
  firing: [CeladonLogLinesLost]
  series: {log_lost_total: 0x20 7x10}
- name: log lines were lost long ago
  firing: []
  series: {log_lost_total: 0x5 7x25}
- name: a reload has waited briefly for a secret
  firing: []
  series: {config_newer_waits: 0x25 1x5}

- name: the burst of a healthy key has filled the prefetch of a strict route for three minutes
  firing: [CeladonStrictRouteStalled]
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    settled_total{route="r",outcome="ok"}: 0+600x30
    queue_consumers{queue="q",use="source"}: 1x30
    queue_messages{queue="q",use="source"}: 0x26 900x3
- name: a short burst fills the prefetch of a strict route
  firing: []
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    settled_total{route="r",outcome="ok"}: 0+600x30
    queue_consumers{queue="q",use="source"}: 1x30
    queue_messages{queue="q",use="source"}: 0x27 900x2
    held{route="r"}: 5000x30
- name: a backlog waits in the own queue of a blocked account
  firing: []
  series:
    strict_info{route="r",order="queue",dead_letter_queue="dead"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    queue_consumers{queue="q",use="source"}: 1x30
    queue_messages{queue="q",use="source"}: 0x20 900x9
    held{route="r"}: 16x30
- name: a strict route with order by queue has no consumer, so the sample is omitted
  firing: [CeladonStrictRouteStalled]
  series:
    strict_info{route="r",order="queue",dead_letter_queue="dead"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    queue_messages{queue="q",use="source"}: 0x25 900x4
- name: a rolling restart leaves a strict route without a consumer for a moment
  firing: []
  series:
    strict_info{route="r",order="queue",dead_letter_queue="dead"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    queue_messages{queue="q",use="source"}: 0x20 900x9
    queue_consumers{queue="q",use="source"}: 1x28 0 0
- name: a strict route is paused with a few prefetched events
  firing: [CeladonStrictRouteStalled]
  series:
    strict_info{route="r",order="queue",dead_letter_queue="dead"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    queue_consumers{queue="q",use="source"}: 1x30
    paused{route="r"}: 0x25 1x4
    held{route="r"}: 3x30
- name: a standby of a strict route is paused
  firing: []
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    queue_consumers{queue="q",use="source"}: 1x30
    paused{route="r"}: 0x25 1x4
    held{route="r"}: 0x30
- name: the route of a divert queue is missing
  firing: [CeladonStrictRouteStalled]
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    settled_total{route="r",outcome="ok"}: 0+600x30
    divert_info{route="r",queue="d"}: 1x30
    queue_messages{queue="d",use="divert"}: 0x25 5x4
    queue_consumers{queue="d",use="divert"}: 0x30
- name: one account of a quiet strict route is blocked
  firing: []
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    held{route="r"}: 0x20 7x9
    order_blocked_events{route="r"}: 0x21 7x8
- name: a strict route holds events of healthy keys, and has delivered none for four minutes
  firing: [CeladonStrictRouteStalled]
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    held{route="r"}: 0x20 7x9
    inflight{route="r"}: 0x20 1x9
    order_blocked_events{route="r"}: 0x21 7x8
    settled_total{route="r",outcome="ok"}: 0+600x26 15600x3
- name: a strict route holds events of a healthy key, and only diverts them
  firing: []
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    held{route="r"}: 7x30
    settled_total{route="r",outcome="ok"}: 600x30
    settled_total{route="r",outcome="diverted"}: 0+600x30
- name: a poison message has blocked a strict route for twelve minutes, with a restart every five minutes
  firing: [CeladonEventBlocked]
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    settled_total{route="r",outcome="ok"}: 0+600x30
    blocked_seconds{route="r"}: 0x18 60+60x3 stale 0 60+60x2 stale 0 60
- name: a silent host has interrupted the block of a strict route for three minutes
  firing: [CeladonEventBlocked]
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    settled_total{route="r",outcome="ok"}: 0+600x30
    blocked_seconds{route="r"}: 0x18 60+60x3 stale _ 0 60+60x4
- name: a poison message has blocked a strict route for eight minutes
  firing: []
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    settled_total{route="r",outcome="ok"}: 0+600x30
    blocked_seconds{route="r"}: 0x22 60+60x7
- name: the block of a strict route ended three minutes ago
  firing: []
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    settled_total{route="r",outcome="ok"}: 0+600x30
    blocked_seconds{route="r"}: 0+60x27 0x2
- name: the events of a healthy burst wait in a strict route for half an hour
  firing: []
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    settled_total{route="r",outcome="ok"}: 0+600x30
    blocked_seconds{route="r"}: 0x30
    oldest_unsettled_seconds{route="r"}: 0+60x30
- name: the queue of a strict route has no leader, and reports zeros
  firing: [CeladonStrictRouteStalled]
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    queue_consumers{queue="q",use="source"}: 1x26 0x3
    queue_messages{queue="q",use="source"}: 0x30
- name: the queue of a strict route has no leader, and does not reply
  firing: [CeladonStrictRouteStalled]
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    queue_consumers{queue="q",use="source"}: 1x26 stale
    queue_messages{queue="q",use="source"}: 0x26 stale
- name: a strict route with an empty queue is paused in its configuration
  firing: []
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    queue_consumers{queue="q",use="source"}: 1x20 0x9
    queue_messages{queue="q",use="source"}: 0x30
    paused{route="r"}: 0x20 1x9
- name: a strict route has a dead letter from before the first scrape
  firing: [CeladonStrictDeadLetter]
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    queue_messages{queue="dead",use="dead_letter"}: _x29 1x1
- name: another consumer has taken the dead letter of a strict route
  firing: [CeladonStrictDeadLetter, CeladonDeadLettersGrowing]
  series:
    strict_info{route="r",order="key",dead_letter_queue="dead"}: 1x30
    source_info{route="r",queue="q"}: 1x30
    settled_total{route="r",outcome="dead"}: 0x29 1
