/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. A limit is judged by a window of answers, one for each request that may be under way. After a change, as many as were under way
 * before come first, and do not count. So a step up takes as long as two answers.
 *
 * Up it goes by half, until the API has had too much. From then on each step goes half of the way to that place, so that the limit comes close
 * to it without passing it by much. Beyond that place the steps grow again, so that the limit soon leaves a place that is no longer true. TCP's
 * BIC searches in this way.
 *
 * One slow window may come from making many connections, or from a busy machine. So the limit waits for a second one. If answers take as long
 * with half as many requests, the API has become slower for another reason, and that is what its answers take from now on. */
#include "bridge/flow/limit.h"

enum {
        BEGIN = 4,
        WINDOW_MS_MIN = 5,
        ANSWERS_MIN = 16,
        ANSWERS_LONG = 3, /* a window lasts at most, if it has ANSWERS_MIN */
        STEP_PART = 128,  /* of the limit, at least */
};

/* What gets slower is believed slowly: else the limit would go up with the slowness that it makes. */
static const double alpha = 0.4, alpha_up = 0.05;

/* An answer may take longer than usual by a quarter, or by so many times what windows differ by. */
static const double tolerance = 0.25, deviations = 1.5;

/* Somewhat less than the API can take, so that it gets done with what waits there. */
static const double decrease = 0.9;

static unsigned within(unsigned n, const bridge_limit *limit)
{
        n = n > limit->min ? n : limit->min;
        return n < limit->max ? n : limit->max;
}

static void begin_window(bridge_limit *limit, cel_time now, unsigned wanted, bool settles)
{
        limit->began = now;
        limit->wanted = wanted;
        limit->settles = settles;
        limit->sum_ms = 0;
        limit->n = 0;
        limit->reached = false;
}

void bridge_limit_init(bridge_limit *limit, unsigned min, unsigned max)
{
        *limit = (bridge_limit){.min = min, .max = max, .before = min};
        limit->now = within(BEGIN, limit);
        begin_window(limit, (cel_time){0}, limit->now, false);
}

bool bridge_limit_is_trial(const bridge_limit *limit)
{
        return limit->now > limit->before;
}

/* Returns whether that is another one. */
static bool set_limit(bridge_limit *limit, cel_time now, unsigned n)
{
        unsigned old = limit->now;

        limit->now = within(n, limit);
        if (limit->now == old) {
                begin_window(limit, now, old, false);
                return false;
        }
        limit->since = now;
        begin_window(limit, now, old, true);
        return true;
}

static unsigned raised(const bridge_limit *limit)
{
        unsigned now = limit->now, too_high = limit->too_high,
                 way = now < too_high ? too_high - now : now - too_high;

        return now + 1 + now / STEP_PART + (way < now ? way : now) / 2;
}

/* The API refuses what is too much for it, and does that quickly. So go back at once to what it could take, and to half of that, and half
 * again, if it goes on to refuse. */
static bool lower_after_refusal(bridge_limit *limit, cel_time now)
{
        unsigned less = (unsigned)(limit->now * decrease);

        less = less < limit->before ? less : limit->before;
        if (limit->refused)
                less = limit->now / 2;
        else
                limit->too_high = limit->now;
        limit->refused = true;
        return set_limit(limit, now, less);
}

/* Of `now` requests the API works on as many as it would answer in the usual time. The others wait there. */
static bool slow_down(bridge_limit *limit, cel_time now, double ms)
{
        double part = limit->usual_ms / ms;

        if (limit->slow_ms == 0) {
                limit->slow_ms = ms;
                limit->slow_limit = limit->now;
        }
        limit->too_high = (unsigned)(limit->now * (part > 0.5 ? part : 0.5));
        return set_limit(limit, now, (unsigned)(limit->too_high * decrease));
}

static bool is_slow(const bridge_limit *limit, double ms)
{
        double more = deviations * limit->dev_ms;

        more = more > tolerance * limit->usual_ms ? more : tolerance * limit->usual_ms;
        return limit->usual_ms > 0 && ms > limit->usual_ms + more;
}

static void learn_usual_time(bridge_limit *limit, double ms)
{
        double off = ms > limit->last_ms ? ms - limit->last_ms : limit->last_ms - ms;

        if (limit->usual_ms > 0) {
                limit->dev_ms += alpha * (off - limit->dev_ms);
                limit->usual_ms += (ms > limit->usual_ms ? alpha_up : alpha) * (ms - limit->usual_ms);
        } else {
                limit->usual_ms = ms;
        }
        limit->last_ms = ms;
}

/* Do answers take as long with half as many requests, or with as few as there may be? */
static bool is_slow_anyway(const bridge_limit *limit, double ms)
{
        return ms > decrease * limit->slow_ms && limit->slow_ms > 0 &&
               (limit->now <= limit->slow_limit / 2 || limit->now == limit->min);
}

/* A window is over, in which answers took `ms`. */
static bool judge_window(bridge_limit *limit, cel_time now, double ms)
{
        bool slow = is_slow(limit, ms), was_slow = limit->slow;

        if (slow && is_slow_anyway(limit, ms)) {
                limit->usual_ms = limit->last_ms = ms;
                slow = false;
        }
        limit->slow = slow;
        if (slow && was_slow)
                return slow_down(limit, now, ms);
        if (slow)
                return set_limit(limit, now, limit->now);
        learn_usual_time(limit, ms);
        limit->slow_ms = 0;
        limit->refused = false;
        if (!limit->reached)
                return set_limit(limit, now, limit->now);
        limit->before = limit->now;
        return set_limit(limit, now, raised(limit));
}

/* Where fewer are sent than may be, a window lasts as long as several answers take. */
static bool is_over(const bridge_limit *limit, cel_time now)
{
        double ms = (double)(now.ns - limit->began.ns) / CEL_NS_PER_MS;

        return ms >= WINDOW_MS_MIN &&
               (limit->n >= limit->wanted ||
                (limit->n >= ANSWERS_MIN && ms >= ANSWERS_LONG * limit->sum_ms / limit->n));
}

bool bridge_limit_report(bridge_limit *limit, cel_time now, cel_time went, bool all_taken, bool refused)
{
        if (refused) /* what was sent before the limit changed says nothing about it */
                return went.ns >= limit->since.ns && lower_after_refusal(limit, now);
        limit->n++;
        limit->sum_ms += (double)(now.ns - went.ns) / CEL_NS_PER_MS;
        limit->reached |= all_taken;
        if (!is_over(limit, now))
                return false;
        if (!limit->settles)
                return judge_window(limit, now, limit->sum_ms / limit->n);
        begin_window(limit, now, limit->now, false);
        return false;
}
