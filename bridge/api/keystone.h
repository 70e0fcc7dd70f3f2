/* SPDX-License-Identifier: Apache-2.0
 *
 * OpenStack's Identity API v3: a token for a user's password or for an application credential, and from its catalog the
 * place of the API that the route sends to. */
#ifndef CELADON_BRIDGE_KEYSTONE_H
#define CELADON_BRIDGE_KEYSTONE_H

#include "bridge/api/token.h"
#include "bridge/text/text.h"

/* Names are those of clouds.yaml. */
typedef struct bridge_keystone_config {
        char *auth_url;         /* owned; with /v3 */
        char *username;         /* owned; NULL: an application credential's id says whose it is */
        char *user_domain_name; /* owned */
        char *password;         /* owned; a reference, see secret.h; NULL: an application credential */
        char *project_name;     /* owned; NULL: unscoped, or an application credential, which has a project */
        char *project_id;       /* owned; instead of its name */
        char *project_domain_name;           /* owned; NULL: the user's */
        char *application_credential_id;     /* owned; NULL: by name, or a password */
        char *application_credential_name;   /* owned; of `username` */
        char *application_credential_secret; /* owned; a reference */
        char *service_type;                  /* owned; NULL: the route's URL is whole */
        char *interface;                     /* owned; public, internal or admin */
        char *region_name;                   /* owned; NULL: any */
} bridge_keystone_config;

/* The reference of the secret that a login sends. Borrowed. */
const char *bridge_keystone_secret(const bridge_keystone_config *config);

/* Ask for a token: see bridge_token_fetch_fn. Its endpoint has no / at its end. */
int bridge_keystone_fetch(cel_ctx *ctx, const bridge_keystone_config *config, cel_http_client *http,
                          bridge_token **ret_token);

/* The parts of that. The body of the request: look at body->error. */
void bridge_keystone_put_request(const bridge_keystone_config *config, const char *secret, bridge_text *body);

/* Read an answer to a request that was made at `asked`, which was `now_ms` since 1970. `value` is its X-Subject-Token, or
 * NULL.
 * Errors: CEL_EAUTH, and `why` says why there is no token; CEL_ENOMEM. */
int bridge_keystone_read(const bridge_keystone_config *config, int status, const char *value,
                         const char *body, size_t n, cel_time asked, int64_t now_ms, char why[256],
                         bridge_token **ret_token);

#endif
