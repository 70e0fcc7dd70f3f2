/* SPDX-License-Identifier: Apache-2.0
 *
 * Defaults for flags: from the environment, the user's configuration file and the machine's, in this order. */
#include "cli/cli.h"

#include "bridge/yaml/schema.h"

#include <celadon/celadon.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
        FILE_BYTES_MAX = 64 * 1024,
        SETTINGS_MAX = 32,
        PATH_BYTES = 4096,
};

/* The files stay in memory until the program ends, for flags that refer to them. */
typedef struct settings_file {
        char path[PATH_BYTES];
        bool is_private; /* it has this user's defaults; else the machine's, which may be for some users only */
        bridge_yaml_node *root; /* owned; NULL: there is no such file, or nothing in it */
} settings_file;

static settings_file files[2] = {{.is_private = true}};
static bool are_loaded;

/* --- What there may be ------------------------------------------------------------------------ */

/* Add the names of all flags that may have a default there, each once. */
static size_t find_names(const cli_verb *verb, const char *names[SETTINGS_MAX], size_t n)
{
        for (const cli_value *flag = verb->flags; flag && flag->name; flag++) {
                size_t i = 0;

                while (i < n && strcmp(names[i], flag->name) != 0)
                        i++;
                if (flag->setting && i == n && n < SETTINGS_MAX)
                        names[n++] = flag->name;
        }
        for (const cli_verb *const *v = verb->verbs; v && *v; v++)
                n = find_names(*v, names, n);
        return n;
}

static void check_names(bridge_report *report, const bridge_yaml_node *root)
{
        const char *names[SETTINGS_MAX];
        size_t n = find_names(&cli_root, names, 0);

        if (root->kind != BRIDGE_YAML_MAP) {
                bridge_report_node(report, root,
                                   "the file contains %s; it must be a mapping, such as \"url: rabbit://…\"",
                                   bridge_yaml_kind_name(root->kind));
                return;
        }
        for (const bridge_yaml_node *node = root->first; node; node = node->next) {
                const char *meant = bridge_suggest(node->key->text, names, n);

                if (meant && strcmp(meant, node->key->text) == 0) {
                        if (node->kind != BRIDGE_YAML_TEXT)
                                bridge_report_node(report, node, "\"%s\" is %s; it must be a string", meant,
                                                   bridge_yaml_kind_name(node->kind));
                } else {
                        bridge_report_node(report, node->key, "unknown setting %s%s%s%s",
                                           bridge_quote(node->key->text).text,
                                           meant ? "; did you mean \"" : "", meant ? meant : "",
                                           meant ? "\"?" : "");
                }
        }
}

/* --- Files ------------------------------------------------------------------------------------ */

static bridge_report report_of(const settings_file *file)
{
        return (bridge_report){.name = file->path, .on_error = cli_print_config_error, .errors_max = 10};
}

/* Is there nothing but comments? */
static bool is_silent(const char *text)
{
        text += strspn(text, " \t\r\n");
        while (*text == '#') {
                text += strcspn(text, "\n");
                text += strspn(text, " \t\r\n");
        }
        return !*text;
}

/* Returns false after it has said what is wrong. One that is not there is fine, and so is the machine's if it is not for us. */
static bool load_file(const cli_verb *verb, settings_file *file)
{
        cel_auto_free char *text = NULL;
        bridge_report report = report_of(file);
        size_t n;

        if (!*file->path || access(file->path, file->is_private ? F_OK : R_OK) < 0)
                return true;
        if (!cli_read_file(verb, file->path, FILE_BYTES_MAX, &text, &n)) {
                cli_say(verb,
                        "cannot read the file with the default values of flags; make it readable, or remove it");
                return false;
        }
        if (is_silent(text))
                return true;
        int r = bridge_yaml_parse(text, n, &report, &file->root);
        if (r >= 0)
                check_names(&report, file->root);
        return r >= 0 && report.errors_n == 0;
}

static bool load_files(const cli_verb *verb)
{
        const char *folder = getenv("XDG_CONFIG_HOME"), *home = getenv("HOME");

        if (are_loaded)
                return true;
        are_loaded = true;
        if (folder && *folder)
                snprintf(files[0].path, PATH_BYTES, "%s/celadon/config.yaml", folder);
        else if (home && *home)
                snprintf(files[0].path, PATH_BYTES, "%s/.config/celadon/config.yaml", home);
        snprintf(files[1].path, PATH_BYTES, "/etc/celadon/config.yaml");
        return load_file(verb, &files[0]) && load_file(verb, &files[1]);
}

/* --- One setting ------------------------------------------------------------------------------ */

int cli_read_setting(const cli_verb *verb, const cli_value *flag, void *job)
{
        const char *text = strcmp(flag->name, "url") == 0 ? getenv("CELADON_URL") : NULL;

        if (text && *text) {
                const char *takes = cli_read_value(flag, text, job);

                return takes ? cli_refuse(verb, "CELADON_URL is %s, expected %s",
                                          bridge_quote_secret(text).text, takes)
                             : 0;
        }
        if (!load_files(verb))
                return CLI_CONFIG;
        for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
                const bridge_yaml_node *node = bridge_yaml_get(files[i].root, flag->name);
                bridge_report report = report_of(&files[i]);
                const char *takes = node ? cli_read_value(flag, node->text, job) : NULL;

                if (takes) {
                        bridge_report_node(
                                &report, node, "\"%s\" is %s, expected %s", flag->name,
                                (cli_may_be_secret(flag) ? bridge_quote_secret : bridge_quote)(node->text)
                                        .text,
                                takes);
                        return CLI_CONFIG;
                }
                if (node)
                        return 0;
        }
        return -1;
}

void cli_look_at_settings(bridge_findings *findings)
{
        load_files(&cli_doctor);
        for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
                const bridge_yaml_node *url = bridge_yaml_get(files[i].root, "url");
                struct stat status;

                if (stat(files[i].path, &status) < 0)
                        continue;
                if (access(files[i].path, R_OK) < 0)
                        bridge_find(
                                findings, BRIDGE_UNSEEN,
                                "%s: no permission to read this file, so its defaults for flags are not used",
                                files[i].path);
                if (!files[i].root)
                        continue;
                if (url && strchr(url->text, '@') && (status.st_mode & S_IROTH))
                        bridge_find(
                                findings, BRIDGE_RISK,
                                "%s: the file contains a password and is world-readable; run chmod o-r on it",
                                files[i].path);
                else
                        bridge_find(findings, BRIDGE_FINE, "the defaults for flags are read from %s",
                                    files[i].path);
        }
}
