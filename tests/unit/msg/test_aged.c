/* SPDX-License-Identifier: Apache-2.0 */
/* What a read or a command costs must not depend on how much was deleted. The cost is the number of rows that iterators
 * visit. An open snapshot keeps the removed rows, as RocksDB does until a compaction. */
#include "rig.h"

#include <stdio.h>

#include "msg/jobs.h"
#include "msg/retention.h"
#include "store/internal.h"
#include "unit.h"

Suite *suite_aged(void);

enum { DELETED = 2000, LIVE = 20, STEPS_MAX = 150 };

/* The order in which DELETED messages are deleted, one by one. */
enum pattern {
    FRONT,            /* from the oldest upwards */
    END,              /* from the newest downwards */
    MIDDLE_DOWN,      /* downwards, with live messages on both sides */
    SECOND,           /* every second one */
    SECOND_THEN_REST, /* every second one, and then those in between */
    PATTERNS
};

static struct rig rig;
static struct store_snapshot *pin;
static uint64_t steps_before; /* the visited rows that no longer count */

static uint32_t room_slot(void)
{
    return rig_slot(channel_of("room"));
}

static void begin(void)
{
    rig = (struct rig){0};
    rig_open_memory(&rig);
    pin = store_snapshot_new(rig.store);
}

static void finish(void)
{
    rig_check(&rig, room_slot());
    store_snapshot_free(rig.store, pin);
    rig_close(&rig);
}

/* From now on, the store keeps the removed rows that exist at this moment. */
static void pin_current_rows(void)
{
    rig_flush(&rig);
    store_snapshot_free(rig.store, pin);
    pin = store_snapshot_new(rig.store);
}

static void start_counting(void)
{
    rig_flush(&rig);
    steps_before = memdisk_steps(rig.disk);
}

static uint64_t visited_rows(void)
{
    rig_flush(&rig);
    return memdisk_steps(rig.disk) - steps_before;
}

/* Checks the cost of all that was done since the last call, or since start_counting. */
static void assert_cheap(const char *what)
{
    uint64_t visited = visited_rows();
    ck_assert_msg(visited <= STEPS_MAX, "%s has visited %llu rows", what, (unsigned long long)visited);
    start_counting();
}

/* Returns the seq of the n-th delete, from 1 to DELETED. */
static uint64_t nth_deleted_seq(enum pattern pattern, uint64_t n)
{
    if (pattern == FRONT)
        return n;
    if (pattern == END || pattern == MIDDLE_DOWN)
        return LIVE + DELETED + 1 - n;
    if (pattern == SECOND || n <= DELETED / 2)
        return 2 * n;
    return 2 * n - DELETED - 1;
}

/* Fills the room, and deletes by the pattern. Returns the seq of the last delete. */
static uint64_t age(enum pattern pattern)
{
    rig_fill(&rig, "room", (pattern == SECOND ? 2 * DELETED : DELETED) + (pattern == MIDDLE_DOWN ? 2 * LIVE : LIVE));
    pin_current_rows();

    uint64_t seq = 0;
    for (uint64_t n = 1; n <= DELETED; n++) {
        seq = nth_deleted_seq(pattern, n);
        rig_delete(&rig, "room", seq, seq);
    }
    start_counting();
    return seq;
}

static void ask(const char *what, struct msg_query query, enum err expected)
{
    struct msg_answer answer;
    ck_assert_int_eq(msg_ask(rig.msg, &query, &rig.arena, &answer, NULL), expected);
    if (expected == ERR_SEQ_DELETED)
        ck_assert_uint_ne(answer.delete_index, 0);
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

/* Each kind of read must be cheap. */
static void ask_everything(uint64_t deleted_seq)
{
    enum { HISTORY = 1 };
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
    ask_preview("a delete by time", (struct msg_delete_request){.form = MSG_DELETE_BY_TIME, .before_ms = INT64_MAX});

    struct msg_reader reader = {.channel = room, .read_seq = 1};
    struct msg_changes_query changes = {slot, HISTORY, &reader, .readers_count = 1, .limit = 10, .newest = true};
    ask("a first sync", (struct msg_query){MSG_QUERY_CHANGES, .changes = changes}, OK);
    reader = (struct msg_reader){room, {HISTORY, .index = rig.index[slot]}, .is_by_index = true};
    ask("a scan of a feed", (struct msg_query){MSG_QUERY_CHANGES, .changes = changes}, OK);

    struct msg_selection_query user = {.slot = slot, .wants = MSG_SELECTED_MESSAGES, .limit = 10};
    ask("the messages of a selection", (struct msg_query){MSG_QUERY_SELECTED, .selected = user}, OK);
}

/* Empties the cache first, so that the send must read the head. Returns the seq. */
static uint64_t send_cheaply(void)
{
    msg_free(rig.msg);
    rig.msg = msg_new(&(struct msg_options){.store = rig.store, .slot_count = RIG_SLOTS});
    uint64_t seq = rig_append(&rig, "room", message_of("new", NULL)).seq;
    assert_cheap("a send");
    return seq;
}

START_TEST(no_read_or_write_passes_the_deleted_rows)
{
    for (enum pattern pattern = 0; pattern < PATTERNS; pattern++) {
        begin();
        uint64_t deleted_seq = age(pattern);
        ask_everything(deleted_seq);

        send_cheaply();
        ask_everything(deleted_seq);

        /* The channel now ends with a short deleted range. */
        uint64_t seq = send_cheaply();
        rig_delete(&rig, "room", seq, seq);
        assert_cheap("a delete");
        ask_everything(deleted_seq);

        send_cheaply();
        ask_everything(deleted_seq);
        finish();
    }
}
END_TEST

START_TEST(a_deleted_seq_leads_to_the_first_record_that_has_it)
{
    /* The deletes overlap, and the last one only repeats. */
    enum { MESSAGES = 200 };
    static const struct range ranges[] = {{37, 37}, {10, 100}, {1, 80}, {64, 127}, {1, MESSAGES}, {1, MESSAGES}};
    uint64_t first_delete[MESSAGES + 1] = {0};
    begin();
    rig_fill(&rig, "room", MESSAGES);
    for (size_t i = 0; i < ARRAY_LEN(ranges); i++) {
        rig_delete(&rig, "room", ranges[i].start, ranges[i].end);
        for (uint64_t seq = ranges[i].start; seq <= ranges[i].end; seq++)
            if (first_delete[seq] == 0)
                first_delete[seq] = rig.index[room_slot()];
    }
    rig_flush(&rig);

    for (uint64_t seq = 1; seq <= MESSAGES; seq++) {
        uint64_t index = 0;
        enum err err =
            msg_get_message(rig.msg, channel_of("room"), seq, (struct hiding){0}, &rig.arena, NULL, &index, NULL, NULL);
        ck_assert_int_eq(err, ERR_SEQ_DELETED);
        ck_assert_uint_eq(index, first_delete[seq]);
    }
    finish();
}
END_TEST

enum { ROWS_PER_MESSAGE = 2 };

/* Each message leaves two rows for FORGET to change: a delete record and a dedup row. */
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
    enum { COUNT = 3 * WORK_FORGET_STEPS };
    begin();
    send_and_delete(1, COUNT);
    pin_current_rows();
    start_counting();

    while (!forget_some())
        continue;

    ck_assert_uint_le(visited_rows(), ROWS_PER_MESSAGE * COUNT + STEPS_MAX);
    finish();
}
END_TEST

START_TEST(forget_begins_again_after_a_delete)
{
    /* The first command does all records, and stops among the dedup rows. */
    enum { COUNT = WORK_FORGET_STEPS / ROWS_PER_MESSAGE + 300, LATER = 50 };
    begin();
    send_and_delete(1, COUNT);
    ck_assert(!forget_some());

    /* Some of the new dedup rows come before the place where it has stopped. */
    send_and_delete(COUNT + 1, COUNT + LATER);
    while (!forget_some())
        continue;

    struct store_iter *iter = store_iter_dedup(rig.store, NULL, room_slot());
    while (store_iter_next(iter))
        ck_assert(channel_is_equal(store_iter_channel(iter), CHANNEL_FORGOTTEN));
    ck_assert_int_eq(store_iter_done(iter), OK);
    finish();
}
END_TEST

START_TEST(a_scan_reads_ttls_only_where_there_are_some)
{
    /* Two of every hundred channels have a message with a ttl. */
    enum { CHANNELS = 500, EVERY = 100, WITH_TTL = 2, TTL_S = 60 };
    begin();
    for (uint32_t i = 0, number = 0; i < CHANNELS; i++) {
        struct message_body message = message_from("hi", "ann", NULL);
        message.expire_s = i % EVERY < WITH_TTL ? TTL_S : 0;
        ck_assert_int_eq(rig_append(&rig, rig_next_channel(&rig, room_slot(), "c", &number), message).err, OK);
    }
    start_counting();

    struct msg_expired found;
    const struct msg_expired_query query = {.slot = room_slot(), .now_ms = rig.time_ms, .scans = true};
    ck_assert_ok(msg_find_expired(rig.msg, &query, &rig.arena, &found, why));

    /* The scan visits the row of each channel, and little else. */
    ck_assert_uint_eq(found.count, CHANNELS / EVERY * WITH_TTL);
    ck_assert_uint_ge(visited_rows(), CHANNELS);
    ck_assert_uint_le(visited_rows(), CHANNELS + STEPS_MAX);
    finish();
}
END_TEST

/* As a node does it: the rows are read before the command is logged, and again if the apply thread would wait. */
static void run_cheaply(const char *what, uint32_t slot, struct command command)
{
    struct blob *encoded = command_encode(&command);
    ck_assert_ok(msg_check_needed_rows(rig.msg, slot, blob_bytes(encoded), why));
    const struct msg_missing all_rows = {.is_slot_open = true};
    ck_assert_ok(msg_read_missing(rig.msg, slot, blob_bytes(encoded), &all_rows, /* share */ 0, /* shares */ 1, why));
    blob_unref(encoded);

    rig_run(&rig, slot, command);
    assert_cheap(what);
}

/* The job has the name of its user, and blocks that user. */
static void step_job(uint32_t slot, enum delete_job_step step, struct bytes user)
{
    struct command command = {.kind = COMMAND_DELETE_JOB};
    command.delete_job.step = (uint8_t)step;
    command.delete_job.job = step == DELETE_JOB_UNBLOCK ? BYTES_NONE : user;
    command.delete_job.selection.from_uid = step == DELETE_JOB_END ? BYTES_NONE : user;
    command.delete_job.blocks = step == DELETE_JOB_BEGIN;
    run_cheaply("a step of a job", slot, command);
}

static struct command raising_floor_to(uint64_t floor, uint64_t keeps_from)
{
    return (struct command){.kind = COMMAND_RAISE_FLOOR, .raise_floor = {floor, keeps_from}};
}

enum { KEEPS_NO_REQUEST = 0, KEEPS_ALL_REQUESTS = 1 }; /* for keeps_from */

START_TEST(a_job_reads_no_other_job)
{
    /* Ended jobs stay, because they block their users. They are too many to read them all unnoticed. */
    enum { BLOCKED = 2 * STEPS_MAX };
    uint32_t slot = room_slot();
    char name[16];
    struct bytes user;
    begin();
    start_counting();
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
    rig_run(&rig, slot, raising_floor_to(rig.index[slot], KEEPS_NO_REQUEST));
    rig_flush(&rig);
    ck_assert_ok(store_flush(rig.store, why));
    pin = store_snapshot_new(rig.store);
    start_counting();

    /* After that, it visits only the job that has changed, and removes it. */
    step_job(slot, DELETE_JOB_UNBLOCK, user);
    run_cheaply("the floor", slot, raising_floor_to(rig.index[slot], KEEPS_NO_REQUEST));
    ck_assert_uint_eq(all_jobs(rig.msg, slot, &rig.arena).count, BLOCKED - 1);
    finish();
}
END_TEST

/* Deletes DELETED + LIVE messages one by one: the first `requested` as a client does, and the others as expiries. Then
 * the floor removes all but LIVE records. Returns the floor. */
static uint64_t age_delete_log(uint64_t requested, uint64_t keeps_from)
{
    rig_fill(&rig, "room", DELETED + LIVE);
    uint64_t floor = rig.index[room_slot()] + DELETED;
    for (uint64_t seq = 1; seq <= DELETED + LIVE; seq++) {
        struct command_delete one = {
            .channel = channel_of("room"), .ranges = &(struct range){seq, seq}, .ranges_count = 1};
        if (seq > requested)
            one.origin.operator_name = bytes_of_string(DELETE_OPERATOR_RETENTION);
        rig_run(&rig, room_slot(), (struct command){.kind = COMMAND_DELETE, .delete_ = one});
    }
    pin_current_rows();

    rig_run(&rig, room_slot(), raising_floor_to(floor, keeps_from));
    start_counting();
    return floor;
}

static void assert_delete_log_is_cheap(uint64_t floor)
{
    const struct channel room = channel_of("room");
    const struct channel *channels[] = {/* the whole slot */ NULL, &room};
    for (size_t i = 0; i < ARRAY_LEN(channels); i++) {
        struct msg_deletes page;
        struct msg_deletes_query query = {.slot = room_slot(), .channel = channels[i]};
        ck_assert_ok(msg_list_deletes(rig.msg, &query, &rig.arena, &page, why));
        ck_assert_uint_eq(page.count, LIVE);
        assert_cheap("the first page");
    }

    struct msg_deletes_sum sum;
    ck_assert_ok(msg_sum_deletes(rig.msg, room_slot(), 0, UINT64_MAX, UINT64_MAX, &sum, why));
    ck_assert_uint_eq(sum.count, LIVE);
    assert_cheap("the sum");

    struct msg_unproven unproven;
    ck_assert_int_eq(msg_find_unproven(rig.msg, room_slot(), &unproven), OK);
    ck_assert_uint_eq(unproven.unapplied, floor + 1);
    ck_assert_uint_eq(unproven.unpurged, 1); /* the removed records have no proof */
    assert_cheap("the search for unproven deletes");
}

START_TEST(no_read_of_the_delete_log_passes_the_removed_records)
{
    /* There are only expiries, and the floor of requested deletes stays at 0. */
    begin();
    assert_delete_log_is_cheap(age_delete_log(/* requested */ 0, KEEPS_ALL_REQUESTS));
    finish();

    /* A requested delete comes before the expiries, and its record goes too. */
    begin();
    assert_delete_log_is_cheap(age_delete_log(/* requested */ 1, KEEPS_NO_REQUEST));
    finish();
}
END_TEST

START_TEST(a_requested_delete_below_the_floor_is_still_read)
{
    begin();
    uint32_t slot = room_slot();
    rig_fill(&rig, "room", LIVE);
    rig_delete(&rig, "room", 1, 1);

    rig_run(&rig, slot, raising_floor_to(rig.index[slot], KEEPS_ALL_REQUESTS));
    rig_flush(&rig);

    struct msg_deletes page;
    ck_assert_ok(msg_list_deletes(rig.msg, &(struct msg_deletes_query){.slot = slot}, &rig.arena, &page, why));
    ck_assert_uint_eq(page.count, 1);
    ck_assert_uint_eq(page.records[0].log_index, page.floor);
    finish();
}
END_TEST

static const struct engine_ops *real_ops;
static uint32_t message_iters;

static struct engine_iter *counting_iter_new(struct engine *engine, const struct engine_snapshot *snapshot,
                                             enum store_family family, struct bytes lower, struct bytes upper,
                                             bool is_scan)
{
    message_iters += family == STORE_MESSAGES;
    return real_ops->iter_new(engine, snapshot, family, lower, upper, is_scan);
}

/* Returns how many iterators of messages it takes to read the state of the room, with empty caches. */
static uint32_t message_iters_of_room(void)
{
    rig_flush(&rig);
    rig_reopen(&rig);
    real_ops = rig.store->engine->ops;
    struct engine_ops ops = *real_ops;
    ops.iter_new = counting_iter_new;
    rig.store->engine->ops = &ops;

    struct msg_channel channel;
    message_iters = 0;
    ck_assert_ok(msg_get_channel(rig.msg, channel_of("room"), (struct hiding){0}, &rig.arena, &channel, why));
    rig.store->engine->ops = real_ops;
    return message_iters;
}

/* RocksDB would search for the last message through the removed rows of all channels before this one, in spite of the
 * iterator's bounds. The store in memory does not, so this test counts the iterators instead of their steps. */
START_TEST(a_deleted_channel_does_not_cost_by_the_number_of_others)
{
    rig = (struct rig){0};
    rig_open_memory(&rig);
    rig_fill(&rig, "room", LIVE);
    ck_assert_uint_gt(message_iters_of_room(), 0);
    rig_delete(&rig, "room", 1, LIVE);
    ck_assert_uint_eq(message_iters_of_room(), 0);
    rig_close(&rig);
}
END_TEST

Suite *suite_aged(void)
{
    return UNIT_SUITE("aged", 60, no_read_or_write_passes_the_deleted_rows,
                      a_deleted_seq_leads_to_the_first_record_that_has_it, forget_continues_where_it_has_stopped,
                      forget_begins_again_after_a_delete, a_scan_reads_ttls_only_where_there_are_some,
                      a_job_reads_no_other_job, no_read_of_the_delete_log_passes_the_removed_records,
                      a_requested_delete_below_the_floor_is_still_read,
                      a_deleted_channel_does_not_cost_by_the_number_of_others);
}
