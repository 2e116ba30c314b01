/* SPDX-License-Identifier: Apache-2.0 */
/* Metrics and limits of this process from the kernel. Thread: any. */
#ifndef SYS_PROCESS_H
#define SYS_PROCESS_H

#include <stdint.h>

struct process_metrics {
    uint64_t resident_bytes, virtual_bytes;
    uint64_t cpu_us; /* user and system time of all threads */
    uint64_t open_fds, max_fds;
    uint64_t threads;
    uint64_t started_ms; /* since 1970; the same in all calls, even if the wall clock changes */
};

/* Values that cannot be read are 0, and so is max_fds without a limit. */
void process_get_metrics(struct process_metrics *ret);

/* The bytes of memory that this process may use: those of the machine, or the lowest limit of its control group and of
 * the groups above it (cgroup v1 and v2). root: the directory that has proc and sys; "" except in tests. */
uint64_t process_memory_limit(const char *root);
/* Raises the limit of open files as far as the system allows. Returns the limit. */
uint64_t process_raise_file_limit(void);

#endif
