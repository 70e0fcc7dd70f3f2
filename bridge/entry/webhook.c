/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/entry/incoming.h"

#include "bridge/api/signature.h"
#include "bridge/text/json.h"
#include "bridge/text/wall_time.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { AGE_S_MAX = 5 * 60, TIME_DIGITS_MAX = 12, SIGNED_BYTES_MAX = BRIDGE_ENTRY_TEXT_BYTES + 32 };

static const char separators[] = " ,;"; /* of several signatures in a header, and of the time beside them */

typedef struct signed_text {
        const bridge_http_head *head; /* borrowed */
        const char *time;             /* borrowed */
} signed_text;

/* --- Parts of a head -------------------------------------------------------------------------- */

/* Find the next item of a list that begins with `mark`; *at moves behind it. Returns what follows the mark, of *ret_n bytes; NULL: there is none. */
static const char *next_item(const char **at, const char *between, const char *mark, size_t *ret_n)
{
        size_t mark_n = strlen(mark);

        while (*(*at += strspn(*at, between))) {
                const char *item = *at;
                size_t n = strcspn(item, between);

                *at += n;
                if (n >= mark_n && strncmp(item, mark, mark_n) == 0) {
                        *ret_n = n - mark_n;
                        return item + mark_n;
                }
        }
        return NULL;
}

/* `time`: seconds since 1970, in digits. A request that somebody has recorded is good for no longer than this. */
static bool check_age(const char *time, size_t n, bridge_incoming *in)
{
        if (n == 0 || n > TIME_DIGITS_MAX || strspn(time, "0123456789") < n)
                return bridge_problem_set(in, BRIDGE_PROBLEM_CREDENTIALS, "the signature has no time");
        int64_t age_s = bridge_time_of_day_ms() / 1000 - strtoll(time, NULL, 10);
        if (age_s >= -AGE_S_MAX && age_s <= AGE_S_MAX)
                return true;
        return bridge_problem_set(in, BRIDGE_PROBLEM_CREDENTIALS,
                                  "by the clock of the bridge it was signed %" PRId64
                                  " s %s, 5 minutes are possible",
                                  age_s < 0 ? -age_s : age_s, age_s < 0 ? "from now" : "ago");
}

bool bridge_entry_fits(const char *value)
{
        return !value || (strlen(value) < BRIDGE_ENTRY_TEXT_BYTES && bridge_is_utf8(value));
}

bool bridge_entry_put_text(bridge_incoming *in, char to[BRIDGE_ENTRY_TEXT_BYTES], const char *text)
{
        if (!bridge_entry_fits(text))
                return bridge_problem_set(
                        in, BRIDGE_PROBLEM_UNPROCESSABLE,
                        "its Idempotency-Key, or the webhook's id or type, has more than 255 bytes, or is no UTF-8");
        if (text && *text)
                snprintf(to, BRIDGE_ENTRY_TEXT_BYTES, "%s", text);
        return true;
}

/* --- Schemes ---------------------------------------------------------------------------------- */

/* What is known of a sender whose scheme has a name. A header or a member of the body has the id and type of its events; NULL: none has. */
typedef struct known_scheme {
        bridge_signature_scheme how;
        const char *id_header, *id_member, *type_header, *type_member;
} known_scheme;

static const known_scheme standard = {.how = {"webhook-signature", "v1,", "sha256", "base64",
                                              "{headers.webhook-id}.{time}.{body}", "webhook-timestamp"},
                                      .id_header = "webhook-id",
                                      .type_member = "type"};
static const known_scheme svix = {.how = {"svix-signature", "v1,", "sha256", "base64",
                                          "{headers.svix-id}.{time}.{body}", "svix-timestamp"},
                                  .id_header = "svix-id",
                                  .type_member = "type"};
static const known_scheme github = {
        .how = {"X-Hub-Signature-256", "sha256=", "sha256", "hex", "{body}", NULL},
        .id_header = "X-GitHub-Delivery",
        .type_header = "X-GitHub-Event"};
static const known_scheme stripe = {
        .how = {"Stripe-Signature", "v1=", "sha256", "hex", "{time}.{body}", "t="},
        .id_member = "id",
        .type_member = "type"};

static known_scheme scheme_of(const bridge_incoming *in)
{
        const bridge_guard_config *guard = in->entry->guard.config;

        switch ((bridge_guard_kind)guard->kind) {
        case BRIDGE_GUARD_STANDARD: /* Svix, whose scheme became the standard, has names of its own for its headers */
                return bridge_http_head_get(&in->request->head, "svix-id") ? svix : standard;
        case BRIDGE_GUARD_GITHUB:
                return github;
        case BRIDGE_GUARD_STRIPE:
                return stripe;
        case BRIDGE_GUARD_UNSAID:
        case BRIDGE_GUARD_NONE:
        case BRIDGE_GUARD_BEARER:
        case BRIDGE_GUARD_DESCRIBED:
                break;
        }
        return (known_scheme){.how = guard->scheme};
}

/* --- The head --------------------------------------------------------------------------------- */

/* Of type bridge_place_fn. The body follows what is put. */
static const char *find_signed(const char *name, void *arg)
{
        const signed_text *text = arg;
        const char *value = strcmp(name, "time") == 0           ? text->time
                            : strncmp(name, "headers.", 8) == 0 ? bridge_http_head_get(text->head, name + 8)
                                                                : "";

        return value ? value : "";
}

/* The time of the signature, in digits, which stands in a header of its own or beside the signature. */
static const char *find_time(const bridge_incoming *in, const bridge_signature_scheme *how, size_t *ret_n)
{
        const char *at = in->signatures, *time;

        if (how->time[strlen(how->time) - 1] == '=')
                return next_item(&at, separators, how->time, ret_n);
        time = bridge_http_head_get(&in->request->head, how->time);
        *ret_n = time ? strlen(time) : 0;
        return time;
}

static bool read_signature(bridge_incoming *in, const bridge_signature_scheme *how)
{
        char digits[TIME_DIGITS_MAX + 1] = "", unused[BRIDGE_PLACE_BYTES];
        signed_text values = {.head = &in->request->head, .time = digits};
        size_t n = 0;

        in->signatures = bridge_http_head_get(&in->request->head, how->header);
        if (!in->signatures)
                return bridge_problem_set(in, BRIDGE_PROBLEM_CREDENTIALS,
                                          "there is no %s: give the webhook a secret", how->header);
        if (how->time) {
                const char *time = find_time(in, how, &n);

                if (!check_age(time ? time : "", n, in))
                        return false;
                snprintf(digits, sizeof(digits), "%.*s", (int)n, time);
        }
        in->signed_before.bytes_max = SIGNED_BYTES_MAX;
        bridge_places_put(&in->signed_before, how->signed_as, find_signed, &values, unused);
        if (in->signed_before.error == CEL_ETOOBIG)
                return bridge_problem_set(in, BRIDGE_PROBLEM_CREDENTIALS,
                                          "the headers that are signed are too long");
        return !in->signed_before.error || bridge_problem_set(in, BRIDGE_PROBLEM_BUSY, NULL);
}

bool bridge_webhook_read_head(bridge_incoming *in)
{
        const bridge_http_head *head = &in->request->head;

        /* A signed request has no such key. With an id that anybody can add, a copy of it would be another message. */
        if (in->entry->guard.config->kind < BRIDGE_GUARD_STANDARD)
                return bridge_entry_put_text(in, in->id, bridge_http_head_get(head, "Idempotency-Key"));
        known_scheme scheme = scheme_of(in);

        if (in->entry->guard.config->kind == BRIDGE_GUARD_GITHUB &&
            bridge_entry_has_type(in, BRIDGE_ENTRY_FORM_TYPE))
                return bridge_problem_set(
                        in, BRIDGE_PROBLEM_FORM,
                        "set the webhook's content type to application/json (content_type: json)");
        if (scheme.id_header &&
            !bridge_entry_put_text(in, in->id, bridge_http_head_get(head, scheme.id_header)))
                return false;
        if (scheme.type_header &&
            !bridge_entry_put_text(in, in->type, bridge_http_head_get(head, scheme.type_header)))
                return false;
        return read_signature(in, &scheme.how);
}

/* --- The body --------------------------------------------------------------------------------- */

int bridge_webhook_is_signed(const bridge_incoming *in, const char *secret)
{
        bridge_signature_scheme how = scheme_of(in).how;
        const char *prefix = how.prefix ? how.prefix : "", *at = in->signatures, *signature;
        cel_auto(bridge_signing_key) *key = NULL;
        char expected[BRIDGE_MAC_TEXT_BYTES];
        size_t n;
        int r = in->entry->guard.config->kind == BRIDGE_GUARD_STANDARD
                        ? bridge_signing_key_new(secret, &key)
                        : bridge_signing_key_new_plain(secret, how.digest, &key);

        if (r >= 0)
                r = bridge_mac(key, in->signed_before.bytes, in->body.bytes, in->body.n,
                               strcmp(how.encoding, "base64") == 0, expected);
        while (r == 0 && (signature = next_item(&at, strchr(prefix, ',') ? " " : separators, prefix, &n)))
                r = n == strlen(expected) && bridge_is_same_secret(signature, expected, n);
        return r;
}

bool bridge_entry_get_member(bridge_incoming *in, const char *name, char **ret_text)
{
        errno = 0;
        *ret_text = bridge_member_text(in->body.bytes, in->body.n, name);
        /* Without its id, a copy would be another message. */
        return *ret_text || errno != ENOMEM || bridge_problem_set(in, BRIDGE_PROBLEM_BUSY, NULL);
}

/* Have a text of the body as the id or type. */
static bool put_member_text(bridge_incoming *in, char to[BRIDGE_ENTRY_TEXT_BYTES], const char *name)
{
        cel_auto_free char *text = NULL;

        return bridge_entry_get_member(in, name, &text) && bridge_entry_put_text(in, to, text);
}

bool bridge_webhook_read_body(bridge_incoming *in)
{
        known_scheme scheme = scheme_of(in);

        return bridge_entry_read_cloudevent(in) &&
               (!scheme.id_member || put_member_text(in, in->id, scheme.id_member)) &&
               (!scheme.type_member || put_member_text(in, in->type, scheme.type_member));
}
