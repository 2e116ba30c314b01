/* SPDX-License-Identifier: Apache-2.0 */
/* Collects the entries to write, the packets to send and the results to report, which raft_take_update returns as one
 * update. If the next update writes to disk, its ticket will be raft->seq + 1. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "raft/internal.h"

enum {
    OUT_MIN = 4, /* the first capacity of an outbox's arrays */
    OUT_KEEP_CAPACITY =
        64, /* arrays of entries or reads up to this capacity are never freed while the outbox is in use */
    OUT_KEEP_PACKETS = 16 /* the same for packets */
};

static struct outbox *filling(struct raft *raft)
{
    return &raft->out[raft->filling];
}

static void *grow_if_full(void *array, uint32_t count, uint32_t *capacity, size_t size)
{
    if (count < *capacity)
        return array;
    *capacity = *capacity == 0 ? OUT_MIN : *capacity * 2;
    return alloc_resize(array, *capacity, size);
}

/* Returns the ticket after which the current term and vote are durable: that of the next update if they must still
 * be written, else that of their last write. */
static uint64_t ticket_of_hard_state(const struct raft *raft)
{
    return raft->hard_dirty ? raft->seq + 1 : raft->hard_state_seq;
}

uint64_t out_ticket_of(const struct raft *raft, raft_index index)
{
    uint64_t hard_state_ticket = ticket_of_hard_state(raft);
    uint64_t entry_ticket = raft_log_ticket_of(&raft->log, index);
    if (entry_ticket == UINT64_MAX)
        entry_ticket = raft->seq + 1; /* no ticket covers the entry yet, so the next update writes it */
    return MAX(entry_ticket, hard_state_ticket);
}

struct raft_packet *out_packet(struct raft *raft, uint8_t kind, node_id to)
{
    struct outbox *out = filling(raft);
    out->packets = grow_if_full(out->packets, out->packets_count, &out->packets_capacity, sizeof(*out->packets));
    struct raft_packet *ret = &out->packets[out->packets_count++];
    *ret = (struct raft_packet){.slot = raft->options.slot,
                                .from = raft->self,
                                .to = to,
                                .from_boot = raft->options.boot,
                                .kind = kind,
                                .term = raft->term,
                                .applied = raft->applied,
                                .disk_free_mb = raft->disk_free_mb,
                                .wait_seq = ticket_of_hard_state(raft)};
    return ret;
}

/* Returns the packet flags that tell the leader why this node cannot vote or lead; 0 if it can do both. */
uint16_t out_unfit_flags(const struct raft *raft)
{
    uint16_t flags = 0;
    if (raft->amnesia)
        flags |= RAFT_AMNESIA;
    if (raft->quarantined)
        flags |= RAFT_DAMAGED;
    if (raft->may_lead != RAFT_LEAD_YES)
        flags |= RAFT_UNABLE;
    return flags;
}

struct raft_packet *out_reply(struct raft *raft, uint8_t kind, const struct raft_packet *request)
{
    struct raft_packet *ret = out_packet(raft, kind, request->from);
    ret->to_boot = request->from_boot;
    ret->number = request->number;
    ret->flags |= out_unfit_flags(raft);

    /* A node accepts no entries until its install is finished. If an earlier leader began the install, the current
     * leader does not know about it. So each reply carries the install's session. */
    if (raft->installing) {
        ret->flags |= RAFT_INSTALLING;
        ret->install.session = raft->install.session;
    }
    return ret;
}

/* Lists an entry in the next update, for the driver to write to the log on disk. */
void out_entry(struct raft *raft, const struct raft_entry *entry)
{
    struct outbox *out = filling(raft);
    out->entries = grow_if_full(out->entries, out->entries_count, &out->entries_capacity, sizeof(*out->entries));
    out->entries[out->entries_count++] = *entry;
}

/* Removes the entries from `from` on. Entries that are still in the outbox are dropped from it. For entries that an
 * earlier update has listed, truncate_from makes the driver delete them on disk. */
void out_truncate(struct raft *raft, raft_index from)
{
    struct outbox *out = filling(raft);

    /* The outbox has the newest entries of the log. If `from` is after the first of them, the driver has seen none of
     * the removed entries, and shortening the outbox is enough. */
    if (out->entries_count > 0 && out->entries[0].pos.index < from) {
        out->entries_count = (uint32_t)(from - out->entries[0].pos.index);
        return;
    }

    /* Otherwise the whole outbox goes. If `from` is before its entries, the driver must truncate too. Of several
     * truncations in one update, the lowest index counts. */
    bool driver_has_entry = out->entries_count == 0 || out->entries[0].pos.index > from;
    out->entries_count = 0;
    if (driver_has_entry && (out->truncate_from == 0 || from < out->truncate_from))
        out->truncate_from = from;
}

/* Lists the result of a linearizable read in the next update. */
void out_read_result(struct raft *raft, uint64_t tag, raft_index index, enum err err)
{
    struct outbox *out = filling(raft);
    out->reads = grow_if_full(out->reads, out->reads_count, &out->reads_capacity, sizeof(*out->reads));
    out->reads[out->reads_count++] = (struct raft_read_done){tag, index, err};
}

void out_install_need(struct raft *raft, const struct progress *p)
{
    struct outbox *out = filling(raft);
    out->installs = grow_if_full(out->installs, out->installs_count, &out->installs_capacity, sizeof(*out->installs));
    out->installs[out->installs_count++] = (struct raft_need){
        .peer = p->peer, .applied = p->applied, .session = p->unfinished_install_id, .ordered = p->must_install_full};
}

void out_free_arrays(struct outbox *out)
{
    free(out->entries);
    free(out->packets);
    free(out->reads);
    free(out->installs);
    memset(out, 0, sizeof(*out));
}

/* Empties an outbox for the next update. Frees each large array of which the last update used less than a quarter,
 * so that a burst does not hold memory for ever. */
static void clear_outbox(struct outbox *out)
{
    if (out->entries_capacity > OUT_KEEP_CAPACITY && out->entries_count < out->entries_capacity / 4) {
        free(out->entries);
        out->entries = NULL;
        out->entries_capacity = 0;
    }
    if (out->packets_capacity > OUT_KEEP_PACKETS && out->packets_count < out->packets_capacity / 4) {
        free(out->packets);
        out->packets = NULL;
        out->packets_capacity = 0;
    }
    if (out->reads_capacity > OUT_KEEP_CAPACITY && out->reads_count < out->reads_capacity / 4) {
        free(out->reads);
        out->reads = NULL;
        out->reads_capacity = 0;
    }

    out->entries_count = out->packets_count = out->reads_count = out->installs_count = 0;
    out->truncate_from = 0;
    out->install_begins = out->install_ends = false;
}

/* ---- entries to apply ------------------------------------------------------------------------- */
/* Returns the last entry that is ready to be applied: it is committed, and durable on this node (R10). Returns
 * raft->handed, which means "nothing new", if the driver must not get another entry now. */
static raft_index last_ready_to_apply(const struct raft *raft)
{
    raft_index last_ready = raft->commit;
    if (last_ready > raft->log.durable)
        last_ready = raft->log.durable;
    if (raft->installing || raft->suspect || last_ready <= raft->handed)
        return raft->handed;

    /* The entries that are handed out and not yet applied may have apply_max_bytes in all. Hand out nothing if even the
     * next entry would exceed that. But if the driver has no entries to apply, it always gets one: otherwise an entry
     * larger than the limit would never be applied. */
    uint64_t applying_bytes = raft_log_bytes(&raft->log, raft->applied, raft->handed);
    uint64_t next_entry_bytes = raft_log_bytes(&raft->log, raft->handed, raft->handed + 1);
    bool is_driver_applying = raft->handed > raft->applied;
    if (is_driver_applying && applying_bytes + next_entry_bytes > raft->options.apply_max_bytes)
        return raft->handed;
    return last_ready;
}

/* Lists the next entries to apply in the update, as far as apply_max_bytes allows. */
static void hand_out_entries(struct raft *raft, struct raft_update *update)
{
    raft_index last_ready = last_ready_to_apply(raft);
    update->apply_from = raft->handed + 1;
    update->apply_to = raft->handed; /* an empty range so far */
    if (last_ready == raft->handed)
        return;

    /* The entries that the driver is still applying use up a part of apply_max_bytes. Hand out as many entries as fit
     * into the rest, but at least one. */
    uint64_t applying_bytes = raft_log_bytes(&raft->log, raft->applied, raft->handed);
    uint64_t max_bytes = raft->options.apply_max_bytes;
    uint64_t room_bytes = applying_bytes < max_bytes ? max_bytes - applying_bytes : 0;
    update->apply_to = raft_log_fit(&raft->log, raft->handed + 1, last_ready, room_bytes);
    raft->handed = update->apply_to;
}

bool raft_has_update(const struct raft *raft)
{
    const struct outbox *out = &raft->out[raft->filling];
    bool has_packets = out->packets_count > 0 || raft->replicate_wanted;
    bool has_writes = out->entries_count > 0 || out->truncate_from != 0 || raft->hard_dirty;

    bool has_installs = out->installs_count > 0 || raft->installs_due || out->install_begins || out->install_ends;
    bool has_changes = raft->role_changed || raft->leader_changed || raft->config_changed;
    if (has_packets || has_writes || has_installs || has_changes || out->reads_count > 0)
        return true;
    return last_ready_to_apply(raft) != raft->handed;
}

/* Gives the update a ticket if it has something to write: hard state, entries, or the start or end of an install. Sets
 * the flags that tell the driver what to write. */
static void assign_ticket(struct raft *raft, const struct outbox *out, struct raft_update *update)
{
    bool has_entries = out->entries_count > 0 || out->truncate_from != 0;
    if (!raft->hard_dirty && !has_entries && !out->install_begins && !out->install_ends)
        return;

    update->seq = ++raft->seq;
    update->flags |= RAFT_UPDATE_SYNC;

    if (raft->hard_dirty) {
        update->flags |= RAFT_UPDATE_HARD_STATE;
        raft->hard_dirty = false;
        raft->hard_state_seq = raft->seq;
    }

    if (has_entries)
        update->flags |= RAFT_UPDATE_ENTRIES;

    /* New entries and the end of an install both change the log. Tell the log which ticket stores the change, so that
     * its entries count as durable when the driver reports this write as finished. */
    if (has_entries || out->install_ends)
        raft_log_issue_ticket(&raft->log, raft->seq, raft->log.last);
}

/* Sets the update's flags for what has changed since the last update: role, leader, configuration, and the start or end
 * of an install. */
static void report_changes(struct raft *raft, const struct outbox *out, struct raft_update *update)
{
    if (raft->role_changed)
        update->flags |= RAFT_UPDATE_ROLE;
    if (raft->leader_changed)
        update->flags |= RAFT_UPDATE_LEADER;
    if (raft->config_changed)
        update->flags |= RAFT_UPDATE_CONFIG;
    raft->role_changed = raft->leader_changed = raft->config_changed = false;

    if (out->install_ends)
        update->flags |= RAFT_UPDATE_INSTALLED;
    if (out->install_begins)
        update->flags |= RAFT_UPDATE_INSTALL_IN;
    if (out->install_begins || out->install_ends)
        update->install_in = out->install; /* describes the install, for both flags */
}

/* Returns the log position for the promise file. Normally that is the last entry. A node that has lost entries keeps
 * the higher position that it had acknowledged, so that it is still in amnesia after a restart. */
static struct raft_pos promised_pos(const struct raft *raft)
{
    struct raft_pos last = raft_log_last(&raft->log);
    return raft->amnesia && raft_pos_is_before(last, raft->promised) ? raft->promised : last;
}

void raft_take_update(struct raft *raft, struct raft_update *ret_update)
{
    /* First create the APPEND packets for the peers, and list the peers that need an install. */
    if (raft->replicate_wanted)
        replicate_all(raft);
    if (raft->installs_due)
        install_list_needs(raft);

    struct outbox *out = filling(raft);
    struct raft_update update = {.term = raft->term,
                                 .vote = raft->vote,
                                 .commit = raft->commit,
                                 .promised = promised_pos(raft),
                                 .truncate_from = out->truncate_from,
                                 .entries = out->entries,
                                 .packets = out->packets,
                                 .reads = out->reads,
                                 .installs = out->installs,
                                 .entries_count = out->entries_count,
                                 .packets_count = out->packets_count,
                                 .reads_count = out->reads_count,
                                 .installs_count = out->installs_count,
                                 .role = raft->role,
                                 .leader = raft->leader};

    assign_ticket(raft, out, &update);
    report_changes(raft, out, &update);
    hand_out_entries(raft, &update);

    /* Switch to the other outbox. The driver uses the arrays of this one until the next update. */
    raft->filling ^= 1;
    clear_outbox(filling(raft));
    *ret_update = update;
}
