/* SPDX-License-Identifier: Apache-2.0 */
/* Decides which nodes hold a replica of which slot. It starts from the current placement and moves as few
 * replicas as an even spread needs:
 *
 *   1. A slot keeps the nodes that may still hold it.
 *   2. A replica on a draining node moves to an active one. While one zone has at least two replicas of a slot more
 *      than another, one of them moves there.
 *   3. Missing replicas go to the nodes with the fewest slots, to the zones with the fewest replicas first.
 *   4. While a node can give a slot to a node with at least two slots fewer, it does so. If zones forbid the direct
 *      move, a chain of moves is used: each node in between gets one slot and gives one away.
 *
 * The result depends only on the member table, and on the nodes that the caller names as down. Avoiding a node that is
 * down comes before all other criteria, and such a node takes no part in step 4. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/members/placement.h"

/* A node that may hold slots. */
struct holder {
    node_id id;
    const char *zone;
    uint32_t load;    /* slots that it holds */
    bool is_draining; /* gets a slot only if there are too few active nodes */
    bool is_down;
    bool is_done;                       /* step 4: no chain of moves leads from it to a node with two slots fewer */
    uint16_t movable[MEMBERS_LIVE_MAX]; /* step 4: how many of its slots could move to each holder */
};

struct planner {
    struct members *table;
    const struct placement_down *down;
    struct holder holders[MEMBERS_LIVE_MAX];
    uint32_t holders_count;
    uint32_t replicas_wanted; /* replicas per slot */
};

bool placement_is_down(const struct placement_down *down, node_id id)
{
    for (uint32_t i = 0; i < down->count; i++)
        if (down->ids[i] == id)
            return true;
    return false;
}

/* Returns how unsuited a node is to hold slots: 0 if it is active and up, 1 if it is draining, 2 if it is down, and
 * 3 if both. */
static unsigned handicap_of(const struct holder *holder)
{
    return 2u * holder->is_down + holder->is_draining;
}

/* Adds the members in this state to the holders. */
static void add_holders(struct planner *planner, enum members_state state)
{
    for (uint32_t i = 0; i < planner->table->rows_count; i++) {
        const struct members_row *row = &planner->table->rows[i];
        if (row->state == state && planner->holders_count < MEMBERS_LIVE_MAX)
            planner->holders[planner->holders_count++] =
                (struct holder){.id = row->id,
                                .zone = row->zone,
                                .is_draining = state == MEMBERS_DRAINING,
                                .is_down = placement_is_down(planner->down, row->id)};
    }
}

static struct holder *find_holder(struct planner *planner, node_id id)
{
    for (uint32_t i = 0; i < planner->holders_count; i++)
        if (planner->holders[i].id == id)
            return &planner->holders[i];
    return NULL;
}

/* Removes the node from the replica set, and lowers its load if it is a holder. */
static void remove_from_replica_set(struct planner *planner, struct members_replica_set *replica_set, node_id id)
{
    assert(members_has(replica_set, id));
    uint8_t kept = 0;
    for (uint8_t i = 0; i < replica_set->count; i++)
        if (replica_set->ids[i] != id)
            replica_set->ids[kept++] = replica_set->ids[i];
    replica_set->count = kept;

    struct holder *holder = find_holder(planner, id);
    if (holder != NULL) {
        assert(holder->load > 0);
        holder->load--;
    }
}

static void insert_id(struct members_replica_set *replica_set, node_id id)
{
    assert(replica_set->count < RAFT_MEMBERS_MAX);
    uint8_t at = replica_set->count++;
    for (; at > 0 && replica_set->ids[at - 1] > id; at--)
        replica_set->ids[at] = replica_set->ids[at - 1];
    replica_set->ids[at] = id;
}

static void add_to_replica_set(struct planner *planner, struct members_replica_set *replica_set, node_id id)
{
    insert_id(replica_set, id);
    find_holder(planner, id)->load++;
}

/* Counts the replicas of a slot in `zone`, without that on the node `not_counted`. Returns 0 for "", the zone of nodes
 * that have none. */
static uint32_t count_in_zone(struct planner *planner, const struct members_replica_set *replica_set, const char *zone,
                              node_id not_counted)
{
    uint32_t ret = 0;
    for (uint8_t i = 0; i < replica_set->count && zone[0] != 0; i++) {
        const struct holder *holder = find_holder(planner, replica_set->ids[i]);
        ret += holder != NULL && holder->id != not_counted && strcmp(holder->zone, zone) == 0;
    }
    return ret;
}

/* What counts against a node as a holder of one slot, most important first. */
struct burden {
    unsigned handicap;
    uint32_t in_zone; /* other replicas of the slot in the node's zone */
    uint32_t load;
};

/* Returns the holder's burden for this slot. The replica on the node `not_counted` does not count for its zone. */
static struct burden burden_of(struct planner *planner, const struct members_replica_set *replica_set,
                               const struct holder *holder, node_id not_counted)
{
    return (struct burden){.handicap = handicap_of(holder),
                           .in_zone = count_in_zone(planner, replica_set, holder->zone, not_counted),
                           .load = holder->load};
}

static bool is_lighter(struct burden a, struct burden b)
{
    if (a.handicap != b.handicap)
        return a.handicap < b.handicap;
    if (a.in_zone != b.in_zone)
        return a.in_zone < b.in_zone;
    return a.load < b.load;
}

/* Returns the best node to add to a replica set: the holder outside it with the lightest burden. `replaced` is the node
 * that it would replace, or 0. Returns NULL if the set has all holders. */
static struct holder *find_best_to_add(struct planner *planner, const struct members_replica_set *replica_set,
                                       node_id replaced)
{
    struct holder *best = NULL;
    struct burden lightest = {0};
    for (uint32_t i = 0; i < planner->holders_count; i++) {
        struct holder *holder = &planner->holders[i];
        if (members_has(replica_set, holder->id))
            continue;
        struct burden burden = burden_of(planner, replica_set, holder, replaced);
        if (best == NULL || is_lighter(burden, lightest)) {
            best = holder;
            lightest = burden;
        }
    }
    return best;
}

/* Returns the best node to remove from a replica set: the one with the heaviest burden. */
static struct holder *find_best_to_remove(struct planner *planner, const struct members_replica_set *replica_set)
{
    struct holder *ret = NULL;
    struct burden heaviest_so_far = {0};
    for (uint8_t i = 0; i < replica_set->count; i++) {
        struct holder *holder = find_holder(planner, replica_set->ids[i]);
        struct burden burden = burden_of(planner, replica_set, holder, /* not_counted */ holder->id);
        if (ret == NULL || is_lighter(heaviest_so_far, burden)) {
            ret = holder;
            heaviest_so_far = burden;
        }
    }
    return ret;
}

/* Step 1: drops the nodes that may no longer hold the slot, and counts the load of the others. */
static void keep_allowed_holders(struct planner *planner, struct members_replica_set *replica_set)
{
    struct members_replica_set old = *replica_set;
    *replica_set = (struct members_replica_set){0};
    for (uint8_t i = 0; i < old.count; i++)
        if (find_holder(planner, old.ids[i]) != NULL)
            add_to_replica_set(planner, replica_set, old.ids[i]);
}

/* Step 2: moves replicas off draining nodes, and those that share a zone to zones with fewer. It takes the replica with
 * the heaviest burden first, and stops at the first one that need not or cannot move. */
static void relieve_slot(struct planner *planner, struct members_replica_set *replica_set)
{
    /* Each iteration moves one replica, and a slot has at most RAFT_MEMBERS_MAX replicas. */
    for (uint8_t i = 0; i < RAFT_MEMBERS_MAX && replica_set->count > 0; i++) {
        struct holder *from = find_best_to_remove(planner, replica_set);
        uint32_t in_old_zone = count_in_zone(planner, replica_set, from->zone, /* not_counted */ from->id);
        if (in_old_zone == 0 && !from->is_draining)
            return;

        /* Neither is worth a move to a node that is draining or down. */
        struct holder *to = find_best_to_add(planner, replica_set, /* replaced */ from->id);
        if (to == NULL || handicap_of(to) > 0)
            return;
        if (!from->is_draining &&
            count_in_zone(planner, replica_set, to->zone, /* not_counted */ from->id) >= in_old_zone)
            return;

        remove_from_replica_set(planner, replica_set, from->id);
        add_to_replica_set(planner, replica_set, to->id);
    }
}

/* Whether the slot can move between the two nodes without worsening its spread over zones. Nodes with a handicap take
 * no part. */
static bool may_move(struct planner *planner, const struct members_replica_set *replica_set, const struct holder *from,
                     const struct holder *to)
{
    if (!members_has(replica_set, from->id) || members_has(replica_set, to->id))
        return false;
    if (handicap_of(from) > 0 || handicap_of(to) > 0)
        return false;

    /* Count the slot's other replicas in both zones. The replica that would move, on from->id, is left out. */
    return count_in_zone(planner, replica_set, to->zone, from->id) <=
           count_in_zone(planner, replica_set, from->zone, from->id);
}

/* Adds `change`, which is 1 or -1, to holder->movable for each move that this slot allows. These counts spare the
 * search for a chain from reading all slots. */
static void count_movable(struct planner *planner, const struct members_replica_set *replica_set, int change)
{
    for (uint8_t i = 0; i < replica_set->count; i++) {
        struct holder *from = find_holder(planner, replica_set->ids[i]);
        for (uint32_t k = 0; k < planner->holders_count; k++)
            if (may_move(planner, replica_set, from, &planner->holders[k]))
                from->movable[k] = (uint16_t)(from->movable[k] + change);
    }
}

/* Searches breadth first for the shortest chain of moves from holder `first` to a holder with at least two slots
 * fewer. Returns that holder, or `first` if there is none. Holders are given as indexes in planner->holders.
 *
 * For example, if holder 0 can give a slot to 3, and 3 one to 5, the result is 5, with parent[5] = 3, parent[3] = 0. */
static uint32_t find_chain(const struct planner *planner, uint32_t first, uint32_t parent[MEMBERS_LIVE_MAX])
{
    const struct holder *holders = planner->holders;
    uint32_t queue[MEMBERS_LIVE_MAX] = {first}, queued_count = 1, emptiest = first;
    bool is_seen[MEMBERS_LIVE_MAX] = {false};
    is_seen[first] = true;

    for (uint32_t at = 0; at < queued_count; at++) {
        for (uint32_t k = 0; k < planner->holders_count; k++) {
            if (is_seen[k] || holders[queue[at]].movable[k] == 0)
                continue;
            is_seen[k] = true;
            parent[k] = queue[at];
            queue[queued_count++] = k;
            if (holders[k].load < holders[emptiest].load)
                emptiest = k;
        }

        /* A difference of one counts as even: a move would only turn the loads 5 and 4 into 4 and 5. */
        if (holders[emptiest].load + 2 <= holders[first].load)
            return emptiest;
    }
    return first;
}

/* Takes one slot off planner->holders[first], directly or through a chain of holders. For example, A gives a slot to B,
 * and B gives another slot to C, so only the loads of A and C change. Returns false if there is no chain. */
static bool move_by_chain(struct planner *planner, uint32_t first)
{
    struct holder *holders = planner->holders;
    uint32_t parent[MEMBERS_LIVE_MAX] = {0};
    uint32_t last = find_chain(planner, first, parent);

    /* Choose all slots before any of them moves. One move cannot forbid another one of the same slot, because there
     * would then have been a shorter chain. */
    struct members_replica_set *received[MEMBERS_LIVE_MAX];
    for (uint32_t k = last; k != first; k = parent[k]) {
        received[k] = planner->table->replica_sets;
        while (!may_move(planner, received[k], &holders[parent[k]], &holders[k]))
            received[k]++;
    }

    for (uint32_t k = last; k != first; k = parent[k]) {
        count_movable(planner, received[k], -1);
        remove_from_replica_set(planner, received[k], holders[parent[k]].id);
        add_to_replica_set(planner, received[k], holders[k].id);
        count_movable(planner, received[k], 1);
    }
    return last != first;
}

/* Step 4: the fullest node gives slots away until it is done, and so does every other node. A node can be done although
 * others are much emptier, for example if it is alone in its zone. */
static void even_out(struct planner *planner)
{
    for (uint32_t i = 0; i < planner->table->replica_sets_count; i++)
        count_movable(planner, &planner->table->replica_sets[i], 1);

    for (uint32_t done_count = 0; done_count < planner->holders_count;) {
        struct holder *fullest = NULL;
        for (struct holder *holder = planner->holders; holder < planner->holders + planner->holders_count; holder++)
            if (!holder->is_done && (fullest == NULL || holder->load > fullest->load))
                fullest = holder;

        fullest->is_done = !move_by_chain(planner, (uint32_t)(fullest - planner->holders));
        done_count += fullest->is_done;
    }
}

bool placement_is_equal(const struct members_replica_set *a, const struct members_replica_set *b)
{
    return a->count == b->count && memcmp(a->ids, b->ids, a->count * sizeof(a->ids[0])) == 0;
}

void placement_substitute(struct members *table, node_id from, node_id to)
{
    /* This planner has no holders, so remove_from_replica_set has no load to adjust. */
    struct planner planner = {.table = table};
    for (uint32_t i = 0; i < table->replica_sets_count; i++) {
        if (members_has(&table->replica_sets[i], from)) {
            remove_from_replica_set(&planner, &table->replica_sets[i], from);
            insert_id(&table->replica_sets[i], to);
        }
    }
}

/* Asserts that the slot has the wanted number of replicas, on nodes that may hold it, in ascending order of id. */
static void assert_placed(struct planner *planner, const struct members_replica_set *replica_set)
{
    assert(replica_set->count == planner->replicas_wanted);
    for (uint8_t i = 0; i < replica_set->count; i++)
        assert(find_holder(planner, replica_set->ids[i]) != NULL);
    for (uint8_t i = 1; i < replica_set->count; i++)
        assert(replica_set->ids[i - 1] < replica_set->ids[i]);
}

/* Returns how many of a slot's replicas one zone may have, so that the others are a majority. */
static uint32_t zone_limit(uint32_t replicas)
{
    return (replicas - 1) / 2;
}

bool placement_can_span_zones(const struct members *table)
{
    /* Fill each zone up to its limit, and see whether that gives enough replicas. */
    const char *zones[MEMBERS_LIVE_MAX];
    uint32_t count = 0;
    bool has_zones = false;
    for (uint32_t i = 0; i < table->rows_count && count < MEMBERS_LIVE_MAX; i++) {
        const struct members_row *row = &table->rows[i];
        uint32_t in_zone = 0;
        for (uint32_t k = 0; k < count && row->zone[0] != 0; k++)
            in_zone += strcmp(zones[k], row->zone) == 0;
        if (row->state == MEMBERS_ACTIVE && in_zone < zone_limit(table->replica_count)) {
            zones[count++] = row->zone;
            has_zones |= row->zone[0] != 0;
        }
    }
    return has_zones && count >= table->replica_count;
}

const char *placement_fatal_zone(const struct members *table, const struct members_replica_set *replica_set)
{
    const char *zones[RAFT_MEMBERS_MAX];
    for (uint8_t i = 0; i < replica_set->count; i++) {
        const struct members_row *row = members_find(table, replica_set->ids[i]);
        zones[i] = row != NULL ? row->zone : "";

        uint32_t in_zone = 0;
        for (uint8_t k = 0; k <= i && zones[i][0] != 0; k++)
            in_zone += strcmp(zones[k], zones[i]) == 0;
        if (in_zone > MAX(zone_limit(replica_set->count), 1u))
            return zones[i];
    }
    return NULL;
}

bool placement_plan(struct members *table, uint32_t slot_count)
{
    return placement_plan_around(table, slot_count, &(struct placement_down){0});
}

bool placement_plan_around(struct members *table, uint32_t slot_count, const struct placement_down *down)
{
    struct planner planner = {.table = table, .down = down};
    add_holders(&planner, MEMBERS_ACTIVE);
    /* With fewer active nodes than replicas, draining nodes keep their slots. */
    if (planner.holders_count < table->replica_count)
        add_holders(&planner, MEMBERS_DRAINING);
    if (planner.holders_count == 0)
        return false;
    planner.replicas_wanted = MIN(planner.holders_count, table->replica_count);

    /* A new table has no replica sets yet. The spare element avoids an allocation of size 0. */
    if (table->replica_sets_count != slot_count) {
        free(table->replica_sets);
        table->replica_sets = alloc_zero((slot_count + 1) * sizeof(*table->replica_sets));
        table->replica_sets_count = slot_count;
    }

    /* Step 1 comes first for all slots, because the other steps need the loads that it counts. */
    for (uint32_t i = 0; i < slot_count; i++)
        keep_allowed_holders(&planner, &table->replica_sets[i]);

    /* Steps 2 and 3. Surplus replicas, as after a lower replica_count, are removed here too. */
    for (uint32_t i = 0; i < slot_count; i++) {
        struct members_replica_set *replica_set = &table->replica_sets[i];
        while (replica_set->count > planner.replicas_wanted)
            remove_from_replica_set(&planner, replica_set, find_best_to_remove(&planner, replica_set)->id);
        relieve_slot(&planner, replica_set);
        while (replica_set->count < planner.replicas_wanted)
            add_to_replica_set(&planner, replica_set, find_best_to_add(&planner, replica_set, /* replaced */ 0)->id);
    }

    even_out(&planner);

    for (uint32_t i = 0; i < slot_count; i++)
        assert_placed(&planner, &table->replica_sets[i]);
    return true;
}
