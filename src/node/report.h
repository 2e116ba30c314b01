/* SPDX-License-Identifier: Apache-2.0 */
/* A node's *report*: what only this node knows about itself. Any node can ask another for its report
 * (NODE_QUESTION_REPORT), and so answer for the whole cluster. Thread: any. */
#ifndef NODE_REPORT_H
#define NODE_REPORT_H

#include "node/node.h"

/* The conditions under which a node is ready. */
enum node_ready_check {
    NODE_READY_STORE,
    NODE_READY_CLUSTER,
    NODE_READY_LEADERS,
    NODE_READY_REPLICAS,
    NODE_READY_DEGRADED,
    NODE_READY_STOPPING,
    NODE_READY_CHECKS
};

struct node_ready_result {
    enum err err;                     /* OK: the condition holds */
    char text[NODE_NOTICE_MAX_BYTES]; /* why it does not */
};

/* Evaluates each condition that a node must meet to be ready to serve. `cluster` is the state of that node, from
 * node_get_cluster. ret is indexed by enum node_ready_check. */
void node_check_ready(const struct node_cluster *cluster, struct node_ready_result ret[NODE_READY_CHECKS]);

struct node_report {
    uint8_t public_key[32];             /* verifies the node's statements in certificates of erasure */
    struct node_ready_result readiness; /* the first condition that does not hold, if any */
    struct node_alarm *alarms;
    struct node_job *jobs; /* as from node_list_jobs */
    uint32_t alarms_count, jobs_count;
    struct node_overdue overdue[NODE_WORKS]; /* blocked_by lives as long as the report */
};

/* Makes the report of this node. Its arrays are allocated in arena. Does not wait for the disk or the loop. */
void node_get_report(struct node *node, struct arena *arena, struct node_report *ret);
void node_report_encode(struct buf *out, const struct node_report *report);
/* Decodes a report; its arrays and strings are allocated in arena. Returns false if the answer is malformed or from a
 * newer build. */
bool node_report_decode(struct bytes answer, struct arena *arena, struct node_report *ret);

#endif
