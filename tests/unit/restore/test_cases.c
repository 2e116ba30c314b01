/* SPDX-License-Identifier: Apache-2.0 */
/* What the model does not draw: damaged and foreign sources, and sizes. */
#include <string.h>

#include "past.h"
#include "store/jobs.h"

static struct past *past;
static struct channel room; /* in slot 0 */
static struct source sources[3];
static struct memrestore result;

static void begin(void)
{
    past = past_new(NULL, (struct cluster_identity){{1}, .began_ms = 1000});
    room = past_channel(past, "room", 0);
}

static void end(void)
{
    for (size_t i = 0; i < ARRAY_LEN(sources); i++)
        source_done(&sources[i]);
    memrestore_done(&result);
    past_free(past);
    memset(sources, 0, sizeof(sources));
    memset(&result, 0, sizeof(result));
}

/* Restores from the first `count` sources into `result`. */
static enum err restore(uint32_t count)
{
    memrestore_done(&result);
    return past_restore(past, (const struct source *const[]){&sources[0], &sources[1], &sources[2]}, count, &result);
}

static void send_one(struct bytes payload)
{
    const struct message_body body = {payload, bytes_of_string("ann"),
                                      .client_msg_no = past_text(past, "no %u", (unsigned)past->time_ms)};
    const struct command_part part = {room, .messages = &body, .messages_count = 1};
    ck_assert_int_eq(past_apply(past, 0, (struct command){COMMAND_APPEND, .append = {&part, 1}}).appends[0].err, OK);
}

static void send_some(int count)
{
    for (int i = 0; i < count; i++)
        send_one(bytes_of_string("text"));
}

static void delete_one(uint64_t seq, const char *operator_name)
{
    const struct command_delete delete_ = {room, &(struct range){seq, seq}, 1,
                                           .origin.operator_name = bytes_of_string(operator_name)};
    (void)past_apply(past, 0, (struct command){COMMAND_DELETE, .delete_ = delete_});
}

static void assert_error(enum err got, enum err want, const char *text)
{
    ck_assert_msg(got == want && strstr(result.why.text, text) != NULL, "%s: %s", err_slug(got), result.why.text);
}

START_TEST(every_cut_and_every_flipped_bit_is_found)
{
    begin();
    send_some(3);
    sources[0] = past_snapshot(past, false);
    sources[1] = past_snapshot(past, true);
    for (uint32_t which = 0; which < 2; which++) {
        struct buf *file = &sources[which].bytes;
        const char *name = which == 0 ? "'source 1': " : "'source 2': ";
        size_t len = file->len;
        for (size_t at = 0; at < len; at++) {
            file->len = at;
            assert_error(restore(2), ERR_CORRUPT, name);
            file->len = len;
            file->data[at] ^= (uint8_t)(1 << at % 8);
            ck_assert(restore(2) != OK && strstr(result.why.text, name) != NULL);
            file->data[at] ^= (uint8_t)(1 << at % 8);
        }
    }
    ck_assert_int_eq(restore(2), OK);
    buf_put_u8(&sources[1].bytes, 0);
    assert_error(restore(2), ERR_BAD_FORMAT, "more bytes follow");
    end();
}
END_TEST

START_TEST(a_missing_frame_is_found)
{
    static const uint8_t large[200 * 1024];
    begin();
    for (int i = 0; i < 4; i++)
        send_one(bytes_of(large, sizeof(large)));
    struct source whole = past_snapshot(past, false);
    struct snapshot_reader *reader = snapshot_reader_new();
    struct snapshot_frame frame;
    snapshot_feed(reader, buf_bytes(&whole.bytes));
    for (int number = 0; snapshot_next(reader, &frame, NULL) == OK && frame.kind != SNAPSHOT_NO_FRAME; number++)
        if (number != 2) /* the second message */
            buf_append_bytes(&sources[0].bytes, frame.encoded);
    ck_assert_uint_eq(snapshot_reader_state(reader)->counts.messages, 4);
    assert_error(restore(1), ERR_CORRUPT, "wrong checksum");
    snapshot_reader_free(reader);
    source_done(&whole);
    end();
}
END_TEST

START_TEST(sources_of_two_clusters_are_refused)
{
    begin();
    sources[0] = past_snapshot(past, false);
    sources[2] = past_directory(past);
    past->cluster.id[15]++;
    sources[1] = past_snapshot(past, true);
    assert_error(restore(2), ERR_WRONG_IDENTITY, "'source 2': it is from another cluster");
    source_done(&sources[0]);
    sources[0] = past_snapshot(past, false);
    assert_error(restore(3), ERR_WRONG_IDENTITY, "'source 3': it is from another cluster");
    end();
}
END_TEST

/* A row is missing without a wrong checksum. The other slots of the directory are still used. */
START_TEST(a_damaged_replica_is_left_out)
{
    begin();
    send_some(2);
    sources[1] = past_snapshot(past, false);
    send_some(3);
    sources[0] = past_directory(past);
    struct store *store = memrestore_open(sources[0].disk, "test", 1, SLOTS);
    struct store_batch *batch = store_batch_new(store);
    store_remove_messages(batch, 0, room, 4, 4);
    ck_assert_ok(store_write(store, batch, true, why));
    store_batch_free(batch);
    store_close(store);
    ck_assert_int_eq(restore(1), OK);
    ck_assert_uint_eq(result.plan.missing_count, 1);
    ck_assert_str_eq(buf_string(&result.warnings),
                     "'source 1': slot 0 is not used: the rows of slot 0 do not match its digest\n");
    ck_assert_int_eq(restore(2), OK);
    ck_assert_uint_eq(result.plan.missing_count, 0);
    ck_assert_uint_eq(result.report.counts.messages, 2);
    end();
}
END_TEST

START_TEST(a_lost_log_takes_back_the_time)
{
    begin();
    send_some(2);
    uint64_t deleted_ms = past->time_ms;
    delete_one(1, "op");
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        past_new_term(past, slot);
        struct raft_pos last = past->logs[slot].last;
        sources[0].slots[slot] = (struct holding){true, 1, last.index, .last = last};
    }
    past_make_directory(past, &sources[0]);
    ck_assert_int_eq(restore(1), OK);
    ck_assert(result.report.counts.messages == 1 && result.plan.known.deletes_ms > deleted_ms);
    struct store *store = memrestore_open(sources[0].disk, "test", 1, SLOTS);
    struct store_batch *batch = store_batch_new(store);
    store_truncate_suffix(batch, 0, 4); /* the delete */
    store_put_hard_state(batch, 0, &(struct raftlog_state){2, 0, 3});
    ck_assert_ok(store_write(store, batch, true, why));
    store_batch_free(batch);
    store_close(store);
    ck_assert_int_eq(restore(1), OK);
    ck_assert(result.report.counts.messages == 2 && result.plan.known.deletes_ms < deleted_ms);
    end();
}
END_TEST

/* The operator has started a single node on an old copy of its directory, which gave the copy a higher term. */
START_TEST(the_times_are_those_of_the_oldest_slot)
{
    begin();
    send_some(1);
    sources[0] = past_snapshot(past, false);
    uint64_t backup_ms = past->time_ms;
    send_some(2);
    uint64_t first_ms = past->time_ms;
    sources[1].kind = JOURNAL;
    for (uint32_t slot = 0; slot < SLOTS; slot++, past->time_ms--) /* as if the last slot was taken first */
        past_add_slot(past, &sources[1], false);
    ck_assert_int_eq(restore(2), OK);
    ck_assert(result.plan.known.messages_ms == backup_ms && result.report.known.messages_ms == backup_ms);
    ck_assert(result.plan.known.deletes_ms == first_ms && result.report.known.deletes_ms == first_ms - (SLOTS - 1));
    end();
}
END_TEST

START_TEST(a_journal_counts_beside_an_old_copy)
{
    begin();
    send_some(3);
    delete_one(2, "op");
    struct source journal = past_snapshot(past, true);
    end();
    begin();
    send_some(3);
    past_new_term(past, 0);
    sources[0] = past_directory(past);
    sources[1] = journal;
    ck_assert_int_eq(restore(2), OK);
    ck_assert_uint_eq(result.report.counts.messages, 2);
    end();
}
END_TEST

/* Slot 0 has ended the job and removed its record, while the job waits in another slot. */
START_TEST(an_old_job_does_not_begin_again)
{
    struct command job = {COMMAND_DELETE_JOB, .delete_job = {DELETE_JOB_BEGIN, bytes_of_string("job"),
                                                             .selection.from_uid = bytes_of_string("ann")}};
    begin();
    for (uint32_t slot = 0; slot < SLOTS; slot++)
        (void)past_apply(past, slot, job);
    job.delete_job.step = DELETE_JOB_END;
    (void)past_apply(past, 0, job);
    past->time_ms += 3600 * 1000;
    (void)past_apply(past, 0, (struct command){COMMAND_RAISE_FLOOR, .raise_floor.floor = past->logs[0].last.index});
    send_some(1);
    sources[0] = past_snapshot(past, false);
    ck_assert_int_eq(restore(1), OK);
    struct store_iter *iter = store_iter_delete_jobs(result.store, NULL, 0);
    ck_assert(!store_iter_next(iter));
    ck_assert_int_eq(store_iter_done(iter), OK);
    end();
}
END_TEST

static void count_leftover(struct bytes key, uint64_t version, void *count)
{
    (void)key;
    (void)version;
    ++*(int *)count;
}

START_TEST(a_forgotten_channel_leaves_no_name)
{
    struct msg_forgets plan;
    begin();
    send_some(2);
    delete_one(2, DELETE_OPERATOR_RETENTION); /* only the backup has this record */
    sources[0] = past_snapshot(past, false);
    delete_one(1, "op");
    const struct msg_forgets_query query = {0, selection_of_channel(room), .below_index = UINT64_MAX};
    ck_assert_ok(msg_plan_forgets(past->now.msg, &query, &past->arena, &plan, why));
    (void)past_apply(past, 0, (struct command){COMMAND_FORGET, .forget = plan.commands[0]});
    sources[1] = past_snapshot(past, true);
    for (uint32_t count = 1; count <= 2; count++) {
        ck_assert_int_eq(restore(count), OK);
        ck_assert(state_has_text(&(struct state){.store = result.store}, 0, room.id) == (count == 1));
    }
    end();
}
END_TEST

/* The last seq of the forgotten channel comes from a journal, and then from a backup. */
START_TEST(a_forgotten_name_keeps_its_last_seq)
{
    struct msg_forgets plan;
    begin();
    sources[0] = past_snapshot(past, false);
    send_some(1);
    delete_one(1, "op");
    const struct msg_forgets_query query = {0, selection_of_channel(room), .below_index = UINT64_MAX};
    ck_assert_ok(msg_plan_forgets(past->now.msg, &query, &past->arena, &plan, why));
    (void)past_apply(past, 0, (struct command){COMMAND_FORGET, .forget = plan.commands[0]});
    for (int is_journal = 1; is_journal >= 0; is_journal--) {
        source_done(&sources[1]);
        sources[1] = past_snapshot(past, is_journal);
        ck_assert_int_eq(restore(2), OK);
        const struct state restored = {.store = result.store, .msg = memrestore_msg(result.store)};
        const struct message_body message = {.payload = bytes_of_string("text")};
        ck_assert_uint_eq(state_send(&restored, room, message).seq, MARGIN + 2);
        ck_assert_uint_eq(state_send(&restored, past_channel(past, "other", 0), message).seq, MARGIN + 1);
        msg_free(restored.msg);
    }
    end();
}
END_TEST

START_TEST(a_repeated_slot_leaves_no_bytes)
{
    static const uint8_t large[2 << 20]; /* more than a restore keeps in memory */
    int leftovers = 0;
    begin();
    send_one(bytes_of(large, sizeof(large)));
    past_add_slot(past, &sources[0], true);
    delete_one(1, "op");
    while (sources[0].slots_done < SLOTS)
        past_add_slot(past, &sources[0], false);
    ck_assert_int_eq(restore(1), OK);
    memdisk_visit_leftovers(result.disk, count_leftover, &leftovers);
    ck_assert(result.report.counts.messages == 0 && leftovers == 0);
    end();
}
END_TEST

START_TEST(a_journal_ignores_expiries_and_edits)
{
    begin();
    send_some(1);
    for (uint64_t seq = 2; seq < 500; seq++) {
        const struct command_edit edit = {room, 1, seq - 1, .payload = past_text(past, "version %u", (unsigned)seq)};
        send_some(1);
        delete_one(seq, DELETE_OPERATOR_RETENTION);
        ck_assert_int_eq(past_apply(past, 0, (struct command){COMMAND_EDIT, .edit = edit}).edited.err, OK);
        if (seq == 2)
            sources[0] = past_snapshot(past, true);
    }
    sources[1] = past_snapshot(past, true);
    ck_assert_uint_le(sources[1].bytes.len, sources[0].bytes.len + 32); /* numbers have become longer */
    end();
}
END_TEST

Suite *suite_cases(void)
{
    return UNIT_SUITE("cases", 60, every_cut_and_every_flipped_bit_is_found, a_missing_frame_is_found,
                      sources_of_two_clusters_are_refused, a_damaged_replica_is_left_out,
                      a_lost_log_takes_back_the_time, the_times_are_those_of_the_oldest_slot,
                      a_journal_counts_beside_an_old_copy, an_old_job_does_not_begin_again,
                      a_forgotten_channel_leaves_no_name, a_forgotten_name_keeps_its_last_seq,
                      a_repeated_slot_leaves_no_bytes, a_journal_ignores_expiries_and_edits);
}
