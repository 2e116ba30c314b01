/* SPDX-License-Identifier: Apache-2.0 */
/* The two queries of a search for words (msg/search.h): where it begins in each channel, and the hits of the next
 * *chunks*. A chunk is the highest seqs that a channel has left. It is read upwards, as page.c explains. */
#include "msg/query/match.h"
#include "msg/query/view.h"

enum {
    PLACES_PER_ANSWER = 256, /* channels with a prefix that one query examines */
    /* The last messages of this many channels of a slot may enter the block cache, as they do for a list of channels.
     * The next search, a keystroke later, needs them again. */
    CACHED_ENDS_MAX = 16,
    CHUNK_GROWTH = 8,
    CHUNK_USUAL_BYTES = 1024 * 1024 /* a chunk is planned to be no larger */
};

/* ---- where a search begins ---------------------------------------------------------------------- */
/* Lowers *place to the last message at or below its seq. */
static enum err lower_to_message(struct view *view, struct msg_place *place, struct why *why)
{
    struct found_message found = {0};
    enum err err = place->seq == 0 ? OK : rows_find_at_or_before(view_rows(view), place->seq, &view->scratch, &found);
    if (err != OK && err != ERR_NOT_FOUND)
        return view_fault(view, err, "a message", place->seq, why);
    place->seq = found.seq;
    place->time_ms = found.timestamp_ms;
    return OK;
}

/* Lowers *place, the end of the view's channel, to the first message that does not come before `start`. */
static enum err lower_to_start(struct view *view, const struct msg_place *start, struct msg_place *place,
                               struct why *why)
{
    /* The messages of the very time of `start` belong to the search only from its channel on. */
    struct msg_place at_start = {start->time_ms, view->channel, start->seq, 0};
    int order = msg_place_compare(&at_start, start);
    uint64_t last_seq = order == 0 ? MIN(start->seq, view->last_seq) : view->last_seq;
    enum err err = view_last_before(view, view->first_seq, last_seq, start->time_ms + (order >= 0), &place->seq, why);

    /* The time must be exact, or a search with a small budget could stay at the time of `start` for ever. */
    return err == OK ? lower_to_message(view, place, why) : err;
}

/* Adds the place of a channel to the answer, whose array `items` has room, if there is something to search. `row` is
 * NULL if the caller has not read it. */
static enum err add_place(struct view *view, const struct msg_places_query *query, struct channel channel,
                          const struct row_channel *row, struct arena *arena, struct msg_place *items,
                          struct msg_places *ret, struct why *why)
{
    store_spare_cache(ret->channels_count++ >= CACHED_ENDS_MAX || query->after.id.len > 0);
    enum err err = row == NULL ? view_move_to_channel(view, channel, why) : view_move_with_row(view, channel, row, why);
    if (err == OK)
        err = view_load_bounds(view, why);
    store_spare_cache(true);
    if (err != OK || view->first_seq == 0 || view->last_timestamp_ms < query->since_ms)
        return err;

    struct msg_place place = {view->last_timestamp_ms, view->channel, view->last_seq, MSG_SEARCH_CHUNK_MIN};
    if (msg_place_compare(&place, &query->start) < 0)
        err = lower_to_start(view, &query->start, &place, why);
    if (err == OK && place.seq != 0 && place.time_ms >= query->since_ms) {
        place.channel.id = arena_copy(arena, place.channel.id);
        items[ret->count++] = place;
    }
    return err;
}

static enum err list_by_prefix(struct view *view, const struct msg_places_query *query, struct arena *arena,
                               struct msg_places *ret, struct why *why)
{
    struct msg_place *items = arena_alloc(arena, PLACES_PER_ANSWER * sizeof(*items));
    struct store_iter *iter = store_iter_channels(view->store, view->snapshot, view->slot, type_filter_get(query->type),
                                                  query->prefix, query->after);
    enum err err = OK;
    ret->items = items;
    while (err == OK && ret->next.id.len == 0 && store_iter_next(iter)) {
        struct channel channel = store_iter_channel(iter);
        err = add_place(view, query, channel, store_iter_channel_row(iter), arena, items, ret, why);
        if (ret->channels_count == PLACES_PER_ANSWER)
            ret->next = (struct channel){channel.type, arena_copy(arena, channel.id)};
    }

    enum err iter_err = store_iter_done(iter);
    if (err == OK && iter_err != OK)
        return why_set(why, iter_err, "cannot list the channels of slot %u", view->slot);
    return err;
}

static enum err list_given(struct view *view, const struct msg_places_query *query, struct arena *arena,
                           struct msg_places *ret, struct why *why)
{
    struct msg_place *items = arena_alloc(arena, query->channels_count * sizeof(*items));
    enum err err = OK;
    ret->items = items;
    for (uint32_t i = 0; err == OK && i < query->channels_count; i++)
        err = add_place(view, query, query->channels[i], /* row */ NULL, arena, items, ret, why);
    return err;
}

enum err msg_find_places(struct msg *msg, const struct msg_query *query, struct arena *arena, struct msg_places *ret,
                         struct why *why)
{
    struct view view;
    enum err err = view_open_slot(msg, query->slot, &view, why);
    if (err != OK)
        return err;

    struct msg_places found = {0};
    err = (query->places.channels_count > 0 ? list_given : list_by_prefix)(&view, &query->places, arena, &found, why);
    store_spare_cache(false);
    view_close(&view);
    if (err == OK)
        *ret = found;
    return err;
}

/* ---- hits --------------------------------------------------------------------------------------- */
struct searcher {
    const struct msg_search_query *query;
    struct view view;
    struct matcher matcher;
    struct arena *arena;
    struct buf matches; /* owned; the seqs of the current chunk that match, ascending, as uint64_t */
    struct msg_hit *hits;
    uint32_t hits_count, hits_capacity;
    uint64_t hits_bytes, scanned_count, scanned_bytes;
    bool is_full; /* a hit had no room in the answer */
};

struct searched_chunk {
    struct range seqs; /* the last one has a message */
    uint64_t count, bytes, oldest_ms;
    bool is_too_large; /* it was not read to its end */
};

/* Reads a chunk, and puts the seqs of its hits into searcher->matches. */
static enum err read_chunk(struct searcher *searcher, struct searched_chunk *chunk, struct why *why)
{
    struct view *view = &searcher->view;
    struct deleted_ranges deleted_ranges;
    uint64_t next_seq = chunk->seqs.start;
    deleted_ranges_open(&deleted_ranges, view_rows(view), chunk->seqs);
    struct store_iter *iter = store_iter_messages(view->store, view->snapshot, view->slot, view->channel, next_seq,
                                                  chunk->seqs.end, /* descending */ false);

    buf_clear(&searcher->matches);
    while (next_seq <= chunk->seqs.end && chunk->bytes < MSG_SCAN_MAX_BYTES &&
           deleted_ranges_next_message(&deleted_ranges, iter, &next_seq)) {
        const struct row_message *row = store_iter_message(iter);
        uint64_t seq = next_seq - 1;
        if (chunk->count++ == 0)
            chunk->oldest_ms = row->timestamp_ms;
        chunk->bytes += row->body.payload.len;

        if (row->timestamp_ms >= searcher->query->since_ms && !view_hides(view, row) &&
            matcher_matches(&searcher->matcher, &row->body) && !deleted_ranges_has(&deleted_ranges, seq))
            buf_append(&searcher->matches, &seq, sizeof(seq));
    }

    bool is_complete = next_seq > chunk->seqs.end;
    chunk->is_too_large = !is_complete && chunk->bytes >= MSG_SCAN_MAX_BYTES;
    enum err err = store_iter_done(iter), ranges_err = deleted_ranges_close(&deleted_ranges);
    if (err == OK)
        err = is_complete || chunk->is_too_large ? ranges_err : ERR_CORRUPT;
    return err == OK ? OK : view_fault(view, err, "messages", next_seq, why);
}

/* Copies the matches into the answer, the newest first. If one has no room, moves *place back to it. */
static enum err take_matches(struct searcher *searcher, uint32_t place_index, struct msg_place *place, struct why *why)
{
    struct view *view = &searcher->view;
    const uint64_t *seqs = (const void *)searcher->matches.data;
    for (size_t i = searcher->matches.len / sizeof(*seqs); i-- > 0;) {
        struct row_message row;
        enum err err =
            store_get_message(view->store, view->snapshot, view->slot, view->channel, seqs[i], &view->scratch, &row);
        if (err != OK)
            return view_fault(view, err, "a message", seqs[i], why);

        searcher->hits_bytes += message_bytes(&row);
        searcher->is_full = searcher->hits_count == searcher->query->limit ||
                            (searcher->hits_count > 0 && searcher->hits_bytes > MSG_PAGE_MAX_BYTES);
        if (searcher->is_full) {
            *place = (struct msg_place){row.timestamp_ms, place->channel, seqs[i], MSG_SEARCH_CHUNK_MIN};
            return OK;
        }

        if (searcher->hits_count == searcher->hits_capacity) {
            searcher->hits = arena_grow(searcher->arena, searcher->hits, searcher->hits_count, &searcher->hits_capacity,
                                        sizeof(*searcher->hits));
        }
        struct msg_message *message = arena_alloc(searcher->arena, sizeof(*message));
        message_copy(searcher->arena, seqs[i], &row, message);
        searcher->hits[searcher->hits_count++] = (struct msg_hit){place_index, message};
    }
    return OK;
}

/* Searches the next chunk of the view's channel, and moves *place past it. */
static enum err search_chunk(struct searcher *searcher, uint32_t place_index, struct msg_place *place, struct why *why)
{
    struct view *view = &searcher->view;
    enum err err = view_load_cutoffs(view, why);

    /* Since the last query, the channel may have lost messages or been forgotten, and a replica that was further ahead
     * may have answered that query. */
    uint64_t oldest_wanted_ms = MAX(searcher->query->since_ms, view->age_cutoff_ms);
    if (err == OK && (!view->exists || place->time_ms < oldest_wanted_ms))
        place->seq = 0;
    bool may_be_deleted = place->seq <= view->row.last_seq && view->row.deleted_count > 0;
    if (err == OK && (may_be_deleted || (view->has_bounds && place->seq > view->last_seq)))
        err = lower_to_message(view, place, why);
    if (err != OK || place->seq == 0)
        return err;

    /* A seek costs as much as tens of messages, so leave no short rest. */
    uint64_t left = place->seq - view->row.first_deleted_end, count = MIN(place->chunk, searcher->query->chunk_max);
    if (left <= count + count / 2)
        count = left;

    struct searched_chunk chunk;
    do {
        chunk = (struct searched_chunk){.seqs = {place->seq - count + 1, place->seq}};
        err = read_chunk(searcher, &chunk, why);
        count = 1; /* any larger guess could fail again and again, and a query cannot pause */
        searcher->scanned_bytes += chunk.bytes;
    } while (err == OK && chunk.is_too_large);
    if (err == ERR_CORRUPT && !view->has_bounds && view_load_bounds(view, /* why */ NULL) == OK &&
        place->seq > view->last_seq)
        return search_chunk(searcher, place_index, place, why); /* no damage: this replica lacks the newest ones yet */
    if (err != OK)
        return err;

    bool is_last = chunk.seqs.start <= view->row.first_deleted_end + 1 || chunk.oldest_ms < oldest_wanted_ms;
    uint64_t span = chunk.seqs.end - chunk.seqs.start + 1;
    uint64_t next_count = MIN(span * CHUNK_GROWTH, span * CHUNK_USUAL_BYTES / MAX(chunk.bytes, 1));
    searcher->scanned_count += chunk.count;
    *place = (struct msg_place){chunk.oldest_ms, place->channel, is_last ? 0 : chunk.seqs.start - 1,
                                (uint32_t)MAX(MIN(next_count, MSG_SEARCH_CHUNK_MAX), 1)};
    return take_matches(searcher, place_index, place, why);
}

/* Searches one channel after the other. It stops where the order of the search would return to an earlier one. */
static enum err search_channels(struct searcher *searcher, struct msg_search *ret, struct why *why)
{
    const struct msg_search_query *query = searcher->query;
    struct msg_place *places = arena_alloc(searcher->arena, query->places_count * sizeof(*places));
    const struct msg_place *first_left = NULL;
    uint32_t count = 0;
    do {
        struct msg_place *place = &places[count];
        *place = query->places[count];
        enum err err = view_move_to_channel(&searcher->view, place->channel, why);
        if (err == OK)
            err = search_chunk(searcher, count++, place, why);
        if (err != OK)
            return err;
        if (place->seq != 0 && (first_left == NULL || msg_place_compare(place, first_left) < 0))
            first_left = place;
    } while (count < query->places_count && !searcher->is_full && searcher->scanned_count < query->rows_max &&
             searcher->scanned_bytes < MSG_SCAN_MAX_BYTES &&
             (first_left == NULL || msg_place_compare(&query->places[count], first_left) < 0));

    *ret = (struct msg_search){places, count, searcher->hits, searcher->hits_count, searcher->scanned_count};
    return OK;
}

enum err msg_search(struct msg *msg, const struct msg_query *query, struct arena *arena, struct msg_search *ret,
                    struct why *why)
{
    struct searcher searcher = {.query = &query->search, .arena = arena};
    enum err err = view_open_slot(msg, query->slot, &searcher.view, why);
    if (err != OK)
        return err;

    view_set_hiding(&searcher.view, query->hiding);
    matcher_init(&searcher.matcher, &query->search);
    store_spare_cache(true);
    err = search_channels(&searcher, ret, why);
    store_spare_cache(false);
    matcher_done(&searcher.matcher);
    buf_done(&searcher.matches);
    view_close(&searcher.view);
    return err;
}
