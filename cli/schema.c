/* SPDX-License-Identifier: Apache-2.0
 *
 * celadon bridge schema: the JSON Schema of a configuration. Names, ranges and allowed words come from the key tables in bridge/config;
 * descriptions and defaults come from config_keys.def. The man page celadon-bridge.yaml(5) is printed from this schema. */
#include "cli/cli.h"

#include "bridge/config/sections.h"
#include "bridge/text/text.h"

#include <stdlib.h>
#include <string.h>

#define ENV_PATTERN      "\\{env:" /* any scalar may come from the environment */
#define DURATION_PATTERN "^ *([0-9]+(\\.[0-9]+)? *[A-Za-z]+ *)+$|" ENV_PATTERN
#define SIZE_PATTERN     "^[0-9]+ *(([KMGkmg][Ii])?[Bb])?$|" ENV_PATTERN

enum { PATH_BYTES = 256, KIB = 1024 };

/* A row of config_keys.def, which explains the members. */
typedef struct key_doc {
        const char *path, *forms, *fallback, *description;
} key_doc;

static const key_doc key_docs[] = {
#define KEY(path, forms, fallback, description) {path, forms, fallback, description},
#include "cli/config_keys.def"
#undef KEY
};

/* Keys whose reader finds the nested section by itself. */
static const struct {
        const char *path;
        const bridge_schema_section *section;
} sections[] = {
        {"route.to.auth", &bridge_auth_section},
        {"route.answer", &bridge_answer_section},
};

/* The state of one key while its schema is built. */
typedef struct key {
        const char *path;
        const bridge_schema_field *field;
        const bridge_schema_section *section; /* NULL: it has no nested keys */
        json_t *schemas;                      /* owned; one for each form of its value */
        json_t *words;                        /* owned; the words that it accepts */
        bridge_text values;   /* all forms, for people: "a duration from 1ms to 10m, or auto" */
        bool has_strict_form; /* an integer, a boolean or a word, which would reject {env:NAME} */
} key;

static json_t *section_schema(const bridge_schema_section *section, const char *path);

/* --- Forms of a value ------------------------------------------------------------------------- */

/* The forms that the common readers accept. A key with another reader has its forms in config_keys.def. */
static const char *forms_of(const key *k)
{
        static const struct {
                bridge_read_fn read;
                const char *forms;
        } readers[] = {
                {bridge_read_text, "string"},       {bridge_read_text_or_list, "string|list"},
                {bridge_read_bool, "boolean"},      {bridge_read_count, "integer"},
                {bridge_read_duration, "duration"}, {bridge_read_durations, "durations"},
                {bridge_read_size, "size"},
        };

        for (size_t i = 0; i < sizeof(readers) / sizeof(readers[0]); i++)
                if (readers[i].read == k->field->read)
                        return readers[i].forms;
        return k->section ? "keys" : "";
}

/* The bridge reads every scalar as text, so `version: 1.0` and `pool: no` are strings too. */
static json_t *scalar_schema(void)
{
        return json_pack("{s:[s, s, s]}", "type", "string", "number", "boolean");
}

static json_t *duration_schema(void)
{
        return json_pack("{s:s, s:s}", "type", "string", "pattern", DURATION_PATTERN);
}

static void put_size(bridge_text *to, int64_t bytes)
{
        static const char *const units[] = {"", "KiB", "MiB", "GiB"};
        size_t unit = 0;

        for (; unit < 3 && bytes >= KIB && bytes % KIB == 0; unit++)
                bytes /= KIB;
        bridge_text_printf(to, "%lld%s", (long long)bytes, units[unit]);
}

/* Add a form that has limits in the key's table row. Returns false if `form` is not such a form. */
static bool add_number(key *k, const char *form)
{
        json_int_t min = k->field->min, max = k->field->max;
        bool is_list = strcmp(form, "durations") == 0;
        json_t *schema;

        if (strcmp(form, "integer") == 0) {
                schema = json_pack("{s:s, s:I, s:I}", "type", form, "minimum", min, "maximum", max);
                k->has_strict_form = true;
                bridge_text_printf(&k->values, "an integer from %lld to %lld", min, max);
        } else if (strcmp(form, "size") == 0) {
                schema = json_pack("{s:[s, s], s:s, s:I, s:I}", "type", "string", "integer", "pattern",
                                   SIZE_PATTERN, "minimum", min, "maximum", max);
                bridge_text_puts(&k->values, "a size from ");
                put_size(&k->values, min);
                bridge_text_puts(&k->values, " to ");
                put_size(&k->values, max);
        } else if (is_list || strcmp(form, "duration") == 0) {
                schema = is_list ? json_pack("{s:s, s:o, s:i, s:I}", "type", "array", "items",
                                             duration_schema(), "minItems", 1, "maxItems",
                                             (json_int_t)k->field->items_max)
                                 : duration_schema();
                bridge_text_printf(&k->values, "%s from %s to %s",
                                   is_list ? "a list of durations" : "a duration", bridge_duration(min).text,
                                   bridge_duration(max).text);
        } else {
                return false;
        }
        json_array_append_new(k->schemas, schema);
        return true;
}

/* A route with `from.http` has other keys than a route that consumes a queue. */
static json_t *routes_schema(void)
{
        return json_pack("{s:s, s:i, s:{s:{s:[s], s:{s:{s:[s]}}}, s:o, s:o}}", "type", "array", "minItems", 1,
                         "items", "if", "required", "from", "properties", "from", "required", "http", "then",
                         section_schema(&bridge_entry_section, "http_route"), "else",
                         section_schema(&bridge_route_section, "route"));
}

/* An editor reads 1.3 as a number, and YAML 1.1 reads off as false. */
static void add_word(key *k, const char *word)
{
        json_t *number = json_loads(word, JSON_DECODE_ANY, NULL);

        json_array_append_new(k->words, json_string(word));
        if (number || strcmp(word, "off") == 0)
                json_array_append_new(k->words, number ? number : json_false());
        bridge_text_puts(&k->values, word);
        k->has_strict_form = true;
}

static void add_form(key *k, const char *form)
{
        const char *phrase;
        json_t *schema;

        bridge_text_puts(&k->values, k->values.n > 0 ? " | " : "");
        if (strcmp(form, "string") == 0) {
                schema = scalar_schema();
                phrase = "a string";
        } else if (strcmp(form, "boolean") == 0) {
                schema = json_pack("{s:s}", "type", form);
                phrase = "true | false";
                k->has_strict_form = true;
        } else if (strcmp(form, "list") == 0) {
                schema = json_pack("{s:s, s:o, s:i}", "type", "array", "items", scalar_schema(), "minItems",
                                   1);
                phrase = "a list of strings";
        } else if (strcmp(form, "map") == 0) {
                schema = json_pack("{s:s}", "type", "object");
                phrase = "a mapping";
        } else if (strcmp(form, "keys") == 0) {
                schema = section_schema(k->section, k->path);
                phrase = "a mapping with its own keys";
        } else if (strcmp(form, "routes") == 0) {
                schema = routes_schema();
                phrase = "a list of routes";
        } else {
                if (!add_number(k, form))
                        add_word(k, form);
                return;
        }
        json_array_append_new(k->schemas, schema);
        bridge_text_puts(&k->values, phrase);
}

/* --- Keys and sections ------------------------------------------------------------------------ */

static const key_doc *find_doc(const char *path)
{
        static const key_doc none = {0};

        for (size_t i = 0; i < sizeof(key_docs) / sizeof(key_docs[0]); i++)
                if (strcmp(key_docs[i].path, path) == 0)
                        return &key_docs[i];
        return &none;
}

static void describe(json_t *schema, const key *k, const key_doc *doc)
{
        bridge_text text = {.bytes_max = SIZE_MAX / 2};

        bridge_text_puts(&text, doc->description);
        if (k->values.n > 0)
                bridge_text_printf(&text, "\n\nValue: %s.", k->values.bytes);
        if (k->field->required)
                bridge_text_printf(&text, " Required%s%s.", k->field->unless ? " without " : "",
                                   k->field->unless ? k->field->unless : "");
        if (doc->fallback) {
                json_t *json = json_loads(doc->fallback, JSON_DECODE_ANY, NULL);

                bridge_text_printf(&text, " Default: %s.", doc->fallback);
                json_object_set_new(schema, "default", json ? json : json_string(doc->fallback));
        }
        json_object_set_new(schema, "description", json_string(text.bytes));
        bridge_text_fini(&text);
}

static json_t *key_schema(const bridge_schema_field *field, const char *path)
{
        key k = {path, field, field->section, json_array(), json_array(), {.bytes_max = SIZE_MAX / 2}, false};
        const key_doc *doc = find_doc(path);
        char forms[PATH_BYTES], *rest;

        for (size_t i = 0; i < sizeof(sections) / sizeof(sections[0]); i++)
                if (strcmp(sections[i].path, path) == 0)
                        k.section = sections[i].section;
        snprintf(forms, sizeof(forms), "%s", doc->forms ? doc->forms : forms_of(&k));
        for (const char *form = strtok_r(forms, "|", &rest); form; form = strtok_r(NULL, "|", &rest))
                add_form(&k, form);
        for (const char *const *word = field->words; word && *word; word++) {
                bridge_text_puts(&k.values, k.values.n > 0 ? " | " : "");
                add_word(&k, *word);
        }
        if (json_array_size(k.words) > 0)
                json_array_append_new(k.schemas, json_pack("{s:O}", "enum", k.words));
        if (k.has_strict_form)
                json_array_append_new(k.schemas,
                                      json_pack("{s:s, s:s}", "type", "string", "pattern", ENV_PATTERN));
        json_t *schema = json_array_size(k.schemas) == 1 ? json_incref(json_array_get(k.schemas, 0))
                                                         : json_pack("{s:O}", "anyOf", k.schemas);

        if (doc->description)
                describe(schema, &k, doc);
        json_decref(k.schemas);
        json_decref(k.words);
        bridge_text_fini(&k.values);
        return schema;
}

/* `path` is that of the section's own key; "" at the top. */
static json_t *section_schema(const bridge_schema_section *section, const char *path)
{
        json_t *properties = json_object(), *required = json_array(), *either = NULL;

        for (const bridge_schema_field *field = section->fields; field < section->fields + section->fields_n;
             field++) {
                char inner[PATH_BYTES];

                snprintf(inner, sizeof(inner), "%s%s%s", path, *path ? "." : "", field->key);
                json_object_set_new(properties, field->key, key_schema(field, inner));
                if (field->required && !field->unless)
                        json_array_append_new(required, json_string(field->key));
                else if (field->required && !either)
                        either = json_pack("[{s:[{s:[s]}, {s:[s]}]}]", "anyOf", "required", field->key,
                                           "required", field->unless);
        }
        return json_pack("{s:s, s:o, s:b, s:o, s:o*}", "type", "object", "properties", properties,
                         "additionalProperties", false, "required", required, "allOf", either);
}

/* Returns NULL if out of memory. */
static json_t *config_schema(void)
{
        json_t *schema = json_pack("{s:s, s:s}", "$schema", "http://json-schema.org/draft-07/schema#",
                                   "title", "Configuration of celadon bridge " CELADON_VERSION);
        json_t *root = section_schema(&bridge_root_section, "");
        int r = json_object_update(schema, root);

        json_decref(root);
        if (r == 0)
                return schema;
        json_decref(schema);
        return NULL;
}

/* --- The subcommand --------------------------------------------------------------------------- */

typedef struct job {
        bool json, man;
} job;

static const cli_value flags[] = {
        {"man", 0, NULL, CLI_SWITCH(job, man), .help = "print the man page celadon-bridge.yaml(5) instead"},
        {CLI_FLAG_JSON(job, json)},
        {0},
};

static int print_schema(const cli_verb *verb, int argc, char **argv)
{
        job j = {0};
        int status = cli_read_arguments(verb, argc, argv, &j);

        if (status >= 0)
                return status;
        json_t *schema = config_schema();

        if (!schema) {
                cli_say(verb, "out of memory");
                return CLI_OUTPUT;
        }
        if (j.man)
                cli_print_config_page(stdout, schema);
        else
                cli_put_json(stdout, schema, j.json ? JSON_COMPACT : JSON_INDENT(2));
        json_decref(schema);
        return 0;
}

const cli_verb cli_bridge_schema = {
        .name = "bridge schema",
        .summary = "print the JSON Schema of the configuration file",
        .about =
                "Print a JSON Schema (draft 7) with every configuration key, its description and its default. Editors use the schema for "
                "completion and to mark misspelt keys. With the YAML language server, begin CONFIG.yaml with the line "
                "`# yaml-language-server: $schema=celadon-bridge.schema.json`.\n\n"
                "The schema checks each key by itself. `celadon bridge check` also checks how keys combine, and reads the files that they name. "
                "`man 5 celadon-bridge.yaml` lists the same keys.",
        .flags = flags,
        .ends = {.output = CLI_USUAL},
        .examples = (const cli_example[]){{"save the schema for an editor",
                                           "celadon bridge schema > celadon-bridge.schema.json"},
                                          {0}},
        .run = print_schema,
};
