/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the query string and reads its parameters, with errors that name the parameter (query.h). */
#include "http/request/query.h"

#include <inttypes.h>
#include <string.h>

#include "base/utf8.h"
#include "http/request/path.h"
#include "text/number.h"
#include "text/times.h"
#include "text/words.h"

enum { QUOTED_MAX_BYTES = 60 };

/* Returns how many bytes of a client's text an error message quotes, for "%.*s". */
static int quoted_len(struct bytes text)
{
    return (int)(MIN(text.len, QUOTED_MAX_BYTES));
}

enum err query_unknown(const char *kind, struct bytes name, const char *allowed, struct why *why)
{
    struct bytes nearest = words_nearest(allowed, name);
    if (nearest.len == 0)
        return why_set(why, ERR_BAD_PARAMETER, "unknown %s '%.*s'%s%s", kind, quoted_len(name), (const char *)name.data,
                       allowed[0] == '\0' ? "" : "; known are: ", allowed);
    return why_set(why, ERR_BAD_PARAMETER, "unknown %s '%.*s'; did you mean '%.*s'?", kind, quoted_len(name),
                   (const char *)name.data, (int)nearest.len, (const char *)nearest.data);
}

static bool bytes_is_text(struct bytes bytes, const char *text)
{
    return bytes_is_equal(bytes, bytes_of_string(text));
}

/* Returns the error for a parameter with an empty value. That is usually a variable that was not set in the client,
 * so it must not mean "all", "absent" or "true". */
static enum err refuse_empty(struct bytes name, struct why *why)
{
    return why_set(why, ERR_BAD_PARAMETER, "'%.*s' is empty: give it a value, or leave it out", quoted_len(name),
                   (const char *)name.data);
}

/* Appends a decoded parameter to query, if it is valid, not repeated, and among the space-separated names in
 * `allowed`. */
static enum err add_parameter(struct query *query, struct bytes name, struct bytes value, const char *allowed,
                              struct why *why)
{
    if (!utf8_is_valid(name) || !utf8_is_valid(value) || utf8_has_control(name))
        return why_set(why, ERR_BAD_PARAMETER, "the query must be valid UTF-8");
    if (!words_has(allowed, name))
        return query_unknown("parameter", name, allowed, why);
    for (uint32_t i = 0; i < query->count; i++)
        if (bytes_is_equal(query->items[i].name, name))
            return why_set(why, ERR_BAD_PARAMETER, "parameter '%.*s' must not be repeated", quoted_len(name),
                           (const char *)name.data);
    if (query->count == HTTP_MAX_PARAMETERS)
        return why_set(why, ERR_BAD_PARAMETER, "at most %d parameters are allowed", HTTP_MAX_PARAMETERS);

    query->items[query->count].name = name;
    query->items[query->count++].value = value;
    return OK;
}

enum err query_parse(struct bytes text, const char *allowed, struct arena *arena, struct query *ret, struct why *why)
{
    ret->count = 0;
    size_t start = 0;
    while (start < text.len) {
        size_t end = start;
        while (end < text.len && text.data[end] != '&')
            end++;
        struct bytes item = bytes_of(text.data + start, end - start), value = BYTES_NONE;
        start = end + 1;
        if (item.len == 0)
            continue;

        /* Split off the value, which leaves the name in `item`. A name without '=' is allowed: it sets a flag. */
        const uint8_t *separator = memchr(item.data, '=', item.len);
        if (separator != NULL) {
            value = bytes_of(separator + 1, (size_t)(item.data + item.len - separator) - 1);
            item.len = (size_t)(separator - item.data);
        }
        bool has_plus = value.len > 0 && memchr(value.data, '+', value.len) != NULL;
        if (!path_decode(item, /* plus_is_space */ true, arena, &item) ||
            !path_decode(value, /* plus_is_space */ true, arena, &value))
            return why_set(why, ERR_BAD_PARAMETER, "invalid percent escape in the query");

        enum err err = add_parameter(ret, item, value, allowed, why);
        if (err != OK)
            return err;
        /* "name=" is an error, unlike "name" alone. This check comes after add_parameter has validated the name, which
         * the error message quotes. */
        if (separator != NULL && value.len == 0)
            return refuse_empty(item, why);

        /* In a path and in JSON, '+' stands for itself. A script that writes a phone number in all three ways would
         * store it under another name than the one that it erases. */
        if (has_plus && words_has("from_uid login_uid channel_id channel_prefix", item))
            return why_set(why, ERR_BAD_PARAMETER,
                           "'+' is ambiguous in '%.*s': write %%2B for a plus, or %%20 for a space", quoted_len(item),
                           (const char *)item.data);
    }
    return OK;
}

bool query_find(const struct query *query, const char *name, struct bytes *ret)
{
    for (uint32_t i = 0; i < query->count; i++) {
        if (bytes_is_text(query->items[i].name, name)) {
            *ret = query->items[i].value;
            return true;
        }
    }
    return false;
}

bool query_has(const struct query *query, const char *name)
{
    struct bytes ignored;
    return query_find(query, name, &ignored);
}

enum err query_number(const struct query *query, const char *name, uint64_t min, uint64_t max, uint64_t *ret,
                      struct why *why)
{
    struct bytes text;
    uint64_t value;
    if (!query_find(query, name, &text))
        return OK;
    if (!number_parse(text, max, &value) || value < min)
        return why_set(why, ERR_BAD_PARAMETER,
                       "'%s' is '%.*s', but must be a whole number from %" PRIu64 " to %" PRIu64, name,
                       quoted_len(text), (const char *)text.data, min, max);
    *ret = value;
    return OK;
}

enum err query_bool(const struct query *query, const char *name, bool *ret, struct why *why)
{
    struct bytes text;
    if (!query_find(query, name, &text))
        return OK;

    if (text.len == 0 || bytes_is_text(text, "1") || bytes_is_text(text, "true"))
        *ret = true;
    else if (bytes_is_text(text, "0") || bytes_is_text(text, "false"))
        *ret = false;
    else
        return why_set(why, ERR_BAD_PARAMETER, "'%s' is '%.*s', but must be 1, 0, true or false", name,
                       quoted_len(text), (const char *)text.data);
    return OK;
}

enum err query_text(const struct query *query, const char *name, size_t max, struct bytes *ret, struct why *why)
{
    struct bytes text;
    if (!query_find(query, name, &text))
        return OK;

    if (text.len == 0)
        return refuse_empty(bytes_of_string(name), why);
    if (text.len > max)
        return why_set(why, ERR_BAD_PARAMETER, "'%s' has %zu bytes, but at most %zu are allowed", name, text.len, max);
    if (utf8_has_control(text))
        return why_set(why, ERR_BAD_PARAMETER, "'%s' must not have control characters", name);

    *ret = text;
    return OK;
}

enum err query_texts(const struct query *query, struct fields ret, struct why *why)
{
    enum err err = OK;
    for (uint32_t i = 0; i < ret.count && err == OK; i++)
        err = query_text(query, ret.table[i].name, ret.table[i].max, fields_bytes(ret, i), why);
    return err;
}

static enum err read_time(const struct query *query, const char *name, uint64_t now_ms, enum times_day day,
                          uint64_t *ret_ms, struct why *why)
{
    struct bytes text;
    if (!query_find(query, name, &text))
        return OK;
    enum err err = times_read(name, text, now_ms, day, ret_ms, why);
    if (err == OK)
        *ret_ms = MAX(*ret_ms, 1);
    return err;
}

enum err query_period(const struct query *query, uint64_t now_ms, uint64_t *ret_since_ms, uint64_t *ret_until_ms,
                      struct why *why)
{
    enum err err = read_time(query, "since", now_ms, TIMES_DAY_START, ret_since_ms, why);
    return err == OK ? read_time(query, "until", now_ms, TIMES_DAY_END, ret_until_ms, why) : err;
}
