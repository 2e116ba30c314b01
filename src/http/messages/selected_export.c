/* SPDX-License-Identifier: Apache-2.0 */
/* Streams messages from many channels to a client as NDJSON, for example all messages of one sender. The export goes
 * slot by slot, and within a slot by channel. Each line has a cursor, which continues the export after that line. The
 * last line has the totals of the whole export, so that clients detect an incomplete one.
 *
 * To *confirm* a slot is to wait until this node has applied everything that is committed there, so that the export has
 * no message that was deleted before. */
#include "http/messages/handlers.h"
#include "http/messages/payload.h"
#include "http/messages/selector.h"
#include "http/messages/selection_walk.h"
#include "http/messages/unmatched.h"
#include "http/request/access.h"
#include "http/request/cursor.h"
#include "http/request/reply.h"
#include "http/request/stream_query.h"
#include "sys/clock.h"
#include "sys/log.h"
#include "text/jwrite.h"

/* Each part of the stream reads few rows, so that it does not hold up other requests on the same thread. */
enum { PART_ROWS = 500, PART_MAX_BYTES = 64 * 1024 };

/* The meaning of cursor.numbers: the channel type and seq of the last message that was sent, and the totals so far.
 * cursor.name is the channel id. */
enum { CURSOR_CHANNEL_TYPE, CURSOR_MESSAGE_SEQ, CURSOR_MESSAGES, CURSOR_CHANNELS, CURSOR_HIDDEN };

struct selected_export {
    struct selection_walk walk;
    struct selector selector;
    /* `slot` is being exported. In the slots below confirmed_end, a linearizable read has confirmed that this node is
     * up to date. */
    uint32_t slot, confirmed_end, slots_count;
    bool is_confirming, has_written_totals;
    uint64_t cursor_scope;
    uint64_t hidden; /* selected messages that have expired, but are not deleted yet */
    struct stream_query reads;
    struct node_call *confirm_calls;
};

/* Starts confirming the next slots, from export->slot on, with one linearizable read each. The handler `next` runs when
 * the reads have ended. Once the reply is being streamed, pass NULL: the server then calls write_next_part again. */
static void start_confirming(struct request *req, struct selected_export *export, request_handler *next)
{
    uint32_t count = export->slots_count - export->slot;
    if (count > HTTP_LIST_SLOTS_AT_ONCE)
        count = HTTP_LIST_SLOTS_AT_ONCE;

    req->timeout_start_ms = clock_mono_ms(); /* the timeout limits these reads, not the whole export */
    for (uint32_t i = 0; i < count; i++)
        request_prepare_read(req, &export->confirm_calls[i], export->slot + i, NODE_LINEARIZABLE);

    export->confirmed_end = export->slot + count; /* safe to set in advance: a failed read ends the export */
    export->is_confirming = true;
    request_wait_calls(req, export->confirm_calls, count, next);
}

/* Ends the wait of start_confirming. Returns a read that has failed, or NULL. ERR_UNREADY is not a failure: the slot
 * has no readable replica here, and its messages come from another node. */
static const struct node_call *finish_confirming(struct selected_export *export)
{
    export->is_confirming = false;
    for (uint32_t i = 0; i < export->confirmed_end - export->slot; i++)
        if (export->confirm_calls[i].err != OK && export->confirm_calls[i].err != ERR_UNREADY)
            return &export->confirm_calls[i];
    return NULL;
}

/* Writes the line of one message, with the cursor that continues after it. */
static void write_message(struct selected_export *export, struct channel channel, const struct msg_message *message,
                          struct buf *out)
{
    struct cursor cursor = {.scope = export->cursor_scope, .name = channel.id};
    export->walk.messages++;
    cursor.numbers[CURSOR_CHANNEL_TYPE] = channel.type;
    cursor.numbers[CURSOR_MESSAGE_SEQ] = message->seq;
    cursor.numbers[CURSOR_MESSAGES] = export->walk.messages;
    cursor.numbers[CURSOR_CHANNELS] = export->walk.channels;
    cursor.numbers[CURSOR_HIDDEN] = export->hidden;

    payload_write_message(out, message);
    out->len--; /* drops the closing brace, so that more members can follow */
    jwrite_member_u64(out, "channel_type", channel.type);
    jwrite_member_string(out, "channel_id", channel.id);
    buf_append_string(out, ",\"cursor\":\"");
    cursor_append(out, &cursor);
    buf_append_string(out, "\"}\n");
}

static void write_totals(const struct selected_export *export, struct buf *out)
{
    buf_append_string(out, "{\"done\":true");
    jwrite_member_u64(out, "message_count", export->walk.messages);
    jwrite_member_u64(out, "channel_count", export->walk.channels);
    if (export->hidden > 0)
        jwrite_member_u64(out, "expired_count", export->hidden);
    unmatched_write(&export->selector, out);
    buf_append_string(out, "}\n");
}

/* Reads the next messages of export->slot and writes them, and moves on to the next slot after the last of them.
 * If it sets *ret_waits, the read has not ended yet, and it must be called again. */
static enum err export_next_messages(struct request *req, struct selected_export *export, bool *ret_waits,
                                     struct why *why)
{
    struct stream_query *reads = &export->reads;

    /* req->slot tells stream_query_read which replica must be up to date, and selected.slot chooses the rows. */
    req->slot = export->slot;
    reads->queries_count = 1;
    reads->queries[0] =
        (struct msg_query){.kind = MSG_QUERY_SELECTED, .slot = export->slot, .selected = export->walk.query};
    reads->queries[0].selected.slot = export->slot;
    enum err err = stream_query_read(req, reads, ret_waits, why);
    if (*ret_waits || request_lacks_memory(req))
        return OK;
    if (err != OK)
        return err;

    struct selection_walk before = export->walk;
    const struct msg_selected *found = &reads->answers[0].selected;
    for (uint32_t i = 0; i < found->channels_count; i++) {
        const struct msg_selected_channel *channel = &found->channels[i];
        if (!selection_walk_takes(&export->walk, channel->channel))
            continue;
        selection_walk_count_channel(&export->walk, channel->channel);
        for (uint64_t k = 0; k < channel->count; k++)
            write_message(export, channel->channel, &channel->messages[k], &req->out);
    }
    if (!request_finish_lines(req, /* start */ 0)) {
        export->walk = before;
        return OK;
    }

    export->hidden += found->hidden_count;

    /* The next query continues after these messages, or at the start of the next slot. */
    selection_walk_advance(&export->walk, found);
    if (!found->more) {
        export->slot++;
        /* If another node had to read the finished slot for us, needs_read_call is still set. Clear the flag, so that
         * the next slot is first tried in the local store, which is faster. */
        reads->needs_read_call = false;
    }
    return OK;
}

/* Logs the error, and returns STREAM_BREAKS. */
static enum stream_next break_stream(const struct request *req, enum err err, const char *why)
{
    log_every(/* ms */ 100, LOG_LEVEL_WARN, "http", "an export failed", "code=%s why=%s " ORIGIN_FIELDS, err_slug(err),
              LOG_QUOTED(reply_loggable_why(err, why)), ORIGIN_ARGS(req->id, req->trace));
    return STREAM_BREAKS;
}

/* Confirms the next slots, or writes the next messages, or the totals after the last slot. */
static enum stream_next write_next_part(struct request *req)
{
    struct selected_export *export = req->stream_state;
    struct why why = {.err = OK};
    bool waits;
    if (export->has_written_totals)
        return STREAM_ENDS;
    if (http_is_stopping(req->http))
        return STREAM_BREAKS;

    /* Check the client's rights for each part, because its access token can be revoked during a long export. */
    if (access_check_selection(req, &export->walk.query.selection, &why) != OK)
        return break_stream(req, why.err, why.text);

    /* If the previous call has started to confirm slots, those reads have now ended. */
    if (export->is_confirming) {
        const struct node_call *failed = finish_confirming(export);
        if (failed != NULL)
            return break_stream(req, failed->err, failed->why.text);
    }

    if (export->slot == export->slots_count && selection_walk_enter_own_channels(&export->walk)) {
        export->slot = export->confirmed_end = 0;
        return STREAM_AGAIN; /* the next part checks the rights for these channels */
    }
    if (export->slot == export->slots_count) {
        export->has_written_totals = true;
        write_totals(export, &req->out);
        return STREAM_WROTE;
    }
    if (export->slot == export->confirmed_end) { /* all confirmed slots are exported */
        start_confirming(req, export, /* next */ NULL);
        return STREAM_WAITS;
    }

    enum err err = export_next_messages(req, export, &waits, &why);
    if (err != OK)
        return break_stream(req, err, why.text);
    if (waits)
        return STREAM_WAITS;
    return req->out.len > 0 ? STREAM_WROTE : STREAM_AGAIN; /* AGAIN: no message has matched in this part */
}

/* Begins the stream after the first slots were confirmed, so that their errors can still get an HTTP status. */
static void begin_stream(struct request *req)
{
    struct selected_export *export = req->state;
    struct why why = {.err = OK};
    const struct node_call *failed = finish_confirming(export);
    if (failed != NULL) {
        reply_call_error(req, failed);
        return;
    }

    enum err err = request_admit_reader(req, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        request_stream(req, MEDIA_NDJSON, write_next_part, export);
}

/* Lets a client resume an interrupted export. If the request has a `cursor`, restores the channel, the seq and the
 * totals from it. Always sets export->cursor_scope, which makes cursors valid only for exports with this selector. */
static enum err read_cursor(struct request *req, struct selected_export *export, struct why *why)
{
    struct bytes text;
    struct cursor cursor;
    export->cursor_scope = cursor_scope_of_selection("export", &export->walk.query.selection);
    if (export->walk.own_channels.channel_prefix.len > 0)
        export->cursor_scope ^= cursor_scope_of_selection("own channels", &export->walk.own_channels);
    if (!query_find(&req->query, "cursor", &text))
        return OK;

    enum err err = cursor_parse(text, export->cursor_scope, &req->arena, &cursor, why);
    if (err != OK)
        return err;
    struct channel channel = {(uint8_t)cursor.numbers[CURSOR_CHANNEL_TYPE], cursor.name};
    if (channel_check(channel, /* why */ NULL) != OK || cursor.numbers[CURSOR_MESSAGE_SEQ] >= HTTP_MAX_INTEGER)
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' is damaged");

    selection_walk_seek(&export->walk, channel, cursor.numbers[CURSOR_MESSAGE_SEQ]);
    export->walk.messages = cursor.numbers[CURSOR_MESSAGES];
    export->walk.channels = cursor.numbers[CURSOR_CHANNELS];
    export->hidden = cursor.numbers[CURSOR_HIDDEN];
    export->slot = channel_slot(channel, export->slots_count);
    return OK;
}

static void confirm_first_slots(struct request *req)
{
    start_confirming(req, req->state, begin_stream);
}

/* Sets up the export of a selector, and confirms its first slots. */
static void start_export(struct request *req, const struct selector *selector)
{
    struct why why = {.err = OK};
    struct selected_export *export = req->state = arena_zero(&req->arena, sizeof(*export));
    export->slots_count = node_slot_count(http_node(req->http));
    export->confirm_calls = arena_alloc(&req->arena, HTTP_LIST_SLOTS_AT_ONCE * sizeof(*export->confirm_calls));
    export->reads.may_forward = true;
    export->reads.is_linearizable = true; /* that node must confirm the slot too */

    export->selector = *selector;
    export->walk.query.selection = selector->selection;
    export->walk.own_channels = selector_own_channels(selector);
    export->walk.query.wants = MSG_SELECTED_MESSAGES;
    export->walk.query.hides_expired = true;
    export->walk.query.rows_max = PART_ROWS;
    export->walk.query.max_bytes = PART_MAX_BYTES;

    enum err err = read_cursor(req, export, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        unmatched_find(req, &export->selector, /* may_give_up */ false, confirm_first_slots);
}

/* Handles POST /v1/messages:export: parses the selector in the body, and starts the export. */
void selector_export_run(struct request *req)
{
    struct why why = {.err = OK};
    struct selector selector = {0};
    const struct jvalue *unused_body;
    enum err err = selector_of_body(req, &unused_body, &selector, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    /* The stream outlives the body, so copy the strings. */
    fields_keep(&req->arena, selection_fields(&selector.selection));
    selector.own_prefix = arena_copy(&req->arena, selector.own_prefix);
    selector.list = NULL;
    start_export(req, &selector);
}
