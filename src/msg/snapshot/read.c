/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the rows of a slot for a backup or a journal, with the code that sends a full install (struct msg_source).
 *
 * A backup gets all rows, and their hashes are checked against the slot's digest. A journal omits what a restore does
 * not need from it: messages, running totals, the delete records of expiries and edits, and most dedup rows. It keeps
 * the dedup rows of messages that a client has deleted or edited, so that a retry after a restore does not store them
 * again.
 */
#include <stdlib.h>

#include "msg/snapshot/rows.h"

/* Seqs that a client's request has deleted or edited, as opposed to retention. */
struct request_range {
    uint64_t channel; /* channel_hash: a collision only keeps an unnecessary dedup row */
    struct range seqs;
};

struct msg_snapshot {
    struct msg_source *source; /* owned */
    bool is_journal;
    struct msg_snapshot_info info;
    struct buf cursor, next_cursor; /* owned */
    struct chunk_out read, kept;    /* owned; the rows from the source, and the subset that a journal keeps */
    struct row_stream stream;       /* owned */
    struct hash128 digest;          /* of the rows of a backup */
    /* For a journal: */
    struct request_range *requests; /* owned; from the delete log, which comes before the dedup rows */
    uint32_t requests_count, requests_capacity;
    bool are_requests_sorted;
    struct buf key, value; /* owned; the row that is being encoded */
};

enum err msg_snapshot_open(struct msg *msg, uint32_t slot, bool is_journal, struct msg_snapshot **ret, struct why *why)
{
    struct msg_source *source;
    struct bytes marker;
    enum err err = msg_source_open(msg, slot, &source, why);
    if (err != OK)
        return err;
    err = store_get_slot_value(source->store, source->snapshot, slot, STORE_SLOT_INSTALLING, &source->value, &marker);
    if (err == OK)
        err = why_set(why, ERR_UNREADY, "the replica of slot %u is being replaced", slot);
    else if (err == ERR_NOT_FOUND)
        err = msg_source_start(source, MSG_INSTALL_FULL, 0, why);
    else
        err = source_fault(source, err, "values", why);
    if (err != OK) {
        msg_source_close(source);
        return err;
    }
    source->omits_messages = is_journal;
    struct msg_snapshot *snapshot = *ret = alloc_zero(sizeof(*snapshot));
    snapshot->source = source;
    snapshot->is_journal = is_journal;
    snapshot->info.applied = (struct raft_pos){.term = source->applied.term, .index = source->applied.index};
    snapshot->stream.slot = slot;
    return OK;
}

void msg_snapshot_close(struct msg_snapshot *snapshot)
{
    if (snapshot == NULL)
        return;
    msg_source_close(snapshot->source);
    buf_done(&snapshot->cursor);
    buf_done(&snapshot->next_cursor);
    chunk_out_done(&snapshot->read);
    chunk_out_done(&snapshot->kept);
    row_stream_done(&snapshot->stream);
    free(snapshot->requests);
    buf_done(&snapshot->key);
    buf_done(&snapshot->value);
    free(snapshot);
}

const struct msg_snapshot_info *msg_snapshot_info(const struct msg_snapshot *snapshot)
{
    return &snapshot->info;
}

/* ---- the rows of a journal ------------------------------------------------------------------------- */

static void note_request(struct msg_snapshot *snapshot, const struct row_delete_record *record)
{
    if (delete_is_by_retention(&record->origin) || record->channel.id.len == 0)
        return;
    uint64_t channel = channel_hash(record->channel);
    for (uint32_t i = 0; i < record->ranges_count; i++) {
        snapshot->requests = alloc_grow(snapshot->requests, snapshot->requests_count, &snapshot->requests_capacity,
                                        sizeof(*snapshot->requests));
        snapshot->requests[snapshot->requests_count++] = (struct request_range){channel, record->ranges[i]};
    }
}

static int compare_starts(const void *a, const void *b)
{
    const struct request_range *x = a, *y = b;
    if (x->channel != y->channel)
        return x->channel < y->channel ? -1 : 1;
    return (x->seqs.start > y->seqs.start) - (x->seqs.start < y->seqs.start);
}

/* Returns 0 for ranges that overlap. */
static int compare_ranges(const void *a, const void *b)
{
    const struct request_range *x = a, *y = b;
    return x->channel == y->channel && range_overlap(x->seqs, y->seqs) > 0 ? 0 : compare_starts(a, b);
}

/* Sorts the ranges, of which there is at least one, and joins those that overlap. */
static void sort_requests(struct msg_snapshot *snapshot)
{
    struct request_range *last = snapshot->requests;
    qsort(snapshot->requests, snapshot->requests_count, sizeof(*last), compare_starts);
    for (uint32_t i = 1; i < snapshot->requests_count; i++)
        if (compare_ranges(last, &snapshot->requests[i]) == 0)
            last->seqs.end = MAX(last->seqs.end, snapshot->requests[i].seqs.end);
        else
            *++last = snapshot->requests[i];
    snapshot->requests_count = (uint32_t)(last - snapshot->requests) + 1;
    snapshot->are_requests_sorted = true;
}

/*
 * Returns whether a client's request may have deleted or edited the message of a dedup row. Returns true if the delete
 * log cannot tell: for a forgotten channel, and for a message that was stored before the floor.
 */
static bool may_be_requested(struct msg_snapshot *snapshot, const struct store_row *row)
{
    bool is_below_floor = row->dedup.log_index < snapshot->source->state.floor.index;
    if (is_below_floor || channel_is_equal(row->channel, CHANNEL_FORGOTTEN))
        return true;
    if (snapshot->requests_count == 0)
        return false;
    if (!snapshot->are_requests_sorted)
        sort_requests(snapshot);
    const struct request_range wanted = {channel_hash(row->channel), {row->dedup.seq, row->dedup.seq}};
    return bsearch(&wanted, snapshot->requests, snapshot->requests_count, sizeof(wanted), compare_ranges) != NULL;
}

static enum err add_to_journal(void *arg, const struct store_row *read, const struct chunk_row *raw, struct why *why)
{
    struct msg_snapshot *snapshot = arg;
    struct store_row row = *read;
    (void)why;
    if (row.family == STORE_DELETE_LOG)
        note_request(snapshot, &row.record);
    /* The records of expiries and edits are left out, because their number grows with the messages. */
    if ((row.family == STORE_DELETE_LOG && !delete_is_requested(&row.record.origin)) ||
        (row.family == STORE_DEDUP && !may_be_requested(snapshot, &row)))
        return OK;
    snapshot->info.channels += row.family == STORE_CHANNELS;
    if (row.family == STORE_CHANNELS)
        row.channel_row.totals_at_last = (struct totals){0};
    if (row.family == STORE_DELETED)
        row.deleted.before_start = row.deleted.at_end = (struct totals){0};
    store_row_encode(&row, &snapshot->key, &snapshot->value);
    bool fits = chunk_out_add(&snapshot->kept, &(struct chunk_row){raw->family, raw->key, buf_bytes(&snapshot->value)});
    assert(fits); /* the row is not longer than it was in the chunk that was read */
    return OK;
}

/* ---- reading --------------------------------------------------------------------------------------- */

static enum err add_to_digest(void *arg, const struct store_row *row, const struct chunk_row *raw, struct why *why)
{
    struct msg_snapshot *snapshot = arg;
    (void)raw;
    (void)why;
    snapshot->digest = hash128_add(snapshot->digest, row_hash(row));
    snapshot->info.messages += row->family == STORE_MESSAGES;
    snapshot->info.channels += row->family == STORE_CHANNELS;
    return OK;
}

static void clear_chunk(struct chunk_out *chunk)
{
    buf_clear(&chunk->rows);
    chunk->head.rows.count = 0;
}

enum err msg_snapshot_next(struct msg_snapshot *snapshot, struct bytes *ret_rows, bool *ret_is_last, struct why *why)
{
    struct msg_source *source = snapshot->source;
    clear_chunk(&snapshot->read);
    clear_chunk(&snapshot->kept);
    enum err err = msg_source_next(source, buf_bytes(&snapshot->cursor), 0, 0, &snapshot->read, &snapshot->next_cursor,
                                   ret_is_last, why);
    if (err == OK)
        err = row_stream_visit(&snapshot->stream, buf_bytes(&snapshot->read.rows),
                               snapshot->is_journal ? add_to_journal : add_to_digest, snapshot, why);
    if (err != OK)
        return err;
    buf_clear(&snapshot->cursor);
    buf_append_bytes(&snapshot->cursor, buf_bytes(&snapshot->next_cursor));
    *ret_rows = buf_bytes(snapshot->is_journal ? &snapshot->kept.rows : &snapshot->read.rows);
    bool has_all_rows = *ret_is_last && !snapshot->is_journal;
    if (has_all_rows && !hash128_is_equal(snapshot->digest, source->applied.digest))
        return why_set(why, ERR_CORRUPT, "the rows of slot %u do not match its digest", source->slot);
    return OK;
}
