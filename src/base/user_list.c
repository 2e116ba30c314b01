/* SPDX-License-Identifier: Apache-2.0 */
/* Marks the unmatched names of a list, and finds stray characters in them (user_list.h). */
#include "base/user_list.h"

#include "base/utf8.h"

uint32_t user_list_count_unmatched(struct bytes unmatched)
{
    uint32_t ret = 0;
    for (size_t i = 0; i < unmatched.len; i++)
        ret += (uint32_t)__builtin_popcount(unmatched.data[i]);
    return ret;
}

struct bytes user_list_mark_unmatched(struct bytes users, struct bytes missing, struct arena *arena)
{
    uint8_t *bits = arena_zero(arena, SELECTION_UNMATCHED_MAX_BYTES);
    size_t len = 1;
    struct bytes name;
    for (uint32_t place = 0; selection_next_user(&users, &name); place++) {
        assert(place < SELECTION_USERS_MAX);
        if (selection_has_user(missing, name)) {
            bits[place / 8] |= (uint8_t)(1U << place % 8);
            len = place / 8 + 1;
        }
    }
    return bytes_of(bits, len);
}

struct code_range {
    uint32_t first, last;
};

static bool is_in(uint32_t code, const struct code_range *ranges, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (code >= ranges[i].first && code <= ranges[i].last)
            return true;
    return false;
}

/* Unicode's White_Space without the plain space, and its Default_Ignorable_Code_Point. */
static bool is_invisible(uint32_t code)
{
    static const struct code_range ranges[] = {
        {0x85, 0x85},       {0xa0, 0xa0},       {0xad, 0xad},      {0x34f, 0x34f},   {0x61c, 0x61c},   {0x115f, 0x1160},
        {0x1680, 0x1680},   {0x17b4, 0x17b5},   {0x180b, 0x180f},  {0x2000, 0x200f}, {0x2028, 0x202f}, {0x205f, 0x206f},
        {0x3000, 0x3000},   {0x3164, 0x3164},   {0xfe00, 0xfe0f},  {0xfeff, 0xfeff}, {0xffa0, 0xffa0}, {0xfff0, 0xfff8},
        {0x1bca0, 0x1bca3}, {0x1d173, 0x1d17a}, {0xe0000, 0xe0fff}};
    return is_in(code, ranges, ARRAY_LEN(ranges));
}

/* Joiners, variation selectors and tags belong to the spelling of Persian or Indian names, and of emoji. */
static bool shapes_its_neighbour(uint32_t code)
{
    static const struct code_range ranges[] = {
        {0x180b, 0x180f}, {0x200c, 0x200d}, {0xfe00, 0xfe0f}, {0xe0020, 0xe01ef}};
    return is_in(code, ranges, ARRAY_LEN(ranges));
}

static bool is_double_quote(uint32_t code)
{
    return code == '"' || code == 0xab || code == 0xbb || (code >= 0x201c && code <= 0x201f);
}

static bool is_single_quote(uint32_t code)
{
    return code == '\'' || code == '`' || (code >= 0x2018 && code <= 0x201b);
}

const char *user_list_find_stray(struct bytes name)
{
    uint32_t first = 0, previous = 0;
    for (size_t at = 0; at < name.len;) {
        uint32_t code;
        at += utf8_decode(bytes_of(name.data + at, name.len - at), &code);
        if (is_invisible(code) && !(previous >= 0x80 && shapes_its_neighbour(code)))
            return "has an invisible character";
        first = previous == 0 ? code : first;
        previous = code;
    }

    if (first == ' ' || previous == ' ')
        return "begins or ends with a space";
    /* One apostrophe can belong to a name, as in 't Hart. */
    if (is_double_quote(first) || is_double_quote(previous) || (is_single_quote(first) && is_single_quote(previous)))
        return "begins or ends with a quotation mark";
    return NULL;
}
