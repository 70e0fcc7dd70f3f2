/* SPDX-License-Identifier: Apache-2.0
 *
 * HTTP requests: the same whether they come at once or in pieces, and nothing in them that another server could read otherwise. The first byte
 * says how large the pieces are. */
#include "bridge/http/chunks.h"
#include "bridge/http/head.h"
#include "fuzz.h"

#include <string.h>

/* The head's length, as bridge_http_head_end() tells it. */
static int find_end(const char *bytes, size_t n, size_t piece_bytes)
{
        size_t looked = 0;
        const char *why = NULL;
        int r = 0;

        for (size_t at = piece_bytes; r == 0 && at < n + piece_bytes; at += piece_bytes)
                r = bridge_http_head_end(bytes, at < n ? at : n, &looked, &why);
        MUST(r >= 0 || why);
        return r;
}

/* A value has neither control characters nor spaces around it. */
static void check_head(const bridge_http_head *head)
{
        MUST(*head->method && *head->path == '/' && !strpbrk(head->path, " \t?"));
        MUST(head->fields_n <= BRIDGE_HTTP_FIELDS_MAX);
        for (unsigned i = 0; i < head->fields_n; i++) {
                const char *name = head->method + head->fields[i].name_at,
                           *value = head->method + head->fields[i].value_at;
                size_t n = strlen(value);

                MUST(*name && !strpbrk(name, " \t:\r\n") && !strpbrk(value, "\r\n"));
                MUST(n == 0 || (!strchr(" \t", value[0]) && !strchr(" \t", value[n - 1])));
        }
}

/* Returns how many bytes the body took in its chunks, *ret_n of them its own, which are at the front of `bytes`. */
static int read_chunks(char *bytes, size_t n, size_t piece_bytes, size_t *ret_n)
{
        bridge_http_chunks chunks = {0};
        const char *why = NULL;
        size_t at = 0;

        for (*ret_n = 0; at < n && chunks.state != BRIDGE_CHUNK_END;) {
                size_t got, piece = n - at < piece_bytes ? n - at : piece_bytes;
                int r = bridge_http_chunks_read(&chunks, bytes + at, piece, &got, &why);

                if (r < 0) {
                        MUST(why);
                        return r;
                }
                MUST(got <= (size_t)r && (size_t)r <= piece &&
                     ((size_t)r == piece || chunks.state == BRIDGE_CHUNK_END));
                memmove(bytes + *ret_n, bytes + at, got);
                *ret_n += got;
                at += (size_t)r;
        }
        return chunks.state == BRIDGE_CHUNK_END ? (int)at : 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
        bridge_http_head head;
        const char *why = NULL;
        size_t body_n, pieces_n;

        if (n < 2)
                return 0;
        size_t piece = 1 + data[0];
        char *bytes = malloc(n), *pieces = malloc(n);
        n--;
        memcpy(bytes, data + 1, n);
        memcpy(pieces, data + 1, n);

        int end = find_end(bytes, n, n), r = end;
        MUST(end == find_end(bytes, n, piece));
        if (end > 0)
                r = bridge_http_head_read(bytes, (size_t)end, &head, &why);
        MUST(r >= 0 || end < 0 || why);
        if (end > 0 && r >= 0)
                check_head(&head);
        if (end > 0 && r >= 0 && head.is_chunked) {
                r = read_chunks(bytes + end, n - (size_t)end, n, &body_n);
                MUST(r == read_chunks(pieces + end, n - (size_t)end, piece, &pieces_n));
                MUST(r <= 0 || (body_n == pieces_n && memcmp(bytes + end, pieces + end, body_n) == 0));
        }
        free(bytes);
        free(pieces);
        return 0;
}
