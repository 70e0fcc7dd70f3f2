/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/request.h"
#include "base/digits.h"
#include "wire/explain.h"
#include "wire/members.h"

#include <limits.h>
#include <stdatomic.h>

/* --- Encoding --------------------------------------------------------------------------------- */

static void put_asked(cel__members *object, const cel__request *q)
{
        cel__put_member_string(object, "method", q->method);
        cel__put_member(object, "args", q->args, "{}");
        if (q->name_space)
                cel__put_member_string(object, "namespace", q->name_space);
        if (q->version)
                cel__put_member_string(object, "version", q->version);
}

int cel__request_encode(const cel__request *request, cel__buf *out)
{
        char timeout[CEL__DIGITS_BYTES] = "null";
        cel__members object;

        if (request->args && !json_is_object(request->args))
                return CEL_EINVAL;
        cel__members_init(&object, out);
        if (request->asked)
                cel__put_members_of(&object, request->asked);
        else
                put_asked(&object, request);
        if (request->msg_id) {
                if (request->monitor_s > 0)
                        cel__digits((uint64_t)request->monitor_s, timeout);
                cel__put_member_string(&object, "_msg_id", request->msg_id);
                cel__put_member_string(&object, "_reply_q", request->reply_queue);
                cel__put_member(&object, "_timeout", NULL, timeout);
        }
        cel__put_member_string(&object, "_unique_id", request->unique_id);
        cel__put_context(&object, request->context);
        return cel__members_finish(&object, 2, out);
}

/* --- Contexts --------------------------------------------------------------------------------- */

json_t *cel__request_no_context(void)
{
        static _Atomic(json_t *) shared;
        json_t *there = atomic_load_explicit(&shared, memory_order_acquire);

        if (there)
                return there;
        json_t *made = json_object();
        if (!made)
                return NULL;
        made->refcount = (size_t)-1; /* so jansson marks what it does not count, as json_null() */
        if (atomic_compare_exchange_strong(&shared, &there, made))
                return made;
        made->refcount = 1; /* another thread was quicker */
        json_decref(made);
        return there;
}

/* --- Decoding --------------------------------------------------------------------------------- */

/* Rounded as by Python's int(); 0 for what is no number, or none that makes sense. */
static int seconds_of(const cel__json *timeout)
{
        double s = timeout->kind == CEL__JSON_INTEGER || timeout->kind == CEL__JSON_REAL
                           ? cel__json_real(timeout)
                           : 0;

        return s >= 1 && s <= INT_MAX ? (int)s : 0;
}

static void check_caller(cel__request *q)
{
        if (!q->msg_id || !q->reply_queue || !*q->reply_queue) /* there is nobody to reply to */
                q->msg_id = q->reply_queue = NULL;
}

static int read_request(cel__envelope *envelope, cel__request *q, json_t **ret_context, char *why,
                        size_t why_bytes)
{
        enum { VERSION = 5, ARGS, TIMEOUT, MEMBERS_N };
        cel__member members[MEMBERS_N] = {
                {CEL__MEMBER("method"), .text = &q->method},
                {CEL__MEMBER("namespace"), .text = &q->name_space},
                {CEL__MEMBER("_msg_id"), .text = &q->msg_id},
                {CEL__MEMBER("_reply_q"), .text = &q->reply_queue},
                {CEL__MEMBER("_unique_id"), .text = &q->unique_id},
                [VERSION] = {CEL__MEMBER("version"), .text = &q->version},
                [ARGS] = {CEL__MEMBER("args"), .value = &envelope->values},
                [TIMEOUT] = {CEL__MEMBER("_timeout")},
        };
        json_auto_t *context = NULL;
        const cel__picking picking = {members, MEMBERS_N, .prefix = CEL__CONTEXT_PREFIX, .others = &context};
        int r = cel__envelope_pick(envelope, picking, why, why_bytes);

        if (r >= 0)
                r = cel__json_check_texts(members, ARGS, 1, "a request", why, why_bytes);
        if (r < 0)
                return r;
        q->args = envelope->values;
        if (q->args && !json_is_object(q->args)) {
                cel__explain(why, why_bytes, "not a request: its args are not an object");
                return CEL_EDECODE;
        }
        if (!members[VERSION].found.kind) /* null is no version, and none is "1.0" */
                q->version = "1.0";
        check_caller(q);
        q->monitor_s = q->msg_id ? seconds_of(&members[TIMEOUT].found) : 0;
        q->context = *ret_context = context ? CEL_TAKE(context) : cel__request_no_context();
        return q->context ? 0 : CEL_ENOMEM;
}

void cel__request_salvage(const void *body, size_t n, cel__envelope *envelope, cel__request *ret_request)
{
        cel__member members[] = {{CEL__MEMBER("method"), .text = &ret_request->method},
                                 {CEL__MEMBER("_msg_id"), .text = &ret_request->msg_id},
                                 {CEL__MEMBER("_reply_q"), .text = &ret_request->reply_queue}};

        *ret_request = (cel__request){.unique_id = ""};
        cel__envelope_salvage(envelope, body, n, members, sizeof(members) / sizeof(members[0]));
        check_caller(ret_request);
}

int cel__request_open(const void *body, size_t n, cel__envelope *ret_envelope, cel__request *ret_request,
                      json_t **ret_context, char *why, size_t why_bytes)
{
        *ret_envelope = (cel__envelope){0};
        *ret_request = (cel__request){.unique_id = ""};
        int r = cel__envelope_open(body, n, ret_envelope, why, why_bytes);

        if (r >= 0)
                r = read_request(ret_envelope, ret_request, ret_context, why, why_bytes);
        if (r < 0)
                cel__request_salvage(body, n, ret_envelope, ret_request);
        return r;
}
