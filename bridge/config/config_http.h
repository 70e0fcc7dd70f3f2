/* SPDX-License-Identifier: Apache-2.0
 *
 * The listener and the authentication of inbound routes: the `http` section, and each route's `auth` and `signature`. */
#ifndef CELADON_BRIDGE_CONFIG_HTTP_H
#define CELADON_BRIDGE_CONFIG_HTTP_H

#include "bridge/event/field.h"
#include "bridge/text/findings.h"
#include "bridge/yaml/schema.h"

typedef enum bridge_guard_kind {
        BRIDGE_GUARD_UNSAID,
        BRIDGE_GUARD_NONE, /* an explicit `auth: none` */
        BRIDGE_GUARD_BEARER,
        BRIDGE_GUARD_BASIC,
        BRIDGE_GUARD_HEADER,
        BRIDGE_GUARD_QUERY,
        BRIDGE_GUARD_STANDARD, /* this and the next three: built-in signature schemes */
        BRIDGE_GUARD_GITHUB,
        BRIDGE_GUARD_STRIPE,
        BRIDGE_GUARD_SVIX, /* only while the configuration is read: STANDARD accepts Svix's header names too */
        BRIDGE_GUARD_DESCRIBED, /* signed by a custom bridge_signature_scheme */
} bridge_guard_kind;

/* How a sender signs its requests. */
typedef struct bridge_signature_scheme {
        char *header;    /* owned; the header with one or more signatures */
        char *prefix;    /* owned; precedes each signature in the header; NULL: none */
        char *digest;    /* owned; sha256, sha1 or sha512 */
        char *encoding;  /* owned; hex or base64 */
        char *signed_as; /* owned; a template with {time} and {headers.NAME}; ends with {body} */
        char *time; /* owned; the timestamp's header, or its prefix in `header`, such as "t="; NULL: none */
        char *id, *type; /* owned; templates for the event's id and type; NULL: not set */
        const bridge_field *id_field,
                *type_field; /* static; where a built-in scheme has the id and the type */
} bridge_signature_scheme;

typedef struct bridge_guard_config {
        unsigned kind;                  /* a bridge_guard_kind */
        bridge_signature_scheme scheme; /* of BRIDGE_GUARD_DESCRIBED; other kinds use only `id` and `type` */
        char **secrets; /* owned; references, see secret.h; each secret is accepted; NULL: none */
        char *name;     /* owned; the user name of BASIC, or the name of the HEADER or the QUERY parameter */
} bridge_guard_config;

typedef struct bridge_http_config {
        char *listen;              /* owned; NULL: no HTTP server */
        char **urls;               /* owned; public origins (scheme, host and port); NULL: only `listen` */
        bridge_guard_config guard; /* the default for routes without `auth` or `signature` */
} bridge_http_config;

extern const bridge_schema_section bridge_http_section;

/* The sections `auth` and `signature`, and their readers of type bridge_read_fn. The target is a bridge_guard_config. */
extern const bridge_schema_section bridge_guard_auth_section, bridge_guard_signature_section;
void bridge_read_guard_auth(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                            void *target);
void bridge_read_guard_signature(bridge_decoder *d, const bridge_schema_field *field,
                                 const bridge_yaml_node *node, void *target);

struct bridge_config;

/* A route that other hosts can reach must set its authentication explicitly, even if that is `auth: none`. */
void bridge_check_guards(bridge_decoder *d, const struct bridge_config *config, const bridge_yaml_node *root);

/* Report secrets that travel without TLS, and signature timestamps that are not signed. */
void bridge_judge_guards(const struct bridge_config *config, bridge_findings *findings);

#endif
