/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the clocks of Linux, and formats times as RFC 3339. */
#include "sys/clock.h"

#include "base/check.h"
#include "base/hash.h"

#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

static uint64_t read_ns(clockid_t id)
{
    struct timespec now;
    int failed = clock_gettime(id, &now);
    assert(failed == 0);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

uint64_t clock_mono_us(void)
{
    return read_ns(CLOCK_MONOTONIC) / 1000;
}

uint64_t clock_mono_ms(void)
{
    return read_ns(CLOCK_MONOTONIC) / 1000000;
}

uint64_t clock_boot_ms(void)
{
    return read_ns(CLOCK_BOOTTIME) / 1000000;
}

uint64_t clock_boot_id(void)
{
    /* The kernel chooses a random UUID at each boot. The result is its hash. */
    char text[64];
    FILE *file = fopen("/proc/sys/kernel/random/boot_id", "re");
    if (file == NULL)
        return 0;

    size_t len = fread(text, 1, sizeof(text), file);
    (void)fclose(file);
    return len == 0 ? 0 : hash64_of(bytes_of(text, len), 0);
}

uint64_t clock_wall_ms(void)
{
    return read_ns(CLOCK_REALTIME) / 1000000;
}

/* Writes the last `count` decimal digits of number. */
static void put_digits(char *text, int count, uint64_t number)
{
    for (int i = count - 1; i >= 0; i--, number /= 10)
        text[i] = (char)('0' + number % 10);
}

static uint64_t days_of_year(uint64_t year)
{
    bool is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    return is_leap ? 366 : 365;
}

/* Returns the number of days of a month. January is month 0. */
static uint64_t days_of_month(uint64_t year, uint64_t month)
{
    static const uint8_t days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    bool has_leap_day = month == 1 && days_of_year(year) == 366;
    return days[month] + has_leap_day;
}

/* The report of a crash calls this in a signal handler, so it cannot use gmtime_r, which takes a lock. */
void clock_format(uint64_t wall_ms, char ret_text[CLOCK_TEXT_SIZE])
{
    /* The last millisecond of year 9999: RFC 3339 has four digits for the year. */
    const uint64_t last_ms = 253402300799999u;
    if (wall_ms > last_ms)
        wall_ms = last_ms;

    /* Subtract whole years and months from the days since 1970. The month and the remaining days count from 0. */
    uint64_t seconds = wall_ms / 1000, days = seconds / (24 * 3600), year = 1970, month = 0;
    while (days >= days_of_year(year))
        days -= days_of_year(year++);
    while (days >= days_of_month(year, month))
        days -= days_of_month(year, month++);

    static const char form[CLOCK_TEXT_SIZE] = "YYYY-MM-DDThh:mm:ss.fffZ";
    memcpy(ret_text, form, sizeof(form));
    put_digits(ret_text, 4, year);
    put_digits(ret_text + 5, 2, month + 1);
    put_digits(ret_text + 8, 2, days + 1);
    put_digits(ret_text + 11, 2, seconds / 3600 % 24);
    put_digits(ret_text + 14, 2, seconds / 60 % 60);
    put_digits(ret_text + 17, 2, seconds % 60);
    put_digits(ret_text + 20, 3, wall_ms); /* its last three digits are the milliseconds */
}
