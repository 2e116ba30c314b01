/* SPDX-License-Identifier: Apache-2.0 */
#include "sys/process.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "base/buf.h"
#include "sys/clock.h"

/* Reads the beginning of a file of /proc as a string. Returns its length, 0 on failure. */
static size_t read_text(const char *path, char *ret_text, size_t size)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return 0;
    ssize_t len = read(fd, ret_text, size - 1);
    close(fd);
    ret_text[len > 0 ? len : 0] = '\0';
    return len > 0 ? (size_t)len : 0;
}

static void read_memory(struct process_metrics *ret)
{
    char text[128];
    char *at = text;
    long page_bytes = sysconf(_SC_PAGESIZE);
    if (read_text("/proc/self/statm", text, sizeof(text)) == 0 || page_bytes <= 0)
        return;
    ret->virtual_bytes = strtoull(at, &at, 10) * (uint64_t)page_bytes;
    ret->resident_bytes = strtoull(at, &at, 10) * (uint64_t)page_bytes;
}

/* Fields 20 and 22 of /proc/self/stat. The second field, a name in parentheses, may contain anything. */
static void read_stat(struct process_metrics *ret)
{
    char text[1024];
    long ticks_per_s = sysconf(_SC_CLK_TCK);
    if (read_text("/proc/self/stat", text, sizeof(text)) == 0 || ticks_per_s <= 0)
        return;
    char *at = strrchr(text, ')');
    if (at == NULL)
        return;
    at += 1;
    uint64_t start_ticks = 0;
    for (int field = 3; field <= 22 && *at == ' '; field++) {
        at++;
        if (field == 20)
            ret->threads = strtoull(at, NULL, 10);
        else if (field == 22)
            start_ticks = strtoull(at, NULL, 10);
        at += strcspn(at, " ");
    }
    struct timespec since_boot;
    if (start_ticks == 0 || clock_gettime(CLOCK_BOOTTIME, &since_boot) != 0)
        return;
    /* Computed once: rounding and changes of the clock would give other results later. */
    static atomic_uint_fast64_t first_ms;
    uint64_t boot_ms = (uint64_t)since_boot.tv_sec * 1000 + (uint64_t)since_boot.tv_nsec / 1000000;
    uint64_t start_ms = start_ticks * 1000 / (uint64_t)ticks_per_s;
    uint64_t found_ms = clock_wall_ms() - (boot_ms > start_ms ? boot_ms - start_ms : 0);
    uint_fast64_t none = 0;
    if (atomic_compare_exchange_strong(&first_ms, &none, found_ms))
        ret->started_ms = found_ms;
    else
        ret->started_ms = none;
}

static void read_fds(struct process_metrics *ret)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY)
        ret->max_fds = limit.rlim_cur;
    DIR *dir = opendir("/proc/self/fd");
    if (dir == NULL)
        return;
    uint64_t count = 0;
    for (const struct dirent *entry = readdir(dir); entry != NULL; entry = readdir(dir))
        count += entry->d_name[0] != '.';
    closedir(dir);
    ret->open_fds = count > 0 ? count - 1 : 0; /* without the one for reading the directory */
}

void process_get_metrics(struct process_metrics *ret)
{
    struct rusage usage;
    *ret = (struct process_metrics){0};
    read_memory(ret);
    read_stat(ret);
    read_fds(ret);
    if (getrusage(RUSAGE_SELF, &usage) == 0)
        ret->cpu_us = (uint64_t)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * 1000000 +
                      (uint64_t)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec);
}

/* A file that is missing or says "max" sets no limit. */
static void lower_to_file(const char *path, uint64_t *limit)
{
    char text[32], *end;
    if (read_text(path, text, sizeof(text)) == 0)
        return;
    uint64_t bytes = strtoull(text, &end, 10);
    if (end != text && bytes < *limit)
        *limit = bytes;
}

/* Reads the file of the group and of all groups above it. A container may see only the top one, which is its own. */
static void lower_to_groups(const char *root, const char *mount, const char *group, const char *file, uint64_t *limit)
{
    struct buf path = BUF_INIT;
    for (size_t len = 0; len <= strlen(group); len++) {
        if (group[len] != '/' && group[len] != '\0')
            continue;
        buf_clear(&path);
        buf_printf(&path, "%s%s%.*s/%s", root, mount, (int)len, group, file);
        lower_to_file(buf_string(&path), limit);
    }
    buf_done(&path);
}

uint64_t process_memory_limit(const char *root)
{
    long pages = sysconf(_SC_PHYS_PAGES), page_bytes = sysconf(_SC_PAGESIZE);
    uint64_t limit = pages > 0 && page_bytes > 0 ? (uint64_t)pages * (uint64_t)page_bytes : 0;
    char text[8192] = "", *rest;
    struct buf path = BUF_INIT;
    buf_printf(&path, "%s/proc/self/cgroup", root);
    (void)read_text(buf_string(&path), text, sizeof(text));
    buf_done(&path);
    for (char *line = strtok_r(text, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest)) {
        const char *v1 = strstr(line, ":memory:");
        if (strncmp(line, "0::", 3) == 0) {
            lower_to_groups(root, "/sys/fs/cgroup", line + 3, "memory.max", &limit);
            lower_to_groups(root, "/sys/fs/cgroup", line + 3, "memory.high", &limit);
        } else if (v1 != NULL) {
            lower_to_groups(root, "/sys/fs/cgroup/memory", v1 + strlen(":memory:"), "memory.limit_in_bytes", &limit);
        }
    }
    return limit;
}

uint64_t process_raise_file_limit(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
        return UINT64_MAX;
    return setrlimit(RLIMIT_NOFILE, &(struct rlimit){limit.rlim_max, limit.rlim_max}) == 0 ? limit.rlim_max
                                                                                           : limit.rlim_cur;
}
