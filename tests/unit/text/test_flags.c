/* SPDX-License-Identifier: Apache-2.0 */
/* All forms of flags, and errors. */
#include "text/flags.h"
#include "suites.h"

#include <stdlib.h>

struct targets {
    bool is_on, has_number, has_maybe;
    const char *text;
    uint64_t number, time_ms, maybe_ms;
    struct flag_list list;
};

#define WORDS(...) ((char *[]){__VA_ARGS__, NULL})

static enum err parse(struct targets *to, char **argv, const char **words, size_t *words_count, struct why *why)
{
    const struct flag flags[] = {{.name = "on", .letter = 'o', .kind = FLAG_SWITCH, .target = &to->is_on},
                                 {.name = "text", .kind = FLAG_TEXT, .target = &to->text},
                                 {.name = "number",
                                  .letter = 'n',
                                  .kind = FLAG_NUMBER,
                                  .target = &to->number,
                                  .min = 1,
                                  .max = 100,
                                  .is_given = &to->has_number},
                                 FLAG("size", 0, SIZE, &to->number, "SIZE", ""),
                                 {.name = "time", .kind = FLAG_TIME, .target = &to->time_ms, .min = 100},
                                 FLAG("time-zone", 0, TEXT, &to->text, "ZONE", ""),
                                 {.name = "list", .kind = FLAG_LIST, .target = &to->list},
                                 {.name = "maybe",
                                  .letter = 'm',
                                  .kind = FLAG_OPTIONAL_TIME,
                                  .target = &to->maybe_ms,
                                  .is_given = &to->has_maybe}};
    int argc = 0;
    while (argv[argc] != NULL)
        argc++;
    *to = (struct targets){.is_on = false};
    struct flag_words found = {.items = words, .max = 2};
    enum err err = flags_parse(flags, ARRAY_LEN(flags), argc, argv, &found, why);
    *words_count = found.count;
    return err;
}

START_TEST(test_forms)
{
    struct targets to;
    const char *words[2];
    size_t count = 0;
    struct why why = {0};
    enum err err = parse(
        &to, WORDS("one", "-o", "--text=a=b", "-n", "7", "--time", "2m", "--list", "a,b", "--list=c", "--", "--two"),
        words, &count, &why);
    ck_assert_msg(err == OK, "%s", why.text);
    ck_assert(to.is_on && to.has_number);
    ck_assert_str_eq(to.text, "a=b");
    ck_assert_uint_eq(to.number, 7);
    ck_assert_uint_eq(to.time_ms, 120000);
    ck_assert_uint_eq(to.list.count, 3);
    ck_assert_str_eq(to.list.items[2], "c");
    ck_assert_uint_eq(count, 2);
    ck_assert_str_eq(words[0], "one");
    ck_assert_str_eq(words[1], "--two");
    flag_list_done(&to.list);
    ck_assert_int_eq(parse(&to, WORDS("-o", "--on=false"), words, &count, NULL), OK);
    ck_assert(!to.is_on);
    ck_assert_int_eq(parse(&to, WORDS("--on=true"), words, &count, NULL), OK);
    ck_assert(to.is_on);
    ck_assert_int_eq(parse(&to, WORDS("--size=512"), words, &count, NULL), OK);
    ck_assert_uint_eq(to.number, 512);
    ck_assert_int_eq(parse(&to, WORDS("--size=3TiB"), words, &count, NULL), OK);
    ck_assert_uint_eq(to.number, 3ull << 40);
}
END_TEST

START_TEST(test_refusals)
{
    static const char *const rows[][3] = {{"--nothing", NULL, "unknown flag '--nothing'"},
                                          {"-x", NULL, "unknown flag '-x'"},
                                          {"--number", NULL, "needs a value"},
                                          {"--number", "0", "from 1 to 100"},
                                          {"--number", "101", "from 1 to 100"},
                                          {"--number", "1x", "must be a whole number"},
                                          {"--number", "-1", "must be a whole number"},
                                          {"--number=", NULL, "--number is empty"},
                                          {"--text", "", "--text is empty"},
                                          {"--list", "", "--list is empty"},
                                          {"--list", ",", "--list is empty"},
                                          {"--size", "1Gb", "b can mean bits"},
                                          {"--size", "1,5GB", "a comma has two meanings"},
                                          {"--size", "1.500MB", "one or two digits"},
                                          {"--size", "1\u00a0GB", "an unusual space"},
                                          {"--size", "GiB", "must be a size"},
                                          {"--size", "8388608TiB", "must be a size"},
                                          {"--time", "5", "must be a time"},
                                          {"--time", "6 months", "so write days"},
                                          {"--time", "99ms", "at least 100 ms"},
                                          {"--maybe", "8s", "write --maybe=8s"},
                                          {"--numbr", "1", "did you mean '--number'?"},
                                          {"--secret=s", NULL, "flag '--secret'; see --help"},
                                          {"--zone", NULL, "did you mean '--time-zone'?"},
                                          {"--time_zone", NULL, "--time-zone needs a value"},
                                          {"--=", NULL, "unknown flag '--'"},
                                          {"--text=a", "--text=b", "--text is given twice"},
                                          {"--on=1", NULL, "must be true or false"}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct targets to;
        const char *words[2];
        size_t count = 0;
        struct why why = {0};
        ck_assert_int_eq(parse(&to, WORDS((char *)rows[i][0], (char *)rows[i][1]), words, &count, &why),
                         ERR_BAD_PARAMETER);
        ck_assert_msg(strstr(why.text, rows[i][2]) != NULL, "%s", why.text);
    }
    struct targets to;
    const char *words[2];
    size_t count = 0;
    struct why why = {0};
    ck_assert_int_eq(parse(&to, WORDS("a", "b", "c"), words, &count, &why), ERR_BAD_PARAMETER);
    ck_assert_ptr_nonnull(strstr(why.text, "unexpected argument 'c'"));
}
END_TEST

START_TEST(test_optional_value)
{
    struct targets to;
    const char *words[2];
    size_t count = 0;
    ck_assert_int_eq(parse(&to, WORDS("--maybe", "word"), words, &count, NULL), OK);
    ck_assert(to.has_maybe && to.maybe_ms == 0 && count == 1);
    ck_assert_int_eq(parse(&to, WORDS("--maybe=2s"), words, &count, NULL), OK);
    ck_assert_uint_eq(to.maybe_ms, 2000);
    ck_assert_int_eq(parse(&to, WORDS("--maybe=x"), words, &count, NULL), ERR_BAD_PARAMETER);
    ck_assert_int_eq(parse(&to, WORDS("-m", "5"), words, &count, NULL), OK);
    ck_assert(to.has_maybe && !to.has_number && count == 1);
}
END_TEST

Suite *suite_flags(void)
{
    return UNIT_SUITE("flags", 10, test_forms, test_refusals, test_optional_value);
}
