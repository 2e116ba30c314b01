/* SPDX-License-Identifier: Apache-2.0 */
/* The commands `send`, `edit` and `channel list`. */
#include "base/utf8.h"
#include "client/json.h"
#include "client/url.h"
#include "ctl/common/show.h"
#include "text/base64.h"
#include "text/jwrite.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { STDIN_MAX_BYTES = 8 * 1024 * 1024 }; /* the largest body that a server can accept */

/* Appends all of standard input to out. Fails if that is more than STDIN_MAX_BYTES. */
static int read_stdin(struct buf *out)
{
    uint8_t chunk[65536];
    size_t len = 0;
    while ((len = fread(chunk, 1, sizeof(chunk), stdin)) > 0) {
        if (out->len + len > STDIN_MAX_BYTES)
            return ctl_fail(CTL_USAGE, "standard input has more than %d bytes", STDIN_MAX_BYTES);
        buf_append(out, chunk, len);
    }
    return ferror(stdin) ? ctl_fail(CTL_LOCAL_ERROR, "cannot read standard input") : CTL_OK;
}

/* ---- send ------------------------------------------------------------------------------------ */

/* Appends a payload as a JSON string. Returns false, and appends nothing, if that cannot hold it: if it is not UTF-8,
 * or if the escapes make it too long for any request, although the server may accept a message of its size. */
static bool append_text(struct bytes payload, struct buf *body)
{
    enum { OTHER_MEMBERS_BYTES = 8192 };
    size_t start = body->len;
    if (!utf8_is_valid(payload))
        return false;
    jwrite_string(body, payload);
    if (body->len <= STDIN_MAX_BYTES - OTHER_MEMBERS_BYTES)
        return true;
    body->len = start;
    return false;
}

/* Begins the body of a send or an edit: appends the opening brace, "payload" and "payload_encoding". The flag
 * --encoding says in which form the user has given the payload: utf8 (the default), json or base64. */
static int append_payload(struct ctl *ctl, struct bytes payload, struct buf *body)
{
    const char *encoding = ctl->flags.encoding != NULL ? ctl->flags.encoding : "utf8";
    struct why why = {0};

    buf_append_string(body, "{\"payload\":");
    if (strcmp(encoding, "json") == 0) {
        const struct jvalue *unused;
        struct arena arena;
        arena_init(&arena);
        enum err err = jvalue_parse(payload, /* node_depth: only check it */ 0, &arena, &unused, &why);
        arena_done(&arena);
        if (err != OK)
            return ctl_fail(CTL_USAGE, "the payload is not JSON: %s", why.text);
        buf_append_bytes(body, payload);
    } else if (strcmp(encoding, "base64") == 0) {
        jwrite_string(body, payload); /* the user has already encoded it */
    } else if (strcmp(encoding, "utf8") != 0) {
        return ctl_fail(CTL_USAGE, "--encoding must be utf8, json or base64, not '%s'", encoding);
    } else if (!append_text(payload, body)) {
        encoding = "base64";
        buf_append_string(body, "\"");
        base64_append(body, payload);
        buf_append_string(body, "\"");
    }

    buf_printf(body, ",\"payload_encoding\":\"%s\"", encoding);
    return CTL_OK;
}

/* Begins a JSON request body with the payload. `argument` is the payload, or "-" to read it from standard input. */
static int begin_body(struct ctl *ctl, const char *argument, struct buf *body)
{
    struct buf text = BUF_INIT;
    int code = CTL_OK;
    if (strcmp(argument, "-") == 0)
        code = read_stdin(&text);
    else
        buf_append_string(&text, argument);

    if (code == CTL_OK)
        code = append_payload(ctl, buf_bytes(&text), body);
    buf_done(&text);
    return code;
}

/* Prints the server's reply to a send: the seq and the id of the message, or the JSON. */
static int show_sent(struct ctl *ctl, struct client_reply *reply)
{
    struct jvalue *json = NULL;
    struct why why = {0};
    if (client_json_read(buf_bytes(&reply->body), &json, &why) != OK)
        return ctl_fail(CTL_REFUSED, "%s: the reply is %s", reply->server, why.text /* "not JSON: ..." */);

    int code = CTL_OK;
    if (ctl->is_json) {
        code = ctl_write_json(ctl, json->raw, /* array name */ NULL);
    } else {
        struct buf out = BUF_INIT;
        buf_printf(&out, "seq %" PRIu64 ", id %s%s\n", client_json_u64(json, "message_seq", 0),
                   client_json_text(json, "message_id", "?"),
                   client_json_bool(json, "duplicate", false) ? ", already stored" : "");
        code = ctl_write_and_free(&out);
    }

    client_json_free(json);
    return code;
}

int ctl_run_send(struct ctl *ctl)
{
    struct ctl_channel channel;
    struct why why = {0};
    struct buf path = BUF_INIT, body = BUF_INIT;
    struct client_reply reply;
    client_reply_init(&reply);
    if (ctl_parse_channel(ctl->words[0], &channel, &why) != OK)
        return ctl_fail(CTL_USAGE, "%s", why.text);

    int code = begin_body(ctl, ctl->words[1], &body);
    if (code == CTL_OK) {
        if (ctl->flags.from_uid != NULL)
            jwrite_member_text(&body, "from_uid", ctl->flags.from_uid);
        if (ctl->flags.client_msg_no != NULL)
            jwrite_member_text(&body, "client_msg_no", ctl->flags.client_msg_no);
        if (ctl->flags.ttl != NULL)
            jwrite_member_text(&body, "ttl", ctl->flags.ttl);
        if (ctl->flags.has_expected_last_seq)
            jwrite_member_u64(&body, "expected_last_seq", ctl->flags.expected_last_seq);
        buf_append_string(&body, "}");

        ctl_channel_path(&channel, "/messages", &path);

        /* A retry is safe only with a client_msg_no. */
        const struct client_request request = {.method = CLIENT_POST,
                                               .path = buf_string(&path),
                                               .content_type = "application/json",
                                               .body = buf_bytes(&body),
                                               .may_repeat = ctl->flags.client_msg_no != NULL};
        code = ctl_call(ctl, &request, &reply);
    }

    if (code == CTL_OK)
        code = show_sent(ctl, &reply);

    client_reply_done(&reply);
    buf_done(&path);
    buf_done(&body);
    return code;
}

/* ---- edit ------------------------------------------------------------------------------------ */

/* Reads the message, and fills in whichever of *seq and *version is 0. One that was never edited has version 1. */
static int fetch_seq_and_version(struct ctl *ctl, const struct ctl_channel *channel, uint64_t *seq, uint64_t *version)
{
    struct buf path = BUF_INIT;
    struct jvalue *message = NULL;
    ctl_message_path(&ctl->flags, channel, *seq, &path);
    int code = ctl_get_messages(ctl, buf_string(&path), &message);
    *seq = client_json_u64(message, "message_seq", *seq);
    if (*version == 0)
        *version = client_json_u64(message, "version", 1);

    client_json_free(message);
    buf_done(&path);
    return code;
}

/* Prints the server's reply to an edit, as JSON or as one line. The line has the message's new version, and the id
 * under which the server has recorded the deletion of the old payload. */
static int show_edited(struct ctl *ctl, struct client_reply *reply)
{
    json_t *json = NULL;
    struct why why = {0};
    struct buf out = BUF_INIT;
    if (jtree_parse(buf_bytes(&reply->body), &json, &why) != OK)
        return ctl_fail(CTL_REFUSED, "%s: the reply is not valid: %s", reply->server, why.text);

    /* With --erase, the user wants the old payload purged. Say so if that has not finished yet. */
    bool is_purging = ctl->flags.is_erasing && !jtree_get_bool(json, "purged_everywhere", /* if absent */ true);
    if (ctl->is_json)
        ctl_append_tree(ctl, json, /* array name */ NULL, &out);
    else
        buf_printf(&out, "version %" PRIu64 "%s%s, delete %s\n", jtree_get_u64(json, "version", 0),
                   jtree_get_bool(json, "duplicate", false) ? ", already stored" : "",
                   is_purging ? ", purge pending" : "", jtree_get_text(json, "delete_id", "?"));

    json_decref(json);
    return ctl_write_and_free(&out);
}

int ctl_run_edit(struct ctl *ctl)
{
    const struct ctl_flags *flags = &ctl->flags;
    struct ctl_channel channel;
    struct why why = {0};
    uint64_t seq = 0, end_seq = 0;
    uint64_t version = flags->expected_version; /* 0: not given */
    bool has_seq = ctl->words_count == 3;
    if (ctl_check_own_id(flags) != CTL_OK)
        return CTL_USAGE;
    if (has_seq == (flags->client_msg_no != NULL))
        return ctl_fail(CTL_USAGE, "edit needs a TEXT, and either a SEQ or --client-msg-no");
    if (ctl_parse_channel(ctl->words[0], &channel, &why) != OK ||
        (has_seq && ctl_parse_range(ctl->words[1], &seq, &end_seq, &why) != OK))
        return ctl_fail(CTL_USAGE, "%s", why.text);
    if (seq != end_seq)
        return ctl_fail(CTL_USAGE, "edit needs one seq, not a range");

    struct buf path = BUF_INIT, body = BUF_INIT;
    struct client_reply reply;
    client_reply_init(&reply);

    int code = begin_body(ctl, ctl->words[ctl->words_count - 1], &body);

    /* The server applies an edit only to the version that it expects. So a retry cannot apply the edit twice. If the
     * user has given no version, fetch the current one. */
    if (code == CTL_OK && (version == 0 || !has_seq))
        code = fetch_seq_and_version(ctl, &channel, &seq, &version);
    if (code == CTL_OK) {
        ctl_channel_path(&channel, "/messages", &path);
        buf_printf(&path, "/%" PRIu64, seq);
        jwrite_member_u64(&body, "expected_version", version);
        if (flags->is_erasing)
            jwrite_member_bool(&body, "erase", true);
        if (flags->reason != NULL)
            jwrite_member_text(&body, "reason", flags->reason);
        if (flags->operator_name != NULL)
            jwrite_member_text(&body, "operator", flags->operator_name);
        buf_append_string(&body, "}");

        const struct client_request request = {.method = CLIENT_PUT,
                                               .path = buf_string(&path),
                                               .content_type = "application/json",
                                               .body = buf_bytes(&body),
                                               .may_repeat = true};
        code = ctl_call(ctl, &request, &reply);
    }

    if (code == CTL_OK)
        code = show_edited(ctl, &reply);

    client_reply_done(&reply);
    buf_done(&path);
    buf_done(&body);
    return code;
}

/* ---- channels -------------------------------------------------------------------------------- */

/* The output of `channel list`, collected in both formats. */
struct channel_output {
    struct client_table *table;
    struct buf json; /* the list as JSON text: a tree of all channels would be much larger */
};

/* The callback of show_channels: adds a channel of the server's list both to the table and to the JSON. show_channels
 * prints only one of the two. */
static int add_channel(const json_t *channel, void *arg)
{
    struct channel_output *output = arg;
    struct client_table *table = output->table;
    struct buf time = BUF_INIT;
    char size[CLIENT_COUNT_SIZE];

    jwrite_comma(&output->json); /* none before the first channel */
    jtree_append(&output->json, channel);

    client_table_addf(table, "%" PRIu64 "/%s", jtree_get_u64(channel, "channel_type", 0),
                      jtree_get_text(channel, "channel_id", "?"));
    ctl_add_u64(table, channel, "slot");
    ctl_add_u64(table, channel, "first_seq");
    ctl_add_u64(table, channel, "last_seq");
    ctl_add_u64(table, channel, "message_count");
    ctl_add_u64(table, channel, "deleted_count");
    client_table_addf(table, "%s", client_size_text(jtree_get_u64(channel, "bytes", 0), size));
    ctl_append_time(jtree_get_u64(channel, "last_timestamp", 0), &time);
    client_table_add(table, buf_bytes(&time));
    buf_done(&time);
    return CTL_OK;
}

/* Gets the list of channels at path, up to --limit, and writes it as a table or as one JSON document. */
static int show_channels(struct ctl *ctl, const char *path)
{
    static const char *const headings[] = {"CHANNEL",   ">SLOT",    ">FIRST", ">LAST",
                                           ">MESSAGES", ">DELETED", ">BYTES", "NEWEST"};
    struct channel_output output = {.table = client_table_new(headings, ARRAY_LEN(headings))};
    struct buf out = BUF_INIT;
    bool is_truncated = false;

    buf_append_string(&output.json, "{\"channels\":[");
    int code =
        ctl_each_list_item(ctl, path, /* array name */ "channels", ctl->flags.has_limit ? ctl->flags.limit : UINT64_MAX,
                           add_channel, &output, &is_truncated);
    buf_printf(&output.json, "],\"more\":%s}", is_truncated ? "true" : "false");

    if (ctl->is_json)
        ctl_append_json(ctl, buf_bytes(&output.json), /* array name */ "channels", &out);
    else
        client_table_print(output.table, &out);
    if (code == CTL_OK)
        code = ctl_write(buf_bytes(&out));

    client_table_free(output.table);
    buf_done(&output.json);
    buf_done(&out);
    return code;
}

int ctl_run_channel_list(struct ctl *ctl)
{
    struct buf path = BUF_INIT;
    buf_append_string(&path, "/v1/channels");
    if (ctl->flags.channel_prefix != NULL)
        client_url_append_query(&path, "channel_prefix", ctl->flags.channel_prefix);
    if (ctl->flags.has_channel_type)
        client_url_append_query_u64(&path, "channel_type", ctl->flags.channel_type);
    if (ctl->flags.is_recent)
        client_url_append_query(&path, "order", "recent");
    if (ctl->flags.omits_empty)
        client_url_append_query(&path, "include_empty", "false");
    if (ctl->flags.has_slot)
        client_url_append_query_u64(&path, "slot", ctl->flags.slot);

    int code = ctl->is_ndjson ? ctl_write_lines(ctl, buf_string(&path), /* array name */ "channels")
                              : show_channels(ctl, buf_string(&path));
    buf_done(&path);
    return code;
}
