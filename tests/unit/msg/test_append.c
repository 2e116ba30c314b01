/* SPDX-License-Identifier: Apache-2.0 */
/* Appends: seqs, ids, timestamps, expected_last_seq, atomic batches, several parts. */
#include "rig.h"

#include "unit.h"

Suite *suite_append(void);

static uint32_t room_slot(void)
{
    return rig_slot(channel_of("room"));
}

static struct msg_page read_room(struct rig *rig)
{
    return rig_page(rig, "room", 0, 0, MSG_PAGE_MAX_MESSAGES, /* descending */ false);
}

static struct msg_slot_state room_slot_state(struct rig *rig)
{
    struct msg_slot_state state;
    rig_flush(rig);
    ck_assert_ok(msg_get_slot_state(rig->msg, room_slot(), &state, why));
    return state;
}

static void check_and_close(struct rig *rig)
{
    rig_check(rig, room_slot());
    rig_close(rig);
}

START_TEST(seqs_and_ids_rise)
{
    enum { SENDS = 5 };
    struct rig rig = {0};
    rig_open_memory(&rig);

    /* Each send is one entry, so its seq is also its log index. */
    for (uint64_t seq = 1; seq <= SENDS; seq++) {
        struct msg_append_result result = rig_append(&rig, "room", message_from("hi", "ann", NULL));
        ck_assert_int_eq(result.err, OK);
        ck_assert_uint_eq(result.seq, seq);
        ck_assert_uint_eq(result.last_seq, seq);
        ck_assert_uint_eq(result.log_index, seq);
        ck_assert_uint_eq(result.message_id, message_id_of(room_slot(), seq, /* position */ 0));
        ck_assert(!result.duplicate);
    }

    struct msg_page page = read_room(&rig);
    ck_assert_uint_eq(page.messages_count, SENDS);
    ck_assert(!page.more);
    ck_assert_uint_eq(page.next_seq, 0);
    ck_assert_uint_eq(page.first_seq, 1);
    ck_assert_uint_eq(page.last_seq, SENDS);
    ck_assert_uint_eq(page.applied_index, SENDS);
    ck_assert_str_eq(rig_text(&rig, page.messages[0].body.payload), "hi");
    ck_assert_str_eq(rig_text(&rig, page.messages[0].body.from_uid), "ann");
    check_and_close(&rig);
}
END_TEST

START_TEST(all_fields_come_back)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    struct message_body sent = message_from("{\"a\":1}", "bob", "c-1");
    sent.payload_encoding = PAYLOAD_JSON;
    sent.header[0] = 1;
    sent.header[2] = 1;
    sent.setting = 9;
    sent.expire_s = 3600;
    sent.topic = bytes_of_string("news");

    rig_append(&rig, "room", sent);

    const struct message_body got = read_room(&rig).messages[0].body;
    ck_assert_str_eq(rig_text(&rig, got.payload), "{\"a\":1}");
    ck_assert_str_eq(rig_text(&rig, got.from_uid), "bob");
    ck_assert_str_eq(rig_text(&rig, got.client_msg_no), "c-1");
    ck_assert_str_eq(rig_text(&rig, got.topic), "news");
    ck_assert_uint_eq(got.payload_encoding, sent.payload_encoding);
    ck_assert_mem_eq(got.header, sent.header, sizeof(sent.header));
    ck_assert_uint_eq(got.setting, sent.setting);
    ck_assert_uint_eq(got.expire_s, sent.expire_s);
    rig_close(&rig);
}
END_TEST

/* Fails with LETHE_MUTANT=apply_clock. */
START_TEST(timestamp_is_the_commands_and_never_falls)
{
    enum { FIRST_MS = 5000, EARLIER_MS = FIRST_MS - 1000, LATER_MS = FIRST_MS + 1000 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig.time_ms = FIRST_MS;
    ck_assert_uint_eq(rig_append(&rig, "room", message_of("a", NULL)).timestamp_ms, FIRST_MS);

    /* The next leader has a slow clock. Only a channel without a later message takes its time. */
    rig.time_ms = EARLIER_MS;
    ck_assert_uint_eq(rig_append(&rig, "room", message_of("b", NULL)).timestamp_ms, FIRST_MS + 1);
    ck_assert_uint_eq(rig_append(&rig, "other", message_of("c", NULL)).timestamp_ms, EARLIER_MS);

    /* After a delete of both messages and a restart, only the channel's row has the last time. */
    rig_delete(&rig, "room", 1, 2);
    rig_flush(&rig);
    rig_reopen(&rig);
    ck_assert_uint_eq(rig_append(&rig, "room", message_of("d", NULL)).timestamp_ms, FIRST_MS + 2);

    rig.time_ms = LATER_MS;
    ck_assert_uint_eq(rig_append(&rig, "room", message_of("e", NULL)).timestamp_ms, LATER_MS);
    check_and_close(&rig);
}
END_TEST

START_TEST(a_refused_send_creates_no_channel)
{
    struct rig rig = {0};
    rig_open_memory(&rig);

    struct msg_append_result result = rig_append_expecting(&rig, "room", message_of("a", NULL), /* last seq */ 1);

    struct msg_channel channel;
    rig_flush(&rig);
    ck_assert_ok(msg_get_channel(rig.msg, channel_of("room"), (struct hiding){0}, &rig.arena, &channel, why));
    ck_assert_int_eq(result.err, ERR_SEQ_MISMATCH);
    ck_assert_uint_eq(channel.last_seq, 0);
    ck_assert_uint_eq(channel.created_ms, 0);

    /* The channel still counts as empty. */
    ck_assert_int_eq(rig_append_expecting(&rig, "room", message_of("a", NULL), /* last seq */ 0).err, OK);
    check_and_close(&rig);
}
END_TEST

START_TEST(expected_last_seq_holds_or_nothing_is_stored)
{
    enum { EMPTY = 0 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    ck_assert_int_eq(rig_append_expecting(&rig, "room", message_of("a", "n"), EMPTY).err, OK);

    struct msg_append_result rival = rig_append_expecting(&rig, "room", message_of("b", NULL), EMPTY);
    ck_assert_int_eq(rival.err, ERR_SEQ_MISMATCH);
    ck_assert_uint_eq(rival.last_seq, 1);

    /* A retry is known by its number, so its condition does not matter. */
    struct msg_append_result retry = rig_append_expecting(&rig, "room", message_of("a", "n"), EMPTY);
    ck_assert_int_eq(retry.err, OK);
    ck_assert(retry.duplicate);
    ck_assert_uint_eq(retry.seq, 1);
    check_and_close(&rig);
}
END_TEST

static struct msg_append_result send_after_deletes(struct rig *rig, struct message_body message, uint64_t deletes)
{
    const struct command_part part = {.channel = channel_of("room"),
                                      .has_expected_delete_version = true,
                                      .expected_delete_version = deletes,
                                      .messages = &message,
                                      .messages_count = 1};
    return rig_append_part(rig, &part);
}

START_TEST(expected_delete_version_holds_or_nothing_is_stored)
{
    enum { NO_DELETE = 0, ONE_DELETE = 1 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    ck_assert_int_eq(send_after_deletes(&rig, message_of("a", "n"), NO_DELETE).err, OK);
    rig_delete(&rig, "room", 1, 1);

    /* A retry is known by its number, so its condition does not matter. */
    struct msg_append_result retry = send_after_deletes(&rig, message_of("a", "n"), NO_DELETE);
    ck_assert_int_eq(retry.err, OK);
    ck_assert(retry.duplicate);
    ck_assert(retry.deleted);

    /* A new message must know of the delete. */
    ck_assert_int_eq(send_after_deletes(&rig, message_of("b", "m"), NO_DELETE).err, ERR_SEQ_MISMATCH);
    ck_assert_int_eq(send_after_deletes(&rig, message_of("b", "m"), ONE_DELETE).err, OK);
    rig_close(&rig);
}
END_TEST

START_TEST(atomic_batch_is_all_or_nothing)
{
    enum { NEW, RETRY, REUSED_NUMBER, NEW_WITH_NUMBER, MESSAGES };
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_append(&rig, "room", message_of("one", "n1"));
    const struct message_body batch[] = {[NEW] = message_of("x", NULL),
                                         [RETRY] = message_of("one", "n1"),
                                         [REUSED_NUMBER] = message_of("other", "n1"),
                                         [NEW_WITH_NUMBER] = message_of("y", "n2")};

    struct msg_result *result = rig_append_batch(&rig, "room", batch, MESSAGES, COMMAND_ATOMIC);

    ck_assert_uint_eq(result->appends_count, MESSAGES);
    ck_assert_int_eq(result->appends[REUSED_NUMBER].err, ERR_CLIENT_MSG_NO_REUSED);
    ck_assert_int_eq(result->appends[NEW].err, ERR_BATCH_FAILED);
    ck_assert_int_eq(result->appends[NEW_WITH_NUMBER].err, ERR_BATCH_FAILED);
    ck_assert_uint_eq(result->appends[NEW_WITH_NUMBER].last_seq, 1);
    ck_assert_uint_eq(read_room(&rig).last_seq, 1);

    /* The retry still gets its first result. */
    ck_assert_int_eq(result->appends[RETRY].err, OK);
    ck_assert(result->appends[RETRY].duplicate);
    ck_assert_uint_eq(result->appends[RETRY].seq, 1);
    msg_result_free(result);

    /* Without the reused number, the new messages get consecutive seqs. A retry is not an error. */
    const struct message_body mended[] = {batch[NEW], batch[RETRY], batch[NEW_WITH_NUMBER]};
    result = rig_append_batch(&rig, "room", mended, ARRAY_LEN(mended), COMMAND_ATOMIC);
    ck_assert_uint_eq(result->appends[0].seq, 2);
    ck_assert(result->appends[1].duplicate);
    ck_assert_uint_eq(result->appends[2].seq, 3);
    msg_result_free(result);
    check_and_close(&rig);
}
END_TEST

START_TEST(a_number_that_is_reused_within_an_atomic_batch_stops_it)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    const struct message_body twins[] = {message_of("a", "same"), message_of("b", "same")};

    struct msg_result *result = rig_append_batch(&rig, "room", twins, ARRAY_LEN(twins), COMMAND_ATOMIC);

    ck_assert_int_eq(result->appends[0].err, ERR_BATCH_FAILED);
    ck_assert_int_eq(result->appends[1].err, ERR_CLIENT_MSG_NO_REUSED);
    ck_assert_uint_eq(rig_append(&rig, "room", message_of("c", NULL)).seq, 1);
    msg_result_free(result);
    check_and_close(&rig);
}
END_TEST

START_TEST(parts_of_one_command_stand_alone)
{
    enum { LOG_INDEX = 1, WRONG_SEQ = 9 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    const struct channel room = channel_of("room");
    const struct channel hall = channel_of(rig_next_channel(&rig, room_slot(), "hall", &(uint32_t){0}));

    /* The condition of the second part is wrong. That of the third counts on the first. */
    const struct message_body messages[] = {message_of("1", NULL), message_of("2", NULL), message_of("3", NULL),
                                            message_of("4", NULL)};
    const struct command_part parts[] = {
        {room, .messages = &messages[0], .messages_count = 2},
        {hall, .has_expected_last_seq = true, .expected_last_seq = WRONG_SEQ, .messages = &messages[2],
         .messages_count = 1},
        {room, .has_expected_last_seq = true, .expected_last_seq = 2, .messages = &messages[3], .messages_count = 1},
    };
    const struct command command = {.kind = COMMAND_APPEND, .append = {parts, ARRAY_LEN(parts)}};
    struct msg_result *result = rig_apply(&rig, room_slot(), &command);

    ck_assert_uint_eq(result->appends_count, ARRAY_LEN(messages));
    ck_assert_uint_eq(result->appends[0].seq, 1);
    ck_assert_uint_eq(result->appends[1].seq, 2);
    ck_assert_int_eq(result->appends[2].err, ERR_SEQ_MISMATCH);
    ck_assert_uint_eq(result->appends[3].seq, 3);

    /* An id has the position in the whole command, where the refused message counts too. */
    ck_assert_uint_eq(result->appends[1].message_id, message_id_of(room_slot(), LOG_INDEX, /* position */ 1));
    ck_assert_uint_eq(result->appends[3].message_id, message_id_of(room_slot(), LOG_INDEX, /* position */ 3));
    msg_result_free(result);
    check_and_close(&rig);
}
END_TEST

/* Applies a command at log index 1, and frees it. Unlike rig_apply, it returns an error. */
static enum err apply_as_first_entry(struct rig *rig, struct blob *encoded)
{
    enum err err = msg_apply(rig->msg, room_slot(), /* index */ 1, /* term */ 1, blob_bytes(encoded), NULL, NULL);
    blob_unref(encoded);
    return err;
}

static struct blob *encode_check(void)
{
    return command_encode(&(struct command){.kind = COMMAND_CHECK, .time_ms = 1, .check.id = 1});
}

static struct blob *encode_send(void)
{
    const struct message_body message = message_of("new", NULL);
    const struct command_part part = {.channel = channel_of("room"), .messages = &message, .messages_count = 1};
    return command_encode(&(struct command){.kind = COMMAND_APPEND, .append = {&part, 1}});
}

/* Fails with LETHE_MUTANT=skip_unknown. */
START_TEST(unknown_command_stops)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    struct blob *newer = encode_check();
    newer->data[0] = COMMAND_VERSION + 1;

    ck_assert_int_eq(apply_as_first_entry(&rig, newer), ERR_WRONG_FORMAT);

    ck_assert_uint_eq(room_slot_state(&rig).applied_index, 0);
    rig_close(&rig);
}
END_TEST

START_TEST(damaged_command_stops)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    struct blob *damaged = encode_check();
    damaged->data[damaged->len - 1] ^= 1;

    ck_assert_int_eq(apply_as_first_entry(&rig, damaged), ERR_BAD_FORMAT);

    ck_assert_uint_eq(room_slot_state(&rig).applied_index, 0);
    rig_close(&rig);
}
END_TEST

START_TEST(nothing_moves_the_applied_index_alone)
{
    enum { RIG_TERM = 1, OTHER_TERM = 3, ENTRIES = 3 };
    struct rig rig = {0};
    uint32_t slot = room_slot();
    rig_open_memory(&rig);
    rig_append(&rig, "room", message_of("a", NULL));
    struct hash128 digest = rig_check(&rig, slot);

    /* Neither an entry without a command nor a CHECK changes a row. */
    ck_assert_ok(msg_apply_nothing(rig.msg, slot, ++rig.index[slot], OTHER_TERM, why));
    struct msg_result *result = rig_apply(&rig, slot, &(struct command){.kind = COMMAND_CHECK, .check.id = 1});
    ck_assert_uint_eq(result->kind, COMMAND_CHECK);
    msg_result_free(result);

    ck_assert(hash128_is_equal(digest, rig_check(&rig, slot)));
    struct msg_slot_state state = room_slot_state(&rig);
    ck_assert_uint_eq(state.applied_index, ENTRIES);
    ck_assert_uint_eq(state.applied_term, RIG_TERM);
    ck_assert_uint_eq(state.channels_count, 1);
    rig_close(&rig);
}
END_TEST

/* Writes a batch behind the back of the state machine, frees it, and restarts. */
static void write_and_reopen(struct rig *rig, struct store_batch *batch)
{
    ck_assert_ok(store_write(rig->store, batch, /* sync */ true, why));
    store_batch_free(batch);
    rig_reopen(rig);
}

START_TEST(a_torn_batch_shows_at_first_use)
{
    /* The store has the message of entry 1, but says that no entry is applied, as after half a batch. */
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_append(&rig, "room", message_of("a", NULL));
    rig_flush(&rig);
    struct store_batch *batch = store_batch_new(rig.store);
    store_put_applied(batch, room_slot(), &(struct row_applied){.index = 0});
    write_and_reopen(&rig, batch);

    ck_assert_int_eq(apply_as_first_entry(&rig, encode_send()), ERR_CORRUPT);

    struct msg_check check;
    ck_assert_ok(msg_recompute(rig.msg, room_slot(), &check, why));
    ck_assert(!check.is_consistent);
    rig_close(&rig);
}
END_TEST

START_TEST(a_channel_row_with_oversized_settings_is_damage)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    const struct row_channel row = {.retention =
                                        bytes_of_string("more bytes than any retention limits and their index have"),
                                    .skipped = bytes_of_string("\1\1")};
    struct store_batch *batch = store_batch_new(rig.store);
    store_put_channel(batch, room_slot(), channel_of("room"), &row);
    write_and_reopen(&rig, batch);

    ck_assert_int_eq(apply_as_first_entry(&rig, encode_send()), ERR_CORRUPT);

    rig_close(&rig);
}
END_TEST

Suite *suite_append(void)
{
    return UNIT_SUITE("append", 20, seqs_and_ids_rise, all_fields_come_back, timestamp_is_the_commands_and_never_falls,
                      a_refused_send_creates_no_channel, expected_last_seq_holds_or_nothing_is_stored,
                      expected_delete_version_holds_or_nothing_is_stored, atomic_batch_is_all_or_nothing,
                      a_number_that_is_reused_within_an_atomic_batch_stops_it, parts_of_one_command_stand_alone,
                      unknown_command_stops, damaged_command_stops, nothing_moves_the_applied_index_alone,
                      a_torn_batch_shows_at_first_use, a_channel_row_with_oversized_settings_is_damage);
}
