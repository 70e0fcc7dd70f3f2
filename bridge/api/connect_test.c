/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/api/connect.h"
#include "fixture.h"
#include "test.h"

#include <dlfcn.h>
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* --- Files ------------------------------------------------------------------------------------ */

typedef struct world {
        fixture f;
        char folder[64], cert[80], key[80];
        bridge_connect_config config;
        bridge_connector connector;
        bridge_clients *clients; /* what was got last */
} world;

/* Run a shell command in the folder. */
static void in_folder(const world *w, const char *command)
{
        char line[1024];

        snprintf(line, sizeof(line), "cd %s && { %s; } 2>log", w->folder, command);
        CHECK_INT(system(line), 0);
}

static int open_connector(cel_ctx *ctx, void *arg)
{
        world *w = arg;

        w->connector = (bridge_connector){
                .name = "a", .config = &w->config, .connections_max = 4, .with_issuer = true};
        return bridge_connector_open(ctx, &w->connector);
}

static int use(cel_ctx *ctx, void *arg)
{
        world *w = arg;

        w->clients = bridge_connector_use(ctx, &w->connector);
        return 0;
}

static bridge_clients *use_now(world *w)
{
        CHECK_RESULT(fixture_spawn(&w->f, "use", use, w), 0);
        return w->clients;
}

/* Two pairs, a and b; in use is what cert and key are links to, or copies of. */
static void world_init(world *w)
{
        *w = (world){.f = fixture_new(), .folder = "/tmp/celadon-connect-XXXXXX"};
        CHECK(mkdtemp(w->folder));
        in_folder(w, "for name in a b; do openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 "
                     "-nodes -days 2 -subj /CN=$name -keyout $name.key -out $name.pem; done; cp a.pem cert; "
                     "cp a.key key");
        snprintf(w->cert, sizeof(w->cert), "%s/cert", w->folder);
        snprintf(w->key, sizeof(w->key), "%s/key", w->folder);
        w->config = (bridge_connect_config){.cert_file = w->cert, .key_file = w->key};
        CHECK_RESULT(fixture_spawn(&w->f, "open", open_connector, w), 0);
}

static void world_fini(world *w)
{
        char command[128];

        bridge_connector_close(&w->connector);
        fixture_free(&w->f);
        snprintf(command, sizeof(command), "rm -rf %s", w->folder);
        CHECK_INT(system(command), 0);
}

TEST(a_new_certificate_is_used_a_second_later_and_no_request_is_cut)
{
        world w;
        bridge_clients *before, *after;

        world_init(&w);
        before = use_now(&w);
        in_folder(&w, "cp b.pem cert; cp b.key key");
        fixture_advance_ms(&w.f, 999);
        CHECK(use_now(&w) == before);
        bridge_clients_release(before);
        fixture_advance_ms(&w.f, 1);
        after = use_now(&w);
        CHECK(after != before);
        CHECK_INT(before->users, 1); /* the request that began with the old one */
        bridge_clients_release(before);
        bridge_clients_release(after);
        world_fini(&w);
}

TEST(a_certificate_without_its_key_is_not_used)
{
        world w;
        bridge_clients *before, *after;

        world_init(&w);
        before = use_now(&w);
        in_folder(&w, "cp b.pem cert");
        fixture_advance_ms(&w.f, 1000);
        CHECK(use_now(&w) == before);
        in_folder(&w, "cp b.key key");
        fixture_advance_ms(&w.f, 1000);
        after = use_now(&w);
        CHECK(after != before);
        bridge_clients_release(before);
        bridge_clients_release(before);
        bridge_clients_release(after);
        world_fini(&w);
}

/* Does the connector use new files after this command? */
static bool reloads_after(world *w, const char *command)
{
        bridge_clients *before = use_now(w);

        in_folder(w, command);
        fixture_advance_ms(&w->f, 1000);
        bool is_reloaded = use_now(w) != before;
        bridge_clients_release(before);
        bridge_clients_release(w->clients);
        return is_reloaded;
}

#define MAKE_RSA_PAIR "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=rsa -keyout rsa.key -out rsa.pem"

TEST(a_half_finished_renewal_to_another_key_type_keeps_the_previous_files)
{
        world w;

        world_init(&w);
        CHECK(!reloads_after(&w, MAKE_RSA_PAIR "; cp rsa.key key"));
        CHECK(reloads_after(&w, "cp rsa.pem cert"));
        CHECK(!reloads_after(&w, "cp b.pem cert"));
        CHECK(reloads_after(&w, "cp b.key key"));
        world_fini(&w);
}

TEST(a_route_starts_with_a_key_of_another_type_and_follows_its_files)
{
        world w;

        world_init(&w);
        bridge_connector_close(&w.connector);
        in_folder(&w, MAKE_RSA_PAIR "; cp rsa.key key");
        CHECK_RESULT(fixture_spawn(&w.f, "open", open_connector, &w), 0);
        CHECK(reloads_after(&w, "cp b.pem cert"));
        CHECK(reloads_after(&w, "cp b.key key"));
        CHECK(!reloads_after(&w, "cp rsa.pem cert"));
        world_fini(&w);
}

/* They may not have been readable before. */
TEST(files_are_read_again_when_the_rights_to_them_change)
{
        world w;
        bridge_clients *before, *after;

        world_init(&w);
        before = use_now(&w);
        /* The clock of a file system may stand still for some ms. */
        in_folder(
                &w,
                "old=$(stat -c %z key); until chmod 640 key; [ \"$(stat -c %z key)\" != \"$old\" ]; do :; done");
        fixture_advance_ms(&w.f, 1000);
        after = use_now(&w);
        CHECK(after != before);
        bridge_clients_release(before);
        bridge_clients_release(after);
        world_fini(&w);
}

TEST(while_files_are_gone_all_stays_as_it_is)
{
        world w;
        bridge_clients *before;

        world_init(&w);
        before = use_now(&w);
        in_folder(&w, "rm cert key");
        for (int i = 0; i < 3; i++) {
                fixture_advance_ms(&w.f, 1000);
                CHECK(use_now(&w) == before);
                bridge_clients_release(before);
        }
        bridge_clients_release(before);
        world_fini(&w);
}

TEST(without_files_nothing_is_looked_at)
{
        fixture f = fixture_new();
        world w = {.f = f};

        CHECK_RESULT(fixture_spawn(&w.f, "open", open_connector, &w), 0);
        CHECK_INT(w.connector.look_at.ns, CEL_TIME_NEVER.ns);
        bridge_connector_close(&w.connector);
        fixture_free(&w.f);
}

TEST(a_key_that_is_another_certificates_fails_the_start)
{
        world w = {.folder = "/tmp/celadon-connect-XXXXXX"};

        world_init(&w);
        bridge_connector_close(&w.connector);
        in_folder(&w, "cp b.key key");
        CHECK_RESULT(fixture_spawn(&w.f, "open", open_connector, &w), CEL_EINVAL);
        world_fini(&w);
}

/* --- Addresses -------------------------------------------------------------------------------- */

typedef int getaddrinfo_fn(const char *, const char *, const struct addrinfo *, struct addrinfo **);

static const char *flips_to; /* what flip.test means */

/* Stands in for libc's. */
__attribute__((visibility("default"))) int
getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **ret_found)
{
        getaddrinfo_fn *real = (getaddrinfo_fn *)(uintptr_t)dlsym(RTLD_NEXT, "getaddrinfo");

        if (strcmp(name, "flip.test") == 0 && !(hints->ai_flags & AI_NUMERICHOST))
                name = flips_to;
        return real(name, service, hints, ret_found);
}

static unsigned connects; /* calls of connect() */

/* Replaces libc's function, so that no test of this file reaches the network, even if the guard is broken. */
__attribute__((visibility("default"))) int connect(int fd, __CONST_SOCKADDR_ARG address, socklen_t bytes)
{
        (void)fd, (void)address, (void)bytes;
        connects++;
        errno = ECONNREFUSED;
        return -1;
}

static int send_to_flip(cel_ctx *ctx, void *arg)
{
        const bridge_connect_config *config = arg;
        cel_auto(cel_http_response) *response = NULL;
        bridge_connector connector = {.name = "a", .config = config, .connections_max = 1};
        CEL_WITHIN_MS(ctx, 10000);
        int r = bridge_connector_open(ctx, &connector);

        if (r < 0)
                return r;
        r = cel_http_send(ctx, connector.clients->api, &(cel_http_request){.url = "http://flip.test:1/"},
                          &response);
        bridge_connector_close(&connector);
        return r;
}

static int run_flip(bridge_connect_config *config, const char *address)
{
        cel_runtime *runtime;

        flips_to = address;
        CHECK_INT(cel_runtime_new(NULL, &runtime), 0);
        int r = cel_runtime_run(runtime, "main", send_to_flip, config);
        cel_runtime_free(runtime);
        return r;
}

TEST(a_name_that_flips_to_a_metadata_address_leads_nowhere)
{
        bridge_connect_config config = {0};

        CHECK_INT(run_flip(&config, "127.0.0.1"), CEL_ECONNECT); /* nobody is there */
        CHECK_INT(run_flip(&config, "169.254.169.254"), CEL_EACCESS);
        CHECK_INT(run_flip(&config, "fe80::1"), CEL_EACCESS);
        CHECK_INT(run_flip(&config, "::ffff:169.254.169.254"), CEL_EACCESS);
        CHECK_INT(connects, 1);
        config.any_address = true;
        CHECK_INT(run_flip(&config, "fe80::1"), CEL_ECONNECT);
        CHECK_INT(connects, 2);
}
