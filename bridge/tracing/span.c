/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. Every event may have a span, so the JSON is written directly, without a tree or printf(). OTLP/JSON has hexadecimal ids, numbers
 * for enums, and strings for 64-bit integers.
 *
 * The last error of an event is not exported, because that text can quote the response's body. */
#include "bridge/tracing/span.h"

#include "base/digits.h"
#include "bridge/yaml/checks.h"

#include <celadon/celadon.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define SPAN_KIND_CLIENT  "3"
#define STATUS_CODE_ERROR "2"

/* The start of an attribute, up to its value. */
#define STRING(key)  "{\"key\":\"" key "\",\"value\":{\"stringValue\":"
#define INTEGER(key) "{\"key\":\"" key "\",\"value\":{\"intValue\":\""

enum { FLAGS_PARENT_IS_REMOTE = 0x300 };

/* As bridge_text_puts(), but inline: copying literals of a known length saves a sixth of a span's instructions. */
static inline void put(bridge_text *to, const char *json)
{
        size_t n = strlen(json), end = to->n + n;

        if (end >= to->size || end > to->bytes_max) {
                bridge_text_put(to, json, n);
                return;
        }
        memcpy(to->bytes + to->n, json, n + 1);
        to->n = end;
}

static void put_number(bridge_text *to, int64_t number)
{
        char digits[CEL__DIGITS_BYTES];

        bridge_text_put(to, digits, cel__digits((uint64_t)number, digits));
}

static void put_string(bridge_text *to, const char *text)
{
        bridge_text_put_json(to, text, strlen(text));
}

static inline void put_substring_attribute(bridge_text *to, const char *start, const char *value, size_t n)
{
        put(to, start);
        bridge_text_put_json(to, value, n);
        put(to, "}}");
}

static inline void put_string_attribute(bridge_text *to, const char *start, const char *value)
{
        if (value && *value)
                put_substring_attribute(to, start, value, strlen(value));
}

static inline void put_integer_attribute(bridge_text *to, const char *start, int64_t value)
{
        put(to, start);
        put_number(to, value);
        put(to, "\"}}");
}

/* The configuration has checked that the URL is valid, and has no user name or password. */
static void put_server_attributes(bridge_text *to, const char *url)
{
        bool is_https = strncasecmp(url, "https:", 6) == 0;
        const char *authority = url + strlen(is_https ? "https://" : "http://");
        bool is_ipv6 = *authority == '[';
        const char *host = authority + is_ipv6;
        size_t host_n = strcspn(host, is_ipv6 ? "]" : ":/?#");
        const char *port = host + host_n + is_ipv6;
        long default_port = is_https ? 443 : 80;

        put_substring_attribute(to, "," STRING("url.full"), url, bridge_origin_bytes(url));
        put_substring_attribute(to, "," STRING("server.address"), host, host_n);
        put_integer_attribute(to, "," INTEGER("server.port"),
                              *port == ':' ? strtol(port + 1, NULL, 10) : default_port);
}

/* The verdict decides, so a status that the route accepts, such as a 409 for a duplicate, is not an error. */
static bool has_failed(const bridge_outcome *outcome)
{
        return !outcome || outcome->verdict.class != BRIDGE_OK;
}

static const char *error_type(const bridge_outcome *outcome, char digits[CEL__DIGITS_BYTES])
{
        if (!outcome)
                return "canceled";
        if (outcome->status == 0)
                return outcome->verdict.why;
        cel__digits((uint64_t)outcome->status, digits);
        return digits;
}

static void put_attributes(bridge_text *to, const bridge_span *span)
{
        const bridge_outcome *outcome = span->outcome;
        char digits[CEL__DIGITS_BYTES];

        put_string_attribute(to, STRING("http.request.method"), span->method);
        if (*span->url != '/')
                put_server_attributes(to, span->url);
        if (span->attempt > 1)
                put_integer_attribute(to, "," INTEGER("http.request.resend_count"), span->attempt - 1);
        if (outcome && outcome->status > 0)
                put_integer_attribute(to, "," INTEGER("http.response.status_code"), outcome->status);
        if (has_failed(outcome))
                put_string_attribute(to, "," STRING("error.type"), error_type(outcome, digits));
        put_string_attribute(to, "," STRING("celadon.route"), span->route);
        put_string_attribute(to, "," STRING("celadon.queue"), span->queue);
        put_string_attribute(to, "," STRING("celadon.event.id"), span->event_id);
        put_integer_attribute(to, "," INTEGER("celadon.attempt"), span->attempt);
        if (outcome)
                put_string_attribute(to, "," STRING("celadon.verdict"),
                                     span->is_answered ? bridge_proof_name(BRIDGE_PROOF_REPLY)
                                                       : bridge_class_names[outcome->verdict.class]);
}

void bridge_span_put(bridge_text *to, const bridge_span *span)
{
        put(to, "{\"traceId\":\"");
        bridge_text_put(to, span->traceparent + BRIDGE_TRACE_ID_AT, BRIDGE_TRACE_ID_DIGITS);
        put(to, "\",\"spanId\":\"");
        bridge_text_put(to, span->traceparent + BRIDGE_SPAN_ID_AT, BRIDGE_SPAN_ID_DIGITS);
        put(to, "\",\"parentSpanId\":\"");
        bridge_text_put(to, span->parent + BRIDGE_SPAN_ID_AT, BRIDGE_SPAN_ID_DIGITS);
        put(to, "\",\"flags\":");
        put_number(to, FLAGS_PARENT_IS_REMOTE | bridge_trace_flags(span->traceparent));
        if (span->tracestate) {
                put(to, ",\"traceState\":");
                put_string(to, span->tracestate);
        }
        put(to, ",\"kind\":" SPAN_KIND_CLIENT ",\"name\":");
        put_string(to, span->method);
        put(to, ",\"startTimeUnixNano\":\"");
        put_number(to, span->start_ns);
        put(to, "\",\"endTimeUnixNano\":\"");
        put_number(to, span->end_ns);
        put(to, "\",\"attributes\":[");
        put_attributes(to, span);
        put(to, has_failed(span->outcome) ? "],\"status\":{\"code\":" STATUS_CODE_ERROR "}}" : "]}");
}

void bridge_spans_put_head(bridge_text *to, const char *service_name)
{
        put(to, "{\"resourceSpans\":[{\"resource\":{\"attributes\":[");
        put_string_attribute(to, STRING("service.name"), service_name);
        put(to, "]},\"scopeSpans\":[{\"scope\":{\"name\":\"celadon\",\"version\":\"" CELADON_VERSION
                "\"},\"spans\":[");
}
