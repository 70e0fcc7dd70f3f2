/* SPDX-License-Identifier: Apache-2.0 */
#include "driver/errands.h"
#include "fixture.h"
#include "test.h"

#include <celadon/transport.h>

/* A bus whose exchange may be missing, which costs something to find out. */
typedef struct world {
        fixture f;
        cel_transport *transport;
        bool has_exchange;
        unsigned looks, sent;
} world;

static int look(cel_ctx *ctx, void *bus, const char *name)
{
        world *w = bus;

        w->looks++;
        return w->has_exchange ? 0 : cel_fail(ctx, CEL_ENOTFOUND, "there is no \"%s\"", name);
}

static int publish(cel_ctx *ctx, void *bus, const cel_message *message, unsigned flags)
{
        (void)ctx, (void)message, (void)flags;
        ((world *)bus)->sent++;
        return 0;
}

static void free_nothing(void *bus)
{
        (void)bus;
}

static const cel__driver driver = {
        .scheme = "test", .free = free_nothing, .inspect_exchange = look, .publish = publish};

static int cast_to_all(cel_ctx *ctx, void *arg)
{
        world *w = arg;
        const cel_queue exchange = {.exchange = "t_fanout", .fanout = true, .exchange_awaited = true};

        return cel__errands_publish(ctx, cel__transport_errands(w->transport),
                                    &(cel__publishing){.kind = CEL__SEND_FANOUT,
                                                       .queue = &exchange,
                                                       .message = {.exchange = "t_fanout"},
                                                       .retry = -1});
}

/* Cast `n` times, one second after the other. Returns how often the exchange was looked for. */
static unsigned looks_for(world *w, unsigned n)
{
        unsigned before = w->looks;

        for (unsigned i = 0; i < n; i++) {
                CHECK_RESULT(fixture_spawn(&w->f, "cast", cast_to_all, w), 0);
                fixture_advance_ms(&w->f, 1000);
                w->f.tasks_n--;
                cel_task_unref(w->f.tasks[w->f.tasks_n]);
        }
        return w->looks - before;
}

TEST(a_fanout_exchange_that_is_missing_is_looked_for_ever_more_rarely)
{
        world w = {.f = fixture_new()};

        CHECK_INT(cel__transport_new(&driver, &w, cel__runtime_loop(w.f.runtime), &w.transport), 0);
        CHECK_INT(looks_for(&w, 5), 1);
        CHECK_INT(looks_for(&w, 95), 11);
        looks_for(&w, 400);
        CHECK_INT(looks_for(&w, 600), 10); /* once a minute */
        CHECK_INT(w.sent, 0);

        w.has_exchange = true;
        looks_for(&w, 60);
        CHECK(w.sent > 0);
        CHECK_INT(looks_for(&w, 10), 10); /* its last queue may take it along at any time */
        w.has_exchange = false;
        CHECK_INT(looks_for(&w, 5), 1);
        cel_transport_free(w.transport);
        fixture_free(&w.f);
}
