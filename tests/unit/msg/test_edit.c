/* SPDX-License-Identifier: Apache-2.0 */
/* EDIT: its results, the marks of payloads that stay in the Raft log, totals, deltas. The simulator has the readers. */
#include "transfer.h"

#include <string.h>

#include "msg/changes.h"
#include "unit.h"

Suite *suite_edit(void);

static const char name[] = "room";

static struct command edit_of(uint64_t seq, uint64_t version, const char *payload)
{
    return (struct command){
        .kind = COMMAND_EDIT,
        .edit = {
            .channel = channel_of(name), .seq = seq, .expected_version = version, .payload = bytes_of_string(payload)}};
}

static uint32_t slot(void)
{
    return rig_slot(channel_of(name));
}

static struct msg_edit_result edit(struct rig *rig, uint64_t seq, uint64_t version, const char *payload)
{
    struct command command = edit_of(seq, version, payload);
    struct msg_result *result = rig_apply(rig, slot(), &command);
    struct msg_edit_result ret = result->edited;
    msg_result_free(result);
    return ret;
}

static void check_text(struct rig *rig, uint64_t seq, uint64_t version, const char *payload)
{
    (void)rig_check(rig, slot());
    struct msg_page page = rig_page(rig, name, seq, seq, 1, false);
    ck_assert_uint_eq(page.messages_count, 1);
    ck_assert_uint_eq(message_version(&page.messages[0].body), version);
    ck_assert(bytes_is_equal(page.messages[0].body.payload, bytes_of_string(payload)));
}

/* Whether the last entry has set this mark. */
static bool is_marked(struct rig *rig, enum store_slot_key kind)
{
    struct row_purge_marker mark;
    rig_flush(rig);
    ck_assert_int_eq(store_get_purge_marker(rig->store, slot(), kind, &mark), OK);
    return mark.log_index == rig->index[slot()];
}

START_TEST(a_late_edit_does_not_bring_its_text_back)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, name, 3);
    struct msg_edit_result first = edit(&rig, 2, 1, "second"), again = edit(&rig, 2, 1, "second");
    ck_assert(first.err == OK && !first.duplicate && first.version == 2);
    ck_assert(again.err == OK && again.duplicate && again.version == 2 && again.delete_index == first.delete_index);
    ck_assert_int_eq(edit(&rig, 2, 2, "third").err, OK);
    again = edit(&rig, 2, 1, "second");
    ck_assert(again.err == ERR_VERSION_MISMATCH && again.version == 3);
    check_text(&rig, 2, 3, "third");
    ck_assert_int_eq(edit(&rig, 4, 1, "none").err, ERR_SEQ_NOT_FOUND);
    (void)rig_delete(&rig, name, 2, 2);
    ck_assert_int_eq(edit(&rig, 2, 3, "fourth").err, ERR_SEQ_DELETED);
    rig_close(&rig);
}
END_TEST

START_TEST(payloads_of_refused_edits_are_marked)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, name, 1);
    (void)edit(&rig, 1, 1, "second");
    ck_assert(!is_marked(&rig, STORE_SLOT_REMAINS));
    (void)edit(&rig, 1, 1, "a rival");
    ck_assert(is_marked(&rig, STORE_SLOT_REMAINS));
    (void)edit(&rig, 1, 2, "third");
    (void)edit(&rig, 1, 1, "second");
    ck_assert(is_marked(&rig, STORE_SLOT_REMAINS));
    (void)rig_delete(&rig, name, 1, 1);
    (void)edit(&rig, 1, 2, "third");
    ck_assert(is_marked(&rig, STORE_SLOT_REMAINS));
    rig_close(&rig);
}
END_TEST

START_TEST(a_send_that_is_repeated_after_an_edit_is_marked)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    (void)rig_append(&rig, name, message_of("first", "no"));
    ck_assert(rig_append(&rig, name, message_of("first", "no")).duplicate && !is_marked(&rig, STORE_SLOT_REMAINS));
    (void)edit(&rig, 1, 1, "second");
    struct msg_append_result again = rig_append(&rig, name, message_of("first", "no"));
    ck_assert(again.err == OK && again.duplicate && !again.deleted && is_marked(&rig, STORE_SLOT_REMAINS));
    check_text(&rig, 1, 2, "second");
    rig_close(&rig);
}
END_TEST

START_TEST(a_delete_counts_the_bytes_of_the_last_versions)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    for (uint32_t i = 0; i < 5; i++)
        (void)rig_append(&rig, name, message_of("12345", NULL));
    (void)edit(&rig, 1, 1, "1");
    (void)edit(&rig, 2, 1, "1234567890");
    (void)edit(&rig, 2, 2, "1234567");
    (void)edit(&rig, 5, 1, "12");
    (void)rig_append(&rig, name, message_of("123", NULL));
    ck_assert_uint_eq(rig_delete(&rig, name, 2, 3).deleted_bytes, 7 + 5);
    (void)rig_check(&rig, slot());
    rig_reopen(&rig);
    ck_assert_uint_eq(rig_delete(&rig, name, 1, 6).deleted_bytes, 1 + 5 + 2 + 3);
    (void)rig_check(&rig, slot());
    rig_close(&rig);
}
END_TEST

START_TEST(many_edited_messages_are_deleted_in_steps)
{
    enum { COUNT = 6000 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, name, COUNT);
    for (uint64_t seq = 1; seq <= COUNT; seq++)
        (void)edit(&rig, seq, 1, "new");
    uint64_t first = rig_delete(&rig, name, 1, COUNT).deleted_count;
    ck_assert(first > 0 && first < COUNT);
    (void)rig_check(&rig, slot());
    ck_assert_uint_eq(rig_delete(&rig, name, 1, COUNT).deleted_count, COUNT - first);
    (void)rig_check(&rig, slot());
    rig_close(&rig);
}
END_TEST

START_TEST(a_message_can_begin_with_a_later_version)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    struct message_body message = message_of("third", NULL);
    message.edits = 2;
    message.edited_ms = 1234;
    (void)rig_append(&rig, name, message);
    check_text(&rig, 1, 3, "third");
    ck_assert_int_eq(edit(&rig, 1, 2, "third").err, ERR_VERSION_MISMATCH);
    ck_assert_int_eq(edit(&rig, 1, 3, "fourth").err, OK);
    check_text(&rig, 1, 4, "fourth");
    rig_close(&rig);
}
END_TEST

static void edit_pair(struct pair *pair, uint64_t seq, uint64_t version, bool both)
{
    struct command command = edit_of(seq, version, version == 1 ? "a second text" : "");
    pair_apply(pair, slot(), &command, both);
}

static void install(enum msg_install_kind kind, uint32_t max_rows)
{
    struct pair pair;
    pair_open(&pair, 1, false);
    pair_fill(&pair, name, 10, true);
    for (uint64_t seq = 1; seq <= 3; seq++)
        edit_pair(&pair, seq, 1, true);
    uint64_t base = pair.leader.index[slot()];
    pair_fill(&pair, name, 3, false);
    edit_pair(&pair, 2, 2, false);
    edit_pair(&pair, 4, 1, false);
    edit_pair(&pair, 10, 1, false);
    edit_pair(&pair, 12, 1, false);
    pair_delete_one(&pair, name, 3, 5, false);
    rig_flush(&pair.leader);
    rig_flush(&pair.follower);
    pair_transfer(&pair, slot(), kind, kind == MSG_INSTALL_DELTA ? base : 0, max_rows);
    check_text(&pair.follower, 2, 3, "");
    pair_close(&pair);
}

START_TEST(installs_bring_edits)
{
    install(MSG_INSTALL_DELTA, 1);
    install(MSG_INSTALL_DELTA, 1000);
    install(MSG_INSTALL_FULL, 3);
}
END_TEST

/* The reader may have seen a delete or an edit that this replica has not applied yet. */
START_TEST(a_replica_behind_a_position_sends_nothing)
{
    struct rig rig = {0};
    struct arena arena;
    struct msg_changes changes;
    struct why why = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, name, 2);
    rig_flush(&rig);
    arena_init(&arena);
    struct msg_reader reader = {.channel = channel_of(name),
                                .position = {.history = 1, .index = rig.index[slot()] + 1}};
    struct msg_changes_query query = {
        .slot = slot(), .history = 1, .readers = &reader, .readers_count = 1, .limit = 10};
    ck_assert_int_eq(msg_get_changes(rig.msg, &query, &arena, &changes, &why), OK);
    ck_assert(changes.items[0].is_behind);
    ck_assert_uint_eq(changes.bytes, 0);
    arena_done(&arena);
    rig_close(&rig);
}
END_TEST

Suite *suite_edit(void)
{
    return UNIT_SUITE("edit", 120, a_late_edit_does_not_bring_its_text_back, payloads_of_refused_edits_are_marked,
                      a_send_that_is_repeated_after_an_edit_is_marked, a_delete_counts_the_bytes_of_the_last_versions,
                      many_edited_messages_are_deleted_in_steps, a_message_can_begin_with_a_later_version,
                      installs_bring_edits, a_replica_behind_a_position_sends_nothing);
}
