/* SPDX-License-Identifier: Apache-2.0 */
/* Continues on the loop the work that has waited for a part of a disk batch. It sends the packets that had to wait for
 * the write, tells the cores which log entries are now durable or applied, and ends the calls whose commands are
 * applied. */
#include <stdlib.h>

#include "node/disk/disk.h"
#include "node/disk/reads.h"
#include "node/disk/space.h"
#include "node/health/fail.h"
#include "node/health/health.h"
#include "node/internal.h"
#include "node/notifications/notifications.h"
#include "node/state/node_state.h"
#include "node/upkeep/upkeep.h"
#include "wire/command.h"

/* Sends the packets that have waited for log writes which are now durable (tickets up to durable_seq). Drops packets of
 * an older term, because the receiver would reject them. */
static void send_held_packets(struct group *group)
{
    raft_term term = raft_current_term(group->raft);
    LIST_EACH (item, &group->held) {
        struct held *held = CONTAINER_OF(item, struct held, link);
        if (held->packet.wait_seq > group->durable_seq)
            continue;

        list_remove(&held->link);
        assert(group->held_count > 0);
        group->held_count--;
        if (held->packet.term >= term)
            ready_send(group, &held->packet);
        else
            STAT_ADD(group->node, packets_dropped_total, 1);
        free(held);
    }
}

static void group_persisted(struct group *group, uint64_t seq)
{
    assert(seq > group->durable_seq);
    group->durable_seq = seq;
    raft_persisted(group->raft, seq);
    steps_follow_log(group);
    send_held_packets(group);
    group_mark_dirty(group);
}

/* Records that the group's entries up to `index` are applied, and wakes the readers and calls that wait for that. */
static void group_applied(struct group *group, raft_index index)
{
    assert(!replica_is_halted(group));
    assert(index > group->applied && index <= group->applying);

    /* Other threads judge whether the node is ready (last_at_start) from a published copy of the node's status, so
     * until then request a new copy after each step. */
    if (group->applied < group->last_at_start)
        group->node->is_publish_due = true;
    group->applied = index;
    raft_applied(group->raft, index);
    group_mark_dirty(group);
    group_mark_stats_stale(group);

    notifications_applied(group);
    read_on_applied(group);
}

/* Tells a call the outcome of the command that it has put into the log. `entry` has just been applied. Normally it
 * contains that command, and the call ends with the entry's result. */
static void finish_applied_call(struct node *node, struct node_call *call, struct disk_entry *entry)
{
    assert(call->priv.stage == WAITER_PROPOSED && call->priv.index <= entry->index);
    struct msg_result *result = entry->result;

    /* If `entry` does not match, a new leader has overwritten the command, so the command was certainly not applied. */
    if (call->priv.index != entry->index || call->priv.term != entry->term) {
        waiter_finish(node, call, ERR_PROVEN_LOST, /* text */ NULL);
        return;
    }

    if (result != NULL && call->kind == NODE_CALL_COLLECT) {
        delete_log_collected(node_group(node, call->slot), call, result);
        return;
    }
    if (result != NULL)
        stats_appends(node, result);

    if (call->kind == NODE_CALL_MEMBER) {
        member_change_applied(node, call, result);
        return;
    }

    /* The caller of an ordinary command gets the whole result, and becomes its owner. */
    if (call->kind == NODE_CALL_COMMAND) {
        call->result = result;
        entry->result = NULL;
    }
    waiter_finish(node, call, OK, NULL);
}

/* If the applied entry deletes data or reports the progress of a deletion, updates the metrics and starts the follow-up
 * work. Every replica does this, whether or not a call waits for the result. */
static void track_deletion(struct group *group, const struct disk_entry *entry)
{
    const struct msg_result *result = entry->result;
    stats_deletes(group->node, result);

    if (result->deleted.logged) {
        group_log_save_commit(group); /* so that after a restart the delete is applied even without a leader */
        purge_on_delete(group, &result->deleted);
    }

    if (result->kind == COMMAND_DELETE_JOB)
        delete_job_changed(group, entry->index, entry->payload, result);
    if (result->kind == COMMAND_RAISE_FLOOR && result->is_unfinished)
        delete_log_check_soon(group);
    if (result->kind == COMMAND_PROOF)
        proof_applied(group, result->proven);
}

/* Processes a run of entries that the disk thread has applied: acts on their results, and ends their calls. */
static void process_applied_run(struct node *node, const struct disk_run *run, struct disk_entry *entries)
{
    assert(run->count > 0);
    struct group *group = node_group(node, run->slot);
    group_applied(group, entries[run->count - 1].index); /* first, because the replies contain the applied index */

    for (uint32_t i = 0; i < run->count; i++) {
        struct disk_entry *entry = &entries[i];

        if (entry->result != NULL)
            track_deletion(group, entry);

        /* End the calls that wait for a log index up to this one. Normally that is only the call whose command is in
         * this entry. The group lists its calls by index, and finish_applied_call takes each call off that list. */
        struct node_call *call = waiter_first_command(group);
        while (call != NULL && call->priv.index <= entry->index) {
            finish_applied_call(node, call, entry);
            call = waiter_first_command(group);
        }

        /* The snapshot of a CHECK command. check_adopt_snapshot takes ownership of it. */
        if (entry->snapshot != NULL) {
            check_adopt_snapshot(group, entry->index, entry->term, entry->snapshot);
            entry->snapshot = NULL;
        }
    }
}

static void return_tasks_to_owners(struct list *tasks)
{
    for (struct list *item = list_first(tasks); item != NULL; item = list_first(tasks)) {
        struct disk_task *task = CONTAINER_OF(item, struct disk_task, link);
        list_remove(item);
        task->done(task);
    }
}

/* Processes the part INSTALL of a batch: reports the installs whose last rows are now written, though not yet synced,
 * and returns the part's tasks to their owners. */
static void process_install_part(struct node *node, struct node_disk_batch *batch)
{
    for (uint32_t i = 0; i < batch->installed_count; i++)
        receiver_on_final_batch_written(node_group(node, batch->installed[i].slot));
    return_tasks_to_owners(&batch->install_tasks);
}

/* Parks the group's entries that the batch could not apply without a disk read, and starts to prefetch their rows. This
 * is called for each unfinished run, but the first call parks all runs of the group, so the later ones do nothing.
 * Nothing is parked either if the replica is no longer complete: an install has begun meanwhile, and made the entries
 * obsolete. */
static void park_unapplied(struct group *group, struct disk_apply *apply)
{
    if (disk_is_parked(group) || !replica_is_complete(group))
        return;
    disk_park(group, apply);
    steps_follow_log(group);
    reads_for_parked(group);
}

static void process_apply_part(struct node *node, struct node_disk_batch *batch)
{
    for (uint32_t r = 0; r < batch->apply.runs_count; r++) {
        const struct disk_run *run = &batch->apply.runs[r];
        struct group *group = node_group(node, run->slot);
        if (run->count > 0)
            process_applied_run(node, run, &batch->apply.entries[run->first]);

        if (run->damage != NULL)
            damage_stops_apply(group, run->damage);
        else if (run->unapplied_count > 0)
            park_unapplied(group, &batch->apply);
        else if (run->wants_digest)
            digest_on_applied(group, &run->applied);
    }

    disk_apply_clear(node, &batch->apply);
}

/* Processes the part WRITE of a batch. Its write batch is synced, so this reports the log writes, log compactions and
 * installs in it as durable. */
static void process_write_part(struct node *node, struct node_disk_batch *batch)
{
    struct disk_write *write = &batch->write;
    for (uint32_t i = 0; i < write->tickets_count; i++)
        group_persisted(node_group(node, write->tickets[i].slot), write->tickets[i].seq);
    for (uint32_t i = 0; i < write->compactions_count; i++)
        group_log_compacted(node_group(node, write->compactions[i].slot), write->compactions[i].to);
    for (uint32_t i = 0; i < batch->installed_count; i++)
        receiver_on_durable(node_group(node, batch->installed[i].slot), batch->installed[i].target);
    return_tasks_to_owners(&batch->write_tasks);

    if (write->continues_renewal && !node->has_begun_drain)
        disk_continue_renewal(node);

    disk_write_clear(write);
    disk_installed_clear(batch);
}

bool node_disk_done(struct node *node, struct node_disk_batch *batch)
{
    ASSERT_THREAD(&node->loop);
    assert(batch == node->disk->in_flight);
    unsigned part = batch->part_to_report;
    assert(part < NODE_DISK_PARTS);

    node->now_ms = node_now_us(node) / 1000;
    if (batch->err[part] != OK && !node->is_failed)
        node_fail(node, batch->err[part], batch->why[part].text);

    if (!node->is_failed) {
        switch ((enum node_disk_part)part) {
        case NODE_DISK_INSTALL:
            process_install_part(node, batch);
            break;
        case NODE_DISK_APPLY:
            process_apply_part(node, batch);
            break;
        case NODE_DISK_WRITE:
            if (batch->sync_bytes > 0)
                health_note_sync(node, batch->sync_us, batch->sync_bytes);
            process_write_part(node, batch);
            break;
        case NODE_DISK_UPKEEP:
            /* Calls may have waited for this new measurement of the free disk space. */
            if (space_update(node, &batch->space))
                route_retry_all(node);
            break;
        case NODE_DISK_PARTS:
            break;
        }
    }

    /* Advance also after a failure, so that the batch returns to the node after its last part. */
    batch->part_to_report = disk_part_from(batch, part + 1);
    if (batch->part_to_report == NODE_DISK_PARTS)
        node->disk->in_flight = NULL;
    return node->disk->in_flight == NULL;
}

void node_disk_abandon(struct node *node, struct node_disk_batch *batch)
{
    assert(batch == node->disk->in_flight);
    node->disk->in_flight = NULL;
    node->is_failed = true;
}
