/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/config/config_transport.h"

#include "bridge/config/sections.h"
#include "bridge/config/transport_url.h"
#include "bridge/yaml/checks.h"
#include "bridge/yaml/fingerprint.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* URLs contain secrets, so they are wiped. */
static void free_url(void *url)
{
        bridge_transport_url_free(url);
}

static bool read_url(bridge_decoder *d, const char *key, const bridge_yaml_node *node,
                     bridge_broker_config *broker)
{
        const bridge_schema_field field = {.key = key, .max = BRIDGE_TRANSPORT_URL_BYTES_MAX};
        char why[512], *url;

        if (!bridge_check_text(d, &field, node))
                return false;
        int r = d->without_secrets ? bridge_transport_url_outline(node->text, &url, &broker->is_unknown, why,
                                                                  sizeof(why))
                                   : bridge_transport_url_read(node->text, &url, why, sizeof(why));
        if (r >= 0)
                broker->url = bridge_own(d, url, free_url);
        if (r >= 0 && broker->url)
                r = cel_transport_check_url(broker->url, why, sizeof(why));
        if (r == CEL_ENOMEM)
                d->out_of_memory = true;
        else if (r < 0)
                bridge_report_node(d->report, node, "\"%s\" is invalid: %s", key, why);
        else
                bridge_find_secret_pitfalls(d, node);
        broker->written = bridge_own(d, strdup(node->text), free_url);
        return r >= 0 && broker->url && broker->written;
}

static bool is_twice(const bridge_transport_config *transport, const bridge_broker_config *broker)
{
        for (const bridge_broker_config *earlier = transport->brokers; earlier < broker; earlier++)
                if (strcmp(earlier->url, broker->url) == 0)
                        return true;
        return false;
}

static void read_list(bridge_decoder *d, const char *key, const bridge_yaml_node *list,
                      bridge_transport_config *transport)
{
        size_t n = 0;

        for (const bridge_yaml_node *item = list->first; item; item = item->next, n++) {
                bridge_broker_config *broker = &transport->brokers[n];

                snprintf(broker->name, sizeof(broker->name), "%.64s/%zu", transport->name, n + 1);
                transport->brokers_n = n + 1;
                if (!read_url(d, key, item, broker))
                        return;
                if (is_twice(transport, broker)) {
                        bridge_report_node(d->report, item, "\"%s\" has the same broker twice; remove one",
                                           key);
                        return;
                }
        }
}

/* Append a transport, which is a URL or a list of URLs. */
static void read_transport(bridge_decoder *d, const char *name, const char *key, const bridge_yaml_node *node,
                           bridge_transports_config *transports)
{
        bridge_transport_config *transport = &transports->all[transports->n++];
        bool is_list = node->kind == BRIDGE_YAML_LIST;

        bridge_put_text(d, &transport->name, name);
        if (is_list && !bridge_check_items(d, key, node, BRIDGE_BROKERS_MAX))
                return;
        transport->brokers = bridge_new(d, is_list ? node->children_n : 1, sizeof(*transport->brokers));
        if (!transport->name || !transport->brokers)
                return;
        transport->fingerprint = bridge_fingerprint(node);
        if (is_list) {
                read_list(d, key, node, transport);
                return;
        }
        transport->brokers_n = 1;
        snprintf(transport->brokers->name, sizeof(transport->brokers->name), "%.64s", name);
        read_url(d, key, node, transport->brokers);
}

static const bridge_transport_config *find(const bridge_transports_config *transports, const char *name)
{
        for (size_t i = 0; i < transports->n; i++)
                if (transports->all[i].name && strcmp(transports->all[i].name, name) == 0)
                        return &transports->all[i];
        return NULL;
}

static void read_named(bridge_decoder *d, const bridge_yaml_node *map, bridge_transports_config *transports)
{
        static const bridge_schema_field name = {.key = "a transport's name"};

        for (const bridge_yaml_node *child = map->first; child; child = child->next) {
                const char *key = child->key->text;

                if (!bridge_check_name(d, &name, child->key))
                        continue;
                if (bridge_yaml_is_null(child))
                        bridge_report_node(d->report, child, "\"%s\" has no value; specify a URL", key);
                else if (find(transports, key))
                        bridge_report_node(d->report, child->key,
                                           "\"%s\" is the name of the top-level "
                                           "\"transport\"; choose another name",
                                           key);
                else
                        read_transport(d, key, key, child, transports);
        }
}

void bridge_read_transports(bridge_decoder *d, const bridge_yaml_node *root, bridge_transports_config *ret)
{
        const bridge_yaml_node *one = bridge_yaml_get(root, "transport");
        const bridge_yaml_node *named = bridge_yaml_get(root, "transports");

        one = one && bridge_yaml_is_null(one) ? NULL : one; /* reported with the other keys */
        named = named && bridge_yaml_is_null(named) ? NULL : named;
        if (named && !(bridge_check_kind(d, "\"transports\"", named, BRIDGE_YAML_MAP) &&
                       bridge_check_items(d, "transports", named, BRIDGE_TRANSPORTS_MAX)))
                named = NULL;
        ret->all = bridge_new(d, 1 + (named ? named->children_n : 0), sizeof(*ret->all));
        if (!ret->all)
                return;
        if (one)
                read_transport(d, BRIDGE_TRANSPORT_DEFAULT, "transport", one, ret);
        if (named)
                read_named(d, named, ret);
}

const bridge_transport_config *bridge_transport_of(bridge_decoder *d,
                                                   const bridge_transports_config *transports,
                                                   const char *name, const bridge_yaml_node *route)
{
        const bridge_transport_config *transport = find(transports, name ? name : BRIDGE_TRANSPORT_DEFAULT);

        if (!transport && name)
                bridge_report_node(d->report, bridge_yaml_get(route, "transport"),
                                   "there is no transport \"%s\"; use a name defined in \"transports\"",
                                   name);
        else if (!transport && transports->n > 0) /* a configuration without any transport is already
                                                   * reported */
                bridge_report_node(
                        d->report, route,
                        "missing key \"transport\" in a route; it is required if there is no top-level \"transport\"");
        return transport;
}

bool bridge_transport_has(const bridge_transport_config *transport, const char *written)
{
        for (size_t i = 0; i < transport->brokers_n; i++)
                if (strcmp(transport->brokers[i].written, written) == 0)
                        return true;
        return false;
}

/* A broker with an invalid URL has a NULL `url`, and is already reported. */
static bool is_same(const bridge_broker_config *a, const bridge_broker_config *b)
{
        return a->url && b->url && strcmp(a->url, b->url) == 0;
}

bool bridge_transports_meet(const bridge_transport_config *a, const bridge_transport_config *b)
{
        if (!a || !b || a == b)
                return true;
        for (size_t i = 0; i < a->brokers_n; i++)
                for (size_t j = 0; j < b->brokers_n; j++)
                        if (is_same(&a->brokers[i], &b->brokers[j]))
                                return true;
        return false;
}
