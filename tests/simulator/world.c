/* SPDX-License-Identifier: Apache-2.0 */
#include "world.h"

#include "base/assert.h"
#include "base/leak_check.h"
#include "base/random.h"
#include "base/wall_clock.h"
#include "net/resolve.h"
#include "net/stream.h"
#include "rt/fork.h"
#include "rt/guardian.h"
#include "rt/overflow.h"

#include <errno.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
        REFUSED_MS = 10, /* until a client knows that nobody is there */
        PARTIES_MAX = 64,
};

static const int64_t midnight_s = 1893456000;

static struct {
        cel_clock *clock; /* owned */
        int64_t began_ns, wall_shift_ms;
        uint64_t random;
        FILE *story; /* borrowed */
        world_server server;
        void *arg; /* borrowed */
        cel__list parties;
        party first;
        party *working; /* borrowed; see world_party() */
        int result;     /* of the first party */
} world;

/* --- Chance ----------------------------------------------------------------------------------- */

/* splitmix64 */
static uint64_t next_random(uint64_t *state)
{
        uint64_t z = *state += UINT64_C(0x9e3779b97f4a7c15);

        z = (z ^ (z >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
        z = (z ^ (z >> 27)) * UINT64_C(0x94d049bb133111eb);
        return z ^ (z >> 31);
}

double world_chance(uint64_t *state)
{
        return (double)(next_random(state) >> 11) / (double)(UINT64_C(1) << 53);
}

void cel__random_bytes(void *to, size_t n)
{
        for (uint8_t *at = to; n > 0; at++, n--)
                *at = (uint8_t)next_random(&world.random);
}

uint32_t cel__random(void)
{
        return (uint32_t)next_random(&world.random);
}

uint64_t cel__random_below(uint64_t bound)
{
        return next_random(&world.random) % bound;
}

/* --- Time ------------------------------------------------------------------------------------- */

static int64_t since_begin_ns(void)
{
        return world.clock ? cel_clock_now(world.clock).ns - world.began_ns : 0;
}

int64_t cel__wall_clock_ns(void)
{
        return midnight_s * CEL_NS_PER_S + since_begin_ns() + world.wall_shift_ms * CEL_NS_PER_MS;
}

void world_shift_wall_clock_ms(int64_t ms)
{
        world.wall_shift_ms += ms;
}

int64_t world_now_ms(void)
{
        return since_begin_ns() / CEL_NS_PER_MS;
}

void world_tell(const char *format, ...)
{
        int64_t ms = world_now_ms();
        FILE *story = world.story ? world.story : stdout;
        va_list args;

        fprintf(story, "%8lld.%03d  ", (long long)ms / 1000, (int)(ms % 1000));
        va_start(args, format);
        vfprintf(story, format, args);
        va_end(args);
        fputc('\n', story);
}

int world_sleep_until_ms(cel_ctx *ctx, int64_t ms)
{
        int64_t now_ms = world_now_ms();

        return ms > now_ms ? cel_sleep_ms(ctx, ms - now_ms) : 0;
}

/* --- Connections ------------------------------------------------------------------------------ */

static void tell_turn(party *p, bool begins)
{
        if (p->on_turn)
                p->on_turn(p, begins);
}

static int connect_to_server(cel_ctx *ctx, uint16_t port, int fds[2])
{
        if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds) < 0)
                return errno;
        tell_turn(world.working, false);
        int error = world.server(ctx, world.arg, port, fds[1]);
        tell_turn(world.working, true);
        if (error != 0) {
                close(fds[0]);
                close(fds[1]);
        }
        return error;
}

int cel__tcp_connect_any(cel_ctx *ctx, const char *host, uint16_t port, const cel__address addresses[], int n,
                         cel__stream **ret_stream)
{
        int fds[2], error = connect_to_server(ctx, port, fds);

        (void)addresses, (void)n;
        if (error != 0) {
                int r = cel_sleep_ms(ctx, REFUSED_MS);

                if (r >= 0)
                        r = cel_fail(ctx, CEL_ECONNECT, "%s port %u: %s", host, port, strerror(error));
                errno = error;
                return r;
        }
        int r = cel__fd_stream_new(fds[0], true, ret_stream);
        if (r < 0)
                close(fds[0]);
        else
                cel__fork_own_socket(fds[0]);
        return r;
}

/* --- Guardians: steps in place of threads ----------------------------------------------------- */

struct cel__guardian {
        cel__list wards;
};

int cel__guardian_new(cel_runtime *runtime, cel__guardian **ret_guardian)
{
        (void)runtime;
        *ret_guardian = malloc(sizeof(**ret_guardian));
        cel_assert(*ret_guardian);
        cel__list_init(&(*ret_guardian)->wards);
        return 0;
}

cel__guardian *cel__guardian_free(cel__guardian *guardian)
{
        cel_assert(cel__list_empty(&guardian->wards));
        free(guardian);
        return NULL;
}

int cel__guardian_set_due(cel__guardian *guardian, cel__ward *ward, cel_time due)
{
        ward->due = due;
        if (cel__list_empty(&ward->node))
                cel__list_append(&guardian->wards, &ward->node);
        return 0;
}

int cel__guardian_watch(cel__guardian *guardian, cel__ward *ward)
{
        cel__list_init(&ward->node);
        return cel__guardian_set_due(guardian, ward, ward->due);
}

void cel__guardian_unwatch(cel__guardian *guardian, cel__ward *ward)
{
        (void)guardian;
        cel__list_remove(&ward->node);
}

static void call_due_wards(const party *p)
{
        cel_time now = cel_clock_now(world.clock);

        cel__list_for_each (node, &p->runtime->guardian->wards) {
                cel__ward *ward = cel__container(node, cel__ward, node);

                if (ward->due.ns <= now.ns)
                        ward->due = ward->on_due(ward, now);
        }
}

/* --- Parties ---------------------------------------------------------------------------------- */

party *world_party(void)
{
        return world.working;
}

void world_join(party *p, cel_task_fn fn, void *arg)
{
        p->fn = fn;
        p->arg = arg;
        cel__list_append(&world.parties, &p->node);
}

/* The clock does not wake its loop: the world knows when that has something to do. */
static void begin_party(party *p)
{
        const cel_runtime_options options = {
                .clock = world.clock, .stack_bytes = p->stack_bytes, .watchdog_ms = CEL_WATCHDOG_OFF};

        cel_assert(cel_runtime_new(&options, &p->runtime) >= 0);
        cel_assert(cel_runtime_begin(p->runtime, p->name, p->fn, p->arg) >= 0);
        cel_assert(cel_runtime_fd(p->runtime) >= 0);
        cel__clock_unlisten(world.clock, &cel__runtime_loop(p->runtime)->clock_listener);
        cel__overflow_unwatch(); /* a thread watches the stacks of one loop only */
}

static void end_party(party *p)
{
        int r = cel_runtime_end(p->runtime);

        p->runtime = cel_runtime_free(p->runtime);
        cel__list_remove(&p->node);
        if (p->on_end)
                p->on_end(p, r);
}

/* Have it do all that it can do now. After a freeze either its guardian or its loop may be first. */
static void step_party(party *p)
{
        bool guardian_is_late = p->frozen_until_ms > 0 && cel__random() % 2 == 0;
        int r;

        p->frozen_until_ms = 0;
        world.working = p;
        if (!p->runtime)
                begin_party(p);
        cel__loop *loop = cel__runtime_loop(p->runtime);

        tell_turn(p, true);
        cel__loop_of_thread = NULL;
        if (!guardian_is_late)
                call_due_wards(p);
        cel__loop_of_thread = loop;
        do
                r = cel_runtime_step(p->runtime);
        while (r > 0 && !loop->at_rest);
        tell_turn(p, false);
        if (r == 0)
                end_party(p);
        cel__loop_of_thread = NULL;
        world.working = NULL;
}

/* When it has something to do, unless its descriptors have news before. */
static int64_t due_ns(const party *p)
{
        if (p->frozen_until_ms > 0 || !p->runtime)
                return world.began_ns + p->frozen_until_ms * CEL_NS_PER_MS;
        int64_t ns = cel__timers_next(&cel__runtime_loop(p->runtime)->timers).ns;

        cel__list_for_each (node, &p->runtime->guardian->wards) {
                const cel__ward *ward = cel__container(node, cel__ward, node);

                ns = ward->due.ns < ns ? ward->due.ns : ns;
        }
        return ns;
}

/* --- The world -------------------------------------------------------------------------------- */

void world_begin(uint64_t seed, world_server server, void *arg)
{
        cel__checks_leaks = true;
        world.clock = cel_clock_new_manual();
        cel_assert(world.clock);
        world.began_ns = cel_clock_now(world.clock).ns;
        world.random = seed;
        world.story = stdout;
        world.server = server;
        world.arg = arg;
        cel__list_init(&world.parties);
}

/* Step each party that has something to do. If none has, move the clock to when the first one will. */
static void step_world(void)
{
        int64_t now_ns = cel_clock_now(world.clock).ns, next_ns = CEL_TIME_NEVER.ns;
        struct pollfd news[PARTIES_MAX];
        party *parties[PARTIES_MAX];
        nfds_t n = 0;

        cel__list_for_each (node, &world.parties) {
                party *p = cel__container(node, party, node);
                int fd = p->runtime && p->frozen_until_ms == 0 ? cel_runtime_fd(p->runtime) : -1;

                cel_assert(n < PARTIES_MAX);
                news[n] = (struct pollfd){.fd = fd, .events = POLLIN};
                parties[n++] = p;
        }
        poll(news, n, 0);
        for (nfds_t i = 0; i < n; i++) {
                int64_t ns = news[i].revents && parties[i]->frozen_until_ms == 0 ? now_ns
                                                                                 : due_ns(parties[i]);

                if (ns <= now_ns)
                        step_party(parties[i]);
                next_ns = ns < next_ns ? ns : next_ns;
        }
        if (next_ns == CEL_TIME_NEVER.ns)
                cel__misuse("everybody in this world waits, and nobody for a time");
        if (next_ns > now_ns)
                cel_clock_advance_ms(world.clock, (next_ns - now_ns + CEL_NS_PER_MS - 1) / CEL_NS_PER_MS);
}

static void keep_result(party *first, int result)
{
        (void)first;
        world.result = result;
}

int world_run(const char *name, cel_task_fn fn, void *arg)
{
        world.first = (party){.on_end = keep_result};
        snprintf(world.first.name, sizeof(world.first.name), "%s", name);
        world_join(&world.first, fn, arg);
        while (!cel__list_empty(&world.parties))
                step_world();
        return world.result;
}
