/* SPDX-License-Identifier: Apache-2.0 */
/* Admission control: limits how many commands from its own clients a node has in progress. At the limit, the node
 * refuses new commands at once (QUEUE_FULL), so that the accepted ones are answered in time. Reads do not count:
 * they are short and do not wait for a sync.
 *
 * The limit (calls->window) is at most `submit_max_commands`. At each tick it shrinks by an eighth if more than one in
 * 16 commands were late (took longer than NODE_ADMIT_TARGET_MS), and by half if most were. Otherwise it grows by an
 * eighth. It never falls below NODE_ADMIT_MIN, so that a slow disk alone cannot lock out a few clients. The limit does
 * not change while no command is answered, for example without a leader. */
#include "node/calls/state.h"
#include "node/limits.h"

static uint64_t admission_window(const struct node *node)
{
    return atomic_load_explicit(&node->calls->window, memory_order_relaxed);
}

bool admission_is_full(const struct node *node)
{
    return atomic_load_explicit(&node->calls->commands_in_progress, memory_order_relaxed) >= admission_window(node);
}

bool admission_try_admit(struct node *node, struct node_call *call)
{
    call->priv.is_admitted = call->kind == NODE_CALL_COMMAND;
    if (!call->priv.is_admitted)
        return true;

    /* Count first, and undo that at the limit. So threads that come at the same time cannot exceed the limit
     * together. */
    if (atomic_fetch_add(&node->calls->commands_in_progress, 1) < admission_window(node))
        return true;
    admission_release(node, call);
    return false;
}

void admission_release(struct node *node, struct node_call *call)
{
    if (call->priv.is_admitted) {
        atomic_fetch_sub(&node->calls->commands_in_progress, 1);
        call->priv.is_admitted = false;
    }
}

void admission_note_latency(struct node *node, const struct node_call *call)
{
    if (!call->priv.is_admitted)
        return;
    uint64_t now_us = node->now_ms * 1000; /* the time of this turn is precise enough */
    node->calls->commands_ended++;
    if (now_us > call->priv.started_us + NODE_ADMIT_TARGET_MS * 1000)
        node->calls->commands_late++;
}

void admission_tick(struct node *node)
{
    struct calls *calls = node->calls;
    if (calls->commands_ended == 0)
        return;

    uint64_t window_max = node->options.submit_max_commands;
    uint64_t window_min = MIN(window_max, NODE_ADMIT_MIN);
    uint64_t window = atomic_load_explicit(&calls->window, memory_order_relaxed);

    bool are_many_late = calls->commands_late * NODE_ADMIT_LATE_ONE_OF > calls->commands_ended;
    bool are_most_late = calls->commands_late * 2 > calls->commands_ended;
    if (!are_many_late)
        window += window / 8 + 1; /* at least by 1 */
    else if (are_most_late)
        window -= window / 2;
    else
        window -= window / 8;

    window = MIN(window, window_max);
    window = MAX(window, window_min);
    atomic_store_explicit(&calls->window, window, memory_order_relaxed);

    calls->commands_ended = calls->commands_late = 0;
}
