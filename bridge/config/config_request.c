/* SPDX-License-Identifier: Apache-2.0
 *
 * To add a key: a member in config.h, and a row in a table below. */
#include "bridge/config/sections.h"

#include "bridge/api/secret.h"
#include "bridge/config/transport_url.h"
#include "bridge/event/template.h"
#include "bridge/verdict/said.h"
#include "bridge/yaml/checks.h"

#include <celadon/error.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

enum {
        CONDITIONS_MAX = 64,
        GLOBS_MAX = 64,
        URL_BYTES_MAX = 4096,
        MINUTE = 60 * 1000,
};

/* ---- Templates. ---- */

/* A value that is the same for every event is worked out here, once. */
static void settle_value(bridge_decoder *d, bridge_template **value, char **text)
{
        bridge_text skeleton = {.bytes_max = SIZE_MAX / 2};

        if (!*value || !bridge_template_is_literal(*value))
                return;
        bridge_template_skeleton(*value, &skeleton);
        d->out_of_memory |= skeleton.error < 0;
        if (skeleton.error == 0)
                bridge_put_text(d, text, skeleton.bytes);
        bridge_text_fini(&skeleton);
        *value = NULL;
}

/* Find what is wrong with a URL around its places; NULL: nothing is. */
static const char *url_problem(bridge_decoder *d, const char *url, const bridge_template *t)
{
        bridge_text skeleton = {.bytes_max = SIZE_MAX / 2};
        const char *problem = NULL, *authority = strstr(url, "://");
        size_t place = bridge_template_first_place(t);

        if (*url == '/') /* what comes before it, Keystone's catalog says: see bridge_check_target() */
                bridge_text_puts(&skeleton, "http://endpoint");
        bridge_template_skeleton(t, &skeleton);
        if (skeleton.error < 0)
                d->out_of_memory = true;
        else if (url[place] && *url != '/' &&
                 (!authority || place <= (size_t)(authority + 3 - url) + strcspn(authority + 3, "/?")))
                problem = "has a placeholder in its scheme, host or port, which must be literal so that an "
                          "event cannot choose the server";
        else if (url[place] && strchr(skeleton.bytes, '#'))
                problem = "has placeholders and a fragment (#); remove the fragment, which is never sent";
        else
                problem = bridge_url_problem(skeleton.bytes);
        bridge_text_fini(&skeleton);
        return problem;
}

/* Into the whole bridge_target_config. */
static void read_url(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                     void *target)
{
        char why[BRIDGE_SECRET_WHY_BYTES + 32];
        bridge_target_config *to = target;
        bridge_yaml_node filled = *node;
        cel_auto_free char *url = NULL;
        const char *problem;

        if (!bridge_check_text(d, field, node))
                return;
        if (bridge_api_url_read(node->text, &url, why, sizeof(why)) < 0) {
                bridge_report_node(d->report, node, "\"%s\": %s", field->key, why);
                return;
        }
        bridge_find_secret_pitfalls(d, node);
        filled.text = url;
        bridge_read_template(d, &filled, BRIDGE_TEMPLATE_URL, "\"url\"", &to->url_template);
        if (!to->url_template)
                return;
        problem = bridge_shows_names ? NULL : url_problem(d, url, to->url_template);
        if (problem) {
                bridge_report_node(d->report, node, "\"%s\" %s", field->key, problem);
                return;
        }
        bridge_put_text(d, &to->url, url);
        if (strcmp(url, node->text) != 0)
                bridge_put_text(d, &to->written_url, node->text);
        settle_value(d, &to->url_template, &to->url);
}

const char *bridge_shown_url(const bridge_target_config *to, size_t *ret_n)
{
        const char *url = to->written_url ? to->written_url : to->url;

        *ret_n = strcspn(url, "?#");
        return url;
}

size_t bridge_shown_origin_bytes(const char *url)
{
        return *url == '/' ? strcspn(url, "?#") : bridge_origin_bytes(url);
}

const char *bridge_method(const char *name)
{
        static const char *const methods[] = {"POST", "PUT", "PATCH", "DELETE"};

        for (size_t i = 0; i < sizeof(methods) / sizeof(methods[0]); i++)
                if (strcasecmp(methods[i], name) == 0)
                        return methods[i];
        return NULL;
}

/* Into the whole bridge_target_config. */
static void read_method(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                        void *target)
{
        bridge_target_config *to = target;
        const char *method;

        if (!bridge_check_text(d, field, node))
                return;
        /* bridge_schedule_settle() refuses a GET without a schedule. */
        method = strcasecmp(node->text, "GET") == 0 ? "GET" : bridge_method(node->text);
        if (strchr(node->text, '{'))
                bridge_read_template(d, node, BRIDGE_TEMPLATE_WORD, "\"method\"", &to->method_template);
        else if (!method)
                bridge_report_node(d->report, node, "\"%s\" is %s; use POST, PUT, PATCH or DELETE",
                                   field->key, bridge_quote(node->text).text);
        bridge_put_text(d, &to->method, method ? method : node->text);
}

/* ---- Headers, a mapping of free names. ---- */

static void read_key(bridge_decoder *d, const bridge_yaml_node *node, bridge_target_config *to)
{
        bridge_read_template(d, node, BRIDGE_TEMPLATE_KEY, "a header's value", &to->key_template);
        if (to->key_template && bridge_template_is_literal(to->key_template))
                bridge_report_node(d->report, node,
                                   "header \"Idempotency-Key\" is the same for every event, so the API "
                                   "would treat all events as duplicates of the first: use a field that "
                                   "identifies the event, such as {json:/order}, or remove the header");
}

static void read_header(bridge_decoder *d, const bridge_yaml_node *node, bridge_target_config *to)
{
        if (strcasecmp(node->key->text, "Idempotency-Key") == 0) {
                read_key(d, node, to);
                return;
        }
        bridge_template **value_template = &to->header_templates[to->headers_n];
        char *name = NULL, *value = NULL;

        bridge_put_text(d, &name, node->key->text);
        bridge_put_text(d, &value, node->text);
        bridge_read_template(d, node, BRIDGE_TEMPLATE_TEXT, "a header's value", value_template);
        settle_value(d, value_template, &value);
        to->headers[to->headers_n++] = (cel_http_header){.name = name, .value = value};
}

/* Into the whole bridge_target_config. */
static void read_headers(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                         void *target)
{
        bridge_target_config *to = target;

        if (!bridge_check_map(d, field, node))
                return;
        to->headers = bridge_new(d, node->children_n, sizeof(*to->headers));
        to->header_templates = bridge_new(d, node->children_n, sizeof(*to->header_templates));
        if (!to->headers || !to->header_templates)
                return;
        for (const bridge_yaml_node *child = node->first; child; child = child->next)
                if (bridge_check_header(d, node, child))
                        read_header(d, child, to);
}

const cel_http_header *bridge_find_header(const bridge_target_config *to, const char *name)
{
        for (size_t i = 0; i < to->headers_n; i++)
                if (strcasecmp(to->headers[i].name, name) == 0)
                        return &to->headers[i];
        return NULL;
}

bool bridge_sets_text_type(const bridge_target_config *to)
{
        const cel_http_header *type = bridge_find_header(to, "Content-Type");

        return type && *type->value && !bridge_is_json_type(type->value);
}

/* ---- Signatures. ---- */

/* Into the whole bridge_target_config: one secret or a list. */
static void read_secrets(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                         void *target)
{
        bridge_target_config *to = target;
        bool is_list = node->kind == BRIDGE_YAML_LIST;

        if (is_list && !bridge_check_items(d, field->key, node, (size_t)field->max))
                return;
        to->signing_keys = bridge_new(d, (size_t)field->max, sizeof(bridge_signing_key *));
        for (const bridge_yaml_node *item = is_list ? node->first : node; item && to->signing_keys;
             item = is_list ? item->next : NULL) {
                bridge_read_signing_key(d, item, &to->signing_keys[to->signing_keys_n]);
                to->signing_keys_n += to->signing_keys[to->signing_keys_n] != NULL;
        }
}

/* ---- Conditions. ---- */

void bridge_read_match(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                       void *target)
{
        bridge_match_config *match = target;

        if (node->kind != BRIDGE_YAML_LIST) {
                bridge_read_nested(d, field, node, target);
                return;
        }
        if (!bridge_check_items(d, field->key, node, CONDITIONS_MAX))
                return;
        match->conditions = bridge_new(d, node->children_n, sizeof(bridge_condition *));
        for (const bridge_yaml_node *item = node->first; item && match->conditions; item = item->next) {
                if (bridge_check_kind(d, "each item of \"match\"", item, BRIDGE_YAML_TEXT))
                        bridge_read_condition(d, item, "\"match\"", &match->conditions[match->conditions_n]);
                if (!match->conditions[match->conditions_n])
                        continue;
                match->conditions_n++;
                bridge_find_match_pitfalls(d, item, match);
        }
}

/* "a.*, b.*" is a list, too. It stays as a whole as well, should there be events whose type has a comma. */
static void read_globs(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                       void *target)
{
        char ***list = target, *copy = NULL;

        bridge_read_text_or_list(d, field, node, list);
        if (!*list || node->kind != BRIDGE_YAML_TEXT || !strchr(node->text, ','))
                return;
        char **globs = bridge_new(d, strlen(node->text) + 2, sizeof(*globs));
        size_t n = 0;

        bridge_put_text(d, &copy, node->text);
        if (!copy || !globs)
                return;
        globs[n++] = (*list)[0];
        for (char *rest, *glob = strtok_r(copy, ", ", &rest); glob; glob = strtok_r(NULL, ", ", &rest))
                globs[n++] = glob;
        *list = globs;
}

/* ---- The tables. ---- */

static const bridge_schema_field match_fields[] = {
        {BRIDGE_KEY("event_type", read_globs, char **, bridge_match_config, event_types), .max = GLOBS_MAX},
        {BRIDGE_KEY("publisher_id", read_globs, char **, bridge_match_config, publisher_ids),
         .max = GLOBS_MAX},
        {BRIDGE_KEY("priority", bridge_read_text_or_list, char **, bridge_match_config, priorities),
         .max = GLOBS_MAX},
};
const bridge_schema_section bridge_match_section = BRIDGE_SECTION("in \"match\"", match_fields);
const bridge_schema_section bridge_entry_match_section = {"in the \"match\" of an inbound route",
                                                          match_fields, 1};

static const bridge_schema_field signature_fields[] = {
        {BRIDGE_KEY_WHOLE("secrets", read_secrets), .required = true, .max = BRIDGE_SIGNING_KEYS_MAX},
        {BRIDGE_KEY("scheme", bridge_read_second_word, bool, bridge_target_config, signs_as_svix),
         BRIDGE_WORDS("standard", "svix")},
};
static const bridge_schema_section signature_section = BRIDGE_SECTION("in \"signature\"", signature_fields);

static const bridge_schema_field to_fields[] = {
        {BRIDGE_KEY_WHOLE("url", read_url), .required = true, .max = URL_BYTES_MAX,
         .shown = BRIDGE_SHOWN_ORIGIN, .expansion = BRIDGE_EXPANDED_BY_READER},
        {BRIDGE_KEY_WHOLE("method", read_method), .max = URL_BYTES_MAX, .shown = BRIDGE_SHOWN,
         .expansion = BRIDGE_EXPANDED_BY_READER},
        {BRIDGE_KEY("timeout", bridge_read_duration, int64_t, bridge_target_config, timeout_ms), .min = 1,
         .max = 10 * MINUTE},
        {BRIDGE_KEY("follow", bridge_read_second_word, bool, bridge_target_config, follow),
         BRIDGE_WORDS("none", "same-origin")},
        {BRIDGE_KEY_WHOLE("headers", read_headers), .max = BRIDGE_HEADERS_MAX,
         .expansion = BRIDGE_EXPANDED_BY_READER},
        {BRIDGE_KEY("auth", bridge_read_auth, bridge_auth_config, bridge_target_config, auth)},
        {BRIDGE_KEY("transform", bridge_read_transform, bridge_transform, bridge_target_config, transform),
         .section = &bridge_transform_section},
        {BRIDGE_KEY("cloudevents", bridge_read_cloudevents, bridge_cloudevents_config, bridge_target_config,
                    cloudevents),
         .section = &bridge_cloudevents_section, .shown = BRIDGE_SHOWN},
        {BRIDGE_KEY("compression", bridge_read_second_word, bool, bridge_target_config, compresses),
         BRIDGE_WORDS("none", "gzip")},
        {BRIDGE_KEY("context", bridge_read_bool, bool, bridge_target_config, context)},
        {BRIDGE_KEY_WHOLE("signature", bridge_read_nested), .section = &signature_section},
        {BRIDGE_KEY("ca_file", bridge_read_text, char *, bridge_target_config, connect.ca_file),
         .max = URL_BYTES_MAX, .check = bridge_check_readable_file, .shown = BRIDGE_SHOWN},
        {BRIDGE_KEY("tls", bridge_read_nested, bridge_connect_config, bridge_target_config, connect),
         .section = &bridge_tls_section},
        {BRIDGE_KEY("proxy", bridge_read_nested, bridge_connect_config, bridge_target_config, connect),
         .section = &bridge_proxy_section},
        {BRIDGE_KEY(BRIDGE_ANY_ADDRESS_KEY, bridge_read_bool, bool, bridge_target_config,
                    connect.any_address)},
};
const bridge_schema_section bridge_to_section = BRIDGE_SECTION("in \"to\"", to_fields);
