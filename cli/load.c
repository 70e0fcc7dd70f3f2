/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/load.h"

#include "cli/cli.h"

#include <celadon/celadon.h>
#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { SAMPLES_MAX = 16000000 };

#define NAME_PREFIX "celadon-bench-" /* and the number of the process */

static bool prepare_load(cli_load *load)
{
        bool is_rabbit = strncmp(load->url, "rabbit", 6) == 0 || strncmp(load->url, "amqp", 4) == 0;

        snprintf(load->name, sizeof(load->name), NAME_PREFIX "%d", (int)getpid());
        if (asprintf(&load->bus, "%s%s", load->url,
                     !is_rabbit               ? ""
                     : strchr(load->url, '?') ? "&amqp_auto_delete=true"
                                              : "?amqp_auto_delete=true") < 0)
                load->bus = NULL;
        load->text = malloc((size_t)load->size + 1);
        load->samples = calloc(SAMPLES_MAX, sizeof(load->samples[0])); /* touched as it is used */
        if (!load->bus || !load->text || !load->samples)
                return false;
        memset(load->text, 'x', (size_t)load->size);
        load->text[load->size] = '\0';
        return true;
}

static int64_t now_ns(clockid_t clock)
{
        struct timespec now;

        clock_gettime(clock, &now);
        return now.tv_sec * CEL_NS_PER_S + now.tv_nsec;
}

static int work(cel_ctx *ctx, void *arg)
{
        cli_load *load = arg;
        unsigned place = load->places++;

        while (cel_ctx_now(ctx).ns < load->until.ns) {
                int64_t begun = now_ns(CLOCK_MONOTONIC);
                int r = load->once(ctx, load->arg, place);

                if (r < 0)
                        return r;
                if (load->n < SAMPLES_MAX)
                        load->samples[load->n++] =
                                (uint32_t)((now_ns(CLOCK_MONOTONIC) - begun) / CEL_NS_PER_US);
        }
        return 0;
}

static int work_for(cel_ctx *ctx, cli_load *load, int64_t ms)
{
        load->n = load->places = 0;
        load->until = cel_time_add_ms(cel_ctx_now(ctx), ms);
        return cli_run_tasks(ctx, "load", (size_t)load->concurrency, work, load);
}

static uint64_t count_samples(void *load)
{
        return ((const cli_load *)load)->n;
}

int cli_load_run(cel_ctx *ctx, cli_load *load)
{
        cli_progress progress = {.unit = load->unit, .count = count_samples, .arg = load, .ms = load->ms};
        int r = work_for(ctx, load, load->ms / 5 + 1);

        if (r < 0)
                return r;
        cli_progress_begin(ctx, &progress);
        load->wall_ns = -now_ns(CLOCK_MONOTONIC);
        load->cpu_ns = -now_ns(CLOCK_PROCESS_CPUTIME_ID);
        r = work_for(ctx, load, load->ms);
        load->wall_ns += now_ns(CLOCK_MONOTONIC);
        load->cpu_ns += now_ns(CLOCK_PROCESS_CPUTIME_ID);
        cli_progress_end(ctx, &progress);
        return r;
}

/* Has this queue been declared by this benchmark, or by one that has ended? */
static bool may_be_deleted(const cel_bus_queue *queue)
{
        size_t n = strlen(NAME_PREFIX);
        pid_t owner = strncmp(queue->name, NAME_PREFIX, n) == 0 ? atoi(queue->name + n) : 0;

        return owner > 0 && queue->consumers == 0 &&
               (owner == getpid() || (kill(owner, 0) < 0 && errno == ESRCH));
}

/* Close both transports, and delete what a bus in a file would keep of this benchmark, and of earlier ones that were killed. */
static void close_both(cel_ctx *ctx, cli_load *load)
{
        enum { CLOSE_MS = 5000 };
        CEL_SHIELDED_MS(ctx, CLOSE_MS);
        cel_auto_free cel_bus_queue *queues = NULL;
        size_t n = 0;

        if (load->near)
                cel_transport_close(ctx, CEL_TAKE(load->near));
        if (load->far)
                cel_transport_close(ctx, CEL_TAKE(load->far));
        if (cel_bus_list(ctx, load->url, &queues, &n) < 0) /* no bus in a file, or none at all */
                return;
        for (size_t i = 0; i < n; i++)
                if (may_be_deleted(&queues[i]))
                        cel_bus_delete(ctx, load->url, queues[i].name);
}

/* --- The result ------------------------------------------------------------------------------- */

/* Two bars for each doubling. */
enum { BARS_MAX = 64, BAR_WIDTH_MAX = 50, BESIDE_BARS = 24 };

typedef struct bars {
        size_t n[BARS_MAX], most;
        unsigned first, end;
} bars;

/* Where a bar begins, in µs. */
static double bar_begin(unsigned bar)
{
        return (double)(UINT64_C(1) << bar / 2) * (bar % 2 ? 1.41421356 : 1);
}

static bars make_bars(const cli_load *load)
{
        bars b = {.first = BARS_MAX};
        unsigned bar = 0;

        for (size_t i = 0; i < load->n; i++) { /* which are in order */
                while (bar + 1 < BARS_MAX && load->samples[i] >= bar_begin(bar + 1))
                        bar++;
                b.n[bar]++;
                b.most = b.n[bar] > b.most ? b.n[bar] : b.most;
                b.first = bar < b.first ? bar : b.first;
                b.end = bar + 1;
        }
        return b;
}

static int compare(const void *a, const void *b)
{
        uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

        return (x > y) - (x < y);
}

static double percentile_ms(const cli_load *load, double part)
{
        size_t i = (size_t)((double)load->n * part);

        return load->samples[i < load->n ? i : load->n - 1] / 1e3;
}

static double per_second(const cli_load *load)
{
        return (double)load->n * 1e9 / (double)load->wall_ns;
}

static void write_json(FILE *out, const cli_load *load, const bars *b)
{
        static const struct {
                const char *key;
                double part;
        } percentiles[] = {{"p50_us", 0.5}, {"p90_us", 0.9}, {"p99_us", 0.99}, {"max_us", 1}};
        json_t *histogram = json_array();

        for (unsigned i = b->first; i < b->end; i++)
                json_array_append_new(
                        histogram, json_pack("{s:I, s:I, s:I}", "from_us", (json_int_t)bar_begin(i), "to_us",
                                             (json_int_t)bar_begin(i + 1), "n", (json_int_t)b->n[i]));
        json_t *json = json_pack("{s:s, s:I, s:I, s:I, s:I, s:I, s:o}", "what", load->verb->name,
                                 "concurrency", (json_int_t)load->concurrency, "size", (json_int_t)load->size,
                                 load->unit, (json_int_t)load->n, "per_s", (json_int_t)per_second(load),
                                 "cpu_ns_each", (json_int_t)(load->cpu_ns / (int64_t)load->n), "histogram",
                                 histogram);
        for (size_t i = 0; i < sizeof(percentiles) / sizeof(percentiles[0]); i++)
                json_object_set_new(
                        json, percentiles[i].key,
                        json_integer((json_int_t)(percentile_ms(load, percentiles[i].part) * 1e3)));
        cli_print_json(out, json);
}

static void print_text(const cli_load *load, const bars *b)
{
        printf("%s%.0f %s/s%s, %ld at a time, %ld bytes each\n", cli_style(stdout, CLI_BOLD),
               per_second(load), load->unit, cli_style(stdout, CLI_PLAIN), load->concurrency, load->size);
        printf("p50 %.3g ms, p90 %.3g ms, p99 %.3g ms, max %.3g ms; %.3g µs of this process's CPU time "
               "each\n\n",
               percentile_ms(load, 0.5), percentile_ms(load, 0.9), percentile_ms(load, 0.99),
               percentile_ms(load, 1), (double)load->cpu_ns / 1e3 / (double)load->n);
        int columns = cli_columns(stdout) - BESIDE_BARS;
        size_t width_max = columns < BAR_WIDTH_MAX ? (size_t)columns : BAR_WIDTH_MAX;
        for (unsigned i = b->first; i < b->end; i++) {
                printf("%8.3g ms  ", bar_begin(i) / 1e3);
                for (size_t width = (b->n[i] * width_max + b->most - 1) / b->most; width > 0; width--)
                        fputs("█", stdout);
                printf(" %zu\n", b->n[i]);
        }
}

/* The same bars as a picture. */
static void draw(FILE *out, const cli_load *load, const bars *b)
{
        enum { WIDTH = 720, HEIGHT = 360, LEFT = 20, TOP = 50, BOTTOM = 40 };
        double step = (double)(WIDTH - 2 * LEFT) / (b->end - b->first), high = HEIGHT - TOP - BOTTOM;

        fprintf(out,
                "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 %d %d\" font-family=\"sans-serif\" "
                "font-size=\"12\">\n"
                "<rect width=\"100%%\" height=\"100%%\" fill=\"white\"/>\n"
                "<text x=\"%d\" y=\"28\" font-size=\"16\">celadon %s: %.0f %s/s, median %.3g ms, 99 %% "
                "within %.3g ms</text>\n",
                WIDTH, HEIGHT, LEFT, load->verb->name, per_second(load), load->unit, percentile_ms(load, 0.5),
                percentile_ms(load, 0.99));
        for (unsigned i = b->first; i < b->end; i++) {
                double x = LEFT + step * (i - b->first), height = high * (double)b->n[i] / (double)b->most;

                fprintf(out,
                        "<rect x=\"%.1f\" y=\"%.1f\" width=\"%.1f\" height=\"%.1f\" fill=\"#5f9e8f\"/>\n",
                        x + 1, TOP + high - height, step - 2, height);
                if (i % 2 == 0)
                        fprintf(out, "<text x=\"%.1f\" y=\"%d\">%.3g</text>\n", x, HEIGHT - BOTTOM + 16,
                                bar_begin(i) / 1e3);
        }
        fprintf(out, "<text x=\"%d\" y=\"%d\" text-anchor=\"end\">latency in ms</text>\n</svg>\n",
                WIDTH - LEFT, HEIGHT - 6);
}

/* Returns false after it has said what is wrong. */
static bool write_file(const char *path, void (*put)(FILE *out, const cli_load *load, const bars *b),
                       const cli_load *load, const bars *b)
{
        FILE *file = fopen(path, "we");

        if (file)
                put(file, load, b);
        bool failed = !file || fflush(file) != 0 || ferror(file);
        if (failed)
                cli_say(load->verb, "%s: %s", path, strerror(errno));
        if (file)
                fclose(file);
        return !failed;
}

static int report(cli_load *load)
{
        int status = 0;

        if (load->n == 0) {
                cli_say(load->verb, "nothing completed during the run: raise --seconds, or check the broker");
                return CLI_TIMEOUT;
        }
        qsort(load->samples, load->n, sizeof(load->samples[0]), compare);
        bars b = make_bars(load);
        if (load->json)
                write_json(stdout, load, &b);
        else
                print_text(load, &b);
        if (load->output && !write_file(load->output, write_json, load, &b))
                status = CLI_OUTPUT;
        if (load->plot && !write_file(load->plot, draw, load, &b))
                status = CLI_OUTPUT;
        return status;
}

/* --- All of it -------------------------------------------------------------------------------- */

static int run_on_both_transports(cel_ctx *ctx, void *arg)
{
        cli_load *load = arg;
        int r = cel_transport_open(ctx, load->bus, &load->near);

        if (r >= 0)
                r = cel_transport_open(ctx, load->bus, &load->far);
        if (r >= 0)
                r = cli_connect(ctx, load->near, 0);
        if (r >= 0)
                r = load->run(ctx, load->arg);
        if (r < 0)
                cli_say_error(ctx, load->verb, r);
        close_both(ctx, load);
        return cli_status_of(r);
}

int cli_load_main(const cli_verb *verb, int argc, char **argv, cli_load *load)
{
        int status = cli_read_arguments(verb, argc, argv, load->arg);

        if (status >= 0)
                return status;
        load->verb = verb;
        status = prepare_load(load) ? cli_main(CLI_STACK_USUAL, run_on_both_transports, load) : CLI_TRANSPORT;
        if (status == 0)
                status = report(load);
        free(load->bus);
        free(load->text);
        free(load->samples);
        return status;
}
