/* SPDX-License-Identifier: Apache-2.0 */
/* Supports the automatic deletion of old messages. The retention scheduler (node/upkeep/expiry.c) decides when to check
 * a channel for such messages, and this file notifies it of changes. This file also applies two commands: RULES
 * replaces the retention rules and legal holds of a slot, and DROP_TTLS removes ttl rows and idle gaps.
 *
 * No row stores when a channel is due for a retention check: the scheduler on the leader keeps that in memory. The
 * scheduler is notified of the few changes that can make a channel due earlier: a message with a ttl, a message in
 * an empty or idle channel, a message that exceeds a size limit, new limits, and new rules or holds. A delete never
 * makes a channel due earlier. */
#include "msg/apply/expiry.h"

#include <stdlib.h>

#include "msg/retention.h"
#include "store/ttl.h"

enum { DUE_NOW = 0 }; /* a due_ms that is always in the past */

/* ---- notifications for the leader -------------------------------------------------------------- */
/* The notifications of one written batch. */
struct notifications {
    struct notifications *next;
    struct buf encoded;
};

static void encode_or_decode_notification(struct codec *codec, uint32_t *slot, struct msg_due *due)
{
    codec_u32(codec, slot, SLOTS_MAX - 1);
    codec_u8(codec, &due->channel.type, UINT8_MAX);
    codec_block(codec, &due->channel.id, CHANNEL_ID_MAX_BYTES);
    CODEC_NUMBERS(codec, &due->due_ms, &due->ttl_from_ms);
}

static void notify(struct msg *msg, uint32_t slot, struct msg_due due)
{
    struct codec codec = codec_writer(&msg->batch_notifications);
    encode_or_decode_notification(&codec, &slot, &due);
}

void expiry_publish(struct msg *msg)
{
    /* Without a scheduler that takes them, the notifications would only pile up. */
    if (msg->batch_notifications.len == 0 || !atomic_load(&msg->has_scheduler)) {
        buf_clear(&msg->batch_notifications);
        return;
    }

    /* Push the notifications onto a lock-free list, which msg_take_due empties from another thread. */
    struct notifications *batch = alloc(sizeof(*batch));
    *batch =
        (struct notifications){.next = atomic_load(&msg->published_notifications), .encoded = msg->batch_notifications};
    msg->batch_notifications = BUF_INIT;
    while (!atomic_compare_exchange_weak(&msg->published_notifications, &batch->next, batch))
        continue;
}

void msg_take_due(struct msg *msg, msg_on_due *on_due, void *arg)
{
    /* Tell the disk thread to keep notifications from now on, because someone takes them. */
    if (!atomic_load(&msg->has_scheduler))
        atomic_store(&msg->has_scheduler, true);

    /* Take the whole list, which has one element for each written batch. The load avoids the more expensive exchange if
     * the list is empty. */
    bool is_empty = atomic_load(&msg->published_notifications) == NULL;
    struct notifications *next = is_empty ? NULL : atomic_exchange(&msg->published_notifications, NULL);
    for (struct notifications *batch = next; batch != NULL; batch = next) {
        struct codec codec = codec_reader(buf_bytes(&batch->encoded), /* arena */ NULL);
        while (on_due != NULL && reader_left(&codec.in) > 0) {
            struct msg_due due;
            uint32_t slot;
            encode_or_decode_notification(&codec, &slot, &due);
            assert(!codec.in.failed);
            on_due(arg, slot, &due);
        }

        next = batch->next;
        buf_done(&batch->encoded);
        free(batch);
    }
}

void expiry_done(struct msg *msg)
{
    msg_take_due(msg, /* on_due */ NULL, NULL); /* frees the notifications that no one has taken */
    buf_done(&msg->batch_notifications);
}

/* Decodes row->retention: the limits, and then the log index of their command if it had COMMAND_ORDERED. */
static struct channel_limits decode_limits(const struct row_channel *row, uint64_t *ret_index)
{
    struct channel_limits ret = {0};
    *ret_index = 0;
    if (row->retention.len == 0)
        return ret;

    /* Limits that cannot be read may have overridden the rules, so nothing may be deleted then. */
    struct codec codec = codec_reader(row->retention, /* arena */ NULL);
    channel_limits_fields(&codec, &ret);
    if (reader_left(&codec.in) > 0)
        CODEC_NUMBERS(&codec, ret_index);
    return codec_is_done(&codec) ? ret : (struct channel_limits){.overrides = true};
}

struct channel_limits own_limits(const struct row_channel *row)
{
    return decode_limits(row, &(uint64_t){0});
}

bool has_own_limits(const struct row_channel *row)
{
    const struct channel_limits limits = own_limits(row);
    return !channel_limits_are_none(&limits);
}

uint64_t own_limits_index(const struct row_channel *row)
{
    uint64_t ret;
    (void)decode_limits(row, &ret);
    return ret;
}

struct retention limits_in_force(const struct slot *slot, const struct head *head)
{
    return retention_of(&slot->rules, head->channel, own_limits(&head->row));
}

struct lifetime lifetime_of(const struct retention_rules *rules, struct channel channel, const struct row_channel *row)
{
    struct retention limits = retention_of(rules, channel, own_limits(row));
    return (struct lifetime){.max_age_ms = limits.max_age_ms,
                             .max_idle_ms = limits.max_idle_ms,
                             .is_held = holds_covering(&rules->holds, channel) != NULL,
                             .is_restored = rules->is_restored};
}

/* Returns when a message is due to be deleted under the age limit age_ms: when it reaches that age, plus a grace
 * period. age_ms 0 means that there is no limit. */
static uint64_t due_ms_with_grace(uint64_t timestamp_ms, uint64_t age_ms)
{
    return age_ms == 0 ? MSG_NEVER : retention_due_ms(timestamp_ms, age_ms);
}

void expiry_add_message(struct msg *msg, const struct slot *slot, const struct head *head, uint64_t seq,
                        const struct row_message *row)
{
    assert(seq == head->last_seq); /* the counts below include this message */

    /* Without a ttl, a rule or a limit of the channel, nothing can expire. */
    if (row->body.expire_s == 0 && slot->rules.count == 0 && head->row.retention.len == 0)
        return;

    /* due_ms is when the scheduler must check the channel. Begin with the end of the message's ttl (expire_s), or
     * MSG_NEVER if it has no ttl. The channel's limits may lower due_ms below. A short grace period is added to each
     * time, so that one delete can remove several expired messages. */
    struct msg_due due = {.channel = head->channel,
                          .due_ms = due_ms_with_grace(row->timestamp_ms, row->body.expire_s * UINT64_C(1000)),
                          .ttl_from_ms = MSG_NEVER};
    struct retention limits = limits_in_force(slot, head);
    uint64_t message_count = head->last_seq - head->row.deleted_count;

    store_put_ttl(msg->batch, slot->id, head->channel, seq, row);

    /* Tell the scheduler where the new row is in the ttl index, which is ordered by the exact time of expiry. */
    if (row->body.expire_s != 0)
        due.ttl_from_ms = message_expires_ms(&row->body, row->timestamp_ms);

    /* The limits on the age of a message, and on the time without a new message (max_idle_ms), matter only if the
     * channel was empty. Otherwise an older message has already made the channel due earlier. */
    if (message_count == 1) {
        due.due_ms = MIN(due.due_ms, due_ms_with_grace(row->timestamp_ms, limits.max_age_ms));
        due.due_ms = MIN(due.due_ms, due_ms_with_grace(row->timestamp_ms, limits.max_idle_ms));
    }

    /* The timestamp may be in the future (query/future.c). */
    if (row->body.sent_ms != 0) {
        due.due_ms = MIN(due.due_ms, due_ms_with_grace(row->body.sent_ms, row->body.expire_s * UINT64_C(1000)));
        due.due_ms = MIN(due.due_ms, due_ms_with_grace(row->body.sent_ms, limits.max_age_ms));
        due.due_ms = MIN(due.due_ms, due_ms_with_grace(row->body.sent_ms, limits.max_idle_ms));
    }

    /* A channel with too many messages or bytes needs its check at once. */
    if (retention_is_exceeded(message_count, limits.max_messages) ||
        retention_is_exceeded(head->totals.bytes - head->row.deleted_bytes, limits.max_bytes))
        due.due_ms = DUE_NOW;

    if (due.due_ms != MSG_NEVER)
        notify(msg, slot->id, due);
}

void expiry_add_ttl(struct msg *msg, const struct slot *slot, struct head *head, uint64_t seq,
                    const struct row_message *row)
{
    uint64_t expires_ms = message_expires_ms(&row->body, row->timestamp_ms);
    store_put_ttl(msg->batch, slot->id, head->channel, seq, row);
    head->times.ttl_from_ms = MIN(head->times.ttl_from_ms, expires_ms);
    notify(msg, slot->id, (struct msg_due){.channel = head->channel, .due_ms = DUE_NOW, .ttl_from_ms = expires_ms});
}

void expiry_end_idleness(struct msg *msg, struct slot *slot, struct head *head, const struct entry *entry,
                         uint64_t timestamp_ms)
{
    bool has_level_3 = (entry->command->flags & COMMAND_DATED) != 0;
    if (slot->rules.count == 0 || !has_level_3 || head->last_seq == head->row.deleted_count)
        return;

    uint64_t idle_ms = limits_in_force(slot, head).max_idle_ms;
    uint64_t over_ms = MAX(head->last_timestamp_ms + idle_ms, head->row.created_ms + MIN(idle_ms, MSG_IMPORT_MS));
    if (idle_ms == 0 || over_ms >= timestamp_ms || holds_covering(&slot->rules.holds, head->channel) != NULL)
        return;

    head->row.gap = (struct idle_gap){head->last_seq, over_ms - idle_ms, timestamp_ms};
    head_put_row(msg, slot, head, entry->index);
    expiry_request_check(msg, slot->id, head->channel);
}

void expiry_request_check(struct msg *msg, uint32_t slot, struct channel channel)
{
    notify(msg, slot, (struct msg_due){.channel = channel, .due_ms = DUE_NOW, .ttl_from_ms = MSG_NEVER});
}

/* ---- rules and commands ------------------------------------------------------------------------ */
enum err rules_read(struct store *store, const struct store_snapshot *snapshot, uint32_t slot, struct arena *arena,
                    struct retention_rules *ret, struct why *why)
{
    struct store_value value;
    struct bytes bytes;
    *ret = (struct retention_rules){0};

    store_value_init(&value);
    enum err err = store_get_slot_value(store, snapshot, slot, STORE_SLOT_RULES, &value, &bytes);
    /* Revision 0 means that no rules were ever set, so it is never stored. */
    if (err == OK && (!retention_rules_decode(bytes, arena, ret) || ret->revision == 0))
        err = ERR_CORRUPT;
    store_value_done(&value);
    if (err != OK && err != ERR_NOT_FOUND)
        return why_set(why, err, "cannot read the rules of slot %u", slot);
    return OK;
}

/* Sets the rules of a slot in memory. Slots with the same rules share one copy, which is kept in the table
 * msg->rule_sets. The table's key (`bytes`) is the encoded rules, and its value (`derived`) is the decoded rules. */
static void rules_set_in_memory(struct msg *msg, struct slot *slot, const struct retention_rules *rules)
{
    struct buf encoded = BUF_INIT;
    retention_rules_encode(rules, &encoded);
    struct interned *shared = intern_add(&msg->rule_sets, buf_bytes(&encoded));
    buf_done(&encoded);

    /* The first slot with these rules decodes them for all. */
    if (shared->derived == NULL) {
        shared->derived = arena_alloc(&shared->arena, sizeof(*rules));
        bool is_valid = retention_rules_decode(shared->bytes, &shared->arena, shared->derived);
        assert(is_valid);
    }

    intern_drop(&msg->rule_sets, slot->encoded_rules);
    slot->encoded_rules = shared;
    slot->rules = *(const struct retention_rules *)shared->derived;
}

enum err rules_load(struct msg *msg, struct slot *slot, struct why *why)
{
    struct arena arena;
    struct retention_rules rules;
    arena_init(&arena);
    enum err err = rules_read(msg->store, /* snapshot */ NULL, slot->id, &arena, &rules, why);
    if (err == OK && rules.revision != 0)
        rules_set_in_memory(msg, slot, &rules);
    arena_done(&arena);
    return err;
}

/* Replaces the rules of a slot in the store, in the digest and in memory. All its channels are then due for a check. */
static void rules_put(struct msg *msg, struct slot *slot, const struct retention_rules *rules)
{
    assert(rules->revision > slot->rules.revision); /* older rules may lack a legal hold */
    struct bytes old = slot->encoded_rules == NULL ? BYTES_NONE : slot->encoded_rules->bytes;
    slot_digest_sub(slot, msg_slot_value_hash(slot->id, STORE_SLOT_RULES, old));

    heads_share_rules(msg, slot->id, /* rules */ NULL, 0);
    rules_set_in_memory(msg, slot, rules);
    heads_share_rules(msg, slot->id, &slot->rules, /* the entry of these rules */ slot->applied.index + 1);
    slot_digest_add(slot, msg_slot_value_hash(slot->id, STORE_SLOT_RULES, slot->encoded_rules->bytes));
    store_put_slot_value(msg->batch, slot->id, STORE_SLOT_RULES, slot->encoded_rules->bytes);
    expiry_request_check(msg, slot->id, /* all channels */ (struct channel){0});
}

/* Whether a RULES command takes effect. Rules are changed only in slot 0, one revision at a time, and then copied to
 * the other slots. A copy replaces any earlier revision. */
static bool accepts_rules(const struct slot *slot, const struct command_rules *command)
{
    uint64_t revision = command->rules.revision;
    if (command->is_copy)
        return revision > slot->rules.revision;
    return slot->id == 0 && revision == slot->rules.revision + 1;
}

void rules_apply(struct msg *msg, struct slot *slot, const struct entry *entry)
{
    const struct command_rules *command = &entry->command->rules;
    bool is_accepted = accepts_rules(slot, command);
    if (is_accepted)
        rules_put(msg, slot, &command->rules);

    /* Rules and holds can contain channel names, and the replaced ones stay in the files. Request their purge, so that
     * the files do not keep the name of a channel that is forgotten, now or later. */
    store_put_purge_marker(msg->batch, slot->id, STORE_SLOT_VALUES_REPLACED,
                           (struct row_purge_marker){entry->index, entry->command->time_ms});
    if (entry->result != NULL)
        entry->result->has_set_rules = is_accepted;
}

enum err drop_ttls_cache_heads(struct msg *msg, struct slot *slot, const struct command_drop_ttls *drop,
                               struct why *why)
{
    struct head *head;
    enum err err = OK;
    for (uint32_t i = 0; err == OK && i < drop->count; i++)
        err = head_get(msg, slot, drop->rows[i].channel, &head, why);
    return err;
}

static enum err drop_gap(struct msg *msg, struct slot *slot, const struct entry *entry, const struct command_ttl *gap,
                         struct why *why)
{
    struct head *head;
    enum err err = head_get(msg, slot, gap->channel, &head, why);
    if (err == OK && head->row.gap.last_seq != 0 && head->row.gap.until_ms == gap->expires_ms) {
        head->row.gap = (struct idle_gap){0};
        head_put_row(msg, slot, head, entry->index);
    }
    return err;
}

enum err drop_ttls_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    const struct command_drop_ttls *drop = &entry->command->drop_ttls;

    enum err err = drop_ttls_cache_heads(msg, slot, drop, why);
    for (uint32_t i = 0; err == OK && i < drop->count; i++)
        if (drop->rows[i].seq == 0)
            err = drop_gap(msg, slot, entry, &drop->rows[i], why);
        else
            store_remove_ttl(msg->batch, slot->id, drop->rows[i].channel, drop->rows[i].expires_ms, drop->rows[i].seq);
    return err;
}
