/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. A line must be matched to its dead letter although the operator has edited the body, the properties or the key. The key alone
 * would also match the dead letter of a later replay. So a line carries a fingerprint of the unedited dead letter.
 *
 * A line of version 0.3 has no fingerprint. That line is matched by the headers that record when and where its event was dead-lettered. Events
 * that failed in the same millisecond share those headers, so the dead letter's key must also be the line's key or message_id. */
#include "bridge/inspect/export_file.h"

#include "bridge/text/json.h"
#include "bridge/text/lenient_input.h"
#include "bridge/text/text.h"

#include <celadon/celadon.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum {
        LINE_BYTES_MAX = 1024 * 1024 * 1024, /* for RabbitMQ's largest message, with escapes */
        FINGERPRINT_DIGITS = BRIDGE_FINGERPRINT_BYTES - 1,
};

/* --- Fingerprints ----------------------------------------------------------------------------- */

/* FNV-1a of the bytes and a terminator. Export files store the result, so this function must never change. */
static uint64_t hash_bytes(uint64_t hash, const void *bytes, size_t n)
{
        const uint64_t prime = UINT64_C(0x100000001b3);

        for (size_t i = 0; i < n; i++)
                hash = (hash ^ ((const unsigned char *)bytes)[i]) * prime;
        return (hash ^ 0xff) * prime;
}

static uint64_t hash_text(uint64_t hash, const char *text)
{
        return hash_bytes(hash, text, text ? strlen(text) : 0);
}

/* Hash when and where the event was dead-lettered. */
static int hash_failure(const char *route, const cel_message *message, uint64_t *ret_hash)
{
        static const char *const names[] = {"x-celadon-dead-at", "x-celadon-instance",
                                            "x-celadon-first-attempt", "x-celadon-last-attempt",
                                            BRIDGE_REPLAYS};
        uint64_t hash = hash_text(UINT64_C(0xcbf29ce484222325), route);

        for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
                cel_auto_free char *value = NULL;

                if (cel_headers_get_str(message->headers, names[i], &value) == CEL_ENOMEM)
                        return CEL_ENOMEM;
                hash = hash_text(hash, value);
        }
        *ret_hash = hash;
        return 0;
}

static uint64_t get_fingerprint(uint64_t failure, const bridge_dead *dead)
{
        const cel_message *message = dead->message;

        return hash_bytes(hash_text(hash_text(failure, dead->letter->key), message->message_id),
                          message->body, message->body_bytes);
}

int bridge_export_fingerprint(const bridge_dead *dead, char ret_text[BRIDGE_FINGERPRINT_BYTES])
{
        uint64_t failure;
        int r = hash_failure(dead->letter->route, dead->message, &failure);

        if (r >= 0)
                snprintf(ret_text, BRIDGE_FINGERPRINT_BYTES, "%016" PRIx64, get_fingerprint(failure, dead));
        return r;
}

int bridge_export_write(const bridge_dead *dead, json_t **ret_json)
{
        char fingerprint[BRIDGE_FINGERPRINT_BYTES];
        json_auto_t *object = NULL;
        int r = bridge_export_fingerprint(dead, fingerprint);

        if (r >= 0)
                r = bridge_sample_write(dead->message, dead->letter->route, &object);
        if (r < 0)
                return r;
        json_object_del(object, "redelivered"); /* by earlier passes */
        if (json_object_set_new(object, "fingerprint", json_string(fingerprint)) < 0 ||
            (dead->broker && json_object_set_new(object, "broker", bridge_json_text(dead->broker)) < 0))
                return CEL_ENOMEM;
        *ret_json = CEL_TAKE(object);
        return 0;
}

/* --- Reading ---------------------------------------------------------------------------------- */

static const char little_endian[] = "\xFF\xFE", big_endian[] = "\xFE\xFF", utf8_bom[] = "\xEF\xBB\xBF";

/* UTF-16 without a byte order mark shows in the zero byte of its first character. */
void bridge_export_rewind(bridge_export_reader *reader)
{
        char first[2] = {'?', '?'};

        rewind(reader->file);
        reader->utf16_bom = NULL;
        if (fread(first, 2, 1, reader->file) == 1 && (first[1] == 0 || memcmp(first, little_endian, 2) == 0))
                reader->utf16_bom = little_endian;
        else if (first[0] == 0 || memcmp(first, big_endian, 2) == 0)
                reader->utf16_bom = big_endian;
        rewind(reader->file);
        reader->line = 0;
}

/* Read the bytes up to the next line feed. Returns false at the end of the file. */
static bool read_units(const bridge_export_reader *reader, bridge_text *line)
{
        const char *line_feed = reader->utf16_bom == big_endian ? "\0\n" : "\n\0";
        size_t unit = reader->utf16_bom ? 2 : 1, n = 0;
        char chunk[4096];
        int c;

        while (line->error == 0 && (c = getc_unlocked(reader->file)) != EOF) {
                chunk[n++] = (char)c;
                if (n % unit == 0 && chunk[n - unit] == line_feed[0] && chunk[n - 1] == line_feed[unit - 1]) {
                        bridge_text_put(line, chunk, n - unit);
                        return true;
                }
                if (n == sizeof(chunk)) {
                        bridge_text_put(line, chunk, n);
                        n = 0;
                }
        }
        bridge_text_put(line, chunk, n);
        return false;
}

/* Read one line as UTF-8, without a byte order mark. Returns 1, or 0 at the end of the file.
 * Owns:   *ret_text is yours, also after an error. */
static int read_text(cel_ctx *ctx, bridge_export_reader *reader, char **ret_text, size_t *ret_n)
{
        bridge_text line = {.bytes_max = LINE_BYTES_MAX};

        reader->line++;
        bridge_text_puts(&line, reader->utf16_bom ? reader->utf16_bom : "");
        bool has_more = read_units(reader, &line);
        int error = line.error;
        *ret_n = line.n;
        *ret_text = reader->utf16_bom && error == 0 ? bridge_typed_text(line.bytes, line.n, ret_n)
                    : line.bytes                    ? CEL_TAKE(line.bytes)
                                                    : strdup("");
        bridge_text_fini(&line);
        if (error == CEL_ENOMEM || !*ret_text)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        if (error < 0 || ferror(reader->file))
                return cel_fail(ctx, CEL_EINVAL, "%s",
                                error < 0 ? "the line is longer than 1 GiB (fixed limit)" : strerror(errno));
        if (strlen(*ret_text) != *ret_n || !bridge_is_utf8(*ret_text))
                return cel_fail(ctx, CEL_EINVAL,
                                "its encoding is neither UTF-8 nor UTF-16: save the file as UTF-8");
        if (strncmp(*ret_text, utf8_bom, strlen(utf8_bom)) == 0)
                memset(*ret_text, ' ', strlen(utf8_bom));
        return has_more || *ret_n > 0;
}

static int parse_line(cel_ctx *ctx, const char *text, size_t n, bridge_export_line *line)
{
        char why[BRIDGE_SAMPLE_WHY_BYTES];
        int r = bridge_sample_init(&line->sample, text, n, why);

        if (r < 0)
                return cel_fail(ctx, r == CEL_ENOMEM ? r : CEL_EINVAL, "%s", *why ? why : cel_error_text(r));
        if (!line->sample.json)
                r = cel_fail(
                        ctx, CEL_EINVAL,
                        "it is not a JSON object with \"routing_key\", \"headers\" and \"body\" on one line, as "
                        "`celadon bridge dead-letters export` writes");
        else if (bridge_letter_init(&line->letter, &line->sample.message) < 0)
                r = cel_fail(ctx, CEL_ENOMEM, "out of memory");
        if (r < 0) {
                bridge_sample_fini(&line->sample);
                return r;
        }
        if (*line->letter.reason)
                return 1;
        bridge_export_line_fini(line);
        return cel_fail(ctx, CEL_EINVAL, "the header x-celadon-reason is missing");
}

int bridge_export_read(cel_ctx *ctx, bridge_export_reader *reader, bridge_export_line *ret_line)
{
        for (;;) {
                cel_auto_free char *text = NULL; /* a sample with properties does not borrow its text */
                size_t n;
                int r = read_text(ctx, reader, &text, &n);

                if (r <= 0)
                        return r;
                if (strspn(text, " \t\r") < n)
                        return parse_line(ctx, text, n, ret_line);
        }
}

void bridge_export_line_fini(bridge_export_line *line)
{
        bridge_letter_fini(&line->letter);
        bridge_sample_fini(&line->sample);
}

/* --- The list --------------------------------------------------------------------------------- */

/* One way to recognize a line's dead letter. */
typedef struct mark {
        uint64_t hash, line;
} mark;

struct bridge_export_list {
        bridge_text marks; /* an array of mark, sorted when the file has been read */
        bridge_text
                unmatched; /* a byte for each line number: 1 for a selected line without a dead letter so far */
};

static void add_mark(bridge_export_list *list, uint64_t hash, uint64_t line)
{
        bridge_text_put(&list->marks, (const char *)&(mark){hash, line}, sizeof(mark));
}

static int add_line(cel_ctx *ctx, bridge_export_list *list, const bridge_export_line *line, uint64_t number)
{
        const cel_message *message = &line->sample.message;
        const json_t *member = json_object_get(line->sample.json, "fingerprint");
        const char *fingerprint = json_string_value(member);
        const char *route = json_string_value(json_object_get(line->sample.json, "route"));
        uint64_t failure;

        if (member && (json_string_length(member) != FINGERPRINT_DIGITS ||
                       strspn(fingerprint, "0123456789abcdef") != FINGERPRINT_DIGITS))
                return cel_fail(ctx, CEL_EINVAL,
                                "\"fingerprint\" is not the 16 hexadecimal digits that were exported");
        if (hash_failure(route ? route : line->letter.route, message, &failure) < 0)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        if (fingerprint) {
                add_mark(list, strtoull(fingerprint, NULL, 16), number);
        } else {
                add_mark(list, hash_text(failure, line->letter.key), number);
                add_mark(list, hash_text(failure, message->message_id), number);
                add_mark(list, hash_bytes(hash_text(failure, ""), message->body, message->body_bytes),
                         number);
        }
        while (list->unmatched.n <= number && list->unmatched.error == 0)
                bridge_text_put(&list->unmatched, list->unmatched.n == number ? "\1" : "\0", 1);
        return list->marks.error < 0 || list->unmatched.error < 0 ? cel_fail(ctx, CEL_ENOMEM, "out of memory")
                                                                  : 0;
}

static int compare_marks(const void *a, const void *b)
{
        const mark *x = a, *y = b;

        return x->hash != y->hash ? (x->hash > y->hash) - (x->hash < y->hash)
                                  : (x->line > y->line) - (x->line < y->line);
}

int bridge_export_list_read(cel_ctx *ctx, FILE *file, const bridge_config *config,
                            const bridge_selection *selection, bridge_left_out *left_out,
                            bridge_export_list **ret_list)
{
        bridge_export_list *list = calloc(1, sizeof(*list));
        bridge_export_reader reader = {.file = file};
        bridge_export_line line;
        int r = 0;

        if (!list)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        list->marks.bytes_max = list->unmatched.bytes_max = SIZE_MAX / 2;
        bridge_export_rewind(&reader);
        while (r >= 0 && (r = bridge_export_read(ctx, &reader, &line)) > 0) {
                r = bridge_selects(selection, config, &line.letter, &line.sample.message, left_out);
                if (r > 0)
                        r = add_line(ctx, list, &line, reader.line);
                bridge_export_line_fini(&line);
                if (r >= 0)
                        r = cel_yield(ctx);
        }
        if (r < 0) {
                bridge_export_list_free(list);
                return cel_fail(ctx, r, "line %" PRIu64 ": %s", reader.line, cel_ctx_error_text(ctx, r));
        }
        if (list->marks.n > 0)
                qsort(list->marks.bytes, list->marks.n / sizeof(mark), sizeof(mark), compare_marks);
        *ret_list = list;
        return 0;
}

bridge_export_list *bridge_export_list_free(bridge_export_list *list)
{
        if (list) {
                bridge_text_fini(&list->marks);
                bridge_text_fini(&list->unmatched);
        }
        free(list);
        return NULL;
}

static bool claim_line(bridge_export_list *list, uint64_t hash)
{
        const mark *marks = (const void *)list->marks.bytes;
        size_t n = list->marks.n / sizeof(mark), first = 0;

        for (size_t end = n; first < end;) {
                size_t middle = first + (end - first) / 2;

                if (marks[middle].hash < hash)
                        first = middle + 1;
                else
                        end = middle;
        }
        for (size_t i = first; i < n && marks[i].hash == hash; i++) {
                char *unmatched = &list->unmatched.bytes[marks[i].line];

                if (*unmatched) {
                        *unmatched = 0;
                        return true;
                }
        }
        return false;
}

/* An event that the bridge could not parse has no key. Its message_id is used instead, or else its body. */
int bridge_export_list_claim(bridge_export_list *list, const bridge_dead *dead)
{
        const cel_message *message = dead->message;
        const char *id = *dead->letter->key ? dead->letter->key : message->message_id;
        uint64_t failure;

        if (hash_failure(dead->letter->route, message, &failure) < 0)
                return CEL_ENOMEM;
        return claim_line(list, get_fingerprint(failure, dead)) ||
               claim_line(list,
                          id && *id ? hash_text(failure, id)
                                    : hash_bytes(hash_text(failure, ""), message->body, message->body_bytes));
}

uint64_t bridge_export_list_next_unmatched(const bridge_export_list *list, uint64_t after)
{
        for (uint64_t line = after + 1; line < list->unmatched.n; line++)
                if (list->unmatched.bytes[line])
                        return line;
        return 0;
}
