/* SPDX-License-Identifier: Apache-2.0 */
/* GET /v1/changes, the feed, sends the messages, edits and deletes of all channels that match a filter. msg/feed.h
 * decides what to send for a slot; one answer is a "batch". This file decides which slots to read.
 *
 * Nothing is queued for a client. When it can take more data, a "round" reads some of the slots that have changed,
 * with one linearizable READ each. So a message whose delete was acknowledged before the round is not sent, even by
 * a node that is behind. Under load a READ is as slow as storing a message. So while the slots of a round have more
 * events, the round reads further batches without a new READ, for up to ROUND_MS.
 *
 * Normally a READ returns no events: it only waits, and the batches are then fetched from this node's store ("local").
 * If this node cannot read a slot, another node answers the READ, and sends one batch with its answer ("remote").
 *
 * A slot that fails is reported as unavailable and tried again, while the others continue. Before the reply begins,
 * check_slots reads each slot once, only to validate the cursor.
 *
 * If a slot's recent changes do not reach back to the cursor, a scan goes through all its channels instead. A cursor
 * can record only one scan. */
#include <inttypes.h>
#include <string.h>

#include "http/messages/delete_reply.h"
#include "http/messages/events.h"
#include "http/messages/handlers.h"
#include "http/messages/payload.h"
#include "http/request/access.h"
#include "http/request/reply.h"
#include "sys/clock.h"
#include "text/base64.h"
#include "text/jwrite.h"
#include "text/number.h"
#include "wire/level.h"

enum {
    ROUND_SLOTS = 32,
    BATCH_ITEMS = 256,
    VALIDATE_ONLY = 0, /* as max_items of a query: it only validates the cursor */
    BATCH_BYTES = 64 * 1024,
    PART_BYTES = 128 * 1024,    /* when a part is this large, the remaining slots of the round wait for the next part */
    GATHER_MS = 20,             /* a feed that keeps up reads a slot at most this often */
    ROUND_MS = 250,             /* a round reads no more batches after this time */
    CURSOR_EVERY_MS = 100,      /* a cursor event is written at most this often */
    LEADERLESS_MS = 250,        /* a failed slot is not read for this long while it has no known leader */
    PERIODIC_READ_MS = 5000,    /* an idle slot is read this often, to notice that it has lost its leader */
    READ_TIMEOUT_STEP_MS = 1000 /* timeout of a slot's READ; grows by this much with each failure */
};

/* The stream's state for one slot, in addition to the cursor. */
struct streamed_slot {
    uint64_t sent_id;          /* feed_progress.sent_id (msg/feed.h), which the cursor does not store */
    uint64_t paused_until_ms;  /* the slot is not read before this time */
    uint64_t periodic_read_ms; /* the slot is read at this time even if it has not changed */
    uint64_t hidden_ms;        /* when a batch last passed a hidden message that may be shown again */
    uint32_t failures;         /* consecutive failed reads */
    /* is_behind: the slot may have unsent events. needs_scan: it can only continue with a scan of its channels
     * (msg/feed.h). is_remote: another node read its last batch. */
    bool is_behind, needs_scan, is_remote;
};

struct feed {
    struct feed_filter filter;
    struct feed_cursor cursor;
    bool begins_now;        /* from=now: only later changes are sent */
    bool any_slot_answered; /* some slot has answered check_slots */
    /* no slot answered check_slots in time, so it is repeated with the full request timeout */
    bool is_second_check_pass;
    struct streamed_slot *slots; /* one for each slot */
    struct request_interest *interests;
    /* The channel at which the scan in cursor.scan continues. */
    uint8_t scan_channel_type, scan_channel_id[CHANNEL_ID_MAX_BYTES];
    size_t scan_channel_id_len;

    uint32_t next_slot;       /* where the next round, or the next group of check_slots, begins */
    uint32_t round_slots_max; /* maximum number of slots in the next round */
    uint32_t calls_count;     /* number of slots (calls) in the current round; 0: no round */
    uint32_t turns_taken;     /* turns so far in the current round, which cycles through its slots */
    uint64_t round_end_ms;
    struct node_call calls[ROUND_SLOTS];
    struct msg_query queries[ROUND_SLOTS];

    bool is_cursor_event_outdated; /* the next cursor event would differ from the last */
    uint64_t cursor_written_ms;    /* when the last cursor event was written; 0: none was */
};

/* ---- writing events -------------------------------------------------------------------------- */
static void write_channel(struct buf *out, struct channel channel)
{
    jwrite_member_u64(out, "channel_type", channel.type);
    jwrite_member_string(out, "channel_id", channel.id);
}

/* Writes the members of a `delete` event. event->number is the log index of the delete's record, or 0 if the ranges
 * come without a record. */
static void write_delete(struct buf *out, uint32_t slot, const struct feed_event *event)
{
    write_channel(out, event->channel);
    delete_reply_write_ranges(out, "ranges", event->ranges, event->ranges_count);
    if (event->number != 0)
        buf_printf(out, ",\"delete_id\":\"%u-%" PRIu64 "\"", slot, event->number);
    else
        jwrite_member_null(out, "delete_id");
    jwrite_member_u64_if_known(out, "deleted_at", event->number != 0, event->deleted_at_ms);
}

/* Writes "channel_numbers" for a `forget` event, which tells the client to drop whole channels. The names of these
 * channels are no longer stored, so the event uses the numbers that came with their messages. */
static void write_channel_numbers(struct buf *out, const struct range *ranges, uint32_t count)
{
    jwrite_key(out, "channel_numbers");
    buf_put_u8(out, '[');
    for (uint32_t i = 0; i < count; i++) {
        jwrite_comma(out);
        buf_put_u8(out, '{');
        jwrite_member_u64(out, "start_number", ranges[i].start);
        jwrite_member_u64(out, "end_number", ranges[i].end);
        buf_put_u8(out, '}');
    }
    buf_put_u8(out, ']');
}

/* Writes one event of a slot's batch to the stream. */
static void write_event(struct request *req, uint32_t slot, const struct feed_event *event)
{
    static const char *const names[] = {
        [FEED_MESSAGE] = "message", [FEED_DELETE] = "delete", [FEED_EDIT] = "edit", [FEED_FORGET] = "forget"};
    struct buf *out = event_begin(req, names[event->kind], /* id */ BYTES_NONE);

    /* Open the JSON object. For a message or an edit, it is the message's usual object with more members. */
    if (event->kind == FEED_MESSAGE || event->kind == FEED_EDIT) {
        payload_write_message(out, event->message);
        out->len--; /* drops the closing brace, so that more members can follow */
        write_channel(out, event->channel);
        jwrite_member_u64(out, "channel_number", event->number);
    } else {
        buf_put_u8(out, '{');
    }

    /* Add the members of the other two kinds. */
    if (event->kind == FEED_DELETE)
        write_delete(out, slot, event);
    else if (event->kind == FEED_FORGET)
        write_channel_numbers(out, event->ranges, event->ranges_count);
    jwrite_member_u64(out, "slot", slot);
    buf_put_u8(out, '}');
    event_end(req);
}

/* Writes a `cursor` event: where the client can continue, which slots are unavailable, and whether it has caught up. */
static void write_cursor_event(struct request *req, const struct feed *feed)
{
    struct buf encoded = BUF_INIT, text = BUF_INIT;
    struct feed_cursor cursor = feed->cursor;
    cursor.has_level_3 = node_level_is_reached(http_node(req->http), WIRE_LEVEL_3);
    feed_cursor_encode(&encoded, &cursor);
    base64url_append(&text, buf_bytes(&encoded));

    /* Only Server-Sent Events need the cursor as their id, which a browser sends back in Last-Event-ID. */
    struct buf *out = event_begin(req, "cursor", req->accepts == MEDIA_EVENTS ? buf_bytes(&text) : BYTES_NONE);
    buf_put_u8(out, '{');
    jwrite_member_string(out, "cursor", buf_bytes(&text));

    jwrite_key(out, "unavailable_slots");
    buf_put_u8(out, '[');
    bool is_caught_up = true;
    for (uint32_t slot = 0; slot < feed->cursor.slot_count; slot++) {
        is_caught_up &= !feed->slots[slot].is_behind;
        if (feed->slots[slot].failures > 0) {
            jwrite_comma(out);
            jwrite_u64(out, slot);
        }
    }
    buf_put_u8(out, ']');

    jwrite_member_bool(out, "caught_up", is_caught_up);
    buf_put_u8(out, '}');
    event_end(req);

    buf_done(&encoded);
    buf_done(&text);
}

/* ---- rounds ---------------------------------------------------------------------------------- */
/* Returns the timeout for the next READ of a slot. It is short, so that an unavailable slot does not hold up the
 * round, and grows with each failure. */
static uint64_t read_timeout_ms(struct request *req, const struct streamed_slot *state)
{
    return MIN((uint64_t)READ_TIMEOUT_STEP_MS * (state->failures + 1), HTTP_TUNED(req->http, request_timeout_ms));
}

/* Marks a slot as unavailable. It is not read again for pause_ms. */
static void mark_unavailable(struct feed *feed, uint32_t slot, uint64_t pause_ms)
{
    struct streamed_slot *state = &feed->slots[slot];
    if (state->failures == 0)
        feed->is_cursor_event_outdated = true; /* the next cursor event lists the slot as unavailable */
    if (state->failures < UINT16_MAX)
        state->failures++;
    state->is_behind = true;
    state->paused_until_ms = clock_mono_ms() + pause_ms;
}

/* Sets query->progress, so that the query continues after the events that were already sent for its slot. The cursor
 * has the position. Two details are kept outside it. sent_id keeps the query from repeating the messages of a partly
 * sent log entry. The name of the channel that a scan has reached saves the query some work. */
static void continue_query_at_cursor(struct feed *feed, struct feed_query *query)
{
    query->progress = feed_cursor_get(&feed->cursor, query->slot);
    query->progress.sent_id = feed->slots[query->slot].sent_id;
    if (query->progress.scan.phase != FEED_NO_SCAN)
        query->progress.scan_channel =
            (struct channel){feed->scan_channel_type, bytes_of(feed->scan_channel_id, feed->scan_channel_id_len)};
}

/* Adds a READ of one slot to the round. With VALIDATE_ONLY as max_items, the query returns no events. may_scan: the
 * query may begin a scan. */
static void add_read(struct request *req, struct feed *feed, uint32_t slot, uint32_t max_items, bool may_scan)
{
    struct msg_query *query = &feed->queries[feed->calls_count];
    struct node_call *call = &feed->calls[feed->calls_count++];
    *query = (struct msg_query){.kind = MSG_QUERY_FEED,
                                .feed = {.slot = slot,
                                         .filter = feed->filter,
                                         .max_items = max_items,
                                         .max_bytes = BATCH_BYTES,
                                         .may_scan = may_scan}};
    continue_query_at_cursor(feed, &query->feed);

    request_prepare_read(req, call, slot, NODE_LINEARIZABLE);
    call->read.queries = query;
    call->read.queries_count = 1;

    /* The second pass of check_slots has the request's full timeout. */
    bool keeps_full_timeout = max_items == VALIDATE_ONLY && feed->is_second_check_pass;
    if (!keeps_full_timeout)
        call->deadline_ms = clock_mono_ms() + read_timeout_ms(req, &feed->slots[slot]);
}

/* Gets a batch for a READ that has ended. If another node did the read, decodes its answer. Otherwise runs the call's
 * query on this node's store now. *ret is allocated in arena, and is not changed after an error. */
static enum err read_batch(struct request *req, const struct node_call *call, struct arena *arena,
                           struct feed_batch *ret, struct why *why)
{
    struct msg_answer answer;
    if (call->err != OK)
        return why_set(why, call->err, "%s", call->why.text);

    enum err err = node_answer(http_node(req->http), call, /* query */ 0, arena, &answer, why);
    if (err != OK)
        return err;

    /* The caller will store the batch's scan position in the cursor. Do not trust it blindly, since it may come from
     * another node: it must be in the slot that was read. */
    const struct feed_scan *scan = &answer.feed.next.scan;
    if (scan->phase != FEED_NO_SCAN && scan->slot != call->slot)
        return why_set(why, ERR_BAD_FORMAT, "the answer for slot %u is of another slot", call->slot);
    *ret = answer.feed;
    return OK;
}

/* Returns whether a query has refused the client's cursor. Trying again would not help then. */
static bool is_cursor_wrong(enum err err)
{
    return err == ERR_BAD_PARAMETER || err == ERR_UNKNOWN_HISTORY;
}

/* Moves the cursor and the slot's state past a batch that was written. */
static void advance_past_batch(struct feed *feed, const struct node_call *call, const struct feed_batch *batch)
{
    struct streamed_slot *state = &feed->slots[call->slot];
    uint64_t now_ms = clock_mono_ms();

    /* The client needs a new cursor event if the cursor moves. That event also tells it whether all slots have caught
     * up, which can change if this slot is or was behind. */
    bool has_progress = batch->next.index != feed->cursor.slots[call->slot].index || batch->count > 0;
    bool is_or_was_behind = batch->more || state->is_behind;
    if (has_progress || is_or_was_behind)
        feed->is_cursor_event_outdated = true;
    feed_cursor_set(&feed->cursor, call->slot, &batch->next);
    feed_cursor_note_hidden(&feed->cursor, call->slot, batch->hidden_index);

    /* If a scan is under way, remember the type and id of the channel at which it continues. */
    if (batch->next.scan.phase != FEED_NO_SCAN) {
        feed->scan_channel_type = batch->next.scan_channel.type;
        feed->scan_channel_id_len = batch->next.scan_channel.id.len;
        if (feed->scan_channel_id_len > 0)
            memcpy(feed->scan_channel_id, batch->next.scan_channel.id.data, feed->scan_channel_id_len);
    }

    /* Start the slot's state afresh, which also clears its failures. A slot that has caught up pauses briefly, so that
     * new events are collected into one batch. */
    *state = (struct streamed_slot){.sent_id = batch->next.sent_id,
                                    .paused_until_ms = batch->more ? 0 : now_ms + GATHER_MS,
                                    .periodic_read_ms = now_ms + PERIODIC_READ_MS,
                                    .hidden_ms = batch->hidden_index != 0 ? now_ms : state->hidden_ms,
                                    .is_behind = batch->more,
                                    .needs_scan = batch->needs_scan,
                                    .is_remote = call->answer != NULL};
}

/* Writes the next batch of a call's slot, and moves the cursor past it. After any error, writes nothing and pauses the
 * slot. Returns the error only if the client's cursor is wrong; otherwise the stream goes on with the other slots. */
static enum err write_batch(struct request *req, struct feed *feed, const struct node_call *call, struct why *why)
{
    struct arena arena = request_new_arena(req);
    struct feed_batch batch = {0};
    size_t len_before = req->out.len;
    enum err err = read_batch(req, call, &arena, &batch, why);
    for (uint32_t i = 0; i < batch.count; i++)
        write_event(req, call->slot, &batch.events[i]);

    if (!request_finish_lines(req, len_before))
        err = OK; /* the slot is read again when there is memory */
    else if (err == OK)
        advance_past_batch(feed, call, &batch);
    else if (call->err != OK) /* the READ has failed: pause for its timeout, which grows with each failure */
        mark_unavailable(feed, call->slot, /* pause_ms */ read_timeout_ms(req, &feed->slots[call->slot]));
    else /* the READ has succeeded, but getting the batch has failed */
        mark_unavailable(feed, call->slot, /* pause_ms */ READ_TIMEOUT_STEP_MS);

    arena_done(&arena);
    return is_cursor_wrong(err) ? err : OK;
}

/* Returns whether this call's slot has more events that can be read from this node's store, without a new READ. A slot
 * that needs to begin a scan must wait for a new round, because only begin_round permits scans. */
static bool can_read_again(const struct feed *feed, const struct node_call *call)
{
    const struct streamed_slot *state = &feed->slots[call->slot];
    return state->is_behind && state->failures == 0 && !state->is_remote && !state->needs_scan;
}

/* Returns whether a slot that has not had its first turn in this round holds a batch from another node (call->answer).
 * Slots take their first turns in the order of feed->calls. */
static bool has_unsent_remote_answer(const struct feed *feed)
{
    for (uint32_t i = feed->turns_taken; i < feed->calls_count; i++)
        if (feed->calls[i].answer != NULL || request_is_postponed(&feed->calls[i]))
            return true;
    return false;
}

/* Ends the round, and chooses how many slots the next may read. The READ of a slot that got no turn was wasted. So if
 * only 5 of 32 slots got a turn, the next round begins with the sixth, and reads at most 5 + 1 slots. If all got a
 * turn, the limit doubles, up to ROUND_SLOTS. */
static void end_round(struct feed *feed)
{
    if (feed->turns_taken < feed->calls_count) {
        feed->next_slot = feed->calls[feed->turns_taken].slot;
        feed->round_slots_max = feed->turns_taken + 1;
    } else {
        feed->round_slots_max = MIN(2 * feed->round_slots_max, ROUND_SLOTS);
    }

    for (uint32_t i = 0; i < feed->calls_count; i++)
        node_call_free_result(&feed->calls[i]);
    feed->calls_count = feed->turns_taken = 0;
}

/* Writes the next part of the stream to req->out: at most one batch from each slot of the current round. The round's
 * READs (feed->calls, one for each slot) must have ended. Returns an error only if a slot refuses the client's cursor.
 *
 * A round can take several parts. It ends after an error, when no slot has more to send, when ROUND_MS have passed
 * since its first part, or when a batch from another node did not fit into this part. */
static enum err continue_round(struct request *req, struct feed *feed, struct why *why)
{
    enum err err = OK;
    if (feed->turns_taken == 0)
        feed->round_end_ms = clock_mono_ms() + ROUND_MS;
    bool has_time = feed->turns_taken == 0 || clock_mono_ms() < feed->round_end_ms;

    /* Go round-robin through the slots, starting where the previous part stopped. On its first turn, a slot always
     * writes a batch. On later turns it is skipped, unless it has more events in this node's store. */
    for (uint32_t i = 0; i < feed->calls_count; i++, feed->turns_taken++) {
        if (!has_time || err != OK || req->out.len >= PART_BYTES)
            break;
        uint32_t at = feed->turns_taken % feed->calls_count;
        bool is_first_turn = feed->turns_taken < feed->calls_count;
        if (!is_first_turn && !can_read_again(feed, &feed->calls[at]))
            continue;
        if (request_is_postponed(&feed->calls[at]))
            break;

        /* calls[at] points to queries[at], and write_batch runs that query anew for each local batch. So first move the
         * query past the events that were already sent. */
        continue_query_at_cursor(feed, &feed->queries[at].feed);
        err = write_batch(req, feed, &feed->calls[at], why);
        node_call_free_result(&feed->calls[at]); /* frees the batch that another node has sent, if any */
        if (request_lacks_memory(req))
            break;
    }

    /* The round continues in the next part if a slot still waits for its first turn, or can be read again. */
    bool has_more = feed->turns_taken < feed->calls_count;
    for (uint32_t i = 0; i < feed->calls_count; i++)
        has_more |= can_read_again(feed, &feed->calls[i]);

    /* A local batch is fetched at its turn, so it is always fresh. But a batch from another node arrived with the READ.
     * If it were kept for the next part, it could send messages that were deleted meanwhile. So end the round, which
     * drops the batch. The next round reads its slot again. */
    bool must_drop_batch = has_unsent_remote_answer(feed);
    if (err != OK || !has_time || !has_more || must_drop_batch || request_lacks_memory(req))
        end_round(feed);
    return err;
}

/* Returns whether a slot may have events that the stream has not sent. */
static bool has_changes(struct request *req, const struct feed *feed, uint32_t slot)
{
    const struct streamed_slot *state = &feed->slots[slot];
    return state->is_behind ||
           node_has_changed(http_node(req->http), slot, /* any channel */ 0, feed->cursor.slots[slot].index);
}

/* Returns whether the cursor has room for a new scan. It can record only one, so normally there is no room while a slot
 * is scanning. But if that slot is unavailable, and an available slot is waiting to scan, this function drops the stuck
 * scan from the cursor. The unavailable slot must then begin its scan again later. */
static bool make_room_for_scan(struct feed *feed)
{
    struct feed_scan *scan = &feed->cursor.scan;
    if (scan->phase == FEED_NO_SCAN)
        return true;
    if (feed->slots[scan->slot].failures == 0)
        return false;

    for (uint32_t slot = 0; slot < feed->cursor.slot_count; slot++) {
        if (feed->slots[slot].needs_scan && feed->slots[slot].failures == 0) {
            *scan = (struct feed_scan){.phase = FEED_NO_SCAN};
            return true;
        }
    }
    return false;
}

/* Returns whether the next round should read a slot. may_scan: the cursor has room for a scan of that slot. */
static bool should_read(struct request *req, const struct feed *feed, uint32_t slot, bool may_scan, uint64_t now_ms)
{
    const struct streamed_slot *state = &feed->slots[slot];
    if (!feed->cursor.slots[slot].is_included || now_ms < state->paused_until_ms)
        return false;
    if (state->needs_scan && !may_scan)
        return false;
    return now_ms >= state->periodic_read_ms || has_changes(req, feed, slot);
}

/* Reads a slot again from the hidden messages that the stream has passed, once deletes no longer lag. Each of them is
 * then either shown or gone. The pause keeps the stream from spinning if the node that answers still sees a lag. */
static void go_back_if_settled(struct request *req, struct feed *feed, uint32_t slot, uint64_t now_ms)
{
    struct streamed_slot *state = &feed->slots[slot];
    if (feed->cursor.slots[slot].hidden_index == 0 || state->is_behind || now_ms < state->hidden_ms + PERIODIC_READ_MS)
        return;
    if (node_hiding(http_node(req->http)).deletes_lag)
        return;

    feed_cursor_go_back(&feed->cursor, slot);
    state->sent_id = 0;
    state->is_behind = true;
}

/* Prepares the READs of the next round, and counts them in feed->calls_count. That stays 0 if no slot needs a read. The
 * search continues where the last round stopped, so that every slot gets its turn. */
static void begin_round(struct request *req, struct feed *feed, uint64_t now_ms)
{
    uint32_t slots_count = feed->cursor.slot_count, first_slot = feed->next_slot;
    bool may_scan = make_room_for_scan(feed);
    for (uint32_t i = 0; i < slots_count && feed->calls_count < feed->round_slots_max; i++) {
        uint32_t slot = (first_slot + i) % slots_count;
        struct streamed_slot *state = &feed->slots[slot];
        go_back_if_settled(req, feed, slot, now_ms);
        if (!should_read(req, feed, slot, may_scan, now_ms))
            continue;

        /* A slot that has failed and has no leader would hold up the round until its READ times out. Try it later. */
        if (state->failures > 0 && node_lacks_leader(http_node(req->http), slot)) {
            state->paused_until_ms = now_ms + LEADERLESS_MS;
            continue;
        }

        /* A slot that needs a scan gets here only if the cursor has room for one. It takes that room, so the remaining
         * slots of this round cannot begin a scan. */
        add_read(req, feed, slot, BATCH_ITEMS, /* may_scan */ state->needs_scan);
        if (state->needs_scan)
            may_scan = false;
        feed->next_slot = (slot + 1) % slots_count;
    }
}

/* Returns when the next cursor event is due: soon if it has news, and otherwise in time to keep the stream alive. */
static uint64_t cursor_due_ms(const struct feed *feed)
{
    return feed->cursor_written_ms + (feed->is_cursor_event_outdated ? CURSOR_EVERY_MS : EVENTS_ALIVE_MS);
}

/* Puts the stream to sleep when no slot can be read now. write_next_part runs again when a watched slot changes, or at
 * the earliest of these times: a cursor event is due, a slot's pause ends, or a slot's periodic read is due. */
static void wait_for_changes(struct request *req, struct feed *feed, uint64_t now_ms)
{
    uint64_t wake_ms = cursor_due_ms(feed);
    uint32_t interests_count = 0;
    for (uint32_t slot = 0; slot < feed->cursor.slot_count; slot++) {
        const struct streamed_slot *state = &feed->slots[slot];
        if (!feed->cursor.slots[slot].is_included)
            continue;

        if (now_ms < state->paused_until_ms) {
            wake_ms = MIN(wake_ms, state->paused_until_ms);
            continue;
        }

        /* The periodic read can be overdue here: only one slot can scan at a time, and a slot that waits to scan is not
         * read. Sleep for at least GATHER_MS, so that an overdue read causes no busy loop. */
        uint64_t next_read_ms = MAX(state->periodic_read_ms, now_ms + GATHER_MS);
        wake_ms = MIN(wake_ms, next_read_ms);

        /* Watch only the slots that have caught up. A slot that is still behind here is waiting for another slot's
         * scan, and could not be read even if it changed. */
        if (!state->is_behind)
            feed->interests[interests_count++] =
                (struct request_interest){.slot = slot, .index = feed->cursor.slots[slot].index};
    }
    request_wait_changes(req, feed->interests, interests_count, wake_ms, /* next */ NULL);
}

static enum err check_access(struct request *req, const struct feed *feed, struct why *why)
{
    struct selection selection = {.channel_type = type_filter_of(feed->filter.type),
                                  .channel_prefix = feed->filter.prefix};
    return access_check_selection(req, &selection, why);
}

static bool is_in_round(const struct feed *feed)
{
    return feed->calls_count > 0;
}

/* Writes the next part of the stream. If there is nothing to write, starts to wait, either for the READs of a new round
 * or for a slot to change. */
static enum stream_next write_next_part(struct request *req)
{
    struct feed *feed = req->stream_state;
    struct why why = {.err = OK};

    /* Access is checked for each part, because a reload may have revoked the client's token. */
    if (http_is_stopping(req->http) || check_access(req, feed, &why) != OK)
        return STREAM_ENDS;

    enum err err = is_in_round(feed) ? continue_round(req, feed, &why) : OK;
    if (err != OK)
        return events_fail(req, err, &why);

    /* The first part always has a cursor event. */
    uint64_t now_ms = clock_mono_ms();
    bool is_first_part = feed->cursor_written_ms == 0;
    if (is_first_part)
        events_write_retry(req);
    if (is_first_part || now_ms >= cursor_due_ms(feed)) {
        write_cursor_event(req, feed);
        feed->is_cursor_event_outdated = false;
        feed->cursor_written_ms = now_ms;
    }

    if (req->out.len > 0)
        return STREAM_WROTE;
    if (is_in_round(feed) || request_lacks_memory(req))
        return STREAM_AGAIN; /* these batches had no events, but the round has more to read */

    begin_round(req, feed, now_ms);
    if (is_in_round(feed))
        request_wait_calls(req, feed->calls, feed->calls_count, /* next */ NULL);
    else
        wait_for_changes(req, feed, now_ms);
    return STREAM_WAITS;
}

/* ---- starting -------------------------------------------------------------------------------- */
/* Handles the result of one slot's READ for check_slots, and prepares the slot's state for the stream. Returns an error
 * if the request must be refused: the cursor is wrong, or from=now finds no starting point. After any other failure the
 * slot is only marked as unavailable, and the stream tries it again. */
static enum err init_slot_from_check(struct request *req, struct feed *feed, const struct node_call *call,
                                     struct why *why)
{
    struct feed_batch batch = {0};
    enum err err = read_batch(req, call, request_scratch(req), &batch, why);
    if (is_cursor_wrong(err))
        return err;

    /* from=now starts at the slot's applied log index. If the slot did not answer, use the index that this node has
     * applied. That can only be too low, so no event is missed. */
    if (feed->begins_now) {
        uint64_t now_index = err == OK ? batch.applied_index : node_applied_index(http_node(req->http), call->slot);
        if (err != OK && now_index == 0) /* this node knows nothing of the slot either */
            return err;
        feed->cursor.slots[call->slot].index = now_index;
    }

    /* If no slot answers, check_slots tries them all again with a longer timeout. So forget any earlier failure. */
    feed->slots[call->slot].failures = 0;
    feed->any_slot_answered |= err == OK;
    feed->slots[call->slot].is_behind = true; /* so that a round reads the slot */
    if (err != OK)
        mark_unavailable(feed, call->slot, /* pause_ms */ 0);
    return OK;
}

/* Reads each slot once before the stream starts, so that a wrong cursor can still be refused with an HTTP status. The
 * slots are read in groups of ROUND_SLOTS, and this function is called again after each group. After the last group it
 * starts the stream, provided that at least one slot has answered. */
static void check_slots(struct request *req)
{
    struct feed *feed = req->state;
    struct why why = {.err = OK};

    /* Check the answers to the previous group of READs. The first call has none. */
    enum err err = OK;
    for (uint32_t i = 0; err == OK && i < feed->calls_count; i++)
        err = init_slot_from_check(req, feed, &feed->calls[i], &why);

    /* The first pass over the slots uses a short timeout. If no slot at all has answered, the cluster may just be slow.
     * So make a second pass, with the request's full timeout. */
    bool has_tried_all = feed->next_slot == feed->cursor.slot_count;
    if (has_tried_all && !feed->any_slot_answered && !feed->is_second_check_pass) {
        feed->is_second_check_pass = true;
        feed->next_slot = 0;
    }

    /* Prepare the READs of the next slots. If there are none, the check is complete. */
    feed->calls_count = 0;
    for (; feed->next_slot < feed->cursor.slot_count && feed->calls_count < ROUND_SLOTS; feed->next_slot++)
        if (feed->cursor.slots[feed->next_slot].is_included)
            add_read(req, feed, feed->next_slot, VALIDATE_ONLY, /* may_scan */ false);

    if (err == OK && feed->calls_count == 0 && !feed->any_slot_answered)
        err = why_set(&why, ERR_NO_LEADER, "no slot of the feed can be read now");
    if (err != OK) {
        reply_problem(req, err, &why);
    } else if (feed->calls_count > 0) {
        /* The next call of check_slots may wait for the disk. */
        req->is_long = true;
        request_wait_calls(req, feed->calls, feed->calls_count, check_slots);
    } else {
        feed->next_slot = 0; /* from here on: the slot with which the next round begins */
        events_start(req, write_next_part, feed);
    }
}

/* Parses one slot like "3", or a range of slots like "8-15". */
static bool parse_slot_range(struct bytes text, uint32_t slot_count, uint64_t *ret_first, uint64_t *ret_last)
{
    struct bytes first = text, last = text;
    const uint8_t *dash = memchr(text.data, '-', text.len);
    if (dash != NULL) {
        first.len = (size_t)(dash - text.data);
        last = bytes_of(dash + 1, text.len - first.len - 1);
    }

    if (!number_parse(first, slot_count - 1, ret_first) || !number_parse(last, slot_count - 1, ret_last))
        return false;
    return *ret_first <= *ret_last;
}

/* Parses a list of slots like "3,8-15", and sets ret[slot] for each of them. */
static enum err parse_slot_list(struct bytes text, uint32_t slot_count, bool *ret, struct why *why)
{
    size_t start = 0;
    while (start <= text.len) {
        size_t end = start;
        while (end < text.len && text.data[end] != ',')
            end++;

        uint64_t first, last;
        if (end == start || !parse_slot_range(bytes_of(text.data + start, end - start), slot_count, &first, &last))
            return why_set(why, ERR_BAD_PARAMETER, "'slots' must list slots from 0 to %u, like 0-15,20",
                           slot_count - 1);
        for (uint64_t slot = first; slot <= last; slot++)
            ret[slot] = true;
        start = end + 1;
    }
    return OK;
}

/* Narrows the cursor to the slots of the parameter `slots`, if there is one. Fails for a slot that an earlier request
 * has left out of the cursor, because the cursor has no position for it. */
static enum err choose_slots(struct request *req, struct feed_cursor *cursor, struct why *why)
{
    struct bytes text;
    if (!query_find(&req->query, "slots", &text))
        return OK;

    bool *is_wanted = arena_zero(&req->arena, cursor->slot_count * sizeof(*is_wanted));
    enum err err = parse_slot_list(text, cursor->slot_count, is_wanted, why);
    for (uint32_t slot = 0; err == OK && slot < cursor->slot_count; slot++) {
        if (is_wanted[slot] && !cursor->slots[slot].is_included)
            return why_set(why, ERR_BAD_PARAMETER, "'cursor' has no place in slot %u, which 'slots' lists", slot);
        cursor->slots[slot].is_included = is_wanted[slot];
    }

    /* The cursor may record an unfinished scan of one slot. Drop it if the client has now left that slot out. */
    if (!cursor->slots[cursor->scan.slot].is_included)
        cursor->scan = (struct feed_scan){.phase = FEED_NO_SCAN};
    return err;
}

/* Decodes the client's cursor from text into feed->cursor. On entry, feed->cursor is a blank cursor that identifies
 * this cluster and the request's filter. The client's cursor must agree with it in both. */
static enum err read_cursor(struct request *req, struct feed *feed, struct bytes text, struct why *why)
{
    struct feed_cursor fresh = feed->cursor;
    struct bytes encoded;
    if (!base64url_decode(text, &req->arena, &encoded))
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' must be a cursor of GET /v1/changes");

    enum err err = feed_cursor_decode(encoded, fresh.slot_count, &req->arena, &feed->cursor, why);
    if (err == OK && feed->cursor.cluster != fresh.cluster)
        return why_set(why, ERR_UNKNOWN_HISTORY,
                       "'cursor' is from before a restore, or of another cluster: empty your copy and start again");
    if (err == OK && feed->cursor.filter != fresh.filter)
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' was made with another 'channel_type' or 'channel_prefix'");
    return err;
}

/* Parses where the feed begins: at a cursor, now, or at the oldest message (from=start). A browser's EventSource
 * repeats its query when it reconnects, so the cursor in its header Last-Event-ID takes precedence. */
static enum err read_start(struct request *req, struct feed *feed, struct why *why)
{
    const char *last_id = req->headers.last_event_id;
    struct bytes cursor, from = bytes_of_string("now");
    bool has_from = query_find(&req->query, "from", &from);
    bool has_cursor = query_find(&req->query, "cursor", &cursor);
    bool is_now = bytes_is_equal(from, bytes_of_string("now"));
    if (!is_now && !bytes_is_equal(from, bytes_of_string("start")))
        return why_set(why, ERR_BAD_PARAMETER, "'from' must be 'now' or 'start'");
    if (has_from && has_cursor)
        return why_set(why, ERR_BAD_PARAMETER, "'from' and 'cursor' cannot be used together");

    if (last_id != NULL && last_id[0] != '\0')
        return read_cursor(req, feed, bytes_of_string(last_id), why);
    if (has_cursor)
        return read_cursor(req, feed, cursor, why);

    /* A new feed includes all slots, each at log index 0. For from=now, check_slots later moves these indexes to the
     * present. */
    feed->begins_now = is_now;
    feed->cursor.origin = is_now ? FEED_FROM_NOW : FEED_FROM_START;
    for (uint32_t slot = 0; slot < feed->cursor.slot_count; slot++)
        feed->cursor.slots[slot].is_included = true;
    return OK;
}

/* Sets the filter and the cursor from the query, and checks the caller's access. */
static enum err read_query(struct request *req, struct feed *feed, struct why *why)
{
    struct node *node = http_node(req->http);
    uint64_t type = UINT64_MAX; /* UINT64_MAX: not given */
    enum err err = query_number(&req->query, "channel_type", 0, UINT8_MAX, &type, why);
    if (err == OK)
        err = query_text(&req->query, "channel_prefix", CHANNEL_ID_MAX_BYTES, &feed->filter.prefix, why);
    feed->filter.type = type == UINT64_MAX ? CHANNEL_TYPE_ANY : (int)type;
    if (err == OK)
        err = check_access(req, feed, why);
    if (err != OK)
        return err;

    feed->cursor = feed_cursor_new(node_history(node), feed->filter, node_slot_count(node), &req->arena);
    if (feed->cursor.cluster == 0)
        return why_set(why, ERR_UNREADY, "this node is not part of a cluster yet");

    err = read_start(req, feed, why);
    return err == OK ? choose_slots(req, &feed->cursor, why) : err;
}

/* Handles GET /v1/changes: parses the query and sets up the feed's state. check_slots then starts the stream. */
void feed_run(struct request *req)
{
    struct why why = {.err = OK};
    struct feed *feed = req->state = arena_zero(&req->arena, sizeof(*feed));
    enum err err = read_query(req, feed, &why);
    if (err == OK)
        err = request_admit_reader(req, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    /* Both arrays have room for all slots. In `interests`, wait_for_changes lists the slots that it waits for. */
    feed->slots = arena_zero(&req->arena, feed->cursor.slot_count * sizeof(*feed->slots));
    feed->interests = arena_alloc(&req->arena, feed->cursor.slot_count * sizeof(*feed->interests));
    feed->round_slots_max = ROUND_SLOTS;
    check_slots(req);
}
