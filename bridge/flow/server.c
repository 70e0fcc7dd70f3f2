/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/flow/server.h"

#include "base/leak_check.h"
#include "bridge/api/follow.h"

#include <stdio.h>
#include <string.h>

enum { NAME_BYTES_MAX = 4096 };

int bridge_server_get(bridge_names *servers, const char *url, const bridge_connect_config *connect,
                      bridge_server **ret_server)
{
        const char *as = connect ? connect->server_name : NULL, *via = connect ? connect->proxy_url : NULL;
        char name[NAME_BYTES_MAX] = "";

        if (*url != '/') {
                if (strstr(url, "://"))
                        bridge_name_origin(url, name, sizeof(name));
                else /* a configuration without its secrets: the first placeholder stands for the server */
                        snprintf(name, sizeof(name), "%.*s", (int)strcspn(url, "}"), url);
                size_t n = strlen(name);
                snprintf(name + n, sizeof(name) - n, "%s%s%s%s", as ? " as " : "", as ? as : "",
                         via ? " via " : "", via ? via : "");
        }
        bridge_server *server = bridge_names_get(servers, name);
        if (!server) {
                server = calloc(1, sizeof(*server) + strlen(name) + 1);
                void **place = server && *name ? bridge_names_at(servers, name) : NULL;

                if (!server || (*name && !place)) {
                        free(server);
                        return CEL_ENOMEM;
                }
                strcpy(server->name, name);
                if (place)
                        *place = server;
        }
        server->refs++;
        *ret_server = server;
        return 0;
}

bridge_server *bridge_server_put(bridge_names *servers, bridge_server *server)
{
        if (!server || --server->refs > 0)
                return NULL;
        cel_check_zero(server->slots.taken);
        cel_check_zero(server->slots.waiting);
        if (*server->name)
                bridge_names_drop(servers, server->name);
        free(server);
        return NULL;
}

void bridge_server_adapt(bridge_server *server, unsigned min, unsigned max)
{
        bridge_limit *limit = &server->limit;

        if (limit->max == 0) {
                bridge_limit_init(limit, min, max);
                server->slots.max = limit->now;
                return;
        }
        limit->min = min < limit->min ? min : limit->min;
        limit->max = max > limit->max ? max : limit->max;
}

bool bridge_server_was_overloaded(const bridge_outcome *outcome)
{
        const bridge_verdict *verdict = &outcome->verdict;

        if (verdict->class != BRIDGE_RETRY || verdict->no_connection)
                return verdict->class == BRIDGE_THROTTLE;
        return outcome->status == 0 || bridge_status_is_throttle(outcome->status);
}

void bridge_server_measure(bridge_server *server, cel_time now, cel_time went, const bridge_outcome *outcome)
{
        const bridge_verdict *verdict = &outcome->verdict;
        bool all_taken = server->slots.taken >= server->limit.now || server->slots.waiting > 0;

        if (verdict->no_connection || verdict->class == BRIDGE_FREE) /* says nothing about what it can take */
                return;
        if (bridge_limit_report(&server->limit, now, went, all_taken, bridge_server_was_overloaded(outcome)))
                bridge_slots_set_max(&server->slots, server->limit.now);
}

void bridge_server_hear(bridge_server *server, const bridge_outcome *outcome)
{
        if (outcome->verdict.no_connection) {
                server->unreachable++;
                return;
        }
        if (outcome->status > 0 || outcome->verdict.class != BRIDGE_ROUTE) /* else nothing was sent */
                server->unreachable = 0;
        if (outcome->status > 0 && outcome->verdict.class != BRIDGE_THROTTLE)
                server->teller = NULL;
}
