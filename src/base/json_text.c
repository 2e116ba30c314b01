/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and compares JSON payloads (json_text.h). */
#include "base/json_text.h"

#include <string.h>

#include "base/hash.h"

/* ---- strings ---------------------------------------------------------------------------------- */

const uint8_t *json_text_find_quote(const uint8_t *start, const uint8_t *end)
{
    for (const uint8_t *at = start; (at = memchr(at, '"', (size_t)(end - at))) != NULL; at++) {
        const uint8_t *backslashes = at;
        while (backslashes > start && backslashes[-1] == '\\')
            backslashes--;
        if ((at - backslashes) % 2 == 0)
            return at;
    }
    return end;
}

/* Returns the number in an escape such as \u20ac. */
static int32_t number_of_escape(const uint8_t *escape)
{
    int32_t ret = 0;
    for (int i = 2; i < 6; i++)
        ret = ret << 4 | (((escape[i] & 0x0f) + 9 * (escape[i] >> 6)) & 0x0f);
    return ret;
}

/* Decodes the escape at *at, which has at least two bytes, and moves past it. */
static int32_t read_escape(const uint8_t **at, const uint8_t *end)
{
    static const uint8_t controls[UINT8_MAX + 1] = {
        ['b'] = '\b', ['f'] = '\f', ['n'] = '\n', ['r'] = '\r', ['t'] = '\t'};
    const uint8_t *escape = *at;
    if (escape[1] != 'u' || end - escape < 6) {
        *at += 2;
        return controls[escape[1]] != 0 ? controls[escape[1]] : escape[1];
    }

    int32_t code = number_of_escape(escape);
    bool is_pair = (code & 0xfc00) == 0xd800 && end - escape >= 12;
    *at += is_pair ? 12 : 6;
    return is_pair ? 0x10000 + ((code & 0x3ff) << 10 | (number_of_escape(escape + 6) & 0x3ff)) : code;
}

/* Writes a character in UTF-8, and returns its end. */
static uint8_t *put_character(uint8_t *to, int32_t code)
{
    static const uint8_t first_bits[] = {0x00, 0xc0, 0xe0, 0xf0};
    int more = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
    *to++ = (uint8_t)(first_bits[more] | code >> 6 * more);
    while (more-- > 0)
        *to++ = (uint8_t)(0x80 | (code >> 6 * more & 0x3f));
    return to;
}

struct bytes json_text_unescape(const uint8_t *at, const uint8_t *end, struct buf *scratch)
{
    const uint8_t *escape = memchr(at, '\\', (size_t)(end - at));
    if (escape == NULL)
        return bytes_of(at, (size_t)(end - at));

    buf_clear(scratch);
    buf_reserve(scratch, (size_t)(end - at)); /* no escape is shorter than its character */
    uint8_t *to = scratch->data;
    for (; escape != NULL && end - escape >= 2; escape = memchr(at, '\\', (size_t)(end - at))) {
        to = mempcpy(to, at, (size_t)(escape - at));
        for (at = escape; end - at >= 2 && *at == '\\';)
            to = put_character(to, read_escape(&at, end));
    }
    to = mempcpy(to, at, (size_t)(end - at));
    return bytes_of(scratch->data, (size_t)(to - scratch->data));
}

/* ---- the same value --------------------------------------------------------------------------- */

enum { DEPTH_MAX = 80 }; /* above that of any payload */

/* Turns a text into a *form*, which is the same for all texts of one value. An object becomes the sum of the hashes of
 * its members, so nothing is sorted, and the time is linear. */
struct walk {
    const uint8_t *at, *end;
    struct buf form, scratch;
    uint64_t values_count, values_max;
};

static bool skip(struct walk *walk, uint8_t c)
{
    bool is_next = walk->at < walk->end && *walk->at == c;
    walk->at += is_next;
    return is_next;
}

static bool is_at_digit(const struct walk *walk)
{
    return walk->at < walk->end && *walk->at >= '0' && *walk->at <= '9';
}

/* The opening quote has been read. */
static bool add_string(struct walk *walk)
{
    const uint8_t *quote = json_text_find_quote(walk->at, walk->end);
    buf_put_u8(&walk->form, '"');
    buf_put_block(&walk->form, json_text_unescape(walk->at, quote, &walk->scratch));
    walk->at = quote;
    return skip(walk, '"');
}

/* Adds the digits that follow, without zeros at the beginning of the number. Returns how many it has read. */
static int64_t add_digits(struct walk *walk, size_t number_at)
{
    const uint8_t *start = walk->at;
    while (walk->form.len == number_at && skip(walk, '0'))
        continue;
    const uint8_t *first = walk->at;
    while (is_at_digit(walk))
        walk->at++;
    buf_append(&walk->form, first, (size_t)(walk->at - first));
    return walk->at - start;
}

/* Both 1.50 and 15e-1 become the digits 15 and the exponent -1. No digit is lost. */
static bool add_number(struct walk *walk)
{
    struct buf *form = &walk->form;
    const uint8_t *start = walk->at;
    bool is_negative = skip(walk, '-');
    size_t number_at = form->len;
    if (add_digits(walk, number_at) == 0)
        return false;

    int64_t exponent = skip(walk, '.') ? -add_digits(walk, number_at) : 0, written = 0;
    for (; form->len > number_at && form->data[form->len - 1] == '0'; form->len--)
        exponent++;
    if (skip(walk, 'e') || skip(walk, 'E')) {
        int64_t sign = !skip(walk, '+') && skip(walk, '-') ? -1 : 1;
        for (; is_at_digit(walk); walk->at++)
            written = MIN(10 * written + (*walk->at - '0'), (int64_t)INT32_MAX);
        exponent += sign * written;
    }

    bool is_zero = form->len == number_at;
    buf_put_u8(form, is_negative && !is_zero ? '-' : '+');
    buf_put_varint(form, is_zero ? 0 : (uint64_t)exponent);
    /* With an exponent that large, the number must have the same text. */
    buf_put_block(form, written == INT32_MAX ? bytes_of(start, (size_t)(walk->at - start)) : BYTES_NONE);
    return true;
}

static bool add_value(struct walk *walk, int depth);

static bool add_array(struct walk *walk, int depth)
{
    buf_put_u8(&walk->form, '[');
    for (bool is_first = true; !skip(walk, ']'); is_first = false)
        if (!(is_first || skip(walk, ',')) || !add_value(walk, depth))
            return false;
    buf_put_u8(&walk->form, ']');
    return true;
}

static bool add_object(struct walk *walk, int depth)
{
    struct buf *form = &walk->form;
    struct hash128 sum = {0};
    buf_put_u8(form, '{');
    size_t member_at = form->len;
    for (bool is_first = true; !skip(walk, '}'); is_first = false) {
        bool has_name = (is_first || skip(walk, ',')) && skip(walk, '"') && add_string(walk) && skip(walk, ':');
        if (!has_name || !add_value(walk, depth))
            return false;
        sum = hash128_add(sum, hash128_of(bytes_of(form->data + member_at, form->len - member_at), /* key */ 0));
        form->len = member_at;
    }
    buf_put_le64(form, sum.low);
    buf_put_le64(form, sum.high);
    return true;
}

/* Returns false if the text is not JSON. */
static bool add_value(struct walk *walk, int depth)
{
    if (depth > DEPTH_MAX || ++walk->values_count > walk->values_max)
        return false;
    if (skip(walk, '"'))
        return add_string(walk);
    if (skip(walk, '['))
        return add_array(walk, depth + 1);
    if (skip(walk, '{'))
        return add_object(walk, depth + 1);

    const uint8_t *word = walk->at; /* true, false or null */
    while (walk->at < walk->end && *walk->at >= 'a' && *walk->at <= 'z')
        walk->at++;
    if (walk->at == word)
        return add_number(walk);
    buf_put_u8(&walk->form, *word);
    return true;
}

/* Gives up after *values_count values, and sets that to the number that it has read. */
static bool hash_value(struct bytes text, uint64_t *values_count, struct hash128 *ret)
{
    struct walk walk = {text.data, text.data + text.len, BUF_INIT, BUF_INIT, .values_max = *values_count};
    bool is_json = add_value(&walk, /* depth */ 0) && walk.at == walk.end;
    *ret = hash128_of(buf_bytes(&walk.form), /* key */ 0);
    *values_count = walk.values_count;
    buf_done(&walk.form);
    buf_done(&walk.scratch);
    return is_json;
}

bool json_text_is_same(struct bytes a, struct bytes b)
{
    /* Escapes make a text at most six times as long. Without a limit, a small request could have large payloads walked. */
    enum { LENGTH_FACTOR_MAX = 8, LENGTH_SLACK_BYTES = 1024 };
    struct hash128 hash_a, hash_b;
    if (bytes_is_equal(a, b))
        return true;
    struct bytes shorter = a.len < b.len ? a : b, longer = a.len < b.len ? b : a;
    uint64_t values_count = UINT64_MAX; /* the time goes into values, and equal texts have equally many */
    return shorter.len > 0 && longer.len <= LENGTH_FACTOR_MAX * shorter.len + LENGTH_SLACK_BYTES &&
           hash_value(shorter, &values_count, &hash_a) && hash_value(longer, &values_count, &hash_b) &&
           hash128_is_equal(hash_a, hash_b);
}
