/* SPDX-License-Identifier: Apache-2.0 */
/* Each journal has the catalog of each node that has answered, and a source has its own. A catalog counts unless a journal has a
 * later one. The record of a source itself always counts: that backup exists, whatever its node has believed.
 *
 * `purged` of a record stays valid, because the new log continues above the old one. But it ends before an edit that the
 * restore has made a delete: the backup can have the new text. `lacks_from` stays valid only if the backup ends no later
 * than the source. A later one can have messages that the restore has lost, of any user and channel. */
#include "rescue/inherit.h"

#include <string.h>

#include "base/alloc.h"
#include "store/catalog_record.h"

struct heir {
    const struct rescue_slot_report *slots;
    uint32_t slot_count;
    struct catalog_record *records; /* owned; oldest first */
    uint32_t count, capacity;
};

/* Takes the record. Of two records of one backup, the first one counts, with the copies that either knows. */
static void take(struct heir *heir, struct catalog_record *record)
{
    uint32_t at = 0;
    for (; at < heir->count && heir->records[at].created_ms <= record->created_ms; at++) {
        struct catalog_record *one = &heir->records[at];
        if (one->created_ms == record->created_ms && one->old_node == record->old_node &&
            strcmp(one->id, record->id) == 0) {
            one->state = record->state == CATALOG_INHERITED ? record->state : one->state;
            if (record->is_downloaded && !(one->is_downloaded && MUTANT(restore_shortens_downloads)))
                catalog_record_add_download(one, record->download_expire_ms);
            catalog_record_done(record);
            return;
        }
    }
    heir->records = alloc_grow(heir->records, heir->count, &heir->capacity, sizeof(*heir->records));
    memmove(&heir->records[at + 1], &heir->records[at], (heir->count++ - at) * sizeof(*heir->records));
    heir->records[at] = *record;
}

/* only_ms: takes only the node's backup of this time; 0: all. Returns false if the catalog is invalid. */
static bool take_catalog(struct heir *heir, node_id node, struct bytes encoded, uint64_t only_ms)
{
    struct catalog_record *records;
    uint32_t count;
    bool is_valid = catalog_records_decode(encoded, heir->slot_count, &records, &count);
    for (struct catalog_record *record = records; count > 0 && record < records + count; record++) {
        if (only_ms != 0 && (record->created_ms != only_ms || record->old_node != 0)) {
            catalog_record_done(record);
            continue;
        }
        record->old_node = record->old_node == 0 ? node : record->old_node;
        record->state = record->state == CATALOG_GONE ? CATALOG_GONE : CATALOG_INHERITED;
        for (uint32_t i = 0; i < heir->slot_count; i++) {
            const struct rescue_slot_report *slot = &heir->slots[i];
            if (record->lacks_from[i] > slot->applied + 1 && !MUTANT(restore_trusts_later_backups))
                record->lacks_from[i] = 0;
            if (slot->first_edit != 0 && record->purged[i] != UINT64_MAX)
                record->purged[i] = MIN(record->purged[i], slot->first_edit - 1);
        }
        take(heir, record);
    }
    catalog_records_free(records, 0);
    return is_valid;
}

/* Whether a journal has a later catalog of the node. A time in the future is from clocks that were ahead, and proves nothing. */
static bool has_later(const struct journal *journal, uint64_t node, uint64_t than_ms, uint64_t now_ms)
{
    for (uint32_t i = 0; i < journal->catalogs_count; i++) {
        const struct journal_catalog *one = &journal->catalogs[i];
        if (one->node == node && one->listed_ms > than_ms && (one->listed_ms <= now_ms || MUTANT(future_catalog_wins)))
            return true;
    }
    return false;
}

/* Returns false if its catalog cannot be read. That must not prevent a restore. */
static bool take_source(struct heir *heir, const struct rescue_source *source, const struct journal *journal,
                        uint64_t now_ms)
{
    bool is_older = source->is_backup && has_later(journal, source->identity.node_id, source->created_ms, now_ms);
    struct store_value value;
    struct bytes encoded;
    store_value_init(&value);
    enum err err = store_get_slot_value(source->store, NULL, 0, STORE_SLOT_BACKUPS, &value, &encoded);
    bool is_read = err == OK ? take_catalog(heir, source->identity.node_id, encoded, is_older ? source->created_ms : 0)
                             : err == ERR_NOT_FOUND;
    store_value_done(&value);
    return is_read;
}

/* The position of the first catalog of the node, or the number of catalogs. */
static uint32_t find_first(const struct journal *journal, uint64_t node)
{
    uint32_t at = 0;
    while (at < journal->catalogs_count && journal->catalogs[at].node != node)
        at++;
    return at;
}

/* Counts the nodes whose backups neither the journal nor a source has listed. */
static uint32_t count_unknown(const struct rescue_options *options, const struct journal *journal, const bool *is_read)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < journal->catalogs_count; i++) {
        uint64_t node = journal->catalogs[i].node;
        bool is_known = has_later(journal, node, 0, UINT64_MAX);
        for (uint32_t k = 0; k < options->sources_count; k++)
            is_known |= is_read[k] && options->sources[k].identity.node_id == node;
        count += !is_known && find_first(journal, node) == i;
    }
    for (uint32_t k = 0; k < options->sources_count; k++)
        count += !is_read[k] && find_first(journal, options->sources[k].identity.node_id) == journal->catalogs_count;
    return count;
}

enum err inherit_backups(const struct rescue_options *options, const struct journal *journal, struct store *store,
                         struct rescue_report *report, struct why *why)
{
    struct heir heir = {.slots = report->slots, .slot_count = report->slots_count};
    bool is_read[RESCUE_SOURCES_MAX];
    assert(options->sources_count <= RESCUE_SOURCES_MAX);
    for (uint32_t i = 0; i < journal->catalogs_count; i++) {
        const struct journal_catalog *one = &journal->catalogs[i];
        if (!has_later(journal, one->node, one->listed_ms, options->now_ms))
            (void)take_catalog(&heir, one->node, one->encoded, 0); /* it was checked */
    }
    for (uint32_t i = 0; i < options->sources_count; i++)
        is_read[i] = take_source(&heir, &options->sources[i], journal, options->now_ms);
    report->backups = heir.count;
    report->unknown_catalogs = count_unknown(options, journal, is_read);
    struct buf encoded = BUF_INIT;
    struct store_batch *batch = store_batch_new(store);
    catalog_records_encode(heir.records, heir.count, heir.slot_count, &encoded);
    store_put_slot_value(batch, 0, STORE_SLOT_BACKUPS, buf_bytes(&encoded));
    enum err err = heir.count == 0 ? OK : store_write(store, batch, true, why);
    store_batch_free(batch);
    buf_done(&encoded);
    catalog_records_free(heir.records, heir.count);
    return err;
}
