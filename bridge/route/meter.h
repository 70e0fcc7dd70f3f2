/* SPDX-License-Identifier: Apache-2.0
 *
 * What a route counts and measures, from its start on. It is counted where it happens, and told in metrics.c and admin.c. */
#ifndef CELADON_BRIDGE_METER_H
#define CELADON_BRIDGE_METER_H

#include "bridge/verdict/attempts.h"

#include <celadon/clock.h>
#include <celadon/http.h>

enum {
        BRIDGE_BUCKETS = 14,
        BRIDGE_CODES_MAX = 48, /* pairs of class and code; whatever an API makes up beyond is "other" */
        BRIDGE_CODE_BYTES = 24,
        BRIDGE_PARK_RUNGS_MAX = 8,
};

/* A histogram; its buckets' bounds are those it is always used with. */
typedef struct bridge_histogram {
        uint64_t counts[BRIDGE_BUCKETS + 1]; /* the last one: beyond all bounds */
        int64_t sum_us;
} bridge_histogram;

extern const int64_t bridge_request_bounds_us[BRIDGE_BUCKETS];
extern const int64_t bridge_e2e_bounds_us[BRIDGE_BUCKETS];

void bridge_histogram_add(bridge_histogram *histogram, const int64_t bounds_us[BRIDGE_BUCKETS], int64_t us);

typedef enum bridge_phase {
        BRIDGE_PHASE_DNS,
        BRIDGE_PHASE_CONNECT,
        BRIDGE_PHASE_TLS,
        BRIDGE_PHASE_TTFB,
        BRIDGE_PHASE_TOTAL,
        BRIDGE_PHASES,
} bridge_phase;

extern const char *const bridge_phase_names[BRIDGE_PHASES];

typedef struct bridge_code_count {
        bridge_class class;
        char code[BRIDGE_CODE_BYTES]; /* a status, or why there is none */
        uint64_t n;
} bridge_code_count;

typedef struct bridge_meter {
        uint64_t received, released;
        cel_time last_received, last_settled;
        uint64_t ambiguous;              /* attempts after which the API may or may not have the event */
        uint64_t dead[BRIDGE_REASONS_N]; /* by bridge_reason */
        uint64_t parked[BRIDGE_PARK_RUNGS_MAX]; /* by rung */
        uint64_t delayed[BRIDGE_DELAYS_N];      /* parked events, by bridge_delay */
        uint64_t connected, reused;             /* requests that went over a new connection, or a kept one */
        uint64_t order_key_missing;             /* events that lacked a field of order_key */
        uint64_t attempts, failed;
        bridge_code_count codes[BRIDGE_CODES_MAX];
        unsigned codes_n;
        bridge_histogram phases[BRIDGE_PHASES];
        bridge_histogram e2e;                    /* from the event's own time to the answer that was OK */
        unsigned inflight;                       /* requests under way */
        struct bridge_delivery *oldest, *newest; /* borrowed; a list: see bridge_journal_enter() */
        unsigned in_hand;
        size_t in_hand_bytes;
        bool dead_letters_failing; /* the last one could not be published */
        bool parks_failing;        /* likewise, the last copy of an event that was to be parked */
        bool responses_failing;    /* the last publish to the response queue failed */
        bool jq_failing;           /* the last start of celadon-jq failed */

        cel_time failing_since; /* when the first of the route's consecutive `failures` was sent */
        cel_time retry_due; /* of the events that were parked since the last failure, the latest; 0: none */
        uint64_t dead_at_last_success; /* the route's `dead` when an attempt last succeeded */

        /* When the log said that an attempt failed, if only in the name of another route. 0: never. */
        cel_time failure_told;

        /* Events that the API has refused again while it took others, since the log said so; and when that was. 0: never. */
        uint64_t refusals;
        cel_time refusals_told;
} bridge_meter;

/* A request has ended, which took `us` in all. */
void bridge_meter_attempt(bridge_meter *meter, const bridge_outcome *outcome, const cel_http_timings *timings,
                          int64_t us);

/* Add the histograms of another route. */
void bridge_meter_add_times(bridge_meter *meter, const bridge_meter *other);

#endif
