/* SPDX-License-Identifier: Apache-2.0
 *
 * Is the request one? Nothing of the caller's may end a line or a message before its time. */
#include "base/scan.h"
#include "http/http.h"
#include "rt/ctx.h"

#include <stdint.h>
#include <string.h>
#include <strings.h>

/* --- Characters ------------------------------------------------------------------------------- */

enum { TOKEN = 1, URL = 2 };

#define OTHERS URL
#define LETTER (TOKEN | URL)

/* RFC 9110, 5.6.2; of a URL all but spaces and control characters. */
static const uint8_t kinds[256] = {
        ['!'] = LETTER,           ['"'] = OTHERS,         ['#' ... '\''] = LETTER, ['('] = OTHERS,
        [')'] = OTHERS,           ['*'] = LETTER,         ['+'] = LETTER,          [','] = OTHERS,
        ['-'] = LETTER,           ['.'] = LETTER,         ['/'] = OTHERS,          ['0' ... '9'] = LETTER,
        [':' ... '@'] = OTHERS,   ['A' ... 'Z'] = LETTER, ['[' ... ']'] = OTHERS,  ['^' ... 'z'] = LETTER,
        ['{'] = OTHERS,           ['|'] = LETTER,         ['}'] = OTHERS,          ['~'] = LETTER,
        [0x80 ... 0xff] = OTHERS,
};

/* How many characters of that kind it begins with. */
static size_t span(const char *text, unsigned kind)
{
        const char *at = text;

        while (kinds[(uint8_t)*at] & kind)
                at++;
        return (size_t)(at - text);
}

/* --- Headers ---------------------------------------------------------------------------------- */

static const struct {
        const char *name;
        size_t n;
} known[] = {
        [CEL__HTTP_HOST] = {"Host", 4},
        [CEL__HTTP_AUTHORIZATION] = {"Authorization", 13},
        [CEL__HTTP_USER_AGENT] = {"User-Agent", 10},
        [CEL__HTTP_ACCEPT] = {"Accept", 6},
        /* Those that say where the message ends, or when, are ours alone. */
        {"Content-Length", 14},
        {"Transfer-Encoding", 17},
        {"Expect", 6},
};

enum { KNOWN_N = sizeof(known) / sizeof(known[0]) };

/* Returns its place there; KNOWN_N: it is none of them. */
static size_t find_known(const char *name, size_t n)
{
#pragma GCC unroll 8 /* so that the lengths become constants */
        for (size_t i = 0; i < KNOWN_N; i++)
                if (known[i].n == n && strcasecmp(known[i].name, name) == 0)
                        return i;
        return KNOWN_N;
}

static int check_header(cel_ctx *ctx, cel__http_transfer *transfer, size_t i)
{
        const cel_http_header *header = &transfer->request->headers[i];
        size_t name_n = span(header->name, TOKEN), value_n = strlen(header->value);

        if (name_n == 0 || header->name[name_n])
                return cel_fail(ctx, CEL_EINVAL, "the name of header %zu is not an HTTP token", i + 1);
        if (cel__has_control_except_tab(header->value, value_n))
                return cel_fail(ctx, CEL_EINVAL, "the value of header %s has a control character in it",
                                header->name);
        size_t place = find_known(header->name, name_n);
        if (place < CEL__HTTP_OWN_N)
                transfer->own[place] = header->value;
        else if (place < KNOWN_N)
                return cel_fail(ctx, CEL_EINVAL, "header %s is reserved: the HTTP client sets it",
                                header->name);
        transfer->headers_bytes += name_n + value_n;
        return 0;
}

static int check_headers(cel_ctx *ctx, cel__http_transfer *transfer)
{
        size_t n = transfer->request->headers_n;
        int r = 0;

        if (n > CEL_HTTP_HEADERS_MAX)
                return cel_fail(ctx, CEL_EINVAL,
                                "the request has %zu headers, at most %d are allowed (fixed limit)", n,
                                CEL_HTTP_HEADERS_MAX);
        for (size_t i = 0; i < n && r >= 0; i++)
                r = check_header(ctx, transfer, i);
        if (r < 0 || transfer->headers_bytes <= CEL_HTTP_HEADER_BYTES_MAX)
                return r;
        return cel_fail(ctx, CEL_EINVAL,
                        "the request's headers are %zu bytes, at most %d are allowed (fixed limit)",
                        transfer->headers_bytes, CEL_HTTP_HEADER_BYTES_MAX);
}

/* --- All of it -------------------------------------------------------------------------------- */

static int check_method(cel_ctx *ctx, const cel__http_transfer *transfer)
{
        size_t n = span(transfer->method, TOKEN);

        if (n == 0 || transfer->method[n] || n > CEL__HTTP_METHOD_BYTES_MAX)
                return cel_fail(ctx, CEL_EINVAL,
                                "the method is not an HTTP token of at most %d bytes (fixed limit)",
                                CEL__HTTP_METHOD_BYTES_MAX);
        if (strcmp(transfer->method, "CONNECT") == 0)
                return cel_fail(ctx, CEL_EINVAL, "the method CONNECT is not supported");
        if (strcmp(transfer->method, "HEAD") == 0 && transfer->request->body_bytes > 0)
                return cel_fail(ctx, CEL_EINVAL, "a HEAD request cannot have a body");
        return 0;
}

static int check_url(cel_ctx *ctx, cel__http_transfer *transfer)
{
        const char *text = transfer->request->url;
        cel__http_part *host = &transfer->url.host;

        if (strncasecmp(text, "http://", 7) != 0 && strncasecmp(text, "https://", 8) != 0)
                return cel_fail(ctx, CEL_EINVAL, "the URL does not begin with http:// or https://");
        size_t n = span(text, URL);
        if (text[n])
                return cel_fail(ctx, CEL_EINVAL, "the URL has a space or a control character in it");
        if (n > CEL__HTTP_URL_BYTES_MAX)
                return cel_fail(ctx, CEL_EINVAL, "the URL is longer than %d bytes (fixed limit)",
                                CEL__HTTP_URL_BYTES_MAX);
        cel__http_url_split(text, &transfer->url);
        if (host->n == 0)
                return cel_fail(ctx, CEL_EINVAL, "the URL has no host");
        for (size_t i = 0; i < host->n; i++)
                if ((uint8_t)host->text[i] >= 0x80)
                        return cel_fail(
                                ctx, CEL_EINVAL,
                                "the URL's host has a non-ASCII character: write it in Punycode (xn--…)");
        return 0;
}

int cel__http_check(cel_ctx *ctx, cel__http_transfer *transfer)
{
        int r = check_method(ctx, transfer);

        if (r >= 0)
                r = check_url(ctx, transfer);
        return r < 0 ? r : check_headers(ctx, transfer);
}
