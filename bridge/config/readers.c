/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/config/sections.h"

#include "bridge/api/secret.h"
#include "bridge/yaml/checks.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void free_template(void *template)
{
        bridge_template_free(template);
}

static void free_condition(void *condition)
{
        bridge_condition_free(condition);
}

static void free_key(void *key)
{
        bridge_signing_key_free(key);
}

static bool reserve_warning(bridge_config *config)
{
        if (config->warnings_n < config->warnings_capacity)
                return true;
        size_t capacity = 2 * config->warnings_capacity + 1;
        char **warnings = realloc(config->warnings, capacity * sizeof(*warnings));

        if (!warnings)
                return false;
        config->warnings = warnings;
        config->warnings_capacity = capacity;
        return true;
}

void bridge_warn_node(bridge_decoder *d, const bridge_yaml_node *node, const char *format, ...)
{
        char warning[BRIDGE_FINDING_BYTES];
        size_t n = (size_t)snprintf(warning, sizeof(warning), "line %u: ", node->line);
        va_list arguments;

        va_start(arguments, format);
        vsnprintf(warning + n, sizeof(warning) - n, format, arguments);
        va_end(arguments);
        if (reserve_warning(d->config))
                bridge_put_text(d, &d->config->warnings[d->config->warnings_n++], warning);
        else
                d->out_of_memory = true;
}

void bridge_put_default(bridge_decoder *d, char **target, const char *text)
{
        if (!*target && text)
                bridge_put_text(d, target, text);
}

void bridge_read_template(bridge_decoder *d, const bridge_yaml_node *node, bridge_template_kind kind,
                          const char *what, bridge_template **target)
{
        bridge_template_error error = {0};
        bridge_template *t = NULL;
        int r = bridge_template_parse(node->text, kind, &error, &t);

        if (r == CEL_EINVAL)
                bridge_report_within(d->report, node, error.offset, "%s is not a valid template: %s", what,
                                     error.text);
        else if (r < 0)
                d->out_of_memory = true;
        if (r < 0)
                return;
        bool is_outbound = !d->is_inbound && kind != BRIDGE_TEMPLATE_REQUEST;
        const bridge_field *field;

        for (size_t at = 0; (field = bridge_template_next_field(t, &at));) {
                bridge_find_field_pitfalls(d, node, field, bridge_template_last_source(t, at));
                if (is_outbound &&
                    field->kind >=
                            BRIDGE_FIELD_PATH) /* for inbound routes, see bridge_check_entry_fields() */
                        bridge_report_node(d->report, node, "%s: " BRIDGE_FIELD_ONLY_INBOUND, what);
        }
        *target = bridge_own(d, t, free_template);
}

void bridge_read_condition(bridge_decoder *d, const bridge_yaml_node *node, const char *what,
                           bridge_condition **ret_condition)
{
        char why[BRIDGE_CONDITION_WHY_BYTES] = "";
        size_t offset = 0;
        bridge_condition *condition;
        int r = d->is_inbound ? bridge_condition_parse_inbound(node->text, &offset, why, &condition)
                              : bridge_condition_parse(node->text, &offset, why, &condition);

        if (r == CEL_EINVAL)
                bridge_report_within(d->report, node, offset, "%s: %s", what, why);
        else if (r < 0)
                d->out_of_memory = true;
        if (r < 0)
                return;
        bridge_find_condition_pitfalls(d, node, condition);
        *ret_condition = bridge_own(d, condition, free_condition);
}

static void warn_if_secret_ends_in_space(bridge_decoder *d, const bridge_yaml_node *node, const char *text,
                                         size_t n)
{
        cel_auto_free char *reference = strndup(text, n);
        char why[BRIDGE_SECRET_WHY_BYTES];
        bridge_secret secret;

        d->out_of_memory |= !reference;
        if (!reference || bridge_secret_read(reference, &secret, why) < 0)
                return;
        if (strchr(" \t", secret.bytes[secret.n - 1]))
                bridge_warn_unless_intended(
                        d, node,
                        "the secret in %.200s ends in a space or a tab, which counts as part of the secret; remove that character",
                        reference);
        bridge_secret_wipe(&secret);
}

void bridge_find_secret_pitfalls(bridge_decoder *d, const bridge_yaml_node *node)
{
        if (d->without_secrets)
                return;
        warn_if_secret_ends_in_space(d, node, node->text, strlen(node->text));
        for (const char *open = node->text; (open = strchr(open, '{')); open++)
                warn_if_secret_ends_in_space(d, node, open + 1, strcspn(open + 1, "{|}"));
}

bool bridge_check_secret(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node)
{
        char why[BRIDGE_SECRET_WHY_BYTES] = "";
        bridge_secret secret;

        if (d->without_secrets)
                return true;
        if (bridge_secret_read(node->text, &secret, why) < 0) {
                bridge_report_node(d->report, node, "the secret in \"%s\" %s", field->key, why);
                return false;
        }
        bool is_good = !bridge_has_control(secret.bytes, secret.n);
        bridge_secret_wipe(&secret);
        if (is_good)
                bridge_find_secret_pitfalls(d, node);
        else
                bridge_report_node(
                        d->report, node,
                        "the secret in \"%s\" has a control character, which is not allowed in an HTTP "
                        "header: check that it is the right secret",
                        field->key);
        return is_good;
}

void bridge_read_signing_key(bridge_decoder *d, const bridge_yaml_node *node, bridge_signing_key **ret_key)
{
        char why[BRIDGE_SECRET_WHY_BYTES] = "";
        bridge_signing_key *key;
        bridge_secret secret;

        if (!bridge_check_kind(d, "a secret", node, BRIDGE_YAML_TEXT) || d->without_secrets)
                return;
        if (bridge_secret_read(node->text, &secret, why) < 0) {
                bridge_report_node(d->report, node, "a secret %s", why);
                return;
        }
        int r = bridge_signing_key_new(secret.bytes, &key);
        bool has_version = strncmp(secret.bytes, "v1,", 3) == 0; /* some providers display the key with this
                                                                  * prefix */

        bridge_secret_wipe(&secret);
        if (r == CEL_EINVAL)
                bridge_report_node(d->report, node,
                                   "a secret is not a Standard Webhooks key, which is whsec_ followed by "
                                   "%d to %d bytes in base64%s",
                                   BRIDGE_SIGNING_KEY_BYTES_MIN, BRIDGE_SIGNING_KEY_BYTES_MAX,
                                   has_version ? "; remove the \"v1,\" prefix" : "");
        else if (r < 0)
                d->out_of_memory = true;
        else
                *ret_key = bridge_own(d, key, free_key);
}

bool bridge_check_url(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node)
{
        const char *problem = bridge_url_problem(node->text);

        if (problem)
                bridge_report_node(d->report, node, "\"%s\" %s", field->key, problem);
        return !problem;
}

bool bridge_check_origin(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node)
{
        const char *path = node->text + bridge_origin_bytes(node->text);

        if (!bridge_check_url(d, field, node))
                return false;
        if (!*path || strcmp(path, "/") == 0)
                return true;
        bridge_report_node(d->report, node, "\"%s\" has a path; specify only the scheme, host and port",
                           field->key);
        return false;
}

bool bridge_check_basic_username(bridge_decoder *d, const bridge_schema_field *field,
                                 const bridge_yaml_node *node)
{
        if (!strchr(node->text, ':'))
                return true;
        bridge_report_node(d->report, node,
                           "\"%s\" has a colon, which HTTP Basic does not allow in a user name; remove it",
                           field->key);
        return false;
}

bool bridge_check_version(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node)
{
        static const char digits[] = "0123456789";
        size_t major = strspn(node->text, digits), minor = 0;

        if (node->text[major] == '.')
                minor = strspn(node->text + major + 1, digits);
        if (major > 0 && major + minor < 10 && node->text[major] == '.' && minor > 0 &&
            !node->text[major + 1 + minor])
                return true;
        bridge_report_node(d->report, node, "\"%s\" is %s; use major.minor in quotes, such as \"1.0\"",
                           field->key, bridge_quote(node->text).text);
        return false;
}

/* Read `404: nova.exception.InstanceNotFound`. The class may also have no module. */
static bool read_failure(bridge_decoder *d, const bridge_yaml_node *node, bridge_failure_class *failure)
{
        const char *status = node->key->text, *dot;
        int number = atoi(status);

        if (strlen(status) != 3 || number < 300 || number > 599) {
                bridge_report_node(d->report, node->key, "%s is not an error status; use 300 to 599",
                                   bridge_quote(status).text);
                return false;
        }
        if (!bridge_check_kind(d, "an exception class in \"failures\"", node, BRIDGE_YAML_TEXT))
                return false;
        dot = strrchr(node->text, '.');
        if (!*node->text || strlen(node->text) > 127 || dot == node->text || (dot && !dot[1])) {
                bridge_report_node(d->report, node,
                                   "%s is not a class name; use a Python exception "
                                   "class such as nova.exception.InstanceNotFound",
                                   bridge_quote(node->text).text);
                return false;
        }
        *failure = (bridge_failure_class){.status = number};
        bridge_put_text(d, &failure->class_name, dot ? dot + 1 : node->text);
        bridge_put_text(d, &failure->module, node->text);
        if (failure->module)
                failure->module[dot ? dot - node->text : 0] = '\0';
        return true;
}

void bridge_read_failure_classes(bridge_decoder *d, const bridge_schema_field *field,
                                 const bridge_yaml_node *node, void *target)
{
        bridge_failure_classes *classes = target;

        if (!bridge_check_map(d, field, node))
                return;
        classes->all = bridge_new(d, node->children_n, sizeof(*classes->all));
        for (const bridge_yaml_node *child = node->first; child && classes->all; child = child->next)
                classes->n += read_failure(d, child, &classes->all[classes->n]);
}
