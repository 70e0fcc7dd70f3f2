/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. Whatever goes wrong with a process, it is killed and the next event starts another: nobody has to know in which
 * state it was. It has no environment, so no program can send that away. */
#include "bridge/event/jq_program.h"

#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
        HEAD_BYTES = 5,
        START_MS_MAX = 10 * 1000,
        WHY_FRAME_BYTES_MAX = 4096,
        TRY_BYTES_MAX = 128 * 1024 * 1024,
};

static const char has_exited[] =
        "celadon-jq exited; it may have exceeded 1 s of CPU time or its memory limit";

struct bridge_jq {
        const char *program;  /* borrowed */
        cel_mutex *mutex;     /* owned; who holds it speaks with the process */
        cel_process *process; /* owned; NULL: none runs */
        cel_stream *in, *out; /* owned; its */
};

/* --- Where it is ------------------------------------------------------------------------------ */

/* Beside this program, unless the environment says otherwise. */
static void find_worker(char path[PATH_MAX])
{
        const char *said = getenv("CELADON_JQ");
        ssize_t n = said ? 0 : readlink("/proc/self/exe", path, PATH_MAX - 1);

        while (n > 0 && path[n - 1] != '/')
                n--;
        if (n > 0)
                snprintf(path + n, (size_t)(PATH_MAX - n), "celadon-jq");
        else
                snprintf(path, PATH_MAX, "%s", said ? said : "");
}

static void put_head(unsigned char head[HEAD_BYTES], char kind, size_t n)
{
        head[0] = (unsigned char)kind;
        for (unsigned i = 1; i < HEAD_BYTES; i++)
                head[i] = (unsigned char)(n >> (8 * (4 - i)));
}

static size_t length_of(const unsigned char head[HEAD_BYTES])
{
        return (size_t)head[1] << 24 | (size_t)head[2] << 16 | (size_t)head[3] << 8 | head[4];
}

/* The error for a frame that has no result. */
static int explain_refusal(int kind, const char *text, char why[BRIDGE_JQ_WHY_BYTES])
{
        snprintf(why, BRIDGE_JQ_WHY_BYTES, "%.240s",
                 kind == 'M' ? "the jq program exceeded its memory limit of 1 GiB" : text);
        return kind == 'M' ? CEL_EFULL : CEL_EINVAL;
}

/* --- Checking, without a loop ----------------------------------------------------------------- */

/* Start it with its standard input and output at the other ends of these. Returns its id, or -1. */
static pid_t spawn_blocking(const char *path, int *ret_in, int *ret_out)
{
        posix_spawn_file_actions_t actions;
        int in[2], out[2];
        pid_t pid = -1;

        /* To a pipe that nobody reads, only a signal could be sent. */
        if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, in) < 0)
                return -1;
        if (pipe2(out, O_CLOEXEC) < 0) {
                close(in[0]);
                close(in[1]);
                return -1;
        }
        posix_spawn_file_actions_init(&actions);
        posix_spawn_file_actions_adddup2(&actions, in[0], 0);
        posix_spawn_file_actions_adddup2(&actions, out[1], 1);
        if (posix_spawn(&pid, path, &actions, NULL, (char *[]){(char *)"celadon-jq", NULL},
                        (char *[]){NULL}) != 0)
                pid = -1;
        posix_spawn_file_actions_destroy(&actions);
        close(in[0]);
        close(out[1]);
        *ret_in = in[1];
        *ret_out = out[0];
        return pid;
}

/* One that runs, and a conversation with it. */
typedef struct blocking {
        pid_t pid;
        int in, out;
} blocking;

static int begin_blocking(blocking *b, char why[BRIDGE_JQ_WHY_BYTES])
{
        char path[PATH_MAX];

        find_worker(path);
        if (access(path, X_OK) < 0) {
                snprintf(why, BRIDGE_JQ_WHY_BYTES, "requires celadon-jq, which was not found at %.160s",
                         path);
                return CEL_ENOSUPPORT;
        }
        snprintf(why, BRIDGE_JQ_WHY_BYTES, "cannot be checked: celadon-jq failed to run");
        b->pid = spawn_blocking(path, &b->in, &b->out);
        return b->pid < 0 ? CEL_ESYSTEM : 0;
}

static void end_blocking(blocking *b)
{
        close(b->in);
        close(b->out);
        kill(b->pid, SIGKILL);
        waitpid(b->pid, NULL, 0);
}

static bool send_blocking(int fd, const char *bytes, size_t n)
{
        while (n > 0) {
                ssize_t sent = send(fd, bytes, n, MSG_NOSIGNAL);

                if (sent <= 0)
                        return false;
                bytes += sent;
                n -= (size_t)sent;
        }
        return true;
}

static bool read_blocking(int fd, char *bytes, size_t n)
{
        struct pollfd ready = {.fd = fd, .events = POLLIN};

        while (n > 0 && poll(&ready, 1, START_MS_MAX) > 0) {
                ssize_t got = read(fd, bytes, n);

                if (got <= 0)
                        break;
                bytes += got;
                n -= (size_t)got;
        }
        return n == 0;
}

/* Send a frame and read its answer, which is the caller's, with its kind in *ret_kind. Returns false if there is none. */
static bool ask_blocking(const blocking *b, const char *text, size_t n, char *ret_kind, char **ret_answer,
                         size_t *ret_n)
{
        unsigned char head[HEAD_BYTES];
        char *answer;

        put_head(head, '.', n);
        if (!send_blocking(b->in, (const char *)head, sizeof(head)) || !send_blocking(b->in, text, n) ||
            !read_blocking(b->out, (char *)head, sizeof(head)))
                return false;
        *ret_n = length_of(head);
        answer = *ret_n <= TRY_BYTES_MAX ? calloc(1, *ret_n + 1) : NULL;
        if (!answer || !read_blocking(b->out, answer, *ret_n)) {
                free(answer);
                return false;
        }
        *ret_kind = (char)head[0];
        *ret_answer = answer;
        return true;
}

static int check_blocking(const blocking *b, const char *program, char why[BRIDGE_JQ_WHY_BYTES])
{
        cel_auto_free char *answer = NULL;
        char kind;
        size_t n;

        if (!ask_blocking(b, program, strlen(program), &kind, &answer, &n))
                return CEL_ESYSTEM;
        if (kind == '=')
                return 0;
        snprintf(why, BRIDGE_JQ_WHY_BYTES, "is not a valid jq program: %.200s", answer);
        return CEL_EINVAL;
}

static int try_blocking(const blocking *b, const char *text, size_t n, char why[BRIDGE_JQ_WHY_BYTES],
                        char **ret_text, size_t *ret_n)
{
        cel_auto_free char *answer = NULL;
        size_t answer_n;
        char kind;

        snprintf(why, BRIDGE_JQ_WHY_BYTES, has_exited);
        if (!ask_blocking(b, text, n, &kind, &answer, &answer_n))
                return CEL_EINVAL;
        if (kind != '=')
                return explain_refusal(kind, answer, why);
        *ret_text = CEL_TAKE(answer);
        *ret_n = answer_n;
        return 0;
}

int bridge_jq_try(const char *program, const char *text, size_t n, char why[BRIDGE_JQ_WHY_BYTES],
                  char **ret_text, size_t *ret_n)
{
        blocking b;
        int r = begin_blocking(&b, why);

        if (r < 0)
                return r;
        r = check_blocking(&b, program, why);
        if (r >= 0 && text)
                r = try_blocking(&b, text, n, why, ret_text, ret_n);
        end_blocking(&b);
        return r;
}

int bridge_jq_check(const char *program, char why[BRIDGE_JQ_WHY_BYTES])
{
        return bridge_jq_try(program, NULL, 0, why, NULL, NULL);
}

/* --- Running ---------------------------------------------------------------------------------- */

int bridge_jq_new(const char *program, bridge_jq **ret_jq)
{
        cel_auto(bridge_jq) *jq = calloc(1, sizeof(*jq));

        if (!jq)
                return CEL_ENOMEM;
        jq->program = program;
        int r = cel_mutex_new(&jq->mutex);
        if (r >= 0)
                *ret_jq = CEL_TAKE(jq);
        return r;
}

static void end_process(bridge_jq *jq)
{
        jq->in = cel_stream_unref(jq->in);
        jq->out = cel_stream_unref(jq->out);
        jq->process = cel_process_free(jq->process); /* kills it */
}

bridge_jq *bridge_jq_free(bridge_jq *jq)
{
        if (!jq)
                return NULL;
        end_process(jq);
        cel_mutex_free(jq->mutex);
        free(jq);
        return NULL;
}

static int take_stream(const bridge_jq *jq, int number, cel_stream **ret_stream)
{
        int fd = cel_process_take_pipe(jq->process, number);
        int r = fd < 0 ? fd : cel_stream_from_fd(fd, "celadon-jq", ret_stream);

        if (r < 0 && fd >= 0)
                close(fd);
        return r;
}

static int write_frame(cel_ctx *ctx, const bridge_jq *jq, const char *bytes, size_t n)
{
        unsigned char head[HEAD_BYTES];

        put_head(head, '.', n);
        int r = cel_stream_write_all(ctx, jq->in, head, sizeof(head));
        return r < 0 ? r : cel_stream_write_all(ctx, jq->in, bytes, n);
}

/* Returns the answer's kind. Errors: CEL_ETOOBIG, CEL_EPROTO (it has ended), … */
static int read_frame(cel_ctx *ctx, const bridge_jq *jq, size_t bytes_max, char **ret_bytes, size_t *ret_n)
{
        unsigned char head[HEAD_BYTES];
        int r = cel_stream_read_exactly(ctx, jq->out, head, sizeof(head));

        if (r <= 0)
                return r < 0 ? r : CEL_EPROTO;
        size_t n = length_of(head);
        if (n > (head[0] == '!' ? WHY_FRAME_BYTES_MAX : bytes_max))
                return CEL_ETOOBIG;
        cel_auto_free char *bytes = malloc(n + 1);
        if (!bytes)
                return CEL_ENOMEM;
        r = n > 0 ? cel_stream_read_exactly(ctx, jq->out, bytes, n) : 1;
        if (r <= 0)
                return r < 0 ? r : CEL_EPROTO;
        bytes[n] = '\0';
        *ret_bytes = CEL_TAKE(bytes);
        *ret_n = n;
        return head[0];
}

static int spawn(cel_ctx *ctx, bridge_jq *jq)
{
        char path[PATH_MAX];

        find_worker(path);
        int r = cel_process_spawn(ctx,
                                  &(cel_process_options){.argv = (const char *const[]){path, NULL},
                                                         .env = (const char *const[]){NULL},
                                                         .in = CEL_STDIO_PIPE,
                                                         .out = CEL_STDIO_PIPE,
                                                         .err = CEL_STDIO_NULL},
                                  &jq->process);
        if (r >= 0)
                r = take_stream(jq, 0, &jq->in);
        if (r >= 0)
                r = take_stream(jq, 1, &jq->out);
        return r;
}

/* One that has compiled the program is there, or none. */
static int start(cel_ctx *ctx, bridge_jq *jq, char why[BRIDGE_JQ_WHY_BYTES])
{
        cel_auto_free char *answer = NULL;
        size_t n;
        CEL_WITHIN_MS(ctx, START_MS_MAX);

        if (jq->process)
                return 0;
        int r = spawn(ctx, jq);
        if (r >= 0)
                r = write_frame(ctx, jq, jq->program, strlen(jq->program));
        if (r >= 0)
                r = read_frame(ctx, jq, WHY_FRAME_BYTES_MAX, &answer, &n);
        if (r == '=')
                return 0;
        end_process(jq);
        if (r == CEL_ECANCELED)
                return r;
        snprintf(
                why, BRIDGE_JQ_WHY_BYTES, "%s",
                r < 0 ? cel_ctx_error_text(ctx, r)
                      : "celadon-jq failed to compile the jq program, which was valid when the configuration was loaded");
        return cel_fail(ctx, CEL_ESYSTEM, "%s", why);
}

/* What became of an event that has brought the process to its end. */
static int give_up(int code, size_t bytes_max, char why[BRIDGE_JQ_WHY_BYTES])
{
        switch (code) {
        case CEL_ECANCELED:
        case CEL_ENOMEM:
                return code;
        case CEL_ETIMEDOUT:
                snprintf(why, BRIDGE_JQ_WHY_BYTES, "the jq program ran for more than %d ms",
                         BRIDGE_JQ_MS_MAX);
                return CEL_EINVAL;
        case CEL_ETOOBIG:
                snprintf(why, BRIDGE_JQ_WHY_BYTES, BRIDGE_JQ_OUTPUT_TOO_LARGE, bytes_max);
                return CEL_EINVAL;
        default:
                snprintf(why, BRIDGE_JQ_WHY_BYTES, has_exited);
                return CEL_EINVAL;
        }
}

/* Returns the answer's kind. */
static int ask(cel_ctx *ctx, bridge_jq *jq, const char *text, size_t n, size_t bytes_max, char **ret_answer,
               size_t *ret_n)
{
        CEL_WITHIN_MS(ctx, BRIDGE_JQ_MS_MAX);
        int r = write_frame(ctx, jq, text, n);

        if (r >= 0)
                r = read_frame(ctx, jq, bytes_max, ret_answer, ret_n);
        if (r < 0 || r == 'M')
                end_process(jq);
        return r;
}

/* Did the process end by itself, or by somebody else's hand? */
static bool has_ended(int code)
{
        return code < 0 && code != CEL_ECANCELED && code != CEL_ENOMEM && code != CEL_ETIMEDOUT &&
               code != CEL_ETOOBIG;
}

static int run_locked(cel_ctx *ctx, bridge_jq *jq, const char *text, size_t n, size_t bytes_max,
                      char why[BRIDGE_JQ_WHY_BYTES], char **ret_text, size_t *ret_n)
{
        cel_auto_free char *answer = NULL;
        size_t answer_n = 0;
        unsigned tries = 0;
        int kind;

        /* Twice: systemd stops all processes of a service at once, and a kernel without memory ends any. */
        do {
                int r = start(ctx, jq, why);

                if (r < 0)
                        return r;
                kind = ask(ctx, jq, text, n, bytes_max, &answer, &answer_n);
        } while (has_ended(kind) && ++tries < 2);
        if (kind < 0)
                return give_up(kind, bytes_max, why);
        if (kind != '=')
                return explain_refusal(kind, answer, why);
        *ret_text = CEL_TAKE(answer);
        *ret_n = answer_n;
        return 0;
}

int bridge_jq_run(cel_ctx *ctx, bridge_jq *jq, const char *text, size_t n, size_t bytes_max,
                  char why[BRIDGE_JQ_WHY_BYTES], char **ret_text, size_t *ret_n)
{
        int r = cel_mutex_lock(ctx, jq->mutex);

        if (r < 0)
                return r;
        r = run_locked(ctx, jq, text, n, bytes_max, why, ret_text, ret_n);
        cel_mutex_unlock(ctx, jq->mutex);
        return r;
}
