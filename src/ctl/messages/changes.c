/* SPDX-License-Identifier: Apache-2.0 */
/* The command `changes`: shows the change feed of all matching channels. When the stream breaks off, it is resumed
 * at the last cursor, so nothing is lost, but some events can be shown twice. A server that cannot read some slots
 * may be cut off from the cluster, so the command then switches to the next server. */
#include <string.h>

#include "client/json.h"
#include "client/url.h"
#include "ctl/common/show.h"
#include "sys/clock.h"

enum { RETRY_MS = 1000, LEAVE_EVERY_MS = 5000 };

struct feed_printer {
    struct ctl *ctl;
    struct buf cursor;  /* the last cursor received; empty: none yet */
    struct buf line;    /* incomplete line of the stream */
    bool is_over;       /* the feed has caught up, and --follow is not given */
    size_t unavailable; /* number of slots that the server cannot read; if not 0, switch servers */
    /* Do not switch servers again before this time. The slots may be unavailable on all servers, and the other slots
     * must still make progress. */
    uint64_t stay_until_ms;
    int code;
};

static void print_event(const struct ctl *ctl, const char *kind, const struct jvalue *data, struct buf *out)
{
    const struct jvalue *ranges = client_json_find(data, "ranges");
    buf_printf(out, "%-8s ", kind);
    if (client_json_find(data, "channel_id") == NULL) {
        if (data != NULL)
            buf_append_bytes(out, data->raw);
        return;
    }
    buf_printf(out, "%llu/%s  ", (unsigned long long)client_json_u64(data, "channel_type", 0),
               client_json_text(data, "channel_id", ""));
    if (ranges != NULL) {
        JSON_EACH (range, ranges) {
            buf_append_string(out, range == ranges->first ? "" : " ");
            ctl_print_range(client_json_u64(range, "start_seq", 0), client_json_u64(range, "end_seq", 0), out);
        }
        return;
    }
    buf_printf(out, "%llu  %s  ", (unsigned long long)client_json_u64(data, "message_seq", 0),
               client_json_text(data, "from_uid", ""));
    ctl_print_payload(data, ctl->flags.is_wide, out);
}

static int show_event(const struct feed_printer *changes, const char *kind, const struct jvalue *data)
{
    struct buf out = BUF_INIT, text = BUF_INIT;
    if (changes->ctl->is_ndjson) {
        buf_append_bytes(&out, buf_bytes(&changes->line));
    } else {
        print_event(changes->ctl, kind, data, &text);
        client_append_plain(buf_bytes(&text), &out);
    }
    buf_done(&text);
    buf_put_u8(&out, '\n');
    return ctl_write_take(&out);
}

static void take_event(struct feed_printer *changes)
{
    struct jvalue *event = NULL;
    struct why why = {0};
    if (client_json_read(buf_bytes(&changes->line), &event, &why) != OK) {
        changes->code = ctl_fail(CTL_REFUSED, "an event of the stream is %s", why.text);
        return;
    }
    const char *kind = client_json_text(event, "event", "");
    const struct jvalue *data = client_json_find(event, "data");
    bool is_cursor = strcmp(kind, "cursor") == 0;
    if (is_cursor) {
        buf_clear(&changes->cursor);
        buf_append_string(&changes->cursor, client_json_text(data, "cursor", ""));
        changes->is_over = !changes->ctl->flags.is_following && client_json_bool(data, "caught_up", false);
        if (clock_mono_ms() >= changes->stay_until_ms)
            changes->unavailable = client_json_count(client_json_find(data, "unavailable_slots"));
    }
    if (!is_cursor || changes->ctl->is_ndjson)
        changes->code = show_event(changes, kind, data);
    client_json_free(event);
}

static bool reads_on(const struct feed_printer *changes)
{
    return changes->code == CTL_OK && !changes->is_over && changes->unavailable == 0;
}

static bool on_data(struct bytes data, void *arg)
{
    struct feed_printer *changes = arg;
    for (size_t i = 0; i < data.len && reads_on(changes); i++) {
        if (data.data[i] != '\n') {
            buf_put_u8(&changes->line, data.data[i]);
            continue;
        }
        take_event(changes);
        buf_clear(&changes->line);
    }
    return reads_on(changes);
}

static void make_path(struct feed_printer *changes, struct buf *path)
{
    const struct ctl_flags *flags = &changes->ctl->flags;
    buf_append_string(path, "/v1/changes");
    if (flags->has_channel_type)
        client_url_append_query_u64(path, "channel_type", flags->channel_type);
    if (flags->channel_prefix != NULL)
        client_url_append_query(path, "channel_prefix", flags->channel_prefix);
    if (flags->slots != NULL)
        client_url_append_query(path, "slots", flags->slots);
    if (changes->cursor.len > 0)
        client_url_append_query(path, "cursor", buf_string(&changes->cursor));
    else if (flags->is_from_start)
        client_url_append_query(path, "from", "start");
}

static void leave_server(struct feed_printer *changes, const char *server)
{
    (void)ctl_fail(CTL_OK, "%s cannot read %zu of the slots; connecting again", server, changes->unavailable);
    client_skip_server(changes->ctl->client);
    changes->stay_until_ms = clock_mono_ms() + LEAVE_EVERY_MS;
    changes->unavailable = 0;
}

/* Reads the stream until it ends. Sets changes->code after an error that a retry would not fix. */
static void read_stream(struct feed_printer *changes)
{
    struct client_reply reply;
    struct buf path = BUF_INIT, text = BUF_INIT;
    struct why why = {0};
    client_reply_init(&reply);
    make_path(changes, &path);
    const struct client_request request = {.method = CLIENT_GET,
                                           .path = buf_string(&path),
                                           .accept = "application/x-ndjson",
                                           .may_repeat = true,
                                           .timeout_ms = CLIENT_NO_LIMIT,
                                           .on_data = on_data,
                                           .arg = changes};
    buf_clear(&changes->line);
    enum err err = client_call(changes->ctl->client, &request, &reply, &why);
    bool follows = changes->ctl->flags.is_following;
    if (err == OK && reply.status >= 400 && (!follows || (reply.status != 503 && reply.status != 429))) {
        client_print_problem(reply.status, buf_bytes(&reply.body), &text);
        changes->code = ctl_fail(ctl_code_of_status(reply.status), "%s", buf_string(&text));
    } else if (err != OK && !follows && changes->code == CTL_OK && !changes->is_over) {
        changes->code = ctl_fail(ctl_code_of_error(err), "%s", why.text);
    }
    if (changes->unavailable > 0)
        leave_server(changes, reply.server);
    client_reply_done(&reply);
    buf_done(&text);
    buf_done(&path);
}

int ctl_run_changes(struct ctl *ctl)
{
    struct feed_printer changes = {.ctl = ctl, .cursor = BUF_INIT, .line = BUF_INIT};
    if (ctl->is_json && !ctl->is_ndjson)
        return ctl_fail(CTL_USAGE, "changes writes events as they come: use -o ndjson");
    if (ctl->flags.cursor != NULL && (ctl->flags.is_from_start || ctl->flags.cursor[0] == '\0'))
        return ctl_fail(CTL_USAGE, "--cursor must not be empty, and cannot be combined with --from-start");
    if (ctl->flags.cursor != NULL)
        buf_append_string(&changes.cursor, ctl->flags.cursor);
    for (read_stream(&changes); changes.code == CTL_OK && !changes.is_over; read_stream(&changes))
        ctl_sleep_ms(RETRY_MS);
    if (changes.code == CTL_OK && !ctl->is_ndjson) {
        struct buf out = BUF_INIT;
        buf_append_string(&out, "cursor   ");
        client_append_plain(buf_bytes(&changes.cursor), &out);
        buf_put_u8(&out, '\n');
        changes.code = ctl_write_take(&out);
    }
    buf_done(&changes.cursor);
    buf_done(&changes.line);
    return changes.code;
}
