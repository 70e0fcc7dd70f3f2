/* SPDX-License-Identifier: Apache-2.0
 *
 * What a look at a broker and at APIs has found: one line each. */
#ifndef CELADON_BRIDGE_FINDINGS_H
#define CELADON_BRIDGE_FINDINGS_H

#include <celadon/base.h>
#include <stdbool.h>

enum { BRIDGE_FINDING_BYTES = 1024 }; /* of a line, its end included */

typedef enum bridge_gravity {
        BRIDGE_WRONG,  /* the bridge would not start, or lose events */
        BRIDGE_RISK,   /* it works until something happens that may happen */
        BRIDGE_UNSEEN, /* nobody looked */
        BRIDGE_FINE,
        BRIDGE_GRAVITIES_N,
} bridge_gravity;

typedef struct bridge_findings {
        void (*on_finding)(bridge_gravity gravity, const char *line,
                           void *arg); /* `line` is valid during the call */
        void *arg;                     /* borrowed */
        const char *log_id; /* static; findings become warnings with this id; NULL: `on_finding` gets them */
        unsigned n[BRIDGE_GRAVITIES_N];
        const char *broker;  /* borrowed; is put before what is told; NULL: there is only one */
        bool is_broker_away; /* it was not reached: who looks once more need not wait for it again */
} bridge_findings;

/* Tell one: what it is, and after a colon or comma what would be right. */
void bridge_find(bridge_findings *findings, bridge_gravity gravity, const char *format, ...) CEL_PRINTF(3, 4);

/* "wrong", "risk", "unseen", "fine". */
const char *bridge_gravity_name(bridge_gravity gravity);

#endif
