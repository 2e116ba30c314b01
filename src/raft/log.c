/* SPDX-License-Identifier: Apache-2.0 */
/* The in-memory view of a Raft log (log.h).
 *
 * Terms never decrease along a log. So the array `trail`, with one element for each term, gives the term of every
 * entry.
 *
 * Sizes are stored as running totals (`sums`), so the size of a range is the difference of two numbers. */
#include "raft/log.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/check.h"

enum { SUMS_MIN = 64, PENDING_MIN = 8, TRAIL_MIN = 4 }; /* the first capacities of the arrays */
enum { SUMS_KEEP = 4096 }; /* a larger array of sums is freed when all entries are applied */

static uint64_t *sum_at(const struct raft_log *log, raft_index index)
{
    return &log->sums[index & (log->sums_capacity - 1)];
}

/* Returns the running total of the payload sizes up to the entry at index. The ring log->sums may be NULL while no
 * entry is above the floor. index can then only be the floor, whose total is floor_sum. */
static uint64_t sum_get(const struct raft_log *log, raft_index index)
{
    assert(index >= log->floor && index <= log->last);
    return log->sums == NULL ? log->floor_sum : *sum_at(log, index);
}

/* Moves the running totals to a new ring. capacity must be a power of two, because an index is masked to find its
 * element. */
static void resize_sums(struct raft_log *log, uint32_t capacity)
{
    uint64_t *bigger = alloc_array(capacity, sizeof(*bigger));
    for (raft_index i = log->floor; i <= log->last; i++)
        bigger[i & (capacity - 1)] = sum_get(log, i);

    free(log->sums);
    log->sums = bigger;
    log->sums_capacity = capacity;
}

/* Stores the running total of the sizes for the entry after log->last. */
static void push_sum(struct raft_log *log, uint32_t size_bytes)
{
    /* The ring must hold the totals from floor to last + 1, both included. */
    if (log->last - log->floor + 2 > log->sums_capacity)
        resize_sums(log, log->sums_capacity == 0 ? SUMS_MIN : log->sums_capacity * 2);

    uint64_t before = sum_get(log, log->last);
    *sum_at(log, log->last + 1) = before + size_bytes;
}

/* Returns pending write number i; 0 is the oldest. They are in a ring whose capacity is a power of two. */
static struct raft_log_pending *pending_at(const struct raft_log *log, uint32_t i)
{
    return &log->pending[(log->pending_first + i) & (log->pending_capacity - 1)];
}

/* Records that the entries from `first` on have this term. */
static void push_run(struct raft_log *log, raft_term term, raft_index first)
{
    if (log->trail_count == log->trail_capacity) {
        log->trail_capacity = log->trail_capacity == 0 ? TRAIL_MIN : log->trail_capacity * 2;
        log->trail = alloc_resize(log->trail, log->trail_capacity, sizeof(*log->trail));
    }
    log->trail[log->trail_count++] = (struct raft_trail_run){term, first};
}

void raft_log_init(struct raft_log *log, const struct raft_boot *boot)
{
    memset(log, 0, sizeof(*log));
    log->base = boot->base;
    log->last = boot->last;
    log->durable = boot->last;

    for (uint32_t i = 0; i < boot->trail_count; i++)
        push_run(log, boot->trail[i].term, boot->trail[i].first);

    /* After an unfinished install or damage to the log, the applied index can be outside the log. The floor must not
     * be. */
    raft_index applied = MIN(boot->applied, boot->last);
    log->floor = MAX(applied, log->base.index);

    /* Add the sizes of the entries that are not applied yet. push_sum stores the size of the entry after log->last, so
     * log->last serves as the position here. The loop leaves it at boot->last again. */
    log->last = log->floor;
    for (raft_index i = log->floor; i < boot->last; i++) {
        push_sum(log, boot->sizes == NULL ? 0 : boot->sizes[i - log->floor]);
        log->last = i + 1;
    }
}

void raft_log_done(struct raft_log *log)
{
    free(log->trail);
    free(log->sums);
    free(log->pending);
    memset(log, 0, sizeof(*log));
}

/* Returns the position in `trail` of the run that contains index, by binary search. Returns trail_count if index is
 * before all runs. */
static uint32_t run_of(const struct raft_log *log, raft_index index)
{
    uint32_t low = 0, high = log->trail_count; /* runs below low begin at or below index */
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (log->trail[middle].first <= index)
            low = middle + 1;
        else
            high = middle;
    }
    return low == 0 ? log->trail_count : low - 1;
}

raft_term raft_log_term(const struct raft_log *log, raft_index index)
{
    if (index < log->base.index || index > log->last)
        return 0;
    if (index == log->base.index)
        return log->base.term;
    /* Check the newest run first: most lookups are for recent entries. */
    const struct raft_trail_run *newest = &log->trail[log->trail_count - 1];
    return index >= newest->first ? newest->term : log->trail[run_of(log, index)].term;
}

struct raft_pos raft_log_last(const struct raft_log *log)
{
    return (struct raft_pos){raft_log_term(log, log->last), log->last};
}

struct raft_pos raft_log_find_hint(const struct raft_log *log, raft_index index, raft_term term)
{
    if (index > log->last)
        index = log->last;
    if (index <= log->base.index)
        return log->base;

    /* Start at the run that contains index. While the run's term is too high, move index to the last entry of the run
     * before. For example, if the entries 1 to 5 have the terms 1 1 3 3 4, then index 5 and term 2 give entry 2. The
     * loop's test decrements `run` before each pass, hence the + 1. */
    for (uint32_t run = run_of(log, index) + 1; run-- > 0;) {
        if (log->trail[run].term <= term)
            return (struct raft_pos){log->trail[run].term, index};
        index = log->trail[run].first - 1;
    }
    return log->base;
}

/* Adds an entry after the last one. It does not count as durable yet. */
void raft_log_append(struct raft_log *log, raft_term term, uint32_t size_bytes)
{
    raft_term last_term = raft_log_term(log, log->last);
    assert(term >= last_term);

    push_sum(log, size_bytes);
    if (log->trail_count == 0 || term != last_term)
        push_run(log, term, log->last + 1);
    log->last++;
}

void raft_log_truncate(struct raft_log *log, raft_index from)
{
    assert(from > log->base.index && from > log->floor);
    if (from > log->last)
        return;

    log->last = from - 1;
    while (log->trail_count > 0 && log->trail[log->trail_count - 1].first >= from)
        log->trail_count--;

    /* New entries will reuse the deleted indexes, and are not on disk yet. So lower the durable index. Also shorten
     * each pending write, or its completion would mark the new entries as durable. */
    if (log->durable > log->last)
        log->durable = log->last;
    for (uint32_t i = 0; i < log->pending_count; i++) {
        struct raft_log_pending *p = pending_at(log, i);
        if (p->high > log->last)
            p->high = log->last;
    }
}

static raft_index run_end(const struct raft_log *log, uint32_t run)
{
    return run + 1 < log->trail_count ? log->trail[run + 1].first - 1 : log->last;
}

/* For a compaction up to `to`: removes the runs that end at or below that index, and shortens the run that continues
 * above it. */
static void compact_trail(struct raft_log *log, raft_index to)
{
    uint32_t removed_count = 0;
    while (removed_count < log->trail_count && run_end(log, removed_count) <= to)
        removed_count++;
    log->trail_count -= removed_count;
    memmove(log->trail, log->trail + removed_count, log->trail_count * sizeof(*log->trail));

    if (log->trail_count > 0 && log->trail[0].first <= to)
        log->trail[0].first = to + 1;
}

/* Removes the entries up to `to`, which becomes the base. */
void raft_log_compact(struct raft_log *log, raft_index to)
{
    assert(to >= log->base.index && to <= log->last);
    if (to == log->base.index)
        return;

    raft_term term = raft_log_term(log, to);
    compact_trail(log, to);
    log->base = (struct raft_pos){term, to};
    if (log->floor < to)
        raft_log_raise_floor(log, to);
}

bool raft_log_survives(const struct raft_log *log, struct raft_pos target)
{
    bool has_applied_beyond = log->floor > target.index;
    return !has_applied_beyond && raft_log_term(log, target.index) == target.term;
}

/* The target of a finished install becomes the base of the log. */
void raft_log_install(struct raft_log *log, struct raft_pos target)
{
    if (raft_log_survives(log, target)) {
        raft_log_compact(log, target.index);
        raft_log_raise_floor(log, target.index);
        return;
    }

    /* Drop all entries. The log starts again at the target, empty. */
    log->trail_count = 0;
    log->pending_count = 0;
    free(log->sums);
    log->sums = NULL;
    log->sums_capacity = 0;
    log->floor_sum = 0;

    log->base = target;
    log->last = target.index;
    log->floor = target.index;
    log->durable = 0; /* the new base has yet to be written to disk */
}

void raft_log_issue_ticket(struct raft_log *log, uint64_t seq, raft_index high)
{
    if (log->pending_count == log->pending_capacity) {
        uint32_t capacity = log->pending_capacity == 0 ? PENDING_MIN : log->pending_capacity * 2;
        struct raft_log_pending *bigger = alloc_array(capacity, sizeof(*bigger));
        for (uint32_t i = 0; i < log->pending_count; i++)
            bigger[i] = *pending_at(log, i);
        free(log->pending);
        log->pending = bigger;
        log->pending_capacity = capacity;
        log->pending_first = 0;
    }

    *pending_at(log, log->pending_count) = (struct raft_log_pending){seq, high};
    log->pending_count++;
}

/* Records that all writes up to the ticket `seq` are durable, and so the entries that they cover. */
void raft_log_persisted(struct raft_log *log, uint64_t seq)
{
    while (log->pending_count > 0 && log->pending[log->pending_first].seq <= seq) {
        raft_index high = log->pending[log->pending_first].high;
        log->pending_first = (log->pending_first + 1) & (log->pending_capacity - 1);
        log->pending_count--;
        if (high > log->durable)
            log->durable = high;
    }
}

uint64_t raft_log_ticket_of(const struct raft_log *log, raft_index index)
{
    if (index <= log->durable)
        return 0;
    for (uint32_t i = 0; i < log->pending_count; i++) {
        const struct raft_log_pending *p = pending_at(log, i);
        if (p->high >= index)
            return p->seq;
    }
    return UINT64_MAX;
}

void raft_log_raise_floor(struct raft_log *log, raft_index to)
{
    assert(to <= log->last);
    if (to <= log->floor)
        return;

    uint64_t sum = sum_get(log, to);
    log->floor = to;
    log->floor_sum = sum;

    /* The array `sums` is needed only for entries above the floor. If none is left and the array has grown large, free
     * it. The next append allocates a new one. */
    if (log->floor == log->last && log->sums_capacity > SUMS_KEEP) {
        free(log->sums);
        log->sums = NULL;
        log->sums_capacity = 0;
    }
}

uint64_t raft_log_bytes(const struct raft_log *log, raft_index from, raft_index to)
{
    return from >= to ? 0 : sum_get(log, to) - sum_get(log, from);
}

raft_index raft_log_fit(const struct raft_log *log, raft_index first, raft_index last, uint64_t max_bytes)
{
    assert(first > log->floor && first <= last && last <= log->last);
    uint64_t sum_before = sum_get(log, first - 1);
    if (sum_get(log, last) - sum_before <= max_bytes)
        return last;

    /* Binary search. The range may end at `low`, and is too large if it ends at `high`. */
    raft_index low = first, high = last;
    while (high - low > 1) {
        raft_index middle = low + (high - low) / 2;
        if (sum_get(log, middle) - sum_before <= max_bytes)
            low = middle;
        else
            high = middle;
    }
    return low;
}

/* For tests: asserts the invariants of the log. */
void raft_log_check(const struct raft_log *log)
{
    assert(log->base.index <= log->last);
    assert(log->durable <= log->last);
    assert(log->floor >= log->base.index && log->floor <= log->last);
    assert((log->trail_count == 0) == (log->last == log->base.index));

    /* The runs follow each other from the base on, with increasing terms. */
    raft_term term = log->base.term;
    for (uint32_t i = 0; i < log->trail_count; i++) {
        const struct raft_trail_run *run = &log->trail[i];
        if (i == 0)
            assert(run->first == log->base.index + 1 && run->term >= term);
        else
            assert(run->first > log->trail[i - 1].first && run->term > term);
        assert(run->first <= log->last);
        term = run->term;
    }

    /* The pending writes are in the order of their tickets. */
    uint64_t seq = 0;
    for (uint32_t i = 0; i < log->pending_count; i++) {
        const struct raft_log_pending *p = pending_at(log, i);
        assert(p->seq > seq && p->high <= log->last);
        seq = p->seq;
    }

    if (log->sums == NULL)
        assert(log->floor == log->last);
}
