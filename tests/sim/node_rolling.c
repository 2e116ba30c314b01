/* SPDX-License-Identifier: Apache-2.0 */
/* A rolling restart that looks only at the readiness of the nodes, as a StatefulSet does (I74 to I82). */
#include <stdio.h>
#include <string.h>

#include "node_clients.h"
#include "node_expect.h"
#include "node_witness.h"

enum { STEP_MS = 100, SEND_EACH_MS = 500, READY_MS = 300000 };
enum { NOTICE_MS = 15000 }; /* a node may report ready for this long after a fault has begun */

/* The checks of /readyz?exclude=leaders that depend on other nodes. */
static bool is_ready(struct world *world, node_id id)
{
    struct node_cluster cluster;
    if (!machine_is_live(&world->machines[id]))
        return false;
    node_get_cluster(world_node(world, id), &cluster);
    return cluster.rejection == OK && !cluster.readiness.is_joining && cluster.readiness.slots_behind == 0;
}

/* Lets a step of time pass. Now and then a node other than `without` gets a message. */
static bool run_step(struct world *world, node_id without)
{
    uint64_t step = world->now_us / 1000 / STEP_MS, number = step / (SEND_EACH_MS / STEP_MS);
    struct machine *machine = &world->machines[number % world->nodes + 1];
    if (step % (SEND_EACH_MS / STEP_MS) == 0 && machine->id != without && machine_is_live(machine) &&
        world_is_member(world, machine->id)) {
        char line[96];
        struct words words;
        snprintf(line, sizeof(line), "send %llu between%llu \"r\" count=2 timeout=2000", LLU(machine->id),
                 LLU(number / world->nodes % (4 * world->slots)));
        words_parse(&words, line);
        (void)clients_send(world->sim->clients, machine, &words);
        machine_turn(machine);
    }
    return world_run(world, STEP_MS);
}

/* I82 */
static enum step wait_ready(struct world *world)
{
    for (uint64_t waited_ms = 0;; waited_ms += STEP_MS) {
        node_id late = 0;
        for (node_id id = 1; id <= world->nodes; id++)
            if (world_is_member(world, id) && !is_ready(world, id))
                late = id;
        if (late == 0)
            return STEP_OK;
        if (waited_ms >= READY_MS)
            return step_fail(world, "I82: node %llu does not become ready", LLU(late));
        if (!run_step(world, 0) || !world_restart_all(world))
            return STEP_FAILED;
    }
}

/* The voters of a slot, by the replica that has applied most. Returns false if the slot cannot spare one of them: it
 * has fewer than three, one has lost its disk, or they are changing. */
static bool get_voters(struct world *world, slot_id slot, struct raft_config *ret)
{
    struct raft_status best = {0}, status;
    for (node_id id = 1; id <= world->nodes; id++) {
        if (!machine_is_live(&world->machines[id]) || !world_is_member(world, id))
            continue;
        node_group_status(world_node(world, id), slot, &status);
        if (status.applied >= best.applied)
            best = status;
    }
    *ret = best.config;
    bool can_spare = ret->voters_count >= 3 && ret->voters_old_count == 0 && world_is_settled(world, slot, &best);
    for (uint8_t i = 0; i < ret->voters_count; i++)
        can_spare &= world_is_member(world, ret->voters[i]);
    return can_spare;
}

/* I74. marks: for each node, what the slots had applied when it returned. Returns whether all slots can spare a voter. */
static bool check_majorities(struct world *world, node_id without, raft_index marks[][WORLD_SLOTS_MAX])
{
    bool can_spare = true;
    for (slot_id slot = 0; slot < world->slots; slot++) {
        struct raft_config config;
        struct raft_status status;
        uint32_t complete = 0;
        if (!get_voters(world, slot, &config)) {
            can_spare = false;
            continue;
        }
        for (uint8_t i = 0; i < config.voters_count; i++) {
            node_group_status(world_node(world, config.voters[i]), slot, &status);
            complete += config.voters[i] != without && !status.installing && !status.amnesia && !status.quarantined &&
                        status.applied >= marks[config.voters[i]][slot];
        }
        if (complete <= config.voters_count / 2u)
            world_fail(world, "I74: all nodes are ready, but slot %u has no majority without node %llu", slot,
                       LLU(without));
    }
    return can_spare;
}

static bool has_damage(const struct world *world, node_id id)
{
    return world->machines[id].history->was_damaged || world->machines[id].history->has_bad_block;
}

/* I81 */
static bool stay_down(struct world *world, node_id down, uint64_t ms, bool can_spare)
{
    for (uint64_t waited_ms = 0; waited_ms < ms; waited_ms += STEP_MS) {
        if (!run_step(world, down))
            return false;
        for (node_id id = 1; can_spare && id <= world->nodes; id++)
            if (id != down && world_is_member(world, id) && !has_damage(world, id) && !is_ready(world, id))
                world_fail(world, "I81: node %llu is not ready while node %llu is down", LLU(id), LLU(down));
    }
    return world->error[0] == '\0';
}

enum step verb_rolling(struct world *world, const struct words *words)
{
    raft_index marks[WORLD_NODES_MAX + 1][WORLD_SLOTS_MAX] = {{0}};
    if (!world_heal_all(world) || !world_run(world, NOTICE_MS) || !world_restart_all(world))
        return STEP_FAILED;
    for (node_id id = 1; id <= world->nodes; id++)
        if (world_has_lost_disk(world, id))
            return STEP_NOTHING;
    for (node_id id = world->nodes; id > 0; id--) {
        if (wait_ready(world) != STEP_OK)
            return STEP_FAILED;
        if (!world_is_member(world, id))
            continue;
        bool can_spare = check_majorities(world, id, marks);
        if (words_number(words, "kill", 0) != 0)
            world_crash(world, id, MEMDISK_KEEP_ALL);
        else
            world_stop(world, id);
        if (!stay_down(world, id, words_number(words, "down", 0), can_spare))
            return STEP_FAILED;
        for (slot_id slot = 0; slot < world->slots; slot++)
            marks[id][slot] = world->sim->witness->slots[slot].applied;
        if (!world_restart_all(world))
            return STEP_FAILED;
        tally_add(&world->sim->events, "ROLLED", can_spare);
    }
    return wait_ready(world);
}

enum step expect_ready(struct world *world, const struct words *words)
{
    uint64_t id;
    if (words->words_count < 3 || !word_to_number(words->word[2], &id) || world_machine(world, id) == NULL)
        return STEP_UNKNOWN;
    bool want = words->words_count < 4 || strcmp(words->word[3], "no") != 0;
    bool is = is_ready(world, id);
    if (is && words_number(words, "leaders", 0) != 0) {
        struct node_cluster cluster;
        node_get_cluster(world_node(world, id), &cluster);
        is = cluster.readiness.slots_unled == 0;
    }
    return is == want ? STEP_OK : step_fail(world, "node %llu is%s ready", LLU(id), want ? " not" : "");
}
