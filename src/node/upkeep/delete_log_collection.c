/* SPDX-License-Identifier: Apache-2.0 */
/* Removes old records from the delete log of a slot, and old delete jobs with them.
 *
 * Records are removed by raising two log indexes:
 *
 * - The floor. Above it, the delete log is complete. Raising it removes the records of expiries and ordinary edits.
 * - The *floor of requested deletes*, which is never higher. Raising it removes the records of deletes and erasures
 *   that clients have requested, and ended jobs. A job that a legal hold has stopped stays (msg/apply/jobs.c).
 *
 * The leader computes new floors (struct collection_plan) and proposes them, so that all replicas remove the same
 * records. make_plan has four steps:
 *
 * 1. raise_past_old: both floors pass the old records and jobs that every member has applied (rule R13 in
 *    src/raft/README.md). A member counts even if it is down, is a learner, or is receiving an install: a delta without
 *    the record would leave the deleted message on it.
 * 2. raise_past_excess: the floor rises until at most delete_log_max_records are above it. A member that lacks the
 *    passed records then needs a full install. The floor of requested deletes stays, so that no client can push out the
 *    audit trail and the certificates of another.
 * 3. keep_awaited: the floor of requested deletes stops before the first job or erasure that this slot *awaits*: its
 *    purge has no proof yet, or the proof is so new that its client may still fetch the certificate. After a node was
 *    down for long, even old ones are awaited. The same holds for an erasure that backups or old data
 *    have not passed, or have passed only recently (copies.c).
 * 4. keep_for_other_slots: it also stops before the first job that another slot may await (job_poll.c), because the
 *    certificate of a job needs all slots.
 *
 * An operator's force_floor overrides all four. It keeps only a job whose purge this slot has not proven.
 *
 * A record is *old* if it is older than delete_log_retention_ms. One that is dated in the future, because clocks were
 * ahead, is old once a later record is. */
#include <string.h>

#include "base/alloc.h"
#include "msg/jobs.h"
#include "node/calls/calls.h"
#include "node/disk/background.h"
#include "node/health/fail.h"
#include "node/limits.h"
#include "node/upkeep/state.h"
#include "sys/failpoint.h"
#include "sys/log.h"
#include "wire/command.h"

enum { LACKED_LOG_MS = 600000 }; /* interval of the log line about records that a member lacks */

/* How far the two floors can rise, and what keeps them from rising further. */
struct collection_plan {
    raft_index floor_before, floor_after;
    raft_index requested_floor_before, requested_floor_after; /* the floor of requested deletes */
    bool may_need_install;                                    /* a member may lack some of the records to be removed */
    node_id held_by[RAFT_MEMBERS_MAX * 2];                    /* members that lack records which are old enough */
    uint32_t held_by_count;
    struct msg_awaited awaited; /* the job or erasure that keeps records which are old enough */
    bool waits_for_other_slots; /* an old job stays, because another slot may await it */
    uint64_t overdue_ms;        /* how long the oldest record has been past the retention; 0: it is not */
    bool has_hit_scan_limit;    /* the scan stopped at its limit, and more records may be removable */
};

/* What limits the removal of records. */
struct bounds {
    raft_index front;             /* no record is at or below this log index */
    raft_index applied_by_all;    /* the lowest applied index of the members */
    raft_index applied_here;      /* this node's applied index */
    uint64_t retention_cutoff_ms; /* records from this time on are still within the retention */
};

/* Sets all bounds except `front`. status has the applied index that each member has last reported to this leader. */
static void find_bounds(struct group *group, const struct raft_status *status, struct bounds *ret)
{
    const struct node *node = group->node;
    *ret = (struct bounds){.applied_by_all = group->applied, .applied_here = group->applied};
    ret->retention_cutoff_ms = node_ago_ms(node, node->options.delete_log_retention_ms);

    for (uint32_t i = 0; i < status->peers_count; i++)
        if (status->peers[i].applied < ret->applied_by_all)
            ret->applied_by_all = status->peers[i].applied;
}

/* ---- the front of the delete log ------------------------------------------------------------- */

/* Each removed record leaves a tombstone until RocksDB compacts it, and an iterator steps over these one by one. A full
 * delete log has many of them between the two floors. So the leader remembers the *front*, the log index up to which
 * no record is left, and its searches begin there. That stays true for its whole term: the state machine adds no record
 * at or below the floor, and only a follower receives an install. */

/* Returns a log index up to which the delete log is known to have no record; 0: nothing is known. */
static raft_index known_front(const struct group *group)
{
    const struct removed_front *front = &upkeep_of(group)->front;
    return front->term == group->term ? front->index : 0;
}

/* Finds the front of the delete log: the index before its first record, or `floor` if no record is left up to there.
 * The search begins after `known`, an earlier result or 0. Thread: any */
static enum err find_front(struct node *node, slot_id slot, raft_index known, raft_index floor, raft_index *ret)
{
    struct msg_deletes_sum first;
    enum err err = msg_sum_deletes(node->msg, slot, known, floor, /* max */ 1, &first, NULL);
    if (err == OK)
        *ret = first.count == 0 ? floor : first.last_index - 1;
    return err;
}

/* Does the first search of a term for the front, which prepare_front has started. Thread: background */
static void search_run(struct node_background_task *task)
{
    struct removed_front *front = CONTAINER_OF(task, struct removed_front, task);
    struct msg_slot_state state;
    front->found = 0;
    enum err err = msg_get_slot_state(task->node->msg, front->slot, &state, NULL);
    if (err == OK)
        err = find_front(task->node, front->slot, /* known */ 0, state.floor, &front->found);
    (void)err; /* make_plan repeats the read, and reports the error */
}

static void search_done(struct node_background_task *task)
{
    struct removed_front *front = CONTAINER_OF(task, struct removed_front, task);
    front->is_searching = false;
    front->term = front->search_term;
    front->index = front->found;
}

static void search_forget(struct node_background_task *task)
{
    CONTAINER_OF(task, struct removed_front, task)->is_searching = false;
}

static void prefetch_state(struct node *node, slot_id slot, uint64_t unused)
{
    (void)unused;
    enum err err = msg_get_slot_state(node->msg, slot, &(struct msg_slot_state){0}, NULL);
    (void)err;
}

/* Has a background thread find the front of the delete log, once each time this node becomes the slot's leader. Returns
 * true when front->index can be used, and false if the caller must try again later. */
static bool prepare_front(struct group *group)
{
    struct slot_upkeep *upkeep = upkeep_of(group);
    struct removed_front *front = &upkeep->front;
    if (front->term == group->term)
        return true;

    /* Wait while the search runs, or while another thread loads the slot's state, which is read below. */
    if (front->is_searching || !reads_are_ready(&upkeep->collection_gate, group, prefetch_state, /* unused */ 0))
        return false;

    struct msg_slot_state state;
    enum err err = msg_get_slot_state(group->node->msg, group->slot, &state, NULL);

    /* The front serves to find the records that remain at or below the floor. If all records are above the floor, no
     * search is needed. Use the index 0 then, which is always safe because it skips nothing. Do the same after a read
     * error, which make_plan will meet again and report. */
    if (err != OK || state.delete_log_count == state.above_floor_count) {
        front->term = group->term;
        front->index = 0;
        return true;
    }

    /* Start the search. Tell the metrics that work is running, so that they report it as late if the search hangs. */
    owed_set(&upkeep->delete_log, group->node->now_ms, "running");
    front->is_searching = true;
    front->slot = group->slot;
    front->search_term = group->term;
    front->task = (struct node_background_task){
        .worker = NODE_BACKGROUND_CHECK, .run = search_run, .done = search_done, .forget = search_forget};
    background_submit(group->node, &front->task);
    return false;
}

/* ---- the plan -------------------------------------------------------------------------------- */

/* Finds a log index before which all records are old, even those that are dated in the future. Sets *ret to it, or to 0
 * if it finds none.
 *
 * A record that was written while the clocks were ahead would otherwise stay until its wrong date. Example: the record
 * at index 10 is dated next year, and the one at index 12 last year. Record 10 was written first, so it is old too, and
 * the result is 12. In general, look for the first record that is not dated in the future, and use its index if it is
 * old. */
static enum err find_old_before(struct node *node, slot_id slot, raft_index front, uint64_t retention_cutoff_ms,
                                raft_index *ret)
{
    struct row_applied applied;
    store_last_applied(node->store, slot, &applied);
    uint64_t now_ms = node_time_ms(node);
    *ret = 0;

    /* Binary search over the log indexes [low, high]. It assumes that the records from the future come first. If they
     * do not, the result is still safe, because it is always the index of an old record. The first probe is at `low`,
     * because usually no record is dated in the future. */
    raft_index low = front + 1, high = applied.index;
    raft_index probe = low;
    while (low <= high) {
        /* Not every log index has a record, so take the first one from the probe on. */
        struct store_iter *iter = store_iter_delete_log(node->store, NULL, slot, /* channel */ NULL, probe, high);
        const struct row_delete_record *record = store_iter_next(iter) ? store_iter_delete_record(iter) : NULL;
        if (record == NULL) {
            high = probe - 1;
        } else if (record->deleted_at_ms > now_ms) {
            low = record->log_index + 1;
        } else {
            if (record->deleted_at_ms < retention_cutoff_ms)
                *ret = MAX(*ret, record->log_index);
            high = probe - 1;
        }

        enum err err = store_iter_done(iter);
        if (err != OK)
            return err;
        probe = low + (high - low) / 2;
    }
    return OK;
}

/* Step 1: raises both floors of the plan past the old records and jobs that no member needs any more. Reads at most
 * what one command removes. Sets *ret_last_old to the log index of the last old record that it has read, so
 * that the caller can tell which members hold up the removal. */
static enum err raise_past_old(struct group *group, const struct bounds *bounds, struct collection_plan *plan,
                               raft_index *ret_last_old)
{
    /* An error of find_old_before is returned only at the end. The caller then discards the plan. */
    raft_index old_before;
    enum err err = find_old_before(group->node, group->slot, bounds->front, bounds->retention_cutoff_ms, &old_before);

    struct store_iter *iter = store_iter_delete_log(group->node->store, NULL, group->slot, /* channel */ NULL,
                                                    bounds->front + 1, bounds->applied_here);

    /* The loop lowers must_stay_from to the first record that is young, or that it has not read. */
    raft_index must_stay_from = bounds->applied_here + 1;

    /* No member needs the records up to this log index: all have applied them, or the floor has passed them already. */
    raft_index last_unneeded = MAX(bounds->applied_by_all, plan->floor_before);
    *ret_last_old = 0;

    for (uint64_t bytes = 0; bytes < WORK_FLOOR_BYTES && store_iter_next(iter);) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        bool is_dated_old = record->deleted_at_ms < bounds->retention_cutoff_ms;
        if (!is_dated_old && record->log_index >= old_before) {
            must_stay_from = record->log_index;
            break;
        }

        /* The scan ends at its limit, and the records after this one have not been read. */
        bytes += store_delete_record_bytes(record);
        if (bytes >= WORK_FLOOR_BYTES)
            must_stay_from = record->log_index + 1;

        /* The first old record tells how long the removal has been due. */
        if (is_dated_old && plan->overdue_ms == 0)
            plan->overdue_ms = bounds->retention_cutoff_ms - record->deleted_at_ms;

        /* The record is old, but the floors pass it only if no member needs it. */
        *ret_last_old = record->log_index;
        if (record->log_index <= last_unneeded) {
            plan->requested_floor_after = record->log_index;
            plan->has_hit_scan_limit = bytes >= WORK_FLOOR_BYTES;
        }
    }

    /* Jobs have rows of their own, which the scan above has not read. Raise the floor of requested deletes to the last
     * old job that no member needs, and that comes before every record that must stay. plan->floor_after must never be
     * below the floor of requested deletes, so raise it too. */
    raft_index last_old_job = 0;
    if (err == OK)
        err = msg_find_old_jobs(group->node->msg, group->slot, plan->requested_floor_before,
                                MIN(last_unneeded, must_stay_from - 1), bounds->retention_cutoff_ms,
                                node_time_ms(group->node), &last_old_job);
    plan->requested_floor_after = MAX(plan->requested_floor_after, last_old_job);
    plan->floor_after = MAX(plan->floor_after, plan->requested_floor_after);

    enum err iter_err = store_iter_done(iter);
    return err == OK ? iter_err : err;
}

/* Step 2: raises the plan's floor until at most delete_log_max_records records (0: no limit) are above it, even past
 * records that a member has not applied. `count` records are above plan->floor_before. The floor of requested deletes
 * stays as it is. */
static enum err raise_past_excess(struct group *group, const struct bounds *bounds, uint64_t count,
                                  struct collection_plan *plan)
{
    uint64_t max_records = group->node->options.delete_log_max_records;
    if (max_records == 0 || count <= max_records)
        return OK;

    /* Count off the excess records, oldest first, but at most what one command removes. */
    struct store_iter *iter = store_iter_delete_log(group->node->store, NULL, group->slot, /* channel */ NULL,
                                                    plan->floor_before + 1, bounds->applied_here);
    uint64_t bytes = 0;
    raft_index last_excess = 0;
    for (; count > max_records && bytes < WORK_FLOOR_BYTES && store_iter_next(iter); count--) {
        bytes += store_delete_record_bytes(store_iter_delete_record(iter));
        last_excess = store_iter_number(iter);
    }

    plan->floor_after = MAX(plan->floor_after, last_excess);
    plan->may_need_install = last_excess > bounds->applied_by_all;
    plan->has_hit_scan_limit |= bytes >= WORK_FLOOR_BYTES;
    return store_iter_done(iter);
}

/* Finds the first job or erasure with a log index in (floor, max_index] that this slot awaits. Thread: any */
static enum err find_awaited(struct node *node, slot_id slot, raft_index floor, raft_index front, raft_index max_index,
                             struct msg_awaited *ret)
{
    const struct msg_awaited_query query = {.slot = slot,
                                            .floor = floor,
                                            .max_index = max_index,
                                            .no_records_through = front,
                                            .recent = query_recent_proofs(node)};
    return msg_find_awaited(node->msg, &query, ret);
}

/* Step 3: lowers the plan's floor of requested deletes again, to below the first job or erasure that must stay for its
 * certificate. Records that job or erasure in plan->awaited, whose index stays 0 if there is none. */
static enum err keep_awaited(struct group *group, const struct bounds *bounds, bool force, struct collection_plan *plan)
{
    struct node *node = group->node;
    raft_index current_floor = plan->requested_floor_before, planned_floor = plan->requested_floor_after;
    if (planned_floor == current_floor)
        return OK;

    /* With force, only a job that is not purged everywhere stays. */
    enum err err =
        force ? msg_find_unpurged_job(node->msg, group->slot, current_floor, planned_floor, &plan->awaited.index)
              : find_awaited(node, group->slot, current_floor, bounds->front, planned_floor, &plan->awaited);
    if (err == OK && plan->awaited.index != 0)
        plan->requested_floor_after = plan->awaited.index - 1;
    return err;
}

/* The rest of step 3: the same for the first erasure that is open, or was open recently. */
static enum err keep_open(struct group *group, const struct bounds *bounds, struct collection_plan *plan)
{
    if (plan->requested_floor_after == plan->requested_floor_before)
        return OK;

    const struct msg_awaited_query query = {.slot = group->slot,
                                            .floor = plan->requested_floor_before,
                                            .max_index = plan->requested_floor_after,
                                            .no_records_through = MAX(bounds->front, plan->requested_floor_before)};
    const struct copies_progress copies = copies_get_progress(group->node, group->slot);
    raft_index open_index = 0;
    enum err err = msg_find_open_erasure(group->node->msg, &query, &copies, &open_index);
    if (err == OK && open_index != 0) {
        plan->awaited = (struct msg_awaited){.index = open_index, .is_proven = true};
        plan->requested_floor_after = open_index - 1;
    }
    return err;
}

/* Step 4: lowers the plan's floor of requested deletes to just below the first job that another slot may await. */
static enum err keep_for_other_slots(struct group *group, const struct bounds *bounds, struct collection_plan *plan)
{
    raft_index current_floor = plan->requested_floor_before, planned_floor = plan->requested_floor_after;
    if (planned_floor == current_floor)
        return OK;

    raft_index first_kept_job;
    enum err err = job_poll_find_kept(group, current_floor, planned_floor, &first_kept_job);
    if (err != OK || first_kept_job == 0)
        return err;
    plan->requested_floor_after = first_kept_job - 1;
    plan->waits_for_other_slots = true;

    /* Request a new poll, so that a later plan can remove the job. Polls can be minutes apart. So ask about all old
     * jobs, including those after planned_floor, which this plan has not reached. */
    raft_index last_old;
    err = msg_find_old_jobs(group->node->msg, group->slot, current_floor, bounds->applied_here,
                            bounds->retention_cutoff_ms, node_time_ms(group->node), &last_old);
    if (err == OK)
        err = job_poll_request(group, current_floor, MAX(planned_floor, last_old));
    return err;
}

/* Returns whether a read has succeeded. If not, reports a damaged row, or stops the node after any other error. */
static bool check_read(struct group *group, enum err err, const char *text)
{
    if (err == ERR_CORRUPT)
        damage_found(group->node, group->slot);
    else if (err != OK)
        node_fail(group->node, err, text);
    return err == OK;
}

/* Computes the new floors. `force` is the operator's force_floor. Returns false if the store cannot be read. */
static bool make_plan(struct group *group, bool force, struct collection_plan *ret)
{
    struct node *node = group->node;
    struct msg_slot_state state;
    struct why why = {0};
    enum err err = msg_get_slot_state(node->msg, group->slot, &state, &why);
    if (!check_read(group, err, why.text))
        return false;

    *ret = (struct collection_plan){.floor_before = state.floor,
                                    .floor_after = state.floor,
                                    .requested_floor_before = state.requested_floor,
                                    .requested_floor_after = state.requested_floor};

    struct raft_status status;
    raft_status(group->raft, &status);
    struct bounds bounds;
    find_bounds(group, &status, &bounds);

    /* Find where the records begin. Then raise the floors (steps 1 and 2). */
    raft_index last_old_record = 0;
    err = find_front(node, group->slot, known_front(group), state.floor, &bounds.front);
    if (err == OK)
        err = raise_past_old(group, &bounds, ret, &last_old_record);
    if (err == OK)
        err = raise_past_excess(group, &bounds, state.above_floor_count, ret);
    if (force) {
        ret->may_need_install = true;
        ret->requested_floor_after = ret->floor_after = MAX(bounds.applied_here, state.floor);
    }

    /* Lower the floor of requested deletes again, to keep what certificates still need (steps 3 and 4). */
    if (err == OK)
        err = keep_awaited(group, &bounds, force, ret);
    if (err == OK && !force)
        err = keep_open(group, &bounds, ret);
    if (err == OK && !force)
        err = keep_for_other_slots(group, &bounds, ret);
    if (!check_read(group, err, "cannot read the delete log"))
        return false;

    /* The next search in this term begins at this front. */
    upkeep_of(group)->front.term = group->term;
    upkeep_of(group)->front.index = bounds.front;

    /* List the members that keep old records from being removed, because they have not applied them. A forced plan
     * waits for no member. */
    for (uint32_t i = 0; i < status.peers_count && !force; i++)
        if (status.peers[i].applied < last_old_record && ret->held_by_count < ARRAY_LEN(ret->held_by))
            ret->held_by[ret->held_by_count++] = status.peers[i].peer;
    return true;
}

/* Records for the metrics whether the removal of old records is late: since when (owed->since_ms) and why
 * (owed->blocked_by). If blocked_by stays NULL, the slot is not reported as late. */
static void record_delay(struct group *group, const struct collection_plan *plan)
{
    struct slot_upkeep *upkeep = upkeep_of(group);
    struct owed *owed = &upkeep->delete_log;
    *owed = (struct owed){.since_ms = (int64_t)(group->node->now_ms - plan->overdue_ms)};
    if (plan->overdue_ms == 0)
        return;

    bool lacks_proof = plan->awaited.index != 0 && !plan->awaited.is_proven;
    if (replica_is_halted(group)) {
        owed->blocked_by = "damaged";
    } else if (plan->held_by_count > 0 || lacks_proof) {
        owed->blocked_by = "replica_behind";
    } else if (plan->awaited.is_proven || plan->waits_for_other_slots) {
        /* The records are kept on purpose: a client may still fetch a certificate, or another slot awaits a job. This
         * slot is not late. Remember the time, so that the wait does not count as a delay once it is over. */
        upkeep->kept_ms = group->node->now_ms;
    } else {
        /* Nothing blocks the removal, which the metrics show as "running". If the records were kept on purpose until
         * kept_ms, the delay counts from then. */
        owed->blocked_by = "running";
        if (upkeep->kept_ms != 0)
            owed->since_ms = MAX(owed->since_ms, (int64_t)upkeep->kept_ms);
    }
}

static bool has_work(const struct collection_plan *plan)
{
    return plan->floor_after > plan->floor_before || plan->requested_floor_after > plan->requested_floor_before;
}

/* Proposes the plan's floors with a RAISE_FLOOR command, and logs that. is_by_operator: an operator asked for it. */
static enum err propose_floors(struct group *group, const struct collection_plan *plan, bool is_by_operator,
                               struct raft_pos *ret_pos)
{
    /* The command expresses the floor of requested deletes as the first log index above it, keeps_from. */
    struct command command = {
        .kind = COMMAND_RAISE_FLOOR,
        .raise_floor = {.floor = plan->floor_after, .keeps_from = plan->requested_floor_after + 1}};
    FAILPOINT("collect.propose");
    enum err err = route_propose_own(group, &command, ret_pos);
    if (err != OK)
        return err;

    /* Each slot with a full or old delete log gets here every few seconds. That is worth a line in the node's log
     * only if an operator has asked for it, or if a member will need a full install because of it. */
    if (is_by_operator) {
        log_info("node", "removing old records of the delete log on request",
                 "slot=%u from=%" PRIu64 " to=%" PRIu64 " forced=%d", group->slot, plan->floor_before,
                 plan->floor_after, plan->may_need_install);
    } else if (plan->may_need_install) {
        log_every(LACKED_LOG_MS, LOG_LEVEL_INFO, "node", "the delete log is full, removing records that a member lacks",
                  "slot=%u to=%" PRIu64, group->slot, plan->floor_after);
    } else {
        log_debug("node", "removing old records of the delete log", "slot=%u from=%" PRIu64 " to=%" PRIu64, group->slot,
                  plan->floor_before, plan->floor_after);
    }
    return OK;
}

/* Prefetches the rows of steps 1 and 3 of make_plan. It has no limits from struct group, which another thread may not
 * read. The delete log is known to have no record up to the index `front`. */
static void prefetch_plan(struct node *node, slot_id slot, uint64_t front)
{
    struct msg_slot_state state;
    raft_index old_before;
    uint64_t retention_cutoff_ms = node_ago_ms(node, TUNED(node, delete_log_retention_ms));
    if (msg_get_slot_state(node->msg, slot, &state, NULL) != OK ||
        find_front(node, slot, front, state.floor, &front) != OK ||
        find_old_before(node, slot, front, retention_cutoff_ms, &old_before) != OK)
        return;

    /* Read the old records, as step 1 does. A record that is dated in the future is old too if it comes before
     * old_before. */
    struct store_iter *iter = store_iter_delete_log(node->store, NULL, slot, /* channel */ NULL, front + 1, UINT64_MAX);
    raft_index last_record = 0;
    for (uint64_t bytes = 0; bytes < WORK_FLOOR_BYTES && store_iter_next(iter);) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        if (record->deleted_at_ms >= retention_cutoff_ms && record->log_index >= old_before)
            break;
        last_record = record->log_index;
        bytes += store_delete_record_bytes(record);
    }
    enum err err = store_iter_done(iter);

    /* Read the old jobs. Then, as in keep_awaited, look for an awaited job or erasure among all that is old. */
    raft_index last_old_job = 0;
    if (err == OK)
        err = msg_find_old_jobs(node->msg, slot, state.requested_floor, /* max_index */ UINT64_MAX, retention_cutoff_ms,
                                /* now_ms */ UINT64_MAX, &last_old_job);
    if (err == OK)
        err = find_awaited(node, slot, state.requested_floor, front, MAX(last_record, last_old_job),
                           /* unused result */ &(struct msg_awaited){0});
    (void)err; /* make_plan repeats the read, and reports the error */
}

void delete_log_check_soon(struct group *group)
{
    upkeep_of(group)->collected_ms = group->node->now_ms - NODE_COLLECT_INTERVAL_MS;
}

void delete_log_each_second(struct group *group)
{
    struct node *node = group->node;
    struct slot_upkeep *upkeep = upkeep_of(group);
    if (group->role != RAFT_LEADER) {
        /* Only the leader reports a delay. */
        upkeep->delete_log.blocked_by = NULL;
        return;
    }

    if (node->now_ms - upkeep->collected_ms < NODE_COLLECT_INTERVAL_MS)
        return;

    if (!prepare_front(group))
        return;
    if (!reads_are_ready(&upkeep->collection_gate, group, prefetch_plan, known_front(group)))
        return;

    upkeep->collected_ms = node->now_ms;
    struct collection_plan plan;
    if (!make_plan(group, /* force */ false, &plan)) {
        owed_set(&upkeep->delete_log, node->now_ms, "damaged");
        return;
    }

    record_delay(group, &plan);
    if (!has_work(&plan) || replica_is_halted(group))
        return;
    struct raft_pos pos;
    if (propose_floors(group, &plan, /* is_by_operator */ false, &pos) != OK)
        return; /* the next check retries */

    /* One plan scans a limited number of records. If more may be left, do not wait for a whole interval. Otherwise new
     * records could arrive faster than old ones are removed. */
    if (plan.has_hit_scan_limit)
        delete_log_check_soon(group);
}

/* Proposes the next command of an operator's call, or ends the call if nothing can be removed. */
static void collect_for_call(struct group *group, struct node_call *call)
{
    struct node *node = group->node;
    struct collection_plan plan;
    if (!make_plan(group, call->collect.force_floor, &plan)) {
        waiter_finish(node, call, ERR_INTERNAL, "cannot read the delete log");
        return;
    }

    /* Prepare the result for the operator; the call owns it. For now it says that the floor has not moved. If a command
     * is proposed below, delete_log_collected sets floor_after when that command is applied. */
    if (call->admin == NULL) {
        call->admin = alloc_zero(sizeof(*call->admin));
        call->admin->floor_before = call->admin->floor_after = plan.floor_before;
    }
    struct node_admin *admin = call->admin;
    admin->held_by_count = plan.held_by_count;
    memcpy(admin->held_by, plan.held_by, sizeof(plan.held_by));
    if (!has_work(&plan)) {
        waiter_finish(node, call, OK, NULL);
        return;
    }

    struct raft_pos pos;
    enum err err = propose_floors(group, &plan, /* is_by_operator */ true, &pos);
    if (err != OK) {
        waiter_finish(node, call, err, NULL);
        return;
    }

    if (call->priv.stage == WAITER_PROPOSED) /* it has waited for its previous command */
        list_remove(&call->priv.link);
    call->priv.index = pos.index;
    call->priv.term = pos.term;
    waiter_add_command(group, call);
}

void delete_log_collect(struct group *group, struct node_call *call)
{
    if (!route_to_leader(group, call))
        collect_for_call(group, call);
}

void delete_log_collected(struct group *group, struct node_call *call, const struct msg_result *result)
{
    call->admin->floor_after = result->floor;
    call->admin->removed += result->removed;
    if (result->is_unfinished && raft_role(group->raft) == RAFT_LEADER)
        collect_for_call(group, call);
    else
        waiter_finish(group->node, call, OK, NULL);
}
