/* SPDX-License-Identifier: Apache-2.0
 *
 * What may wait, so that many of it are dealt with at a time.
 *
 * Acknowledgements of replies. Nobody waits for them, and the broker has as much work with one that speaks for 64 replies as with one
 * for a single reply. On a channel with `acks_may_wait` they are held back until there are ACKS_MAX of them, or ACKS_BYTES_MAX of bodies came;
 * for at most LATER_MS; and not beyond the next method that is sent on the connection, such as the one that closes it. After a loss, the
 * broker delivers these replies again, and the receiver drops them. The first acknowledgement after a while is not held back, so that
 * who calls now and then is not woken just for that.
 *
 * Confirmations of requests and replies. A caller is woken by the reply, and the confirmation of its request comes before that; a server that
 * has replied waits for nothing. Waking a process takes longer than all else that a confirmation costs it. So after such a message has been
 * sent, the connection is not watched, but read after LATER_MS; unless somebody waits for an answer on it, or there are CONFIRMATIONS_MAX to
 * come: a busy process is awake anyway, and each confirmation holds a task. */
#include "amqp/connection.h"

enum { LATER_MS = 10, ACKS_MAX = 64, ACKS_BYTES_MAX = 1024 * 1024, CONFIRMATIONS_MAX = 16 };

/* A broker delivers no more than the prefetch before it hears of some. */
static unsigned acks_max(const cel__amqp_channel *channel)
{
        unsigned half = channel->options.prefetch / 2;

        return channel->options.prefetch == 0 || half > ACKS_MAX ? ACKS_MAX : half;
}

static bool set_later_timer(cel__amqp *amqp)
{
        cel_time at = cel_time_add_ms(conn_now(amqp), LATER_MS);

        return cel__timer_is_set(&amqp->later) || cel__timer_set(&amqp->loop->timers, &amqp->later, at) >= 0;
}

bool later_ack_locked(cel__amqp_channel *channel)
{
        cel__amqp *amqp = channel->amqp;

        if (!channel->options.acks_may_wait || !cel__loop_is_here(amqp->loop) ||
            amqp->read_at.ns >= cel_time_add_ms(channel->acked_at, LATER_MS).ns ||
            ++channel->held_n >= acks_max(channel) || channel->held_bytes >= ACKS_BYTES_MAX ||
            !set_later_timer(amqp))
                return false;
        if (cel__list_empty(&channel->acking))
                cel__list_append(&amqp->acking_later, &channel->acking);
        return true;
}

bool later_reads_locked(cel__amqp *amqp)
{
        bool sent = amqp->sent_unhurried;

        amqp->sent_unhurried = false;
        if (amqp->awaited_n > 0 || amqp->unhurried_n >= CONFIRMATIONS_MAX)
                amqp->reads_later = false;
        else if (sent && !cel__timer_is_set(&amqp->later))
                amqp->reads_later = set_later_timer(amqp);
        return amqp->reads_later;
}

bool later_release(cel__amqp *amqp)
{
        pthread_mutex_lock(&amqp->mutex);
        bool unread = amqp->reads_later;
        amqp->reads_later = false;
        if (!cel__list_empty(&amqp->acking_later))
                conn_flush_later_locked(amqp);
        cel__list_move(&amqp->acking_later, &amqp->acking);
        pthread_mutex_unlock(&amqp->mutex);
        return unread;
}

void later_stop(cel__amqp *amqp)
{
        cel__timer_unset(&amqp->loop->timers, &amqp->later);
        amqp->reads_later = false;
}
