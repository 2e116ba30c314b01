/* SPDX-License-Identifier: Apache-2.0 */
/* The state of this folder; no other folder includes it. Thread: loop, unless a comment says otherwise. */
#ifndef NODE_CHECKS_STATE_H
#define NODE_CHECKS_STATE_H

#include "node/checks/checks.h"
#include "node/engine/engine.h"
#include "node/engine/overdue.h"

struct slot_checks {
    struct comparison *comparison; /* owned, digest.c; NULL: not needed yet */
    struct replica_check *check;   /* owned, check_slot.c; NULL: not needed yet */
    uint64_t hand_over_ms;         /* earliest attempt to hand over leadership before the next check */
    bool has_reported_lost_log;    /* since the start */
    uint64_t checked_ms;           /* last check for a damaged row; 0: none since the last install */
    uint64_t wait_ms;              /* between checked_ms and the next one */
    uint64_t copy_due_ms;          /* with a damaged table: the replica asks for no full copy before this time */
    uint64_t read_ms;              /* the last check of any kind began then; 0: none since the start */
    struct owed repair;
};

struct checks {
    struct slot_checks *slots; /* owned */

    struct check_job *job; /* owned: the running one; NULL: none */
    atomic_bool is_wanted; /* a job may be queued. Thread: any */
    bool is_own;           /* the queued job is the node's own, for the slots that it leads */
    bool has_moved;        /* the running job may have something to do */
    uint64_t interval_ms;  /* the option's value that due_ms was computed from */
    uint64_t due_ms;       /* the node begins no job of its own before this */

    uint64_t proposed;         /* CHECK commands so far */
    uint64_t cache_cleared_us; /* Thread: background, lane CHECK */
    uint32_t digest_at;        /* slot whose digest is compared next */
};

static inline struct slot_checks *checks_of(const struct group *group)
{
    return &group->node->checks->slots[group->slot];
}

void check_job_run(struct node *node);
void check_job_free(struct check_job *job); /* its calls have ended */
void check_job_second(struct node *node);

void check_slot_second(struct group *group);
void check_slot_forget(struct group *group);
void check_slot_free(struct group *group);
/* Did the last check find another digest here at that index? */
bool check_disagrees(const struct group *group, raft_index index, struct hash128 digest);

void damage_run(struct node *node);
void damage_second(struct node *node);

void digest_second(struct node *node);
void digest_forget(struct group *group);
/* A check found that this member's rows are not the right ones: quarantines it and orders an install. */
void digest_member_is_wrong(struct group *group, node_id member, raft_index index, struct hash128 right);
/* Rows of this replica are damaged: quarantines it. */
void digest_quarantine_damaged(struct group *group, const char *detail);

#endif
