/* SPDX-License-Identifier: Apache-2.0 */
/* Removes old records of the delete log (R13). The leader proposes a new floor, and every replica removes the
 * records up to it, so that all have the same delete log.
 *
 * A record may go when it is older than delete_log_retention_ms and every member has applied it. A
 * member counts with the last index that it reported, also while it is down, a learner or being installed:
 * without the record it would bring a deleted message back. Only delete_log_max_records and an operator's
 * force_floor remove records that a member still lacks. That member then needs a full install.
 *
 * A record that was written while the clocks were ahead has a time in the future. It is old when a later one is. */
#include <string.h>

#include "base/alloc.h"
#include "node/calls/calls.h"
#include "node/engine/limits.h"
#include "node/upkeep/state.h"
#include "sys/failpoint.h"
#include "sys/log.h"
#include "wire/command.h"

struct plan {
    raft_index floor_before, floor_after;  /* equal: nothing may go */
    bool is_forced;                        /* some member lacks records that go */
    node_id held_by[RAFT_MEMBERS_MAX * 2]; /* members that lack records which are old enough */
    uint32_t held_by_count;
    uint64_t due_ms; /* for how long the oldest record has been old enough; 0: it is not */
    bool has_more;   /* not all records that may go were read */
};

struct bounds {
    raft_index confirmed; /* applied by every member */
    raft_index here;      /* applied by this node */
    uint64_t young_ms;    /* records since then are too young */
    uint64_t excess;      /* number of records above delete_log_max_records */
};

static void find_bounds(struct group *group, const struct raft_status *status, const struct msg_slot_state *state,
                        struct bounds *ret)
{
    const struct node *node = group->node;
    uint64_t max_records = node->options.delete_log_max_records;
    *ret = (struct bounds){.confirmed = group->applied, .here = group->applied};
    ret->young_ms = node_ago_ms(node, node->options.delete_log_retention_ms);
    ret->excess = max_records != 0 && state->delete_log_count > max_records ? state->delete_log_count - max_records : 0;
    for (uint32_t i = 0; i < status->peers_count; i++)
        if (status->peers[i].applied < ret->confirmed)
            ret->confirmed = status->peers[i].applied;
    if (MUTANT(gc_by_time))
        ret->confirmed = ret->here;
}

/* If the first record has a time in the future, finds the end of such records by bisection. *ret: a later record that is
 * old enough; 0: none. */
static enum err find_old_successor(struct node *node, slot_id slot, raft_index floor, uint64_t young_ms,
                                   raft_index *ret)
{
    struct row_applied applied;
    store_last_applied(node->store, slot, &applied);
    uint64_t now_ms = node_time_ms(node);
    enum err err = OK;
    *ret = 0;
    for (raft_index low = floor + 1, high = applied.index, at = low; err == OK && low <= high;
         at = low + (high - low) / 2) {
        struct store_iter *iter = store_iter_delete_log(node->store, NULL, slot, NULL, at, high);
        const struct row_delete_record *record = store_iter_next(iter) ? store_iter_delete_record(iter) : NULL;
        if (record != NULL && record->deleted_at_ms > now_ms) {
            low = record->log_index + 1;
        } else {
            *ret = record != NULL && record->deleted_at_ms < young_ms ? MAX(*ret, record->log_index) : *ret;
            high = at - 1;
        }
        err = store_iter_done(iter);
    }
    return err;
}

/* Reads records from the floor on and sets the new floor. *ret_by_age: the last record that is old enough. */
static bool scan(struct group *group, const struct bounds *bounds, struct plan *plan, raft_index *ret_by_age)
{
    raft_index old_to;
    enum err err = find_old_successor(group->node, group->slot, plan->floor_before, bounds->young_ms, &old_to);
    struct store_iter *iter =
        store_iter_delete_log(group->node->store, NULL, group->slot, NULL, plan->floor_before + 1, bounds->here);
    uint64_t seen = 0;
    *ret_by_age = 0;
    while (seen < NODE_COLLECT_MAX_RECORDS && store_iter_next(iter)) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        bool is_dated_old = record->deleted_at_ms < bounds->young_ms;
        bool is_old = (is_dated_old || record->log_index < old_to) && !MUTANT(delete_records_stay);
        bool is_excess = ++seen <= bounds->excess;
        if (!is_old && !is_excess)
            break;
        if (is_old && is_dated_old && plan->due_ms == 0)
            plan->due_ms = bounds->young_ms - record->deleted_at_ms;
        plan->has_more = seen == NODE_COLLECT_MAX_RECORDS && (is_excess || record->log_index <= bounds->confirmed);
        if (is_old)
            *ret_by_age = record->log_index;
        if ((is_old && record->log_index <= bounds->confirmed) || is_excess) {
            plan->floor_after = record->log_index;
            plan->is_forced |= record->log_index > bounds->confirmed;
        }
    }
    enum err done = store_iter_done(iter);
    err = err == OK ? done : err;
    if (err == ERR_CORRUPT)
        damage_found(group->node, group->slot);
    else if (err != OK)
        node_fail(group->node, err, "cannot read the delete log");
    return err == OK;
}

/* force: remove all that is applied here. Returns false if the store cannot be read. */
static bool make_plan(struct group *group, bool force, struct plan *ret)
{
    struct node *node = group->node;
    struct msg_slot_state state;
    struct why why = {0};
    enum err err = msg_get_slot_state(node->msg, group->slot, &state, &why);
    if (err == ERR_CORRUPT)
        damage_found(node, group->slot);
    else if (err != OK)
        node_fail(node, err, why.text);
    if (err != OK)
        return false;
    *ret = (struct plan){.floor_before = state.floor, .floor_after = state.floor};
    struct raft_status status;
    raft_status(group->raft, &status);
    struct bounds bounds;
    find_bounds(group, &status, &state, &bounds);
    raft_index by_age;
    if (!scan(group, &bounds, ret, &by_age))
        return false;
    if (force) {
        ret->is_forced = true;
        ret->floor_after = MAX(bounds.here, state.floor);
    }
    for (uint32_t i = 0; i < status.peers_count && !force; i++)
        if (status.peers[i].applied < by_age && ret->held_by_count < ARRAY_LEN(ret->held_by))
            ret->held_by[ret->held_by_count++] = status.peers[i].peer;
    return true;
}

static enum err propose(struct group *group, const struct plan *plan, struct raft_pos *ret_pos)
{
    struct command command = {.kind = COMMAND_RAISE_FLOOR,
                              .raise_floor = {.floor = plan->floor_after, .forced = plan->is_forced}};
    FAILPOINT("collect.propose");
    enum err err = route_propose_own(group, &command, ret_pos);
    if (err == OK) {
        STAT_ADD(group->node, floor_raises_total, 1);
        log_info("node", "removing old records of the delete log", "slot=%u from=%" PRIu64 " to=%" PRIu64 " forced=%d",
                 group->slot, plan->floor_before, plan->floor_after, plan->is_forced);
    }
    return err;
}

/* Reads what make_plan reads, unless there are too many records. */
static void read_old_records(struct node *node, slot_id slot, uint64_t young_ms)
{
    struct msg_slot_state state;
    raft_index old_to;
    if (msg_get_slot_state(node->msg, slot, &state, NULL) != OK ||
        find_old_successor(node, slot, state.floor, young_ms, &old_to) != OK)
        return;
    struct store_iter *iter = store_iter_delete_log(node->store, NULL, slot, NULL, state.floor + 1, UINT64_MAX);
    for (uint32_t seen = 0; seen < NODE_COLLECT_MAX_RECORDS && store_iter_next(iter); seen++) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        if (record->deleted_at_ms >= young_ms && record->log_index >= old_to)
            break;
    }
    enum err err = store_iter_done(iter);
    (void)err; /* make_plan meets it again */
}

void delete_log_second(struct group *group)
{
    struct node *node = group->node;
    struct slot_upkeep *upkeep = upkeep_of(group);
    if (group->role != RAFT_LEADER) {
        upkeep->delete_log.blocked_by = NULL;
        return;
    }
    if (node->now_ms - upkeep->collected_ms < NODE_COLLECT_LOOK_MS ||
        !reads_pass(&upkeep->collection_gate, group, read_old_records,
                    node_ago_ms(node, node->options.delete_log_retention_ms))) {
        return;
    }
    upkeep->collected_ms = node->now_ms;
    struct plan plan;
    if (!make_plan(group, false, &plan)) {
        owed_set(&upkeep->delete_log, node->now_ms, "damaged");
        return;
    }
    const char *blocked_by = replica_is_halted(group) ? "damaged"
                             : plan.held_by_count > 0 ? "replica_behind"
                                                      : "running";
    upkeep->delete_log = (struct owed){plan.due_ms == 0 ? NULL : blocked_by, (int64_t)(node->now_ms - plan.due_ms)};
    struct raft_pos pos;
    /* Refused: the next look tries again. */
    if (plan.floor_after > plan.floor_before && !replica_is_halted(group) && propose(group, &plan, &pos) == OK &&
        plan.has_more) {
        upkeep->collected_ms -= NODE_COLLECT_LOOK_MS; /* in the next second, to keep up with expiry */
    }
}

void delete_log_collect(struct group *group, struct node_call *call)
{
    struct node *node = group->node;
    if (route_to_leader(group, call))
        return;
    struct plan plan;
    if (!make_plan(group, call->collect.force_floor, &plan)) {
        waiter_finish(node, call, ERR_INTERNAL, "cannot read the delete log");
        return;
    }
    struct node_admin *admin = call->admin = alloc_zero(sizeof(*admin));
    admin->floor_before = admin->floor_after = plan.floor_before;
    admin->held_by_count = plan.held_by_count;
    memcpy(admin->held_by, plan.held_by, sizeof(plan.held_by));
    if (plan.floor_after <= plan.floor_before) {
        waiter_finish(node, call, OK, NULL);
        return;
    }
    struct raft_pos pos;
    enum err err = propose(group, &plan, &pos);
    if (err != OK) {
        waiter_finish(node, call, err, NULL);
        return;
    }
    call->priv.index = pos.index;
    call->priv.term = pos.term;
    waiter_add_command(group, call);
}
