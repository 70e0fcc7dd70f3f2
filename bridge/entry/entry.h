/* SPDX-License-Identifier: Apache-2.0
 *
 * Requests that become messages. entry.c has their routes. A request meets these files, in this order:
 *
 *     incoming.c   leads it to its answer
 *     challenge.c  answers a sender that asks whether the address is right
 *     guard.c      whether its sender may send it; webhook.c: whether a webhook is signed; cloudevent.c: whether it is a CloudEvent
 *     room.c       memory for its body
 *     message.c    its route, and the message that it becomes
 *     publish.c    sends the message, and says what became of that
 *     call.c       has a service behind the broker answer, if the route is for calls
 *     replies.c    brings replies to their calls
 *     tally.c      counts the answer
 *     problem.c    the answer, unless all went well */
#ifndef CELADON_BRIDGE_ENTRY_H
#define CELADON_BRIDGE_ENTRY_H

#include "bridge/api/auth.h"
#include "bridge/api/token.h"
#include "bridge/config/admin_address.h"
#include "bridge/entry/replies.h"
#include "bridge/entry/tally.h"
#include "bridge/route/fleet.h"

#include <celadon/notifier.h>
#include <celadon/text.h>

/* A broker, by a connection that only messages of requests have. RabbitMQ slows down who publishes much, and dead letters must not wait
 * behind that. */
typedef struct bridge_outlet {
        struct bridge_outlet *next;
        struct bridge_entries *entries; /* borrowed; whose list it is in */
        unsigned refs;
        char *written;            /* owned; its URL, see transport_url.h: never print it */
        cel_transport *transport; /* owned */
        cel_time away_since;      /* 0: it is not away */
        uint64_t reconnects;      /* then; more of them: it has been back since */
        bool is_shut; /* a bus in a file that could not be opened or written, when last looked at */
        bridge_replies replies;
} bridge_outlet;

/* A place of a secret, and what was there lately. */
typedef struct bridge_guard_secret {
        bridge_auth_config place;
        bridge_token_cache cache;
} bridge_guard_secret;

/* Who may send the requests of a route: whoever has a secret, or signs with one. */
typedef struct bridge_guard {
        const bridge_guard_config *config; /* borrowed */
        bridge_guard_secret *secrets;      /* owned */
        size_t secrets_n;
} bridge_guard;

/* A route from HTTP at work. */
typedef struct bridge_entry {
        const bridge_entry_config *config; /* borrowed */
        bridge_outlet *outlet;             /* a reference */
        bridge_guard guard;                /* owned */
        bridge_tally *tally;               /* a reference */
        cel_notifier *notifier;            /* owned; NULL: its messages are no notifications */
        cel_rpc_client *rpc;               /* owned; NULL: its requests are no RPC */
        unsigned waiting;                  /* requests that wait for the broker or a reply */
        size_t result_bytes;               /* of the RPC's largest results lately */
        char refusal[300];                 /* why the broker refuses the route's messages; "": it does not */
        bridge_problem refused;            /* so requests are answered then */
        cel_time refused_at;
} bridge_entry;

typedef struct bridge_entries bridge_entries;

/* Take requests from now on, if the configuration of `fleet` says where. They are answered that the broker is away until it is there.
 * Owns:   *ret_entries is yours; close it before the fleet. NULL: there is no such place.
 * Errors: the address cannot be had: the ctx has the text; CEL_ENOMEM. */
int bridge_entries_open(cel_ctx *ctx, const bridge_fleet *fleet, bridge_entries **ret_entries);

/* Have the queues declared to which the routes of `config` send, so that other routes find them. `entries` may be NULL.
 * Waits:  for the brokers, but not long. */
void bridge_entries_declare(cel_ctx *ctx, bridge_entries *entries, const bridge_config *config);

/* The fleet has another configuration: requests that come from now on go by it. `entries` may be NULL.
 * Waits:  for connections that nobody needs any more, but not long. */
void bridge_entries_update(cel_ctx *ctx, bridge_entries *entries);

/* Why no request can become a message now, a sentence; NULL: nothing keeps them from it. */
const char *bridge_entries_problem(const bridge_entries *entries);

/* The routes that are in force, in the order of the configuration. `entries` may be NULL, here and below: there are none. */
size_t bridge_entries_n(const bridge_entries *entries);
bridge_entry *bridge_entries_get(const bridge_entries *entries, size_t i);

typedef struct bridge_entries_stats {
        char place[BRIDGE_ADMIN_PLACE_BYTES]; /* where requests come in, as in http://127.0.0.1:8090 */
        unsigned connections;
        size_t body_bytes;                   /* of requests under way, as they count for `mem_max` */
        uint64_t refused[BRIDGE_PROBLEMS_N]; /* requests that came to no route */
        bridge_histogram phases[BRIDGE_ANSWER_PHASES]; /* of all routes together */
} bridge_entries_stats;

bridge_entries_stats bridge_entries_get_stats(const bridge_entries *entries);

/* Does the route's broker take messages, and bring the replies to calls, as far as is known? */
bool bridge_entry_is_open(const bridge_entry *entry);

/* Answer its requests that it is paused, or go on. */
void bridge_entry_pause(cel_ctx *ctx, bridge_entry *entry, bool pause);

/* Take no more requests, and answer those that are there.
 * Waits:  for that, at most `ms`. */
void bridge_entries_drain(cel_ctx *ctx, bridge_entries *entries, int64_t ms);
void bridge_entries_close(cel_ctx *ctx, bridge_entries *entries);

#endif
