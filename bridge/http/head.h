/* SPDX-License-Identifier: Apache-2.0
 *
 * The head of an HTTP/1.1 request: bytes in, a struct out; no I/O, no clock. A head that two servers could read in two ways is refused, because
 * it lets one client put a request into the connection of another one. */
#ifndef CELADON_BRIDGE_HTTP_HEAD_H
#define CELADON_BRIDGE_HTTP_HEAD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { BRIDGE_HTTP_HEAD_BYTES_MAX = 16 * 1024, BRIDGE_HTTP_FIELDS_MAX = 100 };

/* A line of the head. Its texts stand so many bytes behind `method`: with pointers, each connection would need a page more of its stack. */
typedef struct bridge_http_field {
        uint16_t name_at, name_bytes, value_at;
} bridge_http_field;

/* All texts are borrowed from the bytes that it was read from. */
typedef struct bridge_http_head {
        const char *method;
        const char *host; /* of a target that is a URL; it counts in place of the field. NULL: none */
        char *path;       /* as it came, so with its %XX */
        char *query;      /* what stands behind the ?; NULL: there is none */
        unsigned fields_n;
        uint64_t body_bytes; /* unless it is chunked */
        bool is_chunked;
        bool ends_connection;  /* its client sends no other request behind this one */
        bool expects_continue; /* its client sends the body when it has been told to */
        bridge_http_field fields[BRIDGE_HTTP_FIELDS_MAX]; /* those behind fields_n mean nothing */
} bridge_http_head;

/* Can a request begin with these bytes, as far as they have come? Its method has capitals, - and _. */
bool bridge_http_head_can_begin(const char *bytes, size_t n);

/* Look for the end of the head in the first `n` bytes that came. *looked is 0 at first, and then what the last call has left there.
 * Returns how many bytes the head has; 0: more are to come.
 * Errors: CEL_EPROTO: *ret_why is a sentence. */
int bridge_http_head_end(const char *bytes, size_t n, size_t *looked, const char **ret_why);

/* Read a whole head, of which bridge_http_head_end() has told the `n` bytes. They are changed.
 * Errors: CEL_EPROTO, CEL_ETOOBIG (too many lines or bytes): *ret_why is a sentence. */
int bridge_http_head_read(char *bytes, size_t n, bridge_http_head *ret_head, const char **ret_why);

/* The value of the first field of that name, in any case; NULL: there is none. */
const char *bridge_http_head_get(const bridge_http_head *head, const char *name);

/* Cut the next parameter off *query, which is not NULL until all are taken, and decode it. *ret_value is NULL if it has no =.
 * Returns false if it is encoded wrongly. */
bool bridge_http_query_next(char **query, char **ret_name, char **ret_value);

#endif
