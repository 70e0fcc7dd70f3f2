/* SPDX-License-Identifier: Apache-2.0
 *
 * The messages of one queue of the bus in memory, by priority and then in the order in which they came: a heap. What a consumer
 * has is out of it, and its place, in both senses, is kept: so it can always come back, to where it was. */
#ifndef CEL_DRIVER_MEMORY_QUEUE_H
#define CEL_DRIVER_MEMORY_QUEUE_H

#include "base/spares.h"
#include "wire/headers.h"

#include <celadon/clock.h>
#include <celadon/message.h>

/* A published message as the bus in memory keeps it: one block, which never changes and which all queues that have the
 * message share. */
typedef struct memory_content {
        unsigned refs;
        cel__spares *spares; /* borrowed; where its memory is from; NULL: from malloc() */
        size_t bytes;        /* it counts for so many */
        int64_t expires_ms;  /* as cel__expiration_read() says */
        /* All that it points to is in this block. Strings that came as NULL are NULL, but for the address. */
        cel_message message;
        cel_headers headers;
        char text[];
} memory_content;

/* `spares` is for messages that fit into its blocks.
 * Owns:   *ret_content is a reference of yours.
 * Errors: CEL_EINVAL (a string over 255 bytes), CEL_ETOOBIG, CEL_ENOMEM. */
int memory_content_new(cel__spares *spares, const cel_message *message, memory_content **ret_content);
memory_content *memory_content_unref(memory_content *content);

typedef struct memory_entry {
        uint64_t place;          /* the least comes first */
        memory_content *content; /* a reference */
        cel_time due;            /* then it expires */
        bool redelivered;
} memory_entry;

typedef struct memory_heap {
        memory_entry *entries; /* owned, `capacity` of them; the first one is the first */
        size_t n, capacity;
        size_t away;   /* with consumers: room is kept for them */
        uint64_t last; /* of the places that were given out */
} memory_heap;

/* Append a message. `priority` is 0 to 255. Takes the content's reference, unless it fails.
 * Errors: CEL_ENOMEM. */
int memory_heap_append(memory_heap *heap, memory_entry entry, unsigned priority);

/* The first one; NULL: there is none. Valid until the heap changes. */
static inline const memory_entry *memory_heap_first(const memory_heap *heap)
{
        return heap->n > 0 ? heap->entries : NULL;
}

/* Take out the first one, which there is: it comes back, or is forgotten. */
memory_entry memory_heap_lend(memory_heap *heap);
void memory_heap_return(memory_heap *heap, memory_entry entry);
void memory_heap_forget(memory_heap *heap, memory_entry entry);

void memory_heap_fini(memory_heap *heap);

#endif
