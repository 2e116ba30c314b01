/* SPDX-License-Identifier: Apache-2.0 */
/* Functions that the files directly in src/node share. These files call all subdirectories of the module, and no
 * subdirectory calls them. Thread: loop, unless a comment says otherwise. */
#ifndef NODE_INTERNAL_H
#define NODE_INTERNAL_H

#include "node/calls/calls.h"
#include "node/catchup/catchup.h"
#include "node/checks/checks.h"
#include "node/driver.h"
#include "node/erasure/erasure.h"
#include "node/jobs/check_job.h"
#include "node/jobs/compaction.h"
#include "node/jobs/delete_job.h"
#include "node/jobs/jobs.h"
#include "node/members/members.h"
#include "node/state/group.h"
#include "node/upkeep/upkeep.h"
#include "raft/raft.h"

/* outage.c: slots without a majority */
struct outage {
    uint64_t since_ms; /* since when some slot has had no majority; 0: all have one */
    bool is_logged;
};

/* node->driver: the state of the files directly in src/node. */
struct driver {
    uint64_t last_tick_ms, last_each_second_ms; /* turn.c: time of the last tick, and of the last once-a-second work */
    struct node_boot boot; /* boot.c: kept for groups that are started again; boot.limits points to `limits` */
    struct raft_options limits;
    struct tune *tune;   /* owned: tune.c */
    struct views *views; /* owned: stats.c; under view_lock */
    struct outage outage;
};

/* ---- boot.c: loading the groups from the store ----------------------------------------------- */
/* Reads all slots from the store, and creates their Raft cores. Also writes what the stored state lacks, such as the
 * first configuration of a new slot. */
MUST_USE enum err boot_groups(struct node *node, const struct node_boot *startup, struct why *why);

/* ---- turn.c ---------------------------------------------------------------------------------- */
/* Updates node->now_ms. If the process was paused or the machine was suspended, tells the Raft cores for how long,
 * because this node may have missed writes meanwhile. */
void node_update_clock(struct node *node);

/* ---- intake.c -------------------------------------------------------------------------------- */
/* The function that carries out each kind of call. */
extern call_handler *const node_call_table[NODE_CALL_KINDS];

/* ---- node_requests.c ------------------------------------------------------------------------- */
/* Answers a request to one particular node (NODE_CALL_QUESTION), or forwards it if call->question.node is another node. The
 * request concerns no slot, but every call must name one, so callers use slot 0. `group` is that slot. */
void node_request_call(struct group *group, struct node_call *call);

/* ---- ready.c: updates of the Raft cores ------------------------------------------------------ */
/* Carries out the updates of the groups in node->dirty. */
void ready_run(struct node *node);
/* Sends the packet now. For an APPEND, first loads the entries that the packet names. */
void ready_send(struct group *group, const struct raft_packet *packet);
/* Followers normally learn the commit index with the next entries. If none follow within NODE_COMMIT_REPORT_MS, the
 * index is sent in its own packet. ready_report_commits sends the packets that are due. ready_next_report_ms returns
 * when the next one is due, or UINT64_MAX if none is scheduled. */
void ready_report_commits(struct node *node);
uint64_t ready_next_report_ms(const struct node *node);

/* ---- outage.c -------------------------------------------------------------------------------- */
/* Logs the beginning and the end of an outage. Call it once a second. */
void outage_log_changes(struct node *node);

/* ---- stats.c: copies of the state for other threads ------------------------------------------ */
void stats_new(struct node *node);
void stats_free(struct node *node);
void stats_publish(struct node *node); /* publishes the gauges and the groups that have changed */
/* Carries out NODE_CALL_SLOT: answers with the status of the slot, as its leader sees it. */
void stats_slot_call(struct group *group, struct node_call *call);
/* Carries out NODE_CALL_REPLICAS: answers with how far each replica of the slot has applied and purged. */
void stats_replicas_call(struct group *group, struct node_call *call);

/* ---- tune.c: options that change while the node runs ----------------------------------------- */
void tune_new(struct node *node);
void tune_free(struct node *node);
void tune_apply(struct node *node); /* applies the values of node_tune; call it at the beginning of a turn */

#endif
