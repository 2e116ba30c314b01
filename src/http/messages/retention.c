/* SPDX-License-Identifier: Apache-2.0 */
/* PUT, GET and DELETE .../retention: the retention limits of one channel. They are stored with the channel, and
 * replicated through the Raft log. Rules, which set limits for many channels, are in rules.c. The lowest limit is in
 * force, unless the channel overrides the rules. */
#include <inttypes.h>

#include "http/request/access.h"
#include "http/request/json_fields.h"
#include "http/messages/handlers.h"
#include "http/messages/retention_limits.h"
#include "text/jwrite.h"
#include "http/request/read_options.h"
#include "http/request/reply.h"
#include "sys/clock.h"
#include "text/times.h"
#include "text/units.h"
#include "wire/command.h"
#include "wire/level.h"

struct limits_request {
    struct read_options options;  /* for GET */
    struct channel_limits limits; /* that the request sets */
    bool names_override;          /* the request says whether the channel overrides rules */
    bool is_dry_run;
    struct msg_channel channel; /* as it was read; in a reply, with `limits` */
};

/* Writes a member with a duration in the largest unit that divides it: "30d", "36h", "90s", "1500ms". 0 is written
 * as null. */
static void write_duration(struct buf *out, const char *name, uint64_t ms)
{
    static const struct {
        uint64_t ms;
        const char *name;
    } units[] = {{86400000, "d"}, {3600000, "h"}, {60000, "m"}, {1000, "s"}, {1, "ms"}};
    size_t i = 0;
    if (ms == 0) {
        jwrite_member_null(out, name);
        return;
    }

    /* The last unit divides every duration, so the loop ends. */
    while (ms % units[i].ms != 0)
        i++;
    jwrite_key(out, name);
    buf_printf(out, "\"%" PRIu64 "%s\"", ms / units[i].ms, units[i].name);
}

void retention_limits_write(struct buf *out, const struct retention *limits, bool is_rule)
{
    write_duration(out, "max_age", limits->max_age_ms);
    jwrite_member_u64_if_known(out, "max_messages", limits->max_messages != 0, limits->max_messages);
    jwrite_member_u64_if_known(out, "max_bytes", limits->max_bytes != 0, limits->max_bytes);
    if (is_rule)
        write_duration(out, "max_idle", limits->max_idle_ms);
}

/* ---- the limits in force ---------------------------------------------------------------------------- */
static const struct limit_kind {
    const char *name;
    size_t offset; /* in struct retention */
} limit_kinds[] = {
    {"max_age", offsetof(struct retention, max_age_ms)},
    {"max_messages", offsetof(struct retention, max_messages)},
    {"max_bytes", offsetof(struct retention, max_bytes)},
    {"max_idle", offsetof(struct retention, max_idle_ms)},
};

static uint64_t limit_of(const struct retention *limits, const struct limit_kind *kind)
{
    return *(const uint64_t *)(const void *)((const uint8_t *)limits + kind->offset);
}

/* Returns the rule from which a limit in force comes, or NULL if it is the channel's own. */
static const struct retention_rule *find_source(const struct msg_channel *channel, const struct limit_kind *kind,
                                                uint64_t in_force)
{
    for (uint32_t i = 0; i < channel->rules_count && in_force != limit_of(&channel->limits.own, kind); i++)
        if (limit_of(&channel->rules[i].limits, kind) == in_force)
            return &channel->rules[i];
    return NULL;
}

/* Writes where a limit comes from. As in the list of rules, a caller sees the name of a rule only if its token covers
 * all channels of that rule. */
static void write_source(struct request *req, struct buf *out, const char *name, const struct retention_rule *rule)
{
    jwrite_comma(out);
    buf_put_u8(out, '{');
    jwrite_member_text(out, "name", name);
    jwrite_member_text(out, "source", rule == NULL ? "channel" : "rule");
    struct selection filter = rule == NULL ? (struct selection){0} : retention_filter(rule);
    if (rule != NULL && access_check_selection(req, &filter, /* why */ NULL) == OK)
        jwrite_member_string(out, "rule", rule->name);
    buf_put_u8(out, '}');
}

void retention_limits_write_channel(struct request *req, struct buf *out, const struct msg_channel *channel)
{
    const struct retention_rules rules = {.items = channel->rules, .count = channel->rules_count};
    const struct retention in_force = retention_of(&rules, channel->channel, channel->limits);
    retention_limits_write(out, &channel->limits.own, /* is_rule */ false);
    jwrite_member_bool(out, "override_rules", channel->limits.overrides);

    jwrite_key(out, "in_force");
    buf_put_u8(out, '{');
    retention_limits_write(out, &in_force, /* is_rule */ true);
    jwrite_key(out, "sources");
    buf_put_u8(out, '[');
    for (const struct limit_kind *kind = limit_kinds; kind < limit_kinds + ARRAY_LEN(limit_kinds); kind++)
        if (limit_of(&in_force, kind) != 0)
            write_source(req, out, kind->name, find_source(channel, kind, limit_of(&in_force, kind)));
    buf_append_string(out, "]}");
}

/* Replies with the limits of state->channel. dry_run_counts is what a dry run would delete; NULL if this is none. */
static void reply_limits(struct request *req, const struct limits_request *state,
                         const struct msg_rules *dry_run_counts)
{
    struct buf *out = &req->out;
    buf_put_u8(out, '{');
    jwrite_member_u64(out, "channel_type", req->channel.type);
    jwrite_member_string(out, "channel_id", req->channel.id);
    retention_limits_write_channel(req, out, &state->channel);
    jwrite_member_bool(out, "held", state->channel.hold.len > 0);
    if (dry_run_counts != NULL) {
        jwrite_member_bool(out, "dry_run", true);
        jwrite_member_u64(out, "message_count", dry_run_counts->messages);
        jwrite_member_u64(out, "held_message_count", dry_run_counts->held_messages);
    }
    buf_put_u8(out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

/* ---- GET -------------------------------------------------------------------------------------------- */
static void reply_stored_limits(struct request *req)
{
    struct limits_request *state = req->state;
    if (read_options_channel(req, &state->channel))
        reply_limits(req, state, /* dry_run_counts */ NULL);
}

void retention_get_run(struct request *req)
{
    struct why why = {.err = OK};
    struct limits_request *state = req->state = arena_zero(&req->arena, sizeof(*state));
    request_ask(req, MSG_QUERY_CHANNEL);
    enum err err = read_options_parse(req, &state->options, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        read_options_start(req, &state->options, reply_stored_limits);
}

/* ---- PUT and DELETE ------------------------------------------------------------------------------------ */
static void read_for_change(struct request *req);

/* A command that another one has overtaken is made again, unless the request is late: its client may have given up. */
static void reply_after_command(struct request *req)
{
    const struct limits_request *state = req->state;
    if (reply_calls_error(req))
        return;

    struct why why;
    enum err err = req->call.result->deleted.err;
    msg_result_free(req->call.result);
    if (err == OK) {
        reply_set_applied_header(req, req->call.applied_index);
        reply_limits(req, state, /* dry_run_counts */ NULL);
    } else if (clock_mono_ms() - req->started_us / 1000 <= NODE_LATE_MS) {
        read_for_change(req);
    } else {
        reply_problem(req, why_set(&why, err, "a later request may have changed the limits: check, and retry"), &why);
    }
}

static bool can_order_limits(struct request *req)
{
    return node_level_is_reached(http_node(req->http), WIRE_LEVEL_2);
}

/* Sends the command that replaces the channel's limits, and then replies. */
static void store_limits(struct request *req, const struct limits_request *state)
{
    bool may_end_override = state->names_override && access_is_unlimited(req);
    struct command command = {.kind = COMMAND_SET_RETENTION,
                              .set_retention = {req->channel, state->limits, .spares_override = !may_end_override}};
    if (can_order_limits(req)) {
        command.flags = COMMAND_ORDERED;
        command.set_retention.read_index = req->call.applied_index;
    }
    request_prepare_command(req, &req->call, req->slot, command_encode(&command));
    request_wait_calls(req, &req->call, 1, reply_after_command);
}

/* Replies to a dry run, after its read has ended. */
static void reply_dry_run(struct request *req)
{
    struct msg_answer answer;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;

    enum err err = request_answer(req, &req->call, /* query */ 1, &answer, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        reply_limits(req, req->state, &answer.rules);
}

/* Starts counting the messages that the channel would lose with the new limits. */
static void start_dry_run(struct request *req, const struct limits_request *state)
{
    request_ask(req, MSG_QUERY_RULES)->rules =
        (struct msg_rules_query){.channel = req->channel, .limits = state->limits};
    req->is_long = true; /* counting may wait for the disk */
    request_prepare_read(req, &req->call, req->slot, NODE_LINEARIZABLE);
    request_wait_calls(req, &req->call, 1, reply_dry_run);
}

/* Checks that the caller may replace the limits `old` with those of state->channel. */
static enum err check_change(struct request *req, const struct limits_request *state, const struct channel_limits *old,
                             struct why *why)
{
    if (state->limits.overrides && !access_is_unlimited(req))
        return why_set(why, ERR_FORBIDDEN, "only a token for all channels can let a channel override rules");
    if (old->overrides && !access_is_unlimited(req))
        return why_set(why, ERR_FORBIDDEN,
                       "the channel overrides rules, so only a token for all channels can change its limits");

    /* Otherwise a client that only sets some limit would hand the channel's history to the rules. */
    if (old->overrides && !state->names_override)
        return why_set(why, ERR_CONFLICT,
                       "the channel overrides rules: set 'override_rules' to true to keep that, or to false to end it");
    return OK;
}

/* Continues a PUT or DELETE after the channel was read. Even a request that changes no limit is stored, because it must
 * stop an earlier one that is still on its way. */
static void change_limits(struct request *req)
{
    struct limits_request *state = req->state;
    struct why why = {.err = OK};
    if (!read_options_channel(req, &state->channel))
        return;

    const struct channel_limits old = state->channel.limits;
    state->channel.limits = state->limits;
    if (check_change(req, state, &old, &why) != OK)
        reply_problem(req, why.err, &why);
    else if (state->is_dry_run)
        start_dry_run(req, state);
    else if (!can_order_limits(req) && channel_limits_are_none(&old) && channel_limits_are_none(&state->limits))
        reply_limits(req, state, /* dry_run_counts */ NULL);
    else
        store_limits(req, state);
}

static void read_for_change(struct request *req)
{
    request_free_answers(req);
    request_prepare_read(req, &req->call, req->slot, NODE_LINEARIZABLE);
    request_wait_calls(req, &req->call, 1, change_limits);
}

/* Starts a PUT or DELETE by reading the channel. If parsing the request has failed with err, replies with that. */
static void begin_change(struct request *req, enum err err, const struct why *why)
{
    if (err != OK) {
        reply_problem(req, err, why);
        return;
    }

    request_ask(req, MSG_QUERY_CHANNEL);
    read_for_change(req);
}

/* Reads a member with a duration above 0. Leaves *ret_ms unchanged if the member is absent or null. */
static enum err read_duration(const struct jvalue *body, const char *name, uint64_t *ret_ms, struct why *why)
{
    const struct jvalue *value = jvalue_find(body, name);
    if (value == NULL || value->kind == JVALUE_NULL)
        return OK;
    bool is_duration =
        value->kind == JVALUE_STRING && times_parse_duration(value->string, RETENTION_AGE_MAX_MS, ret_ms);
    if (!is_duration || *ret_ms == 0)
        return why_set(why, ERR_BAD_PARAMETER, "'%s' must be a duration like \"30d\" or \"12h\"%s", name,
                       value->kind == JVALUE_STRING ? units_explain_duration(value->string) : "");
    return OK;
}

enum err retention_limits_read(const struct jvalue *body, struct retention *ret, struct why *why)
{
    enum err err = read_duration(body, "max_age", &ret->max_age_ms, why);
    if (err == OK)
        err = json_fields_number(body, "max_messages", 1, HTTP_MAX_INTEGER, &ret->max_messages, NULL, why);
    if (err == OK)
        err = json_fields_number(body, "max_bytes", 1, HTTP_MAX_INTEGER, &ret->max_bytes, NULL, why);
    return err == OK ? read_duration(body, "max_idle", &ret->max_idle_ms, why) : err;
}

/* Handles a PUT: stores the channel's new limits or, in a dry run, counts what they would delete. */
void retention_put_run(struct request *req)
{
    const struct jvalue *body = NULL;
    struct why why = {.err = OK};
    struct limits_request *state = req->state = arena_zero(&req->arena, sizeof(*state));
    bool overrides_rules = false;
    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_bool(body, "dry_run", &state->is_dry_run, &why);
    if (err == OK)
        err = json_fields_bool(body, "override_rules", &overrides_rules, &why);
    if (err == OK)
        err = retention_limits_read(body, &state->limits.own, &why);

    const struct jvalue *override = err == OK ? jvalue_find(body, "override_rules") : NULL;
    state->names_override = override != NULL && override->kind != JVALUE_NULL;
    state->limits.overrides = overrides_rules;
    if (err == OK && channel_limits_are_none(&state->limits))
        err =
            why_set(&why, ERR_BAD_PARAMETER,
                    "at least one of 'max_age', 'max_messages', 'max_bytes' and \"override_rules\":true is needed; use "
                    "DELETE to remove all limits");
    begin_change(req, err, &why);
}

/* Handles a DELETE, after which only the rules apply to the channel. */
void retention_delete_run(struct request *req)
{
    struct why why = {.err = OK};
    struct limits_request *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->names_override = true;
    begin_change(req, query_bool(&req->query, "dry_run", &state->is_dry_run, &why), &why);
}
