/* SPDX-License-Identifier: Apache-2.0 */
#include "memcached/memcached.h"

#include <stdlib.h>
#include <string.h>

enum { PORT = 11211 };

static int refuse_server(cel_ctx *ctx, const char *text, size_t n, const char *why)
{
        return cel_fail(ctx, CEL_EINVAL, "memcached server \"%.*s\": %s", (int)(n < 200 ? n : 200), text,
                        why);
}

/* Parse a number from 1 to 65535 between `text` and `end`. Returns 0 if it is invalid. */
static uint16_t read_number(const char *text, const char *end)
{
        unsigned number = 0;

        for (; text < end; text++) {
                if (*text < '0' || *text > '9')
                        return 0;
                number = number * 10 + (unsigned)(*text - '0');
                if (number > UINT16_MAX)
                        return 0;
        }
        return (uint16_t)number;
}

/* Parse ":port" or ":port:weight", as in pylibmc and PHP. Returns an error message, or NULL. */
static const char *parse_numbers(const char *text, const char *end, cache_server *server)
{
        const char *second = memchr(text + 1, ':', (size_t)(end - text - 1));

        server->port = *text == ':' ? read_number(text + 1, second ? second : end) : 0;
        if (server->port == 0)
                return "the port must be a number from 1 to 65535";
        if (!second)
                return NULL;
        server->weight = read_number(second + 1, end);
        if (server->weight == 0)
                return "the weight must be a number from 1 to 65535";
        if (server->weight > 1 && server->cache->placement != CEL_MEMCACHED_KETAMA_WEIGHTED)
                return "only the placement KETAMA_WEIGHTED has weights";
        return NULL;
}

/* Is this an IPv6 address without brackets, such as "::1" or "1:2:3:4"? */
static bool is_bare_address(const char *text, size_t n)
{
        size_t colons = 0;

        for (size_t i = 0; i < n; i++)
                colons += text[i] == ':';
        return colons > 2 || memmem(text, n, "::", 2);
}

/* Parse a host name or a bracketed address, with its port and weight. */
static int parse_host(cel_ctx *ctx, const char *text, size_t n, cache_server *server)
{
        const char *end = text + n, *host = text, *host_end, *rest;

        server->port = PORT;
        if (*text == '[') {
                host = text + 1;
                host_end = memchr(text, ']', n);
                if (!host_end)
                        return refuse_server(ctx, text, n, "the bracket is not closed");
                rest = host_end + 1;
        } else {
                host_end = memchr(text, ':', n);
                rest = host_end = host_end ? host_end : end;
        }
        if (*text != '[' && is_bare_address(text, n))
                return refuse_server(ctx, text, n, "an IPv6 address needs brackets: [::1]:11211");
        if (host == host_end)
                return refuse_server(ctx, text, n, "the host name is missing");
        const char *problem = rest < end ? parse_numbers(rest, end, server) : NULL;
        if (problem)
                return refuse_server(ctx, text, n, problem);
        server->host = strndup(host, (size_t)(host_end - host));
        return server->host ? 0 : CEL_ENOMEM;
}

/* The length of the prefix that python-memcached puts before an address. */
static size_t prefix_bytes(const char *text, size_t n)
{
        static const char *const prefixes[] = {"inet:", "inet6:", "unix:"};

        for (size_t i = 0; i < sizeof(prefixes) / sizeof(prefixes[0]); i++)
                if (n > strlen(prefixes[i]) && strncmp(text, prefixes[i], strlen(prefixes[i])) == 0)
                        return strlen(prefixes[i]);
        return 0;
}

static int parse_server(cel_ctx *ctx, const char *text, size_t n, cache_server *server)
{
        size_t prefix = prefix_bytes(text, n);

        if (n == 0)
                return cel_fail(ctx, CEL_EINVAL, "memcached servers: the list has an empty entry");
        text += prefix;
        n -= prefix;
        if (n > CACHE_HOST_BYTES_MAX)
                return refuse_server(ctx, text, n, "the entry is too long (fixed limit)");
        if (*text != '/')
                return parse_host(ctx, text, n, server);
        server->host = strndup(text, n);
        return server->host ? 0 : CEL_ENOMEM;
}

int cache_servers_parse(cel_ctx *ctx, const char *text, cel_memcached *cache)
{
        size_t n = 1;
        int r = 0;

        for (const char *c = text; *c; c++)
                n += *c == ',';
        if (n > CACHE_SERVERS_MAX)
                return cel_fail(ctx, CEL_EINVAL, "memcached servers: %zu are too many, the fixed limit is %d",
                                n, CACHE_SERVERS_MAX);
        cache->servers = calloc(n, sizeof(*cache->servers));
        if (!cache->servers)
                return CEL_ENOMEM;
        for (; r >= 0 && cache->servers_n < n; cache->servers_n++) {
                cache_server *server = &cache->servers[cache->servers_n];

                server->cache = cache;
                server->weight = 1;
                cel__list_init(&server->connections);
                cel__list_init(&server->waiting);
                text += strspn(text, " ");
                size_t word_n = strcspn(text, " ,");
                const char *next = text + word_n + strspn(text + word_n, " ");
                if (*next && *next != ',')
                        return refuse_server(ctx, text, strcspn(text, ","),
                                             "the entry contains a space; separate servers with commas");
                r = parse_server(ctx, text, word_n, server);
                text = *next ? next + 1 : next;
        }
        return r;
}

void cache_servers_free(cel_memcached *cache)
{
        for (size_t i = 0; i < cache->servers_n; i++)
                free(cache->servers[i].host);
        free(cache->servers);
}
