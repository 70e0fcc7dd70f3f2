/* SPDX-License-Identifier: Apache-2.0
 *
 * The record of one run: every event, every request, and their outcomes. goals.c judges it. */
#ifndef CEL_TESTS_WEATHER_HISTORY_H
#define CEL_TESTS_WEATHER_HISTORY_H

#include "scenario.h"

typedef struct event {
        int64_t published_ms;
        unsigned tenant;
        bool poison;
        int64_t fails_until_ms;

        unsigned requests;                               /* that reached the API */
        unsigned rolls;                                  /* requests that could fail at random */
        int last_status;                                 /* as the client saw it */
        unsigned dead_attempts;                          /* x-celadon-attempts of the dead letter */
        bool order_blocked, too_old;                     /* the reason of the dead letter */
        int64_t first_request_ms, delivered_ms, dead_ms; /* or NEVER */
} event;

typedef struct request {
        int64_t began_ms, ended_ms; /* a request without a response ends at the route's timeout */
        event *event;               /* borrowed; NULL: the connection was refused */
        int status;
        unsigned retry_after_s;
        bool is_retry;
        bool has_poison; /* the request failed because of a poison message, which may be another event of its batch */
        bool hit_outage; /* that affects all requests */
} request;

/* A bridge that republishes more than this for each event only cycles its backlog through the delay queues. One delay is two republished
 * messages. The bound is 50 delays, and one more for every ten minutes of the run. */
static inline size_t republished_per_event_max(int64_t now_ms)
{
        return 2 * (size_t)(50 + now_ms / (10 * MINUTE));
}

enum { REPUBLISHED_IN_ANY_CASE = 5000 };

typedef struct history {
        const scenario *scenario; /* borrowed */
        event *events;            /* owned; in the order of publishing */
        size_t events_n, poison_n;
        size_t good_left, poison_left; /* neither delivered nor dead-lettered */
        request *requests;             /* owned; in the order of their beginnings */
        size_t requests_n, requests_capacity;
        size_t *last_of_tenant; /* owned; the latest event that was delivered, counted from 1 */

        size_t executions;  /* how often the API did an event's work */
        size_t overtaken;   /* events that were delivered after a later event of their tenant */
        size_t republished; /* events that the bridge published again, except dead letters */
        size_t delays;      /* those of them that went to a delay queue */
        bool cut_short;     /* the run was ended because the bridge republished too much */
        bool log_names_isolation_key;
        int64_t unacknowledged_ms_max; /* the longest time from a delivery to its acknowledgement or requeue */
        int64_t good_settled_ms;       /* when the last good event was delivered or dead-lettered */
        int64_t ended_ms;
} history;

/* Make the scenario's events. */
void history_init(history *h, const scenario *s);
void history_fini(history *h);

void history_add_request(history *h, request r);

/* The client has received a 2xx for the event. */
void history_note_delivery(history *h, event *e, int64_t now_ms);
void history_note_dead_letter(history *h, event *e, int64_t now_ms);

#endif
