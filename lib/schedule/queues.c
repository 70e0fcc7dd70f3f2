/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. A policy can match these queues, and AMQP cannot read policies. No argument lifts a policy's message-ttl or delivery-limit. So the
 * events' queue dead-letters to the clock queue, whose consumer sees each event that the broker removes. With reject-publish, a policy's max-length
 * rejects a new message instead of dropping an old message. */
#include "schedule/queues.h"

#include "base/broker_error.h"

#include <celadon/error.h>
#include <stdio.h>
#include <string.h>

int cel__schedule_clock_arguments(cel_headers **ret_arguments)
{
        if (cel_headers_new(ret_arguments) < 0 ||
            cel_headers_set_str(*ret_arguments, "x-queue-type", "quorum") < 0 ||
            cel_headers_set_int(*ret_arguments, "x-delivery-limit", CEL__DELIVERY_LIMIT_NONE) < 0 ||
            cel_headers_set_str(*ret_arguments, "x-overflow", "reject-publish") < 0)
                return CEL_ENOMEM;
        return cel_headers_set_bool(*ret_arguments, "x-single-active-consumer", true);
}

int cel__schedule_event_arguments(const char *queue, cel_headers **ret_arguments)
{
        char clock_queue[CEL__SCHEDULE_NAME_BYTES_MAX + sizeof(CEL__CLOCK_QUEUE_SUFFIX)];

        snprintf(clock_queue, sizeof(clock_queue), "%s" CEL__CLOCK_QUEUE_SUFFIX, queue);
        if (cel__schedule_clock_arguments(ret_arguments) < 0 ||
            cel_headers_set_str(*ret_arguments, "x-dead-letter-exchange", "") < 0 ||
            cel_headers_set_str(*ret_arguments, "x-dead-letter-routing-key", clock_queue) < 0)
                return CEL_ENOMEM;
        return cel_headers_set_str(*ret_arguments, "x-dead-letter-strategy", "at-least-once");
}

bool cel__is_clock_queue(const char *queue)
{
        const char *suffix = strrchr(queue, '.');

        return suffix && strcmp(suffix, CEL__CLOCK_QUEUE_SUFFIX) == 0;
}
