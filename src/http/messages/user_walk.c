/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the position of a count or an export between two queries (user_walk.h). */
#include "http/messages/user_walk.h"

#include <string.h>

static struct channel copy(struct channel channel, uint8_t id[CHANNEL_ID_MAX_BYTES])
{
    assert(channel.id.len <= CHANNEL_ID_MAX_BYTES);
    if (channel.id.len > 0)
        memcpy(id, channel.id.data, channel.id.len);
    return (struct channel){channel.type, bytes_of(id, channel.id.len)};
}

bool user_walk_enter(struct user_walk *walk, struct channel channel)
{
    if (channel_is_equal(walk->last, channel))
        return false;
    walk->last = copy(channel, walk->last_id);
    walk->channels++;
    return true;
}

void user_walk_pass(struct user_walk *walk, const struct msg_user *found)
{
    walk->query.next = found->more ? copy(found->next, walk->next_id) : (struct channel){0};
    walk->query.next_seq = found->more ? found->next_seq : 0;
}

void user_walk_seek(struct user_walk *walk, struct channel channel, uint64_t seq)
{
    walk->query.next = copy(channel, walk->next_id);
    walk->query.next_seq = seq + 1;
    walk->last = copy(channel, walk->last_id);
}
