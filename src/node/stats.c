/* SPDX-License-Identifier: Apache-2.0 */
/* Publishes the state of the node for other threads, and implements the functions of node.h that read it: status of
 * slots, status of the cluster, and metrics. At each tick, the loop updates the copy (*view*) of each group that has
 * changed, under one short lock. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/disk/disk.h"
#include "node/disk/space.h"
#include "node/health/health.h"
#include "node/health/verdict.h"
#include "node/internal.h"
#include "node/limits.h"
#include "node/members/balance.h"
#include "node/state/clock.h"
#include "node/state/node_state.h"
#include "store/store.h"
#include "wire/config.h"

/* A leadership transfer that takes longer counts as failed. It needs two syncs, which are slow on a busy machine. */
enum { HANDOVER_MAX_MS = 5000 };
/* A node is reported as stalled if its loop or its disk batch has made no progress for this long, and a slot
 * if its leader has applied none of its waiting entries. */
enum { STALLED_MS = 4000 };

/* The published copies. Protected by view_lock. */
struct views {
    struct node_slot *slots;    /* owned, by slot */
    uint64_t *handovers_ms;     /* owned, by slot: handover_ms of the group */
    uint64_t *waits_ms;         /* owned, by slot: see is_slot_stalled */
    uint64_t progress_ms;       /* start of the running disk batch or, if there is none, time of the last publication */
    struct node_metrics gauges; /* only the fields that fill_gauges sets */
    struct node_readiness readiness;
};

static void publish_groups(struct node *node);

void stats_new(struct node *node)
{
    struct views *views = alloc_zero(sizeof(*views));
    node->driver->views = views;

    /* Until the first publication, the node must not look ready. */
    views->readiness.slots_behind = views->readiness.slots_unled = node->groups_count;

    node->publish_groups = publish_groups; /* lets other parts of the node update the views between two ticks */

    views->slots = alloc_array(node->groups_count, sizeof(*views->slots));
    views->handovers_ms = alloc_array(node->groups_count, sizeof(*views->handovers_ms));
    views->waits_ms = alloc_array(node->groups_count, sizeof(*views->waits_ms));
    for (slot_id i = 0; i < node->groups_count; i++)
        views->slots[i].slot = i;
}

void stats_free(struct node *node)
{
    free(node->driver->views->slots);
    free(node->driver->views->handovers_ms);
    free(node->driver->views->waits_ms);
    free(node->driver->views);
}

/* ---- publishing: loop ------------------------------------------------------------------------ */

static enum node_progress progress_of(const struct raft_progress_status *peer)
{
    if (!peer->active)
        return NODE_DOWN;
    switch (peer->state) {
    case RAFT_PROBE:
        return NODE_PROBE;
    case RAFT_REPLICATE:
        return NODE_REPLICATE;
    case RAFT_PROGRESS_DELTA:
        return NODE_DELTA;
    case RAFT_PROGRESS_FULL:
        return NODE_FULL;
    }
    return NODE_PROBE;
}

/* Returns whether the voter is up and nearly up to date, so that it can acknowledge the next entry soon. status must
 * be the leader's. */
static bool is_up_to_date(const struct node *node, const struct raft_status *status, node_id id)
{
    if (id == status->self)
        return true;

    const struct raft_progress_status *peer = group_find_progress(status, id);
    if (peer == NULL || progress_of(peer) != NODE_REPLICATE || !node_peer_is_up(node, id))
        return false;
    if (peer->amnesia || peer->damaged)
        return false;

    /* If sends are refused already, nothing is lost by a stop, and the operator may need it to enlarge a disk. */
    if (space_is_peer_full(node, peer) && !space_refuses_appends(&node->groups[status->slot]))
        return false;
    return status->last.index - peer->match <= node->options.replica_lag_threshold;
}

/* Returns whether the slot depends on the node `id`: it is one of `voters`, and the other voters that are up and
 * nearly up to date are no majority. */
static bool is_needed_among(const struct node *node, const struct raft_status *status, const node_id *voters,
                            uint32_t count, node_id id)
{
    uint32_t other_current_voters = 0;
    bool is_voter = false;
    for (uint32_t i = 0; i < count; i++) {
        is_voter |= voters[i] == id;
        other_current_voters += voters[i] != id && is_up_to_date(node, status, voters[i]);
    }
    return is_voter && other_current_voters <= count / 2;
}

/* On a leader, sets is_needed for each replica without which no majority would be up to date. While the Raft
 * configuration changes, the old and the new voters each need a majority. */
static void mark_needed_replicas(const struct node *node, const struct raft_status *status, struct node_slot *view)
{
    const struct raft_config *config = &status->config;
    for (uint32_t i = 0; i < view->replicas_count && status->role == RAFT_LEADER; i++) {
        node_id id = view->replicas[i].node;
        view->replicas[i].is_needed = is_needed_among(node, status, config->voters, config->voters_count, id) ||
                                      is_needed_among(node, status, config->voters_old, config->voters_old_count, id);
    }
}

/* Lists the replicas of the slot in the view: this node's own first, and on a leader also those of its peers. */
static void list_replicas(const struct group *group, const struct raft_status *status, struct node_slot *view)
{
    view->replicas_count = 1;
    view->replicas[0] = (struct node_replica){.node = status->self,
                                              .leader = status->role == RAFT_LEADER,
                                              .state = NODE_REPLICATE,
                                              .match_index = status->durable,
                                              .applied_index = status->applied};
    if (status->role != RAFT_LEADER) /* a leader never lags, even if its own write is not durable yet */
        view->replicas[0].lag = status->last.index - status->durable;

    view->replicas[0].checked = (uint8_t)digest_last_result(group, status->self, &view->replicas[0].checked_index);

    for (uint32_t i = 0; i < status->peers_count && view->replicas_count < ARRAY_LEN(view->replicas); i++) {
        const struct raft_progress_status *peer = &status->peers[i];
        if (peer->peer == status->self)
            continue;

        /* The lag is the number of entries that the peer lacks. Normally the peer has the log up to `match`. A peer
         * that waits for an install has no matching entry, but it still has what it has applied. If the peer has never
         * replied to this leader (unheard), its lag is unknown, and is shown as 0. */
        raft_index reached_index = MAX(peer->match, peer->applied);
        struct node_replica *replica = &view->replicas[view->replicas_count++];
        *replica = (struct node_replica){.node = peer->peer,
                                         .learner = peer->learner,
                                         .unheard = peer->unheard,
                                         .state = progress_of(peer),
                                         .match_index = peer->match,
                                         .applied_index = peer->applied,
                                         .lag = peer->unheard ? 0 : status->last.index - reached_index};
        replica->checked = (uint8_t)digest_last_result(group, peer->peer, &replica->checked_index);
        sender_get_progress(group, replica);
    }
}

/* Copies the voters and learners to the view. A node without a replica knows no learners. */
static void copy_voters_and_learners(const struct group *group, const struct raft_status *status,
                                     struct node_slot *view)
{
    struct members_replica_set voters = members_voters(group);
    view->voters_count = voters.count;
    memcpy(view->voters, voters.ids, sizeof(view->voters));
    view->learners_count = view->holds ? status->config.learners_count : 0;
    memcpy(view->learners, status->config.learners, sizeof(view->learners));
}

/* Returns whether the replica is still applying the log that it had at startup. */
static bool is_replaying(const struct group *group)
{
    if (group->applied >= group->last_at_start || replica_is_halted(group))
        return false;

    /* Part of the old log is unapplied. That counts as replaying while the disk thread has entries to apply. The log's
     * last entries must first be confirmed by a leader, so it also counts in the first second of a new leader. A
     * replica that is still stuck then probably needs an install, which can take long and does not count. */
    bool has_new_leader = group->leader != 0 && group->node->now_ms - group->leader_changed_ms < NODE_SECOND_MS;
    return group->applied < group->applying || has_new_leader;
}

/* Returns whether this leader has entries, and has applied none for STALLED_MS. A send would wait behind them, whatever
 * the cause. Call it before `old`, the slot's view, is updated. It records since when the next entry has waited. */
static bool is_slot_stalled(const struct group *group, const struct raft_status *status, const struct node_slot *old)
{
    uint64_t *since_ms = &group->node->driver->views->waits_ms[group->slot];
    bool was_waiting = old->role == RAFT_LEADER && old->term == status->term && old->applied_index < old->last_index;
    if (!was_waiting || status->role != RAFT_LEADER || group->applied != old->applied_index)
        *since_ms = group->node->now_ms;
    return group->node->now_ms - *since_ms > STALLED_MS;
}

static void update_view(struct group *group, struct node_slot *view)
{
    struct raft_status status;
    raft_status(group->raft, &status);

    /* A slot briefly has no leader during a handover, and that must not look like an outage. */
    group_detect_handover(group, status.leader, status.term);

    bool is_stalled = is_slot_stalled(group, &status, view);
    view->slot = group->slot;
    view->holds = atomic_load(&group->holds);
    view->leader = view->holds ? status.leader : group->reported_leader;
    view->role = status.role;
    view->term = status.term;
    view->commit_index = status.commit;
    view->applied_index = group->applied;
    view->first_index = group->base.index + 1;
    view->last_index = status.last.index;
    view->log_count = status.last.index - group->base.index;
    view->log_bytes = group_log_bytes(group);

    view->amnesia = status.amnesia && view->holds; /* meaningless on a node without a replica */
    view->state = group->state;
    view->leaving = replica_is_leaving(group);
    view->installing = status.installing && group->state != REPLICA_REMOVED;
    view->quarantined = status.quarantined;
    view->diverged = atomic_load(&group->is_diverged);

    view->undecided = status.role == RAFT_LEADER && group->is_undecided;
    bool is_only_voter_halted = replica_is_halted(group) && group_is_only_voter(group); /* no other node can lead */
    view->read_only = view->undecided || is_only_voter_halted;
    view->refuses_appends = route_refuses_sends(group) || is_stalled;
    view->replaying = is_replaying(group) && !status.installing;
    view->uncopyable = status.role == RAFT_LEADER && group->is_uncopyable;

    view->wanted_count = group->replica_set.count;
    view->install_bytes = view->install_rows = 0;
    if (status.installing)
        receiver_get_progress(group, &view->install_bytes, &view->install_rows);

    copy_voters_and_learners(group, &status, view);
    list_replicas(group, &status, view);
    mark_needed_replicas(group->node, &status, view);

    /* A node that neither holds nor leads the slot has no replica to list, not even its own. */
    if (!view->holds && status.role != RAFT_LEADER)
        view->replicas_count = 0;
}

static void fill_gauges(struct node *node, struct node_metrics *ret)
{
    ret->unapplied_entries = ret->slots_full = 0;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct group *group = &node->groups[i];
        ret->unapplied_entries += group->last.index - group->applied;
        ret->slots_full += space_refuses_appends(group);
    }

    calls_get_open(node, ret);
    ret->verdict = health_verdict(node);
    ret->tail_bytes = node->tail_bytes;
    ret->log_max_bytes = node->options.log_max_bytes;

    /* Each function below overwrites an element of ret->overdue if it finds a worse delay. Some work is done only by a
     * slot's leader. */
    memset(ret->overdue, 0, sizeof(ret->overdue));
    purge_get_metrics(node, ret);
    upkeep_get_overdue(node, ret);
    for (uint32_t i = 0; i < node->groups_count; i++) {
        if (node->groups[i].role == RAFT_LEADER) {
            delete_jobs_get_overdue(&node->groups[i], ret);
            proof_get_overdue(&node->groups[i], ret);
        }
    }
    checks_get_overdue(node, ret);
    members_get_overdue(node, ret);
    jobs_get_overdue(node->job_table, node->now_ms, ret);
}

/* Updates the views of the groups that have changed since the last call. */
static void publish_groups(struct node *node)
{
    struct views *views = node->driver->views;
    mutex_lock(&node->view_lock);
    for (struct list *item = list_first(&node->stats_stale); item != NULL; item = list_first(&node->stats_stale)) {
        list_remove(item);
        struct group *group = CONTAINER_OF(item, struct group, stats_stale);
        update_view(group, &views->slots[group->slot]);
        views->handovers_ms[group->slot] = group->handover_ms;
    }
    mutex_unlock(&node->view_lock);
}

void stats_publish(struct node *node)
{
    struct node_readiness readiness = members_readiness(node);
    health_note_ready(node, !readiness.is_joining && readiness.slots_behind == 0 && readiness.slots_unled == 0);
    publish_groups(node);

    mutex_lock(&node->view_lock);
    node->driver->views->readiness = readiness;
    fill_gauges(node, &node->driver->views->gauges);

    /* Other threads report the node as stalled when progress_ms grows old. That happens if the loop hangs, and no
     * longer gets here. To show a disk batch that hangs as well, the time stays at the start of the running batch. */
    bool has_disk_batch = node->disk->in_flight != NULL;
    node->driver->views->progress_ms = has_disk_batch ? node->disk->in_flight_since_ms : node->now_ms;
    mutex_unlock(&node->view_lock);
}

static void prefetch_counts(struct node *node, slot_id slot, uint64_t arg)
{
    (void)arg;
    enum err err = msg_get_slot_state(node->msg, slot, &(struct msg_slot_state){0}, NULL);
    (void)err;
}

void stats_slot_call(struct group *group, struct node_call *call)
{
    if (route_to_leader(group, call))
        return;

    if (!checked_ensure_rows(group, call, prefetch_counts, /* arg */ 0))
        return;

    /* Publish the group first, because node_get_slot reads its view. */
    group_mark_stats_stale(group);
    publish_groups(group->node);
    call->admin = alloc_zero(sizeof(*call->admin));
    call->admin->has_slot = node_get_slot(group->node, group->slot, &call->admin->slot);
    waiter_finish(group->node, call, OK, NULL);
}

static void answer_for_replica(struct group *group, struct node_call *call)
{
    struct raft_status status;
    raft_status(group->raft, &status);

    call->admin = alloc_zero(sizeof(*call->admin));
    call->admin->items_count = 1;
    struct node_admin_item *item = &call->admin->items[0];
    *item = (struct node_admin_item){.node = group->node->options.id, .applied = group->applied};
    for (enum purge_scope scope = 0; scope < PURGE_SCOPES; scope++)
        item->purged[scope] = purge_done_through(group, scope);

    /* If something keeps the replica from purging further, tell the leader what it is. */
    const char *reason = status.installing ? "installing" : purge_blocked_by(group);

    /* The leader also asks nodes without a replica, because the slot may have moved away from them. In place of a
     * reason, such a node says whether its files may still have rows of the slot (NODE_FORMER_REPLICA) or not. */
    if (!atomic_load(&group->holds) && group->state != REPLICA_INSTALLING)
        reason = purge_find_leftover(group) == NULL ? NODE_NO_REPLICA : NODE_FORMER_REPLICA;
    (void)snprintf(item->skipped_reason, sizeof(item->skipped_reason), "%s", reason == NULL ? "" : reason);
    waiter_finish(group->node, call, OK, NULL);
}

/* Completes the list of nodes from which a client learns whether a delete has reached all copies of a slot
 * (NODE_CALL_REPLICAS).
 *
 * A node that is no longer a replica may still have the deleted messages, and may become a replica again, for example
 * if its removal is cancelled. This function lists each such node with unknown progress (`unheard`). Otherwise the
 * delete would look complete too early. */
static void add_returning_nodes(const struct group *group, struct node_admin *admin)
{
    for (uint32_t i = 0; i < group->node->peers_count && admin->items_count < ARRAY_LEN(admin->items); i++) {
        node_id id = group->node->peers[i].member.id;
        bool is_listed = false;
        for (uint32_t k = 0; k < admin->items_count; k++)
            is_listed |= admin->items[k].node == id;

        if (!is_listed && members_may_return(group, id)) {
            admin->items[admin->items_count++] =
                (struct node_admin_item){.node = id, .unheard = true, .skipped_reason = "may_return"};
        }
    }
}

/* Completes the result of NODE_CALL_REPLICAS once all replicas have answered or failed to. admin has one item for each
 * replica. */
static void replicas_answered(struct group *group, struct node_call *call, struct node_admin *admin)
{
    struct raft_status status;
    raft_status(group->raft, &status);
    for (uint32_t i = 0; i < admin->items_count; i++) {
        struct node_admin_item *item = &admin->items[i];
        const struct raft_progress_status *peer = group_find_progress(&status, item->node);

        /* So far, item->unheard is set both for silent and for unheard replicas. */
        item->is_silent = item->unheard;

        /* If the replica is only silent, take its applied index from its last reply to the leader's Raft core. */
        if (item->unheard && peer != NULL && !peer->unheard) {
            item->unheard = false;
            item->applied = peer->applied;
        }
    }

    add_returning_nodes(group, admin);
    call->admin = admin;

    /* End the call. If the answers show progress, first update the slot's proof. */
    proof_finish_call(group, call);
}

void stats_replicas_call(struct group *group, struct node_call *call)
{
    if (call->priv.is_part) {
        answer_for_replica(group, call);
    } else if (!route_to_leader(group, call)) {
        call->priv.term = raft_current_term(group->raft); /* to notice a change of leader while the replicas answer */
        fan_out(group, call, replicas_answered);
    }
}

/* ---- reading: any thread --------------------------------------------------------------------- */

/* Returns the leader of the slot, or 0. Call it under view_lock. */
static node_id leader_of(const struct node *node, const struct node_slot *view, uint64_t now_ms)
{
    if (view->holds)
        return view->leader;

    /* A node without a replica learns the leader only from announcements (members/announce.c). These can stop during an
     * outage, so an announced leader counts only while it is up. */
    const struct peer *peer = node_find_peer(node, view->leader);
    bool is_up = peer != NULL && peer_is_up(node, peer, now_ms);
    return is_up ? view->leader : 0;
}

/* Returns how many voters of the slot are up. Call it under view_lock. */
static uint32_t count_voters_up(const struct node *node, const struct node_slot *view, uint64_t now_ms)
{
    uint32_t ret = 0;
    for (uint32_t i = 0; i < view->voters_count; i++) {
        const struct peer *peer = node_find_peer(node, view->voters[i]);
        ret += peer != NULL && peer_is_up(node, peer, now_ms);
    }
    return ret;
}

/* Returns whether a leadership transfer began recently, and enough voters are up to complete it. Call it under
 * view_lock. */
static bool is_in_handover(const struct node *node, const struct node_slot *view, uint64_t now_ms)
{
    /* A node with a replica has recorded when the last transfer began. A node without one does not see transfers. It
     * assumes that a leader which has fallen silent was stopped, and began a transfer at the last contact. In both
     * cases, the time is 0 if there is none. */
    const struct peer *leader = view->holds ? NULL : node_find_peer(node, view->leader);
    uint64_t since_ms = leader != NULL ? leader->contact_ms : node->driver->views->handovers_ms[view->slot];
    uint32_t up = count_voters_up(node, view, now_ms);
    return since_ms != 0 && now_ms < since_ms + HANDOVER_MAX_MS && up > view->voters_count / 2u;
}

/* Returns whether the slot has a leader or is in a leadership transfer. A transfer is not an outage, because calls
 * wait for the next leader. Call it under view_lock. */
static bool has_leader_or_handover(const struct node *node, const struct node_slot *view, uint64_t now_ms)
{
    return leader_of(node, view, now_ms) != 0 || is_in_handover(node, view, now_ms);
}

/* Returns whether the slot lacks a leader, or a replica is missing, down or behind. Only the leader knows whether
 * replicas are behind. Call it under view_lock. */
static bool slot_is_under_replicated(const struct node_slot *view, const struct node *node, uint64_t now_ms)
{
    if (!has_leader_or_handover(node, view, now_ms))
        return true;
    if (view->amnesia || view->installing || view->quarantined)
        return true;

    /* The slot has too few voters if it has fewer than the member table assigns to it (wanted_count), or fewer than it
     * should have once all configured nodes have joined (peers_count_wanted_copies). */
    if (view->voters_count < MAX(view->wanted_count, peers_count_wanted_copies(node)))
        return true;

    if (count_voters_up(node, view, now_ms) < view->voters_count)
        return true;

    if (view->role != RAFT_LEADER)
        return false;

    /* Just after a transfer of leadership, it is normal that a replica has not replied to the new leader yet
     * (unheard). */
    for (uint32_t i = 0; i < view->replicas_count; i++) {
        const struct node_replica *replica = &view->replicas[i];
        bool is_unknown = replica->unheard && !is_in_handover(node, view, now_ms);
        if (replica->state == NODE_DOWN || is_unknown || replica->lag > TUNED(node, replica_lag_threshold))
            return true;
    }
    return false;
}

struct node_copies node_get_copies(struct node *node)
{
    mutex_lock(&node->view_lock);
    uint64_t now_ms = node_now_us(node) / 1000;
    uint32_t wanted = peers_count_wanted_copies(node), fewest = wanted;
    for (uint32_t slot = 0; slot < node->groups_count; slot++) {
        uint32_t up = count_voters_up(node, &node->driver->views->slots[slot], now_ms);
        fewest = MIN(fewest, up);
    }
    mutex_unlock(&node->view_lock);

    /* A node that has not joined a cluster yet (its history id is 0) reports no copies as up. */
    bool is_in_cluster = node_history(node) != 0;
    return (struct node_copies){.wanted = wanted, .up = is_in_cluster ? fewest : 0};
}

bool node_get_slot_without_counts(struct node *node, uint32_t slot, struct node_slot *ret)
{
    struct row_applied applied;
    if (slot >= node->groups_count)
        return false;

    mutex_lock(&node->view_lock);
    *ret = node->driver->views->slots[slot];
    uint64_t now_ms = node_now_us(node) / 1000;

    /* These three fields depend on the time and on which nodes are up, so they are computed now. */
    ret->under_replicated = slot_is_under_replicated(ret, node, now_ms);
    ret->in_handover = leader_of(node, ret, now_ms) == 0 && is_in_handover(node, ret, now_ms);
    ret->leader = leader_of(node, ret, now_ms);
    mutex_unlock(&node->view_lock);

    /* digest_index is the last log entry that was applied to the stored rows. The store has that index in memory. */
    store_last_applied(node->store, slot, &applied);
    ret->has_counts = false;
    ret->digest_index = applied.index;
    return true;
}

bool node_get_slot(struct node *node, uint32_t slot, struct node_slot *ret)
{
    struct msg_slot_state state;
    if (!node_get_slot_without_counts(node, slot, ret))
        return false;

    ret->has_counts = msg_get_slot_state(node->msg, slot, &state, /* why */ NULL) == OK && !store_would_have_waited();
    if (ret->has_counts) {
        ret->delete_log_floor = state.floor;
        ret->delete_log_count = state.delete_log_count;
        ret->channels = state.channels_count;
        ret->digest = state.digest;
        ret->digest_index = state.applied_index;
    }
    return true;
}

bool node_try_get_slot(struct node *node, uint32_t slot, struct node_slot *ret)
{
    bool was_forbidden = store_forbid_waiting(true);
    bool slot_exists = node_get_slot(node, slot, ret);
    store_forbid_waiting(was_forbidden);
    return slot_exists;
}

bool node_lacks_leader(struct node *node, uint32_t slot)
{
    assert(slot < node->groups_count);
    mutex_lock(&node->view_lock);
    const struct node_slot *view = &node->driver->views->slots[slot];
    uint64_t now_ms = node_now_us(node) / 1000;
    bool ret = view->holds && !has_leader_or_handover(node, view, now_ms);
    mutex_unlock(&node->view_lock);
    return ret;
}

enum err node_count_deletes(struct node *node, uint32_t slot, raft_index applied, uint64_t max, bool may_wait,
                            uint64_t *ret_count, uint64_t *ret_oldest_ms, struct why *why)
{
    struct msg_deletes_sum sum = {0};
    bool was_forbidden = store_forbid_waiting(!may_wait);
    struct msg_slot_state state;
    enum err err = msg_get_slot_state(node->msg, slot, &state, why);

    /* `applied` can be too low: a new leader has 0 for a replica that is down, and all deletes would count as missed.
     * But the slot has recorded an index that all nodes have applied (proven.applied). So count only after that. */
    if (err == OK) {
        raft_index after_index = MAX(applied, state.proven.applied);
        err = msg_sum_deletes(node->msg, slot, after_index, /* through_index */ UINT64_MAX, max, &sum, why);
    }
    if (store_would_have_waited())
        err = why_set(why, ERR_WOULD_WAIT, "%s", err_sentence(ERR_WOULD_WAIT));
    store_forbid_waiting(was_forbidden);

    *ret_count = sum.count;
    *ret_oldest_ms = sum.oldest_ms;
    return err;
}

uint64_t node_kept_from_ms(const struct node *node)
{
    return node_ago_ms(node, TUNED(node, delete_log_retention_ms));
}

uint32_t node_slot_count(const struct node *node)
{
    return node->groups_count;
}

node_id node_self(const struct node *node)
{
    return TUNED(node, id);
}

uint64_t node_lag_threshold(const struct node *node)
{
    return TUNED(node, replica_lag_threshold);
}

const struct certificate_key *node_key(const struct node *node)
{
    return node->world.key;
}

/* Fills ret->peers, except for the numbers of slots. Call it under view_lock. */
static void list_peers(struct node *node, uint64_t now_ms, struct node_cluster *ret)
{
    for (uint32_t i = 0; i < node->peers_count; i++) {
        const struct peer *peer = &node->peers[i];
        struct node_peer *out = &ret->peers[ret->peers_count++];
        out->id = peer->member.id;
        memcpy(out->name, peer->member.name, sizeof(out->name));
        (void)snprintf(out->address, sizeof(out->address), "%s", peer->member.address);
        (void)snprintf(out->http_address, sizeof(out->http_address), "%s", peer->member.http_address);
        out->self = peer->member.id == ret->self;
        (void)snprintf(out->version, sizeof(out->version), "%s", out->self ? LETHE_VERSION : peer->version);
        (void)snprintf(out->zone, sizeof(out->zone), "%s", peer->zone);
        /* A refusal does not explain why a peer is down that has been heard since. */
        (void)snprintf(out->refusal, sizeof(out->refusal), "%s",
                       peer->refused_ms >= peer->contact_ms ? peer->refusal : "");

        out->leaving = peer->state == MEMBERS_LEAVING;
        out->has_joined = peer->has_joined;

        /* `peer` has what the other node said in its handshake. This node has no handshake with itself. */
        out->incarnation = out->self ? ret->incarnation : peer->incarnation;
        out->feature_level = out->self ? node->options.feature_level : peer->feature_level;
        out->up = peer_is_up(node, peer, now_ms);
        out->draining =
            (out->self && ret->draining) || peer->state == MEMBERS_DRAINING || peer->state == MEMBERS_LEAVING;
        uint64_t silent_ms = peer->contact_ms == 0 ? NODE_UNKNOWN : now_ms - peer->contact_ms;
        out->last_contact_ms = out->self ? 0 : silent_ms;
    }
}

/* Counts in *ret the slots in each condition, and those that each of ret->peers holds and leads. Call it under view_lock. */
static void count_slots(const struct node *node, uint64_t now_ms, struct node_cluster *ret)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct node_slot *view = &node->driver->views->slots[i];
        node_id leader = leader_of(node, view, now_ms);
        ret->slots_with_leader += has_leader_or_handover(node, view, now_ms);
        ret->slots_replaying += view->replaying;
        ret->slots_under_replicated += slot_is_under_replicated(view, node, now_ms);

        if (view->read_only && ret->slots_read_only == 0)
            ret->first_read_only = i;
        ret->slots_read_only += view->read_only;

        /* Count the slots that can serve neither writes nor reads, because of damaged rows. */
        ret->slots_halted += view->read_only && (view->state == REPLICA_HALTED || view->state == REPLICA_DAMAGED);

        if (view->uncopyable && ret->slots_uncopyable == 0)
            ret->first_uncopyable = i;
        ret->slots_uncopyable += view->uncopyable;

        for (uint32_t p = 0; p < ret->peers_count; p++) {
            ret->peers[p].slots += wire_ids_have(view->voters, (uint8_t)view->voters_count, ret->peers[p].id);
            ret->peers[p].leaders += leader == ret->peers[p].id;
        }
    }
}

void node_get_cluster(struct node *node, struct node_cluster *ret)
{
    *ret = (struct node_cluster){.slots_total = node->groups_count};
    const struct store_identity *identity = store_identity(node->store);
    (void)snprintf(ret->cluster_id, sizeof(ret->cluster_id), "%s", identity->cluster_id);
    ret->incarnation = identity->incarnation;
    ret->boot = identity->boot;
    ret->draining = atomic_load(&node->draining);
    ret->rejection = node_rejection(node);

    mutex_lock(&node->view_lock);
    /* Read under the lock, so that no peer's contact_ms is later than now_ms */
    uint64_t now_ms = node_now_us(node) / 1000;

    /* Copy what the loop has published. A healthy loop renews progress_ms once per tick. */
    ret->slots_full = (uint32_t)node->driver->views->gauges.slots_full;
    ret->schedule_changed_ms = node->driver->views->gauges.schedule_changed_s * 1000;
    ret->has_old_data = node->driver->views->gauges.has_old_data != 0;
    ret->is_stalled = now_ms > node->driver->views->progress_ms + STALLED_MS + node->options.tick_ms;
    ret->readiness = node->driver->views->readiness;
    const struct node_verdict *verdict = &node->driver->views->gauges.verdict;
    if (node_is_avoided(node) && verdict->cause != NODE_WELL)
        verdict_describe(verdict, ret->avoided, sizeof(ret->avoided));

    ret->self = node->options.id;
    ret->revision = node->published_revision;
    memcpy(ret->identity, node->published_identity, sizeof(ret->identity));
    memcpy(ret->removed, node->removed, node->removed_count * sizeof(*ret->removed));
    ret->removed_count = node->removed_count;
    ret->feature_level = node->published_level;
    ret->replica_count = node->published_replica_count;
    memcpy(ret->notice, node->notice, sizeof(ret->notice));

    list_peers(node, now_ms, ret);
    peers_list_down(node, now_ms, ret->down, sizeof(ret->down));

    /* The notice tells an operator why the node is not ready. If there is no other reason, the time may be unknown.
     * The clocks are to blame for that only if a majority of them can be compared. */
    uint32_t up_count = 0;
    for (uint32_t i = 0; i < ret->peers_count; i++)
        up_count += ret->peers[i].up;
    if (ret->notice[0] == 0 && node->peers_count > 1 && !time_is_known(node))
        (void)snprintf(
            ret->notice, sizeof(ret->notice), "%s; nodes that are down: %s",
            up_count > ret->peers_count / 2
                ? "the time is unknown until the clocks of a majority agree"
                : "no majority of the nodes is up: start them, or if their data is lost, see 'lethed restore'",
            ret->down);

    count_slots(node, now_ms, ret);
    mutex_unlock(&node->view_lock);
}

void node_plan_leaders(struct node *node, struct arena *arena, struct node_leader_plan *ret)
{
    uint32_t slots_count = node->groups_count, capacity[NODE_MEMBERS_MAX];
    struct balance_slot *slots = arena_zero(arena, slots_count * sizeof(*slots));
    struct node_cluster *cluster = arena_alloc(arena, sizeof(*cluster));
    struct node_slot *view = arena_alloc(arena, sizeof(*view));
    *ret = (struct node_leader_plan){.moves = arena_alloc(arena, slots_count * sizeof(*ret->moves))};

    /* A node that is up and not draining may take any number of leaderships, and the others none. */
    node_get_cluster(node, cluster);
    for (uint32_t i = 0; i < cluster->peers_count; i++) {
        const struct node_peer *peer = &cluster->peers[i];
        ret->nodes[ret->nodes_count] = (struct node_leader_count){.node = peer->id};
        bool may_lead = (peer->up || peer->self) && !peer->draining;
        capacity[ret->nodes_count++] = may_lead ? UINT32_MAX : 0;
    }

    /* Describe each slot for the planner in `slots`, and count in ret->nodes how many slots each node leads now. */
    for (uint32_t i = 0; i < slots_count; i++) {
        (void)node_try_get_slot(node, i, view); /* fails only if there is no such slot */
        balance_add_slot(&slots[i], view, ret);
    }
    balance_plan(slots, slots_count, capacity, /* moves_max */ slots_count, ret);
}

/* Copies a histogram that other threads may be updating, so its count and its buckets can differ slightly. */
static void histogram_copy(struct stat_histogram *from, struct node_histogram *ret)
{
    ret->count = atomic_load_explicit(&from->count, memory_order_relaxed);
    ret->sum_us = atomic_load_explicit(&from->sum_us, memory_order_relaxed);
    for (int i = 0; i < NODE_HISTOGRAM_BUCKETS; i++)
        ret->buckets[i] = atomic_load_explicit(&from->buckets[i], memory_order_relaxed);
}

static uint64_t load_counter(const atomic_uint_fast64_t *counter)
{
    return atomic_load_explicit((atomic_uint_fast64_t *)(uintptr_t)counter, memory_order_relaxed);
}

/* Sets the metrics that come from the store and from the cache of channels. */
static void fill_store_metrics(struct node *node, struct node_metrics *ret)
{
    struct store_stats store;
    store_stats(node->store, &store);
#define X(field, ...) ret->field = store.field;
    NODE_STORE_GAUGES(X)
#undef X

    struct msg_cache_stats channels = msg_cache_stats(node->msg);
    ret->block_hits_total = store.block_hits;
    ret->block_misses_total = store.block_misses;
    ret->channel_hits_total = channels.hits;
    ret->channel_misses_total = channels.misses;
    ret->channel_cache_bytes = channels.bytes;
    ret->channel_cache_limit_bytes = channels.limit_bytes;
    ret->page_hits_total = channels.page_hits;
    ret->page_misses_total = channels.page_misses;
    ret->message_cache_bytes = channels.newest_bytes;
    ret->message_cache_limit_bytes = channels.newest_limit_bytes;

    ret->disk_soft_free_bytes = TUNED(node, disk_soft_free_bytes);

    /* The store reports 0 for a value that it does not have. */
    if (store.disk_total_bytes == 0)
        ret->disk_total_bytes = ret->disk_free_bytes = ret->disk_soft_free_bytes = NODE_UNKNOWN;
    if (store.oldest_snapshot_s == 0)
        ret->oldest_snapshot_s = NODE_UNKNOWN;
}

/* Sets the metrics of the queue of calls, and of the connections to other nodes. */
static void fill_queue_and_link_metrics(struct node *node, struct node_metrics *ret)
{
    calls_get_queue(node, ret);

    struct node_link_stats links;
    node->world.link_stats(node->world.arg, &links);
    ret->peer_bytes_sent_total = links.sent_bytes;
    ret->peer_bytes_received_total = links.received_bytes;
    ret->peer_garbage_total = links.garbage;
    ret->peer_refused_total = links.refused;
    ret->peer_certificate_refused_total = links.certificates_refused;
    ret->peer_certificate_expiry_s = links.certificate_expiry_s;
    ret->peer_queued_bytes = links.queued_bytes;
}

void node_get_overdue(struct node *node, struct node_overdue ret[NODE_WORKS])
{
    mutex_lock(&node->view_lock);
    memcpy(ret, node->driver->views->gauges.overdue, NODE_WORKS * sizeof(*ret));
    mutex_unlock(&node->view_lock);
}

void node_get_metrics(struct node *node, struct node_metrics *ret)
{
    /* Begin with the gauges that the loop has published. All other values are read now. */
    mutex_lock(&node->view_lock);
    *ret = node->driver->views->gauges;
    mutex_unlock(&node->view_lock);

#define X(field, ...) ret->field = load_counter(&node->stats.field);
    NODE_COUNTERS(X)
    NODE_COUNTER_PARTS(X)
#undef X
    for (int mode = 0; mode < NODE_CATCHUP_MODES; mode++)
        for (int reason = 0; reason < NODE_CATCHUP_REASONS; reason++)
            ret->catchups[mode][reason] = load_counter(&node->stats.catchups[mode][reason]);
#define X(field, ...) histogram_copy(&node->stats.field, &ret->field);
    NODE_HISTOGRAMS(X)
#undef X

    ret->last_backup_s = node_last_backup_ms(node, NODE_BACKUP_ANY) / 1000;
    ret->last_full_backup_s = node_last_backup_ms(node, NODE_BACKUP_FULL) / 1000;
    fill_queue_and_link_metrics(node, ret);
    fill_store_metrics(node, ret);
}
