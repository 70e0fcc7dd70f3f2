/* SPDX-License-Identifier: Apache-2.0 */
#include "sink.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { REQUEST_BYTES_MAX = 128 * 1024, CONNECTIONS_MAX = 256, EVENTS_MAX = 64, BACKLOG = 256 };

/* The headers of nginx, so that a client has a realistic response to parse. */
#define HEADERS \
        "Server: nginx/1.22.1\r\nDate: Thu, 01 Jan 2026 00:00:00 GMT\r\nConnection: keep-alive\r\n\r\n"

typedef struct connection {
        int fd;
        size_t n;
        long due_us; /* of the response; 0: no complete request waits */
        char bytes[REQUEST_BYTES_MAX +
                   1]; /* of one request; a client does not send the next before its answer */
} connection;

static void expect(int ok, const char *what)
{
        if (ok)
                return;
        perror(what);
        exit(1);
}

int sink_listen(int port, int *ret_fd)
{
        struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
        socklen_t bytes = sizeof(address);
        int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

        address.sin_port = htons((uint16_t)port);
        setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
        expect(fd >= 0 && bind(fd, (struct sockaddr *)&address, bytes) == 0 && listen(fd, BACKLOG) == 0 &&
                       getsockname(fd, (struct sockaddr *)&address, &bytes) == 0,
               "listen");
        *ret_fd = fd;
        return ntohs(address.sin_port);
}

/* The number after `name`; -1: it is not in the head. */
static long field(const char *head, const char *name)
{
        const char *at = strcasestr(head, name);

        return at ? strtol(at + strlen(name), NULL, 10) : -1;
}

/* Is the whole request there? Its head may have come alone. */
static int is_whole(const connection *c)
{
        const char *end = strstr(c->bytes, "\r\n\r\n");

        return end && c->n >= (size_t)(end + 4 - c->bytes) + (size_t)field(c->bytes, "\r\nContent-Length: ");
}

/* The body is a notification, with or without its envelope. Inside the envelope, quotes are escaped. */
static long event_number(const char *request)
{
        const char *at = strstr(request, "message_id");

        expect(at != NULL, "a request has no message_id");
        at += strlen("message_id");
        return strtol(at + strspn(at, "\\\": "), NULL, 16);
}

static long now_us(void)
{
        struct timespec t;

        clock_gettime(CLOCK_MONOTONIC, &t);
        return t.tv_sec * 1000000 + t.tv_nsec / 1000;
}

/* Returns whether the request is complete. */
static bool receive(connection *c)
{
        ssize_t n = recv(c->fd, c->bytes + c->n, REQUEST_BYTES_MAX - c->n, 0);

        if (n <= 0) {
                close(c->fd);
                c->fd = -1;
                c->due_us = 0;
                return false;
        }
        c->n += (size_t)n;
        c->bytes[c->n] = '\0';
        if (is_whole(c))
                return true;
        expect(c->n < REQUEST_BYTES_MAX, "a request is too large");
        return false;
}

static void respond(connection *c, sink_fn on_request, void *arg)
{
        c->due_us = 0;
        c->n = 0;
        const char *response =
                on_request(event_number(c->bytes), arg)
                        ? "HTTP/1.1 204 No Content\r\n" HEADERS
                        : "HTTP/1.1 500 Internal Server Error\r\nContent-Length: 0\r\n" HEADERS;
        expect(send(c->fd, response, strlen(response), MSG_NOSIGNAL) == (ssize_t)strlen(response), "send");
}

static void take_connection(int epoll_fd, int listening, connection *connections)
{
        int i = 0;

        while (i < CONNECTIONS_MAX && connections[i].fd >= 0)
                i++;
        expect(i < CONNECTIONS_MAX, "too many connections");
        connection *c = &connections[i];
        c->fd = accept4(listening, NULL, NULL, SOCK_CLOEXEC);
        c->n = 0;
        expect(c->fd >= 0, "accept");
        expect(epoll_ctl(epoll_fd, EPOLL_CTL_ADD, c->fd, &(struct epoll_event){EPOLLIN, {.ptr = c}}) == 0,
               "epoll_ctl");
}

/* Returns the milliseconds until the next response is due, or -1 if no request waits. */
static int respond_if_due(connection *connections, sink_fn on_request, void *arg)
{
        long now = now_us(), next_us = 0;

        for (connection *c = connections; c < connections + CONNECTIONS_MAX; c++)
                if (c->due_us > 0 && c->due_us <= now)
                        respond(c, on_request, arg);
                else if (c->due_us > 0 && (next_us == 0 || c->due_us < next_us))
                        next_us = c->due_us;
        return next_us > 0 ? (int)((next_us - now + 999) / 1000) : -1;
}

void sink_serve(int fd, const long *remaining, long delay_ms, sink_fn on_request, void *arg)
{
        static connection connections[CONNECTIONS_MAX];
        struct epoll_event events[EVENTS_MAX];
        int epoll_fd = epoll_create1(EPOLL_CLOEXEC), timeout_ms = -1;

        for (int i = 0; i < CONNECTIONS_MAX; i++)
                connections[i].fd = -1;
        expect(epoll_ctl(epoll_fd, EPOLL_CTL_ADD, fd, &(struct epoll_event){EPOLLIN, {.ptr = NULL}}) == 0,
               "epoll_ctl");
        while (*remaining > 0) {
                int n = epoll_wait(epoll_fd, events, EVENTS_MAX, timeout_ms);

                for (int i = 0; i < n; i++) {
                        connection *c = events[i].data.ptr;

                        if (!c)
                                take_connection(epoll_fd, fd, connections);
                        else if (!receive(c))
                                continue;
                        else if (delay_ms > 0)
                                c->due_us = now_us() + delay_ms * 1000;
                        else
                                respond(c, on_request, arg);
                }
                if (delay_ms > 0)
                        timeout_ms = respond_if_due(connections, on_request, arg);
        }
        close(epoll_fd);
}
