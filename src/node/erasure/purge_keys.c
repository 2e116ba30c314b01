/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the keys that the purge of a slot must cover, so that its cost follows what was deleted. */
#include "node/engine/engine.h"
#include "node/erasure/erasure.h"

enum { RECORD_RANGES_MAX = 16 }; /* a delete with more counts as one range, from its first seq to its last */

/* Returns false if there are too many, if a record no longer names its channel, or if they cannot be read. */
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
            store_purge_add_messages(files, part->slot, record->channel, seqs);
        }
    }
    return store_iter_done(iter) == OK && is_named && files->ranges_count < limit;
}

/* Also true if the mark cannot be read. */
static bool is_marked(struct store *store, const struct purge_part *part, enum store_slot_key kind)
{
    struct row_mark mark;
    return store_get_mark(store, part->slot, kind, &mark) != OK || mark.log_index > part->purged;
}

/* Whatever cannot be read is purged as a whole; the loop reports the damage. Entries are applied meanwhile, so what says
 * that records are missing is read after the records. */
void purge_add_keys(struct store *store, struct msg *msg, const struct purge_part *part, uint32_t max,
                    struct store_purge *files)
{
    struct msg_slot_state state;
    bool is_known = !part->is_dropped && add_deletes(store, part, max, files) &&
                    msg_get_slot_state(msg, part->slot, &state, NULL) == OK &&
                    (state.floor <= part->purged || MUTANT(purge_trusts_records)) &&
                    !is_marked(store, part, STORE_SLOT_REPLACED);
    if (!is_known) {
        store_purge_add_slot(files, part->slot);
        return;
    }
    store_purge_add_family(files, part->slot, STORE_USERS); /* a job that has ended no longer knows its user */
    if (is_marked(store, part, STORE_SLOT_EXPIRED))
        store_purge_add_family(files, part->slot, STORE_DEDUP);
}
