/* SPDX-License-Identifier: Apache-2.0 */
/* Carries out the check of one slot (../README.md, "How a check works").
 *
 * A replica computes the digest of its snapshot's rows. If that differs from the stored digest, its rows are damaged.
 * It then reports the damage and the stored digest, which says what the rows should be, and so helps the leader to find
 * a majority.
 *
 * A member that could not answer is unchecked, with the reason. A slot with an unchecked member is not ok. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/calls/calls.h"
#include "node/checks/state.h"
#include "node/disk/background.h"
#include "node/disk/rates.h"
#include "node/health/alarm.h"
#include "node/health/fail.h"
#include "node/limits.h"
#include "node/upkeep/self_check.h"
#include "sys/log.h"
#include "wire/command.h"

/* The local replica's part in a check. */
struct replica_check {
    struct group *group;
    struct list waiting_calls;       /* calls that wait for the digest at their index */
    struct store_snapshot *snapshot; /* owned; NULL: none */
    raft_index snapshot_index;       /* the snapshot has the state after the CHECK entry with this index and term */
    raft_term snapshot_term;
    uint64_t snapshot_ms; /* when the snapshot was taken */

    bool is_reading; /* while set, the background thread owns the fields from task to pace */
    struct node_background_task task;
    struct msg_check found;
    enum err err;
    struct why why;
    uint64_t began_us, counted_bytes;
    struct pace pace;
    atomic_bool must_end; /* Thread: any */

    raft_index result_index; /* log index of the last result; 0: none, or the rows were replaced since */
    bool is_intact;          /* the rows match the stored digest */
    struct hash128 digest;   /* computed from the rows */
};

static struct replica_check *check_of(struct group *group)
{
    struct slot_checks *checks = checks_of(group);
    if (checks->check == NULL) {
        checks->check = alloc_zero(sizeof(*checks->check));
        checks->check->group = group;
        list_init(&checks->check->waiting_calls);
    }
    return checks->check;
}

static void drop_snapshot(struct replica_check *check)
{
    assert(!check->is_reading);
    store_snapshot_free(check->group->node->store, check->snapshot);
    check->snapshot = NULL;
}

/* ---- a replica: background thread ------------------------------------------------------------ */

/* Whether a purge waits for the check's snapshot, or a self-check for its thread. */
static bool is_awaited(const struct node *node)
{
    return atomic_load(&node->purge_waits) || self_check_is_pending(node);
}

/* Slows the reading of the rows down to rate_of_checks, by sleeping. msg_recompute_paced calls it with the total of
 * `bytes` that it has read so far. Returns false if the check must end. */
static bool limit_rate(uint64_t bytes, void *arg)
{
    struct replica_check *check = arg;
    struct node *node = check->group->node;
    pace_add(node, &check->pace, bytes - check->counted_bytes, rate_of_checks(node));
    check->counted_bytes = bytes;

    /* Sleep in short steps until the check is within its rate; pace_wait then returns false. But read at full speed
     * while others wait: a slowed check can take an hour. */
    while (!atomic_load(&check->must_end) && !is_awaited(node) && pace_wait(node, &check->pace))
        continue;

    /* Reset the rate limiter, or the check would sleep afterwards to make up for the fast reads. */
    if (is_awaited(node))
        check->pace = (struct pace){0};
    return !atomic_load(&check->must_end);
}

static void read_rows_run(struct node_background_task *task)
{
    struct replica_check *check = CONTAINER_OF(task, struct replica_check, task);
    assert(check->snapshot != NULL);
    struct node *node = check->group->node;
    struct checks *checks = node->checks;

    check->began_us = node_now_us(node);
    check->counted_bytes = 0;
    check->pace = (struct pace){0};

    /* Empty the cache, so that the rows come from the disk. That slows down all other reads, so do it at most once in
     * NODE_CHECK_UNCACHED_MS. */
    uint64_t since_cleared_us = check->began_us - checks->cache_cleared_us;
    if (checks->cache_cleared_us == 0 || since_cleared_us >= NODE_CHECK_UNCACHED_MS * 1000ull) {
        checks->cache_cleared_us = check->began_us;
        store_forget_cached(node->store);
    }

    check->err = msg_recompute_paced(node->msg, check->group->slot, check->snapshot, limit_rate, check, &check->found,
                                     &check->why);
}

static void read_rows_dropped(struct node_background_task *task)
{
    struct replica_check *check = CONTAINER_OF(task, struct replica_check, task);
    check->is_reading = false;
}

/* ---- a replica: loop ------------------------------------------------------------------------- */

/* Answers the call with this replica's result: `checked`, and its `digest` at the log index `index`. `reason` says
 * why the result is not ok, or is "". */
static void answer_call(struct node *node, struct node_call *call, raft_index index, enum node_checked checked,
                        struct hash128 digest, const char *reason)
{
    call->admin = alloc_zero(sizeof(*call->admin));
    call->admin->items_count = 1;
    struct node_admin_item *item = &call->admin->items[0];
    *item = (struct node_admin_item){
        .node = node->options.id, .applied = index, .checked = (uint8_t)checked, .digest = digest};
    size_t len = strnlen(reason, sizeof(item->skipped_reason) - 1);
    memcpy(item->skipped_reason, reason, len);
    waiter_finish(node, call, OK, NULL);
}

static void answer_unchecked(struct node *node, struct node_call *call, const char *reason)
{
    answer_call(node, call, /* index */ 0, NODE_UNCHECKED, (struct hash128){0}, reason);
}

static bool has_call_for_snapshot(const struct replica_check *check)
{
    for (struct list *item = check->waiting_calls.next; item != &check->waiting_calls; item = item->next)
        if (CALL_OF(item)->check.index == check->snapshot_index && CALL_OF(item)->check.term == check->snapshot_term)
            return true;
    return false;
}

/* Records its result, raises an alarm if rows are damaged, and answers the calls that wait for the result. After a disk
 * failure it only stops the node, which ends the calls. */
static void read_rows_done(struct node_background_task *task)
{
    struct replica_check *check = CONTAINER_OF(task, struct replica_check, task);
    struct group *group = check->group;
    struct node *node = group->node;
    assert(check->is_reading);
    check->is_reading = false;
    drop_snapshot(check);

    if (check->err == ERR_DISK_FAILED) {
        node_fail(node, ERR_DISK_FAILED, check->why.text);
        return;
    }

    /* The check has a result if it has read all rows, or has met a damaged one (ERR_CORRUPT). Any other error says
     * nothing about the rows. */
    const char *fault = self_check_find_fault(check->err, &check->why, &check->found);
    bool has_result = check->err == OK || check->err == ERR_CORRUPT;
    if (has_result) {
        group->last_check_ms = check->snapshot_ms;
        check->result_index = check->snapshot_index;
        check->is_intact = fault == NULL;
        check->digest = check->err == OK ? check->found.recomputed : (struct hash128){0};
    }

    if (has_result && fault != NULL)
        self_check_report_fault(group, check->snapshot_index, fault);

    /* Answer the calls that ask about this snapshot. */
    LIST_EACH (item, &check->waiting_calls) {
        struct node_call *call = CALL_OF(item);
        if (call->check.index != check->snapshot_index)
            continue;
        if (!has_result)
            answer_unchecked(node, call, err_slug(check->err));
        else if (fault == NULL)
            answer_call(node, call, check->snapshot_index, NODE_CHECKED_OK, check->digest, "");
        else
            answer_call(node, call, check->snapshot_index, NODE_DIVERGED, check->found.stored, fault);
    }
}

/* Starts the task that reads the snapshot, once both the snapshot and a call that waits for its digest are there. */
static void start_reading_if_wanted(struct replica_check *check)
{
    if (check->is_reading || check->snapshot == NULL || !has_call_for_snapshot(check))
        return;
    check->is_reading = true;
    atomic_store(&check->must_end, false);
    check->task = (struct node_background_task){
        .worker = NODE_BACKGROUND_CHECK, .run = read_rows_run, .done = read_rows_done, .forget = read_rows_dropped};
    background_submit(check->group->node, &check->task);
}

void check_adopt_snapshot(struct group *group, raft_index index, raft_term term, struct store_snapshot *snapshot)
{
    assert(snapshot != NULL && index <= group->applied);
    struct replica_check *check = check_of(group);

    /* Only one snapshot can be read at a time. If an earlier check is still reading, drop the new snapshot.
     * check_slot_each_second then answers the leader's request for the new digest with "busy". */
    if (check->is_reading) {
        store_snapshot_free(group->node->store, snapshot);
        return;
    }

    drop_snapshot(check); /* an earlier one that no call has asked for */
    check->snapshot = snapshot;
    check->snapshot_index = index;
    check->snapshot_term = term;
    check->snapshot_ms = group->node->now_ms;
    start_reading_if_wanted(check);
}

/* Returns the reason why this replica cannot be checked, or NULL if it can. */
static const char *why_unchecked(struct group *group)
{
    struct raft_status status;
    raft_status(group->raft, &status);
    if (!replica_is_complete(group) || status.installing)
        return "installing";
    return status.amnesia ? "amnesia" : NULL;
}

/* Handles the leader's request for this replica's digest. The call waits in check->waiting_calls until read_rows_done
 * answers it. */
static void handle_digest_request(struct group *group, struct node_call *call)
{
    struct node *node = group->node;
    struct replica_check *check = check_of(group);
    const char *reason = why_unchecked(group);
    if (reason != NULL) {
        answer_unchecked(node, call, reason);
        return;
    }

    /* A replica that is already known to be wrong need not read its rows. */
    if (atomic_load(&group->is_diverged)) {
        answer_call(node, call, /* index */ 0, NODE_DIVERGED, /* digest */ (struct hash128){0}, "quarantined");
        return;
    }

    waiter_set_stage(node, call, WAITER_PENDING);
    call->priv.asked_ms = node->now_ms;
    list_append(&check->waiting_calls, &call->priv.link);
    start_reading_if_wanted(check);
}

void check_slot_each_second(struct group *group)
{
    struct replica_check *check = checks_of(group)->check;
    if (check == NULL) /* the slot has had no check since the node started */
        return;

    struct node *node = group->node;

    if (check->is_reading && !has_call_for_snapshot(check))
        atomic_store(&check->must_end, true);

    bool is_unused = !check->is_reading && check->snapshot != NULL;
    if (is_unused && node->now_ms - check->snapshot_ms > NODE_CHECK_WAIT_MS)
        drop_snapshot(check);

    /* Answer the calls that have no snapshot, if they cannot get one any more or have waited too long. */
    LIST_EACH (item, &check->waiting_calls) {
        struct node_call *call = CALL_OF(item);
        bool has_snapshot = check->snapshot != NULL && call->check.index == check->snapshot_index;
        if (has_snapshot)
            continue;

        /* This replica takes the snapshot when it applies the CHECK command. If it has applied the command and has no
         * snapshot, none will come. Either it was busy with another check, or it has presumably restarted since. If it
         * has not applied the command yet, it is behind the leader, and the call waits for a while. */
        bool has_missed_snapshot = group->applied >= call->check.index;
        const char *reason = why_unchecked(group);
        if (reason != NULL)
            answer_unchecked(node, call, reason);
        else if (has_missed_snapshot)
            answer_unchecked(node, call, check->is_reading ? "busy" : "restarted");
        else if (node->now_ms - call->priv.asked_ms > NODE_CHECK_WAIT_MS)
            answer_unchecked(node, call, "behind");
    }
}

bool check_disagrees(const struct group *group, raft_index index, struct hash128 digest)
{
    const struct replica_check *check = checks_of(group)->check;
    bool has_result = check != NULL && check->result_index != 0;
    if (!has_result || check->result_index != index)
        return false;
    return !check->is_intact || !hash128_is_equal(check->digest, digest);
}

void check_slot_discard_result(struct group *group)
{
    struct replica_check *check = checks_of(group)->check;
    if (check != NULL)
        check->result_index = 0;
}

void checks_end(struct node *node)
{
    self_check_end(node);
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct replica_check *check = node->checks->slots[i].check;
        if (check != NULL) {
            atomic_store(&check->must_end, true);
            waiter_end_list(node, &check->waiting_calls);
        }
    }
    forward_end(node, NODE_CALL_CHECK); /* also end the checks that wait for other nodes */
}

void check_slot_free(struct group *group)
{
    struct replica_check *check = checks_of(group)->check;
    if (check != NULL) {
        assert(!check->is_reading);
        drop_snapshot(check);
        free(check);
    }
}

/* ---- the leader ------------------------------------------------------------------------------ */

/* Whether a majority of the voters has reported this digest. `answers` has an item for every member, even for one that
 * has not answered. */
static bool has_majority(const struct group *group, const struct node_admin *answers, struct hash128 digest)
{
    uint32_t voters = 0, agreeing = 0;
    for (uint32_t i = 0; i < answers->items_count; i++) {
        const struct node_admin_item *item = &answers->items[i];
        if (raft_is_voter(group->raft, item->node)) {
            voters++;
            agreeing += item->checked != NODE_UNCHECKED && hash128_is_equal(item->digest, digest);
        }
    }
    return agreeing * 2 > voters;
}

/* Finds the right digest: a majority of the voters has reported it, and the rows of at least one of them match it.
 * Returns false if there is none. */
static bool find_right_digest(const struct group *group, const struct node_admin *answers, struct hash128 *ret)
{
    for (uint32_t i = 0; i < answers->items_count; i++) {
        const struct node_admin_item *item = &answers->items[i];
        bool is_intact_voter = item->checked == NODE_CHECKED_OK && raft_is_voter(group->raft, item->node);
        if (is_intact_voter && has_majority(group, answers, item->digest)) {
            *ret = item->digest;
            return true;
        }
    }
    return false;
}

static bool any_member_is(const struct node_admin *answers, enum node_checked checked)
{
    for (uint32_t i = 0; i < answers->items_count; i++)
        if (answers->items[i].checked == checked)
            return true;
    return false;
}

/* Whether two intact replicas report different digests. A replica is intact if its rows match its stored digest. */
static bool intact_replicas_differ(const struct node_admin *answers)
{
    const struct node_admin_item *previous = NULL;
    for (uint32_t i = 0; i < answers->items_count; i++) {
        const struct node_admin_item *item = &answers->items[i];
        if (item->checked != NODE_CHECKED_OK)
            continue;
        if (previous != NULL && !hash128_is_equal(previous->digest, item->digest))
            return true;
        previous = item;
    }
    return false;
}

static void set_result(struct node_admin_item *item, enum node_checked checked, const char *reason)
{
    item->checked = (uint8_t)checked;
    (void)snprintf(item->skipped_reason, sizeof(item->skipped_reason), "%s", reason);
}

/* Decides on the leader which replicas have the right rows. Stores the right digest in *ret_right, or returns false if
 * there is none.
 *
 * The answer NODE_CHECKED_OK only means that a member's rows match that member's own stored digest. Unless this is
 * also the right digest, the answer is changed to NODE_DIVERGED or NODE_UNCHECKED. */
static bool judge_answers(const struct group *group, struct node_admin *answers, struct hash128 *ret_right)
{
    bool has_right_digest = find_right_digest(group, answers, ret_right);
    bool do_digests_differ = intact_replicas_differ(answers);
    for (uint32_t i = 0; i < answers->items_count; i++) {
        struct node_admin_item *item = &answers->items[i];
        if (item->checked != NODE_CHECKED_OK)
            continue;

        /* If there is a right digest, a member with another one has diverged. If there is none, either the members
         * contradict each other (diverged), or they agree but are too few for a majority (unchecked). */
        if (has_right_digest && !hash128_is_equal(item->digest, *ret_right))
            set_result(item, NODE_DIVERGED, "digest differs from a majority's");
        else if (!has_right_digest)
            set_result(item, do_digests_differ ? NODE_DIVERGED : NODE_UNCHECKED, "no_majority");
    }
    return has_right_digest;
}

/* Compares the answers, quarantines the wrong replicas, and answers the call with the result of each member. */
static void on_all_answered(struct group *group, struct node_call *call, struct node_admin *answers)
{
    struct node *node = group->node;
    struct hash128 right_digest = {0};
    bool has_right_digest = judge_answers(group, answers, &right_digest);
    bool has_diverged = any_member_is(answers, NODE_DIVERGED);
    bool has_unchecked = any_member_is(answers, NODE_UNCHECKED);
    call->admin = answers;
    if (has_diverged && has_right_digest && group->role != RAFT_LEADER) {
        /* Only a leader can order the repairs, so the caller must retry with the new leader. */
        waiter_finish(node, call, ERR_NO_LEADER, "the leader changed while the slot was checked");
        return;
    }

    STAT_ADD(node, checks_diverged_total, has_diverged);
    STAT_ADD(node, checks_unchecked_total, !has_diverged && has_unchecked);
    STAT_ADD(node, checks_ok_total, !has_diverged && !has_unchecked);

    /* Quarantine the diverged replicas, but only if there is a right digest. Otherwise no replica is known to have good
     * rows to copy. */
    for (uint32_t i = 0; i < answers->items_count && has_right_digest; i++)
        if (answers->items[i].checked == NODE_DIVERGED)
            digest_quarantine_member(group, answers->items[i].node, call->check.index, right_digest);
    waiter_finish(node, call, OK, NULL);
}

void check_slot(struct group *group, struct node_call *call)
{
    struct node *node = group->node;

    if (call->priv.is_part) {
        handle_digest_request(group, call);
        return;
    }

    if (route_to_leader(group, call))
        return;

    /* The command's id is only a serial number: a check is identified by its log position. */
    struct command command = {.kind = COMMAND_CHECK, .check = {.id = ++node->checks->proposed_count}};
    struct raft_pos pos;
    enum err err = route_propose_own(group, &command, &pos);
    if (err != OK) {
        waiter_finish(node, call, err, NULL);
        return;
    }

    call->check.index = pos.index;
    call->check.term = pos.term;
    fan_out(group, call, on_all_answered);
}
