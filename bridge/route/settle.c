/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/route/settle.h"
#include "base/random.h"
#include "bridge/route/journal.h"
#include "bridge/verdict/retry_after.h"
#include "driver/driver.h"

#include <assert.h>

int bridge_publish_copy(cel_ctx *ctx, bridge_delivery *d, cel_transport *transport, cel_message copy,
                        bridge_proof proof)
{
        assert(d->proof == BRIDGE_PROOF_NONE);
        copy.delivery_mode = 2;
        copy.expiration = NULL; /* it stays until somebody takes it */
        copy.user_id = NULL;    /* the broker refuses any but our own */
        d->is_publishing = true;
        if (d->cast) /* the copy may be back before its confirm */
                cel_request_forget(d->cast);
        int r = cel_publish(ctx, transport, &copy,
                            CEL_PUBLISH_MANDATORY | (d->is_copy_optional ? CEL__PUBLISH_OPTIONAL : 0));
        if (r >= 0)
                d->proof = proof;
        return r;
}

/* A dead letter has no other way to go. An event that is too large to be parked waits in hand. A reply is sent again only while the
 * connection is away: the caller takes the first one. */
static bool is_worth_another_try(bridge_proof proof, int error)
{
        if (proof == BRIDGE_PROOF_REPLY)
                return error == CEL_EUNKNOWN || error == CEL_ENACK;
        return error != CEL_ECANCELED && (error != CEL_ETOOBIG || proof == BRIDGE_PROOF_DEAD_LETTER);
}

int bridge_publish_until_safe(cel_ctx *ctx, const bridge_outgoing *out)
{
        bridge_route *route = out->delivery->route;
        bool is_letter = out->proof == BRIDGE_PROOF_DEAD_LETTER;
        bool *failing = is_letter ? &route->meter.dead_letters_failing : &route->meter.parks_failing;
        bridge_limited_log id = is_letter ? BRIDGE_LOG_DEAD_LETTER_FAILED : BRIDGE_LOG_PARK_FAILED;

        if (out->proof == BRIDGE_PROOF_ANSWER) {
                failing = &route->meter.responses_failing;
                id = BRIDGE_LOG_RESPONSE_FAILED;
        }
        for (unsigned n = 1;; n++) {
                int r = out->publish(ctx, out);

                if (r == CEL_EFULL && out->delivery->is_copy_optional)
                        return r;
                if (r < 0 && !is_worth_another_try(out->proof, r))
                        return r;

                /* Others tell of a reply that is lost, and of a queue for dead letters that was gone and is there again. */
                if (out->proof != BRIDGE_PROOF_REPLY && !(is_letter && r == CEL_EUNROUTABLE)) {
                        if (r < 0 && !*failing && bridge_may_log(route->journal, id))
                                cel_error(ctx, bridge_limited_log_ids[id],
                                          "route=%s queue %s: %s; the event stays unacknowledged, retrying",
                                          route->config->name, out->queue, cel_ctx_error_text(ctx, r));
                        *failing = r < 0;
                }
                if (r >= 0 || out->once || !bridge_back_off(ctx, route, n))
                        return r;
        }
}

int bridge_settle(const bridge_delivery *d)
{
        bridge_route *route = d->route;

        switch (d->proof) {
        case BRIDGE_PROOF_ANSWER:
                route->delivered++;
                return CEL_HANDLED;
        case BRIDGE_PROOF_UNMATCHED:
                route->unmatched++;
                return CEL_HANDLED;
        case BRIDGE_PROOF_DISCARDED:
                assert(route->config->discard_rejected ||
                       route->config->on_expired == BRIDGE_EXPIRED_DISCARD);
                route->discarded++;
                return CEL_HANDLED;
        case BRIDGE_PROOF_REPLY:
                route->refused_calls++;
                return CEL_HANDLED;
        case BRIDGE_PROOF_PARKED:
                route->parked++;
                return CEL_PASSED_ON;
        case BRIDGE_PROOF_DIVERTED:
                route->diverted++;
                return CEL_PASSED_ON;
        case BRIDGE_PROOF_DEAD_LETTER:
                route->dead++;
                return CEL_PASSED_ON; /* somebody may publish it again */
        case BRIDGE_PROOF_NONE:
                break;
        }
        assert(!"an event is acknowledged without proof that it is safe");
        return CEL_REQUEUE;
}

int bridge_give_back(const bridge_delivery *d)
{
        assert(d->proof == BRIDGE_PROOF_NONE);
        (void)d;
        return CEL_REQUEUE;
}

/* The shortest and the longest waits between two tries, whatever the route's own limits are: those are for its API. */
enum { WAIT_MS_MIN = 100, WAIT_MS_BASE = 1000, WAIT_MS_CAP = 30 * 1000 };

static int64_t within(int64_t ms, int64_t max)
{
        return ms < WAIT_MS_MIN ? WAIT_MS_MIN : ms < max ? ms : max;
}

bool bridge_back_off(cel_ctx *ctx, const bridge_route *route, unsigned n)
{
        CEL_WITHIN_MS(ctx,
                      bridge_wait_ms(within(route->config->backoff_ms_base, WAIT_MS_BASE),
                                     within(route->config->backoff_ms_cap, WAIT_MS_CAP), n, cel__random()));

        return cel_await(ctx, route->stop, NULL) == CEL_ETIMEDOUT;
}
