/* SPDX-License-Identifier: Apache-2.0 */
/* Consumers (I70, I71).
 *
 *   consume N NAME [slot=] [prefix=a] [owner=x] [back=k | none=1] [begin=1 | late=1] [other=1] [remove=1]
 *       confirms through node N the newest indexes of the model, or earlier ones: in one slot, else in all.
 *       none: without a cursor; begin: as if the consumer did not exist; late: for an earlier consumer of that name;
 *       other: with the id of another cluster, as before a restore
 */
#include "msg/msg.h"
#include "node_clients.h"
#include "node_witness.h"

enum { MODEL_SLOTS = 4 };

struct model {
    struct consumer stated; /* without indexes. No name: there is no such consumer */
    uint64_t since_index, indexes[MODEL_SLOTS];
};

static struct bytes option_bytes(const struct words *words, const char *name)
{
    const char *text = words_option(words, name);
    return text == NULL ? BYTES_NONE : bytes_of_string(text);
}

/* The witness keeps the commands. Returns the consumer that they leave after this log index. */
static struct model model_of(const struct witness_slot *slot, struct bytes name, uint64_t index)
{
    struct model ret = {.since_index = 0};
    for (uint32_t i = 0; i < slot->consumed_count && slot->consumed[i].log_index <= index; i++) {
        const struct command_consumer *command = &slot->consumed[i].command;
        const struct consumer *stated = &command->stated;
        struct bytes owner = ret.stated.owner.len > 0 ? ret.stated.owner : stated->owner;
        bool exists = ret.stated.name.len > 0, has_begun = exists && ret.stated.cluster == stated->cluster;
        if (!bytes_is_equal(stated->name, name) || (stated->owner.len > 0 && !bytes_is_equal(owner, stated->owner)) ||
            (exists && !bytes_is_equal(ret.stated.channel_prefix, stated->channel_prefix)))
            continue;
        if (command->action == CONSUMER_REMOVE) {
            ret = (struct model){.since_index = 0};
            continue;
        }
        if (command->action == CONSUMER_CREATE && !has_begun)
            ret = (struct model){*stated, .since_index = slot->consumed[i].log_index};
        else if (!has_begun || command->since_index != ret.since_index)
            continue;
        ret.stated.owner = owner;
        for (uint32_t k = 0; k < stated->slots_count; k++)
            ret.indexes[k] = MAX(ret.indexes[k], stated->indexes[k]);
    }
    return ret;
}

enum step clients_consume(struct clients *clients, struct machine *machine, const struct words *words)
{
    const struct world *world = clients->world;
    const struct witness_slot *slots = world->sim->witness->slots;
    uint64_t only = words_number(words, "slot", UINT64_MAX), indexes[MODEL_SLOTS] = {0};
    if (words->words_count < 3 || world->slots > MODEL_SLOTS)
        return STEP_UNKNOWN;
    for (slot_id slot = 0; slot < world->slots; slot++)
        if (only == slot || only == UINT64_MAX)
            indexes[slot] = slots[slot].applied - MIN(slots[slot].applied, words_number(words, "back", 0));
    struct command command = {
        .kind = COMMAND_CONSUMER,
        .consumer = {.stated = {.name = bytes_of_string(words->word[2]),
                                .owner = option_bytes(words, "owner"),
                                .channel_prefix = option_bytes(words, "prefix"),
                                .cluster = (machine->node == NULL ? 0 : node_history(machine->node)) +
                                           words_number(words, "other", 0),
                                .indexes = indexes,
                                .slots_count = words_number(words, "none", 0) ? 0 : world->slots}}};
    struct model known = model_of(&slots[0], command.consumer.stated.name, UINT64_MAX);
    if (words_number(words, "remove", 0))
        command.consumer.action = CONSUMER_REMOVE;
    else if (words_number(words, "late", 0))
        command.consumer.since_index = 1;
    else if (known.stated.cluster == command.consumer.stated.cluster && !words_number(words, "begin", 0))
        command.consumer.since_index = known.since_index;
    if (command.consumer.since_index != 0)
        command.consumer.action = CONSUMER_CONFIRM;
    return command_check(&command, NULL) == OK ? clients_command(clients, machine, words, 0, &command) : STEP_UNKNOWN;
}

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
    stated->indexes =
        (const void *)arena_copy(&witness->arena, bytes_of(stated->indexes, stated->slots_count * sizeof(uint64_t)))
            .data;
    tally_add(&witness->world->sim->events, "CONSUMED", 1);
}

/* Whether all entries after `after`, through `last`, are commands of consumers. */
static bool has_only_consumed(const struct witness_slot *slot, uint64_t after, uint64_t last)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < slot->consumed_count; i++)
        count += slot->consumed[i].log_index > after && slot->consumed[i].log_index <= last;
    return count == last - after;
}

static void check_consumer(struct world *world, const struct consumers *found, struct bytes name,
                           const struct model *want)
{
    const struct consumer *stored = NULL;
    for (uint32_t i = 0; i < found->count; i++)
        stored = bytes_is_equal(found->items[i].stated.name, name) ? &found->items[i].stated : stored;
    if ((stored == NULL) != (want->stated.name.len == 0))
        world_fail(world, "I70: consumer %.*s %s", (int)name.len, (const char *)name.data,
                   stored == NULL ? "is missing" : "should not exist");
    for (slot_id slot = 0; stored != NULL && slot < world->slots; slot++) {
        uint64_t confirmed = consumer_confirmed(stored, want->stated.cluster, slot);
        if (confirmed != want->indexes[slot])
            world_fail(world, "I70: consumer %.*s has confirmed %llu of slot %u, but has stated %llu", (int)name.len,
                       (const char *)name.data, LLU(confirmed), slot, LLU(want->indexes[slot]));
        if (consumer_confirmed(stored, want->stated.cluster + 1, slot) != 0)
            world_fail(world, "I71: a consumer has confirmed deletes of another cluster");
    }
}

void witness_check_consumers(struct witness *witness, struct msg *msg, slot_id slot, uint64_t applied)
{
    const struct witness_slot *at = &witness->slots[slot];
    struct arena arena;
    struct consumers found = {0};
    arena_init(&arena);
    if ((at->consumed_count > 0 || at->schedule != NULL) && msg_list_consumers(msg, &arena, &found, NULL) != OK)
        world_fail(witness->world, "I14: cannot read the consumers");
    if (at->schedule != NULL)
        witness_check_schedule(witness, &found.outside, applied);
    if (!has_only_consumed(at, found.run_after, found.run_last))
        world_fail(witness->world, "I70: consumers need not confirm the entries after %llu", LLU(found.run_after));
    for (uint32_t i = 0; i < at->consumed_count; i++) {
        struct bytes name = at->consumed[i].command.stated.name;
        struct model want = model_of(at, name, applied);
        check_consumer(witness->world, &found, name, &want);
    }
    arena_done(&arena);
}
