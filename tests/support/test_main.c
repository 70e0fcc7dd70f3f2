/* SPDX-License-Identifier: Apache-2.0 */
#include "test.h"

#include "base/leak_check.h"

#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { TESTS_MAX = 2048 };

static struct CMUnitTest tests[TESTS_MAX];
static const char *files[TESTS_MAX]; /* in which each test stands */
static size_t tests_n;

void test_register(const char *file, const char *name, CMUnitTestFunction fn)
{
        if (tests_n == TESTS_MAX) {
                fprintf(stderr, "more than %d tests in one program: raise TESTS_MAX\n", TESTS_MAX);
                abort();
        }
        files[tests_n] = file;
        tests[tests_n++] = (struct CMUnitTest){.name = name, .test_func = fn};
}

unsigned test_seed(void)
{
        const char *given = getenv("CEL_TEST_SEED");

        return given ? (unsigned)strtoul(given, NULL, 0) : (unsigned)time(NULL);
}

/* The name of a file without its folder. */
static const char *base_of(const char *path)
{
        const char *slash = strrchr(path, '/');

        return slash ? slash + 1 : path;
}

/* $CEL_TEST_WITHOUT has the beginnings of names of tests that cannot run here, with blanks between them. */
static bool is_left_out(const char *name)
{
        const char *word = getenv("CEL_TEST_WITHOUT");

        for (size_t n; word && *word; word += n + strspn(word + n, " \n")) {
                n = strcspn(word, " \n");
                if (n > 0 && strncmp(name, word, n) == 0)
                        return true;
        }
        return false;
}

/* Keep the tests of one file. Returns their number. */
static size_t choose(const char *name)
{
        size_t n = 0, length = strlen(name);

        for (size_t i = 0; i < tests_n; i++)
                if (strncmp(base_of(files[i]), name, length) == 0 &&
                    strcmp(base_of(files[i]) + length, ".c") == 0 && !is_left_out(tests[i].name))
                        tests[n++] = tests[i];
        return n;
}

int main(int argc, char **argv)
{
        size_t n = argc > 1 ? choose(argv[1]) : 0;

        if (n == 0) {
                fprintf(stderr, "usage: %s FILE [PATTERN], for example %s task_test 'a_task*'; files:\n",
                        argv[0], argv[0]);
                for (size_t i = 0; i < tests_n; i++)
                        if (i == 0 || strcmp(files[i], files[i - 1]) != 0)
                                fprintf(stderr, "  %.*s\n", (int)strcspn(base_of(files[i]), "."),
                                        base_of(files[i]));
                return 2;
        }
        if (argc > 2)
                cmocka_set_test_filter(argv[2]);
        cel__checks_leaks = true;
        cmocka_set_message_output(CM_OUTPUT_TAP);
        return _cmocka_run_group_tests(argv[1], tests, n, NULL, NULL);
}
