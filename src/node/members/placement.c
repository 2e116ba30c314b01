/* SPDX-License-Identifier: Apache-2.0 */
/* Decides which nodes hold a replica of which slot. It starts from the current placement and moves as few
 * replicas as an even spread needs:
 *
 *   1. A slot keeps the nodes that may still hold it.
 *   2. If two replicas of a slot are in one zone and another zone has none, one of them moves there.
 *   3. Missing replicas go to the nodes with the fewest slots, to zones without a replica first.
 *   4. While a node has at least two slots more than another one, a slot moves between them. If
 *      zones forbid that move, a chain of moves is used: each node in between gets one slot and gives one away.
 *
 * A slot's *place* is the set of its nodes. The result depends only on the member table, and on the nodes that the
 * caller names as down. These come before all other criteria, and take no part in step 4. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/members/placement.h"

/* A node that can hold slots. */
struct holder {
    node_id id;
    const char *zone;
    uint32_t load;    /* slots that it holds */
    bool is_draining; /* gets a slot only if there are too few active nodes */
    bool is_down;
};

struct plan {
    struct members *table;
    const struct placement_down *down;
    struct holder holders[MEMBERS_LIVE_MAX];
    uint32_t holders_count;
    uint32_t want; /* replicas per slot */
};

bool placement_is_down(const struct placement_down *down, node_id id)
{
    for (uint32_t i = 0; i < down->count; i++)
        if (down->ids[i] == id)
            return true;
    return false;
}

/* Returns how little a node is suited to hold slots: 0 if it is active and up, and the most if it is down. */
static unsigned handicap_of(const struct holder *holder)
{
    return 2u * holder->is_down + holder->is_draining;
}

static void add_holders(struct plan *plan, uint8_t state)
{
    for (uint32_t i = 0; i < plan->table->rows_count; i++) {
        const struct members_row *row = &plan->table->rows[i];
        if (row->state == state && !row->learner && plan->holders_count < MEMBERS_LIVE_MAX)
            plan->holders[plan->holders_count++] = (struct holder){.id = row->id,
                                                                   .zone = row->zone,
                                                                   .is_draining = state == MEMBERS_DRAINING,
                                                                   .is_down = placement_is_down(plan->down, row->id)};
    }
}

static struct holder *find_holder(struct plan *plan, node_id id)
{
    for (uint32_t i = 0; i < plan->holders_count; i++)
        if (plan->holders[i].id == id)
            return &plan->holders[i];
    return NULL;
}

static void take(struct plan *plan, struct members_place *place, node_id id)
{
    uint8_t kept = 0;
    for (uint8_t i = 0; i < place->count; i++)
        if (place->ids[i] != id)
            place->ids[kept++] = place->ids[i];
    place->count = kept;
    struct holder *holder = find_holder(plan, id);
    if (holder != NULL)
        holder->load--;
}

static void insert(struct members_place *place, node_id id)
{
    uint8_t at = place->count++;
    for (; at > 0 && place->ids[at - 1] > id; at--)
        place->ids[at] = place->ids[at - 1];
    place->ids[at] = id;
}

static void give(struct plan *plan, struct members_place *place, node_id id)
{
    insert(place, id);
    find_holder(plan, id)->load++;
}

/* Counts the slot's replicas in a zone, without the node `except`. */
static uint32_t count_zone(struct plan *plan, const struct members_place *place, const char *zone, node_id except)
{
    uint32_t ret = 0;
    for (uint8_t i = 0; i < place->count && zone[0] != 0; i++) {
        const struct holder *holder = find_holder(plan, place->ids[i]);
        ret += holder != NULL && holder->id != except && strcmp(holder->zone, zone) == 0;
    }
    return ret;
}

/* Finds the node to add: the best suited one, in the zone with the fewest replicas, then with the fewest slots.
 * NULL: all nodes hold the slot. */
static struct holder *find_best(struct plan *plan, const struct members_place *place, node_id except)
{
    struct holder *best = NULL;
    uint32_t best_zone = 0;
    for (uint32_t i = 0; i < plan->holders_count; i++) {
        struct holder *holder = &plan->holders[i];
        if (members_has(place, holder->id))
            continue;
        uint32_t zone = count_zone(plan, place, holder->zone, except);
        if (best == NULL || handicap_of(holder) < handicap_of(best) ||
            (handicap_of(holder) == handicap_of(best) &&
             (zone < best_zone || (zone == best_zone && holder->load < best->load)))) {
            best = holder;
            best_zone = zone;
        }
    }
    return best;
}

/* Finds the replica to remove: on the least suited node, else in the zone with the most replicas, then on the node
 * with the most slots. */
static struct holder *find_worst(struct plan *plan, const struct members_place *place)
{
    struct holder *worst = NULL;
    uint32_t worst_zone = 0;
    for (uint8_t i = 0; i < place->count; i++) {
        struct holder *holder = find_holder(plan, place->ids[i]);
        uint32_t zone = count_zone(plan, place, holder->zone, holder->id);
        if (worst == NULL || handicap_of(holder) > handicap_of(worst) ||
            (handicap_of(holder) == handicap_of(worst) &&
             (zone > worst_zone || (zone == worst_zone && holder->load > worst->load)))) {
            worst = holder;
            worst_zone = zone;
        }
    }
    return worst;
}

/* Step 1: drops the nodes that may no longer hold the slot, and counts the load of the others. */
static void keep(struct plan *plan, struct members_place *place)
{
    struct members_place old = *place;
    *place = (struct members_place){0};
    for (uint8_t i = 0; i < old.count; i++)
        if (find_holder(plan, old.ids[i]) != NULL)
            give(plan, place, old.ids[i]);
}

/* Step 2: moves replicas that share a zone to zones without a replica. */
static void spread_zones(struct plan *plan, struct members_place *place)
{
    for (uint8_t i = 0; i < RAFT_MEMBERS_MAX && place->count > 1; i++) {
        struct holder *worst = find_worst(plan, place);
        struct holder *best = find_best(plan, place, worst->id);
        if (count_zone(plan, place, worst->zone, worst->id) == 0 || best == NULL || handicap_of(best) > 0 ||
            count_zone(plan, place, best->zone, worst->id) > 0)
            return;
        take(plan, place, worst->id);
        give(plan, place, best->id);
    }
}

/* Returns the place of a slot that can move between the two nodes without worsening its spread over zones, or NULL. */
static struct members_place *find_move(struct plan *plan, const struct holder *from, const struct holder *to)
{
    for (uint32_t i = 0; i < plan->table->places_count; i++) {
        struct members_place *place = &plan->table->places[i];
        if (members_has(place, from->id) && !members_has(place, to->id) &&
            count_zone(plan, place, to->zone, from->id) <= count_zone(plan, place, from->zone, from->id))
            return place;
    }
    return NULL;
}

static bool move_one(struct plan *plan, const struct holder *from, const struct holder *to)
{
    struct members_place *place = find_move(plan, from, to);
    if (place == NULL)
        return false;
    take(plan, place, from->id);
    give(plan, place, to->id);
    return true;
}

/* Step 4 as a chain: finds the shortest chain of moves (breadth first) from holder `first` to a node with at least
 * two slots fewer, and makes these moves. Returns false if that fails. */
static bool move_by_chain(struct plan *plan, uint32_t first)
{
    uint32_t queue[MEMBERS_LIVE_MAX], parent[MEMBERS_LIVE_MAX], count = 0, last = first;
    bool is_seen[MEMBERS_LIVE_MAX] = {false};
    queue[count++] = first;
    is_seen[first] = true;
    for (uint32_t at = 0; at < count && last == first; at++) {
        for (uint32_t k = 0; k < plan->holders_count && last == first; k++) {
            const struct holder *to = &plan->holders[k];
            if (is_seen[k] || handicap_of(to) > 0 || find_move(plan, &plan->holders[queue[at]], to) == NULL)
                continue;
            is_seen[k] = true;
            parent[k] = queue[at];
            queue[count++] = k;
            last = to->load + 2 <= plan->holders[first].load ? k : first;
        }
    }
    bool did = last != first;
    /* Start at the end of the chain, so that a node does not pass on the slot that it has just received. */
    for (uint32_t k = last; did && k != first; k = parent[k])
        did = move_one(plan, &plan->holders[parent[k]], &plan->holders[k]);
    return did;
}

/* Step 4: moves one slot away from a node with the most slots. Returns false if the load is even, or if zones forbid
 * every move. */
static bool move_to_emptiest(struct plan *plan)
{
    const struct holder *from = NULL, *to = NULL;
    for (const struct holder *holder = plan->holders; holder < plan->holders + plan->holders_count; holder++) {
        if (handicap_of(holder) > 0)
            continue;
        from = from == NULL || holder->load > from->load ? holder : from;
        to = to == NULL || holder->load < to->load ? holder : to;
    }
    if (from == NULL || from->load < to->load + 2)
        return false;
    uint32_t most = from->load;
    if (move_one(plan, from, to))
        return true;
    for (uint32_t i = 0; i < plan->holders_count; i++) /* from any node with the most slots */
        if (plan->holders[i].load == most && handicap_of(&plan->holders[i]) == 0 && move_by_chain(plan, i))
            return true;
    return false;
}

bool placement_is_equal(const struct members_place *a, const struct members_place *b)
{
    return a->count == b->count && memcmp(a->ids, b->ids, a->count * sizeof(a->ids[0])) == 0;
}

void placement_substitute(struct members *table, node_id from, node_id to)
{
    struct plan plan = {.table = table};
    for (uint32_t i = 0; i < table->places_count; i++) {
        if (members_has(&table->places[i], from)) {
            take(&plan, &table->places[i], from);
            insert(&table->places[i], to);
        }
    }
}

bool placement_plan(struct members *table, uint32_t slots)
{
    return placement_plan_around(table, slots, &(struct placement_down){0});
}

bool placement_plan_around(struct members *table, uint32_t slots, const struct placement_down *down)
{
    struct plan plan = {.table = table, .down = down};
    add_holders(&plan, MEMBERS_ACTIVE);
    /* With fewer active nodes than replicas, draining nodes keep their slots. */
    if (plan.holders_count < table->replica_count)
        add_holders(&plan, MEMBERS_DRAINING);
    if (plan.holders_count == 0)
        return false;
    plan.want = MIN(plan.holders_count, table->replica_count);
    if (table->places_count != slots) {
        free(table->places);
        table->places = alloc_zero((slots + 1) * sizeof(*table->places));
        table->places_count = slots;
    }
    for (uint32_t i = 0; i < slots; i++)
        keep(&plan, &table->places[i]);
    for (uint32_t i = 0; i < slots; i++) {
        struct members_place *place = &table->places[i];
        spread_zones(&plan, place);
        while (place->count > plan.want)
            take(&plan, place, find_worst(&plan, place)->id);
        while (place->count < plan.want)
            give(&plan, place, find_best(&plan, place, 0)->id);
    }
    /* Each step evens out two nodes, so there are at most as many steps as replicas. */
    for (uint32_t i = 0; i < slots * plan.want && move_to_emptiest(&plan); i++) {
    }
    return true;
}
