/* SPDX-License-Identifier: Apache-2.0
 *
 * Every public *_open(), disturbed at each of its suspension points: another task frees the transport, closes the transport, or cancels the
 * call. Each suspension point is tried twice: while the call waits, and after its wait has ended but before the call runs again. */
#include "suite.h"

#include "rt/task.h"

#include <malloc.h>
#include <stdio.h>

typedef struct attempt attempt;

typedef struct opener {
        const char *name;
        /* Open, set `returned` by opened(), and close again. */
        int (*open)(cel_ctx *ctx, attempt *a);
        bool may_wait;
} opener;

typedef enum disturbance { FREE_TRANSPORT, CLOSE_TRANSPORT, CANCEL_CALL, DISTURBANCES } disturbance;

struct attempt {
        const opener *opener;
        const char *url;
        const char *name; /* for queues and topics */
        cel_transport *transport;
        bool begun, returned;
        int result; /* of the *_open() */
};

static bool opened(attempt *a, int result)
{
        a->returned = true;
        a->result = result;
        return result >= 0;
}

/* --- The calls -------------------------------------------------------------------------------- */

static int on_notification(cel_ctx *ctx, const cel_notification *notification, void *arg)
{
        (void)ctx, (void)notification, (void)arg;
        return CEL_HANDLED;
}

static int open_listener_with(cel_ctx *ctx, attempt *a, bool pool_temporary)
{
        const cel_notification_listener_options options = {.exchange = a->name,
                                                           .priorities = (const char *const[]){"info", NULL},
                                                           .pool = a->name,
                                                           .pool_temporary = pool_temporary,
                                                           .on_notification = on_notification};
        cel_notification_listener *listener;

        return opened(a, cel_notification_listener_open(ctx, a->transport, &options, &listener))
                       ? cel_notification_listener_close(ctx, listener)
                       : 0;
}

static int open_listener(cel_ctx *ctx, attempt *a)
{
        return open_listener_with(ctx, a, false);
}

static int open_temporary_listener(cel_ctx *ctx, attempt *a)
{
        return open_listener_with(ctx, a, true);
}

static int open_worker(cel_ctx *ctx, attempt *a)
{
        const cel_queue queue = {.name = a->name, .expires_ms = PATIENCE_MS};
        const cel_notification_listener_options options = {
                .queues = &queue, .queues_n = 1, .concurrency = 2, .on_notification = on_notification};
        const cel_worker_binding binding = {.retry_queue = true, .attempt_ms = PATIENCE_MS};
        cel_notification_listener *listener;

        return opened(a, cel_worker_listener_open(ctx, a->transport, &options, &binding, &listener))
                       ? cel_notification_listener_close(ctx, listener)
                       : 0;
}

static int open_consumer(cel_ctx *ctx, attempt *a)
{
        const cel_queue queue = {.name = a->name, .expires_ms = PATIENCE_MS, .as_it_is = true};
        const cel_consumer_options options = {.queue = &queue, .prefetch = 1};
        cel_consumer *consumer;

        return opened(a, cel_consumer_open(ctx, a->transport, &options, &consumer))
                       ? cel_consumer_close(ctx, consumer)
                       : 0;
}

static int open_server(cel_ctx *ctx, attempt *a)
{
        static const cel_method none[] = {{0}};
        const cel_target target = {.exchange = a->name, .topic = a->name, .server = "s"};
        cel_rpc_server *server;

        if (opened(a, cel_rpc_server_open(ctx, a->transport, &target, none, &server)))
                cel_rpc_server_free(server);
        return 0;
}

static int open_schedule(cel_ctx *ctx, attempt *a)
{
        const cel_schedule_options options = {.expression = "@yearly", .queue = a->name};
        cel_schedule *schedule;

        if (opened(a, cel_schedule_open(ctx, a->transport, &options, &schedule)))
                cel_schedule_close(ctx, schedule);
        return 0;
}

/* No *_open(), but it waits for the same things. */
static int declare(cel_ctx *ctx, attempt *a)
{
        const cel_queue queue = {.name = a->name, .expires_ms = PATIENCE_MS, .as_it_is = true};

        opened(a, cel_transport_declare_queue(ctx, a->transport, &queue));
        return 0;
}

static int open_transport(cel_ctx *ctx, attempt *a)
{
        cel_auto(cel_transport) *transport = NULL;

        opened(a, cel_transport_open(ctx, a->url, &transport));
        return 0;
}

static int open_scope(cel_ctx *ctx, attempt *a)
{
        cel_scope *scope;

        return opened(a, cel_scope_open(ctx, CEL_SCOPE_FAIL_FAST, &scope)) ? cel_scope_close(ctx, scope) : 0;
}

static int open_executor(cel_ctx *ctx, attempt *a)
{
        const cel_executor_options options = {.kind = CEL_EXECUTOR_THREADS, .concurrency = 1};
        cel_executor *executor;

        if (opened(a, cel_executor_open(ctx, &options, &executor)))
                cel_executor_close(ctx, executor);
        return 0;
}

static int open_http_client(cel_ctx *ctx, attempt *a)
{
        cel_http_client *client;

        if (opened(a, cel_http_client_open(ctx, NULL, &client)))
                cel_http_client_free(client);
        return 0;
}

static int open_memcached(cel_ctx *ctx, attempt *a)
{
        cel_memcached *cache;

        if (opened(a, cel_memcached_open(ctx, NULL, &cache)))
                cel_memcached_free(cache);
        return 0;
}

/* tests/functional/test_conformance.py checks that no public *_open() is missing here. */
static const opener openers[] = {
        {"cel_notification_listener_open", open_listener, true},
        {"cel_notification_listener_open, temporary pool", open_temporary_listener, true},
        {"cel_worker_listener_open", open_worker, true},
        {"cel_consumer_open", open_consumer, true},
        {"cel_rpc_server_open", open_server, true},
        {"cel_schedule_open", open_schedule, true},
        {"cel_transport_declare_queue", declare, true},
        {"cel_transport_open", open_transport, false},
        {"cel_scope_open", open_scope, false},
        {"cel_executor_open", open_executor, false},
        {"cel_http_client_open", open_http_client, false},
        {"cel_memcached_open", open_memcached, false},
};

/* --- Disturbing them -------------------------------------------------------------------------- */

static int open_task(cel_ctx *ctx, void *arg)
{
        attempt *a = arg;

        a->begun = true;
        return a->opener->open(ctx, a);
}

/* Let the call run until its task has been seen in `moments` different waits or wake-ups. Returns false if the call returns before that. */
static bool run_until(suite *s, const attempt *a, const cel_task *task, unsigned moments)
{
        cel__task_state state = CEL__TASK_RUNNING;
        int64_t parked_ns = 0;

        while (moments > 0) {
                EXPECT_CODE(cel_yield(s->ctx), 0);
                if (a->returned)
                        return false;
                if (!a->begun || (task->state == state && task->parked_ns == parked_ns))
                        continue;
                state = task->state;
                parked_ns = task->parked_ns;
                moments--;
        }
        return true;
}

/* Returns false if the call has fewer moments. */
static bool disturb_at(suite *s, attempt a, disturbance how, unsigned moment)
{
        cel_auto(cel_task) *task = NULL;
        cel_scope *scope;

        EXPECT_CODE(cel_transport_open(s->ctx, a.url, &a.transport), 0);
        EXPECT_CODE(cel_scope_open(s->ctx, CEL_SCOPE_COLLECT_ALL, &scope), 0);
        EXPECT_CODE(cel_spawn(s->ctx, scope, "open", open_task, &a, &task), 0);
        bool reached = run_until(s, &a, task, moment);
        if (reached && how == FREE_TRANSPORT)
                a.transport = cel_transport_free(a.transport);
        else if (reached && how == CLOSE_TRANSPORT)
                cel_transport_close(s->ctx, CEL_TAKE(a.transport));
        else if (reached)
                cel_task_cancel(task);
        cel_scope_close(s->ctx, scope);
        cel_transport_free(a.transport);

        /* A call that had its last answer may still succeed, unless that would leave a subscription on a closed transport. */
        int expected = !reached ? 0 : how == CANCEL_CALL ? CEL_ECANCELED : CEL_ECLOSED;
        bool may_succeed = how == CANCEL_CALL || a.opener->open == declare;
        if (a.result != expected && !(a.result == 0 && may_succeed)) {
                printf("# %s, disturbance %d at moment %u\n", a.opener->name, how, moment);
                EXPECT_CODE(a.result, expected);
        }
        return reached;
}

CASE(every_open_survives_the_end_of_its_transport_at_each_suspension_point)
{
        unsigned disturbed = 0;

        mallopt(M_PERTURB, 0xa5); /* without a sanitizer, too, freed memory is useless */
        for (size_t i = 0; i < sizeof(openers) / sizeof(openers[0]); i++) {
                const attempt a = {.opener = &openers[i], .url = s->url, .name = suite_name("opening")};

                for (disturbance how = 0; how < DISTURBANCES; how++)
                        for (unsigned moment = 1; disturb_at(s, a, how, moment); moment++) {
                                EXPECT(a.opener->may_wait);
                                disturbed++;
                        }
        }
        printf("# %u calls were disturbed\n", disturbed);
        EXPECT(disturbed > 0);
}
