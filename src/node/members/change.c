/* SPDX-License-Identifier: Apache-2.0 */
/* Changes the member table. The leader of slot 0 validates a request, builds the next table from the current one,
 * and proposes it. The command takes effect only if the current table is unchanged when it is applied, so of two
 * simultaneous changes the second is refused.
 *
 * The leader also makes changes without a request. It records the incarnation of a new node, after which no other
 * data directory is accepted under that id. It records each node's feature level, zone and HTTP address. And it
 * marks a leaving node as removed once all slots are settled.
 *
 * A *row* is one member's item in the table. A slot's *place* is the set of nodes that the table assigns it to; the
 * slot is *settled* when its Raft configuration matches the table. An *operation* is a requested change, which runs
 * until all slots are settled (operation.c). */
#include <stdio.h>
#include <string.h>

#include "node/calls/calls.h"
#include "node/members/state.h"
#include "sys/log.h"
#include "wire/command.h"
#include "wire/limits.h"

/* ---- checks ---------------------------------------------------------------------------------- */

static enum err check_address(const char *address, struct why *why)
{
    const char *colon = strrchr(address, ':');
    unsigned port = 0;
    bool is_good = colon != NULL && colon != address && colon[1] != 0;
    for (const char *at = colon == NULL ? "" : colon + 1; is_good && *at != 0; at++)
        is_good = *at >= '0' && *at <= '9' && (port = port * 10 + (unsigned)(*at - '0')) <= 65535;
    return is_good && port > 0 ? OK
                               : why_set(why, ERR_BAD_PARAMETER,
                                         "'address' must be the host:port of the new node's peer "
                                         "listener ('cluster.listen' or 'cluster.advertise' there)");
}

static uint32_t count_state(const struct members *table, bool only_voters)
{
    uint32_t ret = 0;
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        ret += members_is_live(row) && (!only_voters || (row->state == MEMBERS_ACTIVE && !row->learner));
    }
    return ret;
}

node_id change_choose_id(const struct members *table, node_id wanted)
{
    node_id id = wanted;
    for (node_id next = 1; id == 0 || members_find(table, id) != NULL; next++)
        id = next;
    return id;
}

/* If the change replaces a member by a new member with the same name, returns the old member. Otherwise returns
 * NULL. */
static const struct members_row *find_namesake(const struct members *table, const struct node_member_change *change)
{
    const struct members_row *row = change->what == NODE_MEMBER_ADD ? members_find(table, change->replaces) : NULL;
    return members_is_live(row) && strcmp(row->name, change->name) == 0 ? row : NULL;
}

static enum err check_name(const struct members *table, const struct node_member_change *change, struct why *why)
{
    const struct members_row *old = members_find_named(table, change->name, 0);
    if (!name_is_valid(bytes_of_string(change->name)))
        return why_set(why, ERR_BAD_PARAMETER, "'name' must have " NAME_RULE);
    if (old != NULL && old != find_namesake(table, change)) {
        return why_set(why, ERR_CONFLICT,
                       "node %s is a member already: to replace its disk, add it with \"replaces\":%u", change->name,
                       (unsigned)old->id);
    }
    if (members_find(table, change->id) != NULL)
        return why_set(why, ERR_CONFLICT, "the id %u cannot be reused", (unsigned)change->id);
    return OK;
}

/* Limits the number of permanent learners. While a slot moves, its new nodes are learners too, and all learners must
 * fit into its Raft configuration. */
static enum err check_learners(const struct members *table, struct why *why)
{
    uint32_t learners = 0, capacity = MAX(RAFT_MEMBERS_MAX - table->replica_count, 1);
    for (uint32_t i = 0; i < table->rows_count; i++)
        learners += members_is_live(&table->rows[i]) && table->rows[i].learner;
    if (learners <= capacity)
        return OK;
    return why_set(
        why, ERR_CONFLICT,
        "the cluster would have %u learners, and with %u replicas %u is the maximum: promote or remove one first",
        learners, table->replica_count, capacity);
}

/* Validates the new node and adds its row to the table. Chooses change->id if it is 0. */
static enum err add_row(struct members *table, struct node_member_change *change, struct why *why)
{
    if (change->id == 0)
        change->id = change_choose_id(table, name_number(change->name));
    enum err err = check_name(table, change, why);
    if (err == OK && change->replaces == change->id)
        err = why_set(why, ERR_BAD_PARAMETER, "a new node cannot replace itself: 'replaces' must be a member");
    if (err == OK)
        err = check_address(change->address, why);
    if (err != OK)
        return err;
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        if (members_is_live(row) && strcmp(row->address, change->address) == 0 && row->id != change->replaces &&
            strcmp(row->name, change->name) != 0) {
            return why_set(why, ERR_CONFLICT,
                           "node %u has the address '%s' already: give the new node another address, "
                           "or let it replace node %u",
                           (unsigned)row->id, change->address, (unsigned)row->id);
        }
    }
    if (count_state(table, false) >= MEMBERS_LIVE_MAX || table->rows_count >= MEMBERS_ROWS_MAX) {
        return why_set(why, ERR_CONFLICT, "a cluster can have at most %d nodes, and %d with those that were removed",
                       MEMBERS_LIVE_MAX, MEMBERS_ROWS_MAX);
    }
    struct members_row *row = members_insert(table, change->id);
    row->state = MEMBERS_ACTIVE;
    row->learner = change->learner;
    memcpy(row->name, change->name, sizeof(row->name));
    (void)snprintf(row->address, sizeof(row->address), "%s", change->address);
    (void)snprintf(row->zone, sizeof(row->zone), "%s", change->zone);
    return change->learner ? check_learners(table, why) : OK;
}

static enum err set_leaving(struct members *table, node_id id, struct why *why)
{
    struct members_row *row = members_find(table, id);
    if (row == NULL || row->state == MEMBERS_REMOVED)
        return why_set(why, ERR_NOT_FOUND, "there is no node %u: GET /v1/cluster lists the nodes", (unsigned)id);
    if (row->state == MEMBERS_LEAVING)
        return why_set(why, ERR_CONFLICT, "node %u is leaving already: GET /v1/jobs shows the progress", (unsigned)id);
    row->state = MEMBERS_LEAVING;
    return OK;
}

static enum err set_state(struct members *table, const struct node_member_change *change, struct why *why)
{
    struct members_row *row = members_find(table, change->id);
    unsigned id = (unsigned)change->id;
    if (row == NULL || row->state == MEMBERS_REMOVED)
        return why_set(why, ERR_NOT_FOUND, "there is no node %u: GET /v1/cluster lists the nodes", id);
    if (row->state == MEMBERS_LEAVING) {
        return why_set(why, ERR_CONFLICT, "node %u is leaving the cluster: to keep it, cancel that job (GET /v1/jobs)",
                       id);
    }
    if (change->what == NODE_MEMBER_PROMOTE) {
        if (!row->learner)
            return why_set(why, ERR_CONFLICT, "node %u is not a learner: it has its share of the slots already", id);
        row->learner = false;
        return OK;
    }
    uint8_t state = change->what == NODE_MEMBER_DRAIN ? MEMBERS_DRAINING : MEMBERS_ACTIVE;
    if (row->state == state) {
        return why_set(why, ERR_CONFLICT, "node %u is %s", id,
                       state == MEMBERS_ACTIVE ? "not draining" : "draining already: GET /v1/jobs shows the progress");
    }
    row->state = state;
    return OK;
}

/* Gives member `id` the state and the slots of `old`, and its zone if `id` has none. No other replica moves, so the
 * change does not depend on other nodes, which may be lost too. */
static void inherit_slots(const struct members_row *old, struct members *next, node_id id)
{
    struct members_row *row = members_find(next, id);
    row->state = old->state;
    row->learner = old->learner;
    if (row->zone[0] == 0)
        memcpy(row->zone, old->zone, sizeof(row->zone));
    placement_substitute(next, old->id, id);
}

static uint32_t count_up(const struct node *node, const struct members_place *place)
{
    uint32_t ret = 0;
    for (uint8_t i = 0; i < place->count; i++)
        ret += node_peer_is_up(node, place->ids[i]);
    return ret;
}

/* Returns the slot's place before the running operation, or NULL if the slot is settled or is not being moved. */
static const struct members_place *find_old_place(const struct node *node, slot_id slot)
{
    const struct membership *membership = node->membership;
    const struct members_operation *operation = &membership->table.operation;
    if (operation->state != MEMBERS_OPERATION_RUNNING || membership->slots[slot].settled == membership->table.revision)
        return NULL;
    for (uint32_t i = 0; i < operation->moves_count; i++)
        if (operation->moves[i].slot == slot)
            return &operation->moves[i].from;
    return NULL;
}

/* Checks that a majority of each slot's nodes is up, both before and after the change. If an earlier change is still
 * moving a slot, a majority in the slot's old place is enough for the time before. */
static enum err check_quorums(const struct node *node, const struct members *from, const struct members *to,
                              struct why *why)
{
    for (uint32_t i = 0; i < to->places_count; i++) {
        const struct members_place *places[] = {i < from->places_count ? &from->places[i] : NULL, &to->places[i]};
        const struct members_place *before = find_old_place(node, i);
        for (size_t p = 0; p < ARRAY_LEN(places); p++) {
            const struct members_place *place = places[p];
            uint32_t up = place == NULL ? 0 : count_up(node, place);
            bool is_held = p == 0 && before != NULL && count_up(node, before) > before->count / 2u;
            if (place != NULL && up <= place->count / 2u && !is_held) {
                return why_set(why, ERR_CONFLICT,
                               "slot %u would have %u of %u replicas up %s the change: start or "
                               "add a node first",
                               i, up, place->count, p == 0 ? "during" : "after");
            }
        }
    }
    return OK;
}

/* The members whose clocks count for the cluster time (cluster_time.c), once the leaving ones have left. */
struct clocks {
    int up, down;
};

static struct clocks count_clocks(const struct node *node, const struct members *table)
{
    struct clocks ret = {0};
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        if (!members_is_live(row) || row->state == MEMBERS_LEAVING)
            continue;
        if (node_peer_is_up(node, row->id))
            ret.up++;
        else if (!row->learner && row->incarnation != 0)
            ret.down++;
    }
    return ret;
}

/* Checks that the cluster time has the clocks of a majority after the change. A cluster that lacks them already may
 * make any change that does not make this worse. */
static enum err check_clocks(const struct node *node, const struct members *from, const struct members *to,
                             struct why *why)
{
    struct clocks before = count_clocks(node, from), after = count_clocks(node, to);
    bool is_worse = after.up - after.down < before.up - before.down;
    if (after.up > after.down || !is_worse)
        return OK;
    return why_set(why, ERR_CONFLICT,
                   "%d of %d nodes would be up after the change, but the cluster time needs the clocks of a majority: "
                   "first start or remove the nodes that are down",
                   after.up, after.up + after.down);
}

/* Refuses a change while an earlier one is still moving slots. Cancels and dry runs are exempt. So are the changes
 * that the earlier one may need in order to finish: adding a node, ending a drain, removing a node that is down, and
 * replacing a node under its own name. */
static enum err check_no_other(const struct node *node, const struct node_member_change *change, struct why *why)
{
    bool removes_down_node = (change->what == NODE_MEMBER_REMOVE && !node_peer_is_up(node, change->id)) ||
                             find_namesake(&node->membership->table, change) != NULL;
    bool is_free = (change->what == NODE_MEMBER_ADD && change->replaces == 0) || change->what == NODE_MEMBER_UNDRAIN ||
                   change->what == NODE_MEMBER_CANCEL || change->dry_run;
    const struct members_operation *operation = &node->membership->table.operation;
    /* If the last operation is done, all slots are settled, even if a new leader of slot 0 has not been told so yet. */
    bool is_over = operation->state == MEMBERS_OPERATION_NONE || operation->state == MEMBERS_OPERATION_DONE;
    uint32_t settled = announce_count_settled(node);
    if (is_over || removes_down_node || is_free || settled == node->groups_count)
        return OK;
    return why_set(why, ERR_CONFLICT,
                   "an earlier change is in progress (job 'members-%" PRIu64
                   "'%s): %u of %u slots are still moving; wait until it is done%s",
                   operation->revision, operation->state == MEMBERS_OPERATION_CANCELLED ? ", which was cancelled" : "",
                   node->groups_count - settled, node->groups_count,
                   operation->state == MEMBERS_OPERATION_CANCELLED ? "" : ", or cancel it");
}

/* ---- making the next table ------------------------------------------------------------------- */

/* Proposes table as the next one. */
static enum err propose_table(struct node *node, const struct members *table, struct raft_pos *ret_pos)
{
    struct group *group = &node->groups[0];
    struct buf buf = BUF_INIT;
    members_encode(&buf, table);
    struct command command = {.kind = COMMAND_MEMBERS,
                              .members = {.expected_revision = table->revision - 1, .table = buf_bytes(&buf)}};
    enum err err = command_check(&command, NULL);
    err = err == OK ? route_propose_own(group, &command, ret_pos) : err;
    buf_done(&buf);
    if (err == OK)
        node->membership->proposed = *ret_pos;
    return err;
}

/* Whether this leader's table may be out of date: it has not applied all committed entries, or its own last
 * proposal. */
static bool is_behind(const struct node *node)
{
    const struct group *group = &node->groups[0];
    struct raft_status status;
    raft_status(group->raft, &status);
    const struct raft_pos *proposed = &node->membership->proposed;
    return !status.read_ready || group->applied < status.commit ||
           (proposed->term == status.term && proposed->index > group->applied);
}

bool change_must_wait(const struct node *node)
{
    return node->groups[0].role != RAFT_LEADER || is_behind(node);
}

enum err change_propose(struct node *node, const struct members *next)
{
    struct raft_pos pos;
    return change_must_wait(node) ? ERR_CONFIG_PENDING : propose_table(node, next, &pos);
}

bool change_update_row(const struct node *node, struct members_row *row)
{
    const struct peer *peer = node_find_peer(node, row->id);
    bool is_self = row->id == node->options.id;
    if (peer == NULL || (peer->incarnation == 0 && !is_self))
        return false;
    struct members_row old = *row;
    if (row->incarnation == 0)
        row->incarnation = is_self ? store_identity(node->store)->incarnation : peer->incarnation;
    row->feature_level = is_self ? node->options.feature_level : peer->feature_level;
    const char *zone = is_self ? node->options.zone : peer->said_zone;
    if (peer->member.http_address[0] != 0)
        (void)snprintf(row->http_address, sizeof(row->http_address), "%s", peer->member.http_address);
    if (zone[0] != 0)
        (void)snprintf(row->zone, sizeof(row->zone), "%s", zone);
    return old.incarnation != row->incarnation || old.feature_level != row->feature_level ||
           strcmp(old.http_address, row->http_address) != 0 || strcmp(old.zone, row->zone) != 0;
}

/* Returns the highest feature level that all nodes support, and sets *ret_node to a node that supports no higher one.
 * Leaving nodes do not count. */
static uint32_t lowest_level(const struct members *table, node_id *ret_node)
{
    uint32_t lowest = UINT32_MAX;
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        if (members_is_live(row) && row->state != MEMBERS_LEAVING && row->incarnation != 0 &&
            row->feature_level < lowest) {
            lowest = row->feature_level;
            *ret_node = row->id;
        }
    }
    return lowest == UINT32_MAX ? 0 : lowest;
}

static bool has_above(const struct members *table, uint32_t level)
{
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        if (members_is_live(row) && row->state != MEMBERS_LEAVING && row->feature_level > level)
            return true;
    }
    return false;
}

static enum err finalize(struct members *next, struct why *why)
{
    for (uint32_t i = 0; i < next->rows_count; i++) {
        const struct members_row *row = &next->rows[i];
        if (members_is_live(row) && row->state != MEMBERS_LEAVING && row->incarnation == 0) {
            return why_set(why, ERR_CONFLICT,
                           "node %u has not connected yet, so its build is unknown: start or remove it "
                           "first",
                           (unsigned)row->id);
        }
    }
    node_id oldest = 0;
    uint32_t level = lowest_level(next, &oldest);
    if (level <= next->feature_level && !has_above(next, next->feature_level)) {
        return why_set(why, ERR_CONFLICT,
                       "feature level %u is in force, and no node supports a higher one: there is "
                       "nothing to finalize",
                       next->feature_level);
    }
    if (level <= next->feature_level) {
        return why_set(why, ERR_CONFLICT,
                       "feature level %u is in force, and node %u supports only level %u: upgrade every "
                       "node first, also those that are down",
                       next->feature_level, (unsigned)oldest, level);
    }
    next->feature_level = level;
    return OK;
}

/* Refuses to cancel an operation that is not the last one, because later operations were planned from its result. */
static enum err refuse_earlier(const struct members *table, uint64_t revision, struct why *why)
{
    const struct members_operation *operation = operation_find_earlier(table, revision);
    if (operation == NULL)
        return OK;
    return operation->state == MEMBERS_OPERATION_RUNNING
               ? why_set(why, ERR_CONFLICT,
                         "job 'members-%" PRIu64 "' has started after job 'members-%" PRIu64
                         "': cancel that job, or remove the node that this job has added",
                         table->operation.revision, revision)
               : why_set(why, ERR_CONFLICT, "job 'members-%" PRIu64 "' has ended: it is %s", revision,
                         operation->state == MEMBERS_OPERATION_DONE ? "done" : "cancelled");
}

/* Refuses to cancel the replacement of a node under its own name, unless the old member is up and its successor will
 * leave. Both members have the same address, so only one of them can be running. */
static enum err check_returns(const struct node *node, const struct members *next, struct why *why)
{
    const struct members *table = &node->membership->table;
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i], *successor = table_find_successor(table, row);
        if (successor == NULL || members_find(next, row->id)->state == MEMBERS_LEAVING)
            continue;
        if (!node_peer_is_up(node, row->id) || members_find(next, successor->id)->state != MEMBERS_LEAVING) {
            return why_set(why, ERR_CONFLICT,
                           "node %s has the id %u now: to return to the id %u, start it with that data directory",
                           row->name, (unsigned)successor->id, (unsigned)row->id);
        }
    }
    return OK;
}

/* Applies the change to next, but does not plan where the slots go. */
static enum err change_rows(const struct node *node, struct node_member_change *change, struct members *next,
                            struct why *why)
{
    enum err err = OK;
    switch (change->what) {
    case NODE_MEMBER_ADD:
        err = node->is_unlisted ? why_set(why, ERR_CONFLICT,
                                          "this node does not listen for peers: name it in 'cluster.members', "
                                          "and restart it")
                                : add_row(next, change, why);
        if (err == OK && change->replaces != 0)
            err = set_leaving(next, change->replaces, why);
        break;
    case NODE_MEMBER_REMOVE:
        err = set_leaving(next, change->id, why);
        break;
    case NODE_MEMBER_PROMOTE:
    case NODE_MEMBER_DRAIN:
    case NODE_MEMBER_UNDRAIN:
        err = set_state(next, change, why);
        break;
    case NODE_MEMBER_CANCEL:
        err = refuse_earlier(next, change->revision, why);
        if (err == OK)
            err = operation_cancel(next, change->revision, node_time_ms(node), why);
        return err == OK ? check_returns(node, next, why) : err;
    case NODE_MEMBER_FINALIZE:
        return finalize(next, why);
    case NODE_MEMBER_PLAN:
        if (change->replica_count == 0)
            break;
        next->replica_count = change->replica_count;
        return check_learners(next, why);
    case NODE_MEMBER_WHATS:
        break;
    }
    return err;
}

static struct placement_down find_down(const struct node *node)
{
    struct placement_down ret = {0};
    for (uint32_t i = 0; i < node->peers_count; i++)
        if (!node_peer_is_up(node, node->peers[i].member.id))
            ret.ids[ret.count++] = node->peers[i].member.id;
    return ret;
}

/* Places the slots for the change. A new number of replicas leaves as many of them as possible on nodes that are up.
 * Other changes must not depend on which node happens to be restarting. */
static bool place_slots(const struct node *node, struct members *next)
{
    if (next->replica_count == node->membership->table.replica_count)
        return placement_plan(next, node->groups_count);
    const struct placement_down down = find_down(node);
    return placement_plan_around(next, node->groups_count, &down);
}

enum err change_make_table(const struct node *node, struct node_member_change *change, struct members *next,
                           struct why *why)
{
    const struct members *table = &node->membership->table;
    node_id oldest = 0;
    members_copy(table, next);
    next->revision = table->revision + 1;
    for (uint32_t i = 0; i < next->rows_count; i++)
        if (members_is_live(&next->rows[i]))
            (void)change_update_row(node, &next->rows[i]);
    if (next->feature_level == 0)
        next->feature_level = lowest_level(next, &oldest);
    const struct members_row *namesake = find_namesake(table, change);
    if (namesake != NULL && node_peer_is_up(node, namesake->id))
        return why_set(why, ERR_CONFLICT, "another process with the name %s is a member, and is up", namesake->name);
    enum err err = change_rows(node, change, next, why);
    if (err == OK && namesake != NULL)
        inherit_slots(namesake, next, change->id);
    bool is_planned = change->what != NODE_MEMBER_CANCEL && change->what != NODE_MEMBER_FINALIZE;
    if (err == OK && (count_state(next, true) == 0 || (is_planned && namesake == NULL && !place_slots(node, next))))
        err = why_set(why, ERR_CONFLICT, "no node would be left that can hold slots: add one first");
    if (err == OK && is_planned)
        operation_start(table, next, change, node_time_ms(node));
    bool takes_away = change->what == NODE_MEMBER_REMOVE || change->what == NODE_MEMBER_DRAIN ||
                      change->what == NODE_MEMBER_CANCEL || change->replaces != 0 ||
                      next->replica_count < table->replica_count;
    if (err == OK && takes_away)
        err = check_quorums(node, table, next, why);
    if (err == OK)
        err = check_clocks(node, table, next, why);
    return err == OK ? check_no_other(node, change, why) : err;
}

void member_change(struct group *group, struct node_call *call)
{
    struct node *node = group->node;
    struct node_member_change change;
    if (route_to_leader(group, call))
        return;
    if (!placement_read_change(blob_bytes(call->command), &change)) {
        waiter_finish(node, call, ERR_BAD_PARAMETER, NULL);
        return;
    }
    table_refresh(node);
    if (is_behind(node)) {
        waiter_finish(node, call, ERR_CONFIG_PENDING, "another change is being written: retry in a moment");
        return;
    }
    struct members next = {0};
    struct why why = {0};
    enum err err = change_make_table(node, &change, &next, &why);
    struct raft_pos pos = {0};
    if (err == OK && change.what == NODE_MEMBER_ADD && probe_start(node, call, &change)) {
        members_done(&next);
        return;
    }
    if (err == OK) {
        const struct placement_progress progress = {.slots = node->groups_count, .down = find_down(node)};
        call->answer = placement_encode(&node->membership->table, &next, &progress);
    }
    if (err == OK && !change.dry_run)
        err = propose_table(node, &next, &pos);
    members_done(&next);
    if (err != OK || change.dry_run) {
        waiter_finish(node, call, err, why.err == OK ? NULL : why.text);
        return;
    }
    log_info("node", "changing the member table", "what=%d node=%u replaces=%u", (int)change.what, (unsigned)change.id,
             (unsigned)change.replaces);
    call->priv.index = pos.index;
    call->priv.term = pos.term;
    waiter_add_command(group, call);
}

void member_change_applied(struct node *node, struct node_call *call, const struct msg_result *result)
{
    table_refresh(node);
    bool is_taken = result != NULL && result->members_err == OK;
    waiter_finish(node, call, is_taken ? OK : ERR_CONFLICT,
                  is_taken ? NULL : "another change was made first: look at the nodes and retry");
}

void member_placement(struct group *group, struct node_call *call)
{
    struct node *node = group->node;
    if (route_to_leader(group, call))
        return;
    table_refresh(node);
    const struct members *table = &node->membership->table;
    const struct placement_progress progress = {.slots = node->groups_count,
                                                .settled = announce_count_settled(node),
                                                .moves_settled = announce_count_settled_moves(node),
                                                .down = find_down(node)};
    call->answer = placement_encode(table, table, &progress);
    waiter_finish(node, call, OK, NULL);
}

/* ---- changes without a request --------------------------------------------------------------- */

/* Unlike change_make_table, this function does not check that majorities are up, because no slot loses a member that is
 * up. */
void change_make_return(const struct node *node, const struct members_row *row, struct members *next)
{
    const struct members *table = &node->membership->table;
    const struct members_row *successor = table_find_successor(table, row);
    members_copy(table, next);
    next->revision++;
    inherit_slots(successor, next, row->id);
    members_find(next, successor->id)->state = MEMBERS_LEAVING;
    operation_cancel_additions(next, row->name, node_time_ms(node));
}

enum err change_add_configured(struct node *node, const bool *is_chosen, struct why *why)
{
    const struct members *table = &node->membership->table;
    struct node_member_change change = {.what = NODE_MEMBER_ADD};
    struct members next = {0};
    enum err err = OK;
    members_copy(table, &next);
    next.revision++;
    (void)change_update_row(node, members_find(&next, node->options.id));
    for (uint32_t i = 0; i < node->options.members_count && err == OK; i++) {
        const struct node_member *member = &node->options.members[i];
        if (is_chosen[i] && !table_knows_name(table, member->name)) {
            change.id = 0;
            memcpy(change.name, member->name, sizeof(change.name));
            (void)snprintf(change.address, sizeof(change.address), "%s", member->address);
            err = add_row(&next, &change, why);
        }
    }
    if (err == OK) {
        (void)placement_plan(&next, node->groups_count);
        operation_start(table, &next, &change, node_time_ms(node));
        err = change_propose(node, &next);
    }
    members_done(&next);
    return err;
}

/* Ends the running operations and marks leaving nodes as removed, once all slots are settled. Returns whether next
 * changed. */
static bool end_changes(const struct node *node, struct members *next)
{
    if (announce_count_settled(node) < node->groups_count)
        return false;
    bool did = operation_end(next, node_time_ms(node));
    for (uint32_t i = 0; i < next->rows_count; i++) {
        struct members_row *row = &next->rows[i];
        if (row->state == MEMBERS_LEAVING) {
            row->state = MEMBERS_REMOVED;
            row->address[0] = row->http_address[0] = 0;
            did = true;
        }
    }
    return did;
}

void change_second(struct node *node)
{
    const struct members *table = &node->membership->table;
    if (change_must_wait(node) || (table->rows_count < 2 && table->revision == 0))
        return;
    struct members next = {0};
    members_copy(table, &next);
    next.revision++;
    bool is_all = true, did = false;
    for (uint32_t i = 0; i < next.rows_count; i++) {
        if (members_is_live(&next.rows[i])) {
            did |= change_update_row(node, &next.rows[i]);
            is_all &= next.rows[i].incarnation != 0;
        }
    }
    /* Revision 1 is proposed when all initial members have connected, so that it records their incarnations. */
    did = table->revision == 0 ? is_all : did;
    if (table->revision != 0)
        did |= end_changes(node, &next);
    if (next.feature_level == 0 && is_all) {
        node_id oldest = 0;
        next.feature_level = lowest_level(&next, &oldest);
        did |= table->revision != 0;
    }
    if (did)
        (void)change_propose(node, &next); /* if refused, this is retried in a second */
    members_done(&next);
}
