/* SPDX-License-Identifier: Apache-2.0 */
/* Starts jobs on the server and shows their progress. Also has the commands `check` and `job ...`. */
#include "ctl/common/jobs.h"

#include "client/url.h"
#include "ctl/common/plain.h"
#include "ctl/common/show.h"
#include "ctl/common/users.h"
#include "sys/clock.h"

#include <inttypes.h>
#include <string.h>

enum { POLL_FIRST_MS = 100, POLL_MAX_MS = 1000 };

static bool ctl_job_has_ended(const json_t *job)
{
    const char *state = jtree_get_text(job, "state", "?");
    return strcmp(state, "queued") != 0 && strcmp(state, "running") != 0;
}

int ctl_job_percent(const json_t *job)
{
    bool is_running = strcmp(jtree_get_text(job, "state", "?"), "running") == 0;
    double progress = jtree_get_real(job, "progress", 0);
    if (!is_running || progress <= 0)
        return 0;
    return (int)(MIN(progress, 1) * 100);
}

/* Appends the nodes that a delete job is waiting for, with their reasons: "; waits for node 3 (it is down)". Nodes
 * that report no reason are still applying the deletes, and are left out. */
static void append_blockers(const json_t *job, struct buf *out)
{
    struct buf blockers = BUF_INIT;
    JTREE_EACH (item, json_object_get(job, "items")) {
        JTREE_EACH (node, json_object_get(item, "nodes")) {
            const char *reason = jtree_get_text(node, "reason", NULL);
            if (reason != NULL && strcmp(jtree_get_text(node, "result", ""), "pending") == 0)
                ctl_append_node_reason(jtree_get_u64(node, "node", 0), reason, &blockers);
        }
    }

    if (blockers.len > 0)
        buf_printf(out, "; waits for %s", buf_string(&blockers));
    buf_done(&blockers);
}

void ctl_append_period(const json_t *job, struct buf *out)
{
    uint64_t since_ms = jtree_get_u64(job, "since_timestamp", 0), before_ms = jtree_get_u64(job, "before_timestamp", 0);
    if (since_ms != 0) {
        buf_append_string(out, " since ");
        ctl_append_time(since_ms, out);
    }
    if (before_ms != 0) {
        buf_append_string(out, " before ");
        ctl_append_time(before_ms, out);
    }
}

/* Appends a line about a job, without a newline: its state, its progress, and what it waits for. With draws_bar, the
 * progress is drawn as a bar. */
static void ctl_append_job_summary(const json_t *job, bool draws_bar, struct buf *out)
{
    uint64_t eta_ms = jtree_get_u64(job, "eta_ms", 0);
    int percent = ctl_job_percent(job); /* 0: no progress to show */
    ctl_append_code_with_spaces(jtree_get_text(job, "kind", "job"), out);
    buf_printf(out, " %s: %s", jtree_get_text(job, "id", "?"), jtree_get_text(job, "state", "?"));

    if (percent > 0 && draws_bar) {
        buf_append_string(out, " ");
        client_print_bar(jtree_get_real(job, "progress", 0), out);
    } else if (percent > 0) {
        buf_printf(out, " %d %%", percent);
    }

    /* A delete job counts the messages that it has deleted, and those that a legal hold has made it keep. */
    uint64_t messages = jtree_get_u64(job, "total_message_count", jtree_get_u64(job, "message_count", 0));
    if (json_object_get(job, "message_count") != NULL)
        buf_printf(out, ", %s deleted", client_plural(messages, "message").text);
    ctl_append_period(job, out);
    if (jtree_get_u64(job, "held_message_count", 0) > 0)
        buf_printf(out, ", %" PRIu64 " kept by a legal hold", jtree_get_u64(job, "held_message_count", 0));

    if (eta_ms > 0 && !ctl_job_has_ended(job)) {
        buf_append_string(out, ", ");
        ctl_append_duration(eta_ms, out);
        buf_append_string(out, " left");
    }

    const char *detail = jtree_get_text(job, "detail", "");
    if (detail[0] != '\0' && !ctl_job_has_ended(job)) {
        buf_append_string(out, "; ");
        ctl_append_with_plain_reasons(detail, out);
    }
    append_blockers(job, out);
}

/* Returns the exit code for a job that has ended, and prints an error unless its state is "done". */
static int ctl_code_of_ended_job(const json_t *job)
{
    const char *state = jtree_get_text(job, "state", "?");
    const char *detail = jtree_get_text(job, "detail", "");
    if (strcmp(state, "done") == 0)
        return CTL_OK;
    return ctl_fail(CTL_REFUSED, "job %s %s%s%s", jtree_get_text(job, "id", "?"), state, detail[0] != '\0' ? ": " : "",
                    detail);
}

int ctl_job_follow(struct ctl *ctl, const char *path, json_t **ret_job)
{
    struct client_line progress_line;
    json_t *job = NULL;
    uint64_t deadline_ms = clock_mono_ms() + ctl->flags.wait_ms;
    uint64_t pause_ms = POLL_FIRST_MS;
    client_line_start(&progress_line, ctl->flags.is_quiet);

    int code = ctl_poll(ctl, path, &job);
    while (code == CTL_OK && !ctl_job_has_ended(job)) {
        struct buf text = BUF_INIT;
        ctl_append_job_summary(job, /* draws_bar */ progress_line.is_terminal, &text);

        /* client_line_set limits how often it prints. It gets the job's state so that it prints a new state at once. */
        client_line_set(&progress_line, jtree_get_text(job, "state", "?"), buf_string(&text));
        buf_done(&text);

        /* Without --wait, there is no deadline. */
        if (ctl->flags.has_wait && clock_mono_ms() + pause_ms > deadline_ms) {
            client_line_end(&progress_line);
            code = ctl_fail(CTL_NOT_YET, "job %s is still running; to wait for it: lethectl job wait %s",
                            jtree_get_text(job, "id", "?"), jtree_get_text(job, "id", "?"));
            json_decref(job);
            return code;
        }

        /* The pauses grow, so that the end of a short job is noticed soon, and a long job costs few requests. */
        ctl_sleep_ms(pause_ms);
        pause_ms = MIN(pause_ms * 2, POLL_MAX_MS);
        json_decref(job);
        job = NULL;
        code = ctl_poll(ctl, path, &job);
    }
    client_line_end(&progress_line);

    if (code != CTL_OK)
        return code;
    *ret_job = job;
    return ctl_code_of_ended_job(job);
}

/* Prints the id of a job that has just started, or with -o json the whole reply. */
static int show_started(struct ctl *ctl, const json_t *root)
{
    struct buf out = BUF_INIT;
    if (ctl->is_json)
        return ctl_write_tree(ctl, root, /* list */ NULL);
    buf_printf(&out, "%s\n", jtree_get_text(root, "id", "?"));
    return ctl_write_and_free(&out);
}

int ctl_job_run(struct ctl *ctl, enum client_method method, const char *path, json_t *body, json_t **ret_job)
{
    json_t *start_reply = NULL;
    struct buf job_path = BUF_INIT;
    int code = ctl_send(ctl, method, path, body, &job_path, &start_reply);

    /* A job that deletes a user's messages must not leave the user's name behind, so the server keeps only a salted
     * hash of it. The operator needs the salt to prove later whom the job was for, and only this first reply has it.
     * Other kinds of jobs have no salt. */
    const char *salt = code == CTL_OK ? jtree_get_text(start_reply, "salt", NULL) : NULL;

    /* Print the salt now, because the operator may interrupt the wait. That is not needed if show_started is about
     * to print the whole reply as JSON. */
    bool prints_reply = ctl->is_json && ctl->flags.is_no_wait;
    if (salt != NULL && !prints_reply)
        ctl_notice("keep the salt %s: only with it can you show whom the job was for", salt);
    if (salt != NULL)
        ctl_report_unmatched(ctl, start_reply);

    if (code == CTL_OK && ctl->flags.is_no_wait)
        code = show_started(ctl, start_reply);
    else if (code == CTL_OK)
        code = ctl_job_follow(ctl, buf_string(&job_path), ret_job);

    /* The polled job lacks the salt and the names. Add them, for a caller that prints the job as JSON. */
    if (salt != NULL && *ret_job != NULL)
        json_object_update_new(
            *ret_job,
            JTREE_OBJECT({"salt", jtree_text(salt)},
                         {"unmatched_from_uids", json_incref(json_object_get(start_reply, "unmatched_from_uids"))}));

    /* If start_reply is set, the job has started, and only the polling has failed. CTL_UNREACHABLE would tell the user
     * that nothing was changed, and CTL_UNKNOWN that the start is in doubt, so replace these codes. */
    if (start_reply != NULL && (code == CTL_UNREACHABLE || code == CTL_UNKNOWN))
        code = ctl_fail(CTL_NOT_YET, "the job has begun, and may still run; to wait for it: lethectl job wait %s",
                        jtree_get_text(start_reply, "id", "?"));

    json_decref(start_reply);
    buf_done(&job_path);
    return code;
}

/* ---- the items of a job ------------------------------------------------------------------------ */

/* A longer list of slots shows only those that are not ok, unless --wide is given. */
enum { SHORT_LIST_SLOTS = 16 };

/* Returns the result of a slot in a job, or of one node in such a slot. */
static const char *result_of(const json_t *item)
{
    return jtree_get_text(item, "result", "unchecked");
}

/* Appends the nodes on which a job has not succeeded for one slot, such as "node 3 diverged, node 2 unchecked (it is
 * down)", or "-" if there are none. Success is called "ok" in a check, and "applied" in a delete job. */
static void append_unsuccessful_nodes(const json_t *nodes, struct buf *out)
{
    size_t start = out->len;
    JTREE_EACH (node, nodes) {
        const char *reason = jtree_get_text(node, "reason", NULL);
        if (strcmp(result_of(node), "ok") == 0 || strcmp(result_of(node), "applied") == 0)
            continue;
        buf_printf(out, "%snode %" PRIu64 " %s", out->len > start ? ", " : "", jtree_get_u64(node, "node", 0),
                   result_of(node));
        if (reason != NULL)
            buf_printf(out, " (%s)", ctl_plain_reason(reason));
    }

    if (out->len == start)
        buf_append_string(out, "-");
}

/* Adds a row for one slot of a job: its result, the nodes that have not done their part, and the reason. */
static void add_slot_row(struct client_table *table, const json_t *item)
{
    struct buf nodes = BUF_INIT, reason = BUF_INIT;
    append_unsuccessful_nodes(json_object_get(item, "nodes"), &nodes);

    ctl_append_code_with_spaces(ctl_plain_reason(jtree_get_text(item, "reason", "-")), &reason);

    ctl_add_u64(table, item, "slot");
    client_table_addf(table, "%s", result_of(item));
    client_table_add(table, buf_bytes(&nodes));
    client_table_add(table, buf_bytes(&reason));

    buf_done(&nodes);
    buf_done(&reason);
}

/* Appends the results of a check or a delete job as a table with one row per slot. A long list is reduced to the
 * slots whose result is not "ok", unless is_wide (--wide). If no row remains, nothing is appended. */
static void append_slot_results(const json_t *items, bool is_wide, struct buf *out)
{
    static const char *const headings[] = {">SLOT", "RESULT", "NODES", "REASON"};
    struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));
    bool shows_all = is_wide || json_array_size(items) <= SHORT_LIST_SLOTS;
    bool has_rows = false;

    JTREE_EACH (item, items) {
        if (shows_all || strcmp(result_of(item), "ok") != 0) {
            add_slot_row(table, item);
            has_rows = true;
        }
    }

    if (has_rows)
        client_table_print(table, out);
    client_table_free(table);
}

/* Appends the results of a compaction. The table has a row for each family, with its size before and after. */
static void append_compaction(const json_t *items, struct buf *out)
{
    static const char *const headings[] = {"DATA", ">SIZE BEFORE", ">AFTER", "RESULT"};
    struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));
    char size[CLIENT_COUNT_SIZE];

    JTREE_EACH (item, items) {
        ctl_add_text(table, item, "family");
        client_table_addf(table, "%s", client_size_text(jtree_get_u64(item, "bytes_before", 0), size));
        client_table_addf(table, "%s", client_size_text(jtree_get_u64(item, "bytes_after", 0), size));

        client_table_addf(table, "%s", jtree_get_text(item, "reason", jtree_get_text(item, "result", "-")));
    }

    client_table_print(table, out);
    client_table_free(table);
}

/* ---- check ------------------------------------------------------------------------------------- */

/* The number of slots with each result in a check. */
struct slot_counts {
    size_t ok, diverged, unchecked;
};

static struct slot_counts count_slots_by_result(const json_t *items)
{
    struct slot_counts ret = {0};
    JTREE_EACH (item, items) {
        if (strcmp(result_of(item), "ok") == 0)
            ret.ok++;
        else if (strcmp(result_of(item), "diverged") == 0)
            ret.diverged++;
        else
            ret.unchecked++;
    }
    return ret;
}

static void append_check_results(const json_t *items, bool is_wide, struct buf *out)
{
    struct slot_counts slot_counts = count_slots_by_result(items);
    append_slot_results(items, is_wide, out);
    buf_printf(out, "%s: %zu equal on all replicas, %zu diverged, %zu not compared\n",
               client_plural(json_array_size(items), "slot").text, slot_counts.ok, slot_counts.diverged,
               slot_counts.unchecked);
}

/* Returns the verdict of a check that has ended: CTL_REFUSED if a slot has diverged, and otherwise CTL_UNPROVEN if some
 * slot was not compared or there are no results at all. */
static int exit_code_of_check(const json_t *job)
{
    struct slot_counts slot_counts = count_slots_by_result(json_object_get(job, "items"));
    if (slot_counts.diverged > 0)
        return ctl_fail(CTL_REFUSED, "%s diverged", client_plural(slot_counts.diverged, "slot").text);

    /* The server limits the number of results in a job, and only counts the rest. Those slots are not known to be
     * equal. */
    uint64_t left_out = jtree_get_u64(job, "left_out_count", 0);
    if (left_out > 0)
        ctl_notice("the list lacks %s: check these slots with --slot", client_plural(left_out, "result").text);
    bool is_all_compared = slot_counts.unchecked == 0 && slot_counts.ok > 0 && left_out == 0;
    return is_all_compared ? CTL_OK : CTL_UNPROVEN;
}

/* Prints the results of a check, and returns its verdict. */
static int show_check(struct ctl *ctl, const json_t *job)
{
    struct buf out = BUF_INIT;
    if (ctl->is_json)
        ctl_append_tree(ctl, job, /* list */ NULL, &out);
    else
        append_check_results(json_object_get(job, "items"), ctl->flags.is_wide, &out);

    int code = ctl_write_and_free(&out);
    return code == CTL_OK ? exit_code_of_check(job) : code;
}

int ctl_run_check(struct ctl *ctl)
{
    json_t *job = NULL;
    json_t *body = JTREE_OBJECT({"slot", ctl->flags.has_slot ? jtree_u64(ctl->flags.slot) : NULL});
    int code = ctl_job_run(ctl, CLIENT_POST, "/v1/admin/checks", body, &job);

    /* job is NULL if we have not seen it end, as with --no-wait. A job that has failed can still have the results of
     * some slots. Show them, but exit with the job's error. */
    bool has_results = json_array_size(json_object_get(job, "items")) > 0;
    if (job != NULL && (code == CTL_OK || has_results)) {
        int show_code = show_check(ctl, job);
        code = code == CTL_OK ? show_code : code;
    }
    json_decref(job);
    return code;
}

/* ---- job ... ----------------------------------------------------------------------------------- */

/* Appends the API path of the job that the first argument of the command names, followed by suffix. */
static void append_path_of_job_argument(const struct ctl *ctl, const char *suffix, struct buf *path)
{
    buf_append_string(path, "/v1/jobs/");
    client_url_append_encoded(path, bytes_of_string(ctl->words[0]));
    buf_append_string(path, suffix);
}

/* Writes a job to stdout: its state and a table of its items, or its JSON. */
static int show_job(struct ctl *ctl, const json_t *job)
{
    struct buf out = BUF_INIT;
    if (ctl->is_json)
        return ctl_write_tree(ctl, job, /* list */ NULL);

    ctl_append_job_summary(job, /* draws_bar */ false, &out);
    buf_append_string(&out, "\n");

    ctl_append_consumers(job, &out);

    const json_t *items = json_object_get(job, "items");
    const char *kind = jtree_get_text(job, "kind", "");
    if (json_array_size(items) == 0)
        return ctl_write_and_free(&out);
    if (strcmp(kind, "check") == 0)
        append_check_results(items, /* is_wide */ false, &out);
    else if (strcmp(kind, "compaction") == 0)
        append_compaction(items, &out);
    else
        append_slot_results(items, /* is_wide */ false, &out);
    return ctl_write_and_free(&out);
}

static void add_job_row(struct client_table *table, const json_t *job)
{
    struct buf kind = BUF_INIT, time_left = BUF_INIT, started = BUF_INIT;
    int percent = ctl_job_percent(job); /* 0: no progress to show */

    ctl_append_code_with_spaces(jtree_get_text(job, "kind", "-"), &kind);
    if (jtree_get_u64(job, "eta_ms", 0) > 0 && !ctl_job_has_ended(job))
        ctl_append_duration(jtree_get_u64(job, "eta_ms", 0), &time_left);
    else
        buf_append_string(&time_left, "-");
    ctl_append_time(jtree_get_u64(job, "started_at", 0), &started);

    ctl_add_text(table, job, "id");
    client_table_add(table, buf_bytes(&kind));
    ctl_add_text(table, job, "state");
    if (percent > 0)
        client_table_addf(table, "%d %%", percent);
    else
        client_table_addf(table, "-");
    client_table_add(table, buf_bytes(&time_left));
    client_table_add(table, buf_bytes(&started));

    buf_done(&kind);
    buf_done(&time_left);
    buf_done(&started);
}

/* Fetches the list of jobs at `path` page by page, and appends them to `jobs`, until there are at least `limit` or
 * the list ends. Returns CTL_UNREACHABLE if the list may be incomplete. */
static int fetch_job_pages(struct ctl *ctl, const char *path, uint64_t limit, json_t *jobs)
{
    struct buf page_path = BUF_INIT;
    int code = CTL_OK, unreachable_code = CTL_OK;
    buf_append_string(&page_path, path);

    while (code == CTL_OK && page_path.len > 0 && json_array_size(jobs) < limit) {
        json_t *page = NULL; /* stays NULL after an error, and then reads as an empty last page */
        code = ctl_get(ctl, buf_string(&page_path), &page);
        json_array_extend(jobs, json_object_get(page, "jobs"));

        /* The server asks all nodes. If one has not answered, say so, and go on without its jobs. */
        if (ctl_report_unreachable(page) != CTL_OK)
            unreachable_code = CTL_UNREACHABLE;

        /* page_path stays empty after the last page, which ends the loop. */
        buf_clear(&page_path);
        if (jtree_get_bool(page, "more", false)) {
            buf_append_string(&page_path, path);
            client_url_append_query(&page_path, "cursor", jtree_get_text(page, "next_cursor", ""));
        }

        /* If the server could not list all jobs for another reason, the field "unknown" has that reason. Stop then. */
        if (jtree_get_text(page, "unknown", NULL) != NULL)
            code = ctl_fail(CTL_UNREACHABLE, "the list may be incomplete: %s", jtree_get_text(page, "unknown", ""));
        json_decref(page);
    }

    buf_done(&page_path);
    return code != CTL_OK ? code : unreachable_code;
}

/* Fetches the jobs for `job list`, as selected by --state and --limit, and sets *ret_root to {"jobs": [...]}. If an
 * error occurs after some jobs have arrived, *ret_root is set all the same, so that they can be shown. */
static int fetch_jobs(struct ctl *ctl, json_t **ret_root)
{
    enum { DEFAULT_LIMIT = 100 };
    const struct ctl_flags *flags = &ctl->flags;

    /* Without --limit, fetch only the newest jobs; but with --state, fetch all that are in that state. */
    uint64_t limit = flags->state != NULL ? UINT64_MAX : DEFAULT_LIMIT;
    if (flags->has_limit)
        limit = flags->limit;

    struct buf path = BUF_INIT;
    buf_append_string(&path, "/v1/jobs");
    if (flags->state != NULL)
        client_url_append_query(&path, "state", flags->state);

    json_t *jobs = json_array();
    int code = fetch_job_pages(ctl, buf_string(&path), limit, jobs);

    /* Jobs arrive in whole pages, so there may be too many. Only an explicit --limit is applied exactly. */
    while (flags->has_limit && json_array_size(jobs) > limit)
        json_array_remove(jobs, json_array_size(jobs) - 1);
    buf_done(&path);

    if (code == CTL_OK || json_array_size(jobs) > 0)
        *ret_root = JTREE_OBJECT({"jobs", json_incref(jobs)});
    json_decref(jobs);
    return code;
}

int ctl_run_job_list(struct ctl *ctl)
{
    static const char *const headings[] = {"JOB", "KIND", "STATE", ">PROGRESS", ">LEFT", "STARTED"};
    json_t *root = NULL;
    int code = fetch_jobs(ctl, &root), write_code = CTL_OK;

    /* After an error, show the jobs that have arrived. */
    if (root != NULL && ctl->is_json) {
        write_code = ctl_write_tree(ctl, root, "jobs");
    } else if (root != NULL) {
        const json_t *jobs = json_object_get(root, "jobs");
        struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));
        JTREE_EACH (job, jobs)
            add_job_row(table, job);
        write_code = ctl_write_table_take(table);
    }

    json_decref(root);
    return code == CTL_OK ? write_code : code;
}

int ctl_run_job_show(struct ctl *ctl)
{
    json_t *job = NULL;
    struct buf path = BUF_INIT;
    append_path_of_job_argument(ctl, /* suffix */ "", &path);
    int code = ctl_get(ctl, buf_string(&path), &job);
    if (code == CTL_OK)
        code = show_job(ctl, job);
    json_decref(job);
    buf_done(&path);
    return code;
}

int ctl_run_job_cancel(struct ctl *ctl)
{
    json_t *job = NULL;
    struct buf path = BUF_INIT;
    append_path_of_job_argument(ctl, ":cancel", &path);

    int code = ctl_confirm(ctl, "A cancelled job cannot be resumed.", "Cancel the job?");
    if (code == CTL_OK)
        code = ctl_send(ctl, CLIENT_POST, buf_string(&path), json_object(), /* ret_location */ NULL, &job);
    if (code == CTL_OK && job != NULL)
        code = show_job(ctl, job);

    json_decref(job);
    buf_done(&path);
    return code;
}

int ctl_run_job_wait(struct ctl *ctl)
{
    json_t *job = NULL;
    struct buf path = BUF_INIT;
    append_path_of_job_argument(ctl, /* suffix */ "", &path);
    int code = ctl_job_follow(ctl, buf_string(&path), &job);

    /* A job that has failed is shown too, and its failure decides the exit code. */
    if (job != NULL) {
        int show_code = show_job(ctl, job);
        code = code == CTL_OK ? show_code : code;
    }

    /* A check ends as "done" even if it has found replicas that differ. A script must not take that for success. */
    if (code == CTL_OK && strcmp(jtree_get_text(job, "kind", ""), "check") == 0)
        code = exit_code_of_check(job);

    json_decref(job);
    buf_done(&path);
    return code;
}
