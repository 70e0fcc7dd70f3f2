/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/letter/parked.h"

#include "bridge/letter/copy.h"

#define AGE_MS_MAX (INT64_MAX / 4) /* caps the header's value, so that sums cannot overflow */

bool bridge_is_parked(const cel_message *message)
{
        int64_t not_before_ms;

        return cel_headers_get_int(message->headers, BRIDGE_NOT_BEFORE, &not_before_ms) == 0;
}

bool bridge_may_be_delivered(const cel_message *message, const bridge_attempts *attempts)
{
        int64_t maybe = 0;

        return attempts->history.maybe_delivered || message->redelivered ||
               (bridge_is_parked(message) &&
                cel_headers_get_int(message->headers, BRIDGE_MAYBE, &maybe) == 0 && maybe == 1);
}

int bridge_parked_for(const cel_message *message, char **ret_route)
{
        *ret_route = NULL;
        int r = bridge_is_parked(message)
                        ? cel_headers_get_str(message->headers, BRIDGE_PARKED_FOR, ret_route)
                        : 0;

        return r == CEL_ENOMEM ? r : 0;
}

static int64_t read_number(const cel_message *message, const char *name, int64_t min, int64_t max)
{
        int64_t number;

        if (cel_headers_get_int(message->headers, name, &number) < 0 || number < min)
                return min;
        return number < max ? number : max;
}

/* The time `ms` before `now`, but no earlier than the start of the runtime's clock. */
static cel_time time_before(cel_time now, int64_t ms)
{
        return (cel_time){ms < now.ns / CEL_NS_PER_MS ? now.ns - ms * CEL_NS_PER_MS : 1};
}

int64_t bridge_park_restore(const cel_message *message, int64_t now_ms, int64_t wait_ms_max,
                            bridge_attempts *attempts)
{
        cel_auto_free char *because = NULL;
        int64_t left_ms;

        if (!bridge_is_parked(message))
                return 0;
        if (cel_headers_get_str(message->headers, BRIDGE_BECAUSE, &because) == 0)
                attempts->delay = bridge_delay_find(because);
        attempts->history.n = (unsigned)read_number(message, BRIDGE_ATTEMPTS, 0, INT32_MAX);
        attempts->history.counted = (unsigned)read_number(message, BRIDGE_COUNTED, 0, INT32_MAX);
        attempts->history.blamed = (unsigned)read_number(message, BRIDGE_BLAMED, 0, INT32_MAX);
        attempts->history.attributed =
                (unsigned)read_number(message, BRIDGE_ATTRIBUTED, 0, attempts->history.blamed);
        bool was_refused = attempts->history.blamed + attempts->history.counted +
                                   read_number(message, BRIDGE_DOUBTED, 0, 1) >
                           0;
        attempts->history.maybe_delivered = read_number(message, BRIDGE_MAYBE, 0, 1) == 1;
        attempts->history.first_ms = read_number(message, BRIDGE_FIRST_MS, 0, now_ms);
        attempts->history.age_ms = read_number(message, BRIDGE_AGE_MS, 0, AGE_MS_MAX);
        attempts->parked_at =
                time_before(attempts->since, now_ms - read_number(message, BRIDGE_PARKED_MS, 0, now_ms));
        if (was_refused) {
                int64_t last_ms =
                        read_number(message, BRIDGE_LAST_MS, 0, now_ms); /* version 0.2 does not write this */

                attempts->history.last_failed = last_ms > 0 ? time_before(attempts->since, now_ms - last_ms)
                                                            : attempts->parked_at;
        }
        int64_t not_before_ms = read_number(message, BRIDGE_NOT_BEFORE, 0, INT64_MAX);
        int64_t wait_ms = read_number(message, BRIDGE_NOT_BEFORE, now_ms, now_ms + wait_ms_max) - now_ms;
        if (cel_headers_get_int(message->headers, BRIDGE_LEFT_MS, &left_ms) < 0 || left_ms < 0)
                return wait_ms;
        int64_t parked_ms = read_number(message, BRIDGE_PARKED_MS, 0, INT64_MAX);
        if (parked_ms > 0 && left_ms < wait_ms &&
            bridge_came_early(message, parked_ms, not_before_ms - left_ms, &attempts->cut_short))
                left_ms = not_before_ms - parked_ms; /* repeat the whole delay */
        return left_ms < wait_ms ? left_ms : wait_ms;
}

void bridge_park_erase(cel_headers *headers)
{
        static const char *const names[] = {
                BRIDGE_NOT_BEFORE, BRIDGE_PARKED_MS,  BRIDGE_LEFT_MS,  BRIDGE_FIRST_MS,  BRIDGE_AGE_MS,
                BRIDGE_COUNTED,    BRIDGE_DOUBTED,    BRIDGE_PRIORITY, BRIDGE_BECAUSE,   BRIDGE_BLAMED,
                BRIDGE_RETURN_TO,  BRIDGE_EXPIRES_MS, BRIDGE_LAST_MS,  BRIDGE_ATTRIBUTED};

        for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
                cel_headers_remove(headers, names[i]);
}
