/* SPDX-License-Identifier: Apache-2.0
 *
 * Design notes. A malloc() in a program takes the place of libc's for all libraries, too, and so does one that is preloaded. The real one
 * is the address sanitizer's, where that is, or libc's by the name that libc has for this. */
#include "failing_malloc.h"

#include <dlfcn.h>
#include <errno.h>
#include <execinfo.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

/* NOLINTBEGIN(bugprone-reserved-identifier): these names are libc's and the sanitizers' own. */
extern void *__libc_malloc(size_t bytes);
extern void *__libc_calloc(size_t n, size_t bytes);
extern void *__libc_realloc(void *old, size_t bytes);
extern void *__interceptor_malloc(size_t bytes) __attribute__((weak));
extern void *__interceptor_calloc(size_t n, size_t bytes) __attribute__((weak));
extern void *__interceptor_realloc(void *old, size_t bytes) __attribute__((weak));
/* NOLINTEND(bugprone-reserved-identifier) */

/* Called before the sanitizers are ready. */
#define BARE   __attribute__((no_sanitize("address", "thread", "undefined")))
#define EXPORT BARE __attribute__((visibility("default")))

static _Atomic int64_t own_left;
static _Atomic int64_t *left =
        &own_left; /* how many allocations there are up to the one that fails; 0 and less: none does */
static _Thread_local bool is_exempt __attribute__((tls_model("initial-exec"))); /* other models allocate */

static void tell(void)
{
        static const char head[] = "an allocation fails:\n";
        void *frames[32];
        ssize_t ignored = write(STDERR_FILENO, head, sizeof(head) - 1);

        (void)ignored;
        backtrace_symbols_fd(frames, backtrace(frames, 32), STDERR_FILENO);
}

BARE static bool fails(void)
{
        if (is_exempt || atomic_load_explicit(left, memory_order_relaxed) <= 0 ||
            atomic_fetch_sub(left, 1) != 1)
                return false;
        tell();
        errno = ENOMEM;
        return true;
}

EXPORT void *malloc(size_t bytes)
{
        if (fails())
                return NULL;
        return __interceptor_malloc ? __interceptor_malloc(bytes) : __libc_malloc(bytes);
}

EXPORT void *calloc(size_t n, size_t bytes)
{
        if (fails())
                return NULL;
        return __interceptor_calloc ? __interceptor_calloc(n, bytes) : __libc_calloc(n, bytes);
}

EXPORT void *realloc(void *old, size_t bytes)
{
        if (fails())
                return NULL;
        return __interceptor_realloc ? __interceptor_realloc(old, bytes) : __libc_realloc(old, bytes);
}

/* The sanitizers call this function at the start of each thread, and abort if the function fails. */
EXPORT int pthread_getattr_np(pthread_t thread, pthread_attr_t *attr)
{
        is_exempt = true;
        int (*real)(pthread_t, pthread_attr_t *) = dlsym(RTLD_NEXT, "pthread_getattr_np");
        int r = real(thread, attr);

        is_exempt = false;
        return r;
}

/* The leak sanitizer knows the linker's own memory by who calls malloc(), and here that is this file. librabbitmq
 * loses a page of a pool when it has no memory to note that page. */
/* NOLINTNEXTLINE(bugprone-reserved-identifier) */
EXPORT const char *__lsan_default_suppressions(void);
/* NOLINTNEXTLINE(bugprone-reserved-identifier) */
const char *__lsan_default_suppressions(void)
{
        return "leak:_dl_map_object_deps\nleak:amqp_pool_alloc\n";
}

void failing_malloc_begin(int64_t n)
{
        atomic_store(left, n);
}

bool failing_malloc_end(void)
{
        return atomic_exchange(left, 0) <= 0;
}

__attribute__((constructor)) static void init(void)
{
        const char *file = getenv("FAILING_MALLOC");
        int fd = file ? open(file, O_RDWR | O_CLOEXEC) : -1;
        void *shared = fd < 0 ? MAP_FAILED
                              : mmap(NULL, sizeof(*left), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
        void *frame;

        backtrace(&frame, 1); /* the first call loads a library */
        if (shared != MAP_FAILED)
                left = shared;
        if (fd >= 0)
                close(fd);
}
