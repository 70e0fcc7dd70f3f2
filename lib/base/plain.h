/* SPDX-License-Identifier: Apache-2.0
 *
 * Scans text eight or sixteen bytes at a time for plain bytes, which Python writes unescaped in a JSON
 * string. The plain bytes are ' ' to '~', except '"' and '\\'. */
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

/* Most processors have vector instructions for sixteen bytes. Non-ASCII bytes are negative. */
enum { CEL__CHUNK_BYTES = 16, CEL__WORD_BYTES = 8 };
typedef int8_t cel__chunk __attribute__((vector_size(CEL__CHUNK_BYTES)));
typedef uint8_t cel__bytes __attribute__((vector_size(CEL__CHUNK_BYTES)));

/* Turn the result of a comparison into one bit for each byte. The first byte has the lowest bit. */
static inline unsigned cel__chunk_bits(cel__chunk marks)
{
#ifdef __SSE2__
        return (unsigned)_mm_movemask_epi8((__m128i)marks);
#else
        const uint64_t adder = UINT64_C(0x0101010101010101); /* sums a word's bytes in its highest byte */
        cel__bytes bits = (cel__bytes)marks &
                          (cel__bytes){1, 2, 4, 8, 16, 32, 64, 128, 1, 2, 4, 8, 16, 32, 64, 128};
        uint64_t halves[2];

        memcpy(halves, &bits, sizeof(halves));
        return (unsigned)(halves[0] * adder >> 56 | (halves[1] * adder >> 56) << 8);
#endif
}

/* Count the leading plain bytes among the `n` bytes at `at`. `n` is the size of a chunk or a word. A word
 * is padded with zeros, which are not plain. */
static inline size_t cel__plain_at(const uint8_t *at, size_t n)
{
        cel__chunk chunk = {0};

        memcpy(&chunk, at, n);
        cel__chunk next = (cel__chunk)((cel__bytes)chunk + 1); /* makes 0x7f negative, too */
        cel__chunk others = (next <= ' ') | (chunk == '"') | (chunk == '\\');
#ifdef __SSE2__
        return (size_t)__builtin_ctz(cel__chunk_bits(others) | 1u << CEL__CHUNK_BYTES);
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

/* Copy the leading plain bytes between `at` and `end`, and return their number. Up to sixteen further
 * bytes may be written, so `to` must have space for all bytes up to `end`. If `to` is NULL, the bytes are
 * only counted.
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
        if (at < end && end - start >= CEL__WORD_BYTES) { /* the last word overlaps bytes known to be plain */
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
