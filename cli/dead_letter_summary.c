/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/dead_letter_summary.h"

#include "bridge/text/json.h"
#include "cli/dead_letter_flags.h"

#include <celadon/celadon.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
        GROUPS_MAX = 100000, /* rows of a summary; dead letters beyond that share one row */
        ERRORS_SHOWN_MAX = 20,
};

/* --- Counting --------------------------------------------------------------------------------- */

static json_int_t number_of(const json_t *object, const char *key)
{
        return json_integer_value(json_object_get(object, key));
}

static json_t *find_group(cli_summary *summary, const bridge_letter *l)
{
        char key[400];

        snprintf(key, sizeof(key), "%.255s\n%.64s\n%" PRId64, l->route, l->reason, l->status);
        json_t *group = json_object_get(summary->groups, key);
        bool is_rest = !group && json_object_size(summary->groups) >= GROUPS_MAX;
        if (is_rest)
                group = json_object_get(summary->groups, "");
        if (group)
                return group;
        group = json_pack("{s:o, s:o, s:I, s:i, s:i, s:i}", "route",
                          bridge_json_text(is_rest ? "*" : l->route), "reason",
                          bridge_json_text(is_rest ? "*" : l->reason), "status",
                          (json_int_t)(is_rest ? 0 : l->status), "count", 0, "oldest", 0, "newest", 0);
        return json_object_set_new_nocheck(summary->groups, is_rest ? "" : key, group) < 0 ? NULL : group;
}

/* A subrow is a member of its row, so that the counts of all JSON lines add up to the selection. Returns NULL if out of memory. */
static json_t *find_subrow(json_t *group, const char *detail)
{
        if (!json_object_get(group, "details"))
                json_object_set_new(group, "details", json_object());
        json_t *details = json_object_get(group, "details");

        if (!json_object_get(details, detail))
                json_object_set_new(details, detail,
                                    json_pack("{s:i, s:i, s:i}", "count", 0, "oldest", 0, "newest", 0));
        return json_object_get(details, detail);
}

static int count_in_row(json_t *row, int64_t ms)
{
        int64_t oldest_ms = number_of(row, "oldest");

        if (!row)
                return CEL_ENOMEM;
        json_integer_set(json_object_get(row, "count"), number_of(row, "count") + 1);
        if (ms > 0 && (oldest_ms == 0 || ms < oldest_ms))
                json_integer_set(json_object_get(row, "oldest"), ms);
        if (ms > number_of(row, "newest"))
                json_integer_set(json_object_get(row, "newest"), ms);
        return 0;
}

int cli_summary_add(cli_summary *summary, const bridge_letter *letter)
{
        if (!summary->groups)
                summary->groups = json_object();
        json_t *group = find_group(summary, letter);
        const char *detail = cli_letter_detail(letter);
        int r = count_in_row(group, letter->dead_ms);

        if (r >= 0 && detail)
                r = count_in_row(find_subrow(group, detail), letter->dead_ms);
        if (r >= 0 && *letter->error)
                r = bridge_error_groups_add(&summary->errors, group, letter->type ? letter->type : "",
                                            letter->error, letter->dead_ms);
        return r;
}

void cli_summary_fini(cli_summary *summary)
{
        bridge_error_groups_fini(&summary->errors);
        json_decref(summary->groups);
}

/* --- Printing --------------------------------------------------------------------------------- */

/* The largest first. */
static int compare_groups(const void *a, const void *b)
{
        const json_t *x = *(json_t *const *)a, *y = *(json_t *const *)b;
        json_int_t more = number_of(y, "count") - number_of(x, "count");

        return more != 0 ? (more > 0) - (more < 0)
                         : strcmp(bridge_json_member(x, "route"), bridge_json_member(y, "route"));
}

static void add_foreign(cli_table *table, const char *text)
{
        char cell[300] = "";
        FILE *out = fmemopen(cell, sizeof(cell) - 1, "w");

        if (out) {
                cli_print_foreign(out, "%s", text);
                fclose(out);
        }
        cli_table_add(table, "%s", *cell ? cell : "-");
}

static const char *const row_times[] = {"oldest", "newest"};

static void format_row_times(json_t *row)
{
        for (size_t i = 0; i < 2; i++) {
                json_int_t ms = number_of(row, row_times[i]);

                json_object_set_new(row, row_times[i], ms > 0 ? bridge_json_time(ms) : json_null());
        }
}

static void add_count_and_times(cli_table *table, const json_t *row)
{
        cli_table_add(table, "%" JSON_INTEGER_FORMAT "%s", number_of(row, "count"),
                      json_is_false(json_object_get(row, "exact")) ? "+" : "");
        for (size_t i = 0; i < 2; i++) {
                const char *text = bridge_json_member(row, row_times[i]);

                cli_table_add(table, "%.16s", *text ? text : "-"); /* to the minute, as --since takes it */
        }
}

/* A worker's dead letters have neither a route nor an HTTP status. */
static bool has_routes(json_t *groups)
{
        const char *key;
        json_t *group;

        json_object_foreach (groups, key, group)
                if (*bridge_json_member(group, "route") || number_of(group, "status") != 0)
                        return true;
        return false;
}

static void print_group(cli_table *table, json_t *group, bool json, bool with_routes)
{
        json_t *details = json_object_get(group, "details"), *subrow;
        const char *detail;

        format_row_times(group);
        json_object_foreach (details, detail, subrow)
                format_row_times(subrow);
        if (json) {
                cli_print_json(stdout, json_incref(group));
                return;
        }
        if (with_routes)
                add_foreign(table, bridge_json_member(group, "route"));
        add_foreign(table, bridge_json_member(group, "reason"));
        if (with_routes)
                cli_table_add(table, "%" JSON_INTEGER_FORMAT, number_of(group, "status"));
        add_count_and_times(table, group);
        json_object_foreach (details, detail, subrow) {
                if (with_routes)
                        cli_table_add(table, "%s", "");
                cli_table_add(table, "  of which %s", detail);
                if (with_routes)
                        cli_table_add(table, "%s", "");
                add_count_and_times(table, subrow);
        }
}

/* Give each row the member "errors", with its share of the most frequent errors. Returns these errors in order, each as a pair with its route,
 * or NULL if out of memory. */
static json_t *choose_errors(bridge_error_groups *errors)
{
        json_auto_t *chosen = json_array();

        bridge_error_groups_sort(errors);
        for (size_t i = 0; i < MIN(errors->n, ERRORS_SHOWN_MAX); i++) {
                const bridge_error_group *group = errors->all[i];
                char text[BRIDGE_ERROR_TEXT_BYTES];

                bridge_error_group_describe(group, text);
                json_t *error = json_pack("{s:o, s:b, s:I, s:b, s:I, s:I}", "error", bridge_json_text(text),
                                          "shortened", group->is_shortened, "count", (json_int_t)group->count,
                                          "exact", group->is_exact, "oldest", (json_int_t)group->oldest_ms,
                                          "newest", (json_int_t)group->newest_ms);
                if (*group->type)
                        json_object_set_new(error, "type", bridge_json_text(group->type));
                if (!json_object_get(group->row, "errors"))
                        json_object_set_new(group->row, "errors", json_array());
                if (json_array_append_new(
                            chosen, json_pack("[o, O]", error, json_object_get(group->row, "route"))) < 0 ||
                    json_array_append(json_object_get(group->row, "errors"), error) < 0)
                        return NULL;
                format_row_times(error);
        }
        return json_incref(chosen);
}

static bool has_several_routes(const json_t *errors)
{
        const json_t *first = json_array_get(json_array_get(errors, 0), 1);

        for (size_t i = 1; i < json_array_size(errors); i++)
                if (!json_equal(json_array_get(json_array_get(errors, i), 1), first))
                        return true;
        return false;
}

static bool has_types(const json_t *errors)
{
        for (size_t i = 0; i < json_array_size(errors); i++)
                if (json_object_get(json_array_get(json_array_get(errors, i), 0), "type"))
                        return true;
        return false;
}

/* The last line counts the other dead letters with an error, of `total`. */
static void print_errors(const json_t *errors, uint64_t total)
{
        cli_table table = {0};
        json_int_t others = (json_int_t)total;
        bool with_routes = has_several_routes(errors), with_types = has_types(errors);

        cli_table_add_heads(&table, with_routes ? ">COUNT OLDEST NEWEST ROUTE" : ">COUNT OLDEST NEWEST");
        cli_table_add_heads(&table, with_types ? "TYPE ERROR" : "ERROR");
        for (size_t i = 0; i < json_array_size(errors); i++) {
                const json_t *pair = json_array_get(errors, i), *error = json_array_get(pair, 0);

                add_count_and_times(&table, error);
                if (with_routes)
                        add_foreign(&table, json_string_value(json_array_get(pair, 1)));
                if (with_types)
                        add_foreign(&table, bridge_json_member(error, "type"));
                cli_table_add(&table, "%s", bridge_json_member(error, "error"));
                others -= number_of(error, "count");
        }
        if (others > 0) {
                json_auto_t *rest = json_pack("{s:I}", "count", others);

                add_count_and_times(&table, rest);
                if (with_routes)
                        cli_table_add(&table, "-");
                if (with_types)
                        cli_table_add(&table, "-");
                cli_table_add(&table, "(other errors)");
        }
        putchar('\n');
        cli_table_print(&table, stdout);
}

int cli_summary_print(cli_summary *summary, bool json)
{
        cel_auto_free json_t **groups = calloc(json_object_size(summary->groups) + 1, sizeof(json_t *));
        json_auto_t *errors = choose_errors(&summary->errors);
        const bool with_routes = has_routes(summary->groups);
        cli_table table = {0};
        size_t n = 0;

        if (!groups || !errors)
                return CEL_ENOMEM;
        for (void *at = json_object_iter(summary->groups); at;
             at = json_object_iter_next(summary->groups, at))
                groups[n++] = json_object_iter_value(at);
        qsort((void *)groups, n, sizeof(json_t *), compare_groups);
        if (!json && n > 0)
                cli_table_add_heads(&table, with_routes ? "ROUTE REASON >STATUS >COUNT OLDEST NEWEST"
                                                        : "REASON >COUNT OLDEST NEWEST");
        for (size_t i = 0; i < n; i++)
                print_group(&table, groups[i], json, with_routes);
        if (!json && n > 0)
                cli_table_print(&table, stdout);
        if (!json && summary->errors.total > 0)
                print_errors(errors, summary->errors.total);
        return 0;
}
