/* SPDX-License-Identifier: Apache-2.0 */
#include "base/broker_error.h"
#include "test.h"

#include <string.h>

#define FACT(name) (1U << CEL__BROKER_##name)

/* Recorded from RabbitMQ 3.10 and 4.3. */
static const struct sample {
        const char *text;
        unsigned facts;
        const char *setting, *exchange, *permission, *remedy;
        int64_t limit, bytes_max;
} samples[] = {
        /* Both versions. The third text is shortened: AMQP cuts it after 255 bytes. */
        {"PRECONDITION_FAILED - invalid arg 'x-stream-offset' for queue 'c' in vhost 'test-1' of queue type rabbit_classic_queue",
         .facts = FACT(INVALID_ARGUMENT) | FACT(QUEUE_IS_CLASSIC)},
        {"PRECONDITION_FAILED - invalid arg 'x-stream-offset' for queue 'q' in vhost 'test-1' of queue type rabbit_quorum_queue",
         .facts = FACT(INVALID_ARGUMENT) | FACT(QUEUE_IS_QUORUM)},
        {"PRECONDITION_FAILED - invalid arg 'x-stream-offset' for queue 'long...",
         .facts = FACT(INVALID_ARGUMENT)},
        {"PRECONDITION_FAILED - invalid arg 'x-priority' for queue 's' in vhost 'test-1' of queue type rabbit_stream_queue",
         .facts = FACT(INVALID_ARGUMENT) | FACT(INVALID_PRIORITY)},
        {"PRECONDITION_FAILED - inequivalent arg 'x-delivery-limit' for queue 'q' in vhost 'test-1': received none but current is the value '1000000000' of type 'signedint'",
         .facts = 0, .setting = "x-delivery-limit", .limit = 1000000000},
        {"PRECONDITION_FAILED - inequivalent arg 'x-delivery-limit' for queue 'p' in vhost 'test-1': received the value '5' of type 'signedint' but current is none",
         .facts = FACT(NO_DELIVERY_LIMIT), .setting = "x-delivery-limit"},
        {"PRECONDITION_FAILED - inequivalent arg 'type' for exchange 'amq.direct' in vhost 'test-1': received 'topic' but current is 'direct'",
         .facts = 0, .setting = "type", .exchange = "amq.direct"},
        {"NOT_FOUND - no exchange 'e' in vhost 'test-1'", .facts = FACT(NO_EXCHANGE), .exchange = "e"},
        {"NOT_FOUND - no queue 'n' in vhost 'test-1'", .facts = FACT(NO_QUEUE)},
        {"PRECONDITION_FAILED - message size 20 is larger than configured max size 10", .facts = 0,
         .bytes_max = 10},
        {"PRECONDITION_FAILED - cannot declare queue 'z': queue limit in vhost 'test-1' (1) is reached",
         .facts = FACT(LIMIT_REACHED), .remedy = "max-queues"},
        {"NOT_ALLOWED - access to vhost 'test-1' refused for user 'celadon': connection limit (0) is reached",
         .facts = FACT(USER_DENIED) | FACT(LIMIT_REACHED) | FACT(LIMIT_IS_ZERO), .remedy = "max-connections"},
        /* 3.10 */
        {"PRECONDITION_FAILED - inequivalent arg 'x-queue-type' for queue 'p' in vhost 'test-1': received none but current is the value 'quorum' of type 'longstr'",
         .facts = 0, .setting = "x-queue-type", .remedy = "rabbit_quorum_queue"},
        {"ACCESS_REFUSED - access to topic 'k' in exchange 'amq.topic' in vhost 'test-1' refused for user 'test-1-user'",
         .facts = FACT(USER_DENIED) | FACT(TOPIC_DENIED), .exchange = "amq.topic"},
        {"ACCESS_REFUSED - access to exchange 'amq.default' in vhost 'test-1' refused for user 'test-1-user'",
         .facts = FACT(USER_DENIED) | FACT(EXCHANGE_DENIED), .exchange = "amq.default"},
        /* 4.3 */
        {"PRECONDITION_FAILED - inequivalent arg 'x-queue-type' for queue 'p' in vhost 'test-1': received 'classic' but current is 'quorum'",
         .facts = 0, .setting = "x-queue-type", .remedy = "rabbit_quorum_queue"},
        {"ACCESS_REFUSED - write access to topic 'k' in exchange 'amq.topic' in vhost 'test-1' refused for user 'test-1-user'",
         .facts = FACT(USER_DENIED) | FACT(TOPIC_DENIED), .exchange = "amq.topic", .permission = "write"},
        {"ACCESS_REFUSED - write access to exchange 'amq.default' in vhost 'test-1' refused for user 'test-1-user'",
         .facts = FACT(USER_DENIED) | FACT(EXCHANGE_DENIED), .exchange = "amq.default",
         .permission = "write"},
};

TEST(each_recorded_text_states_its_facts_and_no_others)
{
        for (const struct sample *s = samples; s < samples + sizeof(samples) / sizeof(samples[0]); s++) {
                const char *permission = cel__broker_error_permission(s->text),
                           *remedy = cel__broker_error_remedy(s->text);
                uint64_t bytes = 0, bytes_max = 0;

                for (cel__broker_fact fact = 0; fact <= CEL__BROKER_NO_DELIVERY_LIMIT; fact++)
                        CHECK_INT(cel__broker_error_states(s->text, fact), s->facts >> fact & 1);
                CHECK_INT(cel__broker_error_differs(s->text, s->setting ? s->setting : ""),
                          s->setting != NULL);
                CHECK(!cel__broker_error_differs(s->text, "durable"));
                CHECK(!s->exchange || cel__broker_error_names(s->text, "exchange", s->exchange));
                CHECK(!cel__broker_error_names(s->text, "exchange", "amq") &&
                      !cel__broker_error_names(s->text, "exchange", "test-1"));
                CHECK_INT(cel__broker_error_names(s->text, "topic", "k"),
                          (s->facts & FACT(TOPIC_DENIED)) != 0);
                CHECK_INT(cel__broker_error_delivery_limit(s->text), s->limit);
                CHECK_INT(cel__broker_error_sizes(s->text, &bytes, &bytes_max), s->bytes_max > 0);
                CHECK_INT(bytes_max, s->bytes_max);
                CHECK_STR(permission ? permission : "", s->permission ? s->permission : "");
                CHECK(!s->remedy || (remedy && strstr(remedy, s->remedy)));
        }
}
