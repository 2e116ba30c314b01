/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the disk batches, which the disk thread runs (disk_thread.c), and notices when the disk hangs. A batch has up to four
 * *parts*, which are run and reported in this order:
 *
 *   INSTALL  Writes rows of installs, without a sync. The last rows of an install come before everything else.
 *   APPLY    Applies committed entries of many groups, without a sync. It is reported before WRITE begins, so that
 *            clients do not wait for that sync. An entry that needs a disk read is returned unapplied, with the
 *            later entries of its slot. These entries are parked until other threads have read the rows (reads.c).
 *   WRITE    Writes and syncs one write batch for all groups (entries, hard states, log compactions), then writes the
 *            promise file. Votes and acknowledgements are sent only after this part.
 *   UPKEEP   Once a second: syncs the promise file, and checks the health and free space of the disk.
 *
 * APPLY does not sync its rows: after a power cut, the entries are applied again. WRITE syncs all rows before it
 * removes entries from a log, and when it has rows of its own. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/disk/background.h"
#include "node/disk/disk.h"
#include "node/disk/space.h"
#include "node/health/alarm.h"
#include "node/health/fail.h"
#include "node/health/health.h"
#include "node/limits.h"
#include "node/state/clock.h"
#include "node/state/node_state.h"
#include "sys/log.h"

static bool batch_has_part(const struct node_disk_batch *batch, enum node_disk_part part)
{
    switch (part) {
    case NODE_DISK_INSTALL:
        return batch->has_install;
    case NODE_DISK_APPLY:
        return batch->has_apply;
    case NODE_DISK_WRITE:
        return batch->has_write;
    case NODE_DISK_UPKEEP:
        return batch->has_upkeep;
    case NODE_DISK_PARTS:
        break;
    }
    return false;
}

uint8_t disk_part_from(const struct node_disk_batch *batch, unsigned part)
{
    assert(part <= NODE_DISK_PARTS);
    while (part < NODE_DISK_PARTS && !batch_has_part(batch, part))
        part++;
    return (uint8_t)part;
}

enum node_disk_part node_disk_next(const struct node_disk_batch *batch)
{
    return batch->part_to_run;
}

/* ---- one batch ------------------------------------------------------------------------------ */

static void batch_init(struct node_disk_batch *batch, struct node *node)
{
    *batch = (struct node_disk_batch){.node = node, .part_to_run = NODE_DISK_PARTS};
    list_init(&batch->install_tasks);
    list_init(&batch->write_tasks);
    batch->write.batch = store_batch_new(node->store);
}

void disk_apply_clear(struct node *node, struct disk_apply *apply)
{
    for (uint32_t r = 0; r < apply->runs_count; r++)
        free(apply->runs[r].damage);
    for (uint32_t i = 0; i < apply->entries_count; i++) {
        blob_unref(apply->entries[i].payload);
        msg_result_free(apply->entries[i].result);
        store_snapshot_free(node->store, apply->entries[i].snapshot);
    }

    apply->entries_count = apply->runs_count = 0;
    apply->bytes = 0;
    apply->reads_log = false;
}

void disk_write_clear(struct disk_write *write)
{
    write->tickets_count = write->compactions_count = 0;
    write->wants_sync = write->renews_log = write->continues_renewal = false;
    write->since_ms = write->moved_slot_plus_1 = 0;
}

void disk_installed_clear(struct node_disk_batch *batch)
{
    for (uint32_t i = 0; i < batch->installed_count; i++)
        store_batch_free(batch->installed[i].batch);
    batch->installed_count = 0;
}

static void forget_tasks(struct list *tasks)
{
    for (struct list *item = list_first(tasks); item != NULL; item = list_first(tasks)) {
        struct disk_task *task = CONTAINER_OF(item, struct disk_task, link);
        list_remove(item);
        task->forget(task);
    }
}

/* Frees all that `apply` owns, and leaves it empty. */
static void apply_release(struct node *node, struct disk_apply *apply)
{
    disk_apply_clear(node, apply);
    free(apply->entries);
    free(apply->runs);
    *apply = (struct disk_apply){0};
}

/* Frees all that the batch owns. Its tasks must have been dropped before (disk_forget_tasks). */
static void batch_release(struct node_disk_batch *batch)
{
    disk_installed_clear(batch);
    free(batch->installed);
    apply_release(batch->node, &batch->apply);
    store_batch_free(batch->write.batch);
    free(batch->write.tickets);
    free(batch->write.compactions);
}

void disk_new(struct node *node)
{
    struct disk *disk = alloc_zero(sizeof(*disk));
    node->disk = disk;

    batch_init(&disk->batches[0], node);
    batch_init(&disk->batches[1], node);
    disk->filling = &disk->batches[0];

    disk->parked = alloc_array(node->groups_count, sizeof(*disk->parked));
    disk->upkeep_due = true; /* measure the free space at once */
}

void disk_forget_tasks(struct node *node)
{
    for (size_t i = 0; i < ARRAY_LEN(node->disk->batches); i++) {
        forget_tasks(&node->disk->batches[i].install_tasks);
        forget_tasks(&node->disk->batches[i].write_tasks);
    }
}

void disk_free(struct node *node)
{
    assert(node->disk->in_flight == NULL);
    batch_release(&node->disk->batches[0]);
    batch_release(&node->disk->batches[1]);
    for (uint32_t i = 0; i < node->groups_count; i++)
        apply_release(node, &node->disk->parked[i]);
    free(node->disk->parked);
    free(node->disk);
}

/* ---- filling the next batch ----------------------------------------------------------------- */

/* Appends an empty run for the slot. The result is valid until the next run is added. */
static struct disk_run *add_run(struct disk_apply *apply, slot_id slot)
{
    apply->runs = alloc_grow(apply->runs, apply->runs_count, &apply->runs_capacity, sizeof(struct disk_run));
    struct disk_run *run = &apply->runs[apply->runs_count++];
    *run = (struct disk_run){.slot = slot, .first = apply->entries_count};
    return run;
}

/* Appends an entry to `run`, which must be the last run of `apply`. Takes ownership of the entry's payload. */
static void add_entry(struct disk_apply *apply, struct disk_run *run, struct disk_entry entry)
{
    assert(run == &apply->runs[apply->runs_count - 1]);
    apply->entries =
        alloc_grow(apply->entries, apply->entries_count, &apply->entries_capacity, sizeof(struct disk_entry));
    apply->entries[apply->entries_count++] = entry;

    if (entry.kind == DISK_ENTRY_NOT_LOADED)
        apply->reads_log = true;
    else
        apply->bytes += tail_entry_bytes(&(struct tail_entry){.payload = entry.payload});
    run->count++;
}

/* Returns where the slot's next committed entries go. If entries are parked, later ones must not overtake them. */
static struct disk_apply *destination_of_entries(struct node *node, slot_id slot)
{
    const struct group *group = node_group(node, slot);
    return disk_is_parked(group) ? disk_parked(group) : &node->disk->filling->apply;
}

struct disk_run *disk_add_run(struct node *node, slot_id slot)
{
    return add_run(destination_of_entries(node, slot), slot);
}

void disk_add_entry(struct node *node, struct disk_run *run, struct disk_entry entry)
{
    add_entry(destination_of_entries(node, run->slot), run, entry);
}

/* Returns the part WRITE of the next batch, and marks it as having something to write. */
static struct disk_write *schedule_write(struct node *node)
{
    struct disk_write *write = &node->disk->filling->write;
    if (write->since_ms == 0)
        write->since_ms = node->now_ms == 0 ? 1 : node->now_ms; /* 0 would mean that there is nothing to write */
    return write;
}

struct disk_ticket *disk_add_ticket(struct node *node)
{
    struct disk_write *write = schedule_write(node);
    write->tickets =
        alloc_grow(write->tickets, write->tickets_count, &write->tickets_capacity, sizeof(struct disk_ticket));
    struct disk_ticket *ticket = &write->tickets[write->tickets_count++];
    *ticket = (struct disk_ticket){0};
    return ticket;
}

void disk_add_compaction(struct node *node, slot_id slot, raft_index to)
{
    assert(to > node_group(node, slot)->base.index);
    struct disk_write *write = schedule_write(node);
    write->compactions = alloc_grow(write->compactions, write->compactions_count, &write->compactions_capacity,
                                    sizeof(struct disk_compaction));
    write->compactions[write->compactions_count++] = (struct disk_compaction){slot, to};
}

void disk_add_installed(struct node *node, slot_id slot, struct raft_pos target, struct store_batch *rows)
{
    assert(rows != NULL);
    struct node_disk_batch *batch = node->disk->filling;
    batch->installed =
        alloc_grow(batch->installed, batch->installed_count, &batch->installed_capacity, sizeof(struct disk_installed));
    batch->installed[batch->installed_count++] = (struct disk_installed){slot, target, rows};
}

void disk_add_task(struct node *node, enum node_disk_part part, struct disk_task *task)
{
    assert(part == NODE_DISK_WRITE || part == NODE_DISK_INSTALL);
    assert(task->run != NULL && task->done != NULL && task->forget != NULL);
    list_init(&task->link);
    if (part == NODE_DISK_WRITE) {
        (void)schedule_write(node);
        list_append(&node->disk->filling->write_tasks, &task->link);
    } else {
        list_append(&node->disk->filling->install_tasks, &task->link);
    }
}

/* Keeps the next disk batch from applying the group's entries, because they have been parked, or because the replica's
 * state is about to be replaced. Removes the group's runs from the batch, and releases the payloads of their entries.
 * The gaps in apply->entries are not closed, because the other runs refer to that array by position. */
static void drop_runs(struct group *group)
{
    struct disk_apply *apply = &group->node->disk->filling->apply;
    uint32_t kept = 0;
    for (uint32_t r = 0; r < apply->runs_count; r++) {
        struct disk_run *run = &apply->runs[r];
        if (run->slot != group->slot) {
            apply->runs[kept++] = *run; /* run->first stays valid */
            continue;
        }

        for (uint32_t i = 0; i < run->count; i++) {
            struct disk_entry *entry = &apply->entries[run->first + i];
            blob_unref(entry->payload);
            entry->payload = NULL;
        }
    }
    apply->runs_count = kept;
}

void disk_drop_applies(struct group *group)
{
    drop_runs(group);
    apply_release(group->node, disk_parked(group));
}

void disk_drop_tasks(struct group *group)
{
    struct list *tasks = &group->node->disk->filling->install_tasks;
    LIST_EACH (item, tasks) {
        struct disk_task *task = CONTAINER_OF(item, struct disk_task, link);
        if (task->slot == group->slot) {
            list_remove(&task->link);
            task->forget(task);
        }
    }
}

struct store_batch *disk_write_batch(struct node *node)
{
    return schedule_write(node)->batch;
}

void disk_want_sync(struct node *node)
{
    schedule_write(node)->wants_sync = true;
}

void disk_move_log(struct node *node, slot_id slot)
{
    schedule_write(node)->moved_slot_plus_1 = slot + 1;
}

void disk_renew_log(struct node *node)
{
    struct disk_write *write = schedule_write(node);
    write->renews_log = true;
    write->wants_sync = true;
}

void disk_continue_renewal(struct node *node)
{
    struct disk_write *write = schedule_write(node);
    write->continues_renewal = true;
    write->wants_sync = true;
}

void disk_want_upkeep(struct node *node)
{
    node->disk->upkeep_due = true;
}

bool disk_batch_is_full(const struct node *node)
{
    return store_batch_bytes(node->disk->filling->write.batch) >= NODE_BATCH_SOFT_BYTES ||
           node->disk->filling->apply.bytes >= node->options.buffer_bytes;
}

/* ---- entries that wait for reads ------------------------------------------------------------- */

struct disk_apply *disk_parked(const struct group *group)
{
    return &group->node->disk->parked[group->slot];
}

bool disk_is_parked(const struct group *group)
{
    return disk_parked(group)->runs_count > 0;
}

/* Appends the slot's entries in `from` to `to`. This is used to park the entries of a disk batch while they wait for a
 * disk read, and to put them into the next batch afterwards. Set only_unapplied if `from` is a finished batch, to skip
 * the entries that the batch has applied.
 *
 * `to` takes over the payloads. The caller must remove the old runs from `from`. */
static void copy_runs(struct disk_apply *from, struct disk_apply *to, slot_id slot, bool only_unapplied)
{
    for (uint32_t r = 0; r < from->runs_count; r++) {
        struct disk_run *old = &from->runs[r];
        uint32_t first = old->first, count = old->count;
        if (only_unapplied) { /* in a finished run, `count` entries are applied, and the unapplied ones follow */
            first += old->count;
            count = old->unapplied_count;
        }
        if (old->slot != slot || count == 0)
            continue;

        struct disk_run *run = add_run(to, slot);
        run->wants_digest = old->wants_digest;
        for (uint32_t i = first; i < first + count; i++) {
            add_entry(to, run, from->entries[i]);
            from->entries[i].payload = NULL;
        }
    }
}

void disk_park(struct group *group, struct disk_apply *from)
{
    struct disk_apply *parked = disk_parked(group);
    assert(parked->runs_count == 0);

    /* Keep the log order: first what the finished batch has left, then what is already in the next batch. */
    copy_runs(from, parked, group->slot, /* only_unapplied */ true);
    copy_runs(&group->node->disk->filling->apply, parked, group->slot, /* only_unapplied */ false);
    drop_runs(group);
    assert(parked->entries[0].index == group->applied + 1);

    /* Count the attempts, because the cache may evict the rows again before each retry (NODE_PARKINGS_MAX).
     *
     * DISK_ENTRY_NOT_LOADED means that the batch ran out of time before it had even read the entry from the Raft log.
     * That does not count as an attempt. */
    bool lacked_rows = parked->entries[0].kind != DISK_ENTRY_NOT_LOADED;
    parked->entries[0].parkings += lacked_rows;
    STAT_ADD(group->node, apply_pauses_total, 1);
}

void disk_resume(struct group *group)
{
    copy_runs(disk_parked(group), &group->node->disk->filling->apply, group->slot, /* only_unapplied */ false);
    apply_release(group->node, disk_parked(group));
}

bool disk_uses_state_machine(const struct node *node)
{
    const struct node_disk_batch *batch = node->disk->in_flight;

    /* The parts INSTALL and APPLY use the state machine, and so may the tasks of WRITE. */
    return batch != NULL && (batch->part_to_report <= NODE_DISK_APPLY || !list_is_empty(&batch->write_tasks));
}

/* ---- submitting a batch --------------------------------------------------------------------- */

/* Returns whether the write batch must be written now. One that nothing waits for is delayed until an urgent write
 * joins it, for at most NODE_LAZY_SYNC_MS, or until the node stops. */
static bool disk_write_is_due(const struct node *node)
{
    const struct disk_write *write = &node->disk->filling->write;
    if (write->since_ms == 0)
        return false;
    if (write->wants_sync || node->now_ms - write->since_ms >= NODE_LAZY_SYNC_MS)
        return true;
    return atomic_load_explicit(&node->draining, memory_order_relaxed);
}

/* Returns whether `task`, which must be in the list, is the first one of its slot there. */
static bool is_first_of_slot(const struct list *tasks, const struct disk_task *task)
{
    const struct list *item = tasks->next;
    while (CONTAINER_OF(item, struct disk_task, link)->slot != task->slot)
        item = item->next;
    return item == &task->link;
}

/* Returns the first task that may run, or NULL. A task is held (is_held) while its owner still prepares it. The
 * tasks of a slot run in order, so a held task also blocks the later ones of its slot. */
static struct disk_task *find_runnable_task(const struct list *tasks)
{
    for (struct list *item = tasks->next; item != tasks; item = item->next) {
        struct disk_task *task = CONTAINER_OF(item, struct disk_task, link);
        if (!task->is_held && is_first_of_slot(tasks, task))
            return task;
    }
    return NULL;
}

/* Returns about how much the next batch writes. */
static uint64_t next_batch_bytes(const struct node *node)
{
    const struct node_disk_batch *batch = node->disk->filling;
    return batch->apply.bytes + store_batch_bytes(batch->write.batch);
}

/* Returns whether the next batch has work that should begin now. */
static bool next_batch_is_due(const struct node *node)
{
    const struct disk *disk = node->disk;
    bool has_writes = disk->filling->apply.runs_count > 0 ||
                      find_runnable_task(&disk->filling->install_tasks) != NULL || disk_write_is_due(node);
    uint64_t bytes = next_batch_bytes(node);
    return disk->upkeep_due || (has_writes && (space_fits(node, bytes) || space_needs_measurement(node, bytes)));
}

bool disk_is_idle(const struct node *node)
{
    return node->disk->in_flight == NULL && !next_batch_is_due(node);
}

/* Moves all tasks of from to the end of to, except `kept`, which may be NULL. */
static void move_tasks(struct list *from, struct list *to, const struct disk_task *kept)
{
    LIST_EACH (item, from) {
        if (CONTAINER_OF(item, struct disk_task, link) != kept) {
            list_remove(item);
            list_append(to, item);
        }
    }
}

static void submit(struct node *node, struct node_disk_batch *batch)
{
    struct disk *disk = node->disk;
    disk->upkeep_due = false;
    batch->part_to_run = batch->part_to_report = disk_part_from(batch, NODE_DISK_INSTALL);

    batch->write_began_us = node_now_us(node);

    disk->in_flight = batch;
    disk->in_flight_since_ms = node->now_ms;
    disk->progress_age_ms = disk->backlog_age_ms = 0;
    disk->seen_batch_reads = atomic_load_explicit(&disk->batch_reads, memory_order_relaxed);
    atomic_store_explicit(&disk->has_applied, false, memory_order_relaxed);
    node->world.disk_submit(node->world.arg, batch);
}

void disk_hand_over(struct node *node)
{
    struct disk *disk = node->disk;
    if (disk->in_flight != NULL || node->is_failed || !next_batch_is_due(node))
        return;

    /* The two batches alternate. The one that has just finished is empty, and is filled next. */
    struct node_disk_batch *batch = disk->filling;
    struct node_disk_batch *next_batch = batch == &disk->batches[0] ? &disk->batches[1] : &disk->batches[0];
    assert(next_batch->apply.runs_count == 0 && next_batch->installed_count == 0);
    assert(list_is_empty(&next_batch->install_tasks) && list_is_empty(&next_batch->write_tasks));

    /* Without space the filled batch waits, and the empty one only measures. After a failed write to the write-ahead
     * log, the process would have to start again. */
    uint64_t bytes = next_batch_bytes(node);
    if (!space_fits(node, bytes)) {
        next_batch->planned_bytes = space_plan(node, /* waiting_bytes */ bytes);
        next_batch->has_install = next_batch->has_apply = next_batch->has_write = false;
        next_batch->has_upkeep = true;
        submit(node, next_batch);
        return;
    }

    /* A task that writes rows of an install takes milliseconds, during which the writes of all groups wait. So this
     * batch keeps at most one such task, and the others move to the next batch. */
    const struct disk_task *kept = find_runnable_task(&batch->install_tasks);
    move_tasks(&batch->install_tasks, &next_batch->install_tasks, kept);

    batch->has_install = !list_is_empty(&batch->install_tasks) || batch->installed_count > 0;
    batch->has_apply = batch->apply.runs_count > 0;
    batch->has_write = disk_write_is_due(node);
    batch->has_upkeep = disk->upkeep_due || space_is_lost(node);
    space_spend(node, batch->has_write ? bytes : batch->apply.bytes);
    batch->planned_bytes = space_plan(node, /* waiting_bytes */ 0);

    /* batch->installed lists the installs that this batch completes. Their rows need the sync of the part WRITE, which
     * the caller of disk_add_installed must have requested. */
    assert(batch->has_write || batch->installed_count == 0);

    /* Without the part WRITE, the batch may still have collected writes that are not urgent. Pass them and their tasks
     * on to the next batch, in exchange for its empty write batch. */
    if (!batch->has_write) {
        struct disk_write write = batch->write;
        batch->write = next_batch->write;
        next_batch->write = write;
        move_tasks(&batch->write_tasks, &next_batch->write_tasks, /* kept */ NULL);
    }

    disk->filling = next_batch;
    submit(node, batch);
}

/* ---- detecting a slow disk ------------------------------------------------------------------- */

static void report_to_core(struct group *group, enum raft_may_lead may_lead, uint32_t free_mb)
{
    raft_may_lead(group->raft, may_lead, free_mb);
    group->may_lead = may_lead;
    group->free_mb = free_mb;
}

void disk_report(struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct group *group = &node->groups[i];
        if (!group_is_alone(group)) {
            report_to_core(group, health_may_lead(group), space_free_mb(node));
            group_mark_dirty(group);
            continue;
        }

        /* This node is the group's only member, so it must lead whatever the state of its disk. Tell the core that it
         * may, and that its space is unlimited, unless the core was told so already. */
        if (group->may_lead != RAFT_LEAD_YES || group->free_mb != UINT32_MAX) {
            report_to_core(group, RAFT_LEAD_YES, /* free_mb */ UINT32_MAX);
            group_mark_stats_stale(group);
            group_mark_dirty(group);
        }
    }
}

void disk_discount_pause(struct node *node, uint64_t ms)
{
    uint64_t age_ms = node->now_ms - node->disk->in_flight_since_ms;

    /* Move the beginning of the batch forward by the pause, but not past now. */
    node->disk->in_flight_since_ms += MIN(ms, age_ms);
}

/* Holds the alarm slow_disk from the moment that work has waited too long for the disk until NODE_DISK_CALM_MS after
 * the last such moment. The alarm does not depend on the other nodes, and has no effect on who leads. */
static void update_alarm(struct node *node, bool is_write_late, bool is_read_late)
{
    struct disk *disk = node->disk;
    if (is_write_late || is_read_late) {
        const char *what = is_write_late ? "a write" : "work that reads rows which are not in memory";
        if (disk->late_ms == 0)
            log_warn("node", "the disk is slow", "late=%s", is_write_late ? "write" : "read");
        alarm_hold(node, NODE_ALARM_SLOW_DISK, "%s has taken more than %d ms", what,
                   is_write_late ? NODE_DISK_SLOW_MS : NODE_READ_LATE_MS);
        disk->late_ms = node->now_ms;
    } else if (disk->late_ms != 0 && node->now_ms - disk->late_ms > NODE_DISK_CALM_MS) {
        log_info("node", "the disk is fast again");
        alarm_end(node, NODE_ALARM_SLOW_DISK);
        disk->late_ms = 0;
    }
}

/* Stops the node and returns true if the running disk batch has made no progress for too long. */
static bool fail_if_stuck(struct node *node, uint64_t batch_age_ms)
{
    /* A batch that still applies entries or reads rows is not stuck, however long it takes. What clients have stored
     * decides the cost of both, and a restart would only have to repeat them. */
    unsigned reads = atomic_load_explicit(&node->disk->batch_reads, memory_order_relaxed);
    bool has_read = reads != node->disk->seen_batch_reads;
    node->disk->seen_batch_reads = reads;
    if (atomic_exchange_explicit(&node->disk->has_applied, false, memory_order_relaxed) || has_read)
        node->disk->progress_age_ms = batch_age_ms;
    uint64_t waited_ms = batch_age_ms - MIN(node->disk->progress_age_ms, batch_age_ms); /* see disk_discount_pause */

    /* A wait for a compaction is backpressure, which any client can cause on a healthy disk. Ask late, because the
     * question takes a lock that a hung thread might hold. */
    if (waited_ms > NODE_DISK_STUCK_MS / 2 && store_is_backlogged(node->store))
        node->disk->backlog_age_ms = batch_age_ms;

    if (waited_ms > NODE_BACKLOG_STUCK_MS) {
        node_fail(node, ERR_DISK_FAILED, "a write has waited for a compaction for 15 minutes");
        return true;
    }
    if (waited_ms > NODE_DISK_STUCK_MS && batch_age_ms > node->disk->backlog_age_ms + NODE_DISK_STUCK_MS) {
        node_fail(node, ERR_DISK_FAILED, "a write to the disk did not finish within 30 s");
        return true;
    }
    return false;
}

void disk_watch(struct node *node)
{
    if (space_notice_pause(node)) /* a write that waits for space does not hang */
        disk_discount_pause(node, UINT64_MAX);

    uint64_t batch_age_ms = node->disk->in_flight == NULL ? 0 : node->now_ms - node->disk->in_flight_since_ms;
    if (node->disk->in_flight != NULL && fail_if_stuck(node, batch_age_ms))
        return;

    struct background_reads reads = background_tick_reads(node);

    /* The disk hangs while the running disk batch or a single read takes too long. */
    uint64_t read_hung_ms = reads.hung_ms > NODE_READ_HUNG_MS ? reads.hung_ms : 0;
    node->disk->is_read_hanging = read_hung_ms != 0;

    update_alarm(node, batch_age_ms > NODE_DISK_SLOW_MS, reads.oldest_ms > NODE_READ_LATE_MS);
    if (health_note_wait(node, MAX(batch_age_ms, read_hung_ms)))
        disk_report(node);
}
