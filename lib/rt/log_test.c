/* SPDX-License-Identifier: Apache-2.0 */
#include "base/json.h"
#include "base/log_loss.h"
#include "fixture.h"
#include "test.h"
#include <celadon/log.h>

#include <fcntl.h>
#include <regex.h>
#include <string.h>
#include <unistd.h>

enum { LINE_BYTES_MAX = 4095 };

typedef struct heard {
        char line[8192];
        cel_log_level level;
        unsigned lines;
} heard;

static void hear(cel_log_level level, const char *line, void *arg)
{
        heard *h = arg;

        snprintf(h->line, sizeof(h->line), "%s", line);
        h->level = level;
        h->lines++;
}

static bool matches(const char *text, const char *pattern)
{
        regex_t regex;

        CHECK_INT(regcomp(&regex, pattern, REG_EXTENDED | REG_NOSUB), 0);
        bool yes = regexec(&regex, text, 0, NULL, 0) == 0;
        regfree(&regex);
        return yes;
}

#define TIME "^20[0-9]{2}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\\.[0-9]{3}Z "

static int log_as_task(cel_ctx *ctx, void *arg)
{
        heard *h = arg;

        cel_info(ctx, "TEST-TASK", "text");
        CHECK(matches(h->line, TIME "INFO TEST-TASK \\[talker\\] text$"));
        cel_ctx_set_request_id(ctx, "req-1");
        cel_warn(ctx, "TEST-TASK", "%d and %s", 1, "two");
        CHECK(matches(h->line, TIME "WARN TEST-TASK \\[talker req-1\\] 1 and two$"));
        CHECK_INT(h->level, CEL_LOG_WARN);
        return 0;
}

TEST(a_line_has_time_level_id_task_request_and_text)
{
        fixture f = fixture_new();
        heard h = {0};

        cel_log_set_sink(hear, &h);
        cel_error(NULL, "TEST-NOBODY", "text");
        CHECK(matches(h.line, TIME "ERROR TEST-NOBODY text$"));
        CHECK_RESULT(fixture_spawn(&f, "talker", log_as_task, &h), 0);
        CHECK_INT(h.lines, 3);
        cel_log_set_sink(NULL, NULL);
        fixture_free(&f);
}

TEST(control_characters_never_break_a_line)
{
        heard h = {0};
        char evil[34] = "";

        for (char c = 1; c < 32; c++)
                evil[c - 1] = c;
        cel_log_set_sink(hear, &h);
        cel_error(NULL, "TEST-EVIL", "before%safter\nforged line\r\n", evil);
        for (const char *c = h.line; *c; c++)
                CHECK((unsigned char)*c >= 0x20);
        CHECK(strstr(h.line, "before  ") != NULL && strstr(h.line, "  after forged line") != NULL);
        cel_error(NULL, "TEST-C1",
                  "a\x7f"
                  "b\xc2\x9b"
                  "c\x9b"
                  "d\xe2\x80\xa8"
                  "e");
        CHECK(strstr(h.line, "TEST-C1 a b  c?d   e") != NULL);
        cel_error(NULL, "TEST-UTF-8", "grün");
        CHECK(strstr(h.line, "grün") != NULL); /* what is no control character stays */
        cel_log_set_sink(NULL, NULL);
}

static int evaluated;

static int evaluate(void)
{
        return ++evaluated;
}

TEST(lines_above_the_level_are_dropped_and_their_arguments_not_even_evaluated)
{
        heard h = {0};

        cel_log_set_sink(hear, &h);
        CHECK_INT(cel_log_get_level(), CEL_LOG_INFO);
        cel_debug(NULL, "TEST-LEVEL", "%d", evaluate());
        cel_log(CEL_LOG_DEBUG, NULL, "TEST-LEVEL", "text");
        CHECK_INT(h.lines, 0);
        CHECK_INT(evaluated, 0);
        cel_log_set_level(CEL_LOG_DEBUG);
        cel_debug(NULL, "TEST-LEVEL", "%d", evaluate());
        CHECK_INT(h.lines, 1);
        cel_log_set_level(CEL_LOG_ERROR);
        cel_warn(NULL, "TEST-LEVEL", "text");
        CHECK_INT(h.lines, 1);
        cel_error(NULL, "TEST-LEVEL", "text");
        CHECK_INT(h.lines, 2);
        cel_log_set_level(CEL_LOG_INFO);
        cel_log_set_sink(NULL, NULL);
}

TEST(a_long_line_is_cut_whatever_part_of_it_is_long)
{
        heard h = {0};
        char text[9000];

        memset(text, 'x', sizeof(text));
        text[sizeof(text) - 1] = '\0';
        cel_log_set_sink(hear, &h);
        cel_error(NULL, "TEST-LONG", "%s", text);
        CHECK_INT(strlen(h.line), LINE_BYTES_MAX);
        cel_error(NULL, text, "text");
        CHECK_INT(strlen(h.line), LINE_BYTES_MAX);

        fixture f = fixture_new();
        cel_ctx *ctx;
        cel__loop_leave(cel__runtime_loop(f.runtime));
        CHECK_INT(cel_thread_ctx_new(f.runtime, "ctx", &ctx), 0);
        cel_error(ctx, text, "text");
        CHECK_INT(strlen(h.line), LINE_BYTES_MAX);
        text[LINE_BYTES_MAX - 35] = '\0'; /* the head ends somewhere near the end of the line */
        for (int i = 0; i < 70; i++) {
                cel_error(ctx, text + i, "text");
                CHECK(strlen(h.line) <= LINE_BYTES_MAX);
        }
        cel_thread_ctx_free(ctx);
        cel__loop_adopt(cel__runtime_loop(f.runtime));
        fixture_free(&f);
        cel_log_set_sink(NULL, NULL);
}

/* --- JSON ------------------------------------------------------------------------------------- */

static void begin_json(heard *h)
{
        cel_log_set_sink(hear, h);
        cel_log_set_format(CEL_LOG_JSON);
}

static void end_json(void)
{
        cel_log_set_format(CEL_LOG_TEXT);
        cel_log_set_sink(NULL, NULL);
}

/* The last line without its time, after a JSON parser has accepted the line. */
static const char *members(const heard *h)
{
        cel__json_reader reader;

        cel__json_reader_init(&reader, h->line, strlen(h->line), 0, 1);
        CHECK(cel__json_check(&reader) >= 0 && strlen(h->line) <= LINE_BYTES_MAX);
        CHECK(matches(h->line, "^\\{\"time\":\"20[-0-9T:.]{21}Z\","));
        return strstr(h->line, "\"level\"");
}

static int log_pairs_as_task(cel_ctx *ctx, void *arg)
{
        cel_ctx_set_request_id(ctx, "req-1");
        cel_warn(ctx, "TEST-JSON", "route=%s status=%d ms=%lld key=%.*s id=%s: set a=b", "shop", -1, 25LL, 2,
                 "123", "x");
        CHECK_STR(members(arg),
                  "\"level\":\"warn\",\"id\":\"TEST-JSON\",\"task\":\"talker\",\"request_id\":\"req-1\","
                  "\"route\":\"shop\",\"status\":-1,\"ms\":25,\"key\":\"12\",\"field_id\":\"x\","
                  "\"message\":\"route=shop status=-1 ms=25 key=12 id=x: set a=b\"}");
        return 0;
}

TEST(json_has_the_pairs_of_the_format_as_members)
{
        fixture f = fixture_new();
        heard h = {0};

        begin_json(&h);
        CHECK_RESULT(fixture_spawn(&f, "talker", log_pairs_as_task, &h), 0);
        cel_info(NULL, "TEST-JSON", "n=%03d key=%s", 7, "\"a \\\"b\\\" \\u0001\"");
        CHECK(strstr(members(&h), ",\"n\":\"007\",\"key\":\"a \\\"b\\\" \\u0001\",") != NULL);
        end_json();
        fixture_free(&f);
}

TEST(an_argument_adds_no_json_member)
{
        heard h = {0};

        begin_json(&h);
        cel_error(NULL, "TEST-JSON", "queue=%s %s", "a status=200", "route=b\n\xc2\x9b\xff\\");
        CHECK_STR(members(&h), "\"level\":\"error\",\"id\":\"TEST-JSON\",\"queue\":\"a status=200\","
                               "\"message\":\"queue=a status=200 route=b\\u000a\\u009b\\ufffd\\\\\"}");
        cel_error(NULL, "TEST-JSON", "key=%s", "\"a\",\"level\":\"\\ud800\\\"");
        CHECK(strstr(members(&h), "\"key\":\"a\\\",\\\"level\\\":\\\"\\\\ud800\\\\\",") != NULL);
        end_json();
}

TEST(a_json_line_is_a_whole_object_wherever_it_is_truncated)
{
        static const char *const pieces[] = {"x", "\"", "\n", "ü", "€"};
        heard h = {0};

        begin_json(&h);
        for (size_t i = 0; i < sizeof(pieces) / sizeof(pieces[0]); i++) {
                char text[9000], *end = text;

                while (end < text + 8000)
                        end = stpcpy(end, pieces[i]);
                for (int n = 4060; n < 4100; n++) {
                        cel_error(NULL, "TEST-LONG", "key=%.*s status=%d %s", n, text, -12, text);
                        CHECK(strstr(members(&h), ",\"message\":\"key=") != NULL);
                }
                cel_error(NULL, text, "key=%s", text);
                members(&h);
        }
        end_json();
}

/* --- Standard error --------------------------------------------------------------------------- */

/* Standard error goes to where it went before. */
static void end_pipe(int saved, const int fds[2])
{
        dup2(saved, STDERR_FILENO);
        close(saved);
        close(fds[0]);
        close(fds[1]);
}

TEST(without_a_sink_a_line_and_its_newline_go_to_standard_error_in_one_piece)
{
        char got[8192], text[9000];
        int fds[2], saved = dup(STDERR_FILENO);

        memset(text, 'x', sizeof(text));
        text[sizeof(text) - 1] = '\0';
        CHECK_INT(pipe(fds), 0);
        dup2(fds[1], STDERR_FILENO);
        cel_warn(NULL, "TEST-STDERR", "short");
        ssize_t n = read(fds[0], got, sizeof(got) - 1);
        cel_warn(NULL, "TEST-STDERR", "%s", text);
        ssize_t long_n = read(fds[0], text, sizeof(text));
        end_pipe(saved, fds);
        CHECK(n > 0);
        got[n] = '\0';
        CHECK(matches(got, TIME "WARN TEST-STDERR short\n$"));
        CHECK_INT(long_n, LINE_BYTES_MAX + 1);
        CHECK_INT(text[long_n - 1], '\n');
        CHECK(memchr(text, '\n', (size_t)long_n) == text + long_n - 1);
}

static void check_line_after_dropped_lines(bool is_json, const char *pattern)
{
        char got[16384], counted[64];
        int fds[2], saved = dup(STDERR_FILENO);
        unsigned long lost_before = cel__log_lines_lost();

        CHECK_INT(pipe(fds), 0);
        fcntl(fds[1], F_SETPIPE_SZ, 4096);
        dup2(fds[1], STDERR_FILENO);
        for (int i = 0; i < 100; i++)
                cel_warn(NULL, "TEST-STDERR", "line %d, of which a page has no room for a hundred", i);
        CHECK(read(fds[0], got, sizeof(got)) > 0);
        if (!is_json) { /* JSON always leaves room for the count */
                cel_warn(NULL, "TEST-STDERR", "%4000s", "a line without room for that");
                CHECK(read(fds[0], got, sizeof(got)) > 0);
        }
        cel_warn(NULL, "TEST-STDERR", "after");
        ssize_t n = read(fds[0], got, sizeof(got) - 1);
        end_pipe(saved, fds);
        CHECK(n > 0);
        got[n] = '\0';
        CHECK(matches(got, pattern));
        snprintf(counted, sizeof(counted), is_json ? ":%lu}" : "(%lu earlier",
                 cel__log_lines_lost() - lost_before);
        CHECK(strstr(got, counted));
}

TEST(a_reader_that_hangs_holds_nobody_and_is_told_what_it_missed)
{
        check_line_after_dropped_lines(
                false, " after \\([0-9]+ earlier lines were dropped: the log could not be written\\)\n$");
}

TEST(a_json_line_counts_dropped_lines_in_a_member)
{
        cel_log_set_format(CEL_LOG_JSON);
        check_line_after_dropped_lines(true, ",\"message\":\"after\",\"lost_lines\":[0-9]+\\}\n$");
        end_json();
}
