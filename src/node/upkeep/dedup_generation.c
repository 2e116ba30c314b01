/* SPDX-License-Identifier: Apache-2.0 */
/* Makes dedup rows expire after dedup_window_ms, a generation at a time. Every quarter of the window, the leader
 * proposes a Raft command that starts a new generation. The same command removes the generations that are older than
 * the whole window.
 *
 * After the clocks were set back, the newest generation can be dated in the future, and nothing would expire until that
 * date. The leader then proposes a new generation, which resets the dates of the earlier ones to the current time. The
 * leader first waits for FUTURE_WAIT_MS, because the clock of a machine that was suspended is behind for some seconds,
 * and using that time would make rows expire early. */
#include "node/calls/calls.h"
#include "node/health/fail.h"
#include "node/state/clock.h"
#include "node/upkeep/state.h"
#include "wire/command.h"

enum {
    CHECKS_PER_GENERATION = 8, /* how often the leader checks whether a new generation is due */
    INTERVAL_MAX_MS = 60000,   /* it also checks at least once in this time */
    FUTURE_WAIT_MS = 60000     /* how long a generation must stay dated in the future before the leader acts */
};

static void prefetch_state(struct node *node, slot_id slot, uint64_t unused)
{
    (void)unused;
    enum err err = msg_get_slot_state(node->msg, slot, &(struct msg_slot_state){0}, NULL);
    (void)err;
}

void dedup_generation_each_second(struct group *group, uint64_t time_ms)
{
    struct node *node = group->node;
    struct slot_upkeep *upkeep = upkeep_of(group);
    if (group->role != RAFT_LEADER || !time_is_confirmed(node)) {
        upkeep->future_since_ms = 0;
        return;
    }

    uint64_t window_ms = node->options.dedup_window_ms;
    uint64_t quarter_ms = window_ms / 4;
    if (quarter_ms == 0 || replica_is_halted(group))
        return;

    uint64_t interval_ms = MIN(quarter_ms / CHECKS_PER_GENERATION, (uint64_t)INTERVAL_MAX_MS);
    if (node->now_ms - upkeep->generation_checked_ms < interval_ms)
        return;

    if (!reads_are_ready(&upkeep->generation_gate, group, prefetch_state, /* arg */ 0))
        return;
    upkeep->generation_checked_ms = node->now_ms;

    struct msg_slot_state state;
    struct why why;
    enum err err = msg_get_slot_state(node->msg, group->slot, &state, &why);
    if (err == ERR_CORRUPT)
        damage_found(node, group->slot);
    else if (err != OK)
        node_fail(node, err, why.text);
    if (err != OK)
        return;

    /* If the newest generation is at least quarter_ms in the future, wait for FUTURE_WAIT_MS (see the top of this
     * file). future_since_ms is the start of this wait, or 0. */
    if (state.dedup_started_ms < time_ms + quarter_ms)
        upkeep->future_since_ms = 0;
    else if (upkeep->future_since_ms == 0)
        upkeep->future_since_ms = node->now_ms;
    bool is_future = upkeep->future_since_ms != 0 && node->now_ms - upkeep->future_since_ms >= FUTURE_WAIT_MS;

    /* A slot without dedup rows needs no new generation. */
    bool is_old = time_ms >= state.dedup_started_ms + quarter_ms;
    if (state.dedup_rows > 0 && (is_old || is_future)) {
        /* The window counts back from the time of the command, but must end at the expiry time. */
        uint64_t expiry_ms = time_of_expiry_ms(node), lag_ms = time_ms - MIN(time_ms, expiry_ms);
        struct command command = {.kind = COMMAND_DEDUP_GENERATION,
                                  .dedup_generation = {.window_ms = window_ms + lag_ms}};
        struct raft_pos pos;
        (void)route_propose_own(group, &command, &pos); /* if refused, the next check retries */
    }
}
