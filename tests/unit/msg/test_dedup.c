/* SPDX-License-Identifier: Apache-2.0 */
/* Duplicates: retries, reused numbers, equal numbers in one batch, deletes, and expiry of
 * numbers. */
#include "base/map.h"
#include "base/rng.h"
#include "rig.h"

#include <stdio.h>

#include "msg/apply/state.h"
#include "unit.h"

Suite *suite_dedup(void);

enum { WINDOW_MS = 1000, ENDLESS_WINDOW_MS = 1000 * WINDOW_MS };

static uint32_t room_slot(void)
{
    return rig_slot(channel_of("room"));
}

static void check_and_close(struct rig *rig)
{
    rig_check(rig, room_slot());
    rig_close(rig);
}

/* The number "n1" belongs to the message "hi", which had the result `first`. */
static void assert_number_is_known(struct rig *rig, struct msg_append_result first)
{
    struct msg_append_result retry = rig_append(rig, "room", message_of("hi", "n1"));
    ck_assert(retry.duplicate);
    ck_assert(!retry.deleted);
    ck_assert_uint_eq(retry.seq, first.seq);
    ck_assert_uint_eq(retry.message_id, first.message_id);
    ck_assert_uint_eq(retry.timestamp_ms, first.timestamp_ms);
    ck_assert_uint_eq(retry.log_index, first.log_index);

    ck_assert_int_eq(rig_append(rig, "room", message_of("another text", "n1")).err, ERR_CLIENT_MSG_NO_REUSED);
}

START_TEST(a_retry_gives_the_first_result)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    struct msg_append_result first = rig_append(&rig, "room", message_of("hi", "n1"));
    ck_assert_uint_eq(first.timestamp_ms, rig.time_ms);
    rig.time_ms += 1000;

    /* The message is in the open batch. */
    assert_number_is_known(&rig, first);

    rig_flush(&rig);
    assert_number_is_known(&rig, first);

    rig_reopen(&rig);
    assert_number_is_known(&rig, first);
    check_and_close(&rig);
}
END_TEST

START_TEST(a_number_belongs_to_one_sender_in_one_channel)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_append(&rig, "room", message_from("hi", "ann", "n1"));
    rig_flush(&rig);
    rig_reopen(&rig);

    ck_assert(!rig_append(&rig, "room", message_from("hi", "bob", "n1")).duplicate);
    ck_assert(!rig_append(&rig, "hall", message_from("hi", "ann", "n1")).duplicate);

    check_and_close(&rig);
}
END_TEST

/* Otherwise a client that repeats many sends would cost one write for each. */
START_TEST(a_retry_does_not_write_the_open_batch)
{
    /* The first message is in the store, and a second one in the open batch. */
    struct rig rig = {0};
    struct store_stats before, after;
    rig_open_memory(&rig);
    rig_append(&rig, "room", message_of("hi", "n1"));
    rig_flush(&rig);
    rig_append(&rig, "room", message_of("ho", "n2"));
    store_stats(rig.store, &before);

    ck_assert(rig_append(&rig, "room", message_of("hi", "n1")).duplicate);

    store_stats(rig.store, &after);
    ck_assert_uint_eq(after.writes, before.writes);
    check_and_close(&rig);
}
END_TEST

/* Sends the text with a number, and deletes it. Returns the hash of the dedup row, which outlives the message. */
static struct hash128 row_left_by(const char *text)
{
    struct rig rig = {0};
    uint64_t generation;
    struct hash128 id;
    rig_open_memory(&rig);
    rig_append(&rig, "room", message_of(text, "n1"));
    rig_delete(&rig, "room", 1, 1);
    rig_flush(&rig);

    struct store_iter *iter = store_iter_dedup(rig.store, NULL, room_slot());
    ck_assert(store_iter_next(iter));
    const struct row_dedup *row = store_iter_dedup_row(iter, &generation, &id);
    struct hash128 ret = row_dedup_hash(room_slot(), generation, channel_of("room"), id, row);
    ck_assert_int_eq(store_iter_done(iter), OK);
    rig_close(&rig);
    return ret;
}

/* With a hash of the text, whoever reads the files could test guesses of a deleted message. */
START_TEST(a_dedup_row_says_nothing_about_the_text)
{
    ck_assert(hash128_is_equal(row_left_by("yes"), row_left_by("no")));
}
END_TEST

START_TEST(twins_in_one_batch)
{
    enum { FIRST, TWIN, OTHER_TEXT, OTHER_NUMBER, MESSAGES };
    struct rig rig = {0};
    rig_open_memory(&rig);
    const struct message_body batch[] = {[FIRST] = message_of("a", "n"),
                                         [TWIN] = message_of("a", "n"),
                                         [OTHER_TEXT] = message_of("b", "n"),
                                         [OTHER_NUMBER] = message_of("c", "m")};

    struct msg_result *result = rig_append_batch(&rig, "room", batch, MESSAGES, /* flags */ 0);

    ck_assert_uint_eq(result->appends[FIRST].seq, 1);
    ck_assert(!result->appends[FIRST].duplicate);
    ck_assert_uint_eq(result->appends[TWIN].seq, 1);
    ck_assert(result->appends[TWIN].duplicate);
    ck_assert_int_eq(result->appends[OTHER_TEXT].err, ERR_CLIENT_MSG_NO_REUSED);
    ck_assert_uint_eq(result->appends[OTHER_NUMBER].seq, 2);
    msg_result_free(result);
    check_and_close(&rig);
}
END_TEST

/* Fails with LETHE_MUTANT=dedup_dies. */
START_TEST(a_retry_never_revives_a_deleted_message)
{
    /* The retry finds the delete in the open batch, or in the store. */
    for (int is_stored = false; is_stored <= true; is_stored++) {
        struct rig rig = {.flush_each = is_stored};
        rig_open_memory(&rig);
        rig_append(&rig, "room", message_of("gone", "n1"));
        rig_append(&rig, "room", message_of("kept", "n2"));
        rig_delete(&rig, "room", 1, 1);

        struct msg_append_result retry = rig_append(&rig, "room", message_of("gone", "n1"));
        ck_assert(retry.duplicate);
        ck_assert(retry.deleted);
        ck_assert_uint_eq(retry.seq, 1);

        /* Another text gets the same answer, so nobody can find out what was deleted. */
        struct msg_append_result guess = rig_append(&rig, "room", message_of("a guess", "n1"));
        ck_assert(guess.duplicate);
        ck_assert(guess.deleted);

        struct msg_append_result neighbour = rig_append(&rig, "room", message_of("kept", "n2"));
        ck_assert(neighbour.duplicate);
        ck_assert(!neighbour.deleted);

        struct msg_page page = rig_page(&rig, "room", 0, 0, MSG_PAGE_MAX_MESSAGES, /* descending */ false);
        ck_assert_uint_eq(page.last_seq, 2);
        ck_assert_uint_eq(page.messages_count, 1);
        check_and_close(&rig);
    }
}
END_TEST

static struct msg_slot_state checked_state(struct rig *rig)
{
    struct msg_slot_state state;
    rig_check(rig, room_slot());
    ck_assert_ok(msg_get_slot_state(rig->msg, room_slot(), &state, why));
    return state;
}

START_TEST(generations_expire_as_a_whole)
{
    /* The first generation has "old", and the second has "young". */
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_append(&rig, "room", message_of("a", "old"));
    rig.time_ms += WINDOW_MS / 2;
    const uint64_t first_ended_ms = rig.time_ms;
    rig_generation(&rig, room_slot(), WINDOW_MS);
    rig_append(&rig, "room", message_of("b", "young"));

    /* The window counts from the end of a generation. */
    rig.time_ms = first_ended_ms + WINDOW_MS - 1;
    rig_generation(&rig, room_slot(), WINDOW_MS);
    ck_assert(rig_append(&rig, "room", message_of("a", "old")).duplicate);
    struct msg_slot_state state = checked_state(&rig);
    ck_assert_uint_eq(state.dedup_generations, 3);
    ck_assert_uint_eq(state.dedup_rows, 2);
    ck_assert_uint_eq(state.dedup_started_ms, rig.time_ms);

    rig.time_ms = first_ended_ms + WINDOW_MS;
    const struct command next = {.kind = COMMAND_DEDUP_GENERATION, .dedup_generation.window_ms = WINDOW_MS};
    struct msg_result *result = rig_apply(&rig, room_slot(), &next);
    ck_assert_uint_eq(result->removed, 1);
    msg_result_free(result);
    rig_check(&rig, room_slot());

    /* Only the old number is free again, also after a restart. */
    rig_reopen(&rig);
    ck_assert(rig_append(&rig, "room", message_of("b", "young")).duplicate);
    struct msg_append_result again = rig_append(&rig, "room", message_of("a", "old"));
    ck_assert(!again.duplicate);
    ck_assert_uint_eq(again.seq, 3);
    check_and_close(&rig);
}
END_TEST

START_TEST(the_newest_generation_continues_if_there_are_too_many)
{
    enum { TOO_MANY = MSG_GENERATIONS_MAX + 16 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_append(&rig, "room", message_of("a", "n1"));

    for (int i = 0; i < TOO_MANY; i++)
        rig_generation(&rig, room_slot(), ENDLESS_WINDOW_MS);

    ck_assert(rig_append(&rig, "room", message_of("a", "n1")).duplicate);
    ck_assert_uint_eq(checked_state(&rig).dedup_generations, MSG_GENERATIONS_MAX);
    rig_close(&rig);
}
END_TEST

/* from_uid "": of any sender. */
static struct msg_page find_number(struct rig *rig, const char *number, const char *from_uid)
{
    struct msg_page page;
    const struct bytes name = bytes_of_string(number);
    const struct msg_query query = {
        .channel = channel_of("room"), .names = &name, .names_count = 1, .from_uid = bytes_of_string(from_uid)};
    rig_flush(rig);
    ck_assert_ok(msg_find_client_msg_no(rig->msg, &query, &rig->arena, &page, why));
    return page;
}

START_TEST(found_by_client_msg_no)
{
    enum { ANNS_SEQ = 1, BOBS_SEQ, CAYS_SEQ };
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_append(&rig, "room", message_from("a", "ann", "n"));
    rig_append(&rig, "room", message_from("b", "bob", "n"));
    rig_append(&rig, "room", message_from("c", "cay", "n"));
    rig_append(&rig, "room", message_from("d", "ann", "another"));
    rig_delete(&rig, "room", CAYS_SEQ, CAYS_SEQ);

    struct msg_page of_bob = find_number(&rig, "n", "bob");
    ck_assert_uint_eq(of_bob.messages_count, 1);
    ck_assert_uint_eq(of_bob.messages[0].seq, BOBS_SEQ);

    struct msg_page of_anyone = find_number(&rig, "n", "");
    ck_assert_uint_eq(of_anyone.messages_count, 2);
    ck_assert_uint_eq(of_anyone.messages[0].seq, ANNS_SEQ);
    ck_assert_uint_eq(of_anyone.messages[1].seq, BOBS_SEQ);

    struct msg_page of_cay = find_number(&rig, "n", "cay");
    ck_assert_uint_eq(of_cay.messages_count, 0);
    ck_assert_uint_eq(of_cay.deleted_count, 1);
    ck_assert_uint_eq(of_cay.deleted[0].start, CAYS_SEQ);
    rig_close(&rig);
}
END_TEST

/* Returns the seqs that a whole search for an id finds, as the sum of their squares. */
static uint64_t find_in_steps(struct rig *rig, const char *number, struct msg_page_query hints)
{
    const struct bytes name = bytes_of_string(number);
    struct msg_query query = {.channel = channel_of("room"), .names = &name, .names_count = 1, .page = hints};
    struct msg_page page;
    uint64_t sum = 0;
    rig_flush(rig);
    do {
        ck_assert_ok(msg_find_client_msg_no(rig->msg, &query, &rig->arena, &page, why));
        for (uint32_t i = 0; i < page.messages_count; i++)
            sum += page.messages[i].seq * page.messages[i].seq;
        ck_assert(query.number == 0 || page.next_seq < query.number);
        query.number = page.next_seq;
    } while (page.more);
    return sum;
}

/* The searches fill the cache of hashes in pieces of all sizes, between sends and deletes. */
START_TEST(cached_hashes_of_ids_never_change_a_result)
{
    enum { SEQS = 3000, IDS = 40 };
    static uint8_t ids[SEQS + 1]; /* 0: deleted */
    struct rig rig = {0};
    struct rng rng = rng_of(145);
    char number[16], sender[16];
    rig_open_memory(&rig);
    for (uint64_t last = 1; last <= SEQS; last++) {
        ids[last] = (uint8_t)(1 + rng_below(&rng, IDS));
        snprintf(number, sizeof(number), "n%u", ids[last]);
        snprintf(sender, sizeof(sender), "u%u", (unsigned)last);
        rig_append(&rig, "room", message_from("some text", sender, number));

        if (rng_below(&rng, 40) == 0) {
            uint64_t start = 1 + rng_below(&rng, last), span = rng_below(&rng, rng_below(&rng, 12) == 0 ? 700 : 5);
            uint64_t end = MIN(start + span, last);
            rig_delete(&rig, "room", start, end);
            memset(&ids[start], 0, end - start + 1);
        }
        if (rng_below(&rng, 15) != 0)
            continue;

        uint64_t id = 1 + rng_below(&rng, IDS), wanted = 0;
        for (uint64_t seq = 1; seq <= last; seq++)
            wanted += ids[seq] == id ? seq * seq : 0;
        snprintf(number, sizeof(number), "n%u", (unsigned)id);
        struct msg_page_query hints = {.limit = (uint32_t)rng_below(&rng, 3) * 300};
        hints.max_bytes = rng_below(&rng, 3) * 400;
        ck_assert_uint_eq(find_in_steps(&rig, number, hints), wanted);
        if (rng_below(&rng, 10) == 0)
            rig_reopen(&rig);
    }
    rig_close(&rig);
}
END_TEST

/* ---- the ids in memory ------------------------------------------------------------------------ */

enum number_is { NEW, KNOWN };

/* Sends the numbers from `from` up to, but not including, `to`. */
static void send_numbers(struct rig *rig, uint32_t from, uint32_t to, enum number_is expected)
{
    char number[16];
    for (uint32_t i = from; i < to; i++) {
        snprintf(number, sizeof(number), "n%u", i);
        ck_assert_msg(rig_append(rig, "room", message_of("hi", number)).duplicate == (expected == KNOWN), "%s", number);
    }
    rig_flush(rig);
}

/* Fails with LETHE_MUTANT=dedup_ids_in_part. */
START_TEST(retries_are_found_with_and_without_ids_in_memory)
{
    enum { USUAL_CACHE = 0, TINY_CACHE = 3 }; /* with the tiny one, a set of ids cannot grow */
    enum { BEFORE_RESTART = 200, IN_FIRST_GENERATION = 300, ALL = 400 };
    static const uint32_t caches[] = {USUAL_CACHE, TINY_CACHE};

    for (size_t i = 0; i < ARRAY_LEN(caches); i++) {
        struct rig rig = {.cache_channels = caches[i]};
        rig_open_memory(&rig);
        send_numbers(&rig, 0, BEFORE_RESTART, NEW);
        send_numbers(&rig, 0, BEFORE_RESTART, KNOWN);

        /* A restart loses the ids of the first generation. Those of the second are complete. */
        rig_reopen(&rig);
        send_numbers(&rig, BEFORE_RESTART, IN_FIRST_GENERATION, NEW);
        rig.time_ms += WINDOW_MS / 2;
        rig_generation(&rig, room_slot(), WINDOW_MS);
        send_numbers(&rig, IN_FIRST_GENERATION, ALL, NEW);
        send_numbers(&rig, 0, ALL, KNOWN);

        /* The first generation expires. */
        rig.time_ms += 2 * WINDOW_MS;
        rig_generation(&rig, room_slot(), WINDOW_MS);
        send_numbers(&rig, 0, IN_FIRST_GENERATION, NEW);
        send_numbers(&rig, 0, ALL, KNOWN);

        struct msg_cache_stats stats = msg_cache_stats(rig.msg);
        ck_assert_uint_le(stats.bytes, stats.limit_bytes);
        check_and_close(&rig);
    }
}
END_TEST

enum { UNKNOWN_IDS = 1000 };

/* How many of UNKNOWN_IDS ids that were never sent would be searched in the store. */
static uint32_t count_searched(struct rig *rig, uint32_t generation)
{
    uint32_t count = 0;
    for (uint64_t i = 0; i < UNKNOWN_IDS; i++)
        count += !dedup_ids_lack(rig->msg, rig->msg->slots[room_slot()], generation, (struct hash128){i, i});
    return count;
}

/* Fails with LETHE_MUTANT=dedup_ids_cut_off. */
START_TEST(generations_share_too_little_memory)
{
    enum { CACHE_FOR_ONE_TABLE = 26 }; /* all sets together have room for one table of 384 ids */
    enum { FITS_A_TABLE = 300, NEEDS_A_FILTER = 600, GENERATIONS = 3 };
    static const uint32_t first_sizes[] = {FITS_A_TABLE, NEEDS_A_FILTER};

    for (size_t i = 0; i < ARRAY_LEN(first_sizes); i++) {
        struct rig rig = {.cache_channels = CACHE_FOR_ONE_TABLE};
        rig_open_memory(&rig);
        uint32_t sent = first_sizes[i];
        send_numbers(&rig, 0, sent, NEW);

        /* Each later generation needs memory that the earlier ones have. */
        for (uint32_t generation = 1; generation < GENERATIONS; generation++) {
            rig.time_ms += WINDOW_MS;
            rig_generation(&rig, room_slot(), ENDLESS_WINDOW_MS);
            send_numbers(&rig, sent, sent + FITS_A_TABLE, NEW);
            sent += FITS_A_TABLE;
        }

        /* No id is lost, and each set still spares most searches: usually 19 of 20. */
        send_numbers(&rig, 0, sent, KNOWN);
        for (uint32_t generation = 0; generation < GENERATIONS; generation++)
            ck_assert_uint_lt(count_searched(&rig, generation), UNKNOWN_IDS / 5);
        ck_assert_uint_le(rig.msg->ids_bytes, msg_cache_stats(rig.msg).limit_bytes / 4);
        rig_close(&rig);
    }
}
END_TEST

START_TEST(a_table_of_ids_grows_only_when_it_is_three_quarters_full)
{
    enum { CELLS = 512, IDS = CELLS / 4 * 3, TABLE_BYTES = CELLS * sizeof(uint32_t) };
    struct rig rig = {0};
    rig_open_memory(&rig);

    send_numbers(&rig, 0, IDS, NEW);
    ck_assert_uint_lt(rig.msg->ids_bytes, 2 * TABLE_BYTES);

    send_numbers(&rig, IDS, IDS + 1, NEW);
    ck_assert_uint_ge(rig.msg->ids_bytes, 2 * TABLE_BYTES);
    rig_close(&rig);
}
END_TEST

/* A second search could make the thread that applies all slots wait for the disk. */
START_TEST(an_append_does_not_search_again_for_what_its_look_ahead_found_absent)
{
    /* After a restart no ids are in memory, so each new number must be searched in the store. */
    struct rig rig = {0};
    rig_open_memory(&rig);
    send_numbers(&rig, 0, 1, NEW);
    rig_reopen(&rig);
    const struct message_body messages[] = {message_of("a", "first"), message_of("b", "second"),
                                            message_of("c", "third")};
    const struct command_part part = {
        .channel = channel_of("room"), .messages = messages, .messages_count = ARRAY_LEN(messages)};
    const struct command command = {.kind = COMMAND_APPEND, .append = {&part, 1}};

    struct blob *encoded = command_encode(&command);
    struct msg_missing missing = {0};
    ck_assert_ok(msg_look_ahead(rig.msg, room_slot(), blob_bytes(encoded), &missing, why));
    blob_unref(encoded);
    rig_run(&rig, room_slot(), command);

    ck_assert_uint_eq(msg_work_peak(rig.msg, COMMAND_APPEND).rows_read, 0);
    check_and_close(&rig);
}
END_TEST

/* ---- blocked users ---------------------------------------------------------------------------- */

static void block(struct rig *rig, uint32_t slot, const char *user)
{
    const struct command command = {.kind = COMMAND_DELETE_JOB,
                                    .delete_job = {.step = DELETE_JOB_BEGIN,
                                                   .job = bytes_of_string(user),
                                                   .selection.from_uid = bytes_of_string(user),
                                                   .blocks = true}};
    msg_result_free(rig_apply(rig, slot, &command));
}

START_TEST(a_leader_knows_each_blocked_user)
{
    enum { USERS = 2000 };
    struct rig rig = {0};
    char user[16];
    rig_open_memory(&rig);
    for (int i = 0; i < USERS; i++) {
        snprintf(user, sizeof(user), "u%d", i);
        block(&rig, room_slot(), user);
    }

    for (int i = 0; i < USERS; i++) {
        snprintf(user, sizeof(user), "u%d", i);
        const struct message_body message = message_from("hi", user, NULL);
        const struct command_part part = {.channel = channel_of("room"), .messages = &message, .messages_count = 1};
        ck_assert_int_eq(rig_append_part(&rig, &part).err, ERR_USER_BLOCKED);

        /* The leader would not even have logged the text. */
        struct blob *encoded = command_encode(&(struct command){.kind = COMMAND_APPEND, .append = {&part, 1}});
        struct blob *withheld = msg_withhold(rig.msg, room_slot(), blob_bytes(encoded));
        ck_assert_msg(withheld != NULL, "%s", user);
        blob_unref(withheld);
        blob_unref(encoded);
    }
    rig_close(&rig);
}
END_TEST

START_TEST(a_withheld_message_keeps_only_what_decides_its_result)
{
    /* A blocked user sends a message in which every field is set. */
    struct rig rig = {0};
    struct channel room = channel_of("room");
    rig_open_memory(&rig);
    block(&rig, rig_slot(room), "ann");
    const struct message_body sent = {.payload = bytes_of_string("my password"),
                                      .from_uid = bytes_of_string("ann"),
                                      .client_msg_no = bytes_of_string("k1"),
                                      .topic = bytes_of_string("secrets"),
                                      .salt = {1, 2, 3},
                                      .payload_encoding = PAYLOAD_UTF8,
                                      .header = {1, 1, 1},
                                      .setting = 7,
                                      .expire_s = 60,
                                      .edits = 2,
                                      .edited_ms = 1234};
    const struct command_part sent_part = {.channel = room, .messages = &sent, .messages_count = 1};
    struct blob *encoded = command_encode(&(struct command){.kind = COMMAND_APPEND, .append = {&sent_part, 1}});

    struct blob *logged = msg_withhold(rig.msg, rig_slot(room), blob_bytes(encoded));

    const struct message_body kept = {.payload = bytes_of_string("0"),
                                      .from_uid = sent.from_uid,
                                      .client_msg_no = sent.client_msg_no,
                                      .salt = {1, 2, 3},
                                      .expire_s = sent.expire_s,
                                      .edits = sent.edits};
    const struct command_original original = {.is_withheld = true};
    const struct command_part part = {.channel = room, .messages = &kept, .originals = &original, .messages_count = 1};
    struct blob *expected = command_encode(&(struct command){.kind = COMMAND_APPEND, .append = {&part, 1}});
    ck_assert_ptr_nonnull(logged);
    ck_assert(bytes_is_equal(blob_bytes(logged), blob_bytes(expected)));

    blob_unref(expected);
    blob_unref(logged);
    blob_unref(encoded);
    rig_close(&rig);
}
END_TEST

/* Sends JSON with the number "n1", and a new message, in one atomic batch. Returns the result of the first. */
static struct msg_append_result send_json(struct rig *rig, const char *json, uint16_t flags)
{
    struct message_body messages[] = {message_of(json, "n1"), message_of("new", "")};
    messages[0].payload_encoding = PAYLOAD_JSON;
    struct msg_result *result = rig_append_batch(rig, "room", messages, ARRAY_LEN(messages), COMMAND_ATOMIC | flags);
    struct msg_append_result ret = result->appends[0];
    ck_assert_int_eq(result->appends[1].err == OK, ret.err == OK);
    msg_result_free(result);
    return ret;
}

START_TEST(json_is_compared_by_value_from_level_3)
{
    /* Replicas write their batches at different times, and must agree. */
    for (int flushes = 0; flushes < 2; flushes++) {
        struct rig rig = {.flush_each = flushes};
        rig_open_memory(&rig);
        ck_assert_uint_eq(send_json(&rig, "{\"a\":1,\"b\":2}", COMMAND_DATED).seq, 1);
        ck_assert_int_eq(send_json(&rig, "{\"b\":2,\"a\":1}", /* flags */ 0).err, ERR_CLIENT_MSG_NO_REUSED);
        struct msg_append_result retry = send_json(&rig, "{\"b\":2,\"a\":1}", COMMAND_DATED);
        ck_assert(retry.err == OK && retry.duplicate && retry.seq == 1);
        ck_assert_int_eq(send_json(&rig, "{\"b\":1,\"a\":2}", COMMAND_DATED).err, ERR_CLIENT_MSG_NO_REUSED);
        check_and_close(&rig);
    }
}
END_TEST

Suite *suite_dedup(void)
{
    return UNIT_SUITE("dedup", 20, a_retry_gives_the_first_result, a_number_belongs_to_one_sender_in_one_channel,
                      a_retry_does_not_write_the_open_batch, twins_in_one_batch,
                      a_retry_never_revives_a_deleted_message, generations_expire_as_a_whole,
                      the_newest_generation_continues_if_there_are_too_many, found_by_client_msg_no,
                      cached_hashes_of_ids_never_change_a_result, retries_are_found_with_and_without_ids_in_memory,
                      generations_share_too_little_memory, a_table_of_ids_grows_only_when_it_is_three_quarters_full,
                      an_append_does_not_search_again_for_what_its_look_ahead_found_absent,
                      a_leader_knows_each_blocked_user, a_withheld_message_keeps_only_what_decides_its_result,
                      a_dedup_row_says_nothing_about_the_text, json_is_compared_by_value_from_level_3);
}
