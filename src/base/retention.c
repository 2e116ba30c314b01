/* SPDX-License-Identifier: Apache-2.0 */
/* Validates and encodes retention rules, and computes the limits that apply to a channel. */
#include "base/retention.h"

#include "base/consumer.h"
#include "base/utf8.h"

static_assert((int)RULE_NAME_MAX_BYTES == (int)CONSUMER_NAME_MAX_BYTES, "one check serves both");

enum err retention_check_name(struct bytes name, struct why *why)
{
    /* The names of rules and of consumers have the same form. Only the text of the error differs. */
    if (consumer_check_name(name, NULL) == OK)
        return OK;
    return why_set(why, ERR_BAD_PARAMETER,
                   "the name of a rule must have 1 to %d letters, digits, '-', '_' and '.', and begin with a letter "
                   "or a digit",
                   RULE_NAME_MAX_BYTES);
}

struct selection retention_filter(const struct retention_rule *rule)
{
    return (struct selection){.channel_type = rule->channel_type, .channel_prefix = rule->channel_prefix};
}

enum err retention_check_rule(const struct retention_rule *rule, struct why *why)
{
    struct selection filter = retention_filter(rule);
    if (retention_is_none(&rule->limits))
        return why_set(why, ERR_BAD_PARAMETER,
                       "a rule needs at least one of 'max_age', 'max_messages', 'max_bytes' and 'max_idle'");
    if (MAX(rule->limits.max_age_ms, rule->limits.max_idle_ms) > RETENTION_AGE_MAX_MS)
        return why_set(why, ERR_BAD_PARAMETER, "'max_age' and 'max_idle' must be at most 100 years");
    if (!utf8_is_valid(rule->channel_prefix))
        return why_set(why, ERR_BAD_PARAMETER, "'channel_prefix' must be UTF-8");

    enum err err = retention_check_name(rule->name, why);
    return err == OK ? selection_check(&filter, why) : err;
}

enum err retention_check_rules(const struct retention_rules *rules, struct why *why)
{
    bool is_empty = rules->count == 0 && rules->holds.count == 0;
    /* Adding a rule or a hold raises the revision, so revision 0 must be empty. The revision must also fit into an
     * integer of the HTTP API, whose maximum is INT64_MAX. */
    bool has_bad_revision = (rules->revision == 0 && !is_empty) || rules->revision > INT64_MAX;
    if (rules->count > RULES_MAX || has_bad_revision)
        return why_set(why, ERR_BAD_PARAMETER, "too many rules, or an invalid revision");

    enum err err = holds_check(&rules->holds, why);
    for (uint32_t i = 0; err == OK && i < rules->count; i++) {
        err = retention_check_rule(&rules->items[i], why);
        if (err == OK && i > 0 && bytes_compare(rules->items[i - 1].name, rules->items[i].name) >= 0)
            err = why_set(why, ERR_BAD_PARAMETER, "the rules are not in the order of their names");
    }
    return err;
}

void retention_rule_fields(struct codec *codec, struct retention_rule *rule)
{
    struct retention *limits = &rule->limits;
    codec_block(codec, &rule->name, RULE_NAME_MAX_BYTES);
    codec_u32(codec, &rule->channel_type.encoded, TYPE_FILTER_ENCODED_MAX);
    codec_block(codec, &rule->channel_prefix, CHANNEL_ID_MAX_BYTES);
    CODEC_NUMBERS(codec, &limits->max_age_ms, &limits->max_messages, &limits->max_bytes, &limits->max_idle_ms);
    codec_bool(codec, &rule->is_of_limited_token);
    codec_check(codec, retention_check_rule(rule, NULL) == OK);
}

void channel_limits_fields(struct codec *codec, struct channel_limits *limits)
{
    CODEC_NUMBERS(codec, &limits->own.max_age_ms, &limits->own.max_messages, &limits->own.max_bytes);
    codec_bool(codec, &limits->overrides);
}

void retention_rules_fields(struct codec *codec, struct retention_rules *rules)
{
    CODEC_NUMBERS(codec, &rules->revision);
    codec_bool(codec, &rules->is_restored);
    CODEC_ARRAY(codec, rules->items, rules->count, RULES_MAX, retention_rule_fields);
    holds_fields(codec, &rules->holds);
    codec_check(codec, retention_check_rules(rules, NULL) == OK);
}

void retention_rules_encode(const struct retention_rules *rules, struct buf *out)
{
    struct codec codec = codec_writer(out);
    retention_rules_fields(&codec, (struct retention_rules *)rules);
}

bool retention_rules_decode(struct bytes encoded, struct arena *arena, struct retention_rules *ret)
{
    /* The decoded strings point into the input, so that is copied to the arena first. */
    struct codec codec = codec_reader(arena_copy(arena, encoded), arena);
    *ret = (struct retention_rules){0};
    retention_rules_fields(&codec, ret);
    return codec_is_done(&codec);
}

/* Lowers *limit to `other`. For both, 0 means no limit. */
static void lower_limit(uint64_t *limit, uint64_t other)
{
    if (other != 0 && (*limit == 0 || other < *limit))
        *limit = other;
}

bool retention_rule_matches(const struct retention_rule *rule, struct channel channel)
{
    return type_filter_matches(rule->channel_type, channel.type) && bytes_has_prefix(channel.id, rule->channel_prefix);
}

struct retention retention_of(const struct retention_rules *rules, struct channel channel, struct channel_limits limits)
{
    struct retention own = limits.own;
    for (uint32_t i = 0; !limits.overrides && i < rules->count; i++) {
        const struct retention_rule *rule = &rules->items[i];
        if (!retention_rule_matches(rule, channel))
            continue;

        lower_limit(&own.max_age_ms, rule->limits.max_age_ms);
        lower_limit(&own.max_messages, rule->limits.max_messages);
        lower_limit(&own.max_bytes, rule->limits.max_bytes);
        lower_limit(&own.max_idle_ms, rule->limits.max_idle_ms);
    }
    return own;
}
