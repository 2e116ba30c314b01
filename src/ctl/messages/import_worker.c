/* SPDX-License-Identifier: Apache-2.0 */
/* A worker of an import: sends batches until each line has an outcome, and then applies the limits of its channels. */
#include "ctl/messages/import.h"

#include "client/json.h"
#include "ctl/messages/settings.h"
#include "text/words.h"

#include <string.h>

/* Reports a line that the server has refused, and stops its channel. A dry run instead continues as if the line had
 * been corrected. */
static void fail_item(struct import_worker *worker, struct import_item *item, int status, struct bytes problem)
{
    struct import_target *target = item->target;
    buf_clear(&worker->problem);
    client_print_problem(status, problem, &worker->problem);
    import_fail_lines(worker->import, item->line, item->line, CTL_REFUSED, buf_string(&worker->problem));
    item->is_settled = true;
    if (!worker->import->ctl->flags.is_dry_run)
        target->failed_line = item->line;
    else if (item->seqs.start != 0 && (target->end.is_read || import_read_end(worker, item)))
        target->end.last_seq = MAX(target->end.last_seq, item->seqs.end);
}

static bool is_stopped(const struct import_item *item)
{
    return !item->is_settled && item->target->failed_line != 0;
}

/* Fails the remaining lines of each channel in which a line has failed. */
static void fail_stopped(struct import_worker *worker, struct import_batch *batch)
{
    for (struct import_item *item = batch->items, *end = item + batch->count; item < end; item++) {
        uint64_t first = item->line;
        if (!is_stopped(item))
            continue;
        for (;
             item + 1 < end && is_stopped(item + 1) && item[1].target == item->target && item[1].line == item->line + 1;
             item++)
            item->is_settled = true;
        item->is_settled = true;
        buf_clear(&worker->problem);
        buf_printf(&worker->problem, "not stored, because line %llu of the same channel has failed",
                   (unsigned long long)item->target->failed_line);
        import_fail_lines(worker->import, first, item->line, CTL_REFUSED, buf_string(&worker->problem));
    }
}

static struct bytes next_line(struct bytes *rest)
{
    const uint8_t *end = rest->len > 0 ? memchr(rest->data, '\n', rest->len) : NULL;
    size_t len = end != NULL ? (size_t)(end - rest->data) : rest->len;
    struct bytes ret = bytes_of(rest->data, len);
    size_t used = end != NULL ? len + 1 : len;
    *rest = bytes_of(rest->data + used, rest->len - used);
    return ret;
}

static void take_result(struct import_worker *worker, struct import_item *item, const struct jvalue *result)
{
    bool is_deleted = client_json_bool(result, "deleted", false);
    if (worker->import->ctl->flags.is_dry_run)
        import_predict(worker, item);
    else if (!client_json_bool(result, "duplicate", false))
        import_settle_new(worker, item, is_deleted, client_json_u64(result, "timestamp", 0));
    else if (client_json_u64(result, "message_seq", 0) == 0)
        import_settle_old(worker, item);
    else
        import_settle(worker, item, is_deleted ? DELETED : KNOWN);
}

/* Processes the reply to a batch, which has one result per line. Lines without a final result will be sent again. */
static void take_results(struct import_worker *worker)
{
    struct bytes rest = buf_bytes(&worker->reply.body);
    for (size_t i = 0; i < worker->sent_count && !import_is_broken(worker->import); i++) {
        struct import_item *item = worker->sent[i];
        struct bytes line = next_line(&rest);
        const struct jvalue *result = NULL;
        arena_clear(&worker->arena);
        int status =
            jvalue_parse(line, 1, &worker->arena, &result, NULL) == OK ? (int)client_json_u64(result, "status", 0) : 0;
        if (status == 200 || status == 201) {
            take_result(worker, item, result);
        } else if (import_is_transient(status)) {
            buf_clear(&worker->problem);
            client_print_problem(status, line, &worker->problem);
        } else if (!is_stopped(item) && !words_has("batch_failed", client_json_text_of(jvalue_find(result, "code")))) {
            fail_item(worker, item, status, line);
        }
    }
}

static void send_items(struct import_worker *worker)
{
    struct import *import = worker->import;
    struct client_reply *reply = &worker->reply;
    struct why why = {0};
    struct client_request request = {.method = CLIENT_POST,
                                     .path = import->path,
                                     .content_type = "application/x-ndjson",
                                     .accept = "application/x-ndjson",
                                     .body = buf_bytes(&worker->body),
                                     .may_repeat = true};
    enum err err = client_call(worker->client, &request, reply, &why);
    int status = err == OK ? reply->status : 0;
    buf_clear(&worker->problem);
    if (err != OK)
        buf_append_string(&worker->problem, why.text);
    else if (status != 200)
        client_print_problem(status, buf_bytes(&reply->body), &worker->problem);
    if (status == 200) {
        take_results(worker);
        worker->sent_max = MIN(2 * worker->sent_max, (size_t)BATCH_MAX_MESSAGES);
    } else if (import_is_transient(status)) {
        return;
    } else if (status != 400 && status != 413) {
        import_stop(import, ctl_fail(CTL_REFUSED, "%s", buf_string(&worker->problem)));
    } else if (worker->sent_count == 1) {
        fail_item(worker, worker->sent[0], status, buf_bytes(&reply->body));
    } else {
        /* One bad line can cause a 400 or 413: halve the request until that line is alone. */
        worker->sent_max = worker->sent_count / 2;
        worker->sent_count = 0; /* retry at once with the smaller request */
    }
}

/* Builds the next request from the batch's lines that have no result yet. Returns false if there are none. */
static bool select_items(struct import_worker *worker, struct import_batch *batch)
{
    fail_stopped(worker, batch);
    buf_clear(&worker->body);
    worker->sent_count = 0;
    for (struct import_item *item = batch->items; item < batch->items + batch->count; item++) {
        if (item->is_settled || worker->sent_count == worker->sent_max)
            continue;
        worker->sent[worker->sent_count++] = item;
        buf_append(&worker->body, batch->text.data + item->text.start, item->text.end - item->text.start);
    }
    return worker->sent_count > 0;
}

static void send_batch(struct import_worker *worker, struct import_batch *batch)
{
    for (unsigned tries = 0; !import_is_broken(worker->import) && select_items(worker, batch);) {
        send_items(worker);
        if (worker->sent_count == 0 || worker->sent[0]->is_settled)
            tries = 0;
        else if (!import_is_broken(worker->import))
            import_pause_or_stop(worker->import, ++tries, worker->sent[0]->line, buf_string(&worker->problem));
    }
}

void import_apply_settings(struct import *import, struct client *client, const struct deferred_settings *list,
                           bool must_wait)
{
    struct ctl_setting setting = {
        .client = client, .may_delete = import->ctl->flags.is_yes, .is_dry_run = import->ctl->flags.is_dry_run};
    unsigned tries = 0;
    for (size_t i = 0; i < list->count && !import_is_broken(import);) {
        const struct deferred_setting *one = &list->items[i];
        setting.line = one->json;
        setting.channel = one->target == NULL ? NULL : &one->target->channel;
        setting.last_seq = one->target == NULL ? 0 : one->target->last_seq;
        setting.must_wait =
            must_wait || (one->target != NULL && one->target->failed_line + one->target->stopped_by != 0);
        int code = ctl_import_setting(&setting);
        if (code == CTL_UNREACHABLE) {
            import_pause_or_stop(import, ++tries, one->line, buf_string(&setting.problem));
            continue;
        }
        if (code == CTL_OK)
            import_count(import, one->line, setting.is_known ? KNOWN : OTHER_STORED);
        else
            import_fail_lines(import, one->line, one->line, code, buf_string(&setting.problem));
        tries = 0;
        i++;
    }
    map_free(setting.blocks, NULL);
    buf_done(&setting.problem);
}

void import_run_worker(void *arg)
{
    struct import_worker *worker = arg;
    struct import *import = worker->import;
    mutex_lock(&import->mutex);
    while (!import->is_broken && (worker->waiting != NULL || !import->is_closed)) {
        if (worker->waiting == NULL) {
            cond_wait(&import->changed, &import->mutex);
            continue;
        }
        struct import_batch *batch = worker->waiting;
        mutex_unlock(&import->mutex);
        send_batch(worker, batch);
        mutex_lock(&import->mutex);
        if (import->is_broken)
            break;
        buf_clear(&batch->text);
        batch->count = 0;
        worker->waiting = NULL;
        worker->spare = batch;
        cond_broadcast(&import->changed);
    }
    bool is_done = !import->is_broken;
    mutex_unlock(&import->mutex);
    if (is_done)
        import_apply_settings(import, worker->client, &worker->limits, false);
}
