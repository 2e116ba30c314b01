/* SPDX-License-Identifier: Apache-2.0 */
/* Messages with original times and seqs, and holes. The simulator compares their results with a model. */
#include "base/map.h"
#include "transfer.h"
#include "unit.h"

Suite *suite_original(void);

enum { EARLY_MS = 50, LATER_MS = 60, LATEST_MS = 70, NOW_MS = 1000000, FUTURE_MS = 2 * NOW_MS };
enum { FIRST = 1, SECOND = 2 }; /* among the messages with the same time */
enum { LINES_MAX = 8 };

static const char sender[] = "ann";

struct line {
    const char *payload, *client_msg_no; /* payload NULL: a hole */
    struct command_original original;
};

/* An ordinary message, which gets the time of its command. */
static struct line live(const char *payload)
{
    return (struct line){.payload = payload};
}

static struct line dated(const char *payload, uint64_t time_ms)
{
    return (struct line){payload, .original.timestamp_ms = time_ms};
}

/* A message from a copy of a channel, which keeps its seq. */
static struct line at_seq(uint64_t seq, const char *payload, uint64_t time_ms)
{
    return (struct line){payload, .original = {.timestamp_ms = time_ms, .seq = seq}};
}

/* A message from another system. It has an import position: it is the nth message with this time. */
static struct line foreign(const char *payload, uint64_t time_ms, uint64_t nth)
{
    return (struct line){payload, .original = {.timestamp_ms = time_ms, .import_position = {time_ms, nth}}};
}

static struct line adjusted(struct line line)
{
    line.original.may_be_raised = true;
    return line;
}

static struct line hole(uint64_t start, uint64_t end)
{
    return (struct line){.original = {.seq = start, .end_seq = end}};
}

static struct line numbered(const char *client_msg_no, struct line line)
{
    line.client_msg_no = client_msg_no;
    return line;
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
        messages[i] = lines[i].payload == NULL ? (struct message_body){0}
                                               : message_from(lines[i].payload, sender, lines[i].client_msg_no);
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

/* `wanted` has one word for the result of each line. Frees the result. */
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
    ck_assert_ok(msg_get_channel(rig->msg, channel_of("room"), (struct hiding){0}, &rig->arena, &ret, why));
    return ret;
}

/* Whether the last entry is marked as one whose texts must be purged from the Raft log. */
static bool is_marked(struct rig *rig)
{
    return rig_requested_purge(rig, the_slot(), STORE_SLOT_REMAINS);
}

static void edit(struct rig *rig, uint64_t seq)
{
    ck_assert_int_eq(rig_edit(rig, "room", seq, /* version */ 1, "new").err, OK);
}

/* The room must be empty. */
static void forget_room(struct rig *rig)
{
    const struct bytes user = bytes_of_string(sender);
    const struct command_forget forget = {channel_of("room"), .planned_at = rig->index[the_slot()], .users = &user,
                                          .users_count = 1};
    rig_run(rig, the_slot(), (struct command){.kind = COMMAND_FORGET, .forget = forget});
}

/* ---- original times --------------------------------------------------------------------------- */

START_TEST(an_original_time_neither_falls_nor_is_in_the_future)
{
    struct rig rig = {0};
    rig_open_memory(&rig);

    assert_import(&rig, "timestamp_in_future", LINES(dated("a", FUTURE_MS)));
    ck_assert_uint_eq(room_of(&rig).created_ms, 0);

    assert_import(&rig, "stored stored timestamp_too_early",
                  LINES(dated("a", EARLY_MS), dated("b", EARLY_MS), dated("c", EARLY_MS - 1)));

    /* The bound outlasts the messages. */
    (void)rig_delete(&rig, "room", 1, 2);
    assert_import(&rig, "timestamp_too_early", LINES(dated("a", EARLY_MS - 1)));
    ck_assert(is_marked(&rig));
    rig_close(&rig);
}
END_TEST

START_TEST(a_time_that_falls_within_an_atomic_batch_stops_it)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    assert_import(&rig, "stored", LINES(dated("a", EARLY_MS)));

    /* The last line is too early only because of the live message before it. */
    struct command atomic = *command_of(LINES(dated("b", LATER_MS), live("now"), dated("c", LATEST_MS)));
    atomic.flags = COMMAND_ATOMIC;
    assert_words(rig_apply(&rig, the_slot(), &atomic), "batch_failed batch_failed timestamp_too_early");

    ck_assert_uint_eq(room_of(&rig).last_timestamp_ms, EARLY_MS);
    rig_close(&rig);
}
END_TEST

/* The purge finds a retry in the log by its mark. */
START_TEST(a_refused_line_with_a_replaced_or_forgotten_text_is_a_retry)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    assert_import(&rig, "stored stored", LINES(dated("a", EARLY_MS), dated("b", LATER_MS)));

    /* The text "a" is replaced. Two lines bring it back, which are refused for different reasons. */
    edit(&rig, /* seq */ 1);
    assert_import(&rig, "timestamp_too_early", LINES(dated("a", EARLY_MS)));
    ck_assert(is_marked(&rig));
    assert_import(&rig, "seq_taken", LINES(numbered("no", at_seq(1, "a", EARLY_MS))));
    ck_assert(is_marked(&rig));

    /* The text "b" was in an earlier channel with this name. */
    (void)rig_delete(&rig, "room", 1, 2);
    forget_room(&rig);
    assert_import(&rig, "stored", LINES(live("now")));
    assert_import(&rig, "timestamp_too_early", LINES(dated("b", LATER_MS)));
    ck_assert(is_marked(&rig));
    rig_close(&rig);
}
END_TEST

/* ---- original seqs ---------------------------------------------------------------------------- */

enum { SEQ_OF_A = 3, SEQ_OF_B = 4, LAST_SEQ = 9 };
#define HISTORY                                                                                                        \
    LINES(hole(1, 2), at_seq(SEQ_OF_A, "a", EARLY_MS), at_seq(SEQ_OF_B, "b", EARLY_MS), hole(5, 5), hole(6, LAST_SEQ))

START_TEST(a_repeated_import_revives_nothing)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    assert_import(&rig, "stored stored stored stored stored", HISTORY);
    assert_import(&rig, "known known known known known", HISTORY);

    /* After an edit or a delete, the import brings a removed text into the Raft log. */
    edit(&rig, SEQ_OF_B);
    assert_import(&rig, "known known known known known", HISTORY);
    ck_assert(is_marked(&rig));

    (void)rig_delete(&rig, "room", SEQ_OF_B, SEQ_OF_B);
    assert_import(&rig, "known known deleted known known", HISTORY);
    ck_assert(is_marked(&rig));

    /* Nor does the text return with another time, or another seq. */
    assert_import(&rig, "seq_taken", LINES(at_seq(SEQ_OF_B, "b", LATEST_MS)));
    ck_assert(is_marked(&rig));
    assert_import(&rig, "seq_mismatch", LINES(at_seq(2 * LAST_SEQ, "b", EARLY_MS)));
    ck_assert(is_marked(&rig));
    rig_close(&rig);
}
END_TEST

START_TEST(an_import_does_not_revive_a_forgotten_channel)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    assert_import(&rig, "stored stored stored stored stored", HISTORY);
    (void)rig_delete(&rig, "room", SEQ_OF_A, SEQ_OF_B);
    forget_room(&rig);

    /* The old seqs are refused, and so is a new one that follows a refused line. */
    assert_import(&rig, "seq_skipped seq_skipped seq_skipped seq_skipped seq_skipped", HISTORY);
    assert_import(&rig, "seq_skipped seq_skipped",
                  LINES(at_seq(LAST_SEQ, "x", EARLY_MS), at_seq(LAST_SEQ + 1, "y", EARLY_MS)));
    ck_assert_uint_eq(room_of(&rig).created_ms, 0);

    /* A new channel can begin after them. It still takes no old message, and counts only its own seqs as deleted. */
    assert_import(&rig, "stored", LINES(hole(LAST_SEQ + 1, LAST_SEQ + 2)));
    assert_import(&rig, "known seq_skipped", LINES(hole(1, 2), at_seq(SEQ_OF_A, "a", EARLY_MS)));
    ck_assert_uint_eq(room_of(&rig).deleted_count, 2);
    rig_close(&rig);
}
END_TEST

static void open_with_a_and_b(struct rig *rig)
{
    rig_open_memory(rig);
    assert_import(rig, "stored stored", LINES(at_seq(1, "a", EARLY_MS), at_seq(2, "b", EARLY_MS)));
}

START_TEST(an_imported_message_gets_its_own_seq_or_none)
{
    struct rig rig = {0};
    rig_open_memory(&rig);

    assert_import(&rig, "stored stored seq_mismatch",
                  LINES(at_seq(1, "a", EARLY_MS), at_seq(2, "b", EARLY_MS), at_seq(4, "d", EARLY_MS)));

    ck_assert_uint_eq(room_of(&rig).last_seq, 2);
    rig_close(&rig);
}
END_TEST

START_TEST(an_import_does_not_join_other_messages)
{
    struct rig rig = {0};
    open_with_a_and_b(&rig);

    /* Seq 2 has another text. So this is another channel, and the free seq 3 is refused too. */
    assert_import(&rig, "known seq_taken seq_taken",
                  LINES(at_seq(1, "a", EARLY_MS), at_seq(2, "x", EARLY_MS), at_seq(3, "c", EARLY_MS)));

    /* Another time also makes another message. */
    assert_import(&rig, "seq_taken", LINES(at_seq(1, "a", EARLY_MS - 1)));

    /* A deleted message cannot be compared. But a line that is later than all of the channel cannot be that message. */
    (void)rig_delete(&rig, "room", 2, 2);
    assert_import(&rig, "known seq_taken seq_taken",
                  LINES(at_seq(1, "a", EARLY_MS), at_seq(2, "c", EARLY_MS + 1), at_seq(3, "d", EARLY_MS + 2)));
    ck_assert_uint_eq(room_of(&rig).last_seq, 2);
    rig_close(&rig);
}
END_TEST

START_TEST(a_hole_hides_no_message)
{
    struct rig rig = {0};
    open_with_a_and_b(&rig);

    assert_import(&rig, "seq_taken", LINES(hole(2, 5)));

    (void)rig_delete(&rig, "room", 2, 2);
    assert_import(&rig, "seq_taken", LINES(hole(1, 2)));
    ck_assert_uint_eq(room_of(&rig).message_count, 1);
    rig_close(&rig);
}
END_TEST

START_TEST(a_hole_continues_the_end_of_its_channel)
{
    enum { DELETED_SEQ = 2, HOLE_END = 5, SKIPPED_END = 1000 };
    struct rig rig = {0};
    open_with_a_and_b(&rig);
    (void)rig_delete(&rig, "room", DELETED_SEQ, DELETED_SEQ);

    /* It may begin in the deleted range at the end, but may not leave a gap. */
    assert_import(&rig, "stored seq_mismatch", LINES(hole(DELETED_SEQ, HOLE_END), hole(HOLE_END + 2, HOLE_END + 3)));

    /* Skipped seqs do not count as deleted. */
    struct line skipped = hole(HOLE_END + 1, SKIPPED_END);
    skipped.original.is_skipped = true;
    skipped.original.timestamp_ms = LATEST_MS;
    assert_import(&rig, "stored", LINES(skipped));

    struct msg_channel room = room_of(&rig);
    ck_assert_uint_eq(room.last_seq, SKIPPED_END);
    ck_assert_uint_eq(room.deleted_count, HOLE_END - DELETED_SEQ + 1);
    ck_assert_uint_eq(room.message_count, 1);
    ck_assert_uint_eq(room.last_timestamp_ms, LATEST_MS);
    ck_assert_uint_eq(room.skipped_count, 1);
    rig_close(&rig);
}
END_TEST

START_TEST(the_hole_for_a_blocked_user_joins_the_deleted_range_before_it)
{
    /* The room ends with a deleted message, and its sender is blocked. */
    struct rig rig = {0};
    open_with_a_and_b(&rig);
    (void)rig_delete(&rig, "room", 2, 2);
    const struct command_delete_job block = {.step = DELETE_JOB_BEGIN,
                                             .job = bytes_of_string("job"),
                                             .selection.from_uid = bytes_of_string(sender),
                                             .blocks = true};
    rig_run(&rig, the_slot(), (struct command){.kind = COMMAND_DELETE_JOB, .delete_job = block});

    assert_import(&rig, "deleted", LINES(at_seq(3, "c", LATER_MS)));

    struct msg_page page = rig_page(&rig, "room", 0, 0, MSG_PAGE_MAX_MESSAGES, /* descending */ false);
    ck_assert_uint_eq(page.deleted_count, 1);
    ck_assert_uint_eq(page.deleted[0].start, 2);
    ck_assert_uint_eq(page.deleted[0].end, 3);
    (void)rig_check(&rig, the_slot());
    rig_close(&rig);
}
END_TEST

START_TEST(a_delta_has_the_holes_of_an_import)
{
    /* Both replicas have the beginning of the import, which ends with a hole. */
    enum { END_SEQ = 20, MESSAGES = 3 };
    struct pair pair;
    pair_open(&pair, /* seed */ 1, /* rocks */ false);
    assert_import(&pair.leader, "stored stored", LINES(at_seq(1, "a", EARLY_MS), hole(2, 3)));
    rig_flush(&pair.leader);
    pair_transfer(&pair, the_slot(), MSG_INSTALL_FULL, /* base */ 0, /* max_rows */ 0);
    uint64_t base = pair.leader.index[the_slot()];

    /* The rest also has a client_msg_no twice, and only the first message gets a dedup row. */
    assert_import(&pair.leader, "stored stored stored stored stored",
                  LINES(hole(4, 5), numbered("no", at_seq(6, "b", EARLY_MS)), hole(7, 7),
                        numbered("no", at_seq(8, "c", EARLY_MS)), hole(9, END_SEQ)));
    rig_flush(&pair.leader);
    pair_transfer(&pair, the_slot(), MSG_INSTALL_DELTA, base, /* max_rows */ 0);

    ck_assert_uint_eq(room_of(&pair.follower).deleted_count, END_SEQ - MESSAGES);
    pair_close(&pair);
}
END_TEST

/* ---- import positions ------------------------------------------------------------------------- */

START_TEST(an_import_adds_only_what_follows_the_position)
{
    /* After the first import, its last message is deleted, and somebody writes in the room. */
    const struct line last = foreign("b", LATER_MS, FIRST);
    struct rig rig = {0};
    rig_open_memory(&rig);
    assert_import(&rig, "stored stored", LINES(foreign("a", EARLY_MS, FIRST), last));
    (void)rig_delete(&rig, "room", 2, 2);
    assert_import(&rig, "stored", LINES(live("live")));

    /* The next import overlaps. The position does not pass its message that is older than the live one. */
    assert_import(&rig, "known timestamp_too_early batch_failed",
                  LINES(last, foreign("c", LATER_MS, SECOND), foreign("now", NOW_MS, FIRST)));
    ck_assert_uint_eq(room_of(&rig).import_position.count, FIRST);

    /* If it asks for that, its new messages get the time of the live one, but the position has their own. */
    assert_import(&rig, "known stored stored timestamp_in_future",
                  LINES(last, adjusted(foreign("c", LATER_MS, SECOND)), adjusted(foreign("d", LATEST_MS, FIRST)),
                        foreign("e", FUTURE_MS, FIRST)));
    ck_assert_uint_eq(room_of(&rig).import_position.time_ms, LATEST_MS);
    ck_assert_uint_eq(room_of(&rig).last_timestamp_ms, NOW_MS);

    /* A known line may have a deleted text. */
    assert_import(&rig, "known", LINES(last));
    ck_assert(is_marked(&rig));
    rig_close(&rig);
}
END_TEST

START_TEST(a_forgotten_channel_takes_no_import_from_another_system)
{
    const struct line old = foreign("a", EARLY_MS, FIRST);
    struct rig rig = {0};
    rig_open_memory(&rig);
    assert_import(&rig, "stored", LINES(old));
    (void)rig_delete(&rig, "room", 1, 1);
    forget_room(&rig);

    /* The position is lost with the channel. */
    assert_import(&rig, "seq_skipped", LINES(old));

    /* Once a send uses the name again, all earlier times count as imported. */
    assert_import(&rig, "stored known", LINES(live("live"), old));
    rig_close(&rig);
}
END_TEST

Suite *suite_original(void)
{
    return UNIT_SUITE(
        "original", 60, an_original_time_neither_falls_nor_is_in_the_future,
        a_time_that_falls_within_an_atomic_batch_stops_it, a_refused_line_with_a_replaced_or_forgotten_text_is_a_retry,
        a_repeated_import_revives_nothing, an_import_does_not_revive_a_forgotten_channel,
        an_imported_message_gets_its_own_seq_or_none, an_import_does_not_join_other_messages, a_hole_hides_no_message,
        a_hole_continues_the_end_of_its_channel, the_hole_for_a_blocked_user_joins_the_deleted_range_before_it,
        a_delta_has_the_holes_of_an_import, an_import_adds_only_what_follows_the_position,
        a_forgotten_channel_takes_no_import_from_another_system);
}
