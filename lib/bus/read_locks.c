/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. SQLite holds two read locks for a process that uses a database. Without the SHARED lock in the database, the next process
 * that leaves deletes -wal. Without the "dead man's switch" in -shm, the next process that arrives truncates -shm. The byte ranges are part
 * of the file format: https://sqlite.org/walformat.html
 *
 * Both locks are POSIX locks. A process loses those when it closes any descriptor of the file, as a second copy of SQLite does. So this
 * file repeats both locks as open file description locks. SQLite has no interface to its descriptors, so the locks need extra descriptors.
 *
 * Closing an extra descriptor releases the process's POSIX locks too, and the program may still have its own SQLite connection. So the
 * extra descriptors stay open, unlocked, while the process has any other descriptor of the database. A later connection reuses or closes
 * them. */
#include "bus/read_locks.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum { SHARED_FROM = 0x40000002, SHARED_BYTES = 510, DEAD_MANS_SWITCH = 128 };

struct read_locks {
        read_locks *next; /* owned */
        unsigned refs;
        struct stat identity; /* of the database */
        int database;         /* owned; -1 in a forked child */
        int shm;              /* owned; -1: not open */
        bool is_set;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER; /* guards `all` and its elements */
static read_locks *all;

/* --- Descriptors ------------------------------------------------------------------------------ */

static bool is_same_file(const struct stat *a, const struct stat *b)
{
        return a->st_dev == b->st_dev && a->st_ino == b->st_ino;
}

static void close_descriptor(int *fd)
{
        if (*fd >= 0)
                close(*fd);
        *fd = -1;
}

/* Returns true if the answer is unknown. */
static bool has_other_descriptor(const read_locks *locks)
{
        DIR *descriptors = opendir("/proc/self/fd");
        const struct dirent *entry;
        bool is_found = false;
        struct stat file;

        if (!descriptors)
                return true;
        while (!is_found && (entry = readdir(descriptors)))
                is_found = strtol(entry->d_name, NULL, 10) != locks->database &&
                           fstatat(dirfd(descriptors), entry->d_name, &file, 0) == 0 &&
                           is_same_file(&file, &locks->identity);
        closedir(descriptors);
        return is_found;
}

/* --- Forks ------------------------------------------------------------------------------------ */

static void lock_all(void)
{
        pthread_mutex_lock(&mutex);
}

static void unlock_all(void)
{
        pthread_mutex_unlock(&mutex);
}

/* A child shares the open file descriptions, so an orphaned child would keep its parent's locks. */
static void close_in_child(void)
{
        for (read_locks *locks = all; locks; locks = locks->next) {
                close_descriptor(&locks->database);
                close_descriptor(&locks->shm);
        }
        unlock_all();
}

static void watch_forks(void)
{
        pthread_atfork(lock_all, unlock_all, close_in_child);
}

/* --- Locks ------------------------------------------------------------------------------------ */

static int lock_range(int fd, int command, short type, off_t from, off_t bytes)
{
        struct flock range = {.l_type = type, .l_whence = SEEK_SET, .l_start = from, .l_len = bytes};

        return fcntl(fd, command, &range) < 0 ? errno : 0;
}

static int find_or_open_locked(const char *file, read_locks **ret_locks)
{
        struct stat identity;

        if (stat(file, &identity) < 0)
                return errno;
        for (read_locks *locks = all; locks; locks = locks->next)
                if (locks->database >= 0 && is_same_file(&locks->identity, &identity)) {
                        *ret_locks = locks;
                        return 0;
                }
        read_locks *locks = malloc(sizeof(*locks));
        if (!locks)
                return ENOMEM;
        int database = open(file, O_RDONLY | O_CLOEXEC);
        if (database < 0) {
                int error = errno;

                free(locks);
                return error;
        }
        *locks = (read_locks){.next = all, .identity = identity, .database = database, .shm = -1};
        *ret_locks = all = locks;
        return 0;
}

/* An earlier connection may have left the descriptor of a -shm file that SQLite has since deleted. */
static int open_shm_locked(read_locks *locks, const char *file)
{
        char name[PATH_MAX + sizeof("-shm")];
        struct stat named, opened;

        snprintf(name, sizeof(name), "%s-shm", file);
        if (stat(name, &named) == 0 && locks->shm >= 0 && fstat(locks->shm, &opened) == 0 &&
            is_same_file(&named, &opened))
                return 0;
        close_descriptor(&locks->shm);
        locks->shm = open(name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
        return locks->shm < 0 ? errno : 0;
}

static int set_locked(read_locks *locks, const char *file)
{
        int error = open_shm_locked(locks, file);

        if (!error)
                error = lock_range(locks->shm, F_OFD_SETLK, F_RDLCK, DEAD_MANS_SWITCH, 1);
        if (!error)
                error = lock_range(locks->database, F_OFD_SETLK, F_RDLCK, SHARED_FROM, SHARED_BYTES);
        locks->is_set = !error;
        return error;
}

/* The extra SHARED lock would hide from SQLite that the closing connection is the last user. SQLite first gets its POSIX locks back, because
 * those locks may be lost, and SQLite needs -wal and -shm until the connection is closed. */
static void unset_locked(read_locks *locks)
{
        if (locks->is_set) {
                lock_range(locks->database, F_SETLK, F_RDLCK, SHARED_FROM, SHARED_BYTES);
                lock_range(locks->shm, F_SETLK, F_RDLCK, DEAD_MANS_SWITCH, 1);
        }
        lock_range(locks->database, F_OFD_SETLK, F_UNLCK, SHARED_FROM, SHARED_BYTES);
        lock_range(locks->shm, F_OFD_SETLK, F_UNLCK, DEAD_MANS_SWITCH, 1);
        locks->is_set = false;
}

int read_locks_ref(const char *file, read_locks **ret_locks)
{
        static pthread_once_t once = PTHREAD_ONCE_INIT;
        read_locks *locks = NULL;

        pthread_once(&once, watch_forks);
        lock_all();
        int error = find_or_open_locked(file, &locks);
        if (locks) {
                locks->refs++;
                *ret_locks = locks;
        }
        unlock_all();
        return error;
}

int read_locks_set(read_locks *locks, const char *file)
{
        lock_all();
        int error = locks->is_set ? 0 : set_locked(locks, file);
        unlock_all();
        return error;
}

void read_locks_unref(read_locks *locks)
{
        lock_all();
        if (--locks->refs == 0)
                unset_locked(locks);
        unlock_all();
}

void read_locks_close_unused(void)
{
        lock_all();
        for (read_locks **at = &all; *at;) {
                read_locks *locks = *at;

                if (locks->refs > 0 || has_other_descriptor(locks)) {
                        at = &locks->next;
                        continue;
                }
                *at = locks->next;
                close_descriptor(&locks->database);
                close_descriptor(&locks->shm);
                free(locks);
        }
        unlock_all();
}
