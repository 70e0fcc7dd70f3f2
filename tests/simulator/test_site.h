/* SPDX-License-Identifier: Apache-2.0
 *
 * For unit tests: one transport and the simulated broker, in simulated time. */
#ifndef CEL_TESTS_WORLD_TEST_SITE_H
#define CEL_TESTS_WORLD_TEST_SITE_H

#include "broker.h"
#include "test.h"
#include "world.h"

#include <celadon/celadon.h>

#define SECONDS(n) ((n)*INT64_C(1000))
#define SITE_URL   "rabbit://guest:guest@127.0.0.1/"

typedef struct test_site {
        broker broker;
        cel_scope *tasks;
        cel_channel *accepted; /* of cel_stream * */
        cel_transport *bus;
        int64_t began_ms;
        int64_t limit_ms; /* of the test */
        void (*run)(cel_ctx *ctx);
} test_site;

extern test_site site;

/* The task is cancelled at the end of the test. */
void spawn(cel_ctx *ctx, cel_task_fn fn, void *arg);

/* A process has one world, which cannot continue after a failed check. */
void run_in_world(void (*run)(cel_ctx *ctx), int64_t limit_ms);

#define WORLD_TEST_WITHIN(name, limit_ms)     \
        static void name(cel_ctx *ctx);       \
        TEST(name)                            \
        {                                     \
                run_in_world(name, limit_ms); \
        }                                     \
        static void name(cel_ctx *ctx)

#define WORLD_TEST(name) WORLD_TEST_WITHIN(name, SECONDS(7200))

#endif
