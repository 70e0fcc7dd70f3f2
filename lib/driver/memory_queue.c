/* SPDX-License-Identifier: Apache-2.0 */
#include "driver/memory_queue.h"
#include "wire/copy.h"
#include "wire/expiration.h"

#include <stdlib.h>

/* --- Messages --------------------------------------------------------------------------------- */

enum { BODY_BYTES_MAX = 128 << 20 };

int memory_content_new(cel__spares *spares, const cel_message *message, memory_content **ret_content)
{
        cel__copy copy;

        if (message->body_bytes > BODY_BYTES_MAX)
                return CEL_ETOOBIG;
        int r = cel__copy_plan(message, &copy);
        if (r < 0)
                return r;
        size_t bytes = sizeof(memory_content) + copy.bytes;
        bool small = bytes <= spares->bytes;
        memory_content *content = small ? cel__spares_get(spares) : malloc(bytes);
        if (!content)
                return CEL_ENOMEM;
        content->refs = 1;
        content->spares = small ? spares : NULL;
        content->bytes = bytes;
        content->expires_ms = cel__expiration_read(message->expiration);
        cel__copy_put(&copy, content->text, &content->message, &content->headers);
        if (!message->exchange)
                content->message.exchange = "";
        if (!message->routing_key)
                content->message.routing_key = "";
        *ret_content = content;
        return 0;
}

memory_content *memory_content_unref(memory_content *content)
{
        if (!content || --content->refs > 0)
                return NULL;
        if (content->spares)
                cel__spares_put(content->spares, content);
        else
                free(content);
        return NULL;
}

/* --- Queues ----------------------------------------------------------------------------------- */

enum { CAPACITY_MIN = 16, PRIORITY_SHIFT = 56, PRIORITY_MAX = 255 };

static int reserve(memory_heap *heap)
{
        size_t capacity = heap->capacity > 0 ? heap->capacity * 2 : CAPACITY_MIN;

        if (heap->n + heap->away < heap->capacity)
                return 0;
        memory_entry *entries = realloc(heap->entries, capacity * sizeof(*entries));
        if (!entries)
                return CEL_ENOMEM;
        heap->entries = entries;
        heap->capacity = capacity;
        return 0;
}

/* There is room. */
static void put(memory_heap *heap, memory_entry entry)
{
        size_t at = heap->n++;

        while (at > 0 && heap->entries[(at - 1) / 2].place > entry.place) {
                heap->entries[at] = heap->entries[(at - 1) / 2];
                at = (at - 1) / 2;
        }
        heap->entries[at] = entry;
}

int memory_heap_append(memory_heap *heap, memory_entry entry, unsigned priority)
{
        int r = reserve(heap);

        if (r < 0)
                return r;
        entry.place = (uint64_t)(PRIORITY_MAX - priority) << PRIORITY_SHIFT | ++heap->last;
        put(heap, entry);
        return 0;
}

static memory_entry take_first(memory_heap *heap)
{
        memory_entry first = heap->entries[0], last = heap->entries[--heap->n];
        size_t at = 0, next;

        while ((next = 2 * at + 1) < heap->n) {
                if (next + 1 < heap->n && heap->entries[next + 1].place < heap->entries[next].place)
                        next++;
                if (last.place <= heap->entries[next].place)
                        break;
                heap->entries[at] = heap->entries[next];
                at = next;
        }
        heap->entries[at] = last;
        return first;
}

memory_entry memory_heap_lend(memory_heap *heap)
{
        heap->away++;
        return take_first(heap);
}

void memory_heap_return(memory_heap *heap, memory_entry entry)
{
        heap->away--;
        put(heap, entry);
}

void memory_heap_forget(memory_heap *heap, memory_entry entry)
{
        heap->away--;
        memory_content_unref(entry.content);
}

void memory_heap_fini(memory_heap *heap)
{
        while (heap->n > 0)
                memory_content_unref(heap->entries[--heap->n].content);
        free(heap->entries);
}
