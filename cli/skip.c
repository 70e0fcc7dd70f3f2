/* SPDX-License-Identifier: Apache-2.0
 *
 * celadon bridge skip: dead-letter the event that blocks an ordered route. */
#include "bridge/inspect/time_limit.h"
#include "cli/dead_letter_flags.h"

#include "bridge/text/json.h"
#include "bridge/text/text.h"

#include <celadon/celadon.h>
#include <stdlib.h>
#include <string.h>

enum {
        UNKNOWN_TIMEOUT_MS = 10 * 60 * 1000, /* of a route whose configuration is not read */
        RESPONSE_MARGIN_MS = 20 * 1000,      /* beyond the route's timeout */
};

typedef struct job {
        const char *path, *address, *id, *route;
        bridge_config *config; /* owned; NULL: only the admin API is used */
        bool json;
} job;

static bool lists_event(const json_t *route, const char *id)
{
        const json_t *blocking = json_object_get(route, "blocking");

        for (size_t i = 0; i < json_array_size(blocking); i++)
                if (strcmp(bridge_json_member(json_array_get(blocking, i), "id"), id) == 0)
                        return true;
        return false;
}

/* Choose the route that lists the event as blocking. The lists have a maximum length, so the only ordered route is chosen in any case. Returns NULL
 * after an error message. */
static const char *choose_route(const job *j, const json_t *routes)
{
        const char *listing = NULL, *ordered = NULL;
        size_t listing_n = 0, ordered_n = 0;

        for (size_t i = 0; i < json_array_size(routes); i++) {
                const json_t *route = json_array_get(routes, i);

                if (!json_object_get(route, "blocking"))
                        continue;
                ordered = bridge_json_member(route, "name");
                ordered_n++;
                if (lists_event(route, j->id)) {
                        listing = ordered;
                        listing_n++;
                }
        }
        if (listing_n == 1 || ordered_n == 1)
                return listing ? listing : ordered;
        cli_say(&cli_bridge_skip, "%s",
                listing_n > 1
                        ? "events with this id block several routes: choose a route with --route"
                        : "no route of this bridge lists a blocking event with this id: name the route with --route to get the reason, or try another bridge");
        return NULL;
}

static int skip_in_route(cel_ctx *ctx, const job *j, const char *name)
{
        const bridge_route_config *route = j->config ? bridge_find_route(j->config, name) : NULL;
        bridge_text path = {.bytes_max = SIZE_MAX / 2}, body = {.bytes_max = SIZE_MAX / 2};
        json_t *response = NULL;

        bridge_text_puts(&path, "/routes/");
        bridge_text_put_percent(&path, name, strlen(name), "");
        bridge_text_puts(&path, "/skip");
        bridge_text_puts(&body, "{\"id\": ");
        bridge_text_put_json(&body, j->id, strlen(j->id));
        bridge_text_puts(&body, "}");
        int64_t limit_ms = (route ? route->to.timeout_ms : UNKNOWN_TIMEOUT_MS) + RESPONSE_MARGIN_MS;
        int r = path.error < 0 || body.error < 0
                        ? CEL_ENOMEM
                        : cli_admin_post(ctx, j->address, path.bytes, body.bytes, limit_ms, &response);

        bridge_text_fini(&path);
        bridge_text_fini(&body);
        if (r < 0) {
                bridge_name_time_limit(ctx, r, limit_ms, route ? "to.timeout plus a fixed margin" : NULL);
                cli_say_error(ctx, &cli_bridge_skip, r);
                return r == CEL_EINVAL ? CLI_REMOTE : cli_status_of(r);
        }
        json_object_set_new(response, "route", bridge_json_text(name));
        cel_auto_free char *line = j->json ? bridge_json_write(response, JSON_SORT_KEYS) : NULL;

        if (line)
                fputs(line, stdout);
        else
                cli_print_foreign(stdout, "%s: %s", name, bridge_json_member(response, "message"));
        putchar('\n');
        json_decref(response);
        return EXIT_SUCCESS;
}

static int skip_event(cel_ctx *ctx, void *arg)
{
        const job *j = arg;
        json_t *routes = NULL;

        if (j->route)
                return skip_in_route(ctx, j, j->route);
        int r = cli_admin_ask(ctx, j->address, "/routes", &routes);

        if (r < 0) {
                cli_say_error(ctx, &cli_bridge_skip, r);
                return cli_status_of(r);
        }
        const char *route = choose_route(j, routes);
        int status = route ? skip_in_route(ctx, j, route) : CLI_REMOTE;

        json_decref(routes);
        return status;
}

static const cli_value arguments[] = {
        {CLI_ARGUMENT_CONFIG(job, path)},
        {"ID", .help = "the blocking event's Idempotency-Key, as the status page, top and doctor show it",
         CLI_TEXT(job, id), .required = true},
        {0},
};

static const cli_value flags[] = {
        {CLI_FLAG_ADMIN(job, address, "the address of the bridge's admin API; CONFIG.yaml is then not read")},
        {CLI_FLAG_ROUTE(job, route, "the route that the event blocks")},
        {CLI_FLAG_JSON(job, json)},
        {0}};

static int skip(const cli_verb *verb, int argc, char **argv)
{
        job j = {0};
        int status = cli_read_arguments(verb, argc, argv, &j);

        if (status >= 0)
                return status;
        if (!j.path && !j.address)
                return cli_refuse(verb, "specify CONFIG.yaml and ID, or --admin and ID");
        if (!j.address && !cli_admin_load_config(verb, j.path, &j.config))
                return CLI_CONFIG;
        if (!j.address)
                j.address = j.config->admin.listen;
        if (j.config && !cli_has_route(verb, j.path, j.config, j.route)) {
                status = CLI_USAGE;
        } else if (j.address) {
                status = cli_main(CLI_STACK_LARGE, skip_event, &j);
        } else {
                cli_say(verb,
                        "%s does not enable the admin API: add admin: {listen: \"127.0.0.1:9180\"}, and restart the bridge",
                        j.path);
                status = CLI_CONFIG;
        }
        bridge_config_free(j.config);
        return status;
}

const cli_verb cli_bridge_skip = {
        .name = "bridge skip",
        .summary = "dead-letter the event that blocks an ordered route",
        .about =
                "Make the running bridge dead-letter one blocking event with the reason skipped, so that later events with its order key are delivered. The event is never discarded. A request in flight finishes first; if that request succeeds, the event is delivered and not dead-lettered.",
        .arguments = arguments,
        .flags = flags,
        .ends = {.success = "the event was dead-lettered or delivered",
                 .remote = "the event was not skipped",
                 .timeout = CLI_USUAL,
                 .transport = CLI_USUAL,
                 .config = CLI_USUAL},
        .examples =
                (const cli_example[]){
                        {"skip pay-4711; if that fails, show the state of the routes",
                         "celadon bridge skip bridge.yaml pay-4711 || celadon top bridge.yaml --once"},
                        {0}},
        .run = skip,
};
