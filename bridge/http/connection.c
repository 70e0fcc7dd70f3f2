/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/http/connection.h"

#include "base/digits.h"
#include "base/wall_clock.h"

#include <celadon/future.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

enum {
        HEAD_MS_MAX = 10 * 1000,
        ANSWER_MS_MAX = 60 * 1000,
        /* A client that is silent for this long may be disconnected to admit another client: between requests, within a request, and within a
         * response. The last time is longer, because the kernel accepts a response in large pieces. */
        IDLE_MS = 5000,
        STALL_MS = 500,
        ANSWER_STALL_MS = 10 * 1000,
        LINGER_MS = 1000,             /* after the last response */
        UPLOAD_LINGER_MS = 30 * 1000, /* the same, while the rest of a body is still arriving */
        UPLOAD_STALL_MS = 5000,
        ATTEND_MS = 1000,       /* between two checks that the client is connected */
        LISTENS_MS = 15 * 1000, /* after a half-close, which looks like a disconnect */
        FIELDS_BYTES_MAX = 64 * 1024,
        HEAD_BYTES = 250,        /* for the headers that put_head() adds, and for an id */
        SMALL_BYTES = 16 * 1024, /* up to this size, body and headers are sent in one write */
};

/* --- Silent clients --------------------------------------------------------------------------- */

/* Start waiting for the client. After `ms`, the connection may be closed to admit another client. */
static void begin_silence(cel_ctx *ctx, bridge_http_connection *c, int64_t ms)
{
        c->yields_at = cel_time_add_ms(cel_ctx_now(ctx), ms);
}

/* Reading a body or writing a response times out every STALL_MS, and `r` is the result. Returns whether to keep waiting. After `ms` of silence
 * the connection may be closed to admit another client, or to free the `held` bytes of its body or response. */
static bool may_wait_on(cel_ctx *ctx, const bridge_http_request *request, int r, int64_t ms, size_t held)
{
        bridge_http_connection *c = request->connection;
        bool is_needed = held >= SMALL_BYTES && request->memory_waits && *request->memory_waits > 0;

        if (r == CEL_ETIMEDOUT) {
                if (c->yields_at.ns == 0) {
                        begin_silence(ctx, c, ms - STALL_MS);
                        cel_event_set(c->server->changed);
                }
                cel_time now = cel_ctx_now(ctx);

                if (now.ns < cel_ctx_deadline(ctx).ns && !(is_needed && now.ns >= c->yields_at.ns))
                        return true;
        }
        c->yields_at = (cel_time){0};
        return false;
}

/* --- Input ------------------------------------------------------------------------------------ */

/* Returns the number of bytes read; 0: the client has closed the connection. */
static int read_more(cel_ctx *ctx, bridge_http_connection *c)
{
        int r = cel_stream_read(ctx, c->stream, c->server->piece, BRIDGE_HTTP_PIECE_BYTES);

        c->may_have_more = r == BRIDGE_HTTP_PIECE_BYTES;
        if (r > 0)
                bridge_text_put(&c->in, c->server->piece, (size_t)r);
        return c->in.error ? c->in.error : r;
}

/* Discard the first `n` bytes of the input. */
static void drop_input(bridge_http_connection *c, size_t n)
{
        c->in.n -= n;
        memmove(c->in.bytes, c->in.bytes + n, c->in.n);
        if (c->in.n == 0)
                bridge_text_fini(&c->in);
}

static int refuse_request(bridge_http_request *request, int status, const char *why)
{
        request->refusal = status;
        request->why = why;
        return CEL_EPROTO;
}

/* Abandon an incomplete request. `r` is the result of the failed read, and `what` is the reason to report for a timeout. */
static int give_up_reading(bridge_http_request *request, int r, const char *what)
{
        if (r == CEL_ETIMEDOUT)
                return refuse_request(request, 408, what);
        if (r == CEL_ETOOBIG)
                return refuse_request(request, 413, "the body is too large (fixed limit)");
        if (r == CEL_ENOMEM)
                return refuse_request(request, 503, "out of memory");
        request->connection->is_gone = true;
        return CEL_ECLOSED;
}

/* --- Request headers -------------------------------------------------------------------------- */

/* Some clients send an empty line after a body. Skip it, because the client would mistake a 400 for the response to its next request. */
static size_t empty_line_bytes(const bridge_text *in, size_t max)
{
        size_t n = 0;

        while (n < max && n < in->n && (in->bytes[n] == '\r' || in->bytes[n] == '\n'))
                n++;
        return n;
}

/* Returns more than 0 if a request has begun, 0 if the client has disconnected or been idle for too long, or an error. */
static int await_request(cel_ctx *ctx, bridge_http_connection *c)
{
        size_t skipped = 0;
        int r = 1;
        CEL_WITHIN_MS(ctx, c->server->options.silence_ms);

        begin_silence(ctx, c, c->is_known ? IDLE_MS : STALL_MS);
        c->is_idle = true;
        if (c->server->drains)
                cel_event_set(c->server->changed);
        while (r > 0) {
                size_t n = empty_line_bytes(&c->in, 2 - skipped);

                skipped += n;
                if (n > 0)
                        drop_input(c, n);
                if (c->in.n > 0)
                        break;
                r = read_more(ctx, c);
        }
        c->is_idle = false;
        c->yields_at = (cel_time){0};
        return r == CEL_ETIMEDOUT ? 0 : r;
}

/* Returns the size of the request line and headers.
 * Errors: as bridge_http_read_body(). */
static int await_head(cel_ctx *ctx, bridge_http_request *request)
{
        bridge_http_connection *c = request->connection;
        const bridge_text *in = &c->in;
        size_t looked = 0;
        CEL_WITHIN_MS(ctx, HEAD_MS_MAX);

        for (;;) {
                const char *why;
                int n = bridge_http_head_end(in->bytes, in->n, &looked, &why);

                if (n < 0)
                        return refuse_request(request, 400, why);
                if (n > BRIDGE_HTTP_HEAD_BYTES_MAX || (n == 0 && in->n >= BRIDGE_HTTP_HEAD_BYTES_MAX))
                        return refuse_request(request, 431,
                                              "the request headers exceed 16 KiB (fixed limit)");
                if (n > 0)
                        return n;
                if (c->yields_at.ns == 0)
                        begin_silence(ctx, c, STALL_MS);
                int r = read_more(ctx, c);
                if (r <= 0)
                        return give_up_reading(
                                request, r, "the request headers did not arrive within 10 s (fixed limit)");
        }
}

/* `bytes` receives the strings that request->head points to.
 * Errors: as bridge_http_read_body(). */
static int read_head(cel_ctx *ctx, bridge_http_request *request, bridge_text *bytes)
{
        bridge_http_connection *c = request->connection;
        int r = await_request(ctx, c);
        int n = r > 0 ? await_head(ctx, request) : give_up_reading(request, r, NULL);
        const char *why;

        c->yields_at = (cel_time){0};
        if (n < 0)
                return n;
        bridge_text_put(bytes, c->in.bytes, (size_t)n);
        drop_input(c, (size_t)n);
        if (bytes->error)
                return give_up_reading(request, bytes->error, NULL);
        r = bridge_http_head_read(bytes->bytes, (size_t)n, &request->head, &why);
        if (r < 0)
                return refuse_request(request, r == CEL_ETOOBIG ? 431 : 400, why);
        request->body_left = request->head.body_bytes;
        return 0;
}

/* --- Bodies ----------------------------------------------------------------------------------- */

static bool has_more(const bridge_http_request *request)
{
        return request->head.is_chunked ? request->chunks.state != BRIDGE_CHUNK_END : request->body_left > 0;
}

/* A body with a Content-Length is read directly into `body`. */
static int read_counted(cel_ctx *ctx, bridge_http_request *request, bridge_text *body, size_t n)
{
        bridge_http_connection *c = request->connection;

        if (n > request->body_left)
                n = (size_t)request->body_left;
        if (c->in.n > 0) {
                n = n < c->in.n ? n : c->in.n;
                bridge_text_put(body, c->in.bytes, n);
                drop_input(c, n);
        } else {
                /* Use the space for the NUL to read one byte beyond the body, which shows whether more input follows. */
                size_t wanted = n + (n == request->body_left);
                char *room = bridge_text_room(body, n);
                int r = room ? cel_stream_read(ctx, c->stream, room, wanted) : body->error;

                if (r <= 0)
                        return r;
                c->may_have_more = (size_t)r > n;
                if (c->may_have_more)
                        bridge_text_put(&c->in, room + n, 1);
                else
                        n = (size_t)r;
                room[n] = '\0';
                body->n += n;
        }
        request->body_left -= n;
        return 1;
}

static int read_chunks(cel_ctx *ctx, bridge_http_request *request, bridge_text *body)
{
        bridge_http_connection *c = request->connection;
        const char *why;
        size_t n = 0;
        int r = c->in.n > 0 ? 1 : read_more(ctx, c);

        if (r <= 0)
                return r;
        r = bridge_http_chunks_read(&request->chunks, c->in.bytes, c->in.n, &n, &why);
        if (r < 0)
                return refuse_request(request, 400, why);
        bridge_text_put(body, c->in.bytes, n);
        drop_input(c, (size_t)r);
        return 1;
}

/* Only another request may follow a complete request.
 * Errors: as bridge_http_read_body(). */
static int check_what_follows(cel_ctx *ctx, bridge_http_request *request)
{
        bridge_http_connection *c = request->connection;

        if (c->may_have_more && c->in.n < BRIDGE_HTTP_PIECE_BYTES) {
                CEL_WITHIN_MS(ctx, 0);

                read_more(ctx, c);
        }
        size_t n = empty_line_bytes(&c->in, SIZE_MAX);

        if (c->in.error)
                return give_up_reading(request, c->in.error, NULL);
        if (c->in.n == n || bridge_http_head_can_begin(c->in.bytes + n, c->in.n - n))
                return 0;
        return refuse_request(request, 400,
                              "unexpected bytes follow the body: Content-Length is missing or wrong; "
                              "it counts bytes, not characters");
}

int bridge_http_read_body(cel_ctx *ctx, bridge_http_request *request, bridge_text *body, size_t enough)
{
        static const char go_on[] = "HTTP/1.1 100 Continue\r\n\r\n";
        bridge_http_connection *c = request->connection;
        int r = 1;
        CEL_WITHIN_MS(ctx, c->server->options.body_ms);

        if (!has_more(request))
                bridge_text_put(body, "", 0);
        if (request->body_left > body->bytes_max - body->n)
                return give_up_reading(request, CEL_ETOOBIG, NULL);
        if (has_more(request) && c->in.n == 0 && request->head.expects_continue)
                r = cel_stream_write_all(ctx, c->stream, go_on, strlen(go_on)) < 0 ? 0 : 1;
        request->head.expects_continue = false; /* 100 Continue is sent at most once */
        while (has_more(request) && body->n < enough && r > 0 && !body->error)
                do {
                        /* Buffered input needs no timeout, which saves reading the clock. */
                        CEL_WITHIN_MS(ctx, c->in.n > 0 ? INT64_MAX : STALL_MS);
                        r = request->head.is_chunked ? read_chunks(ctx, request, body)
                                                     : read_counted(ctx, request, body, enough - body->n);
                } while (may_wait_on(ctx, request, r, STALL_MS, body->n));
        if (request->refusal)
                return r;
        if (r > 0 && !body->error)
                return has_more(request) ? 1 : check_what_follows(ctx, request);
        if (r == CEL_ETIMEDOUT && cel_ctx_deadline(ctx).ns > cel_ctx_now(ctx).ns)
                return refuse_request(request, 503,
                                      "the body stalled while other requests waited for memory");
        return give_up_reading(request, r > 0 ? body->error : r,
                               "the body did not arrive in time (fixed limit)");
}

/* --- Disconnects ------------------------------------------------------------------------------- */

/* Bytes that the client sends meanwhile belong to its next request. */
static bool client_is_there(cel_ctx *ctx, bridge_http_connection *c)
{
        cel_time now = cel_ctx_now(ctx);
        CEL_WITHIN_MS(ctx, 0);

        if (c->silent_at.ns > 0)
                return now.ns < cel_time_add_ms(c->silent_at, LISTENS_MS).ns;
        int r = c->in.n < BRIDGE_HTTP_HEAD_BYTES_MAX ? read_more(ctx, c) : 1;
        if (r == 0)
                c->silent_at = now;
        return r >= 0 || r == CEL_ETIMEDOUT;
}

int bridge_http_attend(cel_ctx *ctx, bridge_http_request *request, cel_task_fn fn, void *arg)
{
        bridge_http_connection *c = request->connection;
        cel_auto(cel_task) *task = NULL;
        cel_scope *scope;
        int r = cel_scope_open(ctx, CEL_SCOPE_COLLECT_ALL, &scope);

        if (r < 0)
                return r;
        r = cel_spawn(ctx, scope, NULL, fn, arg, &task);
        while (r >= 0 && !cel_future_done(cel_task_future(task))) {
                CEL_WITHIN_MS(ctx, ATTEND_MS);

                cel_await(ctx, cel_task_future(task), NULL);
                if (!cel_future_done(cel_task_future(task)) &&
                    (cel_ctx_canceled(ctx) || !client_is_there(ctx, c))) {
                        c->is_gone = true;
                        r = CEL_ECLOSED;
                }
        }
        if (r < 0)
                cel_scope_cancel(scope);
        cel_scope_close(ctx, scope);
        return r;
}

/* --- Responses -------------------------------------------------------------------------------- */

/* The reason phrase. Some health checks search for "200 OK". */
static const char *reason_of(int status)
{
        static const struct {
                int status;
                const char *reason;
        } known[] = {{200, "OK"},
                     {202, "Accepted"},
                     {204, "No Content"},
                     {400, "Bad Request"},
                     {403, "Forbidden"},
                     {404, "Not Found"},
                     {405, "Method Not Allowed"},
                     {408, "Request Timeout"},
                     {409, "Conflict"},
                     {413, "Content Too Large"},
                     {431, "Request Header Fields Too Large"},
                     {503, "Service Unavailable"},
                     {504, "Gateway Timeout"}};

        for (size_t i = 0; i < sizeof(known) / sizeof(known[0]); i++)
                if (known[i].status == status)
                        return known[i].reason;
        return ""; /* the reason phrase is optional */
}

/* The CRLF of the status line, and the Date header. Cached for a second, because formatting the date costs more than all other headers. */
static const char *date_now(bridge_http_server *server)
{
        time_t now = (time_t)(cel__wall_clock_ns() / CEL_NS_PER_S);
        struct tm utc;

        if (now != server->date_s)
                strftime(server->date, sizeof(server->date), "\r\nDate: %a, %d %b %Y %H:%M:%S GMT\r\n",
                         gmtime_r(&now, &utc));
        server->date_s = now;
        return server->date;
}

/* Avoids printf(), which would cost more than the rest of the response. */
static void put_head(bridge_text *head, const bridge_http_connection *c, const bridge_http_answer *answer)
{
        const char *fields = c->server->options.fields ? c->server->options.fields : "";
        char *to = bridge_text_room(head, HEAD_BYTES + (answer->type ? strlen(answer->type) : 0) +
                                                  answer->fields.n + strlen(fields));

        if (!to)
                return;
        to = stpcpy(to, "HTTP/1.1 ");
        to = stpcpy(to + cel__digits((uint64_t)answer->status, to), " ");
        to = stpcpy(stpcpy(to, reason_of(answer->status)), date_now(c->server));
        if (answer->status != 204 && answer->status != 304) {
                to = stpcpy(to, "Content-Length: ");
                to = stpcpy(to + cel__digits(answer->body.n, to), "\r\n");
        }
        if (c->ends)
                to = stpcpy(to, "Connection: close\r\n");
        if (answer->type)
                to = stpcpy(stpcpy(stpcpy(to, "Content-Type: "), answer->type), "\r\n");
        if (answer->fields.n > 0)
                to = mempcpy(to, answer->fields.bytes, answer->fields.n);
        head->n = (size_t)(stpcpy(stpcpy(to, fields), "\r\n") - head->bytes);
}

/* Fails if the client reads nothing for silence_ms. */
static int write_all(cel_ctx *ctx, const bridge_http_request *request, const char *bytes, size_t n)
{
        const bridge_http_connection *c = request->connection;
        int r = 0;

        for (size_t at = 0; at < n && r >= 0; at += (size_t)(r > 0 ? r : 0)) {
                int64_t left_ms = c->server->options.silence_ms;

                do {
                        CEL_WITHIN_MS(ctx, STALL_MS);
                        r = cel_stream_write(ctx, c->stream, bytes + at, n - at);
                } while (may_wait_on(ctx, request, r, ANSWER_STALL_MS, n) && (left_ms -= STALL_MS) > 0);
        }
        return r;
}

/* The response to send if there is no memory to build a response. */
static const char without_memory[] = "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n"
                                     "Connection: close\r\nRetry-After: 1\r\n\r\n";

/* A response to HEAD, a 204 and a 304 have no body. */
static int write_answer(cel_ctx *ctx, const bridge_http_request *request)
{
        const bridge_http_answer *answer = &request->answer;
        bridge_http_connection *c = request->connection;
        bridge_text head = {.bytes_max = FIELDS_BYTES_MAX + SMALL_BYTES};
        bool is_head = request->head.method && strcmp(request->head.method, "HEAD") == 0;
        bool with_body = !is_head && answer->status != 204 && answer->status != 304;
        bool together = with_body && answer->body.n <= SMALL_BYTES;
        CEL_WITHIN_MS(ctx, ANSWER_MS_MAX);

        put_head(&head, c, answer);
        if (together)
                bridge_text_put(&head, answer->body.bytes, answer->body.n);
        bool is_whole = !answer->fields.error && !answer->body.error && !head.error;
        c->ends |= !is_whole;
        int r = is_whole ? write_all(ctx, request, head.bytes, head.n)
                         : write_all(ctx, request, without_memory, strlen(without_memory));
        if (is_whole && r >= 0 && with_body && !together)
                r = write_all(ctx, request, answer->body.bytes, answer->body.n);
        bridge_text_fini(&head);
        return r;
}

void bridge_http_send(cel_ctx *ctx, bridge_http_request *request)
{
        bridge_http_connection *c = request->connection;
        unsigned max = c->server->options.connections_max;

        c->ends_in_middle = request->refusal || has_more(request);
        /* Near the connection limit, close the connection with this response. Closing it later could race with the client's next request. */
        c->ends = c->ends_in_middle || request->head.ends_connection || c->server->drains ||
                  c->server->connections_n >= max - max / 8;
        c->is_known = true;
        if (!c->is_gone && write_answer(ctx, request) < 0)
                c->is_gone = true;
}

/* --- The request loop ------------------------------------------------------------------------- */

static void serve_request(cel_ctx *ctx, bridge_http_connection *c)
{
        const bridge_http_options *options = &c->server->options;
        bridge_http_request request; /* head.fields is too large to clear for every request */
        bridge_text head = {.bytes_max = BRIDGE_HTTP_HEAD_BYTES_MAX};

        memset(&request, 0, offsetof(bridge_http_request, head.fields));
        request.connection = c;
        request.answer.fields.bytes_max = FIELDS_BYTES_MAX;
        request.answer.body.bytes_max = SIZE_MAX / 2;
        if (read_head(ctx, &request, &head) != CEL_ECLOSED)
                options->on_request(ctx, &request, options->arg);
        bridge_text_fini(&request.answer.fields);
        bridge_text_fini(&request.answer.body);
        bridge_text_fini(&head);
}

/* Closing a socket with unread input resets the connection, and the client may lose the response. So read and discard the input first. Many
 * clients read the response only after they have sent the whole body. */
static void linger_for_client(cel_ctx *ctx, bridge_http_connection *c)
{
        int r = cel_stream_shutdown(ctx, c->stream) < 0 ? 0 : 1;
        CEL_WITHIN_MS(ctx, c->ends_in_middle && !c->server->drains ? UPLOAD_LINGER_MS : LINGER_MS);

        while (r > 0) {
                CEL_WITHIN_MS(ctx, UPLOAD_STALL_MS);

                begin_silence(ctx, c, c->ends_in_middle ? STALL_MS : 0);
                cel_event_set(c->server->changed);
                r = cel_stream_read(ctx, c->stream, c->server->piece, BRIDGE_HTTP_PIECE_BYTES);
        }
}

void bridge_http_connection_serve(cel_ctx *ctx, bridge_http_connection *c)
{
        int r = 0;

        c->in.bytes_max = BRIDGE_HTTP_HEAD_BYTES_MAX + BRIDGE_HTTP_PIECE_BYTES;
        while (!c->ends && !c->is_gone && r >= 0) {
                serve_request(ctx, c);
                if (c->in.n > 0) /* let other tasks run between pipelined requests */
                        r = cel_yield(ctx);
        }
        if (!c->is_gone)
                linger_for_client(ctx, c);
        bridge_text_fini(&c->in);
}
