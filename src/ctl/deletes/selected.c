/* SPDX-License-Identifier: Apache-2.0 */
/* The lethectl commands that count or delete messages across channels, such as all messages of one user: `messages
 * count`, `messages delete` and `erase`. Also has `user unblock`. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "client/url.h"
#include "ctl/common/jobs.h"
#include "ctl/common/plain.h"
#include "ctl/common/show.h"
#include "ctl/deletes/leftovers.h"
#include "ctl/deletes/summary.h"
#include "sys/clock.h"
#include "sys/file.h"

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

/* Appends the times of the command line, as in " since -1h". Without them, a result would seem to cover a whole user. */
static void append_times(const struct ctl_flags *flags, struct buf *out)
{
    if (flags->since != NULL)
        buf_printf(out, " since %s", flags->since);
    if (flags->before != NULL)
        buf_printf(out, "%s before %s", flags->since != NULL ? " and" : "", flags->before);
}

/* Appends ": 2/room-1, 2/room-2, ..." if the reply has examples of channels. */
static void append_examples(const json_t *counts, struct buf *out)
{
    const json_t *examples = json_object_get(counts, "example_channels");
    for (size_t i = 0; i < json_array_size(examples); i++) {
        const json_t *channel = json_array_get(examples, i);
        buf_printf(out, "%s%u/", i == 0 ? ": " : ", ", (unsigned)jtree_get_u64(channel, "channel_type", 0));
        client_append_printable(bytes_of_string(jtree_get_text(channel, "channel_id", "?")), out);
    }
    if (examples != NULL && json_array_size(examples) < jtree_get_u64(counts, "channel_count", 0))
        buf_append_string(out, ", ...");
}

/* Appends a text such as "12 messages of ann in 3 channels, 4.5 KiB". */
static void append_counts(const struct ctl *ctl, const json_t *counts, struct buf *out)
{
    char size[CLIENT_COUNT_SIZE];
    buf_append_string(out, client_plural(jtree_get_u64(counts, "message_count", 0), "message").text);
    append_sender(ctl, out);
    append_times(&ctl->flags, out);
    buf_printf(out, " in %s, %s", client_plural(jtree_get_u64(counts, "channel_count", 0), "channel").text,
               client_size_text(jtree_get_u64(counts, "bytes", 0), size));
    append_examples(counts, out);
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
    buf_append_string(&text, verb);
    append_counts(ctl, counts, &text);
    if (ctl->flags.is_blocking)
        buf_append_string(&text, ", and refuse new ones");
    append_held(counts, &text);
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
    append_times(&ctl->flags, &out);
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

static const char delete_path[] = "/v1/messages:delete";

/* Builds the body of a delete request from the selector, which is borrowed, and the flags. extra_option, if not
 * NULL, names one more member to set to true, such as "dry_run". */
static json_t *delete_body(const struct ctl_flags *flags, json_t *selector, const char *extra_option)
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

/* Counts with a dry run what the job would delete, shows the count, and asks for confirmation. With --dry-run, nothing
 * is asked. With --yes and no --dry-run, the function does nothing.
 *
 * may_be_resuming says that an earlier run of `erase` may have started the job already. A job deletes only the messages
 * that existed when it began, but the dry run also counts newer ones. So the text then says "at most". */
static int preview_and_confirm(struct ctl *ctl, json_t *selector, bool may_be_resuming)
{
    const struct ctl_flags *flags = &ctl->flags;
    const char *verb = may_be_resuming ? "would delete at most " : "would delete ";
    const char *question =
        may_be_resuming ? "Delete them permanently, or continue the earlier erasure?" : "Delete them permanently?";
    json_t *counts = NULL;
    if (flags->is_yes && !flags->is_dry_run)
        return CTL_OK;

    int code = ctl_send(ctl, CLIENT_POST, delete_path, delete_body(flags, selector, "dry_run"), /* ret_location */ NULL,
                        &counts);
    if (code == CTL_OK)
        code = flags->is_dry_run ? show_counts(ctl, verb, counts) : confirm_job(ctl, verb, counts, question);
    json_decref(counts);
    return code;
}

int ctl_run_messages_delete(struct ctl *ctl)
{
    json_t *selector = NULL, *ended_job = NULL;
    int code = ctl_build_selector(ctl, &selector);
    if (code == CTL_OK)
        code = preview_and_confirm(ctl, selector, /* may_be_resuming */ false);

    if (code == CTL_OK && !ctl->flags.is_dry_run) {
        code = ctl_job_run(ctl, CLIENT_POST, delete_path, delete_body(&ctl->flags, selector, /* extra_option */ NULL),
                           &ended_job);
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

/* ---- erase ------------------------------------------------------------------------------------- */

enum { SERVER_WAIT_MS = 2000, POLL_PAUSE_MS = 50 };

/* Generates a salt, appends it to `salt`, and saves it in FILE.salt, where FILE is the path of the certificate.
 *
 * The salt must be saved before the job starts. The server derives the job's id from the request and the salt, so a
 * repeated command resumes the same job. */
static int make_and_save_salt(const char *file, struct buf *salt)
{
    char text[CERTIFICATE_SALT_DIGITS + 1];
    struct buf path = BUF_INIT, line = BUF_INIT;
    struct why why = {.text = ""};
    certificate_make_salt(text);
    buf_append_string(salt, text);

    buf_printf(&path, "%s" CTL_SALT_SUFFIX, file);
    buf_printf(&line, "%s\n", text);
    enum err err = file_write_atomic(buf_string(&path), buf_bytes(&line), 0600, &why);

    buf_done(&path);
    buf_done(&line);
    return err == OK ? CTL_OK : ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);
}

/* Polls for the certificate at `path`. The server replies 409 until the nodes have purged the messages; the explanation
 * in each such reply is shown as progress. On success, reply->body is the certificate. Returns CTL_NOT_YET if
 * deadline_ms passes first (0: no deadline). */
static int wait_for_certificate(struct ctl *ctl, const char *path, uint64_t deadline_ms, struct client_reply *reply)
{
    const struct client_request request = {.method = CLIENT_GET, .path = path, .may_repeat = true};
    struct client_line progress;
    bool has_timed_out = false;
    client_line_start(&progress, ctl->flags.is_quiet);
    client_line_set(&progress, "purging", "the messages are deleted; the nodes remove them from their files");

    while (!has_timed_out && ctl_poll_quietly(ctl, &request, reply, /* why */ NULL) == OK && reply->status == 409) {
        json_t *problem = NULL;
        struct buf text = BUF_INIT;
        if (jtree_parse(buf_bytes(&reply->body), &problem, /* why */ NULL) == OK) {
            ctl_append_with_plain_reasons(jtree_get_text(problem, "detail", "waiting"), &text);
            client_line_set(&progress, "waiting", buf_string(&text));
        }
        buf_done(&text);
        json_decref(problem);

        ctl_sleep_ms(POLL_PAUSE_MS);
        has_timed_out = deadline_ms != 0 && clock_mono_ms() >= deadline_ms;
    }
    client_line_end(&progress);

    if (has_timed_out)
        return ctl_fail(CTL_NOT_YET, "the nodes have not purged their files and signed the certificate yet");

    /* After an error, repeat the request with ctl_call, only so that it prints the error and chooses the exit code. */
    return reply->status == 200 ? CTL_OK : ctl_call(ctl, &request, reply);
}

/* Waits for the certificate of the job at job_path, and writes it to --file. A deadline_ms of 0 means none. */
static int save_certificate(struct ctl *ctl, struct bytes job_path, uint64_t deadline_ms)
{
    struct buf path = BUF_INIT;
    struct client_reply reply;
    struct why why = {.text = ""};
    client_reply_init(&reply);
    buf_append_bytes(&path, job_path);
    buf_printf(&path, "/certificate?wait=%dms", SERVER_WAIT_MS);

    int code = wait_for_certificate(ctl, buf_string(&path), deadline_ms, &reply);
    if (code == CTL_OK && file_write_atomic(ctl->flags.file, buf_bytes(&reply.body), 0644, &why) != OK)
        code = ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);

    client_reply_done(&reply);
    buf_done(&path);
    return code;
}

/* Ends an erasure whose job could not delete all messages because of a legal hold, and so gets no certificate. Removes
 * its salt file: while that exists, the same command would resume this ended job instead of beginning a new one. */
static void end_held_erasure(const struct ctl *ctl, const json_t *job)
{
    struct buf path = BUF_INIT;
    buf_printf(&path, "%s" CTL_SALT_SUFFIX, ctl->flags.file);
    ctl_notice("%s deleted, which the nodes now purge; when no hold covers the rest, repeat this command",
               client_plural(jtree_get_u64(job, "message_count", 0), "message").text);
    if (remove(buf_string(&path)) != 0)
        ctl_notice("before that, remove %s", buf_string(&path));
    buf_done(&path);
}

/* Returns whether repeating the command would continue an erasure that has failed with `code`. start_reply is the reply
 * to the request that starts the job. It and ended_job are NULL if they were not received. */
static bool can_be_continued(int code, const json_t *start_reply, const json_t *ended_job)
{
    /* If the job has succeeded, another run can still fetch its certificate. A job that has ended in any other way does
     * not run again. */
    if (ended_job != NULL)
        return strcmp(jtree_get_text(ended_job, "state", ""), "done") == 0;

    /* The job has started, or may have. */
    return start_reply != NULL || code == CTL_UNKNOWN;
}

/* The main step of `erase`: starts the job, waits for its end, and saves its certificate in --file. After a failure,
 * tells the user how to go on.
 *
 * The user can continue an interrupted command by repeating it, but a new job needs FILE.salt to be removed first. */
static int run_erase_job(struct ctl *ctl, json_t *selector, const char *salt)
{
    const char *file = ctl->flags.file;
    uint64_t deadline_ms = ctl->flags.has_wait ? clock_mono_ms() + ctl->flags.wait_ms : 0; /* 0: none */
    struct buf job_path = BUF_INIT;
    json_t *body = delete_body(&ctl->flags, selector, /* extra_option */ "erase");
    json_t *start_reply = NULL, *ended_job = NULL;
    json_object_set_new(body, "salt", jtree_text(salt));

    int code = ctl_send(ctl, CLIENT_POST, delete_path, body, &job_path, &start_reply);
    if (code == CTL_OK)
        code = ctl_job_follow(ctl, buf_string(&job_path), &ended_job);

    /* If the job has ended without success, `code` is an error and ended_job is set. */
    if (code == CTL_OK)
        code = save_certificate(ctl, buf_bytes(&job_path), deadline_ms);
    else if (ended_job != NULL && strcmp(jtree_get_text(ended_job, "state", ""), "held") == 0)
        end_held_erasure(ctl, ended_job);
    else if (ended_job != NULL) /* the job failed or was cancelled */
        ctl_fail(code, "to begin a new job, remove %s" CTL_SALT_SUFFIX, file);

    if (code != CTL_OK && can_be_continued(code, start_reply, ended_job)) {
        /* The command was only interrupted, for example by a lost connection. An exit code such as CTL_UNREACHABLE
         * tells scripts that nothing was changed, which is wrong once the job has started. So report "not finished yet"
         * instead, unless writing the certificate file has failed (CTL_LOCAL_ERROR). */
        bool has_job_started = start_reply != NULL;
        if (has_job_started && code != CTL_LOCAL_ERROR)
            code = CTL_NOT_YET;
        ctl_fail(code, "repeat this command to continue the erasure");
    }

    json_decref(start_reply);
    json_decref(ended_job);
    buf_done(&job_path);
    return code;
}

/* The last step of `erase`. A job deletes only the messages that existed when it began, so newer ones may match the
 * selector by now. Counts them with a dry run, and warns if there are any. They do not make the command fail. */
static void warn_of_newer_messages(struct ctl *ctl, json_t *selector)
{
    struct buf text = BUF_INIT;
    json_t *counts = NULL;
    int code = ctl_send(ctl, CLIENT_POST, delete_path, delete_body(&ctl->flags, selector, "dry_run"),
                        /* ret_location */ NULL, &counts);
    if (code != CTL_OK) {
        ctl_notice("messages that came after the job began may remain: check with 'messages count'");
    } else if (jtree_get_u64(counts, "message_count", 0) > 0) {
        append_counts(ctl, counts, &text);
        ctl_notice("these came after the job began, and remain: %s", buf_string(&text));
        ctl_notice("to erase them too, repeat the command with another --file");
    }

    json_decref(counts);
    buf_done(&text);
}

/* Checks the flags of `erase`. Except in a dry run, --file must name a file that does not exist yet. */
static int check_erase_flags(const struct ctl *ctl)
{
    const struct ctl_flags *flags = &ctl->flags;
    if (ctl->words_count > 0 && flags->from_uid != NULL)
        return ctl_fail(CTL_USAGE, "give USER or --from-uid, not both");
    if (flags->is_dry_run)
        return CTL_OK;

    /* `file` is also NULL after `--file -`, which means standard output. */
    if (flags->file == NULL)
        return ctl_fail(CTL_USAGE,
                        "give --file, the file for the certificate; its salt is saved beside it, so it cannot be -");

    /* The user resumes an interrupted erasure by repeating the command. A relative time, such as -1h, would then select
     * other messages. */
    if ((flags->since != NULL && flags->since[0] == '-') || (flags->before != NULL && flags->before[0] == '-'))
        return ctl_fail(CTL_USAGE,
                        "--since and --before must be fixed times here, so that the command can be repeated");
    if (file_is_there(flags->file))
        return ctl_fail(CTL_LOCAL_ERROR,
                        "%s exists: check it with 'certificate verify', or give another --file for a new erasure",
                        flags->file);
    return CTL_OK;
}

int ctl_run_erase(struct ctl *ctl)
{
    const char *file = ctl->flags.file;
    struct buf salt = BUF_INIT, keys = BUF_INIT;
    json_t *selector = NULL;
    int code = check_erase_flags(ctl);

    /* The argument USER is short for --from-uid. */
    if (ctl->words_count > 0)
        ctl->flags.from_uid = ctl->words[0];

    /* Read all inputs before anything is deleted. */
    if (code == CTL_OK)
        code = ctl_build_selector(ctl, &selector);
    if (code == CTL_OK)
        code = ctl_read_keys(ctl, &keys);
    if (code == CTL_OK && file != NULL) /* a dry run needs no --file */
        code = ctl_read_salt(file, &salt);

    /* A salt file shows that an earlier run of the command may have started the job. */
    bool may_be_resuming = salt.len > 0;
    if (code == CTL_OK && may_be_resuming)
        ctl_notice("%s" CTL_SALT_SUFFIX " exists: with the same arguments as before, this continues that erasure, "
                   "which keeps the messages that came after it began",
                   file);

    if (code == CTL_OK)
        code = preview_and_confirm(ctl, selector, may_be_resuming);

    if (code == CTL_OK && !ctl->flags.is_dry_run) {
        if (!may_be_resuming)
            code = make_and_save_salt(file, &salt);
        if (code == CTL_OK)
            code = run_erase_job(ctl, selector, buf_string(&salt));
        if (code == CTL_OK) {
            ctl_notice("keep %s and %s" CTL_SALT_SUFFIX ": only the salt shows whom the certificate is for", file,
                       file);
            json_t *leftovers = ctl->flags.is_forgetting ? leftovers_find(ctl, selector) : NULL;
            code = ctl_verify_certificate(ctl, file, buf_bytes(&keys), /* is_from_cluster */ true, leftovers);
            if (!ctl->is_json)
                leftovers_show(leftovers);
            json_decref(leftovers);
        }
        if (code == CTL_OK)
            warn_of_newer_messages(ctl, selector);
    }

    json_decref(selector);
    buf_done(&salt);
    buf_done(&keys);
    return code;
}
