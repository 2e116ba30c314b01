/* SPDX-License-Identifier: Apache-2.0 */
/* GET /v1/channels/{channel_type}/{channel_id} shows the state of one channel. GET /v1/channels lists channels,
 * merged from all slots and sorted by name, or with order=recent by the time of their last message. */
#include <stdlib.h>
#include <string.h>

#include "http/request/access.h"
#include "http/request/cursor.h"
#include "http/messages/delete_reply.h"
#include "http/messages/handlers.h"
#include "http/messages/payload.h"
#include "sys/clock.h"
#include "text/jwrite.h"
#include "http/request/held.h"
#include "http/request/read_options.h"
#include "http/request/reply.h"
#include "http/messages/etag.h"
#include "http/messages/retention_limits.h"
#include "http/request/slot_scan.h"

/* Writes a channel as JSON. leader is the node that leads its slot. is_listed: the channel is an item of a list, and
 * not the whole reply. */
static void write_channel(struct request *req, struct buf *out, const struct msg_channel *channel, node_id leader,
                          bool is_listed)
{
    buf_put_u8(out, '{');
    jwrite_member_u64(out, "channel_type", channel->channel.type);
    jwrite_member_string(out, "channel_id", channel->channel.id);
    jwrite_member_u64(out, "slot", channel->slot);
    jwrite_member_u64(out, "leader", leader);
    jwrite_member_u64(out, "first_seq", channel->first_seq);
    jwrite_member_u64(out, "last_seq", channel->last_seq);
    jwrite_member_u64(out, "message_count", channel->message_count);
    jwrite_member_u64(out, "deleted_count", channel->deleted_count);
    jwrite_member_u64(out, "bytes", channel->bytes);
    jwrite_member_u64(out, "last_timestamp", channel->last_timestamp_ms);
    jwrite_member_u64(out, "delete_version", channel->delete_version);

    delete_reply_write_ranges(out, "skipped", channel->skipped, channel->skipped_count);

    jwrite_member_bool(out, "held", channel->hold.len > 0);
    if (channel->hold.len > 0)
        held_write_name(req, out, channel->hold);

    if (channel->import_position.count != 0) {
        jwrite_key(out, "import_position");
        buf_put_u8(out, '{');
        jwrite_member_u64(out, "timestamp", channel->import_position.time_ms);
        jwrite_member_u64(out, "count", channel->import_position.count);
        buf_put_u8(out, '}');
    }

    /* The reply for a single channel leaves the retention limits out: its ETag does not depend on them, so a client's
     * cache could keep showing outdated limits. */
    if (is_listed && !channel_limits_are_none(&channel->limits)) {
        jwrite_key(out, "retention");
        buf_put_u8(out, '{');
        retention_limits_write_channel(req, out, channel);
        buf_put_u8(out, '}');
    }

    buf_put_u8(out, '}');
}

/* Replies with the state of one channel, after its read has ended. */
static void reply_channel(struct request *req)
{
    struct msg_channel channel;
    if (!read_options_channel(req, &channel))
        return;

    /* Take the name and the slot from the request, so that they are set even if the channel does not exist yet. */
    channel.channel = req->channel;
    channel.slot = req->slot;

    etag_set_channel(req, &channel);

    /* A held channel gets no 304: the body can have the name of the hold, and that name can change while the ETag stays
     * the same. */
    if (channel.hold.len == 0 && reply_if_unchanged(req))
        return;

    write_channel(req, &req->out, &channel, req->call.leader, /* is_listed */ false);
    reply_send(req, 200, MEDIA_JSON);
}

/* Handles the GET of one channel. */
void channel_run(struct request *req)
{
    struct why why = {.err = OK};
    struct read_options *options = req->state = arena_zero(&req->arena, sizeof(*options));
    request_ask(req, MSG_QUERY_CHANNEL);
    enum err err = read_options_parse(req, options, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        read_options_start(req, options, reply_channel);
}

/* ---- list of channels ------------------------------------------------------------------------ */
/* Each slot lists its channels by name. The request visits the slots in turn, and keeps the channels that sort first so
 * far. Once these fill the page, the first channel that did not fit becomes a bound, at which reading each further slot
 * can stop. So a page of n channels reads about n * (1 + ln(slots)) of them, plus a few in each slot. With
 * order=recent, the list is sorted by time, so reading a slot cannot stop early, and each page reads all channels with
 * the requested prefix. CHANNELS_READ_MAX bounds that, and the empty channels that include_empty=false passes over.
 *
 * With include_first_message, a second round of reads follows, only for the channels of the page. */

enum {
    CHANNELS_READ_MAX = 20000,
    FIRST_MESSAGES_AT_ONCE = 16 /* each can have the size of a whole reply, and come from another node */
};

/* The sort key of a channel in the list: the latest time first, and then by name. */
struct sort_key {
    uint64_t time_ms; /* 0 in a list by name */
    struct channel channel;
};

/* A sort key with its own copy of the channel id, so that it outlives the answer that it came from. */
struct kept_key {
    struct sort_key key; /* an empty channel id means no key */
    uint8_t id[CHANNEL_ID_MAX_BYTES];
};

/* A channel that may be on the page, with the JSON object that the reply would have for it. */
struct candidate {
    struct sort_key key;
    struct bytes json;
};

struct channels_state {
    struct slot_scan scan; /* must be the first member. items_left is the page limit, and never decreases */
    int type;
    struct bytes prefix;
    bool is_by_time, includes_empty, includes_first_message;
    uint64_t scope;
    struct sort_key previous_page_last; /* from the cursor; has an empty id on the first page */
    uint32_t first_query_limit;         /* limit of the first query in each slot */
    uint32_t query_limit;               /* limit of the next query in scan.slot */
    struct kept_key last_read;          /* the last channel that was read in scan.slot */
    struct kept_key bound;              /* this channel and all later ones do not fit on the page */
    /* In a list by name: a slot had too many empty channels to skip, and was read only as far as this channel. So the
     * page ends here, full or not. */
    struct kept_key horizon;
    uint32_t channels_read_count;                    /* channels that were read in all slots */
    uint32_t empty_skipped_count, empty_skipped_max; /* in scan.slot, and the limit for one slot */
    struct candidate *candidates;                    /* in request_scratch, with their strings */
    uint32_t candidates_count, candidates_capacity;
    uint64_t candidates_bytes; /* the total length of their JSON */
    /* For include_first_message: */
    uint32_t written_count;    /* items that are in the reply */
    struct node_call *calls;   /* FIRST_MESSAGES_AT_ONCE, for the next items */
    struct msg_query *queries; /* one for each call */
};

/* The meaning of cursor.numbers. With cursor.name, they give the sort key after which the next page begins. */
enum { CURSOR_TIME, CURSOR_TYPE };
enum {
    QUERY_MIN_ITEMS = 4,   /* added to the limit of a slot's first query */
    SCOPE_TYPE_STEP = 8192 /* above any slot + 1, so that each pair of type and slot gives another scope */
};

static int compare_keys(const struct sort_key *a, const struct sort_key *b)
{
    if (a->time_ms != b->time_ms)
        return a->time_ms > b->time_ms ? -1 : 1;
    if (a->channel.type != b->channel.type)
        return a->channel.type < b->channel.type ? -1 : 1;
    return bytes_compare(a->channel.id, b->channel.id);
}

static int compare_candidates(const void *a, const void *b)
{
    return compare_keys(&((const struct candidate *)a)->key, &((const struct candidate *)b)->key);
}

static void copy_key(struct kept_key *kept, struct sort_key key)
{
    memcpy(kept->id, key.channel.id.data, key.channel.id.len);
    kept->key = key;
    kept->key.channel.id.data = kept->id;
}

static bool has_key(const struct kept_key *kept)
{
    return kept->key.channel.id.len > 0;
}

static bool is_past_horizon(const struct channels_state *state, const struct sort_key *key)
{
    return has_key(&state->horizon) && compare_keys(key, &state->horizon.key) > 0;
}

/* Returns whether a channel is known to sort after the end of the page. */
static bool is_beyond_page(const struct channels_state *state, const struct sort_key *key)
{
    return is_past_horizon(state, key) || (has_key(&state->bound) && compare_keys(key, &state->bound.key) >= 0);
}

static void add_candidate(struct request *req, struct channels_state *state, struct candidate item)
{
    struct arena *arena = request_scratch(req);
    if (state->candidates_count == state->candidates_capacity)
        state->candidates =
            arena_grow(arena, state->candidates, state->candidates_count, &state->candidates_capacity, sizeof(item));
    item.key.channel.id = arena_copy(arena, item.key.channel.id);
    item.json = arena_copy(arena, item.json);
    state->candidates[state->candidates_count++] = item;
    state->candidates_bytes += item.json.len;
}

/* Reduces the candidates to one page: sorts them, drops those past the horizon, and keeps the first ones, up to the
 * client's limit (scan.items_left) or the maximum size of a reply. The first candidate that does not fit becomes the
 * bound. */
static void trim_candidates(struct request *req, struct channels_state *state)
{
    struct arena old_arena = *request_scratch(req); /* holds the candidates */
    struct candidate *sorted = state->candidates;
    uint32_t sorted_count = state->candidates_count;
    if (sorted_count == 0)
        return;

    qsort(sorted, sorted_count, sizeof(*sorted), compare_candidates);
    while (sorted_count > 0 && is_past_horizon(state, &sorted[sorted_count - 1].key))
        sorted_count--;

    /* The candidates are in the request's scratch arena, which cannot free single items. So start a new arena and an
     * empty list, add the candidates that fit again, and free the old arena. */
    *request_scratch(req) = request_new_arena(req);
    state->candidates = NULL;
    state->candidates_bytes = state->candidates_count = state->candidates_capacity = 0;
    while (state->candidates_count < MIN(sorted_count, state->scan.items_left) &&
           state->candidates_bytes < HTTP_REPLY_MAX_BYTES)
        add_candidate(req, state, sorted[state->candidates_count]); /* raises the count and the bytes */
    if (state->candidates_count < sorted_count)
        copy_key(&state->bound, sorted[state->candidates_count].key);
    arena_done(&old_arena);
}

/* Builds the query for the next channels of a slot. */
static void ask_channels(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct channels_state *state = (const struct channels_state *)scan;
    bool continues_slot = slot == scan->slot && has_key(&state->last_read);
    (void)limit; /* state->first_query_limit and state->query_limit are used instead */
    *ret = (struct msg_query){.kind = MSG_QUERY_CHANNELS,
                              .channels = {.slot = slot,
                                           .type = state->type,
                                           .prefix = state->prefix,
                                           .limit = continues_slot ? state->query_limit : state->first_query_limit}};

    /* A slot returns its channels by name. So a list by name begins after the previous page, but a list by time must
     * read the slot from its beginning. */
    if (continues_slot)
        ret->channels.after = state->last_read.key.channel;
    else if (!state->is_by_time)
        ret->channels.after = state->previous_page_last.channel;

    /* The bound can move while the query waits for its turn, so only the slot that is being visited gets it. */
    if (!state->is_by_time && slot == scan->slot)
        ret->channels.before = state->bound.key.channel;
}

/* Adds the channels of one answer to the candidates, if they can be on the page. Counts the channels that
 * include_empty=false leaves out, so that the caller can stop reading a slot that has too many.
 *
 * Returns the sort key of the answer's last channel, added or not: the next query of the slot continues after that
 * channel. For an empty answer, the key has an empty id. */
static struct sort_key add_candidates(struct request *req, struct channels_state *state,
                                      const struct msg_channels *found)
{
    struct slot_scan *scan = &state->scan;
    struct buf json = BUF_INIT;
    struct sort_key key = {0};
    for (uint32_t i = 0; i < found->count; i++) {
        const struct msg_channel *channel = &found->channels[i];
        key = (struct sort_key){state->is_by_time ? channel->last_timestamp_ms : 0, channel->channel};
        bool has_cursor = state->previous_page_last.channel.id.len > 0;
        bool is_on_earlier_page = has_cursor && compare_keys(&key, &state->previous_page_last) <= 0;
        bool is_skipped_as_empty = channel->message_count == 0 && !state->includes_empty;
        if (is_skipped_as_empty)
            state->empty_skipped_count++;
        if (is_on_earlier_page || is_skipped_as_empty || is_beyond_page(state, &key))
            continue;

        buf_clear(&json);
        write_channel(req, &json, channel, slot_scan_call(scan)->leader, /* is_listed */ true);
        add_candidate(req, state, (struct candidate){key, buf_bytes(&json)});
    }
    buf_done(&json);
    return key;
}

/* Returns whether the candidates exceed a page by more than a quarter, in number or in bytes. Trimming sorts and
 * copies all of them, so it is not worth doing earlier. */
static bool should_trim(const struct channels_state *state)
{
    uint64_t page_limit = state->scan.items_left;
    return state->candidates_count > page_limit + page_limit / 4 ||
           state->candidates_bytes > HTTP_REPLY_MAX_BYTES + HTTP_REPLY_MAX_BYTES / 4;
}

/* Adds the channels that the current slot has returned (`found`) to the candidates. Then decides whether the scan reads
 * more of this slot (scan->has_more_items), or goes on to the next slot. */
static void add_answer_and_advance(struct request *req, struct channels_state *state, const struct msg_channels *found)
{
    struct slot_scan *scan = &state->scan;
    struct sort_key last = add_candidates(req, state, found);
    state->query_limit = MIN(2 * found->count, HTTP_ITEMS_PER_QUERY);
    state->channels_read_count += found->count;
    if (should_trim(state))
        trim_candidates(req, state);

    /* Normally a slot is read to its end. But a slot returns its channels by name. So in a list by name, if the last
     * channel of this answer is already beyond the page, the rest of the slot is too. */
    scan->has_more_items =
        found->more && last.channel.id.len > 0; /* an empty answer has no channel to continue after */
    if (scan->has_more_items && !state->is_by_time && is_beyond_page(state, &last))
        scan->has_more_items = false;

    /* With include_empty=false, empty channels are skipped, so a slot could return any number of them without filling
     * the page. To keep the request short, stop reading the slot after empty_skipped_max of them. The page must then
     * end at the last channel read (the horizon), or it could miss unread channels of this slot. A list by time cannot
     * stop early, because any unread channel may sort first. */
    if (scan->has_more_items && !state->is_by_time && state->empty_skipped_count >= state->empty_skipped_max) {
        copy_key(&state->horizon, last);
        scan->has_more_items = false;
    }

    /* Note where this slot continues, or reset the state for the next slot. */
    if (scan->has_more_items) {
        copy_key(&state->last_read, last);
    } else {
        state->last_read.key = (struct sort_key){0};
        state->empty_skipped_count = 0;
    }
}

/* Runs when scan->slot has answered a query with some of its channels, and adds them to the candidates for the page.
 * With order=recent, the request fails after more than CHANNELS_READ_MAX channels. */
static enum err visit_slot_channels(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct channels_state *state = (struct channels_state *)scan;
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err == OK)
        add_answer_and_advance(req, state, &answer.channels);
    arena_done(&arena);

    if (err == OK && state->is_by_time && state->channels_read_count > CHANNELS_READ_MAX)
        return why_set(why, ERR_BAD_PARAMETER,
                       "'order=recent' sorts at most %d channels, and more have this prefix: give a longer "
                       "'channel_prefix', or use 'order=name'",
                       CHANNELS_READ_MAX);
    return err;
}

/* Ends and sends the reply, into which all candidates have been written. Its cursor is the sort key after which the
 * next page begins. */
static void send_page(struct request *req, struct channels_state *state)
{
    struct cursor next = {.scope = state->scope};
    buf_put_u8(&req->out, ']');

    /* Normally the next page begins after the last channel of this one. */
    if (state->candidates_count > 0) {
        const struct sort_key *last = &state->candidates[state->candidates_count - 1].key;
        next.numbers[CURSOR_TIME] = last->time_ms;
        next.numbers[CURSOR_TYPE] = last->channel.type;
        next.name = last->channel.id;
    }

    /* A page can end before the end of the list for two reasons: a channel did not fit (the bound), or reading gave up
     * in a long run of empty channels (the horizon). If both happened, the page ends at the lower of the two keys.
     *
     * If the page ends at the horizon, the next page continues from there. For example, its last channel is "c", and
     * the empty channels "d" to "m" were skipped: continuing after "c" would only read those again. CURSOR_TIME stays
     * 0, because only a list by name has a horizon. */
    bool is_full = has_key(&state->bound) && !is_past_horizon(state, &state->bound.key);
    if (!is_full && has_key(&state->horizon)) {
        next.numbers[CURSOR_TYPE] = state->horizon.key.channel.type;
        next.name = state->horizon.key.channel.id;
    }

    state->scan.has_more_items = is_full || has_key(&state->horizon); /* tells the client that another page follows */
    slot_scan_reply(req, &state->scan, &next);
    arena_done(request_scratch(req)); /* frees the candidates */
}

/* Writes a channel of the page, and adds the member `first_message` with the message that `call` has read. The
 * member is left out if the channel has no message now. */
static enum err write_with_first_message(struct request *req, const struct candidate *item,
                                         const struct node_call *call, struct why *why)
{
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    enum err err = node_answer(http_node(req->http), call, /* query */ 0, &arena, &answer, why);
    if (err == OK) {
        jwrite_comma(&req->out);
        buf_append_bytes(&req->out, bytes_of(item->json.data, item->json.len - 1)); /* without the closing brace */
        if (answer.page.messages_count > 0) {
            jwrite_key(&req->out, "first_message");
            payload_write_message(&req->out, &answer.page.messages[0]);
        }
        buf_put_u8(&req->out, '}');
    }
    arena_done(&arena);
    return err;
}

static void read_first_messages(struct request *req, struct channels_state *state);

/* For include_first_message: runs when the first messages of a group of channels were read, with one call for each.
 * Writes these channels to the reply. read_first_messages then starts the next group, or sends the page if no channel
 * is left. */
static void write_first_messages(struct request *req)
{
    struct channels_state *state = req->state;
    struct why why = {.err = OK};

    /* After a postponed answer, the next round begins with its channel. */
    for (uint32_t i = 0; i < req->calls_count && !request_is_postponed(&state->calls[i]); i++) {
        if (state->calls[i].err != OK) {
            reply_call_error(req, &state->calls[i]);
            return;
        }
        const struct candidate *item = &state->candidates[state->written_count];
        /* The messages can fill the reply before all channels are written. Then cut the page before this channel, and
         * make it the bound, so that the reply says that another page follows. */
        if (req->out.len >= HTTP_REPLY_MAX_BYTES) {
            copy_key(&state->bound, item->key);
            state->candidates_count = state->written_count;
            break;
        }
        enum err err = write_with_first_message(req, item, &state->calls[i], &why);
        if (err != OK) {
            reply_problem(req, err, &why);
            return;
        }
        state->written_count++;
    }

    request_free_answers(req);

    /* Each round of reads gets the full request timeout. */
    req->timeout_start_ms = clock_mono_ms();
    read_first_messages(req, state);
}

/* Starts reading the first messages of the next few channels. Once no channel is left, this sends the reply. */
static void read_first_messages(struct request *req, struct channels_state *state)
{
    uint32_t count = MIN(state->candidates_count - state->written_count, (uint32_t)FIRST_MESSAGES_AT_ONCE);
    if (count == 0) {
        send_page(req, state);
        return;
    }

    for (uint32_t i = 0; i < count; i++) {
        struct channel channel = state->candidates[state->written_count + i].key.channel;
        uint32_t slot = channel_slot(channel, node_slot_count(http_node(req->http)));
        state->queries[i] = (struct msg_query){.kind = MSG_QUERY_PAGE, .page = {.channel = channel, .limit = 1}};
        request_prepare_read(req, &state->calls[i], slot, state->scan.consistency);
        state->calls[i].read.queries = &state->queries[i];
        state->calls[i].read.queries_count = 1;
    }
    request_wait_calls(req, state->calls, count, write_first_messages);
}

/* Runs when all slots were read. Cuts the candidates down to one page and writes it, with the first message of each
 * channel if the client wants that. */
static void finish_list(struct request *req)
{
    struct channels_state *state = req->state;
    trim_candidates(req, state);
    buf_append_string(&req->out, "{\"channels\":[");

    if (state->includes_first_message) {
        state->calls = arena_alloc(&req->arena, FIRST_MESSAGES_AT_ONCE * sizeof(*state->calls));
        state->queries = arena_alloc(&req->arena, FIRST_MESSAGES_AT_ONCE * sizeof(*state->queries));
        read_first_messages(req, state);
        return;
    }

    for (uint32_t i = 0; i < state->candidates_count; i++) {
        jwrite_comma(&req->out);
        buf_append_bytes(&req->out, state->candidates[i].json);
    }
    send_page(req, state);
}

/* Sets state->previous_page_last from the parameter `cursor`, if there is one. */
static enum err read_cursor(struct request *req, struct channels_state *state, struct why *why)
{
    struct bytes text;
    struct cursor cursor;
    if (!query_find(&req->query, "cursor", &text))
        return OK;

    enum err err = cursor_parse(text, state->scope, &req->arena, &cursor, why);
    if (err != OK)
        return err;

    state->previous_page_last = (struct sort_key){.time_ms = state->is_by_time ? cursor.numbers[CURSOR_TIME] : 0,
                                                  .channel = {(uint8_t)cursor.numbers[CURSOR_TYPE], cursor.name}};

    /* A client can forge a cursor that cursor_parse accepts, so the channel in it must be checked. */
    if (channel_check(state->previous_page_last.channel, /* why */ NULL) != OK)
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' is damaged");
    return OK;
}

/* Reads the parameters `order` and `include_empty`. */
static enum err read_order_and_include_empty(struct request *req, struct channels_state *state, struct why *why)
{
    struct bytes order;
    if (query_find(&req->query, "order", &order)) {
        state->is_by_time = bytes_is_equal(order, bytes_of_string("recent"));
        if (!state->is_by_time && !bytes_is_equal(order, bytes_of_string("name")))
            return why_set(why, ERR_BAD_PARAMETER, "'order' must be 'name' or 'recent'");
    }

    state->includes_empty = true;
    enum err err = query_bool(&req->query, "include_empty", &state->includes_empty, why);
    if (err != OK)
        return err;

    /* Channels are indexed only by name. To sort them by time, or to find those that are not empty, one page may have
     * to read them all. So the client must narrow the list with a prefix. */
    bool may_read_all_channels = state->is_by_time || !state->includes_empty;
    if (may_read_all_channels && state->prefix.len == 0)
        return why_set(why, ERR_BAD_PARAMETER, "'%s' needs a 'channel_prefix'",
                       state->is_by_time ? "order=recent" : "include_empty=false");
    state->scan.is_unbounded = may_read_all_channels;
    return OK;
}

/* Sets how much is read of each slot. The slots to scan and the size of the page must already be set. */
static void set_slot_limits(struct channels_state *state)
{
    uint32_t slots_count = state->scan.end_slot - state->scan.slot;

    /* A request skips about CHANNELS_READ_MAX empty channels at most. Each slot gets an equal share. */
    state->empty_skipped_max = CHANNELS_READ_MAX / slots_count;

    /* A list by name first asks a slot for twice its even share of the page, so that most slots need only one query.
     * With a page of 100 (scan.items_left) and 20 slots, that is 10 channels, plus a margin. A list by time reads all
     * channels anyway. */
    uint64_t double_share = 2 * state->scan.items_left / slots_count + QUERY_MIN_ITEMS;
    state->first_query_limit =
        state->is_by_time ? HTTP_ITEMS_PER_QUERY : (uint32_t)MIN(double_share, HTTP_ITEMS_PER_QUERY);
}

/* Reads the parameters of the list, checks the caller's access, and sets the slots to scan and the limits of their
 * queries. */
static enum err read_list_parameters(struct request *req, struct channels_state *state, struct why *why)
{
    struct slot_scan *scan = &state->scan;
    uint32_t slots = node_slot_count(http_node(req->http));
    uint64_t type = UINT64_MAX, slot = UINT64_MAX; /* UINT64_MAX: not given */
    enum err err = slot_scan_parse(req, scan, why);
    if (err == OK)
        err = query_text(&req->query, "channel_prefix", CHANNEL_ID_MAX_BYTES, &state->prefix, why);
    if (err == OK)
        err = query_number(&req->query, "channel_type", 0, UINT8_MAX, &type, why);
    if (err == OK)
        err = query_number(&req->query, "slot", 0, slots - 1, &slot, why);
    if (err == OK)
        err = query_bool(&req->query, "include_first_message", &state->includes_first_message, why);
    if (err == OK)
        err = read_order_and_include_empty(req, state, why);
    if (err != OK)
        return err;

    state->type = type == UINT64_MAX ? CHANNEL_TYPE_ANY : (int)type;
    err = access_check_selection(
        req, &(struct selection){.channel_type = type_filter_of(state->type), .channel_prefix = state->prefix}, why);
    if (err != OK)
        return err;

    bool is_one_slot = slot != UINT64_MAX;
    scan->slot = is_one_slot ? (uint32_t)slot : 0;
    scan->end_slot = is_one_slot ? (uint32_t)slot + 1 : slots;
    set_slot_limits(state);

    /* A cursor must be refused in a list with another order, prefix, type or slot, so the scope depends on all four.
     * The order and the prefix are hashed. The type and the slot are added like two digits of a number in base
     * SCOPE_TYPE_STEP. Each digit is 0 for "any", and otherwise the value plus 1. */
    const char *list = state->is_by_time ? "recent channels" : "channels";
    state->scope = cursor_scope(list, /* no single channel */ (struct channel){0, BYTES_NONE}, state->prefix);
    state->scope += (uint64_t)(state->type + 1) * SCOPE_TYPE_STEP; /* CHANNEL_TYPE_ANY is -1 */
    if (is_one_slot)
        state->scope += slot + 1;
    return read_cursor(req, state, why);
}

/* Handles GET /v1/channels. */
void channels_run(struct request *req)
{
    struct why why = {.err = OK};
    struct channels_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->scan.build_query = ask_channels;
    state->scan.visit = visit_slot_channels;
    state->scan.finish = finish_list;
    enum err err = read_list_parameters(req, state, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        slot_scan_start(req);
}
