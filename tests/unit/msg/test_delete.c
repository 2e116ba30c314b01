/* SPDX-License-Identifier: Apache-2.0 */
/* Deletes: deleted ranges, counts, last_seq, records, shortened ranges, and previews. */
#include "rig.h"

#include <inttypes.h>
#include <stdio.h>

#include <string.h>

#include "msg/jobs.h"
#include "unit.h"

Suite *suite_delete(void);

static void assert_ranges(const struct range *got, uint32_t got_count, const char *want)
{
    char text[512] = "";
    for (uint32_t i = 0; i < got_count; i++) {
        snprintf(text + strlen(text), sizeof(text) - strlen(text), "%s%lu-%lu", i > 0 ? " " : "", got[i].start,
                 got[i].end);
    }
    ck_assert_str_eq(text, want);
}

/* Fails with LETHE_MUTANT=delete_no_range. */
START_TEST(a_delete_is_listed_and_explained)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, "room", 20);
    struct msg_delete_result result = rig_delete(&rig, "room", 5, 8);
    ck_assert_int_eq(result.err, OK);
    ck_assert(result.logged);
    ck_assert_uint_eq(result.deleted_count, 4);
    ck_assert_uint_eq(result.already_deleted, 0);
    ck_assert_uint_eq(result.first_seq, 1);
    ck_assert_uint_eq(result.last_seq, 20);
    struct msg_page page = rig_page(&rig, "room", 3, 10, 100, false);
    ck_assert_uint_eq(page.messages_count, 4);
    assert_ranges(page.deleted, page.deleted_count, "5-8");
    page = rig_page(&rig, "room", 6, 7, 100, true);
    ck_assert_uint_eq(page.messages_count, 0);
    assert_ranges(page.deleted, page.deleted_count, "6-7");
    result = rig_delete(&rig, "room", 7, 12);
    ck_assert_uint_eq(result.deleted_count, 4);
    ck_assert_uint_eq(result.already_deleted, 2);
    result = rig_delete(&rig, "room", 1, 4);
    ck_assert_uint_eq(result.first_seq, 13);
    page = rig_page(&rig, "room", 0, 0, 100, false);
    assert_ranges(page.deleted, page.deleted_count, "1-12");
    ck_assert_uint_eq(page.messages[0].seq, 13);
    rig_check(&rig, rig_slot(channel_of("room")));
    rig_close(&rig);
}
END_TEST

/* Fails with LETHE_MUTANT=seq_from_rows. */
START_TEST(last_seq_survives_a_tail_delete)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, "room", 10);
    rig_delete(&rig, "room", 8, 10);
    rig_flush(&rig);
    rig_reopen(&rig);
    ck_assert_uint_eq(rig_append(&rig, "room", message_of("x", NULL)).seq, 11);
    rig_delete(&rig, "room", 1, 11);
    rig_flush(&rig);
    rig_reopen(&rig);
    ck_assert_uint_eq(rig_append(&rig, "room", message_of("y", NULL)).seq, 12);
    struct msg_page page = rig_page(&rig, "room", 0, 0, 10, false);
    ck_assert_uint_eq(page.messages_count, 1);
    ck_assert_uint_eq(page.first_seq, 12);
    assert_ranges(page.deleted, page.deleted_count, "1-11");
    rig_check(&rig, rig_slot(channel_of("room")));
    rig_close(&rig);
}
END_TEST

START_TEST(repeating_a_delete_is_harmless)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, "room", 10);
    rig_delete(&rig, "room", 2, 6);

    /* Each request that finds its messages gone has one record, however often it comes, and whatever comes in between. */
    struct msg_delete_result again = rig_delete(&rig, "room", 2, 6);
    ck_assert(again.logged && rig_delete(&rig, "room", 3, 3).logged);
    for (int i = 0; i < 3; i++)
        ck_assert(!rig_delete(&rig, "room", 2, 6).logged && !rig_delete(&rig, "room", 3, 3).logged);
    ck_assert_uint_eq(again.deleted_count, 0);
    ck_assert_uint_eq(again.already_deleted, 5);
    struct msg_channel channel;
    rig_flush(&rig);
    ck_assert_ok(msg_get_channel(rig.msg, channel_of("room"), &rig.arena, &channel, why));
    ck_assert_uint_eq(channel.deleted_count, 5);
    ck_assert_uint_eq(channel.message_count, 5);
    ck_assert_uint_eq(channel.bytes, 5 * strlen("payload"));
    ck_assert_uint_eq(channel.delete_version, 1);
    rig_check(&rig, rig_slot(channel_of("room")));
    rig_close(&rig);
}
END_TEST

START_TEST(beyond_the_end_is_refused_or_cut)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    uint32_t slot = rig_slot(channel_of("room"));
    struct msg_delete_result result = rig_delete(&rig, "room", 1, 5);
    ck_assert_int_eq(result.err, ERR_END_BEYOND_LAST);
    ck_assert(!result.logged);
    rig_fill(&rig, "room", 10);
    struct hash128 before = rig_check(&rig, slot);
    result = rig_delete(&rig, "room", 9, 11);
    ck_assert_int_eq(result.err, ERR_END_BEYOND_LAST);
    ck_assert_uint_eq(result.last_seq, 10);
    ck_assert(hash128_is_equal(before, rig_check(&rig, slot)));
    struct range above = {11, 20};
    result = rig_delete_ranges(&rig, "room", &above, 1, COMMAND_CLAMP);
    ck_assert_int_eq(result.err, OK);
    ck_assert(!result.logged);
    ck_assert(hash128_is_equal(before, rig_check(&rig, slot)));
    struct range wide = {9, MSG_PAGE_MAX_MESSAGES};
    result = rig_delete_ranges(&rig, "room", &wide, 1, COMMAND_CLAMP);
    ck_assert(result.logged);
    assert_ranges(result.ranges, result.ranges_count, "9-10");
    ck_assert_uint_eq(result.deleted_count, 2);
    rig_check(&rig, slot);
    rig_close(&rig);
}
END_TEST

/* The ranges of a command merge with existing deleted ranges, and through these with each other. */
START_TEST(several_ranges_are_one_delete)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, "room", 30);
    rig_delete(&rig, "room", 5, 10);
    rig_delete(&rig, "room", 20, 20);
    struct range ranges[] = {{3, 4}, {7, 8}, {11, 12}, {19, 19}, {21, 22}, {25, 25}};
    struct msg_delete_result result = rig_delete_ranges(&rig, "room", ranges, 6, 0);
    ck_assert_uint_eq(result.start_seq, 3);
    ck_assert_uint_eq(result.end_seq, 25);
    ck_assert_uint_eq(result.already_deleted, 2);
    ck_assert_uint_eq(result.deleted_count, 8);
    struct msg_page page = rig_page(&rig, "room", 0, 0, 100, false);
    assert_ranges(page.deleted, page.deleted_count, "3-12 19-22 25-25");
    uint32_t slot = rig_slot(channel_of("room"));
    struct msg_delete_record record;
    ck_assert_ok(msg_get_delete(rig.msg, slot, rig.index[slot], &rig.arena, &record, why));
    assert_ranges(record.ranges, record.ranges_count, "3-4 7-8 11-12 19-19 21-22 25-25");
    ck_assert(bytes_is_equal(record.origin.operator_name, bytes_of_string("alice")));
    rig_check(&rig, slot);
    rig_close(&rig);
}
END_TEST

/* Deletes the ranges with as many commands as that takes. Returns how many. */
static uint32_t delete_in_parts(struct rig *rig, struct range *ranges, uint32_t count, uint64_t *ret_deleted)
{
    uint32_t parts = 0;
    for (*ret_deleted = 0; count > 0; parts++) {
        struct msg_delete_result result = rig_delete_ranges(rig, "room", ranges, count, 0);
        ck_assert_int_eq(result.err, OK);
        ck_assert(result.logged || result.deleted_count == 0);
        ck_assert_uint_ge(result.end_seq, ranges->start);
        *ret_deleted += result.deleted_count;
        (void)rig_check(rig, rig_slot(channel_of("room")));
        for (; count > 0 && ranges->end <= result.end_seq; count--)
            ranges++;
        if (count > 0 && ranges->start <= result.end_seq)
            ranges->start = result.end_seq + 1;
    }
    return parts;
}

/* One command reads and writes a limited number of rows, because other slots wait for it. */
START_TEST(long_deletes_take_several_commands)
{
    enum { RANGES = 10000 };
    struct rig rig = {0};
    uint64_t deleted;
    rig_open_memory(&rig);
    rig_fill(&rig, "room", 2 * RANGES);
    struct range ranges[RANGES], again[RANGES];
    for (uint64_t i = 0; i < RANGES; i++)
        ranges[i] = again[i] = (struct range){2 * i + 1, 2 * i + 1};
    ck_assert_uint_eq(delete_in_parts(&rig, ranges, RANGES, &deleted), 10);
    ck_assert_uint_eq(deleted, RANGES);
    ck_assert_uint_eq(delete_in_parts(&rig, again, RANGES, &deleted), 1);
    ck_assert_uint_eq(deleted, 0);
    struct range all = {2, 2 * RANGES - 1};
    ck_assert_uint_eq(delete_in_parts(&rig, &all, 1, &deleted), 2);
    ck_assert_uint_eq(deleted, RANGES - 1);
    rig_flush(&rig);
    struct msg_page page = rig_page(&rig, "room", 0, 0, 100, false);
    assert_ranges(page.deleted, page.deleted_count, "1-19999");
    ck_assert_uint_eq(page.messages_count, 1);
    rig_close(&rig);
}
END_TEST

static uint64_t written_bytes(struct rig *rig)
{
    struct store_stats stats;
    rig_flush(rig);
    store_stats(rig->store, &stats);
    return stats.written_bytes;
}

/* Only deleted ranges that change are written. */
START_TEST(a_wide_delete_writes_what_it_changes)
{
    enum { COUNT = 1000 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, "room", 2 * COUNT);
    struct range ranges[COUNT];
    for (uint64_t i = 0; i < COUNT; i++)
        ranges[i] = (struct range){2 * i + 1, 2 * i + 1};
    uint64_t before = written_bytes(&rig);
    ck_assert_uint_eq(rig_delete_ranges(&rig, "room", ranges, COUNT, 0).deleted_count, COUNT);
    uint64_t first = written_bytes(&rig) - before;
    struct msg_delete_result again = rig_delete_ranges(&rig, "room", ranges, COUNT, COMMAND_ERASE);
    uint64_t repeated = written_bytes(&rig) - before - first;
    ck_assert_uint_eq(again.deleted_count, 0);
    ck_assert_uint_eq(again.already_deleted, COUNT);
    ck_assert_msg(repeated * 10 < first, "%lu bytes, then %lu", first, repeated);
    ranges[COUNT - 1].end++;
    again = rig_delete_ranges(&rig, "room", ranges, COUNT, 0);
    uint64_t longer = written_bytes(&rig) - before - first - repeated;
    ck_assert_uint_eq(again.deleted_count, 1);
    enum { INDEX_ROW_BYTES = 40 }; /* a record that deletes something has one for each range */
    ck_assert_msg(longer < repeated + COUNT * INDEX_ROW_BYTES + 1000, "%lu bytes, then %lu", repeated, longer);
    rig_check(&rig, rig_slot(channel_of("room")));
    rig_close(&rig);
}
END_TEST

START_TEST(a_deleted_seq_names_its_delete)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    uint32_t slot = rig_slot(channel_of("room"));
    rig_fill(&rig, "room", 10);
    rig_delete(&rig, "room", 3, 4);
    uint64_t first = rig.index[slot];
    rig_delete(&rig, "room", 2, 6);
    uint64_t second = rig.index[slot];
    rig_flush(&rig);
    struct msg_message message;
    uint64_t delete_index = 99, applied = 0;
    ck_assert_int_eq(
        msg_get_message(rig.msg, channel_of("room"), 3, &rig.arena, &message, &delete_index, &applied, NULL),
        ERR_SEQ_DELETED);
    ck_assert_uint_eq(delete_index, first);
    ck_assert_uint_eq(applied, second);
    ck_assert_int_eq(
        msg_get_message(rig.msg, channel_of("room"), 5, &rig.arena, &message, &delete_index, &applied, NULL),
        ERR_SEQ_DELETED);
    ck_assert_uint_eq(delete_index, second);
    ck_assert_int_eq(
        msg_get_message(rig.msg, channel_of("room"), 11, &rig.arena, &message, &delete_index, &applied, NULL),
        ERR_SEQ_NOT_FOUND);
    ck_assert_int_eq(
        msg_get_message(rig.msg, channel_of("room"), 7, &rig.arena, &message, &delete_index, &applied, NULL), OK);
    ck_assert_uint_eq(message.seq, 7);
    /* After its record was removed, the range is still deleted, but the delete is no longer
     * known. */
    struct command command = {.kind = COMMAND_RAISE_FLOOR, .raise_floor = {first}};
    struct msg_result *result = rig_apply(&rig, slot, &command);
    ck_assert_uint_eq(result->removed, 1);
    ck_assert_uint_eq(result->floor, first);
    msg_result_free(result);
    rig_check(&rig, slot);
    ck_assert_int_eq(
        msg_get_message(rig.msg, channel_of("room"), 3, &rig.arena, &message, &delete_index, &applied, NULL),
        ERR_SEQ_DELETED);
    ck_assert_uint_eq(delete_index, second);
    struct msg_delete_record record;
    ck_assert_int_eq(msg_get_delete(rig.msg, slot, first, &rig.arena, &record, NULL), ERR_COLLECTED);
    ck_assert_int_eq(msg_get_delete(rig.msg, slot, second + 5, &rig.arena, &record, NULL), ERR_NOT_FOUND);
    rig_close(&rig);
}
END_TEST

static struct msg_delete_result preview(struct rig *rig, struct msg_delete_request request)
{
    struct msg_delete_result result;
    rig_flush(rig);
    request.channel = channel_of("room");
    ck_assert_ok(msg_preview_delete(rig->msg, &request, &rig->arena, &result, NULL, why));
    return result;
}

START_TEST(previews_resolve_every_form)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    struct msg_delete_request request = {.form = MSG_DELETE_KEEP, .keep = 0, .erase = true};
    ck_assert(!preview(&rig, request).logged);
    for (uint32_t i = 1; i <= 10; i++) {
        rig.time_ms = 1000 * i;
        rig_append(&rig, "room", message_of("x", NULL));
    }
    rig_delete(&rig, "room", 1, 2);
    rig_delete(&rig, "room", 7, 8);
    struct msg_delete_result result = preview(&rig, request);
    assert_ranges(result.ranges, result.ranges_count, "1-10");
    ck_assert_uint_eq(result.already_deleted, 4);
    ck_assert_uint_eq(result.deleted_count, 6);
    ck_assert_uint_eq(result.first_seq, 0);
    result = preview(&rig, (struct msg_delete_request){.form = MSG_DELETE_KEEP, .keep = 3});
    assert_ranges(result.ranges, result.ranges_count, "3-5"); /* 6, 9 and 10 remain */
    ck_assert_uint_eq(result.first_seq, 6);
    result = preview(&rig, (struct msg_delete_request){.form = MSG_DELETE_KEEP, .keep = 2});
    assert_ranges(result.ranges, result.ranges_count, "3-8");
    ck_assert_uint_eq(result.first_seq, 9);
    ck_assert_uint_eq(result.already_deleted, 2);
    ck_assert(!preview(&rig, (struct msg_delete_request){.form = MSG_DELETE_KEEP, .keep = 6}).logged);
    result = preview(&rig, (struct msg_delete_request){.form = MSG_DELETE_KEEP, .keep = 0});
    assert_ranges(result.ranges, result.ranges_count, "3-10");
    result = preview(&rig, (struct msg_delete_request){.form = MSG_DELETE_BEFORE, .before_ms = 5000});
    assert_ranges(result.ranges, result.ranges_count, "3-4");
    ck_assert(!preview(&rig, (struct msg_delete_request){.form = MSG_DELETE_BEFORE, .before_ms = 3000}).logged);

    /* A demand also covers what is gone already. It does not change while the request asks for the same. */
    result = preview(&rig, (struct msg_delete_request){.form = MSG_DELETE_KEEP, .keep = 6});
    ck_assert(result.demand.last_seq == 4 && result.demand.before_ms == 0);
    ck_assert_uint_eq(preview(&rig, (struct msg_delete_request){.form = MSG_DELETE_KEEP, .keep = 10}).demand.last_seq,
                      0);
    result = preview(&rig, (struct msg_delete_request){.form = MSG_DELETE_BEFORE, .before_ms = 3000});
    ck_assert(result.demand.last_seq == 2 && result.demand.before_ms == 3000);
    result = preview(&rig, (struct msg_delete_request){.form = MSG_DELETE_BEFORE, .before_ms = 20000});
    ck_assert(result.demand.last_seq == 10 && result.demand.before_ms == 0);

    /* With a plan, only its ranges are deleted. */
    request = (struct msg_delete_request){.form = MSG_DELETE_KEEP, &(struct range){3, 3}, 1, .has_plan = true};
    result = preview(&rig, request);
    ck_assert(result.deleted_count == 1 && result.end_seq == 3 && result.demand.last_seq == 10);

    /* A plan that is refused has no demand, which would keep an undo from bringing messages back. */
    request.ranges = &(struct range){3, 11};
    result = preview(&rig, request);
    ck_assert(result.err == ERR_END_BEYOND_LAST && result.last_seq == 10);
    ck_assert_uint_eq(result.demand.last_seq, 0);

    struct range ranges[] = {{1, 3}, {4, 6}, {9, 12}};
    request =
        (struct msg_delete_request){.form = MSG_DELETE_RANGES, .ranges = ranges, .ranges_count = 3, .clamp = true};
    result = preview(&rig, request);
    assert_ranges(result.ranges, result.ranges_count, "1-6 9-10");
    ck_assert_uint_eq(result.first_seq, 0);
    request.clamp = false;
    request.channel = channel_of("room");
    result = preview(&rig, request);
    ck_assert_int_eq(result.err, ERR_END_BEYOND_LAST);
    ck_assert_uint_eq(result.last_seq, 10);
    ck_assert(!result.logged);
    rig_close(&rig);
}
END_TEST

START_TEST(the_delete_log_lists_and_filters)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    uint32_t slot = rig_slot(channel_of("room"));
    rig_fill(&rig, "room", 20);
    for (uint32_t i = 1; i <= 5; i++) {
        rig.time_ms = 1000 * i;
        rig_delete(&rig, "room", i, i);
    }
    rig_flush(&rig);
    struct channel channel = channel_of("room");
    struct msg_deletes_query query = {.slot = slot, .channel = &channel, .limit = 2};
    struct msg_deletes deletes;
    ck_assert_ok(msg_list_deletes(rig.msg, &query, &rig.arena, &deletes, why));
    ck_assert_uint_eq(deletes.count, 2);
    ck_assert(deletes.more);
    ck_assert_uint_eq(deletes.records[1].ranges[0].start, 2);
    query.since_index = deletes.records[1].log_index;
    query.limit = 3;
    ck_assert_ok(msg_list_deletes(rig.msg, &query, &rig.arena, &deletes, why));
    ck_assert_uint_eq(deletes.count, 3);
    ck_assert(!deletes.more);
    query = (struct msg_deletes_query){.slot = slot, .since_ms = 2000, .until_ms = 3000};
    ck_assert_ok(msg_list_deletes(rig.msg, &query, &rig.arena, &deletes, why));
    ck_assert_uint_eq(deletes.count, 2);
    query = (struct msg_deletes_query){.slot = slot, .operator_name = bytes_of_string("bob")};
    ck_assert_ok(msg_list_deletes(rig.msg, &query, &rig.arena, &deletes, why));
    ck_assert_uint_eq(deletes.count, 0);
    rig_close(&rig);
}
END_TEST

static void assert_deleted(struct rig *rig, bool descending, const char *expected)
{
    const struct msg_page_query query = {.channel = channel_of("room"), .limit = 100, .descending = descending};
    struct msg_page page;
    struct buf text = BUF_INIT;
    ck_assert_ok(msg_get_page(rig->msg, &query, &rig->arena, &page, why));
    for (uint32_t i = 0; i < page.deleted_count; i++)
        buf_printf(&text, "%" PRIu64 "-%" PRIu64 " ", page.deleted[i].start, page.deleted[i].end);
    ck_assert_str_eq(buf_string(&text), expected);
    buf_done(&text);
}

/* After a restore, seqs continue above those that may have been used. */
START_TEST(skipped_seqs_are_not_deleted_messages)
{
    struct rig rig = {0};
    struct msg_channel found;
    struct msg_message message;
    rig_open_memory(&rig);
    struct channel room = channel_of("room"), new = channel_of("unknown");
    uint32_t slot = rig_slot(room), other = rig_slot(new);
    rig_fill(&rig, "room", 5);
    rig_delete(&rig, "room", 4, 5);
    rig_skip(&rig, room, 105);
    rig_skip(&rig, new, 50);
    rig_flush(&rig);
    rig_reopen(&rig);
    ck_assert_uint_eq(rig_append(&rig, "room", message_of("x", NULL)).seq, 106);
    ck_assert_uint_eq(rig_append(&rig, "unknown", message_of("x", NULL)).seq, 51);
    rig_skip(&rig, room, 200);
    rig_flush(&rig);
    assert_deleted(&rig, false, "4-5 ");
    ck_assert_int_eq(msg_get_message(rig.msg, room, 50, &rig.arena, &message, NULL, NULL, NULL), ERR_SEQ_NOT_FOUND);
    ck_assert_int_eq(msg_get_message(rig.msg, room, 5, &rig.arena, &message, NULL, NULL, NULL), ERR_SEQ_DELETED);
    ck_assert_ok(msg_get_channel(rig.msg, room, &rig.arena, &found, why));
    ck_assert_uint_eq(found.last_seq, 200);
    ck_assert_uint_eq(found.message_count, 4);
    ck_assert_uint_eq(found.deleted_count, 2);
    ck_assert_uint_eq(found.delete_version, 1);
    ck_assert_uint_eq(found.skipped_count, 2);
    ck_assert_uint_eq(found.skipped[0].start, 6);
    ck_assert_uint_eq(found.skipped[0].end, 105);
    ck_assert_uint_eq(found.skipped[1].start, 107);

    const struct msg_delete_request all = {.channel = room, .form = MSG_DELETE_KEEP, .keep = 0, .erase = true};
    struct msg_delete_result preview;
    ck_assert_ok(msg_preview_delete(rig.msg, &all, &rig.arena, &preview, NULL, why));
    ck_assert_uint_eq(preview.deleted_count, 4);
    ck_assert_uint_eq(preview.already_deleted, 2);
    rig_delete(&rig, "room", 1, 200);
    rig_flush(&rig);
    const struct msg_deletes_query query = {.slot = slot, .channel = &room, .limit = 10};
    struct msg_deletes records;
    ck_assert_ok(msg_list_deletes(rig.msg, &query, &rig.arena, &records, why));
    ck_assert_uint_eq(records.count, 2); /* skipping adds none */
    ck_assert_uint_eq(records.records[1].deleted_count, 4);
    ck_assert_uint_eq(records.records[1].already_deleted, 2);
    assert_deleted(&rig, false, "1-5 106-106 ");
    assert_deleted(&rig, true, "1-5 106-106 ");
    (void)rig_check(&rig, slot);
    (void)rig_check(&rig, other);
    rig_close(&rig);
}
END_TEST

START_TEST(deletes_above_an_index_are_counted)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    uint32_t slot = rig_slot(channel_of("room"));
    struct msg_deletes_sum sum = {9, 9, 9, 9};
    ck_assert_ok(msg_sum_deletes(rig.msg, slot, 0, UINT64_MAX, 100, &sum, why));
    ck_assert_uint_eq(sum.count, 0);
    ck_assert_uint_eq(sum.oldest_ms, 0);
    rig_fill(&rig, "room", 20);
    uint64_t indexes[5];
    for (uint32_t i = 0; i < 5; i++) {
        rig.time_ms = 1000 * (i + 1);
        rig_delete(&rig, "room", i + 1, i + 1);
        indexes[i] = rig.index[slot];
    }
    rig_flush(&rig);
    ck_assert_ok(msg_sum_deletes(rig.msg, slot, indexes[1], UINT64_MAX, 100, &sum, why));
    ck_assert_uint_eq(sum.count, 3);
    struct msg_delete_record record;
    ck_assert_ok(msg_get_delete(rig.msg, slot, indexes[2], &rig.arena, &record, why));
    ck_assert_uint_eq(sum.oldest_ms, record.deleted_at_ms);
    ck_assert_ok(msg_sum_deletes(rig.msg, slot, 0, UINT64_MAX, 4, &sum, why));
    ck_assert_uint_eq(sum.count, 4);
    ck_assert_ok(msg_sum_deletes(rig.msg, slot, indexes[4], UINT64_MAX, 100, &sum, why));
    ck_assert_uint_eq(sum.count, 0);
    ck_assert_ok(msg_sum_deletes(rig.msg, slot, UINT64_MAX, UINT64_MAX, 100, &sum, why));
    ck_assert_uint_eq(sum.count, 0);
    ck_assert_ok(msg_sum_deletes(rig.msg, slot, indexes[0], indexes[2], 100, &sum, why));
    ck_assert_uint_eq(sum.count, 2);
    ck_assert_uint_eq(sum.messages, 2);
    ck_assert_uint_eq(sum.last_index, indexes[2]);
    rig_close(&rig);
}
END_TEST

START_TEST(retention_is_kept_in_the_row)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    uint32_t slot = rig_slot(channel_of("room"));
    struct command command = {.kind = COMMAND_SET_RETENTION, .set_retention = {channel_of("room"), 1000, 20, 300}};
    msg_result_free(rig_apply(&rig, slot, &command));
    rig_fill(&rig, "room", 3);
    rig_delete(&rig, "room", 3, 3);
    rig_flush(&rig);
    rig_reopen(&rig);
    rig_delete(&rig, "room", 2, 2);
    rig_flush(&rig);
    struct msg_channel channel;
    ck_assert_ok(msg_get_channel(rig.msg, channel_of("room"), &rig.arena, &channel, why));
    ck_assert_uint_eq(channel.retention_max_age_ms, 1000);
    ck_assert_uint_eq(channel.retention_max_messages, 20);
    ck_assert_uint_eq(channel.retention_max_bytes, 300);
    rig_check(&rig, slot);
    command.set_retention = (struct command_set_retention){.channel = channel_of("room")};
    msg_result_free(rig_apply(&rig, slot, &command));
    rig_check(&rig, slot);
    ck_assert_ok(msg_get_channel(rig.msg, channel_of("room"), &rig.arena, &channel, why));
    ck_assert_uint_eq(channel.retention_max_age_ms, 0);
    ck_assert_uint_eq(channel.last_seq, 3);
    rig_close(&rig);
}
END_TEST

START_TEST(a_job_covers_its_collected_deletes)
{
    struct rig rig = {0};
    struct msg_delete_job job;
    uint32_t slot = rig_slot(channel_of("room"));
    const struct command begin = {.kind = COMMAND_DELETE_JOB,
                                  .delete_job = {.step = DELETE_JOB_BEGIN,
                                                 .job = bytes_of_string("job"),
                                                 .selection.from_uid = bytes_of_string("ann")}};
    rig_open_memory(&rig);
    uint64_t began = rig_append(&rig, "room", message_from("first", "ann", "1")).log_index + 1;
    msg_result_free(rig_apply(&rig, slot, &begin));
    (void)rig_delete(&rig, "room", 1, 1);
    msg_result_free(rig_apply(&rig, slot, &(struct command){.kind = COMMAND_RAISE_FLOOR, .raise_floor = {began + 1}}));
    rig_flush(&rig);
    ck_assert_ok(msg_get_running_job(rig.msg, slot, began, true, &rig.arena, &job, why));
    ck_assert_uint_eq(job.last_index, began + 1);
    rig_close(&rig);
}
END_TEST

/* A consumer that has not confirmed the other delete still has a message that the job selects. */
START_TEST(a_job_covers_the_deletes_of_others)
{
    struct rig rig = {0};
    struct msg_delete_job job;
    uint32_t slot = rig_slot(channel_of("room"));
    const struct command begin = {.kind = COMMAND_DELETE_JOB,
                                  .delete_job = {.step = DELETE_JOB_BEGIN,
                                                 .job = bytes_of_string("job"),
                                                 .selection.from_uid = bytes_of_string("ann")}};
    rig_open_memory(&rig);
    uint64_t began = rig_append(&rig, "room", message_from("first", "ann", "1")).log_index + 1;
    msg_result_free(rig_apply(&rig, slot, &begin));
    (void)rig_delete(&rig, "room", 1, 1);
    rig_flush(&rig);
    ck_assert_ok(msg_get_running_job(rig.msg, slot, began, true, &rig.arena, &job, why));
    ck_assert_uint_eq(job.deletes + job.messages, 0);
    ck_assert_uint_eq(job.last_index, began + 1);
    rig_close(&rig);
}
END_TEST

START_TEST(a_job_counts_its_collected_deletes)
{
    struct rig rig = {0};
    struct msg_delete_job job;
    uint32_t slot = rig_slot(channel_of("room"));
    const struct command begin = {.kind = COMMAND_DELETE_JOB,
                                  .delete_job = {.step = DELETE_JOB_BEGIN,
                                                 .job = bytes_of_string("job"),
                                                 .selection.from_uid = bytes_of_string("ann")}};
    rig_open_memory(&rig);
    for (int i = 0; i < 6; i++)
        (void)rig_append(&rig, "room", message_from("text", "ann", ""));
    msg_result_free(rig_apply(&rig, slot, &begin));
    uint64_t began = rig.index[slot];
    for (uint64_t i = 1; i <= 3; i++) {
        const struct range range = {2 * i - 1, 2 * i};
        const struct command delete_ = {.kind = COMMAND_DELETE,
                                        .delete_ = {.channel = channel_of("room"),
                                                    .ranges = &range,
                                                    .ranges_count = 1,
                                                    .origin.request_id = begin.delete_job.job}};
        msg_result_free(rig_apply(&rig, slot, &delete_));
    }
    for (uint64_t floor = began + 2; floor <= began + 3; floor++) {
        msg_result_free(rig_apply(&rig, slot, &(struct command){.kind = COMMAND_RAISE_FLOOR, .raise_floor = {floor}}));
        (void)rig_check(&rig, slot);
        ck_assert_ok(msg_get_running_job(rig.msg, slot, began, true, &rig.arena, &job, why));
        ck_assert(job.deletes == 3 && job.messages == 6 && job.last_index == began + 3);
    }
    rig_close(&rig);
}
END_TEST

/* The last delete was proposed before the leader had applied the CANCEL. */
START_TEST(a_list_counts_the_deletes_of_a_cancelled_job)
{
    struct rig rig = {0};
    struct msg_delete_jobs listed;
    uint32_t slot = rig_slot(channel_of("room"));
    struct command job = {.kind = COMMAND_DELETE_JOB,
                          .delete_job = {.step = DELETE_JOB_BEGIN,
                                         .job = bytes_of_string("job"),
                                         .selection.from_uid = bytes_of_string("ann")}};
    rig_open_memory(&rig);
    for (int i = 0; i < 90; i++)
        (void)rig_append(&rig, "room", message_from("text", "ann", ""));
    msg_result_free(rig_apply(&rig, slot, &job));
    job.delete_job = (struct command_delete_job){.step = DELETE_JOB_CANCEL, .job = job.delete_job.job};
    for (uint64_t seq = 1; seq <= 90; seq += 2) {
        const struct command delete_ = {.kind = COMMAND_DELETE,
                                        .delete_ = {.channel = channel_of("room"),
                                                    .ranges = &(struct range){seq, seq},
                                                    .ranges_count = 1,
                                                    .origin.request_id = job.delete_job.job}};
        if (seq == 89)
            msg_result_free(rig_apply(&rig, slot, &job));
        (void)rig_delete(&rig, "room", seq + 1, seq + 1);
        msg_result_free(rig_apply(&rig, slot, &delete_));
    }
    rig_flush(&rig);
    const struct bytes ids[] = {job.delete_job.job, bytes_of_string("other")};
    const struct msg_jobs_query query = {slot, MSG_JOBS_WITH_IDS, ids, .ids_count = ARRAY_LEN(ids)};
    ck_assert_ok(msg_list_delete_jobs(rig.msg, &query, &rig.arena, &listed, why));
    ck_assert_uint_eq(listed.items[0].state, DELETE_JOB_CANCELLED);
    ck_assert_uint_eq(listed.items[0].messages, 45);
    rig_close(&rig);
}
END_TEST

/* Creates the consumer `number` of a token, or removes it. Returns whether that was accepted. */
static bool own(struct rig *rig, const char *token, uint16_t flags, int number, enum consumer_action action)
{
    char name[32];
    (void)snprintf(name, sizeof(name), "%s-%d", token, number);
    const struct command command = {
        .kind = COMMAND_CONSUMER,
        .flags = flags,
        .consumer = {action, .stated = {.name = bytes_of_string(name), .owner = bytes_of_string(token)}}};
    struct msg_result *result = rig_apply(rig, 0, &command);
    ck_assert(result->consumer_outcome == CONSUMER_ACCEPTED || result->consumer_outcome == CONSUMER_TOO_MANY);
    bool ret = result->consumer_outcome == CONSUMER_ACCEPTED;
    msg_result_free(result);
    return ret;
}

START_TEST(a_limited_token_has_few_consumers)
{
    struct rig rig = {0};
    const int most = LIMITED_CONSUMERS_MAX;
    rig_open_memory(&rig);
    for (int i = 0; i <= most; i++) {
        ck_assert(own(&rig, "root", 0, i, CONSUMER_CREATE));
        ck_assert_int_eq(own(&rig, "guest", COMMAND_LIMITED, i, CONSUMER_CREATE), i < most);
    }
    ck_assert(own(&rig, "guest", COMMAND_LIMITED, 0, CONSUMER_CREATE)); /* a retry */
    ck_assert(own(&rig, "other", COMMAND_LIMITED, 0, CONSUMER_CREATE));
    ck_assert(own(&rig, "guest", 0, 0, CONSUMER_REMOVE));
    ck_assert(own(&rig, "guest", COMMAND_LIMITED, most, CONSUMER_CREATE));
    ck_assert(!own(&rig, "guest", COMMAND_LIMITED, most + 1, CONSUMER_CREATE));
    (void)rig_check(&rig, 0);
    rig_close(&rig);
}
END_TEST

Suite *suite_delete(void)
{
    return UNIT_SUITE("delete", 60, a_delete_is_listed_and_explained, last_seq_survives_a_tail_delete,
                      repeating_a_delete_is_harmless, beyond_the_end_is_refused_or_cut, several_ranges_are_one_delete,
                      long_deletes_take_several_commands, a_wide_delete_writes_what_it_changes,
                      a_deleted_seq_names_its_delete, previews_resolve_every_form, the_delete_log_lists_and_filters,
                      skipped_seqs_are_not_deleted_messages, deletes_above_an_index_are_counted,
                      retention_is_kept_in_the_row, a_job_covers_its_collected_deletes,
                      a_job_counts_its_collected_deletes, a_job_covers_the_deletes_of_others,
                      a_list_counts_the_deletes_of_a_cancelled_job, a_limited_token_has_few_consumers);
}
