/* SPDX-License-Identifier: Apache-2.0 */
/* Stores and reports how far each slot is purged on this node. A slot has two log indexes for that, each with a time:
 *
 *   purged index   At that time, no file of this node had a message that was deleted up to this index.
 *   erased index   The same holds for each erasure up to this index, and for all earlier deletes in its channels.
 *
 * Nor did any file have a log entry up to either index. Each run of the purge (a *pass*, see purge.c) raises the erased
 * index, and one that takes all deletes of the slot raises both. Later events cannot make these statements false. So
 * the indexes go back only when the replica loses its rows: when the replica is removed, or replaced by an older
 * copy. */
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
    if (purged->state != PURGED_UNREAD)
        return purged;

    struct row_purge_marker row = {0}, erased = {0};
    enum err err = store_get_purge_marker(group->node->store, group->slot, STORE_SLOT_PURGED, &row);
    if (err == OK)
        err = store_get_purge_marker(group->node->store, group->slot, STORE_SLOT_ERASED, &erased);

    if (row.log_index == DROPPED_ROW.log_index && row.time_ms == DROPPED_ROW.time_ms)
        *purged = dropped_now(group->node);
    else
        *purged = (struct purged_index){PURGED_CURRENT, row.log_index, .erased = MAX(row.log_index, erased.log_index)};

    if (err == ERR_CORRUPT) { /* no other replica has these rows, so the whole slot is purged again */
        purge_dropped(group);
        damage_found(group->node, group->slot);
    } else if (err != OK) {
        node_fail(group->node, err, "cannot read which deletes are purged");
    }
    return purged;
}

void purged_index_save(struct group *group, const struct purge_part *part, uint64_t time_ms)
{
    const struct purged_index *purged = &purge_slot_of(group)->purged;
    struct store_batch *batch = disk_batch(group->node);
    const struct row_purge_marker row = {part->target, time_ms};
    assert(purged->state != PURGED_UNREAD);
    assert_in_tests(part->target >= purged->index);

    if (part->scope == PURGE_ERASURES) {
        assert(purged->state == PURGED_CURRENT);
        if (part->target > purged->erased)
            store_put_purged(batch, group->slot, STORE_SLOT_ERASED, row);
    } else if (part->target == 0) { /* the pass has purged only the rows of a dropped replica: removes DROPPED_ROW */
        store_put_slot_value(batch, group->slot, STORE_SLOT_PURGED, BYTES_NONE);
    } else if (part->target > purged->index) {
        store_put_purged(batch, group->slot, STORE_SLOT_PURGED, row);
    }
}

void purged_index_saved(struct purged_index *purged, const struct purge_part *part)
{
    /* The pass has skipped the deletes up to the indexes that it began with, so these must not have gone back. A
     * slot that loses its rows is taken out of the pass. */
    assert(purged->state == part->before.state);
    assert(purged->index == part->before.index);
    assert(purged->erased >= part->before.erased);

    purged->state = PURGED_CURRENT;
    purged->erased = MAX(purged->erased, part->target); /* urgent passes can overtake a routine one */
    if (part->scope == PURGE_ALL)
        purged->index = part->target;
}

/* ---- events that leave bytes in the files without a delete ------------------------------------ */

void purge_dropped(struct group *group)
{
    struct purge_slot *slot = purge_slot_of(group);
    struct store_batch *batch = disk_batch(group->node);

    /* A running pass must not store its result for rows that are gone. */
    slot->purged = dropped_now(group->node);
    slot->parts[PASS_URGENT] = slot->parts[PASS_ROUTINE] = NULL;
    slot->counts = (struct purge_counts){0};

    store_put_purged(batch, group->slot, STORE_SLOT_PURGED, DROPPED_ROW);
    store_put_slot_value(batch, group->slot, STORE_SLOT_ERASED, BYTES_NONE);
}

void purge_put_marker(struct group *group, enum store_slot_key kind, raft_index index)
{
    assert(kind != STORE_SLOT_PURGED && kind != STORE_SLOT_ERASED); /* only a pass may raise these */
    store_put_purge_marker(disk_batch(group->node), group->slot, kind,
                           (struct row_purge_marker){index, node_time_ms(group->node)});
}

void purge_discarded(struct group *group, raft_index from)
{
    assert_in_tests(from > group->applied); /* a lower marker might count as purged */
    purge_put_marker(group, STORE_SLOT_REMAINS, from);
}

/* Returns the highest log index that the slot counts as purged, or will when its passes have ended. */
static raft_index highest_claim(struct group *group)
{
    const struct purge_slot *slot = purge_slot_of(group);
    raft_index ret = purged_index_load(group)->erased;
    for (enum pass_kind kind = 0; kind < PASS_KINDS; kind++)
        if (slot->parts[kind] != NULL)
            ret = MAX(ret, slot->parts[kind]->target);
    return ret;
}

/* Every install discards log entries, and stores its progress, which contains the key of a row. A full install also
 * removes all rows, and a delta can remove dedup rows and user rows. All of this must be purged, even on a replica
 * that has applied nothing: it can have the rows of an unfinished install. */
void purge_replaced(struct group *group, raft_index index, bool is_full)
{
    struct purge_slot *slot = purge_slot_of(group);

    /* The slot may already be purged up to the applied index. So if unapplied entries are discarded, the marker needs a
     * higher index, or it would count as purged. */
    bool has_unapplied = group->last.index > group->applied;
    raft_index discarded = has_unapplied ? group->applied + 1 : group->applied;
    raft_index marked = MAX(index, discarded);
    if (is_full) {
        purge_put_marker(group, STORE_SLOT_REPLACED, marked);
    } else {
        purge_put_marker(group, STORE_SLOT_EXPIRED, marked);
        purge_put_marker(group, STORE_SLOT_NAMES_REMOVED, marked);
    }

    /* The stored progress is new even if the install brings the same rows again. So this marker must be above what
     * the slot counts as purged. */
    raft_index claimed = MIN(highest_claim(group), index);
    purge_put_marker(group, STORE_SLOT_VALUES_REPLACED, MAX(marked, claimed + 1));

    /* The new rows may have messages that were deleted above `index`, and that already count as purged. */
    if (highest_claim(group) > index)
        purge_dropped(group);

    /* Leave the running passes. Their other slots need not wait for the install, and store_purge proves nothing for a
     * slot whose rows are all removed meanwhile. */
    for (enum pass_kind kind = 0; kind < PASS_KINDS; kind++)
        if (!purge_is_saving(group->node, kind))
            slot->parts[kind] = NULL;
    assert(highest_claim(group) <= index);

    slot->counts = (struct purge_counts){0};
    slot->due.clear_ms = 0;
    purge_reread(group); /* the install can end before the next scan notices it */
}

/* ---- queries ---------------------------------------------------------------------------------- */

raft_index purge_get(struct group *group, enum purge_scope scope)
{
    const struct purged_index *purged = purged_index_load(group);
    if (purged->state == PURGED_DROPPED)
        assert(purged->erased == 0);
    assert(purged->index <= purged->erased);
    return scope == PURGE_ERASURES ? purged->erased : purged->index;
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
