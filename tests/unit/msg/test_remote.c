/* SPDX-License-Identifier: Apache-2.0 */
/* Encoded queries and answers: every field is transmitted, damaged data is refused or decodes to
 * a valid value, and wrong counts do not allocate memory. */
#include <stdlib.h>
#include <string.h>

#include "base/rng.h"
#include "msg/remote.h"
#include "remote_probe.h"
#include "unit.h"
#include "wire/call.h"
#include "wire/command.h"
#include "wire/limits.h"

Suite *suite_remote(void);

#define TEXT(text) bytes_of_string(text)
#define SAME(field) ck_assert_uint_eq((uint64_t)(got->field), (uint64_t)(want->field))
#define SAME_BYTES(field) ck_assert(bytes_is_equal(got->field, want->field))
#define SAME_CHANNEL(field) ck_assert(channel_is_equal(got->field, want->field))
#define MANY UINT64_MAX

static const struct range ranges[] = {{1, 1}, {3, 90}, {100, UINT64_MAX}};
static const uint64_t seqs[] = {7, 1, MANY};
static const struct channel named = {.type = 9, .id = {(const uint8_t *)"room", 4}};

static const struct bytes names[] = {{(const uint8_t *)"number", 6}, {(const uint8_t *)"n", 1}};

static const struct msg_reader readers[] = {{{9, {(const uint8_t *)"room", 4}}, {MANY, 2, 3, 4, 5, 6, {0}}, true, 7}};

static const struct msg_query queries[] = {
    {.kind = MSG_QUERY_PAGE,
     .page = {.channel = {.type = 2, .id = {(const uint8_t *)"a", 1}},
              .from_seq = 1,
              .to_seq = MANY,
              .limit = 10000,
              .descending = true,
              .since_ms = 4,
              .until_ms = 5,
              .max_bytes = 6}},
    {.kind = MSG_QUERY_PAGE,
     .page = {.channel = {.type = 0, .id = {(const uint8_t *)"b", 1}}, .limit = 1, .newest = true}},
    {.kind = MSG_QUERY_MESSAGE, .channel = named, .number = MANY},
    {.kind = MSG_QUERY_SEQS, .channel = named, .seqs = seqs, .seqs_count = 3},
    {.kind = MSG_QUERY_CLIENT_MSG_NO,
     .channel = named,
     .names = names,
     .names_count = 2,
     .from_uid = {(const uint8_t *)"who", 3}},
    {.kind = MSG_QUERY_CHANNEL, .channel = named},
    {.kind = MSG_QUERY_CHANNELS,
     .channels = {.slot = 4095,
                  .type = 255,
                  .prefix = {(const uint8_t *)"ro", 2},
                  .after = {.type = 9, .id = {(const uint8_t *)"rob", 3}},
                  .limit = 7}},
    {.kind = MSG_QUERY_CHANNELS, .channels = {.type = -1}},
    {.kind = MSG_QUERY_DELETES,
     .deletes = {.slot = 3,
                 .channel = &named,
                 .since_index = MANY,
                 .since_ms = 8,
                 .until_ms = 9,
                 .operator_name = {(const uint8_t *)"op", 2},
                 .reason = {(const uint8_t *)"why", 3},
                 .limit = 10}},
    {.kind = MSG_QUERY_DELETES},
    {.kind = MSG_QUERY_DELETE, .slot = 17, .number = 18},
    {.kind = MSG_QUERY_PREVIEW,
     .preview = {.channel = named,
                 .form = MSG_DELETE_BY_TIME,
                 .ranges = ranges,
                 .ranges_count = 3,
                 .keep = 12,
                 .since_ms = 12,
                 .before_ms = 13,
                 .clamp = true}},
    {.kind = MSG_QUERY_SELECTED,
     .selected = {.slot = 5,
                  .selection.from_uid = {(const uint8_t *)"who", 3},
                  .wants = MSG_SELECTED_RANGES,
                  .rows_max = 6,
                  .limit = 5,
                  .max_bytes = 7,
                  .selection.before_ms = 8,
                  .below_index = MANY,
                  .selection.channel_type.encoded = 256,
                  .selection.channel_prefix = {(const uint8_t *)"ro", 2},
                  .next = {.type = 9, .id = {(const uint8_t *)"room", 4}},
                  .next_seq = 9}},
    {.kind = MSG_QUERY_DELETE_JOBS,
     .jobs = {.slot = 17,
              .list = MSG_JOBS_OPEN,
              .ids = names,
              .ids_count = 1,
              .operator_name = {(const uint8_t *)"op", 2},
              .below = {MANY, 3}}},
    {.kind = MSG_QUERY_BLOCKS, .slot = 17, .from_uid = {(const uint8_t *)"who", 3}, .number = 7},
    {.kind = MSG_QUERY_CHANGES,
     .changes = {.slot = 3,
                 .readers = readers,
                 .readers_count = 1,
                 .limit = 4,
                 .newest = true,
                 .wants_records = true,
                 .max_bytes = 5,
                 .through_index = 6}},
    {.kind = MSG_QUERY_CONSUMERS},
    {.kind = MSG_QUERY_RULES,
     .slot = 19,
     .rules = {.tries_rule = true, .rule = {.name = {(const uint8_t *)"r", 1}, .limits = {1, 2, 3, 4}}}},
    {.kind = MSG_QUERY_LAGS,
     .slot = 20,
     .lags = {&(const struct consumer_progress){{3}, {(const uint8_t *)"a", 1}, 9, 5}, 1}},
};
enum { QUERIES = sizeof(queries) / sizeof(queries[0]) };

static void same_ranges(const struct range *a, uint32_t a_count, const struct range *b, uint32_t b_count)
{
    ck_assert_uint_eq(a_count, b_count);
    for (uint32_t i = 0; i < a_count; i++) {
        ck_assert_uint_eq(a[i].start, b[i].start);
        ck_assert_uint_eq(a[i].end, b[i].end);
    }
}

static void same_page_query(const struct msg_page_query *got, const struct msg_page_query *want)
{
    SAME_CHANNEL(channel);
    SAME(from_seq);
    SAME(to_seq);
    SAME(limit);
    SAME(descending);
    SAME(newest);
    SAME(since_ms);
    SAME(until_ms);
    SAME(max_bytes);
}

static void same_deletes_query(const struct msg_deletes_query *got, const struct msg_deletes_query *want)
{
    SAME(slot);
    ck_assert_int_eq(got->channel != NULL, want->channel != NULL);
    if (want->channel != NULL)
        SAME_CHANNEL(channel[0]);
    SAME(since_index);
    SAME(since_ms);
    SAME(until_ms);
    SAME_BYTES(operator_name);
    SAME_BYTES(reason);
    SAME(limit);
}

static void same_lists(const struct msg_query *got, const struct msg_query *want)
{
    if (want->kind == MSG_QUERY_CHANNELS) {
        SAME(channels.slot);
        SAME(channels.type);
        SAME_BYTES(channels.prefix);
        SAME_CHANNEL(channels.after);
        SAME(channels.limit);
    } else if (want->kind == MSG_QUERY_PREVIEW) {
        SAME_CHANNEL(preview.channel);
        SAME(preview.form);
        same_ranges(got->preview.ranges, got->preview.ranges_count, want->preview.ranges, want->preview.ranges_count);
        SAME(preview.keep);
        SAME(preview.since_ms);
        SAME(preview.before_ms);
        SAME(preview.clamp);
    } else if (want->kind == MSG_QUERY_DELETES) {
        same_deletes_query(&got->deletes, &want->deletes);
    } else if (want->kind == MSG_QUERY_PAGE) {
        same_page_query(&got->page, &want->page);
    } else if (want->kind == MSG_QUERY_CHANGES) {
        SAME(changes.slot);
        SAME(changes.readers_count);
        SAME_CHANNEL(changes.readers[0].channel);
        ck_assert_mem_eq(&got->changes.readers[0].position, &readers[0].position, sizeof(readers[0].position));
        SAME(changes.readers[0].is_by_index);
        SAME(changes.readers[0].read_seq);
        SAME(changes.limit);
        SAME(changes.newest);
        SAME(changes.wants_records);
        SAME(changes.max_bytes);
        SAME(changes.through_index);
    } else if (want->kind == MSG_QUERY_SELECTED) {
        SAME(selected.slot);
        SAME_BYTES(selected.selection.from_uid);
        SAME(selected.wants);
        SAME(selected.rows_max);
        SAME(selected.limit);
        SAME(selected.max_bytes);
        SAME(selected.selection.before_ms);
        SAME(selected.below_index);
        SAME(selected.selection.channel_type.encoded);
        SAME_BYTES(selected.selection.channel_prefix);
        SAME_CHANNEL(selected.next);
        SAME(selected.next_seq);
    } else if (want->kind == MSG_QUERY_DELETE_JOBS) {
        SAME(jobs.slot);
        SAME(jobs.list);
        SAME_BYTES(jobs.ids[0]);
        SAME_BYTES(jobs.operator_name);
        SAME(jobs.below.major);
        SAME(jobs.below.minor);
    }
}

START_TEST(every_field_of_queries)
{
    struct arena arena;
    struct buf buf = BUF_INIT;
    const struct msg_query *decoded = NULL;
    uint32_t count = 0;
    arena_init(&arena);
    msg_encode_queries(&buf, queries, QUERIES);
    ck_assert_int_eq(msg_decode_queries(buf_bytes(&buf), &arena, &decoded, &count, NULL), OK);
    ck_assert_uint_eq(count, QUERIES);
    for (uint32_t i = 0; i < count; i++) {
        const struct msg_query *got = &decoded[i], *want = &queries[i];
        SAME(kind);
        SAME_CHANNEL(channel);
        SAME(slot);
        SAME(number);
        SAME(seqs_count);
        for (uint32_t k = 0; k < want->seqs_count; k++)
            SAME(seqs[k]);
        SAME(names_count);
        for (uint32_t k = 0; k < want->names_count; k++)
            SAME_BYTES(names[k]);
        SAME_BYTES(from_uid);
        same_lists(got, want);
    }
    ck_assert(probe_queries(buf_bytes(&buf)));
    for (size_t len = 0; len < buf.len; len++)
        ck_assert(!probe_queries(bytes_of(buf.data, len)));
    buf_done(&buf);
    arena_done(&arena);
}
END_TEST

/* ---- answers ----------------------------------------------------------------------------------------- */
static const struct msg_message messages[] = {
    {.seq = 1,
     .message_id = MANY,
     .timestamp_ms = 3,
     .body.from_uid = {(const uint8_t *)"u", 1},
     .body.client_msg_no = {(const uint8_t *)"no", 2},
     .body.payload = {(const uint8_t *)"pay\0load", 8},
     .body.topic = {(const uint8_t *)"top", 3},
     .body.payload_encoding = 2,
     .body.setting = 255,
     .body.header = {1, 2, 3},
     .body.expire_s = UINT32_MAX},
    {.seq = 2},
};
static const struct msg_channel channels[] = {
    {.channel = {.type = 9, .id = {(const uint8_t *)"room", 4}},
     .slot = 1,
     .first_seq = 2,
     .last_seq = 3,
     .message_count = 4,
     .deleted_count = 5,
     .bytes = 6,
     .last_timestamp_ms = 7,
     .delete_version = 8,
     .created_ms = 9,
     .limits.own.max_age_ms = 10,
     .limits.own.max_messages = 11,
     .limits.own.max_bytes = 12,
     .limits.overrides = true,
     .applied_index = 13},
    {.last_seq = 0},
};
static const struct msg_delete_record records[] = {
    {.slot = 1,
     .log_index = 2,
     .deleted_at_ms = 3,
     .channel = {.type = 9, .id = {(const uint8_t *)"room", 4}},
     .ranges = ranges,
     .ranges_count = 3,
     .deleted_count = 4,
     .already_deleted = 5,
     .origin.operator_name = {(const uint8_t *)"op", 2},
     .origin.reason = {(const uint8_t *)"why", 3},
     .origin.request_id = {(const uint8_t *)"id", 2}},
};
static const struct msg_selected_channel user_channels[] = {
    {.channel = {.type = 9, .id = {(const uint8_t *)"room", 4}}, .count = 2, .bytes = 3, .messages = messages},
    {.channel = {.type = 1, .id = {(const uint8_t *)"other", 5}},
     .count = MANY,
     .bytes = 4,
     .ranges = ranges,
     .ranges_count = 3},
};
static const struct msg_delete_job delete_jobs[] = {
    {.slot = 1,
     .log_index = 2,
     .state = 2,
     .job = {(const uint8_t *)"job", 3},
     .selection.from_uid = {(const uint8_t *)"who", 3},
     .blocks = true,
     .origin.operator_name = {(const uint8_t *)"op", 2},
     .origin.reason = {(const uint8_t *)"why", 3},
     .selection.before_ms = 3,
     .selection.channel_type.encoded = 256,
     .selection.channel_prefix = {(const uint8_t *)"ro", 2},
     .began_ms = 4,
     .ended_ms = 5,
     .deletes = 6,
     .messages = 7,
     .last_index = 8},
    {.erases = true},
};
static const struct msg_answer whole = {
    .err = ERR_END_BEYOND_LAST,
    .text = {(const uint8_t *)"said so", 7},
    .applied_index = 21,
    .delete_index = 22,
    .page = {.messages = messages,
             .messages_count = 2,
             .deleted = ranges,
             .deleted_count = 3,
             .first_seq = 1,
             .last_seq = 2,
             .more = true,
             .next_seq = 3,
             .applied_index = 21},
    .message = {.seq = 5, .body.payload = {(const uint8_t *)"x", 1}},
    .channels = {.channels = channels, .count = 2, .more = true},
    .deletes = {.records = records, .count = 1, .more = true, .floor = 6, .applied_index = 21},
    .preview = {.err = ERR_BAD_RANGE,
                .logged = true,
                .ranges = ranges,
                .ranges_count = 3,
                .start_seq = 1,
                .end_seq = 2,
                .deleted_count = 3,
                .already_deleted = 4,
                .first_seq = 5,
                .last_seq = 6,
                .deleted_at_ms = 7},
    .selected = {.channels = user_channels,
                 .channels_count = 2,
                 .is_blocked = true,
                 .more = true,
                 .next = {.type = 1, .id = {(const uint8_t *)"other", 5}},
                 .next_seq = 9,
                 .applied_index = 21},
    .delete_jobs = {.items = delete_jobs, .count = 2, .applied_index = 21},
};

static void same_message(const struct msg_message *got, const struct msg_message *want)
{
    SAME(seq);
    SAME(message_id);
    SAME(timestamp_ms);
    SAME_BYTES(body.from_uid);
    SAME_BYTES(body.client_msg_no);
    SAME_BYTES(body.payload);
    SAME_BYTES(body.topic);
    SAME(body.payload_encoding);
    SAME(body.setting);
    ck_assert_mem_eq(got->body.header, want->body.header, sizeof(got->body.header));
    SAME(body.expire_s);
}

static void same_page(const struct msg_page *got, const struct msg_page *want)
{
    SAME(messages_count);
    for (uint32_t i = 0; i < want->messages_count; i++)
        same_message(&got->messages[i], &want->messages[i]);
    same_ranges(got->deleted, got->deleted_count, want->deleted, want->deleted_count);
    SAME(first_seq);
    SAME(last_seq);
    SAME(more);
    SAME(next_seq);
    SAME(applied_index);
}

static void same_channel(const struct msg_channel *got, const struct msg_channel *want)
{
    SAME_CHANNEL(channel);
    SAME(slot);
    SAME(first_seq);
    SAME(last_seq);
    SAME(message_count);
    SAME(deleted_count);
    SAME(bytes);
    SAME(last_timestamp_ms);
    SAME(delete_version);
    SAME(created_ms);
    SAME(limits.own.max_age_ms);
    SAME(limits.own.max_messages);
    SAME(limits.own.max_bytes);
    SAME(limits.overrides);
    SAME(applied_index);
}

static void same_record(const struct msg_delete_record *got, const struct msg_delete_record *want)
{
    SAME(slot);
    SAME(log_index);
    SAME(deleted_at_ms);
    SAME_CHANNEL(channel);
    same_ranges(got->ranges, got->ranges_count, want->ranges, want->ranges_count);
    SAME(deleted_count);
    SAME(already_deleted);
    SAME_BYTES(origin.operator_name);
    SAME_BYTES(origin.reason);
    SAME_BYTES(origin.request_id);
}

static void same_preview(const struct msg_delete_result *got, const struct msg_delete_result *want)
{
    SAME(err);
    SAME(logged);
    same_ranges(got->ranges, got->ranges_count, want->ranges, want->ranges_count);
    SAME(start_seq);
    SAME(end_seq);
    SAME(deleted_count);
    SAME(already_deleted);
    SAME(first_seq);
    SAME(last_seq);
    SAME(deleted_at_ms);
}

static void same_user(const struct msg_selected *got, const struct msg_selected *want)
{
    SAME(channels_count);
    SAME(is_blocked);
    SAME(more);
    SAME_CHANNEL(next);
    SAME(next_seq);
    SAME(applied_index);
    for (uint32_t i = 0; i < want->channels_count; i++) {
        const struct msg_selected_channel *channel = &got->channels[i], *other = &want->channels[i];
        ck_assert(channel_is_equal(channel->channel, other->channel));
        SAME(channels[i].count);
        SAME(channels[i].bytes);
        same_ranges(channel->ranges, channel->ranges_count, other->ranges, other->ranges_count);
        ck_assert_int_eq(channel->messages != NULL, other->messages != NULL);
        for (uint32_t k = 0; other->messages != NULL && k < other->count; k++)
            same_message(&channel->messages[k], &other->messages[k]);
    }
}

static void same_delete_job(const struct msg_delete_job *got, const struct msg_delete_job *want)
{
    SAME(slot);
    SAME(log_index);
    SAME(state);
    SAME_BYTES(job);
    SAME_BYTES(selection.from_uid);
    SAME(blocks);
    SAME(erases);
    SAME_BYTES(origin.operator_name);
    SAME_BYTES(origin.reason);
    SAME(selection.before_ms);
    SAME(selection.channel_type.encoded);
    SAME_BYTES(selection.channel_prefix);
    SAME(began_ms);
    SAME(ended_ms);
    SAME(deletes);
    SAME(messages);
    SAME(last_index);
}

static void same_change(const struct msg_change *got, const struct msg_change *want)
{
    SAME(is_behind);
    SAME(is_changed);
    SAME(more);
    same_ranges(got->deleted, got->deleted_count, want->deleted, want->deleted_count);
    SAME(records_count);
    same_record(&got->records[0], &want->records[0]);
    SAME(messages_count);
    same_message(&got->messages[0], &want->messages[0]);
    SAME(gap.start);
    SAME(gap.end);
    SAME(first_seq);
    SAME(last_seq);
    SAME(unread);
    SAME(unread_is_lower_bound);
    ck_assert_mem_eq(&got->start, &want->start, sizeof(got->start));
    ck_assert_mem_eq(&got->next, &want->next, sizeof(got->next));
}

static void same_of_kind(uint8_t kind, const struct msg_answer *got, const struct msg_answer *want)
{
    if (kind == MSG_QUERY_PAGE || kind == MSG_QUERY_SEQS || kind == MSG_QUERY_CLIENT_MSG_NO) {
        same_page(&got->page, &want->page);
    } else if (kind == MSG_QUERY_MESSAGE) {
        same_message(&got->message, &want->message);
    } else if (kind == MSG_QUERY_CHANNEL) {
        same_channel(&got->channel, &want->channel);
    } else if (kind == MSG_QUERY_CHANNELS) {
        SAME(channels.count);
        SAME(channels.more);
        for (uint32_t i = 0; i < want->channels.count; i++)
            same_channel(&got->channels.channels[i], &want->channels.channels[i]);
    } else if (kind == MSG_QUERY_DELETES) {
        SAME(deletes.count);
        SAME(deletes.more);
        SAME(deletes.floor);
        SAME(deletes.applied_index);
        same_record(&got->deletes.records[0], &want->deletes.records[0]);
    } else if (kind == MSG_QUERY_DELETE) {
        same_record(&got->record, &want->record);
    } else if (kind == MSG_QUERY_CHANGES) {
        SAME(changes.count);
        SAME(changes.bytes);
        SAME(changes.applied_index);
        same_change(&got->changes.items[0], &want->changes.items[0]);
    } else if (kind == MSG_QUERY_FEED) { /* test_feed.c sends every step through the codec */
        SAME(feed.count);
        SAME_CHANNEL(feed.events[0].channel);
        SAME(feed.events[0].deleted_at_ms);
        SAME(feed.needs_scan);
    } else if (kind == MSG_QUERY_SELECTED) {
        same_user(&got->selected, &want->selected);
    } else if (kind == MSG_QUERY_DELETE_JOBS) {
        SAME(delete_jobs.count);
        SAME(delete_jobs.applied_index);
        for (uint32_t i = 0; i < want->delete_jobs.count; i++)
            same_delete_job(&got->delete_jobs.items[i], &want->delete_jobs.items[i]);
    } else if (kind == MSG_QUERY_BLOCKS) {
        SAME(blocks.count);
        SAME(blocks.more);
        SAME_BYTES(blocks.users[0]);
    } else if (kind == MSG_QUERY_RULES) {
        SAME(rules.rules.revision);
        SAME(rules.messages);
        SAME(rules.channels);
        SAME(rules.ttl_sort_key.from_ms);
        SAME(rules.ttl_sort_key.is_counted);
    } else if (kind == MSG_QUERY_CONSUMERS) {
        SAME(consumers.count);
        SAME(consumers.run_last);
        SAME_BYTES(consumers.items[0].stated.name);
        SAME(consumers.items[0].stated.cluster);
        SAME(consumers.items[0].stated.indexes[1]);
        SAME(consumers.items[0].since_index);
    } else if (kind == MSG_QUERY_ERASED || kind == MSG_QUERY_ERASED_BY_JOB) {
        SAME_BYTES(erased);
    } else if (kind == MSG_QUERY_MARKS) {
        SAME(marks.count);
        SAME(marks.items[0].id.high);
        SAME(marks.items[0].times.end);
        SAME(marks.items[0].forms[3]);
    } else if (kind == MSG_QUERY_PLACES) {
        SAME(places.count);
        SAME(places.channels_count);
        SAME(places.items[0].time_ms);
        SAME(places.items[0].seq);
        SAME(places.items[0].chunk);
        SAME_CHANNEL(places.items[0].channel);
        SAME_CHANNEL(places.next);
    } else if (kind == MSG_QUERY_SEARCH) {
        SAME(search.places_count);
        SAME(search.places[0].seq);
        SAME(search.hits_count);
        SAME(search.hits[0].message->seq);
        SAME_BYTES(search.hits[0].message->body.payload);
        SAME(search.scanned_count);
    } else if (kind == MSG_QUERY_LAGS) {
        SAME(lags.count);
        SAME(lags.since_ms[1]);
        SAME(lags.applied_index);
    } else {
        same_preview(&got->preview, &want->preview);
    }
}

static struct msg_answer whole_answer(void)
{
    static struct msg_change change;
    change = (struct msg_change){.is_changed = true,
                                 .more = true,
                                 .deleted = ranges,
                                 .deleted_count = 3,
                                 .records = records,
                                 .records_count = 1,
                                 .messages = whole.page.messages,
                                 .messages_count = 1,
                                 .gap = {1, 2},
                                 .first_seq = 3,
                                 .last_seq = 4,
                                 .unread = 5,
                                 .unread_is_lower_bound = true,
                                 .start = {MANY, 2, 3, 4, 5},
                                 .next = {7, 8, 9, 10, 11}};
    struct msg_answer answer = whole;
    answer.changes = (struct msg_changes){&change, 1, 13, 14};
    static const struct feed_event event = {FEED_DELETE, {9, {(const uint8_t *)"room", 4}}, 1, NULL, ranges, 3, 2};
    answer.feed = (struct feed_batch){.events = &event, .count = 1, .needs_scan = true};
    answer.channel = channels[0];
    answer.record = records[0];
    static const uint64_t numbers[] = {6, 7};
    static struct consumer_state consumer = {
        .stated = {.name = {(const uint8_t *)"search", 6}, .cluster = 5, .indexes = numbers, .slots_count = 2},
        .since_index = 3};
    answer.consumers =
        (struct consumers){&consumer, 1, 8, 9, .outside = {.has_schedule = true, .saved = {5, numbers, 2}}};
    answer.blocks = (struct msg_blocks){names, 1, true};
    answer.lags = (struct msg_lags){numbers, 2, 9};
    static const struct mark mark = {{1, 2}, {3, 4}, {[3] = 8}};
    answer.marks = (struct marks){&mark, 1};
    static const struct msg_place place = {11, {9, {(const uint8_t *)"room", 4}}, 12, 13};
    static struct msg_hit hit;
    hit = (struct msg_hit){0, whole.page.messages};
    answer.places = (struct msg_places){&place, 1, 2, place.channel};
    answer.search = (struct msg_search){&place, 1, &hit, 1, 14};
    answer.erased = bytes_of("\1\0\2", 3);
    answer.rules = (struct msg_rules){.rules.revision = 3, .messages = 4, .channels = 5, .ttl_sort_key = {6, true}};
    return answer;
}

START_TEST(every_field_of_answers)
{
    struct msg_answer answer = whole_answer(), decoded;
    const struct msg_answer *want = &answer, *got = &decoded;
    for (uint8_t kind = 1; kind < MSG_QUERY_KINDS; kind++) {
        struct arena arena;
        struct buf buf = BUF_INIT;
        arena_init(&arena);
        msg_encode_answer(&buf, kind, want);
        ck_assert_int_eq(msg_decode_answer(buf_bytes(&buf), kind, &arena, &decoded, NULL), OK);
        SAME(err);
        SAME_BYTES(text);
        SAME(applied_index);
        SAME(delete_index);
        same_of_kind(kind, got, want);
        ck_assert(probe_answer(kind, buf_bytes(&buf)));
        for (size_t len = 0; len < buf.len; len++)
            ck_assert_msg(!probe_answer(kind, bytes_of(buf.data, len)), "kind %d cut at %zu", kind, len);
        buf_done(&buf);
        arena_done(&arena);
    }
}
END_TEST

/* ---- results of commands ------------------------------------------------------------------------------- */
START_TEST(every_field_of_results)
{
    struct msg_append_result appends[] = {
        {.err = ERR_SEQ_MISMATCH, .seq = 1, .message_id = MANY},
        {.timestamp_ms = 2, .log_index = 3, .duplicate = true, .deleted = true, .last_seq = 4, .delete_version = 6}};
    const struct msg_result whole_result = {.kind = COMMAND_APPEND,
                                            .slot = SLOTS_MAX - 1,
                                            .log_index = 5,
                                            .term = 6,
                                            .appends = appends,
                                            .appends_count = 2,
                                            .deleted = whole.preview,
                                            .floor = 7,
                                            .removed = 8},
                            *want = &whole_result;
    struct buf buf = BUF_INIT;
    msg_encode_result(&buf, want);
    struct msg_result *got = msg_decode_result(buf_bytes(&buf));
    ck_assert_ptr_nonnull(got);
    SAME(kind);
    SAME(slot);
    SAME(log_index);
    SAME(term);
    SAME(floor);
    SAME(removed);
    SAME(appends_count);
    for (uint32_t i = 0; i < want->appends_count; i++) {
        SAME(appends[i].err);
        SAME(appends[i].seq);
        SAME(appends[i].message_id);
        SAME(appends[i].timestamp_ms);
        SAME(appends[i].log_index);
        SAME(appends[i].duplicate);
        SAME(appends[i].deleted);
        SAME(appends[i].last_seq);
        SAME(appends[i].delete_version);
    }
    same_preview(&got->deleted, &want->deleted);
    for (size_t len = 0; len < buf.len; len++)
        ck_assert(!probe_result(bytes_of(buf.data, len)));
    msg_result_free(got);
    buf_done(&buf);
}
END_TEST

START_TEST(largest_result_fits_a_call)
{
    static struct msg_append_result appends[ENTRY_MESSAGES_MAX];
    struct buf buf = BUF_INIT;
    for (uint32_t i = 0; i < ENTRY_MESSAGES_MAX; i++)
        appends[i] =
            (struct msg_append_result){ERR_CLIENT_MSG_NO_REUSED, MANY, MANY, MANY, MANY, true, true, true, MANY, MANY};
    struct range *many = calloc(DELETE_RANGES_MAX, sizeof(*many));
    ck_assert_ptr_nonnull(many);
    for (uint64_t i = 0; i < DELETE_RANGES_MAX; i++)
        many[i] = (struct range){(i + 1) << 48, ((i + 1) << 48) + (1ULL << 47)};
    msg_encode_result(&buf, &(struct msg_result){.appends = appends,
                                                 .appends_count = ENTRY_MESSAGES_MAX,
                                                 .deleted = {.ranges = many, .ranges_count = DELETE_RANGES_MAX}});
    ck_assert(probe_result(buf_bytes(&buf)));
    ck_assert_uint_le(buf.len, call_max_body_bytes());
    free(many);
    buf_done(&buf);
}
END_TEST

START_TEST(outcomes_are_sent_as_themselves)
{
    for (int i = 0; i <= CONSUMER_OUTCOMES; i++) {
        struct msg_result want = {.kind = COMMAND_CONSUMER, .consumer_outcome = i};
        struct buf buf = BUF_INIT;
        msg_encode_result(&buf, &want);
        struct msg_result *got = msg_decode_result(buf_bytes(&buf));
        if (want.consumer_outcome == CONSUMER_OUTCOMES)
            ck_assert_ptr_null(got);
        else
            ck_assert(got != NULL && got->consumer_outcome == want.consumer_outcome);
        msg_result_free(got);
        buf_done(&buf);
    }
}
END_TEST

/* ---- invalid data -------------------------------------------------------------------------------------- */
START_TEST(damaged)
{
    struct rng rng = rng_of(5);
    struct msg_answer answer = whole_answer();
    for (uint8_t kind = 0; kind <= MSG_QUERY_KINDS; kind++) {
        struct buf buf = BUF_INIT;
        if (kind == 0)
            msg_encode_queries(&buf, queries, QUERIES);
        else if (kind == MSG_QUERY_KINDS)
            msg_encode_result(&buf, &(struct msg_result){.slot = 4, .deleted = whole.preview});
        else
            msg_encode_answer(&buf, kind, &answer);
        for (int i = 0; i < 4000; i++) {
            uint8_t kept[4];
            size_t at[4];
            for (int k = 0; k < 4; k++) {
                at[k] = rng_below(&rng, buf.len);
                kept[k] = buf.data[at[k]];
                buf.data[at[k]] = (uint8_t)rng_next(&rng);
            }
            if (kind == 0)
                (void)probe_queries(buf_bytes(&buf));
            else if (kind == MSG_QUERY_KINDS)
                (void)probe_result(buf_bytes(&buf));
            else
                (void)probe_answer(kind, buf_bytes(&buf));
            for (int k = 3; k >= 0; k--)
                buf.data[at[k]] = kept[k];
        }
        buf_done(&buf);
    }
}
END_TEST

static enum err decode_queries(const void *data, size_t len)
{
    struct arena arena;
    const struct msg_query *ret;
    uint32_t count;
    arena_init(&arena);
    enum err err = msg_decode_queries(bytes_of(data, len), &arena, &ret, &count, NULL);
    ck_assert_uint_lt(arena.used, 4096); /* regardless of the counts */
    arena_done(&arena);
    return err;
}

#define DECODE(literal) decode_queries(literal, sizeof(literal) - 1)

START_TEST(refused)
{
    ck_assert_int_eq(DECODE("\x00"), ERR_BAD_FORMAT);                 /* no query */
    ck_assert_int_eq(DECODE("\xff\x0f\x05\x02\x01"), ERR_BAD_FORMAT); /* a wrong count */
    ck_assert_int_eq(DECODE("\x01\x05\x02\x01"
                            "a\x00\x00\x00\x00"),
                     OK);                                                         /* a channel */
    ck_assert_int_eq(DECODE("\x01\x05\x02\x00\x00\x00\x00\x00"), ERR_BAD_FORMAT); /* without a name */
    ck_assert_int_eq(DECODE("\x01\x05\x02\x01\x00\x00\x00\x00\x00"), ERR_BAD_FORMAT);
    ck_assert_int_eq(DECODE("\x01\x63\x02\x01"
                            "a"),
                     ERR_NOT_SUPPORTED); /* an unknown kind */
    ck_assert_int_eq(DECODE("\x01\x03\x02\x01"
                            "a\x00\xe8\x07\x01"),
                     ERR_BAD_FORMAT); /* more seqs than bytes */
    ck_assert_int_eq(DECODE("\x01\x01\x02\x01"
                            "a\x01\x01\x00\x00\x00\x00\x00\x00"),
                     ERR_BAD_FORMAT); /* a page without messages */
    ck_assert_int_eq(DECODE("\x01\x01\x02\x01"
                            "a\x01\x01\x00\x00\x01\x02\x00\x00"),
                     ERR_BAD_FORMAT); /* a flag with the value 2 */
}
END_TEST

/* Many values with the shortest possible encoding. */
START_TEST(smallest)
{
    enum { COUNT = 1000 };
    struct msg_message *small_messages = calloc(COUNT, sizeof(*small_messages));
    struct msg_channel *small_channels = calloc(COUNT, sizeof(*small_channels));
    struct msg_delete_record *small_records = calloc(COUNT, sizeof(*small_records));
    ck_assert(small_messages != NULL && small_channels != NULL && small_records != NULL);
    for (int i = 0; i < COUNT; i++) {
        small_records[i].ranges = ranges;
        small_records[i].ranges_count = 1;
    }
    struct msg_answer answer = {.page = {.messages = small_messages, .messages_count = COUNT},
                                .channels = {.channels = small_channels, .count = COUNT},
                                .deletes = {.records = small_records, .count = COUNT}};
    const uint8_t kinds[] = {MSG_QUERY_PAGE, MSG_QUERY_CHANNELS, MSG_QUERY_DELETES};
    for (size_t i = 0; i < sizeof(kinds); i++) {
        struct buf buf = BUF_INIT;
        msg_encode_answer(&buf, kinds[i], &answer);
        ck_assert_msg(probe_answer(kinds[i], buf_bytes(&buf)), "kind %d", kinds[i]);
        buf_done(&buf);
    }
    free(small_messages);
    free(small_channels);
    free(small_records);
}
END_TEST

/* Decoded ranges are always in ascending order. */
START_TEST(ranges_ascend)
{
    struct msg_query query = {.kind = MSG_QUERY_PREVIEW,
                              .preview = {.channel = named, .ranges = ranges, .ranges_count = 2}};
    struct buf buf = BUF_INIT;
    msg_encode_queries(&buf, &query, 1);
    ck_assert(probe_queries(buf_bytes(&buf)));
    /* count, then gap and length of each: {1,1} {3,90} is 2, 1 0, 2 87 */
    const uint8_t encoded[] = {2, 1, 0, 2, 87};
    uint8_t *at = memmem(buf.data, buf.len, encoded, sizeof(encoded));
    ck_assert_ptr_nonnull(at);
    at[3] = 0; /* the second range begins where the first one ends */
    ck_assert(!probe_queries(buf_bytes(&buf)));
    buf_done(&buf);
}
END_TEST

Suite *suite_remote(void)
{
    return UNIT_SUITE("remote", 30, every_field_of_queries, every_field_of_answers, outcomes_are_sent_as_themselves,
                      damaged, every_field_of_results, largest_result_fits_a_call, refused, smallest, ranges_ascend);
}
