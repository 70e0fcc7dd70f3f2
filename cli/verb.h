/* SPDX-License-Identifier: Apache-2.0
 *
 * A verb is a table. All that is known of its command line stands there once: how it is read, what --help says, what shells
 * complete and what the manual tells come from it.
 *
 *     static const cli_value flags[] = {
 *             {CLI_FLAG_URL(job, url)},
 *             {"count", 'n', "N", CLI_NUMBER(job, count, 1, LONG_MAX), .help = "end after this many"},
 *             {0},
 *     }; */
#ifndef CELADON_CLI_VERB_H
#define CELADON_CLI_VERB_H

#include <jansson.h>
#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

/* Exit statuses, the same for all verbs. Those from 64 on are from <sysexits.h>. */
enum {
        CLI_REMOTE = 1,
        CLI_TIMEOUT = 2,
        CLI_TRANSPORT = 3,
        CLI_USAGE = 64,
        CLI_OUTPUT = 74,
        CLI_CONFIG = 78,
        CLI_INTERRUPTED = 130,
};

/* The kind of a value, and the type of the job's member that it goes to. */
typedef enum cli_kind {
        CLI_KIND_SWITCH, /* bool; there is no value */
        CLI_KIND_TEXT,   /* const char * */
        CLI_KIND_LIST,   /* cli_list; may come several times */
        CLI_KIND_NUMBER, /* long */
        CLI_KIND_TIME,   /* int64_t, in ms */
        CLI_KIND_FILE,   /* const char *, a path */
        CLI_KIND_URL,    /* const char *, of a bus */
        CLI_KIND_JSON,   /* json_t *, owned */
        CLI_KIND_OWN,    /* what `read` makes of it */
} cli_kind;

/* Values of a flag that may come several times: NULL-terminated, since the list was zero. */
enum { CLI_LIST_MAX = 16 };
typedef struct cli_list {
        const char *texts[CLI_LIST_MAX + 1];
        unsigned n;
} cli_list;

/* A flag, or an argument: one of those without dashes. */
typedef struct cli_value {
        const char *name;  /* of a flag, without dashes; of an argument, in capitals */
        char letter;       /* of a flag, the short one, which means the same for all verbs; 0: none */
        const char *takes; /* what stands for a flag's value in texts */
        cli_kind kind;
        size_t offset; /* of the job's member */
        const char *help;
        const char *fallback;                   /* read when nobody says anything else; NULL: none */
        long min, max;                          /* of a number */
        const char *const *choices;             /* of a text or list: all there are; ends with NULL */
        const char *(*choice)(unsigned number); /* the same as a function; NULL: after the last */
        /* Of CLI_KIND_OWN. Returns NULL, or what it takes instead. */
        const char *(*read)(const char *text, void *member);
        bool required;
        bool once;    /* a second, different value is refused instead of replacing the first */
        bool setting; /* the configuration file may have a default for it */
} cli_value;

/* The job's member that a value goes to, by its kind. Does not compile unless the member has the right type. */
#define CLI_MEMBER(type, member, wanted) \
        .offset = offsetof(type, member) + 0 * sizeof(_Generic(((type *)0)->member, wanted : 1))
#define CLI_SWITCH(type, member) .kind = CLI_KIND_SWITCH, CLI_MEMBER(type, member, bool)
#define CLI_TEXT(type, member)   .kind = CLI_KIND_TEXT, CLI_MEMBER(type, member, const char *)
#define CLI_LIST(type, member)   .kind = CLI_KIND_LIST, CLI_MEMBER(type, member, cli_list)
#define CLI_TIME(type, member)   .kind = CLI_KIND_TIME, CLI_MEMBER(type, member, int64_t)
#define CLI_FILE(type, member)   .kind = CLI_KIND_FILE, CLI_MEMBER(type, member, const char *)
#define CLI_URL(type, member)    .kind = CLI_KIND_URL, CLI_MEMBER(type, member, const char *)
#define CLI_JSON(type, member)   .kind = CLI_KIND_JSON, CLI_MEMBER(type, member, json_t *)
#define CLI_NUMBER(type, member, least, most) \
        .kind = CLI_KIND_NUMBER, .min = (least), .max = (most), CLI_MEMBER(type, member, long)
#define CLI_OWN(type, member, reader) .kind = CLI_KIND_OWN, .read = (reader), .offset = offsetof(type, member)

/* Flags that several verbs have, and that mean the same everywhere. */
#define CLI_FLAG_URL(type, member)                                                             \
        "url", 'u', "URL", CLI_URL(type, member),                                              \
                .setting = true, .fallback = "bus://",                                         \
                .help = "the broker's URL, such as rabbit://user:password@host:5672/vhost or " \
                        "bus:///path/to/file.db; CELADON_URL also sets it"
#define CLI_FLAG_EXCHANGE(type, member)                  \
        "exchange", 'x', "NAME", CLI_TEXT(type, member), \
                .setting = true, .help = "oslo.messaging's control_exchange, such as nova"
#define CLI_FLAG_TOPIC(type, member) "topic", 't', "TOPIC", CLI_TEXT(type, member)
#define CLI_FLAG_TIMEOUT(type, member)                  \
        "timeout", 'T', "TIME", CLI_TIME(type, member), \
                .setting = true, .fallback = "60s",     \
                .help = "how long to wait: 0.5, 500ms, 2m; a plain number means seconds"
#define CLI_FLAG_COUNT(type, member) \
        "count", 'n', "N", CLI_NUMBER(type, member, 1, LONG_MAX), .help = "stop after this many messages"
#define CLI_FLAG_JSON(type, member) \
        "json", 'j', NULL, CLI_SWITCH(type, member), .help = "print JSON, one object per line"
#define CLI_MANAGEMENT_IS                                                                                         \
        "RabbitMQ's management API, http://user:password@host:15672, for details that AMQP does not report. The " \
        "default credentials are those of the broker's URL"
#define CLI_FLAG_QUIET(type, member, what) "quiet", 'q', NULL, CLI_SWITCH(type, member), .help = (what)
#define CLI_FLAG_ROUTE(type, member, what) \
        "route", 'r', "NAME", CLI_TEXT(type, member), .once = true, .help = (what)

/* Where JSON may come from, whatever it is for. */
#define CLI_JSON_SOURCES "- reads standard input, FILE or @FILE reads a file"

#define CLI_FLAG_CONTEXT(type, member)                \
        "context", 0, "JSON", CLI_JSON(type, member), \
                .help = "the caller's context, such as {\"user_id\": \"u-1\"}; " CLI_JSON_SOURCES

/* Arguments of the bridge's verbs. */
#define CLI_ARGUMENT_CONFIG(type, member) \
        "CONFIG.yaml", .help = "the bridge's configuration; - is standard input", CLI_FILE(type, member)
#define CLI_ARGUMENT_MESSAGE(type, member)                                                       \
        "MESSAGE.json",                                                                          \
                .help = "a message's body, or a message as `celadon bridge tail --json` prints " \
                        "it; " CLI_JSON_SOURCES,                                                 \
                CLI_FILE(type, member)

/* The reader of a flag for the URL of an HTTP server. */
const char *cli_read_http_url(const char *text, void *member);

/* The meaning of exit statuses for a verb; NULL: it has no such. Success and a wrong command line are there for all. */
#define CLI_USUAL "" /* what it means everywhere */
typedef struct cli_ends {
        const char *success, *remote, *timeout, *transport, *output, *config, *interrupted;
} cli_ends;

typedef struct cli_example {
        const char *what;
        const char *command;
} cli_example;

typedef struct cli_verb cli_verb;
typedef struct cli_group {
        const char *heading;
        const cli_verb *first;
} cli_group;

struct cli_verb {
        const char *name;           /* with those before it, as in "bridge replay" */
        const char *summary;        /* one line, without a full stop */
        const char *about;          /* sentences; an empty line parts paragraphs */
        const cli_value *arguments; /* NULL: none. The tables end with a row of zeros */
        const cli_value *flags;     /* NULL: none; --help is there without it */
        const char *no_json;        /* why there is no --json, and where there is one; NULL: it is a flag */
        cli_ends ends;
        const cli_example *examples;  /* they work, for who has a bus configured and a bridge.yaml */
        const cli_verb *const *verbs; /* what may follow its name; NULL: none */
        const cli_group *groups;      /* headings within `verbs`, up to a row of zeros; NULL: one heading */
        /* Returns what is wrong with all values together, or NULL. May be NULL. */
        const char *(*check)(const void *job);
        /* Returns an exit status; argv[0] is the verb's name. NULL: there are only its own verbs. */
        int (*run)(const cli_verb *verb, int argc, char **argv);
        bool hidden; /* from people */
};

/* All of them, below the program itself. */
extern const cli_verb cli_root;

/* Run `verb`, or one of its own if that is what follows. */
int cli_run_verb(const cli_verb *verb, int argc, char **argv);

/* Find the verb's own verb of that name, without those before; NULL: there is none. */
const cli_verb *cli_find_verb(const cli_verb *verb, const char *name);
const char *cli_short_name(const cli_verb *verb);

/* Does `child` have its own help below `verb`? A hidden verb has none, and a shortcut has its help below its real parent. */
bool cli_is_documented_below(const cli_verb *verb, const cli_verb *child);

/* The one that was probably meant; NULL: none comes close. */
const char *cli_suggest_verb(const cli_verb *verb, const char *name);

/* Read the arguments into `job`, as the verb's table says. Returns -1 to go on; or the exit status, after --help or after it has
 * said what is wrong. What is in `job` then is to be freed all the same. */
int cli_read_arguments(const cli_verb *verb, int argc, char **argv, void *job);

/* Find the verb's flag of that name, or of that letter; NULL: there is none. */
const cli_value *cli_find_flag(const cli_verb *verb, const char *name, size_t name_bytes);
const cli_value *cli_find_letter(const cli_verb *verb, char letter);

/* Read one value into a job. Returns NULL, or what it takes instead, as in `--count is "x", it takes …`: valid until the next
 * call. */
const char *cli_read_value(const cli_value *value, const char *text, void *job);

/* The choice with this number; NULL: after the last, or when there are none. */
const char *cli_choice(const cli_value *value, unsigned number);

/* Get the list for an option that takes NULL for its default. */
const char *const *cli_list_or_null(const cli_list *list);

/* Say what is wrong, in one line that names the verb, and how to get help. Returns CLI_USAGE. */
int cli_refuse(const cli_verb *verb, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Say that `verb` has none of its own that is called so, and which was probably meant; likewise. */
int cli_refuse_verb(const cli_verb *verb, const char *name);

/* All of --help. */
void cli_print_help(FILE *out, const cli_verb *verb);

/* How it may be called: "celadon call [FLAGS] METHOD [ARGS]"; `between` is printed between two ways. */
void cli_print_synopsis(FILE *out, const cli_verb *verb, const char *between);

/* Headings, and rows of two columns below them, as --help or the manual has them. On a terminal, the second column begins at `indent`. */
typedef struct cli_layout {
        void (*heading)(FILE *out, const char *text);
        void (*row)(FILE *out, int indent, const char *left, const char *right);
} cli_layout;

enum { CLI_SENTENCES_BYTES = 1024 };

/* List the verb's own verbs, its arguments and its flags; and its exit statuses. */
void cli_print_words(FILE *out, const cli_verb *verb, const cli_layout *layout);
void cli_print_ends(FILE *out, const cli_verb *verb, const cli_layout *layout);

#endif
