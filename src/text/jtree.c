/* SPDX-License-Identifier: Apache-2.0 */
/* Helpers around the jansson library that build, write and read JSON trees. */
#include "text/jtree.h"

#include <math.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/utf8.h"
#include "text/jwrite.h"

/* Gives jansson an allocator that aborts on failure, and seeds it. Runs before main, because jansson needs both
 * settings before the first value and the first thread. */
__attribute__((constructor)) static void set_up_jansson(void)
{
    json_set_alloc_funcs(alloc, free);
    json_object_seed(0); /* a random seed for its hash tables */
}

json_t *jtree_u64(uint64_t value)
{
    return value <= INT64_MAX ? json_integer((json_int_t)value) : json_real((double)value);
}

json_t *jtree_u64_if_known(bool is_known, uint64_t value)
{
    return is_known ? jtree_u64(value) : json_null();
}

json_t *jtree_nonzero(uint64_t value)
{
    return jtree_u64_if_known(value != 0, value);
}

json_t *jtree_real(double value, int decimals)
{
    double scale = pow(10, decimals), rounded = round(value * scale) / scale;
    return isfinite(rounded) ? json_real(rounded) : json_null();
}

json_t *jtree_u64s(const uint64_t *values, size_t count)
{
    json_t *array = json_array();
    for (size_t i = 0; i < count; i++)
        json_array_append_new(array, jtree_u64(values[i]));
    return array;
}

json_t *jtree_bytes(struct bytes text)
{
    uint8_t *copy = alloc_copy(text.data, text.len);
    utf8_repair(copy, text.len);
    json_t *string = json_stringn_nocheck((const char *)copy, text.len);
    free(copy);
    return string;
}

json_t *jtree_text(const char *text)
{
    return jtree_bytes(bytes_of_string(text));
}

json_t *jtree_nonempty(const char *text)
{
    return text == NULL || text[0] == '\0' ? json_null() : jtree_text(text);
}

json_t *jtree_object(const struct jtree_member *members)
{
    json_t *object = json_object();
    for (; members->key != NULL; members++)
        if (members->value != NULL)
            json_object_set_new_nocheck(object, members->key, members->value);
    return object;
}

/* Callback for json_dump_callback: appends a part of the output to the struct buf. */
static int append_part(const char *part, size_t len, void *buf)
{
    buf_append(buf, part, len);
    return 0;
}

void jtree_append(struct buf *buf, const json_t *tree)
{
    /* Print reals with 15 digits. With the default of 17, 0.1 would become 0.10000000000000001. */
    size_t flags = JSON_COMPACT | JSON_ENCODE_ANY | JSON_REAL_PRECISION(15);
    int result = json_dump_callback(tree, append_part, buf, flags);
    assert(result == 0);
}

void jtree_append_take(struct buf *buf, json_t *tree)
{
    jwrite_comma(buf);
    jtree_append(buf, tree);
    json_decref(tree);
}

enum err jtree_parse(struct bytes text, json_t **ret, struct why *why)
{
    json_error_t error;
    const char *data = text.len == 0 ? "" : (const char *)text.data;
    *ret = json_loadb(data, text.len, JSON_ALLOW_NUL | JSON_REJECT_DUPLICATES, &error);
    if (*ret == NULL)
        return why_set(why, ERR_BAD_JSON, "not JSON: line %d, column %d: %s", error.line, error.column, error.text);
    return OK;
}

const char *jtree_get_text(const json_t *object, const char *key, const char *fallback)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text != NULL ? text : fallback;
}

uint64_t jtree_get_u64(const json_t *object, const char *key, uint64_t fallback)
{
    const json_t *value = json_object_get(object, key);
    json_int_t integer = json_is_integer(value) ? json_integer_value(value) : -1;
    return integer >= 0 ? (uint64_t)integer : fallback;
}

bool jtree_get_bool(const json_t *object, const char *key, bool fallback)
{
    const json_t *value = json_object_get(object, key);
    return json_is_boolean(value) ? json_is_true(value) : fallback;
}

double jtree_get_real(const json_t *object, const char *key, double fallback)
{
    const json_t *value = json_object_get(object, key);
    return json_is_number(value) ? json_number_value(value) : fallback;
}
