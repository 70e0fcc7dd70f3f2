/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. A bridge that is killed loses its cables at once, and gets no new ones. Then it is cancelled, and ends in its own time: so
 * what it has not freed at the end of the run is a leak.
 *
 * The linker puts the functions __wrap_X here in the place of X, wherever a process of its own would differ from a party. */
#include "bridge/bridge.h" /* first, because its parameters named `event` would shadow the simulator's type */

#include "simulation.h"

#include "../support/failing_malloc.h"
#include "base/assert.h"
#include "rt/task.h"

#include <netdb.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
        COMMAND_STACK_BYTES = 2 * 1024 * 1024,
        RELOAD_MS_MAX = 3 * 60 * 1000, /* until the old routes have ended, even if the bridge is frozen */
        POLL_MS = 1000,
        RESTART_MS_MIN = 100,
        RESTART_MS_MAX = 20 * 1000,
        ALLOCATIONS_MAX = 300,          /* of one turn, before the one that fails */
        GOODBYE_MS = 30 * 1000,         /* beside `drain`, with a broker that does not answer */
        COMMAND_END_MS = 6 * 60 * 1000, /* a command that republishes waits for the end of an alarm */
};

static const char *const configurations[] = {"first.yaml",
                                             "second.yaml", [OPERATOR_PLACE] = OPERATOR_CONFIGURATION};

static instance *working_bridge(void)
{
        return cel__container(world_party(), instance, party);
}

/* --- What a process would have to itself ------------------------------------------------------ */

typedef struct job {
        int (*fn)(void *arg);
        void *arg;
        int result;
} job;

static void run_job(void *arg)
{
        job *j = arg;

        j->result = j->fn(j->arg);
}

/* NOLINTBEGIN(bugprone-reserved-identifier): these names are the linker's. */
int __wrap_cel_offload(cel_ctx *ctx, cel_pool *pool, int (*fn)(void *arg), void *arg,
                       void (*free_arg)(void *arg), int *ret_result);
int __wrap_cel_signal_wait(cel_ctx *ctx, cel_signal_watch *watch);
int __wrap_cel_tcp_listen(cel_ctx *ctx, const char *host, uint16_t port, cel_listener **ret_listener);
int __real_getaddrinfo(const char *host, const char *service, const struct addrinfo *hints,
                       struct addrinfo **ret_list);
int __wrap_getaddrinfo(const char *host, const char *service, const struct addrinfo *hints,
                       struct addrinfo **ret_list);
pid_t __wrap_getpid(void);
int __wrap_gethostname(char *name, size_t bytes);

int __wrap_cel_offload(cel_ctx *ctx, cel_pool *pool, int (*fn)(void *arg), void *arg,
                       void (*free_arg)(void *arg), int *ret_result)
{
        job j = {.fn = fn, .arg = arg};
        int r = cel__task_do_on_hub(ctx, "offload", run_job, &j);

        (void)pool;
        if (r < 0)
                free_arg(arg);
        *ret_result = j.result;
        return r;
}

int __wrap_cel_signal_wait(cel_ctx *ctx, cel_signal_watch *watch)
{
        instance *bridge = working_bridge();

        (void)watch;
        bridge->has_unhandled_hangup = cel_event_is_set(bridge->hangup);
        int r = cel_event_wait(ctx, bridge->hangup);

        cel_event_clear(bridge->hangup);
        return r < 0 ? r : SIGHUP;
}

int __wrap_cel_tcp_listen(cel_ctx *ctx, const char *name, uint16_t port, cel_listener **ret_listener)
{
        const instance *bridge = working_bridge();

        (void)name;
        return cel_unix_listen(ctx, port == ADMIN_PORT ? bridge->admin_socket : bridge->socket, ret_listener);
}

/* After a failure the library would ask again on a thread, whose time is not the world's. */
int __wrap_getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                       struct addrinfo **ret_list)
{
        return __real_getaddrinfo(name, service, hints, ret_list) == 0
                       ? 0
                       : __real_getaddrinfo(name, service, hints, ret_list);
}

pid_t __wrap_getpid(void)
{
        return 1;
}

int __wrap_gethostname(char *name, size_t bytes)
{
        snprintf(name, bytes, "world");
        return 0;
}
/* NOLINTEND(bugprone-reserved-identifier) */

/* The address sanitizer's versions of these two do not call malloc(), so a seed would fail other allocations in that build. */
char *strndup(const char *text, size_t bytes_max)
{
        size_t n = strnlen(text, bytes_max);
        char *copy = malloc(n + 1);

        if (copy)
                *(char *)mempcpy(copy, text, n) = '\0';
        return copy;
}

char *strdup(const char *text)
{
        return strndup(text, strlen(text));
}

static void tell_log(cel_log_level level, const char *line, void *unused)
{
        instance *bridge = working_bridge();

        (void)level, (void)unused;
        if (strstr(line, "BRIDGE-READY"))
                bridge->ready_ms = world_now_ms();
        if (strstr(line, "BRIDGE-FAILED") &&
            bridge->ready_ms == world_now_ms()) /* in the last step of its start */
                bridge->ready_ms = INT64_MAX;
        if (strstr(line, "BRIDGE-RELOADED")) {
                bridge->steady_ms = world_now_ms() + RELOAD_MS_MAX;
                bridge->reload = strstr(line, ", 0 refused") ? RELOAD_COMPLETE : RELOAD_PARTIAL;
        }
        if (strstr(line, "BRIDGE-RELOAD-FAILED"))
                bridge->reload = RELOAD_PENDING;
        if (strstr(line, "BRIDGE-ORDER-FAILOVER"))
                bridge->failed_over_ms = world_now_ms();
        if (strstr(line, "MEMORY-FULL"))
                bridge->has_reached_mem_max = sim.has_reached_mem_max = true;
        if (!bridge->is_killed)
                tell(bridge->party.name, "%s", line + strcspn(line, " ") + 1);
}

void bridges_fail_allocations(instance *bridge, unsigned n)
{
        bridge->failures_left = n;
        bridge->allocation = n > 0 ? 1 + (unsigned)draw_up_to(&sim.dice, ALLOCATIONS_MAX) : 0;
        sim.was_short_of_memory = true;
}

/* Only the bridge's own allocations fail. */
static void count_allocations(party *p, bool begins)
{
        instance *bridge = cel__container(p, instance, party);

        if (begins)
                failing_malloc_begin(bridge->allocation);
        else if (failing_malloc_end() && bridge->allocation > 0)
                bridges_fail_allocations(bridge, bridge->failures_left - 1);
}

/* --- Lives ------------------------------------------------------------------------------------ */

static void tell_mistake(const char *line, void *unused)
{
        (void)unused;
        tell(world_party()->name, "%s", line);
}

static void load_configuration(void *arg)
{
        bridge_options *options = arg;

        bridge_config_load(options->path, tell_mistake, NULL, &options->config);
}

static int run_bridge(cel_ctx *ctx, void *arg)
{
        const instance *bridge = arg;
        bridge_options options = {.path = configurations[bridge->place]};

        cel__task_do_on_hub(ctx, "configuration", load_configuration, &options);
        return options.config ? bridge_run(ctx, &options) : CEL_EINVAL;
}

/* A start may fail. A bridge that runs may not. */
static void note_end(party *p, int result)
{
        instance *bridge = cel__container(p, instance, party);

        if (!bridge->is_killed && !bridge->command)
                tell(p->name, "ends: %s", result < 0 ? cel_error_text(result) : "as asked");
        if (bridge->ready_ms != INT64_MAX && !bridge->is_killed && !bridge->is_stopping)
                fail("%s has ended, which nobody has asked it to", p->name);
        bridge->has_ended = true;
        cel_event_set(bridge->gone);
}

static instance *begin_life(cel_ctx *ctx, unsigned place, struct command *command, cel_task_fn fn,
                            void (*on_turn)(party *p, bool begins))
{
        static unsigned lives_n;
        instance *bridge = calloc(1, sizeof(*bridge));

        cel_assert(bridge && cel_event_new(&bridge->hangup) >= 0 && cel_event_new(&bridge->gone) >= 0);
        bridge->place = place;
        bridge->generation = sim.generation;
        bridge->command = command;
        bridge->ready_ms = INT64_MAX;
        bridge->party.on_turn = on_turn;
        bridge->party.stack_bytes = command ? COMMAND_STACK_BYTES : 0;
        bridge->party.on_end = note_end;
        snprintf(bridge->party.name, sizeof(bridge->party.name), "%s %u", command ? "command" : "bridge",
                 ++lives_n);
        snprintf(bridge->socket, sizeof(bridge->socket), "socket-%u", lives_n);
        snprintf(bridge->admin_socket, sizeof(bridge->admin_socket), "admin-%u", lives_n);
        cel__list_append(&sim.lives, &bridge->node);
        plan_write_configuration(configurations[place], place);
        world_join(&bridge->party, fn, bridge);
        cel_sleep_ms(ctx, 1); /* it has a runtime then */
        return bridge;
}

int bridges_keep(cel_ctx *ctx, void *arg)
{
        instance **place = arg;

        cel_log_set_sink(tell_log, NULL);
        while (!sim.is_over && !sim.is_retired[place - sim.bridges]) {
                *place =
                        begin_life(ctx, (unsigned)(place - sim.bridges), NULL, run_bridge, count_allocations);
                cel_event_wait(ctx, (*place)->gone);
                *place = NULL;
                cel_sleep_ms(ctx, RESTART_MS_MIN + draw_up_to(&sim.dice, RESTART_MS_MAX));
        }
        return 0;
}

instance *bridges_start_command(cel_ctx *ctx, struct command *c, cel_task_fn fn,
                                void (*on_turn)(party *p, bool begins))
{
        return begin_life(ctx, OPERATOR_PLACE, c, fn, on_turn);
}

/* --- Faults ----------------------------------------------------------------------------------- */

void bridges_stop(instance *bridge)
{
        int64_t now_ms = world_now_ms(), thaw_ms = bridge->party.frozen_until_ms;

        if (bridge->has_ended)
                return;
        bridge->is_stopping = true;
        bridge->stopped_ms = now_ms;
        bridge->ends_by_ms = (thaw_ms > now_ms ? thaw_ms : now_ms) + GOODBYE_MS +
                             (bridge->command ? COMMAND_END_MS : DRAIN_MS);
        cel_stop(bridge->party.runtime);
}

/* A second request to stop cancels. */
void bridges_kill(instance *bridge, bool with_machine)
{
        bridge->is_killed = true;
        bridge->party.frozen_until_ms = 0;
        cel__list_for_each (node, &sim.cables)
                if (cel__container(node, cable, node)->owner == bridge)
                        network_cut(cel__container(node, cable, node), true, !with_machine);
        bridges_stop(bridge);
        bridges_stop(bridge);
        cel_event_set(bridge->gone);
}

void bridges_reload(instance *bridge)
{
        bridge->generation = ++sim.generation;
        bridge->has_unhandled_hangup = true;
        bridge->reload = RELOAD_PENDING;
        bridge->reloaded_ms = world_now_ms();
        bridge->steady_ms = INT64_MAX;
        plan_write_configuration(configurations[bridge->place], bridge->place);
        cel_event_set(bridge->hangup);
}

void bridges_freeze(instance *bridge, int64_t ms)
{
        bridge->party.frozen_until_ms = bridge->thawed_ms = world_now_ms() + ms;
        bridge->ends_by_ms += ms;
        sim.had_freeze = true;
}

bool bridges_pause(cel_ctx *ctx, instance *bridge, bool pause)
{
        char path[40], response[RESPONSE_BYTES_MAX];

        snprintf(path, sizeof(path), "/routes/%s/%s", route_names[0], pause ? "pause" : "resume");
        senders_post(ctx, bridge->admin_socket, path, "", "", response);
        tell("operator", "posts %s to %s: %.12s", path, bridge->party.name, response);
        return strncmp(response, "HTTP/1.1 200", strlen("HTTP/1.1 200")) == 0;
}

/* --- Checks ----------------------------------------------------------------------------------- */

static bool has_reloaded(const instance *bridge)
{
        return !bridge->has_unhandled_hangup && bridge->reload != RELOAD_PENDING;
}

/* Each freeze can delay the end of the old route. */
void bridges_check_variant(const request *rq)
{
        const instance *bridge = rq->from;

        if (!has_reloaded(bridge) ||
            world_now_ms() < MAX(bridge->steady_ms, bridge->thawed_ms + RELOAD_MS_MAX) ||
            rq->variant == plan_route_variant(rq->route, bridge->generation))
                return;
        if (!excused(EXCUSE_ROUTE_DENIED,
                     bridge->reload == RELOAD_PARTIAL && (!sim.plan.is_gentle || sim.plan.is_auto_delete)) &&
            !excused(EXCUSE_RELOAD_MEMORY, sim.was_short_of_memory))
                fail("%s sends " MARK " with the configuration from before its reload", bridge->party.name,
                     rq->events[0]);
}

/* A new route cannot start until the service has restored its queue or exchange. */
void bridges_await_reloads(cel_ctx *ctx)
{
        int64_t until_ms = world_now_ms() + RECOVERY_MS;

        for (unsigned place = 0; place < sim.plan.bridges_n; place++) {
                const instance *bridge = sim.bridges[place];

                while (bridge && !bridge->has_ended && !has_reloaded(bridge) &&
                       !excused(EXCUSE_RELOAD_MEMORY, sim.was_short_of_memory)) {
                        if (world_now_ms() > until_ms)
                                fail("%s does not complete its reload, although the faults are over",
                                     bridge->party.name);
                        for (unsigned i = 0; i < sim.plan.hosts_n; i++)
                                senders_declare(&sim.hosts[i], false);
                        cel_sleep_ms(ctx, POLL_MS);
                }
        }
}

bool bridges_check_ends(void)
{
        bool all = true;

        cel__list_for_each (node, &sim.lives) {
                const instance *bridge = cel__container(node, instance, node);

                if (!bridge->has_ended && bridge->is_stopping && world_now_ms() > bridge->ends_by_ms)
                        fail("%s does not end, although it was %s", bridge->party.name,
                             bridge->is_killed ? "cancelled" : "asked to");
                all &= bridge->has_ended;
        }
        return all;
}

void bridges_free(void)
{
        cel__list_for_each (node, &sim.lives) {
                instance *bridge = cel__container(node, instance, node);

                cel_event_free(bridge->hangup);
                cel_event_free(bridge->gone);
                free(bridge);
        }
}
