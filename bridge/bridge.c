/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/bridge.h"

#include "bridge/admin/watch.h"
#include "bridge/config/capacity.h"
#include "bridge/fleet/fleet.h"
#include "bridge/fleet/lifecycle.h"
#include "bridge/fleet/opening.h"
#include "bridge/inbound/entry.h"
#include "bridge/reload.h"
#include "bridge/route/dead_letter.h"
#include "bridge/route/journal.h"
#include "bridge/route/park.h"
#include "bridge/route/source.h"
#include "bridge/tracing/exporter.h"

#include <stdio.h>

enum {
        REDRAW_MS = 250,
        TELL_MS_MAX = 5000,
        LADDER_MS = 3 * 60 * 1000, /* between two uses of the queues for parked events */
        EXPIRY_MS = 1000,          /* between two looks for policies that delete dead letters */
};

typedef struct bridge {
        const bridge_options *options; /* borrowed */
        bridge_fleet fleet;
        bridge_reloader reloader;
        bridge_watch watch;
        bridge_entries *entries;   /* owned; NULL: requests come in nowhere */
        bridge_exporter *exporter; /* owned */
} bridge;

/* --- Starting --------------------------------------------------------------------------------- */

/* A task of its own, so that a request to stop can end it while it waits for a broker that is down. */
static int start_routes(cel_ctx *ctx, void *arg)
{
        bridge *b = arg;
        size_t n = 0;

        /* Requests' queues come first: other routes may take their events from there. */
        bridge_entries_declare(ctx, b->entries, b->fleet.generation->config);
        int r = bridge_fleet_start(ctx, &b->fleet);

        if (r < 0)
                return r;
        for (size_t i = 0; i < b->fleet.routes_n; i++)
                n += bridge_route_is_open(b->fleet.routes[i]) && !b->fleet.routes[i]->config->flow.paused;
        bridge_watch_enter(&b->watch, BRIDGE_RUNNING);
        cel_info(NULL, "BRIDGE-READY", "%zu route%s consume%s", n, n == 1 ? "" : "s", n == 1 ? "s" : "");
        bridge_entries_warn_of_classic_queues(ctx, b->entries, &b->fleet);
        return r;
}

/* Start, unless asked to stop before that is done. */
static int start_or_stop(cel_ctx *ctx, bridge *b)
{
        cel_auto(cel_task) *starting = NULL;
        cel_scope *scope;

        int r = cel_scope_open(ctx, CEL_SCOPE_FAIL_FAST, &scope);
        if (r < 0)
                return r;
        r = cel_spawn(ctx, scope, "start", start_routes, b, &starting);
        if (r >= 0)
                r = cel_await_any(ctx, (cel_future *[]){cel_task_future(starting), cel_stop_future(ctx)}, 2);
        if (r != 0) /* not started: asked to stop, or cancelled */
                cel_scope_cancel(scope);
        int closed = cel_scope_close(ctx, scope);
        return r < 0 ? r : closed;
}

/* --- Stopping --------------------------------------------------------------------------------- */

/* Say how far it is until it is over: ten times at least, if it takes all of its time. */
static int tell_progress(cel_ctx *ctx, void *arg)
{
        const bridge *b = arg;
        void (*show)(unsigned events, int64_t left_ms) = b->options->on_drain;
        int64_t ms = b->fleet.generation->config->drain_ms;
        cel_time end = cel_time_add_ms(cel_ctx_now(ctx), ms);
        int64_t pause_ms = show ? REDRAW_MS : ms / 10 < TELL_MS_MAX ? ms / 10 : TELL_MS_MAX;

        while (cel_sleep_ms(ctx, pause_ms) >= 0) {
                unsigned events = bridge_fleet_running(&b->fleet);
                int64_t left_ms = (end.ns - cel_ctx_now(ctx).ns) / CEL_NS_PER_MS;

                if (left_ms <= 0)
                        break;
                if (show)
                        show(events, left_ms);
                else
                        cel_info(NULL, "BRIDGE-DRAINING",
                                 "%u events still unacknowledged, at most %lld ms left", events,
                                 (long long)left_ms);
        }
        return 0;
}

static int drain_entries(cel_ctx *ctx, void *arg)
{
        const bridge *b = arg;

        bridge_entries_drain(ctx, b->entries, b->fleet.generation->config->drain_ms);
        return 0;
}

/* Requests and events end side by side, or else a stop would take twice its time. After a start that failed, its reason stays the last
 * line that people see. */
static void drain_all(cel_ctx *ctx, bridge *b, bool has_failed)
{
        const cel_log_level level = has_failed ? CEL_LOG_DEBUG : CEL_LOG_INFO;
        cel_auto(cel_task) *requests = NULL;
        cel_scope *scope = NULL;

        bridge_watch_enter(&b->watch, BRIDGE_STOPPING);
        cel_log(level, NULL, "BRIDGE-DRAINING",
                "shutting down: waiting at most %lld ms for %u unacknowledged events",
                (long long)b->fleet.generation->config->drain_ms, bridge_fleet_running(&b->fleet));
        if (cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &scope) >= 0) {
                cel_spawn(ctx, scope, "progress", tell_progress, b, NULL);
                cel_spawn(ctx, scope, "requests", drain_entries, b, &requests);
        }
        bridge_fleet_drain(ctx, &b->fleet, requests ? cel_task_future(requests) : NULL);
        if (requests)
                cel_await(ctx, cel_task_future(requests), NULL);
        if (scope) {
                cel_scope_cancel(scope);
                cel_scope_close(ctx, scope);
        }

        bridge_totals totals = bridge_fleet_totals(&b->fleet);
        cel_log(level, NULL, "BRIDGE-STOPPED",
                "%llu events delivered, %llu unmatched, %llu dead letters, %llu discarded, %llu times parked",
                (unsigned long long)totals.delivered, (unsigned long long)totals.unmatched,
                (unsigned long long)totals.dead, (unsigned long long)totals.discarded,
                (unsigned long long)totals.parked);
}

/* --- Running ---------------------------------------------------------------------------------- */

static void use_ladder(cel_ctx *ctx, bridge_broker *broker, void *park)
{
        bridge_park_use(ctx, broker->transport, park);
}

static int use_ladders(cel_ctx *ctx, void *arg)
{
        bridge_fleet *fleet = arg;

        bridge_brokers_each(ctx, &fleet->brokers, use_ladder, &fleet->park);
        return 0;
}

static int look_at_expiry(cel_ctx *ctx, void *arg)
{
        bridge_fleet *fleet = arg;

        bridge_brokers_each(ctx, &fleet->brokers, bridge_expiry_look, NULL);
        return 0;
}

/* Until it is asked to stop. */
static int keep_house(cel_ctx *ctx, bridge *b)
{
        const cel_periodic_options ladders = {.name = "ladders",
                                              .run = use_ladders,
                                              .arg = &b->fleet,
                                              .period_ms = LADDER_MS,
                                              .first_ms = LADDER_MS};
        const cel_periodic_options expiries = {
                .name = "expiry", .run = look_at_expiry, .arg = &b->fleet, .period_ms = EXPIRY_MS};
        const cel_periodic_options own_queues = {.name = "backlog queues",
                                                 .run = bridge_own_search,
                                                 .arg = &b->fleet,
                                                 .period_ms = BRIDGE_OWN_SEARCH_MS};
        cel_scope *scope;
        int r = cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &scope);

        if (r < 0)
                return r;
        r = cel_periodic_start(ctx, scope, &ladders, NULL);
        if (r >= 0)
                r = cel_periodic_start(ctx, scope, &expiries, NULL);
        if (r >= 0)
                r = cel_periodic_start(ctx, scope, &own_queues, NULL);
        if (r >= 0 && !b->fleet.generation->config->declares)
                r = cel_spawn(ctx, scope, "missing queues", bridge_watch_missing_queues, &b->watch, NULL);
        if (r >= 0)
                cel_await(ctx, cel_stop_future(ctx), NULL);
        cel_scope_cancel(scope);
        cel_scope_close(ctx, scope);
        bridge_brokers_each(ctx, &b->fleet.brokers, bridge_expiry_end, NULL);
        return r;
}

static int run_until_stopped(cel_ctx *ctx, bridge *b)
{
        int r = start_or_stop(ctx, b);

        if (r >= 0)
                r = bridge_reloads_begin(ctx, &b->reloader);
        if (r >= 0)
                r = keep_house(ctx, b);
        bridge_reloads_end(ctx, &b->reloader);
        return r;
}

int bridge_run(cel_ctx *ctx, const bridge_options *options)
{
        bridge b = {.options = options, .reloader = {.changes = -1}};

        cel_log_set_format(options->config->log.is_json ? CEL_LOG_JSON : CEL_LOG_TEXT);
        bridge_capacity_use(options->config);
        bridge_log_settings(options->config);
        int r = bridge_fleet_open(ctx, options->config, &b.fleet);

        if (r >= 0)
                r = bridge_exporter_open(ctx, &b.exporter);
        if (r >= 0) {
                b.fleet.exporter = b.exporter;
                bridge_exporter_configure(b.exporter, options->config->tracing);
                r = bridge_watch_open(ctx, &b.fleet, &b.watch);
        }
        if (r >= 0)
                r = bridge_entries_open(ctx, &b.fleet, &b.entries);
        if (r >= 0) {
                b.watch.entries = b.entries;
                b.reloader = (bridge_reloader){.path = options->path,
                                               .fleet = &b.fleet,
                                               .entries = b.entries,
                                               .changes = -1,
                                               .secrets = -1};
                r = bridge_reloader_open(ctx, &b.reloader, options->watched);
        }
        if (r >= 0)
                r = run_until_stopped(ctx, &b);
        if (r < 0)
                cel_error(NULL, "BRIDGE-FAILED", "%s", cel_ctx_error_text(ctx, r));
        if (b.fleet.tasks)
                drain_all(ctx, &b, r < 0);
        bridge_reloader_close(&b.reloader);
        b.watch.entries = NULL; /* the admin endpoints still answer */
        bridge_entries_close(ctx, b.entries);
        bridge_watch_close(ctx, &b.watch);
        bridge_fleet_close(ctx, &b.fleet);
        bridge_exporter_close(ctx, b.exporter); /* last, so that no message is held during the flush */
        return r;
}
