/* SPDX-License-Identifier: Apache-2.0
 *
 * One run of the simulation: real bridges between a broker in memory and an API, with faults by seed. Each bridge is a party of the world.
 * All else is tasks of one more party, the outside. A process has one run, which is `sim`.
 *
 *     simulate.c     the program: a process for each seed, and the story of one that fails
 *     simulation.c   a run from its first event to its last
 *     plan.c         what a seed makes of it, and the bridge's configuration for that
 *     faults.c       what goes wrong
 *     ledger.c       where each event is, and what has to be true of that
 *     bridges.c      bridges are started, killed, stopped, reloaded and frozen
 *     network.c      their connections
 *     senders.c      who sends events, or calls
 *     receiver.c     the API */
#ifndef CEL_TESTS_WORLD_SIMULATION_H
#define CEL_TESTS_WORLD_SIMULATION_H

#include "broker.h"
#include "world.h"

#include <celadon/celadon.h>

enum {
        EVENTS_MAX = 1000,
        BRIDGES_MAX = 2,
        ROUTES_MAX = 2, /* "a" and "b" */
        BROKER_PORT = 5672,
        TIMEOUT_MS = 10 * 1000, /* of the bridge's requests, and of those that come to it */
        DRAIN_MS = 15 * 1000,
};

/* All events pass this queue. */
#define SOURCE_QUEUE "events"

/* An event is known by this in its body, wherever it is, and so it is named in the story. */
#define MARK "#%04u#"

/* The token of whoever caused a notification, which no API may see. */
#define TOKEN "a-secret-token"

typedef enum source {
        /* A service publishes. */
        FROM_QUEUE,
        FROM_BINDING,
        FROM_NOTIFICATIONS,
        /* Clients send HTTP requests to a bridge, which become: */
        FROM_MESSAGES,
        FROM_CASTS,
        FROM_PLAIN_CALLS,
        FROM_RPC_CALLS,
        SOURCES,
} source;

typedef struct plan {
        source source;
        bool is_quorum, is_ordered, has_batches;
        bool is_gentle; /* bridges are stopped and reloaded, and nothing else happens: that may cost nothing */
        bool is_short;  /* of memory: every other fault is that */
        bool is_cold;   /* likewise a bridge that is frozen, which an order minds most */
        bool is_alone; /* an order without a single active consumer: the bridge keeps it by itself, through reloads */
        unsigned bridges_n, routes_n, events_n, faults_n, clients_n;
        unsigned shape; /* what the bridge makes of an event's content: see plan.c */
        unsigned concurrency, heartbeat_s, hold_s;
        unsigned refused_percent, large_percent;
        int64_t network_ms_max, answer_ms_max;
        uint32_t
                faults; /* a bit for each kind that it may have; with a few kinds, a run has the same one again and again */
} plan;

typedef struct event {
        unsigned key;
        size_t padding_bytes;
        bool is_bad;            /* the API rejects it */
        bool is_garbled;        /* a bad one that is no notification */
        unsigned refusals_left; /* until the API takes it */
        bool is_accepted;       /* its sender was told that it is safe */
        bool is_excused;        /* a fault has destroyed a copy of it, which no bridge could help */
        bool is_answered;       /* its caller has the result */
        unsigned requests_n[ROUTES_MAX];
        bool is_delivered[ROUTES_MAX];
        unsigned given_on[BRIDGES_MAX];  /* the cable on which the broker gave it to each bridge last */
        bool is_taken_back[BRIDGES_MAX]; /* since then, while that bridge was frozen */
} event;

/* One life of a bridge. */
typedef struct instance {
        party party;
        cel__list node;           /* in sim.lives, until the run ends */
        unsigned place;           /* in sim.bridges */
        char socket[24];          /* where requests come in */
        cel_event *hangup, *gone; /* owned; SIGHUP; it has been killed, or has ended */
        bool is_killed, is_stopping, has_ended;
        int64_t ready_ms;       /* since when its routes consume; INT64_MAX: not yet */
        int64_t thawed_ms;      /* when it was frozen last, or will be */
        unsigned allocation;    /* this one fails, of the first turn that has so many; 0: none does */
        unsigned failures_left; /* of allocations, with that one */
        int64_t ends_by_ms;     /* after a kill or a stop */
} instance;

/* A connection that a bridge has made. */
typedef struct cable {
        cel__list node; /* in sim.cables */
        instance *owner;
        uint16_t port;
        unsigned number;
        cel_stream *near, *far;  /* owned; what the bridge writes is read from `near`, and written to `far` */
        cel_stream *servers_end; /* owned; of the pair that `far` is one of */
        bool is_silent;          /* nothing passes any more, not even its end */
        int64_t stalled_until_ms;
} cable;

typedef enum api_state {
        API_WELL,
        API_AWAY,
        API_FAILING,
        API_THROTTLING,
        API_HANGING,
        API_HANGING_UP,
        API_BREAKING_OFF,
        API_STATES
} api_state;

typedef struct totals {
        uint64_t events, faults, virtual_ms;
} totals;

typedef struct simulation {
        plan plan;
        event events[EVENTS_MAX + 1]; /* [0] is none */
        totals totals;

        /* Rows of chance of their own, so that a seed keeps its plan and its faults when the bridge changes. */
        uint64_t dice, fault_dice;

        cel_scope *tasks; /* of the outside */
        broker broker;
        unsigned broker_downs; /* it is up while there is none */
        api_state api;
        instance *bridges[BRIDGES_MAX]; /* borrowed; NULL: none runs there */
        cel__list lives, cables;
        cel_channel *new_cables; /* owned; from the bridges to the outside */
        unsigned cables_made;
        unsigned generation;  /* of the configuration */
        cel_semaphore *turns; /* owned; a permit for each event that may be sent by now */
        bool was_short_of_memory;
        bool is_over;
} simulation;

extern simulation sim;

/* --- simulation.c ----------------------------------------------------------------------------- */

/* Run it in the working directory, and print its story. A run that fails ends the process. */
totals simulation_run(uint64_t seed);

/* One line of the story. */
void tell(const char *who, const char *format, ...) CEL_PRINTF(2, 3);

/* Something is not true that has to be. */
_Noreturn void fail(const char *format, ...) CEL_PRINTF(1, 2);

/* Start a task of the outside. */
void spawn_outside(cel_ctx *ctx, const char *name, cel_task_fn fn, void *arg);

/* --- plan.c ----------------------------------------------------------------------------------- */

/* From 0 to n - 1. */
unsigned draw_below(uint64_t *dice, unsigned n);
/* From 0 to `max`, where each order of magnitude is as likely as the others. */
int64_t draw_up_to(uint64_t *dice, int64_t max);

void plan_draw(uint64_t seed);
void plan_write_configuration(const char *path, unsigned place);

static inline bool plan_has_calls(void)
{
        return sim.plan.source >= FROM_PLAIN_CALLS;
}

/* --- faults.c --------------------------------------------------------------------------------- */

/* Have one go wrong: a task, which ends when the fault has. */
int faults_strike(cel_ctx *ctx, void *unused);

/* --- ledger.c --------------------------------------------------------------------------------- */

void ledger_open(void);
void ledger_close(void);

/* The next event that `*text` names, which then is behind it; 0: none. */
unsigned ledger_find_mark(const char **text);

/* While this is set, what vanishes from the queues is a fault's doing. */
void ledger_excuse(bool is_excusing);

void ledger_note_accepted(unsigned n);
void ledger_note_request(unsigned n, unsigned route, const instance *from);

/* The first event that has not come to its end; 0: all have. */
unsigned ledger_find_unfinished(void);

/* --- bridges.c -------------------------------------------------------------------------------- */

/* A task that starts a bridge whenever there is none in its place, as systemd does. `place` points into sim.bridges. */
int bridges_keep(cel_ctx *ctx, void *place);

/* `with_machine`: the other ends of its connections are not told. */
void bridges_kill(instance *bridge, bool with_machine);
void bridges_stop(instance *bridge);
void bridges_reload(instance *bridge);
/* Have the next `n` allocations fail that chance chooses; 0: no more. */
void bridges_fail_allocations(instance *bridge, unsigned n);
void bridges_freeze(instance *bridge, int64_t ms);

/* Fail if one has not ended that should have by now. Returns whether all have ended. */
bool bridges_check_ends(void);
void bridges_free(void);

/* --- network.c -------------------------------------------------------------------------------- */

/* The world_server. */
int network_accept(cel_ctx *ctx, void *unused, uint16_t port, int fd);

/* A task that gives each new cable its server. */
int network_serve(cel_ctx *ctx, void *unused);

/* End it for either side, or for both. Who is not told hears nothing more. */
void network_cut(cable *c, bool tells_bridge, bool tells_server);

/* --- senders.c -------------------------------------------------------------------------------- */

/* A task that sends the next event whenever it may, and again until that is accepted. */
int senders_send(cel_ctx *ctx, void *unused);

/* The service declares what it owns, unless that is there. `is_otherwise`: with other settings than at first. */
void senders_declare(bool is_otherwise);

/* --- receiver.c ------------------------------------------------------------------------------- */

/* Answer requests until the connection ends. */
void receiver_serve(cel_ctx *ctx, cel_stream *stream, const instance *from);

#endif
