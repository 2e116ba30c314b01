/* SPDX-License-Identifier: Apache-2.0 */
/* Remembers between two queries how far a count or an export has come (selection_walk.h). */
#include "http/messages/selection_walk.h"

#include <string.h>

/* Returns channel with its id copied into the buffer `id`. */
static struct channel copy_channel(struct channel channel, uint8_t id[CHANNEL_ID_MAX_BYTES])
{
    assert(channel.id.len <= CHANNEL_ID_MAX_BYTES);
    if (channel.id.len > 0)
        memcpy(id, channel.id.data, channel.id.len);
    return (struct channel){channel.type, bytes_of(id, channel.id.len)};
}

static bool is_own(const struct selection_walk *walk, struct channel channel)
{
    return walk->own_channels.channel_prefix.len > 0 && selection_has_channel(&walk->own_channels, channel);
}

bool selection_walk_takes(const struct selection_walk *walk, struct channel channel)
{
    return walk->is_in_own_channels == is_own(walk, channel);
}

bool selection_walk_enter_own_channels(struct selection_walk *walk)
{
    if (walk->own_channels.channel_prefix.len == 0 || walk->is_in_own_channels)
        return false;
    walk->is_in_own_channels = true;
    walk->query.selection = walk->own_channels;
    return true;
}

bool selection_walk_count_channel(struct selection_walk *walk, struct channel channel)
{
    if (channel_is_equal(walk->last, channel))
        return false;
    walk->last = copy_channel(channel, walk->last_id);
    walk->channels++;
    return true;
}

void selection_walk_advance(struct selection_walk *walk, const struct msg_selected *found)
{
    walk->query.next = found->more ? copy_channel(found->next, walk->next_id) : (struct channel){0};
    walk->query.next_seq = found->more ? found->next_seq : 0;
}

void selection_walk_seek(struct selection_walk *walk, struct channel channel, uint64_t seq)
{
    if (is_own(walk, channel))
        selection_walk_enter_own_channels(walk);
    walk->query.next = copy_channel(channel, walk->next_id);
    walk->query.next_seq = seq + 1;
    walk->last = copy_channel(channel, walk->last_id);
}
