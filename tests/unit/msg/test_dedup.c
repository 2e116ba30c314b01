/* SPDX-License-Identifier: Apache-2.0 */
/* Duplicates: retries, reused numbers, equal numbers in one batch, deletes, and expiry of
 * numbers. */
#include "base/map.h"
#include "rig.h"

#include <stdio.h>

#include "msg/apply/state.h"
#include "unit.h"

Suite *suite_dedup(void);

START_TEST(a_retry_gives_the_first_result)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig.time_ms = 1000;
    struct msg_append_result first = rig_append(&rig, "room", message_of("hi", "n1"));
    rig.time_ms = 2000;
    for (int round = 0; round < 3; round++) {
        struct msg_append_result again = rig_append(&rig, "room", message_of("hi", "n1"));
        ck_assert(again.duplicate);
        ck_assert(!again.deleted);
        ck_assert_uint_eq(again.seq, first.seq);
        ck_assert_uint_eq(again.message_id, first.message_id);
        ck_assert_uint_eq(again.timestamp_ms, 1000);
        ck_assert_uint_eq(again.log_index, first.log_index);
        ck_assert_int_eq(rig_append(&rig, "room", message_of("ho", "n1")).err, ERR_CLIENT_MSG_NO_REUSED);
        if (round == 0)
            rig_flush(&rig);
        else
            rig_reopen(&rig);
    }
    /* The same number of another sender or in another channel is a different message. */
    ck_assert(!rig_append(&rig, "room", message_from("hi", "u2", "n1")).duplicate);
    ck_assert(!rig_append(&rig, "hall", message_of("hi", "n1")).duplicate);
    rig_check(&rig, rig_slot(channel_of("room")));
    rig_close(&rig);
}
END_TEST

START_TEST(twins_in_one_batch)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    struct message_body messages[] = {message_of("a", "n"), message_of("a", "n"), message_of("b", "n"),
                                      message_of("c", "m")};
    struct msg_result *result = rig_append_batch(&rig, "room", messages, 4, 0);
    ck_assert_uint_eq(result->appends[0].seq, 1);
    ck_assert(!result->appends[0].duplicate);
    ck_assert_uint_eq(result->appends[1].seq, 1);
    ck_assert(result->appends[1].duplicate);
    ck_assert_int_eq(result->appends[2].err, ERR_CLIENT_MSG_NO_REUSED);
    ck_assert_uint_eq(result->appends[3].seq, 2);
    msg_result_free(result);
    rig_check(&rig, rig_slot(channel_of("room")));
    rig_close(&rig);
}
END_TEST

/* Fails with LETHE_MUTANT=dedup_dies. */
START_TEST(a_retry_never_revives_a_deleted_message)
{
    for (int flush = 0; flush < 2; flush++) {
        struct rig rig = {.flush_each = flush == 1};
        rig_open_memory(&rig);
        rig_append(&rig, "room", message_of("hi", "n1"));
        rig_append(&rig, "room", message_of("ho", "n2"));
        rig_delete(&rig, "room", 1, 1);
        struct msg_append_result again = rig_append(&rig, "room", message_of("hi", "n1"));
        ck_assert(again.duplicate);
        ck_assert(again.deleted);
        ck_assert_uint_eq(again.seq, 1);
        again = rig_append(&rig, "room", message_of("a guess", "n1")); /* the answer does not tell what was deleted */
        ck_assert(again.duplicate && again.deleted);
        again = rig_append(&rig, "room", message_of("ho", "n2"));
        ck_assert(again.duplicate);
        ck_assert(!again.deleted);
        struct msg_page page = rig_page(&rig, "room", 0, 0, 10, false);
        ck_assert_uint_eq(page.last_seq, 2);
        ck_assert_uint_eq(page.messages_count, 1);
        rig_check(&rig, rig_slot(channel_of("room")));
        rig_close(&rig);
    }
}
END_TEST

START_TEST(generations_expire_as_a_whole)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    uint32_t slot = rig_slot(channel_of("room"));
    uint64_t window = 1000;
    rig.time_ms = 1000;
    rig_append(&rig, "room", message_of("a", "n1")); /* before the first command */
    rig.time_ms = 1500;
    rig_generation(&rig, slot, window);
    rig_append(&rig, "room", message_of("b", "n2"));
    rig.time_ms = 2499;
    rig_generation(&rig, slot, window); /* the generation of n1 ended at 1500, which is within
                                         * the window */
    ck_assert(rig_append(&rig, "room", message_of("a", "n1")).duplicate);
    struct msg_slot_state state;
    rig_check(&rig, slot);
    ck_assert_ok(msg_get_slot_state(rig.msg, slot, &state, why));
    ck_assert_uint_eq(state.dedup_generations, 3);
    ck_assert_uint_eq(state.dedup_rows, 2);
    ck_assert_uint_eq(state.dedup_started_ms, 2499);
    rig.time_ms = 2500;
    struct command command = {.kind = COMMAND_DEDUP_GENERATION, .dedup_generation = {window}};
    struct msg_result *result = rig_apply(&rig, slot, &command);
    ck_assert_uint_eq(result->removed, 1);
    msg_result_free(result);
    rig_check(&rig, slot);
    rig_reopen(&rig);
    ck_assert(rig_append(&rig, "room", message_of("b", "n2")).duplicate);
    struct msg_append_result again = rig_append(&rig, "room", message_of("a", "n1"));
    ck_assert(!again.duplicate); /* its window has ended, so this is a new message */
    ck_assert_uint_eq(again.seq, 3);
    rig_check(&rig, slot);
    /* More generations than allowed: the newest one continues. */
    for (int i = 0; i < 80; i++)
        rig_generation(&rig, slot, 1000000);
    ck_assert(rig_append(&rig, "room", message_of("a", "n1")).duplicate);
    rig_check(&rig, slot);
    ck_assert_ok(msg_get_slot_state(rig.msg, slot, &state, why));
    ck_assert_uint_eq(state.dedup_generations, 64);
    rig_close(&rig);
}
END_TEST

START_TEST(found_by_client_msg_no)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_append(&rig, "room", message_from("a", "u1", "n"));
    rig_append(&rig, "room", message_from("b", "u2", "n"));
    rig_append(&rig, "room", message_from("c", "u3", "n"));
    rig_append(&rig, "room", message_from("d", "u1", "m"));
    rig_delete(&rig, "room", 3, 3);
    rig_flush(&rig);
    struct msg_page page;
    struct bytes name = bytes_of_string("n");
    struct msg_query query = {.channel = channel_of("room"), .names = &name, .names_count = 1};
    query.from_uid = bytes_of_string("u2");
    ck_assert_ok(msg_find_client_msg_no(rig.msg, &query, &rig.arena, &page, why));
    ck_assert_uint_eq(page.messages_count, 1);
    ck_assert_uint_eq(page.messages[0].seq, 2);
    query.from_uid = BYTES_NONE;
    ck_assert_ok(msg_find_client_msg_no(rig.msg, &query, &rig.arena, &page, why));
    ck_assert_uint_eq(page.messages_count, 2);
    ck_assert_uint_eq(page.messages[0].seq, 1);
    ck_assert_uint_eq(page.messages[1].seq, 2);
    query.from_uid = bytes_of_string("u3");
    ck_assert_ok(msg_find_client_msg_no(rig.msg, &query, &rig.arena, &page, why));
    ck_assert_uint_eq(page.messages_count, 0);
    ck_assert_uint_eq(page.deleted_count, 1);
    ck_assert_uint_eq(page.deleted[0].start, 3);
    rig_close(&rig);
}
END_TEST

static void send_numbers(struct rig *rig, uint32_t from, uint32_t to, bool is_retry)
{
    char number[16];
    for (uint32_t i = from; i < to; i++) {
        snprintf(number, sizeof(number), "n%u", i);
        ck_assert_msg(rig_append(rig, "room", message_of("hi", number)).duplicate == is_retry, "%s", number);
    }
    rig_flush(rig);
}

/* With the small cache, a set of ids cannot grow. Fails with LETHE_MUTANT=dedup_ids_in_part. */
START_TEST(retries_are_found_with_and_without_ids_in_memory)
{
    for (uint32_t channels = 0; channels <= 3; channels += 3) {
        struct rig rig = {.cache_channels = channels};
        uint32_t slot = rig_slot(channel_of("room"));
        rig_open_memory(&rig);
        send_numbers(&rig, 0, 200, false);
        send_numbers(&rig, 0, 200, true);
        rig_reopen(&rig);
        send_numbers(&rig, 200, 300, false);
        rig.time_ms += 1000;
        rig_generation(&rig, slot, 1500);
        send_numbers(&rig, 300, 400, false);
        send_numbers(&rig, 0, 400, true);
        rig.time_ms += 2000;
        rig_generation(&rig, slot, 1500); /* drops the first one */
        send_numbers(&rig, 0, 300, false);
        send_numbers(&rig, 0, 400, true);
        struct msg_cache_stats stats = msg_cache_stats(rig.msg);
        ck_assert_uint_le(stats.bytes, stats.limit_bytes);
        rig_check(&rig, slot);
        rig_close(&rig);
    }
}
END_TEST

/* How many of 1,000 ids that were never sent would be searched in the store. */
static uint32_t count_searched(struct rig *rig, uint32_t slot, uint32_t generation)
{
    uint32_t count = 0;
    for (uint64_t i = 0; i < 1000; i++)
        count += !dedup_ids_lack(rig->msg, rig->msg->slots[slot], generation, (struct hash128){i, i});
    return count;
}

/* The sets have room for one table of 384 ids. Fails with LETHE_MUTANT=dedup_ids_cut_off. */
START_TEST(generations_share_too_little_memory)
{
    for (uint32_t first = 300; first <= 600; first += 300) { /* the first set is a table, or a filter */
        struct rig rig = {.cache_channels = 26};
        uint32_t slot = rig_slot(channel_of("room"));
        rig_open_memory(&rig);
        send_numbers(&rig, 0, first, false);
        for (uint32_t i = 0; i < 2; i++) {
            rig.time_ms += 1000;
            rig_generation(&rig, slot, 100000);
            send_numbers(&rig, first + 300 * i, first + 300 * (i + 1), false);
        }
        send_numbers(&rig, 0, first + 600, true);
        for (uint32_t generation = 0; generation < 3; generation++)
            ck_assert_uint_lt(count_searched(&rig, slot, generation), 200); /* about 45 at most */
        ck_assert_uint_le(rig.msg->ids_bytes, msg_cache_stats(rig.msg).limit_bytes / 4);
        rig_close(&rig);
    }
}
END_TEST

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
    struct channel room = channel_of("room");
    char user[16];
    rig_open_memory(&rig);
    for (int i = 0; i < USERS; i++) {
        snprintf(user, sizeof(user), "u%d", i);
        block(&rig, rig_slot(room), user);
    }
    for (int i = 0; i < USERS; i++) {
        snprintf(user, sizeof(user), "u%d", i);
        const struct message_body message = message_from("hi", user, NULL);
        const struct command_part part = {.channel = room, .messages = &message, .messages_count = 1};
        ck_assert_int_eq(rig_append_part(&rig, &part).err, ERR_USER_BLOCKED);
        struct blob *encoded = command_encode(&(struct command){.kind = COMMAND_APPEND, .append = {&part, 1}});
        struct blob *withheld = msg_withhold(rig.msg, rig_slot(room), blob_bytes(encoded));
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

Suite *suite_dedup(void)
{
    return UNIT_SUITE("dedup", 20, a_retry_gives_the_first_result, twins_in_one_batch,
                      a_retry_never_revives_a_deleted_message, generations_expire_as_a_whole, found_by_client_msg_no,
                      retries_are_found_with_and_without_ids_in_memory, generations_share_too_little_memory,
                      a_leader_knows_each_blocked_user, a_withheld_message_keeps_only_what_decides_its_result);
}
