/* SPDX-License-Identifier: Apache-2.0
 *
 * A connection, as server.c and connection.c have it. */
#ifndef CELADON_BRIDGE_HTTP_CONNECTION_H
#define CELADON_BRIDGE_HTTP_CONNECTION_H

#include "base/list.h"
#include "bridge/http/server.h"

#include <celadon/sync.h>
#include <time.h>

enum { BRIDGE_HTTP_PIECE_BYTES = 4000 }; /* read at once */

typedef struct bridge_http_connection {
        cel__list node;             /* in its server's connections */
        bridge_http_server *server; /* borrowed */
        cel_stream *stream;         /* owned */
        cel_time yields_at;  /* from then on others may have its place or memory; 0: it is not silent */
        cel_time silent_at;  /* its client has ended its side then, and may still listen; 0: it has not */
        bool is_idle;        /* it is waited for with nothing under way */
        bool is_known;       /* it has had an answer */
        bridge_text in;      /* what came, and belongs to no request yet */
        bool may_have_more;  /* as much has come as there was room for */
        bool ends;           /* it has had its last answer */
        bool ends_in_middle; /* likewise, while its client sends more of the request */
        bool is_gone;        /* its client */
} bridge_http_connection;

struct bridge_http_server {
        bridge_http_options options;
        cel_listener *listener; /* owned */
        cel_scope *scope;       /* borrowed */
        cel__list connections;  /* the oldest first; each is its own task's */
        unsigned connections_n;
        cel_event *changed; /* owned; set when one has ended, or may be closed at once */
        bool is_short;      /* of descriptors or memory, as has been logged */
        bool drains;        /* each answer is the last one of its connection */
        time_t date_s;
        char date[50]; /* a line of that second, as answers have it */

        /* All connections read into this, so one that waits holds no memory. No other task runs between a read and the use of its bytes. */
        char piece[BRIDGE_HTTP_PIECE_BYTES];
};

/* Answer requests until the connection ends.
 * Waits:  for all of that, the deadline or cancellation. */
void bridge_http_connection_serve(cel_ctx *ctx, bridge_http_connection *connection);

#endif
