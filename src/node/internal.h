/* SPDX-License-Identifier: Apache-2.0 */
/* Functions that the files of this folder share. They call every other folder of the module; no
 * folder calls them. Thread: loop, unless a comment says otherwise. */
#ifndef NODE_INTERNAL_H
#define NODE_INTERNAL_H

#include "node/calls/calls.h"
#include "node/catchup/catchup.h"
#include "node/checks/checks.h"
#include "node/driver.h"
#include "node/engine/group.h"
#include "node/erasure/erasure.h"
#include "node/jobs/compaction.h"
#include "node/jobs/jobs.h"
#include "node/members/members.h"
#include "node/upkeep/upkeep.h"
#include "raft/raft.h"

/* outage.c: slots without a majority */
struct outage {
    uint64_t since_ms; /* 0: there are none */
    bool is_logged;
};

/* node->driver: the state of the files in this folder. */
struct driver {
    uint64_t ticked_ms, second_ms; /* turn.c: the last tick, the last housekeeping */
    struct node_boot boot;         /* boot.c: for groups that are booted again; limits is owned */
    struct raft_options limits;
    struct tune *tune;   /* owned: tune.c */
    struct views *views; /* owned: stats.c; under view_lock */
    struct outage outage;
};

/* ---- boot.c: groups from what the store has -------------------------------------------------- */
MUST_USE enum err boot_groups(struct node *node, const struct node_boot *boot, struct why *why);

/* ---- turn.c ---------------------------------------------------------------------------------- */
/* Takes the time. After a long pause most ticks are skipped, and the groups must know this before they take
 * reads. */
void node_wake(struct node *node);

/* ---- intake.c -------------------------------------------------------------------------------- */
extern call_handler *const node_call_table[NODE_CALL_KINDS];

/* ---- job_requests.c -------------------------------------------------------------------------- */
/* Carries out NODE_CALL_JOB on this node, or forwards it to the node that it is for. */
void jobs_request(struct group *group, struct node_call *call);

/* ---- ready.c: updates of the groups' cores --------------------------------------------------- */
/* Takes the updates of all dirty groups and carries them out. */
void ready_run(struct node *node);
/* Sends packet now. An APPEND gets its entries here. */
void ready_send(struct group *group, const struct raft_packet *packet);
/* Followers learn of a commit with the next entries. Where none follow for NODE_COMMIT_REPORT_MS, a
 * packet of its own leaves: ready_report_commits sends those that are due, ready_commits_ms is when
 * the next one is. */
void ready_report_commits(struct node *node);
uint64_t ready_commits_ms(const struct node *node);

/* ---- outage.c -------------------------------------------------------------------------------- */
void outage_second(struct node *node);

/* ---- stats.c: copies of the state for other threads ------------------------------------------ */
void stats_new(struct node *node);
void stats_free(struct node *node);
void stats_publish(struct node *node);                                 /* of the groups that have changed */
void stats_slot_call(struct group *group, struct node_call *call);     /* NODE_CALL_SLOT */
void stats_replicas_call(struct group *group, struct node_call *call); /* NODE_CALL_REPLICAS */

/* ---- tune.c: options that change while the node runs ----------------------------------------- */
void tune_new(struct node *node);
void tune_free(struct node *node);
void tune_take(struct node *node); /* between two turns: puts the new values in force */

#endif
