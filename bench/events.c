/* SPDX-License-Identifier: Apache-2.0 */
#include "events.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ID_DIGITS = 32, PAYMENT_BYTES = 500, PATTERN_BYTES_MAX = 120 * 1024 };

static const char id_placeholder[] = "################################";
static char *pattern; /* the body of events_publish(), with a placeholder for each id */

/* `text` as a JSON document; the caller frees it. */
static char *dump(json_t *document)
{
        char *text = document ? json_dumps(document, JSON_ENSURE_ASCII) : NULL;

        if (!text) {
                fprintf(stderr, "cannot make a notification\n");
                exit(1);
        }
        json_decref(document);
        return text;
}

static char *notification(const char *id)
{
        char *message = dump(json_pack(
                "{s:s, s:s, s:s, s:s, s:{s:s, s:s, s:s, s:s, s:i, s:i}, s:s, s:s, s:s}", "message_id", id,
                "publisher_id", "compute.host-1", "event_type", "compute.instance.create.end", "priority",
                "INFO", "payload", "instance_id", id, "host", "h1", "state", "active", "image", "debian",
                "memory_mb", 2048, "vcpus", 2, "timestamp", "2026-01-01 00:00:00.000001", "_unique_id", id,
                "_context_request_id", "req-5e3f2a86-8d5c-4c8a-b5a7-6f2f3f0c9d11"));
        char *body = dump(json_pack("{s:s, s:s}", "oslo.version", "2.0", "oslo.message", message));

        free(message);
        return body;
}

void events_declare(amqp_connection_state_t conn, const char *exchange, const char *key, const char *queue)
{
        amqp_bytes_t queue_name = amqp_cstring_bytes(queue);

        amqp_exchange_declare(conn, PEER_CHANNEL, amqp_cstring_bytes(exchange), amqp_cstring_bytes("topic"),
                              0, 0, 0, 0, amqp_empty_table);
        peer_expect(amqp_get_rpc_reply(conn), "declare the exchange");
        amqp_queue_declare(conn, PEER_CHANNEL, queue_name, 1, 0, 0, 0, amqp_empty_table);
        peer_expect(amqp_get_rpc_reply(conn), "find the queue");
        amqp_queue_bind(conn, PEER_CHANNEL, queue_name, amqp_cstring_bytes(exchange), amqp_cstring_bytes(key),
                        amqp_empty_table);
        peer_expect(amqp_get_rpc_reply(conn), "bind the queue");
}

static size_t publish_body(amqp_connection_state_t conn, const char *exchange, const char *key,
                           const char *id, const char *body)
{
        amqp_basic_properties_t properties = {
                ._flags = AMQP_BASIC_CONTENT_TYPE_FLAG | AMQP_BASIC_CONTENT_ENCODING_FLAG |
                          AMQP_BASIC_DELIVERY_MODE_FLAG | AMQP_BASIC_PRIORITY_FLAG,
                .content_type = amqp_cstring_bytes("application/json"),
                .content_encoding = amqp_cstring_bytes("utf-8"),
                .delivery_mode = AMQP_DELIVERY_PERSISTENT,
        };
        const char *traceparent = getenv("CELADON_BENCH_TRACEPARENT");
        amqp_table_entry_t header = {amqp_cstring_bytes("traceparent"), {.kind = AMQP_FIELD_KIND_UTF8}};

        if (traceparent) {
                header.value.value.bytes = amqp_cstring_bytes(traceparent);
                properties._flags |= AMQP_BASIC_HEADERS_FLAG;
                properties.headers = (amqp_table_t){.num_entries = 1, .entries = &header};
        }
        if (id) {
                properties._flags |= AMQP_BASIC_MESSAGE_ID_FLAG;
                properties.message_id = amqp_cstring_bytes(id);
        }
        peer_expect_ok(amqp_basic_publish(conn, PEER_CHANNEL, amqp_cstring_bytes(exchange),
                                          amqp_cstring_bytes(key), 0, 0, &properties,
                                          amqp_cstring_bytes(body)),
                       "publish");
        return strlen(body);
}

void events_load_pattern(const char *path)
{
        static char loaded[PATTERN_BYTES_MAX];
        FILE *file = fopen(path, "re");

        if (!file || fread(loaded, 1, sizeof(loaded) - 1, file) == 0 || !feof(file)) {
                fprintf(stderr, "%s must be a readable file of less than %zu bytes\n", path,
                        sizeof(loaded) - 1);
                exit(1);
        }
        fclose(file);
        pattern = loaded;
}

/* The JSON is encoded only once, because the publisher shares the cores with the contender. */
size_t events_publish(amqp_connection_state_t conn, const char *exchange, const char *key, long number)
{
        char id[ID_DIGITS + 1], body[PATTERN_BYTES_MAX];

        if (!pattern)
                pattern = notification(id_placeholder);
        snprintf(id, sizeof(id), "%032lx", number);
        snprintf(body, sizeof(body), "%s", pattern);
        for (char *at = body; (at = strstr(at, id_placeholder));)
                memcpy(at, id, ID_DIGITS);
        return publish_body(conn, exchange, key,
                            strncmp(body, "{\"oslo.", strlen("{\"oslo.")) == 0 ? NULL : id, body);
}

size_t events_publish_payment(amqp_connection_state_t conn, const char *exchange, const char *key,
                              long number)
{
        char id[ID_DIGITS + 1], body[PAYMENT_BYTES + 1];

        snprintf(id, sizeof(id), "%032lx", number);
        int n = snprintf(
                body, sizeof(body),
                "{\"message_id\": \"%s\", \"account\": \"a%03u\", \"amount\": 1999, \"currency\": \"EUR\", \"reference\": \"",
                id, events_account(number));
        memset(body + n, 'x', sizeof(body) - (size_t)n);
        strcpy(body + PAYMENT_BYTES - 2, "\"}");
        return publish_body(conn, exchange, key, id, body);
}

unsigned events_account(long number)
{
        uint64_t mixed = (uint64_t)number * 0x9e3779b97f4a7c15U;

        return (unsigned)((mixed * mixed >> 32) % EVENTS_ACCOUNTS);
}
