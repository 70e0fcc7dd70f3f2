/* SPDX-License-Identifier: Apache-2.0
 *
 * celadon call and celadon cast: one request, from the command line. */
#include "cli/cli.h"

#include <celadon/celadon.h>

typedef struct job {
        bool is_call, json;
        const char *url, *method;
        cel_target target;
        cel_rpc_options options;
        bool fanout;
        json_t *args, *context; /* owned */
} job;

static void print_error(const cel_ctx *ctx, const job *j, int r)
{
        const cel_remote_error *remote = r == CEL_EREMOTE ? cel_remote_error_of(ctx) : NULL;

        if (!remote) {
                cli_say_error(ctx, j->is_call ? &cli_call : &cli_cast, r);
                return;
        }
        if (j->json)
                cli_print_json(stdout, json_pack("{s:{s:s, s:s, s:s, s:O*}}", "error", "module",
                                                 remote->module, "class", remote->class_name, "message",
                                                 remote->message, "traceback", remote->traceback));
        for (size_t i = 0; i < json_array_size(remote->traceback) && !j->json; i++)
                if (json_is_string(json_array_get(remote->traceback, i)))
                        fputs(json_string_value(json_array_get(remote->traceback, i)), stderr);
        cli_say(&cli_call, "%s%s%s: %s", remote->module, *remote->module ? "." : "", remote->class_name,
                remote->message);
}

/* People are told that no server listens: it may be about to start, or its topic may be misspelled. Programs get the error in the end. */
static void tell_that_it_waits(const cel_target *target)
{
        if (!cli_is_terminal(stderr))
                return;
        cli_say(&cli_call, "no RPC server consumes topic \"%s\"%s%s%s yet; waiting", target->topic,
                target->server ? " as server \"" : "", target->server ? target->server : "",
                target->server ? "\"" : "");
        if (!target->exchange)
                cli_say(&cli_call, "using the default exchange \"openstack\"; --exchange selects another");
}

static int call_or_cast(cel_ctx *ctx, void *arg)
{
        const cel_rpc_options at_once = {.mandatory = CEL_YES};
        job *j = arg;
        cel_auto(cel_transport) *bus = NULL;
        cel_auto(cel_rpc_client) *client = NULL;
        json_t *result = NULL;
        CEL_WITHIN_MS(ctx, j->options.timeout_ms);

        int r = cel_transport_open(ctx, j->url, &bus);
        if (r >= 0)
                r = cel_rpc_client_new(ctx, bus, &j->target, &j->options, &client);
        if (r >= 0)
                r = cli_connect(ctx, bus, j->options.timeout_ms);
        if (r >= 0 && j->is_call)
                r = cel_rpc_call(ctx, client, &at_once, j->method, json_incref(j->args), &result);
        else if (r >= 0)
                r = cel_rpc_cast(ctx, client, NULL, j->method, CEL_TAKE(j->args));
        if (r == CEL_EUNROUTABLE && j->is_call) {
                tell_that_it_waits(&j->target);
                r = cel_rpc_call(ctx, client, NULL, j->method, json_incref(j->args), &result);
        }
        if (r < 0)
                print_error(ctx, j, cli_name_timeout(ctx, r, j->options.timeout_ms));
        else if (j->json)
                cli_print_json(stdout, j->is_call ? json_pack("{s:O}", "result", result)
                                                  : json_pack("{s:b}", "sent", 1));
        else if (j->is_call)
                cli_put_json(stdout, result, JSON_INDENT(2));
        json_decref(result);
        cel_rpc_client_free(CEL_TAKE(client));
        if (bus)
                cel_transport_close(ctx, CEL_TAKE(bus));
        return cli_status_of(r);
}

/* --- Arguments -------------------------------------------------------------------------------- */

static const cli_value arguments[] = {
        {"METHOD", CLI_TEXT(job, method), .required = true, .help = "the name of the method"},
        {"ARGS", CLI_JSON(job, args), .help = "the method's arguments, a JSON object; " CLI_JSON_SOURCES},
        {0},
};

#define FLAGS_OF_BOTH                                                                                \
        {CLI_FLAG_URL(job, url)}, {CLI_FLAG_EXCHANGE(job, target.exchange)},                         \
                {CLI_FLAG_TOPIC(job, target.topic), .required = true, .help = "the servers' topic"}, \
                {"server", 's', "NAME", CLI_TEXT(job, target.server),                                \
                 .help = "one server of the topic; the default is any server"},                      \
                {"namespace", 0, "NAME", CLI_TEXT(job, target.name_space),                           \
                 .help = "the method's namespace"},                                                  \
                {"rpc-version", 0, "N.N", CLI_TEXT(job, target.version),                             \
                 .help = "the RPC version that the server must support"},                            \
                {CLI_FLAG_CONTEXT(job, context)}, {CLI_FLAG_TIMEOUT(job, options.timeout_ms)},       \
        {                                                                                            \
                CLI_FLAG_JSON(job, json)                                                             \
        }

static const cli_value call_flags[] = {FLAGS_OF_BOTH, {0}};

static const cli_value cast_flags[] = {
        FLAGS_OF_BOTH,
        {"fanout", 'f', NULL, CLI_SWITCH(job, fanout), .help = "send the cast to all servers of the topic"},
        {0},
};

static const char *check_request_flags(const void *arg)
{
        const job *j = arg;

        if (j->args && !json_is_object(j->args))
                return "ARGS must be a JSON object, such as {\"id\": 1}";
        if (j->context && !json_is_object(j->context))
                return cli_context_takes;
        return j->fanout && j->target.server ? "specify --server or --fanout, not both" : NULL;
}

static int request(const cli_verb *verb, int argc, char **argv)
{
        job j = {.is_call = verb == &cli_call};
        int status = cli_read_arguments(verb, argc, argv, &j);

        if (status < 0) {
                j.options.context = j.context;
                j.options.fanout = j.fanout ? CEL_YES : CEL_UNDECIDED;
                j.options.mandatory = j.is_call ? CEL_UNDECIDED : CEL_YES; /* what nobody gets is not sent */
                status = cli_main(CLI_STACK_USUAL, call_or_cast, &j);
        }
        json_decref(j.args);
        json_decref(j.context);
        return status;
}

const cli_verb cli_call = {
        .name = "call",
        .summary = "call a method and print its result",
        .about =
                "Call a method of an RPC server, as oslo.messaging does, and print its result as JSON. An error goes to standard error. With --json, the result is {\"result\": …} and a "
                "failure {\"error\": …}.",
        .arguments = arguments,
        .flags = call_flags,
        .ends = {.remote = "the method failed", .timeout = "no reply in time", .transport = CLI_USUAL},
        .examples = (const cli_example[]){{"any server of a topic",
                                           "celadon call --topic echo echo '{\"msg\": \"hello\"}'"},
                                          {"one server, with a short timeout",
                                           "celadon call --topic echo --server s1 --timeout 5s version"},
                                          {0}},
        .check = check_request_flags,
        .run = request,
};

const cli_verb cli_cast = {
        .name = "cast",
        .summary = "call a method without waiting for a result",
        .about =
                "Send a cast to one RPC server, or to all servers of a topic, and wait for the publisher confirm.",
        .arguments = arguments,
        .flags = cast_flags,
        .ends = {.remote = "no RPC server consumes the topic",
                 .timeout = "no publisher confirm in time",
                 .transport = CLI_USUAL},
        .examples = (const cli_example[]){{"all servers of a topic",
                                           "celadon cast --topic echo --fanout note '{\"text\": \"hello\"}'"},
                                          {0}},
        .check = check_request_flags,
        .run = request,
};
