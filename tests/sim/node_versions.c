/* SPDX-License-Identifier: Apache-2.0 */
/* Rolling upgrades of a simulated cluster (members=1). All nodes run the same code, but each
 * reports the feature level of its own simulated build, which may change with a restart. Checks
 * that the feature level in use never decreases and never exceeds the level of a running member. */
#include <stdio.h>
#include <stdlib.h>

#include "node_clients.h"
#include "node_expect.h"
#include "node_sim.h"
#include "tally.h"
#include "wire/members.h"

void versions_init(struct world *world, const struct words *words)
{
    uint64_t levels[WORLD_NODES_MAX];
    size_t count = 0;
    const char *text = words_option(words, "levels");
    if (text != NULL && (!world->options.has_handshakes || !ids_parse(text, levels, WORLD_NODES_MAX, &count))) {
        fprintf(stderr, "scenario: levels=1,2 needs members=1\n");
        exit(2);
    }
    for (node_id id = 1; id <= world->nodes; id++) {
        uint64_t level = id <= count ? levels[id - 1] : LEVEL_NEWEST;
        if (level == 0 || level > LEVEL_NEWEST) {
            fprintf(stderr, "scenario: feature levels are 1..%d\n", LEVEL_NEWEST);
            exit(2);
        }
        world->machines[id].level = world->machines[id].history->level_next = (uint32_t)level;
    }
}

void machine_take_build(struct machine *machine)
{
    if (machine->level != machine->history->level_next)
        world_note(machine->world, "node %llu: build of feature level %u after %u", LLU(machine->id),
                   machine->history->level_next, machine->level);
    machine->level = machine->history->level_next;
    if (machine->level > machine->history->level_highest)
        machine->history->level_highest = machine->level;
}

/* Whether the build is older than the feature level of the cluster. The node reports this, and
 * its operator starts a newer build. */
static bool is_too_old(const struct machine *machine)
{
    const struct members *table = world_table(machine->world);
    return table != NULL && machine->level < table->feature_level;
}

bool machine_upgrade_old(struct machine *machine)
{
    if (!machine->world->options.has_handshakes || !is_too_old(machine))
        return false;
    machine->history->level_next = LEVEL_NEWEST;
    world_note(machine->world, "node %llu needs a newer build than one of feature level %u", LLU(machine->id),
               machine->level);
    return true;
}

static bool is_leaving(const struct machine *machine)
{
    const struct members *table = world_table(machine->world);
    const struct members_row *row = table == NULL ? NULL : members_find(table, machine->id);
    return row != NULL && (row->state == MEMBERS_LEAVING || row->state == MEMBERS_REMOVED);
}

/* Checks each new table. The feature level in use never decreases, and all builds that must support it do. */
void check_table(struct world *world)
{
    const struct members *table = world->options.has_handshakes ? world_table(world) : NULL;
    /* a node with a newer table may be down */
    if (table == NULL || table->revision <= world->sim->revision)
        return;
    world->sim->revision = table->revision;
    check_replica_count(world, table);
    if (table->feature_level == world->sim->level_in_force)
        return;
    if (table->feature_level < world->sim->level_in_force)
        world_fail(world, "I39: the feature level in force falls from %u to %u", world->sim->level_in_force,
                   table->feature_level);
    if (world->sim->level_in_force != 0)
        tally_add(&world->sim->events, "FINALIZED", 1);
    world->sim->level_in_force = table->feature_level;
    for (node_id id = 1; id <= world->nodes; id++) {
        struct machine *machine = &world->machines[id];
        if (machine->node != NULL && world_is_member(world, id) && !is_leaving(machine) && is_too_old(machine))
            world_fail(world,
                       "I39: feature level %u is in force, and the build of node %llu knows "
                       "level %u",
                       table->feature_level, LLU(id), machine->level);
    }
}

/* Whether the member table already has the level of all nodes that returned to an older build.
 * Otherwise the request could be accepted too early. */
bool world_may_finalize(struct world *world)
{
    const struct members *table = world_table(world);
    for (node_id id = 1; id <= world->nodes; id++) {
        const struct machine *machine = &world->machines[id];
        const struct members_row *row = table == NULL ? NULL : members_find(table, id);
        if (machine->history->level_next < machine->level ||
            (machine->level < machine->history->level_highest && (row == NULL || row->feature_level != machine->level)))
            return false;
    }
    return true;
}

static bool is_finalizing(const struct world *world)
{
    for (uint32_t i = 0; i < world->sim->clients->count; i++) {
        const struct op *op = world->sim->clients->ops[i];
        if (op->finalizes && (op->is_open || op->err == ERR_OUTCOME_UNKNOWN))
            return true;
    }
    return false;
}

/* build N LEVEL: node N uses this build from its next start on. It can return to an older one
 * until the upgrade is finalized. */
enum step verb_build(struct world *world, const struct words *words)
{
    uint64_t id, level;
    if (words->words_count < 3 || !word_to_number(words->word[1], &id) || !word_to_number(words->word[2], &level) ||
        world_machine(world, id) == NULL || !world->options.has_handshakes || level == 0 || level > LEVEL_NEWEST)
        return STEP_UNKNOWN;
    struct machine *machine = world_machine(world, id);
    const struct members *table = world_table(world);
    bool is_back = level < machine->history->level_highest || level < machine->level;
    if (level == machine->history->level_next ||
        (is_back && (is_finalizing(world) || table == NULL || world->sim->level_in_force == 0 ||
                     level < world->sim->level_in_force)))
        return STEP_NOTHING;
    machine->history->level_next = (uint32_t)level;
    return STEP_OK;
}
