/* SPDX-License-Identifier: Apache-2.0 */
/* Makes calls wait until the rows that they need are in memory (disk/reads.h).
 *
 * If a slot has only one voter, a command that needs a damaged row would halt it. So that voter looks up the rows of
 * each command before proposing it. Later commands of the slot wait behind a command that is being checked, so that
 * they keep their order.
 *
 * Other calls wait here so that the loop does not block on the disk. They need not keep their order.
 *
 * The text of an open message must never follow the message's delete in the log, because the purge of that delete ends
 * at its entry. So a GROW or a CLOSE waits until the leader has applied all deletes of the channel that are in its log,
 * and is proposed only if the message is still open then. */
#include "node/calls/state.h"
#include "node/disk/reads.h"
#include "node/health/fail.h"
#include "node/limits.h"
#include "wire/command.h"

static const char *refusal_text(const struct group *group, enum err err)
{
    if (err != ERR_CORRUPT)
        return "the disk failed a read";
    if (group_is_only_voter(group))
        return "a row that it needs is damaged, and no other node can lead the slot";
    return "a row that it needs is damaged";
}

/* Refuses a command whose rows could not be read, and reports a damaged row to the node. err and read_error are the
 * error of that read. */
static void refuse(struct group *group, struct node_call *call, enum err err, const struct why *read_error)
{
    struct why why;
    if (err == ERR_CORRUPT)
        damage_found(group->node, group->slot);
    (void)why_set(&why, ERR_UNREADY, "not stored: %s: %s", refusal_text(group, err), read_error->text);
    waiter_finish(group->node, call, ERR_UNREADY, why.text);
}

bool checked_allows(struct group *group, struct node_call *call)
{
    struct group_calls *calls = group->calls;

    /* A slot with several voters needs no check, because another voter can take over if this node halts. But commands
     * may still be queued from a time when the slot had only one voter, and a new command must not overtake them. */
    bool is_queue_empty = list_is_empty(&calls->unchecked);
    if (call->priv.is_checked || (is_queue_empty && !group_is_only_voter(group)))
        return true;

    /* Check the rows. If they are all in memory, reads_check returns NULL, and err has the result. Otherwise it starts
     * a prefetch, which has the result later. */
    struct why why = {0};
    enum err err;
    timing_enter(&call->timing, TIMING_DISK_READ, node_now_us(group->node));
    call->priv.prefetch = reads_check(group, call->command, &err, &why);
    if (call->priv.prefetch == NULL && err != OK) {
        refuse(group, call, err, &why);
        return false;
    }
    if (call->priv.prefetch == NULL && is_queue_empty)
        return true;

    /* The command must wait: for its prefetch, or behind earlier commands. resume_commands continues it. */
    waiter_set_stage(group->node, call, WAITER_UNCHECKED);
    list_append(&calls->unchecked, &call->priv.link);

    if (list_is_empty(&calls->checking_link))
        list_append(&group->node->calls->groups_checking, &calls->checking_link);
    return false;
}

static void wait_for_rows(struct group *group, struct node_call *call)
{
    call->priv.prefetch_rounds++;
    waiter_set_stage(group->node, call, WAITER_UNCHECKED);
    list_append(&group->node->calls->fetching, &call->priv.link);
}

bool checked_ensure_rows(struct group *group, struct node_call *call, reads_function *read, uint64_t arg)
{
    /* After each prefetch the call starts again and comes back here. By then some rows may have left the cache, which
     * takes another prefetch. That would never end if the rows do not all fit into the cache, or if one is damaged. So
     * stop after a few rounds, and let the loop read the rows even if it blocks. */
    if (call->priv.prefetch_rounds >= NODE_PREFETCH_ROUNDS)
        return true;

    call->priv.prefetch = reads_fetch(group, read, arg);
    if (call->priv.prefetch == NULL)
        return true;
    wait_for_rows(group, call);
    return false;
}

raft_index *checked_last_delete(struct group *group, const struct blob *command)
{
    struct group_calls *calls = group->calls;
    return &calls->last_deletes[command_channel_hash(blob_bytes(command)) % ARRAY_LEN(calls->last_deletes)];
}

bool checked_knows_deletes(struct group *group, struct node_call *call)
{
    if (!command_grows(command_kind_of(blob_bytes(call->command))))
        return true;

    /* Any entry of an earlier leader can be a delete. And one of this node's earlier terms may have left the log. */
    struct raft_status status;
    raft_status(group->raft, &status);
    raft_index *last_delete = checked_last_delete(group, call->command);
    *last_delete = MIN(*last_delete, status.last.index);
    bool has_applied_own_entry = raft_term_at(group->raft, group->applied) == status.term;
    if (has_applied_own_entry && *last_delete <= group->applied)
        return true;

    call->priv.index = has_applied_own_entry ? *last_delete : group->applied + 1;
    call->priv.term = group->term;
    waiter_set_stage(group->node, call, WAITER_UNCHECKED);
    list_append(&group->node->calls->fetching, &call->priv.link);
    return false;
}

struct blob *checked_payload(struct group *group, struct node_call *call)
{
    /* After too many prefetches, msg_withhold reads the rows directly, even though that blocks the loop. */
    struct blob *stripped = NULL;
    if (call->priv.prefetch_rounds >= NODE_PREFETCH_ROUNDS)
        stripped = msg_withhold(group->node->msg, group->slot, blob_bytes(call->command));
    else
        call->priv.prefetch = reads_withhold(group, call->command, &stripped);
    if (call->priv.prefetch != NULL) {
        wait_for_rows(group, call);
        return NULL;
    }

    if (stripped != NULL && stripped->len == 0) {
        blob_unref(stripped);
        waiter_finish(group->node, call, ERR_MESSAGE_CLOSED, NULL);
        return NULL;
    }
    return stripped != NULL ? stripped : blob_ref(call->command);
}

void checked_release_prefetch(struct node_call *call)
{
    prefetch_release(call->priv.prefetch);
    call->priv.prefetch = NULL;
}

static void restart_call(struct group *group, struct node_call *call)
{
    checked_release_prefetch(call);
    list_remove(&call->priv.link);
    waiter_set_stage(group->node, call, WAITER_NEW);
    call->priv.is_checked = true;
    route_dispatch(group, call);
}

/* Goes through the waiting commands of a slot in their order, and stops at the first whose prefetch still runs.
 * Restarts each command whose rows could be read, and refuses the others. Either way, the command leaves the list. */
static void resume_commands(struct group_calls *calls)
{
    for (struct list *item = list_first(&calls->unchecked); item != NULL; item = list_first(&calls->unchecked)) {
        struct node_call *call = CALL_OF(item);
        struct why why;

        /* A command without a prefetch has passed its check, and has only waited behind others. */
        enum err err = call->priv.prefetch == NULL ? OK : prefetch_result(call->priv.prefetch, &why);
        if (err == ERR_WOULD_WAIT)
            return;

        if (err != OK) {
            refuse(calls->group, call, err, &why);
            continue;
        }
        restart_call(calls->group, call);
    }

    list_remove(&calls->checking_link);
}

/* A call without a prefetch waits for an entry (checked_knows_deletes). */
static bool is_wait_over(const struct group *group, const struct node_call *call)
{
    struct why why;
    if (call->priv.prefetch != NULL)
        return prefetch_result(call->priv.prefetch, &why) != ERR_WOULD_WAIT;
    return group->applied >= call->priv.index || group->role != RAFT_LEADER || group->term != call->priv.term;
}

void checked_turn(struct node *node)
{
    LIST_EACH (item, &node->calls->groups_checking)
        resume_commands(CONTAINER_OF(item, struct group_calls, checking_link));

    /* The calls of wait_for_rows ignore the result of their prefetch. They meet an error again when they read the
     * rows themselves. */
    LIST_EACH (item, &node->calls->fetching) {
        struct node_call *call = CALL_OF(item);
        if (is_wait_over(node_group(node, call->slot), call))
            restart_call(node_group(node, call->slot), call);
    }
}
