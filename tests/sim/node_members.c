/* SPDX-License-Identifier: Apache-2.0 */
/* Changes of the cluster's nodes (members=1, joiners=): handshakes like in src/net, nodes that
 * lost their disks, and checks of the member table and the configurations of slots. */
#include <stdio.h>
#include <string.h>

#include "node_clients.h"
#include "node_expect.h"
#include "node_sim.h"

enum { APART_US = 10000000 };

/* ---- the newest member table ------------------------------------------------------------------------ */
bool world_has_lost_disk(struct world *world, node_id id)
{
    const struct members *table = world_table(world);
    const struct members_row *row = table == NULL ? NULL : members_find(table, id);
    uint64_t now = world->machines[id].incarnation;
    bool ret = row != NULL && row->incarnation != 0 && row->incarnation != now;
    ret |= row != NULL && world->machines[id].history->is_rolled_back;
    ret |= members_is_live(row) && world->machines[id].is_away;
    for (node_id at = 1; at <= world->nodes && now != 0; at++)
        ret |= world->machines[at].known[id] != 0 && world->machines[at].known[id] != now;
    return ret;
}

bool world_is_member(struct world *world, node_id id)
{
    if (!world->options.has_handshakes)
        return true;
    const struct members *table = world_table(world);
    const struct members_row *row = table == NULL ? NULL : members_find(table, id);
    return row != NULL && members_is_live(row) && !world_has_lost_disk(world, id);
}

static bool has_id(const node_id *ids, uint8_t count, node_id id)
{
    for (uint8_t i = 0; i < count; i++)
        if (ids[i] == id)
            return true;
    return false;
}

bool world_is_in_slot(const struct raft_config *config, node_id id)
{
    return has_id(config->voters, config->voters_count, id) ||
           has_id(config->voters_old, config->voters_old_count, id) ||
           has_id(config->learners, config->learners_count, id);
}

bool world_lacks_member(struct world *world, slot_id slot)
{
    struct raft_status status;
    node_id leader = world_leader(world, slot);
    if (leader == 0)
        return false;
    node_group_status(world->machines[leader].node, slot, &status);
    for (node_id id = 1; id <= world->nodes; id++)
        if (world_is_in_slot(&status.config, id) && world_has_lost_disk(world, id))
            return true;
    return false;
}

bool world_awaits_member(struct world *world, slot_id slot)
{
    const struct members *table = world->options.has_handshakes ? world_table(world) : NULL;
    struct raft_status status;
    node_id leader = world_leader(world, slot);
    if (table == NULL || slot >= table->replica_sets_count || leader == 0)
        return false;
    node_group_status(world->machines[leader].node, slot, &status);
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        bool is_wanted = members_has(&table->replica_sets[slot], row->id);
        if (is_wanted && !has_id(status.config.voters, status.config.voters_count, row->id) &&
            world_has_lost_disk(world, row->id))
            return true;
    }
    return false;
}

/* I75. The voters become those of the table (world_is_settled), so the table must have the right number. */
void check_replica_count(struct world *world, const struct members *table)
{
    uint32_t holders = 0, before = world->sim->replicas;
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        holders += row->state == MEMBERS_ACTIVE || row->state == MEMBERS_DRAINING;
    }
    for (slot_id slot = 0; slot < table->replica_sets_count; slot++)
        if (table->replica_sets[slot].count != MIN(holders, table->replica_count))
            world_fail(world, "I75: slot %u has %u of %u replicas, and %u nodes can hold one", slot,
                       table->replica_sets[slot].count, table->replica_count, holders);
    world->sim->replicas = MIN(holders, table->replica_count);
    if (before != 0 && before != world->sim->replicas && table->operation.replica_count != 0) {
        tally_add(&world->sim->events,
                  table->operation.state == MEMBERS_OPERATION_CANCELLED ? "REPLICAS_CANCELLED"
                  : before < world->sim->replicas                       ? "MORE_REPLICAS"
                                                                        : "FEWER_REPLICAS",
                  1);
    }
}

/* Whether the slot keeps a majority without any one zone. A node without a zone is a zone of its own. */
static bool survives_each_zone(struct world *world, const struct members_replica_set *replica_set)
{
    for (uint8_t i = 0; i < replica_set->count; i++) {
        const char *zone = world->machines[replica_set->ids[i]].zone;
        uint32_t left = 0;
        for (uint8_t k = 0; k < replica_set->count; k++)
            left += k != i && (zone[0] == '\0' || strcmp(world->machines[replica_set->ids[k]].zone, zone) != 0);
        if (left <= replica_set->count / 2u)
            return false;
    }
    return true;
}

/* I116. Tries all sets of active members, to see whether a better one exists. */
static bool should_span_zones(struct world *world, const struct members *table,
                              const struct members_replica_set *replica_set)
{
    if (survives_each_zone(world, replica_set))
        return false;
    for (uint32_t i = 0; i < table->rows_count; i++)
        if (members_is_live(&table->rows[i]) && world_has_lost_disk(world, table->rows[i].id))
            return false;

    for (unsigned ids = 0; ids < 1u << world->nodes; ids++) {
        struct members_replica_set other = {0};
        for (node_id id = 1; id <= world->nodes; id++) {
            const struct members_row *row = members_find(table, id);
            if ((ids >> (id - 1) & 1) != 0 && row != NULL && row->state == MEMBERS_ACTIVE)
                other.ids[other.count++] = id;
        }
        if (other.count == replica_set->count && survives_each_zone(world, &other))
            return true;
    }
    return false;
}

bool world_is_settled(struct world *world, slot_id slot, const struct raft_status *leader)
{
    const struct members *table = world->options.has_handshakes ? world_table(world) : NULL;
    if (table == NULL || (table->revision == 0 && world->sim->spares == 0) || slot >= table->replica_sets_count)
        return true;
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        bool has_majority = table->replica_sets[slot].count > 2; /* without the lost node; its replacement needs that */
        if (members_is_live(row) && world_has_lost_disk(world, row->id) &&
            !(has_majority && world_heals_itself(world, table, row)))
            return true;
    }
    for (uint32_t i = 0; i < table->rows_count; i++)
        if (table->rows[i].state == MEMBERS_LEAVING ||
            (members_is_live(&table->rows[i]) && world->machines[table->rows[i].id].is_away))
            return false;
    const struct members_replica_set *replica_set = &table->replica_sets[slot];
    if (should_span_zones(world, table, replica_set))
        return false;
    const struct raft_config *config = &leader->config;
    return !leader->config_pending && config->voters_old_count == 0 && config->voters_count == replica_set->count &&
           memcmp(config->voters, replica_set->ids, replica_set->count * sizeof(replica_set->ids[0])) == 0;
}

static uint32_t load_of(const struct members *table, node_id id)
{
    uint32_t ret = 0;
    for (slot_id slot = 0; slot < table->replica_sets_count; slot++)
        ret += members_has(&table->replica_sets[slot], id);
    return ret;
}

/* Counts the other nodes of the set that are in the zone of node `id`. */
static uint32_t count_neighbours(const struct members *table, const struct members_replica_set *replica_set, node_id id,
                                 node_id without)
{
    const char *zone = members_find(table, id)->zone;
    uint32_t ret = 0;
    for (uint8_t i = 0; i < replica_set->count && zone[0] != '\0'; i++)
        ret += replica_set->ids[i] != without && strcmp(members_find(table, replica_set->ids[i])->zone, zone) == 0;
    return ret;
}

/* Whether one move of the slot would make the load more even, at no cost to its spread over the zones. */
static bool should_move(const struct members *table, const struct members_replica_set *replica_set)
{
    for (uint8_t i = 0; i < replica_set->count; i++) {
        node_id from = replica_set->ids[i];
        for (const struct members_row *to = table->rows; to < table->rows + table->rows_count; to++)
            if (to->state == MEMBERS_ACTIVE && !members_has(replica_set, to->id) &&
                load_of(table, to->id) + 2 <= load_of(table, from) &&
                count_neighbours(table, replica_set, to->id, from) <= count_neighbours(table, replica_set, from, from))
                return true;
    }
    return false;
}

/* Whether a member's status shows other voters than the slot's replica set. */
static bool is_misreported(struct world *world, const struct members *table, slot_id slot)
{
    const struct members_replica_set *replica_set = &table->replica_sets[slot];
    for (node_id id = 1; id <= world->nodes; id++) {
        struct node_slot view;
        if (world_is_member(world, id) && node_get_slot_without_counts(world_node(world, id), slot, &view) &&
            (view.voters_count != replica_set->count ||
             memcmp(view.voters, replica_set->ids, replica_set->count * sizeof(node_id)) != 0))
            return true;
    }
    return false;
}

bool has_late_placement(struct world *world, struct why *why)
{
    const struct members *table = world->options.has_handshakes ? world_table(world) : NULL;
    if (table == NULL || table->revision == 0)
        return false;
    for (const struct members_row *row = table->rows; row < table->rows + table->rows_count; row++)
        if (members_is_live(row) && world_has_lost_disk(world, row->id))
            return false;
    for (slot_id slot = 0; slot < world->slots; slot++)
        if (world_is_stuck(world, slot))
            return false;

    for (slot_id slot = 0; slot < world->slots; slot++) {
        node_id leader = world_leader(world, slot);
        if (leader == 0 || !is_certifiable(&world->machines[leader], slot))
            return why_set(why, ERR_BUSY, "I122: too few nodes sign for slot %u", slot) != OK;
        if (is_misreported(world, table, slot))
            return why_set(why, ERR_BUSY, "I123: a node does not learn the voters of slot %u", slot) != OK;
        if (should_move(table, &table->replica_sets[slot]))
            return why_set(why, ERR_BUSY, "I117: slot %u does not move to an emptier node", slot) != OK;
    }
    return false;
}

/* Whether all members that the node knows have left. It then receives no table until its
 * operator configures other members. */
static bool knows_nobody_left(struct world *world, node_id id)
{
    const struct machine *machine = &world->machines[id];
    const struct members *own = machine->node == NULL ? NULL : node_members(machine->node);
    const struct members *table = world_table(world);
    if (own == NULL || own->revision > 0 || table == NULL || table->revision == 0)
        return false;
    for (uint32_t i = 0; i < own->rows_count; i++) {
        const struct members_row *row = members_find(table, own->rows[i].id);
        if (own->rows[i].id != id && row != NULL && members_is_live(row))
            return false;
    }
    return true;
}

/* ---- commands ------------------------------------------------------------------------------------------- */
/* member N add|remove|drain|undrain id=4 [replaces=3] [as=] and
 * member N plan [replicas=5] | cancel | finalize: places slots again, cancels the change in progress, or
 * finalizes an upgrade. */
enum step verb_member(struct world *world, const struct words *words)
{
    static const char *const names[] = {"add", "drain", "undrain", "remove", "plan", "cancel", "finalize"};
    uint64_t at;
    if (words->words_count < 3 || !word_to_number(words->word[1], &at) || world_machine(world, at) == NULL ||
        !world->options.has_handshakes)
        return STEP_UNKNOWN;
    struct machine *machine = world_machine(world, at);
    if (!machine_is_live(machine))
        return STEP_NOTHING;
    struct node_member_change change = {.what = NODE_MEMBER_CHANGE_KINDS,
                                        .id = words_number(words, "id", 1),
                                        .replaces = words_number(words, "replaces", 0),
                                        .replica_count = (uint8_t)words_number(words, "replicas", 0)};
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (strcmp(names[i], words->word[2]) == 0)
            change.what = (enum node_member_what)i;
    if (change.what == NODE_MEMBER_CHANGE_KINDS || world_machine(world, change.id) == NULL)
        return STEP_UNKNOWN;
    /* A lost disk is noticed after a while. Reducing a slot to two replicas meanwhile would be a
     * second fault. */
    bool takes_away = change.what == NODE_MEMBER_REMOVE || change.what == NODE_MEMBER_CANCEL || change.replaces != 0;
    const struct members *table = world_table(world);
    bool keeps_fewer = change.replica_count != 0 && table != NULL && change.replica_count < table->replica_count;
    takes_away |= keeps_fewer;
    /* So is a damaged block. With force=1, the scenario has given the cluster the time to notice it. */
    for (node_id id = 1; id <= world->nodes; id++)
        if (keeps_fewer && world->machines[id].history->has_bad_block && words_number(words, "force", 0) == 0)
            return STEP_NOTHING;
    if (change.what == NODE_MEMBER_CANCEL && table != NULL)
        change.revision = table->operation.revision;
    /* The cluster itself must refuse to return to a lost volume. */
    node_id replaced = table == NULL ? 0 : table->operation.replaced;
    if (change.what == NODE_MEMBER_CANCEL && replaced != 0 && world->machines[replaced].is_away &&
        world->machines[replaced].name == world->machines[table->operation.node].name)
        takes_away = false;
    if (takes_away && world->sim->wiped_us != 0 && world->now_us - world->sim->wiped_us < APART_US)
        return STEP_NOTHING;
    if (change.what == NODE_MEMBER_ADD && (knows_nobody_left(world, change.id) || world_is_spare(world, change.id)))
        return STEP_NOTHING;
    if (change.what == NODE_MEMBER_FINALIZE && !world_may_finalize(world))
        return STEP_NOTHING;
    world->sim->changed_us = world->now_us;
    if (change.what == NODE_MEMBER_ADD) {
        memcpy(change.name, world->members[change.id - 1].name, sizeof(change.name));
        snprintf(change.address, sizeof(change.address), "node%llu:1", LLU(change.id));
    }
    enum step step = clients_member(world->sim->clients, machine, &change, words);
    machine_turn(machine);
    return step;
}

static bool is_sound_member(struct world *world, const struct members_row *row, node_id without)
{
    return members_is_live(row) && row->id != without && !world_has_lost_disk(world, row->id);
}

/* Whether each member still knows another one when it returns. If all others were replaced while
 * a member was down, it accepts no node until its operator configures new members. */
static bool all_know_somebody(struct world *world, node_id without)
{
    const struct members *table = world_table(world);
    for (uint32_t i = 0; i < table->rows_count; i++) {
        bool is_alone = true;
        for (uint32_t j = 0; j < table->rows_count; j++) {
            const struct machine *machine = &world->machines[table->rows[i].id];
            is_alone &=
                i == j || !is_sound_member(world, &table->rows[j], without) || machine->known[table->rows[j].id] == 0;
        }
        if (is_alone && table->rows_count > 1 && is_sound_member(world, &table->rows[i], without))
            return false;
    }
    return true;
}

/* If all founders are empty, they create a new cluster. Only nodes that joined later know the
 * old one, and refuse them. */
static bool a_founder_remembers(const struct world *world, node_id without)
{
    for (node_id id = 1; id <= world->founders; id++)
        if (id != without && !world->machines[id].history->was_wiped)
            return true;
    return false;
}

/* The time needs the clocks of most members, also of those without a slot. */
static bool most_clocks_remain(struct world *world, node_id without)
{
    const struct members *table = world_table(world);
    uint32_t live = 0, sound = 0;
    for (uint32_t i = 0; i < table->rows_count; i++) {
        if (table->rows[i].state == MEMBERS_LEAVING)
            continue;
        live += members_is_live(&table->rows[i]);
        sound += is_sound_member(world, &table->rows[i], without);
    }
    return sound > live / 2;
}

/* The cluster cannot tell a lost node from one that is cut off, and must allow the removal of either. After the removal
 * of the wrong one, the lost ones can be half of the members. The alarm then tells the operator to remove them. */
void world_remove_lost_clock(struct world *world)
{
    const struct members *table = world->options.has_handshakes ? world_table(world) : NULL;
    if (table == NULL || most_clocks_remain(world, 0))
        return;
    node_id leader = world_leader(world, 0);
    for (uint32_t i = 0; leader != 0 && i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        if (!members_is_live(row) || row->state == MEMBERS_LEAVING || !world_has_lost_disk(world, row->id) ||
            world_heals_itself(world, table, row))
            continue;
        char line[64];
        struct words words;
        snprintf(line, sizeof(line), "member %llu remove id=%llu", LLU(leader), LLU(row->id));
        words_parse(&words, line);
        (void)verb_member(world, &words);
        return;
    }
}

/* Whether each slot keeps more than half of its voters, old and new ones, without this disk. */
bool world_may_lose_disk(struct world *world, node_id id)
{
    for (node_id other = 1; other <= world->nodes; other++) { /* a node in amnesia does not count either */
        bool is_sound = !world->machines[other].history->is_damaged;
        for (slot_id slot = 0; slot < world->slots; slot++)
            is_sound &= !world->machines[other].history->slots[slot].amnesia;
        if (other != id && !is_sound)
            return false;
    }
    if (world_table(world) == NULL || !all_know_somebody(world, id) || !a_founder_remembers(world, id) ||
        !most_clocks_remain(world, id))
        return false;
    for (slot_id slot = 0; slot < world->slots; slot++) {
        struct raft_status status;
        node_id leader = world_leader(world, slot);
        if (leader == 0)
            return false;
        node_group_status(world->machines[leader].node, slot, &status);
        const struct raft_config *config = &status.config;
        uint32_t sound = 0, sound_old = 0;
        for (uint8_t i = 0; i < config->voters_count; i++)
            sound += config->voters[i] != id && !world_has_lost_disk(world, config->voters[i]);
        for (uint8_t i = 0; i < config->voters_old_count; i++)
            sound_old += config->voters_old[i] != id && !world_has_lost_disk(world, config->voters_old[i]);
        const struct members *table = world_table(world); /* including planned replicas */
        const struct members_replica_set *replica_set =
            slot < table->replica_sets_count ? &table->replica_sets[slot] : NULL;
        uint32_t sound_next = 0;
        for (uint8_t i = 0; replica_set != NULL && i < replica_set->count; i++)
            sound_next += replica_set->ids[i] != id && !world_has_lost_disk(world, replica_set->ids[i]);
        if (replica_set == NULL || sound_next <= replica_set->count / 2u)
            return false;
        if (status.config_pending || sound <= config->voters_count / 2u ||
            (config->voters_old_count > 0 && sound_old <= config->voters_old_count / 2u))
            return false;
    }
    return true;
}

bool world_was_just_changed(const struct world *world)
{
    return world->sim->changed_us != 0 && world->now_us - world->sim->changed_us < APART_US;
}

void sim_wipe(struct machine *machine)
{
    world_wipe(machine->world, machine->id);
    memset(machine->history->slots, 0, sizeof(machine->history->slots));
    machine_free_damage(machine);
    if (machine->world->sim->spares > 0)
        machine_free_copy(machine);
    machine->history->is_damaged = machine->history->is_rolled_back = false;
}

/* wipe N [force=1]: gives N, which is down, an empty disk. No effect if that would lose data,
 * except with force=1. With spares, it is `lose`. */
enum step verb_wipe(struct world *world, const struct words *words)
{
    uint64_t id;
    if (words->words_count < 2 || !word_to_number(words->word[1], &id) || world_machine(world, id) == NULL ||
        !world->options.has_handshakes)
        return STEP_UNKNOWN;
    if (world->sim->spares > 0)
        return verb_lose(world, words);
    struct machine *machine = world_machine(world, id);
    const struct members *table = world_table(world);
    if (machine->node != NULL || world->options.is_on_rocks || machine->boots == 0 || table == NULL ||
        table->revision == 0 ||
        (words_number(words, "force", 0) == 0 && (!world_may_lose_disk(world, id) || world_was_just_changed(world))))
        return STEP_NOTHING;
    world->sim->wiped_us = world->now_us;
    sim_wipe(machine);
    machine->history->was_wiped = true;
    return STEP_OK;
}

/* A node in amnesia does not vote for a while. If its slot is reduced to two replicas meanwhile,
 * the slot has no quorum. */
bool world_may_forget(struct world *world, node_id id)
{
    return !world->options.has_handshakes || (world_may_lose_disk(world, id) && !world_was_just_changed(world));
}

/* ---- expectations ------------------------------------------------------------------------------------------ */
static const char *state_name(const struct members *table, node_id id)
{
    static const char *const names[] = {"none", "active", "draining", "leaving", "removed"};
    const struct members_row *row = members_find(table, id);
    return row == NULL ? names[0] : names[row->state];
}

static enum step expect_voters(struct world *world, const struct words *words)
{
    uint64_t slot, ids[WORLD_NODES_MAX];
    size_t count;
    if (words->words_count < 4 || !word_to_number(words->word[2], &slot) || slot >= world->slots ||
        !ids_parse(words->word[3], ids, WORLD_NODES_MAX, &count))
        return STEP_UNKNOWN;
    node_id leader = world_leader(world, (slot_id)slot);
    if (leader == 0)
        return step_fail(world, "no node leads slot %llu", LLU(slot));
    struct raft_status status;
    node_group_status(world->machines[leader].node, (slot_id)slot, &status);
    bool fits = status.config.voters_count == count && status.config.voters_old_count == 0 &&
                status.config.learners_count == words_number(words, "learners", 0);
    for (size_t i = 0; fits && i < count; i++)
        fits = status.config.voters[i] == ids[i];
    return fits ? STEP_OK
                : step_fail(world, "slot %llu has %u voters (first %llu), %u old, %u learners", LLU(slot),
                            status.config.voters_count, LLU(status.config.voters[0]), status.config.voters_old_count,
                            status.config.learners_count);
}

/* expect member N active|draining|leaving|removed|none, expect voters SLOT 1,2,3
 * [learners=], expect holds N SLOT [no], expect left N SLOT [no], expect fenced N [no], expect settled, expect woken */
enum step expect_member(struct world *world, const struct words *words, bool *ret_known)
{
    const char *what = words->word[1];
    uint64_t id = 0;
    const struct members *table = world->options.has_handshakes ? world_table(world) : NULL;
    *ret_known = true;
    if (table != NULL && strcmp(what, "voters") == 0)
        return expect_voters(world, words);
    if (strcmp(what, "woken") == 0)
        return wait_woken(world);
    if (table != NULL && strcmp(what, "settled") == 0) {
        for (slot_id slot = 0; slot < world->slots; slot++) {
            struct raft_status status;
            node_id leader = world_leader(world, slot);
            if (leader == 0)
                return step_fail(world, "no node leads slot %u", slot);
            node_group_status(world->machines[leader].node, slot, &status);
            if (!world_is_settled(world, slot, &status))
                return step_fail(world, "slot %u is not as the table wants it", slot);
        }
        return STEP_OK;
    }
    bool has_id = words->words_count > 2 && word_to_number(words->word[2], &id) && world_machine(world, id) != NULL;
    if (table != NULL && has_id && words->words_count > 3 && strcmp(what, "member") == 0) {
        const char *name = state_name(table, id);
        return strcmp(name, words->word[3]) == 0 ? STEP_OK : step_fail(world, "node %llu is %s", LLU(id), name);
    }
    uint64_t level;
    if (words->words_count > 2 && strcmp(what, "in-force") == 0 && word_to_number(words->word[2], &level)) {
        uint32_t now = table == NULL ? 0 : table->feature_level;
        return level == now ? STEP_OK : step_fail(world, "feature level %u is in force", now);
    }
    const struct machine *machine = has_id ? world_machine(world, id) : NULL;
    if (machine != NULL && machine->node != NULL && strcmp(what, "fenced") == 0) {
        struct node_cluster cluster;
        node_get_cluster(machine->node, &cluster);
        bool want = words->words_count < 4 || strcmp(words->word[3], "no") != 0;
        bool is = cluster.rejection == ERR_REMOVED;
        return is == want ? STEP_OK : step_fail(world, "fenced is %d", is);
    }
    uint64_t slot;
    bool is_left = strcmp(what, "left") == 0;
    if (machine != NULL && machine->node != NULL && words->words_count > 3 && (is_left || strcmp(what, "holds") == 0) &&
        word_to_number(words->word[3], &slot) && slot < world->slots) {
        struct node_slot view;
        bool want = words->words_count < 5 || strcmp(words->word[4], "no") != 0;
        bool is_there = node_get_slot(machine->node, (slot_id)slot, &view);
        return is_there && (is_left ? view.state == REPLICA_REMOVED : view.holds) == want
                   ? STEP_OK
                   : step_fail(world, "holds is %d, the state %s", view.holds, replica_state_slug(view.state));
    }
    *ret_known = false;
    return STEP_UNKNOWN;
}
