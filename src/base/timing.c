/* SPDX-License-Identifier: Apache-2.0 */
/* Sums and names the steps of a request (timing.h). */
#include "base/timing.h"

void timing_merge(struct timing *timing, const uint64_t spent_us[TIMING_STEPS], uint64_t now_us)
{
    for (enum timing_step step = 0; step < TIMING_STEPS; step++)
        timing_reassign(timing, step, spent_us[step], now_us);
}

uint64_t timing_total_us(const struct timing *timing)
{
    uint64_t ret = 0;
    for (enum timing_step step = 0; step < TIMING_STEPS; step++)
        ret += timing->spent_us[step];
    return ret;
}

enum timing_step timing_longest(const struct timing *timing)
{
    enum timing_step ret = 0;
    for (enum timing_step step = 1; step < TIMING_STEPS; step++)
        if (timing->spent_us[step] > timing->spent_us[ret])
            ret = step;
    return ret;
}

const char *timing_step_name(enum timing_step step)
{
    static const char *const names[TIMING_STEPS] = {
        [TIMING_QUEUE] = "queue",           [TIMING_LEADER] = "leader",
        [TIMING_NETWORK] = "network",       [TIMING_REPLICATION] = "replication",
        [TIMING_DISK_WRITE] = "disk_write", [TIMING_DISK_READ] = "disk_read",
        [TIMING_PROCESSING] = "processing",
    };
    return names[step];
}
