/* SPDX-License-Identifier: Apache-2.0 */
/* Pages of a channel.
 *
 * A page covers a window of seqs in one direction. Each seq is either in a message row or inside a deleted
 * interval, which the page lists in `deleted`. A seq that is in neither is ERR_CORRUPT, so a page never omits a
 * message silently. With lists_damaged the page lists such a seq in `damaged`, and continues after it. If the
 * last message is damaged, the last seq is unknown: the page then ends with the first damaged one.
 *
 * The page ends after `limit` messages, `max_bytes` bytes or MSG_PAGE_MAX_DELETED intervals. After the last
 * message it still skips deleted intervals, so that `more` is set only if a visible message follows.
 *
 * RocksDB reads a memtable much faster forwards than backwards. A descending page therefore first finds its
 * lowest seq by reading only the deleted intervals, and then reads the messages in ascending order. It reads
 * them in descending order only if max_bytes ends the page earlier. */
#include <string.h>

#include "msg/query/view.h"

enum {
    STEP_MAX_SEQS = 16 /* seek to skip a deleted interval of this length or more */
};

struct pager {
    struct view *view;
    struct arena *arena;
    bool descending;
    uint64_t from, to; /* window; from > to: empty */
    uint64_t at;       /* next seq to look at */
    bool ended;        /* at has left the window */
    uint32_t limit;
    uint64_t bytes, max_bytes;
    struct store_iter *intervals; /* owned; NULL: nothing was ever deleted here */
    bool has_interval;
    struct range interval;   /* next one in page direction */
    struct store_iter *rows; /* owned; opened with the first message */
    bool moved;              /* rows must seek to at */
    struct msg_message *messages;
    uint32_t messages_count, messages_capacity;
    struct range *deleted;
    uint32_t deleted_count, deleted_capacity, deleted_max;
    bool lists_damaged;
    struct range *damaged;
    uint32_t damaged_count, damaged_capacity, damaged_seqs;
    bool more;
};

static void next_interval(struct pager *pager)
{
    pager->has_interval = pager->intervals != NULL && store_iter_next(pager->intervals);
    if (pager->has_interval) {
        const struct row_deleted *row = store_iter_deleted_row(pager->intervals);
        pager->interval = (struct range){row->start, row->end};
    }
}

static void list_deleted(struct pager *pager, struct range range)
{
    if (range.start > range.end)
        return;
    if (pager->deleted_count == pager->deleted_capacity) {
        pager->deleted = arena_grow(pager->arena, pager->deleted, pager->deleted_count, &pager->deleted_capacity,
                                    sizeof(*pager->deleted));
    }
    pager->deleted[pager->deleted_count++] = range;
}

static void reverse_ranges(struct range *items, uint32_t count)
{
    for (uint32_t i = 0, k = count; i + 1 < k--; i++) {
        struct range swap = items[i];
        items[i] = items[k];
        items[k] = swap;
    }
}

/* Lists the part of an interval that lies in the window, without seqs that were never used. */
static void add_deleted(struct pager *pager, struct range interval)
{
    struct bytes skipped = pager->view->row.skipped;
    uint32_t before = pager->deleted_count;
    uint64_t start = MAX(interval.start, pager->from);
    uint64_t end = MIN(interval.end, pager->to);
    for (uint32_t i = 0; i < skipped_count(skipped); i++) {
        struct range gap = skipped_at(skipped, i);
        if (gap.end < start || gap.start > end)
            continue;
        list_deleted(pager, (struct range){start, gap.start - 1});
        start = gap.end + 1;
    }
    list_deleted(pager, (struct range){start, end});
    if (pager->descending && pager->deleted_count > before + 1)
        reverse_ranges(pager->deleted + before, pager->deleted_count - before);
}

/* Moves to the next seq in page direction. */
static void step_past(struct pager *pager, uint64_t seq)
{
    if (seq == (pager->descending ? pager->from : pager->to)) {
        pager->ended = true;
        return;
    }
    pager->at = pager->descending ? seq - 1 : seq + 1;
}

/* Skips and lists the deleted interval at pager->at. Returns false if there is none. */
static bool skip_interval(struct pager *pager)
{
    while (pager->has_interval &&
           (pager->descending ? pager->interval.start > pager->at : pager->interval.end < pager->at)) {
        next_interval(pager);
    }
    if (!pager->has_interval || pager->at < pager->interval.start || pager->at > pager->interval.end)
        return false;
    struct range range = pager->interval;
    add_deleted(pager, range);
    uint64_t edge = pager->descending ? range.start : range.end;
    if (pager->descending && edge < pager->from)
        edge = pager->from;
    else if (!pager->descending && edge > pager->to)
        edge = pager->to;
    step_past(pager, edge);
    /* After a short interval, the iterator reaches the next row faster without a seek. */
    pager->moved = pager->moved || range.end - range.start >= STEP_MAX_SEQS;
    return true;
}

static void open_rows(struct pager *pager)
{
    struct view *view = pager->view;
    uint64_t from = pager->descending ? pager->from : pager->at;
    uint64_t to = pager->descending ? pager->at : pager->to;
    pager->rows =
        store_iter_messages(view->store, view->snapshot, view->slot, view->channel, from, to, pager->descending);
    if (pager->descending && view->row.deleted_count > 0)
        store_iter_expect_removed(pager->rows);
    pager->moved = false;
}

/* Moves the iterator to the row at pager->at. */
static enum err find_message(struct pager *pager, struct why *why)
{
    bool is_new = pager->rows == NULL;
    if (is_new) {
        open_rows(pager);
    } else if (pager->moved) {
        store_iter_seek(pager->rows, pager->at);
        pager->moved = false;
    }
    bool is_there = store_iter_next(pager->rows);
    if (is_there && store_iter_seq(pager->rows) != pager->at) {
        /* The iterator is at a deleted row that is not removed yet. */
        store_iter_seek(pager->rows, pager->at);
        is_there = store_iter_next(pager->rows);
    }
    if (!is_there) {
        enum err err = store_iter_done(pager->rows);
        pager->rows = NULL;
        if (err == ERR_CORRUPT && !is_new) /* what is damaged may be a deleted message before this one */
            return find_message(pager, why);
        return view_fault(pager->view, err == OK ? ERR_CORRUPT : err, "a message", pager->at, why);
    }
    return store_iter_seq(pager->rows) == pager->at ? OK
                                                    : view_fault(pager->view, ERR_CORRUPT, "a message", pager->at, why);
}

/* Adds the message at pager->at. Sets *ret_full and adds nothing if it exceeds max_bytes. */
static enum err take_message(struct pager *pager, bool *ret_full, struct why *why)
{
    enum err err = find_message(pager, why);
    if (err != OK)
        return err;
    const struct row_message *row = store_iter_message(pager->rows);
    uint64_t bytes = message_bytes(row);
    if (pager->messages_count > 0 && pager->bytes + bytes > pager->max_bytes) {
        *ret_full = true;
        return OK;
    }
    pager->bytes += bytes;
    if (pager->messages_count == pager->messages_capacity) {
        pager->messages = arena_grow(pager->arena, pager->messages, pager->messages_count, &pager->messages_capacity,
                                     sizeof(*pager->messages));
    }
    message_copy(pager->arena, pager->at, row, &pager->messages[pager->messages_count++]);
    step_past(pager, pager->at);
    return OK;
}

/* Lists the seq at pager->at, which cannot be read. The iterator has failed, so another one begins after it. */
static enum err pass_damaged(struct pager *pager)
{
    struct range *last = pager->damaged_count == 0 ? NULL : &pager->damaged[pager->damaged_count - 1];
    uint64_t seq = pager->at;
    if (last != NULL && last->end + 1 == seq) {
        last->end = seq;
    } else if (last != NULL && last->start == seq + 1) {
        last->start = seq;
    } else {
        if (pager->damaged_count == pager->damaged_capacity) {
            pager->damaged = arena_grow(pager->arena, pager->damaged, pager->damaged_count, &pager->damaged_capacity,
                                        sizeof(*pager->damaged));
        }
        pager->damaged[pager->damaged_count++] = (struct range){seq, seq};
    }
    pager->damaged_seqs++;
    enum err err = store_iter_done(pager->rows);
    pager->rows = NULL;
    step_past(pager, seq);
    return err == ERR_CORRUPT ? OK : err;
}

static enum err walk(struct pager *pager, struct why *why)
{
    pager->ended = pager->from > pager->to;
    pager->at = pager->descending ? pager->to : pager->from;
    while (!pager->ended) {
        if (pager->deleted_count >= pager->deleted_max) {
            pager->more = true;
            return OK;
        }
        if (skip_interval(pager))
            continue;
        if (pager->messages_count == pager->limit || pager->damaged_seqs == MSG_PAGE_MAX_DELETED) {
            pager->more = true;
            return OK;
        }
        bool full = false;
        enum err err = take_message(pager, &full, why);
        if (err == ERR_CORRUPT && pager->lists_damaged) {
            err = pass_damaged(pager);
            if (err == OK)
                continue;
        }
        if (err != OK)
            return err;
        if (full) {
            pager->more = true;
            return OK;
        }
    }
    return OK;
}

static void open_intervals(struct pager *pager)
{
    struct view *view = pager->view;
    if (view->row.deleted_count == 0 || pager->from > pager->to)
        return;
    pager->intervals = store_iter_deleted(view->store, view->snapshot, view->slot, view->channel, pager->from,
                                          pager->to, pager->descending);
    next_interval(pager);
}

static enum err close_pager(struct pager *pager, enum err err, struct why *why)
{
    enum err rows = store_iter_done(pager->rows);
    enum err intervals = store_iter_done(pager->intervals);
    pager->rows = pager->intervals = NULL;
    if (err != OK)
        return err;
    if (rows != OK)
        return view_fault(pager->view, rows, "messages", pager->at, why);
    if (intervals != OK)
        return view_fault(pager->view, intervals, "deleted intervals", pager->at, why);
    return OK;
}

static enum err run_pager(struct pager *pager, struct why *why)
{
    open_intervals(pager);
    return close_pager(pager, walk(pager, why), why);
}

/* Finds the end of a descending page: *ret_low is the lowest seq that it covers, *ret_next the next visible
 * seq below, 0 at the end of the window. Reads only deleted intervals. */
static enum err find_low(struct pager *pager, uint64_t *ret_low, uint64_t *ret_next, struct why *why)
{
    uint64_t high = pager->to; /* (high, to] is covered */
    uint64_t left = pager->limit;
    uint32_t intervals = 0;
    open_intervals(pager);
    while (high >= pager->from) {
        if (pager->has_interval && pager->interval.end >= high) {
            if (intervals == pager->deleted_max)
                break;
            intervals++;
            high = pager->interval.start > pager->from ? pager->interval.start - 1 : pager->from - 1;
            next_interval(pager);
            continue;
        }
        if (left == 0 || intervals == pager->deleted_max)
            break;
        uint64_t below = pager->from - 1;
        if (pager->has_interval && pager->interval.end > below)
            below = pager->interval.end;
        uint64_t taken = high - below < left ? high - below : left;
        left -= taken;
        high -= taken;
    }
    *ret_low = high + 1;
    *ret_next = high >= pager->from ? high : 0;
    return close_pager(pager, OK, why);
}

/* Fills a descending page. Reads in ascending order if max_bytes allows it. */
static enum err run_down(struct pager *pager, struct why *why)
{
    uint64_t low = 1, next = 0;
    if (pager->from > pager->to)
        return OK;
    enum err err = find_low(pager, &low, &next, why);
    if (err != OK)
        return err;
    struct pager up = *pager;
    up.descending = false;
    up.from = low;
    up.deleted_max = UINT32_MAX; /* counted in find_low */
    err = run_pager(&up, why);
    if (err != OK)
        return err;
    if (up.more) /* max_bytes ends the page earlier, so the newest messages must come first */
        return run_pager(pager, why);
    up.more = next != 0;
    up.at = next;
    *pager = up;
    return OK;
}

/* Finds the highest seq before the first visible message of the window that is later than until_ms. */
static enum err find_until(struct pager *pager, uint64_t until_ms, uint64_t *ret_to, struct why *why)
{
    uint64_t seq;
    enum err err = view_last_before(pager->view, pager->from, pager->to, until_ms + 1, &seq, why);
    if (err != OK)
        return err;
    *ret_to = pager->to;
    uint64_t next = seq != 0 ? seq + 1 : pager->from;
    while (next <= pager->to) {
        bool is_deleted;
        struct range interval;
        err = view_find_interval(pager->view, next, &is_deleted, &interval, why);
        if (err != OK)
            return err;
        if (!is_deleted) {
            *ret_to = next - 1;
            break;
        }
        next = interval.end + 1;
    }
    return OK;
}

/* Cuts the window to timestamps in [since, until]. Deleted messages have no timestamp. Those between the last
 * message before the window and the first one inside stay in the window. */
static enum err cut_times(struct pager *pager, const struct msg_page_query *query, struct why *why)
{
    uint64_t from = pager->from, to = pager->to;
    if (from > to)
        return OK;
    if (query->since_ms != 0) {
        uint64_t seq;
        enum err err = view_last_before(pager->view, from, to, query->since_ms, &seq, why);
        if (err != OK)
            return err;
        from = seq != 0 ? seq + 1 : from;
    }
    if (query->until_ms != 0 && query->until_ms != UINT64_MAX) {
        enum err err = find_until(pager, query->until_ms, &to, why);
        if (err != OK)
            return err;
    }
    pager->from = from;
    pager->to = to;
    return OK;
}

static void fill_page(const struct pager *pager, bool descending, struct msg_page *ret)
{
    if (pager->descending) {
        reverse_ranges(pager->deleted, pager->deleted_count);
        reverse_ranges(pager->damaged, pager->damaged_count);
    }
    if (pager->descending != descending)
        reverse_messages(pager->messages, pager->messages_count);
    *ret = (struct msg_page){
        .messages = pager->messages,
        .messages_count = pager->messages_count,
        .deleted = pager->deleted,
        .deleted_count = pager->deleted_count,
        .damaged = pager->damaged,
        .damaged_count = pager->damaged_count,
        .first_seq = pager->view->first_seq,
        .last_seq = pager->view->last_seq,
        .more = pager->more,
        .next_seq = pager->more ? pager->at : 0,
        .applied_index = pager->view->applied.index,
    };
}

/* The messages after last_seq are damaged, and their number is unknown. Lists the first one, if the page reaches it. */
static void list_damaged_tail(const struct msg_page_query *query, struct arena *arena, struct msg_page *page)
{
    uint64_t seq = page->last_seq + 1;
    bool reaches = (query->to_seq == 0 || query->to_seq >= page->last_seq) && query->from_seq <= seq &&
                   (!page->more || query->descending || query->newest);
    if (!reaches || page->damaged_count == MSG_PAGE_MAX_DELETED)
        return;
    struct range *damaged = arena_alloc(arena, (page->damaged_count + 1) * sizeof(*damaged));
    if (page->damaged_count > 0)
        memcpy(damaged, page->damaged, page->damaged_count * sizeof(*damaged));
    damaged[page->damaged_count++] = (struct range){seq, seq};
    page->damaged = damaged;
}

enum err view_get_page(struct view *view, const struct msg_page_query *query, struct arena *arena, struct msg_page *ret,
                       struct why *why)
{
    uint32_t limit = query->limit == 0                      ? 1
                     : query->limit > MSG_PAGE_MAX_MESSAGES ? MSG_PAGE_MAX_MESSAGES
                                                            : query->limit;
    struct pager pager = {
        .view = view,
        .arena = arena,
        .descending = query->descending || query->newest,
        .from = query->from_seq != 0 ? query->from_seq : 1,
        .to = query->to_seq != 0 && query->to_seq < view->last_seq ? query->to_seq : view->last_seq,
        .limit = limit,
        .deleted_max = MSG_PAGE_MAX_DELETED - skipped_count(view->row.skipped), /* they split intervals */
        .max_bytes = query->max_bytes != 0 ? query->max_bytes : MSG_PAGE_MAX_BYTES,
        .lists_damaged = query->lists_damaged,
    };
    enum err err = cut_times(&pager, query, why);
    if (err == OK)
        err = pager.descending ? run_down(&pager, why) : run_pager(&pager, why);
    if (err == OK)
        fill_page(&pager, query->descending, ret);
    return err;
}

enum err msg_get_page(struct msg *msg, const struct msg_page_query *query, struct arena *arena, struct msg_page *ret,
                      struct why *why)
{
    struct view view;
    enum err err = view_open_row(msg, query->channel, &view, why);
    if (err != OK)
        return err;
    err = view_load_bounds(&view, why);
    bool has_damaged_tail = err == ERR_CORRUPT && query->lists_damaged;
    if (has_damaged_tail)
        err = view_load_readable(&view, why);
    if (err == OK)
        err = view_get_page(&view, query, arena, ret, why);
    if (err == OK && has_damaged_tail)
        list_damaged_tail(query, arena, ret);
    view_close(&view);
    return err;
}
