/* SPDX-License-Identifier: Apache-2.0
 *
 * The goals of the retry policy. README.md lists them. */
#ifndef CEL_TESTS_WEATHER_GOALS_H
#define CEL_TESTS_WEATHER_GOALS_H

#include "history.h"

typedef enum goal {
        GOAL_GOOD_DEAD,
        GOAL_DELAY,
        GOAL_TAIL,
        GOAL_MOST_FAIL,
        GOAL_BEHIND_RUN,
        GOAL_FINISH,
        GOAL_RECOVERY,
        GOAL_DEAD_LATE,
        GOAL_DEAD_EARLY,
        GOAL_ORDER,
        GOAL_FIRST_ATTEMPTS,
        GOAL_PROBES,
        GOAL_REPUBLISHED,
        GOAL_BACKLOG_RESTS,
        GOAL_UNACKNOWLEDGED,
        GOAL_LOCKOUT,
        GOAL_LIMIT_USED,
        GOAL_LIMIT_REQUESTS,
        GOAL_RETRY_AFTER,
        GOAL_LOCKED,
        GOAL_EXECUTIONS,
        GOAL_OTHER_TENANTS,
        GOAL_TENANT_GONE,
        GOAL_LOG_HINT,
        GOALS,
} goal;

typedef struct goal_text {
        const char *name;
        const char *figure; /* what is measured */
        bool at_least;      /* false: the bound is a maximum */
} goal_text;

extern const goal_text goal_texts[GOALS];

typedef struct score {
        bool applies;
        double value, bound; /* the value is INFINITY if an event never arrived */
} score;

/* How far a score is from its bound: above 1 is a miss. */
double score_ratio(goal g, const score *s);

static inline bool score_is_miss(goal g, const score *s)
{
        return s->applies && score_ratio(g, s) > 1;
}

/* Judge a run, and run the plain consumer where a goal needs it. `ideal` is the ideal sender's history of the same scenario. */
void judge(const history *h, const history *ideal, score ret_scores[GOALS]);

/* How long a poison message of the scenario may take to be dead-lettered; 0 if no goal says. */
int64_t poison_patience_ms(const scenario *s);

#endif
