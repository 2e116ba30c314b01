/* SPDX-License-Identifier: Apache-2.0 */
/* Checks for the recovery of a cluster that has lost its majority: which members are lost,
 * whether all were named, and whether a recovery is necessary. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "rescue/rescue.h"

/* An empty data directory is that of no member, whatever its provisional id is. */
static bool is_source(const struct rescue_source *sources, uint32_t count, node_id id)
{
    for (uint32_t i = 0; i < count; i++)
        if (sources[i].identity.node_id == id && !cluster_identity_is_none(&sources[i].cluster))
            return true;
    return false;
}

static bool is_in(const node_id *ids, uint32_t count, node_id id)
{
    for (uint32_t i = 0; i < count; i++)
        if (ids[i] == id)
            return true;
    return false;
}

struct known {
    const struct members *table; /* the newest; may be NULL */
    node_id ids[RESCUE_NODES_MAX * 2];
    uint32_t count;
};

/* Adds a member, unless the newest table says that it was removed. */
static void know(struct known *known, node_id id)
{
    const struct members_row *row = known->table == NULL ? NULL : members_find(known->table, id);
    bool is_removed = row != NULL && !members_is_live(row);
    if (!is_removed && !is_in(known->ids, known->count, id) && known->count < RESCUE_NODES_MAX * 2)
        known->ids[known->count++] = id;
}

/* The members by the newest table, and by the configurations of the slots, which may be newer. */
static void find_members(const struct rescue_source *sources, uint32_t count, struct known *ret)
{
    const struct rescue_source *newest = rescue_newest_table(sources, count);
    *ret = (struct known){.table = newest == NULL ? NULL : &newest->table};
    for (uint32_t i = 0; ret->table != NULL && i < ret->table->rows_count; i++)
        know(ret, ret->table->rows[i].id);
    for (uint32_t i = 0; i < count; i++) {
        for (uint32_t slot = 0; slot < sources[i].identity.slot_count; slot++) {
            const struct raft_config *config = &sources[i].slots[slot].config;
            for (uint8_t k = 0; k < config->voters_count; k++)
                know(ret, config->voters[k]);
            for (uint8_t k = 0; k < config->voters_old_count; k++)
                know(ret, config->voters_old[k]);
        }
    }
}

static bool can_vote(const struct rescue_source *source, uint32_t slot, const node_id *voters, uint8_t voters_count)
{
    return is_in(voters, voters_count, source->identity.node_id) && !source->slots[slot].has_lost_log &&
           !cluster_identity_is_none(&source->cluster);
}

/* No replica votes for a log that is older than its own. */
static bool can_elect(const struct rescue_source *sources, uint32_t count, uint32_t slot,
                      const struct rescue_slot *leader, const node_id *voters, uint8_t voters_count)
{
    uint32_t found = 0;
    for (uint32_t i = 0; i < count; i++)
        found += can_vote(&sources[i], slot, voters, voters_count) && !rescue_is_newer(&sources[i].slots[slot], leader);
    return found > voters_count / 2u;
}

/* Whether the sources can elect a leader of the slot, by the newest configuration that any of them knows. */
static bool has_quorum(const struct rescue_source *sources, uint32_t count, uint32_t number)
{
    const struct rescue_slot *newest = NULL;
    for (uint32_t i = 0; i < count; i++) {
        const struct rescue_slot *slot = &sources[i].slots[number];
        if (slot->config.voters_count > 0 && (newest == NULL || rescue_is_newer(slot, newest)))
            newest = slot;
    }
    if (newest == NULL)
        return false;
    const struct raft_config *config = &newest->config;
    for (uint32_t i = 0; i < count; i++) {
        const struct rescue_slot *slot = &sources[i].slots[number];
        bool can_lead = (strcmp(slot->state, "ok") == 0 || strcmp(slot->state, "empty") == 0) &&
                        (can_vote(&sources[i], number, config->voters, config->voters_count) ||
                         can_vote(&sources[i], number, config->voters_old, config->voters_old_count));
        if (can_lead && can_elect(sources, count, number, slot, config->voters, config->voters_count) &&
            (config->voters_old_count == 0 ||
             can_elect(sources, count, number, slot, config->voters_old, config->voters_old_count)))
            return true;
    }
    return false;
}

static enum err refuse_unnamed(const struct known *known, node_id id, struct why *why)
{
    const struct members_row *row = known->table == NULL ? NULL : members_find(known->table, id);
    bool has_name = row != NULL && row->name[0] != '\0' && name_number(row->name) != id;
    return why_set(why, ERR_BAD_PARAMETER,
                   "node %" PRIu64 "%s%s%s is a member: name its data directory with --data-dir, or its id with --lost",
                   (uint64_t)id, has_name ? " (" : "", has_name ? row->name : "", has_name ? ")" : "");
}

enum err rescue_check_lost(const struct rescue_source *sources, uint32_t count, const node_id *lost,
                           uint32_t lost_count, struct why *why)
{
    struct known known;
    enum err err = rescue_refuse_removed(sources, count, why);
    if (err != OK)
        return err;
    for (uint32_t i = 0; i < count; i++)
        if (sources[i].is_backup)
            return why_set(why, ERR_BAD_PARAMETER,
                           "'%s' is a backup, not the data directory of a node: use 'lethed restore'", sources[i].dir);
    find_members(sources, count, &known);
    for (uint32_t i = 0; i < known.count; i++)
        if (!is_source(sources, count, known.ids[i]) && !is_in(lost, lost_count, known.ids[i]))
            return refuse_unnamed(&known, known.ids[i], why);
    for (uint32_t i = 0; i < lost_count; i++) {
        if (is_source(sources, count, lost[i]))
            return why_set(why, ERR_BAD_PARAMETER, "node %" PRIu64 " is in --lost, but its data directory is given too",
                           (uint64_t)lost[i]);
        if (!is_in(known.ids, known.count, lost[i]))
            return why_set(why, ERR_BAD_PARAMETER, "node %" PRIu64 " is in --lost, but it is not a member",
                           (uint64_t)lost[i]);
    }
    for (uint32_t slot = 0; slot < sources[0].identity.slot_count; slot++)
        if (!has_quorum(sources, count, slot))
            return OK;
    return why_set(why, ERR_CONFLICT, "these nodes are a majority of every slot: start them, and remove the lost ones");
}
