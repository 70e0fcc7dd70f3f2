# SPDX-License-Identifier: Apache-2.0
# Cases for monitoring/alerts.yaml, which test_bridge_monitoring.py hands to `promtool test rules`. Series have one value a minute, in
# promtool's notation. `firing` lists all alerts that fire after 30 minutes. The cases of strict routes are in strict_incidents.py.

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

- name: a standby takes over a schedule, and a slot is late for ten minutes
  firing: []
  series:
    schedule_active{route="r"}: 1x25 0x5
    schedule_active{route="r",instance="b"}: 0x28 1x2
    schedule_overdue_seconds{route="r",instance="b"}: 0x28 600x2
    celadon_worker_schedule_active{schedule="s"}: 1x25 stale
    celadon_worker_schedule_active{schedule="s",instance="b"}: 0x28 1x2
    celadon_worker_schedule_overdue_seconds{schedule="s",instance="b"}: 0x28 600x2
- name: a schedule is active in no bridge, although another schedule is
  firing: [CeladonScheduleInactive]
  series:
    schedule_active{route="r"}: 1x20 0x10
    schedule_active{route="r",instance="b"}: 0x30
    schedule_active{route="other"}: 1x30
- name: a schedule has just been paused
  firing: []
  series:
    schedule_active{route="r"}: 1x10 0x20
    paused{route="r"}: 0x10 1x20
    schedule_overdue_seconds{route="other"}: 0x10 0+60x20
    paused{route="other"}: 0x10 1x20
- name: a slot of a route is overdue
  firing: [CeladonScheduleOverdue]
  series:
    schedule_active{route="r"}: 1x30
    schedule_overdue_seconds{route="r"}: 0x10 0+60x20
- name: a worker is only a standby, and no worker is active
  firing: [CeladonWorkerScheduleInactive]
  series:
    celadon_worker_schedule_active{schedule="s"}: 0x30
- name: the only worker of a schedule has vanished
  firing: [CeladonWorkerScheduleInactive]
  series:
    celadon_worker_schedule_active{schedule="s"}: 1x10 stale
- name: a slot of a worker is overdue
  firing: [CeladonWorkerScheduleOverdue]
  series:
    celadon_worker_schedule_active{schedule="s"}: 1x30
    celadon_worker_schedule_overdue_seconds{schedule="s"}: 0x10 0+60x20

- name: the daily run of a route needs almost its whole timeout
  firing: []
  series:
    schedule_active{route="r"}: 1x30
    concurrency_limit{route="r"}: 1x30
    settled_total{route="r",outcome="ok"}: 3x30
    oldest_unsettled_seconds{route="r"}: 0x20 55+60x9
- name: the daily run of a route keeps failing
  firing: [CeladonRouteStalled, CeladonRouteFailing, CeladonEventBlocked]
  series:
    schedule_active{route="r"}: 1x30
    concurrency_limit{route="r"}: 1x30
    settled_total{route="r",outcome="ok"}: 3x30
    attempts_failed_total{route="r"}: 0x14 1+1x15
    oldest_unsettled_seconds{route="r"}: 0x14 5+60x15
- name: the daily run of a worker has failed twice, and waits in a delay queue
  firing: [CeladonWorkerScheduleFailing]
  series:
    celadon_worker_schedule_active{schedule="s"}: 1x30
    celadon_worker_handled_total{queue="s"}: 0x30
    celadon_worker_retried_total{queue="s"}: 0x13 1 2x15
    celadon_worker_handled_total{queue="other"}: 0+5x30
- name: a run has failed before the worker's first scrape
  firing: [CeladonWorkerScheduleFailing]
  series:
    celadon_worker_schedule_active{schedule="s"}: _x14 1x16
    celadon_worker_retried_total{queue="s"}: _x14 1x16
- name: a new worker repeats a failed run before its first scrape, and a queue without a schedule fails
  firing: []
  series:
    celadon_worker_schedule_active{schedule="s"}: 1x15 stale
    celadon_worker_retried_total{queue="s"}: 0x12 1x2 stale
    celadon_worker_schedule_active{schedule="s",instance="b"}: _x16 1x14
    celadon_worker_handled_total{queue="s",instance="b"}: _x16 1x14
    celadon_worker_retried_total{queue="other"}: 0+1x30
    celadon_worker_dead_lettered_total{queue="other"}: 0+1x30
- name: a worker's retry has succeeded, and its dead letter is old
  firing: []
  series:
    celadon_worker_schedule_active{schedule="s"}: 1x30
    celadon_worker_retried_total{queue="s"}: 0x12 1x17
    celadon_worker_handled_total{queue="s"}: 0x22 1x7
    celadon_worker_dead_lettered_total{queue="s"}: 1x30
- name: a slot of a worker has become a dead letter
  firing: [CeladonWorkerScheduleDeadLetter]
  series:
    celadon_worker_schedule_active{schedule="s"}: 1x30
    celadon_worker_dead_lettered_total{queue="s"}: 0x28 1x1
- name: a slot has become a dead letter before the worker's first scrape
  firing: [CeladonWorkerScheduleDeadLetter]
  series:
    celadon_worker_schedule_active{schedule="s"}: _x25 1x5
    celadon_worker_dead_lettered_total{queue="s"}: _x25 1x5
- name: the run of a Django task is postponed again and again
  firing: [CeladonWorkerScheduleFailing]
  series:
    celadon_worker_schedule_active{schedule="s"}: 1x30
    celadon_worker_handled_total{queue="s"}: 0x10 1+1x19
    celadon_worker_task_seconds_count{queue="s",task="t",outcome="retry"}: _x11 1+1x19
- name: the second attempt of a Django task has succeeded
  firing: []
  series:
    celadon_worker_schedule_active{schedule="s"}: 1x30
    celadon_worker_retried_total{queue="s"}: 0x12 1x17
    celadon_worker_handled_total{queue="s"}: 0x13 1x16
    celadon_worker_task_seconds_count{queue="s",task="t",outcome="failure"}: _x13 1x17
    celadon_worker_task_seconds_count{queue="s",task="t",outcome="success"}: _x14 1x16
- name: failed Django tasks wait in their records, also through a restart of the only worker
  firing: [CeladonWorkerTasksFailed]
  series:
    celadon_worker_failed_tasks{queue="q"}: 0x10 2x13 stale
    celadon_worker_failed_tasks{queue="q",instance="b"}: _x28 2x2
- name: an operator has dismissed the failed Django tasks
  firing: []
  series:
    celadon_worker_failed_tasks{queue="q"}: 2x28 0x1
- name: a Django task has only just failed
  firing: []
  series:
    celadon_worker_failed_tasks{queue="q"}: 0x24 1x5
