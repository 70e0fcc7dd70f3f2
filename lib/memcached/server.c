/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. A request uses the first connection with a free slot, so that many requests share one
 * write. Another connection is opened when all are full. While the server is down, one task tries to
 * reconnect and all requests fail immediately. Only the requests that discovered the outage have to wait. */
#include "memcached/memcached.h"

#include <celadon/log.h>
#include <stdio.h>

static cache_connection *from_node(cel__list *node)
{
        return cel__container(node, cache_connection, node);
}

static cache_connection *find_room(cache_server *server)
{
        cel__list_for_each (node, &server->connections)
                if (cache_connection_has_room(from_node(node)))
                        return from_node(node);
        return NULL;
}

static bool is_connected(const cache_server *server)
{
        cel__list_for_each (node, &server->connections)
                if (from_node(node)->open)
                        return true;
        return false;
}

static void fail_waiting(cache_server *server, int code, const char *text)
{
        for (cel__list *node; (node = cel__list_pop(&server->waiting));)
                cache_query_fail(cel__container(node, cache_query, node), code, "%s", text);
}

static void connect_more(cache_server *server)
{
        if (server->connecting || server->connections_n == server->cache->connections_max)
                return;
        int r = cache_connection_begin(server);
        if (r >= 0) {
                server->connecting = true;
                server->connections_n++;
        } else if (!is_connected(server)) {
                fail_waiting(server, r, cel_error_text(r));
        }
}

void cache_server_send(cache_server *server, cache_query *query)
{
        if (server->away) {
                cache_query_fail(query, server->away, "%s", server->text);
                return;
        }
        cache_connection *connection = cel__list_empty(&server->waiting) ? find_room(server) : NULL;
        if (connection) {
                cache_connection_send(connection, query);
                return;
        }
        cel__list_append(&server->waiting, &query->node);
        connect_more(server);
}

void cache_server_go_on(cache_server *server)
{
        cache_connection *connection;

        while (!cel__list_empty(&server->waiting) && (connection = find_room(server)))
                cache_connection_send(connection,
                                      cel__container(cel__list_pop(&server->waiting), cache_query, node));
}

/* --- Outages ---------------------------------------------------------------------------------- */

static void leave(cache_server *server, int code, const char *text)
{
        if (!server->away)
                cel_warn(NULL, "MEMCACHED-AWAY", "%s; trying again", text);
        server->away = code;
        snprintf(server->text, sizeof(server->text), "%s", text);
        fail_waiting(server, code, server->text);
}

void cache_server_unreached(cache_server *server, int code, const char *text)
{
        bool is_told = code == CEL_ERESOLVE || code == CEL_ETLS || code == CEL_EAUTH ||
                       code == CEL_EVERSION || code == CEL_ENOMEM;

        /* A server that refuses an additional connection is not down: keep using the open connections. */
        if (!is_connected(server))
                leave(server, is_told ? code : CEL_ECONNECT, text);
}

bool cache_server_needs_connection(const cache_server *server)
{
        return server->away || !cel__list_empty(&server->waiting);
}

void cache_server_connected(cache_server *server)
{
        if (server->away)
                cel_info(NULL, "MEMCACHED-BACK", "%s: connected again", server->host);
        server->away = 0;
        server->connecting = false;
        cache_server_go_on(server);
        if (!cel__list_empty(&server->waiting))
                connect_more(server);
}

void cache_server_silent(cache_server *server)
{
        char text[CACHE_TEXT_BYTES];

        snprintf(text, sizeof(text), "memcached %.200s has not responded for %lld ms (silent_ms_max)",
                 server->host, (long long)server->cache->silent_ms_max);
        leave(server, CEL_ECONNECT, text);
        cel__list_for_each (node, &server->connections)
                cache_connection_lose(from_node(node), CEL_ETIMEDOUT, text);
}

void cache_server_disconnected(cache_server *server)
{
        if (cache_server_needs_connection(server))
                connect_more(server);
}
