/* SPDX-License-Identifier: Apache-2.0 */
/* The command `import`: stores messages from a file of JSON lines, over several connections.
 * docs/reference/import.md describes the lines.
 *
 * The main thread parses the input and distributes it to workers. A worker is a thread with one connection that
 * sends one request at a time. Each channel belongs to one worker, so its lines keep their order.
 *
 * A message without a seq gets an import position: the highest timestamp so far in its channel's input, and the
 * number of messages since that timestamp first appeared. The server keeps the highest import position of each
 * channel, and stores only messages above it (msg/apply/original.c). So every request can be repeated, and so can
 * the whole import.
 *
 * It follows that once a line is stored, an earlier line of its channel that has failed can never be stored. So
 * after a line has failed, no more lines of its channel are sent. If the channel of the failed line is unknown, no
 * more lines without a seq are sent for any channel.
 *
 * In a dry run, the server only checks the form of the lines, and the workers predict the results.
 *
 * Settings (retention limits, retention rules and blocked users) are applied last, because they could delete or
 * refuse messages of the input. */
#include "base/alloc.h"
#include "base/hash.h"
#include "base/message.h"
#include "client/json.h"
#include "client/progress.h"
#include "client/table.h"
#include "client/url.h"
#include "ctl/common/show.h"
#include "ctl/messages/settings.h"
#include "sys/clock.h"
#include "sys/file.h"
#include "sys/thread.h"
#include "text/jwrite.h"
#include "text/times.h"
#include "text/words.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    BATCH_MAX_BYTES = 4 * 1024 * 1024,
    BATCH_MAX_MESSAGES = 1024,
    LINE_MAX_BYTES = 8 * 1024 * 1024,
    UNTIMED_MAX_BYTES = 64 * 1024 * 1024,
    PAGE_MESSAGES = 1000,
    WORKERS_MAX = 64,
    RETRIES_MAX = 60,
    RETRY_MS = 200,
    FLUSH_EVERY_LINES = 65536 /* partly filled batches are sent after this many input lines */
};

/* Hashes that identify a message regardless of its seq and time. */
struct fingerprint {
    uint64_t name; /* hash of sender and client_msg_no; 0 without a client_msg_no */
    uint64_t text; /* hash of sender and payload */
};

/* An input line with a message, or with a hole: a range of deleted or skipped seqs. */
struct import_item {
    uint64_t line;
    struct import_target *target;
    struct range text; /* offsets in the batch; the end is exclusive */
    struct range seqs; /* start is 0 if the line has no seq */
    struct import_position import_position;
    struct fingerprint fingerprint;
    uint64_t time_ms; /* 0: none */
    bool is_hole, is_retimed;
    bool is_blocked; /* the sender is blocked; set only in a dry run */
    bool is_settled; /* the line's outcome has been counted */
};

/* A line without a timestamp that comes before the first line of its channel that has one. It is kept back until
 * that line is read, and then gets the same timestamp. */
struct untimed_line {
    struct untimed_line *next;
    struct import_item item;
    size_t len;
    char text[]; /* the JSON object, without its closing brace */
};

/* A channel of the input. */
struct import_target {
    struct ctl_channel channel;
    struct import_worker *worker;
    /* Used only by the main thread: */
    struct import_target *next;
    uint64_t last_seq; /* the last seq so far, assuming that the channel was empty before the import */
    struct import_position import_position;
    struct untimed_line *untimed, *last_untimed; /* owned */
    bool has_begun;                              /* `untimed` has been flushed; later lines go straight to the batch */
    /* The number of a failed line whose channel is unknown, and so may be this one. No further lines of this channel
     * are sent. 0: none. */
    uint64_t stopped_by;
    /* Used only by the worker's thread: */
    uint64_t failed_line; /* the channel's first line that failed; 0: none */
    struct map *stored;   /* owned; the server's messages, to compare lines with (add_stored). NULL: not fetched */
    /* The end of the channel on the server: its last seq, last timestamp and import position. It is fetched before
     * `stored`, so that `stored` has all messages up to this end. A dry run advances last_seq as if it had stored
     * the lines. */
    struct {
        bool is_read;
        uint64_t last_seq, last_ms;
        struct import_position import_position;
    } end;
    char id[];
};

struct import_batch {
    struct buf text;
    struct import_item items[BATCH_MAX_MESSAGES];
    size_t count;
};

/* A line with a setting, kept until the messages are stored. */
struct deferred_setting {
    uint64_t line;
    struct import_target *target; /* NULL: the setting is for the whole cluster */
    json_t *json;                 /* owned */
};

struct deferred_settings {
    struct deferred_setting *items;
    uint32_t count, capacity;
};

/* The outcome of a line. STORED: a new message. OTHER_STORED: a new hole or setting. KNOWN: the server already had
 * the line. The array `notes` below explains RETIMED to BLOCKED. A RETIMED line is also counted as STORED, and a
 * DIFFERENT line as KNOWN. */
enum outcome { STORED, OTHER_STORED, KNOWN, FAILED, RETIMED, DIFFERENT, DELETED, BLOCKED, OUTCOMES };

static const char *const notes[OUTCOMES] = {
    [RETIMED] = "stored with another time, because the line has none, or one before the previous message",
    [DIFFERENT] = "left unchanged, although the stored text differs",
    [DELETED] = "not stored: deleted here before, or not later than an earlier import",
    [BLOCKED] = "not stored: the sender is blocked",
};

struct import_worker {
    struct import *import; /* borrowed */
    struct thread thread;
    struct client *client;                /* owned */
    struct import_batch *filling;         /* owned; the batch that the main thread is filling */
    struct import_batch *waiting, *spare; /* owned; under import->mutex */
    /* The lines with retention limits for this worker's channels. The main thread fills the list; the worker applies
     * it after import->is_closed is set. */
    struct deferred_settings limits;
    /* Used only by the worker's thread: */
    struct import_item *sent[BATCH_MAX_MESSAGES]; /* the items of the current request */
    size_t sent_count, sent_max;
    struct buf body, problem;
    struct client_reply reply;
    struct arena arena;
};

struct import {
    struct ctl *ctl;  /* borrowed */
    const char *path; /* the URL path to which batches are sent */
    struct import_worker workers[WORKERS_MAX];
    size_t workers_count;
    struct client_progress progress;
    /* Used only by the main thread: */
    FILE *in;
    uint64_t line, bytes;              /* read so far */
    struct map *targets;               /* owned; type and id -> struct import_target */
    struct import_target *last_target; /* head of the list of all targets */
    const struct ctl_channel *fixed;   /* the channel given by --channel, or NULL */
    struct map *blocks;                /* owned; in a dry run, the blocked users */
    size_t untimed_bytes;
    struct deferred_settings settings;
    uint64_t stray_line; /* the last failed line whose channel is unknown; 0: none */
    /* Consecutive lines that were not sent because the line `stopped_by` has failed (see target.stopped_by), and that are
     * not reported yet. start 0: none. */
    struct range unsent;
    uint64_t stopped_by;
    struct buf text;
    struct arena arena;

    struct mutex mutex;
    struct cond changed;
    bool is_closed, is_broken;
    int code;
    uint64_t counts[OUTCOMES];
};

/* ---- results --------------------------------------------------------------------------------- */

static void import_stop(struct import *import, int code)
{
    mutex_lock(&import->mutex);
    import->is_broken = true;
    if (import->code == CTL_OK)
        import->code = code;
    cond_broadcast(&import->changed);
    mutex_unlock(&import->mutex);
}

static bool import_is_broken(struct import *import)
{
    mutex_lock(&import->mutex);
    bool ret = import->is_broken;
    mutex_unlock(&import->mutex);
    return ret;
}

static void import_count(struct import *import, uint64_t line, enum outcome outcome)
{
    mutex_lock(&import->mutex);
    import->counts[outcome]++;
    import->counts[STORED] += outcome == RETIMED;
    import->counts[KNOWN] += outcome == DIFFERENT;
    if (import->ctl->flags.is_dry_run && notes[outcome] != NULL)
        fprintf(stderr, "line %llu would be %s\n", (unsigned long long)line, notes[outcome]);
    mutex_unlock(&import->mutex);
}

/* Counts the lines from first to last as failed, and prints the reason. */
static void import_fail_lines(struct import *import, uint64_t first, uint64_t last, int code, const char *text)
{
    mutex_lock(&import->mutex);
    import->counts[FAILED] += last - first + 1;
    if (import->code == CTL_OK)
        import->code = code;
    if (first == last)
        ctl_print_stderr("line %llu: %s\n", (unsigned long long)first, text);
    else
        ctl_print_stderr("lines %llu to %llu: %s\n", (unsigned long long)first, (unsigned long long)last, text);
    mutex_unlock(&import->mutex);
}

/* Sleeps before a retry. After RETRIES_MAX attempts, stops the import instead. */
static void import_pause_or_stop(struct import *import, unsigned tries, uint64_t line, const char *problem)
{
    if (tries < RETRIES_MAX)
        ctl_sleep_ms(RETRY_MS);
    else
        import_stop(import, ctl_fail(CTL_UNREACHABLE, "line %llu has no result after %d attempts: %s",
                                     (unsigned long long)line, RETRIES_MAX, problem));
}

/* Whether a request that failed with this HTTP status should be retried. Status 0 means that there was no reply. */
static bool import_is_transient(int status)
{
    return status == 0 || status == 429 || status == 500 || status == 503 || status == 504 || status == 507;
}

/* ---- a channel's state: a worker's thread ---------------------------------------------------- */

/* Computes the fingerprint of an input line, or of a message fetched from the server. */
static struct fingerprint import_fingerprint(const struct jvalue *message, struct arena *arena)
{
    const struct jvalue *payload = client_json_find(message, "payload");
    struct bytes no = client_json_text_of(client_json_find(message, "client_msg_no"));
    uint64_t sender = hash64_of(client_json_text_of(client_json_find(message, "from_uid")), 0);
    struct bytes text = payload == NULL                  ? BYTES_NONE
                        : payload->kind == JVALUE_STRING ? payload->string
                                                         : jvalue_compact(payload->raw, arena);
    return (struct fingerprint){no.len > 0 ? hash64_of_pair(sender, no) | 1 : 0, hash64_of_pair(~sender, text) | 1};
}

/* Sends a GET request, with retries, and frees path. Returns the parsed reply, or NULL if the import has stopped.
 * item supplies the line number for errors. */
static struct jvalue *get(struct import_worker *worker, const struct import_item *item, struct buf *path)
{
    const struct client_request request = {.method = CLIENT_GET, .path = buf_string(path), .may_repeat = true};
    struct jvalue *ret = NULL;
    struct client_reply reply;
    client_reply_init(&reply);
    for (unsigned tries = 1; ret == NULL && !import_is_broken(worker->import); tries++) {
        struct why why = {0};
        int status = client_call(worker->client, &request, &reply, &why) == OK ? reply.status : 0;
        if (status == 200 && client_json_read(buf_bytes(&reply.body), &ret, &why) == OK)
            break;
        buf_clear(&worker->problem);
        if (status == 0 || status == 200)
            buf_append_string(&worker->problem, why.text);
        else
            client_print_problem(status, buf_bytes(&reply.body), &worker->problem);
        if (import_is_transient(status))
            import_pause_or_stop(worker->import, tries, item->line, buf_string(&worker->problem));
        else
            import_stop(worker->import, ctl_fail(CTL_REFUSED, "%s", buf_string(&worker->problem)));
    }
    client_reply_done(&reply);
    buf_done(path);
    return ret;
}

/* Records a message fetched from the server in target->stored. With a client_msg_no, the map goes from
 * fingerprint.name to fingerprint.text. Without one, it goes from fingerprint.text to the number of messages with
 * that sender and payload. */
static void add_stored(const struct ctl_item *one, void *arg)
{
    struct import_target *target = arg;
    if (one->gap != NULL)
        return;
    struct fingerprint it = import_fingerprint(one->json, &target->worker->arena);
    if (it.name != 0)
        map_put_u64(target->stored, it.name, (void *)(uintptr_t)it.text);
    else
        map_put_u64(target->stored, it.text, (void *)((uintptr_t)map_find_u64(target->stored, it.text) + 1));
}

static void import_drop_stored(struct import_target *target)
{
    map_free(target->stored, NULL);
    target->stored = NULL;
}

/* Fetches into target->stored the messages that this or a later line could duplicate: those since
 * item->import_position.time_ms, because no such line can have been stored with an earlier time. Returns false if the
 * import has stopped. */
static bool read_stored(struct import_worker *worker, const struct import_item *item)
{
    item->target->stored = map_new();
    for (uint64_t from_seq = 1, more = true; more;) {
        struct buf path = BUF_INIT;
        ctl_channel_path(&item->target->channel, "/messages", &path);
        client_url_append_query_u64(&path, "start_seq", from_seq);
        client_url_append_query_u64(&path, "limit", PAGE_MESSAGES);
        if (item->import_position.time_ms != 0)
            client_url_append_query_u64(&path, "since", item->import_position.time_ms);
        struct jvalue *page = get(worker, item, &path);
        if (page == NULL)
            return false;
        uint64_t next_seq = ctl_each_seq(page, from_seq, add_stored, item->target);
        more = client_json_bool(page, "more", false) && next_seq > from_seq;
        from_seq = next_seq;
        client_json_free(page);
        arena_clear(&worker->arena);
    }
    return true;
}

/* Reads target->end from the server. Returns false if the import has stopped. */
static bool import_read_end(struct import_worker *worker, const struct import_item *item)
{
    struct import_target *target = item->target;
    struct buf path = BUF_INIT;
    ctl_channel_path(&target->channel, "", &path);
    struct jvalue *channel = get(worker, item, &path);
    const struct jvalue *position = client_json_find(channel, "import_position");
    target->end.is_read = channel != NULL;
    target->end.last_seq = client_json_u64(channel, "last_seq", 0);
    target->end.last_ms = client_json_u64(channel, "last_timestamp", 0);
    target->end.import_position =
        (struct import_position){client_json_u64(position, "timestamp", 0), client_json_u64(position, "count", 0)};
    client_json_free(channel);
    return target->end.is_read;
}

static void import_settle(struct import_worker *worker, struct import_item *item, enum outcome outcome)
{
    item->is_settled = true;
    import_count(worker->import, item->line, outcome);
}

/* Decides the outcome of a line that the server has skipped because of its import position. The outcome is KNOWN or
 * DIFFERENT if a stored message matches. Otherwise it is DELETED: a deleted message leaves nothing to compare with. */
static void import_settle_old(struct import_worker *worker, struct import_item *item)
{
    struct import_target *target = item->target;
    if (!worker->import->ctl->flags.is_dry_run &&
        import_position_is_after(item->import_position, target->end.import_position)) {
        import_drop_stored(target); /* it may be stale: a request whose reply was lost may have stored this line */
        if (!import_read_end(worker, item))
            return;
    }
    if (target->stored == NULL && !read_stored(worker, item))
        return;
    struct map *stored = target->stored;
    struct fingerprint it = item->fingerprint;
    uintptr_t found = (uintptr_t)map_find_u64(stored, it.name != 0 ? it.name : it.text);
    if (it.name == 0 && found > 1)
        map_put_u64(stored, it.text, (void *)(found - 1));
    else if (it.name == 0)
        map_remove_u64(stored, it.text);
    import_settle(worker, item, found == 0 ? DELETED : it.name == 0 || found == (uintptr_t)it.text ? KNOWN : DIFFERENT);
}

static void import_settle_new(struct import_worker *worker, struct import_item *item, bool is_blocked,
                              uint64_t stored_ms)
{
    import_drop_stored(item->target);
    import_settle(worker, item,
                  item->is_hole                                    ? OTHER_STORED
                  : is_blocked                                     ? BLOCKED
                  : item->is_retimed || stored_ms != item->time_ms ? RETIMED
                                                                   : STORED);
}

/* In a dry run, predicts and counts the outcome of a line whose form the server has accepted. */
static void import_predict(struct import_worker *worker, struct import_item *item)
{
    struct import_target *target = item->target;
    const char *problem = NULL;
    if (!target->end.is_read && !import_read_end(worker, item))
        return;
    bool has_seq = item->seqs.start != 0;
    if (has_seq ? item->seqs.end <= target->end.last_seq
                : !import_position_is_after(item->import_position, target->end.import_position)) {
        if (item->is_hole)
            import_settle(worker, item, KNOWN);
        else
            import_settle_old(worker, item);
        return;
    }
    if (item->seqs.start > target->end.last_seq + 1)
        problem = "its seq is not the next one";
    else if (item->time_ms > clock_wall_ms())
        problem = "'timestamp' is in the future";
    else if (has_seq && item->time_ms != 0 && item->time_ms < target->end.last_ms)
        problem = "'timestamp' is before that of the last message of the channel";
    target->end.last_seq = has_seq ? item->seqs.end : target->end.last_seq + 1;
    item->is_settled = true;
    if (problem != NULL)
        import_fail_lines(worker->import, item->line, item->line, CTL_REFUSED, problem);
    else
        import_settle_new(worker, item, item->is_blocked, MAX(item->time_ms, target->end.last_ms));
}

/* ---- requests: a worker's thread ------------------------------------------------------------- */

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

static void import_apply_settings(struct import *import, struct client *client, const struct deferred_settings *list,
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

static void import_run_worker(void *arg)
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

/* ---- the main thread ------------------------------------------------------------------------- */

static uint64_t progress_of(const struct import *import)
{
    return import->progress.total != 0 ? import->bytes : import->line;
}

/* Passes the collected batch to the worker's thread, after waiting until that thread has finished the previous
 * batch. Returns false if the import has stopped. */
static bool hand_over(struct import *import, struct import_worker *worker)
{
    mutex_lock(&import->mutex);
    while (worker->filling->count > 0 && worker->waiting != NULL && !import->is_broken)
        cond_wait(&import->changed, &import->mutex);
    bool ret = !import->is_broken;
    if (ret && worker->filling->count > 0) {
        worker->waiting = worker->filling;
        worker->filling = worker->spare;
        worker->spare = NULL;
        cond_broadcast(&import->changed);
    }
    mutex_unlock(&import->mutex);
    client_progress_set(&import->progress, progress_of(import));
    return ret;
}

/* Returns the target for the line's channel, and creates it on first use. Returns NULL if the line names no valid
 * channel. */
static struct import_target *target_of(struct import *import, const struct jvalue *line, struct why *why)
{
    const struct ctl_channel *fixed = import->fixed;
    const struct jvalue *id = jvalue_find(line, "channel_id");
    uint64_t type = fixed != NULL ? fixed->type : client_json_u64(line, "channel_type", UINT64_MAX);
    struct channel channel = {(uint8_t)type, fixed != NULL ? bytes_of_string(fixed->id) : client_json_text_of(id)};
    if (fixed == NULL && id == NULL)
        why_set(why, ERR_BAD_CHANNEL, "no channel_id: use --channel TYPE/ID");
    else if (type > UINT8_MAX)
        why_set(why, ERR_BAD_CHANNEL, "'channel_type' must be a whole number from 0 to 255");
    if (why->err != OK || channel_check(channel, why) != OK)
        return NULL;
    uint8_t key[1 + CHANNEL_ID_MAX_BYTES] = {channel.type};
    memcpy(key + 1, channel.id.data, channel.id.len);
    struct import_target *target = map_find(import->targets, bytes_of(key, 1 + channel.id.len));
    if (target == NULL) {
        target = alloc_zero(sizeof(*target) + channel.id.len + 1);
        memcpy(target->id, channel.id.data, channel.id.len);
        target->channel = (struct ctl_channel){channel.type, target->id};
        target->worker = &import->workers[map_count(import->targets) % import->workers_count];
        target->next = import->last_target;
        import->last_target = target;
        map_put(import->targets, bytes_of(key, 1 + channel.id.len), target);
    }
    return target;
}

/* Writes the line's JSON object for the request, without the closing brace, and adds its import position. Omits the
 * members that an export has but a request may not (message_id and an empty client_msg_no), and those for which the
 * import supplies its own value. */
static void write_members(struct import *import, const struct jvalue *line, const struct import_item *item,
                          struct buf *out)
{
    buf_append_string(out, "{");
    JSON_EACH (member, line) {
        if (words_has("message_id", member->key) ||
            (words_has("client_msg_no", member->key) && member->kind == JVALUE_STRING && member->string.len == 0) ||
            (words_has("timestamp", member->key) && (item->is_retimed || member->kind == JVALUE_NULL)) ||
            (words_has("import_position", member->key) && item->seqs.start == 0) ||
            (import->fixed != NULL && words_has("channel_type channel_id", member->key)))
            continue;
        jwrite_comma(out);
        jwrite_string(out, member->key);
        buf_append_string(out, ":");
        if (item->is_retimed && words_has("edited_at", member->key) && member->is_integer)
            jwrite_u64(out, MAX(client_json_u64(line, "edited_at", 0), item->time_ms));
        else
            buf_append_bytes(out, member->raw);
    }
    if (item->seqs.start == 0 && !item->is_hole)
        buf_printf(out, "%s\"import_position\":{\"timestamp\":%llu,\"count\":%llu}", out->len > 1 ? "," : "",
                   (unsigned long long)item->import_position.time_ms, (unsigned long long)item->import_position.count);
}

static void report_unsent(struct import *import)
{
    char text[128];
    if (import->unsent.start == 0)
        return;
    snprintf(text, sizeof(text), "not stored, because line %llu has failed, and may be of the same channel",
             (unsigned long long)import->stopped_by);
    import_fail_lines(import, import->unsent.start, import->unsent.end, CTL_REFUSED, text);
    import->unsent.start = 0;
}

static void leave_unsent(struct import *import, const struct import_target *target)
{
    if (import->unsent.end + 1 != import->line || import->stopped_by != target->stopped_by)
        report_unsent(import);
    import->unsent = (struct range){import->unsent.start != 0 ? import->unsent.start : import->line, import->line};
    import->stopped_by = target->stopped_by;
}

/* Adds a line to its worker's batch. text is the JSON object without its closing brace. Returns false if the import
 * has stopped. */
static bool add_item(struct import *import, struct import_item item, struct bytes text)
{
    struct import_worker *worker = item.target->worker;
    bool is_full =
        worker->filling->count == import->ctl->flags.batch || worker->filling->text.len + text.len > BATCH_MAX_BYTES;
    if (is_full && !hand_over(import, worker))
        return false;
    struct import_batch *batch = worker->filling;
    item.text.start = batch->text.len;
    buf_append_bytes(&batch->text, text);
    if (item.is_retimed && item.time_ms != 0)
        jwrite_member_u64(&batch->text, "timestamp", item.time_ms);
    buf_append_string(&batch->text, "}\n");
    item.text.end = batch->text.len;
    batch->items[batch->count++] = item;
    return true;
}

/* Adds the lines that wait in target->untimed to the batch. They get the channel's first timestamp, if it has one.
 * Returns false if the import has stopped. */
static bool add_untimed(struct import *import, struct import_target *target)
{
    bool ret = true;
    target->has_begun = true;
    while (target->untimed != NULL) {
        struct untimed_line *one = target->untimed;
        one->item.time_ms = one->item.is_retimed ? target->import_position.time_ms : 0;
        ret = ret && add_item(import, one->item, bytes_of(one->text, one->len));
        import->untimed_bytes -= sizeof(*one) + one->len;
        target->untimed = one->next;
        free(one);
    }
    return ret;
}

static void keep_untimed(struct import *import, const struct import_item *item, struct bytes text)
{
    struct import_target *target = item->target;
    struct untimed_line *one = alloc_zero(sizeof(*one) + text.len);
    one->item = *item;
    one->len = text.len;
    memcpy(one->text, text.data, text.len);
    *(target->untimed == NULL ? &target->untimed : &target->last_untimed->next) = one;
    target->last_untimed = one;
    import->untimed_bytes += sizeof(*one) + text.len;
}

/* Sets the item's time and import position. An invalid timestamp stays in the line, so that the server reports it. */
static void set_import_position(const struct import *import, const struct jvalue *line, struct import_item *item)
{
    struct import_position *position = &item->target->import_position;
    const struct jvalue *time = jvalue_find(line, "timestamp");
    bool is_missing = time == NULL || time->kind == JVALUE_NULL;
    if (!is_missing && !(time->is_integer && times_parse(time->raw, 0, &item->time_ms)))
        item->time_ms = 0;
    if (item->time_ms > position->time_ms && !(import->ctl->flags.is_dry_run && item->time_ms > clock_wall_ms()))
        *position = (struct import_position){item->time_ms, 0};
    position->count += !item->is_hole;
    item->import_position = *position;
    item->is_retimed = is_missing ? !item->is_hole : item->time_ms != 0 && item->time_ms < position->time_ms;
    if (item->is_retimed)
        item->time_ms = position->time_ms;
}

/* Queues a line with a message or a hole. Returns false if the import has stopped. */
static bool take_message(struct import *import, const struct jvalue *line, struct import_target *target)
{
    const struct jvalue *hole = jvalue_find(line, "deleted");
    hole = hole != NULL ? hole : jvalue_find(line, "skipped");
    uint64_t seq = client_json_u64(line, "message_seq", 0);
    struct import_item item = {.line = import->line, .target = target, .seqs = {seq, seq}, .is_hole = hole != NULL};
    if (item.is_hole && jvalue_parse(hole->raw, 1, &import->arena, &hole, NULL) == OK)
        item.seqs = (struct range){client_json_u64(hole, "start_seq", 0), client_json_u64(hole, "end_seq", 0)};
    target->last_seq = item.seqs.end != 0 ? item.seqs.end : target->last_seq + 1;
    if (target->stopped_by == 0 && item.seqs.start == 0 && !import->ctl->flags.is_dry_run)
        target->stopped_by = import->stray_line;
    if (target->stopped_by != 0) {
        leave_unsent(import, target);
        return true;
    }
    set_import_position(import, line, &item);
    item.fingerprint = import_fingerprint(line, &import->arena);
    item.is_blocked =
        import->blocks != NULL && map_find(import->blocks, client_json_text_of(jvalue_find(line, "from_uid"))) != NULL;
    buf_clear(&import->text);
    write_members(import, line, &item, &import->text);
    if (target->import_position.time_ms != 0 || target->has_begun || import->untimed_bytes > UNTIMED_MAX_BYTES)
        return add_untimed(import, target) && add_item(import, item, buf_bytes(&import->text));
    keep_untimed(import, &item, buf_bytes(&import->text));
    return true;
}

static enum err defer(struct import *import, struct bytes text, struct import_target *target, struct why *why)
{
    struct deferred_settings *list = target == NULL ? &import->settings : &target->worker->limits;
    struct deferred_setting one = {.line = import->line, .target = target};
    enum err err = jtree_parse(text, &one.json, why);
    if (err == OK) {
        list->items = alloc_grow(list->items, list->count, &list->capacity, sizeof(one));
        list->items[list->count++] = one;
    }
    return err;
}

/* Sets a legal hold before the lines that follow it, whose ttls may have passed. Returns false, and stops the import, if
 * the hold is not set. */
static bool take_hold(struct import *import, struct bytes text)
{
    struct deferred_setting one = {.line = import->line};
    struct ctl_setting setting = {.client = import->ctl->client, .is_dry_run = import->ctl->flags.is_dry_run};
    struct why why = {0};
    int code = CTL_LOCAL;
    if (jtree_parse(text, &one.json, &why) == OK) {
        setting.line = one.json;
        code = ctl_import_setting(&setting);
    }
    if (code == CTL_OK) {
        import_count(import, one.line, setting.is_known ? KNOWN : OTHER_STORED);
    } else {
        import_fail_lines(import, one.line, one.line, code, why.err != OK ? why.text : buf_string(&setting.problem));
        import_stop(import, ctl_fail(code, "the import stops, because held messages could expire without their hold"));
    }
    json_decref(one.json);
    buf_done(&setting.problem);
    return code == CTL_OK;
}

/* Whether the line is a setting: it has `member` and no payload. A line with both is treated as a message. The
 * server will refuse it, but it advances target->last_seq like any message. */
static bool is_setting(const struct jvalue *line, const char *member)
{
    return jvalue_find(line, member) != NULL && jvalue_find(line, "payload") == NULL;
}

/* Parses one input line and queues it, or reports why it is invalid. Returns false if the import has stopped. */
static bool take_line(struct import *import, struct bytes text)
{
    const struct jvalue *line = NULL;
    struct import_target *target = NULL;
    struct why why = {0};
    arena_clear(&import->arena);
    if (text.len > LINE_MAX_BYTES)
        why_set(&why, ERR_TOO_LARGE, "longer than 8 MiB");
    else if (jvalue_parse(text, 1, &import->arena, &line, &why) != OK)
        why_wrap(&why, "not JSON");
    else if (line->kind != JVALUE_OBJECT)
        why_set(&why, ERR_BAD_JSON, "not a JSON object");
    else if (is_setting(line, "hold"))
        return take_hold(import, text);
    else if (is_setting(line, "block") || is_setting(line, "rule"))
        defer(import, text, NULL, &why);
    else if ((target = target_of(import, line, &why)) != NULL && is_setting(line, "retention"))
        defer(import, text, target, &why);
    else if (target != NULL)
        return take_message(import, line, target);
    if (why.err != OK && target == NULL)
        import->stray_line = import->line;
    if (why.err != OK)
        import_fail_lines(import, import->line, import->line, CTL_LOCAL, why.text);
    return true;
}

static bool hand_over_all(struct import *import)
{
    bool ret = true;
    for (size_t i = 0; ret && i < import->workers_count; i++)
        ret = hand_over(import, &import->workers[i]);
    return ret;
}

static void import_read_all(struct import *import)
{
    char *raw = NULL;
    size_t raw_size = 0;
    ssize_t len;
    while ((len = getline(&raw, &raw_size, import->in)) >= 0) {
        size_t start = import->line == 0 && strncmp(raw, "\xef\xbb\xbf", 3) == 0 ? 3 : 0; /* a byte order mark */
        start += strspn(raw + start, " \t\r\n");
        import->line++;
        import->bytes += (uint64_t)len;
        if (start < (size_t)len &&
            !take_line(import, bytes_of(raw + start, (size_t)len - start - (raw[len - 1] == '\n'))))
            break;
        if (import->line % FLUSH_EVERY_LINES == 0 && !hand_over_all(import))
            break;
    }
    if (len < 0 && !feof(import->in))
        import_stop(import, ctl_fail(CTL_LOCAL, "cannot read: %s", strerror(errno)));
    report_unsent(import);
    for (struct import_target *target = import->last_target; target != NULL; target = target->next)
        add_untimed(import, target);
    hand_over_all(import);
    free(raw);
}

/* ---- the command ----------------------------------------------------------------------------- */

static void start_workers(struct import *import, size_t count)
{
    while (import->workers_count < count) {
        struct import_worker *worker = &import->workers[import->workers_count++];
        worker->import = import;
        worker->client = client_access_connect(&import->ctl->access);
        worker->filling = alloc_zero(sizeof(struct import_batch));
        worker->spare = alloc_zero(sizeof(struct import_batch));
        worker->sent_max = BATCH_MAX_MESSAGES;
        client_reply_init(&worker->reply);
        arena_init(&worker->arena);
        if (thread_start(&worker->thread, "import", import_run_worker, worker) != OK) {
            import_stop(import, ctl_fail(CTL_LOCAL, "cannot start a thread"));
            break;
        }
    }
}

static void free_settings(struct deferred_settings *list)
{
    for (size_t i = 0; i < list->count; i++)
        json_decref(list->items[i].json);
    free(list->items);
}

static void free_target(void *target)
{
    import_drop_stored(target);
    free(target);
}

static void end_workers(struct import *import)
{
    mutex_lock(&import->mutex);
    import->is_closed = true;
    cond_broadcast(&import->changed);
    mutex_unlock(&import->mutex);
    for (struct import_worker *worker = import->workers; worker < import->workers + import->workers_count; worker++) {
        thread_join(&worker->thread);
        struct import_batch *batches[] = {worker->filling, worker->waiting, worker->spare};
        for (size_t i = 0; i < ARRAY_LEN(batches); i++) {
            if (batches[i] == NULL)
                continue;
            buf_done(&batches[i]->text);
            free(batches[i]);
        }
        free_settings(&worker->limits);
        client_free(worker->client);
        client_reply_done(&worker->reply);
        arena_done(&worker->arena);
        buf_done(&worker->body);
        buf_done(&worker->problem);
    }
}

static int import_report(struct import *import, uint64_t started_ms)
{
    char stored[CLIENT_COUNT_SIZE], rate[CLIENT_COUNT_SIZE];
    const uint64_t *counts = import->counts;
    uint64_t elapsed_ms = clock_mono_ms() - started_ms + 1;
    struct buf out = BUF_INIT;
    if (import->ctl->is_json) {
        jtree_append_take(
            &out,
            JTREE_OBJECT({"stored", jtree_u64(counts[STORED])}, {"holes_and_settings", jtree_u64(counts[OTHER_STORED])},
                         {"duplicates", jtree_u64(counts[KNOWN])}, {"deleted", jtree_u64(counts[DELETED])},
                         {"blocked", jtree_u64(counts[BLOCKED])}, {"failed", jtree_u64(counts[FAILED])},
                         {"other_time", jtree_u64(counts[RETIMED])}, {"other_text", jtree_u64(counts[DIFFERENT])},
                         {"elapsed_ms", jtree_u64(elapsed_ms)}));
    } else {
        buf_printf(&out, "%s %s", import->ctl->flags.is_dry_run ? "dry run: would store" : "stored",
                   client_plural(counts[STORED], "message").text);
        if (counts[OTHER_STORED] > 0)
            buf_printf(&out, " and %s %s", client_count_text(counts[OTHER_STORED], stored),
                       counts[OTHER_STORED] == 1 ? "hole or setting" : "holes and settings");
        buf_printf(&out, " in %.1f s (%s/s), %llu already existed, %llu failed\n", (double)elapsed_ms / 1000,
                   client_count_text(counts[STORED] * 1000 / elapsed_ms, rate), (unsigned long long)counts[KNOWN],
                   (unsigned long long)counts[FAILED]);
    }
    int code = import->ctl->is_json ? ctl_write_json(import->ctl, buf_bytes(&out), NULL) : ctl_write(buf_bytes(&out));
    buf_done(&out);
    for (enum outcome outcome = RETIMED; outcome < OUTCOMES; outcome++)
        if (counts[outcome] > 0)
            fprintf(stderr, "%s %s %s\n", client_plural(counts[outcome], "message").text,
                    import->ctl->flags.is_dry_run ? "would be"
                    : counts[outcome] == 1        ? "was"
                                                  : "were",
                    notes[outcome]);
    if (counts[DELETED] + counts[BLOCKED] > 0)
        code = CTL_REFUSED;
    if (import->is_broken)
        ctl_fail(import->code, "stopped; to continue, repeat the command");
    return import->code != CTL_OK ? import->code : code;
}

static int open_input(struct ctl *ctl, struct import *import)
{
    const char *name = ctl->words_count == 1 ? ctl->words[0] : "-";
    uint64_t size = 0;
    import->in = stdin;
    if (strcmp(name, "-") != 0) {
        import->in = fopen(name, "re");
        if (import->in == NULL || file_size(name, &size, NULL) != OK)
            return ctl_fail(CTL_LOCAL, "cannot read '%s': %s", name, strerror(errno));
    }
    client_progress_start(&import->progress, "import", size != 0 ? "bytes" : "lines", size, ctl->flags.is_quiet);
    return CTL_OK;
}

static int run(struct import *import)
{
    uint64_t started_ms = clock_mono_ms();
    import->targets = map_new();
    arena_init(&import->arena);
    mutex_init(&import->mutex);
    cond_init(&import->changed);
    if (import->ctl->flags.is_dry_run)
        import->blocks = ctl_import_blocks(import->ctl);
    start_workers(import, import->fixed != NULL ? 1 : import->ctl->flags.connections);
    import_read_all(import);
    end_workers(import);
    import_apply_settings(import, import->ctl->client, &import->settings, import->counts[FAILED] > 0);
    client_progress_end(&import->progress, progress_of(import));
    int code = import_report(import, started_ms);
    cond_done(&import->changed);
    mutex_done(&import->mutex);
    arena_done(&import->arena);
    map_free(import->targets, free_target);
    map_free(import->blocks, NULL);
    free_settings(&import->settings);
    buf_done(&import->text);
    return code;
}

int ctl_run_import(struct ctl *ctl)
{
    struct buf path = BUF_INIT;
    struct why why = {0};
    struct ctl_channel channel;
    bool is_fixed = ctl->flags.channel != NULL;
    if (is_fixed && ctl_parse_channel(ctl->flags.channel, &channel, &why) != OK)
        return ctl_fail(CTL_USAGE, "%s", why.text);
    if (is_fixed)
        ctl_channel_path(&channel, "/messages:batch", &path);
    else
        buf_append_string(&path, "/v1/messages:batch");
    if (ctl->flags.is_dry_run)
        client_url_append_query(&path, "dry_run", "true");
    struct import *import = alloc_zero(sizeof(*import));
    import->ctl = ctl;
    import->path = buf_string(&path);
    import->fixed = is_fixed ? &channel : NULL;
    int code = open_input(ctl, import);
    if (code == CTL_OK)
        code = run(import);
    if (import->in != NULL && import->in != stdin)
        fclose(import->in);
    buf_done(&path);
    free(import);
    return code;
}
