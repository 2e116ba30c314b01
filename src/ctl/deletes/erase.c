/* SPDX-License-Identifier: Apache-2.0 */
/* The command `erase`: repeats POST /v1/erasures until the server gives a verdict, and saves and verifies the
 * certificate. The last line of its output is the verdict, so all warnings come before that.
 *
 * A run can be interrupted at any time, so it keeps two files beside --file. FILE.salt has the salt, and is written
 * before the first request. FILE.open has the parameter `resume` for the next run: it exists until the verdict, and has
 * a hash of the request and of FILE, so that it counts only for the same command, and while FILE is unchanged. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "ctl/common/plain.h"
#include "ctl/common/show.h"
#include "ctl/common/users.h"
#include "ctl/deletes/leftovers.h"
#include "ctl/deletes/selected.h"
#include "ctl/deletes/summary.h"
#include "sys/clock.h"
#include "sys/file.h"
#include "text/jvalue.h"

#define OPEN_SUFFIX ".open"

/* How long the server may hold a request. It grows, because each one is a line in the audit log. */
enum { FIRST_HOLD_MS = 1000, LONGEST_HOLD_MS = 15000, PAUSE_MS = 100 };

struct erase_run {
    struct ctl *ctl;
    struct buf salt, body, salt_path, open_path;
    struct buf saved; /* what --file has; empty: it does not exist */
    bool is_new_salt, resumes;
    json_t *erasure;    /* the latest reply; NULL: there is none */
    struct buf summary; /* its `summary`, in plain words */
};

/* ---- the files -------------------------------------------------------------------------------- */

static int save_line(struct buf *path, struct bytes text)
{
    struct buf line = BUF_INIT;
    struct why why = {.text = ""};
    buf_printf(&line, "%.*s\n", (int)text.len, (const char *)text.data);
    enum err err = file_write_atomic(buf_string(path), buf_bytes(&line), 0600, &why);
    buf_done(&line);
    return err == OK ? CTL_OK : ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);
}

static void remove_file(struct buf *path)
{
    if (remove(buf_string(path)) != 0 && errno != ENOENT)
        ctl_notice("before you repeat this command, remove %s", buf_string(path));
}

static struct bytes hash_of_run(struct erase_run *run, struct arena *arena)
{
    struct buf text = BUF_INIT;
    buf_append_bytes(&text, buf_bytes(&run->body));
    buf_append_bytes(&text, buf_bytes(&run->saved));
    struct bytes ret = certificate_hash_salted(buf_string(&run->salt), buf_bytes(&text), arena);
    buf_done(&text);
    return ret;
}

/* With a certificate, which the caller then saves, the mark holds for --file both as it is and as it will be. */
static int save_open_mark(struct erase_run *run, const json_t *certificate)
{
    struct buf hashes = BUF_INIT;
    struct arena arena;
    arena_init(&arena);
    buf_append_bytes(&hashes, hash_of_run(run, &arena));
    if (certificate != NULL) {
        struct buf compact = BUF_INIT;
        jtree_append(&compact, certificate);
        buf_clear(&run->saved);
        jvalue_append_pretty(&run->saved, buf_bytes(&compact)); /* as `certificate get` gives it */
        buf_done(&compact);
        buf_put_u8(&hashes, ' ');
        buf_append_bytes(&hashes, hash_of_run(run, &arena));
    }
    int code = save_line(&run->open_path, buf_bytes(&hashes));
    arena_done(&arena);
    buf_done(&hashes);
    return code;
}

/* Finds out whether this run continues an earlier one. Only then may it replace an existing --file. */
static int read_earlier_run(struct erase_run *run)
{
    const char *file = run->ctl->flags.file;
    struct buf mark = BUF_INIT;
    struct arena arena;
    arena_init(&arena);
    bool exists = file_is_there(file);
    run->resumes =
        (!exists || file_read(file, CERTIFICATE_MAX_BYTES, &run->saved, /* why */ NULL) == OK) &&
        file_read(buf_string(&run->open_path), 3 * (size_t)SELECTION_HASH_DIGITS, &mark, /* why */ NULL) == OK &&
        selection_find_name(buf_bytes(&mark), hash_of_run(run, &arena), 0) != SIZE_MAX;
    arena_done(&arena);
    buf_done(&mark);
    if (!exists || run->resumes)
        return CTL_OK;
    return ctl_fail(CTL_LOCAL_ERROR,
                    "%s exists: check it with 'certificate verify', or give another --file for a new erasure", file);
}

static bool has_state(const struct erase_run *run, const char *state)
{
    return strcmp(jtree_get_text(run->erasure, "state", ""), state) == 0;
}

/* Saves what a later run needs of the latest reply. A certificate is saved as soon as there is one, but not that of an
 * erasure that may be an earlier one. */
static int save_progress(struct erase_run *run)
{
    const json_t *certificate = json_object_get(run->erasure, "certificate");
    bool resumes = jtree_get_bool(run->erasure, "resume", false), is_open = has_state(run, "open");
    bool saves = certificate != NULL && !has_state(run, "outdated") && (resumes || !is_open);
    bool begins_to_resume = is_open && resumes && !run->resumes;
    run->resumes = resumes;
    if (!saves)
        return begins_to_resume ? save_open_mark(run, /* certificate */ NULL) : CTL_OK;

    struct why why = {.text = ""};
    if (save_open_mark(run, certificate) == CTL_OK) {
        if (file_write_atomic(run->ctl->flags.file, buf_bytes(&run->saved), 0644, &why) == OK)
            return CTL_OK;
        ctl_notice("%s", why.text);
    }
    return ctl_fail(CTL_LOCAL_ERROR, "NOT SAVED: the messages are erased; repeat this command to save the proof");
}

/* ---- the requests ----------------------------------------------------------------------------- */

/* Sends the request once, and replaces run->erasure by its reply. */
static int ask(struct erase_run *run, uint64_t hold_ms)
{
    struct buf path = BUF_INIT;
    struct client_reply reply;
    json_t *erasure = NULL;
    client_reply_init(&reply);
    buf_printf(&path, "/v1/erasures?wait=%" PRIu64 "ms&resume=%s", hold_ms, run->resumes ? "true" : "false");
    const struct client_request request = {.method = CLIENT_POST,
                                           .path = buf_string(&path),
                                           .content_type = "application/json",
                                           .body = buf_bytes(&run->body),
                                           .may_repeat = true,
                                           .timeout_ms = (uint32_t)(run->ctl->flags.timeout_ms + hold_ms)};

    int code = ctl_call_patiently(run->ctl, &request, &reply);
    if (code == CTL_OK && (jtree_parse(buf_bytes(&reply.body), &erasure, /* why */ NULL) != OK ||
                           jtree_get_text(erasure, "state", NULL) == NULL))
        code = ctl_fail(CTL_UNKNOWN, "%s: the reply is not that of a node", reply.server);
    if (code == CTL_OK) {
        if (run->erasure == NULL) /* now, because the wait can be long, and can end without a certificate */
            ctl_report_unmatched(run->ctl, erasure);
        json_decref(run->erasure);
        run->erasure = json_incref(erasure);
        buf_clear(&run->summary);
        ctl_append_with_plain_reasons(jtree_get_text(erasure, "summary", ""), &run->summary);
    }

    json_decref(erasure);
    client_reply_done(&reply);
    buf_done(&path);
    return code;
}

/* An exit code such as CTL_UNREACHABLE tells scripts that nothing was changed, which is wrong once the erasure has
 * begun. So each later interruption is reported as "not finished yet". */
static int report_failed_request(struct erase_run *run, int code)
{
    if (run->erasure != NULL)
        return ctl_fail(CTL_NOT_YET, "OPEN: its state could not be read; repeat this command to continue the erasure");
    if (code == CTL_UNKNOWN)
        return ctl_fail(code, "OPEN: the erasure may have begun; repeat this command to continue it");
    if (code == CTL_REFUSED && run->is_new_salt) { /* a corrected command has nothing to continue */
        remove_file(&run->open_path);
        remove_file(&run->salt_path);
    }
    return code;
}

/* Repeats the request while the erasure is open: for --wait, or without it until the erasure has stalled. */
static int wait_for_verdict(struct erase_run *run)
{
    const struct ctl_flags *flags = &run->ctl->flags;
    uint64_t deadline_ms = flags->has_wait ? clock_mono_ms() + flags->wait_ms : UINT64_MAX;
    struct buf shown = BUF_INIT;
    int code = CTL_OK;
    for (uint64_t hold_ms = FIRST_HOLD_MS;; hold_ms = MIN(2 * hold_ms, (uint64_t)LONGEST_HOLD_MS)) {
        uint64_t now_ms = clock_mono_ms();
        code = ask(run, now_ms < deadline_ms ? MIN(deadline_ms - now_ms, hold_ms) : 1);
        code = code == CTL_OK ? save_progress(run) : report_failed_request(run, code);

        bool gives_up =
            flags->has_wait ? clock_mono_ms() >= deadline_ms : jtree_get_bool(run->erasure, "stalled", false);
        if (code != CTL_OK || !has_state(run, "open") || gives_up)
            break;
        if (!flags->is_quiet && !bytes_is_equal(buf_bytes(&shown), buf_bytes(&run->summary)))
            ctl_print_line("open: %s", buf_string(&run->summary));
        buf_clear(&shown);
        buf_append_bytes(&shown, buf_bytes(&run->summary));
        ctl_sleep_ms(PAUSE_MS);
    }
    buf_done(&shown);
    return code;
}

/* ---- the verdict ------------------------------------------------------------------------------ */

/* The keys are read only now, because the operator adds those of nodes that join during the wait. */
static int verify_saved_certificate(struct erase_run *run)
{
    struct buf keys = BUF_INIT;
    int code = ctl_read_keys(run->ctl, &keys);
    if (code == CTL_OK)
        code = ctl_verify_certificate(run->ctl, run->ctl->flags.file, buf_bytes(&keys), run->erasure);
    buf_done(&keys);
    return code == CTL_OK && !has_state(run, "closed") ? CTL_REFUSED : code;
}

static int report_verdict(struct erase_run *run)
{
    const char *summary = buf_string(&run->summary), *id = jtree_get_text(run->erasure, "id", "?");
    leftovers_show(run->ctl, run->erasure);
    if (has_state(run, "open")) {
        if (run->saved.len > 0)
            ctl_notice("the certificate is saved in %s, and says how many consumers are pending", run->ctl->flags.file);
        return ctl_fail(CTL_NOT_YET, "OPEN: %s; repeat this command to continue the erasure %s", summary, id);
    }

    remove_file(&run->open_path);
    if (has_state(run, "closed") || has_state(run, "incomplete"))
        return verify_saved_certificate(run);
    if (has_state(run, "held")) {
        remove_file(&run->salt_path); /* it would lead to the ended erasure again */
        return ctl_fail(CTL_REFUSED, "HELD: %s: then repeat this command", summary);
    }
    if (has_state(run, "outdated"))
        return ctl_fail(CTL_REFUSED,
                        "OUTDATED: %s. 'lethectl certificate get %s' gives its certificate. If the person has asked "
                        "for a new erasure, give another --file",
                        summary, id);
    return ctl_fail(CTL_REFUSED, "STOPPED: %s; for a new erasure, give another --file", summary);
}

/* ---- the start -------------------------------------------------------------------------------- */

/* Checks the flags of `erase`. */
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
    return CTL_OK;
}

/* Reads all inputs before anything is deleted, and makes the request. */
static int prepare(struct erase_run *run, json_t *selector)
{
    const struct ctl *ctl = run->ctl;
    struct buf keys = BUF_INIT;
    int code = ctl_read_keys(ctl, &keys);
    buf_done(&keys);
    if (code == CTL_OK && ctl->flags.file != NULL) /* a dry run needs no --file */
        code = ctl_read_salt(ctl->flags.file, &run->salt);
    run->is_new_salt = run->salt.len == 0;
    if (code != CTL_OK || ctl->flags.is_dry_run)
        return code;

    if (run->is_new_salt) {
        char salt[CERTIFICATE_SALT_DIGITS + 1];
        certificate_make_salt(salt);
        buf_append_string(&run->salt, salt);
    }
    json_t *body = selected_delete_body(&ctl->flags, selector, /* extra_option */ NULL);
    json_object_set_new(body, "salt", jtree_bytes(buf_bytes(&run->salt)));
    jtree_append_take(&run->body, body);

    buf_printf(&run->salt_path, "%s" CTL_SALT_SUFFIX, ctl->flags.file);
    buf_printf(&run->open_path, "%s" OPEN_SUFFIX, ctl->flags.file);
    return read_earlier_run(run);
}

static int erase(struct erase_run *run)
{
    int code = CTL_OK;
    if (run->is_new_salt) {
        run->resumes = true;
        code = save_line(&run->salt_path, buf_bytes(&run->salt));
        if (code == CTL_OK)
            code = save_open_mark(run, /* certificate */ NULL);
    }
    if (code == CTL_OK)
        code = wait_for_verdict(run);
    return code == CTL_OK ? report_verdict(run) : code;
}

int ctl_run_erase(struct ctl *ctl)
{
    struct erase_run run = {.ctl = ctl};
    json_t *selector = NULL;
    int code = check_erase_flags(ctl);

    /* The argument USER is short for --from-uid. */
    if (ctl->words_count > 0)
        ctl->flags.from_uid = ctl->words[0];

    if (code == CTL_OK)
        code = ctl_build_selector(ctl, &selector);
    if (code == CTL_OK)
        code = prepare(&run, selector);
    if (code == CTL_OK && !run.is_new_salt)
        ctl_notice("%s" CTL_SALT_SUFFIX " exists: with the same arguments as before, this continues that erasure, "
                   "which keeps the messages that came after it began",
                   ctl->flags.file);
    if (code == CTL_OK)
        code = selected_preview_and_confirm(ctl, selector, /* may_be_resuming */ !run.is_new_salt);
    if (code == CTL_OK && !ctl->flags.is_dry_run)
        code = erase(&run);

    json_decref(selector);
    json_decref(run.erasure);
    struct buf *bufs[] = {&run.salt, &run.body, &run.salt_path, &run.open_path, &run.saved, &run.summary};
    for (size_t i = 0; i < ARRAY_LEN(bufs); i++)
        buf_done(bufs[i]);
    return code;
}
