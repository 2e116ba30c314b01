/* SPDX-License-Identifier: Apache-2.0 */
/* A value is read as it was written, and whatever is cut, above its limit or malformed is refused. */
#include "suites.h"

#include "base/codec.h"

struct item {
    uint8_t small;
    bool flag;
};

struct record {
    uint32_t number;
    uint64_t first, second;
    char name[8];
    struct bytes data;
    enum err err;
    const struct item *items;
    uint32_t items_count;
    const struct range *ranges;
    uint32_t ranges_count;
};

static void item_fields(struct codec *codec, struct item *item)
{
    codec_u8(codec, &item->small, 9);
    codec_bool(codec, &item->flag);
}

static void record_fields(struct codec *codec, struct record *record)
{
    codec_u32(codec, &record->number, 1000);
    CODEC_NUMBERS(codec, &record->first, &record->second);
    codec_string(codec, record->name, sizeof(record->name));
    codec_block(codec, &record->data, 4);
    codec_err(codec, &record->err);
    CODEC_ARRAY(codec, record->items, record->items_count, 3, item_fields);
    codec_ranges(codec, &record->ranges, &record->ranges_count, 3);
}

static bool reads(struct bytes bytes, struct arena *arena, struct record *ret)
{
    struct codec codec = codec_reader(bytes, arena);
    *ret = (struct record){0};
    record_fields(&codec, ret);
    return codec_is_done(&codec);
}

static const struct item items[] = {{9, true}, {0, false}, {1, true}, {2, true}};
static const struct range ranges[] = {{0, 0}, {2, 90}, {91, UINT64_MAX}, {5, 5}};
static const struct record sample = {.number = 1000,
                                     .first = UINT64_MAX,
                                     .name = "seven77",
                                     .data = {(const uint8_t *)"a\0b", 3},
                                     .err = ERR_BUSY,
                                     .items = items,
                                     .items_count = 3,
                                     .ranges = ranges,
                                     .ranges_count = 3};

/* Writes the record, and tells whether it can be read. */
static bool is_accepted(struct record record)
{
    struct arena arena;
    struct record again;
    struct buf buf = BUF_INIT;
    struct codec codec = codec_writer(&buf);
    arena_init(&arena);
    record_fields(&codec, &record);
    bool ret = reads(buf_bytes(&buf), &arena, &again);
    arena_done(&arena);
    buf_done(&buf);
    return ret;
}

START_TEST(every_field_is_read_as_written)
{
    struct arena arena;
    struct record got;
    struct buf buf = BUF_INIT;
    struct codec codec = codec_writer(&buf);
    arena_init(&arena);
    record_fields(&codec, (struct record *)&sample);
    ck_assert(reads(buf_bytes(&buf), &arena, &got));
    ck_assert_uint_eq(got.number, sample.number);
    ck_assert_uint_eq(got.first, sample.first);
    ck_assert_uint_eq(got.second, 0);
    ck_assert_str_eq(got.name, sample.name);
    ck_assert(bytes_is_equal(got.data, sample.data));
    ck_assert_int_eq(got.err, ERR_BUSY);
    for (uint32_t i = 0; i < 3; i++) {
        ck_assert_uint_eq(got.items[i].small, items[i].small);
        ck_assert_int_eq(got.items[i].flag, items[i].flag);
        ck_assert_uint_eq(got.ranges[i].start, ranges[i].start);
        ck_assert_uint_eq(got.ranges[i].end, ranges[i].end);
    }
    for (size_t len = 0; len < buf.len; len++)
        ck_assert(!reads(bytes_of(buf.data, len), &arena, &got));
    buf_put_u8(&buf, 0);
    ck_assert(!reads(buf_bytes(&buf), &arena, &got)); /* a byte is left */
    arena_done(&arena);
    buf_done(&buf);
}
END_TEST

START_TEST(values_above_their_limit_are_refused)
{
    static const struct item large = {10, false};
    struct record record = sample;
    ck_assert(is_accepted(record));
    record.number++;
    ck_assert(!is_accepted(record));
    record = sample;
    record.data = bytes_of_string("12345");
    ck_assert(!is_accepted(record));
    record = sample;
    record.items_count = 4;
    ck_assert(!is_accepted(record));
    record = sample;
    record.ranges_count = 4;
    ck_assert(!is_accepted(record));
    record = sample;
    record.items = &large;
    record.items_count = 1;
    ck_assert(!is_accepted(record));
}
END_TEST

static bool is_string(const void *bytes, size_t len)
{
    char text[4] = "xyz";
    struct codec codec = codec_reader(bytes_of(bytes, len), NULL);
    codec_string(&codec, text, sizeof(text));
    ck_assert(codec_is_done(&codec) || text[0] == '\0');
    return codec_is_done(&codec);
}

START_TEST(malformed_values_are_refused)
{
    ck_assert(is_string("\x00", 1));
    ck_assert(is_string("\x03 ab", 4));
    ck_assert(!is_string("\x04 abc", 5)); /* no room for its NUL */
    ck_assert(!is_string("\x02\x61\x00", 3));
    bool flag = true;
    struct codec codec = codec_reader(bytes_of("\x02", 1), NULL);
    codec_bool(&codec, &flag);
    ck_assert(!codec_is_done(&codec) && !flag);
    /* An error of another version, and an array that cannot be in the bytes that are left. */
    enum err err = OK;
    uint32_t count = 1;
    codec = codec_reader(bytes_of("\x03new\x02\x01", 6), NULL);
    codec_err(&codec, &err);
    ck_assert_int_eq(err, ERR_OUTCOME_UNKNOWN);
    codec_count(&codec, &count, 100);
    ck_assert(codec.in.failed && count == 0);
}
END_TEST

START_TEST(overlapping_ranges_are_refused)
{
    static const struct range overlapping[] = {{1, 5}, {5, 6}}, behind_all[] = {{1, UINT64_MAX}, {0, 0}};
    struct record record = sample;
    record.ranges_count = 2;
    ck_assert(is_accepted(record));
    record.ranges = overlapping;
    ck_assert(!is_accepted(record));
    record.ranges = behind_all;
    ck_assert(!is_accepted(record));
}
END_TEST

Suite *suite_codec(void)
{
    return UNIT_SUITE("codec", 10, every_field_is_read_as_written, values_above_their_limit_are_refused,
                      malformed_values_are_refused, overlapping_ranges_are_refused);
}
