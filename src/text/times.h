/* SPDX-License-Identifier: Apache-2.0 */
/* Parses times and durations in requests. Thread: any. */
#ifndef TEXT_TIMES_H
#define TEXT_TIMES_H

#include "base/buf.h"
#include "base/bytes.h"
#include "base/why.h"

/* Which moment a date without a time stands for. */
enum times_day { TIMES_DAY_START, TIMES_DAY_END };

/* Parses a point in time, as a person or a program gives it, into milliseconds since 1970. The forms are:
 * - a date, which is a day in UTC: "2026-01-01"
 * - a date with a time and a zone: "2026-01-01T00:00:00.5Z", "2026-01-01 09:30 +0100", "2026-01-01 09:30 UTC"
 * - a duration before now_ms: "-1h"
 * - milliseconds since 1970: "1760000000123", unless they are probably seconds or a date (times_may_be_date)
 * Errors: ERR_BAD_PARAMETER, also for years outside 1970 to 9999. The text is about `name`, and has the cause and an
 * example. *ret_ms is then unchanged. */
MUST_USE enum err times_read(const char *name, struct bytes text, uint64_t now_ms, enum times_day day, uint64_t *ret_ms,
                             struct why *why);
/* Parses only the second form, as in a stored document. */
bool times_parse_date_time(struct bytes text, uint64_t *ret_ms);
/* Parses a number of milliseconds since 1970. Returns false for one that is probably in seconds or microseconds. */
bool times_parse_ms(struct bytes text, uint64_t *ret_ms);
/* Returns whether the digits also spell a date and a time, as 202601010000 does. As milliseconds, such a number is
 * before March 1980 or after the year 2285. */
bool times_may_be_date(uint64_t ms);

/* Accepts "250ms", "2s", "10m", "1h", "30 days", "2w", "1y" (365 days), and what Go prints: "24h0m0s", "1.5s". Returns
 * false for anything else, for parts of a millisecond, and if the duration is longer than max_ms. */
bool times_parse_duration(struct bytes text, uint64_t max_ms, uint64_t *ret_ms);
/* Appends a duration in words, without rounding: "6 minutes", "1 day 12 hours". */
void times_append_duration(uint64_t ms, struct buf *out);

#endif
