/* SPDX-License-Identifier: Apache-2.0 */
/* The model of edits: each message keeps all its versions, with the index of the entry that stored each. */
#include "node_clients.h"
#include "node_witness.h"

struct witness_text witness_text(const struct witness_message *message, uint64_t index)
{
    for (uint32_t i = message->edits_count; i > 0; i--)
        if (message->edits[i - 1].index <= index)
            return message->edits[i - 1];
    return (struct witness_text){.index = message->append_index,
                                 .version = 1,
                                 .payload = message->payload,
                                 .state = message->lease_ms != 0 ? MESSAGE_OPEN : MESSAGE_COMPLETE};
}

bool witness_text_fits(struct witness_text want, const struct message_body *got)
{
    return message_version(got) == want.version && got->edited_ms == want.edited_ms && got->state == want.state &&
           bytes_is_equal(got->payload, want.payload);
}

void witness_add_text(struct witness *witness, struct witness_message *message, struct witness_text text)
{
    if (message->edits_count == message->edits_capacity)
        message->edits = arena_grow(&witness->arena, message->edits, message->edits_count, &message->edits_capacity,
                                    sizeof(*message->edits));
    text.payload = arena_copy(&witness->arena, text.payload);
    message->edits[message->edits_count++] = text;
}

/* Whether the delete log still has the record of an erasure at this log index. */
static bool has_erasure(const struct witness_slot *slot, uint64_t log_index)
{
    for (uint32_t i = 0; i < slot->erasures_count; i++)
        if (slot->erasures[i].log_index == log_index)
            return log_index > slot->requested_floor;
    return false;
}

static struct msg_edit_result judge(const struct witness *witness, slot_id slot, const struct witness_message *message,
                                    const struct command *command)
{
    const struct command_edit *edit = &command->edit;
    if (message == NULL || message->delete_index != 0)
        return (struct msg_edit_result){.err = message == NULL ? ERR_SEQ_NOT_FOUND : ERR_SEQ_DELETED};
    struct witness_text now = witness_text(message, UINT64_MAX);
    struct msg_edit_result ret = {.version = now.version, .edited_ms = now.edited_ms};
    bool is_repeated = now.version == edit->expected_version + 1 && bytes_is_equal(now.payload, edit->payload);
    bool adds_erase = (command->flags & COMMAND_ERASE) != 0 && !has_erasure(&witness->slots[slot], now.index);
    if (is_repeated && !adds_erase) {
        ret.duplicate = true;
        ret.delete_index = now.index;
    } else if (now.version != edit->expected_version) {
        ret.err = ERR_VERSION_MISMATCH;
    } else if (witness_is_blocked(witness, slot, message->from_uid)) {
        ret.err = ERR_USER_BLOCKED;
    } else if (now.state == MESSAGE_OPEN) {
        ret.err = ERR_MESSAGE_OPEN;
    }
    return ret;
}

bool witness_apply_edit(struct witness *witness, slot_id slot, uint64_t index, const struct command *command)
{
    const struct command_edit *edit = &command->edit;
    struct witness_channel *channel = witness_channel(witness, slot, edit->channel);
    struct witness_message *message =
        edit->seq > witness_last_seq(channel, index) ? NULL : &channel->messages[edit->seq - 1];
    struct msg_edit_result *result = &witness_at(witness, slot, index)->edited;
    struct tally *events = &witness->world->sim->events;
    clients_applied_delete(witness->world->sim->clients, slot, index, edit->origin.request_id);
    *result = judge(witness, slot, message, command);
    tally_add(events, "EDIT_REPEATED", result->duplicate);
    tally_add(events, "EDIT_REFUSED", result->err != OK);
    if (result->err != OK || result->duplicate)
        return false;
    if ((command->flags & COMMAND_ERASE) != 0)
        witness_add_erasure(witness, slot, (struct witness_erasure){index, .channel = channel});
    result->version++;
    result->edited_ms = MAX(command->time_ms, MAX(message->timestamp_ms, result->edited_ms));
    result->delete_index = channel->row_index = index;
    witness_add_text(witness, message,
                     (struct witness_text){index, result->version, result->edited_ms, edit->payload,
                                           .erases = (command->flags & COMMAND_ERASE) != 0,
                                           .state = witness_state(message)});
    tally_add(events, result->version == 2 ? "EDITED" : "EDITED_AGAIN", 1);
    return true;
}
