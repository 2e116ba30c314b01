/* SPDX-License-Identifier: Apache-2.0 */
/* Parses times and durations in requests. Thread: any. */
#ifndef TEXT_TIMES_H
#define TEXT_TIMES_H

#include "base/bytes.h"

/* Parses a point in time into milliseconds since 1970. The text has one of three forms:
 * - a duration before now_ms: "-1h"
 * - milliseconds since 1970: "1760000000123"
 * - RFC 3339: "2026-01-01T00:00:00.5Z", or with an offset in place of the Z
 * Returns false for anything else, for years outside 1970 to 9999, and for a number so small that it is probably in
 * seconds. */
bool times_parse(struct bytes text, uint64_t now_ms, uint64_t *ret_ms);
/* Accepts "250ms", "2s", "10m", "1h" and "30d", and what Go prints: "24h0m0s", "1.5s". Returns false for anything else,
 * for parts of a millisecond, and if the duration is longer than max_ms. */
bool times_parse_duration(struct bytes text, uint64_t max_ms, uint64_t *ret_ms);

#endif
