/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the metrics and limits of this process from /proc, the cgroup files and getrusage(2). cgroup v1 and v2 have
 * different files. */
#include "sys/process.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "base/buf.h"
#include "sys/clock.h"

/* Reads the beginning of a file of /proc or /sys as a string. Returns its length, 0 on failure. */
static size_t read_text(const char *path, char *ret_text, size_t size)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return 0;

    ssize_t len = read(fd, ret_text, size - 1);
    close(fd);
    if (len < 0)
        len = 0;
    ret_text[len] = '\0';
    return (size_t)len;
}

/* Reads the first two numbers of /proc/self/statm, which count pages. */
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

/* Converts the start of this process from the time since the machine's boot to wall-clock time. 0: unknown. */
static uint64_t wall_time_of_start(uint64_t start_since_boot_ms)
{
    struct timespec uptime;
    if (clock_gettime(CLOCK_BOOTTIME, &uptime) != 0)
        return 0;

    uint64_t uptime_ms = (uint64_t)uptime.tv_sec * 1000 + (uint64_t)uptime.tv_nsec / 1000000;
    uint64_t age_ms = uptime_ms > start_since_boot_ms ? uptime_ms - start_since_boot_ms : 0;
    uint64_t started_ms = clock_wall_ms() - age_ms;

    /* The reported start time should be constant, but started_ms varies with rounding and with jumps of the wall clock.
     * So the first call saves its result, and later calls return the saved one. */
    static atomic_uint_fast64_t first_result_ms;
    uint_fast64_t stored_ms = 0;
    bool is_first_call = atomic_compare_exchange_strong(&first_result_ms, &stored_ms, started_ms);
    return is_first_call ? started_ms : stored_ms;
}

/* Reads the number of threads and the start time, fields 20 and 22 of /proc/self/stat. The second field is a name in
 * parentheses that may contain anything, so counting starts after the last ')'. */
static void read_threads_and_start(struct process_metrics *ret)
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

    if (start_ticks != 0)
        ret->started_ms = wall_time_of_start(start_ticks * 1000 / (uint64_t)ticks_per_s);
}

/* Reads the limit and the number of open file descriptors. */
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
    ret->open_fds = count > 0 ? count - 1 : 0; /* without the descriptor that reads the directory */
}

void process_get_usage(uint64_t *ret_cpu_us, uint64_t *ret_disk_bytes)
{
    struct rusage usage;
    int failed = getrusage(RUSAGE_SELF, &usage);
    assert(failed == 0);
    *ret_cpu_us = (uint64_t)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * 1000000 +
                  (uint64_t)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec);
    *ret_disk_bytes = (uint64_t)(usage.ru_inblock + usage.ru_oublock) * 512;
}

void process_get_metrics(struct process_metrics *ret)
{
    uint64_t disk_bytes;
    *ret = (struct process_metrics){0};
    read_memory(ret);
    read_threads_and_start(ret);
    read_fds(ret);
    process_get_usage(&ret->cpu_us, &disk_bytes);
}

enum limit_word { FIRST_WORD, SECOND_WORD };

/* Reads a limit from the cgroup file dir/file. Most of these files hold one number, but cpu.max holds two, so `word`
 * says which to read. Returns UINT64_MAX if there is no limit: the file is missing, or says "max" or "-1". */
static uint64_t read_limit(const char *dir, const char *file, enum limit_word word)
{
    char path[PATH_MAX], text[64], *end;
    if (snprintf(path, sizeof(path), "%s/%s", dir, file) >= (int)sizeof(path))
        return UINT64_MAX;
    if (read_text(path, text, sizeof(text)) == 0)
        return UINT64_MAX;

    const char *at = text;
    if (word == SECOND_WORD)
        at += strcspn(at, " ");
    uint64_t number = strtoull(at, &end, 10); /* -1 wraps around to UINT64_MAX */
    return end == at ? UINT64_MAX : number;
}

/* Returns the memory limit of the control group in dir. It tries the files of cgroup v2 and v1. */
static uint64_t read_memory_limit(const char *dir)
{
    uint64_t max = read_limit(dir, "memory.max", FIRST_WORD);
    uint64_t high = read_limit(dir, "memory.high", FIRST_WORD);
    uint64_t v1 = read_limit(dir, "memory.limit_in_bytes", FIRST_WORD);
    return MIN(MIN(max, high), v1);
}

/* Returns the number of processors that a CPU quota amounts to, rounded up. UINT64_MAX means no limit. */
static uint64_t quota_to_processors(uint64_t quota_us, uint64_t period_us)
{
    if (quota_us == UINT64_MAX || period_us == 0)
        return UINT64_MAX;
    return quota_us / period_us + (quota_us % period_us != 0);
}

/* Returns the CPU limit of the control group in dir, as a number of processors. */
static uint64_t read_cpu_limit(const char *dir)
{
    /* In v2, cpu.max has the quota and then the period. In v1, each has its own file. */
    uint64_t v2 = quota_to_processors(read_limit(dir, "cpu.max", FIRST_WORD), read_limit(dir, "cpu.max", SECOND_WORD));
    uint64_t v1 = quota_to_processors(read_limit(dir, "cpu.cfs_quota_us", FIRST_WORD),
                                      read_limit(dir, "cpu.cfs_period_us", FIRST_WORD));
    return MIN(v2, v1);
}

/* Whether a list with commas contains the word. Overwrites the commas. */
static bool is_listed(char *list, const char *word)
{
    char *rest;
    for (const char *item = strtok_r(list, ",", &rest); item != NULL; item = strtok_r(NULL, ",", &rest))
        if (strcmp(item, word) == 0)
            return true;
    return false;
}

/* Returns the cgroup limit on one resource of this process, or UINT64_MAX if there is none. Control groups form a tree
 * of directories, and the limit of a group also binds all groups below it. So the lowest limit counts.
 *
 * `root` is put before all paths; it is "" except in tests. `controller` is the name of the resource, "memory" or
 * "cpu". limit_of reads the limit from the directory of one group, and returns UINT64_MAX if it finds none. */
static uint64_t lowest_limit(const char *root, const char *controller, uint64_t (*limit_of)(const char *dir))
{
    uint64_t lowest = UINT64_MAX;
    char text[8192] = "", *rest;
    struct buf path = BUF_INIT;
    buf_printf(&path, "%s/proc/self/cgroup", root);
    (void)read_text(buf_string(&path), text, sizeof(text));

    /* The file lists the groups of this process, in lines of the form ID:CONTROLLERS:GROUP. cgroup v1 has several
     * lines, such as "4:cpu,cpuacct:/a/b". cgroup v2 has one line for all resources, such as "0::/a/b". */
    for (char *line = strtok_r(text, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest)) {
        (void)strsep(&line, ":"); /* skips the ID */
        char *controllers = strsep(&line, ":");
        const char *group = line;
        if (group == NULL)
            continue;
        bool is_v2 = controllers[0] == '\0';
        if (!is_v2 && !is_listed(controllers, controller))
            continue;

        /* Visit each group from the top of the tree down to that of the process. For /a/b, these are "", "/a" and
         * "/a/b". In v1, the tree is in a subdirectory that is named after the controller. */
        for (size_t len = 0; len <= strlen(group); len++) {
            if (group[len] != '/' && group[len] != '\0')
                continue;
            buf_clear(&path);
            buf_printf(&path, "%s/sys/fs/cgroup/%s%.*s", root, is_v2 ? "" : controller, (int)len, group);
            uint64_t limit = limit_of(buf_string(&path));
            lowest = MIN(lowest, limit);
        }
    }

    buf_done(&path);
    return lowest;
}

struct process_limits process_get_limits(const char *root)
{
    cpu_set_t allowed;
    long pages = sysconf(_SC_PHYS_PAGES), page_bytes = sysconf(_SC_PAGESIZE);
    uint64_t physical_bytes = pages > 0 && page_bytes > 0 ? (uint64_t)pages * (uint64_t)page_bytes : 0;

    /* sched_getaffinity fails if the machine has more processors than fit into the set. */
    uint64_t allowed_processors =
        sched_getaffinity(0, sizeof(allowed), &allowed) == 0 ? CPU_COUNT(&allowed) : CPU_SETSIZE;

    uint64_t cgroup_bytes = lowest_limit(root, "memory", read_memory_limit);
    uint64_t cgroup_processors = lowest_limit(root, "cpu", read_cpu_limit);
    return (struct process_limits){MIN(physical_bytes, cgroup_bytes),
                                   (uint32_t)MIN(allowed_processors, cgroup_processors)};
}

uint64_t process_raise_file_limit(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
        return UINT64_MAX;
    if (setrlimit(RLIMIT_NOFILE, &(struct rlimit){limit.rlim_max, limit.rlim_max}) != 0)
        return limit.rlim_cur;
    return limit.rlim_max;
}

enum err process_forbid_core_files(struct why *why)
{
    const char *setting = getenv("LETHE_CORE_FILES");
    if (setting != NULL && strcmp(setting, "1") == 0)
        return OK;
    if (setting != NULL && setting[0] != '\0' && strcmp(setting, "0") != 0)
        return why_set(why, ERR_BAD_CONFIG, "LETHE_CORE_FILES is '%.40s', but must be 0 or 1", setting);

    /* Both settings are needed. The kernel ignores RLIMIT_CORE if core_pattern names a program, such as
     * systemd-coredump, but it always obeys PR_SET_DUMPABLE. RLIMIT_CORE is for valgrind and qemu, which write core
     * files themselves. */
    if (prctl(PR_SET_DUMPABLE, 0L, 0L, 0L, 0L) != 0 || setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0}) != 0)
        return why_set(why, ERR_IO, "cannot forbid core files: %s; LETHE_CORE_FILES=1 allows them", strerror(errno));
    return OK;
}

bool process_allows_core_files(void)
{
    return prctl(PR_GET_DUMPABLE, 0L, 0L, 0L, 0L) != 0;
}
