/* SPDX-License-Identifier: Apache-2.0 */
/* Removes the bytes of deleted messages from the files of this node.
 *
 * No read returns a message after its delete, but its bytes stay in tables of RocksDB and in the Raft log. A pass takes
 * the slots that are due (purge_due.c), each up to its applied index, and has four steps:
 *
 *   TABLES  RocksDB rewrites the tables that have the deleted keys (purge_keys.c, store_purge).
 *   LOG     The slots remove the applied entries from their Raft logs. Members that are up get some time to receive them.
 *   FILES   The log begins new files and deletes the old ones.
 *   SAVE    Each slot stores its new position, with the time.
 *
 * A position states: at this time, no file of this node had a message that was deleted up to this log index, nor any log
 * entry up to it. What comes later cannot make that false. So a position goes back only when the replica loses its rows:
 * when it is removed, or replaced by an older one. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/engine/background.h"
#include "node/engine/cluster_time.h"
#include "node/engine/disk.h"
#include "node/engine/limits.h"
#include "node/erasure/purge_state.h"
#include "node/upkeep/upkeep.h"
#include "sys/failpoint.h"
#include "sys/log.h"

enum step { STEP_NONE, STEP_TABLES, STEP_LOG, STEP_FILES, STEP_SAVE };

struct purge {
    struct purge_slot *slots; /* owned */
    uint8_t step;             /* enum step */
    const char *blocked_by;   /* static string: what this pass waits for; NULL: nothing */
    const char *postponed_by; /* static string: why the last pass could not rewrite the tables, or NULL */
    uint64_t resume_ms;       /* no pass begins earlier */
    uint32_t next;            /* slot that is read next without an event */
    uint64_t looked_ms, began_ms, step_ms, retry_ms;
    uint64_t clean_ms;   /* cluster time at which the files were clean */
    uint32_t newest_log; /* the files up to this one are to be deleted */
    struct disk_task task;
    bool is_saving;

    struct node_background_job job;
    bool is_busy; /* the background thread owns the fields below */
    struct store_purge files;
    struct purge_part *parts; /* owned; room for all slots */
    uint32_t parts_count;
    const char *kept_by;
    enum err err;
    struct why why;
};

struct purge_slot *purge_slot_of(const struct group *group)
{
    return &group->node->purge->slots[group->slot];
}

/* ---- positions ------------------------------------------------------------------------------- */

/* Returns the slot with its position. A position with a time and without an index is that of a removed replica. */
static struct purge_slot *load(struct group *group)
{
    struct purge_slot *slot = purge_slot_of(group);
    if (slot->is_loaded)
        return slot;
    enum err err = store_get_mark(group->node->store, group->slot, STORE_SLOT_PURGED, &slot->purged);
    slot->is_loaded = true;
    slot->is_dropped = slot->purged.log_index == 0 && slot->purged.time_ms != 0;
    slot->dropped_ms = group->node->now_ms;
    if (err == ERR_CORRUPT) { /* no other replica has this position, so the whole slot is purged again */
        purge_dropped(group);
        damage_found(group->node, group->slot);
    } else if (err != OK) {
        node_fail(group->node, err, "cannot read which deletes are purged");
    }
    return slot;
}

void purge_dropped(struct group *group)
{
    struct purge_slot *slot = purge_slot_of(group);
    struct store_batch *batch = disk_batch(group->node);
    if (MUTANT(purge_members_only))
        return;
    slot->purged = (struct row_mark){.log_index = 0, .time_ms = 1};
    slot->dropped_ms = group->node->now_ms;
    slot->is_loaded = slot->is_dropped = true;
    slot->is_taken = false;
    slot->times_floor = 0;
    slot->counts = (struct purge_counts){0};
    store_remove_purge_times(batch, group->slot, UINT64_MAX);
    store_put_purged(batch, group->slot, slot->purged);
}

void purge_put_mark(struct group *group, enum store_slot_key kind, raft_index index)
{
    store_put_mark(disk_batch(group->node), group->slot, kind, (struct row_mark){index, node_time_ms(group->node)});
}

void purge_discarded(struct group *group, raft_index from)
{
    if (!MUTANT(discarded_stays))
        purge_put_mark(group, STORE_SLOT_REMAINS, from);
}

void purge_replaced(struct group *group, raft_index index, bool is_full)
{
    struct purge_slot *slot = load(group);
    /* An install discards log entries, and can bring ended jobs. A delta also removes dedup rows, and a full copy all. */
    enum store_slot_key kind = group->applied == 0 ? STORE_SLOT_REMAINS
                               : is_full           ? STORE_SLOT_REPLACED
                                                   : STORE_SLOT_EXPIRED;
    purge_put_mark(group, kind, MAX(index, group->applied + (group->last.index > group->applied)));
    bool is_older = slot->purged.log_index > index || (slot->is_taken && slot->target > index);
    if ((is_older && !MUTANT(purge_survives_install)) || MUTANT(install_forgets_purges))
        purge_dropped(group);
    if (!MUTANT(purge_needs_event)) /* the install can end before the next look */
        purge_look(group);
    slot->is_taken &= group->node->purge->is_saving; /* other slots do not wait for the install */
    slot->counts = (struct purge_counts){0};
}

raft_index purge_get(struct group *group)
{
    const struct purge_slot *slot = load(group);
    return slot->due.since_ms != 0 && MUTANT(request_takes_back_purge) ? 0 : slot->purged.log_index;
}

uint64_t purge_get_time(struct group *group, raft_index index)
{
    struct row_mark first, last = load(group)->purged;
    purge_slot_of(group)->due.is_urgent |= MUTANT(read_starts_purge);
    if (index == 0 || index > last.log_index)
        return 0;
    enum err err = store_find_purge_time(group->node->store, group->slot, index, &first);
    if (err != OK && err != ERR_NOT_FOUND && err != ERR_CORRUPT)
        node_fail(group->node, err, "cannot read when a delete was purged");
    /* If the time is gone or damaged, that of the last purge is true as well. */
    return err == OK && !MUTANT(purged_at_moves) ? first.time_ms : last.time_ms;
}

bool purge_has_removed_rows(struct group *group)
{
    bool has_entries = replica_is_removed(group) && group->last.index > group->base.index; /* after a crash */
    return load(group)->is_dropped || has_entries;
}

const char *purge_blocked_by(const struct group *group)
{
    const struct purge *purge = group->node->purge;
    const struct purge_slot *slot = purge_slot_of(group);
    if (slot->due.since_ms == 0 && !slot->is_dropped)
        return NULL;
    return purge->postponed_by != NULL ? purge->postponed_by : purge->blocked_by;
}

/* ---- which slots a pass takes ----------------------------------------------------------------- */

/* Finds out what each slot has to purge. Events only say which slots to read first: each one is also read in turn. */
static void look(struct node *node)
{
    struct purge *purge = node->purge;
    uint64_t max_records = NODE_PURGE_COUNT_MAX;
    for (uint32_t i = 0; i <= node->groups_count / NODE_COMPACT_GROUPS && !MUTANT(purge_needs_event); i++) {
        purge_look(&node->groups[purge->next]);
        purge->next = (purge->next + 1) % node->groups_count;
    }
    for (struct group *group = node->groups; group < node->groups + node->groups_count && !node->is_failed; group++) {
        struct purge_slot *slot = load(group);
        enum err err = purge_due_read(group, slot);
        if (err == OK && replica_is_complete(group))
            err = purge_counts_read(group, slot, &max_records);
        if (err == ERR_CORRUPT) {
            purge_look(group);
            damage_found(node, group->slot);
        } else if (err != OK) {
            node_fail(node, err, "cannot read which deletes are purged");
        }
    }
}

/* The log of the slot cannot be shortened before its install has ended. And until the disk thread has removed the rows of a
 * replica, the new tables would have them too. */
static bool must_wait(const struct group *group)
{
    return (group->state == REPLICA_INSTALLING && group->applied > group->base.index) ||
           (group->state == REPLICA_REMOVING && !MUTANT(purge_before_removal));
}

/* A pass for urgent deletes has only their slots, so that it is short, unless other deletes are due as well. Returns
 * false if nothing is due. */
static bool take_slots(struct node *node)
{
    struct purge *purge = node->purge;
    bool has_urgent = false, has_old = false;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct purge_slot *slot = &purge->slots[i];
        bool is_ready = purge_is_due(node, slot) && !must_wait(&node->groups[i]);
        has_urgent |= is_ready && slot->due.is_urgent;
        has_old |= is_ready && !slot->due.is_urgent;
    }
    bool takes_all = has_old && !(has_urgent && MUTANT(purge_urgent_only));
    purge->parts_count = 0;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct purge_slot *slot = &purge->slots[i];
        /* An install can write messages after the tables were purged. */
        slot->target = !replica_is_complete(&node->groups[i]) ? 0 : node->groups[i].applied;
        bool is_pending = (slot->due.since_ms != 0 || slot->is_dropped) && !must_wait(&node->groups[i]);
        slot->is_taken = is_pending && (slot->due.is_urgent || takes_all);
        if (slot->is_taken) {
            purge_counts_begin_pass(&slot->counts);
            purge->parts[purge->parts_count++] =
                (struct purge_part){i, slot->purged.log_index, slot->target, slot->is_dropped};
        }
    }
    return has_urgent || has_old;
}

/* ---- a pass ---------------------------------------------------------------------------------- */

static void begin_step(struct node *node, enum step step)
{
    struct purge *purge = node->purge;
    purge->step = (uint8_t)step;
    purge->step_ms = node->now_ms;
    purge->retry_ms = 0;
    purge->blocked_by = NULL;
}

static void end_pass(struct node *node)
{
    struct purge *purge = node->purge;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct purge_slot *slot = &purge->slots[i];
        purge_counts_end_pass(&slot->counts, false);
        slot->is_taken = false;
    }
    store_purge_done(&purge->files);
    begin_step(node, STEP_NONE);
}

/* Ends a pass that cannot continue. The next one has what is due then. */
static void postpone(struct node *node, const char *cause, uint64_t pause_ms)
{
    struct purge *purge = node->purge;
    if (purge->postponed_by != cause || pause_ms == NODE_PURGE_PAUSE_MS)
        log_warn("node", "the purge of deleted messages is postponed", "blocked_by=%s", cause);
    end_pass(node);
    purge->postponed_by = cause;
    purge->resume_ms = node->now_ms + pause_ms;
}

static void begin_log_step(struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count; i++)
        node->purge->slots[i].log_to = node->groups[i].applied;
    begin_step(node, STEP_LOG);
}

static void files_run(struct node_background_job *job)
{
    struct purge *purge = job->node->purge;
    bool has_keys = purge->files.ranges_count > 0;
    for (uint32_t i = 0; i < purge->parts_count && !has_keys; i++)
        purge_add_keys(job->node->store, job->node->msg, &purge->parts[i], NODE_PURGE_RANGES_MAX / purge->parts_count,
                       &purge->files);
    purge->err = store_purge(job->node->store, &purge->files, &purge->kept_by, &purge->why);
}

static void files_done(struct node_background_job *job)
{
    struct node *node = job->node;
    struct purge *purge = node->purge;
    assert(purge->is_busy);
    purge->is_busy = false;
    if (purge->err == ERR_CORRUPT) { /* it is repaired first */
        postpone(node, "damaged_table", 0);
    } else if (purge->err == ERR_DISK_FULL) { /* attempts take a tenth of the time at most */
        uint64_t took_ms = node->now_ms - purge->step_ms;
        postpone(node, "disk", 10 * (MIN(took_ms, NODE_PURGE_PAUSE_MS)));
    } else if (purge->err != OK) { /* store_poll reports errors of the database */
        log_warn("node", "cannot purge deleted messages, trying again later", "detail=%s", LOG_QUOTED(purge->why.text));
        postpone(node, "error", NODE_PURGE_PAUSE_MS);
    } else if (purge->kept_by != NULL && !MUTANT(purge_blind)) {
        purge->postponed_by = NULL;
        purge->blocked_by = purge->kept_by;
        purge->retry_ms = node->now_ms + NODE_PURGE_RETRY_MS;
    } else {
        purge->postponed_by = NULL;
        begin_log_step(node);
    }
}

static void files_forget(struct node_background_job *job)
{
    job->node->purge->is_busy = false;
}

/* Returns whether the logs are short enough. The entries of slots that are not taken may stay. Without them, fewer
 * entries have to be written again. */
static bool shorten_logs(struct node *node)
{
    struct purge *purge = node->purge;
    bool is_patient = node->now_ms - purge->step_ms < NODE_PURGE_WAIT_MS;
    const char *blocked_by = NULL;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const char *why = raft_log_shorten(&node->groups[i], purge->slots[i].log_to, is_patient);
        if (why != NULL && (is_patient || purge->slots[i].is_taken))
            blocked_by = why;
    }
    purge->blocked_by = blocked_by;
    return blocked_by == NULL;
}

static void replace_log_files(struct node *node)
{
    struct purge *purge = node->purge;
    uint32_t oldest, newest;
    store_get_log_files(node->store, &oldest, &newest);
    if (purge->blocked_by == NULL) {
        purge->newest_log = newest;
        purge->blocked_by = "raft_log";
        disk_renew_log(node);
    } else if (oldest > purge->newest_log || MUTANT(purge_keeps_log)) {
        begin_step(node, STEP_SAVE);
        purge->clean_ms = node_time_ms(node);
    } else if (node->now_ms - purge->step_ms > NODE_PURGE_WAIT_MS) {
        purge->step_ms = node->now_ms; /* the disk was full, or there is more to write again */
        disk_renew_log(node);
    }
}

static enum err save_run(struct disk_task *task, struct store_batch *batch, struct why *why)
{
    (void)task, (void)batch, (void)why; /* save_positions has filled the batch */
    return OK;
}

static void save_done(struct disk_task *task)
{
    struct purge *purge = CONTAINER_OF(task, struct purge, task);
    struct node *node = purge->job.node;
    uint32_t slots = 0;
    FAILPOINT("purge.saved");
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct purge_slot *slot = &purge->slots[i];
        if (slot->is_taken) {
            slot->purged = (struct row_mark){slot->target, purge->clean_ms};
            slot->is_dropped = false;
            slot->due = (struct purge_due){0};
            purge_counts_end_pass(&slot->counts, true);
            slots++;
        }
    }
    purge->is_saving = false;
    STAT_ADD(node, purges_total, 1);
    log_info("node", "deleted messages purged from all files", "slots=%" PRIu32 " ms=%" PRIu64, slots,
             node->now_ms - purge->began_ms);
    end_pass(node);
}

static void save_forget(struct disk_task *task)
{
    CONTAINER_OF(task, struct purge, task)->is_saving = false;
}

static void put_position(struct node *node, slot_id id)
{
    struct purge_slot *slot = &node->purge->slots[id];
    struct store_batch *batch = disk_batch(node);
    if (slot->target == 0) { /* all rows of a removed replica are purged */
        store_put_slot_value(batch, id, STORE_SLOT_PURGED, BYTES_NONE);
        return;
    }
    if (slot->due.floor > slot->times_floor) { /* no one can ask about these deletes any more */
        store_remove_purge_times(batch, id, slot->due.floor);
        slot->times_floor = slot->due.floor;
    }
    if (slot->target > slot->purged.log_index)
        store_put_purged(batch, id, (struct row_mark){slot->target, node->purge->clean_ms});
}

static void save_positions(struct node *node)
{
    struct purge *purge = node->purge;
    FAILPOINT("purge.save");
    for (uint32_t i = 0; i < node->groups_count; i++)
        if (purge->slots[i].is_taken)
            put_position(node, i);
    purge->is_saving = true;
    disk_add_task(node, NODE_DISK_WRITE, &purge->task);
    disk_want_sync(node);
}

static void continue_pass(struct node *node)
{
    struct purge *purge = node->purge;
    switch ((enum step)purge->step) {
    case STEP_NONE:
        break;
    case STEP_TABLES:
        purge->step_ms = node->now_ms;
        purge->is_busy = true;
        background_submit(node, &purge->job);
        break;
    case STEP_LOG:
        if (shorten_logs(node))
            begin_step(node, STEP_FILES);
        break;
    case STEP_FILES:
        replace_log_files(node);
        break;
    case STEP_SAVE:
        save_positions(node);
        break;
    }
}

void purge_tick(struct node *node)
{
    struct purge *purge = node->purge;
    if (node->is_failed || node->was_drained || purge->is_busy || purge->is_saving || node->now_ms < purge->retry_ms)
        return;
    if (purge->step != STEP_NONE) {
        continue_pass(node);
        return;
    }
    if (node->now_ms < purge->looked_ms + NODE_SECOND_MS)
        return;
    purge->looked_ms = node->now_ms;
    look(node);
    if (node->is_failed || node->now_ms < purge->resume_ms)
        return;
    if (take_slots(node)) {
        purge->job.node = node;
        purge->began_ms = node->now_ms;
        begin_step(node, STEP_TABLES);
    } else {
        purge->postponed_by = NULL;
    }
}

struct purge *purge_new(uint32_t slots)
{
    struct purge *purge = alloc_zero(sizeof(*purge));
    purge->slots = alloc_array(slots, sizeof(*purge->slots));
    purge->parts = alloc_array(slots, sizeof(*purge->parts));
    purge->job = (struct node_background_job){
        .lane = NODE_BACKGROUND_COMPACTION, .run = files_run, .done = files_done, .forget = files_forget};
    purge->task = (struct disk_task){.run = save_run, .done = save_done, .forget = save_forget};
    return purge;
}

void purge_free(struct purge *purge)
{
    store_purge_done(&purge->files);
    free(purge->parts);
    free(purge->slots);
    free(purge);
}
