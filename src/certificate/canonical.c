/* SPDX-License-Identifier: Apache-2.0 */
/* Implements canonical.h. The section numbers below are those of RFC 8785. */
#include "certificate/canonical.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "text/jwrite.h"

enum { DEPTH_MAX = 16 }; /* bounds the recursion. A certificate has four levels */

/* ---- reading ------------------------------------------------------------------------------------ */

bool canonical_get_number(const struct jvalue *value, uint64_t *ret)
{
    if (value == NULL || value->kind != JVALUE_NUMBER)
        return false;

    /* The RFC reads every number as a double (section 3.2.2.3), so 1e2 is as valid as 100. The text is copied because
     * strtod needs a NUL at its end. */
    char *digits = alloc_string_len((const char *)value->raw.data, value->raw.len);
    double number = strtod(digits, NULL);
    free(digits);

    if (number < 0 || number > (double)CANONICAL_NUMBER_MAX)
        return false;
    bool has_fraction = (double)(uint64_t)number < number;
    if (has_fraction)
        return false;
    *ret = (uint64_t)number;
    return true;
}

static bool is_ascii(struct bytes text)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] > 0x7f)
            return false;
    return true;
}

/* Checks that value and all values inside it are supported: names in ASCII, whole numbers in range, and no nesting
 * beyond DEPTH_MAX. */
static enum err check_supported(const struct jvalue *value, struct why *why)
{
    if (!is_ascii(value->key))
        return why_set(why, ERR_BAD_FORMAT, "a name is not in ASCII");
    if (value->kind == JVALUE_NUMBER && !canonical_get_number(value, /* ignored result */ &(uint64_t){0}))
        return why_set(why, ERR_BAD_FORMAT, "a number is not a whole number from 0 to 2^53 - 1");

    /* At the depth limit, jvalue_parse does not fail, but drops the children of an array or object. Such a value has a
     * count of children, but no first child. */
    bool is_container = value->kind == JVALUE_ARRAY || value->kind == JVALUE_OBJECT;
    if (is_container && value->count > 0 && value->first == NULL)
        return why_set(why, ERR_BAD_FORMAT, "it is nested too deeply");

    enum err err = OK;
    for (const struct jvalue *child = value->first; child != NULL && err == OK; child = child->next)
        err = check_supported(child, why);
    return err;
}

enum err canonical_parse(struct bytes text, struct arena *arena, const struct jvalue **ret, struct why *why)
{
    struct why parse_why = {.err = OK};
    if (jvalue_parse(text, DEPTH_MAX, arena, ret, &parse_why) != OK)
        return why_set(why, ERR_BAD_FORMAT, "%s", parse_why.text);
    return check_supported(*ret, why);
}

/* ---- writing ------------------------------------------------------------------------------------ */

/* Appends a JSON string. Escapes only what JSON requires, and as briefly as it can (section 3.2.2.2). jwrite_string
 * cannot be used, because it also escapes U+007F. */
static void append_string(struct bytes text, struct buf *out)
{
    /* Each character of `escaped` is written as a backslash and the character at the same place in `letters`. */
    static const char escaped[] = "\"\\\b\f\n\r\t", letters[] = "\"\\bfnrt";

    buf_put_u8(out, '"');
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        const char *found = memchr(escaped, c, strlen(escaped));
        if (found != NULL)
            buf_printf(out, "\\%c", letters[found - escaped]);
        else if (c < 0x20) /* any other control character */
            buf_printf(out, "\\u%04x", c);
        else
            buf_put_u8(out, c);
    }
    buf_put_u8(out, '"');
}

static void append_array(const struct jvalue *array, struct buf *out)
{
    buf_put_u8(out, '[');
    for (const struct jvalue *item = array->first; item != NULL; item = item->next) {
        canonical_append(item, /* omitted */ NULL, out);
        if (item->next != NULL)
            buf_put_u8(out, ',');
    }
    buf_put_u8(out, ']');
}

static bool is_listed(struct bytes name, const char *const *names)
{
    for (; names != NULL && *names != NULL; names++)
        if (bytes_is_equal(name, bytes_of_string(*names)))
            return true;
    return false;
}

/* Compares two members by name, for qsort. For ASCII, the order of bytes is the one that section 3.2.3 requires. */
static int compare_names(const void *a, const void *b)
{
    const struct jvalue *const *one = a, *const *two = b;
    return bytes_compare((*one)->key, (*two)->key);
}

/* Appends an object with its members sorted by name, and without those in `omitted` (a list that ends with NULL). */
static void append_object(const struct jvalue *object, const char *const *omitted, struct buf *out)
{
    const struct jvalue **members = alloc_array(MAX(object->count, 1), sizeof(*members));
    uint32_t count = 0;
    for (const struct jvalue *member = object->first; member != NULL; member = member->next)
        if (!is_listed(member->key, omitted))
            members[count++] = member;
    qsort(members, count, sizeof(*members), compare_names);

    buf_put_u8(out, '{');
    for (uint32_t i = 0; i < count; i++) {
        if (i > 0)
            buf_put_u8(out, ',');
        append_string(members[i]->key, out);
        buf_put_u8(out, ':');
        canonical_append(members[i], /* omitted */ NULL, out);
    }
    buf_put_u8(out, '}');
    free(members);
}

void canonical_append(const struct jvalue *value, const char *const *omitted, struct buf *out)
{
    uint64_t number;
    if (value->kind == JVALUE_OBJECT)
        append_object(value, omitted, out);
    else if (value->kind == JVALUE_ARRAY)
        append_array(value, out);
    else if (value->kind == JVALUE_STRING)
        append_string(value->string, out);
    else if (canonical_get_number(value, &number))
        jwrite_u64(out, number);
    else /* null, true and false have one spelling */
        buf_append_bytes(out, value->raw);
}
