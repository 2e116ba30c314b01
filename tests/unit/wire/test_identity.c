/* SPDX-License-Identifier: Apache-2.0 */
#include "unit.h"
#include "wire/identity.h"

START_TEST(dates_are_right)
{
    static const struct {
        uint64_t days;
        const char *date;
    } rows[] = {{0, "1970-01-01"},     {58, "1970-02-28"},    {59, "1970-03-01"},     {11016, "2000-02-29"},
                {11017, "2000-03-01"}, {20807, "2026-12-20"}, {47540, "2100-02-28"},  {47541, "2100-03-01"},
                {20453, "2025-12-31"}, {20454, "2026-01-01"}, {2932896, "9999-12-31"}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct cluster_identity identity = {.id = {0xab}, .began_ms = rows[i].days * 86400000 + 5};
        struct cluster_identity_text text = cluster_identity_text(&identity);
        ck_assert_str_eq(strstr(text.text, "since ") + 6, rows[i].date);
        ck_assert_int_eq(strncmp(text.text, "ab0000", 6), 0);
    }
    struct cluster_identity late = {.began_ms = UINT64_MAX};
    ck_assert_ptr_nonnull(strstr(cluster_identity_text(&late).text, "since 9999-12-31"));
}
END_TEST

START_TEST(only_equal_numbers_are_the_same_cluster)
{
    struct cluster_identity none = {0}, a = {.id = {[15] = 1}, .began_ms = 1}, b = a;
    b.began_ms = 2; /* clocks differ */
    ck_assert(cluster_identity_is_none(&none) && !cluster_identity_is_none(&a));
    ck_assert(cluster_identity_is_same(&a, &b));
    ck_assert(!cluster_identity_is_same(&none, &none));
    b.id[0] = 1;
    ck_assert(!cluster_identity_is_same(&a, &b));
}
END_TEST

START_TEST(a_restored_cluster_is_later_than_its_relatives)
{
    const struct cluster_identity none = {0}, first = {.id = {1, [15] = 1}, .began_ms = 5000};
    const struct cluster_identity unrelated = {.id = {2, [15] = 2}, .began_ms = 9000};
    const struct cluster_identity wrong_clock = {.id = {3, [15] = 3}, .began_ms = 10};
    const struct cluster_identity later = {.id = {4, [15] = 4}, .began_ms = 7000};
    struct cluster_identity child = cluster_identity_after_restore(&first, &wrong_clock);
    struct cluster_identity grandchild = cluster_identity_after_restore(&child, &later);
    struct cluster_identity sibling = cluster_identity_after_restore(&first, &later);
    ck_assert(cluster_identity_is_later(&child, &first) && !cluster_identity_is_later(&first, &child));
    ck_assert(cluster_identity_is_later(&grandchild, &first));
    ck_assert(cluster_identity_is_later(&sibling, &child) && !cluster_identity_is_later(&child, &sibling));
    ck_assert(!cluster_identity_is_later(&unrelated, &first) && !cluster_identity_is_later(&first, &first));
    ck_assert(!cluster_identity_is_later(&(struct cluster_identity){.id = {5}, .began_ms = 1}, &none));
    ck_assert(cluster_identity_is_relative(&first, &child) && !cluster_identity_is_relative(&first, &unrelated));
    ck_assert_uint_ne(cluster_identity_history(&child), cluster_identity_history(&first));
}
END_TEST

START_TEST(rows_are_decoded_or_refused)
{
    struct cluster_identity identity = {.id = {7}, .began_ms = 99}, found;
    struct members none = {0}, first = {.replica_count = 3}, table;
    struct buf buf = BUF_INIT;
    members_insert(&first, 4)->state = MEMBERS_ACTIVE;
    cluster_identity_encode_row(&buf, &identity, &none);
    ck_assert_int_eq(cluster_identity_decode_row(buf_bytes(&buf), &found, &table, NULL), OK);
    ck_assert(cluster_identity_is_same(&identity, &found) && found.began_ms == 99);
    ck_assert_uint_eq(table.rows_count, 0);
    buf_clear(&buf);
    cluster_identity_encode_row(&buf, &identity, &first);
    ck_assert_int_eq(cluster_identity_decode_row(buf_bytes(&buf), &found, &table, NULL), OK);
    ck_assert_uint_eq(table.rows_count, 1);
    members_done(&table);
    for (size_t len = 0; len < buf.len; len++) {
        struct bytes cut = bytes_of(buf.data, len);
        ck_assert_int_eq(cluster_identity_decode_row(cut, &found, &table, NULL), ERR_BAD_FORMAT);
    }
    memset(buf.data, 0, CLUSTER_IDENTITY_BYTES);
    ck_assert_int_eq(cluster_identity_decode_row(buf_bytes(&buf), &found, &table, NULL), ERR_BAD_FORMAT);
    members_done(&first);
    buf_done(&buf);
}
END_TEST

Suite *suite_identity(void);
Suite *suite_identity(void)
{
    return UNIT_SUITE("identity", 10, dates_are_right, only_equal_numbers_are_the_same_cluster,
                      a_restored_cluster_is_later_than_its_relatives, rows_are_decoded_or_refused);
}
