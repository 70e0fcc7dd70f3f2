/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/request.h"
#include "wire/bytes.h"
#include "wire/explain.h"
#include "wire/json_simple.h"
#include "wire/members.h"

#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* --- Encoding --------------------------------------------------------------------------------- */

static int put_timeout(int monitor_s, cel__buf *out)
{
        char text[32];
        int n = monitor_s > 0 ? snprintf(text, sizeof(text), "%d", monitor_s)
                              : snprintf(text, sizeof(text), "null");

        return cel__put_member_text(out, "_timeout", text, (size_t)n);
}

static int put_asked(const cel__request *q, cel__buf *out)
{
        if (q->asked)
                return cel__put_members_of(out, q->asked);

        int r = cel__put_member_string(out, "method", q->method);
        if (r >= 0)
                r = q->args ? cel__put_member(out, "args", q->args)
                            : cel__put_member_text(out, "args", "{}", 2);
        if (r >= 0 && q->name_space)
                r = cel__put_member_string(out, "namespace", q->name_space);
        if (r >= 0 && q->version)
                r = cel__put_member_string(out, "version", q->version);
        return r;
}

static int put_request(const cel__request *q, cel__buf *out)
{
        int r = put_asked(q, out);

        if (r >= 0 && q->msg_id) {
                r = cel__put_member_string(out, "_msg_id", q->msg_id);
                if (r >= 0)
                        r = cel__put_member_string(out, "_reply_q", q->reply_queue);
                if (r >= 0)
                        r = put_timeout(q->monitor_s, out);
        }
        if (r >= 0)
                r = cel__put_member_string(out, "_unique_id", q->unique_id);
        if (r >= 0 && q->context)
                r = cel__put_context(out, q->context);
        return r < 0 ? r : cel__put_members_end(out);
}

int cel__request_encode(const cel__request *request, cel__buf *out)
{
        cel__buf inner;

        if ((request->args && !json_is_object(request->args)) ||
            (request->context && !json_is_object(request->context)))
                return CEL_EINVAL;
        cel__buf_init(&inner, out->bytes_max);
        cel__buf_reserve(&inner, CEL__USUAL_BYTES, NULL);
        int r = put_request(request, &inner);
        if (r >= 0)
                r = cel__envelope_wrap((const char *)cel__buf_head(&inner), cel__buf_used(&inner), out);
        cel__buf_fini(&inner);
        return r;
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
static int seconds_of(const json_t *timeout)
{
        double s = json_number_value(timeout);

        return s >= 1 && s <= INT_MAX ? (int)s : 0;
}

static void check_caller(cel__request *q)
{
        if (!q->msg_id || !q->reply_queue || !*q->reply_queue) /* there is nobody to reply to */
                q->msg_id = q->reply_queue = NULL;
}

static int check_args(const json_t *message, cel__request *q, char *why, size_t why_bytes)
{
        q->args = json_object_get(message, "args");
        if (q->args && !json_is_object(q->args)) {
                cel__explain(why, why_bytes, "not a request: its args are not an object");
                return CEL_EDECODE;
        }
        return 0;
}

/* All but its strings. */
static int decode_rest(const json_t *message, cel__request *q, json_t **ret_context, char *why,
                       size_t why_bytes)
{
        int r = check_args(message, q, why, why_bytes);

        if (r < 0)
                return r;
        check_caller(q);
        q->monitor_s = q->msg_id ? seconds_of(json_object_get(message, "_timeout")) : 0;
        r = cel__get_context(message, ret_context);
        if (r < 0)
                return r;
        if (!*ret_context)
                *ret_context = cel__request_no_context();
        q->context = *ret_context;
        return q->context ? 0 : CEL_ENOMEM;
}

int cel__request_decode(const cel__envelope *envelope, cel__request *ret_request, json_t **ret_context,
                        char *why, size_t why_bytes)
{
        const json_t *message = envelope->message;
        cel__request q = {.version = "1.0", .unique_id = ""};
        const cel__string_member strings[] = {
                {"method", &q.method, true},         {"namespace", &q.name_space, false},
                {"_msg_id", &q.msg_id, false},       {"_reply_q", &q.reply_queue, false},
                {"_unique_id", &q.unique_id, false},
        };
        int r = cel__get_strings(message, "a request", strings, sizeof(strings) / sizeof(strings[0]), why,
                                 why_bytes);

        if (r >= 0 && json_object_get(message, "version")) { /* null is no version, and none is "1.0" */
                const cel__string_member version = {"version", &q.version, false};

                q.version = NULL;
                r = cel__get_strings(message, "a request", &version, 1, why, why_bytes);
        }
        if (r >= 0)
                r = decode_rest(message, &q, ret_context, why, why_bytes);
        if (r >= 0)
                *ret_request = q;
        return r;
}

/* Each string that is made a value of takes three allocations. So those of a usual request are only found, and copied behind the text that they
 * are in. False: it is to be parsed as a whole. */
static bool find_strings(cel__envelope *envelope, cel__request *q)
{
        cel__json_wanted wanted[] = {
                {.name = "method", .name_n = 6},   {.name = "namespace", .name_n = 9},
                {.name = "version", .name_n = 7},  {.name = "_msg_id", .name_n = 7},
                {.name = "_reply_q", .name_n = 8}, {.name = "_unique_id", .name_n = 10},
        };
        const char **const kept[] = {&q->method, &q->name_space,  &q->version,
                                     &q->msg_id, &q->reply_queue, &q->unique_id};
        enum { VERSION = 2, WANTED_N = sizeof(wanted) / sizeof(wanted[0]) };

        if (!envelope->unescaped || envelope->message)
                return false;
        json_t *message = cel__json_read_around(envelope->text, envelope->text_bytes, wanted, WANTED_N);
        if (!message || !wanted[0].text || wanted[VERSION].is_null ||
            !cel__keep_strings(envelope, CEL__KEPT_BYTES_MAX, wanted, WANTED_N, kept)) {
                json_decref(message);
                return false;
        }
        envelope->message = message;
        return true;
}

void cel__request_salvage(const void *body, size_t n, cel__envelope *envelope, cel__request *ret_request)
{
        cel__envelope_salvage(envelope, body, n);
        cel__request q = {.method = json_string_value(json_object_get(envelope->message, "method")),
                          .msg_id = json_string_value(json_object_get(envelope->message, "_msg_id")),
                          .reply_queue = json_string_value(json_object_get(envelope->message, "_reply_q")),
                          .unique_id = ""};

        check_caller(&q);
        *ret_request = q;
}

int cel__request_open(const void *body, size_t n, cel__envelope *ret_envelope, cel__request *ret_request,
                      json_t **ret_context, char *why, size_t why_bytes)
{
        cel__request q = {.version = "1.0", .unique_id = ""};
        cel__envelope *envelope = ret_envelope;

        *envelope = (cel__envelope){0};
        int r = cel__envelope_peel(body, n, true, CEL__KEPT_BYTES_MAX, envelope, why, why_bytes);
        if (r >= 0 && find_strings(envelope, &q)) {
                r = decode_rest(envelope->message, &q, ret_context, why, why_bytes);
        } else {
                if (r >= 0)
                        r = cel__envelope_parse(envelope, why, why_bytes);
                if (r >= 0)
                        r = cel__request_decode(envelope, &q, ret_context, why, why_bytes);
        }
        if (r < 0)
                cel__request_salvage(body, n, envelope, &q);
        *ret_request = q;
        return r;
}
