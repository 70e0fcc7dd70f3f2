/* SPDX-License-Identifier: Apache-2.0
 *
 * `bus publish --lines` publishes every line as a message. This check recognizes the files for which that is probably a mistake. */
#ifndef CELADON_CLI_LINE_CHECK_H
#define CELADON_CLI_LINE_CHECK_H

#include "cli/cli.h"

/* Print one warning if the `n` bytes of `text` have a blank line, or mix JSON with other lines. */
void cli_check_lines(const cli_verb *verb, const char *text, size_t n);

#endif
