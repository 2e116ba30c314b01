/* SPDX-License-Identifier: Apache-2.0 */
/* The retention queries: which messages of a channel have expired, and when the channel must be checked next. The
 * leader of a slot (node/upkeep/expiry.c) runs them and proposes the commands that they return. Thread: any. */
#ifndef MSG_RETENTION_H
#define MSG_RETENTION_H

#include "base/arena.h"
#include "base/channel.h"
#include "base/err.h"
#include "base/retention.h"
#include "wire/command.h"

struct msg;

#define MSG_NEVER UINT64_MAX

enum {
    /* after a channel got a command or has changed, its next check waits this long, so that one delete covers many
     * sends */
    MSG_AGAIN_MS = 1000,
    /* The retention limit max_idle deletes a channel whose last message is too old. After an import of old messages,
     * more may follow. So the channel does not count as idle for this long, or for max_idle if that is shorter. */
    MSG_IMPORT_MS = 86400000
};

/* A channel, and the time of its next retention check. Times are expiry times. */
struct msg_due {
    struct channel channel;
    uint64_t due_ms;      /* the channel needs no command before this time; may be MSG_NEVER */
    uint64_t ttl_from_ms; /* no row in the channel's ttl index expires earlier */
};

typedef void msg_on_due(void *arg, uint32_t slot, const struct msg_due *due);
/* A change such as a lower limit can make messages expire sooner than planned, so it queues a notification for the
 * retention scheduler. This function calls on_due for each queued notification, and empties the queue. If on_due is
 * NULL, the notifications are discarded.
 *
 * A change is already in the store when its notification is queued. Nothing is queued before the first call of this
 * function. A notification with an empty channel id means that the slot's rules have changed, and concerns all its
 * channels.
 * Thread: one at a time. */
void msg_take_due(struct msg *msg, msg_on_due *on_due, void *arg);

struct msg_expired_query {
    uint32_t slot;
    uint64_t now_ms;                /* the expiry time */
    bool spares_by_age;             /* now_ms is not confirmed: only the limits on number and size delete */
    struct hiding hiding;           /* of reads. Those limits do not count hidden messages */
    const struct msg_due *channels; /* the channels to check; due_ms is not used */
    uint32_t count;
    bool scans;           /* also check the next few channels of the slot, starting after `after` */
    struct channel after; /* id empty: from the beginning */
};

struct msg_expired_channel {
    struct msg_due due; /* if due_ms is in the past, further messages may have expired that `commands` do not delete */
    struct command *commands; /* to propose; with commands, `due` says when to check the channel again */
    uint32_t commands_count;
    bool is_damaged; /* some rows cannot be read, so the commands may be incomplete */
};

struct msg_expired {
    /* first the channels of the query; then those scanned channels that will need a check at some time */
    struct msg_expired_channel *channels;
    uint32_t count;
    struct command_drop_ttls drops; /* stale rows of the ttl index; propose this command unless it is empty */
    struct channel next;            /* `after` of the next scan; id empty: the slot has no more channels */
    bool has_damage;                /* the scan has left out channels, because their rows are damaged */
    struct retention_rules rules;
};

/* Finds the expired messages of some channels, and returns the commands that delete them, for the leader to propose. It
 * checks query->channels, and with query->scans also the next few channels of the slot. If a block of channel rows is
 * damaged, that scan skips the rest of the slot. All of *ret is in arena. Errors: ERR_CORRUPT if the rules or the
 * applied index cannot be read; ERR_DISK_FAILED */
MUST_USE enum err msg_find_expired(struct msg *msg, const struct msg_expired_query *query, struct arena *arena,
                                   struct msg_expired *ret, struct why *why);

#endif
