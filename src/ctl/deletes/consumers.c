/* SPDX-License-Identifier: Apache-2.0 */
/* The commands `consumer list`, `show`, `set` and `remove`. named.c sends the requests and prints the replies. */
#include "ctl/deletes/named.h"

static void add_row(struct client_table *table, const json_t *consumer)
{
    struct buf lag = BUF_INIT, updated = BUF_INIT;
    ctl_append_duration(jtree_get_u64(consumer, "lag_ms", 0), &lag);
    ctl_append_time(jtree_get_u64(consumer, "updated_at", 0), &updated);

    ctl_add_text(table, consumer, "name");
    ctl_add_value(table, json_object_get(consumer, "channel_type"));
    ctl_add_text(table, consumer, "channel_prefix");
    ctl_add_text(table, consumer, "owner");
    ctl_add_text(table, consumer, "state");
    client_table_add(table, buf_bytes(&lag));
    client_table_add(table, buf_bytes(&updated));

    buf_done(&lag);
    buf_done(&updated);
}

/* Appends the line that follows the table when a single consumer is shown. */
static void append_cursor(const json_t *consumer, struct buf *out)
{
    buf_append_string(out, "cursor: ");
    client_append_printable(bytes_of_string(jtree_get_text(consumer, "cursor", "?")), out);
    buf_put_u8(out, '\n');
}

static const char *const headings[] = {"NAME", ">TYPE", "PREFIX", "OWNER", "STATE", ">LAG", "UPDATED"};
static const struct ctl_named_kind consumers = {
    .path = "/v1/consumers",
    .list_key = "consumers",
    .headings = headings,
    .headings_count = ARRAY_LEN(headings),
    .add_row = add_row,
    .append_details = append_cursor,
};

int ctl_run_consumer_list(struct ctl *ctl)
{
    return ctl_named_list(ctl, &consumers);
}

int ctl_run_consumer_show(struct ctl *ctl)
{
    return ctl_named_call_and_show(ctl, &consumers, CLIENT_GET, /* body */ NULL);
}

int ctl_run_consumer_set(struct ctl *ctl)
{
    const struct ctl_flags *flags = &ctl->flags;
    json_t *body =
        JTREE_OBJECT({"channel_type", flags->has_channel_type ? jtree_u64(flags->channel_type) : NULL},
                     {"channel_prefix", flags->channel_prefix != NULL ? jtree_text(flags->channel_prefix) : NULL},
                     {"cursor", flags->cursor != NULL ? jtree_text(flags->cursor) : NULL});
    return ctl_named_call_and_show(ctl, &consumers, CLIENT_PUT, body);
}

int ctl_run_consumer_remove(struct ctl *ctl)
{
    return ctl_named_remove(
        ctl, &consumers, "Its cursor is lost, and certificates no longer say whether its copy has dropped a message.",
        "Remove the consumer?");
}
