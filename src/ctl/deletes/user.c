/* SPDX-License-Identifier: Apache-2.0 */
/* user show, delete and unblock: what one user (`from_uid`) has written in all channels. messages count and delete: what a
 * selector matches. export.c has their exports. */
#include "client/url.h"
#include "ctl/common/jobs.h"
#include "ctl/common/show.h"

static void print_user(const struct ctl *ctl, struct buf *out)
{
    client_append_plain(bytes_of_string(ctl->words[0]), out);
}

/* " of ann", if the command names a user. */
static void print_sender(const struct ctl *ctl, struct buf *out)
{
    const char *name = ctl->words_count > 0 ? ctl->words[0] : ctl->flags.from_uid;
    if (name != NULL) {
        buf_append_string(out, " of ");
        client_append_plain(bytes_of_string(name), out);
    }
}

/* ": 2/room-1, 2/room-2, ...", if the server names channels. */
static void print_examples(const json_t *counts, struct buf *out)
{
    const json_t *examples = json_object_get(counts, "example_channels");
    for (size_t i = 0; i < json_array_size(examples); i++) {
        const json_t *channel = json_array_get(examples, i);
        buf_printf(out, "%s%u/", i == 0 ? ": " : ", ", (unsigned)jtree_get_u64(channel, "channel_type", 0));
        client_append_plain(bytes_of_string(jtree_get_text(channel, "channel_id", "?")), out);
    }
    if (examples != NULL && json_array_size(examples) < jtree_get_u64(counts, "channels", 0))
        buf_append_string(out, ", ...");
}

/* "12 messages of ann in 3 channels, 4.5 KiB" */
static void print_counts(const struct ctl *ctl, const json_t *counts, struct buf *out)
{
    char messages[CLIENT_COUNT_SIZE], channels[CLIENT_COUNT_SIZE], size[CLIENT_COUNT_SIZE];
    buf_printf(out, "%s messages", client_count_text(jtree_get_u64(counts, "messages", 0), messages));
    print_sender(ctl, out);
    buf_printf(out, " in %s channels, %s", client_count_text(jtree_get_u64(counts, "channels", 0), channels),
               client_size_text(jtree_get_u64(counts, "bytes", 0), size));
    print_examples(counts, out);
}

int ctl_run_user_show(struct ctl *ctl)
{
    struct buf path = BUF_INIT, out = BUF_INIT;
    json_t *user = NULL;
    ctl_user_path(ctl, "", &path);
    int code = ctl_get(ctl, buf_string(&path), &user);
    if (code == CTL_OK && ctl->is_json) {
        code = ctl_write_tree(ctl, user, NULL);
    } else if (code == CTL_OK) {
        print_counts(ctl, user, &out);
        buf_append_string(&out, jtree_get_bool(user, "blocked", false) ? "; new messages are refused\n" : "\n");
        code = ctl_write(buf_bytes(&out));
    }
    json_decref(user);
    buf_done(&path);
    buf_done(&out);
    return code;
}

int ctl_run_user_unblock(struct ctl *ctl)
{
    struct buf path = BUF_INIT, out = BUF_INIT;
    json_t *user = NULL;
    ctl_user_path(ctl, "/block", &path);
    int code = ctl_send(ctl, CLIENT_DELETE, buf_string(&path), NULL, NULL, &user);
    if (code == CTL_OK && ctl->is_json) {
        code = ctl_write_tree(ctl, user, NULL);
    } else if (code == CTL_OK) {
        buf_append_string(&out, "messages of ");
        print_user(ctl, &out);
        buf_append_string(&out, " are accepted\n");
        code = ctl_write(buf_bytes(&out));
    }
    json_decref(user);
    buf_done(&path);
    buf_done(&out);
    return code;
}

/* ---- delete ------------------------------------------------------------------------------------ */

/* The path of the request, with what selects messages. */
static void delete_path(const struct ctl *ctl, struct buf *path)
{
    const struct ctl_flags *flags = &ctl->flags;
    ctl_user_path(ctl, "/messages", path);
    if (flags->before != NULL)
        client_url_append_query(path, "before", flags->before);
    if (flags->has_channel_type)
        client_url_append_query_u64(path, "channel_type", flags->channel_type);
    if (flags->channel_prefix != NULL)
        client_url_append_query(path, "channel_prefix", flags->channel_prefix);
}

/* Counts what would be deleted. This reads all messages of the user's channels. */
static int preview(struct ctl *ctl, json_t **ret_counts)
{
    struct buf path = BUF_INIT;
    delete_path(ctl, &path);
    client_url_append_query(&path, "dry_run", "1");
    int code = ctl_send(ctl, CLIENT_DELETE, buf_string(&path), NULL, NULL, ret_counts);
    buf_done(&path);
    return code;
}

static int show_counts(struct ctl *ctl, const char *verb, const json_t *counts)
{
    struct buf out = BUF_INIT;
    if (ctl->is_json)
        return ctl_write_tree(ctl, counts, NULL);
    buf_append_string(&out, verb);
    print_counts(ctl, counts, &out);
    buf_append_string(&out, "\n");
    int code = ctl_write(buf_bytes(&out));
    buf_done(&out);
    return code;
}

static int confirm(struct ctl *ctl, const json_t *counts)
{
    struct buf text = BUF_INIT;
    buf_append_string(&text, "would delete ");
    print_counts(ctl, counts, &text);
    if (ctl->flags.is_blocking)
        buf_append_string(&text, ", and refuse new ones");
    if (ctl->flags.is_forgetting)
        buf_append_string(
            &text, "\nSelected channels that are then empty are removed, with their names and retention limits.");
    buf_append_string(&text, "\nThe job also deletes them on nodes that are down, when these return. "
                             "Until then, it waits.");
    int code = ctl_confirm(ctl, buf_string(&text), "Delete them permanently?");
    buf_done(&text);
    return code;
}

static int show_deleted(struct ctl *ctl, const json_t *job)
{
    struct buf out = BUF_INIT;
    char count[CLIENT_COUNT_SIZE];
    if (ctl->is_json)
        return ctl_write_tree(ctl, job, NULL);
    buf_printf(&out, "deleted %s messages", client_count_text(jtree_get_u64(job, "messages", 0), count));
    print_sender(ctl, &out);
    buf_printf(&out,
               " on all nodes\nfor a certificate, when they are also removed from all files: "
               "lethectl certificate get %s\n",
               jtree_get_text(job, "id", "?"));
    int code = ctl_write(buf_bytes(&out));
    buf_done(&out);
    return code;
}

/* Frees body, which may be NULL. */
static int run_job(struct ctl *ctl, enum client_method method, const char *path, json_t *body)
{
    json_t *job = NULL;
    int code = ctl_job_run(ctl, method, path, body, &job);
    if (code == CTL_UNKNOWN)
        ctl_fail(code, "some slots may have begun to delete: repeat the command until it succeeds");
    if (code == CTL_OK && job != NULL)
        code = show_deleted(ctl, job);
    json_decref(job);
    return code;
}

static int start(struct ctl *ctl)
{
    const struct ctl_flags *flags = &ctl->flags;
    struct buf path = BUF_INIT;
    delete_path(ctl, &path);
    if (flags->reason != NULL)
        client_url_append_query(&path, "reason", flags->reason);
    if (flags->operator_name != NULL)
        client_url_append_query(&path, "operator", flags->operator_name);
    if (flags->is_erasing)
        client_url_append_query(&path, "erase", "1");
    if (flags->is_blocking)
        client_url_append_query(&path, "block", "1");
    int code = run_job(ctl, CLIENT_DELETE, buf_string(&path), NULL);
    buf_done(&path);
    return code;
}

int ctl_run_user_delete(struct ctl *ctl)
{
    json_t *counts = NULL;
    bool is_dry_run = ctl->flags.is_dry_run;
    int code = is_dry_run || !ctl->flags.is_yes ? preview(ctl, &counts) : CTL_OK;
    if (code == CTL_OK && is_dry_run)
        code = show_counts(ctl, "would delete ", counts);
    else if (code == CTL_OK && counts != NULL)
        code = confirm(ctl, counts);
    if (code == CTL_OK && !is_dry_run)
        code = start(ctl);
    json_decref(counts);
    return code;
}

/* ---- selectors --------------------------------------------------------------------------------- */

int ctl_run_messages_count(struct ctl *ctl)
{
    json_t *selector = NULL, *counts = NULL;
    int code = ctl_selector(ctl, &selector);
    if (code == CTL_OK)
        code = ctl_send(ctl, CLIENT_POST, "/v1/messages:count", selector, NULL, &counts);
    if (code == CTL_OK)
        code = show_counts(ctl, "", counts);
    json_decref(counts);
    return code;
}

/* Returns a copy of the selector with the options of the job. */
static json_t *delete_body(const struct ctl_flags *flags, json_t *selector, bool is_dry_run)
{
    json_t *body =
        JTREE_OBJECT({"reason", flags->reason != NULL ? jtree_text(flags->reason) : NULL},
                     {"operator", flags->operator_name != NULL ? jtree_text(flags->operator_name) : NULL},
                     {"erase", json_boolean(flags->is_erasing)}, {"block", json_boolean(flags->is_blocking)},
                     {"forget_channels", json_boolean(flags->is_forgetting)}, {"dry_run", json_boolean(is_dry_run)});
    json_object_update(body, selector);
    return body;
}

int ctl_run_messages_delete(struct ctl *ctl)
{
    static const char path[] = "/v1/messages:delete";
    const struct ctl_flags *flags = &ctl->flags;
    json_t *selector = NULL, *counts = NULL;
    int code = ctl_selector(ctl, &selector);
    if (code == CTL_OK && (flags->is_dry_run || !flags->is_yes))
        code = ctl_send(ctl, CLIENT_POST, path, delete_body(flags, selector, true), NULL, &counts);
    if (code == CTL_OK && counts != NULL)
        code = flags->is_dry_run ? show_counts(ctl, "would delete ", counts) : confirm(ctl, counts);
    if (code == CTL_OK && !flags->is_dry_run)
        code = run_job(ctl, CLIENT_POST, path, delete_body(flags, selector, false));
    json_decref(selector);
    json_decref(counts);
    return code;
}
