/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/policy.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* --- What can be said ------------------------------------------------------------------------- */

static const struct number {
        const char *name;
        size_t place; /* in queue_policy */
        int64_t min, max;
} numbers[] = {
        {"x-expires", offsetof(queue_policy, expires_ms), 1, UINT32_MAX},
        {"x-message-ttl", offsetof(queue_policy, ttl_ms), 0,
         INT64_C(315360000000)}, /* ten years, as in RabbitMQ */
        {"x-max-length", offsetof(queue_policy, length_max), 0, INT64_MAX},
        {"x-max-priority", offsetof(queue_policy, priority_max), 0, 255},
        {"x-single-active-consumer", offsetof(queue_policy, single), 0, 1},
};

static const struct choice {
        const char *name;
        size_t place;
        const char *usual, *other; /* 0 and 1 */
} choices[] = {
        {"x-overflow", offsetof(queue_policy, refuses), "drop-head", "reject-publish"},
        {"x-dead-letter-strategy", offsetof(queue_policy, keeps), "at-most-once", "at-least-once"},
};

static const struct text {
        const char *name;
        size_t place;
} texts[] = {
        {"x-dead-letter-exchange", offsetof(queue_policy, dead_letter_exchange)},
        {"x-dead-letter-routing-key", offsetof(queue_policy, dead_letter_key)},
};

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static int64_t *number_at(queue_policy *policy, size_t place)
{
        return (int64_t *)(void *)((char *)policy + place);
}

static char **text_at(queue_policy *policy, size_t place)
{
        return (char **)(void *)((char *)policy + place);
}

/* --- Reading ---------------------------------------------------------------------------------- */

/* An argument as text; "true" and "false" as numbers. Absent: *ret_text stays as it is. */
static int get(const cel_queue *queue, const char *name, char **ret_text, char *why, size_t why_bytes)
{
        int r = cel_headers_get_str(queue->arguments, name, ret_text);

        if (r != CEL_ENOSUPPORT)
                return r == CEL_ENOTFOUND ? 0 : r;
        snprintf(why, why_bytes, "invalid arg '%s' for queue '%s': neither a string nor a number", name,
                 queue->name);
        return CEL_ECONFLICT;
}

static int read_number(const cel_queue *queue, const struct number *n, int64_t *value, char *why,
                       size_t why_bytes)
{
        cel_auto_free char *text = NULL;
        int r = get(queue, n->name, &text, why, why_bytes);

        if (r < 0 || !text)
                return r;
        char *end = text;
        long long given = strcmp(text, "true") == 0    ? 1
                          : strcmp(text, "false") == 0 ? 0
                                                       : strtoll(text, &end, 10);
        bool is_flag = end == text && (*text == 't' || *text == 'f');
        if ((!is_flag && (end == text || *end)) || given < n->min || given > n->max) {
                snprintf(why, why_bytes,
                         "invalid arg '%s' for queue '%s': \"%.40s\" is not a number from %lld to %lld",
                         n->name, queue->name, text, (long long)n->min, (long long)n->max);
                return CEL_ECONFLICT;
        }
        *value = given;
        return 0;
}

static int read_choice(const cel_queue *queue, const struct choice *c, int64_t *value, char *why,
                       size_t why_bytes)
{
        cel_auto_free char *text = NULL;
        int r = get(queue, c->name, &text, why, why_bytes);

        if (r < 0 || !text)
                return r;
        *value = strcmp(text, c->other) == 0;
        if (*value || strcmp(text, c->usual) == 0)
                return 0;
        snprintf(why, why_bytes, "invalid arg '%s' for queue '%s': \"%.40s\" is neither \"%s\" nor \"%s\"",
                 c->name, queue->name, text, c->usual, c->other);
        return CEL_ECONFLICT;
}

static int refuse_stream(const cel_queue *queue, char *why, size_t why_bytes)
{
        cel_auto_free char *type = NULL;
        int r = get(queue, "x-queue-type", &type, why, why_bytes);

        if (r < 0 || !type || strcmp(type, "stream") != 0)
                return r;
        snprintf(why, why_bytes, "queue '%s': this broker does not support streams", queue->name);
        return CEL_ENOSUPPORT;
}

static int read_all(const cel_queue *queue, queue_policy *policy, char *why, size_t why_bytes)
{
        int r = refuse_stream(queue, why, why_bytes);

        for (size_t i = 0; i < COUNT(numbers) && r >= 0; i++)
                r = read_number(queue, &numbers[i], number_at(policy, numbers[i].place), why, why_bytes);
        for (size_t i = 0; i < COUNT(choices) && r >= 0; i++)
                r = read_choice(queue, &choices[i], number_at(policy, choices[i].place), why, why_bytes);
        for (size_t i = 0; i < COUNT(texts) && r >= 0; i++)
                r = get(queue, texts[i].name, text_at(policy, texts[i].place), why, why_bytes);
        return r;
}

int policy_read(const cel_queue *queue, queue_policy *ret_policy, char *why, size_t why_bytes)
{
        queue_policy policy = {.durable = queue->durable,
                               .auto_delete = queue->auto_delete,
                               .expires_ms = POLICY_NONE,
                               .ttl_ms = POLICY_NONE,
                               .length_max = POLICY_NONE};
        int r = read_all(queue, &policy, why, why_bytes);

        if (r < 0) {
                policy_fini(&policy);
                return r;
        }
        if (queue->expires_ms > 0)
                policy.expires_ms = queue->expires_ms;
        policy.keeps = policy.keeps && policy.refuses; /* or else it could not get rid of what has no room */
        *ret_policy = policy;
        return 0;
}

void policy_fini(queue_policy *policy)
{
        free(policy->dead_letter_exchange);
        free(policy->dead_letter_key);
}

/* --- Comparing -------------------------------------------------------------------------------- */

static int differ(const char *name, const char *queue, const char *asked, const char *has, char *why,
                  size_t why_bytes)
{
        snprintf(why, why_bytes,
                 "inequivalent arg '%s' for queue '%s': received '%.80s' but current is '%.80s'", name, queue,
                 asked, has);
        return CEL_ECONFLICT;
}

static int check_number(const char *name, int64_t has, int64_t asked, const char *queue, char *why,
                        size_t why_bytes)
{
        char values[2][24];

        if (has == asked)
                return 0;
        snprintf(values[0], sizeof(values[0]), "%lld", (long long)asked);
        snprintf(values[1], sizeof(values[1]), "%lld", (long long)has);
        return differ(name, queue, asked == POLICY_NONE ? "none" : values[0],
                      has == POLICY_NONE ? "none" : values[1], why, why_bytes);
}

static int check_text(const char *name, const char *has, const char *asked, const char *queue, char *why,
                      size_t why_bytes)
{
        if (!has == !asked && (!has || strcmp(has, asked) == 0))
                return 0;
        return differ(name, queue, asked ? asked : "none", has ? has : "none", why, why_bytes);
}

int policy_check_same(const queue_policy *policy, const queue_policy *asked, const char *queue, char *why,
                      size_t why_bytes)
{
        queue_policy has = *policy, want = *asked;
        int r = check_number("durable", has.durable, want.durable, queue, why, why_bytes);

        if (r >= 0)
                r = check_number("auto_delete", has.auto_delete, want.auto_delete, queue, why, why_bytes);
        for (size_t i = 0; i < COUNT(numbers) && r >= 0; i++)
                r = check_number(numbers[i].name, *number_at(&has, numbers[i].place),
                                 *number_at(&want, numbers[i].place), queue, why, why_bytes);
        for (size_t i = 0; i < COUNT(choices) && r >= 0; i++)
                r = check_number(choices[i].name, *number_at(&has, choices[i].place),
                                 *number_at(&want, choices[i].place), queue, why, why_bytes);
        for (size_t i = 0; i < COUNT(texts) && r >= 0; i++)
                r = check_text(texts[i].name, *text_at(&has, texts[i].place), *text_at(&want, texts[i].place),
                               queue, why, why_bytes);
        return r;
}
