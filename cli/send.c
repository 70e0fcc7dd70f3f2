/* SPDX-License-Identifier: Apache-2.0
 *
 * celadon bridge send: one message to where a route takes its events from. */
#include "cli/cli.h"

#include "base/uuid.h"
#include "base/wall_clock.h"
#include "bridge/inspect/explain.h"
#include "bridge/inspect/sample.h"
#include "bridge/inspect/tap.h"
#include "bridge/text/json.h"
#include <celadon/celadon.h>

#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { TEXT_BYTES = 256 };

typedef struct job {
        const char *config_path, *message_path;
        const char *route_name, *url, *exchange, *routing_key;
        bridge_config *config;            /* owned */
        char *text;                       /* owned */
        const char *broker;               /* its name; NULL: the first one of the route's */
        const char *broker_url;           /* borrowed */
        const bridge_route_config *route; /* borrowed from `config`; NULL: there is --url */
        bridge_sample sample;
        bridge_address address;
        int64_t timeout_ms;
        bool json, declare;
} job;

/* --- The message ------------------------------------------------------------------------------ */

/* A text that the first of these globs matches. */
static void fill_glob(char *const *globs, const char *fallback, char text[TEXT_BYTES])
{
        const char *glob = globs ? globs[0] : fallback;
        size_t n = 0;

        for (; *glob && n + sizeof("test") < TEXT_BYTES; glob++)
                if (*glob == '*')
                        n += (size_t)sprintf(text + n, "test");
                else
                        text[n++] = *glob == '?' ? 'x' : *glob;
        text[n] = '\0';
}

/* Make a notification that `match` takes, as far as globs say what that is. */
static char *make_notification(const bridge_match_config *match)
{
        char id[CEL__UUID_DASHED_BYTES], timestamp[64], *text;
        char event_type[TEXT_BYTES], publisher_id[TEXT_BYTES], priority[TEXT_BYTES];
        time_t now = (time_t)(cel__wall_clock_ns() / CEL_NS_PER_S);
        struct tm utc;

        cel__uuid_dashed(id);
        gmtime_r(&now, &utc);
        strftime(timestamp, sizeof(timestamp), "%Y-%m-%d %H:%M:%S.000000", &utc);
        fill_glob(match->event_types, "celadon.test", event_type);
        fill_glob(match->publisher_ids, "celadon.bridge.send", publisher_id);
        fill_glob(match->priorities, "INFO", priority);
        json_t *json = json_pack("{s:s, s:s, s:s, s:s, s:s, s:{}}", "message_id", id, "publisher_id",
                                 publisher_id, "event_type", event_type, "priority", priority, "timestamp",
                                 timestamp, "payload");

        text = json_dumps(json, JSON_COMPACT);
        json_decref(json);
        return text;
}

static bool read_message(const cli_verb *verb, job *j)
{
        char why[BRIDGE_SAMPLE_WHY_BYTES];
        size_t n;

        if (!j->message_path) {
                j->text = make_notification(&j->route->match);
                n = j->text ? strlen(j->text) : 0;
        } else if (!cli_read_message(verb, j->message_path, &j->text, &n)) {
                return false;
        }
        int r = j->text ? bridge_sample_init(&j->sample, j->text, n, why) : CEL_ENOMEM;
        if (r < 0)
                cli_say(verb, "%s: %s", j->message_path ? j->message_path : "the message",
                        r == CEL_EINVAL ? why : cel_error_text(r));
        return r >= 0;
}

/* --- Where it goes ---------------------------------------------------------------------------- */

/* Do all routes take their events from the same place? */
static bool have_one_source(const bridge_config *config)
{
        for (size_t i = 1; i < config->routes_n; i++)
                if (config->routes[i]->from.fingerprint != config->routes[0]->from.fingerprint)
                        return false;
        return true;
}

static const bridge_route_config *find_route(const cli_verb *verb, const job *j)
{
        if (!j->route_name && !have_one_source(j->config)) {
                cli_say(verb, "%s has %zu routes: select one with --route", j->config_path,
                        j->config->routes_n);
                return NULL;
        }
        if (!cli_has_route(verb, j->config_path, j->config, j->route_name))
                return NULL;
        for (size_t i = 0; i < j->config->routes_n; i++)
                if (!j->route_name || strcmp(j->config->routes[i]->name, j->route_name) == 0)
                        return j->config->routes[i];
        return NULL;
}

static bool find_broker(const cli_verb *verb, job *j, const bridge_transport_config *transport)
{
        for (size_t i = 0; i < transport->brokers_n && !j->broker_url; i++)
                if (!j->broker || strcmp(transport->brokers[i].name, j->broker) == 0)
                        j->broker_url = transport->brokers[i].url;
        if (!j->broker_url)
                cli_say(verb, "the route has no broker \"%s\"; its first broker is \"%s\"", j->broker,
                        transport->brokers[0].name);
        return j->broker_url != NULL;
}

static bool find_address(const cli_verb *verb, job *j)
{
        const cel_message *message = &j->sample.message;
        char why[512];

        j->broker_url = j->url;
        if (j->url) {
                j->address = (bridge_address){.exchange = j->exchange ? j->exchange : ""};
                snprintf(j->address.routing_key, sizeof(j->address.routing_key), "%s", j->routing_key);
                return true;
        }
        const bridge_route_config *route = j->route;
        if (!find_broker(verb, j, route->from.transport))
                return false;
        cel_auto_free char *priority = bridge_member_text(message->body, message->body_bytes, "priority");
        int r = bridge_address_of(route, j->routing_key ? j->routing_key : message->routing_key, priority,
                                  &j->address, why, sizeof(why));
        if (r < 0)
                cli_say(verb, "route \"%s\": %s (--routing-key)", route->name, why);
        return r >= 0;
}

/* An event that no route matches is taken off its queue all the same, and nothing is to be seen of it. Without --route, all have one source. */
static void tell_if_unwanted(const cli_verb *verb, const job *j)
{
        const bridge_question question = {.route = j->route_name};

        if (j->route && bridge_explain(j->config, &j->sample.message, &question, NULL, NULL) == 0)
                cli_say(verb, "route \"%s\" will not deliver this event; `celadon bridge explain` shows why",
                        j->route->name);
}

/* --- Sending ---------------------------------------------------------------------------------- */

static int publish_message(cel_ctx *ctx, void *arg)
{
        job *j = arg;
        cel_auto(cel_transport) *bus = NULL;
        const cel_queue queue = {.name = j->address.routing_key, .durable = true};
        cel_message message = j->sample.message;
        CEL_WITHIN_MS(ctx, j->timeout_ms);

        message.delivery_mode = 2;
        message.queue = NULL;
        if (!message.content_type)
                message.content_type = "application/json";
        int r = cel_transport_open(ctx, j->broker_url, &bus);
        if (r >= 0)
                r = cli_connect(ctx, bus, j->timeout_ms);
        if (r >= 0 && j->declare && !*j->address.exchange) { /* a queue that is there is used as it is */
                r = cel_transport_inspect_queue(ctx, bus, queue.name, &(cel_queue_state){0});
                if (r == CEL_ENOTFOUND)
                        r = cel_transport_declare_queue(ctx, bus, &queue);
        }
        if (r >= 0)
                r = cel_publish(ctx, bus, &message, CEL_PUBLISH_MANDATORY);
        if (r == CEL_EUNROUTABLE && !*j->address.exchange)
                cli_say(&cli_bridge_send, "queue \"%s\" does not exist; declare it first%s",
                        j->address.routing_key,
                        j->config && !j->config->declares ? "" : ", or add --declare");
        else if (r == CEL_EUNROUTABLE || r == CEL_ENOTFOUND) /* the exchange is not there either */
                cli_say(&cli_bridge_send,
                        "no queue is bound to exchange \"%s\" with routing key \"%s\": start the bridge once, so that it declares its queues",
                        j->address.exchange, j->address.routing_key);
        else if (r < 0)
                cli_say_error(ctx, &cli_bridge_send, cli_name_timeout(ctx, r, j->timeout_ms));
        else if (j->json)
                cli_print_json(stdout, json_pack("{s:s, s:s}", "exchange", j->address.exchange, "routing_key",
                                                 j->address.routing_key));
        else
                printf("sent to exchange \"%s\" with routing key \"%s\"\n", j->address.exchange,
                       j->address.routing_key);
        if (bus)
                cel_transport_close(ctx, CEL_TAKE(bus));
        return cli_status_of(r);
}

/* --- Arguments -------------------------------------------------------------------------------- */

static const cli_value arguments[] = {
        {CLI_ARGUMENT_CONFIG(job, config_path)},
        {CLI_ARGUMENT_MESSAGE(job, message_path)},
        {0},
};

static const cli_value flags[] = {
        {CLI_FLAG_ROUTE(job, route_name, "the route; required if CONFIG.yaml has several")},
        {"broker", 'b', "NAME", CLI_TEXT(job, broker),
         .help = "one of the route's brokers, such as events/2; the default is the first"},
        {"url", 'u', "URL", CLI_URL(job, url),
         .help = "publish to this broker without a configuration; MESSAGE.json is then the only argument"},
        {"exchange", 'x', "NAME", CLI_TEXT(job, exchange),
         .help = "with --url: the exchange; by default, the message goes to the queue that --routing-key names"},
        {"routing-key", 'k', "KEY", CLI_TEXT(job, routing_key),
         .help = "the routing key, in place of the message's own"},
        {"declare", 0, NULL, CLI_SWITCH(job, declare),
         .help = "declare the destination as a durable queue if it does not exist"},
        {"timeout", 'T', "TIME", CLI_TIME(job, timeout_ms), .fallback = "10s", .help = "how long to wait"},
        {CLI_FLAG_JSON(job, json)},
        {0},
};

static const char *check_send_flags(const void *arg)
{
        const job *j = arg;

        if (j->url)
                return j->message_path || !j->config_path || !j->routing_key || j->route_name || j->broker
                               ? "--url requires --routing-key and one MESSAGE.json, without --route or --broker"
                               : NULL;
        if (!j->config_path)
                return "specify CONFIG.yaml or --url";
        return j->exchange ? "--exchange requires --url" : NULL;
}

static int send_message(const cli_verb *verb, int argc, char **argv)
{
        job j = {0};
        int status = cli_read_arguments(verb, argc, argv, &j);

        if (status >= 0)
                return status;
        if (j.url) { /* there is one argument, and it is the message */
                j.message_path = j.config_path;
                j.config_path = NULL;
        }
        if (j.config_path && bridge_config_load(j.config_path, cli_print_config_error, NULL, &j.config) < 0)
                return CLI_CONFIG;
        if (j.config && j.declare && !j.config->declares)
                cli_say(verb, "%s has \"declare: false\"; remove --declare", j.config_path);
        else if (j.config)
                j.route = find_route(verb, &j);
        status = CLI_USAGE;
        if ((j.route || j.url) && read_message(verb, &j)) {
                if (find_address(verb, &j)) {
                        j.sample.message.exchange = j.address.exchange;
                        j.sample.message.routing_key = j.address.routing_key;
                        tell_if_unwanted(verb, &j);
                        status = cli_main(CLI_STACK_USUAL, publish_message, &j);
                }
                bridge_sample_fini(&j.sample);
        }
        free(j.text);
        bridge_config_free(j.config);
        return status;
}

const cli_verb cli_bridge_send = {
        .name = "bridge send",
        .summary = "publish a test message to a route's source",
        .about =
                "Publish one message to a route's source, and wait for the publisher confirm. Without MESSAGE.json, the command sends a notification that satisfies the route's \"match\".",
        .arguments = arguments,
        .flags = flags,
        .ends = {.success = "a queue has accepted the message",
                 .remote = "no queue accepted the message",
                 .timeout = CLI_USUAL,
                 .transport = CLI_USUAL,
                 .config = CLI_USUAL},
        .examples = (const cli_example[]){{"test that an event reaches the API",
                                           "celadon bridge send bridge.yaml '{\"order\": 17}'"},
                                          {0}},
        .check = check_send_flags,
        .run = send_message,
};
