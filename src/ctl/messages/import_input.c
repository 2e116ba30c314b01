/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the lines of `lethectl import`, which have one JSON object each, and hands them in batches to the threads
 * that send them to the server.
 * Thread: main. */
#include "ctl/messages/import.h"

#include "base/alloc.h"
#include "client/json.h"
#include "ctl/messages/settings.h"
#include "sys/clock.h"
#include "text/jwrite.h"
#include "text/lines.h"
#include "text/times.h"
#include "text/words.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Passes worker->filling, the batch that the main thread has filled, to the worker's thread, and takes the empty
 * spare batch in exchange. Waits until that thread has finished the previous batch. An empty batch is not passed. Also
 * updates the progress line.
 * Returns false if the import has stopped. */
static bool hand_over_batch(struct import *import, struct import_worker *worker)
{
    mutex_lock(&import->mutex);
    while (worker->filling->count > 0 && worker->handed_over != NULL && !import->has_stopped)
        cond_wait(&import->changed, &import->mutex);

    bool may_continue = !import->has_stopped;
    if (may_continue && worker->filling->count > 0) {
        worker->handed_over = worker->filling;
        worker->filling = worker->spare;
        worker->spare = NULL; /* the worker puts its batch here when it has finished */
        cond_broadcast(&import->changed);
    }
    mutex_unlock(&import->mutex);

    client_progress_set(&import->progress, progress_of(import));
    return may_continue;
}

/* Reads the channel of a line, unless --channel has given it. */
static enum err read_channel(const struct import *import, const struct jvalue *line, struct channel *ret,
                             struct why *why)
{
    if (import->fixed_channel != NULL) {
        *ret = (struct channel){import->fixed_channel->type, bytes_of_string(import->fixed_channel->id)};
        return channel_check(*ret, why);
    }

    const struct jvalue *id = jvalue_find(line, "channel_id");
    uint64_t type = client_json_u64(line, "channel_type", /* if missing */ UINT64_MAX);
    *ret = (struct channel){(uint8_t)type, client_json_text_of(id)};
    if (id == NULL)
        return why_set(why, ERR_BAD_CHANNEL, "no channel_id: use --channel TYPE/ID");
    if (type > UINT8_MAX)
        return why_set(why, ERR_BAD_CHANNEL, "'channel_type' must be a whole number from 0 to 255");
    return channel_check(*ret, why);
}

/* Returns the target for the line's channel, and creates it on first use. Returns NULL if the line names no valid
 * channel. */
static struct import_target *find_or_add_target(struct import *import, const struct jvalue *line, struct why *why)
{
    struct channel channel;
    if (read_channel(import, line, &channel, why) != OK)
        return NULL;

    /* The key of the map is the channel's type, as one byte, followed by its id. */
    uint8_t key[1 + CHANNEL_ID_MAX_BYTES] = {channel.type};
    memcpy(key + 1, channel.id.data, channel.id.len);
    struct import_target *target = map_find(import->targets, bytes_of(key, 1 + channel.id.len));
    if (target == NULL) {
        target = alloc_zero(sizeof(*target) + channel.id.len + 1); /* the id ends with a NUL */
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

/* Returns whether a JSON member of a line is left out of the request. An export has values that a request may not
 * have: a message_id, and an empty client_msg_no. The import supplies its own timestamp for a retimed item, its own
 * import position for an item without a seq, and the channel of --channel. */
static bool is_omitted_from_request(const struct import *import, const struct import_item *item,
                                    const struct jvalue *member)
{
    if (words_has("message_id adjust_timestamp", member->key))
        return true;
    if (words_has("client_msg_no", member->key))
        return member->kind == JVALUE_STRING && member->string.len == 0;
    if (words_has("timestamp", member->key))
        return (item->is_retimed && !item->keeps_own_time) || member->kind == JVALUE_NULL;
    if (words_has("import_position", member->key))
        return !import_has_seq(item);
    if (words_has("channel_type channel_id", member->key))
        return import->fixed_channel != NULL;
    return false;
}

/* With --channel, passes on the channel that the line names, so that its erasures hold under the new name too. */
static void write_original_channel(struct import *import, const struct jvalue *line, struct buf *out)
{
    uint64_t type = client_json_u64(line, "channel_type", UINT64_MAX);
    const struct channel channel = {(uint8_t)type, client_json_text_of(jvalue_find(line, "channel_id"))};
    if (import->fixed_channel == NULL || type > UINT8_MAX || channel_check(channel, /* why */ NULL) != OK)
        return;
    jwrite_member_u64(out, "original_channel_type", type);
    jwrite_member_string(out, "original_channel_id", channel.id);
}

/* Writes the JSON object that is sent for a line into the empty buffer `out`: the line's members, and its import
 * position. The closing brace is left out, so that add_to_batch can append the timestamp of a retimed item. That
 * timestamp may not be known yet, if the item has to wait for the first one of its channel. */
static void write_request_object(struct import *import, const struct jvalue *line, const struct import_item *item,
                                 struct buf *out)
{
    buf_append_string(out, "{");
    JSON_EACH (member, line) {
        if (is_omitted_from_request(import, item, member))
            continue;

        jwrite_comma(out);
        jwrite_string(out, member->key);
        buf_append_string(out, ":");

        /* A message cannot be edited before it was sent. So if the import has moved its timestamp past edited_at,
         * edited_at moves too. */
        bool is_edit_time = words_has("edited_at", member->key) && member->is_integer;
        if (is_edit_time && item->is_retimed)
            jwrite_u64(out, MAX(client_json_u64(line, "edited_at", 0), item->time_ms));
        else
            buf_append_bytes(out, member->raw);
    }

    if (!item->is_hole)
        write_original_channel(import, line, out);

    /* Only a message without a seq needs an import position. The server recognizes other lines by their seqs. */
    if (import_has_seq(item) || item->is_hole)
        return;
    if (item->may_be_retimed)
        jwrite_member_bool(out, "adjust_timestamp", true);
    buf_printf(out, "%s\"import_position\":{\"timestamp\":%" PRIu64 ",\"count\":%" PRIu64 "}",
               out->len > strlen("{") ? "," : "", item->import_position.time_ms, item->import_position.count);
}

/* Prints one error for import->unsent, a range of lines that were not sent because they follow a stray line, and
 * empties that range. A start of 0 means that it is empty. */
static void report_unsent(struct import *import)
{
    char text[128];
    if (import->unsent.start == 0)
        return;

    snprintf(text, sizeof(text), "not stored, because line %" PRIu64 " has failed, and may be of the same channel",
             import->unsent_stray_line);
    import_fail_lines(import, import->unsent.start, import->unsent.end, CTL_REFUSED, text);
    import->unsent.start = 0;
}

/* Records that a line is not sent, because a stray line has stopped its channel. Consecutive lines with the same
 * cause are collected in import->unsent, so that they get one report. */
static void fail_because_of_stray(struct import *import, const struct import_item *item)
{
    uint64_t stray_line = item->target->stray_line;
    bool extends_range = import->unsent.end + 1 == item->line && import->unsent_stray_line == stray_line;
    if (!extends_range)
        report_unsent(import);

    if (import->unsent.start == 0) /* the range is empty, as it is after report_unsent */
        import->unsent.start = item->line;
    import->unsent.end = item->line;
    import->unsent_stray_line = stray_line;
}

/* Adds a line to its worker's batch. text is the JSON object without its closing brace. Returns false if the import
 * has stopped. */
static bool add_to_batch(struct import *import, struct import_item item, struct bytes text)
{
    struct import_worker *worker = item.target->worker;
    bool is_full =
        worker->filling->count == import->ctl->flags.batch || worker->filling->text.len + text.len > BATCH_MAX_BYTES;
    if (is_full && !hand_over_batch(import, worker))
        return false;

    struct import_batch *batch = worker->filling;
    item.text.start = batch->text.len;
    buf_append_bytes(&batch->text, text);

    /* The text of a retimed item has no timestamp, so add it now. If no line of the channel has had a timestamp,
     * time_ms is 0, and the server chooses the time. */
    if (item.is_retimed && !item.keeps_own_time && item.time_ms != 0)
        jwrite_member_u64(&batch->text, "timestamp", item.time_ms);
    buf_append_string(&batch->text, "}\n");
    item.text.end = batch->text.len;
    batch->items[batch->count++] = item;

    /* print_advice (import_results.c) needs this. */
    if (!import_has_seq(&item))
        import->last_sent_line_without_seq = MAX(import->last_sent_line_without_seq, item.line);
    return true;
}

/* Moves the waiting lines of one channel into the worker's batch, and frees their list. Returns false if the import has
 * stopped.
 *
 * Normally the timestamp that the lines waited for has come. But this is also called when the input ends, or when
 * waiting lines take too much memory. The lines that follow a stray line may then still be unsafe to send: importing
 * the corrected file could store them a second time. Such lines are reported as failed, and not sent. */
static bool flush_waiting(struct import *import, struct import_target *target)
{
    bool may_continue = true;
    target->has_flushed = true; /* from now on, no line waits for the channel's first timestamp */

    /* If the lines after a stray line are still unsafe, give up on the rest of the channel. */
    target->is_stopped_by_stray = target->stray_line != 0;

    while (target->first_waiting != NULL) {
        struct waiting_line *waiting = target->first_waiting;

        /* If the channel's first messages had no timestamp, give them the first timestamp that followed. */
        if (waiting->item.is_retimed && waiting->item.time_ms == 0)
            waiting->item.time_ms = target->first_ms;
        if (target->is_stopped_by_stray && waiting->item.line > target->stray_line)
            fail_because_of_stray(import, &waiting->item);
        else if (may_continue)
            may_continue = add_to_batch(import, waiting->item, bytes_of(waiting->text, waiting->len));

        import->waiting_bytes -= sizeof(*waiting) + waiting->len;
        target->first_waiting = waiting->next;
        free(waiting);
    }
    return may_continue;
}

/* Appends a copy of the line to the waiting lines of its channel. */
static void add_waiting_line(struct import *import, const struct import_item *item, struct bytes text)
{
    struct import_target *target = item->target;
    struct waiting_line *waiting = alloc_zero(sizeof(*waiting) + text.len);
    waiting->item = *item;
    waiting->len = text.len;
    memcpy(waiting->text, text.data, text.len);

    if (target->first_waiting == NULL)
        target->first_waiting = waiting;
    else
        target->last_waiting->next = waiting;
    target->last_waiting = waiting;
    import->waiting_bytes += sizeof(*waiting) + text.len;
}

/* Returns a line's member `timestamp`, which must be a number of milliseconds since 1970, or 0 if it is not valid. */
static uint64_t read_time(const struct jvalue *time, const struct import_item *item)
{
    uint64_t time_ms = 0;
    if (!time->is_integer || !times_parse_ms(time->raw, &time_ms))
        return 0;
    return times_may_be_date(time_ms) && !import_has_seq(item) ? 0 : time_ms;
}

/* Gives an item the timestamp and the import position with which it will be sent. For example, the times 5, 5, 7 give
 * the positions (5, 1), (5, 2), (7, 1). Call it in the order of the input, because each position follows from the
 * previous one of the channel. */
static void set_import_position(const struct import *import, const struct jvalue *line, struct import_item *item)
{
    struct import_position *channel_position = &item->target->import_position;

    /* time_ms stays 0 if the timestamp is missing or invalid. An invalid one is sent as it is, and the server reports
     * it. */
    const struct jvalue *timestamp = jvalue_find(line, "timestamp");
    bool has_time = timestamp != NULL && timestamp->kind != JVALUE_NULL;
    if (has_time)
        item->time_ms = read_time(timestamp, item);

    /* A line with a time in the future is an error. A real import then skips the rest of the channel, but a dry run
     * goes on to check it. So a dry run keeps the future time out of channel_position. Otherwise all following lines
     * would be retimed to the future, and be reported as errors too. */
    bool is_future_in_dry_run = import_is_dry_run(import) && item->time_ms > clock_wall_ms();

    /* A later time starts a new count. Holes are not counted. */
    if (item->time_ms > channel_position->time_ms && !is_future_in_dry_run)
        *channel_position = (struct import_position){item->time_ms, 0};
    if (!item->is_hole)
        channel_position->count++;
    item->import_position = *channel_position;

    /* Remember the channel's first time, for the messages without a timestamp that came before it. */
    if (item->target->first_ms == 0)
        item->target->first_ms = channel_position->time_ms;

    /* The timestamps of a channel must not decrease. So a message without one gets the latest time so far. With
     * --adjust-times, so does a line with an earlier time; otherwise the server refuses it. */
    bool needs_time = !has_time && !item->is_hole;
    bool goes_back_in_time = item->time_ms != 0 && item->time_ms < channel_position->time_ms;
    item->may_be_retimed = needs_time || import->ctl->flags.adjusts_times;
    item->is_retimed = needs_time || (goes_back_in_time && item->may_be_retimed);

    /* The server needs the time at which a message was written, to tell whether an erasure covers it. */
    item->keeps_own_time = has_time && !import_has_seq(item) && !item->is_hole;
    if (item->is_retimed)
        item->time_ms = channel_position->time_ms;
}

/* Returns the item for the current line, with the seq of its message or the seqs of its hole, if it has any. */
static struct import_item begin_item(struct import *import, const struct jvalue *line, struct import_target *target)
{
    const struct jvalue *hole = jvalue_find(line, "deleted_range");
    if (hole == NULL || hole->kind == JVALUE_NULL)
        hole = jvalue_find(line, "skipped_range");
    bool is_hole = hole != NULL && hole->kind != JVALUE_NULL;
    uint64_t seq = client_json_u64(line, "message_seq", 0);
    struct import_item item = {.line = import->line, .target = target, .seqs = {seq, seq}, .is_hole = is_hole};

    /* The line was parsed only one level deep, so the object of the hole must be parsed now. */
    if (item.is_hole && jvalue_parse(hole->raw, /* node_depth */ 1, &import->arena, &hole, NULL) == OK)
        item.seqs = (struct range){client_json_u64(hole, "start_seq", 0), client_json_u64(hole, "end_seq", 0)};
    return item;
}

/* Returns whether the line's sender is a blocked user, whose messages the server does not store. Only a dry run has
 * the list of these users; otherwise the result is false. */
static bool is_sender_blocked(const struct import *import, const struct jvalue *line)
{
    if (import->blocked_users == NULL)
        return false;
    return map_find(import->blocked_users, client_json_text_of(jvalue_find(line, "from_uid"))) != NULL;
}

/* Decides whether `item` must wait because of a stray line above it. If so, target->stray_line is the number of the
 * stray line afterwards, and otherwise 0. Call it for each line without a seq, before updating target->last_line.
 *
 * For example, lines 1 to 3 have the time 5, and line 2 is a stray line. Line 3 gets the import position (5, 2). If the
 * user corrects line 2 and imports again, line 3 gets (5, 3), which looks new to the server: it would be stored twice.
 * So line 3 waits. A line 4 with the time 7 ends the wait. Its position is (7, 1) in both imports, and once the server
 * has stored it, the server skips all lines with the time 5. */
static void track_stray_line(const struct import *import, const struct import_item *item)
{
    struct import_target *target = item->target;
    uint64_t newest_stray_line = import->strays.count == 0 ? 0 : import->strays.lines[import->strays.count - 1];

    /* Start to wait if there is a stray line between the channel's previous line and this one, because it may belong to
     * this channel. A channel that is already waiting keeps the stray line that began its wait. */
    if (newest_stray_line > target->last_line) {
        target->stray_max_ms = 0; /* not known yet; set below */
        if (target->stray_line == 0)
            target->stray_line = newest_stray_line;
    }

    /* With --channel, the stray line certainly belongs to this channel. Once a later line is stored, the server would
     * skip the corrected stray line as imported before. So the wait never ends. */
    if (import->fixed_channel != NULL)
        return;

    /* An item that lacks a time or goes back in time says nothing about the stray line's time. */
    if (item->is_retimed || item->time_ms < item->import_position.time_ms)
        return;

    /* The time of the stray line is unknown. In an input that is sorted by time, it is at most that of the channel's
     * next line (line 3 in the example). Remember this bound. The first line with a later time (line 4) ends the
     * wait. */
    if (target->stray_max_ms == 0)
        target->stray_max_ms = item->time_ms;
    else if (item->time_ms > target->stray_max_ms)
        target->stray_line = 0;
}

/* Returns whether the lines of this channel are kept back until one has a later timestamp. */
static bool must_wait(const struct import *import, const struct import_target *target)
{
    if (import->waiting_bytes > WAITING_MAX_BYTES)
        return false;

    if (target->stray_line != 0)
        return true;

    /* Lines without a timestamp at the start of a channel will take its first one, unless some were sent already. */
    return target->import_position.time_ms == 0 && !target->has_flushed;
}

/* Prepares a line with a message or a hole for sending. Normally the line then goes into its worker's batch. It may
 * have to wait first (must_wait), and it fails if a stray line has stopped its channel. Returns false if the whole
 * import has stopped. */
static bool queue_message(struct import *import, const struct jvalue *line, struct import_target *target)
{
    struct import_item item = begin_item(import, line, target);

    /* Track the channel's last seq according to the input; a line without a seq takes the next seq.
     * check_no_later_messages (settings.c) needs it. */
    target->last_seq = item.seqs.end != 0 ? item.seqs.end : target->last_seq + 1;

    /* Earlier lines of the channel were given up because of a stray line. This line must not overtake them. */
    if (target->is_stopped_by_stray) {
        fail_because_of_stray(import, &item);
        return true;
    }

    set_import_position(import, line, &item);
    if (!import_check_expiry(import, line, &item))
        return false;

    /* A stray line does no harm to a line with a seq, which the server recognizes by that seq, or in a dry run. */
    if (!import_has_seq(&item) && !import_is_dry_run(import))
        track_stray_line(import, &item);
    target->last_line = item.line;

    /* The worker thread does not get the parsed line, so extract now what the worker needs. */
    item.fingerprint = import_fingerprint(line, &import->arena);
    item.is_sender_blocked = is_sender_blocked(import, line);
    buf_clear(&import->text);
    write_request_object(import, line, &item, &import->text);

    if (must_wait(import, target)) {
        add_waiting_line(import, &item, buf_bytes(&import->text));
        return true;
    }

    /* The lines that have waited go first, so that the channel keeps its order. */
    if (!flush_waiting(import, target))
        return false;

    /* The wait also ends when the waiting lines use too much memory. If they were still unsafe to send because of a
     * stray line, flush_waiting has failed them and stopped the channel. This line then fails too. */
    if (target->is_stopped_by_stray) {
        fail_because_of_stray(import, &item);
        return true;
    }
    return add_to_batch(import, item, buf_bytes(&import->text));
}

/* Reports that the current line is invalid. target: its channel, or NULL if that is unknown, which makes it a stray
 * line. */
static void fail_line(struct import *import, const struct import_target *target, const struct why *why)
{
    if (target == NULL) {
        import->strays.lines =
            alloc_grow(import->strays.lines, import->strays.count, &import->strays.capacity, sizeof(uint64_t));
        import->strays.lines[import->strays.count++] = import->line;
    }
    import_fail_lines(import, import->line, import->line, CTL_LOCAL_ERROR, why->text);
}

/* Parses the line of a setting. Its values are counted first, because jansson has no limit on their memory. */
static enum err parse_setting(struct import *import, struct bytes text, json_t **ret, struct why *why)
{
    const struct jvalue *unused;
    enum err err = jvalue_parse(text, /* node_depth */ JVALUE_MAX_DEPTH - 1, &import->arena, &unused, why);
    return err == OK ? jtree_parse(text, ret, why) : err;
}

/* Keeps a setting until the messages are stored, because it could delete or refuse them. target: the channel whose
 * limits it has, or NULL for a setting of the whole cluster. */
static void defer_setting(struct import *import, struct deferred_settings *list, struct bytes text,
                          struct import_target *target)
{
    struct deferred_setting setting = {.line = import->line, .target = target};
    struct why why = {0};

    /* Parse the text again, because the result of parse_line lasts only until the next line. */
    if (parse_setting(import, text, &setting.json, &why) != OK) {
        fail_line(import, target, &why);
        return;
    }

    list->items = alloc_grow(list->items, list->count, &list->capacity, sizeof(setting));
    list->items[list->count++] = setting;
}

/* Applies a setting that protects messages at once, so that they do not expire as they arrive: a legal hold, or the
 * limits of a channel that overrides rules. target is that channel, or NULL. If it fails, stops the import and returns
 * false. */
static bool apply_protection(struct import *import, struct bytes text, struct import_target *target)
{
    json_t *json = NULL;
    struct ctl_setting setting = {.client = import->ctl->client,
                                  .channel = target == NULL ? NULL : &target->channel,
                                  .last_seq = target == NULL ? 0 : target->last_seq,
                                  .may_delete = import->ctl->flags.is_yes,
                                  .is_dry_run = import_is_dry_run(import)};
    struct why why = {0};
    int code = CTL_LOCAL_ERROR; /* the exit code if the text cannot be parsed */

    if (parse_setting(import, text, &json, &why) == OK) {
        setting.line = json;
        code = ctl_import_setting(&setting);
    }

    if (code == CTL_OK) {
        import_note_protection(import, target, json);
        import_count_outcome(import, import->line, setting.already_exists ? DUPLICATE : HOLE_OR_SETTING_STORED);
    } else {
        import_fail_lines(import, /* first */ import->line, /* last */ import->line, code,
                          why.err != OK ? why.text : buf_string(&setting.problem));
        import_stop(import, ctl_fail(code, "the import stops, because messages could expire without this setting"));
    }

    json_decref(json);
    buf_done(&setting.problem);
    return code == CTL_OK;
}

/* Returns whether the line is the kind of setting that `member` names, such as "hold". A line that also has a payload
 * counts as a message, which the server will refuse. */
static bool is_setting(const struct jvalue *line, const char *member)
{
    return jvalue_find(line, member) != NULL && jvalue_find(line, "payload") == NULL;
}

/* Returns the JSON object of a line, parsed one level deep. It is valid until the next call. Returns NULL if the line
 * is not such an object. */
static const struct jvalue *parse_line(struct import *import, struct bytes text, struct why *why)
{
    const struct jvalue *line = NULL;
    arena_clear(&import->arena);
    if (jvalue_parse(text, /* node_depth */ 1, &import->arena, &line, why) != OK) {
        const char *invisible = lines_find_invisible(text);
        if (invisible != NULL)
            why_wrap(why, "not JSON, and it has %s", invisible);
        else
            why_wrap(why, "not JSON");
        return NULL;
    }
    if (line->kind != JVALUE_OBJECT) {
        why_set(why, ERR_BAD_JSON, "not a JSON object");
        return NULL;
    }
    return line;
}

static bool overrides_rules(struct import *import, const struct jvalue *line)
{
    const struct jvalue *limits;
    return jvalue_parse(jvalue_find(line, "retention")->raw, /* node_depth */ 1, &import->arena, &limits, NULL) == OK &&
           client_json_bool(limits, "override_rules", false);
}

/* Parses one input line and queues it, or reports why it is invalid. Returns false if the import has stopped. */
static bool process_line(struct import *import, struct bytes text)
{
    struct why why = {0};
    const struct jvalue *line = parse_line(import, text, &why);
    if (line == NULL) {
        fail_line(import, /* target */ NULL, &why);
        return true;
    }

    if (is_setting(line, "hold"))
        return apply_protection(import, text, /* target */ NULL);
    if (is_setting(line, "erasures")) {
        defer_setting(import, &import->marks, text, /* target */ NULL);
        return true;
    }
    if (is_setting(line, "block") || is_setting(line, "rule")) {
        defer_setting(import, &import->cluster_settings, text, /* target */ NULL);
        return true;
    }

    struct import_target *target = find_or_add_target(import, line, &why);
    if (target == NULL) {
        fail_line(import, /* target */ NULL, &why);
        return true;
    }
    if (is_setting(line, "retention")) {
        if (overrides_rules(import, line))
            return apply_protection(import, text, target);
        defer_setting(import, &target->worker->retention_limits, text, target);
        return true;
    }
    return import_add_marks(import) && queue_message(import, line, target);
}

/* Passes each worker its batch, even if that is not full. Returns false if the import has stopped. */
static bool hand_over_all_batches(struct import *import)
{
    bool may_continue = true;
    for (size_t i = 0; may_continue && i < import->workers_count; i++)
        may_continue = hand_over_batch(import, &import->workers[i]);
    return may_continue;
}

void import_read_all(struct import *import)
{
    struct bytes text;
    bool is_too_long;
    while (import_next_line(import, &text, &is_too_long)) {
        if (is_too_long)
            fail_line(import, /* target */ NULL, &(struct why){ERR_TOO_LARGE, "longer than 8 MiB"});
        else if (text.len > 0 && !process_line(import, text))
            break;

        /* Send partly filled batches now and then, so that their lines do not wait for the end of the input. */
        if (import->line % FLUSH_EVERY_LINES == 0 && !hand_over_all_batches(import))
            break;
    }

    /* No later timestamp can come. Lines that still wait because of a stray line fail; other waiting lines are sent. */
    for (struct import_target *target = import->first_target; target != NULL; target = target->next)
        flush_waiting(import, target);
    report_unsent(import); /* failed lines are reported in ranges, and the last range is still open */
    hand_over_all_batches(import);
}
