/* SPDX-License-Identifier: Apache-2.0
 *
 * Reads the text of an HTML or XML error page. */
#ifndef CELADON_BRIDGE_MARKUP_H
#define CELADON_BRIDGE_MARKUP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef enum bridge_markup { BRIDGE_MARKUP_NONE, BRIDGE_MARKUP_HTML, BRIDGE_MARKUP_XML } bridge_markup;

/* Only without a `content_type` (NULL) does the start of the body decide. */
bridge_markup bridge_markup_of(const char *content_type, const char *body, size_t n);

/* If a tag or a character reference begins at `at`, return its length, and set *ret_character. Otherwise return 0. A tag, a style sheet and a
 * script each count as a space. The character's UTF-8 is never longer than the result. */
size_t bridge_markup_read(bridge_markup markup, const char *at, const char *end, uint32_t *ret_character);

#endif
