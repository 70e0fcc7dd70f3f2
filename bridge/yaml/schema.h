/* SPDX-License-Identifier: Apache-2.0
 *
 * From YAML to structs by table. A section is a mapping with known keys; each key is one row, which says who
 * reads its value, where that goes, and what it may be:
 *
 *     static const bridge_schema_field to_fields[] = {
 *             {BRIDGE_KEY("timeout", bridge_read_duration, int64_t, bridge_target_config, timeout_ms), .max = 9},
 *             ...
 *     };
 *     static const bridge_schema_section to_section = BRIDGE_SECTION("in \"to\"", to_fields);
 *
 * Readers report what is wrong and leave their target as it was, which is its default. So they return
 * nothing: when all is read, the decoder knows whether there were errors. */
#ifndef CELADON_BRIDGE_SCHEMA_H
#define CELADON_BRIDGE_SCHEMA_H

#include "bridge/yaml/values.h"
#include "bridge/yaml/yaml.h"

#include <stdint.h>

/* The memory of a part of the configuration. It is freed as a whole, and no member alone. */
typedef struct bridge_memory {
        struct bridge_block *blocks; /* owned */
        unsigned refs;               /* of one that bridge_memory_new() has made */
} bridge_memory;

/* Keys that do not exist but that users try, and what to write instead. */
typedef struct bridge_guess {
        const char *keys; /* separated by spaces; NULL ends a list of guesses */
        const char *advice;
} bridge_guess;

typedef struct bridge_decoder {
        bridge_report *report;       /* borrowed */
        bridge_memory *memory;       /* borrowed; of the part that is being read */
        bool out_of_memory;          /* set once, at the first failed allocation */
        const bridge_guess *guesses; /* borrowed; NULL: none */
        struct bridge_config *
                config; /* borrowed; gets the warnings, and has the sections that are read before the routes */
        bool is_inbound;      /* an inbound route is being read */
        bool without_secrets; /* secrets and files need not be readable */
} bridge_decoder;

typedef struct bridge_schema_field bridge_schema_field;

typedef struct bridge_schema_section {
        const char *where; /* as in: unknown key "x" <where> */
        const bridge_schema_field *fields;
        size_t fields_n;
} bridge_schema_section;

/* Reads `node` into `target`, whose type is the reader's business. `node` is never null in YAML's sense. */
typedef void (*bridge_read_fn)(bridge_decoder *d, const bridge_schema_field *field,
                               const bridge_yaml_node *node, void *target);

/* Looks at a text, or at one item of a list, which is otherwise fine. Reports and returns false if it is not.
 */
typedef bool (*bridge_check_fn)(bridge_decoder *d, const bridge_schema_field *field,
                                const bridge_yaml_node *node);

/* What bridge_redact() shows of a value. */
typedef enum bridge_shown {
        BRIDGE_SHOWN_IF_PLAIN, /* only a number, a size, a duration, a boolean or one of `words` */
        BRIDGE_SHOWN,
        BRIDGE_SHOWN_ORIGIN, /* a URL's scheme, host and port */
} bridge_shown;

/* Who expands the placeholders of a value. */
typedef enum bridge_expansion {
        BRIDGE_EXPANDED, /* {env:NAME} is expanded before the reader runs; other placeholders cause a warning */
        BRIDGE_EXPANDED_FOR_READER, /* likewise, but the reader handles the other placeholders */
        BRIDGE_EXPANDED_BY_READER,  /* the reader gets the value as it is written */
        BRIDGE_NOT_EXPANDED,        /* every placeholder causes a warning */
} bridge_expansion;

struct bridge_schema_field {
        const char *key;
        bridge_read_fn read;
        size_t offset; /* of the target in the section's struct */
        bool required;
        bool allows_empty;        /* lists: an item may be "" */
        const char *unless;       /* not required beside this key; NULL: always */
        const char *const *words; /* of which one is to be written; ends with NULL */
        int64_t min;              /* numbers; in their target's unit; words: what the first one is */
        int64_t max;              /* likewise; texts: bytes, 0: 255; lists: items */
        size_t items_max;         /* of lists whose `min` and `max` are those of an item */
        bridge_check_fn check;    /* texts and lists; NULL: none */
        const bridge_schema_section *section; /* nested sections only */
        const bridge_schema_section *(*section_of)(
                const bridge_yaml_node *map); /* instead, if the mapping decides */
        bridge_shown shown;
        bridge_expansion expansion;
};

/* The words of a row. */
#define BRIDGE_WORDS(...)              \
        .words = (const char *const[]) \
        {                              \
                __VA_ARGS__, NULL      \
        }

#define BRIDGE_SECTION(where, fields)                               \
        {                                                           \
                where, fields, sizeof(fields) / sizeof((fields)[0]) \
        }

/* The start of a row: a key, its reader, and the member it goes to. Does not compile unless the member has
 * the type that the reader writes. */
#define BRIDGE_KEY(name, reader, member_type, type, member) \
        .key = (name), .read = (reader),                    \
        .offset = offsetof(type, member) + 0 * sizeof(_Generic(((type *)0)->member, member_type : 1))

/* The same for a reader that fills the section's whole struct. */
#define BRIDGE_KEY_WHOLE(name, reader) .key = (name), .read = (reader), .offset = 0

/* Read the mapping `node` into `object`, key by key: unknown keys are reported, with the one that was
 * probably meant or the section inside of this one where they belong, and so are required keys that are
 * missing, unless they are among those probably meant. */
void bridge_read_section(bridge_decoder *d, const bridge_schema_section *section,
                         const bridge_yaml_node *node, void *object);

/* The row for a child of `node`, whose own row is `row`. List items, and keys that the author chooses, share `row`. Returns NULL for an unknown key,
 * or if `row` is NULL. */
const bridge_schema_field *bridge_row_of(const bridge_schema_field *row, const bridge_yaml_node *node,
                                         const bridge_yaml_node *child);

/* The configuration as it is written, as JSON whose values are all strings. A value is *** unless its row lets it be shown. So is every value of an
 * unknown key.
 * Owns:   the result is yours; NULL: out of memory. */
json_t *bridge_redact(const bridge_schema_section *section, const bridge_yaml_node *root);

/* --- Readers, with the type of their target --------------------------------------------------- */

/* The nested section's struct. */
void bridge_read_nested(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                        void *target);

/* char *: at least one byte, no control characters. */
void bridge_read_text(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                      void *target);

/* bool: true or false, or YAML's other words for these. */
void bridge_read_bool(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                      void *target);

/* unsigned: a whole number. */
void bridge_read_count(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                       void *target);

/* int64_t, in ms: see bridge_parse_duration(). */
void bridge_read_duration(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                          void *target);

/* size_t, in bytes: 4096, 64KiB, 16MiB. */
void bridge_read_size(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                      void *target);

/* char **, NULL-terminated: a text, or a list of some, none twice. */
void bridge_read_text_or_list(bridge_decoder *d, const bridge_schema_field *field,
                              const bridge_yaml_node *node, void *target);

/* unsigned, or an enum: the number of one of field->words, from field->min on. */
void bridge_read_word(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                      void *target);

/* bool: is it the second of two? */
void bridge_read_second_word(bridge_decoder *d, const bridge_schema_field *field,
                             const bridge_yaml_node *node, void *target);

/* char *: the word as it stands there, however it was typed. */
void bridge_read_word_text(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                           void *target);

/* bridge_durations: a list of one or more, at most field->items_max. */
void bridge_read_durations(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node,
                           void *target);

/* --- For readers of one's own ------------------------------------------------------------------- */

bool bridge_check_kind(bridge_decoder *d, const char *what, const bridge_yaml_node *node,
                       bridge_yaml_kind kind);
bool bridge_check_text(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node);

/* Read any of YAML's words for true (`yes`) and false (`no`). Returns 1 or 0; -1: neither. */
int bridge_parse_truth(const char *text);

/* A mapping whose keys are up to the user: at most field->max of them. */
bool bridge_check_map(bridge_decoder *d, const bridge_schema_field *field, const bridge_yaml_node *node);

/* Is there memory, and no error since there were so many? */
bool bridge_all_well(const bridge_decoder *d, unsigned errors_before);

/* Has the list or mapping an item, and `items_max` at most? */
bool bridge_check_items(bridge_decoder *d, const char *key, const bridge_yaml_node *node, size_t items_max);

/* Make `n` items of `size` bytes, all zero, in d->memory. NULL, and d->out_of_memory is set: there is none. */
void *bridge_new(bridge_decoder *d, size_t n, size_t size);

/* Have `free_thing` free something together with d->memory. Returns `thing`; NULL, and d->out_of_memory is set, if that cannot be, or there is none. */
void *bridge_own(bridge_decoder *d, void *thing, void (*free_thing)(void *thing));

void bridge_memory_fini(bridge_memory *memory);

/* Memory that several hold, and the first reference to it. NULL: out of memory. The last one frees it: `memory` is a bridge_memory, or NULL. */
bridge_memory *bridge_memory_new(void);
bridge_memory *bridge_memory_ref(bridge_memory *memory);
void bridge_memory_unref(void *memory);

/* Find the word that `node` is, in a list that ends with NULL. Returns its number; -1: it is none, which is reported of `what`. */
int bridge_find_word(bridge_decoder *d, const char *what, const bridge_yaml_node *node,
                     const char *const *words);

/* Have *target be a copy of `text`. */
void bridge_put_text(bridge_decoder *d, char **target, const char *text);

/* Have *target be a list of copies of `n` texts, NULL-terminated. */
void bridge_put_list(bridge_decoder *d, char ***target, const char *const *texts, size_t n);

#endif
