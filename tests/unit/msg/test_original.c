/* SPDX-License-Identifier: Apache-2.0 */
/* Messages with original times and seqs, and holes. The simulator compares their results with a model. */
#include "base/map.h"
#include "transfer.h"
#include "unit.h"

Suite *suite_original(void);

enum { NOW_MS = 1000000, LINES_MAX = 8 };

struct line {
    const char *payload, *client_msg_no; /* payload NULL: a hole */
    struct command_original original;
};

#define TEXT(payload, at, time_ms)                                                                                     \
    {                                                                                                                  \
        payload, NULL,                                                                                                 \
        {                                                                                                              \
            .timestamp_ms = time_ms, .seq = at                                                                         \
        }                                                                                                              \
    }
#define HOLE(start, end)                                                                                               \
    {                                                                                                                  \
        NULL, NULL,                                                                                                    \
        {                                                                                                              \
            .seq = start, .end_seq = end                                                                               \
        }                                                                                                              \
    }
#define MARKED(payload, time_ms, count)                                                                                \
    {                                                                                                                  \
        payload, NULL,                                                                                                 \
        {                                                                                                              \
            .timestamp_ms = time_ms, .import_position = { time_ms, count }                                             \
        }                                                                                                              \
    }
#define LINES(...) (const struct line[]){__VA_ARGS__}, ARRAY_LEN(((const struct line[]){__VA_ARGS__}))

/* The command is valid until the next call. */
static const struct command *command_of(const struct line *lines, uint32_t count)
{
    static struct message_body messages[LINES_MAX];
    static struct command_original originals[LINES_MAX];
    static struct command_part part;
    static struct command command;
    ck_assert_uint_le(count, LINES_MAX);
    for (uint32_t i = 0; i < count; i++) {
        messages[i] =
            lines[i].payload == NULL ? (struct message_body){0} : message_of(lines[i].payload, lines[i].client_msg_no);
        originals[i] = lines[i].original;
    }
    part = (struct command_part){
        .channel = channel_of("room"), .messages = messages, .originals = originals, .messages_count = count};
    command = (struct command){.kind = COMMAND_APPEND, .time_ms = NOW_MS, .append = {&part, 1}};
    return &command;
}

static uint32_t the_slot(void)
{
    return rig_slot(channel_of("room"));
}

/* Frees the result. */
static void assert_words(struct msg_result *result, const char *wanted)
{
    struct buf got = BUF_INIT;
    for (const struct msg_append_result *at = result->appends; at < result->appends + result->appends_count; at++)
        buf_printf(&got, "%s%s", got.len > 0 ? " " : "",
                   at->err != OK   ? err_slug(at->err)
                   : at->deleted   ? "deleted"
                   : at->duplicate ? "known"
                                   : "stored");
    ck_assert_str_eq(buf_string(&got), wanted);
    buf_done(&got);
    msg_result_free(result);
}

static void assert_import(struct rig *rig, const char *wanted, const struct line *lines, uint32_t count)
{
    rig->time_ms = NOW_MS;
    assert_words(rig_apply(rig, the_slot(), command_of(lines, count)), wanted);
}

static struct msg_channel room_of(struct rig *rig)
{
    struct msg_channel ret;
    (void)rig_check(rig, the_slot());
    ck_assert_ok(msg_get_channel(rig->msg, channel_of("room"), &rig->arena, &ret, why));
    return ret;
}

static uint64_t marked_index(struct rig *rig)
{
    struct row_purge_marker mark;
    rig_flush(rig);
    ck_assert_int_eq(store_get_purge_marker(rig->store, the_slot(), STORE_SLOT_REMAINS, &mark), OK);
    return mark.log_index;
}

START_TEST(an_original_time_neither_falls_nor_is_in_the_future)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    assert_import(&rig, "timestamp_in_future", LINES(TEXT("a", 0, 2 * NOW_MS)));
    ck_assert_uint_eq(room_of(&rig).created_ms, 0);
    assert_import(&rig, "stored stored timestamp_too_early",
                  LINES(TEXT("a", 0, 50), TEXT("b", 0, 50), TEXT("c", 0, 49)));
    struct command atomic = *command_of(LINES(TEXT("c", 0, 60), TEXT("now", 0, 0), TEXT("d", 0, 70)));
    atomic.flags = COMMAND_ATOMIC;
    assert_words(rig_apply(&rig, the_slot(), &atomic), "batch_failed batch_failed timestamp_too_early");
    ck_assert_uint_eq(room_of(&rig).last_timestamp_ms, 50);
    (void)rig_delete(&rig, "room", 1, 2);
    assert_import(&rig, "timestamp_too_early", LINES(TEXT("a", 0, 49)));
    ck_assert_uint_eq(marked_index(&rig), rig.index[the_slot()]);
    rig_close(&rig);
}
END_TEST

static void assert_retry(struct rig *rig, const char *wanted, const struct line *lines, uint32_t count)
{
    assert_import(rig, wanted, lines, count);
    ck_assert_uint_eq(marked_index(rig), rig->index[the_slot()]);
}

/* The purge finds a retry in the log by its mark. */
START_TEST(a_refused_line_with_a_replaced_or_forgotten_text_is_a_retry)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    assert_import(&rig, "stored stored", LINES(TEXT("a", 0, 50), TEXT("b", 0, 60)));
    const struct command edit = {.kind = COMMAND_EDIT,
                                 .edit = {channel_of("room"), .seq = 1, .expected_version = 1, bytes_of_string("new")}};
    msg_result_free(rig_apply(&rig, the_slot(), &edit));
    assert_retry(&rig, "timestamp_too_early", LINES(TEXT("a", 0, 50)));
    assert_retry(&rig, "seq_taken", LINES({"a", "numbered", {.timestamp_ms = 50, .seq = 1}}));
    (void)rig_delete(&rig, "room", 1, 2);
    const struct bytes user = message_of("a", NULL).from_uid;
    const struct command forget = {
        .kind = COMMAND_FORGET,
        .forget = {channel_of("room"), .planned_at = rig.index[the_slot()], &user, .users_count = user.len > 0}};
    msg_result_free(rig_apply(&rig, the_slot(), &forget));
    assert_import(&rig, "stored", LINES(TEXT("now", 0, 0)));
    assert_retry(&rig, "timestamp_too_early", LINES(TEXT("b", 0, 60)));
    rig_close(&rig);
}
END_TEST

#define HISTORY LINES(HOLE(1, 2), TEXT("a", 3, 50), TEXT("b", 4, 50), HOLE(5, 5), HOLE(6, 9))

START_TEST(a_repeated_import_revives_nothing)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    assert_import(&rig, "stored stored stored stored stored", HISTORY);
    assert_import(&rig, "known known known known known", HISTORY);
    const struct command edit = {.kind = COMMAND_EDIT,
                                 .edit = {channel_of("room"), .seq = 4, .expected_version = 1, bytes_of_string("new")}};
    msg_result_free(rig_apply(&rig, the_slot(), &edit));
    assert_import(&rig, "known known known known known", HISTORY);
    ck_assert_uint_eq(marked_index(&rig), rig.index[the_slot()]);
    (void)rig_delete(&rig, "room", 4, 4);
    assert_import(&rig, "known known deleted known known", HISTORY);
    ck_assert_uint_eq(marked_index(&rig), rig.index[the_slot()]);
    assert_import(&rig, "seq_taken", LINES(TEXT("b", 4, 900)));
    ck_assert_uint_eq(marked_index(&rig), rig.index[the_slot()]);
    assert_import(&rig, "seq_mismatch", LINES(TEXT("b", 20, 50))); /* and with another seq */
    struct row_purge_marker refused;
    rig_flush(&rig);
    ck_assert_int_eq(store_get_purge_marker(rig.store, the_slot(), STORE_SLOT_REMAINS, &refused), OK);
    ck_assert_uint_eq(refused.log_index, rig.index[the_slot()]);
    (void)rig_delete(&rig, "room", 3, 3);
    const struct bytes user = message_of("a", NULL).from_uid;
    const struct command forget = {
        .kind = COMMAND_FORGET,
        .forget = {channel_of("room"), .planned_at = rig.index[the_slot()], &user, .users_count = user.len > 0}};
    msg_result_free(rig_apply(&rig, the_slot(), &forget));
    assert_import(&rig, "seq_skipped seq_skipped seq_skipped seq_skipped seq_skipped", HISTORY);
    assert_import(&rig, "seq_skipped seq_skipped", LINES(TEXT("x", 9, 50), TEXT("y", 10, 50)));
    ck_assert_uint_eq(room_of(&rig).created_ms, 0);
    assert_import(&rig, "stored", LINES(HOLE(10, 11)));
    assert_import(&rig, "known seq_skipped", LINES(HOLE(1, 2), TEXT("a", 3, 50)));
    ck_assert_uint_eq(room_of(&rig).deleted_count, 2);
    rig_close(&rig);
}
END_TEST

START_TEST(an_import_does_not_join_other_messages)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    assert_import(&rig, "stored stored seq_mismatch", LINES(TEXT("a", 1, 50), TEXT("b", 2, 50), TEXT("d", 4, 50)));
    assert_import(&rig, "known seq_taken seq_taken", LINES(TEXT("a", 1, 50), TEXT("x", 2, 50), TEXT("c", 3, 50)));
    assert_import(&rig, "seq_taken", LINES(TEXT("a", 1, 49)));
    assert_import(&rig, "seq_taken", LINES(HOLE(2, 5)));
    (void)rig_delete(&rig, "room", 2, 2);
    assert_import(&rig, "seq_taken", LINES(HOLE(1, 2)));
    assert_import(&rig, "known seq_taken seq_taken", LINES(TEXT("a", 1, 50), TEXT("c", 2, 51), TEXT("d", 3, 52)));
    assert_import(&rig, "stored seq_mismatch", LINES(HOLE(2, 5), HOLE(7, 8)));
    assert_import(&rig, "stored",
                  LINES({NULL, NULL, {.timestamp_ms = 70, .seq = 6, .end_seq = 1000, .is_skipped = true}}));
    struct msg_channel room = room_of(&rig);
    ck_assert(room.last_seq == 1000 && room.deleted_count == 4 && room.message_count == 1);
    ck_assert(room.last_timestamp_ms == 70 && room.skipped_count == 1);
    rig_close(&rig);
}
END_TEST

/* The history also has a client_msg_no twice, and only the first message has a dedup row. */
START_TEST(a_delta_has_the_holes_of_an_import)
{
    struct pair pair;
    pair_open(&pair, 1, false);
    uint32_t slot = the_slot();
    pair.leader.time_ms = NOW_MS;
    assert_import(&pair.leader, "stored stored", LINES(TEXT("a", 1, 50), HOLE(2, 3)));
    rig_flush(&pair.leader);
    pair_transfer(&pair, slot, MSG_INSTALL_FULL, 0, 0);
    uint64_t base = pair.leader.index[slot];
    assert_import(&pair.leader, "stored stored stored stored stored",
                  LINES(HOLE(4, 5), {"b", "no", {.timestamp_ms = 50, .seq = 6}}, HOLE(7, 7),
                        {"c", "no", {.timestamp_ms = 50, .seq = 8}}, HOLE(9, 20)));
    rig_flush(&pair.leader);
    pair_transfer(&pair, slot, MSG_INSTALL_DELTA, base, 0);
    ck_assert_uint_eq(room_of(&pair.follower).deleted_count, 17);
    pair_close(&pair);
}
END_TEST

START_TEST(an_import_adds_only_what_follows_the_position)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    assert_import(&rig, "stored stored", LINES(MARKED("a", 50, 1), MARKED("b", 60, 1)));
    (void)rig_delete(&rig, "room", 2, 2);
    assert_import(&rig, "stored", LINES(TEXT("live", 0, 0)));
    assert_import(&rig, "known stored stored timestamp_in_future",
                  LINES(MARKED("b", 60, 1), MARKED("c", 60, 2), MARKED("d", 70, 1), MARKED("e", 2 * NOW_MS, 1)));
    ck_assert_uint_eq(room_of(&rig).import_position.time_ms, 70);
    ck_assert_uint_eq(room_of(&rig).last_timestamp_ms, NOW_MS);
    assert_retry(&rig, "known", LINES(MARKED("b", 60, 1)));
    (void)rig_delete(&rig, "room", 1, 5);
    const struct bytes user = message_of("a", NULL).from_uid;
    const struct command forget = {
        .kind = COMMAND_FORGET,
        .forget = {channel_of("room"), .planned_at = rig.index[the_slot()], &user, .users_count = user.len > 0}};
    msg_result_free(rig_apply(&rig, the_slot(), &forget));
    assert_import(&rig, "seq_skipped", LINES(MARKED("b", 60, 1)));
    assert_import(&rig, "stored known", LINES(TEXT("live", 0, 0), MARKED("b", 60, 1)));
    rig_close(&rig);
}
END_TEST

Suite *suite_original(void)
{
    return UNIT_SUITE("original", 60, an_original_time_neither_falls_nor_is_in_the_future,
                      a_refused_line_with_a_replaced_or_forgotten_text_is_a_retry, a_repeated_import_revives_nothing,
                      an_import_does_not_join_other_messages, a_delta_has_the_holes_of_an_import,
                      an_import_adds_only_what_follows_the_position);
}
