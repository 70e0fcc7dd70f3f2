/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/blocking.h"

#include "base/hash.h"
#include "bridge/route/consumer_control.h"
#include "bridge/route/journal.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum { CONFIRM_MS_MAX = 10 * 1000 };

/* --- The delivery's side ---------------------------------------------------------------------- */

static uint64_t hash_text(const char *text, uint64_t hash)
{
        return cel__hash_text(text ? text : "", hash);
}

static uint64_t hash_lane(const bridge_route *route, const cel_message *message, const bridge_block *block)
{
        return hash_text(route->config->name, hash_text(message->queue, block->place->key));
}

static uint64_t hash_content(const cel_message *message, const bridge_attempts *attempts)
{
        uint64_t hash = cel__hash_bytes(attempts->ids, sizeof(attempts->ids),
                                        message->has_timestamp ? message->timestamp : 0);

        hash = hash_text(message->routing_key, hash_text(message->correlation_id, hash));
        return message->body_bytes > 0 ? cel__hash_bytes(message->body, message->body_bytes, hash) : hash;
}

void bridge_block_begin(bridge_route *route, const cel_message *message, bridge_block *block,
                        bridge_attempts *attempts, cel_time now)
{
        if (!route->fleet || route->fleet->histories.n == 0)
                return;
        cel_auto_free bridge_stored_history *stored =
                bridge_history_store_take(&route->fleet->histories, hash_lane(route, message, block), now);

        if (!stored || !message->redelivered || stored->content != hash_content(message, attempts))
                return;
        attempts->history = stored->attempts;
        block->history = stored->block;
}

void bridge_block_cut_backoff(bridge_block *block, bridge_attempts *attempts, bridge_wait *wait, cel_time now)
{
        bridge_history *history = &attempts->history;

        if (wait->delay != BRIDGE_DELAY_RETRY || now.ns >= wait->not_before.ns)
                return;
        int64_t left_ms = bridge_ms_between(now, wait->not_before);

        history->age_ms = MAX(history->age_ms - left_ms, 0);
        if (history->is_in_outage)
                history->outage_ms = MAX(history->outage_ms - left_ms, 0);
        if (block->backoff_counts)
                block->history.ms = MAX(block->history.ms - left_ms, 0);
        wait->not_before = now;
}

/* Could another event be mistaken for this event? */
static bool is_ambiguous(const bridge_route *route, const bridge_attempts *attempts, uint64_t content)
{
        for (const bridge_in_hand *other = route->meter.oldest; other; other = other->newer)
                if (other->attempts != attempts &&
                    memcmp(other->attempts->ids, attempts->ids, sizeof(attempts->ids)) == 0 &&
                    hash_content(other->message, other->attempts) == content)
                        return true;
        return false;
}

static void store_history(bridge_route *route, const cel_message *message, const bridge_block *block,
                          const bridge_attempts *attempts, cel_time now)
{
        bridge_stored_history stored = {.lane = hash_lane(route, message, block),
                                        .content = hash_content(message, attempts),
                                        .attempts = attempts->history,
                                        .block = block->history};
        bool has_id = (message->message_id && *message->message_id) || attempts->ids[1] != 0;

        stored.expires = cel_time_add_ms(now, has_id && !is_ambiguous(route, attempts, stored.content)
                                                      ? BRIDGE_HISTORY_MS_MAX
                                                      : BRIDGE_HISTORY_AMBIGUOUS_MS_MAX);

        /* Each consumer timeout cancels the age that an outage has added, so an ordered event outlasts an outage of any length. */
        stored.attempts.age_ms = MAX(stored.attempts.age_ms - stored.attempts.outage_ms, 0);
        stored.attempts.outage_ms = 0;
        bridge_history_store_put(&route->fleet->histories, &stored);
}

static void report_skip(bridge_block *block, bridge_proof proof)
{
        static bridge_skip_result results[] = {BRIDGE_SKIP_DEAD_LETTERED, BRIDGE_SKIP_DELIVERED,
                                               BRIDGE_SKIP_REQUEUED};

        cel_future_complete(block->skip, 0,
                            &results[proof == BRIDGE_PROOF_DEAD_LETTER ? 0
                                     : proof == BRIDGE_PROOF_ANSWER    ? 1
                                                                       : 2]);
        block->skip = cel_future_unref(block->skip);
}

void bridge_block_end(bridge_route *route, const cel_message *message, bridge_wait *wait,
                      bridge_attempts *attempts, cel_time now)
{
        bridge_block *block = wait->block;

        if (block->skip)
                report_skip(block, attempts->proof);
        if (block->history.is_at_limit)
                bridge_journal_change(route->journal);
        if (attempts->proof != BRIDGE_PROOF_NONE || block->history.since.ns == 0 || !route->fleet)
                return;
        bridge_block_cut_backoff(block, attempts, wait, now);
        store_history(route, message, block, attempts, now);
}

/* --- The operator's side ---------------------------------------------------------------------- */

/* NULL unless the event is first in its key, and has been sent. */
static bridge_block *block_of(const bridge_in_hand *event)
{
        const bridge_wait *wait = event->attempts->wait;

        return wait && wait->block && wait->block->history.since.ns > 0 ? wait->block : NULL;
}

const bridge_in_hand *bridge_blocking_next(const bridge_route *route, const bridge_in_hand *after,
                                           cel_time now)
{
        if (!route->lanes)
                return NULL;
        for (const bridge_in_hand *event = after ? after->newer : route->meter.oldest; event;
             event = event->newer) {
                const bridge_block *block = block_of(event);

                if (block && (block->history.is_at_limit ||
                              bridge_ms_between(block->history.since, now) >= BRIDGE_BLOCKING_MS))
                        return event;
        }
        return NULL;
}

const char *bridge_blocking_id(const bridge_in_hand *event)
{
        return *event->attempts->key || !event->message->message_id ? event->attempts->key
                                                                    : event->message->message_id;
}

int64_t bridge_blocked_ms(const bridge_route *route, cel_time now)
{
        int64_t ms = 0;

        for (const bridge_in_hand *event = NULL; (event = bridge_blocking_next(route, event, now));)
                ms = MAX(ms, MAX(bridge_ms_between(block_of(event)->history.since, now), 1));
        return ms;
}

bool bridge_blocking_retry(const bridge_route *route)
{
        bool found = false;

        for (const bridge_in_hand *event = route->meter.oldest; event; event = event->newer) {
                bridge_block *block = block_of(event);

                if (block && event->attempts->history.n > 0)
                        found = block->retry_now = true;
        }
        return found;
}

int bridge_blocking_skip(cel_ctx *ctx, bridge_route *route, const char *id)
{
        bridge_block *block = NULL;
        void *result = NULL;

        for (const bridge_in_hand *event = NULL;
             (event = bridge_blocking_next(route, event, cel_ctx_now(ctx)));) {
                if (strcmp(bridge_blocking_id(event), id) != 0)
                        continue;
                if (block)
                        return BRIDGE_SKIP_AMBIGUOUS;
                block = block_of(event);
        }
        if (!block)
                return BRIDGE_SKIP_NOT_BLOCKING;
        if (!block->skip && cel_future_new(&block->skip) < 0)
                return CEL_ENOMEM;
        cel_future *skip = cel_future_ref(block->skip);
        CEL_WITHIN_MS(ctx, route->config->to.timeout_ms + CONFIRM_MS_MAX);

        bridge_route_wake(route);
        int r = cel_await(ctx, skip, &result);

        cel_future_unref(skip);
        return r < 0 ? BRIDGE_SKIP_PENDING : (int)*(const bridge_skip_result *)result;
}
