/* SPDX-License-Identifier: Apache-2.0
 *
 * celadon bridge check --online: the APIs, and the address where requests come in. looking.c looks at the brokers. */
#include "base/uuid.h"
#include "bridge/api/follow.h"
#include "bridge/config/admin_address.h"
#include "bridge/inspect/look.h"
#include "bridge/inspect/time_limit.h"
#include "bridge/request/target.h"
#include "bridge/tracing/collector.h"
#include "bridge/verdict/verdict.h"
#include "bridge/yaml/checks.h"

#include <celadon/stream.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>

enum { ENDPOINT_MS_MAX = 10 * 1000, URL_BYTES_MAX = 4096, APIS_AT_ONCE = 16 };

/* --- APIs ------------------------------------------------------------------------------------- */

/* Copy the part of a URL that does not depend on an event: up to the last slash before its first place. */
static void literal_part(const char *url, char part[URL_BYTES_MAX])
{
        size_t n = strcspn(url, "{?#");

        if (url[n] == '{')
                while (n > 0 && url[n - 1] != '/')
                        n--;
        snprintf(part, URL_BYTES_MAX, "%.*s", (int)n, url);
}

typedef struct api_name {
        char text[300];
} api_name;

/* The API's name in a finding. A URL's path may hold a secret. */
static api_name name_api(const char *url)
{
        api_name name = {"the endpoint in Keystone's catalog"};

        if (*url != '/')
                snprintf(name.text, sizeof(name.text), "%.*s", (int)bridge_origin_bytes(url), url);
        return name;
}

/* Events would be answered likewise, and a redirect takes none. The rest of a URL that events fill in may lead to where it should. */
static void tell_redirect(bridge_findings *f, const bridge_route_config *route, const char *url,
                          const cel_http_response *response)
{
        char to[BRIDGE_LED_TO_BYTES];
        bool is_whole = !strchr(route->to.url, '{'), is_far = bridge_follow_show(url, response, to);

        bridge_find(f, is_whole || is_far ? BRIDGE_WRONG : BRIDGE_RISK,
                    "route \"%s\": %s redirects to %s (%d), and an event that is redirected is not "
                    "delivered: set the route's URL to the redirect's target (curl -i shows it)",
                    route->name, name_api(url).text, to, cel_http_response_status(response));
}

/* So say nginx, Apache, Go and Tomcat to who speaks plain HTTP where they have TLS, each in other words. */
static bool wants_tls(const char *url, const cel_http_response *response)
{
        size_t n;
        const char *body = cel_http_response_body(response, &n);

        return cel_http_response_status(response) == 400 && strncasecmp(url, "http:", 5) == 0 &&
               (memmem(body, n, "HTTPS", 5) || memmem(body, n, "TLS", 3));
}

static void tell_answer(bridge_findings *f, const bridge_route_config *route, const char *url,
                        const cel_http_response *response)
{
        enum { NOT_IMPLEMENTED = 501 }; /* so says who knows POST, and not OPTIONS */
        int status = cel_http_response_status(response);
        bridge_verdict verdict = bridge_verdict_of_status(&route->verdicts, status);

        if (status >= 300 && status < 400 && verdict.class != BRIDGE_OK)
                tell_redirect(f, route, url, response);
        else if (wants_tls(url, response))
                bridge_find(f, BRIDGE_WRONG,
                            "route \"%s\": %s requires TLS on this port: begin its URL with https://",
                            route->name, name_api(url).text);
        else if (verdict.class == BRIDGE_AUTH ||
                 (status == 401 && !bridge_status_has_own_rule(&route->verdicts, 401)))
                bridge_find(f, verdict.class == BRIDGE_AUTH ? BRIDGE_WRONG : BRIDGE_RISK,
                            "route \"%s\": %s returned HTTP %d to OPTIONS: check the route's credentials",
                            route->name, name_api(url).text, status);
        else if (status >= 500 && status != NOT_IMPLEMENTED)
                bridge_find(
                        f, BRIDGE_RISK,
                        "route \"%s\": %s returned HTTP %d to OPTIONS: check that the API behind this gateway is up",
                        route->name, name_api(url).text, status);
        else
                bridge_find(f, BRIDGE_FINE, "route \"%s\": %s is reachable, and returned HTTP %d to OPTIONS",
                            route->name, name_api(url).text, status);
}

/* Does the server return 200 for a path that cannot exist? Caddy does for a host that it has no site for. GET is used, because many
 * servers accept OPTIONS for any path, and a POST might be stored as an event. */
static bool accepts_any_path(cel_ctx *ctx, bridge_target *target, const char *url)
{
        cel_auto(cel_http_response) *response = NULL;
        char made_up[URL_BYTES_MAX], id[CEL__UUID_BYTES];
        const char *unfollowed;

        cel__uuid_hex(id);
        snprintf(made_up, sizeof(made_up), "%.*s/celadon-check-%s", (int)bridge_origin_bytes(url), url, id);
        return bridge_target_send(ctx, target, &(cel_http_request){.method = "GET", .url = made_up},
                                  &response, &unfollowed) >= 0 &&
               cel_http_response_status(response) == 200;
}

static void look_at_api(cel_ctx *ctx, bridge_findings *f, const bridge_route_config *route, const char *url,
                        bridge_commons *commons)
{
        cel_auto(cel_http_response) *response = NULL;
        cel_auto(bridge_target) *target = NULL;
        cel_http_failure failure = {0};
        const char *unfollowed;
        bool logs_in = route->to.auth.kind == BRIDGE_AUTH_OAUTH2 ||
                       route->to.auth.kind == BRIDGE_AUTH_KEYSTONE;
        int64_t limit_ms = logs_in ? MAX(route->to.timeout_ms, ENDPOINT_MS_MAX) : ENDPOINT_MS_MAX;
        CEL_WITHIN_MS(ctx, limit_ms);
        int r = bridge_target_open(ctx, route, commons, &target);

        if (r >= 0)
                r = bridge_target_send(
                        ctx, target,
                        &(cel_http_request){.method = "OPTIONS", .url = url, .failure = &failure}, &response,
                        &unfollowed);
        bridge_name_time_limit(ctx, r, limit_ms, limit_ms > ENDPOINT_MS_MAX ? "to.timeout" : NULL);
        bool defines_success = route->verdicts.answer && route->verdicts.answer->of[BRIDGE_OK].n > 0;
        if (r >= 0 && cel_http_response_status(response) == 200 && !defines_success &&
            accepts_any_path(ctx, target, url))
                bridge_find(
                        f, BRIDGE_RISK,
                        "route \"%s\": %s also returns 200 for a made-up path, so events are acknowledged even "
                        "if the URL is wrong: check the host and path, or define success with \"answer: {ok: …}\"",
                        route->name, name_api(url).text);
        else if (r >= 0)
                tell_answer(f, route, url, response);
        else if (r != CEL_ECANCELED)
                bridge_find(f, BRIDGE_WRONG, "route \"%s\": %s%s", route->name, cel_ctx_error_text(ctx, r),
                            failure.maybe_sent ? "" : bridge_connect_remedy(&route->to.connect, url, r));
}

/* Several tasks look, each at the next route's API, and tell what they have found in the order of the routes. */
typedef struct api_look {
        const bridge_config *config; /* borrowed */
        bridge_findings *findings;   /* borrowed */
        size_t next, told;           /* routes */
        cel_event *turn;             /* owned; one more has been told */
        bridge_commons commons;      /* routes share a login, because a wrong password could lock the user */
} api_look;

typedef struct finding {
        bridge_gravity gravity;
        char line[BRIDGE_FINDING_BYTES];
} finding;

static void keep(bridge_gravity gravity, const char *line, void *arg)
{
        finding *found = arg;

        found->gravity = gravity;
        snprintf(found->line, sizeof(found->line), "%s", line);
}

static int look_at_apis(cel_ctx *ctx, void *arg)
{
        api_look *look = arg;
        char url[URL_BYTES_MAX];
        int r = 0;

        while (r >= 0 && look->next < look->config->routes_n && !cel_ctx_canceled(ctx)) {
                size_t i = look->next++;
                finding found = {.line = ""};

                literal_part(look->config->routes[i]->to.url, url);
                look_at_api(ctx, &(bridge_findings){.on_finding = keep, .arg = &found},
                            look->config->routes[i], url, &look->commons);
                while (look->told < i && r >= 0)
                        r = cel_event_wait(ctx, look->turn);
                if (*found.line) /* else it was canceled */
                        bridge_find(look->findings, found.gravity, "%s", found.line);
                look->told++;
                cel_event_set(look->turn);
                cel_event_clear(look->turn); /* who waits now is woken all the same */
        }
        return 0;
}

int bridge_check_apis(cel_ctx *ctx, const bridge_config *config, bridge_findings *findings)
{
        api_look look = {.config = config, .findings = findings};
        cel_scope *scope = NULL;
        int r = cel_event_new(&look.turn);

        if (r >= 0)
                r = cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &scope);
        for (size_t i = 0; i < APIS_AT_ONCE && i < config->routes_n && r >= 0; i++)
                r = cel_spawn(ctx, scope, "api", look_at_apis, &look, NULL);
        if (scope)
                cel_scope_close(ctx, scope);
        cel_event_free(look.turn);
        if (config->tracing && r >= 0)
                bridge_collector_check(ctx, config->tracing, findings);
        return cel_ctx_canceled(ctx) ? CEL_ECANCELED : r < 0 ? cel_fail(ctx, r, "out of memory") : 0;
}

/* --- Where requests come in ------------------------------------------------------------------- */

/* A bridge returns a problem document. No route accepts OPTIONS, and the bridge does not count this request: see inbound/incoming.c. */
static bool is_bridge(cel_ctx *ctx, const char *url)
{
        cel_auto(cel_http_response) *response = NULL;
        cel_auto(cel_http_client) *client = NULL;
        CEL_WITHIN_MS(ctx, BRIDGE_LOOK_MS_MAX);
        int r = cel_http_client_open(ctx, NULL, &client);

        if (r >= 0)
                r = cel_http_send(ctx, client, &(cel_http_request){.method = "OPTIONS", .url = url},
                                  &response);
        const char *type = r >= 0 ? cel_http_response_header(response, "Content-Type") : NULL;
        return type && strcmp(type, "application/problem+json") == 0;
}

/* Can requests come in at the address of `http`, if there is one? */
static void look_at_listen(cel_ctx *ctx, const bridge_config *config, bridge_findings *findings)
{
        char place[BRIDGE_ADMIN_PLACE_BYTES], why[300];
        bridge_admin_address address = {0};
        cel_listener *listener;

        if (!config->http.listen)
                return;
        bridge_admin_address_read(config->http.listen, &address); /* the configuration has been checked */
        bridge_admin_address_write(&address, address.port, place);
        int r = cel_tcp_listen(ctx, address.host, address.port, &listener);
        snprintf(why, sizeof(why), "%s", cel_ctx_error_text(ctx, r));
        if (r >= 0) {
                cel_listener_unref(listener);
                bridge_find(findings, BRIDGE_FINE, "the bridge can listen at %s", place);
        } else if (r == CEL_EBUSY && is_bridge(ctx, place)) {
                bridge_find(findings, BRIDGE_RISK,
                            "a bridge already listens at %s: a second bridge cannot start at this address",
                            place);
        } else if (r != CEL_ECANCELED) {
                bridge_find(findings, BRIDGE_WRONG, "the bridge cannot listen at %s: %s", place, why);
        }
}

/* --- All of it -------------------------------------------------------------------------------- */

int bridge_check_online(cel_ctx *ctx, const bridge_look_options *options, bridge_findings *findings)
{
        int r = bridge_look_at_brokers(ctx, options, false, findings);

        if (r >= 0)
                look_at_listen(ctx, options->config, findings);
        return r < 0 ? r : bridge_check_apis(ctx, options->config, findings);
}
