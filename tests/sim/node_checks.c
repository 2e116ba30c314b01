/* SPDX-License-Identifier: Apache-2.0 */
/* Invariants of whole nodes. README.md lists them by number. Those of Raft are checked in every
 * turn and for every packet, rows of the store after every write and apply. The whole state is
 * compared with the witness at times, after a restart, and at the end. */
#include <string.h>

#include "base/map.h"
#include "cached.h"
#include "memdisk_internal.h"
#include "msg/msg.h"
#include "node/disk/space.h"
#include "node/state/node_state.h"
#include "node_sim.h"
#include "node_witness.h"
#include "store/record.h"

enum { STATE_EVERY = 24, CACHE_EVERY = 4, PAGE_LIMIT = 10000 };

static bool pos_is_behind(struct raft_pos a, struct raft_pos b)
{
    return a.term < b.term || (a.term == b.term && a.index < b.index);
}

static bool disk_failed(const struct machine *machine)
{
    const struct memdisk *disk = machine->disk;
    return disk->writes_fail || disk->promise_fails || disk->is_stopped;
}

/* Planned read errors must affect reads of the node, not those of the checks. */
struct peek {
    uint64_t fail_read_in;
    bool reads_fail;
};

static struct peek peek_begin(struct machine *machine)
{
    struct peek ret = {machine->disk->fail_read_in, machine->disk->reads_fail};
    machine->disk->fail_read_in = 0;
    machine->disk->reads_fail = false;
    return ret;
}

static void peek_end(struct machine *machine, struct peek peek)
{
    machine->disk->fail_read_in = peek.fail_read_in;
    machine->disk->reads_fail = peek.reads_fail;
}

/* ---- packets (I1, I3, I7, I8) -------------------------------------------------------------------- */
static void note_vote(struct machine *machine, const struct raft_packet *packet, node_id vote)
{
    struct told *told = &machine->history->slots[packet->slot].told;
    if (told->vote_term == packet->term && told->vote != vote)
        world_fail(machine->world, "I1: node %llu votes twice in term %llu of slot %u", LLU(machine->id),
                   LLU(packet->term), packet->slot);
    if (packet->term >= told->vote_term) {
        told->vote_term = packet->term;
        told->vote = vote;
    }
}

static void note_ack(struct machine *machine, const struct raft_packet *packet)
{
    struct slot_history *at = &machine->history->slots[packet->slot];
    if (packet->pos.index > at->durable_last)
        world_fail(machine->world, "I7: node %llu acks index %llu of slot %u, durable is %llu", LLU(machine->id),
                   LLU(packet->pos.index), packet->slot, LLU(at->durable_last));
    /* A reply names the index; its term is in the log. */
    const struct raft *raft = node_group_raft(machine->node, packet->slot);
    struct raft_pos pos = {raft_term_at(raft, packet->pos.index), packet->pos.index};
    struct raft_pos *acked = &at->told.acked;
    /* The leader of a later term had other entries there, so the log may end in an earlier term
     * now. */
    bool is_overwritten = packet->term > at->told.acked_in && acked->index >= pos.index &&
                          raft_term_at(raft, acked->index) != acked->term;
    if (is_overwritten || pos_is_behind(*acked, pos))
        *acked = pos;
    at->told.acked_in = packet->term;
}

void check_sent(struct machine *machine, const struct raft_packet *packet)
{
    struct world *world = machine->world;
    struct slot_history *at = &machine->history->slots[packet->slot];
    bool is_grant = (packet->flags & RAFT_REFUSED) == 0;
    bool is_free = packet->kind == RAFT_PREVOTE || (packet->kind == RAFT_PREVOTE_REPLY && is_grant);
    for (uint32_t i = 0; i < packet->entries_count; i++) {
        const struct raft_entry *entry = &packet->entries[i];
        struct bytes payload = entry->payload == NULL ? BYTES_NONE : blob_bytes(entry->payload);
        witness_saw(world->sim->witness, packet->slot, entry->pos, witness_hash(entry->kind, payload));
    }
    if (is_free)
        return;
    if (packet->term > at->durable_term)
        world_fail(world, "I7: node %llu sends %s of term %llu, durable is %llu", LLU(machine->id),
                   parcel_name(packet->kind), LLU(packet->term), LLU(at->durable_term));
    if (packet->term > at->told.term)
        at->told.term = packet->term;
    if (packet->kind == RAFT_VOTE)
        note_vote(machine, packet, machine->id);
    if (packet->kind == RAFT_VOTE_REPLY && is_grant) {
        note_vote(machine, packet, packet->to);
        if (machine->history->slots[packet->slot].amnesia)
            world_fail(world, "I8: node %llu votes in amnesia", LLU(machine->id));
    }
    if (packet->kind == RAFT_APPEND_REPLY && is_grant)
        note_ack(machine, packet);
}

/* ---- state of the core after a turn (I1, I4, I6, I8) ------------------------------------------------- */
/* All cores, because a leader may step down in the turn in which it proposes. Logs that share an entry share
 * those before it. */
static void note_proposed(struct machine *machine, slot_id slot, const struct raft_status *status)
{
    const struct raft *raft = node_group_raft(machine->node, slot);
    raft_index i = status->last.index;
    while (i > status->base.index &&
           witness_proposed(machine->world->sim->witness, slot, (struct raft_pos){raft_term_at(raft, i), i}))
        i--;
}

static void check_leader(struct machine *machine, slot_id slot, const struct raft_status *status)
{
    struct world *world = machine->world;
    struct witness *witness = world->sim->witness;
    struct slot_history *at = &machine->history->slots[slot];
    if (status->amnesia || status->installing)
        world_fail(world, "I8: node %llu leads slot %u in amnesia", LLU(machine->id), slot);
    /* A leader counts entries that are durable on its own disk, which is a promise like an
     * acknowledgement. */
    struct raft_pos own = {raft_term_at(node_group_raft(machine->node, slot), status->durable), status->durable};
    if (pos_is_behind(at->told.acked, own))
        at->told.acked = own;
    at->told.acked_in = status->term;
    machine->history->has_led_alone |= status->config.voters_count == 1;
    if (at->led_term == status->term)
        return;
    at->led_term = status->term;
    world->sim->elections++;
    world_note(world, "node %llu leads slot %u in term %llu", LLU(machine->id), slot, LLU(status->term));
    uint64_t key = ((uint64_t)slot << 56) | status->term;
    void *other = map_put_u64(witness->leaders, key, (void *)(uintptr_t)machine->id);
    if (other != NULL && (node_id)(uintptr_t)other != machine->id)
        world_fail(world, "I1: nodes %llu and %llu lead slot %u in term %llu", LLU((uintptr_t)other), LLU(machine->id),
                   slot, LLU(status->term));
    const struct raft *raft = node_group_raft(machine->node, slot);
    for (uint64_t i = status->base.index + 1; i <= witness->slots[slot].committed; i++) {
        const struct witness_entry *entry = witness_at(witness, slot, i);
        if (entry->committed_by == 0 || entry->committed_by >= status->term)
            continue;
        if (i > status->last.index || raft_term_at(raft, i) != entry->committed_term)
            world_fail(world, "I4: leader %llu of term %llu lacks committed index %llu of slot %u", LLU(machine->id),
                       LLU(status->term), LLU(i), slot);
    }
}

static void check_commit(struct machine *machine, slot_id slot, const struct raft_status *status)
{
    struct witness *witness = machine->world->sim->witness;
    struct witness_slot *at = &witness->slots[slot];
    const struct raft *raft = node_group_raft(machine->node, slot);
    raft_index known = status->commit < status->last.index ? status->commit : status->last.index;
    for (raft_index i = at->committed + 1; i <= known; i++) {
        struct witness_entry *entry = witness_at(witness, slot, i);
        entry->committed_term = raft_term_at(raft, i);
        entry->committed_by = entry->committed_term == 0 ? 0 : status->term;
        at->committed = i;
    }
}

static bool has_mark(struct machine *machine, slot_id slot, enum store_slot_key key)
{
    struct store_value value;
    struct bytes mark = BYTES_NONE;
    store_value_init(&value);
    enum err err = store_get_slot_value(machine->store, NULL, slot, key, &value, &mark);
    assert(err == OK || err == ERR_NOT_FOUND);
    bool ret = err == OK && mark.len > 0;
    store_value_done(&value);
    return ret;
}

/* Whether an install is in progress. The rows are then incomplete, and the node must not serve
 * them. */
static bool has_marker(struct machine *machine, slot_id slot)
{
    return has_mark(machine, slot, STORE_SLOT_INSTALLING);
}

/* Returns how the state of the replica contradicts the Raft core, or NULL. */
static const char *compare_with_core(const struct group *group, const struct raft_status *status)
{
    enum replica_state state = group->state;
    bool is_quarantined = state == REPLICA_QUARANTINED || state == REPLICA_DAMAGED;
    bool has_install = state == REPLICA_INTERRUPTED || state == REPLICA_INSTALLING || state == REPLICA_REMOVED;
    if (raft_has_update(group->raft))
        return NULL; /* the disk is busy, and the node has not seen the latest changes */
    if (status->role == RAFT_LEADER && !replica_may(group, REPLICA_LEAD) && !(is_quarantined && status->transferring))
        return "it leads, and is not handing over";
    if (status->amnesia && replica_may(group, REPLICA_VOTE))
        return "it may vote in amnesia";
    if ((status->amnesia || status->installing || status->quarantined || replica_is_halted(group)) &&
        replica_may(group, REPLICA_READ))
        return "it may be read, but the core refuses reads";
    if (replica_is_complete(group) && is_quarantined != status->quarantined)
        return "the core disagrees about its quarantine";
    if (state != REPLICA_REMOVING && has_install != status->installing)
        return "the core disagrees about its install";
    return NULL;
}

/* Likewise for the store, which has a change of the state only when the disk has written it. */
static const char *compare_with_store(struct machine *machine, const struct group *group)
{
    enum replica_state state = group->state;
    bool is_marked = has_marker(machine, group->slot);
    bool is_quarantined = has_mark(machine, group->slot, STORE_SLOT_QUARANTINE);
    bool is_written = node_is_idle(machine->node) && !space_is_lost(machine->node); /* or the batch waits for space */
    if (is_marked && replica_is_complete(group))
        return "the store has the marker of an install";
    if (!is_marked && (state == REPLICA_INTERRUPTED || state == REPLICA_REMOVED))
        return "the store has no marker of an install";
    if (is_quarantined && (state == REPLICA_NORMAL || state == REPLICA_HALTED))
        return "the store has the mark of a quarantine";
    if (!is_quarantined && is_written && (state == REPLICA_QUARANTINED || state == REPLICA_DAMAGED))
        return "a restart would end its quarantine";
    return NULL;
}

static void check_replica(struct machine *machine, slot_id slot, const struct raft_status *status)
{
    const struct group *group = node_group(machine->node, slot);
    struct peek peek = peek_begin(machine);
    const char *wrong = compare_with_core(group, status);
    wrong = wrong != NULL ? wrong : compare_with_store(machine, group);
    peek_end(machine, peek);
    if (wrong != NULL)
        world_fail(machine->world, "I52: slot %u of node %llu is %s, but %s", slot, LLU(machine->id),
                   replica_state_slug(group->state), wrong);
}

void check_turned(struct machine *machine)
{
    struct world *world = machine->world;
    struct raft_status status;
    if (machine->fatal != OK)
        return; /* a slot may have no Raft group any more */
    check_time(machine);
    for (slot_id slot = 0; slot < world->slots; slot++) {
        struct slot_history *at = &machine->history->slots[slot];
        node_group_status(machine->node, slot, &status);
        if (status.term < at->term)
            world_fail(world, "I6: the term of node %llu falls", LLU(machine->id));
        if (status.commit < at->commit && !status.amnesia)
            world_fail(world, "I6: the commit index of node %llu falls", LLU(machine->id));
        if (at->amnesia && !status.amnesia)
            world_note(world, "node %llu remembers slot %u", LLU(machine->id), slot);
        if (status.installing && !at->installing)
            tally_add(&world->sim->events, status.install.kind == RAFT_FULL ? "FULL" : "DELTA", 1);
        if (status.quarantined && !at->quarantined)
            tally_add(&world->sim->events, "QUARANTINE", 1);
        if (status.transferring && !at->transferring)
            tally_add(&world->sim->events, "HANDOVER", 1);
        at->transferring = status.transferring;
        at->term = status.term;
        at->commit = status.commit;
        at->amnesia = status.amnesia;
        at->installing = status.installing;
        at->quarantined = status.quarantined;
        note_proposed(machine, slot, &status);
        if (status.role == RAFT_LEADER)
            check_leader(machine, slot, &status);
        check_commit(machine, slot, &status);
        check_replica(machine, slot, &status);
    }
}

/* ---- writes and applies of the disk (I5, I6, I12, I13) ------------------------------------------------- */
/* A log is never compacted above the applied index, so a base above it is the target of an
 * install. The rows must now equal those of other replicas at that index (I26). */
static void check_installed(struct machine *machine, slot_id slot, uint64_t applied)
{
    struct world *world = machine->world;
    struct slot_history *at = &machine->history->slots[slot];
    uint64_t base, base_term, last;
    enum err err = store_log_bounds(machine->store, slot, &base, &base_term, &last);
    assert(err == OK);
    if (applied > last)
        base = applied; /* the rows of an install are written, but the disk was too full to reset the log */
    if (base <= at->applied)
        return;
    world_note(world, "node %llu has slot %u installed at %llu", LLU(machine->id), slot, LLU(base));
    tally_add(&world->sim->events, "INSTALLED", 1);
    if (base > world->sim->witness->slots[slot].applied)
        world_fail(world, "I26: node %llu has an install at %llu of slot %u, which no node applied", LLU(machine->id),
                   LLU(base), slot);
    at->applied = at->durable_applied = base;
    check_state(machine, slot);
}

/* I141, for `count` of the slot's channels from a random one on. The model also has the names of forgotten channels. */
static void check_cache(struct machine *machine, slot_id slot, uint32_t count)
{
    struct world *world = machine->world;
    const struct witness_slot *want = &world->sim->witness->slots[slot];
    struct view view;
    if (want->channels_count == 0 || machine->history->is_damaged ||
        view_open_slot(machine->msg, slot, &view, NULL) != OK)
        return;

    struct rng rng = rng_of(world->now_us + view.applied.index + machine->id);
    uint64_t first = rng_below(&rng, want->channels_count);
    for (uint32_t c = 0; c < MIN(count, want->channels_count); c++) {
        struct cached_outcome got =
            cached_compare(&view, want->channels[(first + c) % want->channels_count].name, &rng);
        if (got.difference != NULL)
            world_fail(world, "I141: the cache of node %llu differs from slot %u in %s", LLU(machine->id), slot,
                       got.difference);
    }
    view_close(&view);
}

static void check_applied_slot(struct machine *machine, slot_id slot)
{
    struct world *world = machine->world;
    struct slot_history *at = &machine->history->slots[slot];
    struct row_applied applied;
    struct store_value value;
    enum err err = store_get_applied(machine->store, NULL, slot, &applied);
    assert(err == OK);
    if (has_marker(machine, slot)) {
        at->applied = at->durable_applied = applied.index;
        return;
    }
    if (applied.index > at->applied)
        check_installed(machine, slot, applied.index);
    if (applied.index < at->applied)
        world_fail(world, "I6: the applied index of node %llu falls", LLU(machine->id));
    store_value_init(&value);
    for (uint64_t i = at->applied + 1; i <= applied.index; i++) {
        struct raftlog_entry row;
        err = store_get_entry(machine->store, slot, i, &value, &row);
        if (err != OK)
            world_fail(world, "I13: node %llu applied index %llu of slot %u, which is not in its log", LLU(machine->id),
                       LLU(i), slot);
        else
            witness_apply(world->sim->witness, machine->id, slot, &row);
    }
    store_value_done(&value);
    if (applied.index > at->applied && !machine->history->is_damaged) /* a lost row changes the digest of its delete */
        witness_digest(world->sim->witness, machine->id, slot, applied.index, applied.digest);
    if (applied.index > at->applied && applied.index % CACHE_EVERY == 0)
        check_cache(machine, slot, 1);
    at->applied = applied.index;
}

void check_applied(struct machine *machine)
{
    if (disk_failed(machine))
        return;
    struct peek peek = peek_begin(machine);
    for (slot_id slot = 0; slot < machine->world->slots; slot++)
        check_applied_slot(machine, slot);
    peek_end(machine, peek);
}

static void read_durable(struct machine *machine, slot_id slot)
{
    struct slot_history *at = &machine->history->slots[slot];
    struct raftlog_state hard = {0};
    uint64_t base = 0, base_term = 0;
    enum err err = store_get_hard_state(machine->store, slot, &hard);
    assert(err == OK || err == ERR_NOT_FOUND);
    err = store_log_bounds(machine->store, slot, &base, &base_term, &at->durable_last);
    assert(err == OK);
    at->durable_term = hard.term;
    if (base > at->durable_applied && !has_marker(machine, slot)) /* a full install begins at 0 */
        world_fail(machine->world, "I13: node %llu compacted slot %u to %llu, durably applied %llu", LLU(machine->id),
                   slot, LLU(base), LLU(at->durable_applied));
}

/* A leader of a later term replaces entries that this node had acknowledged. After this batch,
 * the node must remember only what is in its log. */
static void note_overwritten(struct machine *machine, slot_id slot)
{
    struct slot_history *at = &machine->history->slots[slot];
    const struct raft *raft = node_group_raft(machine->node, slot);
    struct raft_pos *acked = &at->told.acked;
    if (raft_current_term(raft) <= at->told.acked_in || acked->index == 0 ||
        raft_term_at(raft, acked->index) == acked->term)
        return;
    struct store_value value;
    struct raftlog_entry row;
    store_value_init(&value);
    if (store_get_entry(machine->store, slot, acked->index, &value, &row) != OK || row.term != acked->term) {
        uint64_t base, base_term, last;
        enum err err = store_log_bounds(machine->store, slot, &base, &base_term, &last);
        assert(err == OK);
        *acked = (struct raft_pos){base_term, base};
        if (last > base && store_get_entry(machine->store, slot, last, &value, &row) == OK)
            *acked = (struct raft_pos){row.term, row.index};
    }
    store_value_done(&value);
}

/* What a power cut would leave. RocksDB is only closed here, which writes all rows. */
static raft_index durable_applied(struct machine *machine, slot_id slot)
{
    struct store_key key;
    struct row_applied row = {0};
    struct buf value = BUF_INIT;
    if (machine->world->options.is_on_rocks)
        return machine->history->slots[slot].applied;
    key_applied(&key, slot);
    if (memdisk_get_durable(machine->disk, STORE_SLOTS, key_bytes(&key), &value)) {
        enum err err = record_applied_decode(key_bytes(&key), buf_bytes(&value), &row);
        assert(err == OK || machine->history->is_damaged);
    }
    buf_done(&value);
    return row.index;
}

void check_written(struct machine *machine)
{
    if (disk_failed(machine))
        return;
    struct peek peek = peek_begin(machine);
    uint64_t syncs = memdisk_syncs(machine->disk);
    bool has_synced = machine->world->options.is_on_rocks || syncs != machine->history->syncs;
    machine->history->syncs = syncs;
    for (slot_id slot = 0; slot < machine->world->slots; slot++) {
        struct slot_history *at = &machine->history->slots[slot];
        if (has_synced)
            at->durable_applied = durable_applied(machine, slot);
        check_applied_slot(machine, slot); /* an install may have ended or begun */
        read_durable(machine, slot);
        note_overwritten(machine, slot);
        check_purged(machine, slot);
        if (has_dropped_senders(machine, slot) && !has_marker(machine, slot) && !machine->history->is_damaged)
            check_senders(machine, slot);
    }
    peek_end(machine, peek);
}

/* ---- a restart (I6, I7) ------------------------------------------------------------------------------- */
static void check_restarted_slot(struct machine *machine, slot_id slot)
{
    struct world *world = machine->world;
    struct slot_history *at = &machine->history->slots[slot];
    struct raft_status status;
    struct row_applied applied;
    node_group_status(machine->node, slot, &status);
    enum err err = store_get_applied(machine->store, NULL, slot, &applied);
    assert(err == OK);
    bool is_installing = has_marker(machine, slot);
    if (is_installing && !status.installing)
        world_fail(world, "I8: node %llu does not know that slot %u is half installed", LLU(machine->id), slot);
    if (applied.index < at->durable_applied && !is_installing)
        world_fail(world, "I6: node %llu lost durably applied entries of slot %u: %llu of %llu", LLU(machine->id), slot,
                   LLU(applied.index), LLU(at->durable_applied));
    /* The failed write may be on disk nevertheless, and entries of a later leader after it. */
    if (at->told.acked.index <= status.last.index && status.term > at->told.acked_in &&
        raft_term_at(node_group_raft(machine->node, slot), at->told.acked.index) != at->told.acked.term)
        at->told.acked = status.last;
    bool is_behind = status.term < at->told.term ||
                     (status.term == at->told.vote_term && status.vote != at->told.vote) ||
                     pos_is_behind(status.last, at->told.acked);
    if (is_behind && !status.amnesia)
        world_fail(world,
                   "I7: node %llu forgot what it told others of slot %u (term %llu of %llu, last "
                   "%llu:%llu, acked %llu:%llu)",
                   LLU(machine->id), slot, LLU(status.term), LLU(at->told.term), LLU(status.last.index),
                   LLU(status.last.term), LLU(at->told.acked.index), LLU(at->told.acked.term));
    if (status.amnesia)
        tally_add(&world->sim->events, "AMNESIA", 1);
    /* A failed write may be on disk nevertheless. Then these applies were not seen. */
    at->applied = world->sim->witness->slots[slot].applied;
    if (applied.index > at->applied)
        check_applied_slot(machine, slot);
    if (!is_installing)
        witness_digest(world->sim->witness, machine->id, slot, applied.index, applied.digest);
    *at = (struct slot_history){.told = at->told,
                                .applied = applied.index,
                                .durable_applied = applied.index,
                                .term = status.term,
                                .commit = status.commit,
                                .led_term = at->led_term,
                                .reported = at->reported,
                                .amnesia = status.amnesia,
                                .installing = status.installing,
                                .quarantined = status.quarantined};
    read_durable(machine, slot);
}

void check_restarted(struct machine *machine)
{
    struct peek peek = peek_begin(machine);
    check_time_restarted(machine);
    if (store_has_damaged_log(machine->store) && !machine->history->was_damaged)
        world_fail(machine->world, "I32: node %llu takes its sound Raft log for damaged", LLU(machine->id));
    for (slot_id slot = 0; slot < machine->world->slots; slot++) {
        check_restarted_slot(machine, slot);
        check_purge_restarted(machine, slot);
        check_state(machine, slot);
    }
    peek_end(machine, peek);
}

/* ---- the whole state (I11, I12, I15-I21) ----------------------------------------------------------------- */
static void check_delete_log(struct machine *machine, slot_id slot, uint64_t applied)
{
    struct world *world = machine->world;
    const struct witness_slot *want = &world->sim->witness->slots[slot];
    struct arena arena;
    struct msg_deletes got;
    struct msg_deletes_query query = {.slot = slot, .limit = MSG_LIST_MAX};
    arena_init(&arena);
    enum err err = msg_list_deletes(machine->msg, &query, &arena, &got, NULL);
    struct msg_slot_state state;
    err = err == OK ? msg_get_slot_state(machine->msg, slot, &state, NULL) : err;
    assert(err == OK);
    uint32_t at = 0;
    for (size_t i = 0; i < want->records_count && want->records[i].log_index <= applied; i++) {
        const struct witness_record *record = &want->records[i];
        if (record->log_index <= (record->is_requested ? state.requested_floor : got.floor))
            continue;
        if (at >= got.count || got.records[at].log_index != record->log_index ||
            got.records[at].deleted_count != record->deleted_count) {
            world_fail(world, "I21: node %llu lacks delete %llu of slot %u", LLU(machine->id), LLU(record->log_index),
                       slot);
            break;
        }
        at++;
    }
    if (world->error[0] == '\0' && at != got.count)
        world_fail(world, "I21: node %llu has deletes of slot %u that were never made", LLU(machine->id), slot);
    arena_done(&arena);
}

static void check_rows(struct machine *machine, slot_id slot)
{
    struct world *world = machine->world;
    struct msg_check check;
    struct why why = {0};
    if (has_marker(machine, slot))
        return;
    if (msg_recompute(machine->msg, slot, &check, &why) != OK) {
        world_fail(world, "I14: node %llu: %s", LLU(machine->id), why.text);
        return;
    }
    if (!hash128_is_equal(check.stored, check.recomputed))
        world_fail(world, "I11: the digest of slot %u on node %llu is not that of its rows", slot, LLU(machine->id));
    if (!check.is_consistent)
        world_fail(world, "I15: slot %u on node %llu: %s", slot, LLU(machine->id), check.inconsistency);
    check_cache(machine, slot, UINT32_MAX);
    const struct witness_slot *want = &world->sim->witness->slots[slot];
    for (uint32_t c = 0; c < want->channels_count; c++) {
        struct arena arena;
        struct msg_page page;
        struct msg_page_query query = {.channel = want->channels[c].name, .limit = PAGE_LIMIT};
        arena_init(&arena);
        enum err err = msg_get_page(machine->msg, &query, &arena, &page, &why);
        if (err != OK)
            world_fail(world, "I14: node %llu: %s", LLU(machine->id), why.text);
        else
            witness_page(world->sim->witness, machine->id, slot, query.channel, &page, /* hiding_ms */ 0);
        arena_done(&arena);
    }
    check_hidden(machine, slot, check.applied_index);
    check_delete_log(machine, slot, check.applied_index);
    check_senders(machine, slot);
    witness_check_forgotten(world->sim->witness, machine->store, slot, check.applied_index);
    witness_check_consumers(world->sim->witness, machine->msg, slot, check.applied_index);
}

void check_state(struct machine *machine, slot_id slot)
{
    if (disk_failed(machine) ||
        machine->history->is_damaged) /* its answers show that it never returns the damaged row */
        return;
    struct peek peek = peek_begin(machine);
    check_rows(machine, slot);
    peek_end(machine, peek);
}

/* Its boot clock is right: it runs at the right speed, and `tick` did not move it far ahead. */
static bool has_right_speed(const struct machine *machine)
{
    uint64_t ahead_ms = (machine->mono_us - machine->world->now_us) / 1000;
    return machine->rate_percent == 100 && (ahead_ms < CLOCK_ERROR_MS / 4 || machine->mono_us < machine->world->now_us);
}

/* A majority of right clocks tells the time, if their nodes are up. */
static void watch_clocks(struct world *world)
{
    uint32_t members = 0, wrong = 0, right = 0;
    bool is_skewed = false;
    for (node_id id = 1; id <= world->nodes; id++) {
        const struct machine *machine = &world->machines[id];
        bool is_member = world_is_member(world, id), is_right = machine->wall_shift_ms == 0;
        members += is_member;
        wrong += is_member && !is_right;
        is_skewed |= is_member && !has_right_speed(machine);
        right += is_member && is_right && machine_is_live(machine);
    }
    bool is_lost = (wrong > 0 || is_skewed) && right * 2 <= members;
    world->sim->has_wrong_stamps |= is_lost || is_skewed;
    world->sim->has_skewed_stamps |= is_skewed;
    world->sim->has_wrong_ages |= is_lost;

    /* The nodes take this long to follow a correction. */
    enum { CORRECTION_MS = 25000 };
    if (world->sim->are_clocks_wrong)
        world->sim->wrong_ms += world_true_ms(world) - world->sim->watched_ms + (is_lost ? 0 : CORRECTION_MS);
    world->sim->are_clocks_wrong = is_lost;
    world->sim->watched_ms = world_true_ms(world);
}

void check_world(struct world *world)
{
    check_table(world);
    watch_clocks(world);
    if (++world->sim->commands % STATE_EVERY != 0)
        return;
    uint64_t at = world->sim->commands / STATE_EVERY;
    struct machine *machine = &world->machines[1 + at % world->nodes];
    if (machine->node != NULL)
        check_state(machine, (slot_id)(at / world->nodes % world->slots));
}
