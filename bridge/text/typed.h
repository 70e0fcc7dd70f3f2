/* SPDX-License-Identifier: Apache-2.0
 *
 * Files as editors, Windows and web pages leave them, and JSON as people type and paste it. The manual promises that all forms here are read;
 * libyaml and the reader of JSON want plain UTF-8. A form that is not here gets a sentence that says what is wrong, and no code. */
#ifndef CELADON_BRIDGE_TYPED_H
#define CELADON_BRIDGE_TYPED_H

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>

/* Make plain UTF-8 of the `n` bytes of a file of YAML or JSON: without a byte-order mark, also where that says UTF-16; without the lines of
 * ``` around it; and with ordinary spaces for others where only a space can be. Lines stay lines. What is in no known form is as it was.
 * Owns:   the text is yours, with a NUL behind it. NULL: out of memory. */
char *bridge_typed_text(const char *bytes, size_t n, size_t *ret_n);

enum { BRIDGE_TYPED_WHY_BYTES = 256 };

/* Read any JSON value. What is no JSON is read all the same if it has one meaning: a Python dict out of a log, typographic quotes, a
 * comma before a bracket, a block of Markdown, a file that Windows saved as UTF-16. *ret_is_strict tells whether it was JSON.
 * Owns:   the value is yours. NULL: `why` has a sentence, without a full stop. */
json_t *bridge_read_typed_json(const char *text, size_t n, bool *ret_is_strict,
                               char why[BRIDGE_TYPED_WHY_BYTES]);

#endif
