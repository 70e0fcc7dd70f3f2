/* SPDX-License-Identifier: Apache-2.0
 *
 * As many tasks as there are messages under way, each sending one after the other, by a connection of its own or without HTTP.
 *
 *     http_load post PORT PATH TASKS SECONDS PER-SECOND BODY         see rpc_load.h; PER-SECOND 0: as fast as it goes
 *     http_load publish URL QUEUE TASKS SECONDS PER-SECOND BODY      the same by cel_publish()
 *
 * Before "end" it prints how many were sent in all. A request that gets a 503 is sent again; any other answer but a 2xx ends it, and so does none. */
#include "rpc_load.h"

#include <celadon/celadon.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PERSISTENT = 2, ANSWER_BYTES_MAX = 4096 };

typedef struct job {
        const char *place, *name, *body; /* a port and a path, or a URL and a queue */
        unsigned tasks;
        double per_second;
        cel_transport *bus; /* NULL: by HTTP */
        char *request;
        rpc_load *load;
        int64_t due_ns;
        unsigned long long sent;
        int status;
} job;

/* All tasks share one rate. Who is late makes up for nothing. */
static int await_turn(cel_ctx *ctx, job *j)
{
        int64_t now_ns = rpc_load_now_ns(), due_ns = j->due_ns > now_ns ? j->due_ns : now_ns;

        if (j->per_second <= 0)
                return 0;
        j->due_ns = due_ns + (int64_t)(CEL_NS_PER_S / j->per_second);
        return due_ns > now_ns ? cel_sleep_ms(ctx, (due_ns - now_ns) / CEL_NS_PER_MS + 1) : 0;
}

/* --- Sending ---------------------------------------------------------------------------------- */

static int publish(cel_ctx *ctx, job *j)
{
        const cel_message message = {.routing_key = j->name,
                                     .content_type = "application/json",
                                     .delivery_mode = PERSISTENT,
                                     .body = j->body,
                                     .body_bytes = strlen(j->body)};

        return cel_publish(ctx, j->bus, &message, CEL_PUBLISH_MANDATORY);
}

/* Returns whether the answer is whole. */
static bool is_whole(const char *answer, size_t n)
{
        const char *end = strstr(answer, "\r\n\r\n"), *length = strcasestr(answer, "Content-Length: ");

        if (end && !length) /* Camel sends chunks */
                return strstr(end, "\r\n0\r\n\r\n") != NULL;
        return end &&
               n >= (size_t)(end + 4 - answer) + strtoul(length + strlen("Content-Length: "), NULL, 10);
}

/* Errors: CEL_EAGAIN: the answer is a 503. */
static int post(cel_ctx *ctx, const job *j, cel_stream *stream)
{
        char answer[ANSWER_BYTES_MAX] = "";
        size_t n = 0;
        int r = cel_stream_write_all(ctx, stream, j->request, strlen(j->request));

        while (r >= 0 && !is_whole(answer, n)) {
                r = cel_stream_read(ctx, stream, answer + n, sizeof(answer) - 1 - n);
                if (r == 0)
                        r = CEL_ECLOSED;
                n += r > 0 ? (size_t)r : 0;
                answer[n] = '\0';
        }
        if (r >= 0 && strncmp(answer, "HTTP/1.1 503", 12) == 0)
                return CEL_EAGAIN;
        return r < 0 || strncmp(answer, "HTTP/1.1 2", 10) == 0 ? r : cel_fail(ctx, CEL_EPROTO, "%s", answer);
}

static int send_all(cel_ctx *ctx, void *arg)
{
        job *j = arg;
        cel_auto(cel_stream) *stream = NULL;
        int r = j->bus ? 0 : cel_tcp_connect(ctx, "127.0.0.1", (uint16_t)atoi(j->place), &stream);

        while (r >= 0) {
                r = await_turn(ctx, j);
                if (r < 0)
                        break;
                int64_t begun_ns = rpc_load_now_ns();
                j->sent++;
                do
                        r = j->bus ? publish(ctx, j) : post(ctx, j, stream);
                while (r == CEL_EAGAIN);
                if (r >= 0 && !rpc_load_note(j->load, begun_ns))
                        break;
        }
        return r;
}

/* --- The run ---------------------------------------------------------------------------------- */

static int run_job(cel_ctx *ctx, void *arg)
{
        job *j = arg;
        cel_scope *scope;
        int r = cel_scope_open(ctx, CEL_SCOPE_FAIL_FAST, &scope);

        if (r < 0)
                return r;
        if (!j->request)
                r = cel_transport_open(ctx, j->place, &j->bus);
        if (r >= 0 && j->bus)
                r = cel_transport_ready(ctx, j->bus);
        for (unsigned i = 0; i < j->tasks && r >= 0; i++)
                r = cel_spawn(ctx, scope, "sender", send_all, j, NULL);
        int closed = cel_scope_close(ctx, scope);
        r = r < 0 ? r : closed;
        if (r < 0) {
                fprintf(stderr, "http_load: %s\n", cel_ctx_error_text(ctx, r));
        } else {
                printf("%llu\n", j->sent);
                rpc_load_report(j->load);
        }
        if (j->bus)
                cel_transport_close(ctx, j->bus);
        j->status = r < 0;
        return 0;
}

int main(int argc, char **argv)
{
        if (argc != 8 || (strcmp(argv[1], "post") != 0 && strcmp(argv[1], "publish") != 0)) {
                fprintf(stderr, "usage: %s post|publish …: see the source\n", argv[0]);
                return 2;
        }
        job j = {.place = argv[2],
                 .name = argv[3],
                 .tasks = (unsigned)atoi(argv[4]),
                 .load = rpc_load_new(atof(argv[5])),
                 .per_second = atof(argv[6]),
                 .body = argv[7],
                 .status = 1};
        if (strcmp(argv[1], "post") == 0 &&
            asprintf(&j.request,
                     "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
                     "Content-Length: %zu\r\n\r\n%s",
                     j.name, strlen(j.body), j.body) < 0)
                return 1;
        cel_main(run_job, &j);
        rpc_load_free(j.load);
        free(j.request);
        return j.status;
}
