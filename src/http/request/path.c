/* SPDX-License-Identifier: Apache-2.0 */
/* Splits a request target into path segments and query, and decodes percent escapes (path.h). */
#include "http/request/path.h"
#include "text/number.h"

#include <string.h>
#include <strings.h>

static bool needs_decoding(struct bytes raw, bool plus_is_space)
{
    for (size_t i = 0; i < raw.len; i++)
        if (raw.data[i] == '%' || (plus_is_space && raw.data[i] == '+'))
            return true;
    return false;
}

bool path_decode(struct bytes raw, bool plus_is_space, struct arena *arena, struct bytes *ret)
{
    if (!needs_decoding(raw, plus_is_space)) {
        *ret = raw;
        return true;
    }

    uint8_t *out = arena_alloc(arena, raw.len);
    size_t len = 0;
    for (size_t i = 0; i < raw.len; i++) {
        uint8_t c = raw.data[i];
        if (c == '%') {
            if (raw.len - i < 3)
                return false;
            int high = number_hex_digit(raw.data[i + 1]), low = number_hex_digit(raw.data[i + 2]);
            if (high < 0 || low < 0)
                return false;
            c = (uint8_t)(high << 4 | low);
            i += 2;
        } else if (c == '+' && plus_is_space) {
            c = ' ';
        }
        out[len++] = c;
    }
    *ret = bytes_of(out, len);
    return true;
}

/* Returns the length of the "http://" or "https://" at the start of target, or 0 if there is none. */
static size_t scheme_len(struct bytes target)
{
    static const char *const schemes[] = {"http://", "https://"};
    for (size_t i = 0; i < ARRAY_LEN(schemes); i++) {
        size_t len = strlen(schemes[i]);
        if (target.len > len && strncasecmp((const char *)target.data, schemes[i], len) == 0)
            return len;
    }
    return 0;
}

struct bytes path_origin_form(struct bytes target)
{
    size_t host_start = scheme_len(target), host_end = host_start;
    if (host_start == 0)
        return target;

    while (host_end < target.len && memchr("/?#", target.data[host_end], 3) == NULL)
        host_end++;
    if (host_end == host_start)
        return target;

    /* A target without a path means '/', whatever its query. */
    if (host_end == target.len || target.data[host_end] == '?')
        return bytes_of_string("/");
    return bytes_of(target.data + host_end, target.len - host_end);
}

enum err path_parse(struct bytes target, struct arena *arena, struct path *ret, struct why *why)
{
    struct path path = {.raw = target, .query = BYTES_NONE, .count = 0};

    /* HTTP clients never send a fragment. If it became part of a channel name, a delete could go to
     * the wrong channel. */
    if (target.len > 0 && memchr(target.data, '#', target.len) != NULL)
        return why_set(why, ERR_BAD_REQUEST, "a '#' in the request target must be sent as '%%23'");

    const uint8_t *separator = target.len == 0 ? NULL : memchr(target.data, '?', target.len);
    if (separator != NULL) {
        path.raw.len = (size_t)(separator - target.data);
        path.query = bytes_of(separator + 1, target.len - path.raw.len - 1);
    }
    if (path.raw.len == 0 || path.raw.data[0] != '/')
        return why_set(why, ERR_BAD_REQUEST, "the request target must begin with '/'");

    /* A final '/' gives an empty last segment. */
    size_t start = 1;
    while (start <= path.raw.len) {
        size_t end = start;
        while (end < path.raw.len && path.raw.data[end] != '/')
            end++;
        if (path.count == HTTP_MAX_SEGMENTS)
            return why_set(why, ERR_NO_ROUTE, "unknown path: too many segments; a '/' in an id must be sent as %%2F");
        if (!path_decode(bytes_of(path.raw.data + start, end - start), /* plus_is_space */ false, arena,
                         &path.segments[path.count]))
            return why_set(why, ERR_BAD_REQUEST, "invalid percent escape in path segment %u", path.count + 1);
        path.count++;
        start = end + 1;
    }

    *ret = path;
    return OK;
}
