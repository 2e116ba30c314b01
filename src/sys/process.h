/* SPDX-License-Identifier: Apache-2.0 */
/* Metrics, limits and settings of this process in the kernel. Thread: any. */
#ifndef SYS_PROCESS_H
#define SYS_PROCESS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/why.h"

struct process_metrics {
    uint64_t resident_bytes, virtual_bytes;
    uint64_t cpu_us; /* user and system time of all threads */
    uint64_t open_fds, max_fds;
    uint64_t threads;
    uint64_t started_ms; /* since 1970; the same in all calls, even if the wall clock changes */
};

/* Values that cannot be read are 0, and so is max_fds without a limit. */
void process_get_metrics(struct process_metrics *ret);
/* Returns only the CPU time, and the bytes that the process has made disks read or write. It opens no file. */
void process_get_usage(uint64_t *ret_cpu_us, uint64_t *ret_disk_bytes);

struct process_limits {
    uint64_t memory_bytes;
    uint32_t processors; /* a CPU quota counts as its number of processors, rounded up */
};

/* Returns the memory and the processors that this process may use: those of the machine and of its CPU affinity, or
 * the limits of its control groups (cgroup v1 and v2) if they are lower. root is the directory that contains proc
 * and sys; "" except in tests. The memory is 0 if that of the machine is unknown. */
struct process_limits process_get_limits(const char *root);
/* Raises the limit of open files as far as the system allows. Returns the limit, or UINT64_MAX if it is unknown. */
uint64_t process_raise_file_limit(void);
/* Keeps the memory of this process out of core files, unless the environment has LETHE_CORE_FILES=1. As a side effect,
 * only root can then trace the process, or read its /proc/PID/fd and /proc/PID/io. Call it first in main.
 * Errors: ERR_BAD_CONFIG  the variable is not 0 or 1
 *         ERR_IO          the kernel refuses */
MUST_USE enum err process_forbid_core_files(struct why *why);
bool process_allows_core_files(void);

#endif
