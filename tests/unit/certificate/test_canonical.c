/* SPDX-License-Identifier: Apache-2.0 */
/* The canonical form of JSON (RFC 8785). */
#include "certificate/canonical.h"
#include "suites.h"

/* `expected` is NULL if the text must be refused. */
static void expect_form(const char *text, const char *const *omitted, const char *expected)
{
    struct arena arena;
    const struct jvalue *value;
    arena_init(&arena);
    enum err err = canonical_parse(bytes_of_string(text), &arena, &value, NULL);
    ck_assert_msg(err == (expected == NULL ? ERR_BAD_FORMAT : OK), "%s", text);

    if (err == OK) {
        struct buf form = BUF_INIT;
        canonical_append(value, omitted, &form);
        ck_assert_str_eq(buf_string(&form), expected);
        buf_done(&form);
    }
    arena_done(&arena);
}

START_TEST(members_are_sorted_at_each_level)
{
    expect_form("{ \"b\": [ {\"z\": null, \"_\": true}, [] ], \"ab\": {}, \"a\": false, \"B\": 1, \"\": 2 }", NULL,
                "{\"\":2,\"B\":1,\"a\":false,\"ab\":{},\"b\":[{\"_\":true,\"z\":null},[]]}");
}
END_TEST

START_TEST(only_outer_members_are_omitted)
{
    static const char *const omitted[] = {"a", "c", NULL};
    expect_form("{\"a\":1,\"b\":{\"a\":2},\"c\":3}", omitted, "{\"b\":{\"a\":2}}");
}
END_TEST

START_TEST(strings_have_the_fewest_escapes)
{
    /* the example of section 3.2.2 */
    expect_form("\"\\u20ac$\\u000F\\u000aA'\\u0042\\u0022\\u005c\\\\\\\"\\/\"", NULL,
                "\"\xe2\x82\xac$\\u000f\\nA'B\\\"\\\\\\\\\\\"/\"");
    expect_form("\"\\u0000\\u0008\\u0009\\u000c\\u000d\\u007f\\u2028\\ud83d\\ude00\"", NULL,
                "\"\\u0000\\b\\t\\f\\r\x7f\xe2\x80\xa8\xf0\x9f\x98\x80\"");
}
END_TEST

START_TEST(the_spelling_of_a_number_does_not_matter)
{
    expect_form("[100,100.0,1e2,1E+2,1000e-1,-0,0.0,9007199254740991,9.007199254740991e15]", NULL,
                "[100,100,100,100,100,0,0,9007199254740991,9007199254740991]");
}
END_TEST

START_TEST(values_that_no_certificate_has_are_refused)
{
    static const char *const texts[] = {
        "[-1]",        "[0.5]",           "[9007199254740992]", "[1e999]",
        "\"\\ud83d\"", "{\"\\u00e9\":1}", "{\"a\":1,\"a\":1}",  "[[[[[[[[[[[[[[[[[[[[1]]]]]]]]]]]]]]]]]]]]"};
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        expect_form(texts[i], NULL, NULL);
}
END_TEST

Suite *suite_canonical(void)
{
    return UNIT_SUITE("canonical", 30, members_are_sorted_at_each_level, only_outer_members_are_omitted,
                      strings_have_the_fewest_escapes, the_spelling_of_a_number_does_not_matter,
                      values_that_no_certificate_has_are_refused);
}
