/* SPDX-License-Identifier: Apache-2.0
 *
 * What the management API reveals about the queues of delayed messages, see base/delay_format.h. No I/O. */
#ifndef CELADON_BRIDGE_TRAPS_DELAYED_H
#define CELADON_BRIDGE_TRAPS_DELAYED_H

#include "bridge/config/config.h"
#include "bridge/inspect/management.h"
#include "bridge/text/findings.h"

#include <stdint.h>

/* The queues that the routes with `to.delay` may declare, as the keys of an object. `config` may be NULL.
 * Owns: the result is yours; NULL: out of memory. */
json_t *bridge_list_delayed_queues(const bridge_config *config);

/* Report each policy that deletes, hastens or refuses delayed messages, once. `needed` is the result of bridge_list_delayed_queues(). Without
 * a needed or an existing queue, nothing is reported.
 * Errors: CEL_ENOMEM. */
int bridge_judge_delayed_policies(bridge_findings *findings, const bridge_broker_view *view,
                                  const json_t *needed);

/* If no queue of delayed messages exists, mention a policy that would delete a step queue. That is not a risk, because the virtual host may
 * use no delays.
 * Errors: CEL_ENOMEM. */
int bridge_judge_unused_steps(bridge_findings *findings, const bridge_broker_view *view);

/* Report the messages in celadon.delay.unroutable. */
void bridge_judge_unroutable(bridge_findings *findings, int64_t messages);

/* Report the messages that are stuck for a visible reason, and count the waiting messages. Returns the *backlogs*: an object with the number
 * of overdue messages of each other queue that may be blocked.
 * Owns: the result is yours; NULL: out of memory. */
json_t *bridge_judge_delayed_counts(bridge_findings *findings, const bridge_broker_view *view);

/* Remove each backlog that has shrunk in a later view, and update the other backlogs. */
void bridge_update_backlogs(json_t *backlogs, const bridge_broker_view *later);

/* Report the backlogs that have not shrunk for `watched_ms`. */
void bridge_judge_backlogs(bridge_findings *findings, const json_t *backlogs, int64_t watched_ms);

#endif
