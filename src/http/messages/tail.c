/* SPDX-License-Identifier: Apache-2.0 */
/* GET .../messages:tail sends new messages, edits and deletes of a channel, as Server-Sent Events or NDJSON.
 *
 * Nothing is queued for a client. The server only keeps its position (msg/changes.h). When the client can take more
 * data, the changes since then are read from this node's store. So a slow client only needs memory for one part of the
 * stream (PART_MAX_BYTES). A client that reads nothing is disconnected at its deadline.
 *
 * The id of an event is the position after it. Any node can continue from there as soon as it has applied that log
 * index. If this node cannot read its own store, another node runs the reads (stream_query.h).
 *
 * An `append` event has only the new text of an open message. So the stream remembers how much it has sent of each. One
 * of which it has sent nothing, and one that is closed, is sent whole, as an edit.
 *
 * A `head` event reports the channel's first and last seq, and keeps the stream alive. */
#include <inttypes.h>

#include "http/messages/delete_reply.h"
#include "http/messages/events.h"
#include "http/messages/handlers.h"
#include "http/messages/payload.h"
#include "http/request/position.h"
#include "http/request/read_options.h"
#include "http/request/reply.h"
#include "http/request/stream_query.h"
#include "sys/clock.h"
#include "text/jwrite.h"

enum { PART_MAX_MESSAGES = 256, PART_MAX_BYTES = 64 * 1024 };

/* The queries for one part of the stream. The second is asked only when a `head` event is due. */
enum { CHANGES_QUERY, HEAD_QUERY, QUERIES_WITH_HEAD, QUERIES_WITHOUT_HEAD = 1 };

struct tail_stream {
    struct read_options options; /* of the first read */
    bool has_after_seq;
    uint64_t after_seq;
    struct msg_reader reader;
    /* When the next `head` event is due; 0: at once, because the stream has written nothing yet. */
    uint64_t head_due_ms;
    struct stream_query reads; /* queries: CHANGES, and CHANNEL for a `head` */
    struct sent_text {
        uint64_t seq, len;
    } *open; /* the open messages that the stream has sent; in the request's arena */
    uint32_t open_count, open_capacity;
};

/* ---- open messages --------------------------------------------------------------------------- */
static struct sent_text *find_sent_text(const struct tail_stream *tail, uint64_t seq)
{
    for (uint32_t i = 0; i < tail->open_count; i++)
        if (tail->open[i].seq == seq)
            return &tail->open[i];
    return NULL;
}

/* Notes the open ones among messages that were sent, and forgets the others. If the list is full of deleted messages,
 * it begins again. */
static void note_sent(struct request *req, struct tail_stream *tail, const struct msg_message *messages, uint32_t count)
{
    for (const struct msg_message *message = messages; count > 0; message++, count--) {
        struct sent_text *sent = find_sent_text(tail, message->seq);
        if (sent != NULL)
            *sent = tail->open[--tail->open_count];
        if (message->body.state != MESSAGE_OPEN)
            continue;

        if (tail->open_count == 2 * CHANNEL_OPEN_MAX)
            tail->open_count = 0;
        if (tail->open_count == tail->open_capacity)
            tail->open = arena_grow(&req->arena, tail->open, tail->open_count, &tail->open_capacity, sizeof(*sent));
        tail->open[tail->open_count++] = (struct sent_text){message->seq, message->body.payload.len};
    }
}

/* ---- writing events -------------------------------------------------------------------------- */
/* Begins an event whose id is `after`, the position of a client that has processed it. */
static struct buf *begin_event(struct request *req, const char *name, struct msg_position after)
{
    struct buf id = BUF_INIT;
    position_append(&id, req->channel, &after);
    struct buf *out = event_begin(req, name, buf_bytes(&id));
    buf_done(&id);
    return out;
}

/* Writes a `delete` event for a deleted range that comes without its delete record. Its id is the position `after`. */
static void write_range_event(struct request *req, struct range range, struct msg_position after)
{
    struct buf *out = begin_event(req, "delete", after);
    buf_append_string(out, "{\"delete_id\":null");
    delete_reply_write_ranges(out, "ranges", &range, 1);
    buf_put_u8(out, '}');
    event_end(req);
}

/* Writes a `delete` event for a delete record. `before` is a position of the client before it knows this delete. */
static void write_record_event(struct request *req, const struct msg_delete_record *record, struct msg_position before)
{
    /* Records are sent in log order, so after this event the client knows all deletes up to the record's index. */
    struct msg_position after = before;
    after.index = record->log_index;
    struct buf *out = begin_event(req, "delete", after);
    buf_printf(out, "{\"delete_id\":\"%u-%" PRIu64 "\"", record->slot, record->log_index);
    delete_reply_write_ranges(out, "ranges", record->ranges, record->ranges_count);
    jwrite_member_u64(out, "deleted_count", record->deleted_count);
    jwrite_member_u64(out, "deleted_at", record->deleted_at_ms);
    jwrite_texts(out, delete_origin_given(&record->origin)); /* operator and reason */
    buf_put_u8(out, '}');
    event_end(req);
}

/* Writes the event for a message that was edited, has grown or was closed. */
static void write_edit_event(struct request *req, const struct tail_stream *tail, const struct msg_message *message,
                             struct msg_position after)
{
    const struct sent_text *sent = message->body.state == MESSAGE_OPEN ? find_sent_text(tail, message->seq) : NULL;
    struct bytes text = message->body.payload;
    if (sent == NULL || sent->len >= text.len) {
        payload_write_message(begin_event(req, "edit", after), message);
    } else {
        struct buf *out = begin_event(req, "append", after);
        buf_put_u8(out, '{');
        jwrite_member_u64(out, "message_seq", message->seq);
        jwrite_member_u64(out, "offset", sent->len);
        jwrite_member_string(out, "text", bytes_of(text.data + sent->len, text.len - sent->len));
        buf_put_u8(out, '}');
    }
    event_end(req);
}

/* Writes the changes that one read has found as events.
 *
 * Each event has a position as its id, and a client that reconnects continues from the id of its last event. So an id
 * must cover only what has been sent so far. */
static void write_change_events(struct request *req, const struct tail_stream *tail, const struct msg_change *change)
{
    /* The events come in this order: edits, deleted ranges, delete records, new messages. The three positions below
     * mark points in that order. No position can say that only some of the edits and ranges were received. So until the
     * last of them, the id stays before_edits, and a client that reconnects gets them all again. */
    struct msg_position before_edits = msg_change_during(change, tail->reader.position);
    struct msg_position before_records = change->start;
    struct msg_position before_messages = msg_change_after(change, change->start.seq);
    bool has_deletes = change->deleted_count + change->records_count > 0;

    /* Edits. If no deletes follow, the last edit leaves only the new messages to be sent. */
    for (uint32_t i = 0; i < change->edited_count; i++) {
        bool is_last = i + 1 == change->edited_count;
        struct msg_position after = is_last && !has_deletes ? before_messages : before_edits;
        write_edit_event(req, tail, &change->edited[i], after);
    }

    /* Deletes: first the deleted ranges of seqs that none of change->records describes, and then the records. */
    for (uint32_t i = 0; i < change->deleted_count; i++) {
        bool is_last = i + 1 == change->deleted_count;
        write_range_event(req, change->deleted[i], is_last ? before_records : before_edits);
    }
    for (uint32_t i = 0; i < change->records_count; i++)
        write_record_event(req, &change->records[i], before_records);

    for (uint32_t i = 0; i < change->messages_count; i++) {
        const struct msg_message *message = &change->messages[i];
        payload_write_message(begin_event(req, "message", msg_change_after(change, message->seq)), message);
        event_end(req);
    }
}

/* Writes a `head` event, which keeps the stream alive and tells the client the channel's state. */
static void write_head_event(struct request *req, const struct tail_stream *tail, const struct msg_channel *channel)
{
    struct buf *out = begin_event(req, "head", tail->reader.position);
    buf_put_u8(out, '{');
    jwrite_member_u64(out, "first_seq", channel->first_seq);
    jwrite_member_u64(out, "last_seq", channel->last_seq);
    jwrite_member_u64(out, "applied_index", channel->applied_index);
    jwrite_member_u64(out, "served_by", tail->reads.served_by);

    /* has_leader tells the client whether the channel's Raft log has a leader; without one, no new messages can come.
     * If the stream reads through another node, this node may not know the leader, and so reports true. */
    bool is_served_remotely = tail->reads.needs_read_call;
    jwrite_member_bool(out, "has_leader", is_served_remotely || !node_lacks_leader(http_node(req->http), req->slot));
    buf_put_u8(out, '}');
    event_end(req);
}

/* ---- reading --------------------------------------------------------------------------------- */
/* Returns the query for the channel's changes since the stream's position, with at most `limit` messages. */
static struct msg_changes_query changes_query_of(struct request *req, const struct tail_stream *tail, uint32_t limit)
{
    return (struct msg_changes_query){.slot = req->slot,
                                      .readers = &tail->reader,
                                      .readers_count = 1,
                                      .limit = limit,
                                      .wants_records = true,
                                      .max_bytes = PART_MAX_BYTES};
}

/* Writes the changes since the stream's position, or waits if there are none. */
static enum stream_next write_next_part(struct request *req)
{
    struct tail_stream *tail = req->stream_state;
    struct stream_query *reads = &tail->reads;
    struct why why = {.err = OK};
    uint64_t now_ms = clock_mono_ms();
    bool waits;
    if (http_is_stopping(req->http))
        return STREAM_ENDS;

    /* Read the changes, and also the channel's state if a `head` event is due. If the read has to wait, this function
     * returns and is called again for the answers, with is_calling set. The queries must not change in between. */
    if (!reads->is_calling)
        reads->queries_count = now_ms >= tail->head_due_ms ? QUERIES_WITH_HEAD : QUERIES_WITHOUT_HEAD;
    enum err err = stream_query_read(req, reads, &waits, &why);
    if (waits)
        return STREAM_WAITS;
    if (request_lacks_memory(req))
        return STREAM_AGAIN;
    if (err != OK)
        return events_fail(req, err, &why);

    const struct msg_changes *changes = &reads->answers[CHANGES_QUERY].changes; /* has one item, for this channel */

    /* The channel's item has an error only if a restore from a backup has made the client's position invalid. End the
     * stream: the client gets the error when it reconnects with that position. */
    if (changes->items[0].err != OK)
        return STREAM_ENDS;

    if (tail->head_due_ms == 0)
        events_write_retry(req);
    write_change_events(req, tail, &changes->items[0]);
    if (!request_finish_lines(req, /* start */ 0))
        return STREAM_AGAIN;

    tail->reader.position = changes->items[0].next;
    note_sent(req, tail, changes->items[0].edited, changes->items[0].edited_count);
    note_sent(req, tail, changes->items[0].messages, changes->items[0].messages_count);
    if (reads->queries_count == QUERIES_WITH_HEAD) {
        tail->head_due_ms = now_ms + EVENTS_ALIVE_MS;
        write_head_event(req, tail, &reads->answers[HEAD_QUERY].channel);
    }

    /* If the answer could not hold all changes, the client is behind, and the next read may need the disk. */
    req->is_long = changes->items[0].more;
    if (req->out.len > 0)
        return STREAM_WROTE;
    if (changes->items[0].more)
        return STREAM_AGAIN;

    /* The client has everything. Sleep until the channel changes or the next `head` event is due. */
    request_wait_applied(req, changes->applied_index, tail->head_due_ms, /* next */ NULL);
    return STREAM_WAITS;
}

/* ---- starting -------------------------------------------------------------------------------- */
/* Determines where the stream starts, from the answer of the first read. If the client gave a position (its history is
 * not 0), that read asked for the changes since then, and shows whether the position is valid. Otherwise it asked for
 * the channel's state, and the stream starts after after_seq or, by default, after the last message. */
static enum err check_or_set_start_position(struct request *req, struct tail_stream *tail,
                                            const struct msg_answer *answer, struct why *why)
{
    if (tail->reader.position.history != 0)
        return position_check(&answer->changes.items[0], why);

    tail->reader.position =
        (struct msg_position){.history = node_history(http_node(req->http)),
                              .index = answer->applied_index,
                              .seq = tail->has_after_seq ? tail->after_seq : answer->channel.last_seq};
    if (tail->reader.position.history == 0)
        return why_set(why, ERR_UNREADY, "this node is not part of a cluster yet");
    return OK;
}

/* Runs when the first read has ended. Sets or checks the start position, and begins the stream. */
static void begin_stream(struct request *req)
{
    struct tail_stream *tail = req->state;
    struct msg_answer answer;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;

    enum err err = request_answer(req, &req->call, /* query */ 0, &answer, &why);
    if (err == OK)
        err = check_or_set_start_position(req, tail, &answer, &why);
    if (err == OK)
        err = request_admit_reader(req, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    reply_set_applied_header(req, answer.applied_index);

    /* Set up the two queries that write_next_part repeats: one for changes, and one for `head` events. */
    tail->reads.queries[CHANGES_QUERY] =
        (struct msg_query){.kind = MSG_QUERY_CHANGES, .changes = changes_query_of(req, tail, PART_MAX_MESSAGES)};
    tail->reads.queries[HEAD_QUERY] = (struct msg_query){.kind = MSG_QUERY_CHANNEL, .channel = req->channel};
    events_start(req, write_next_part, tail);
}

/* Reads the start position, if the client gives one. A browser's EventSource repeats its query when it reconnects,
 * so the position in its header Last-Event-ID takes precedence. */
static enum err read_position(struct request *req, struct tail_stream *tail, struct why *why)
{
    const char *last_id = req->headers.last_event_id;
    struct msg_position *position = &tail->reader.position;
    struct bytes text;
    bool has_position = query_find(&req->query, "position", &text);
    if (has_position && tail->has_after_seq)
        return why_set(why, ERR_BAD_PARAMETER, "'position' and 'after_seq' cannot be used together");

    if (last_id != NULL && last_id[0] != '\0')
        text = bytes_of_string(last_id);
    else if (!has_position)
        return OK;

    /* The position may come from a node that is ahead of this one. min_index makes the first read wait until the log is
     * applied that far. Do not wait for a position of another history: its index may never be reached, and the read
     * refuses it anyway. */
    enum err err = position_parse(text, req->channel, position, why);
    if (err == OK && position->history == node_history(http_node(req->http)))
        tail->options.min_index = MAX(tail->options.min_index, msg_position_min_index(position));
    return err;
}

/* Handles GET .../messages:tail: parses where the client wants to start, and makes a first read. begin_stream
 * follows. */
void tail_run(struct request *req)
{
    struct why why = {.err = OK};
    struct tail_stream *tail = req->state = arena_zero(&req->arena, sizeof(*tail));
    /* The query for changes also counts the unread messages, those above read_seq. A tail needs no such count, and
     * UINT64_MAX leaves nothing to count. */
    tail->reader = (struct msg_reader){.channel = req->channel, .read_seq = UINT64_MAX};
    tail->has_after_seq = query_has(&req->query, "after_seq");

    enum err err = read_options_parse(req, &tail->options, &why);
    tail->reads.may_forward = tail->options.consistency != NODE_LOCAL;
    if (err == OK)
        err = query_number(&req->query, "after_seq", 0, HTTP_MAX_INTEGER - 1, &tail->after_seq, &why);
    if (err == OK)
        err = read_position(req, tail, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    /* The first read only prepares the stream. If the client gave a position, a small query for changes validates it.
     * Otherwise the channel's state is read, to build a position from it. */
    bool has_position = tail->reader.position.history != 0;
    if (has_position)
        request_ask(req, MSG_QUERY_CHANGES)->changes = changes_query_of(req, tail, /* limit */ 1);
    else
        request_ask(req, MSG_QUERY_CHANNEL);
    read_options_start(req, &tail->options, begin_stream);
}
