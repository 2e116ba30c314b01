/* SPDX-License-Identifier: Apache-2.0 */
/* The commands `hold list`, `set` and `lift`.
 *
 * The server stores a hold in each slot, so a change can succeed in only some of them. */
#include "client/url.h"
#include "ctl/deletes/named.h"

/* Appends the filter of a hold as TYPE/ID, such as "2/room-1". A star stands for any type, or for any rest of an id, as
 * in "2/room-*". */
static void append_filter(const json_t *hold, struct buf *out)
{
    const char *id = jtree_get_text(hold, "channel_id", NULL);
    if (json_is_integer(json_object_get(hold, "channel_type")))
        buf_printf(out, "%u/", (unsigned)jtree_get_u64(hold, "channel_type", 0));
    else
        buf_append_string(out, "*/");
    client_append_printable(bytes_of_string(id != NULL ? id : jtree_get_text(hold, "channel_prefix", "")), out);
    if (id == NULL)
        buf_put_u8(out, '*');
}

/* Returns the text for the column STATE. The member "complete" says whether all slots have the hold. It is null if a
 * slot cannot be read. */
static const char *state_of(const json_t *hold)
{
    const json_t *is_complete = json_object_get(hold, "complete");
    if (!json_is_boolean(is_complete))
        return "unknown";
    return json_is_true(is_complete) ? "in force" : "incomplete";
}

static void add_row(struct client_table *table, const json_t *hold)
{
    struct buf filter = BUF_INIT, since = BUF_INIT;
    append_filter(hold, &filter);
    ctl_append_time(jtree_get_u64(hold, "set_at", 0), &since);

    ctl_add_text(table, hold, "name");
    client_table_add(table, buf_bytes(&filter));
    client_table_addf(table, "%s", state_of(hold));
    client_table_add(table, buf_bytes(&since));
    ctl_add_value(table, json_object_get(hold, "operator"));
    ctl_add_text(table, hold, "reason");

    buf_done(&filter);
    buf_done(&since);
}

static const char *const headings[] = {"NAME", "CHANNELS", "STATE", "SINCE", "OPERATOR", "REASON"};
static const struct ctl_named_kind holds = {
    .path = "/v1/admin/holds",
    .list_key = "holds",
    .headings = headings,
    .headings_count = ARRAY_LEN(headings),
    .add_row = add_row,
    .unknown_outcome_advice =
        "some slots may lack the hold, and still delete its messages: repeat the command until it succeeds",
};

int ctl_run_hold_list(struct ctl *ctl)
{
    return ctl_named_list(ctl, &holds);
}

/* Sends the request that sets the hold which the flags describe. The caller frees *ret_reply. */
static int put_hold(struct ctl *ctl, bool is_dry_run, json_t **ret_reply)
{
    json_t *body = NULL;
    int code = ctl_build_selector(ctl, &body);
    if (code != CTL_OK)
        return code;

    json_object_set_new(body, "reason", jtree_text(ctl->flags.reason));
    json_object_set_new(body, "dry_run", json_boolean(is_dry_run));
    return ctl_named_call(ctl, &holds, CLIENT_PUT, body, ret_reply);
}

/* Appends the channels of a hold, and what they contain. `counts` is the reply to a dry run. */
static void append_counts(const json_t *counts, struct buf *out)
{
    char size[CLIENT_COUNT_SIZE];
    append_filter(counts, out);
    buf_printf(out, ": now %s in %s, %s", client_plural(jtree_get_u64(counts, "message_count", 0), "message").text,
               client_plural(jtree_get_u64(counts, "channel_count", 0), "channel").text,
               client_size_text(jtree_get_u64(counts, "bytes", 0), size));
}

/* Warns if a hold covers no message. That is no error, because a hold may be meant for future channels. But more
 * often its filter is wrong. */
static void warn_if_empty(const json_t *counts)
{
    if (jtree_get_u64(counts, "message_count", 0) == 0)
        ctl_notice("warning: the hold covers no message now; check its filter. For the channel 2/sales-1, "
                   "--channel-type is 2, and --channel-id and --channel-prefix refer to sales-1");
}

/* Prints the result of `hold set --dry-run`: what the hold would cover. `counts` is the server's reply. */
static int show_dry_run(struct ctl *ctl, const json_t *counts)
{
    struct buf out = BUF_INIT;
    warn_if_empty(counts);
    if (ctl->is_json)
        return ctl_write_tree(ctl, counts, /* list */ NULL);

    buf_append_string(&out, "would hold ");
    append_counts(counts, &out);
    buf_put_u8(&out, '\n');
    return ctl_write_and_free(&out);
}

/* Prints the result of `hold set`. `hold` is the server's reply. The text says how many messages the hold covers, so
 * that the user notices a mistyped filter. */
static int show_new_hold(struct ctl *ctl, const json_t *hold)
{
    struct buf out = BUF_INIT;
    json_t *counts = NULL;
    if (ctl->is_json)
        return ctl_write_tree(ctl, hold, /* list */ NULL);

    /* To get the counts, repeat the request as a dry run. (Counting can take long, so it must not come first and delay
     * the hold.) If the dry run fails, the hold is still in force: show its filter instead. */
    buf_printf(&out, "the hold %s is in force for ", jtree_get_text(hold, "name", "?"));
    if (put_hold(ctl, /* is_dry_run */ true, &counts) == CTL_OK) {
        append_counts(counts, &out);
        warn_if_empty(counts);
    } else {
        append_filter(hold, &out);
    }
    buf_put_u8(&out, '\n');

    json_decref(counts);
    return ctl_write_and_free(&out);
}

int ctl_run_hold_set(struct ctl *ctl)
{
    json_t *reply = NULL;
    if (ctl->flags.reason == NULL)
        return ctl_fail(CTL_USAGE, "give --reason, which says why the messages must be kept");

    int code = put_hold(ctl, ctl->flags.is_dry_run, &reply);
    if (code == CTL_OK)
        code = ctl->flags.is_dry_run ? show_dry_run(ctl, reply) : show_new_hold(ctl, reply);
    json_decref(reply);
    return code;
}

/* Sends the request that lifts the hold. The caller frees *ret_reply. */
static int delete_hold(struct ctl *ctl, bool is_dry_run, json_t **ret_reply)
{
    struct buf path = BUF_INIT;
    buf_printf(&path, "%s/", holds.path);
    client_url_append_encoded(&path, bytes_of_string(ctl->words[0]));
    if (ctl->flags.reason != NULL)
        client_url_append_query(&path, "reason", ctl->flags.reason);
    if (is_dry_run)
        client_url_append_query(&path, "dry_run", "true");

    int code = ctl_send(ctl, CLIENT_DELETE, buf_string(&path), /* body */ NULL, /* ret_location */ NULL, ret_reply);
    buf_done(&path);
    return code;
}

/* Shows what lifting the hold would delete: the messages that exceed an age or size limit, and that only the hold still
 * keeps. With --dry-run, only prints their count. Otherwise also asks for confirmation, even if the count is 0, because
 * the channels lose their protection. */
static int preview_and_confirm_lift(struct ctl *ctl)
{
    json_t *counts = NULL;
    int code = delete_hold(ctl, /* is_dry_run */ true, &counts);
    if (code != CTL_OK) {
        json_decref(counts);
        return code;
    }

    struct buf text = BUF_INIT;
    buf_printf(&text, "would delete %s in %s now, by retention rules, limits and ttls",
               client_plural(jtree_get_u64(counts, "message_count", 0), "message").text,
               client_plural(jtree_get_u64(counts, "channel_count", 0), "channel").text);
    if (ctl->flags.is_dry_run) {
        buf_put_u8(&text, '\n');
        code = ctl->is_json ? ctl_write_tree(ctl, counts, /* list */ NULL) : ctl_write(buf_bytes(&text));
    } else {
        code = ctl_confirm(ctl, buf_string(&text), "Lift the hold, and delete them permanently?");
    }

    buf_done(&text);
    json_decref(counts);
    return code;
}

/* An erasure that was stopped by the hold does not resume by itself, so the output reminds the user to repeat it. */
int ctl_run_hold_lift(struct ctl *ctl)
{
    if (ctl->flags.reason == NULL && !ctl->flags.is_dry_run)
        return ctl_fail(CTL_USAGE, "give --reason, which says why the hold may end");

    int code = CTL_OK;
    if (ctl->flags.is_dry_run || !ctl->flags.is_yes)
        code = preview_and_confirm_lift(ctl);
    if (code != CTL_OK || ctl->flags.is_dry_run)
        return code;

    json_t *hold = NULL;
    code = delete_hold(ctl, /* is_dry_run */ false, &hold);
    if (code == CTL_UNKNOWN)
        ctl_fail(code,
                 "some slots may still have the hold: repeat the command until it succeeds, or finds no such hold");

    if (code == CTL_OK && ctl->is_json)
        code = ctl_write_tree(ctl, hold, /* list */ NULL);
    else if (code == CTL_OK)
        code = ctl_write(bytes_of_string("lifted; repeat the erasures that 'job list --state held' shows\n"));
    json_decref(hold);
    return code;
}
