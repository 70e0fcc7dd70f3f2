/* SPDX-License-Identifier: Apache-2.0
 *
 * celadon bridge replay: dead letters back to where they came from. */
#include "cli/cli.h"

#include "bridge/inspect/replay.h"
#include "bridge/text/wall_time.h"
#include "bridge/verdict/attempts.h"

#include <celadon/celadon.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { RATE_MAX = 10000 };

typedef struct job {
        const char *path;
        bridge_replay_options options;
        bridge_config *config; /* owned */
        bool json;
        long limit;
        bridge_replay_totals totals;
        cli_progress progress;
} job;

/* --- Telling ---------------------------------------------------------------------------------- */

/* Failures are told on standard error, a dry run on standard output. */
static void print_letter(void *arg, const bridge_letter *l, const char *failure)
{
        const job *j = arg;
        FILE *out = failure ? stderr : stdout;

        if (failure)
                fputs("celadon bridge replay: ", stderr);
        if (j->json)
                cli_print_json(out,
                               json_pack("{s:s*, s:s, s:s, s:s, s:I, s:I, s:I, s:s, s:s, s:s}", "failure",
                                         failure, "dead_at", l->dead_at, "route", l->route, "reason",
                                         l->reason, "status", (json_int_t)l->status, "attempts",
                                         (json_int_t)l->attempts, "replays", (json_int_t)l->replays, "queue",
                                         l->queue, "idempotency_key", l->key, "error", l->error));
        else
                cli_print_foreign(out,
                                  "%s%s%s route=%s reason=%s status=%" PRId64 " attempts=%" PRId64
                                  " replays=%" PRId64 " queue=%s key=%s: %s",
                                  failure ? failure : "", failure ? ": " : "", l->dead_at, l->route,
                                  l->reason, l->status, l->attempts, l->replays, l->queue, l->key, l->error);
        if (!j->json)
                fputc('\n', out);
}

static const char *const ends[] = {
        [BRIDGE_REPLAY_DONE] = "done", [BRIDGE_REPLAY_LIMIT] = "limit", [BRIDGE_REPLAY_RETURNED] = "returned",
        [BRIDGE_REPLAY_FULL] = "full", [BRIDGE_REPLAY_LATE] = "late",
};

static const char *const stopped_because[] = {
        [BRIDGE_REPLAY_RETURNED] = "stopped: too many come back as dead letters; what is wrong is not mended",
        [BRIDGE_REPLAY_FULL] =
                "stopped: no more dead letters can be held that are to stay, and there may be others "
                "behind them",
        [BRIDGE_REPLAY_LATE] =
                "stopped after 20 minutes, before RabbitMQ takes back what is held: run it again for "
                "the rest",
};

static void print_totals(const job *j, const bridge_replay_totals *t, const char *end)
{
        if (j->json)
                cli_print_json(stdout, json_pack("{s:s, s:b, s:I, s:I, s:I, s:I}", "end", end, "dry_run",
                                                 j->options.dry_run, "replayed", (json_int_t)t->replayed,
                                                 "returned", (json_int_t)t->returned, "failed",
                                                 (json_int_t)t->failed, "others", (json_int_t)t->others));
        else if (end == ends[BRIDGE_REPLAY_DONE] && t->replayed + t->failed + t->others == 0)
                puts("there are no dead letters"); /* else nobody knows */
        else
                printf("%" PRIu64 " %s, of which %" PRIu64 " came back, %" PRIu64 " failed, %" PRIu64
                       " others stay\n",
                       t->replayed, j->options.dry_run ? "would be replayed" : "replayed", t->returned,
                       t->failed, t->others);
}

/* --- Running ---------------------------------------------------------------------------------- */

static uint64_t count_letters(void *arg)
{
        job *j = arg;
        const bridge_replay_totals *t = &j->totals;
        uint64_t limit = j->options.limit > 0 ? j->options.limit + t->others : t->found;

        j->progress.total = limit < t->found ? limit : t->found; /* which is known by and by */
        return t->replayed + t->failed + t->others;
}

/* A request to stop cancels it. */
static int replay_letters(cel_ctx *ctx, void *arg)
{
        job *j = arg;
        const bridge_replay_totals *totals = &j->totals;

        j->progress = (cli_progress){.unit = "dead letters", .count = count_letters, .arg = j};
        if (!j->options.dry_run) /* which prints them */
                cli_progress_begin(ctx, &j->progress);
        int r = bridge_replay(ctx, j->config, &j->options, &j->totals);
        cli_progress_end(ctx, &j->progress);

        if (r < 0)
                cli_say_error(ctx, &cli_bridge_replay, r);
        else if (totals->end > BRIDGE_REPLAY_LIMIT)
                cli_say(&cli_bridge_replay, "%s", stopped_because[totals->end]);
        print_totals(j, totals, r == CEL_ECANCELED ? "interrupted" : r < 0 ? "error" : ends[totals->end]);
        if (r < 0 && r != CEL_ECANCELED)
                return cli_status_of(r);
        return totals->failed > 0 || totals->end > BRIDGE_REPLAY_LIMIT ? CLI_REMOTE : 0;
}

/* --- Arguments -------------------------------------------------------------------------------- */

static const char *read_rate(const char *text, void *member)
{
        unsigned *rate = member;
        char *end;
        unsigned long number = strtoul(text, &end, 10);

        if (*text < '1' || *text > '9' || number > RATE_MAX || (*end && strcmp(end, "/s") != 0))
                return "1/s to 10000/s";
        *rate = (unsigned)number;
        return NULL;
}

static const char *read_status(const char *text, void *member)
{
        bridge_letter_filter *filter = member;

        return bridge_parse_statuses(text, &filter->status_min, &filter->status_max)
                       ? NULL
                       : "a status such as 503, or 5xx";
}

static const char *read_since(const char *text, void *since_ms)
{
        return bridge_letter_read_time(text, bridge_time_of_day_ms(), since_ms)
                       ? NULL
                       : "a time such as 2026-11-24T15:00 or -2h";
}

static const cli_value arguments[] = {{CLI_ARGUMENT_CONFIG(job, path), .required = true}, {0}};

static const cli_value flags[] = {
        {CLI_FLAG_ROUTE(job, options.filter.route, "only of this route")},
        {"reason", 0, "REASON", CLI_TEXT(job, options.filter.reason), .choice = bridge_reason_name,
         .help = "only those that died of this"},
        {"status", 0, "STATUS", CLI_OWN(job, options.filter, read_status),
         .help = "only those whose last response had this status: 503, or 5xx"},
        {"since", 0, "TIME", CLI_OWN(job, options.filter.since_ms, read_since),
         .help = "only those that died from then on: 2026-11-24T15:00 (UTC), 2026-11-24, or -2h"},
        {"limit", 0, "N", CLI_NUMBER(job, limit, 1, INT32_MAX), .help = "how many at most"},
        {"rate", 0, "N/s", CLI_OWN(job, options.rate, read_rate), .fallback = "20/s",
         .help = "how many a second at most"},
        {"dry-run", 0, NULL, CLI_SWITCH(job, options.dry_run),
         .help = "print those that would be replayed, and change nothing"},
        {CLI_FLAG_JSON(job, json)},
        {0},
};

static int replay(const cli_verb *verb, int argc, char **argv)
{
        job j = {.options = {.on_letter = print_letter, .arg = &j}};
        int status = cli_read_arguments(verb, argc, argv, &j);

        if (status >= 0)
                return status;
        j.options.limit = (uint64_t)j.limit;
        if (bridge_config_load(j.path, cli_print_config_error, NULL, &j.config) < 0)
                return CLI_CONFIG;
        status = cli_has_route(verb, j.path, j.config, j.options.filter.route)
                         ? cli_main(CLI_STACK_USUAL, replay_letters, &j)
                         : CLI_USAGE;
        bridge_config_free(j.config);
        return status;
}

const cli_verb cli_bridge_replay = {
        .name = "bridge replay",
        .summary = "put dead letters back to where they came from",
        .about = "Take dead letters off the routes' dead-letter queues and publish each into the queue that "
                 "its event came from, so that the bridge tries it again, with the same Idempotency-Key. "
                 "Those that are not asked for stay.\n\n"
                 "It ends when it has gone through each queue once, and sooner when more than 20 % of what "
                 "it has replayed, of 20 at least, has come back as dead letters.",
        .arguments = arguments,
        .flags = flags,
        .ends = {.remote = "not all could be replayed",
                 .timeout = "the broker did not answer in time",
                 .transport = CLI_USUAL,
                 .config = CLI_USUAL},
        .examples =
                (const cli_example[]){
                        {"what died of the API's failures in the last two hours: look first",
                         "celadon bridge replay bridge.yaml --status 5xx --since -2h --dry-run"},
                        {"then put it back, slowly",
                         "celadon bridge replay bridge.yaml --status 5xx --since -2h --rate 5/s"},
                        {0}},
        .run = replay,
};
