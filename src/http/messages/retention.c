/* SPDX-License-Identifier: Apache-2.0 */
/* PUT, GET and DELETE .../retention: the retention limits of one channel. A limit of 0 means none. The limits are
 * stored with the channel and replicated through the Raft log. Rules, which set limits for many channels, are in
 * rules.c. */
#include <inttypes.h>

#include "http/request/json_fields.h"
#include "http/messages/handlers.h"
#include "http/messages/retention_limits.h"
#include "text/jwrite.h"
#include "http/request/read_options.h"
#include "http/request/reply.h"
#include "text/times.h"
#include "wire/command.h"

struct limits_request {
    struct read_options options; /* for GET */
    struct retention limits;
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

/* Replies with the limits. dry_run_counts is what a dry run would delete; NULL if this is not a dry run. */
static void reply_limits(struct request *req, const struct limits_request *state,
                         const struct msg_rules *dry_run_counts)
{
    struct buf *out = &req->out;
    buf_put_u8(out, '{');
    jwrite_member_u64(out, "channel_type", req->channel.type);
    jwrite_member_string(out, "channel_id", req->channel.id);
    retention_limits_write(out, &state->limits, /* is_rule */ false);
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
    struct msg_channel channel;
    if (!read_options_channel(req, &channel))
        return;
    state->limits.max_age_ms = channel.retention_max_age_ms;
    state->limits.max_messages = channel.retention_max_messages;
    state->limits.max_bytes = channel.retention_max_bytes;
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
static void reply_after_command(struct request *req)
{
    const struct limits_request *state = req->state;
    reply_set_applied_header(req, req->call.applied_index);
    if (reply_calls_error(req))
        return;
    msg_result_free(req->call.result);
    reply_limits(req, state, /* dry_run_counts */ NULL);
}

/* Sends the command that replaces the channel's limits, and then replies. */
static void store_limits(struct request *req, const struct limits_request *state)
{
    struct command command = {.kind = COMMAND_SET_RETENTION,
                              .set_retention = {.channel = req->channel,
                                                .max_age_ms = state->limits.max_age_ms,
                                                .max_messages = state->limits.max_messages,
                                                .max_bytes = state->limits.max_bytes}};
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

    enum err err = request_answer(req, &req->call, /* query */ 0, &answer, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        reply_limits(req, req->state, &answer.rules);
}

/* Starts counting the messages that the limits would delete. The query for that takes a rule, so the limits become a
 * rule for this channel alone, with an arbitrary name. */
static void start_dry_run(struct request *req, const struct limits_request *state)
{
    request_ask(req, MSG_QUERY_RULES)->rules =
        (struct msg_rules_query){.tries_rule = true,
                                 .is_one_channel = true,
                                 .rule = {.name = bytes_of_string("channel"),
                                          .channel_type = type_filter_of(req->channel.type),
                                          .channel_prefix = req->channel.id,
                                          .limits = state->limits}};
    req->is_long = true; /* counting may wait for the disk */
    request_prepare_read(req, &req->call, req->slot, NODE_LINEARIZABLE);
    request_wait_calls(req, &req->call, 1, reply_dry_run);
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
        return why_set(why, ERR_BAD_PARAMETER,
                       "'%s' must be a duration like \"30d\" or \"12h\"; m is minutes, and d the largest unit", name);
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
    bool is_dry_run = false;
    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_bool(body, "dry_run", &is_dry_run, &why);
    if (err == OK)
        err = retention_limits_read(body, &state->limits, &why);
    if (err == OK && retention_is_none(&state->limits))
        err = why_set(&why, ERR_BAD_PARAMETER,
                      "at least one of 'max_age', 'max_messages' and 'max_bytes' is needed; use "
                      "DELETE to remove all limits");

    if (err != OK)
        reply_problem(req, err, &why);
    else if (is_dry_run)
        start_dry_run(req, state);
    else
        store_limits(req, state);
}

/* Continues a DELETE after the channel's state was read. The limits in the request's state are all 0, so sending
 * them removes the stored ones. If the channel has none, nothing is written to the Raft log. */
static void remove_limits(struct request *req)
{
    const struct limits_request *state = req->state;
    struct msg_channel channel;
    if (!read_options_channel(req, &channel))
        return;
    if (channel.retention_max_age_ms == 0 && channel.retention_max_messages == 0 && channel.retention_max_bytes == 0)
        reply_limits(req, state, /* dry_run_counts */ NULL);
    else
        store_limits(req, state);
}

/* Handles a DELETE. First reads the channel, to see whether it has any limits to remove. */
void retention_delete_run(struct request *req)
{
    req->state = arena_zero(&req->arena, sizeof(struct limits_request));
    request_ask(req, MSG_QUERY_CHANNEL);
    request_prepare_read(req, &req->call, req->slot, NODE_LINEARIZABLE);
    request_wait_calls(req, &req->call, 1, remove_limits);
}
