/* SPDX-License-Identifier: Apache-2.0 */
/* Nodes that lose their volumes, and replace themselves (spares=). A machine stands for a data directory. When a node
 * loses one, its machine is away: no other can reach it. A spare machine takes its name and address, with an empty disk. */
#include <stdio.h>
#include <string.h>

#include "node_expect.h"
#include "node_sim.h"

static bool is_blank(const struct machine *machine)
{
    return machine->node != NULL && cluster_identity_is_none(node_identity(machine->node));
}

bool world_is_spare(const struct world *world, node_id id)
{
    return id > world->nodes - world->sim->spares;
}

static void take_away(struct machine *machine)
{
    struct world *world = machine->world;
    world_crash(world, machine->id, MEMDISK_KEEP_ALL);
    machine->is_away = true;
    for (node_id to = 1; to <= world->nodes; to++) {
        world_drop_link(world, machine->id, to);
        world_drop_link(world, to, machine->id);
    }
    world->sim->wiped_us = world->now_us;
}

static struct machine *read_machine(struct world *world, const struct words *words)
{
    uint64_t id;
    bool is_valid = words->words_count >= 2 && word_to_number(words->word[1], &id) && world->sim->spares > 0;
    return is_valid ? world_machine(world, id) : NULL;
}

static bool may_lose(struct world *world, node_id id)
{
    return world_may_lose_disk(world, id) && !world_was_just_changed(world);
}

/* lose NAME [force=1]: the node starts again with an empty disk. No effect if a slot would lose its majority, except with
 * force=1: then the old disk returns when the faults end, if the cluster may still need it. */
enum step verb_lose(struct world *world, const struct words *words)
{
    struct machine *named = read_machine(world, words), *spare = NULL;
    if (named == NULL)
        return STEP_UNKNOWN;
    struct machine *machine = world_at(world, named->name);
    for (node_id id = world->nodes; world_is_spare(world, id); id--)
        spare = world->machines[id].name == id ? &world->machines[id] : spare;
    const struct members *table = world_table(world);
    const struct members_row *row = table == NULL ? NULL : members_find(table, machine->id);
    if (spare == NULL || row == NULL || row->incarnation == 0 || world->options.is_on_rocks)
        return STEP_NOTHING;
    bool is_alone = true; /* then the empty node rightly begins a new cluster */
    for (node_id id = 1; id <= world->nodes; id++) {
        const struct members_row *other = members_find(table, id);
        is_alone &=
            world->machines[id].name == machine->name || !members_is_live(other) || other->state == MEMBERS_LEAVING;
    }
    if (is_alone)
        return STEP_NOTHING;
    bool is_safe = may_lose(world, machine->id);
    if (!is_safe && words_number(words, "force", 0) == 0)
        return STEP_NOTHING;
    tally_add(&world->sim->events, "LOST_MAJORITY", !is_safe);
    tally_add(&world->sim->events, "LOST_IN_CHANGE", table->operation.state == MEMBERS_OPERATION_RUNNING);
    /* A safe loss shows that the cluster needs none of the lost disks, and it may now need those that replaced them. */
    for (node_id id = 1; is_safe && id <= world->nodes; id++)
        world->machines[id].history->must_return = false;
    machine->history->must_return = !is_safe;
    take_away(machine);
    world_crash(world, spare->id, MEMDISK_KEEP_ALL);
    sim_wipe(spare);
    world_rename(world, spare->id, machine->name);
    sim_start(spare);
    return STEP_OK;
}

static void bring_back(struct machine *machine)
{
    struct world *world = machine->world;
    take_away(world_at(world, machine->name));
    world_crash(world, machine->id, MEMDISK_KEEP_ALL);
    machine->is_away = machine->history->must_return = false;
    sim_start(machine);
}

/* return N: the node starts again with the disk of machine N, and loses the one that it has now. */
enum step verb_return(struct world *world, const struct words *words)
{
    struct machine *machine = read_machine(world, words);
    if (machine == NULL)
        return STEP_UNKNOWN;
    const struct members *table = world_table(world);
    const struct members_row *row = table == NULL ? NULL : members_find(table, machine->id);
    if (!machine->is_away || row == NULL)
        return STEP_NOTHING;
    node_id now = world_at(world, machine->name)->id;
    bool is_member = members_is_live(members_find(table, now));
    /* If the machine is down, the nodes that are up may not know that it has joined. */
    bool may_be_member = is_member || (members_find(table, now) == NULL && world->machines[now].node == NULL);
    if (may_be_member && !may_lose(world, now))
        return STEP_NOTHING;
    const char *event = !members_is_live(row) ? "RETURNED_AFTER" : is_member ? "RETURNED_DURING" : "RETURNED_BEFORE";
    tally_add(&world->sim->events, event, 1);
    bring_back(machine);
    return STEP_OK;
}

static bool is_displaced_by_member(struct world *world, const struct machine *machine)
{
    return machine->is_away && world_is_member(world, world_at(world, machine->name)->id);
}

void world_return_needed(struct world *world)
{
    /* A disk that returns may displace one that has become a voter. Then the other lost disks are needed too. */
    bool costs_a_member = false;
    for (node_id id = 1; id <= world->nodes; id++)
        costs_a_member |=
            world->machines[id].history->must_return && is_displaced_by_member(world, &world->machines[id]);

    const struct members *table = world_table(world);
    bool is_needed[WORLD_NODES_MAX + 1];
    for (node_id id = 1; id <= world->nodes; id++) {
        const struct machine *machine = &world->machines[id];
        bool is_unreplaced = machine->is_away && table != NULL && members_is_live(members_find(table, id)) &&
                             !is_displaced_by_member(world, machine);
        is_needed[id] = machine->history->must_return || (costs_a_member && is_unreplaced);
    }

    for (node_id id = 1; id <= world->nodes; id++)
        if (is_needed[id])
            bring_back(&world->machines[id]);
}

/* The disk of a removed member is of no use. This is noted at once, because the nodes that know of the removal may be down
 * when the faults end. */
static void give_up_removed(struct world *world, const struct members *table)
{
    for (node_id id = 1; id <= world->nodes; id++) {
        const struct members_row *row = members_find(table, id);
        if (row != NULL && !members_is_live(row))
            world->machines[id].history->must_return = false;
    }
}

bool world_heals_itself(struct world *world, const struct members *table, const struct members_row *row)
{
    const struct machine *now = world_at(world, world->machines[row->id].name);
    const struct members_row *present = members_find(table, now->id);
    bool is_back = present != NULL && present->state == MEMBERS_LEAVING;
    return world->machines[row->id].is_away && (row->state == MEMBERS_LEAVING || is_blank(now) || is_back);
}

void check_volume(struct machine *machine)
{
    struct world *world = machine->world;
    struct sim *sim = world->sim;
    if (sim->spares == 0 || is_blank(machine))
        return;
    if (node_self(machine->node) != machine->id) {
        world_fail(world, "I83: the data directory of machine %llu has the id %llu", LLU(machine->id),
                   LLU(node_self(machine->node)));
    }
    if (cluster_identity_is_none(&sim->identity))
        sim->identity = *node_identity(machine->node);
    if (!cluster_identity_is_same(&sim->identity, node_identity(machine->node)))
        world_fail(world, "I46: node %llu has begun a second cluster", LLU(machine->id));
    give_up_removed(world, node_members(machine->node));
    if (machine->name != machine->id && !machine->history->has_replaced) {
        machine->history->has_replaced = true;
        tally_add(&sim->events, "REPLACED", 1);
    }
}
