/* SPDX-License-Identifier: Apache-2.0 */
/* Disks that fill, because another program writes to them (I57). */
#include <string.h>

#include "base/check.h"
#include "memdisk_internal.h"
#include "node_sim.h"

#define ALL_BYTES ((uint64_t)1 << 40)

enum fill_step { AT_WRITE, AT_APPLY, AT_FLUSH, AT_INSTALL, AT_PURGE, AT_CHECK, AT_JOB };

static const struct {
    const char *name, *event;
} steps[] = {[AT_WRITE] = {"write", "FULL_IN_WRITE"}, [AT_APPLY] = {"apply", "FULL_IN_APPLY"},
             [AT_FLUSH] = {"flush", "FULL_IN_FLUSH"}, [AT_INSTALL] = {"install", "FULL_IN_INSTALL"},
             [AT_PURGE] = {"purge", "FULL_IN_PURGE"}, [AT_CHECK] = {"check", "FULL_IN_CHECK"},
             [AT_JOB] = {"job", "FULL_IN_JOB"}};

/* Whether the node is about to do this step, or in the middle of it. */
static bool is_at(struct machine *machine, enum fill_step step)
{
    bool is_installing = false, has_job = false;
    for (slot_id slot = 0; slot < machine->world->slots; slot++) {
        is_installing |= machine->history->slots[slot].installing;
        has_job |= step == AT_JOB && has_late_user_job(machine->world, slot);
    }
    switch (step) {
    case AT_WRITE:
        return machine->batch != NULL && node_disk_next(machine->batch) == NODE_DISK_WRITE;
    case AT_APPLY:
        return machine->batch != NULL && node_disk_next(machine->batch) == NODE_DISK_APPLY;
    case AT_FLUSH:
        return machine->background[NODE_BACKGROUND_FLUSH] != NULL;
    case AT_INSTALL:
        return is_installing;
    case AT_PURGE: /* or a compaction */
        return machine->background[NODE_BACKGROUND_COMPACTION] != NULL;
    case AT_CHECK:
        return machine->background[NODE_BACKGROUND_CHECK] != NULL;
    case AT_JOB:
        return has_job;
    }
    return false;
}

void machine_free_space(struct machine *machine)
{
    machine->history->fill = (struct fill){0};
    memdisk_set_space(machine->disk, ALL_BYTES, ALL_BYTES);
}

void check_space(struct machine *machine)
{
    struct fill *fill = &machine->history->fill;
    uint64_t rewritten_with = machine->disk->rewritten_with_bytes;
    if (rewritten_with != 0 && rewritten_with < machine->world->options.node.disk_hard_free_bytes / 2)
        world_fail(machine->world, "I57: node %llu rewrites tables with %llu free bytes", LLU(machine->id),
                   LLU(rewritten_with));
    if (!fill->is_planned || machine->fatal != OK)
        return;
    fill->has_begun |= is_at(machine, fill->step);
    if (fill->has_begun && fill->turns-- == 0) {
        fill->is_planned = false;
        memdisk_set_free(machine->disk, fill->free_bytes);
        tally_add(&machine->world->sim->events, steps[fill->step].event, 1);
    }
}

/* disk-space N [free=BYTES] [at=STEP] [n=0]: sets the free space. Without a number there is enough. at: not now, but n
 * turns after the node has begun this step. */
enum step verb_disk_space(struct world *world, const struct words *words)
{
    uint64_t id, free_bytes = words_number(words, "free", ALL_BYTES);
    const char *at = words_option(words, "at");
    if (words->words_count < 2 || !word_to_number(words->word[1], &id) || world_machine(world, id) == NULL)
        return STEP_UNKNOWN;
    struct machine *machine = world_machine(world, id);
    if (at == NULL) {
        memdisk_set_free(machine->disk, free_bytes);
        return STEP_OK;
    }
    for (unsigned step = 0; step < ARRAY_LEN(steps); step++) {
        if (strcmp(steps[step].name, at) == 0) {
            machine->history->fill = (struct fill){.is_planned = true,
                                                   .step = step,
                                                   .turns = (unsigned)words_number(words, "n", 0),
                                                   .free_bytes = free_bytes};
            return STEP_OK;
        }
    }
    return STEP_UNKNOWN;
}
