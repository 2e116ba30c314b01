/* SPDX-License-Identifier: Apache-2.0 */
/* The command `get`: shows messages, and the gaps between them. A seq that is neither a message, deleted nor damaged
 * is shown as "skipped". A restore skips seqs, so that none is used twice. */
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

enum { SHOWN_BYTES = 72, GET_MAX = 10000 };

void ctl_print_payload(const struct jvalue *message, bool is_wide, struct buf *out)
{
    const struct jvalue *payload = client_json_find(message, "payload");
    bool is_base64 = strcmp(client_json_text(message, "payload_encoding", "utf8"), "base64") == 0;
    struct bytes text = client_json_text_of(payload);
    struct arena decoded;
    struct buf json = BUF_INIT;
    arena_init(&decoded);

    if (is_base64) {
        (void)base64_decode(text, &decoded, &text);
    } else if (payload != NULL && payload->kind != JVALUE_STRING) {
        buf_append_bytes(&json, payload->raw);
        text = buf_bytes(&json);
    }

    if (!utf8_is_valid(text)) {
        buf_printf(out, "(%s)", client_plural(text.len, "byte").text);
    } else {
        size_t len = text.len;
        if (!is_wide && len > SHOWN_BYTES) {
            len = SHOWN_BYTES;
            while (len > 0 && (text.data[len] & 0xc0) == 0x80)
                len--; /* do not cut a character */
        }
        buf_append(out, text.data, len);
        if (len < text.len)
            buf_append_string(out, "...");
    }

    if (client_json_find(message, "edited_at") != NULL)
        buf_append_string(out, " (edited)");

    arena_done(&decoded);
    buf_done(&json);
}

/* The output collected from all pages, both as a table and as JSON. */
struct got {
    struct client_table *table;
    struct buf messages, deleted, damaged; /* items of JSON lists */
    uint64_t count, first_seq, last_seq;
    bool is_wide, more;
};

static void add_message(struct got *got, const struct jvalue *message)
{
    struct buf payload = BUF_INIT;
    char time[CLOCK_TEXT_SIZE];
    clock_format(client_json_u64(message, "timestamp", 0), time);
    ctl_print_payload(message, got->is_wide, &payload);

    client_table_addf(got->table, "%" PRIu64, client_json_u64(message, "message_seq", 0));
    client_table_addf(got->table, "%s", time);
    client_table_addf(got->table, "%s", client_json_text(message, "from_uid", ""));
    client_table_add(got->table, buf_bytes(&payload));
    buf_done(&payload);

    jwrite_comma(&got->messages);
    buf_append_bytes(&got->messages, message->raw);
    got->count++;
}

/* Returns the first seq of a range, or the seq of a message. */
static uint64_t start_of(const struct jvalue *item)
{
    return client_json_u64(item, "start_seq", client_json_u64(item, "message_seq", 0));
}

/* Returns whether `item` should be taken before `other`. Each is NULL if its list has ended. */
static bool comes_first(const struct jvalue *item, const struct jvalue *other)
{
    if (other == NULL)
        return true;
    return item != NULL && start_of(item) < start_of(other);
}

uint64_t ctl_each_seq(const struct jvalue *page, uint64_t next, void (*on_item)(const struct ctl_item *item, void *arg),
                      void *arg)
{
    /* The page has three lists, each in the order of seqs. They are merged: `heads` has the next item of each list. */
    static const char *const names[] = {"messages", "deleted", "damaged"};
    const struct jvalue *heads[ARRAY_LEN(names)];
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        heads[i] = client_json_first(client_json_find(page, names[i]));

    for (;;) {
        size_t least = 0;
        for (size_t i = 1; i < ARRAY_LEN(names); i++)
            if (comes_first(heads[i], heads[least]))
                least = i;
        const struct jvalue *json = heads[least];
        if (json == NULL)
            return next;

        uint64_t start = start_of(json), end = client_json_u64(json, "end_seq", start);
        if (next != 0 && start > next)
            on_item(&(struct ctl_item){next, start - 1, "skipped", NULL}, arg);
        on_item(&(struct ctl_item){start, end, least == 0 ? NULL : names[least], json}, arg);
        next = end + 1;
        heads[least] = json->next;
    }
}

/* Adds a message or a gap to the output. */
static void add_item(const struct ctl_item *item, void *arg)
{
    struct got *got = arg;
    if (item->gap == NULL) {
        add_message(got, item->json);
        return;
    }

    struct buf seqs = BUF_INIT;
    ctl_print_range(item->start, item->end, &seqs);
    client_table_add(got->table, buf_bytes(&seqs));
    client_table_addf(got->table, "-");
    client_table_addf(got->table, "-");
    client_table_addf(got->table, "(%s)", item->gap);
    buf_done(&seqs);

    /* A skipped gap has no item in the page, and appears only in the table. */
    if (item->json != NULL) {
        struct buf *list = strcmp(item->gap, "deleted") == 0 ? &got->deleted : &got->damaged;
        jwrite_comma(list);
        buf_append_bytes(list, item->json->raw);
    }
}

struct pages {
    struct jvalue **items; /* owned */
    size_t count;
};

/* The messages from start to end, or the newest ones if start is 0. */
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

/* Gets the messages of the window. The server may end a page before the limit if messages are large. Further pages
 * are read only with --limit, because all pages are kept in memory. */
static int get_pages(struct ctl *ctl, const struct ctl_channel *channel, struct window window, struct pages *pages,
                     bool *ret_more)
{
    int code = CTL_OK;
    bool is_wanted = true;
    while (code == CTL_OK && is_wanted) {
        code = get_page(ctl, channel, &window, pages);
        if (code != CTL_OK)
            break;

        const struct jvalue *page = pages->items[pages->count - 1];
        uint64_t count = client_json_count(client_json_find(page, "messages"));
        *ret_more = client_json_bool(page, "more", false);
        is_wanted = *ret_more && ctl->flags.has_limit && count < window.limit;
        if (is_wanted)
            window.limit -= count;
    }
    return code;
}

/* Adds the items of the pages to the output, in the order of their seqs. `more` says that the window has more
 * messages than were fetched. */
static void add_pages(const struct pages *pages, struct window window, bool more, struct got *got)
{
    bool is_newest = window.start == 0;
    uint64_t next = window.start;
    for (size_t i = 0; i < pages->count; i++) {
        /* without a start, the pages were fetched newest first */
        size_t at = is_newest ? pages->count - 1 - i : i;
        next = ctl_each_seq(pages->items[at], next, add_item, got);
    }

    got->first_seq = client_json_u64(pages->items[0], "first_seq", 0);
    got->last_seq = client_json_u64(pages->items[0], "last_seq", 0);

    /* If the pages reach the end of the window, the seqs after the last item were skipped. */
    uint64_t end = is_newest ? got->last_seq : MIN(window.end, got->last_seq);
    bool reaches_end = is_newest || !more;
    if (reaches_end && next != 0 && next <= end)
        add_item(&(struct ctl_item){next, end, "skipped", NULL}, got);
    got->more |= more;
}

/* Adds the messages from start to end to the output, or the newest ones if start is 0. All ranges of the command
 * share one limit. */
static int get_range(struct ctl *ctl, const struct ctl_channel *channel, uint64_t start, uint64_t end, struct got *got)
{
    uint64_t default_limit = start != 0 ? GET_MAX : 0;
    uint64_t limit = ctl->flags.has_limit ? ctl->flags.limit : default_limit;
    struct pages pages = {NULL, 0};
    bool more = false;
    if (limit != 0 && got->count >= limit) {
        got->more = true;
        return CTL_OK;
    }

    const struct window window = {start, end, limit != 0 ? limit - got->count : 0};
    int code = get_pages(ctl, channel, window, &pages, &more);
    if (code == CTL_OK)
        add_pages(&pages, window, more, got);

    for (size_t i = 0; i < pages.count; i++)
        client_json_free(pages.items[i]);
    free(pages.items);
    return code;
}

/* Writes the payload of the message at path as it is. */
static int get_raw(struct ctl *ctl, const char *path)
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

/* Gets one message by its seq. A missing message is an error here, whereas a range would show a gap. */
static int get_one(struct ctl *ctl, const struct ctl_channel *channel, uint64_t seq, struct got *got)
{
    struct buf path = BUF_INIT;
    struct jvalue *message = NULL;
    ctl_channel_path(channel, "/messages", &path);
    buf_printf(&path, "/%" PRIu64, seq);
    if (ctl->flags.consistency != NULL)
        client_url_append_query(&path, "consistency", ctl->flags.consistency);

    int code = ctl->flags.is_raw ? get_raw(ctl, buf_string(&path)) : ctl_get_messages(ctl, buf_string(&path), &message);
    if (message != NULL)
        add_message(got, message);

    client_json_free(message);
    buf_done(&path);
    return code;
}

static int show_got(struct ctl *ctl, struct got *got)
{
    struct buf out = BUF_INIT, json = BUF_INIT;
    buf_printf(&json, "{\"messages\":[%s],\"deleted\":[%s],\"damaged\":[%s],\"more\":%s}", buf_string(&got->messages),
               buf_string(&got->deleted), buf_string(&got->damaged), got->more ? "true" : "false");

    if (ctl->is_json)
        ctl_append_json(ctl, buf_bytes(&json), "messages", &out);
    else
        client_table_print(got->table, &out);
    if (!ctl->is_json && got->last_seq != 0)
        buf_printf(&out, "%s shown; the channel has seq %" PRIu64 " to %" PRIu64 "%s\n",
                   client_plural(got->count, "message").text, got->first_seq, got->last_seq,
                   got->more ? "; for more, use --limit or export" : "");

    int code = ctl_write_take(&out);
    buf_done(&json);
    return code;
}

int ctl_run_get(struct ctl *ctl)
{
    static const char *const heads[] = {">SEQ", "TIME", "FROM", "PAYLOAD"};
    struct ctl_channel channel;
    struct why why = {0};
    uint64_t starts[CTL_WORDS_MAX] = {0}, ends[CTL_WORDS_MAX] = {0};
    size_t ranges = ctl->words_count - 1;

    if (ctl_parse_channel(ctl->words[0], &channel, &why) != OK)
        return ctl_fail(CTL_USAGE, "%s", why.text);
    for (size_t i = 0; i < ranges; i++)
        if (ctl_parse_range(ctl->words[i + 1], &starts[i], &ends[i], &why) != OK)
            return ctl_fail(CTL_USAGE, "%s", why.text);

    bool is_one = ranges == 1 && strchr(ctl->words[1], '-') == NULL;
    if (ctl->flags.is_raw && !is_one)
        return ctl_fail(CTL_USAGE, "--raw needs a SEQ");
    if (ctl->flags.has_limit && ctl->flags.limit > GET_MAX)
        return ctl_fail(CTL_USAGE, "--limit of get is at most %d; use export for more", GET_MAX);

    struct got got = {.table = client_table_new(heads, ARRAY_LEN(heads)), .is_wide = ctl->flags.is_wide || is_one};
    int code = CTL_OK;
    if (is_one)
        code = get_one(ctl, &channel, starts[0], &got);
    else if (ranges == 0)
        code = get_range(ctl, &channel, 0, 0, &got); /* the newest messages */
    else
        for (size_t i = 0; code == CTL_OK && i < ranges; i++)
            code = get_range(ctl, &channel, starts[i], ends[i], &got);
    if (code == CTL_OK && !ctl->flags.is_raw)
        code = show_got(ctl, &got);

    client_table_free(got.table);
    buf_done(&got.messages);
    buf_done(&got.deleted);
    buf_done(&got.damaged);
    return code;
}
