/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. The first who asks for a name starts a thread that asks the system, so a name that hangs holds up no other. All who
 * want the answer wait for it. It is remembered even if they have left meanwhile.
 *
 * A name lives as long as anybody holds it: the table, its thread, those who wait. One that is out of date leaves the table and is asked
 * for anew, while those who wait for it still get its answer. A thread that hangs may outlive the runtime; so the names do too, but for
 * their clock. */
#include "base/file_state.h"
#include "base/table.h"
#include "net/resolve.h"
#include "rt/ctx.h"
#include "rt/runtime.h"
#include "rt/waiters.h"

#include <netdb.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum { BUCKETS = 256, FILES_LOOK_MS = 1000 };

typedef struct names {
        cel__attachment attachment;
        pthread_mutex_t mutex; /* of all below */
        unsigned refs;         /* the runtime's, and one for each question under way */
        bool closed;           /* the runtime is gone, and its clock */
        cel_clock *clock;      /* borrowed */
        cel__names_source source;
        uint64_t file_states[CEL__NAMES_FILES]; /* at the last look */
        cel_time look_at;                       /* the files, then */
        cel__list by_host[BUCKETS];
        cel__list used; /* all of the table, the one least lately used first */
        cel_dns_stats stats;
} names;

typedef struct name {
        cel__list in_bucket;
        cel__list in_used;
        names *all;    /* borrowed; the thread has a reference */
        unsigned refs; /* the table's, the thread's, those of who waits */
        bool asked;    /* there is a thread, or was */
        bool known;
        cel_time known_at, good_until;
        cel__list waiters; /* of cel__waiter */
        cel__answer answer;
        char host[];
} name;

/* --- The table, with the mutex held ----------------------------------------------------------- */

static cel__list *bucket_of(names *all, const char *host)
{
        return cel__table_at(all->by_host, cel__hash_nocase(0, host, strlen(host)));
}

static void name_unref(name *n)
{
        if (--n->refs == 0)
                free(n);
}

static void forget(name *n)
{
        if (cel__list_empty(&n->in_used))
                return;
        cel__list_remove(&n->in_bucket);
        cel__list_remove(&n->in_used);
        n->all->stats.names--;
        name_unref(n);
}

static unsigned forget_all(names *all)
{
        unsigned n = all->stats.names;

        cel__list_for_each (node, &all->used)
                forget(cel__container(node, name, in_used));
        return n;
}

static name *find_name(names *all, const char *host)
{
        cel__list_for_each (node, bucket_of(all, host)) {
                name *n = cel__container(node, name, in_bucket);

                if (strcasecmp(n->host, host) == 0)
                        return n;
        }
        return NULL;
}

/* Make room for one more. */
static bool evict(names *all)
{
        if (all->stats.names < CEL__NAMES_MAX)
                return true;
        cel__list_for_each (node, &all->used) {
                name *n = cel__container(node, name, in_used);

                if (n->known) {
                        forget(n);
                        all->stats.evicted++;
                        return true;
                }
        }
        return false; /* all are being asked for */
}

static int add(names *all, const char *host, name **ret_name)
{
        size_t bytes = strlen(host) + 1;

        if (!evict(all))
                return CEL_EFULL;
        name *n = calloc(1, sizeof(*n) + bytes);
        if (!n)
                return CEL_ENOMEM;
        n->all = all;
        n->refs = 1;
        cel__list_init(&n->waiters);
        memcpy(n->host, host, bytes);
        cel__list_append(bucket_of(all, host), &n->in_bucket);
        cel__list_append(&all->used, &n->in_used);
        all->stats.names++;
        *ret_name = n;
        return 0;
}

/* --- Files that count ------------------------------------------------------------------------- */

/* Returns whether any has changed since the last look. */
static bool look_at_files(names *all)
{
        bool changed = false;

        for (int i = 0; i < CEL__NAMES_FILES; i++) {
                uint64_t now = cel__file_state(all->source.files[i], false);

                changed |= now != all->file_states[i];
                all->file_states[i] = now;
        }
        return changed;
}

/* --- All names of a runtime ------------------------------------------------------------------- */

static void release_locked(names *all)
{
        bool last = --all->refs == 0;

        pthread_mutex_unlock(&all->mutex);
        if (!last)
                return;
        pthread_mutex_destroy(&all->mutex);
        free(all);
}

static void names_free(cel__attachment *attachment)
{
        names *all = cel__container(attachment, names, attachment);

        pthread_mutex_lock(&all->mutex);
        all->closed = true;
        forget_all(all);
        release_locked(all);
}

/* Names that the hosts file gives to this machine. */
static bool is_loopback(const cel__answer *answer)
{
        const struct sockaddr_in *ipv4 = (const void *)&answer->addresses[0].storage;

        return answer->n == 1 && ipv4->sin_family == AF_INET && ntohl(ipv4->sin_addr.s_addr) >> 24 == 127;
}

/* AI_ADDRCONFIG keeps machines without IPv6 from asking for such addresses, which some DNS servers never answer. It also leaves out ::1
 * there, so that one is looked for where nothing else was found but loopback. */
static void ask_system(const char *host, cel__answer *ret_answer)
{
        cel__answer all;

        cel__resolve_ask(host, AI_ADDRCONFIG, ret_answer);
        int error = ret_answer->error;
        if (error != EAI_NONAME && error != EAI_NODATA && error != EAI_ADDRFAMILY && !is_loopback(ret_answer))
                return;
        cel__resolve_ask(host, 0, &all);
        if (error)
                *ret_answer = all;
        for (int i = 0; !error && i < all.n && ret_answer->n < CEL__ADDRESSES_MAX; i++)
                if (all.addresses[i].storage.ss_family == AF_INET6)
                        ret_answer->addresses[ret_answer->n++] = all.addresses[i];
}

static names *names_new(cel_runtime *runtime)
{
        names *all = calloc(1, sizeof(*all));

        if (!all)
                return NULL;
        all->attachment.free = names_free;
        pthread_mutex_init(&all->mutex, NULL);
        all->refs = 1;
        all->clock = cel__runtime_clock(runtime);
        all->source = (cel__names_source){.ask = ask_system, .files = {"/etc/hosts", "/etc/resolv.conf"}};
        look_at_files(all);
        all->look_at = cel_time_add_ms(cel_clock_now(all->clock), FILES_LOOK_MS);
        cel__table_init(all->by_host);
        cel__list_init(&all->used);
        return all;
}

/* The names that `runtime` has asked for; NULL when memory is out. */
static names *names_of(cel_runtime *runtime)
{
        cel__attachment *there = cel__runtime_attached(runtime, CEL__SLOT_NAMES);

        if (!there) {
                names *made = names_new(runtime);

                if (!made)
                        return NULL;
                there = cel__runtime_attach(runtime, CEL__SLOT_NAMES, &made->attachment);
                if (there != &made->attachment)
                        names_free(&made->attachment);
        }
        return cel__container(there, names, attachment);
}

/* --- Asking ----------------------------------------------------------------------------------- */

static int64_t good_ms(const cel__answer *answer)
{
        switch (answer->error) {
        case 0:
                return CEL__NAMES_GOOD_MS;
        case EAI_NONAME:
        case EAI_NODATA:
                return CEL__NAMES_NONE_MS;
        default:
                return CEL__NAMES_FAILED_MS;
        }
}

/* The thread of one question. */
static void *ask(void *arg)
{
        name *n = arg;
        names *all = n->all;
        cel__answer answer;

        pthread_setname_np(pthread_self(), "cel-dns");
        all->source.ask(n->host, &answer);

        pthread_mutex_lock(&all->mutex);
        n->answer = answer;
        n->known = true;
        if (!all->closed) {
                n->known_at = cel_clock_now(all->clock);
                n->good_until = cel_time_add_ms(n->known_at, good_ms(&answer));
        }
        all->stats.failures += answer.error != 0;
        cel__waiters_wake(&n->waiters, 0);
        name_unref(n);
        release_locked(all);
        return NULL;
}

/* Wait until `n`, which the caller holds, is known, with the mutex held; it is released meanwhile. */
static int learn_locked(cel_ctx *ctx, name *n)
{
        cel__waiter waiter = {0};
        names *all = n->all;

        if (n->asked) {
                all->stats.shared++;
        } else if (all->refs > CEL__NAMES_MAX || /* threads of names that were forgotten count, too */
                   cel__thread_start(ask, n, NULL) < 0) {
                forget(n);
                return CEL_ERESOLVE;
        } else {
                n->asked = true;
                n->refs++;
                all->refs++;
                all->stats.misses++;
        }
        return cel__waiters_wait_locked(&n->waiters, &waiter, ctx, &all->mutex, "name");
}

static int fail(cel_ctx *ctx, int code, const char *host)
{
        return cel_fail(ctx, code, "host \"%s\": %s", host,
                        code == CEL_EFULL      ? "too many DNS lookups are pending (fixed limit)"
                        : code == CEL_ERESOLVE ? "no thread is available for the DNS lookup"
                                               : cel_error_text(code));
}

static int look_up_locked(cel_ctx *ctx, names *all, const char *host, int64_t age_ms_max,
                          cel__answer *ret_answer)
{
        cel_time now = cel_clock_now(all->clock);
        int r = 0;

        if (now.ns >= all->look_at.ns) {
                all->look_at = cel_time_add_ms(now, FILES_LOOK_MS);
                if (look_at_files(all))
                        all->stats.invalidated += forget_all(all);
        }
        name *n = find_name(all, host);
        if (n && n->known &&
            (now.ns >= n->good_until.ns || now.ns >= cel_time_add_ms(n->known_at, age_ms_max).ns)) {
                forget(n);
                n = NULL;
        }
        if (!n)
                r = add(all, host, &n);
        if (r < 0)
                return fail(ctx, r, host);
        cel__list_remove(&n->in_used);
        cel__list_append(&all->used, &n->in_used);
        n->refs++;
        if (n->known)
                all->stats.hits++;
        else
                r = learn_locked(ctx, n);
        if (r >= 0)
                *ret_answer = n->answer;
        name_unref(n);
        return r == CEL_ERESOLVE ? fail(ctx, r, host) : r < 0 ? r : 0;
}

int cel__names_look_up(cel_ctx *ctx, const char *host, int64_t age_ms_max, cel__answer *ret_answer)
{
        int r = cel__ctx_enter(ctx, "name");

        if (r < 0)
                return r;
        names *all = names_of(ctx->runtime);
        if (!all)
                return cel_fail(ctx, CEL_ENOMEM, "host \"%s\": no memory for the DNS cache", host);
        pthread_mutex_lock(&all->mutex);
        r = look_up_locked(ctx, all, host, age_ms_max, ret_answer);
        pthread_mutex_unlock(&all->mutex);
        return r;
}

int cel__names_set_source(cel_runtime *runtime, const cel__names_source *source)
{
        names *all = names_of(runtime);

        if (!all)
                return CEL_ENOMEM;
        pthread_mutex_lock(&all->mutex);
        all->source = *source;
        look_at_files(all);
        pthread_mutex_unlock(&all->mutex);
        return 0;
}

/* --- For everybody ---------------------------------------------------------------------------- */

cel_dns_stats cel_dns_get_stats(cel_runtime *runtime)
{
        names *all = names_of(runtime);
        cel_dns_stats stats = {0};

        if (!all)
                return stats;
        pthread_mutex_lock(&all->mutex);
        stats = all->stats;
        pthread_mutex_unlock(&all->mutex);
        return stats;
}

void cel_dns_forget(cel_runtime *runtime)
{
        names *all = names_of(runtime);

        if (!all)
                return;
        pthread_mutex_lock(&all->mutex);
        forget_all(all);
        pthread_mutex_unlock(&all->mutex);
}
