/* SPDX-License-Identifier: Apache-2.0
 *
 * What a broker refuses by closing the whole connection: transient queues from RabbitMQ 4.3 on, a queue whose node is down.
 *
 * Design notes. connection.close names the kind of request, but not whose it was. Channels are restored side by side, so several
 * may have asked at that moment. Only one of them is to fail, and the others are not to lose their connection each time it is
 * tried again. So what is suspected is tried on another connection first; and so is what looks like a chore that was refused,
 * because after an upgrade of the broker there may be hundreds of those. */
#include "amqp/connection.h"

/* Is this what the channel waits for an answer to? Method 0: the broker does not say what it was. */
static bool has_asked(const cel__amqp_channel *channel, amqp_method_number_t method)
{
        return channel->expected.wait && (method == 0 || channel->asked == method);
}

static void convict(cel__amqp_channel *channel, const amqp_connection_close_t *close,
                    amqp_method_number_t method)
{
        conn_copy_reason(channel->close_text, close->reply_text);
        channel->close_code = conn_error_of_refusal(close->reply_code, channel->close_text);
        channel->close_method = method;
}

/* Over a request. RabbitMQ names none when a user has too many channels: the last one is too many then. */
static bool blame_request(cel__amqp *amqp, const amqp_connection_close_t *close, amqp_method_number_t method)
{
        enum { NOT_ALLOWED = 530 };
        cel__amqp_channel *suspect = NULL;
        unsigned suspects = 0;

        if (method == 0 && close->reply_code == NOT_ALLOWED)
                method = AMQP_CHANNEL_OPEN_METHOD;

        for (unsigned i = 1; i <= amqp->channels_n; i++) {
                if (!has_asked(amqp->channels[i], method))
                        continue;
                suspect = amqp->channels[i];
                suspect->suspected = true;
                suspects++;
        }
        if (suspects == 1 || (suspects > 0 && method == AMQP_CHANNEL_OPEN_METHOD))
                convict(suspect, close, method);
        return suspects > 0;
}

/* Over a message. */
static bool blame_publish(cel__amqp *amqp, const amqp_connection_close_t *close)
{
        char reason[ERROR_TEXT_BYTES];
        bool found = false;

        conn_copy_reason(reason, close->reply_text);
        pthread_mutex_lock(&amqp->mutex);
        for (unsigned i = 1; i <= amqp->channels_n; i++) {
                cel__amqp_channel *channel = amqp->channels[i];

                if (cel__list_empty(&channel->unconfirmed))
                        continue;
                publish_fail_all_locked(channel, conn_error_of_refusal(close->reply_code, reason), reason);
                found = true;
        }
        pthread_mutex_unlock(&amqp->mutex);
        return found;
}

bool blame_connection_close(cel__amqp *amqp, const amqp_connection_close_t *close)
{
        enum { CONNECTION_FORCED = 320 }; /* an administrator, or the broker's own end */
        amqp_method_number_t method = (amqp_method_number_t)close->class_id << 16 | close->method_id;

        if (close->reply_code == CONNECTION_FORCED)
                return false;
        return method == AMQP_BASIC_PUBLISH_METHOD ? blame_publish(amqp, close)
                                                   : blame_request(amqp, close, method);
}

/* --- Trials ----------------------------------------------------------------------------------- */

int blame_begin_trial(cel_ctx *ctx, const cel__amqp *amqp, cel__amqp_channel **ret_channel)
{
        enum { PATIENCE_MS = 5000 };
        cel__amqp_channel *channel = NULL;
        cel__amqp *other;
        CEL_WITHIN_MS(ctx, PATIENCE_MS);

        int r = conn_new_beside(ctx, amqp, &other);
        if (r < 0)
                return r;
        r = cel__amqp_channel_open(ctx, other, &(cel__amqp_channel_options){.prefetch = 1}, &channel);
        if (r >= 0)
                r = conn_connect(ctx, other);
        if (r >= 0)
                r = channel_open(ctx, channel);
        if (r >= 0) {
                *ret_channel = channel;
                return 0;
        }
        conn_leave(ctx, other, false);
        cel__amqp_unref(other);
        return r;
}

void blame_end_trial(cel_ctx *ctx, cel__amqp_channel *channel)
{
        cel__amqp *other = channel ? channel->amqp : NULL;

        if (!other)
                return;
        conn_leave(ctx, other, true);
        cel__amqp_unref(other);
}
