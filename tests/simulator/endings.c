/* SPDX-License-Identifier: Apache-2.0
 *
 * An event is stranded if no running bridge will ever fetch it. A later event or a later restart often frees such an event by chance. So these
 * faults come last, together with the last events of a run. */
#include "simulation.h"

#include "base/assert.h"

#include <string.h>

enum {
        TROUBLE_MS_MAX = 60 * 1000,
        OVERDUE_MS_MAX = 3 * 60 * 1000,
        POLL_MS = 1000,
        RECOVERIES = 4,
};

static bool toss(void)
{
        return draw_below(&sim.fault_dice, 2);
}

/* Stop or kill the bridge in this place, and wait for its end. */
static void end_bridge(cel_ctx *ctx, unsigned place)
{
        instance *bridge = sim.bridges[place];

        if (!bridge || bridge->has_ended)
                return;
        if (!sim.plan.is_gentle && toss())
                bridges_kill(bridge, toss());
        else if (!bridge->is_stopping)
                bridges_stop(bridge);
        while (!cel_event_is_set(bridge->gone) && cel_sleep_ms(ctx, POLL_MS) >= 0)
                bridges_check_ends();
}

/* The other bridge has to find the events that this bridge has moved to backlog queues and delay queues. If the other bridge is frozen meanwhile,
 * it has had no reason to use these queues itself. */
static void scale_down(cel_ctx *ctx, unsigned events_n)
{
        unsigned place = toss();
        int64_t ms = draw_below(&sim.fault_dice, TROUBLE_MS_MAX);
        instance *other = sim.bridges[1 - place];

        if (!sim.plan.is_gentle && draw_below(&sim.fault_dice, 4) > 0) {
                tell("fault", "the API fails, and one bridge may be frozen");
                sim.api = toss() ? API_FAILING : API_THROTTLING;
                if (other && !other->has_ended && !other->is_killed && toss())
                        bridges_freeze(other, ms + DRAIN_MS);
        }
        release_events(events_n);
        cel_sleep_ms(ctx, ms);
        tell("fault", "one bridge ends, and is not started again");
        sim.is_retired[place] = true;
        end_bridge(ctx, place);
        sim.api = API_WELL;
}

static bool has_overdue_events(void)
{
        for (unsigned n = 1; n <= sim.totals.events; n++)
                if (strstr(ledger_find_queue(n), ".overdue"))
                        return true;
        return false;
}

/* No new bridge has seen an event become overdue. */
static void restart_with_overdue_events(cel_ctx *ctx, unsigned events_n)
{
        bool has_backlog_queue = sim.plan.routes_n > 1 || (sim.plan.has_tenants && toss());
        int64_t until_ms = world_now_ms() + OVERDUE_MS_MAX;
        broker *b = &sim.hosts[draw_below(&sim.fault_dice, sim.plan.hosts_n)].broker;

        tell("fault", "the API fails, and delayed events cannot return to their queue");
        sim.api = API_FAILING;
        release_events(events_n);
        cel_sleep_ms(ctx, POLL_MS);
        b->full_queue = has_backlog_queue ? "celadon.park.for.pay" : SOURCE_QUEUE;
        while (world_now_ms() < until_ms && !has_overdue_events())
                cel_sleep_ms(ctx, 10 * POLL_MS);
        tell("fault", "all bridges are restarted, %s overdue events",
             has_overdue_events() ? "with" : "without");
        for (unsigned place = 0; place < sim.plan.bridges_n; place++)
                end_bridge(ctx, place);
        b->full_queue = NULL;
        sim.api = API_WELL;
}

/* A running bridge has to forget each recovered tenant's trouble, however often tenants fail. Tenant 0 is left to the plan. */
static void let_tenants_recover(cel_ctx *ctx, unsigned events_n)
{
        for (unsigned left = RECOVERIES; left > 0; left--) {
                api_state trouble = toss() ? API_HANGING : toss() ? API_FAILING : API_THROTTLING;

                tell("fault", "some tenants fail, and then recover");
                for (unsigned key = 1; key < KEYS; key++)
                        sim.tenants[key] = toss() ? trouble : API_WELL;
                release_events(events_n / left);
                events_n -= events_n / left;
                cel_sleep_ms(ctx, draw_below(&sim.fault_dice, TROUBLE_MS_MAX));
                for (unsigned key = 1; key < KEYS; key++)
                        sim.tenants[key] = API_WELL;
                cel_sleep_ms(ctx, draw_below(&sim.fault_dice, TROUBLE_MS_MAX));
        }
}

static void suffer_outage(cel_ctx *ctx, unsigned events_n)
{
        cel_scope *outage;

        cel_assert(cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &outage) >= 0 &&
                   cel_spawn(ctx, outage, "outage", faults_strike_long, NULL, NULL) >= 0);
        cel_sleep_ms(ctx, draw_up_to(&sim.fault_dice, TROUBLE_MS_MAX));
        release_events(events_n);
        cel_scope_close(ctx, outage);
}

void endings_run(cel_ctx *ctx, unsigned events_n)
{
        sim.had_severe_fault |= sim.plan.ending != ENDS_QUIETLY;
        switch (sim.plan.ending) {
        case ENDS_QUIETLY:
                release_events(events_n);
                break;
        case ENDS_SCALED_DOWN:
                scale_down(ctx, events_n);
                break;
        case ENDS_RESTARTED:
                restart_with_overdue_events(ctx, events_n);
                break;
        case ENDS_WITH_RECOVERIES:
                let_tenants_recover(ctx, events_n);
                break;
        case ENDS_WITH_OUTAGE:
                suffer_outage(ctx, events_n);
                break;
        }
}
