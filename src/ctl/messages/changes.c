/* SPDX-License-Identifier: Apache-2.0 */
/* The command `changes`: shows the change feed of all matching channels. With --follow, a broken stream is resumed at
 * the last cursor, so nothing is lost, but some events can be shown twice. A server that cannot read some slots may be
 * cut off from the cluster, so the command then switches to the next server. */
#include <inttypes.h>
#include <string.h>

#include "client/json.h"
#include "client/url.h"
#include "ctl/common/show.h"
#include "sys/clock.h"

enum { RETRY_MS = 1000, SWITCH_INTERVAL_MS = 5000 };

struct feed_printer {
    struct ctl *ctl;
    struct buf cursor;             /* the last cursor received; empty: none yet */
    struct buf line;               /* incomplete line of the stream */
    bool is_finished;              /* the feed has caught up, and --follow is not given */
    size_t unavailable_slot_count; /* how many slots the server cannot read; if not 0, switch servers */
    /* Do not switch servers again before this time. The slots may be unavailable on all servers, and the other slots
     * must still make progress. */
    uint64_t no_switch_before_ms;
    int code;
};

/* Appends an event as a line for people: its channel, and then its deleted ranges or its message. An event without a
 * channel is shown as JSON. */
static void append_event(const struct ctl *ctl, const char *kind, const struct jvalue *data, struct buf *out)
{
    const struct jvalue *ranges = client_json_find(data, "ranges");
    buf_printf(out, "%-8s ", kind);
    if (client_json_find(data, "channel_id") == NULL) {
        if (data != NULL)
            buf_append_bytes(out, data->raw);
        return;
    }

    buf_printf(out, "%" PRIu64 "/%s  ", client_json_u64(data, "channel_type", 0),
               client_json_text(data, "channel_id", ""));
    if (ranges != NULL) {
        JSON_EACH (range, ranges) {
            buf_append_string(out, range == ranges->first ? "" : " ");
            ctl_append_range(client_json_u64(range, "start_seq", 0), client_json_u64(range, "end_seq", 0), out);
        }
        return;
    }

    buf_printf(out, "%" PRIu64 "  %s  ", client_json_u64(data, "message_seq", 0),
               client_json_text(data, "from_uid", ""));
    ctl_append_payload(data, ctl->flags.is_wide, out);
}

/* Writes one event to stdout: its line of the stream for NDJSON, or else a line for people. Returns an exit code. */
static int show_event(const struct feed_printer *printer, const char *kind, const struct jvalue *data)
{
    struct buf out = BUF_INIT, text = BUF_INIT;
    if (printer->ctl->is_ndjson) {
        buf_append_bytes(&out, buf_bytes(&printer->line));
    } else {
        append_event(printer->ctl, kind, data, &text);
        client_append_printable(buf_bytes(&text), &out);
    }

    buf_done(&text);
    buf_put_u8(&out, '\n');
    return ctl_write_and_free(&out);
}

/* Parses and prints the event in printer->line, and leaves any error in printer->code. A `cursor` event updates the
 * printer's position in the feed, and is printed only with -o ndjson. */
static void handle_event(struct feed_printer *printer)
{
    struct jvalue *event = NULL;
    struct why why = {0};
    if (client_json_read(buf_bytes(&printer->line), &event, &why) != OK) {
        printer->code = ctl_fail(CTL_REFUSED, "an event of the stream is %s", why.text);
        return;
    }

    const char *kind = client_json_text(event, "event", "");
    const struct jvalue *data = client_json_find(event, "data");
    bool is_cursor = strcmp(kind, "cursor") == 0;
    if (is_cursor) {
        buf_clear(&printer->cursor);
        buf_append_string(&printer->cursor, client_json_text(data, "cursor", ""));
        printer->is_finished = !printer->ctl->flags.is_following && client_json_bool(data, "caught_up", false);

        if (clock_mono_ms() >= printer->no_switch_before_ms)
            printer->unavailable_slot_count = client_json_count(client_json_find(data, "unavailable_slots"));
    }

    if (!is_cursor || printer->ctl->is_ndjson)
        printer->code = show_event(printer, kind, data);
    client_json_free(event);
}

/* Returns whether the current stream should be read further. */
static bool should_continue(const struct feed_printer *printer)
{
    return printer->code == CTL_OK && !printer->is_finished && printer->unavailable_slot_count == 0;
}

/* The callback of the HTTP client for each piece of the stream: collects lines, and handles each as an event.
 * Returns false to end the transfer. */
static bool on_data(struct bytes data, void *arg)
{
    struct feed_printer *printer = arg;
    for (size_t i = 0; i < data.len && should_continue(printer); i++) {
        if (data.data[i] != '\n') {
            buf_put_u8(&printer->line, data.data[i]);
            continue;
        }
        handle_event(printer);
        buf_clear(&printer->line);
    }
    return should_continue(printer);
}

/* Appends the path of the request for the feed, with the filters of the flags, and the cursor at which to begin. */
static void make_path(struct feed_printer *printer, struct buf *path)
{
    const struct ctl_flags *flags = &printer->ctl->flags;
    buf_append_string(path, "/v1/changes");
    if (flags->has_channel_type)
        client_url_append_query_u64(path, "channel_type", flags->channel_type);
    if (flags->channel_prefix != NULL)
        client_url_append_query(path, "channel_prefix", flags->channel_prefix);
    if (flags->slots != NULL)
        client_url_append_query(path, "slots", flags->slots);

    if (printer->cursor.len > 0)
        client_url_append_query(path, "cursor", buf_string(&printer->cursor));
    else if (flags->is_from_start)
        client_url_append_query(path, "from", "start");
}

/* Makes the next request go to another server, because this one cannot read some slots. */
static void switch_server(struct feed_printer *printer, const char *server)
{
    ctl_notice("%s cannot read %zu of the slots; connecting again", server, printer->unavailable_slot_count);
    client_skip_server(printer->ctl->client);
    printer->no_switch_before_ms = clock_mono_ms() + SWITCH_INTERVAL_MS;
    printer->unavailable_slot_count = 0;
}

/* Sends one request for the feed, whose events on_data prints until the stream ends. Sets printer->code if the command
 * must fail. Otherwise the caller calls again, until printer->is_finished is set. */
static void read_stream(struct feed_printer *printer)
{
    struct client_reply reply;
    struct buf path = BUF_INIT, text = BUF_INIT;
    struct why why = {0};
    client_reply_init(&reply);
    make_path(printer, &path);

    const struct client_request request = {.method = CLIENT_GET,
                                           .path = buf_string(&path),
                                           .accept = "application/x-ndjson",
                                           .may_repeat = true,
                                           .timeout_ms = CLIENT_NO_LIMIT,
                                           .on_data = on_data,
                                           .arg = printer};

    buf_clear(&printer->line); /* the previous stream may have broken in the middle of a line */
    enum err err = client_call(printer->ctl->client, &request, &reply, &why);

    /* An HTTP error or a broken stream ends the command, except that --follow retries after a busy server or a broken
     * stream. The stream does not count as broken if on_data has stopped it after an error or the last event. */
    bool follows = printer->ctl->flags.is_following;
    bool is_refused = err == OK && reply.status >= 400;
    bool is_busy = reply.status == 503 || reply.status == 429;
    bool has_broken_off = err != OK && printer->code == CTL_OK && !printer->is_finished;
    if (is_refused && (!follows || !is_busy)) {
        client_print_problem(reply.status, buf_bytes(&reply.body), &text);
        printer->code = ctl_fail(ctl_code_of_status(reply.status), "%s", buf_string(&text));
    } else if (has_broken_off && !follows) {
        printer->code = ctl_fail(ctl_code_of_error(err), "%s", why.text);
    }

    if (printer->unavailable_slot_count > 0)
        switch_server(printer, reply.server);

    client_reply_done(&reply);
    buf_done(&text);
    buf_done(&path);
}

/* `changes`: prints events until the feed has caught up with the present, or without end with --follow. If a stream
 * ends before that without a fatal error, opens another. */
int ctl_run_changes(struct ctl *ctl)
{
    struct feed_printer printer = {.ctl = ctl, .cursor = BUF_INIT, .line = BUF_INIT};
    if (ctl->is_json && !ctl->is_ndjson)
        return ctl_fail(CTL_USAGE, "changes writes events as they come: use -o ndjson");
    if (ctl->flags.cursor != NULL && (ctl->flags.is_from_start || ctl->flags.cursor[0] == '\0'))
        return ctl_fail(CTL_USAGE, "--cursor must not be empty, and cannot be combined with --from-start");

    if (ctl->flags.cursor != NULL)
        buf_append_string(&printer.cursor, ctl->flags.cursor);
    read_stream(&printer);
    while (printer.code == CTL_OK && !printer.is_finished) {
        ctl_sleep_ms(RETRY_MS);
        read_stream(&printer);
    }

    /* End with the cursor, from which a later run can continue. With -o ndjson, the cursor events have shown it. */
    if (printer.code == CTL_OK && !ctl->is_ndjson) {
        struct buf out = BUF_INIT;
        buf_append_string(&out, "cursor   ");
        client_append_printable(buf_bytes(&printer.cursor), &out);
        buf_put_u8(&out, '\n');
        printer.code = ctl_write_and_free(&out);
    }

    buf_done(&printer.cursor);
    buf_done(&printer.line);
    return printer.code;
}
