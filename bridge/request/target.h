/* SPDX-License-Identifier: Apache-2.0
 *
 * The API server of a route at work: its HTTP client, and the route's credentials. */
#ifndef CELADON_BRIDGE_TARGET_H
#define CELADON_BRIDGE_TARGET_H

#include "bridge/config/config.h"

#include <celadon/celadon.h>

typedef struct bridge_target bridge_target;

/* What the targets of a bridge have in common. */
typedef struct bridge_commons {
        cel_memory_limit *memory;   /* owned; of what is in hand, and of responses */
        bridge_token_place *tokens; /* a list; of credentials that several may have */
} bridge_commons;

/* Owns:   *ret_target is yours; free it with bridge_target_free() when no request is under way. It borrows `route` and
 *         `commons`; NULL: it has nothing in common with others.
 * Errors: as cel_http_client_open(). */
int bridge_target_open(cel_ctx *ctx, const bridge_route_config *route, bridge_commons *commons,
                       bridge_target **ret_target);
bridge_target *bridge_target_free(bridge_target *target);

/* Bytes of the longest answer that a caller gets. What is kept of a longer one is one byte more. */
size_t bridge_target_answer_max(const bridge_target *target);

/* Send a request with the route's credentials, and behind the endpoint that they have brought, if the URL is a path. If the
 * API refuses them, which is an answer with the verdict AUTH, and others can be had, it is sent again with those, once.
 * Redirects are followed if the route wants that; *ret_unfollowed is then why the last one was not, see follow.h, or NULL.
 * Waits:  as cel_http_send(), and for credentials.
 * Errors: as cel_http_send(); CEL_EAUTH: there are no credentials, and nothing was sent. */
int bridge_target_send(cel_ctx *ctx, bridge_target *target, const cel_http_request *request,
                       cel_http_response **ret_response, const char **ret_unfollowed);

/* Until when the certificate is good that the bridge shows the API. */
bridge_certificate_term bridge_target_certificate(const bridge_target *target);

/* Is there a client certificate that matches its private key? */
bool bridge_target_has_key_pair(const bridge_target *target);

/* The header's value that was sent last; NULL: none. Borrowed until the next wait. */
const char *bridge_target_credentials(const bridge_target *target);

/* Did the last attempt to obtain credentials fail? */
bool bridge_target_cannot_renew(const bridge_target *target);

/* Let the next request log in, although the last login was denied. Returns whether a login was postponed. `target` may be NULL. */
bool bridge_target_allow_login(bridge_target *target, cel_time now);

/* How often a route has got other credentials, and how often it has not; the first ones count. */
void bridge_target_count_tokens(const bridge_target *target, uint64_t *ret_ok, uint64_t *ret_failed);

CEL_AUTO_WITH(bridge_target, bridge_target_free)

#endif
