/* SPDX-License-Identifier: Apache-2.0 */
/* Automatically replaces a node that has lost its disk (../README.md, "How a node replaces itself"). The leader of slot
 * 0 does what 'lethectl node replace' does: it adds a member with the same name and a new id, the *successor*, which
 * takes over the old member's slots.
 *
 * If the node comes back with its old data before the old member is removed, and the new member is down, the
 * replacement is reversed. That is always safe, because the old member has lost no data. */
#include <stdio.h>
#include <string.h>

#include "node/health/alarm.h"
#include "node/members/state.h"
#include "sys/log.h"

enum {
    LOG_EVERY_MS = 30000,
    /* Each replacement permanently uses up an id in the member table. So a name is replaced automatically at most
     * PER_HOUR_MAX times an hour, and only while the table is less than half full. */
    HOUR_MS = 3600000,
    PER_HOUR_MAX = 5,
    ROWS_MAX = MEMBERS_ROWS_MAX / 2
};

/* If the operation replaces a member by one with the same name, returns that name. Otherwise returns NULL. */
static const char *replaced_name(const struct members *table, const struct members_operation *operation)
{
    const struct members_row *old = members_find(table, operation->replaced);
    const struct members_row *new = members_find(table, operation->node);
    if (old == NULL || new == NULL)
        return NULL;
    return strcmp(old->name, new->name) == 0 ? old->name : NULL;
}

/* If the running operation replaces a member by one with the same name, returns that name. Otherwise returns NULL. */
static const char *name_being_replaced(const struct members *table)
{
    return table->operation.state == MEMBERS_OPERATION_RUNNING ? replaced_name(table, &table->operation) : NULL;
}

/* Whether the operation replaces the node with this name, and has started within the last hour. */
static bool is_recent_replacement(const struct node *node, const struct members_operation *operation, const char *name)
{
    const char *replaced = replaced_name(&node->membership->table, operation);
    if (replaced == NULL || strcmp(replaced, name) != 0)
        return false;
    return operation->started_ms + HOUR_MS > node_time_ms(node);
}

/* Counts the replacements of this name that have started within the last hour. */
static uint32_t count_recent_replacements(const struct node *node, const char *name)
{
    const struct members *table = &node->membership->table;
    uint32_t ret = 0;
    for (uint32_t i = 0; i < table->earlier_count; i++)
        ret += is_recent_replacement(node, &table->earlier[i], name);
    ret += is_recent_replacement(node, &table->operation, name);
    return ret;
}

/* Whether the last operation may have begun while slots were still moving for the operation before it. If that earlier
 * one is done, the answer is no. Otherwise the slots must tell, because a cancelled operation has the same state while
 * its slots move back and after they have arrived. */
static bool may_have_interrupted_earlier(const struct node *node)
{
    const struct members *table = &node->membership->table;
    if (table->earlier_count == 0 || table->earlier[table->earlier_count - 1].state == MEMBERS_OPERATION_DONE)
        return false;

    /* Each change of the table raises its revision by one. Say the last operation began with revision 7. If nothing was
     * moving then, all slots had settled under revision 6. So a slot that was last seen settled under revision 5 or
     * lower may still have been moving for the earlier operation. */
    for (slot_id slot = 0; slot < node->groups_count; slot++)
        if (node->membership->slots[slot].settled_revision + 1 < table->operation.revision)
            return true;
    return false;
}

/* Returns the name of the node whose replacement must finish before `name` is replaced, or NULL. Normally nodes are
 * replaced one at a time.
 *
 * The exception avoids a deadlock. Say slots were still moving to node B when the replacement of node A began, and then
 * B loses its disk. A's replacement ends only when all slots are settled, and those on their way to B cannot settle
 * until B is replaced. So B must not wait for A. */
static const char *find_blocking_replacement(const struct node *node, const char *name)
{
    const char *other = name_being_replaced(&node->membership->table);
    if (other == NULL || strcmp(other, name) == 0)
        return NULL;
    return may_have_interrupted_earlier(node) ? NULL : other;
}

/* Checks that every slot has a leader that is up. A replacement changes the Raft configurations of slots, which takes
 * a majority of their current voters. The member table cannot tell whether these majorities exist, because it only
 * says where slots should be. A leader shows that its slot has one. */
static enum err check_leaders(const struct node *node, struct why *why)
{
    for (slot_id slot = 0; slot < node->groups_count; slot++) {
        /* The leaders of all slots report to the leader of slot 0, and announce_find_leader uses these reports. Other
         * nodes get none. For slots that they do not hold, they fall back on the leader that was last announced. */
        node_id leader = announce_find_leader(node, slot);
        if (leader == 0 && node->groups[0].role != RAFT_LEADER && !atomic_load(&node->groups[slot].holds))
            leader = node->groups[slot].reported_leader;
        if (!node_peer_is_up(node, leader)) {
            return why_set(why, ERR_CONFLICT,
                           "slot %u has no leader. If it has no majority without it, start the other nodes, or see "
                           "'lethed restore'",
                           slot);
        }
    }
    return OK;
}

/* Builds in *next the table in which a new member `id` replaces the member `row`, or returns an error that says why
 * the replacement must wait. With id 0, an unused id is chosen. The caller frees *next. */
static enum err plan_replacement(const struct node *node, const struct members_row *row, node_id id,
                                 struct members *next, struct why *why)
{
    const struct members *table = &node->membership->table;
    if (row->state == MEMBERS_LEAVING)
        return why_set(why, ERR_CONFLICT, "it is being removed: add it again afterwards");
    if (!node->options.auto_replace) {
        return why_set(why, ERR_CONFLICT, "'cluster.auto_replace' is off: run 'lethectl node replace %u %s@%.60s'",
                       (unsigned)row->id, row->name, node_address_of(node, row));
    }

    if (count_recent_replacements(node, row->name) >= PER_HOUR_MAX)
        return why_set(why, ERR_CONFLICT, "that happened too often: check its volume, and run 'lethectl node replace'");
    if (table->rows_count >= ROWS_MAX)
        return why_set(why, ERR_CONFLICT, "the member table is half full: run 'lethectl node replace'");

    /* Slots can move to the new member only if they have leaders. The replacement of another node may also have to
     * finish first. */
    enum err err = check_leaders(node, why);
    if (err != OK)
        return err;
    const char *blocking_name = find_blocking_replacement(node, row->name);
    if (blocking_name != NULL)
        return why_set(why, ERR_CONFLICT, "node %s is being replaced first", blocking_name);

    /* The new member inherits the name and the address. If the table has no address, use the configured one. */
    struct node_member_change change = {.what = NODE_MEMBER_ADD, .id = id, .replaces = row->id};
    memcpy(change.name, row->name, sizeof(change.name));
    (void)snprintf(change.address, sizeof(change.address), "%s",
                   row->address[0] != 0 ? row->address : node_address_of(node, row));
    return change_make_table(node, &change, /* zone: that of the old member */ "", next, why);
}

/* Tells the operator what to do with a restored node that has the name of the member `row`. It can never join this
 * cluster. An empty node can, but only if every slot has a majority without the member. */
static void explain_restored(const struct node *node, const struct members_row *row, struct why *why)
{
    for (slot_id slot = 0; slot < node->groups_count; slot++) {
        struct members_replica_set voters = members_voters(&node->groups[slot]);
        if (!change_has_majority_up(node, &voters)) {
            (void)why_set(why, ERR_NEW_DIRECTORY,
                          "node %.24s is restored, but node %.24s is in a cluster, whose slot %u has no majority. "
                          "Start its nodes with the data that they had in it. If that is lost, stop all nodes, and "
                          "restore the whole cluster",
                          row->name, node->options.name, slot);
            return;
        }
    }
    (void)why_set(why, ERR_NEW_DIRECTORY, "node %.24s is restored, but " RESTORED_BESIDE_CLUSTER, row->name,
                  node->options.name);
}

void node_explain_blank(const struct node *node, node_id member, bool is_restored, struct why *why)
{
    const struct members_row *row = members_find(&node->membership->table, member);
    struct members next = {0};
    struct why obstacle = {0};
    if (row == NULL) {
        (void)why_set(why, ERR_NEW_DIRECTORY, "node %u has no data, and is not in the member table", (unsigned)member);
        return;
    }

    /* The replacement is planned only to learn whether something prevents it. */
    if (is_restored)
        explain_restored(node, row, why);
    else if (plan_replacement(node, row, /* id: any */ 0, &next, &obstacle) == OK)
        (void)why_set(why, ERR_NEW_DIRECTORY, "node %s has lost its data, and is about to be replaced", row->name);
    else
        (void)why_set(why, ERR_NEW_DIRECTORY, "node %s has lost its data; %s", row->name, obstacle.text);
    members_done(&next);
}

/* Proposes the table in which the blank node `found` replaces the member `row`, or logs why that must wait. */
static void propose_replacement(struct node *node, const struct members_row *row, const struct node_found *found)
{
    const struct members *table = &node->membership->table;
    struct members next = {0};
    struct why why = {0};

    /* The blank node keeps the id that it has given itself, unless a member has ever had that id. */
    node_id id = change_choose_id(table, found->node);
    if (plan_replacement(node, row, id, &next, &why) != OK) {
        log_every(LOG_EVERY_MS, LOG_LEVEL_WARN, "node", "a node has lost its data, and cannot be replaced yet",
                  "name=%s detail=%s", row->name, LOG_QUOTED(why.text));
        members_done(&next);
        return;
    }

    assert(node->options.auto_replace);
    assert(members_find(table, id) == NULL); /* it has never voted under this id */
    assert(members_find(&next, row->id)->state == MEMBERS_LEAVING);

    /* Record the data directory now, so that a second loss of the disk is noticed even before the successor has
     * joined. */
    struct members_row *successor = members_find(&next, id);
    successor->incarnation = found->incarnation;
    successor->feature_level = found->feature_level;

    if (change_propose(node, &next) == OK) {
        log_warn("node", "a node has lost its data, replacing it", "name=%s node=%u replaces=%u", row->name,
                 (unsigned)id, (unsigned)row->id);
    }
    members_done(&next);
}

bool replace_handle_probe(struct node *node, uint64_t probe_number, const struct node_found *found)
{
    struct membership *membership = node->membership;
    bool is_probe_of_suspect =
        membership->suspect_probe_number != 0 && membership->suspect_probe_number == probe_number;
    if (!is_probe_of_suspect)
        return false;
    membership->suspect_probe_number = 0;

    /* Only the leader of slot 0 can replace the member, and only if it is still a member. */
    table_refresh(node);
    const struct members_row *row = members_find(&membership->table, membership->suspect);
    if (change_must_wait(node) || !members_is_live(row))
        return true;

    /* The probe must have found a blank node with the member's name, and another data directory. */
    if (found->incarnation == row->incarnation ||
        probe_check(node, row->name, row->address, found, /* why */ NULL) != OK)
        return true;

    /* If the table has not recorded the member's incarnation yet, the comparison above proves nothing: the member
     * may be blank because it is starting for the first time. Then require other evidence of a lost disk: this node
     * must have refused the member for having another incarnation than in its previous connection. */
    if (row->incarnation == 0 && !node_find_peer(node, row->id)->has_new_directory)
        return true;

    propose_replacement(node, row, found);
    return true;
}

/* Whether `row` is being replaced, but runs again with its old data while its successor is down. */
static bool is_back(const struct node *node, const struct members_row *row)
{
    const struct members_row *successor = table_find_successor(&node->membership->table, row);
    if (successor == NULL || node_peer_is_up(node, successor->id))
        return false;
    if (!node_peer_is_up(node, row->id))
        return false;

    /* For another node, also require that data has really arrived from it: heard_ms is 0 if none ever has. */
    return row->id == node->options.id || node->world.heard_ms(node->world.arg, row->id) != 0;
}

/* Reverses the replacement of a member that is back with its old data. Reverses at most one, because only one table
 * can be proposed at a time. */
static void reverse_if_back(struct node *node)
{
    const struct members *table = &node->membership->table;
    for (uint32_t i = 0; i < table->rows_count && node->options.auto_replace; i++) {
        const struct members_row *row = &table->rows[i];
        if (!is_back(node, row))
            continue;
        struct members next = {0};
        change_undo_replacement(node, row, &next);
        if (change_propose(node, &next) == OK) {
            log_warn("node", "a node has its old data again, cancelling its replacement", "name=%s node=%u", row->name,
                     (unsigned)row->id);
        }
        members_done(&next);
        return;
    }
}

static bool is_name_up(const struct node *node, const char *name)
{
    for (uint32_t i = 0; i < node->peers_count; i++)
        if (strcmp(node->peers[i].member.name, name) == 0 && node_peer_is_up(node, node->peers[i].member.id))
            return true;
    return false;
}

void replace_each_second(struct node *node)
{
    struct membership *membership = node->membership;

    if (change_must_wait(node))
        return;

    table_refresh(node);
    reverse_if_back(node);

    /* Probe one member whose handshake has failed, because it may have lost its disk. The peers take turns, so that
     * a peer whose replacement must wait does not block the others. */
    for (uint32_t i = 0; i < node->peers_count && membership->suspect_probe_number == 0; i++) {
        const struct peer *peer = &node->peers[membership->suspect_turn % node->peers_count];
        membership->suspect_turn++;
        struct peer_notes *notes = notes_of(node, peer);

        /* Skip a peer without a failed handshake, and one that is leaving anyway. If a member with the peer's name
         * is up, the peer is back or already has a successor. */
        if (!notes->needs_probe || peer->state == MEMBERS_LEAVING || is_name_up(node, peer->member.name))
            continue;

        notes->needs_probe = false;

        uint64_t number = ++membership->probes_count;
        if (node->world.probe(node->world.arg, number, peer->member.address)) {
            membership->suspect = peer->member.id;
            membership->suspect_probe_number = number;
        }
    }
}

void replace_alarm_if_replacing(struct node *node)
{
    const struct members *table = &node->membership->table;
    const struct members_row *self = members_find(table, node->options.id);

    /* Raise the alarm only while this node is being added to the cluster. Otherwise a reversed replacement would
     * raise it too: the old member is back with its data, and also sees a leaving member with its name. */
    if (self == NULL || self->state == MEMBERS_LEAVING || !operation_is_adding(table, self->id))
        return;

    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        if (row->state == MEMBERS_LEAVING && strcmp(row->name, self->name) == 0) {
            alarm_raise(node, NODE_ALARM_NODE_REPLACED,
                        "node %s started with an empty data directory: its id was %u, and is %u now", self->name,
                        (unsigned)row->id, (unsigned)self->id);
            return;
        }
    }
}
