/* SPDX-License-Identifier: Apache-2.0
 *
 * JSON that is written with the digits of its source: the same JSON. And any text on its way through a program that has only
 * doubles. */
#include "bridge/text/long_integers.h"
#include "bridge/text/slices.h"
#include "fuzz.h"

#include <celadon/notification.h>
#include <stdlib.h>
#include <string.h>

/* NULL: it is no JSON object or array. */
static cel_decoded_notification *read(const char *text, size_t n, const json_t **ret_json)
{
        cel_message *message = calloc(1, sizeof(*message)); /* borrowed by what is read */
        cel_decoded_notification *decoded = NULL;
        char why[256];

        MUST(message);
        message->body = text;
        message->body_bytes = n;
        MUST(cel_notification_decode(message, true, why, sizeof(why), &decoded) >= 0);
        *ret_json = cel_decoded_notification_get(decoded)->message;
        return decoded;
}

static void free_read(cel_decoded_notification *decoded)
{
        void *message = (void *)(uintptr_t)cel_decoded_notification_get(decoded)->raw;

        cel_decoded_notification_free(decoded);
        free(message);
}

static void write_and_compare(const char *text, size_t n)
{
        const json_t *json, *again;
        cel_decoded_notification *first = read(text, n, &json), *second;
        const cel_notification *came = cel_decoded_notification_get(first);
        bridge_text out = {.bytes_max = SIZE_MAX / 2};

        if (json) {
                bridge_put_compact(&out, came->body, came->body_bytes, 100);
                MUST(out.error == 0);
                second = read(out.bytes, out.n, &again);
                MUST(json_equal(json, again));
                free_read(second);
        }
        bridge_text_fini(&out);
        free_read(first);
}

static void hide_and_restore(const char *text, size_t n)
{
        bridge_long_integers integers;
        size_t hidden_n, restored_n;
        char *hidden = bridge_long_integers_hide(text, n, &integers, &hidden_n);
        char *restored = hidden ? bridge_long_integers_restore(&integers, hidden, hidden_n, &restored_n)
                                : NULL;

        MUST(restored && strlen(restored) <= restored_n);
        if (integers.n == 0)
                MUST(restored_n == n && memcmp(restored, text, n) == 0);
        free(restored);
        free(hidden);
        bridge_long_integers_fini(&integers);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
        char *text = malloc(n + 1);

        MUST(text);
        memcpy(text, data, n);
        text[n] = '\0';
        write_and_compare(text, n);
        hide_and_restore(text, n);
        free(text);
        return 0;
}
