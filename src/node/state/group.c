/* SPDX-License-Identifier: Apache-2.0 */
/* Small operations on struct group: the lists of groups that need work, references to payloads, and packets that wait
 * for the disk. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/limits.h"
#include "node/state/node_state.h"
#include "wire/config.h"

void group_init(struct group *group, struct node *node, slot_id slot)
{
    *group = (struct group){.node = node, .slot = slot, .may_lead = RAFT_LEAD_YES, .reliance = RELIANCE_SHARED};
    list_init(&group->dirty);
    list_init(&group->stats_stale);
    list_init(&group->commit_due);
    list_init(&group->held);
}

void group_mark_dirty(struct group *group)
{
    /* group->dirty is a list link. If it is not empty, the group is already in node->dirty or in ready_run's list. */
    if (list_is_empty(&group->dirty) && raft_has_update(group->raft))
        list_append(&group->node->dirty, &group->dirty);
}

void group_detect_handover(struct group *group, node_id leader, raft_term term)
{
    bool has_leader_left = group->leader != 0 && leader != group->leader;
    if (!has_leader_left)
        return;

    /* If the leader fails, a follower times out and sets its leader to 0 while the term stays the same, because it must
     * win a pre-vote before it begins a new term. If the leader hands over, its successor begins a new term at once, so
     * leader and term change together. An election that a majority has already agreed to looks the same, and also
     * counts as orderly. */
    bool is_orderly = term > group->term;
    group->handover_ms = is_orderly ? group->node->now_ms : 0;
}

bool group_is_quarantined(const struct group *group)
{
    struct raft_status status;
    raft_status(group->raft, &status);
    return status.quarantined;
}

static bool has_amnesia(const struct raft *raft)
{
    struct raft_status status;

    /* This function runs for each packet, so it avoids the slower raft_status in the usual case. A fit core is
     * neither in amnesia nor quarantined. */
    if (raft_is_fit(raft))
        return false;

    raft_status(raft, &status);
    return status.amnesia;
}

void group_mark_stats_stale(struct group *group)
{
    atomic_store_explicit(&group->has_amnesia, has_amnesia(group->raft), memory_order_release);
    if (list_is_empty(&group->stats_stale))
        list_append(&group->node->stats_stale, &group->stats_stale);
}

bool group_has_room_for(const struct group *group, uint64_t bytes)
{
    enum { BACKLOG_BUFFERS = 3 }; /* more than one slot can have */
    const struct node *node = group->node;
    if (node->backlog_bytes <= BACKLOG_BUFFERS * node->options.buffer_bytes)
        return true;
    return raft_backlog_bytes(group->raft) + bytes <= node->options.buffer_bytes / node->groups_count;
}

void group_keep_payload(struct group *group, struct blob *blob)
{
    assert(blob != NULL);
    group->payloads =
        alloc_grow(group->payloads, group->payloads_count, &group->payloads_capacity, sizeof(struct blob *));
    group->payloads[group->payloads_count++] = blob_ref(blob);
    group->node->kept_bytes += blob->len;
}

void group_release_payloads(struct group *group)
{
    for (uint32_t i = 0; i < group->payloads_count; i++) {
        group->node->kept_bytes -= group->payloads[i]->len;
        blob_unref(group->payloads[i]);
    }
    group->payloads_count = 0;
}

void group_hold(struct group *group, const struct raft_packet *packet)
{
    assert(packet->wait_seq > group->durable_seq);
    assert(packet->entries == NULL); /* the copy below is shallow; entries are loaded when the packet is sent */

    /* Dropping the packet is safe, because Raft tolerates lost packets. */
    if (group->held_count == NODE_HELD_MAX) {
        STAT_ADD(group->node, packets_dropped_total, 1);
        return;
    }

    struct held *held = alloc(sizeof(*held));
    held->packet = *packet;
    list_append(&group->held, &held->link);
    group->held_count++;
}

void group_add_config_row(struct group *group, raft_index index)
{
    group->config_rows =
        alloc_grow(group->config_rows, group->config_rows_count, &group->config_rows_capacity, sizeof(raft_index));
    group->config_rows[group->config_rows_count++] = index;
}

void group_done(struct group *group)
{
    for (struct list *item = list_first(&group->held); item != NULL; item = list_first(&group->held)) {
        list_remove(item);
        free(CONTAINER_OF(item, struct held, link));
    }

    group_release_payloads(group);
    free(group->payloads);
    free(group->config_rows);
    tail_done(&group->tail);

    raft_free(group->raft);
    group->raft = NULL;
}

/* While the configuration changes, voters_old has the previous voters, which still vote, and learners_next has those of
 * them that will become learners. At other times both lists are empty. */
void group_update_reliance(struct group *group, const struct raft_config *config)
{
    bool is_only_voter =
        config->voters_count == 1 && config->voters_old_count == 0 && config->voters[0] == group->node->options.id;
    bool has_learners = config->learners_count > 0 || config->learners_next_count > 0;

    /* If this node is the only voter and has learners, the result depends on whether a learner has a complete copy. The
     * configuration does not show that. So a node that had the only copy keeps that status, until members/reconfigure.c
     * sees that a learner has caught up. */
    bool had_only_copy = group_has_only_copy(group);
    if (!is_only_voter)
        group->reliance = RELIANCE_SHARED;
    else if (!has_learners)
        group->reliance = RELIANCE_ALONE;
    else if (had_only_copy)
        group->reliance = RELIANCE_ONLY_COPY;
    else
        group->reliance = RELIANCE_ONLY_VOTER;
}

const struct raft_progress_status *group_find_progress(const struct raft_status *status, node_id id)
{
    for (uint32_t i = 0; i < status->peers_count; i++)
        if (status->peers[i].peer == id)
            return &status->peers[i];
    return NULL;
}

uint8_t group_list_nodes(const struct group *group, node_id ret[GROUP_NODES_MAX])
{
    struct raft_status status;
    raft_status(group->raft, &status);
    const struct raft_config *config = &status.config;
    const struct {
        const node_id *ids;
        uint8_t count;
    } parts[] = {{config->voters, config->voters_count},
                 {config->voters_old, config->voters_old_count},
                 {config->learners, config->learners_count},
                 {config->learners_next, config->learners_next_count}};

    /* During a change of the configuration, a node can be in several of these lists. */
    uint8_t count = 0;
    for (size_t p = 0; p < ARRAY_LEN(parts); p++) {
        for (uint8_t i = 0; i < parts[p].count; i++)
            if (count < GROUP_NODES_MAX && !wire_ids_have(ret, count, parts[p].ids[i]))
                ret[count++] = parts[p].ids[i];
    }
    return count;
}
