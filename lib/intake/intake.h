/* SPDX-License-Identifier: Apache-2.0
 *
 * What a listener and an RPC server do alike with a message: it is received, waits, has room, and is settled (intake.c); it is
 * decoded (decode.c); and it is told from its copies (copies.c).
 *
 * Design notes. A message waits unsettled, so the prefetch bounds how many do. A message for whose body there is no room waits without
 * the body. As soon as there is room, that message is given back, and the room is kept for a second: the bus delivers the message again.
 * With an order it is kept until the message is back, or is known to have gone elsewhere.
 * A message that has waited for CEL__INTAKE_MS_MAX is given back as well: brokers lose patience with whoever keeps a message for long (RabbitMQ closes the
 * channel, after 30 minutes), and another program may be idle.
 *
 * A broker may also forget who consumes a queue, and tell nobody. So where nothing has come for CEL__INTAKE_MS_MAX, and nothing waits, the driver
 * looks after the subscription.
 *
 * An intake belongs to one loop, and its functions are called on the hub of that. */
#ifndef CEL_INTAKE_INTAKE_H
#define CEL_INTAKE_INTAKE_H

#include "base/buf.h"
#include "base/memory_limit.h"
#include "base/seen.h"
#include "base/table.h"
#include "driver/driver.h"
#include "rt/loop.h"
#include "wire/envelope.h"

/* A message may wait for so long, and a subscription may bring none. */
enum { CEL__INTAKE_MS_MAX = 5 * 60 * 1000 };

enum { CEL__INTAKE_BUCKETS = 64 }; /* for each intake, of which there may be thousands */

typedef struct cel__intake cel__intake;

/* A message, from its delivery to its settlement: the first member of a listener's job, and of a server's request. */
typedef struct cel__arrival {
        cel__list node;         /* in intake->waiting while it waits */
        cel__list running_node; /* in intake->running while it is handled and not settled */
        cel__intake *intake;    /* borrowed; NULL: the message is only decoded */
        cel__delivery delivery;
        cel_time came;
        /* The bytes that the message holds of the intake's room, and for which use. */
        size_t bytes;
        cel__memory_use use;
        uint64_t digest; /* with an order: of a body that is dropped */

        /* What is decoded of it. */
        cel__buf plain;   /* the decompressed body, if it came compressed */
        const void *body; /* borrowed, from `plain` or from the message */
        size_t body_bytes;
        cel__envelope envelope;
        const char *id; /* borrowed; oslo.messaging's _unique_id; "": it has none, or is not decoded */
        char why[256];  /* it has failed; "": its error says all that is known */
} cel__arrival;

/* The part of the listener, or of the server. */
typedef struct cel__intake_user {
        size_t arrival_bytes; /* of the struct that begins with a cel__arrival */
        int64_t seen_ms;      /* an id is remembered for so long */

        /* Tell the log that a message is rejected which the driver cannot read. */
        void (*on_unreadable)(cel__intake *intake, const cel__delivery *delivery);

        /* Have messages begin that may. */
        void (*begin)(cel__intake *intake);

        /* Begin this one, which has waited too long, although the intake is paused. Returns false if that cannot be. */
        bool (*begin_overdue)(cel__arrival *arrival);

        /* Settle and free one that waits, so that the bus delivers it again. Returns false if it need not come again. */
        bool (*give_back)(cel__arrival *arrival);

        /* With an order: may the message that room is kept for still be on its way? Asked once a second. */
        bool (*may_return)(cel__intake *intake);
} cel__intake_user;

struct cel__intake {
        const cel__intake_user *user;
        const cel__driver *driver; /* borrowed */
        cel__loop *loop;           /* borrowed */
        cel_clock *clock;          /* borrowed */
        cel__deferred turn;        /* has user->begin() run */
        cel__list waiting;         /* of cel__arrival.node, in the order in which they came */
        /* Set while there is a subscription, and while something waits: no later than the first one's time is over. */
        cel__timer impatience;
        void *subscription; /* borrowed; the driver's, if that can look after it; or NULL */
        cel_time came;      /* when the last message did, or the subscription began */
        /* Only messages that have waited too long are begun. */
        bool paused;
        /* No message is given back for having waited. One that does not come again takes along those behind it whose bodies were dropped
         * as well. */
        bool in_order;

        /* Room: for the bodies of this intake, and for what it holds together with others. */
        size_t bytes_max, bytes;
        cel_memory_limit *memory; /* borrowed; NULL: there are no others */
        cel__memory_waiter for_memory;
        cel__timer returning; /* set while a message is on its way back to us */
        cel__arrival kept;    /* holds the room for that message, and has its digest and its last ticket */

        /* Copies. */
        cel__seen *seen;                        /* owned */
        bool compares_contents;                 /* of messages without an id */
        cel__list running[CEL__INTAKE_BUCKETS]; /* a hash table */
};

/* `bytes_max` is for the bodies of this intake; 0: the default.
 * Owns:   all is borrowed. Call cel__intake_fini() also after a failure.
 * Errors: CEL_ENOMEM. */
int cel__intake_init(cel__intake *intake, const cel__intake_user *user, const cel__driver *driver,
                     cel__loop *loop, size_t bytes_max, cel_memory_limit *memory);
void cel__intake_fini(cel__intake *intake);

/* Have messages begin that may, before the loop next waits. */
void cel__intake_begin_soon(cel__intake *intake);

/* Messages come from this subscription until cel__intake_stop(). */
void cel__intake_listen(cel__intake *intake, void *subscription);

/* Give back all messages that wait. The loop does not know of the intake after that, until another message waits. */
void cel__intake_stop(cel__intake *intake);

/* The first message that waits; NULL: none does. */
static inline cel__arrival *cel__intake_first(const cel__intake *intake)
{
        return intake->waiting.next == &intake->waiting
                       ? NULL
                       : cel__container(intake->waiting.next, cel__arrival, node);
}

/* Make an arrival of what `delivery` holds, which has come now. NULL: the message is settled already, because it cannot be read or memory is
 * out.
 * Owns: the result is yours, with zeros behind the arrival; free() it after cel__arrival_fini(). */
void *cel__intake_receive(cel__intake *intake, const cel__delivery *delivery);

void cel__arrival_init(cel__arrival *arrival, cel__intake *intake, const cel__delivery *delivery);

/* Settle the message, once. Returns whether that was in time. */
bool cel__arrival_settle(cel__arrival *arrival, cel_settlement how);

/* Let go of the message's room and of what is decoded of it. The arrival is in no list after that. */
void cel__arrival_fini(cel__arrival *arrival);

/* Let the message wait: before all others if it `has_come_again`. Have those begin that may, then call cel__intake_watch(). */
void cel__intake_wait(cel__intake *intake, cel__arrival *arrival, bool has_come_again);

/* See to it that what waits now is given back in time, and that silence is noticed. */
void cel__intake_watch(cel__intake *intake);

/* Let go of what came before a reconnect, which the bus delivers again. Without this it would add up. */
void cel__intake_drop_stale(cel__intake *intake);

/* --- Decoding --------------------------------------------------------------------------------- */

/* Find `body`. Errors: as cel__body_plain(). */
int cel__arrival_unpack(cel__arrival *arrival);

/* The most memory that the message may take; and CEL_EFULL, with the reason, for one that would take more `bytes`. */
size_t cel__arrival_bytes_max(const cel__arrival *arrival);
int cel__arrival_refuse_size(cel__arrival *arrival, size_t bytes);

/* A sentence for the `error` with which decoding has failed. */
const char *cel__arrival_why(const cel__arrival *arrival, int error);

/* Keep what came and forget what was made of it, which may be ten times as large. */
void cel__arrival_undecode(cel__arrival *arrival);

/* --- Copies ----------------------------------------------------------------------------------- */

/* A handler gets the message, which is not settled: from now on a copy can take the place of its delivery. */
void cel__arrival_begin(cel__arrival *arrival);

/* Is this decoded message the copy of one that is handled, and whose delivery was lost? Then that one is settled by the delivery of `copy`,
 * and `copy` has the lost one. */
bool cel__arrival_replaces_lost(cel__arrival *copy);

/* Whether the message's id is known as that of a handled one. A message without an id never is. */
bool cel__arrival_is_known(const cel__arrival *arrival, cel_time now);
void cel__arrival_remember(const cel__arrival *arrival, cel_time now);
void cel__arrival_forget(const cel__arrival *arrival);

/* --- Room ------------------------------------------------------------------------------------- */

/* Is there room for another message of `bytes`? There always is if nothing else holds any. *ret_use is for whom the message is handled at
 * once; NULL: it waits. */
bool cel__intake_has_room(cel__intake *intake, size_t bytes, cel__memory_use *ret_use);

/* Have the message hold `bytes` from now on, instead of what it holds. */
void cel__arrival_hold(cel__arrival *arrival, cel__memory_use use, size_t bytes);

/* There is no room for its body. */
void cel__arrival_drop_body(cel__arrival *arrival);

/* Give back a message that waits without its body, if there is room now for its `bytes`, which is kept. Returns whether it is gone. */
bool cel__intake_fetch_again(cel__intake *intake, cel__arrival *arrival, size_t bytes, cel__memory_use *use);

/* Is this message, of so many `bytes`, the one that room is kept for? Then the room is free for it. */
bool cel__intake_has_come_again(cel__intake *intake, const cel__delivery *delivery, size_t bytes);

#endif
