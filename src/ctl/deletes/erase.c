/* SPDX-License-Identifier: Apache-2.0 */
/* The command `erase`: begins an erasure, waits until all have confirmed it, and saves and verifies its proof. The
 * last line of its output is the verdict, so all warnings come before that. */
#include <stdio.h>
#include <string.h>

#include "ctl/common/jobs.h"
#include "ctl/common/show.h"
#include "ctl/common/users.h"
#include "ctl/deletes/erase_wait.h"
#include "ctl/deletes/leftovers.h"
#include "ctl/deletes/selected.h"
#include "ctl/deletes/summary.h"
#include "sys/file.h"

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

static void remove_salt(const char *file)
{
    struct buf path = BUF_INIT;
    buf_printf(&path, "%s" CTL_SALT_SUFFIX, file);
    if (remove(buf_string(&path)) != 0)
        ctl_notice("before you repeat this command, remove %s", buf_string(&path));
    buf_done(&path);
}

/* Writes the certificate to --file, or the proof of a case, which has two. */
static int save_proof(const struct ctl *ctl, const struct erase_wait *wait)
{
    struct buf proof = BUF_INIT;
    struct why why = {.text = ""};
    struct bytes first = buf_bytes(&wait->jobs[PROOF_USER].certificate);
    if (wait->jobs_count == 1)
        buf_append_bytes(&proof, first);
    else
        certificate_write_case(first, buf_bytes(&wait->jobs[PROOF_OWN_CHANNELS].certificate), &proof);

    enum err err = file_write_atomic(ctl->flags.file, buf_bytes(&proof), 0644, &why);
    buf_done(&proof);
    if (err == OK)
        return CTL_OK;
    ctl_notice("%s", why.text);
    return ctl_fail(CTL_LOCAL_ERROR, "NOT SAVED: the messages are erased; repeat this command to save the proof");
}

/* Ends an erasure that could not delete all messages because of a legal hold, and so gets no certificate. Removes its
 * salt file: while that exists, the same command would resume the ended jobs instead of beginning new ones. */
static int end_held_erasure(const struct ctl *ctl, const struct erase_wait *wait)
{
    uint64_t deleted = 0;
    for (uint32_t i = 0; i < wait->jobs_count; i++)
        deleted += jtree_get_u64(wait->jobs[i].status, "message_count", 0);

    remove_salt(ctl->flags.file);
    return ctl_fail(CTL_REFUSED,
                    "HELD: %s deleted, which the nodes now purge; when no hold covers the rest, repeat this command",
                    client_plural(deleted, "message").text);
}

/* Ends an erasure with a job that is held, has failed or was cancelled. Such a job does not run again. */
static int end_stopped_erasure(const struct ctl *ctl, const struct erase_wait *wait)
{
    bool is_held = false;
    for (uint32_t i = 0; i < wait->jobs_count; i++) {
        (void)ctl_code_of_ended_job(wait->jobs[i].status); /* prints why it has stopped */
        is_held |= strcmp(jtree_get_text(wait->jobs[i].status, "state", ""), "held") == 0;
    }
    if (is_held)
        return end_held_erasure(ctl, wait);
    return ctl_fail(CTL_REFUSED, "STOPPED: messages may remain; to begin a new job, remove %s" CTL_SALT_SUFFIX,
                    ctl->flags.file);
}

/* Begins the erasure, or finds the one that an earlier run with this salt has begun, and puts its jobs into *wait. */
static int begin_jobs(struct ctl *ctl, json_t *selector, const char *salt, struct erase_wait *wait)
{
    json_t *body = selected_delete_body(&ctl->flags, selector, /* extra_option */ "erase"), *reply = NULL;
    json_object_set_new(body, "salt", jtree_text(salt));

    int code = ctl_send(ctl, CLIENT_POST, SELECTED_DELETE_PATH, body, /* ret_location */ NULL, &reply);
    if (code == CTL_UNKNOWN)
        ctl_fail(code, "OPEN: the erasure may have begun; repeat this command to continue it");
    if (code == CTL_OK) {
        ctl_report_unmatched(ctl, reply); /* now, because the wait can be long, and can end without a certificate */
        erase_wait_add(wait, jtree_get_text(reply, "id", "?"));
    }
    if (code == CTL_OK && ctl->flags.own_prefix != NULL)
        erase_wait_add(wait, jtree_get_text(reply, "own_channels_job_id", "?"));
    json_decref(reply);
    return code;
}

/* Waits for the erasure, and saves its proof in --file. After a failure, the last line tells the user how to go on. */
static int wait_and_save(struct ctl *ctl, struct erase_wait *wait)
{
    /* An exit code such as CTL_UNREACHABLE tells scripts that nothing was changed, which is wrong once a job has begun.
     * So each interruption is reported as "not finished yet". */
    switch (erase_wait_run(ctl, wait)) {
    case ERASE_CLOSED:
        return save_proof(ctl, wait);
    case ERASE_STOPPED:
        return end_stopped_erasure(ctl, wait);
    case ERASE_OPEN:
        return ctl_fail(CTL_NOT_YET, "OPEN: %s; repeat this command to continue the erasure", buf_string(&wait->open));
    case ERASE_UNKNOWN:
        break;
    }
    return ctl_fail(CTL_NOT_YET, "OPEN: its state could not be read; repeat this command to continue the erasure");
}

/* A job deletes only the messages that existed when it began, so newer ones may match the selector by now.
 * Counts them with a dry run, and warns if there are any. Returns how many own channels have such messages. */
static uint64_t warn_of_newer_messages(struct ctl *ctl, json_t *selector)
{
    struct buf text = BUF_INIT;
    json_t *counts = NULL;
    int code = ctl_send(ctl, CLIENT_POST, SELECTED_DELETE_PATH, selected_delete_body(&ctl->flags, selector, "dry_run"),
                        /* ret_location */ NULL, &counts);
    if (code != CTL_OK) {
        ctl_notice("messages that came after the job began may remain: check with 'messages count'");
    } else if (jtree_get_u64(counts, "message_count", 0) > 0) {
        selected_append_counts(ctl, counts, &text);
        ctl_notice("these came after the job began, and remain: %s", buf_string(&text));
        ctl_notice("to erase them too, repeat the command with another --file");
    }

    uint64_t ret = jtree_get_u64(json_object_get(counts, "own_channels"), "channel_count", 0);
    json_decref(counts);
    buf_done(&text);
    return ret;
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

/* Erases, and then prints what is left, and the verdict about the saved proof. */
static int erase_and_report(struct ctl *ctl, json_t *selector, const char *salt, bool is_new_salt, struct bytes keys)
{
    struct erase_wait wait = {0};
    int code = begin_jobs(ctl, selector, salt, &wait);
    if (code == CTL_REFUSED && is_new_salt) /* nothing has begun, so a corrected command has nothing to continue */
        remove_salt(ctl->flags.file);
    if (code == CTL_OK)
        code = wait_and_save(ctl, &wait);
    if (code == CTL_OK) {
        bool forgets = ctl->flags.is_forgetting || ctl->flags.own_prefix != NULL;
        json_t *leftovers = forgets ? leftovers_find(ctl, selector) : NULL;
        if (!ctl->is_json)
            leftovers_show(leftovers);
        uint64_t own_used = warn_of_newer_messages(ctl, selector), own_named = leftovers_count_own(ctl);

        const struct erase_report report = {.leftovers = leftovers,
                                            .backups_kept_ms = erase_wait_backups_kept_ms(&wait),
                                            .own_channels_left = MAX(own_used, own_named)};
        code = ctl_verify_certificate(ctl, ctl->flags.file, keys, &report);
        if (code == CTL_OK && report.own_channels_left > 0)
            code = CTL_REFUSED;
        json_decref(leftovers);
    }
    erase_wait_done(&wait);
    return code;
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
        code = selected_preview_and_confirm(ctl, selector, may_be_resuming);

    if (code == CTL_OK && !ctl->flags.is_dry_run) {
        if (!may_be_resuming)
            code = make_and_save_salt(file, &salt);
        if (code == CTL_OK)
            code = erase_and_report(ctl, selector, buf_string(&salt), /* is_new_salt */ !may_be_resuming,
                                    buf_bytes(&keys));
    }

    json_decref(selector);
    buf_done(&salt);
    buf_done(&keys);
    return code;
}
