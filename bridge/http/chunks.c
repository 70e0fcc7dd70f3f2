/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/http/chunks.h"

#include <celadon/error.h>
#include <ctype.h>
#include <string.h>

enum {
        DIGITS_MAX = 15,
        OVERHEAD_BYTES_MAX = 4096,
};

static const char *read_size(bridge_http_chunks *chunks, char c)
{
        if (isxdigit((unsigned char)c)) {
                chunks->left = chunks->left << 4 | (unsigned)(c <= '9' ? c - '0' : (c | ' ') - 'a' + 10);
                return ++chunks->digits > DIGITS_MAX ? "a chunk is too large (fixed limit)" : NULL;
        }
        if (chunks->digits == 0 || (c != ';' && c != '\r'))
                return "a chunk does not begin with its size";
        chunks->digits = chunks->overhead = 0;
        chunks->state = c == ';' ? BRIDGE_CHUNK_EXTENSION : BRIDGE_CHUNK_SIZE_LF;
        return NULL;
}

/* Skip one byte of an extension or a trailer, which ends at a CR. */
static const char *skip_text(bridge_http_chunks *chunks, char c, bridge_http_chunk_state after)
{
        if (c == '\r')
                chunks->state = after;
        else if (((unsigned char)c < ' ' && c != '\t') || c == 127)
                return "a chunk extension or a trailer has a control character";
        else if (++chunks->overhead > OVERHEAD_BYTES_MAX)
                return "a chunk extension or the trailers are too long (fixed limit)";
        return NULL;
}

static const char *expect_byte(bridge_http_chunks *chunks, char c, char expected,
                               bridge_http_chunk_state after)
{
        if (c != expected)
                return "a chunk, a chunk size line or a trailer does not end with CRLF";
        chunks->state = after;
        return NULL;
}

/* Consume one byte that is not body data. Returns the reason why the byte is invalid, or NULL. */
static const char *read_framing_byte(bridge_http_chunks *chunks, char c)
{
        switch (chunks->state) {
        case BRIDGE_CHUNK_SIZE:
                return read_size(chunks, c);
        case BRIDGE_CHUNK_EXTENSION:
                return skip_text(chunks, c, BRIDGE_CHUNK_SIZE_LF);
        case BRIDGE_CHUNK_SIZE_LF:
                return expect_byte(chunks, c, '\n',
                                   chunks->left > 0 ? BRIDGE_CHUNK_DATA : BRIDGE_CHUNK_TRAILER_BEGIN);
        case BRIDGE_CHUNK_DATA_CR:
                return expect_byte(chunks, c, '\r', BRIDGE_CHUNK_DATA_LF);
        case BRIDGE_CHUNK_DATA_LF:
                return expect_byte(chunks, c, '\n', BRIDGE_CHUNK_SIZE);
        case BRIDGE_CHUNK_TRAILER_BEGIN:
                chunks->state = BRIDGE_CHUNK_TRAILER;
                return skip_text(chunks, c, BRIDGE_CHUNK_LAST_LF);
        case BRIDGE_CHUNK_TRAILER:
                return skip_text(chunks, c, BRIDGE_CHUNK_TRAILER_LF);
        case BRIDGE_CHUNK_TRAILER_LF:
                return expect_byte(chunks, c, '\n', BRIDGE_CHUNK_TRAILER_BEGIN);
        case BRIDGE_CHUNK_LAST_LF:
                return expect_byte(chunks, c, '\n', BRIDGE_CHUNK_END);
        case BRIDGE_CHUNK_DATA:
        case BRIDGE_CHUNK_END:
                break;
        }
        return NULL;
}

int bridge_http_chunks_read(bridge_http_chunks *chunks, char *bytes, size_t n, size_t *ret_body_n,
                            const char **ret_why)
{
        size_t at = 0, body_n = 0;

        while (at < n && chunks->state != BRIDGE_CHUNK_END) {
                if (chunks->state == BRIDGE_CHUNK_DATA) {
                        size_t piece = n - at < chunks->left ? n - at : (size_t)chunks->left;

                        memmove(bytes + body_n, bytes + at, piece);
                        body_n += piece;
                        at += piece;
                        chunks->left -= piece;
                        chunks->state = chunks->left > 0 ? BRIDGE_CHUNK_DATA : BRIDGE_CHUNK_DATA_CR;
                        continue;
                }
                *ret_why = read_framing_byte(chunks, bytes[at++]);
                if (*ret_why)
                        return CEL_EPROTO;
        }
        *ret_body_n = body_n;
        return (int)at;
}
