/* SPDX-License-Identifier: Apache-2.0 */
/* A replica that has lost a row finds less than there is. Other replicas notice that, but a slot's only voter must read
 * all its rows. One check serves all who have asked before it began, and the slots take turns. Nothing is stored, so
 * after a restart the first certificate waits for a check again. */
#include "node/upkeep/self_check.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "node/disk/background.h"
#include "node/health/alarm.h"
#include "node/health/fail.h"
#include "node/limits.h"
#include "node/upkeep/state.h"
#include "sys/log.h"

struct checked_slot {
    raft_index intact_index;  /* the rows have passed a check at this log index or later; 0: not since startup */
    raft_index wanted_index;  /* someone waits for intact_index to reach this one; 0: no one */
    uint64_t refuted_reports; /* group->damage_reports when the last check that has passed began */
    uint64_t retry_ms, retry_delay_ms; /* after a check that has failed */
};

struct self_check {
    struct checked_slot *slots; /* owned */
    slot_id next_slot;
    uint64_t passed_count;
    bool has_ended; /* the node stops */

    /* The node runs one check at a time. */
    struct group *group;              /* NULL: none is pending */
    raft_index index;                 /* applied when it began */
    uint64_t reports;                 /* group->damage_reports then */
    atomic_bool is_pending, must_end; /* Thread: any */

    /* Owned by the background thread while the check is pending. */
    struct node_background_task task;
    struct msg_check found;
    enum err err;
    struct why why;
};

static struct checked_slot *checked_slot_of(const struct group *group)
{
    return &group->node->upkeep->self_check->slots[group->slot];
}

const char *self_check_find_fault(enum err err, const struct why *why, const struct msg_check *found)
{
    if (err != OK)
        return why->text;
    if (!found->is_consistent)
        return found->inconsistency;
    if (!hash128_is_equal(found->stored, found->recomputed))
        return "the rows do not match their digest";
    return NULL;
}

void self_check_report_fault(struct group *group, raft_index index, const char *fault)
{
    atomic_fetch_add(&group->damage_reports, 1);
    alarm_raise(group->node, NODE_ALARM_CORRUPT, "slot %u: a check found damaged rows: %s", group->slot, fault);
    log_error("node", "a check found damaged rows", "slot=%u index=%" PRIu64 " detail=%s", group->slot, index,
              LOG_QUOTED(fault));
}

static void start_next(struct node *node);

bool self_check_knows_of_damage(const struct group *group)
{
    return atomic_load(&group->damage_reports) != checked_slot_of(group)->refuted_reports || replica_is_halted(group) ||
           atomic_load(&group->is_diverged) || atomic_load(&group->is_undecided) || group->node->has_damaged_table;
}

bool self_check_has_passed(struct group *group, raft_index index)
{
    struct checked_slot *slot = checked_slot_of(group);
    bool is_reported = atomic_load(&group->damage_reports) != slot->refuted_reports;
    if (is_reported || slot->intact_index < index) {
        slot->wanted_index = MAX(slot->wanted_index, MAX(index, 1));
        start_next(group->node);
    }
    return slot->intact_index >= index && !self_check_knows_of_damage(group);
}

static bool goes_on(uint64_t bytes, void *arg)
{
    const struct self_check *check = arg;
    (void)bytes;
    return !atomic_load(&check->must_end);
}

/* Reads at full speed, because a person waits, and the snapshot delays purges. Thread: background */
static void read_rows(struct node_background_task *task)
{
    struct self_check *check = CONTAINER_OF(task, struct self_check, task);
    check->err = msg_recompute_paced(task->node->msg, check->group->slot, /* snapshot */ NULL, goes_on, check,
                                     &check->found, &check->why);
}

static void forget(struct node_background_task *task)
{
    struct self_check *check = CONTAINER_OF(task, struct self_check, task);
    check->group = NULL;
    atomic_store(&check->is_pending, false);
}

static void record_result(struct group *group, struct self_check *check)
{
    struct checked_slot *slot = checked_slot_of(group);
    const char *fault = self_check_find_fault(check->err, &check->why, &check->found);
    if (fault != NULL) {
        self_check_report_fault(group, check->index, fault);
        slot->retry_delay_ms =
            MIN(MAX(2 * slot->retry_delay_ms, (uint64_t)NODE_RECHECK_MS), (uint64_t)NODE_RECHECK_MAX_MS);
        slot->retry_ms = group->node->now_ms + slot->retry_delay_ms;
        slot->wanted_index = 0; /* whoever still waits asks again */
        return;
    }

    slot->intact_index = check->index;
    slot->refuted_reports = check->reports;
    slot->retry_delay_ms = 0;
    if (slot->wanted_index <= check->index)
        slot->wanted_index = 0;
    check->passed_count++;
}

static void read_done(struct node_background_task *task)
{
    struct self_check *check = CONTAINER_OF(task, struct self_check, task);
    struct group *group = check->group;
    forget(task);

    if (check->err == ERR_DISK_FAILED) {
        node_fail(group->node, check->err, check->why.text);
        return;
    }

    bool has_read_replica = !atomic_load(&check->must_end) && replica_is_complete(group);
    if (has_read_replica && (check->err == OK || check->err == ERR_CORRUPT))
        record_result(group, check);
    else
        checked_slot_of(group)->wanted_index = 0;
    start_next(group->node);
}

static void start_next(struct node *node)
{
    struct self_check *check = node->upkeep->self_check;
    for (uint32_t i = 0; check->group == NULL && !check->has_ended && i < node->groups_count; i++) {
        struct group *group = &node->groups[check->next_slot];
        const struct checked_slot *slot = checked_slot_of(group);
        check->next_slot = (check->next_slot + 1) % node->groups_count;
        if (slot->wanted_index == 0 || node->now_ms < slot->retry_ms || !replica_is_complete(group))
            continue;

        check->group = group;
        check->index = group->applied;
        check->reports = atomic_load(&group->damage_reports);
        atomic_store(&check->must_end, false);
        atomic_store(&check->is_pending, true);
        check->task = (struct node_background_task){
            .worker = NODE_BACKGROUND_CHECK, .run = read_rows, .done = read_done, .forget = forget};
        background_submit(node, &check->task);
    }
}

void self_check_on_rows_replaced(struct group *group)
{
    struct checked_slot *slot = checked_slot_of(group);
    struct self_check *check = group->node->upkeep->self_check;
    if (check->group == group)
        atomic_store(&check->must_end, true);
    slot->intact_index = slot->wanted_index = 0;
    slot->retry_ms = slot->retry_delay_ms = 0;
    slot->refuted_reports = atomic_load(&group->damage_reports);
}

void self_check_end(struct node *node)
{
    node->upkeep->self_check->has_ended = true;
    atomic_store(&node->upkeep->self_check->must_end, true);
}

uint64_t self_check_count_passed(const struct node *node)
{
    return node->upkeep->self_check->passed_count;
}

bool self_check_is_pending(const struct node *node)
{
    return atomic_load(&node->upkeep->self_check->is_pending);
}

struct self_check *self_check_new(uint32_t slots)
{
    struct self_check *check = alloc_zero(sizeof(*check));
    check->slots = alloc_array(slots, sizeof(*check->slots));
    return check;
}

void self_check_free(struct self_check *check)
{
    assert(check->group == NULL);
    free(check->slots);
    free(check);
}
