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

static enum err read_conditions(struct request *req, const struct jvalue *body, struct selection *ret, struct why *why)
{
    const struct jvalue *user = jvalue_find(body, "from_uid");
    const struct jvalue *users = jvalue_find(body, "from_uids");
    enum err err = json_fields_channel_type(body, &ret->channel_type, why);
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

/* Other characters, such as '-' and '.', also occur within names: "ann" is not the only owner of "ann-marie/". */
static bool separates_parts(uint8_t c)
{
    return c == '/' || c == ':';
}

/* Returns whether the prefix has the name as a part, and the separator after it. */
static bool has_name_as_part(struct bytes prefix, struct bytes name)
{
    for (size_t at = 0; at + name.len < prefix.len; at++)
        if ((at == 0 || separates_parts(prefix.data[at - 1])) && separates_parts(prefix.data[at + name.len]) &&
            bytes_is_equal(bytes_of(prefix.data + at, name.len), name))
            return true;
    return false;
}

/* Refuses an own prefix that may cover the channels of other people: "customers/ann" has those of Anna, and
 * "customers/" is what a script makes of an empty variable. The texts have no names, because they can be logged. */
static enum err check_own_prefix(const struct selector *selector, bool is_forced, struct why *why)
{
    const struct selection *selection = &selector->selection;
    if (selection_count_users(selection) != 1 || selection_has_times(selection))
        return why_set(why, ERR_BAD_PARAMETER, "'own_prefix' needs exactly one user, and no 'since' or 'before'");

    if (selection_is_in_word(selector->own_prefix, selector->own_prefix.len - 1))
        return why_set(why, ERR_BAD_PARAMETER,
                       "'own_prefix' must end with a separator such as '/', or it also covers all longer names");
    if (!is_forced && !has_name_as_part(selector->own_prefix, selection->from_uid))
        return why_set(why, ERR_BAD_PARAMETER,
                       "'own_prefix' may cover other people, because no part of it between '/' or ':' is the user's "
                       "name; if all its channels are this user's, add 'force_prefix' (lethectl: --force-prefix)");
    return OK;
}

/* Reads the members about the user's own channels. ret->selection has been read. */
static enum err read_own_prefix(struct request *req, const struct jvalue *body, struct selector *ret, struct why *why)
{
    bool is_forced = false, has_type = false;
    uint64_t type = 0;
    enum err err = json_fields_name(body, "own_prefix", &ret->own_prefix, why);
    if (err == OK)
        err = json_fields_bool(body, "force_prefix", &is_forced, why);
    if (err == OK)
        err = json_fields_number(body, "own_channel_type", 0, UINT8_MAX, &type, &has_type, why);
    if (err != OK)
        return err;
    if (ret->own_prefix.len == 0 && (is_forced || has_type))
        return why_set(why, ERR_BAD_PARAMETER, "'force_prefix' and 'own_channel_type' need 'own_prefix'");
    if (ret->own_prefix.len == 0)
        return OK;

    ret->own_channel_type = has_type ? type_filter_of((int)type) : ret->selection.channel_type;
    struct selection own = selector_own_channels(ret);
    err = check_own_prefix(ret, is_forced, why);
    return err == OK ? check_selector(req, &own, why) : err;
}

enum err selector_of_body(struct request *req, const struct jvalue **ret_body, struct selector *ret, struct why *why)
{
    enum err err = json_fields_parse(req, ret_body, why);
    if (err == OK)
        err = read_conditions(req, *ret_body, &ret->selection, why);
    if (err == OK)
        err = read_own_prefix(req, *ret_body, ret, why);
    if (err == OK) {
        ret->list = jvalue_find(*ret_body, "from_uids");
        ret->accounts_for_users = ret->list != NULL || ret->own_prefix.len > 0;
    }
    return err;
}
