/* SPDX-License-Identifier: Apache-2.0 */
/* Parses dates, times, epoch milliseconds and durations. times.h lists the accepted forms. */
#include "text/times.h"

#include <inttypes.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "text/lines.h"
#include "text/number.h"

/* 9999-12-31T23:59:59.999Z */
#define END_OF_9999_MS 253402300799999ull
/* The smallest accepted number of epoch milliseconds (1973-03-03). A smaller number is probably in seconds. A number
 * in microseconds is above END_OF_9999_MS for any time since 1978. */
#define MIN_PLAUSIBLE_MS 100000000000ull

enum { DAY_MS = 86400000, DATE_LEN = sizeof("2026-01-01") - 1 };

static const struct unit {
    const char *name, *word;
    uint64_t ms;
} units[] = {{"d", "day", DAY_MS},
             {"h", "hour", 3600000},
             {"m", "minute", 60000},
             {"s", "second", 1000},
             {"ms", "millisecond", 1}};

/* Moves *at past `word`, in any case, if the text has it there. */
static bool skip(struct bytes text, size_t *at, const char *word)
{
    size_t len = strlen(word);
    if (text.len < *at + len || strncasecmp((const char *)text.data + *at, word, len) != 0)
        return false;
    *at += len;
    return true;
}

/* Parses exactly `count` digits at the offset `at`. Returns false if the text does not have them. */
static bool read_digits(struct bytes text, size_t at, size_t count, uint32_t *ret)
{
    if (text.len < at + count)
        return false;

    uint32_t value = 0;
    for (size_t i = at; i < at + count; i++) {
        if (text.data[i] < '0' || text.data[i] > '9')
            return false;
        value = value * 10 + (uint32_t)(text.data[i] - '0');
    }

    *ret = value;
    return true;
}

static bool is_leap(uint32_t year)
{
    return (year % 4 == 0 && year % 100 != 0) || year % 400 == 0;
}

static uint32_t days_in_month(uint32_t year, uint32_t month)
{
    static const uint8_t days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    return days[month - 1] + (month == 2 && is_leap(year) ? 1u : 0u);
}

static bool is_date(uint32_t year, uint32_t month, uint32_t day)
{
    return month >= 1 && month <= 12 && day >= 1 && day <= days_in_month(year, month);
}

/* Returns the number of leap years from year 1 to the one before `year`. */
static int64_t leap_years_before(uint32_t year)
{
    int64_t years = (int64_t)year - 1;
    return years / 4 - years / 100 + years / 400;
}

/* Returns the days from 1970-01-01 to the date; a negative number for an earlier date. January is month 1. */
static int64_t days_since_1970(uint32_t year, uint32_t month, uint32_t day)
{
    int64_t leap_days = leap_years_before(year) - leap_years_before(1970);
    int64_t days_before_year = ((int64_t)year - 1970) * 365 + leap_days;

    int64_t days_before_month = 0;
    for (uint32_t earlier_month = 1; earlier_month < month; earlier_month++)
        days_before_month += days_in_month(year, earlier_month);
    return days_before_year + days_before_month + day - 1;
}

/* Reads an optional decimal fraction at the offset *at, and moves *at past it. The result is in thousandths: ".25"
 * gives 250, and no fraction gives 0. Digits after the third are ignored. Returns false if no digit follows the
 * point. */
static bool read_fraction(struct bytes text, size_t *at, uint32_t *ret_thousandths)
{
    *ret_thousandths = 0;
    if (*at >= text.len || text.data[*at] != '.')
        return true;

    uint32_t digit_weight = 100;
    size_t first_digit_at = ++*at;
    for (; *at < text.len && text.data[*at] >= '0' && text.data[*at] <= '9'; ++*at) {
        *ret_thousandths += (uint32_t)(text.data[*at] - '0') * digit_weight;
        digit_weight /= 10;
    }
    return *at > first_digit_at;
}

/* Reads two digits at the offset *at, and moves *at past them. */
static bool take_pair(struct bytes text, size_t *at, uint32_t max, uint32_t *ret)
{
    *at += 2;
    return read_digits(text, *at - 2, 2, ret) && *ret <= max;
}

/* Reads the date at the start of the text, and sets *ret_ms to its first millisecond in UTC. */
static bool read_date(struct bytes text, int64_t *ret_ms)
{
    uint32_t year, month, day;
    if (!read_digits(text, 0, 4, &year) || !read_digits(text, 5, 2, &month) || !read_digits(text, 8, 2, &day) ||
        text.data[4] != '-' || text.data[7] != '-' || !is_date(year, month, day))
        return false;
    *ret_ms = days_since_1970(year, month, day) * DAY_MS;
    return true;
}

/* Reads what follows a date: "T" or a space, and "hh:mm", "hh:mm:ss" or "hh:mm:ss.fff". Moves *at past it. */
static bool read_time_of_day(struct bytes text, size_t *at, int64_t *ret_ms)
{
    uint32_t hour, minute, second = 0, ms = 0;
    if (!(skip(text, at, "T") || skip(text, at, " ")) || !take_pair(text, at, 23, &hour) || !skip(text, at, ":") ||
        !take_pair(text, at, 59, &minute))
        return false;
    if (skip(text, at, ":") && !(take_pair(text, at, 60 /* a leap second */, &second) && read_fraction(text, at, &ms)))
        return false;
    *ret_ms = (((int64_t)hour * 60 + minute) * 60 + second) * 1000 + ms;
    return true;
}

/* Reads the zone from the offset `at` to the end: "Z", "UTC", "+hh", "+hhmm" or "+hh:mm", or with a minus, and perhaps
 * after a space. Sets *ret_ms to how far the zone is ahead of UTC. */
static bool read_zone(struct bytes text, size_t at, int64_t *ret_ms)
{
    bool follows_seconds = at > sizeof("2026-01-01T00:00") - 1;
    bool has_space = skip(text, &at, " ");
    *ret_ms = 0;
    if (skip(text, &at, "Z") || skip(text, &at, "UTC"))
        return at == text.len;

    /* URL decoding turns the '+' of RFC 3339 into a space. */
    bool has_lost_plus = has_space && follows_seconds && text.len - at == strlen("hh:mm");
    bool is_behind = skip(text, &at, "-");
    uint32_t hours, minutes = 0;
    if (!(is_behind || skip(text, &at, "+") || has_lost_plus) || !take_pair(text, &at, 23, &hours))
        return false;
    if (at < text.len) {
        (void)skip(text, &at, ":");
        if (!take_pair(text, &at, 59, &minutes))
            return false;
    }

    *ret_ms = ((int64_t)hours * 60 + minutes) * (is_behind ? -60000 : 60000);
    return at == text.len;
}

bool times_parse_date_time(struct bytes text, uint64_t *ret_ms)
{
    int64_t date_ms, time_ms, zone_ms;
    size_t at = DATE_LEN;
    if (!read_date(text, &date_ms) || !read_time_of_day(text, &at, &time_ms) || !read_zone(text, at, &zone_ms))
        return false;

    int64_t ms = date_ms + time_ms - zone_ms;
    if (ms < 0 || (uint64_t)ms > END_OF_9999_MS)
        return false;
    *ret_ms = (uint64_t)ms;
    return true;
}

static bool is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

/* Removes and returns the leading digits of *text or, if of_digits is false, its leading non-digits. */
static struct bytes consume_leading(struct bytes *text, bool of_digits)
{
    size_t len = 0;
    while (len < text->len && is_digit(text->data[len]) == of_digits)
        len++;
    struct bytes ret = bytes_of(text->data, len);
    *text = bytes_of(text->data + len, text->len - len);
    return ret;
}

/* Returns the milliseconds of the unit with this name, or 0 if there is no such unit. */
static uint64_t find_unit_ms(struct bytes name)
{
    static const struct {
        const char *names[5];
        uint64_t ms;
    } spellings[] = {{{"y", "yr", "yrs", "year", "years"}, 365ull * DAY_MS},
                     {{"w", "week", "weeks"}, 7ull * DAY_MS},
                     {{"d", "day", "days"}, DAY_MS},
                     {{"h", "hr", "hrs", "hour", "hours"}, 3600000},
                     {{"m", "min", "mins", "minute", "minutes"}, 60000},
                     {{"s", "sec", "secs", "second", "seconds"}, 1000},
                     {{"ms", "millisecond", "milliseconds"}, 1}};
    if (bytes_is_equal(name, bytes_of_string("M"))) /* often months */
        return 0;
    for (size_t i = 0; i < ARRAY_LEN(spellings); i++) {
        for (size_t k = 0; k < ARRAY_LEN(spellings[i].names) && spellings[i].names[k] != NULL; k++) {
            size_t end = 0;
            if (skip(name, &end, spellings[i].names[k]) && end == name.len)
                return spellings[i].ms;
        }
    }
    return 0;
}

/* A duration such as "1h30.5m" consists of terms, each a number and a unit. This function removes the first term from
 * *text, and sets *ret_ms to its value. Returns false if the term is invalid.
 *
 * Each unit must be smaller than the one before it. *previous_unit_ms carries the last unit from call to call; begin
 * with UINT64_MAX. */
static bool consume_term(struct bytes *text, uint64_t *previous_unit_ms, uint64_t *ret_ms)
{
    uint64_t whole;
    if (!number_parse(consume_leading(text, /* of_digits */ true), UINT64_MAX, &whole))
        return false;

    /* An optional fraction follows, with at most three digits. read_fraction advances the offset to its end. */
    uint32_t thousandths;
    size_t fraction_end = 0;
    if (!read_fraction(*text, &fraction_end, &thousandths) || fraction_end > sizeof(".123") - 1)
        return false;
    *text = bytes_of(text->data + fraction_end, text->len - fraction_end);

    uint64_t this_unit_ms = find_unit_ms(lines_trim(consume_leading(text, /* of_digits */ false)));
    if (this_unit_ms == 0 || this_unit_ms >= *previous_unit_ms)
        return false;
    *previous_unit_ms = this_unit_ms;

    /* Add the whole units and the fraction. The fraction must come to whole milliseconds: "1.5s" is valid, but "1.5ms"
     * is not. */
    uint64_t fraction_us = thousandths * this_unit_ms; /* a thousandth of a millisecond is a microsecond */
    if (fraction_us % 1000 != 0)
        return false;
    return !__builtin_mul_overflow(whole, this_unit_ms, ret_ms) &&
           !__builtin_add_overflow(*ret_ms, fraction_us / 1000, ret_ms);
}

bool times_parse_duration(struct bytes text, uint64_t max_ms, uint64_t *ret_ms)
{
    uint64_t sum_ms = 0, previous_unit_ms = UINT64_MAX, term_ms;
    text = lines_trim(text);
    if (text.len == 0)
        return false;

    while (text.len > 0) {
        if (!consume_term(&text, &previous_unit_ms, &term_ms) || term_ms > max_ms - sum_ms)
            return false;
        sum_ms += term_ms;
    }

    *ret_ms = sum_ms;
    return true;
}

void times_append_duration(uint64_t ms, struct buf *out)
{
    const char *separator = "";
    if (ms == 0)
        buf_append_string(out, "0 seconds");
    for (const struct unit *unit = units; ms > 0; unit++) {
        uint64_t count = ms / unit->ms;
        if (count == 0)
            continue;
        buf_printf(out, "%s%" PRIu64 " %s%s", separator, count, unit->word, count == 1 ? "" : "s");
        separator = " ";
        ms %= unit->ms;
    }
}

bool times_parse_ms(struct bytes text, uint64_t *ret_ms)
{
    uint64_t ms;
    if (!number_parse(text, END_OF_9999_MS, &ms) || (ms != 0 && ms < MIN_PLAUSIBLE_MS)) /* 0 is the same in seconds */
        return false;
    *ret_ms = ms;
    return true;
}

/* Returns whether four pairs of digits are a date of our times, with the year at the start or at the end. */
static bool is_date_with_century(const uint32_t pairs[4])
{
    uint32_t first_year = pairs[0] * 100 + pairs[1], last_year = pairs[2] * 100 + pairs[3];
    if (first_year >= 1900 && first_year < 2100 && is_date(first_year, pairs[2], pairs[3]))
        return true;
    return last_year >= 1900 && last_year < 2100 &&
           (is_date(last_year, pairs[0], pairs[1]) || is_date(last_year, pairs[1], pairs[0]));
}

bool times_may_be_date(uint64_t ms)
{
    /* A century, a day, a month or a short year up to 2031 is at most 31. Larger numbers must stay valid, because real
     * messages have such times. */
    bool has_12_digits = ms >= 100000000000 && ms < 320000000000;
    bool has_14_digits = ms >= 10000000000000 && ms < 32000000000000;
    if (!has_12_digits && !has_14_digits)
        return false;

    uint32_t pairs[7] = {0};
    for (size_t i = has_12_digits ? 6 : 7; i-- > 0; ms /= 100)
        pairs[i] = (uint32_t)(ms % 100);
    bool has_short_year = is_date(2000 + pairs[0], pairs[1], pairs[2]) ||
                          is_date(2000 + pairs[2], pairs[0], pairs[1]) || is_date(2000 + pairs[2], pairs[1], pairs[0]);
    return is_date_with_century(pairs) || (has_12_digits && has_short_year);
}

/* The next three functions return NULL, or what is wrong with the text as the rest of a sentence. */

static const char *read_ago(struct bytes duration, uint64_t now_ms, uint64_t *ret_ms)
{
    uint64_t ago_ms;
    if (!times_parse_duration(duration, UINT64_MAX, &ago_ms))
        return "must have a duration after the minus, like -30d or -1h30m; m is minutes, and there are no months";
    if (ago_ms > now_ms)
        return "is before 1970";
    *ret_ms = now_ms - ago_ms;
    return NULL;
}

static const char *read_number(struct bytes text, uint64_t *ret_ms)
{
    uint64_t ms;
    if (!times_parse_ms(text, &ms))
        return "must be milliseconds since 1970 if it is a number, like 1767225600000; write a date like 2026-01-31";
    if (times_may_be_date(ms))
        return "can be a date or milliseconds since 1970: write it like 2026-01-31 or 2026-01-31T09:30Z";
    *ret_ms = ms;
    return NULL;
}

static const char *read_calendar(struct bytes text, enum times_day day, uint64_t *ret_ms)
{
    int64_t date_ms, time_ms;
    size_t at = DATE_LEN;
    if (times_parse_date_time(text, ret_ms))
        return NULL;
    if (!read_date(text, &date_ms))
        return "must be an existing date like 2026-01-31, a time like 2026-01-31T09:30:00Z, milliseconds since 1970, "
               "or a duration before now like -1h";
    if (date_ms < 0)
        return "is before 1970";

    if (at == text.len) {
        *ret_ms = (uint64_t)date_ms + (day == TIMES_DAY_END ? DAY_MS - 1 : 0);
        return NULL;
    }
    if (read_time_of_day(text, &at, &time_ms) && at == text.len)
        return "has no time zone: add Z for UTC or an offset, like 2026-01-31T09:30:00Z or 2026-01-31T09:30:00+01:00";
    return "must have a valid time of day and zone after its date, like 2026-01-31T09:30:00Z or "
           "2026-01-31T09:30:00+01:00, within the years 1970 to 9999";
}

enum err times_read(const char *name, struct bytes text, uint64_t now_ms, enum times_day day, uint64_t *ret_ms,
                    struct why *why)
{
    const char *problem;
    struct bytes after_digits = text;
    uint64_t unused_ms;
    if (text.len > 0 && text.data[0] == '-')
        problem = read_ago(bytes_of(text.data + 1, text.len - 1), now_ms, ret_ms);
    else if (text.len > 0 && consume_leading(&after_digits, /* of_digits */ true).len == text.len)
        problem = read_number(text, ret_ms);
    else if (times_parse_duration(text, UINT64_MAX, &unused_ms))
        problem = "is a duration, which needs a minus to mean a time before now, like -30d";
    else
        problem = read_calendar(text, day, ret_ms);
    return problem == NULL ? OK : why_set(why, ERR_BAD_PARAMETER, "'%s' %s", name, problem);
}
