/* SPDX-License-Identifier: Apache-2.0
 *
 * Credentials that rotate: the URL's users and passwords, and the TLS files. They are read again before each connection.
 *
 * Design notes. RabbitMQ may keep the connection of an expired OAuth2 token open, and deny each operation on it. So a denied
 * operation ends the connection if the credentials have changed since the login. It also does if the token has expired and there is no
 * new one: the transport is then reported as down, until a login succeeds. */
#include "amqp/connection.h"
#include "base/broker_error.h"
#include "base/file_state.h"

#include <celadon/log.h>
#include <stdlib.h>
#include <string.h>

/* A denial so soon after a reconnect is final. Otherwise a password that differs at each reading would reconnect without end. */
enum { FRESH_MS = 5000 };

/* --- TLS files -------------------------------------------------------------------------------- */

static uint64_t state_of(const tls_files *files)
{
        const uint64_t states[] = {cel__file_state(files->ca, true), cel__file_state(files->cert, true),
                                   cel__file_state(files->key, true)};

        return cel__hash_bytes(states, sizeof(states), 0);
}

/* On failure the connection keeps the certificates that it has. */
static int load_tls(cel_ctx *ctx, cel__amqp *amqp, uint64_t state)
{
        tls_files *files = &amqp->tls_files;
        cel_tls *tls;
        int r = cel_tls_new(
                ctx,
                &(cel_tls_options){.ca_file = files->ca, .cert_file = files->cert, .key_file = files->key},
                &tls);

        files->tried = state;
        if (r < 0)
                return r;
        if (amqp->tls && cel__tls_has_key_pair(amqp->tls) && !cel__tls_has_key_pair(tls)) {
                cel_tls_unref(tls);
                return cel_fail(ctx, CEL_EINVAL, "the certificate %s does not match its private key",
                                files->cert);
        }
        cel_tls_unref(amqp->tls);
        amqp->tls = tls;
        files->loaded = state;
        return 0;
}

static bool copy_path(const char *path, char **ret_copy)
{
        return !path || (*ret_copy = strdup(path));
}

static bool copy_paths(tls_files *files, const char *ca, const char *cert, const char *key)
{
        return copy_path(ca, &files->ca) && copy_path(cert, &files->cert) && copy_path(key, &files->key);
}

int credentials_load_tls(cel_ctx *ctx, cel__amqp *amqp, const cel__amqp_options *options)
{
        tls_files *files = &amqp->tls_files;

        if (!copy_paths(files, options->ca_file, options->cert_file, options->key_file))
                return cel_fail(ctx, CEL_ENOMEM, "out of memory");
        return load_tls(ctx, amqp, state_of(files));
}

static bool has_tls_files(const cel__amqp *amqp)
{
        return amqp->tls_files.ca || amqp->tls_files.cert;
}

/* A rotation may be half done: a new certificate, and the old key. */
static void reload_tls(cel_ctx *ctx, cel__amqp *amqp)
{
        uint64_t state = state_of(&amqp->tls_files);
        bool is_news = state != amqp->tls_files.tried;
        int r = state == amqp->tls_files.loaded ? 0 : load_tls(ctx, amqp, state);

        if (r < 0 && is_news)
                cel_warn(NULL, "TRANSPORT-SECRET-OLD", "%s: connecting with the previous TLS files: %s",
                         amqp->name, cel_ctx_error_text(ctx, r));
}

/* --- All credentials -------------------------------------------------------------------------- */

/* The URL as it is now; NULL: it cannot be read, or names other hosts. */
static cel__url *read_url(const cel__amqp *amqp)
{
        cel__url *url = amqp->read_url ? amqp->read_url(amqp->arg) : NULL;

        return url && url->hosts_n == amqp->url->hosts_n ? url : cel__url_free(url);
}

int credentials_inherit(cel__amqp *amqp, const cel__amqp *from)
{
        const tls_files *files = &from->tls_files;

        amqp->read_url = from->closing ? NULL : from->read_url; /* the owner may have freed `arg` */
        amqp->arg = from->arg;
        amqp->tls = from->tls ? cel_tls_ref(from->tls) : NULL;
        amqp->tls_files.loaded = files->loaded;
        amqp->tls_files.tried = files->tried;
        return copy_paths(&amqp->tls_files, files->ca, files->cert, files->key) ? 0 : CEL_ENOMEM;
}

void credentials_reload(cel_ctx *ctx, cel__amqp *amqp)
{
        cel__url *url = read_url(amqp);

        if (url) {
                cel__url_free(amqp->url);
                amqp->url = url;
        }
        if (has_tls_files(amqp))
                reload_tls(ctx, amqp);
}

static bool have_changed(const cel__amqp *amqp)
{
        cel_auto(cel__url) *url = read_url(amqp);

        if (has_tls_files(amqp) && state_of(&amqp->tls_files) != amqp->tls_files.tried)
                return true;
        if (!url || url->hosts_n == 0)
                return false;
        size_t host = retry_last_host(&amqp->retry);
        const cel__url_host *before = &amqp->url->hosts[host], *now = &url->hosts[host];
        return strcmp(or_empty(before->user), or_empty(now->user)) != 0 ||
               strcmp(or_empty(before->password), or_empty(now->password)) != 0;
}

bool credentials_renew(cel__amqp_channel *channel, const amqp_channel_close_t *close)
{
        amqp_method_number_t method = (amqp_method_number_t)close->class_id << 16 | close->method_id;
        cel__amqp *amqp = channel->amqp;
        char reason[ERROR_TEXT_BYTES];

        if (close->reply_code != AMQP_ACCESS_REFUSED || amqp->closing || amqp->brief ||
            cel__amqp_is_settling(amqp, FRESH_MS))
                return false;
        refusal_copy_reason(reason, close->reply_text);
        bool changed = have_changed(amqp);
        if (!changed && !cel__broker_error_states(reason, CEL__BROKER_TOKEN_EXPIRED))
                return false;
        pthread_mutex_lock(&amqp->mutex);
        if (method == AMQP_BASIC_PUBLISH_METHOD) /* the denied message is sent again after the login */
                publish_fail_all_locked(channel, CEL_EAGAIN, reason);
        pthread_mutex_unlock(&amqp->mutex);
        conn_send_rest(amqp);
        conn_lost(amqp, CEL_ECLOSED, "logging in again because %s: %s",
                  changed ? "the credentials have changed and the broker denies an operation"
                          : "the token has expired",
                  reason);
        return true;
}
