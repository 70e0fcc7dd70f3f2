/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/reply.h"
#include "wire/explain.h"
#include "wire/members.h"

int cel__reply_encode(const cel__reply *reply, cel__buf *out)
{
        const char *text = reply->result_text;
        cel__members object;

        cel__members_init(&object, out);
        cel__put_member(&object, "result", text ? NULL : reply->result, text ? text : "null");
        cel__put_member_bytes(&object, "failure", reply->failure, reply->failure_bytes);
        cel__put_member(&object, "ending", NULL, reply->ending ? "true" : "false");
        cel__put_member_string(&object, "_msg_id", reply->msg_id);
        cel__put_member_string(&object, "_unique_id", reply->unique_id);
        return cel__members_finish(&object, 2, out);
}

int cel__reply_open(const void *body, size_t n, cel__envelope *ret_envelope, cel__reply *ret_reply,
                    json_t **ret_result, char *why, size_t why_bytes)
{
        enum { MSG_ID, FAILURE = 2, ENDING, RESULT, MEMBERS_N };
        json_auto_t *result = NULL;
        cel__member members[MEMBERS_N] = {
                [MSG_ID] = {CEL__MEMBER("_msg_id"), .text = &ret_reply->msg_id},
                {CEL__MEMBER("_unique_id"), .text = &ret_reply->unique_id},
                [FAILURE] = {CEL__MEMBER("failure"), .text = &ret_reply->failure},
                [ENDING] = {CEL__MEMBER("ending")},
                [RESULT] = {CEL__MEMBER("result"), .value = &result},
        };
        cel__member whom = members[MSG_ID];

        *ret_envelope = (cel__envelope){0};
        *ret_reply = (cel__reply){.unique_id = ""};
        int r = cel__envelope_open(body, n, ret_envelope, why, why_bytes);
        if (r >= 0)
                r = cel__envelope_pick(ret_envelope, (cel__picking){members, .members_n = MEMBERS_N}, why,
                                       why_bytes);
        bool is_message = r >= 0 || cel__envelope_salvage(ret_envelope, body, n, &whom, 1);
        if (is_message && !ret_reply->msg_id)
                ret_reply->msg_id = "";
        if (r >= 0)
                r = cel__json_check_texts(members, FAILURE, 1, "a reply", why, why_bytes);
        if (r < 0)
                return r;
        if (!ret_reply->failure && members[FAILURE].found.kind > CEL__JSON_NULL) {
                cel__explain(why, why_bytes, "not a reply: its failure is neither null nor a string");
                return CEL_EDECODE;
        }
        ret_reply->failure_bytes = members[FAILURE].text_n;
        if (ret_reply->failure_bytes == 0)
                ret_reply->failure = NULL;
        cel__json_kind ending = members[ENDING].found.kind;
        /* Peers of old sent the result in one message and the end in another: the result is what counts. */
        ret_reply->ending = !ending || ending == CEL__JSON_TRUE || ret_reply->failure ||
                            (result && !json_is_null(result));
        ret_reply->result = *ret_result = CEL_TAKE(result);
        return 0;
}
