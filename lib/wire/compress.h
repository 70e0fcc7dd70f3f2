/* SPDX-License-Identifier: Apache-2.0
 *
 * Message bodies that kombu compresses (oslo.messaging's option kombu_compression). The header `compression`
 * says how:
 *
 *     application/x-gzip   RFC 1950, whatever the name says; RFC 1952 (real gzip) is read as well
 *     application/x-bz2    bzip2
 *     application/x-lzma   .xz; its predecessor .lzma is read as well
 *     application/zstd     one Zstandard frame
 *
 * Like kombu, this also takes its names for these, and bz2, as oslo.messaging's help has it: gzip, zlib, bzip2, bzip, lzma, xz, zstd,
 * zstandard. */
#ifndef CEL_WIRE_COMPRESS_H
#define CEL_WIRE_COMPRESS_H

#include "base/buf.h"

#include <celadon/message.h>

/* Ends each error about a received message that is too large. */
#define CEL__MESSAGE_LIMIT_TEXT \
        "a message may use three eighths of the memory limit (mem_max in the bridge), and its body has a fixed limit of 128 MiB"

typedef struct cel__compression cel__compression;

/* The compression of this name; static. NULL: there is none. */
const cel__compression *cel__compression_find(const char *name);

/* Fill in *ret_message: `message` with its body compressed into `out`, and in its headers `compression` beside what it had
 * there.
 * Owns:   *ret_headers is yours; *ret_message borrows it, what is in `out` and the rest of `message`.
 * Errors: CEL_ETOOBIG (the buffer's maximum), CEL_ENOMEM. */
int cel__compress_message(const cel__compression *compression, const cel_message *message, cel__buf *out,
                          cel_headers **ret_headers, cel_message *ret_message);

/* Append what `body` decompresses to; on failure, `why` is a sentence. Memory is taken for what has been
 * produced, plus at most some 130 MiB while this runs: what the decoder needs to look back.
 * Errors: CEL_EDECODE (an unknown compression; broken, cut, or bytes left over; needs more memory),
 *         CEL_ETOOBIG (the buffer's maximum), CEL_ENOMEM; nothing was appended then. */
int cel__decompress(const char *compression, const void *body, size_t n, cel__buf *out, char *why,
                    size_t why_bytes);

#endif
