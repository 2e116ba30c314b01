/* SPDX-License-Identifier: Apache-2.0 */
/* Finding a name in a list, and the one that was probably meant. */
#include "text/words.h"
#include "base/check.h"
#include "suites.h"

START_TEST(finds_whole_words)
{
    ck_assert(words_has("limit cursor order", bytes_of_string("cursor")));
    ck_assert(words_has("limit", bytes_of_string("limit")));
    static const char *const others[] = {"", "limi", "limits", "cursor order", " ", "Limit"};
    for (size_t i = 0; i < ARRAY_LEN(others); i++)
        ck_assert_msg(!words_has("limit cursor order", bytes_of_string(others[i])), "'%s'", others[i]);
    ck_assert(!words_has("", bytes_of_string("")));
}
END_TEST

START_TEST(finds_the_nearest_word)
{
    static const struct {
        const char *words, *wrong, *nearest;
    } rows[] = {{"clamp dry_run redirect", "dryrun", "dry_run"},
                {"clamp dry_run redirect", "dryRun", "dry_run"},
                {"clamp dry_run redirect", "dry-run", "dry_run"},
                {"max_age max_messages max_bytes", "max_message", "max_messages"},
                {"force_floor slot", "slots", "slot"},
                {"start_seq end_seq keep before", "from_uid", ""},
                {"to", "x", ""},
                {"to", "", ""},
                {"", "to", ""}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct bytes nearest = words_nearest(rows[i].words, bytes_of_string(rows[i].wrong));
        ck_assert_msg(bytes_is_equal(nearest, bytes_of_string(rows[i].nearest)), "'%s': '%.*s'", rows[i].wrong,
                      (int)nearest.len, (const char *)nearest.data);
    }
    char long_name[1000];
    memset(long_name, 'x', sizeof(long_name));
    ck_assert_uint_eq(words_nearest("to", bytes_of(long_name, sizeof(long_name))).len, 0);
}
END_TEST

Suite *suite_words(void)
{
    return UNIT_SUITE("words", 10, finds_whole_words, finds_the_nearest_word);
}
