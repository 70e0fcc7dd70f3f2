/* SPDX-License-Identifier: Apache-2.0
 *
 * The locks that protect -wal and -shm, their descriptors, and a -wal file that is deleted anyway. */
#include "bus/peers.h"
#include "bus/store.h"
#include "rt/fork.h"
#include "test.h"

#include <dirent.h>
#include <fcntl.h>
#include <signal.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum { SHARED_BYTE = 0x40000002, DEAD_MANS_SWITCH = 128 };

typedef struct world {
        char folder[64], file[80], wal[96], shm[96];
        int descriptors_n; /* before the first store was opened */
        store s;
} world;

static int count_descriptors(void)
{
        DIR *descriptors = opendir("/proc/self/fd");
        int n = 0;

        CHECK(descriptors);
        while (readdir(descriptors))
                n++;
        closedir(descriptors);
        return n;
}

static void world_init(world *w)
{
        *w = (world){.folder = "/tmp/celadon-locks-XXXXXX", .descriptors_n = count_descriptors()};
        CHECK(mkdtemp(w->folder));
        snprintf(w->file, sizeof(w->file), "%s/bus.db", w->folder);
        snprintf(w->wal, sizeof(w->wal), "%s-wal", w->file);
        snprintf(w->shm, sizeof(w->shm), "%s-shm", w->file);
}

static void world_fini(world *w)
{
        char lock[96];

        CHECK_INT(count_descriptors(), w->descriptors_n);
        snprintf(lock, sizeof(lock), "%s-lock", w->file);
        unlink(lock);
        unlink(w->wal);
        unlink(w->shm);
        unlink(w->file);
        CHECK_INT(rmdir(w->folder), 0);
}

static void open_store(const world *w, store *s)
{
        CHECK_INT(store_open(s, w->file, &(sql_options){0}), 0);
}

static void declare(store *s, const char *name)
{
        CHECK_INT(store_begin(s, 1), 0);
        CHECK_INT(store_end(s, store_declare(s, &(cel_queue){.name = name}, false)), 0);
}

static void check_queue_exists(world *w, const char *name)
{
        cel_queue_state state;

        open_store(w, &w->s);
        CHECK_INT(store_begin(&w->s, 1), 0);
        CHECK(store_inspect(&w->s, name, &state) >= 0);
        CHECK_INT(store_end(&w->s, 0), 0);
        store_close(&w->s);
}

/* A child asks, because closing the descriptor would release this process's POSIX locks. */
static bool is_locked(const char *file, off_t byte)
{
        pid_t child = fork();
        int status;

        if (child == 0) {
                struct flock range = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = byte, .l_len = 1};

                fcntl(open(file, O_RDONLY), F_GETLK, &range);
                _exit(range.l_type == F_RDLCK ? 0 : 1);
        }
        CHECK_INT(waitpid(child, &status, 0), child);
        return status == 0;
}

static void check_locks(const world *w, bool are_set)
{
        CHECK_INT(is_locked(w->file, SHARED_BYTE), are_set);
        CHECK_INT(is_locked(w->shm, DEAD_MANS_SWITCH), are_set);
}

/* As a second copy of SQLite or a backup does. */
static void lose_posix_locks(const world *w)
{
        CHECK_INT(close(open(w->file, O_RDONLY | O_CLOEXEC)), 0);
        CHECK_INT(close(open(w->shm, O_RDONLY | O_CLOEXEC)), 0);
}

/* A connection that the program has made without Celadon, with the same copy of SQLite. */
static sqlite3 *open_reader(const world *w)
{
        sqlite3 *reader;

        CHECK_INT(sqlite3_open(w->file, &reader), SQLITE_OK);
        CHECK_INT(sqlite3_exec(reader, "SELECT count(*) FROM messages", NULL, NULL, NULL), SQLITE_OK);
        return reader;
}

/* A child inherits SQLite's state, so a peer is forked before the test opens the file. The peer waits for resume_peer(). */
static pid_t fork_peer(world *w, void (*act)(world *w))
{
        pid_t peer_id = fork();

        if (peer_id == 0) {
                prctl(PR_SET_PDEATHSIG, SIGKILL); /* a failed test must not leave a stopped process */
                raise(SIGSTOP);
                act(w);
                for (;;)
                        raise(SIGSTOP);
        }
        CHECK_INT(waitpid(peer_id, NULL, WUNTRACED), peer_id);
        return peer_id;
}

static void resume_peer(pid_t peer_id)
{
        int status;

        CHECK_INT(kill(peer_id, SIGCONT), 0);
        CHECK_INT(waitpid(peer_id, &status, WUNTRACED), peer_id);
        CHECK(WIFSTOPPED(status));
}

static void kill_peer(pid_t peer_id)
{
        CHECK_INT(kill(peer_id, SIGKILL), 0);
        CHECK_INT(waitpid(peer_id, NULL, 0), peer_id);
}

static void arrive(world *w)
{
        open_store(w, &w->s);
}

static void arrive_declare_and_leave(world *w)
{
        open_store(w, &w->s);
        declare(&w->s, "of-the-peer");
        store_close(&w->s);
}

/* --- Locks ------------------------------------------------------------------------------------ */

TEST(a_process_that_leaves_keeps_the_wal_of_a_process_without_posix_locks)
{
        world w;

        world_init(&w);
        pid_t peer_id = fork_peer(&w, arrive_declare_and_leave);
        open_store(&w, &w.s);
        lose_posix_locks(&w);
        check_locks(&w, true);
        resume_peer(peer_id);
        declare(&w.s, "later");
        CHECK_INT(access(w.wal, F_OK), 0);
        kill_peer(peer_id);
        store_close(&w.s);
        world_fini(&w);
}

TEST(the_last_store_of_a_process_releases_the_locks_and_deletes_the_wal)
{
        store second;
        world w;

        world_init(&w);
        open_store(&w, &w.s);
        open_store(&w, &second);
        store_checkpoint(&w.s); /* opens a further connection */
        store_close(&w.s);
        lose_posix_locks(&w);
        check_locks(&w, true);
        store_close(&second);
        CHECK_INT(access(w.wal, F_OK), -1);
        world_fini(&w);
}

TEST(each_file_of_a_process_has_its_own_locks)
{
        world w, other;

        world_init(&w);
        open_store(&w, &w.s);
        world_init(&other);
        open_store(&other, &other.s);
        lose_posix_locks(&other);
        check_locks(&other, true);
        store_close(&other.s);
        world_fini(&other);
        lose_posix_locks(&w);
        check_locks(&w, true);
        store_close(&w.s);
        world_fini(&w);
}

TEST(a_store_that_is_closed_before_its_peer_leaks_no_descriptor)
{
        world w;

        world_init(&w);
        pid_t peer_id = fork_peer(&w, arrive);
        resume_peer(peer_id);
        open_store(&w, &w.s);
        store_close(&w.s);
        CHECK_INT(count_descriptors(), w.descriptors_n);
        kill_peer(peer_id);
        check_locks(&w, false);
        world_fini(&w);
}

TEST(closing_a_store_keeps_the_locks_of_the_programs_own_connection)
{
        world w;

        world_init(&w);
        open_store(&w, &w.s);
        sqlite3 *reader = open_reader(&w);
        store_close(&w.s);
        check_locks(&w, true);
        open_store(&w, &w.s);
        store_close(&w.s);
        check_locks(&w, true);
        CHECK_INT(sqlite3_close(reader), SQLITE_OK);
        CHECK_INT(access(w.shm, F_OK), -1);

        open_store(&w, &w.s); /* with a new -shm file */
        lose_posix_locks(&w);
        check_locks(&w, true);
        store_close(&w.s);
        world_fini(&w);
}

TEST(a_kept_descriptor_holds_no_lock)
{
        world w;

        world_init(&w);
        open_store(&w, &w.s);
        sqlite3 *reader = open_reader(&w);
        store_close(&w.s);
        lose_posix_locks(&w);
        check_locks(&w, false);
        CHECK_INT(sqlite3_close(reader), SQLITE_OK);
        open_store(&w, &w.s);
        store_close(&w.s);
        world_fini(&w);
}

TEST(a_child_keeps_descriptors_that_reuse_the_numbers_of_a_closed_bus)
{
        enum { REUSED = 32 };
        int reused[REUSED], status;
        peers p;
        world w;

        world_init(&w);
        open_store(&w, &w.s);
        store_checkpoint(&w.s);
        CHECK_INT(peers_open(&p, w.file, ""), 0);
        peers_close(&p);
        store_close(&w.s);
        for (int i = 0; i < REUSED; i++)
                reused[i] = dup(STDERR_FILENO);
        cel__fork_count_runtime(1);
        pid_t child = fork();
        if (child == 0) {
                for (int i = 0; i < REUSED; i++)
                        if (fcntl(reused[i], F_GETFD) < 0)
                                _exit(1);
                _exit(0);
        }
        cel__fork_count_runtime(-1);
        CHECK_INT(waitpid(child, &status, 0), child);
        CHECK_INT(status, 0);
        for (int i = 0; i < REUSED; i++)
                close(reused[i]);
        world_fini(&w);
}

/* --- A deleted -wal file ---------------------------------------------------------------------- */

TEST(a_deleted_wal_fails_transactions_and_closing_saves_its_commits)
{
        world w;

        world_init(&w);
        open_store(&w, &w.s);
        declare(&w.s, "earlier");
        CHECK_INT(unlink(w.wal), 0);
        CHECK_INT(store_begin(&w.s, 1), CEL_ENOTFOUND);
        CHECK(strstr(w.s.db.why, "its -wal file was deleted"));
        store_checkpoint(&w.s);
        CHECK_INT(access(w.wal, F_OK), -1);
        CHECK_INT(close(open(w.wal, O_WRONLY | O_CREAT | O_CLOEXEC, 0600)),
                  0); /* as a process that fails to open */
        store_close(&w.s);
        check_queue_exists(&w, "earlier");
        world_fini(&w);
}

/* SQLite copies the commits only for the last connection. Of two processes that close at the same time, neither is the last. */
TEST(closing_saves_the_commits_of_a_deleted_wal_while_another_process_has_the_file_open)
{
        world w;

        world_init(&w);
        pid_t peer_id = fork_peer(&w, arrive);
        open_store(&w, &w.s);
        resume_peer(peer_id);
        declare(&w.s, "earlier");
        CHECK_INT(unlink(w.wal), 0);
        store_close(&w.s);
        CHECK(store_open(&w.s, w.file, &(sql_options){0}) < 0);
        CHECK(strstr(w.s.db.why, "stop the programs that still use the deleted file"));
        kill_peer(peer_id);
        check_queue_exists(&w, "earlier");
        world_fini(&w);
}

TEST(saving_a_deleted_wal_leaves_no_lock_for_the_other_processes_to_wait_for)
{
        world w;
        store other;

        world_init(&w);
        open_store(&w, &w.s);
        open_store(&w, &other);
        CHECK_INT(unlink(w.wal), 0);
        store_save_deleted_wal(&w.s);
        CHECK_INT(store_try_begin(&other, 1), CEL_ENOTFOUND); /* CEL_EBUSY behind the write lock */
        CHECK_INT(flock(other.lock, LOCK_EX | LOCK_NB), 0);
        store_close(&other);
        store_close(&w.s);
        world_fini(&w);
}

TEST(closing_a_deleted_wal_keeps_the_commits_of_a_new_wal)
{
        struct stat database;
        world w;

        world_init(&w);
        pid_t peer_id = fork_peer(&w, arrive_declare_and_leave);
        open_store(&w, &w.s);
        CHECK(sql_checkpoint(&w.s.db)); /* otherwise the peer needs pages of the deleted file, and fails */
        CHECK_INT(unlink(w.wal), 0);
        resume_peer(peer_id);
        kill_peer(peer_id);
        CHECK_INT(utimensat(AT_FDCWD, w.file, (struct timespec[2]){0}, 0), 0);
        store_close(&w.s);
        CHECK_INT(stat(w.file, &database), 0);
        CHECK_INT(database.st_mtime, 0); /* no checkpoint has mixed the two -wal files */
        check_queue_exists(&w, "of-the-peer");
        world_fini(&w);
}
