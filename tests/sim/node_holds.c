/* SPDX-License-Identifier: Apache-2.0 */
/* Legal holds. The model refuses every delete, edit and FORGET of a held channel, so a node that loses a held message
 * fails I19. It counts what a job leaves (I96). node_expiry.c checks that expiry continues after a hold (I40).
 *
 *   legal-hold N NAME [type=T] [id=a | prefix=a] [lift=1]
 *       sets or lifts the hold through node N, like `rule`: only slot 0 receives it
 */
#include "node_clients.h"
#include "node_expect.h"
#include "node_witness.h"

static struct bytes option_bytes(const struct words *words, const char *key)
{
    const char *value = words_option(words, key);
    return value == NULL ? BYTES_NONE : bytes_of_string(value);
}

enum step clients_hold(struct clients *clients, struct machine *machine, const struct words *words)
{
    if (words->words_count < 3)
        return STEP_UNKNOWN;
    struct retention_rules rules = clients->world->sim->witness->slots[0].rules;
    const struct holds old = rules.holds;
    struct hold hold = {.name = bytes_of_string(words->word[2]),
                        .channel_prefix = option_bytes(words, "prefix"),
                        .channel_id = option_bytes(words, "id"),
                        .reason = bytes_of_string("lawsuit"),
                        .revision = ++rules.revision};
    if (words_option(words, "type") != NULL)
        hold.channel_type = type_filter_of((int)words_number(words, "type", 0));
    struct hold items[HOLDS_MAX + 1];
    uint32_t count = 0, i = 0;
    while (i < old.count && bytes_compare(old.items[i].name, hold.name) < 0)
        items[count++] = old.items[i++];
    if (words_number(words, "lift", 0) == 0)
        items[count++] = hold;
    for (i += i < old.count && bytes_is_equal(old.items[i].name, hold.name); i < old.count; i++)
        items[count++] = old.items[i];
    rules.holds = (struct holds){items, count};
    const struct command command = {.kind = COMMAND_RULES, .rules.rules = rules};
    return command_check(&command, NULL) == OK ? clients_command(clients, machine, words, 0, &command) : STEP_UNKNOWN;
}

/* It does not use base/hold.c, which it checks. */
bool witness_is_held(const struct witness_slot *slot, struct channel channel)
{
    for (uint32_t i = 0; i < slot->rules.holds.count; i++) {
        const struct hold *hold = &slot->rules.holds.items[i];
        bool has_id = hold->channel_id.len == 0 || bytes_is_equal(channel.id, hold->channel_id);
        if (has_id && type_filter_matches(hold->channel_type, channel.type) &&
            bytes_has_prefix(channel.id, hold->channel_prefix))
            return true;
    }
    return false;
}

void witness_note_held(struct witness_slot *slot, uint64_t index)
{
    for (uint32_t i = 0; i < slot->channels_count; i++)
        if (witness_is_held(slot, slot->channels[i].name))
            slot->channels[i].held_index = index;
}

bool witness_refuses_for_hold(struct witness *witness, slot_id slot, uint64_t index, const struct command *command)
{
    const struct delete_origin *origin;
    struct channel channel;
    if (command->kind == COMMAND_DELETE) {
        channel = command->delete_.channel;
        origin = &command->delete_.origin;
    } else if (command->kind == COMMAND_EDIT) {
        channel = command->edit.channel;
        origin = &command->edit.origin;
    } else if (command->kind == COMMAND_CLOSE && command->grow.form == GROW_REPLACES) {
        channel = command->grow.channel;
        origin = NULL;
    } else if (command->kind == COMMAND_FORGET) {
        channel = command->forget.channel;
        origin = NULL;
    } else {
        return false;
    }
    if (!witness_is_held(&witness->slots[slot], channel))
        return false;
    if (origin != NULL && !delete_is_by_retention(origin) && witness_job(witness, slot, origin->request_id) == NULL)
        clients_applied_delete(witness->world->sim->clients, slot, index, origin->request_id);
    struct witness_entry *entry = witness_at(witness, slot, index);
    entry->deleted.err = entry->edited.err = ERR_HELD;
    tally_add(&witness->world->sim->events, "HOLD_REFUSED", 1);
    return true;
}

/* The job has counted in its last scan, and a hold may have been lifted since. So it can have counted more than is left. */
void witness_check_held_job(struct witness *witness, slot_id slot, const struct witness_job *job, uint64_t counted)
{
    const struct witness_slot *at = &witness->slots[slot];
    uint64_t left = 0;
    bool has_met_hold = false, is_exact = true;
    for (const struct witness_channel *channel = at->channels; channel < at->channels + at->channels_count; channel++) {
        bool is_held = witness_is_held(at, channel->name), was_held = is_held || channel->held_index > job->fence;
        has_met_hold |= was_held;
        is_exact &= channel->held_index < job->fence;
        for (uint64_t i = 0; i < channel->last_seq; i++) {
            const struct witness_message *message = &channel->messages[i];
            if (message->delete_index != 0 || !witness_job_may_delete(witness, job, channel->name, message))
                continue;
            if (!witness_job_must_delete(job, channel->name, message)) {
                is_exact = false;
                continue;
            }
            left++;
            if (!was_held)
                world_fail(witness->world, "I96: a job leaves message %llu of channel %.*s, which no hold has covered",
                           LLU(i + 1), (int)channel->name.id.len, (const char *)channel->name.id.data);
        }
    }
    if (!has_met_hold || counted < left || (is_exact && counted != left))
        world_fail(witness->world, "I96: a job ends as held with %llu messages, and has left %llu", LLU(counted),
                   LLU(left));
    tally_add(&witness->world->sim->events, "JOB_HELD", 1);
}
