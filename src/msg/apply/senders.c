/* SPDX-License-Identifier: Apache-2.0 */
/* Applies DROP_SENDERS, in the two steps of README.md, "How sender names are garbage-collected".
 *
 * The row cannot be removed together with the user's last message. A job finds the channels of a user through these
 * rows, and its certificate also covers what was deleted there before. So a row stays until all nodes have purged those
 * deletes, which are all older than the mark of an idle row. A restore does not need the row, because it writes no
 * deleted message.
 *
 * The leader checks that the users have no message up to the seq in the command. This file checks everything else. */
#include "msg/apply/senders.h"

#include <string.h>

#include "msg/apply/users.h"

struct sender_row {
    struct bytes name;
    struct row_user_channel row;
    bool exists;
    bool may_have_new_message; /* after the seq up to which the leader has read the channel */
};

/* What a command has read. */
struct drop_plan {
    struct sender_row *senders; /* in msg->arena; each name once */
    uint32_t count;
    uint64_t removable_index; /* rows that were marked as idle up to this log index may be removed */
};

/* Removing such a row would hide nothing, because the channel's id still has the name. And a job that forgets the
 * channels of the user "ann" needs the row to find the channel "dm-ann-bob". */
bool sender_is_in_id(struct channel channel, struct bytes from_uid)
{
    return memmem(channel.id.data, channel.id.len, from_uid.data, from_uid.len) != NULL;
}

enum err senders_find_removable(struct channel_rows rows, const struct slot_state *state, uint64_t *ret)
{
    /* The search begins after the records that are purged on all nodes, or known to be removed. */
    uint64_t after_index = floor_skip_removed(state->floor, state->proven.purged);

    /* Step (1) searches the delete log by the channel's name. But a FORGET command may have removed that name from the
     * records up to forgotten.record_index. The search would miss them, so keep all user rows until it skips them. */
    *ret = 0;
    if (rows.row->forgotten.record_index > after_index)
        return OK;

    /* (1) Find the channel's oldest delete that is not purged. Only rows that became idle before it qualify. If there
     * is no such delete, all rows do. */
    struct store_iter *iter =
        store_iter_delete_log(rows.store, rows.snapshot, rows.slot, &rows.channel, after_index + 1, UINT64_MAX);
    uint64_t removable_index = store_iter_next(iter) ? store_iter_delete_record(iter)->log_index - 1 : UINT64_MAX;
    enum err err = store_iter_done(iter);

    /* (2) A delete can leave the delete log before it is purged. All nodes have purged the deletes up to proven.purged.
     * If proven.purged has reached floor.index, it covers every delete that has left the log. Otherwise only the rows
     * that became idle up to proven.purged qualify. */
    if (state->proven.purged < state->floor.index)
        removable_index = MIN(removable_index, state->proven.purged);

    if (err == OK)
        *ret = removable_index;
    return err;
}

/* ---- reading ---------------------------------------------------------------------------------- */

/* Reads the user row of each user that the command lists into plan->senders. by_name maps each name to its element. */
static enum err read_user_rows(struct msg *msg, uint32_t slot, const struct command_drop_senders *command,
                               struct drop_plan *plan, struct map *by_name)
{
    plan->senders = arena_zero(&msg->arena, command->users_count * sizeof(*plan->senders));
    for (uint32_t i = 0; i < command->users_count; i++) {
        struct bytes name = command->users[i];

        if (map_find(by_name, name) != NULL || sender_is_in_id(command->channel, name))
            continue;

        struct sender_row *sender = &plan->senders[plan->count++];
        enum err err = store_get_user_channel(msg->store, msg->snapshot, slot, name, command->channel, &sender->row);
        if (err != OK && err != ERR_NOT_FOUND)
            return err;

        sender->name = name;
        sender->exists = err == OK;
        map_put(by_name, name, sender);
    }
    return OK;
}

/* The leader has found no message of the users in plan->senders up to through_seq. But a user may have written since,
 * and must then keep the user row. So this function reads the channel's later messages, and sets may_have_new_message
 * for their senders. If there is too much to read, it sets the flag for all users, to be safe.
 * by_name maps a user's name to the element of plan->senders. */
static enum err find_recent_senders(struct msg *msg, const struct head *head, uint64_t through_seq,
                                    struct drop_plan *plan, const struct map *by_name)
{
    bool is_too_much_to_read = head->last_seq - through_seq > SENDERS_TAIL_MAX;
    enum err err = OK;

    if (!is_too_much_to_read && through_seq < head->last_seq) {
        struct store_iter *iter = store_iter_messages(msg->store, msg->snapshot, head->slot, head->channel,
                                                      through_seq + 1, head->last_seq, /* descending */ false);
        for (uint64_t bytes = 0; !is_too_much_to_read && store_iter_next(iter);) {
            const struct message_body *message = &store_iter_message(iter)->body;
            struct sender_row *sender = map_find(by_name, message->from_uid);
            if (sender != NULL)
                sender->may_have_new_message = true;

            bytes += message->payload.len;
            is_too_much_to_read = bytes > SENDERS_TAIL_MAX_BYTES;
        }
        err = store_iter_done(iter);
    }

    for (uint32_t i = 0; is_too_much_to_read && i < plan->count; i++)
        plan->senders[i].may_have_new_message = true;
    return err;
}

/* Collects in *ret what DROP_SENDERS needs for its decisions: the row of each listed user, whether the user has written
 * again since the leader looked, and which idle rows are old enough to go. The open batch must be empty. */
static enum err read_plan(struct msg *msg, struct slot *slot, const struct command_drop_senders *command,
                          struct drop_plan *ret, struct why *why)
{
    struct head *head;
    *ret = (struct drop_plan){0};
    enum err err = head_get(msg, slot, command->channel, &head, why);

    /* The leader has found no message of these users up to through_seq. If the channel is gone or has not reached that
     * seq, it is not the channel that the leader saw. Leave the plan empty, so that no row changes. */
    if (err != OK || !head->exists || head->last_seq < command->through_seq)
        return err;

    struct map *by_name = map_new();
    err = read_user_rows(msg, slot->id, command, ret, by_name);
    if (err == OK)
        err = find_recent_senders(msg, head, command->through_seq, ret, by_name);
    if (err == OK)
        err = senders_find_removable(head_rows(msg, head), &slot->state, &ret->removable_index);
    map_free(by_name, NULL);

    return err == OK ? OK : why_set(why, err, "cannot read the senders of a channel in slot %u", slot->id);
}

enum err drop_senders_check(struct msg *reader, struct slot *slot, const struct command_drop_senders *command,
                            struct why *why)
{
    enum err err = slot_read_state(reader->store, reader->snapshot, slot->id, &slot->state, why);
    return err == OK ? read_plan(reader, slot, command, &(struct drop_plan){0}, why) : err;
}

/* ---- writing ---------------------------------------------------------------------------------- */

/* Records in a user row that, as of this entry, the user has no message left in the channel. */
static void mark_row_idle(struct msg *msg, struct slot *slot, const struct entry *entry,
                          const struct sender_row *sender)
{
    const struct channel channel = entry->command->drop_senders.channel;
    struct row_user_channel row = sender->row;
    row.is_idle = true;
    row.idle_index = entry->index;

    slot_digest_sub(slot, row_user_channel_hash(slot->id, channel, sender->name, &sender->row));
    slot_digest_add(slot, row_user_channel_hash(slot->id, channel, sender->name, &row));
    store_put_user_channel(msg->batch, slot->id, sender->name, channel, &row);

    /* The user's next message must clear is_idle. But storing a message does not update the row if this pair of user
     * and channel is cached as already having one. So remove the pair from the cache. */
    users_uncache_pair(msg, slot->id, channel, sender->name);
}

static void remove_row(struct msg *msg, struct slot *slot, struct channel channel, const struct sender_row *sender)
{
    slot_digest_sub(slot, row_user_channel_hash(slot->id, channel, sender->name, &sender->row));
    store_remove_user_channel(msg->batch, slot->id, sender->name, channel);
    users_uncache_pair(msg, slot->id, channel, sender->name);
}

enum err drop_senders_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    const struct command_drop_senders *command = &entry->command->drop_senders;

    struct drop_plan plan;
    enum err err = msg_apply_flush(msg, why); /* the rows to read may be in the open batch */
    if (err == OK)
        err = read_plan(msg, slot, command, &plan, why);
    if (err != OK)
        return err;

    /* Note whether the command may name a user who has no row, because that requires a purge (see below). If the plan
     * is empty, as when the channel is gone, no row was read, so this cannot be ruled out. */
    bool has_removed = false, may_name_user_without_row = plan.count == 0;
    for (uint32_t i = 0; i < plan.count; i++) {
        const struct sender_row *sender = &plan.senders[i];
        may_name_user_without_row |= !sender->exists;
        if (!sender->exists || sender->may_have_new_message)
            continue;

        if (!sender->row.is_idle) {
            mark_row_idle(msg, slot, entry, sender);
        } else if (sender->row.idle_index <= plan.removable_index) {
            remove_row(msg, slot, command->channel, sender);
            has_removed = true;
        }
    }

    /* The command has put user names into the Raft log, and they must not stay there forever. For a user who has a row,
     * a purge follows when that row is removed. For a user without one, request the purge now. */
    const struct row_purge_marker marker = {entry->index, entry->command->time_ms};
    if (may_name_user_without_row)
        store_put_purge_marker(msg->batch, slot->id, STORE_SLOT_REMAINS, marker);

    /* The keys of the removed rows contain user names, and stay in RocksDB's files until a purge, so request one.
     * A delta needs the log index of this removal. */
    if (has_removed) {
        store_put_purge_marker(msg->batch, slot->id, STORE_SLOT_NAMES_REMOVED, marker);
        slot_put_index(msg, slot, STORE_SLOT_SENDERS_DROPPED, &slot->state.senders_dropped_index, entry->index);
    }
    return OK;
}
