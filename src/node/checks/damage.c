/* SPDX-License-Identifier: Apache-2.0 */
/* Reacts to rows of this replica that fail their checksum. The log is intact and other replicas have the same
 * rows, so the damage can be repaired by a full install. Other slots are not affected.
 *
 * If an entry needs the row (damage_stops_apply), neither that entry nor a later one can be applied. The replica is
 * quarantined and gets a full install. If this replica is the only voter, the slot answers no reads or writes from then
 * on, across restarts, until there is another voter, because its log may contain acknowledged deletes that its rows do
 * not reflect.
 *
 * If only a reader needs the row (damage_found), that reader gets an error, and everything else is served as
 * before. Then the slot is checked (check_job.c). If a majority has intact rows, the check finds that this
 * replica is wrong, and it gets a full install. Otherwise this replica keeps its rows. Other replicas may be up
 * later, so the check is repeated when a damaged row is read again, each time after twice the delay. A leader
 * transfers its leadership before the check, because with a damaged row it cannot send a complete install. The transfer
 * cannot wait for the check: if a majority needed an install from this leader, the CHECK command would never commit.
 *
 * If an SST file of RocksDB is damaged (watch_sst_files), no install can repair it. So the node starts no checks, and
 * raises an alarm that asks the operator to replace the node. Until then the node votes and applies entries as before,
 * but leaves leading and reading to the others. */
#include "node/calls/calls.h"
#include "node/catchup/catchup.h"
#include "node/checks/state.h"
#include "node/disk/disk.h"
#include "node/health/alarm.h"
#include "node/limits.h"
#include "sys/log.h"

/* Whether the delay after the slot's last check for a damaged row is still running. A check reads the whole slot, so
 * it must not be repeated often. */
static bool was_checked_recently(const struct group *group)
{
    const struct slot_checks *checks = checks_of(group);
    return checks->damage_check_ms != 0 && group->node->now_ms - checks->damage_check_ms < checks->recheck_delay_ms;
}

/* If this node leads the slot, tries to make another node the leader. Returns true while a transfer is in progress. */
static bool transfer_leadership(struct group *group)
{
    struct slot_checks *checks = checks_of(group);
    if (group->role != RAFT_LEADER)
        return false;

    struct raft_status status;
    raft_status(group->raft, &status);
    if (status.transferring)
        return true;

    /* The caller delays its check of the slot while a transfer is in progress. If each failed transfer were retried at
     * once, the check might never start. So wait NODE_RECHECK_MS between attempts. */
    if (group->node->now_ms < checks->next_transfer_ms)
        return false;

    checks->next_transfer_ms = group->node->now_ms + NODE_RECHECK_MS;
    node_id to = route_choose_successor(group);
    if (to == 0 || raft_transfer(group->raft, to) != OK)
        return false;
    group_mark_dirty(group);
    log_warn("node", "a row is damaged: handing leadership of its slot to another node", "slot=%u to=%" PRIu64,
             group->slot, to);
    return true;
}

/* Records and logs that a check starts, as the job with the id `job`. Sets how long to wait before the next check. */
static void note_check_started(struct group *group, const char *job)
{
    struct slot_checks *checks = checks_of(group);
    uint64_t now_ms = group->node->now_ms;

    /* The delay doubles with each check. After a long time without damage, it begins again with the shortest one. */
    bool is_new_damage = checks->damage_check_ms == 0 || now_ms - checks->damage_check_ms > 2 * NODE_RECHECK_MAX_MS;
    checks->recheck_delay_ms = is_new_damage ? NODE_RECHECK_MS : checks->recheck_delay_ms * 2;
    if (checks->recheck_delay_ms > NODE_RECHECK_MAX_MS)
        checks->recheck_delay_ms = NODE_RECHECK_MAX_MS;

    checks->damage_check_ms = now_ms;
    log_warn("node", "a row is damaged: checking the replicas of its slot", "slot=%u job=%s", group->slot, job);
}

/* Whether a check could lead to a repair of the replica's damaged row. */
static bool can_check_help(const struct group *group)
{
    /* The rows are being replaced or removed, or are known to be wrong already. */
    if (!replica_is_complete(group) || atomic_load(&group->is_diverged))
        return false;

    /* No other node has the rows, or no install can repair the damage. */
    return !group_is_alone(group) && !group->node->has_damaged_table;
}

/* Starts a check of the slot if group->is_damaged is set. Drops the report if a check cannot help or ran recently. */
static void check_if_damaged(struct group *group)
{
    struct node *node = group->node;
    struct slot_checks *checks = checks_of(group);
    if (!atomic_load_explicit(&group->is_damaged, memory_order_relaxed))
        return;

    if (can_check_help(group) && !was_checked_recently(group)) {
        char job_id[NODE_JOB_ID_BYTES];

        /* During the transfer, or if the check cannot start, leave is_damaged set: the call in the next second then
         * tries again. */
        bool is_transferring = transfer_leadership(group);
        if (is_transferring)
            return;
        if (node_start_check(node, group->slot, job_id, /* why */ NULL) != OK)
            return;
        note_check_started(group, job_id);
    }

    atomic_store(&group->is_damaged, false);
    checks->next_transfer_ms = 0; /* after the next report, a transfer may be tried at once */
}

/* Copies the store's flag for a damaged SST file to the node, and raises the alarm when it becomes set. The store
 * sets that flag whichever thread finds the damage. */
static void watch_sst_files(struct node *node)
{
    bool is_damaged = store_has_damage(node->store);
    if (is_damaged == node->has_damaged_table)
        return;

    atomic_store(&node->has_damaged_table, is_damaged);
    disk_report(node);
    if (is_damaged) {
        alarm_raise(node, NODE_ALARM_CORRUPT, ALARM_DAMAGED_TABLE);
        log_error("node", ALARM_DAMAGED_TABLE, "node=%" PRIu64, node->options.id);
    }
}

static void scan_for_damage(struct node *node)
{
    watch_sst_files(node);
    for (uint32_t i = 0; i < node->groups_count; i++)
        check_if_damaged(&node->groups[i]);
}

/* Proposes an empty entry if a peer in amnesia needs a longer log. Such a peer votes again only when its log is as long
 * as before. If the lost entries were never committed, the leader's log is shorter than that, and would never grow in
 * an idle slot. */
static void lengthen_log_for_amnesia(struct group *group)
{
    /* Add one entry at a time: only when all earlier ones are committed. */
    if (group->role != RAFT_LEADER || group->commit != group->last.index)
        return;

    struct raft_status status;
    raft_status(group->raft, &status);

    /* Look for a peer that is still in amnesia, although it has the leader's whole log. */
    bool is_needed = false;
    for (uint32_t i = 0; i < status.peers_count; i++) {
        const struct raft_progress_status *peer = &status.peers[i];
        is_needed |= peer->amnesia && peer->active && peer->match == status.last.index;
    }

    struct raft_entry entry = {.kind = RAFT_ENTRY_EMPTY};
    struct raft_pos pos;
    if (is_needed && raft_propose(group->raft, &entry, /* count */ 1, &pos) == OK) /* on failure, retried in a second */
        group_mark_dirty(group);
}

/* Raises an alarm if the slot's only voter has amnesia. Only a leader can end amnesia, and this slot can never elect
 * one. */
static void report_lost_log(struct group *group)
{
    struct slot_checks *checks = checks_of(group);
    if (!group->has_amnesia || !group_is_only_voter(group) || checks->has_reported_lost_log)
        return;

    checks->has_reported_lost_log = true;
    alarm_raise(group->node, NODE_ALARM_CORRUPT,
                "slot %u is stopped: its Raft log may have lost entries that no other node has; use 'lethed restore'",
                group->slot);
}

void damage_each_second(struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct group *group = &node->groups[i];

        /* A replica that halted as the only voter can be repaired now that another voter can lead. The quarantine makes
         * the leader send it a full install. */
        if (group->state == REPLICA_HALTED && !group_is_only_voter(group))
            digest_quarantine_damaged(group, "a committed entry needs a damaged row");
        lengthen_log_for_amnesia(group);
        report_lost_log(group);
    }
    scan_for_damage(node);
}

void damage_run(struct node *node)
{
    /* Any thread that reads a damaged row sets has_damage, so that the slots need no scan in other turns. */
    if (atomic_load_explicit(&node->has_damage, memory_order_relaxed)) {
        atomic_store(&node->has_damage, false);
        scan_for_damage(node);
    }
}

void damage_stops_apply(struct group *group, const char *text)
{
    /* The install replaces the damaged row, so the replica then stays in REPLICA_INSTALLING. */
    if (group->state != REPLICA_INSTALLING)
        replica_enter(group, group->state == REPLICA_QUARANTINED ? REPLICA_DAMAGED : REPLICA_HALTED);
    receiver_drop_applies_and_calls(group);

    if (!group_is_only_voter(group)) {
        digest_quarantine_damaged(group, text);
        return;
    }

    alarm_raise(group->node, NODE_ALARM_CORRUPT, "slot %u is halted: %s", group->slot, text);
    log_error("node", "a committed entry needs a damaged row, and no other node has it: the slot is halted",
              "slot=%u applied=%" PRIu64 " detail=%s", group->slot, group->applied, LOG_QUOTED(text));
    group_mark_stats_stale(group);
}
