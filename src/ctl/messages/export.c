/* SPDX-License-Identifier: Apache-2.0 */
/* The commands `export` and `messages export`. They write messages as lines of JSON, which `import`
 * can read (docs/reference/import.md).
 * The export of a channel covers every seq, either as a message or as part of a gap. It stops at the last seq that
 * existed when its first page was read. So it ends even if messages keep arriving, for example from an import of its
 * own output.
 *
 * An import cannot change a message that it has stored, so half of an open message would stop the import of each later
 * export. The export therefore ends before an open message that is the last of its channel, and waits for any other.
 *
 * `export` reads channels page by page, or small ones in groups. The server cannot tell these from other reads, so one request says that an
 * export begins, for the audit log. `messages export` reads one stream of the messages that a selector matches. Each
 * line of that stream has a cursor, with which a new request can continue after that line. */
#include "client/json.h"
#include "client/url.h"
#include "ctl/common/show.h"
#include "ctl/common/users.h"
#include "ctl/messages/export_group.h"
#include "ctl/messages/settings.h"
#include "sys/clock.h"
#include "sys/file.h"
#include "text/jwrite.h"

#include <inttypes.h>
#include <string.h>

enum { PAGE_MESSAGES = 1000, RETRY_MS = 500, WRITE_BYTES = 64 * 1024 };
enum { OPEN_WAIT_MS = 120 * 1000, OPEN_POLL_MS = 200 }; /* the wait outlasts the default lease of a dead writer */

struct export
{
    struct ctl *ctl;         /* borrowed */
    struct file_output file; /* if file.fd is negative, the output goes to stdout */
    struct buf pending;      /* not yet written */
    struct client_progress progress;
    struct buf path, line;
    uint64_t message_count, damaged_count, expired_count;
    uint64_t left_out_count;     /* open messages at the end of their channels */
    uint64_t open_count;         /* messages that were written while open. After the first, no wait is made */
    uint64_t held_channel_count; /* how many of the listed channels are under a legal hold */
    struct export_group group;   /* the listed channels that are not written yet */
    /* The channel that is being exported: */
    const struct ctl_channel *channel; /* borrowed */
    const json_t *listed_description;  /* borrowed; the channel's item in the reply to /v1/channels, or NULL */
    uint64_t expired_by_ms;            /* of the page that is being written; 0: it has none */
    uint64_t to_seq;                   /* the last seq to export; 0: not known yet */
    int code;
};

/* Writes the collected output to the file, or to stdout if there is none. */
static int write_pending(struct export *export)
{
    struct why why = {0};
    int code = CTL_OK;
    jwrite_escape_line_ends(&export->pending, /* start */ 0);
    if (export->file.fd < 0)
        code = ctl_write(buf_bytes(&export->pending));
    else if (file_output_write(&export->file, buf_bytes(&export->pending), &why) != OK)
        code = ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);
    buf_clear(&export->pending);
    return code;
}

/* Adds export->line to the output, which is written in blocks of about WRITE_BYTES. */
static int output_lines(struct export *export)
{
    buf_append_bytes(&export->pending, buf_bytes(&export->line));
    return export->pending.len >= WRITE_BYTES ? write_pending(export) : CTL_OK;
}

/* Ends the line of a message in export->line, adds it to the output, and counts the message. */
static int end_and_output_message(struct export *export)
{
    buf_append_string(&export->line, "\n");
    int code = output_lines(export);
    if (code == CTL_OK)
        export->message_count++;
    return code;
}

/* Starts a new JSON object in export->line, with the type and the id of the channel. */
static void begin_line(struct export *export)
{
    buf_clear(&export->line);
    buf_printf(&export->line, "{\"channel_type\":%u,\"channel_id\":", export->channel->type);
    jwrite_string(&export->line, bytes_of_string(export->channel->id));
}

/* Gets the server's description of the channel that is being exported. The caller frees *ret_channel. */
static int fetch_channel_description(struct export *export, json_t **ret_channel)
{
    buf_clear(&export->path);
    ctl_channel_path(export->channel, "", &export->path);
    if (export->ctl->flags.consistency != NULL)
        client_url_append_query(&export->path, "consistency", export->ctl->flags.consistency);
    return ctl_get(export->ctl, buf_string(&export->path), ret_channel);
}

/* Adds two facts about the channel to the line of its last message or gap, so that an import can restore them. The line
 * is in export->line, and its JSON object is still open.
 *
 * "timestamp" is the time of the channel's last message. It is added only to a gap, since a message has its own.
 * "import_position" exists if the channel was itself filled by an import, and says how far that import has come. */
static int append_channel_state(struct export *export, bool is_gap)
{
    json_t *reply = NULL;

    /* Both facts are in the server's description of the channel. `export --all` already has a description from listing
     * the channels. Reuse it if its last seq is the last seq of the export. Otherwise fetch a new description. */
    bool can_use_listing = jtree_get_u64(export->listed_description, "last_seq", 0) == export->to_seq;
    int code = can_use_listing ? CTL_OK : fetch_channel_description(export, &reply);
    const json_t *description = can_use_listing ? export->listed_description : reply;

    const json_t *import_position = json_object_get(description, "import_position");
    uint64_t time_ms = jtree_get_u64(description, "last_timestamp", 0);

    /* The channel can go on beyond the export, because of --end-seq or new messages. Its last timestamp is then that
     * of a later message, and does not belong to this gap. */
    bool ends_with_this_line = jtree_get_u64(description, "last_seq", 0) == export->to_seq;
    if (is_gap && time_ms != 0 && ends_with_this_line)
        jwrite_member_u64(&export->line, "timestamp", time_ms);
    if (import_position != NULL) {
        jwrite_key(&export->line, "import_position");
        jtree_append(&export->line, import_position);
    }

    json_decref(reply);
    return code;
}

static bool is_open(const struct jvalue *message)
{
    return strcmp(client_json_text(message, "state", ""), "open") == 0;
}

/* Writes a message or a gap of a channel as one line of JSON. arg is the struct export. An error is left in
 * export->code, and later calls then do nothing. */
static void write_item(const struct ctl_item *item, void *arg)
{
    struct export *export = arg;
    struct buf *line = &export->line;
    if (export->code != CTL_OK)
        return;

    begin_line(export);
    if (item->gap == NULL) {
        export->open_count += is_open(item->json);
        /* A message: begin_line has opened an object that names the channel. Copy the message's members into it. */
        buf_append_string(line, ",");
        buf_append(line, item->json->raw.data + 1, item->json->raw.len - 2); /* without the braces */
    } else {
        /* A gap: its seqs are "deleted", "skipped" (never used) or "damaged" (unreadable). The export format has only
         * the first two kinds, so damaged seqs are written as skipped. Count them, so that the command can report the
         * loss. */
        if (strcmp(item->gap, "damaged") == 0)
            export->damaged_count += item->end + 1 - item->start;
        buf_printf(line, ",\"%s\":{\"start_seq\":%" PRIu64 ",\"end_seq\":%" PRIu64 "}",
                   strcmp(item->gap, "deleted") == 0 ? "deleted_range" : "skipped_range", item->start, item->end);
        if (strcmp(item->gap, "deleted") == 0 && export->expired_by_ms != 0)
            jwrite_member_u64(line, "expired_before", export->expired_by_ms);
    }

    if (item->end == export->to_seq)
        export->code = append_channel_state(export, /* is_gap */ item->gap != NULL);
    if (export->code != CTL_OK)
        return;

    buf_append_string(line, "}");
    if (item->gap == NULL) {
        export->code = end_and_output_message(export);
    } else {
        buf_append_string(line, "\n");
        export->code = output_lines(export);
    }
}

/* Builds the path of the next page in export->path. to_seq 0 means no upper bound. */
static void make_page_path(struct export *export, const struct ctl_channel *channel, uint64_t from_seq, uint64_t to_seq)
{
    const struct ctl_flags *flags = &export->ctl->flags;
    buf_clear(&export->path);
    ctl_channel_path(channel, "/messages", &export->path);
    client_url_append_query_u64(&export->path, "start_seq", from_seq);
    client_url_append_query_u64(&export->path, "limit", PAGE_MESSAGES);
    if (to_seq != 0)
        client_url_append_query_u64(&export->path, "end_seq", to_seq);
    if (flags->consistency != NULL)
        client_url_append_query(&export->path, "consistency", flags->consistency);
}

/* Reads an open message until it has ended or --wait is over, and writes what is then at its seq. */
static void write_when_ended(struct export *export, uint64_t seq)
{
    const struct ctl_flags *flags = &export->ctl->flags;
    uint64_t end_ms = clock_mono_ms() + (flags->has_wait ? flags->wait_ms : OPEN_WAIT_MS);
    struct jvalue *page = NULL;
    make_page_path(export, export->channel, seq, seq);
    for (;;) {
        export->code = ctl_get_messages(export->ctl, buf_string(&export->path), &page);
        if (!is_open(client_json_first(client_json_find(page, "messages"))) || clock_mono_ms() >= end_ms)
            break;
        client_json_free(page);
        page = NULL;
        ctl_sleep_ms(OPEN_POLL_MS);
    }

    uint64_t outer_expired_by_ms = export->expired_by_ms;
    export->expired_count += client_json_u64(page, "expired_count", 0);
    export->expired_by_ms = client_json_u64(page, "expired_before", 0);
    if (ctl_each_seq(page, seq, write_item, export) == seq) /* the channel was forgotten meanwhile */
        write_item(&(struct ctl_item){.start = seq, .end = seq, .gap = "deleted"}, export);
    export->expired_by_ms = outer_expired_by_ms;
    client_json_free(page);
}

/* Lowers export->to_seq if that message is open, before the page is written. An item of the page must precede it,
 * because the last line of a channel carries the channel's state. */
static void end_before_open_message(struct export *export, const struct jvalue *page, uint64_t from_seq)
{
    if (export->ctl->flags.has_to_seq || export->to_seq <= from_seq)
        return;
    JSON_EACH (message, client_json_find(page, "messages"))
        if (message->next == NULL && is_open(message) && client_json_u64(message, "message_seq", 0) == export->to_seq) {
            export->to_seq--;
            export->left_out_count++;
        }
}

/* The callback for each message or gap of a page. arg is the struct export. */
static void export_item(const struct ctl_item *item, void *arg)
{
    struct export *export = arg;
    if (export->code != CTL_OK || item->start > export->to_seq)
        return;
    if (item->gap == NULL && is_open(item->json) && export->open_count == 0)
        write_when_ended(export, item->start);
    else
        write_item(item, export);
}

/* Like export_item, for a channel whose gaps are all deleted. */
static void export_item_of_whole(const struct ctl_item *item, void *arg)
{
    export_item(item->gap == NULL ? item : &(struct ctl_item){item->start, item->end, .gap = "deleted"}, arg);
}

/* Writes the messages and gaps of a channel that its group has read. */
static int export_whole(struct export *export, const struct jvalue *whole)
{
    export->to_seq = client_json_u64(whole, "last_seq", 0);
    end_before_open_message(export, whole, /* from_seq */ 1);
    uint64_t next_seq = ctl_each_seq(whole, /* next_seq */ 1, export_item_of_whole, export);
    if (next_seq <= export->to_seq)
        write_item(&(struct ctl_item){.start = next_seq, .end = export->to_seq, .gap = "deleted"}, export);
    client_progress_set(&export->progress, export->message_count);
    return export->code;
}

/* Writes the limits of a channel, and then its messages and gaps: from `whole`, or if that is NULL, page by page. */
static int export_channel(struct export *export, const struct ctl_channel *channel, const struct jvalue *whole)
{
    const struct ctl_flags *flags = &export->ctl->flags;
    uint64_t from_seq = flags->has_from_seq ? flags->from_seq : 1;
    export->channel = channel;
    export->expired_by_ms = 0;
    export->to_seq = flags->has_to_seq ? flags->to_seq : 0;

    /* The limits come first, because an import must let the channel override the rules before they delete a message. */
    buf_clear(&export->line);
    export->code = ctl_export_limits(export->ctl, channel, export->listed_description, &export->line);
    if (export->code == CTL_OK)
        export->code = output_lines(export);
    if (whole != NULL)
        return export_whole(export, whole);

    export->ctl->begins_export = !flags->is_all; /* with --all, the list of channels has said it */
    for (bool has_next_page = true; export->code == CTL_OK && has_next_page;) {
        /* If the request fails, `page` stays NULL, which reads as an empty last page. */
        struct jvalue *page = NULL;
        make_page_path(export, channel, from_seq, export->to_seq);
        export->code = ctl_get_messages(export->ctl, buf_string(&export->path), &page);

        /* Each page reports the last seq of the whole channel. to_seq (0: not set yet) takes that value from the first
         * page, unless --end-seq is lower. */
        uint64_t last_seq = client_json_u64(page, "last_seq", 0);
        if (export->to_seq == 0 || export->to_seq > last_seq)
            export->to_seq = last_seq;
        end_before_open_message(export, page, from_seq);

        export->expired_count += client_json_u64(page, "expired_count", 0);
        export->expired_by_ms = client_json_u64(page, "expired_before", 0);

        /* next_seq is the first seq after the page. */
        uint64_t next_seq = ctl_each_seq(page, from_seq, export_item, export);
        has_next_page = client_json_bool(page, "more", false);
        if (has_next_page && next_seq == from_seq)
            export->code =
                ctl_fail(CTL_REFUSED, "a page of %u/%s is empty, but not the last", channel->type, channel->id);

        /* A channel can jump over seqs, for example after a restore from a backup. A page lists nothing for these
         * unused seqs. If they come at the end of the export, write them as a "skipped" gap, so that the export covers
         * every seq. */
        if (!has_next_page && next_seq <= export->to_seq)
            write_item(&(struct ctl_item){.start = next_seq, .end = export->to_seq, .gap = "skipped"}, export);

        has_next_page = has_next_page && next_seq <= export->to_seq;
        from_seq = next_seq;
        client_json_free(page);
        client_progress_set(&export->progress, export->message_count);
    }
    return export->code;
}

/* Exports the channel of an item of the reply to /v1/channels. */
static int export_listed_channel(const json_t *listed, const struct jvalue *whole, void *arg)
{
    struct export *export = arg;
    const struct ctl_channel channel = {(uint8_t)jtree_get_u64(listed, "channel_type", 0),
                                        jtree_get_text(listed, "channel_id", "")};
    export->listed_description = listed;
    export->held_channel_count += jtree_get_bool(listed, "held", false);
    return export_channel(export, &channel, whole);
}

/* The callback for each item of the reply to /v1/channels. A group can read only whole channels, and linearizably. */
static int add_listed_channel(const json_t *listed, void *arg)
{
    struct export *export = arg;
    const struct ctl_flags *flags = &export->ctl->flags;
    if (flags->consistency != NULL || flags->has_from_seq || flags->has_to_seq)
        return export_listed_channel(listed, /* whole */ NULL, export);

    bool is_full = export_group_add(&export->group, listed);
    return is_full ? export_group_visit(export->ctl, &export->group, export_listed_channel, export) : CTL_OK;
}

/* Exports each channel that --channel-type and --channel-prefix select. */
static int export_matching_channels(struct export *export)
{
    const struct ctl_flags *flags = &export->ctl->flags;
    struct buf path = BUF_INIT;
    buf_append_string(&path, "/v1/channels");
    if (flags->channel_prefix != NULL)
        client_url_append_query(&path, "channel_prefix", flags->channel_prefix);
    if (flags->has_channel_type)
        client_url_append_query_u64(&path, "channel_type", flags->channel_type);

    export->ctl->begins_export = true;
    int code = ctl_each_list_item(export->ctl, buf_string(&path), "channels", /* limit */ UINT64_MAX,
                                  add_listed_channel, export, /* ret_has_more_items */ NULL);
    if (code == CTL_OK)
        code = export_group_visit(export->ctl, &export->group, export_listed_channel, export);
    export_group_done(&export->group);
    buf_done(&path);
    return code;
}

/* Implements `export --all`: exports the channels that --channel-type and --channel-prefix select. Without these flags,
 * it exports the whole cluster, including the legal holds, retention rules and blocked users. */
static int export_all(struct export *export)
{
    const struct ctl_flags *flags = &export->ctl->flags;
    bool is_whole_cluster = flags->channel_prefix == NULL && !flags->has_channel_type;

    /* The holds come first, so that an import sets them before the messages that they protect can expire. If the user
     * is not allowed to read holds, the export goes on without them. */
    bool are_holds_denied = false;
    int code = is_whole_cluster ? ctl_export_holds(export->ctl, &export->line, &are_holds_denied) : CTL_OK;
    if (code == CTL_OK)
        code = output_lines(export); /* the holds, if any */

    if (code == CTL_OK)
        code = export_matching_channels(export);

    bool lacks_holds = !is_whole_cluster || are_holds_denied;
    if (code == CTL_OK && lacks_holds && export->held_channel_count > 0)
        ctl_notice("the export lacks the legal holds of %s (%s): set them before you import it",
                   client_plural(export->held_channel_count, "channel").text,
                   is_whole_cluster ? "reading them needs the role admin" : "only an export of all channels has them");

    if (code == CTL_OK && !is_whole_cluster && ctl_has_marks(export->ctl))
        ctl_notice("only an export of all channels says whom you have erased: erase them again in a copy, before you "
                   "import older history there");
    if (code != CTL_OK || !is_whole_cluster)
        return code;
    buf_clear(&export->line);
    code = ctl_export_settings(export->ctl, &export->line);
    return code == CTL_OK ? output_lines(export) : code;
}

/* Initializes *export, and opens --file if it is given. close_output must follow, also after an error. */
static int open_output(struct export *export, struct ctl *ctl)
{
    struct why why = {0};
    *export = (struct export){.ctl = ctl, .file.fd = -1};
    if (ctl->flags.file != NULL && file_output_open(ctl->flags.file, 0600, &export->file, &why) != OK)
        return ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);
    client_progress_start(&export->progress, "export", "messages", /* total */ 0, ctl->flags.is_quiet);
    return CTL_OK;
}

/* Ends an export whose result so far is `code`, and frees its buffers. An output file is kept only if code is CTL_OK.
 * Returns code, or the error of a failed write. */
static int close_output(struct export *export, int code)
{
    struct why why = {0};

    /* Write the buffered lines. After an error, do so only for standard output (fd < 0), since a file is discarded. */
    if (code == CTL_OK)
        code = write_pending(export);
    else if (export->file.fd < 0)
        (void)write_pending(export);

    if (code == CTL_OK && export->file.fd >= 0 && file_output_commit(&export->file, &why) != OK)
        code = ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);
    file_output_abort(&export->file); /* does nothing after a commit */

    buf_done(&export->pending);
    if (code == CTL_OK)
        client_progress_end(&export->progress, export->message_count);
    if (code == CTL_OK && export->expired_count > 0)
        ctl_notice("left out %s whose time is over, although the server has not deleted them yet",
                   client_plural(export->expired_count, "message").text);
    if (code == CTL_OK && export->left_out_count > 0)
        ctl_notice("left out %s that a writer has not finished",
                   client_plural(export->left_out_count, "open message").text);
    if (code == CTL_OK && export->open_count > 0)
        ctl_notice("the export has %s, which an import stores as stopped, and no later import can complete",
                   client_plural(export->open_count, "open message").text);
    buf_done(&export->path);
    buf_done(&export->line);
    return code;
}

/* `export CHANNEL` and `export --all`. If the server cannot read some messages, the export is written without them, and
 * the command then fails, so that the loss is noticed. */
int ctl_run_export(struct ctl *ctl)
{
    struct ctl_channel channel;
    struct export export;
    struct why why = {0};
    bool has_channel = ctl->words_count == 1;
    if (has_channel == ctl->flags.is_all) /* both or neither */
        return ctl_fail(CTL_USAGE, "give a channel or --all");
    if (has_channel && (ctl->flags.has_channel_type || ctl->flags.channel_prefix != NULL))
        return ctl_fail(CTL_USAGE, "--channel-type and --channel-prefix need --all, not a channel");
    if (has_channel && ctl_parse_channel(ctl->words[0], &channel, &why) != OK)
        return ctl_fail(CTL_USAGE, "%s", why.text);

    int code = open_output(&export, ctl);
    if (code == CTL_OK)
        code = has_channel ? export_channel(&export, &channel, /* whole */ NULL) : export_all(&export);
    code = close_output(&export, code);

    if (code == CTL_OK && export.damaged_count > 0)
        code = ctl_fail(CTL_REFUSED, "the export lacks at least %s, whose stored data is damaged",
                        client_plural(export.damaged_count, "message").text);
    return code;
}

/* ---- messages export ------------------------------------------------------------------------------------ */

/* The state of an export that the server streams: one message per line, and the totals at the end. */
struct export_download {
    struct export export;
    struct buf partial_line, cursor; /* cursor: where to resume, from the last message written */
    struct buf selector;             /* the selector as JSON */
    uint64_t reported_count;         /* the number of messages, according to the server's last line */
    bool has_received_data, has_final_line;
    int code;
};

/* Writes a message of the stream, without the member `cursor`, which is only for resuming. */
static int write_streamed(struct export_download *stream, const struct jvalue *message)
{
    struct buf *line = &stream->export.line;
    buf_clear(line);

    buf_append_string(line, "{");
    JSON_EACH (member, message) {
        if (bytes_is_equal(member->key, bytes_of_string("cursor")))
            continue;
        jwrite_comma(line);
        jwrite_string(line, member->key);
        buf_append_string(line, ":");
        buf_append_bytes(line, member->raw);
    }

    buf_append_string(line, "}");
    return end_and_output_message(&stream->export);
}

/* Handles a line of the stream: a message with its cursor, or the last line, which has the total. */
static int handle_stream_line(struct export_download *stream, struct bytes line)
{
    struct jvalue *root = NULL;
    struct why why = {0};
    int code = CTL_OK;
    if (client_json_read(line, &root, &why) != OK)
        return ctl_fail(CTL_REFUSED, "a line of the export is %s", why.text);

    const char *cursor = client_json_text(root, "cursor", NULL);
    if (client_json_bool(root, "done", false)) {
        stream->has_final_line = true;
        stream->export.expired_count = client_json_u64(root, "expired_count", 0);
        stream->reported_count = client_json_u64(root, "message_count", 0);
        json_t *totals = NULL;
        if (jtree_parse(line, &totals, &why) == OK)
            ctl_report_unmatched(stream->export.ctl, totals);
        else
            code = ctl_fail(CTL_REFUSED, "the last line of the export is %s", why.text);
        json_decref(totals);
    } else if (cursor == NULL) {
        code = ctl_fail(CTL_REFUSED, "a line of the export has no cursor");
    } else {
        code = write_streamed(stream, root);
        buf_clear(&stream->cursor);
        buf_append_string(&stream->cursor, cursor);
    }

    client_json_free(root);
    return code;
}

/* The callback of the HTTP client for each piece of the stream: collects lines, and handles each complete one.
 * Returns false, which ends the transfer, after an error. */
static bool on_data(struct bytes data, void *arg)
{
    struct export_download *stream = arg;
    stream->has_received_data = true;

    while (data.len > 0 && stream->code == CTL_OK) {
        const uint8_t *newline = memchr(data.data, '\n', data.len);
        size_t len = newline != NULL ? (size_t)(newline - data.data) : data.len;
        size_t used = len + (newline != NULL);
        buf_append(&stream->partial_line, data.data, len);
        data = bytes_of(data.data + used, data.len - used);
        if (newline == NULL)
            break;
        stream->code = handle_stream_line(stream, buf_bytes(&stream->partial_line));
        buf_clear(&stream->partial_line);
    }

    client_progress_set(&stream->export.progress, stream->export.message_count);
    return stream->code == CTL_OK;
}

/* Sends one request of `messages export`, which resumes at stream->cursor if there is one. on_data writes the messages
 * as they arrive. There are three outcomes:
 * - The export is complete: returns true, and on_data has set stream->has_final_line.
 * - The connection has failed, or the server is busy: returns true, so that the caller can retry. *problem has the text
 *   to print if it gives up.
 * - Any other error: prints it, sets stream->code, and returns false. */
static bool read_stream(struct export_download *stream, struct buf *problem)
{
    struct export *export = &stream->export;
    struct client_reply reply;
    struct why why = {.text = "the reply ended early"}; /* client_call replaces this text if it fails */
    client_reply_init(&reply);

    buf_clear(&export->path);
    buf_append_string(&export->path, "/v1/messages:export");
    if (stream->cursor.len > 0)
        client_url_append_query(&export->path, "cursor", buf_string(&stream->cursor));
    const struct client_request request = {.method = CLIENT_POST,
                                           .path = buf_string(&export->path),
                                           .content_type = "application/json",
                                           .body = buf_bytes(&stream->selector),
                                           .accept = "application/x-ndjson",
                                           .may_repeat = true,
                                           .timeout_ms = CLIENT_NO_LIMIT,
                                           .on_data = on_data,
                                           .arg = stream};

    buf_clear(&stream->partial_line); /* the previous stream may have broken in the middle of a line */
    buf_clear(problem);
    enum err err = client_call(export->ctl->client, &request, &reply, &why);

    bool is_refused = err == OK && reply.status >= 400;
    if (is_refused)
        client_print_problem(reply.status, buf_bytes(&reply.body), problem);
    else
        buf_append_string(problem, why.text);

    bool is_busy = reply.status == 503 || reply.status == 429;
    bool is_unfinished = stream->code == CTL_OK && !stream->has_final_line;
    if (is_unfinished && is_refused && !is_busy)
        stream->code = ctl_fail(ctl_code_of_status(reply.status), "%s", buf_string(problem));

    client_reply_done(&reply);
    return stream->code == CTL_OK;
}

/* Runs the export, and resumes it whenever the stream breaks. Gives up if no new message has arrived for --timeout. */
static int run_stream(struct export_download *stream)
{
    struct export *export = &stream->export;
    struct buf problem = BUF_INIT;
    uint64_t last_message_ms = clock_mono_ms();
    for (;;) {
        uint64_t messages_before = export->message_count;
        bool has_fatal_error = !read_stream(stream, &problem);
        if (has_fatal_error || stream->has_final_line)
            break;

        uint64_t now_ms = clock_mono_ms();
        if (export->message_count > messages_before)
            last_message_ms = now_ms;

        /* Retries are for an export that was interrupted. If no server has sent any data, fail at once. */
        bool has_stalled = now_ms - last_message_ms > export->ctl->flags.timeout_ms;
        if (!stream->has_received_data || has_stalled) {
            stream->code = ctl_fail(CTL_UNREACHABLE, "%s", buf_string(&problem));
            break;
        }
        ctl_sleep_ms(RETRY_MS);
    }
    buf_done(&problem);

    /* The last line of the stream has told how many messages the server sent. Exactly as many must have been
     * written. */
    if (stream->code == CTL_OK && stream->reported_count != export->message_count)
        stream->code = ctl_fail(CTL_REFUSED, "the server has sent %s, not %" PRIu64,
                                client_plural(stream->reported_count, "message").text, export->message_count);
    return stream->code;
}

/* `messages export`: writes the messages that the flags select, from all channels, to --file or to stdout. */
int ctl_run_messages_export(struct ctl *ctl)
{
    json_t *selector = NULL;
    int code = ctl_build_selector(ctl, &selector);
    if (code != CTL_OK)
        return code;

    struct export_download stream = {.code = CTL_OK};
    jtree_append_take(&stream.selector, selector); /* serializes and frees it */
    code = open_output(&stream.export, ctl);
    if (code == CTL_OK)
        code = run_stream(&stream);
    code = close_output(&stream.export, code);

    if (code != CTL_OK && stream.has_received_data)
        (void)ctl_fail(code, "the export is incomplete: it has %s",
                       client_plural(stream.export.message_count, "message").text);

    buf_done(&stream.partial_line);
    buf_done(&stream.cursor);
    buf_done(&stream.selector);
    return code;
}
