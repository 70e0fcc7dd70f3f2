/* SPDX-License-Identifier: Apache-2.0 */
#include "base/leak_check.h"
#include "death.h"
#include "test.h"

#include <string.h>

static void leak_in_production_and_in_a_test(void *unused)
{
        const unsigned in_production = 2, released = 0, in_test = 3;
        bool of_test_program = cel__checks_leaks;

        (void)unused;
        cel__checks_leaks = false;
        cel_check_zero(in_production);
        cel__checks_leaks = of_test_program;
        cel_check_zero(released);
        cel_check_zero(in_test);
}

TEST(a_leaked_counter_aborts_only_a_test_program)
{
        char text[512];

        death_of(leak_in_production_and_in_a_test, NULL, text, sizeof(text));
        CHECK(strstr(text, "in_test is 3") != NULL);
}
