/* SPDX-License-Identifier: Apache-2.0 */
#include "suites.h"

#include <time.h>

#include "base/check.h"
#include "sys/clock.h"

START_TEST(monotonic_clock_never_goes_back)
{
    uint64_t before = clock_mono_us();
    for (int i = 0; i < 100000; i++) {
        uint64_t now = clock_mono_us();
        if (now < before)
            ck_abort_msg("the clock went back");
        before = now;
    }
}
END_TEST

START_TEST(clocks_agree)
{
    uint64_t us = clock_mono_us();
    uint64_t ms = clock_mono_ms();
    ck_assert_uint_ge(ms, us / 1000);
    ck_assert_uint_lt(ms - us / 1000, 5000);
    const struct timespec pause = {0, 20000000};
    nanosleep(&pause, NULL);
    ck_assert_uint_ge(clock_mono_us() - us, 20000);
    uint64_t before = (uint64_t)time(NULL), wall = clock_wall_ms() / 1000;
    ck_assert_uint_ge(wall, before);
    ck_assert_uint_le(wall, (uint64_t)time(NULL) + 1); /* time() is coarse, and may lag */
}
END_TEST

START_TEST(format_is_rfc_3339)
{
    const struct {
        uint64_t wall_ms;
        const char *text;
    } cases[] = {{0, "1970-01-01T00:00:00.000Z"},
                 {951782400007, "2000-02-29T00:00:00.007Z"},
                 {1709211296789, "2024-02-29T12:54:56.789Z"},
                 {253402300799999, "9999-12-31T23:59:59.999Z"},
                 {UINT64_MAX, "9999-12-31T23:59:59.999Z"}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        char text[CLOCK_TEXT_SIZE];
        clock_format(cases[i].wall_ms, text);
        ck_assert_str_eq(text, cases[i].text);
    }
}
END_TEST

START_TEST(format_agrees_with_the_c_library)
{
    /* Each day until 2106, which passes a century without a leap day, at a time that changes. */
    for (time_t seconds = 0; seconds < (time_t)UINT32_MAX; seconds += 24 * 3600 - 7) {
        char text[CLOCK_TEXT_SIZE], expected[CLOCK_TEXT_SIZE];
        clock_format((uint64_t)seconds * 1000 + 42, text);
        strftime(expected, sizeof(expected), "%Y-%m-%dT%H:%M:%S.042Z", gmtime(&seconds));
        ck_assert_str_eq(text, expected);
    }
}
END_TEST

Suite *suite_clock(void)
{
    return UNIT_SUITE("clock", 20, monotonic_clock_never_goes_back, clocks_agree, format_is_rfc_3339,
                      format_agrees_with_the_c_library);
}
