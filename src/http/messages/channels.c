/* SPDX-License-Identifier: Apache-2.0 */
/* GET /v1/channels/{channel_type}/{channel_id} and GET /v1/channels. */
#include "http/request/access.h"
#include "http/request/cursor.h"
#include "http/messages/delete_reply.h"
#include "http/messages/handlers.h"
#include "text/jwrite.h"
#include "http/request/read_options.h"
#include "http/request/reply.h"
#include "http/messages/etag.h"
#include "http/messages/retention_limits.h"
#include "http/request/slot_scan.h"

/* Only lists have the limits, because the ETag of a channel does not change with them. */
static void write_channel(struct buf *out, const struct msg_channel *channel, node_id leader, bool is_listed)
{
    buf_put_u8(out, '{');
    jwrite_member_u64(out, "channel_type", channel->channel.type);
    jwrite_member_string(out, "channel_id", channel->channel.id);
    jwrite_member_u64(out, "slot", channel->slot);
    jwrite_member_u64(out, "leader", leader);
    jwrite_member_u64(out, "first_seq", channel->first_seq);
    jwrite_member_u64(out, "last_seq", channel->last_seq);
    jwrite_member_u64(out, "message_count", channel->message_count);
    jwrite_member_u64(out, "deleted_count", channel->deleted_count);
    jwrite_member_u64(out, "bytes", channel->bytes);
    jwrite_member_u64(out, "last_timestamp", channel->last_timestamp_ms);
    jwrite_member_u64(out, "delete_version", channel->delete_version);
    delete_reply_write_ranges(out, "skipped", channel->skipped, channel->skipped_count);
    if (channel->import_mark.count != 0) {
        jwrite_key(out, "import_mark");
        buf_put_u8(out, '{');
        jwrite_member_u64(out, "timestamp", channel->import_mark.time_ms);
        jwrite_member_u64(out, "count", channel->import_mark.count);
        buf_put_u8(out, '}');
    }
    const struct retention own = {channel->retention_max_age_ms, channel->retention_max_messages,
                                  channel->retention_max_bytes, 0};
    if (is_listed && !retention_is_none(&own)) {
        jwrite_key(out, "retention");
        buf_put_u8(out, '{');
        retention_limits_write(out, &own, false);
        buf_put_u8(out, '}');
    }
    buf_put_u8(out, '}');
}

static void channel_read(struct request *req)
{
    struct msg_channel channel;
    if (!read_options_channel(req, &channel))
        return;
    channel.channel = req->channel; /* also for a channel that does not exist yet */
    channel.slot = req->slot;
    etag_set_channel(req, &channel);
    if (reply_is_unchanged(req))
        return;
    write_channel(&req->out, &channel, req->call.leader, false);
    reply_send(req, 200, MEDIA_JSON);
}

void channel_run(struct request *req)
{
    struct why why = {.err = OK};
    struct read_options *options = req->state = arena_zero(&req->arena, sizeof(*options));
    request_ask(req, MSG_QUERY_CHANNEL);
    enum err err = read_options_parse(req, options, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        read_options_start(req, options, channel_read);
}

/* ---- list of channels ------------------------------------------------------------------------ */
struct channels_state {
    struct slot_scan scan; /* must be the first member */
    int type;
    struct bytes prefix;
    struct channel after; /* in slot scan.at */
    uint64_t scope;
};

enum { CURSOR_SLOT, CURSOR_TYPE };

static void ask(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct channels_state *state = (const struct channels_state *)scan;
    *ret = (struct msg_query){.kind = MSG_QUERY_CHANNELS,
                              .channels = {.slot = slot, .type = state->type, .prefix = state->prefix, .limit = limit}};
    if (slot == scan->at)
        ret->channels.after = state->after;
}

static enum err visit(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct channels_state *state = (struct channels_state *)scan;
    struct msg_answer answer;
    struct buf *out = &req->out;
    enum err err = slot_scan_answer(req, scan, &req->arena, &answer, why);
    if (err != OK)
        return err;
    struct msg_channels found = answer.channels;
    if (found.count > scan->left) { /* another node ran the query with a larger limit */
        found.count = (uint32_t)scan->left;
        found.more = true;
    }
    node_id leader = slot_scan_call(scan)->leader;
    for (uint32_t i = 0; i < found.count; i++) {
        if (req->accepts == MEDIA_JSON)
            jwrite_comma(out);
        write_channel(out, &found.channels[i], leader, true);
        if (req->accepts == MEDIA_NDJSON)
            buf_put_u8(out, '\n');
    }
    scan->left -= found.count;
    scan->more = found.more;
    state->after =
        found.more && found.count > 0 ? found.channels[found.count - 1].channel : (struct channel){0, BYTES_NONE};
    return OK;
}

static void finish(struct request *req)
{
    struct channels_state *state = req->state;
    struct cursor next = {.scope = state->scope, .name = state->after.id};
    next.numbers[CURSOR_SLOT] = state->scan.at;
    next.numbers[CURSOR_TYPE] = state->after.type;
    if (req->accepts == MEDIA_JSON)
        buf_put_u8(&req->out, ']');
    slot_scan_reply(req, &state->scan, &next);
}

static enum err read_cursor(struct request *req, struct channels_state *state, struct why *why)
{
    struct bytes text;
    struct cursor cursor;
    if (!query_find(&req->query, "cursor", &text))
        return OK;
    enum err err = cursor_parse(text, state->scope, &req->arena, &cursor, why);
    if (err != OK)
        return err;
    if (cursor.numbers[CURSOR_SLOT] < state->scan.at || cursor.numbers[CURSOR_SLOT] >= state->scan.end)
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' belongs to another list");
    state->scan.at = (uint32_t)cursor.numbers[CURSOR_SLOT];
    state->after = (struct channel){(uint8_t)cursor.numbers[CURSOR_TYPE], cursor.name};
    if (cursor.name.len > 0 && channel_check(state->after, NULL) != OK)
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' is damaged"); /* its CRC is not a secret */
    return OK;
}

static enum err read_query(struct request *req, struct channels_state *state, struct why *why)
{
    uint32_t slots = node_slot_count(http_node(req->http));
    uint64_t type = UINT64_MAX, slot = UINT64_MAX;
    enum err err = slot_scan_parse(req, &state->scan, why);
    if (err == OK)
        err = query_text(&req->query, "prefix", CHANNEL_ID_MAX_BYTES, &state->prefix, why);
    if (err == OK)
        err = query_number(&req->query, "type", 0, UINT8_MAX, &type, why);
    if (err == OK)
        err = query_number(&req->query, "slot", 0, slots - 1, &slot, why);
    if (err != OK)
        return err;
    state->type = type == UINT64_MAX ? -1 : (int)type;
    err = access_check_selection(
        req, &(struct selection){.channel_types = (uint32_t)(state->type + 1), .channel_prefix = state->prefix}, why);
    if (err != OK)
        return err;
    state->scan.at = slot == UINT64_MAX ? 0 : (uint32_t)slot;
    state->scan.end = slot == UINT64_MAX ? slots : (uint32_t)slot + 1;
    state->scope = cursor_scope("channels", (struct channel){0, BYTES_NONE}, state->prefix) +
                   (uint64_t)(state->type + 1) * 8192 + (slot == UINT64_MAX ? 0 : slot + 1);
    return read_cursor(req, state, why);
}

void channels_run(struct request *req)
{
    struct why why = {.err = OK};
    struct channels_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->scan.ask = ask;
    state->scan.visit = visit;
    state->scan.finish = finish;
    enum err err = read_query(req, state, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }
    if (req->accepts == MEDIA_JSON)
        buf_append_string(&req->out, "{\"channels\":[");
    slot_scan_start(req);
}
