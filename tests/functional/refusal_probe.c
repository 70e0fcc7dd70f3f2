/* SPDX-License-Identifier: Apache-2.0
 *
 * What today's RabbitMQ refuses, asked for from C, one verb each; the results are lines on standard output.
 *
 *     refusal_probe declare URL    declare 20 queues at once, every fourth of them neither durable nor exclusive
 *     refusal_probe large URL      publish 100 messages at once to queue "q", one of them with 17 MB
 *     refusal_probe reply URL      call a method whose result has 17 MB
 *     refusal_probe inspect URL    inspect the queue "q"
 *     refusal_probe held URL       consume "q", hold the first message for 3 s, and settle what comes */
#include <celadon/celadon.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { QUEUES = 20, MESSAGES = 100, LARGE_BYTES = 17000000 };

typedef struct probe {
        cel_transport *bus;
        char *large; /* LARGE_BYTES of text */
        int outcomes[64];
} probe;

typedef struct job {
        probe *probe;
        int number;
} job;

static int count(cel_ctx *ctx, probe *p, int r)
{
        const cel_refusal *refusal = cel_refusal_of(ctx);

        p->outcomes[-r]++;
        if (r < 0 && p->outcomes[-r] == 1)
                printf("%s; refusal of %d\n", cel_ctx_error_text(ctx, r), refusal ? (int)refusal->what : -1);
        return 0;
}

/* Do `fn` for each number below `n`, at the same time, and tell the outcomes. */
static int do_all(cel_ctx *ctx, probe *p, cel_task_fn fn, int n)
{
        job jobs[MESSAGES];
        cel_scope *scope;
        int r = cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &scope);

        if (r < 0)
                return r;
        for (int i = 0; i < n; i++) {
                jobs[i] = (job){p, i};
                cel_spawn(ctx, scope, "job", fn, &jobs[i], NULL);
        }
        r = cel_scope_close(ctx, scope);
        for (int i = 0; i < 64; i++)
                if (p->outcomes[i])
                        printf("%s=%d ", cel_error_name(-i), p->outcomes[i]);
        puts("");
        return r;
}

static int declare_one(cel_ctx *ctx, void *arg)
{
        job *j = arg;
        char name[16];

        snprintf(name, sizeof(name), "q%d", j->number);
        return count(ctx, j->probe,
                     cel_transport_declare_queue(ctx, j->probe->bus,
                                                 &(cel_queue){.name = name, .durable = j->number % 4 != 0}));
}

static int declare(cel_ctx *ctx, probe *p)
{
        return do_all(ctx, p, declare_one, QUEUES);
}

static int publish_one(cel_ctx *ctx, void *arg)
{
        job *j = arg;
        cel_message message = {.routing_key = "q",
                               .delivery_mode = 2,
                               .body = j->probe->large,
                               .body_bytes = j->number == MESSAGES / 2 ? LARGE_BYTES : 10};

        return count(ctx, j->probe, cel_publish(ctx, j->probe->bus, &message, CEL_PUBLISH_MANDATORY));
}

static int large(cel_ctx *ctx, probe *p)
{
        return do_all(ctx, p, publish_one, MESSAGES);
}

static int answer_at_length(cel_ctx *ctx, cel_request *request)
{
        char *text = malloc(LARGE_BYTES);

        (void)ctx;
        memset(text, 'x', LARGE_BYTES);
        json_t *result = json_stringn(text, LARGE_BYTES);
        free(text);
        return cel_request_reply(request, result);
}

static int reply(cel_ctx *ctx, probe *p)
{
        static const cel_method methods[] = {{.name = "answer", .fn = answer_at_length}, {0}};
        const cel_target target = {.topic = "t", .server = "s"};
        cel_auto(cel_rpc_server) *server = NULL;
        cel_auto(cel_rpc_client) *client = NULL;
        int r = cel_rpc_server_open(ctx, p->bus, &target, methods, &server);

        if (r >= 0)
                r = cel_rpc_client_new(ctx, p->bus, &target, NULL, &client);
        if (r >= 0)
                r = cel_rpc_call(ctx, client, NULL, "answer", NULL, NULL);
        printf("%s %s\n", cel_error_name(r), cel_ctx_error_text(ctx, r));
        return server ? cel_rpc_server_drain(ctx, server) : r;
}

static int held(cel_ctx *ctx, probe *p)
{
        enum { HELD_MS = 6000 };
        cel_queue queue = {.name = "q", .passive = true};
        cel_consumer *consumer;
        cel_delivery *delivery;
        int r = cel_consumer_open(ctx, p->bus, &(cel_consumer_options){.queue = &queue, .prefetch = 1},
                                  &consumer);

        /* The second acknowledgement can coincide with another timeout, and then "a" comes once more. */
        for (int i = 0, is_last = false; i < 10 && !is_last && r >= 0; i++) {
                r = cel_consumer_receive(ctx, consumer, &delivery);
                if (r < 0)
                        break;
                const cel_message *message = cel_delivery_message(delivery);
                printf("%.*s ", (int)message->body_bytes, (const char *)message->body);
                is_last = *(const char *)message->body == 'b';
                if (i == 0)
                        cel_sleep_ms(ctx, HELD_MS);
                puts(cel_error_name(cel_delivery_settle(delivery, CEL_SETTLE_ACK)));
        }
        return r < 0 ? r : cel_consumer_close(ctx, consumer);
}

static int inspect(cel_ctx *ctx, probe *p)
{
        cel_queue_state state;

        puts(cel_error_name(cel_transport_inspect_queue(ctx, p->bus, "q", &state)));
        return 0;
}

static const struct {
        const char *name;
        int (*run)(cel_ctx *ctx, probe *p);
} verbs[] = {{"declare", declare}, {"large", large}, {"reply", reply}, {"held", held}, {"inspect", inspect}};

static int run(cel_ctx *ctx, void *arg)
{
        char **argv = arg;
        probe p = {.large = calloc(1, LARGE_BYTES)};
        CEL_WITHIN_MS(ctx, 60000);
        int r = cel_transport_open(ctx, argv[2], &p.bus);

        for (size_t i = 0; i < sizeof(verbs) / sizeof(verbs[0]) && r >= 0; i++)
                if (strcmp(verbs[i].name, argv[1]) == 0)
                        r = verbs[i].run(ctx, &p);
        if (p.bus)
                cel_transport_close(ctx, p.bus);
        free(p.large);
        return r;
}

int main(int argc, char **argv)
{
        return argc == 3 ? cel_main(run, argv) : 64;
}
