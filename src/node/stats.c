/* SPDX-License-Identifier: Apache-2.0 */
/* Copies of the node's state for other threads. At each tick, the loop updates the copy of each group
 * that has changed, under one short lock. */
#include "base/alloc.h"
#include "node/engine/engine.h"
#include "node/engine/space.h"
#include "node/engine/limits.h"
#include "node/internal.h"
#include "store/store.h"

/* Under view_lock. */
struct views {
    struct node_slot *slots;    /* owned, by slot */
    struct node_metrics gauges; /* only the fields that publish_gauges sets */
};

static void publish_groups(struct node *node);

void stats_new(struct node *node)
{
    struct views *views = alloc_zero(sizeof(*views));
    node->driver->views = views;
    node->publish = publish_groups;
    views->slots = alloc_array(node->groups_count, sizeof(*views->slots));
    for (slot_id i = 0; i < node->groups_count; i++) {
        views->slots[i].slot = i;
    }
}

void stats_free(struct node *node)
{
    free(node->driver->views->slots);
    free(node->driver->views);
}

/* ---- publishing: loop ------------------------------------------------------------------------ */

static uint8_t stats_replica_state(const struct raft_progress_status *peer)
{
    if (!peer->active) {
        return NODE_DOWN;
    }
    switch ((enum raft_progress_state)peer->state) {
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

static void stats_replicas(const struct group *group, const struct raft_status *status,
                           struct node_slot *view)
{
    view->replicas_count = 1;
    view->replicas[0] = (struct node_replica){.node = status->self,
                                              .leader = status->role == RAFT_LEADER,
                                              .state = NODE_REPLICATE,
                                              .match_index = status->durable,
                                              .applied_index = status->applied,
                                              .lag = status->last.index - status->durable};
    view->replicas[0].checked =
        (uint8_t)digest_checked(group, status->self, &view->replicas[0].checked_index);
    for (uint32_t i = 0;
         i < status->peers_count && view->replicas_count < ARRAY_LEN(view->replicas); i++) {
        const struct raft_progress_status *peer = &status->peers[i];
        if (peer->peer == status->self) {
            continue;
        }
        /* A replica that needs a copy of the slot has applied entries without matching the log. */
        raft_index has = peer->match > peer->applied ? peer->match : peer->applied;
        struct node_replica *replica = &view->replicas[view->replicas_count++];
        *replica = (struct node_replica){.node = peer->peer,
                                         .learner = peer->learner,
                                         .unheard = peer->unheard,
                                         .state = stats_replica_state(peer),
                                         .match_index = peer->match,
                                         .applied_index = peer->applied,
                                         .lag = peer->unheard ? 0 : status->last.index - has};
        replica->checked = (uint8_t)digest_checked(group, peer->peer, &replica->checked_index);
        sender_get_progress(group, replica);
    }
}

static void stats_members(const struct group *group, const struct raft_status *status,
                          struct node_slot *view)
{
    const struct raft_config *config = &status->config;
    if (view->holds) {
        view->voters_count = config->voters_count;
        view->learners_count = config->learners_count;
        memcpy(view->voters, config->voters, sizeof(view->voters));
        memcpy(view->learners, config->learners, sizeof(view->learners));
    } else {
        view->voters_count = group->place.count;
        view->learners_count = table_learners(group->node, view->learners);
        memcpy(view->voters, group->place.ids, group->place.count * sizeof(*view->voters));
    }
}

/* The last entries of the log are applied only after a leader has confirmed them. If it does not do that soon, this
 * replica waits for an install, which can take long. */
static bool is_replaying(const struct group *group)
{
    bool has_new_leader =
        group->leader != 0 && group->node->now_ms - group->leader_since_ms < NODE_SECOND_MS;
    return group->applied < group->last_at_start && !group->is_halted &&
           (group->applied < group->applying || has_new_leader);
}

static void stats_view(struct group *group, struct node_slot *view)
{
    struct raft_status status;
    raft_status(group->raft, &status);
    view->slot = group->slot;
    view->holds = atomic_load(&group->holds);
    view->leader = view->holds ? status.leader : group->reported_leader;
    view->role = status.role;
    view->term = status.term;
    view->commit_index = status.commit;
    view->applied_index = group->applied;
    view->durable_applied_index = group->durable_applied;
    view->first_index = group->base.index + 1;
    view->last_index = status.last.index;
    view->log_count = status.last.index - group->base.index;
    view->log_bytes = raft_log_bytes(group);
    view->amnesia = status.amnesia && view->holds; /* without a part in the slot, it does not end */
    replica_get_removal(group, &view->leaving, &view->left);
    view->installing = status.installing && !view->left;
    view->quarantined = status.quarantined;
    view->diverged = atomic_load(&group->is_diverged);
    view->undecided = status.role == RAFT_LEADER && group->is_undecided;
    view->shut = view->undecided || (group->is_halted && group->is_only_voter);
    view->replaying = is_replaying(group) && !status.installing;
    view->uncopyable = status.role == RAFT_LEADER && group->is_uncopyable;
    view->wanted_count = group->place.count;
    view->install_kind = view->installing ? status.install.kind : 0;
    view->install_bytes = view->install_rows = 0;
    if (status.installing) {
        receiver_get_progress(group, &view->install_bytes, &view->install_rows);
    }
    stats_members(group, &status, view);
    stats_replicas(group, &status, view);
    if (!view->holds && status.role != RAFT_LEADER) {
        view->replicas_count = 0;
    }
}

static void publish_gauges(struct node *node, struct node_metrics *ret)
{
    ret->unapplied_entries = ret->slots_full = 0;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct group *group = &node->groups[i];
        ret->unapplied_entries += group->last.index - group->applied;
        ret->slots_full += space_refuses_appends(group);
    }
    calls_get_open(node, ret);
    ret->tail_bytes = node->tail_bytes;
    catchup_get_metrics(node, ret);
    purge_get_metrics(node, ret);
}

static void publish_groups(struct node *node)
{
    struct views *views = node->driver->views;
    mutex_lock(&node->view_lock);
    for (struct list *item = list_first(&node->touched); item != NULL;
         item = list_first(&node->touched)) {
        list_remove(item);
        struct group *group = CONTAINER_OF(item, struct group, touched);
        stats_view(group, &views->slots[group->slot]);
    }
    mutex_unlock(&node->view_lock);
}

void stats_publish(struct node *node)
{
    publish_groups(node);
    mutex_lock(&node->view_lock);
    publish_gauges(node, &node->driver->views->gauges);
    mutex_unlock(&node->view_lock);
}

void stats_slot_call(struct group *group, struct node_call *call)
{
    if (route_to_leader(group, call)) {
        return;
    }
    publish_groups(group->node);
    call->admin = alloc_zero(sizeof(*call->admin));
    call->admin->has_slot = node_get_slot(group->node, group->slot, &call->admin->slot);
    waiter_finish(group->node, call, OK, NULL);
}

/* What is applied here is also in the log on disk, so a crash does not undo it. */
static void answer_for_replica(struct group *group, struct node_call *call)
{
    struct raft_status status;
    raft_status(group->raft, &status);
    call->admin = alloc_zero(sizeof(*call->admin));
    call->admin->items_count = 1;
    struct node_admin_item *item = &call->admin->items[0];
    *item = (struct node_admin_item){.node = group->node->options.id, .applied = group->applied};
    const char *reason;
    item->purged = purge_get(group, &item->purged_ms, &reason);
    reason = status.installing ? "installing" : reason;
    (void)snprintf(item->skipped_reason, sizeof(item->skipped_reason), "%s",
                   reason == NULL ? "" : reason);
    purge_attest(group, call->through_index, item);
    waiter_finish(group->node, call, OK, NULL);
}

/* For a member that did not answer, the leader knows what it last reported. */
static void replicas_answered(struct group *group, struct node_call *call, struct node_admin *admin)
{
    struct raft_status status;
    raft_status(group->raft, &status);
    for (uint32_t i = 0; i < admin->items_count; i++) {
        struct node_admin_item *item = &admin->items[i];
        for (uint32_t p = 0; p < status.peers_count && item->unheard; p++) {
            if (status.peers[p].peer == item->node && !status.peers[p].unheard) {
                item->unheard = false;
                item->applied = status.peers[p].applied;
            }
        }
    }
    call->admin = admin;
    waiter_finish(group->node, call, OK, NULL);
}

void stats_replicas_call(struct group *group, struct node_call *call)
{
    if (call->only_here) {
        answer_for_replica(group, call);
    } else if (!route_to_leader(group, call)) {
        fan_out(group, call, replicas_answered);
    }
}

/* ---- reading: any thread --------------------------------------------------------------------- */

/* Without a replica here, the leader is known from announcements. These end with the leader of slot 0, so a node
 * that is down leads nothing. Under view_lock. */
static node_id leader_of(const struct node *node, const struct node_slot *view, uint64_t now_ms)
{
    const struct peer *peer = view->holds ? NULL : node_find_peer(node, view->leader);
    return view->holds || (peer != NULL && peer_is_up(node, peer, now_ms)) ? view->leader : 0;
}

/* Only the leader knows how far each replica is. On other nodes, a slot is degraded if a voter is
 * down. Under view_lock. */
static bool slot_is_degraded(const struct node_slot *view, const struct node *node, uint64_t now_ms)
{
    if (leader_of(node, view, now_ms) == 0 || view->amnesia || view->installing ||
        view->quarantined || view->voters_count < view->wanted_count) {
        return true;
    }
    for (uint32_t i = 0; i < view->voters_count; i++) {
        const struct peer *peer = node_find_peer(node, view->voters[i]);
        bool is_coming = !view->holds && view->voters[i] == node->options.id;
        if (peer == NULL || is_coming || !peer_is_up(node, peer, now_ms)) {
            return true;
        }
    }
    for (uint32_t i = 0; i < view->replicas_count; i++) {
        if (view->role == RAFT_LEADER &&
            (view->replicas[i].state == NODE_DOWN || view->replicas[i].unheard ||
             view->replicas[i].lag > TUNED(node, replica_lag_threshold))) {
            return true;
        }
    }
    return false;
}

bool node_get_slot(struct node *node, uint32_t slot, struct node_slot *ret)
{
    if (slot >= node->groups_count) {
        return false;
    }
    mutex_lock(&node->view_lock);
    *ret = node->driver->views->slots[slot];
    ret->degraded = slot_is_degraded(ret, node, node_now_us(node) / 1000);
    ret->leader = leader_of(node, ret, node_now_us(node) / 1000);
    mutex_unlock(&node->view_lock);
    struct msg_slot_state state;
    ret->has_counts = msg_get_slot_state(node->msg, slot, &state, NULL) == OK;
    if (ret->has_counts) {
        ret->delete_log_floor = state.floor;
        ret->delete_log_count = state.delete_log_count;
        ret->channels = state.channels_count;
        ret->digest = state.digest;
        ret->digest_index = state.applied_index;
    }
    return true;
}

enum err node_count_deletes(struct node *node, uint32_t slot, raft_index applied, uint64_t max,
                            uint64_t *ret_count, uint64_t *ret_oldest_ms, struct why *why)
{
    struct msg_deletes_sum sum = {0};
    enum err err = msg_sum_deletes(node->msg, slot, applied, UINT64_MAX, max, &sum, why);
    *ret_count = sum.count;
    *ret_oldest_ms = sum.oldest_ms;
    return err;
}

uint32_t node_slot_count(const struct node *node)
{
    return node->groups_count;
}

node_id node_self(const struct node *node)
{
    return node->options.id;
}

const struct certificate_key *node_key(const struct node *node)
{
    return node->world.key;
}

static void cluster_peers(struct node *node, uint64_t now_ms, struct node_cluster *ret)
{
    for (uint32_t i = 0; i < node->peers_count; i++) {
        const struct peer *peer = &node->peers[i];
        struct node_peer *out = &ret->peers[ret->peers_count++];
        out->id = peer->member.id;
        (void)snprintf(out->address, sizeof(out->address), "%s", peer->member.address);
        (void)snprintf(out->http_address, sizeof(out->http_address), "%s",
                       peer->member.http_address);
        out->self = peer->member.id == node->options.id;
        (void)snprintf(out->version, sizeof(out->version), "%s",
                       out->self ? LETHE_VERSION : peer->version);
        (void)snprintf(out->zone, sizeof(out->zone), "%s", peer->zone);
        (void)snprintf(out->refusal, sizeof(out->refusal), "%s", peer->refusal);
        out->learner = peer->learner;
        out->leaving = peer->state == MEMBERS_LEAVING;
        out->incarnation = out->self ? ret->incarnation : peer->incarnation;
        out->feature_level = out->self ? node->options.feature_level : peer->feature_level;
        out->up = peer_is_up(node, peer, now_ms);
        out->draining = (out->self && ret->draining) || peer->state == MEMBERS_DRAINING ||
                        peer->state == MEMBERS_LEAVING;
        out->last_contact_ms =
            out->self ? 0 : (peer->contact_ms == 0 ? NODE_UNKNOWN : now_ms - peer->contact_ms);
        out->slots = peer->slots;
    }
}

void node_get_cluster(struct node *node, struct node_cluster *ret)
{
    *ret = (struct node_cluster){.self = node->options.id, .slots_total = node->groups_count};
    const struct store_identity *identity = store_identity(node->store);
    (void)snprintf(ret->cluster_id, sizeof(ret->cluster_id), "%s", identity->cluster_id);
    ret->incarnation = identity->incarnation;
    ret->boot = identity->boot;
    ret->draining = atomic_load(&node->draining);
    ret->shut_out = node_shut_out(node);
    uint64_t now_ms = node_now_us(node) / 1000;
    mutex_lock(&node->view_lock);
    ret->slots_full = (uint32_t)node->driver->views->gauges.slots_full;
    ret->revision = node->revision_shown;
    memcpy(ret->identity, node->identity_shown, sizeof(ret->identity));
    memcpy(ret->removed, node->removed, node->removed_count * sizeof(*ret->removed));
    ret->removed_count = node->removed_count;
    ret->feature_level = node->level_shown;
    memcpy(ret->notice, node->notice, sizeof(ret->notice));
    cluster_peers(node, now_ms, ret);
    peers_list_down(node, now_ms, ret->down, sizeof(ret->down));
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct node_slot *view = &node->driver->views->slots[i];
        node_id leader = leader_of(node, view, now_ms);
        ret->slots_with_leader += leader != 0;
        ret->slots_replaying += view->replaying;
        ret->slots_degraded += slot_is_degraded(view, node, now_ms);
        if (view->shut && ret->slots_shut++ == 0) {
            ret->first_shut = i;
        }
        if (view->uncopyable && ret->slots_uncopyable++ == 0) {
            ret->first_uncopyable = i;
        }
        for (uint32_t p = 0; p < ret->peers_count; p++) {
            ret->peers[p].leaders += leader == ret->peers[p].id;
        }
    }
    mutex_unlock(&node->view_lock);
    ret->serving = ret->slots_with_leader == ret->slots_total && ret->slots_replaying == 0 &&
                   !ret->draining && ret->shut_out == OK && ret->notice[0] == 0;
}

/* How many other voters could lead the slot: on its leader those that have nearly all of the log,
 * on another node those that are up. Under view_lock. */
static uint32_t others_ready(const struct node *node, const struct node_slot *view, uint64_t now_ms)
{
    uint32_t ret = 0;
    for (uint32_t i = 0; i < view->voters_count && view->role != RAFT_LEADER; i++) {
        const struct peer *peer = node_find_peer(node, view->voters[i]);
        ret +=
            view->voters[i] != node->options.id && peer != NULL && peer_is_up(node, peer, now_ms);
    }
    for (uint32_t i = 0; i < view->replicas_count && view->role == RAFT_LEADER; i++) {
        const struct node_replica *replica = &view->replicas[i];
        ret += !replica->learner && replica->node != node->options.id &&
               replica->state == NODE_REPLICATE &&
               replica->lag <= TUNED(node, replica_lag_threshold);
    }
    return ret;
}

bool node_is_safe_to_stop(struct node *node)
{
    uint64_t now_ms = node_now_us(node) / 1000;
    bool is_safe = true;
    mutex_lock(&node->view_lock);
    for (uint32_t i = 0; i < node->groups_count && is_safe; i++) {
        const struct node_slot *view = &node->driver->views->slots[i];
        bool votes_here = false;
        for (uint32_t v = 0; v < view->voters_count; v++) {
            votes_here |= view->voters[v] == node->options.id;
        }
        is_safe = view->leader != 0 &&
                  (!votes_here || others_ready(node, view, now_ms) > view->voters_count / 2u);
    }
    mutex_unlock(&node->view_lock);
    return is_safe;
}

static void histogram_copy(struct stat_histogram *from, struct node_histogram *ret)
{
    ret->count = atomic_load_explicit(&from->count, memory_order_relaxed);
    ret->sum_us = atomic_load_explicit(&from->sum_us, memory_order_relaxed);
    for (int i = 0; i < NODE_HISTOGRAM_BUCKETS; i++) {
        ret->buckets[i] = atomic_load_explicit(&from->buckets[i], memory_order_relaxed);
    }
}

static uint64_t shown(const atomic_uint_fast64_t *figure)
{
    return atomic_load_explicit((atomic_uint_fast64_t *)(uintptr_t)figure, memory_order_relaxed);
}

static void metrics_store(struct node *node, struct node_metrics *ret)
{
    struct store_stats store;
    store_stats(node->store, &store);
    ret->memtable_bytes = store.memtable_bytes;
    ret->block_cache_bytes = store.block_cache_bytes;
    ret->table_readers_bytes = store.table_readers_bytes;
    ret->live_sst_bytes = store.live_sst_bytes;
    ret->wal_bytes = store.wal_bytes;
    ret->raft_log_bytes = store.raft_log_bytes;
    ret->pending_compaction_bytes = store.pending_compaction_bytes;
    ret->background_errors = store.background_errors;
    ret->disk_free_bytes = store.disk_free_bytes;
    ret->disk_total_bytes = store.disk_total_bytes;
    ret->disk_soft_free_bytes = TUNED(node, disk_soft_free_bytes);
    ret->erase_deadline_s = TUNED(node, erase_deadline_ms) / 1000;
    ret->store_snapshots = store.snapshots;
    ret->range_tombstones = store.range_tombstones_in_memtables;
    ret->live_versions = store.live_versions;
    ret->oldest_snapshot_s = store.oldest_snapshot_s;
    ret->immutable_memtables = store.immutable_memtables;
    ret->level0_files = store.level0_files;
    ret->running_compactions = store.running_compactions;
    ret->running_flushes = store.running_flushes;
    ret->writes_stopped = store.writes_stopped;
    ret->delayed_writes_bytes_per_s = store.delayed_writes_bytes_per_s;
}

static void metrics_queues(struct node *node, struct node_metrics *ret)
{
    calls_get_queue(node, ret);
    struct node_link_figures links;
    node->world.link_figures(node->world.arg, &links);
    ret->peer_bytes_sent_total = links.sent_bytes;
    ret->peer_bytes_received_total = links.received_bytes;
    ret->peer_garbage_total = links.garbage;
    ret->peer_refused_total = links.refused;
    ret->peer_certificate_refused_total = links.certificates_refused;
    ret->peer_certificate_expiry_s = links.certificate_expiry_s;
    ret->peer_queued_bytes = links.queued_bytes;
}

void node_get_metrics(struct node *node, struct node_metrics *ret)
{
    mutex_lock(&node->view_lock);
    *ret = node->driver->views->gauges;
    mutex_unlock(&node->view_lock);
#define X(name) ret->name = shown(&node->stats.name);
    NODE_COUNTERS(X)
#undef X
    for (int mode = 0; mode < NODE_CATCHUP_MODES; mode++) {
        for (int reason = 0; reason < NODE_CATCHUP_REASONS; reason++) {
            ret->catchups[mode][reason] = shown(&node->stats.catchups[mode][reason]);
        }
    }
    histogram_copy(&node->stats.fsync, &ret->fsync);
    histogram_copy(&node->stats.apply, &ret->apply);
    histogram_copy(&node->stats.commit, &ret->commit);
    histogram_copy(&node->stats.append, &ret->append);
    histogram_copy(&node->stats.loop_turn, &ret->loop_turn);
    metrics_queues(node, ret);
    metrics_store(node, ret);
    backups_get_metrics(node, ret);
}
