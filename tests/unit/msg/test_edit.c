/* SPDX-License-Identifier: Apache-2.0 */
/* EDIT: its results, the marks of payloads that stay in the Raft log, totals, deltas. The simulator has the readers. */
#include "transfer.h"

#include <string.h>

#include "msg/changes.h"
#include "unit.h"

Suite *suite_edit(void);

static const char name[] = "room";

enum { V1 = 1, V2, V3, V4 }; /* versions of a message */

static uint32_t slot(void)
{
    return rig_slot(channel_of(name));
}

static void assert_text(struct rig *rig, uint64_t seq, uint64_t version, const char *payload)
{
    (void)rig_check(rig, slot());
    struct msg_page page = rig_page(rig, name, seq, seq, /* limit */ 1, /* descending */ false);
    ck_assert_uint_eq(page.messages_count, 1);
    ck_assert_uint_eq(message_version(&page.messages[0].body), version);
    ck_assert_str_eq(rig_text(rig, page.messages[0].body.payload), payload);
}

/* Whether the last entry is marked as one whose payload must be purged from the Raft log. */
static bool is_marked(struct rig *rig)
{
    return rig_requested_purge(rig, slot(), STORE_SLOT_REMAINS);
}

START_TEST(a_repeated_edit_gets_the_first_result)
{
    enum { MESSAGES = 3, SEQ = 2 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, name, MESSAGES);

    struct msg_edit_result first = rig_edit(&rig, name, SEQ, V1, "second");
    ck_assert_int_eq(first.err, OK);
    ck_assert(!first.duplicate);
    ck_assert_uint_eq(first.version, V2);

    struct msg_edit_result again = rig_edit(&rig, name, SEQ, V1, "second");
    ck_assert_int_eq(again.err, OK);
    ck_assert(again.duplicate);
    ck_assert_uint_eq(again.version, V2);
    ck_assert_uint_eq(again.delete_index, first.delete_index);
    assert_text(&rig, SEQ, V2, "second");
    rig_close(&rig);
}
END_TEST

START_TEST(a_late_edit_does_not_bring_its_text_back)
{
    enum { MESSAGES = 3, SEQ = 2 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, name, MESSAGES);
    ck_assert_int_eq(rig_edit(&rig, name, SEQ, V1, "second").err, OK);
    ck_assert_int_eq(rig_edit(&rig, name, SEQ, V2, "third").err, OK);

    struct msg_edit_result late = rig_edit(&rig, name, SEQ, V1, "second");

    ck_assert_int_eq(late.err, ERR_VERSION_MISMATCH);
    ck_assert_uint_eq(late.version, V3);
    assert_text(&rig, SEQ, V3, "third");
    rig_close(&rig);
}
END_TEST

START_TEST(an_edit_needs_its_message)
{
    enum { MESSAGES = 3, DELETED_SEQ = 2 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, name, MESSAGES);
    (void)rig_edit(&rig, name, DELETED_SEQ, V1, "second");
    (void)rig_delete(&rig, name, DELETED_SEQ, DELETED_SEQ);

    ck_assert_int_eq(rig_edit(&rig, name, DELETED_SEQ, V2, "third").err, ERR_SEQ_DELETED);
    ck_assert_int_eq(rig_edit(&rig, name, MESSAGES + 1, V1, "none").err, ERR_SEQ_NOT_FOUND);

    rig_close(&rig);
}
END_TEST

START_TEST(payloads_of_refused_edits_are_marked)
{
    enum { SEQ = 1 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, name, 1);
    (void)rig_edit(&rig, name, SEQ, V1, "second");
    ck_assert(!is_marked(&rig));

    (void)rig_edit(&rig, name, SEQ, V1, "a rival");
    ck_assert(is_marked(&rig));

    /* A retry has a text that was replaced since. */
    (void)rig_edit(&rig, name, SEQ, V2, "third");
    (void)rig_edit(&rig, name, SEQ, V1, "second");
    ck_assert(is_marked(&rig));

    /* A retry has a text that was deleted since. */
    (void)rig_delete(&rig, name, SEQ, SEQ);
    (void)rig_edit(&rig, name, SEQ, V2, "third");
    ck_assert(is_marked(&rig));
    rig_close(&rig);
}
END_TEST

START_TEST(a_send_that_is_repeated_after_an_edit_is_marked)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    uint64_t seq = rig_append(&rig, name, message_of("first", "no")).seq;

    /* Before the edit, a retry has only a text that is stored anyway. */
    ck_assert(rig_append(&rig, name, message_of("first", "no")).duplicate);
    ck_assert(!is_marked(&rig));

    (void)rig_edit(&rig, name, seq, V1, "second");
    struct msg_append_result retry = rig_append(&rig, name, message_of("first", "no"));

    ck_assert_int_eq(retry.err, OK);
    ck_assert(retry.duplicate);
    ck_assert(!retry.deleted);
    ck_assert(is_marked(&rig));
    assert_text(&rig, seq, V2, "second");
    rig_close(&rig);
}
END_TEST

START_TEST(a_delete_counts_the_bytes_of_the_last_versions)
{
    /* The texts of the six messages become "1", "1234567", "12345", "12345", "12" and "123". */
    struct rig rig = {0};
    rig_open_memory(&rig);
    for (uint64_t seq = 1; seq <= 5; seq++)
        (void)rig_append(&rig, name, message_of("12345", NULL));
    (void)rig_edit(&rig, name, 1, V1, "1");
    (void)rig_edit(&rig, name, 2, V1, "1234567890");
    (void)rig_edit(&rig, name, 2, V2, "1234567");
    (void)rig_edit(&rig, name, 5, V1, "12");
    (void)rig_append(&rig, name, message_of("123", NULL));

    ck_assert_uint_eq(rig_delete(&rig, name, 2, 3).deleted_bytes, strlen("1234567") + strlen("12345"));
    (void)rig_check(&rig, slot());

    rig_reopen(&rig);
    ck_assert_uint_eq(rig_delete(&rig, name, 1, 6).deleted_bytes,
                      strlen("1") + strlen("12345") + strlen("12") + strlen("123"));
    (void)rig_check(&rig, slot());
    rig_close(&rig);
}
END_TEST

START_TEST(many_edited_messages_are_deleted_in_steps)
{
    enum { COUNT = WORK_DELETE_EDITS + 1000 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, name, COUNT);
    for (uint64_t seq = 1; seq <= COUNT; seq++)
        (void)rig_edit(&rig, name, seq, V1, "new");

    uint64_t first_step = rig_delete(&rig, name, 1, COUNT).deleted_count;
    ck_assert_uint_gt(first_step, 0);
    ck_assert_uint_lt(first_step, COUNT);
    (void)rig_check(&rig, slot());

    ck_assert_uint_eq(rig_delete(&rig, name, 1, COUNT).deleted_count, COUNT - first_step);
    (void)rig_check(&rig, slot());
    rig_close(&rig);
}
END_TEST

START_TEST(a_message_can_begin_with_a_later_version)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    struct message_body message = message_of("third", NULL);
    message.edits = V3 - V1;
    message.edited_ms = 1234;

    uint64_t seq = rig_append(&rig, name, message).seq;
    assert_text(&rig, seq, V3, "third");

    /* No edit has made this version here, so this one is not a retry. */
    ck_assert_int_eq(rig_edit(&rig, name, seq, V2, "third").err, ERR_VERSION_MISMATCH);

    ck_assert_int_eq(rig_edit(&rig, name, seq, V3, "fourth").err, OK);
    assert_text(&rig, seq, V4, "fourth");
    rig_close(&rig);
}
END_TEST

static const bool on_both = true, on_leader = false;

static void edit_pair(struct pair *pair, uint64_t seq, uint64_t version, const char *payload, bool both)
{
    const struct command command = {
        .kind = COMMAND_EDIT,
        .edit = {
            .channel = channel_of(name), .seq = seq, .expected_version = version, .payload = bytes_of_string(payload)}};
    pair_apply(pair, slot(), &command, both);
}

static void assert_install_brings_edits(enum msg_install_kind kind, uint32_t chunk_rows)
{
    /* Both replicas have ten messages, of which the first three are edited. */
    enum { SHARED = 10, EDITED_TWICE = 2 };
    struct pair pair;
    pair_open(&pair, /* seed */ 1, /* rocks */ false);
    pair_fill(&pair, name, SHARED, on_both);
    for (uint64_t seq = 1; seq <= 3; seq++)
        edit_pair(&pair, seq, V1, "a second text", on_both);
    uint64_t base = pair.leader.index[slot()];

    /* The follower misses edits of old and new messages, and a delete with an old and a new edit in it. */
    pair_fill(&pair, name, 3, on_leader);
    edit_pair(&pair, EDITED_TWICE, V2, "", on_leader);
    edit_pair(&pair, 4, V1, "a second text", on_leader);
    edit_pair(&pair, SHARED, V1, "a second text", on_leader);
    edit_pair(&pair, SHARED + 2, V1, "a second text", on_leader);
    pair_delete_one(&pair, name, 3, 5, on_leader);
    rig_flush(&pair.leader);
    rig_flush(&pair.follower);

    /* The transfer also compares all rows. */
    pair_transfer(&pair, slot(), kind, kind == MSG_INSTALL_DELTA ? base : 0, chunk_rows);
    assert_text(&pair.follower, EDITED_TWICE, V3, "");
    pair_close(&pair);
}

START_TEST(installs_bring_edits)
{
    assert_install_brings_edits(MSG_INSTALL_DELTA, /* chunk_rows */ 1);
    assert_install_brings_edits(MSG_INSTALL_DELTA, /* chunk_rows */ 1000);
    assert_install_brings_edits(MSG_INSTALL_FULL, /* chunk_rows */ 3);
}
END_TEST

START_TEST(a_replica_behind_a_position_sends_nothing)
{
    enum { HISTORY = 1 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, name, 2);
    rig_flush(&rig);

    /* The reader may have seen a delete or an edit that this replica has not applied yet. */
    const struct msg_reader ahead = {.channel = channel_of(name),
                                     .position = {.history = HISTORY, .index = rig.index[slot()] + 1}};
    const struct msg_changes_query query = {
        .slot = slot(), .history = HISTORY, .readers = &ahead, .readers_count = 1, .limit = 10};
    struct msg_changes changes;
    ck_assert_ok(msg_get_changes(rig.msg, &query, &rig.arena, &changes, why));

    ck_assert(changes.items[0].is_behind);
    ck_assert_uint_eq(changes.bytes, 0);
    rig_close(&rig);
}
END_TEST

START_TEST(a_position_from_before_a_restore_is_refused)
{
    enum { HISTORY = 1 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, name, 2);
    rig_flush(&rig);

    const struct msg_reader readers[] = {{.channel = channel_of(name), .position.history = HISTORY + 1},
                                         {.channel = channel_of(name), .position.history = HISTORY}};
    const struct msg_changes_query query = {
        .slot = slot(), .history = HISTORY, .readers = readers, .readers_count = 2, .limit = 10};
    struct msg_changes changes;
    ck_assert_ok(msg_get_changes(rig.msg, &query, &rig.arena, &changes, why));

    ck_assert_int_eq(changes.items[0].err, ERR_UNKNOWN_HISTORY);
    ck_assert_uint_eq(changes.items[0].messages_count, 0);
    ck_assert_int_eq(changes.items[1].err, OK);
    ck_assert_uint_eq(changes.items[1].messages_count, 2);
    rig_close(&rig);
}
END_TEST

Suite *suite_edit(void)
{
    return UNIT_SUITE("edit", 120, a_repeated_edit_gets_the_first_result, a_late_edit_does_not_bring_its_text_back,
                      an_edit_needs_its_message, payloads_of_refused_edits_are_marked,
                      a_send_that_is_repeated_after_an_edit_is_marked, a_delete_counts_the_bytes_of_the_last_versions,
                      many_edited_messages_are_deleted_in_steps, a_message_can_begin_with_a_later_version,
                      installs_bring_edits, a_replica_behind_a_position_sends_nothing,
                      a_position_from_before_a_restore_is_refused);
}
