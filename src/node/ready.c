/* SPDX-License-Identifier: Apache-2.0 */
/* Carries out the updates of the Raft cores (struct raft_update): writes log entries, sends packets, and has committed
 * entries applied. The order within an update matters; labels such as R9 name the safety rules in src/raft/README.md.
 *
 * 1. Truncation, entries and hard state go into the same write batch (R9). The update has a ticket (update->seq), which
 *    the disk thread reports when the write batch is durable.
 * 2. Packets whose ticket is durable are sent. The others are held, so that a crash cannot undo a term, vote or
 *    acknowledgement that was sent (R1, R2, R3, R6).
 * 3. Entries that are committed and durable here go to the disk thread to be applied (R10). Linearizable reads get
 *    their read index (R16).
 *
 * An update is always carried out completely. When the disk batch is full, no more updates are taken: the groups stay
 * in the list node->dirty, and the limits of their cores slow down clients and peers. */
#include "node/disk/disk.h"
#include "node/disk/reads.h"
#include "node/health/fail.h"
#include "node/internal.h"
#include "node/limits.h"
#include "node/state/node_state.h"
#include "node/upkeep/upkeep.h"
#include "sys/failpoint.h"
#include "sys/log.h"
#include "wire/config.h"

/* Time limit for the work of this file in one turn, because the loop blocks while it reads entries that are not in
 * memory. At the limit, the loop sends the entries that it has read, and leaves other updates to the next turn. */
enum { WORK_MAX_US = 100000 };

/* ---- 1: the log ------------------------------------------------------------------------------ */

/* Called when the log has been cut or replaced, and now ends at `last`. After a restart, the node reports that it is
 * ready only when it has applied group->last_at_start, so that index must not lie beyond the log. */
static void limit_index_awaited_at_start(struct group *group, raft_index last)
{
    if (group->last_at_start > last)
        group->last_at_start = last;
}

static void truncate_log(struct group *group, raft_index from)
{
    assert(from > 0);
    struct store_batch *batch = disk_write_batch(group->node);
    FAILPOINT("log.truncate");
    store_truncate_suffix(batch, group->slot, from);

    if (from <= group->last.index) {
        purge_on_entries_discarded(group, from); /* their bytes stay in the log's files, and must be purged later */
        group->last = (struct raft_pos){raft_term_at(group->raft, from - 1), from - 1};
    }
    tail_truncate(&group->tail, from);

    limit_index_awaited_at_start(group, from - 1);

    /* Each Raft configuration in the log also has a row of its own. Remove the rows of the removed entries. */
    while (group->config_rows_count > 0 && group->config_rows[group->config_rows_count - 1] >= from)
        store_remove_config(batch, group->slot, group->config_rows[--group->config_rows_count]);
}

/* Adds a new log entry to the next disk batch and to the log tail. */
static void append_entry(struct group *group, const struct raft_entry *entry)
{
    struct store_batch *batch = disk_write_batch(group->node);
    struct blob *encoded_config = NULL;
    struct blob *payload = entry->payload;

    /* A Raft configuration is needed even after its entry has left the log, so it is also stored in a separate row. If
     * the entry has no payload yet, encode entry->config to get the bytes to store. */
    if (entry->kind == RAFT_ENTRY_CONFIG) {
        if (payload == NULL)
            payload = encoded_config = wire_config_blob(entry->config);
        store_put_config(batch, group->slot, entry->pos.index, entry->pos.term, blob_bytes(payload));
        group_add_config_row(group, entry->pos.index);
    }

    struct raftlog_entry row = {.index = entry->pos.index,
                                .term = entry->pos.term,
                                .kind = entry->kind,
                                .payload = payload == NULL ? BYTES_NONE : blob_bytes(payload)};
    store_put_entry(batch, group->slot, &row);
    tail_append(&group->tail, entry->pos.index, entry->pos.term, entry->kind, payload);
    group_log_appended(group, row.payload.len);

    if (entry->kind == RAFT_ENTRY_DATA)
        reads_for_new_entry(group, entry->pos.index, payload);
    group->last = entry->pos;
    blob_unref(encoded_config);
}

/* Called when an install has replaced the rows and the log of this replica. Discards what was known of the old ones. */
static void finish_incoming_install(struct group *group, const struct raft_update *update)
{
    assert(!group_log_is_compacting(group));
    receiver_queue_final_batch(group, update);
    limit_index_awaited_at_start(group, group->last.index);
    group_log_reset(group);
    checks_on_rows_replaced(group);
}

/* Called when the core has accepted a leader's offer of an install. Prepares to receive the rows. */
static void begin_incoming_install(struct group *group, const struct raft_update *update)
{
    /* The new rows may bring back messages whose bytes this node has already purged. */
    purge_on_install(group, update->install_in.target.index, update->install_in.kind == RAFT_FULL);
    receiver_begin(group, &update->install_in, update->leader, update->term);
    replica_returns(group);
    group_log_run_compact_calls(group); /* resumes the requests that wait to compact the log */
}

/* Step 1 of an update: adds the changes of the log and of the hard state to the next disk batch. */
static void add_writes(struct group *group, const struct raft_update *update)
{
    struct node *node = group->node;

    if (update->flags & RAFT_UPDATE_INSTALLED)
        finish_incoming_install(group, update);
    if (update->flags & RAFT_UPDATE_INSTALL_IN)
        begin_incoming_install(group, update);

    if (update->truncate_from != 0)
        truncate_log(group, update->truncate_from);
    for (uint32_t i = 0; i < update->entries_count; i++)
        append_entry(group, &update->entries[i]);

    group->term = update->term;
    group->vote = update->vote;
    bool has_committed = update->commit > group->commit;
    group->commit = update->commit;
    if (has_committed)
        steps_follow_log(group);
    if (update->flags & RAFT_UPDATE_HARD_STATE) {
        store_put_hard_state(disk_write_batch(node), group->slot,
                             &(struct raftlog_state){update->term, update->vote, update->commit});
    }

    /* An update that writes something has a ticket; seq is 0 otherwise. The core must learn when these writes are
     * durable, for example to acknowledge the entries. So attach the ticket to the batch: the disk thread reports it
     * after the sync. */
    if (update->seq != 0) {
        struct disk_ticket *ticket = disk_add_ticket(node);
        ticket->slot = group->slot;
        ticket->seq = update->seq;

        /* A truncation or an install can remove an entry that the promise file already records. is_rewritten warns the
         * disk thread of that, so that a restart does not mistake the removal for a lost write. */
        ticket->is_rewritten = update->truncate_from != 0 || (update->flags & RAFT_UPDATE_INSTALLED) != 0;
        ticket->promise = (struct promise_row){.term = group->term,
                                               .vote = group->vote,
                                               .last_index = update->promised.index,
                                               .last_term = update->promised.term};
    }
    if (update->flags & RAFT_UPDATE_SYNC)
        disk_want_sync(node);
}

/* ---- 2: packets ------------------------------------------------------------------------------ */

/* Fills `entries` for an APPEND with the log entries [from, to] from the disk. Returns their number, and adds their
 * size to *bytes. Stops at bytes_max, after WORK_MAX_US, or at an entry that is missing or has another term than the
 * core expects. The caller releases the payloads. */
static uint32_t fill_from_disk(struct group *group, raft_index from, raft_index to, uint32_t bytes_max,
                               struct raft_entry *entries, uint64_t *bytes)
{
    struct node *node = group->node;
    uint32_t count = 0;
    uint64_t end_us = node_now_us(node) + WORK_MAX_US;
    struct store_iter *iter = store_iter_entries(node->store, group->slot, from, to);
    while ((count == 0 || node_now_us(node) < end_us) && store_iter_next(iter)) {
        const struct raftlog_entry *row = store_iter_entry(iter);
        if (row->index != from + count || row->term != raft_term_at(group->raft, row->index))
            break;
        if (count > 0 && *bytes + row->payload.len > bytes_max) /* the first entry is always taken */
            break;

        struct raft_entry *entry = &entries[count++];
        *entry = (struct raft_entry){
            .pos = {row->term, row->index}, .kind = row->kind, .size_bytes = (uint32_t)row->payload.len};
        entry->payload = row->payload.len == 0 ? NULL : blob_copy(row->payload);
        *bytes += row->payload.len;
    }

    /* An error concerns the first entry that was not read, at from + count. If that entry is damaged but already
     * applied, nothing is lost: the slot's rows contain its effect, and the peer can get them by an install. Any other
     * error stops the node. */
    enum err err = store_iter_done(iter);
    if (err == ERR_CORRUPT && from + count <= group->applied)
        group_log_damaged(group, from + count);
    else if (err != OK)
        node_fail(node, err, "cannot read log entries for a peer");
    return count;
}

/* Fills `entries` for an APPEND with the log entries [from, to] from the log tail. Returns their number, and adds
 * their size to *bytes. Stops at bytes_max, or at an entry that is not in the tail. The payloads are borrowed. */
static uint32_t fill_from_tail(struct group *group, raft_index from, raft_index to, uint32_t bytes_max,
                               struct raft_entry *entries, uint64_t *bytes)
{
    uint32_t count = 0;
    for (raft_index i = from; i <= to; i++) {
        const struct tail_entry *in_memory = tail_find(&group->tail, i);
        if (in_memory == NULL)
            break;

        /* The first entry is always taken, however large it is. */
        uint32_t size = in_memory->payload == NULL ? 0 : in_memory->payload->len;
        if (count > 0 && *bytes + size > bytes_max)
            break;
        entries[count++] = (struct raft_entry){
            .pos = {in_memory->term, i}, .kind = in_memory->kind, .size_bytes = size, .payload = in_memory->payload};
        *bytes += size;
    }
    return count;
}

/* If the network drops the packet, tells the core, which then probes the peer again. */
static void transmit(struct group *group, const struct raft_packet *packet, enum node_priority priority)
{
    struct node *node = group->node;
    if (node->world.send(node->world.arg, packet->to, priority, packet))
        return;
    STAT_ADD(node, packets_dropped_total, 1);
    raft_unreachable(group->raft, packet->to);
}

/* Sends log entries to a follower in an APPEND packet. The core only names the range, packet->first to packet->last.
 * This function fetches the entries, or as many of them as fit. */
static void send_entries(struct group *group, const struct raft_packet *packet)
{
    assert(packet->first > 0 && packet->first <= packet->last);

    struct node *node = group->node;
    raft_index wanted_count = packet->last - packet->first + 1;
    if (wanted_count > NODE_FILL_ENTRIES_MAX)
        wanted_count = NODE_FILL_ENTRIES_MAX;
    struct raft_entry *entries = arena_alloc(&node->scratch, wanted_count * sizeof(*entries));
    uint64_t bytes = 0;

    bool is_from_disk = tail_find(&group->tail, packet->first) == NULL;
    raft_index last_index = packet->first + wanted_count - 1;
    uint32_t count = is_from_disk
                         ? fill_from_disk(group, packet->first, last_index, packet->bytes_max, entries, &bytes)
                         : fill_from_tail(group, packet->first, last_index, packet->bytes_max, entries, &bytes);

    /* Tell the core how many entries and bytes the packet really carries (raft_filled). It may be waiting for these
     * numbers before it sends the follower more. */
    struct raft_packet filled = *packet;
    filled.entries = entries;
    filled.entries_count = count;
    filled.last = packet->first + count - 1;
    raft_filled(group->raft, packet->to, filled.last, count, (uint32_t)bytes);
    if (count > 0 && !node->is_failed) {
        transmit(group, &filled, NODE_PRIORITY_BULK);
    } else {
        STAT_ADD(node, packets_dropped_total, 1);

        /* Nothing is sent, because no entry could be read or the node has failed. If the cause is a damaged entry, the
         * core would at once ask to send it again, and the read would fail again. Reporting the peer as unreachable
         * makes the core wait until the next heartbeat instead. */
        if (group_log_has_damaged(group))
            raft_unreachable(group->raft, packet->to);
    }

    /* Only payloads from the disk are copies that this function owns. */
    for (uint32_t i = 0; is_from_disk && i < count; i++)
        blob_unref(entries[i].payload);
}

void ready_send(struct group *group, const struct raft_packet *packet)
{
    bool has_entries = packet->kind == RAFT_APPEND && packet->first != 0 && packet->first <= packet->last;
    if (has_entries) {
        send_entries(group, packet);
        return;
    }

    bool is_bulk = packet->kind == RAFT_APPEND || packet->kind == RAFT_INSTALL;
    transmit(group, packet, is_bulk ? NODE_PRIORITY_BULK : NODE_PRIORITY_URGENT);
}

/* Sends the packets of an update. A packet that depends on a write is held until that write is durable. */
static void send_or_hold_packets(struct group *group, const struct raft_update *update)
{
    for (uint32_t i = 0; i < update->packets_count; i++) {
        const struct raft_packet *packet = &update->packets[i];
        if (packet->wait_seq <= group->durable_seq)
            ready_send(group, packet);
        else
            group_hold(group, packet);
    }
}

/* ---- 3: applies, reads, roles ---------------------------------------------------------------- */

/* Queues the committed entries [from, to] for the disk thread, which applies them to the slot's rows.
 * group->applying records the last index that was queued. */
static void add_entries_to_apply(struct group *group, raft_index from, raft_index to)
{
    struct node *node = group->node;
    assert(from == group->applying + 1);
    assert(from <= to && to <= group->commit && to <= group->last.index);
    assert(replica_is_complete(group) || group->state == REPLICA_FINISHING);

    /* A halted replica skips all entries, because an install will replace its rows. */
    if (replica_is_halted(group)) {
        group->applying = to;
        return;
    }

    /* Replicas compare their digests at certain log indexes. The disk thread applies a range of entries as one run, and
     * records the digest only at its end. So if a digest is needed at index 15, the range [10, 20] becomes the runs
     * [10, 15] and [16, 20]. */
    raft_index digest_index = digest_choose_batch_end(group, from, to);
    if (digest_index < to) {
        add_entries_to_apply(group, from, digest_index);
        from = digest_index + 1;
    }

    struct disk_run *run = disk_add_run(node, group->slot);
    run->wants_digest = !group_is_alone(group); /* a single replica has none to compare with */
    const struct node_call *call = waiter_first_command(group);
    uint64_t now_us = node_now_us(node);
    for (raft_index i = from; i <= to; i++) {
        /* If an entry is not in memory, the disk thread reads it from the log. */
        struct disk_entry entry = {.index = i, .kind = DISK_ENTRY_NOT_LOADED};
        const struct tail_entry *in_memory = tail_find(&group->tail, i);
        if (in_memory != NULL) {
            entry.term = in_memory->term;
            entry.kind = in_memory->kind;
            entry.payload = in_memory->payload == NULL ? NULL : blob_ref(in_memory->payload);
        }

        /* If a call on this node has proposed the entry, it wants the result of applying it. The waiting calls are
         * sorted by log index, so `call` only moves forward. */
        while (call != NULL && call->priv.index < i)
            call = waiter_next_command(group, call);
        if (call != NULL && call->priv.index == i) {
            entry.is_wanted = true;
            stat_observe(&node->stats.commit, now_us - call->priv.started_us); /* the commit latency */
        }
        disk_add_entry(node, run, entry);
    }

    group->applying = to;
}

static void copy_leader_and_role(struct group *group, const struct raft_update *update)
{
    struct node *node = group->node;
    if (update->leader != group->leader) {
        group->leader = update->leader;
        node->is_publish_due = true;
        group->leader_changed_ms = node->now_ms;
        if (update->leader != 0)
            STAT_ADD(node, leader_changes_total, 1);
    }

    if (update->role != group->role) {
        group->role = update->role;
        node->is_publish_due = true;
        log_debug("node", "role changed", "slot=%u role=%u term=%" PRIu64 " leader=%" PRIu64, group->slot, update->role,
                  update->term, update->leader);
    }
}

static void follow_new_config(struct group *group)
{
    struct raft_status status;
    raft_status(group->raft, &status);
    group_update_reliance(group, &status.config);
    members_config_changed(group);
}

/* On a leader, starts the installs that the core requests for its peers, and ends those that the core has dropped. */
static void update_outgoing_installs(struct group *group, const struct raft_update *update)
{
    for (uint32_t i = 0; i < update->installs_count; i++)
        sender_start_or_queue(group, &update->installs[i]);
    sender_end_obsolete_sessions(group);
}

/* ---- sending the commit index when no entry follows ------------------------------------------ */

/* Schedules a packet with the new commit index for NODE_COMMIT_REPORT_MS from now. Usually an APPEND carries the
 * index before then, which saves the packet, its reply, and a turn on each follower. Linearizable reads are not
 * delayed, because the leader sends the commit index at once for them. */
static void schedule_commit_report(struct group *group)
{
    if (list_is_empty(&group->commit_due) && raft_owes_commit(group->raft)) {
        group->commit_due_ms = group->node->now_ms + NODE_COMMIT_REPORT_MS;
        list_append(&group->node->commits_due, &group->commit_due);
    }
}

uint64_t ready_next_report_ms(const struct node *node)
{
    const struct list *first = list_first(&node->commits_due);
    return first == NULL ? UINT64_MAX : CONTAINER_OF(first, struct group, commit_due)->commit_due_ms;
}

void ready_report_commits(struct node *node)
{
    while (ready_next_report_ms(node) <= node->now_ms) {
        struct group *group = CONTAINER_OF(list_first(&node->commits_due), struct group, commit_due);
        list_remove(&group->commit_due);
        raft_send_commit(group->raft);
        group_mark_dirty(group);
    }
}

/* Drops the entries from the log tail that are no longer needed for sending or applying: all active members have them,
 * and they are queued to be applied here. Only durable entries are queued, so they can still be read from the disk.
 * Freeing them at once lets new entries reuse memory that is still in the CPU cache. */
static void evict_replicated_entries(struct group *group)
{
    raft_index replicated_index = raft_shared_index(group->raft);
    tail_evict(&group->tail, MIN(replicated_index, group->applying));
}

static void carry_out_update(struct group *group)
{
    struct node *node = group->node;
    struct raft_update update;
    raft_take_update(group->raft, &update);
    uint64_t tail_bytes_before = group->tail.bytes;
    assert(node->tail_bytes >= tail_bytes_before);

    /* Detect a change of leader now, before the steps below overwrite the group's term, leader and role. */
    bool is_leader_changed = update.leader != group->leader || update.role != group->role;
    group_detect_handover(group, update.leader, update.term);

    /* Step 1: write the log. The payloads of new entries are reference-counted, and the group has kept them alive so
     * far. add_writes gives the log tail its own references, so the group's references can then be released. */
    add_writes(group, &update);
    group_release_payloads(group);
    if (update.flags & RAFT_UPDATE_CONFIG)
        follow_new_config(group);

    /* Step 2: send the packets that need not wait for the disk. */
    send_or_hold_packets(group, &update);

    /* Step 3: apply the committed entries (apply_from is 0 if there are none), and give reads their read index. */
    if (update.apply_from != 0 && update.apply_from <= update.apply_to)
        add_entries_to_apply(group, update.apply_from, update.apply_to);
    for (uint32_t i = 0; i < update.reads_count; i++)
        read_index_arrived(group, &update.reads[i]);

    copy_leader_and_role(group, &update);
    update_outgoing_installs(group, &update);
    if (is_leader_changed && group->leader != 0)
        route_leader_changed(group);

    evict_replicated_entries(group);
    node->tail_bytes += group->tail.bytes - tail_bytes_before; /* also right if the tail has shrunk */
    schedule_commit_report(group);

    assert(group->base.index <= group->last.index);
    assert(group->applied <= group->applying);
    assert((group->role == RAFT_LEADER) == (group->leader == node->options.id));
    group_mark_stats_stale(group);
}

/* ---- the size of all log tails --------------------------------------------------------------- */

/* Keeps the total size of the log tails within buffer_bytes; they grow while a member is slow. One group after
 * another drops the oldest quarter of the applied entries in its tail. Unapplied entries stay, because they may not
 * be durable yet. */
static void limit_tail_bytes(struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count && node->tail_bytes > node->options.buffer_bytes; i++) {
        /* The first group varies with the time, so that no group always loses its entries first. */
        struct group *group = &node->groups[(node->now_ms + i) % node->groups_count];
        struct group_log_tail *tail = &group->tail;
        uint64_t bytes_before = tail->bytes;
        bool has_applied_entries = tail->first < tail->next && tail->first <= group->applied;
        if (has_applied_entries)
            tail_evict(tail, tail->first + (group->applied - tail->first) / 4);
        node->tail_bytes -= bytes_before - tail->bytes;
    }
}

void ready_run(struct node *node)
{
    /* Carrying out an update can cause the next one. So that no group keeps the loop busy, each gets at most
     * NODE_UPDATES_MAX updates in a turn, and all together get the time WORK_MAX_US. A group that has more waits in
     * `later`, and is put back for the next turn. */
    struct list later;
    list_init(&later);
    uint64_t end_us = node_now_us(node) + WORK_MAX_US;
    bool is_out_of_time = false;
    for (struct list *item = list_first(&node->dirty); item != NULL && !node->is_failed;
         item = list_first(&node->dirty)) {
        if (disk_batch_is_full(node) || is_out_of_time)
            break;

        /* An update may call group_mark_dirty, which appends the group to node->dirty unless the group is already in a
         * list. So move the group to `later` first. Otherwise this loop could take it again in the same turn. */
        struct group *group = CONTAINER_OF(item, struct group, dirty);
        list_remove(item);
        list_append(&later, item);

        for (int i = 0; i < NODE_UPDATES_MAX && !is_out_of_time && raft_has_update(group->raft); i++) {
            carry_out_update(group);
            is_out_of_time = node_now_us(node) >= end_us;
        }
        if (!raft_has_update(group->raft))
            list_remove(item);
    }

    for (struct list *item = list_first(&later); item != NULL; item = list_first(&later)) {
        list_remove(item);
        list_append(&node->dirty, item);
    }

    limit_tail_bytes(node);
}
