/* SPDX-License-Identifier: Apache-2.0 */
/* Parses RFC 3339 timestamps, epoch milliseconds and durations. times.h lists the accepted forms. */
#include "text/times.h"

#include "text/number.h"

/* 9999-12-31T23:59:59.999Z */
#define END_OF_9999_MS 253402300799999ull
/* The smallest accepted number of epoch milliseconds (1973-03-03). A smaller number is probably in seconds. A number
 * in microseconds is above END_OF_9999_MS for any time since 1978. */
#define MIN_PLAUSIBLE_MS 100000000000ull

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

/* Reads the time zone at the offset `at`: "Z" or "+hh:mm" or "-hh:mm", which must end the text. Sets *ret_ms to how
 * far the zone is ahead of UTC. A space counts as '+', because URL decoding turns '+' into a space. */
static bool read_zone(struct bytes text, size_t at, int64_t *ret_ms)
{
    if (at + 1 == text.len && (text.data[at] == 'Z' || text.data[at] == 'z')) {
        *ret_ms = 0;
        return true;
    }

    uint32_t hours, minutes;
    if (text.len != at + sizeof("+hh:mm") - 1 || text.data[at + 3] != ':')
        return false;
    if (!read_digits(text, at + 1, 2, &hours) || !read_digits(text, at + 4, 2, &minutes))
        return false;
    if (hours > 23 || minutes > 59)
        return false;

    int64_t ms = ((int64_t)hours * 60 + minutes) * 60000;
    if (text.data[at] == '-')
        ms = -ms;
    else if (text.data[at] != '+' && text.data[at] != ' ')
        return false;

    *ret_ms = ms;
    return true;
}

/* Parses a time like "2026-01-01T00:00:00.5Z" into milliseconds since 1970. All fields up to the seconds have fixed
 * offsets: the year 0, the month 5, the day 8, the hour 11, the minute 14 and the second 17. */
static bool parse_rfc3339(struct bytes text, uint64_t *ret_ms)
{
    uint32_t year, month, day, hour, minute, second, ms;
    int64_t offset_ms;
    if (!read_digits(text, 0, 4, &year) || !read_digits(text, 5, 2, &month) || !read_digits(text, 8, 2, &day) ||
        !read_digits(text, 11, 2, &hour) || !read_digits(text, 14, 2, &minute) || !read_digits(text, 17, 2, &second))
        return false;

    uint8_t date_time_separator = text.data[10];
    if (date_time_separator != 'T' && date_time_separator != 't' && date_time_separator != ' ')
        return false;
    if (text.data[4] != '-' || text.data[7] != '-' || text.data[13] != ':' || text.data[16] != ':')
        return false;

    if (month < 1 || month > 12 || day < 1 || day > days_in_month(year, month))
        return false;
    if (hour > 23 || minute > 59 || second > 60) /* second 60 is a leap second */
        return false;

    size_t at = sizeof("2026-01-01T00:00:00") - 1;
    if (!read_fraction(text, &at, &ms) || at >= text.len || !read_zone(text, at, &offset_ms))
        return false;

    int64_t minutes = (days_since_1970(year, month, day) * 24 + hour) * 60 + minute;
    int64_t value = minutes * 60000 + (int64_t)second * 1000 + ms - offset_ms;
    if (value < 0 || (uint64_t)value > END_OF_9999_MS)
        return false;
    *ret_ms = (uint64_t)value;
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
        const char *name;
        uint64_t ms;
    } units[] = {{"ms", 1}, {"s", 1000}, {"m", 60000}, {"h", 3600000}, {"d", 86400000}};

    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++)
        if (bytes_is_equal(name, bytes_of_string(units[i].name)))
            return units[i].ms;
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

    uint64_t this_unit_ms = find_unit_ms(consume_leading(text, /* of_digits */ false));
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

bool times_parse(struct bytes text, uint64_t now_ms, uint64_t *ret_ms)
{
    if (text.len > 1 && text.data[0] == '-') {
        uint64_t ago_ms;
        if (!times_parse_duration(bytes_of(text.data + 1, text.len - 1), /* max_ms */ now_ms, &ago_ms))
            return false;
        *ret_ms = now_ms - ago_ms;
        return true;
    }

    uint64_t value;
    if (!number_parse(text, END_OF_9999_MS, &value))
        return parse_rfc3339(text, ret_ms);

    /* 0 is the same in seconds and in milliseconds. */
    if (value != 0 && value < MIN_PLAUSIBLE_MS)
        return false;
    *ret_ms = value;
    return true;
}
