/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the query string of a URL strictly: unknown and repeated parameters are errors, so that a misspelt bound never
 * widens a delete. Thread: any. */
#ifndef HTTP_QUERY_H
#define HTTP_QUERY_H

#include "base/arena.h"
#include "base/fields.h"
#include "base/why.h"
#include "http/request/limits.h"

struct query {
    struct {
        struct bytes name, value; /* decoded */
    } items[HTTP_MAX_PARAMETERS];
    uint32_t count;
};

/* Splits and decodes a query string. allowed: parameter names separated by spaces.
 * Errors: ERR_BAD_PARAMETER for an unknown or repeated parameter, too many parameters, an invalid escape, text that
 * is not UTF-8, or nothing after '=' */
MUST_USE enum err query_parse(struct bytes text, const char *allowed, struct arena *arena, struct query *ret,
                              struct why *why);
/* Sets why to "unknown <kind> '<name>'", with the allowed name that was probably meant. Returns
 * ERR_BAD_PARAMETER. */
enum err query_unknown(const char *kind, struct bytes name, const char *allowed, struct why *why);
/* Returns false if the parameter is absent. */
bool query_find(const struct query *query, const char *name, struct bytes *ret);
bool query_has(const struct query *query, const char *name);
/* The functions below leave *ret unchanged if the parameter is absent.
 * Errors: ERR_BAD_PARAMETER; why names the parameter and what is allowed */
MUST_USE enum err query_number(const struct query *query, const char *name, uint64_t min, uint64_t max, uint64_t *ret,
                               struct why *why);
/* "1", "true" and the name alone mean true; "0" and "false" mean false. */
MUST_USE enum err query_bool(const struct query *query, const char *name, bool *ret, struct why *why);
/* Errors: ERR_BAD_PARAMETER the value is empty, has more than max bytes, or has control characters */
MUST_USE enum err query_text(const struct query *query, const char *name, size_t max, struct bytes *ret,
                             struct why *why);
/* Reads several text parameters, as query_text does. `ret` points to a struct of strings that receives them, and to
 * a table with the parameter name and the maximum size of each. */
MUST_USE enum err query_texts(const struct query *query, struct fields ret, struct why *why);
/* Reads `since` and `until`, in the forms of times_read. Both ends belong to the period, so a date in `until` includes
 * its whole day. The time 0 is returned as 1, because 0 means "no bound" in store queries. */
MUST_USE enum err query_period(const struct query *query, uint64_t now_ms, uint64_t *ret_since_ms,
                               uint64_t *ret_until_ms, struct why *why);

#endif
