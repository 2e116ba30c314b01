/* SPDX-License-Identifier: Apache-2.0 */
/* The command `tail`: shows a channel's newest messages and, with --follow, new ones from the server's stream. When
 * the stream breaks off, it is resumed after the last event, so nothing is lost or shown twice.
 *
 * The functions without a result leave theirs in tail->code. */
#include "client/json.h"
#include "client/url.h"
#include "ctl/common/show.h"
#include "sys/clock.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include "text/jwrite.h"

enum { DEFAULT_NEWEST_MESSAGES = 10, PAGE_MESSAGES = 1000, LIMIT_MAX = 10000, RETRY_MS = 1000 };

struct tail_printer {
    struct ctl *ctl;
    struct ctl_channel channel;
    uint64_t shown_through_seq; /* messages up to this seq are shown already, or not wanted */
    char resume_position[128];  /* where to resume the stream, from the last page or event; empty: none yet */
    struct buf line;            /* incomplete line of the stream */
    int code;
};

/* Writes a message to stdout as one line: its JSON, or its seq, time, sender and payload. */
static void write_message(struct tail_printer *tail, const struct jvalue *message)
{
    uint64_t seq = client_json_u64(message, "message_seq", 0);
    struct buf out = BUF_INIT;
    if (tail->ctl->is_json) {
        buf_append_bytes(&out, message->raw);
        jwrite_escape_line_ends(&out, /* start */ 0); /* the first messages come from a page */
    } else {
        char time[CLOCK_TEXT_SIZE];
        struct buf line = BUF_INIT;
        clock_format(client_json_u64(message, "timestamp", 0), time);
        buf_printf(&line, "%8" PRIu64 "  %s  %-12s  ", seq, time, client_json_text(message, "from_uid", ""));
        ctl_append_payload(message, tail->ctl->flags.is_wide, &line);
        client_append_printable(buf_bytes(&line), &out);
        buf_done(&line);
    }

    buf_append_string(&out, "\n");
    tail->code = ctl_write_and_free(&out);
}

static void show_unless_seen(struct tail_printer *tail, const struct jvalue *message)
{
    uint64_t seq = client_json_u64(message, "message_seq", 0);
    if (seq <= tail->shown_through_seq)
        return;
    tail->shown_through_seq = seq;
    write_message(tail, message);
}

/* Shows a range of seqs without messages. Text output has the seqs, and the word in gap->gap that says why they are
 * empty. JSON output repeats the server's object for the range. The server sends no object for seqs that were never
 * used, so JSON output has nothing for those. */
static void show_gap(struct tail_printer *tail, const struct ctl_item *gap)
{
    struct buf out = BUF_INIT, seqs = BUF_INIT;
    if (tail->ctl->is_json && gap->json != NULL) {
        buf_append_bytes(&out, gap->json->raw);
        buf_append_string(&out, "\n");
    } else if (!tail->ctl->is_json) {
        ctl_append_range(gap->start, gap->end, &seqs);
        buf_printf(&out, "%8s  (%s)\n", buf_string(&seqs), gap->gap);
    }
    tail->code = ctl_write_and_free(&out);
    buf_done(&seqs);
}

/* The callback of show_page for each message or gap. It leaves out what was shown before. */
static void show_item(const struct ctl_item *item, void *arg)
{
    struct tail_printer *tail = arg;
    if (tail->code != CTL_OK || item->end <= tail->shown_through_seq)
        return;
    if (item->gap == NULL)
        show_unless_seen(tail, item->json);
    else
        show_gap(tail, item);
}

/* Shows a page of stored messages, and saves the position from which the stream will continue. */
static void show_page(struct tail_printer *tail, const struct jvalue *page)
{
    ctl_each_seq(page, /* next_seq */ 0, show_item, tail);
    snprintf(tail->resume_position, sizeof(tail->resume_position), "%s", client_json_text(page, "position", ""));

    /* After the last page, continue from the channel's last seq, which is higher if the newest messages are deleted. */
    uint64_t last_seq = client_json_u64(page, "last_seq", 0);
    if (!client_json_bool(page, "more", false) && last_seq > tail->shown_through_seq)
        tail->shown_through_seq = last_seq;
}

static void append_consistency_parameter(const struct tail_printer *tail, struct buf *path)
{
    if (tail->ctl->flags.consistency != NULL)
        client_url_append_query(path, "consistency", tail->ctl->flags.consistency);
}

/* Shows the messages that are stored already: those after --after-seq, or else the newest ones. */
static int show_stored(struct tail_printer *tail)
{
    const struct ctl_flags *flags = &tail->ctl->flags;
    struct jvalue *page = NULL;
    struct buf path = BUF_INIT;
    uint64_t default_limit = flags->has_after_seq ? PAGE_MESSAGES : DEFAULT_NEWEST_MESSAGES;
    bool needs_next_page = true;
    int request_code = CTL_OK;
    tail->shown_through_seq = flags->has_after_seq ? flags->after_seq : 0;

    while (request_code == CTL_OK && tail->code == CTL_OK && needs_next_page) {
        buf_clear(&path);
        ctl_channel_path(&tail->channel, "/messages", &path);
        client_url_append_query_u64(&path, "limit", flags->has_limit ? flags->limit : default_limit);
        if (flags->has_after_seq)
            client_url_append_query_u64(&path, "after_seq", tail->shown_through_seq);
        append_consistency_parameter(tail, &path);
        request_code = ctl_get_messages(tail->ctl, buf_string(&path), &page);

        /* Normally one page is enough. But --after-seq without --limit asks for all later messages. After a failed
         * request, page is NULL and needs_next_page becomes false. */
        bool wants_all_pages = flags->has_after_seq && !flags->has_limit;
        needs_next_page = wants_all_pages && client_json_bool(page, "more", false);

        if (request_code == CTL_OK)
            show_page(tail, page); /* advances shown_through_seq, after which the next page begins */

        /* Without --after-seq, the page has the newest messages. So --follow must show only what comes after the
         * channel's last seq, even if the message with that seq is deleted and was not shown. */
        if (request_code == CTL_OK && !flags->has_after_seq)
            tail->shown_through_seq = client_json_u64(page, "last_seq", tail->shown_through_seq);
        client_json_free(page);
        page = NULL;
    }

    buf_done(&path);
    return request_code == CTL_OK ? tail->code : request_code; /* tail->code: a failure to write */
}

/* ---- the stream ----------------------------------------------------------------------------------- */

/* Shows a delete event: as one line for each deleted range, or as one line of JSON, which has all the ranges. */
static void show_delete(struct tail_printer *tail, const struct jvalue *data)
{
    JSON_EACH (range, client_json_find(data, "ranges")) {
        show_gap(tail, &(struct ctl_item){client_json_u64(range, "start_seq", 0), client_json_u64(range, "end_seq", 0),
                                          "deleted", data});
        if (tail->ctl->is_json)
            break;
    }
}

/* Shows the new text of an open message. JSON output has only whole messages, and shows this one when it is closed. */
static void show_append(struct tail_printer *tail, const struct jvalue *data)
{
    struct buf out = BUF_INIT;
    buf_printf(&out, "%8" PRIu64 "  + ", client_json_u64(data, "message_seq", 0));
    client_append_printable(bytes_of_string(client_json_text(data, "text", "")), &out);
    buf_append_string(&out, "\n");
    tail->code = ctl_write_and_free(&out);
}

/* Shows one event of the stream. tail->line has its JSON: {"event":"KIND","id":"...","data":{...}}. The event can be a
 * new message, an edit (the message is shown again), an append or a delete. Other kinds are not shown. */
static void handle_event(struct tail_printer *tail)
{
    struct jvalue *event = NULL;
    struct why why = {0};
    if (client_json_read(buf_bytes(&tail->line), &event, &why) != OK) {
        tail->code = ctl_fail(CTL_REFUSED, "an event of the stream is %s", why.text /* "not JSON: ..." */);
        return;
    }

    const char *kind = client_json_text(event, "event", "");
    const struct jvalue *data = client_json_find(event, "data"); /* NULL if missing; nothing is shown then */
    if (strcmp(kind, "message") == 0)
        show_unless_seen(tail, data);
    else if (strcmp(kind, "edit") == 0 && data != NULL)
        write_message(tail, data);
    else if (strcmp(kind, "append") == 0 && data != NULL && !tail->ctl->is_json)
        show_append(tail, data);
    else if (strcmp(kind, "delete") == 0)
        show_delete(tail, data);

    /* If the stream breaks off, read_stream resumes it after this event. */
    snprintf(tail->resume_position, sizeof(tail->resume_position), "%s", client_json_text(event, "id", ""));
    client_json_free(event);
}

/* The callback of the HTTP client for each piece of the stream: collects lines, and handles each as an event.
 * Returns false, which ends the transfer, after an error. */
static bool on_data(struct bytes data, void *arg)
{
    struct tail_printer *tail = arg;
    for (size_t i = 0; i < data.len && tail->code == CTL_OK; i++) {
        if (data.data[i] != '\n') {
            buf_put_u8(&tail->line, data.data[i]);
            continue;
        }
        handle_event(tail);
        buf_clear(&tail->line);
    }
    return tail->code == CTL_OK;
}

/* For --follow: opens the server's stream of the channel's events, and shows them (on_data) until the stream breaks
 * off. A lost connection or a busy server leaves tail->code at CTL_OK, so the caller connects again. Any other error
 * reply is printed, and sets tail->code. */
static void read_stream(struct tail_printer *tail)
{
    struct client_reply reply;
    struct buf path = BUF_INIT;
    struct why why = {0};
    client_reply_init(&reply);

    ctl_channel_path(&tail->channel, "/messages:tail", &path);

    /* Tell the server where to start. Each page of stored messages and each event comes with a position, and the latest
     * one goes into the header Last-Event-ID. Without a position, start after the last message shown. */
    if (tail->resume_position[0] == '\0')
        client_url_append_query_u64(&path, "after_seq", tail->shown_through_seq);
    append_consistency_parameter(tail, &path);

    const struct client_request request = {.method = CLIENT_GET,
                                           .path = buf_string(&path),
                                           .accept = "application/x-ndjson",
                                           .last_event_id =
                                               tail->resume_position[0] != '\0' ? tail->resume_position : NULL,
                                           .may_repeat = true,
                                           .timeout_ms = CLIENT_NO_LIMIT,
                                           .on_data = on_data,
                                           .arg = tail};

    buf_clear(&tail->line); /* the previous stream may have broken off within a line */
    enum err err = client_call(tail->ctl->client, &request, &reply, &why);
    bool is_refused = err == OK && reply.status >= 400;
    bool is_busy = reply.status == 503 || reply.status == 429;
    if (is_refused && !is_busy) {
        struct buf text = BUF_INIT;
        client_print_problem(reply.status, buf_bytes(&reply.body), &text);
        tail->code = ctl_fail(ctl_code_of_status(reply.status), "%s", buf_string(&text));
        buf_done(&text);
    }

    client_reply_done(&reply);
    buf_done(&path);
}

/* Runs `tail CHANNEL`. With --follow, it connects again whenever the stream breaks off, and returns only on an
 * error. */
int ctl_run_tail(struct ctl *ctl)
{
    struct tail_printer tail = {.ctl = ctl, .line = BUF_INIT};
    struct why why = {0};
    if (ctl_parse_channel(ctl->words[0], &tail.channel, &why) != OK)
        return ctl_fail(CTL_USAGE, "%s", why.text);
    if (ctl->is_json && !ctl->is_ndjson) /* -o json */
        return ctl_fail(CTL_USAGE, "tail writes messages as they come: use -o ndjson");
    if (ctl->flags.has_limit && ctl->flags.limit > LIMIT_MAX)
        return ctl_fail(CTL_USAGE, "--limit of tail is at most %d; use export for more", LIMIT_MAX);
    if (ctl->flags.has_limit && ctl->flags.has_after_seq && ctl->flags.is_following)
        return ctl_fail(CTL_USAGE, "--follow shows all messages after --after-seq, so it takes no --limit");

    int code = show_stored(&tail);
    while (code == CTL_OK && ctl->flags.is_following) {
        read_stream(&tail);
        code = tail.code;
        if (code == CTL_OK)
            ctl_sleep_ms(RETRY_MS);
    }

    buf_done(&tail.line);
    return code;
}
