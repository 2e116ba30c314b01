/* SPDX-License-Identifier: Apache-2.0 */
/* Refuses commands that would delete or edit something in a channel under a legal hold (base/hold.h). Only commands
 * change stored data, and msg_apply asks this file before it runs each command. So a hold also stops a delete that was
 * planned before the hold was set. Code that plans deletes checks the holds too, but only to avoid useless commands. */
#include "msg/apply/state.h"

/* Returns the channel from which a command removes a payload or a name, or NULL if it removes neither. */
static const struct channel *channel_to_remove_from(const struct command *command)
{
    switch ((enum command_kind)command->kind) {
    case COMMAND_DELETE:
        return &command->delete_.channel;
    case COMMAND_EDIT:
        return &command->edit.channel;
    case COMMAND_CLOSE:
        return command->grow.form == GROW_REPLACES ? &command->grow.channel : NULL;
    case COMMAND_FORGET:
        return &command->forget.channel;
    case COMMAND_DROP_SENDERS:
        return &command->drop_senders.channel;
    case COMMAND_SET_RETENTION: /* these three only cause later commands of the kinds above */
    case COMMAND_DELETE_JOB:
    case COMMAND_RULES:
    case COMMAND_APPEND:
    case COMMAND_GROW:
    case COMMAND_LAPSE:
    case COMMAND_DEDUP_GENERATION:
    case COMMAND_RAISE_FLOOR:
    case COMMAND_CHECK:
    case COMMAND_MARKS:
    case COMMAND_MEMBERS:
    case COMMAND_CONSUMER:
    case COMMAND_OUTSIDE:
    case COMMAND_DROP_TTLS:
    case COMMAND_PROOF:
        break;
    }
    return NULL;
}

const struct hold *hold_against(const struct slot *slot, const struct command *command)
{
    const struct channel *channel = channel_to_remove_from(command);
    return channel == NULL ? NULL : holds_covering(&slot->rules.holds, *channel);
}

enum err hold_refuse(struct msg *msg, struct slot *slot, const struct entry *entry, const struct hold *hold,
                     struct why *why)
{
    /* Load the head only for names_absent_channel in msg.c, which would otherwise take the channel for gone. */
    struct head *head;
    enum err err = head_get(msg, slot, *channel_to_remove_from(entry->command), &head, why);
    if (err != OK)
        return err;

    /* The refused command is still in the Raft log, and may contain personal data: the new payload of an EDIT, or the
     * user names of a DROP_SENDERS. Request a purge of the log to remove that data. */
    if (command_stores_payloads(entry->command->kind) || entry->command->kind == COMMAND_DROP_SENDERS)
        store_put_purge_marker(msg->batch, slot->id, STORE_SLOT_REMAINS,
                               (struct row_purge_marker){entry->index, entry->command->time_ms});

    struct msg_result *result = entry->result;
    if (result != NULL) {
        result->edited.err = result->deleted.err = ERR_HELD; /* the caller reads the one for its kind of command */
        result->deleted.hold = arena_copy(&result->arena, hold->name);
    }
    return OK;
}
