/* SPDX-License-Identifier: Apache-2.0 */
/* Removes old entries of a slot's Raft log, on each replica by itself.
 *
 * What is kept is the largest of: log_keep_applied entries before the applied index, all entries of the last
 * log_keep_hours, and log_min_keep entries. log_max_bytes is the upper bound. Entries that are not durably
 * applied here always stay (R12), because a crash applies them again. Entries that a catch-up needs stay too,
 * until the log has twice the upper bound.
 *
 * All slots share the files of the log. If they have become much larger than the entries in them, the entries in the
 * oldest file go earlier, so that it can be removed: a quiet slot would keep it for days.
 *
 * Ages and sizes come from marks: now and then the index, the time and the number of bytes are noted, and a
 * compaction ends at a mark. After a start the marks for the existing log are estimated from a few of its
 * entries. A compaction removes at most NODE_COMPACT_MAX_ENTRIES, in a batch that is written anyway. */
#include <stdio.h>

#include "base/alloc.h"
#include "base/origin.h"
#include "node/calls/calls.h"
#include "node/catchup/catchup.h"
#include "node/engine/alarm.h"
#include "node/engine/disk.h"
#include "node/engine/limits.h"
#include "node/upkeep/state.h"
#include "sys/failpoint.h"
#include "sys/log.h"
#include "wire/command.h"

enum { SAMPLES = 16, MARK_MINUTES = 30 };
/* The loop waits for the reads of samples. In a turn that has taken this long, other slots wait for their next round. */
enum { SAMPLING_MS = 100 };

/* ---- marks ----------------------------------------------------------------------------------- */

static void add_mark(struct slot_upkeep *upkeep, raft_index index, uint64_t time_ms)
{
    if (upkeep->marks == NULL)
        upkeep->marks = alloc_array(NODE_MARKS_MAX, sizeof(struct log_mark));
    if (upkeep->marks_count == NODE_MARKS_MAX) { /* keep every other one: the oldest stays */
        for (uint32_t i = 0; i < NODE_MARKS_MAX / 2; i++)
            upkeep->marks[i] = upkeep->marks[i * 2];
        upkeep->marks_count = NODE_MARKS_MAX / 2;
    }
    upkeep->marks[upkeep->marks_count++] = (struct log_mark){index, time_ms, upkeep->log_bytes};
}

void raft_log_appended(struct group *group, uint64_t bytes)
{
    upkeep_of(group)->log_bytes += bytes + sizeof(struct raftlog_entry);
}

void raft_log_reset(struct group *group)
{
    struct slot_upkeep *upkeep = upkeep_of(group);
    upkeep->marks_count = 0;
    upkeep->raft_log.blocked_by = NULL;
    upkeep->log_bytes = upkeep->flushing = upkeep->commit = upkeep->damaged = 0;
}

uint64_t raft_log_bytes(const struct group *group)
{
    const struct slot_upkeep *upkeep = upkeep_of(group);
    return upkeep->marks_count == 0 ? upkeep->log_bytes : upkeep->log_bytes - upkeep->marks[0].bytes;
}

/* Estimates marks for the log that was there at the start, from the time and size of a few entries. */
static void sample_log(struct group *group)
{
    struct node *node = group->node;
    struct slot_upkeep *upkeep = upkeep_of(group);
    uint64_t since_start = upkeep->log_bytes;
    raft_index from = group->base.index, to = group->applied;
    upkeep->log_bytes = 0;
    add_mark(upkeep, from, 0);
    uint64_t time_ms = 0;
    struct store_value value;
    store_value_init(&value);
    for (uint32_t i = 1; i <= SAMPLES && to - from >= SAMPLES; i++) {
        raft_index index = from + (to - from) * i / SAMPLES;
        struct raftlog_entry row;
        struct command command;
        if (store_get_entry(node->store, group->slot, index, &value, &row) != OK)
            break; /* a read that needs this entry reports the error */
        if (row.kind == RAFT_ENTRY_DATA && command_decode(row.payload, &node->scratch, &command, NULL) == OK)
            time_ms = command.time_ms;
        raft_log_appended(group, row.payload.len * ((to - from) / SAMPLES));
        add_mark(upkeep, index, time_ms);
    }
    store_value_done(&value);
    upkeep->log_bytes += since_start;
}

static void mark_applied(struct group *group, uint64_t time_ms)
{
    struct slot_upkeep *upkeep = upkeep_of(group);
    if (upkeep->marks_count == 0)
        sample_log(group);
    const struct log_mark *newest = &upkeep->marks[upkeep->marks_count - 1];
    uint64_t step_bytes = group->node->options.log_max_bytes / 16 + 1;
    uint64_t step_ms = MARK_MINUTES * 60000ull;
    if (group->applied > newest->index &&
        (upkeep->log_bytes - newest->bytes >= step_bytes || time_ms - newest->time_ms >= step_ms)) {
        add_mark(upkeep, group->applied, time_ms);
    }
}

/* ---- how much goes --------------------------------------------------------------------------- */

static raft_index below(raft_index index, uint64_t keep)
{
    return index > keep ? index - keep : 0;
}

/* Returns the index through which the options want the log to be removed. */
static raft_index find_target(const struct group *group, uint64_t time_ms)
{
    const struct node_options *options = &group->node->options;
    const struct slot_upkeep *upkeep = upkeep_of(group);
    raft_index by_age = 0, by_bytes = 0;
    uint64_t keep_ms = options->log_keep_hours * 3600000ull;
    for (uint32_t i = 0; i < upkeep->marks_count; i++)
        if (upkeep->marks[i].time_ms + keep_ms <= time_ms)
            by_age = upkeep->marks[i].index;
    uint64_t kept = raft_log_bytes(group);
    uint64_t max_bytes = options->log_max_bytes == 0 ? UINT64_MAX : options->log_max_bytes;
    for (uint32_t i = 0; i < upkeep->marks_count && kept > max_bytes; i++) {
        by_bytes = upkeep->marks[i].index;
        kept = upkeep->log_bytes - upkeep->marks[i].bytes;
    }
    raft_index to = below(group->applied, options->log_keep_applied);
    raft_index by_count = below(group->last.index, options->log_min_keep);
    if (keep_ms == 0)
        by_age = group->applied;
    to = MIN(by_age, to);
    to = MIN(by_count, to);
    return MAX(by_bytes, to);
}

/* Returns `to`, or a lower index if entries up to `to` are still needed; *ret_why says what for. */
static raft_index limit_target(const struct group *group, raft_index to, const char **ret_why)
{
    *ret_why = NULL;
    if (MUTANT(compact_past_applied))
        return group->last.index;
    raft_index pin = sender_pin(group);
    if (to > group->durable_applied) {
        to = group->durable_applied;
        *ret_why = "not_durably_applied";
    }
    if (to > pin) {
        to = pin;
        *ret_why = "transfer";
    }
    return to;
}

/* Ends catch-ups that keep the log from being compacted, once it has twice its upper bound. */
static void end_long_catchups(struct group *group)
{
    uint64_t max_bytes = group->node->options.log_max_bytes;
    if (max_bytes != 0 && raft_log_bytes(group) > 2 * max_bytes && sender_pin(group) != UINT64_MAX)
        sender_unpin(group, "the log has grown to twice log_max_bytes");
}

/* ---- removing it ----------------------------------------------------------------------------- */

/* The log is about to be reset, and the Raft core will not know its entries any more. */
static bool is_replaced(const struct group *group)
{
    return group->state == REPLICA_INSTALLING || (group->state == REPLICA_REMOVING && !MUTANT(compacts_while_removed));
}

static void remove_configs(struct group *group, raft_index to)
{
    /* The newest configuration at or before the new base stays: it is the one that the log begins with. */
    uint32_t drop = 0;
    while (drop + 1 < group->config_rows_count && group->config_rows[drop + 1] <= to) {
        store_remove_config(disk_batch(group->node), group->slot, group->config_rows[drop]);
        drop++;
    }
    for (uint32_t i = drop; i < group->config_rows_count; i++)
        group->config_rows[i - drop] = group->config_rows[i];
    group->config_rows_count -= drop;
}

/* Removes entries through `to` with the next batch. Returns false if these are fewer than `least`. */
static bool compact_through(struct group *group, raft_index to, raft_index least)
{
    assert(!raft_log_is_compacting(group) && !is_replaced(group));
    assert(to <= group->durable_applied || MUTANT(compact_past_applied));
    if (to > group->base.index + NODE_COMPACT_MAX_ENTRIES)
        to = group->base.index + NODE_COMPACT_MAX_ENTRIES;
    raft_term term = to < group->base.index + least ? 0 : raft_term_at(group->raft, to);
    if (term == 0)
        return false;
    store_compact_prefix(disk_batch(group->node), group->slot, to, term);
    remove_configs(group, to);
    disk_add_compaction(group->node, group->slot, to);
    upkeep_of(group)->compacting = to;
    return true;
}

void raft_log_remove_applied(struct group *group, struct store_batch *batch)
{
    assert(!raft_log_is_compacting(group));
    raft_index to = group->durable_applied;
    raft_term term = to <= group->base.index ? 0 : raft_term_at(group->raft, to);
    if (term != 0) {
        store_compact_prefix(batch, group->slot, to, term);
        remove_configs(group, to);
    }
}

/* The last entry of the slot that keeps the oldest file of a log that is too large; 0: none. What cannot be removed,
 * for example because this replica has stopped, is written again instead. */
static raft_index find_old(struct group *group)
{
    const char *why;
    raft_index old = store_log_oldest(group->node->store, group->slot, group->node->upkeep->entries_bytes);
    if (old == 0 || (!is_replaced(group) && limit_target(group, old, &why) >= old))
        return old;
    if (!is_replaced(group) && old > group->durable_applied && old <= group->applied) {
        flush_want(group->node);
        return 0;
    }
    if (!MUTANT(stuck_slot_keeps_log))
        disk_move_log(group->node, group->slot);
    return 0;
}

/* After a restart, a replica applies the log up to this commit index again, even if it cannot reach the others. */
void raft_log_save_commit(struct group *group)
{
    struct slot_upkeep *upkeep = upkeep_of(group);
    if (group->commit > upkeep->commit && group->state != REPLICA_REMOVING) { /* the removal writes a later one */
        store_put_hard_state(disk_batch(group->node), group->slot,
                             &(struct raftlog_state){group->term, group->vote, group->commit});
        upkeep->commit = group->commit;
    }
}

void raft_log_second(struct group *group, uint64_t time_ms)
{
    raft_log_save_commit(group);
    raft_index old = find_old(group), damaged = upkeep_of(group)->damaged;
    old = raft_log_has_damaged(group) && damaged > old ? damaged : old;
    if (raft_log_is_compacting(group) || group->last.index == group->base.index || is_replaced(group))
        return;
    bool reads_samples = upkeep_of(group)->marks_count == 0 && group->applied >= group->base.index + SAMPLES;
    if (reads_samples && node_now_us(group->node) / 1000 - group->node->now_ms > SAMPLING_MS)
        return;
    mark_applied(group, time_ms);
    end_long_catchups(group);
    const char *why;
    raft_index wanted = find_target(group, time_ms);
    raft_index target = MAX(old, wanted), to = limit_target(group, target, &why);
    uint64_t max_bytes = group->node->options.log_max_bytes;
    bool is_large = max_bytes != 0 && raft_log_bytes(group) > max_bytes; /* has few large entries */
    uint64_t least = old != 0 || is_large ? 0 : group->node->options.log_min_keep / 4;
    least = least < NODE_COMPACT_MIN_ENTRIES ? least + 1 : NODE_COMPACT_MIN_ENTRIES;
    if (target > group->durable_applied && target >= group->base.index + least && !MUTANT(log_waits_for_flush))
        flush_want(group->node);
    bool is_owed = !compact_through(group, to, least) && target >= group->base.index + least;
    owed_set(&upkeep_of(group)->raft_log, group->node->now_ms, is_owed ? why : NULL);
}

bool raft_log_has_damaged(const struct group *group)
{
    return upkeep_of(group)->damaged > group->base.index;
}

void raft_log_damaged(struct group *group, raft_index index)
{
    assert(index <= group->applied);
    if (index <= upkeep_of(group)->damaged)
        return;
    upkeep_of(group)->damaged = index;
    log_error("node", "an applied log entry is damaged, replicas that need it get a copy instead",
              "slot=%u index=%" PRIu64, group->slot, index);
    alarm_raise(group->node, NODE_ALARM_CORRUPT, "slot %u: entry %" PRIu64 " of the Raft log is damaged", group->slot,
                index);
}

bool raft_log_is_compacting(const struct group *group)
{
    return upkeep_of(group)->compacting != 0;
}

static void drop_marks(struct slot_upkeep *upkeep, raft_index to)
{
    uint32_t drop = 0;
    while (drop + 1 < upkeep->marks_count && upkeep->marks[drop + 1].index <= to)
        drop++;
    for (uint32_t i = drop; i < upkeep->marks_count; i++)
        upkeep->marks[i - drop] = upkeep->marks[i];
    upkeep->marks_count -= drop;
}

void raft_log_compacted(struct group *group, raft_index to)
{
    struct slot_upkeep *upkeep = upkeep_of(group);
    assert(upkeep->compacting == to);
    FAILPOINT("compact.done");
    upkeep->compacting = 0;
    upkeep->raft_log.blocked_by = NULL;
    group->base = (struct raft_pos){raft_term_at(group->raft, to), to};
    raft_compacted(group->raft, to);
    uint64_t before = group->tail.bytes;
    tail_evict(&group->tail, to);
    group->node->tail_bytes -= before - group->tail.bytes;
    drop_marks(upkeep, to);
    group_dirty(group);
    group_touch(group);
    raft_log_continue(group);
}

/* ---- for a purge ----------------------------------------------------------------------------- */

const char *raft_log_shorten(struct group *group, raft_index to, bool is_patient)
{
    const char *why;
    if (to <= group->base.index)
        return NULL;
    if (is_replaced(group))
        return "installing";
    if (raft_log_is_compacting(group))
        return "raft_log";
    if (is_patient && raft_shared(group->raft) < to) /* a member has not received them yet */
        return "replica_behind";
    if (group->durable_applied < to)
        flush_want(group->node);
    if (compact_through(group, limit_target(group, to, &why), 1))
        disk_want_sync(group->node);
    return why == NULL ? "raft_log" : why;
}

/* ---- an operator's request ------------------------------------------------------------------- */

static void compact_replica(struct group *group, struct node_call *call)
{
    raft_index to = below(group->applied, call->compact.keep);
    if (call->compact.through_index != 0 && call->compact.through_index < to)
        to = call->compact.through_index;
    call->priv.index = to;
    call->priv.stage = WAITER_PENDING;
    call->admin = alloc_zero(sizeof(*call->admin));
    call->admin->items_count = 1;
    call->admin->items[0] =
        (struct node_admin_item){.node = group->node->options.id, .first_before = group->base.index + 1};
    list_append(&upkeep_of(group)->compacts, &call->priv.link);
    disk_renew_log(group->node); /* also if all that can go is gone already */
    raft_log_continue(group);
}

void raft_log_compact(struct group *group, struct node_call *call)
{
    if (call->priv.is_part) {
        compact_replica(group, call);
        return;
    }
    if (atomic_load(&group->holds) || group->role == RAFT_LEADER) {
        fan_out(group, call, NULL);
        return;
    }
    /* Without a replica this node does not know the members of the slot: one of them calls the others. */
    node_id to = group_route(group);
    if (to == 0 || !forward_call(group, call, to))
        waiter_finish(group->node, call, to == 0 ? ERR_NO_LEADER : ERR_NOT_LEADER, NULL);
}

/* why: what stopped the compaction before the requested index, or NULL. */
static void answer(struct group *group, struct node_call *call, const char *why)
{
    struct node_admin_item *item = &call->admin->items[0];
    item->first_after = group->base.index + 1;
    item->applied = group->durable_applied;
    if (why == NULL && item->first_after == item->first_before)
        why = "nothing_to_do";
    (void)snprintf(item->skipped_reason, sizeof(item->skipped_reason), "%s", why == NULL ? "" : why);
    log_info("node", "Raft log compacted on request",
             "slot=%u first_before=%" PRIu64 " first_after=%" PRIu64 " skipped=%s " ORIGIN_FIELDS, group->slot,
             item->first_before, item->first_after, item->skipped_reason,
             ORIGIN_ARGS(node_origin_id(call), node_origin_trace(call)));
    waiter_finish(group->node, call, OK, NULL);
}

void raft_log_continue(struct group *group)
{
    struct node *node = group->node;
    struct slot_upkeep *upkeep = upkeep_of(group);
    while (!list_is_empty(&upkeep->compacts) && upkeep->compacting == 0) {
        struct node_call *call = WAITER_OF(list_first(&upkeep->compacts));
        const char *why = is_replaced(group) ? "installing" : NULL;
        if (why != NULL || call->priv.index <= group->base.index) {
            answer(group, call, why);
            continue;
        }
        if (call->priv.index > group->durable_applied && call->priv.index <= group->applied) {
            flush_want(node);
            return;
        }
        raft_index to = limit_target(group, call->priv.index, &why);
        if (!compact_through(group, to, 1)) {
            answer(group, call, why);
            continue;
        }
        disk_renew_log(node);
    }
}
