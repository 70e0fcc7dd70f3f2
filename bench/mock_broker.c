/* SPDX-License-Identifier: Apache-2.0
 *
 * A mock that stands in RabbitMQ's place: it counts messages, confirms all that have come at once with one basic.ack, and keeps none. Every
 * login is right, and every request is granted. queue.purge tells how many messages came since the last one. Prints its port. */
#include "wire/amqp_frame.h"
#include "wire/bytes.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
        PROTOCOL_HEADER_BYTES = 8,
        FRAME_BYTES_MAX = 128 * 1024,
        READ_BYTES = 256 * 1024,
        ANSWER_BYTES_MAX = 1024 * 1024,
        BACKLOG = 16,
        CHANNELS_MAX = 127,
        BODY_SIZE_AT = 4, /* in a content header */
};

typedef struct channel {
        uint64_t left;         /* of the body that is coming */
        uint64_t n, confirmed; /* messages */
} channel;

typedef struct connection {
        int fd;
        cel__buf in, out;
        channel channels[CHANNELS_MAX + 1];
} connection;

static atomic_uint messages; /* since the last queue.purge */

static void exit_on_error(int r, const char *operation)
{
        if (r >= 0)
                return;
        fprintf(stderr, "%s: %d\n", operation, r);
        exit(1);
}

static void put_method(connection *c, uint16_t number, amqp_method_number_t id, const void *method)
{
        exit_on_error(cel__frame_put_method(&c->out, number, id, method), "an answer");
}

/* In AMQP the answer to a request has the next number. Its fields are 0 and "", but for the count. */
static void answer_method(connection *c, const cel__frame *frame)
{
        static const amqp_connection_tune_t tune = {.channel_max = CHANNELS_MAX,
                                                    .frame_max = FRAME_BYTES_MAX};
        amqp_method_number_t id = cel__get_u32(frame->payload);
        union {
                amqp_queue_declare_ok_t declared;
                amqp_queue_purge_ok_t purged;
        } ok = {0};

        switch (id) {
        case AMQP_CONNECTION_START_OK_METHOD:
                put_method(c, 0, AMQP_CONNECTION_TUNE_METHOD, &tune);
                break;
        case AMQP_CONNECTION_TUNE_OK_METHOD:
        case AMQP_BASIC_PUBLISH_METHOD:
                break;
        case AMQP_QUEUE_PURGE_METHOD:
                ok.purged.message_count = atomic_exchange(&messages, 0);
                /* fall through */
        default:
                put_method(c, frame->channel, id + 1, &ok);
        }
}

static void take_frame(connection *c, const cel__frame *frame)
{
        if (frame->type == CEL__FRAME_METHOD) {
                answer_method(c, frame);
        } else if (frame->type == CEL__FRAME_HEARTBEAT) {
                exit_on_error(cel__frame_put_heartbeat(&c->out), "a heartbeat");
        } else {
                channel *on = &c->channels[frame->channel];

                on->left = frame->type == CEL__FRAME_HEADER ? cel__get_u64(frame->payload + BODY_SIZE_AT)
                                                            : on->left - frame->payload_bytes;
                on->n += on->left == 0;
        }
}

/* All that has come is counted before any of it is confirmed. */
static void confirm_messages(connection *c)
{
        for (uint16_t i = 1; i <= CHANNELS_MAX; i++) {
                channel *on = &c->channels[i];
                const amqp_basic_ack_t ack = {.delivery_tag = on->n, .multiple = true};

                if (on->n == on->confirmed)
                        continue;
                atomic_fetch_add(&messages, (unsigned)(on->n - on->confirmed));
                on->confirmed = on->n;
                put_method(c, i, AMQP_BASIC_ACK_METHOD, &ack);
        }
}

static bool receive_bytes(connection *c)
{
        ssize_t n = recv(c->fd, cel__buf_reserve(&c->in, READ_BYTES, NULL), READ_BYTES, 0);

        if (n > 0)
                cel__buf_commit(&c->in, (size_t)n);
        return n > 0;
}

static bool send_answers(connection *c)
{
        size_t n = cel__buf_used(&c->out);
        bool sent = n == 0 || send(c->fd, cel__buf_head(&c->out), n, MSG_NOSIGNAL) == (ssize_t)n;

        cel__buf_clear(&c->out, SIZE_MAX);
        return sent;
}

static void *serve_client(void *arg)
{
        connection *c = arg;
        const amqp_connection_start_t start = {.version_minor = 9,
                                               .mechanisms = amqp_cstring_bytes("PLAIN AMQPLAIN"),
                                               .locales = amqp_cstring_bytes("en_US")};
        cel__frame frame;
        size_t consumed;
        int r = 0;

        while (cel__buf_used(&c->in) < PROTOCOL_HEADER_BYTES && receive_bytes(c))
                ;
        cel__buf_consume(&c->in, PROTOCOL_HEADER_BYTES);
        put_method(c, 0, AMQP_CONNECTION_START_METHOD, &start);
        while (send_answers(c) && receive_bytes(c)) {
                while ((r = cel__frame_parse(cel__buf_head(&c->in), cel__buf_used(&c->in), FRAME_BYTES_MAX,
                                             &frame, &consumed)) > 0) {
                        take_frame(c, &frame);
                        cel__buf_consume(&c->in, consumed);
                }
                exit_on_error(r, "a frame");
                confirm_messages(c);
        }
        close(c->fd);
        cel__buf_fini(&c->in);
        cel__buf_fini(&c->out);
        free(c);
        return NULL;
}

int main(void)
{
        struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
        socklen_t bytes = sizeof(address);
        int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1;
        pthread_t thread;

        exit_on_error(bind(listener, (struct sockaddr *)&address, bytes), "bind");
        exit_on_error(listen(listener, BACKLOG), "listen");
        exit_on_error(getsockname(listener, (struct sockaddr *)&address, &bytes), "getsockname");
        printf("%d\n", ntohs(address.sin_port));
        fflush(stdout);
        for (;;) {
                connection *c = calloc(1, sizeof(*c));

                exit_on_error(c ? 0 : -1, "calloc");
                c->fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
                exit_on_error(c->fd, "accept");
                setsockopt(c->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
                cel__buf_init(&c->in, FRAME_BYTES_MAX + 2 * READ_BYTES);
                cel__buf_init(&c->out, ANSWER_BYTES_MAX);
                exit_on_error(-pthread_create(&thread, NULL, serve_client, c), "a thread");
                pthread_detach(thread);
        }
}
