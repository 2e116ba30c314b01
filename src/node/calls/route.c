/* SPDX-License-Identifier: Apache-2.0 */
/* Routes writes and leadership transfers to the leader of their slot. If this node is the leader, it passes them to the
 * Raft core. Otherwise it forwards them. This file is also where calls are started.
 *
 * A command that is refused here was certainly not applied. Once a command is proposed or forwarded, only the log
 * shows whether it is applied. */
#include "msg/jobs.h"
#include "node/calls/state.h"
#include "node/disk/disk.h"
#include "node/disk/space.h"
#include "node/limits.h"
#include "node/state/clock.h"
#include "wire/command.h"

enum { OPEN_BYTES_FACTOR = 2 }; /* the commands of all open calls may take this many times buffer_bytes */

/* Stamps an encoded command with the cluster time, and proposes it. Sets *ret_pos to its position in the log. Takes
 * the caller's reference. Errors: those of raft_propose */
static enum err propose(struct group *group, struct blob *payload, struct raft_pos *ret_pos)
{
    command_set_time(payload, node_time_ms(group->node));
    struct raft_entry entry = {.kind = RAFT_ENTRY_DATA, .size_bytes = payload->len, .payload = payload};
    enum err err = raft_propose(group->raft, &entry, 1, ret_pos);
    if (err == OK) {
        /* These two commands erase names, which the sweep must not bring back into the log (upkeep/sender_sweep.c). */
        uint8_t kind = command_kind_of(blob_bytes(payload));
        if (kind == COMMAND_DELETE_JOB || kind == COMMAND_FORGET)
            group->last_name_removal = ret_pos->index;
        if (kind == COMMAND_DELETE)
            *checked_last_delete(group, payload) = ret_pos->index;

        /* Count the entry against the free disk space. The core only borrows the payload, so the group keeps it. */
        space_use_share(group->node, payload->len);
        group_keep_payload(group, payload);
        group_mark_dirty(group);
    }

    blob_unref(payload);
    return err;
}

enum err route_propose_own(struct group *group, const struct command *command, struct raft_pos *ret_pos)
{
    const struct node *node = group->node;
    /* A change of the members does not need the cluster time. So nodes can be removed even if the time is unknown
     * because they are down. */
    bool has_time = time_is_known(node) || command->kind == COMMAND_MEMBERS;

    if (!has_time || space_is_exhausted_for(group, command->kind) || !space_has_share(node))
        return ERR_BUSY;

    /* Validate even this node's own command, because the names in it can come from stored rows. */
    enum err err = command_check(command, NULL);
    return err == OK ? propose(group, command_encode(command), ret_pos) : err;
}

void route_postpone_or_fail(struct group *group, struct node_call *call, enum err err, const char *text)
{
    if (!leaderless_wait_to_retry(group, call))
        waiter_finish(group->node, call, err, text);
}

/* Forwards a call to the slot's leader, which is another node. If no leader is known, the call waits for one or is
 * refused. */
static void pass_to_leader(struct group *group, struct node_call *call)
{
    node_id to = group_node_to_ask(group);
    if (to != 0) {
        if (!forward_call(group, call, to))
            waiter_finish(group->node, call, ERR_NOT_LEADER, NULL);
        return;
    }

    /* Only a node with a replica sees the slot's elections, so only such a node lets the call wait. */
    if (!atomic_load(&group->holds) || !leaderless_wait_if_leader_expected(group, call))
        waiter_finish(group->node, call, ERR_NO_LEADER, NULL);
}

/* Returns whether this leader has applied no entry after last_at_start yet. */
static bool is_replaying_log(const struct group *group)
{
    return group->last_at_start > 0 && group->applied <= group->last_at_start;
}

/* Refuses the call if this leader lacks the memory or disk space for its command, or if the slot's rows cannot be
 * trusted. Returns true if it has ended the call. */
static bool refuse_if_unable(struct group *group, struct node_call *call)
{
    struct node *node = group->node;

    /* Limit the memory that commands take. open_bytes counts the commands whose calls have not ended. The core's
     * backlog of unapplied entries also covers the commands whose calls have timed out. */
    if (node->calls->open_bytes > OPEN_BYTES_FACTOR * node->options.buffer_bytes || raft_has_backlog(group->raft) ||
        !group_has_room_for(group, call->command->len)) {
        waiter_finish(node, call, ERR_BUSY, "too many bytes of commands are waiting to be applied");
        return true;
    }

    /* A job that deletes the messages of several users keeps their names in memory while it runs. */
    if (msg_lacks_memory_for(node->msg, blob_bytes(call->command))) {
        waiter_finish(node, call, ERR_BUSY, "the users of the running jobs take too much memory: retry later");
        return true;
    }

    /* Only the leader refuses for lack of space. A follower with a full disk still forwards appends, because the
     * other nodes may have space. */
    if (space_refuses(group, blob_bytes(call->command))) {
        struct why why;
        space_explain(group, &why);
        waiter_finish(node, call, ERR_DISK_FULL, why.text);
        return true;
    }

    /* The replicas have different rows, and it is not known which are right. Refuse appends and edits meanwhile. */
    if (group->is_undecided && command_stores_payloads(command_kind_of(blob_bytes(call->command)))) {
        waiter_finish(node, call, ERR_UNREADY, "the replicas of this slot differ and no state has a majority");
        return true;
    }
    if (replica_is_halted(group)) { /* this replica would not apply the command */
        waiter_finish(node, call, ERR_UNREADY, SLOT_HALTED);
        return true;
    }
    return false;
}

/* Proposes the command of a call on the leader, or else refuses the call or makes it wait. */
static void propose_call(struct group *group, struct node_call *call)
{
    assert(group->role == RAFT_LEADER);
    assert(call->command != NULL && call->priv.stage != WAITER_PROPOSED);
    struct node *node = group->node;

    if (refuse_if_unable(group, call))
        return;

    /* The contents of a blocked user's messages must not even reach the log. Just after a restart, the leader may not
     * know of a block, because it is still applying its log. So commands that append messages wait until that is
     * done. */
    if (is_replaying_log(group) && command_kind_of(blob_bytes(call->command)) == COMMAND_APPEND) {
        route_postpone_or_fail(group, call, ERR_BUSY, "the leader has just started, and is still applying its log");
        return;
    }

    if (!checked_allows(group, call) || !checked_knows_deletes(group, call))
        return;

    /* Refuse an edit by a blocked user. A new leader skips this until it has applied an entry of its own term, because
     * an unapplied entry of an earlier leader may have lifted the block. */
    if (msg_edit_is_blocked(node->msg, group->slot, blob_bytes(call->command)) &&
        raft_term_at(group->raft, group->applied) == group->term) {
        waiter_finish(node, call, ERR_USER_BLOCKED, NULL);
        return;
    }

    if (!space_has_share(node)) {
        route_postpone_or_fail(group, call, ERR_BUSY,
                               "too many bytes of commands are under way for the free disk space");
        return;
    }

    struct blob *payload = checked_payload(group, call);
    if (payload == NULL)
        return;

    struct raft_pos pos;
    enum err err = propose(group, payload, &pos);
    if (err != OK) {
        /* The core may have stepped down since group->role was set, or be transferring the leadership. In both
         * cases the call waits for the next leader. If it cannot wait, it ends with the core's error. */
        if (err == ERR_NOT_LEADER && leaderless_wait_to_retry(group, call))
            return;
        if (err == ERR_TRANSFERRING && leaderless_wait_if_leader_expected(group, call))
            return;
        waiter_finish(node, call, err, NULL);
        return;
    }

    call->priv.index = pos.index;
    call->priv.term = pos.term;
    waiter_add_command(group, call);
}

void route_command(struct group *group, struct node_call *call)
{
    if (group->role != RAFT_LEADER)
        pass_to_leader(group, call);
    else if (time_is_known(group->node))
        propose_call(group, call);
    else
        route_postpone_or_fail(group, call, ERR_NO_LEADER,
                               "the leader does not know the time: see its alarm clock_unconfirmed");
}

bool route_refuses_sends(const struct group *group)
{
    const struct node *node = group->node;
    if (group->role != RAFT_LEADER)
        return false;
    if (node_rejection(node) != OK || atomic_load(&node->is_disputed) || !time_is_known(node))
        return true;
    bool has_log_to_replay = group->applied < MIN(group->last_at_start, group->last.index);
    return has_log_to_replay || space_refuses_appends(group) || group->is_undecided || replica_is_halted(group);
}

/* Returns whether `peer` is more up to date than `other`. The applied index decides, because a node whose disk reads
 * hang still receives all entries, but does not apply them. The last entry that each is known to have received (match)
 * breaks a tie, and also caps its applied index. */
static bool is_further(const struct raft_progress_status *peer, const struct raft_progress_status *other)
{
    raft_index peer_applied = MIN(peer->applied, peer->match), other_applied = MIN(other->applied, other->match);
    return peer_applied != other_applied ? peer_applied > other_applied : peer->match > other->match;
}

node_id route_choose_successor(const struct group *group)
{
    struct raft_status status;
    raft_status(group->raft, &status);

    const struct raft_progress_status *best = NULL;
    for (uint32_t i = 0; i < status.peers_count; i++) {
        const struct raft_progress_status *peer = &status.peers[i];
        if (peer->may_lead && peer->active && (best == NULL || is_further(peer, best)))
            best = peer;
    }
    return best == NULL ? 0 : best->peer;
}

void route_transfer(struct group *group, struct node_call *call)
{
    struct node *node = group->node;
    if (group->role != RAFT_LEADER) {
        pass_to_leader(group, call);
        return;
    }

    bool has_named_target = call->transfer.to != 0;
    if (!has_named_target)
        call->transfer.to = route_choose_successor(group);
    if (call->transfer.to == node->options.id) {
        waiter_finish(node, call, OK, NULL);
        return;
    }

    /* Do not start a transfer to a node that is down, because the slot accepts no commands during a transfer. If no
     * successor was found, transfer.to is still 0, which counts as down. */
    enum err err = ERR_CONFLICT;
    if (node_peer_is_up(node, call->transfer.to))
        err = raft_transfer(group->raft, call->transfer.to);
    if (err == ERR_IGNORED || err == ERR_CONFLICT) {
        const char *text = has_named_target ? "that node cannot lead this slot: it must be a voter that is up, "
                                              "has not lost data, and is not degraded"
                                            : "no other voter of this slot is up and has all entries";
        waiter_finish(node, call, ERR_CONFLICT, text);
        return;
    }
    if (err != OK) {
        waiter_finish(node, call, err, NULL);
        return;
    }

    /* The call ends when the target leads (end_transfers), or at its deadline. */
    waiter_set_stage(node, call, WAITER_TRANSFER);
    list_append(&group->calls->transfers, &call->priv.link);
    group_mark_dirty(group);
}

void route_retry_all(struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count; i++)
        leaderless_retry(&node->groups[i]);
}

bool route_to_leader(struct group *group, struct node_call *call)
{
    /* group->role is a copy that the loop updates later. So ask the core too, which may just have stepped down. */
    if (group->role == RAFT_LEADER && raft_role(group->raft) == RAFT_LEADER)
        return false;

    pass_to_leader(group, call);
    return true;
}

/* Ends the calls that have asked for a leadership transfer, if their target has become the leader. */
static void end_transfers(struct group *group)
{
    LIST_EACH (item, &group->calls->transfers) {
        struct node_call *call = CALL_OF(item);
        if (group->leader == call->transfer.to)
            waiter_finish(group->node, call, OK, NULL);
    }
}

void route_leader_changed(struct group *group)
{
    forward_leader_changed(group);
    end_transfers(group);
    leaderless_retry(group);
}

void route_drain(struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct group *group = &node->groups[i];
        if (group->role != RAFT_LEADER || group_is_alone(group))
            continue;
        node_id to = route_choose_successor(group);
        /* If the transfer is refused, an election follows when this node stops. */
        if (to != 0 && raft_transfer(group->raft, to) == OK)
            group_mark_dirty(group);
    }

    /* Keep this node from being elected again. */
    disk_report(node);
}

void route_call(struct node *node, struct node_call *call)
{
    waiter_open(node, call);
    struct group *group = node_group(node, call->slot);

    if (node->is_ending) {
        waiter_finish(node, call, ERR_STOPPING, NULL);
        return;
    }
    if (call->deadline_ms <= node->now_ms) {
        waiter_finish(node, call, ERR_BUSY, "the deadline passed before the call started");
        return;
    }

    route_dispatch(group, call);
}

bool route_end_if_abandoned(struct node *node, struct node_call *call)
{
    if (call->is_abandoned == NULL || !call->is_abandoned(call->arg))
        return false;
    waiter_finish(node, call, ERR_BAD_REQUEST, "not begun, because the client has closed its side of the connection");
    return true;
}

void route_dispatch(struct group *group, struct node_call *call)
{
    if (!route_end_if_abandoned(group->node, call))
        group->node->calls->table[call->kind](group, call);
}
