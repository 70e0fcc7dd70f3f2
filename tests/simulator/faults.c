/* SPDX-License-Identifier: Apache-2.0
 *
 * Each kind of fault is a row of the table at the end. */
#include "simulation.h"

#include <stdio.h>
#include <string.h>

enum {
        LASTS_MS_MAX = 150 * 1000,
        SHIFT_MS_MAX = 3 * 24 * 3600 * 1000,
        OUTAGE_MS_MIN = 2 * 3600 * 1000,
        FAILURES_MAX = 12,
        RESUME_AGAIN_MS = 1000
};

/* What a fault hits, as far as its kind needs that. */
typedef struct fault {
        int64_t ms; /* how long it lasts */
        uint64_t dice;
        host *host;
        instance *bridge;
        cable *cable;
        char name[NAME_BYTES]; /* of a queue or an exchange */
} fault;

static bool toss(fault *f)
{
        return draw_below(&f->dice, 2);
}

/* --- Connections ------------------------------------------------------------------------------ */

static void end_connection(cel_ctx *ctx, fault *f)
{
        (void)ctx;
        network_cut(f->cable, true, true);
}

static void end_half(cel_ctx *ctx, fault *f)
{
        bool tells_bridge = toss(f);

        (void)ctx;
        network_cut(f->cable, tells_bridge, !tells_bridge);
}

static void silence_connection(cel_ctx *ctx, fault *f)
{
        (void)ctx;
        network_cut(f->cable, false, false);
}

static void stall_connection(cel_ctx *ctx, fault *f)
{
        f->cable->stalled_until_ms = world_now_ms() + f->ms;
        cel_sleep_ms(ctx, f->ms);
}

/* --- The broker ------------------------------------------------------------------------------- */

/* Casts wait in a queue that is not durable, unless it is a quorum queue. */
static void kill_broker(cel_ctx *ctx, fault *f)
{
        bool with_machine = toss(f);

        cel__list_for_each (node, &sim.cables)
                if (cel__container(node, cable, node)->host == f->host)
                        network_cut(cel__container(node, cable, node), !with_machine, true);
        ledger_excuse(sim.plan.source == FROM_CASTS && !sim.plan.is_quorum);
        broker_crash(&f->host->broker);
        ledger_excuse(false);
        f->host->downs++;
        cel_sleep_ms(ctx, f->ms);
        f->host->downs--;
}

static void raise_alarm(cel_ctx *ctx, fault *f)
{
        broker_set_alarm(&f->host->broker, true);
        cel_sleep_ms(ctx, f->ms);
        broker_set_alarm(&f->host->broker, false);
}

static void keep_set(cel_ctx *ctx, const fault *f, bool *flag)
{
        *flag = true;
        cel_sleep_ms(ctx, f->ms);
        *flag = false;
}

static void doom_publisher(cel_ctx *ctx, fault *f)
{
        keep_set(ctx, f, &sim.is_publisher_doomed);
}

static void fill_store(cel_ctx *ctx, fault *f)
{
        keep_set(ctx, f, &f->host->broker.is_full);
}

static void limit_connections(cel_ctx *ctx, fault *f)
{
        keep_set(ctx, f, &f->host->broker.takes_no_connections);
}

static void limit_channels(cel_ctx *ctx, fault *f)
{
        keep_set(ctx, f, &f->host->broker.takes_no_channels);
}

static void limit_queues(cel_ctx *ctx, fault *f)
{
        keep_set(ctx, f, &f->host->broker.vhost.takes_no_queues);
}

/* As during the election of a quorum queue's leader. */
static void nack_some(cel_ctx *ctx, fault *f)
{
        f->host->nack_percent = 10 + draw_below(&f->dice, 50);
        cel_sleep_ms(ctx, f->ms);
        f->host->nack_percent = 0;
}

/* --- Queues and exchanges --------------------------------------------------------------------- */

static void fill_queue(cel_ctx *ctx, fault *f)
{
        f->host->broker.full_queue = f->name;
        cel_sleep_ms(ctx, f->ms);
        f->host->broker.full_queue = NULL;
}

static void delete_queue(cel_ctx *ctx, fault *f)
{
        (void)ctx;
        ledger_excuse(true);
        broker_delete_queue(&f->host->broker, f->name);
        ledger_excuse(false);
}

static void doom_queue(cel_ctx *ctx, fault *f)
{
        sim.doomed_queues_n = 1 + draw_below(&f->dice, 4);
        cel_sleep_ms(ctx, f->ms);
        sim.doomed_queues_n = 0;
}

/* As a quorum queue without a majority. */
static void withhold_confirms(cel_ctx *ctx, fault *f)
{
        f->host->slow_queue = f->name;
        f->host->slow_until_ms = world_now_ms() + f->ms;
        cel_sleep_ms(ctx, f->ms);
        f->host->slow_queue = NULL;
}

/* Closed channels make the bridges declare their queues again. */
static void silence_queue(cel_ctx *ctx, fault *f)
{
        broker *b = &f->host->broker;
        broker_silence silence = (broker_silence)draw_below(&f->dice, BROKER_NODE_STOPPED + 1);

        broker_silence_queues(b, draw_below(&f->dice, 4) == 0 ? "celadon.dead.*" : f->name, silence);
        tell("fault", "%s: %s", b->silent_queues,
             (const char *[]){"busy", "the node has crashed", "the node is stopped"}[silence]);
        broker_close_holders(b, f->name);
        if (toss(f))
                cel__list_for_each (node, &sim.cables)
                        if (cel__container(node, cable, node)->host == f->host)
                                network_cut(cel__container(node, cable, node), true, true);
        cel_sleep_ms(ctx, f->ms);
        broker_silence_queues(b, NULL, silence);
}

/* A bridge replaces such a message by a copy, before a delivery limit drops it. */
static void age_messages(cel_ctx *ctx, fault *f)
{
        broker_begin(&f->host->broker);
        vhost_add_deliveries(&f->host->broker.vhost, f->name, 10);
        broker_commit(&f->host->broker);
        broker_close_holders(&f->host->broker, f->name);
        if (toss(f))
                nack_some(ctx, f);
}

static void announce_orphans(cel_ctx *ctx, fault *f)
{
        (void)ctx, (void)f;
        sim.awaits_orphans = true;
}

static void delete_exchange(cel_ctx *ctx, fault *f)
{
        (void)ctx;
        broker_begin(&f->host->broker);
        vhost_delete_exchange(&f->host->broker.vhost, f->name);
        broker_commit(&f->host->broker);
}

/* The bridge takes a queue for dead letters as it is. */
static void redeclare_dead_letters(cel_ctx *ctx, fault *f)
{
        snprintf(f->name, sizeof(f->name), "celadon.dead.%s", route_names[0]);
        delete_queue(ctx, f);
        senders_declare_dead_letters(f->host, 0, sim.plan.dead_letter_limit);
}

static void delete_source(cel_ctx *ctx, fault *f)
{
        snprintf(f->name, sizeof(f->name), "shop");
        delete_exchange(ctx, f);
        snprintf(f->name, sizeof(f->name), SOURCE_QUEUE);
        delete_queue(ctx, f);
}

/* The bridge refuses some sources with other settings, and says so. Then somebody deletes such a one again. */
static void redeclare_source(cel_ctx *ctx, fault *f)
{
        const plan *p = &sim.plan;
        bool is_agreed = p->source == FROM_CASTS || p->source == FROM_RPC_CALLS;
        bool is_own = p->source == FROM_BINDING || p->source == FROM_NOTIFICATIONS;

        delete_source(ctx, f);
        senders_declare(f->host, true);
        if (is_agreed || (is_own && (p->is_quorum || p->is_ordered))) {
                cel_sleep_ms(ctx, f->ms);
                tell("fault", "that source is deleted");
                delete_source(ctx, f);
        }
}

static void forget_consumers(cel_ctx *ctx, fault *f)
{
        (void)ctx;
        broker_forget_consumers(&f->host->broker, f->name);
}

static void time_out_consumers(cel_ctx *ctx, fault *f)
{
        (void)ctx;
        broker_time_out_consumers(&f->host->broker, f->name);
}

int faults_time_out_consumers(cel_ctx *ctx, void *unused)
{
        (void)unused;
        while (cel_sleep_ms(ctx, sim.plan.consumer_timeout_s * INT64_C(1000)) >= 0) {
                sim.had_severe_fault = true;
                for (host *h = sim.hosts; h < sim.hosts + sim.plan.hosts_n; h++)
                        broker_time_out_consumers(&h->broker, SOURCE_QUEUE);
        }
        return 0;
}

/* --- Bridges ---------------------------------------------------------------------------------- */

static void kill_bridge(cel_ctx *ctx, fault *f)
{
        (void)ctx;
        bridges_kill(f->bridge, toss(f));
}

static void stop_bridge(cel_ctx *ctx, fault *f)
{
        if (!f->bridge->is_stopping)
                bridges_stop(f->bridge);
        cel_event_wait(ctx, f->bridge->gone);
}

static void reload_bridge(cel_ctx *ctx, fault *f)
{
        (void)ctx;
        bridges_reload(f->bridge);
}

static void freeze_bridge(cel_ctx *ctx, fault *f)
{
        bridges_freeze(f->bridge, f->ms);
        cel_sleep_ms(ctx, f->ms);
}

static void fail_allocation(cel_ctx *ctx, fault *f)
{
        bridges_fail_allocations(f->bridge, 1 + draw_below(&f->dice, FAILURES_MAX));
        cel_sleep_ms(ctx, f->ms);
        bridges_fail_allocations(f->bridge, 0);
}

/* Another consumer has used up almost all deliveries of the waiting events. The bridge then often stops. */
static void spend_deliveries(cel_ctx *ctx, fault *f)
{
        broker_begin(&f->host->broker);
        vhost_spend_deliveries(&f->host->broker.vhost, SOURCE_QUEUE,
                               toss(f) ? 1 : 1 + draw_below(&f->dice, 3));
        broker_commit(&f->host->broker);
        broker_close_holders(&f->host->broker, SOURCE_QUEUE);
        cel_sleep_ms(ctx, draw_below(&f->dice, TIMEOUT_MS));
        if (f->bridge->has_ended || f->bridge->is_stopping || draw_below(&f->dice, 4) == 0)
                return;
        tell("fault", "a bridge is stopped: %s", f->name);
        stop_bridge(ctx, f);
}

static void shift_wall_clock(cel_ctx *ctx, fault *f)
{
        int64_t ms = draw_up_to(&f->dice, SHIFT_MS_MAX);

        (void)ctx;
        ms = toss(f) ? ms : -ms;
        tell("fault", "by %lld ms", (long long)ms);
        sim.had_clock_jump = true;
        world_shift_wall_clock_ms(ms);
}

/* --- Operators -------------------------------------------------------------------------------- */

static void pause_route(cel_ctx *ctx, fault *f)
{
        instance *bridge = f->bridge;

        if (bridge->is_pausing)
                return;
        bridge->is_pausing = true;
        if (bridges_pause(ctx, bridge, true))
                bridge->paused_ms = world_now_ms();
        cel_sleep_ms(ctx, f->ms);
        bridge->paused_ms = 0;
        while (!bridge->has_ended && !bridges_pause(ctx, bridge, false))
                cel_sleep_ms(ctx, RESUME_AGAIN_MS);
        bridge->is_pausing = false;
}

static void run_command(cel_ctx *ctx, fault *f)
{
        operator_act(ctx, &f->dice, f->ms);
}

static void skip_event(cel_ctx *ctx, fault *f)
{
        progress_skip_any(ctx, f->bridge, &f->dice);
}

/* --- The API ---------------------------------------------------------------------------------- */

static const char *const api_names[API_STATES] = {
        [API_AWAY] = "is away",           [API_FAILING] = "answers 503",
        [API_THROTTLING] = "answers 429", [API_HANGING] = "hangs",
        [API_HANGING_UP] = "hangs up",    [API_BREAKING_OFF] = "breaks its answers off"};

static void upset_api(cel_ctx *ctx, fault *f)
{
        sim.api = 1 + draw_below(&f->dice, API_STATES - 1);
        tell("fault", "it %s", api_names[sim.api]);
        cel_sleep_ms(ctx, f->ms);
        sim.api = API_WELL;
}

/* Tenant 0 is left to the plan. */
static void upset_tenant(cel_ctx *ctx, fault *f)
{
        unsigned key = 1 + draw_below(&f->dice, KEYS - 1);

        sim.tenants[key] = API_FAILING + draw_below(&f->dice, API_STATES - API_FAILING);
        tell("fault", "for tenant %u it %s", key, api_names[sim.tenants[key]]);
        cel_sleep_ms(ctx, f->ms);
        sim.tenants[key] = API_WELL;
}

static void misdeploy_api(cel_ctx *ctx, fault *f)
{
        static const int statuses[] = {301, 308, 401, 403, 404};

        sim.api_status = statuses[draw_below(&f->dice, sizeof(statuses) / sizeof(statuses[0]))];
        tell("fault", "it returns %d", sim.api_status);
        cel_sleep_ms(ctx, f->ms);
        sim.api_status = 0;
}

/* --- Choosing --------------------------------------------------------------------------------- */

typedef enum aim { AT_ALL, AT_CABLE, AT_BRIDGE, AT_QUEUE, AT_CONSUMED_QUEUE, AT_EXCHANGE } aim;

struct kind {
        const char *what;
        aim aim;
        bool lasts;
        void (*strike)(cel_ctx *ctx, fault *f);
};

static const struct kind kinds[] = {
        {"a connection ends", AT_CABLE, false, end_connection},
        {"a connection ends for one side", AT_CABLE, false, end_half},
        {"a connection falls silent", AT_CABLE, false, silence_connection},
        {"a connection stalls", AT_CABLE, true, stall_connection},
        {"the broker is killed", AT_ALL, true, kill_broker},
        {"the broker has an alarm", AT_ALL, true, raise_alarm},
        {"the broker's store is full", AT_ALL, true, fill_store},
        {"the broker takes no connections", AT_ALL, true, limit_connections},
        {"the broker takes no channels", AT_ALL, true, limit_channels},
        {"the broker takes no queues", AT_ALL, true, limit_queues},
        {"a queue refuses messages", AT_QUEUE, true, fill_queue},
        {"a queue is deleted", AT_QUEUE, false, delete_queue},
        {"an exchange is deleted", AT_EXCHANGE, false, delete_exchange},
        {"the source is declared otherwise", AT_ALL, false, redeclare_source},
        {"consumers are forgotten", AT_CONSUMED_QUEUE, false, forget_consumers},
        {"consumers time out", AT_CONSUMED_QUEUE, false, time_out_consumers},
        {"a bridge is killed", AT_BRIDGE, false, kill_bridge},
        {"a bridge is stopped", AT_BRIDGE, false, stop_bridge},
        {"a bridge is reloaded", AT_BRIDGE, false, reload_bridge},
        {"a bridge is frozen", AT_BRIDGE, true, freeze_bridge},
        {"allocations fail", AT_BRIDGE, true, fail_allocation},
        {"the wall clock jumps", AT_ALL, false, shift_wall_clock},
        {"the API is unwell", AT_ALL, true, upset_api},
        {"the queue for dead letters is declared otherwise", AT_ALL, false, redeclare_dead_letters},
        {"the broker nacks some messages", AT_ALL, true, nack_some},
        {"a queue sends no confirms", AT_QUEUE, true, withhold_confirms},
        {"a queue will be deleted between two messages", AT_ALL, true, doom_queue},
        {"the API is badly deployed", AT_ALL, true, misdeploy_api},
        {"an operator pauses the first route", AT_BRIDGE, true, pause_route},
        {"an operator works on dead letters", AT_ALL, true, run_command},
        {"the messages of a quorum queue have had ten more deliveries", AT_CONSUMED_QUEUE, false,
         age_messages},
        {"a connection will end under the next message", AT_ALL, true, doom_publisher},
        {"a delay queue will get events whose queue is deleted", AT_ALL, false, announce_orphans},
        {"the API is unwell for one tenant", AT_ALL, true, upset_tenant},
        {"a queue is unavailable", AT_QUEUE, true, silence_queue},
        {"a consumed queue is unavailable", AT_CONSUMED_QUEUE, true, silence_queue},
        {"the source queue's messages are near its delivery limit", AT_BRIDGE, false, spend_deliveries},
        {"an operator skips a blocking event", AT_BRIDGE, false, skip_event},
};

/* Only choose_kind() knows the last two kinds, which need a delivery limit or an ordered route. */
enum { KINDS = sizeof(kinds) / sizeof(kinds[0]) - 2 };

static bool choose_cable(fault *f)
{
        unsigned n = 0;

        cel__list_for_each (node, &sim.cables) {
                cable *c = cel__container(node, cable, node);

                if (c->host && !c->is_silent && draw_below(&f->dice, ++n) == 0)
                        f->cable = c;
        }
        if (f->cable)
                snprintf(f->name, sizeof(f->name), "cable %u of %s", f->cable->number,
                         f->cable->owner->party.name);
        return f->cable;
}

static bool choose_name(fault *f, const char *query)
{
        sql *db = &f->host->broker.vhost.store.db;
        sql_statement names = {.text = query};
        unsigned n = 0;

        for (int r = sql_query(db, &names, ""); r > 0; r = sql_next(db, &names))
                if (draw_below(&f->dice, ++n) == 0)
                        snprintf(f->name, sizeof(f->name), "%s", sql_text(&names, 0));
        sql_finalize(&names);
        return n > 0;
}

/* Returns false if there is nothing to hit. */
static bool take_aim(fault *f, aim at)
{
        switch (at) {
        case AT_ALL:
                return true;
        case AT_CABLE:
                return choose_cable(f);
        case AT_BRIDGE:
                f->bridge = sim.bridges[draw_below(&f->dice, sim.plan.bridges_n)];
                if (f->bridge)
                        snprintf(f->name, sizeof(f->name), "%s", f->bridge->party.name);
                return f->bridge && !f->bridge->has_ended && !f->bridge->is_killed;
        case AT_QUEUE:
                return choose_name(f, "SELECT name FROM queues");
        case AT_CONSUMED_QUEUE:
                return choose_name(f, "SELECT name FROM queues WHERE id IN (SELECT queue FROM consumers)");
        case AT_EXCHANGE:
                return choose_name(f, "SELECT name FROM exchanges WHERE name NOT LIKE 'amq.%'");
        }
        return false;
}

/* One such fault must not cost a reply. */
static bool is_blip(const struct kind *kind)
{
        return kind->strike == end_connection || kind->strike == doom_publisher ||
               kind->strike == stop_bridge || kind->strike == reload_bridge;
}

void faults_note_blip(void)
{
        sim.blips_ms[1] = sim.blips_ms[0];
        sim.blips_ms[0] = world_now_ms();
}

static const struct kind *find_kind(void (*strike)(cel_ctx *ctx, fault *f))
{
        const struct kind *kind = kinds;

        while (kind->strike != strike)
                kind++;
        return kind;
}

/* Such a fault must not even cause a duplicate. */
static bool is_gentle(const struct kind *kind)
{
        return kind->strike == reload_bridge || kind->strike == pause_route || kind->strike == run_command ||
               (kind->strike == stop_bridge && !sim.plan.is_alone);
}

/* A command has to survive such a fault without a loss, whatever the delivery limit is. */
static bool spares_commands(const struct kind *kind)
{
        return kind->aim == AT_BRIDGE || kind->strike == raise_alarm || kind->strike == run_command ||
               kind->strike == shift_wall_clock || kind->strike == upset_api ||
               kind->strike == upset_tenant || kind->strike == misdeploy_api;
}

/* Such a fault makes events wait, or makes a bridge requeue them. */
static bool makes_events_wait(const struct kind *kind)
{
        return kind->strike == stop_bridge || kind->strike == reload_bridge || kind->strike == pause_route ||
               kind->strike == upset_api;
}

static bool is_allowed(const struct kind *kind)
{
        const plan *p = &sim.plan;

        return p->is_gentle       ? is_gentle(kind)
               : p->is_choppy     ? is_blip(kind)
               : p->is_near_limit ? makes_events_wait(kind)
                                  : p->faults >> (kind - kinds) & 1;
}

/* Some plans favour the faults that their routes are most sensitive to. */
static const struct kind *choose_kind(fault *f)
{
        const plan *p = &sim.plan;
        const struct kind *kind;

        if (p->has_busy_operator && draw_below(&f->dice, 3) == 0)
                return find_kind(run_command);
        if (p->is_ordered && draw_below(&f->dice, 6) == 0)
                return find_kind(skip_event);
        if (p->is_near_limit && draw_below(&f->dice, 3) == 0)
                return find_kind(spend_deliveries);
        if (p->is_choppy && toss(f))
                return find_kind(doom_publisher);
        if (!p->is_gentle && !p->is_choppy && !p->is_near_limit) {
                if ((p->is_short || p->is_cold) && draw_below(&f->dice, 3) == 0)
                        return find_kind(p->is_short ? fail_allocation : freeze_bridge);
                if (p->has_tenants && draw_below(&f->dice, 4) == 0)
                        return find_kind(upset_tenant);
                if (p->are_alike && draw_below(&f->dice, 6) == 0)
                        return find_kind(doom_queue);
        }
        do
                kind = &kinds[draw_below(&f->dice, KINDS)];
        while (!is_allowed(kind));
        return kind;
}

uint64_t faults_draw_kinds(uint64_t *dice, unsigned n)
{
        uint64_t bits = 0;

        while (n-- > 0)
                bits |= UINT64_C(1) << draw_below(dice, KINDS);
        return bits;
}

static void strike_with(cel_ctx *ctx, const struct kind *kind, fault *f)
{
        f->host = &sim.hosts[draw_below(&f->dice, sim.plan.hosts_n)];
        if (!take_aim(f, kind->aim))
                return;
        sim.totals.faults++;
        sim.harmful_faults_n += !spares_commands(kind);
        sim.had_harmful_fault |= !spares_commands(kind) || kind->strike == raise_alarm;
        if (!spares_commands(kind))
                operator_note_fault();
        sim.had_severe_fault |= !is_blip(kind);
        if (kind->strike != doom_publisher)
                faults_note_blip();
        tell("fault", "%s%s%s%s", kind->what, *f->name ? ": " : "", f->name,
             f->host == sim.hosts ? "" : " (broker 2)");
        kind->strike(ctx, f);
        sim.harmful_faults_n -= !spares_commands(kind);
        if (kind->lasts)
                tell("fault", "over: %s", kind->what);
}

int faults_strike(cel_ctx *ctx, void *unused)
{
        fault f = {.dice = (uint64_t)(world_chance(&sim.fault_dice) * 1e18)};

        (void)unused;
        f.ms = 1 + (toss(&f) ? draw_up_to(&f.dice, LASTS_MS_MAX) : draw_below(&f.dice, LASTS_MS_MAX));
        strike_with(ctx, choose_kind(&f), &f);
        return 0;
}

int faults_strike_long(cel_ctx *ctx, void *unused)
{
        fault f = {.dice = (uint64_t)(world_chance(&sim.fault_dice) * 1e18)};

        (void)unused;
        f.ms = OUTAGE_MS_MIN + draw_below(&f.dice, OUTAGE_MS_MIN / 2);
        strike_with(ctx, find_kind(sim.plan.outage_is_pause ? pause_route : upset_api), &f);
        return 0;
}
