/* SPDX-License-Identifier: Apache-2.0
 *
 * Error responses of inbound routes, as problem details (RFC 9457). */
#ifndef CELADON_BRIDGE_PROBLEM_H
#define CELADON_BRIDGE_PROBLEM_H

#include "bridge/http/server.h"

typedef enum bridge_problem {
        BRIDGE_PROBLEM_NONE,
#define X(name, status, code, title) BRIDGE_PROBLEM_##name,
#include "bridge/inbound/problems.def"
#undef X
        BRIDGE_PROBLEMS_N,
} bridge_problem;

/* An in-flight request, see incoming.h. */
typedef struct bridge_incoming bridge_incoming;

/* The result of a request. */
typedef struct bridge_entry_outcome {
        bridge_problem problem;
        int status;         /* 0: the status in problems.def */
        bool maybe_stored;  /* the message may be in a queue despite the error */
        const char *title;  /* borrowed; NULL: the title in problems.def */
        char *detail;       /* owned; a sentence, or NULL */
        bridge_text reason; /* a detail for the log only; if empty, `detail` is logged */
} bridge_entry_outcome;

/* Set the request's error. `format` gives the detail, and may be NULL. Returns false, so that a step can return the result. */
bool bridge_problem_set(bridge_incoming *in, bridge_problem problem, const char *format, ...)
        CEL_PRINTF(3, 4);
const char *bridge_problem_code(bridge_problem problem);

/* Why the request failed, for the operator: without its body or secrets. Borrowed. */
const char *bridge_problem_reason(const bridge_entry_outcome *outcome);

/* Write the error response for in->outcome. */
void bridge_problem_answer(const bridge_incoming *in);

#endif
