/* SPDX-License-Identifier: Apache-2.0 */
/* Changes the member table, for example when an operator adds or removes a node.
 *
 * The table is stored in slot 0. The leader of that slot validates the request, builds the next table from the current
 * one, and proposes it as a Raft command. A request waits until the previous table is applied. The command has no
 * effect if another command has changed the table first.
 *
 * The leader also makes changes without a request. It records the incarnation of a new node, after which no other
 * data directory is accepted under that id. It records each node's feature level, zone and HTTP address. It marks a
 * leaving node as removed once all slots are settled, and the node has purged its files or is down. And it places the
 * slots again if they lack replicas, do not span the zones, or are spread unevenly. */
#include <stdio.h>
#include <string.h>

#include "base/address.h"
#include "node/calls/calls.h"
#include "node/health/alarm.h"
#include "node/health/health.h"
#include "node/members/state.h"
#include "sys/log.h"
#include "wire/command.h"
#include "wire/limits.h"

/* ---- members and their states ---------------------------------------------------------------- */

node_id change_choose_id(const struct members *table, node_id wanted)
{
    if (wanted != 0 && members_find(table, wanted) == NULL)
        return wanted;
    node_id id = 1;
    while (members_find(table, id) != NULL)
        id++;
    return id;
}

static bool is_staying(const struct members_row *row)
{
    return row->state == MEMBERS_ACTIVE || row->state == MEMBERS_DRAINING;
}

static bool has_active_member(const struct members *table)
{
    for (uint32_t i = 0; i < table->rows_count; i++)
        if (table->rows[i].state == MEMBERS_ACTIVE)
            return true;
    return false;
}

/* If the change replaces a member by a new member with the same name, returns the old member: the new one's *namesake*.
 * Otherwise returns NULL. */
static const struct members_row *find_namesake(const struct members *table, const struct node_member_change *change)
{
    if (change->what != NODE_MEMBER_ADD)
        return NULL;
    const struct members_row *row = members_find(table, change->replaces);
    if (!members_is_live(row))
        return NULL;
    return strcmp(row->name, change->name) == 0 ? row : NULL;
}

/* Returns a live member that already has the address of the node to be added, or NULL. The member that the new node
 * replaces, and earlier members with its name, do not count: it may take over their address. */
static const struct members_row *find_address_owner(const struct members *table,
                                                    const struct node_member_change *change)
{
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        bool is_predecessor = row->id == change->replaces || strcmp(row->name, change->name) == 0;
        if (members_is_live(row) && !is_predecessor && strcmp(row->address, change->address) == 0)
            return row;
    }
    return NULL;
}

/* Checks the name, id and address of the node to be added, and that the table has room for it. */
static enum err check_new_member(const struct members *table, const struct node_member_change *change, struct why *why)
{
    if (!name_is_valid(bytes_of_string(change->name)))
        return why_set(why, ERR_BAD_PARAMETER, "'name' must have " NAME_RULE);

    /* The name must be free, unless the new node replaces the member that has it (its namesake). */
    const struct members_row *name_owner = members_find_named(table, change->name, /* incarnation: any */ 0);
    if (name_owner != NULL && name_owner != find_namesake(table, change)) {
        return why_set(why, ERR_CONFLICT,
                       "node %s is a member already: to replace its disk, add it with \"replaces\":%u", change->name,
                       (unsigned)name_owner->id);
    }

    /* An id is never reused, even after its member was removed. Raft would assume that the new node has the log and
     * the votes of the old one. */
    if (members_find(table, change->id) != NULL)
        return why_set(why, ERR_CONFLICT, "the id %u cannot be reused", (unsigned)change->id);

    if (change->replaces == change->id)
        return why_set(why, ERR_BAD_PARAMETER, "a new node cannot replace itself: 'replaces' must be a member");

    struct host_port unused;
    if (address_parse(bytes_of_string(change->address), /* allowed */ 0, &unused, /* why */ NULL) != OK) {
        return why_set(why, ERR_BAD_PARAMETER,
                       "'address' must be the host:port of the new node's peer "
                       "listener ('cluster.listen' or 'cluster.advertise' there)");
    }

    /* Only one process can listen at an address. */
    const struct members_row *owner = find_address_owner(table, change);
    if (owner != NULL) {
        return why_set(why, ERR_CONFLICT,
                       "node %u has the address '%s' already: give the new node another address, "
                       "or let it replace node %u",
                       (unsigned)owner->id, change->address, (unsigned)owner->id);
    }

    /* The format of the table has these limits. */
    if (table_count_live(table) >= MEMBERS_LIVE_MAX || table->rows_count >= MEMBERS_ROWS_MAX) {
        return why_set(why, ERR_CONFLICT, "a cluster can have at most %d nodes, and %d with those that were removed",
                       MEMBERS_LIVE_MAX, MEMBERS_ROWS_MAX);
    }
    return OK;
}

/* Validates the new node and adds its row to the table. Chooses change->id if it is 0. */
static enum err add_row(struct members *table, struct node_member_change *change, const char *zone, struct why *why)
{
    /* If the name is a number, such as "4", prefer that number as the id. */
    if (change->id == 0)
        change->id = change_choose_id(table, name_number(change->name));
    enum err err = check_new_member(table, change, why);
    if (err != OK)
        return err;

    struct members_row *row = members_insert(table, change->id);
    row->state = MEMBERS_ACTIVE;
    memcpy(row->name, change->name, sizeof(row->name));
    (void)snprintf(row->address, sizeof(row->address), "%s", change->address);
    (void)snprintf(row->zone, sizeof(row->zone), "%s", zone);
    return OK;
}

static enum err set_leaving(struct members *table, node_id id, struct why *why)
{
    struct members_row *row = members_find(table, id);
    if (!members_is_live(row))
        return why_set(why, ERR_NOT_FOUND, "there is no node %u: GET /v1/cluster lists the nodes", (unsigned)id);
    if (row->state == MEMBERS_LEAVING)
        return why_set(why, ERR_CONFLICT, "node %u is leaving already: GET /v1/jobs shows the progress", (unsigned)id);
    row->state = MEMBERS_LEAVING;
    return OK;
}

/* Adds the new node to `next`, and marks the member that it replaces, if any, as leaving. */
static enum err add_member(const struct node *node, struct node_member_change *change, const char *zone,
                           struct members *next, struct why *why)
{
    /* Without 'cluster.members', this node listens for no peers, so the new node could not connect to it. */
    if (node->has_no_member_list) {
        return why_set(why, ERR_CONFLICT,
                       "this node does not listen for peers: name it in 'cluster.members', and restart it");
    }

    enum err err = add_row(next, change, zone, why);
    if (err != OK)
        return err;
    if (change->replaces != 0)
        return set_leaving(next, change->replaces, why);
    return OK;
}

static enum err drain(struct members_row *row, struct why *why)
{
    if (row->state == MEMBERS_DRAINING) {
        return why_set(why, ERR_CONFLICT, "node %u is draining already: GET /v1/jobs shows the progress",
                       (unsigned)row->id);
    }
    row->state = MEMBERS_DRAINING;
    return OK;
}

static enum err undrain(struct members_row *row, struct why *why)
{
    if (row->state == MEMBERS_ACTIVE)
        return why_set(why, ERR_CONFLICT, "node %u is not draining", (unsigned)row->id);
    row->state = MEMBERS_ACTIVE;
    return OK;
}

/* Calls `edit` to change the row of member `id`. Returns an error instead if that member is unknown, leaving or
 * removed. */
static enum err edit_row(struct members *table, node_id id, enum err (*edit)(struct members_row *, struct why *),
                         struct why *why)
{
    struct members_row *row = members_find(table, id);
    if (!members_is_live(row))
        return why_set(why, ERR_NOT_FOUND, "there is no node %u: GET /v1/cluster lists the nodes", (unsigned)id);
    if (row->state == MEMBERS_LEAVING) {
        return why_set(why, ERR_CONFLICT, "node %u is leaving the cluster: to keep it, cancel that job (GET /v1/jobs)",
                       (unsigned)id);
    }
    return edit(row, why);
}

/* Lets the member `id` take over from `old`, a member with the same name that is down. In `next`, `id` gets the slots
 * and the state of `old` (so a draining node stays draining). If `id` has no zone, it gets the zone of `old` too. `old`
 * must point into the current table, because `next` may already have changed its state to leaving.
 *
 * The other members keep their slots. Several nodes may have lost their disks at once, and spreading all slots anew
 * could move replicas to such a node before it has been replaced. */
static void inherit_slots(const struct node *node, const struct members_row *old, struct members *next, node_id id)
{
    assert(old->id != id);
    assert(members_is_live(old));
    assert(!node_peer_is_up(node, old->id)); /* so no slot loses a replica that is up */
    struct members_row *row = members_find(next, id);
    assert(members_is_live(row));
    assert(strcmp(row->name, old->name) == 0);

    row->state = old->state;
    if (row->zone[0] == 0)
        memcpy(row->zone, old->zone, sizeof(row->zone));
    placement_substitute(next, old->id, id);
}

bool change_update_row(const struct node *node, struct members_row *row)
{
    const struct peer *peer = node_find_peer(node, row->id);
    if (peer == NULL)
        return false;

    /* `peer` has what another node has said in its handshake, so nothing is known until it has connected. If the row is
     * this node's own, `peer` has only the HTTP address, and the rest comes from the options and the store. */
    bool is_self = row->id == node->options.id;
    bool has_connected = is_self || peer->incarnation != 0;
    if (!has_connected)
        return false;

    /* An incarnation is recorded only once. After that, no other data directory is accepted under this id. */
    struct members_row old = *row;
    if (row->incarnation == 0)
        row->incarnation = is_self ? store_identity(node->store)->incarnation : peer->incarnation;
    row->feature_level = is_self ? node->options.feature_level : peer->feature_level;

    /* An empty text means that the value is unknown, so the row keeps its old one. */
    const char *zone = is_self ? node->options.zone : peer->reported_zone;
    if (peer->member.http_address[0] != 0)
        (void)snprintf(row->http_address, sizeof(row->http_address), "%s", peer->member.http_address);
    if (zone[0] != 0)
        (void)snprintf(row->zone, sizeof(row->zone), "%s", zone);

    return old.incarnation != row->incarnation || old.feature_level != row->feature_level ||
           strcmp(old.http_address, row->http_address) != 0 || strcmp(old.zone, row->zone) != 0;
}

static bool copy_reports_to_rows(const struct node *node, struct members *table)
{
    bool has_changed = false;
    for (uint32_t i = 0; i < table->rows_count; i++)
        if (members_is_live(&table->rows[i]))
            has_changed |= change_update_row(node, &table->rows[i]);
    return has_changed;
}

/* ---- feature levels -------------------------------------------------------------------------- */

/* Returns the first member with the lowest feature level, or NULL. Members that are leaving or have never connected do
 * not count. */
static const struct members_row *find_oldest_build(const struct members *table)
{
    const struct members_row *oldest = NULL;
    uint32_t lowest = UINT32_MAX;
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        if (!is_staying(row) || row->incarnation == 0)
            continue;
        if (row->feature_level < lowest) {
            lowest = row->feature_level;
            oldest = row;
        }
    }
    return oldest;
}

uint32_t highest_common_level(const struct members *table)
{
    const struct members_row *oldest = find_oldest_build(table);
    return oldest == NULL ? 0 : oldest->feature_level;
}

/* Whether the build of a member that stays supports a higher feature level than the cluster uses. */
static bool has_newer_build(const struct members *table)
{
    for (uint32_t i = 0; i < table->rows_count; i++)
        if (is_staying(&table->rows[i]) && table->rows[i].feature_level > table->feature_level)
            return true;
    return false;
}

/* Ends an upgrade: raises the cluster's feature level in `next` to the highest one that all nodes support. From then
 * on, older builds are refused. */
static enum err finalize_upgrade(struct members *next, struct why *why)
{
    /* A node with an unknown build might be locked out. */
    for (uint32_t i = 0; i < next->rows_count; i++) {
        const struct members_row *row = &next->rows[i];
        if (is_staying(row) && row->incarnation == 0) {
            return why_set(why, ERR_CONFLICT,
                           "node %u has not connected yet, so its build is unknown: start or remove it first",
                           (unsigned)row->id);
        }
    }

    if (!has_newer_build(next)) {
        return why_set(why, ERR_CONFLICT,
                       "feature level %u is in force, and no node supports a higher one: there is nothing to finalize",
                       next->feature_level);
    }

    /* Some node supports a higher level. If the common level has not risen, another node still runs an old build,
     * and would be locked out. */
    uint32_t level = highest_common_level(next);
    if (level <= next->feature_level) {
        const struct members_row *oldest = find_oldest_build(next);
        return why_set(why, ERR_CONFLICT,
                       "feature level %u is in force, and node %u supports only level %u: upgrade every "
                       "node first, also those that are down",
                       next->feature_level, oldest == NULL ? 0 : (unsigned)oldest->id, level);
    }

    next->feature_level = level;
    return OK;
}

/* ---- cancelling an operation ----------------------------------------------------------------- */

/* Returns an error if `revision` identifies an operation before the last one. Such an operation cannot be cancelled,
 * because later operations were planned from its result. */
static enum err refuse_earlier_operation(const struct members *table, uint64_t revision, struct why *why)
{
    const struct members_operation *operation = operation_find_earlier(table, revision);
    if (operation == NULL)
        return OK;
    if (operation->state == MEMBERS_OPERATION_RUNNING) {
        return why_set(why, ERR_CONFLICT,
                       "job 'members-%" PRIu64 "' has started after job 'members-%" PRIu64
                       "': cancel that job, or remove the node that this job has added",
                       table->operation.revision, revision);
    }
    return why_set(why, ERR_CONFLICT, "job 'members-%" PRIu64 "' has ended: it is %s", revision,
                   operation->state == MEMBERS_OPERATION_DONE ? "done" : "cancelled");
}

static bool is_leaving(const struct members *table, node_id id)
{
    return members_find(table, id)->state == MEMBERS_LEAVING;
}

/* An operator may cancel the replacement of a node, which gives the slots back to the old member. Returns
 * ERR_CONFLICT if the old member cannot take them. `next` is the table after the cancel.
 *
 * For example, node "a" was member 1, has lost its disk, and is being replaced by its successor, member 4. The cancel
 * makes member 1 stay, with its old slots. So member 1 must be up, which shows that its disk is back. And member 4 must
 * be leaving in `next`, because the two have the same address and cannot both run. */
static enum err check_old_member_can_return(const struct node *node, const struct members *next, struct why *why)
{
    const struct members *table = &node->membership->table;
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        const struct members_row *successor = table_find_successor(table, row);
        bool is_replacement_undone = successor != NULL && !is_leaving(next, row->id);
        if (!is_replacement_undone)
            continue;

        bool may_return = node_peer_is_up(node, row->id) && is_leaving(next, successor->id);
        if (!may_return) {
            return why_set(why, ERR_CONFLICT,
                           "node %s has the id %u now: to return to the id %u, start it with that data directory",
                           row->name, (unsigned)successor->id, (unsigned)row->id);
        }
    }
    return OK;
}

/* Cancels in `next` the operation that began with this revision of the table, if that is allowed. */
static enum err cancel_operation(const struct node *node, uint64_t revision, struct members *next, struct why *why)
{
    enum err err = refuse_earlier_operation(next, revision, why);
    if (err != OK)
        return err;
    err = operation_cancel(next, revision, node_time_ms(node), why);
    if (err != OK)
        return err;

    /* An upgrade is finalized without the members that are leaving. */
    const struct members_row *oldest = find_oldest_build(next);
    if (oldest != NULL && oldest->feature_level < next->feature_level) {
        return why_set(why, ERR_CONFLICT,
                       "node %u cannot stay: feature level %u is in force, and it supports only level %u: upgrade it",
                       (unsigned)oldest->id, next->feature_level, oldest->feature_level);
    }
    return check_old_member_can_return(node, next, why);
}

/* ---- whether the cluster can bear a change now ----------------------------------------------- */

static uint32_t count_up(const struct node *node, const struct members_replica_set *replica_set)
{
    uint32_t ret = 0;
    for (uint8_t i = 0; i < replica_set->count; i++)
        ret += node_peer_is_up(node, replica_set->ids[i]);
    return ret;
}

bool change_has_majority_up(const struct node *node, const struct members_replica_set *replica_set)
{
    return count_up(node, replica_set) > replica_set->count / 2u;
}

/* Whether a running operation is still moving the slot, and a majority of the slot's previous nodes is up.
 *
 * check_quorums needs this to tell whether the slot can commit. The table names the slot's new nodes as soon as the
 * operation begins, but the previous nodes may be its Raft voters until the slot is settled. */
static bool has_majority_in_old_replica_set(const struct node *node, slot_id slot)
{
    const struct membership *membership = node->membership;
    const struct members_operation *operation = &membership->table.operation;
    bool is_settled = membership->slots[slot].settled_revision == membership->table.revision;
    if (operation->state != MEMBERS_OPERATION_RUNNING || is_settled)
        return false;

    for (uint32_t i = 0; i < operation->moves_count; i++)
        if (operation->moves[i].slot == slot)
            return change_has_majority_up(node, &operation->moves[i].from);
    return false;
}

/* Sets the error for a slot that would have no majority up in `replica_set`. `when` is "during" or "after". */
static enum err refuse_minority(const struct node *node, slot_id slot, const struct members_replica_set *replica_set,
                                const char *when, struct why *why)
{
    return why_set(why, ERR_CONFLICT,
                   "slot %u would have %u of %u replicas up %s the change: start or add a node first", slot,
                   count_up(node, replica_set), replica_set->count, when);
}

/* Checks that a majority of each slot's nodes is up, both during and after the change from table `from` to table
 * `to`. */
static enum err check_quorums(const struct node *node, const struct members *from, const struct members *to,
                              struct why *why)
{
    for (slot_id slot = 0; slot < to->replica_sets_count; slot++) {
        /* The slot's present voters must commit its move. They are its nodes in `from`, unless an earlier operation is
         * still moving the slot there from its old replica set. */
        if (slot < from->replica_sets_count) {
            bool can_commit =
                change_has_majority_up(node, &from->replica_sets[slot]) || has_majority_in_old_replica_set(node, slot);
            if (!can_commit)
                return refuse_minority(node, slot, &from->replica_sets[slot], "during", why);
        }

        /* Its new voters must keep it running. */
        if (!change_has_majority_up(node, &to->replica_sets[slot]))
            return refuse_minority(node, slot, &to->replica_sets[slot], "after", why);
    }
    return OK;
}

/* Whether the change, which turns `table` into `next`, can take a replica from a node. Only such a change needs
 * check_quorums. */
static bool takes_replicas_away(const struct members *table, const struct node_member_change *change,
                                const struct members *next)
{
    if (change->replaces != 0)
        return true;
    if (next->replica_count < table->replica_count)
        return true;
    return change->what == NODE_MEMBER_REMOVE || change->what == NODE_MEMBER_DRAIN ||
           change->what == NODE_MEMBER_CANCEL;
}

/* The numbers of members that are up and down, among those whose clocks count for the cluster time. */
struct clock_count {
    int up, down;
};

/* Counts how many members of `table` are up and how many are down, for check_clocks. Leaves out members that are
 * leaving or removed, or have never connected. */
static struct clock_count count_clocks(const struct node *node, const struct members *table)
{
    struct clock_count ret = {0};
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        if (!is_staying(row))
            continue;
        if (node_peer_is_up(node, row->id))
            ret.up++;
        else if (row->incarnation != 0)
            ret.down++;
    }
    return ret;
}

/* Checks that a majority of the members is up after the change from table `from` to table `to`. The cluster time
 * needs their clocks. */
static enum err check_clocks(const struct node *node, const struct members *from, const struct members *to,
                             struct why *why)
{
    struct clock_count before = count_clocks(node, from), after = count_clocks(node, to);
    if (after.up > after.down)
        return OK;

    /* A cluster that lacks a majority already may make any change that does not make this worse. For example, with 2
     * nodes up and 3 down, it may remove one that is down, but not one that is up. */
    int margin_before = before.up - before.down;
    int margin_after = after.up - after.down;
    bool is_worse = margin_after < margin_before;
    if (!is_worse)
        return OK;
    return why_set(why, ERR_CONFLICT,
                   "%d of %d nodes would be up after the change, but the cluster time needs the clocks of a majority: "
                   "first start or remove the nodes that are down",
                   after.up, after.up + after.down);
}

/* Whether the change is allowed while an earlier operation is still moving slots. That is so for the changes without
 * which the earlier operation may never end, and for those that take a change back. */
static bool is_allowed_during_operation(const struct node *node, const struct node_member_change *change)
{
    /* The moving slots may be waiting for one more node, or for the replacement of a member that has lost its disk. */
    if (change->what == NODE_MEMBER_ADD)
        return change->replaces == 0 || find_namesake(&node->membership->table, change) != NULL;

    /* The moving slots may be waiting for a node that is down. */
    if (change->what == NODE_MEMBER_REMOVE)
        return !node_peer_is_up(node, change->id);

    return change->what == NODE_MEMBER_CANCEL || change->what == NODE_MEMBER_UNDRAIN;
}

/* Returns an error if an earlier operation is still moving slots, and the change must wait for it. */
static enum err check_no_running_operation(const struct node *node, const struct node_member_change *change,
                                           struct why *why)
{
    const struct members_operation *operation = &node->membership->table.operation;

    /* A dry run changes nothing. And some changes, such as a cancel, are needed to end an operation that is stuck. */
    if (change->dry_run || is_allowed_during_operation(node, change))
        return OK;

    /* If there is no operation, or it is done, there is nothing to wait for. The count below could wrongly refuse the
     * change: a new leader of slot 0 counts every slot as moving until the other nodes have reported. */
    if (operation->state == MEMBERS_OPERATION_NONE || operation->state == MEMBERS_OPERATION_DONE)
        return OK;

    uint32_t moving_count = node->groups_count - announce_count_settled(node);
    if (moving_count == 0)
        return OK;

    bool is_cancelled = operation->state == MEMBERS_OPERATION_CANCELLED;
    return why_set(why, ERR_CONFLICT,
                   "an earlier change is in progress (job 'members-%" PRIu64
                   "'%s): %u of %u slots are still moving; wait until it is done%s",
                   operation->revision, is_cancelled ? ", which was cancelled" : "", moving_count, node->groups_count,
                   is_cancelled ? "" : ", or cancel it");
}

/* ---- making the next table ------------------------------------------------------------------- */

static void copy_as_next_revision(const struct node *node, struct members *next)
{
    members_copy(&node->membership->table, next);
    next->revision++;
}

/* Applies the requested change to `next`, but does not plan new replica sets for the slots. */
static enum err apply_to_members(const struct node *node, struct node_member_change *change, const char *zone,
                                 struct members *next, struct why *why)
{
    switch (change->what) {
    case NODE_MEMBER_ADD:
        return add_member(node, change, zone, next, why);
    case NODE_MEMBER_REMOVE:
        return set_leaving(next, change->id, why);
    case NODE_MEMBER_DRAIN:
        return edit_row(next, change->id, drain, why);
    case NODE_MEMBER_UNDRAIN:
        return edit_row(next, change->id, undrain, why);
    case NODE_MEMBER_CANCEL:
        return cancel_operation(node, change->revision, next, why);
    case NODE_MEMBER_FINALIZE:
        return finalize_upgrade(next, why);
    case NODE_MEMBER_PLAN: /* changes no row; the caller places the slots again */
        if (change->replica_count != 0)
            next->replica_count = change->replica_count;
        break;
    case NODE_MEMBER_CHANGE_KINDS:
        break;
    }
    return OK;
}

static struct placement_down list_down_nodes(const struct node *node)
{
    struct placement_down ret = {0};
    for (uint32_t i = 0; i < node->peers_count; i++)
        if (!node_peer_is_up(node, node->peers[i].member.id))
            ret.ids[ret.count++] = node->peers[i].member.id;
    return ret;
}

/* Lists the nodes that do not report that they could lead: they are down, are stopping, or have a fault such as a
 * damaged table. */
static struct placement_down list_unreliable_nodes(const struct node *node)
{
    struct placement_down ret = {0};
    for (uint32_t i = 0; i < node->peers_count; i++) {
        node_id id = node->peers[i].member.id;
        if (!node_peer_is_up(node, id) || health_is_unwilling(node, id))
            ret.ids[ret.count++] = id;
    }
    return ret;
}

/* Plans the replica sets of all slots in `next`, which must have an active member. If the number of replicas changes,
 * the plan avoids unreliable nodes. Other plans do not, so that they do not depend on which node happens to be
 * restarting. */
static void place_slots(const struct node *node, struct members *next)
{
    struct placement_down down = {0};
    if (next->replica_count != node->membership->table.replica_count)
        down = list_unreliable_nodes(node);
    bool is_placed = placement_plan_around(next, node->groups_count, &down);
    assert(is_placed);
}

/* Applies the change to the rows and the replica sets of `next`, and records it there as a running operation. A cancel,
 * and the finalizing of an upgrade, are applied but start no operation. */
static enum err apply_change(const struct node *node, struct node_member_change *change, const char *zone,
                             struct members *next, struct why *why)
{
    const struct members *table = &node->membership->table;
    const struct members_row *namesake = find_namesake(table, change);

    /* A replacement under the same name is meant for a member that has lost its disk, so it is refused while the member
     * is up. */
    if (namesake != NULL && node_peer_is_up(node, namesake->id))
        return why_set(why, ERR_CONFLICT, "another process with the name %s is a member, and is up", namesake->name);

    enum err err = apply_to_members(node, change, zone, next, why);
    if (err != OK)
        return err;
    if (namesake != NULL)
        inherit_slots(node, namesake, next, change->id);

    /* Some node must take over from those that are draining or leaving. */
    if (!has_active_member(next))
        return why_set(why, ERR_CONFLICT, "no node would be left that can hold slots: add one first");

    bool starts_operation = change->what != NODE_MEMBER_CANCEL && change->what != NODE_MEMBER_FINALIZE;
    if (!starts_operation)
        return OK;

    /* A replacement under the same name has already inherited its slots. */
    if (namesake == NULL)
        place_slots(node, next);
    operation_start(table, next, change, node_time_ms(node));
    return OK;
}

enum err change_make_table(const struct node *node, struct node_member_change *change, const char *zone,
                           struct members *next, struct why *why)
{
    const struct members *table = &node->membership->table;
    copy_as_next_revision(node, next);

    /* First copy into the rows what the members have reported about themselves, because the checks below depend on
     * their incarnations and feature levels. If the cluster has no feature level yet (0), it gets the highest one
     * that all members support. */
    (void)copy_reports_to_rows(node, next);
    if (next->feature_level == 0)
        next->feature_level = highest_common_level(next);

    enum err err = apply_change(node, change, zone, next, why);
    if (err != OK)
        return err;

    if (takes_replicas_away(table, change, next)) {
        err = check_quorums(node, table, next, why);
        if (err != OK)
            return err;
    }

    err = check_clocks(node, table, next, why);
    if (err != OK)
        return err;
    return check_no_running_operation(node, change, why);
}

/* ---- proposing it ---------------------------------------------------------------------------- */

/* Whether this leader's log may have a table that is not applied yet. Waiting until the whole log is applied would not
 * work, because a busy slot always has unapplied entries. */
static bool may_have_unapplied_table(const struct node *node)
{
    const struct group *group = &node->groups[0];
    struct raft_status status;
    raft_status(group->raft, &status);

    /* An earlier leader may have left a table in the log. Entries are applied in order, so that table is applied if the
     * last applied entry is from the current term. */
    bool has_applied_earlier_terms = raft_term_at(group->raft, group->applied) == status.term;

    /* This leader remembers where its own last table is in the log. */
    const struct raft_pos *proposed = &node->membership->proposed;
    bool has_open_proposal = proposed->term == status.term && proposed->index > group->applied;
    return !has_applied_earlier_terms || has_open_proposal;
}

bool change_must_wait(const struct node *node)
{
    const struct group *group = &node->groups[0];
    return group->role != RAFT_LEADER || replica_is_halted(group) || may_have_unapplied_table(node);
}

/* Asserts that a member's row may change from `old`, in the current table, to `row`, in the next one. Name and
 * incarnation never change, and a removal is final. */
static void assert_valid_row_change(const struct node *node, const struct members_row *old,
                                    const struct members_row *row)
{
    assert(row != NULL); /* rows are never deleted, so that no id is used twice */
    assert(strcmp(row->name, old->name) == 0);
    if (old->incarnation != 0)
        assert(row->incarnation == old->incarnation);
    if (old->state == MEMBERS_REMOVED) {
        assert(row->state == MEMBERS_REMOVED);
    } else if (row->state == MEMBERS_REMOVED) {
        assert(old->state == MEMBERS_LEAVING);
        assert(announce_count_settled(node) == node->groups_count); /* no slot needs the member */
    }
}

/* Asserts that `next` may follow the current table. */
static void assert_valid_table_change(const struct node *node, const struct members *next)
{
    const struct members *table = &node->membership->table;
    assert(next->revision == table->revision + 1);
    assert(next->feature_level >= table->feature_level);

    for (uint32_t i = 0; i < table->rows_count; i++)
        assert_valid_row_change(node, &table->rows[i], members_find(next, table->rows[i].id));

    for (slot_id slot = 0; slot < MIN(table->replica_sets_count, next->replica_sets_count); slot++) {
        const struct members_replica_set *replica_set = &next->replica_sets[slot];
        for (uint8_t i = 0; i < replica_set->count; i++)
            if (!members_has(&table->replica_sets[slot], replica_set->ids[i]))
                assert(is_staying(members_find(next, replica_set->ids[i]))); /* no slot moves to a node that leaves */
    }
}

/* Appends a command that stores `next` to the Raft log of slot 0, and sets *ret_pos to its position there. */
static enum err propose_table(struct node *node, const struct members *next, struct raft_pos *ret_pos)
{
    assert(!may_have_unapplied_table(node)); /* one table at a time */
    assert_valid_table_change(node, next);

    struct buf buf = BUF_INIT;
    members_encode(&buf, next);
    struct command command = {.kind = COMMAND_MEMBERS,
                              .members = {.expected_revision = next->revision - 1, .table = buf_bytes(&buf)}};
    enum err err = route_propose_own(&node->groups[0], &command, ret_pos);
    buf_done(&buf);

    if (err == OK)
        node->membership->proposed = *ret_pos;
    return err;
}

enum err change_propose(struct node *node, const struct members *next)
{
    if (change_must_wait(node))
        return ERR_CONFIG_PENDING;
    struct raft_pos pos;
    return propose_table(node, next, &pos);
}

/* ---- calls ----------------------------------------------------------------------------------- */

/* Carries out a change that has been validated, and whose result is `next`. The call's answer is the plan: which
 * slots move where. A dry run is answered at once. Otherwise this function proposes `next`, and
 * member_change_applied sends the answer when that table is applied. */
static void propose_and_answer(struct group *group, struct node_call *call, const struct node_member_change *change,
                               const struct members *next)
{
    struct node *node = group->node;
    const struct placement_progress progress = {.slots = node->groups_count, .down = list_down_nodes(node)};
    call->answer = placement_encode(&node->membership->table, next, &progress);
    if (change->dry_run) {
        waiter_finish(node, call, OK, NULL);
        return;
    }

    struct raft_pos pos;
    enum err err = propose_table(node, next, &pos);
    if (err != OK) {
        waiter_finish(node, call, err, NULL);
        return;
    }

    log_info("node", "changing the member table", "what=%d node=%u replaces=%u", (int)change->what,
             (unsigned)change->id, (unsigned)change->replaces);

    call->priv.index = pos.index;
    call->priv.term = pos.term;
    waiter_add_command(group, call);
}

void change_continue(struct group *group, struct node_call *call, const char *zone)
{
    struct node *node = group->node;
    struct node_member_change change;

    if (route_to_leader(group, call))
        return;
    if (!placement_read_change(blob_bytes(call->command), &change)) {
        waiter_finish(node, call, ERR_BAD_PARAMETER, NULL);
        return;
    }

    if (replica_is_halted(group)) {
        waiter_finish(node, call, ERR_UNREADY, SLOT_HALTED);
        return;
    }

    /* The next table must be built on the newest one. So load the last applied table, and postpone the call if the log
     * may have a newer one. */
    table_refresh(node);
    if (may_have_unapplied_table(node)) {
        route_postpone_or_fail(group, call, ERR_CONFIG_PENDING,
                               "the leader is still applying its log: retry in a moment");
        return;
    }

    struct members next = {0};
    struct why why = {0};
    enum err err = change_make_table(node, &change, zone != NULL ? zone : "", &next, &why);
    if (err != OK) {
        members_done(&next);
        waiter_finish(node, call, err, why.text);
        return;
    }

    /* A call that adds a node passes through this function twice: before its probe, and after it. */
    bool awaits_probe = change.what == NODE_MEMBER_ADD && zone == NULL && probe_start(node, call, &change);
    if (!awaits_probe)
        propose_and_answer(group, call, &change, &next);
    members_done(&next);
}

void member_change(struct group *group, struct node_call *call)
{
    change_continue(group, call, /* zone */ NULL);
}

void member_change_applied(struct node *node, struct node_call *call, const struct msg_result *result)
{
    table_refresh(node);
    if (result != NULL && result->members_err == OK)
        waiter_finish(node, call, OK, NULL);
    else
        waiter_finish(node, call, ERR_CONFLICT, "another change was made first: look at the nodes and retry");
}

void member_placement(struct group *group, struct node_call *call)
{
    struct node *node = group->node;
    if (route_to_leader(group, call))
        return;

    table_refresh(node);

    /* placement_encode takes an old and a new table, to list the moves between them. Nothing is being changed here,
     * so it gets the current table twice, and then encodes only that table and the progress. */
    const struct members *table = &node->membership->table;
    struct members present = {0};
    struct placement_progress progress = {.slots = node->groups_count,
                                          .settled = announce_count_settled(node),
                                          .moves_settled = announce_count_settled_moves(node),
                                          .replicas_up = RAFT_MEMBERS_MAX,
                                          .down = list_down_nodes(node),
                                          .present = &present};
    members_copy(table, &present);
    for (slot_id slot = 0; slot < present.replica_sets_count; slot++) {
        present.replica_sets[slot] = members_voters(&node->groups[slot]);
        progress.replicas_up = MIN(progress.replicas_up, count_up(node, &present.replica_sets[slot]));
    }

    call->answer = placement_encode(table, table, &progress);
    members_done(&present);
    waiter_finish(node, call, OK, NULL);
}

/* ---- changes without a request --------------------------------------------------------------- */

void change_undo_replacement(const struct node *node, const struct members_row *row, struct members *next)
{
    const struct members *table = &node->membership->table;
    const struct members_row *successor = table_find_successor(table, row);
    assert(successor != NULL);
    assert(node_peer_is_up(node, row->id));

    copy_as_next_revision(node, next);

    /* The caller has checked that the successor is down and `row` is up. So the swap cannot cost any slot its majority,
     * and needs no check. */
    inherit_slots(node, successor, next, row->id);
    members_find(next, successor->id)->state = MEMBERS_LEAVING;

    operation_cancel_additions(next, row->name, node_time_ms(node));
}

enum err change_add_configured(struct node *node, struct why *why)
{
    const struct members *table = &node->membership->table;
    struct node_member_change change = {.what = NODE_MEMBER_ADD};
    struct members next = {0};
    enum err err = OK;
    if (!members_is_live(members_find(table, node->options.id)))
        return why_set(why, ERR_CONFLICT, "the member table does not have this node as a member");

    copy_as_next_revision(node, &next);

    /* This node has been alone, so its own row may still lack its incarnation. Fill in the row, or the table would show
     * this node as one that has never connected. */
    (void)change_update_row(node, members_find(&next, node->options.id));

    for (uint32_t i = 0; i < node->options.members_count && err == OK; i++) {
        const struct node_member *member = &node->options.members[i];
        if (!table_knows_name(table, member->name)) {
            change.id = 0; /* add_row chooses the id */
            memcpy(change.name, member->name, sizeof(change.name));
            (void)snprintf(change.address, sizeof(change.address), "%s", member->address);
            err = add_row(&next, &change, node->membership->growth.zones[i], why);
        }
    }

    /* Spread the slots over all nodes, and propose the table. All additions form one operation. An operation names
     * only one node, so it names the last one added, which is still in `change`. */
    if (err == OK) {
        (void)placement_plan(&next, node->groups_count); /* fails only if no node can hold slots */
        operation_start(table, &next, &change, node_time_ms(node));
        err = change_propose(node, &next);
    }
    members_done(&next);
    return err;
}

/* Ends the running operations and marks leaving nodes as removed, once all slots are settled. A removed node learns of
 * no erasure, so a leaving node that runs first gets time to purge its files. Returns whether next changed. */
static bool end_operations_if_settled(const struct node *node, struct members *next)
{
    if (announce_count_settled(node) < node->groups_count || announce_awaits_purge(node))
        return false;

    bool has_changed = operation_end(next, node_time_ms(node));
    for (uint32_t i = 0; i < next->rows_count; i++) {
        struct members_row *row = &next->rows[i];
        if (row->state == MEMBERS_LEAVING) {
            if (row->incarnation != 0 && !announce_has_purged(node, row))
                log_warn("node", "removing a node that has not purged its messages: erase its data directory",
                         "name=%s node=%u", row->name, (unsigned)row->id);
            row->state = MEMBERS_REMOVED;
            row->address[0] = row->http_address[0] = 0; /* the row stays, so that its id is never reused */
            has_changed = true;
        }
    }
    return has_changed;
}

static bool have_all_connected(const struct members *table)
{
    for (uint32_t i = 0; i < table->rows_count; i++)
        if (members_is_live(&table->rows[i]) && table->rows[i].incarnation == 0)
            return false;
    return true;
}

/* Fills in `next`, a copy of the initial table, with what the members have reported about themselves. Returns
 * whether to propose it as revision 1. Its purpose is to record the incarnations of all members, so it waits until all
 * have connected. A single node does not need it. */
static bool make_first_revision(const struct node *node, struct members *next)
{
    if (members_is_single(node))
        return false;
    (void)copy_reports_to_rows(node, next);
    if (next->feature_level == 0)
        next->feature_level = highest_common_level(next);
    return have_all_connected(next);
}

/* Records in `next` what has happened since the current table was made: what the members have reported about
 * themselves, the end of operations, and the cluster's first feature level. Returns whether `next` changed. */
static bool record_reports_and_progress(const struct node *node, struct members *next)
{
    bool has_changed = copy_reports_to_rows(node, next);
    /* The cluster's feature level is 0 until it is first set. That needs the builds of all members to be known. */
    bool sets_first_level = next->feature_level == 0 && have_all_connected(next);
    has_changed |= end_operations_if_settled(node, next);
    if (sets_first_level)
        next->feature_level = highest_common_level(next);
    return has_changed || sets_first_level;
}

/* Whether the slots have fewer replicas than the table asks for, and than its members can hold. A restored cluster
 * begins so, with each slot on the node that has brought it. */
static bool lacks_replicas(const struct members *table)
{
    uint32_t staying_count = 0;
    for (uint32_t i = 0; i < table->rows_count; i++)
        staying_count += is_staying(&table->rows[i]);
    return table->replica_sets_count > 0 && table->replica_sets[0].count < MIN(staying_count, table->replica_count);
}

/* Counts the slots that the loss of one zone would stop, although the nodes allow better. A slot that is moving counts
 * with its old replicas. Sets *ret_zone to one such zone. */
static uint32_t count_slots_at_risk(const struct node *node, const char **ret_zone)
{
    const struct membership *membership = node->membership;
    const struct members *table = &membership->table;
    if (!placement_can_span_zones(table))
        return 0;

    uint32_t count = 0, move = 0; /* the moves are in the order of their slots */
    for (slot_id slot = 0; slot < table->replica_sets_count; slot++) {
        const char *zone = placement_fatal_zone(table, &table->replica_sets[slot]);
        if (move < table->operation.moves_count && table->operation.moves[move].slot == slot) {
            if (zone == NULL && membership->slots[slot].settled_revision != table->revision)
                zone = placement_fatal_zone(table, &table->operation.moves[move].from);
            move++;
        }
        if (zone != NULL) {
            *ret_zone = zone;
            count++;
        }
    }
    return count;
}

/* Holds the alarm zone_at_risk on the leader of slot 0. Returns whether the slots should be placed again now. */
static bool watch_zones(struct node *node)
{
    const char *zone = NULL;
    uint32_t count = node->groups[0].role == RAFT_LEADER ? count_slots_at_risk(node, &zone) : 0;
    if (count == 0) {
        alarm_end(node, NODE_ALARM_ZONE_AT_RISK);
        return false;
    }

    /* A plan ignores which nodes are down, and a replica that moves to such a node would not arrive. */
    bool are_all_up = list_down_nodes(node).count == 0;
    alarm_hold(node, NODE_ALARM_ZONE_AT_RISK, "%u of %u slots would stop with the loss of one zone, such as '%s': %s",
               count, node->groups_count, zone,
               are_all_up ? "their replicas are being moved" : "their replicas move when all nodes are up");
    return are_all_up && announce_count_settled(node) == node->groups_count;
}

/* Whether a new plan would move slots. That happens after a change that was not planned with all nodes and their zones:
 * a node has got another zone, or was unreliable when the number of replicas changed. The plan waits until no active
 * node has restarted for a while, so that it does not follow each step of a rolling restart that changes zones. */
static bool has_better_placement(struct node *node)
{
    enum { STEADY_MS = 60000 };
    struct membership *membership = node->membership;
    const struct members *table = &membership->table;
    if (membership->planned_revision == table->revision || !has_active_member(table) ||
        announce_count_settled(node) != node->groups_count)
        return false;

    /* Slots would move only to active nodes, so the others do not matter. */
    struct placement_down unreliable = list_unreliable_nodes(node);
    for (const struct peer *peer = node->peers; peer < node->peers + node->peers_count; peer++) {
        bool is_recent = peer->member.id != node->options.id && node->now_ms < peer->up_ms + STEADY_MS;
        if (peer->state == MEMBERS_ACTIVE && (is_recent || placement_is_down(&unreliable, peer->member.id)))
            return false;
    }

    struct members plan = {0};
    members_copy(table, &plan);
    place_slots(node, &plan);
    bool ret = false;
    for (slot_id slot = 0; slot < table->replica_sets_count; slot++)
        ret |= !placement_is_equal(&table->replica_sets[slot], &plan.replica_sets[slot]);
    members_done(&plan);

    if (!ret)
        membership->planned_revision = table->revision;
    return ret;
}

void change_each_second(struct node *node)
{
    bool should_span_zones = watch_zones(node);
    if (change_must_wait(node))
        return;

    struct members next = {0};
    copy_as_next_revision(node, &next);

    bool is_initial = node->membership->table.revision == 0;
    bool should_propose = is_initial ? make_first_revision(node, &next) : record_reports_and_progress(node, &next);

    /* A restored cluster is always planned once, because even with one replica its slots must spread. */
    bool begins_restored = is_initial && should_propose && node->is_restored;
    bool is_moving = node->membership->table.operation.state == MEMBERS_OPERATION_RUNNING;
    if (!is_moving && (begins_restored || lacks_replicas(&next) || should_span_zones || has_better_placement(node))) {
        place_slots(node, &next);
        operation_start(&node->membership->table, &next, &(struct node_member_change){.what = NODE_MEMBER_PLAN},
                        node_time_ms(node));
        should_propose = true;
    }

    if (should_propose)
        (void)change_propose(node, &next); /* if refused, this is retried in a second */
    members_done(&next);
}
