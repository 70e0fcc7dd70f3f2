/* SPDX-License-Identifier: Apache-2.0
 *
 * How a route reaches its API, and whoever gives it tokens: `to.tls`, `to.proxy`, and the addresses that it may connect to. */
#ifndef CELADON_BRIDGE_CONNECT_H
#define CELADON_BRIDGE_CONNECT_H

#include "bridge/api/certificate.h"

#include <celadon/celadon.h>
#include <stdint.h>

typedef struct bridge_connect_config {
        char *ca_file;   /* owned; PEM; NULL: the system's store */
        char *cert_file; /* owned; PEM; NULL: none */
        char *key_file;  /* owned; PEM; NULL: in cert_file */
        unsigned tls_1_3;
        char *server_name;    /* owned; NULL: the URL's host */
        char *proxy_url;      /* owned; NULL: none */
        char *no_proxy;       /* owned; NULL: for all hosts */
        char *proxy_username; /* owned; NULL: none */
        char *proxy_password; /* owned; a reference, see secret.h */
        bool any_address;     /* also those that address.h forbids */
} bridge_connect_config;

/* The clients made of the files as they were then. */
typedef struct bridge_clients {
        unsigned users;          /* requests under way, and one for being in use */
        cel_http_client *api;    /* owned */
        cel_http_client *issuer; /* owned; for tokens; NULL: none wanted */
} bridge_clients;

typedef struct bridge_connector {
        const char *name;                    /* borrowed; the route's, for the log */
        const bridge_connect_config *config; /* borrowed */
        unsigned connections_max;
        size_t response_bytes_max;
        cel_memory_limit *memory; /* borrowed; of the API's responses; NULL: none */
        unsigned copies;          /* that are made of them */
        bool with_issuer;         /* of tokens */

        bridge_clients *clients;      /* a reference */
        uint64_t files;               /* their state when the clients were opened */
        cel_time look_at;             /* when to look at the files again; CEL_TIME_NEVER: there are none */
        bridge_certificate_term term; /* of the certificate that the clients have */
        int64_t warn_ms;              /* when to warn of its end next, in ms since 1970 */
        bool has_key_pair;            /* the certificate of the clients matches their private key */
} bridge_connector;

/* Open the clients; what stands above `clients` is filled in. On failure there is nothing to be closed.
 * Waits:  never, but reads the files.
 * Errors: CEL_EINVAL: a file or a secret cannot be used, the text says why; CEL_ENOMEM. */
int bridge_connector_open(cel_ctx *ctx, bridge_connector *connector);
void bridge_connector_close(bridge_connector *connector);

/* What may help when a request to this URL has failed with `code`, and nothing of it was sent: a proxy or CA file that the environment names, and
 * that is not used. The end of a sentence, static; "": nothing. */
const char *bridge_connect_remedy(const bridge_connect_config *config, const char *url, int code);

/* The clients to send with now, to be released when that is done. If a second has passed, looks first whether a file has
 * changed: then there are new ones, and the old ones go when the last request that uses them has ended. Files that cannot be
 * used are told, and all stays as it is. */
bridge_clients *bridge_connector_use(cel_ctx *ctx, bridge_connector *connector);
void bridge_clients_release(bridge_clients *clients);

#endif
