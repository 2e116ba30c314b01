/* SPDX-License-Identifier: Apache-2.0 */
/* A library for LD_PRELOAD that makes calls of a daemon fail. It includes clock.c, which moves its clocks. The
 * test controls it through the file PRELOAD_CONTROL, which both map; changes apply at once. Without that variable it
 * does nothing.
 *
 * Layout, little-endian, 8 bytes each: three numbers for each kind of call (opens of files and sockets, allocations,
 * threads, and twice the calls that need disk space, to fail with ENOSPC or with EDQUOT): calls so far, the first call
 * that fails (0: none), and how many fail in a row.
 * If the variable PRELOAD_NO_IPV6 is set, there are no sockets for IPv6.
 * If PRELOAD_NO_BOOT_ID is set, the daemon cannot tell which start of which machine it runs on.
 * Thread: any. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "clock.c"

enum kind { OPENS, ALLOCATIONS, THREADS, SPACE, QUOTA, KINDS };

struct control {
    struct {
        int64_t calls, fail_from, fail_count;
    } kinds[KINDS];
};

static struct control *control;

__attribute__((constructor)) static void map_control(void)
{
    const char *path = getenv("PRELOAD_CONTROL");
    int file = path == NULL ? -1 : (int)syscall(SYS_openat, AT_FDCWD, path, O_RDWR | O_CLOEXEC, 0);
    if (file < 0)
        return;
    void *mapped = mmap(NULL, sizeof(*control), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    (void)close(file);
    if (mapped != MAP_FAILED)
        control = mapped;
}

static int fails(enum kind kind)
{
    if (control == NULL)
        return 0;
    int64_t call = __atomic_add_fetch(&control->kinds[kind].calls, 1, __ATOMIC_RELAXED);
    int64_t from = __atomic_load_n(&control->kinds[kind].fail_from, __ATOMIC_RELAXED);
    return from > 0 && call >= from && call < from + control->kinds[kind].fail_count;
}

static int refused(int error)
{
    errno = error;
    return -1;
}

/* ---- disk space ---------------------------------------------------------------------------------- */

/* Returns the error of a call that needs disk space, or 0. The file system goes on reporting free space. */
static int lack_of_space(void)
{
    int error = fails(SPACE) ? ENOSPC : 0;
    return fails(QUOTA) ? EDQUOT : error;
}

/* The daemon overwrites its own files with pwrite, and RocksDB appends with write. The log is spared. */
ssize_t write(int file, const void *data, size_t len)
{
    /* Not fstat: ThreadSanitizer would see this use of RocksDB's file, but not its close, and report the next owner. */
    struct stat status;
    bool has_status = file > STDERR_FILENO && syscall(SYS_fstat, file, &status) == 0;
    bool is_data = has_status && S_ISREG(status.st_mode) && status.st_nlink > 0;
    bool needs_blocks = is_data && (uint64_t)status.st_size + len > (uint64_t)status.st_blocks * 512;
    int error = needs_blocks ? lack_of_space() : 0;
    return error != 0 ? refused(error) : syscall(SYS_write, file, data, len);
}

int fallocate(int file, int mode, off_t offset, off_t len)
{
    int error = lack_of_space();
    return error != 0 ? refused(error) : (int)syscall(SYS_fallocate, file, mode, offset, len);
}

int posix_fallocate(int file, off_t offset, off_t len)
{
    return fallocate(file, 0, offset, len) == 0 ? 0 : errno;
}

/* ---- opens --------------------------------------------------------------------------------------- */

static int open_really(int folder, const char *path, int flags, va_list rest)
{
    mode_t mode = 0;
    if ((flags & O_CREAT) != 0 || (flags & O_TMPFILE) == O_TMPFILE)
        mode = (mode_t)va_arg(rest, unsigned);
    if (fails(OPENS))
        return refused(EMFILE);
    int error = (flags & O_CREAT) != 0 ? lack_of_space() : 0;
    return error != 0 ? refused(error) : (int)syscall(SYS_openat, folder, path, flags, mode);
}

#define OPENS_A_FILE(name, parameters, folder, path, flags)                                                            \
    int name parameters;                                                                                               \
    int name parameters                                                                                                \
    {                                                                                                                  \
        va_list rest;                                                                                                  \
        va_start(rest, flags);                                                                                         \
        int file = open_really(folder, path, flags, rest);                                                             \
        va_end(rest);                                                                                                  \
        return file;                                                                                                   \
    }

OPENS_A_FILE(open, (const char *path, int flags, ...), AT_FDCWD, path, flags)
OPENS_A_FILE(open64, (const char *path, int flags, ...), AT_FDCWD, path, flags)
OPENS_A_FILE(openat, (int folder, const char *path, int flags, ...), folder, path, flags)
OPENS_A_FILE(openat64, (int folder, const char *path, int flags, ...), folder, path, flags)

int socket(int domain, int type, int protocol)
{
    if (domain == AF_INET6 && getenv("PRELOAD_NO_IPV6") != NULL)
        return refused(EAFNOSUPPORT);
    return fails(OPENS) ? refused(EMFILE) : (int)syscall(SYS_socket, domain, type, protocol);
}

int accept4(int listener, struct sockaddr *restrict from, socklen_t *restrict size, int flags)
{
    return fails(OPENS) ? refused(EMFILE) : (int)syscall(SYS_accept4, listener, from, size, flags);
}

/* ---- RocksDB ------------------------------------------------------------------------------------- */

/* With PRELOAD_NO_COUNTERS, RocksDB behaves as if it was built without its performance counters. */
uint64_t rocksdb_perfcontext_metric(void *counters, int metric);
uint64_t rocksdb_perfcontext_metric(void *counters, int metric)
{
    if (getenv("PRELOAD_NO_COUNTERS") != NULL)
        return 0;

    static __typeof__(&rocksdb_perfcontext_metric) really;
    if (really == NULL)
        really = (__typeof__(really))dlsym(RTLD_NEXT, "rocksdb_perfcontext_metric");
    return really(counters, metric);
}

/* ---- allocations --------------------------------------------------------------------------------- */

/* Calls the function that this library hides, of the allocator that the program uses. */
#define REALLY(name, ...)                                                                                              \
    ({                                                                                                                 \
        static __typeof__(&name) really;                                                                               \
        if (really == NULL) {                                                                                          \
            really = (__typeof__(&name))dlsym(RTLD_NEXT, #name);                                                       \
        }                                                                                                              \
        really(__VA_ARGS__);                                                                                           \
    })

/* RocksDB and OpenSSL use the results of some allocations without a check, so the process would get SIGSEGV instead of
 * SIGABRT. RocksDB's calls of `new` can fail. */
static bool is_unchecked(void *caller)
{
    Dl_info found;
    return dladdr(caller, &found) != 0 &&
           (strstr(found.dli_fname, "librocksdb") != NULL || strstr(found.dli_fname, "libcrypto") != NULL);
}
#define LACKS_MEMORY (fails(ALLOCATIONS) && !is_unchecked(__builtin_return_address(0)))

static void *no_memory(void)
{
    errno = ENOMEM;
    return NULL;
}

void *malloc(size_t size)
{
    return LACKS_MEMORY ? no_memory() : REALLY(malloc, size);
}

void *calloc(size_t count, size_t size)
{
    return LACKS_MEMORY ? no_memory() : REALLY(calloc, count, size);
}

void *realloc(void *old, size_t size)
{
    return LACKS_MEMORY ? no_memory() : REALLY(realloc, old, size);
}

void *aligned_alloc(size_t alignment, size_t size)
{
    return LACKS_MEMORY ? no_memory() : REALLY(aligned_alloc, alignment, size);
}

int posix_memalign(void **ret, size_t alignment, size_t size)
{
    return LACKS_MEMORY ? ENOMEM : REALLY(posix_memalign, ret, alignment, size);
}

/* The operators of C++. jemalloc has its own, which do not call malloc; those of libstdc++ do, and throw. */
void *_Znwm(size_t size);
void *_Znwm(size_t size)
{
    static void *(*really)(size_t);
    if (really == NULL) {
        void *library = dlopen("libstdc++.so.6", RTLD_LAZY | RTLD_NOLOAD);
        really = (void *(*)(size_t))dlsym(library, "_Znwm");
    }
    return really(size);
}

void *_Znam(size_t size);
void *_Znam(size_t size)
{
    return _Znwm(size);
}

/* ---- the machine --------------------------------------------------------------------------------- */

FILE *fopen(const char *restrict path, const char *restrict mode)
{
    bool is_hidden = strcmp(path, "/proc/sys/kernel/random/boot_id") == 0 && getenv("PRELOAD_NO_BOOT_ID") != NULL;
    return REALLY(fopen, is_hidden ? "/dev/null" : path, mode);
}

/* ---- threads ------------------------------------------------------------------------------------- */

int pthread_create(pthread_t *restrict ret, const pthread_attr_t *restrict attributes, void *(*run)(void *),
                   void *restrict arg)
{
    return fails(THREADS) ? EAGAIN : REALLY(pthread_create, ret, attributes, run, arg);
}
