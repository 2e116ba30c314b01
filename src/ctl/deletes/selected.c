/* SPDX-License-Identifier: Apache-2.0 */
/* The lethectl commands that count or delete messages across channels, such as all messages of one user: `messages
 * count` and `messages delete`. Also has `user unblock`, and the steps that `erase` shares with them (selected.h). */
#include "ctl/deletes/selected.h"

#include <inttypes.h>

#include "client/url.h"
#include "ctl/common/cutoffs.h"
#include "ctl/common/jobs.h"
#include "ctl/common/show.h"
#include "ctl/common/users.h"
#include "sys/clock.h"

static void append_user_argument(const struct ctl *ctl, struct buf *out)
{
    client_append_printable(bytes_of_string(ctl->words[0]), out);
}

/* Appends " of NAME" if the command names a user. */
static void append_sender(const struct ctl *ctl, struct buf *out)
{
    const char *name = ctl->words_count > 0 ? ctl->words[0] : ctl->flags.from_uid;
    if (name != NULL) {
        buf_append_string(out, " of ");
        client_append_printable(bytes_of_string(name), out);
    }
}

/* Appends the cut-offs of `reply`, a count or a job. Without them, a result would seem to cover a whole user. */
static void append_times(const struct ctl_flags *flags, const json_t *reply, struct buf *out)
{
    ctl_append_cutoffs(flags, jtree_get_u64(reply, "since_timestamp", 0), jtree_get_u64(reply, "before_timestamp", 0),
                       out);
}

/* Appends ": 2/room-1, 2/room-2, ..." if `counts` has examples of its channels. */
static void append_examples(const json_t *counts, uint64_t channels_count, struct buf *out)
{
    const json_t *examples = json_object_get(counts, "example_channels");
    for (size_t i = 0; i < json_array_size(examples); i++) {
        const json_t *channel = json_array_get(examples, i);
        buf_printf(out, "%s%u/", i == 0 ? ": " : ", ", (unsigned)jtree_get_u64(channel, "channel_type", 0));
        client_append_printable(bytes_of_string(jtree_get_text(channel, "channel_id", "?")), out);
    }
    if (examples != NULL && json_array_size(examples) < channels_count)
        buf_append_string(out, ", ...");
}

/* Appends a line for each part of a case: the user's own channels, and the user's messages in all others. */
static void append_parts(const struct ctl *ctl, const json_t *counts, struct buf *out)
{
    const json_t *own = json_object_get(counts, "own_channels");
    uint64_t own_messages = jtree_get_u64(own, "message_count", 0),
             own_channels = jtree_get_u64(own, "channel_count", 0);
    uint64_t other_channels = jtree_get_u64(counts, "channel_count", 0) - own_channels;

    buf_printf(out, "\n- %s of anyone in %s", client_plural(own_messages, "message").text,
               client_plural(own_channels, "own channel").text);
    append_examples(own, own_channels, out);

    buf_printf(out, "\n- %s", client_plural(jtree_get_u64(counts, "message_count", 0) - own_messages, "message").text);
    append_sender(ctl, out);
    buf_printf(out, " in %s", client_plural(other_channels, "other channel").text);
    append_examples(counts, other_channels, out);
}

/* Appends a text such as "12 messages of ann in 3 channels, 4.5 KiB", from the reply to a count or a dry run. */
static void append_counts(const struct ctl *ctl, const json_t *counts, struct buf *out)
{
    char size[CLIENT_COUNT_SIZE];
    bool has_parts = json_object_get(counts, "own_channels") != NULL;
    uint64_t channels = jtree_get_u64(counts, "channel_count", 0);
    buf_append_string(out, client_plural(jtree_get_u64(counts, "message_count", 0), "message").text);
    if (!has_parts)
        append_sender(ctl, out);
    append_times(&ctl->flags, counts, out);
    buf_printf(out, " in %s, %s", client_plural(channels, "channel").text,
               client_size_text(jtree_get_u64(counts, "bytes", 0), size));

    if (has_parts)
        append_parts(ctl, counts, out);
    else
        append_examples(counts, channels, out);
}

/* Appends a line about what a legal hold protects from deletion, if anything. The caller has just appended a total,
 * such as "would delete 5 messages". Besides messages, a hold can keep empty channels, which --forget-channels would
 * otherwise remove. */
static void append_held(const json_t *counts, struct buf *out)
{
    uint64_t held_messages = jtree_get_u64(counts, "held_message_count", 0);
    uint64_t held_empty_channels = jtree_get_u64(counts, "held_empty_channel_count", 0);
    if (held_messages == 0 && held_empty_channels == 0)
        return;

    /* For `messages count`, the total that the caller has printed includes the held messages. */
    if (!jtree_get_bool(counts, "dry_run", false)) {
        buf_printf(out, "\nA legal hold keeps %" PRIu64 " of them.", held_messages);
        return;
    }

    /* For the dry run of a delete, that total has only what would be deleted, so the held messages are extra. */
    if (held_messages > 0)
        buf_printf(out, "\nA legal hold keeps %s more", client_plural(held_messages, "message").text);
    else
        buf_printf(out, "\nA legal hold keeps %s", client_plural(held_empty_channels, "empty channel").text);
    buf_append_string(out, ", so there will be no certificate. Repeat this command after the hold is lifted.");
}

int ctl_run_user_unblock(struct ctl *ctl)
{
    struct buf path = BUF_INIT, out = BUF_INIT;
    json_t *reply = NULL;
    buf_append_string(&path, "/v1/blocks/");
    client_url_append_encoded(&path, bytes_of_string(ctl->words[0]));
    int code = ctl_send(ctl, CLIENT_DELETE, buf_string(&path), /* body */ NULL, /* ret_location */ NULL, &reply);

    if (code == CTL_OK && ctl->is_json) {
        code = ctl_write_tree(ctl, reply, /* list */ NULL);
    } else if (code == CTL_OK) {
        buf_append_string(&out, "messages of ");
        append_user_argument(ctl, &out);
        buf_append_string(&out, " are accepted\n");
        code = ctl_write(buf_bytes(&out));
    }

    json_decref(reply);
    buf_done(&path);
    buf_done(&out);
    return code;
}

/* ---- selectors --------------------------------------------------------------------------------- */

/* Prints the reply to a count or a dry run. `verb`, such as "would delete ", stands before the counts. */
static int show_counts(struct ctl *ctl, const char *verb, const json_t *counts)
{
    struct buf out = BUF_INIT;
    ctl_report_unmatched(ctl, counts);
    if (ctl->is_json)
        return ctl_write_tree(ctl, counts, /* list */ NULL);

    buf_append_string(&out, verb);
    append_counts(ctl, counts, &out);
    if (jtree_get_bool(counts, "blocked", false))
        buf_append_string(&out, "; new messages are refused");
    append_held(counts, &out);
    buf_put_u8(&out, '\n');

    int code = ctl_write(buf_bytes(&out));
    buf_done(&out);
    return code;
}

/* Describes what the job would do, from `counts`, the reply to its dry run, and asks for confirmation. `verb`, such as
 * "would delete ", stands before the counts. */
static int confirm_job(struct ctl *ctl, const char *verb, const json_t *counts, const char *question)
{
    struct buf text = BUF_INIT;
    ctl_report_unmatched(ctl, counts);
    buf_append_string(&text, verb);
    append_counts(ctl, counts, &text);
    if (ctl->flags.is_blocking)
        buf_append_string(&text, ctl->flags.own_prefix != NULL ? "\nThe user's new messages will be refused."
                                                               : ", and refuse new ones");
    append_held(counts, &text);
    if (ctl->flags.own_prefix != NULL)
        buf_append_string(&text, "\nThe own channels are removed, with their names and retention limits.");
    if (ctl->flags.is_forgetting)
        buf_append_string(
            &text, "\nSelected channels that are then empty are removed, with their names and retention limits.");
    buf_append_string(&text, "\nThe job also deletes them on nodes that are down, when these return. "
                             "Until then, it waits.");

    int code = ctl_confirm(ctl, buf_string(&text), question);
    buf_done(&text);
    return code;
}

/* Prints the result of a delete job that has ended, and how to get its certificate. */
static int show_deleted(struct ctl *ctl, const json_t *job)
{
    struct buf out = BUF_INIT;
    if (ctl->is_json)
        return ctl_write_tree(ctl, job, /* list */ NULL);

    buf_printf(&out, "deleted %s", client_plural(jtree_get_u64(job, "message_count", 0), "message").text);
    append_sender(ctl, &out);
    append_times(&ctl->flags, job, &out);
    buf_printf(&out,
               " on all nodes\nfor a certificate, when they are also removed from all files: "
               "lethectl certificate get %s\n",
               jtree_get_text(job, "id", "?"));

    int code = ctl_write(buf_bytes(&out));
    buf_done(&out);
    return code;
}

int ctl_run_messages_count(struct ctl *ctl)
{
    json_t *selector = NULL, *counts = NULL;
    int code = ctl_build_selector(ctl, &selector);
    if (code == CTL_OK)
        code = ctl_send(ctl, CLIENT_POST, "/v1/messages:count", selector, /* ret_location */ NULL, &counts);
    if (code == CTL_OK)
        code = show_counts(ctl, /* verb */ "", counts);
    json_decref(counts);
    return code;
}

/* ---- messages delete --------------------------------------------------------------------------- */

json_t *selected_delete_body(const struct ctl_flags *flags, json_t *selector, const char *extra_option)
{
    json_t *body = JTREE_OBJECT({"reason", flags->reason != NULL ? jtree_text(flags->reason) : NULL},
                                {"operator", flags->operator_name != NULL ? jtree_text(flags->operator_name) : NULL},
                                {"block", json_boolean(flags->is_blocking)},
                                {"forget_channels", json_boolean(flags->is_forgetting)});
    json_object_update(body, selector);
    if (extra_option != NULL)
        json_object_set_new(body, extra_option, json_true());
    return body;
}

/* Sets a time of the selector to the one that the question has shown. A relative time would move while the user reads. */
static void pin_time(json_t *selector, const char *name, uint64_t shown_ms)
{
    char text[CLOCK_TEXT_SIZE];
    if (shown_ms == 0)
        return;
    clock_format(shown_ms, text);
    json_object_set_new(selector, name, jtree_text(text));
}

int selected_preview_and_confirm(struct ctl *ctl, json_t *selector, bool may_be_resuming)
{
    const struct ctl_flags *flags = &ctl->flags;
    const char *verb = may_be_resuming ? "would delete at most " : "would delete ";
    const char *question =
        may_be_resuming ? "Delete them permanently, or continue the earlier erasure?" : "Delete them permanently?";
    json_t *counts = NULL;
    int code = ctl_check_stray_users(ctl);
    if (code != CTL_OK || (flags->is_yes && !flags->is_dry_run))
        return code;

    code = ctl_send(ctl, CLIENT_POST, SELECTED_DELETE_PATH, selected_delete_body(flags, selector, "dry_run"),
                    /* ret_location */ NULL, &counts);
    if (code == CTL_OK && may_be_resuming && !flags->is_dry_run) /* the job may have deleted their messages */
        json_object_set_new(counts, "unmatched_from_uids", json_array());
    if (code == CTL_OK)
        code = flags->is_dry_run ? show_counts(ctl, verb, counts) : confirm_job(ctl, verb, counts, question);
    pin_time(selector, "since", jtree_get_u64(counts, "since_timestamp", 0));
    pin_time(selector, "before", jtree_get_u64(counts, "before_timestamp", 0));
    json_decref(counts);
    return code;
}

int ctl_run_messages_delete(struct ctl *ctl)
{
    json_t *selector = NULL, *ended_job = NULL;
    int code = ctl_build_selector(ctl, &selector);
    if (code == CTL_OK)
        code = selected_preview_and_confirm(ctl, selector, /* may_be_resuming */ false);

    if (code == CTL_OK && !ctl->flags.is_dry_run) {
        code = ctl_job_run(ctl, CLIENT_POST, SELECTED_DELETE_PATH,
                           selected_delete_body(&ctl->flags, selector, /* extra_option */ NULL), &ended_job);
        if (code == CTL_UNKNOWN)
            ctl_fail(code, "some slots may have begun to delete: repeat the command until it succeeds");
    }

    /* With --dry-run or --no-wait, there is no ended job to show. */
    if (code == CTL_OK && ended_job != NULL)
        code = show_deleted(ctl, ended_job);

    json_decref(selector);
    json_decref(ended_job);
    return code;
}
