/* SPDX-License-Identifier: Apache-2.0 */
/* Parses JSON request bodies and reads their members, with errors that name the member (json_fields.h).
 *
 * The object to read from may be NULL, for a request without a body. */
#include "http/request/json_fields.h"

#include <inttypes.h>
#include <string.h>

#include "base/utf8.h"
#include "http/request/route.h"
#include "text/words.h"

enum err json_fields_check(const struct request *req, const struct jvalue *object, const char *allowed, struct why *why)
{
    const char *parameters = req->route->parameters;
    for (const struct jvalue *member = object->first; member != NULL; member = member->next) {
        if (allowed != NULL && words_has(allowed, member->key)) {
            /* A known member may be null in two cases: a route can declare that null means "absent", and null is a
             * valid payload of a message. */
            bool may_be_null = req->route->takes_null || bytes_is_equal(member->key, bytes_of_string("payload"));
            if (member->kind != JVALUE_NULL || may_be_null)
                continue;
            return why_set(why, ERR_BAD_PARAMETER, "'%.*s' must not be null: leave it out", (int)member->key.len,
                           (const char *)member->key.data);
        }

        /* The member is not allowed. Choose the most helpful error. */
        if (parameters != NULL && words_has(parameters, member->key))
            return why_set(why, ERR_BAD_PARAMETER, "'%.*s' belongs in the query, not in the body", (int)member->key.len,
                           (const char *)member->key.data);
        return query_unknown("member", member->key, allowed == NULL ? "" : allowed, why);
    }
    return OK;
}

enum err json_fields_parse(struct request *req, const struct jvalue **ret_object, struct why *why)
{
    const struct jvalue *body;
    if (req->body_form == BODY_IS_EMPTY) {
        *ret_object = NULL;
        return OK;
    }

    enum err err = jvalue_parse(req->body, /* levels */ 3, &req->arena, &body, why);
    if (err != OK)
        return err;
    if (body->kind != JVALUE_OBJECT)
        return why_set(why, ERR_BAD_JSON, "the body must be a JSON object");

    *ret_object = body;
    return json_fields_check(req, body, req->route->members, why);
}

const struct jvalue *json_fields_find(const struct jvalue *object, const char *name)
{
    const struct jvalue *value = object == NULL ? NULL : jvalue_find(object, name);
    return value != NULL && value->kind == JVALUE_NULL ? NULL : value; /* null counts as absent (route->takes_null) */
}

enum err json_fields_number(const struct jvalue *object, const char *name, uint64_t min, uint64_t max, uint64_t *ret,
                            bool *ret_has, struct why *why)
{
    const struct jvalue *value = json_fields_find(object, name);
    if (value == NULL)
        return OK;

    bool is_whole = value->kind == JVALUE_NUMBER && value->is_integer && value->integer >= 0;
    if (!is_whole || (uint64_t)value->integer < min || (uint64_t)value->integer > max)
        return why_set(why, ERR_BAD_PARAMETER, "'%s' must be a whole number from %" PRIu64 " to %" PRIu64, name, min,
                       max);

    *ret = (uint64_t)value->integer;
    if (ret_has != NULL)
        *ret_has = true;
    return OK;
}

enum err json_fields_channel_type(const struct jvalue *object, struct type_filter *ret, struct why *why)
{
    uint64_t type = 0;
    bool has_type = false;
    enum err err = json_fields_number(object, "channel_type", 0, UINT8_MAX, &type, &has_type, why);
    if (has_type)
        *ret = type_filter_of((int)type);
    return err;
}

enum err json_fields_text(const struct jvalue *object, const char *name, char *ret, size_t size, struct why *why)
{
    const struct jvalue *value = json_fields_find(object, name);
    if (value == NULL)
        return OK;
    if (value->kind != JVALUE_STRING || value->string.len >= size || utf8_has_control(value->string))
        return why_set(why, ERR_BAD_PARAMETER, "'%s' must be a string of at most %zu bytes without control characters",
                       name, size - 1);

    if (value->string.len > 0)
        memcpy(ret, value->string.data, value->string.len);
    ret[value->string.len] = '\0';
    return OK;
}

enum err json_fields_bool(const struct jvalue *object, const char *name, bool *ret, struct why *why)
{
    /* A flag such as dry_run is never null: an unset variable must not turn it off. */
    const struct jvalue *value = object == NULL ? NULL : jvalue_find(object, name);
    if (value == NULL)
        return OK;
    if (value->kind != JVALUE_TRUE && value->kind != JVALUE_FALSE)
        return why_set(why, ERR_BAD_PARAMETER, "'%s' must be true or false", name);
    *ret = value->kind == JVALUE_TRUE;
    return OK;
}

enum err json_fields_name(const struct jvalue *object, const char *name, struct bytes *ret, struct why *why)
{
    const struct jvalue *value = json_fields_find(object, name);
    if (value == NULL)
        return OK;
    if (value->kind != JVALUE_STRING || value->string.len == 0 || utf8_has_control(value->string))
        return why_set(why, ERR_BAD_PARAMETER, "'%s' must be a string that is not empty and has no control characters",
                       name);
    *ret = value->string;
    return OK;
}

enum err json_fields_string(const struct jvalue *object, const char *name, size_t max, struct bytes *ret,
                            struct why *why)
{
    const struct jvalue *value = json_fields_find(object, name);
    if (value == NULL)
        return OK;

    if (value->kind != JVALUE_STRING)
        return why_set(why, ERR_BAD_PARAMETER, "'%s' must be a string", name);
    if (value->string.len > max)
        return why_set(why, ERR_BAD_PARAMETER, "'%s' has %zu bytes, but at most %zu are allowed", name,
                       value->string.len, max);
    if (utf8_has_control(value->string))
        return why_set(why, ERR_BAD_PARAMETER, "'%s' must not have control characters", name);

    *ret = value->string;
    return OK;
}

enum err json_fields_texts(const struct jvalue *object, struct fields ret, struct why *why)
{
    enum err err = OK;
    for (uint32_t i = 0; err == OK && i < ret.count; i++)
        err = json_fields_string(object, ret.table[i].name, ret.table[i].max, fields_bytes(ret, i), why);
    return err;
}
