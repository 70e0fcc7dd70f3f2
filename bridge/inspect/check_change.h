/* SPDX-License-Identifier: Apache-2.0
 *
 * Compares a configuration with the configuration that it replaces. */
#ifndef CELADON_BRIDGE_CHECK_CHANGE_H
#define CELADON_BRIDGE_CHECK_CHANGE_H

#include "bridge/config/config.h"
#include "bridge/text/findings.h"

/* Report each queue that both configurations consume in order, but with different prefetch counts. */
void bridge_check_change(const bridge_config *old, const bridge_config *config, bridge_findings *findings);

#endif
