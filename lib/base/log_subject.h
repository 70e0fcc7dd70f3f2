/* SPDX-License-Identifier: Apache-2.0
 *
 * A value that accompanies a log line to the sink, so that the Python package need not parse the line. See cel_log_subject(). */
#ifndef CEL_BASE_LOG_SUBJECT_H
#define CEL_BASE_LOG_SUBJECT_H

/* Set this before the call that logs the line, and reset it to NULL afterwards. */
extern _Thread_local const char *cel__log_subject; /* borrowed */

#endif
