/* SPDX-License-Identifier: Apache-2.0
 *
 * The bridge's list of the words that suggest a secret in a name. */
#ifndef CELADON_BRIDGE_SECRET_NAMES_H
#define CELADON_BRIDGE_SECRET_NAMES_H

#include <stdbool.h>
#include <stddef.h>

/* Does this name suggest a secret? Prefers false positives to leaks. The result also decides which members of a request context are
 * delivered, so a further word changes delivered data. */
bool bridge_is_secret(const char *name, size_t n);

/* The same with the words "key" and "sig", for the name of a literal value in the configuration. Only diagnostics use the result. */
bool bridge_has_secret_name(const char *name, size_t n);

#endif
