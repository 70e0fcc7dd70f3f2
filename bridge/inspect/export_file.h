/* SPDX-License-Identifier: Apache-2.0
 *
 * An export file: one dead letter on each line, in the format of sample.h. An operator may edit the file, and then replay or purge its dead
 * letters. */
#ifndef CELADON_BRIDGE_EXPORT_FILE_H
#define CELADON_BRIDGE_EXPORT_FILE_H

#include "bridge/inspect/dead_letters.h"
#include "bridge/inspect/sample.h"

#include <stdio.h>

/* The JSON object for one line.
 * Owns:   *ret_json is yours.
 * Errors: CEL_ENOMEM. */
int bridge_export_write(const bridge_dead *dead, json_t **ret_json);

enum { BRIDGE_FINGERPRINT_BYTES = 17 };

/* The member `fingerprint` of that line, which stays the same when a pass requeues or republishes the dead letter.
 * Errors: CEL_ENOMEM. */
int bridge_export_fingerprint(const bridge_dead *dead, char ret_text[BRIDGE_FINGERPRINT_BYTES]);

/* --- Reading ------------------------------------------------------------------------------------ */

typedef struct bridge_export_reader {
        FILE *file;            /* borrowed; seekable */
        const char *utf16_bom; /* static; NULL: the file is UTF-8 */
        uint64_t line;         /* the number of the last line that was read */
} bridge_export_reader;

typedef struct bridge_export_line {
        bridge_sample sample;
        bridge_letter letter;
} bridge_export_line;

/* Go to the first line. Call this before the first read. */
void bridge_export_rewind(bridge_export_reader *reader);

/* Read the next line that is not blank. Returns 1, or 0 at the end of the file. The task needs a large stack.
 * Owns:   call bridge_export_line_fini() on *ret_line if this returns 1.
 * Errors: CEL_EINVAL: the line is not a dead letter, and the ctx's text says why; CEL_ENOMEM. */
int bridge_export_read(cel_ctx *ctx, bridge_export_reader *reader, bridge_export_line *ret_line);
void bridge_export_line_fini(bridge_export_line *line);

/* --- Finding a file's dead letters in their queues ---------------------------------------------- */

typedef struct bridge_export_list bridge_export_list;

/* List the lines that pass bridge_selects(). The task needs a large stack.
 * Owns:   *ret_list is yours.
 * Errors: as bridge_export_read(); the ctx's text names the line. CEL_ECANCELED. */
int bridge_export_list_read(cel_ctx *ctx, FILE *file, const bridge_config *config,
                            const bridge_selection *selection, bridge_left_out *left_out,
                            bridge_export_list **ret_list);
bridge_export_list *bridge_export_list_free(bridge_export_list *list);

/* Returns 1 if an unmatched line was exported from this dead letter, and marks that line as matched. Otherwise returns 0.
 * Errors: CEL_ENOMEM. */
int bridge_export_list_claim(bridge_export_list *list, const bridge_dead *dead);

/* The number of the first unmatched line after line `after`; 0: there is none. */
uint64_t bridge_export_list_next_unmatched(const bridge_export_list *list, uint64_t after);

#endif
