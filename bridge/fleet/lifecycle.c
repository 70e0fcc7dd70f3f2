/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/fleet/lifecycle.h"

#include "base/leak_check.h"
#include "bridge/config/uses.h"
#include "bridge/event/jq_program.h"
#include "bridge/fleet/fan_out.h"
#include "bridge/fleet/opening.h"
#include "bridge/route/batch.h"
#include "bridge/route/consumer_control.h"
#include "bridge/route/isolation.h"
#include "bridge/route/source.h"
#include "bridge/route/source_checks.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

/* --- Generations ------------------------------------------------------------------------------ */

bridge_generation *bridge_generation_new(unsigned number, bridge_config *config)
{
        bridge_generation *generation = calloc(1, sizeof(*generation));

        if (!generation) {
                bridge_config_free(config);
                return NULL;
        }
        *generation = (bridge_generation){.number = number, .refs = 1, .config = config};
        return generation;
}

bridge_generation *bridge_generation_ref(bridge_generation *generation)
{
        generation->refs++;
        return generation;
}

void bridge_generation_unref(bridge_generation *generation)
{
        if (!generation || --generation->refs > 0)
                return;
        bridge_config_free(generation->config);
        free(generation);
}

/* --- One route -------------------------------------------------------------------------------- */

/* Few permits, because a busy key's next event waits for a slot behind all other contenders. */
static unsigned count_contender_permits(const bridge_route_config *config)
{
        return 2 + config->concurrency / 8;
}

static void check_route_counters(const bridge_route *route)
{
        cel_check_zero(route->meter.in_hand);
        cel_check_zero(route->meter.in_hand_bytes);
        cel_check_zero(route->meter.inflight);
        cel_check_zero(route->from_shared);
        cel_check_zero(route->stoppers);
        cel_check_zero(route->retries_waiting);
        cel_check_zero(route->quick_retries_waiting);
        cel_check_zero(route->first_attempts_waiting);
        cel_check_zero(route->own_slots.taken);
        cel_check_zero(route->own_slots.waiting);
        if (!route->lanes)
                return;
        cel_check_zero(route->lanes->places_n);
        cel_check_zero(route->lanes->contenders.waiting_n);
        cel_check_zero(count_contender_permits(route->config) - route->lanes->contenders.permits);
}

void bridge_route_free(cel_ctx *ctx, bridge_route *route)
{
        if (!route)
                return;
        assert(!route->breaker_task);
        check_route_counters(route);
        bridge_target_free(route->target);
        bridge_batcher_free(route->batcher);
        if (route->server) {
                bridge_share_part(&route->share);
                bridge_circuit_leave(route);
        }
        bridge_server_put(&route->fleet->servers, route->server);
        bridge_source_fini(ctx, &route->source);
        bridge_jq_free(route->jq);
        free(route->own_queue);
        if (route->lanes)
                bridge_contenders_fini(&route->lanes->contenders);
        free(route->lanes);
        bridge_isolation_free(route->isolation);
        cel_event_free(route->changed);
        cel_future_unref(route->stop);
        cel_future_unref(route->ended);
        free(route);
}

/* All routes to one server share its slots, rate limit and retry budget. */
static int join_server(bridge_fleet *fleet, bridge_route *route)
{
        const bridge_route_config *config = route->config;
        const bridge_retry_budget_config *budget = &fleet->generation->config->retry_budget;
        int r = bridge_server_get(&fleet->servers, config->to.url, &config->to.connect, &route->server);

        if (r < 0)
                return r;
        route->server->budget.percent = budget->percent;
        route->server->budget.per_second = budget->per_second;
        route->own_slots.max = BRIDGE_SLOTS_ANY;
        if (config->flow.concurrency_min > 0)
                bridge_server_adapt(route->server, config->flow.concurrency_min, config->concurrency);
        bridge_share_join(&route->share,
                          config->flow.concurrency_min > 0 ? &route->server->slots : &route->own_slots,
                          bridge_control_window(&route->control));
        bridge_circuit_join(route);
        bridge_pace_set(&route->pace, config->flow.rate_per_second, config->flow.rate_burst);
        return 0;
}

/* A route without a shared source gets a backlog queue too: the route may have shared a source earlier, and
 * events may be left in that queue. */
static int make_source(cel_ctx *ctx, bridge_route *route)
{
        if (!bridge_source_kinds[route->config->from.kind].has_requests) {
                route->own_queue = strdup(bridge_park_own_name(route->park, route->config->name).text);
                if (!route->own_queue)
                        return CEL_ENOMEM;
        }
        route->source.stop = cel_future_ref(route->stop);
        return bridge_source_init(ctx, &route->source, route->own_queue ? &bridge_own_queue : NULL);
}

int bridge_route_new(cel_ctx *ctx, bridge_fleet *fleet, unsigned generation,
                     const bridge_route_config *config, bridge_route **ret_route)
{
        bridge_route *route = calloc(1, sizeof(*route));

        if (!route)
                return CEL_ENOMEM;
        *route = (bridge_route){.fleet = fleet,
                                .generation = generation,
                                .config = config,
                                .journal = fleet->journal,
                                .park = &fleet->park,
                                .source = {.fleet = fleet, .config = config, .route = route},
                                .drain_ms = fleet->generation->config->drain_ms};
        bridge_memory_ref(config->memory);
        bridge_circuit_init(route);
        int r = join_server(fleet, route);
        if (r >= 0)
                r = cel_future_new(&route->stop);
        if (r >= 0)
                r = make_source(ctx, route);
        if (r >= 0)
                r = cel_event_new(&route->changed);
        if (r >= 0)
                r = cel_future_new(&route->ended);
        if (r >= 0 && config->flow.order != BRIDGE_ORDER_NONE) {
                route->lanes = calloc(1, sizeof(*route->lanes));
                r = route->lanes ? 0 : CEL_ENOMEM;
        }
        if (route->lanes)
                route->lanes->contenders.permits = count_contender_permits(config);
        if (r >= 0 && config->flow.isolation_key) {
                route->isolation = bridge_isolation_new(route);
                r = route->isolation ? 0 : CEL_ENOMEM;
        }
        if (r >= 0 && config->batch.count > 0)
                r = bridge_batcher_new(config, &route->batcher);
        if (r >= 0 && config->to.transform.jq)
                r = bridge_jq_new(config->to.transform.jq, &route->jq);
        if (r < 0) {
                bridge_route_free(ctx, route);
                return r;
        }
        *ret_route = route;
        return 0;
}

/* Would a reload replace a usable client certificate by a half-renewed pair of files? */
static bool loses_key_pair(const bridge_route *route)
{
        if (!route->config->to.connect.cert_file || bridge_target_has_key_pair(route->target))
                return false;
        const bridge_route *previous = bridge_names_get(&route->fleet->by_name, route->config->name);
        return previous && bridge_target_has_key_pair(previous->target);
}

int bridge_route_start(cel_ctx *ctx, bridge_route *route, bool alone)
{
        const bridge_route_config *config = route->config;
        int r = bridge_target_open(ctx, config, &route->fleet->commons, &route->target);

        if (r >= 0 && loses_key_pair(route))
                r = cel_fail(ctx, CEL_EINVAL, "the certificate %s does not match its private key",
                             config->to.connect.cert_file);
        if (r < 0)
                return cel_fail(ctx, r, "route \"%s\": %s", config->name, cel_ctx_error_text(ctx, r));
        bridge_circuit_follow_server(ctx, route);
        return bridge_source_start(ctx, &route->source, alone);
}

/* Stop consuming. */
static void stop_route(bridge_route *route)
{
        bridge_source_stop(&route->source);
        bridge_route_wake(route);
}

void bridge_route_end(cel_ctx *ctx, bridge_route *route)
{
        stop_route(route);
        bridge_source_end(ctx, &route->source, route->drain_ms);
        CEL_SHIELDED_MS(ctx, INT64_MAX);

        while (route->from_shared > 0)
                cel_event_wait(ctx, route->changed);
        if (route->breaker_task) /* the task ends soon, and the route must outlive it */
                cel_task_await(ctx, route->breaker_task);
        route->breaker_task = cel_task_unref(route->breaker_task);
}

/* --- Retired routes --------------------------------------------------------------------------- */

void bridge_totals_add(bridge_totals *totals, const bridge_route *route)
{
        totals->delivered += route->delivered;
        totals->unmatched += route->unmatched;
        totals->parked += route->parked;
        totals->dead += route->dead;
        totals->discarded += route->discarded;
}

static int drain_retired(cel_ctx *ctx, void *arg)
{
        bridge_route *route = arg;
        bridge_fleet *fleet = route->fleet;

        bridge_route_end(ctx, route);
        if (!fleet->stops)
                bridge_own_hand_over(ctx, route, bridge_names_get(&fleet->by_name, route->config->name));
        if (route->source.after) { /* a successor must also wait for this route's predecessor */
                CEL_SHIELDED_MS(ctx, INT64_MAX);

                cel_await(ctx, route->source.after, NULL);
        }
        cel_future_complete(route->ended, 0, NULL);
        bridge_warn_of_abandoned_queues(ctx, route);
        size_t i = 0;
        while (fleet->retired[i] != route)
                i++;
        fleet->retired[i] = fleet->retired[--fleet->retired_n];
        bridge_totals_add(&fleet->gone, route);
        bridge_meter_add_times(&fleet->gone_meter, &route->meter);
        if (!fleet->stops) /* at shutdown, the bridge logs one line for all routes */
                cel_info(NULL, "BRIDGE-ROUTE-ENDED",
                         "route=%s of generation %u has ended; any undelivered events were requeued",
                         route->config->name, route->generation);
        bridge_route_free(ctx, route);
        return 0;
}

void bridge_route_retire(cel_ctx *ctx, bridge_route *route)
{
        bridge_fleet *fleet = route->fleet;

        assert(fleet->retired_n < BRIDGE_RETIRED_MAX);
        fleet->retired[fleet->retired_n++] = route;
        route->shared_source = NULL;
        route->sharers = NULL;
        stop_route(route);
        if (cel_spawn(ctx, fleet->tasks, "drain", drain_retired, route, NULL) < 0)
                drain_retired(ctx, route); /* no memory for a task */
}

int bridge_retired_by_name(const bridge_fleet *fleet, bridge_names *names)
{
        for (size_t i = 0; i < fleet->retired_n; i++) {
                bridge_route *route = fleet->retired[i];
                void **place = bridge_names_at(names, route->config->name);

                if (!place)
                        return CEL_ENOMEM;
                const bridge_route *last = *place;
                if (!last || route->generation > last->generation)
                        *place = route;
        }
        return 0;
}

/* --- Shared sources --------------------------------------------------------------------------- */

/* Task function. A source that never started has no events to drain. */
static int end_shared(cel_ctx *ctx, void *arg)
{
        bridge_source *source = arg;

        bridge_source_stop(source);
        bridge_source_end(ctx, source, source->sharers ? source->fleet->generation->config->drain_ms : 0);
        bridge_source_fini(ctx, source);
        free(source);
        return 0;
}

/* Drain a source in a background task. The source stops consuming before its routes are stopped, so the
 * events that the routes requeue are not redelivered to it. */
static void send_off(cel_ctx *ctx, bridge_source *source)
{
        bridge_source_stop(source);
        if (cel_spawn(ctx, source->fleet->tasks, "drain", end_shared, source, NULL) < 0)
                end_shared(ctx, source); /* no memory for a task */
}

static bridge_shared *find_shared(const bridge_shared_list *shares, const bridge_route *route)
{
        for (size_t i = 0; i < shares->n; i++)
                if (shares->all[i].source->config->from.fingerprint == route->config->from.fingerprint)
                        return &shares->all[i];
        return NULL;
}

static int begin_shared(cel_ctx *ctx, const bridge_route *first, bool alone, bridge_shared *shared)
{
        bridge_source *source = calloc(1, sizeof(*source));
        cel_future *stop = NULL;

        if (!source || cel_future_new(&stop) < 0) {
                free(source);
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        }
        *shared = (bridge_shared){.source = source, .is_new = true};
        *source = (bridge_source){.fleet = first->fleet, .config = first->config, .stop = stop};
        bridge_memory_ref(first->config->memory);
        int r = bridge_source_init(ctx, source, NULL);
        if (r < 0)
                return cel_fail(ctx, r, "%s", cel_error_text(r));
        return bridge_source_start(ctx, source, alone);
}

int bridge_shared_start(cel_ctx *ctx, bridge_route *const *routes, size_t n, bool alone,
                        bridge_shared_list *shares)
{
        int r = 0;

        *shares = (bridge_shared_list){.all = calloc(n, sizeof(*shares->all))};
        if (!shares->all)
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        for (size_t i = 0; i < n && r >= 0; i++) {
                if (!routes[i]->config->from.shared)
                        continue;
                bridge_shared *shared = find_shared(shares, routes[i]);
                if (!shared) {
                        const bridge_shared *at_work = find_shared(&routes[i]->fleet->shared, routes[i]);

                        shared = &shares->all[shares->n++];
                        if (at_work && !bridge_source_refusal(at_work->source))
                                shared->source = at_work->source;
                        else /* new, or denied by a broker: try again */
                                r = begin_shared(ctx, routes[i], alone, shared);
                        shares->n -= !shared->source; /* out of memory */
                }
                if (!routes[i]->shared_source)
                        routes[i]->shared_source = shared->source;
        }
        return r;
}

int bridge_shared_fill(const bridge_shared_list *shares, bridge_route *const *routes, size_t n)
{
        int r = 0;

        for (size_t i = 0; i < shares->n && r >= 0; i++) {
                bridge_shared *shared = &shares->all[i];

                r = bridge_sharers_new(routes, n, shared->source->config->from.fingerprint, &shared->next);
        }
        return r;
}

static bool is_among(const bridge_source *source, const bridge_shared_list *shares)
{
        for (size_t i = 0; i < shares->n; i++)
                if (shares->all[i].source == source)
                        return true;
        return false;
}

void bridge_shared_go(cel_ctx *ctx, bridge_fleet *fleet, bridge_shared_list *shares)
{
        for (size_t i = 0; i < fleet->shared.n; i++)
                if (!is_among(fleet->shared.all[i].source, shares))
                        send_off(ctx, fleet->shared.all[i].source);
        for (size_t i = 0; i < shares->n; i++) {
                bridge_shared *shared = &shares->all[i];

                bridge_sharers_free(shared->source->sharers);
                shared->source->sharers = CEL_TAKE(shared->next);
                bridge_sharers_join(shared->source);
                if (shared->is_new)
                        bridge_tell_refusals(shared->source);
                shared->is_new = false;
                cel_future_complete(shared->source->go, 0, NULL);
        }
        free(fleet->shared.all);
        fleet->shared = *shares;
}

void bridge_shared_dismiss(cel_ctx *ctx, bridge_shared_list *shares)
{
        for (size_t i = 0; i < shares->n; i++) {
                bridge_sharers_free(shares->all[i].next);
                if (shares->all[i].is_new)
                        end_shared(ctx, shares->all[i].source);
        }
        free(shares->all);
}

void bridge_shared_drain(cel_ctx *ctx, bridge_fleet *fleet)
{
        while (fleet->shared.n > 0)
                send_off(ctx, fleet->shared.all[--fleet->shared.n].source);
}
