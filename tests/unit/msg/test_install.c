/* SPDX-License-Identifier: Apache-2.0 */
/* Installs: what a delta and a full copy bring, what they refuse, and what crashes and bad disks do to them.
 * pair_transfer and pair_compare check that the follower has exactly the leader's rows. */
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

enum { ANY_SEED = 1 };     /* for tests without random commands */
enum { FEW_ROWS = 4 };     /* in a chunk, so that an install has many chunks */
enum { MEMBERS_SLOT = 0 }; /* it has the member table */

#define assert_reason_has(fault, words) ck_assert_msg(strstr((fault).text, words) != NULL, "%s", (fault).text)

static uint32_t room_slot(void)
{
    return rig_slot(channel_of(ROOM));
}

static uint64_t follower_index(const struct pair *pair)
{
    return pair->follower.index[room_slot()];
}

/* Begins an install of the room's slot. A delta has what the follower has missed. */
static void begin(struct transfer *transfer, struct pair *pair, enum msg_install_kind kind, uint32_t max_rows)
{
    uint64_t base = kind == MSG_INSTALL_DELTA ? follower_index(pair) : WITHOUT_BASE;
    transfer_begin(transfer, pair, room_slot(), kind, base, max_rows);
}

static void finish_and_compare(struct transfer *transfer, struct pair *pair)
{
    transfer_run(transfer);
    transfer_finish(transfer);
    pair_compare(pair, room_slot());
}

static void catch_up_by_delta(struct pair *pair)
{
    enum { CHUNK_ROWS_MAX = 7 };
    pair_transfer(pair, room_slot(), MSG_INSTALL_DELTA, follower_index(pair), CHUNK_ROWS_MAX);
}

static void catch_up_in_full(struct pair *pair, uint32_t slot)
{
    pair_transfer(pair, slot, MSG_INSTALL_FULL, WITHOUT_BASE, DEFAULT_CHUNK_LIMIT);
}

/* Random commands, of which the follower misses the last ones. Their seeds are such that a delta is possible. */
struct absence {
    uint64_t seed;
    uint32_t shared_commands, missed_commands;
    bool has_jobs;
};

static void open_after(struct pair *pair, struct absence absence)
{
    pair_open(pair, absence.seed, STORES_IN_MEMORY);
    pair->history.has_no_jobs = !absence.has_jobs;
    pair_run(pair, absence.shared_commands, TO_BOTH);
    rig_sync(&pair->follower);
    pair_run(pair, absence.missed_commands, TO_LEADER);
}

/* Sends a message with the client_msg_no "n0", "n1", and so on. */
static void append_numbered(struct pair *pair, const char *channel, const char *text, int number, bool both)
{
    char client_msg_no[16];
    snprintf(client_msg_no, sizeof(client_msg_no), "n%d", number);
    pair_append(pair, channel, message_of(text, client_msg_no), both);
}

static char *text_of_length(size_t length)
{
    return memset(alloc_zero(length + 1), 'x', length);
}

static struct msg_slot_state state_of(struct rig *rig)
{
    struct msg_slot_state state;
    ck_assert_ok(msg_get_slot_state(rig->msg, room_slot(), &state, why));
    return state;
}

static struct msg_install_sender *open_sender(struct pair *pair, uint32_t slot)
{
    struct msg_install_sender *sender;
    rig_flush(&pair->leader);
    ck_assert_ok(msg_install_sender_open(pair->leader.msg, slot, &sender, why));
    return sender;
}

static struct msg_install_sender *start_full_sender(struct pair *pair, uint32_t slot)
{
    struct msg_install_sender *sender = open_sender(pair, slot);
    ck_assert_ok(msg_install_sender_start(sender, MSG_INSTALL_FULL, WITHOUT_BASE, why));
    return sender;
}

/* Lets the sender read the chunk after `cursor`, and throws it away. */
static enum err try_chunk(struct msg_install_sender *sender, struct bytes cursor, uint32_t max_rows, struct why *why)
{
    struct chunk_out out = {0};
    struct buf next_cursor = BUF_INIT;
    bool is_done;
    enum err err =
        msg_install_sender_next(sender, cursor, max_rows, DEFAULT_CHUNK_LIMIT, &out, &next_cursor, &is_done, why);
    chunk_out_done(&out);
    buf_done(&next_cursor);
    return err;
}

/* Lets a new sender read all chunks of a full copy, up to the first error. */
static enum err try_full_copy(struct msg_install_sender *sender, struct why *why)
{
    struct buf cursor = BUF_INIT;
    enum err err = OK;
    for (bool is_done = false; err == OK && !is_done;) {
        struct chunk_out out = {0};
        struct buf next_cursor = BUF_INIT;
        err = msg_install_sender_next(sender, buf_bytes(&cursor), DEFAULT_CHUNK_LIMIT, DEFAULT_CHUNK_LIMIT, &out,
                                      &next_cursor, &is_done, why);
        chunk_out_done(&out);
        buf_done(&cursor);
        cursor = next_cursor;
    }
    buf_done(&cursor);
    return err;
}

static enum err offer_rows(struct transfer *transfer, struct chunk_rows rows)
{
    return msg_sink_rows(transfer->sink, &rows, &(struct why){0});
}

/* The sink must refuse this end, write nothing, and keep the mark of an unfinished install. */
static void assert_end_is_refused(struct transfer *transfer, struct chunk_end end)
{
    struct store_batch *batch = store_batch_new(transfer->to->store);
    ck_assert_int_eq(msg_sink_finish(transfer->sink, &end, batch, &(struct why){0}), ERR_CORRUPT);
    ck_assert_uint_eq(store_batch_count(batch), 0);
    ck_assert(rig_has_value(transfer->to, transfer->slot, STORE_SLOT_INSTALLING));
    store_batch_free(batch);
}

/* ---- what a delta brings ------------------------------------------------------------------------- */
static enum err try_read(struct rig *rig, uint64_t seq)
{
    struct msg_message message;
    uint64_t delete_index, applied_index;
    return msg_get_message(rig->msg, channel_of(ROOM), seq, (struct hiding){0}, &rig->arena, &message, &delete_index,
                           &applied_index, &(struct why){0});
}

/* The example of ARCHITECTURE.md. Fails with LETHE_MUTANT=delta_without_deletes. */
START_TEST(missed_delete_of_100_to_200_leaves_899)
{
    struct pair pair;
    pair_open(&pair, ANY_SEED, _i == STORES_ON_ROCKSDB);
    pair_fill(&pair, ROOM, 1000, TO_BOTH);
    pair_delete_one(&pair, ROOM, 100, 200, TO_LEADER);

    catch_up_by_delta(&pair);

    struct msg_channel channel;
    ck_assert_ok(
        msg_get_channel(pair.follower.msg, channel_of(ROOM), (struct hiding){0}, &pair.follower.arena, &channel, why));
    ck_assert_uint_eq(channel.message_count, 899);
    ck_assert_uint_eq(channel.last_seq, 1000);

    ck_assert_int_eq(try_read(&pair.follower, 99), OK);
    for (uint64_t seq = 100; seq <= 200; seq++)
        ck_assert_int_eq(try_read(&pair.follower, seq), ERR_SEQ_DELETED);
    ck_assert_int_eq(try_read(&pair.follower, 201), OK);
    pair_close(&pair);
}
END_TEST

START_TEST(delta_contains_every_form_of_delete)
{
    /* The follower has the messages 1 to 60, of which 20 to 29 and 50 are deleted. It misses 61 to 80. */
    static const struct range missed_deletes[] = {
        {20, 29}, /* an earlier delete again */
        {15, 35}, /* around it */
        {22, 25}, /* inside it */
        {30, 40}, /* right after it */
        {10, 19}, /* right before it */
        {49, 51}, /* around a single deleted message */
        {1, 1},   /* the first message */
        {41, 41}, /* one in the middle */
        {60, 60}, /* the follower's last one */
        {1, 60},  /* all that the follower has */
        {55, 80}, /* some that it has, and all that it has missed */
        {61, 80}, /* only those that it has missed */
        {71, 80}, /* the last of these */
        {1, 80},  /* everything */
    };
    for (size_t i = 0; i < ARRAY_LEN(missed_deletes); i++) {
        struct pair pair;
        pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
        pair_fill(&pair, ROOM, 60, TO_BOTH);
        pair_delete_one(&pair, ROOM, 20, 29, TO_BOTH);
        pair_delete_one(&pair, ROOM, 50, 50, TO_BOTH);

        pair_fill(&pair, ROOM, 20, TO_LEADER);
        pair_delete_one(&pair, ROOM, missed_deletes[i].start, missed_deletes[i].end, TO_LEADER);
        pair_fill(&pair, ROOM, 5, TO_LEADER);

        catch_up_by_delta(&pair);
        pair_close(&pair);
    }
}
END_TEST

START_TEST(sparse_deletes_with_equal_counts_are_told_apart)
{
    enum { DELETED = 20 };
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_fill(&pair, ROOM, 100, TO_BOTH);

    /* The leader deletes 11, 15, 19, ..., 87. */
    struct range ranges[DELETED];
    for (uint64_t i = 0; i < DELETED; i++)
        ranges[i] = (struct range){11 + 4 * i, 11 + 4 * i};
    pair_delete(&pair, ROOM, ranges, DELETED, TO_LEADER);

    /* At the same index the follower deletes 11, 16, 20, ..., 87: as many, with the same first and last seq. */
    for (uint64_t i = 1; i < DELETED - 1; i++)
        ranges[i].start = ranges[i].end = ranges[i].start + 1;
    struct command other_delete = {.kind = COMMAND_DELETE,
                                   .time_ms = pair.history.time_ms,
                                   .delete_ = {.channel = channel_of(ROOM),
                                               .ranges = ranges,
                                               .ranges_count = DELETED,
                                               .origin.operator_name = bytes_of_string("op")}};
    msg_result_free(rig_apply(&pair.follower, room_slot(), &other_delete));
    ck_assert(!hash128_is_equal(rig_check(&pair.leader, room_slot()), rig_check(&pair.follower, room_slot())));

    /* A later delta does not hide the difference. */
    struct transfer transfer;
    struct chunk_end end;
    pair_fill(&pair, ROOM, 1, TO_LEADER);
    begin(&transfer, &pair, MSG_INSTALL_DELTA, DEFAULT_CHUNK_LIMIT);
    transfer_run(&transfer);
    transfer_end_of(&transfer, &end);
    assert_end_is_refused(&transfer, end);
    transfer_drop(&transfer);

    /* A full copy repairs the follower. */
    catch_up_in_full(&pair, room_slot());
    pair_close(&pair);
}
END_TEST

START_TEST(seqs_go_on_after_a_missed_delete_of_the_newest_messages)
{
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_fill(&pair, ROOM, 50, TO_BOTH);
    pair_fill(&pair, ROOM, 10, TO_LEADER);
    pair_delete_one(&pair, ROOM, 41, 60, TO_LEADER);

    catch_up_by_delta(&pair);
    rig_reopen(&pair.follower);

    ck_assert_uint_eq(rig_append(&pair.follower, ROOM, message_of("new", NULL)).seq, 61);
    pair_close(&pair);
}
END_TEST

static void begin_generation(struct pair *pair, uint64_t window_ms)
{
    struct command command = {.kind = COMMAND_DEDUP_GENERATION, .dedup_generation = {.window_ms = window_ms}};
    pair_apply(pair, room_slot(), &command, TO_LEADER);
}

static void raise_floor(struct pair *pair, uint64_t floor)
{
    struct command command = {.kind = COMMAND_RAISE_FLOOR, .raise_floor = {.floor = floor}};
    pair_apply(pair, room_slot(), &command, TO_LEADER);
}

START_TEST(dedup_rows_of_deleted_messages_come_along)
{
    enum { LONG_WINDOW_MS = 1000 * 1000 };
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_append(&pair, ROOM, message_of("one", "n1"), TO_BOTH);

    /* While the follower is away, three messages of two generations are sent and deleted. */
    pair_append(&pair, ROOM, message_of("two", "n2"), TO_LEADER);
    pair_append(&pair, ROOM, message_of("three", "n3"), TO_LEADER);
    begin_generation(&pair, LONG_WINDOW_MS);
    pair_append(&pair, ROOM, message_of("four", "n4"), TO_LEADER);
    pair_delete_one(&pair, ROOM, 2, 4, TO_LEADER);
    pair_append(&pair, ROOM, message_of("five", "n5"), TO_LEADER);

    catch_up_by_delta(&pair);

    /* The follower recognizes a retry of each message. */
    static const struct {
        const char *payload, *client_msg_no;
        uint64_t seq;
        bool is_deleted;
    } retries[] = {
        {"one", "n1", .seq = 1},
        {"two", "n2", .seq = 2, .is_deleted = true},
        {"three", "n3", .seq = 3, .is_deleted = true},
        {"four", "n4", .seq = 4, .is_deleted = true},
        {"five", "n5", .seq = 5},
    };
    for (size_t i = 0; i < ARRAY_LEN(retries); i++) {
        struct msg_append_result result =
            rig_append(&pair.follower, ROOM, message_of(retries[i].payload, retries[i].client_msg_no));
        ck_assert(result.duplicate);
        ck_assert_uint_eq(result.seq, retries[i].seq);
        ck_assert_int_eq(result.deleted, retries[i].is_deleted);
    }
    pair_close(&pair);
}
END_TEST

START_TEST(dropped_generations_and_collected_records_go)
{
    enum { SHORT_WINDOW_MS = PAIR_COMMAND_GAP_MS / 2 };
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    for (int i = 0; i < 30; i++)
        append_numbered(&pair, ROOM, "text", i, TO_BOTH);
    pair_delete_one(&pair, ROOM, 3, 4, TO_BOTH);
    uint64_t first_delete_index = follower_index(&pair);
    pair_delete_one(&pair, ROOM, 8, 9, TO_BOTH);

    /* The leader drops all dedup rows and the record of the first delete. Then a client_msg_no is used again. */
    for (int i = 0; i < 3; i++)
        begin_generation(&pair, SHORT_WINDOW_MS);
    raise_floor(&pair, first_delete_index);
    append_numbered(&pair, ROOM, "text", 3, TO_LEADER);

    catch_up_by_delta(&pair);

    ck_assert_uint_eq(state_of(&pair.follower).dedup_rows, 1);
    ck_assert_uint_eq(state_of(&pair.follower).delete_log_count, 1);
    pair_close(&pair);
}
END_TEST

/* Each dedup row comes in the chunk after its message. */
START_TEST(messages_larger_than_a_chunk_arrive)
{
    enum { SMALL_CHUNK_BYTES = 1000 };
    char *text = text_of_length(WIRE_CHUNK_SOFT_BYTES * 3 / 2);
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    append_numbered(&pair, ROOM, text, 0, TO_BOTH);
    for (int i = 1; i < 5; i++)
        append_numbered(&pair, ROOM, text, i, TO_LEADER);

    catch_up_by_delta(&pair);

    /* They also arrive in a full copy, whose caller sets a lower limit. */
    struct transfer transfer;
    begin(&transfer, &pair, MSG_INSTALL_FULL, DEFAULT_CHUNK_LIMIT);
    transfer.max_bytes = SMALL_CHUNK_BYTES;
    finish_and_compare(&transfer, &pair);
    free(text);
    pair_close(&pair);
}
END_TEST

static void miss_deletes_of_even_seqs(struct pair *pair, uint64_t last_seq)
{
    struct range ranges[1000];
    uint32_t count = 0;
    for (uint64_t seq = 2; seq <= last_seq; seq += 2) {
        ranges[count++] = (struct range){seq, seq};
        if (count == ARRAY_LEN(ranges) || seq + 2 > last_seq) {
            pair_delete(pair, ROOM, ranges, count, TO_LEADER);
            count = 0;
        }
    }
}

/* One test has both deltas, because the second needs the result of the first, which takes long. */
START_TEST(many_deleted_ranges_go_in_steps)
{
    enum { SENDER_WINDOW = 65536 }; /* CHANGES_WINDOW of sender_delta.c */
    enum { SINK_BATCH = 10000 };    /* REMOVALS_PER_BATCH of sink_delta.c */
    enum { RANGES = 70000, MESSAGES = 2 * RANGES, CHUNK_ROWS_MAX = 5000, SEQS_PER_DELETE = 8000 };
    static_assert((int)RANGES > (int)SENDER_WINDOW, "the sender needs a second window");
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_fill(&pair, ROOM, MESSAGES, TO_BOTH);
    rig_sync(&pair.follower);

    /* The first delta has more deleted ranges than the sender keeps in memory. */
    miss_deletes_of_even_seqs(&pair, MESSAGES);
    pair_transfer(&pair, room_slot(), MSG_INSTALL_DELTA, follower_index(&pair), CHUNK_ROWS_MAX);

    /* The second has one range, which replaces nearly all of these. The sink needs several batches for it. */
    for (uint64_t start = 5; start + SEQS_PER_DELETE <= MESSAGES; start += SEQS_PER_DELETE)
        pair_delete_one(&pair, ROOM, start, start + SEQS_PER_DELETE - 1, TO_LEADER);
    struct transfer transfer;
    begin(&transfer, &pair, MSG_INSTALL_DELTA, DEFAULT_CHUNK_LIMIT);
    transfer_step(&transfer);
    uint32_t batches = memdisk_unsynced_batches(pair.follower.disk);
    ck_assert_uint_ge(batches, RANGES / SINK_BATCH);

    /* A crash in the middle of that range does no harm. */
    transfer_crash(&transfer, /* keep */ batches / 2);
    finish_and_compare(&transfer, &pair);
    pair_close(&pair);
}
END_TEST

/* Returns the number of rows that the follower's iterators visit to merge a delta of new messages. */
static uint64_t steps_to_merge(uint32_t missed_messages)
{
    struct pair pair;
    struct transfer transfer;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_fill(&pair, ROOM, 10, TO_BOTH);
    pair_fill(&pair, ROOM, missed_messages, TO_LEADER);
    begin(&transfer, &pair, MSG_INSTALL_DELTA, DEFAULT_CHUNK_LIMIT);

    uint64_t steps_before = memdisk_steps(pair.follower.disk);
    transfer_run(&transfer);
    uint64_t steps = memdisk_steps(pair.follower.disk) - steps_before;

    finish_and_compare(&transfer, &pair);
    pair_close(&pair);
    return steps;
}

START_TEST(the_sink_searches_a_channel_once_for_all_its_new_messages)
{
    ck_assert_uint_eq(steps_to_merge(500), steps_to_merge(1));
}
END_TEST

/* ---- what a full copy brings ---------------------------------------------------------------------- */
/* Fails with LETHE_MUTANT=merge_snapshot. */
START_TEST(full_replaces_all_that_was_there)
{
    struct pair pair, strangers;
    pair_open(&pair, /* seed */ 3, _i == STORES_ON_ROCKSDB);
    pair_run(&pair, 300, TO_LEADER);

    /* The follower gets another history, with channels, deleted ranges and records that the leader never had. */
    pair_open(&strangers, /* seed */ 4, _i == STORES_ON_ROCKSDB);
    pair_run(&strangers, 300, TO_LEADER);
    for (int i = 0; i < 20; i++) {
        char name[32];
        snprintf(name, sizeof(name), "foreign-%d", i);
        pair_fill(&strangers, name, 10, TO_LEADER);
        pair_delete_one(&strangers, name, 2, 3, TO_LEADER);
    }
    struct rig stranger = strangers.leader;
    strangers.leader = pair.follower;
    pair.follower = stranger;
    rig_flush(&pair.follower);

    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++)
        catch_up_in_full(&pair, slot);

    /* Its caches have nothing of that history either: further commands have the same effects on both. */
    pair_run(&pair, 100, TO_BOTH);
    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++)
        pair_compare(&pair, slot);
    pair_close(&pair);
    pair_close(&strangers);
}
END_TEST

START_TEST(a_full_copy_of_an_empty_slot_empties_the_follower)
{
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    rig_fill(&pair.follower, ROOM, 20);

    catch_up_in_full(&pair, room_slot());

    ck_assert_uint_eq(state_of(&pair.follower).channels_count, 0);
    pair_close(&pair);
}
END_TEST

/* ---- a leader that goes on ------------------------------------------------------------------------- */
static void install_while_the_leader_deletes(struct pair *pair, enum msg_install_kind kind)
{
    enum { CHUNK_ROWS_MAX = 10 };
    struct transfer transfer;
    struct buf at_begin = BUF_INIT, installed = BUF_INIT;
    begin(&transfer, pair, kind, CHUNK_ROWS_MAX);
    state_dump(&pair->leader, room_slot(), &at_begin);

    /* After each chunk, the leader deletes two messages and stores two more. */
    for (uint64_t seq = 1; !transfer.done; seq += 3) {
        transfer_step(&transfer);
        pair_delete_one(pair, ROOM, seq, seq + 1, TO_LEADER);
        pair_fill(pair, ROOM, 2, TO_LEADER);
        rig_flush(&pair->leader);
    }
    transfer_finish(&transfer);

    /* The follower has the state at which the install began. The next delta brings the rest. */
    state_dump(&pair->follower, room_slot(), &installed);
    ck_assert_str_eq(buf_string(&installed), buf_string(&at_begin));
    catch_up_by_delta(pair);
    buf_done(&at_begin);
    buf_done(&installed);
}

START_TEST(deletes_during_an_install_come_with_the_next_delta)
{
    struct pair pair;
    pair_open(&pair, ANY_SEED, _i == STORES_ON_ROCKSDB);
    pair_fill(&pair, ROOM, 300, TO_BOTH);
    pair_fill(&pair, ROOM, 100, TO_LEADER);

    install_while_the_leader_deletes(&pair, MSG_INSTALL_DELTA);
    install_while_the_leader_deletes(&pair, MSG_INSTALL_FULL);
    pair_close(&pair);
}
END_TEST

/* ---- the member table ------------------------------------------------------------------------------ */
/* A table with a single node, which is made from the table with expected_revision. */
struct table {
    uint64_t node, expected_revision;
};

/* The command borrows from *memory. */
static struct command command_of_table(struct table table, struct buf *memory)
{
    struct members members = {.replica_count = 3};
    members_insert(&members, table.node)->state = MEMBERS_ACTIVE;
    members_encode(memory, &members);
    members_done(&members);
    return (struct command){.kind = COMMAND_MEMBERS,
                            .members = {.expected_revision = table.expected_revision, .table = buf_bytes(memory)}};
}

static void put_table(struct pair *pair, struct table table, bool both)
{
    struct buf memory = BUF_INIT;
    struct command command = command_of_table(table, &memory);
    pair_apply(pair, MEMBERS_SLOT, &command, both);
    buf_done(&memory);
}

static void assert_has_table(struct rig *rig, struct table table)
{
    struct store_value value;
    struct bytes bytes;
    store_value_init(&value);
    ck_assert_int_eq(store_get_slot_value(rig->store, NULL, MEMBERS_SLOT, STORE_SLOT_MEMBERS, &value, &bytes), OK);

    struct reader reader = reader_of(bytes);
    uint64_t revision = reader_le64(&reader);
    ck_assert_uint_eq(revision, table.expected_revision + 1);

    struct members members;
    ck_assert_ok(members_decode(reader_bytes(&reader, reader_left(&reader)), &members, why));
    ck_assert_ptr_nonnull(members_find(&members, table.node));
    members_done(&members);
    store_value_done(&value);
}

START_TEST(the_table_of_nodes_comes_along)
{
    const struct table first = {.node = 1}, second = {.node = 2, .expected_revision = 1},
                       third = {.node = 3, .expected_revision = 2};
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    put_table(&pair, first, TO_BOTH);

    put_table(&pair, second, TO_LEADER);
    pair_transfer(&pair, MEMBERS_SLOT, MSG_INSTALL_DELTA, pair.follower.index[MEMBERS_SLOT], FEW_ROWS);
    assert_has_table(&pair.follower, second);

    put_table(&pair, third, TO_LEADER);
    pair_transfer(&pair, MEMBERS_SLOT, MSG_INSTALL_FULL, WITHOUT_BASE, FEW_ROWS);
    assert_has_table(&pair.follower, third);
    pair_close(&pair);
}
END_TEST

struct table_result {
    enum err err;
    uint64_t revision;
};

static struct table_result try_table(struct rig *rig, uint32_t slot, uint64_t expected_revision)
{
    struct buf memory = BUF_INIT;
    struct command command = command_of_table((struct table){.node = 1, expected_revision}, &memory);
    struct msg_result *result = rig_apply(rig, slot, &command);
    struct table_result ret = {result->members_err, result->members_revision};
    msg_result_free(result);
    buf_done(&memory);
    rig_check(rig, slot);
    return ret;
}

START_TEST(a_table_made_from_another_one_is_refused)
{
    struct rig rig = {0};
    rig_open_memory(&rig);

    /* There is no revision 1 yet. */
    struct table_result result = try_table(&rig, MEMBERS_SLOT, /* expected_revision */ 1);
    ck_assert_int_eq(result.err, ERR_CONFLICT);
    ck_assert_uint_eq(result.revision, 0);

    result = try_table(&rig, MEMBERS_SLOT, /* expected_revision */ 0);
    ck_assert_int_eq(result.err, OK);
    ck_assert_uint_eq(result.revision, 1);

    /* Only one table can be the first. */
    result = try_table(&rig, MEMBERS_SLOT, /* expected_revision */ 0);
    ck_assert_int_eq(result.err, ERR_CONFLICT);
    ck_assert_uint_eq(result.revision, 1);

    /* The revision outlives a restart. */
    rig_reopen(&rig);
    result = try_table(&rig, MEMBERS_SLOT, /* expected_revision */ 1);
    ck_assert_int_eq(result.err, OK);
    ck_assert_uint_eq(result.revision, 2);
    rig_close(&rig);
}
END_TEST

START_TEST(another_slot_refuses_a_table)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    ck_assert_int_eq(try_table(&rig, MEMBERS_SLOT, /* expected_revision */ 0).err, OK);

    struct table_result result = try_table(&rig, MEMBERS_SLOT + 1, /* expected_revision */ 0);

    ck_assert_int_eq(result.err, ERR_CONFLICT);
    ck_assert_uint_eq(result.revision, 0);
    rig_close(&rig);
}
END_TEST

/* ---- which install may begin ----------------------------------------------------------------------- */
static struct msg_install_sender_estimate estimate_since(struct pair *pair, uint64_t base)
{
    struct msg_install_sender_estimate estimate;
    struct msg_install_sender *sender = open_sender(pair, room_slot());
    ck_assert_ok(msg_install_sender_estimate(sender, base, &estimate, why));
    msg_install_sender_close(sender);
    return estimate;
}

static enum err try_delta_since(struct pair *pair, uint64_t base)
{
    struct msg_install_sender *sender = open_sender(pair, room_slot());
    enum err err = msg_install_sender_start(sender, MSG_INSTALL_DELTA, base, &(struct why){0});
    msg_install_sender_close(sender);
    return err;
}

START_TEST(delta_below_the_floor_is_refused)
{
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_fill(&pair, ROOM, 20, TO_BOTH);

    /* The follower misses a delete, whose record the leader then drops. */
    pair_delete_one(&pair, ROOM, 3, 4, TO_LEADER);
    uint64_t floor = pair.leader.index[room_slot()];
    raise_floor(&pair, floor);

    struct msg_install_sender_estimate estimate = estimate_since(&pair, follower_index(&pair));
    ck_assert(!estimate.delta_possible);
    ck_assert_uint_eq(estimate.delta_bytes, UINT64_MAX);
    ck_assert_int_eq(try_delta_since(&pair, follower_index(&pair)), ERR_CONFLICT);

    /* One entry more would have been enough. */
    ck_assert(estimate_since(&pair, floor).delta_possible);
    pair_close(&pair);
}
END_TEST

START_TEST(a_delta_from_beyond_the_leaders_index_is_refused)
{
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_fill(&pair, ROOM, 20, TO_LEADER);

    ck_assert_int_eq(try_delta_since(&pair, pair.leader.index[room_slot()] + 1), ERR_CONFLICT);
    pair_close(&pair);
}
END_TEST

struct offer {
    enum msg_install_kind kind;
    uint64_t base, target;
};

/* Begins an install, and leaves it unfinished. */
static enum err try_begin(struct rig *rig, struct offer offer)
{
    struct msg_sink_options options = {.slot = room_slot(),
                                       .kind = offer.kind,
                                       .base = offer.base,
                                       .target = {.term = 1, .index = offer.target},
                                       .marker = bytes_of_string("m")};
    struct msg_sink *sink;
    struct store_batch *batch = store_batch_new(rig->store);
    enum err err = msg_sink_begin(rig->msg, &options, batch, &sink, &(struct why){0});
    if (err == OK) {
        ck_assert_ok(store_write(rig->store, batch, /* sync */ true, why));
        msg_sink_free(sink);
    }
    store_batch_free(batch);
    return err;
}

enum { APPLIED = 10, LATER = APPLIED + 5 };

static void open_with_applied_entries(struct rig *rig)
{
    rig_open_memory(rig);
    for (int i = 0; i < APPLIED; i++)
        rig_fill(rig, ROOM, 5);
}

START_TEST(a_delta_begins_only_if_the_applied_index_is_between_base_and_target)
{
    struct rig rig = {0};
    open_with_applied_entries(&rig);

    const struct offer leaves_a_gap = {MSG_INSTALL_DELTA, .base = APPLIED + 1, .target = LATER};
    ck_assert_int_eq(try_begin(&rig, leaves_a_gap), ERR_CONFLICT);

    const struct offer goes_back = {MSG_INSTALL_DELTA, .base = 2, .target = APPLIED - 1};
    ck_assert_int_eq(try_begin(&rig, goes_back), ERR_CONFLICT);

    const struct offer fits = {MSG_INSTALL_DELTA, .base = APPLIED, .target = LATER};
    ck_assert_int_eq(try_begin(&rig, fits), OK);
    rig_close(&rig);
}
END_TEST

START_TEST(a_full_copy_replaces_an_unfinished_delta_with_a_later_target)
{
    struct rig rig = {0};
    open_with_applied_entries(&rig);
    ck_assert_int_eq(try_begin(&rig, (struct offer){MSG_INSTALL_DELTA, .base = APPLIED, .target = LATER}), OK);

    ck_assert_int_eq(try_begin(&rig, (struct offer){MSG_INSTALL_FULL, .target = APPLIED}), OK);
    rig_close(&rig);
}
END_TEST

START_TEST(only_a_full_copy_replaces_an_unfinished_full_copy)
{
    struct rig rig = {0};
    open_with_applied_entries(&rig);
    ck_assert_int_eq(try_begin(&rig, (struct offer){MSG_INSTALL_FULL, .target = APPLIED}), OK);

    ck_assert_int_eq(try_begin(&rig, (struct offer){MSG_INSTALL_DELTA, .base = 0, .target = LATER}), ERR_CONFLICT);
    ck_assert_int_eq(try_begin(&rig, (struct offer){MSG_INSTALL_FULL, .target = LATER}), OK);
    rig_close(&rig);
}
END_TEST

/* ---- crashes. In the tests of both kinds, _i is the kind ------------------------------------------- */
static uint64_t next_chunk_of(const struct transfer *transfer)
{
    struct msg_sink_info info;
    msg_sink_info(transfer->sink, &info);
    return info.next_number;
}

static uint64_t stored_applied_index(struct rig *rig)
{
    struct row_applied applied;
    ck_assert_int_eq(store_get_applied(rig->store, NULL, room_slot(), &applied), OK);
    return applied.index;
}

/* Fails with LETHE_MUTANT=no_marker. */
START_TEST(an_install_continues_after_a_crash_at_every_chunk)
{
    enum { CHUNK_ROWS_MAX = 3, CHUNKS_MIN = 11 };
    enum msg_install_kind kind = (enum msg_install_kind)_i;
    struct pair pair;
    open_after(&pair, (struct absence){.seed = 21, .shared_commands = 200, .missed_commands = 80});
    ck_assert_uint_le(state_of(&pair.leader).floor, follower_index(&pair));

    struct transfer transfer;
    uint64_t applied_meanwhile = kind == MSG_INSTALL_DELTA ? follower_index(&pair) : 0;
    begin(&transfer, &pair, kind, CHUNK_ROWS_MAX);

    uint64_t chunk = 0;
    for (bool was_last = false; !was_last; chunk++) {
        /* A chunk without a sync is lost. The follower still knows that its install is unfinished. */
        transfer_step(&transfer);
        transfer_crash(&transfer, LOSE_UNSYNCED);
        ck_assert(rig_has_value(&pair.follower, room_slot(), STORE_SLOT_INSTALLING));
        ck_assert_uint_eq(next_chunk_of(&transfer), chunk);
        ck_assert_uint_eq(stored_applied_index(&pair.follower), applied_meanwhile);

        /* With a sync it stays. */
        transfer_step(&transfer);
        was_last = transfer.done;
        rig_sync(&pair.follower);
        transfer_crash(&transfer, LOSE_UNSYNCED);
        ck_assert_uint_eq(next_chunk_of(&transfer), chunk + 1);
    }
    ck_assert_uint_ge(chunk, CHUNKS_MIN);

    transfer_finish(&transfer);
    pair_compare(&pair, room_slot());
    pair_close(&pair);
}
END_TEST

/* ---- the end of an install ------------------------------------------------------------------------- */
static const struct absence with_jobs = {.seed = 5, .shared_commands = 100, .missed_commands = 60, .has_jobs = true};

/* Fails with LETHE_MUTANT=early_end_ok. */
START_TEST(an_end_before_the_last_chunk_is_refused)
{
    struct pair pair;
    struct transfer transfer;
    struct msg_install_sender_info leader;
    open_after(&pair, with_jobs);
    begin(&transfer, &pair, (enum msg_install_kind)_i, FEW_ROWS);
    msg_install_sender_info(transfer.sender, &leader);

    /* Each early end has the right target and digest, and the number of the chunks so far. */
    while (!transfer.done) {
        struct chunk_end early = {.number = next_chunk_of(&transfer),
                                  .target = {.term = leader.applied_term, .index = leader.applied_index},
                                  .digest = leader.digest,
                                  .counts_count = STORE_FAMILIES};
        assert_end_is_refused(&transfer, early);
        transfer_step(&transfer);
    }

    finish_and_compare(&transfer, &pair);
    pair_close(&pair);
}
END_TEST

START_TEST(an_end_with_another_target_digest_or_count_is_refused)
{
    struct pair pair;
    struct transfer transfer;
    struct chunk_end right;
    open_after(&pair, with_jobs);
    begin(&transfer, &pair, (enum msg_install_kind)_i, FEW_ROWS);
    transfer_run(&transfer);
    transfer_end_of(&transfer, &right);

    struct chunk_end wrong[] = {right, right, right, right, right, right};
    wrong[0].target.index++;
    wrong[1].target.term++;
    wrong[2].digest.low ^= 1;
    wrong[3].counts[STORE_MESSAGES]++;
    wrong[4].counts_count--;
    wrong[5].number++;
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++)
        assert_end_is_refused(&transfer, wrong[i]);

    /* The right end is still accepted. */
    finish_and_compare(&transfer, &pair);
    pair_close(&pair);
}
END_TEST

START_TEST(the_sender_makes_no_end_before_its_last_chunk)
{
    struct pair pair;
    struct transfer transfer;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_fill(&pair, ROOM, 2 * FEW_ROWS, TO_LEADER);
    begin(&transfer, &pair, (enum msg_install_kind)_i, FEW_ROWS);
    transfer_step(&transfer);

    struct chunk_end end;
    struct why fault = {0};
    ck_assert_int_eq(msg_install_sender_end(transfer.sender, buf_bytes(&transfer.cursor), &end, &fault),
                     ERR_BAD_FORMAT);
    transfer_drop(&transfer);
    pair_close(&pair);
}
END_TEST

/* ---- invalid chunks and cursors -------------------------------------------------------------------- */
static struct chunk_rows with_cursor(struct chunk_rows rows, struct bytes cursor)
{
    rows.cursor = cursor;
    return rows;
}

static void assert_damaged_rows_are_refused(struct transfer *transfer, struct chunk_rows right)
{
    struct chunk_rows cut_off = right;
    cut_off.rows.len--;
    ck_assert_int_eq(offer_rows(transfer, cut_off), ERR_CORRUPT);

    /* The last byte belongs to the checksum of the last row. */
    struct buf copy = BUF_INIT;
    struct chunk_rows flipped = right;
    buf_append_bytes(&copy, right.rows);
    copy.data[copy.len - 1] ^= 1;
    flipped.rows = buf_bytes(&copy);
    ck_assert_int_eq(offer_rows(transfer, flipped), ERR_CORRUPT);
    buf_done(&copy);
}

START_TEST(bad_chunks_change_nothing)
{
    struct pair pair;
    struct transfer transfer;
    struct buf previous_cursor = BUF_INIT;
    open_after(&pair, (struct absence){.seed = 6, .shared_commands = 100, .missed_commands = 60});
    begin(&transfer, &pair, (enum msg_install_kind)_i, FEW_ROWS);

    /* Before each chunk, the sink gets bad forms of it. */
    while (!transfer.done) {
        struct chunk chunk;
        transfer_make(&transfer, &chunk);

        struct chunk_rows after_a_gap = chunk.rows;
        after_a_gap.number++;
        ck_assert_int_eq(offer_rows(&transfer, after_a_gap), ERR_IGNORED);
        ck_assert_int_eq(offer_rows(&transfer, with_cursor(chunk.rows, BYTES_NONE)), ERR_CORRUPT);
        if (chunk.rows.count > 0) {
            ck_assert_int_eq(offer_rows(&transfer, with_cursor(chunk.rows, buf_bytes(&previous_cursor))), ERR_CORRUPT);
            assert_damaged_rows_are_refused(&transfer, chunk.rows);
        }

        ck_assert_ok(msg_sink_rows(transfer.sink, &chunk.rows, why));
        buf_clear(&previous_cursor);
        buf_append_bytes(&previous_cursor, chunk.rows.cursor);
    }

    finish_and_compare(&transfer, &pair);
    buf_done(&previous_cursor);
    pair_close(&pair);
}
END_TEST

START_TEST(rows_of_another_slot_are_refused)
{
    struct pair pair;
    struct transfer transfer;
    pair_open(&pair, /* seed */ 6, STORES_IN_MEMORY);
    pair_run(&pair, 100, TO_LEADER);
    transfer_begin(&transfer, &pair, /* slot */ 0, MSG_INSTALL_FULL, WITHOUT_BASE, FEW_ROWS);

    struct chunk chunk;
    msg_install_sender_close(transfer.sender);
    transfer.sender = start_full_sender(&pair, /* slot */ 1);
    transfer_make(&transfer, &chunk);

    struct why fault = {0};
    ck_assert_int_eq(msg_sink_rows(transfer.sink, &chunk.rows, &fault), ERR_CORRUPT);
    assert_reason_has(fault, "another slot");
    transfer_drop(&transfer);
    pair_close(&pair);
}
END_TEST

/* The follower would store rows that are newer than the target that it has noted. */
START_TEST(a_chunk_of_a_later_snapshot_is_refused)
{
    struct pair pair;
    struct transfer transfer;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_fill(&pair, ROOM, 3, TO_BOTH);
    pair_fill(&pair, ROOM, 3, TO_LEADER);
    begin(&transfer, &pair, MSG_INSTALL_DELTA, DEFAULT_CHUNK_LIMIT);

    /* The chunk comes from a sender with the same base, which has one more entry. */
    struct chunk chunk;
    struct msg_install_sender *right_sender = transfer.sender;
    pair_fill(&pair, ROOM, 3, TO_LEADER);
    transfer.sender = open_sender(&pair, room_slot());
    ck_assert_ok(msg_install_sender_start(transfer.sender, MSG_INSTALL_DELTA, follower_index(&pair), why));
    transfer_make(&transfer, &chunk);

    ck_assert_int_eq(offer_rows(&transfer, chunk.rows), ERR_CORRUPT);
    ck_assert_uint_eq(next_chunk_of(&transfer), 0);
    msg_install_sender_close(right_sender);
    transfer_drop(&transfer);
    pair_close(&pair);
}
END_TEST

START_TEST(a_sender_refuses_a_cursor_that_is_not_its_own)
{
    struct pair pair;
    struct transfer earlier;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_fill(&pair, ROOM, 2 * FEW_ROWS, TO_LEADER);
    begin(&earlier, &pair, MSG_INSTALL_FULL, FEW_ROWS);
    transfer_step(&earlier);

    pair_fill(&pair, ROOM, 1, TO_LEADER);
    struct msg_install_sender *later = start_full_sender(&pair, room_slot());

    struct why fault = {0};
    ck_assert_int_eq(try_chunk(later, buf_bytes(&earlier.cursor), FEW_ROWS, &fault), ERR_BAD_FORMAT);
    ck_assert_int_eq(try_chunk(later, bytes_of_string("nonsense"), FEW_ROWS, &fault), ERR_BAD_FORMAT);
    msg_install_sender_close(later);
    transfer_drop(&earlier);
    pair_close(&pair);
}
END_TEST

/* ---- rows with a correct checksum that no node could have written ---------------------------------- */
/* Encodes a row of ROOM, but with a channel id that is extra_id_bytes longer. */
static void forge_row(struct store_row row, size_t extra_id_bytes, struct buf *ret_key, struct buf *ret_value)
{
    struct buf key = BUF_INIT;
    row.slot = room_slot();
    store_row_encode(&row, &key, ret_value);

    const uint8_t *id = memmem(key.data, key.len, ROOM, strlen(ROOM));
    size_t id_at = id == NULL ? 0 : (size_t)(id - key.data);
    buf_append(ret_key, key.data, id_at);
    for (size_t i = 0; i < extra_id_bytes; i++)
        buf_put_u8(ret_key, 'x');
    buf_append(ret_key, key.data + id_at, key.len - id_at);

    ret_value->len -= RECORD_CRC_BYTES;
    record_seal(ret_value, row.family, buf_bytes(ret_key));
    buf_done(&key);
}

/* Sends a forged row as the first chunk of a delta. */
static void assert_row_is_refused(struct store_row row, size_t extra_id_bytes)
{
    struct pair pair;
    struct transfer transfer;
    struct chunk chunk;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_fill(&pair, ROOM, 3, TO_LEADER);
    begin(&transfer, &pair, MSG_INSTALL_DELTA, DEFAULT_CHUNK_LIMIT);
    transfer_make(&transfer, &chunk);

    struct buf key = BUF_INIT, value = BUF_INIT;
    struct chunk_out out = {0};
    forge_row(row, extra_id_bytes, &key, &value);
    ck_assert(chunk_out_add(&out, &(struct chunk_row){(uint8_t)row.family, buf_bytes(&key), buf_bytes(&value)}));
    chunk.rows.rows = buf_bytes(&out.rows);
    chunk.rows.count = 1;

    struct why fault = {0};
    ck_assert_msg(msg_sink_rows(transfer.sink, &chunk.rows, &fault) == ERR_CORRUPT, "family %d", (int)row.family);
    ck_assert_msg(strstr(fault.text, "a damaged row") != NULL, "family %d: %s", (int)row.family, fault.text);
    chunk_out_done(&out);
    buf_done(&key);
    buf_done(&value);
    transfer_drop(&transfer);
    pair_close(&pair);
}

static struct bytes too_long_user(void)
{
    static char name[MESSAGE_FROM_UID_MAX_BYTES + 1];
    return bytes_of(memset(name, 'a', sizeof(name)), sizeof(name));
}

START_TEST(rows_beyond_the_limits_are_refused)
{
    const struct channel room = channel_of(ROOM);
    const struct store_row rows_of_a_channel[] = {
        {STORE_MESSAGES, .channel = room, .number = 1},
        {STORE_CHANNELS, .channel = room},
        {STORE_DELETED, .channel = room, .number = 1, .deleted = {.start = 1, .end = 1}},
        {STORE_DEDUP, .channel = room},
        {STORE_USERS, .channel = room, .kind = STORE_USERS_CHANNEL, .from_uid = bytes_of_string("ann")},
    };
    const size_t one_byte_too_many = CHANNEL_ID_MAX_BYTES + 1 - strlen(ROOM);
    for (size_t i = 0; i < ARRAY_LEN(rows_of_a_channel); i++)
        assert_row_is_refused(rows_of_a_channel[i], one_byte_too_many);

    const struct store_row user = {STORE_USERS, .channel = room, .kind = STORE_USERS_CHANNEL,
                                   .from_uid = too_long_user()};
    assert_row_is_refused(user, /* extra_id_bytes */ 0);

    const struct store_row job = {STORE_USERS, .number = 1, .kind = STORE_USERS_JOB,
                                  .delete_job.selection.from_uid = too_long_user()};
    assert_row_is_refused(job, /* extra_id_bytes */ 0);
}
END_TEST

START_TEST(a_delete_record_without_ranges_is_refused)
{
    const struct store_row record = {STORE_DELETE_LOG, .number = 1, .record.channel = channel_of(ROOM)};
    assert_row_is_refused(record, /* extra_id_bytes */ 0);
}
END_TEST

START_TEST(a_job_that_claims_to_be_an_edit_is_refused)
{
    const struct store_row job = {STORE_USERS, .number = 1, .kind = STORE_USERS_JOB,
                                  .delete_job.origin.replaced_version = 1};
    assert_row_is_refused(job, /* extra_id_bytes */ 0);
}
END_TEST

START_TEST(a_stored_key_beyond_the_limits_is_not_sent)
{
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_fill(&pair, ROOM, 3, TO_LEADER);

    /* The leader has a channel row whose key would not fit into a cursor. */
    struct buf key = BUF_INIT, value = BUF_INIT;
    struct store_batch *batch = store_batch_new(pair.leader.store);
    forge_row((struct store_row){STORE_CHANNELS, .channel = channel_of(ROOM)}, WIRE_CURSOR_MAX_BYTES, &key, &value);
    store_batch_put_raw(batch, STORE_CHANNELS, buf_bytes(&key), buf_bytes(&value));
    ck_assert_ok(store_write(pair.leader.store, batch, /* sync */ true, why));

    struct why fault = {0};
    struct msg_install_sender_estimate estimate;
    struct msg_install_sender *sender = start_full_sender(&pair, room_slot());
    ck_assert_int_eq(msg_install_sender_estimate(sender, WITHOUT_BASE, &estimate, &fault), ERR_CORRUPT);
    ck_assert_int_eq(try_chunk(sender, BYTES_NONE, DEFAULT_CHUNK_LIMIT, &fault), ERR_CORRUPT);

    msg_install_sender_close(sender);
    store_batch_free(batch);
    buf_done(&key);
    buf_done(&value);
    pair_close(&pair);
}
END_TEST

/* ---- bad disks ------------------------------------------------------------------------------------- */
static const struct absence short_absence = {.seed = 6, .shared_commands = 60, .missed_commands = 40};

static bool has_failed(struct rig *rig)
{
    return store_poll(rig->store, &(struct why){0}) != OK;
}

START_TEST(the_sink_reports_each_failed_read)
{
    enum { READS_MIN = 20 };
    struct pair pair;
    struct transfer transfer;
    struct chunk chunk;
    open_after(&pair, short_absence);
    begin(&transfer, &pair, MSG_INSTALL_DELTA, DEFAULT_CHUNK_LIMIT);
    transfer_make(&transfer, &chunk);

    /* The first read fails, after a restart the second, and so on, until the chunk needs no more. */
    uint64_t read = 1;
    for (;; read++) {
        memdisk_fail_read(pair.follower.disk, read);
        enum err err = offer_rows(&transfer, chunk.rows);
        if (!has_failed(&pair.follower))
            break;
        ck_assert_int_eq(err, ERR_DISK_FAILED);
        transfer_crash(&transfer, LOSE_UNSYNCED);
    }
    ck_assert_uint_ge(read, READS_MIN);
    transfer_drop(&transfer);
    pair_close(&pair);
}
END_TEST

START_TEST(the_sender_reports_each_failed_read)
{
    enum { READS_MIN = 60 };
    struct pair pair;
    open_after(&pair, short_absence);

    /* The first read fails, after a restart the second, and so on, until the chunk needs no more. */
    uint64_t read = 1;
    for (;; read++) {
        struct msg_install_sender *sender = open_sender(&pair, room_slot());
        ck_assert_ok(msg_install_sender_start(sender, MSG_INSTALL_DELTA, follower_index(&pair), why));
        memdisk_fail_read(pair.leader.disk, read);
        enum err err = try_chunk(sender, BYTES_NONE, DEFAULT_CHUNK_LIMIT, &(struct why){0});
        msg_install_sender_close(sender);
        if (!has_failed(&pair.leader))
            break;
        ck_assert_int_eq(err, ERR_DISK_FAILED);
        rig_reopen(&pair.leader);
    }
    ck_assert_uint_ge(read, READS_MIN);
    pair_close(&pair);
}
END_TEST

START_TEST(damaged_rows_are_not_sent)
{
    enum { SOME_ROW = 5, SOME_BIT = 33 };
    static const enum store_family families[] = {STORE_MESSAGES,   STORE_CHANNELS, STORE_DELETED,
                                                 STORE_DELETE_LOG, STORE_DEDUP,    STORE_USERS};
    for (size_t i = 0; i < ARRAY_LEN(families); i++) {
        struct pair pair;
        pair_open(&pair, /* seed */ 6, STORES_IN_MEMORY);
        pair_run(&pair, 100, TO_LEADER);
        /* The delete log begins with a record. Its index rows are not sent. */
        ck_assert(
            memdisk_flip(pair.leader.disk, families[i], families[i] == STORE_DELETE_LOG ? 0 : SOME_ROW, SOME_BIT));
        rig_reopen(&pair.leader);

        /* Only the slot that has the row cannot be copied. */
        uint32_t damaged_slots = 0;
        for (uint32_t slot = 0; slot < RIG_SLOTS; slot++) {
            struct msg_install_sender *sender = start_full_sender(&pair, slot);
            damaged_slots += try_full_copy(sender, &(struct why){0}) == ERR_CORRUPT;
            msg_install_sender_close(sender);
        }
        ck_assert_msg(damaged_slots == 1, "family %d: %u slots", (int)families[i], damaged_slots);
        pair_close(&pair);
    }
}
END_TEST

/* Each chunk reads the row of the channel in which the previous one has ended. */
START_TEST(a_delta_stops_if_the_row_of_its_channel_goes_bad)
{
    struct pair pair;
    struct transfer transfer;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_fill(&pair, ROOM, 5 * FEW_ROWS, TO_LEADER);
    begin(&transfer, &pair, MSG_INSTALL_DELTA, FEW_ROWS);
    transfer_step(&transfer);

    ck_assert(memdisk_spoil(pair.leader.disk, STORE_CHANNELS, /* row */ 0, /* rows */ 1));

    struct why fault = {0};
    ck_assert_int_eq(try_chunk(transfer.sender, buf_bytes(&transfer.cursor), FEW_ROWS, &fault), ERR_CORRUPT);
    assert_reason_has(fault, "channels");
    transfer_drop(&transfer);
    pair_close(&pair);
}
END_TEST

/* After damage among the messages, the sender looks for the next channel. That read can fail too. */
START_TEST(a_failed_read_after_damage_has_a_reason)
{
    enum { READS_MAX = 100 };

    /* Let each read fail in turn, until the sender gets as far as the damaged message. */
    enum err err = ERR_DISK_FAILED;
    for (uint64_t read = 1; err == ERR_DISK_FAILED && read < READS_MAX; read++) {
        struct pair pair;
        pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
        pair_fill(&pair, ROOM, 3, TO_LEADER);
        rig_sync(&pair.leader);
        ck_assert(memdisk_spoil(pair.leader.disk, STORE_MESSAGES, /* row */ 0, /* rows */ 1));
        struct msg_install_sender *sender = start_full_sender(&pair, room_slot());

        struct why fault = {0};
        memdisk_fail_read(pair.leader.disk, read);
        err = try_chunk(sender, BYTES_NONE, DEFAULT_CHUNK_LIMIT, &fault);

        ck_assert_int_eq(fault.err, err);
        msg_install_sender_close(sender);
        pair_close(&pair);
    }
    ck_assert_int_eq(err, ERR_CORRUPT);
}
END_TEST

/* Without the deleted ranges, a deleted seq looks like the end of its channel. Messages 4 to 6 must not be skipped. */
START_TEST(damage_is_not_skipped_if_the_deleted_ranges_are_unreadable)
{
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_fill(&pair, ROOM, 6, TO_LEADER);
    pair_delete_one(&pair, ROOM, 2, 3, TO_LEADER);
    rig_sync(&pair.leader);

    ck_assert(memdisk_spoil(pair.leader.disk, STORE_MESSAGES, /* row */ 1, /* rows */ 1));
    ck_assert(memdisk_flip(pair.leader.disk, STORE_DELETED, /* row */ 0, /* bit */ 0));

    struct why fault = {0};
    struct msg_install_sender *sender = start_full_sender(&pair, room_slot());
    ck_assert_int_ne(try_chunk(sender, BYTES_NONE, DEFAULT_CHUNK_LIMIT, &fault), OK);
    assert_reason_has(fault, "deleted ranges");
    msg_install_sender_close(sender);
    pair_close(&pair);
}
END_TEST

/* ---- estimates, by which the leader chooses between a delta and a full copy ------------------------- */
static void assert_is_near(uint64_t estimated_bytes, uint64_t sent_bytes)
{
    ck_assert_uint_lt(estimated_bytes, sent_bytes * 5 / 4);
    ck_assert_uint_gt(estimated_bytes, sent_bytes * 4 / 5);
}

/* Runs an install, and returns the size of its chunks. */
static uint64_t bytes_of_install(struct pair *pair, uint32_t slot, enum msg_install_kind kind, uint64_t base)
{
    struct transfer transfer;
    transfer_begin(&transfer, pair, slot, kind, base, DEFAULT_CHUNK_LIMIT);
    transfer_run(&transfer);
    transfer_finish(&transfer);
    return transfer.bytes;
}

START_TEST(estimates_are_near_what_is_sent)
{
    enum { CHANNELS = 20, MESSAGES = 400, MISSED = 80, PAYLOAD_BYTES = 800 };
    char *text = text_of_length(PAYLOAD_BYTES);
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    for (int i = 0; i < MESSAGES; i++) {
        char name[32];
        snprintf(name, sizeof(name), "room-%d", i % CHANNELS);
        append_numbered(&pair, name, text, i, i < MESSAGES - MISSED ? TO_BOTH : TO_LEADER);
    }

    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++) {
        uint64_t base = pair.follower.index[slot];
        struct msg_install_sender_estimate estimate;
        struct msg_install_sender *sender = open_sender(&pair, slot);
        ck_assert_ok(msg_install_sender_estimate(sender, base, &estimate, why));
        msg_install_sender_close(sender);

        assert_is_near(estimate.delta_bytes, bytes_of_install(&pair, slot, MSG_INSTALL_DELTA, base));
        assert_is_near(estimate.full_bytes, bytes_of_install(&pair, slot, MSG_INSTALL_FULL, WITHOUT_BASE));
    }
    free(text);
    pair_close(&pair);
}
END_TEST

START_TEST(delta_costs_what_was_missed)
{
    enum { MESSAGES = 1000, MISSED = MESSAGES / 100, PAYLOAD_BYTES = 800, BYTES_PER_MILLE_MAX = 15 };
    char *text = text_of_length(PAYLOAD_BYTES);
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    for (int i = 0; i < MESSAGES; i++)
        append_numbered(&pair, ROOM, text, i, i < MESSAGES - MISSED ? TO_BOTH : TO_LEADER);

    uint64_t delta_bytes = bytes_of_install(&pair, room_slot(), MSG_INSTALL_DELTA, follower_index(&pair));
    pair_compare(&pair, room_slot());
    uint64_t full_bytes = bytes_of_install(&pair, room_slot(), MSG_INSTALL_FULL, WITHOUT_BASE);
    ck_assert_uint_le(delta_bytes * 1000, full_bytes * BYTES_PER_MILLE_MAX);
    free(text);
    pair_close(&pair);
}
END_TEST

START_TEST(the_estimate_of_a_delta_leaves_out_deleted_messages)
{
    enum { MISSED = 100, KEPT_AT_EACH_END = 10, PAYLOAD_BYTES = 800 };
    char *text = text_of_length(PAYLOAD_BYTES);
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    for (int i = 0; i < MISSED; i++)
        pair_append(&pair, ROOM, message_of(text, NULL), TO_LEADER);
    pair_delete_one(&pair, ROOM, KEPT_AT_EACH_END + 1, MISSED - KEPT_AT_EACH_END, TO_LEADER);

    uint64_t base = follower_index(&pair);
    struct msg_install_sender_estimate estimate = estimate_since(&pair, base);

    assert_is_near(estimate.delta_bytes, bytes_of_install(&pair, room_slot(), MSG_INSTALL_DELTA, base));
    free(text);
    pair_close(&pair);
}
END_TEST

START_TEST(the_estimate_of_a_delta_counts_a_changed_channel_without_new_messages)
{
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_fill(&pair, ROOM, 3, TO_BOTH);
    ck_assert_uint_eq(estimate_since(&pair, follower_index(&pair)).delta_rows, 0);

    struct command limit = {.kind = COMMAND_SET_RETENTION,
                            .set_retention = {.channel = channel_of(ROOM), .limits.own.max_messages = 9}};
    pair_apply(&pair, room_slot(), &limit, TO_LEADER);

    ck_assert_uint_eq(estimate_since(&pair, follower_index(&pair)).delta_rows, 1);
    pair_close(&pair);
}
END_TEST

/* Returns the name of a channel of the room's slot that comes before the room. */
static const char *channel_before_room(void)
{
    static char name[] = "ro_a";
    while (rig_slot(channel_of(name)) != room_slot())
        name[strlen(name) - 1]++;
    return name;
}

/* What the estimate has found for one channel must not stand in for the next. */
START_TEST(an_estimate_reports_damage_where_the_new_messages_begin)
{
    enum { SHARED = 5, MISSED = 5, ROOMS_FIRST_ROW = SHARED + MISSED };
    struct pair pair;
    pair_open(&pair, ANY_SEED, STORES_IN_MEMORY);
    pair_fill(&pair, channel_before_room(), SHARED, TO_BOTH);
    pair_fill(&pair, ROOM, SHARED, TO_BOTH);
    pair_fill(&pair, channel_before_room(), MISSED, TO_LEADER);
    pair_fill(&pair, ROOM, MISSED, TO_LEADER);
    rig_sync(&pair.leader);

    /* To find the room's first new message, the sender must read its last old one. */
    ck_assert(memdisk_flip(pair.leader.disk, STORE_MESSAGES, ROOMS_FIRST_ROW + SHARED - 1, /* bit */ 0));

    struct why fault = {0};
    struct msg_install_sender_estimate estimate;
    struct msg_install_sender *sender = open_sender(&pair, room_slot());
    ck_assert_int_eq(msg_install_sender_estimate(sender, follower_index(&pair), &estimate, &fault), ERR_CORRUPT);
    assert_reason_has(fault, "messages");
    msg_install_sender_close(sender);
    pair_close(&pair);
}
END_TEST

Suite *suite_install(void)
{
    enum { TIMEOUT_S = 300 };
    Suite *suite = UNIT_SUITE(
        "install", TIMEOUT_S, delta_contains_every_form_of_delete, sparse_deletes_with_equal_counts_are_told_apart,
        seqs_go_on_after_a_missed_delete_of_the_newest_messages, dedup_rows_of_deleted_messages_come_along,
        dropped_generations_and_collected_records_go, messages_larger_than_a_chunk_arrive,
        many_deleted_ranges_go_in_steps, the_sink_searches_a_channel_once_for_all_its_new_messages,
        a_full_copy_of_an_empty_slot_empties_the_follower, the_table_of_nodes_comes_along,
        a_table_made_from_another_one_is_refused, another_slot_refuses_a_table, delta_below_the_floor_is_refused,
        a_delta_from_beyond_the_leaders_index_is_refused,
        a_delta_begins_only_if_the_applied_index_is_between_base_and_target,
        a_full_copy_replaces_an_unfinished_delta_with_a_later_target, only_a_full_copy_replaces_an_unfinished_full_copy,
        rows_of_another_slot_are_refused, a_chunk_of_a_later_snapshot_is_refused,
        a_sender_refuses_a_cursor_that_is_not_its_own, rows_beyond_the_limits_are_refused,
        a_delete_record_without_ranges_is_refused, a_job_that_claims_to_be_an_edit_is_refused,
        a_stored_key_beyond_the_limits_is_not_sent, the_sink_reports_each_failed_read,
        the_sender_reports_each_failed_read, damaged_rows_are_not_sent,
        a_delta_stops_if_the_row_of_its_channel_goes_bad, a_failed_read_after_damage_has_a_reason,
        damage_is_not_skipped_if_the_deleted_ranges_are_unreadable, estimates_are_near_what_is_sent,
        delta_costs_what_was_missed, the_estimate_of_a_delta_leaves_out_deleted_messages,
        the_estimate_of_a_delta_counts_a_changed_channel_without_new_messages,
        an_estimate_reports_damage_where_the_new_messages_begin);

    const TTest *with_both_engines[] = {missed_delete_of_100_to_200_leaves_899, full_replaces_all_that_was_there,
                                        deletes_during_an_install_come_with_the_next_delta};
    TCase *engines = tcase_create("both engines");
    tcase_set_timeout(engines, TIMEOUT_S);
    for (size_t i = 0; i < ARRAY_LEN(with_both_engines); i++)
        tcase_add_loop_test(engines, with_both_engines[i], STORES_IN_MEMORY, STORES_ON_ROCKSDB + 1);
    suite_add_tcase(suite, engines);

    const TTest *of_both_kinds[] = {an_install_continues_after_a_crash_at_every_chunk,
                                    an_end_before_the_last_chunk_is_refused,
                                    an_end_with_another_target_digest_or_count_is_refused,
                                    the_sender_makes_no_end_before_its_last_chunk, bad_chunks_change_nothing};
    TCase *kinds = tcase_create("both kinds");
    tcase_set_timeout(kinds, TIMEOUT_S);
    for (size_t i = 0; i < ARRAY_LEN(of_both_kinds); i++)
        tcase_add_loop_test(kinds, of_both_kinds[i], MSG_INSTALL_DELTA, MSG_INSTALL_FULL + 1);
    suite_add_tcase(suite, kinds);
    return suite;
}
