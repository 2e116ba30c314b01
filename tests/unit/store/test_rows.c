/* SPDX-License-Identifier: Apache-2.0 */
/* Every kind of row can be written and read, with both engines. */
#include "fixture.h"
#include "store/jobs.h"
#include "store/layout.h"

static const struct bytes every_byte = {(const uint8_t *)"\0\1\377\n\0x", 6};

START_TEST(a_message_is_read_as_it_was_written)
{
    struct fixture f;
    fixture_open(&f, _i);
    struct channel channel = channel_of(2, "room-1");
    struct row_message row = {
        .message_id = message_id_of(5, ((uint64_t)1 << 40) - 1, 2047),
        .timestamp_ms = 1760000000123,
        .body.from_uid = TEXT("alice"),
        .body.client_msg_no = TEXT("c-1"),
        .body.payload = every_byte,
        .body.payload_encoding = PAYLOAD_JSON,
        .body.header = {1, 0, 255},
        .body.setting = 9,
        .body.expire_s = UINT32_MAX,
        .body.topic = TEXT("t"),
        .body.salt = {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16},
        .totals = {UINT64_MAX, {UINT64_MAX, 42}},
    };
    store_put_message(f.batch, 5, channel, 41, &row);
    ck_assert_uint_eq(store_batch_count(f.batch), 1);
    ck_assert_uint_gt(store_batch_bytes(f.batch), 60);
    fixture_write(&f, true);
    ck_assert_uint_eq(store_batch_count(f.batch), 0);

    struct store_value value;
    struct row_message got;
    store_value_init(&value);
    assert_ok(store_get_message(f.store, NULL, 5, channel, 41, &value, &got));
    ck_assert_uint_eq(got.message_id, row.message_id);
    ck_assert_uint_eq(got.timestamp_ms, row.timestamp_ms);
    assert_bytes(got.body.from_uid, row.body.from_uid);
    assert_bytes(got.body.client_msg_no, row.body.client_msg_no);
    assert_bytes(got.body.payload, row.body.payload);
    assert_bytes(got.body.topic, row.body.topic);
    ck_assert_uint_eq(got.body.payload_encoding, PAYLOAD_JSON);
    ck_assert_mem_eq(got.body.header, row.body.header, 3);
    ck_assert_mem_eq(got.body.salt, row.body.salt, sizeof(row.body.salt));
    ck_assert_uint_eq(got.body.setting, 9);
    ck_assert_uint_eq(got.body.expire_s, UINT32_MAX);
    ck_assert_uint_eq(got.totals.bytes, UINT64_MAX);
    ck_assert(hash128_is_equal(got.totals.digest, row.totals.digest));
    assert_err(store_get_message(f.store, NULL, 5, channel, 42, &value, &got), ERR_NOT_FOUND);
    assert_err(store_get_message(f.store, NULL, 4, channel, 41, &value, &got), ERR_NOT_FOUND);
    assert_err(store_get_message(f.store, NULL, 5, channel_of(2, "room-"), 41, &value, &got), ERR_NOT_FOUND);

    /* The smallest row: all optional fields are missing. */
    struct row_message bare = {.message_id = message_id_of(5, 9, 0), .body.payload = BYTES_NONE};
    store_put_message(f.batch, 5, channel, 43, &bare);
    ck_assert_uint_lt(store_batch_bytes(f.batch), 80);
    fixture_write(&f, false);
    assert_ok(store_get_message(f.store, NULL, 5, channel, 43, &value, &got));
    ck_assert_uint_eq(got.message_id, bare.message_id);
    ck_assert_uint_eq(got.body.payload.len + got.body.from_uid.len + got.body.topic.len, 0);
    store_value_done(&value);
    fixture_done(&f);
}
END_TEST

START_TEST(a_channel_is_read_as_it_was_written)
{
    struct fixture f;
    fixture_open(&f, _i);
    struct row_channel row = {
        11, 12,       13, 14,       {15, {16, 17}},     18,           19, 22,          20, TEXT("ret"), TEXT("skip"),
        21, {23, 24}, 25, {26, 27}, {28, 29, {30, 31}}, TEXT("open"), 35, {32, 33, 34}};
    struct row_channel got;
    struct store_value value;
    store_value_init(&value);
    store_put_channel(f.batch, 63, channel_of(255, "c"), &row);
    fixture_write(&f, false);
    assert_ok(store_get_channel(f.store, NULL, 63, channel_of(255, "c"), &value, &got));
    ck_assert_uint_eq(got.log_index, 11);
    ck_assert_uint_eq(got.created_ms, 12);
    ck_assert_uint_eq(got.last_seq, 13);
    ck_assert_uint_eq(got.last_timestamp_ms, 14);
    ck_assert_uint_eq(got.totals_at_last.bytes, 15);
    ck_assert(hash128_is_equal(got.totals_at_last.digest, row.totals_at_last.digest));
    ck_assert_uint_eq(got.deleted_count, 18);
    ck_assert_uint_eq(got.deleted_bytes, 19);
    ck_assert_uint_eq(got.delete_version, 20);
    ck_assert_uint_eq(got.edited_count, 22);
    ck_assert(got.import_position.time_ms == 23 && got.import_position.count == 24);
    ck_assert(got.gap.last_seq == 32 && got.gap.since_ms == 33 && got.gap.until_ms == 34);
    assert_bytes(got.retention, row.retention);
    assert_bytes(got.skipped, row.skipped);
    assert_bytes(got.open, row.open);
    ck_assert_uint_eq(got.closed_index, 35);
    assert_err(store_get_channel(f.store, NULL, 63, channel_of(254, "c"), &value, &got), ERR_NOT_FOUND);
    store_value_done(&value);
    fixture_done(&f);
}
END_TEST

START_TEST(deleted_ranges_are_written_found_and_removed)
{
    struct fixture f;
    fixture_open(&f, _i);
    struct channel channel = channel_of(1, "a");
    struct row_deleted row = deleted_of(100, 200), got;
    store_put_deleted(f.batch, 1, channel, &row);
    row = deleted_of(300, UINT64_MAX);
    store_put_deleted(f.batch, 1, channel, &row);
    fixture_write(&f, false);
    assert_err(store_find_deleted_at_or_before(f.store, NULL, 1, channel, 99, &got), ERR_NOT_FOUND);
    assert_ok(store_find_deleted_at_or_before(f.store, NULL, 1, channel, 100, &got));
    ck_assert_uint_eq(got.end, 200);
    assert_ok(store_find_deleted_at_or_before(f.store, NULL, 1, channel, 299, &got));
    ck_assert_uint_eq(got.start, 100);
    ck_assert_uint_eq(got.before_start.bytes, 100);
    ck_assert_uint_eq(got.at_end.digest.low, 200);
    assert_ok(store_find_deleted_at_or_before(f.store, NULL, 1, channel, UINT64_MAX, &got));
    ck_assert_uint_eq(got.start, 300);
    ck_assert_uint_eq(got.end, UINT64_MAX);
    assert_err(store_find_deleted_at_or_before(f.store, NULL, 1, channel_of(1, "b"), 500, &got), ERR_NOT_FOUND);
    store_remove_deleted(f.batch, 1, channel, 300);
    fixture_write(&f, false);
    assert_ok(store_find_deleted_at_or_before(f.store, NULL, 1, channel, UINT64_MAX, &got));
    ck_assert_uint_eq(got.start, 100);
    fixture_done(&f);
}
END_TEST

enum { RECORDS_SLOT = 9 };

static struct row_delete_record record_of(uint64_t log_index, struct channel channel, const struct range *ranges,
                                          uint32_t count)
{
    return (struct row_delete_record){.log_index = log_index,
                                      .deleted_at_ms = 1760000000000,
                                      .channel = channel,
                                      .ranges = ranges,
                                      .ranges_count = count,
                                      .deleted_count = 101,
                                      .already_deleted = 2,
                                      .origin.operator_name = TEXT("op"),
                                      .origin.reason = TEXT("why"),
                                      .origin.request_id = TEXT("r-1")};
}

/* The log indexes of the records of a channel, or with NULL of all channels. */
static const char *records_between(struct fixture *f, const struct channel *channel, uint64_t first, uint64_t last)
{
    return seqs_of(store_iter_delete_log(f->store, NULL, RECORDS_SLOT, channel, first, last));
}

START_TEST(a_delete_record_is_read_as_it_was_written)
{
    const struct range ranges[] = {{1, 1}, {2, 9}, {100, UINT64_MAX}};
    struct row_delete_record row = record_of(/* log_index */ 77, channel_of(2, "x"), ranges, ARRAY_LEN(ranges)), got;
    struct fixture f;
    struct store_value value;
    fixture_open(&f, _i);
    store_value_init(&value);

    store_put_delete_record(f.batch, RECORDS_SLOT, &row);
    fixture_write(&f, /* sync */ false);

    assert_ok(store_get_delete_record(f.store, NULL, RECORDS_SLOT, row.log_index, &value, &got));
    ck_assert_uint_eq(got.log_index, row.log_index);
    ck_assert_uint_eq(got.deleted_at_ms, row.deleted_at_ms);
    ck_assert(channel_is_equal(got.channel, row.channel));
    ck_assert_uint_eq(got.ranges_count, ARRAY_LEN(ranges));
    ck_assert_mem_eq(got.ranges, ranges, sizeof(ranges));
    ck_assert_uint_eq(got.deleted_count, row.deleted_count);
    ck_assert_uint_eq(got.already_deleted, row.already_deleted);
    assert_bytes(got.origin.operator_name, row.origin.operator_name);
    assert_bytes(got.origin.reason, row.origin.reason);
    assert_bytes(got.origin.request_id, row.origin.request_id);

    /* Its removal also takes it out of the channel's index. */
    store_remove_delete_record(f.batch, RECORDS_SLOT, &row);
    fixture_write(&f, /* sync */ false);
    assert_err(store_get_delete_record(f.store, NULL, RECORDS_SLOT, row.log_index, &value, &got), ERR_NOT_FOUND);
    ck_assert_str_eq(records_between(&f, &row.channel, 0, UINT64_MAX), "");
    store_value_done(&value);
    fixture_done(&f);
}
END_TEST

START_TEST(delete_log_is_read_by_index_and_by_channel)
{
    enum { RECORDS = 6, INDEX_STEP = 10 };
    const struct channel x = channel_of(2, "x"), xy = channel_of(2, "xy");
    const struct range range = {5, 6};
    struct fixture f;
    fixture_open(&f, _i);

    /* Two channels take turns, and one name begins with the other. A neighbouring slot has a record too. */
    for (uint64_t i = 1; i <= RECORDS; i++) {
        struct row_delete_record row = record_of(i * INDEX_STEP, i % 2 ? x : xy, &range, 1);
        store_put_delete_record(f.batch, RECORDS_SLOT, &row);
    }
    struct row_delete_record other = record_of(INDEX_STEP + INDEX_STEP / 2, x, &range, 1);
    store_put_delete_record(f.batch, RECORDS_SLOT - 1, &other);
    fixture_write(&f, /* sync */ false);

    ck_assert_str_eq(records_between(&f, NULL, 0, UINT64_MAX), "10,20,30,40,50,60");
    ck_assert_str_eq(records_between(&f, NULL, 20, 50), "20,30,40,50");
    ck_assert_str_eq(records_between(&f, &x, 0, UINT64_MAX), "10,30,50");
    ck_assert_str_eq(records_between(&f, &xy, 21, 40), "40");

    /* The channel's index leads to the whole record. */
    struct store_iter *iter = store_iter_delete_log(f.store, NULL, RECORDS_SLOT, &xy, 0, UINT64_MAX);
    ck_assert(store_iter_next(iter));
    ck_assert(channel_is_equal(store_iter_channel(iter), xy));
    ck_assert_uint_eq(store_iter_delete_record(iter)->ranges[0].end, range.end);
    assert_ok(store_iter_done(iter));
    fixture_done(&f);
}
END_TEST

START_TEST(retry_rows_are_removed_with_their_generation)
{
    struct fixture f;
    fixture_open(&f, _i);
    struct channel channel = channel_of(2, "room");
    struct row_dedup row = {1, 2, 3, 4}, got;
    /* The two names are separate, and both may contain any byte. */
    store_put_dedup(f.batch, 4, 1, channel, row_dedup_id(channel, TEXT("ab"), TEXT("c")), &row);
    row.seq = 10;
    store_put_dedup(f.batch, 4, 1, channel, row_dedup_id(channel, TEXT("a"), TEXT("bc")), &row);
    row.seq = 20;
    store_put_dedup(f.batch, 4, 2, channel, row_dedup_id(channel, every_byte, every_byte), &row);
    row.seq = 30;
    store_put_dedup(f.batch, 4, 2, channel, row_dedup_id(channel, BYTES_NONE, TEXT("z")), &row);
    row.seq = 40;
    store_put_dedup(f.batch, 5, 1, channel, row_dedup_id(channel, TEXT("ab"), TEXT("c")), &row);
    fixture_write(&f, false);
    assert_ok(store_get_dedup(f.store, NULL, 4, 1, channel, row_dedup_id(channel, TEXT("ab"), TEXT("c")), &got));
    ck_assert_uint_eq(got.seq, 1);
    ck_assert_uint_eq(got.log_index, 2);
    ck_assert_uint_eq(got.timestamp_ms, 3);
    ck_assert_uint_eq(got.position, 4);
    assert_ok(store_get_dedup(f.store, NULL, 4, 1, channel, row_dedup_id(channel, TEXT("a"), TEXT("bc")), &got));
    ck_assert_uint_eq(got.seq, 10);
    assert_err(store_get_dedup(f.store, NULL, 4, 3, channel, row_dedup_id(channel, TEXT("ab"), TEXT("c")), &got),
               ERR_NOT_FOUND);
    ck_assert_str_eq(seqs_of(store_iter_dedup(f.store, NULL, 4)), "10,1,20,30");

    store_remove_dedup_generation(f.batch, 4, 1);
    fixture_write(&f, false);
    assert_err(store_get_dedup(f.store, NULL, 4, 1, channel, row_dedup_id(channel, TEXT("ab"), TEXT("c")), &got),
               ERR_NOT_FOUND);
    assert_ok(store_get_dedup(f.store, NULL, 5, 1, channel, row_dedup_id(channel, TEXT("ab"), TEXT("c")), &got));
    struct store_iter *iter = store_iter_dedup(f.store, NULL, 4);
    uint64_t generation;
    struct hash128 id;
    ck_assert(store_iter_next(iter));
    const struct row_dedup *seen = store_iter_dedup_row(iter, &generation, &id);
    ck_assert_uint_eq(seen->seq, 20);
    ck_assert_uint_eq(generation, 2);
    ck_assert(hash128_is_equal(id, row_dedup_id(channel, every_byte, every_byte)));
    ck_assert(channel_is_equal(store_iter_channel(iter), channel));
    ck_assert(store_iter_next(iter));
    ck_assert(!store_iter_next(iter));
    assert_ok(store_iter_done(iter));
    fixture_done(&f);
}
END_TEST

START_TEST(each_slot_has_an_applied_position)
{
    struct fixture f;
    fixture_open(&f, _i);
    struct row_applied got;
    assert_ok(store_get_applied(f.store, NULL, 17, &got));
    ck_assert_uint_eq(got.index + got.term + got.digest.low, 0);
    for (uint64_t step = 1; step <= 3; step++) {
        for (uint32_t slot = 0; slot < 64; slot += (uint32_t)step) {
            struct row_applied row = {slot + step * 100, step, {slot, step}};
            store_put_applied(f.batch, slot, &(struct row_applied){1, 1, {1, 1}});
            store_put_applied(f.batch, slot, &row); /* the last value is used */
        }
        fixture_write(&f, false);
    }
    for (int round = 0; round < 2; round++) {
        for (uint32_t slot = 0; slot < 64; slot++) {
            uint64_t step = slot % 3 == 0 ? 3 : slot % 2 == 0 ? 2 : 1;
            assert_ok(store_get_applied(f.store, NULL, slot, &got));
            ck_assert_uint_eq(got.index, slot + step * 100);
            ck_assert_uint_eq(got.term, step);
            ck_assert_uint_eq(got.digest.high, step);
        }
        fixture_reopen(&f);
    }
    /* Writing after a restart does not change neighbouring values. */
    store_put_applied(f.batch, 33, &(struct row_applied){9, 9, {9, 9}});
    ck_assert_uint_eq(store_batch_count(f.batch), 1);
    fixture_write(&f, true);
    assert_ok(store_get_applied(f.store, NULL, 34, &got));
    ck_assert_uint_eq(got.index, 234);
    /* A discarded batch has no effect. */
    store_put_applied(f.batch, 34, &(struct row_applied){1, 1, {1, 1}});
    store_batch_clear(f.batch);
    store_put_applied(f.batch, 35, &(struct row_applied){2, 2, {2, 2}});
    fixture_write(&f, true);
    assert_ok(store_get_applied(f.store, NULL, 34, &got));
    ck_assert_uint_eq(got.index, 234);
    fixture_done(&f);
}
END_TEST

START_TEST(slot_values_and_configs)
{
    struct fixture f;
    fixture_open(&f, _i);
    struct store_value value;
    struct bytes got;
    uint64_t term;
    store_value_init(&value);
    assert_err(store_get_slot_value(f.store, NULL, 3, STORE_SLOT_FLOOR, &value, &got), ERR_NOT_FOUND);
    store_put_slot_value(f.batch, 3, STORE_SLOT_FLOOR, TEXT("floor"));
    store_put_slot_value(f.batch, 3, STORE_SLOT_INSTALLING, every_byte);
    store_put_config(f.batch, 3, 300, 4, TEXT("second"));
    store_put_config(f.batch, 3, 0, 0, TEXT("first"));
    store_put_config(f.batch, 4, 1, 1, TEXT("other"));
    fixture_write(&f, true);
    assert_ok(store_get_slot_value(f.store, NULL, 3, STORE_SLOT_INSTALLING, &value, &got));
    assert_bytes(got, every_byte);
    store_put_slot_value(f.batch, 3, STORE_SLOT_INSTALLING, BYTES_NONE);
    fixture_write(&f, true);
    assert_err(store_get_slot_value(f.store, NULL, 3, STORE_SLOT_INSTALLING, &value, &got), ERR_NOT_FOUND);
    struct store_iter *iter = store_iter_configs(f.store, 3);
    ck_assert(store_iter_next(iter));
    ck_assert_uint_eq(store_iter_number(iter), 0);
    assert_bytes(store_iter_config(iter, &term), TEXT("first"));
    ck_assert(store_iter_next(iter));
    assert_bytes(store_iter_config(iter, &term), TEXT("second"));
    ck_assert_uint_eq(term, 4);
    ck_assert(!store_iter_next(iter));
    assert_ok(store_iter_done(iter));
    store_remove_config(f.batch, 3, 300);
    fixture_write(&f, true);
    ck_assert_str_eq(seqs_of(store_iter_configs(f.store, 3)), "0");
    store_value_done(&value);
    fixture_done(&f);
}
END_TEST

START_TEST(removing_a_slots_state_keeps_its_log)
{
    struct fixture f;
    fixture_open(&f, _i);
    struct channel channel = channel_of(2, "room");
    const struct range range = {1, 2};
    for (uint32_t slot = 4; slot <= 6; slot++) {
        struct row_channel row = {.log_index = 1};
        struct row_deleted deleted = deleted_of(1, 2);
        struct row_delete_record record = record_of(5, channel, &range, 1);
        struct row_dedup dedup = {.seq = 3};
        struct raftlog_entry entry = entry_of(1, 1, "e");
        put_messages(&f, slot, channel, 1, 3);
        store_put_channel(f.batch, slot, channel, &row);
        store_put_deleted(f.batch, slot, channel, &deleted);
        store_put_delete_record(f.batch, slot, &record);
        store_put_dedup(f.batch, slot, 1, channel, row_dedup_id(channel, TEXT("u"), TEXT("n")), &dedup);
        store_put_delete_job(f.batch, slot, NULL, &(struct row_delete_job){.log_index = 8});
        store_put_entry(f.batch, slot, &entry);
        store_put_slot_value(f.batch, slot, STORE_SLOT_FLOOR, TEXT("f"));
        store_put_slot_value(f.batch, slot, STORE_SLOT_INSTALLING, TEXT("i"));
        fixture_write(&f, false);
    }
    store_remove_slot_state(f.batch, 5);
    put_messages(&f, 5, channel, 9, 9); /* in the same batch, after it */
    for (uint32_t slot = 4; slot <= 6; slot++) {
        bool kept = slot != 5;
        struct store_value value;
        struct bytes got;
        struct channel nothing = {0, BYTES_NONE};
        store_value_init(&value);
        ck_assert_str_eq(seqs_of(store_iter_slot_messages(f.store, NULL, slot)), kept ? "1,2,3" : "9");
        ck_assert_str_eq(seqs_of(store_iter_slot_deleted(f.store, NULL, slot)), kept ? "1" : "");
        ck_assert_str_eq(seqs_of(store_iter_dedup(f.store, NULL, slot)), kept ? "3" : "");
        ck_assert_str_eq(seqs_of(store_iter_delete_jobs(f.store, NULL, slot)), kept ? "8" : "");
        ck_assert_str_eq(seqs_of(store_iter_delete_log(f.store, NULL, slot, NULL, 0, 99)), kept ? "5" : "");
        ck_assert_str_eq(seqs_of(store_iter_delete_log(f.store, NULL, slot, &channel, 0, 99)), kept ? "5" : "");
        struct store_iter *iter = store_iter_channels(f.store, NULL, slot, -1, BYTES_NONE, nothing);
        ck_assert(store_iter_next(iter) == kept);
        assert_ok(store_iter_done(iter));
        ck_assert_str_eq(seqs_of(store_iter_entries(f.store, slot, 0, 9)), "1");
        ck_assert((store_get_slot_value(f.store, NULL, slot, STORE_SLOT_FLOOR, &value, &got) == OK) == kept);
        assert_ok(store_get_slot_value(f.store, NULL, slot, STORE_SLOT_INSTALLING, &value, &got));
        store_value_done(&value);
    }
    ck_assert_str_eq(seqs_of(store_iter_slot_messages(f.store, NULL, STORE_ALL_SLOTS)), "1,2,3,9,1,2,3");
    fixture_done(&f);
}
END_TEST

START_TEST(messages_are_removed_one_by_one_or_by_range)
{
    struct fixture f;
    struct store_stats stats;
    fixture_open(&f, _i);
    struct channel a = channel_of(2, "a"), b = channel_of(2, "b");
    put_messages(&f, 1, a, 1, 300);
    put_messages(&f, 1, b, 1, 3);
    store_remove_messages(f.batch, 1, a, 2, 100);
    ck_assert_uint_eq(store_batch_count(f.batch), 99);
    fixture_write(&f, false);
    store_stats(f.store, &stats);
    ck_assert_uint_eq(stats.range_tombstones_in_memtables, 0);
    store_remove_messages(f.batch, 1, a, 101, 200);
    ck_assert_uint_eq(store_batch_count(f.batch), 1);
    fixture_write(&f, false);
    store_stats(f.store, &stats);
    ck_assert_uint_eq(stats.range_tombstones_in_memtables, 1);
    ck_assert_str_eq(seqs_of(store_iter_messages(f.store, NULL, 1, a, 0, 203, false)), "1,201,202,203");
    store_remove_messages(f.batch, 1, a, 0, UINT64_MAX);
    fixture_write(&f, false);
    ck_assert_str_eq(seqs_of(store_iter_messages(f.store, NULL, 1, a, 0, UINT64_MAX, false)), "");
    ck_assert_str_eq(seqs_of(store_iter_messages(f.store, NULL, 1, b, 0, UINT64_MAX, false)), "1,2,3");
    put_messages(&f, 1, a, UINT64_MAX - 1, UINT64_MAX - 1);
    store_remove_messages(f.batch, 1, a, UINT64_MAX - 1, UINT64_MAX);
    fixture_write(&f, false);
    ck_assert_str_eq(seqs_of(store_iter_messages(f.store, NULL, 1, a, 0, UINT64_MAX, false)), "");
    fixture_done(&f);
}
END_TEST

Suite *suite_rows(void)
{
    return BOTH_SUITE("rows", a_message_is_read_as_it_was_written, a_channel_is_read_as_it_was_written,
                      deleted_ranges_are_written_found_and_removed, a_delete_record_is_read_as_it_was_written,
                      delete_log_is_read_by_index_and_by_channel, retry_rows_are_removed_with_their_generation,
                      each_slot_has_an_applied_position, slot_values_and_configs, removing_a_slots_state_keeps_its_log,
                      messages_are_removed_one_by_one_or_by_range);
}
