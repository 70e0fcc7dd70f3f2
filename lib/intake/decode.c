/* SPDX-License-Identifier: Apache-2.0
 *
 * Decompress a received body for a listener or an RPC server, and discard decoded data again. The listener
 * or server opens `envelope` itself, and sets `why` if that fails. */
#include "intake/intake.h"
#include "wire/body.h"
#include "wire/compress.h"
#include "wire/headers.h"

#include <stdio.h>

int cel__arrival_unpack(cel__arrival *arrival)
{
        return cel__body_plain(arrival->delivery.message, &arrival->plain, &arrival->body,
                               &arrival->body_bytes, arrival->why, sizeof(arrival->why));
}

size_t cel__arrival_bytes_max(const cel__arrival *arrival)
{
        return cel__memory_message_max(arrival->intake ? arrival->intake->memory : NULL);
}

int cel__arrival_refuse_size(cel__arrival *arrival, size_t bytes)
{
        snprintf(
                arrival->why, sizeof(arrival->why),
                "it needs %zu bytes of memory, and the limit for one message is %zu; " CEL__MESSAGE_LIMIT_TEXT,
                bytes, cel__arrival_bytes_max(arrival));
        return CEL_EFULL;
}

size_t cel__arrival_header_bytes(const cel__arrival *arrival)
{
        enum { ORDINARY_BYTES = 1024 }; /* the fixed charge of a handler covers such headers */
        const cel_headers *headers = arrival->delivery.message->headers;

        return arrival->intake->memory && headers && headers->used > ORDINARY_BYTES ? headers->used : 0;
}

const char *cel__arrival_why(const cel__arrival *arrival, int error)
{
        return *arrival->why ? arrival->why : cel_error_text(error);
}

void cel__arrival_undecode(cel__arrival *arrival)
{
        cel__envelope_fini(&arrival->envelope);
        cel__buf_clear(&arrival->plain, 0);
        arrival->id = "";
        arrival->why[0] = '\0';
}
