/* SPDX-License-Identifier: Apache-2.0 */
/* import: stores lines of JSON, over several connections. docs/import.md describes the lines.
 *
 * The lines of a channel keep their order: each channel belongs to one lane (a thread with one connection), which sends
 * one request at a time. A message without a seq gets the next one of its channel in the input. So every request can be
 * repeated, and so can the whole import. After a line has failed, its channel gets no more lines.
 *
 * With --append, no line has a seq. A request of unknown outcome is then sent again only if each of its messages has a
 * client_msg_no, which --number adds; otherwise the import stops.
 *
 * A line that fails without a channel may have had a seq of any channel. So the reader holds back the lines whose seqs
 * depend on it: the corrected input would store them again.
 *
 * Settings come last, because they could delete or refuse messages of the input. */
#include "base/alloc.h"
#include "client/json.h"
#include "client/progress.h"
#include "client/table.h"
#include "ctl/common/show.h"
#include "ctl/messages/settings.h"
#include "sys/clock.h"
#include "sys/file.h"
#include "sys/thread.h"
#include "text/jwrite.h"
#include "text/words.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    BATCH_MAX_BYTES = 4 * 1024 * 1024,
    BATCH_MAX_MESSAGES = 1024,
    LINE_MAX_BYTES = 8 * 1024 * 1024,
    LANES_MAX = 64,
    RETRIES_MAX = 60,
    RETRY_MS = 200,
    OVERTAKING_LINES = 65536 /* a batch that is not full waits for at most so many lines of other lanes */
};

/* A channel of the input. */
struct target {
    struct ctl_channel channel;
    struct lane *lane;
    uint64_t last_seq;    /* of its lines so far. Thread: the reader's */
    uint64_t anchor_line; /* its last one that names a seq. Thread: the reader's */
    uint64_t held_by;     /* the line because of which no more are sent; 0: none. Thread: the reader's */
    uint64_t failed_line; /* its first one; 0: none. Thread: the lane's */
    char id[];
};

struct item {
    uint64_t line;
    struct target *target;
    struct range text; /* offsets in the batch; the end is exclusive */
    bool is_hole, may_repeat;
    bool is_settled; /* it is counted */
};

struct batch {
    struct buf text;
    struct item items[BATCH_MAX_MESSAGES];
    size_t count;
};

/* A line with a setting. */
struct deferred {
    uint64_t line;
    struct target *target; /* NULL: it is for the cluster */
    json_t *json;          /* owned */
};

struct deferreds {
    struct deferred *items;
    uint32_t count, capacity;
};

enum outcome { STORED, OTHER_STORED, KNOWN, DELETED, FAILED, OUTCOMES };

struct lane {
    struct import *import; /* borrowed */
    struct thread thread;
    struct client *client;         /* owned */
    struct batch *filling;         /* owned; the reader's */
    struct batch *waiting, *spare; /* owned; under import->mutex */
    struct deferreds limits;       /* the reader's, until it closes the import */
    /* The thread's: */
    struct item *sent[BATCH_MAX_MESSAGES]; /* those of the current request */
    size_t sent_count, sent_max;
    struct buf body, problem;
    struct client_reply reply;
    struct arena arena;
};

struct import {
    struct ctl *ctl;  /* borrowed */
    const char *path; /* of the route */
    struct lane lanes[LANES_MAX];
    size_t lanes_count;
    struct client_progress progress;
    /* The reader's: */
    FILE *in;
    uint64_t line, bytes;            /* read so far */
    struct map *targets;             /* owned; type and id -> struct target */
    const struct ctl_channel *fixed; /* of --channel, or NULL */
    struct deferreds settings;
    uint64_t stray_line; /* the last one that has failed without a channel; 0: none */
    struct range held;   /* lines that were held back because of held_by, and are not named yet; start 0: none */
    uint64_t held_by;
    struct buf text;
    struct arena arena;

    struct mutex mutex;
    struct cond changed;
    bool is_closed, is_broken;
    int code;
    uint64_t counts[OUTCOMES];
    bool has_conflict; /* a seq of the input was not free */
};

/* ---- results --------------------------------------------------------------------------------- */

static void stop_all(struct import *import, int code)
{
    mutex_lock(&import->mutex);
    import->is_broken = true;
    if (import->code == CTL_OK || code == CTL_UNKNOWN)
        import->code = code;
    cond_broadcast(&import->changed);
    mutex_unlock(&import->mutex);
}

static bool is_broken(struct import *import)
{
    mutex_lock(&import->mutex);
    bool ret = import->is_broken;
    mutex_unlock(&import->mutex);
    return ret;
}

static void count(struct import *import, enum outcome outcome)
{
    mutex_lock(&import->mutex);
    import->counts[outcome]++;
    mutex_unlock(&import->mutex);
}

/* Counts and names the lines from first to last as failed. */
static void fail_lines(struct import *import, uint64_t first, uint64_t last, int code, const char *text)
{
    mutex_lock(&import->mutex);
    import->counts[FAILED] += last - first + 1;
    if (import->code == CTL_OK)
        import->code = code;
    if (first == last)
        ctl_tell("line %llu: %s\n", (unsigned long long)first, text);
    else
        ctl_tell("lines %llu to %llu: %s\n", (unsigned long long)first, (unsigned long long)last, text);
    mutex_unlock(&import->mutex);
}

/* ---- a lane's thread ------------------------------------------------------------------------- */

static void fail_item(struct lane *lane, struct item *item, int status, struct bytes problem)
{
    struct import *import = lane->import;
    buf_clear(&lane->problem);
    client_print_problem(status, problem, &lane->problem);
    fail_lines(import, item->line, item->line, CTL_REFUSED, buf_string(&lane->problem));
    item->is_settled = true;
    if (!import->ctl->flags.is_appending)
        item->target->failed_line = item->line;
    mutex_lock(&import->mutex);
    import->has_conflict |= status == 409;
    mutex_unlock(&import->mutex);
}

static bool is_stopped(const struct item *item)
{
    return !item->is_settled && item->target->failed_line != 0;
}

/* Fails the lines whose channels have a failed line. */
static void fail_stopped(struct lane *lane, struct batch *batch)
{
    for (struct item *item = batch->items, *end = item + batch->count; item < end; item++) {
        uint64_t first = item->line;
        if (!is_stopped(item))
            continue;
        for (;
             item + 1 < end && is_stopped(item + 1) && item[1].target == item->target && item[1].line == item->line + 1;
             item++)
            item->is_settled = true;
        item->is_settled = true;
        buf_clear(&lane->problem);
        buf_printf(&lane->problem, "not stored, because line %llu of the same channel has failed",
                   (unsigned long long)item->target->failed_line);
        fail_lines(lane->import, first, item->line, CTL_REFUSED, buf_string(&lane->problem));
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

/* status 0: there was no reply. */
static bool is_unknown(int status)
{
    return status == 0 || status == 500 || status == 504;
}

static bool may_pass(int status)
{
    return is_unknown(status) || status == 429 || status == 503 || status == 507;
}

/* Stops the import if the item may have been stored, and would then be stored twice. */
static void keep_item(struct lane *lane, const struct item *item, int status)
{
    if (is_unknown(status) && !item->may_repeat && !is_broken(lane->import))
        stop_all(lane->import, ctl_fail(CTL_UNKNOWN, "line %llu: outcome unknown", (unsigned long long)item->line));
}

static void take_results(struct lane *lane)
{
    struct bytes rest = buf_bytes(&lane->reply.body);
    for (size_t i = 0; i < lane->sent_count; i++) {
        struct item *item = lane->sent[i];
        struct bytes line = next_line(&rest);
        const struct jvalue *result = NULL;
        arena_clear(&lane->arena);
        int status =
            jvalue_parse(line, 1, &lane->arena, &result, NULL) == OK ? (int)client_json_u64(result, "status", 0) : 0;
        if (status == 200 || status == 201) {
            item->is_settled = true;
            count(lane->import, client_json_bool(result, "deleted", false)     ? DELETED
                                : client_json_bool(result, "duplicate", false) ? KNOWN
                                : item->is_hole                                ? OTHER_STORED
                                                                               : STORED);
        } else if (may_pass(status)) {
            buf_clear(&lane->problem);
            client_print_problem(status, line, &lane->problem);
            keep_item(lane, item, status);
        } else if (!is_stopped(item)) {
            fail_item(lane, item, status, line);
        }
    }
}

/* Whether the server has refused a whole request because of some of its lines. */
static bool is_for_lines(struct client_reply *reply)
{
    return reply->status == 400 || reply->status == 413 ||
           (reply->status == 403 && strstr(buf_string(&reply->body), "\"user_blocked\"") != NULL);
}

static void send_items(struct lane *lane)
{
    struct import *import = lane->import;
    struct client_reply *reply = &lane->reply;
    struct why why = {0};
    struct client_request request = {.method = CLIENT_POST,
                                     .path = import->path,
                                     .content_type = "application/x-ndjson",
                                     .accept = "application/x-ndjson",
                                     .body = buf_bytes(&lane->body),
                                     .may_repeat = true};
    for (size_t i = 0; i < lane->sent_count; i++)
        request.may_repeat &= lane->sent[i]->may_repeat;
    enum err err = client_call(lane->client, &request, reply, &why);
    int status = err == OK ? reply->status : err == ERR_IO ? 503 : 0;
    buf_clear(&lane->problem);
    if (err != OK)
        buf_append_string(&lane->problem, why.text);
    else if (status != 200)
        client_print_problem(status, buf_bytes(&reply->body), &lane->problem);
    if (status == 200) {
        take_results(lane);
        lane->sent_max = MIN(2 * lane->sent_max, (size_t)BATCH_MAX_MESSAGES);
    } else if (may_pass(status)) {
        for (size_t i = 0; i < lane->sent_count; i++)
            keep_item(lane, lane->sent[i], status);
    } else if (!is_for_lines(reply)) {
        stop_all(import, ctl_fail(CTL_REFUSED, "%s", buf_string(&lane->problem)));
    } else if (lane->sent_count == 1) {
        fail_item(lane, lane->sent[0], status, buf_bytes(&reply->body));
    } else {
        lane->sent_max = lane->sent_count / 2;
        lane->sent_count = 0; /* the next attempt differs */
    }
}

/* Makes a request of the lines that have no result. Returns false if there are none. */
static bool select_items(struct lane *lane, struct batch *batch)
{
    fail_stopped(lane, batch);
    buf_clear(&lane->body);
    lane->sent_count = 0;
    for (struct item *item = batch->items; item < batch->items + batch->count; item++) {
        if (item->is_settled || lane->sent_count == lane->sent_max)
            continue;
        lane->sent[lane->sent_count++] = item;
        buf_append(&lane->body, batch->text.data + item->text.start, item->text.end - item->text.start);
    }
    return lane->sent_count > 0;
}

/* Waits before another attempt, or stops the import. */
static void pause_or_stop(struct import *import, unsigned tries, uint64_t line, const char *problem)
{
    if (tries < RETRIES_MAX)
        ctl_sleep_ms(RETRY_MS);
    else
        stop_all(import, ctl_fail(CTL_UNREACHABLE, "line %llu has no result after %d attempts: %s",
                                  (unsigned long long)line, RETRIES_MAX, problem));
}

static void send_batch(struct lane *lane, struct batch *batch)
{
    for (unsigned tries = 0; !is_broken(lane->import) && select_items(lane, batch);) {
        send_items(lane);
        if (lane->sent_count == 0 || lane->sent[0]->is_settled)
            tries = 0;
        else if (!is_broken(lane->import))
            pause_or_stop(lane->import, ++tries, lane->sent[0]->line, buf_string(&lane->problem));
    }
}

static void make_settings(struct import *import, struct client *client, const struct deferreds *list, bool is_held)
{
    struct ctl_setting setting = {.client = client, .may_delete = import->ctl->flags.is_yes};
    unsigned tries = 0;
    for (size_t i = 0; i < list->count && !is_broken(import);) {
        const struct deferred *one = &list->items[i];
        setting.line = one->json;
        setting.channel = one->target == NULL ? NULL : &one->target->channel;
        setting.last_seq = one->target == NULL ? 0 : one->target->last_seq;
        setting.is_held = is_held || (one->target != NULL && one->target->failed_line + one->target->held_by != 0);
        int code = ctl_import_setting(&setting);
        if (code == CTL_UNREACHABLE) {
            pause_or_stop(import, ++tries, one->line, buf_string(&setting.problem));
            continue;
        }
        if (code == CTL_OK)
            count(import, setting.is_known ? KNOWN : OTHER_STORED);
        else
            fail_lines(import, one->line, one->line, code, buf_string(&setting.problem));
        tries = 0;
        i++;
    }
    map_free(setting.blocks, NULL);
    buf_done(&setting.problem);
}

/* If the import breaks, lane->waiting stays, with the lines that have no result. */
static void run_lane(void *arg)
{
    struct lane *lane = arg;
    struct import *import = lane->import;
    mutex_lock(&import->mutex);
    while (!import->is_broken && (lane->waiting != NULL || !import->is_closed)) {
        if (lane->waiting == NULL) {
            cond_wait(&import->changed, &import->mutex);
            continue;
        }
        struct batch *batch = lane->waiting;
        mutex_unlock(&import->mutex);
        send_batch(lane, batch);
        mutex_lock(&import->mutex);
        if (import->is_broken)
            break;
        buf_clear(&batch->text);
        batch->count = 0;
        lane->waiting = NULL;
        lane->spare = batch;
        cond_broadcast(&import->changed);
    }
    bool is_done = !import->is_broken;
    mutex_unlock(&import->mutex);
    if (is_done)
        make_settings(import, lane->client, &lane->limits, false);
}

/* ---- the reader's thread --------------------------------------------------------------------- */

static uint64_t progress_of(const struct import *import)
{
    return import->progress.total != 0 ? import->bytes : import->line;
}

/* Passes the collected batch to the lane's thread, once that has finished the previous one. Returns false if the import
 * has stopped. */
static bool hand_over(struct import *import, struct lane *lane)
{
    mutex_lock(&import->mutex);
    while (lane->filling->count > 0 && lane->waiting != NULL && !import->is_broken)
        cond_wait(&import->changed, &import->mutex);
    bool ret = !import->is_broken;
    if (ret && lane->filling->count > 0) {
        lane->waiting = lane->filling;
        lane->filling = lane->spare;
        lane->spare = NULL;
        cond_broadcast(&import->changed);
    }
    mutex_unlock(&import->mutex);
    client_progress_set(&import->progress, progress_of(import));
    return ret;
}

/* NULL: the line names no valid channel. */
static struct target *target_of(struct import *import, const struct jvalue *line, struct why *why)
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
    struct target *target = map_find(import->targets, bytes_of(key, 1 + channel.id.len));
    if (target == NULL) {
        target = alloc_zero(sizeof(*target) + channel.id.len + 1);
        memcpy(target->id, channel.id.data, channel.id.len);
        target->channel = (struct ctl_channel){channel.type, target->id};
        target->lane = &import->lanes[map_count(import->targets) % import->lanes_count];
        map_put(import->targets, bytes_of(key, 1 + channel.id.len), target);
    }
    return target;
}

/* Writes the members that the server takes. An export also has those that the server sets, and "" as the client_msg_no
 * of a message without one. Returns whether the line has a client_msg_no. */
static bool write_members(struct import *import, const struct jvalue *line, struct buf *out)
{
    const struct ctl_flags *flags = &import->ctl->flags;
    const struct jvalue *no = jvalue_find(line, "client_msg_no");
    bool is_named = no != NULL && (no->kind != JVALUE_STRING || no->string.len > 0);
    buf_append_string(out, "{");
    JSON_EACH (member, line) {
        if (words_has("message_id", member->key) || (member == no && !is_named) ||
            (flags->is_appending && words_has("message_seq", member->key)) ||
            (import->fixed != NULL && words_has("channel_type channel_id", member->key)))
            continue;
        jwrite_comma(out);
        jwrite_string(out, member->key);
        buf_append_string(out, ":");
        buf_append_bytes(out, member->raw);
    }
    if (is_named || flags->number_name == NULL || jvalue_find(line, "payload") == NULL)
        return is_named;
    struct buf number = BUF_INIT;
    buf_printf(&number, "%s-%llu", flags->number_name, (unsigned long long)import->line);
    jwrite_member_text(out, "client_msg_no", buf_string(&number));
    buf_done(&number);
    return true;
}

static void name_held(struct import *import)
{
    char text[128];
    if (import->held.start == 0)
        return;
    snprintf(text, sizeof(text), "not stored, because line %llu has failed, and may be of the same channel",
             (unsigned long long)import->held_by);
    fail_lines(import, import->held.start, import->held.end, CTL_REFUSED, text);
    import->held.start = 0;
}

static void hold(struct import *import, const struct target *target)
{
    if (import->held.end + 1 != import->line || import->held_by != target->held_by)
        name_held(import);
    import->held = (struct range){import->held.start != 0 ? import->held.start : import->line, import->line};
    import->held_by = target->held_by;
}

/* Returns false if the import has stopped before it took the line. */
static bool take_message(struct import *import, const struct jvalue *line, struct target *target)
{
    const struct ctl_flags *flags = &import->ctl->flags;
    const struct jvalue *hole = jvalue_find(line, "deleted");
    hole = hole != NULL ? hole : jvalue_find(line, "skipped");
    bool is_hole = hole != NULL;
    if (is_hole && jvalue_parse(hole->raw, 1, &import->arena, &hole, NULL) == OK)
        target->last_seq = client_json_u64(hole, "end_seq", target->last_seq);
    else
        target->last_seq = client_json_u64(line, "message_seq", target->last_seq + 1);
    if (is_hole || flags->is_appending || jvalue_find(line, "message_seq") != NULL)
        target->anchor_line = import->line;
    if (target->held_by == 0 && target->anchor_line < import->stray_line)
        target->held_by = import->stray_line;
    if (import->line < flags->from_line || (is_hole && flags->is_appending))
        return true;
    if (target->held_by != 0) {
        hold(import, target);
        return true;
    }
    buf_clear(&import->text);
    bool is_named = write_members(import, line, &import->text);
    if (!flags->is_appending && !is_hole && jvalue_find(line, "message_seq") == NULL)
        jwrite_member_u64(&import->text, "message_seq", target->last_seq);
    buf_append_string(&import->text, "}\n");
    struct lane *lane = target->lane;
    bool is_full = lane->filling->count == flags->batch || lane->filling->text.len + import->text.len > BATCH_MAX_BYTES;
    if (is_full && !hand_over(import, lane))
        return false;
    struct batch *batch = lane->filling;
    batch->items[batch->count++] = (struct item){.line = import->line,
                                                 .target = target,
                                                 .text = {batch->text.len, batch->text.len + import->text.len},
                                                 .is_hole = is_hole,
                                                 .may_repeat = is_named || !flags->is_appending};
    buf_append_bytes(&batch->text, buf_bytes(&import->text));
    return true;
}

/* Also before --from-line: the import that has stopped has not made them. */
static enum err defer(struct import *import, struct bytes text, struct target *target, struct why *why)
{
    struct deferreds *list = target == NULL ? &import->settings : &target->lane->limits;
    struct deferred one = {.line = import->line, .target = target};
    enum err err = jtree_parse(text, &one.json, why);
    if (err == OK) {
        list->items = alloc_grow(list->items, list->count, &list->capacity, sizeof(one));
        list->items[list->count++] = one;
    }
    return err;
}

/* A message with such a member is wrong, but keeps its seq. */
static bool is_setting(const struct jvalue *line, const char *member)
{
    return jvalue_find(line, member) != NULL && jvalue_find(line, "payload") == NULL;
}

/* Returns as take_message. */
static bool take_line(struct import *import, struct bytes text)
{
    const struct jvalue *line = NULL;
    struct target *target = NULL;
    struct why why = {0};
    arena_clear(&import->arena);
    if (text.len > LINE_MAX_BYTES)
        why_set(&why, ERR_TOO_LARGE, "longer than 8 MiB");
    else if (jvalue_parse(text, 1, &import->arena, &line, &why) != OK)
        why_wrap(&why, "not JSON");
    else if (line->kind != JVALUE_OBJECT)
        why_set(&why, ERR_BAD_JSON, "not a JSON object");
    else if (is_setting(line, "block") || is_setting(line, "rule"))
        defer(import, text, NULL, &why);
    else if ((target = target_of(import, line, &why)) != NULL && is_setting(line, "retention"))
        defer(import, text, target, &why);
    else if (target != NULL)
        return take_message(import, line, target);
    if (why.err != OK && target == NULL)
        import->stray_line = import->line;
    if (why.err != OK && import->line >= import->ctl->flags.from_line)
        fail_lines(import, import->line, import->line, CTL_LOCAL, why.text);
    return true;
}

static bool hand_over_all(struct import *import)
{
    bool ret = true;
    for (size_t i = 0; ret && i < import->lanes_count; i++)
        ret = hand_over(import, &import->lanes[i]);
    return ret;
}

static void read_all(struct import *import)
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
            !take_line(import, bytes_of(raw + start, (size_t)len - start - (raw[len - 1] == '\n')))) {
            import->line--;
            break;
        }
        if (import->line % OVERTAKING_LINES == 0 && !hand_over_all(import))
            break;
    }
    if (len < 0 && !feof(import->in))
        stop_all(import, ctl_fail(CTL_LOCAL, "cannot read: %s", strerror(errno)));
    name_held(import);
    hand_over_all(import);
    free(raw);
}

/* ---- the command ----------------------------------------------------------------------------- */

static void start_lanes(struct import *import, size_t count)
{
    while (import->lanes_count < count) {
        struct lane *lane = &import->lanes[import->lanes_count++];
        lane->import = import;
        lane->client = client_access_connect(&import->ctl->access);
        lane->filling = alloc_zero(sizeof(struct batch));
        lane->spare = alloc_zero(sizeof(struct batch));
        lane->sent_max = BATCH_MAX_MESSAGES;
        client_reply_init(&lane->reply);
        arena_init(&lane->arena);
        if (thread_start(&lane->thread, "import", run_lane, lane) != OK) {
            stop_all(import, ctl_fail(CTL_LOCAL, "cannot start a thread"));
            break;
        }
    }
}

static void free_deferreds(struct deferreds *list)
{
    for (size_t i = 0; i < list->count; i++)
        json_decref(list->items[i].json);
    free(list->items);
}

/* Returns the first line that has no result. */
static uint64_t end_lanes(struct import *import)
{
    uint64_t ret = import->line + 1;
    mutex_lock(&import->mutex);
    import->is_closed = true;
    cond_broadcast(&import->changed);
    mutex_unlock(&import->mutex);
    for (struct lane *lane = import->lanes; lane < import->lanes + import->lanes_count; lane++) {
        thread_join(&lane->thread);
        struct batch *batches[] = {lane->filling, lane->waiting, lane->spare};
        for (size_t i = 0; i < ARRAY_LEN(batches); i++) {
            if (batches[i] == NULL)
                continue;
            for (size_t k = 0; k < batches[i]->count; k++)
                ret = batches[i]->items[k].is_settled ? ret : MIN(ret, batches[i]->items[k].line);
            buf_done(&batches[i]->text);
            free(batches[i]);
        }
        free_deferreds(&lane->limits);
        client_free(lane->client);
        client_reply_done(&lane->reply);
        arena_done(&lane->arena);
        buf_done(&lane->body);
        buf_done(&lane->problem);
    }
    return MAX(ret, import->ctl->flags.from_line);
}

static int report(struct import *import, uint64_t started_ms, uint64_t next_line)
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
                         {"failed", jtree_u64(counts[FAILED])}, {"elapsed_ms", jtree_u64(elapsed_ms)},
                         {"next_line", import->is_broken ? jtree_u64(next_line) : NULL}));
    } else {
        buf_printf(&out, "stored %s messages", client_count_text(counts[STORED], stored));
        if (counts[OTHER_STORED] > 0)
            buf_printf(&out, " and %s holes and settings", client_count_text(counts[OTHER_STORED], stored));
        buf_printf(&out, " in %.1f s (%s/s), %llu already existed, %llu failed\n", (double)elapsed_ms / 1000,
                   client_count_text(counts[STORED] * 1000 / elapsed_ms, rate), (unsigned long long)counts[KNOWN],
                   (unsigned long long)counts[FAILED]);
    }
    int code = import->ctl->is_json ? ctl_write_json(import->ctl, buf_bytes(&out), NULL) : ctl_write(buf_bytes(&out));
    buf_done(&out);
    if (counts[DELETED] > 0)
        code = ctl_fail(CTL_REFUSED, "%llu messages were not stored, because they were deleted here before",
                        (unsigned long long)counts[DELETED]);
    if (import->has_conflict)
        ctl_fail(CTL_REFUSED, "some seqs are not free. --append adds messages under new seqs, but may store deleted "
                              "ones again");
    if (import->is_broken)
        ctl_fail(import->code, "stopped; to continue, add --from-line %llu%s", (unsigned long long)next_line,
                 import->ctl->flags.is_appending ? ". Later lines without a client_msg_no may then be stored twice"
                                                 : "");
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
    start_lanes(import, import->fixed != NULL ? 1 : import->ctl->flags.connections);
    read_all(import);
    uint64_t next_line = end_lanes(import);
    make_settings(import, import->ctl->client, &import->settings, import->counts[FAILED] > 0);
    client_progress_end(&import->progress, progress_of(import));
    int code = report(import, started_ms, next_line);
    cond_done(&import->changed);
    mutex_done(&import->mutex);
    arena_done(&import->arena);
    map_free(import->targets, free);
    free_deferreds(&import->settings);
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
