/* SPDX-License-Identifier: Apache-2.0 */
/* Disk batches, whose parts disk.c describes. The disk thread runs one batch while the loop fills the next one. Private
 * to the module.
 *
 * Thread: loop, unless a comment says otherwise. */
#ifndef NODE_DISK_H
#define NODE_DISK_H

#include "base/blob.h"
#include "msg/msg.h"
#include "node/disk/space.h"
#include "node/driver.h"
#include "store/store.h"

struct group;

/* The kind of a struct disk_entry that the disk thread must still read from the log. No raft_entry_kind is 0. */
enum { DISK_ENTRY_NOT_LOADED = 0 };

/* A committed log entry that is to be applied. */
struct disk_entry {
    raft_index index;
    raft_term term;
    struct blob *payload;            /* owned; NULL if the entry is empty or not loaded */
    uint8_t kind;                    /* enum raft_entry_kind, or DISK_ENTRY_NOT_LOADED */
    bool is_from_log;                /* the disk thread has loaded the entry from the log on disk */
    bool is_wanted;                  /* a call waits for `result` */
    bool was_prefetched;             /* reads_for_parked has started a prefetch for the entry */
    uint8_t parkings;                /* how often the entry was parked because it needed a disk read */
    struct msg_result *result;       /* owned; set by the disk thread */
    struct store_snapshot *snapshot; /* owned; for a CHECK command, the state after the entry; set by the disk thread */
};

/* A *run*: consecutive committed entries of one slot, which are to be applied. */
struct disk_run {
    slot_id slot;
    uint32_t first, count; /* in disk_apply.entries */
    bool wants_digest;     /* the disk thread must fill `applied`, for the comparison with other replicas */
    /* Owned; set by the disk thread if an entry needs a damaged row: the error text. count is then reduced to the
     * number of entries before that entry. */
    char *damage;
    /* Set by the disk thread: number of entries after the first `count` that it left unapplied to avoid a disk read */
    uint32_t unapplied_count;
    struct row_applied applied; /* state after the last entry; set by the disk thread */
};

struct disk_apply {
    struct disk_entry *entries; /* owned */
    struct disk_run *runs;      /* owned; those of one slot are in log order */
    uint32_t entries_count, entries_capacity, runs_count, runs_capacity;
    uint64_t bytes; /* size of the entries that are in memory */
    bool reads_log; /* some entries must be read from the log on disk */
};

/* Identifies a write that a Raft core has requested. When the write batch is synced, seq is reported to the core
 * (raft_persisted). */
struct disk_ticket {
    slot_id slot;
    uint64_t seq;
    struct promise_row promise; /* what to record in the promise file once the write batch is synced */
    bool is_rewritten;          /* log entries were replaced, so the promised log position may have to be lowered */
};

struct disk_compaction {
    slot_id slot;
    raft_index to;
};

/* The last rows of an install. They are written before everything else in the batch. */
struct disk_installed {
    slot_id slot;
    struct raft_pos target;
    struct store_batch *batch; /* owned */
};

/* The part WRITE: one write batch for all groups. */
struct disk_write {
    struct store_batch *batch;           /* owned */
    struct disk_ticket *tickets;         /* owned */
    struct disk_compaction *compactions; /* owned */
    uint32_t tickets_count, tickets_capacity, compactions_count, compactions_capacity;
    bool wants_sync; /* a packet or a call waits for this write batch */
    /* disk_move_log: 1 + the slot whose entries are written again; 0: none */
    uint32_t moved_slot_plus_1;
    bool renews_log; /* disk_renew_log was called */
    /* Replacing the log's files takes several batches. The loop sets this flag to request the next step; the disk
     * thread leaves it set if more steps remain */
    bool continues_renewal;
    uint64_t since_ms; /* when the first row was added; 0: nothing to write */
};

/* Work that code of other directories runs on the disk thread. The owner embeds this struct in its own. After done or
 * forget, the task belongs to its owner again. */
struct disk_task {
    struct list link;
    slot_id slot;
    bool is_held; /* INSTALL: this task and the later tasks of its slot must not run yet */
    /* Thread: disk. batch: for a WRITE task, the write batch that is written next; otherwise NULL. An error stops the
     * node. */
    enum err (*run)(struct disk_task *task, struct store_batch *batch, struct why *why);
    void (*done)(struct disk_task *task);   /* called on the loop after run */
    void (*forget)(struct disk_task *task); /* called instead of done if the task is dropped or the node stops */
};

struct node_disk_batch {
    struct node *node;
    struct disk_apply apply;
    struct disk_write write;
    struct list install_tasks, write_tasks; /* struct disk_task */
    struct disk_installed *installed;       /* owned */
    uint32_t installed_count, installed_capacity;
    /* Which parts the batch has. Constant while the disk thread has the batch */
    bool has_install, has_apply, has_write, has_upkeep;
    enum node_disk_part part_to_run;    /* NODE_DISK_PARTS: none is left. Thread: disk */
    enum node_disk_part part_to_report; /* the first part whose result the loop has not handled */
    bool has_failed;                    /* a part failed; the parts after it are skipped. Thread: disk */
    uint64_t write_began_us;            /* when the part before WRITE ended, or the batch was submitted */
    /* results of each part */
    enum err err[NODE_DISK_PARTS];
    struct why why[NODE_DISK_PARTS];
    uint64_t sync_us, sync_bytes;   /* what WRITE has appended to the Raft log, and how long that took */
    uint64_t planned_bytes;         /* what UPKEEP is to preallocate */
    struct space_measurement space; /* the free space that UPKEEP has measured */
};

/* node->disk */
struct disk {
    struct node_disk_batch batches[2];
    struct node_disk_batch *filling;   /* the next batch, which the loop is adding to */
    struct node_disk_batch *in_flight; /* the batch that the disk thread is running; NULL: none */
    struct disk_apply *parked;         /* owned array, by slot: committed entries that wait for a prefetch */
    uint64_t in_flight_since_ms;
    uint64_t late_ms;          /* when work was last late, while the alarm slow_disk is raised; otherwise 0 */
    atomic_bool has_applied;   /* set by the disk thread after each entry that it applies; cleared by disk_watch */
    atomic_uint batch_reads;   /* store_count_reads of the disk batches */
    unsigned seen_batch_reads; /* by disk_watch */
    uint64_t progress_age_ms;  /* the age of in_flight when disk_watch last saw it apply or read */
    uint64_t backlog_age_ms;   /* likewise for store_is_backlogged */
    bool is_read_hanging;      /* a read is overdue now */
    bool upkeep_due;           /* the next batch must have the part UPKEEP */
};

void disk_new(struct node *node);
/* Drops all unfinished tasks, and calls their `forget` callbacks. Call it before the owners of the tasks are freed, and
 * disk_free after that. No batch may be running. */
void disk_forget_tasks(struct node *node);
void disk_free(struct node *node);

/* ---- filling the next batch ----------------------------------------------------------------- */
/* Adds an empty run to the next batch, or behind the parked entries of the slot. */
struct disk_run *disk_add_run(struct node *node, slot_id slot);
/* Adds an entry to `run`, which must be the last run that was added. Takes ownership of the payload. */
void disk_add_entry(struct node *node, struct disk_run *run, struct disk_entry entry);
/* Adds a ticket to the next batch. Returns the ticket, zeroed, for the caller to fill in. */
struct disk_ticket *disk_add_ticket(struct node *node);
/* Records that the next write batch removes the slot's log entries through `to`. */
void disk_add_compaction(struct node *node, slot_id slot, raft_index to);
/* Adds the last rows of an install, which brings the replica to the log position `target`. Takes ownership of rows.
 * The install's ticket must be added in the same turn of the loop, so that the same batch syncs the rows. */
void disk_add_installed(struct node *node, slot_id slot, struct raft_pos target, struct store_batch *rows);
/* Adds a task to the INSTALL or WRITE part of the next batch. A WRITE task adds its rows to the write batch. Tasks of
 * one part run in the order they were added. */
void disk_add_task(struct node *node, enum node_disk_part part, struct disk_task *task);
/* These functions drop the group's entries and INSTALL tasks that are not submitted yet. Call them when the
 * replica's state is about to be replaced. */
void disk_drop_applies(struct group *group);
void disk_drop_tasks(struct group *group);
/* Returns the write batch of the next disk batch, and schedules its write. The caller must add a row. */
struct store_batch *disk_write_batch(struct node *node);
void disk_want_sync(struct node *node);   /* makes the write due at once, instead of after NODE_LAZY_SYNC_MS */
void disk_want_upkeep(struct node *node); /* schedules the part UPKEEP, which measures the free space */
/* Writes the slot's log entries again at the end of the log, so that old log files can be deleted. One slot per
 * batch. */
void disk_move_log(struct node *node, slot_id slot);
/* Starts a *renewal*: replaces the files of the Raft log, so that no removed entry stays on disk. */
void disk_renew_log(struct node *node);
void disk_continue_renewal(struct node *node);    /* requests the next step of the renewal */
bool disk_batch_is_full(const struct node *node); /* true: collect no more output of the cores */

/* ---- parked entries: committed, but waiting for a prefetch (reads.h) ------------------------- */
/* Called when the finished batch `from` has left some of the group's entries unapplied, because they need a disk read.
 * Parks these entries. Entries must be applied in log order, so the group's entries that are already queued in the next
 * batch are parked too. */
void disk_park(struct group *group, struct disk_apply *from);
struct disk_apply *disk_parked(const struct group *group); /* returns the parked entries, in log order */
bool disk_is_parked(const struct group *group);
void disk_resume(struct group *group); /* moves the parked entries to the next batch */
/* Returns whether the disk thread may be using the state machine (node->msg). If not, the loop may use node->msg until
 * disk_hand_over. */
bool disk_uses_state_machine(const struct node *node);

/* ---- submitting a batch --------------------------------------------------------------------- */
/* Submits the filled batch to the disk thread, unless the thread is busy, no work is due, or space is lacking. */
void disk_hand_over(struct node *node);
bool disk_is_idle(const struct node *node); /* no batch is running, and no work is due */
/* Returns the batch's first part at or after `part`, or NODE_DISK_PARTS if there is none. */
uint8_t disk_part_from(const struct node_disk_batch *batch, unsigned part);
/* Each disk_*_clear function empties one part of a finished batch, so that the batch can be filled again. */
void disk_apply_clear(struct node *node, struct disk_apply *apply);
void disk_write_clear(struct disk_write *write);
void disk_installed_clear(struct node_disk_batch *batch);

/* ---- detecting a slow disk ------------------------------------------------------------------- */
/* Checks how long writes and reads are taking. Raises or ends the alarm slow_disk, and tells the Raft cores if that
 * changes whether this node may lead. Stops the node if a disk batch is stuck. Call it at each tick. */
void disk_watch(struct node *node);
/* Reports that the loop was paused for ms, so that this time is not blamed on the running disk batch. */
void disk_discount_pause(struct node *node, uint64_t ms);
/* Reports to every Raft core whether this node may lead (health_may_lead), and how much disk space is free. */
void disk_report(struct node *node);

#endif
