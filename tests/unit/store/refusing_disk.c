/* SPDX-License-Identifier: Apache-2.0 */
#include "refusing_disk.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

enum hold { NOT_HELD, TO_HOLD, HELD };

static struct refusal planned;
static struct refused *_Atomic refused; /* NULL: there is no plan */
static atomic_uint calls[WRITERS];
static atomic_int holds[WRITERS];
static atomic_bool has_refused;
static atomic_uint later_calls;

/* Calls the function of the C library that this file hides. */
#define REALLY(name, ...) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))(__VA_ARGS__)

void refusing_disk_plan(struct refusal refusal, struct refused *ret)
{
    planned = refusal;
    refused = ret;
}

void refusing_disk_hold(enum writer writer)
{
    holds[writer] = TO_HOLD;
}

bool refusing_disk_is_holding(enum writer writer)
{
    return holds[writer] == HELD;
}

void refusing_disk_release(void)
{
    for (enum writer writer = 0; writer < WRITERS; writer++)
        holds[writer] = NOT_HELD;
}

/* RocksDB names its threads by their priority. */
static enum writer this_writer(void)
{
    char name[16] = "";
    (void)prctl(PR_GET_NAME, name);
    if (strstr(name, "rocksdb:high") == name)
        return WRITER_FLUSH;
    return strstr(name, "rocksdb:low") == name ? WRITER_COMPACTION : WRITER_OTHER;
}

/* Counts a call, and returns whether it must fail. It then sets errno. */
static bool refuses_path(const char *call, const char *path)
{
    const char *name = refused != NULL ? strstr(path, "/db") : NULL;
    if (name == NULL)
        return false;

    enum writer writer = this_writer();
    bool writes_table = strcmp(call, "write") == 0 && strstr(name, ".sst") != NULL;
    bool is_held = writes_table && atomic_compare_exchange_strong(&holds[writer], &(int){TO_HOLD}, HELD);
    while (is_held && holds[writer] == HELD)
        usleep(1000);

    unsigned number = ++calls[writer];
    if (writer == planned.writer && (planned.call == HELD_CALL ? is_held : number == planned.call)) {
        (void)snprintf(refused->text, sizeof(refused->text), "%s %s", call, strrchr(path, '/') + 1);
        has_refused = true;
    } else if (!has_refused || planned.period == 0 || ++later_calls % planned.period != 0) {
        return false;
    }
    errno = planned.error;
    return true;
}

static bool refuses_file(const char *call, int fd)
{
    char link[32], path[PATH_MAX] = "";
    if (refused == NULL)
        return false;
    (void)snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    return readlink(link, path, sizeof(path) - 1) > 0 && refuses_path(call, path);
}

/* A write that fails leaves half of its bytes, as if these had still fitted. */
ssize_t write(int fd, const void *data, size_t len)
{
    if (!refuses_file("write", fd))
        return REALLY(write, fd, data, len);
    if (REALLY(write, fd, data, len / 2) >= 0)
        errno = planned.error;
    return -1;
}

int fsync(int fd)
{
    return refuses_file("fsync", fd) ? -1 : REALLY(fsync, fd);
}

int fdatasync(int fd)
{
    return refuses_file("fdatasync", fd) ? -1 : REALLY(fdatasync, fd);
}

int rename(const char *from, const char *to)
{
    return refuses_path("rename", to) ? -1 : REALLY(rename, from, to);
}

int open(const char *path, int flags, ...)
{
    va_list rest;
    va_start(rest, flags);
    bool has_mode = (flags & O_CREAT) != 0 || (flags & O_TMPFILE) == O_TMPFILE;
    unsigned mode = has_mode ? va_arg(rest, unsigned) : 0;
    va_end(rest);
    return (flags & O_CREAT) != 0 && refuses_path("create", path) ? -1 : REALLY(open, path, flags, mode);
}

int open64(const char *path, int flags, ...) __attribute__((alias("open")));
