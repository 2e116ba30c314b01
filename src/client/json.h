/* SPDX-License-Identifier: Apache-2.0 */
/* JSON with payloads, which must pass unchanged: text/jvalue.h, with strings that end with a NUL. For control replies,
 * use text/jtree.h. Reading a value never fails: if it is missing or has another type, the fallback is returned. Nodes
 * may be NULL. The caller owns the root; everything found in it is borrowed. Thread: any. */
#ifndef CLIENT_JSON_H
#define CLIENT_JSON_H

#include "text/jvalue.h"

/* Parses one JSON value, and copies the text. ERR_BAD_JSON with line and column; ERR_TOO_LARGE. */
MUST_USE enum err client_json_read(struct bytes text, struct jvalue **ret_root, struct why *why);
void client_json_free(struct jvalue *root); /* may be NULL */

/* for: each item of an array, or member of an object. */
#define JSON_EACH(item, list) for (const struct jvalue *item = client_json_first(list); item != NULL; item = item->next)

const struct jvalue *client_json_find(const struct jvalue *node, const char *key);
const struct jvalue *client_json_first(const struct jvalue *node); /* item or member */
size_t client_json_count(const struct jvalue *node);

/* The value of the node itself. */
struct bytes client_json_text_of(const struct jvalue *node); /* empty if it is not a string */
/* The value of a member. */
const char *client_json_text(const struct jvalue *node, const char *key, const char *fallback);
uint64_t client_json_u64(const struct jvalue *node, const char *key, uint64_t fallback);
bool client_json_bool(const struct jvalue *node, const char *key, bool fallback);

#endif
