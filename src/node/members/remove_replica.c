/* SPDX-License-Identifier: Apache-2.0 */
/* Removes this node's replica of a slot that has moved to other nodes.
 *
 * Until the move is certain, the replica may be the only one with entries that the old majority committed. So two
 * conditions must hold: the member table places the slot on other nodes, and the slot's leader, using the same
 * table, confirms that a configuration without this node is committed. The leader also sends the term and index of
 * its last committed entry. If the replica's log is more recent than that, the replica may have been added back
 * meanwhile, and is kept. Comparing indexes alone is not enough: the log can end with a configuration of an earlier
 * term that was never committed.
 *
 * After the first confirmation the replica no longer campaigns. The node asks again after leave_delay_ms; if the move
 * is cancelled within that time, the replica is reused and needs no new copy. Then one batch removes the slot's state
 * and log, and writes an install marker (marker_of_removed). Unapplied entries are removed too, because this node would
 * never learn of deletes of their messages. The empty log begins at the leader's commit position, which is at least as
 * recent as the old log's end. So the node grants no vote that it would have refused before. The store writes the state
 * of a batch before its log. If a crash in between leaves log entries behind, the removal is repeated.
 *
 * A node that is leaving the cluster skips the delays, because its removal waits until it has purged all replicas.
 *
 * A node that was down or cut off meanwhile learns later that it is removed, and no leader answers it any more. It
 * needs no answer: the cluster marks a node as removed only when every slot is settled without it, and never takes that
 * back. But it must have heard of the removal since its start. The tombstone alone is not enough, because the cluster
 * may have been lost since, and this directory may be all that is left.
 *
 * The Raft core is then recreated from the store, as after a restart. It counts as installing: it does not campaign,
 * acknowledge or serve. If the slot returns, the replica receives a full install like a new node. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/calls/calls.h"
#include "node/catchup/catchup.h"
#include "wire/marker.h"
#include "node/checks/checks.h"
#include "node/disk/disk.h"
#include "node/erasure/erasure.h"
#include "node/health/fail.h"
#include "node/members/state.h"
#include "node/upkeep/upkeep.h"
#include "sys/failpoint.h"
#include "sys/log.h"
#include "wire/config.h"

enum {
    ASK_EVERY_MS = 3000,        /* interval at which a slot's leader is asked */
    ASK_TIMEOUT_MS = 2000,      /* time for the leader to answer */
    OPEN_QUESTIONS_MAX = 8,     /* open questions of this node */
    LEAVING_QUESTIONS_MAX = 64, /* the same, while it is leaving the cluster */
    STALE_MS = 30000            /* see is_stale */
};

/* Whether the member table assigns the slot only to other nodes. */
static bool is_placed_elsewhere(const struct group *group)
{
    const struct node *node = group->node;
    if (node->membership->is_removal_confirmed)
        return true;

    const struct members *table = &node->membership->table;
    const struct members_row *self = members_find(table, node->options.id);
    bool has_table_ever_changed = table->revision > 0;
    bool is_replica_set_known = has_table_ever_changed && group->replica_set.count > 0;
    if (!is_replica_set_known || !members_is_live(self))
        return false;
    return !members_has(&group->replica_set, node->options.id);
}

/* Whether the replica has data, and the member table does not want it here. False while this node still leads the
 * slot. */
static bool is_removable(const struct group *group)
{
    bool has_data = !replica_is_blank(group);

    /* A replica that is being removed (REPLICA_REMOVING) needs no second removal. One that was removed needs it only if
     * its log still has entries, which a crash during the removal can leave behind. */
    if (replica_is_removed(group))
        has_data = group->state == REPLICA_REMOVED && group->last.index > group->base.index;
    return has_data && group->role != RAFT_LEADER && is_placed_elsewhere(group);
}

static void set_removal(struct group *group, enum removal removal)
{
    struct slot_membership *slot = membership_of(group);
    if (removal == REMOVAL_DUE)
        assert(slot->removal != REMOVAL_NONE); /* a first confirmation must come before */
    if (slot->removal != removal) {
        slot->removal = removal;
        group_mark_stats_stale(group);
    }
}

/* ---- asking the leader ----------------------------------------------------------------------- */

struct question {
    struct node_call call;
    struct group *group;
};

/* Whether the leader's answer, which replica_answer_has_left has written, confirms that the replica may be removed. An
 * answer based on another revision of the member table, older or newer, is no confirmation. Sets *ret_leader_commit to
 * the leader's last committed entry. */
static bool is_confirmed(const struct group *group, const struct node_call *call, struct raft_pos *ret_leader_commit)
{
    if (call->err != OK || call->answer == NULL)
        return false;

    struct reader reader = reader_of(blob_bytes(call->answer));
    uint64_t revision = reader_le64(&reader);
    raft_index config_index = reader_le64(&reader);
    ret_leader_commit->term = reader_le64(&reader);
    ret_leader_commit->index = reader_le64(&reader);
    if (!reader_is_done(&reader) || revision != group->node->membership->table.revision)
        return false;

    /* The configuration without this node must be committed. */
    if (ret_leader_commit->index < config_index)
        return false;

    /* If this replica has committed entries beyond the leader's answer, the answer is outdated: one of these entries
     * may have added this node to the slot again. */
    struct raft_status status;
    raft_status(group->raft, &status);
    if (ret_leader_commit->index < status.commit)
        return false;

    /* The leader's committed entry must be at least as recent as the end of this replica's log. */
    if (ret_leader_commit->term != status.last.term)
        return ret_leader_commit->term > status.last.term;
    return ret_leader_commit->index >= status.last.index;
}

/* Acts on the leader's answer. The first confirmation starts a wait of leave_delay_ms. A confirmation after that wait
 * makes the removal due. A denial cancels the removal. */
static void handle_answer(struct group *group, const struct node_call *call)
{
    struct node *node = group->node;
    struct slot_membership *slot = membership_of(group);
    if (!is_removable(group))
        return;

    struct raft_pos commit;
    if (!is_confirmed(group, call, &commit)) {
        /* There are three ways to get here:
         * - ERR_CONFLICT: the leader has said no.
         * - OK: the leader has said yes, but cannot be relied on, for example because its member table differs from
         *   ours.
         * - Any other error: no leader has answered. This is not a denial. */
        bool is_denied = call->err == OK || call->err == ERR_CONFLICT;
        if (is_denied)
            set_removal(group, REMOVAL_NONE);
        return;
    }

    if (slot->removal == REMOVAL_NONE) {
        set_removal(group, REMOVAL_CONFIRMED);
        slot->confirmed_ms = node->now_ms;
    } else if (members_is_leaving(node) || node->now_ms - slot->confirmed_ms >= node->options.leave_delay_ms) {
        set_removal(group, REMOVAL_DUE);
        slot->leader_commit = commit;
    }
}

static void on_question_done(struct node_call *call, void *arg)
{
    struct question *question = arg;
    struct group *group = question->group;
    assert(membership_of(group)->is_asking);
    assert(group->node->membership->open_questions_count > 0);
    membership_of(group)->is_asking = false;
    group->node->membership->open_questions_count--;
    handle_answer(group, call);
    blob_unref(call->answer);
    free(question);
}

/* Asks the slot's leader whether this replica may be removed. If no node is known to ask, does nothing; the caller
 * tries again in a second. */
static void ask_leader(struct group *group)
{
    assert(!membership_of(group)->is_asking);
    struct node *node = group->node;
    node_id to = group_node_to_ask(group);
    if (to == 0)
        return;

    struct question *question = alloc_zero(sizeof(*question));
    question->group = group;
    struct node_call *call = &question->call;
    call->kind = NODE_CALL_GONE;
    call->slot = group->slot;
    call->gone.node = node->options.id;
    call->deadline_ms = node->now_ms + ASK_TIMEOUT_MS;
    call->priv.started_us = node_now_us(node);
    call->on_done = on_question_done;
    call->arg = question;

    membership_of(group)->is_asking = true;
    membership_of(group)->asked_ms = node->now_ms;
    node->membership->open_questions_count++;
    waiter_open(node, call);
    if (!forward_call(group, call, to))
        waiter_finish(node, call, ERR_CLOSED, NULL);
}

static bool config_has_node(const struct raft_config *config, node_id id)
{
    return wire_ids_have(config->voters, config->voters_count, id) ||
           wire_ids_have(config->voters_old, config->voters_old_count, id) ||
           wire_ids_have(config->learners, config->learners_count, id) ||
           wire_ids_have(config->learners_next, config->learners_next_count, id);
}

void replica_answer_has_left(struct group *group, struct node_call *call)
{
    struct node *node = group->node;

    if (route_to_leader(group, call))
        return;

    struct raft_status status;
    raft_status(group->raft, &status);

    /* Confirm only if the slot is settled without the asking node. At revision 0 the table has never changed, so no
     * slot has moved. read_ready says that this leader's commit index, which goes into the answer, is up to date. */
    uint64_t revision = node->membership->table.revision;
    bool is_settled = revision != 0 && status.read_ready && table_slot_is_settled(group);
    bool is_included =
        members_has(&group->replica_set, call->gone.node) || config_has_node(&status.config, call->gone.node);
    if (!is_settled || is_included) {
        waiter_finish(node, call, ERR_CONFLICT, "the slot may still need the replica on that node");
        return;
    }

    /* Answer with the revision, the log index of the configuration, and the term and index of the last committed entry.
     * The asking node checks them in is_confirmed(). */
    struct buf buf = BUF_INIT;
    buf_put_le64(&buf, revision);
    buf_put_le64(&buf, status.config_pos.index);
    buf_put_le64(&buf, raft_term_at(group->raft, status.commit));
    buf_put_le64(&buf, status.commit);
    call->answer = blob_copy(buf_bytes(&buf));
    buf_done(&buf);
    waiter_finish(node, call, OK, NULL);
}

/* ---- removing it ----------------------------------------------------------------------------- */

bool removal_accepts_packets(const struct group *group)
{
    return membership_of(group)->removal != REMOVAL_DUE && group->state != REPLICA_REMOVING;
}

bool removal_may_tick(const struct group *group)
{
    return membership_of(group)->removal != REMOVAL_CONFIRMED && removal_accepts_packets(group);
}

/* Whether no work for the group is running or queued, so that its data can be removed. */
static bool is_idle(const struct group *group)
{
    struct raft_status status;
    raft_status(group->raft, &status);

    /* The log is idle when the core's latest write (number status.seq) is on the disk, the core has no more output, no
     * packet waits for a write (held_count), and no old entries are being removed. */
    bool is_log_idle = status.seq == group->durable_seq && !raft_has_update(group->raft) && group->held_count == 0 &&
                       !group_log_is_compacting(group);

    /* The disk thread is still applying entries if `applied` has not reached `applying`, the last log index that was
     * queued for it. There is an exception: a replica that is halted by damaged data, or receives an install, drops
     * the queued entries, so `applied` would never get there. */
    bool has_dropped_entries = replica_is_halted(group) || group->state == REPLICA_INSTALLING;
    bool is_applying = !has_dropped_entries && group->applying != group->applied;

    /* This node must neither receive nor send an install. */
    bool has_install = !receiver_is_idle(group) || sender_pinned_index(group) != UINT64_MAX;
    return is_log_idle && !is_applying && !has_install;
}

/* Called when the replica's data has been removed from the store, or the removal has failed. Recreates the Raft core,
 * because the slot may return. Any error stops the node. */
static void on_removed(struct group *group, enum err err, const char *text)
{
    struct node *node = group->node;
    struct why why = {0};
    FAILPOINT("leave.gone");
    if (err == OK) {
        err = node->boot_again(group, &why);
        text = why.text;
    }
    if (err != OK) {
        node_fail(node, err, text);
        return;
    }

    members_config_changed(group); /* the new core has loaded its configuration from the store */
    disk_report(node);             /* the new core does not know the state of the disk yet */
    group_mark_stats_stale(group);
}

/* Adds to batch the replacement of the replica's log by an empty one, and a matching hard state. `status` describes the
 * replica before its removal. */
static void reset_log(struct group *group, const struct raft_status *status, struct store_batch *batch)
{
    struct raft_pos leader_commit = membership_of(group)->leader_commit;

    /* A removed node has no answer of a leader. It never votes again, so the end of its own log will do. */
    bool is_node_removed = group->node->membership->is_removal_confirmed;
    if (is_node_removed)
        leader_commit = status->last;

    /* A leader has committed at least its own first entry, so only a faulty one sends the index 0. A test build then
     * aborts. Any other build keeps the log and the hard state as they are. */
    assert_in_tests(leader_commit.index > 0 || is_node_removed);
    struct raftlog_state hard = {status->term, status->vote, status->commit};
    if (leader_commit.index > 0) {
        store_reset_log(batch, group->slot, leader_commit.index, leader_commit.term);

        /* The hard state must not be behind the new log. */
        if (leader_commit.term > status->term) /* this node has not voted in that term */
            hard = (struct raftlog_state){.term = leader_commit.term};
        hard.commit = leader_commit.index;
    }
    store_put_hard_state(batch, group->slot, &hard);
}

/* Adds the removal of the slot's data and log to the next write of the disk thread. on_removed follows that write. */
static void remove_replica(struct group *group)
{
    assert(membership_of(group)->removal == REMOVAL_DUE || group->node->membership->is_removal_confirmed);
    assert(group->role != RAFT_LEADER);
    assert(is_placed_elsewhere(group));
    assert(!atomic_load(&group->holds)); /* the replica serves no reads */

    struct node *node = group->node;
    struct raft_status status;
    raft_status(group->raft, &status);
    struct marker marker = marker_of_removed(&status.config);
    log_info("node", "removing the replica of a slot that has moved to other nodes",
             "slot=%u applied=%" PRIu64 " last=%" PRIu64, group->slot, group->applied, group->last.index);
    FAILPOINT("leave.begin");

    set_removal(group, REMOVAL_NONE); /* the removal begins now, so it is no longer due */

    /* Empty the Raft log. The first call also deletes the outdated Raft configurations, which are stored separately. */
    struct store_batch *batch = disk_write_batch(node);
    group_log_remove_applied(group, batch);
    reset_log(group, &status, batch);

    /* Remove the marks that say that the slot's data or log is damaged, because both are removed now. */
    store_put_slot_value(batch, group->slot, STORE_SLOT_QUARANTINE, BYTES_NONE);
    store_put_slot_value(batch, group->slot, STORE_SLOT_SUSPECT, BYTES_NONE);

    purge_on_replica_dropped(group);

    /* Delete the slot's data and store the install marker. An install begins with the same two steps, so the
     * receiver of installs does the work. */
    receiver_remove(group, &marker, on_removed);
    checks_on_rows_replaced(group); /* the results of checks were about the deleted data */
    disk_want_sync(node);
}

void replica_returns(struct group *group)
{
    set_removal(group, REMOVAL_NONE);
    members_config_changed(group);
}

bool replica_is_leaving(const struct group *group)
{
    return membership_of(group)->removal != REMOVAL_NONE || group->state == REPLICA_REMOVING;
}

/* Whether the replica has not been up to date for STALE_MS. It may then still have messages that were deleted on the
 * other nodes. */
static bool is_stale(const struct group *group)
{
    struct raft_status status;
    raft_status(group->raft, &status);
    return status.stale_ticks > STALE_MS / group->node->options.tick_ms;
}

static bool has_any_replica(const struct node *node)
{
    for (const struct group *group = node->groups; group < node->groups + node->groups_count; group++)
        if (group->state != REPLICA_REMOVED && !replica_is_blank(group))
            return true;
    return false;
}

/* On a node that was removed from the cluster: removes all replicas, and logs when they are purged. */
static void remove_all_replicas(struct node *node)
{
    bool is_purged = true;
    for (struct group *group = node->groups; group < node->groups + node->groups_count; group++) {
        members_config_changed(group);
        if (is_removable(group) && is_idle(group))
            remove_replica(group);
        is_purged &= purge_find_leftover(group) == NULL;
    }
    if (!has_any_replica(node))
        purge_hasten_dropped(node);

    if (is_purged && !node->membership->has_logged_purge) {
        node->membership->has_logged_purge = true;
        log_info("node", "this removed node has purged all messages from its files", "node=%" PRIu64, node->options.id);
    }
}

void removal_each_second(struct node *node)
{
    bool may_remove = true; /* one removal per second, because each makes RocksDB rewrite SST files */
    if (node->membership->is_removal_confirmed)
        remove_all_replicas(node);
    if (node_rejection(node) != OK)
        return;

    bool is_leaving = members_is_leaving(node);
    uint32_t max_questions = is_leaving ? LEAVING_QUESTIONS_MAX : OPEN_QUESTIONS_MAX;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct group *group = &node->groups[i];
        struct slot_membership *slot = membership_of(group);

        /* A replica that awaits its removal may get no more log entries, so it may still hold messages that the other
         * nodes have deleted. While that is so, the metrics show overdue work with the reason "moving". */
        bool misses_deletes = is_removable(group) && is_stale(group);
        owed_set(&slot->stale, node->now_ms, misses_deletes ? "moving" : NULL);

        /* Usually there is nothing to remove: the slot belongs on this node, or has no data here. Reset the state, in
         * case a removal had begun and the slot's move was then cancelled. */
        if (!is_removable(group)) {
            slot->removal = REMOVAL_NONE;
            continue;
        }

        if (slot->removal == REMOVAL_DUE && may_remove && is_idle(group)) {
            remove_replica(group);
            may_remove = is_leaving;
            continue;
        }

        /* Until the removal is due, keep asking the leader. */
        bool is_time_to_ask = is_leaving || slot->asked_ms == 0 || node->now_ms - slot->asked_ms >= ASK_EVERY_MS;
        bool may_ask = !slot->is_asking && node->membership->open_questions_count < max_questions;
        if (slot->removal != REMOVAL_DUE && is_time_to_ask && may_ask)
            ask_leader(group);
    }
    if (is_leaving && !has_any_replica(node))
        purge_hasten_dropped(node);
}
