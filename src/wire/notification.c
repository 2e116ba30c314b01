/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes NOTIFICATION frames (notification.h). */
#include "wire/notification.h"

#include "base/codec.h"

static void change_fields(struct codec *codec, struct wire_change *change)
{
    CODEC_NUMBERS(codec, &change->channel, &change->index);
}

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
