/* SPDX-License-Identifier: Apache-2.0 */
/* Stores and searches the delete log: the delete records, and two indexes on them. A record is identified by the log
 * index of its delete.
 *
 * The first index lists the records of a channel. The second maps a seq to the records that delete it. The ranges of
 * different records can overlap in any way, so the second index divides each range into *blocks*: a block of *level*
 * n has 2^n seqs, and starts at a multiple of 2^n. A seq is in one block of each level, so a search needs at most
 * one seek per level. A range of one seq has one row, and a range of n seqs has about log2(n).
 *
 * A note deletes no seq, and has no blocks. It has one row in the second index under a hash of the request, so that a
 * repetition of the request finds it. */
#include "store/internal.h"

/* LEVEL_MAX is the level of the largest blocks. LEVEL_OF_NOTES takes the place of the level in the row of a note. */
enum { LEVEL_MAX = 62, LEVEL_OF_NOTES = LEVEL_MAX + 1 };

static uint64_t hash_pair(uint64_t hash, uint64_t first, uint64_t second)
{
    uint8_t encoded[2 * sizeof(uint64_t)];
    for (size_t at = 0; at < sizeof(uint64_t); at++) {
        encoded[at] = (uint8_t)(first >> 8 * at);
        encoded[sizeof(uint64_t) + at] = (uint8_t)(second >> 8 * at);
    }
    return hash64_of(bytes_of(encoded, sizeof(encoded)), hash);
}

/* Returns a hash of what a request has asked for, who has asked, and why. The idle trims of a series all have the
 * same hash. It is stored, and must not change. */
static uint64_t request_hash(const struct row_delete_record *row)
{
    const struct delete_origin *origin = &row->origin;
    uint64_t hash = hash64_of(origin->reason, hash64_of(origin->operator_name, 0));
    if (record_is_idle_trim(row))
        return hash_pair(hash, 0, origin->demand.before_ms != 0);

    hash = hash_pair(hash, origin->demand.last_seq, origin->demand.before_ms);
    for (uint32_t i = 0; i < row->ranges_count; i++)
        hash = hash_pair(hash, row->ranges[i].start, row->ranges[i].end);
    return hash;
}

static bool has_same_operator_and_reason(const struct row_delete_record *a, const struct row_delete_record *b)
{
    return bytes_is_equal(a->origin.operator_name, b->origin.operator_name) &&
           bytes_is_equal(a->origin.reason, b->origin.reason);
}

static bool is_same_request(const struct row_delete_record *a, const struct row_delete_record *b)
{
    const struct delete_origin *x = &a->origin, *y = &b->origin;
    return has_same_operator_and_reason(a, b) && x->demand.last_seq == y->demand.last_seq &&
           x->demand.before_ms == y->demand.before_ms &&
           bytes_is_equal(bytes_of(a->ranges, a->ranges_count * sizeof(*a->ranges)),
                          bytes_of(b->ranges, b->ranges_count * sizeof(*b->ranges)));
}

/* Returns the level of the largest block that begins at `start` and has at most `count` seqs. count is not 0. */
static int largest_level(uint64_t start, uint64_t count)
{
    /* A block of level n begins at a multiple of 2^n, so `start` needs n trailing zero bits. The added bit limits
     * their count to LEVEL_MAX. */
    int aligned_level = __builtin_ctzll(start | UINT64_C(1) << LEVEL_MAX);
    int fitting_level = 63 - __builtin_clzll(count); /* log2(count), rounded down */
    return MIN(aligned_level, fitting_level);
}

/* Goes through the rows that a delete record has in the index by seq, and returns their number. There is one for each
 * block of the record's ranges. `visit` gets the key of each row, and writes or removes the row in `batch`. If `visit`
 * is NULL, the rows are only counted. */
static uint64_t visit_seq_index_rows(struct store_batch *batch, uint32_t slot, const struct row_delete_record *row,
                                     void (*visit)(struct store_batch *, enum store_family, const struct store_key *))
{
    /* Forgetting a channel erases its name even from its delete records. The keys of the index contain the name, so the
     * records of a forgotten channel are not indexed. */
    bool is_forgotten = row->channel.id.len == 0;
    if (is_forgotten)
        return 0;

    if (record_is_note(row)) {
        if (visit != NULL) {
            struct store_key key;
            key_delete_block(&key, slot, row->channel, LEVEL_OF_NOTES, request_hash(row), row->log_index);
            visit(batch, STORE_DELETE_LOG, &key);
        }
        return 1;
    }

    /* Any other record is indexed only to answer "which record has deleted this seq?". A record that has deleted no
     * message is never the answer, so it needs no rows. */
    if (row->deleted_count == 0)
        return 0;

    /* Divide each range into the largest possible blocks. For example, 3-9 becomes 3, 4-7 and 8-9. */
    uint64_t count = 0;
    for (uint32_t i = 0; i < row->ranges_count; i++) {
        uint64_t start = row->ranges[i].start;
        for (uint64_t seqs_left = row->ranges[i].end - start + 1; seqs_left > 0; count++) {
            int level = largest_level(start, seqs_left);
            if (visit != NULL) {
                struct store_key key;
                key_delete_block(&key, slot, row->channel, (uint8_t)level, start, row->log_index);
                visit(batch, STORE_DELETE_LOG, &key);
            }
            start += UINT64_C(1) << level;
            seqs_left -= UINT64_C(1) << level;
        }
    }
    return count;
}

uint64_t store_count_delete_blocks(const struct row_delete_record *row)
{
    return visit_seq_index_rows(/* batch */ NULL, /* slot */ 0, row, /* visit */ NULL);
}

uint64_t store_delete_record_bytes(const struct row_delete_record *row)
{
    enum { ROW_BYTES = 64 }; /* of a row in memory, without the channel's id */
    const struct delete_origin *origin = &row->origin;
    uint64_t rows = 2 + store_count_delete_blocks(row);
    return rows * (ROW_BYTES + row->channel.id.len) + row->ranges_count * sizeof(*row->ranges) +
           origin->request_id.len + origin->operator_name.len + origin->reason.len;
}

uint64_t store_count_range_blocks(struct range range)
{
    uint64_t seqs = range.end - range.start + 1, count = 0;
    for (uint64_t done = 0; done < seqs; count++)
        done += UINT64_C(1) << largest_level(range.start + done, seqs - done);
    return count;
}

/* Adds an index row. Its key says everything, so its value has only the version and the checksum. */
static void put_index_row(struct store_batch *batch, enum store_family family, const struct store_key *key)
{
    record_opaque_encode(&batch->value, family, key_bytes(key), BYTES_NONE);
    store_batch_put(batch, family, key);
}

void store_put_delete_record(struct store_batch *batch, uint32_t slot, const struct row_delete_record *row)
{
    struct store_key key;
    key_delete_record(&key, slot, row->log_index);
    record_delete_record_encode(&batch->value, key_bytes(&key), row);
    store_batch_put(batch, STORE_DELETE_LOG, &key);

    key_delete_index(&key, slot, row->channel, row->log_index);
    put_index_row(batch, STORE_DELETE_LOG, &key);
    visit_seq_index_rows(batch, slot, row, put_index_row);
}

void store_remove_delete_record(struct store_batch *batch, uint32_t slot, const struct row_delete_record *row)
{
    struct store_key key;
    key_delete_record(&key, slot, row->log_index);
    store_batch_remove(batch, STORE_DELETE_LOG, &key);

    key_delete_index(&key, slot, row->channel, row->log_index);
    store_batch_remove(batch, STORE_DELETE_LOG, &key);
    visit_seq_index_rows(batch, slot, row, store_batch_remove);
}

/* Finds the first or last index row with a key in [lower, upper), and sets *log_index to the log index of the record
 * that it points to. Leaves *log_index unchanged if the range has no row. */
static enum err read_log_index(struct store *store, const struct store_snapshot *snapshot,
                               const struct store_key *lower, const struct store_key *upper, bool last,
                               uint64_t *log_index)
{
    const struct engine_ops *ops = store->engine->ops;
    struct engine_iter *iter = ops->iter_new(store->engine, store_engine_snapshot(snapshot), STORE_DELETE_LOG,
                                             key_bytes(lower), key_bytes(upper), /* is_scan */ false);

    (last ? ops->iter_last : ops->iter_first)(iter);
    enum err err = OK;
    if (iter->valid) {
        /* The value is empty, and is decoded only to verify the checksum. */
        err = record_opaque_decode(STORE_DELETE_LOG, iter->key, iter->value, &(struct bytes){0});
        if (err == OK && !key_delete_index_parse(iter->key, log_index))
            err = ERR_CORRUPT;
    }

    enum err close_err = ops->iter_close(iter);
    return err == OK ? close_err : err;
}

enum err store_find_note(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                         const struct row_delete_record *like, uint64_t from_index, uint64_t below_index, bool last,
                         struct store_value *value, struct row_delete_record *ret)
{
    if (from_index >= below_index || like->channel.id.len == 0)
        return ERR_NOT_FOUND;

    struct store_key lower, upper;
    uint64_t log_index = 0, hash = request_hash(like);
    key_delete_block(&lower, slot, like->channel, LEVEL_OF_NOTES, hash, from_index);
    key_delete_block(&upper, slot, like->channel, LEVEL_OF_NOTES, hash, below_index);
    enum err err = read_log_index(store, snapshot, &lower, &upper, last, &log_index);
    if (err != OK || log_index == 0)
        return err == OK ? ERR_NOT_FOUND : err;

    /* The note must exist, because it is written and removed together with its index row. */
    err = store_get_delete_record(store, snapshot, slot, log_index, value, ret);
    if (err != OK)
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;

    /* A client chooses all that is hashed, and could cause a collision. */
    bool is_alike = record_is_idle_trim(like) ? record_is_idle_trim(ret) && has_same_operator_and_reason(like, ret)
                                              : is_same_request(like, ret);
    return is_alike ? OK : ERR_NOT_FOUND;
}

enum err store_has_same_request(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                const struct row_delete_record *request, uint64_t from_index, bool *ret)
{
    struct store_value value;
    struct row_delete_record found;
    store_value_init(&value);
    enum err err =
        store_find_note(store, snapshot, slot, request, from_index, UINT64_MAX, /* last */ true, &value, &found);
    *ret = err == OK && is_same_request(&found, request);
    store_value_done(&value);
    return err == ERR_NOT_FOUND ? OK : err;
}

/* Sets *ret to whether the delete record at log_index found none of its seqs already deleted. If so, no earlier
 * record contains any of them, and store_find_delete_of can stop. log_index comes from an index, so a missing record
 * is ERR_CORRUPT. */
static enum err read_overlaps_no_earlier(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                         uint64_t log_index, bool *ret)
{
    struct store_value value;
    struct row_delete_record row;
    store_value_init(&value);
    enum err err = store_get_delete_record(store, snapshot, slot, log_index, &value, &row);
    *ret = err == OK && row.already_deleted == 0;
    store_value_done(&value);
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

enum err store_find_delete_of(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                              struct channel channel, uint64_t seq, struct range deleted_range, uint64_t *ret_log_index)
{
    /* Deletes can overlap, so several records can contain seq. The one with the lowest log index has deleted the
     * message; the others found it gone. Each of these records is indexed under a block that contains seq, so look at
     * one block per level: for seq 5, at 5, 4-5, 4-7, 0-7, and so on.
     *
     * Stop early at a record that overlaps no earlier delete, because no earlier record can then contain seq. */
    uint64_t earliest_index = UINT64_MAX;
    bool overlaps_no_earlier = false;
    enum err err = OK;
    for (uint8_t level = 0; err == OK && !overlaps_no_earlier && level <= LEVEL_MAX; level++) {
        uint64_t mask = (UINT64_C(1) << level) - 1;
        struct range block = {seq & ~mask, seq | mask}; /* the block of this level that contains seq */
        if (block.start < deleted_range.start || block.end > deleted_range.end)
            break; /* this block and all larger ones contain a seq that is not deleted, so no record has them */

        /* Look for a record that has this block, and a log index below earliest_index. If there is one,
         * read_log_index lowers earliest_index to it. */
        struct store_key lower, upper;
        key_delete_block(&lower, slot, channel, level, block.start, 0);
        key_delete_block(&upper, slot, channel, level, block.start, earliest_index);
        uint64_t previous_earliest = earliest_index;
        err = read_log_index(store, snapshot, &lower, &upper, /* last */ false, &earliest_index);
        bool has_found_earlier = earliest_index != previous_earliest;
        if (err == OK && has_found_earlier)
            err = read_overlaps_no_earlier(store, snapshot, slot, earliest_index, &overlaps_no_earlier);
    }

    *ret_log_index = earliest_index;
    return err == OK && earliest_index == UINT64_MAX ? ERR_NOT_FOUND : err;
}
