/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/inbound/incoming.h"

#include "base/random.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum { RETRY_S_MAX = 5 };

static const struct {
        int status;
        const char *code, *title;
} problems[] = {
        {202, "", ""},
#define X(name, status, code, title) {status, code, title},
#include "bridge/inbound/problems.def"
#undef X
};

bool bridge_problem_set(bridge_incoming *in, bridge_problem problem, const char *format, ...)
{
        va_list arguments;

        in->outcome.problem = problem;
        free(in->outcome.detail);
        va_start(arguments, format);
        if (!format || vasprintf(&in->outcome.detail, format, arguments) < 0)
                in->outcome.detail = NULL;
        va_end(arguments);
        return false;
}

const char *bridge_problem_code(bridge_problem problem)
{
        return problems[problem].code;
}

const char *bridge_problem_reason(const bridge_entry_outcome *outcome)
{
        return outcome->reason.n > 0 ? outcome->reason.bytes
               : outcome->detail     ? outcome->detail
                                     : problems[outcome->problem].title;
}

static const char *challenge_of(const bridge_guard_config *guard)
{
        if (guard->kind == BRIDGE_GUARD_BEARER)
                return "Bearer realm=\"celadon\"";
        if (guard->kind == BRIDGE_GUARD_BASIC)
                return "Basic realm=\"celadon\", charset=\"UTF-8\"";
        return guard->kind < BRIDGE_GUARD_STANDARD ? "Token realm=\"celadon\"" : "Signature";
}

void bridge_problem_answer(const bridge_incoming *in)
{
        const bridge_entry_outcome *outcome = &in->outcome;
        bridge_http_answer *answer = &in->request->answer;

        answer->status = outcome->status ? outcome->status : problems[outcome->problem].status;
        answer->type = "application/problem+json";
        if (answer->status == 503) /* jitter keeps clients from retrying together */
                bridge_text_printf(&answer->fields, "Retry-After: %u\r\n", 1 + cel__random() % RETRY_S_MAX);
        if (outcome->problem == BRIDGE_PROBLEM_CREDENTIALS)
                bridge_text_printf(&answer->fields, "WWW-Authenticate: %s\r\n",
                                   challenge_of(in->entry->guard.config));
        bridge_text_printf(&answer->body, "{\"status\":%d", answer->status);
        bridge_text_put_member(&answer->body, "code", problems[outcome->problem].code);
        bridge_text_put_member(&answer->body, "title",
                               outcome->title ? outcome->title : problems[outcome->problem].title);
        if (outcome->detail)
                bridge_text_put_member(&answer->body, "detail", outcome->detail);
        bridge_text_put_member(&answer->body, "id", in->id);
        bridge_text_put_member(&answer->body, "stored", outcome->maybe_stored ? "perhaps" : "no");
        bridge_text_puts(&answer->body, "}");
}
