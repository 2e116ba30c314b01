/* SPDX-License-Identifier: Apache-2.0 */
/* When this node purged the deletes of one slot: the log index and the time of its latest purges, and of some older ones.
 * Pure. */
#ifndef NODE_PURGE_TIMES_H
#define NODE_PURGE_TIMES_H

#include "base/codec.h"

enum { PURGE_TIMES_MAX = 64, PURGE_TIMES_LATEST = 32 /* these are never merged */ };

struct purge_time {
    uint64_t index;   /* deletes up to this log index were purged */
    uint64_t time_ms; /* since 1970; 0: they are not purged */
    bool is_bound;    /* it also stands for earlier purges, so a delete was purged then or before */
};

/* All zeros: nothing is purged. */
struct purge_times {
    struct purge_time items[PURGE_TIMES_MAX]; /* ascending indexes */
    uint32_t count;
};

/* Adds a purge, unless an earlier one has reached index. Without room, merges two older ones that are close in time. */
void purge_times_add(struct purge_times *times, uint64_t index, uint64_t time_ms);
/* Returns the first purge that covered the log index. */
struct purge_time purge_times_find(const struct purge_times *times, uint64_t index);
void purge_times_codec(struct codec *codec, struct purge_times *times);

#endif
