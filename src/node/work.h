/* SPDX-License-Identifier: Apache-2.0 */
/* Background work that is late, as struct node_metrics reports it. Part of node.h. */
#ifndef NODE_WORK_H
#define NODE_WORK_H

#include <stdint.h>

/* The kinds of background work. */
enum node_work {
    NODE_WORK_PURGE,
    NODE_WORK_EXPIRY,
    NODE_WORK_REPAIR,
    NODE_WORK_JOB,
    NODE_WORK_RAFT_LOG,
    NODE_WORK_DELETE_LOG,
    NODE_WORK_CONSUMER, /* work of a client, not of a node: a consumer must confirm a delete */
    NODE_WORKS
};

/* The most overdue item of one kind of work. */
struct node_overdue {
    uint64_t ms;            /* by how much the item is late; 0: no item is late */
    int32_t slot;           /* -1: the item belongs to no slot */
    const char *blocked_by; /* what the item waits for; a static string */
};

#endif
