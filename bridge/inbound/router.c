/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/inbound/incoming.h"

#include <stdio.h>
#include <string.h>

/* A route that reads no parameter would lose the query's data without notice. */
bool bridge_entry_check_query(bridge_incoming *in)
{
        const bridge_entry_config *entry = in->entry->config;

        if (!in->request->head.query || entry->reads_query)
                return true;
        bridge_text_printf(&in->outcome.reason,
                           "the request has a query string, which route %s does not read", entry->name);
        return bridge_problem_set(
                in, BRIDGE_PROBLEM_UNPROCESSABLE,
                "the request has a query string, but the route reads no query parameter with {query.NAME}");
}

const bridge_entry_config *bridge_entry_find(const bridge_config *config, bridge_incoming *in)
{
        const bridge_http_head *head = &in->request->head;
        const char *problem = bridge_entry_path_cut(head->path, &in->path);
        const char *method = strcmp(head->method, "HEAD") == 0 ? "GET" : head->method;
        char methods[64] = "";

        if (problem)
                bridge_problem_set(in, BRIDGE_PROBLEM_UNPROCESSABLE, "the path is invalid: %s", problem);
        if (problem || (head->query && !bridge_entry_read_query(in)))
                return NULL;
        const bridge_entry_config *asked = bridge_challenge_answer_head(config, in);
        if (asked)
                return asked;
        for (size_t i = 0; i < config->entries_n; i++) {
                const bridge_entry_config *entry = &config->entries[i];

                if (!bridge_entry_path_fits(&entry->segments, &in->path))
                        continue;
                if (strcmp(entry->method, method) == 0)
                        return entry;
                if (!strstr(methods, entry->method))
                        snprintf(methods + strlen(methods), sizeof(methods) - strlen(methods), "%s%s",
                                 *methods ? ", " : "", entry->method);
        }
        if (*methods)
                bridge_text_printf(&in->request->answer.fields, "Allow: %s\r\n", methods);
        bridge_problem_set(in, *methods ? BRIDGE_PROBLEM_METHOD : BRIDGE_PROBLEM_NO_ROUTE, NULL);
        return NULL;
}
