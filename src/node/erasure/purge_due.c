/* SPDX-License-Identifier: Apache-2.0 */
/* Decides when a slot must be purged.
 *
 * A slot has something to purge if its delete log or its mark (store_put_mark) is ahead of its position. That is due at
 * half of erasure.deadline. It is due at once if a delete or a job has asked for that, or if the disk is nearly full.
 *
 * All this follows from the store, so a restart or an install cannot lose it. No read of a client has any part in it. */
#include "node/engine/cluster_time.h"
#include "node/engine/limits.h"
#include "node/engine/space.h"
#include "node/erasure/purge_state.h"

void purge_look(struct group *group)
{
    purge_slot_of(group)->due.is_read = false;
}

void purge_due_add(const struct node *node, struct purge_due *due, uint64_t time_ms)
{
    if (due->since_ms == 0)
        due->known_ms = node->now_ms;
    if (due->since_ms == 0 || time_ms < due->since_ms)
        due->since_ms = MAX(time_ms, 1);
    due->is_undated |= time_ms > node_time_ms(node) + NODE_PURGE_DROPPED_MS; /* a clock was wrong */
}

static enum err read_deletes(struct group *group, struct purge_slot *slot)
{
    struct node *node = group->node;
    raft_index purged = slot->purged.log_index;
    struct msg_slot_state state;
    struct msg_deletes_sum first = {0};
    enum err err = msg_get_slot_state(node->msg, group->slot, &state, NULL);
    if (err == OK)
        err = msg_sum_deletes(node->msg, group->slot, purged, UINT64_MAX, 1, &first, NULL);
    if (err != OK)
        return err;
    slot->due.is_read = true;
    slot->due.floor = state.floor;
    slot->due.is_urgent = state.erase > purged;
    slot->due.is_undated |= state.floor > purged; /* the oldest records are gone */
    if (first.count > 0)
        purge_due_add(node, &slot->due, first.oldest_ms);
    else if (state.erase > purged || state.floor > purged)
        purge_due_add(node, &slot->due, node_time_ms(node));
    return OK;
}

static enum err read_mark(struct group *group, struct purge_slot *slot)
{
    struct row_mark mark;
    enum err err = store_get_mark(group->node->store, group->slot, STORE_SLOT_REMAINS, &mark);
    if (err == ERR_CORRUPT) /* no install repairs a mark, so one that covers the whole log replaces it */
        purge_put_mark(group, STORE_SLOT_REMAINS, MAX(group->last.index, group->applied));
    if (err != OK)
        return err;
    /* A mark can be ahead of the applied entries. It counts as far as a pass can go. */
    if (MIN(mark.log_index, group->applied) > slot->purged.log_index) {
        purge_due_add(group->node, &slot->due, mark.time_ms);
        slot->due.is_undated |= !slot->was_read; /* it may have replaced far older marks before the start */
    }
    slot->was_read = true;
    slot->due.read_at = group->applied;
    return OK;
}

static void read_mark_ahead(struct node *node, slot_id slot, uint64_t purged)
{
    (void)purged;
    enum err err = store_get_mark(node->store, slot, STORE_SLOT_REMAINS, &(struct row_mark){0});
    (void)err; /* read_mark meets it again */
}

static void read_all_ahead(struct node *node, slot_id slot, uint64_t purged)
{
    if (msg_get_slot_state(node->msg, slot, &(struct msg_slot_state){0}, NULL) == OK &&
        msg_sum_deletes(node->msg, slot, purged, UINT64_MAX, 1, &(struct msg_deletes_sum){0}, NULL) == OK)
        read_mark_ahead(node, slot, purged);
}

/* An incomplete replica cannot be purged. What it owes is overdue by monotonic time, because cluster time can stand
 * still without a majority. */
static void wait_for_install(struct group *group, struct purge_slot *slot)
{
    uint64_t time_ms = node_time_ms(group->node), since_ms = slot->due.since_ms;
    uint64_t age_ms = since_ms != 0 && since_ms < time_ms ? time_ms - since_ms : 0;
    owed_set(&slot->install, group->node->now_ms - age_ms, replica_is_removed(group) ? NULL : "installing");
    slot->due = (struct purge_due){0};
}

enum err purge_due_read(struct group *group, struct purge_slot *slot)
{
    const struct purge_due *due = &slot->due;
    if (!replica_is_complete(group)) {
        wait_for_install(group, slot);
        return OK;
    }
    slot->install.blocked_by = NULL;
    bool needs_mark = !due->is_read || (due->since_ms == 0 && due->read_at != group->applied);
    if (!needs_mark ||
        !reads_pass(&slot->due_gate, group, due->is_read ? read_mark_ahead : read_all_ahead, slot->purged.log_index))
        return OK;
    enum err err = due->is_read ? OK : read_deletes(group, slot);
    return err == OK ? read_mark(group, slot) : err;
}

/* A removed replica, and deletes of unknown age, wait only a moment, so that one pass covers many slots. */
bool purge_is_due(const struct node *node, const struct purge_slot *slot)
{
    const struct purge_due *due = &slot->due;
    uint64_t age_ms = node->options.erase_deadline_ms / 2;
    if (slot->is_dropped && node->now_ms - slot->dropped_ms >= NODE_PURGE_DROPPED_MS)
        return true;
    if (due->since_ms == 0)
        return false;
    uint64_t known_for_ms = node->now_ms - due->known_ms; /* no wall clock can stop this */
    return due->is_urgent || space_is_low(node) || due->since_ms < node_ago_ms(node, age_ms) ||
           known_for_ms >= age_ms || (due->is_undated && known_for_ms >= NODE_PURGE_DROPPED_MS);
}

void purge_offer_overdue(const struct group *group, struct node_metrics *ret)
{
    const struct node *node = group->node;
    const struct purge_slot *slot = purge_slot_of(group);
    uint64_t deadline_ms = node->options.erase_deadline_ms;
    const char *blocked_by = purge_blocked_by(group);
    if (slot->due.since_ms != 0) {
        overdue_offer(ret, NODE_WORK_PURGE, (int32_t)group->slot,
                      MAX((int64_t)(node_ago_ms(node, deadline_ms) - slot->due.since_ms),
                          (int64_t)(node->now_ms - slot->due.known_ms - deadline_ms)),
                      blocked_by);
    }
    if (slot->install.blocked_by != NULL) {
        overdue_offer(ret, NODE_WORK_PURGE, (int32_t)group->slot,
                      (int64_t)(node->now_ms - deadline_ms) - slot->install.since_ms, slot->install.blocked_by);
    }
    if (slot->is_dropped) {
        uint64_t due_ms = slot->dropped_ms + NODE_PURGE_DROPPED_MS + deadline_ms;
        overdue_offer(ret, NODE_WORK_PURGE, (int32_t)group->slot, (int64_t)(node->now_ms - due_ms), blocked_by);
    }
}
