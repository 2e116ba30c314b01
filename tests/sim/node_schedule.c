/* SPDX-License-Identifier: Apache-2.0 */
/* The record of the schedule of backups (I140).
 *
 *   schedule N start | end | saved [back=k]
 *       tells the cluster through node N. saved: of a backup with the newest indexes of the model, or earlier ones
 */
#include "msg/msg.h"
#include "node_clients.h"
#include "node_witness.h"

#include <string.h>

enum step clients_schedule(struct clients *clients, struct machine *machine, const struct words *words)
{
    static const char *const steps[] = {
        [OUTSIDE_START_SCHEDULE] = "start", [OUTSIDE_SAVED] = "saved", [OUTSIDE_END_SCHEDULE] = "end"};
    const struct world *world = clients->world;
    struct witness *witness = world->sim->witness;
    uint64_t *indexes = arena_alloc(&witness->arena, world->slots * sizeof(*indexes));
    for (slot_id slot = 0; slot < world->slots; slot++)
        indexes[slot] =
            witness->slots[slot].applied - MIN(witness->slots[slot].applied, words_number(words, "back", 0));

    struct command command = {COMMAND_OUTSIDE, .outside = {.kept_days = 7, .saved = {1, indexes, world->slots}}};
    for (; words->words_count >= 3 && command.outside.step < ARRAY_LEN(steps); command.outside.step++)
        if (strcmp(words->word[2], steps[command.outside.step]) == 0)
            return clients_command(clients, machine, words, 0, &command);
    return STEP_UNKNOWN;
}

void witness_apply_outside(struct witness *witness, uint64_t index, const struct outside_change *change)
{
    struct witness_schedule *item = arena_alloc(&witness->arena, sizeof(*item));
    *item = (struct witness_schedule){witness->slots[0].schedule, index, *change};
    const struct bytes indexes = bytes_of(change->saved.indexes, change->saved.slots_count * sizeof(uint64_t));
    item->change.saved.indexes = (const void *)arena_copy(&witness->arena, indexes).data;
    witness->slots[0].schedule = item;
}

/* Returns how far the backups of the schedule that exists at `applied` have the slot; UINT64_MAX: there is none. */
static uint64_t saved_index_of(const struct witness_schedule *item, uint64_t applied, slot_id slot)
{
    uint64_t ret = UINT64_MAX, highest = 0;
    for (; item != NULL; item = item->earlier) {
        if (item->log_index > applied)
            continue;
        if (item->change.step == OUTSIDE_END_SCHEDULE)
            break;
        if (item->change.step == OUTSIDE_SAVED)
            highest = MAX(highest, item->change.saved.indexes[slot]);
        else
            ret = highest;
    }
    return ret;
}

void witness_check_schedule(struct witness *witness, const struct outside *found, uint64_t applied)
{
    for (slot_id slot = 0; slot < witness->world->slots; slot++) {
        uint64_t got = outside_saved_index(found, /* cluster */ 1, slot);
        uint64_t want = saved_index_of(witness->slots[0].schedule, applied, slot);
        if (got != want)
            world_fail(witness->world, "I140: backups count up to %llu of slot %u, not %llu", LLU(got), slot,
                       LLU(want));
    }
}
