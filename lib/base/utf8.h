/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CEL_BASE_UTF8_H
#define CEL_BASE_UTF8_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* Decode one UTF-8 character. Returns its length, or 0 if it is invalid: overlong, a surrogate, beyond
 * U+10FFFF or truncated. */
static inline size_t cel__utf8_read(const uint8_t *at, size_t left, uint32_t *ret_character)
{
        static const uint32_t smallest[] = {0, 0, 0x80, 0x800, 0x10000};
        size_t n = at[0] < 0x80 ? 1 : at[0] < 0xc0 ? 0 : at[0] < 0xe0 ? 2 : at[0] < 0xf0 ? 3 : 4;
        uint32_t character = n == 1 ? at[0] : at[0] & (0x7fu >> n);

        if (n == 0 || n > left || at[0] >= 0xf8)
                return 0;
        for (size_t i = 1; i < n; i++) {
                if ((at[i] & 0xc0) != 0x80)
                        return 0;
                character = character << 6 | (at[i] & 0x3fu);
        }
        if (character < smallest[n] || character > 0x10ffff || (character >= 0xd800 && character <= 0xdfff))
                return 0;
        *ret_character = character;
        return n;
}

/* Skip the characters of two or three bytes whose first byte rules out an overlong form and a surrogate. Those are the letters of most
 * alphabets. */
static inline const uint8_t *cel__utf8_skip_letters(const uint8_t *at, const uint8_t *end)
{
        while (end - at >= 3 && (at[1] & 0xc0) == 0x80) {
                if (at[0] >= 0xc2 && at[0] <= 0xdf)
                        at += 2;
                else if (at[0] >= 0xe1 && at[0] <= 0xec && (at[2] & 0xc0) == 0x80)
                        at += 3;
                else
                        break;
        }
        return at;
}

static inline bool cel__is_utf8(const char *text, size_t n)
{
        const uint8_t *bytes = (const uint8_t *)text;
        uint32_t character;

        for (size_t at = 0, step; at < n; at += step) {
                step = bytes[at] < 0x80 ? 1 : cel__utf8_read(bytes + at, n - at, &character);
                if (step == 0)
                        return false;
        }
        return true;
}

/* The greatest length up to `n_max` at which `text` can be truncated without splitting a character. */
static inline size_t cel__utf8_fit(const char *text, size_t n_max)
{
        enum { CONTINUATION_BYTES_MAX = 3 };
        size_t n = strnlen(text, n_max);

        for (unsigned i = 0; i < CONTINUATION_BYTES_MAX && n > 0 && ((uint8_t)text[n] & 0xc0) == 0x80; i++)
                n--;
        return n;
}

/* Copy as many whole characters of `text` as fit, and replace each byte that is not UTF-8 with "?". */
static inline void cel__utf8_copy(char *to, size_t to_bytes, const char *text)
{
        size_t n = cel__utf8_fit(text, to_bytes - 1);
        uint32_t character;

        memcpy(to, text, n);
        to[n] = '\0';
        for (size_t i = 0; i < n;) {
                size_t bytes = cel__utf8_read((const uint8_t *)to + i, n - i, &character);

                if (bytes == 0)
                        to[i++] = '?';
                i += bytes;
        }
}

/* Encode one character. Returns the end of the output. */
static inline char *cel__utf8_put(char *to, uint32_t character)
{
        unsigned more = character < 0x80 ? 0 : character < 0x800 ? 1 : character < 0x10000 ? 2 : 3;

        *to++ = (char)(more == 0 ? character : 0xff80u >> more | character >> 6 * more);
        while (more-- > 0)
                *to++ = (char)(0x80 | (character >> 6 * more & 0x3f));
        return to;
}

#endif
