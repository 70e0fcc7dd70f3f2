/* SPDX-License-Identifier: Apache-2.0
 *
 * The arguments with which a notification listener declares its queues. */
#ifndef CEL_NOTIFY_QUEUE_ARGUMENTS_H
#define CEL_NOTIFY_QUEUE_ARGUMENTS_H

#include <celadon/notification.h>

/* Combine the listener's options with the arguments that the transport's URL asks for. `of_url` may be NULL.
 * Owns:   *ret_arguments is yours.
 * Errors: CEL_ENOMEM. */
int cel__listener_arguments(const cel_headers *of_url, const cel_notification_listener_options *options,
                            cel_headers **ret_arguments);

/* The same for a RabbitMQ URL, without a connection. Also tells whether the queues are auto-delete.
 * Errors: CEL_EINVAL: the URL is invalid; CEL_ENOMEM. */
int cel__listener_arguments_at(const char *url, const cel_notification_listener_options *options,
                               cel_headers **ret_arguments, bool *ret_auto_delete);

#endif
