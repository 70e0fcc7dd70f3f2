/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. The tree is built from libyaml's events rather than with its document loader: the loader
 * keeps the last of two equal keys, and that must be an error here. Building recurses once for each level of
 * the document, which BRIDGE_YAML_DEPTH_MAX bounds; that bound also keeps libyaml away from nested flow
 * collections, on which its time is quadratic.
 *
 * Each key of a mapping is compared with all before it, which BRIDGE_YAML_KEYS_MAX bounds.
 *
 * An alias becomes a copy of its value. All copies count for BRIDGE_YAML_NODES_MAX and BRIDGE_YAML_DEPTH_MAX,
 * so a short file cannot grow into a large tree. */
#include "bridge/yaml/yaml.h"

#include "base/password.h"

#include <celadon/error.h>
#include <stdio.h>
#include <string.h>
#include <yaml.h>

/* A value that an alias can name. */
typedef struct anchor {
        char *name;              /* owned */
        bridge_yaml_node *value; /* owned; a copy, because the tree may drop its own */
        struct anchor *earlier;  /* owned */
} anchor;

typedef struct builder {
        yaml_parser_t parser;
        bridge_report *report;
        const char *text;
        size_t text_bytes;
        size_t nodes_n;
        anchor *anchors; /* owned; the last one first, which counts if several have one name */
        struct {
                unsigned line; /* the last line that was searched for a comment */
                size_t end;    /* the offset behind that line */
                bool is_intended;
        } searched;
} builder;

const char *bridge_yaml_kind_name(bridge_yaml_kind kind)
{
        switch (kind) {
        case BRIDGE_YAML_TEXT:
                return "text";
        case BRIDGE_YAML_LIST:
                return "a list";
        case BRIDGE_YAML_MAP:
                return "a mapping";
        }
        return "";
}

const bridge_yaml_node *bridge_yaml_get(const bridge_yaml_node *map, const char *key)
{
        if (!map || map->kind != BRIDGE_YAML_MAP)
                return NULL;
        for (const bridge_yaml_node *child = map->first; child; child = child->next)
                if (strcmp(child->key->text, key) == 0)
                        return child;
        return NULL;
}

bool bridge_yaml_is_null(const bridge_yaml_node *node)
{
        static const char *const spellings[] = {"", "~", "null", "Null", "NULL"};

        if (node->kind != BRIDGE_YAML_TEXT || !node->is_plain)
                return false;
        for (size_t i = 0; i < sizeof(spellings) / sizeof(spellings[0]); i++)
                if (strcmp(node->text, spellings[i]) == 0)
                        return true;
        return false;
}

bridge_yaml_node *bridge_yaml_node_free(bridge_yaml_node *node)
{
        if (!node)
                return NULL;
        for (bridge_yaml_node *child = node->first, *next; child; child = next) {
                next = child->next;
                bridge_yaml_node_free(child);
        }
        bridge_yaml_node_free(node->key);
        free(node->text);
        free(node);
        return NULL;
}

/* Report at one of libyaml's marks, which count from zero. */
static int refuse_at(builder *b, yaml_mark_t mark, const char *text)
{
        bridge_report_at(b->report, (unsigned)mark.line + 1, (unsigned)mark.column + 1, "%s", text);
        return CEL_EINVAL;
}

/* libyaml's reader tells the offset of a byte it does not like, no mark. */
static int refuse_encoding(builder *b)
{
        const char *fix = strstr(b->parser.problem, "UTF-8") ? "; save the file as UTF-8" : "; remove them";
        unsigned line = 1, column = 1;

        for (size_t i = 0; i < b->parser.problem_offset && i < b->text_bytes; i++) {
                if (b->text[i] == '\n') {
                        line++;
                        column = 1;
                } else if (((unsigned char)b->text[i] & 0xC0) != 0x80) {
                        column++;
                }
        }
        bridge_report_at(b->report, line, column, "not valid YAML: %s%s", b->parser.problem, fix);
        return CEL_EINVAL;
}

static bool is_tab_at(const builder *b, yaml_mark_t mark)
{
        const char *line = b->text, *end = b->text + b->text_bytes;

        for (size_t i = 0; i < mark.line && line; i++) {
                line = memchr(line, '\n', (size_t)(end - line));
                line = line ? line + 1 : NULL;
        }
        return line && mark.column < (size_t)(end - line) && line[mark.column] == '\t';
}

/* Say what to type in place of something that libyaml does not understand, by its own words for that. */
static const char *advice_on(const char *problem)
{
        static const char *const advice[][2] = {
                {"mapping values are",
                 "; in this line and the one above, put a space after each colon, "
                 "indent sibling keys equally, and quote a string that contains \": \""},
                {"expected alphabetic or numeric", "; quote a string that begins with * or &"},
                {"cannot start any token", "; quote a string that begins with @, % or `"},
                {"unknown escape character", "; write \\\\ for a backslash, or use single quotes"},
                {"unexpected end of stream", "; a closing quote is missing"},
                {"expected '-' indicator", "; indent this line like the keys above it"},
                {"expected key",
                 "; indent this line like the keys above it, and put quotes around the whole string"},
                {"sequence entries", "; begin a list on a line of its own"},
                {"comment or line break", "; quote a string that begins with | or >"},
                {"node content",
                 "; a value is missing, or a string with braces, brackets or commas needs quotes"},
                {"expected ':'", "; write \"name: value\", with a space after the colon"},
                {"expected ','",
                 "; a comma or a closing bracket is missing, or a string with braces, brackets or # needs "
                 "quotes"},
                {"expected <document start>", "; write keys as \"name: value\""},
        };

        for (size_t i = 0; i < sizeof(advice) / sizeof(advice[0]); i++)
                if (strstr(problem, advice[i][0]))
                        return advice[i][1];
        return "";
}

static int refuse_syntax(builder *b)
{
        const yaml_parser_t *parser = &b->parser;
        const char *problem = parser->problem ? parser->problem : "unknown problem";
        yaml_mark_t mark = parser->problem_mark;
        char context[128] = "";

        if (parser->error == YAML_MEMORY_ERROR)
                return CEL_ENOMEM;
        if (parser->error == YAML_READER_ERROR)
                return refuse_encoding(b);
        if (parser->context)
                snprintf(context, sizeof(context), ", %s that begins at %zu:%zu", parser->context,
                         parser->context_mark.line + 1, parser->context_mark.column + 1);
        if (is_tab_at(b, mark))
                return refuse_at(b, mark, "not valid YAML: found a tab; indent with spaces");
        bridge_report_at(b->report, (unsigned)mark.line + 1, (unsigned)mark.column + 1,
                         "not valid YAML: %s%s%s", problem, context, advice_on(problem));
        return CEL_EINVAL;
}

static int next_event(builder *b, yaml_event_t *ret_event)
{
        return yaml_parser_parse(&b->parser, ret_event) ? 0 : refuse_syntax(b);
}

static int refuse_tag(builder *b, const yaml_event_t *event)
{
        bool has_tag = event->type == YAML_SCALAR_EVENT           ? event->data.scalar.tag
                       : event->type == YAML_SEQUENCE_START_EVENT ? event->data.sequence_start.tag
                                                                  : event->data.mapping_start.tag;

        return has_tag ? refuse_at(b, event->start_mark, "tags (!name) are not supported; remove the tag")
                       : 0;
}

static int count_node(builder *b, yaml_mark_t mark)
{
        return ++b->nodes_n <= BRIDGE_YAML_NODES_MAX
                       ? 0
                       : refuse_at(b, mark, "the file exceeds the fixed limit of 1000000 values");
}

static int check_depth(builder *b, yaml_mark_t mark, unsigned depth)
{
        return depth < BRIDGE_YAML_DEPTH_MAX
                       ? 0
                       : refuse_at(b, mark, "values are nested more than 16 levels deep (fixed limit)");
}

/* libyaml drops comments, so the text is searched. Nodes come in the order of their lines. */
static bool is_intended(builder *b, unsigned line)
{
        for (; b->searched.line < line; b->searched.line++) {
                size_t left = b->text_bytes - b->searched.end;
                const char *start = b->text + b->searched.end, *newline = memchr(start, '\n', left);
                size_t n = newline ? (size_t)(newline - start) + 1 : left;

                b->searched.is_intended =
                        memmem(start, n, BRIDGE_YAML_INTENDED, strlen(BRIDGE_YAML_INTENDED));
                b->searched.end += n;
        }
        return b->searched.is_intended;
}

static int new_node(builder *b, const yaml_event_t *event, bridge_yaml_kind kind, bridge_yaml_node **ret_node)
{
        bridge_yaml_node *node;
        int r;

        r = refuse_tag(b, event);
        if (r < 0)
                return r;
        r = count_node(b, event->start_mark);
        if (r < 0)
                return r;
        node = calloc(1, sizeof(*node));
        if (!node)
                return CEL_ENOMEM;
        node->kind = kind;
        node->line = (unsigned)event->start_mark.line + 1;
        node->is_intended = is_intended(b, node->line);
        node->column = (unsigned)event->start_mark.column + 1;
        *ret_node = node;
        return 0;
}

/* Copy a value without its key, for a place at this depth. `mark` is where errors are reported. */
static int copy_node(builder *b, yaml_mark_t mark, const bridge_yaml_node *from, unsigned depth,
                     bridge_yaml_node **ret_copy)
{
        cel_auto(bridge_yaml_node) *copy = NULL;
        bridge_yaml_node **tail;
        int r;

        r = from->kind == BRIDGE_YAML_TEXT ? 0 : check_depth(b, mark, depth);
        if (r == 0)
                r = count_node(b, mark);
        if (r < 0)
                return r;
        copy = calloc(1, sizeof(*copy));
        if (!copy)
                return CEL_ENOMEM;
        copy->kind = from->kind;
        copy->is_intended = from->is_intended;
        copy->line = from->line;
        copy->column = from->column;
        copy->is_plain = from->is_plain;
        copy->children_n = from->children_n;
        if (from->text) {
                copy->text = strdup(from->text);
                if (!copy->text)
                        return CEL_ENOMEM;
        }
        tail = &copy->first;
        for (const bridge_yaml_node *child = from->first; child; child = child->next) {
                r = copy_node(b, mark, child, depth + 1, tail);
                if (r == 0 && child->key)
                        r = copy_node(b, mark, child->key, depth + 1, &(*tail)->key);
                if (r < 0)
                        return r;
                tail = &(*tail)->next;
        }
        *ret_copy = CEL_TAKE(copy);
        return 0;
}

/* Let aliases from here on name this value. */
static int add_anchor(builder *b, yaml_mark_t mark, const char *name, const bridge_yaml_node *value)
{
        cel_auto(bridge_yaml_node) *copy = NULL;
        anchor *new;
        int r;

        r = copy_node(b, mark, value, 0, &copy);
        if (r < 0)
                return r;
        new = calloc(1, sizeof(*new));
        if (!new)
                return CEL_ENOMEM;
        new->name = strdup(name);
        new->value = CEL_TAKE(copy);
        new->earlier = b->anchors;
        b->anchors = new;
        return new->name ? 0 : CEL_ENOMEM;
}

static void free_anchors(builder *b)
{
        for (anchor *a = b->anchors, *earlier; a; a = earlier) {
                earlier = a->earlier;
                bridge_yaml_node_free(a->value);
                free(a->name);
                free(a);
        }
}

static int read_alias(builder *b, const yaml_event_t *event, unsigned depth, bridge_yaml_node **ret_node)
{
        const char *name = (const char *)event->data.alias.anchor;

        for (const anchor *a = b->anchors; a; a = a->earlier)
                if (strcmp(a->name, name) == 0)
                        return copy_node(b, event->start_mark, a->value, depth, ret_node);
        bridge_report_at(b->report, (unsigned)event->start_mark.line + 1,
                         (unsigned)event->start_mark.column + 1,
                         "the anchor &%s is not defined before this alias",
                         cel__is_quotable_name(name) ? name : "***");
        return CEL_EINVAL;
}

static int read_text(builder *b, const yaml_event_t *event, bridge_yaml_node **ret_node)
{
        const char *text = (const char *)event->data.scalar.value;
        cel_auto(bridge_yaml_node) *node = NULL;
        int r;

        r = new_node(b, event, BRIDGE_YAML_TEXT, &node);
        if (r < 0)
                return r;
        if (strlen(text) != event->data.scalar.length) /* "\0" */
                return refuse_at(b, event->start_mark,
                                 "a string must not contain a NUL character; remove it");
        node->is_plain = event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE;
        node->text = strdup(text);
        if (!node->text)
                return CEL_ENOMEM;
        *ret_node = CEL_TAKE(node);
        return 0;
}

static int read_node(builder *b, const yaml_event_t *event, unsigned depth, bridge_yaml_node **ret_node);

/* Read one child of `parent`, which `event` begins: in a map its key, and then its value. */
static int read_child(builder *b, const yaml_event_t *event, const bridge_yaml_node *parent, unsigned depth,
                      bridge_yaml_node **ret_child)
{
        __attribute__((cleanup(yaml_event_delete))) yaml_event_t value = {0};
        cel_auto(bridge_yaml_node) *key = NULL;
        int r;

        if (parent->kind == BRIDGE_YAML_LIST)
                return read_node(b, event, depth, ret_child);

        if (event->type != YAML_SCALAR_EVENT)
                return refuse_at(b, event->start_mark,
                                 "a key must be text; put a value with braces in quotes");
        r = read_node(b, event, depth, &key);
        if (r < 0)
                return r;
        r = next_event(b, &value);
        if (r < 0)
                return r;
        r = read_node(b, &value, depth, ret_child);
        if (r < 0)
                return r;
        (*ret_child)->key = CEL_TAKE(key);
        return 0;
}

/* Is the child's key already there? Reports it if so. */
static bool is_duplicate(builder *b, const bridge_yaml_node *parent, const bridge_yaml_node *child)
{
        const bridge_yaml_node *earlier = child->key ? bridge_yaml_get(parent, child->key->text) : NULL;

        if (earlier)
                bridge_report_node(b->report, child->key, "duplicate key %s, first defined at %u:%u",
                                   bridge_quote(child->key->text).text, earlier->key->line,
                                   earlier->key->column);
        return earlier;
}

static int read_children(builder *b, bridge_yaml_node *parent, yaml_event_type_t end, unsigned depth)
{
        bridge_yaml_node **tail = &parent->first;
        int r;

        for (;;) {
                __attribute__((cleanup(yaml_event_delete))) yaml_event_t event = {0};
                cel_auto(bridge_yaml_node) *child = NULL;

                r = next_event(b, &event);
                if (r < 0)
                        return r;
                if (event.type == end)
                        return 0;
                if (parent->kind == BRIDGE_YAML_MAP && parent->children_n == BRIDGE_YAML_KEYS_MAX)
                        return refuse_at(b, event.start_mark,
                                         "this mapping has more than 1024 keys (fixed limit)");
                r = read_child(b, &event, parent, depth, &child);
                if (r < 0)
                        return r;
                if (is_duplicate(b, parent, child))
                        continue;
                parent->children_n++;
                *tail = CEL_TAKE(child);
                tail = &(*tail)->next;
        }
}

/* Move what `map` does not have yet out of `from`. */
static int take_missing(builder *b, bridge_yaml_node *map, bridge_yaml_node *from)
{
        bridge_yaml_node **tail = &map->first;

        if (from->kind != BRIDGE_YAML_MAP) {
                bridge_report_node(b->report, from,
                                   "\"<<\" needs a mapping or a list of mappings, such as *name");
                return CEL_EINVAL;
        }
        while (*tail)
                tail = &(*tail)->next;
        while (from->first) {
                cel_auto(bridge_yaml_node) *child = from->first;

                from->first = child->next;
                child->next = NULL;
                if (bridge_yaml_get(map, child->key->text))
                        continue;
                map->children_n++;
                *tail = CEL_TAKE(child);
                tail = &(*tail)->next;
        }
        return 0;
}

/* YAML's merge key: `<<: *name` stands for the keys of that mapping which this one has not. Of several mappings in a list, the
 * first one that has a key counts. */
static int merge(builder *b, bridge_yaml_node *map)
{
        bridge_yaml_node **at = &map->first;
        int r = 0;

        while (*at && !((*at)->key->is_plain && strcmp((*at)->key->text, "<<") == 0))
                at = &(*at)->next;
        if (!*at)
                return 0;
        cel_auto(bridge_yaml_node) *merged = *at;
        *at = merged->next;
        merged->next = NULL;
        map->children_n--;
        if (merged->kind != BRIDGE_YAML_LIST)
                return take_missing(b, map, merged);
        for (bridge_yaml_node *from = merged->first; from && r == 0; from = from->next)
                r = take_missing(b, map, from);
        return r;
}

/* Read a list or a map. */
static int read_collection(builder *b, const yaml_event_t *event, unsigned depth, bridge_yaml_node **ret_node)
{
        bool is_map = event->type == YAML_MAPPING_START_EVENT;
        cel_auto(bridge_yaml_node) *node = NULL;
        int r;

        r = check_depth(b, event->start_mark, depth);
        if (r < 0)
                return r;
        r = new_node(b, event, is_map ? BRIDGE_YAML_MAP : BRIDGE_YAML_LIST, &node);
        if (r < 0)
                return r;
        r = read_children(b, node, is_map ? YAML_MAPPING_END_EVENT : YAML_SEQUENCE_END_EVENT, depth + 1);
        if (r == 0 && is_map)
                r = merge(b, node);
        if (r < 0)
                return r;
        *ret_node = CEL_TAKE(node);
        return 0;
}

static int read_node(builder *b, const yaml_event_t *event, unsigned depth, bridge_yaml_node **ret_node)
{
        cel_auto(bridge_yaml_node) *node = NULL;
        const yaml_char_t *name;
        int r;

        if (event->type == YAML_ALIAS_EVENT)
                return read_alias(b, event, depth, ret_node);
        if (event->type == YAML_SCALAR_EVENT) {
                name = event->data.scalar.anchor;
                r = read_text(b, event, &node);
        } else {
                name = event->type == YAML_MAPPING_START_EVENT ? event->data.mapping_start.anchor
                                                               : event->data.sequence_start.anchor;
                r = read_collection(b, event, depth, &node);
        }
        if (r == 0 && name)
                r = add_anchor(b, event->start_mark, (const char *)name, node);
        if (r < 0)
                return r;
        *ret_node = CEL_TAKE(node);
        return 0;
}

/* Read the next event, which must be of this type. */
static int expect_event(builder *b, yaml_event_type_t type, const char *otherwise)
{
        __attribute__((cleanup(yaml_event_delete))) yaml_event_t event = {0};
        int r;

        r = next_event(b, &event);
        if (r < 0)
                return r;
        return event.type == type ? 0 : refuse_at(b, event.start_mark, otherwise);
}

static int read_document(builder *b, bridge_yaml_node **ret_root)
{
        static const char second[] = "a second YAML document begins here; only one is allowed";
        __attribute__((cleanup(yaml_event_delete))) yaml_event_t event = {0};
        cel_auto(bridge_yaml_node) *root = NULL;
        int r;

        r = expect_event(b, YAML_STREAM_START_EVENT, "");
        if (r >= 0)
                r = expect_event(b, YAML_DOCUMENT_START_EVENT,
                                 "the configuration file is empty; add a transport and routes");
        if (r >= 0)
                r = next_event(b, &event);
        if (r >= 0)
                r = read_node(b, &event, 0, &root);
        if (r >= 0)
                r = expect_event(b, YAML_DOCUMENT_END_EVENT, second);
        if (r >= 0)
                r = expect_event(b, YAML_STREAM_END_EVENT, second);
        if (r >= 0)
                *ret_root = CEL_TAKE(root);
        return r;
}

int bridge_yaml_parse(const char *text, size_t text_bytes, bridge_report *report, bridge_yaml_node **ret_root)
{
        builder b = {.report = report, .text = text_bytes > 0 ? text : "", .text_bytes = text_bytes};
        int r;

        if (text_bytes >= 3 &&
            memcmp(text, "\xEF\xBB\xBF", 3) == 0) { /* a byte order mark, which is no character */
                b.text += 3;
                b.text_bytes -= 3;
        }
        if (!yaml_parser_initialize(&b.parser))
                return CEL_ENOMEM;
        yaml_parser_set_encoding(&b.parser, YAML_UTF8_ENCODING);
        yaml_parser_set_input_string(&b.parser, (const unsigned char *)b.text, b.text_bytes);
        r = read_document(&b, ret_root);
        free_anchors(&b);
        yaml_parser_delete(&b.parser);
        return r;
}
