/* SPDX-License-Identifier: Apache-2.0
 *
 * When a connection that is lost is tried again: against a socket that hangs up on everybody. And in which order a new one's
 * channels are restored. */
#include "amqp/test_connection.h"
#include "test.h"

#include <arpa/inet.h>
#include <celadon/log.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

typedef struct door {
        fixture f;
        int fd;
        uint16_t port;
        cel__amqp_retry retry;
        cel__amqp *amqp;
} door;

static int open_amqp(cel_ctx *ctx, void *arg)
{
        door *d = arg;
        cel__amqp_options options = {.name = "test", .retry = d->retry, .body_bytes_max = 1000};
        char text[64], why[200];

        snprintf(text, sizeof(text), "rabbit://127.0.0.1:%u/", d->port);
        CHECK_INT(cel__url_parse(text, &options.url, why, sizeof(why)), 0);
        return cel__amqp_open(ctx, &options, &d->amqp);
}

static door door_new(const cel__amqp_retry *retry)
{
        struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
        socklen_t n = sizeof(address);
        door d = {.f = fixture_new(), .retry = *retry};

        d.fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        CHECK_INT(bind(d.fd, (struct sockaddr *)&address, n), 0);
        CHECK_INT(listen(d.fd, 8), 0);
        CHECK_INT(getsockname(d.fd, (struct sockaddr *)&address, &n), 0);
        d.port = ntohs(address.sin_port);
        CHECK_RESULT(fixture_spawn(&d.f, "open", open_amqp, &d), 0);
        return d;
}

static void door_free(door *d)
{
        cel__amqp_free(d->amqp);
        fixture_free(&d->f);
        close(d->fd);
}

/* Somebody is at the door now: hang up on him, and let him notice. */
static bool slam(door *d)
{
        int fd = accept(d->fd, NULL, NULL);

        if (fd < 0)
                return false;
        close(fd);
        while (d->amqp->state != CONN_DOWN)
                fixture_settle(&d->f);
        fixture_settle(&d->f);
        return true;
}

/* The kernel may need a moment until he is. */
static void await_and_slam(door *d)
{
        while (!slam(d))
                fixture_settle(&d->f);
}

TEST(with_a_schedule_it_is_tried_again_at_its_times)
{
        static const int waits_ms[] = {2000, 4000, 6000, 7000, 7000};
        door d = door_new(&(cel__amqp_retry){.scheduled = true,
                                             .delay_ms = 1000,
                                             .interval_ms = 1000,
                                             .interval_step_ms = 2000,
                                             .interval_ms_max = 6000});

        await_and_slam(&d);
        for (size_t i = 0; i < sizeof(waits_ms) / sizeof(waits_ms[0]); i++) {
                fixture_advance_ms(&d.f, waits_ms[i] - 1);
                CHECK_INT(d.amqp->state, CONN_DOWN);
                fixture_advance_ms(&d.f, 2);
                await_and_slam(&d);
        }
        door_free(&d);
}

TEST(with_splay_nobody_knows_when_exactly)
{
        enum { CLIENTS = 6, STEP_MS = 50 };
        int64_t first_ms = 0;
        bool differ = false;

        for (int i = 0; i < CLIENTS; i++) {
                door d = door_new(&(cel__amqp_retry){.scheduled = true, .delay_ms = 1000, .splay_ms = 20000});
                int64_t ms = 0;

                await_and_slam(&d);
                while (d.amqp->state == CONN_DOWN) {
                        fixture_advance_ms(&d.f, STEP_MS);
                        ms += STEP_MS;
                }
                CHECK(ms >= 1000 && ms <= 21000 + STEP_MS);
                first_ms = i == 0 ? ms : first_ms;
                differ |= ms != first_ms;
                door_free(&d);
        }
        CHECK(differ);
}

TEST(without_a_schedule_it_is_tried_again_soon)
{
        door d = door_new(&(cel__amqp_retry){0});

        for (int i = 0; i < 10; i++) {
                await_and_slam(&d);
                fixture_advance_ms(&d.f, 199);
                CHECK_INT(d.amqp->state, CONN_DOWN);
                fixture_advance_ms(&d.f, 2000);
        }
        door_free(&d);
}

static void count_downs(cel_log_level level, const char *line, void *arg)
{
        (void)level;
        *(unsigned *)arg += strstr(line, "TRANSPORT-DOWN") != NULL;
}

TEST(that_nobody_listens_is_told_when_it_lasts_longer_than_a_restart)
{
        unsigned told = 0;
        int ms = 0;

        cel_log_set_sink(count_downs, &told);
        door d = door_new(&(cel__amqp_retry){0});
        await_and_slam(&d);
        CHECK_INT(told, 1);
        shutdown(d.fd, SHUT_RDWR);
        for (; told == 1 && ms < 20000; ms += 100) {
                fixture_advance_ms(&d.f, 100);
                while (d.amqp->state != CONN_DOWN)
                        fixture_settle(&d.f);
        }
        CHECK_INT(told, 2);
        CHECK(ms >= 9900);
        door_free(&d);
        cel_log_set_sink(NULL, NULL);
}

static int await_up(cel_ctx *ctx, void *arg)
{
        unsigned attempts = 1;

        return cel__amqp_await_up(ctx, arg, &attempts);
}

typedef struct errand {
        cel__amqp *amqp;
        unsigned *attempts;
} errand;

static int await_up_again(cel_ctx *ctx, void *arg)
{
        const errand *e = arg;

        return cel__amqp_await_up(ctx, e->amqp, e->attempts);
}

/* Not that it is closed, which would be news of its own transport. */
TEST(who_waits_for_a_broker_that_hangs_up_is_told_that_there_is_no_connection)
{
        door d = door_new(&(cel__amqp_retry){0});
        fixture_actor *waiting = fixture_act(&d.f, FIXTURE_TASK, "waiting", await_up, d.amqp);

        await_and_slam(&d);
        CHECK_DONE(waiting, CEL_ECONNECT);
        door_free(&d);
}

/* CEL_ETIMEDOUT would claim that the caller's deadline has passed. */
TEST(a_silent_broker_uses_up_the_attempts_with_a_connection_error)
{
        door d = door_new(&(cel__amqp_retry){0});
        fixture_actor *waiting = fixture_act(&d.f, FIXTURE_TASK, "waiting", await_up, d.amqp);

        while (d.amqp->state != CONN_GREETING)
                fixture_settle(&d.f);
        fixture_advance_ms(&d.f, 9999);
        CHECK_WAITS(waiting);
        fixture_advance_ms(&d.f, 2);
        CHECK_DONE(waiting, CEL_ECONNECT);
        door_free(&d);
}

TEST(who_sees_late_that_it_is_connected_has_an_attempt_left)
{
        test_connection t;
        unsigned attempts = 1;

        test_connection_init(&t);
        t.amqp.state = CONN_DOWN;
        errand e = {&t.amqp, &attempts};
        fixture_actor *waiting = fixture_act(&t.f, FIXTURE_TASK, "waiting", await_up_again, &e);
        pthread_mutex_lock(&t.amqp.mutex);
        t.amqp.attempts_failed = 2;
        t.amqp.state = CONN_OPEN;
        conn_wake_publishers_locked(&t.amqp);
        pthread_mutex_unlock(&t.amqp.mutex);
        fixture_settle(&t.f);
        CHECK_DONE(waiting, 0);
        CHECK_INT(attempts, 1);
        test_connection_fini(&t);
}

/* --- Restoring -------------------------------------------------------------------------------- */

static int restore(cel_ctx *ctx, void *arg)
{
        bool retry = false;

        return channels_reconcile(ctx, arg, &retry);
}

/* The broker answers what each channel asked for last. */
static unsigned answer_all(test_connection *t, amqp_method_number_t wanted)
{
        amqp_method_number_t id;
        amqp_pool_t pool;
        unsigned n = 0;
        uint16_t number;
        void *method;

        init_amqp_pool(&pool, 1024);
        for (; test_connection_next(t, &pool, &number, &id, &method); n++) {
                expectation *expected = &t->amqp.channels[number]->expected;

                CHECK_INT(id, wanted);
                *expected->met = true;
                cel__wait_finish(expected->wait, 0);
        }
        empty_amqp_pool(&pool);
        return n;
}

/* Or else a thousand channels would take a thousand times as long as one. */
TEST(channels_are_restored_side_by_side)
{
        enum { CHANNELS = 5 };
        cel__amqp_channel channels[CHANNELS + 1];
        test_connection t;

        test_connection_init(&t);
        for (uint16_t i = 1; i <= CHANNELS; i++) {
                test_channel_init(&t, &channels[i], i);
                channels[i].open = false;
                channel_disturb(&channels[i]);
                t.amqp.channels[i] = &channels[i];
        }
        t.amqp.channels_n = CHANNELS;
        fixture_actor *task = fixture_act(&t.f, FIXTURE_TASK, "restore", restore, &t.amqp);
        fixture_settle(&t.f);
        CHECK_INT(answer_all(&t, AMQP_CHANNEL_OPEN_METHOD), CHANNELS);
        fixture_settle(&t.f);
        CHECK_DONE(task, 0);
        for (unsigned i = 1; i <= CHANNELS; i++)
                CHECK(cel__amqp_channel_is_settled(&channels[i]));
        test_connection_fini(&t);
}

/* --- Closing ---------------------------------------------------------------------------------- */

static int close_channel(cel_ctx *ctx, void *channel)
{
        return channel_close(ctx, channel);
}

/* Send `n` acknowledgements, each `gap_ms` before the next step, and close the channel. */
static void check_close(unsigned n, int64_t gap_ms, int64_t wait_ms)
{
        cel__amqp_channel channel;
        test_connection t;

        test_connection_init(&t);
        test_channel_init(&t, t.amqp.channels[1] = &channel, 1);
        for (uint64_t tag = 1; tag <= n; tag++) {
                CHECK_INT(arrivals_add(&channel.arrivals, tag, -1), 0);
                arrivals_ack(&channel.arrivals, tag);
                CHECK_INT(channel_put_acks_locked(&channel), 0);
                fixture_advance_ms(&t.f, gap_ms);
        }
        cel__buf_clear(&t.amqp.out, 0);
        fixture_actor *task = fixture_act(&t.f, FIXTURE_TASK, "close", close_channel, &channel);
        fixture_settle(&t.f);
        fixture_advance_ms(&t.f, 1000); /* the broker is slow to read */
        if (wait_ms > 0) {
                CHECK_INT(answer_all(&t, AMQP_BASIC_QOS_METHOD), 1);
                fixture_settle(&t.f);
                fixture_advance_ms(&t.f, wait_ms - 1);
                CHECK_INT(cel__buf_used(&t.amqp.out), 0);
                fixture_advance_ms(&t.f, 2);
        }
        CHECK_INT(answer_all(&t, AMQP_CHANNEL_CLOSE_METHOD), 1);
        fixture_settle(&t.f);
        CHECK_DONE(task, 0);
        arrivals_fini(&channel.arrivals);
        test_connection_fini(&t);
}

TEST(a_channel_waits_before_it_closes_only_after_a_burst_of_acknowledgements)
{
        check_close(33, 0, 250);
        check_close(33, 100, 150);
        check_close(32, 0, 0);
        check_close(33, 250, 0);
}
