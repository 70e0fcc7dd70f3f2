/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. The defaults are added to the route's YAML mapping, so readers, checks and fingerprints treat a strict route exactly like a route
 * that spells out every setting. */
#include "bridge/config/config_strict.h"

#include "bridge/config/sections.h"
#include "bridge/config/transport_url.h"

#include <string.h>

typedef enum scope { ALL, BINDING, BY_KEY, BY_KEY_WITHOUT_COUNT } scope;

/* The meaning of `strict`. Released configurations depend on it, so never change this table. */
static const struct {
        scope scope;
        const char *path, *value; /* value NULL: add |required to the placeholders */
} defaults[] = {
        {ALL, "profile", "never-reject"},
        {ALL, "on_block", "wait"},
        {ALL, "order_block_max", "1m"},
        {BINDING, "from.binding.quorum", "true"},
        {BINDING, "from.binding.single_active_consumer", "true"},
        {BY_KEY_WITHOUT_COUNT, "prefetch", "5000"},
        {BY_KEY, "order_key", NULL},
        {BY_KEY, "status.429", "retry"},
};

static const char *get_text(const bridge_yaml_node *map, const char *key)
{
        const bridge_yaml_node *node = bridge_yaml_get(map, key);

        return node && node->kind == BRIDGE_YAML_TEXT ? node->text : "";
}

static bool is_strict(const bridge_yaml_node *route)
{
        const char *order = get_text(route, "order");

        return bridge_parse_truth(get_text(route, "strict")) == 1 &&
               (bridge_is_word("key", order) || bridge_is_word("queue", order));
}

static const bridge_transport_config *find_transport(const bridge_decoder *d, const bridge_yaml_node *route)
{
        const char *name = get_text(route, "transport");

        return bridge_transport_of(&(bridge_decoder){.report = &(bridge_report){0}}, &d->config->transports,
                                   *name ? name : NULL, route);
}

/* A changed prefetch count can reorder a quorum queue, so the default yields to every other way of setting the count. */
static bool sets_prefetch_indirectly(const bridge_decoder *d, const bridge_yaml_node *route)
{
        const bridge_transport_config *transport = find_transport(d, route);

        for (size_t i = 0; transport && i < transport->brokers_n; i++)
                if (transport->brokers[i].url && bridge_transport_url_prefetch(transport->brokers[i].url) > 0)
                        return true;
        return bridge_yaml_get(route, "lane_depth");
}

static bool applies(const bridge_decoder *d, scope of, const bridge_yaml_node *route)
{
        if (of == ALL || of == BINDING)
                return of == ALL || bridge_yaml_get(bridge_yaml_get(route, "from"), "binding");
        return bridge_is_word("key", get_text(route, "order")) &&
               (of == BY_KEY || !sets_prefetch_indirectly(d, route));
}

/* Find the node at a dotted path below `map`, and add the nodes that are missing. Returns NULL if a parent is not a mapping. */
static bridge_yaml_node *find_or_add(bridge_decoder *d, bridge_yaml_node *map, const char *path,
                                     const char *value)
{
        size_t n = strcspn(path, ".");
        bridge_yaml_node **link = &map->first;

        if (map->kind != BRIDGE_YAML_MAP)
                return NULL;
        while (*link && (strlen((*link)->key->text) != n || memcmp((*link)->key->text, path, n) != 0))
                link = &(*link)->next;
        if (!*link && value) {
                const bridge_yaml_node blank = {.line = map->line, .column = map->column};
                cel_auto(bridge_yaml_node) *node = calloc(1, sizeof(*node));

                if (node) {
                        *node = blank;
                        node->kind = path[n] ? BRIDGE_YAML_MAP : BRIDGE_YAML_TEXT;
                        node->text = path[n] ? NULL : strdup(value);
                        node->key = calloc(1, sizeof(*node));
                }
                if (node && node->key) {
                        *node->key = blank;
                        node->key->text = strndup(path, n);
                }
                d->out_of_memory |= !node || !node->key || !node->key->text || !(path[n] || node->text);
                if (d->out_of_memory)
                        return NULL;
                *link = CEL_TAKE(node);
                map->children_n++;
        }
        return *link && path[n] ? find_or_add(d, *link, path + n + 1, value) : *link;
}

/* A placeholder with a default needs no value. An invalid template stays as it is, so that its error has the right column. */
static void require_placeholders(bridge_decoder *d, bridge_yaml_node *node)
{
        cel_auto(bridge_template) *template = NULL;
        bridge_text text = {.bytes_max = SIZE_MAX / 2};
        int r = bridge_template_parse(node->text, BRIDGE_TEMPLATE_DATA, &(bridge_template_error){0},
                                      &template);

        for (const char *at = node->text; r >= 0 && *at;) {
                bool is_placeholder = at[0] == '{' && at[1] != '{';
                size_t n = is_placeholder ? bridge_placeholder_bytes(at) - 1 : 1 + (at[0] == '{');

                bridge_text_put(&text, at, n);
                if (is_placeholder && strncmp(at, "{env:", 5) != 0 && !memmem(at, n, "|default:", 9) &&
                    !memmem(at, n, "|required", 9))
                        bridge_text_puts(&text, "|required");
                at += n;
        }
        d->out_of_memory |= r == CEL_ENOMEM || text.error < 0;
        if (text.n > 0 && text.error == 0) {
                free(node->text);
                node->text = CEL_TAKE(text.bytes);
        }
        bridge_text_fini(&text);
}

void bridge_add_strict_defaults(bridge_decoder *d, const bridge_yaml_node *node, bridge_flow_config *flow)
{
        bridge_text settings = {.bytes_max = SIZE_MAX / 2};

        for (size_t i = 0; is_strict(node) && i < sizeof(defaults) / sizeof(defaults[0]); i++) {
                bridge_yaml_node *setting = applies(d, defaults[i].scope, node)
                                                    ? find_or_add(d, (bridge_yaml_node *)node,
                                                                  defaults[i].path, defaults[i].value)
                                                    : NULL;

                if (!setting || setting->kind != BRIDGE_YAML_TEXT)
                        continue;
                if (!defaults[i].value)
                        require_placeholders(d, setting);
                bridge_text_printf(&settings, "    %s: %s\n", defaults[i].path, setting->text);
        }
        d->out_of_memory |= settings.error < 0;
        if (settings.n > 0)
                bridge_put_text(d, &flow->strict_settings, settings.bytes);
        bridge_text_fini(&settings);
}

/* Every other setting that rejects a response has the word "reject". */
static void warn_of_implicit_rejection(bridge_decoder *d, const bridge_yaml_node *answer)
{
        if (bridge_yaml_get(answer, "ok") && !bridge_yaml_get(answer, "retry") &&
            !bridge_yaml_get(answer, "reject"))
                bridge_warn_node(
                        d, answer,
                        "\"answer\" permits gaps in a strict route, because a 2xx response that matches no condition dead-letters "
                        "its event; add \"retry: body exists\"");
}

void bridge_check_strict(bridge_decoder *d, const bridge_flow_config *flow, const bridge_yaml_node *node)
{
        const bridge_yaml_node *strict = bridge_yaml_get(node, "strict");
        const bridge_yaml_node *limit = bridge_yaml_get(node, "delivery_limit");

        if (!flow->strict)
                return;
        warn_of_implicit_rejection(d, bridge_yaml_get(node, "answer"));
        if (flow->order == BRIDGE_ORDER_NONE)
                bridge_report_node(
                        d->report, strict,
                        "\"strict\" requires \"order: key\" or \"order: queue\"; set \"order\" or remove \"strict\"");
        else if (!limit)
                bridge_report_node(
                        d->report, strict,
                        "\"strict\" requires \"delivery_limit\", because the bridge cannot see whether a policy makes RabbitMQ drop "
                        "redelivered events; check the queue's policies, and set \"delivery_limit: none\" or the queue's limit");
        else if (flow->delivery_limit > 0)
                bridge_warn_node(
                        d, limit,
                        "\"delivery_limit: %u\" permits gaps in a strict route, because events near that limit are dead-lettered; "
                        "lift the queue's limit, and set \"delivery_limit: none\"",
                        flow->delivery_limit);
}

/* The members that both have may differ by values from the environment, which must stay hidden. */
static int add_missing_members(json_t *written, json_t *resulting)
{
        const char *key;
        json_t *value;
        int r = json_object_update_missing(written, resulting);

        json_object_foreach (resulting, key, value) {
                if (r == 0 && json_is_object(value) && json_object_get(written, key) != value)
                        r = add_missing_members(json_object_get(written, key), value);
        }
        return r;
}

void bridge_show_strict_defaults(bridge_decoder *d, const bridge_yaml_node *root, json_t *shown)
{
        size_t i = 0;

        for (const bridge_yaml_node *route = bridge_yaml_get(root, "routes")->first; route;
             route = route->next) {
                json_t *written = json_array_get(json_object_get(shown, "routes"), i++);

                if (!is_strict(route))
                        continue;
                json_auto_t *resulting = bridge_redact(&bridge_route_section, route);

                json_object_del(written, "order_key");
                d->out_of_memory |= add_missing_members(written, resulting) < 0;
        }
}
