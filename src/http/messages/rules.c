/* SPDX-License-Identifier: Apache-2.0 */
/* /v1/retention: rules that set retention limits for all channels of a type and prefix.
 *
 * Slot 0 has the authoritative list. A change reads the list there, proposes the next revision, and starts again if
 * another request has changed it first. It then sends a copy to every other slot. If that fails, the leader of slot
 * 0 does it later (node/upkeep/rule_copies.c). */
#include <string.h>

#include "http/messages/handlers.h"
#include "http/messages/retention_limits.h"
#include "http/request/access.h"
#include "http/request/json_fields.h"
#include "http/request/reply.h"
#include "http/request/slot_commands.h"
#include "http/request/slot_scan.h"
#include "sys/log.h"
#include "text/jwrite.h"

/* A token that is limited to some channels may have this many rules. A rule outlasts its token, so one token must
 * not use up RULES_MAX. */
enum { LIMITED_RULES_MAX = 16 };

struct rules {
    struct slot_scan scan;      /* for a dry run; must be the first member */
    struct retention_rule rule; /* PUT: the rule of the request. DELETE: the rule that is removed */
    bool removes, is_dry_run;
    struct retention_rules all; /* the list of slot 0; after edit(), the next revision */
    struct msg_rules counted;   /* totals of a dry run; next.id points to next_id */
    uint8_t next_id[CHANNEL_ID_MAX_BYTES];
};

/* ---- reading ---------------------------------------------------------------------------------- */
static enum err check_access(struct request *req, const struct retention_rule *rule, struct why *why)
{
    struct selection filter = retention_filter(rule);
    return access_check_selection(req, &filter, why);
}

static void read_rules(struct request *req, request_handler *next)
{
    request_prepare_read(req, &req->call, 0, NODE_LINEARIZABLE);
    request_wait_calls(req, &req->call, 1, next);
}

/* If err is OK, reads the rules from slot 0 and runs next. Otherwise replies with err. */
static void begin(struct request *req, enum err err, const struct why *why, request_handler *next)
{
    if (err != OK) {
        reply_problem(req, err, why);
        return;
    }
    request_ask(req, MSG_QUERY_RULES)->slot = 0;
    req->is_long = true;
    read_rules(req, next);
}

/* Gets the rules from the finished read of slot 0. Returns false if it has replied with an error. */
static bool take_rules(struct request *req, struct retention_rules *ret)
{
    struct msg_answer answer;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return false;
    enum err err = request_answer(req, &req->call, 0, &answer, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    *ret = answer.rules.rules;
    return err == OK;
}

/* Returns the index that a rule of this name has, or would get, in the sorted list. */
static uint32_t find(const struct retention_rules *all, struct bytes name, bool *ret_exists)
{
    uint32_t at = 0;
    while (at < all->count && bytes_compare(all->items[at].name, name) < 0)
        at++;
    *ret_exists = at < all->count && bytes_is_equal(all->items[at].name, name);
    return at;
}

/* Writes a rule as a JSON object, without the closing brace. */
static void write_rule(struct buf *out, const struct retention_rule *rule)
{
    buf_put_u8(out, '{');
    jwrite_member_string(out, "name", rule->name);
    jwrite_member_known(out, "channel_type", type_filter_is_set(rule->channel_type),
                        (uint64_t)type_filter_get(rule->channel_type));
    if (rule->channel_prefix.len > 0)
        jwrite_member_string(out, "channel_prefix", rule->channel_prefix);
    else
        jwrite_member_null(out, "channel_prefix");
    retention_limits_write(out, &rule->limits, true);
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
    write_rule(&req->out, rule);
    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

static void show_list(struct request *req)
{
    struct retention_rules all;
    if (!take_rules(req, &all))
        return;
    buf_append_string(&req->out, "{\"rules\":[");
    for (uint32_t i = 0; i < all.count; i++) {
        if (check_access(req, &all.items[i], NULL) != OK)
            continue;
        jwrite_comma(&req->out);
        write_rule(&req->out, &all.items[i]);
        buf_put_u8(&req->out, '}');
    }
    buf_append_string(&req->out, "]}");
    reply_send(req, 200, MEDIA_JSON);
}

void rules_run(struct request *req)
{
    begin(req, OK, NULL, show_list);
}

/* ---- the dry run ------------------------------------------------------------------------------ */
static void ask(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct rules *state = (const struct rules *)scan;
    (void)limit; /* the answer is a count */
    *ret = (struct msg_query){.kind = MSG_QUERY_RULES, .slot = slot, .rules = {.counts = true, .rule = state->rule}};
    if (slot == scan->at)
        ret->rules.after = state->counted.next;
}

static enum err visit(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct rules *state = (struct rules *)scan;
    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err == OK) {
        struct channel next = answer.rules.next;
        state->counted.messages += answer.rules.messages;
        state->counted.channels += answer.rules.channels;
        state->counted.next = (struct channel){next.type, bytes_of(state->next_id, next.id.len)};
        scan->more = next.id.len > 0;
        if (scan->more)
            memcpy(state->next_id, next.id.data, next.id.len);
    }
    arena_done(&arena);
    return err;
}

static void show_counts(struct request *req)
{
    const struct rules *state = req->state;
    write_rule(&req->out, &state->rule);
    jwrite_member_bool(&req->out, "dry_run", true);
    jwrite_member_u64(&req->out, "messages", state->counted.messages);
    jwrite_member_u64(&req->out, "channels", state->counted.channels);
    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

static void count(struct request *req, struct rules *state)
{
    state->scan = (struct slot_scan){.end = node_slot_count(http_node(req->http)),
                                     .consistency = NODE_LINEARIZABLE,
                                     .left = 1,
                                     .ask = ask,
                                     .visit = visit,
                                     .finish = show_counts,
                                     .is_unbounded = true};
    slot_scan_start(req);
}

/* ---- changes ---------------------------------------------------------------------------------- */
static bool make_copy(struct request *req, uint32_t slot, struct command *ret)
{
    const struct rules *state = req->state;
    *ret = (struct command){.kind = COMMAND_RULES, .rules = {state->all, .is_copy = true}};
    return slot != 0 && state->all.revision != 0;
}

static void copied(struct request *req)
{
    const struct rules *state = req->state;
    reply_rule(req, state->rule.name.len > 0 ? &state->rule : NULL);
}

static void change(struct request *req);

static void changed(struct request *req)
{
    const struct rules *state = req->state;
    if (reply_calls_error(req))
        return;
    bool is_set = req->call.result->has_set_rules;
    node_call_free_result(&req->call);
    if (!is_set) {
        read_rules(req, change);
        return;
    }
    log_info("http", state->removes ? "removed a retention rule" : "set a retention rule", "rule=%.*s token=%s",
             (int)req->name.len, (const char *)req->name.data, req->caller.name == NULL ? "-" : req->caller.name);
    slot_commands_send_each(req, make_copy, copied);
}

static enum err check_rule_limit(struct request *req, const struct retention_rules *all, struct why *why)
{
    uint32_t own = 0;
    for (uint32_t i = 0; i < all->count; i++)
        own += all->items[i].is_of_limited_token && check_access(req, &all->items[i], NULL) == OK;
    if (all->count == RULES_MAX)
        return why_set(why, ERR_CONFLICT, "there are %d rules, and no more are allowed: remove one", RULES_MAX);
    if (own >= LIMITED_RULES_MAX && !access_is_unlimited(req))
        return why_set(why, ERR_CONFLICT, "a token for some channels can have at most %d rules: remove one",
                       LIMITED_RULES_MAX);
    return OK;
}

/* Makes the next revision of the list: drops the rule at index `at` if replaces is set, and inserts state->rule
 * there unless the request removes it. */
static void edit(struct request *req, struct rules *state, uint32_t at, bool replaces)
{
    struct retention_rules *all = &state->all;
    struct retention_rule *items = arena_alloc(&req->arena, (all->count + 1) * sizeof(*items));
    uint32_t count = 0;
    for (uint32_t i = 0; i <= all->count; i++) {
        if (i == at && !state->removes)
            items[count++] = state->rule;
        if (i < all->count && (i != at || !replaces))
            items[count++] = all->items[i];
    }
    *all = (struct retention_rules){all->revision + 1, all->restored_ms, items, count};
}

static void change(struct request *req)
{
    struct rules *state = req->state;
    struct why why = {.err = OK};
    bool exists;
    if (!take_rules(req, &state->all))
        return;
    uint32_t at = find(&state->all, req->name, &exists);
    bool is_own = exists && check_access(req, &state->all.items[at], NULL) == OK;
    if (state->removes)
        state->rule = is_own ? state->all.items[at] : (struct retention_rule){0};
    enum err err = OK;
    if (is_own && !state->all.items[at].is_of_limited_token && !access_is_unlimited(req))
        err = why_set(&why, ERR_FORBIDDEN,
                      "a token for all channels has set the rule '%.*s', and only such a token can change it",
                      (int)req->name.len, (const char *)req->name.data);
    else if (!state->removes && !exists)
        err = check_rule_limit(req, &state->all, &why);
    else if (!state->removes && !is_own)
        err = why_set(&why, ERR_FORBIDDEN, "a rule for other channels has the name '%.*s': use another name",
                      (int)req->name.len, (const char *)req->name.data);
    if (err != OK) {
        reply_problem(req, err, &why);
    } else if (state->is_dry_run) {
        count(req, state);
    } else if (state->removes && !is_own) {
        /* Send the copies anyway: this may be the retry of a removal whose copies did not arrive. */
        slot_commands_send_each(req, make_copy, copied);
    } else {
        edit(req, state, at, exists);
        const struct command command = {.kind = COMMAND_RULES, .rules.rules = state->all};
        request_prepare_command(req, &req->call, 0, command_encode(&command));
        request_wait_calls(req, &req->call, 1, changed);
    }
}

/* Reads the rule of a PUT. A rule for all channels must have "all":true, so that an omitted filter cannot widen it. */
static enum err read_body(struct request *req, struct rules *state, struct why *why)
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
    rule->is_of_limited_token = !access_is_unlimited(req);
    if (err == OK)
        err = retention_check_rule(rule, why);
    if (err == OK && is_all == (type_filter_is_set(rule->channel_type) || rule->channel_prefix.len > 0))
        err = why_set(why, ERR_BAD_PARAMETER,
                      "the body must have either \"all\":true, or at least one of 'channel_type' and 'channel_prefix'");
    return err == OK ? check_access(req, rule, why) : err;
}

void rule_put_run(struct request *req)
{
    struct why why = {.err = OK};
    struct rules *state = req->state = arena_zero(&req->arena, sizeof(*state));
    begin(req, read_body(req, state, &why), &why, change);
}

void rule_delete_run(struct request *req)
{
    struct why why = {.err = OK};
    struct rules *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->removes = true;
    begin(req, retention_check_name(req->name, &why), &why, change);
}
