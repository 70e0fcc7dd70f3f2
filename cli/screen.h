/* SPDX-License-Identifier: Apache-2.0
 *
 * Fits a page of text to the terminal of standard output. */
#ifndef CELADON_CLI_SCREEN_H
#define CELADON_CLI_SCREEN_H

#include <stdbool.h>

/* 0 if the output is not a terminal: a program that reads it wants whole lines. */
int cli_screen_columns(void);
int cli_screen_rows(void);

/* The rows that cli_screen_show() needs for `text`. */
int cli_screen_count_rows(const char *text);

/* Print the page, word-wrapped on a terminal. A `live` page replaces the screen's contents, and its last row says if rows are missing. */
void cli_screen_show(const char *page, bool live);

#endif
