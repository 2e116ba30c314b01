/* SPDX-License-Identifier: Apache-2.0 */
/* Decides which nodes may take part in the cluster. This node refuses all requests if it was removed, or if its data
 * directory is not the one that the cluster knows. The error that it then returns is its *rejection* (node_rejection),
 * and a *tombstone* stores a lasting one. It also refuses the connections and the packets of any other node that was
 * removed or has the wrong directory.
 *
 * A directory is *new* if the cluster knows the node with another one, as after the loss of a disk. It is *old* if it
 * is an older copy of the right one. */
#include <stdio.h>
#include <string.h>

#include "node/disk/disk.h"
#include "node/members/state.h"
#include "sys/log.h"
#include "wire/config.h"

/* ---- this node ------------------------------------------------------------------------------- */

/* STORE_SLOT_TOMBSTONE records why this node must refuse all requests. The first value means that the data
 * directory is an old copy. Any other value is read as the second: the node was removed. */
#define TOMBSTONE_OLD_DIRECTORY "outdated"
#define TOMBSTONE_REMOVED "removed"

/* Returns the error with which this node must refuse all requests, or OK. The lasting reasons come first. */
static enum err find_rejection(const struct node *node)
{
    const struct membership *membership = node->membership;
    if (membership->is_removed)
        return ERR_REMOVED;
    if (membership->has_old_directory)
        return ERR_OLD_DIRECTORY;

    if (membership->restored.is_stopped)
        return ERR_REPLACED;

    /* A peer knows this node with another data directory. */
    for (uint32_t i = 0; i < node->peers_count; i++)
        if (membership->notes[i].refuses_our_directory)
            return ERR_NEW_DIRECTORY;

    return grow_rejection(node);
}

void rejection_update(struct node *node)
{
    enum err rejection = find_rejection(node);
    if (node_rejection(node) == ERR_REMOVED)
        assert(rejection == ERR_REMOVED); /* a removal is final */
    atomic_store(&node->rejection, rejection);
}

/* Makes this node refuse all requests because it was removed, and logs that. Stores no tombstone. */
static void set_removed(struct node *node, const char *detail)
{
    node->membership->is_removed = true;
    rejection_update(node);
    log_error("node",
              "this node was removed from the cluster and refuses all requests; to use the machine "
              "again, move the data directory aside, start the node, and add it unless a member has its name",
              "detail=%s", LOG_QUOTED(detail));
}

/* Makes this node refuse all requests because its data directory is an old copy, and logs that. Stores no tombstone. */
static void set_old_directory(struct node *node, const char *detail)
{
    node->membership->has_old_directory = true;
    rejection_update(node);
    log_error("node",
              "the data directory is an older copy of this node's data, and the node refuses all "
              "requests; "
              "start it with the newest copy, or move this one aside so that the node is replaced",
              "detail=%s", LOG_QUOTED(detail));
}

/* Stores why this node must refuse all requests, so that it still knows after a restart without asking a peer. */
static void store_tombstone(struct node *node, const char *text)
{
    assert(text[0] != 0); /* an empty value would remove the tombstone */
    assert(node_rejection(node) != OK);
    store_put_slot_value(disk_write_batch(node), /* slot */ 0, STORE_SLOT_TOMBSTONE, bytes_of_string(text));
    disk_want_sync(node);
}

void rejection_set_removed(struct node *node, const char *detail)
{
    /* A blank node takes any cluster with its name for its own, and may have restored slots. */
    node->membership->is_removal_confirmed = !members_is_blank(node);
    if (!node->membership->is_removed) {
        set_removed(node, detail);
        store_tombstone(node, TOMBSTONE_REMOVED);
    }
}

/* Called when a peer refuses this node, because it knows the node's name with another data directory. If this node
 * is blank, it is a member that has lost its disk, and it rejects all requests until the cluster has replaced it. */
static void handle_our_directory_refused(struct node *node, struct peer *peer)
{
    struct peer_notes *notes = notes_of(node, peer);

    /* Keep the peer's explanation, which the operator sees while this node rejects requests. */
    (void)snprintf(node->membership->directory_refusal_text, NODE_NOTICE_MAX_BYTES, "%s", peer->refusal);

    /* Nothing changes if this peer has refused before. Only a blank node can be one that has lost its disk. */
    if (notes->refuses_our_directory || !members_is_blank(node))
        return;

    /* Warn only at the first rejection. ERR_STARTING does not count: it only marks the wait after startup. */
    notes->refuses_our_directory = true;
    bool was_rejecting = node_rejection(node) != OK && node_rejection(node) != ERR_STARTING;
    rejection_update(node);
    if (!was_rejecting) {
        log_warn("node",
                 "the cluster knows this node with another data directory: the node refuses all requests until it is "
                 "replaced",
                 "peer=%s detail=%s", peer->member.name, LOG_QUOTED(peer->refusal));
    }
}

void rejection_set_old_directory(struct node *node, const char *detail)
{
    if (!node->membership->has_old_directory && !node->membership->is_removed) {
        set_old_directory(node, detail);
        store_tombstone(node, TOMBSTONE_OLD_DIRECTORY);
    }
}

void members_peer_refused(struct node *node, struct peer *peer, bool is_by_peer, enum err err, const char *text)
{
    /* Whichever side has refused, the peer may have lost its disk. replace.c finds that out with a probe. */
    notes_of(node, peer)->needs_probe = true;

    /* `err` says what is wrong with the node that was refused. */
    if (!is_by_peer)
        return;
    if (err == ERR_REMOVED)
        rejection_set_removed(node, text);
    else if (err == ERR_NEW_DIRECTORY)
        handle_our_directory_refused(node, peer);
    else if (err == ERR_OLD_DIRECTORY)
        rejection_set_old_directory(node, text);
}

void members_peer_up(struct node *node, struct peer *peer, const struct node_peer_hello *hello)
{
    assert(members_is_live(members_find(&node->membership->table, peer->member.id)));

    /* The handshake has succeeded, so the earlier refusals, by either side, no longer count. */
    struct peer_notes *notes = notes_of(node, peer);
    notes->is_blank = hello->is_blank;
    notes->part = hello->part;
    notes->needs_probe = false;

    /* If the peer had refused this node's data directory, this node has been rejecting requests. That reason is
     * gone. */
    if (notes->refuses_our_directory) {
        notes->refuses_our_directory = false;
        rejection_update(node);
    }
    announce_peer_up(node, peer);
}

void members_set_notice(struct node *node, const char *text)
{
    if (strcmp(node->notice, text) != 0) {
        mutex_lock(&node->view_lock);
        (void)snprintf(node->notice, sizeof(node->notice), "%s", text);
        mutex_unlock(&node->view_lock);
    }
}

enum err rejection_boot(struct node *node)
{
    struct store_value tombstone_memory;
    store_value_init(&tombstone_memory);

    struct bytes tombstone;
    enum err err = store_get_slot_value(node->store, /* snapshot */ NULL, /* slot */ 0, STORE_SLOT_TOMBSTONE,
                                        &tombstone_memory, &tombstone);

    if (err == OK && bytes_is_equal(tombstone, bytes_of_string(TOMBSTONE_OLD_DIRECTORY)))
        set_old_directory(node, "known from an earlier start");
    else if (err == OK && tombstone.len > 0)
        set_removed(node, "known from an earlier start");

    store_value_done(&tombstone_memory);
    return err == ERR_NOT_FOUND ? OK : err;
}

/* ---- other nodes ----------------------------------------------------------------------------- */

enum err node_admits(const struct node *node, node_id peer, uint64_t incarnation, uint32_t feature_level,
                     bool has_identity, struct why *why)
{
    const struct members *table = &node->membership->table;
    const struct members_row *row = members_find(table, peer);

    /* A node that has the identity of this cluster may have been added in a newer table than this node's. */
    if (row == NULL && has_identity)
        return OK;
    if (row == NULL)
        return why_set(why, ERR_WRONG_IDENTITY, "node %u is not a member: add it first", (unsigned)peer);

    /* A removed node may still have messages that were deleted since, and the cluster has erased them without
     * waiting for that node. */
    if (row->state == MEMBERS_REMOVED) {
        return why_set(why, ERR_REMOVED,
                       "node %u was removed from the cluster permanently: move its data directory aside, and start it",
                       (unsigned)peer);
    }

    /* Another data directory lacks the votes and the entries that the member has acknowledged. */
    if (row->incarnation != 0 && row->incarnation != incarnation)
        return why_set(why, ERR_NEW_DIRECTORY, "the cluster knows node %u with another data directory", (unsigned)peer);

    /* An older build could not apply all commands. */
    if (feature_level < table->feature_level) {
        return why_set(why, ERR_WRONG_FORMAT,
                       "node %u supports feature level %u, and the cluster uses level %u: start it "
                       "with a newer build",
                       (unsigned)peer, feature_level, table->feature_level);
    }
    return OK;
}

/* Whether node `id` is a voter of slot 0. While the voters change, both the old and the new ones count. */
static bool votes_in_slot_0(const struct node *node, node_id id)
{
    struct raft_status status;
    raft_status(node->groups[0].raft, &status);
    return wire_ids_have(status.config.voters, status.config.voters_count, id) ||
           wire_ids_have(status.config.voters_old, status.config.voters_old_count, id);
}

/* Whether this node accepts Raft packets from a peer that node_admits has let in. It normally does.
 *
 * The exception is a node that has just been added, and whose incarnation the table has not recorded yet. Any data
 * directory can still connect under its id. Two members could thus each talk to a different one, and that id could
 * vote twice. So its packets are dropped, unless they may be needed to commit the table with its incarnation. */
static bool accepts_packets_from(const struct node *node, node_id peer)
{
    const struct members *table = &node->membership->table;
    const struct members_row *row = members_find(table, peer);
    bool has_table_ever_changed = table->revision != 0;
    bool is_unrecorded = has_table_ever_changed && row != NULL && row->incarnation == 0;
    if (!is_unrecorded)
        return true;

    /* The leader of slot 0 is the node that records the incarnation. */
    if (node->groups[0].role == RAFT_LEADER)
        return true;

    /* The voters of slot 0 are needed to elect that leader. */
    return votes_in_slot_0(node, peer);
}

bool members_accept(const struct group *group, const struct raft_packet *packet)
{
    const struct node *node = group->node;
    bool is_in_cluster = !members_is_blank(node);
    if (!is_in_cluster || node_rejection(node) != OK)
        return false;
    return accepts_packets_from(node, packet->from) && removal_accepts_packets(group);
}

bool members_may_tick(const struct group *group)
{
    /* A removed node hears no follower. Its timers must make it step down, so that it can remove the replica. */
    if (group->node->membership->is_removal_confirmed)
        return group->role == RAFT_LEADER;

    /* During the wait after startup (ERR_STARTING) the node refuses requests, but its Raft timers run. */
    enum err err = node_rejection(group->node);
    return (err == OK || err == ERR_STARTING) && removal_may_tick(group);
}
