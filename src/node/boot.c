/* SPDX-License-Identifier: Apache-2.0 */
/* Creates the Raft core of each slot from the store when the node starts. It checks the log without reading all of
 * it:
 *   - It finds the terms by binary search, because terms never decrease along a log.
 *   - It reads each entry above the applied index. These entries must be consecutive and intact.
 *   - The core compares the end of the log with the promise file (rule R19 in src/raft/README.md).
 *
 * If an entry is missing or damaged and the cluster has other nodes, the replica starts in amnesia: it does not vote
 * until it is up to date again. A cluster of one node refuses to start. */
#include <stdlib.h>

#include "base/alloc.h"
#include "wire/marker.h"
#include "node/disk/space.h"
#include "node/internal.h"
#include "node/notifications/notifications.h"
#include "node/state/node_state.h"
#include "sys/log.h"
#include "wire/config.h"

/* What has been read from the store for one slot. The arrays are owned; boot_raft passes them to the Raft core. */
struct boot_run {
    struct raft_boot boot;
    struct raft_trail_run *trail;
    uint32_t trail_count, trail_capacity;
    uint32_t *sizes;
    uint32_t sizes_count, sizes_capacity;
    struct raft_config_at *configs;
    uint32_t configs_count, configs_capacity;
    struct raft_config_at *later; /* configurations in log entries that are not applied yet */
    uint32_t later_count, later_capacity;
    bool is_removed; /* boot.install is the marker of a removed replica */
    struct store_value value;
};

/* Sets why to "slot N: <what> at index N: <error>", and returns err. */
static enum err boot_fault(slot_id slot, enum err err, const char *what, uint64_t index, struct why *why)
{
    return why_set(why, err, "slot %u: %s at index %" PRIu64 ": %s", slot, what, index, err_sentence(err));
}

/* Reads the term of the log entry at `index`. The entry must exist, so a missing one counts as damage. */
static enum err boot_term(struct node *node, slot_id slot, raft_index index, struct boot_run *run, raft_term *ret,
                          struct why *why)
{
    struct raftlog_entry row;
    enum err err = store_get_entry(node->store, slot, index, &run->value, &row);
    if (err != OK)
        return boot_fault(slot, err == ERR_NOT_FOUND ? ERR_CORRUPT : err, "no readable log entry", index, why);

    *ret = row.term;
    return OK;
}

/* Finds the index of the last entry of `term`. The entry at `first` has that term. */
static enum err boot_run_end(struct node *node, slot_id slot, raft_index first, raft_term term, raft_index last,
                             struct boot_run *run, raft_index *ret, struct why *why)
{
    assert(first <= last);

    raft_index low = first, high = last; /* the entry at low has `term`; the result is in [low, high] */
    raft_term at = 0;
    while (low < high) {
        /* Try the last entry first, because the rest of the log usually has one term. Then bisect. */
        bool is_first_try = low == first && high == last;
        raft_index middle = is_first_try ? last : low + (high - low + 1) / 2;
        enum err err = boot_term(node, slot, middle, run, &at, why);
        if (err != OK)
            return err;
        if (at == term)
            low = middle;
        else
            high = middle - 1;
    }

    *ret = low;
    return OK;
}

/* Builds run->trail, which has the first index of each term in the log. */
static enum err boot_trail(struct node *node, slot_id slot, struct boot_run *run, struct why *why)
{
    raft_index first = run->boot.base.index + 1;
    while (first <= run->boot.last) {
        raft_term term = 0;
        raft_index end = first;
        enum err err = boot_term(node, slot, first, run, &term, why);
        if (err == OK)
            err = boot_run_end(node, slot, first, term, run->boot.last, run, &end, why);
        if (err != OK)
            return err;

        run->trail = alloc_grow(run->trail, run->trail_count, &run->trail_capacity, sizeof(struct raft_trail_run));
        run->trail[run->trail_count++] = (struct raft_trail_run){term, first};
        first = end + 1;
    }
    return OK;
}

/* Returns the last log index that needs no applying: the entries up to it are applied, or have left the log. */
static raft_index settled_index(const struct boot_run *run)
{
    return MAX(run->boot.applied, run->boot.base.index);
}

/* If the entry is a Raft configuration, decodes it and adds it to run->later. */
static enum err boot_later_config(struct boot_run *run, const struct raftlog_entry *entry, struct why *why)
{
    if (entry->kind != RAFT_ENTRY_CONFIG)
        return OK;

    struct raft_config_at at = {.pos = {entry->term, entry->index}};
    enum err err = wire_config_decode(entry->payload, &at.config, why);
    run->later = alloc_grow(run->later, run->later_count, &run->later_capacity, sizeof(at));
    run->later[run->later_count++] = at;
    return err;
}

/* Reads the entries above the applied index, and records their sizes, their configurations and the last delete. If
 * an entry is missing or damaged, the log is treated as ending before that entry. */
static enum err boot_sizes(struct node *node, slot_id slot, struct boot_run *run, struct why *why)
{
    raft_index next = settled_index(run) + 1;
    raft_index last = run->boot.last;
    struct store_iter *iter = store_iter_entries(node->store, slot, next, last);
    enum err decode_err = OK;
    while (decode_err == OK && store_iter_next(iter)) {
        const struct raftlog_entry *row = store_iter_entry(iter);
        decode_err = boot_later_config(run, row, why);
        run->sizes = alloc_grow(run->sizes, run->sizes_count, &run->sizes_capacity, sizeof(uint32_t));
        run->sizes[run->sizes_count++] = (uint32_t)row->payload.len;
        next++;
    }
    enum err err = store_iter_done(iter);

    if (decode_err != OK)
        return why_wrap(why, "slot %u: a configuration in its log", slot);
    if (err == OK && next == last + 1)
        return OK;

    /* The log has ended early. Damage can be repaired, but only from another node. */
    if (err != OK && err != ERR_CORRUPT)
        return boot_fault(slot, err, "cannot read the log", next, why);
    if (members_is_single(node))
        return boot_fault(slot, ERR_CORRUPT, "a log entry is missing or damaged", next, why);

    log_error("node", "a log entry is missing or damaged, this replica does not vote until it is up to date",
              "slot=%u index=%" PRIu64, slot, next);
    run->boot.suspect_log = true;
    run->boot.last = next - 1;
    return OK;
}

static void boot_add_config(struct boot_run *run, const struct raft_config_at *at)
{
    run->configs = alloc_grow(run->configs, run->configs_count, &run->configs_capacity, sizeof(struct raft_config_at));
    run->configs[run->configs_count++] = *at;
}

/* Reads the stored configurations up to the applied index, and deletes the later ones. After a crash the later rows
 * may not match the log, so boot_configs writes them again from the log entries. */
static enum err boot_config_rows(struct group *group, struct boot_run *run, struct store_batch *batch, struct why *why)
{
    struct store_iter *iter = store_iter_configs(group->node->store, group->slot);
    enum err decode_err = OK;
    while (decode_err == OK && store_iter_next(iter)) {
        struct raft_config_at at;
        at.pos.index = store_iter_seq(iter);
        if (at.pos.index > settled_index(run)) {
            store_remove_config(batch, group->slot, at.pos.index);
            continue;
        }

        decode_err = wire_config_decode(store_iter_config(iter, &at.pos.term), &at.config, why);
        boot_add_config(run, &at);
        group_add_config_row(group, at.pos.index);
    }
    enum err err = store_iter_done(iter);

    if (decode_err != OK)
        return why_wrap(why, "slot %u: its configuration", group->slot);
    return err == OK ? OK : boot_fault(group->slot, err, "cannot read the configurations", 0, why);
}

static void boot_put_config(struct group *group, const struct raft_config_at *at, struct store_batch *batch)
{
    struct buf encoded = BUF_INIT;
    wire_config_encode(&encoded, &at->config);
    store_put_config(batch, group->slot, at->pos.index, at->pos.term, buf_bytes(&encoded));
    buf_done(&encoded);
    group_add_config_row(group, at->pos.index);
}

/* Collects the slot's Raft configurations from the store and the log. A slot that has none yet gets the first
 * configuration of the cluster, with index 0. */
static enum err boot_configs(struct node *node, struct group *group, struct boot_run *run, struct store_batch *batch,
                             struct why *why)
{
    enum err err = boot_config_rows(group, run, batch, why);
    if (err != OK)
        return err;

    for (uint32_t i = 0; i < run->later_count; i++) {
        boot_add_config(run, &run->later[i]);
        boot_put_config(group, &run->later[i], batch);
    }

    /* If the oldest configuration lies after the base of the log, a crash has interrupted a log compaction that had
     * already removed the older ones. The core needs the configuration that is in effect at the base, so move the
     * base there. */
    struct raft_pos first = run->configs_count == 0 ? (struct raft_pos){0} : run->configs[0].pos;
    if (first.index > run->boot.base.index && first.index <= run->boot.applied)
        run->boot.base = first;
    if (run->configs_count > 0)
        return OK;

    /* The slot is new. A blank node, which belongs to no cluster yet, does not store its first configuration. */
    if (run->boot.last != 0) {
        return boot_fault(group->slot, ERR_CORRUPT, "there is no configuration, but a log that ends", run->boot.last,
                          why);
    }
    run->configs = alloc_zero(sizeof(struct raft_config_at));
    run->configs_count = 1;
    members_first_config(node, group->slot, &run->configs[0].config);
    if (!members_is_blank(node))
        boot_put_config(group, &run->configs[0], batch);
    return OK;
}

/* Reads the slot's install marker, if there is one, so that an unfinished install can resume. A removed replica has
 * such a marker too. */
static enum err boot_marker(struct node *node, slot_id slot, struct boot_run *run, struct why *why)
{
    struct bytes bytes;
    enum err err = store_get_slot_value(node->store, NULL, slot, STORE_SLOT_INSTALLING, &run->value, &bytes);
    if (err == ERR_NOT_FOUND || (err == OK && bytes.len == 0))
        return OK;

    struct marker marker;
    if (err == OK)
        err = marker_decode(bytes, &marker, why);
    else
        err = boot_fault(slot, err, "cannot read the marker of an unfinished install", 0, why);
    if (err != OK)
        return err;

    run->boot.install = marker.install;
    run->is_removed = marker_is_removed(&marker);
    receiver_boot(node_group(node, slot), &marker);
    return OK;
}

/* Restores the quarantine of the replica. A quarantine survives restarts until an install has replaced the rows. */
static enum err boot_quarantine(struct node *node, slot_id slot, struct boot_run *run, struct why *why)
{
    struct bytes bytes;
    enum err err = store_get_slot_value(node->store, NULL, slot, STORE_SLOT_QUARANTINE, &run->value, &bytes);
    if (err == ERR_NOT_FOUND || (err == OK && bytes.len == 0))
        return OK;
    if (err != OK)
        return boot_fault(slot, err, "cannot read the quarantine mark", 0, why);

    struct group *group = node_group(node, slot);
    run->boot.quarantined = true;
    atomic_store(&group->is_diverged, true);
    log_warn("node", "this replica is quarantined: it refuses requests until a full copy replaces its data", "slot=%u",
             slot);
    return OK;
}

/* Sets group->is_restored if the store has the mark that a restore from a backup leaves. */
static enum err boot_restored(struct node *node, struct group *group, struct boot_run *run, struct why *why)
{
    struct bytes bytes;
    enum err err = store_get_slot_value(node->store, NULL, group->slot, STORE_SLOT_RESTORED, &run->value, &bytes);
    group->is_restored = err == OK;
    if (err != OK && err != ERR_NOT_FOUND)
        return boot_fault(group->slot, err, "cannot read the mark of a restore", 0, why);
    return OK;
}

/* Reads the stored flag that says that the log may have lost entries. Normally only a full install clears the flag.
 * The only voter of a slot cannot get an install, so it clears the flag here and relies on the promise file to
 * detect lost entries. It keeps the flag if the promise file was lost too: then nothing shows how long the log was. */
static enum err boot_suspect(struct node *node, slot_id slot, struct boot_run *run, struct store_batch *batch,
                             struct why *why)
{
    assert(run->configs_count > 0);

    bool is_suspect = false, is_lost = false;
    enum err err = store_get_suspect(node->store, slot, &is_suspect);
    if (err == OK && is_suspect)
        err = store_get_promises_lost(node->store, slot, &is_lost);
    if (err != OK)
        return boot_fault(slot, err, "cannot read whether the log is complete", 0, why);

    const struct raft_config *config = &run->configs[run->configs_count - 1].config;
    bool is_only_voter = config->voters_count == 1 && config->voters[0] == node->options.id;
    if (is_suspect && !is_lost && is_only_voter)
        store_put_slot_value(batch, slot, STORE_SLOT_SUSPECT, BYTES_NONE);
    else
        run->boot.suspect_log |= is_suspect;
    return OK;
}

/* Reads the slot's term, vote, applied index, log bounds and markers, and its row of the promise file. Fails if the
 * log and the applied rows do not fit together. */
static enum err boot_bounds(struct node *node, slot_id slot, struct boot_run *run, struct why *why)
{
    struct raftlog_state hard = {0};
    enum err err = store_get_hard_state(node->store, slot, &hard);
    if (err != OK && err != ERR_NOT_FOUND)
        return boot_fault(slot, err, "cannot read term and vote", 0, why);

    struct row_applied applied = {0};
    struct raft_boot *boot = &run->boot;
    err = store_get_applied(node->store, NULL, slot, &applied);
    if (err == OK)
        err = store_log_bounds(node->store, slot, &boot->base.index, &boot->base.term, &boot->last);
    if (err != OK)
        return boot_fault(slot, err, "cannot read the bounds of the log", 0, why);

    err = boot_marker(node, slot, run, why);
    if (err == OK)
        err = boot_quarantine(node, slot, run, why);
    if (err != OK)
        return err;

    boot->term = hard.term;
    boot->vote = hard.vote;
    boot->commit = hard.commit;
    boot->applied = applied.index;

    /* The applied index must lie within the log. Only an unfinished full install may have a lower one, because it
     * replaces all rows anyway. */
    if (applied.index > boot->last)
        return boot_fault(slot, ERR_LOG_TOO_SHORT, "the log ends before the applied index", boot->last, why);
    if (applied.index < boot->base.index && boot->install.kind != RAFT_FULL)
        return why_set(why, ERR_LOG_TOO_SHORT,
                       "slot %u: the disk has lost the rows up to index %" PRIu64
                       ", at which the log begins: if the other nodes serve, move the data directory aside and "
                       "start again; otherwise use 'lethed restore'",
                       slot, boot->base.index);

    /* The core compares these values with its log, to notice lost votes and entries (R19). */
    struct promise_row promise;
    promise_get(store_promise(node->store), slot, &promise);
    boot->promised_term = promise.term;
    boot->promised_vote = promise.vote;
    boot->promised_last = (struct raft_pos){promise.last_term, promise.last_index};
    return OK;
}

static enum replica_state stored_state(const struct boot_run *run)
{
    if (run->boot.install.kind != RAFT_INSTALL_NONE)
        return run->is_removed ? REPLICA_REMOVED : REPLICA_INTERRUPTED;
    return run->boot.quarantined ? REPLICA_QUARANTINED : REPLICA_NORMAL;
}

/* Creates the group's Raft core from what has been read, and copies the state of the core to the group. */
static void boot_raft(struct node *node, struct group *group, const struct node_boot *boot, struct boot_run *run)
{
    assert(group->raft == NULL);
    assert(run->configs_count > 0);

    struct raft_options options;
    const struct store_identity *identity = store_identity(node->store);
    raft_options_init(&options, group->slot, node->options.id, identity->boot);
    /* Rounded up, so that the leader also considers a node low on space when the node itself does. */
    options.disk_low_mb = space_low_mb(&node->options);
    options.unapplied_max_bytes = node->options.buffer_bytes;
    if (boot->limits != NULL) {
        struct raft_options own = options;
        options = *boot->limits;
        options.slot = own.slot;
        options.self = own.self;
        options.boot = own.boot;
        options.seed = own.seed;
    }
    options.lazy_commit = true; /* ready_report_commits sends the commit index */
    options.seed ^= node->world.random_u64(node->world.arg);

    run->boot.trail = run->trail;
    run->boot.trail_count = run->trail_count;
    run->boot.sizes = run->sizes;
    run->boot.configs = run->configs;
    run->boot.configs_count = run->configs_count;
    group->raft = raft_new(&options, &run->boot);

    struct raft_status status;
    raft_status(group->raft, &status);
    group->base = status.base;
    group->last = status.last;
    group->term = status.term;
    group->vote = status.vote;
    group->commit = status.commit;
    group->last_at_start = status.last.index;
    group->applying = group->applied = run->boot.applied;
    notifications_applied(group);
    group->durable_seq = status.durable_seq;
    group->role = status.role;
    group->leader = status.leader;
    group_set_voters(group, &status.config);

    if (status.amnesia) {
        log_warn("node",
                 "the disk lost acknowledged log entries, this replica does not vote until it has "
                 "them again",
                 "slot=%u last=%" PRIu64 " promised=%" PRIu64, group->slot, status.last.index,
                 run->boot.promised_last.index);
    }
}

/* Reads one slot from the store, and starts its Raft core. Adds the rows that must be written to batch. */
static enum err boot_group(struct node *node, struct group *group, const struct node_boot *boot,
                           struct store_batch *batch, struct why *why)
{
    struct boot_run run = {0};
    store_value_init(&run.value);

    /* The order matters: boot_sizes may shorten the log and finds the configurations in it, boot_configs may move
     * the base of the log, and boot_trail needs the final bounds. */
    enum err err = boot_bounds(node, group->slot, &run, why);
    if (err == OK && group->state == REPLICA_REMOVING && !run.is_removed)
        err = why_set(why, ERR_CORRUPT, "slot %u: the disk has lost the marker of the removed replica", group->slot);
    if (err == OK)
        err = boot_sizes(node, group->slot, &run, why);
    if (err == OK)
        err = boot_configs(node, group, &run, batch, why);
    if (err == OK)
        err = boot_suspect(node, group->slot, &run, batch, why);
    if (err == OK)
        err = boot_restored(node, group, &run, why);
    if (err == OK)
        err = boot_trail(node, group->slot, &run, why);

    if (err == OK) {
        boot_raft(node, group, boot, &run);
        if (group->state == REPLICA_REMOVING)
            replica_enter(group, REPLICA_REMOVED);
        else /* at startup there is no previous state, so replica_enter has no transition to check */
            group->state = stored_state(&run);

        /* The only member need not wait for an election timeout. */
        if (group_is_alone(group))
            raft_campaign(group->raft);
        group_dirty(group);
        group_touch(group);
    }

    store_value_done(&run.value);
    free(run.trail);
    free(run.sizes);
    free(run.configs);
    free(run.later);
    return err;
}

/* Implements node->boot_again: discards the group's Raft core, and creates a new one from the store. */
static enum err boot_again(struct group *group, struct why *why)
{
    struct node *node = group->node;
    list_remove(&group->dirty);
    group_release_payloads(group);
    raft_free(group->raft);
    group->raft = NULL;

    node->tail_bytes -= group->tail.bytes;
    tail_done(&group->tail);
    group->tail = (struct group_log_tail){0};
    group->config_rows_count = 0;
    group_log_reset(group);
    group->may_lead = RAFT_LEAD_YES;
    group->free_mb = 0;
    atomic_store(&group->is_diverged, false);

    struct store_batch *batch = store_batch_new(node->store);
    enum err err = boot_group(node, group, &node->driver->boot, batch, why);
    if (err == OK && store_batch_count(batch) > 0) {
        /* The batch can have the first configuration, which must be durable before the first log entry is. */
        err = store_write(node->store, batch, true, why);
    }
    store_batch_free(batch);
    return err;
}

enum err boot_groups(struct node *node, const struct node_boot *boot, struct why *why)
{
    node->boot_again = boot_again;

    struct store_batch *batch = store_batch_new(node->store);
    enum err err = OK;
    for (slot_id i = 0; i < node->groups_count && err == OK; i++)
        err = boot_group(node, &node->groups[i], boot, batch, why);

    if (err == OK && store_batch_count(batch) > 0)
        err = store_write(node->store, batch, true, why);
    store_batch_free(batch);
    return err;
}
