/* SPDX-License-Identifier: Apache-2.0 */
/* Runs disk batches: writes the Raft logs, and applies committed entries to the store. disk/disk.c builds the batches
 * and describes their parts (INSTALL, APPLY, WRITE, UPKEEP); delivered.c processes the results on the loop.
 *
 * Thread: disk. */
#include "base/alloc.h"
#include "node/disk/disk.h"
#include "node/disk/space.h"
#include "node/health/alarm.h"
#include "node/health/fail.h"
#include "node/limits.h"
#include "node/state/node_state.h"
#include "sys/failpoint.h"
#include "sys/log.h"
#include "wire/command.h"

/* The loop may run batches below this size itself. For larger batches, the cost of waking the disk thread is
 * negligible. */
enum { SHORT_BATCH_BYTES = 64 << 10 };

/* Time that a batch may spend on reading log entries from the disk; it leaves the remaining entries to the next batch.
 * After a restart there can be millions, and disk_watch would mistake such a long batch for a write that hangs. */
enum { LOG_READS_US = NODE_DISK_SLOW_MS * 1000 / 3 };

/* A slot that waits for rows loads further entries from the log only up to this size. */
enum { LOADED_AHEAD_BYTES = 256 << 10 };

/* The state of one batch's reads from the Raft log: a buffer, and the time that the reads have taken. */
struct log_reads {
    struct store_value value;
    uint64_t spent_us;
};

static bool has_time_to_load(const struct log_reads *reads, const struct disk_entry *entry)
{
    return entry->kind != DISK_ENTRY_NOT_LOADED || reads->spent_us < LOG_READS_US;
}

/* Reads the entry from the Raft log on disk, unless the batch already has it in memory. An error stops the node. */
static enum err load_entry(struct node *node, slot_id slot, struct disk_entry *entry, struct log_reads *reads,
                           struct why *why)
{
    struct raftlog_entry row;
    if (entry->kind != DISK_ENTRY_NOT_LOADED)
        return OK;

    uint64_t began_us = node_now_us(node);
    enum err err = store_get_entry(node->store, slot, entry->index, &reads->value, &row);
    reads->spent_us += node_now_us(node) - began_us;
    if (err != OK) {
        return why_set(why, err == ERR_NOT_FOUND ? ERR_CORRUPT : err,
                       "cannot read committed entry %" PRIu64 " of slot %u: %s", entry->index, slot, err_sentence(err));
    }

    entry->kind = row.kind;
    entry->term = row.term;
    entry->payload = row.payload.len == 0 ? NULL : blob_copy(row.payload);
    entry->is_from_log = true;
    return OK;
}

/* Returns whether commands of this kind delete data, or record the progress of a deletion. An edit deletes the old
 * content, and a forget an empty channel. Every replica needs their results (track_deletion in delivered.c). */
static bool is_about_deletion(uint8_t kind)
{
    return kind == COMMAND_DELETE || kind == COMMAND_EDIT || kind == COMMAND_FORGET || kind == COMMAND_DELETE_JOB ||
           kind == COMMAND_PROOF || kind == COMMAND_RAISE_FLOOR || kind == COMMAND_CLOSE;
}

/* Applies one entry to the state machine. After ERR_CORRUPT or ERR_WOULD_WAIT, the entry has changed nothing. */
static enum err apply_entry(struct node *node, slot_id slot, struct disk_entry *entry, struct why *why)
{
    struct bytes payload = entry->payload == NULL ? BYTES_NONE : blob_bytes(entry->payload);

    /* Raft's own entries have no command. They only advance the slot's applied index. */
    if (entry->kind != RAFT_ENTRY_DATA)
        return msg_apply_nothing(node->msg, slot, entry->index, entry->term, why);

    uint8_t kind = command_kind_of(payload);
    bool needs_result = entry->is_wanted || is_about_deletion(kind);
    enum err err =
        msg_apply(node->msg, slot, entry->index, entry->term, payload, needs_result ? &entry->result : NULL, why);

    /* Only a client needs the ranges of a delete, and a disk batch can have very many deletes. */
    if (err == OK && kind == COMMAND_DELETE && !entry->is_wanted) {
        entry->result->deleted.ranges = NULL;
        entry->result->deleted.hold = BYTES_NONE;
        arena_done(&entry->result->arena);
        arena_init(&entry->result->arena);
    }

    /* A delete can succeed although the row of one of its messages is damaged. Report the damage, so that it is
     * repaired. */
    if (msg_take_damage_flag(node->msg))
        damage_found(node, slot);

    /* A CHECK command makes all replicas verify their rows as of this entry. So write the open batch, and take a
     * snapshot before the next entry is applied. */
    if (err == OK && kind == COMMAND_CHECK) {
        err = msg_apply_flush(node->msg, why);
        entry->snapshot = err == OK ? store_snapshot_new(node->store) : NULL;
    }
    return err;
}

static enum err record_digest(struct node *node, struct disk_run *run, struct why *why)
{
    enum err err = msg_apply_flush(node->msg, why);
    if (err == OK)
        store_last_applied(node->store, run->slot, &run->applied);
    return err;
}

/* Returns an earlier run of the same slot in this batch that stopped before its end, at a damaged row or to avoid a
 * disk read. Returns NULL if there is none. */
static const struct disk_run *find_stopped_run(const struct disk_apply *apply, const struct disk_run *run)
{
    for (const struct disk_run *other = apply->runs; other < run; other++)
        if (other->slot == run->slot && (other->damage != NULL || other->unapplied_count > 0))
            return other;
    return NULL;
}

/* Applies an entry, or returns ERR_WOULD_WAIT if that needs a disk read. An entry that was parked NODE_PARKINGS_MAX
 * times is allowed to wait for the disk: its rows evidently do not stay in the cache. */
static enum err try_apply_entry(struct node *node, slot_id slot, struct disk_entry *entry, struct why *why)
{
    bool may_wait = entry->parkings >= NODE_PARKINGS_MAX;
    STAT_ADD(node, apply_stalls_total, may_wait);

    store_forbid_waiting(!may_wait);
    enum err err = apply_entry(node, slot, entry, why);
    bool would_wait = store_would_have_waited();
    store_forbid_waiting(false);

    assert(err != OK || !would_wait); /* no command ignores a failed read */

    /* The state machine reports a read that was not allowed to wait as ERR_CORRUPT, although nothing is damaged. */
    return would_wait && err == ERR_CORRUPT ? ERR_WOULD_WAIT : err;
}

/* Shortens the run to its first applied_count entries, and counts the rest in run->unapplied_count, so that the loop
 * parks them. Also loads the first few of those from the log, as time permits, because the loop needs their commands to
 * know which rows to prefetch. */
static enum err stop_run_for_parking(struct node *node, struct disk_entry *entries, struct disk_run *run,
                                     uint32_t applied_count, struct log_reads *reads, struct why *why)
{
    enum err err = OK;
    run->unapplied_count = run->count - applied_count;
    run->count = applied_count;

    uint32_t prefetch_end = applied_count + MIN(run->unapplied_count, (uint32_t)NODE_PREFETCH_ENTRIES);
    size_t bytes = 0;
    for (uint32_t i = applied_count; err == OK && i < prefetch_end && bytes < LOADED_AHEAD_BYTES; i++) {
        if (!has_time_to_load(reads, &entries[i]))
            break;
        err = load_entry(node, run->slot, &entries[i], reads, why);
        bytes += entries[i].payload == NULL ? 0 : blob_bytes(entries[i].payload).len;
    }
    return err;
}

/* Applies the entries of a run in order. In two cases it stops early, reduces run->count to the number of applied
 * entries, and still returns OK:
 *
 * 1. An entry needs a damaged row. run->damage gets the error text.
 *
 * 2. An entry needs a row that is not in memory, or the batch has used up its time for reading the Raft log. The
 *    remaining entries are left for a later batch, and run->unapplied_count gets their number. */
static enum err apply_run(struct node *node, struct disk_apply *apply, struct disk_run *run, struct log_reads *reads,
                          struct why *why)
{
    struct disk_entry *entries = &apply->entries[run->first];
    for (uint32_t i = 0; i < run->count; i++) {
        if (!has_time_to_load(reads, &entries[i]))
            return stop_run_for_parking(node, entries, run, i, reads, why);
        enum err err = load_entry(node, run->slot, &entries[i], reads, why);
        if (err != OK)
            return err;

        err = try_apply_entry(node, run->slot, &entries[i], why);
        if (err == ERR_WOULD_WAIT)
            return stop_run_for_parking(node, entries, run, i, reads, why);
        if (err == ERR_CORRUPT) {
            run->damage = alloc_string(why->text);
            run->count = i;
            return OK;
        }
        if (err != OK)
            return err;

        if (entries[i].is_from_log) {
            /* Free a payload that was read from the log at once. After a restart, one batch may apply more entries than
             * fit into memory. */
            blob_unref(entries[i].payload);
            entries[i].payload = NULL;
        }
        atomic_store_explicit(&node->disk->has_applied, true, memory_order_relaxed);
        FAILPOINT("apply.entry");
    }
    return OK;
}

/* Lowers the log position in the promise file for each slot whose log this batch rewrites to end in an older term.
 *
 * The promise file is normally written after the log. Suppose that it has term 5, and the log is rewritten to end in
 * term 4. After a crash between the two writes, the log would end before the promised position, and the next start
 * would take that for lost data. So in this case the promise file is written first. */
static enum err lower_promises(const struct node_disk_batch *batch, struct why *why)
{
    struct promise *promise = store_promise(batch->node->store);
    bool is_lowered = false;
    for (uint32_t i = 0; i < batch->write.tickets_count; i++) {
        const struct disk_ticket *ticket = &batch->write.tickets[i];
        struct promise_row row;
        if (!ticket->is_rewritten)
            continue;

        promise_get(promise, ticket->slot, &row);
        if (ticket->promise.last_term < row.last_term) {
            row.last_term = ticket->promise.last_term;
            row.last_index = ticket->promise.last_index;
            promise_set(promise, ticket->slot, &row);
            is_lowered = true;
        }
    }

    if (!is_lowered)
        return OK;

    /* The lower position must be durable before the log is changed. */
    enum err err = promise_write(promise, why);
    return err == OK ? promise_sync(promise, why) : err;
}

/* Runs the tasks that other parts of the node have added to the batch, in order, until one fails. `rows` is the write
 * batch to which the tasks of the part WRITE add their rows; NULL in the part INSTALL. */
static enum err run_queued_tasks(struct list *tasks, struct store_batch *rows, struct why *why)
{
    enum err err = OK;
    for (struct list *item = tasks->next; item != tasks && err == OK; item = item->next) {
        struct disk_task *task = CONTAINER_OF(item, struct disk_task, link);
        err = task->run(task, rows, why);
    }
    return err;
}

/* Runs the part INSTALL: writes the last rows of finished installs, and then runs the tasks of the running ones.
 * Nothing is synced before the part WRITE. */
static enum err run_install_part(struct node_disk_batch *batch, struct why *why)
{
    enum err err = batch->installed_count > 0 ? lower_promises(batch, why) : OK;
    for (uint32_t i = 0; i < batch->installed_count && err == OK; i++) {
        FAILPOINT("install.last");
        err = store_write(batch->node->store, batch->installed[i].batch, /* sync */ false, why);
        FAILPOINT("install.written");
    }
    return err == OK ? run_queued_tasks(&batch->install_tasks, /* rows */ NULL, why) : err;
}

/* Leaves all entries of `run` unapplied, because stopped_run, an earlier run of the same slot, has stopped early. After
 * a damaged row the replica halts, so the entries are dropped. Otherwise they are counted in unapplied_count, which
 * makes the loop park them. */
static void skip_run(struct disk_run *run, const struct disk_run *stopped_run)
{
    if (stopped_run->damage != NULL) {
        run->unapplied_count = 0;
        run->wants_digest = false;
    } else {
        run->unapplied_count = run->count;
    }
    run->count = 0;
}

/* Applies the runs of the batch in order. Their last changes stay in the open batch. */
static enum err apply_runs(struct node_disk_batch *batch, struct why *why)
{
    struct node *node = batch->node;
    struct log_reads reads = {0};
    store_value_init(&reads.value);

    enum err err = OK;
    bool has_stopped_run = false;
    for (uint32_t r = 0; r < batch->apply.runs_count && err == OK; r++) {
        struct disk_run *run = &batch->apply.runs[r];

        /* A slot's entries must be applied in order, so the runs after one that has stopped early are skipped. */
        const struct disk_run *stopped_run = has_stopped_run ? find_stopped_run(&batch->apply, run) : NULL;
        if (stopped_run != NULL) {
            skip_run(run, stopped_run);
            continue;
        }

        err = apply_run(node, &batch->apply, run, &reads, why);
        bool is_stopped = run->damage != NULL || run->unapplied_count > 0;
        has_stopped_run |= is_stopped;
        if (run->damage != NULL)
            run->wants_digest = false;

        /* A run's digest must describe the slot's rows at the end of that run. Normally run_apply_part records the
         * digests after all runs, so that the open batch is written only once. But if the next run changes the same
         * slot, this run's digest must be recorded before that change. */
        bool has_next_run_of_slot = r + 1 < batch->apply.runs_count && batch->apply.runs[r + 1].slot == run->slot;
        if (err == OK && has_next_run_of_slot && !is_stopped)
            err = record_digest(node, run, why);
    }
    store_value_done(&reads.value);
    return err;
}

/* Runs the part APPLY: applies all runs, and writes their rows to the store without a sync. */
static enum err run_apply_part(struct node_disk_batch *batch, struct why *why)
{
    struct node *node = batch->node;
    enum err err = apply_runs(batch, why);
    if (err == OK) {
        FAILPOINT("apply.flush");
        err = msg_apply_flush(node->msg, why);
        FAILPOINT("apply.written");
    }
    if (err == OK && FAILPOINT_FAILS("apply.failed"))
        err = why_set(why, ERR_DISK_FAILED, "failed by a failpoint");

    /* Skip a run that has its digest already: apply_runs records it early if the next run would change it. */
    for (uint32_t r = 0; r < batch->apply.runs_count && err == OK; r++) {
        struct disk_run *run = &batch->apply.runs[r];
        bool is_recorded = run->applied.index != 0; /* run->applied starts zeroed, and log indexes start at 1 */
        if (run->wants_digest && run->unapplied_count == 0 && !is_recorded)
            err = record_digest(node, run, why);
    }
    return err;
}

/* Triggers the failpoints that apply only to some writes: those with tasks (such as storing an install marker), log
 * compactions or finished installs. Called once before the write batch is written, and once after it is synced. */
static void trigger_write_failpoints(const struct node_disk_batch *batch, bool is_synced)
{
    const struct disk_write *write = &batch->write;
    if (!list_is_empty(&batch->write_tasks) && !is_synced)
        FAILPOINT("receiver.marker");
    else if (!list_is_empty(&batch->write_tasks))
        FAILPOINT("receiver.marked");
    if (write->compactions_count > 0 && !is_synced)
        FAILPOINT("compact.begin");
    else if (write->compactions_count > 0)
        FAILPOINT("compact.synced");
    if (batch->installed_count > 0 && is_synced)
        FAILPOINT("install.synced");
}

/* Most batches sync only the Raft log. But entries that leave the log cannot be applied again, so their rows must be
 * durable first (rule R12 in src/raft/README.md). The last rows of an install must become durable too. */
static bool syncs_rows(const struct node_disk_batch *batch)
{
    bool removes_entries = batch->write.compactions_count > 0;
    return removes_entries || batch->installed_count > 0 || store_batch_has_rows(batch->write.batch);
}

static bool rewrites_log(const struct disk_write *write)
{
    return write->moved_slot_plus_1 != 0 || write->renews_log || write->continues_renewal;
}

/* Writes and syncs the write batch. Times the append to the Raft log alone, because only that is the same work on all
 * nodes (health/). */
static enum err write_and_sync(struct node_disk_batch *batch, struct why *why)
{
    struct node *node = batch->node;
    struct store_batch *changes = batch->write.batch;
    uint64_t rows_us = 0;
    if (syncs_rows(batch)) {
        uint64_t began_us = node_now_us(node);
        enum err err = store_write_rows(node->store, changes, why);
        if (err != OK)
            return err;
        rows_us = node_now_us(node) - began_us;
    }

    batch->sync_bytes = store_batch_bytes(changes);
    enum err err = store_write_log(node->store, changes, why);
    batch->sync_us = node_now_us(node) - batch->write_began_us - rows_us;
    return err;
}

/* Writes the write batch. Then does the work on the files of the Raft log that the batch asks for. */
static enum err write_batch(struct node_disk_batch *batch, struct why *why)
{
    struct node *node = batch->node;
    struct disk_write *write = &batch->write;
    enum err err = write_and_sync(batch, why);

    /* A move copies one slot's entries to the end of the log, so that old log files can be deleted. The slot is stored
     * plus 1, so that 0 can mean none. */
    if (err == OK && write->moved_slot_plus_1 != 0)
        err = store_move_log(node->store, write->moved_slot_plus_1 - 1, why);

    /* A renewal (disk_renew_log) takes one step per disk batch. renews_log asks for the first step, and
     * continues_renewal for a later one. store_renew_log then overwrites continues_renewal, to tell the loop whether
     * more steps remain. */
    if (err == OK && (write->renews_log || write->continues_renewal))
        err = store_renew_log(node->store, write->renews_log, &write->continues_renewal, why);
    else if (err == OK)
        write->continues_renewal = store_is_renewing_log(node->store);
    return err;
}

/* Runs the part WRITE: makes the new Raft log entries and votes of all slots durable, in one write batch. Then records
 * in the promise file where each log now ends. In the other order, a crash between the two writes would look as if the
 * disk had lost data. */
static enum err run_write_part(struct node_disk_batch *batch, struct why *why)
{
    struct node *node = batch->node;
    uint64_t began_us = node_now_us(node);
    enum err err = run_queued_tasks(&batch->write_tasks, batch->write.batch, why);
    if (err == OK)
        err = lower_promises(batch, why);

    if (err == OK) {
        trigger_write_failpoints(batch, /* is_synced */ false);
        FAILPOINT("write.begin");
        err = write_batch(batch, why);
        FAILPOINT("write.synced");
        trigger_write_failpoints(batch, /* is_synced */ true);
    }
    if (err == OK && FAILPOINT_FAILS("write.failed"))
        err = why_set(why, ERR_DISK_FAILED, "failed by a failpoint after the write");
    if (err != OK)
        return err;

    stat_observe(&node->stats.fsync, node_now_us(node) - began_us);

    /* The write batch is durable, so record each slot's new term, vote and last entry. The part UPKEEP syncs the
     * file. */
    struct promise *promise = store_promise(node->store);
    for (uint32_t i = 0; i < batch->write.tickets_count; i++)
        promise_set(promise, batch->write.tickets[i].slot, &batch->write.tickets[i].promise);
    FAILPOINT("promise.begin");
    err = promise_is_dirty(promise) ? promise_write(promise, why) : OK;
    FAILPOINT("promise.written");
    return err;
}

/* Runs the part UPKEEP, which the loop requests about once a second: syncs the promise file, measures the free
 * space, saves the alarms, and asks the store whether its background work has failed. */
static enum err run_upkeep_part(struct node_disk_batch *batch, struct why *why)
{
    enum err err = store_sync_promises(batch->node->store, /* is_last */ false, why);
    FAILPOINT("promise.synced");
    if (err == OK)
        err = space_measure(batch->node, batch->planned_bytes, &batch->space, why);
    if (err != OK)
        return err;

    if (batch->space.reserve != RESERVE_LOST) /* otherwise the alarms are saved when space returns */
        alarm_save_if_changed(batch->node);
    return store_poll(batch->node->store, why);
}

static void log_store_error(struct node *node)
{
    struct why why;
    if (store_take_error(node->store, &why))
        log_warn("node", "RocksDB reports an error", "detail=%s", LOG_QUOTED(why.text));
}

bool node_disk_is_short(const struct node_disk_batch *batch)
{
    if (batch->has_install || rewrites_log(&batch->write) || batch->apply.reads_log)
        return false;
    return batch->apply.bytes < SHORT_BATCH_BYTES && store_batch_bytes(batch->write.batch) < SHORT_BATCH_BYTES;
}

bool node_disk_run(struct node_disk_batch *batch)
{
    unsigned part = batch->part_to_run;
    assert(part < NODE_DISK_PARTS);
    struct why *why = &batch->why[part];

    /* After a failed part, the later parts do nothing, but each of them is still reported to the loop. */
    if (!batch->has_failed) {
        store_count_reads(&batch->node->disk->batch_reads);
        store_on_full_disk(space_pause, batch->node);
        switch ((enum node_disk_part)part) {
        case NODE_DISK_INSTALL:
            batch->err[part] = run_install_part(batch, why);
            break;
        case NODE_DISK_APPLY:
            batch->err[part] = run_apply_part(batch, why);
            break;
        case NODE_DISK_WRITE:
            batch->err[part] = run_write_part(batch, why);
            break;
        case NODE_DISK_UPKEEP:
            batch->err[part] = run_upkeep_part(batch, why);
            break;
        case NODE_DISK_PARTS:
            break;
        }
        store_on_full_disk(NULL, NULL);
        store_count_reads(NULL);
        log_store_error(batch->node);
        batch->has_failed = batch->err[part] != OK;
    }

    batch->part_to_run = disk_part_from(batch, part + 1);
    if (batch->part_to_run == NODE_DISK_WRITE)
        batch->write_began_us = node_now_us(batch->node);
    return batch->part_to_run < NODE_DISK_PARTS;
}
