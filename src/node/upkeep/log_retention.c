/* SPDX-License-Identifier: Apache-2.0 */
/* Compacts a slot's Raft log by removing old entries. Each replica does this independently.
 *
 * A replica keeps the largest of: log_keep_applied entries before the applied index, all entries of the last
 * log_keep_hours, and log_min_keep entries. log_max_bytes is the upper bound. Entries that are not applied yet
 * always stay. Entries that an install needs stay too, even beyond that bound, unless the disk is low.
 *
 * All slots share the log files. When the files are much larger than the entries still in them, the entries in the
 * oldest file are removed early, so that the file can be deleted. Otherwise a quiet slot would keep that file for
 * days.
 *
 * Ages and sizes come from samples: now and then the applied index is recorded with the time and the log's size. A
 * compaction by age or size ends at a sample. After a start, samples for the existing log are estimated from a few
 * of its entries. One compaction removes at most NODE_COMPACT_MAX_ENTRIES, as part of a batch that is written
 * anyway. */
#include <stdio.h>

#include "base/alloc.h"
#include "base/origin.h"
#include "node/calls/calls.h"
#include "node/catchup/catchup.h"
#include "node/disk/disk.h"
#include "node/disk/space.h"
#include "node/health/alarm.h"
#include "node/limits.h"
#include "node/upkeep/state.h"
#include "sys/failpoint.h"
#include "sys/log.h"
#include "wire/command.h"

enum {
    ESTIMATED_SAMPLES = 16,    /* most samples for the log that existed at startup */
    SAMPLE_MINUTES = 30,       /* a log that has grown gets a new sample after this time */
    SAMPLES_PER_MAX_BYTES = 16 /* it gets this many samples while it grows by log_max_bytes */
};
/* estimate_samples blocks the loop while it reads. Once a turn has taken this long, the remaining slots postpone
 * their estimate. */
enum { SAMPLING_MS = 100 };

/* ---- samples --------------------------------------------------------------------------------- */

/* Adds a sample for the log index `index` and the time time_ms, with the log's current size. */
static void add_sample(struct slot_upkeep *upkeep, raft_index index, uint64_t time_ms)
{
    if (upkeep->samples == NULL)
        upkeep->samples = alloc_array(NODE_LOG_SAMPLES_MAX, sizeof(struct group_log_sample));
    if (upkeep->samples_count == NODE_LOG_SAMPLES_MAX) { /* full: keep every second sample, including the oldest */
        for (uint32_t i = 0; i < NODE_LOG_SAMPLES_MAX / 2; i++)
            upkeep->samples[i] = upkeep->samples[i * 2];
        upkeep->samples_count = NODE_LOG_SAMPLES_MAX / 2;
    }

    upkeep->samples[upkeep->samples_count++] = (struct group_log_sample){index, time_ms, upkeep->log_bytes};
}

void group_log_appended(struct group *group, uint64_t bytes)
{
    upkeep_of(group)->log_bytes += bytes + sizeof(struct raftlog_entry);
}

void group_log_reset(struct group *group)
{
    struct slot_upkeep *upkeep = upkeep_of(group);
    upkeep->samples_count = 0;
    upkeep->raft_log.blocked_by = NULL;
    upkeep->log_bytes = 0;
    upkeep->saved_commit = 0;
    upkeep->damaged_index = 0;
}

uint64_t group_log_bytes(const struct group *group)
{
    const struct slot_upkeep *upkeep = upkeep_of(group);

    /* log_bytes is a running total, which includes removed entries. The first sample has the total at the base, so the
     * difference is what the log still has. */
    return upkeep->samples_count == 0 ? upkeep->log_bytes : upkeep->log_bytes - upkeep->samples[0].bytes;
}

/* Returns the number of entries that have been in the log since before the node started. */
static uint64_t count_from_before_start(const struct group *group)
{
    return group->last_at_start > group->base.index ? group->last_at_start - group->base.index : 0;
}

/* After a restart there are no samples, so the age and the size of the existing log are unknown. Estimates the samples
 * from up to ESTIMATED_SAMPLES evenly spaced entries, instead of reading the whole log. */
static void estimate_samples(struct group *group)
{
    struct node *node = group->node;
    struct slot_upkeep *upkeep = upkeep_of(group);

    /* Each sample needs the size of the log up to its entry, which add_sample takes from upkeep->log_bytes. So count
     * log_bytes up from 0 while going through the old entries. Its present value is the size of the entries appended
     * since the restart, and is added back at the end. */
    uint64_t appended_bytes = upkeep->log_bytes;
    upkeep->log_bytes = 0;
    add_sample(upkeep, group->base.index, /* time_ms */ 0); /* the time of the base is unknown */

    /* Divide the old entries into parts, and read only the last entry of each part. With 1600 entries and 16 parts,
     * every 100th entry is read, and its size counts 100 times. */
    uint64_t count = count_from_before_start(group), parts = MIN(count, (uint64_t)ESTIMATED_SAMPLES);
    raft_index previous_index = group->base.index;
    uint64_t time_ms = 0;
    struct store_value value;
    store_value_init(&value);
    for (uint64_t i = 1; i <= parts; i++) {
        raft_index index = group->base.index + count * i / parts;
        struct raftlog_entry row;
        struct command command;
        if (store_get_entry(node->store, group->slot, index, &value, &row) != OK)
            break; /* a read that needs this entry reports the error */

        /* Only commands have a time. Any other entry gets that of the previous sample. */
        if (row.kind == RAFT_ENTRY_DATA && command_decode(row.payload, &node->scratch, &command, /* why */ NULL) == OK)
            time_ms = command.time_ms;

        upkeep->log_bytes += (row.payload.len + sizeof(row)) * (index - previous_index);
        previous_index = index;
        if (index <= group->commit) /* a leader may still replace later entries */
            add_sample(upkeep, index, time_ms);
    }
    store_value_done(&value);

    upkeep->log_bytes += appended_bytes;
    group_mark_stats_stale(group);
}

/* Adds a sample for the applied index, if the log has grown or aged enough since the newest sample. */
static void sample_applied(struct group *group, uint64_t time_ms)
{
    struct slot_upkeep *upkeep = upkeep_of(group);
    if (upkeep->samples_count == 0)
        estimate_samples(group); /* adds at least one */

    const struct group_log_sample *newest = &upkeep->samples[upkeep->samples_count - 1];
    uint64_t step_bytes = group->node->options.log_max_bytes / SAMPLES_PER_MAX_BYTES + 1; /* never 0 */
    bool has_grown = upkeep->log_bytes - newest->bytes >= step_bytes;
    bool has_aged = time_ms - newest->time_ms >= SAMPLE_MINUTES * 60000ull;
    if (group->applied > newest->index && (has_grown || has_aged))
        add_sample(upkeep, group->applied, time_ms);
}

/* ---- how much to remove ---------------------------------------------------------------------- */

static raft_index minus_or_zero(raft_index index, uint64_t keep)
{
    return index > keep ? index - keep : 0;
}

/* Returns the index through which log_keep_hours allows the log to be removed: that of the newest sample that is old
 * enough at the current time time_ms, or 0 if none is. */
static raft_index removable_by_age(const struct group *group, uint64_t time_ms)
{
    const struct slot_upkeep *upkeep = upkeep_of(group);
    uint64_t keep_ms = group->node->options.log_keep_hours * 3600000ull;
    if (keep_ms == 0)
        return group->applied;

    raft_index through = 0;
    for (uint32_t i = 0; i < upkeep->samples_count; i++)
        if (upkeep->samples[i].time_ms + keep_ms <= time_ms)
            through = upkeep->samples[i].index;
    return through;
}

/* Returns the index through which the log must be removed to fit into log_max_bytes, or 0 if it fits already. */
static raft_index required_by_size(const struct group *group)
{
    const struct slot_upkeep *upkeep = upkeep_of(group);
    uint64_t max_bytes = group->node->options.log_max_bytes;
    if (max_bytes == 0)
        return 0;

    /* Find the oldest sample after which the rest of the log fits. upkeep->log_bytes counts all appended bytes,
     * including those removed since, and each sample has recorded that counter. So the difference is the size of the
     * entries after the sample. */
    raft_index through = 0;
    uint64_t kept_bytes = group_log_bytes(group);
    for (uint32_t i = 0; i < upkeep->samples_count && kept_bytes > max_bytes; i++) {
        through = upkeep->samples[i].index;
        kept_bytes = upkeep->log_bytes - upkeep->samples[i].bytes;
    }
    return through;
}

/* Returns the index through which the options want the log to be removed. */
static raft_index target_by_options(const struct group *group, uint64_t time_ms)
{
    const struct node_options *options = &group->node->options;

    /* Three options keep entries. Each allows a removal up to some index, and the lowest one counts. */
    raft_index by_age = removable_by_age(group, time_ms);
    raft_index by_applied = minus_or_zero(group->applied, options->log_keep_applied);
    raft_index by_count = minus_or_zero(group->last.index, options->log_min_keep);
    raft_index allowed = MIN(by_age, MIN(by_applied, by_count));

    /* The limit on the size overrides all three. */
    raft_index required = required_by_size(group);
    return MAX(required, allowed);
}

/* Returns `to`, or a lower index if entries up to `to` are still needed: they are not applied yet, or an install
 * that this node sends needs them. Sets *ret_why to the reason, or to NULL. */
static raft_index limit_to_removable(const struct group *group, raft_index to, const char **ret_why)
{
    *ret_why = NULL;
    raft_index needed_after = sender_pinned_index(group);
    if (to > group->applied) {
        to = group->applied;
        *ret_why = "not_applied";
    }
    if (to > needed_after) {
        to = needed_after;
        *ret_why = "transfer"; /* how reports name an install */
    }
    return to;
}

/* ---- removing entries ------------------------------------------------------------------------ */

/* Whether an install, or the removal of the replica, is about to reset the log. The Raft core may then no longer
 * know its entries. */
static bool is_being_reset(const struct group *group)
{
    return group->state == REPLICA_INSTALLING || group->state == REPLICA_REMOVING;
}

/* Removes the stored Raft configurations that a log which begins after `to` does not need. group->config_rows has
 * the log indexes of the stored ones, in ascending order. */
static void remove_configs(struct group *group, raft_index to)
{
    /* The newest configuration at or before the new base stays: it is the one that the log begins with. */
    uint32_t drop = 0;
    while (drop + 1 < group->config_rows_count && group->config_rows[drop + 1] <= to) {
        store_remove_config(disk_write_batch(group->node), group->slot, group->config_rows[drop]);
        drop++;
    }

    for (uint32_t i = drop; i < group->config_rows_count; i++)
        group->config_rows[i - drop] = group->config_rows[i];
    group->config_rows_count -= drop;
}

/* Adds the removal of the entries through `to` to the next write of the disk thread, but at most
 * NODE_COMPACT_MAX_ENTRIES of them. Returns false and removes nothing if there are fewer than min_entries such
 * entries. group_log_compacted is called when the write is done. */
static bool start_compaction(struct group *group, raft_index to, raft_index min_entries)
{
    assert(!group_log_is_compacting(group) && !is_being_reset(group));
    assert(to <= group->applied);

    if (to > group->base.index + NODE_COMPACT_MAX_ENTRIES)
        to = group->base.index + NODE_COMPACT_MAX_ENTRIES;
    if (to < group->base.index + min_entries)
        return false;
    raft_term term = raft_term_at(group->raft, to);
    if (term == 0) /* the new base needs a term, and the Raft core knows none */
        return false;

    store_compact_prefix(disk_write_batch(group->node), group->slot, to, term);
    remove_configs(group, to);
    disk_add_compaction(group->node, group->slot, to);
    upkeep_of(group)->compacting_index = to;
    return true;
}

void group_log_remove_applied(struct group *group, struct store_batch *batch)
{
    assert(!group_log_is_compacting(group));
    raft_index to = group->applied;
    if (to <= group->base.index)
        return;
    raft_term term = raft_term_at(group->raft, to);
    if (term == 0) /* the new base needs a term, and the Raft core knows none */
        return;

    store_compact_prefix(batch, group->slot, to, term);
    remove_configs(group, to);
}

/* Gets the slot's entries out of the oldest log file when the files have grown too large, so that this file can be
 * deleted. If the entries may be removed, returns the index through which the caller must compact the log. Otherwise
 * has them copied to the newest file, and returns 0. Also returns 0 if there is nothing to do. */
static raft_index vacate_oldest_file(struct group *group)
{
    /* The store compares the size of the files with entries_bytes, the size of all slots' entries. It returns 0 if the
     * files are not too large, or if the oldest one has no entry of this slot. */
    raft_index last_in_file = store_log_oldest(group->node->store, group->slot, group->node->upkeep->entries_bytes);
    if (last_in_file == 0)
        return 0;

    const char *why;
    bool can_remove = !is_being_reset(group) && limit_to_removable(group, last_in_file, &why) >= last_in_file;
    if (can_remove)
        return last_in_file;

    if (space_refuses_upkeep(group->node))
        return 0;
    disk_move_log(group->node, group->slot);
    return 0;
}

/* The commit index is stored so that, after a restart, a replica applies the log up to that index again, even if it
 * cannot reach the others. */
void group_log_save_commit(struct group *group)
{
    struct slot_upkeep *upkeep = upkeep_of(group);

    /* The removal of a replica stores a later commit index itself, which must not be overwritten. */
    if (group->commit > upkeep->saved_commit && group->state != REPLICA_REMOVING) {
        store_put_hard_state(disk_write_batch(group->node), group->slot,
                             &(struct raftlog_state){group->term, group->vote, group->commit});
        upkeep->saved_commit = group->commit;
    }
}

/* Returns the fewest entries that are worth a compaction. Normally that is a quarter of log_min_keep, up to
 * NODE_COMPACT_MIN_ENTRIES. One is enough if some entries must go (is_urgent), or if the log is larger than
 * log_max_bytes. */
static uint64_t min_entries_to_remove(const struct group *group, bool is_urgent)
{
    const struct node_options *options = &group->node->options;
    bool is_large = options->log_max_bytes != 0 && group_log_bytes(group) > options->log_max_bytes;
    if (is_urgent || is_large)
        return 1;
    return MIN(options->log_min_keep / 4 + 1, (uint64_t)NODE_COMPACT_MIN_ENTRIES);
}

/* Starts a compaction if enough old entries can be removed. Also saves the commit index. */
void group_log_each_second(struct group *group, uint64_t time_ms)
{
    struct slot_upkeep *upkeep = upkeep_of(group);

    group_log_save_commit(group);

    /* In two cases, entries must be removed even if the log_* options would keep them:
     * - The log files are too large. The slot's entries in the oldest file must go, so that the file can be deleted.
     * - An entry is damaged. It must go, together with all entries before it.
     * must_go_through is the index of the last such entry, or 0 in neither case. */
    raft_index must_go_through = vacate_oldest_file(group);
    if (group_log_has_damaged(group))
        must_go_through = MAX(must_go_through, upkeep->damaged_index);

    bool is_empty = group->last.index == group->base.index;
    if (is_empty || group_log_is_compacting(group) || is_being_reset(group))
        return;

    /* After a start, sample_applied first estimates samples for the existing log, which reads from the disk. */
    bool must_estimate_samples = upkeep->samples_count == 0 && count_from_before_start(group) > 0;
    if (must_estimate_samples && node_now_us(group->node) / 1000 - group->node->now_ms > SAMPLING_MS)
        return;
    sample_applied(group, time_ms);
    if (space_is_low(group->node))
        sender_unpin(group, required_by_size(group), "the disk is low, and the Raft log is above its limit");

    const char *blocked_by;
    raft_index by_options = target_by_options(group, time_ms);
    raft_index target = MAX(must_go_through, by_options);
    raft_index removable = limit_to_removable(group, target, &blocked_by);
    uint64_t min_entries = min_entries_to_remove(group, /* is_urgent */ must_go_through != 0);
    bool has_begun = start_compaction(group, removable, min_entries);

    /* If enough entries should have gone, but something keeps them, report that as overdue work. */
    bool is_overdue = !has_begun && target >= group->base.index + min_entries;
    owed_set(&upkeep->raft_log, group->node->now_ms, is_overdue ? blocked_by : NULL);
}

/* A damaged entry is gone once a compaction has passed it. */
bool group_log_has_damaged(const struct group *group)
{
    return upkeep_of(group)->damaged_index > group->base.index;
}

void group_log_damaged(struct group *group, raft_index index)
{
    assert(index <= group->applied);
    if (index <= upkeep_of(group)->damaged_index)
        return;

    upkeep_of(group)->damaged_index = index;
    log_error("node", "an applied log entry is damaged, replicas that need it get a copy instead",
              "slot=%u index=%" PRIu64, group->slot, index);
    alarm_raise(group->node, NODE_ALARM_CORRUPT, "slot %u: entry %" PRIu64 " of the Raft log is damaged", group->slot,
                index);
}

bool group_log_is_compacting(const struct group *group)
{
    return upkeep_of(group)->compacting_index != 0;
}

/* Drops the samples that a compaction through `to` has made useless. The last one at or before `to` stays. */
static void drop_obsolete_samples(struct slot_upkeep *upkeep, raft_index to)
{
    uint32_t drop = 0;
    while (drop + 1 < upkeep->samples_count && upkeep->samples[drop + 1].index <= to)
        drop++;

    for (uint32_t i = drop; i < upkeep->samples_count; i++)
        upkeep->samples[i - drop] = upkeep->samples[i];
    upkeep->samples_count -= drop;
}

/* Returns the size of the entries between two samples that a compaction through `to` removes. The sizes of single
 * entries are not known, so it assumes that they are equal. */
static uint64_t removed_bytes(struct group_log_sample first, struct group_log_sample next, raft_index to)
{
    uint64_t bytes = next.bytes - first.bytes;
    if (to >= next.index)
        return bytes;
    if (to <= first.index)
        return 0;
    return bytes / (next.index - first.index) * (to - first.index);
}

/* Updates the estimated size of the log (group_log_bytes) after a compaction has removed the entries through `to`. Call
 * it before group->base changes. */
static void subtract_compacted_bytes(struct group *group, raft_index to)
{
    struct slot_upkeep *upkeep = upkeep_of(group);
    struct group_log_sample end = {.index = group->last.index, .bytes = upkeep->log_bytes};

    /* Just after the node has started, there are no samples yet. log_bytes is then simply the size of the entries
     * appended since the start. removed_bytes interpolates between `start` and `end` how much of that is gone. */
    if (upkeep->samples_count == 0) {
        struct group_log_sample start = {.index = MAX(group->base.index, group->last_at_start)};
        upkeep->log_bytes -= removed_bytes(start, end, to);
        return;
    }

    /* Move the first sample to the new base (see group_log_bytes). For example, with samples of 1000 bytes at index 10
     * and 3000 at index 20, a compaction through 15 makes the first one 2000 bytes at index 15. */
    drop_obsolete_samples(upkeep, to);
    struct group_log_sample *first = &upkeep->samples[0];
    first->bytes += removed_bytes(*first, upkeep->samples_count > 1 ? upkeep->samples[1] : end, to);
    first->index = to;
}

void group_log_compacted(struct group *group, raft_index to)
{
    struct slot_upkeep *upkeep = upkeep_of(group);
    assert(upkeep->compacting_index == to);
    FAILPOINT("compact.done");

    upkeep->compacting_index = 0;
    upkeep->raft_log.blocked_by = NULL;

    subtract_compacted_bytes(group, to);
    group->base = (struct raft_pos){raft_term_at(group->raft, to), to};
    raft_compacted(group->raft, to);

    /* Drop the removed entries from the copy of the newest entries in memory, too. */
    uint64_t before = group->tail.bytes;
    tail_evict(&group->tail, to);
    group->node->tail_bytes -= before - group->tail.bytes;

    group_mark_dirty(group);
    group_mark_stats_stale(group);

    group_log_run_compact_calls(group);
}

/* ---- for a purge ----------------------------------------------------------------------------- */

const char *group_log_shorten(struct group *group, raft_index to, bool waits_for_members)
{
    const char *why;
    if (to <= group->base.index)
        return NULL;
    if (is_being_reset(group))
        return "installing";
    if (group_log_is_compacting(group))
        return "raft_log";
    if (waits_for_members && raft_shared_index(group->raft) < to) /* a member lacks some of the entries */
        return "replica_behind";

    /* Begin to remove as much as is allowed. If some entries must stay, `why` says what needs them. Otherwise the only
     * obstacle is that the removal is not written yet, which is reported as "raft_log". */
    raft_index allowed = limit_to_removable(group, to, &why);
    if (start_compaction(group, allowed, /* min_entries */ 1))
        disk_want_sync(group->node); /* write the removal without the usual delay */
    return why == NULL ? "raft_log" : why;
}

/* ---- an operator's request ------------------------------------------------------------------- */

/* Computes the last index that an operator's call removes on this node, and queues the call for
 * group_log_run_compact_calls. */
static void compact_replica(struct group *group, struct node_call *call)
{
    /* The operator can spare the newest `keep` applied entries, and all after through_index (0: not given). */
    raft_index to = minus_or_zero(group->applied, call->compact.keep);
    if (call->compact.through_index != 0 && call->compact.through_index < to)
        to = call->compact.through_index;

    call->priv.index = to;
    waiter_set_stage(group->node, call, WAITER_PENDING);

    /* Prepare the result, with the log's first index before the compaction. end_compact_call fills in the rest. */
    call->admin = alloc_zero(sizeof(*call->admin));
    call->admin->items_count = 1;
    call->admin->items[0] =
        (struct node_admin_item){.node = group->node->options.id, .first_before = group->base.index + 1};

    list_append(&upkeep_of(group)->compact_calls, &call->priv.link);

    /* The bytes of removed entries stay on the disk until the log's files are replaced. Ask for new files even if this
     * call has nothing to remove, because the old files may hold entries that earlier compactions have removed. */
    disk_renew_log(group->node);
    group_log_run_compact_calls(group);
}

void group_log_compact(struct group *group, struct node_call *call)
{
    if (call->priv.is_part) {
        compact_replica(group, call);
        return;
    }

    /* A node knows the slot's members if it has a replica, or still leads a slot that is no longer assigned to it. */
    if (atomic_load(&group->holds) || group->role == RAFT_LEADER) {
        fan_out(group, call, /* on_all */ NULL);
        return;
    }

    /* Any other node forwards the whole call to one that knows them. */
    node_id to = group_node_to_ask(group);
    if (to == 0)
        waiter_finish(group->node, call, ERR_NO_LEADER, NULL);
    else if (!forward_call(group, call, to))
        waiter_finish(group->node, call, ERR_NOT_LEADER, NULL);
}

/* Ends this replica's part of a NODE_CALL_COMPACT, and reports where the log now begins. `why` names what stopped
 * the compaction before the requested index, or is NULL. The call succeeds in both cases. */
static void end_compact_call(struct group *group, struct node_call *call, const char *why)
{
    struct node_admin_item *item = &call->admin->items[0]; /* prepared by compact_replica */
    item->first_after = group->base.index + 1;
    item->applied = group->applied;
    if (why == NULL && item->first_after == item->first_before)
        why = "nothing_to_do";
    (void)snprintf(item->skipped_reason, sizeof(item->skipped_reason), "%s", why == NULL ? "" : why);

    log_info("node", "Raft log compacted on request",
             "slot=%u first_before=%" PRIu64 " first_after=%" PRIu64 " skipped=%s " ORIGIN_FIELDS, group->slot,
             item->first_before, item->first_after, item->skipped_reason,
             ORIGIN_ARGS(node_origin_id(call), node_origin_trace(call)));
    waiter_finish(group->node, call, OK, NULL);
}

void group_log_run_compact_calls(struct group *group)
{
    struct node *node = group->node;
    struct slot_upkeep *upkeep = upkeep_of(group);

    /* The first call wants the log removed through call->priv.index. Each pass either ends that call, which takes it
     * off the list, or starts a compaction, which sets compacting_index and so ends the loop. This function runs again
     * when the compaction is written. A call may need several compactions, because their size is limited. */
    while (!list_is_empty(&upkeep->compact_calls) && upkeep->compacting_index == 0) {
        struct node_call *call = CALL_OF(list_first(&upkeep->compact_calls));
        if (is_being_reset(group)) {
            end_compact_call(group, call, "installing");
            continue;
        }
        if (call->priv.index <= group->base.index) {
            end_compact_call(group, call, /* why it stopped early */ NULL);
            continue;
        }

        const char *why;
        raft_index to = limit_to_removable(group, call->priv.index, &why);
        if (!start_compaction(group, to, /* min_entries */ 1)) {
            end_compact_call(group, call, why);
            continue;
        }

        /* The operator wants the entries gone from the disk too, so have the log's files replaced. */
        disk_renew_log(node);
    }
}
