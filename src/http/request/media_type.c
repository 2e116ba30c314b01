/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the headers Accept and Content-Type (media_type.h). */
#include "http/request/media_type.h"

#include <string.h>
#include <strings.h>

struct slice {
    const char *at;
    size_t len;
};

/* Returns the len bytes from `at` on, without blanks and tabs at either end. */
static struct slice trim(const char *at, size_t len)
{
    while (len > 0 && (*at == ' ' || *at == '\t')) {
        at++;
        len--;
    }
    while (len > 0 && (at[len - 1] == ' ' || at[len - 1] == '\t'))
        len--;
    return (struct slice){at, len};
}

static bool equals_ignoring_case(struct slice slice, const char *text)
{
    return slice.len == strlen(text) && strncasecmp(slice.at, text, slice.len) == 0;
}

static bool has_prefix_ignoring_case(struct slice slice, const char *prefix)
{
    size_t len = strlen(prefix);
    return slice.len >= len && strncasecmp(slice.at, prefix, len) == 0;
}

/* Returns the part before the next separator and moves *at past the separator. Quotes are ignored,
 * because no media type used here has quoted parameters. */
static struct slice take_until(const char **at, const char *end, char separator)
{
    const char *first = *at, *found_at = memchr(first, separator, (size_t)(end - first));
    if (found_at == NULL)
        found_at = end;
    *at = found_at == end ? end : found_at + 1;
    return trim(first, (size_t)(found_at - first));
}

/* How closely a media range matches a media type. A higher value is more specific. */
enum match {
    MATCH_NONE,
    MATCH_ANY,  /* the range is the wildcard for all types */
    MATCH_TYPE, /* the part before the slash is equal, and a wildcard follows */
    MATCH_EXACT
};

enum { FULL_QUALITY = 1000 }; /* q=1, in thousandths */

/* Returns how closely a media range of the Accept header, such as "text/csv", matches a media type. */
static enum match match_range(struct slice range, enum media media)
{
    /* The usual name of each type, and another one that clients send. */
    static const char *const names[][2] = {
        [MEDIA_JSON] = {"application/json", "application/json"},
        [MEDIA_NDJSON] = {"application/x-ndjson", "application/ndjson"},
        [MEDIA_TEXT] = {"text/plain", "text/plain"},
        [MEDIA_CSV] = {"text/csv", "text/csv"},
        [MEDIA_RAW] = {"application/octet-stream", "application/octet-stream"},
        [MEDIA_EVENTS] = {"text/event-stream", "text/event-stream"},
        [MEDIA_HTML] = {"text/html", "text/html"},
        [MEDIA_CSS] = {"text/css", "text/css"},
        [MEDIA_SCRIPT] = {"text/javascript", "application/javascript"},
        [MEDIA_SVG] = {"image/svg+xml", "image/svg+xml"},
        [MEDIA_METRICS] = {"text/plain", "text/plain"},
    };

    if (equals_ignoring_case(range, "*/*"))
        return MATCH_ANY;
    const char *name = names[media][0];
    if (equals_ignoring_case(range, name) || equals_ignoring_case(range, names[media][1]))
        return MATCH_EXACT;

    /* The range may name only the main type, such as "text", with a star as its subtype. */
    size_t type_len = (size_t)(strchr(name, '/') - name) + 1; /* with the slash */
    bool has_wildcard = range.len == type_len + 1 && range.at[type_len] == '*';
    if (has_wildcard && strncasecmp(range.at, name, type_len) == 0)
        return MATCH_TYPE;
    return MATCH_NONE;
}

/* Returns the value of a parameter like "q=0.5" in thousandths, or -1 if it is another parameter. The syntax is
 * checked only loosely: a letter in place of a digit gives q=1. */
static int parse_quality(struct slice parameter)
{
    if (!has_prefix_ignoring_case(parameter, "q="))
        return -1;

    int value = 0, scale = FULL_QUALITY;
    for (size_t i = strlen("q="); i < parameter.len && scale > 0; i++) {
        char c = parameter.at[i];
        if (c == '.')
            continue;
        if (c < '0' || c > '9')
            return FULL_QUALITY;
        value += (c - '0') * scale;
        scale /= 10;
    }
    return MIN(value, FULL_QUALITY);
}

/* Returns the quality, from 0 to 1000, that an Accept header gives to a media type. If several items of the header
 * match, the most specific one decides. */
static int quality_of(const char *accept, enum media media)
{
    const char *at = accept, *end = accept + strlen(accept);
    enum match best_match = MATCH_NONE;
    int best_quality = 0;
    while (at < end) {
        /* An item is a media range with optional parameters, like "text/csv;q=0.5". */
        struct slice item = take_until(&at, end, ',');
        const char *inner = item.at, *inner_end = item.at + item.len;
        struct slice range = take_until(&inner, inner_end, ';');
        int q = FULL_QUALITY;
        while (inner < inner_end) {
            int parsed_q = parse_quality(take_until(&inner, inner_end, ';'));
            if (parsed_q >= 0)
                q = parsed_q;
        }

        enum match match = match_range(range, media);
        if (match == MATCH_NONE)
            continue;
        if (match > best_match || (match == best_match && q > best_quality)) {
            best_match = match;
            best_quality = q;
        }
    }
    return best_quality;
}

enum media media_type_choose(const char *accept, const uint8_t *offers, uint32_t count)
{
    if (accept == NULL || accept[0] == '\0' || strcmp(accept, "*/*") == 0)
        return (enum media)offers[0];

    enum media best = MEDIA_NONE;
    int best_quality = 0;
    for (uint32_t i = 0; i < count && offers[i] != MEDIA_NONE; i++) {
        int q = quality_of(accept, (enum media)offers[i]);
        if (q > best_quality) {
            best = (enum media)offers[i];
            best_quality = q;
        }
    }
    return best;
}

/* Returns whether the parameters of a Content-Type, from `at` to `end`, name a charset other than UTF-8 or ASCII. */
static bool has_unsupported_charset(const char *at, const char *end)
{
    while (at < end) {
        struct slice parameter = take_until(&at, end, ';');
        if (!has_prefix_ignoring_case(parameter, "charset="))
            continue;

        size_t name_len = strlen("charset=");
        struct slice value = {parameter.at + name_len, parameter.len - name_len};
        if (value.len >= 2 && value.at[0] == '"')
            value = (struct slice){value.at + 1, value.len - 2}; /* without the quotes */
        return !equals_ignoring_case(value, "utf-8") && !equals_ignoring_case(value, "utf8") &&
               !equals_ignoring_case(value, "us-ascii");
    }
    return false;
}

bool media_type_of_body(const char *content_type, enum body_form *ret)
{
    if (content_type == NULL)
        return false;

    const char *at = content_type, *end = content_type + strlen(content_type);
    struct slice type = take_until(&at, end, ';');
    if (equals_ignoring_case(type, "application/json"))
        *ret = BODY_IS_JSON;
    else if (equals_ignoring_case(type, "application/x-ndjson") || equals_ignoring_case(type, "application/ndjson"))
        *ret = BODY_IS_NDJSON;
    else if (equals_ignoring_case(type, "application/octet-stream"))
        *ret = BODY_IS_RAW;
    else
        return false;

    return *ret == BODY_IS_RAW || !has_unsupported_charset(at, end);
}
