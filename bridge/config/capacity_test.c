/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/config/capacity.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define MIB (UINT64_C(1) << 20)

static void on_error(const char *line, void *arg)
{
        (void)arg;
        CHECK_STR(line, "");
}

static void keep(bridge_gravity gravity, const char *line, void *arg)
{
        char *told = arg;

        if (gravity != BRIDGE_FINE)
                snprintf(told + strlen(told), 1000 - strlen(told), "%s\n", line);
}

#define ROUTE(name, url, concurrency)                                               \
        "{name: " name ", from: {notifications: {pool: " name "}}, to: {url: '" url \
        "'}, concurrency: " #concurrency "}"

static void check(const char *routes, const char *mem_max, bridge_capacity capacity, const char *expected)
{
        cel_auto(bridge_config) *config = NULL;
        char yaml[2000], told[1000] = "";

        snprintf(yaml, sizeof(yaml), "transport: rabbit://h/\nmem_max: %s\nroutes: [%s]\n", mem_max, routes);
        CHECK_INT(bridge_config_parse("f", yaml, strlen(yaml), on_error, NULL, &config), 0);
        bridge_judge_capacity(config, &capacity, &(bridge_findings){.on_finding = keep, .arg = told});
        CHECK_STR(told, expected);
}

/* The findings for routes to two servers, with the given limits. */
static void check_told(uint64_t descriptors, const char *mem_max, const char *expected)
{
        check(ROUTE("a", "http://one/x", 10000) ", " ROUTE("b", "http://two/",
                                                           10) ", " ROUTE("c", "http://ONE:80?y", 500),
              mem_max, (bridge_capacity){descriptors, 423 * MIB}, expected);
}

TEST(what_thousands_of_requests_lack_is_told)
{
        check_told(10574, "391MiB", "");
        check_told(10573, "391MiB",
                   "the routes may have 10510 requests in flight, but the process may open only 10573 file "
                   "descriptors: set ulimit -n, or LimitNOFILE= in the systemd unit, to 10574\n");
        check_told(10574, "128MiB",
                   "route \"a\": \"mem_max\" is too low for 10000 unacknowledged events of 1 KiB, "
                   "which \"concurrency\" allows: set \"mem_max\" to 379MiB\n");
        check_told(10574, "392MiB",
                   "with its \"mem_max\" the bridge may need 424 MiB of memory, but its container or service "
                   "may "
                   "have only 423 MiB: raise that limit, or lower \"mem_max\"\n");
}

TEST(what_thousands_of_tls_connections_lack_is_told)
{
        static const char routes[] = ROUTE("a", "HTTPS://one/x", 10000);
        const bridge_capacity plenty = {UINT64_MAX, UINT64_MAX};

        check(routes, "575MiB", plenty, "");
        check(routes, "574MiB", plenty,
              "route \"a\": \"mem_max\" is too low for 10000 unacknowledged events of 1 KiB and the TLS "
              "connections, which \"concurrency\" allows: set \"mem_max\" to 575MiB\n");
}

TEST(the_default_mem_max_holds_the_prefetch_of_a_strict_route)
{
        static const char route[] = "{name: a, from: {queue: a}, to: {url: 'http://one/x'}, order: key, "
                                    "order_key: '{json:/account}', strict: true, delivery_limit: none}";
        const bridge_capacity plenty = {UINT64_MAX, UINT64_MAX};

        check(route, "128MiB", plenty, "");
        check(route, "64MiB", plenty,
              "route \"a\": \"mem_max\" is too low for 5000 unacknowledged events of 1 KiB, "
              "which \"prefetch\" allows: set \"mem_max\" to 103MiB\n");
}

TEST(an_explicit_max_message_that_mem_max_cannot_hold_is_reported)
{
        static const char route[] = "{name: a, from: {notifications: {pool: a}}, to: {url: 'http://one/x'}, "
                                    "concurrency: 1, max_message: 16MiB}";
        static const char finding[] =
                "route \"a\": \"mem_max\" cannot hold an event of \"max_message\" (16777216 bytes), so large events "
                "become dead letters: set \"mem_max\" to 128MiB, or lower \"max_message\"\n";
        const bridge_capacity plenty = {UINT64_MAX, UINT64_MAX};

        check(route, "128MiB", plenty, "");
        check(route, "127MiB", plenty, finding);
        check(ROUTE("a", "http://one/x", 1), "16MiB", plenty, "");
        check(ROUTE("a", "http://one/x", 1), "15MiB", plenty, finding);
}

TEST(requests_may_have_the_connections_that_routes_leave)
{
        const bridge_config none = {0};

        CHECK_INT(bridge_capacity_connections(&none, &(bridge_capacity){.descriptors = 500}), 1000);
        CHECK_INT(bridge_capacity_connections(&none, &(bridge_capacity){.descriptors = 5064}), 5000);
        CHECK_INT(bridge_capacity_connections(&none, &(bridge_capacity){.descriptors = UINT64_MAX}), 10000);
}

TEST(this_machine_has_descriptors)
{
        CHECK(bridge_capacity_get().descriptors > 0);
}

static void write_file(const char *root, const char *name, const char *text)
{
        char path[256];

        snprintf(path, sizeof(path), "%s/%s", root, name);
        for (char *slash = strchr(path + 1, '/'); slash; slash = strchr(slash + 1, '/')) {
                *slash = '\0';
                mkdir(path, 0700);
                *slash = '/';
        }
        FILE *file = fopen(path, "w");
        CHECK(file && fputs(text, file) >= 0 && fclose(file) == 0);
}

static void remove_folder(const char *root)
{
        char command[256];

        snprintf(command, sizeof(command), "rm -r '%s'", root);
        CHECK_INT(system(command), 0);
}

TEST(a_limit_is_that_of_the_processs_own_group)
{
        char root[] = "/tmp/celadon-limit-XXXXXX";

        CHECK(mkdtemp(root));
        CHECK(bridge_memory_limit(root) == UINT64_MAX);
        write_file(root, "proc/self/cgroup", "1:name=systemd:/x\n0::/\n"); /* in a container */
        write_file(root, "sys/fs/cgroup/memory.max", "max\n");
        CHECK(bridge_memory_limit(root) == UINT64_MAX);
        write_file(root, "sys/fs/cgroup/memory.max", "67108864\n");
        CHECK_INT(bridge_memory_limit(root), 64 * MIB);
        write_file(root, "proc/self/cgroup", "0::/system.slice/celadon bridge.service\n");
        write_file(root, "sys/fs/cgroup/system.slice/celadon bridge.service/memory.max", "1048576\n");
        CHECK_INT(bridge_memory_limit(root), MIB);
        remove_folder(root);
}
