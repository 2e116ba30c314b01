/* SPDX-License-Identifier: Apache-2.0 */
/* Deleted messages in the files of a node (I28, I29, I30). */
#include "msg/jobs.h"
#include "node/erasure/purge_state.h"
#include "raftlog/internal.h"
#include "node_expect.h"
#include "node_witness.h"
#include "memdisk_internal.h"
#include "store/layout.h"

enum { DEADLINE_MOST_MS = 60000, ENTRY_LEAST_BYTES = 16 };

/* Deletes up to the returned log index are purged, as the node has stored it. */
static uint64_t read_index(struct machine *machine, slot_id slot, enum store_slot_key key)
{
    struct store_value value;
    struct bytes bytes = BYTES_NONE;
    store_value_init(&value);
    uint64_t index = 0;
    if (store_get_slot_value(machine->store, NULL, slot, key, &value, &bytes) == OK) {
        struct reader reader = reader_of(bytes);
        index = reader_le64(&reader);
    }
    store_value_done(&value);
    return index;
}

/* The erasures up to the returned log index are purged, as the node has stored it. */
static uint64_t read_erased(struct machine *machine, slot_id slot)
{
    return MAX(read_index(machine, slot, STORE_SLOT_ERASED), read_index(machine, slot, STORE_SLOT_PURGED));
}

/* ---- I29: what is left on the disk ------------------------------------------------------------ */
struct search {
    struct machine *machine;
    slot_id slot;
    uint64_t purged, erased;
    uint32_t others; /* the leftovers of deletes up to `erased` that no erasure covers */
};

void witness_add_erasure(struct witness *witness, slot_id slot, struct witness_erasure erasure)
{
    struct witness_slot *at = &witness->slots[slot];
    if (at->erasures_count == at->erasures_capacity)
        at->erasures =
            arena_grow(&witness->arena, at->erasures, at->erasures_count, &at->erasures_capacity, sizeof(erasure));
    at->erasures[at->erasures_count++] = erasure;
}

/* Returns the log index up to which the node has claimed that no deleted or replaced text of this message is left. An
 * erasure speaks for all that it would delete if it were still there. */
static uint64_t claimed_index(const struct search *search, const struct witness_channel *channel,
                              const struct witness_message *message)
{
    const struct witness_slot *slot = &search->machine->world->sim->witness->slots[search->slot];
    uint64_t ret = search->purged;
    for (uint32_t i = 0; i < slot->erasures_count && slot->erasures[i].log_index <= search->erased; i++) {
        const struct witness_erasure *erasure = &slot->erasures[i];
        bool covers = erasure->channel != NULL ? erasure->channel == channel
                                               : witness_job_covers(&slot->jobs[erasure->job], channel->name, message);
        if (covers)
            ret = MAX(ret, erasure->log_index);
    }
    return ret;
}

/* Whether this version of a message was deleted or replaced up to the log index `to`. */
static bool is_removed(const struct witness_message *message, uint64_t version, uint64_t to)
{
    return witness_text(message, to).version > version || (message->delete_index != 0 && message->delete_index <= to);
}

/* The log index of the last entry up to `to` that has deleted the message or a text of it; 0: none. */
static uint64_t last_removal(const struct witness_message *message, uint64_t to)
{
    if (message->delete_index != 0 && message->delete_index <= to)
        return message->delete_index;
    struct witness_text text = witness_text(message, to);
    return text.version > 1 ? text.index : 0;
}

static void on_leftover(struct bytes key, uint64_t version, void *arg)
{
    struct search *search = arg;
    const struct witness_slot *slot = &search->machine->world->sim->witness->slots[search->slot];
    struct store_key made;
    if (((uint32_t)key.data[0] << 8 | key.data[1]) != search->slot)
        return;
    for (uint32_t c = 0; c < slot->channels_count; c++) {
        const struct witness_channel *channel = &slot->channels[c];
        for (uint64_t seq = 1; seq <= channel->last_seq; seq++) {
            const struct witness_message *message = &channel->messages[seq - 1];
            key_channel_seq(&made, search->slot, channel->name, seq);
            if (!bytes_is_equal(key, key_bytes(&made)))
                continue;

            uint64_t claimed = claimed_index(search, channel, message);
            if (is_removed(message, version, claimed))
                world_fail(search->machine->world,
                           "I29: node %llu has purged slot %u up to %llu and its erasures up to %llu, but its tables "
                           "still have message %llu of channel %.*s, deleted or edited by %llu",
                           LLU(search->machine->id), search->slot, LLU(search->purged), LLU(search->erased), LLU(seq),
                           (int)channel->name.id.len, (const char *)channel->name.id.data, LLU(claimed));
            search->others += is_removed(message, version, search->erased);
        }
    }
}

static uint64_t index_of(const uint8_t *head)
{
    struct reader reader = reader_of(bytes_of(head + RECORD_HEAD_BYTES, ENTRY_LEAST_BYTES));
    return reader_le64(&reader);
}

/* Index 0: a torn write has ended after the head. */
static bool is_purged_entry(const struct search *search, const uint8_t *head)
{
    return head[8] == RECORD_ENTRY && (head[10] | head[11] << 8) == (int)search->slot && index_of(head) != 0 &&
           index_of(head) <= search->erased;
}

/* Whether this is a record that may stay, with one damaged bit in its kind, slot or index. */
static bool is_disguised(const struct search *search, struct bytes file, size_t at)
{
    uint64_t secret = 0;
    bool is_damaged, ret = false;
    uint64_t file_offset = file_offset_of(record_get_generation(file.data, &secret, &is_damaged), at);
    struct record record;
    struct buf copy = BUF_INIT;
    buf_append(&copy, file.data + at, file.len - at);
    for (unsigned bit = 0; bit < 8 * (RECORD_HEAD_BYTES + 8) && !ret; bit++) {
        copy.data[bit / 8] ^= (uint8_t)(1u << bit % 8);
        ret = !is_purged_entry(search, copy.data) && record_parse(buf_bytes(&copy), file_offset, secret, &record);
        copy.data[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
    buf_done(&copy);
    return ret;
}

/* Also finds records of an earlier use of the file. */
static void search_log(const struct search *search, const struct memlog *log)
{
    struct bytes file = buf_bytes(&log->now);
    for (size_t at = SEGMENT_HEAD_BYTES; at + RECORD_HEAD_BYTES + ENTRY_LEAST_BYTES <= file.len; at += 8) {
        const uint8_t *head = file.data + at;
        struct reader tag = reader_of(bytes_of(head + 12, 4));
        bool is_entry = false;
        if (!is_purged_entry(search, head))
            continue;
        uint32_t found = reader_le32(&tag);
        for (uint32_t n = 1; n <= search->machine->disk->secrets && !is_entry; n++)
            is_entry = found == (uint32_t)memlog_secret(n);
        if (is_entry && !is_disguised(search, file, at))
            world_fail(search->machine->world,
                       "I29: node %llu has purged slot %u up to %llu, but a file of its Raft log still "
                       "has entry %llu",
                       LLU(search->machine->id), search->slot, LLU(search->erased), LLU(index_of(head)));
    }
}

/* ---- I28: what is purged stays purged, since the same time ------------------------------------ */
static bool has_left(const struct group *group)
{
    return group->state == REPLICA_REMOVING || group->state == REPLICA_REMOVED;
}

/* The write that removes a replica can reach the disk although it fails, or although the node crashes. Only the next
 * start shows that, and the slot may return before the next write. */
void check_purge_restarted(struct machine *machine, slot_id slot)
{
    if (has_left(&machine->node->groups[slot]))
        machine->history->slots[slot].reported = (struct purge_report){0};
}

/* Follows one of the purges that the slot has recorded, until the floor of the delete log passes it. */
static void check_purge_time(struct machine *machine, slot_id slot, enum purge_scope scope, struct purge_report *last)
{
    struct msg_slot_state state;
    struct msg_proof proof;
    if (msg_get_slot_state(machine->msg, slot, &state, NULL) != OK || machine->history->slots[slot].installing)
        return;
    last->floor = MAX(last->floor, state.requested_floor);
    struct row_purge_marker *earlier = &last->earlier[scope];
    bool is_new = earlier->log_index <= last->floor;
    raft_index index = is_new ? proven_purged(state.proven, scope) : earlier->log_index;
    if (index == 0 || msg_get_proof(machine->msg, slot, index, scope, &proof, NULL) != OK || !proof.is_purged)
        return;
    if (is_new)
        *earlier = (struct row_purge_marker){index, proof.purged_ms};
    else if (proof.purged_ms != earlier->time_ms)
        world_fail(machine->world, "I28: node %llu has changed the time at which slot %u was purged up to %llu",
                   LLU(machine->id), slot, LLU(index));
}

static void check_report(struct machine *machine, slot_id slot, struct purge_report *last)
{
    struct group *group = &machine->node->groups[slot];
    const struct history *history = machine->history;
    if (purge_slot_of(group)->purged.state == PURGED_UNREAD) /* to ask would load it */
        return;
    if (history->was_damaged || history->is_rolled_back || history->was_wiped || history->slots[slot].amnesia ||
        has_left(group)) { /* it has not kept its files */
        *last = (struct purge_report){0};
        return;
    }

    for (enum purge_scope scope = 0; scope < PURGE_SCOPES; scope++) {
        raft_index purged = purge_done_through(group, scope);
        if (purged < last->purged[scope])
            world_fail(machine->world, "I28: node %llu had purged slot %u up to %llu, and now says %llu",
                       LLU(machine->id), slot, LLU(last->purged[scope]), LLU(purged));
        last->purged[scope] = purged;
        check_purge_time(machine, slot, scope, last);
    }
}

/* ---- I89: what a slot records as proven is true ----------------------------------------------- */
void note_reached(struct machine *machine)
{
    for (slot_id slot = 0; slot < machine->node->groups_count; slot++) {
        struct group *group = &machine->node->groups[slot];
        struct msg_proven *reached = &machine->history->reached[slot];
        reached->applied = MAX(reached->applied, group->applied);
        reached->erased = MAX(reached->erased, purge_slot_of(group)->purged.erasures_through);
        reached->purged = MAX(reached->purged, purge_slot_of(group)->purged.deletes_through);
    }
}

/* I29 checks what a node itself says that it has purged. */
void check_proof(struct world *world, slot_id slot, const struct command_proof *proof)
{
    for (uint32_t i = 0; i < proof->replicas.count; i++) {
        node_id id = proof->replicas.ids[i];
        struct msg_proven reached = world->machines[id].history->reached[slot];
        if (reached.applied < proof->applied || reached.erased < proof->erased || reached.purged < proof->purged)
            world_fail(world,
                       "I89: slot %u records %llu as applied, %llu as erased and %llu as purged, but node %llu has "
                       "reached %llu, %llu and %llu",
                       slot, LLU(proof->applied), LLU(proof->erased), LLU(proof->purged), LLU(id), LLU(reached.applied),
                       LLU(reached.erased), LLU(reached.purged));
    }
    tally_add(&world->sim->events, "PROVEN", 1);
}

bool has_late_proof(struct world *world, slot_id slot)
{
    node_id leader = world_leader(world, slot);
    struct msg_unproven unproven;
    if (leader == 0 || msg_find_unproven(world->machines[leader].msg, slot, &unproven) != OK)
        return false;

    raft_index erasure = read_index(&world->machines[leader], slot, STORE_SLOT_ERASE);
    bool is_erased = erasure > unproven.proven.erased, is_purged = unproven.unpurged != 0;
    for (node_id id = 1; id <= world->nodes; id++) {
        struct machine *machine = &world->machines[id];
        if (!machine_is_live(machine) || world_has_lost_disk(world, id))
            return false;
        struct group *group = &machine->node->groups[slot];
        bool has_nothing = !group->holds && purge_find_leftover(group) == NULL;
        is_erased &= group->holds ? purge_done_through(group, PURGE_ERASURES) >= erasure : has_nothing;
        is_purged &= group->holds ? purge_done_through(group, PURGE_ALL) >= unproven.unpurged : has_nothing;
    }
    return unproven.unapplied != 0 || is_erased || is_purged;
}

/* The disk does not know at which log index a name was removed. So this checks only a slot that is purged up to its
 * end. */
static void check_names(const struct search *search)
{
    struct machine *machine = search->machine;
    const struct group *group = &machine->node->groups[search->slot];
    struct row_applied applied;
    store_last_applied(machine->store, search->slot, &applied);

    /* An install that has brought the same rows again has left its progress after the purge. */
    bool is_installed_since = read_index(machine, search->slot, STORE_SLOT_VALUES_REPLACED) > search->erased;
    if (replica_is_complete(group) && search->erased == applied.index && !is_installed_since &&
        memdisk_count_old_names(machine->disk, search->slot) > 0)
        world_fail(machine->world,
                   "I29: node %llu has purged slot %u up to %llu, but its tables still have a removed name",
                   LLU(machine->id), search->slot, LLU(search->erased));
}

void check_purged(struct machine *machine, slot_id slot)
{
    struct slot_history *at = &machine->history->slots[slot];
    struct search search = {machine, slot, read_index(machine, slot, STORE_SLOT_PURGED),
                            .erased = read_erased(machine, slot)};
    if ((search.purged > at->purged || search.erased > at->erased) && machine->dir == NULL) {
        memdisk_visit_leftovers(machine->disk, on_leftover, &search);
        if (search.erased > at->erased)
            check_names(&search);
        for (uint32_t i = 0; i < machine->disk->logs_count; i++)
            search_log(&search, machine->disk->logs[i]);
        tally_add(&machine->world->sim->events, "PURGED", 1);
        tally_add(&machine->world->sim->events, "ERASED_BESIDE_OTHERS", search.others > 0);
    }
    at->purged = search.purged;
    at->erased = search.erased;
    check_report(machine, slot, &at->reported);
}

/* ---- I30: everything that is due is purged ------------------------------------------------------------ */
static void on_any(struct bytes key, uint64_t version, void *arg)
{
    struct search *search = arg;
    (void)version;
    search->others += ((uint32_t)key.data[0] << 8 | key.data[1]) == search->slot;
}

/* The log index of the last delete or edit that has removed a text, among the entries up to `to` that the node has
 * applied. */
static uint64_t last_delete(struct machine *machine, slot_id slot, raft_index to)
{
    const struct witness_slot *model = &machine->world->sim->witness->slots[slot];
    struct raft_status status;
    uint64_t last = 0;
    node_group_status(machine->node, slot, &status);
    for (uint32_t c = 0; c < model->channels_count; c++)
        for (uint64_t seq = 1; seq <= model->channels[c].last_seq; seq++)
            if (!model->channels[c].messages[seq - 1].is_hole)
                last = MAX(last, last_removal(&model->channels[c].messages[seq - 1], MIN(status.applied, to)));
    return last;
}

/* Bytes that belong to no delete, as far as the node has applied the log. */
static uint64_t last_marker(struct machine *machine, slot_id slot)
{
    struct raft_status status;
    node_group_status(machine->node, slot, &status);
    return MIN(read_index(machine, slot, STORE_SLOT_REMAINS), status.applied);
}

/* A removed replica learns of no delete, so it must keep no entry. */
static bool has_entries_of_removed(struct machine *machine, slot_id slot)
{
    struct node_slot view;
    struct raft_status status;
    node_group_status(machine->node, slot, &status);
    return node_get_slot(machine->node, slot, &view) && view.state == REPLICA_REMOVED &&
           status.last.index > status.base.index;
}

uint64_t count_leftovers(struct machine *machine, slot_id slot)
{
    struct search left = {.machine = machine, .slot = slot};
    memdisk_visit_leftovers(machine->disk, on_any, &left);
    return left.others;
}

bool has_purged_erasures(struct machine *machine, slot_id slot)
{
    return read_erased(machine, slot) >= read_index(machine, slot, STORE_SLOT_ERASE);
}

bool has_purged_all(struct machine *machine, slot_id slot)
{
    return !has_entries_of_removed(machine, slot) &&
           read_index(machine, slot, STORE_SLOT_PURGED) >=
               MAX(last_delete(machine, slot, UINT64_MAX), last_marker(machine, slot));
}

/* Whether the slot has a job that a hold has stopped. With a short retention of the delete log, the slot renews it
 * every few seconds, and each renewal leaves another marker. */
static bool renews_jobs(struct machine *machine, slot_id slot)
{
    return machine->world->options.node.delete_log_retention_ms <= DEADLINE_MOST_MS &&
           count_held_jobs(machine, slot) > 0;
}

/* Deletes without `erase` are due only if the deadline ends while the simulator waits, or has ended. A stuck slot
 * cannot end its install. A node that is no longer a member can neither end an install nor repeat the removal of a
 * replica that a crash has interrupted, because both need the leader. */
bool has_late_purge(struct machine *machine, slot_id slot)
{
    struct world *world = machine->world;
    struct node_slot view;
    if (!node_get_slot(machine->node, slot, &view) || view.quarantined ||
        (view.installing && (world_is_stuck(world, slot) || !world_is_member(world, machine->id))))
        return false;
    if (view.holds) {
        bool is_all_due = world->options.node.erase_deadline_ms <= DEADLINE_MOST_MS;
        uint64_t purged = read_index(machine, slot, STORE_SLOT_PURGED);
        return !has_purged_erasures(machine, slot) ||
               (is_all_due && purged < last_marker(machine, slot) && !renews_jobs(machine, slot)) ||
               purged < last_delete(machine, slot, is_all_due ? UINT64_MAX : world->sim->old_to[slot]);
    }
    bool has_messages = view.state == REPLICA_REMOVED && count_leftovers(machine, slot) > 0;
    return has_messages || (world_is_member(world, machine->id) && has_entries_of_removed(machine, slot));
}
