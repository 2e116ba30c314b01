/* SPDX-License-Identifier: Apache-2.0 */
/* Tracks the nodes of the cluster (the list includes this node): when each was last heard from, and what it reported
 * about itself. members/ fills the list from the member table. */
#include <stdio.h>

#include "node/limits.h"
#include "node/state/node_state.h"

struct peer *node_find_peer(const struct node *node, node_id id)
{
    for (uint32_t i = 0; i < node->peers_count; i++)
        if (node->peers[i].member.id == id)
            return (struct peer *)&node->peers[i];
    return NULL;
}

bool peer_is_up(const struct node *node, const struct peer *peer, uint64_t now_ms)
{
    if (peer->member.id == node->options.id)
        return true;
    if (peer->is_link_broken || peer->contact_ms == 0)
        return false;
    return now_ms - peer->contact_ms < NODE_PEER_SILENT_MS;
}

bool node_peer_is_up(const struct node *node, node_id id)
{
    const struct peer *peer = node_find_peer(node, id);
    return id == node->options.id || (peer != NULL && peer_is_up(node, peer, node->now_ms));
}

void peers_list_down(const struct node *node, uint64_t now_ms, char *ret_text, size_t size)
{
    size_t len = 0;
    (void)snprintf(ret_text, size, "none"); /* the first id overwrites this */
    for (uint32_t i = 0; i < node->peers_count && len < size; i++) {
        const struct peer *peer = &node->peers[i];
        if (!peer_is_up(node, peer, now_ms))
            len += (size_t)snprintf(ret_text + len, size - len, "%s%" PRIu64 "%s", len == 0 ? "" : ", ",
                                    peer->member.id, peer->has_new_directory ? " (has lost its data)" : "");
    }
}

uint32_t peers_count_wanted_copies(const struct node *node)
{
    /* Include the configured nodes that the cluster has not added yet, but not the nodes that are leaving. */
    uint32_t holders = node->published_unadded_count;
    for (uint32_t i = 0; i < node->peers_count; i++)
        holders += node->peers[i].state != MEMBERS_LEAVING;
    return MIN(holders, node->published_replica_count);
}

/* Records that data arrived from the peer at at_ms, which must not be before its last contact. */
static void record_contact(struct node *node, struct peer *peer, uint64_t at_ms)
{
    mutex_lock(&node->view_lock);
    bool was_down = peer->up_ms == 0 || at_ms - peer->contact_ms >= NODE_PEER_SILENT_MS;
    if (was_down)
        peer->up_ms = at_ms; /* the peer's uninterrupted uptime counts from here */
    peer->is_link_broken = false;
    peer->contact_ms = at_ms;
    mutex_unlock(&node->view_lock);
}

void peers_heard(struct node *node, node_id id)
{
    struct peer *peer = node_find_peer(node, id);
    if (peer == NULL)
        return;

    /* now_ms is the same for all packets of one turn, so only the first needs to take the lock. */
    if (peer->is_link_broken || peer->contact_ms != node->now_ms)
        record_contact(node, peer, node->now_ms);
}

void peers_lost(struct node *node, node_id id)
{
    struct peer *peer = node_find_peer(node, id);
    if (peer != NULL) {
        mutex_lock(&node->view_lock);
        peer->is_link_broken = true;
        peer->up_ms = 0;
        mutex_unlock(&node->view_lock);
    }
}

void peers_turn(struct node *node)
{
    for (uint32_t i = 0; i < node->peers_count; i++) {
        struct peer *peer = &node->peers[i];

        /* Data can be newer than node->now_ms, the loop's cached time. now_ms - contact_ms must not wrap around. */
        uint64_t heard_ms = node->world.heard_ms(node->world.arg, peer->member.id);
        heard_ms = MIN(heard_ms, node->now_ms);

        /* A peer whose link is broken stays down until peers_heard is called. */
        if (!peer->is_link_broken && heard_ms > peer->contact_ms)
            record_contact(node, peer, heard_ms);
    }
}

void peers_greeted(struct node *node, struct peer *peer, const struct node_peer_hello *hello)
{
    mutex_lock(&node->view_lock);
    if (hello->http_address[0] != 0)
        (void)snprintf(peer->member.http_address, NODE_ADDRESS_MAX_BYTES, "%s", hello->http_address);
    peer->incarnation = hello->incarnation;
    peer->feature_level = hello->feature_level;
    (void)snprintf(peer->version, sizeof(peer->version), "%s", hello->version);
    (void)snprintf(peer->reported_zone, sizeof(peer->reported_zone), "%s", hello->zone);
    peer->refusal[0] = 0;
    peer->has_new_directory = false;
    mutex_unlock(&node->view_lock);
}

void peers_refused(struct node *node, struct peer *peer, bool has_new_directory, const char *text)
{
    mutex_lock(&node->view_lock);
    peer->has_new_directory |= has_new_directory;
    (void)snprintf(peer->refusal, sizeof(peer->refusal), "%s", text);
    peer->refused_ms = node->now_ms;
    mutex_unlock(&node->view_lock);
}

static bool is_other_and_up(const struct node *node, node_id id)
{
    return id != 0 && id != node->options.id && node_peer_is_up(node, id);
}

node_id group_node_to_ask(const struct group *group)
{
    const struct node *node = group->node;

    /* A node with a replica learns the leader from Raft. */
    node_id other_leader = group->leader == node->options.id ? 0 : group->leader;
    if (atomic_load(&group->holds))
        return other_leader;

    /* A node without a replica prefers the announced leader. If it is just giving up its replica, Raft may already know
     * the next one. Any voter can pass a call on. The replica set may have nodes that still wait for their copy. */
    const struct members_replica_set *voters =
        group->reported_voters.count > 0 ? &group->reported_voters : &group->replica_set;
    node_id candidates[2 + ARRAY_LEN(voters->ids)] = {group->reported_leader, group->leader};
    for (uint8_t i = 0; i < voters->count; i++)
        candidates[2 + i] = voters->ids[i];

    /* An announcement is up to two seconds old. A node that has begun to stop since then may end before it answers. */
    node_id unwilling = 0;
    for (size_t i = 0; i < ARRAY_LEN(candidates); i++) {
        if (!is_other_and_up(node, candidates[i]))
            continue;
        if (!node_find_peer(node, candidates[i])->is_unwilling)
            return candidates[i];
        if (unwilling == 0)
            unwilling = candidates[i];
    }
    return unwilling != 0 ? unwilling : other_leader;
}

bool node_level_is_reached(const struct node *node, uint32_t level)
{
    return node->published_level >= level;
}
