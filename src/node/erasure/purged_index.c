/* SPDX-License-Identifier: Apache-2.0 */
/* Stores and reports how far each slot is purged on this node. The purged and the erased index are each stored with a
 * time at which the files were clean. No file had a log entry up to the index then, either.
 *
 * The indexes go back only when the replica loses its rows: when it is removed, or replaced by an older copy. */
#include "node/disk/disk.h"
#include "node/erasure/purge_state.h"
#include "node/health/fail.h"
#include "node/state/clock.h"
#include "node/upkeep/upkeep.h"

/* The stored value for PURGED_DROPPED, which says that the files may have rows of a removed or replaced replica. No
 * pass stores the index 0, and a missing row reads as all zeros. */
static const struct row_purge_marker DROPPED_ROW = {.log_index = 0, .time_ms = 1};

static struct purged_index dropped_state(const struct node *node)
{
    return (struct purged_index){.state = PURGED_DROPPED, .dropped_ms = node->now_ms};
}

const struct purged_index *purged_index_load(struct group *group)
{
    struct purged_index *purged = &purge_slot_of(group)->purged;
    if (purged->state != PURGED_UNREAD)
        return purged;

    /* The two indexes are stored in the row format of a marker, so store_get_purge_marker reads them. A missing row
     * reads as 0. Errors are handled at the end, because *purged must get a value in any case. */
    struct row_purge_marker purged_row = {0}, erased_row = {0};
    enum err err = store_get_purge_marker(group->node->store, group->slot, STORE_SLOT_PURGED, &purged_row);
    if (err == OK)
        err = store_get_purge_marker(group->node->store, group->slot, STORE_SLOT_ERASED, &erased_row);

    /* The erased index is at least the purged index, because purging all deletes includes the erasures. */
    if (purged_row.log_index == DROPPED_ROW.log_index && purged_row.time_ms == DROPPED_ROW.time_ms)
        *purged = dropped_state(group->node);
    else
        *purged = (struct purged_index){.state = PURGED_CURRENT,
                                        .deletes_through = purged_row.log_index,
                                        .erasures_through = MAX(purged_row.log_index, erased_row.log_index)};

    /* The indexes describe this node's own files, so a damaged row cannot be repaired from another node. Assume that
     * nothing is purged, as for a dropped replica. */
    if (err == ERR_CORRUPT) {
        purge_on_replica_dropped(group);
        damage_found(group->node, group->slot);
    } else if (err != OK) {
        node_fail(group->node, err, "cannot read which deletes are purged");
    }
    return purged;
}

void purged_index_save(struct group *group, const struct purge_part *part, uint64_t time_ms)
{
    const struct purged_index *purged = &purge_slot_of(group)->purged;
    struct store_batch *batch = disk_write_batch(group->node);
    const struct row_purge_marker row = {part->target, time_ms};
    assert(purged->state != PURGED_UNREAD);
    assert_in_tests(part->target >= purged->deletes_through);

    /* A pass for the erasures stores the erased index. A pass for all deletes stores only the purged index, which
     * counts for the erasures too. An index that has not risen keeps its row, and so its earlier time. */
    if (part->scope == PURGE_ERASURES) {
        assert(purged->state == PURGED_CURRENT); /* a dropped replica is always purged as a whole */
        if (part->target > purged->erasures_through)
            store_put_purged(batch, group->slot, STORE_SLOT_ERASED, row);
    } else if (part->target == 0) {
        /* The target 0 means that the pass has purged only the rows of a dropped replica, so there is no index to
         * store. The row of the purged index still says "dropped". Remove it, or a restart would repeat the purge. */
        store_put_slot_value(batch, group->slot, STORE_SLOT_PURGED, BYTES_NONE);
    } else if (part->target > purged->deletes_through) {
        store_put_purged(batch, group->slot, STORE_SLOT_PURGED, row);
    }
}

void purged_index_advance(struct purged_index *purged, const struct purge_part *part)
{
    /* The pass has skipped what was already purged when it began (part->before), so the indexes must not have gone back
     * since. They go back only when the replica is dropped, and that takes the slot out of the pass. */
    assert(purged->state == part->before.state);
    assert(purged->deletes_through == part->before.deletes_through);
    assert(purged->erasures_through >= part->before.erasures_through);

    purged->state = PURGED_CURRENT;
    purged->erasures_through = MAX(purged->erasures_through, part->target); /* an urgent pass may have got further */
    if (part->scope == PURGE_ALL)
        purged->deletes_through = part->target;
}

/* ---- events that leave bytes in the files without a delete ------------------------------------ */

void purge_on_replica_dropped(struct group *group)
{
    struct purge_slot *slot = purge_slot_of(group);
    struct store_batch *batch = disk_write_batch(group->node);

    /* Nothing counts as purged any more. Take the slot out of the running passes, which must not store their result
     * for rows that are gone. */
    slot->purged = dropped_state(group->node);
    slot->parts[PASS_URGENT] = slot->parts[PASS_ROUTINE] = NULL;
    slot->counts = (struct purge_counts){0};

    /* Make that outlast a restart. */
    store_put_purged(batch, group->slot, STORE_SLOT_PURGED, DROPPED_ROW);
    store_put_slot_value(batch, group->slot, STORE_SLOT_ERASED, BYTES_NONE);
}

void purge_hasten_dropped(struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count; i++)
        purge_slot_of(&node->groups[i])->purged.is_hastened = true;
}

void purge_put_marker(struct group *group, enum store_slot_key kind, raft_index index)
{
    assert(kind != STORE_SLOT_PURGED && kind != STORE_SLOT_ERASED); /* only a pass may raise these */
    store_put_purge_marker(disk_write_batch(group->node), group->slot, kind,
                           (struct row_purge_marker){index, node_time_ms(group->node)});
}

void purge_on_entries_discarded(struct group *group, raft_index from)
{
    /* The slot may already be purged up to the applied index, so a marker at or below it might count as purged. */
    assert_in_tests(from > group->applied);
    purge_put_marker(group, STORE_SLOT_REMAINS, from);
}

/* Returns the highest log index that the slot counts as purged, or will when its passes have ended. The erased index
 * is the higher of its two indexes. */
static raft_index highest_purged_index(struct group *group)
{
    const struct purge_slot *slot = purge_slot_of(group);
    raft_index ret = purged_index_load(group)->erasures_through;
    for (enum pass_kind kind = 0; kind < PASS_KINDS; kind++)
        if (slot->parts[kind] != NULL)
            ret = MAX(ret, slot->parts[kind]->target);
    return ret;
}

/* An install discards rows and log entries of this replica. Their bytes stay in the files, and no delete refers to
 * them. This function stores purge markers, so that they are purged all the same. The install brings the slot's state
 * at log index `index`. */
static void put_install_markers(struct group *group, raft_index index, bool is_full)
{
    /* The discarded bytes count as gone once the slot is purged up to the markers' index. That is normally the
     * install's index, but this replica can be ahead of the install. If it has applied up to 100, the markers need at
     * least 100 to cover its rows. If it also discards unapplied entries, they need 101: the slot may be purged up to
     * 100 already, and only a higher marker causes another pass. */
    bool has_unapplied = group->last.index > group->applied;
    raft_index min_index = has_unapplied ? group->applied + 1 : group->applied;
    raft_index marker_index = MAX(index, min_index);

    if (is_full) {
        purge_put_marker(group, STORE_SLOT_REPLACED, marker_index);
    } else {
        purge_put_marker(group, STORE_SLOT_EXPIRED, marker_index);
        purge_put_marker(group, STORE_SLOT_NAMES_REMOVED, marker_index);
    }

    /* An install saves its progress by overwriting one row with the last key received. A key can contain the name of a
     * channel or user, so the overwritten values must be purged too (VALUES_REPLACED). To cause another pass, this
     * marker must be above the purged index.
     *
     * A purged index above `index` does not count, hence the MIN. The install then takes the replica back to an older
     * state, which can bring back purged messages, so purge_on_install resets the purged index to 0. */
    raft_index purged_index = MIN(highest_purged_index(group), index);
    purge_put_marker(group, STORE_SLOT_VALUES_REPLACED, MAX(marker_index, purged_index + 1));
}

void purge_on_install(struct group *group, raft_index index, bool is_full)
{
    struct purge_slot *slot = purge_slot_of(group);
    put_install_markers(group, index, is_full);

    /* If a replica has lost its log, an install can take it back to an earlier log index. That can bring back messages
     * that were already purged here, so the whole slot must be purged anew. So must a replica whose rows were wrong,
     * because its purges may have missed messages. */
    if (highest_purged_index(group) > index || (is_full && atomic_load(&group->is_diverged)))
        purge_on_replica_dropped(group);

    /* A pass covers many slots. It cannot purge this slot while the rows are being replaced, and waiting for the
     * install would delay the other slots. So take the slot out of the running passes, unless they are done and only
     * saving their result. */
    for (enum pass_kind kind = 0; kind < PASS_KINDS; kind++)
        if (!purge_is_saving(group->node, kind))
            slot->parts[kind] = NULL;
    assert(highest_purged_index(group) <= index);

    /* The install can bring deletes of any number and age, so forget what was known about the unpurged ones. */
    slot->counts = (struct purge_counts){0};
    slot->due.deletes_not_before_ms = 0; /* their earliest possible time is unknown */
    purge_request_reread(group);
}

/* ---- queries ---------------------------------------------------------------------------------- */

raft_index purge_done_through(struct group *group, enum purge_scope scope)
{
    const struct purged_index *purged = purged_index_load(group);
    if (purged->state == PURGED_DROPPED)
        assert(purged->erasures_through == 0);
    assert(purged->deletes_through <= purged->erasures_through);
    return scope == PURGE_ERASURES ? purged->erasures_through : purged->deletes_through;
}

const char *purge_find_leftover(struct group *group)
{
    /* The replica has had data, and its removal has not ended. */
    if (group->state != REPLICA_REMOVED && !replica_is_blank(group))
        return "removing a replica";

    /* A crash can leave log entries of a removed replica. */
    bool has_entries = replica_is_removed(group) && group->last.index > group->base.index;
    bool has_rows = purged_index_load(group)->state == PURGED_DROPPED;
    return has_rows || has_entries ? "not purged yet" : NULL;
}
