/* SPDX-License-Identifier: Apache-2.0 */
/* Rules, ttls and idle channels: what is planned, and which plans lose their effect. */
#include <stdio.h>

#include "msg/retention.h"
#include "rig.h"
#include "store/layout.h"
#include "store/raw.h"
#include "store/ttl.h"
#include "unit.h"

Suite *suite_expiry(void);

enum { START_MS = 1000000, DAY_MS = 86400000 };

static uint32_t room_slot(void)
{
    return rig_slot(channel_of("room"));
}

static void begin(struct rig *rig)
{
    *rig = (struct rig){0};
    rig_open_memory(rig);
    rig->time_ms = START_MS;
}

static bool set_rule(struct rig *rig, uint64_t revision, struct retention limits, uint64_t restored_ms)
{
    const struct retention_rule rule = {bytes_of_string("r"), type_filter_of(CHANNEL_TYPE_ANY), bytes_of_string("ro"),
                                        limits, false};
    const struct command command = {
        .kind = COMMAND_RULES, .rules = {{revision, restored_ms, &rule, .count = !retention_is_none(&limits)}, true}};
    struct msg_result *result = rig_apply(rig, room_slot(), &command);
    bool ret = result->has_set_rules;
    msg_result_free(result);
    return ret;
}

static struct msg_expired look_with(struct rig *rig, uint64_t now_ms)
{
    const struct msg_due room = {.channel = channel_of("room")};
    const struct msg_expired_query query = {.slot = room_slot(), .now_ms = now_ms, .channels = &room, .count = 1};
    struct msg_expired found;
    rig_flush(rig);
    ck_assert_ok(msg_find_expired(rig->msg, &query, &rig->arena, &found, NULL));
    return found;
}

static struct msg_expired_channel look(struct rig *rig, uint64_t now_ms)
{
    return look_with(rig, now_ms).channels[0];
}

/* Returns whether its only command has had an effect. */
static bool carry_out(struct rig *rig, struct msg_expired_channel item)
{
    ck_assert_uint_eq(item.commands_count, 1);
    struct msg_result *result = rig_apply(rig, room_slot(), &item.commands[0]);
    bool ret = result->deleted.logged;
    msg_result_free(result);
    return ret;
}

static void send_with_ttl(struct rig *rig, uint32_t ttl_s)
{
    struct message_body message = message_from("x", "ann", NULL);
    message.expire_s = ttl_s;
    ck_assert_ok(rig_append(rig, "room", message).err);
}

static bool count_row(void *count, const struct row_ttl *row)
{
    (void)row;
    return ++*(uint32_t *)count > 0;
}

static uint32_t ttl_rows(struct rig *rig)
{
    uint32_t count = 0;
    rig_flush(rig);
    ck_assert_ok(store_visit_ttls(rig->store, NULL, room_slot(), NULL, 0, count_row, &count));
    return count;
}

START_TEST(each_message_goes_at_its_own_ttl)
{
    struct rig rig;
    begin(&rig);
    static const uint32_t ttls[] = {500, 10, 0, 10, 10};
    for (size_t i = 0; i < ARRAY_LEN(ttls); i++)
        send_with_ttl(&rig, ttls[i]);
    rig_delete(&rig, "room", 5, 5);
    struct msg_expired_channel early = look(&rig, START_MS + 10000);
    ck_assert_uint_eq(early.commands_count, 0);
    ck_assert(early.due.due_ms > START_MS + 10000 && early.due.due_ms < START_MS + 11000);
    ck_assert(carry_out(&rig, look(&rig, START_MS + 20000)));
    struct msg_expired next = look_with(&rig, START_MS + 20000);
    ck_assert_uint_eq(next.channels[0].commands_count, 0);
    ck_assert_uint_gt(next.channels[0].due.due_ms, START_MS + 500000);
    msg_result_free(
        rig_apply(&rig, room_slot(), &(struct command){.kind = COMMAND_DROP_TTLS, .drop_ttls = next.drops}));
    ck_assert_uint_eq(ttl_rows(&rig), 1);
    struct msg_page page = rig_page(&rig, "room", 0, 0, 10, false);
    ck_assert(page.messages_count == 2 && page.messages[0].seq == 1 && page.messages[1].seq == 3);
    rig_check(&rig, room_slot());
    rig_close(&rig);
}
END_TEST

START_TEST(a_damaged_ttl_does_not_keep_later_messages)
{
    struct rig rig;
    begin(&rig);
    send_with_ttl(&rig, 10);
    send_with_ttl(&rig, 10);
    rig_flush(&rig);
    struct store_key key;
    struct store_batch *batch = store_batch_new(rig.store);
    key_ttl(&key, room_slot(), channel_of("room"), START_MS + 5000, 1);
    store_batch_put_raw(batch, STORE_INDEXES, key_bytes(&key), bytes_of_string("\1damaged!"));
    ck_assert_ok(store_write(rig.store, batch, false, NULL));
    store_batch_free(batch);
    struct msg_expired_channel item = look(&rig, START_MS + 20000);
    ck_assert(item.is_damaged && carry_out(&rig, item));
    ck_assert_uint_eq(rig_page(&rig, "room", 0, 0, 10, false).messages_count, 0);
    rig_close(&rig);
}
END_TEST

/* Forgets a channel that had this many messages with a ttl. Returns the number of range tombstones for that. */
static uint64_t forget_with_ttls(uint32_t count)
{
    struct rig rig;
    begin(&rig);
    for (uint32_t i = 0; i < count; i++)
        send_with_ttl(&rig, 500);
    (void)rig_delete(&rig, "room", 1, count);
    rig_flush(&rig);
    ck_assert_ok(store_flush(rig.store, why));

    const struct command forget = {.kind = COMMAND_FORGET,
                                   .forget = {.channel = channel_of("room"), .planned_at = rig.index[room_slot()]}};
    msg_result_free(rig_apply(&rig, room_slot(), &forget));
    ck_assert_uint_eq(ttl_rows(&rig), 0);

    struct store_stats stats;
    store_stats(rig.store, &stats);
    rig_close(&rig);
    return stats.range_tombstones_in_memtables;
}

START_TEST(a_forgotten_channel_leaves_no_ttls)
{
    ck_assert_uint_eq(forget_with_ttls(WORK_FORGET_TTLS - 1), 0);
    ck_assert_uint_eq(forget_with_ttls(WORK_FORGET_TTLS + 1), 1);
}
END_TEST

START_TEST(an_idle_channel_loses_against_a_send)
{
    struct rig rig;
    begin(&rig);
    set_rule(&rig, 1, (struct retention){.max_idle_ms = 1000}, 0);
    send_with_ttl(&rig, 500);
    struct msg_expired_channel plan = look(&rig, rig.time_ms = START_MS + 2000);
    send_with_ttl(&rig, 0);
    ck_assert(!carry_out(&rig, plan));
    ck_assert(carry_out(&rig, look(&rig, rig.time_ms = START_MS + 4000)));
    struct msg_expired_channel empty = look(&rig, START_MS + DAY_MS);
    ck_assert(empty.commands_count == 0 && empty.due.due_ms == MSG_NEVER); /* its name stays */
    rig_check(&rig, room_slot());
    rig_close(&rig);
}
END_TEST

START_TEST(a_rule_that_has_changed_does_nothing_by_an_old_plan)
{
    struct rig rig;
    begin(&rig);
    set_rule(&rig, 1, (struct retention){.max_age_ms = 1000}, 0);
    send_with_ttl(&rig, 0);
    struct msg_expired_channel plan = look(&rig, START_MS + 2000);
    ck_assert(set_rule(&rig, 3, (struct retention){.max_age_ms = DAY_MS}, 0));
    ck_assert(!set_rule(&rig, 2, (struct retention){.max_age_ms = 1000}, 0)); /* a late copy */
    ck_assert(!carry_out(&rig, plan));
    set_rule(&rig, 4, (struct retention){.max_idle_ms = 1000}, 0);
    ck_assert(carry_out(&rig, look(&rig, START_MS + 2000)));
    rig_check(&rig, room_slot());
    rig_close(&rig);
}
END_TEST

/* The restore may have lost the messages that kept it from being idle. */
START_TEST(a_restored_channel_is_idle_from_the_restore_on)
{
    struct rig rig;
    begin(&rig);
    send_with_ttl(&rig, 0);
    set_rule(&rig, 1, (struct retention){.max_idle_ms = 1000}, START_MS + DAY_MS);
    rig_skip(&rig, channel_of("room"), 100);
    ck_assert_uint_eq(look(&rig, START_MS + DAY_MS).commands_count, 0);
    send_with_ttl(&rig, 0); /* with a time before the restore, as a sender can give it */
    ck_assert_uint_eq(look(&rig, START_MS + DAY_MS).commands_count, 0);
    ck_assert(carry_out(&rig, look(&rig, START_MS + DAY_MS + 2000)));
    rig_close(&rig);
}
END_TEST

static void send_many(struct rig *rig, const char *name, uint32_t count, uint32_t ttl_s, uint64_t timestamp_ms)
{
    struct message_body message = message_from("x", "ann", NULL);
    message.expire_s = ttl_s;
    const struct command_part part = {.channel = channel_of(name),
                                      .messages = &message,
                                      .originals = &(struct command_original){.timestamp_ms = timestamp_ms},
                                      .messages_count = 1};
    for (uint32_t i = 0; i < count; i++)
        ck_assert_ok(rig_append_part(rig, &part).err);
}

START_TEST(a_channel_is_not_idle_during_its_import)
{
    struct rig rig;
    begin(&rig);
    set_rule(&rig, 1, (struct retention){.max_idle_ms = 30ull * DAY_MS}, 0);
    rig.time_ms = 1000ull * DAY_MS;
    send_many(&rig, "room", 1, 0, START_MS);
    for (int i = 0; i < 3; i++) { /* it takes more than a day */
        rig.time_ms += DAY_MS * 3 / 4;
        ck_assert_uint_eq(look(&rig, rig.time_ms).commands_count, 0);
        send_many(&rig, "room", 1, 0, START_MS);
    }
    struct msg_expired_channel early = look(&rig, rig.time_ms + DAY_MS);
    ck_assert_uint_eq(early.commands_count, 0);
    ck_assert_uint_lt(early.due.due_ms, rig.time_ms + DAY_MS + 3000);
    ck_assert(carry_out(&rig, look(&rig, early.due.due_ms)));
    rig_close(&rig);
}
END_TEST

START_TEST(a_look_that_leaves_work_says_so)
{
    enum { HOLES = 11000, NOW_MS = START_MS + 5000 };
    struct rig rig;
    begin(&rig);
    set_rule(&rig, 1, (struct retention){.max_age_ms = 1000}, 0);
    rig_fill(&rig, "room", 2 * HOLES);
    for (uint64_t seq = 1; seq < 2 * HOLES;) {
        struct range holes[500];
        for (size_t i = 0; i < ARRAY_LEN(holes); i++, seq += 2)
            holes[i] = (struct range){seq, seq};
        rig_delete_ranges(&rig, "room", holes, ARRAY_LEN(holes), 0);
    }
    struct msg_expired_channel first = look(&rig, NOW_MS);
    ck_assert_uint_le(first.due.due_ms, NOW_MS);
    ck_assert(carry_out(&rig, first));
    struct msg_expired_channel rest = look(&rig, NOW_MS);
    ck_assert_uint_eq(rest.due.due_ms, NOW_MS + MSG_AGAIN_MS);
    ck_assert(carry_out(&rig, rest));
    ck_assert_uint_eq(look(&rig, NOW_MS).commands_count, 0);
    rig_close(&rig);
}
END_TEST

START_TEST(a_look_that_stops_at_many_edits_says_so)
{
    enum { EDITS = 2100 };
    struct rig rig;
    begin(&rig);
    rig_fill(&rig, "room", EDITS);
    for (uint64_t seq = 1; seq <= EDITS; seq++) {
        const struct command edit = {
            .kind = COMMAND_EDIT,
            .edit = {
                .channel = channel_of("room"), .seq = seq, .expected_version = 1, .payload = bytes_of_string("y")}};
        msg_result_free(rig_apply(&rig, room_slot(), &edit));
    }
    set_rule(&rig, 1, (struct retention){.max_bytes = 10}, 0);
    struct msg_expired_channel first = look(&rig, START_MS);
    ck_assert_uint_le(first.due.due_ms, START_MS);
    ck_assert(carry_out(&rig, first));
    struct msg_expired_channel rest = look(&rig, START_MS);
    ck_assert_uint_eq(rest.due.due_ms, START_MS + MSG_AGAIN_MS);
    ck_assert(carry_out(&rig, rest));
    ck_assert_uint_eq(look(&rig, START_MS).commands_count, 0);
    rig_close(&rig);
}
END_TEST

/* The same channel stands for several ones. */
START_TEST(a_backlog_of_ttls_tells_its_age_and_leaves_room_for_others)
{
    struct rig rig;
    struct msg_due channels[8];
    struct msg_expired found;
    begin(&rig);
    send_many(&rig, "room", 1100, 1, 0);
    rig_flush(&rig);
    for (size_t i = 0; i < ARRAY_LEN(channels); i++)
        channels[i] = (struct msg_due){.channel = channel_of("room")};
    const struct msg_expired_query query = {
        .slot = room_slot(), .now_ms = DAY_MS, .channels = channels, .count = ARRAY_LEN(channels)};
    ck_assert_ok(msg_find_expired(rig.msg, &query, &rig.arena, &found, NULL));
    for (size_t i = 0; i < ARRAY_LEN(channels); i++) {
        ck_assert_uint_eq(found.channels[i].commands_count, 1);
        ck_assert_uint_eq(found.channels[i].due.due_ms, START_MS + 1000);
    }
    rig_close(&rig);
}
END_TEST

/* ---- the dry run of lifting a hold -------------------------------------------------------------- */

/* Sets a rule for the channels "room-1*", and the first holds of "a-other" (on "room-2*") and "case" (on "room-*"). */
static void set_holds(struct rig *rig, uint64_t revision, struct retention limits, uint32_t holds_count)
{
    const struct bytes reason = bytes_of_string("r");
    const struct retention_rule rule = {.name = reason, .channel_prefix = bytes_of_string("room-1"), .limits = limits};
    const struct hold holds[] = {
        {.name = bytes_of_string("a-other"), .channel_prefix = bytes_of_string("room-2"), .reason = reason},
        {.name = bytes_of_string("case"), .channel_prefix = bytes_of_string("room-"), .reason = reason}};
    const struct command command = {.kind = COMMAND_RULES,
                                    .rules = {{revision, 0, &rule, 1, {holds, holds_count}}, true}};
    msg_result_free(rig_apply(rig, 0, &command));
}

/* Sends messages with and without ttls, deletes some, and may give the channel a limit of its own. */
static void fill_at_random(struct rig *rig, struct rng *rng, const char *name, uint32_t count)
{
    static const uint32_t ttls[] = {0, 1, 1, 2, 1000000};
    for (uint32_t i = 0; i < count; i++) {
        struct message_body message = message_from("text", "ann", NULL);
        message.expire_s = ttls[rng_below(rng, ARRAY_LEN(ttls))];
        rig->time_ms += rng_below(rng, 2);
        ck_assert_ok(rig_append(rig, name, message).err);
        if (rng_below(rng, 8) == 0)
            rig_delete(rig, name, i + 1, i + 1);
    }

    const struct command limit = {.kind = COMMAND_SET_RETENTION,
                                  .set_retention = {.channel = channel_of(name), .max_bytes = 12}};
    if (count < 10 && rng_below(rng, 4) == 0)
        msg_result_free(rig_apply(rig, 0, &limit));
}

static struct msg_rules count_lifted(struct rig *rig, uint64_t now_ms)
{
    struct msg_rules_query query = {.hold_to_lift = bytes_of_string("case"), .now_ms = now_ms};
    struct msg_rules sum = {.messages = 0}, part;
    bool has_stopped_in_channel = false;
    rig_flush(rig);
    do {
        ck_assert_ok(msg_get_rules(rig->msg, 0, &query, &rig->arena, &part, why));
        sum.messages += part.messages;
        sum.channels += part.channels;
        query.after = part.next;
        query.ttl_sort_key = part.ttl_sort_key;
        has_stopped_in_channel |= part.ttl_sort_key.from_ms != 0;
    } while (part.next.id.len > 0);
    ck_assert(has_stopped_in_channel);
    return sum;
}

/* Does the leader's work for a channel until nothing is due. Returns the number of deleted messages. */
static uint64_t expire(struct rig *rig, const char *name, uint64_t now_ms)
{
    const struct msg_due due = {.channel = channel_of(name)};
    const struct msg_expired_query query = {.now_ms = now_ms, .channels = &due, .count = 1};
    struct msg_expired found;
    uint64_t deleted = 0;
    do {
        rig_flush(rig);
        ck_assert_ok(msg_find_expired(rig->msg, &query, &rig->arena, &found, why));
        for (uint32_t i = 0; i < found.channels[0].commands_count; i++) {
            struct msg_result *result = rig_apply(rig, 0, &found.channels[0].commands[i]);
            deleted += result->deleted.deleted_count;
            msg_result_free(result);
        }
        if (found.drops.count > 0)
            msg_result_free(rig_apply(rig, 0, &(struct command){.kind = COMMAND_DROP_TTLS, .drop_ttls = found.drops}));
    } while (found.channels[0].commands_count > 0 || found.drops.count > 0);
    return deleted;
}

/* There are more channels, and in one of them more ttls, than one query reads. */
START_TEST(lifting_a_hold_counts_each_message_once)
{
    enum { CHANNELS = 400 };
    static const struct retention limits[] = {
        {.max_messages = 3}, {.max_age_ms = DAY_MS}, {.max_idle_ms = 1000}, {.max_bytes = 9}};
    static char names[CHANNELS][16];
    struct rig rig;
    struct rng rng = rng_of(1);

    for (size_t round = 0; round < ARRAY_LEN(limits); round++) {
        begin(&rig);
        for (uint32_t i = 0, number = 300; i < CHANNELS; i++) {
            do
                (void)snprintf(names[i], sizeof(names[i]), "room-%u", number++);
            while (rig_slot(channel_of(names[i])) != 0);
            number += i % 2 * 7;
            fill_at_random(&rig, &rng, names[i], i == 0 ? 5000 : 1 + (uint32_t)rng_below(&rng, 8));
        }
        set_holds(&rig, 1, limits[round], 2);
        uint64_t now_ms = rig.time_ms + UINT64_C(2) * DAY_MS;
        struct msg_rules counted = count_lifted(&rig, now_ms);

        set_holds(&rig, 2, limits[round], 1);
        uint64_t messages = 0, channels = 0;
        for (uint32_t i = 0; i < CHANNELS; i++) {
            uint64_t deleted = expire(&rig, names[i], now_ms);
            messages += deleted;
            channels += deleted > 0;
        }
        ck_assert_uint_eq(counted.messages, messages);
        ck_assert_uint_eq(counted.channels, channels);
        rig_close(&rig);
    }
}
END_TEST

Suite *suite_expiry(void)
{
    return UNIT_SUITE("expiry", 60, each_message_goes_at_its_own_ttl, a_forgotten_channel_leaves_no_ttls,
                      an_idle_channel_loses_against_a_send, a_rule_that_has_changed_does_nothing_by_an_old_plan,
                      a_restored_channel_is_idle_from_the_restore_on, a_channel_is_not_idle_during_its_import,
                      a_look_that_leaves_work_says_so, a_look_that_stops_at_many_edits_says_so,
                      a_backlog_of_ttls_tells_its_age_and_leaves_room_for_others,
                      a_damaged_ttl_does_not_keep_later_messages, lifting_a_hold_counts_each_message_once);
}
