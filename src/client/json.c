/* SPDX-License-Identifier: Apache-2.0 */
/* Reads JSON replies for the command line tools (json.h), with the parser in text/jvalue.h. */
#include "client/json.h"

#include "base/alloc.h"

#include <stdlib.h>

/* A parsed document and the memory of its values. root must be the first member: client_json_free casts a pointer to
 * it back to the document. */
struct document {
    struct jvalue root;
    struct arena arena;
};

/* Replaces each string and key in `value`, and in the values below it, with a copy that ends in a NUL, so that
 * callers can use them as C strings. */
static void nul_terminate_strings(struct jvalue *value, struct arena *arena)
{
    if (value->key.data != NULL)
        value->key.data = (const uint8_t *)arena_string(arena, value->key);
    if (value->kind == JVALUE_STRING)
        value->string.data = (const uint8_t *)arena_string(arena, value->string);
    for (struct jvalue *child = value->first; child != NULL; child = child->next)
        nul_terminate_strings(child, arena);
}

enum err client_json_read(struct bytes text, struct jvalue **ret_root, struct why *why)
{
    struct document *document = alloc_zero(sizeof(*document));
    struct arena *arena = &document->arena;
    const struct jvalue *root = NULL;
    struct why parse_why = {0};
    arena_init(arena);

    /* jvalue_parse returns values that point into its input. So parse a copy that lives as long as the document. */
    text = bytes_of(arena_string(arena, text), text.len);
    enum err err = jvalue_parse(text, JVALUE_REPLY_DEPTH, arena, &root, &parse_why);
    if (err == OK) {
        document->root = *root;
        nul_terminate_strings(&document->root, arena);
        *ret_root = &document->root;
    } else {
        client_json_free(&document->root);
        why_set(why, err, "not JSON: %s", parse_why.text);
    }
    return err;
}

void client_json_free(struct jvalue *root)
{
    if (root == NULL)
        return;
    struct document *document = (struct document *)(void *)root;
    arena_done(&document->arena);
    free(document);
}

const struct jvalue *client_json_find(const struct jvalue *node, const char *key)
{
    return node != NULL ? jvalue_find(node, key) : NULL;
}

const struct jvalue *client_json_first(const struct jvalue *node)
{
    return node != NULL ? node->first : NULL;
}

size_t client_json_count(const struct jvalue *node)
{
    return node != NULL ? node->count : 0;
}

struct bytes client_json_text_of(const struct jvalue *node)
{
    return node != NULL ? node->string : BYTES_NONE;
}

const char *client_json_text(const struct jvalue *node, const char *key, const char *fallback)
{
    const struct jvalue *value = client_json_find(node, key);
    return value != NULL && value->kind == JVALUE_STRING ? (const char *)value->string.data : fallback;
}

uint64_t client_json_u64(const struct jvalue *node, const char *key, uint64_t fallback)
{
    const struct jvalue *value = client_json_find(node, key);
    return value != NULL && value->is_integer && value->integer >= 0 ? (uint64_t)value->integer : fallback;
}

bool client_json_bool(const struct jvalue *node, const char *key, bool fallback)
{
    const struct jvalue *value = client_json_find(node, key);
    if (value == NULL || (value->kind != JVALUE_TRUE && value->kind != JVALUE_FALSE))
        return fallback;
    return value->kind == JVALUE_TRUE;
}
