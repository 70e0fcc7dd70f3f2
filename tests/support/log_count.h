/* SPDX-License-Identifier: Apache-2.0
 *
 * Counts the log lines that have one id. */
#ifndef CEL_TESTS_SUPPORT_LOG_COUNT_H
#define CEL_TESTS_SUPPORT_LOG_COUNT_H

#include <celadon/log.h>
#include <string.h>

/* Not on the stack, because a failed test does not call log_count_end(). */
static unsigned log_count;

static inline void log_count_line(cel_log_level level, const char *line, void *id)
{
        (void)level;
        log_count += strstr(line, id) != NULL;
}

/* `id` must be static. */
static inline void log_count_begin(const char *id)
{
        log_count = 0;
        cel_log_set_sink(log_count_line, (void *)id);
}

static inline unsigned log_count_end(void)
{
        cel_log_set_sink(NULL, NULL);
        return log_count;
}

#endif
