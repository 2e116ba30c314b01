/* SPDX-License-Identifier: Apache-2.0 */
/* Consumers (I70, I71).
 *
 *   consume N NAME [slot=] [prefix=a] [owner=x] [back=k | ahead=k | none=1] [remove=1]
 *       confirms through node N the newest index of the model, or one before or after it; none: only creates it
 */
#include "msg/msg.h"
#include "node_clients.h"
#include "node_witness.h"

static struct bytes option_bytes(const struct words *words, const char *name)
{
    const char *text = words_option(words, name);
    return text == NULL ? BYTES_NONE : bytes_of_string(text);
}

enum step clients_consume(struct clients *clients, struct machine *machine, const struct words *words)
{
    slot_id slot = (slot_id)words_number(words, "slot", 0);
    if (words->words_count < 3 || slot >= clients->world->slots)
        return STEP_UNKNOWN;
    uint64_t newest = clients->world->sim->witness->slots[slot].applied;
    uint64_t index = newest + words_number(words, "ahead", 0) - MIN(newest, words_number(words, "back", 0));
    const struct command command = {.kind = COMMAND_CONSUMER,
                                    .consumer = {.stated = {.name = bytes_of_string(words->word[2]),
                                                            .owner = option_bytes(words, "owner"),
                                                            .channel_prefix = option_bytes(words, "prefix"),
                                                            .index = words_number(words, "none", 0) ? 0 : index},
                                                 .removes = words_number(words, "remove", 0) != 0}};
    return command_check(&command, NULL) == OK ? clients_command(clients, machine, words, slot, &command)
                                               : STEP_UNKNOWN;
}

/* The model keeps the commands, and computes the state of one consumer from them. */
void witness_apply_consumer(struct witness *witness, slot_id slot, uint64_t index,
                            const struct command_consumer *command)
{
    struct witness_slot *at = &witness->slots[slot];
    if (at->consumed_count == at->consumed_capacity)
        at->consumed = arena_grow(&witness->arena, at->consumed, at->consumed_count, &at->consumed_capacity,
                                  sizeof(*at->consumed));
    struct witness_consumed *item = &at->consumed[at->consumed_count++];
    *item = (struct witness_consumed){index, *command};
    struct consumer *stated = &item->command.stated;
    stated->name = arena_copy(&witness->arena, stated->name);
    stated->owner = arena_copy(&witness->arena, stated->owner);
    stated->channel_prefix = arena_copy(&witness->arena, stated->channel_prefix);
    tally_add(&witness->world->sim->events, "CONSUMED", 1);
}

/* Returns the consumer after this log index, with the highest index that it has stated. No name: there is none. */
static struct consumer model_of(const struct witness_slot *slot, struct bytes name, uint64_t index)
{
    struct consumer ret = {.index = 0};
    for (uint32_t i = 0; i < slot->consumed_count && slot->consumed[i].log_index <= index; i++) {
        const struct witness_consumed *item = &slot->consumed[i];
        const struct consumer *stated = &item->command.stated;
        bool is_of_other = ret.owner.len > 0 && stated->owner.len > 0 && !bytes_is_equal(ret.owner, stated->owner);
        bool has_other_filter = ret.name.len > 0 && !bytes_is_equal(ret.channel_prefix, stated->channel_prefix);
        if (!bytes_is_equal(stated->name, name) || is_of_other || has_other_filter)
            continue;
        if (item->command.removes) {
            ret = (struct consumer){.index = 0};
        } else if (stated->index < item->log_index) {
            ret = (struct consumer){.name = name,
                                    .owner = ret.owner.len > 0 ? ret.owner : stated->owner,
                                    .channel_prefix = stated->channel_prefix,
                                    .index = MAX(ret.index, stated->index)};
        }
    }
    return ret;
}

/* Whether all entries after `after`, through `last`, are commands of consumers. */
static bool has_only_consumed(const struct witness_slot *slot, uint64_t after, uint64_t last)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < slot->consumed_count; i++)
        count += slot->consumed[i].log_index > after && slot->consumed[i].log_index <= last;
    return count == last - after;
}

static const struct consumer_state *find(const struct msg_consumers *found, struct bytes name)
{
    for (uint32_t i = 0; i < found->count; i++)
        if (bytes_is_equal(found->items[i].state.stated.name, name))
            return &found->items[i].state;
    return NULL;
}

void witness_check_consumers(struct witness *witness, struct msg *msg, slot_id slot)
{
    const struct witness_slot *at = &witness->slots[slot];
    struct arena arena;
    struct msg_consumers found = {0};
    arena_init(&arena);
    if (at->consumed_count > 0 && msg_list_consumers(msg, slot, true, &arena, &found, NULL) != OK)
        world_fail(witness->world, "I14: cannot read the consumers of slot %u", slot);
    for (uint32_t i = 0; i < at->consumed_count; i++) {
        struct bytes name = at->consumed[i].command.stated.name;
        const struct consumer_state *state = find(&found, name);
        struct consumer want = model_of(at, name, found.applied_index);
        uint64_t confirmed = state == NULL ? 0 : state->stated.index;
        if ((state == NULL) != (want.name.len == 0) || confirmed < want.index ||
            !has_only_consumed(at, want.index, confirmed))
            world_fail(witness->world, "I70: consumer %.*s has confirmed %llu of slot %u, but has stated %llu",
                       (int)name.len, (const char *)name.data, LLU(confirmed), slot, LLU(want.index));
    }
    arena_done(&arena);
}

void witness_check_restored_consumers(struct witness *witness, struct msg *msg, slot_id slot, uint64_t exact_index)
{
    const struct witness_slot *at = &witness->slots[slot];
    struct arena arena;
    struct msg_consumers found = {0};
    arena_init(&arena);
    enum err err = msg_list_consumers(msg, slot, true, &arena, &found, NULL);
    assert(err == OK);
    for (uint32_t i = 0; i < found.count; i++)
        if (found.items[i].state.stated.index != 0)
            world_fail(witness->world, "I71: after a restore, a consumer has confirmed deletes of slot %u", slot);
    for (uint32_t i = 0; i < at->consumed_count; i++) {
        struct bytes name = at->consumed[i].command.stated.name;
        if (model_of(at, name, exact_index).name.len > 0 && find(&found, name) == NULL)
            world_fail(witness->world, "I71: a restore lacks a consumer of slot %u", slot);
    }
    arena_done(&arena);
}
