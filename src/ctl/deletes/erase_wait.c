/* SPDX-License-Identifier: Apache-2.0 */
/* Waits for an erasure (erase_wait.h). A server refuses the certificate until nodes and backups have confirmed, and
 * says why. It issues one while consumers are pending, so the command waits for those itself. */
#include "ctl/deletes/erase_wait.h"

#include <inttypes.h>
#include <string.h>

#include "client/url.h"
#include "ctl/common/jobs.h"
#include "ctl/common/plain.h"
#include "ctl/common/show.h"
#include "sys/clock.h"

enum { SERVER_WAIT_MS = 2000, FIRST_PAUSE_MS = 50, LONGEST_PAUSE_MS = 1000 };

void erase_wait_add(struct erase_wait *wait, const char *job_id)
{
    assert(wait->jobs_count < ARRAY_LEN(wait->jobs));
    struct buf *path = &wait->jobs[wait->jobs_count++].path;
    buf_append_string(path, "/v1/jobs/");
    client_url_append_encoded(path, bytes_of_string(job_id));
}

/* Adds a text to the list of what is open, unless the other job has added it. Frees the text. */
static void add_open(struct erase_wait *wait, struct buf *text)
{
    if (strstr(buf_string(&wait->open), buf_string(text)) == NULL)
        buf_printf(&wait->open, "%s%s", wait->open.len > 0 ? "; " : "", buf_string(text));
    buf_done(text);
}

static void add_cure_for_nodes(struct erase_wait *wait)
{
    if (strstr(buf_string(&wait->open), ctl_plain_reason("node_down")) != NULL)
        buf_append_string(&wait->open, "; start the node that is down, or see 'lethectl node remove' if it is lost");
}

static void add_pending_consumers(struct erase_wait *wait, const json_t *status)
{
    struct buf text = BUF_INIT;
    bool has_named_one = false;
    JTREE_EACH (consumer, json_object_get(status, "consumers")) {
        if (strcmp(jtree_get_text(consumer, "state", ""), "confirmed") == 0)
            continue;
        buf_printf(&text,
                   "consumer %s has not confirmed: let it run, or see 'lethectl consumer remove' if its copy is gone",
                   jtree_get_text(consumer, "name", "?"));
        add_open(wait, &text);
        has_named_one = true;
    }

    if (!has_named_one && json_is_false(json_object_get(status, "confirmed_everywhere"))) {
        buf_append_string(&text, "a consumer that this token does not see has not confirmed: ask an administrator");
        add_open(wait, &text);
    }
}

/* Adds when the schedule last worked, from which the operator can tell whether it is dead. */
static void add_last_backup(struct erase_wait *wait, const json_t *status)
{
    const json_t *backups = json_object_get(status, "backups");
    if (jtree_get_bool(backups, "saved", true) || !jtree_get_bool(status, "purged_everywhere", false))
        return;

    struct buf text = BUF_INIT;
    uint64_t saved_ms = jtree_get_u64(backups, "last_saved_at", 0);
    buf_append_string(&text, saved_ms == 0 ? "the schedule has saved no backup yet" : "the schedule last saved at ");
    if (saved_ms != 0)
        ctl_append_time(saved_ms, &text);
    add_open(wait, &text);
}

/* Adds the cause from a reply that refuses the certificate. */
static void add_refusal(struct erase_wait *wait, struct bytes body)
{
    struct buf text = BUF_INIT;
    json_t *problem = NULL;
    bool is_json = jtree_parse(body, &problem, /* why */ NULL) == OK;
    const char *unknown = "the certificate is not ready";
    ctl_append_with_plain_reasons(is_json ? jtree_get_text(problem, "detail", unknown) : unknown, &text);
    add_open(wait, &text);
    json_decref(problem);
}

/* The certificate decides, not the job's status: a consumer may have been registered between the two requests. A
 * document that is not valid counts as final, so that the verdict about it is shown. */
static bool lacks_consumers(struct bytes document)
{
    struct certificate certificate;
    struct arena arena;
    arena_init(&arena);
    bool ret = certificate_verify(document, &arena, &certificate, /* why */ NULL) == OK &&
               (certificate.are_consumers_unknown || certificate.consumers_pending > 0);
    arena_done(&arena);
    return ret;
}

/* Asks for the certificate of a job that is done. The server may take up to wait_ms. */
static int fetch_certificate(struct ctl *ctl, struct erase_wait *wait, struct erase_job *job, uint64_t wait_ms)
{
    struct buf path = BUF_INIT;
    struct client_reply reply;
    client_reply_init(&reply);
    buf_printf(&path, "%s/certificate?wait=%" PRIu64 "ms", buf_string(&job->path), wait_ms);
    const struct client_request request = {.method = CLIENT_GET, .path = buf_string(&path), .may_repeat = true};

    /* After an error, repeat the request with ctl_call, so that it prints the error. */
    bool is_answered = ctl_poll_quietly(ctl, &request, &reply, /* why */ NULL) == OK;
    int code = is_answered && (reply.status == 200 || reply.status == 409) ? CTL_OK : ctl_call(ctl, &request, &reply);

    job->awaits_consumers = code == CTL_OK && reply.status == 200 && lacks_consumers(buf_bytes(&reply.body));
    if (code == CTL_OK && reply.status == 409)
        add_refusal(wait, buf_bytes(&reply.body));
    else if (code == CTL_OK && !job->awaits_consumers)
        buf_append_bytes(&job->certificate, buf_bytes(&reply.body));

    client_reply_done(&reply);
    buf_done(&path);
    return code;
}

static int read_statuses(struct ctl *ctl, struct erase_wait *wait)
{
    int code = CTL_OK;
    for (struct erase_job *job = wait->jobs; code == CTL_OK && job < wait->jobs + wait->jobs_count; job++) {
        json_decref(job->status);
        job->status = NULL;
        code = ctl_poll(ctl, buf_string(&job->path), &job->status);
    }
    return code;
}

/* Returns the status of a job that has not ended, or NULL. */
static const json_t *find_running(const struct erase_wait *wait)
{
    for (uint32_t i = 0; i < wait->jobs_count; i++)
        if (!ctl_job_has_ended(wait->jobs[i].status))
            return wait->jobs[i].status;
    return NULL;
}

/* Looks once how far the erasure is, and describes in wait->open what is missing. */
static enum erase_outcome look(struct ctl *ctl, struct erase_wait *wait, uint64_t wait_ms)
{
    buf_clear(&wait->open);
    if (read_statuses(ctl, wait) != CTL_OK)
        return ERASE_UNKNOWN;
    if (find_running(wait) != NULL) {
        ctl_append_job_summary(find_running(wait), /* draws_bar */ false, &wait->open);
        return ERASE_OPEN;
    }
    for (uint32_t i = 0; i < wait->jobs_count; i++)
        if (strcmp(jtree_get_text(wait->jobs[i].status, "state", ""), "done") != 0)
            return ERASE_STOPPED;

    /* A status without the consumers lacks the schedule of backups too, which must not be taken for none. */
    bool is_closed = !json_is_null(json_object_get(wait->jobs[0].status, "confirmed_everywhere"));
    for (struct erase_job *job = wait->jobs; job < wait->jobs + wait->jobs_count; job++) {
        /* The nodes sign each certificate anew, so do not ask while the answer is known. */
        bool is_useless = job->awaits_consumers && !jtree_get_bool(job->status, "confirmed_everywhere", false);
        if (job->certificate.len == 0 && !is_useless &&
            fetch_certificate(ctl, wait, job, is_closed ? wait_ms : 1) != CTL_OK)
            return ERASE_UNKNOWN;
        if (job->certificate.len == 0) {
            add_last_backup(wait, job->status);
            add_pending_consumers(wait, job->status);
            is_closed = false;
        }
    }

    if (!is_closed && wait->open.len == 0)
        buf_append_string(&wait->open, "it is not known whether the consumers have confirmed");
    return is_closed ? ERASE_CLOSED : ERASE_OPEN;
}

/* A wait can take hours, so a text is shown only once. The counts of a running job change all the time, and
 * client_line_set limits how often it shows those. */
static void show_progress(struct erase_wait *wait, struct client_line *line, struct buf *shown)
{
    bool is_running = find_running(wait) != NULL;
    if (!is_running && bytes_is_equal(buf_bytes(shown), buf_bytes(&wait->open)))
        return;
    if (!is_running) { /* a new line, because a terminal cannot redraw one that is too long for it */
        client_line_end(line);
        client_line_start(line, line->is_quiet);
    }
    buf_clear(shown);
    buf_append_bytes(shown, buf_bytes(&wait->open));
    client_line_set(line, "open", buf_string(shown));
}

enum erase_outcome erase_wait_run(struct ctl *ctl, struct erase_wait *wait)
{
    uint64_t deadline_ms = ctl->flags.has_wait ? clock_mono_ms() + ctl->flags.wait_ms : UINT64_MAX;
    struct buf shown = BUF_INIT;
    struct client_line line;
    enum erase_outcome outcome;
    client_line_start(&line, ctl->flags.is_quiet);

    for (uint64_t pause_ms = FIRST_PAUSE_MS;; pause_ms = MIN(2 * pause_ms, LONGEST_PAUSE_MS)) {
        uint64_t now_ms = clock_mono_ms();
        outcome = look(ctl, wait, now_ms < deadline_ms ? MIN(deadline_ms - now_ms, SERVER_WAIT_MS) : 1);
        add_cure_for_nodes(wait);

        now_ms = clock_mono_ms();
        if (outcome != ERASE_OPEN || now_ms >= deadline_ms)
            break;
        show_progress(wait, &line, &shown);
        ctl_sleep_ms(MIN(pause_ms, deadline_ms - now_ms));
    }

    client_line_end(&line);
    buf_done(&shown);
    return outcome;
}

uint64_t erase_wait_backups_kept_ms(const struct erase_wait *wait)
{
    const uint64_t day_ms = 24ull * 3600 * 1000;
    uint64_t days = jtree_get_u64(json_object_get(wait->jobs[0].status, "backups"), "kept_days", 0);
    return days == 0 ? 0 : (days + 1) * day_ms; /* the schedule removes old backups after its daily full one */
}

void erase_wait_done(struct erase_wait *wait)
{
    for (uint32_t i = 0; i < wait->jobs_count; i++) {
        json_decref(wait->jobs[i].status);
        buf_done(&wait->jobs[i].path);
        buf_done(&wait->jobs[i].certificate);
    }
    buf_done(&wait->open);
}
