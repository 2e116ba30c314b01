/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster time. A node needs the clocks of a majority (I85), stops expiry after a large jump (I86), says when it waits
 * (I87), and waits no longer than it must (I88). I43 and I44 check the time itself.
 *
 *   trust N    the operator clears the alarm clock_jumped of node N
 */
#include <stdlib.h>
#include <string.h>

#include "node/state/clock.h"
#include "node_expect.h"
#include "wire/members.h"

enum {
    HEARD_MS = 11200, /* an answer counts for 10 s, and a node judges every 1,137 ms */
    JUMP_MS = 3600000,
    OFF_MS = 7 * 86400000, /* the jump that a node may accept at its start */
    FASTEST_RATE = 2,      /* of a boot clock */
    AGREE_SECONDS = 45
};

static bool has_alarm(const struct machine *machine, enum node_alarm_kind kind)
{
    struct node_alarm alarms[NODE_ALARM_KINDS];
    bool ret = false;
    for (uint32_t i = 0, count = node_get_alarms(machine->node, alarms); i < count; i++)
        ret |= alarms[i].kind == kind;
    return ret;
}

static bool refuses_step_back(const struct machine *machine)
{
    struct node_alarm alarms[NODE_ALARM_KINDS];
    bool ret = false;
    for (uint32_t i = 0, count = node_get_alarms(machine->node, alarms); i < count; i++)
        ret |= alarms[i].kind == NODE_ALARM_CLOCK_JUMPED && strstr(alarms[i].detail, "jumped back") != NULL;
    return ret;
}

static bool has_heard_majority(const struct machine *machine, uint64_t within_ms)
{
    uint32_t heard = 1;
    for (node_id id = 1; id <= machine->world->nodes; id++) {
        uint64_t heard_us = machine->clock_heard_us[id];
        heard += heard_us != 0 && (machine->mono_us + 1 - heard_us) / 1000 <= within_ms;
    }
    return heard * 2 > machine->world->nodes;
}

static void raise_trusted(struct world *world, uint64_t time_ms)
{
    if (time_ms > world->sim->trusted_ms) {
        world->sim->trusted_ms = time_ms;
        world->sim->trusted_us = world->now_us;
    }
}

void check_time(struct machine *machine)
{
    struct world *world = machine->world;
    uint64_t expiry_ms = node_ago_ms(machine->node, 0);
    bool is_known = time_is_known(machine->node);
    if (!world->options.has_handshakes) { /* all machines are members */
        if (is_known && !has_heard_majority(machine, UINT64_MAX))
            world_fail(world, "I85: node %llu has a time, but has not heard a majority", LLU(machine->id));
        if (expiry_ms != 0 && !has_heard_majority(machine, HEARD_MS))
            world_fail(world, "I85: node %llu lets things expire without a majority", LLU(machine->id));
    }
    uint64_t passed_ms = FASTEST_RATE * (world->now_us - world->sim->trusted_us) / 1000;
    uint64_t jump_ms = machine->history->has_expired ? JUMP_MS : OFF_MS;
    if (machine->history->has_trusted_time && expiry_ms > world->sim->trusted_ms + passed_ms + jump_ms + HEARD_MS)
        world_fail(world, "I86: node %llu lets things expire after a jump", LLU(machine->id));
    raise_trusted(world, expiry_ms);
    machine->history->has_trusted_time |= expiry_ms != 0;
    machine->history->has_expired |= expiry_ms != 0;
    if ((is_known && expiry_ms != 0) || node_history(machine->node) == 0)
        return;
    if (!has_alarm(machine, NODE_ALARM_CLOCK_UNCONFIRMED) && !has_alarm(machine, NODE_ALARM_CLOCK_JUMPED) &&
        machine->history->turns_without_alarm++ > 0) /* the turn in which it joins a cluster does not count */
        world_fail(world, "I87: node %llu waits for the clocks without an alarm", LLU(machine->id));
}

void check_time_restarted(struct machine *machine)
{
    struct store_value value;
    struct bytes bytes;
    store_value_init(&value);
    machine->history->has_trusted_time =
        store_get_slot_value(machine->store, NULL, 0, STORE_SLOT_TIME, &value, &bytes) == OK;
    machine->history->has_expired = false;
    machine->history->turns_without_alarm = 0;
    store_value_done(&value);
}

static bool trust(struct machine *machine)
{
    struct sim *sim = machine->world->sim;
    if (node_clear_alarm(machine->node, NODE_ALARM_CLOCK_JUMPED, NULL) != OK)
        return false;
    machine->history->has_trusted_time = false; /* so its next time is taken as it is */
    raise_trusted(machine->world, node_time_ms(machine->node));
    tally_add(&sim->events, "JUMP_TRUSTED", 1);
    return true;
}

enum step verb_trust(struct world *world, const struct words *words)
{
    uint64_t id;
    if (words->words_count < 2 || !word_to_number(words->word[1], &id) || world_machine(world, id) == NULL)
        return STEP_UNKNOWN;
    struct machine *machine = world_machine(world, id);
    return machine_is_live(machine) && trust(machine) ? STEP_OK : STEP_NOTHING;
}

void world_heal_clocks(struct world *world, const bool *in)
{
    const struct members *table = world_table(world);
    uint32_t members = 0, right = 0;
    for (node_id id = 1; id <= world->nodes; id++) {
        members += world_is_member(world, id) || (table != NULL && members_is_live(members_find(table, id)));
        right += world_is_member(world, id) && (in == NULL || in[id]) && world->machines[id].wall_shift_ms == 0;
    }
    for (node_id id = 1; right * 2 <= members && id <= world->nodes; id++)
        world->machines[id].wall_shift_ms = 0;
}

/* The operator clears the alarm of one node, and that must release all. Only a step back is confirmed on each node. The
 * operator also removes lost members if the clocks have no majority with them. */
enum step wait_time(struct world *world)
{
    bool has_cleared = false;
    for (int second = 0;; second++) {
        node_id waiting = 0;
        world_heal_clocks(world, NULL); /* members can still leave */
        for (node_id id = 1; id <= world->nodes; id++) {
            struct machine *machine = &world->machines[id];
            if (!world_is_member(world, id))
                continue;
            if (!machine_is_live(machine)) /* its next start may raise an alarm */
                waiting = id;
            if (!machine_is_live(machine) || node_history(machine->node) == 0)
                continue;
            bool is_confirmed = !has_alarm(machine, NODE_ALARM_CLOCK_UNCONFIRMED);
            if (refuses_step_back(machine))
                (void)trust(machine);
            else if (is_confirmed && !has_cleared && second >= AGREE_SECONDS / 2)
                has_cleared = trust(machine);
            if (!is_confirmed || has_alarm(machine, NODE_ALARM_CLOCK_JUMPED) || !time_is_trusted(machine->node) ||
                llabs((int64_t)(node_time_ms(machine->node) - world_true_ms(world))) > 2 * HEARD_MS)
                waiting = id;
        }
        if (waiting == 0)
            return STEP_OK;
        if (second == AGREE_SECONDS)
            return step_fail(world, "I88: node %llu still waits for the clocks", LLU(waiting));
        world_remove_lost_clock(world);
        /* A read that was made to fail earlier can stop its node only now. */
        if (!world_run(world, 1000) || !world_restart_all(world))
            return STEP_FAILED;
    }
}
