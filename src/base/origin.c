/* SPDX-License-Identifier: Apache-2.0 */
/* Validates request ids, and parses the `traceparent` header. Its format (https://www.w3.org/TR/trace-context/,
 * section 3.2) is version "-" trace-id "-" parent-id "-" flags, in lower case. Versions above 00 may append "-" and
 * more; version ff is invalid. */
#include "base/origin.h"

#include <string.h>

/* Offsets and lengths of the parts of a `traceparent` header. The version and the flags have two hex digits each. */
enum {
    TRACE_AT = 3,
    PARENT_AT = TRACE_AT + ORIGIN_TRACE_BYTES + 1,
    PARENT_BYTES = 16,
    FLAGS_AT = PARENT_AT + PARENT_BYTES + 1,
    HEADER_BYTES = FLAGS_AT + 2
};

bool origin_is_request_id(struct bytes text)
{
    if (text.len < 1 || text.len > ORIGIN_ID_MAX_BYTES)
        return false;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        bool is_alphanumeric = (c >= '0' && c <= '9') || (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z');
        if (!is_alphanumeric && c != '.' && c != '_' && c != '-')
            return false;
    }
    return true;
}

static bool is_lower_hex(const uint8_t *at, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if (!((at[i] >= '0' && at[i] <= '9') || (at[i] >= 'a' && at[i] <= 'f')))
            return false;
    return true;
}

/* Whether the text is a valid trace-id or parent-id: lower-case hex digits that are not all 0. */
static bool is_nonzero_lower_hex(const uint8_t *at, size_t len)
{
    bool has_nonzero_digit = false;
    for (size_t i = 0; i < len; i++)
        has_nonzero_digit |= at[i] != '0';
    return has_nonzero_digit && is_lower_hex(at, len);
}

bool origin_is_trace(struct bytes text)
{
    return text.len == ORIGIN_TRACE_BYTES && is_nonzero_lower_hex(text.data, text.len);
}

bool origin_read_traceparent(struct bytes header, char ret_trace[ORIGIN_TRACE_BYTES + 1])
{
    const uint8_t *at = header.data;
    ret_trace[0] = '\0';

    /* An example: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01. The fields have fixed lengths. */
    if (header.len < HEADER_BYTES)
        return false;

    bool is_forbidden_version = at[0] == 'f' && at[1] == 'f';
    if (!is_lower_hex(at, 2) || is_forbidden_version)
        return false;

    /* Only a later version may have more fields. */
    bool is_first_version = at[0] == '0' && at[1] == '0';
    if (header.len > HEADER_BYTES && (is_first_version || at[HEADER_BYTES] != '-'))
        return false;

    if (at[TRACE_AT - 1] != '-' || at[PARENT_AT - 1] != '-' || at[FLAGS_AT - 1] != '-')
        return false;
    if (!is_nonzero_lower_hex(at + TRACE_AT, ORIGIN_TRACE_BYTES) || !is_nonzero_lower_hex(at + PARENT_AT, PARENT_BYTES))
        return false;
    if (!is_lower_hex(at + FLAGS_AT, 2))
        return false;

    memcpy(ret_trace, at + TRACE_AT, ORIGIN_TRACE_BYTES);
    ret_trace[ORIGIN_TRACE_BYTES] = '\0';
    return true;
}
