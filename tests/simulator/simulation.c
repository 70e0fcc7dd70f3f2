/* SPDX-License-Identifier: Apache-2.0 */
#include "simulation.h"

#include "base/assert.h"

#include <dirent.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <uv.h>

enum {
        CALM_MS_MAX = 60 * 1000, /* between two faults */
        AHEAD_MS_MAX = 3000,     /* events come so long before a fault, so that it finds them under way */
        SECOND_FAULT_MS_MAX = 15 * 1000,
        LOOK_MS = 1000,
        TRICKLE_MS = 5000, /* between two good events that are added */
        DRIFT_MS = 137,    /* so that those events do not all overlap a poison message's retries */
        CABLES_MAX = 1024, /* that are made at one instant */
};

simulation sim;

void tell(const char *who, const char *format, ...)
{
        char what[1024];
        va_list arguments;

        va_start(arguments, format);
        vsnprintf(what, sizeof(what), format, arguments);
        va_end(arguments);
        world_tell("%-9s  %s", who, what);
}

void fail(const char *format, ...)
{
        char what[1024];
        va_list arguments;

        va_start(arguments, format);
        vsnprintf(what, sizeof(what), format, arguments);
        va_end(arguments);
        tell("FAILED", "%s", what);
        fflush(NULL);
        _exit(1);
}

bool excused(excuse which, bool applies)
{
        sim.totals.excuses[which] += applies;
        return applies;
}

void spawn_outside(cel_ctx *ctx, const char *name, cel_task_fn fn, void *arg)
{
        cel_assert(cel_spawn(ctx, sim.tasks, name, fn, arg, NULL) >= 0);
}

void release_events(unsigned n)
{
        while (n-- > 0)
                cel_semaphore_release(sim.turns);
}

/* The second fault often overlaps the first. */
static int strike_later(cel_ctx *ctx, void *unused)
{
        cel_sleep_ms(ctx, draw_up_to(&sim.fault_dice, SECOND_FAULT_MS_MAX));
        return faults_strike(ctx, unused);
}

/* Faults, each after some events, until all of them are over. Returns how many events are left. */
static unsigned inject_faults(cel_ctx *ctx)
{
        unsigned left = sim.plan.events_n;
        cel_scope *faults;

        cel_assert(cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &faults) >= 0);
        for (unsigned i = sim.plan.faults_n; i > 0; i--) {
                unsigned burst = draw_below(&sim.fault_dice, 2 * left / (i + 1));
                bool is_soon = draw_below(&sim.fault_dice, 2);

                cel_sleep_ms(ctx, is_soon ? draw_up_to(&sim.fault_dice, CALM_MS_MAX)
                                          : draw_below(&sim.fault_dice, CALM_MS_MAX));
                release_events(burst);
                left -= burst;
                cel_sleep_ms(ctx, draw_up_to(&sim.fault_dice, AHEAD_MS_MAX));
                cel_assert(cel_spawn(ctx, faults, "fault", faults_strike, NULL, NULL) >= 0);
                if (draw_below(&sim.fault_dice, 2))
                        cel_assert(cel_spawn(ctx, faults, "second fault", strike_later, NULL, NULL) >= 0);
        }
        while (cel_scope_tasks(faults) > 0) {
                cel_sleep_ms(ctx, LOOK_MS);
                bridges_check_ends();
        }
        cel_scope_close(ctx, faults);
        sim.api = API_WELL;
        return left;
}

/* A bridge tells a poison message from an outage by the good events of its tenant that the API accepts meanwhile. */
static void add_good_event(const event *poison)
{
        if (sim.plan.events_n == EVENTS_MAX)
                return;
        sim.events[++sim.plan.events_n] =
                (event){.key = sim.plan.has_tenants ? poison->key : KEYS, .host = poison->host};
        release_events(1);
}

static void await_all_events(cel_ctx *ctx)
{
        int64_t added_ms = world_now_ms();

        progress_check(ctx, 0);
        for (unsigned n; (n = ledger_find_unfinished());) {
                if (sim.plan.is_auto_delete) /* the service restores its queue, so that parked events can return */
                        senders_declare(&sim.hosts[sim.events[n].host], false);
                progress_check(ctx, n);
                if (sim.events[n].is_poison && world_now_ms() - added_ms >= TRICKLE_MS) {
                        added_ms = world_now_ms();
                        add_good_event(&sim.events[n]);
                        cel_sleep_ms(ctx, DRIFT_MS);
                }
                cel_sleep_ms(ctx, LOOK_MS);
                bridges_check_ends();
        }
}

static void stop_all_bridges(cel_ctx *ctx)
{
        sim.is_over = true;
        while (!bridges_check_ends()) {
                for (unsigned i = 0; i < BRIDGES_MAX; i++)
                        if (sim.bridges[i] && !sim.bridges[i]->is_stopping)
                                bridges_stop(sim.bridges[i]);
                cel_sleep_ms(ctx, LOOK_MS);
        }
}

static void open_brokers(cel_ctx *ctx)
{
        for (host *h = sim.hosts; h < sim.hosts + sim.plan.hosts_n; h++) {
                h->name = h == sim.hosts ? "broker" : "broker 2";
                broker_open(ctx, &h->broker);
                h->broker.vhost.has_4_3_timeouts = sim.plan.has_4_3_timeouts;
                h->broker.vhost.policy.queue = SOURCE_QUEUE;
                h->broker.vhost.policy.delivery_limit = sim.plan.queue_limit;
                h->broker.commit_ms = sim.plan.commit_ms;
                queueing_watch_broker(&h->broker);
                senders_declare(h, false);
                for (unsigned route = 0; sim.plan.dead_letter_limit > 0 && route < sim.plan.routes_n; route++)
                        senders_declare_dead_letters(h, route, sim.plan.dead_letter_limit);
                spawn_outside(ctx, "broker", broker_keep_time, &h->broker);
        }
        ledger_open();
}

static int run_outside(cel_ctx *ctx, void *unused)
{
        (void)unused;
        cel_assert(cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &sim.tasks) >= 0);
        open_brokers(ctx);
        spawn_outside(ctx, "network", network_serve, NULL);
        for (unsigned i = 0; i < sim.plan.bridges_n; i++)
                spawn_outside(ctx, "keeper", bridges_keep, &sim.bridges[i]);
        for (unsigned i = 0; i < sim.plan.clients_n; i++)
                spawn_outside(ctx, "sender", senders_send, NULL);
        if (sim.plan.consumer_timeout_s > 0)
                spawn_outside(ctx, "consumer timeout", faults_time_out_consumers, NULL);

        endings_run(ctx, inject_faults(ctx));
        tell("fault", "all are over");
        await_all_events(ctx);
        if (sim.plan.stuck_tenant != API_WELL) {
                tell("fault", "over: the trouble of tenant 0");
                sim.tenants[0] = API_WELL;
                ledger_reopen();
                await_all_events(ctx);
        }
        if (sim.plan.has_final_replay) {
                ledger_mend_api();
                operator_replay_all(ctx, RECOVERY_MS);
                await_all_events(ctx);
        }
        bridges_await_reloads(ctx);
        stop_all_bridges(ctx);

        cel_scope_cancel(sim.tasks);
        cel_scope_close(ctx, sim.tasks);
        ledger_close();
        for (unsigned i = 0; i < sim.plan.hosts_n; i++)
                broker_close(&sim.hosts[i].broker);
        return 0;
}

static int count_descriptors(void)
{
        DIR *folder = opendir("/proc/self/fd");
        int n = 0;

        cel_assert(folder);
        while (readdir(folder))
                n++;
        closedir(folder);
        return n;
}

/* libuv aborts when its table of descriptors cannot grow, which no program can help. */
static void *reallocate_surely(void *old, size_t bytes)
{
        void *memory = realloc(old, bytes);

        return memory ? memory : realloc(old, bytes);
}

totals simulation_run(uint64_t seed)
{
        cel_runtime *first;

        uv_replace_allocator(malloc, reallocate_surely, calloc, free);

        cel_assert(cel_runtime_new(&(cel_runtime_options){.watchdog_ms = CEL_WATCHDOG_OFF}, &first) >= 0);
        cel_runtime_free(first); /* libuv has made what it keeps for good */
        int descriptors = count_descriptors();

        cel__list_init(&sim.lives);
        cel__list_init(&sim.cables);
        cel_assert(cel_semaphore_new(0, EVENTS_MAX, &sim.turns) >= 0 &&
                   cel_channel_new(sizeof(cable *), CABLES_MAX, &sim.new_cables) >= 0);
        world_begin(seed, network_accept, NULL);
        plan_draw(seed);
        world_run("outside", run_outside, NULL);
        bridges_free();
        operator_free();
        free(sim.attempts);
        cel_channel_unref(sim.new_cables);
        cel_semaphore_free(sim.turns);
        if (count_descriptors() != descriptors)
                fail("%d descriptors are left open", count_descriptors() - descriptors);
        sim.totals.virtual_ms = (uint64_t)world_now_ms();
        return sim.totals;
}
