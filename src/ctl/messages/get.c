/* SPDX-License-Identifier: Apache-2.0 */
/* The command `get`: shows messages, and the gaps between them. A seq is "skipped" if the server lists nothing for it.
 * A restore skips seqs, so that none is used twice. */
#include "base/alloc.h"
#include "base/utf8.h"
#include "client/json.h"
#include "client/url.h"
#include "ctl/common/show.h"
#include "sys/clock.h"
#include "text/base64.h"
#include "text/jwrite.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { SHOWN_PAYLOAD_BYTES = 72, MESSAGES_MAX = 10000 };

void ctl_append_payload(const struct jvalue *message, bool is_wide, struct buf *out)
{
    const struct jvalue *payload = client_json_find(message, "payload");
    bool is_base64 = strcmp(client_json_text(message, "payload_encoding", "utf8"), "base64") == 0;
    struct bytes text = client_json_text_of(payload);
    struct arena arena;
    struct buf json = BUF_INIT;
    arena_init(&arena);

    if (is_base64) {
        (void)base64_decode(text, &arena, &text); /* invalid base64 is shown as it is */
    } else if (payload != NULL && payload->kind != JVALUE_STRING) {
        buf_append_bytes(&json, payload->raw);
        text = buf_bytes(&json);
    }

    /* Binary data is shown only by its size. A long text is cut, but not inside a character. */
    if (!utf8_is_valid(text)) {
        buf_printf(out, "(%s)", client_plural(text.len, "byte").text);
    } else {
        size_t len = text.len;
        if (!is_wide && len > SHOWN_PAYLOAD_BYTES) {
            len = SHOWN_PAYLOAD_BYTES;
            while (len > 0 && (text.data[len] & 0xc0) == 0x80) /* a continuation byte of UTF-8 */
                len--;
        }
        buf_append(out, text.data, len);
        if (len < text.len)
            buf_append_string(out, "...");
    }

    if (client_json_find(message, "edited_at") != NULL)
        buf_append_string(out, " (edited)");
    if (client_json_find(message, "state") != NULL)
        buf_printf(out, " (%s)", client_json_text(message, "state", ""));

    arena_done(&arena);
    buf_done(&json);
}

/* The output collected from all pages, both as a table and as JSON. */
struct get_output {
    struct client_table *table;
    struct buf messages, deleted, damaged; /* items of JSON lists */
    uint64_t message_count, channel_first_seq, channel_last_seq;
    bool is_wide, has_more;
};

/* Adds a message to both forms of the output: the table and the JSON list. */
static void add_message(struct get_output *output, const struct jvalue *message)
{
    struct buf payload = BUF_INIT;
    char time[CLOCK_TEXT_SIZE];
    clock_format(client_json_u64(message, "timestamp", 0), time);
    ctl_append_payload(message, output->is_wide, &payload);

    client_table_addf(output->table, "%" PRIu64, client_json_u64(message, "message_seq", 0));
    client_table_addf(output->table, "%s", time);
    client_table_addf(output->table, "%s", client_json_text(message, "from_uid", ""));
    client_table_add(output->table, buf_bytes(&payload));
    buf_done(&payload);

    jwrite_comma(&output->messages);
    buf_append_bytes(&output->messages, message->raw);
    output->message_count++;
}

static uint64_t start_seq_of(const struct jvalue *item)
{
    return client_json_u64(item, "start_seq", client_json_u64(item, "message_seq", 0));
}

/* For the merge in ctl_each_seq: returns whether `item` comes before `other`. Each is the next item of a list that
 * is sorted by seq, or NULL if its list has ended. */
static bool comes_first(const struct jvalue *item, const struct jvalue *other)
{
    if (other == NULL)
        return true;
    return item != NULL && start_seq_of(item) < start_seq_of(other);
}

uint64_t ctl_each_seq(const struct jvalue *page, uint64_t next_seq,
                      void (*on_item)(const struct ctl_item *item, void *arg), void *arg)
{
    /* The page has three lists, each in the order of seqs. They are merged: `fronts` has the next item of each list. */
    enum { MESSAGES_LIST = 0 };
    static const char *const list_names[] = {[MESSAGES_LIST] = "messages", "deleted", "damaged"};
    const struct jvalue *fronts[ARRAY_LEN(list_names)];
    for (size_t i = 0; i < ARRAY_LEN(list_names); i++)
        fronts[i] = client_json_first(client_json_find(page, list_names[i]));

    for (;;) {
        size_t earliest = 0;
        for (size_t i = 1; i < ARRAY_LEN(list_names); i++)
            if (comes_first(fronts[i], fronts[earliest]))
                earliest = i;
        const struct jvalue *json = fronts[earliest];
        if (json == NULL)
            return next_seq;

        /* Seqs that none of the lists has are reported as skipped. For the other gaps, the name of the list is the
         * kind of gap. */
        uint64_t start = start_seq_of(json), end = client_json_u64(json, "end_seq", start);
        if (next_seq != 0 && start > next_seq)
            on_item(&(struct ctl_item){next_seq, start - 1, /* gap */ "skipped", /* json */ NULL}, arg);
        on_item(&(struct ctl_item){start, end, /* gap */ earliest == MESSAGES_LIST ? NULL : list_names[earliest], json},
                arg);
        next_seq = end + 1;
        fronts[earliest] = json->next;
    }
}

/* Adds a message or a gap to the output. arg is the struct get_output. */
static void add_item(const struct ctl_item *item, void *arg)
{
    struct get_output *output = arg;
    if (item->gap == NULL) {
        add_message(output, item->json);
        return;
    }

    struct buf seqs = BUF_INIT;
    ctl_append_range(item->start, item->end, &seqs);
    client_table_add(output->table, buf_bytes(&seqs));
    client_table_addf(output->table, "-"); /* no time */
    client_table_addf(output->table, "-"); /* no sender */
    client_table_addf(output->table, "(%s)", item->gap);
    buf_done(&seqs);

    /* The JSON repeats the server's items. The server sends no item for skipped seqs, so these appear only in the
     * table. */
    if (item->json != NULL) {
        struct buf *list = strcmp(item->gap, "deleted") == 0 ? &output->deleted : &output->damaged;
        jwrite_comma(list);
        buf_append_bytes(list, item->json->raw);
    }
}

struct pages {
    struct jvalue **items; /* owned */
    size_t count;
};

/* The messages that one argument asks for: those from start to end, or the newest ones if start is 0. */
struct window {
    uint64_t start, end;
    uint64_t limit; /* most messages to get; 0: the server's default */
};

/* Gets the next page of the window, and appends it to pages. */
static int get_page(struct ctl *ctl, const struct ctl_channel *channel, const struct window *window,
                    struct pages *pages)
{
    struct buf path = BUF_INIT;
    struct jvalue *page = NULL;

    ctl_channel_path(channel, "/messages", &path);
    if (window->limit != 0)
        client_url_append_query_u64(&path, "limit", window->limit);
    /* Only the first request names the seqs; later ones continue at the cursor of the previous page. A request with
     * neither returns the newest messages. */
    if (pages->count > 0) {
        const struct jvalue *last = pages->items[pages->count - 1];
        client_url_append_query(&path, "cursor", client_json_text(last, "next_cursor", ""));
    } else if (window->start != 0) {
        client_url_append_query_u64(&path, "start_seq", window->start);
        client_url_append_query_u64(&path, "end_seq", window->end);
    }
    if (ctl->flags.consistency != NULL)
        client_url_append_query(&path, "consistency", ctl->flags.consistency);

    int code = ctl_get_messages(ctl, buf_string(&path), &page);
    if (code == CTL_OK) {
        pages->items = alloc_resize(pages->items, pages->count + 1, sizeof(struct jvalue *));
        pages->items[pages->count++] = page;
    }
    buf_done(&path);
    return code;
}

/* Fetches the messages of the window into `pages`. Without --limit, fetches only one page. With --limit, goes on until
 * it has window.limit messages or there are no more, because the server may return fewer in a page than were asked for.
 * *ret_has_more is set to whether the window has messages that were not fetched. */
static int get_pages(struct ctl *ctl, const struct ctl_channel *channel, struct window window, struct pages *pages,
                     bool *ret_has_more)
{
    int code = CTL_OK;
    bool needs_next_page = true;
    while (code == CTL_OK && needs_next_page) {
        code = get_page(ctl, channel, &window, pages);
        if (code != CTL_OK)
            break;

        const struct jvalue *page = pages->items[pages->count - 1];
        uint64_t count = client_json_count(client_json_find(page, "messages"));
        *ret_has_more = client_json_bool(page, "more", false);
        needs_next_page = *ret_has_more && ctl->flags.has_limit && count < window.limit;
        if (needs_next_page)
            window.limit -= count;
    }
    return code;
}

/* Adds the items of the pages to the output, in the order of their seqs. `has_more` says that the window has more
 * messages than were fetched. */
static void add_pages(const struct pages *pages, struct window window, bool has_more, struct get_output *output)
{
    bool is_newest = window.start == 0;
    uint64_t next_seq = window.start;
    for (size_t i = 0; i < pages->count; i++) {
        /* The newest messages are fetched backwards, so their last page has the lowest seqs. */
        size_t at = is_newest ? pages->count - 1 - i : i;
        next_seq = ctl_each_seq(pages->items[at], next_seq, add_item, output);
    }

    /* There is at least one page, and each page reports the bounds of the whole channel. */
    output->channel_first_seq = client_json_u64(pages->items[0], "first_seq", 0);
    output->channel_last_seq = client_json_u64(pages->items[0], "last_seq", 0);

    /* If the window ends at 20 and the last item is 17, report 18 to 20 as skipped. But do not if fetching has stopped
     * early (has_more), because these seqs may then have messages. The newest messages are fetched from the end, so
     * their end is never missing. */
    uint64_t end_seq = is_newest ? output->channel_last_seq : MIN(window.end, output->channel_last_seq);
    bool reaches_end = is_newest || !has_more;
    bool is_next_seq_known = next_seq != 0; /* false if the newest messages were asked for, and no item came */
    if (reaches_end && is_next_seq_known && next_seq <= end_seq)
        add_item(&(struct ctl_item){.start = next_seq, .end = end_seq, .gap = "skipped"}, output);
    output->has_more |= has_more;
}

/* Fetches the messages with the seqs from start to end, and adds them to the output. If start is 0, fetches the newest
 * messages of the channel instead. */
static int get_range(struct ctl *ctl, const struct ctl_channel *channel, uint64_t start, uint64_t end,
                     struct get_output *output)
{
    /* A command can name several ranges. Together they may show --limit messages, or MESSAGES_MAX by default, so this
     * range gets what the earlier ones have left. The newest messages have another default: window.limit stays 0, which
     * lets the server choose their number. */
    struct window window = {.start = start, .end = end};
    bool is_newest = start == 0;
    if (ctl->flags.has_limit || !is_newest) {
        uint64_t shared_limit = ctl->flags.has_limit ? ctl->flags.limit : MESSAGES_MAX;
        if (output->message_count >= shared_limit) { /* earlier ranges have used it up */
            output->has_more = true;
            return CTL_OK;
        }
        window.limit = shared_limit - output->message_count;
    }

    struct pages pages = {NULL, 0};
    bool has_more = false;
    int code = get_pages(ctl, channel, window, &pages, &has_more);
    if (code == CTL_OK)
        add_pages(&pages, window, has_more, output);

    for (size_t i = 0; i < pages.count; i++)
        client_json_free(pages.items[i]);
    free(pages.items);
    return code;
}

/* Writes the payload of the message at path as it is. */
static int fetch_and_write_payload(struct ctl *ctl, const char *path)
{
    struct client_reply reply;
    client_reply_init(&reply);
    const struct client_request request = {
        .method = CLIENT_GET, .path = path, .accept = "application/octet-stream", .may_repeat = true};
    int code = ctl_call(ctl, &request, &reply);
    if (code == CTL_OK)
        code = ctl_write(buf_bytes(&reply.body));
    client_reply_done(&reply);
    return code;
}

/* Fetches one message by its seq or id, and adds it to the output. With --raw, writes its payload to stdout instead.
 * A missing message is an error here, whereas a range would show a gap. */
static int get_one(struct ctl *ctl, const struct ctl_channel *channel, uint64_t seq, struct get_output *output)
{
    struct buf path = BUF_INIT;
    struct jvalue *message = NULL;
    ctl_message_path(&ctl->flags, channel, seq, &path);
    if (ctl->flags.consistency != NULL)
        client_url_append_query(&path, "consistency", ctl->flags.consistency);

    int code = ctl->flags.is_raw ? fetch_and_write_payload(ctl, buf_string(&path))
                                 : ctl_get_messages(ctl, buf_string(&path), &message);
    if (message != NULL)
        add_message(output, message);

    client_json_free(message);
    buf_done(&path);
    return code;
}

/* Writes the collected messages and gaps to stdout: as JSON, or as a table and a line about the channel. */
static int write_output(struct ctl *ctl, struct get_output *output)
{
    struct buf out = BUF_INIT, json = BUF_INIT;
    buf_printf(&json, "{\"messages\":[%s],\"deleted\":[%s],\"damaged\":[%s],\"more\":%s}",
               buf_string(&output->messages), buf_string(&output->deleted), buf_string(&output->damaged),
               output->has_more ? "true" : "false");

    if (ctl->is_json)
        ctl_append_json(ctl, buf_bytes(&json), "messages", &out);
    else
        client_table_print(output->table, &out);

    /* channel_last_seq is 0 if the channel has never had a message. It also stays 0 for `get CHANNEL SEQ`, which
     * fetches no page. */
    if (!ctl->is_json && output->channel_last_seq != 0) {
        buf_printf(&out, "%s shown; ", client_plural(output->message_count, "message").text);
        if (output->channel_first_seq == 0)
            buf_printf(&out, "the channel is empty, and its last seq is %" PRIu64, output->channel_last_seq);
        else
            buf_printf(&out, "the channel has seq %" PRIu64 " to %" PRIu64, output->channel_first_seq,
                       output->channel_last_seq);
        buf_append_string(&out, output->has_more ? "; for more, use --limit or export\n" : "\n");
    }

    int code = ctl_write_and_free(&out);
    buf_done(&json);
    return code;
}

/* `get CHANNEL [SEQ or START-END ...]`: prints the named messages, or the newest ones if only the channel is given. */
int ctl_run_get(struct ctl *ctl)
{
    static const char *const headings[] = {">SEQ", "TIME", "FROM", "PAYLOAD"};
    struct ctl_channel channel;
    struct why why = {0};
    uint64_t starts[CTL_WORDS_MAX] = {0}, ends[CTL_WORDS_MAX] = {0};
    size_t range_count = ctl->words_count - 1;

    if (ctl_parse_channel(ctl->words[0], &channel, &why) != OK)
        return ctl_fail(CTL_USAGE, "%s", why.text);
    for (size_t i = 0; i < range_count; i++)
        if (ctl_parse_range(ctl->words[i + 1], &starts[i], &ends[i], &why) != OK)
            return ctl_fail(CTL_USAGE, "%s", why.text);

    bool has_id = ctl->flags.client_msg_no != NULL;
    bool is_single_seq = has_id || (range_count == 1 && strchr(ctl->words[1], '-') == NULL);
    if (ctl_check_own_id(&ctl->flags) != CTL_OK)
        return CTL_USAGE;
    if (has_id && range_count != 0)
        return ctl_fail(CTL_USAGE, "give seqs or --client-msg-no, not both");
    if (ctl->flags.is_raw && !is_single_seq)
        return ctl_fail(CTL_USAGE, "--raw needs a SEQ");
    if (ctl->flags.is_raw && ctl->is_json)
        return ctl_fail(CTL_USAGE, "--raw writes the payload as it is, and not JSON");
    if (ctl->flags.has_limit && ctl->flags.limit > MESSAGES_MAX)
        return ctl_fail(CTL_USAGE, "--limit of get is at most %d; use export for more", MESSAGES_MAX);

    struct get_output output = {.table = client_table_new(headings, ARRAY_LEN(headings)),
                                .is_wide = ctl->flags.is_wide || is_single_seq};
    int code = CTL_OK;
    if (is_single_seq)
        code = get_one(ctl, &channel, starts[0], &output);
    else if (range_count == 0)
        code = get_range(ctl, &channel, /* start */ 0, /* end */ 0, &output); /* the newest messages */
    else
        for (size_t i = 0; code == CTL_OK && i < range_count; i++)
            code = get_range(ctl, &channel, starts[i], ends[i], &output);

    /* With --raw, get_one has already written the payload. */
    if (code == CTL_OK && !ctl->flags.is_raw)
        code = write_output(ctl, &output);

    client_table_free(output.table);
    buf_done(&output.messages);
    buf_done(&output.deleted);
    buf_done(&output.damaged);
    return code;
}
