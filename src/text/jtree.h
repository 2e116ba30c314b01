/* SPDX-License-Identifier: Apache-2.0 */
/* Builds and reads JSON trees of the jansson library, for administrative replies and reports.
 *
 * Make values with the functions here, not with json_string, json_integer or json_pack, which return NULL for text
 * that is not UTF-8, and make a large uint64_t negative. The functions here cannot fail; without memory they abort.
 * The caller owns a value until it passes it to an object, an array or a function that ends with _take. Thread: any,
 * but only one for each tree. */
#ifndef TEXT_JTREE_H
#define TEXT_JTREE_H

#include <jansson.h>

#include "base/buf.h"
#include "base/why.h"

/* ---- making values --------------------------------------------------------------------------- */
json_t *jtree_u64(uint64_t value);                         /* above INT64_MAX: the nearest real */
json_t *jtree_u64_if_known(bool is_known, uint64_t value); /* null if it is not known */
json_t *jtree_nonzero(uint64_t value);                     /* null for 0 */
json_t *jtree_real(double value, int decimals);            /* rounded; null if it is not finite */
json_t *jtree_u64s(const uint64_t *values, size_t count);
/* In a string, '?' replaces each byte that is not part of a valid UTF-8 character. */
json_t *jtree_bytes(struct bytes text);
json_t *jtree_text(const char *text);
json_t *jtree_nonempty(const char *text); /* null for "" and NULL */

struct jtree_member {
    const char *key; /* ASCII */
    json_t *value;   /* NULL: the member is left out */
};
/* JTREE_OBJECT({"id", jtree_u64(7)}, {"ok", json_true()}). Members keep their order. */
#define JTREE_OBJECT(...) jtree_object((const struct jtree_member[]){__VA_ARGS__, {NULL, NULL}})
json_t *jtree_object(const struct jtree_member *members); /* the array ends with a NULL key */

/* ---- writing: without white space ------------------------------------------------------------ */
void jtree_append(struct buf *buf, const json_t *tree);
/* Appends the tree, after a comma if buf ends with a value, and frees it. This lets a caller write a long list item
 * by item. */
void jtree_append_take(struct buf *buf, json_t *tree);

/* ---- reading --------------------------------------------------------------------------------- */
/* Parses an object or an array. Errors: ERR_BAD_JSON, also for an integer that is not an int64_t */
MUST_USE enum err jtree_parse(struct bytes text, json_t **ret, struct why *why);
/* The jtree_get functions return the value of a member, or the fallback if it is missing or has another type. object
 * may be NULL. Text is borrowed from the tree. */
const char *jtree_get_text(const json_t *object, const char *key, const char *fallback);
uint64_t jtree_get_u64(const json_t *object, const char *key, uint64_t fallback);
bool jtree_get_bool(const json_t *object, const char *key, bool fallback);
double jtree_get_real(const json_t *object, const char *key, double fallback);

/* Loops over the items of an array, which may be NULL. The outer loop runs once; it only declares the index. */
#define JTREE_EACH(item, array)                                                                                        \
    for (size_t item##_at = 0, item##_once = 1; item##_once; item##_once = 0)                                          \
        for (json_t * item; (item = json_array_get(array, item##_at)) != NULL; item##_at++)

#endif
