/* SPDX-License-Identifier: Apache-2.0
 *
 * Message bodies: the two ways to open an envelope agree, what was opened can be wrapped again, and
 * notifications come out. */
#include "fuzz.h"
#include "wire/json_text.h"
#include "wire/notification.h"

#include <string.h>

static void check_sentence(const char *why)
{
        MUST(*why && strlen(why) < 300);
        for (; *why; why++)
                MUST(*why >= ' ' && *why <= '~');
}

/* Open it, and make values of the message. */
static int open_parsed(const void *body, size_t n, cel__envelope *envelope, char why[300])
{
        int r = cel__envelope_open(body, n, envelope, why, 300);

        if (r < 0)
                return r;
        envelope->values = json_object();
        r = cel__envelope_pick(envelope, (cel__picking){.prefix = "", .others = &envelope->values}, why, 300);
        if (r < 0)
                cel__envelope_fini(envelope);
        return r;
}

/* A blank in front changes nothing, except that the short cut for Python's envelopes is not taken. */
static void check_other_way(const uint8_t *data, size_t n, int expected, const cel__envelope *envelope)
{
        cel_auto_free char *body = malloc(n + 1);
        cel__envelope other;
        char why[300];

        MUST(body);
        body[0] = ' ';
        memcpy(body + 1, data, n);
        MUST(open_parsed(body, n + 1, &other, why) == expected);
        if (expected < 0)
                return;
        MUST(other.version == envelope->version);
        if (other.version == 2) {
                MUST(other.text_bytes == envelope->text_bytes);
                MUST(memcmp(other.text, envelope->text, other.text_bytes) == 0);
        }
        MUST(json_equal(other.values, envelope->values));
        cel__envelope_fini(&other);
}

static void check_round_trip(const cel__envelope *envelope)
{
        cel__envelope again;
        char why[300];
        cel__buf buf;

        cel__buf_init(&buf, 16 << 20);
        MUST(cel__envelope_wrap(envelope->text, envelope->text_bytes, &buf) == 0);
        MUST(cel__envelope_open(cel__buf_head(&buf), cel__buf_used(&buf), &again, why, sizeof(why)) == 0);
        MUST(again.version == 2 && again.text_bytes == envelope->text_bytes);
        MUST(memcmp(again.text, envelope->text, again.text_bytes) == 0);
        cel__envelope_fini(&again);
        cel__buf_fini(&buf);
}

static void check_notification(cel__envelope *envelope)
{
        cel_notification notification = {0};
        char why[300] = "";
        json_auto_t *whole = CEL_TAKE(envelope->values);
        int r = cel__notification_read(envelope, NULL, true, &notification, why, sizeof(why));

        if (r < 0) {
                MUST(r == CEL_EDECODE);
                check_sentence(why);
                return;
        }
        MUST(notification.publisher_id && notification.event_type && notification.priority);
        MUST(notification.message_id && notification.timestamp && json_equal(notification.message, whole));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
        cel__envelope envelope;
        char why[300] = "";
        int r = open_parsed(data, n, &envelope, why);

        if (n > 0)
                check_other_way(data, n, r, &envelope);
        if (r < 0) {
                MUST(r == CEL_EDECODE || r == CEL_EVERSION);
                check_sentence(why);
                return 0;
        }
        MUST(json_is_object(envelope.values));
        check_notification(&envelope);
        if (envelope.version == 2)
                check_round_trip(&envelope);
        cel__envelope_fini(&envelope);
        return 0;
}
