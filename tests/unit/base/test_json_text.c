/* SPDX-License-Identifier: Apache-2.0 */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/json_text.h"
#include "suites.h"

/* The texts of a row have one value, and no two rows have the same. */
static const char *const values[][5] = {
    {"{\"a\":1,\"b\":{\"c\":[],\"d\":null}}", "{\"b\":{\"d\":null,\"c\":[]},\"\\u0061\":1.0}"},
    {"{\"a\":1,\"b\":2}", "{\"b\":2,\"a\":1}"},
    {"{\"a\":2,\"b\":1}"},
    {"{\"a\":1}"},
    {"{\"a\":{\"b\":2}}"},
    {"{\"b\":{\"a\":2}}"},
    {"[{\"a\":1},{\"b\":2}]"},
    {"[{\"b\":2},{\"a\":1}]"},
    {"{}"},
    {"[]"},
    {"[[]]"},
    {"[1,2]", "[1e0,20E-1]"},
    {"[2,1]"},
    {"[12]"},
    {"[[1],2]"},
    {"[[1,2]]"},
    {"[\"a\",\"b\"]"},
    {"[\"ab\"]"},
    {"[\"a\\\",\\\"b\"]"},
    {"\"</\xc3\xa9\xe2\x82\xac\xf0\x9f\x98\x80\\n\\\\\"", "\"\\u003c\\/\\u00E9\\u20ac\\ud83d\\ude00\\u000a\\u005c\""},
    {"\"\""},
    {"\"\\u0000\""},
    {"\"1\""},
    {"\"true\""},
    {"true"},
    {"false"},
    {"null"},
    {"0", "-0", "0.00", "0e7"},
    {"1", "1.0", "0.001e3", "100e-2"},
    {"-1"},
    {"10", "1e1", "1E+01"},
    {"101"},
    {"1.01"},
    {"1e-7", "1e-07", "0.0000001"},
    {"1e21", "1e+21", "1000000000000000000000"},
    {"9007199254740992"},
    {"9007199254740993"},
    {"{\"a\":1e99999999999999999999,\"b\":0}", "{\"b\":0,\"a\":1e99999999999999999999}"},
    {"{\"a\":1e99999999999999999998,\"b\":0}"},
};

START_TEST(texts_are_compared_by_value)
{
    enum { COLUMNS = ARRAY_LEN(values[0]), ALL = ARRAY_LEN(values) * COLUMNS };
    for (size_t i = 0; i < (size_t)ALL * ALL; i++) {
        size_t one = i / ALL, other = i % ALL;
        const char *a = values[one / COLUMNS][one % COLUMNS], *b = values[other / COLUMNS][other % COLUMNS];
        if (a != NULL && b != NULL &&
            json_text_is_same(bytes_of_string(a), bytes_of_string(b)) != (one / COLUMNS == other / COLUMNS))
            ck_abort_msg("%s and %s", a, b);
    }
}
END_TEST

START_TEST(other_bytes_do_no_harm)
{
    static const char whole[] = "{\"a\":[-1.5e+3,\"\\ud83d\\ude00\\\\\",true,{}]}";
    for (size_t len = 0; len < strlen(whole); len++) {
        uint8_t *part = memcpy(alloc_zero(MAX(len, (size_t)1)), whole, len); /* a sanitizer sees its end */
        ck_assert(!json_text_is_same(bytes_of(part, len), bytes_of_string(whole)));
        free(part);
    }

    enum { DEEP = 1 << 20 };
    uint8_t *deep = memset(alloc_zero(DEEP), '[', DEEP);
    ck_assert(!json_text_is_same(bytes_of(deep, DEEP), bytes_of(deep, DEEP - 1)));
    free(deep);
}
END_TEST

Suite *suite_json_text(void)
{
    return UNIT_SUITE("json_text", 20, texts_are_compared_by_value, other_bytes_do_no_harm);
}
