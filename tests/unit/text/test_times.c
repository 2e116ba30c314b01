/* SPDX-License-Identifier: Apache-2.0 */
/* The forms of times, durations and sizes: examples, and properties of values drawn from a seed. */
#include "text/times.h"
#include "base/check.h"
#include "base/rng.h"
#include "suites.h"
#include "text/number.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#define NOW 1760000000000ull

enum { DRAWS = 2000, DAY_MS = 86400000 };

static bool reads(struct bytes text, uint64_t *ret_ms)
{
    return times_read("since", text, NOW, TIMES_DAY_START, ret_ms, NULL) == OK;
}

START_TEST(reads_times)
{
    static const struct {
        const char *text;
        uint64_t ms;
    } rows[] = {{"1970-01-01T00:00:00Z", 0},
                {"2000-02-29T12:34:56Z", 951827696000},
                {"2024-02-29T23:59:59.999Z", 1709251199999},
                {"2026-01-01T00:00:00Z", 1767225600000},
                {"2026-01-01t00:00:00z", 1767225600000},
                {"2026-01-01 00:00:00Z", 1767225600000},
                {"2026-01-01T01:00:00+01:00", 1767225600000},
                {"2026-01-01T01:00:00 01:00", 1767225600000},
                {"2025-12-31T16:30:00-07:30", 1767225600000},
                {"2026-01-01T00:00:00.5Z", 1767225600500},
                {"2026-01-01T00:00:00.123456789Z", 1767225600123},
                {"9999-12-31T23:59:59.999Z", 253402300799999},
                {"2026-01-01", 1767225600000},
                {"2026-01-01 00:00 utc", 1767225600000},
                {"2026-01-01 01:00:00 +0100", 1767225600000},
                {"2026-01-01 01:00:00+01", 1767225600000},
                {"946684800000", 946684800000},
                {"0", 0},
                {"1760000000123", 1760000000123},
                {"-1h", NOW - 3600000},
                {"-30d", NOW - 30ull * 86400000},
                {"-250ms", NOW - 250},
                {"100000000000", 100000000000},
                {"-0s", NOW}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        uint64_t ms = 1;
        ck_assert_msg(reads(bytes_of_string(rows[i].text), &ms), "'%s'", rows[i].text);
        ck_assert_msg(ms == rows[i].ms, "'%s' is %llu", rows[i].text, (unsigned long long)ms);
    }
}
END_TEST

START_TEST(refuses_bad_times)
{
    static const char *const bad[] = {"",
                                      "-",
                                      "now",
                                      "2026-01-01T00:00:00",
                                      "2026-13-01T00:00:00Z",
                                      "2026-00-01T00:00:00Z",
                                      "2026-02-29T00:00:00Z",
                                      "2026-01-32T00:00:00Z",
                                      "2026-01-01T24:00:00Z",
                                      "2026-01-01T00:60:00Z",
                                      "2026-01-01T00:00:61Z",
                                      "2026-01-01T00:00:00.Z",
                                      "2026-01-01T00:00:00+1:00",
                                      "2026-01-01T00:00:00+25:00",
                                      "2026-01-01T00:00:00ZZ",
                                      "2026/01/01T00:00:00Z",
                                      "1969-12-31T23:59:59Z",
                                      "1.5",
                                      "-1mo",
                                      "-1 1h",
                                      "--1h",
                                      "1h",
                                      "+5",
                                      "253402300800000",
                                      "1",
                                      "1760000000", /* seconds */
                                      "99999999999",
                                      "1760000000000000", /* microseconds */
                                      "-90",
                                      "-9999999999999d"};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        uint64_t ms = 1;
        ck_assert_msg(!reads(bytes_of_string(bad[i]), &ms), "accepted '%s'", bad[i]);
        ck_assert_uint_eq(ms, 1);
    }

    static const char with_nul[] = "2026-01-01\0"
                                   "00:00:00Z";
    uint64_t ms;
    ck_assert(!reads(bytes_of(with_nul, sizeof(with_nul) - 1), &ms));
}
END_TEST

START_TEST(durations)
{
    uint64_t ms = 0;
    ck_assert(times_parse_duration(bytes_of_string("2s"), 60000, &ms) && ms == 2000);
    ck_assert(times_parse_duration(bytes_of_string("1m"), 60000, &ms) && ms == 60000);
    ck_assert(!times_parse_duration(bytes_of_string("7"), 60000, &ms));
    ck_assert(!times_parse_duration(bytes_of_string("0"), 60000, &ms));
    ck_assert(times_parse_duration(bytes_of_string("500ms"), 60000, &ms) && ms == 500);
    ck_assert(!times_parse_duration(bytes_of_string("61s"), 60000, &ms));
    ck_assert(!times_parse_duration(bytes_of_string("s"), 60000, &ms));
    ck_assert(!times_parse_duration(bytes_of_string("-1s"), 60000, &ms));
    ck_assert(times_parse_duration(bytes_of_string("1.5s"), 60000, &ms) && ms == 1500);
    ck_assert(times_parse_duration(bytes_of_string("24h0m0s"), UINT64_MAX, &ms) && ms == 86400000);
    ck_assert(times_parse_duration(bytes_of_string("1m30.25s"), 90250, &ms) && ms == 90250);
    static const char *const bad[] = {"",      "1m1s",    "1s1s", "1ms1s", "1s1",  "1.s", ".5s",
                                      "1.5ms", "1.0005s", "6mo",  "1M",    "1 1s", " ",   "1,5s"};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        ck_assert_msg(!times_parse_duration(bytes_of_string(bad[i]), 60000, &ms), "%s", bad[i]);
    ck_assert(!times_parse_duration(bytes_of_string("18446744073709551615d"), UINT64_MAX, &ms));
}
END_TEST

START_TEST(a_refusal_names_its_cause)
{
    static const char *const rows[][2] = {{"2026-01-01 09:30", "no time zone"},
                                          {"2026-01-01 09:30 10:00", "time of day and zone"},
                                          {"2026-02-30", "existing date"},
                                          {"01/02/2026", "like 2026-01-31"},
                                          {"1969-12-31", "before 1970"},
                                          {"202601010000", "can be a date"},
                                          {"20260101", "milliseconds"},
                                          {"30d", "needs a minus"},
                                          {"-6M", "m is minutes"}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct why why = {0};
        uint64_t ms;
        ck_assert_int_eq(times_read("since", bytes_of_string(rows[i][0]), NOW, TIMES_DAY_START, &ms, &why),
                         ERR_BAD_PARAMETER);
        ck_assert_msg(strstr(why.text, rows[i][1]) != NULL, "'%s': %s", rows[i][0], why.text);
    }
}
END_TEST

/* Formats a time with the C library, which shares no code with the parser. */
static struct bytes spell(uint64_t ms, const char *format, long zone_s, char text[64])
{
    time_t seconds = (time_t)(ms / 1000) + zone_s;
    struct tm parts;
    gmtime_r(&seconds, &parts);
    parts.tm_gmtoff = zone_s;
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wformat-nonliteral"
    return bytes_of(text, strftime(text, 64, format, &parts));
#pragma GCC diagnostic pop
}

START_TEST(every_spelling_of_a_time_means_the_same)
{
    static const struct {
        const char *format;
        bool has_offset;
        uint64_t precision_ms;
    } forms[] = {{"%FT%TZ", false, 1000}, {"%Ft%Tz", false, 1000}, {"%F %T UTC", false, 1000}, {"%F %RZ", false, 60000},
                 {"%F", false, DAY_MS},   {"%FT%T%z", true, 1000}, {"%F %R %z", true, 60000}};
    struct rng rng = rng_of(1);
    for (int i = 0; i < DRAWS; i++) {
        char text[64];
        uint64_t drawn_ms = rng_between(&rng, DAY_MS, 253402000000000), ms = 0;
        long zone_s = ((long)rng_below(&rng, 105) - 48) * 15 * 60;
        size_t k = rng_below(&rng, ARRAY_LEN(forms));
        struct bytes spelt = spell(drawn_ms, forms[k].format, forms[k].has_offset ? zone_s : 0, text);
        ck_assert_msg(reads(spelt, &ms) && ms == drawn_ms - drawn_ms % forms[k].precision_ms, "%s", text);

        ck_assert_int_eq(times_read("until", spell(drawn_ms, "%F", 0, text), NOW, TIMES_DAY_END, &ms, NULL), OK);
        ck_assert_uint_eq(ms, drawn_ms - drawn_ms % DAY_MS + DAY_MS - 1);
    }
}
END_TEST

START_TEST(a_date_is_never_taken_for_milliseconds)
{
    static const char *const ambiguous[] = {"%Y%m%d",     "%Y%m%d%H",     "%Y%m%d%H%M",  "%Y%m%d%H%M%S", "%y%m%d%H%M%S",
                                            "%d%m%Y%H%M", "%m%d%Y%H%M%S", "%F %T",       "%FT%R",        "%d.%m.%Y",
                                            "%m/%d/%Y",   "%m%d%y%H%M%S", "%d%m%y%H%M%S"};
    struct rng rng = rng_of(2);
    for (int i = 0; i < DRAWS; i++) {
        char text[64];
        uint64_t drawn_ms = rng_between(&rng, 946684800000 /* 2000 */, 1956527999999 /* 2031 */), ms;
        ck_assert_msg(!reads(spell(drawn_ms, ambiguous[rng_below(&rng, ARRAY_LEN(ambiguous))], 0, text), &ms), "%s",
                      text);

        drawn_ms = rng_between(&rng, 320716800000 /* March 1980 */, i % 2 == 0 ? 999999999999 : 9999999999999);
        snprintf(text, sizeof(text), "%" PRIu64, drawn_ms);
        ck_assert_msg(reads(bytes_of_string(text), &ms) && ms == drawn_ms, "%s", text);
    }
}
END_TEST

START_TEST(a_duration_is_the_sum_of_its_terms_and_is_said_so)
{
    static const struct {
        const char *name, *word;
        uint64_t ms, count_max;
    } units[] = {{"d", "day", DAY_MS, 9999},
                 {"h", "hour", 3600000, 23},
                 {"m", "minute", 60000, 59},
                 {"s", "second", 1000, 59},
                 {"ms", "millisecond", 1, 999}};
    struct rng rng = rng_of(3);
    for (int i = 0; i < DRAWS; i++) {
        struct buf text = BUF_INIT, wanted = BUF_INIT, said = BUF_INIT;
        uint64_t sum_ms = 0, ms = 0, present = rng_between(&rng, 1, 31);
        for (size_t k = 0; k < ARRAY_LEN(units); k++) {
            uint64_t count = rng_between(&rng, 1, units[k].count_max);
            if ((present >> k & 1) == 0)
                continue;
            buf_printf(&text, "%" PRIu64 "%s", count, units[k].name);
            buf_printf(&wanted, "%s%" PRIu64 " %s%s", sum_ms > 0 ? " " : "", count, units[k].word,
                       count > 1 ? "s" : "");
            sum_ms += count * units[k].ms;
        }
        ck_assert(!times_parse_duration(buf_bytes(&text), sum_ms - 1, &ms));
        ck_assert(times_parse_duration(buf_bytes(&text), sum_ms, &ms) && ms == sum_ms);
        times_append_duration(ms, &said);
        ck_assert_str_eq(buf_string(&said), buf_string(&wanted));
        buf_done(&text), buf_done(&wanted), buf_done(&said);
    }
}
END_TEST

START_TEST(usual_spellings_have_their_usual_meanings)
{
    static const struct spelling {
        const char *text;
        uint64_t value;
    } sizes[] = {{"1GB", 1000000000}, {"1gb", 1000000000},  {"5kB", 5000},       {"512M", 512 << 20},
                 {"512m", 512 << 20}, {"512Mi", 512 << 20}, {"1.5GiB", 3 << 29}, {" 1.25 KiB ", 1280},
                 {"0.05KB", 50},      {"0.1K", 102},        {"2T", 2ull << 40},  {"7 B", 7}},
      lengths[] = {{"1y", 365ull * DAY_MS}, {"2w", 14ull * DAY_MS},        {"30 days", 30ull * DAY_MS},  {"1D", DAY_MS},
                   {"1h 30min ", 5400000},  {"1 day 12 hours", 129600000}, {"0.5y", 365ull * DAY_MS / 2}};
    uint64_t value = 0;
    for (const struct spelling *one = sizes; one < sizes + ARRAY_LEN(sizes); one++)
        ck_assert_msg(number_parse_size(bytes_of_string(one->text), UINT64_MAX, &value) && value == one->value, "%s",
                      one->text);
    for (const struct spelling *one = lengths; one < lengths + ARRAY_LEN(lengths); one++)
        ck_assert_msg(times_parse_duration(bytes_of_string(one->text), UINT64_MAX, &value) && value == one->value, "%s",
                      one->text);
}
END_TEST

START_TEST(a_size_is_exact_or_refused)
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB"}, *const unclear[] = {".5", "MiBs", "Mb", ",5G",
                                                                                              ".500MiB"};
    struct rng rng = rng_of(4);
    for (int i = 0; i < DRAWS; i++) {
        char text[64];
        uint64_t count = rng_next(&rng) >> rng_below(&rng, 64), k = rng_below(&rng, ARRAY_LEN(units)), size = 0, wanted;
        bool fits = !__builtin_mul_overflow(count, 1ull << 10 * k, &wanted);
        snprintf(text, sizeof(text), "%" PRIu64 "%s", count, units[k]);
        ck_assert_msg(number_parse_size(bytes_of_string(text), UINT64_MAX, &size) == fits, "%s", text);
        ck_assert_uint_eq(size, fits ? wanted : 0);
        ck_assert(size == 0 || !number_parse_size(bytes_of_string(text), wanted - 1, &size));

        snprintf(text, sizeof(text), "%" PRIu64 "%s", count, unclear[k]);
        ck_assert_msg(!number_parse_size(bytes_of_string(text), UINT64_MAX, &size), "%s", text);
    }
}
END_TEST

Suite *suite_times(void)
{
    return UNIT_SUITE("times", 10, reads_times, refuses_bad_times, durations, a_refusal_names_its_cause,
                      every_spelling_of_a_time_means_the_same, a_date_is_never_taken_for_milliseconds,
                      a_duration_is_the_sum_of_its_terms_and_is_said_so, a_size_is_exact_or_refused,
                      usual_spellings_have_their_usual_meanings);
}
