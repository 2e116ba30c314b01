/* SPDX-License-Identifier: Apache-2.0 */
/* Free space on the disk: two marks and a ballast.
 *
 *   soft mark  The node refuses appends, and a leader hands over to a member with free space. The
 *              space that is left is for deletes, votes and compactions.
 *   hard mark  Something else fills the disk. The node removes the ballast, a file that only takes
 *              up space, so that deletes continue. As a follower it accepts no appends.
 *
 * Deletes need space, too. When the ballast is gone and the rows in memory no longer fit into a table, the node accepts
 * LAST_BYTES of them. Then it is exhausted: it proposes no more, and nor does a leader that needs it. As a follower it accepts as
 * much again, for those under way. What is left lets it answer reads, vote and start again.
 *
 * The node looks at the free space once a second, and a second of requests can fill a disk. So between two looks it accepts
 * entries only for a share of the free space, and it looks again when half of that share is taken.
 *
 * Compactions stop at the hard mark, so they do not cost the ballast. Without a ballast they stop at
 * half of it, because only they can free the space of deleted messages.
 *
 * The space of a removed ballast does not count as free when it is compared with the marks. So
 * removing or restoring the ballast never moves the node across a mark.
 *
 * While a majority has free space, the slot continues without a follower that accepts no appends;
 * the follower catches up later. But the log may contain appends from before the leader knew of the
 * full disks, with a delete after them, and may need this follower to commit them. So if nothing
 * commits for NODE_SPACE_WAIT_MS, the follower accepts them, as long as the space of the ballast
 * lasts. A leader that sees no majority above the soft mark proposes no further appends. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/engine/alarm.h"
#include "node/engine/disk.h"
#include "node/engine/engine.h"
#include "node/engine/limits.h"
#include "node/engine/space.h"
#include "sys/log.h"
#include "wire/command.h"

enum {
    LAST_BYTES = 1 << 20,
    EXHAUSTED_MB = 1, /* a node reports this free space only if it is exhausted */
    /* An entry is also written to a table, and those of the last share may be under way. */
    SHARES = 32
};

struct space {
    /* Thread: disk, after space_new */
    bool has_ballast;  /* the file exists */
    bool is_owed;      /* the ballast was freed: its space is not for appends */
    bool has_given_up; /* this file system cannot have one */
    bool has_no_room;
    uint64_t written_bytes, last_bytes; /* with has_no_room: the count of the store then, and what it may add */

    bool is_hard, is_ballast_used, is_exhausted, is_closed; /* as the disk thread last reported (struct space_seen) */
    uint64_t share_bytes, taken_bytes;                      /* of entries, since that report */
    atomic_bool is_low;                                     /* below the soft mark. Thread: any reads */
    atomic_uint_fast64_t table_bytes;                       /* Thread: any reads */
    atomic_uint free_mb;                                    /* as raft_may_lead takes it. Thread: any reads */
};

static void keep_free(struct node *node, uint64_t hard_bytes)
{
    if (!MUTANT(purge_takes_reserve))
        store_keep_free(node->store, node->space->has_ballast ? hard_bytes : hard_bytes / 2);
}

void space_new(struct node *node, const struct node_boot *boot)
{
    node->space = alloc_zero(sizeof(*node->space));
    node->space->has_ballast = boot->has_ballast;
    node->space->is_owed = boot->owes_ballast;
    node->space->share_bytes = LAST_BYTES;
    atomic_init(&node->space->free_mb, UINT32_MAX);
    keep_free(node, node->options.disk_hard_free_bytes); /* a job may begin before the first look */
}

void space_free(struct node *node)
{
    free(node->space);
}

bool space_is_low(const struct node *node)
{
    return atomic_load_explicit(&node->space->is_low, memory_order_relaxed);
}

bool space_refuses_appends(const struct group *group)
{
    return group->role == RAFT_LEADER && !MUTANT(full_takes_appends) &&
           (space_is_low(group->node) || raft_is_disk_low(group->raft));
}

/* These commands free space, or lead to other nodes. */
static bool helps(uint8_t kind)
{
    return kind == COMMAND_RAISE_FLOOR || kind == COMMAND_MEMBERS || MUTANT(deletes_fill_disk);
}

/* An entry that they refuse would block the first entry of the next term, and so all reads. A follower below the
 * hard mark that is behind counts, too: if it has refused an append, it accepts nothing after it, and never gets exhausted. */
static bool are_most_exhausted(const struct group *group)
{
    struct raft_status status;
    raft_status(group->raft, &status);
    uint64_t hard_mb = group->node->options.disk_hard_free_bytes >> 20;
    uint32_t exhausted = 0;
    for (uint32_t i = 0; i < status.peers_count; i++) {
        const struct raft_progress_status *peer = &status.peers[i];
        bool is_stuck = status.read_ready && peer->match < status.commit && peer->disk_free_mb != 0 &&
                        peer->disk_free_mb <= hard_mb && !MUTANT(leader_counts_on_stuck);
        exhausted += !peer->learner && (peer->disk_free_mb == EXHAUSTED_MB || is_stuck);
    }
    return exhausted * 2 >= status.config.voters_count && !MUTANT(leader_ignores_exhausted);
}

bool space_is_exhausted_for(const struct group *group, uint8_t kind)
{
    return space_refuses_appends(group) && !helps(kind) &&
           (group->node->space->is_exhausted || are_most_exhausted(group));
}

/* Clients can repeat requests for consumers and jobs until the disk is full. Those that begin or confirm a delete are
 * accepted down to the hard mark. The removal of a consumer needs a creation before it. */
bool space_refuses(const struct group *group, struct bytes encoded)
{
    struct node *node = group->node;
    struct command command;
    if (!space_refuses_appends(group))
        return false;
    uint8_t kind = command_kind_of(encoded);
    if (space_is_exhausted_for(group, kind))
        return true;
    if ((kind != COMMAND_CONSUMER && kind != COMMAND_USER_DELETION) || MUTANT(requests_fill_disk) ||
        command_decode(encoded, &node->scratch, &command, NULL) != OK)
        return command_stores(kind);
    if (kind == COMMAND_USER_DELETION)
        return command.user_deletion.step == USER_DELETION_BEGIN && node->space->is_hard;
    return !command.consumer.removes && (command.consumer.since_index == 0 || node->space->is_hard);
}

bool space_has_share(const struct node *node)
{
    return node->space->taken_bytes <= node->space->share_bytes || MUTANT(burst_fills_disk);
}

void space_take(struct node *node, uint64_t bytes)
{
    struct space *space = node->space;
    space->taken_bytes += bytes;
    if (space->taken_bytes > space->share_bytes / 2)
        disk_want_care(node);
}

uint64_t space_table_bytes(const struct node *node)
{
    return atomic_load_explicit(&node->space->table_bytes, memory_order_relaxed);
}

uint32_t space_free_mb(const struct node *node)
{
    return atomic_load_explicit(&node->space->free_mb, memory_order_relaxed);
}

uint32_t space_low_mb(const struct node_options *options)
{
    uint64_t mb = (options->disk_soft_free_bytes + (1 << 20) - 1) >> 20;
    return mb > UINT32_MAX ? UINT32_MAX : (uint32_t)mb;
}

void space_follow_options(struct node *node, const struct node_options *before)
{
    const struct node_options *now = &node->options;
    if (now->disk_soft_free_bytes == before->disk_soft_free_bytes &&
        now->disk_hard_free_bytes == before->disk_hard_free_bytes) {
        return;
    }
    for (uint32_t i = 0; i < node->groups_count; i++)
        raft_set_disk_low(node->groups[i].raft, space_low_mb(now));
    disk_want_care(node);
}

static void list_node(struct buf *out, node_id id, uint32_t free_mb)
{
    buf_printf(out, "%snode %u has %u MiB", out->len > 0 ? ", " : "", (unsigned)id, free_mb);
}

void space_explain(const struct group *group, struct why *why)
{
    uint32_t low_mb = space_low_mb(&group->node->options);
    struct buf nodes = BUF_INIT;
    struct raft_status status;
    raft_status(group->raft, &status);
    if (space_is_low(group->node))
        list_node(&nodes, status.self, space_free_mb(group->node));
    for (uint32_t i = 0; i < status.peers_count; i++) {
        const struct raft_progress_status *peer = &status.peers[i];
        if (!peer->learner && peer->disk_free_mb != 0 && peer->disk_free_mb < low_mb)
            list_node(&nodes, peer->peer, peer->disk_free_mb);
    }
    (void)why_set(why, ERR_DISK_FULL,
                  "free some disk space, or enlarge the disk: appends need %u MiB of free space "
                  "(storage.soft_free_bytes), and %s",
                  low_mb, buf_string(&nodes));
    buf_done(&nodes);
}

/* ---- measuring: disk thread ------------------------------------------------------------------ */

static void look_free(struct node *node, struct space_seen *ret)
{
    struct store_stats stats;
    store_stats(node->store, &stats);
    uint64_t owed = node->space->is_owed ? node->options.disk_ballast_bytes : 0;
    ret->total_bytes = stats.disk_total_bytes;
    ret->table_bytes = stats.live_sst_bytes;
    ret->written_bytes = stats.written_bytes;
    ret->free_bytes = stats.disk_free_bytes;
    ret->spare_bytes = ret->free_bytes > owed ? ret->free_bytes - owed : 0;
}

static void look_last(struct node *node, struct space_seen *seen)
{
    struct space *space = node->space;
    bool had_no_room = space->has_no_room;
    space->has_no_room = seen->is_soft && !space->has_ballast && !store_has_room(node->store, 0);
    if (!had_no_room) {
        space->written_bytes = seen->written_bytes;
        space->last_bytes = MIN(seen->free_bytes / 8, (uint64_t)LAST_BYTES);
    }
    uint64_t used_bytes = space->has_no_room ? seen->written_bytes - space->written_bytes : 0;
    seen->is_exhausted = used_bytes > space->last_bytes;
    seen->is_closed = used_bytes > 2 * space->last_bytes;
}

static void ballast_free(struct node *node)
{
    if (MUTANT(no_ballast))
        return;
    struct why why;
    if (node->world.set_ballast(node->world.arg, 0, &why) != OK) {
        log_every(60000, LOG_LEVEL_ERROR, "node", "cannot remove the ballast file", "detail=%s", LOG_QUOTED(why.text));
        return;
    }
    node->space->has_ballast = false;
    node->space->is_owed = true;
}

/* On ERR_DISK_FULL, the next call of space_look tries again. */
static void ballast_make(struct node *node)
{
    struct why why;
    enum err err = node->world.set_ballast(node->world.arg, node->options.disk_ballast_bytes, &why);
    if (err == OK) {
        node->space->has_ballast = true;
        node->space->is_owed = false;
    } else if (err != ERR_DISK_FULL) {
        node->space->is_owed = false;
        node->space->has_given_up = true;
        log_warn("node", "cannot create the ballast file, a full disk will stop deletes too", "detail=%s",
                 LOG_QUOTED(why.text));
    }
}

static bool may_make(const struct node *node, const struct space_seen *seen)
{
    uint64_t cost = node->space->is_owed ? 0 : node->options.disk_ballast_bytes;
    return !node->space->has_given_up && seen->spare_bytes >= cost + TUNED(node, disk_soft_free_bytes) &&
           seen->free_bytes > node->options.disk_ballast_bytes;
}

void space_look(struct node *node, struct space_seen *ret)
{
    uint64_t soft_bytes = TUNED(node, disk_soft_free_bytes);
    uint64_t hard_bytes = TUNED(node, disk_hard_free_bytes);
    *ret = (struct space_seen){0};
    look_free(node, ret);
    if (ret->total_bytes == 0) {
        ret->spare_bytes = UINT64_MAX;
        return;
    }
    if (node->options.disk_ballast_bytes != 0) {
        if (node->space->has_ballast && ret->free_bytes < hard_bytes) {
            ballast_free(node);
            look_free(node, ret);
        } else if (!node->space->has_ballast && may_make(node, ret)) {
            ballast_make(node);
            look_free(node, ret);
        }
    }
    keep_free(node, hard_bytes);
    ret->is_soft = ret->spare_bytes < soft_bytes;
    ret->is_hard = ret->spare_bytes < hard_bytes;
    ret->is_ballast_used = ret->free_bytes < hard_bytes;
    look_last(node, ret);
}

/* ---- what follows: loop ---------------------------------------------------------------------- */

/* The voter with more free space than least_mb that has most of the log; 0: none. */
static node_id find_successor(const struct group *group, uint64_t least_mb)
{
    const struct raft_progress_status *best = NULL;
    struct raft_status status;
    raft_status(group->raft, &status);
    if (status.transferring || status.config_pending)
        return 0;
    for (uint32_t i = 0; i < status.peers_count; i++) {
        const struct raft_progress_status *peer = &status.peers[i];
        if (peer->peer != status.self && peer->active && peer->may_lead && peer->state == RAFT_REPLICATE &&
            peer->disk_free_mb > least_mb && (best == NULL || peer->match > best->match)) {
            best = peer;
        }
    }
    return best == NULL ? 0 : best->peer;
}

/* Whether the other voters with more free space than least_mb can commit without this leader. */
static bool others_can_commit(const struct group *group, uint64_t least_mb)
{
    struct raft_status status;
    raft_status(group->raft, &status);
    uint32_t voters = 1, with_room = 0;
    for (uint32_t i = 0; i < status.peers_count; i++) {
        const struct raft_progress_status *peer = &status.peers[i];
        if (peer->peer == status.self || peer->learner)
            continue;
        voters++;
        with_room += peer->active && peer->disk_free_mb > least_mb;
    }
    return with_room > voters / 2 || MUTANT(minority_takes_deletes);
}

/* A leader below the soft mark refuses appends although a majority may have free space, so it hands
 * over to a member that has. If none has, it stays the leader, for deletes. If it refuses those too, it goes if a majority
 * is above the hard mark. Otherwise its successor would log deletes that cannot commit, and they would block the first entry
 * of the next term, and so all reads. */
static void hand_over(struct node *node)
{
    if (MUTANT(full_leader_stays))
        return;
    bool must_go = node->space->is_exhausted && node->space->is_hard && !MUTANT(exhausted_leader_stays);
    uint64_t least_mb = must_go ? (node->options.disk_hard_free_bytes >> 20) + 1 : space_low_mb(&node->options);
    uint32_t moved = 0;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct group *group = &node->groups[i];
        bool goes = group->role == RAFT_LEADER &&
                    (must_go ? others_can_commit(group, least_mb) : !raft_is_disk_low(group->raft));
        node_id to = goes ? find_successor(group, least_mb) : 0;
        if (to != 0 && raft_transfer(group->raft, to) == OK) {
            group_dirty(group);
            moved++;
        }
    }
    if (moved > 0)
        log_warn("node", "handing over leadership to nodes with free disk space", "slots=%" PRIu32, moved);
}

/* Logs each change and raises the alarm. The alarm ends above the soft mark. */
static void report(struct node *node, const struct space_seen *seen, bool was_soft)
{
    if (seen->is_hard && !node->space->is_hard) {
        log_warn("node", "the disk is full, accepting no appends as a follower",
                 "free_bytes=%" PRIu64 " spare_bytes=%" PRIu64, seen->free_bytes, seen->spare_bytes);
        alarm_raise(node, NODE_ALARM_NOSPACE,
                    "%" PRIu64 " MiB are free, less than the %" PRIu64
                    " MiB of storage.hard_free_bytes: this node refuses appends, also as a "
                    "follower; deletes use the space of the ballast file",
                    seen->spare_bytes >> 20, node->options.disk_hard_free_bytes >> 20);
    } else if (!seen->is_hard && node->space->is_hard) {
        log_info("node", "the disk is no longer full, accepting appends as a follower", "free_bytes=%" PRIu64,
                 seen->free_bytes);
    }
    if (seen->is_soft && !was_soft) {
        log_warn("node", "the disk is nearly full, refusing appends", "free_bytes=%" PRIu64, seen->free_bytes);
    } else if (was_soft && !seen->is_soft) {
        log_info("node", "the disk has free space again, accepting appends", "free_bytes=%" PRIu64, seen->free_bytes);
        alarm_end(node, NODE_ALARM_NOSPACE);
    }
    if (seen->is_soft && !seen->is_hard && (!was_soft || node->space->is_hard)) {
        alarm_raise(node, NODE_ALARM_NOSPACE,
                    "%" PRIu64 " MiB are free, less than the %" PRIu64
                    " MiB of storage.soft_free_bytes: appends are refused",
                    seen->spare_bytes >> 20, node->options.disk_soft_free_bytes >> 20);
    }
}

bool space_seen(struct node *node, const struct space_seen *seen)
{
    bool was_taken = node->space->taken_bytes > node->space->share_bytes;
    bool was_soft = atomic_exchange_explicit(&node->space->is_low, seen->is_soft, memory_order_relaxed);
    uint64_t free_mb = seen->spare_bytes >> 20;
    free_mb = free_mb > UINT32_MAX ? UINT32_MAX : MAX(free_mb, (uint64_t)EXHAUSTED_MB + 1);
    free_mb = seen->is_exhausted ? EXHAUSTED_MB : free_mb;
    atomic_store_explicit(&node->space->free_mb, (unsigned)free_mb, memory_order_relaxed);
    atomic_store_explicit(&node->space->table_bytes, seen->table_bytes, memory_order_relaxed);
    report(node, seen, was_soft);
    node->space->is_hard = seen->is_hard;
    node->space->is_ballast_used = seen->is_ballast_used;
    node->space->is_exhausted = seen->is_exhausted;
    node->space->is_closed = seen->is_closed;
    node->space->share_bytes = seen->total_bytes == 0 ? UINT64_MAX : seen->free_bytes / SHARES;
    node->space->taken_bytes = 0;
    disk_report(node);
    if (seen->is_soft)
        hand_over(node);
    return was_taken;
}

/* ---- a follower without free space: loop ----------------------------------------------------- */

static bool needs_space(const struct node *node, const struct raft_entry *entry)
{
    if (entry->kind != RAFT_ENTRY_DATA || entry->payload == NULL)
        return false;
    uint8_t kind = command_kind_of(blob_bytes(entry->payload));
    return command_stores(kind) || (node->space->is_closed && !helps(kind));
}

/* Whether nothing commits without this replica. at: the first append that was refused here. */
static bool is_needed(struct group *group, raft_index at)
{
    uint64_t now_ms = group->node->now_ms;
    if (group->node->space->is_ballast_used)
        return false;
    if (group->refused == 0) {
        group->refused = at;
        group->refused_ms = now_ms;
    } else if (now_ms - group->refused_ms >= NODE_SPACE_WAIT_MS) {
        group->needed_until_ms = now_ms + NODE_SPACE_NEEDED_MS;
    }
    return now_ms < group->needed_until_ms;
}

static const struct raft_packet *admit(struct group *group, const struct raft_packet *packet, struct raft_packet *cut)
{
    if (MUTANT(full_follower_acks))
        return packet;
    if (!group->node->space->is_hard) {
        group->refused = 0;
        return packet;
    }
    if (packet->kind == RAFT_INSTALL && group->state != REPLICA_INSTALLING)
        return NULL; /* no space for a copy of the slot; the leader offers it again */
    if (group->refused != 0 && packet->commit >= group->refused)
        group->refused = 0; /* it was committed without this replica */
    uint32_t keep = 0;
    while (keep < packet->entries_count && !needs_space(group->node, &packet->entries[keep]))
        keep++;
    if (keep == packet->entries_count || is_needed(group, packet->pos.index + 1 + keep))
        return packet;
    if (keep == 0)
        return NULL;
    *cut = *packet;
    cut->entries_count = keep;
    return cut;
}

const struct raft_packet *space_admit(struct group *group, const struct raft_packet *packet, struct raft_packet *cut)
{
    const struct raft_packet *taken = admit(group, packet, cut);
    uint64_t bytes = 0;
    for (uint32_t i = 0; taken != NULL && i < taken->entries_count; i++)
        bytes += taken->entries[i].size_bytes;
    if (bytes == 0)
        return taken;
    if (!space_has_share(group->node))
        return NULL;
    space_take(group->node, bytes);
    return taken;
}
