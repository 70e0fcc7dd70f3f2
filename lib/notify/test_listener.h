/* SPDX-License-Identifier: Apache-2.0
 *
 * For the tests of the listener: one on a bus that delivers what a test hands it, and writes down how each message was
 * settled. */
#ifndef CELADON_NOTIFY_TEST_LISTENER_H
#define CELADON_NOTIFY_TEST_LISTENER_H

#include "driver/driver.h"
#include "fixture.h"

#include <celadon/notification.h>

enum { MESSAGES_MAX = 32 };

typedef struct world {
        fixture f;
        cel_transport *transport;
        cel_notification_listener *listener;
        cel_notification_listener_options options;
        cel__subscription_options subscription; /* of the listener */
        cel_future *gate;                       /* handlers wait for it */
        unsigned handled;                       /* handlers that were called */

        cel_message messages[MESSAGES_MAX];
        char bodies[MESSAGES_MAX][128];
        /* Each one's settlement: "-": not yet, "a"ck, re"q"ueue, "r"eject, "/": too late. */
        char settled[MESSAGES_MAX + 1];
        /* Their numbers, as they were settled; and where the bus was told to "s"top, or "u"nsubscribed from. */
        char settled_order[MESSAGES_MAX + 5];
        unsigned messages_n;
        unsigned incarnation; /* of the connection: what came in an earlier one is stale */
        unsigned doubts;      /* how often the bus was to look after the subscription */
        int64_t answer_ms;    /* it takes so long to tell of a queue */
        bool hold;            /* deliver() leaves the loop alone */
        char seen[128];       /* the last handler's text, and its JSON */
        int result;           /* of handlers */
        void (*look)(const cel_notification *notification); /* what they do first; NULL: nothing */
} world;

/* Open `w->listener`, whose handlers wait for the gate. */
void world_init_as(world *w, const cel_notification_listener_options *options);
void world_init_with(world *w, unsigned concurrency, size_t bytes_max, bool allow_requeue);
void world_init(world *w, unsigned concurrency);
void world_fini(world *w);

void open_gate(world *w);
void deliver_message(world *w, const cel_message *message);
void deliver(world *w, const char *id, bool redelivered); /* a notification with this unique id */

/* Tasks; `arg` is the world. */
int open_listener(cel_ctx *ctx, void *arg);
int close_listener(cel_ctx *ctx, void *arg);

#endif
