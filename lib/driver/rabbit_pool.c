/* SPDX-License-Identifier: Apache-2.0
 *
 * A pool of channels for messages that the broker may refuse: strangers have a say in their keys and sizes. RabbitMQ closes the channel over
 * a message that it refuses, and confirms none of those that are under way on it, so they are sent again, and some are stored twice. So a
 * message is kept apart from others until the broker has taken one like it: on a channel without others if there is one, or else on that with
 * the fewest. None waits for an idle channel, because a queue may confirm nothing for long. */
#include "driver/rabbit.h"
#include "rt/ctx.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>

enum {
        CHANNELS_MAX = 64,
        UNNEEDED_MAX = 100, /* messages that did not need the last channel: then it is closed */
        KEYS_MAX = 10000,
        KEYS_MS_MAX = 60 * 60 * 1000,
        NAME_BYTES_MAX = 255,
        ADDRESS_BYTES = 2 * NAME_BYTES_MAX + 2, /* an exchange and a key */
};

typedef struct pooled_channel {
        cel__amqp_channel *channel; /* borrowed, of `publishing` */
        unsigned under_way;         /* messages */
} pooled_channel;

struct rabbit_pool {
        cel__seen *taken;   /* owned; exchanges and keys of messages that the broker has taken */
        size_t bytes_taken; /* of the largest one's body */
        pooled_channel channels[CHANNELS_MAX];
        unsigned channels_n;
        unsigned last_unneeded; /* messages since the last channel was in use */
        /* Borrowed, of `publishing`; it joins the pool as soon as it is open. One is opened at a time, for a channel that is more
         * than the broker allows costs the connection. NULL: none is. */
        cel__amqp_channel *opening;
};

rabbit_pool *rabbit_pool_free(rabbit_pool *pool)
{
        if (!pool)
                return NULL;
        cel__seen_free(pool->taken);
        free(pool);
        return NULL;
}

int rabbit_isolate(void *bus)
{
        rabbit_pool *pool = calloc(1, sizeof(*pool));
        int r = pool ? cel__seen_new(KEYS_MAX, KEYS_MS_MAX, &pool->taken) : CEL_ENOMEM;

        if (r < 0)
                rabbit_pool_free(pool);
        else
                ((rabbit *)bus)->pool = pool;
        return r;
}

/* The broker may have closed a channel just now, so one that is open is better. */
static unsigned load_of(const pooled_channel *p)
{
        return p->under_way + (cel__amqp_channel_is_settled(p->channel) ? 0 : UINT_MAX / 2);
}

/* Pick the channel with the fewest messages, and have another one opened if none is idle. NULL: there is none yet, or the connection
 * has no room for one. */
static pooled_channel *pick_channel(cel_ctx *ctx, rabbit *bus)
{
        rabbit_pool *pool = bus->pool;
        pooled_channel *found = NULL;

        for (unsigned i = 0; i < pool->channels_n; i++)
                if (!found || load_of(&pool->channels[i]) < load_of(found))
                        found = &pool->channels[i];
        if ((!found || found->under_way > 0) && !pool->opening && pool->channels_n < CHANNELS_MAX &&
            cel__amqp_has_room(bus->publishing))
                cel__amqp_channel_open(ctx, bus->publishing, &(cel__amqp_channel_options){.confirms = true},
                                       &pool->opening);
        return found;
}

/* Add the channel that has opened, also if nobody needs it any more, and close one that is not needed. Channels are used from the
 * first one on, so the last one is needed the least. */
static void resize_pool(rabbit_pool *pool)
{
        if (pool->opening && cel__amqp_channel_is_settled(pool->opening))
                pool->channels[pool->channels_n++].channel = CEL_TAKE(pool->opening);
        if (pool->channels_n < 2 || pool->channels[pool->channels_n - 1].under_way > 0)
                pool->last_unneeded = 0;
        else if (++pool->last_unneeded % UNNEEDED_MAX == 0)
                cel__amqp_channel_close(pool->channels[--pool->channels_n].channel);
}

/* While the pool is empty, the message is sent on the channel that all have. */
static int publish_unknown(cel_ctx *ctx, rabbit *bus, const cel_message *message, unsigned flags)
{
        rabbit_pool *pool = bus->pool;
        pooled_channel *found = pick_channel(ctx, bus);

        if (!found)
                return cel__amqp_publish(ctx, bus->publishes, message, flags);
        if (found == &pool->channels[pool->channels_n - 1])
                pool->last_unneeded = 0;
        found->under_way++;
        int r = cel__amqp_publish(ctx, found->channel, message, flags);
        found->under_way--;
        return r;
}

/* Each message passes here, and printf() showed in its profile. */
static char *put_name(char *to, const char *name)
{
        return name ? mempcpy(to, name, strnlen(name, NAME_BYTES_MAX)) : to;
}

int rabbit_publish_apart(cel_ctx *ctx, rabbit *bus, const cel_message *message, unsigned flags)
{
        rabbit_pool *pool = bus->pool;
        char address[ADDRESS_BYTES];

        char *end = put_name(address, message->exchange);
        *end++ = '\n';
        *put_name(end, message->routing_key) = '\0';
        bool is_known = cel__seen_has(pool->taken, address, cel_ctx_now(ctx));
        resize_pool(pool);
        bus->refs++; /* it may be closed while this waits */
        int r = is_known && message->body_bytes <= pool->bytes_taken
                        ? cel__amqp_publish(ctx, bus->publishes, message, flags)
                        : publish_unknown(ctx, bus, message, flags);

        if (r == 0 || r == CEL_EUNROUTABLE ||
            r == CEL_ENACK) { /* in the last two cases by queues, after it has looked at rights */
                if (!is_known)
                        cel__seen_add(pool->taken, address, cel_ctx_now(ctx));
                if (message->body_bytes > pool->bytes_taken)
                        pool->bytes_taken = message->body_bytes;
        } else if (is_known) {
                cel__seen_remove(pool->taken, address);
        }
        rabbit_unref(bus);
        return r;
}
