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
    NODE_WORK_CONSUMER, /* not the work of a node: a consumer must confirm a delete */
    NODE_WORKS
};

/* The oldest item of one kind that should be done by now. */
struct node_overdue {
    uint64_t ms;            /* by how much it is late; 0: there is none */
    int32_t slot;           /* -1: it belongs to no slot */
    const char *blocked_by; /* static string */
};

#endif
