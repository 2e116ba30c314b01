/* SPDX-License-Identifier: Apache-2.0 */
/* The worst log entries that a client can cause. rig_apply fails if an entry exceeds its bound (msg/work.h). */
#include <stdio.h>
#include <string.h>

#include "msg/apply/senders.h"
#include "msg/jobs.h"
#include "store/jobs.h"
#include "transfer.h"
#include "unit.h"

Suite *suite_work(void);

enum { RANGES = 1000, MIB = 1 << 20 };
enum { LARGE_MESSAGES_PER_ENTRY = WORK_PAYLOAD_BYTES / MIB }; /* of append_large; an entry reads no more */
/* What an install may write in one batch: of delete records with their index, of tombstones, and for edits. */
enum { RECORDS_BATCH_BYTES = 2 * WORK_FLOOR_BYTES, TOMBSTONES_BATCH_BYTES = 3 * MIB, EDITS_BATCH_BYTES = 3 * MIB / 2 };
enum { JOB = 1, SECOND_JOB = 2 };

static struct pair pair;
static struct rig *const rig = &pair.leader;
static bool is_follower_up;
static char room[CHANNEL_ID_MAX_BYTES + 1];
static uint32_t slot;

static void begin(void)
{
    pair_open(&pair, /* seed */ 1, /* rocks */ false);
    is_follower_up = false;
    memset(room, 'r', CHANNEL_ID_MAX_BYTES);
    slot = rig_slot(channel_of(room));
}

static void end(void)
{
    (void)rig_check(rig, slot);
    pair_close(&pair);
}

/* The result is valid until the next call. */
static const struct msg_result *apply(struct command command)
{
    static struct msg_result *result;
    msg_result_free(result);
    if (is_follower_up)
        msg_result_free(rig_apply(&pair.follower, slot, &command));
    return result = rig_apply(rig, slot, &command);
}

static struct bytes name_of(uint32_t number, int len)
{
    char text[256];
    (void)snprintf(text, sizeof(text), "%0*u", len, number);
    return arena_copy(&rig->arena, bytes_of_string(text));
}

/* Returns another channel of the slot at each call. */
static struct channel next_channel(void)
{
    static uint32_t number;
    struct channel ret;
    do
        ret = channel_of(rig_text(rig, name_of(++number, CHANNEL_ID_MAX_BYTES)));
    while (rig_slot(ret) != slot);
    return ret;
}

static const struct msg_append_result *append(struct channel channel, const struct message_body *messages,
                                              const struct command_original *originals, uint32_t count)
{
    const struct command_part part = {channel, .messages = messages, .originals = originals, .messages_count = count};
    return apply((struct command){COMMAND_APPEND, .append = {&part, 1}})->appends;
}

static void append_large(const char *client_msg_no)
{
    static uint8_t payload[MIB];
    struct message_body message = message_of("", client_msg_no);
    message.payload = bytes_of(payload, sizeof(payload));
    ck_assert_int_eq(append(channel_of(room), &message, NULL, 1)->err, OK);
}

/* Deletes all but the first of every `width` seqs. Returns the number of commands. */
static uint32_t delete_ranges(uint32_t count, uint64_t width)
{
    struct range ranges[RANGES];
    for (uint32_t i = 0; i < count; i++)
        ranges[i] = (struct range){i * width + 2, (i + 1) * width};

    uint32_t commands = 0;
    for (uint32_t done = 0; done < count; commands++)
        done += apply((struct command){COMMAND_DELETE, .delete_ = {channel_of(room), ranges + done, count - done}})
                    ->deleted.ranges_count;
    return commands;
}

/* Each range has one message, and about 40 rows in the index of the delete log. */
static void delete_in_wide_holes(void)
{
    const uint64_t width = ORIGINAL_SEQ_MAX / (RANGES + 1);
    const struct message_body messages[] = {message_of("", NULL), message_of("text", NULL)};
    for (uint64_t i = 0; i < RANGES; i++) {
        const struct command_original originals[2] = {{.seq = i * width + 1, .end_seq = (i + 1) * width - 1}};
        ck_assert_int_eq(append(channel_of(room), messages, originals, 2)->err, OK);
    }
    ck_assert_uint_gt(delete_ranges(RANGES, width), 1);
}

/* Empties the delete log. Returns the number of commands. */
static uint32_t raise_floor(void)
{
    const struct command command = {COMMAND_RAISE_FLOOR, .raise_floor.floor = rig->index[slot]};
    uint32_t commands = 1;
    while (apply(command)->is_unfinished)
        commands++;

    struct msg_slot_state state;
    rig_flush(rig);
    ck_assert_ok(msg_get_slot_state(rig->msg, slot, &state, why));
    ck_assert_uint_eq(state.requested_floor, command.raise_floor.floor);
    ck_assert_uint_eq(state.delete_log_count, 0);
    return commands;
}

/* Brings the follower up to date. Returns the most that one chunk has written for each of its batches. */
static uint64_t install(enum msg_install_kind kind)
{
    struct transfer transfer;
    uint64_t most_bytes = 0;
    rig_flush(rig);
    rig_flush(&pair.follower);

    uint64_t base = kind == MSG_INSTALL_DELTA ? pair.follower.index[slot] : 0;
    transfer_begin(&transfer, &pair, slot, kind, base, /* max_rows */ 10000);
    while (!transfer.done) {
        struct store_stats before, after;
        store_stats(pair.follower.store, &before);
        transfer_step(&transfer);
        store_stats(pair.follower.store, &after);
        most_bytes = MAX(most_bytes, (after.written_bytes - before.written_bytes) / (after.writes - before.writes));
    }
    transfer_finish(&transfer);
    pair_compare(&pair, slot);
    return most_bytes;
}

START_TEST(wide_deletes_are_written_copied_and_removed_in_parts)
{
    begin();
    delete_in_wide_holes();
    ck_assert_uint_lt(install(MSG_INSTALL_FULL), RECORDS_BATCH_BYTES);

    /* The records go in several commands, and on the follower in several batches. */
    ck_assert_uint_gt(raise_floor(), 2);
    ck_assert_uint_lt(install(MSG_INSTALL_DELTA), RECORDS_BATCH_BYTES);
    end();
}
END_TEST

START_TEST(a_delete_counts_the_tombstones_of_short_ranges)
{
    /* Each range is too short for a range tombstone, so each message costs a row. */
    enum { WIDTH = 100, SHORT_RANGES = 3 * WORK_DELETE_ROWS / WIDTH };
    begin();
    pair_fill(&pair, room, SHORT_RANGES * WIDTH, /* both */ true);

    uint32_t commands = delete_ranges(SHORT_RANGES, WIDTH);

    ck_assert_uint_gt(commands, 1);
    ck_assert_uint_lt(install(MSG_INSTALL_DELTA), TOMBSTONES_BATCH_BYTES);
    end();
}
END_TEST

static uint64_t range_tombstones(struct rig *replica)
{
    struct store_stats stats;
    rig_flush(replica);
    store_stats(replica->store, &stats);
    return stats.range_tombstones_in_memtables;
}

START_TEST(range_tombstones_do_not_overlap)
{
    /* Both replicas have a long deleted range, with a range tombstone. */
    enum { MESSAGES = 1000, LONG_START = 400, LONG_END = 599, SHORT_RANGES = 100, RIGHT_SIDE = 700, SIDES = 2 };
    begin();
    pair_fill(&pair, room, MESSAGES, /* both */ true);
    pair_delete_one(&pair, room, LONG_START, LONG_END, /* both */ true);
    ck_assert_uint_eq(range_tombstones(rig), 1);

    /* A delete around it removes only the two new messages, also on a replica that catches up. */
    pair_delete_one(&pair, room, LONG_START - 1, LONG_END + 1, /* both */ false);
    ck_assert_uint_eq(range_tombstones(rig), 1);
    (void)install(MSG_INSTALL_DELTA); /* it begins with a flush, which resets the count */
    ck_assert_uint_eq(range_tombstones(&pair.follower), 0);

    /* Each side gets many short deleted ranges. To clear the channel, each side needs one tombstone for these, and one
     * for its messages. */
    for (uint64_t i = 1; i <= SHORT_RANGES; i++) {
        pair_delete_one(&pair, room, 2 * i, 2 * i, /* both */ false);
        pair_delete_one(&pair, room, RIGHT_SIDE + 2 * i, RIGHT_SIDE + 2 * i, /* both */ false);
    }
    pair_delete_one(&pair, room, 1, MESSAGES, /* both */ false);
    ck_assert_uint_eq(range_tombstones(rig), 1 + SIDES * 2);
    end();
}
END_TEST

START_TEST(the_messages_between_long_deleted_ranges_are_removed_in_parts)
{
    /* Long deleted ranges alternate with runs of messages that are just too short for a range tombstone. */
    enum { LONG_RANGE = 100, RUN = LONG_RANGE - 1, WIDTH = LONG_RANGE + RUN };
    enum { COMMANDS = 3, RUNS = COMMANDS * WORK_DELETE_ROWS / LONG_RANGE, LAST_SEQ = RUNS * WIDTH };
    begin();
    pair_fill(&pair, room, LAST_SEQ, /* both */ true);
    for (uint64_t seq = 1; seq < LAST_SEQ; seq += WIDTH)
        pair_delete_one(&pair, room, seq, seq + LONG_RANGE - 1, /* both */ true);

    uint32_t commands = 0;
    for (uint64_t done = 0; done < LAST_SEQ; commands++)
        done = rig_delete(rig, room, done + 1, LAST_SEQ).end_seq;

    ck_assert_uint_eq(commands, COMMANDS);
    ck_assert_uint_lt(install(MSG_INSTALL_DELTA), TOMBSTONES_BATCH_BYTES);
    end();
}
END_TEST

/* The odd seqs get small messages, and the even seqs large ones. */
static void append_small_and_large(uint32_t pairs)
{
    for (uint32_t i = 0; i < pairs; i++) {
        rig_fill(rig, room, 1);
        append_large(NULL);
    }
}

START_TEST(a_delete_counts_the_large_messages_that_it_reads)
{
    enum { LARGE = LARGE_MESSAGES_PER_ENTRY + 8 };
    begin();
    append_small_and_large(LARGE);

    uint32_t commands = delete_ranges(LARGE, /* width */ 2);

    ck_assert_uint_eq(commands, 2);
    end();
}
END_TEST

START_TEST(many_edited_messages_are_removed_in_parts)
{
    enum { COUNT = 3 * WORK_DELETE_EDITS };
    begin();
    rig_fill(rig, room, COUNT);
    for (uint64_t seq = 1; seq <= COUNT; seq++)
        (void)rig_edit(rig, room, seq, /* version */ 1, "new");
    (void)install(MSG_INSTALL_FULL);

    for (uint64_t done = 0; done < COUNT; done += WORK_DELETE_EDITS)
        ck_assert_uint_eq(rig_delete(rig, room, done + 1, COUNT).deleted_count, WORK_DELETE_EDITS);

    ck_assert_uint_lt(install(MSG_INSTALL_DELTA), EDITS_BATCH_BYTES);
    end();
}
END_TEST

static uint64_t most_reads_of_an_append(void)
{
    return msg_work_peak(rig->msg, COMMAND_APPEND).rows_read;
}

START_TEST(an_append_cannot_read_one_large_message_a_thousand_times)
{
    /* Each small message names the large one: by its number, and as an import by its seq. */
    enum { COUNT = 1000, FEW_READS = 5, READS_IN_BUDGET = LARGE_MESSAGES_PER_ENTRY + 18 };
    static struct message_body messages[COUNT];
    static struct command_original originals[COUNT];
    for (uint32_t i = 0; i < COUNT; i++) {
        messages[i] = message_of("small", "same");
        originals[i].seq = 1;
    }
    begin();
    rig->cache_channels = 0; /* a full cache would write the open batch */
    rig_reopen(rig);
    append_large("same");

    /* In the open batch it needs no read. But it may be in the store of another replica, which must agree. */
    ck_assert_int_eq(append(channel_of(room), messages, NULL, COUNT)->err, ERR_TOO_LARGE);
    ck_assert_uint_lt(most_reads_of_an_append(), FEW_READS);

    rig_flush(rig);
    ck_assert_int_eq(append(channel_of(room), messages, originals, COUNT)->err, ERR_TOO_LARGE);
    ck_assert_uint_lt(most_reads_of_an_append(), READS_IN_BUDGET);

    /* Without a seq, each message also reads its dedup row. */
    ck_assert_int_eq(append(channel_of(room), messages, NULL, COUNT)->err, ERR_TOO_LARGE);
    ck_assert_uint_lt(most_reads_of_an_append(), COUNT + READS_IN_BUDGET);

    /* One such message gets its proper answer. */
    ck_assert_int_eq(append(channel_of(room), messages, NULL, 1)->err, ERR_CLIENT_MSG_NO_REUSED);
    end();
}
END_TEST

START_TEST(the_longest_lists_of_channels_stay_within_their_bounds)
{
    /* Each message has the longest names, a ttl and a channel of its own. Together they nearly fill a command. */
    enum { PAYLOAD_BYTES = 3400 };
    static struct command_part parts[ENTRY_MESSAGES_MAX];
    static struct command_ttl ttls[DROP_TTLS_MAX];
    static uint8_t payload[PAYLOAD_BYTES];
    begin();
    const struct message_body message = {.payload = bytes_of(payload, sizeof(payload)),
                                         .from_uid = name_of(1, MESSAGE_FROM_UID_MAX_BYTES),
                                         .client_msg_no = name_of(1, MESSAGE_CLIENT_MSG_NO_MAX_BYTES),
                                         .expire_s = 1};
    for (uint32_t i = 0; i < DROP_TTLS_MAX; i++)
        ttls[i] = (struct command_ttl){next_channel(), .expires_ms = 1, .seq = 9};
    for (uint32_t i = 0; i < ENTRY_MESSAGES_MAX; i++)
        parts[i] = (struct command_part){ttls[i].channel, .messages = &message, .messages_count = 1};

    (void)apply((struct command){COMMAND_APPEND, .append = {parts, ENTRY_MESSAGES_MAX}});
    (void)apply((struct command){COMMAND_DROP_TTLS, .drop_ttls = {ttls, DROP_TTLS_MAX}});

    ck_assert_ok(msg_check_work(rig->msg, why));
    end();
}
END_TEST

START_TEST(the_longest_list_of_senders_stays_within_its_bound)
{
    /* The messages of these users are deleted. As many others follow as the command may have to read. */
    static struct message_body messages[DROP_SENDERS_MAX];
    static struct bytes users[DROP_SENDERS_MAX];
    begin();
    for (uint32_t i = 0; i < DROP_SENDERS_MAX; i++)
        messages[i].from_uid = users[i] = name_of(i, MESSAGE_FROM_UID_MAX_BYTES);
    (void)append(channel_of(room), messages, NULL, DROP_SENDERS_MAX);
    (void)rig_delete(rig, room, 1, DROP_SENDERS_MAX);
    rig_fill(rig, room, SENDERS_TAIL_MAX);

    (void)apply(
        (struct command){COMMAND_DROP_SENDERS,
                         .drop_senders = {channel_of(room), .through_seq = DROP_SENDERS_MAX, users, DROP_SENDERS_MAX}});

    ck_assert_uint_eq(msg_work_peak(rig->msg, COMMAND_DROP_SENDERS).rows_written, DROP_SENDERS_MAX);
    end();
}
END_TEST

START_TEST(forgetting_counts_the_size_of_records)
{
    /* The channel is empty, and has few but very large records. */
    enum { COMMANDS_MAX = 10 };
    begin();
    delete_in_wide_holes();
    (void)rig_delete_ranges(rig, room, &(struct range){1, ORIGINAL_SEQ_MAX}, 1, COMMAND_CLAMP);

    /* Each command stays within its bound, and still gets on. */
    const struct command forget = {COMMAND_FORGET, .forget = {channel_of(room), .planned_at = rig->index[slot]}};
    for (uint32_t commands = 0; !apply(forget)->deleted.logged; commands++)
        ck_assert_uint_lt(commands, COMMANDS_MAX);
    end();
}
END_TEST

static const struct msg_result *step(uint32_t job, enum delete_job_step what, struct selection selection)
{
    return apply(
        (struct command){COMMAND_DELETE_JOB, .delete_job = {(uint8_t)what, name_of(job, /* len */ 8), selection}});
}

START_TEST(old_jobs_are_removed_in_parts)
{
    begin();
    is_follower_up = true;
    for (uint32_t job = 0; job <= WORK_FLOOR_JOBS; job++) {
        (void)step(job, DELETE_JOB_BEGIN, (struct selection){0});
        (void)step(job, DELETE_JOB_END, (struct selection){0});
    }
    is_follower_up = false;

    ck_assert_uint_eq(raise_floor(), 2);

    ck_assert_uint_eq(all_jobs(rig->msg, slot, &rig->arena).count, 0);
    (void)install(MSG_INSTALL_DELTA);
    end();
}
END_TEST

START_TEST(old_proofs_are_removed_in_parts)
{
    /* Each proof covers the entry before it. */
    begin();
    rig_fill(rig, room, 1);
    for (uint32_t i = 0; i <= WORK_FLOOR_PROOFS; i++) {
        uint64_t last = rig->index[slot];
        (void)apply((struct command){COMMAND_PROOF, .proof = {.applied = last, .erased = last, .purged = last}});
    }

    ck_assert_uint_eq(raise_floor(), 2);

    end();
}
END_TEST

enum { CHANNELS_PER_END = WORK_JOB_USER_ROWS / SELECTION_USERS_MAX }; /* of leave_user_rows */

/* As many users as a job can have write in each channel. Their names are long, and differ in length. Their messages are
 * deleted. Returns the users. */
static struct selection leave_user_rows(uint32_t channels)
{
    static struct message_body messages[SELECTION_USERS_MAX];
    struct bytes names[SELECTION_USERS_MAX];
    for (uint32_t i = 0; i < SELECTION_USERS_MAX; i++)
        messages[i].from_uid = names[i] = name_of(i, 60 + (int)(i % 3));
    for (uint32_t i = 0; i < channels; i++) {
        struct channel channel = next_channel();
        (void)append(channel, messages, NULL, SELECTION_USERS_MAX);
        (void)apply((struct command){COMMAND_DELETE, .delete_ = {channel, &(struct range){1, SELECTION_USERS_MAX}, 1}});
    }
    return (struct selection){.from_uid = selection_join_users(names, SELECTION_USERS_MAX, &rig->arena)};
}

/* Proposes END as a leader does. Returns the number of commands. */
static uint32_t end_job(uint32_t job)
{
    struct selection after = {0};
    for (uint32_t commands = 1;; commands++) {
        const struct msg_result *result = step(job, DELETE_JOB_END, after);
        if (!result->is_unfinished)
            return commands;
        after = (struct selection){.from_uid = arena_copy(&rig->arena, result->job.last_user),
                                   .channel_type = type_filter_of(result->job.last_channel.type),
                                   .channel_id = arena_copy(&rig->arena, result->job.last_channel.id)};
    }
}

static uint32_t count_user_rows(void)
{
    uint32_t count = 0;
    rig_flush(rig);
    struct store_iter *iter = store_iter_user_channels(rig->store, NULL, slot, BYTES_NONE, (struct channel){0});
    while (store_iter_next(iter))
        count++;
    ck_assert_int_eq(store_iter_done(iter), OK);
    return count;
}

START_TEST(a_job_with_many_user_rows_ends_in_parts)
{
    enum { PARTS = 3, CHANNELS = (PARTS - 1) * CHANNELS_PER_END + 3 };
    begin();
    const struct selection users = leave_user_rows(CHANNELS);

    /* A job for other channels must examine the rows too, but leaves them. */
    struct selection elsewhere = users;
    elsewhere.channel_prefix = bytes_of_string("other");
    (void)step(JOB, DELETE_JOB_BEGIN, elsewhere);
    ck_assert_uint_eq(end_job(JOB), PARTS);
    ck_assert_uint_eq(count_user_rows(), CHANNELS * SELECTION_USERS_MAX);

    /* The next job removes them. A delta brings its first part, although the job has not ended. */
    (void)step(SECOND_JOB, DELETE_JOB_BEGIN, users);
    (void)install(MSG_INSTALL_FULL);
    ck_assert(step(SECOND_JOB, DELETE_JOB_END, (struct selection){0})->is_unfinished);
    (void)install(MSG_INSTALL_DELTA);

    /* A new leader does not know where the first END has stopped. */
    ck_assert_uint_eq(end_job(SECOND_JOB), PARTS - 1);
    ck_assert_uint_eq(count_user_rows(), 0);
    end();
}
END_TEST

/* The removed rows no longer lead to their channels, so the next purge of erasures must cover the whole slot. */
START_TEST(no_job_lists_its_channels_after_a_part_of_an_end)
{
    begin();
    struct selection users = leave_user_rows(CHANNELS_PER_END + 1);
    (void)step(JOB, DELETE_JOB_BEGIN, users);
    ck_assert(step(JOB, DELETE_JOB_END, (struct selection){0})->is_unfinished);
    rig_flush(rig);
    rig_reopen(rig);

    /* A second job removes the rest at once, and the first is cancelled. */
    (void)step(SECOND_JOB, DELETE_JOB_BEGIN, users);
    ck_assert_uint_eq(end_job(SECOND_JOB), 1);
    (void)step(JOB, DELETE_JOB_CANCEL, (struct selection){0});

    rig_flush(rig);
    struct store_iter *iter = store_iter_delete_jobs(rig->store, NULL, slot);
    for (int job = JOB; job <= SECOND_JOB; job++) {
        ck_assert(store_iter_next(iter));
        ck_assert(job_concerns_erasures(store_iter_delete_job(iter)));
        ck_assert(!store_iter_delete_job(iter)->lists_channels);
    }
    ck_assert_int_eq(store_iter_done(iter), OK);
    end();
}
END_TEST

START_TEST(users_without_rows_cost_no_reads)
{
    enum { FEW_READS = SELECTION_USERS_MAX / 50 };
    begin();
    const struct msg_selection_query query = {.slot = slot, .selection = leave_user_rows(/* channels */ 0)};
    (void)step(JOB, DELETE_JOB_BEGIN, query.selection);
    uint64_t reads_before = store_thread_reads();

    ck_assert_ok(msg_get_selected(rig->msg, &query, &rig->arena, &(struct msg_selected){0}, why));
    ck_assert_uint_eq(end_job(JOB), 1);

    ck_assert_uint_lt(store_thread_reads() - reads_before, FEW_READS);
    end();
}
END_TEST

START_TEST(a_plan_to_forget_leaves_users_to_the_next_one)
{
    /* The users of a channel fit into one command. But all names together exceed PLAN_USERS_MAX_BYTES. */
    enum { USERS = FORGET_USERS_MAX - 100, CHANNELS = 30 };
    static struct message_body messages[USERS];
    begin();
    for (uint32_t i = 0; i < USERS; i++)
        messages[i].from_uid = name_of(i, MESSAGE_FROM_UID_MAX_BYTES);
    for (uint32_t i = 0; i < CHANNELS; i++) {
        struct channel channel = next_channel();
        (void)append(channel, messages, NULL, USERS);
        (void)apply((struct command){COMMAND_DELETE, .delete_ = {channel, &(struct range){1, USERS}, 1}});
    }

    uint32_t plans = 0;
    for (struct msg_forgets plan; count_user_rows() > 0; plans++) {
        const struct msg_forgets_query query = {.slot = slot, .below_index = UINT64_MAX};
        ck_assert_ok(msg_plan_forgets(rig->msg, &query, &rig->arena, &plan, why));
        for (uint32_t i = 0; i < plan.count; i++)
            (void)apply((struct command){COMMAND_FORGET, .forget = plan.commands[i]});
    }

    ck_assert_uint_eq(plans, 2);
    end();
}
END_TEST

START_TEST(a_delete_does_not_guess_the_size_of_damaged_messages)
{
    enum { LARGE = LARGE_MESSAGES_PER_ENTRY + 1, FEW = 10, FIRST_LARGE_ROW = 1, ANY_BIT = 1000 };
    begin();
    append_small_and_large(LARGE);
    rig_flush(rig);
    ck_assert(memdisk_flip(rig->disk, STORE_MESSAGES, FIRST_LARGE_ROW, ANY_BIT));

    /* A healthy replica stops before the last range. One that went on would differ from it. */
    struct range ranges[LARGE];
    for (uint64_t i = 0; i < LARGE; i++)
        ranges[i] = (struct range){2 * i + 2, 2 * i + 2};
    struct blob *all = command_encode(&(struct command){COMMAND_DELETE, .delete_ = {channel_of(room), ranges, LARGE}});
    ck_assert_int_eq(msg_check_needed_rows(rig->msg, slot, blob_bytes(all), NULL), ERR_CORRUPT);
    blob_unref(all);

    /* A few ranges stay within the budget, whatever the size of the damaged message was. */
    ck_assert_uint_eq(delete_ranges(FEW, /* width */ 2), 1);
    end();
}
END_TEST

/* Pretends that the worst delete so far has done this work. */
static enum err check_with_peak(struct msg_work peak)
{
    rig->msg->work_peaks[COMMAND_DELETE] = peak;
    return msg_check_work(rig->msg, NULL);
}

/* All other tests of the bounds rely on this check. */
START_TEST(the_check_notices_each_kind_of_excess)
{
    const struct msg_work bound = msg_work_bound(COMMAND_DELETE);
    begin();

    ck_assert_int_eq(check_with_peak(bound), OK);
    ck_assert_int_eq(check_with_peak((struct msg_work){.rows_read = bound.rows_read + 1}), ERR_TOO_LARGE);
    ck_assert_int_eq(check_with_peak((struct msg_work){.rows_written = bound.rows_written + 1}), ERR_TOO_LARGE);
    ck_assert_int_eq(check_with_peak((struct msg_work){.bytes_written = bound.bytes_written + 1}), ERR_TOO_LARGE);

    end();
}
END_TEST

Suite *suite_work(void)
{
    return UNIT_SUITE(
        "work", 120, wide_deletes_are_written_copied_and_removed_in_parts,
        a_delete_counts_the_tombstones_of_short_ranges, range_tombstones_do_not_overlap,
        the_messages_between_long_deleted_ranges_are_removed_in_parts, a_delete_counts_the_large_messages_that_it_reads,
        many_edited_messages_are_removed_in_parts, an_append_cannot_read_one_large_message_a_thousand_times,
        the_longest_lists_of_channels_stay_within_their_bounds, the_longest_list_of_senders_stays_within_its_bound,
        forgetting_counts_the_size_of_records, old_jobs_are_removed_in_parts, old_proofs_are_removed_in_parts,
        a_job_with_many_user_rows_ends_in_parts, no_job_lists_its_channels_after_a_part_of_an_end,
        users_without_rows_cost_no_reads, a_plan_to_forget_leaves_users_to_the_next_one,
        a_delete_does_not_guess_the_size_of_damaged_messages, the_check_notices_each_kind_of_excess);
}
