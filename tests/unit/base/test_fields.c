/* SPDX-License-Identifier: Apache-2.0 */
/* A record is written, read, checked and copied as its table says. */
#include "suites.h"

#include "base/fields.h"

struct sample {
    struct bytes text;
    uint8_t array[2], small;
    uint32_t medium;
    uint64_t large;
    struct bytes added;
};

static const struct field table[] = {
    {"text", FIELD_BYTES, FIELD_AT(sample, text), 3},
    {"array", FIELD_ARRAY, FIELD_AT(sample, array), 0},
    {"small", FIELD_NUMBER, FIELD_AT(sample, small), 9},
    {"medium", FIELD_NUMBER, FIELD_AT(sample, medium), 1000},
    {"large", FIELD_NUMBER, FIELD_AT(sample, large), UINT64_MAX},
    {"added", FIELD_BYTES, FIELD_AT(sample, added), 3},
};

#define LITERAL(text) bytes_of(text, sizeof(text) - 1)

static struct fields fields_of(struct sample *sample)
{
    return (struct fields){table, ARRAY_LEN(table), sample};
}

static bool is_read(struct bytes in, struct sample *ret)
{
    struct codec codec = codec_reader(in, NULL);
    *ret = (struct sample){0};
    fields_codec(&codec, fields_of(ret));
    return codec_is_done(&codec);
}

static void assert_written(struct fields fields, struct bytes wanted)
{
    struct buf buf = BUF_INIT;
    struct codec codec = codec_writer(&buf);
    fields_codec(&codec, fields);
    ck_assert(bytes_is_equal(buf_bytes(&buf), wanted));
    buf_done(&buf);
}

START_TEST(every_field_is_read_as_written)
{
    struct bytes all = LITERAL("\x3f\x03one\0\x07\x09\xe8\x07\x80\x80\x80\x80\x10\x01z");
    struct sample got;
    ck_assert(is_read(all, &got));
    ck_assert(bytes_is_equal(got.text, LITERAL("one")) && bytes_is_equal(got.added, LITERAL("z")));
    ck_assert(got.array[1] == 7 && got.small == 9 && got.medium == 1000 && got.large == 1ull << 32);
    assert_written(fields_of(&got), all);
    for (size_t len = 0; len < all.len; len++)
        ck_assert(!is_read(bytes_of(all.data, len), &got));
}
END_TEST

START_TEST(a_new_row_does_not_change_existing_records)
{
    struct sample sample = {.small = 1};
    assert_written((struct fields){table, ARRAY_LEN(table) - 1, &sample}, LITERAL("\x04\x01"));
    assert_written(fields_of(&sample), LITERAL("\x04\x01"));
}
END_TEST

START_TEST(unknown_empty_and_large_fields_are_not_read)
{
    const struct bytes refused[] = {LITERAL("\x40"),        LITERAL("\x01\0"),       LITERAL("\x02\0\0"),
                                    LITERAL("\x10\0"),      LITERAL("\x01\x04long"), LITERAL("\x04\x0a"),
                                    LITERAL("\x08\xe9\x07")};
    struct sample got;
    for (size_t i = 0; i < ARRAY_LEN(refused); i++)
        ck_assert_msg(!is_read(refused[i], &got), "sample %zu is read", i);
}
END_TEST

START_TEST(the_check_names_the_field)
{
    struct sample sample = {.text = LITERAL("one"), .array = {255, 255}, .medium = 1000};
    struct why why;
    ck_assert_int_eq(fields_check(fields_of(&sample), &why), OK);
    sample.medium++;
    ck_assert_int_eq(fields_check(fields_of(&sample), &why), ERR_BAD_PARAMETER);
    ck_assert_str_eq(why.text, "'medium' of 1001 is larger than 1000");
    sample.text = LITERAL("long");
    ck_assert_int_eq(fields_check(fields_of(&sample), &why), ERR_BAD_PARAMETER);
    ck_assert_str_eq(why.text, "'text' of 4 bytes is longer than 3");
}
END_TEST

START_TEST(a_kept_record_borrows_nothing)
{
    char memory[] = "onez";
    struct sample sample = {.text = bytes_of(memory, 3), .added = bytes_of(memory + 3, 1)};
    struct arena arena;
    arena_init(&arena);
    fields_keep(&arena, fields_of(&sample));
    memset(memory, 0, sizeof(memory));
    assert_written(fields_of(&sample), LITERAL("\x21\x03one\x01z"));
    ck_assert_uint_eq(fields_len(fields_of(&sample)), 4);
    arena_done(&arena);
}
END_TEST

Suite *suite_fields(void)
{
    return UNIT_SUITE("fields", 10, every_field_is_read_as_written, a_new_row_does_not_change_existing_records,
                      unknown_empty_and_large_fields_are_not_read, the_check_names_the_field,
                      a_kept_record_borrows_nothing);
}
