/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/request/trace.h"

#include "base/random.h"
#include "bridge/event/message.h"

#include <celadon/error.h>
#include <string.h>

enum { FLAGS_AT = 53, FLAG_SAMPLED = 1, FLAG_RANDOM = 2 };
enum { PARENT_MAX = 512, STATE_MAX = 512, LONG_ENTRY = 128 };

static bool is_hex(const char *text, size_t n)
{
        return strspn(text, "0123456789abcdef") >= n;
}

static bool is_zero(const char *text, size_t n)
{
        return strspn(text, "0") >= n;
}

/* The form is version-trace-span-flags. Of a version that is not known, what looks like version 00 counts. */
bool bridge_trace_is_parent(const char *text)
{
        if (!text || strlen(text) < BRIDGE_TRACEPARENT_BYTES || text[2] != '-' ||
            text[BRIDGE_SPAN_ID_AT - 1] != '-' || text[FLAGS_AT - 1] != '-')
                return false;
        if (!is_hex(text, 2) || !is_hex(text + BRIDGE_TRACE_ID_AT, BRIDGE_TRACE_ID_DIGITS) ||
            !is_hex(text + BRIDGE_SPAN_ID_AT, BRIDGE_SPAN_ID_DIGITS) || !is_hex(text + FLAGS_AT, 2))
                return false;
        if (is_zero(text + BRIDGE_TRACE_ID_AT, BRIDGE_TRACE_ID_DIGITS) ||
            is_zero(text + BRIDGE_SPAN_ID_AT, BRIDGE_SPAN_ID_DIGITS) || memcmp(text, "ff", 2) == 0)
                return false;
        return !text[BRIDGE_TRACEPARENT_BYTES] ||
               (memcmp(text, "00", 2) != 0 && text[BRIDGE_TRACEPARENT_BYTES] == '-' &&
                strlen(text) <= PARENT_MAX && !bridge_has_control(text, strlen(text)));
}

unsigned bridge_trace_flags(const char *traceparent)
{
        char digit = traceparent[FLAGS_AT + 1];

        return (unsigned)(digit <= '9' ? digit - '0' : digit - 'a' + 10) & (FLAG_SAMPLED | FLAG_RANDOM);
}

bool bridge_trace_is_sampled(const char *traceparent)
{
        return traceparent && bridge_trace_flags(traceparent) & FLAG_SAMPLED;
}

void bridge_trace_make_child(const char *parent, char ret_child[BRIDGE_TRACEPARENT_BYTES + 1])
{
        static const char hex[] = "0123456789abcdef";
        uint64_t id = 0;

        while (id == 0)
                cel__random_bytes(&id, sizeof(id));
        memcpy(ret_child, parent, BRIDGE_TRACEPARENT_BYTES);
        ret_child[0] = ret_child[1] = '0';
        for (unsigned i = 0; i < BRIDGE_SPAN_ID_DIGITS; i++, id >>= 4)
                ret_child[BRIDGE_SPAN_ID_AT + i] = hex[id & 15];
        ret_child[FLAGS_AT] = '0';
        ret_child[FLAGS_AT + 1] = hex[bridge_trace_flags(parent)];
        ret_child[BRIDGE_TRACEPARENT_BYTES] = '\0';
}

/* Remove entries of more than `n_max` characters, from the end, until the rest is short enough. */
static void drop_entries(char *state, size_t n_max)
{
        char *end = state + strlen(state);

        while (strlen(state) > STATE_MAX && end > state) {
                char *start = end;

                while (start > state && start[-1] != ',')
                        start--;
                char *before = start > state ? start - 1 : start; /* the comma */
                if ((size_t)(end - start) > n_max) {
                        const char *rest = before == start && *end == ',' ? end + 1 : end;

                        memmove(before, rest, strlen(rest) + 1);
                }
                end = before;
        }
}

bool bridge_trace_state_fit(char *state)
{
        if (!state || bridge_has_control(state, strlen(state)))
                return false;
        drop_entries(state, LONG_ENTRY);
        drop_entries(state, 0);
        return *state && strlen(state) <= STATE_MAX;
}

/* A text as an AMQP header has it, or the attribute of a CloudEvent that came; NULL: neither does.
 * Errors: CEL_ENOMEM. */
static int find_text(const cel_message *message, const bridge_event *event, const char *header,
                     const char *attribute, char **ret_text)
{
        const char *text = event && event->message && event->message->is_cloudevent
                                   ? bridge_cloudevent_get(&event->message->cloudevent.attributes, attribute)
                                   : NULL;
        int r = cel_headers_get_str(message->headers, header, ret_text);

        if (r < 0 && r != CEL_ENOMEM && text) {
                *ret_text = strdup(text);
                return *ret_text ? 0 : CEL_ENOMEM;
        }
        return r == CEL_ENOMEM ? r : 0;
}

int bridge_trace_find(const bridge_event *event, char **ret_parent, char **ret_state)
{
        cel_auto_free char *parent = NULL, *state = NULL;
        int r = find_text(event->notification->raw, event, "traceparent", "ce-traceparent", &parent);

        if (r < 0 || !bridge_trace_is_parent(parent)) /* a state without its trace means nothing */
                return r;
        r = find_text(event->notification->raw, event, "tracestate", "ce-tracestate", &state);
        if (r < 0)
                return r;
        *ret_parent = CEL_TAKE(parent);
        if (bridge_trace_state_fit(state))
                *ret_state = CEL_TAKE(state);
        return 0;
}

bridge_trace_id bridge_trace_id_parse(const char *traceparent)
{
        bridge_trace_id id = {""};

        if (bridge_trace_is_parent(traceparent))
                memcpy(id.text, traceparent + BRIDGE_TRACE_ID_AT, sizeof(id.text) - 1);
        return id;
}

bridge_trace_id bridge_trace_id_find(const cel_message *message, const bridge_event *event)
{
        cel_auto_free char *parent = NULL;

        find_text(message, event, "traceparent", "ce-traceparent", &parent); /* out of memory: no id */
        return bridge_trace_id_parse(parent);
}
