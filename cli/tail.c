/* SPDX-License-Identifier: Apache-2.0
 *
 * celadon bridge tail: a copy of what routes get. */
#include "bridge/inspect/time_limit.h"
#include "cli/cli.h"

#include "bridge/inspect/brokers.h"
#include "bridge/inspect/sample.h"
#include "bridge/inspect/tap.h"
#include <celadon/celadon.h>

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
        READY_MS_MAX = 30 * 1000,
        OTHERS_MS_MAX = 5 * 1000, /* for one broker of several */
};

typedef struct job job;

/* A route that is listened beside of. */
typedef struct tap {
        job *job;         /* borrowed */
        const char *name; /* borrowed; of the route */
        cel_notification_listener *listener;
} tap;

struct job {
        const char *path, *route_name;
        bridge_config *config; /* owned */
        tap *taps;             /* owned; one for each route at each of its brokers */
        size_t taps_n;
        cel_transport **buses; /* owned, and each of buses_n; one for each broker */
        size_t buses_n;
        bool json;
        long count; /* still to come; 0: any number */
        cel_future *enough;
};

/* Print the body as it is, if that is text; else as it is in JSON. */
static void print_line(const char *route, const cel_message *message, const json_t *json)
{
        const char *body = json_string_value(json_object_get(json, "body"));

        printf("%s%s%s %s \"%s\" %s\n", cli_style(stdout, CLI_BOLD), route, cli_style(stdout, CLI_PLAIN),
               message->exchange ? message->exchange : "", message->routing_key ? message->routing_key : "",
               body ? body : json_string_value(json_object_get(json, "body_base64")));
}

static int print(cel_ctx *ctx, const cel_notification *notification, void *arg)
{
        tap *t = arg;
        json_t *json;
        cel_message message = *notification->raw;
        cel_auto_free char *shown = NULL;

        (void)ctx;
        if (cel_future_done(t->job->enough))
                return CEL_REQUEUE;
        message.queue = NULL; /* which is ours, and says nothing */
        int r = bridge_sample_hide_tokens(&message, &shown);
        if (r >= 0)
                r = bridge_sample_write(&message, t->name, &json);
        if (r < 0)
                return r;
        if (t->job->json)
                cli_put_json(stdout, json, JSON_COMPACT);
        else
                print_line(t->name, &message, json);
        json_decref(json);
        if (!cli_flush_stdout() || (t->job->count > 0 && --t->job->count == 0))
                cel_future_complete(t->job->enough, 0, NULL);
        return CEL_HANDLED;
}

/* At one broker. Routes of which there is no copy are named, and left out. */
static int open_taps(cel_ctx *ctx, job *j, const bridge_part *part)
{
        const bridge_config *config = &part->config;
        int64_t limit_ms = part->broker ? OTHERS_MS_MAX : READY_MS_MAX;
        CEL_WITHIN_MS(ctx, limit_ms);
        cel_transport *bus;
        int r = config->routes_n > 0 ? cel_transport_open(ctx, config->transport, &bus) : 0;

        if (r < 0 || config->routes_n == 0)
                return r;
        j->buses[j->buses_n++] = bus;
        r = cel_transport_ready(ctx, bus);
        for (size_t i = 0; i < config->routes_n && r >= 0; i++) {
                const bridge_route_config *route = config->routes[i];
                tap *t = &j->taps[j->taps_n];

                if (j->route_name && strcmp(route->name, j->route_name) != 0)
                        continue;
                *t = (tap){.job = j, .name = route->name};
                r = bridge_tap_open(ctx, bus, route, print, t, &t->listener);
                if (r >= 0)
                        j->taps_n++;
                if (r != CEL_ENOSUPPORT)
                        continue;
                cli_say_error(ctx, &cli_bridge_tail, r);
                r = 0;
        }
        return bridge_name_time_limit(ctx, r, limit_ms, NULL);
}

/* Go from broker to broker; one that is away is named, and left out. */
static int open_all(cel_ctx *ctx, job *j)
{
        bridge_part part;
        int failed = 0, r;

        for (size_t i = 0; (r = bridge_part_init(&part, j->config, i)) > 0; i++) {
                r = open_taps(ctx, j, &part);
                bridge_part_fini(&part);
                if (r == CEL_ECANCELED)
                        return r;
                if (r < 0) {
                        cli_say_error(ctx, &cli_bridge_tail, r);
                        failed = r;
                }
        }
        return j->taps_n > 0 ? 0 : failed < 0 ? failed : r;
}

static int tap_until_enough(cel_ctx *ctx, void *arg)
{
        job *j = arg;

        cel_log_set_level(CEL_LOG_WARN);
        int r = open_all(ctx, j);
        if (j->taps_n > 0) {
                fputs("listening\n", stderr);
                cli_wait_for_end(ctx, j->enough);
        }
        for (size_t i = 0; i < j->taps_n; i++)
                cel_notification_listener_close(ctx, j->taps[i].listener);
        for (size_t i = 0; i < j->buses_n; i++)
                cel_transport_close(ctx, j->buses[i]);
        return r < 0 ? CLI_TRANSPORT : j->taps_n == 0 ? CLI_REMOTE : EXIT_SUCCESS;
}

static const cli_value arguments[] = {{CLI_ARGUMENT_CONFIG(job, path), .required = true}, {0}};

static const cli_value flags[] = {
        {CLI_FLAG_ROUTE(job, route_name, "only the messages of this route")},
        {CLI_FLAG_COUNT(job, count)},
        {CLI_FLAG_JSON(job, json)},
        {0},
};

static int tail(const cli_verb *verb, int argc, char **argv)
{
        job j = {0};
        int status = cli_read_arguments(verb, argc, argv, &j);

        if (status >= 0)
                return status;
        if (bridge_config_load(j.path, cli_print_config_error, NULL, &j.config) < 0)
                return CLI_CONFIG;
        j.json |= !isatty(STDOUT_FILENO);
        size_t n = 0;
        for (size_t i = 0; i < j.config->routes_n; i++)
                n += j.config->routes[i]->from.transport->brokers_n;
        j.taps = calloc(n, sizeof(*j.taps));
        j.buses = calloc(n, sizeof(*j.buses));
        if (!cli_has_route(verb, j.path, j.config, j.route_name))
                status = CLI_USAGE;
        else if (j.taps && j.buses && cel_future_new(&j.enough) >= 0)
                status = cli_main(CLI_STACK_USUAL, tap_until_enough, &j);
        else
                status = CLI_TRANSPORT;
        cel_future_unref(j.enough);
        free(j.taps);
        free(j.buses);
        bridge_config_free(j.config);
        return status;
}

const cli_verb cli_bridge_tail = {
        .name = "bridge tail",
        .summary = "print a copy of each message that the routes receive",
        .about =
                "Print a copy of each message that is sent to the routes from now on, until ^C. The routes "
                "lose nothing: the copies arrive in a temporary queue. The command prints \"listening\" on standard error when it is ready. With --json or without a terminal, each line is a message that explain and send accept.\n\n"
                "The command cannot copy the messages of a route that consumes an existing queue (from: {queue: …}).",
        .arguments = arguments,
        .flags = flags,
        .ends = {.remote = "the routes' messages cannot be copied",
                 .transport = CLI_USUAL,
                 .config = CLI_USUAL},
        .examples = (const cli_example[]){{"save the next message for explain",
                                           "celadon bridge tail bridge.yaml --count 1 > event.json"},
                                          {0}},
        .run = tail,
};
