/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/yaml/checks.h"
#include "bridge/yaml/schema.h"

static bool is_plain(const bridge_schema_field *row)
{
        return row->words || row->read == bridge_read_bool || row->read == bridge_read_count ||
               row->read == bridge_read_size || row->read == bridge_read_duration ||
               row->read == bridge_read_durations;
}

/* `row` may be NULL. Recurses BRIDGE_YAML_DEPTH_MAX deep at most. */
static json_t *redact(const bridge_schema_field *row, const bridge_yaml_node *node)
{
        if (node->kind == BRIDGE_YAML_TEXT && row && row->shown == BRIDGE_SHOWN_ORIGIN)
                return json_stringn(node->text, bridge_origin_bytes(node->text));
        if (node->kind == BRIDGE_YAML_TEXT)
                return json_string(row && (row->shown == BRIDGE_SHOWN || is_plain(row)) ? node->text : "***");
        json_auto_t *all = node->kind == BRIDGE_YAML_MAP ? json_object() : json_array();

        for (const bridge_yaml_node *child = node->first; child; child = child->next) {
                bool is_in_url = child->key && row &&
                                 row->shown == BRIDGE_SHOWN_ORIGIN; /* a mapping is not a URL */
                json_t *value = redact(is_in_url ? NULL : bridge_row_of(row, node, child), child);

                if ((child->key ? json_object_set_new(all, child->key->text, value)
                                : json_array_append_new(all, value)) < 0)
                        return NULL;
        }
        return json_incref(all);
}

json_t *bridge_redact(const bridge_schema_section *section, const bridge_yaml_node *root)
{
        return redact(&(bridge_schema_field){.section = section}, root);
}
