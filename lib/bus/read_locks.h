/* SPDX-License-Identifier: Apache-2.0
 *
 * Keeps SQLite's -wal and -shm files alive, even if this process also opens and closes the database by other means. All connections of the
 * process to one database share one read_locks. The functions are thread-safe, and may block. */
#ifndef CEL_BUS_READ_LOCKS_H
#define CEL_BUS_READ_LOCKS_H

typedef struct read_locks read_locks;

/* Register a connection to the database `file`. Call this function after SQLite has opened the file, and before the first statement.
 * Owns:   *ret_locks is a reference, for read_locks_unref().
 * Errors: a positive errno. */
int read_locks_ref(const char *file, read_locks **ret_locks);

/* Set both locks. Call this function after the connection's first transaction, which creates the -shm file.
 * Errors: a positive errno. */
int read_locks_set(read_locks *locks, const char *file);

/* Release the locks with the last reference. Call this function before SQLite closes the connection. */
void read_locks_unref(read_locks *locks);

/* Close the descriptors that are no longer needed. Call this function after SQLite has closed a connection. */
void read_locks_close_unused(void);

#endif
