/* SPDX-License-Identifier: Apache-2.0 */
/* Removes the bytes of deleted messages from the files of this node.
 *
 * No read returns a message after its delete, but its bytes stay in the tables (SST files) of RocksDB and in the Raft
 * log. A *pass* removes them for all slots that are due (purge_due.c), each up to the index that the slot had applied
 * when the pass began. The pass rewrites the tables, shortens the Raft logs, replaces the log's files, and finally
 * stores up to which log index each slot is purged: its *purged index* (purged_index.c). One pass runs at a time.
 * STATE_ROWS lists its transitions. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/disk/background.h"
#include "node/disk/disk.h"
#include "node/erasure/purge_state.h"
#include "node/health/fail.h"
#include "node/limits.h"
#include "node/state/clock.h"
#include "node/upkeep/upkeep.h"
#include "sys/failpoint.h"
#include "sys/log.h"

enum pass_state {
    PASS_IDLE,        /* no pass runs; the slots are scanned once a second */
    PASS_PLANNED,     /* the slots of the pass are chosen */
    PASS_REWRITING,   /* a background thread rewrites the tables that have deleted keys */
    PASS_TABLES_KEPT, /* old tables cannot be deleted yet, for example because of a RocksDB snapshot */
    PASS_SHORTENING,  /* the slots remove the applied entries from their Raft logs */
    PASS_SHORTENED,   /* those entries are left only as bytes in the log's files */
    PASS_RENEWING,    /* the disk thread begins new log files, and deletes the old files */
    PASS_CLEAN,       /* no file has the deleted bytes */
    PASS_SAVING,      /* the disk thread writes the new purged indexes */
    PASS_STATES
};

struct purge {
    struct purge_slot *slots; /* owned; one for each slot */
    enum pass_state state;
    uint64_t entered_ms; /* when the state was entered. Times are monotonic, except clean_ms */

    uint64_t scanned_ms;      /* of the last scan */
    slot_id next_reread;      /* the first slot that the next scan rereads in rotation (scan_slots) */
    uint64_t resume_ms;       /* no pass begins before this time */
    const char *postponed_by; /* static string: why the last pass could not rewrite the tables, or NULL */

    uint64_t began_ms;      /* of the current pass */
    const char *blocked_by; /* static string: what the pass waits for, or NULL */
    uint32_t last_old_log;  /* RENEWING: the log files up to this number must be deleted */
    uint64_t clean_ms;      /* CLEAN, SAVING: the cluster time at which the files became clean */
    struct disk_task save;

    /* In PASS_REWRITING, the background thread reads `parts`, and owns the fields after parts_count. */
    struct node_background_job rewrite;
    struct purge_part *parts; /* owned: what the pass does for each of its slots; has room for all slots */
    uint32_t parts_count;
    struct store_purge files;
    bool has_keys; /* files has the keys of the pass; there may be none */
    /* kept_by, err and why are the results of store_purge. kept_by says what prevents the deletion of old tables;
     * NULL: nothing. */
    const char *kept_by;
    enum err err;
    struct why why;
};

static void scan_and_plan(struct node *node), start_rewrite(struct node *node), retry_rewrite(struct node *node),
    shorten_logs(struct node *node), renew_log(struct node *node), check_log_files(struct node *node),
    start_save(struct node *node);

#define BIT(state) (1u << PASS_##state)

/* clang-format off */
#define STATE_ROWS(X) \
    X(IDLE, scan_and_plan, BIT(PLANNED)) \
    X(PLANNED, start_rewrite, BIT(REWRITING)) \
    X(REWRITING, NULL, BIT(SHORTENING) | BIT(TABLES_KEPT) | BIT(IDLE)) \
    X(TABLES_KEPT, retry_rewrite, BIT(REWRITING)) \
    X(SHORTENING, shorten_logs, BIT(SHORTENED)) \
    X(SHORTENED, renew_log, BIT(RENEWING)) \
    X(RENEWING, check_log_files, BIT(RENEWING) | BIT(CLEAN)) \
    X(CLEAN, start_save, BIT(SAVING)) \
    X(SAVING, NULL, BIT(IDLE))
/* clang-format on */

static const struct {
    void (*tick)(struct node *node); /* NULL: another thread works, and rewrite_done or save_done leaves the state */
    unsigned next;                   /* the states that may follow */
} states[PASS_STATES] = {
#define X(state, tick, next) [PASS_##state] = {tick, next},
    STATE_ROWS(X)
#undef X
};

#define X(state, tick, next) | BIT(state)
static_assert((0 STATE_ROWS(X)) == BIT(STATES) - 1, "every state needs a row");
#undef X

/* Moves the pass to its next state. blocked_by says what that state waits for: a static string, or NULL. */
static void enter(struct node *node, enum pass_state next, const char *blocked_by)
{
    struct purge *purge = node->purge;
    assert(states[purge->state].next & 1u << next);
    purge->state = next;
    purge->entered_ms = node->now_ms;
    purge->blocked_by = blocked_by;
}

static uint64_t ms_in_state(const struct node *node)
{
    return node->now_ms - node->purge->entered_ms;
}

/* Takes all slots out of the pass. Deletes that the pass has not purged count as pending again. */
static void end_pass(struct node *node)
{
    struct purge *purge = node->purge;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        purge_counts_end_pass(&purge->slots[i].counts, false);
        purge->slots[i].part = NULL;
    }
    store_purge_done(&purge->files);
    purge->has_keys = false;
    enter(node, PASS_IDLE, NULL);
}

/* ---- IDLE: choosing the slots of a pass ------------------------------------------------------- */

/* Updates what each slot has to purge. A slot rereads its delete log and its purge marker after an event, such as a
 * delete (purge_reread). Each scan also makes a few slots reread them in rotation, so that a missed event cannot prevent
 * a purge. */
static void scan_slots(struct node *node)
{
    struct purge *purge = node->purge;
    uint64_t max_records = NODE_PURGE_COUNT_MAX;
    for (uint32_t i = 0; i <= node->groups_count / NODE_PURGE_REREAD_SCANS; i++) {
        purge_reread(&node->groups[purge->next_reread]);
        purge->next_reread = (purge->next_reread + 1) % node->groups_count;
    }
    for (struct group *group = node->groups; group < node->groups + node->groups_count && !node->is_failed; group++) {
        purged_index_load(group);
        enum err err = purge_due_read(group, purge_slot_of(group));
        if (err == OK && replica_is_complete(group))
            err = purge_counts_read(group, purge_slot_of(group), &max_records);
        if (err == ERR_CORRUPT) {
            purge_reread(group);
            damage_found(node, group->slot);
        } else if (err != OK) {
            node_fail(node, err, "cannot read which deletes are purged");
        }
    }
}

static bool has_unpurged_bytes(const struct purge_slot *slot)
{
    return slot->due.since_ms != 0 || slot->purged.state == PURGED_DROPPED;
}

/* Whether a pass can purge the slot now. A log cannot be shortened during an install. And while the rows of a replica
 * are being removed, rewritten tables would still have them. */
static bool can_purge(const struct group *group)
{
    bool is_log_held = group->state == REPLICA_INSTALLING && group->applied > group->base.index;
    return !is_log_held && group->state != REPLICA_REMOVING;
}

/* Adds the slot to the pass that is being planned. */
static void add_part(struct purge *purge, const struct group *group)
{
    struct purge_slot *slot = purge_slot_of(group);
    assert(slot->part == NULL);
    assert(slot->purged.state != PURGED_UNREAD);
    assert(group->state != REPLICA_REMOVING); /* rewritten tables would still have its rows */
    assert(purge->parts_count < group->node->groups_count);
    struct purge_part *part = &purge->parts[purge->parts_count++];
    /* No delete of an incomplete replica counts as purged: its install can write messages after the rewrite. */
    *part = (struct purge_part){.slot = group->slot,
                                .purged = slot->purged.index,
                                .target = replica_is_complete(group) ? group->applied : 0,
                                .is_dropped = slot->purged.state == PURGED_DROPPED};
    assert_in_tests(part->target >= part->purged);
    slot->part = part;
    purge_counts_begin_pass(&slot->counts);
}

/* Fills purge->parts, which stay empty if nothing is due. If the only due slots are those with a request for an
 * immediate purge (is_urgent), the pass has only those, so that it is short. If another slot is due, the pass has all
 * slots with unpurged bytes. */
static void choose_slots(struct node *node)
{
    struct purge *purge = node->purge;
    bool takes_all = false;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct purge_slot *slot = &purge->slots[i];
        takes_all |= !slot->due.is_urgent && purge_is_due(node, slot) && can_purge(&node->groups[i]);
    }
    purge->parts_count = 0;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct purge_slot *slot = &purge->slots[i];
        bool is_wanted = slot->due.is_urgent || takes_all;
        if (is_wanted && has_unpurged_bytes(slot) && can_purge(&node->groups[i]))
            add_part(purge, &node->groups[i]);
    }
}

/* Once a second, updates what each slot has to purge, and begins a pass if a slot is due. */
static void scan_and_plan(struct node *node)
{
    struct purge *purge = node->purge;
    if (node->now_ms < purge->scanned_ms + NODE_SECOND_MS)
        return;
    purge->scanned_ms = node->now_ms;
    scan_slots(node);
    if (node->is_failed || node->now_ms < purge->resume_ms)
        return;
    choose_slots(node);
    if (purge->parts_count == 0) {
        purge->postponed_by = NULL;
        return;
    }
    assert(!purge->has_keys); /* rewrite_run would use those of the last pass */
    purge->began_ms = node->now_ms;
    enter(node, PASS_PLANNED, NULL);
}

/* ---- PLANNED, REWRITING, TABLES_KEPT: the tables ---------------------------------------------- */

static void start_rewrite(struct node *node)
{
    assert(node->purge->parts_count > 0);
    enter(node, PASS_REWRITING, node->purge->blocked_by);
    background_submit(node, &node->purge->rewrite);
}

static void retry_rewrite(struct node *node)
{
    if (ms_in_state(node) >= NODE_PURGE_RETRY_MS)
        start_rewrite(node);
}

/* Finds the key ranges of the pass, and rewrites the tables that have them. Thread: background */
static void rewrite_run(struct node_background_job *job)
{
    struct node *node = job->node;
    struct purge *purge = node->purge;
    for (uint32_t i = 0; i < purge->parts_count && !purge->has_keys; i++)
        purge_add_keys(node->store, node->msg, &purge->parts[i], NODE_PURGE_RANGES_MAX / purge->parts_count,
                       &purge->files);
    purge->has_keys = true;
    purge->err = store_purge(node->store, &purge->files, &purge->kept_by, &purge->why);
}

/* Ends a pass that cannot rewrite the tables. After the pause, a new pass chooses its slots again. */
static void postpone(struct node *node, const char *cause, uint64_t pause_ms)
{
    struct purge *purge = node->purge;
    if (purge->postponed_by != cause)
        log_warn("node", "the purge of deleted messages is postponed", "blocked_by=%s", cause);
    purge->postponed_by = cause;
    purge->resume_ms = node->now_ms + pause_ms;
    end_pass(node);
}

/* Handles the result of rewrite_run on the node loop: postpones the pass, waits for old tables to go, or continues
 * with the Raft log. */
static void rewrite_done(struct node_background_job *job)
{
    struct node *node = job->node;
    struct purge *purge = node->purge;
    assert(purge->state == PASS_REWRITING);
    if (purge->err == ERR_CORRUPT) { /* the table must be repaired first */
        postpone(node, "damaged_table", 0);
    } else if (purge->err == ERR_DISK_FULL) {
        /* Pause ten times as long as the attempt took, so that failed attempts use little of the time. */
        postpone(node, "disk", 10 * MIN(ms_in_state(node), NODE_PURGE_PAUSE_MS));
    } else if (purge->err != OK) { /* if the database itself has failed, store_poll stops the node */
        log_warn("node", "cannot purge deleted messages, trying again later", "detail=%s", LOG_QUOTED(purge->why.text));
        postpone(node, "error", NODE_PURGE_PAUSE_MS);
    } else if (purge->kept_by != NULL) {
        purge->postponed_by = NULL;
        enter(node, PASS_TABLES_KEPT, purge->kept_by);
    } else {
        purge->postponed_by = NULL;
        for (uint32_t i = 0; i < node->groups_count; i++)
            purge->slots[i].log_to = node->groups[i].applied;
        enter(node, PASS_SHORTENING, NULL);
    }
}

/* ---- SHORTENING, SHORTENED, RENEWING: the Raft log -------------------------------------------- */

/* Shortens the Raft logs of all slots, also of those outside the pass, so that fewer entries must be copied when the
 * log's files are replaced. For up to NODE_PURGE_WAIT_MS, waits until the members that are up have received the
 * entries. After that, waits only until the logs of the pass's own slots are shortened. */
static void shorten_logs(struct node *node)
{
    struct purge *purge = node->purge;
    bool is_patient = ms_in_state(node) < NODE_PURGE_WAIT_MS;
    purge->blocked_by = NULL;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const char *blocked_by = raft_log_shorten(&node->groups[i], purge->slots[i].log_to, is_patient);
        if (blocked_by != NULL && (is_patient || purge->slots[i].part != NULL))
            purge->blocked_by = blocked_by;
    }
    if (purge->blocked_by == NULL)
        enter(node, PASS_SHORTENED, NULL);
}

/* Asks the disk thread to replace all current files of the Raft log. */
static void renew_log(struct node *node)
{
    uint32_t oldest;
    store_get_log_files(node->store, &oldest, &node->purge->last_old_log);
    disk_renew_log(node);
    enter(node, PASS_RENEWING, "raft_log");
}

/* Ends PASS_RENEWING when all old files of the Raft log are gone. Repeats the request if that takes too long. */
static void check_log_files(struct node *node)
{
    uint32_t oldest, newest;
    store_get_log_files(node->store, &oldest, &newest);
    if (oldest > node->purge->last_old_log) {
        node->purge->clean_ms = node_time_ms(node);
        enter(node, PASS_CLEAN, NULL);
    } else if (ms_in_state(node) > NODE_PURGE_WAIT_MS) { /* the disk was full, or more entries must be copied */
        disk_renew_log(node);
        enter(node, PASS_RENEWING, "raft_log");
    }
}

/* ---- CLEAN, SAVING: the purged indexes -------------------------------------------------------- */

/* Asserts that the pass has left no file with the bytes that it purges. */
static void assert_files_are_clean(const struct node *node)
{
    const struct purge *purge = node->purge;
    assert(purge->has_keys);
    assert(purge->err == OK);
    assert(purge->kept_by == NULL);
    uint32_t oldest, newest;
    store_get_log_files(node->store, &oldest, &newest);
    assert_in_tests(oldest > purge->last_old_log);
    for (uint32_t i = 0; i < node->groups_count; i++)
        if (purge->slots[i].part != NULL)
            assert_in_tests(node->groups[i].base.index >= purge->slots[i].part->target);
}

/* Adds the new purged indexes of the pass's slots to the next disk job, with a sync. */
static void start_save(struct node *node)
{
    struct purge *purge = node->purge;
    assert_files_are_clean(node);
    FAILPOINT("purge.save");
    for (uint32_t i = 0; i < node->groups_count; i++)
        if (purge->slots[i].part != NULL)
            purged_index_save(&node->groups[i], purge->slots[i].part->target, purge->clean_ms);
    disk_add_task(node, NODE_DISK_WRITE, &purge->save);
    disk_want_sync(node);
    enter(node, PASS_SAVING, NULL);
}

/* Does nothing: start_save has already added the purged indexes to the disk job. The task exists so that save_done runs
 * when they are on disk. */
static enum err save_run(struct disk_task *task, struct store_batch *batch, struct why *why)
{
    (void)task, (void)batch, (void)why;
    return OK;
}

/* Called when the purged indexes are durable. The slots now count as purged, and the pass ends. */
static void save_done(struct disk_task *task)
{
    struct purge *purge = CONTAINER_OF(task, struct purge, save);
    struct node *node = purge->rewrite.node;
    uint32_t slots = 0;
    assert(purge->state == PASS_SAVING);
    FAILPOINT("purge.saved");
    for (struct purge_slot *slot = purge->slots; slot < purge->slots + node->groups_count; slot++) {
        if (slot->part == NULL)
            continue;
        /* The pass has skipped the deletes up to part->purged. A slot that loses its rows leaves the pass. */
        assert(slot->purged.index == slot->part->purged);
        assert((slot->purged.state == PURGED_DROPPED) == slot->part->is_dropped);
        slot->purged.state = PURGED_CURRENT;
        slot->purged.index = slot->part->target;
        slot->due = (struct purge_due){0};
        purge_counts_end_pass(&slot->counts, true);
        slots++;
    }
    STAT_ADD(node, purges_total, 1);
    log_info("node", "deleted messages purged from all files", "slots=%" PRIu32 " ms=%" PRIu64, slots,
             node->now_ms - purge->began_ms);
    end_pass(node);
}

/* ---- entry points ----------------------------------------------------------------------------- */

void purge_tick(struct node *node)
{
    if (!node->is_failed && !node->was_drained && states[node->purge->state].tick != NULL)
        states[node->purge->state].tick(node);
}

struct purge_slot *purge_slot_of(const struct group *group)
{
    return &group->node->purge->slots[group->slot];
}

bool purge_is_saving(const struct node *node)
{
    return node->purge->state == PASS_SAVING;
}

const char *purge_blocked_by(const struct group *group)
{
    const struct purge *purge = group->node->purge;
    if (!has_unpurged_bytes(purge_slot_of(group)))
        return NULL;
    return purge->postponed_by != NULL ? purge->postponed_by : purge->blocked_by;
}

/* Work is cancelled only when the node stops. The pass stays in its state, and purge_free frees its memory. */
static void rewrite_forget(struct node_background_job *job)
{
    (void)job;
}

static void save_forget(struct disk_task *task)
{
    (void)task;
}

struct purge *purge_new(uint32_t slots)
{
    struct purge *purge = alloc_zero(sizeof(*purge));
    purge->slots = alloc_array(slots, sizeof(*purge->slots));
    purge->parts = alloc_array(slots, sizeof(*purge->parts));
    purge->rewrite = (struct node_background_job){
        .lane = NODE_BACKGROUND_COMPACTION, .run = rewrite_run, .done = rewrite_done, .forget = rewrite_forget};
    purge->save = (struct disk_task){.run = save_run, .done = save_done, .forget = save_forget};
    return purge;
}

void purge_free(struct purge *purge)
{
    store_purge_done(&purge->files);
    free(purge->parts);
    free(purge->slots);
    free(purge);
}
