/* SPDX-License-Identifier: Apache-2.0 */
/* Metrics of the process. */
#include "suites.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "sys/clock.h"
#include "sys/file.h"
#include "sys/process.h"

START_TEST(metrics_are_plausible)
{
    struct process_metrics figures;
    process_get_metrics(&figures);
    ck_assert_uint_ge(figures.resident_bytes, 256 * 1024);
    ck_assert_uint_ge(figures.virtual_bytes, figures.resident_bytes);
    ck_assert_uint_ge(figures.threads, 1);
    ck_assert_uint_ge(figures.open_fds, 1);
    ck_assert_uint_ge(figures.max_fds, figures.open_fds);
    uint64_t now_ms = clock_wall_ms();
    ck_assert_uint_le(figures.started_ms, now_ms + 1000);
    ck_assert_uint_ge(figures.started_ms + 24 * 3600 * 1000, now_ms);
    struct process_metrics later;
    process_get_metrics(&later);
    ck_assert_uint_eq(later.started_ms, figures.started_ms);
}
END_TEST

START_TEST(open_files_are_counted)
{
    struct process_metrics before, after;
    process_get_metrics(&before);
    int fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    ck_assert_int_ge(fd, 0);
    process_get_metrics(&after);
    close(fd);
    ck_assert_uint_eq(after.open_fds, before.open_fds + 1);
}
END_TEST

START_TEST(cpu_time_and_memory_grow)
{
    struct process_metrics before, after;
    enum { BYTES = 32 * 1024 * 1024 };
    process_get_metrics(&before);
    char *memory = malloc(BYTES);
    ck_assert_ptr_nonnull(memory);
    for (int round = 0; round < 4; round++)
        memset(memory, round + 1, BYTES);
    process_get_metrics(&after);
    ck_assert_int_eq(memory[BYTES - 1], 4);
    free(memory);
    ck_assert_uint_ge(after.resident_bytes, before.resident_bytes + BYTES / 2);
    ck_assert_uint_gt(after.cpu_us, before.cpu_us);
}
END_TEST

static void put_file(const char *root, const char *dir, const char *name, const char *text)
{
    struct buf path = BUF_INIT;
    buf_printf(&path, "%s/%s", root, dir);
    ck_assert_int_eq(file_make_dirs(buf_string(&path), 0700, NULL), OK);
    buf_printf(&path, "/%s", name);
    ck_assert_int_eq(file_write_atomic(buf_string(&path), bytes_of_string(text), 0600, NULL), OK);
    buf_done(&path);
}

START_TEST(the_lowest_limit_of_memory_counts)
{
    char *root = unit_temp_dir();
    uint64_t machine = process_get_limits(root).memory_bytes;
    ck_assert_uint_gt(machine, 64 << 20);
    put_file(root, "proc/self", "cgroup", "0::/a/b\n");
    put_file(root, "sys/fs/cgroup/a/b", "memory.max", "max\n");
    put_file(root, "sys/fs/cgroup/a/bc", "memory.max", "1000\n");
    ck_assert_uint_eq(process_get_limits(root).memory_bytes, machine);
    put_file(root, "sys/fs/cgroup/a", "memory.max", "9000\n");
    ck_assert_uint_eq(process_get_limits(root).memory_bytes, 9000);
    put_file(root, "sys/fs/cgroup/a/b", "memory.high", "8000\n");
    ck_assert_uint_eq(process_get_limits(root).memory_bytes, 8000);

    put_file(root, "proc/self", "cgroup", "5:cpu:/a\n4:memory:/docker/c\n0::/\n");
    put_file(root, "sys/fs/cgroup/memory", "memory.limit_in_bytes", "9223372036854771712\n");
    ck_assert_uint_eq(process_get_limits(root).memory_bytes, machine);
    put_file(root, "sys/fs/cgroup/memory", "memory.limit_in_bytes", "7000\n"); /* as a container sees its group */
    ck_assert_uint_eq(process_get_limits(root).memory_bytes, 7000);
    ck_assert_int_eq(file_remove_tree(root, NULL), OK);
    free(root);
}
END_TEST

START_TEST(a_quota_limits_the_processors)
{
    char *root = unit_temp_dir();
    uint32_t machine = process_get_limits(root).processors;
    put_file(root, "proc/self", "cgroup", "0::/a/b\n");
    put_file(root, "sys/fs/cgroup/a/b", "cpu.max", "max 100000\n");
    ck_assert_uint_eq(process_get_limits(root).processors, machine);
    put_file(root, "sys/fs/cgroup/a", "cpu.max", "150000 100000\n");
    ck_assert_uint_eq(process_get_limits(root).processors, MIN(machine, 2u));
    put_file(root, "sys/fs/cgroup/a", "cpu.max", "150000 200000\n");
    ck_assert_uint_eq(process_get_limits(root).processors, 1);

    put_file(root, "proc/self", "cgroup", "6:cpuset:/d\n5:cpuacct,cpu:/c\n");
    put_file(root, "sys/fs/cgroup/cpu/d", "cpu.cfs_quota_us", "1000\n");
    put_file(root, "sys/fs/cgroup/cpu/c", "cpu.cfs_quota_us", "-1\n");
    put_file(root, "sys/fs/cgroup/cpu/c", "cpu.cfs_period_us", "100000\n");
    ck_assert_uint_eq(process_get_limits(root).processors, machine);
    put_file(root, "sys/fs/cgroup/cpu/c", "cpu.cfs_quota_us", "100000\n");
    ck_assert_uint_eq(process_get_limits(root).processors, 1);
    ck_assert_int_eq(file_remove_tree(root, NULL), OK);
    free(root);
}
END_TEST

Suite *suite_process(void)
{
    return UNIT_SUITE("process", 20, metrics_are_plausible, open_files_are_counted, cpu_time_and_memory_grow,
                      the_lowest_limit_of_memory_counts, a_quota_limits_the_processors);
}
