/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/config/config_entry.h"

#include "bridge/text/text.h"

#include <string.h>

static const char *segment_problem(const char *segment)
{
        if (!*segment)
                return "it has an empty segment";
        if (strcmp(segment, ".") == 0 || strcmp(segment, "..") == 0)
                return "it has a \".\" or \"..\" segment";
        if (strchr(segment, '/'))
                return "it has an encoded /";
        if (bridge_has_control(segment, strlen(segment)))
                return "it has a control character";
        return bridge_is_utf8(segment) ? NULL : "it is not UTF-8";
}

const char *bridge_entry_path_cut(char *path, bridge_entry_path *ret_path)
{
        const char *problem = *path == '/' ? NULL : "it does not begin with /";
        char *rest = *path && path[1] ? path + 1 : NULL, *segment;

        ret_path->n = 0;
        while (!problem && (segment = strsep(&rest, "/"))) {
                if (!*segment && !rest && ret_path->n > 0)
                        break; /* the / at the end */
                if (ret_path->n == BRIDGE_SEGMENTS_MAX)
                        return "it has more than 16 segments (fixed limit)";
                problem = bridge_percent_decode(segment)
                                  ? segment_problem(segment)
                                  : "it has %00, or a % that is not followed by two hex digits";
                ret_path->segments[ret_path->n++] = segment;
        }
        return problem;
}

bool bridge_entry_path_fits(const bridge_entry_path *route, const bridge_entry_path *path)
{
        bool fits = route->n == path->n;

        for (size_t i = 0; fits && i < route->n; i++)
                fits = *route->segments[i] == '{' || strcmp(route->segments[i], path->segments[i]) == 0;
        return fits;
}

const char *bridge_entry_path_get(const bridge_entry_path *route, const bridge_entry_path *path,
                                  const char *name)
{
        size_t n = strlen(name);

        for (size_t i = 0; i < route->n; i++) {
                const char *segment = route->segments[i];

                if (*segment == '{' && strncmp(segment + 1, name, n) == 0 &&
                    strcmp(segment + 1 + n, "}") == 0)
                        return path->segments[i];
        }
        return NULL;
}
