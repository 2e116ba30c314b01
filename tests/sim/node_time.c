/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster time. A node needs the clocks of a majority (I85), deletes by a time that follows them slowly (I86, I151), says
 * when it waits (I87), and waits no longer than it must (I88, I152). I43 and I44 check the time itself.
 *
 *   trust N                 the operator clears the alarm clock_jumped of node N
 *   elapse MS               time passes quickly on all machines
 *   freeze MS [off=1]       faults end; then all machines stand still, with their boot clocks, or are switched off
 */
#include <stdlib.h>

#include "node/state/clock.h"
#include "node_expect.h"
#include "node_witness.h"
#include "wire/members.h"

enum {
    HEARD_MS = 11200, /* an answer counts for 10 s, and a node judges every 1,137 ms */
    HOUR_MS = 3600000,
    CATCH_UP_RATE = 10,
    FASTEST_RATE = 2, /* of a boot clock */
    AGREE_SECONDS = 60
};

static bool has_alarm(const struct machine *machine, enum node_alarm_kind kind)
{
    struct node_alarm alarms[NODE_ALARM_KINDS];
    bool ret = false;
    for (uint32_t i = 0, count = node_get_alarms(machine->node, alarms); i < count; i++)
        ret |= alarms[i].kind == kind;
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

/* Returns the expiry time that a node can have now, if all had caught up as fast as they may. */
static uint64_t reach_ms(const struct world *world)
{
    return world->sim->reach_ms + CATCH_UP_RATE * FASTEST_RATE * (world->now_us - world->sim->reach_us) / 1000;
}

/* A node has taken this time as it is. */
static void believe(struct world *world, uint64_t time_ms)
{
    world->sim->is_wrong_believed |= llabs((int64_t)(time_ms - world_true_ms(world))) > 2 * HEARD_MS;
    world->sim->reach_ms = MAX(world->sim->reach_ms == 0 ? 0 : reach_ms(world), time_ms);
    world->sim->reach_us = world->now_us;
}

uint64_t world_early_ms(const struct world *world)
{
    enum { STALE_MS = 600000 }; /* a start with clocks that are behind continues from the stored time */
    const struct sim *sim = world->sim;
    if (sim->is_wrong_believed || sim->has_skewed_stamps)
        return UINT64_MAX / 2;
    uint64_t wrong_ms = sim->wrong_ms + (sim->are_clocks_wrong ? world_true_ms(world) - sim->watched_ms : 0);
    return CATCH_UP_RATE * wrong_ms + STALE_MS;
}

static void note_hiding(struct machine *machine)
{
    struct sim *sim = machine->world->sim;
    struct hiding hiding = node_hiding(machine->node);
    sim->hiding_ms = MAX(sim->hiding_ms, hiding.now_ms);
    if (!hiding.deletes_lag)
        sim->settled_ms = MAX(sim->settled_ms, hiding.now_ms);
}

void world_note_hiding(struct world *world)
{
    for (node_id id = 1; id <= world->nodes; id++)
        if (world->machines[id].node != NULL)
            note_hiding(&world->machines[id]);
}

bool world_deletes_lag(struct world *world)
{
    bool ret = false;
    for (node_id id = 1; id <= world->nodes; id++)
        ret |= world_is_member(world, id) && machine_is_live(&world->machines[id]) &&
               node_hiding(world_node(world, id)).deletes_lag;
    return ret;
}

/* I150: if all wall clocks agree, no node hides by an earlier time, whatever it has heard. */
static void check_hiding_time(struct machine *machine)
{
    struct world *world = machine->world;
    for (node_id id = 1; id <= world->nodes; id++)
        if (world->machines[id].wall_shift_ms != machine->wall_shift_ms)
            world->sim->agreed_us = world->now_us;

    /* A node can have followed the others before. */
    uint64_t wall_ms = (uint64_t)((int64_t)world_true_ms(world) + machine->wall_shift_ms);
    bool is_judged = world->sim->agreed_us == 0 || world->now_us - world->sim->agreed_us > 2 * HEARD_MS * 1000;
    if (is_judged && !world->sim->has_skewed_stamps && node_hiding(machine->node).now_ms + CLOCK_ERROR_MS < wall_ms)
        world_fail(world, "I150: node %llu hides by a time before that of all clocks", LLU(machine->id));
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
    if (expiry_ms != 0 && !machine->history->has_expiry_time)
        believe(world, expiry_ms);
    machine->history->has_expiry_time |= expiry_ms != 0;
    if (expiry_ms > reach_ms(world) + HEARD_MS && !world->sim->has_skewed_stamps)
        world_fail(world, "I86: the expiry time of node %llu runs too fast", LLU(machine->id));
    note_hiding(machine);
    check_hiding_time(machine);
    if ((is_known && expiry_ms != 0) || node_history(machine->node) == 0)
        return;
    if (!has_alarm(machine, NODE_ALARM_CLOCK_UNCONFIRMED) &&
        machine->history->turns_without_alarm++ > 0) /* the turn in which it joins a cluster does not count */
        world_fail(world, "I87: node %llu waits for the clocks without an alarm", LLU(machine->id));
}

void check_time_restarted(struct machine *machine)
{
    struct store_value value;
    struct bytes bytes;
    store_value_init(&value);
    machine->history->has_expiry_time =
        store_get_slot_value(machine->store, NULL, 0, STORE_SLOT_TIME, &value, &bytes) == OK;
    machine->history->turns_without_alarm = 0;
    store_value_done(&value);
}

static bool trust(struct machine *machine)
{
    struct sim *sim = machine->world->sim;
    if (node_clear_alarm(machine->node, NODE_ALARM_CLOCK_JUMPED, NULL) != OK)
        return false;
    machine->history->has_expiry_time = false; /* so its next time is taken as it is */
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

/* The operator clears the alarms, which takes less time than to wait. The operator also removes lost members if the clocks
 * have no majority with them. */
enum step wait_time(struct world *world)
{
    for (int second = 0;; second++) {
        node_id waiting = 0;
        bool lags = false;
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
            int64_t error_ms = (int64_t)(node_time_ms(machine->node) - world_true_ms(world));
            if (is_confirmed && second >= AGREE_SECONDS / 2)
                (void)trust(machine);
            if (!is_confirmed || has_alarm(machine, NODE_ALARM_CLOCK_JUMPED) ||
                node_hiding(machine->node).deletes_lag || llabs(error_ms) > 2 * HEARD_MS) {
                waiting = id;
                lags |= is_confirmed;
            }
        }
        if (waiting == 0)
            return STEP_OK;
        if (second == AGREE_SECONDS)
            return step_fail(world, "I88: node %llu still waits for the clocks", LLU(waiting));
        if (lags && second == AGREE_SECONDS * 2 / 3) /* a lag that is too small for the alarm */
            world_advance(world, TIME_ALARM_MS * UINT64_C(1000));
        world_remove_lost_clock(world);
        /* A read that was made to fail earlier can stop its node only now. */
        if (!world_run(world, 1000) || !world_restart_all(world))
            return STEP_FAILED;
    }
}

static bool elapse(struct world *world, uint64_t ms)
{
    enum { STEP_MS = HOUR_MS / 3, LOOK_MS = 2500 };
    for (; ms > 0; ms -= MIN(ms, STEP_MS)) {
        world_advance(world, MIN(ms, STEP_MS) * 1000);
        if (!world_run(world, LOOK_MS))
            return false;
    }
    return true;
}

enum step verb_elapse(struct world *world, const struct words *words)
{
    uint64_t ms;
    if (words->words_count < 2 || !word_to_number(words->word[1], &ms))
        return STEP_UNKNOWN;
    return elapse(world, ms) ? STEP_OK : STEP_FAILED;
}

static void check_all_states(struct world *world)
{
    for (node_id id = 1; id <= world->nodes; id++) {
        if (!world_is_member(world, id) || !machine_is_live(&world->machines[id]))
            continue;
        check_hiding_time(&world->machines[id]);
        for (slot_id slot = 0; slot < world->slots; slot++)
            check_state(&world->machines[id], slot);
    }
}

static uint32_t count_jump_alarms(struct world *world)
{
    uint32_t ret = 0;
    for (node_id id = 1; id <= world->nodes; id++)
        ret += world_is_member(world, id) && machine_is_live(&world->machines[id]) &&
               has_alarm(&world->machines[id], NODE_ALARM_CLOCK_JUMPED);
    return ret;
}

/* I152. After more than a night, the time is left to `converge` and its operator. */
enum step verb_freeze(struct world *world, const struct words *words)
{
    uint64_t ms;
    if (words->words_count < 2 || !word_to_number(words->word[1], &ms))
        return STEP_UNKNOWN;
    enum step step = world_converge(world, /* within_ticks */ 900);
    if (step != STEP_OK)
        return step;

    bool is_off = words_number(words, "off", 0) != 0;
    for (node_id id = 1; id <= world->nodes; id++) {
        world->machines[id].wall_shift_ms = 0;
        if (is_off && world->machines[id].node != NULL)
            world_stop(world, id);
    }
    world->now_us += ms * 1000;
    world->sim->reach_us += ms * 1000;
    if (is_off && !world_restart_all(world))
        return STEP_FAILED;
    check_all_states(world); /* before any node has had a turn */

    if (!world_run(world, 2 * HEARD_MS))
        return STEP_FAILED;
    check_all_states(world);
    if (ms > 2 * TIME_ALARM_MS && count_jump_alarms(world) == 0)
        return step_fail(world, "I152: no alarm says that deletes lag");
    if (ms > 8 * HOUR_MS)
        return STEP_OK;

    if (!elapse(world, ms / 8) || !world_run(world, HEARD_MS))
        return STEP_FAILED;
    if (count_jump_alarms(world) > 0 || world_deletes_lag(world))
        return step_fail(world, "I152: deletes still lag");
    tally_add(&world->sim->events, "CAUGHT_UP", 1);
    return wait_expired(world);
}
