/* SPDX-License-Identifier: Apache-2.0 */
/* GET .../messages and .../messages/{seq}: waits until a read with the requested consistency is possible, then reads
 * one state of the channel and writes the page.
 *
 * Each page has a position (msg/changes.h), which the client can pass to `channels:sync`. The cursor passes it to
 * the next page. The position keeps the log index of the first page, so that `channels:sync` reports any message of
 * an earlier page that was deleted since.
 *
 * A request selects messages by a range of seqs and times, by a list `seqs`, or by a search for a `client_msg_no`. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/hash.h"
#include "http/request/cursor.h"
#include "http/messages/delete_reply.h"
#include "http/messages/etag.h"
#include "http/messages/handlers.h"
#include "http/messages/own_id.h"
#include "text/jwrite.h"
#include "http/messages/payload.h"
#include "http/request/position.h"
#include "http/request/read_options.h"
#include "http/request/reply.h"
#include "text/number.h"

struct page_state {
    struct read_options options;
    struct msg_page_query query;
    bool is_empty_range; /* the exclusive bounds have nothing between them */
    uint64_t *seqs;      /* from the parameter seqs; NULL: a range */
    uint32_t seqs_count;
    bool has_client_msg_no;
    struct bytes client_msg_no, from_uid;
    uint64_t next_seq;     /* where a request with seqs or client_msg_no continues; 0: at the beginning */
    uint32_t search_steps; /* number of steps so far in the search by client_msg_no */
    struct msg_position previous_position; /* position of the previous page; history 0: none */
    struct msg_position position;          /* of this page */
};

/* The meaning of cursor.numbers: the seq at which the next page begins, and the bounds of the request's range. */
enum { CURSOR_NEXT, CURSOR_FROM, CURSOR_TO, CURSOR_SINCE, CURSOR_UNTIL, CURSOR_FLAGS };
/* Flags in CURSOR_FLAGS. read_cursor has an example. */
enum { CURSOR_DESCENDING = 1, CURSOR_NEWEST = 2 };

#define ETAG_SEED 0x4c50414745000001ull /* seed of the hash in a page's ETag */

/* ---- parameters ------------------------------------------------------------------------------ */
static enum err read_order(struct request *req, bool *ret_descending, struct why *why)
{
    struct bytes text;
    if (!query_find(&req->query, "order", &text))
        return OK;
    *ret_descending = bytes_is_equal(text, bytes_of_string("desc"));
    if (!*ret_descending && !bytes_is_equal(text, bytes_of_string("asc")))
        return why_set(why, ERR_BAD_PARAMETER, "'order' must be 'asc' or 'desc'");
    return OK;
}

static enum err refuse_both(const struct query *query, const char *a, const char *b, struct why *why)
{
    if (query_has(query, a) && query_has(query, b))
        return why_set(why, ERR_BAD_PARAMETER, "'%s' and '%s' cannot be combined", a, b);
    return OK;
}

/* Reads the range of seqs into from_seq and to_seq of state->query. Those are inclusive, and 0 means no bound. The
 * client gives each bound as either inclusive (start_seq, end_seq) or exclusive (after_seq, before_seq). If the bounds
 * leave no seq between them, sets state->is_empty_range, which overrides from_seq and to_seq. */
static enum err read_bounds(struct request *req, struct page_state *state, struct why *why)
{
    struct msg_page_query *query = &state->query;
    uint64_t after_seq = HTTP_MAX_INTEGER, before_seq = 0; /* each is used only if its parameter is given */
    enum err err = refuse_both(&req->query, "start_seq", "after_seq", why);
    if (err == OK)
        err = refuse_both(&req->query, "end_seq", "before_seq", why);
    if (err == OK)
        err = query_number(&req->query, "start_seq", 1, HTTP_MAX_INTEGER, &query->from_seq, why);
    if (err == OK)
        err = query_number(&req->query, "end_seq", 1, HTTP_MAX_INTEGER, &query->to_seq, why);
    if (err == OK)
        err = query_number(&req->query, "after_seq", 0, HTTP_MAX_INTEGER, &after_seq, why);
    if (err == OK)
        err = query_number(&req->query, "before_seq", 1, HTTP_MAX_INTEGER, &before_seq, why);
    if (err != OK)
        return err;

    /* Turn both bounds into inclusive ones, to see whether the range is empty. */
    bool has_after = query_has(&req->query, "after_seq");
    bool has_before = query_has(&req->query, "before_seq");
    uint64_t start_seq = query->from_seq != 0 ? query->from_seq : 1;
    uint64_t end_seq = query->to_seq != 0 ? query->to_seq : HTTP_MAX_INTEGER;
    uint64_t from = has_after ? after_seq + 1 : start_seq;
    uint64_t to = has_before ? before_seq - 1 : end_seq;
    if (from > to) {
        /* after_seq=5&before_seq=6 gives the range from 6 to 5. That is a valid request, which selects nothing. A range
         * that is reversed by more, or by inclusive bounds alone, is an error. */
        bool has_exclusive_bound = has_after || has_before;
        if (!has_exclusive_bound || from != to + 1)
            return why_set(why, ERR_BAD_RANGE, "the range starts at %" PRIu64 ", but ends at %" PRIu64, from, to);
        state->is_empty_range = true;
    }

    if (has_after)
        query->from_seq = from;
    if (has_before)
        query->to_seq = to;
    return OK;
}

/* Parses the parameter `seqs`, a list like "3,7,8". */
static enum err read_seqs(struct request *req, struct page_state *state, struct why *why)
{
    struct bytes text;
    if (!query_find(&req->query, "seqs", &text))
        return OK;

    uint32_t count = 0;
    state->seqs = arena_alloc(&req->arena, HTTP_PAGE_MAX_SEQS * sizeof(*state->seqs));
    size_t start = 0;
    while (start <= text.len) { /* <=, so that the empty item at the end of "3," is seen and refused */
        size_t end = start;
        while (end < text.len && text.data[end] != ',')
            end++;
        uint64_t seq;
        if (!number_parse(bytes_of(text.data + start, end - start), HTTP_MAX_INTEGER, &seq) || seq == 0)
            return why_set(why, ERR_BAD_PARAMETER, "'seqs' must be a list of whole numbers from 1 to 2^63-1");
        if (count == HTTP_PAGE_MAX_SEQS)
            return why_set(why, ERR_TOO_LARGE, "'seqs' must have at most %d numbers", HTTP_PAGE_MAX_SEQS);
        state->seqs[count++] = seq;
        start = end + 1;
    }

    state->seqs_count = count;
    return OK;
}

/* Reads the parameters of a search: `client_msg_no`, and `from_uid`, which limits it to one sender. */
static enum err read_client_msg_no(struct request *req, struct page_state *state, struct why *why)
{
    state->has_client_msg_no = query_has(&req->query, "client_msg_no");
    enum err err =
        query_text(&req->query, "client_msg_no", MESSAGE_CLIENT_MSG_NO_MAX_BYTES, &state->client_msg_no, why);
    if (err == OK)
        err = query_text(&req->query, "from_uid", MESSAGE_FROM_UID_MAX_BYTES, &state->from_uid, why);
    if (err != OK)
        return err;

    if (query_has(&req->query, "from_uid") && !state->has_client_msg_no)
        return why_set(
            why, ERR_BAD_PARAMETER,
            "'from_uid' is only allowed with 'client_msg_no'; POST /v1/messages:export returns the messages of a user");
    return OK;
}

/* Checks that the request selects messages in only one way: by a range of seqs and times, by `seqs`, or by
 * `client_msg_no`. A cursor replaces the parameters of a range; `seqs` and `client_msg_no` must be repeated with it. */
static enum err check_selection(const struct query *query, struct why *why)
{
    static const char *const range_parameters[] = {"start_seq", "end_seq", "after_seq", "before_seq",
                                                   "since",     "until",   "order"};
    static const struct {
        const char *name;
        bool allows_limit;
    } alternatives[] = {
        {"seqs", .allows_limit = false},
        {"client_msg_no", .allows_limit = false},
        {"cursor", .allows_limit = true}, /* the size may change from page to page */
    };

    enum err err = refuse_both(query, "seqs", "client_msg_no", why);
    for (size_t i = 0; err == OK && i < ARRAY_LEN(alternatives); i++) {
        const char *alternative = alternatives[i].name;
        if (!query_has(query, alternative))
            continue;
        for (size_t j = 0; err == OK && j < ARRAY_LEN(range_parameters); j++)
            err = refuse_both(query, range_parameters[j], alternative, why);
        if (err == OK && !alternatives[i].allows_limit)
            err = refuse_both(query, "limit", alternative, why);
    }
    return err;
}

/* Returns the scope of the request's cursors (cursor.h), so that a cursor of another channel or search is refused. */
static uint64_t cursor_scope_of(const struct request *req, const struct page_state *state)
{
    struct bytes seqs = BYTES_NONE;
    if (query_find(&req->query, "seqs", &seqs))
        return cursor_scope("seqs", req->channel, seqs);
    return cursor_scope(state->has_client_msg_no ? "client_msg_no" : "messages", req->channel, state->client_msg_no);
}

/* If the request has a cursor, restores from it what write_cursor saved: the range, the order, the next seq, and the
 * previous page's position (as text in cursor.name). */
static enum err read_cursor(struct request *req, struct page_state *state, struct why *why)
{
    struct bytes text;
    struct cursor cursor;
    if (!query_find(&req->query, "cursor", &text))
        return OK;

    enum err err = cursor_parse(text, cursor_scope_of(req, state), &req->arena, &cursor, why);
    if (err != OK)
        return err;
    if (position_parse(cursor.name, req->channel, &state->previous_position, /* why */ NULL) != OK)
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' is damaged");

    /* With either flag, the pages go from new messages to old ones. For the seqs 1 to 4, CURSOR_DESCENDING gives the
     * pages [4, 3] and [2, 1], and CURSOR_NEWEST gives [3, 4] and [1, 2]. */
    state->next_seq = cursor.numbers[CURSOR_NEXT];
    struct msg_page_query *query = &state->query;
    bool goes_down = cursor.numbers[CURSOR_FLAGS] != 0;
    query->descending = (cursor.numbers[CURSOR_FLAGS] & CURSOR_DESCENDING) != 0;
    query->newest = (cursor.numbers[CURSOR_FLAGS] & CURSOR_NEWEST) != 0;

    /* Narrow the range to what is left. If it was 1 to 100 and the next seq is 51, pages that go up continue with 51 to
     * 100, and pages that go down with 1 to 51. */
    query->from_seq = cursor.numbers[goes_down ? CURSOR_FROM : CURSOR_NEXT];
    query->to_seq = cursor.numbers[goes_down ? CURSOR_NEXT : CURSOR_TO];
    query->since_ms = cursor.numbers[CURSOR_SINCE];
    query->until_ms = cursor.numbers[CURSOR_UNTIL];
    return OK;
}

/* Returns whether an ascending page takes the first messages of its range, and not the last ones. It does if the
 * request has a lower bound, or has `order=asc` and no bound at all. */
static bool wants_oldest_messages(const struct query *query)
{
    bool has_lower_bound = query_has(query, "start_seq") || query_has(query, "after_seq") || query_has(query, "since");
    bool has_upper_bound = query_has(query, "end_seq") || query_has(query, "before_seq") || query_has(query, "until");
    return has_lower_bound || (query_has(query, "order") && !has_upper_bound);
}

/* Reads all parameters that select the messages of the page. */
static enum err read_page_query(struct request *req, struct page_state *state, struct why *why)
{
    struct msg_page_query *query = &state->query;
    uint64_t limit = HTTP_PAGE_DEFAULT_MESSAGES;
    query->channel = req->channel;
    enum err err = check_selection(&req->query, why);
    if (err == OK)
        err = query_number(&req->query, "limit", 1, MSG_PAGE_MAX_MESSAGES, &limit, why);
    if (err == OK)
        err = read_order(req, &query->descending, why);
    if (err == OK)
        err = read_bounds(req, state, why);
    if (err == OK)
        err = query_period(&req->query, node_time_ms(http_node(req->http)), &query->since_ms, &query->until_ms, why);
    if (err == OK)
        err = read_seqs(req, state, why);
    if (err == OK)
        err = read_client_msg_no(req, state, why);
    if (err == OK)
        err = read_cursor(req, state, why);

    query->limit = (uint32_t)limit;

    /* For a first page in ascending order, choose at which end of the range it lies. By default it has the newest
     * messages, as in a chat window. It has the oldest if the client gave a starting point (wants_oldest_messages). For
     * later pages, read_cursor has restored this choice. */
    if (!query_has(&req->query, "cursor"))
        query->newest = !query->descending && !wants_oldest_messages(&req->query);
    return err;
}

/* ---- replies --------------------------------------------------------------------------------- */
/* Mixes the edits of a page's messages into the hash for its ETag, so that an edit changes the ETag. The time of the
 * last edit is hashed too, for the reason given in etag.c. */
static uint64_t hash_edits(uint64_t hash, const struct msg_message *messages, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct msg_message *message = &messages[i];
        hash = etag_add_growth(hash, message);
        if (message->body.edits == 0)
            continue;
        const uint64_t edit[] = {message->seq, message->body.edits, message->body.edited_ms};
        hash = hash64_of(bytes_of(edit, sizeof(edit)), hash);
    }
    return hash;
}

/* Sets the ETag of a page: a hash of its seqs, deleted ranges and edits, of where the next page begins, and of the
 * channel's first and last seq. Payloads need not be hashed, because only an edit or growth changes them. */
static void set_page_etag(struct request *req, const struct msg_page *page)
{
    enum { FIRST_MESSAGE_AT = 5, LAST_MESSAGE_AT, NUMBERS_COUNT }; /* indexes in numbers[], after its first five */
    uint64_t numbers[NUMBERS_COUNT] = {page->first_seq, page->last_seq, page->messages_count, page->more,
                                       page->next_seq};
    if (page->messages_count > 0) {
        numbers[FIRST_MESSAGE_AT] = page->messages[0].seq;
        numbers[LAST_MESSAGE_AT] = page->messages[page->messages_count - 1].seq;
    }

    uint64_t hash = hash64_of(bytes_of(numbers, sizeof(numbers)), ETAG_SEED);

    /* Normally the seqs are consecutive, so the first and the last stand for all. With deleted ranges they have gaps,
     * so each seq is hashed. */
    if (page->deleted_count > 0) {
        hash = hash64_of(bytes_of(page->deleted, page->deleted_count * sizeof(*page->deleted)), hash);
        for (uint32_t i = 0; i < page->messages_count; i++)
            hash = hash * 31 + page->messages[i].seq;
    }
    hash = hash_edits(hash, page->messages, page->messages_count);

    snprintf(req->etag, sizeof(req->etag), "W/\"%016" PRIx64 "\"", hash);
}

/* Returns the page's position as a string in the request's arena. */
static const char *position_text(struct request *req, const struct page_state *state)
{
    struct buf text = BUF_INIT;
    position_append(&text, req->channel, &state->position);
    const char *ret = arena_string(&req->arena, buf_bytes(&text));
    buf_done(&text);
    return ret;
}

/* Appends the cursor of the next page to buf. It carries the request's range and order, and this page's position
 * in the cursor's text field, `name`. */
static void write_cursor(struct request *req, const struct page_state *state, const struct msg_page *page,
                         struct buf *buf)
{
    const struct msg_page_query *query = &state->query;
    struct cursor cursor = {.scope = cursor_scope_of(req, state), .name = bytes_of_string(position_text(req, state))};
    cursor.numbers[CURSOR_NEXT] = page->next_seq;
    cursor.numbers[CURSOR_FROM] = query->from_seq;
    cursor.numbers[CURSOR_TO] = query->to_seq;
    cursor.numbers[CURSOR_SINCE] = query->since_ms;
    cursor.numbers[CURSOR_UNTIL] = query->until_ms;
    cursor.numbers[CURSOR_FLAGS] = (query->descending ? CURSOR_DESCENDING : 0) | (query->newest ? CURSOR_NEWEST : 0);
    cursor_append(buf, &cursor);
}

static bool has_next_page(const struct msg_page *page)
{
    return page->more && page->next_seq != 0;
}

/* Replies with a page as JSON: its messages, the ranges of seqs that are deleted or damaged (unreadable), and the
 * cursor of the next page. first_seq and last_seq are those of the whole channel. */
static void reply_page(struct request *req, const struct page_state *state, const struct msg_page *page)
{
    struct buf *out = &req->out;
    buf_put_u8(out, '{');
    jwrite_member_u64(out, "channel_type", req->channel.type);
    jwrite_member_string(out, "channel_id", req->channel.id);
    payload_write_messages(out, "messages", page->messages, page->messages_count);
    delete_reply_write_ranges(out, "deleted", page->deleted, page->deleted_count);
    if (page->hidden_count > 0)
        jwrite_member_u64(out, "expired_count", page->hidden_count);
    if (page->hidden_ms != 0)
        jwrite_member_u64(out, "expired_before", page->hidden_ms);
    if (page->damaged_count > 0)
        delete_reply_write_ranges(out, "damaged", page->damaged, page->damaged_count);

    jwrite_member_u64(out, "first_seq", page->first_seq);
    jwrite_member_u64(out, "last_seq", page->last_seq);
    jwrite_member_bool(out, "more", page->more);
    if (has_next_page(page)) {
        jwrite_key(out, "next_cursor");
        buf_put_u8(out, '"');
        write_cursor(req, state, page, out);
        buf_put_u8(out, '"');
    } else {
        jwrite_member_null(out, "next_cursor");
    }

    jwrite_member_text(out, "position", position_text(req, state));
    read_options_write(req, &state->options, page->applied_index);
    buf_put_u8(out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

static enum msg_query_kind query_kind_of(const struct page_state *state)
{
    if (state->seqs != NULL)
        return MSG_QUERY_SEQS;
    return state->has_client_msg_no ? MSG_QUERY_CLIENT_MSG_NO : MSG_QUERY_PAGE;
}

/* Translates the client's parameters (`state`) into a query, and adds the query to the request. The caller then starts
 * the read. The query asks for a list of seqs, searches for a client_msg_no, or asks for a range of messages. Each kind
 * of query ignores the fields that it does not need. */
static void add_page_query(struct request *req, const struct page_state *state)
{
    struct msg_query *query = request_ask(req, query_kind_of(state));
    query->seqs = state->seqs;
    query->seqs_count = state->seqs_count;
    query->names = &state->client_msg_no; /* a search takes a list of client_msg_nos */
    query->names_count = state->has_client_msg_no ? 1 : 0;
    query->from_uid = state->from_uid;
    query->number = state->next_seq; /* where a list of seqs or a search continues */
    bool is_range = query->kind == MSG_QUERY_PAGE;
    if (!is_range)
        return;

    query->page = state->query;
    query->page.lists_damaged = true;
    /* A range like after_seq=5&before_seq=6 selects nothing, but the reply still needs the channel's first and last
     * seq. To get those, ask for the highest possible seq, where there is no message. */
    if (state->is_empty_range)
        query->page.from_seq = query->page.to_seq = HTTP_MAX_INTEGER;
}

/* Returns how far up in the channel the client has read, once it has this page. This seq goes into the page's position,
 * and a later `channels:sync` sends only the messages above it. In the query, a bound of 0 means none. */
static uint64_t covered_seq(const struct page_state *state, const struct msg_page *page)
{
    const struct msg_page_query *query = &state->query;
    bool is_range = state->seqs == NULL && !state->has_client_msg_no;
    bool goes_up = !query->descending && !query->newest;

    /* The client pages from old to new, and has not reached the end. It still needs the messages of the next page. */
    if (is_range && goes_up && has_next_page(page))
        return page->next_seq - 1;

    /* In any other case, the client has seen the top of its range: either this is the last page upwards, or the pages
     * go downwards from the top. Unless a time limits the range, the top is to_seq or the channel's last seq. */
    if (is_range && query->until_ms == 0)
        return query->to_seq == 0 ? page->last_seq : MIN(query->to_seq, page->last_seq);

    /* What remains is a range that ends at a time, a list of seqs, or a search. None has a known top seq, so use the
     * highest seq on the page. For an empty page, use the seq just below the range, or 0. */
    uint64_t highest_seq = query->from_seq == 0 ? 0 : MIN(query->from_seq - 1, page->last_seq);
    for (uint32_t i = 0; i < page->messages_count; i++)
        highest_seq = MAX(highest_seq, page->messages[i].seq);
    return highest_seq;
}

/* Computes state->position, which the reply gives to the client. The client can later pass it to `channels:sync`, to
 * learn what has changed since. So it must describe all pages that the client has got so far, not only this one. */
static void set_position(struct request *req, struct page_state *state, const struct msg_page *page)
{
    struct msg_position *position = &state->position;
    uint64_t history = node_history(http_node(req->http));
    bool is_first_page = state->previous_position.history == 0; /* no cursor has set it */
    if (is_first_page)
        *position = (struct msg_position){.history = history, .index = page->applied_index};
    else
        *position = state->previous_position;
    position->seq = MAX(position->seq, covered_seq(state, page));
    msg_note_hidden(&position->hidden, page->hidden);

    /* If the cluster was restored since the first page, the log indexes cannot be compared. The position keeps its old
     * history, so that `channels:sync` refuses it. */
    if (position->history != history)
        return;

    /* `channels:sync` reports the deletes after position->index, so that must be the oldest state that any page has
     * shown. Usually that is the first page, but a later one may come from a replica that lags. */
    position->index = MIN(position->index, page->applied_index);

    /* A client that gets an edited message must not get its older version later, from a replica that lags. So record in
     * seen_index how much of the log a replica must have applied before it may serve this position. */
    for (uint32_t i = 0; i < page->messages_count; i++)
        if (page->messages[i].body.edits != 0 || page->messages[i].body.state != MESSAGE_COMPLETE)
            position->seen_index = MAX(position->seen_index, page->applied_index);
}

/* Gets the page from the READ that has ended, and sets state->position. */
static enum err fetch_page_and_position(struct request *req, struct page_state *state, struct msg_page *page,
                                        struct why *why)
{
    struct msg_answer answer;
    enum err err = request_answer(req, &req->call, /* query */ 0, &answer, why);
    if (err != OK)
        return err;
    *page = answer.page;
    /* If the client's range is empty, add_page_query has asked for a dummy range, only to learn the channel's first and
     * last seq. Make sure that the page reports nothing else. */
    if (state->is_empty_range) {
        page->messages_count = page->deleted_count = 0;
        page->more = false;
        page->next_seq = 0;
    }

    set_position(req, state, page);
    return OK;
}

static void continue_after_read(struct request *req);

/* A search by client_msg_no scans a limited number of messages in each step, so a step can end with an empty page. To
 * spare the client a request, this function then schedules another step, up to HTTP_SEARCH_STEPS in all. Returns true
 * if it did. If it returns false, the caller replies with this page. */
static bool continue_search(struct request *req, struct page_state *state, const struct msg_page *page)
{
    if (!state->has_client_msg_no || !page->more || page->messages_count > 0)
        return false;
    /* Further steps read this node's store. That is not possible if another node had to answer the first one. */
    if (req->call.answer != NULL)
        return false;
    state->search_steps++;
    if (state->search_steps == HTTP_SEARCH_STEPS)
        return false;

    /* Replace the query in req->call by one that starts after this page, and schedule continue_after_read to run the
     * new query. No second READ is needed: the first has already waited until this node's store was up to date. */
    state->next_seq = page->next_seq;
    req->queries_count = 0; /* drops the previous query */
    add_page_query(req, state);
    req->call.read.queries = req->queries;
    request_yield(req, continue_after_read);
    return true;
}

/* Runs when the READ has ended. Fetches the page and replies with it, or with 304 if the client already has it. */
static void continue_after_read(struct request *req)
{
    struct page_state *state = req->state;
    struct msg_page page = {.messages = NULL};
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;

    enum err err = fetch_page_and_position(req, state, &page, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    if (continue_search(req, state, &page))
        return;

    reply_set_applied_header(req, page.applied_index);
    set_page_etag(req, &page);
    if (reply_if_unchanged(req))
        return;
    reply_page(req, state, &page);
}

/* Handles GET .../messages: parses which messages the client wants, and how fresh they must be (the read options).
 * Then starts the READ, after which continue_after_read replies. */
void messages_run(struct request *req)
{
    struct why why = {.err = OK};
    struct page_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    enum err err = read_page_query(req, state, &why);
    if (err == OK)
        err = read_options_parse(req, &state->options, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    req->is_long = state->query.limit > HTTP_ITEMS_PER_QUERY || state->seqs_count > HTTP_ITEMS_PER_QUERY ||
                   state->has_client_msg_no;
    add_page_query(req, state);
    read_options_start(req, &state->options, continue_after_read);
}

/* ---- a single message ------------------------------------------------------------------------ */
static void set_number_header(struct request *req, const char *name, uint64_t number)
{
    char *text = arena_alloc(&req->arena, DIGITS_SIZE);
    snprintf(text, DIGITS_SIZE, "%" PRIu64, number);
    reply_header(req, name, text);
}

/* Replies with the bare payload. The message's id, timestamp and version go into headers. */
static void reply_raw(struct request *req, const struct msg_message *message)
{
    set_number_header(req, "Lethe-Message-Id", message->message_id);
    set_number_header(req, "Lethe-Timestamp", message->timestamp_ms);
    set_number_header(req, "Lethe-Message-Version", message_version(&message->body));

    buf_append_bytes(&req->out, message->body.payload);
    reply_send(req, 200, MEDIA_RAW);
}

/* Replies that a message cannot be read. For a deleted one, the reply has the id of the delete, which consists of the
 * channel's slot and delete_index. That is the log index of the delete, or 0 if it is not known. */
static void reply_message_error(struct request *req, enum err err, const struct why *why, uint64_t delete_index)
{
    reply_problem_begin(req, err, why);
    if (err == ERR_SEQ_DELETED) {
        jwrite_key(&req->out, "delete_id");
        if (delete_index == 0)
            buf_append_string(&req->out, "null");
        else
            buf_printf(&req->out, "\"%u-%" PRIu64 "\"", req->slot, delete_index);
    }
    reply_problem_end(req);
}

/* Replies with the message as JSON or as its bare payload, or with 304 if the client has it. */
static void reply_with_message(struct request *req, const struct msg_message *message)
{
    etag_set_message(req, message, req->accepts == MEDIA_RAW);
    if (reply_if_unchanged(req))
        return;

    if (req->accepts == MEDIA_RAW) {
        reply_raw(req, message);
        return;
    }
    payload_write_message(&req->out, message);
    reply_send(req, 200, MEDIA_JSON);
}

/* Runs when the message can be read. */
static void reply_message(struct request *req)
{
    struct why why = {.err = OK};
    struct msg_answer answer;
    if (reply_calls_error(req))
        return;

    enum err err = request_answer(req, &req->call, /* query */ 0, &answer, &why);
    /* If the answer does not know the log index at which it was read, use that of the READ. */
    reply_set_applied_header(req, answer.applied_index != 0 ? answer.applied_index : req->call.applied_index);
    if (err != OK)
        reply_message_error(req, err, &why, answer.delete_index);
    else
        reply_with_message(req, &answer.message);
}

/* Handles GET .../messages/{seq}. req->number is that seq. */
void message_run(struct request *req)
{
    struct why why = {.err = OK};
    struct read_options *options = req->state = arena_zero(&req->arena, sizeof(*options));
    request_ask(req, MSG_QUERY_MESSAGE)->number = req->number;
    enum err err = read_options_parse(req, options, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        read_options_start(req, options, reply_message);
}

static void reply_found(struct request *req, const struct msg_message *message)
{
    if (message != NULL)
        reply_with_message(req, message);
    else
        message_run(req); /* which names the delete */
}

/* Handles GET .../messages:find. */
void message_find_run(struct request *req)
{
    struct why why = {.err = OK};
    struct read_options options;
    struct own_id id;
    enum err err = own_id_read_query(req, &id, &why);
    if (err == OK)
        err = read_options_parse(req, &options, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        own_id_find(req, &id, &options, reply_found);
}
