/* SPDX-License-Identifier: Apache-2.0
 *
 * `strict: true`, which changes defaults of an ordered route. */
#ifndef CELADON_BRIDGE_CONFIG_STRICT_H
#define CELADON_BRIDGE_CONFIG_STRICT_H

#include "bridge/config/config.h"

/* Before a route is read: if the route is strict, add the defaults to its YAML mapping, and set flow->strict_settings. */
void bridge_add_strict_defaults(bridge_decoder *d, const bridge_yaml_node *node, bridge_flow_config *flow);

/* After a route is read: check the keys that `strict` requires. */
void bridge_check_strict(bridge_decoder *d, const bridge_flow_config *flow, const bridge_yaml_node *node);

/* After all routes are read: add the defaults to `shown`, which is the result of bridge_redact() for `root` as it was written. */
void bridge_show_strict_defaults(bridge_decoder *d, const bridge_yaml_node *root, json_t *shown);

#endif
