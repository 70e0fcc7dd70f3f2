/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/config/config_tracing.h"

#include "bridge/api/address.h"
#include "bridge/api/secret.h"
#include "bridge/config/sections.h"
#include "bridge/yaml/checks.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#define TRACES_PATH "/v1/traces"

enum { TEXT_BYTES_MAX = 4096, HEADERS_MAX = 16 };

static bool ends_with(const char *text, size_t n, const char *end)
{
        return n >= strlen(end) && memcmp(text + n - strlen(end), end, strlen(end)) == 0;
}

/* Into a char *. Providers publish their endpoints both with and without the path for traces. */
static void read_endpoint(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                          void *target)
{
        char url[TEXT_BYTES_MAX + sizeof(TRACES_PATH)];

        if (!bridge_check_text(d, field, node) || !bridge_check_url(d, field, node))
                return;
        if (strpbrk(node->text, "?#"))
                bridge_report_node(
                        d->report, node,
                        "\"endpoint\" has a query or fragment; remove it, and send credentials in \"headers\"");
        if (bridge_address_is_forbidden_in(node->text))
                bridge_report_node(
                        d->report, node,
                        "\"endpoint\" is a link-local or cloud metadata address; use another host");
        if (ends_with(node->text, bridge_origin_bytes(node->text), ":4317"))
                bridge_warn_unless_intended(
                        d, node,
                        "\"endpoint\" has the port of OTLP/gRPC, but the bridge sends OTLP/HTTP: use port 4318");

        size_t n = strlen(node->text);
        while (node->text[n - 1] == '/')
                n--;
        snprintf(url, sizeof(url), "%.*s%s", (int)n, node->text,
                 ends_with(node->text, n, TRACES_PATH) ? "" : TRACES_PATH);
        bridge_put_text(d, target, url);
}

static bool is_secret_reference(const char *text)
{
        return strncmp(text, "file:", 5) == 0 || strncmp(text, "env:", 4) == 0 ||
               strncmp(text, "credential:", 11) == 0;
}

static void put_secret(bridge_decoder *d, const bridge_yaml_node *header, const char *reference, size_t n,
                       bridge_text *value)
{
        char name[TEXT_BYTES_MAX], why[BRIDGE_SECRET_WHY_BYTES];
        bridge_secret secret;

        if (d->without_secrets)
                return;
        snprintf(name, sizeof(name), "%.*s", (int)n, reference);
        if (bridge_secret_read(name, &secret, why) < 0)
                bridge_report_node(d->report, header, "the secret of header \"%s\" %s", header->key->text,
                                   why);
        bridge_text_put(value, secret.bytes, secret.n);
        bridge_secret_wipe(&secret);
}

/* The value is a secret reference, as in `auth`, or has such references in braces, as a URL does. */
static void put_header_value(bridge_decoder *d, const bridge_yaml_node *header, bridge_text *value)
{
        const char *rest = header->text;

        if (is_secret_reference(rest)) {
                put_secret(d, header, rest, strlen(rest), value);
                return;
        }
        for (const char *open, *close; (open = strchr(rest, '{')); rest = close + 1) {
                close = open + strcspn(open, "|}");
                if (*close != '}' || !is_secret_reference(open + 1)) {
                        bridge_report_node(
                                d->report, header,
                                "header \"%s\" has an invalid placeholder; use {file:PATH}, {env:NAME} or {credential:NAME}, without filters",
                                header->key->text);
                        return;
                }
                bridge_text_put(value, rest, (size_t)(open - rest));
                put_secret(d, header, open + 1, (size_t)(close - open - 1), value);
        }
        bridge_text_puts(value, rest);
}

static void read_header(bridge_decoder *d, const bridge_yaml_node *header, bridge_tracing_config *tracing)
{
        bridge_text filled = {.bytes_max = BRIDGE_SECRET_BYTES_MAX, .is_secret = true};
        const char *problem = bridge_header_name_problem(header->key->text);
        char *name = NULL, *value = NULL;

        put_header_value(d, header, &filled);
        bridge_find_secret_pitfalls(d, header);
        d->out_of_memory |= filled.error == CEL_ENOMEM;
        if (filled.error == CEL_ETOOBIG)
                problem = "is too long with its secrets; use 8192 bytes at most (fixed limit)";
        else if (filled.n > 0 && bridge_has_control(filled.bytes, filled.n))
                problem = "has a control character in its value or secret; remove it";
        if (problem)
                bridge_report_node(d->report, header, "header \"%s\" %s", header->key->text, problem);
        bridge_put_text(d, &name, header->key->text);
        bridge_put_text(d, &value, filled.n > 0 ? filled.bytes : "");
        bridge_text_fini(&filled);
        tracing->headers[tracing->headers_n++] = (cel_http_header){name, value};
}

/* Into the whole bridge_tracing_config. */
static void read_headers(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                         void *target)
{
        if (!bridge_check_map(d, field, node))
                return;
        for (const bridge_yaml_node *header = node->first; header; header = header->next)
                if (bridge_check_header(d, node, header))
                        read_header(d, header, target);
}

static const bridge_schema_field tracing_fields[] = {
        {BRIDGE_KEY("endpoint", read_endpoint, char *, bridge_tracing_config, url), .required = true,
         .max = TEXT_BYTES_MAX, .shown = BRIDGE_SHOWN_ORIGIN},
        {BRIDGE_KEY("service_name", bridge_read_text, char *, bridge_tracing_config, service_name),
         .shown = BRIDGE_SHOWN},
        {BRIDGE_KEY_WHOLE("headers", read_headers), .max = HEADERS_MAX,
         .expansion = BRIDGE_EXPANDED_BY_READER},
        {BRIDGE_KEY("ca_file", bridge_read_text, char *, bridge_tracing_config, ca_file),
         .max = TEXT_BYTES_MAX, .check = bridge_check_readable_file, .shown = BRIDGE_SHOWN},
};
const bridge_schema_section bridge_tracing_section = BRIDGE_SECTION("in \"tracing\"", tracing_fields);

static void check_ca_file(bridge_decoder *d, const bridge_tracing_config *tracing,
                          const bridge_yaml_node *node)
{
        const char *problem = d->without_secrets ? NULL : bridge_certificate_problem(tracing->ca_file, NULL);

        if (strncasecmp(tracing->url, "http:", 5) == 0)
                problem = "is set, but \"endpoint\" begins with http://; use https:// or remove \"ca_file\"";
        if (problem)
                bridge_report_node(d->report, node, "\"ca_file\" %s", problem);
}

void bridge_read_tracing(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                         void *target)
{
        bridge_tracing_config *tracing = bridge_new(d, 1, sizeof(*tracing));
        cel_http_header *headers = bridge_new(d, 1 + HEADERS_MAX, sizeof(*headers));

        if (!tracing || !headers)
                return;
        headers[0] = (cel_http_header){"Content-Type", "application/json"};
        *tracing = (bridge_tracing_config){.memory = d->memory, .headers = headers, .headers_n = 1};
        bridge_read_nested(d, field, node, tracing);
        bridge_put_default(d, &tracing->service_name, "celadon");
        if (tracing->url && tracing->ca_file)
                check_ca_file(d, tracing, bridge_yaml_get(node, "ca_file"));
        ((bridge_config *)target)->tracing = tracing;
}

void bridge_tracing_config_hold(const bridge_tracing_config **held, const bridge_tracing_config *config)
{
        if (config)
                bridge_memory_ref(config->memory);
        if (*held)
                bridge_memory_unref((*held)->memory);
        *held = config;
}
