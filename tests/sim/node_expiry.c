/* SPDX-License-Identifier: Apache-2.0 */
/* Expiry. Nothing goes early (I44). After all faults have ended, and without any request, all slots get the rules of
 * slot 0 (I84), and nothing stays late (I40).
 *
 *   rule N NAME [type=T] [prefix=a] [age=ms] [idle=ms] [messages=n]
 *       sets the rule through node N, based on the newest revision of the model; without a limit, removes it. Only
 *       slot 0 receives it, as by a request that fails after that
 */
#include <stdint.h>

#include "msg/msg.h"
#include "msg/retention.h"
#include "node_clients.h"
#include "node_expect.h"
#include "node_witness.h"

enum { EXPIRY_MS = 25000, SLACK = 64 /* a size may be exceeded by one part of these */ };

enum step clients_rule(struct clients *clients, struct machine *machine, const struct words *words)
{
    if (words->words_count < 3)
        return STEP_UNKNOWN;
    const struct retention_rules *old = &clients->world->sim->witness->slots[0].rules;
    const char *prefix = words_option(words, "prefix");
    const struct retention_rule rule = {.name = bytes_of_string(words->word[2]),
                                        .channel_type = type_filter_of(words_option(words, "type") == NULL
                                                                           ? CHANNEL_TYPE_ANY
                                                                           : (int)words_number(words, "type", 0)),
                                        .channel_prefix = prefix == NULL ? BYTES_NONE : bytes_of_string(prefix),
                                        .limits = {.max_age_ms = words_number(words, "age", 0),
                                                   .max_messages = words_number(words, "messages", 0),
                                                   .max_idle_ms = words_number(words, "idle", 0)}};
    struct retention_rule items[RULES_MAX + 1];
    uint32_t count = 0, i = 0;
    while (i < old->count && bytes_compare(old->items[i].name, rule.name) < 0)
        items[count++] = old->items[i++];
    if (!retention_is_none(&rule.limits))
        items[count++] = rule;
    for (i += i < old->count && bytes_is_equal(old->items[i].name, rule.name); i < old->count; i++)
        items[count++] = old->items[i];
    const struct command command = {.kind = COMMAND_RULES,
                                    .rules.rules = {old->revision + 1, 0, items, count, old->holds}};
    return command_check(&command, NULL) == OK ? clients_command(clients, machine, words, 0, &command) : STEP_UNKNOWN;
}

/* ---- the model -------------------------------------------------------------------------------- */
void witness_apply_rules(struct witness *witness, slot_id slot, uint64_t index, const struct command_rules *command)
{
    struct retention_rules *rules = &witness->slots[slot].rules;
    if (command->is_copy ? command->rules.revision <= rules->revision : command->rules.revision != rules->revision + 1)
        return;
    witness_note_held(&witness->slots[slot], index);
    struct buf encoded = BUF_INIT;
    retention_rules_encode(&command->rules, &encoded);
    bool is_valid = retention_rules_decode(buf_bytes(&encoded), &witness->arena, rules);
    assert(is_valid);
    buf_done(&encoded);
}

uint64_t witness_lowest(uint64_t limit, uint64_t other)
{
    return limit == 0 || other == 0 ? limit + other : MIN(limit, other);
}

struct command_limits witness_limits(const struct witness_slot *slot, const struct witness_channel *channel)
{
    struct command_limits ret = channel->limits;
    for (uint32_t i = 0; i < slot->rules.count; i++) {
        const struct retention_rule *rule = &slot->rules.items[i];
        struct selection filter = retention_filter(rule);
        if (!selection_has_channel(&filter, channel->name) || channel->overrides)
            continue;
        ret.max_age_ms = witness_lowest(ret.max_age_ms, rule->limits.max_age_ms);
        ret.max_messages = witness_lowest(ret.max_messages, rule->limits.max_messages);
        ret.max_idle_ms = witness_lowest(ret.max_idle_ms, rule->limits.max_idle_ms);
    }
    return ret;
}

static bool is_ttl_over(const struct witness_message *message, uint64_t now_ms)
{
    return witness_state(message) == MESSAGE_ABANDONED ||
           (message->ttl_ms != 0 && message->timestamp_ms + message->ttl_ms < now_ms);
}

static uint64_t count_from(const struct witness_channel *channel, uint64_t seq)
{
    uint64_t count = 0;
    for (; seq <= channel->last_seq; seq++)
        count += channel->messages[seq - 1].delete_index == 0;
    return count;
}

void witness_check_expiry(struct witness *witness, slot_id slot, const struct witness_channel *channel, uint64_t seq,
                          struct bytes reason)
{
    const struct command_limits limits = witness_limits(&witness->slots[slot], channel);
    bool is_ttl = bytes_is_equal(reason, bytes_of_string("ttl"));
    if (is_ttl && witness_state(&channel->messages[seq - 1]) == MESSAGE_ABANDONED)
        return;
    bool is_idle = bytes_is_equal(reason, bytes_of_string("max_idle"));
    uint64_t idle_seq = seq <= channel->gap_seq ? channel->gap_seq : channel->last_seq;
    const struct witness_message *message = &channel->messages[(is_idle ? idle_seq : seq) - 1];
    while (is_idle && message->is_hole && message > channel->messages) /* a hole is no activity */
        message--;
    uint64_t least_ms = is_ttl ? message->ttl_ms : is_idle ? limits.max_idle_ms : limits.max_age_ms;
    bool is_by_count = bytes_is_equal(reason, bytes_of_string("max_messages"));
    if (is_by_count ? limits.max_messages == 0 || count_from(channel, seq) <= limits.max_messages : least_ms == 0) {
        world_fail(witness->world, "I44: message %llu of slot %u goes by '%.*s', which does not cover it", LLU(seq),
                   slot, (int)reason.len, (const char *)reason.data);
    } else if (!is_by_count) {
        witness_check_age(witness, slot, message->append_index, message->timestamp_ms, least_ms, "a message",
                          message->has_original_time);
        tally_add(&witness->world->sim->events, is_ttl ? "TTL_EXPIRED" : is_idle ? "IDLE_EXPIRED" : "AGE_EXPIRED", 1);
    }
}

void witness_check_restored_rules(struct witness *witness, struct msg *msg)
{
    struct buf first = BUF_INIT, own = BUF_INIT;
    struct arena arena;
    arena_init(&arena);
    for (slot_id slot = 0; slot < witness->world->slots; slot++) {
        struct msg_rules found;
        enum err err = msg_get_rules(msg, slot, NULL, &arena, &found, NULL);
        assert(err == OK);
        buf_clear(&own);
        retention_rules_encode(&found.rules, slot == 0 ? &first : &own);
        if (slot > 0 && !bytes_is_equal(buf_bytes(&own), buf_bytes(&first)))
            world_fail(witness->world, "I84: after a restore, slot %u has other rules than slot 0", slot);
    }
    arena_done(&arena);
    buf_done(&first);
    buf_done(&own);
}

/* ---- nothing stays late ----------------------------------------------------------------------- */
/* What was due when the wait began, and still is: the time falls when the clocks are set back. */
static bool is_overdue(struct world *world, slot_id slot, uint64_t timestamp_ms, uint64_t age_ms, uint64_t waited_ms)
{
    node_id leader = world_leader(world, slot);
    return age_ms != 0 && (leader == 0 || timestamp_ms + waited_ms < node_ago_ms(world_node(world, leader), age_ms));
}

static uint64_t count_unexpired(struct world *world, const struct witness_channel *channel)
{
    uint64_t count = 0;
    for (uint64_t seq = 1; seq <= channel->last_seq; seq++)
        count += channel->messages[seq - 1].delete_index == 0 &&
                 !is_ttl_over(&channel->messages[seq - 1], world_true_ms(world) + CLOCK_ERROR_MS);
    return count;
}

/* Returns the limit that the channel exceeds; NULL: none. */
static const char *late_by(struct world *world, slot_id slot, const struct witness_channel *channel, uint64_t waited_ms)
{
    const struct command_limits limits = witness_limits(&world->sim->witness->slots[slot], channel);
    uint64_t count = count_from(channel, 1), max = limits.max_messages;
    for (const struct witness_message *one = channel->messages; one != channel->messages + channel->last_seq; one++)
        if (witness_state(one) == MESSAGE_OPEN && is_overdue(world, slot, one->until_ms, 1, waited_ms))
            return "a lease";
    if (witness_is_held(&world->sim->witness->slots[slot], channel->name))
        return NULL;
    for (uint64_t i = 0; i < channel->last_seq; i++) {
        const struct witness_message *message = &channel->messages[i];
        if (message->delete_index == 0 && is_overdue(world, slot, message->timestamp_ms, message->ttl_ms, waited_ms))
            return "ttl";
        if (message->delete_index == 0 && is_overdue(world, slot, message->timestamp_ms, limits.max_age_ms, waited_ms))
            return "max_age";
        if (message->delete_index == 0 && witness_is_before_gap(channel, i + 1, limits.max_idle_ms, UINT64_MAX) &&
            is_overdue(world, slot, channel->gap_since_ms, limits.max_idle_ms, waited_ms))
            return "max_idle before its last send";
    }
    uint64_t since_ms = channel->last_timestamp_ms != 0 ? channel->last_timestamp_ms : channel->created_ms;
    if (count > 0 && is_overdue(world, slot, since_ms, limits.max_idle_ms, waited_ms) &&
        is_overdue(world, slot, channel->created_ms, MIN(limits.max_idle_ms, MSG_IMPORT_MS), waited_ms))
        return "max_idle";
    return max != 0 && count_unexpired(world, channel) > max + max / SLACK ? "max_messages" : NULL;
}

enum step wait_expired(struct world *world)
{
    const struct witness_slot *slots = world->sim->witness->slots;
    for (uint64_t waited_ms = 0;; waited_ms += world->options.node.tick_ms) {
        bool is_done = true, is_last = waited_ms >= EXPIRY_MS;
        for (slot_id slot = 0; slot < world->slots; slot++) {
            if (world_is_stuck(world, slot))
                continue;
            if (slots[slot].rules.revision != slots[0].rules.revision && !world_is_stuck(world, 0)) {
                is_done = false;
                if (is_last)
                    return step_fail(world, "I84: slot %u lacks the rules of slot 0", slot);
            }
            for (uint32_t i = 0; i < slots[slot].channels_count; i++) {
                const struct witness_channel *channel = &slots[slot].channels[i];
                const char *limit = late_by(world, slot, channel, waited_ms);
                is_done &= limit == NULL;
                if (limit != NULL && is_last)
                    return step_fail(world, "I40: channel %.*s still exceeds %s", (int)channel->name.id.len,
                                     (const char *)channel->name.id.data, limit);
            }
        }
        if (is_done)
            return STEP_OK;
        if (!world_run(world, world->options.node.tick_ms))
            return STEP_FAILED;
    }
}
