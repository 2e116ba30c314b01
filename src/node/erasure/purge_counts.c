/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the deletes that are not purged yet, for the metrics only. New deletes are counted when they are applied.
 * Deletes that were applied before the counting began are read from the delete log, a few at a time. A delete
 * counts until the slot's purged index passes it, even if an erasure has removed its bytes before. */
#include "node/erasure/purge_state.h"
#include "node/limits.h"

static void add(struct purge_count *sum, struct purge_count part)
{
    sum->deletes += part.deletes;
    sum->messages += part.messages;
    sum->bytes += part.bytes;
}

void purge_deleted(struct group *group, const struct msg_delete_result *deleted)
{
    struct purge_counts *counts = &purge_slot_of(group)->counts;
    purge_reread(group);
    if (!counts->is_counting)
        return;

    add(&counts->later, (struct purge_count){1, deleted->deleted_count, deleted->deleted_bytes});
    /* Record the delete's time now, not at the next scan, so that the metric unpurged_since_s agrees with the
     * counts. */
    purge_due_add(group->node, &purge_slot_of(group)->due, deleted->deleted_at_ms);
}

/* Prefetches the delete records that purge_counts_read counts next. */
static void read_ahead(struct node *node, slot_id slot, uint64_t counted)
{
    enum err err =
        msg_sum_deletes(node->msg, slot, counted, UINT64_MAX, NODE_PURGE_COUNT_MAX, &(struct msg_deletes_sum){0}, NULL);
    (void)err; /* this only fills the cache; purge_counts_read reports the error */
}

enum err purge_counts_read(struct group *group, struct purge_slot *slot, uint64_t *max)
{
    struct purge_counts *counts = &slot->counts;
    struct msg_deletes_sum sum = {0};

    /* The first call starts the counting. From here on, purge_deleted counts each new delete. */
    if (!counts->is_counting)
        *counts = (struct purge_counts){.is_counting = true, .counted = slot->purged.index, .old_end = group->applied};

    if (counts->counted >= counts->old_end || *max == 0)
        return OK;
    if (!reads_pass(&slot->counts_gate, group, read_ahead, counts->counted))
        return OK;

    enum err err = msg_sum_deletes(group->node->msg, group->slot, counts->counted, counts->old_end, *max, &sum, NULL);
    if (err != OK)
        return err;

    assert(sum.count <= *max);
    add(&counts->old, (struct purge_count){sum.count, sum.messages, 0});

    /* If fewer records were found than allowed, there are no more. */
    counts->counted = sum.count == *max ? sum.last_index : counts->old_end;
    *max -= sum.count;
    return OK;
}

void purge_counts_drop(struct purge_counts *counts, const struct purge_part *part)
{
    if (!counts->is_counting || counts->old_end > part->target) { /* the counting has begun after the pass: repeat it */
        *counts = (struct purge_counts){0};
        return;
    }

    assert(part->counts.deletes <= counts->later.deletes);
    counts->later.deletes -= part->counts.deletes;
    counts->later.messages -= part->counts.messages;
    counts->later.bytes -= part->counts.bytes;
    counts->old = (struct purge_count){0};
    counts->counted = counts->old_end;
}

void purge_get_metrics(const struct node *node, struct node_metrics *ret)
{
    struct purge_count sum = {0};
    bool is_loaded = true, is_counted = true, has_old = false;
    ret->unpurged_since_s = 0;

    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct purge_slot *slot = purge_slot_of(&node->groups[i]);
        uint64_t since_s = slot->due.since_ms / 1000;
        add(&sum, slot->counts.old);
        add(&sum, slot->counts.later);
        is_loaded &= slot->purged.state != PURGED_UNREAD;
        is_counted &= slot->purged.state != PURGED_UNREAD && slot->counts.counted >= slot->counts.old_end;
        has_old |= slot->counts.old.messages > 0;
        purge_offer_overdue(&node->groups[i], ret);
        bool is_oldest = ret->unpurged_since_s == 0 || since_s < ret->unpurged_since_s;
        if (since_s != 0 && is_oldest)
            ret->unpurged_since_s = since_s;
    }

    if (!is_loaded && ret->unpurged_since_s == 0)
        ret->unpurged_since_s = NODE_UNKNOWN;

    /* The size of old deletes is not known (struct purge_counts). */
    ret->unpurged_deletes = is_counted ? sum.deletes : NODE_UNKNOWN;
    ret->unpurged_messages = is_counted ? sum.messages : NODE_UNKNOWN;
    ret->unpurged_bytes = is_counted && !has_old ? sum.bytes : NODE_UNKNOWN;
}
