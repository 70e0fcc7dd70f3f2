/* SPDX-License-Identifier: Apache-2.0
 *
 * RabbitMQ's traps: what its management API says of a queue, and what that means for whoever takes events from it. No I/O. */
#ifndef CELADON_BRIDGE_TRAPS_H
#define CELADON_BRIDGE_TRAPS_H

#include "bridge/config/uses.h"
#include "bridge/text/findings.h"

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

/* RabbitMQ's dead_letter_worker_consumer_prefetch: so many messages that no queue accepts stop a queue's dead-lettering. */
enum { BRIDGE_DEAD_LETTER_PREFETCH = 32 };

/* Is it one of those that oslo.messaging's notifiers declare by default, and that grow for ever where nobody listens? */
bool bridge_is_notification_queue(const char *name);

/* Judge a queue by its use (a use with a name only: nobody has told) and by the management API's object; `major` is the broker's
 * version, 0: not known. */
void bridge_judge_queue(bridge_findings *findings, const bridge_queue_use *use, const json_t *queue,
                        int major);

/* Does a quorum queue drop the messages that are requeued too often? */
void bridge_judge_delivery_limit(bridge_findings *findings, const bridge_queue_use *use, const json_t *queue,
                                 int major);

/* Does a policy or an argument delete what waits in it, or bring parked events back too early? `queue` as above, or of
 * bridge_policies_preview(). */
void bridge_judge_deletion(bridge_findings *findings, const bridge_queue_use *use, const json_t *queue);

/* The same for both queues of a schedule outside the configuration, such as a worker's, if `queue` has that schedule's events. */
void bridge_judge_other_schedule(bridge_findings *findings, const json_t *queue, const json_t *queues_named);

/* Does the queue keep each message that it dead-letters until the target queue has confirmed the message? */
bool bridge_dead_letters_at_least_once(const json_t *queue);

/* Does what a source dead-letters come back to it? `queues_named` is of bridge_name_queues(). */
void bridge_judge_circle(bridge_findings *findings, const bridge_queue_use *use, const json_t *queues_named);

/* Warn of a quorum queue with fewer replicas than the cluster could have, up to three.
 * `nodes` is the management API's array, or NULL. */
void bridge_judge_replicas(bridge_findings *findings, const bridge_queue_use *use, const json_t *queue,
                           const json_t *nodes);

/* Is RabbitMQ's `version` known, and `major`.`minor` or later? */
bool bridge_is_version_at_least(const char *version, unsigned major, unsigned minor);

/* Warn of a replicated source queue that waits long for the consumers of a failed node. `version` is RabbitMQ's. */
void bridge_judge_failover(bridge_findings *findings, const bridge_queue_use *use, const json_t *queue,
                           const char *version);

/* Does a node of the broker take no messages, or not see the others? `nodes` is the management API's array of them. */
void bridge_judge_nodes(bridge_findings *findings, const json_t *nodes);

/* Is a node unreachable, and does the queue lack its statistics? A queue's leader reports these, and they include the policy and the counts. */
bool bridge_queue_is_cut_off(const json_t *queue, const json_t *nodes);

/* Does the broker refuse to senders what their quorum queues would take? `version` is RabbitMQ's, `queues` as above. */
void bridge_judge_version(bridge_findings *findings, const char *version, const json_t *queues);

/* Judge how many messages wait, and how many consume. `queue` as above; NULL: only AMQP tells of it. */
void bridge_judge_counts(bridge_findings *findings, const bridge_queue_use *use, const json_t *queue,
                         int64_t messages, int64_t consumers);

#endif
