/* SPDX-License-Identifier: Apache-2.0 */
/* What a read or a command costs must not depend on how much was deleted. The cost is the number of rows that iterators
 * visit. An open snapshot keeps the removed rows, as RocksDB does until a compaction. */
#include "rig.h"

#include <stdio.h>

#include "msg/jobs.h"
#include "msg/retention.h"
#include "unit.h"

Suite *suite_aged(void);

enum { DELETED = 2000, LIVE = 20, STEPS_MAX = 150 };
enum pattern { FRONT, END, MIDDLE_DOWN, SECOND, SECOND_THEN_REST, PATTERNS };

static struct rig rig;
static struct store_snapshot *pin;
static uint64_t steps;

static void begin(void)
{
    rig = (struct rig){.time_ms = 1000};
    rig_open_memory(&rig);
    pin = store_snapshot_new(rig.store);
}

static void finish(void)
{
    rig_check(&rig, rig_slot(channel_of("room")));
    store_snapshot_free(rig.store, pin);
    rig_close(&rig);
}

static void assert_cheap(const char *what)
{
    rig_flush(&rig);
    uint64_t taken = memdisk_steps(rig.disk) - steps;
    ck_assert_msg(taken <= STEPS_MAX, "%s has visited %llu rows", what, (unsigned long long)taken);
    steps += taken;
}

/* Returns a seq that one of the last deletes has removed. */
static uint64_t age(enum pattern pattern)
{
    uint64_t seq = 0;
    rig_fill(&rig, "room", (pattern == SECOND ? 2 * DELETED : DELETED) + (pattern == MIDDLE_DOWN ? 2 * LIVE : LIVE));
    rig_flush(&rig);
    store_snapshot_free(rig.store, pin);
    pin = store_snapshot_new(rig.store);
    for (uint64_t i = 1; i <= DELETED; i++) {
        seq = pattern == FRONT                           ? i
              : pattern == END || pattern == MIDDLE_DOWN ? LIVE + DELETED + 1 - i
              : pattern == SECOND || i <= DELETED / 2    ? 2 * i
                                                         : 2 * i - DELETED - 1;
        rig_delete(&rig, "room", seq, seq);
    }
    rig_flush(&rig);
    steps = memdisk_steps(rig.disk);
    return seq;
}

static void ask(const char *what, struct msg_query query, enum err expected)
{
    struct msg_answer answer;
    ck_assert_int_eq(msg_ask(rig.msg, &query, &rig.arena, &answer, NULL), expected);
    ck_assert(expected != ERR_SEQ_DELETED || answer.delete_index != 0);
    assert_cheap(what);
}

static void ask_page(const char *what, struct msg_page_query page)
{
    page.channel = channel_of("room");
    page.limit = 10;
    ask(what, (struct msg_query){MSG_QUERY_PAGE, .page = page}, OK);
}

static void ask_preview(const char *what, struct msg_delete_request request)
{
    request.channel = channel_of("room");
    ask(what, (struct msg_query){MSG_QUERY_PREVIEW, .preview = request}, OK);
}

static void ask_everything(uint64_t deleted_seq)
{
    struct channel room = channel_of("room");
    uint32_t slot = rig_slot(room);
    ask("the channel", (struct msg_query){MSG_QUERY_CHANNEL, .channel = room}, OK);
    ask_page("the oldest page", (struct msg_page_query){.from_seq = 0});
    ask_page("the newest page", (struct msg_page_query){.newest = true});
    ask_page("a page that its bytes end", (struct msg_page_query){.descending = true, .max_bytes = 300});
    ask_page("a page from a deleted seq", (struct msg_page_query){.from_seq = DELETED});
    ask_page("a page since a time", (struct msg_page_query){.since_ms = 1});
    ask_page("a page until a time", (struct msg_page_query){.until_ms = INT64_MAX, .newest = true});
    ask("the last deleted message", (struct msg_query){MSG_QUERY_MESSAGE, room, .number = deleted_seq},
        ERR_SEQ_DELETED);
    ask("a deleted message", (struct msg_query){MSG_QUERY_MESSAGE, room, .number = DELETED}, ERR_SEQ_DELETED);
    ask("seqs", (struct msg_query){MSG_QUERY_SEQS, room, .seqs = (uint64_t[]){1, DELETED}, .seqs_count = 2}, OK);
    ask_preview("a delete of all", (struct msg_delete_request){.form = MSG_DELETE_KEEP, .keep = 0});
    ask_preview("a delete that keeps some", (struct msg_delete_request){.form = MSG_DELETE_KEEP, .keep = 5});
    ask_preview("a delete by time", (struct msg_delete_request){.form = MSG_DELETE_BEFORE, .before_ms = INT64_MAX});
    struct msg_reader reader = {.channel = room, .read_seq = 1};
    struct msg_changes_query changes = {slot, 1, &reader, 1, .limit = 10, .newest = true};
    ask("a first sync", (struct msg_query){MSG_QUERY_CHANGES, .changes = changes}, OK);
    reader = (struct msg_reader){room, {1, .index = rig.index[slot]}, .is_by_index = true};
    ask("a scan of a feed", (struct msg_query){MSG_QUERY_CHANGES, .changes = changes}, OK);
    struct msg_selection_query user = {.slot = slot, .wants = MSG_SELECTED_MESSAGES, .limit = 10};
    ask("the messages of a selection", (struct msg_query){MSG_QUERY_SELECTED, .selected = user}, OK);
}

START_TEST(no_read_or_write_passes_the_deleted_rows)
{
    for (enum pattern pattern = 0; pattern < PATTERNS; pattern++) {
        begin();
        uint64_t deleted_seq = age(pattern);
        ask_everything(deleted_seq);
        for (int i = 0; i < 3; i++) {
            msg_free(rig.msg); /* so the head is read again */
            rig.msg = msg_new(&(struct msg_options){.store = rig.store, .slot_count = RIG_SLOTS});
            uint64_t seq = rig_append(&rig, "room", message_of("new", NULL)).seq;
            assert_cheap("a send");
            if (i == 1)
                rig_delete(&rig, "room", seq, seq);
            assert_cheap("a delete");
            ask_everything(deleted_seq);
        }
        finish();
    }
}
END_TEST

START_TEST(a_deleted_seq_leads_to_the_first_record_that_has_it)
{
    static const struct range ranges[] = {{37, 37}, {10, 100}, {1, 80}, {64, 127}, {1, 200}, {1, 200}};
    uint64_t first[201] = {0};
    begin();
    rig_fill(&rig, "room", 200);
    for (size_t i = 0; i < ARRAY_LEN(ranges); i++) {
        rig_delete(&rig, "room", ranges[i].start, ranges[i].end);
        for (uint64_t seq = ranges[i].start; seq <= ranges[i].end; seq++)
            first[seq] = first[seq] != 0 ? first[seq] : rig.index[rig_slot(channel_of("room"))];
    }
    rig_flush(&rig);
    for (uint64_t seq = 1; seq <= 200; seq++) {
        uint64_t index = 0;
        enum err err = msg_get_message(rig.msg, channel_of("room"), seq, &rig.arena, NULL, &index, NULL, NULL);
        ck_assert(err == ERR_SEQ_DELETED && index == first[seq]);
    }
    finish();
}
END_TEST

static void send_and_delete(uint64_t first, uint64_t last)
{
    for (uint64_t seq = first; seq <= last; seq++) {
        char name[16];
        snprintf(name, sizeof(name), "%u", (unsigned)seq);
        rig_append(&rig, "room", message_of("m", name));
        rig_delete(&rig, "room", seq, seq);
    }
    rig_flush(&rig);
}

/* Returns whether the channel is gone. */
static bool forget_some(void)
{
    struct command forget = {COMMAND_FORGET, .forget = {.channel = channel_of("room"), .planned_at = INT64_MAX}};
    struct msg_result *result = rig_apply(&rig, rig_slot(forget.forget.channel), &forget);
    bool is_gone = result->deleted.logged;
    msg_result_free(result);
    rig_flush(&rig);
    return is_gone;
}

START_TEST(forget_continues_where_it_has_stopped)
{
    enum { COUNT = 6000 };
    begin();
    send_and_delete(1, COUNT);
    store_snapshot_free(rig.store, pin);
    pin = store_snapshot_new(rig.store);
    steps = memdisk_steps(rig.disk);
    while (!forget_some())
        continue;
    ck_assert_uint_le(memdisk_steps(rig.disk) - steps, 2 * COUNT + STEPS_MAX); /* each record and each dedup row once */
    finish();
}
END_TEST

START_TEST(forget_begins_again_after_a_delete)
{
    enum { COUNT = 1300 };
    begin();
    send_and_delete(1, COUNT);
    ck_assert(!forget_some()); /* it stops among the dedup rows */
    send_and_delete(COUNT + 1, COUNT + 50);
    while (!forget_some())
        continue;
    struct store_iter *iter = store_iter_dedup(rig.store, NULL, rig_slot(channel_of("room")));
    while (store_iter_next(iter))
        ck_assert(channel_is_equal(store_iter_channel(iter), CHANNEL_FORGOTTEN));
    ck_assert_int_eq(store_iter_done(iter), OK);
    finish();
}
END_TEST

START_TEST(a_scan_reads_ttls_only_where_there_are_some)
{
    enum { CHANNELS = 1000, EVERY = 100 };
    uint32_t slot = rig_slot(channel_of("room")), channels = 0, with_ttl = 0;
    char name[16];
    begin();
    for (uint32_t i = 0; i < CHANNELS; i++) {
        snprintf(name, sizeof(name), "c%u", i);
        if (rig_slot(channel_of(name)) != slot)
            continue;
        struct message_body message = message_from("hi", "ann", NULL);
        message.expire_s = channels++ % EVERY < 2 ? 60 : 0;
        with_ttl += message.expire_s != 0;
        ck_assert_int_eq(rig_append(&rig, name, message).err, OK);
    }
    rig_flush(&rig);
    steps = memdisk_steps(rig.disk) + channels; /* their own rows */
    struct msg_expired found;
    const struct msg_expired_query query = {.slot = slot, .now_ms = rig.time_ms, .scans = true};
    ck_assert_ok(msg_find_expired(rig.msg, &query, &rig.arena, &found, why));
    ck_assert_uint_eq(found.count, with_ttl);
    assert_cheap("the scan");
    finish();
}
END_TEST

/* As a node does it: the rows are read before the command is logged, and again if the apply thread would wait. */
static void run_cheaply(const char *what, uint32_t slot, struct command command)
{
    struct blob *encoded = command_encode(&command);
    ck_assert_ok(msg_check_needed_rows(rig.msg, slot, blob_bytes(encoded), why));
    ck_assert_ok(
        msg_read_missing(rig.msg, slot, blob_bytes(encoded), &(struct msg_missing){.is_slot_open = true}, 0, 1, why));
    blob_unref(encoded);
    msg_result_free(rig_apply(&rig, slot, &command));
    assert_cheap(what);
}

static void step_job(uint32_t slot, enum delete_job_step step, struct bytes user)
{
    struct command command = {.kind = COMMAND_DELETE_JOB};
    command.delete_job.step = (uint8_t)step;
    command.delete_job.job = step == DELETE_JOB_UNBLOCK ? BYTES_NONE : user;
    command.delete_job.selection.from_uid = step == DELETE_JOB_END ? BYTES_NONE : user;
    command.delete_job.blocks = step == DELETE_JOB_BEGIN;
    run_cheaply("a step of a job", slot, command);
}

START_TEST(a_job_reads_no_other_job)
{
    enum { BLOCKED = 2 * STEPS_MAX };
    uint32_t slot = rig_slot(channel_of("room"));
    char name[16];
    struct bytes user;
    begin();
    steps = memdisk_steps(rig.disk);
    for (uint32_t i = 0; i < BLOCKED; i++) {
        snprintf(name, sizeof(name), "u%u", i);
        user = bytes_of_string(name);
        step_job(slot, DELETE_JOB_BEGIN, user);
        step_job(slot, DELETE_JOB_END, user);
    }
    ask("a job", (struct msg_query){MSG_QUERY_DELETE_JOBS, .jobs = {slot, MSG_JOBS_WITH_IDS, &user, .ids_count = 1}},
        OK);
    struct msg_selected found;
    const struct msg_selection_query query = {.slot = slot, .selection.from_uid = user};
    ck_assert_ok(msg_get_selected(rig.msg, &query, &rig.arena, &found, why));
    ck_assert(found.is_blocked);
    assert_cheap("a user");
    /* The floor passes each job once, and the tombstones in the index of running jobs until the next purge. */
    store_snapshot_free(rig.store, pin);
    msg_result_free(
        rig_apply(&rig, slot, &(struct command){.kind = COMMAND_RAISE_FLOOR, .raise_floor.floor = rig.index[slot]}));
    rig_flush(&rig);
    ck_assert_ok(store_flush(rig.store, why));
    pin = store_snapshot_new(rig.store);
    steps = memdisk_steps(rig.disk);
    step_job(slot, DELETE_JOB_UNBLOCK, user);
    run_cheaply("the floor", slot, (struct command){.kind = COMMAND_RAISE_FLOOR, .raise_floor.floor = rig.index[slot]});
    ck_assert_uint_eq(all_jobs(rig.msg, slot, &rig.arena).count, BLOCKED - 1);
    finish();
}
END_TEST

/* The records of expiries go first. With a requested delete before them, its record goes too. */
START_TEST(no_read_of_the_delete_log_passes_the_removed_records)
{
    for (uint64_t requested = 0; requested <= 1; requested++) {
        begin();
        struct channel room = channel_of("room");
        uint32_t slot = rig_slot(room);
        rig_fill(&rig, "room", DELETED + LIVE);
        uint64_t floor = rig.index[slot] + DELETED;
        for (uint64_t seq = 1; seq <= DELETED + LIVE; seq++) {
            struct command expiry = {
                .kind = COMMAND_DELETE,
                .delete_ = {.channel = room, .ranges = &(struct range){seq, seq}, .ranges_count = 1}};
            if (seq > requested)
                expiry.delete_.origin.operator_name = bytes_of_string(DELETE_OPERATOR_RETENTION);
            msg_result_free(rig_apply(&rig, slot, &expiry));
        }
        rig_flush(&rig);
        store_snapshot_free(rig.store, pin);
        pin = store_snapshot_new(rig.store);

        /* The floor of requested deletes stays at 0 in the first round. */
        struct command raise = {.kind = COMMAND_RAISE_FLOOR, .raise_floor = {floor, .keeps_from = requested ? 0 : 1}};
        msg_result_free(rig_apply(&rig, slot, &raise));
        rig_flush(&rig);
        steps = memdisk_steps(rig.disk);

        const struct channel *channels[] = {NULL, &room};
        for (size_t i = 0; i < ARRAY_LEN(channels); i++) {
            struct msg_deletes page;
            struct msg_deletes_query query = {.slot = slot, .channel = channels[i]};
            ck_assert_ok(msg_list_deletes(rig.msg, &query, &rig.arena, &page, why));
            ck_assert_uint_eq(page.count, LIVE);
            assert_cheap("the first page");
        }

        struct msg_deletes_sum sum;
        ck_assert_ok(msg_sum_deletes(rig.msg, slot, 0, UINT64_MAX, UINT64_MAX, &sum, why));
        ck_assert_uint_eq(sum.count, LIVE);
        assert_cheap("the sum");

        struct msg_unproven unproven;
        ck_assert_int_eq(msg_find_unproven(rig.msg, slot, &unproven), OK);
        ck_assert_uint_eq(unproven.unapplied, floor + 1);
        ck_assert_uint_eq(unproven.unpurged, 1); /* the removed records have no proof */
        assert_cheap("the search for unproven deletes");
        finish();
    }
}
END_TEST

START_TEST(a_requested_delete_below_the_floor_is_still_read)
{
    begin();
    uint32_t slot = rig_slot(channel_of("room"));
    rig_fill(&rig, "room", LIVE);
    rig_delete(&rig, "room", 1, 1);
    struct command raise = {.kind = COMMAND_RAISE_FLOOR, .raise_floor = {rig.index[slot], .keeps_from = 1}};
    msg_result_free(rig_apply(&rig, slot, &raise));
    rig_flush(&rig);

    struct msg_deletes page;
    ck_assert_ok(msg_list_deletes(rig.msg, &(struct msg_deletes_query){.slot = slot}, &rig.arena, &page, why));
    ck_assert_uint_eq(page.count, 1);
    ck_assert_uint_eq(page.records[0].log_index, page.floor);
    finish();
}
END_TEST

Suite *suite_aged(void)
{
    return UNIT_SUITE("aged", 60, no_read_or_write_passes_the_deleted_rows,
                      a_deleted_seq_leads_to_the_first_record_that_has_it, forget_continues_where_it_has_stopped,
                      forget_begins_again_after_a_delete, a_scan_reads_ttls_only_where_there_are_some,
                      a_job_reads_no_other_job, no_read_of_the_delete_log_passes_the_removed_records,
                      a_requested_delete_below_the_floor_is_still_read);
}
