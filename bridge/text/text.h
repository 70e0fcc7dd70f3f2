/* SPDX-License-Identifier: Apache-2.0
 *
 * Text that grows up to a limit, and the encodings that requests need. */
#ifndef CELADON_BRIDGE_TEXT_H
#define CELADON_BRIDGE_TEXT_H

#include <celadon/base.h>
#include <stdbool.h>
#include <stddef.h>

/* The first put that fails is the last that does anything: look at `error` when all is put. Empty is
 * (bridge_text){.bytes_max = N}. */
typedef struct bridge_text {
        char *bytes; /* owned; NUL-terminated once something was put; may hold NULs before that */
        size_t n;
        size_t size;      /* of the allocation */
        size_t bytes_max; /* n may become */
        bool is_secret;   /* what it held is wiped wherever it was */
        int error;        /* 0, CEL_ENOMEM or CEL_ETOOBIG */
} bridge_text;

void bridge_text_put(bridge_text *text, const void *bytes, size_t n);

/* Where to put `n` bytes and a NUL by other means; add them to text->n. NULL: there is no room, as `error` says. */
char *bridge_text_room(bridge_text *text, size_t n);

void bridge_text_puts(bridge_text *text, const char *string);
void bridge_text_printf(bridge_text *text, const char *format, ...) CEL_PRINTF(2, 3);

/* A to Z, a to z, 0 to 9, -, ., _, ~ and what is in `keep` as they are; every other byte as %XX. */
void bridge_text_put_percent(bridge_text *text, const void *bytes, size_t n, const char *keep);

/* The other way, in place. A % without two digits behind it stands for itself. Returns false if there is one, or a %00. */
bool bridge_percent_decode(char *text);

/* One word of a shell command, quoted if necessary. Control characters become escapes in $'…'. */
void bridge_text_put_shell(bridge_text *text, const char *word);

/* RFC 4648, with padding. */
void bridge_text_put_base64(bridge_text *text, const void *bytes, size_t n);

/* A JSON string of it, with its quotes. What is not UTF-8 becomes U+FFFD. */
void bridge_text_put_json(bridge_text *text, const char *bytes, size_t n);

/* The same, but bytes that are not UTF-8 stay, so that celadon-jq can detect them. */
void bridge_text_put_json_verbatim(bridge_text *text, const char *bytes, size_t n);

/* A member of a JSON object, and what stands before it: a comma, or the brace if the text is empty. */
void bridge_text_put_member(bridge_text *text, const char *name, const char *value);

/* Put what stands in double quotes at `*at`, where \" and \\ stand for " and \; `*at` moves behind it. Returns false if it has
 * no end. */
bool bridge_text_put_quoted(bridge_text *text, const char **at);

enum { BRIDGE_PLACE_BYTES = 80 };

/* Gives the value of what stands in braces, as in "path.region"; NULL: there is none. */
typedef const char *(*bridge_place_fn)(const char *name, void *arg);

/* Put a text of a configuration in which values of a request stand, such as order.{path.region}. Returns false if a place has none, or a brace
 * stands alone: ret_name is what stands behind it. */
bool bridge_places_put(bridge_text *to, const char *text, bridge_place_fn value, void *arg,
                       char ret_name[BRIDGE_PLACE_BYTES]);

void bridge_text_fini(bridge_text *text);

/* Read a file, or standard input for "-", of `bytes_max` bytes at most.
 * Owns:   the text is yours, with a NUL behind it: free() it. NULL, and errno says why: it cannot be read.
 * Waits:  blocks on the file system. */
char *bridge_load_file(const char *path, size_t bytes_max, size_t *ret_n);

typedef struct bridge_load_problem {
        char text[128];
} bridge_load_problem;

/* Describe the errno of a failed bridge_load_file(). */
bridge_load_problem bridge_describe_load_error(int error, size_t bytes_max);

bool bridge_is_utf8(const char *text);

/* The length in bytes of the control character (see base/control.h) at the start of a string that is not empty, or 0. */
size_t bridge_control_bytes(const char *text);

/* Is there a byte below 0x20, or 0x7f? Neither a URL nor a header may hold one, in whatever form. */
bool bridge_has_control(const char *bytes, size_t n);

/* Turn its capitals into small letters. */
void bridge_make_lower(char *text);

#endif
