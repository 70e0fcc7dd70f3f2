/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/config/test_config.h"

#define ROUTE(name, rest) "- {name: " name ", to: {url: 'http://h/'}, " rest "}\n"

static void check_refused(const char *text, const char *expected)
{
        CHECK(!test_parse_config(text, expected));
}

TEST(a_route_takes_its_events_from_the_transport_that_it_names)
{
        cel_auto(bridge_config) *config = test_parse_config(
                "transport: rabbit://a,b/\n"
                "transports: {nova: rabbit://c/nova, events: [rabbit://d/, rabbit://e/]}\n"
                "routes:\n" ROUTE("one", "from: {queue: q}") ROUTE("two", "transport: nova, from: {queue: q}")
                        ROUTE("three", "transport: events, from: {queue: q}"),
                "");

        CHECK_STR(config->routes[0]->from.transport->name, "default");
        CHECK_INT(config->routes[0]->from.transport->brokers_n, 1);
        CHECK_STR(config->routes[0]->from.transport->brokers[0].name, "default");
        CHECK_STR(config->routes[1]->from.transport->brokers[0].url, "rabbit://c/nova");
        CHECK_INT(config->routes[2]->from.transport->brokers_n, 2);
        CHECK_STR(config->routes[2]->from.transport->brokers[1].url, "rabbit://e/");
        CHECK_STR(config->routes[2]->from.transport->brokers[1].name, "events/2");
}

TEST(a_route_is_another_one_when_its_transport_is)
{
        static const char form[] = "transport: rabbit://a/\ntransports: {b: '%s'}\n"
                                   "routes:\n" ROUTE("one", "from: {queue: q}")
                                           ROUTE("two", "transport: b, from: {queue: q}");
        char before[500], after[500];

        snprintf(before, sizeof(before), form, "rabbit://b/");
        snprintf(after, sizeof(after), form, "rabbit://c/");
        cel_auto(bridge_config) *old = test_parse_config(before, ""), *new = test_parse_config(after, "");
        CHECK(!bridge_fingerprints_differ(&old->fixed, &new->fixed));
        CHECK(old->routes[0]->fingerprint == new->routes[0]->fingerprint);
        CHECK(old->routes[1]->fingerprint != new->routes[1]->fingerprint);
}

TEST(routes_quarrel_about_a_queue_of_one_broker_only)
{
        check_refused("transports: {a: rabbit://a/, b: [rabbit://b/, rabbit://a/]}\n"
                      "routes:\n" ROUTE("one", "transport: a, from: {queue: q}")
                              ROUTE("two", "transport: b, from: {queue: q}"),
                      "f:4:59: routes \"one\" and \"two\" would compete for the messages of queue \"q\"; "
                      "give each route its own queue\n");
}

TEST(a_transport_that_cannot_be_is_told_where_it_is)
{
        check_refused(
                "transport: rabbit://a/\n"
                "transports: {default: rabbit://b/, 'a b': x, c: , d: [], e: [rabbit://e/, rabbit://e/]}\n"
                "routes:\n" ROUTE("one", "from: {queue: q}"),
                "f:2:14: \"default\" is the name of the top-level \"transport\"; choose another name\n"
                "f:2:36: \"a transport's name\" is \"a b\"; use 1 to 64 characters from A-Z a-z 0-9 _ . -\n"
                "f:2:49: \"c\" has no value; specify a URL\n"
                "f:2:54: \"d\" has 0 items; it must have 1 to 16\n"
                "f:2:75: \"e\" has the same broker twice; remove one\n");
        check_refused("transports: {a: rabbit://a/}\n"
                      "routes:\n" ROUTE("one", "from: {queue: q}")
                              ROUTE("two", "transport: c, from: {queue: q}"),
                      "f:3:3: missing key \"transport\" in a route; it is required if there is no "
                      "top-level \"transport\"\n"
                      "f:4:50: there is no transport \"c\"; use a name defined in \"transports\"\n");
        check_refused("transports: {a: 'rabbit://{file:/no/such}@a/', b: rabbit://b/}\n"
                      "routes:\n" ROUTE("one", "transport: a, from: {queue: q}")
                              ROUTE("two", "transport: b, from: {queue: q}"),
                      "f:1:17: \"a\" is invalid: a secret in the URL cannot be read from /no/such: No such "
                      "file or directory\n");
        check_refused("transports: {}\nroutes:\n" ROUTE("one", "from: {queue: q}"),
                      "f:1:13: \"transports\" has 0 items; it must have 1 to 64\n");
        check_refused("transports: rabbit://a/\nroutes:\n" ROUTE("one", "from: {queue: q}"),
                      "f:1:13: \"transports\" must be a mapping, not text\n");
}
