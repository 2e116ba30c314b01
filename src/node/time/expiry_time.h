/* SPDX-License-Identifier: Apache-2.0 */
/* The expiry time and the floor (rule 4 in cluster_time.c). Private to the folder. Thread: loop. */
#ifndef NODE_EXPIRY_TIME_H
#define NODE_EXPIRY_TIME_H

#include "node/node.h"

#define TIME_MAX_MS 253402300799999ull /* end of the year 9999 */

/* Both are Unix times; 0: there is none. */
struct time_bounds {
    uint64_t expiry_ms, floor_ms;
};

struct expiry_time {
    struct time_bounds bounds;
    uint64_t unsure_ms;       /* the cluster time when the clocks were last far ahead of the floor */
    uint64_t advanced_ms;     /* boot clock when `bounds` last advanced, or were read from the store */
    uint64_t learns_until_ms; /* boot clock until which the node takes over the floor of others; 0: not begun */
    uint64_t stored_floor_ms; /* the floor on disk */
    uint64_t stored_at_ms;    /* monotonic time of that write */
    bool has_alarm;           /* this file has raised the alarm clock_jumped */
};

/* Reads the stored bounds. Errors: ERR_CORRUPT, ERR_DISK_FAILED */
MUST_USE enum err expiry_time_load(struct node *node, struct expiry_time *time, struct why *why);
/* Advances the bounds towards clocks_ms, the time that a majority confirms at boot_ms. `others` has the latest bounds
 * of the other members. */
void expiry_time_advance(struct expiry_time *time, uint64_t boot_ms, uint64_t clocks_ms, struct time_bounds others);
/* Returns true, once, after an operator has cleared the alarm. */
bool expiry_time_take_clearing(struct node *node, struct expiry_time *time);
/* Sets both bounds to clocks_ms, for which an operator vouches. */
void expiry_time_confirm(struct expiry_time *time, uint64_t boot_ms, uint64_t clocks_ms);
/* Stores the bounds when that is due, and raises or ends the alarm. Call it after expiry_time_advance. */
void expiry_time_report(struct node *node, struct expiry_time *time, uint64_t clocks_ms);

#endif
