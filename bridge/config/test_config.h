/* SPDX-License-Identifier: Apache-2.0
 *
 * Parsing a configuration in unit tests. */
#ifndef CELADON_BRIDGE_TEST_CONFIG_H
#define CELADON_BRIDGE_TEST_CONFIG_H

#include "bridge/config/config.h"
#include "test.h"

#include <celadon/error.h>
#include <stdio.h>
#include <string.h>

enum { TEST_LINES_BYTES = 4096 };

static inline void test_append_line(const char *line, void *lines)
{
        snprintf((char *)lines + strlen(lines), TEST_LINES_BYTES - strlen(lines), "%s\n", line);
}

/* Returns NULL if there are errors. */
static inline bridge_config *test_try_config(const char *text, char errors[TEST_LINES_BYTES])
{
        bridge_config *config = NULL;

        *errors = '\0';
        int r = bridge_config_parse("f", text, strlen(text), test_append_line, errors, &config);
        CHECK_INT(r, *errors ? CEL_EINVAL : 0);
        return config;
}

static inline bridge_config *test_parse_config(const char *text, const char *expected_errors)
{
        char errors[TEST_LINES_BYTES];
        bridge_config *config = test_try_config(text, errors);

        CHECK_STR(errors, expected_errors);
        return config;
}

#endif
