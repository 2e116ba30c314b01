/* SPDX-License-Identifier: Apache-2.0 */
/* Jobs for the disk thread. One job is with the disk thread while the loop fills the next one.
 * Private to the module. Thread: loop, unless a comment says otherwise. */
#ifndef NODE_DISK_H
#define NODE_DISK_H

#include "base/blob.h"
#include "msg/msg.h"
#include "node/driver.h"
#include "node/engine/space.h"
#include "store/store.h"

struct group;

struct disk_entry {
    raft_index index;
    raft_term term;
    struct blob *payload;            /* owned; NULL with kind 0: the disk thread reads it from the store */
    uint8_t kind;                    /* enum raft_entry_kind; 0: unknown */
    bool is_from_log;                /* the disk thread has read it */
    bool is_wanted;                  /* a call waits for result */
    bool was_looked_at;              /* by reads_for_parked */
    uint8_t parkings;                /* how often it was the first parked entry */
    struct msg_result *result;       /* owned; set by the disk thread */
    struct store_snapshot *snapshot; /* owned; CHECK: the state after it; set by the disk thread */
};

/* Consecutive committed entries of one slot. */
struct disk_run {
    slot_id slot;
    uint32_t first, count; /* in disk_apply.entries */
    bool wants_state;      /* fill applied, for comparison with other replicas */
    /* Owned; set by the disk thread: the entry after the last applied one needs a damaged row.
     * count is then the number of entries before it. */
    char *damage;
    /* Set by the disk thread: so many entries after those of count are not applied, because one would wait for a table */
    uint32_t waiting;
    struct row_applied applied; /* state after the last entry; set by the disk thread */
};

struct disk_apply {
    struct disk_entry *entries; /* owned */
    struct disk_run *runs;      /* owned; those of one slot are in log order */
    uint32_t entries_count, entries_capacity, runs_count, runs_capacity;
    uint64_t bytes; /* of the entries that are in memory */
    bool reads_log; /* others are not */
};

/* A persist ticket of one slot, complete when the batch is synced. */
struct disk_ticket {
    slot_id slot;
    uint64_t seq;
    struct promise_row promise;
    bool is_rewritten; /* entries were replaced: the promise may be lower than the one before */
};

struct disk_compaction {
    slot_id slot;
    raft_index to;
};

/* The last rows of an install. They are written before everything else in the job. */
struct disk_installed {
    slot_id slot;
    struct raft_pos target;
    struct store_batch *batch; /* owned */
};

/* One batch for all groups. */
struct disk_write {
    struct store_batch *batch;           /* owned */
    struct disk_ticket *tickets;         /* owned */
    struct disk_compaction *compactions; /* owned */
    uint32_t tickets_count, tickets_capacity, compactions_count, compactions_capacity;
    bool wants_sync;        /* something waits for it */
    uint32_t moved;         /* slot + 1 whose entries are written again; 0: none */
    bool renews_log;        /* leave no removed entries in the files of the log */
    bool continues_renewal; /* before the write: it does the next step of that; after it: a step is left */
    uint64_t since_ms;      /* when the first row was added; 0: nothing to write */
};

/* Work of another folder on the disk thread. The owner embeds this struct in its own. After done or
 * forget the task belongs to its owner again. */
struct disk_task {
    struct list link;
    slot_id slot;
    bool is_held; /* INSTALL: it does not run yet, nor do later tasks of the slot */
    /* Thread: disk. batch: the batch that is written next (a WRITE task), or NULL. An error ends
     * the node. */
    enum err (*run)(struct disk_task *task, struct store_batch *batch, struct why *why);
    void (*done)(struct disk_task *task);   /* it has run */
    void (*forget)(struct disk_task *task); /* it will not run, or the node has failed */
};

struct node_disk_job {
    struct node *node;
    struct disk_apply apply;
    struct disk_write write;
    struct list install_tasks, write_tasks; /* struct disk_task */
    struct disk_installed *installed;       /* owned */
    uint32_t installed_count, installed_capacity;
    /* Constant while the disk thread has the job */
    bool has_install, has_apply, has_write, has_care;
    uint8_t next;      /* enum node_disk_part: the next part to run. Thread: disk */
    uint8_t delivered; /* enum node_disk_part: the next part to report */
    bool has_failed;   /* a part failed; the parts after it are skipped. Thread: disk */
    /* results of each part */
    enum err err[NODE_DISK_PARTS];
    struct why why[NODE_DISK_PARTS];
    struct space_seen space; /* of CARE */
};

/* node->disk */
struct disk {
    struct node_disk_job jobs[2];
    struct node_disk_job *filling;
    struct node_disk_job *flying; /* with the disk thread; NULL: none */
    struct disk_apply *parked;    /* owned array, by slot: entries that wait for reads */
    uint64_t flying_since_ms, slow_seen_ms, late_seen_ms;
    bool is_hanging; /* a write or a read is overdue now */
    bool is_slow;    /* or was within NODE_DISK_CALM_MS */
    bool care_due;
    bool is_late;   /* work has lately waited long for the read threads */
    bool is_outrun; /* and other nodes were much faster */
    struct race {   /* of this node and its followers, to apply a parked entry */
        slot_id slot;
        raft_index index; /* 0: none is running */
        uint64_t age_ms;
        bool has_quick_peer;
    } race;
    uint32_t races_lost;
    uint64_t race_lost_ms, race_resume_ms;
};

void disk_new(struct node *node);
/* Call it before the owners of tasks are freed, and then disk_free. No job is with the disk thread. */
void disk_forget_tasks(struct node *node);
void disk_free(struct node *node);

/* ---- filling the next job -------------------------------------------------------------------- */
/* Adds an empty run to the next job, or behind the parked entries of the slot. */
struct disk_run *disk_add_run(struct node *node, slot_id slot);
/* To the last run that was added. Takes the payload. */
void disk_add_entry(struct node *node, struct disk_run *run, struct disk_entry entry);
struct disk_ticket *disk_add_ticket(struct node *node);
void disk_add_compaction(struct node *node, slot_id slot, raft_index to);
/* Takes batch. The ticket of the install must be added in the same turn. */
void disk_add_installed(struct node *node, slot_id slot, struct raft_pos target, struct store_batch *batch);
/* Runs task in that part of a job: INSTALL, or WRITE, where it adds its rows to the batch. Tasks of
 * one part run in the order they were added. */
void disk_add_task(struct node *node, enum node_disk_part part, struct disk_task *task);
/* Drops the entries and INSTALL tasks of group that are not with the disk thread yet: its state is
 * replaced. */
void disk_drop_applies(struct group *group);
void disk_drop_tasks(struct group *group);
/* The batch being filled. The caller must add a row. */
struct store_batch *disk_batch(struct node *node);
void disk_want_sync(struct node *node);
void disk_want_care(struct node *node); /* look at the free space soon */
/* Writes the slot's log entries again, so that they do not keep old files. One slot per job. */
void disk_move_log(struct node *node, slot_id slot);
void disk_renew_log(struct node *node); /* leaves no removed entries in its files */
void disk_continue_renewal(struct node *node);
bool disk_is_full(const struct node *node); /* take no more updates in this turn */

/* ---- entries that wait for reads (reads.h) --------------------------------------------------- */
/* Takes the waiting entries of the group from a job that has run, and its later ones from the next job. */
void disk_park(struct group *group, struct disk_apply *from);
struct disk_apply *disk_parked(const struct group *group); /* entries are in log order */
bool disk_is_parked(const struct group *group);
void disk_resume(struct group *group); /* adds them to the next job */
/* Whether the disk thread may be using the state machine. Otherwise the loop may, until disk_hand_over. */
bool disk_uses_msg(const struct node *node);

/* ---- handing over ---------------------------------------------------------------------------- */
/* Gives the filled job to the disk thread, unless that is busy or nothing is due. */
void disk_hand_over(struct node *node);
bool disk_is_idle(const struct node *node); /* no job is with the disk thread, and none is due */
/* The first part at or after part that job has; NODE_DISK_PARTS: none. */
uint8_t disk_part_from(const struct node_disk_job *job, unsigned part);
/* Empty what the disk thread has completed. */
void disk_apply_clear(struct node *node, struct disk_apply *apply);
void disk_write_clear(struct disk_write *write);
void disk_installed_clear(struct node_disk_job *job);

/* ---- the guard ------------------------------------------------------------------------------- */
void disk_watch(struct node *node); /* each tick: raises and ends the alarm slow_disk */
/* The loop did not run for ms: that time does not count as a slow write. */
void disk_overslept(struct node *node, uint64_t ms);
bool disk_is_slow(const struct node *node);
/* Reports to every group whether this node may lead, and its free space. */
void disk_report(struct node *node);

#endif
