/* SPDX-License-Identifier: Apache-2.0 */
/* Values that jansson alone would refuse or change, and reading with fallbacks. */
#include <math.h>

#include "suites.h"
#include "text/jtree.h"

static void expect_take(json_t *tree, const char *text)
{
    struct buf out = BUF_INIT;
    jtree_append_take(&out, tree);
    ck_assert_str_eq(buf_string(&out), text);
    buf_done(&out);
}

START_TEST(any_bytes_make_a_string)
{
    expect_take(jtree_text("/caf\xe9/\xc3\xa4"), "\"/caf?/\xc3\xa4\"");
    expect_take(jtree_text("cut \xe2\x82"), "\"cut ??\"");
    expect_take(jtree_text("\xed\xa0\x80 \xc0\xaf"), "\"??? ??\""); /* a surrogate; overlong */
    expect_take(jtree_bytes(bytes_of("a\0\"\n", 4)), "\"a\\u0000\\\"\\n\"");
    expect_take(jtree_bytes(BYTES_NONE), "\"\"");
    expect_take(jtree_nonempty(""), "null");
    for (unsigned pair = 0; pair <= UINT16_MAX; pair++) { /* jansson accepts what utf8.h does */
        const uint8_t text[] = {pair >> 8, pair & 0xff, 0x80, 0x80};
        struct buf out = BUF_INIT;
        jtree_append_take(&out, jtree_bytes(bytes_of(text, sizeof(text))));
        buf_done(&out);
    }
}
END_TEST

START_TEST(numbers_keep_sign_and_digits)
{
    expect_take(jtree_u64(INT64_MAX), "9223372036854775807");
    expect_take(jtree_u64(UINT64_MAX), "1.84467440737096e19");
    expect_take(jtree_real(0.1, 3), "0.1");
    expect_take(jtree_real(1234567.26, 1), "1234567.3");
    expect_take(jtree_real(1, 3), "1.0");
    expect_take(jtree_real(INFINITY, 2), "null");
    expect_take(jtree_real(NAN, 2), "null");
}
END_TEST

START_TEST(members_keep_their_order)
{
    const uint64_t ids[] = {3, 1};
    expect_take(JTREE_OBJECT({"z", jtree_nonzero(0)}, {"absent", NULL}, {"a", jtree_u64s(ids, 2)},
                             {"m", jtree_u64_if_known(true, 0)}),
                "{\"z\":null,\"a\":[3,1],\"m\":0}");
}
END_TEST

START_TEST(reads_with_fallbacks)
{
    json_t *root = NULL;
    const char *text = "{\"a\":1,\"b\":\"x\\u0000\",\"c\":[{\"n\":2},{\"n\":-5},7],\"d\":false}";
    ck_assert_int_eq(jtree_parse(bytes_of_string(text), &root, NULL), OK);
    ck_assert_str_eq(jtree_get_text(root, "b", "?"), "x");
    ck_assert_str_eq(jtree_get_text(root, "a", "?"), "?");
    ck_assert(!jtree_get_bool(root, "d", true) && jtree_get_bool(root, "a", true));
    ck_assert_double_eq(jtree_get_real(root, "a", 7), 1);
    ck_assert_double_eq(jtree_get_real(NULL, "a", 7), 7);
    uint64_t sum = 0;
    JTREE_EACH (item, json_object_get(root, "c"))
        sum += jtree_get_u64(item, "n", 100);
    ck_assert_uint_eq(sum, 202);
    json_decref(root);
    static const char *const bad[] = {"", "{", "{} {}", "\xff", "[9223372036854775808]"};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        ck_assert_int_eq(jtree_parse(bytes_of_string(bad[i]), &root, NULL), ERR_BAD_JSON);
        ck_assert_ptr_null(root);
    }
}
END_TEST

Suite *suite_jtree(void)
{
    return UNIT_SUITE("jtree", 10, any_bytes_make_a_string, numbers_keep_sign_and_digits, members_keep_their_order,
                      reads_with_fallbacks);
}
