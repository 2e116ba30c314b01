/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the messages that exceed the retention limits of their channels. Thread: any. */
#ifndef MSG_RETENTION_H
#define MSG_RETENTION_H

#include "base/arena.h"
#include "base/channel.h"
#include "base/err.h"
#include "wire/command.h"

struct msg;

enum {
    MSG_EXPIRED_ROWS = 4096,   /* one call reads at most this many channel rows, */
    MSG_EXPIRED_CHANNELS = 128 /* and the messages of this many channels with limits */
};

struct msg_expired_query {
    uint32_t slot;
    struct channel after; /* id empty: from the beginning */
    /* Returns the time before which a message is older than age_ms; 0: none is. */
    uint64_t (*ago_ms)(const void *arg, uint64_t age_ms);
    const void *arg;
};

struct msg_expired_channel {
    struct channel channel;
    struct range range;
    const char *reason; /* static string: max_age, max_messages or max_bytes */
    struct command_limits planned_for;
};

struct msg_expired {
    struct msg_expired_channel channels[MSG_EXPIRED_CHANNELS];
    uint32_t count;
    struct channel next; /* `after` of the next call; id empty: the slot has no more channels */
    bool has_damage;     /* channels were left out, because rows are damaged */
};

/* Reads the next channels of a slot. The ids in *ret are in arena. A damaged row leaves out its channel. A
 * damaged block of channel rows leaves out the rest of the slot.
 * Errors: ERR_DISK_FAILED */
MUST_USE enum err msg_find_expired(struct msg *msg, const struct msg_expired_query *query, struct arena *arena,
                                   struct msg_expired *ret, struct why *why);

#endif
