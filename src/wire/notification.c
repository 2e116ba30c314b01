/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes NOTIFICATION frames (notification.h). With them, one node subscribes to slots at another node,
 * and that node reports which channels of these slots have changed.
 *
 * Terms:
 * - A slot is a shard of the data, with its own Raft log.
 * - A node that cannot read a slot itself subscribes to it at another node. Subscriptions and notifications have the
 *   same format.
 * - A channel is a named sequence of messages. A change is the hash of a channel, and the index of the log entry
 *   that has changed it.
 * - A *_fields function lists the fields of a format once, for both directions: it writes them if its codec is a
 *   writer, and fills them in if the codec is a reader (base/codec.h). The last argument of most codec_* calls is
 *   the highest value or length that a reader accepts. After an invalid value, or a false codec_check, the reader
 *   has failed, and reads only zeros. Writing changes no value, so encoders cast const away. */
#include "wire/notification.h"

#include "base/codec.h"

static void change_fields(struct codec *codec, struct wire_change *change)
{
    CODEC_NUMBERS(codec, &change->channel, &change->index);
}

/* Writes or reads the part of a notification that is about one slot. It tells the subscriber which channels were
 * changed by the log entries with after < index <= through. If the sender could not list all of them, is_listed is
 * false, and the subscriber must assume that any channel has changed. */
static void slot_fields(struct codec *codec, struct wire_slot_notification *notification)
{
    codec_u32(codec, &notification->slot, SLOTS_MAX - 1);
    CODEC_NUMBERS(codec, &notification->after, &notification->through);
    codec_check(codec, notification->after <= notification->through);
    codec_bool(codec, &notification->is_listed);
    CODEC_ARRAY(codec, notification->changes, notification->changes_count, NOTIFICATION_CHANGES_MAX, change_fields);

    /* The changes must be in log order, and within the range of the notification. */
    for (uint32_t i = 0; i < notification->changes_count; i++) {
        raft_index index = notification->changes[i].index;
        codec_check(codec, notification->after < index && index <= notification->through);
        codec_check(codec, i == 0 || notification->changes[i - 1].index <= index);
    }
}

static void notification_fields(struct codec *codec, struct wire_notification *notification)
{
    codec_bool(codec, &notification->is_subscription);
    CODEC_ARRAY(codec, notification->slots, notification->slots_count, SLOTS_MAX, slot_fields);
}

void notification_encode(struct buf *body, const struct wire_notification *notification)
{
    struct codec codec = codec_writer(body);
    notification_fields(&codec, (struct wire_notification *)notification);
}

enum err notification_decode(struct bytes body, struct arena *arena, struct wire_notification *ret, struct why *why)
{
    struct codec codec = codec_reader(body, arena);
    struct wire_notification notification = {0};
    notification_fields(&codec, &notification);
    if (!codec_is_done(&codec))
        return why_set(why, ERR_BAD_FORMAT, "invalid notification of %zu bytes", body.len);
    *ret = notification;
    return OK;
}
