/* SPDX-License-Identifier: Apache-2.0 */
/* Reacts to rows of this replica that fail their checksum. The log is intact and other replicas have the same
 * rows, so the damage can be repaired by a full install. Other slots are not affected.
 *
 * A row that an entry needs (damage_stops_apply): the entry cannot be applied, and no later one may be
 * applied without it. So the slot stops before it. The replica is quarantined and gets a full install. If this
 * is the only voter, the slot answers no reads or writes from then on, across restarts, until there is another
 * one. Its log can have acknowledged deletes that its rows lack.
 *
 * A row that only a reader needed (damage_found): the reader gets an error, everything else is served as
 * before. Then the slot is checked (check_job.c). If a majority has intact rows, the check finds that this
 * replica is wrong, and it gets a full install. Otherwise this replica keeps its rows. Other replicas may be up
 * later, so the check is repeated when a damaged row is read again, each time after twice the delay. A leader
 * hands over its leadership before the check, because it cannot send a complete install to other replicas. If a
 * majority needed one, no entry could be committed, including the command of the check.
 *
 * A damaged table (watch_tables): no install removes it, so the node starts no checks, and an alarm asks for its
 * replacement. Until then it votes and applies entries as before, but leaves leading and reading to the others. */
#include "node/calls/calls.h"
#include "node/catchup/catchup.h"
#include "node/checks/state.h"
#include "node/engine/alarm.h"
#include "node/engine/disk.h"
#include "node/engine/limits.h"
#include "sys/log.h"

/* A check reads the whole slot: its result is good for a while. */
static bool was_checked(const struct group *group)
{
    const struct slot_checks *checks = checks_of(group);
    return checks->checked_ms != 0 && group->node->now_ms - checks->checked_ms < checks->wait_ms;
}

/* Hands leadership over, before each check. An attempt can fail, so it is repeated while the check cannot start: the
 * running one may take hours. Returns true while a transfer is in progress. */
static bool hand_over(struct group *group)
{
    struct slot_checks *checks = checks_of(group);
    if (MUTANT(rotten_leads_on))
        return false;
    if (group->role != RAFT_LEADER)
        return false;
    struct raft_status status;
    raft_status(group->raft, &status);
    if (status.transferring || group->node->now_ms < checks->hand_over_ms)
        return status.transferring;
    checks->hand_over_ms = MUTANT(rotten_hands_over_once) ? UINT64_MAX : group->node->now_ms + NODE_RECHECK_MS;
    node_id to = route_successor(group);
    if (to == 0 || raft_transfer(group->raft, to) != OK)
        return false;
    group_dirty(group);
    log_warn("node", "a row is damaged: handing leadership of its slot to another node", "slot=%u to=%" PRIu64,
             group->slot, to);
    return true;
}

/* Notes that a check starts, and how long to wait for the next one. */
static void note_check(struct group *group, const char *job)
{
    struct slot_checks *checks = checks_of(group);
    uint64_t now_ms = group->node->now_ms;
    bool is_new = checks->checked_ms == 0 || now_ms - checks->checked_ms > 2 * NODE_RECHECK_MAX_MS;
    checks->wait_ms = is_new ? NODE_RECHECK_MS : checks->wait_ms * 2;
    if (MUTANT(rot_checked_once) || checks->wait_ms > NODE_RECHECK_MAX_MS)
        checks->wait_ms = NODE_RECHECK_MAX_MS;
    checks->checked_ms = now_ms;
    log_warn("node", "a row is damaged: checking the replicas of its slot", "slot=%u job=%s", group->slot, job);
}

/* Has the slot checked if a damaged row was found, unless that is pointless now or was done recently. */
static void look_at(struct group *group)
{
    struct node *node = group->node;
    struct slot_checks *checks = checks_of(group);
    if (!atomic_load_explicit(&group->is_damaged, memory_order_relaxed))
        return;
    if (MUTANT(rot_is_kept))
        return;
    bool needs_check = replica_is_complete(group) && !atomic_load(&group->is_diverged) && !group_is_alone(group) &&
                       !was_checked(group) && !node->has_damaged_table;
    if (needs_check) {
        char job[NODE_JOB_ID_BYTES];
        if (hand_over(group) || node_start_check(node, group->slot, job, NULL) != OK)
            return; /* the next second tries again */
        note_check(group, job);
    }
    atomic_store(&group->is_damaged, false);
    checks->hand_over_ms = 0;
}

/* The store remembers a damaged table, whoever has met it. */
static void watch_tables(struct node *node)
{
    bool is_damaged = store_has_damage(node->store) && !MUTANT(damaged_table_unnoticed);
    if (is_damaged == node->has_damaged_table)
        return;
    atomic_store(&node->has_damaged_table, is_damaged);
    disk_report(node);
    if (is_damaged) {
        alarm_raise(node, NODE_ALARM_CORRUPT, ALARM_DAMAGED_TABLE);
        log_error("node", ALARM_DAMAGED_TABLE, "node=%" PRIu64, node->options.id);
    }
}

static void damage_look(struct node *node)
{
    watch_tables(node);
    for (uint32_t i = 0; i < node->groups_count; i++)
        look_at(&node->groups[i]);
}

/* A replica in amnesia votes again when its log is as long as it had promised. If the lost entries were never committed,
 * the leader's log is shorter, and in an idle slot nothing else makes it longer. */
static void lengthen_log(struct group *group)
{
    if (group->role != RAFT_LEADER || group->commit != group->last.index || MUTANT(amnesia_needs_client))
        return;
    struct raft_status status;
    raft_status(group->raft, &status);
    bool is_needed = false;
    for (uint32_t i = 0; i < status.peers_count; i++) {
        const struct raft_progress_status *peer = &status.peers[i];
        is_needed |= peer->amnesia && peer->active && peer->match == status.last.index;
    }
    struct raft_entry entry = {.kind = RAFT_ENTRY_EMPTY};
    struct raft_pos pos;
    if (is_needed && raft_propose(group->raft, &entry, 1, &pos) == OK) /* else in the next second */
        group_dirty(group);
}

/* Only a leader can end amnesia, and the slot will never have one. */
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

void damage_second(struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct group *group = &node->groups[i];
        if (group->state == REPLICA_HALTED && !group_is_only_voter(group)) /* now another voter can lead */
            digest_quarantine_damaged(group, "a committed entry needs a damaged row");
        lengthen_log(group);
        report_lost_log(group);
    }
    damage_look(node);
}

void damage_run(struct node *node)
{
    if (atomic_load_explicit(&node->has_damage, memory_order_relaxed)) {
        atomic_store(&node->has_damage, false);
        damage_look(node);
    }
}

void damage_stops_apply(struct group *group, const char *text)
{
    if (MUTANT(damage_ends_node)) {
        node_fail(group->node, ERR_CORRUPT, text);
        return;
    }
    if (group->state != REPLICA_INSTALLING) /* else the entry was handed to the disk before the install began */
        replica_enter(group, group->state == REPLICA_QUARANTINED ? REPLICA_DAMAGED : REPLICA_HALTED);
    receiver_halt(group);
    if (!group_is_only_voter(group)) {
        digest_quarantine_damaged(group, text);
        return;
    }
    alarm_raise(group->node, NODE_ALARM_CORRUPT, "slot %u is halted: %s", group->slot, text);
    log_error("node", "a committed entry needs a damaged row, and no other node has it: the slot is halted",
              "slot=%u applied=%" PRIu64 " detail=%s", group->slot, group->applied, LOG_QUOTED(text));
    group_touch(group);
}
