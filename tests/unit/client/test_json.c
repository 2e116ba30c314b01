/* SPDX-License-Identifier: Apache-2.0 */
/* Reading of present and missing values. */
#include "client/json.h"
#include "suites.h"

START_TEST(test_reading)
{
    struct jvalue *root = NULL;
    ck_assert_int_eq(client_json_read(bytes_of_string("{\"a\":1,\"b\":\"x\\ty\",\"c\":[true,-5,{}],"
                                                      "\"d\":true,\"e\":0.25}"),
                                      &root, NULL),
                     OK);
    ck_assert_uint_eq(client_json_u64(root, "a", 9), 1);
    ck_assert_uint_eq(client_json_u64(root, "b", 9), 9);
    ck_assert_uint_eq(client_json_u64(root, "none", 9), 9);
    ck_assert_str_eq(client_json_text(root, "b", "?"), "x\ty");
    ck_assert_str_eq(client_json_text(root, "a", "?"), "?");
    ck_assert(client_json_bool(root, "d", false));
    ck_assert(client_json_bool(root, "a", true));
    const struct jvalue *list = client_json_find(root, "c");
    size_t count = 0;
    JSON_EACH (item, list)
        count += client_json_u64(item, "n", 7);
    ck_assert_uint_eq(count, 21);
    ck_assert_uint_eq(client_json_count(list), 3);
    ck_assert_ptr_null(client_json_find(NULL, "a"));
    ck_assert_ptr_null(client_json_first(NULL));
    ck_assert_uint_eq(client_json_count(NULL), 0);
    ck_assert_uint_eq(client_json_text_of(NULL).len, 0);
    client_json_free(root);
    client_json_free(NULL);
}
END_TEST

START_TEST(test_bad_texts)
{
    static const char *const texts[] = {"", "{", "{} {}", "{\"a\":}", "nul", "\xff"};
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        struct jvalue *root = NULL;
        struct why why = {0};
        ck_assert_int_eq(client_json_read(bytes_of_string(texts[i]), &root, &why), ERR_BAD_JSON);
        ck_assert_ptr_null(root);
        ck_assert_ptr_nonnull(strstr(why.text, "not JSON: "));
    }
}
END_TEST

/* The list of all replicas of 4096 slots has more values than the server takes in a request. */
START_TEST(test_large_replies)
{
    struct jvalue *root = NULL;
    struct buf text = BUF_INIT;
    buf_append_string(&text, "[0");
    for (size_t i = 0; i < 2 * JVALUE_MAX_VALUES; i++)
        buf_append_string(&text, ",0");
    buf_append_string(&text, "]");
    ck_assert_int_eq(client_json_read(buf_bytes(&text), &root, NULL), OK);
    ck_assert_uint_eq(client_json_count(root), 2 * JVALUE_MAX_VALUES + 1);
    client_json_free(root);
    buf_done(&text);
}
END_TEST

Suite *suite_json(void)
{
    return UNIT_SUITE("json", 10, test_reading, test_bad_texts, test_large_replies);
}
