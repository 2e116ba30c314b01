/* SPDX-License-Identifier: Apache-2.0 */
/* Distributes the member table, and the leader and the voters of each slot. Once a second, the leader of slot 0 sends
 * each node an announcement with these, and with the member table if the node's copy is older. The node answers with a
 * report: which slots it leads, their voters, and which of them are settled. In this way nodes without a replica of
 * slot 0 learn the members, nodes without a replica of a slot learn where it is, and the leader of slot 0 learns when a
 * change is complete. A node that is leaving also reports which slots it has purged from its files.
 *
 * Every node that has accepted a connection with a blank node also sends an announcement to that node. That
 * announcement includes the cluster identity, with which the blank node joins the cluster (bootstrap.c). Nodes that do
 * not lead slot 0 also use announcements to relay the table to peers that may have missed it.
 *
 * An announcement is the body of a CALL_ADMIN: le64 revision, varint number of slots (0 if the sender does not lead
 * slot 0), a varint leader and the voters per slot, block table (empty if unchanged), block cluster identity
 * (wire/identity.h; empty unless the receiver is blank). A report is: le64 revision, block with one byte of REPORT_
 * bits per slot, the voters of each slot with REPORT_LEADS. A block has a length prefix. Voters are a u8 count (0:
 * unknown), and a varint each. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/calls/calls.h"
#include "node/erasure/erasure.h"
#include "node/members/state.h"
#include "wire/limits.h"

enum {
    TIMEOUT_MS = 2000,    /* time for a node to answer an announcement */
    FRESH_MS = 3500,      /* an older report or announcement does not count */
    GONE_MS = 10000,      /* a leaving node that has not answered for this long is removed without its purge */
    PURGE_WAIT_MS = 45000 /* so is one that has not purged this long after the last slot was settled */
};

/* ---- what the nodes have reported ------------------------------------------------------------ */

static struct report *find_report(const struct membership *membership, node_id id)
{
    for (uint32_t i = 0; i < membership->reports_count; i++)
        if (membership->reports[i].node == id)
            return &membership->reports[i];
    return NULL;
}

static bool is_fresh(const struct node *node, const struct report *report)
{
    return report->heard_ms != 0 && node->now_ms - report->heard_ms < FRESH_MS;
}

bool announce_is_fresh(const struct node *node)
{
    return node->now_ms - node->membership->announced_ms < FRESH_MS;
}

static uint8_t local_report_bits(const struct group *group)
{
    if (group->role != RAFT_LEADER)
        return 0;
    if (table_slot_is_settled(group))
        return REPORT_LEADS | REPORT_SETTLED;
    return REPORT_LEADS;
}

node_id announce_find_leader(const struct node *node, slot_id slot)
{
    const struct group *group = &node->groups[slot];
    const struct membership *membership = node->membership;
    if (group->role == RAFT_LEADER)
        return node->options.id;

    /* Another node may lead. Try the reports first, because they also cover slots without a replica here. */
    for (uint32_t i = 0; i < membership->reports_count; i++) {
        const struct report *report = &membership->reports[i];
        if (is_fresh(node, report) && (report->slots[slot] & REPORT_LEADS) != 0)
            return report->node;
    }
    /* group->leader is valid only if this node holds a replica of the slot. */
    return atomic_load(&group->holds) ? group->leader : 0;
}

/* Records `id` as the slot's announced leader; 0 means that no leader is known. If the slot thereby loses its leader,
 * may start a grace period before this node reports an outage. */
static void set_reported_leader(struct group *group, node_id id)
{
    if (group->reported_leader == id)
        return;

    /* During an ordinary change of leader, the slot can be announced without a leader for a second or two. A node
     * that has no replica of the slot (`holds` is false) knows only the announcements, and its status would show
     * an outage. So it sets handover_ms, the start of a short grace period in which a missing leader is no outage.
     *
     * If the former leader is down, the slot may have had no leader since the last contact with that node. The grace
     * period then counts from that contact. */
    const struct peer *former = node_find_peer(group->node, group->reported_leader);
    bool loses_leader = id == 0 && former != NULL;
    if (loses_leader && !atomic_load(&group->holds)) {
        bool is_up = node_peer_is_up(group->node, former->member.id);
        group->handover_ms = is_up ? group->node->now_ms : former->contact_ms;
    }
    group->reported_leader = id;
    group_mark_stats_stale(group);
    if (id != 0 && !atomic_load(&group->holds))
        route_leader_changed(group);
}

static void put_voters(struct buf *buf, struct members_replica_set voters)
{
    buf_put_u8(buf, voters.count);
    for (uint8_t i = 0; i < voters.count; i++)
        buf_put_varint(buf, voters.ids[i]);
}

/* Returns no voters if the bytes are invalid. */
static struct members_replica_set read_voters(struct reader *reader)
{
    struct members_replica_set ret = {.count = reader_u8(reader)};
    reader->failed |= ret.count > RAFT_MEMBERS_MAX;
    for (uint8_t i = 0; i < ret.count && !reader->failed; i++)
        ret.ids[i] = reader_varint(reader);
    return reader->failed ? (struct members_replica_set){0} : ret;
}

static void set_reported_voters(struct group *group, struct members_replica_set voters)
{
    if (voters.count > 0 && !placement_is_equal(&voters, &group->reported_voters)) {
        group->reported_voters = voters;
        group_mark_stats_stale(group);
    }
}

static void mark_settled(struct node *node, slot_id slot)
{
    struct membership *membership = node->membership;
    if (membership->slots[slot].settled_revision != membership->table.revision)
        membership->settled_ms = node->now_ms;
    membership->slots[slot].settled_revision = membership->table.revision;
}

/* Stores the table's revision in settled_revision of each slot whose leader reports it as settled.
 *
 * A node sets REPORT_SETTLED only for the slots that it leads, so look at this node and at the reports of all others. A
 * report counts only if it is recent and based on the current table. */
static void mark_settled_slots(struct node *node)
{
    struct membership *membership = node->membership;
    uint64_t revision = membership->table.revision;

    for (slot_id slot = 0; slot < node->groups_count; slot++) {
        if ((local_report_bits(&node->groups[slot]) & REPORT_SETTLED) != 0)
            mark_settled(node, slot);
        for (uint32_t i = 0; i < membership->reports_count; i++) {
            const struct report *report = &membership->reports[i];
            bool is_current = is_fresh(node, report) && report->revision == revision;
            if (is_current && (report->slots[slot] & REPORT_SETTLED) != 0)
                mark_settled(node, slot);
        }
    }
}

uint32_t announce_count_settled(const struct node *node)
{
    const struct membership *membership = node->membership;
    uint32_t ret = 0;
    for (slot_id slot = 0; slot < node->groups_count; slot++)
        ret += membership->slots[slot].settled_revision == membership->table.revision;
    return ret;
}

uint32_t announce_count_settled_moves(const struct node *node)
{
    const struct membership *membership = node->membership;
    const struct members_operation *operation = &membership->table.operation;
    uint32_t ret = 0;
    for (uint32_t i = 0; i < operation->moves_count; i++) {
        slot_id slot = operation->moves[i].slot;
        /* The table may come from another node, so check the slot before using it as an index. */
        ret += slot < node->groups_count && membership->slots[slot].settled_revision == membership->table.revision;
    }
    return ret;
}

bool announce_has_purged(const struct node *node, const struct members_row *row)
{
    const struct report *report = find_report(node->membership, row->id);
    if (report == NULL || !is_fresh(node, report) || report->revision != node->membership->table.revision)
        return false;
    for (slot_id slot = 0; slot < node->groups_count; slot++)
        if ((report->slots[slot] & REPORT_PURGED) == 0)
            return false;
    return true;
}

/* Whether the leaving member `row` can still be expected to report its purge. */
static bool may_report_purge(const struct node *node, const struct members_row *row)
{
    const struct membership *membership = node->membership;
    bool has_lost_address = table_find_successor(&membership->table, row) != NULL && !node_peer_is_up(node, row->id);
    if (row->feature_level == 0 || has_lost_address) /* the level is 0 if it has never connected */
        return false;

    /* A new leader has not asked yet, so the time counts from its election at the earliest. */
    const struct report *report = find_report(membership, row->id);
    uint64_t since_ms = MAX(membership->followed_ms, membership->started_ms);
    bool is_silent = node->now_ms - MAX(since_ms, report == NULL ? 0 : report->heard_ms) >= GONE_MS;

    /* A node whose disk is full, damaged or hung still answers, but may never purge. */
    bool is_late = node->now_ms - MAX(since_ms, membership->settled_ms) >= PURGE_WAIT_MS;
    return !is_silent && !is_late;
}

bool announce_awaits_purge(const struct node *node)
{
    const struct members *table = &node->membership->table;
    for (const struct members_row *row = table->rows; row < table->rows + table->rows_count; row++)
        if (row->state == MEMBERS_LEAVING && may_report_purge(node, row) && !announce_has_purged(node, row))
            return true;
    return false;
}

/* ---- sending --------------------------------------------------------------------------------- */

/* An announcement that waits for its answer. */
struct announcement {
    struct node_call call;
    struct node *node;
    node_id to;
};

/* Stores a node's answer to an announcement in `report`, and marks the slots that it reports as settled. An invalid
 * answer is ignored. */
static void store_report(struct node *node, struct report *report, struct bytes answer)
{
    struct reader reader = reader_of(answer);
    uint64_t revision = reader_le64(&reader);
    struct bytes slots = reader_block(&reader);
    for (slot_id slot = 0; slots.len == node->groups_count && slot < slots.len; slot++)
        if ((slots.data[slot] & REPORT_LEADS) != 0)
            set_reported_voters(&node->groups[slot], read_voters(&reader));

    if (reader_is_done(&reader) && slots.len == node->groups_count) {
        report->revision = revision;
        report->heard_ms = node->now_ms;
        memcpy(report->slots, slots.data, slots.len);
        mark_settled_slots(node);
    }
}

static void announcement_done(struct node_call *call, void *arg)
{
    struct announcement *announcement = arg;
    struct node *node = announcement->node;
    struct report *report = find_report(node->membership, announcement->to);
    const struct peer *peer = node_find_peer(node, announcement->to);

    /* The peer may not have received the table, so relay_table_as_non_leader must try again. */
    if (peer != NULL && call->err != OK)
        notes_of(node, peer)->needs_table = true;

    assert(report != NULL);
    assert(report->is_pending);
    report->is_pending = false;
    if (call->err == OK && call->answer != NULL)
        store_report(node, report, blob_bytes(call->answer));

    blob_unref(call->answer);
    free(announcement);
}

/* Encodes an announcement (see the top of the file). has_table adds the member table, and has_identity the cluster
 * identity. */
static struct blob *encode_announcement(const struct node *node, bool has_table, bool has_identity)
{
    const struct members *members = &node->membership->table;
    struct buf buf = BUF_INIT, table = BUF_INIT, encoded_identity = BUF_INIT;
    buf_put_le64(&buf, members->revision);

    /* Only the leader of slot 0 collects the reports of all nodes, so any other node sends an empty list. */
    uint32_t leaders_count = node->groups[0].role == RAFT_LEADER ? node->groups_count : 0;
    buf_put_varint(&buf, leaders_count);
    for (slot_id slot = 0; slot < leaders_count; slot++) {
        buf_put_varint(&buf, announce_find_leader(node, slot));
        put_voters(&buf, members_voters(&node->groups[slot]));
    }

    if (has_table)
        members_encode(&table, members);
    if (has_identity)
        cluster_identity_encode_row(&encoded_identity, &node->membership->identity, &node->membership->first);
    buf_put_block(&buf, buf_bytes(&table));
    buf_put_block(&buf, buf_bytes(&encoded_identity));

    struct blob *ret = blob_copy(buf_bytes(&buf));
    buf_done(&buf);
    buf_done(&table);
    buf_done(&encoded_identity);
    return ret;
}

/* Sends an announcement to report->node, whose answer will update `report`. Does nothing while the previous
 * announcement to that node waits for its answer. */
static void send_announcement(struct node *node, struct report *report)
{
    assert(report->node != node->options.id);
    if (report->is_pending)
        return;

    uint64_t revision = node->membership->table.revision;
    const struct peer *peer = node_find_peer(node, report->node);
    bool is_blank = peer != NULL && notes_of(node, peer)->is_blank;
    bool may_lack_table = is_blank || report->revision != revision;

    /* The table of revision 0 need not be attached. Only a blank node can lack it, and that node gets it as a part of
     * the cluster identity. */
    bool has_table = may_lack_table && revision != 0;

    struct announcement *announcement = alloc_zero(sizeof(*announcement));
    announcement->node = node;
    announcement->to = report->node;
    struct node_call *call = &announcement->call;
    call->kind = NODE_CALL_ANNOUNCE;
    call->command = encode_announcement(node, has_table, /* has_identity */ is_blank);
    call->deadline_ms = node->now_ms + TIMEOUT_MS;
    call->priv.started_us = node_now_us(node);
    call->on_done = announcement_done;
    call->arg = announcement;

    /* announcement_done frees the announcement, also if it cannot be sent. */
    report->is_pending = true;
    waiter_open(node, call);
    if (!forward_call(&node->groups[0], call, report->node))
        waiter_finish(node, call, ERR_CLOSED, NULL);
}

/* Returns the report of node `id`, and creates it if needed. The pointer is valid until the next call. */
static struct report *ensure_report(struct node *node, node_id id)
{
    struct membership *membership = node->membership;
    struct report *known = find_report(membership, id);
    if (known != NULL)
        return known;

    membership->reports =
        alloc_resize(membership->reports, membership->reports_count + 1, sizeof(*membership->reports));
    struct report *report = &membership->reports[membership->reports_count++];
    *report = (struct report){.node = id, .slots = alloc_zero(node->groups_count)};
    return report;
}

static bool is_other_and_up(const struct node *node, node_id id)
{
    return id != node->options.id && node_peer_is_up(node, id);
}

/* Sends the member table to the peers that may lack it. Called on the nodes that do not lead slot 0.
 *
 * Normally the leader of slot 0 distributes the table. But a peer that is joining or was down may have a table so
 * old that it does not list that leader. Such a peer needs the new table from a node that it knows. */
static void relay_table_as_non_leader(struct node *node)
{
    uint64_t revision = node->membership->table.revision;
    if (revision == 0) /* no peer can have an older table */
        return;

    for (uint32_t i = 0; i < node->peers_count; i++) {
        node_id id = node->peers[i].member.id;
        struct peer_notes *notes = &node->membership->notes[i];

        if (!notes->needs_table || !is_other_and_up(node, id))
            continue;
        struct report *report = ensure_report(node, id);

        /* A pending announcement may have carried an older table. Leave needs_table set, to try again later. */
        if (report->is_pending)
            continue;
        notes->needs_table = false;
        if (report->revision < revision)
            send_announcement(node, report);
    }
}

/* If the peer is blank and up, invites it to this cluster, by an announcement that includes the cluster identity. */
static void invite_if_blank(struct node *node, const struct peer *peer)
{
    node_id id = peer->member.id;
    if (members_is_blank(node))
        return;
    if (notes_of(node, peer)->is_blank && is_other_and_up(node, id))
        send_announcement(node, ensure_report(node, id));
}

void announce_peer_up(struct node *node, const struct peer *peer)
{
    struct report *report = find_report(node->membership, peer->member.id);
    notes_of(node, peer)->needs_table = true;
    if (report != NULL)
        report->revision = 0; /* the peer may have crashed before it stored the table */
    invite_if_blank(node, peer);
}

void announce_each_second(struct node *node)
{
    for (uint32_t i = 0; i < node->peers_count; i++)
        invite_if_blank(node, &node->peers[i]);

    /* The regular announcements come from the leader of slot 0. Other nodes only help peers with an old table. */
    if (node->groups[0].role != RAFT_LEADER) {
        node->membership->followed_ms = node->now_ms;
        relay_table_as_non_leader(node);
        return;
    }

    /* If the table has never changed, all nodes have it. If it also has no more members (rows) than a slot has
     * replicas, every node holds every slot, and learns the leaders from Raft. Then there is nothing to announce. */
    const struct members *table = &node->membership->table;
    if (table->revision == 0 && table->rows_count <= table->replica_count)
        return;

    /* Nobody sends an announcement to the leader of slot 0. So this node finds out directly from the reports which
     * slots are settled and who leads them. */
    mark_settled_slots(node);
    node->membership->announced_ms = node->now_ms;
    for (slot_id slot = 0; slot < node->groups_count; slot++) {
        if (node->groups[slot].role == RAFT_LEADER)
            set_reported_voters(&node->groups[slot], members_voters(&node->groups[slot]));
        set_reported_leader(&node->groups[slot], announce_find_leader(node, slot));
    }

    for (uint32_t i = 0; i < node->peers_count; i++) {
        node_id id = node->peers[i].member.id;
        if (id != node->options.id)
            send_announcement(node, ensure_report(node, id));
    }
}

void announce_free(struct membership *membership)
{
    for (uint32_t i = 0; i < membership->reports_count; i++)
        free(membership->reports[i].slots);
    free(membership->reports);
}

/* ---- receiving ------------------------------------------------------------------------------- */

/* Reads the leaders and voters in an announcement. Records them only if the sender is a member of the cluster. Returns
 * false if the bytes are invalid. */
static bool read_and_record_leaders(struct node *node, struct reader *reader, bool is_from_member)
{
    uint64_t count = reader_varint(reader);
    if (reader->failed)
        return false;
    if (count == 0) /* the sender does not lead slot 0 */
        return true;
    if (count != node->groups_count)
        return false;
    for (slot_id slot = 0; slot < node->groups_count; slot++) {
        uint64_t id = reader_varint(reader);
        struct members_replica_set voters = read_voters(reader);
        if (reader->failed || id > WIRE_NODE_ID_MAX)
            return false;
        if (is_from_member) {
            set_reported_voters(&node->groups[slot], voters);
            set_reported_leader(&node->groups[slot], id);
        }
    }
    if (is_from_member)
        node->membership->announced_ms = node->now_ms;
    return true;
}

/* Whether to accept `table` from the node `from`, which this node does not know as a member. The sender may have
 * been added while this node was away, and may be needed for a majority. */
static bool accepts_table_from_stranger(const struct node *node, node_id from, const struct members *table)
{
    /* If a known member leads slot 0 and is up, it will send every new table, so there is no need to trust a stranger.
     * This node knows that leader from its own replica if it holds one, and otherwise from announcements. */
    const struct group *slot_0 = &node->groups[0];
    node_id leader = atomic_load(&slot_0->holds) ? slot_0->leader : slot_0->reported_leader;
    if (leader != 0 && node_peer_is_up(node, leader))
        return false;

    /* A node that is the only member makes every new table itself. */
    if (node->peers_count <= 1) /* the peers include this node */
        return false;

    /* The table must be newer than this node's, and must list its sender. */
    return table->revision > node->membership->table.revision && members_find(table, from) != NULL;
}

/* Encodes this node's report (see the top of the file). The caller owns the result. */
static struct blob *encode_report(struct node *node)
{
    uint8_t *slots = arena_alloc(&node->scratch, node->groups_count);
    bool is_leaving = members_is_leaving(node);
    for (slot_id slot = 0; slot < node->groups_count; slot++) {
        slots[slot] = local_report_bits(&node->groups[slot]);
        if (is_leaving && purge_find_leftover(&node->groups[slot]) == NULL)
            slots[slot] |= REPORT_PURGED;
    }

    struct buf buf = BUF_INIT;
    buf_put_le64(&buf, node->membership->table.revision);
    buf_put_block(&buf, bytes_of(slots, node->groups_count));
    for (slot_id slot = 0; slot < node->groups_count; slot++)
        if ((slots[slot] & REPORT_LEADS) != 0)
            put_voters(&buf, members_voters(&node->groups[slot]));

    struct blob *ret = blob_copy(buf_bytes(&buf));
    buf_done(&buf);
    return ret;
}

void member_handle_announcement(struct group *group, struct node_call *call)
{
    struct node *node = group->node;

    struct reader reader = reader_of(blob_bytes(call->command));
    uint64_t revision = reader_le64(&reader);
    node_id from = forward_sender(node, call);
    bool is_from_member = node_find_peer(node, from) != NULL;
    bool is_valid = read_and_record_leaders(node, &reader, is_from_member);
    struct bytes encoded_table = reader_block(&reader);
    struct bytes encoded_identity = reader_block(&reader);
    struct members table = {0};
    bool has_table = encoded_table.len > 0;
    is_valid &= reader_is_done(&reader);
    if (is_valid && has_table)
        is_valid = members_decode(encoded_table, &table, NULL) == OK;

    if (!is_valid) {
        waiter_finish(node, call, ERR_BAD_FORMAT, NULL);
        return;
    }

    /* An encoded table does not include its revision. For the functions below, 0 means that no table was sent. */
    table.revision = has_table ? revision : 0;

    /* A blank node takes the announcement as an invitation to join the cluster, and sends no report. */
    if (members_is_blank(node)) {
        enum err err = offer_save(node, encoded_identity, &table);
        members_done(&table);
        waiter_finish(node, call, err, NULL);
        return;
    }

    if (!is_from_member && !accepts_table_from_stranger(node, from, &table)) {
        members_done(&table);
        waiter_finish(node, call, ERR_UNREADY, NULL);
        return;
    }

    /* Adopt the table first, so that the report confirms its revision. table_adopt takes ownership of it. */
    if (has_table)
        table_adopt(node, &table);

    call->answer = encode_report(node);
    waiter_finish(node, call, OK, NULL);
}
