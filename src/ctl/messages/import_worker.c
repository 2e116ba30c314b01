/* SPDX-License-Identifier: Apache-2.0 */
/* The worker threads of `lethectl import`. A worker sends batches of lines to the server until each line has an
 * outcome, such as stored, duplicate or failed. At the end, it sets the retention limits of its channels. */
#include "ctl/messages/import.h"

#include "client/json.h"
#include "ctl/messages/settings.h"
#include "text/words.h"

#include <inttypes.h>
#include <string.h>

/* Reports a line that the server has refused, and stops its channel. A dry run instead continues as if the line had
 * been corrected. */
static void fail_item(struct import_worker *worker, struct import_item *item, int status, struct bytes error_json)
{
    struct import_target *target = item->target;
    buf_clear(&worker->problem);
    client_print_problem(status, error_json, &worker->problem);
    if (!import_has_seq(item) && strstr(buf_string(&worker->problem), err_slug(ERR_TIMESTAMP_TOO_EARLY)) != NULL)
        buf_append_string(&worker->problem, IMPORT_ADJUST_HINT);
    import_fail_lines(worker->import, item->line, item->line, CTL_REFUSED, buf_string(&worker->problem));
    item->is_settled = true;

    if (!import_is_dry_run(worker->import)) {
        target->failed_line = item->line;
        return;
    }

    /* A dry run checks that the seq of each line follows target->server_end.last_seq. That value is read from the
     * server on first use, and then advances as if the lines were stored. Advance it past this line too, or the next
     * line would be reported for skipping a seq. */
    if (!import_has_seq(item))
        return;
    if (!target->server_end.is_fetched && !import_fetch_server_end(worker, item))
        return;
    target->server_end.last_seq = MAX(target->server_end.last_seq, item->seqs.end);
}

/* Returns whether a line has no outcome yet, and comes after a failed line of its channel, so that it must not be sent.
 * An earlier line of that channel can lack an outcome too, and is still sent. */
static bool follows_failed_line(const struct import_item *item)
{
    uint64_t failed_line = item->target->failed_line;
    return !item->is_settled && failed_line != 0 && item->line > failed_line;
}

/* Returns whether `next` is the line directly after `item` in the input, and has the same channel. */
static bool is_next_line(const struct import_item *item, const struct import_item *next)
{
    return next->target == item->target && next->line == item->line + 1;
}

/* Fails the lines of the batch that come after a failed line of their channel. Consecutive lines get one report. */
static void fail_lines_of_stopped_channels(struct import_worker *worker, struct import_batch *batch)
{
    uint64_t first_line = 0; /* the first of the consecutive lines that get one report; 0: none */
    for (size_t i = 0; i < batch->count; i++) {
        struct import_item *item = &batch->items[i], *next = item + 1;
        if (!follows_failed_line(item))
            continue;
        item->is_settled = true;
        if (first_line == 0)
            first_line = item->line;

        bool has_next = i + 1 < batch->count;
        bool shares_report_with_next = has_next && follows_failed_line(next) && is_next_line(item, next);
        if (shares_report_with_next)
            continue;

        buf_clear(&worker->problem);
        buf_printf(&worker->problem, "not stored, because line %" PRIu64 " of the same channel has failed",
                   item->target->failed_line);
        import_fail_lines(worker->import, first_line, item->line, CTL_REFUSED, buf_string(&worker->problem));
        first_line = 0;
    }
}

/* Returns the first line of *rest without its newline, and removes it from *rest. */
static struct bytes pop_line(struct bytes *rest)
{
    const uint8_t *end = rest->len > 0 ? memchr(rest->data, '\n', rest->len) : NULL;
    size_t len = end != NULL ? (size_t)(end - rest->data) : rest->len;
    struct bytes ret = bytes_of(rest->data, len);
    size_t used = end != NULL ? len + 1 : len;
    *rest = bytes_of(rest->data + used, rest->len - used);
    return ret;
}

/* Counts a line that an erasure covers. A line with a seq normally becomes a hole. But the server does not create a
 * channel with an erased name for that, so the hole has to wait for a line that needs it (fill_erased_seqs). */
static void settle_erased(struct import_worker *worker, struct import_item *item, const struct jvalue *result)
{
    struct range *erased = &item->target->erased_seqs;
    if (import_has_seq(item) && client_json_u64(result, "message_seq", 0) == 0) {
        bool continues = erased->start != 0 && erased->end + 1 == item->seqs.start;
        *erased = (struct range){continues ? erased->start : item->seqs.start, item->seqs.end};
    }
    import_settle(worker, item, item->is_hole ? DUPLICATE : ERASED);
}

/* Handles a line whose seq is not the next one. If only erased lines are missing, stores a hole for them. Returns whether
 * the line should be sent again. */
static bool fill_erased_seqs(struct import_worker *worker, const struct import_item *item, const struct jvalue *result)
{
    struct import_target *target = item->target;
    if (target->has_filled_seqs) /* for an earlier line of the same request */
        return true;
    uint64_t first = client_json_u64(result, "last_seq", 0) + 1;
    if (first < target->erased_seqs.start || first > target->erased_seqs.end)
        return false;

    struct buf path = BUF_INIT, line = BUF_INIT;
    ctl_channel_path(&target->channel, "/messages:batch", &path);
    buf_printf(&line, "{\"deleted_range\":{\"start_seq\":%" PRIu64 ",\"end_seq\":%" PRIu64 "}}\n", first,
               target->erased_seqs.end);
    const struct client_request request = {.method = CLIENT_POST,
                                           .path = buf_string(&path),
                                           .content_type = "application/x-ndjson",
                                           .body = buf_bytes(&line),
                                           .may_repeat = true};

    /* If this fails, the line gets the same error again, which counts as an attempt without progress. */
    struct client_reply reply;
    struct why why = {0};
    client_reply_init(&reply);
    bool has_reply = client_call(worker->client, &request, &reply, &why) == OK;
    buf_clear(&worker->problem);
    buf_printf(&worker->problem, "cannot skip the seqs of erased lines: %s",
               has_reply ? buf_string(&reply.body) : why.text);
    client_reply_done(&reply);
    buf_done(&line);
    buf_done(&path);
    target->has_filled_seqs = true;
    return true;
}

/* Counts the outcome of a line that the server has accepted. `result` is the server's JSON for that line. */
static void settle_accepted(struct import_worker *worker, struct import_item *item, const struct jvalue *result)
{
    if (client_json_bool(result, "is_erased", false)) {
        if (import_is_dry_run(worker->import) && !import_predict_erased(worker, item))
            return;
        settle_erased(worker, item, result);
        return;
    }
    item->target->has_kept_line = true;
    if (import_is_dry_run(worker->import)) {
        import_predict(worker, item);
        return;
    }

    /* Normally the line is new to the server. For a new line, is_deleted can only mean that its sender is blocked. */
    bool is_deleted = client_json_bool(result, "is_deleted", false);
    if (!client_json_bool(result, "duplicate", false)) {
        import_settle_new(worker, item, /* is_sender_blocked */ is_deleted, client_json_u64(result, "timestamp", 0));
        return;
    }

    /* The server has skipped the line as a duplicate. If it has found the original message, the result has its seq, and
     * says whether it was deleted since. Without a seq, the server has only seen that an earlier import got further in
     * this channel. import_settle_skipped then fetches the channel's messages to look for the original. */
    if (client_json_u64(result, "message_seq", 0) == 0)
        import_settle_skipped(worker, item);
    else
        import_settle(worker, item, is_deleted ? DELETED : DUPLICATE);
}

/* The server's reply to a batch has one line of JSON for each item, with an HTTP status of its own. This function
 * handles the line for one item. It settles the item, or leaves it unsettled, to be sent again. */
static void handle_result_line(struct import_worker *worker, struct import_item *item, struct bytes result_text)
{
    const struct jvalue *result = NULL;
    int status = 0; /* stays 0 if the line is not valid JSON, which counts as a temporary error */
    arena_clear(&worker->arena);
    if (jvalue_parse(result_text, /* node_depth */ 1, &worker->arena, &result, NULL) == OK)
        status = (int)client_json_u64(result, "status", 0);

    /* If an earlier item of the same channel has failed in this request, this item will be reported as failed too, when
     * the next request is built. The exception is an item that the server has stored nevertheless (201). */
    if (follows_failed_line(item) && status != 201)
        return;

    if (status == 200 || status == 201) {
        settle_accepted(worker, item, result);
        return;
    }

    /* After a temporary error, the line is sent again. Keep the reason, to print it if the retries run out. */
    if (import_is_transient_status(status)) {
        buf_clear(&worker->problem);
        client_print_problem(status, result_text, &worker->problem);
        return;
    }

    /* The error code "batch_failed" means that the server has refused this line only because of another one. It is sent
     * again. */
    struct bytes code = client_json_text_of(jvalue_find(result, "code"));
    if (words_has("batch_failed", code) || (words_has("seq_mismatch", code) && fill_erased_seqs(worker, item, result)))
        return;
    fail_item(worker, item, status, result_text);
}

/* Processes the reply to a batch, which has one result per line. Lines without a final result will be sent again. */
static void handle_results(struct import_worker *worker)
{
    struct bytes rest = buf_bytes(&worker->reply.body);
    for (size_t i = 0; i < worker->sent_count && !import_has_stopped(worker->import); i++)
        handle_result_line(worker, worker->sent[i], pop_line(&rest));
}

/* Handles a request that the server has refused as a whole; worker->problem has the reason. Status 400 or 413 can be
 * caused by a single line that is invalid or too large. The worker finds that line by sending ever smaller requests.
 * Any other status stops the import. */
static void handle_refused_request(struct import_worker *worker)
{
    const struct client_reply *reply = &worker->reply;
    bool may_be_fault_of_one_line = reply->status == 400 || reply->status == 413;
    if (!may_be_fault_of_one_line) {
        import_stop(worker->import, ctl_fail(CTL_REFUSED, "%s", buf_string(&worker->problem)));
        return;
    }

    if (worker->sent_count == 1) {
        fail_item(worker, worker->sent[0], reply->status, buf_bytes(&reply->body));
        return;
    }

    /* The lines stay unsettled, so send_batch sends them again, now half as many at a time. */
    worker->max_items_per_request = worker->sent_count / 2;
    worker->sent_count = 0; /* tells send_batch to retry without a pause */
}

/* Sends worker->body once, and processes the reply. After a failure, worker->problem has the reason. A temporary
 * failure leaves the items unsettled, so the caller sends them again. */
static void send_request(struct import_worker *worker)
{
    struct client_reply *reply = &worker->reply;
    struct why why = {0};
    struct client_request request = {.method = CLIENT_POST,
                                     .path = worker->import->path,
                                     .content_type = "application/x-ndjson",
                                     .accept = "application/x-ndjson",
                                     .body = buf_bytes(&worker->body),
                                     .may_repeat = true};

    buf_clear(&worker->problem);
    if (client_call(worker->client, &request, reply, &why) != OK) {
        buf_append_string(&worker->problem, why.text);
        return;
    }

    if (reply->status == 200) {
        handle_results(worker);

        /* handle_refused_request may have lowered the limit of lines per request. It grows again with each success. */
        worker->max_items_per_request = MIN(2 * worker->max_items_per_request, (size_t)BATCH_MAX_MESSAGES);
        return;
    }

    client_print_problem(reply->status, buf_bytes(&reply->body), &worker->problem);
    if (!import_is_transient_status(reply->status))
        handle_refused_request(worker);
}

/* Builds the next request in worker->body and worker->sent, from the batch's lines that have no outcome yet. Lines of
 * stopped channels fail instead. Returns false if no line is left to send. */
static bool build_request(struct import_worker *worker, struct import_batch *batch)
{
    fail_lines_of_stopped_channels(worker, batch);

    buf_clear(&worker->body);
    worker->sent_count = 0;
    for (struct import_item *item = batch->items; item < batch->items + batch->count; item++) {
        if (item->is_settled || worker->sent_count == worker->max_items_per_request)
            continue;
        worker->sent[worker->sent_count++] = item;
        item->target->has_filled_seqs = false;
        buf_append(&worker->body, batch->text.data + item->text.start, item->text.end - item->text.start);
    }
    return worker->sent_count > 0;
}

/* Sends the batch until each line has an outcome, or the import stops. */
static void send_batch(struct import_worker *worker, struct import_batch *batch)
{
    unsigned tries = 0;
    while (!import_has_stopped(worker->import) && build_request(worker, batch)) {
        send_request(worker);

        /* Only attempts without progress count towards the limit of retries. An attempt makes progress if its first
         * line gets an outcome. It also does if the server has refused the whole request, and the next one will have
         * half the lines, to find the bad one. send_request signals that with a sent_count of 0. */
        bool will_halve_request = worker->sent_count == 0;
        bool has_advanced = will_halve_request || worker->sent[0]->is_settled;
        if (has_advanced)
            tries = 0;
        else if (!import_has_stopped(worker->import))
            import_pause_or_stop(worker->import, ++tries, worker->sent[0]->line, buf_string(&worker->problem));
    }
}

/* Returns whether a line of the channel has failed, or was not sent. target is NULL for a setting of the whole
 * cluster. */
static bool channel_has_failed_lines(const struct import_target *target)
{
    if (target == NULL)
        return false;
    return target->failed_line != 0 || target->is_stopped_by_stray;
}

bool import_apply_settings(struct import *import, struct client *client, const struct deferred_settings *list,
                           bool has_failed_lines)
{
    struct ctl_setting setting = {
        .client = client, .may_delete = import->ctl->flags.is_yes, .is_dry_run = import_is_dry_run(import)};
    unsigned tries = 0;
    bool has_all = true;

    for (size_t i = 0; i < list->count && !import_has_stopped(import);) {
        const struct deferred_setting *deferred = &list->items[i];
        setting.line = deferred->json;

        /* Limits would create a channel of which an erasure has left nothing, perhaps not even the name. */
        if (deferred->target != NULL && deferred->target->erased_seqs.start != 0 && !deferred->target->has_kept_line) {
            import_count_outcome(import, deferred->line, DUPLICATE);
            i++;
            continue;
        }

        setting.channel = deferred->target == NULL ? NULL : &deferred->target->channel;
        setting.last_seq = deferred->target == NULL ? 0 : deferred->target->last_seq;
        setting.has_failed_lines = has_failed_lines || channel_has_failed_lines(deferred->target);

        int code = ctl_import_setting(&setting);
        if (code == CTL_UNREACHABLE) {
            import_pause_or_stop(import, ++tries, deferred->line, buf_string(&setting.problem));
            continue; /* with the same setting */
        }

        has_all &= code == CTL_OK;
        if (code == CTL_OK)
            import_count_outcome(import, deferred->line, setting.already_exists ? DUPLICATE : HOLE_OR_SETTING_STORED);
        else
            import_fail_lines(import, deferred->line, deferred->line, code, buf_string(&setting.problem));
        tries = 0;
        i++;
    }

    map_free(setting.blocked_users, NULL); /* a cache that ctl_import_setting may have filled */
    buf_done(&setting.problem);
    return has_all;
}

bool import_add_marks(struct import *import)
{
    if (import->marks.count == 0)
        return true;
    if (!import_apply_settings(import, import->ctl->client, &import->marks, /* has_failed_lines */ false))
        import_stop(import, ctl_fail(CTL_REFUSED, "without these marks, an import could store erased messages"));
    for (; import->marks.count > 0; import->marks.count--)
        json_decref(import->marks.items[import->marks.count - 1].json);
    return !import_has_stopped(import);
}

/* Waits for the next batch. Returns NULL if the input has ended, or the import has stopped. */
static struct import_batch *wait_for_batch(struct import_worker *worker)
{
    struct import *import = worker->import;
    mutex_lock(&import->mutex);
    while (worker->handed_over == NULL && !import->has_input_ended && !import->has_stopped)
        cond_wait(&import->changed, &import->mutex);
    struct import_batch *batch = import->has_stopped ? NULL : worker->handed_over;
    mutex_unlock(&import->mutex);
    return batch;
}

/* Empties the batch that was sent, and gives it back to the main thread. */
static void return_batch(struct import_worker *worker, struct import_batch *batch)
{
    struct import *import = worker->import;
    buf_clear(&batch->text);
    batch->count = 0;

    mutex_lock(&import->mutex);
    worker->handed_over = NULL;
    worker->spare = batch;
    cond_broadcast(&import->changed);
    mutex_unlock(&import->mutex);
}

void import_run_worker(void *arg)
{
    struct import_worker *worker = arg;
    struct import_batch *batch;
    while ((batch = wait_for_batch(worker)) != NULL) {
        send_batch(worker, batch);
        return_batch(worker, batch);
    }

    /* A failed line holds back only the limits of its own channel, which import_apply_settings checks by itself. */
    import_apply_settings(worker->import, worker->client, &worker->retention_limits, /* has_failed_lines */ false);
}
