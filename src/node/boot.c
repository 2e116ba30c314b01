/* SPDX-License-Identifier: Apache-2.0 */
/* Creates the Raft core of each slot from the store when the node starts. It checks the log without reading all of
 * it:
 *   - It finds the terms by binary search, because terms never decrease along a log.
 *   - It reads each entry above the applied index. These entries must be consecutive and intact.
 *   - The core compares the end of the log with the promise file (rule R19 in src/raft/README.md).
 *
 * If an entry is missing or damaged and the cluster has other nodes, the replica starts in amnesia. A cluster of one
 * node refuses to start. */
#include <stdlib.h>

#include "base/alloc.h"
#include "wire/marker.h"
#include "node/disk/space.h"
#include "node/internal.h"
#include "node/notifications/notifications.h"
#include "node/state/node_state.h"
#include "sys/log.h"
#include "wire/config.h"

/* What has been read from the store for one slot. The arrays are owned; create_core passes them to the Raft core. */
struct loaded_slot {
    struct raft_boot boot;
    struct raft_trail_run *term_starts; /* the first index of each term in the log */
    uint32_t term_starts_count, term_starts_capacity;
    uint32_t *unapplied_sizes; /* payload sizes of the entries that are not applied yet */
    uint32_t unapplied_sizes_count, unapplied_sizes_capacity;
    struct raft_config_at *configs;
    uint32_t configs_count, configs_capacity;
    struct raft_config_at *unapplied_configs; /* configurations in log entries that are not applied yet */
    uint32_t unapplied_configs_count, unapplied_configs_capacity;
    bool is_removed; /* boot.install is the marker of a removed replica */
    struct store_value read_buffer;
};

static enum err slot_error(slot_id slot, enum err err, const char *what, uint64_t index, struct why *why)
{
    return why_set(why, err, "slot %u: %s at index %" PRIu64 ": %s", slot, what, index, err_sentence(err));
}

/* Reads the term of the log entry at `index`. The entry must exist, so a missing one counts as damage. */
static enum err read_term(struct node *node, slot_id slot, raft_index index, struct loaded_slot *loaded, raft_term *ret,
                          struct why *why)
{
    struct raftlog_entry row;
    enum err err = store_get_entry(node->store, slot, index, &loaded->read_buffer, &row);
    if (err != OK)
        return slot_error(slot, err == ERR_NOT_FOUND ? ERR_CORRUPT : err, "no readable log entry", index, why);

    *ret = row.term;
    return OK;
}

/* Finds the index of the last entry of `term` in the range [first, last]. The entry at `first` has that term. `loaded`
 * only provides the buffer for the reads. */
static enum err find_term_end(struct node *node, slot_id slot, raft_index first, raft_term term, raft_index last,
                              struct loaded_slot *loaded, raft_index *ret, struct why *why)
{
    assert(first <= last);

    raft_index low = first, high = last; /* the entry at low has `term`; the result is in [low, high] */
    raft_term middle_term = 0;
    while (low < high) {
        /* Try the last entry first, because the rest of the log usually has one term. Then bisect, rounding up so that
         * `low = middle` always makes progress. */
        bool is_first_try = low == first && high == last;
        raft_index middle = is_first_try ? last : low + (high - low + 1) / 2;
        enum err err = read_term(node, slot, middle, loaded, &middle_term, why);
        if (err != OK)
            return err;
        if (middle_term == term)
            low = middle;
        else
            high = middle - 1;
    }

    *ret = low;
    return OK;
}

static enum err find_term_starts(struct node *node, slot_id slot, struct loaded_slot *loaded, struct why *why)
{
    raft_index term_start = loaded->boot.base.index + 1;
    while (term_start <= loaded->boot.last) {
        raft_term term = 0;
        raft_index term_end = term_start;
        enum err err = read_term(node, slot, term_start, loaded, &term, why);
        if (err == OK)
            err = find_term_end(node, slot, term_start, term, loaded->boot.last, loaded, &term_end, why);
        if (err != OK)
            return err;

        loaded->term_starts = alloc_grow(loaded->term_starts, loaded->term_starts_count, &loaded->term_starts_capacity,
                                         sizeof(struct raft_trail_run));
        loaded->term_starts[loaded->term_starts_count++] = (struct raft_trail_run){term, term_start};
        term_start = term_end + 1;
    }
    return OK;
}

/* Returns the last log index that needs no applying: the entries up to it are applied, or have left the log. */
static raft_index last_applied_or_base(const struct loaded_slot *loaded)
{
    return MAX(loaded->boot.applied, loaded->boot.base.index);
}

/* If the entry, which is not applied yet, is a Raft configuration, decodes it and adds it to loaded->unapplied_configs.
 * After an error the added element is invalid, and the caller must discard `loaded`. */
static enum err collect_if_config(struct loaded_slot *loaded, const struct raftlog_entry *entry, struct why *why)
{
    if (entry->kind != RAFT_ENTRY_CONFIG)
        return OK;

    struct raft_config_at at = {.pos = {entry->term, entry->index}};
    enum err err = wire_config_decode(entry->payload, &at.config, why);
    loaded->unapplied_configs = alloc_grow(loaded->unapplied_configs, loaded->unapplied_configs_count,
                                           &loaded->unapplied_configs_capacity, sizeof(at));
    loaded->unapplied_configs[loaded->unapplied_configs_count++] = at;
    return err;
}

/* Reads the entries above the applied index, and records their sizes and the configurations among them. If an entry is
 * missing or damaged, the log is treated as ending before that entry, and the replica starts in amnesia
 * (boot.suspect_log). In a cluster of one node, such an entry is an error. */
static enum err read_unapplied_entries(struct node *node, slot_id slot, struct loaded_slot *loaded, struct why *why)
{
    raft_index next_index = last_applied_or_base(loaded) + 1;
    raft_index last_index = loaded->boot.last;
    struct store_iter *iter = store_iter_entries(node->store, slot, next_index, last_index);
    enum err decode_err = OK;
    while (decode_err == OK && store_iter_next(iter)) {
        const struct raftlog_entry *row = store_iter_entry(iter);
        decode_err = collect_if_config(loaded, row, why);
        loaded->unapplied_sizes = alloc_grow(loaded->unapplied_sizes, loaded->unapplied_sizes_count,
                                             &loaded->unapplied_sizes_capacity, sizeof(uint32_t));
        loaded->unapplied_sizes[loaded->unapplied_sizes_count++] = (uint32_t)row->payload.len;
        next_index++;
    }
    enum err err = store_iter_done(iter);

    if (decode_err != OK)
        return why_wrap(why, "slot %u: a configuration in its log", slot);
    bool has_read_all = err == OK && next_index == last_index + 1;
    if (has_read_all)
        return OK;

    /* The entry at next_index cannot be read. If it is damaged or missing, the leader can send it again, so the node
     * starts with a shorter log. That does not help against a failing disk, or in a cluster of one node. */
    if (err != OK && err != ERR_CORRUPT)
        return slot_error(slot, err, "cannot read the log", next_index, why);
    if (members_is_single(node))
        return slot_error(slot, ERR_CORRUPT, "a log entry is missing or damaged", next_index, why);

    log_error("node", "a log entry is missing or damaged, this replica does not vote until it is up to date",
              "slot=%u index=%" PRIu64, slot, next_index);
    loaded->boot.suspect_log = true;
    loaded->boot.last = next_index - 1;
    return OK;
}

static void add_config(struct loaded_slot *loaded, const struct raft_config_at *at)
{
    loaded->configs =
        alloc_grow(loaded->configs, loaded->configs_count, &loaded->configs_capacity, sizeof(struct raft_config_at));
    loaded->configs[loaded->configs_count++] = *at;
}

/* Loads the slot's applied Raft configurations into loaded->configs. A configuration begins as a log entry. The store
 * also keeps it in a row under the entry's index, because old entries leave the log. */
static enum err read_config_rows(struct group *group, struct loaded_slot *loaded, struct store_batch *batch,
                                 struct why *why)
{
    struct store_iter *iter = store_iter_configs(group->node->store, group->slot);
    enum err decode_err = OK;
    while (decode_err == OK && store_iter_next(iter)) {
        struct raft_config_at at;
        at.pos.index = store_iter_number(iter);

        /* The entry of this row is not applied yet, so after a crash the row may not match the log. Remove the row.
         * load_configs writes it again if the log has the entry. */
        if (at.pos.index > last_applied_or_base(loaded)) {
            store_remove_config(batch, group->slot, at.pos.index);
            continue;
        }

        decode_err = wire_config_decode(store_iter_config(iter, &at.pos.term), &at.config, why);
        /* No need to check decode_err first: after an error the slot does not start, and nothing uses `at`. */
        add_config(loaded, &at);
        group_add_config_row(group, at.pos.index);
    }
    enum err err = store_iter_done(iter);

    if (decode_err != OK)
        return why_wrap(why, "slot %u: its configuration", group->slot);
    return err == OK ? OK : slot_error(group->slot, err, "cannot read the configurations", /* index */ 0, why);
}

static void put_config_row(struct group *group, const struct raft_config_at *at, struct store_batch *batch)
{
    struct buf encoded = BUF_INIT;
    wire_config_encode(&encoded, &at->config);
    store_put_config(batch, group->slot, at->pos.index, at->pos.term, buf_bytes(&encoded));
    buf_done(&encoded);
    group_add_config_row(group, at->pos.index);
}

/* Gives a slot without a Raft configuration the first one of the cluster. Only a new slot has none, so its log must be
 * empty. The exception is a restored slot of a blank node, whose log begins far above 0. */
static enum err add_first_config(struct node *node, struct group *group, struct loaded_slot *loaded,
                                 struct store_batch *batch, struct why *why)
{
    if (loaded->boot.last != 0 && !members_is_blank(node)) {
        return slot_error(group->slot, ERR_CORRUPT, "there is no configuration, but a log that ends", loaded->boot.last,
                          why);
    }

    loaded->configs = alloc_zero(sizeof(struct raft_config_at));
    loaded->configs_count = 1;
    loaded->configs[0].pos = loaded->boot.base;
    members_first_config(node, group->slot, &loaded->configs[0].config);

    /* A blank node belongs to no cluster yet, so its configuration is provisional and is not stored. */
    if (!members_is_blank(node))
        put_config_row(group, &loaded->configs[0], batch);
    return OK;
}

/* Collects the slot's Raft configurations in loaded->configs, oldest first. Applied configurations are read from their
 * rows, and the others from the log. Adds any corrections of the rows to batch. */
static enum err load_configs(struct node *node, struct group *group, struct loaded_slot *loaded,
                             struct store_batch *batch, struct why *why)
{
    enum err err = read_config_rows(group, loaded, batch, why);
    if (err != OK)
        return err;

    /* read_config_rows has removed the rows of unapplied configurations, which a crash may have left different from the
     * log. Write them again from the log's entries, which read_unapplied_entries has decoded. */
    for (uint32_t i = 0; i < loaded->unapplied_configs_count; i++) {
        add_config(loaded, &loaded->unapplied_configs[i]);
        put_config_row(group, &loaded->unapplied_configs[i], batch);
    }

    if (loaded->configs_count == 0)
        return add_first_config(node, group, loaded, batch, why);

    /* The core requires configs[0] to be the configuration in effect at the base of the log. A crash during a log
     * compaction can break that: the old configurations are removed, but the base has not advanced yet. For example,
     * the base is still 10, and the oldest remaining configuration has index 50. Then advance the base to 50, provided
     * that the entries up to there are applied. */
    struct raft_pos oldest = loaded->configs[0].pos;
    if (oldest.index > loaded->boot.base.index && oldest.index <= loaded->boot.applied)
        loaded->boot.base = oldest;
    return OK;
}

/* Reads the slot's install marker into `loaded`, if there is one. It stands for an unfinished install, or for a removed
 * replica (marker_is_removed). */
static enum err read_install_marker(struct node *node, slot_id slot, struct loaded_slot *loaded, struct why *why)
{
    struct bytes bytes;
    enum err err = store_get_slot_value(node->store, /* snapshot */ NULL, slot, STORE_SLOT_INSTALLING,
                                        &loaded->read_buffer, &bytes);
    if (err == ERR_NOT_FOUND || (err == OK && bytes.len == 0)) /* an empty value counts as no row */
        return OK;

    if (err != OK)
        return slot_error(slot, err, "cannot read the marker of an unfinished install", /* index */ 0, why);

    struct marker marker;
    err = marker_decode(bytes, &marker, why);
    if (err != OK)
        return err;

    loaded->boot.install = marker.install;
    loaded->is_removed = marker_is_removed(&marker);
    receiver_boot(node_group(node, slot), &marker);
    return OK;
}

/* Reads whether the replica was quarantined before the restart. A quarantine lasts until an install has replaced the
 * rows. */
static enum err read_quarantine_mark(struct node *node, slot_id slot, struct loaded_slot *loaded, struct why *why)
{
    struct bytes bytes;
    enum err err = store_get_slot_value(node->store, /* snapshot */ NULL, slot, STORE_SLOT_QUARANTINE,
                                        &loaded->read_buffer, &bytes);
    if (err == ERR_NOT_FOUND || (err == OK && bytes.len == 0)) /* an empty value counts as no row */
        return OK;
    if (err != OK)
        return slot_error(slot, err, "cannot read the quarantine mark", /* index */ 0, why);

    struct group *group = node_group(node, slot);
    loaded->boot.quarantined = true;
    atomic_store(&group->is_diverged, true); /* keeps the alarm `diverged` active */
    log_warn("node", "this replica is quarantined: it refuses requests until a full copy replaces its data", "slot=%u",
             slot);
    return OK;
}

/* Makes the replica start in amnesia (boot.suspect_log) if the store has flagged the slot as suspect. The store does so
 * when the log may have lost entries, for example in a power cut. Normally only a full install clears the flag. */
static enum err handle_suspect_flag(struct node *node, slot_id slot, struct loaded_slot *loaded,
                                    struct store_batch *batch, struct why *why)
{
    assert(loaded->configs_count > 0);

    bool is_suspect = false, are_promises_lost = false;
    enum err err = store_get_suspect(node->store, slot, &is_suspect);
    if (err == OK && is_suspect)
        err = store_get_promises_lost(node->store, slot, &are_promises_lost);
    if (err != OK)
        return slot_error(slot, err, "cannot read whether the log is complete", /* index */ 0, why);

    /* If this node is the slot's only voter, no leader can send it an install, so the flag would block the slot
     * forever. Clear the flag in that case. The core still notices lost entries, because it compares the log with the
     * promise file. Without that file a loss would go unnoticed, so then the slot must stay blocked. */
    const struct raft_config *config = &loaded->configs[loaded->configs_count - 1].config;
    bool is_only_voter = config->voters_count == 1 && config->voters[0] == node->options.id;
    if (is_suspect && !are_promises_lost && is_only_voter)
        store_put_slot_value(batch, slot, STORE_SLOT_SUSPECT, BYTES_NONE); /* an empty value clears the flag */
    else
        loaded->boot.suspect_log |= is_suspect;
    return OK;
}

/* Fills loaded->boot with the slot's stored Raft state: term, vote, applied index, bounds of the log, promises, and any
 * unfinished install or quarantine. Fails if the applied index lies outside the log. */
static enum err read_slot_state(struct node *node, slot_id slot, struct loaded_slot *loaded, struct why *why)
{
    struct raftlog_state hard_state = {0};
    enum err err = store_get_hard_state(node->store, slot, &hard_state);
    if (err != OK && err != ERR_NOT_FOUND)
        return slot_error(slot, err, "cannot read term and vote", /* index */ 0, why);

    struct row_applied applied = {0};
    struct raft_boot *boot = &loaded->boot;
    err = store_get_applied(node->store, /* snapshot */ NULL, slot, &applied);
    if (err == OK)
        err = store_log_bounds(node->store, slot, &boot->base.index, &boot->base.term, &boot->last);
    if (err != OK)
        return slot_error(slot, err, "cannot read the bounds of the log", /* index */ 0, why);

    err = read_install_marker(node, slot, loaded, why);
    if (err == OK)
        err = read_quarantine_mark(node, slot, loaded, why);
    if (err != OK)
        return err;

    boot->term = hard_state.term;
    boot->vote = hard_state.vote;
    boot->commit = hard_state.commit;
    boot->applied = applied.index;

    /* Applying continues with the entry after the applied index, so that index must lie between the base and the end of
     * the log. During an unfinished full install it may lie before the base, because the install replaces all rows
     * anyway. */
    if (applied.index > boot->last)
        return slot_error(slot, ERR_LOG_TOO_SHORT, "the log ends before the applied index", boot->last, why);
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

/* Returns the state in which the replica starts, according to the markers that were found in the store. */
static enum replica_state stored_state(const struct loaded_slot *loaded)
{
    if (loaded->boot.install.kind != RAFT_INSTALL_NONE)
        return loaded->is_removed ? REPLICA_REMOVED : REPLICA_INTERRUPTED;
    return loaded->boot.quarantined ? REPLICA_QUARANTINED : REPLICA_NORMAL;
}

/* Creates the group's Raft core from what has been read, and copies the state of the core to the group. */
static void create_core(struct node *node, struct group *group, const struct node_boot *startup,
                        struct loaded_slot *loaded)
{
    assert(group->raft == NULL);
    assert(loaded->configs_count > 0);

    struct raft_options options;
    const struct store_identity *identity = store_identity(node->store);
    raft_options_init(&options, group->slot, node->options.id, /* start counter */ identity->boot);
    options.disk_low_mb = space_low_mb(&node->options);
    options.unapplied_max_bytes = node->options.buffer_bytes;

    /* Tests may supply a complete set of Raft options in startup->limits. That set is the same for all cores, so keep
     * the four fields that are specific to this one. */
    if (startup->limits != NULL) {
        struct raft_options defaults = options;
        options = *startup->limits;
        options.slot = defaults.slot;
        options.self = defaults.self;
        options.boot = defaults.boot;
        options.seed = defaults.seed;
    }
    options.lazy_commit = true; /* the node decides when followers learn the commit index (ready_report_commits) */
    options.seed ^= node->world.random_u64(node->world.arg); /* for the random election timeouts */

    loaded->boot.trail = loaded->term_starts;
    loaded->boot.trail_count = loaded->term_starts_count;
    loaded->boot.sizes = loaded->unapplied_sizes;
    loaded->boot.configs = loaded->configs;
    loaded->boot.configs_count = loaded->configs_count;
    group->raft = raft_new(&options, &loaded->boot);

    /* Keep a copy of the core's initial state in the group. ready.c updates that copy from now on. */
    struct raft_status status;
    raft_status(group->raft, &status);
    group->base = status.base;
    group->last = status.last;
    group->term = status.term;
    group->vote = status.vote;
    group->commit = status.commit;
    group->last_at_start = status.last.index;
    group->applying = group->applied = loaded->boot.applied;
    notifications_applied(group);
    group->durable_seq = status.durable_seq;
    group->role = status.role;
    group->leader = status.leader;
    group_update_reliance(group, &status.config);

    if (status.amnesia) {
        log_warn("node",
                 "the disk lost acknowledged log entries, this replica does not vote until it has "
                 "them again",
                 "slot=%u last=%" PRIu64 " promised=%" PRIu64, group->slot, status.last.index,
                 loaded->boot.promised_last.index);
    }
}

/* Reads one slot from the store, and starts its Raft core. Adds any corrections of the stored state to batch, which the
 * caller must write.
 *
 * Normally this runs at startup. It also runs after this node has deleted its replica of the slot, to give the group a
 * fresh core. In that case, group->state is REPLICA_REMOVING, and the store must have the marker that records the
 * deletion (loaded.is_removed). */
static enum err boot_group(struct node *node, struct group *group, const struct node_boot *startup,
                           struct store_batch *batch, struct why *why)
{
    struct loaded_slot loaded = {0};
    store_value_init(&loaded.read_buffer);

    /* The order matters: read_unapplied_entries may shorten the log and finds the configurations in it, load_configs
     * may move the base of the log, and find_term_starts needs the final bounds. */
    enum err err = read_slot_state(node, group->slot, &loaded, why);
    if (err == OK && group->state == REPLICA_REMOVING && !loaded.is_removed)
        err = why_set(why, ERR_CORRUPT, "slot %u: the disk has lost the marker of the removed replica", group->slot);
    if (err == OK)
        err = read_unapplied_entries(node, group->slot, &loaded, why);
    if (err == OK)
        err = load_configs(node, group, &loaded, batch, why);
    if (err == OK)
        err = handle_suspect_flag(node, group->slot, &loaded, batch, why);
    if (err == OK)
        err = find_term_starts(node, group->slot, &loaded, why);

    if (err == OK) {
        create_core(node, group, startup, &loaded);

        /* replica_enter changes from one state to another. At startup the group has no state yet, so set it
         * directly. */
        if (group->state == REPLICA_REMOVING)
            replica_enter(group, REPLICA_REMOVED);
        else
            group->state = stored_state(&loaded);

        /* The only member need not wait for an election timeout. */
        if (group_is_alone(group))
            raft_campaign(group->raft);
        group_mark_dirty(group);
        group_mark_stats_stale(group);
    }

    store_value_done(&loaded.read_buffer);
    free(loaded.term_starts);
    free(loaded.unapplied_sizes);
    free(loaded.configs);
    free(loaded.unapplied_configs);
    return err;
}

/* Discards the group's Raft core, and creates a new one from the store, as a restart would. The node needs this after
 * it has removed its replica of the slot, and when a new node first learns the members of its cluster. Called through
 * node->boot_again. */
static enum err boot_again(struct group *group, struct why *why)
{
    struct node *node = group->node;

    /* Discard the old core with its pending output, and the received payloads that were kept for that output. */
    list_remove(&group->dirty);
    group_release_payloads(group);
    raft_free(group->raft);
    group->raft = NULL;

    /* Forget what the group has cached about the old log. */
    node->tail_bytes -= group->tail.bytes;
    tail_done(&group->tail);
    group->tail = (struct group_log_tail){0};
    group->config_rows_count = 0;
    group_log_reset(group);

    group->may_lead = RAFT_LEAD_YES;
    group->free_mb = 0;
    atomic_store(&group->is_diverged, false); /* boot_group sets it again if the store has a quarantine mark */

    struct store_batch *batch = store_batch_new(node->store);
    enum err err = boot_group(node, group, &node->driver->boot, batch, why);
    if (err == OK && store_batch_count(batch) > 0) {
        /* For a new slot, boot_group has put the initial list of voters into the batch. Sync it, because it must be on
         * disk before any log entry is. */
        err = store_write(node->store, batch, /* sync */ true, why);
    }
    store_batch_free(batch);
    return err;
}

enum err boot_groups(struct node *node, const struct node_boot *startup, struct why *why)
{
    node->boot_again = boot_again;

    struct store_batch *batch = store_batch_new(node->store);
    enum err err = OK;
    for (slot_id i = 0; i < node->groups_count && err == OK; i++)
        err = boot_group(node, &node->groups[i], startup, batch, why);

    if (err == OK && store_batch_count(batch) > 0)
        err = store_write(node->store, batch, /* sync */ true, why);
    store_batch_free(batch);
    return err;
}
