/* SPDX-License-Identifier: Apache-2.0
 *
 * Answers of the bridge's own to requests that did not become messages (RFC 9457). */
#ifndef CELADON_BRIDGE_PROBLEM_H
#define CELADON_BRIDGE_PROBLEM_H

#include "bridge/http/server.h"

typedef enum bridge_problem {
        BRIDGE_PROBLEM_NONE,
#define X(name, status, code, title) BRIDGE_PROBLEM_##name,
#include "bridge/entry/answers.def"
#undef X
        BRIDGE_PROBLEMS_N,
} bridge_problem;

/* A request under way, see incoming.h. */
typedef struct bridge_incoming bridge_incoming;

/* The end of a request. */
typedef struct bridge_entry_outcome {
        bridge_problem problem;
        int status;         /* 0: the usual one of this problem */
        bool maybe_stored;  /* the message may be in a queue all the same */
        const char *title;  /* borrowed; NULL: the usual one of this problem */
        char *detail;       /* owned; a sentence; NULL: there is no more to say, or no memory for it */
        bridge_text reason; /* what only the log has; empty: no more than the detail */
} bridge_entry_outcome;

/* `format` is that of the detail; NULL: there is none. Returns false, for functions that return whether a request may go on. */
bool bridge_problem_set(bridge_incoming *in, bridge_problem problem, const char *format, ...)
        CEL_PRINTF(3, 4);
const char *bridge_problem_code(bridge_problem problem);

/* Answer with the problem that the request's outcome has. */
void bridge_problem_answer(const bridge_incoming *in);

#endif
