/* SPDX-License-Identifier: Apache-2.0
 *
 * Binding keys that are valid, but hardly ever match a routing key. Workers and the bridge warn of such keys. */
#ifndef CEL_BASE_BINDING_KEY_H
#define CEL_BASE_BINDING_KEY_H

#define CEL__MQTT_KEY_ADVICE \
        "a binding key does not have MQTT's syntax; write . for / and * for +, as in sensors.*.temperature"

/* The probable mistake in this key and its remedy, as a static string. NULL: the key looks right. */
const char *cel__binding_key_advice(const char *key);

#endif
