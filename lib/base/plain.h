/* SPDX-License-Identifier: Apache-2.0
 *
 * Text eight or sixteen bytes at a time: which of them are plain, so that they stand for themselves in a JSON string of Python's?
 * Those are ' ' to '~' without '"' and '\\'. */
#ifndef CEL_BASE_PLAIN_H
#define CEL_BASE_PLAIN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#ifdef __SSE2__
#include <emmintrin.h>
#endif

static inline bool cel__is_plain(uint8_t byte)
{
        return byte >= ' ' && byte <= '~' && byte != '"' && byte != '\\';
}

/* Sixteen bytes at once, for which most processors have instructions. Those that are not ASCII are negative. */
enum { CEL__CHUNK_BYTES = 16, CEL__WORD_BYTES = 8 };
typedef int8_t cel__chunk __attribute__((vector_size(CEL__CHUNK_BYTES)));
typedef uint8_t cel__bytes __attribute__((vector_size(CEL__CHUNK_BYTES)));

/* How many of the `n` bytes at `at` are plain, before the first other one. They are a chunk, or a word: the zeros behind it are not plain. */
static inline size_t cel__plain_at(const uint8_t *at, size_t n)
{
        cel__chunk chunk = {0};

        memcpy(&chunk, at, n);
        cel__chunk next = (cel__chunk)((cel__bytes)chunk + 1); /* makes 0x7f negative, too */
        cel__chunk others = (next <= ' ') | (chunk == '"') | (chunk == '\\');
#ifdef __SSE2__
        return (size_t)__builtin_ctz((unsigned)_mm_movemask_epi8((__m128i)others) | 1u << CEL__CHUNK_BYTES);
#else
        uint64_t marks[2];

        memcpy(marks, &others, sizeof(others));
        size_t half = marks[0] == 0;
        if (marks[half] == 0)
                return CEL__CHUNK_BYTES;
        int bit = __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__ ? __builtin_ctzll(marks[half])
                                                            : __builtin_clzll(marks[half]);
        return half * CEL__WORD_BYTES + (size_t)bit / 8;
#endif
}

/* Copy the plain bytes from `at` on, before the first other one or `end`, and return how many there were. Up to sixteen bytes more may be
 * written where `to` has room for all until `end`. If `to` is NULL, they are only counted.
 * Inlined, because there are often only a few bytes between two quotes. */
__attribute__((always_inline)) static inline size_t cel__copy_plain(uint8_t *to, const uint8_t *at,
                                                                    const uint8_t *end)
{
        const uint8_t *start = at;
        size_t plain;

        for (; end - at >= CEL__CHUNK_BYTES; at += CEL__CHUNK_BYTES) {
                if (to)
                        memcpy(to + (at - start), at, CEL__CHUNK_BYTES);
                if ((plain = cel__plain_at(at, CEL__CHUNK_BYTES)) < CEL__CHUNK_BYTES)
                        return (size_t)(at - start) + plain;
        }
        for (; end - at >= CEL__WORD_BYTES; at += CEL__WORD_BYTES) {
                if (to)
                        memcpy(to + (at - start), at, CEL__WORD_BYTES);
                if ((plain = cel__plain_at(at, CEL__WORD_BYTES)) < CEL__WORD_BYTES)
                        return (size_t)(at - start) + plain;
        }
        if (at < end &&
            end - start >= CEL__WORD_BYTES) { /* the last word begins in what is known to be plain */
                at = end - CEL__WORD_BYTES;
                if (to)
                        memcpy(to + (at - start), at, CEL__WORD_BYTES);
                return (size_t)(at - start) + cel__plain_at(at, CEL__WORD_BYTES);
        }
        for (; at < end && cel__is_plain(*at); at++)
                if (to)
                        to[at - start] = *at;
        return (size_t)(at - start);
}

#endif
