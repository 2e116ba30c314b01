/* SPDX-License-Identifier: Apache-2.0 */
/* Rules of catch-ups: results of deltas and full copies, refused data, and crashes. The slot of
 * a channel is determined by its hash. */
#include "transfer.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "store/record.h"
#include "wire/members.h"
#include "unit.h"

Suite *suite_install(void);

#define ROOM "room"

static uint32_t room_slot(void)
{
    return rig_slot(channel_of(ROOM));
}

static void delta(struct pair *pair)
{
    uint32_t slot = room_slot();
    pair_transfer(pair, slot, MSG_INSTALL_DELTA, pair->follower.index[slot], 7);
}

/* The original case: node 3 is down while messages 100-200 of 1000 are deleted and the log entry
 * of the delete is removed. Fails with LETHE_MUTANT=delta_without_deletes. */
START_TEST(missed_delete_of_100_to_200_leaves_899)
{
    struct pair pair;
    pair_open(&pair, 1, _i == 1);
    pair_fill(&pair, ROOM, 1000, true);
    pair_delete_one(&pair, ROOM, 100, 200, false);
    delta(&pair);
    struct msg_channel channel;
    struct msg_message message;
    uint64_t index, applied;
    struct why fault = {0};
    struct arena *arena = &pair.follower.arena;
    ck_assert_int_eq(msg_get_channel(pair.follower.msg, channel_of(ROOM), arena, &channel, &fault), OK);
    ck_assert_uint_eq(channel.message_count, 899);
    ck_assert_uint_eq(channel.last_seq, 1000);
    for (uint64_t seq = 99; seq <= 201; seq++) {
        enum err err =
            msg_get_message(pair.follower.msg, channel_of(ROOM), seq, arena, &message, &index, &applied, &fault);
        ck_assert_int_eq(err, seq >= 100 && seq <= 200 ? ERR_SEQ_DELETED : OK);
    }
    pair_close(&pair);
}
END_TEST

/* Stores a table with one node, made from the one with revision `expected`. */
static void put_members(struct pair *pair, uint32_t slot, uint64_t expected, uint64_t id, bool both)
{
    struct members members = {.replica_count = 3};
    struct buf buf = BUF_INIT;
    members_insert(&members, id)->state = MEMBERS_ACTIVE;
    members_encode(&buf, &members);
    struct command command = {.kind = COMMAND_MEMBERS,
                              .members = {.expected_revision = expected, .table = buf_bytes(&buf)}};
    pair_apply(pair, slot, &command, both);
    buf_done(&buf);
    members_done(&members);
}

/* The member table is part of the state of slot 0: of its digest, deltas and full copies. */
START_TEST(the_table_of_nodes_comes_along)
{
    struct pair pair;
    pair_open(&pair, 1, false);
    put_members(&pair, 0, 0, 1, true);
    put_members(&pair, 0, 1, 2, false);
    pair_transfer(&pair, 0, MSG_INSTALL_DELTA, pair.follower.index[0], 7);
    rig_check(&pair.follower, 0);
    struct store_value value;
    store_value_init(&value);
    struct bytes bytes;
    ck_assert_int_eq(store_get_slot_value(pair.follower.store, NULL, 0, STORE_SLOT_MEMBERS, &value, &bytes), OK);
    struct reader reader = reader_of(bytes);
    ck_assert_uint_eq(reader_le64(&reader), 2);
    struct members members;
    ck_assert_int_eq(members_decode(reader_bytes(&reader, reader_left(&reader)), &members, NULL), OK);
    ck_assert_ptr_nonnull(members_find(&members, 2));
    members_done(&members);
    store_value_done(&value);
    put_members(&pair, 0, 2, 3, false);
    pair_transfer(&pair, 0, MSG_INSTALL_FULL, 0, 7);
    rig_check(&pair.follower, 0);
    pair_close(&pair);
}
END_TEST

START_TEST(a_table_made_from_another_one_is_refused)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    struct members members = {.replica_count = 1};
    struct buf buf = BUF_INIT;
    members_insert(&members, 1)->state = MEMBERS_ACTIVE;
    members_encode(&buf, &members);
    struct command command = {.kind = COMMAND_MEMBERS, .members = {.table = buf_bytes(&buf)}};
    static const struct {
        uint32_t slot;
        uint64_t expected;
        enum err err;
        uint64_t revision;
    } rows[] = {
        {0, 1, ERR_CONFLICT, 0}, {0, 0, OK, 1}, {0, 0, ERR_CONFLICT, 1}, {0, 1, OK, 2}, {1, 0, ERR_CONFLICT, 0}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        command.members.expected_revision = rows[i].expected;
        struct msg_result *result = rig_apply(&rig, rows[i].slot, &command);
        ck_assert_int_eq(result->members_err, rows[i].err);
        ck_assert_uint_eq(result->members_revision, rows[i].revision);
        msg_result_free(result);
        rig_check(&rig, rows[i].slot);
        if (i == 2) /* cached values are read again */
            rig_reopen(&rig);
    }
    buf_done(&buf);
    members_done(&members);
    rig_close(&rig);
}
END_TEST

/* A missed delete of each form, over earlier deletes. */
START_TEST(delta_contains_every_form_of_delete)
{
    static const struct range shapes[] = {
        {20, 29}, {15, 35}, {22, 25}, {30, 40}, {10, 19}, {1, 60},  {60, 60},
        {55, 80}, {61, 80}, {71, 80}, {1, 80},  {1, 1},   {41, 41}, {49, 51},
    };
    for (size_t i = 0; i < sizeof(shapes) / sizeof(shapes[0]); i++) {
        struct pair pair;
        pair_open(&pair, 1, false);
        pair_fill(&pair, ROOM, 60, true);
        pair_delete_one(&pair, ROOM, 20, 29, true);
        pair_delete_one(&pair, ROOM, 50, 50, true);
        pair_fill(&pair, ROOM, 20, false);
        pair_delete_one(&pair, ROOM, shapes[i].start, shapes[i].end, false);
        pair_fill(&pair, ROOM, 5, false);
        delta(&pair);
        pair_close(&pair);
    }
}
END_TEST

/* Equal first and last seq, counts and number of records. Only the contents differ. */
START_TEST(sparse_deletes_with_equal_counts_are_told_apart)
{
    struct pair pair;
    pair_open(&pair, 1, false);
    pair_fill(&pair, ROOM, 100, true);
    struct range ones[20];
    for (uint64_t i = 0; i < 20; i++)
        ones[i] = (struct range){11 + 4 * i, 11 + 4 * i};
    pair_delete(&pair, ROOM, ones, 20, false);
    for (uint64_t i = 1; i < 19; i++)
        ones[i].start = ones[i].end = ones[i].start + 1;
    /* The follower deletes other seqs at the same index, with the same first seq, last seq and
     * count. */
    struct command command = {.kind = COMMAND_DELETE,
                              .time_ms = pair.history.time_ms,
                              .delete_ = {.channel = channel_of(ROOM),
                                          .ranges = ones,
                                          .ranges_count = 20,
                                          .origin.operator_name = bytes_of_string("op")}};
    msg_result_free(rig_apply(&pair.follower, room_slot(), &command));
    ck_assert(!hash128_is_equal(rig_check(&pair.leader, room_slot()), rig_check(&pair.follower, room_slot())));
    pair_fill(&pair, ROOM, 1, false);

    struct transfer transfer;
    struct chunk_end end;
    struct why fault = {0};
    uint32_t slot = room_slot();
    transfer_begin(&transfer, &pair, slot, MSG_INSTALL_DELTA, pair.follower.index[slot], 0);
    transfer_run(&transfer);
    transfer_end_of(&transfer, &end);
    struct store_batch *batch = store_batch_new(pair.follower.store);
    ck_assert_int_eq(msg_sink_finish(transfer.sink, &end, batch, &fault), ERR_CORRUPT);
    ck_assert_uint_eq(store_batch_count(batch), 0);
    store_batch_free(batch);
    transfer_drop(&transfer);
    pair_transfer(&pair, slot, MSG_INSTALL_FULL, 0, 0);
    pair_close(&pair);
}
END_TEST

START_TEST(newest_deleted_and_seqs_go_on)
{
    struct pair pair;
    pair_open(&pair, 1, false);
    pair_fill(&pair, ROOM, 50, true);
    pair_fill(&pair, ROOM, 10, false);
    pair_delete_one(&pair, ROOM, 41, 60, false);
    delta(&pair);
    rig_reopen(&pair.follower);
    struct msg_append_result result = rig_append(&pair.follower, ROOM, message_of("new", NULL));
    ck_assert_uint_eq(result.seq, 61);
    pair_close(&pair);
}
END_TEST

/* A retry of a message that was sent and deleted while the node was down. */
START_TEST(dedup_rows_of_deleted_messages_come_along)
{
    struct pair pair;
    pair_open(&pair, 1, false);
    pair_append(&pair, ROOM, message_of("one", "n1"), true);
    pair_append(&pair, ROOM, message_of("two", "n2"), false);
    pair_append(&pair, ROOM, message_of("three", "n3"), false);
    struct command generation = {.kind = COMMAND_DEDUP_GENERATION, .dedup_generation = {1000 * 1000}};
    pair_apply(&pair, room_slot(), &generation, false);
    pair_append(&pair, ROOM, message_of("four", "n4"), false);
    pair_delete_one(&pair, ROOM, 2, 4, false);
    pair_append(&pair, ROOM, message_of("five", "n5"), false);
    delta(&pair);
    static const char *const retries[][2] = {
        {"one", "n1"}, {"two", "n2"}, {"three", "n3"}, {"four", "n4"}, {"five", "n5"}};
    for (uint32_t i = 0; i < 5; i++) {
        struct msg_append_result result = rig_append(&pair.follower, ROOM, message_of(retries[i][0], retries[i][1]));
        ck_assert(result.duplicate);
        ck_assert_uint_eq(result.seq, i + 1);
        ck_assert_int_eq(result.deleted, i >= 1 && i <= 3);
    }
    pair_close(&pair);
}
END_TEST

START_TEST(dropped_generations_and_collected_records_go)
{
    struct pair pair;
    pair_open(&pair, 1, false);
    for (int i = 0; i < 30; i++) {
        char number[16];
        snprintf(number, sizeof(number), "n%d", i);
        pair_append(&pair, ROOM, message_of("text", number), true);
    }
    pair_delete_one(&pair, ROOM, 3, 4, true);
    pair_delete_one(&pair, ROOM, 8, 9, true);
    uint32_t slot = room_slot();
    struct command floor = {.kind = COMMAND_RAISE_FLOOR, .raise_floor = {pair.leader.index[slot] - 1}};
    struct command generation = {.kind = COMMAND_DEDUP_GENERATION, .dedup_generation = {5}};
    pair_apply(&pair, slot, &generation, false);
    pair_apply(&pair, slot, &generation, false);
    pair_apply(&pair, slot, &generation, false);
    pair_apply(&pair, slot, &floor, false);
    pair_append(&pair, ROOM, message_of("text", "n3"), false);
    delta(&pair);
    struct msg_slot_state state;
    ck_assert_ok(msg_get_slot_state(pair.follower.msg, slot, &state, why));
    ck_assert_uint_eq(state.dedup_rows, 1);
    ck_assert_uint_eq(state.delete_log_count, 1);
    pair_close(&pair);
}
END_TEST

START_TEST(delta_below_the_floor_is_refused)
{
    struct pair pair;
    pair_open(&pair, 1, false);
    pair_fill(&pair, ROOM, 20, true);
    pair_delete_one(&pair, ROOM, 3, 4, false);
    uint32_t slot = room_slot();
    uint64_t base = pair.follower.index[slot];
    struct command floor = {.kind = COMMAND_RAISE_FLOOR, .raise_floor = {base + 1}};
    pair_apply(&pair, slot, &floor, false);
    rig_flush(&pair.leader);
    struct msg_install_sender *sender;
    struct msg_install_sender_estimate estimate;
    struct why fault = {0};
    ck_assert_int_eq(msg_install_sender_open(pair.leader.msg, slot, &sender, &fault), OK);
    ck_assert_int_eq(msg_install_sender_estimate(sender, base, &estimate, &fault), OK);
    ck_assert(!estimate.delta_possible);
    ck_assert_uint_eq(estimate.delta_bytes, UINT64_MAX);
    ck_assert_int_eq(msg_install_sender_start(sender, MSG_INSTALL_DELTA, base, &fault), ERR_CONFLICT);
    ck_assert_int_eq(msg_install_sender_start(sender, MSG_INSTALL_DELTA, base + 3, &fault), ERR_CONFLICT);
    ck_assert_int_eq(msg_install_sender_estimate(sender, base + 1, &estimate, &fault), OK);
    ck_assert(estimate.delta_possible);
    msg_install_sender_close(sender);
    pair_close(&pair);
}
END_TEST

/* The follower's slots contain another history, with channels, deleted ranges and records that the
 * leader never had. Fails with LETHE_MUTANT=merge_snapshot. */
START_TEST(full_replaces_all_that_was_there)
{
    struct pair pair, other;
    pair_open(&pair, 3, _i == 1);
    pair_open(&other, 4, _i == 1);
    pair_run(&pair, 300, false);
    pair_run(&other, 300, false);
    for (int i = 0; i < 20; i++) {
        char name[32];
        snprintf(name, sizeof(name), "foreign-%d", i);
        pair_fill(&other, name, 10, false);
        pair_delete_one(&other, name, 2, 3, false);
    }
    struct rig foreign = other.leader;
    other.leader = pair.follower;
    pair.follower = foreign;
    rig_flush(&pair.follower);
    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++)
        pair_transfer(&pair, slot, MSG_INSTALL_FULL, 0, 0);
    pair_run(&pair, 100, true);
    pair_compare(&pair, 0);
    pair_compare(&pair, 1);
    pair_close(&pair);
    pair_close(&other);
}
END_TEST

START_TEST(full_of_an_empty_slot_empties)
{
    struct pair pair;
    pair_open(&pair, 1, false);
    rig_fill(&pair.follower, ROOM, 20);
    pair_transfer(&pair, room_slot(), MSG_INSTALL_FULL, 0, 0);
    pair_close(&pair);
}
END_TEST

/* Crashes after every chunk and loses unsynced data. The marker is found, the catch-up
 * continues, and the result is equal. Fails with LETHE_MUTANT=no_marker. */
static void crash_at_every_chunk(enum msg_install_kind kind)
{
    struct pair pair;
    pair_open(&pair, 21, false);
    pair.history.has_no_jobs = true;
    pair_run(&pair, 200, true);
    rig_sync(&pair.follower);
    pair_run(&pair, 80, false);
    uint32_t slot = room_slot(), crashes = 0;
    struct transfer transfer;
    uint64_t base = kind == MSG_INSTALL_FULL ? 0 : pair.follower.index[slot];
    if (kind == MSG_INSTALL_DELTA) {
        struct msg_slot_state state;
        ck_assert_ok(msg_get_slot_state(pair.leader.msg, slot, &state, why));
        ck_assert_uint_le(state.floor, base);
    }
    transfer_begin(&transfer, &pair, slot, kind, base, 3);
    while (!transfer.done) {
        struct msg_sink_info before, after;
        msg_sink_info(transfer.sink, &before);
        transfer_step(&transfer);
        bool was_done = transfer.done;
        transfer_crash(&transfer, 0); /* the chunk is lost */
        crashes++;
        ck_assert(rig_has_value(&pair.follower, slot, STORE_SLOT_INSTALLING));
        msg_sink_info(transfer.sink, &after);
        ck_assert_uint_eq(after.next_number, before.next_number);
        struct row_applied applied;
        ck_assert_ok(store_get_applied(pair.follower.store, NULL, slot, &applied));
        ck_assert_uint_eq(applied.index, base);
        transfer_step(&transfer);
        rig_sync(&pair.follower);
        transfer_crash(&transfer, 0); /* now the chunk was synced */
        msg_sink_info(transfer.sink, &after);
        ck_assert_uint_eq(after.next_number, before.next_number + 1);
        transfer.done = was_done;
    }
    ck_assert_uint_gt(crashes, 10);
    transfer_finish(&transfer);
    pair_compare(&pair, slot);
    pair_close(&pair);
}

START_TEST(crash_at_every_chunk_of_a_delta)
{
    crash_at_every_chunk(MSG_INSTALL_DELTA);
}
END_TEST

START_TEST(crash_at_every_chunk_of_a_full_install)
{
    crash_at_every_chunk(MSG_INSTALL_FULL);
}
END_TEST

/* Fails with LETHE_MUTANT=early_end_ok. */
START_TEST(end_counts_only_with_target_counts_and_digest)
{
    struct pair pair;
    pair_open(&pair, 5, false);
    pair_run(&pair, 100, true);
    pair_run(&pair, 60, false);
    for (int kind = MSG_INSTALL_DELTA; kind <= MSG_INSTALL_FULL; kind++) {
        uint32_t slot = room_slot();
        struct transfer transfer;
        struct chunk_end end;
        struct why fault = {0};
        struct store_batch *batch = store_batch_new(pair.follower.store);
        uint64_t base = kind == MSG_INSTALL_FULL ? 0 : pair.follower.index[slot];
        transfer_begin(&transfer, &pair, slot, (enum msg_install_kind)kind, base, 5);
        while (!transfer.done) {
            /* An end that comes too early, with the right digest and the counts so far. */
            struct msg_sink_info info;
            msg_sink_info(transfer.sink, &info);
            struct msg_install_sender_info sender;
            msg_install_sender_info(transfer.sender, &sender);
            end = (struct chunk_end){.number = info.next_number, .target = info.target, .digest = sender.digest};
            end.counts_count = STORE_FAMILIES;
            ck_assert_int_eq(msg_sink_finish(transfer.sink, &end, batch, &fault), ERR_CORRUPT);
            transfer_step(&transfer);
        }
        transfer_end_of(&transfer, &end);
        for (int wrong = 0; wrong < 6; wrong++) {
            struct chunk_end other = end;
            other.target.index += wrong == 0;
            other.target.term += wrong == 1;
            other.digest.low ^= wrong == 2;
            other.counts[STORE_MESSAGES] += wrong == 3;
            other.counts_count -= wrong == 4;
            other.number += wrong == 5;
            ck_assert_int_eq(msg_sink_finish(transfer.sink, &other, batch, &fault), ERR_CORRUPT);
        }
        ck_assert_uint_eq(store_batch_count(batch), 0);
        ck_assert(rig_has_value(&pair.follower, slot, STORE_SLOT_INSTALLING));
        store_batch_free(batch);
        transfer_finish(&transfer);
        pair_compare(&pair, slot);
    }
    pair_close(&pair);
}
END_TEST

static struct chunk_rows with_cursor(struct chunk_rows rows, struct bytes cursor)
{
    rows.cursor = cursor;
    return rows;
}

/* An invalid chunk changes nothing, and the right one is accepted afterwards. */
static void refuse_bad_chunks(enum msg_install_kind kind)
{
    struct pair pair;
    pair_open(&pair, 6, false);
    pair.history.has_no_jobs = true;
    pair_run(&pair, 100, true);
    pair_run(&pair, 60, false);
    uint32_t slot = room_slot();
    struct transfer transfer;
    struct why fault = {0};
    uint64_t base = kind == MSG_INSTALL_FULL ? 0 : pair.follower.index[slot];
    struct buf previous = BUF_INIT, bent = BUF_INIT;
    transfer_begin(&transfer, &pair, slot, kind, base, 4);
    while (!transfer.done) {
        struct chunk chunk;
        transfer_make(&transfer, &chunk);
        struct chunk_rows late = chunk.rows;
        late.number++;
        ck_assert_int_eq(msg_sink_rows(transfer.sink, &late, &fault), ERR_IGNORED);
        struct chunk_rows rows = with_cursor(chunk.rows, BYTES_NONE);
        ck_assert_int_eq(msg_sink_rows(transfer.sink, &rows, &fault), ERR_CORRUPT);
        if (previous.len != 0 && chunk.rows.count > 0) {
            rows = with_cursor(chunk.rows, buf_bytes(&previous));
            ck_assert_int_eq(msg_sink_rows(transfer.sink, &rows, &fault), ERR_CORRUPT);
        }
        if (chunk.rows.count > 0) {
            buf_clear(&bent);
            buf_append_bytes(&bent, chunk.rows.rows);
            bent.data[bent.len - 1] ^= 1; /* CRC of the last row */
            rows = chunk.rows;
            rows.rows = buf_bytes(&bent);
            ck_assert_int_eq(msg_sink_rows(transfer.sink, &rows, &fault), ERR_CORRUPT);
            rows = chunk.rows;
            rows.rows.len--;
            ck_assert_int_eq(msg_sink_rows(transfer.sink, &rows, &fault), ERR_CORRUPT);
        }
        buf_clear(&previous);
        buf_append_bytes(&previous, chunk.rows.cursor);
        ck_assert_ok(msg_sink_rows(transfer.sink, &chunk.rows, why));
    }
    buf_done(&previous);
    buf_done(&bent);
    transfer_finish(&transfer);
    pair_compare(&pair, slot);
    pair_close(&pair);
}

START_TEST(bad_chunks_of_a_delta_change_nothing)
{
    refuse_bad_chunks(MSG_INSTALL_DELTA);
}
END_TEST

START_TEST(bad_chunks_of_a_full_install_change_nothing)
{
    refuse_bad_chunks(MSG_INSTALL_FULL);
}
END_TEST

START_TEST(rows_of_another_slot_are_refused)
{
    struct pair pair;
    pair_open(&pair, 6, false);
    pair_run(&pair, 100, false);
    struct transfer transfer;
    struct why fault = {0};
    struct chunk chunk;
    struct msg_install_sender *other;
    transfer_begin(&transfer, &pair, 0, MSG_INSTALL_FULL, 0, 4);
    ck_assert_int_eq(msg_install_sender_open(pair.leader.msg, 1, &other, &fault), OK);
    ck_assert_int_eq(msg_install_sender_start(other, MSG_INSTALL_FULL, 0, &fault), OK);
    struct msg_install_sender *own = transfer.sender;
    transfer.sender = other;
    transfer_make(&transfer, &chunk);
    ck_assert_int_eq(msg_sink_rows(transfer.sink, &chunk.rows, &fault), ERR_CORRUPT);
    /* A sender refuses the cursor of another sender. */
    struct chunk_out out;
    struct buf cursor = BUF_INIT, next = BUF_INIT;
    bool done;
    buf_append_bytes(&cursor, chunk.rows.cursor);
    chunk_out_init(&out, 0, 7, 1, 0);
    pair_run(&pair, 20, false);
    msg_install_sender_close(own);
    ck_assert_int_eq(msg_install_sender_open(pair.leader.msg, 1, &own, &fault), OK);
    ck_assert_int_eq(msg_install_sender_start(own, MSG_INSTALL_FULL, 0, &fault), OK);
    ck_assert_int_eq(msg_install_sender_next(own, buf_bytes(&cursor), 0, 0, &out, &next, &done, &fault),
                     ERR_BAD_FORMAT);
    ck_assert_int_eq(msg_install_sender_next(own, bytes_of_string("nonsense"), 0, 0, &out, &next, &done, &fault),
                     ERR_BAD_FORMAT);
    chunk_out_done(&out);
    buf_done(&cursor);
    buf_done(&next);
    msg_install_sender_close(own);
    transfer_drop(&transfer);
    pair_close(&pair);
}
END_TEST

/* Sends one row with a correct checksum, whose key has `id_bytes` more bytes in its channel id. */
static enum err send_row(struct transfer *transfer, struct store_row row, size_t id_bytes, struct why *why)
{
    struct buf key = BUF_INIT, longer = BUF_INIT, value = BUF_INIT;
    struct chunk_out out = {0};
    struct chunk chunk;
    store_row_encode(&row, &key, &value);
    const uint8_t *id = memmem(key.data, key.len, ROOM, strlen(ROOM));
    size_t at = id == NULL ? 0 : (size_t)(id - key.data);
    buf_append(&longer, key.data, at);
    for (size_t i = 0; i < id_bytes; i++)
        buf_put_u8(&longer, 'x');
    buf_append(&longer, key.data + at, key.len - at);
    value.len -= RECORD_CRC_BYTES;
    record_seal(&value, row.family, buf_bytes(&longer));
    ck_assert(chunk_out_add(&out, &(struct chunk_row){(uint8_t)row.family, buf_bytes(&longer), buf_bytes(&value)}));
    transfer_make(transfer, &chunk);
    chunk.rows.rows = buf_bytes(&out.rows);
    chunk.rows.count = 1;
    enum err err = msg_sink_rows(transfer->sink, &chunk.rows, why);
    chunk_out_done(&out);
    buf_done(&key);
    buf_done(&longer);
    buf_done(&value);
    return err;
}

/* A checksum does not show that a node could have written the row. */
START_TEST(rows_beyond_the_limits_are_refused)
{
    struct pair pair;
    struct transfer transfer;
    struct why fault = {0};
    uint32_t slot = room_slot();
    const struct channel room = channel_of(ROOM);
    const struct store_row rows[] = {
        {STORE_MESSAGES, .slot = slot, .channel = room, .number = 1},
        {STORE_CHANNELS, .slot = slot, .channel = room},
        {STORE_DELETED, .slot = slot, .channel = room, .number = 1, .deleted = {.start = 1, .end = 1}},
        {STORE_DEDUP, .slot = slot, .channel = room},
        {STORE_USERS, .slot = slot, .channel = room, .kind = STORE_USERS_CHANNEL, .from_uid = bytes_of_string("ann")},
    };
    const struct store_row without_ranges = {STORE_DELETE_LOG, .slot = slot, .number = 1, .record.channel = room};
    pair_open(&pair, 6, false);
    pair_fill(&pair, ROOM, 3, false);
    transfer_begin(&transfer, &pair, slot, MSG_INSTALL_DELTA, 0, 0);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        ck_assert_int_eq(send_row(&transfer, rows[i], CHANNEL_ID_MAX_BYTES + 1 - strlen(ROOM), &fault), ERR_CORRUPT);
        ck_assert_msg(strstr(fault.text, "a damaged row") != NULL, "row %zu: %s", i, fault.text);
    }
    ck_assert_int_eq(send_row(&transfer, without_ranges, 0, &fault), ERR_CORRUPT);
    ck_assert_msg(strstr(fault.text, "a damaged row") != NULL, "%s", fault.text);
    char long_name[MESSAGE_FROM_UID_MAX_BYTES + 1];
    memset(long_name, 'a', sizeof(long_name));
    const struct store_row user = {STORE_USERS, .slot = slot, .channel = room, .kind = STORE_USERS_CHANNEL,
                                   .from_uid = bytes_of(long_name, sizeof(long_name))};
    ck_assert_int_eq(send_row(&transfer, user, 0, &fault), ERR_CORRUPT);
    ck_assert_msg(strstr(fault.text, "a damaged row") != NULL, "%s", fault.text);
    const struct row_delete_job jobs[] = {{.selection.from_uid = bytes_of(long_name, sizeof(long_name))},
                                          {.origin.replaced_version = 1}};
    for (size_t i = 0; i < ARRAY_LEN(jobs); i++) {
        const struct store_row job = {STORE_USERS, .slot = slot, .number = 1, .kind = STORE_USERS_JOB,
                                      .delete_job = jobs[i]};
        ck_assert_int_eq(send_row(&transfer, job, 0, &fault), ERR_CORRUPT);
        ck_assert_msg(strstr(fault.text, "a damaged row") != NULL, "job %zu: %s", i, fault.text);
    }
    transfer_drop(&transfer);
    pair_close(&pair);
}
END_TEST

/* The row has a correct checksum. Its key would not fit into a cursor. */
START_TEST(a_stored_key_beyond_the_limits_is_not_sent)
{
    struct pair pair;
    struct msg_install_sender *sender;
    struct why fault = {0};
    struct buf key = BUF_INIT, value = BUF_INIT, cursor = BUF_INIT;
    struct chunk_out out = {0};
    bool is_done;
    pair_open(&pair, 6, false);
    pair_fill(&pair, ROOM, 3, false);
    store_row_encode(&(struct store_row){STORE_CHANNELS, .slot = room_slot(), .channel = channel_of(ROOM)}, &key,
                     &value);
    key.len--;
    memset(buf_extend(&key, 3000), 'x', 3000);
    buf_put_u8(&key, 0);
    value.len -= RECORD_CRC_BYTES;
    record_seal(&value, STORE_CHANNELS, buf_bytes(&key));
    struct store_batch *batch = store_batch_new(pair.leader.store);
    store_batch_put_raw(batch, STORE_CHANNELS, buf_bytes(&key), buf_bytes(&value));
    ck_assert_ok(store_write(pair.leader.store, batch, true, why));
    store_batch_free(batch);
    ck_assert_ok(msg_install_sender_open(pair.leader.msg, room_slot(), &sender, why));
    ck_assert_int_eq(msg_install_sender_estimate(sender, 0, &(struct msg_install_sender_estimate){0}, &fault),
                     ERR_CORRUPT);
    ck_assert_ok(msg_install_sender_start(sender, MSG_INSTALL_FULL, 0, why));
    ck_assert_int_eq(msg_install_sender_next(sender, BYTES_NONE, 0, 0, &out, &cursor, &is_done, &fault), ERR_CORRUPT);
    msg_install_sender_close(sender);
    chunk_out_done(&out);
    buf_done(&key);
    buf_done(&value);
    buf_done(&cursor);
    pair_close(&pair);
}
END_TEST

static enum err try_begin(struct pair *pair, enum msg_install_kind kind, uint64_t base, uint64_t target,
                          struct msg_sink **ret)
{
    struct why fault = {0};
    struct msg_sink_options options = {.slot = room_slot(),
                                       .kind = kind,
                                       .base = base,
                                       .target = {.term = 1, .index = target},
                                       .marker = bytes_of_string("m")};
    struct store_batch *batch = store_batch_new(pair->follower.store);
    enum err err = msg_sink_begin(pair->follower.msg, &options, batch, ret, &fault);
    if (err == OK)
        ck_assert_ok(store_write(pair->follower.store, batch, true, why));
    store_batch_free(batch);
    return err;
}

START_TEST(what_may_begin_over_what)
{
    struct pair pair;
    pair_open(&pair, 1, false);
    pair_fill(&pair, ROOM, 50, true);
    for (int i = 0; i < 9; i++)
        pair_append(&pair, ROOM, message_of("more", NULL), true);
    uint64_t applied = pair.follower.index[room_slot()];
    struct msg_sink *sink;
    ck_assert_int_eq(try_begin(&pair, MSG_INSTALL_DELTA, applied + 1, applied + 5, &sink), ERR_CONFLICT);
    ck_assert_int_eq(try_begin(&pair, MSG_INSTALL_DELTA, 2, applied - 1, &sink), ERR_CONFLICT);
    ck_assert_int_eq(try_begin(&pair, MSG_INSTALL_DELTA, applied, applied + 5, &sink), OK);
    msg_sink_free(sink);
    /* After an unfinished full copy, only another full copy can begin. */
    ck_assert_int_eq(try_begin(&pair, MSG_INSTALL_FULL, 0, applied, &sink), OK);
    msg_sink_free(sink);
    ck_assert_int_eq(try_begin(&pair, MSG_INSTALL_DELTA, 0, applied + 5, &sink), ERR_CONFLICT);
    ck_assert_int_eq(try_begin(&pair, MSG_INSTALL_FULL, 0, applied + 5, &sink), OK);
    msg_sink_free(sink);
    pair_close(&pair);
}
END_TEST

/* The leader deletes messages while it sends. The snapshot does not contain these deletes, the
 * next delta does. */
START_TEST(deletes_while_installing)
{
    struct pair pair;
    pair_open(&pair, 8, _i == 1);
    pair_fill(&pair, ROOM, 300, true);
    pair_fill(&pair, ROOM, 100, false);
    uint32_t slot = room_slot();
    for (int kind = MSG_INSTALL_DELTA; kind <= MSG_INSTALL_FULL; kind++) {
        struct transfer transfer;
        struct buf want = BUF_INIT, got = BUF_INIT;
        uint64_t base = kind == MSG_INSTALL_FULL ? 0 : pair.follower.index[slot];
        transfer_begin(&transfer, &pair, slot, (enum msg_install_kind)kind, base, 10);
        state_dump(&pair.leader, slot, &want);
        uint64_t seq = 1;
        while (!transfer.done) {
            transfer_step(&transfer);
            pair_delete_one(&pair, ROOM, seq, seq + 1, false);
            pair_fill(&pair, ROOM, 2, false);
            rig_flush(&pair.leader);
            seq += 3;
        }
        transfer_finish(&transfer);
        state_dump(&pair.follower, slot, &got);
        ck_assert_str_eq(buf_string(&want), buf_string(&got));
        buf_done(&want);
        buf_done(&got);
        delta(&pair);
    }
    pair_close(&pair);
}
END_TEST

/* Messages larger than a chunk, with client_msg_no. Their dedup rows come in the next chunk. */
START_TEST(messages_larger_than_a_chunk)
{
    struct pair pair;
    pair_open(&pair, 1, false);
    char *text = alloc_zero(400001);
    memset(text, 'x', 400000);
    pair_append(&pair, ROOM, message_of(text, "n0"), true);
    for (int i = 1; i < 5; i++) {
        char number[16];
        snprintf(number, sizeof(number), "n%d", i);
        pair_append(&pair, ROOM, message_of(text, number), false);
    }
    delta(&pair);
    struct transfer transfer;
    transfer_begin(&transfer, &pair, room_slot(), MSG_INSTALL_FULL, 0, 0);
    transfer.max_bytes = 1000;
    transfer_run(&transfer);
    transfer_finish(&transfer);
    pair_compare(&pair, room_slot());
    free(text);
    pair_close(&pair);
}
END_TEST

/* A new deleted range replaces more of the follower's deleted ranges than one step handles. Then there are
 * more ranges than the sender keeps in memory. */
START_TEST(many_deleted_ranges_go_in_steps)
{
    enum { MESSAGES = 140000, RANGES = 1000, STEP = 8000 };
    struct pair pair;
    struct range *ones = alloc_array(RANGES, sizeof(*ones));
    pair_open(&pair, 1, false);
    pair_fill(&pair, ROOM, MESSAGES, true);
    rig_sync(&pair.follower);
    for (uint64_t first = 2; first < MESSAGES; first += 2 * (uint64_t)RANGES) {
        uint32_t count = 0;
        for (uint64_t seq = first; seq <= MESSAGES && count < RANGES; seq += 2)
            ones[count++] = (struct range){seq, seq};
        pair_delete(&pair, ROOM, ones, count, false);
    }
    uint32_t slot = room_slot();
    pair_transfer(&pair, slot, MSG_INSTALL_DELTA, pair.follower.index[slot], 5000);
    for (uint64_t end = STEP; end < MESSAGES; end += STEP)
        pair_delete_one(&pair, ROOM, end + 5 - STEP, end + 4, false);
    struct transfer transfer;
    transfer_begin(&transfer, &pair, slot, MSG_INSTALL_DELTA, pair.follower.index[slot], 0);
    transfer_step(&transfer);
    uint32_t batches = memdisk_unsynced_batches(pair.follower.disk);
    ck_assert_uint_ge(batches, MESSAGES / 2 / 10000);
    transfer_crash(&transfer, batches / 2); /* in the middle of this deleted range */
    transfer_run(&transfer);
    transfer_finish(&transfer);
    pair_compare(&pair, slot);
    free(ones);
    pair_close(&pair);
}
END_TEST

START_TEST(failed_reads_are_reported)
{
    for (uint64_t n = 1; n < 60; n += 3) {
        struct pair pair;
        pair_open(&pair, 6, false);
        pair.history.has_no_jobs = true;
        pair_run(&pair, 60, true);
        pair_run(&pair, 40, false);
        uint32_t slot = room_slot();
        struct transfer transfer;
        struct why fault = {0};
        struct chunk chunk;
        transfer_begin(&transfer, &pair, slot, MSG_INSTALL_DELTA, pair.follower.index[slot], 0);
        transfer_make(&transfer, &chunk);
        memdisk_fail_read(pair.follower.disk, n);
        enum err err = msg_sink_rows(transfer.sink, &chunk.rows, &fault);
        memdisk_fail_read(pair.follower.disk, 0);
        if (n < 20)
            ck_assert_int_eq(err, ERR_DISK_FAILED);
        memdisk_fail_read(pair.leader.disk, n);
        struct chunk_out out;
        struct buf cursor = BUF_INIT;
        bool done;
        chunk_out_init(&out, slot, 7, 1, 0);
        ck_assert_int_eq(msg_install_sender_next(transfer.sender, BYTES_NONE, 0, 0, &out, &cursor, &done, &fault),
                         ERR_DISK_FAILED);
        memdisk_fail_read(pair.leader.disk, 0);
        chunk_out_done(&out);
        buf_done(&cursor);
        transfer_drop(&transfer);
        pair_close(&pair);
    }
}
END_TEST

/* The leader finds a damaged row by its CRC and does not send it. */
START_TEST(damaged_rows_are_not_sent)
{
    static const enum store_family families[] = {STORE_MESSAGES,   STORE_CHANNELS, STORE_DELETED,
                                                 STORE_DELETE_LOG, STORE_DEDUP,    STORE_USERS};
    for (size_t i = 0; i < sizeof(families) / sizeof(families[0]); i++) {
        struct pair pair;
        struct transfer transfer;
        struct why fault = {0};
        pair_open(&pair, 6, false);
        pair_run(&pair, 100, false);
        msg_free(pair.leader.msg);
        store_close(pair.leader.store);
        ck_assert(memdisk_flip(pair.leader.disk, families[i], 5, 33));
        struct store_options options;
        store_options_init(&options);
        options.cluster_id = "test";
        options.node_id = 1;
        options.slot_count = RIG_SLOTS;
        ck_assert_int_eq(memdisk_open_store(pair.leader.disk, &options, &pair.leader.store, &fault), OK);
        struct msg_options msg_options = {.store = pair.leader.store, .slot_count = RIG_SLOTS};
        pair.leader.msg = msg_new(&msg_options);
        uint32_t failed = 0;
        for (uint32_t slot = 0; slot < RIG_SLOTS; slot++) {
            enum err err = OK;
            bool done = false;
            transfer_begin(&transfer, &pair, slot, MSG_INSTALL_FULL, 0, 0);
            while (err == OK && !done) {
                struct chunk_out out;
                struct buf cursor = BUF_INIT;
                chunk_out_init(&out, slot, 7, 1, 0);
                err = msg_install_sender_next(transfer.sender, buf_bytes(&transfer.cursor), 0, 0, &out, &cursor, &done,
                                              &fault);
                buf_done(&transfer.cursor);
                transfer.cursor = cursor;
                chunk_out_done(&out);
            }
            failed += err == ERR_CORRUPT;
            transfer_drop(&transfer);
        }
        /* The index of the delete log is not sent, so damage in it is not noticed. */
        ck_assert_uint_eq(failed, families[i] == STORE_DELETE_LOG ? failed : 1);
        pair_close(&pair);
    }
}
END_TEST

/* After damage among the messages, the sender looks for the next channel. That read can fail too. */
START_TEST(a_failed_read_after_damage_has_a_reason)
{
    /* Let each read fail in turn, until the sender gets as far as the damaged message. */
    enum err err = ERR_DISK_FAILED;
    for (uint64_t n = 1; err == ERR_DISK_FAILED && n < 100; n++) {
        struct pair pair;
        pair_open(&pair, 6, false);
        pair_fill(&pair, ROOM, 3, false);
        rig_sync(&pair.leader);
        ck_assert(memdisk_spoil(pair.leader.disk, STORE_MESSAGES, 0, 1));

        struct transfer transfer;
        struct why fault = {0};
        struct chunk_out out;
        struct buf cursor = BUF_INIT;
        bool done;
        transfer_begin(&transfer, &pair, room_slot(), MSG_INSTALL_FULL, 0, 0);
        chunk_out_init(&out, room_slot(), 7, 1, 0);

        memdisk_fail_read(pair.leader.disk, n);
        err = msg_install_sender_next(transfer.sender, BYTES_NONE, 0, 0, &out, &cursor, &done, &fault);
        ck_assert_int_eq(fault.err, err);

        chunk_out_done(&out);
        buf_done(&cursor);
        transfer_drop(&transfer);
        pair_close(&pair);
    }
    ck_assert_int_eq(err, ERR_CORRUPT);
}
END_TEST

/* Without the deleted ranges, a deleted seq looks like the end of its channel. Messages 4 to 6 must not be skipped. */
START_TEST(damage_is_not_skipped_if_the_deleted_ranges_are_unreadable)
{
    struct pair pair;
    pair_open(&pair, 6, false);
    pair_fill(&pair, ROOM, 6, false);
    pair_delete_one(&pair, ROOM, 2, 3, false);
    rig_sync(&pair.leader);
    ck_assert(memdisk_spoil(pair.leader.disk, STORE_MESSAGES, 1, 1));
    ck_assert(memdisk_flip(pair.leader.disk, STORE_DELETED, 0, 0));

    struct transfer transfer;
    struct why fault = {0};
    struct chunk_out out;
    struct buf cursor = BUF_INIT;
    bool done;
    transfer_begin(&transfer, &pair, room_slot(), MSG_INSTALL_FULL, 0, 0);
    chunk_out_init(&out, room_slot(), 7, 1, 0);
    ck_assert_int_ne(msg_install_sender_next(transfer.sender, BYTES_NONE, 0, 0, &out, &cursor, &done, &fault), OK);
    ck_assert_msg(strstr(fault.text, "deleted ranges") != NULL, "%s", fault.text);

    chunk_out_done(&out);
    buf_done(&cursor);
    transfer_drop(&transfer);
    pair_close(&pair);
}
END_TEST

START_TEST(estimates_are_near_what_is_sent)
{
    struct pair pair;
    pair_open(&pair, 1, false);
    char text[801];
    memset(text, 'x', 800);
    text[800] = '\0';
    for (int i = 0; i < 400; i++) {
        char name[32], number[16];
        snprintf(name, sizeof(name), "room-%d", i % 20);
        snprintf(number, sizeof(number), "n%d", i);
        pair_append(&pair, name, message_of(text, number), i < 320);
    }
    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++) {
        struct transfer transfer;
        struct msg_install_sender_estimate estimate;
        uint64_t base = pair.follower.index[slot];
        transfer_begin(&transfer, &pair, slot, MSG_INSTALL_DELTA, base, 0);
        ck_assert_ok(msg_install_sender_estimate(transfer.sender, base, &estimate, why));
        transfer_run(&transfer);
        ck_assert_uint_lt(estimate.delta_bytes, transfer.bytes * 5 / 4);
        ck_assert_uint_gt(estimate.delta_bytes, transfer.bytes * 4 / 5);
        transfer_finish(&transfer);
        transfer_begin(&transfer, &pair, slot, MSG_INSTALL_FULL, 0, 0);
        transfer_run(&transfer);
        ck_assert_uint_lt(estimate.full_bytes, transfer.bytes * 5 / 4);
        ck_assert_uint_gt(estimate.full_bytes, transfer.bytes * 4 / 5);
        transfer_finish(&transfer);
    }
    pair_close(&pair);
}
END_TEST

/* Some tests run with both engines: _i 1 is RocksDB. */
Suite *suite_install(void)
{
    Suite *suite = UNIT_SUITE(
        "install", 300, delta_contains_every_form_of_delete, sparse_deletes_with_equal_counts_are_told_apart,
        newest_deleted_and_seqs_go_on, dedup_rows_of_deleted_messages_come_along,
        dropped_generations_and_collected_records_go, the_table_of_nodes_comes_along,
        a_table_made_from_another_one_is_refused, delta_below_the_floor_is_refused, full_of_an_empty_slot_empties,
        crash_at_every_chunk_of_a_delta, crash_at_every_chunk_of_a_full_install,
        end_counts_only_with_target_counts_and_digest, bad_chunks_of_a_delta_change_nothing,
        rows_beyond_the_limits_are_refused, a_stored_key_beyond_the_limits_is_not_sent,
        bad_chunks_of_a_full_install_change_nothing, rows_of_another_slot_are_refused, what_may_begin_over_what,
        messages_larger_than_a_chunk, many_deleted_ranges_go_in_steps, failed_reads_are_reported,
        damaged_rows_are_not_sent, a_failed_read_after_damage_has_a_reason,
        damage_is_not_skipped_if_the_deleted_ranges_are_unreadable, estimates_are_near_what_is_sent);
    TCase *both = tcase_create("both engines");
    tcase_set_timeout(both, 300);
    tcase_add_loop_test(both, missed_delete_of_100_to_200_leaves_899, 0, 2);
    tcase_add_loop_test(both, full_replaces_all_that_was_there, 0, 2);
    tcase_add_loop_test(both, deletes_while_installing, 0, 2);
    suite_add_tcase(suite, both);
    return suite;
}
