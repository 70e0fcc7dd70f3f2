/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/admin/watch.h"
#include "fixture.h"
#include "test.h"

#include <celadon/log.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

/* Where systemd would listen. "@" is an abstract name. */
static int listen_at(const char *name)
{
        struct sockaddr_un address = {.sun_family = AF_UNIX};
        int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0);
        size_t n = strlen(name);

        memcpy(address.sun_path, name, n);
        if (*name == '@')
                address.sun_path[0] = '\0';
        CHECK_INT(bind(fd, (struct sockaddr *)&address,
                       (socklen_t)(offsetof(struct sockaddr_un, sun_path) + n)),
                  0);
        CHECK_INT(setenv("NOTIFY_SOCKET", name, 1), 0);
        return fd;
}

static void check_told(int fd, const char *expected)
{
        char text[256] = "";
        ssize_t n = recv(fd, text, sizeof(text) - 1, 0);

        if (!expected) {
                CHECK(n < 0 && errno == EAGAIN);
                return;
        }
        CHECK(n >= 0);
        CHECK_STR(text, expected);
}

static void done(int fd)
{
        close(fd);
        unsetenv("NOTIFY_SOCKET");
        unsetenv("WATCHDOG_USEC");
        unsetenv("WATCHDOG_PID");
}

TEST(systemd_is_told_at_a_path_and_at_an_abstract_name)
{
        char path[64], name[64];

        snprintf(path, sizeof(path), "/tmp/celadon-notify-%d", (int)getpid());
        snprintf(name, sizeof(name), "@celadon-notify-%d", (int)getpid());
        int fd = listen_at(path);
        bridge_systemd_tell("READY=1\nSTATUS=fine");
        check_told(fd, "READY=1\nSTATUS=fine");
        done(fd);
        unlink(path);

        fd = listen_at(name);
        bridge_systemd_tell("STOPPING=1");
        check_told(fd, "STOPPING=1");
        done(fd);
}

static void count_line(cel_log_level level, const char *line, void *lines_n)
{
        (void)level;
        *(int *)lines_n += strstr(line, "BRIDGE-SYSTEMD") != NULL;
}

/* No socket has any of these names, so each attempt to send is logged. */
TEST(a_missing_or_invalid_notify_socket_is_ignored_and_a_closed_socket_is_logged)
{
        static const char *const invalid[] = {"celadon-notify-relative", "", "@"};
        char name[64];
        int lines_n = 0;

        cel_log_set_sink(count_line, &lines_n);
        unsetenv("NOTIFY_SOCKET");
        bridge_systemd_tell("READY=1");
        for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++) {
                setenv("NOTIFY_SOCKET", invalid[i], 1);
                bridge_systemd_tell("READY=1");
        }
        int ignored_lines_n = lines_n;

        snprintf(name, sizeof(name), "@celadon-notify-closed-%d", (int)getpid());
        close(listen_at(name));
        bridge_systemd_tell("READY=1");
        unsetenv("NOTIFY_SOCKET");
        cel_log_set_sink(NULL, NULL);
        CHECK_INT(ignored_lines_n, 0);
        CHECK_INT(lines_n, 1);
}

TEST(a_reload_is_told_with_its_time)
{
        char text[128] = "";
        int fd = listen_at("@celadon-notify-reload");

        bridge_systemd_tell_reloading();
        CHECK(recv(fd, text, sizeof(text) - 1, 0) > 0);
        CHECK_INT(strncmp(text, "RELOADING=1\nMONOTONIC_USEC=", 27), 0);
        done(fd);
}

static int start(cel_ctx *ctx, void *arg)
{
        return bridge_systemd_watchdog_start(ctx, arg);
}

TEST(signs_of_life_come_at_twice_the_rate_that_is_asked_for_and_only_while_the_loop_turns)
{
        int fd = listen_at("@celadon-notify-watchdog");
        char pid[16];

        snprintf(pid, sizeof(pid), "%d", (int)getpid());
        setenv("WATCHDOG_USEC", "1000000", 1);
        setenv("WATCHDOG_PID", pid, 1);
        CHECK_INT(bridge_systemd_watchdog_ms(), 1000);
        fixture f = fixture_new();
        CHECK_RESULT(fixture_spawn(&f, "starter", start, f.scope), 0);
        check_told(fd, "WATCHDOG=1");
        check_told(fd, NULL);
        fixture_advance_ms(&f, 499);
        check_told(fd, NULL);
        fixture_advance_ms(&f, 1);
        check_told(fd, "WATCHDOG=1");
        cel_clock_advance_ms(f.clock, 5000); /* and the loop does not turn */
        check_told(fd, NULL);
        fixture_settle(&f);
        check_told(fd, "WATCHDOG=1");
        fixture_free(&f);
        done(fd);
}

TEST(a_watchdog_of_another_process_is_none)
{
        setenv("WATCHDOG_USEC", "1000000", 1);
        setenv("WATCHDOG_PID", "1", 1);
        CHECK_INT(bridge_systemd_watchdog_ms(), 0);
        unsetenv("WATCHDOG_PID");
        setenv("WATCHDOG_USEC", "nonsense", 1);
        CHECK_INT(bridge_systemd_watchdog_ms(), 0);
        unsetenv("WATCHDOG_USEC");
}
