/* SPDX-License-Identifier: Apache-2.0 */
/* This node's copy of the cluster time. node.h has the functions that read it, and time/cluster_time.c sets it. Private
 * to the module. */
#ifndef NODE_CLOCK_H
#define NODE_CLOCK_H

#include <stdatomic.h>

#include "node/node.h"

#define TIME_NO_OFFSET INT64_MIN

enum {
    TIME_STEP_MS = 5000,   /* clocks that differ by at most this much agree */
    TIME_LAG_MS = 1000,    /* deletes *lag* if the expiry time is further behind the time of reads */
    TIME_ALARM_MS = 300000 /* a lag of this size raises the alarm clock_jumped */
};

/* The cluster time, as an offset: a Unix time minus the *boot clock* of this node (world.boot_ms, which never jumps).
 * Any thread may read the atomic members. */
struct node_clock {
    atomic_int_fast64_t offset_ms;
    atomic_int_fast64_t expiry_offset_ms, floor_offset_ms; /* time/expiry_time.c */
    atomic_uint_fast64_t unsure_ms;                        /* likewise; a Unix time */
    atomic_int_fast64_t pending_offset_ms; /* of the majority while its step is pending, else TIME_NO_OFFSET */
    /* of this node's own clock when a majority confirmed the time; TIME_NO_OFFSET: none does */
    atomic_int_fast64_t judged_offset_ms;
    atomic_bool is_confirmed; /* see time_is_confirmed */
    atomic_bool is_known;     /* see time_is_known */
    bool is_lacking;          /* see time_is_lacking */
};

/* Returns whether this node may timestamp a command. False after the start until a majority of the clocks has
 * agreed, and while a forward jump of the clocks is not confirmed yet. Thread: any */
bool time_is_known(const struct node *node);
/* Returns whether this node has been without the time of a majority for some seconds, so that other nodes should lead
 * (rule 5 in cluster_time.c). Thread: the loop */
bool time_is_lacking(const struct node *node);
/* Returns whether a majority confirms the time now, so that data may be deleted by age. Thread: any */
bool time_is_confirmed(const struct node *node);
/* Returns the expiry time, also while the time is not confirmed. Thread: any */
uint64_t time_of_expiry_ms(const struct node *node);

#endif
