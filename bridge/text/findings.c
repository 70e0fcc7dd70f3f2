/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/text/findings.h"

#include <celadon/log.h>
#include <stdarg.h>
#include <stdio.h>

void bridge_find(bridge_findings *findings, bridge_gravity gravity, const char *format, ...)
{
        char line[BRIDGE_FINDING_BYTES];
        va_list arguments;
        int n = findings->broker ? snprintf(line, sizeof(line), "broker %s: ", findings->broker) : 0;

        va_start(arguments, format);
        vsnprintf(line + n, sizeof(line) - (size_t)n, format, arguments);
        va_end(arguments);
        findings->n[gravity]++;
        if (findings->log_id)
                cel_warn(NULL, findings->log_id, "%s", line);
        else
                findings->on_finding(gravity, line, findings->arg);
}

const char *bridge_gravity_name(bridge_gravity gravity)
{
        static const char *const names[] = {"wrong", "risk", "unseen", "fine"};

        return names[gravity];
}
