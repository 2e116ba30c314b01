/* SPDX-License-Identifier: Apache-2.0 */
/* Processes the results of disk jobs: sends the packets that waited for them, reports durable and
 * applied entries to the Raft cores, and ends the calls whose commands are applied. */
#include <stdlib.h>

#include "node/disk/disk.h"
#include "node/disk/reads.h"
#include "node/disk/space.h"
#include "node/health/fail.h"
#include "node/internal.h"
#include "node/notifications/notifications.h"
#include "node/state/node_state.h"
#include "wire/command.h"

/* Sends the packets that have waited for log writes which are now durable (tickets up to durable_seq). Drops packets of
 * an older term, because the receiver would reject them. */
static void group_release(struct group *group)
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

/* Records that the group's writes up to the ticket `seq` are durable, and sends the packets that waited for them. */
static void group_persisted(struct group *group, uint64_t seq)
{
    assert(seq > group->durable_seq);
    group->durable_seq = seq;
    raft_persisted(group->raft, seq);
    group_release(group);
    group_dirty(group);
}

/* Records that the group's entries up to `index` are applied, and wakes the readers and calls that wait for that. */
static void group_applied(struct group *group, raft_index index)
{
    assert(!replica_is_halted(group));
    assert(index > group->applied && index <= group->applying);

    group->node->view_due |= group->applied < group->last_at_start; /* the node may be ready now */
    group->applied = index;
    raft_applied(group->raft, index);
    group_dirty(group);
    group_touch(group);

    notifications_applied(group);
    read_applied(group);
}

/* Ends a call whose log index has been applied. If the entry at that index has another term, a new leader has
 * overwritten the command, so it was certainly not applied. */
static void command_applied(struct node *node, struct node_call *call, struct disk_entry *entry)
{
    assert(call->priv.stage == WAITER_PROPOSED && call->priv.index <= entry->index);
    struct msg_result *result = entry->result;
    if (call->priv.index != entry->index || call->priv.term != entry->term) {
        waiter_finish(node, call, ERR_PROVEN_LOST, NULL);
        return;
    }

    if (result != NULL && call->kind == NODE_CALL_COLLECT) {
        call->admin->floor_after = result->floor;
        call->admin->removed = result->removed;
    } else if (result != NULL) {
        stats_appends(node, result);
    }

    /* Hand the result to the caller. For a command, the call becomes its owner. */
    if (call->kind == NODE_CALL_MEMBER) {
        member_change_applied(node, call, result);
        return;
    }
    if (call->kind == NODE_CALL_COMMAND) {
        call->result = result;
        entry->result = NULL;
    }
    waiter_finish(node, call, OK, NULL);
}

/* Processes a run of entries that the disk thread has applied: acts on their results, and ends their calls. */
static void applied_run(struct node *node, const struct disk_run *run, struct disk_entry *entries)
{
    assert(run->count > 0);
    struct group *group = node_group(node, run->slot);
    group_applied(group, entries[run->count - 1].index); /* first, because the replies contain the applied index */

    for (uint32_t i = 0; i < run->count; i++) {
        struct disk_entry *entry = &entries[i];

        /* Every replica keeps track of deletes, delete jobs and proofs, even if no call waits for them. */
        if (entry->result != NULL) {
            stats_deletes(node, entry->result);
            if (entry->result->deleted.logged) {
                group_log_save_commit(group); /* so that after a restart the delete is applied even without a leader */
                purge_deleted(group, &entry->result->deleted);
            }
            if (entry->result->kind == COMMAND_DELETE_JOB)
                delete_job_changed(group, entry->index, entry->payload);
            if (entry->result->kind == COMMAND_PROOF)
                proof_applied(group, entry->result->proven);
        }

        /* End the calls that were proposed at this index or before. After a change of leader, there can be several. */
        struct node_call *call = waiter_first_command(group);
        while (call != NULL && call->priv.index <= entry->index) {
            command_applied(node, call, entry);
            call = waiter_first_command(group);
        }

        /* A CHECK command has left a snapshot of the rows. The check takes ownership of it. */
        if (entry->snapshot != NULL) {
            check_snapshot(group, entry->index, entry->term, entry->snapshot);
            entry->snapshot = NULL;
        }
    }
}

/* Removes the finished tasks from the list, and returns each to its owner. */
static void tasks_done(struct list *tasks)
{
    for (struct list *item = list_first(tasks); item != NULL; item = list_first(tasks)) {
        struct disk_task *task = CONTAINER_OF(item, struct disk_task, link);
        list_remove(item);
        task->done(task);
    }
}

static void install_done(struct node *node, struct node_disk_job *job)
{
    for (uint32_t i = 0; i < job->installed_count; i++)
        receiver_wrote_last(node_group(node, job->installed[i].slot));
    tasks_done(&job->install_tasks);
}

/* Sets aside (parks) the entries that the job could not apply without a disk read, and starts to prefetch their rows.
 * Does nothing if the group has parked entries already, or if an install has begun meanwhile and made the entries
 * obsolete. */
static void park(struct group *group, struct disk_apply *apply)
{
    if (disk_is_parked(group) || !replica_is_complete(group))
        return;
    disk_park(group, apply);
    reads_for_parked(group);
}

/* Processes the part APPLY of a job. */
static void applied_done(struct node *node, struct node_disk_job *job)
{
    for (uint32_t r = 0; r < job->apply.runs_count; r++) {
        const struct disk_run *run = &job->apply.runs[r];
        struct group *group = node_group(node, run->slot);
        if (run->count > 0)
            applied_run(node, run, &job->apply.entries[run->first]);

        /* The run may have stopped early, at an entry that needs a damaged row or a disk read. */
        if (run->damage != NULL)
            damage_stops_apply(group, run->damage);
        else if (run->waiting > 0)
            park(group, &job->apply);
        else if (run->wants_state)
            digest_applied(group, &run->applied);
    }

    disk_apply_clear(node, &job->apply);
}

/* Processes the part WRITE of a job, whose batch is synced. */
static void written_done(struct node *node, struct node_disk_job *job)
{
    struct disk_write *write = &job->write;
    for (uint32_t i = 0; i < write->tickets_count; i++)
        group_persisted(node_group(node, write->tickets[i].slot), write->tickets[i].seq);
    for (uint32_t i = 0; i < write->compactions_count; i++)
        group_log_compacted(node_group(node, write->compactions[i].slot), write->compactions[i].to);
    for (uint32_t i = 0; i < job->installed_count; i++)
        receiver_is_durable(node_group(node, job->installed[i].slot), job->installed[i].target);
    tasks_done(&job->write_tasks);

    /* Replacing the files of the Raft log takes several jobs. A node that is stopping leaves it unfinished. */
    if (write->continues_renewal && !node->was_drained)
        disk_continue_renewal(node);

    disk_write_clear(write);
    disk_installed_clear(job);
}

bool node_disk_done(struct node *node, struct node_disk_job *job)
{
    ASSERT_THREAD(&node->loop);
    assert(job == node->disk->in_flight);
    unsigned part = job->delivered;
    assert(part < NODE_DISK_PARTS);

    node->now_ms = node_now_us(node) / 1000;
    if (job->err[part] != OK && !node->is_failed)
        node_fail(node, job->err[part], job->why[part].text);

    if (!node->is_failed) {
        switch ((enum node_disk_part)part) {
        case NODE_DISK_INSTALL:
            install_done(node, job);
            break;
        case NODE_DISK_APPLY:
            applied_done(node, job);
            break;
        case NODE_DISK_WRITE:
            written_done(node, job);
            break;
        case NODE_DISK_UPKEEP:
            if (space_update(node, &job->space))
                route_retry_all(node);
            break;
        case NODE_DISK_PARTS:
            break;
        }
    }

    /* Advance also after a failure, so that the job returns to the node after its last part. */
    job->delivered = disk_part_from(job, part + 1);
    if (job->delivered == NODE_DISK_PARTS)
        node->disk->in_flight = NULL;
    return node->disk->in_flight == NULL;
}

void node_disk_abandon(struct node *node, struct node_disk_job *job)
{
    assert(job == node->disk->in_flight);
    node->disk->in_flight = NULL;
    node->is_failed = true;
}
