/* SPDX-License-Identifier: Apache-2.0
 *
 * A ledger of a schedule's slots. Three replicas open one schedule and run its events, and meet random faults in simulated time. */
#include "base/wall_clock.h"
#include "broker.h"
#include "fixture.h"
#include "test.h"
#include "world.h"

#include <celadon/celadon.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#define SECONDS(n) ((n)*INT64_C(1000))
#define QUEUE      "digest"
#define CLOCK      "digest.clock"

enum { REPLICAS = 3, FIRST_PORT = 5672, CABLES_MAX = 64, ROUNDS = 30, PERIOD_S = 10, SLOTS_MAX = 1 << 16 };

typedef struct replica {
        party party;
        bool is_running, is_stopping, is_killed;
        bool is_in_job;
} replica;

/* The broker's end of a connection. */
typedef struct cable {
        cel_stream *stream; /* owned; NULL: the cable is unused */
        replica *owner;
} cable;

static struct site {
        fixture_random random;
        broker broker;
        cel_scope *tasks;
        cel_channel *accepted; /* of cable * */
        cable cables[CABLES_MAX];
        replica replicas[REPLICAS];
        replica *publisher; /* of the last event */
        replica *doomed;    /* is to be killed at its next publish but `spared_n` */
        unsigned spared_n;
        bool has_bad_confirms;
        int64_t job_ms_max;
        int64_t clock_went_back_s, excused_until_ms; /* for an event that was in flight at the jump */
} site;

static struct ledger {
        int64_t first_s;
        unsigned runs[SLOTS_MAX]; /* finished runs that stand for each slot */
        unsigned early, overlapping, merged, waiting_max;
} ledger;

static unsigned random_below(int64_t n)
{
        return fixture_random_below(&site.random, (unsigned)n);
}

static int64_t wall_s(void)
{
        return cel__wall_clock_ms() / 1000;
}

static int64_t slot_of(const cel_message *event, const char *member)
{
        json_auto_t *body = json_loadb(event->body, event->body_bytes, 0, NULL);
        struct tm date = {0};

        CHECK(strptime(json_string_value(json_object_get(body, member)), "%Y-%m-%dT%H:%M:%SZ", &date));
        return timegm(&date);
}

/* --- Replicas --------------------------------------------------------------------------------- */

static void run_job(cel_ctx *ctx, replica *r, cel_delivery *delivery)
{
        const int64_t first_s = slot_of(cel_delivery_message(delivery), "first_slot");
        const int64_t slot_s = slot_of(cel_delivery_message(delivery), "slot");

        for (const replica *other = site.replicas; other < site.replicas + REPLICAS; other++)
                ledger.overlapping += other->is_in_job;
        r->is_in_job = true;
        cel_sleep_ms(ctx, 1 + random_below(site.job_ms_max));
        r->is_in_job = false;
        for (int64_t t = first_s; t <= slot_s && !r->is_killed; t += PERIOD_S)
                if (t >= ledger.first_s)
                        ledger.runs[(t - ledger.first_s) / PERIOD_S]++;
        ledger.merged += first_s < slot_s;
        cel_delivery_settle(delivery, CEL_SETTLE_ACK);
}

static int receive_event(cel_ctx *ctx, cel_consumer *consumer, cel_delivery **ret_delivery)
{
        CEL_WITHIN_MS(ctx, SECONDS(2));
        return cel_consumer_receive(ctx, consumer, ret_delivery);
}

/* A fault can fail the start. The replica then ends, and is started again. */
static int run_replica(cel_ctx *ctx, void *arg)
{
        static const cel_queue queue = {.name = QUEUE, .passive = true};
        replica *r = arg;
        cel_transport *transport;
        cel_schedule *schedule = NULL;
        cel_consumer *consumer = NULL;
        cel_delivery *delivery;
        char url[128];

        snprintf(url, sizeof(url), "rabbit://guest:guest@127.0.0.1:%d/",
                 FIRST_PORT + (int)(r - site.replicas));
        CHECK_INT(cel_transport_open(ctx, url, &transport), 0);
        {
                CEL_WITHIN_MS(ctx, SECONDS(10));
                if (cel_schedule_open(ctx, transport, &(cel_schedule_options){"every 10s", .queue = QUEUE},
                                      &schedule) >= 0)
                        cel_consumer_open(ctx, transport,
                                          &(cel_consumer_options){.queue = &queue, .prefetch = 1}, &consumer);
        }
        while (consumer && !r->is_stopping)
                if (receive_event(ctx, consumer, &delivery) >= 0)
                        run_job(ctx, r, delivery);
        CEL_WITHIN_MS(ctx, SECONDS(10));
        cel_schedule_close(ctx, schedule);
        if (consumer)
                cel_consumer_close(ctx, consumer);
        cel_transport_close(ctx, transport);
        return 0;
}

static void note_end(party *p, int result)
{
        (void)result;
        cel__container(p, replica, party)->is_running = false;
}

static void start_missing_replicas(void)
{
        for (replica *r = site.replicas; r < site.replicas + REPLICAS; r++)
                if (!r->is_running) {
                        *r = (replica){.party = {.name = "replica", .on_end = note_end}, .is_running = true};
                        world_join(&r->party, run_replica, r);
                }
}

static void stop_replica(cel_ctx *ctx, replica *r)
{
        r->is_stopping = true;
        while (r->is_running)
                cel_sleep_ms(ctx, SECONDS(1));
}

/* The broker hears nothing more from the replica, whose unfinished job does not count. */
static void kill_replica(replica *r)
{
        r->is_killed = r->is_stopping = true;
        for (cable *c = site.cables; c < site.cables + CABLES_MAX; c++)
                if (c->stream && c->owner == r)
                        cel_stream_close(c->stream);
}

/* --- The broker ------------------------------------------------------------------------------- */

static int accept_client(cel_ctx *ctx, void *unused, uint16_t port, int fd)
{
        replica *owner = &site.replicas[port - FIRST_PORT];
        cable *c = site.cables;

        (void)ctx, (void)unused;
        if (owner->is_killed)
                return ECONNREFUSED;
        while (c->stream)
                CHECK(++c < site.cables + CABLES_MAX);
        c->owner = owner;
        CHECK_INT(cel_stream_from_fd(fd, "client", &c->stream), 0);
        CHECK_INT(cel_channel_try_send(site.accepted, &c), 0);
        return 0;
}

static int serve_client(cel_ctx *ctx, void *arg)
{
        cable *c = arg;

        broker_serve(ctx, &site.broker, c->stream, c->owner);
        cel_stream_unref(CEL_TAKE(c->stream));
        return 0;
}

static int serve_clients(cel_ctx *ctx, void *unused)
{
        cable *c;

        (void)unused;
        while (cel_channel_receive(ctx, site.accepted, &c) >= 0)
                CHECK_INT(cel_spawn(ctx, site.tasks, "client", serve_client, c, NULL), 0);
        return 0;
}

static void check_event(const cel_message *event)
{
        const int64_t excused_s = world_now_ms() < site.excused_until_ms ? site.clock_went_back_s : 0;
        cel_queue_state queue = {0};

        ledger.early += slot_of(event, "slot") > wall_s() + excused_s;
        broker_begin(&site.broker);
        store_inspect(&site.broker.vhost.store, QUEUE, &queue);
        broker_commit(&site.broker);
        if (queue.messages + 1 > ledger.waiting_max)
                ledger.waiting_max = queue.messages + 1;
}

static broker_fate watch_publish(void *peer, const cel_message *message)
{
        if (strcmp(message->routing_key, QUEUE) == 0) {
                site.publisher = peer;
                check_event(message);
        }
        if (peer == site.doomed && site.spared_n-- == 0) {
                kill_replica(CEL_TAKE(site.doomed));
                return (broker_fate){.is_nacked = random_below(2)};
        }
        if (!site.has_bad_confirms)
                return (broker_fate){0};
        return (broker_fate){.is_nacked = random_below(3) == 0, .confirm_ms = random_below(SECONDS(3))};
}

/* --- Faults ----------------------------------------------------------------------------------- */

typedef void fault(cel_ctx *ctx);

static void stop_publisher(cel_ctx *ctx)
{
        stop_replica(ctx, site.publisher);
}

static void stop_all_replicas(cel_ctx *ctx)
{
        for (replica *r = site.replicas; r < site.replicas + REPLICAS; r++)
                stop_replica(ctx, r);
        cel_sleep_ms(ctx, random_below(SECONDS(600)));
}

static void slow_down_jobs(cel_ctx *ctx)
{
        site.job_ms_max = SECONDS(8 * PERIOD_S);
        cel_sleep_ms(ctx, SECONDS(150));
        site.job_ms_max = SECONDS(1);
}

/* The kill comes just before or after the broker stores an event or a state. */
static void kill_publisher(cel_ctx *ctx)
{
        site.doomed = site.publisher;
        site.spared_n = random_below(3);
        cel_sleep_ms(ctx, SECONDS(3 * PERIOD_S));
        site.doomed = NULL;
}

static void kill_all_replicas(cel_ctx *ctx)
{
        kill_publisher(ctx);
        for (replica *r = site.replicas; r < site.replicas + REPLICAS; r++)
                kill_replica(r);
        stop_all_replicas(ctx);
}

static void freeze_publisher(cel_ctx *ctx)
{
        site.publisher->party.frozen_until_ms = world_now_ms() + random_below(SECONDS(300));
        world_sleep_until_ms(ctx, site.publisher->party.frozen_until_ms);
}

static void cut_one_connection(cel_ctx *ctx)
{
        (void)ctx;
        for (cable *c = site.cables; c < site.cables + CABLES_MAX; c++)
                if (c->stream && c->owner == site.publisher && random_below(2)) {
                        cel_stream_close(c->stream);
                        return;
                }
}

/* The crash loses the messages whose confirms are outstanding. */
static void spoil_confirms_and_crash(cel_ctx *ctx)
{
        site.has_bad_confirms = true;
        cel_sleep_ms(ctx, random_below(SECONDS(60)));
        broker_crash(&site.broker);
        site.has_bad_confirms = false;
}

static void raise_alarm(cel_ctx *ctx)
{
        broker_set_alarm(&site.broker, true);
        cel_sleep_ms(ctx, random_below(SECONDS(200)));
        broker_set_alarm(&site.broker, false);
}

static void delete_clock_queue(cel_ctx *ctx)
{
        (void)ctx;
        broker_delete_queue(&site.broker, CLOCK);
}

static void time_out_state(cel_ctx *ctx)
{
        (void)ctx;
        broker_time_out_consumers(&site.broker, CLOCK);
}

/* A jump back by more than five minutes resets the state. */
static void shift_wall_clock(cel_ctx *ctx)
{
        const int64_t shift_s = 1 + random_below(1200);

        world_shift_wall_clock_ms(SECONDS(shift_s));
        cel_sleep_ms(ctx, random_below(SECONDS(60)));
        world_shift_wall_clock_ms(-SECONDS(shift_s));
        site.clock_went_back_s = shift_s;
        site.excused_until_ms = world_now_ms() + 1;
        cel_sleep_ms(ctx, SECONDS(300));
}

/* As a policy's message-ttl, which applies to both queues. */
static void inject_with_ttl(cel_ctx *ctx, fault *inject)
{
        CHECK(sql_script(&site.broker.vhost.store.db, "UPDATE queues SET ttl_ms = 15000") >= 0);
        cel_sleep_ms(ctx, SECONDS(2 * PERIOD_S));
        inject(ctx);
        CHECK(sql_script(&site.broker.vhost.store.db, "UPDATE queues SET ttl_ms = -1") >= 0);
}

static void expire_waiting_events(cel_ctx *ctx)
{
        inject_with_ttl(ctx, slow_down_jobs);
}

static void expire_frozen_state(cel_ctx *ctx)
{
        inject_with_ttl(ctx, freeze_publisher);
}

/* --- The ledger ------------------------------------------------------------------------------- */

static void inject_faults(cel_ctx *ctx, fault *const *faults)
{
        unsigned faults_n = 0;

        while (faults[faults_n])
                faults_n++;
        start_missing_replicas();
        cel_sleep_ms(ctx, SECONDS(3 * PERIOD_S));
        for (unsigned round = 0; round < ROUNDS; round++) {
                faults[round < faults_n ? round : random_below(faults_n)](ctx);
                start_missing_replicas();
                cel_sleep_ms(ctx, SECONDS(PERIOD_S) + random_below(SECONDS(40)));
        }
}

/* Returns the number of due slots. */
static int run_site(cel_ctx *ctx, void *faults)
{
        broker_open(ctx, &site.broker);
        site.broker.on_publish = watch_publish;
        CHECK_INT(cel_channel_new(sizeof(cable *), CABLES_MAX, &site.accepted), 0);
        CHECK_INT(cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &site.tasks), 0);
        CHECK_INT(cel_spawn(ctx, site.tasks, "clients", serve_clients, NULL, NULL), 0);
        CHECK_INT(cel_spawn(ctx, site.tasks, "time", broker_keep_time, &site.broker, NULL), 0);
        ledger = (struct ledger){.first_s = (wall_s() / PERIOD_S + 1) * PERIOD_S};
        inject_faults(ctx, faults);
        cel_sleep_ms(ctx, SECONDS(120));
        start_missing_replicas();
        const int due = (int)((wall_s() - ledger.first_s) / PERIOD_S + 1);

        cel_sleep_ms(ctx, SECONDS(PERIOD_S));
        stop_all_replicas(ctx);
        cel_scope_cancel(site.tasks);
        cel_scope_close(ctx, site.tasks);
        cel_channel_unref(site.accepted);
        broker_close(&site.broker);
        return due;
}

/* `faults` ends with NULL. Checks that no slot is missed or early, and returns the number of repeated slots. */
static unsigned run_ledger(fault *const *faults)
{
        unsigned missed = 0, repeated = 0;

        CHECK(!world_party());
        if (!ledger.first_s)
                world_begin(test_seed(), accept_client, NULL);
        site = (struct site){.random = fixture_random_new(), .job_ms_max = SECONDS(1)};
        const int due = world_run("test", run_site, (void *)faults);

        for (int i = 0; i < due; i++) {
                missed += ledger.runs[i] == 0;
                repeated += ledger.runs[i] > 1;
        }
        printf("# %d slots, %u missed, %u early, %u repeated; %u merged runs, %u overlaps, at most %u waiting\n",
               due, missed, ledger.early, repeated, ledger.merged, ledger.overlapping, ledger.waiting_max);
        CHECK(due > ROUNDS);
        CHECK_INT(missed, 0);
        CHECK_INT(ledger.early, 0);
        return repeated;
}

/* A stop requeues the event that the replica has prefetched, so a second event can wait. */
TEST(stops_alarms_and_slow_jobs_neither_repeat_nor_overlap_runs)
{
        CHECK_INT(run_ledger((fault *const[]){stop_publisher, stop_all_replicas, raise_alarm, slow_down_jobs,
                                              NULL}),
                  0);
        CHECK_INT(ledger.overlapping, 0);
        CHECK(ledger.merged > 0);
        CHECK(ledger.waiting_max <= 2);
}

TEST(events_do_not_pile_up_behind_slow_jobs)
{
        CHECK_INT(run_ledger((fault *const[]){slow_down_jobs, NULL}), 0);
        CHECK_INT(ledger.waiting_max, 1);
}

TEST(a_kill_at_any_step_repeats_at_most_two_slots)
{
        CHECK(run_ledger((fault *const[]){kill_publisher, NULL}) <= 2 * ROUNDS);
}

TEST(a_message_ttl_loses_no_waiting_event)
{
        CHECK_INT(run_ledger((fault *const[]){expire_waiting_events, NULL}), 0);
        CHECK(ledger.waiting_max <= 2);
}

TEST(a_standby_covers_the_slots_of_a_frozen_replica_whose_state_expires)
{
        CHECK(run_ledger((fault *const[]){expire_frozen_state, NULL}) > 0);
}

TEST(no_mix_of_faults_loses_a_slot)
{
        run_ledger((fault *const[]){stop_publisher, stop_all_replicas, slow_down_jobs, kill_publisher,
                                    kill_all_replicas, freeze_publisher, cut_one_connection,
                                    spoil_confirms_and_crash, raise_alarm, delete_clock_queue, time_out_state,
                                    shift_wall_clock, NULL});
        CHECK(ledger.waiting_max <= 3);
}
