/* SPDX-License-Identifier: Apache-2.0 */
/* Stores and reports how far each slot is purged on this node: its *purged index*. Each run of the purge (a *pass*, see
 * purge.c) raises this log index, and stores it with a time. At that time, no file of this node had a message that was
 * deleted up to this index, nor any log entry up to it. Later events cannot make that false. So the index goes back only
 * when the replica loses its rows: when the replica is removed, or replaced by an older copy. */
#include "node/disk/disk.h"
#include "node/erasure/purge_state.h"
#include "node/health/fail.h"
#include "node/state/clock.h"
#include "node/upkeep/upkeep.h"

/* The stored value for PURGED_DROPPED, which says that the files may have rows of a removed or replaced replica. No
 * pass stores the index 0, and a missing row reads as all zeros. */
static const struct row_purge_marker DROPPED_ROW = {.log_index = 0, .time_ms = 1};

static struct purged_index dropped_now(const struct node *node)
{
    return (struct purged_index){.state = PURGED_DROPPED, .dropped_ms = node->now_ms};
}

const struct purged_index *purged_index_load(struct group *group)
{
    struct purged_index *purged = &purge_slot_of(group)->purged;
    struct row_purge_marker row = {0};
    if (purged->state != PURGED_UNREAD)
        return purged;
    enum err err = store_get_purge_marker(group->node->store, group->slot, STORE_SLOT_PURGED, &row);
    if (row.log_index == DROPPED_ROW.log_index && row.time_ms == DROPPED_ROW.time_ms)
        *purged = dropped_now(group->node);
    else
        *purged = (struct purged_index){.state = PURGED_CURRENT, .index = row.log_index};
    if (err == ERR_CORRUPT) { /* no other replica has this row, so the whole slot is purged again */
        purge_dropped(group);
        damage_found(group->node, group->slot);
    } else if (err != OK) {
        node_fail(group->node, err, "cannot read which deletes are purged");
    }
    return purged;
}

void purged_index_save(struct group *group, raft_index index, uint64_t time_ms)
{
    struct purge_slot *slot = purge_slot_of(group);
    struct store_batch *batch = disk_batch(group->node);
    assert(slot->purged.state != PURGED_UNREAD);
    assert_in_tests(index >= slot->purged.index);
    if (index == 0) { /* the pass has purged only the rows of a dropped replica: removes DROPPED_ROW */
        store_put_slot_value(batch, group->slot, STORE_SLOT_PURGED, BYTES_NONE);
        return;
    }
    if (index > slot->purged.index)
        store_put_purged(batch, group->slot, (struct row_purge_marker){index, time_ms});
}

/* ---- events that leave bytes in the files without a delete ------------------------------------ */

void purge_dropped(struct group *group)
{
    struct purge_slot *slot = purge_slot_of(group);
    struct store_batch *batch = disk_batch(group->node);
    slot->purged = dropped_now(group->node);
    slot->part = NULL;
    slot->counts = (struct purge_counts){0};
    store_put_purged(batch, group->slot, DROPPED_ROW);
}

void purge_put_marker(struct group *group, enum store_slot_key kind, raft_index index)
{
    assert(kind != STORE_SLOT_PURGED); /* only a pass may raise the purged index */
    store_put_purge_marker(disk_batch(group->node), group->slot, kind,
                           (struct row_purge_marker){index, node_time_ms(group->node)});
}

void purge_discarded(struct group *group, raft_index from)
{
    assert_in_tests(from > group->applied); /* a lower marker might count as purged */
    purge_put_marker(group, STORE_SLOT_REMAINS, from);
}

/* Every install discards log entries. A full install also removes all rows, and a delta can remove dedup rows and user
 * rows. That holds also for a replica that has applied nothing: it can have the rows of an unfinished install. */
void purge_replaced(struct group *group, raft_index index, bool is_full)
{
    struct purge_slot *slot = purge_slot_of(group);
    raft_index purged = purged_index_load(group)->index;
    /* The slot may already be purged up to the applied index. So if unapplied entries are discarded, the marker needs a
     * higher index, or it would count as purged. */
    raft_index discarded = group->last.index > group->applied ? group->applied + 1 : group->applied;
    raft_index marked = MAX(index, discarded);
    if (is_full) {
        purge_put_marker(group, STORE_SLOT_REPLACED, marked);
    } else {
        purge_put_marker(group, STORE_SLOT_EXPIRED, marked);
        purge_put_marker(group, STORE_SLOT_NAMES_REMOVED, marked);
    }
    bool is_older = purged > index || (slot->part != NULL && slot->part->target > index);
    if (is_older)
        purge_dropped(group);
    purge_reread(group); /* the install can end before the next scan notices it */
    /* Leave the running pass. Its other slots need not wait for the install, and store_purge proves nothing for a slot
     * whose rows are all removed meanwhile. */
    if (!purge_is_saving(group->node))
        slot->part = NULL;
    slot->counts = (struct purge_counts){0};
    /* The new rows may have messages that were deleted above `index`. */
    assert(slot->purged.index <= index);
    if (slot->part != NULL)
        assert(slot->part->target <= index);
}

/* ---- queries ---------------------------------------------------------------------------------- */

raft_index purge_get(struct group *group)
{
    const struct purged_index *purged = purged_index_load(group);
    if (purged->state == PURGED_DROPPED)
        assert(purged->index == 0);
    return purged->index;
}

const char *purge_find_leftover(struct group *group)
{
    if (group->state != REPLICA_REMOVED && !replica_is_blank(group))
        return "removing a replica";
    /* A crash can leave log entries of a removed replica. */
    bool has_entries = replica_is_removed(group) && group->last.index > group->base.index;
    bool has_rows = purged_index_load(group)->state == PURGED_DROPPED;
    return has_rows || has_entries ? "not purged yet" : NULL;
}
