/* SPDX-License-Identifier: Apache-2.0 */
/* GET .../messages:export streams a range of one channel's messages to the client, as one JSON object per line. The
 * messages are read one page at a time. Every seq of the range appears once, as a message or in a deleted or damaged
 * range. The last line has the totals, so that clients can detect an incomplete export. */
#include <inttypes.h>

#include "http/messages/handlers.h"
#include "text/jwrite.h"
#include "http/messages/payload.h"
#include "http/request/stream_query.h"
#include "http/request/read_options.h"
#include "http/request/reply.h"
#include "sys/log.h"

enum { PART_MAX_MESSAGES = 1000, PART_MAX_BYTES = 64 * 1024 };

/* Special values of export.next_seq_to_send and export.end_seq. Real seqs begin at 1. */
enum { NO_SEQ_LEFT = 0, END_NOT_GIVEN = 0 };

struct export
{
    struct read_options options;
    uint64_t next_seq_to_send, end_seq;  /* the seqs that remain */
    uint64_t messages, deleted, damaged; /* the seqs of each kind that were sent */
    uint64_t hidden;                     /* those of `deleted` that have expired, but are not deleted yet */
    bool has_sent_totals;
    struct stream_query reads;
};

/* Writes the line for a range of seqs without readable messages. `what` is the name of its member. hidden_ms is as
 * in struct msg_page. */
static void write_missing_range(struct buf *out, const char *what, struct range range, uint64_t hidden_ms)
{
    buf_printf(out, "{\"%s\":{", what);
    jwrite_member_u64(out, "start_seq", range.start);
    jwrite_member_u64(out, "end_seq", range.end);
    buf_put_u8(out, '}');
    if (hidden_ms != 0)
        jwrite_member_u64(out, "expired_before", hidden_ms);
    buf_append_string(out, "}\n");
}

/* Writes the messages of a page, and adds them to the totals. Each deleted or damaged range comes before the first
 * message that follows it. */
static void write_page(struct export *export, const struct msg_page *page, struct buf *out)
{
    uint32_t next_deleted = 0, next_damaged = 0;
    export->hidden += page->hidden_count;
    for (uint32_t i = 0; i <= page->messages_count; i++) {
        bool is_end = i == page->messages_count; /* an extra pass writes the ranges after the last message */
        uint64_t next_seq = is_end ? UINT64_MAX : page->messages[i].seq;
        while (next_deleted < page->deleted_count && page->deleted[next_deleted].start < next_seq) {
            struct range range = page->deleted[next_deleted++];
            export->deleted += range.end - range.start + 1;
            write_missing_range(out, "deleted_range", range, page->hidden_ms);
        }
        while (next_damaged < page->damaged_count && page->damaged[next_damaged].start < next_seq) {
            struct range range = page->damaged[next_damaged++];
            export->damaged += range.end - range.start + 1;
            write_missing_range(out, "damaged_range", range, /* hidden_ms */ 0);
        }
        if (is_end)
            break;

        export->messages++;
        payload_write_message(out, &page->messages[i]);
        buf_put_u8(out, '\n');
    }
}

/* Writes the last line, by which the client knows that the export is complete. */
static void write_totals(const struct export *export, struct buf *out)
{
    buf_append_string(out, "{\"done\":true");
    jwrite_member_u64(out, "message_count", export->messages);
    jwrite_member_u64(out, "deleted_count", export->deleted);
    if (export->hidden > 0)
        jwrite_member_u64(out, "expired_count", export->hidden);
    if (export->damaged > 0)
        jwrite_member_u64(out, "damaged_count", export->damaged);
    jwrite_member_u64(out, "last_seq", export->end_seq);
    buf_append_string(out, "}\n");
}

/* Writes the next page, or the totals after the last one. After an error it cuts the connection, so that the client
 * notices. */
static enum stream_next write_next_part(struct request *req)
{
    struct export *export = req->stream_state;
    struct why why = {.err = OK};
    if (export->has_sent_totals)
        return STREAM_ENDS;
    if (http_is_stopping(req->http))
        return STREAM_BREAKS;

    if (export->next_seq_to_send == NO_SEQ_LEFT) {
        export->has_sent_totals = true;
        write_totals(export, &req->out);
        return STREAM_WROTE;
    }

    bool waits;
    export->reads.queries_count = 1;
    export->reads.queries[0] = (struct msg_query){.kind = MSG_QUERY_PAGE,
                                                  .page = {.channel = req->channel,
                                                           .from_seq = export->next_seq_to_send,
                                                           .to_seq = export->end_seq,
                                                           .limit = PART_MAX_MESSAGES,
                                                           .max_bytes = PART_MAX_BYTES,
                                                           .lists_damaged = true}};
    enum err err = stream_query_read(req, &export->reads, &waits, &why);
    if (waits)
        return STREAM_WAITS;
    if (request_lacks_memory(req))
        return STREAM_AGAIN;
    if (err != OK) {
        log_every(/* ms */ 100, LOG_LEVEL_WARN, "http", "an export failed", "code=%s why=%s " ORIGIN_FIELDS,
                  err_slug(err), LOG_QUOTED(reply_loggable_why(err, why.text)), ORIGIN_ARGS(req->id, req->trace));
        return STREAM_BREAKS;
    }

    const struct msg_page *page = &export->reads.answers[0].page;
    struct export before = *export;
    write_page(export, page, &req->out);
    if (!request_finish_lines(req, /* start */ 0)) {
        *export = before;
        return STREAM_AGAIN;
    }

    export->next_seq_to_send = page->more ? page->next_seq : NO_SEQ_LEFT;
    return req->out.len > 0 ? STREAM_WROTE : STREAM_AGAIN;
}

/* Runs when the channel's state was read. Fixes the range to export, and begins the stream. */
static void begin_stream(struct request *req)
{
    struct export *export = req->state;
    struct msg_answer answer;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;

    enum err err = request_answer(req, &req->call, /* query */ 0, &answer, &why);
    struct msg_channel channel = answer.channel;
    if (err == OK)
        err = request_admit_reader(req, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    /* The end is fixed now, so that the export ends even if the channel keeps growing. */
    if (export->end_seq == END_NOT_GIVEN || export->end_seq > channel.last_seq)
        export->end_seq = channel.last_seq;

    /* A range that starts after the channel's last message is empty. The stream then has only the totals. */
    if (export->next_seq_to_send > export->end_seq)
        export->next_seq_to_send = NO_SEQ_LEFT;

    reply_set_applied_header(req, channel.applied_index);

    export->reads.may_forward = export->options.consistency != NODE_LOCAL;
    request_stream(req, MEDIA_NDJSON, write_next_part, export);
}

/* Handles an export: parses the range, and reads the channel's state to learn its last seq. begin_stream follows. */
void export_run(struct request *req)
{
    struct why why = {.err = OK};
    struct export *export = req->state = arena_zero(&req->arena, sizeof(*export));
    export->next_seq_to_send = 1;

    request_ask(req, MSG_QUERY_CHANNEL);

    enum err err = read_options_parse(req, &export->options, &why);
    if (err == OK)
        err = query_number(&req->query, "start_seq", 1, HTTP_MAX_INTEGER, &export->next_seq_to_send, &why);
    if (err == OK)
        err = query_number(&req->query, "end_seq", 1, HTTP_MAX_INTEGER, &export->end_seq, &why);
    if (err == OK && export->end_seq != END_NOT_GIVEN && export->next_seq_to_send > export->end_seq)
        err = why_set(&why, ERR_BAD_RANGE, "the range starts at %" PRIu64 ", but ends at %" PRIu64,
                      export->next_seq_to_send, export->end_seq);

    if (err != OK)
        reply_problem(req, err, &why);
    else
        read_options_start(req, &export->options, begin_stream);
}
