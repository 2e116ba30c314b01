/* SPDX-License-Identifier: Apache-2.0 */
/* Rules, ttls and idle channels: what is planned, and which plans lose their effect. */
#include "msg/retention.h"
#include "rig.h"
#include "store/layout.h"
#include "store/raw.h"
#include "store/ttl.h"
#include "unit.h"

Suite *suite_expiry(void);

enum { START_MS = 1000000, SECOND_MS = 1000, DAY_MS = 86400 * SECOND_MS };
enum { NO_TTL = 0, SHORT_TTL_S = 10, LONG_TTL_S = 500 };
enum {
    SHORT_TTL_ENDS_MS = START_MS + SHORT_TTL_S * SECOND_MS,
    AFTER_SHORT_TTL_MS = SHORT_TTL_ENDS_MS + 10 * SECOND_MS
};
enum { LIMIT_MS = SECOND_MS, PAST_LIMIT_MS = 2 * LIMIT_MS }; /* for max_age_ms and max_idle_ms */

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

/* Gives the room's slot a copy of the rules, with one rule for the room. Returns whether the slot has accepted it. */
static bool set_restored_rule(struct rig *rig, uint64_t revision, struct retention limits, bool is_restored)
{
    const struct retention_rule rule = {.name = bytes_of_string("r"),
                                        .channel_type = type_filter_of(CHANNEL_TYPE_ANY),
                                        .channel_prefix = bytes_of_string("ro"),
                                        .limits = limits};
    const struct retention_rules rules = {.revision = revision, .is_restored = is_restored, .items = &rule, .count = 1};
    struct msg_result *result =
        rig_apply(rig, room_slot(), &(struct command){.kind = COMMAND_RULES, .rules = {rules, .is_copy = true}});
    bool ret = result->has_set_rules;
    msg_result_free(result);
    return ret;
}

static bool set_rule(struct rig *rig, uint64_t revision, struct retention limits)
{
    return set_restored_rule(rig, revision, limits, /* is_restored */ false);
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

/* Returns what a leader would plan for the room at this time. */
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

static struct msg_page read_room(struct rig *rig)
{
    return rig_page(rig, "room", 0, 0, MSG_PAGE_MAX_MESSAGES, /* descending */ false);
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
    /* The messages 2, 4 and 5 have a short ttl. A client deletes the last one before it ends. */
    static const uint32_t ttls[] = {LONG_TTL_S, SHORT_TTL_S, NO_TTL, SHORT_TTL_S, SHORT_TTL_S};
    struct rig rig;
    begin(&rig);
    for (size_t i = 0; i < ARRAY_LEN(ttls); i++)
        send_with_ttl(&rig, ttls[i]);
    rig_delete(&rig, "room", 5, 5);

    /* In the last moment of the ttl nothing goes, but the next look is due soon. */
    struct msg_expired_channel early = look(&rig, SHORT_TTL_ENDS_MS);
    ck_assert_uint_eq(early.commands_count, 0);
    ck_assert_uint_gt(early.due.due_ms, SHORT_TTL_ENDS_MS);
    ck_assert_uint_lt(early.due.due_ms, SHORT_TTL_ENDS_MS + SECOND_MS);

    ck_assert(carry_out(&rig, look(&rig, AFTER_SHORT_TTL_MS)));

    /* The next look waits for the long ttl, and drops the other rows of the index. */
    struct msg_expired next = look_with(&rig, AFTER_SHORT_TTL_MS);
    ck_assert_uint_eq(next.channels[0].commands_count, 0);
    ck_assert_uint_gt(next.channels[0].due.due_ms, START_MS + LONG_TTL_S * SECOND_MS);
    rig_run(&rig, room_slot(), (struct command){.kind = COMMAND_DROP_TTLS, .drop_ttls = next.drops});
    ck_assert_uint_eq(ttl_rows(&rig), 1);

    struct msg_page page = read_room(&rig);
    ck_assert_uint_eq(page.messages_count, 2);
    ck_assert_uint_eq(page.messages[0].seq, 1);
    ck_assert_uint_eq(page.messages[1].seq, 3);
    rig_check(&rig, room_slot());
    rig_close(&rig);
}
END_TEST

START_TEST(a_damaged_ttl_does_not_keep_later_messages)
{
    struct rig rig;
    begin(&rig);
    send_with_ttl(&rig, SHORT_TTL_S);
    send_with_ttl(&rig, SHORT_TTL_S);
    rig_flush(&rig);

    /* In the index, a damaged row comes before those of both messages. */
    struct store_key key;
    struct store_batch *batch = store_batch_new(rig.store);
    key_ttl(&key, room_slot(), channel_of("room"), SHORT_TTL_ENDS_MS - SECOND_MS, /* seq */ 1);
    store_batch_put_raw(batch, STORE_INDEXES, key_bytes(&key), bytes_of_string("\1damaged!"));
    ck_assert_ok(store_write(rig.store, batch, /* sync */ false, NULL));
    store_batch_free(batch);

    struct msg_expired_channel plan = look(&rig, AFTER_SHORT_TTL_MS);

    ck_assert(plan.is_damaged);
    ck_assert(carry_out(&rig, plan));
    ck_assert_uint_eq(read_room(&rig).messages_count, 0);
    rig_close(&rig);
}
END_TEST

/* Forgets a channel that had this many messages with a ttl, and checks that none of their rows is left. Returns the
 * number of range tombstones for that. */
static uint64_t forget_with_ttls(uint32_t count)
{
    struct rig rig;
    begin(&rig);
    for (uint32_t i = 0; i < count; i++)
        send_with_ttl(&rig, LONG_TTL_S);
    (void)rig_delete(&rig, "room", 1, count);
    rig_flush(&rig);
    ck_assert_ok(store_flush(rig.store, why));

    const struct command forget = {.kind = COMMAND_FORGET,
                                   .forget = {.channel = channel_of("room"), .planned_at = rig.index[room_slot()]}};
    rig_run(&rig, room_slot(), forget);
    ck_assert_uint_eq(ttl_rows(&rig), 0);

    struct store_stats stats;
    store_stats(rig.store, &stats);
    rig_close(&rig);
    return stats.range_tombstones_in_memtables;
}

START_TEST(a_forgotten_channel_leaves_no_ttls)
{
    /* A few rows go one by one, and many with one range tombstone. */
    ck_assert_uint_eq(forget_with_ttls(WORK_FORGET_TTLS - 1), 0);
    ck_assert_uint_eq(forget_with_ttls(WORK_FORGET_TTLS + 1), 1);
}
END_TEST

START_TEST(an_idle_channel_loses_against_a_send)
{
    struct rig rig;
    begin(&rig);
    set_rule(&rig, /* revision */ 1, (struct retention){.max_idle_ms = LIMIT_MS});
    send_with_ttl(&rig, LONG_TTL_S);

    /* A message arrives between the plan and its command. */
    rig.time_ms += PAST_LIMIT_MS;
    struct msg_expired_channel plan = look(&rig, rig.time_ms);
    send_with_ttl(&rig, NO_TTL);
    ck_assert(!carry_out(&rig, plan));

    rig.time_ms += PAST_LIMIT_MS;
    ck_assert(carry_out(&rig, look(&rig, rig.time_ms)));

    /* The empty channel keeps its name, and needs no further look. */
    struct msg_expired_channel empty = look(&rig, START_MS + DAY_MS);
    ck_assert_uint_eq(empty.commands_count, 0);
    ck_assert_uint_eq(empty.due.due_ms, MSG_NEVER);
    rig_check(&rig, room_slot());
    rig_close(&rig);
}
END_TEST

START_TEST(a_rule_that_has_changed_does_nothing_by_an_old_plan)
{
    struct rig rig;
    begin(&rig);
    set_rule(&rig, /* revision */ 1, (struct retention){.max_age_ms = LIMIT_MS});
    send_with_ttl(&rig, NO_TTL);
    struct msg_expired_channel old_plan = look(&rig, START_MS + PAST_LIMIT_MS);

    /* The limit rises. A late copy of the rules does not lower it again. */
    ck_assert(set_rule(&rig, /* revision */ 3, (struct retention){.max_age_ms = DAY_MS}));
    ck_assert(!set_rule(&rig, /* revision */ 2, (struct retention){.max_age_ms = LIMIT_MS}));
    ck_assert(!carry_out(&rig, old_plan));

    /* A plan by the current rule works. */
    set_rule(&rig, /* revision */ 4, (struct retention){.max_idle_ms = LIMIT_MS});
    ck_assert(carry_out(&rig, look(&rig, START_MS + PAST_LIMIT_MS)));
    rig_check(&rig, room_slot());
    rig_close(&rig);
}
END_TEST

/* The restore may have lost the messages that kept it from being idle. */
START_TEST(a_restored_channel_is_idle_from_the_restore_on)
{
    enum { RESTORED_MS = START_MS + DAY_MS };
    struct rig rig;
    begin(&rig);
    send_with_ttl(&rig, NO_TTL);

    set_restored_rule(&rig, /* revision */ 1, (struct retention){.max_idle_ms = LIMIT_MS}, /* is_restored */ true);
    msg_set_began_ms(rig.msg, RESTORED_MS);
    rig_skip(&rig, channel_of("room"), /* through_seq */ 100);
    ck_assert_uint_eq(look(&rig, RESTORED_MS).commands_count, 0);

    /* A sender can give a message a time before the restore. That changes nothing. */
    send_with_ttl(&rig, NO_TTL);
    ck_assert_uint_eq(look(&rig, RESTORED_MS).commands_count, 0);

    ck_assert(carry_out(&rig, look(&rig, RESTORED_MS + PAST_LIMIT_MS)));
    rig_close(&rig);
}
END_TEST

/* Imports a message that was written at START_MS. */
static void import_old_message(struct rig *rig)
{
    const struct message_body message = message_from("x", "ann", NULL);
    const struct command_part part = {.channel = channel_of("room"),
                                      .messages = &message,
                                      .originals = &(struct command_original){.timestamp_ms = START_MS},
                                      .messages_count = 1};
    ck_assert_ok(rig_append_part(rig, &part).err);
}

START_TEST(a_channel_is_not_idle_during_its_import)
{
    /* The imported messages are far older than the limit. */
    enum { PAUSES = 3, PAUSE_MS = MSG_IMPORT_MS / 4 * 3 };
    struct rig rig;
    begin(&rig);
    set_rule(&rig, /* revision */ 1, (struct retention){.max_idle_ms = 30ull * DAY_MS});
    rig.time_ms = 1000ull * DAY_MS;
    import_old_message(&rig);

    /* The import takes longer than MSG_IMPORT_MS, but none of its pauses does. */
    for (int i = 0; i < PAUSES; i++) {
        rig.time_ms += PAUSE_MS;
        ck_assert_uint_eq(look(&rig, rig.time_ms).commands_count, 0);
        import_old_message(&rig);
    }

    /* After its last message, the channel is spared for MSG_IMPORT_MS, and hardly longer. */
    struct msg_expired_channel early = look(&rig, rig.time_ms + MSG_IMPORT_MS);
    ck_assert_uint_eq(early.commands_count, 0);
    ck_assert_uint_lt(early.due.due_ms, rig.time_ms + MSG_IMPORT_MS + 3 * SECOND_MS);
    ck_assert(carry_out(&rig, look(&rig, early.due.due_ms)));
    rig_close(&rig);
}
END_TEST

static void assert_expiry_takes_two_looks(struct rig *rig, uint64_t now_ms)
{
    /* The first look asks for the next one at once. */
    struct msg_expired_channel first = look(rig, now_ms);
    ck_assert_uint_le(first.due.due_ms, now_ms);
    ck_assert(carry_out(rig, first));

    struct msg_expired_channel rest = look(rig, now_ms);
    ck_assert_uint_eq(rest.due.due_ms, now_ms + MSG_AGAIN_MS);
    ck_assert(carry_out(rig, rest));

    ck_assert_uint_eq(look(rig, now_ms).commands_count, 0);
}

START_TEST(a_look_that_leaves_work_says_so)
{
    /* Every second message is deleted. That makes more ranges than one delete visits. */
    enum { HOLES = WORK_DELETE_STEPS + 1000, HOLES_PER_DELETE = 500 };
    struct rig rig;
    begin(&rig);
    set_rule(&rig, /* revision */ 1, (struct retention){.max_age_ms = LIMIT_MS});
    rig_fill(&rig, "room", 2 * HOLES);
    for (uint64_t seq = 1; seq < 2 * HOLES;) {
        struct range holes[HOLES_PER_DELETE];
        for (size_t i = 0; i < ARRAY_LEN(holes); i++, seq += 2)
            holes[i] = (struct range){seq, seq};
        rig_delete_ranges(&rig, "room", holes, ARRAY_LEN(holes), /* flags */ 0);
    }

    assert_expiry_takes_two_looks(&rig, START_MS + PAST_LIMIT_MS);

    rig_close(&rig);
}
END_TEST

START_TEST(a_look_that_stops_at_many_edits_says_so)
{
    enum { EDITS_PER_LOOK = 2000, EDITS = EDITS_PER_LOOK + 100 }; /* see EDITS_MAX in query/retention.c */
    struct rig rig;
    begin(&rig);
    rig_fill(&rig, "room", EDITS);
    for (uint64_t seq = 1; seq <= EDITS; seq++)
        (void)rig_edit(&rig, "room", seq, /* version */ 1, "y");
    set_rule(&rig, /* revision */ 1, (struct retention){.max_bytes = 10});

    assert_expiry_takes_two_looks(&rig, START_MS);

    rig_close(&rig);
}
END_TEST

START_TEST(a_backlog_of_ttls_tells_its_age_and_leaves_room_for_others)
{
    enum { TTLS_PER_LOOK = 1000, BACKLOG = TTLS_PER_LOOK + 100 }; /* see CHANNEL_TTLS_MAX in query/retention.c */
    enum { CHANNELS = 8 };
    struct rig rig;
    begin(&rig);
    for (uint32_t i = 0; i < BACKLOG; i++)
        send_with_ttl(&rig, SHORT_TTL_S);
    rig_flush(&rig);

    /* The room stands for several channels, each with such a backlog. */
    struct msg_due channels[CHANNELS];
    for (size_t i = 0; i < CHANNELS; i++)
        channels[i] = (struct msg_due){.channel = channel_of("room")};
    const struct msg_expired_query query = {
        .slot = room_slot(), .now_ms = DAY_MS, .channels = channels, .count = CHANNELS};
    struct msg_expired found;
    ck_assert_ok(msg_find_expired(rig.msg, &query, &rig.arena, &found, NULL));

    for (size_t i = 0; i < CHANNELS; i++) {
        ck_assert_uint_eq(found.channels[i].commands_count, 1);
        ck_assert_uint_eq(found.channels[i].due.due_ms, SHORT_TTL_ENDS_MS);
    }
    rig_close(&rig);
}
END_TEST

/* ---- the dry run of lifting a hold -------------------------------------------------------------- */

enum { SLOT = 0 };
enum { ONLY_OTHER_HOLD = 1, BOTH_HOLDS = 2 };

/* Sets a rule for the channels "room-1*", and the first holds of "a-other" (on "room-2*") and "case" (on "room-*"). */
static void set_holds(struct rig *rig, uint64_t revision, struct retention limits, uint32_t holds_count)
{
    const struct bytes reason = bytes_of_string("r");
    const struct retention_rule rule = {.name = reason, .channel_prefix = bytes_of_string("room-1"), .limits = limits};
    const struct hold holds[] = {
        {.name = bytes_of_string("a-other"), .channel_prefix = bytes_of_string("room-2"), .reason = reason},
        {.name = bytes_of_string("case"), .channel_prefix = bytes_of_string("room-"), .reason = reason}};
    const struct retention_rules rules = {
        .revision = revision, .items = &rule, .count = 1, .holds = {holds, holds_count}};
    rig_run(rig, SLOT, (struct command){.kind = COMMAND_RULES, .rules = {rules, .is_copy = true}});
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
                                  .set_retention = {.channel = channel_of(name), .limits.own.max_bytes = 12}};
    if (count < 10 && rng_below(rng, 4) == 0)
        rig_run(rig, SLOT, limit);
}

/* The dry run: counts what would expire without the hold "case". */
static struct msg_rules count_lifted(struct rig *rig, uint64_t now_ms)
{
    struct msg_rules_query query = {.hold_to_lift = bytes_of_string("case"), .now_ms = now_ms};
    struct msg_rules sum = {.messages = 0}, part;
    bool has_stopped_in_channel = false;
    rig_flush(rig);
    do {
        ck_assert_ok(msg_get_rules(rig->msg, SLOT, &query, &rig->arena, &part, why));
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
    const struct msg_expired_query query = {.slot = SLOT, .now_ms = now_ms, .channels = &due, .count = 1};
    struct msg_expired found;
    uint64_t deleted = 0;
    do {
        rig_flush(rig);
        ck_assert_ok(msg_find_expired(rig->msg, &query, &rig->arena, &found, why));
        for (uint32_t i = 0; i < found.channels[0].commands_count; i++) {
            struct msg_result *result = rig_apply(rig, SLOT, &found.channels[0].commands[i]);
            deleted += result->deleted.deleted_count;
            msg_result_free(result);
        }
        if (found.drops.count > 0)
            rig_run(rig, SLOT, (struct command){.kind = COMMAND_DROP_TTLS, .drop_ttls = found.drops});
    } while (found.channels[0].commands_count > 0 || found.drops.count > 0);
    return deleted;
}

/* There are more channels, and in one of them more ttls, than one query reads. */
START_TEST(lifting_a_hold_counts_each_message_once)
{
    enum { CHANNELS = 400, LARGE_CHANNEL = 5000, SMALL_CHANNEL_MAX = 8 };
    static const struct retention limits[] = {
        {.max_messages = 3}, {.max_age_ms = DAY_MS}, {.max_idle_ms = LIMIT_MS}, {.max_bytes = 9}};
    struct rng rng = rng_of(1);

    for (size_t round = 0; round < ARRAY_LEN(limits); round++) {
        /* The numbers in the names have gaps, so that they reach those of the rule and of the other hold. */
        struct rig rig;
        const char *names[CHANNELS];
        begin(&rig);
        for (uint32_t i = 0, number = 300; i < CHANNELS; i++) {
            names[i] = rig_next_channel(&rig, SLOT, "room-", &number);
            number += i % 2 * 7;
            fill_at_random(&rig, &rng, names[i],
                           i == 0 ? LARGE_CHANNEL : 1 + (uint32_t)rng_below(&rng, SMALL_CHANNEL_MAX));
        }
        set_holds(&rig, /* revision */ 1, limits[round], BOTH_HOLDS);

        uint64_t now_ms = rig.time_ms + UINT64_C(2) * DAY_MS;
        struct msg_rules counted = count_lifted(&rig, now_ms);

        /* The hold is really lifted, and exactly the counted messages go. */
        set_holds(&rig, /* revision */ 2, limits[round], ONLY_OTHER_HOLD);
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

/* The messages 1, 3, 4 and 6 are hidden, and each has one byte. So no limit of 2 may take message 2, unless 7 comes. */
START_TEST(hidden_messages_push_no_other_out)
{
    static const uint32_t ttls[] = {SHORT_TTL_S, NO_TTL, SHORT_TTL_S, SHORT_TTL_S, NO_TTL, SHORT_TTL_S};
    static const struct retention limits[] = {{.max_messages = 2}, {.max_bytes = 2}};
    const struct hiding hiding = {AFTER_SHORT_TTL_MS, .deletes_lag = true};
    for (size_t round = 0; round < ARRAY_LEN(limits); round++) {
        struct rig rig;
        begin(&rig);
        ck_assert(set_rule(&rig, 1, limits[round]));
        for (size_t i = 0; i < ARRAY_LEN(ttls); i++)
            send_with_ttl(&rig, ttls[i]);

        for (uint64_t shown = 2; shown <= 3; shown++, send_with_ttl(&rig, NO_TTL)) {
            struct msg_delete_result kept;
            const struct msg_delete_request keep = {channel_of("room"), MSG_DELETE_KEEP, .keep = 2, .hiding = hiding};
            rig_flush(&rig);
            ck_assert_ok(msg_preview_delete(rig.msg, &keep, &rig.arena, &kept, NULL, NULL));
            ck_assert_uint_eq(kept.first_seq, shown == 2 ? 2 : 5);

            const struct msg_expired_query query = {room_slot(), START_MS, .hiding = hiding,
                                                    .channels = &(struct msg_due){.channel = channel_of("room")},
                                                    .count = 1};
            struct msg_expired found;
            do {
                rig_flush(&rig);
                ck_assert_ok(msg_find_expired(rig.msg, &query, &rig.arena, &found, NULL));
            } while (found.channels[0].commands_count > 0 && carry_out(&rig, found.channels[0]));
            ck_assert_int_eq(read_room(&rig).first_seq > 2, shown == 3);
            ck_assert_uint_le(read_room(&rig).first_seq, 5);
        }
        rig_close(&rig);
    }
}
END_TEST

/* The head remembers when the first message expires, and the slot shares its rules. */
START_TEST(a_count_follows_new_ttls_and_rules)
{
    struct rig rig;
    begin(&rig);
    static const uint64_t counts[] = {1, 1, 0};
    for (size_t step = 0; step < ARRAY_LEN(counts); step++) {
        if (step < 2)
            send_with_ttl(&rig, step == 0 ? LONG_TTL_S : SHORT_TTL_S);
        else
            ck_assert(set_rule(&rig, 1, (struct retention){.max_age_ms = LIMIT_MS}));
        rig_flush(&rig);

        struct msg_answer answer;
        const struct msg_reader reader = {.channel = channel_of("room")};
        const struct msg_query query = {.kind = MSG_QUERY_CHANGES,
                                        .hiding = {.now_ms = AFTER_SHORT_TTL_MS},
                                        .changes = {room_slot(), .history = 1, &reader, 1, .limit = 10}};
        ck_assert_ok(msg_ask(rig.msg, &query, &rig.arena, &answer, NULL));
        ck_assert_uint_eq(answer.changes.items[0].unread, counts[step]);
        ck_assert_uint_eq(answer.changes.items[0].messages_count, counts[step]);
    }
    rig_close(&rig);
}
END_TEST

static struct msg_change sync_room(struct rig *rig, struct msg_position position, struct hiding hiding)
{
    struct msg_answer answer;
    const struct msg_reader reader = {.channel = channel_of("room"), msg_position_unpack(msg_position_pack(position))};
    const struct msg_query query = {
        .kind = MSG_QUERY_CHANGES, .hiding = hiding, .changes = {room_slot(), .history = 1, &reader, 1, .limit = 10}};
    rig_flush(rig);
    ck_assert_ok(msg_ask(rig->msg, &query, &rig->arena, &answer, NULL));
    return answer.changes.items[0];
}

/* The second round has more seqs between the messages than the packed distances can hold. */
START_TEST(a_reader_goes_back_only_if_hidden_messages_return)
{
    const struct hiding lagging = {AFTER_SHORT_TTL_MS, .deletes_lag = true};
    for (int has_skipped = 0; has_skipped <= 1; has_skipped++) {
        struct rig rig;
        begin(&rig);
        send_with_ttl(&rig, SHORT_TTL_S);
        if (has_skipped)
            rig_skip(&rig, channel_of("room"), UINT64_C(1) << 40);
        send_with_ttl(&rig, NO_TTL);

        struct msg_change first = sync_room(&rig, (struct msg_position){0}, lagging);
        ck_assert_uint_eq(first.messages_count, 1);
        ck_assert_uint_eq(msg_position_pack(first.next).seq, 0);
        ck_assert(!sync_room(&rig, first.next, lagging).is_changed);
        ck_assert_uint_eq(sync_room(&rig, first.next, (struct hiding){.now_ms = START_MS}).messages_count, 2);
        ck_assert_uint_eq(sync_room(&rig, first.next, (struct hiding){.now_ms = AFTER_SHORT_TTL_MS}).messages_count,
                          has_skipped);
        rig_close(&rig);
    }
}
END_TEST

static uint64_t count_shown(struct rig *rig, uint64_t now_ms)
{
    return sync_room(rig, (struct msg_position){0}, (struct hiding){.now_ms = now_ms}).messages_count;
}

/* In the second round, the limit becomes longer than the gap before the messages are deleted. */
START_TEST(only_a_longer_limit_saves_the_messages_before_an_idle_gap)
{
    for (int is_longer = 0; is_longer <= 1; is_longer++) {
        struct rig rig;
        begin(&rig);
        ck_assert(set_rule(&rig, 1, (struct retention){.max_idle_ms = DAY_MS}));
        send_with_ttl(&rig, NO_TTL);

        uint64_t now_ms = rig.time_ms = START_MS + 2 * DAY_MS;
        const struct message_body message = message_from("x", "ann", NULL);
        const struct command_part part = {.channel = channel_of("room"), .messages = &message, .messages_count = 1};
        rig_run(&rig, room_slot(), (struct command){COMMAND_APPEND, .flags = COMMAND_DATED, .append = {&part, 1}});
        ck_assert_uint_eq(count_shown(&rig, now_ms), 1);

        if (is_longer)
            ck_assert(set_rule(&rig, 2, (struct retention){.max_idle_ms = 3 * DAY_MS}));
        struct msg_expired_channel planned = look(&rig, now_ms);
        ck_assert_uint_eq(planned.commands_count, 1);
        rig_run(&rig, room_slot(), planned.commands[0]);
        ck_assert(set_rule(&rig, 3, (struct retention){.max_idle_ms = DAY_MS}));
        ck_assert_uint_eq(count_shown(&rig, now_ms), is_longer ? 2 : 1);
        ck_assert_uint_eq(read_room(&rig).first_seq, is_longer ? 1 : 2);
        ck_assert_uint_eq(look(&rig, now_ms).commands_count, 0);
        rig_close(&rig);
    }
}
END_TEST

Suite *suite_expiry(void)
{
    return UNIT_SUITE(
        "expiry", 60, each_message_goes_at_its_own_ttl, a_damaged_ttl_does_not_keep_later_messages,
        a_forgotten_channel_leaves_no_ttls, an_idle_channel_loses_against_a_send,
        a_rule_that_has_changed_does_nothing_by_an_old_plan, a_restored_channel_is_idle_from_the_restore_on,
        a_channel_is_not_idle_during_its_import, a_look_that_leaves_work_says_so,
        a_look_that_stops_at_many_edits_says_so, a_backlog_of_ttls_tells_its_age_and_leaves_room_for_others,
        lifting_a_hold_counts_each_message_once, hidden_messages_push_no_other_out, a_count_follows_new_ttls_and_rules,
        a_reader_goes_back_only_if_hidden_messages_return, only_a_longer_limit_saves_the_messages_before_an_idle_gap);
}
