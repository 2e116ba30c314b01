/* SPDX-License-Identifier: Apache-2.0 */
/* This node's copy of the cluster time. node.h has the functions that read it, and time/cluster_time.c sets it. Private
 * to the module. */
#ifndef NODE_CLOCK_H
#define NODE_CLOCK_H

#include <stdatomic.h>

#include "node/node.h"

#define TIME_NO_OFFSET INT64_MIN

/* The cluster time, as an offset: a Unix time minus the *boot clock* of this node (world.boot_ms, which never jumps).
 * Any thread may read the atomic members. */
struct node_clock {
    atomic_int_fast64_t offset_ms;
    atomic_int_fast64_t expiry_offset_ms; /* offset_ms while data may expire, else TIME_NO_OFFSET */
    atomic_uint_fast64_t untrusted_ms;    /* how far the time has jumped ahead without an operator's consent */
    atomic_bool is_known;                 /* see time_is_known */
    bool is_lacking;                      /* see time_is_lacking */
};

/* Returns whether this node may timestamp a command. False after the start until a majority of the clocks has
 * agreed, and while a forward jump of the clocks is not confirmed yet. Thread: any */
bool time_is_known(const struct node *node);
/* Returns whether this node has been without the time of a majority for some seconds, so that other nodes should lead
 * (rule 5 in cluster_time.c). Thread: the loop */
bool time_is_lacking(const struct node *node);
/* Returns whether data may expire: a majority confirms the time now, and the time has not jumped far ahead (rule 4
 * in cluster_time.c). Thread: any */
bool time_is_trusted(const struct node *node);

#endif
