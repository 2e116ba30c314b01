/* SPDX-License-Identifier: Apache-2.0 */
/* Channels that are forgotten (I60).
 *
 *   forget N a [erase=1]   proposes through node N to forget the channel, as planned at the newest index of the model
 */
#include "node_clients.h"
#include "node_witness.h"
#include "store/ttl.h"

uint64_t witness_last_seq(const struct witness_channel *channel, uint64_t index)
{
    uint64_t seq = 0;
    while (channel != NULL && seq < channel->last_seq && channel->messages[seq].append_index <= index)
        seq++;
    return seq > 0 && witness_is_forgotten(&channel->messages[seq - 1], index) ? 0 : seq;
}

bool witness_is_forgotten(const struct witness_message *message, uint64_t index)
{
    return message->forget_index != 0 && message->forget_index <= index;
}

uint32_t witness_users_of(const struct witness_channel *channel, struct bytes ret[FORGET_USERS_MAX])
{
    uint32_t count = 0;
    for (uint64_t i = 0; channel != NULL && i < channel->last_seq; i++) {
        struct bytes user = channel->messages[i].from_uid;
        uint32_t at = 0;
        while (at < count && !bytes_is_equal(ret[at], user))
            at++;
        if (at == count && user.len > 0)
            ret[count++] = user;
    }
    return count;
}

/* The model has no channel with so many rows that it needs several commands. */
bool witness_apply_forget(struct witness *witness, slot_id slot, uint64_t index, const struct command_forget *command)
{
    struct witness_channel *channel = witness_channel(witness, slot, command->channel);
    if (channel == NULL || channel->row_index == 0 || channel->row_index > command->planned_at)
        return false;
    for (uint64_t i = 0; i < channel->last_seq; i++)
        if (channel->messages[i].delete_index == 0)
            return false;
    for (uint64_t i = 0; i < channel->last_seq; i++)
        if (channel->messages[i].forget_index == 0)
            channel->messages[i].forget_index = index;
    for (uint64_t i = 0; command->origin.erases && i < channel->last_seq; i++)
        if (channel->messages[i].erase_index == 0)
            channel->messages[i].erase_index = index;
    channel->forget_index = index;
    channel->row_index = channel->last_timestamp_ms = channel->gap_seq = 0;
    channel->limits = (struct command_limits){0};
    channel->overrides = false;
    tally_add(&witness->world->sim->events, "FORGOTTEN", 1);
    return true;
}

static bool has_row(struct store_iter *iter, struct channel name)
{
    bool ret = false;
    while (!ret && store_iter_next(iter))
        ret = channel_is_equal(store_iter_channel(iter), name);
    return store_iter_done(iter) == OK && ret;
}

static bool set_true(void *has_ttl, const struct row_ttl *row)
{
    (void)row;
    return !(*(bool *)has_ttl = true);
}

void witness_check_forgotten(struct witness *witness, struct store *store, slot_id slot, uint64_t index)
{
    const struct witness_slot *at = &witness->slots[slot];
    const struct channel first = {0};
    for (uint32_t i = 0; i < at->channels_count; i++) {
        const struct witness_channel *channel = &at->channels[i];
        struct channel name = channel->name;
        if (channel->row_index != 0 || channel->forget_index == 0 || channel->forget_index > index)
            continue;
        bool has_ttl = false;
        if ((store_visit_ttls(store, NULL, slot, &name, 0, set_true, &has_ttl) == OK && has_ttl) ||
            has_row(store_iter_channels(store, NULL, slot, -1, BYTES_NONE, first), name) ||
            has_row(store_iter_slot_deleted(store, NULL, slot), name) ||
            has_row(store_iter_delete_log(store, NULL, slot, NULL, 0, UINT64_MAX), name) ||
            has_row(store_iter_dedup(store, NULL, slot), name) ||
            has_row(store_iter_user_channels(store, NULL, slot, BYTES_NONE, first), name))
            world_fail(witness->world, "I60: a row has the name of channel %.*s, forgotten at index %llu of slot %u",
                       (int)name.id.len, (const char *)name.id.data, LLU(channel->forget_index), slot);
    }
}
