/* SPDX-License-Identifier: Apache-2.0 */
/* The rule for degraded nodes, mostly on measurements that the tests make up.
 * tests/sim/scenarios/health has whole clusters. */
#include "base/rng.h"
#include "helpers.h"
#include "node/health/verdict.h"
#include "store/internal.h"
#include "unit.h"

Suite *suite_verdict(void);

enum { NODES_MAX = 9 };

/* What the nodes 1 to `count` have measured. Both bounds of each delay are equal. */
struct measured {
    uint32_t count;
    uint16_t syncs_ms[NODES_MAX + 1], pings_ms[NODES_MAX + 1][NODES_MAX + 1];
    uint16_t pauses_ms[NODES_MAX + 1];
    bool has_zones;                   /* and pings_ms are the distances */
    uint16_t added_ms[NODES_MAX + 1]; /* to each ping from or to this node */
    bool has_quick_pings;             /* among the last few */
    bool is_down[NODES_MAX + 1], is_slow[NODES_MAX + 1];
    uint16_t work[NODES_MAX + 1][FRAME_WORK_KINDS];
    struct node_verdict in_force;
};

static struct frame_delay ping_of(const struct measured *measured, node_id from, node_id to)
{
    uint16_t ms = measured->is_down[to] ? FRAME_DELAY_MAX_MS : measured->pings_ms[MIN(from, to)][MAX(from, to)];
    if (ms != FRAME_DELAY_MAX_MS)
        ms += measured->added_ms[from] + measured->added_ms[to];
    return (struct frame_delay){ms, ms};
}

static uint16_t distance_between(const struct measured *measured, node_id from, node_id to)
{
    return measured->has_zones ? measured->pings_ms[MIN(from, to)][MAX(from, to)] : 0;
}

static struct node_verdict verdict_at(const struct measured *measured, node_id self)
{
    struct frame_health reports[NODES_MAX + 1] = {0};
    struct observations seen = {.self = self,
                                .in_force = measured->in_force,
                                .syncs_ms = measured->syncs_ms[self],
                                .pauses_ms = measured->pauses_ms[self],
                                .has_zone = measured->has_zones};
    for (node_id id = 1; id <= measured->count; id++) {
        reports[id].syncs_ms = measured->syncs_ms[id];
        reports[id].pauses_ms = measured->pauses_ms[id];
        for (size_t kind = 0; kind < FRAME_WORK_KINDS; kind++)
            reports[id].work[kind] = (struct frame_work){measured->work[id][kind], measured->work[id][kind]};
        for (node_id to = 1; to <= measured->count; to++)
            if (to != id)
                reports[id].links[reports[id].links_count++] =
                    (struct frame_link){to, ping_of(measured, id, to), distance_between(measured, id, to)};

        struct frame_delay pings = ping_of(measured, self, id);
        bool answers = pings.at_least_ms != FRAME_DELAY_MAX_MS;
        if (id != self)
            seen.peers[seen.peers_count++] = (struct observed_peer){id,
                                                                    pings,
                                                                    measured->has_quick_pings ? 0 : pings.at_least_ms,
                                                                    distance_between(measured, self, id),
                                                                    measured->is_slow[id],
                                                                    answers,
                                                                    &reports[id]};
    }
    seen.own = reports[self];
    return verdict_of(&seen);
}

static void assert_reason(const struct measured *measured, node_id self, const char *expected)
{
    char text[NODE_NOTICE_MAX_BYTES] = "well";
    struct node_verdict verdict = verdict_at(measured, self);
    if (verdict.cause != NODE_WELL)
        verdict_describe(&verdict, text, sizeof(text));
    ck_assert_str_eq(text, expected);
}

START_TEST(a_slow_disk_is_named_with_both_times)
{
    struct measured measured = {.count = 3, .syncs_ms = {0, 480, 2, 1}};
    assert_reason(&measured, 1, "syncs take 480 ms, 2 ms on the others");
    assert_reason(&measured, 2, "well");
}
END_TEST

START_TEST(a_difference_that_no_user_notices_is_no_fault)
{
    /* Many times as long, but only a few milliseconds */
    assert_reason(&(struct measured){.count = 3, .syncs_ms = {0, 20, 1, 1}}, 1, "well");

    /* Many milliseconds, but little beside the distance between the nodes */
    struct measured spread = {.count = 3, .syncs_ms = {0, 60, 1, 1}, .pings_ms = {[1] = {0, 0, 80, 80}, [2][3] = 80}};
    assert_reason(&spread, 1, "well");
}
END_TEST

START_TEST(a_far_node_excuses_no_slow_disk)
{
    struct measured measured = {.count = 3, .has_zones = true, .pings_ms = {[1] = {0, 0, 150, 150}}};
    ck_assert_int_eq(verdict_at(&measured, 1).cause, NODE_FAR);

    measured.syncs_ms[2] = 100;
    assert_reason(&measured, 2, "syncs take 100 ms, 1 ms on the others");
    assert_reason(&measured, 3, "well");
}
END_TEST

/* Wherever the nodes are, whichever of them are down, and also if another one has a slow network. */
START_TEST(no_node_is_slow_because_of_distances)
{
    struct rng rng = rng_of(1);
    for (int round = 0; round < 2000; round++) {
        struct measured measured = {.count = (uint32_t)rng_between(&rng, 1, NODES_MAX), .has_zones = true};
        for (node_id id = 2; id <= measured.count; id++) {
            measured.is_down[id] = rng_below(&rng, 4) == 0;
            for (node_id to = 1; to < id; to++)
                measured.pings_ms[to][id] = rng_below(&rng, 2) == 0 ? (uint16_t)rng_below(&rng, 300) : 0;
        }
        ck_assert_int_ne(verdict_at(&measured, 1).cause, NODE_SLOW_PINGS);
        measured.added_ms[2] = 600;
        ck_assert_int_ne(verdict_at(&measured, 1).cause, NODE_SLOW_PINGS);
    }
}
END_TEST

START_TEST(pauses_count_if_they_are_long_and_only_on_this_node)
{
    assert_reason(&(struct measured){.count = 3, .pauses_ms = {0, 400, 60, 0}}, 1,
                  "pauses take 400 ms, 60 ms on the others");
    assert_reason(&(struct measured){.count = 3, .pauses_ms = {0, 90, 0, 0}}, 1, "well");
    assert_reason(&(struct measured){.count = 3, .pauses_ms = {0, 400, 400, 400}}, 1, "well");
}
END_TEST

START_TEST(a_bad_link_is_blamed_on_both_ends)
{
    struct measured measured = {.count = 3, .pings_ms = {[1][2] = 300}};
    assert_reason(&measured, 1, "pings to node 2 take 300 ms, 1 ms by way of node 3");
    assert_reason(&measured, 3, "well");

    measured.pings_ms[1][2] = FRAME_DELAY_MAX_MS;
    assert_reason(&measured, 2, "it does not reach node 1, although node 3 reaches both");
}
END_TEST

START_TEST(slow_links_of_one_node_are_blamed_on_that_node_alone)
{
    struct measured measured = {.count = 5, .pings_ms = {[1] = {0, 0, 200, 200, 200, 200}}, .is_down = {[5] = true}};
    assert_reason(&measured, 1, "pings take 200 ms, 1 ms between the others");
    assert_reason(&measured, 2, "well");
}
END_TEST

START_TEST(the_links_of_an_unsound_node_are_not_blamed)
{
    /* Node 1 loses packets, and does not know it yet. Node 5 has been lucky lately. */
    assert_reason(&(struct measured){.count = 5, .pings_ms = {[1] = {0, 0, 300, 300, 300, 0}}}, 2, "well");

    /* Node 1 pauses, and only the pings of node 2 have met that. */
    assert_reason(&(struct measured){.count = 3, .pings_ms = {[1][2] = 300}, .pauses_ms = {[1] = 400}}, 2, "well");

    /* Node 1 loses packets, and knows it. Node 3 has been lucky lately. */
    assert_reason(&(struct measured){.count = 3, .pings_ms = {[1][2] = 300}, .is_slow = {[1] = true}}, 2, "well");
}
END_TEST

/* Whichever links are cut: a node that is well reaches every node that its peers reach. */
START_TEST(every_cut_with_a_way_around_it_is_noticed)
{
    enum { COUNT = 5, LINKS = COUNT * (COUNT - 1) / 2 };
    for (unsigned cuts = 0; cuts < 1u << LINKS; cuts++) {
        struct measured measured = {.count = COUNT};
        unsigned link = 0;
        for (node_id id = 1; id <= COUNT; id++)
            for (node_id to = id + 1; to <= COUNT; to++)
                measured.pings_ms[id][to] = (cuts >> link++ & 1) != 0 ? FRAME_DELAY_MAX_MS : 0;

        bool has_detour = false;
        for (node_id peer = 2; peer <= COUNT; peer++)
            for (node_id third = 2; third <= COUNT; third++)
                has_detour |= measured.pings_ms[1][peer] != 0 && measured.pings_ms[1][third] == 0 &&
                              ping_of(&measured, third, peer).at_most_ms == 0;
        ck_assert_int_eq(verdict_at(&measured, 1).cause, has_detour ? NODE_CUT_LINK : NODE_WELL);
    }
}
END_TEST

START_TEST(a_slow_node_stays_slow_while_another_is_down)
{
    struct measured measured = {.count = 3, .syncs_ms = {[1] = 400}, .is_down = {[2] = true}};
    ck_assert_int_eq(verdict_at(&measured, 1).cause, NODE_SLOW_SYNCS);
    ck_assert_int_eq(verdict_at(&measured, 3).cause, NODE_WELL);
}
END_TEST

START_TEST(two_slower_nodes_have_no_verdict_while_one_is_down)
{
    assert_reason(&(struct measured){.count = 3, .syncs_ms = {0, 1, 150, 150}, .is_down = {[2] = true}}, 3, "well");
}
END_TEST

START_TEST(a_node_that_is_alone_has_no_verdict)
{
    struct measured measured = {.count = 3, .syncs_ms = {[1] = 400}, .is_down = {[2] = true, [3] = true}};
    assert_reason(&measured, 1, "well");
}
END_TEST

static enum fitness fitness_at(const struct measured *measured, node_id self)
{
    struct node_verdict verdict = verdict_at(measured, self);
    return verdict_fitness(&verdict);
}

START_TEST(a_short_delay_is_no_fault)
{
    ck_assert_int_eq(fitness_at(&(struct measured){.count = 3, .syncs_ms = {0, 35, 1, 1}}, 1), FITNESS_SLOWER);
    ck_assert_int_eq(fitness_at(&(struct measured){.count = 3, .syncs_ms = {0, 100, 1, 1}}, 1), FITNESS_SLOW);
    ck_assert_int_eq(fitness_at(&(struct measured){.count = 3, .added_ms = {[1] = 99}}, 1), FITNESS_SLOWER);
    ck_assert_int_eq(fitness_at(&(struct measured){.count = 3, .pings_ms = {[1][2] = 40}}, 1), FITNESS_SLOWER);
    ck_assert_int_eq(fitness_at(&(struct measured){.count = 3, .pings_ms = {[1][2] = 400}}, 1), FITNESS_BAD_LINK);
}
END_TEST

START_TEST(a_delay_counts_only_if_a_faster_peer_works_harder)
{
    for (enum frame_work_kind kind = 0; kind < FRAME_WORK_SYNCS; kind++) {
        struct measured measured = {.count = 5, .added_ms = {[1] = 300}};
        measured.pauses_ms[1] = 90;
        measured.work[1][kind] = 50;
        ck_assert_int_eq(fitness_at(&measured, 1), FITNESS_SLOW);

        measured.work[1][kind] = measured.work[2][kind] = 900;
        ck_assert_int_eq(fitness_at(&measured, 1), FITNESS_WELL);

        measured.work[2][kind] = 901;
        ck_assert_int_eq(fitness_at(&measured, 1), FITNESS_SLOW);

        /* A second hot channel fills the queue of that peer. */
        measured.added_ms[2] = 300;
        ck_assert_int_eq(fitness_at(&measured, 1), FITNESS_WELL);
    }
}
END_TEST

START_TEST(bursts_explain_a_short_delay_of_some_pings)
{
    struct measured measured = {.count = 5, .added_ms = {[1] = 40}, .has_quick_pings = true};
    ck_assert_int_eq(fitness_at(&measured, 1), FITNESS_SLOWER);

    measured.work[1][FRAME_WORK_SENT] = 300;
    ck_assert_int_eq(fitness_at(&measured, 1), FITNESS_WELL);

    measured.has_quick_pings = false;
    ck_assert_int_eq(fitness_at(&measured, 1), FITNESS_SLOWER);

    measured.has_quick_pings = true;
    measured.added_ms[1] = 200;
    ck_assert_int_eq(fitness_at(&measured, 1), FITNESS_SLOW);
}
END_TEST

START_TEST(slow_syncs_count_only_if_a_faster_peer_syncs_as_often)
{
    struct measured measured = {.count = 9, .syncs_ms = {0, 40, 40, 40}};
    for (node_id id = 1; id <= 3; id++)
        measured.work[id][FRAME_WORK_SYNCS] = 25;
    ck_assert_int_eq(fitness_at(&measured, 1), FITNESS_WELL);

    measured.syncs_ms[3] = 1;
    ck_assert_int_eq(fitness_at(&measured, 2), FITNESS_SLOWER);
}
END_TEST

START_TEST(traffic_explains_no_pause)
{
    struct measured measured = {.count = 3, .pauses_ms = {[1] = 400}, .work = {[1][FRAME_WORK_SENT] = 9000}};
    ck_assert_int_eq(verdict_at(&measured, 1).cause, NODE_PAUSES);
}
END_TEST

START_TEST(cpu_time_explains_no_ping_without_pauses)
{
    struct measured measured = {
        .count = 3, .added_ms = {[1] = 200}, .pauses_ms = {[1] = 5}, .work = {[1][FRAME_WORK_CPU] = 900}};
    ck_assert_int_eq(fitness_at(&measured, 1), FITNESS_SLOW);
}
END_TEST

START_TEST(a_busy_leader_with_a_slow_disk_is_degraded)
{
    struct measured measured = {.count = 3, .syncs_ms = {[1] = 200}};
    measured.work[1][FRAME_WORK_CPU] = measured.work[1][FRAME_WORK_SENT] = 900;
    ck_assert_int_eq(fitness_at(&measured, 1), FITNESS_SLOW);

    /* But its syncs take that long too if its CPU quota stops it for as long. */
    measured.added_ms[1] = 150;
    ck_assert_int_eq(fitness_at(&measured, 1), FITNESS_WELL);
}
END_TEST

START_TEST(load_neither_worsens_nor_ends_a_verdict)
{
    struct measured measured = {.count = 3, .added_ms = {[1] = 35}};
    measured.in_force = verdict_at(&measured, 1);
    measured.work[1][FRAME_WORK_SENT] = 9000;
    measured.added_ms[1] = 300;
    ck_assert_int_eq(fitness_at(&measured, 1), FITNESS_SLOWER);

    measured.in_force = (struct node_verdict){.cause = NODE_SLOW_PINGS, .own_ms = 300};
    ck_assert_int_eq(fitness_at(&measured, 1), FITNESS_SLOW);
    measured.added_ms[1] = 35;
    ck_assert_int_eq(fitness_at(&measured, 1), FITNESS_SLOWER);
}
END_TEST

/* A leader needs only one follower, so the queue to the other can be much longer. */
START_TEST(the_queue_of_a_busy_node_is_no_bad_link)
{
    struct measured measured = {.count = 3, .pings_ms = {[1][2] = 300}, .work = {[1][FRAME_WORK_SENT] = 9000}};
    assert_reason(&measured, 1, "well");
    assert_reason(&measured, 2, "well");

    measured.pings_ms[1][2] = FRAME_DELAY_MAX_MS;
    ck_assert_int_eq(verdict_at(&measured, 1).cause, NODE_CUT_LINK);
}
END_TEST

START_TEST(only_a_minority_is_slow)
{
    struct rng rng = rng_of(1);
    uint32_t most = 0;
    for (int round = 0; round < 2000; round++) {
        struct measured measured = {.count = (uint32_t)rng_between(&rng, 1, NODES_MAX)};
        for (node_id id = 1; id <= measured.count; id++) {
            measured.syncs_ms[id] = rng_below(&rng, 2) == 0 ? 1 : (uint16_t)rng_below(&rng, 1000);
            for (node_id to = id + 1; to <= measured.count; to++)
                measured.pings_ms[id][to] = rng_below(&rng, 3) == 0 ? (uint16_t)rng_below(&rng, 1000) : 0;
        }

        uint32_t slow_syncs = 0, slow_pings = 0;
        for (node_id id = 1; id <= measured.count; id++) {
            enum node_cause cause = verdict_at(&measured, id).cause;
            slow_syncs += cause == NODE_SLOW_SYNCS;
            slow_pings += cause == NODE_SLOW_PINGS;
        }
        uint32_t slow = MAX(slow_syncs, slow_pings);
        ck_assert_uint_lt(2 * slow, measured.count);
        most = MAX(most, slow);
    }
    ck_assert_uint_eq(most, NODES_MAX / 2);
}
END_TEST

/* ---- the work that a node measures ------------------------------------------------------------- */

static struct world *world_that_knows_its_pings(void)
{
    struct world *world = test_world(3, NULL);
    ck_assert(world_run(world, 10000));
    return world;
}

static enum node_cause cause_at(struct world *world, node_id id)
{
    return test_metrics(world, id).verdict.cause;
}

START_TEST(the_bytes_of_clients_explain_slow_pings)
{
    for (int is_upload = 0; is_upload <= 1; is_upload++) {
        struct world *world = world_that_knows_its_pings();
        world->delay_ms[1][2] = world->delay_ms[1][3] = 150;
        for (int second = 0; second < 20; second++) {
            node_count_traffic(world_node(world, 1), is_upload ? 0 : 1 << 20, is_upload ? 1 << 20 : 0);
            ck_assert(world_run(world, 1000));
            ck_assert_int_eq(cause_at(world, 1), NODE_WELL);
        }

        /* The pings stay slow without the load, so it was a fault after all. */
        ck_assert(world_run(world, 30000));
        ck_assert_int_eq(cause_at(world, 1), NODE_SLOW_PINGS);
        world_free(world);
    }
}
END_TEST

START_TEST(small_bursts_hide_no_slow_network)
{
    struct world *world = world_that_knows_its_pings();
    world->delay_ms[1][2] = world->delay_ms[1][3] = 150;
    for (int burst = 0; burst < 2; burst++) {
        node_count_traffic(world_node(world, 1), 1000 << 10, 0);
        ck_assert(world_run(world, 1500));
    }
    ck_assert(world_run(world, 5000));
    ck_assert_int_eq(cause_at(world, 1), NODE_SLOW_PINGS);
    world_free(world);
}
END_TEST

START_TEST(busy_seconds_explain_the_pings_after_them)
{
    struct world *world = world_that_knows_its_pings();
    world->delay_ms[1][2] = world->delay_ms[1][3] = 150;
    for (int second = 0; second < 10; second++) {
        node_count_traffic(world_node(world, 1), second < 3 ? 1000 << 10 : 0, 0);
        ck_assert(world_run(world, 1000));
        ck_assert_int_eq(cause_at(world, 1), NODE_WELL);
    }
    world_free(world);
}
END_TEST

/* Sends a message at node 2 in each of so many seconds. The kernel counts other bytes for node 1, as of a flush. */
static void send_beside_bytes(struct world *world, int seconds, uint64_t bytes_per_s)
{
    for (int second = 0; second < seconds; second++) {
        uint64_t end_us = world->now_us + 1000000;
        world->machines[1].disk_bytes += bytes_per_s;
        (void)test_send(world, 2, "x");
        ck_assert(world_run(world, (end_us - MIN(end_us, world->now_us)) / 1000));
    }
}

START_TEST(bytes_explain_a_slow_disk_only_while_they_last)
{
    struct world *world = world_that_knows_its_pings();
    world->machines[1].slow_ms = 150;
    send_beside_bytes(world, 20, 8 << 20);
    ck_assert_int_eq(cause_at(world, 1), NODE_WELL);

    send_beside_bytes(world, 10, 0);
    ck_assert_int_eq(cause_at(world, 1), NODE_SLOW_SYNCS);

    /* The cluster has recovered, and writes much again. */
    send_beside_bytes(world, 60, 8 << 20);
    ck_assert_int_eq(cause_at(world, 1), NODE_SLOW_SYNCS);
    world_free(world);
}
END_TEST

/* Returns the verdict of a node whose disk does so many reads in each second, of 50 ms each. */
static enum node_cause cause_after_reads(uint64_t count)
{
    struct world *world = world_that_knows_its_pings();
    struct engine *engine = world->machines[1].store->engine;
    for (int second = 0; second < 10; second++) {
        engine->file_reads += count;
        engine->file_reads_us += count * 50000;
        ck_assert(world_run(world, 1000));
    }
    enum node_cause ret = cause_at(world, 1);
    world_free(world);
    return ret;
}

START_TEST(many_reads_explain_slow_reads)
{
    ck_assert_int_eq(cause_after_reads(20), NODE_SLOW_READS);
    ck_assert_int_eq(cause_after_reads(100), NODE_WELL);
}
END_TEST

/* The period of a CPU quota is as long as a tick, so in some phases no tick meets a pause. */
START_TEST(a_busy_loop_sees_pauses_in_every_phase)
{
    for (uint64_t phase_ms = 0; phase_ms < 100; phase_ms += 10) {
        struct world *world = world_that_knows_its_pings();
        struct machine *machine = &world->machines[1];
        world->delay_ms[1][2] = world->delay_ms[1][3] = 70; /* its pings also wait for the next period */
        ck_assert(world_run(world, phase_ms));
        for (int period = 0; period < 150; period++) {
            machine->cpu_us += 20000;
            machine->is_paused = true;
            ck_assert(world_run(world, 80));
            machine->is_paused = false;
            ck_assert(world_run(world, 20));
        }
        ck_assert_int_eq(cause_at(world, 1), NODE_WELL);
        world_free(world);
    }
}
END_TEST

Suite *suite_verdict(void)
{
    return UNIT_SUITE(
        "verdict", 60, a_slow_disk_is_named_with_both_times, a_difference_that_no_user_notices_is_no_fault,
        a_bad_link_is_blamed_on_both_ends, slow_links_of_one_node_are_blamed_on_that_node_alone,
        the_links_of_an_unsound_node_are_not_blamed, every_cut_with_a_way_around_it_is_noticed,
        a_slow_node_stays_slow_while_another_is_down, only_a_minority_is_slow, a_far_node_excuses_no_slow_disk,
        no_node_is_slow_because_of_distances, pauses_count_if_they_are_long_and_only_on_this_node,
        two_slower_nodes_have_no_verdict_while_one_is_down, a_node_that_is_alone_has_no_verdict,
        a_short_delay_is_no_fault, a_delay_counts_only_if_a_faster_peer_works_harder,
        a_busy_leader_with_a_slow_disk_is_degraded, load_neither_worsens_nor_ends_a_verdict,
        the_queue_of_a_busy_node_is_no_bad_link, cpu_time_explains_no_ping_without_pauses,
        bursts_explain_a_short_delay_of_some_pings, traffic_explains_no_pause,
        slow_syncs_count_only_if_a_faster_peer_syncs_as_often, small_bursts_hide_no_slow_network,
        busy_seconds_explain_the_pings_after_them, bytes_explain_a_slow_disk_only_while_they_last,
        the_bytes_of_clients_explain_slow_pings, many_reads_explain_slow_reads, a_busy_loop_sees_pauses_in_every_phase);
}
