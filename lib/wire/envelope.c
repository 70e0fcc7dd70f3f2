/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. What Python peers send is always the same envelope, byte for byte, around a string in which
 * only quotes and backslashes are escaped (all else is escaped inside it). It is checked and unescaped in one
 * pass. Anything that looks different, wrong or not, goes through the reader; both ways yield the same. */
#include "wire/envelope.h"
#include "base/plain.h"
#include "base/scan.h"
#include "wire/bytes.h"
#include "wire/explain.h"
#include "wire/version.h"

#include <stdlib.h>
#include <string.h>

static const char prefix[] = "{\"oslo.version\": \"2.0\", \"oslo.message\": \"";
static const char suffix[] = "\"}";

enum { PREFIX_BYTES = sizeof(prefix) - 1, SUFFIX_BYTES = sizeof(suffix) - 1 };

/* Undo the escapes of one byte; false when there is anything else that is not plain ASCII. */
static bool unescape(const uint8_t *text, size_t n, char *to, size_t *ret_n)
{
        enum { STEP_BYTES_MAX = CEL__CHUNK_BYTES + 2 }; /* a chunk and an escape */
        const uint8_t *end = text + n, *chunks_end = n > STEP_BYTES_MAX ? end - STEP_BYTES_MAX : text;
        const char *start = to;

        while (text < end) {
                while (text <
                       chunks_end) { /* plain bytes and escaped quotes, which are nearly all of a message */
                        size_t plain = cel__plain_at(text, CEL__CHUNK_BYTES);

                        memcpy(to, text, CEL__CHUNK_BYTES);
                        text += plain;
                        to += plain;
                        if (memcmp(text, "\\\"", 2) == 0) {
                                *to++ = '"';
                                text += 2;
                        } else if (plain < CEL__CHUNK_BYTES) {
                                break;
                        }
                }
                uint8_t c = *text++;
                if (c == '\\') {
                        if (text == end || (*text != '"' && *text != '\\'))
                                return false;
                        c = *text++;
                } else if (c == '"' || c < ' ' || c >= 0x80) {
                        return false;
                }
                *to++ = (char)c;
        }
        *to = '\0';
        *ret_n = (size_t)(to - start);
        return true;
}

int cel__envelope_open_usual(const char *body, size_t n, cel__envelope *envelope)
{
        if (n < PREFIX_BYTES + SUFFIX_BYTES || memcmp(body, prefix, PREFIX_BYTES) != 0 ||
            memcmp(body + n - SUFFIX_BYTES, suffix, SUFFIX_BYTES) != 0)
                return 0;

        cel_auto_free char *text = malloc(n - PREFIX_BYTES - SUFFIX_BYTES + 1);

        if (!text)
                return CEL_ENOMEM;
        if (!unescape((const uint8_t *)body + PREFIX_BYTES, n - PREFIX_BYTES - SUFFIX_BYTES, text, &n))
                return 0;
        *envelope = (cel__envelope){.version = 2, .text = text, .text_bytes = n};
        envelope->unescaped = CEL_TAKE(text);
        return 1;
}

static int open_any(const char *body, size_t n, cel__envelope *envelope, char *why, size_t why_bytes)
{
        cel_auto_free char *texts = NULL;
        const char *version = NULL;
        cel__member members[] = {{CEL__MEMBER("oslo.version"), .text = &version},
                                 {CEL__MEMBER("oslo.message")}};
        const cel__json *message = &members[1].found;
        /* What cannot be an envelope is not read twice. */
        bool may_be = memchr(body, '\\', n) || memmem(body, n, "oslo.message", strlen("oslo.message"));
        int r = may_be ? cel__json_pick(body, n, "the body", &(cel__picking){members, 2, .texts = &texts},
                                        why, why_bytes)
                       : 0;

        if (r < 0)
                return r;
        if (!members[0].found.kind || !message->kind) {
                *envelope = (cel__envelope){.version = 1, .text = body, .text_bytes = n};
                return 0;
        }
        if (!version) {
                cel__explain(why, why_bytes, "the envelope's version is not a string; \"2.0\" is supported");
                return CEL_EVERSION;
        }
        if (cel__version_compatible("2.0", version) != 1) {
                cel__explain(why, why_bytes, "envelope version \"%s\" is not supported; \"2.0\" is", version);
                return CEL_EVERSION;
        }
        if (!cel__json_is_text(message)) {
                cel__explain(why, why_bytes, "the envelope's oslo.message is not a string");
                return CEL_EDECODE;
        }
        char *text = malloc(cel__json_bytes(message) + 1);
        if (!text)
                return CEL_ENOMEM;
        *envelope = (cel__envelope){.version = 2,
                                    .text = text,
                                    .text_bytes = cel__json_unescape(message, text),
                                    .unescaped = text};
        return 0;
}

int cel__envelope_open(const void *body, size_t n, cel__envelope *ret_envelope, char *why, size_t why_bytes)
{
        if (n == 0) {
                cel__explain(why, why_bytes, "the body is empty");
                return CEL_EDECODE;
        }
        int r = cel__envelope_open_usual(body, n, ret_envelope);
        if (r == 0)
                r = open_any(body, n, ret_envelope, why, why_bytes);
        return r < 0 ? r : 0;
}

int cel__envelope_pick(cel__envelope *envelope, cel__picking picking, char *why, size_t why_bytes)
{
        const char *what = envelope->version == 2 ? "the message in the envelope" : "the body";

        picking.texts = &envelope->texts;
        return cel__json_pick(envelope->text, envelope->text_bytes, what, &picking, why, why_bytes);
}

bool cel__envelope_salvage(cel__envelope *envelope, const void *body, size_t n, cel__member *members,
                           size_t members_n)
{
        if (envelope->text || cel__envelope_open(body, n, envelope, NULL, 0) >= 0) {
                body = envelope->text;
                n = envelope->text_bytes;
        }
        return cel__json_salvage(body, n, &(cel__picking){members, members_n, .texts = &envelope->texts});
}

void cel__envelope_fini(cel__envelope *envelope)
{
        json_decref(envelope->values);
        free(envelope->texts);
        free(envelope->unescaped);
        *envelope = (cel__envelope){0};
}

int cel__envelope_keep_text(cel__envelope *envelope)
{
        if (envelope->unescaped)
                return 0;
        envelope->unescaped = strndup(envelope->text, envelope->text_bytes);
        if (!envelope->unescaped)
                return CEL_ENOMEM;
        envelope->text = envelope->unescaped;
        return 0;
}

/* Escape quotes and backslashes, which makes the text at most twice as long. NULL: it has something else to escape. */
static uint8_t *put_quoted(uint8_t *to, const uint8_t *text, const uint8_t *end)
{
        for (;;) {
                size_t plain = cel__copy_plain(to, text, end);

                to += plain;
                text += plain;
                if (text == end)
                        return to;
                if (*text != '"' && *text != '\\')
                        return NULL;
                to = cel__put_u8(to, '\\');
                to = cel__put_u8(to, *text++);
        }
}

/* Wrap a message that is short, and as our own writers write it. False: it has to be measured. */
static bool wrap_usual(const char *inner, size_t n, cel__buf *out)
{
        enum { SHORT_BYTES_MAX = 4096 };
        const uint8_t *text = (const uint8_t *)inner;
        uint8_t *start = n <= SHORT_BYTES_MAX
                                 ? cel__buf_reserve(out, PREFIX_BYTES + 2 * n + SUFFIX_BYTES, NULL)
                                 : NULL;

        if (!start)
                return false;
        uint8_t *to = put_quoted(cel__put_bytes(start, prefix, PREFIX_BYTES), text, text + n);
        if (!to)
                return false;
        to = cel__put_bytes(to, suffix, SUFFIX_BYTES);
        cel__buf_commit(out, (size_t)(to - start));
        return true;
}

int cel__envelope_wrap(const char *inner, size_t n, cel__buf *out)
{
        if (wrap_usual(inner, n, out))
                return 0;

        size_t escaped_bytes, total;
        int r = cel__json_measure(inner, n, &escaped_bytes);
        uint8_t *to;

        if (r < 0)
                return r;
        total = PREFIX_BYTES + escaped_bytes + SUFFIX_BYTES;
        to = cel__buf_reserve(out, total, &r);
        if (!to)
                return r;
        to = cel__put_bytes(to, prefix, PREFIX_BYTES);
        to = cel__json_put_escaped(to, inner, n);
        cel__put_bytes(to, suffix, SUFFIX_BYTES);
        cel__buf_commit(out, total);
        return 0;
}

bool cel__envelope_is_likely(const char *body, size_t n)
{
        enum { HEAD_BYTES = 64 };
        static const char sign[] = "\"oslo."; /* both members of an envelope begin so */

        return body && cel__find_word(body, n < HEAD_BYTES ? n : HEAD_BYTES, sign, sizeof(sign) - 1);
}
