/* SPDX-License-Identifier: Apache-2.0 */
/* Parses selectors (selector.h). A mistake must never widen a selector, so empty values are refused, and so is a
 * selector without a condition, unless it has "all":true. */
#include "http/messages/selector.h"

#include "base/utf8.h"
#include "http/messages/deletes.h"
#include "http/request/access.h"

/* Validates a complete selector, and checks the caller's access to its channels. */
static enum err check_selector(struct request *req, struct selection *selection, struct why *why)
{
    enum err err = selection_check(selection, why);
    if (err == OK && selection->channel_id.len > 0)
        err = channel_check((struct channel){.id = selection->channel_id}, why);
    return err == OK ? access_check_selection(req, selection, why) : err;
}

/* Reads the senders from `one`, the member from_uid, or from `list`, the member from_uids. An absent member is NULL,
 * and at least one is present. ret->from_uid gets all names, sorted and separated by newlines. */
static enum err read_users(struct request *req, const struct jvalue *one, const struct jvalue *list,
                           struct selection *ret, struct why *why)
{
    bool is_list = list != NULL;
    bool is_valid_list = is_list && one == NULL && list->kind == JVALUE_ARRAY;
    bool is_valid_name = !is_list && one->kind == JVALUE_STRING;
    if (!is_valid_list && !is_valid_name)
        return why_set(why, ERR_BAD_PARAMETER, "give either 'from_uid', a string, or 'from_uids', a list of strings");

    uint32_t count = is_list ? list->count : 1;
    if (count == 0 || count > SELECTION_USERS_MAX)
        return why_set(why, ERR_BAD_PARAMETER, "'from_uids' must have 1 to %d names", SELECTION_USERS_MAX);

    struct bytes *names = arena_alloc(&req->arena, count * sizeof(*names));
    const struct jvalue *item = is_list ? list->first : one;
    for (uint32_t i = 0; i < count; i++, item = item->next) {
        if (item->kind != JVALUE_STRING || item->string.len == 0 || utf8_has_control(item->string))
            return why_set(
                why, ERR_BAD_PARAMETER,
                "a name in 'from_uid' or 'from_uids' must be a string that is not empty and has no control characters");
        names[i] = item->string;
    }

    ret->from_uid = selection_join_users(names, count, &req->arena);
    return OK;
}

/* Checks that the body has either "all":true or a condition, but not both. */
static enum err check_all_or_condition(const struct jvalue *body, bool has_condition, struct why *why)
{
    bool is_all = false;
    enum err err = json_fields_bool(body, "all", &is_all, why);
    if (err != OK)
        return err;

    bool has_exactly_one = is_all != has_condition;
    if (has_exactly_one)
        return OK;
    return why_set(
        why, ERR_BAD_PARAMETER,
        "the body must have either \"all\":true, or at least one of 'from_uid', 'from_uids', 'channel_type', "
        "'channel_id', 'channel_prefix', 'since' and 'before'");
}

enum err selector_of_body(struct request *req, const struct jvalue **ret_body, struct selection *ret, struct why *why)
{
    enum err err = json_fields_parse(req, ret_body, why);
    if (err != OK)
        return err;

    const struct jvalue *body = *ret_body;
    const struct jvalue *user = jvalue_find(body, "from_uid");
    const struct jvalue *users = jvalue_find(body, "from_uids");
    err = json_fields_channel_type(body, &ret->channel_type, why);
    if (err == OK)
        err = json_fields_name(body, "channel_id", &ret->channel_id, why);
    if (err == OK)
        err = json_fields_name(body, "channel_prefix", &ret->channel_prefix, why);
    if (err == OK && (user != NULL || users != NULL))
        err = read_users(req, user, users, ret, why);
    if (err == OK)
        err = deletes_read_times(req, body, &ret->since_ms, &ret->before_ms, why);

    /* *ret was zeroed, so any field that is set now is a condition from the body. */
    bool has_condition = fields_present(selection_fields(ret)) != 0;
    if (err == OK)
        err = check_all_or_condition(body, has_condition, why);
    return err == OK ? check_selector(req, ret, why) : err;
}
