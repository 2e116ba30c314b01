/* SPDX-License-Identifier: Apache-2.0 */
/* Retention limits, and the rules that give them to many channels. Thread: any. */
#ifndef BASE_RETENTION_H
#define BASE_RETENTION_H

#include "base/codec.h"
#include "base/selection.h"

enum { RULES_MAX = 256, RULE_NAME_MAX_BYTES = 64 };
#define RETENTION_AGE_MAX_MS ((uint64_t)100 * 365 * 24 * 3600 * 1000)

/* 0: no limit. */
struct retention {
    uint64_t max_age_ms, max_messages, max_bytes;
    uint64_t max_idle_ms; /* since the last message; then all messages of the channel are deleted */
};

static inline bool retention_is_none(const struct retention *limits)
{
    return (limits->max_age_ms | limits->max_messages | limits->max_bytes | limits->max_idle_ms) == 0;
}

/* Whether a channel is over max_messages or max_bytes. It may exceed them by 1/64, so that a channel at its limit does
 * not need a delete for every new message. */
static inline bool retention_is_exceeded(uint64_t size, uint64_t max)
{
    return max != 0 && size > max && size - max > max / 64;
}

/* For how long a message that is due may wait for the next ones of its channel, so that one delete takes them all. */
static inline uint64_t retention_grace_ms(uint64_t age_ms)
{
    return MIN(age_ms / 64, 2000);
}

/* The first time at which what has this timestamp is older than age_ms, and has had its grace. */
static inline uint64_t retention_ripe_ms(uint64_t timestamp_ms, uint64_t age_ms)
{
    uint64_t due_ms = MIN(timestamp_ms, UINT64_MAX / 4) + MIN(age_ms, UINT64_MAX / 4); /* far from an overflow */
    return due_ms + retention_grace_ms(age_ms) + 1;
}

/* Strings are borrowed. */
struct retention_rule {
    struct bytes name;
    uint32_t channel_types;      /* as in struct selection */
    struct bytes channel_prefix; /* likewise */
    struct retention limits;
};

/* All rules of a cluster. Slot 0 decides about them, and every other slot has a copy. */
struct retention_rules {
    uint64_t revision;                  /* rises with each change; 0: there never was a rule */
    uint64_t restored_ms;               /* time of the last restore that found a rule with max_idle; 0: none */
    const struct retention_rule *items; /* ascending by name */
    uint32_t count;
};

/* Names are as those of consumers. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err retention_check_name(struct bytes name, struct why *why);
MUST_USE enum err retention_check_rule(const struct retention_rule *rule, struct why *why);
MUST_USE enum err retention_check_rules(const struct retention_rules *rules, struct why *why);
/* Reading fails unless the result passes its check. */
void retention_rule_fields(struct codec *codec, struct retention_rule *rule);
void retention_rules_fields(struct codec *codec, struct retention_rules *rules);
void retention_rules_encode(const struct retention_rules *rules, struct buf *out); /* appends */
/* The result is in arena, with its strings. False: the bytes are invalid. */
bool retention_rules_decode(struct bytes encoded, struct arena *arena, struct retention_rules *ret);

struct selection retention_filter(const struct retention_rule *rule);
/* The limits in force: of each kind the lowest of the channel's own one and those of the rules that match it. */
struct retention retention_of(const struct retention_rules *rules, struct channel channel, struct retention own);

#endif
