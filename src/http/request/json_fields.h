/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the members of JSON bodies. All members are optional: *ret keeps its value if the member is absent. Thread:
 * any. */
#ifndef HTTP_JSON_FIELDS_H
#define HTTP_JSON_FIELDS_H

#include "text/jvalue.h"
#include "http/request/request.h"

/* Parses the body, which must be an object with only the members that req->route allows. *ret_object is NULL if there
 * is no body. The tree goes three levels deep, as far as X in {"list": [{"key": X}]}. If X is an object or an array, it
 * is validated, but available only as text. Errors: ERR_BAD_JSON, ERR_TOO_LARGE, and those of json_fields_check */
MUST_USE enum err json_fields_parse(struct request *req, const struct jvalue **ret_object, struct why *why);
/* Checks that an object has no unknown and no null members. Ignoring them would be dangerous: with a misspelt name or
 * an unset variable, a client could drop a condition, and delete more than it meant to. allowed has the known names,
 * separated by spaces, or is NULL for none. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err json_fields_check(const struct request *req, const struct jvalue *object, const char *allowed,
                                    struct why *why);
/* Reads a number, and sets *ret_has (may be NULL) if the member is present.
 * Errors: ERR_BAD_PARAMETER if it is not a whole number from min to max */
MUST_USE enum err json_fields_number(const struct jvalue *object, const char *name, uint64_t min, uint64_t max,
                                     uint64_t *ret, bool *ret_has, struct why *why);
/* Reads the member channel_type. Errors: ERR_BAD_PARAMETER  not a whole number from 0 to 255 */
MUST_USE enum err json_fields_channel_type(const struct jvalue *object, struct type_filter *ret, struct why *why);
/* Copies a string of fewer than size bytes without control characters. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err json_fields_text(const struct jvalue *object, const char *name, char *ret, size_t size,
                                   struct why *why);
/* Errors: ERR_BAD_PARAMETER  neither true nor false */
MUST_USE enum err json_fields_bool(const struct jvalue *object, const char *name, bool *ret, struct why *why);
/* Reads a string that must not be empty. *ret is borrowed from the body.
 * Errors: ERR_BAD_PARAMETER not a string, empty, or with control characters */
MUST_USE enum err json_fields_name(const struct jvalue *object, const char *name, struct bytes *ret, struct why *why);
/* Reads a string of 0 to max bytes. *ret is borrowed from the body.
 * Errors: ERR_BAD_PARAMETER if it is not a string, is too long, or has control characters */
MUST_USE enum err json_fields_string(const struct jvalue *object, const char *name, size_t max, struct bytes *ret,
                                     struct why *why);
/* Calls json_fields_string for each field of `ret`, a struct of strings whose names and maximum sizes are in a table
 * (struct fields). object must not be NULL. Errors: as json_fields_string */
MUST_USE enum err json_fields_texts(const struct jvalue *object, struct fields ret, struct why *why);
/* Returns the member with this name, or NULL if it is absent or null. object may be NULL. */
const struct jvalue *json_fields_find(const struct jvalue *object, const char *name);

#endif
