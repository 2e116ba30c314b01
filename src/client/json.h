/* SPDX-License-Identifier: Apache-2.0 */
/* Reads JSON replies that contain message payloads. Unlike text/jtree.h, which is for all other replies, it keeps
 * the exact bytes of each value. It wraps text/jvalue.h, and also ends each string with a NUL.
 *
 * The getters never fail: if a value is missing or has another type, they return the fallback. Their argument
 * `node`, a JSON value, may be NULL. The caller owns the root; all values in it are borrowed from the root.
 * Thread: any. */
#ifndef CLIENT_JSON_H
#define CLIENT_JSON_H

#include "text/jvalue.h"

/* Parses one JSON value. The result does not point into `text`. Free it with client_json_free.
 * Errors: ERR_BAD_JSON (`why` has the line and column); ERR_TOO_LARGE */
MUST_USE enum err client_json_read(struct bytes text, struct jvalue **ret_root, struct why *why);
void client_json_free(struct jvalue *root); /* may be NULL */

/* Loops over the items of an array, or the members of an object. */
#define JSON_EACH(item, list) for (const struct jvalue *item = client_json_first(list); item != NULL; item = item->next)

/* Returns the member `key` of an object, or NULL. */
const struct jvalue *client_json_find(const struct jvalue *node, const char *key);
const struct jvalue *client_json_first(const struct jvalue *node); /* first item or member, or NULL */
size_t client_json_count(const struct jvalue *node);               /* number of items or members */

/* Returns the value of a string node. */
struct bytes client_json_text_of(const struct jvalue *node); /* empty if it is not a string */
/* These return the value of the member `key` of an object, or the fallback. */
const char *client_json_text(const struct jvalue *node, const char *key, const char *fallback);
uint64_t client_json_u64(const struct jvalue *node, const char *key, uint64_t fallback);
bool client_json_bool(const struct jvalue *node, const char *key, bool fallback);

#endif
