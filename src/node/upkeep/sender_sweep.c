/* SPDX-License-Identifier: Apache-2.0 */
/* Removes, in the background, the names of users who have no message left in a channel. This file schedules the search
 * for their user rows, and proposes the DROP_SENDERS commands that remove them (msg/apply/senders.c).
 *
 * Time is divided into periods of erasure.deadline, and a slot is swept once in each. A sweep that is interrupted
 * begins again. The first sweep of a term examines all channels, and later ones only what the one before has left.
 *
 * A DROP_SENDERS command contains names, and is stored in the Raft log. Suppose that a sweep reads a name, and a
 * DELETE_JOB or FORGET entry then erases that name. The sweep's command would write the name to disk again, while the
 * cluster reports it as erased. So a command is proposed only if its rows were read after the last such entry in the
 * leader's log was applied. Otherwise the step is repeated. */
#include <stdlib.h>

#include "base/alloc.h"
#include "base/hash.h"
#include "msg/sweep.h"
#include "node/calls/calls.h"
#include "node/disk/background.h"
#include "node/health/fail.h"
#include "node/limits.h"
#include "node/state/clock.h"
#include "node/upkeep/state.h"

/* After this many commands, the sweep waits until they are applied, so that clients' commands queue behind only a
 * few. */
enum { PROPOSALS_PER_WAIT = 4 };

struct swept_slot {
    /* The periods are shifted by a random time, so that the slots are not due together, and a node that restarts at the
     * same time each day does not always miss the same one. */
    uint64_t period_shift;
    uint64_t period;             /* in which the last complete sweep began, or in which this node started */
    raft_index swept_at_index;   /* the applied index when that sweep began; 0: no sweep, or it has met damage */
    struct msg_sweep_rest *rest; /* owned; what that sweep has left. NULL: all */
    raft_term term;              /* of that sweep */
};

struct sender_sweep {
    struct swept_slot *slots; /* owned */
    uint32_t slots_count;
    bool has_periods; /* `period_shift` and `period` are set */
    slot_id slot;     /* of the current sweep, or of the last one */

    struct msg_sweep *search;         /* owned; NULL: no sweep is running */
    raft_term term;                   /* in which it began */
    struct swept_slot slot_when_done; /* replaces the slot's entry when the sweep is complete */
    raft_index awaited_index;         /* the next step waits until this entry is applied */
    uint32_t proposed_since_wait;     /* the commands that were proposed since that entry */
    uint64_t retry_ms;                /* after a refused proposal, the next step waits for this time */

    /* While is_busy, the background thread owns `search` and the fields below. */
    bool is_busy;
    struct node_background_task task;
    struct msg_swept found;
    enum err err;
    struct why why;
};

static bool may_sweep(const struct group *group)
{
    return group->role == RAFT_LEADER && !group->is_undecided && !replica_is_halted(group);
}

/* Whether the sweep can continue. In another term, the rows that it has read may have been replaced by an install. */
static bool can_continue(const struct sender_sweep *sweep, const struct group *group)
{
    return may_sweep(group) && raft_current_term(group->raft) == sweep->term;
}

static void end_sweep(struct sender_sweep *sweep)
{
    msg_sweep_free(sweep->search);
    sweep->search = NULL;
}

/* ---- which slot is due ----------------------------------------------------------------------- */

static uint64_t current_period(const struct node *node, const struct swept_slot *slot)
{
    uint64_t length_ms = MAX(node->options.erase_deadline_ms, 1);
    return (node_time_ms(node) + slot->period_shift % length_ms) / length_ms;
}

/* Sets up a sweep of the slot. sender_sweep_turn then starts its steps. */
static void begin_sweep(struct sender_sweep *sweep, struct group *group)
{
    const struct swept_slot *slot = &sweep->slots[group->slot];
    struct raft_status status;
    raft_status(group->raft, &status);

    sweep->slot = group->slot;
    sweep->term = raft_current_term(group->raft);
    const struct msg_sweep_rest *rest = slot->term == sweep->term ? slot->rest : NULL;
    sweep->search = msg_sweep_new(group->node->msg, group->slot, MSG_SWEEP_WINDOW, rest);

    /* The slot is due again when both the period and its applied index have changed, so note their current values.
     * step_done copies them to sweep->slots only at the end, so that an interrupted sweep does not count. */
    sweep->slot_when_done = (struct swept_slot){.period_shift = slot->period_shift,
                                                .period = current_period(group->node, slot),
                                                .swept_at_index = group->applied,
                                                .term = sweep->term};
    sweep->awaited_index = 0;
    sweep->proposed_since_wait = 0;

    /* This node tracks only the removals of names that it has proposed itself, and an earlier leader may have proposed
     * others. So assume that the log's last entry erases names. */
    group->last_name_removal = status.last.index;
}

static void begin_next_due_sweep(struct node *node, struct sender_sweep *sweep)
{
    for (uint32_t i = 1; i <= node->groups_count; i++) {
        struct group *group = &node->groups[(sweep->slot + i) % node->groups_count];
        const struct swept_slot *slot = &sweep->slots[group->slot];

        /* A slot is due in each new period, unless it has applied nothing since its last sweep: only a log entry can
         * change what a sweep finds. */
        if (may_sweep(group) && group->applied != slot->swept_at_index && current_period(node, slot) != slot->period) {
            begin_sweep(sweep, group);
            return;
        }
    }
}

/* Gives each slot its random shift, and notes its current period, so that its first sweep is due in the next one. The
 * cluster time must be known. */
static void init_periods(const struct node *node, struct sender_sweep *sweep)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct swept_slot *slot = &sweep->slots[i];
        slot->period_shift = hash64_of(bytes_of(&i, sizeof(i)), node_time_ms(node)); /* serves as a random number */
        slot->period = current_period(node, slot);
    }
    sweep->has_periods = true;
}

void sender_sweep_each_second(struct node *node)
{
    struct sender_sweep *sweep = node->upkeep->sender_sweep;
    if (!time_is_known(node))
        return;

    if (!sweep->has_periods)
        init_periods(node, sweep);

    if (sweep->search == NULL)
        begin_next_due_sweep(node, sweep);
}

/* ---- steps ----------------------------------------------------------------------------------- */

static struct command command_of(const struct sender_sweep *sweep)
{
    return (struct command){.kind = COMMAND_DROP_SENDERS, .drop_senders = sweep->found.command};
}

/* Finds the next names to remove. If there are any, checks that the command that removes them would not halt the slot
 * on a damaged row. Thread: background */
static void step_run(struct node_background_task *task)
{
    struct sender_sweep *sweep = CONTAINER_OF(task, struct sender_sweep, task);
    sweep->err = msg_sweep_step(sweep->search, &sweep->found, &sweep->why);
    if (sweep->err != OK || sweep->found.command.users_count == 0)
        return;

    const struct command command = command_of(sweep);
    sweep->err = upkeep_check_command(&task->node->groups[sweep->slot], &command, &sweep->why);
}

/* Proposes the command that a step has found. If it is not proposed, the next step finds it again. */
static void propose(struct sender_sweep *sweep, struct group *group)
{
    /* The command could put an erased name back into the log (see the top of this file). */
    if (sweep->found.applied_index < group->last_name_removal) {
        sweep->awaited_index = group->last_name_removal;
        return;
    }

    const struct command command = command_of(sweep);
    struct raft_pos pos;
    if (route_propose_own(group, &command, &pos) != OK) {
        sweep->retry_ms = group->node->now_ms + NODE_SECOND_MS;
        return;
    }

    /* Confirm the command, so that the next step searches beyond these names. */
    msg_sweep_confirm(sweep->search);
    sweep->proposed_since_wait++;
    if (sweep->proposed_since_wait == PROPOSALS_PER_WAIT) {
        sweep->awaited_index = pos.index;
        sweep->proposed_since_wait = 0;
    }
}

static void step_done(struct node_background_task *task)
{
    struct sender_sweep *sweep = CONTAINER_OF(task, struct sender_sweep, task);
    struct group *group = &task->node->groups[sweep->slot];
    sweep->is_busy = false;

    if (sweep->err == ERR_DISK_FAILED)
        node_fail(task->node, sweep->err, sweep->why.text);
    if (sweep->err == ERR_DISK_FAILED || !can_continue(sweep, group)) {
        end_sweep(sweep);
        return;
    }

    /* Damaged rows have either stopped the sweep (any other error) or were skipped (has_damage). The sweep may have
     * missed names, so it must be repeated in the next period. Normally a slot is not swept again while its applied
     * index equals swept_at_index, so reset that field. */
    if (sweep->err != OK || sweep->found.has_damage) {
        sweep->slot_when_done.swept_at_index = 0;
        damage_found(task->node, group->slot);
    }

    /* Record a finished sweep as done for this period. Do the same for a failed sweep, which would otherwise begin
     * again at once. An unfinished sweep gets its next step from sender_sweep_turn. */
    if (sweep->err != OK || sweep->found.is_done) {
        free(sweep->slots[sweep->slot].rest);
        sweep->slots[sweep->slot] = sweep->slot_when_done;
        if (sweep->slot_when_done.swept_at_index != 0)
            sweep->slots[sweep->slot].rest = msg_sweep_copy_rest(sweep->search);
        end_sweep(sweep);
        begin_next_due_sweep(task->node, sweep);
    } else if (sweep->found.command.users_count > 0 && can_continue(sweep, group)) {
        propose(sweep, group);
    }
}

static void step_forget(struct node_background_task *task)
{
    CONTAINER_OF(task, struct sender_sweep, task)->is_busy = false;
}

void sender_sweep_turn(struct node *node)
{
    struct sender_sweep *sweep = node->upkeep->sender_sweep;
    if (sweep->search == NULL || sweep->is_busy || node->is_failed || node->has_begun_drain)
        return;

    const struct group *group = &node->groups[sweep->slot];
    if (!can_continue(sweep, group)) {
        end_sweep(sweep);
    } else if (group->applied >= sweep->awaited_index && node->now_ms >= sweep->retry_ms) {
        sweep->is_busy = true;
        background_submit(node, &sweep->task);
    }
}

struct sender_sweep *sender_sweep_new(uint32_t slots)
{
    struct sender_sweep *sweep = alloc_zero(sizeof(*sweep));
    sweep->slots = alloc_array(slots, sizeof(*sweep->slots));
    sweep->slots_count = slots;
    sweep->task = (struct node_background_task){
        .worker = NODE_BACKGROUND_CATCHUP, .run = step_run, .done = step_done, .forget = step_forget};
    return sweep;
}

void sender_sweep_free(struct sender_sweep *sweep)
{
    end_sweep(sweep);
    for (uint32_t i = 0; i < sweep->slots_count; i++)
        free(sweep->slots[i].rest);
    free(sweep->slots);
    free(sweep);
}
