/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP handlers of /v1/retention, which show, set and remove retention rules (rules_update.h).
 *
 * A caller sees only the rules whose channels its token covers. */
#include "http/messages/handlers.h"
#include "http/messages/retention_limits.h"
#include "http/messages/rules_update.h"
#include "http/request/access.h"
#include "http/request/json_fields.h"
#include "http/request/reply.h"
#include "sys/log.h"
#include "text/jwrite.h"

/* A token that is limited to some channels may have this many rules. A rule outlasts its token, so one token must
 * not use up RULES_MAX. */
enum { LIMITED_RULES_MAX = 16 };

struct rules_request {
    struct rules_update update; /* must be the first member */
    struct retention_rule rule; /* PUT: the rule of the request. DELETE: the rule that is removed */
    bool is_delete, is_dry_run;
};

/* ---- reading ---------------------------------------------------------------------------------- */
static enum err check_rule_access(struct request *req, const struct retention_rule *rule, struct why *why)
{
    struct selection filter = retention_filter(rule);
    return access_check_selection(req, &filter, why);
}

static struct rules_request *new_state(struct request *req)
{
    return req->state = arena_zero(&req->arena, sizeof(struct rules_request));
}

/* Returns the index that a rule of this name has, or would get, in the sorted list. */
static uint32_t find_rule(const struct retention_rules *all, struct bytes name, bool *ret_exists)
{
    uint32_t at = 0;
    while (at < all->count && bytes_compare(all->items[at].name, name) < 0)
        at++;
    *ret_exists = at < all->count && bytes_is_equal(all->items[at].name, name);
    return at;
}

/* Writes a rule as a JSON object, without the closing brace. */
static void write_rule_unclosed(struct buf *out, const struct retention_rule *rule)
{
    buf_put_u8(out, '{');
    jwrite_member_string(out, "name", rule->name);
    jwrite_member_u64_if_known(out, "channel_type", type_filter_is_set(rule->channel_type),
                               (uint64_t)type_filter_get(rule->channel_type));
    if (rule->channel_prefix.len > 0)
        jwrite_member_string(out, "channel_prefix", rule->channel_prefix);
    else
        jwrite_member_null(out, "channel_prefix");
    retention_limits_write(out, &rule->limits, /* is_rule */ true);
}

/* Replies with a rule, or with 404 if rule is NULL. */
static void reply_rule(struct request *req, const struct retention_rule *rule)
{
    struct why why;
    if (rule == NULL) {
        why_set(&why, ERR_NOT_FOUND, "there is no rule '%.*s'", (int)req->name.len, (const char *)req->name.data);
        reply_problem(req, ERR_NOT_FOUND, &why);
        return;
    }

    write_rule_unclosed(&req->out, rule);
    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

/* Continues a GET when the list was read. Replies with the rules that the caller may see. */
static void reply_list(struct request *req)
{
    const struct retention_rules all = ((const struct rules_request *)req->state)->update.all;
    buf_append_string(&req->out, "{\"rules\":[");
    for (uint32_t i = 0; i < all.count; i++) {
        if (check_rule_access(req, &all.items[i], /* why */ NULL) != OK)
            continue;
        jwrite_comma(&req->out);
        write_rule_unclosed(&req->out, &all.items[i]);
        buf_put_u8(&req->out, '}');
    }
    buf_append_string(&req->out, "]}");
    reply_send(req, 200, MEDIA_JSON);
}

/* Handles GET /v1/retention: reads the list from slot 0, and then runs reply_list. */
void rules_run(struct request *req)
{
    new_state(req)->update.decide = reply_list;
    rules_update_begin(req);
}

/* ---- the dry run ------------------------------------------------------------------------------ */
/* Replies to the dry run of a PUT, with the rule and the number of messages that it would delete now.
 * held_message_count counts further messages that exceed its limits, but are under a legal hold. */
static void reply_dry_run(struct request *req)
{
    const struct rules_request *state = req->state;
    write_rule_unclosed(&req->out, &state->rule);
    jwrite_member_bool(&req->out, "dry_run", true);
    jwrite_member_u64(&req->out, "message_count", state->update.counted.messages);
    jwrite_member_u64(&req->out, "channel_count", state->update.counted.channels);
    jwrite_member_u64(&req->out, "held_message_count", state->update.counted.held_messages);
    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

/* ---- changes ---------------------------------------------------------------------------------- */
/* Replies to a PUT or DELETE when all slots have the list. The reply shows the rule that was set or removed. After a
 * DELETE that found no rule, state->rule is empty, and the reply is 404. */
static void reply_after_change(struct request *req)
{
    const struct rules_request *state = req->state;
    char tag[ACCESS_TAG_SIZE];
    bool exists = state->rule.name.len > 0;
    if (exists)
        log_info("http", state->is_delete ? "removed a retention rule" : "set a retention rule", "rule=%s token=%s",
                 access_name_tag(req, tag), req->caller.name == NULL ? "-" : req->caller.name);
    reply_rule(req, exists ? &state->rule : NULL);
}

/* Checks that the caller may add another rule. The cluster can have RULES_MAX rules, and one limited token can have
 * LIMITED_RULES_MAX of them. */
static enum err check_room_for_rule(struct request *req, const struct retention_rules *all, struct why *why)
{
    /* Count the caller's rules. A rule does not record which token set it. So count every rule that some limited token
     * has set and that the caller can see. */
    uint32_t caller_rules_count = 0;
    for (uint32_t i = 0; i < all->count; i++)
        if (all->items[i].is_of_limited_token && check_rule_access(req, &all->items[i], /* why */ NULL) == OK)
            caller_rules_count++;

    if (all->count == RULES_MAX)
        return why_set(why, ERR_CONFLICT, "there are %d rules, and no more are allowed: remove one", RULES_MAX);
    if (caller_rules_count >= LIMITED_RULES_MAX && !access_is_unlimited(req))
        return why_set(why, ERR_CONFLICT, "a token for some channels can have at most %d rules: remove one",
                       LIMITED_RULES_MAX);
    return OK;
}

/* Changes the list of rules in memory (state->update.all). If removes_old is set, removes the rule at index `at`. For a
 * PUT, then inserts state->rule at that index. */
static void change_list(struct request *req, struct rules_request *state, uint32_t at, bool removes_old)
{
    struct retention_rules *all = &state->update.all;
    struct retention_rule *items = arena_alloc(request_scratch(req), (all->count + 1) * sizeof(*items));
    uint32_t count = 0;
    uint32_t rest_start = removes_old ? at + 1 : at;
    for (uint32_t i = 0; i < at; i++)
        items[count++] = all->items[i];
    if (!state->is_delete)
        items[count++] = state->rule;
    for (uint32_t i = rest_start; i < all->count; i++)
        items[count++] = all->items[i];

    all->items = items;
    all->count = count;
}

/* Checks that the caller may make its PUT or DELETE. old is the stored rule with the requested name, or NULL.
 * is_visible: that rule exists, and the caller may see it. */
static enum err check_permission(struct request *req, const struct retention_rule *old, bool is_visible,
                                 struct why *why)
{
    const struct rules_request *state = req->state;
    if (is_visible && !old->is_of_limited_token && !access_is_unlimited(req))
        return why_set(why, ERR_FORBIDDEN,
                       "a token for all channels has set the rule '%.*s', and only such a token can change it",
                       (int)req->name.len, (const char *)req->name.data);
    /* A DELETE of a rule that is missing or invisible is not refused here: put_or_delete_rule answers it with 404. */
    if (state->is_delete)
        return OK;

    if (old == NULL)
        return check_room_for_rule(req, &state->update.all, why);
    if (!is_visible)
        return why_set(why, ERR_FORBIDDEN, "a rule for other channels has the name '%.*s': use another name",
                       (int)req->name.len, (const char *)req->name.data);
    return OK;
}

/* Removes the rule at index `at`, and sends the new list to the slots. */
static void remove_rule(struct request *req, uint32_t at)
{
    struct rules_request *state = req->state;
    state->rule = state->update.all.items[at]; /* the reply shows the removed rule */
    change_list(req, state, at, /* removes_old */ true);
    rules_update_propose(req);
}

/* Ends a DELETE that finds no rule with 404. The request may be the retry of a DELETE that has removed the rule from
 * slot 0 and then failed. Other slots would still apply that rule, so they first get a copy of the list. Its
 * new revision stops an earlier PUT of the rule that is still on its way. */
static void finish_without_rule(struct request *req)
{
    struct rules_request *state = req->state;
    state->rule = (struct retention_rule){0}; /* makes reply_after_change send 404 */
    rules_update_propose(req);
}

/* Carries out a PUT or DELETE of the rule named req->name, after the list was read from slot 0. If another request
 * changes the list first, this function runs again with the new list. */
static void put_or_delete_rule(struct request *req)
{
    struct rules_request *state = req->state;
    struct why why = {.err = OK};
    bool exists;
    uint32_t at = find_rule(&state->update.all, req->name, &exists); /* where the rule is, or belongs */
    const struct retention_rule *old = exists ? &state->update.all.items[at] : NULL;
    bool is_visible = exists && check_rule_access(req, old, /* why */ NULL) == OK;

    enum err err = check_permission(req, old, is_visible, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
    } else if (state->is_delete && is_visible) {
        remove_rule(req, at);
    } else if (state->is_delete) { /* 404: the rule does not exist, or the caller may not see it */
        finish_without_rule(req);
    } else if (state->is_dry_run) {
        rules_update_dry_run(req, &(struct msg_rules_query){.tries_rule = true, .rule = state->rule}, reply_dry_run);
    } else {
        change_list(req, state, at, /* removes_old */ exists);
        rules_update_propose(req);
    }
}

/* Parses the body of a PUT into state->rule, and checks that the caller's token covers the rule's channels. */
static enum err read_body(struct request *req, struct rules_request *state, struct why *why)
{
    struct retention_rule *rule = &state->rule;
    const struct jvalue *body = NULL;
    bool is_all = false;
    enum err err = json_fields_parse(req, &body, why);
    if (err == OK)
        err = json_fields_channel_type(body, &rule->channel_type, why);
    if (err == OK)
        err = json_fields_name(body, "channel_prefix", &rule->channel_prefix, why);
    if (err == OK)
        err = json_fields_bool(body, "all", &is_all, why);
    if (err == OK)
        err = json_fields_bool(body, "dry_run", &state->is_dry_run, why);
    if (err == OK)
        err = retention_limits_read(body, &rule->limits, why);

    rule->name = req->name;
    rule->is_of_limited_token = !access_is_unlimited(req); /* limited tokens may change only rules with this flag */
    if (err == OK)
        err = retention_check_rule(rule, why);

    /* A rule for all channels needs "all":true, so that a forgotten filter does not delete messages everywhere. */
    bool has_filter = type_filter_is_set(rule->channel_type) || rule->channel_prefix.len > 0;
    bool has_both_or_neither = is_all == has_filter;
    if (err == OK && has_both_or_neither)
        err = why_set(why, ERR_BAD_PARAMETER,
                      "the body must have either \"all\":true, or at least one of 'channel_type' and 'channel_prefix'");
    return err == OK ? check_rule_access(req, rule, why) : err;
}

/* Starts a PUT or DELETE. If parsing it has failed with err, replies with that. */
static void begin_change(struct request *req, enum err err, const struct why *why)
{
    struct rules_request *state = req->state;
    state->update.decide = put_or_delete_rule;
    state->update.done = reply_after_change;
    if (err == OK)
        rules_update_begin(req);
    else
        reply_problem(req, err, why);
}

void rule_put_run(struct request *req)
{
    struct why why = {.err = OK};
    struct rules_request *state = new_state(req);
    enum err err = read_body(req, state, &why);
    begin_change(req, err, &why);
}

void rule_delete_run(struct request *req)
{
    struct why why = {.err = OK};
    new_state(req)->is_delete = true;
    begin_change(req, retention_check_name(req->name, &why), &why);
}
