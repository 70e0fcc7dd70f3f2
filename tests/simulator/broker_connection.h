/* SPDX-License-Identifier: Apache-2.0
 *
 * The simulated broker's connections and channels, for broker.c and silent_queue.c. */
#ifndef CEL_TESTS_WORLD_BROKER_CONNECTION_H
#define CEL_TESTS_WORLD_BROKER_CONNECTION_H

#include "broker.h"

#include "wire/content.h"

typedef struct connection {
        cel__list node; /* in broker->connections */
        broker *broker;
        void *peer;         /* borrowed */
        cel_stream *stream; /* borrowed */
        cel__buf in, out;
        cel_event *has_output; /* owned */
        cel__list channels;
        cel__list held_frames; /* see silent_queue.c */
        bool has_greeted, is_open;
        bool is_closing; /* all that comes is ignored, but for the end of the close */
        bool is_over;    /* what is in `out` is the last */
        bool is_blocked;
        bool is_read_only;
        int64_t heartbeat_ms; /* 0: none */
} connection;

typedef struct channel {
        cel__list node; /* in connection->channels */
        connection *connection;
        uint16_t number, prefetch;
        bool is_closing, confirms;
        uint64_t published, delivered; /* the last tags */
        cel__list unacked;             /* of delivery, by tag */
        cel__list unconfirmed;         /* of confirm, by tag */
        unsigned commands_n;           /* acknowledgements for quorum queues, since the last commit */
        int64_t commit_ms;             /* when the next commit is due */
        bool is_held;                  /* the channel has frames in connection->held_frames */
        int64_t held_ms; /* since when its request waits for a silent queue; 0: no request waits */

        /* The message that is coming. */
        bool is_publishing, is_mandatory;
        char exchange[NAME_BYTES], key[NAME_BYTES];
        cel__content *content; /* owned; NULL before its header */
} channel;

/* --- broker.c --------------------------------------------------------------------------------- */

void broker_take_frame(connection *c, const cel__frame *frame);

/* The queue of the channel's consumer with this tag, or "". */
const char *broker_consumed_queue(const channel *ch, amqp_bytes_t tag);

/* --- silent_queue.c --------------------------------------------------------------------------- */

/* Keep a frame that has to wait for a silent queue, and return true. */
bool silent_queue_holds(channel *ch, const cel__frame *frame);

/* For a method that is not held. Returns false, with a refusal, if the method's queue is still silent. */
bool silent_queue_permits(const channel *ch, amqp_method_number_t id, const void *method);

/* Process the frames whose wait is over. Returns when the next wait ends. */
int64_t silent_queue_resume(connection *c);

void silent_queue_drop_frames(connection *c);

#endif
