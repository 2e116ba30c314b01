/* SPDX-License-Identifier: Apache-2.0 */
/* POST /v1/messages:search finds words in the messages of many channels, the newest first (src/msg/README.md, "How a
 * search works").
 *
 * The request first asks each slot for the places of its channels. Then it lets one slot after the other search, always
 * the one with the *frontier*: the first place of all. Everything before the frontier has been searched, so the hits
 * there are final, and the frontier can be the cursor. */
#include <sched.h>
#include <stdlib.h>
#include <string.h>

#include "http/messages/handlers.h"
#include "http/messages/payload.h"
#include "http/messages/search_input.h"
#include "http/request/reply.h"
#include "sys/clock.h"
#include "text/jwrite.h"
#include "wire/level.h"

enum {
    CHANNELS_MAX = 20000, /* under a prefix; each request examines them all, and keeps their places */
    SCAN_MS = 3000,       /* a request scans for this long, or as long as it took to find the places */
    /* Near the end of the budget, chunks shrink down to this, because the next request repeats what was read beyond the
     * frontier. */
    LATE_CHUNK = 64
};

struct searched_slot {
    uint32_t number;
    const struct channel *channels; /* those of the request's list that are in this slot */
    uint32_t channels_count;
    struct channel after; /* the places are known up to this channel */
    bool has_all_places;
    bool is_remote;           /* another node answers, so each query needs a call */
    struct msg_place *places; /* of the channels with something left; sorted when all are known */
    uint32_t places_count, places_capacity;
};

struct hit {
    struct msg_place place;
    struct buf json; /* owned */
};

struct word_search {
    struct search_input input;
    struct searched_slot *slots;
    uint32_t slots_count;

    /* The calls of the current wait, with their slots and queries. Those from calls_done on are not dealt with yet. */
    struct node_call *calls;
    struct searched_slot *called[HTTP_LIST_SLOTS_AT_ONCE];
    struct msg_query *queries;
    uint32_t calls_count, calls_done;

    uint64_t channels_count, scanned_count;
    uint64_t begin_ms, end_ms; /* of the scan, on the monotonic clock */
    bool has_scanned;

    struct hit *hits; /* sorted; has room for one more than the limit */
    uint32_t hits_count;
    uint64_t hits_bytes;
    struct msg_place left_out; /* the first hit for which the reply has no room; seq 0: none */
};

static void free_hits(struct request *req)
{
    struct word_search *search = req->state;
    for (uint32_t i = 0; i < search->hits_count; i++)
        buf_done(&search->hits[i].json);
    search->hits_count = 0;
}

static int compare_places(const void *one, const void *other)
{
    return msg_place_compare(one, other);
}

static void sort_places(struct searched_slot *slot)
{
    if (slot->places_count > 1)
        qsort(slot->places, slot->places_count, sizeof(*slot->places), compare_places);
}

static void add_call(struct request *req, struct word_search *search, struct searched_slot *slot,
                     struct msg_query query)
{
    uint32_t at = search->calls_count++;
    search->called[at] = slot;
    search->queries[at] = query;
    request_prepare_read(req, &search->calls[at], slot->number, search->input.consistency);
    search->calls[at].read.queries = &search->queries[at];
    search->calls[at].read.queries_count = 1;
}

static void forget_calls(struct request *req, struct word_search *search)
{
    request_free_answers(req);
    search->calls_count = search->calls_done = 0;
    req->timeout_start_ms = clock_mono_ms(); /* the timeout limits each read, and the budget their number */
}

/* Returns true if the handler must return: the request has ended, or continues with `next` after other requests. */
static bool must_pause(struct request *req, request_handler *next)
{
    if (http_is_stopping(req->http)) {
        struct why why;
        reply_problem(req, why_set(&why, ERR_STOPPING, "the server is stopping"), &why);
    } else if (!request_lacks_memory(req)) {
        (void)sched_yield(); /* as the store does between messages */
        if (!request_should_yield(req))
            return false;
        request_yield(req, next);
    }
    return true;
}

/* ---- the hits ---------------------------------------------------------------------------------- */
/* Adds a hit at its place, and drops the last ones if the reply has no room for all. */
static void add_hit(struct request *req, struct word_search *search, struct channel channel,
                    const struct msg_message *message)
{
    struct hit hit = {{message->timestamp_ms, channel, message->seq, 0}, {.budget = req->out.budget}};
    if (search->left_out.seq != 0 && msg_place_compare(&search->left_out, &hit.place) < 0)
        return;

    payload_write_message(&hit.json, message);
    hit.json.len--; /* drops the closing brace, so that more members can follow */
    jwrite_member_u64(&hit.json, "channel_type", channel.type);
    jwrite_member_string(&hit.json, "channel_id", channel.id);
    buf_put_u8(&hit.json, '}');
    buf_shrink(&hit.json);

    uint32_t at = search->hits_count++;
    for (; at > 0 && msg_place_compare(&hit.place, &search->hits[at - 1].place) < 0; at--)
        search->hits[at] = search->hits[at - 1];
    search->hits[at] = hit;
    search->hits_bytes += hit.json.len;

    while (search->hits_count > search->input.wanted.limit ||
           (search->hits_count > 1 && search->hits_bytes > HTTP_REPLY_MAX_BYTES)) {
        struct hit *last = &search->hits[--search->hits_count];
        search->left_out = last->place;
        search->hits_bytes -= last->json.len;
        buf_done(&last->json);
    }
}

/* Returns the place at which the next request would continue, or NULL if there is nothing left. */
static const struct msg_place *find_next(const struct word_search *search, const struct searched_slot *front)
{
    const struct msg_place *left_out = search->left_out.seq != 0 ? &search->left_out : NULL;
    return front == NULL || (left_out != NULL && msg_place_compare(left_out, front->places) < 0) ? left_out
                                                                                                 : front->places;
}

static void send_reply(struct request *req, struct word_search *search, const struct msg_place *next)
{
    struct buf *out = &req->out;
    if (!buf_try_reserve(out, search->hits_bytes + search->hits_count))
        return;

    buf_append_string(out, "{\"messages\":[");
    for (uint32_t i = 0; i < search->hits_count; i++) {
        if (next != NULL && msg_place_compare(&search->hits[i].place, next) >= 0)
            break;
        if (i > 0)
            buf_put_u8(out, ',');
        buf_append_bytes(out, buf_bytes(&search->hits[i].json));
    }
    buf_put_u8(out, ']');
    free_hits(req);

    jwrite_member_u64(out, "scanned_count", search->scanned_count);
    jwrite_member_bool(out, "more", next != NULL);
    if (next == NULL) {
        jwrite_member_null(out, "next_cursor");
    } else {
        jwrite_member_u64(out, "reached_timestamp", next->time_ms);
        buf_append_string(out, ",\"next_cursor\":\"");
        search_input_append_cursor(&search->input, next, out);
        buf_put_u8(out, '"');
    }
    buf_put_u8(out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

/* ---- scanning ---------------------------------------------------------------------------------- */
/* Returns the slot with the frontier, or NULL if all channels are searched. */
static struct searched_slot *find_front(const struct word_search *search)
{
    struct searched_slot *ret = NULL;
    for (struct searched_slot *slot = search->slots; slot < search->slots + search->slots_count; slot++)
        if (slot->places_count > 0 && (ret == NULL || msg_place_compare(slot->places, ret->places) < 0))
            ret = slot;
    return ret;
}

static bool is_page_complete(const struct word_search *search, const struct searched_slot *front)
{
    if (front == NULL || find_next(search, front) != front->places)
        return true;
    if (search->hits_count == search->input.wanted.limit &&
        msg_place_compare(&search->hits[search->hits_count - 1].place, front->places) < 0)
        return true;
    return search->has_scanned &&
           (search->scanned_count >= search->input.max_scanned || clock_mono_ms() >= search->end_ms);
}

/* Returns how many more messages the request can read, by its limit and by its speed so far. */
static uint64_t estimate_messages_left(const struct word_search *search)
{
    uint64_t now_ms = MIN(clock_mono_ms(), search->end_ms), left = search->input.max_scanned - search->scanned_count;
    if (!search->has_scanned || now_ms == search->begin_ms)
        return left;
    return MIN(left, 1 + search->scanned_count * (search->end_ms - now_ms) / (now_ms - search->begin_ms));
}

static struct msg_query query_for_hits(const struct word_search *search, const struct searched_slot *slot)
{
    uint64_t left = estimate_messages_left(search);
    uint64_t chunk_max = MAX(left / (2 * search->channels_count), MIN(left, LATE_CHUNK));
    struct msg_query ret = {.kind = MSG_QUERY_SEARCH, .slot = slot->number, .search = search->input.wanted};
    ret.search.places = slot->places;
    ret.search.places_count = MIN(slot->places_count, MSG_SEARCH_PLACES_MAX);
    ret.search.chunk_max = (uint32_t)MIN(chunk_max, MSG_SEARCH_CHUNK_MAX);

    /* A slot may get ahead of the others by a part of the work so far, so that a long scan needs few queries. */
    ret.search.rows_max = MIN(search->scanned_count, left) / (2 * (uint64_t)search->slots_count);
    return ret;
}

static void take_hits(struct request *req, struct word_search *search, struct searched_slot *slot,
                      const struct msg_search *found)
{
    for (uint32_t i = 0; i < found->hits_count; i++)
        add_hit(req, search, slot->places[found->hits[i].place].channel, found->hits[i].message);
    search->scanned_count += found->scanned_count;
    search->has_scanned = true;

    uint32_t kept = 0;
    for (uint32_t i = 0; i < slot->places_count; i++) {
        struct msg_place place = i < found->places_count ? found->places[i] : slot->places[i];
        place.channel = slot->places[i].channel; /* the id in the answer is freed with it */
        if (place.seq != 0)
            slot->places[kept++] = place;
    }
    slot->places_count = kept;
    sort_places(slot);
}

static void scan(struct request *req);

/* Runs when the call for a remote slot has ended. */
static void take_remote_hits(struct request *req)
{
    struct word_search *search = req->state;
    struct msg_answer answer;
    struct why why = {.err = OK};
    if (search->calls[0].err != OK) {
        reply_call_error(req, &search->calls[0]);
    } else if (request_answer(req, &search->calls[0], /* query */ 0, &answer, &why) != OK) {
        reply_problem(req, why.err, &why);
    } else {
        take_hits(req, search, search->called[0], &answer.search);
        forget_calls(req, search);
        scan(req);
    }
}

/* A slot that is not remote was confirmed by the call for its places, so its store can be read without another. */
static void scan(struct request *req)
{
    struct word_search *search = req->state;
    while (!must_pause(req, scan)) {
        struct searched_slot *front = find_front(search);
        if (is_page_complete(search, front)) {
            send_reply(req, search, find_next(search, front));
            return;
        }

        struct msg_query query = query_for_hits(search, front);
        if (front->is_remote) {
            add_call(req, search, front, query);
            request_wait_calls(req, search->calls, 1, take_remote_hits);
            return;
        }

        struct msg_answer answer;
        struct why why = {.err = OK};
        struct arena arena = request_new_arena(req);
        enum err err = node_ask(http_node(req->http), &query, &arena, &answer, &why);
        if (err == OK)
            take_hits(req, search, front, &answer.search);
        arena_done(&arena);
        front->is_remote = err == ERR_UNREADY; /* the replica has left this node, or has become unreadable */
        if (err != OK && !front->is_remote) {
            reply_problem(req, err, &why);
            return;
        }
    }
}

/* ---- finding the places ------------------------------------------------------------------------ */
static enum err take_places(struct request *req, struct word_search *search, struct searched_slot *slot,
                            const struct msg_places *found, struct why *why)
{
    search->channels_count += MAX(found->channels_count, found->count);
    if (search->channels_count > CHANNELS_MAX)
        return why_set(why, ERR_TOO_LARGE,
                       "more than %d channels have this prefix: search under a longer one, or give 'channels'",
                       CHANNELS_MAX);

    for (uint32_t i = 0; i < found->count; i++) {
        if (slot->places_count == slot->places_capacity) {
            slot->places = arena_grow(&req->arena, slot->places, slot->places_count, &slot->places_capacity,
                                      sizeof(*slot->places));
        }
        struct msg_place *place = &slot->places[slot->places_count++];
        *place = found->items[i];
        place->channel.id = arena_copy(&req->arena, place->channel.id);
    }

    slot->after = (struct channel){found->next.type, arena_copy(&req->arena, found->next.id)};
    slot->has_all_places = slot->after.id.len == 0;
    if (slot->has_all_places)
        sort_places(slot);
    return OK;
}

static void ask_for_places(struct request *req, struct word_search *search);

/* Runs when the calls of ask_for_places have ended. */
static void read_places(struct request *req)
{
    struct word_search *search = req->state;
    while (search->calls_done < search->calls_count) {
        if (must_pause(req, read_places))
            return;
        struct searched_slot *slot = search->called[search->calls_done];
        const struct node_call *call = &search->calls[search->calls_done++];
        if (request_is_postponed(call))
            continue;
        if (call->err != OK) {
            reply_call_error(req, call);
            return;
        }

        struct msg_answer answer;
        struct why why = {.err = OK};
        struct arena arena = request_new_arena(req);
        slot->is_remote = call->answer != NULL;
        enum err err = node_answer(http_node(req->http), call, /* query */ 0, &arena, &answer, &why);
        if (err == OK)
            err = take_places(req, search, slot, &answer.places, &why);
        arena_done(&arena);
        if (err != OK) {
            reply_problem(req, err, &why);
            return;
        }
    }

    forget_calls(req, search);
    ask_for_places(req, search);
}

/* Starts calls for the next slots whose places are not all known. If there is none, begins the scan. */
static void ask_for_places(struct request *req, struct word_search *search)
{
    for (uint32_t i = 0; i < search->slots_count && search->calls_count < HTTP_LIST_SLOTS_AT_ONCE; i++) {
        struct searched_slot *slot = &search->slots[i];
        struct msg_query query = {.kind = MSG_QUERY_PLACES, .slot = slot->number, .places = search->input.scope};
        query.places.channels = slot->channels;
        query.places.channels_count = slot->channels_count;
        query.places.after = slot->after;
        if (!slot->has_all_places)
            add_call(req, search, slot, query);
    }
    if (search->calls_count > 0) {
        request_wait_calls(req, search->calls, search->calls_count, read_places);
        return;
    }

    search->begin_ms = clock_mono_ms();
    search->end_ms = search->begin_ms + MAX(search->begin_ms - req->started_us / 1000, SCAN_MS);
    scan(req);
}

/* Lists the slots that the search concerns. */
static void make_slots(struct request *req, struct word_search *search)
{
    const struct msg_places_query *scope = &search->input.scope;
    uint32_t slot_count = node_slot_count(http_node(req->http));
    uint32_t count_max = scope->channels_count == 0 ? slot_count : MIN(slot_count, scope->channels_count);
    search->slots = arena_zero(&req->arena, count_max * sizeof(*search->slots));

    for (; scope->channels_count == 0 && search->slots_count < slot_count; search->slots_count++)
        search->slots[search->slots_count].number = search->slots_count;
    for (uint32_t i = 0; i < scope->channels_count; i++) {
        uint32_t number = channel_slot(scope->channels[i], slot_count);
        if (i == 0 || search->slots[search->slots_count - 1].number != number)
            search->slots[search->slots_count++] = (struct searched_slot){number, .channels = &scope->channels[i]};
        search->slots[search->slots_count - 1].channels_count++;
    }
}

void search_run(struct request *req)
{
    struct why why = {.err = OK};
    struct word_search *search = req->state = arena_zero(&req->arena, sizeof(*search));
    enum err err = search_input_read(req, &search->input, &why);
    if (err == OK && !node_level_is_reached(http_node(req->http), WIRE_LEVEL_3))
        err = why_set(&why, ERR_CONFLICT, "the cluster can search only after 'lethectl upgrade finalize'");
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    make_slots(req, search);
    uint32_t calls_max = MIN(search->slots_count, HTTP_LIST_SLOTS_AT_ONCE);
    search->calls = arena_alloc(&req->arena, calls_max * sizeof(*search->calls));
    search->queries = arena_alloc(&req->arena, calls_max * sizeof(*search->queries));
    search->hits = arena_alloc(&req->arena, (search->input.wanted.limit + 1) * sizeof(*search->hits));
    req->on_end = free_hits;
    req->is_long = true;
    ask_for_places(req, search);
}
