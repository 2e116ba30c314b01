/* SPDX-License-Identifier: Apache-2.0 */
/* Finds what has expired in a channel, and when the next thing will. Thread: any. */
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
    MSG_AGAIN_MS = 1000,     /* from a command or a change until the next look, so that one delete serves many sends */
    MSG_IMPORT_MS = 86400000 /* a channel is not idle for this long after an import, or for max_idle: more may follow */
};

/* A channel, and when to look at it. Times are cluster times. */
struct msg_due {
    struct channel channel;
    uint64_t due_ms;      /* nothing in it needs a command before this time; may be MSG_NEVER */
    uint64_t ttl_from_ms; /* no row of its index of ttls is earlier */
};

typedef void msg_on_due(void *arg, uint32_t slot, const struct msg_due *due);
/* Visits the applied changes that can make something due earlier than a look before them has said. Most sends are no
 * such change. Their rows are written. A channel without an id: the rules of the slot have changed. Changes are kept
 * from the first call on. Thread: one at a time. */
void msg_take_due(struct msg *msg, msg_on_due *on_due, void *arg);

struct msg_expired_query {
    uint32_t slot;
    uint64_t now_ms;
    const struct msg_due *channels; /* to look at; due_ms is not used */
    uint32_t count;
    bool scans;           /* also look at some of the channels after `after` */
    struct channel after; /* id empty: from the beginning */
};

struct msg_expired_channel {
    struct msg_due due;       /* a time that has passed: the commands may leave something that is due since then */
    struct command *commands; /* to propose; due has the time for a look at their result */
    uint32_t commands_count;
    bool is_damaged; /* rows cannot be read, so something may be left out */
};

struct msg_expired {
    struct msg_expired_channel *channels; /* those of the query, then those of the scan that are ever due */
    uint32_t count;
    struct command_drop_ttls drops; /* to propose, unless it is empty */
    struct channel next;            /* `after` of the next scan; id empty: the slot has no more channels */
    bool has_damage;                /* the scan has left out channels, because their rows are damaged */
    struct retention_rules rules;
};

/* Reads one snapshot. Its work is bounded. All of *ret is in arena. A damaged block of channel
 * rows leaves out the rest of the slot.
 * Errors: ERR_CORRUPT  the rules or the applied index cannot be read; ERR_DISK_FAILED */
MUST_USE enum err msg_find_expired(struct msg *msg, const struct msg_expired_query *query, struct arena *arena,
                                   struct msg_expired *ret, struct why *why);

#endif
