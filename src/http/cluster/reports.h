/* SPDX-License-Identifier: Apache-2.0 */
/* Collects the reports of all nodes (node/report.h), so that this node can answer for the cluster. Private to this
 * directory. Thread: the request's. */
#ifndef HTTP_REPORTS_H
#define HTTP_REPORTS_H

#include "http/request/request.h"
#include "node/report.h"
#include "text/jtree.h"

enum { REPORTS_WAIT_MS = 1000 };

/* The report of one member, or the reason why there is none. */
struct reported {
    node_id node;
    const char *failure; /* NULL: `report` is valid */
    struct node_report report;
};

/* All of it is in the request's arena. */
struct reports {
    const struct node_cluster *cluster;
    struct reported *nodes; /* one for each of cluster->peers, in the same order */
    uint32_t count;
    void *arg; /* as passed to reports_collect */
};

typedef void reports_handler(struct request *req, const struct reports *reports);

/* Collects a report from each node of the cluster, and passes them to `next`, with `arg` in reports->arg. A node that
 * is known to be down, or does not answer within REPORTS_WAIT_MS, gets a `failure` in place of its report.
 *
 * Overwrites req->state. The calling handler must return after this call, because `next` continues the request. */
void reports_collect(struct request *req, reports_handler *next, void *arg);
/* Returns the value of `unreachable` for a reply: each member without a report, and the reason. */
json_t *reports_unreachable_json(const struct reports *reports);

#endif
