/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/reply.h"
#include "wire/explain.h"
#include "wire/members.h"

#include <celadon/json.h>
#include <stdlib.h>
#include <string.h>

static int put_failure(const cel__reply *reply, cel__buf *out)
{
        if (!reply->failure)
                return cel__put_member_text(out, "failure", "null", 4);
        int r = cel__put_member_text(out, "failure", "", 0);
        return r < 0 ? r : cel__json_write_string(reply->failure, reply->failure_bytes, out);
}

static int put_reply(const cel__reply *reply, cel__buf *out)
{
        const char *text = reply->result_text;
        int r = text ? cel__put_member_text(out, "result", text, strlen(text))
                     : cel__put_member(out, "result", reply->result);

        if (r >= 0)
                r = put_failure(reply, out);
        if (r >= 0)
                r = reply->ending ? cel__put_member_text(out, "ending", "true", 4)
                                  : cel__put_member_text(out, "ending", "false", 5);
        if (r >= 0)
                r = cel__put_member_string(out, "_msg_id", reply->msg_id);
        if (r >= 0)
                r = cel__put_member_string(out, "_unique_id", reply->unique_id);
        return r < 0 ? r : cel__put_members_end(out);
}

int cel__reply_encode(const cel__reply *reply, cel__buf *out)
{
        cel__buf inner;

        cel__buf_init(&inner, out->bytes_max);
        cel__buf_reserve(&inner, CEL__USUAL_BYTES, NULL);
        int r = put_reply(reply, &inner);
        if (r >= 0)
                r = cel__envelope_wrap((const char *)cel__buf_head(&inner), cel__buf_used(&inner), out);
        cel__buf_fini(&inner);
        return r;
}

int cel__reply_decode(const cel__envelope *envelope, cel__reply *ret_reply, const char **ret_msg_id,
                      char *why, size_t why_bytes)
{
        const json_t *message = envelope->message, *failure = json_object_get(message, "failure");
        cel__reply reply = {.result = json_object_get(message, "result"), .unique_id = ""};
        const cel__string_member msg_id = {"_msg_id", &reply.msg_id, true};
        const cel__string_member unique_id = {"_unique_id", &reply.unique_id, false};
        int r = cel__get_strings(message, "a reply", &msg_id, 1, why, why_bytes);

        *ret_msg_id = reply.msg_id;
        if (r >= 0)
                r = cel__get_strings(message, "a reply", &unique_id, 1, why, why_bytes);
        if (r < 0)
                return r;
        if (failure && !json_is_null(failure) && !json_is_string(failure)) {
                cel__explain(why, why_bytes, "not a reply: its failure is neither null nor a string");
                return CEL_EDECODE;
        }
        if (json_string_length(failure) > 0) {
                reply.failure = json_string_value(failure);
                reply.failure_bytes = json_string_length(failure);
        }
        const json_t *ending = json_object_get(message, "ending");
        /* Peers of old sent the result in one message and the end in another: the result is what counts. */
        reply.ending = !ending || json_is_true(ending) || reply.failure ||
                       (reply.result && !json_is_null(reply.result));
        *ret_reply = reply;
        return 0;
}

/* The reply of a method that has returned, as all peers write it, is read without making values of anything but its result. False: it is to be
 * parsed as a whole. */
static bool find_result(cel__envelope *envelope, cel__reply *reply, json_t **ret_result)
{
        cel__json_wanted wanted[] = {
                {.name = "_msg_id", .name_n = 7},
                {.name = "_unique_id", .name_n = 10},
                {.name = "failure", .name_n = 7},
                {.name = "ending", .name_n = 6, .is_value = true},
                {.name = "result", .name_n = 6, .is_value = true},
        };
        const char **const kept[] = {&reply->msg_id, &reply->unique_id};
        const cel__json_wanted *failure = &wanted[2], *ending = &wanted[3], *result = &wanted[4];

        if (!envelope->unescaped || envelope->message)
                return false;
        bool usual = cel__json_skim(envelope->text, envelope->text_bytes, wanted,
                                    sizeof(wanted) / sizeof(wanted[0])) &&
                     wanted[0].text && !failure->text && json_is_true(ending->value) &&
                     cel__keep_strings(envelope, CEL__KEPT_BYTES_MAX, wanted, sizeof(kept) / sizeof(kept[0]),
                                       kept);
        json_decref(ending->value);
        if (!usual) {
                json_decref(result->value);
                return false;
        }
        reply->ending = true;
        reply->result = *ret_result = result->value;
        return true;
}

int cel__reply_open(const void *body, size_t n, cel__envelope *ret_envelope, cel__reply *ret_reply,
                    json_t **ret_result, const char **ret_msg_id, char *why, size_t why_bytes)
{
        cel__reply reply = {.unique_id = ""};
        cel__envelope *envelope = ret_envelope;

        *envelope = (cel__envelope){0};
        *ret_msg_id = NULL;
        int r = cel__envelope_peel(body, n, true, CEL__KEPT_BYTES_MAX, envelope, why, why_bytes);
        if (r >= 0 && find_result(envelope, &reply, ret_result)) {
                *ret_msg_id = reply.msg_id;
                *ret_reply = reply;
                return 0;
        }
        if (r >= 0)
                r = cel__envelope_parse(envelope, why, why_bytes);
        if (r >= 0) {
                r = cel__reply_decode(envelope, &reply, ret_msg_id, why, why_bytes);
        } else {
                cel__envelope_salvage(envelope, body, n);
                *ret_msg_id = json_string_value(json_object_get(envelope->message, "_msg_id"));
        }
        if (r < 0)
                return r;
        *ret_result = cel_json_ref(reply.result);
        json_object_del(envelope->message, "result");
        *ret_reply = reply;
        return 0;
}
