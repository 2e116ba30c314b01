/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the key ranges that the purge of a slot must rewrite (purge.c), so that the cost of a purge depends on how
 * much was deleted, and not on the size of the slot. */
#include "node/erasure/erasure.h"
#include "node/state/node_state.h"
#include "store/jobs.h"

/* If a delete has more ranges than this, they are purged as one range, from its first to its last seq. */
enum { RECORD_RANGES_MAX = 16 };

/* Adds to `files`, the list of key ranges to purge, those of the deletes with a log index in (part->purged,
 * part->target]. Returns false if the whole slot must be purged instead: there are `max` ranges or more, a record's
 * channel was forgotten so that its keys are unknown, or the delete log cannot be read. */
static bool add_deletes(struct store *store, const struct purge_part *part, uint32_t max, struct store_purge *files)
{
    uint32_t limit = files->ranges_count + max;
    struct store_iter *iter = store_iter_delete_log(store, NULL, part->slot, NULL, part->purged + 1, part->target);
    bool is_named = true;
    while (is_named && files->ranges_count < limit && store_iter_next(iter)) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        is_named = record->channel.id.len > 0;
        uint32_t step = record->ranges_count > RECORD_RANGES_MAX ? record->ranges_count : 1;
        for (uint32_t i = 0; i < record->ranges_count; i += step) {
            struct range seqs = {record->ranges[i].start, record->ranges[i + step - 1].end};
            assert_in_tests(seqs.start <= seqs.end); /* else the range would purge nothing */
            store_purge_add_messages(files, part->slot, record->channel, seqs);
        }
    }
    return store_iter_done(iter) == OK && is_named && files->ranges_count < limit;
}

/* Whether the slot has a purge marker of this kind that is newer than its last purge (part->purged). Also true if
 * the marker cannot be read. */
static bool is_marked(struct store *store, const struct purge_part *part, enum store_slot_key kind)
{
    struct row_purge_marker marker;
    return store_get_purge_marker(store, part->slot, kind, &marker) != OK || marker.log_index > part->purged;
}

/* Adds the key ranges of the part's delete records and ended jobs. Returns false if these may not cover all deleted
 * bytes, or if a row cannot be read (the node loop reports the damage). */
static bool add_recorded(struct store *store, struct msg *msg, const struct purge_part *part, uint32_t max,
                         struct store_purge *files)
{
    /* No record names the rows of a dropped replica. */
    if (part->is_dropped)
        return false;
    if (!add_deletes(store, part, max, files))
        return false;
    if (store_purge_add_jobs(store, files, part->slot, part->purged) != OK)
        return false;

    /* Records up to the floor may be gone. The floor and the marker are read after the records, because the node may
     * remove records while this function runs. */
    struct msg_slot_state state;
    if (msg_get_slot_state(msg, part->slot, &state, NULL) != OK)
        return false;
    if (state.floor > part->purged)
        return false;

    /* A full install removes all rows, without a record. */
    return !is_marked(store, part, STORE_SLOT_REPLACED);
}

void purge_add_keys(struct store *store, struct msg *msg, const struct purge_part *part, uint32_t max,
                    struct store_purge *files)
{
    if (!add_recorded(store, msg, part, max, files)) {
        store_purge_add_slot(files, part->slot);
        return;
    }
    if (is_marked(store, part, STORE_SLOT_EXPIRED))
        store_purge_add_family(files, part->slot, STORE_DEDUP);
    if (is_marked(store, part, STORE_SLOT_NAMES_REMOVED))
        store_purge_add_names(files, part->slot);
}
