/* SPDX-License-Identifier: Apache-2.0 */
/* Removes the bytes of deleted messages from the files of this node.
 *
 * A pass takes the slots that are due (purge_due.c), each up to its target. It rewrites the tables and replaces the
 * write-ahead log, both with store_purge. It then shortens the Raft logs, replaces their files, and stores how far each
 * slot is purged (purged_index.c).
 *
 * Only one pass works at a time. An urgent pass is usually done in a second or two, and a routine pass can take
 * hours. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "msg/jobs.h"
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
    PASS_IDLE,        /* there is no pass of this kind */
    PASS_PAUSED,      /* the slots of the pass are chosen, and it waits until it may work */
    PASS_REWRITING,   /* a background thread rewrites the tables that have deleted keys */
    PASS_TABLES_KEPT, /* old tables cannot be deleted yet, for example because of a RocksDB snapshot */
    PASS_SHORTENING,  /* the slots remove the applied entries from their Raft logs */
    PASS_SHORTENED,   /* those entries are left only as bytes in the log's files */
    PASS_RENEWING,    /* the disk thread begins new log files, and deletes the old files */
    PASS_CLEAN,       /* no file has the deleted bytes */
    PASS_SAVING,      /* the disk thread writes the new purged indexes */
    PASS_STATES
};

/* Times are monotonic, unless they are called cluster times. */
struct pass {
    enum pass_kind kind;
    enum pass_state state;
    uint64_t entered_ms; /* when the state was entered */

    uint64_t retry_at_ms;     /* no pass of this kind begins before this time */
    const char *last_failure; /* static string: why the last one could not rewrite the tables, or NULL */

    uint64_t began_ms;
    uint64_t began_cluster_ms;  /* the cluster time at which the parts' targets were taken */
    const char *blocked_by;     /* static string: what the pass waits for, or NULL; see api/openapi.yaml */
    uint64_t blocked_since_ms;  /* when blocked_by became "snapshot" */
    bool has_lost_snapshot;     /* it was keeping its snapshot, and had to free it for an urgent pass */
    uint32_t last_old_log_file; /* RENEWING: the log files up to this number must be deleted */
    uint64_t clean_ms;          /* CLEAN, SAVING: the cluster time at which the files became clean */
    struct disk_task save;

    /* In PASS_REWRITING, the background thread owns the scopes of `parts`, and the fields after parts_count. */
    struct node_background_task rewrite;
    struct purge_part *parts; /* owned: what the pass does for each of its slots; has room for all slots */
    uint32_t parts_count;
    struct store_purge table_purge;
    bool has_key_ranges; /* table_purge has the keys of the pass; there may be none */
    /* tables_kept_by, err and why are the results of store_purge. tables_kept_by says what prevents the deletion of old
     * tables; NULL: nothing. */
    const char *tables_kept_by;
    enum err err;
    struct why why;
};

struct purge {
    struct purge_slot *slots; /* owned; one for each slot */
    struct pass passes[PASS_KINDS];

    uint64_t scanned_ms;         /* when scan_slots last ran */
    slot_id next_slot_to_reread; /* the first slot that the next scan rereads in rotation (scan_slots) */
    bool has_new_scan;           /* choose_working_pass has not used the last scan yet */

    uint64_t urgent_due_since_ms; /* since when an urgent pass is due, but waits for running erasures; 0: it does not */
    uint64_t routine_priority_until_ms; /* the routine pass has priority until a step ends at this time or later */
    uint64_t last_routine_ms;           /* see purge_last_routine_ms */
};

typedef void pass_tick(struct node *node, struct pass *pass);
static pass_tick retry_rewrite, shorten_logs, renew_log, check_log_files, start_save;

#define BIT(state) (1u << PASS_##state)

/* One row for each state: its name, the function that purge_tick calls in this state, and the states that may
 * follow. */
/* clang-format off */
#define STATE_ROWS(X) \
    X(IDLE, NULL, BIT(PAUSED)) \
    X(PAUSED, NULL, BIT(REWRITING)) \
    X(REWRITING, NULL, BIT(SHORTENING) | BIT(TABLES_KEPT) | BIT(PAUSED) | BIT(IDLE)) \
    X(TABLES_KEPT, retry_rewrite, BIT(REWRITING)) \
    X(SHORTENING, shorten_logs, BIT(SHORTENED)) \
    X(SHORTENED, renew_log, BIT(RENEWING)) \
    X(RENEWING, check_log_files, BIT(RENEWING) | BIT(CLEAN)) \
    X(CLEAN, start_save, BIT(SAVING)) \
    X(SAVING, NULL, BIT(IDLE))
/* clang-format on */

static const struct {
    pass_tick *tick; /* NULL: choose_working_pass, rewrite_done or save_done leaves the state */
    unsigned allowed_next;
} states[PASS_STATES] = {
#define X(state, tick, next) [PASS_##state] = {tick, next},
    STATE_ROWS(X)
#undef X
};

#define X(state, tick, next) | BIT(state)
static_assert((0 STATE_ROWS(X)) == BIT(STATES) - 1, "every state needs a row");
#undef X

/* store_purge reports an older RocksDB snapshot, which keeps the deleted rows in the files, as "snapshot". */
static bool waits_for_snapshot(const struct pass *pass)
{
    return pass->blocked_by != NULL && strcmp(pass->blocked_by, "snapshot") == 0;
}

/* blocked_by says what the next state waits for: a static string, or NULL. */
static void enter_state(struct node *node, struct pass *pass, enum pass_state next, const char *blocked_by)
{
    assert(states[pass->state].allowed_next & 1u << next);
    if (!waits_for_snapshot(pass))
        pass->blocked_since_ms = node->now_ms;
    pass->state = next;
    pass->entered_ms = node->now_ms;
    pass->blocked_by = blocked_by;

    /* The RocksDB snapshot for which a pass waits may belong to a check, which normally reads slowly. This flag makes
     * the check run at full speed. Both passes can share the flag, because only one works at a time. */
    atomic_store(&node->purge_waits, waits_for_snapshot(pass));
}

static uint64_t ms_in_state(const struct node *node, const struct pass *pass)
{
    return node->now_ms - pass->entered_ms;
}

static bool is_working(const struct pass *pass)
{
    return pass->state != PASS_IDLE && pass->state != PASS_PAUSED;
}

static void end_pass(struct node *node, struct pass *pass)
{
    struct purge *purge = node->purge;
    for (uint32_t i = 0; i < node->groups_count; i++)
        purge->slots[i].parts[pass->kind] = NULL;
    store_purge_done(&pass->table_purge);
    pass->has_key_ranges = pass->has_lost_snapshot = false;

    /* A series of urgent passes could keep a routine pass paused forever. So after an urgent pass, the routine pass has
     * priority for as long as the urgent pass took, up to NODE_PURGE_PRIORITY_MS. */
    if (pass->kind == PASS_URGENT)
        purge->routine_priority_until_ms =
            node->now_ms + MIN(node->now_ms - pass->began_ms, (uint64_t)NODE_PURGE_PRIORITY_MS);
    enter_state(node, pass, PASS_IDLE, /* blocked_by */ NULL);
}

/* ---- IDLE: choosing the slots of a pass ------------------------------------------------------- */

/* Updates what each slot has to purge. Called once a second. */
static void scan_slots(struct node *node)
{
    struct purge *purge = node->purge;
    purge->scanned_ms = node->now_ms;
    purge->has_new_scan = true;

    /* purge_due_read, below, reads a slot's deletes only if purge_request_reread has marked the slot as changed. If a
     * change ever went unmarked, its deletes might never be purged. As a safety net, mark a few slots in each scan, so
     * that every slot is read within NODE_PURGE_REREAD_SCANS scans. */
    for (uint32_t i = 0; i <= node->groups_count / NODE_PURGE_REREAD_SCANS; i++) {
        purge_request_reread(&node->groups[purge->next_slot_to_reread]);
        purge->next_slot_to_reread = (purge->next_slot_to_reread + 1) % node->groups_count;
    }

    /* Find what is due in each slot, and count its unpurged deletes for the metrics. The counting reads at most
     * max_records delete records in all slots together. */
    uint64_t max_records = NODE_PURGE_COUNT_MAX;
    for (struct group *group = node->groups; group < node->groups + node->groups_count && !node->is_failed; group++) {
        purged_index_load(group); /* reads the store only the first time */
        enum err err = purge_due_read(group, purge_slot_of(group));
        if (err == OK && replica_is_complete(group))
            err = purge_counts_read(group, purge_slot_of(group), &max_records);
        if (err == ERR_CORRUPT) {
            purge_request_reread(group); /* try again in the next scan */
            damage_found(node, group->slot);
        } else if (err != OK) {
            node_fail(node, err, "cannot read which deletes are purged");
        }
    }
}

/* Whether the files still have deleted bytes of the slot, or rows of a dropped replica. */
static bool has_unpurged_bytes(const struct purge_slot *slot)
{
    return slot->due.oldest_unpurged_ms != 0 || slot->purged.state == PURGED_DROPPED;
}

/* Whether a pass can purge the slot now. */
static bool can_purge(const struct group *group)
{
    /* A pass needs the list of the slot's deletes, which only a complete replica has. For a dropped replica it needs
     * none, because it purges the whole slot. */
    if (!replica_is_complete(group) && purge_slot_of(group)->purged.state != PURGED_DROPPED)
        return false;

    /* A pass must remove the applied entries from the Raft log, which it cannot do during an install.
     *
     * A replica that is being removed must wait too: the rewritten tables would keep the rows that are not removed
     * yet. */
    bool is_log_blocked = group->state == REPLICA_INSTALLING && group->applied > group->base.index;
    return !is_log_blocked && group->state != REPLICA_REMOVING;
}

/* Whether a pass of this kind should begin. If no slot needs one, also clears last_failure, so that it is no longer
 * reported to the operator. */
static bool is_pass_due(struct node *node, struct pass *pass)
{
    if (pass->state != PASS_IDLE || node->now_ms < pass->retry_at_ms)
        return false;

    for (uint32_t i = 0; i < node->groups_count; i++)
        if (purge_is_due(node, &node->purge->slots[i], pass->kind) && can_purge(&node->groups[i]))
            return true;
    pass->last_failure = NULL;
    return false;
}

/* Whether a pass that begins now includes the slot, due or not. Each pass has the cost of shortening all Raft logs,
 * so it includes as much as it can: a routine pass all slots that have anything to purge, and an urgent pass all
 * slots with an erasure or a dropped replica. */
static bool includes_slot(const struct pass *pass, const struct group *group)
{
    const struct purge_slot *slot = purge_slot_of(group);
    bool is_urgent = slot->due.is_urgent || slot->purged.state == PURGED_DROPPED;
    if (pass->kind == PASS_URGENT && !is_urgent)
        return false;
    return has_unpurged_bytes(slot) && can_purge(group);
}

static void add_part(struct pass *pass, const struct group *group)
{
    struct purge_slot *slot = purge_slot_of(group);
    assert(slot->parts[pass->kind] == NULL);
    assert(slot->purged.state != PURGED_UNREAD);
    assert(group->state != REPLICA_REMOVING); /* rewritten tables would still have its rows */
    assert(pass->parts_count < group->node->groups_count);

    /* Normally the pass purges the deletes up to the slot's applied index. An incomplete replica is in the pass only so
     * that its dropped rows leave the files. Its target is 0, so that none of its deletes is recorded as purged: an
     * install may still write messages to the files after the pass has rewritten them. */
    struct purge_part *part = &pass->parts[pass->parts_count++];
    *part = (struct purge_part){.slot = group->slot,
                                .before = slot->purged,
                                .target = replica_is_complete(group) ? group->applied : 0,
                                .scope = pass->kind == PASS_URGENT ? PURGE_ERASURES : PURGE_ALL,
                                .later_at_start = slot->counts.later};
    assert_in_tests(part->target >= part->before.erasures_through);
    slot->parts[pass->kind] = part;
}

/* Begins a pass: chooses its slots, and leaves it paused until choose_working_pass starts its rewrite. */
static void plan_pass(struct node *node, struct pass *pass)
{
    assert(!pass->has_key_ranges); /* `pass` is reused: the keys that it purged last time must have been cleared */
    pass->parts_count = 0;
    for (uint32_t i = 0; i < node->groups_count; i++)
        if (includes_slot(pass, &node->groups[i]))
            add_part(pass, &node->groups[i]);

    /* Only a routine pass rewrites in steps, between which an urgent pass can run. */
    pass->table_purge.takes_steps = pass->kind == PASS_ROUTINE;
    pass->began_ms = node->now_ms;
    pass->began_cluster_ms = node_time_ms(node);
    if (pass->kind == PASS_ROUTINE)
        log_info("node", "a routine purge begins", "slots=%" PRIu32, pass->parts_count);
    enter_state(node, pass, PASS_PAUSED, /* blocked_by */ NULL);
}

/* Whether an urgent pass should begin. An erasure can be a delete job, which finishes its slots one after another. So
 * while such a job runs, a due pass waits for up to NODE_PURGE_GATHER_MS, to cover all slots at once. */
static bool is_urgent_pass_ready(struct node *node)
{
    struct purge *purge = node->purge;
    if (!is_pass_due(node, &purge->passes[PASS_URGENT])) {
        purge->urgent_due_since_ms = 0;
        return false;
    }

    if (purge->urgent_due_since_ms == 0)
        purge->urgent_due_since_ms = node->now_ms;
    if (msg_has_running_erasure(node->msg) && node->now_ms - purge->urgent_due_since_ms < NODE_PURGE_GATHER_MS)
        return false;
    purge->urgent_due_since_ms = 0;
    return true;
}

/* ---- PAUSED, REWRITING, TABLES_KEPT: the tables ----------------------------------------------- */

/* Runs rewrite_run on a background thread, to begin or continue the rewrite. The pass keeps its blocked_by until the
 * result is known. */
static void start_rewrite(struct node *node, struct pass *pass)
{
    assert(pass->parts_count > 0);
    enter_state(node, pass, PASS_REWRITING, pass->blocked_by);
    background_submit(node, &pass->rewrite);
}

/* Called while no pass works. Plans the passes that are due, and lets one of them work, the urgent one first. */
static void choose_working_pass(struct node *node)
{
    struct purge *purge = node->purge;
    struct pass *urgent = &purge->passes[PASS_URGENT], *routine = &purge->passes[PASS_ROUTINE];

    /* entered_ms is when the routine pass last paused. If it still had priority then (end_pass), it runs another step
     * before any new pass is planned. */
    bool routine_has_priority = routine->state == PASS_PAUSED && routine->entered_ms < purge->routine_priority_until_ms;

    /* What is due is found by scan_slots, once a second. So plan passes only once after each scan. */
    if (purge->has_new_scan && !routine_has_priority) {
        purge->has_new_scan = false;
        if (is_pass_due(node, routine))
            plan_pass(node, routine);
        if (is_urgent_pass_ready(node))
            plan_pass(node, urgent);
    }

    if (urgent->state == PASS_PAUSED) {
        /* A snapshot of the routine pass would keep the erased rows in the tables. */
        routine->has_lost_snapshot = routine->table_purge.keeps_snapshot;
        store_purge_free_snapshot(&routine->table_purge);
        start_rewrite(node, urgent);
    } else if (routine->state == PASS_PAUSED) {
        start_rewrite(node, routine);
    }
}

/* Called while the routine pass waits for a snapshot. A backup opens one snapshot after the other, for hours. If each
 * step waited for one of them, the pass would hardly advance. So after a long wait, the pass keeps its own snapshot for
 * its further steps. If urgent passes make it wait again, it then has priority for as long as it has waited. */
static void limit_further_waits(struct node *node, struct pass *pass)
{
    struct purge *purge = node->purge;
    uint64_t waited_ms = node->now_ms - pass->blocked_since_ms;
    if (waited_ms >= NODE_PURGE_LONG_WAIT_MS)
        pass->table_purge.keeps_snapshot = true;
    if (pass->has_lost_snapshot)
        purge->routine_priority_until_ms = MAX(purge->routine_priority_until_ms, node->now_ms + waited_ms);
}

/* Called in PASS_TABLES_KEPT. Calls store_purge again at intervals, until nothing keeps the old tables any more. */
static void retry_rewrite(struct node *node, struct pass *pass)
{
    uint64_t interval_ms = waits_for_snapshot(pass) ? NODE_PURGE_SNAPSHOT_MS : NODE_PURGE_RETRY_MS;
    if (pass->kind == PASS_ROUTINE && waits_for_snapshot(pass))
        limit_further_waits(node, pass);
    if (ms_in_state(node, pass) >= interval_ms)
        start_rewrite(node, pass);
}

/* Rewrites the RocksDB tables that contain the deleted messages of the pass. One call may do only a part of the work.
 * pass->tables_kept_by then says why old files remain, and the task is run again. Thread: background */
static void rewrite_run(struct node_background_task *task)
{
    struct node *node = task->node;
    struct pass *pass = CONTAINER_OF(task, struct pass, rewrite);

    /* On the first call, collect the key ranges of the deleted messages in pass->table_purge. A slot with too many
     * ranges is rewritten as a whole. */
    if (!pass->has_key_ranges) {
        uint32_t max_ranges = NODE_PURGE_RANGES_MAX / pass->parts_count;
        for (uint32_t i = 0; i < pass->parts_count; i++)
            purge_add_keys(node->store, node->msg, &pass->parts[i], max_ranges, &pass->table_purge);
        pass->has_key_ranges = true;
    }

    pass->err = store_purge(node->store, &pass->table_purge, &pass->tables_kept_by, &pass->why);
}

/* Ends a pass that cannot rewrite the tables. After pause_ms, a new pass chooses its slots again. `cause` is a
 * static string, and is logged only when it changes. */
static void postpone(struct node *node, struct pass *pass, const char *cause, uint64_t pause_ms)
{
    if (pass->last_failure != cause)
        log_warn("node", "the purge of deleted messages is postponed", "blocked_by=%s", cause);
    pass->last_failure = cause;
    pass->retry_at_ms = node->now_ms + pause_ms;
    end_pass(node, pass);
}

/* Postpones the pass after an error of store_purge. The error decides for how long. */
static void rewrite_failed(struct node *node, struct pass *pass)
{
    if (pass->err == ERR_CORRUPT) { /* each scan tries again, until the table is repaired */
        postpone(node, pass, "damaged_table", /* pause_ms */ 0);
    } else if (pass->err == ERR_DISK_FULL) {
        /* Pause ten times as long as the attempt took, so that failed attempts use little of the time. */
        postpone(node, pass, "disk", 10 * MIN(ms_in_state(node, pass), NODE_PURGE_PAUSE_MS));
    } else { /* if the store itself has failed, store_poll stops the node */
        log_warn("node", "cannot purge deleted messages, trying again later", "detail=%s", LOG_QUOTED(pass->why.text));
        postpone(node, pass, "error", NODE_PURGE_PAUSE_MS);
    }
}

static void rewrite_done(struct node_background_task *task)
{
    struct node *node = task->node;
    struct pass *pass = CONTAINER_OF(task, struct pass, rewrite);
    assert(pass->state == PASS_REWRITING);
    if (pass->err != OK) {
        rewrite_failed(node, pass);
        return;
    }

    pass->last_failure = NULL;

    if (pass->tables_kept_by == NULL) {
        /* The tables are clean. The Raft logs are next, each up to the entry that is applied at this moment. */
        for (uint32_t i = 0; i < node->groups_count; i++)
            node->purge->slots[i].shorten_to_index = node->groups[i].applied;
        enter_state(node, pass, PASS_SHORTENING, /* blocked_by */ NULL);
    } else if (strcmp(pass->tables_kept_by, STORE_PURGE_PAUSED) == 0) { /* one step is done, and more follow */
        enter_state(node, pass, PASS_PAUSED, /* blocked_by */ NULL);
    } else {
        enter_state(node, pass, PASS_TABLES_KEPT, pass->tables_kept_by);
    }
}

/* ---- SHORTENING, SHORTENED, RENEWING: the Raft log -------------------------------------------- */

/* Called repeatedly in PASS_SHORTENING. Old entries of the Raft logs still contain the deleted messages, so this
 * removes each slot's entries up to its shorten_to_index. Enters the next state when that is done.
 *
 * It also shortens the logs of slots that are not being purged. All slots share the log's files, and PASS_RENEWING
 * copies every remaining entry to new files, so shorter logs leave less to copy. */
static void shorten_logs(struct node *node, struct pass *pass)
{
    /* For the first NODE_PURGE_WAIT_MS, the pass is patient: it waits for the logs of all slots, and keeps the entries
     * that another running node has not received, to spare that node an install. After that time, it removes those
     * entries too, and waits only for the slots that it purges. */
    bool is_patient = ms_in_state(node, pass) < NODE_PURGE_WAIT_MS;

    pass->blocked_by = NULL;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct purge_slot *slot = &node->purge->slots[i];
        const char *blocked_by = group_log_shorten(&node->groups[i], slot->shorten_to_index, is_patient);
        bool is_in_pass = slot->parts[pass->kind] != NULL;
        if (blocked_by != NULL && (is_patient || is_in_pass))
            pass->blocked_by = blocked_by;
    }

    if (pass->blocked_by == NULL)
        enter_state(node, pass, PASS_SHORTENED, /* blocked_by */ NULL);
}

/* Asks the disk thread to replace all current files of the Raft log. The files are numbered in ascending order, so
 * the newest number tells check_log_files which ones must go. */
static void renew_log(struct node *node, struct pass *pass)
{
    uint32_t oldest;
    store_get_log_files(node->store, &oldest, &pass->last_old_log_file);
    disk_renew_log(node);
    enter_state(node, pass, PASS_RENEWING, "raft_log");
}

/* Ends PASS_RENEWING when all old files of the Raft log are gone. Repeats the request if that takes too long. */
static void check_log_files(struct node *node, struct pass *pass)
{
    uint32_t oldest, newest;
    store_get_log_files(node->store, &oldest, &newest);
    if (oldest > pass->last_old_log_file) {
        pass->clean_ms = node_time_ms(node);
        enter_state(node, pass, PASS_CLEAN, /* blocked_by */ NULL);
    } else if (ms_in_state(node, pass) > NODE_PURGE_WAIT_MS) { /* the disk was full, or more entries must be copied */
        disk_renew_log(node);
        enter_state(node, pass, PASS_RENEWING, "raft_log");
    }
}

/* ---- CLEAN, SAVING: the purged indexes -------------------------------------------------------- */

/* Asserts that the pass has left no file with the bytes that it purges. */
static void assert_files_are_clean(const struct node *node, const struct pass *pass)
{
    /* The rewrite of the tables has run and succeeded, and no old table is left. */
    assert(pass->has_key_ranges);
    assert(pass->err == OK);
    assert(pass->tables_kept_by == NULL);

    uint32_t oldest, newest;
    store_get_log_files(node->store, &oldest, &newest);
    assert_in_tests(oldest > pass->last_old_log_file); /* the old files of the Raft log are deleted */
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct purge_part *part = node->purge->slots[i].parts[pass->kind];
        if (part != NULL)
            assert_in_tests(node->groups[i].base.index >= part->target); /* the Raft log begins after the target */
    }
}

/* For each slot of the pass, queues a write that records up to which log index the slot is purged, and since when
 * (clean_ms). */
static void start_save(struct node *node, struct pass *pass)
{
    assert_files_are_clean(node, pass);
    FAILPOINT("purge.save");
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct purge_part *part = node->purge->slots[i].parts[pass->kind];
        if (part != NULL)
            purged_index_save(&node->groups[i], part, pass->clean_ms);
    }

    disk_add_task(node, NODE_DISK_WRITE, &pass->save); /* calls save_done when the writes are durable */
    disk_want_sync(node);
    enter_state(node, pass, PASS_SAVING, /* blocked_by */ NULL);
}

/* Does nothing: start_save has already added the purged indexes to the disk batch. The task exists so that save_done
 * runs when they are on disk. */
static enum err save_run(struct disk_task *task, struct store_batch *batch, struct why *why)
{
    (void)task, (void)batch, (void)why;
    return OK;
}

/* Notes in memory how far the slot is now purged, and resets slot->due, from which purge_due.c decides when the slot
 * needs its next pass. */
static void end_part(const struct pass *pass, const struct group *group)
{
    struct purge_slot *slot = purge_slot_of(group);
    const struct purge_part *part = slot->parts[pass->kind];
    purged_index_advance(&slot->purged, part);

    /* If only the erasures were purged, the slot is no longer urgent, but its ordinary deletes may still need a purge.
     * Clearing has_read_deletes makes purge_due.c look for them in the store again. */
    if (part->scope == PURGE_ERASURES) {
        slot->due.is_urgent = slot->due.has_read_deletes = false;
        return;
    }

    /* All deletes from before the pass are purged. So any unpurged delete is no older than the start of the pass. Save
     * that time, because the age of the deletes decides when the next pass is due. The exception is an incomplete
     * replica: an install may bring it deletes of any age, so save 0 (unknown). */
    slot->due = (struct purge_due){.deletes_not_before_ms = replica_is_complete(group) ? pass->began_cluster_ms : 0};
    purge_counts_subtract(&slot->counts, part);

    /* This may be an urgent pass that has purged all deletes of the slot, and not only its erasures. A paused routine
     * pass then has nothing left to do for the slot, so take the slot out of it. */
    slot->parts[PASS_ROUTINE] = NULL;
}

/* Called when the purged indexes are durable. The slots now count as purged, and the pass ends. */
static void save_done(struct disk_task *task)
{
    struct pass *pass = CONTAINER_OF(task, struct pass, save);
    struct node *node = pass->rewrite.node; /* a disk_task has no pointer to the node */
    assert(pass->state == PASS_SAVING);
    FAILPOINT("purge.saved");

    uint32_t slots_count = 0;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        if (node->purge->slots[i].parts[pass->kind] != NULL) {
            end_part(pass, &node->groups[i]);
            slots_count++;
        }
    }

    if (pass->kind == PASS_ROUTINE)
        node->purge->last_routine_ms = MAX(node->now_ms - pass->began_ms, 1);
    STAT_ADD(node, purges_total, 1);
    log_info("node", "deleted messages purged from all files", "kind=%s slots=%" PRIu32 " ms=%" PRIu64,
             pass->kind == PASS_URGENT ? "erasure" : "routine", slots_count, node->now_ms - pass->began_ms);
    end_pass(node, pass);
}

/* ---- entry points ----------------------------------------------------------------------------- */

void purge_tick(struct node *node)
{
    struct purge *purge = node->purge;
    if (node->is_failed || node->has_begun_drain)
        return;

    if (node->now_ms >= purge->scanned_ms + NODE_SECOND_MS)
        scan_slots(node);
    if (node->is_failed)
        return;

    struct pass *pass = &purge->passes[PASS_URGENT];
    if (!is_working(pass))
        pass = &purge->passes[PASS_ROUTINE];

    if (!is_working(pass))
        choose_working_pass(node);
    else if (states[pass->state].tick != NULL)
        states[pass->state].tick(node, pass);
}

struct purge_slot *purge_slot_of(const struct group *group)
{
    return &group->node->purge->slots[group->slot];
}

uint64_t purge_last_routine_ms(const struct node *node)
{
    return node->purge->last_routine_ms;
}

bool purge_is_saving(const struct node *node, enum pass_kind kind)
{
    return node->purge->passes[kind].state == PASS_SAVING;
}

const char *purge_blocked_by(const struct group *group)
{
    if (!has_unpurged_bytes(purge_slot_of(group)))
        return NULL;

    /* Only one pass works at a time, and both work on the same files. So an obstacle of either concerns this slot. */
    for (enum pass_kind kind = 0; kind < PASS_KINDS; kind++) {
        const struct pass *pass = &group->node->purge->passes[kind];
        const char *cause = pass->last_failure != NULL ? pass->last_failure : pass->blocked_by;
        if (cause != NULL)
            return cause;
    }
    return NULL;
}

static void rewrite_forget(struct node_background_task *task)
{
    (void)task;
}

static void save_forget(struct disk_task *task)
{
    (void)task;
}

struct purge *purge_new(uint32_t slots)
{
    struct purge *purge = alloc_zero(sizeof(*purge));
    purge->slots = alloc_array(slots, sizeof(*purge->slots));
    for (enum pass_kind kind = 0; kind < PASS_KINDS; kind++) {
        struct pass *pass = &purge->passes[kind];
        pass->kind = kind;
        pass->parts = alloc_array(slots, sizeof(*pass->parts));
        pass->rewrite = (struct node_background_task){
            .worker = NODE_BACKGROUND_COMPACTION, .run = rewrite_run, .done = rewrite_done, .forget = rewrite_forget};
        pass->save = (struct disk_task){.run = save_run, .done = save_done, .forget = save_forget};
    }
    return purge;
}

void purge_free(struct purge *purge)
{
    for (enum pass_kind kind = 0; kind < PASS_KINDS; kind++) {
        store_purge_done(&purge->passes[kind].table_purge);
        free(purge->passes[kind].parts);
    }
    free(purge->slots);
    free(purge);
}
