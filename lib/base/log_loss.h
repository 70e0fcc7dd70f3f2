/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CEL_BASE_LOG_LOSS_H
#define CEL_BASE_LOG_LOSS_H

/* How many lines cel_log() could not write to standard error, since the process started. Callable from any thread. */
unsigned long cel__log_lines_lost(void);

#endif
