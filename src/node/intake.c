/* SPDX-License-Identifier: Apache-2.0 */
/* Entry points for the network: passes the packets and frames of other nodes, and events of their connections, to
 * the parts of the node that handle them. Also has the table that maps each kind of call to its handler. */
#include "node/disk/disk.h"
#include "node/disk/space.h"
#include "node/internal.h"
#include "node/notifications/subscriptions.h"
#include "node/state/node_state.h"
#include "node/time/cluster_time.h"
#include "node/time/last_backup.h"
#include "node/upkeep/upkeep.h"
#include "wire/frame.h"

call_handler *const node_call_table[NODE_CALL_KINDS] = {
    [NODE_CALL_COMMAND] = route_command,
    [NODE_CALL_READ] = read_start,
    [NODE_CALL_TRANSFER] = route_transfer,
    [NODE_CALL_COMPACT] = group_log_compact,
    [NODE_CALL_FULL_SYNC] = full_sync_call,
    [NODE_CALL_COLLECT] = delete_log_collect,
    [NODE_CALL_REPLICAS] = stats_replicas_call,
    [NODE_CALL_SLOT] = stats_slot_call,
    [NODE_CALL_CHECK] = check_slot,
    [NODE_CALL_MEMBER] = member_change,
    [NODE_CALL_PLACEMENT] = member_placement,
    [NODE_CALL_ANNOUNCE] = member_handle_announcement,
    [NODE_CALL_GONE] = replica_answer_has_left,
    [NODE_CALL_QUESTION] = node_request_call,
};

void node_receive(struct node *node, const struct raft_packet *packet)
{
    ASSERT_THREAD(&node->loop);
    if (packet->slot >= node->groups_count || node->is_failed || node_find_peer(node, packet->from) == NULL)
        return;

    peers_heard(node, packet->from);
    struct group *group = &node->groups[packet->slot];

    if (!members_accept(group, packet))
        return; /* as if the packet were lost */

    /* A node that is ending waits for its disk, which new entries would keep busy for ever. */
    if (packet->entries_count > 0 && node->is_ending)
        return;

    /* Received payloads stay in memory until the disk can take them; kept_bytes is their sum. Each leader limits
     * what it sends for its own slot, but many slots together could exhaust the memory. So drop packets with entries
     * while the sum is too high. The leader sends them again. */
    if (packet->entries_count > 0 && node->kept_bytes > node->options.buffer_bytes)
        return;

    /* The same holds for entries that wait to be applied. */
    uint64_t entries_bytes = 0;
    for (uint32_t i = 0; i < packet->entries_count; i++)
        entries_bytes += packet->entries[i].size_bytes;
    if (entries_bytes > 0 && !group_has_room_for(group, entries_bytes))
        return;

    /* If disk space is short, only the first entries of an APPEND are accepted, or none. */
    struct raft_packet shortened;
    const struct raft_packet *accepted = space_admit(group, packet, &shortened);
    if (accepted == NULL)
        return;

    /* The packet is only borrowed, and the core takes no references to its payloads. But the core's next update will
     * ask for them to be written to the log. So the group holds references until ready.c has processed that update. */
    for (uint32_t i = 0; i < accepted->entries_count; i++)
        if (accepted->entries[i].payload != NULL)
            group_keep_payload(group, accepted->entries[i].payload);

    /* raft_receive fails only for a packet that is out of date or not meant for this core, which can be ignored. If the
     * packet causes no update, nothing needs the payloads. */
    (void)raft_receive(group->raft, accepted);
    if (!raft_has_update(group->raft))
        group_release_payloads(group);

    group_mark_dirty(group);
    group_mark_stats_stale(group);
}

void node_receive_request(struct node *node, node_id from, const struct call_request *request)
{
    ASSERT_THREAD(&node->loop);
    node_update_clock(node);
    forward_receive(node, from, request);
}

static enum err receive_install(struct node *node, node_id from, struct bytes body, struct why *why)
{
    struct chunk chunk;
    enum err err = chunk_decode(body, &chunk, why);

    /* Returning an error would close the connection. A chunk with a wrong checksum is only dropped, because the install
     * fetches a missing chunk again. */
    if (err == ERR_CORRUPT) {
        STAT_ADD(node, refused_chunks_total, 1);
        return OK;
    }
    if (err != OK)
        return err;
    if (chunk.slot >= node->groups_count)
        return why_set(why, ERR_BAD_FORMAT, "there is no slot %u", chunk.slot);

    if (!node->is_ending) /* as for entries, in node_receive */
        catchup_receive(node, from, &chunk, /* encoded chunk */ body);
    return OK;
}

static enum err receive_clock(struct node *node, node_id from, struct bytes body, struct why *why)
{
    struct frame_clock clock;
    enum err err = frame_decode_clock(body, &clock, why);
    if (err != OK)
        return err;

    /* A degraded node gives way only to a better voter. If that one stops, this node must be willing at once. */
    const struct peer *peer = node_find_peer(node, from);
    bool was_unwilling = peer->is_unwilling;
    time_receive(node, from, &clock);
    if (peer->is_unwilling && !was_unwilling)
        disk_report(node);

    last_backup_hear(node, NODE_BACKUP_ANY, clock.last_backup_ms);
    last_backup_hear(node, NODE_BACKUP_FULL, clock.last_full_backup_ms);
    return OK;
}

static enum err receive_digests(struct node *node, node_id from, struct bytes body, struct why *why)
{
    const struct wire_digest *digests;
    uint32_t count;
    enum err err = digest_decode(body, &node->scratch, &digests, &count, why);
    if (err == OK)
        digest_receive(node, from, digests, count);
    return err;
}

enum err node_receive_frame(struct node *node, node_id from, uint8_t kind, struct bytes body, struct why *why)
{
    ASSERT_THREAD(&node->loop);
    if (node->is_failed || node_find_peer(node, from) == NULL)
        return OK;

    node->now_ms = node_now_us(node) / 1000;
    if (kind == FRAME_INSTALL)
        return receive_install(node, from, body, why);
    if (kind == FRAME_NOTIFICATION)
        return subscriptions_receive(node, from, body, why);
    if (kind == FRAME_CLOCK)
        return receive_clock(node, from, body, why);
    if (kind == FRAME_DIGESTS)
        return receive_digests(node, from, body, why);
    return why_set(why, ERR_BAD_FORMAT, "unexpected frame of kind %u", kind);
}

void node_peer_down(struct node *node, node_id id, bool is_gone)
{
    ASSERT_THREAD(&node->loop);

    /* Mark the peer as down. What was sent to it may be lost, so tell the code that forwards calls and the code that
     * sends installs. */
    peers_lost(node, id);
    forward_lost(node, id);
    sender_on_link_broken(node, id);

    /* Tell each Raft core. If the peer led the slot and its process has ended, the core also forgets the leader, so
     * that an election can begin before the timeout. */
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct group *group = &node->groups[i];
        raft_unreachable(group->raft, id);
        if (is_gone && group->leader == id)
            raft_forget_leader(group->raft);
        group_mark_dirty(group);
        group_mark_stats_stale(group);
    }
}

void node_peer_up(struct node *node, node_id id, const struct node_peer_hello *hello)
{
    ASSERT_THREAD(&node->loop);
    struct peer *peer = node_find_peer(node, id);
    if (peer == NULL)
        return;

    peers_heard(node, id);
    peers_greeted(node, peer, hello);

    members_peer_up(node, peer, hello);

    /* Tell each Raft core, so that a leader sends the peer a heartbeat at once. */
    for (uint32_t i = 0; i < node->groups_count; i++) {
        raft_reachable(node->groups[i].raft, id);
        group_mark_dirty(&node->groups[i]);
    }
}

void node_peer_refused(struct node *node, node_id id, bool is_by_peer, enum err err, const char *text)
{
    ASSERT_THREAD(&node->loop);
    struct peer *peer = node_find_peer(node, id);
    if (peer == NULL)
        return;

    peers_refused(node, peer, /* has_new_directory */ !is_by_peer && err == ERR_NEW_DIRECTORY, text);
    members_peer_refused(node, peer, is_by_peer, err, text);
}
