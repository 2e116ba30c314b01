/* SPDX-License-Identifier: Apache-2.0 */
/* POST /v1/channels:sync lets a client catch up on many channels with one request. The client says how much of each
 * channel it already knows, and gets the messages, deletes and edits since then (msg/changes.h).
 *
 * The requested channels of one slot form a "group" (struct synced_slot). They share one linearizable read and one
 * query. A channel with a bad position, without access, or in an unavailable slot gets an error; the others get their
 * changes.
 *
 * With `wait`, an empty reply is held back until something changes. The first read has already shown everything that
 * was acknowledged before the request. So later reads ("passes") cover only the slots that have changed. A pass
 * reads this node's store if that is current (node_is_current), and otherwise uses a READ call. A reply with only
 * errors is held back for a moment, so that a client which asks again at once does not spin.
 *
 * Thousands of requests can wait. So the state for each channel and slot is in request_scratch, and is freed during
 * a wait. It is rebuilt from an encoded copy of the channels and positions (`packed`), and from the list of what the
 * request waits for (`interests`).
 *
 * An "entry" here is one channel of the request. Its reader (struct msg_reader) is that channel and position as an item
 * of a query. */
#include "http/messages/delete_reply.h"
#include "http/messages/handlers.h"
#include "http/messages/payload.h"
#include "http/request/access.h"
#include "http/request/json_fields.h"
#include "http/request/position.h"
#include "http/request/reply.h"
#include "http/request/route.h"
#include "sys/clock.h"
#include "text/jwrite.h"
#include "text/times.h"

enum {
    REMOTE_MIN_BYTES = 16 * 1024, /* a query that is sent to another node may return at least this many bytes */
    ERROR_WAIT_MS = 1000          /* an error ends a wait, but not before the request is this old */
};

/* One channel of the request. */
struct synced_channel {
    struct channel channel;
    /* the channel's item in its group's query; NULL: it failed before it got a group */
    const struct msg_reader *reader;
    const struct why *error;         /* NULL: none */
    const struct msg_change *change; /* found by the current pass; NULL: none */
};

/* The channels of one slot. */
struct synced_slot {
    struct msg_query query;
    struct synced_channel **entries; /* in the order of the query's readers */
    uint64_t applied_index;          /* as of the last pass */
    bool needs_read_call;            /* the slot has changed, and this node's store cannot answer */
    bool has_failed;                 /* the slot is not read again */
    const struct node_call *call;    /* the READ of the current pass; NULL: none */
};

struct sync {
    uint64_t newest_limit;          /* return only this many of each channel's newest messages; 0: no such limit */
    uint64_t wait_end_ms;           /* monotonic time at which the long poll ends; 0: no wait */
    struct bytes packed;            /* the encoded channels and positions; empty: not packed yet */
    struct synced_channel *entries; /* NULL: entries, groups and calls were freed for a wait */
    uint32_t entries_count;
    struct synced_slot *groups;
    struct node_call *calls; /* one for each group */
    uint32_t groups_count;
    struct request_interest *interests; /* one for each entry; NULL: the request has not waited yet */
    uint64_t reply_bytes;               /* size of the changes found so far */
    bool has_omitted_changes;           /* not everything fits into the reply, so the client should ask again */
};

/* ---- the request ----------------------------------------------------------------------------- */
/* Stores a copy of why as the error of a channel, unless it already has one. */
static void fail_entry(struct request *req, struct synced_channel *entry, const struct why *why)
{
    if (entry->error == NULL)
        entry->error = (const void *)arena_copy(&req->arena, bytes_of(why, sizeof(*why))).data;
}

static bool has_any_error(const struct sync *sync)
{
    for (uint32_t i = 0; i < sync->entries_count; i++)
        if (sync->entries[i].error != NULL)
            return true;
    return false;
}

/* Parses one item of the array `channels`. Stores the channel in *entry and *reader. The reader also gets the optional
 * position and read_seq, the seq above which messages count as unread.
 *
 * A malformed item returns an error, which fails the whole request. Denied access or a bad position fails only this
 * channel: the error is stored in the entry, and the result is OK. */
static enum err read_entry(struct request *req, const struct jvalue *item, struct synced_channel *entry,
                           struct msg_reader *reader, struct why *why)
{
    uint64_t type = 0;
    bool has_type = false;
    if (item->kind != JVALUE_OBJECT)
        return why_set(why, ERR_BAD_JSON, "it must be an object");

    const struct jvalue *id = jvalue_find(item, "channel_id"), *position = jvalue_find(item, "position");
    enum err err = json_fields_check(req, item, "channel_type channel_id position read_seq", why);
    if (err == OK)
        err = json_fields_number(item, "channel_type", 0, UINT8_MAX, &type, &has_type, why);
    if (err == OK)
        err = json_fields_number(item, "read_seq", 0, HTTP_MAX_INTEGER, &reader->read_seq, /* ret_has */ NULL, why);
    if (err != OK)
        return err;

    if (!has_type || id == NULL || id->kind != JVALUE_STRING)
        return why_set(why, ERR_BAD_PARAMETER, "it must have a number 'channel_type' and a string 'channel_id'");
    err = channel_check((struct channel){(uint8_t)type, id->string}, why);
    if (err != OK)
        return err;

    entry->channel = reader->channel = (struct channel){(uint8_t)type, arena_copy(request_scratch(req), id->string)};
    err = access_check_channel(req, reader->channel, why);

    /* A position that is not a string is passed as empty text, which position_parse refuses. */
    if (err == OK && position != NULL)
        err = position_parse(position->kind == JVALUE_STRING ? position->string : BYTES_NONE, reader->channel,
                             &reader->position, why);
    if (err != OK)
        fail_entry(req, entry, why);
    return OK;
}

/* Sets sync->wait_end_ms from the parameter `wait`, counted from the start of the request. */
static enum err parse_wait_parameter(struct request *req, struct sync *sync, struct why *why)
{
    struct bytes text;
    uint64_t wait_ms = 0;
    if (query_find(&req->query, "wait", &text) && !times_parse_duration(text, HTTP_MAX_WAIT_MS, &wait_ms))
        return why_set(why, ERR_BAD_PARAMETER, "'wait' must be a duration like 25s, at most %ds",
                       HTTP_MAX_WAIT_MS / 1000);
    sync->wait_end_ms = wait_ms == 0 ? 0 : req->started_us / 1000 + wait_ms;
    return OK;
}

/* Adds an empty group for a slot, with room for `count` channels. */
static void add_group(struct request *req, struct sync *sync, uint32_t slot, uint32_t count)
{
    struct synced_slot *group = &sync->groups[sync->groups_count++];
    group->entries = arena_alloc(request_scratch(req), count * sizeof(*group->entries));
    group->query.kind = MSG_QUERY_CHANGES;
    group->query.changes = (struct msg_changes_query){
        .slot = slot,
        .readers = arena_alloc(request_scratch(req), count * sizeof(struct msg_reader)),
        .limit = sync->newest_limit != 0 ? (uint32_t)sync->newest_limit : MSG_PAGE_MAX_MESSAGES,
        .newest = sync->newest_limit != 0};
}

/* Puts each entry without an error into the group of its slot. readers has the reader of each entry, in the same
 * order. */
static void make_groups(struct request *req, struct sync *sync, const struct msg_reader *readers)
{
    uint32_t slot_count = node_slot_count(http_node(req->http)), groups_needed = 0;
    uint16_t counts[SLOTS_MAX] = {0}, group_index_of_slot[SLOTS_MAX];
    bool has_group[SLOTS_MAX] = {false};

    /* Count the channels of each slot first, so that the arrays get their exact sizes. */
    for (uint32_t i = 0; i < sync->entries_count; i++) {
        if (sync->entries[i].error != NULL)
            continue;
        uint32_t slot = channel_slot(sync->entries[i].channel, slot_count);
        if (counts[slot] == 0)
            groups_needed++;
        counts[slot]++;
    }
    sync->groups = arena_zero(request_scratch(req), groups_needed * sizeof(*sync->groups));
    sync->calls = arena_alloc(request_scratch(req), groups_needed * sizeof(*sync->calls));

    /* Fill the groups. The first channel of a slot creates its group. */
    for (uint32_t i = 0; i < sync->entries_count; i++) {
        struct synced_channel *entry = &sync->entries[i];
        uint32_t slot = channel_slot(entry->channel, slot_count);
        if (entry->error != NULL)
            continue;
        if (!has_group[slot]) {
            group_index_of_slot[slot] = (uint16_t)sync->groups_count;
            add_group(req, sync, slot, counts[slot]);
            has_group[slot] = true;
        }
        struct synced_slot *group = &sync->groups[group_index_of_slot[slot]];
        uint32_t at = group->query.changes.readers_count++;

        /* The query's array is const, but add_group has allocated it to be filled here. */
        ((struct msg_reader *)group->query.changes.readers)[at] = readers[i];
        group->entries[at] = entry;
        entry->reader = &group->query.changes.readers[at];
    }
}

/* Parses the body, {"channels": [...], "newest": N}. Creates one entry for each channel, and groups the entries by
 * slot. The optional "newest" asks for only the last N of each channel's new messages. The results do not point into
 * the body or parse_arena, so the caller can free both. */
static enum err read_body(struct request *req, struct sync *sync, struct arena *parse_arena, struct why *why)
{
    const struct jvalue *body;

    enum err err = jvalue_parse(req->body, /* node_depth */ 3, parse_arena, &body, why);
    if (err != OK)
        return err;

    const struct jvalue *list = NULL;
    if (body->kind == JVALUE_OBJECT) {
        list = jvalue_find(body, "channels");
        err = json_fields_check(req, body, req->route->members, why);
        if (err != OK)
            return err;
    }
    if (list == NULL || list->kind != JVALUE_ARRAY)
        return why_set(why, ERR_BAD_JSON, "the body must be an object with an array 'channels'");
    if (list->count > MSG_READERS_MAX)
        return why_set(why, ERR_TOO_LARGE, "'channels' must have at most %d items", MSG_READERS_MAX);

    struct msg_reader *readers = arena_zero(parse_arena, list->count * sizeof(*readers));
    sync->entries = arena_zero(request_scratch(req), list->count * sizeof(*sync->entries));
    for (const struct jvalue *item = list->first; item != NULL; item = item->next) {
        uint32_t at = sync->entries_count++;
        if (read_entry(req, item, &sync->entries[at], &readers[at], why) != OK)
            return why_wrap(why, "channels[%u]", at);
    }

    err = json_fields_number(body, "newest", 1, MSG_PAGE_MAX_MESSAGES, &sync->newest_limit, /* ret_has */ NULL, why);
    if (err == OK)
        make_groups(req, sync, readers);
    return err;
}

/* ---- during a wait --------------------------------------------------------------------------- */
/* Writes or reads a channel, its position and its read_seq, depending on the direction of the codec. */
static void encode_or_decode_reader(struct codec *codec, struct msg_reader *reader)
{
    struct msg_position *at = &reader->position;
    codec_channel(codec, &reader->channel, /* may_be_none */ false);
    CODEC_NUMBERS(codec, &at->history, &at->index, &at->seq, &at->scan_seq, &at->scan_index, &at->seen_index,
                  &at->hidden.start, &at->hidden.end, &reader->read_seq);
}

/* Saves memory during a wait: encodes the channels and positions in sync->packed, and frees the scratch arena, which
 * has the entries and groups. unpack_after_wait rebuilds them. Does nothing if an entry has an error. */
static void pack_for_wait(struct request *req, struct sync *sync)
{
    /* Packing would lose the errors. It would also gain little: such a request waits at most ERROR_WAIT_MS. */
    if (has_any_error(sync))
        return;

    /* The channels and positions do not change between waits, so they are encoded only once. */
    if (sync->packed.len == 0) {
        struct buf buf = BUF_INIT;
        struct codec codec = codec_writer(&buf);
        for (uint32_t i = 0; i < sync->entries_count; i++)
            encode_or_decode_reader(&codec, (struct msg_reader *)sync->entries[i].reader);
        sync->packed = arena_copy(&req->arena, buf_bytes(&buf));
        buf_done(&buf);
    }

    arena_done(request_scratch(req));
    sync->entries = NULL;
    sync->groups_count = 0;
}

/* Rebuilds the entries and groups from sync->packed, after pack_for_wait has freed them. */
static void unpack_after_wait(struct request *req, struct sync *sync)
{
    struct codec codec = codec_reader(sync->packed, /* arena */ NULL);
    struct msg_reader *readers = arena_zero(request_scratch(req), sync->entries_count * sizeof(*readers));
    sync->entries = arena_zero(request_scratch(req), sync->entries_count * sizeof(*sync->entries));
    for (uint32_t i = 0; i < sync->entries_count; i++) {
        encode_or_decode_reader(&codec, &readers[i]);
        sync->entries[i].channel = readers[i].channel;
    }
    assert(codec_is_done(&codec));

    make_groups(req, sync, readers);

    /* Restore each group's applied_index, the log index up to which it was read. That index has survived the wait in
     * sync->interests, which has one item per channel, ordered by group. make_groups has rebuilt the groups in the same
     * order. For example, groups of 3 and 2 channels find their indexes in interests[0] and interests[3]. */
    uint32_t first_interest = 0;
    for (uint32_t i = 0; i < sync->groups_count; i++) {
        struct synced_slot *group = &sync->groups[i];
        group->applied_index = sync->interests[first_interest].index;
        first_interest += group->query.changes.readers_count;
    }
}

/* ---- the reply ------------------------------------------------------------------------------- */
/* Writes the JSON members for a channel that has changed: its new position, its deletes, edits and new messages. If the
 * client asked for only the `newest` N messages, "gap" is the range of the older ones that were left out. */
static void write_change(struct buf *out, struct channel channel, const struct msg_change *change)
{
    jwrite_member_u64(out, "status", 200);
    jwrite_key(out, "position");
    buf_put_u8(out, '"');
    position_append(out, channel, &change->next);
    buf_put_u8(out, '"');
    jwrite_member_u64(out, "last_seq", change->last_seq);
    jwrite_member_u64(out, "unread_count", change->unread);
    if (change->unread_is_lower_bound)
        jwrite_member_bool(out, "unread_is_lower_bound", true);
    if (change->next.hidden.start != 0)
        jwrite_member_bool(out, "may_repeat", true);

    delete_reply_write_ranges(out, "deleted", change->deleted, change->deleted_count);
    payload_write_messages(out, "edited", change->edited, change->edited_count);
    payload_write_messages(out, "messages", change->messages, change->messages_count);
    if (change->gap.start != 0) {
        jwrite_key(out, "gap");
        delete_reply_write_range(out, change->gap);
    }
}

static bool belongs_in_reply(const struct synced_channel *entry)
{
    return entry->error != NULL || entry->change != NULL;
}

/* Replies with the channels that have changes or an error. The others are left out. */
static void send_reply(struct request *req, const struct sync *sync)
{
    struct buf *out = &req->out;
    const char *item_start = "{";
    buf_put_u8(out, '{');
    jwrite_member_bool(out, "more", sync->has_omitted_changes);
    buf_append_string(out, ",\"channels\":[");

    for (uint32_t i = 0; i < sync->entries_count; i++) {
        const struct synced_channel *entry = &sync->entries[i];
        if (!belongs_in_reply(entry))
            continue;
        buf_append_string(out, item_start);
        item_start = ",{";
        jwrite_member_u64(out, "channel_type", entry->channel.type);
        jwrite_member_string(out, "channel_id", entry->channel.id);
        if (entry->error != NULL) {
            reply_note_item_error(req, entry->error->err);
            reply_problem_members(out, entry->error->err, entry->error);
        } else {
            write_change(out, entry->channel, entry->change);
        }
        buf_put_u8(out, '}');
    }

    buf_append_string(out, "]}");
    reply_send(req, 200, MEDIA_JSON);
}

/* ---- reading --------------------------------------------------------------------------------- */
/* Gives all channels of a group the error `err` with the text of `why`, in place of any earlier one. The slot is not
 * read again. */
static void fail_group(struct request *req, struct synced_slot *group, enum err err, struct why why)
{
    why.err = err;
    group->has_failed = true;

    /* The first entry gets a copy of the error, which the others share. fail_entry would keep an earlier error, so
     * clear that first. */
    group->entries[0]->error = NULL;
    fail_entry(req, group->entries[0], &why);
    for (uint32_t i = 1; i < group->query.changes.readers_count; i++)
        group->entries[i]->error = group->entries[0]->error;
}

/* Takes `changes`, the answer of one slot, and stores each channel's changes or error in the entry of that channel, for
 * the reply. */
static void store_changes(struct request *req, struct sync *sync, struct synced_slot *group,
                          const struct msg_changes *changes)
{
    struct why why;
    group->applied_index = changes->applied_index;
    sync->reply_bytes += changes->bytes;

    /* An answer that has reached its size limit leaves out the later channels. */
    sync->has_omitted_changes |= changes->count < group->query.changes.readers_count;

    /* Item i is the answer for entry i. The slot may have refused the client's position, for example because it is from
     * before a restore. */
    for (uint32_t i = 0; i < changes->count; i++) {
        const struct msg_change *change = &changes->items[i];
        if (position_check(change, &why) != OK)
            fail_entry(req, group->entries[i], &why);
        else if (change->is_changed)
            group->entries[i]->change = change;
        sync->has_omitted_changes |= change->more;
    }
}

/* Returns whether a channel of the group may have changed since the group's last pass. Reads only memory. */
static bool may_have_changed(struct node *node, const struct synced_slot *group)
{
    const struct msg_changes_query *query = &group->query.changes;
    for (uint32_t i = 0; i < query->readers_count; i++)
        if (node_has_changed(node, query->slot, channel_hash(query->readers[i].channel), group->applied_index))
            return true;
    return false;
}

/* Finds the changes in the requested channels of one slot (`group`). Stores the changes, or an error, in each
 * channel's entry. The changes are allocated in arena. There are two ways to get them:
 * - If group->call is set, it is a finished READ call, whose answer has the changes. The first pass always has one.
 * - Otherwise this node's store is read directly. If the store cannot answer, this function sets
 *   group->needs_read_call. The caller then starts a READ, and makes another pass. */
static void read_group(struct request *req, struct sync *sync, struct synced_slot *group, struct arena *arena)
{
    struct node *node = http_node(req->http);
    const struct node_call *call = group->call;
    struct msg_answer answer;
    struct why why = {.err = OK};
    group->call = NULL;
    group->needs_read_call = false;

    if (call != NULL && request_is_postponed(call)) {
        group->needs_read_call = sync->has_omitted_changes = true;
        return;
    }
    if (call != NULL && call->err != OK) {
        fail_group(req, group, call->err, call->why);
        return;
    }

    /* The change that has ended the wait may be in another group. Skip this one if it is unchanged, or has failed in an
     * earlier pass. */
    if (call == NULL && (group->has_failed || !may_have_changed(node, group)))
        return;

    /* The reply is full. The client gets this group's changes with its next request. */
    if (sync->reply_bytes >= MSG_PAGE_MAX_BYTES) {
        sync->has_omitted_changes = true;
        return;
    }

    /* A replica that is not current may have missed a delete, so it must not return messages. */
    if (call == NULL && !node_is_current(node, group->query.changes.slot)) {
        group->needs_read_call = true;
        return;
    }

    group->query.changes.max_bytes = MSG_PAGE_MAX_BYTES - sync->reply_bytes;

    enum err err = call != NULL ? node_answer(node, call, /* query */ 0, arena, &answer, &why)
                                : node_ask(node, &group->query, arena, &answer, &why);
    if (err == OK)
        store_changes(req, sync, group, &answer.changes);
    else if (err == ERR_UNREADY && call == NULL) /* this node has no usable replica, so another must answer */
        group->needs_read_call = true;
    else
        fail_group(req, group, err, why);
}

/* Fails each channel that the caller may no longer read. The tokens may have been reloaded during a wait. */
static void check_access_again(struct request *req, struct sync *sync)
{
    struct why why;
    for (uint32_t i = 0; i < sync->entries_count; i++)
        if (access_check_channel(req, sync->entries[i].channel, &why) != OK)
            fail_entry(req, &sync->entries[i], &why);
}

static bool has_any_change(const struct sync *sync)
{
    for (uint32_t i = 0; i < sync->entries_count; i++)
        if (sync->entries[i].change != NULL)
            return true;
    return false;
}

static void run_pass(struct request *req);

/* Starts the READs for the next pass, which runs when they have ended. Returns false if no group needs one.
 *
 * For the request's first pass, every group gets a linearizable READ, to see every write that was acknowledged before
 * the request. Later, only the groups with needs_read_call get one, and a cheaper read at the leader (NODE_LEADER) will
 * do. */
static bool start_reads(struct request *req, struct sync *sync, bool is_first_pass)
{
    uint32_t count = 0;
    if (!is_first_pass) /* restart the request timeout, which the wait may have used up */
        req->timeout_start_ms = clock_mono_ms();

    for (uint32_t i = 0; i < sync->groups_count; i++) {
        struct synced_slot *group = &sync->groups[i];
        if (!is_first_pass && !group->needs_read_call)
            continue;
        struct node_call *call = &sync->calls[count++];
        request_prepare_read(req, call, group->query.changes.slot, is_first_pass ? NODE_LINEARIZABLE : NODE_LEADER);

        /* The query may go to another node, which cannot know how much room the other groups leave in the reply. So
         * each query gets an even share. */
        group->query.changes.max_bytes = MAX(MSG_PAGE_MAX_BYTES / sync->groups_count, REMOTE_MIN_BYTES);
        group->call = call;
        call->read.queries = &group->query;
        call->read.queries_count = 1;
    }

    if (count > 0)
        request_wait_calls(req, sync->calls, count, run_pass);
    return count > 0;
}

/* Runs when a channel may have changed, or the wait has ended. */
static void continue_after_wait(struct request *req)
{
    struct sync *sync = req->state;
    if (sync->entries == NULL)
        unpack_after_wait(req, sync);
    run_pass(req);
}

/* Suspends the request until one of its channels changes or the wait ends. If the server already has too many long
 * polls and streams, replies with an error instead. */
static void wait_for_changes(struct request *req, struct sync *sync)
{
    struct why why = {.err = OK};
    uint32_t count = 0;

    /* A request can wait several times, but must be counted only once. */
    if (!req->is_reader && request_admit_reader(req, &why) != OK) {
        reply_problem(req, why.err, &why);
        return;
    }

    /* List the channels whose next change must wake the request. Each comes with the log index up to which its slot was
     * read, because only later changes are new. Leave out the slots whose read has failed: they are not read again. */
    if (sync->interests == NULL)
        sync->interests = arena_alloc(&req->arena, sync->entries_count * sizeof(*sync->interests));
    for (uint32_t i = 0; i < sync->groups_count; i++) {
        const struct synced_slot *group = &sync->groups[i];
        const struct msg_changes_query *query = &group->query.changes;
        for (uint32_t k = 0; k < query->readers_count && !group->has_failed; k++)
            sync->interests[count++] =
                (struct request_interest){query->slot, channel_hash(query->readers[k].channel), group->applied_index};
    }

    pack_for_wait(req, sync);
    request_wait_changes(req, sync->interests, count, sync->wait_end_ms, continue_after_wait);
}

/* Returns whether the request must reply now, even without changes: its time is up, or the server stops. */
static bool is_wait_over(struct request *req, const struct sync *sync)
{
    return clock_mono_ms() >= sync->wait_end_ms || http_is_stopping(req->http);
}

/* Looks for changes in all groups. Replies if there are any, or if the request may not wait longer. Otherwise it starts
 * READs for the groups that this node's store could not answer or, if there are none, waits for a change. It runs again
 * after those READs or that wait. */
static void run_pass(struct request *req)
{
    struct sync *sync = req->state;
    struct arena arena = request_new_arena(req);
    for (uint32_t i = 0; i < sync->groups_count; i++)
        read_group(req, sync, &sync->groups[i], &arena);

    /* The client's access may have been revoked during a wait. */
    bool has_waited = req->is_reader;
    if (has_waited)
        check_access_again(req, sync);

    /* If a channel has an error, shorten the wait to ERROR_WAIT_MS from the start of the request. */
    if (has_any_error(sync))
        sync->wait_end_ms = MIN(sync->wait_end_ms, req->started_us / 1000 + ERROR_WAIT_MS);

    if (has_any_change(sync) || is_wait_over(req, sync)) {
        send_reply(req, sync);
    } else {
        request_free_answers(req); /* they have no change */
        if (!start_reads(req, sync, /* is_first_pass */ false))
            wait_for_changes(req, sync);
    }

    arena_done(&arena);
}

/* Handles POST /v1/channels:sync: parses the channels, and starts a READ for each of their slots. run_pass follows. */
void sync_run(struct request *req)
{
    struct why why = {.err = OK};
    struct sync *sync = req->state = arena_zero(&req->arena, sizeof(*sync));

    /* The request may wait for a long time. To save memory, free the body and its JSON tree right after parsing. */
    struct arena parse_arena = request_new_arena(req);
    enum err err = parse_wait_parameter(req, sync, &why);
    if (err == OK)
        err = read_body(req, sync, &parse_arena, &why);
    arena_done(&parse_arena);
    request_free_body(req);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    req->is_long = true;

    /* If the request has no valid channel, no READ is started, and nothing else would call run_pass. */
    if (!start_reads(req, sync, /* is_first_pass */ true))
        run_pass(req);
}
