/* SPDX-License-Identifier: Apache-2.0 */
#include "worker/test_worker.h"
#include "base/wall_clock.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static const site *current_site; /* borrowed */

/* Replaces the library's function in this program. Tests without a site get the real time. */
int64_t cel__wall_clock_ns(void)
{
        const int64_t epoch_ms = 1800000000000;
        struct timespec now;

        if (current_site)
                return cel_time_add_ms(cel_clock_now(current_site->f.clock),
                                       epoch_ms + current_site->wall_offset_ms)
                        .ns;
        clock_gettime(CLOCK_REALTIME, &now);
        return (int64_t)now.tv_sec * CEL_NS_PER_S + now.tv_nsec;
}

static void keep_log_line(cel_log_level level, const char *line, void *arg)
{
        site *s = arg;
        size_t used = strlen(s->log);

        (void)level;
        if (!s->log_filter || strstr(line, s->log_filter))
                snprintf(s->log + used, sizeof(s->log) - used, "%s\n", line);
}

unsigned count_in_log(const site *s, const char *text)
{
        unsigned n = 0;

        for (const char *at = s->log; (at = strstr(at, text)); at++)
                n++;
        return n;
}

int handle_as_scripted(cel_ctx *ctx, const cel_notification *event, void *arg)
{
        site *s = arg;

        s->attempts++;
        s->last_attempt = event->attempt;
        s->last_priority = event->raw->has_priority ? event->raw->priority : -1;
        snprintf(s->last_routing_key, sizeof(s->last_routing_key), "%s",
                 event->routing_key ? event->routing_key : "");
        if (s->sleep_ms > 0)
                cel_sleep_ms(ctx, s->sleep_ms);
        return s->reason ? cel_notification_reject(event, s->reason) : s->result;
}

/* --- Tasks ------------------------------------------------------------------------------------ */

static int open_memory(cel_ctx *ctx, void *arg)
{
        return cel_transport_open(ctx, "memory://worker", &((site *)arg)->transport);
}

int run_worker(cel_ctx *ctx, void *arg)
{
        site *s = arg;

        return cel_worker_run(ctx, s->transport, &s->options);
}

int declare_queue(cel_ctx *ctx, void *arg)
{
        site *s = arg;
        int r = cel_transport_declare_queue(ctx, s->transport, &s->queue);

        cel_transport_forget_queue(s->transport, &s->queue);
        return r;
}

int publish_message(cel_ctx *ctx, void *arg)
{
        site *s = arg;

        return cel_publish(ctx, s->transport, &s->message, CEL_PUBLISH_MANDATORY);
}

int inspect_queue(cel_ctx *ctx, void *arg)
{
        site *s = arg;

        return cel_transport_inspect_queue(ctx, s->transport, s->queue.name, &s->state);
}

static int take_message(cel_ctx *ctx, void *arg)
{
        site *s = arg;
        int r = cel_consumer_open(ctx, s->transport,
                                  &(cel_consumer_options){.queue = &s->queue, .prefetch = 1}, &s->consumer);

        return r < 0 ? r : cel_consumer_receive(ctx, s->consumer, &s->taken);
}

int remove_message(cel_ctx *ctx, void *arg)
{
        site *s = arg;

        cel_delivery_settle(s->taken, CEL_SETTLE_ACK);
        return cel_consumer_close(ctx, s->consumer);
}

/* --- Steps ------------------------------------------------------------------------------------ */

void act(site *s, cel_task_fn fn)
{
        CHECK_RESULT(fixture_spawn(&s->f, "actor", fn, s), 0);
}

static site *site_alloc(void)
{
        site *s = calloc(1, sizeof(*s));

        CHECK(s);
        s->f = fixture_new();
        s->options = (cel_worker_options){.pool = POOL, .on_notification = handle_as_scripted, .arg = s};
        s->message = (cel_message){.exchange = "openstack",
                                   .routing_key = "notifications.info",
                                   .body = EVENT,
                                   .body_bytes = strlen(EVENT)};
        current_site = s;
        cel_log_set_sink(keep_log_line, s);
        return s;
}

site *site_new(void)
{
        site *s = site_alloc();

        act(s, open_memory);
        s->queue = (cel_queue){.exchange = "openstack"};
        act(s, declare_queue);
        return s;
}

site *site_new_scripted(void)
{
        site *s = site_alloc();

        s->scripted = malloc(sizeof(bus));
        CHECK(s->scripted);
        bus_init(s->scripted, &s->f);
        s->scripted->only_counts = true;
        s->transport = s->scripted->transport;
        return s;
}

void start(site *s)
{
        s->worker = fixture_spawn(&s->f, "worker", run_worker, s);
}

void ask_to_stop(site *s)
{
        cel_future_complete(s->f.runtime->stop, 0, NULL);
        fixture_settle(&s->f);
}

void stop(site *s)
{
        ask_to_stop(s);
        CHECK_RESULT(s->worker, 0);
}

void cancel_worker(site *s)
{
        cel_task_cancel(s->worker);
        fixture_settle(&s->f);
        CHECK_RESULT(s->worker, CEL_ECANCELED);
}

void site_free(site *s)
{
        if (s->scripted)
                bus_fini(s->scripted);
        else
                cel_transport_free(s->transport);
        current_site = NULL;
        fixture_free(&s->f);
        cel_log_set_sink(NULL, NULL);
        for (unsigned i = 0; i < BUS_MESSAGES_MAX; i++)
                cel_headers_free(s->redelivered_headers[i]);
        free(s->scripted);
        free(s);
}

void publish(site *s, unsigned n)
{
        while (n-- > 0)
                act(s, publish_message);
}

void redeliver(site *s, unsigned subscription, int64_t delivery_count)
{
        bus *b = s->scripted;
        const cel__subscription_options *options = &b->subscriptions[subscription].options;
        unsigned n = b->messages_n++;
        cel_headers *headers;

        CHECK_INT(cel_headers_new(&headers), 0);
        CHECK_INT(cel_headers_set_int(headers, "x-delivery-count", delivery_count), 0);
        s->redelivered_headers[n] = headers;
        snprintf(b->bodies[n], sizeof(b->bodies[n]), "%u", n);
        b->messages[n] = (cel_message){.body = b->bodies[n],
                                       .body_bytes = strlen(b->bodies[n]),
                                       .message_id = b->bodies[n],
                                       .headers = headers,
                                       .redelivered = true};
        b->settled[n] = '-';
        options->on_delivery(
                options->arg,
                &(cel__delivery){.message = &b->messages[n],
                                 .queue = POOL,
                                 .ticket = {.channel = b, .tag = n, .incarnation = b->incarnation}});
        fixture_settle(&s->f);
}

site *with_plain_queue(site *s)
{
        s->options.pool = NULL;
        s->options.queue = s->message.routing_key = POOL;
        s->message.exchange = "";
        return s;
}

bool has_queue(site *s, const char *name)
{
        s->queue = (cel_queue){.name = name};
        return cel_task_future(fixture_spawn(&s->f, "actor", inspect_queue, s))->status == 0;
}

void fail_first_attempts(site *s, unsigned n)
{
        s->result = CEL_EIO;
        start(s);
        publish(s, n);
}

unsigned count_ready(site *s, const char *queue)
{
        s->queue = (cel_queue){.name = queue};
        act(s, inspect_queue);
        return s->state.messages;
}

void check_queues(site *s, unsigned in_pool, unsigned dead)
{
        CHECK_INT(count_ready(s, POOL), in_pool);
        CHECK_INT(count_ready(s, DEAD), dead);
}

const cel_message *take_first(site *s, const char *queue)
{
        s->queue = (cel_queue){.name = queue, .passive = true};
        act(s, take_message);
        return cel_delivery_message(s->taken);
}

void check_header(const cel_message *message, const char *name, const char *expected)
{
        cel_auto_free char *value = NULL;

        CHECK_INT(cel_headers_get_str(message->headers, name, &value), expected ? 0 : CEL_ENOTFOUND);
        if (expected)
                CHECK_STR(value, expected);
}

void advance_seconds(site *s, unsigned seconds)
{
        while (seconds-- > 0)
                fixture_advance_ms(&s->f, SECOND);
}
