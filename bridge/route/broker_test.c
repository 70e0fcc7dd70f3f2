/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/broker.h"
#include "fixture.h"
#include "test.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

enum { ROUTES = 1001 };

typedef struct world {
        bridge_broker_config config;
        bridge_route_config routes[ROUTES];
        char queues[ROUTES][16];
        bridge_broker *list, *brokers[ROUTES];
        cel_transport *transports[ROUTES];
        bool has_schedules;
} world;

static int get_all(cel_ctx *ctx, void *arg)
{
        world *w = arg;
        int r = 0;

        for (size_t i = 0; i < ROUTES && r >= 0; i++) {
                snprintf(w->queues[i], sizeof(w->queues[i]), "q%zu", i);
                w->routes[i] =
                        (bridge_route_config){.dead_letter_queue = (char *)"dead",
                                              .from = {.kind = BRIDGE_FROM_QUEUE, .queue = w->queues[i]}};
                w->routes[i].from.clock_queue = w->has_schedules ? (char *)"clock" : NULL;
                r = bridge_broker_get(ctx, &w->list, &w->config, &w->routes[i], &w->brokers[i],
                                      &w->transports[i]);
        }
        return r;
}

/* The route with number `i` has ended. */
static void part(cel_ctx *ctx, world *w, size_t i)
{
        bridge_broker_part(ctx, w->brokers[i], w->transports[i], &w->routes[i]);
        bridge_broker_put(ctx, &w->list, w->brokers[i]);
}

static int leave_all(cel_ctx *ctx, void *arg)
{
        for (size_t i = 0; i < ROUTES; i++)
                part(ctx, arg, i);
        return 0;
}

static void check_spread(const char *url, const char *written, bool has_schedules, size_t routes_per_link)
{
        world *w = calloc(1, sizeof(*w));
        fixture f = fixture_new();

        CHECK(w != NULL);
        w->has_schedules = has_schedules;
        w->config = (bridge_broker_config){.name = "default", .url = (char *)url, .written = (char *)written};
        CHECK_RESULT(fixture_spawn(&f, "get", get_all, w), 0);
        CHECK(w->brokers[0] == w->brokers[ROUTES - 1]);
        for (size_t i = 1; i < ROUTES; i++)
                CHECK_INT(w->transports[i] != w->transports[i - 1], i % routes_per_link == 0);
        CHECK_RESULT(fixture_spawn(&f, "leave", leave_all, w), 0);
        CHECK(!w->list);
        fixture_free(&f);
        free(w);
}

TEST(rabbitmq_has_another_connection_for_each_1000_queues)
{
        struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
        socklen_t address_bytes = sizeof(address);
        int own = socket(AF_INET, SOCK_STREAM, 0); /* a port that refuses connections */
        char url[64];

        CHECK_INT(bind(own, (struct sockaddr *)&address, address_bytes), 0);
        CHECK_INT(getsockname(own, (struct sockaddr *)&address, &address_bytes), 0);
        snprintf(url, sizeof(url), "rabbit://127.0.0.1:%u/", ntohs(address.sin_port));
        check_spread(url, url, false, 1000);
        check_spread(url, url, true, 500); /* a schedule consumes two queues */
        CHECK_INT(setenv("BROKER_TEST_URL", url, true), 0);
        check_spread(url, "{env:BROKER_TEST_URL}", false, 1000); /* the whole URL is a secret */
        close(own);
}

TEST(a_bus_in_memory_has_one_transport_for_all)
{
        check_spread("memory://broker-test", "memory://broker-test", false, ROUTES);
}
