/* SPDX-License-Identifier: Apache-2.0
 *
 * Requests and replies as text, between both kinds of client and server. */
#include "rpc_world.h"
#include "test.h"

#include <celadon/text.h>
#include <stdio.h>
#include <string.h>

/* Values that jansson cannot represent. */
#define ODD "{\"big\": 1267650600228229401496703205376, \"nan\": NaN, \"half\": \"\\ud800\"}"
#define FAILURE                                                                                         \
        "{\"class\": \"NotFound\", \"module\": \"nova.exception\", \"message\": \"no x\", \"tb\": [], " \
        "\"args\""                                                                                      \
        ": [\"no x\"], \"kwargs\": {}}"

static void check_begins(const char *text, const char *expected)
{
        CHECK_BYTES(text, expected, strlen(expected));
}

/* --- A server and a client on a bus in memory -------------------------------------------------- */

static int echo(cel_ctx *ctx, cel_request *q)
{
        (void)ctx;
        return cel_request_reply_text(q, cel_request_text(q));
}

static int raise_text(cel_ctx *ctx, cel_request *q)
{
        (void)ctx;
        cel_request_reply_text(q, "1");
        return cel_request_fail_text(q, FAILURE);
}

static int count(cel_ctx *ctx, cel_request *q)
{
        (void)ctx;
        return cel_request_reply(q, json_integer((json_int_t)json_object_size(cel_request_args(q))));
}

static const cel_method methods[] = {{.name = "echo", .fn = echo},
                                     {.name = "raise", .fn = raise_text},
                                     {.name = "count", .fn = count},
                                     {0}};

typedef struct talk {
        const char *request; /* NULL: `method`, with the argument a */
        const char *method;
        char *reply;
        json_t *result;
        char remote[256];
} talk;

static int ask(cel_ctx *ctx, cel_rpc_client *client, talk *t)
{
        if (t->request)
                return cel_rpc_call_text(ctx, client, NULL, t->request, &t->reply);
        int r = cel_rpc_call(ctx, client, NULL, t->method, json_pack("{s:i}", "a", 1), &t->result);
        const cel_remote_error *e = cel_remote_error_of(ctx);
        if (e)
                snprintf(t->remote, sizeof(t->remote), "%s.%s: %s", e->module, e->class_name, e->message);
        return r;
}

static int serve_and_ask(cel_ctx *ctx, void *arg)
{
        const cel_target target = {.topic = "t", .server = "h"};
        cel_transport *transport;
        cel_rpc_server *server;
        cel_rpc_client *client;

        CHECK_INT(cel_transport_open(ctx, "memory://text", &transport), 0);
        CHECK_INT(cel_rpc_server_open(ctx, transport, &target, methods, &server), 0);
        CHECK_INT(cel_rpc_client_new(ctx, transport, &target, NULL, &client), 0);
        int r = ask(ctx, client, arg);
        cel_rpc_client_free(client);
        cel_rpc_server_free(server);
        cel_transport_free(transport);
        return r;
}

static void talk_about(talk *t, int expected)
{
        fixture f = fixture_new();

        CHECK_RESULT(fixture_spawn(&f, "talk", serve_and_ask, t), expected);
        fixture_free(&f);
}

static void talk_fini(talk *t)
{
        free(t->reply);
        json_decref(t->result);
}

TEST(text_arrives_and_comes_back_as_it_was_written)
{
        talk t = {.request = "{\"method\": \"echo\", \"args\": " ODD ", \"_context_user\": \"a\"}"};

        talk_about(&t, 0);
        check_begins(t.reply, "{\"result\": {\"method\": \"echo\", \"args\": " ODD
                              ", \"_context_user\": \"a\", \"_msg_id\": ");
        CHECK(strstr(t.reply, ODD));
        CHECK(strstr(t.reply, "\"failure\": null, \"ending\": true, "));
        talk_fini(&t);
}

TEST(a_failure_in_a_reply_as_text_is_no_error_of_the_call)
{
        talk t = {.request = "{\"method\": \"raise\"}"};

        talk_about(&t, 0);
        check_begins(t.reply, "{\"result\": null, \"failure\": \"{\\\"class\\\": \\\"NotFound\\\", ");
        talk_fini(&t);
}

TEST(a_client_with_text_and_a_server_with_values_understand_each_other)
{
        talk t = {.request = "{\"method\": \"count\", \"args\": {\"a\": 1, \"b\": 2}}"};

        talk_about(&t, 0);
        check_begins(t.reply, "{\"result\": 2, \"failure\": null, ");
        talk_fini(&t);
}

TEST(a_server_with_text_and_a_client_with_values_understand_each_other)
{
        talk t = {.method = "echo"}, failing = {.method = "raise"};

        talk_about(&t, 0);
        CHECK_STR(json_string_value(json_object_get(t.result, "method")), "echo");
        CHECK_INT(json_integer_value(json_object_get(json_object_get(t.result, "args"), "a")), 1);
        talk_fini(&t);
        talk_about(&failing, CEL_EREMOTE);
        CHECK_STR(failing.remote, "nova.exception.NotFound: no x");
        talk_fini(&failing);
}

TEST(what_is_no_request_is_refused_before_it_is_sent)
{
        static const char *const wrong[] = {
                "", "{", "{}", "[1]", "\"method\"", "{\"method\": \"m\"", "{\"method\": \"\xff\"}"};

        for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
                talk t = {.request = wrong[i]};

                talk_about(&t, CEL_EINVAL);
                talk_fini(&t);
        }
}

/* --- On a bus that the test plays -------------------------------------------------------------- */

TEST(a_request_without_an_envelope_has_its_text_too)
{
        static const cel_method texts[] = {{.name = "echo", .fn = echo}, {0}};
        world w;

        world_init(&w);
        w.endpoints[0].methods = texts;
        world_start(&w);
        world_ask(&w, "echo", CALL);
        CHECK(strstr(bus_last(&w.bus)->body, "{\\\"result\\\": {\\\"method\\\": \\\"echo\\\", \\\"args\\\": "
                                             "{\\\"a\\\": 2, \\\"b\\\": 3}"));
        world_fini(&w);
}

static int call_as_text(cel_ctx *ctx, void *arg)
{
        bus *b = arg;
        cel_rpc_client *client;
        char *reply = NULL;

        CHECK_INT(cel_rpc_client_new(ctx, b->transport, &(cel_target){.topic = "t"}, NULL, &client), 0);
        int r = cel_rpc_call_text(ctx, client, &(cel_rpc_options){.timeout_ms = 500}, "{\"method\": \"m\"}",
                                  &reply);
        cel_rpc_client_free(client);
        if (r >= 0)
                cel_fail(ctx, r, "%s", reply);
        free(reply);
        return r;
}

TEST_BOTH(a_call_as_text_is_answered_or_ends_as_any_other)
{
        fixture f = fixture_new();
        char msg_id[64], body[256], method[64];
        bus b;

        bus_init(&b, &f);
        fixture_actor *late = fixture_act(&f, kind, "late", call_as_text, &b);
        bus_get(bus_last(&b), "method", method, sizeof(method));
        CHECK_STR(method, "m");
        fixture_advance_ms(&f, 500);
        CHECK_DONE(late, CEL_ETIMEDOUT);
        CHECK(strstr(fixture_actor_text(late), "no reply from topic \"t\" within the call's timeout"));

        fixture_actor *odd = fixture_act(&f, kind, "odd", call_as_text, &b);
        bus_get(bus_last(&b), "_msg_id", msg_id, sizeof(msg_id));
        snprintf(body, sizeof(body), "{\"_msg_id\": \"%s\", \"failure\": 1}", msg_id);
        bus_deliver(&b, 0, body, NULL);
        CHECK_DONE(odd, CEL_EDECODE);
        CHECK(strstr(fixture_actor_text(odd), "its failure is neither null nor a string"));
        bus_fini(&b);
        fixture_free(&f);
}
