/* SPDX-License-Identifier: Apache-2.0
 *
 * schedule_probe URL OPTIONS opens a schedule until SIGTERM, and prints each change of its statistics as a JSON line. OPTIONS is a JSON object with
 * members of cel_schedule_options. With "consumes": true, the probe also prints and acknowledges each event. With "run_ms", a worker
 * with the given "concurrency" prints the beginning and the end of each run instead.
 *
 * Without arguments, the probe reads lines "AFTER ZONE EXPRESSION", and prints the next slot for each line. */
#include <celadon/celadon.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { POLL_MS = 50, LINE_BYTES = 512 };

static int print_next_slots(void)
{
        char line[LINE_BYTES], why[LINE_BYTES];

        while (fgets(line, sizeof(line), stdin)) {
                char *rest = line;
                const int64_t after_s = strtoll(strsep(&rest, " "), NULL, 10);
                cel_schedule_options options = {.timezone = strsep(&rest, " ")};
                int64_t slot_s;

                options.expression = strsep(&rest, "\n");
                if (cel_schedule_next(&options, after_s, &slot_s, why, sizeof(why)) < 0) {
                        fprintf(stderr, "%s\n", why);
                        return 1;
                }
                printf("%" PRId64 "\n", slot_s);
        }
        return 0;
}

static void print_changed_stats(const cel_schedule *schedule, char last[LINE_BYTES])
{
        const cel_schedule_stats stats = cel_schedule_get_stats(schedule);
        char line[LINE_BYTES];

        snprintf(line, sizeof(line),
                 "{\"active\":%d,\"next\":%" PRId64 ",\"overdue\":%" PRId64 ",\"skipped\":%" PRIu64 "}",
                 stats.active, stats.next_slot_s, stats.overdue_s, stats.skipped_slots);
        if (strcmp(line, last) != 0)
                puts(line);
        memcpy(last, line, LINE_BYTES);
}

static void print_next_event(cel_ctx *ctx, cel_consumer *consumer)
{
        CEL_WITHIN_MS(ctx, POLL_MS);
        cel_delivery *delivery;

        if (cel_consumer_receive(ctx, consumer, &delivery) < 0)
                return;
        const cel_message *message = cel_delivery_message(delivery);

        printf("{\"id\":\"%s\",\"body\":%.*s}\n", message->message_id, (int)message->body_bytes,
               (const char *)message->body);
        cel_delivery_settle(delivery, CEL_SETTLE_ACK);
}

static int run_slot(cel_ctx *ctx, const cel_notification *event, void *run_ms)
{
        printf("{\"began\":%" PRId64 ",\"id\":\"%s\"}\n", cel_ctx_now(ctx).ns, event->message_id);
        int r = cel_sleep_ms(ctx, json_integer_value(run_ms));

        printf("{\"ended\":%" PRId64 "}\n", cel_ctx_now(ctx).ns);
        return r < 0 ? r : CEL_HANDLED;
}

static int run_worker(cel_ctx *ctx, cel_transport *transport, const char *queue, const json_t *given)
{
        const cel_worker_options options = {
                .queue = queue,
                .concurrency = (unsigned)json_integer_value(json_object_get(given, "concurrency")),
                .on_notification = run_slot,
                .arg = json_object_get(given, "run_ms")};

        return cel_worker_run(ctx, transport, &options);
}

static int run_schedule(cel_ctx *ctx, cel_transport *transport, const json_t *given)
{
        const cel_schedule_options options = {
                .expression = json_string_value(json_object_get(given, "expression")),
                .queue = json_string_value(json_object_get(given, "queue")),
                .destination = json_string_value(json_object_get(given, "destination")),
                .catch_up = (unsigned)json_integer_value(json_object_get(given, "catch_up")),
                .passive = json_is_true(json_object_get(given, "passive"))};
        const cel_queue queue = {.name = options.queue, .passive = true};
        cel_schedule *schedule = NULL;
        cel_consumer *consumer = NULL;
        char last[LINE_BYTES] = "";
        int r = cel_schedule_open(ctx, transport, &options, &schedule);

        if (r >= 0 && json_is_true(json_object_get(given, "consumes")))
                r = cel_consumer_open(ctx, transport, &(cel_consumer_options){.queue = &queue, .prefetch = 1},
                                      &consumer);
        const bool has_worker = json_object_get(given, "run_ms") != NULL;

        if (r >= 0 && has_worker)
                r = run_worker(ctx, transport, options.queue, given);
        if (r < 0)
                printf("{\"error\":\"%s\"}\n", cel_error_name(r));
        while (r >= 0 && !has_worker && !cel_ctx_canceled(ctx)) {
                print_changed_stats(schedule, last);
                if (consumer)
                        print_next_event(ctx, consumer);
                else
                        cel_sleep_ms(ctx, POLL_MS);
        }
        CEL_SHIELDED_MS(ctx, 10000);
        cel_schedule_close(ctx, schedule);
        if (consumer)
                cel_consumer_close(ctx, consumer);
        return r;
}

static int run(cel_ctx *ctx, void *arg)
{
        char **argv = arg;
        json_auto_t *given = json_loads(argv[2], 0, NULL);
        cel_transport *transport;
        int r = cel_transport_open(ctx, argv[1], &transport);

        if (r < 0)
                return r;
        r = run_schedule(ctx, transport, given);
        cel_transport_close(ctx, transport);
        return r;
}

int main(int argc, char **argv)
{
        if (argc == 1)
                return print_next_slots();
        setvbuf(stdout, NULL, _IOLBF, 0);
        return argc == 3 ? cel_main(run, argv) : 64;
}
