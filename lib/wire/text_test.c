/* SPDX-License-Identifier: Apache-2.0 */
#include "test.h"
#include "wire/body.h"

#include <string.h>
#include <zlib.h>

/* Check what the text of a message is; NULL: it has none, and `why` is the reason. */
static void check_text(const cel_message *message, const char *expected, const char *why)
{
        char said[256] = "";
        cel__buf plain;
        const void *text;
        size_t n;

        cel__buf_init(&plain, 1000);
        int r = cel__text_find(message, &plain, &text, &n, said, sizeof(said));
        CHECK_STR(said, why);
        CHECK_INT(r < 0, !expected);
        if (expected) {
                CHECK_INT(n, strlen(expected));
                CHECK_BYTES(text, expected, n);
        }
        cel__buf_fini(&plain);
}

#define BODY(text) .body = (text), .body_bytes = sizeof(text) - 1

TEST(text_is_found_in_whatever_character_set_it_has)
{
        static const cel_message messages[] = {
                {BODY("{\"a\": \"\xc3\xa9\"}")},
                {BODY("\xef\xbb\xbf{\"a\": \"\xc3\xa9\"}")},
                {BODY("\xff\xfe{\0\"\0a\0\"\0:\0 \0\"\0\xe9\0\"\0}\0")},
                {BODY("\xfe\xff\0{\0\"\0a\0\"\0:\0 \0\"\0\xe9\0\"\0}")},
                {BODY("{\0\"\0a\0\"\0:\0 \0\"\0\xe9\0\"\0}\0")},
                {BODY("\0{\0\"\0a\0\"\0:\0 \0\"\0\xe9\0\"\0}"),
                 .content_type = "application/json; charset=UTF-16"},
                {BODY("{\"a\": \"\xe9\"}"), .content_type = "application/json; charset=\"ISO-8859-1\""},
                {BODY("{\"a\": \"\xe9\"}"), .content_type = "text/plain;Charset=windows-1252"},
                {BODY("{\"a\": \"\xe9\"}"), .content_encoding = "latin1"},
                {BODY("{\"a\": \"\x82\"}"), .content_encoding = "CP850"},
                /* These names are wrong, as they often are. */
                {BODY("{\"a\": \"\xc3\xa9\"}"), .content_type = "application/json; charset=ISO-8859-1"},
                {BODY("{\"a\": \"\xc3\xa9\"}"), .content_encoding = "base64"},
        };

        for (size_t i = 0; i < sizeof(messages) / sizeof(messages[0]); i++)
                check_text(&messages[i], "{\"a\": \"\xc3\xa9\"}", "");
}

TEST(text_is_decompressed_as_its_labels_or_its_first_bytes_say)
{
        static const struct {
                const char *encoding, *http;
        } labels[] = {{"gzip", "gzip"},       {"GZIP", "gzip"},
                      {"gzip:UTF-8", "gzip"}, {"gzip, UTF-8", "gzip"},
                      {"x-gzip", "gzip"},     {"deflate:utf-8", "deflate"},
                      {NULL, NULL},           {"utf-8", NULL},
                      {"binary", NULL}};
        unsigned char packed[200];
        z_stream z = {.next_in = (unsigned char *)"{\"n\": 1}",
                      .avail_in = 8,
                      .next_out = packed,
                      .avail_out = sizeof(packed)};

        CHECK_INT(deflateInit2(&z, 9, Z_DEFLATED, 15 + 16, 8, Z_DEFAULT_STRATEGY), Z_OK);
        CHECK_INT(deflate(&z, Z_FINISH), Z_STREAM_END);
        for (size_t i = 0; i < sizeof(labels) / sizeof(labels[0]); i++) {
                const cel_message message = {
                        .body = packed, .body_bytes = z.total_out, .content_encoding = labels[i].encoding};

                check_text(&message, "{\"n\": 1}", "");
                const char *coding = cel__text_coding(&message);
                CHECK_STR(coding ? coding : "-", labels[i].http ? labels[i].http : "-");
        }
        deflateEnd(&z);
}

TEST(what_is_not_as_it_says_has_no_text_and_a_reason)
{
        check_text(&(cel_message){BODY("\x1f\x8b\x08\xff"), .content_encoding = "gzip"}, NULL,
                   "the body cannot be decompressed: it is damaged, or not gzip");
        check_text(&(cel_message){BODY("\x0b\x02\x80"), .content_encoding = "br"}, NULL,
                   "compression \"br\" is not supported; gzip, bzip2, lzma and zstd are");
        check_text(&(cel_message){BODY("\xe9"), .content_type = "text/plain; charset=klingon"}, NULL,
                   "the body's character set klingon is not known");
        check_text(&(cel_message){BODY("\xe9"), .content_type = "text/plain; charset=UTF-8//IGNORE"}, NULL,
                   "the body's character set UTF-8//IGNORE is not known");
        check_text(&(cel_message){BODY("\xff\xfe{\0\"")}, NULL,
                   "the body is not in its character set UTF-16LE");
}

TEST(a_body_that_says_nothing_of_its_text_is_taken_as_it_is)
{
        check_text(&(cel_message){BODY("\xe9")}, "\xe9", "");
        check_text(&(cel_message){BODY("\x1f\x8b\x08 no gzip")}, "\x1f\x8b\x08 no gzip", "");
        check_text(&(cel_message){BODY("{}"), .content_encoding = "gzip"}, "{}", "");
        check_text(&(cel_message){0}, "", "");
}

TEST(a_content_encoding_is_split_into_codings_and_a_character_set)
{
        static const struct {
                const char *encoding, *codings, *charset;
        } cases[] = {
                {NULL, "", ""},
                {" ,", "", ""},
                {"binary", "", ""},
                {"UTF-8", "", "UTF-8"},
                {"US-ASCII", "", "US-ASCII"},
                {"latin-1", "", "latin-1"},
                {"x-MacRoman", "", "x-MacRoman"},
                {"gzip:ISO-8859-1", "gzip", "ISO-8859-1"},
                {"UTF-16, x-gzip", "x-gzip", "UTF-16"},
                {"deflate,br, windows-1252", "deflate, br", "windows-1252"},
                {"zstd, compress, snappy, aes128gcm, x-", "zstd, compress, snappy, aes128gcm, x-", ""},
        };

        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
                cel__encoding parts;

                cel__encoding_split(cases[i].encoding, &parts);
                CHECK_STR(parts.codings, cases[i].codings);
                CHECK_STR(parts.charset, cases[i].charset);
        }
}
