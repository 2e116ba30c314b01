/* SPDX-License-Identifier: Apache-2.0 */
/* Placement of slots: the right number of replicas, evenly, in different zones, with few moves. */
#include <stdio.h>

#include "base/alloc.h"
#include "base/rng.h"
#include "node/members/balance.h"
#include "node/members/placement.h"
#include "unit.h"

Suite *suite_place(void);

static struct members table_of(uint32_t nodes, uint8_t replicas)
{
    struct members table = {.replica_count = replicas};
    for (uint32_t i = 1; i <= nodes; i++)
        members_insert(&table, i)->state = MEMBERS_ACTIVE;
    return table;
}

static uint32_t load_of(const struct members *table, node_id id)
{
    uint32_t ret = 0;
    for (uint32_t i = 0; i < table->replica_sets_count; i++)
        ret += members_has(&table->replica_sets[i], id);
    return ret;
}

/* Checks that each slot has the right number of replicas, on different nodes that may hold it.
 * If `even`, loads differ by at most one. */
static void expect_sound(const struct members *table, uint32_t want, bool is_even)
{
    uint32_t least = UINT32_MAX, most = 0;
    for (uint32_t i = 0; i < table->replica_sets_count; i++) {
        const struct members_replica_set *replica_set = &table->replica_sets[i];
        ck_assert_uint_eq(replica_set->count, want);
        for (uint8_t k = 0; k < replica_set->count; k++) {
            const struct members_row *row = members_find(table, replica_set->ids[k]);
            ck_assert_ptr_nonnull(row);
            ck_assert_int_le(row->state, MEMBERS_DRAINING);
            ck_assert(k == 0 || replica_set->ids[k] > replica_set->ids[k - 1]);
        }
    }
    for (uint32_t i = 0; i < table->rows_count; i++) {
        if (table->rows[i].state != MEMBERS_ACTIVE)
            continue;
        uint32_t load = load_of(table, table->rows[i].id);
        least = load < least ? load : least;
        most = load > most ? load : most;
    }
    ck_assert(!is_even || most - least <= 1);
}

static uint32_t moved(const struct members *from, const struct members *to)
{
    uint32_t ret = 0;
    for (uint32_t i = 0; i < to->replica_sets_count; i++)
        for (uint8_t k = 0; k < to->replica_sets[i].count; k++)
            ret += !members_has(&from->replica_sets[i], to->replica_sets[i].ids[k]);
    return ret;
}

START_TEST(slots_are_placed_evenly_at_first)
{
    for (uint32_t nodes = 1; nodes <= 9; nodes++) {
        struct members table = table_of(nodes, 3);
        ck_assert(placement_plan(&table, 64));
        expect_sound(&table, nodes < 3 ? nodes : 3, true);
        members_done(&table);
    }
}
END_TEST

START_TEST(a_new_node_gets_its_share_with_the_fewest_moves)
{
    struct members table = table_of(3, 3), before;
    ck_assert(placement_plan(&table, 64));
    members_copy(&table, &before);
    members_insert(&table, 4)->state = MEMBERS_ACTIVE;
    ck_assert(placement_plan(&table, 64));
    expect_sound(&table, 3, true);
    ck_assert_uint_eq(load_of(&table, 4), 48);
    ck_assert_uint_eq(moved(&before, &table), 48);
    members_done(&before);
    members_copy(&table, &before);
    ck_assert(placement_plan(&table, 64)); /* an even placement does not change */
    ck_assert_uint_eq(moved(&before, &table), 0);
    members_done(&before);
    members_done(&table);
}
END_TEST

START_TEST(a_leaving_node_holds_nothing_and_a_draining_one_only_what_is_needed)
{
    struct members table = table_of(4, 3), before;
    ck_assert(placement_plan(&table, 64));
    members_copy(&table, &before);
    members_find(&table, 2)->state = MEMBERS_LEAVING;
    ck_assert(placement_plan(&table, 64));
    expect_sound(&table, 3, true);
    ck_assert_uint_eq(load_of(&table, 2), 0);
    ck_assert_uint_eq(moved(&before, &table), 48);
    members_find(&table, 3)->state = MEMBERS_DRAINING; /* all nodes are needed: the drained one keeps its slots */
    ck_assert(placement_plan(&table, 64));
    expect_sound(&table, 3, false);
    ck_assert_uint_eq(load_of(&table, 3), 64);
    members_find(&table, 2)->state = MEMBERS_ACTIVE;
    ck_assert(placement_plan(&table, 64));
    ck_assert_uint_eq(load_of(&table, 3), 0);
    members_find(&table, 1)->state = members_find(&table, 2)->state = MEMBERS_LEAVING;
    members_find(&table, 3)->state = members_find(&table, 4)->state = MEMBERS_LEAVING;
    ck_assert(!placement_plan(&table, 64));
    members_done(&before);
    members_done(&table);
}
END_TEST

static uint32_t conflicts(const struct members *table)
{
    uint32_t ret = 0;
    for (uint32_t i = 0; i < table->replica_sets_count; i++) {
        const struct members_replica_set *replica_set = &table->replica_sets[i];
        for (uint8_t a = 0; a < replica_set->count; a++)
            for (uint8_t b = 0; b < a; b++)
                ret += strcmp(members_find(table, replica_set->ids[a])->zone,
                              members_find(table, replica_set->ids[b])->zone) == 0;
    }
    return ret;
}

START_TEST(replicas_are_in_different_zones)
{
    struct members table = table_of(6, 3);
    ck_assert(placement_plan(&table, 64));
    for (uint32_t i = 0; i < 6; i++)
        snprintf(table.rows[i].zone, sizeof(table.rows[i].zone), "zone-%u", i % 3);
    ck_assert(placement_plan(&table, 64)); /* zones were added later */
    expect_sound(&table, 3, true);
    ck_assert_uint_eq(conflicts(&table), 0);
    members_find(&table, 6)->state = MEMBERS_LEAVING; /* now one zone has a single node */
    ck_assert(placement_plan(&table, 64));
    ck_assert_uint_eq(conflicts(&table), 0);
    ck_assert_uint_eq(load_of(&table, 3), 64);
    members_done(&table);
}
END_TEST

/* Otherwise the leader of slot 0 would plan again and again. */
START_TEST(a_plan_spans_the_zones_whenever_that_is_possible)
{
    struct rng rng = rng_of(1);
    unsigned possible = 0;
    for (int round = 0; round < 500; round++) {
        struct members table = table_of((uint32_t)rng_between(&rng, 3, 12), (uint8_t)rng_between(&rng, 1, 7));
        ck_assert(placement_plan(&table, 16));

        /* The nodes get their zones afterwards. Some get none. */
        for (uint32_t i = 0; i < table.rows_count; i++)
            table.rows[i].zone[0] = "aaabbcd"[rng_below(&rng, 8)];
        if (placement_can_span_zones(&table)) {
            possible++;
            ck_assert(placement_plan(&table, 16));
            for (uint32_t slot = 0; slot < 16; slot++)
                ck_assert_ptr_null(placement_fatal_zone(&table, &table.replica_sets[slot]));
        }
        members_done(&table);
    }
    ck_assert_uint_gt(possible, 100);
}
END_TEST

/* Zones with 3, 2 and 1 nodes, and eight slots with two replicas. The result must be 3, 3, 2; 3,
 * 3; 2 in any order. */
START_TEST(slots_are_even_in_uneven_zones)
{
    struct rng rng = rng_of(7);
    for (int run = 0; run < 200; run++) {
        char zones[] = "aaabbc";
        for (uint32_t i = 5; i > 0; i--) {
            uint32_t k = (uint32_t)rng_below(&rng, i + 1);
            char zone = zones[i];
            zones[i] = zones[k];
            zones[k] = zone;
        }
        struct members table = table_of(2, 2);
        for (uint32_t i = 0; i < 6; i++) {
            if (i >= 2)
                members_insert(&table, i + 1)->state = MEMBERS_ACTIVE;
            snprintf(table.rows[i].zone, sizeof(table.rows[i].zone), "%c", zones[i]);
            ck_assert(placement_plan(&table, 8));
        }
        expect_sound(&table, 2, true);
        ck_assert_uint_eq(conflicts(&table), 0);
        members_done(&table);
    }
}
END_TEST

START_TEST(random_changes_keep_the_placement_valid)
{
    struct rng rng = rng_of(5);
    for (int run = 0; run < 80; run++) {
        uint8_t want = (uint8_t)rng_between(&rng, 1, 5);
        struct members table = table_of((uint32_t)rng_between(&rng, want, 8), want);
        node_id next = table.rows_count + 1;
        ck_assert(placement_plan(&table, 40));
        for (int step = 0; step < 12; step++) {
            if (rng_below(&rng, 2) == 0 && table.rows_count < 14) {
                members_insert(&table, next++)->state = MEMBERS_ACTIVE;
            } else {
                struct members_row *row = &table.rows[rng_below(&rng, table.rows_count)];
                row->state = (uint8_t)rng_between(&rng, MEMBERS_ACTIVE, MEMBERS_LEAVING);
            }
            uint32_t active = 0, draining = 0;
            for (uint32_t i = 0; i < table.rows_count; i++) {
                active += table.rows[i].state == MEMBERS_ACTIVE;
                draining += table.rows[i].state == MEMBERS_DRAINING;
            }
            uint32_t there = active >= want ? active : active + draining;
            struct members before;
            members_copy(&table, &before);
            bool did = placement_plan(&table, 40);
            ck_assert_int_eq(did, there > 0);
            if (did)
                expect_sound(&table, there < want ? there : want, active >= want);
            else
                ck_assert_uint_eq(moved(&before, &table), 0);
            members_done(&before);
        }
        members_done(&table);
    }
}
END_TEST

/* ---- what an operator expects, by brute force ---------------------------------------------------- */

enum { IDS_MAX = 32 };

/* Counts the pairs of replicas that share a zone, if the one on node `from` were on node `to`. */
static uint32_t pairs_after_move(const struct members *table, const struct members_replica_set *replica_set,
                                 node_id from, node_id to)
{
    const char *zones[RAFT_MEMBERS_MAX];
    uint32_t ret = 0;
    for (uint8_t i = 0; i < replica_set->count; i++) {
        zones[i] = members_find(table, replica_set->ids[i] == from ? to : replica_set->ids[i])->zone;
        for (uint8_t k = 0; k < i; k++)
            ret += zones[i][0] != '\0' && strcmp(zones[i], zones[k]) == 0;
    }
    return ret;
}

/* Tries each move of a replica to an active node. It is allowed if no more replicas share a zone afterwards. No allowed
 * move may spread a slot better, and no series of them may lead from a node to one with two slots fewer. */
static void expect_no_better_placement(const struct members *table)
{
    bool reaches[IDS_MAX][IDS_MAX] = {{false}};
    for (uint32_t slot = 0; slot < table->replica_sets_count; slot++) {
        const struct members_replica_set *replica_set = &table->replica_sets[slot];
        for (const node_id *from = replica_set->ids; from < replica_set->ids + replica_set->count; from++) {
            for (const struct members_row *to = table->rows; to < table->rows + table->rows_count; to++) {
                if (to->state != MEMBERS_ACTIVE || members_has(replica_set, to->id))
                    continue;
                uint32_t before = pairs_after_move(table, replica_set, *from, *from);
                uint32_t after = pairs_after_move(table, replica_set, *from, to->id);
                if (after < before || members_find(table, *from)->state != MEMBERS_ACTIVE)
                    ck_abort_msg("slot %u should move from node %u to %u", slot, (unsigned)*from, (unsigned)to->id);
                reaches[*from][to->id] |= after == before;
            }
        }
    }

    for (node_id via = 1; via <= table->rows_count; via++)
        for (node_id from = 1; from <= table->rows_count; from++)
            for (node_id to = 1; to <= table->rows_count; to++)
                reaches[from][to] |= reaches[from][via] && reaches[via][to];

    for (node_id from = 1; from <= table->rows_count; from++)
        for (node_id to = 1; to <= table->rows_count; to++)
            if (reaches[from][to] && load_of(table, from) >= load_of(table, to) + 2)
                ck_abort_msg("node %u has %u slots, and could give one to node %u, which has %u", (unsigned)from,
                             load_of(table, from), (unsigned)to, load_of(table, to));
}

/* Adds a node in one of `zones`, in which '-' stands for none. */
static node_id add_node(struct members *table, struct rng *rng, const char *zones)
{
    struct members_row *row = members_insert(table, table->rows_count + 1);
    char zone = zones[rng_below(rng, strlen(zones))];
    row->state = MEMBERS_ACTIVE;
    row->zone[0] = zone == '-' ? '\0' : zone;
    return row->id;
}

/* Returns an active node. */
static node_id draw_node(const struct members *table, struct rng *rng)
{
    for (;;) {
        const struct members_row *row = &table->rows[rng_below(rng, table->rows_count)];
        if (row->state == MEMBERS_ACTIVE)
            return row->id;
    }
}

/* Puts each slot on the one node that has restored it. */
static void restore_in_parts(struct members *table, struct rng *rng, uint32_t parts_count)
{
    for (uint32_t part = 0; part < parts_count; part++) {
        node_id id = draw_node(table, rng);
        for (uint32_t slot = part; slot < table->replica_sets_count; slot += parts_count)
            table->replica_sets[slot] = (struct members_replica_set){.count = 1, .ids = {id}};
    }
}

static void change_at_random(struct members *table, struct rng *rng, const char *zones)
{
    node_id id = draw_node(table, rng);
    uint32_t active_count = 0;
    for (uint32_t i = 0; i < table->rows_count; i++)
        active_count += table->rows[i].state == MEMBERS_ACTIVE;

    switch (rng_below(rng, 9)) {
    case 0: /* a drain, or a removal */
        if (active_count > 1)
            members_find(table, id)->state = (uint8_t)rng_between(rng, MEMBERS_DRAINING, MEMBERS_LEAVING);
        break;
    case 1:
        for (uint32_t i = 0; i < table->rows_count; i++)
            if (table->rows[i].state == MEMBERS_DRAINING)
                table->rows[i].state = MEMBERS_ACTIVE;
        break;
    case 2: /* a replacement under another name */
        members_find(table, id)->state = MEMBERS_LEAVING;
        (void)add_node(table, rng, zones);
        break;
    case 3: /* one under the same name */
        members_find(table, id)->state = MEMBERS_LEAVING;
        placement_substitute(table, id, add_node(table, rng, zones));
        break;
    case 4:
        restore_in_parts(table, rng, rng_below(rng, 2) == 0 ? 1 : (uint32_t)rng_between(rng, 1, active_count));
        break;
    case 5:
        table->replica_count = (uint8_t)rng_between(rng, 1, 7);
        break;
    default:
        (void)add_node(table, rng, zones);
    }
}

START_TEST(nodes_fill_evenly_however_they_came)
{
    static const char *const zone_lists[] = {"-", "abc", "ab", "aaabbc", "abcde", "aab--"};
    struct rng rng = rng_of(1);
    for (uint32_t run = 0; run < 600; run++) {
        const char *zones = zone_lists[run % ARRAY_LEN(zone_lists)];
        uint32_t slot_count = (uint32_t)rng_between(&rng, 1, 64);
        struct members table = {.replica_count = 3};
        for (uint64_t count = rng_between(&rng, 1, 6); count > 0; count--)
            (void)add_node(&table, &rng, zones);

        for (int step = 0; step < 16; step++) {
            ck_assert(placement_plan(&table, slot_count));
            expect_no_better_placement(&table);

            /* Otherwise the leader of slot 0 would plan again and again. */
            struct members again;
            members_copy(&table, &again);
            ck_assert(placement_plan(&again, slot_count));
            ck_assert_uint_eq(moved(&table, &again), 0);
            members_done(&again);

            change_at_random(&table, &rng, zones);
        }
        members_done(&table);
    }
}
END_TEST

START_TEST(a_new_node_in_a_zone_gets_its_share_with_the_fewest_moves)
{
    struct members table = table_of(0, 3);
    for (uint32_t i = 0; i < 9; i++) {
        struct members before;
        members_copy(&table, &before);
        struct members_row *row = members_insert(&table, i + 1);
        row->state = MEMBERS_ACTIVE;
        row->zone[0] = "abc"[i % 3];
        ck_assert(placement_plan(&table, SLOTS_MAX));

        ck_assert_uint_eq(load_of(&table, i + 1), SLOTS_MAX / (i / 3 + 1));
        if (i > 0)
            ck_assert_uint_eq(moved(&before, &table), load_of(&table, i + 1));
        members_done(&before);
    }
    members_done(&table);
}
END_TEST

/* ---- leaders ------------------------------------------------------------------------------------- */

enum { LED_SLOTS = 12, LED_NODES = 3 };

/* Node 0 leads all slots, and every other node could lead them. */
static struct node_leader_plan plan_of(struct balance_slot *slots, struct node_leader_move *moves)
{
    struct node_leader_plan plan = {.moves = moves, .nodes_count = LED_NODES};
    for (uint32_t i = 0; i < LED_NODES; i++)
        plan.nodes[i].node = i + 1;
    plan.nodes[0].before = plan.nodes[0].after = LED_SLOTS;
    for (uint32_t i = 0; i < LED_SLOTS; i++)
        slots[i] = (struct balance_slot){.candidates_count = 2, .candidates = {1, 2}};
    return plan;
}

START_TEST(leaders_become_even)
{
    struct balance_slot slots[LED_SLOTS];
    struct node_leader_move moves[LED_SLOTS];
    uint32_t room[] = {LED_SLOTS, LED_SLOTS, LED_SLOTS};
    struct node_leader_plan plan = plan_of(slots, moves);
    balance_plan(slots, LED_SLOTS, room, LED_SLOTS, &plan);
    ck_assert_uint_eq(plan.moves_count, 8);
    for (uint32_t i = 0; i < LED_NODES; i++)
        ck_assert_uint_eq(plan.nodes[i].after, 4);
    for (uint32_t i = 0; i < plan.moves_count; i++) {
        ck_assert_uint_eq(moves[i].from, 1);
        for (uint32_t k = 0; k < i; k++)
            ck_assert_uint_ne(moves[i].slot, moves[k].slot);
    }
    ck_assert_uint_eq(plan.nodes[0].before, LED_SLOTS);
}
END_TEST

/* Moves at most `most` leaders, no more to a node than it can take, only to members of the slot,
 * and none for a difference of one. */
START_TEST(the_slot_that_has_moved_least_moves_first)
{
    struct balance_slot slots[LED_SLOTS];
    struct node_leader_move moves[LED_SLOTS];
    struct node_leader_plan plan = plan_of(slots, moves);
    for (uint32_t i = 0; i < LED_SLOTS; i++)
        slots[i].term = i == 5 ? 1 : 2;

    balance_plan(slots, LED_SLOTS, (uint32_t[]){0, 1, 0}, /* moves_max */ 1, &plan);
    ck_assert_uint_eq(moves[0].slot, 5);
}
END_TEST

START_TEST(leaders_move_within_bounds)
{
    struct balance_slot slots[LED_SLOTS];
    struct node_leader_move moves[LED_SLOTS];
    uint32_t room[] = {LED_SLOTS, 1, LED_SLOTS};
    struct node_leader_plan plan = plan_of(slots, moves);
    slots[5].leader = BALANCE_NO_NODE;
    for (uint32_t i = 0; i < 9; i++)
        slots[i].candidates_count = 1; /* not node 3 */
    balance_plan(slots, LED_SLOTS, room, 3, &plan);
    ck_assert_uint_eq(plan.moves_count, 3);
    plan = plan_of(slots, moves);
    room[1] = 1;
    for (uint32_t i = 0; i < 9; i++)
        slots[i].candidates_count = 1;
    balance_plan(slots, LED_SLOTS, room, LED_SLOTS, &plan);
    ck_assert_uint_eq(plan.nodes[1].after, 1);
    ck_assert_uint_eq(plan.nodes[2].after, 3);
    plan = plan_of(slots, moves);
    plan.nodes[0].after = 5;
    plan.nodes[1].after = plan.nodes[2].after = 4;
    room[1] = LED_SLOTS;
    balance_plan(slots, LED_SLOTS, room, LED_SLOTS, &plan);
    ck_assert_uint_eq(plan.moves_count, 0);
}
END_TEST

Suite *suite_place(void)
{
    Suite *suite = suite_create("place");
    TCase *tcase = tcase_create("place");
    tcase_set_timeout(tcase, 60);
    tcase_add_test(tcase, slots_are_placed_evenly_at_first);
    tcase_add_test(tcase, a_new_node_gets_its_share_with_the_fewest_moves);
    tcase_add_test(tcase, a_leaving_node_holds_nothing_and_a_draining_one_only_what_is_needed);
    tcase_add_test(tcase, replicas_are_in_different_zones);
    tcase_add_test(tcase, a_plan_spans_the_zones_whenever_that_is_possible);
    tcase_add_test(tcase, slots_are_even_in_uneven_zones);
    tcase_add_test(tcase, random_changes_keep_the_placement_valid);
    tcase_add_test(tcase, nodes_fill_evenly_however_they_came);
    tcase_add_test(tcase, a_new_node_in_a_zone_gets_its_share_with_the_fewest_moves);
    tcase_add_test(tcase, leaders_become_even);
    tcase_add_test(tcase, the_slot_that_has_moved_least_moves_first);
    tcase_add_test(tcase, leaders_move_within_bounds);
    suite_add_tcase(suite, tcase);
    return suite;
}
