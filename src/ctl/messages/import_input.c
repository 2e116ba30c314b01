/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the lines of an import, gives them their times and import positions, and hands them to the workers in
 * batches. Thread: main. */
#include "ctl/messages/import.h"

#include "base/alloc.h"
#include "client/json.h"
#include "ctl/messages/settings.h"
#include "sys/clock.h"
#include "text/jwrite.h"
#include "text/times.h"
#include "text/words.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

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

/* Reads the channel of a line, unless --channel has given it. */
static enum err read_channel(const struct import *import, const struct jvalue *line, struct channel *ret,
                             struct why *why)
{
    if (import->fixed != NULL) {
        *ret = (struct channel){import->fixed->type, bytes_of_string(import->fixed->id)};
        return channel_check(*ret, why);
    }

    const struct jvalue *id = jvalue_find(line, "channel_id");
    uint64_t type = client_json_u64(line, "channel_type", UINT64_MAX);
    *ret = (struct channel){(uint8_t)type, client_json_text_of(id)};
    if (id == NULL)
        return why_set(why, ERR_BAD_CHANNEL, "no channel_id: use --channel TYPE/ID");
    if (type > UINT8_MAX)
        return why_set(why, ERR_BAD_CHANNEL, "'channel_type' must be a whole number from 0 to 255");
    return channel_check(*ret, why);
}

/* Returns the target for the line's channel, and creates it on first use. Returns NULL if the line names no valid
 * channel. */
static struct import_target *target_of(struct import *import, const struct jvalue *line, struct why *why)
{
    struct channel channel;
    if (read_channel(import, line, &channel, why) != OK)
        return NULL;

    uint8_t key[1 + CHANNEL_ID_MAX_BYTES] = {channel.type};
    memcpy(key + 1, channel.id.data, channel.id.len);
    struct import_target *target = map_find(import->targets, bytes_of(key, 1 + channel.id.len));
    if (target == NULL) {
        target = alloc_zero(sizeof(*target) + channel.id.len + 1);
        memcpy(target->id, channel.id.data, channel.id.len);
        target->channel = (struct ctl_channel){channel.type, target->id};

        /* New channels go to the workers in turn. */
        target->worker = &import->workers[map_count(import->targets) % import->workers_count];

        if (import->first_target == NULL)
            import->first_target = target;
        else
            import->last_target->next = target;
        import->last_target = target;
        map_put(import->targets, bytes_of(key, 1 + channel.id.len), target);
    }
    return target;
}

/* Returns whether a member of a line is left out of the request. An export has members that a request may not have.
 * For other members, the import supplies its own value. */
static bool is_omitted(const struct import *import, const struct import_item *item, const struct jvalue *member)
{
    if (words_has("message_id", member->key))
        return true;
    if (words_has("client_msg_no", member->key))
        return member->kind == JVALUE_STRING && member->string.len == 0;
    if (words_has("timestamp", member->key))
        return item->is_retimed || member->kind == JVALUE_NULL;
    if (words_has("import_position", member->key))
        return !import_has_seq(item);
    if (words_has("channel_type channel_id", member->key))
        return import->fixed != NULL;
    return false;
}

/* Writes the line's JSON object for the request, without the closing brace, and adds its import position. */
static void write_members(struct import *import, const struct jvalue *line, const struct import_item *item,
                          struct buf *out)
{
    buf_append_string(out, "{");
    JSON_EACH (member, line) {
        if (is_omitted(import, item, member))
            continue;

        jwrite_comma(out);
        jwrite_string(out, member->key);
        buf_append_string(out, ":");
        bool is_edit_time = words_has("edited_at", member->key) && member->is_integer;
        if (is_edit_time && item->is_retimed) /* an edit cannot come before its message */
            jwrite_u64(out, MAX(client_json_u64(line, "edited_at", 0), item->time_ms));
        else
            buf_append_bytes(out, member->raw);
    }

    if (!import_has_seq(item) && !item->is_hole)
        buf_printf(out, "%s\"import_position\":{\"timestamp\":%" PRIu64 ",\"count\":%" PRIu64 "}",
                   out->len > 1 ? "," : "", item->import_position.time_ms, item->import_position.count);
}

/* Reports the lines in import->unsent as failed, if there are any. */
static void report_unsent(struct import *import)
{
    char text[128];
    if (import->unsent.start == 0)
        return;

    snprintf(text, sizeof(text), "not stored, because line %" PRIu64 " has failed, and may be of the same channel",
             import->stopped_by);
    import_fail_lines(import, import->unsent.start, import->unsent.end, CTL_REFUSED, text);
    import->unsent.start = 0;
}

/* Adds a line to those that report_unsent will report. */
static void leave_unsent(struct import *import, const struct import_item *item)
{
    uint64_t stray_line = item->target->stray_line;
    bool extends_range = import->unsent.end + 1 == item->line && import->stopped_by == stray_line;
    if (!extends_range)
        report_unsent(import);

    if (import->unsent.start == 0)
        import->unsent.start = item->line;
    import->unsent.end = item->line;
    import->stopped_by = stray_line;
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

    if (!import_has_seq(&item))
        import->last_sent_line = MAX(import->last_sent_line, item.line);
    return true;
}

/* Adds the lines that wait in target->waiting to the batch. Those before the channel's first timestamp get that one.
 * If lines still depend on a stray line, they fail, and the channel stops. Returns false if the import has stopped. */
static bool add_waiting(struct import *import, struct import_target *target)
{
    bool ret = true;
    target->has_begun = true;
    target->is_stopped = target->stray_line != 0;

    while (target->waiting != NULL) {
        struct waiting_line *one = target->waiting;
        if (one->item.is_retimed && one->item.time_ms == 0)
            one->item.time_ms = target->first_ms;
        if (target->is_stopped && one->item.line > target->stray_line)
            leave_unsent(import, &one->item);
        else if (ret)
            ret = add_item(import, one->item, bytes_of(one->text, one->len));

        import->waiting_bytes -= sizeof(*one) + one->len;
        target->waiting = one->next;
        free(one);
    }
    return ret;
}

/* Appends a copy of the line to the waiting lines of its channel. */
static void keep_waiting(struct import *import, const struct import_item *item, struct bytes text)
{
    struct import_target *target = item->target;
    struct waiting_line *one = alloc_zero(sizeof(*one) + text.len);
    one->item = *item;
    one->len = text.len;
    memcpy(one->text, text.data, text.len);

    if (target->waiting == NULL)
        target->waiting = one;
    else
        target->last_waiting->next = one;
    target->last_waiting = one;
    import->waiting_bytes += sizeof(*one) + text.len;
}

/* Returns the time of a line's member `timestamp`, or 0 if it is not valid. */
static uint64_t read_time(const struct jvalue *time)
{
    uint64_t time_ms = 0;
    if (!time->is_integer || !times_parse(time->raw, 0, &time_ms))
        return 0;
    return time_ms;
}

/* Sets the item's time and import position. An invalid timestamp stays in the line, so that the server reports it. */
static void set_import_position(const struct import *import, const struct jvalue *line, struct import_item *item)
{
    struct import_position *reached = &item->target->import_position;

    const struct jvalue *time = jvalue_find(line, "timestamp");
    bool has_time = time != NULL && time->kind != JVALUE_NULL;
    if (has_time)
        item->time_ms = read_time(time);

    /* A dry run reports a time in the future, and judges the later lines as if it had been corrected. */
    bool is_ignored = import_is_dry_run(import) && item->time_ms > clock_wall_ms();

    /* A later time starts a new count. Holes are not counted. */
    if (item->time_ms > reached->time_ms && !is_ignored)
        *reached = (struct import_position){item->time_ms, 0};
    if (!item->is_hole)
        reached->count++;
    item->import_position = *reached;
    if (item->target->first_ms == 0)
        item->target->first_ms = reached->time_ms;

    /* The timestamps of a channel must not decrease. So a line with an earlier time, or a message without one, gets
     * the latest time so far. */
    bool needs_time = !has_time && !item->is_hole;
    bool goes_back_in_time = item->time_ms != 0 && item->time_ms < reached->time_ms;
    item->is_retimed = needs_time || goes_back_in_time;
    if (item->is_retimed)
        item->time_ms = reached->time_ms;
}

/* Returns the item for the current line, with its seqs if it has any. */
static struct import_item begin_item(struct import *import, const struct jvalue *line, struct import_target *target)
{
    const struct jvalue *hole = jvalue_find(line, "deleted_range");
    if (hole == NULL)
        hole = jvalue_find(line, "skipped_range");
    uint64_t seq = client_json_u64(line, "message_seq", 0);
    struct import_item item = {.line = import->line, .target = target, .seqs = {seq, seq}, .is_hole = hole != NULL};

    if (item.is_hole && jvalue_parse(hole->raw, 1, &import->arena, &hole, NULL) == OK)
        item.seqs = (struct range){client_json_u64(hole, "start_seq", 0), client_json_u64(hole, "end_seq", 0)};
    return item;
}

static bool is_sender_blocked(const struct import *import, const struct jvalue *line)
{
    if (import->blocks == NULL)
        return false;
    return map_find(import->blocks, client_json_text_of(jvalue_find(line, "from_uid"))) != NULL;
}

/* Records whether the import position of item depends on a stray line, which is a failed line whose channel is
 * unknown.
 *
 * The stray line may belong to this channel. If the user corrects it and imports again, the counts in the positions
 * of the lines after it are one higher, and the last of these lines would be stored twice. This holds until a line
 * has a later time than the stray line, because a later time starts a new count. */
static void track_stray_line(const struct import *import, const struct import_item *item)
{
    struct import_target *target = item->target;
    uint64_t stray_line = import->strays.count == 0 ? 0 : import->strays.lines[import->strays.count - 1];

    /* A new stray line has come since the previous line of this channel. */
    if (stray_line > target->last_line) {
        target->stray_ms = 0;
        if (target->stray_line == 0)
            target->stray_line = stray_line;
    }

    /* With --channel, the stray line is known to be of this channel, and stops it like any failed line. */
    if (item->is_retimed || import->fixed != NULL)
        return;

    /* The time of the stray line is at most that of the next line that has one. A still later time ends the
     * dependence. */
    if (target->stray_ms == 0)
        target->stray_ms = item->time_ms;
    else if (item->time_ms > target->stray_ms)
        target->stray_line = 0;
}

/* Returns whether the lines of this channel are kept back until one has a later timestamp. They either need that
 * timestamp, or their import positions depend on a stray line. No line waits if too many bytes are waiting. */
static bool must_wait(const struct import *import, const struct import_target *target)
{
    bool needs_time = target->import_position.time_ms == 0 && !target->has_begun;
    return (needs_time || target->stray_line != 0) && import->waiting_bytes <= WAITING_MAX_BYTES;
}

/* Queues a line with a message or a hole. Returns false if the import has stopped. */
static bool take_message(struct import *import, const struct jvalue *line, struct import_target *target)
{
    struct import_item item = begin_item(import, line, target);
    target->last_seq = item.seqs.end != 0 ? item.seqs.end : target->last_seq + 1;
    if (target->is_stopped) {
        leave_unsent(import, &item);
        return true;
    }

    set_import_position(import, line, &item);
    if (!import_has_seq(&item) && !import_is_dry_run(import))
        track_stray_line(import, &item);
    target->last_line = item.line;

    item.fingerprint = import_fingerprint(line, &import->arena);
    item.is_blocked = is_sender_blocked(import, line);
    buf_clear(&import->text);
    write_members(import, line, &item, &import->text);

    if (must_wait(import, target)) {
        keep_waiting(import, &item, buf_bytes(&import->text));
        return true;
    }

    /* The lines that have waited go first, so that the channel keeps its order. */
    if (!add_waiting(import, target))
        return false;
    if (target->is_stopped) {
        leave_unsent(import, &item);
        return true;
    }
    return add_item(import, item, buf_bytes(&import->text));
}

/* Reports that the current line is invalid. target: its channel, or NULL if that is unknown. */
static void refuse_line(struct import *import, const struct import_target *target, const struct why *why)
{
    if (target == NULL) {
        import->strays.lines =
            alloc_grow(import->strays.lines, import->strays.count, &import->strays.capacity, sizeof(uint64_t));
        import->strays.lines[import->strays.count++] = import->line;
    }
    import_fail_lines(import, import->line, import->line, CTL_LOCAL, why->text);
}

/* Keeps a setting until the messages are stored. target: NULL for a setting of the whole cluster. */
static void defer(struct import *import, struct bytes text, struct import_target *target)
{
    struct deferred_settings *list = target == NULL ? &import->settings : &target->worker->limits;
    struct deferred_setting one = {.line = import->line, .target = target};
    struct why why = {0};
    if (jtree_parse(text, &one.json, &why) != OK) {
        refuse_line(import, target, &why);
        return;
    }

    list->items = alloc_grow(list->items, list->count, &list->capacity, sizeof(one));
    list->items[list->count++] = one;
}

/* Sets a legal hold at once, because the messages that follow it may be past their ttl, and would expire without it.
 * Returns false, and stops the import, if the hold is not set. */
static bool take_hold(struct import *import, struct bytes text)
{
    struct deferred_setting one = {.line = import->line};
    struct ctl_setting setting = {.client = import->ctl->client, .is_dry_run = import_is_dry_run(import)};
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

/* Returns the JSON object of a line, allocated in import->arena. Returns NULL if the line is not such an object. */
static const struct jvalue *parse_line(struct import *import, struct bytes text, struct why *why)
{
    const struct jvalue *line = NULL;
    arena_clear(&import->arena);
    if (text.len > LINE_MAX_BYTES) {
        why_set(why, ERR_TOO_LARGE, "longer than 8 MiB");
        return NULL;
    }
    if (jvalue_parse(text, 1, &import->arena, &line, why) != OK) {
        why_wrap(why, "not JSON");
        return NULL;
    }
    if (line->kind != JVALUE_OBJECT) {
        why_set(why, ERR_BAD_JSON, "not a JSON object");
        return NULL;
    }
    return line;
}

/* Parses one input line and queues it, or reports why it is invalid. Returns false if the import has stopped. */
static bool take_line(struct import *import, struct bytes text)
{
    struct why why = {0};
    const struct jvalue *line = parse_line(import, text, &why);
    if (line == NULL) {
        refuse_line(import, NULL, &why);
        return true;
    }

    if (is_setting(line, "hold"))
        return take_hold(import, text);
    if (is_setting(line, "block") || is_setting(line, "rule")) {
        defer(import, text, NULL);
        return true;
    }

    struct import_target *target = target_of(import, line, &why);
    if (target == NULL) {
        refuse_line(import, NULL, &why);
        return true;
    }
    if (is_setting(line, "retention")) {
        defer(import, text, target);
        return true;
    }
    return take_message(import, line, target);
}

static bool hand_over_all(struct import *import)
{
    bool ret = true;
    for (size_t i = 0; ret && i < import->workers_count; i++)
        ret = hand_over(import, &import->workers[i]);
    return ret;
}

/* Returns a line from getline without its leading spaces and its newline. The first line may have a byte order mark. */
static struct bytes trim_line(const char *raw, size_t len, bool is_first)
{
    bool has_byte_order_mark = is_first && strncmp(raw, "\xef\xbb\xbf", 3) == 0;
    size_t start = has_byte_order_mark ? 3 : 0;
    start += strspn(raw + start, " \t\r\n");

    if (start == len)
        return BYTES_NONE;
    size_t end = raw[len - 1] == '\n' ? len - 1 : len;
    return bytes_of(raw + start, end - start);
}

void import_read_all(struct import *import)
{
    char *raw = NULL;
    size_t raw_size = 0;
    ssize_t len;

    while ((len = getline(&raw, &raw_size, import->in)) >= 0) {
        import->line++;
        import->bytes += (uint64_t)len;
        struct bytes text = trim_line(raw, (size_t)len, import->line == 1);
        if (text.len > 0 && !take_line(import, text))
            break;
        if (import->line % FLUSH_EVERY_LINES == 0 && !hand_over_all(import))
            break;
    }

    if (len < 0 && !feof(import->in))
        import_stop(import, ctl_fail(CTL_LOCAL, "cannot read: %s", strerror(errno)));

    /* No later timestamp can come, so the lines that still wait are sent or reported. */
    for (struct import_target *target = import->first_target; target != NULL; target = target->next)
        add_waiting(import, target);
    report_unsent(import);
    hand_over_all(import);
    free(raw);
}
