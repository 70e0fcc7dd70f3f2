/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. The buffer is a queue of batches, and each batch is the body of one request. So a span is encoded once, and refers to no event or
 * route afterwards. The first `sealed_n` batches are complete, and only the exporter's task touches them. Events append to the next batch. */
#include "bridge/tracing/exporter.h"

#include "base/random.h"
#include "bridge/tracing/collector.h"

#include <celadon/celadon.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#define REMOVED "a reload removed \"tracing\""

enum {
        BATCHES_MAX = 8,
        BATCH_BYTES = 512 * 1024,   /* below the 1 MiB that proxies commonly allow */
        SPAN_BYTES_MAX = 16 * 1024, /* even if every character needs an escape */
        LINGER_MS = 1000,
        ATTEMPTS_MAX = 10, /* so that one batch cannot block all later batches */
        BACKOFF_MS_BASE = 1000,
        BACKOFF_MS_MAX = 30 * 1000,
        RETRY_AFTER_MS_MAX = 10 * 60 * 1000,
        FLUSH_MS_MAX = 2000,
        WARN_AGAIN_MS = 60 * 1000,
};

typedef struct batch {
        bridge_text body;
        uint64_t spans_n;
        cel_time due; /* when the batch is sealed, even if it is not full */
        unsigned attempts;
} batch;

struct bridge_exporter {
        const bridge_tracing_config *config; /* with a reference to its memory; NULL: off */
        bridge_collector collector;          /* keeps an older configuration while a request is in flight */
        cel_scope *scope;                    /* owned */
        cel_event *changed;                  /* owned; wakes the task */
        bool has_task, is_stopping;

        batch batches[BATCHES_MAX];
        unsigned sealed_n;
        cel_time backoff_ends, retry_after_ends;

        uint64_t dropped;
        cel_time next_failure_warning, next_drop_warning;
};

static bool may_warn(cel_ctx *ctx, cel_time *next_warning)
{
        cel_time now = cel_ctx_now(ctx);

        if (now.ns < next_warning->ns)
                return false;
        *next_warning = cel_time_add_ms(now, WARN_AGAIN_MS);
        return true;
}

static void drop_spans(cel_ctx *ctx, bridge_exporter *exporter, uint64_t n, const char *reason)
{
        exporter->dropped += n;
        if (n > 0 && may_warn(ctx, &exporter->next_drop_warning))
                cel_warn(NULL, "BRIDGE-SPANS-DROPPED",
                         "total=%llu the bridge dropped spans, because %s; events are not affected",
                         (unsigned long long)exporter->dropped, reason);
}

/* --- The buffer ------------------------------------------------------------------------------- */

/* Returns false if memory is out, and leaves the batch valid. */
static bool append_span(batch *to, const char *service_name, const bridge_span *span)
{
        size_t before = to->body.n;

        to->body.bytes_max = BATCH_BYTES - 1; /* a NUL follows */
        if (to->spans_n == 0)
                bridge_spans_put_head(&to->body, service_name);
        else
                bridge_text_put(&to->body, ",", 1);
        bridge_span_put(&to->body, span);
        if (!bridge_text_room(&to->body, strlen(BRIDGE_SPANS_TAIL))) { /* so that sealing cannot fail */
                to->body.n = before;
                to->body.error = 0;
                return false;
        }
        to->spans_n++;
        return true;
}

static void seal_batch(bridge_exporter *exporter)
{
        bridge_text_puts(&exporter->batches[exporter->sealed_n++].body, BRIDGE_SPANS_TAIL);
}

/* The batch's memory is the next to be filled, so a collector that keeps up needs only two batches. */
static void remove_oldest_batch(bridge_exporter *exporter)
{
        batch emptied = {.body = exporter->batches[0].body};
        unsigned later_n = MIN(exporter->sealed_n, BATCHES_MAX - 1);

        emptied.body.n = 0;
        memmove(exporter->batches, exporter->batches + 1, later_n * sizeof(batch));
        exporter->batches[later_n] = emptied;
        exporter->sealed_n--;
}

static void drop_all_batches(cel_ctx *ctx, bridge_exporter *exporter, const char *reason)
{
        uint64_t n = 0;

        for (unsigned i = 0; i < BATCHES_MAX; i++) {
                n += exporter->batches[i].spans_n;
                bridge_text_fini(&exporter->batches[i].body);
                exporter->batches[i] = (batch){0};
        }
        exporter->sealed_n = 0;
        drop_spans(ctx, exporter, n, reason);
}

/* --- The task --------------------------------------------------------------------------------- */

static bool is_same_endpoint(const bridge_tracing_config *a, const bridge_tracing_config *b)
{
        return a && b && strcmp(a->url, b->url) == 0;
}

static void delay_next_request(cel_ctx *ctx, bridge_exporter *exporter, bridge_retry_after retry_after)
{
        cel_time now = cel_ctx_now(ctx);
        unsigned attempts = exporter->batches[0].attempts;

        if (!is_same_endpoint(exporter->collector.config, exporter->config))
                return; /* a reload has replaced the collector during the request */
        if (retry_after.given)
                exporter->retry_after_ends = cel_time_add_ms(now, MIN(retry_after.ms, RETRY_AFTER_MS_MAX));
        else
                exporter->backoff_ends = cel_time_add_ms(
                        now, bridge_wait_ms(BACKOFF_MS_BASE, BACKOFF_MS_MAX, attempts, cel__random()));
}

static void export_oldest_batch(cel_ctx *ctx, bridge_exporter *exporter)
{
        batch *oldest = &exporter->batches[0];

        if (exporter->sealed_n == 0)
                seal_batch(exporter);
        oldest->attempts++;
        bridge_export_result result =
                bridge_collector_post(ctx, &exporter->collector, oldest->body.bytes, oldest->body.n);

        if (*result.problem && !cel_ctx_canceled(ctx) && may_warn(ctx, &exporter->next_failure_warning))
                cel_warn(NULL, "BRIDGE-COLLECTOR", "%s", result.problem);
        if (result.is_retryable) {
                delay_next_request(ctx, exporter, result.retry_after);
                if (oldest->attempts < ATTEMPTS_MAX)
                        return;
                drop_spans(ctx, exporter, oldest->spans_n,
                           "10 requests to the collector failed (fixed limit)");
        } else {
                drop_spans(ctx, exporter, MIN(result.rejected_n, oldest->spans_n),
                           "the collector rejected them");
        }
        remove_oldest_batch(exporter);
}

static cel_time next_request_time(const bridge_exporter *exporter)
{
        const batch *oldest = &exporter->batches[0];
        int64_t ns = MAX(exporter->backoff_ends.ns, exporter->retry_after_ends.ns);

        if (oldest->spans_n == 0)
                return CEL_TIME_NEVER;
        if (exporter->sealed_n == 0 && !exporter->is_stopping)
                ns = MAX(ns, oldest->due.ns);
        return (cel_time){ns};
}

static void wait_for_change(cel_ctx *ctx, bridge_exporter *exporter, cel_time until)
{
        CEL_WITHIN_MS(ctx, (until.ns - cel_ctx_now(ctx).ns - 1) / CEL_NS_PER_MS + 1);

        cel_event_clear(exporter->changed);
        cel_event_wait(ctx, exporter->changed);
}

static int export_spans(cel_ctx *ctx, void *arg)
{
        bridge_exporter *exporter = arg;

        cel_ctx_set_request_id(ctx, NULL); /* inherited from the first event */
        while (!cel_ctx_canceled(ctx)) {
                bridge_collector_configure(&exporter->collector, exporter->config);
                if (!exporter->config)
                        drop_all_batches(ctx, exporter, REMOVED);
                if (exporter->is_stopping && exporter->batches[0].spans_n == 0)
                        break;

                cel_time next = next_request_time(exporter);
                if (cel_ctx_now(ctx).ns < next.ns)
                        wait_for_change(ctx, exporter, next);
                else
                        export_oldest_batch(ctx, exporter);
        }
        return 0;
}

/* --- Public functions ------------------------------------------------------------------------- */

int bridge_exporter_open(cel_ctx *ctx, bridge_exporter **ret_exporter)
{
        cel_auto_free bridge_exporter *exporter = calloc(1, sizeof(*exporter));
        cel_auto(cel_event) *changed = NULL;

        if (!exporter || cel_event_new(&changed) < 0 ||
            cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &exporter->scope) < 0)
                return CEL_ENOMEM;
        exporter->changed = CEL_TAKE(changed);
        *ret_exporter = CEL_TAKE(exporter);
        return 0;
}

void bridge_exporter_configure(bridge_exporter *exporter, const bridge_tracing_config *config)
{
        if (!is_same_endpoint(config, exporter->config))
                exporter->backoff_ends = exporter->retry_after_ends = (cel_time){0};
        bridge_tracing_config_hold(&exporter->config, config);
        cel_event_set(exporter->changed);
}

void bridge_exporter_add(cel_ctx *ctx, bridge_exporter *exporter, const bridge_span *span)
{
        if (!exporter->config) {
                drop_spans(ctx, exporter, 1, REMOVED);
                return;
        }
        if (!exporter->has_task) /* after a failure, the next span tries again */
                exporter->has_task =
                        cel_spawn(ctx, exporter->scope, "tracing", export_spans, exporter, NULL) >= 0;
        if (exporter->sealed_n == BATCHES_MAX) {
                drop_spans(ctx, exporter, 1,
                           "the collector is down or slow, and the buffer of 4 MiB is full (fixed limit)");
                return;
        }

        batch *newest = &exporter->batches[exporter->sealed_n];
        if (!append_span(newest, exporter->config->service_name, span)) {
                drop_spans(ctx, exporter, 1, "the process is out of memory");
        } else if (newest->spans_n == 1) {
                newest->due = cel_time_add_ms(cel_ctx_now(ctx), LINGER_MS);
                cel_event_set(exporter->changed);
        } else if (newest->body.n > BATCH_BYTES - SPAN_BYTES_MAX) {
                seal_batch(exporter);
                cel_event_set(exporter->changed);
        }
}

bool bridge_exporter_is_on(const bridge_exporter *exporter)
{
        return exporter && exporter->config;
}

uint64_t bridge_exporter_dropped(const bridge_exporter *exporter)
{
        return exporter ? exporter->dropped : 0;
}

void bridge_exporter_close(cel_ctx *ctx, bridge_exporter *exporter)
{
        if (!exporter)
                return;
        CEL_WITHIN_MS(ctx, FLUSH_MS_MAX);

        exporter->is_stopping = true;
        exporter->backoff_ends = (cel_time){0}; /* the collector may be back */
        cel_event_set(exporter->changed);
        cel_scope_close(ctx, exporter->scope);

        exporter->next_drop_warning = (cel_time){0}; /* no metric shows the last spans */
        drop_all_batches(ctx, exporter,
                         "the collector did not accept them within 2 s at shutdown (fixed limit)");
        bridge_collector_configure(&exporter->collector, NULL);
        bridge_tracing_config_hold(&exporter->config, NULL);
        cel_event_free(exporter->changed);
        free(exporter);
}
