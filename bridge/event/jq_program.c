/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. Whatever goes wrong with a process, it is killed and the next event starts another: nobody has to know in which
 * state it was. It has no environment, so no program can send that away. */
#include "bridge/event/jq_program.h"

#include <errno.h>
#include <limits.h>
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

struct bridge_jq {
        const char *program;  /* borrowed */
        cel_mutex *mutex;     /* owned; who holds it speaks with the process */
        cel_process *process; /* owned; NULL: none runs */
        cel_stream *in, *out; /* owned; its */
        int socket;           /* bridge_jq_try() has no event loop, and uses this socket instead */
};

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

/* --- Frames; without a `ctx`, these functions block ------------------------------------------- */

static int send_bytes(cel_ctx *ctx, const bridge_jq *jq, const void *bytes, size_t n)
{
        if (ctx)
                return cel_stream_write_all(ctx, jq->in, bytes, n);
        for (ssize_t sent; n > 0; bytes = (const char *)bytes + sent, n -= (size_t)sent)
                if ((sent = TEMP_FAILURE_RETRY(send(jq->socket, bytes, n, MSG_NOSIGNAL))) <= 0)
                        return CEL_EPROTO;
        return 0;
}

/* Errors: CEL_EPROTO: the process has ended; those of a stream. */
static int receive_bytes(cel_ctx *ctx, const bridge_jq *jq, void *bytes, size_t n)
{
        if (ctx && n > 0) {
                int r = cel_stream_read_exactly(ctx, jq->out, bytes, n);

                return r == 0 ? CEL_EPROTO : r;
        }
        for (ssize_t got; n > 0; bytes = (char *)bytes + got, n -= (size_t)got)
                if ((got = TEMP_FAILURE_RETRY(recv(jq->socket, bytes, n, 0))) <= 0)
                        return got < 0 && errno == EAGAIN ? CEL_ETIMEDOUT : CEL_EPROTO;
        return 0;
}

/* Send a frame, and receive the reply (see jq_worker.c). Returns the reply's kind.
 * Owns:   *ret_reply is yours.
 * Errors: CEL_ETOOBIG: a result is longer than `bytes_max`; CEL_ENOMEM; those of receive_bytes(). */
static int exchange(cel_ctx *ctx, const bridge_jq *jq, const char *text, size_t n, size_t bytes_max,
                    char **ret_reply, size_t *ret_n)
{
        unsigned char head[HEAD_BYTES] = {'.', (unsigned char)(n >> 24), (unsigned char)(n >> 16),
                                          (unsigned char)(n >> 8), (unsigned char)n};
        int r = send_bytes(ctx, jq, head, sizeof(head));

        if (r >= 0)
                r = send_bytes(ctx, jq, text, n);
        if (r >= 0)
                r = receive_bytes(ctx, jq, head, sizeof(head));
        if (r < 0)
                return r;
        n = (size_t)head[1] << 24 | (size_t)head[2] << 16 | (size_t)head[3] << 8 | head[4];
        if (n > (head[0] == '!' ? WHY_FRAME_BYTES_MAX : bytes_max))
                return CEL_ETOOBIG;
        cel_auto_free char *reply = malloc(n + 1);

        r = reply ? receive_bytes(ctx, jq, reply, n) : CEL_ENOMEM;
        if (r < 0)
                return r;
        reply[n] = '\0';
        *ret_reply = CEL_TAKE(reply);
        *ret_n = n;
        return head[0];
}

/* Interpret the outcome of exchange() for an input. *text is the reply, and stays only if it is a result. Returns as bridge_jq_run(). */
static int conclude(int kind, size_t bytes_max, char why[BRIDGE_JQ_WHY_BYTES], char **text)
{
        if (kind == '=' || kind == CEL_ECANCELED || kind == CEL_ENOMEM)
                return kind < 0 ? kind : 0;
        if (kind == 'M')
                snprintf(why, BRIDGE_JQ_WHY_BYTES, "the jq program exceeded its fixed memory limit of 1 GiB");
        else if (kind >= 0)
                snprintf(why, BRIDGE_JQ_WHY_BYTES, "%.240s", *text);
        else if (kind == CEL_ETIMEDOUT)
                snprintf(why, BRIDGE_JQ_WHY_BYTES, "the jq program ran for more than %d ms (fixed limit)",
                         BRIDGE_JQ_MS_MAX);
        else if (kind == CEL_ETOOBIG)
                snprintf(why, BRIDGE_JQ_WHY_BYTES, BRIDGE_JQ_OUTPUT_TOO_LARGE, bytes_max);
        else
                snprintf(
                        why, BRIDGE_JQ_WHY_BYTES,
                        "celadon-jq exited; it may have exceeded 1 s of CPU time or its memory limit (both are fixed)");
        if (kind >= 0)
                free(CEL_TAKE(*text));
        return kind == 'M' ? CEL_EFULL : CEL_EINVAL;
}

/* --- Without an event loop -------------------------------------------------------------------- */

/* Start the process with one socket as its standard input and output. Returns its id, or -1. */
static pid_t spawn_blocking(const char *path, int *ret_socket)
{
        const struct timeval timeout = {.tv_sec = BRIDGE_JQ_MS_MAX / 1000};
        posix_spawn_file_actions_t actions;
        int ends[2];
        pid_t pid;

        if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) < 0)
                return -1;
        setsockopt(ends[0], SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout));
        posix_spawn_file_actions_init(&actions);
        posix_spawn_file_actions_adddup2(&actions, ends[1], STDIN_FILENO);
        posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO);
        if (posix_spawn(&pid, path, &actions, NULL, (char *[]){(char *)"celadon-jq", NULL},
                        (char *[]){NULL}) != 0) {
                close(ends[0]);
                pid = -1;
        }
        posix_spawn_file_actions_destroy(&actions);
        close(ends[1]);
        *ret_socket = ends[0];
        return pid;
}

int bridge_jq_try(const char *program, const char *text, size_t n, char why[BRIDGE_JQ_WHY_BYTES],
                  char **ret_text, size_t *ret_n)
{
        cel_auto_free char *reply = NULL;
        char path[PATH_MAX];
        bridge_jq jq = {0};
        size_t reply_n;

        find_worker(path);
        if (access(path, X_OK) < 0) {
                snprintf(why, BRIDGE_JQ_WHY_BYTES, "requires celadon-jq, which was not found at %.160s",
                         path);
                return CEL_ENOSUPPORT;
        }
        snprintf(why, BRIDGE_JQ_WHY_BYTES, "cannot be checked: celadon-jq failed to run");
        pid_t pid = spawn_blocking(path, &jq.socket);

        if (pid < 0)
                return CEL_ESYSTEM;
        int kind = exchange(NULL, &jq, program, strlen(program), WHY_FRAME_BYTES_MAX, &reply, &reply_n);
        int r = kind < 0 ? CEL_ESYSTEM : kind == '=' ? 0 : CEL_EINVAL;

        if (r == CEL_EINVAL)
                snprintf(why, BRIDGE_JQ_WHY_BYTES, "is not a valid jq program: %.200s", reply);
        if (r >= 0 && text)
                r = conclude(exchange(NULL, &jq, text, n, TRY_BYTES_MAX, ret_text, ret_n), TRY_BYTES_MAX, why,
                             ret_text);
        close(jq.socket);
        kill(pid, SIGKILL);
        waitpid(pid, NULL, 0);
        return r;
}

int bridge_jq_check(const char *program, char why[BRIDGE_JQ_WHY_BYTES])
{
        return bridge_jq_try(program, NULL, 0, why, NULL, NULL);
}

/* --- In the event loop ------------------------------------------------------------------------ */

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

/* Start a process and have it compile the program, unless a process runs. */
static int start(cel_ctx *ctx, bridge_jq *jq, char why[BRIDGE_JQ_WHY_BYTES])
{
        cel_auto_free char *reply = NULL;
        size_t n;
        CEL_WITHIN_MS(ctx, START_MS_MAX);

        if (jq->process)
                return 0;
        int r = spawn(ctx, jq);
        if (r >= 0)
                r = exchange(ctx, jq, jq->program, strlen(jq->program), WHY_FRAME_BYTES_MAX, &reply, &n);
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

/* Did the process end by itself, or by somebody else's hand? */
static bool has_ended(int code)
{
        return code < 0 && code != CEL_ECANCELED && code != CEL_ENOMEM && code != CEL_ETIMEDOUT &&
               code != CEL_ETOOBIG;
}

static int run_locked(cel_ctx *ctx, bridge_jq *jq, const char *text, size_t n, size_t bytes_max,
                      char why[BRIDGE_JQ_WHY_BYTES], char **ret_text, size_t *ret_n)
{
        unsigned tries = 0;
        int r;

        /* Twice: systemd stops all processes of a service at once, and a kernel without memory ends any. */
        do {
                r = start(ctx, jq, why);
                if (r < 0)
                        return r;
                CEL_WITHIN_MS(ctx, BRIDGE_JQ_MS_MAX);

                r = exchange(ctx, jq, text, n, bytes_max, ret_text, ret_n);
                if (r < 0 || r == 'M')
                        end_process(jq);
        } while (has_ended(r) && ++tries < 2);
        return conclude(r, bytes_max, why, ret_text);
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
