/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/request/rpc_event.h"

#include "base/json.h"
#include "bridge/text/json.h"
#include "bridge/text/slices.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

/* The arguments as JSON, with all digits of their numbers. The result is yours; NULL: out of memory. */
static char *write_args(const char *whole)
{
        bridge_text text = {.bytes_max = SIZE_MAX / 2};
        const char *args = "{}";
        size_t n = strlen(args);

        bridge_member_find(whole, strlen(whole), "args", &args, &n);
        bridge_put_compact(&text, args, n, CEL__JSON_LEVELS_MAX);
        if (text.error < 0)
                bridge_text_fini(&text);
        return text.bytes;
}

int bridge_rpc_event_init(bridge_rpc_event *event, cel_request *request, const bridge_source_config *from)
{
        const json_t *args = cel_request_args(request);
        bool is_kept = from->ack_after_reply || !cel_request_is_call(request);
        const cel_message *message = is_kept ? cel_request_message(request) : NULL;

        const char *whole = cel_request_text(request);

        *event = (bridge_rpc_event){.text = whole ? write_args(whole) : NULL};
        if (!event->text)
                return CEL_ENOMEM;
        event->rpc = (bridge_rpc_request){.method = cel_request_method(request),
                                          .name_space = cel_request_name_space(request),
                                          .version = cel_request_version(request),
                                          .context = cel_request_context(request),
                                          .text = whole,
                                          .is_call = cel_request_is_call(request)};
        if (message)
                event->raw = *message;
        else /* it is acknowledged, and gone */
                event->raw = (cel_message){.exchange = from->exchange,
                                           .routing_key = from->topic,
                                           .queue = from->topic,
                                           .body = event->text,
                                           .body_bytes = strlen(event->text)};
        event->form = (cel_notification){.publisher_id = "",
                                         .event_type = event->rpc.method,
                                         .priority = "",
                                         .message_id = cel_request_unique_id(request),
                                         .timestamp = "",
                                         .message = args,
                                         .text = event->text,
                                         .text_bytes = strlen(event->text),
                                         .raw = &event->raw};
        return 0;
}

void bridge_rpc_event_fini(bridge_rpc_event *event)
{
        free(event->text);
}

/* Whether the server is there is not for the API to say. */
static bool has_any(const cel_endpoint *endpoint, const char *method)
{
        (void)endpoint;
        return strcmp(method, "oslo_rpc_server_ping") != 0;
}

cel_endpoint bridge_rpc_endpoint(const bridge_source_config *from)
{
        return (cel_endpoint){.name_space = from->name_space,
                              .version = from->version,
                              .any = !from->name_space && !from->version,
                              .lookup = has_any};
}
