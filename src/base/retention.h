/* SPDX-License-Identifier: Apache-2.0 */
/* Retention limits, and the rules that give them to many channels. Thread: any. */
#ifndef BASE_RETENTION_H
#define BASE_RETENTION_H

#include "base/codec.h"
#include "base/hold.h"
#include "base/selection.h"

enum { RULES_MAX = 256, RULE_NAME_MAX_BYTES = 64 };
#define RETENTION_AGE_MAX_MS ((uint64_t)100 * 365 * 24 * 3600 * 1000)

/* The retention limits of a channel. A field that is 0 sets no limit. */
struct retention {
    uint64_t max_age_ms, max_messages, max_bytes;
    uint64_t max_idle_ms; /* after this long without a new message, all messages of the channel are deleted */
};

static inline bool retention_is_none(const struct retention *limits)
{
    return (limits->max_age_ms | limits->max_messages | limits->max_bytes | limits->max_idle_ms) == 0;
}

/* Whether a channel's number of messages or bytes, `size`, is over its limit `max` (0: none). It may exceed the
 * limit by 1/64, so that a channel at its limit does not need a delete for every new message. */
static inline bool retention_is_exceeded(uint64_t size, uint64_t max)
{
    return max != 0 && size > max && size - max > max / 64;
}

/* Returns how long the deletion of a message may be delayed after it has reached the age limit age_ms: 1/64 of that
 * limit, but at most 2 seconds. One delete then also covers the messages of the channel that expire soon after it. */
static inline uint64_t retention_grace_ms(uint64_t age_ms)
{
    return MIN(age_ms / 64, 2000);
}

/* Returns the first time at which a message with this timestamp is older than age_ms plus retention_grace_ms. */
static inline uint64_t retention_due_ms(uint64_t timestamp_ms, uint64_t age_ms)
{
    uint64_t due_ms = MIN(timestamp_ms, UINT64_MAX / 4) + MIN(age_ms, UINT64_MAX / 4); /* clamped against overflow */
    return due_ms + retention_grace_ms(age_ms) + 1;
}

/* The time by which a read hides the messages that have expired, but are not deleted yet. */
struct hiding {
    uint64_t now_ms; /* 0: nothing is hidden */
    /* Deletes have not reached now_ms, or wait for the clocks. So now_ms may be wrong, and what it hides may return. */
    bool deletes_lag;
    uint64_t unsure_ms; /* a message with an earlier sent_ms may have been sent as late as this */
};

/* A named rule that sets limits for all channels that match its filter. Strings are borrowed. */
struct retention_rule {
    struct bytes name;
    struct type_filter channel_type; /* filter: only channels of this type */
    struct bytes channel_prefix;     /* filter: only channels whose ids have this prefix */
    struct retention limits;
    /* The rule was set with a limited token. Limited tokens may change or remove only the rules that have this flag. */
    bool is_of_limited_token;
};

/* The limits that were set on one channel. All zero: it has none, and follows the rules. */
struct channel_limits {
    struct retention own; /* without max_idle_ms */
    bool overrides;       /* no rule applies to the channel */
};
enum { CHANNEL_LIMITS_MAX_BYTES = 42 }; /* encoded, and followed by a log index */

static inline bool channel_limits_are_none(const struct channel_limits *limits)
{
    return retention_is_none(&limits->own) && !limits->overrides;
}

/* All retention rules and legal holds of a cluster. They are changed in slot 0, and every other slot has a copy. */
struct retention_rules {
    uint64_t revision; /* rises with each change; 0: there never was a rule or a hold */
    /* Some rule had max_idle_ms at a restore. A channel then counts as idle only since its cluster began. */
    bool is_restored;
    const struct retention_rule *items; /* ascending by name */
    uint32_t count;
    struct holds holds;
};

/* Validate a name and a rule. Names have the same form as those of consumers. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err retention_check_name(struct bytes name, struct why *why);
MUST_USE enum err retention_check_rule(const struct retention_rule *rule, struct why *why);
/* Validates all rules and holds of a cluster, and their revision. The names of the rules must be unique and ascending.
 * Errors: ERR_BAD_PARAMETER */
MUST_USE enum err retention_check_rules(const struct retention_rules *rules, struct why *why);
/* Decoding fails if the rule is invalid. */
void retention_rule_fields(struct codec *codec, struct retention_rule *rule);
void channel_limits_fields(struct codec *codec, struct channel_limits *limits);
/* Encodes or decodes all rules and holds. Decoding fails unless they pass retention_check_rules. */
void retention_rules_fields(struct codec *codec, struct retention_rules *rules);
void retention_rules_encode(const struct retention_rules *rules, struct buf *out); /* appends */
/* Decodes rules, and allocates them and their strings in arena. Returns false if the bytes are invalid. */
bool retention_rules_decode(struct bytes encoded, struct arena *arena, struct retention_rules *ret);

/* Returns the rule's filter as a selection, which borrows from the rule. */
struct selection retention_filter(const struct retention_rule *rule);
bool retention_rule_matches(const struct retention_rule *rule, struct channel channel);
/* Returns the limits in force for a channel. For each kind of limit, that is the lowest of the channel's own value and
 * those of the matching rules that it does not override. 0 means no limit. */
struct retention retention_of(const struct retention_rules *rules, struct channel channel,
                              struct channel_limits limits);

#endif
