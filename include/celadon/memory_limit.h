/* SPDX-License-Identifier: Apache-2.0
 *
 * A limit for what listeners, RPC servers and HTTP clients hold together: messages that are not settled, with all that is made of
 * them, and responses. */
#ifndef CELADON_MEMORY_LIMIT_H
#define CELADON_MEMORY_LIMIT_H

#include <celadon/base.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef struct cel_memory_limit cel_memory_limit;

CEL_BEGIN

/* Make a limit of `bytes_max` for users on one loop. A message that waits counts with its body. One that is handled counts with three
 * times its text, 16 KiB, and what it takes to parse it if it is JSON: up to 82 times its text, where values are very short. One message
 * may take three eighths of the limit, a larger one is invalid; and a response an eighth, its client cuts off the rest. Only messages
 * whose bodies alone are larger than that go beyond the limit. A listener or server that holds memory leaves some to the others.
 * What each user does when there is no room is said where it takes the limit.
 * Owns:   *ret_limit is yours; free it when its users are gone, and their responses.
 * Errors: CEL_ENOMEM. */
CEL_API int cel_memory_limit_new(size_t bytes_max, cel_memory_limit **ret_limit);
CEL_API cel_memory_limit *cel_memory_limit_free(cel_memory_limit *limit);

/* Bytes of the longest response of which so many `copies` can be made. */
CEL_API size_t cel_memory_limit_response_max(const cel_memory_limit *limit, unsigned copies);

/* Is it all right to parse these `n` bytes of JSON, and to send what comes of that? A quarter of the limit may go to it. */
CEL_API bool cel_memory_limit_takes_json(const cel_memory_limit *limit, const char *text, size_t n);

/* Bytes that are held now; messages that were not kept for want of room, ever. On the loop. */
CEL_API size_t cel_memory_limit_bytes(const cel_memory_limit *limit);
CEL_API uint64_t cel_memory_limit_given_back(const cel_memory_limit *limit);

CEL_END

#endif
