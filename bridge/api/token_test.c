/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/api/token.h"
#include "fixture.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LIFE_MS = 1000 * 1000 };

/* An issuer that answers when it is told to, and whoever wants tokens of it. */
typedef struct world {
        fixture f;
        bridge_token_cache cache;
        cel_event *answers; /* set: the issuer answers at once */
        bool is_down;
        bool same; /* it hands out what there was before */
        int64_t life_ms;
        unsigned asked;
} world;

typedef struct wanting {
        world *w;
        int64_t within_ms;     /* 0: forever */
        bridge_token *refused; /* NULL: any will do */
        char value[64];
        char text[256];
        bool replaced;
} wanting;

static int issue(cel_ctx *ctx, void *arg, cel_http_client *http, bridge_token *old, bridge_token **ret_token)
{
        world *w = arg;
        cel_time asked = cel_ctx_now(ctx);
        char value[32];

        (void)http;
        snprintf(value, sizeof(value), "%u", ++w->asked);
        int r = cel_event_wait(ctx, w->answers);
        if (r < 0)
                return r;
        if (w->is_down)
                return cel_fail(ctx, CEL_ECONNECT, "the issuer is down");
        if (w->same && old) {
                *ret_token = bridge_token_ref(old);
                return 0;
        }
        r = bridge_token_new("Bearer ", value, ret_token);
        if (r >= 0)
                bridge_token_set_life(*ret_token, asked, w->life_ms, w->life_ms / 5);
        return r;
}

static int want(cel_ctx *ctx, void *arg)
{
        wanting *x = arg;
        cel_auto(bridge_token) *token = NULL;
        CEL_WITHIN_MS(ctx, x->within_ms ? x->within_ms : INT64_MAX);
        int r = 0;

        *x->value = '\0';
        if (x->refused)
                x->replaced = bridge_token_cache_replace(ctx, &x->w->cache, NULL, x->refused);
        else
                r = bridge_token_cache_get(ctx, &x->w->cache, NULL, &token);
        snprintf(x->text, sizeof(x->text), "%s", r < 0 ? cel_ctx_error_text(ctx, r) : "");
        if (token)
                snprintf(x->value, sizeof(x->value), "%s", token->value);
        return r;
}

static void world_init(world *w)
{
        *w = (world){.f = fixture_new(), .life_ms = LIFE_MS};
        w->cache = (bridge_token_cache){.name = "a", .fetch = issue, .arg = w};
        CHECK_INT(cel_event_new(&w->answers), 0);
        CHECK_INT(bridge_token_cache_init(&w->cache, NULL, 0), 0);
        cel_event_set(w->answers);
}

static void world_fini(world *w)
{
        fixture_free(&w->f);
        bridge_token_cache_fini(&w->cache);
        cel_event_free(w->answers);
}

/* Whoever wants one now gets this one. */
static void check_token(world *w, const char *value)
{
        wanting x = {.w = w};

        CHECK_RESULT(fixture_spawn(&w->f, "wanting", want, &x), 0);
        CHECK_STR(x.value, value);
}

static void check_none(world *w, const char *text)
{
        wanting x = {.w = w};

        CHECK_RESULT(fixture_spawn(&w->f, "wanting", want, &x), CEL_EAUTH);
        CHECK_STR(x.text, text);
}

TEST(a_token_serves_for_four_fifths_of_its_life_and_is_then_replaced)
{
        world w;

        world_init(&w);
        check_token(&w, "Bearer 1");
        fixture_advance_ms(&w.f, LIFE_MS * 4 / 5 - 1);
        check_token(&w, "Bearer 1");
        CHECK_INT(w.asked, 1);
        fixture_advance_ms(&w.f, 1);
        check_token(&w, "Bearer 2");
        CHECK_INT(w.asked, 2);
        world_fini(&w);
}

TEST(the_life_of_a_token_begins_when_it_is_asked_for)
{
        world w;
        wanting x = {.w = &w};

        world_init(&w);
        cel_event_clear(w.answers);
        fixture_spawn(&w.f, "first", want, &x);
        fixture_advance_ms(&w.f, 1000);
        cel_event_set(w.answers);
        fixture_settle(&w.f);
        CHECK_STR(x.value, "Bearer 1");
        fixture_advance_ms(&w.f, LIFE_MS * 4 / 5 - 1000);
        check_token(&w, "Bearer 2");
        world_fini(&w);
}

TEST(a_crowd_that_wants_a_token_asks_for_it_once)
{
        world w;
        wanting crowd[8];

        world_init(&w);
        cel_event_clear(w.answers);
        for (size_t i = 0; i < 8; i++) {
                crowd[i] = (wanting){.w = &w};
                CHECK_PENDING(fixture_spawn(&w.f, "wanting", want, &crowd[i]));
        }
        cel_event_set(w.answers);
        fixture_settle(&w.f);
        for (size_t i = 0; i < 8; i++)
                CHECK_STR(crowd[i].value, "Bearer 1");
        CHECK_INT(w.asked, 1);
        world_fini(&w);
}

TEST(a_crowd_costs_an_issuer_that_is_down_one_request)
{
        world w;
        wanting crowd[8];
        cel_task *tasks[8];

        world_init(&w);
        w.is_down = true;
        cel_event_clear(w.answers);
        for (size_t i = 0; i < 8; i++) {
                crowd[i] = (wanting){.w = &w};
                tasks[i] = fixture_spawn(&w.f, "wanting", want, &crowd[i]);
        }
        cel_event_set(w.answers);
        fixture_settle(&w.f);
        for (size_t i = 0; i < 8; i++) {
                CHECK_RESULT(tasks[i], CEL_EAUTH);
                CHECK_STR(crowd[i].text, "no credentials: the issuer is down");
        }
        CHECK_INT(w.asked, 1);
        CHECK_INT(w.cache.fetches_failed, 1);
        world_fini(&w);
}

TEST(who_fetches_may_be_cancelled_and_the_next_in_line_fetches_instead)
{
        world w;
        wanting first = {.w = &w}, second = {.w = &w};

        world_init(&w);
        cel_event_clear(w.answers);
        cel_task *task = fixture_spawn(&w.f, "first", want, &first);
        CHECK_PENDING(fixture_spawn(&w.f, "second", want, &second));
        cel_task_cancel(task);
        fixture_settle(&w.f);
        CHECK_RESULT(task, CEL_ECANCELED);
        cel_event_set(w.answers);
        fixture_settle(&w.f);
        CHECK_STR(second.value, "Bearer 2");
        CHECK_INT(w.cache.fetches_failed, 0);
        world_fini(&w);
}

TEST(without_a_token_a_login_may_use_the_whole_time_of_the_attempt)
{
        world w;
        wanting x = {.w = &w, .within_ms = 30000};

        world_init(&w);
        cel_event_clear(w.answers);
        cel_task *task = fixture_spawn(&w.f, "wanting", want, &x);
        fixture_advance_ms(&w.f, 29999);
        CHECK_PENDING(task);
        fixture_advance_ms(&w.f, 1);
        CHECK_RESULT(task, CEL_EAUTH);
        CHECK_STR(x.text, "no credentials: deadline passed");
        world_fini(&w);
}

TEST(a_renewal_delays_a_usable_token_for_ten_seconds_at_most)
{
        world w;
        wanting x = {.w = &w};

        world_init(&w);
        check_token(&w, "Bearer 1");
        cel_event_clear(w.answers);
        fixture_advance_ms(&w.f, LIFE_MS * 4 / 5);
        CHECK_PENDING(fixture_spawn(&w.f, "renewing", want, &x));
        fixture_advance_ms(&w.f, 10000);
        CHECK_STR(x.value, "Bearer 1");
        world_fini(&w);
}

TEST(while_one_renews_the_others_send_what_is_still_good)
{
        world w;
        wanting x = {.w = &w};

        world_init(&w);
        check_token(&w, "Bearer 1");
        fixture_advance_ms(&w.f, LIFE_MS * 4 / 5);
        cel_event_clear(w.answers);
        cel_task *task = fixture_spawn(&w.f, "renewing", want, &x);
        CHECK_PENDING(task);
        check_token(&w, "Bearer 1");
        cel_event_set(w.answers);
        fixture_settle(&w.f);
        CHECK_RESULT(task, 0);
        CHECK_STR(x.value, "Bearer 2");
        world_fini(&w);
}

TEST(while_the_issuer_is_down_the_old_token_is_sent_until_it_expires)
{
        world w;

        world_init(&w);
        check_token(&w, "Bearer 1");
        w.is_down = true;
        fixture_advance_ms(&w.f, LIFE_MS * 4 / 5);
        check_token(&w, "Bearer 1");
        CHECK_INT(w.asked, 2);
        fixture_advance_ms(&w.f, 19999); /* a tenth of what is left */
        check_token(&w, "Bearer 1");
        CHECK_INT(w.asked, 2);
        fixture_advance_ms(&w.f, 1);
        check_token(&w, "Bearer 1");
        CHECK_INT(w.asked, 3);
        fixture_advance_ms(&w.f, LIFE_MS / 5 - 20000);
        check_none(&w, "no credentials: the issuer is down");
        w.is_down = false;
        check_token(&w, "Bearer 5");
        world_fini(&w);
}

TEST(a_renewal_leaves_half_of_the_time_to_send_what_is_still_good)
{
        world w;
        wanting x = {.w = &w, .within_ms = 3000};

        world_init(&w);
        check_token(&w, "Bearer 1");
        fixture_advance_ms(&w.f, LIFE_MS * 4 / 5);
        cel_event_clear(w.answers);
        cel_task *task = fixture_spawn(&w.f, "renewing", want, &x);
        fixture_advance_ms(&w.f, 1499);
        CHECK_PENDING(task);
        fixture_advance_ms(&w.f, 1);
        CHECK_RESULT(task, 0);
        CHECK_STR(x.value, "Bearer 1");
        world_fini(&w);
}

TEST(a_refused_token_is_replaced_once_for_all_who_sent_it)
{
        world w;
        wanting x = {.w = &w};

        world_init(&w);
        check_token(&w, "Bearer 1");
        x.refused = bridge_token_ref(w.cache.place->token);
        CHECK_RESULT(fixture_spawn(&w.f, "first", want, &x), 0);
        CHECK(x.replaced);
        x.replaced = false;
        CHECK_RESULT(fixture_spawn(&w.f, "second", want, &x), 0);
        CHECK(x.replaced);
        CHECK_INT(w.asked, 2);
        check_token(&w, "Bearer 2");
        bridge_token_unref(x.refused);
        world_fini(&w);
}

TEST(a_refused_token_that_cannot_be_replaced_is_not_sent_again)
{
        world w;
        wanting x = {.w = &w};

        world_init(&w);
        check_token(&w, "Bearer 1");
        x.refused = bridge_token_ref(w.cache.place->token);
        w.is_down = true;
        CHECK_RESULT(fixture_spawn(&w.f, "first", want, &x), 0);
        CHECK(!x.replaced);
        check_none(&w, "no credentials: the issuer is down");
        w.is_down = false;
        check_token(&w, "Bearer 4");
        bridge_token_unref(x.refused);
        world_fini(&w);
}

static void join(world *w, bridge_token_cache *cache, bridge_token_place **list, uint64_t key)
{
        *cache = (bridge_token_cache){.name = "b", .fetch = issue, .arg = w};
        CHECK_INT(bridge_token_cache_init(cache, list, key), 0);
}

/* The same as check_token() for another route. */
static void check_token_of(world *w, bridge_token_cache *other, const char *value)
{
        bridge_token_cache own = w->cache;

        w->cache = *other;
        check_token(w, value);
        *other = w->cache;
        w->cache = own;
}

TEST(routes_with_the_same_credentials_have_one_token)
{
        bridge_token_place *list = NULL;
        bridge_token_cache same, another;
        world w;

        world_init(&w);
        bridge_token_cache_fini(&w.cache);
        join(&w, &w.cache, &list, 7);
        join(&w, &same, &list, 7);
        join(&w, &another, &list, 8);
        check_token(&w, "Bearer 1");
        check_token_of(&w, &same, "Bearer 1");
        check_token_of(&w, &another, "Bearer 2");
        CHECK_INT(same.fetches_ok, 0);
        bridge_token_cache_fini(&another);
        bridge_token_cache_fini(&same);
        check_token(&w, "Bearer 1");
        world_fini(&w);
        CHECK(list == NULL);
}

TEST(a_token_that_one_api_refuses_stays_good_for_the_others)
{
        bridge_token_place *list = NULL;
        bridge_token_cache other;
        world w;

        world_init(&w);
        bridge_token_cache_fini(&w.cache);
        join(&w, &w.cache, &list, 7);
        join(&w, &other, &list, 7);
        check_token(&w, "Bearer 1");
        w.is_down = true;
        wanting x = {.w = &w, .refused = bridge_token_ref(w.cache.place->token)};
        CHECK_RESULT(fixture_spawn(&w.f, "refused", want, &x), 0);
        CHECK(!x.replaced);
        check_none(&w, "no credentials: the issuer is down");
        check_token_of(&w, &other, "Bearer 1");

        w.is_down = false; /* a new one is for all */
        check_token(&w, "Bearer 4");
        check_token_of(&w, &other, "Bearer 4");
        bridge_token_unref(x.refused);
        bridge_token_cache_fini(&other);
        world_fini(&w);
}

TEST(the_same_credentials_again_are_no_replacement)
{
        world w;
        wanting x = {.w = &w};

        world_init(&w);
        w.same = true;
        check_token(&w, "Bearer 1");
        x.refused = bridge_token_ref(w.cache.place->token);
        CHECK_RESULT(fixture_spawn(&w.f, "first", want, &x), 0);
        CHECK(!x.replaced);
        CHECK_INT(w.asked, 2);
        check_token(&w, "Bearer 1"); /* but they may be tried again later */
        bridge_token_unref(x.refused);
        world_fini(&w);
}

/* --- The second login ------------------------------------------------------------------------- */

enum { LONG_MS = 300 * 1000, SHORT_MS = 10 * 1000, LOGINS_MAX = 8, ATTEMPTS_MAX = 40 };

typedef struct attempt {
        bridge_token_cache *route;
        int64_t timeout_ms;
} attempt;

/* Three routes with the same credentials. Each login hangs until the test responds. */
typedef struct sharers {
        fixture f;
        bridge_token_place *list;
        bridge_token_cache patient, hasty, other;
        cel_future *responses[LOGINS_MAX];
        unsigned logins;
        attempt attempts[ATTEMPTS_MAX];
        unsigned attempts_n;
        cel_task *first; /* the attempt of `patient` that has started the first login */
} sharers;

static int log_in(cel_ctx *ctx, void *arg, cel_http_client *http, bridge_token *old, bridge_token **ret_token)
{
        sharers *s = arg;
        unsigned number = ++s->logins;
        char value[16];

        (void)http, (void)old;
        CHECK(number <= LOGINS_MAX);
        snprintf(value, sizeof(value), "%u", number);
        int r = cel_await(ctx, s->responses[number - 1], NULL);
        return r < 0 ? r : bridge_token_new("", value, ret_token);
}

/* Returns the number of the login that has supplied the token. */
static int run_attempt(cel_ctx *ctx, void *arg)
{
        const attempt *a = arg;
        cel_auto(bridge_token) *token = NULL;
        CEL_WITHIN_MS(ctx, a->timeout_ms);
        int r = bridge_token_cache_get(ctx, a->route, NULL, &token);

        return r < 0 ? r : atoi(token->value);
}

static cel_task *start_attempt(sharers *s, bridge_token_cache *route)
{
        CHECK(s->attempts_n < ATTEMPTS_MAX);
        attempt *a = &s->attempts[s->attempts_n++];

        *a = (attempt){route, route == &s->patient ? LONG_MS : SHORT_MS};
        return fixture_spawn(&s->f, "attempt", run_attempt, a);
}

static void respond(sharers *s, unsigned login, int status)
{
        cel_future_complete(s->responses[login - 1], status, NULL);
        fixture_settle(&s->f);
}

/* The first login hangs, and the waits of `hasty` and `other` have timed out. */
static void sharers_init(sharers *s)
{
        *s = (sharers){.f = fixture_new()};
        s->patient = s->hasty = s->other = (bridge_token_cache){.name = "a", .fetch = log_in, .arg = s};
        CHECK_INT(bridge_token_cache_init(&s->patient, &s->list, 7), 0);
        CHECK_INT(bridge_token_cache_init(&s->hasty, &s->list, 7), 0);
        CHECK_INT(bridge_token_cache_init(&s->other, &s->list, 7), 0);
        for (unsigned i = 0; i < LOGINS_MAX; i++)
                CHECK_INT(cel_future_new(&s->responses[i]), 0);
        s->first = start_attempt(s, &s->patient);
        cel_task *hasty = start_attempt(s, &s->hasty), *other = start_attempt(s, &s->other);

        fixture_advance_ms(&s->f, SHORT_MS);
        CHECK_RESULT(hasty, CEL_EAUTH);
        CHECK_RESULT(other, CEL_EAUTH);
        CHECK_INT(s->logins, 1);
}

static void sharers_fini(sharers *s)
{
        fixture_free(&s->f);
        bridge_token_cache_fini(&s->patient);
        bridge_token_cache_fini(&s->hasty);
        bridge_token_cache_fini(&s->other);
        for (unsigned i = 0; i < LOGINS_MAX; i++)
                cel_future_unref(s->responses[i]);
}

TEST(one_second_login_supplies_all_routes_while_the_first_login_hangs)
{
        sharers s;

        sharers_init(&s);
        cel_task *patient = start_attempt(&s, &s.patient);
        CHECK_INT(s.logins, 1);
        cel_task *hasty = start_attempt(&s, &s.hasty), *other = start_attempt(&s, &s.other);
        CHECK_INT(s.logins, 2);
        respond(&s, 2, 0);
        CHECK_RESULT(s.first, 2);
        CHECK_RESULT(patient, 2);
        CHECK_RESULT(hasty, 2);
        CHECK_RESULT(other, 2);
        CHECK_INT(s.logins, 2);
        sharers_fini(&s);
}

TEST(a_slow_login_succeeds_although_second_logins_time_out)
{
        sharers s;

        sharers_init(&s);
        cel_task *patient = start_attempt(&s, &s.patient), *hasty = start_attempt(&s, &s.hasty);
        fixture_advance_ms(&s.f, SHORT_MS);
        CHECK_RESULT(hasty, CEL_EAUTH);
        fixture_advance_ms(&s.f, 2000);
        hasty = start_attempt(&s, &s.hasty);
        CHECK_INT(s.logins, 3);
        respond(&s, 1, 0);
        CHECK_RESULT(s.first, 1);
        CHECK_RESULT(patient, 1);
        CHECK_RESULT(hasty, 1);
        CHECK(!s.list->failing);
        sharers_fini(&s);
}

static void time_out_hasty_attempt(sharers *s)
{
        cel_task *hasty = start_attempt(s, &s->hasty);

        fixture_advance_ms(&s->f, SHORT_MS);
        CHECK_RESULT(hasty, CEL_EAUTH);
}

/* Let the token expire, and start another first login, for which the wait of `hasty` times out. */
static void start_overdue_login(sharers *s)
{
        if (s->list->token)
                s->list->token->expires_at = cel_clock_now(s->f.clock);
        s->first = start_attempt(s, &s->patient);
        time_out_hasty_attempt(s);
}

TEST(no_second_login_starts_with_less_time_than_the_issuer_needed_for_a_token_or_a_denial)
{
        static const int statuses[] = {0, CEL_EREMOTE};

        for (size_t i = 0; i < sizeof(statuses) / sizeof(statuses[0]); i++) {
                sharers s;

                sharers_init(&s);
                fixture_advance_ms(&s.f, 1);
                respond(&s, 1, statuses[i]);
                fixture_advance_ms(&s.f, 2000);
                start_overdue_login(&s);
                cel_task *hasty = start_attempt(&s, &s.hasty);
                CHECK_INT(s.logins, 2);
                respond(&s, 2, 0);
                CHECK_RESULT(hasty, 2);
                sharers_fini(&s);
        }
}

TEST(a_hang_after_one_slow_success_lasts_until_the_first_login_times_out)
{
        sharers s;

        sharers_init(&s);
        fixture_advance_ms(&s.f, 1);
        respond(&s, 1, 0);
        start_overdue_login(&s);
        for (int64_t ms = SHORT_MS; ms < LONG_MS; ms += SHORT_MS)
                time_out_hasty_attempt(&s);
        CHECK_RESULT(s.first, CEL_EAUTH);
        CHECK_INT(s.logins, 2);
        respond(&s, 3, 0);
        CHECK_RESULT(start_attempt(&s, &s.hasty), 3);

        start_overdue_login(&s); /* the quick success permits second logins again */
        respond(&s, 5, 0);
        CHECK_RESULT(start_attempt(&s, &s.hasty), 5);
        sharers_fini(&s);
}

TEST(routes_recover_two_seconds_after_the_second_of_two_hanging_logins)
{
        sharers s;

        sharers_init(&s);
        for (int third = 3; third <= 6; third += 3) { /* a success resets the backoff */
                time_out_hasty_attempt(&s);
                respond(&s, (unsigned)third, 0);
                fixture_advance_ms(&s.f, 2000);
                CHECK_RESULT(start_attempt(&s, &s.hasty), third);
                CHECK_RESULT(s.first, third);
                start_overdue_login(&s);
        }
        respond(&s, 7, 0);
        sharers_fini(&s);
}

TEST(second_logins_that_time_out_back_off_for_up_to_a_minute)
{
        static const int64_t waits_ms[] = {2000, 8000, 30000, 60000, 60000};
        sharers s;

        sharers_init(&s);
        time_out_hasty_attempt(&s);
        for (unsigned i = 0; i < sizeof(waits_ms) / sizeof(waits_ms[0]); i++) {
                fixture_advance_ms(&s.f, waits_ms[i] - 1);
                CHECK_PENDING(start_attempt(&s, &s.other));
                CHECK_INT(s.logins, 2 + i);
                fixture_advance_ms(&s.f, 1);
                time_out_hasty_attempt(&s);
                CHECK_INT(s.logins, 3 + i);
        }
        respond(&s, 1, 0);
        CHECK_RESULT(s.first, 1);
        sharers_fini(&s);
}

TEST(a_route_waits_for_the_first_login_after_its_second_login_has_failed)
{
        sharers s;

        sharers_init(&s);
        cel_task *failed = start_attempt(&s, &s.hasty);
        respond(&s, 2, CEL_ECONNECT);
        cel_task *next = start_attempt(&s, &s.hasty);
        CHECK_INT(s.logins, 2);
        respond(&s, 1, 0);
        CHECK_RESULT(failed, 1);
        CHECK_RESULT(next, 1);
        sharers_fini(&s);
}

TEST(second_logins_obey_the_backoff_after_a_denial)
{
        sharers s;

        sharers_init(&s);
        CHECK_PENDING(start_attempt(&s, &s.hasty));
        respond(&s, 2, CEL_EREMOTE);
        CHECK_PENDING(start_attempt(&s, &s.other));
        CHECK_INT(s.logins, 2);
        fixture_advance_ms(&s.f, SHORT_MS);
        cel_task *later = start_attempt(&s, &s.other);
        respond(&s, 3, 0);
        CHECK_RESULT(later, 3);
        sharers_fini(&s);
}

TEST(a_late_outcome_leaves_the_token_of_the_other_login_alone)
{
        static const int late_statuses[] = {CEL_EREMOTE, CEL_ECONNECT, 0};

        for (size_t i = 0; i < sizeof(late_statuses) / sizeof(late_statuses[0]); i++) {
                sharers s;

                sharers_init(&s);
                CHECK_PENDING(start_attempt(&s, &s.hasty));
                cel_future_complete(s.responses[1], 0, NULL);
                respond(&s, 1, late_statuses[i]);
                CHECK_RESULT(s.first, 2);
                CHECK(!s.list->failing);
                CHECK_INT(s.list->backoff.denials, 0);
                CHECK_RESULT(start_attempt(&s, &s.other), 2);
                sharers_fini(&s);
        }
}

TEST(a_timeout_permits_no_second_login_beside_a_later_first_login)
{
        sharers s;

        sharers_init(&s);
        respond(&s, 1, CEL_ECONNECT);
        CHECK_RESULT(s.first, CEL_EAUTH);
        CHECK_PENDING(start_attempt(&s, &s.patient));
        cel_task *hasty = start_attempt(&s, &s.hasty);
        CHECK_INT(s.logins, 2);
        respond(&s, 2, 0);
        CHECK_RESULT(hasty, 2);
        sharers_fini(&s);
}

TEST(a_cancelled_second_login_lets_another_route_start_a_second_login)
{
        sharers s;

        sharers_init(&s);
        cel_task *hasty = start_attempt(&s, &s.hasty);
        cel_task_cancel(hasty);
        fixture_settle(&s.f);
        CHECK_RESULT(hasty, CEL_ECANCELED);
        CHECK_PENDING(start_attempt(&s, &s.other));
        respond(&s, 3, 0);
        CHECK_RESULT(s.first, 3);
        sharers_fini(&s);
}

/* --- A token ---------------------------------------------------------------------------------- */

TEST(what_cannot_be_a_headers_value_is_no_token)
{
        static char long_value[BRIDGE_TOKEN_BYTES_MAX + 1];
        bridge_token *token = NULL;

        memset(long_value, 'x', BRIDGE_TOKEN_BYTES_MAX);
        CHECK_INT(bridge_token_new("Bearer ", long_value, &token), CEL_EINVAL);
        CHECK_INT(bridge_token_new("Bearer ", "a\r\nb", &token), CEL_EINVAL);
        CHECK_INT(bridge_token_new("Bearer ", "", &token), CEL_EINVAL);
        CHECK_INT(bridge_token_new("", long_value, &token), 0);
        bridge_token_unref(token);
}
