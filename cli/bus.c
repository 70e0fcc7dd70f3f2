/* SPDX-License-Identifier: Apache-2.0
 *
 * celadon bus: a look into a bus in a file, and its upkeep. */
#include <celadon/bus.h>

#include "cli/cli.h"

#include "bridge/inspect/sample.h"
#include <celadon/celadon.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { BODY_BYTES_MAX = 64 * 1024 * 1024, BEGINNING_BYTES = 80 };

typedef struct job {
        const char *url, *queue, *exchange, *body_path;
        char *body; /* owned */
        size_t body_bytes;
        long count, after;
        int64_t timeout_ms;
        bool json, lines;
        const cli_verb *verb;
} job;

/* --- Looking ---------------------------------------------------------------------------------- */

static int list(cel_ctx *ctx, job *j)
{
        cel_auto_free cel_bus_queue *queues = NULL;
        cli_table table = {0};
        size_t n;
        int r = cel_bus_list(ctx, j->url, &queues, &n);

        if (r < 0)
                return r;
        for (size_t i = 0; i < n && j->json; i++)
                cli_print_json(stdout, json_pack("{s:s, s:I, s:I, s:I}", "name", queues[i].name, "ready",
                                                 (json_int_t)queues[i].ready, "unsettled",
                                                 (json_int_t)queues[i].unsettled, "consumers",
                                                 (json_int_t)queues[i].consumers));
        if (j->json)
                return 0;
        cli_table_add_heads(&table, "QUEUE >READY >UNSETTLED >CONSUMERS");
        for (size_t i = 0; i < n; i++) {
                cli_table_add(&table, "%s", queues[i].name);
                cli_table_add(&table, "%" PRIu64, queues[i].ready);
                cli_table_add(&table, "%" PRIu64, queues[i].unsettled);
                cli_table_add(&table, "%" PRIu64, queues[i].consumers);
        }
        cli_table_print(&table, stdout);
        return 0;
}

/* Add the beginning of a body, on one line. */
static void add_beginning(cli_table *table, const cel_message *message)
{
        char text[BEGINNING_BYTES] = "";
        const char *body = message->body;
        size_t n = message->body_bytes < BEGINNING_BYTES ? message->body_bytes : BEGINNING_BYTES;

        for (size_t i = 0; i < n; i++)
                text[i] = (unsigned char)body[i] < ' ' || body[i] == 0x7f ? ' ' : body[i];
        while (n > 0 && n < message->body_bytes &&
               (body[n] & 0xc0) == 0x80) /* in the middle of a character */
                n--;
        cli_table_add(table, "%.*s%s", (int)n, text, n < message->body_bytes ? "…" : "");
}

/* With an `id` it is only looked at, and no token of its caller is shown. Without one it is off its queue, so all of it is there. */
static int print_json(const cel_message *message, uint64_t id)
{
        cel_auto_free char *shown = NULL;
        cel_message copy = *message;
        json_t *json;
        int r = id > 0 ? bridge_sample_hide_tokens(&copy, &shown) : 0;

        if (r >= 0)
                r = bridge_sample_write(&copy, NULL, &json);
        if (r < 0)
                return r;
        if (id > 0)
                json_object_set_new(json, "id", json_integer((json_int_t)id));
        cli_print_json(stdout, json);
        return 0;
}

static void print_messages(const cel_bus_message *messages, size_t n)
{
        cli_table table = {0};

        cli_table_add_heads(&table, ">ID STATE >BYTES BODY");
        for (size_t i = 0; i < n; i++) {
                cel_auto_free char *shown = NULL;
                cel_message message = messages[i].message;

                if (bridge_sample_hide_tokens(&message, &shown) < 0)
                        message.body_bytes = 0;
                cli_table_add(&table, "%" PRIu64, messages[i].id);
                cli_table_add(&table, "%s", messages[i].is_unsettled ? "unsettled" : "ready");
                cli_table_add(&table, "%zu", messages[i].message.body_bytes);
                add_beginning(&table, &message);
        }
        cli_table_print(&table, stdout);
}

static int show(cel_ctx *ctx, job *j)
{
        cel_bus_message *messages;
        size_t n;
        int r = cel_bus_peek(ctx, j->url, j->queue, (uint64_t)j->after, (size_t)j->count, &messages, &n);

        if (r < 0)
                return r;
        if (!j->json)
                print_messages(messages, n);
        for (size_t i = 0; i < n && j->json && r >= 0; i++)
                r = print_json(&messages[i].message, messages[i].id);
        cel_bus_messages_free(messages, n);
        return r;
}

/* --- Messages, on any bus --------------------------------------------------------------------- */

static int publish_one(cel_ctx *ctx, const job *j, cel_transport *bus, cel_message message)
{
        message.exchange = j->exchange;
        message.routing_key = j->queue;
        message.delivery_mode = 2;
        int r = cel_publish(ctx, bus, &message, CEL_PUBLISH_MANDATORY);
        if (r != CEL_EUNROUTABLE || j->exchange)
                return r;
        r = cel_transport_declare_queue(ctx, bus, &(cel_queue){.name = j->queue, .durable = true});
        return r < 0 ? r : cel_publish(ctx, bus, &message, CEL_PUBLISH_MANDATORY);
}

/* Each line is a message, as `get --json` prints it. */
static int publish_lines(cel_ctx *ctx, const job *j, cel_transport *bus)
{
        const char *line = j->body, *end = j->body + j->body_bytes;
        unsigned number = 1;
        int r = 0;

        for (; line < end && r >= 0; number++) {
                const char *newline = memchr(line, '\n', (size_t)(end - line));
                size_t n = (size_t)((newline ? newline : end) - line);
                char why[BRIDGE_SAMPLE_WHY_BYTES];
                bridge_sample sample;

                r = bridge_sample_init(&sample, line, n, why);
                if (r < 0)
                        return cel_fail(ctx, r, "line %u: %s", number,
                                        r == CEL_EINVAL ? why : cel_error_text(r));
                r = publish_one(ctx, j, bus, sample.message);
                bridge_sample_fini(&sample);
                line += n + 1;
        }
        return r;
}

static int publish(cel_ctx *ctx, job *j)
{
        cel_auto(cel_transport) *bus = NULL;
        CEL_WITHIN_MS(ctx, j->timeout_ms);
        int r = cel_transport_open(ctx, j->url, &bus);

        if (r >= 0)
                r = cli_connect(ctx, bus);
        if (r >= 0)
                r = j->lines ? publish_lines(ctx, j, bus)
                             : publish_one(ctx, j, bus,
                                           (cel_message){.body = j->body, .body_bytes = j->body_bytes});
        if (r >= 0 && j->json)
                cli_print_json(stdout, json_pack("{s:b}", "sent", 1));
        return r;
}

/* As it is; it ends its line if it does not do so itself. */
static void print_body(const cel_message *message)
{
        const char *body = message->body;

        fwrite(body, 1, message->body_bytes, stdout);
        if (message->body_bytes == 0 || body[message->body_bytes - 1] != '\n')
                putchar('\n');
}

/* Each is printed before it is settled. */
static int take_messages(cel_ctx *ctx, job *j, cel_consumer *consumer)
{
        for (long i = 0; i < j->count; i++) {
                cel_delivery *delivery;
                CEL_WITHIN_MS(ctx, j->timeout_ms); /* however long all of them take together */
                int r = cel_consumer_receive(ctx, consumer, &delivery);

                if (r == CEL_ETIMEDOUT && i > 0)
                        return 0;
                if (r < 0)
                        return r == CEL_ETIMEDOUT
                                       ? cel_fail(ctx, CEL_ENOTFOUND, "queue \"%s\" is empty", j->queue)
                                       : r;
                const cel_message *message = cel_delivery_message(delivery);
                if (!message) {
                        cel_delivery_settle(delivery, CEL_SETTLE_REQUEUE);
                        return cel_fail(ctx, CEL_EDECODE, "the next message of queue \"%s\" cannot be read",
                                        j->queue);
                }
                if (j->json)
                        r = print_json(message, 0);
                else
                        print_body(message);
                bool printed = r >= 0 && fflush(stdout) == 0;
                r = cel_delivery_settle(delivery, printed ? CEL_SETTLE_ACK : CEL_SETTLE_REQUEUE);
                if (r < 0 || !printed)
                        return r;
        }
        return 0;
}

static int get(cel_ctx *ctx, job *j)
{
        const cel_queue queue = {.name = j->queue, .passive = true};
        cel_auto(cel_transport) *bus = NULL;
        cel_bus_message *first = NULL;
        cel_consumer *consumer;
        size_t n = 0;
        int r = 0;

        if (strncmp(j->url, "bus:", 4) == 0) /* to open one that is not there would make it */
                r = cel_bus_peek(ctx, j->url, j->queue, 0, 1, &first, &n);
        cel_bus_messages_free(first, n);
        if (r >= 0)
                r = cel_transport_open(ctx, j->url, &bus);
        if (r >= 0)
                r = cli_connect(ctx, bus);
        if (r >= 0)
                r = cel_consumer_open(ctx, bus, &(cel_consumer_options){.queue = &queue, .prefetch = 1},
                                      &consumer);
        if (r < 0)
                return r;
        r = take_messages(ctx, j, consumer);
        int closed = cel_consumer_close(ctx, consumer);
        return r < 0 ? r : closed;
}

/* --- Upkeep ----------------------------------------------------------------------------------- */

static int purge(cel_ctx *ctx, job *j)
{
        uint64_t n;
        int r = cel_bus_purge(ctx, j->url, j->queue, &n);

        if (r >= 0 && j->json)
                cli_print_json(stdout, json_pack("{s:I}", "purged", (json_int_t)n));
        else if (r >= 0)
                printf("%" PRIu64 " messages are gone\n", n);
        return r;
}

static int delete_queue(cel_ctx *ctx, job *j)
{
        int r = cel_bus_delete(ctx, j->url, j->queue);

        if (r >= 0 && j->json)
                cli_print_json(stdout, json_pack("{s:s}", "deleted", j->queue));
        return r;
}

static int check_file(cel_ctx *ctx, job *j)
{
        int r = cel_bus_check(ctx, j->url);

        if (r >= 0 && j->json)
                cli_print_json(stdout, json_pack("{s:b}", "sound", 1));
        return r;
}

static int vacuum(cel_ctx *ctx, job *j)
{
        uint64_t before, after;
        int r = cel_bus_vacuum(ctx, j->url, &before, &after);

        if (r >= 0 && j->json)
                cli_print_json(stdout, json_pack("{s:I, s:I}", "bytes_before", (json_int_t)before,
                                                 "bytes_after", (json_int_t)after));
        else if (r >= 0)
                printf("%" PRIu64 " bytes, before %" PRIu64 "\n", after, before);
        return r;
}

/* --- Verbs ------------------------------------------------------------------------------------ */

static int run_verb(const cli_verb *verb, int argc, char **argv);

#define ENDS                                                                     \
        {                                                                        \
                .remote = "there is no such bus or queue", .timeout = CLI_USUAL, \
                .transport = "the file cannot be used"                           \
        }

static const cli_value flags[] = {{CLI_FLAG_URL(job, url)}, {CLI_FLAG_JSON(job, json)}, {0}};
static const cli_value queue_argument[] = {
        {"QUEUE", CLI_TEXT(job, queue), .required = true, .help = "its name"}, {0}};

static const cli_verb bus_ls = {
        .name = "bus ls",
        .summary = "list the queues",
        .about = "List the queues of a bus in a file, with how many messages wait, how many a consumer has, "
                 "and consumers.",
        .flags = flags,
        .ends = ENDS,
        .examples = (const cli_example[]){{"that of $CELADON_URL, or else your own", "celadon bus ls"}, {0}},
        .run = run_verb,
};

static const cli_verb bus_show = {
        .name = "bus show",
        .summary = "show the messages of a queue, and leave them there",
        .about = "Show the messages of a queue in their order, and leave them there. With --json, each line "
                 "is a message that `celadon bridge send` and explain take.",
        .arguments = queue_argument,
        .flags = (const cli_value[]){{CLI_FLAG_URL(job, url)},
                                     {"after", 0, "ID", CLI_NUMBER(job, after, 0, LONG_MAX), .fallback = "0",
                                      .help = "only those behind this one"},
                                     {"count", 'n', "N", CLI_NUMBER(job, count, 1, 10000), .fallback = "20",
                                      .help = "how many at most"},
                                     {CLI_FLAG_JSON(job, json)},
                                     {0}},
        .ends = ENDS,
        .examples = (const cli_example[]){{"the first that waits", "celadon bus show work --count 1"}, {0}},
        .run = run_verb,
};

static const cli_verb bus_publish = {
        .name = "bus publish",
        .summary = "publish a message",
        .about = "Publish a message, on any bus, and wait until a queue has it. A queue that is not there is "
                 "made, to last.",
        .arguments = (const cli_value[]){{"KEY", CLI_TEXT(job, queue), .required = true,
                                          .help = "the queue; with --exchange, the routing key"},
                                         {"FILE", CLI_FILE(job, body_path), .required = true,
                                          .help = "the message's body; - is standard input"},
                                         {0}},
        .flags = (const cli_value[]){{CLI_FLAG_URL(job, url)},
                                     {"exchange", 'x', "NAME", CLI_TEXT(job, exchange),
                                      .help = "through this one"},
                                     {"lines", 'l', NULL, CLI_SWITCH(job, lines),
                                      .help = "each line of FILE is a message, as `get --json` prints it"},
                                     {CLI_FLAG_TIMEOUT(job, timeout_ms)},
                                     {CLI_FLAG_JSON(job, json)},
                                     {0}},
        .ends = {.remote = "no queue takes it", .timeout = CLI_USUAL, .transport = CLI_USUAL},
        .examples =
                (const cli_example[]){
                        {"a line of text", "echo hello | celadon bus publish work -"},
                        {"messages from another queue, with all that they have",
                         "celadon bus get failed --count 10 --json | celadon bus publish work - --lines"},
                        {0}},
        .run = run_verb,
};

static const cli_verb bus_get = {
        .name = "bus get",
        .summary = "take messages off a queue and print them",
        .about = "Take messages off a queue, of any bus, and print them: the body as it is, or with --json "
                 "all of it. What was printed is gone from the queue.",
        .arguments = queue_argument,
        .flags = (const cli_value[]){{CLI_FLAG_URL(job, url)},
                                     {"count", 'n', "N", CLI_NUMBER(job, count, 1, LONG_MAX), .fallback = "1",
                                      .help = "how many at most"},
                                     {"timeout", 'T', "TIME", CLI_TIME(job, timeout_ms), .fallback = "1s",
                                      .help = "how long to wait for each"},
                                     {CLI_FLAG_JSON(job, json)},
                                     {0}},
        .ends = {.remote = "there is no message, or no such queue", .transport = CLI_USUAL},
        .examples = (const cli_example[]){{"the next one", "celadon bus get work"}, {0}},
        .run = run_verb,
};

static const cli_verb bus_purge = {
        .name = "bus purge",
        .summary = "drop all messages of a queue",
        .about = "Drop all messages of a queue but those that a consumer has.",
        .arguments = queue_argument,
        .flags = flags,
        .ends = ENDS,
        .examples = (const cli_example[]){{"begin anew", "celadon bus purge work"}, {0}},
        .run = run_verb,
};

static const cli_verb bus_delete = {
        .name = "bus delete",
        .summary = "delete a queue with all that is in it",
        .about = "Delete a queue with all that is in it. Whoever consumes it gets nothing any more.",
        .arguments = queue_argument,
        .flags = flags,
        .ends = ENDS,
        .examples = (const cli_example[]){{"one that nobody needs any more", "celadon bus delete work"}, {0}},
        .run = run_verb,
};

static const cli_verb bus_check = {
        .name = "bus check",
        .summary = "see that the file is sound",
        .about = "Read the whole file and see that it is sound; others may be using it.",
        .flags = flags,
        .ends = {.remote = "it is damaged, no bus, or not there",
                 .timeout = CLI_USUAL,
                 .transport = "the file cannot be used"},
        .examples = (const cli_example[]){{"after the disk had trouble", "celadon bus check"}, {0}},
        .run = run_verb,
};

static const cli_verb bus_vacuum = {
        .name = "bus vacuum",
        .summary = "give back to the disk what deleted messages have left",
        .about = "Give back to the disk what deleted messages have left. The file is written anew, and "
                 "nobody else can use it meanwhile.",
        .flags = flags,
        .ends = ENDS,
        .examples = (const cli_example[]){{"after a great backlog", "celadon bus vacuum"}, {0}},
        .run = run_verb,
};

const cli_verb cli_bus = {
        .name = "bus",
        .summary = "look into a bus in a file, and keep it up",
        .about = "Look into a bus in a file (bus:///path/to/file.db), and keep it up. publish and get work "
                 "on any bus.",
        .verbs = (const cli_verb *const[]){&bus_check, &bus_delete, &bus_get, &bus_ls, &bus_publish,
                                           &bus_purge, &bus_show, &bus_vacuum, NULL},
};

/* --- Running ---------------------------------------------------------------------------------- */

static const struct {
        const cli_verb *verb;
        int (*act)(cel_ctx *ctx, job *j);
} acts[] = {{&bus_check, check_file}, {&bus_delete, delete_queue}, {&bus_get, get},   {&bus_ls, list},
            {&bus_publish, publish},  {&bus_purge, purge},         {&bus_show, show}, {&bus_vacuum, vacuum}};

static int act(cel_ctx *ctx, void *arg)
{
        job *j = arg;
        int r = 0;

        for (size_t i = 0; i < sizeof(acts) / sizeof(acts[0]); i++)
                if (acts[i].verb == j->verb)
                        r = acts[i].act(ctx, j);
        if (r < 0)
                cli_say_error(ctx, j->verb, r);
        return r == CEL_EDECODE ? CLI_REMOTE : cli_status_of(r);
}

static int run_verb(const cli_verb *verb, int argc, char **argv)
{
        job j = {.verb = verb};
        int status = cli_read_arguments(verb, argc, argv, &j);

        if (status >= 0)
                return status;
        if (verb != &bus_get && verb != &bus_publish && strncmp(j.url, "rabbit", 6) == 0)
                return cli_refuse(verb,
                                  "this is for a bus in a file, and the URL is RabbitMQ's: `rabbitmqctl "
                                  "list_queues` lists its queues, `celadon doctor` judges them");
        if (j.body_path && !cli_read_file(verb, j.body_path, BODY_BYTES_MAX, &j.body, &j.body_bytes))
                return CLI_USAGE;
        status = cli_main(CLI_STACK_USUAL, act, &j);
        free(j.body);
        return status;
}
