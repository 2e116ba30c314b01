/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether this node is degraded, by comparing it with its peers. Fixed limits would not do: a sync of 30 ms is
 * normal on one kind of disk, and a fault on another (Lu et al., "One-Size-Fits-None", NSDI 2025).
 *
 * Each comparison sets the lower bound of one delay against the upper bound of another (struct frame_delay). So it
 * needs evidence on both sides, and neither noise nor a slowdown of all nodes tips it. */
#include "node/health/verdict.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

/* What a request that a node handles may have to wait for. */
struct cost {
    uint32_t syncs_ms, reads_ms;
    uint32_t pings_ms; /* the time to reach a majority */
};

static uint32_t total_of(struct cost cost)
{
    return cost.syncs_ms + cost.reads_ms + cost.pings_ms;
}

static bool is_much_longer(uint32_t ms, uint32_t other_ms)
{
    return ms > VERDICT_FACTOR * other_ms && ms > other_ms + VERDICT_MARGIN_MS;
}

static int compare_durations(const void *a, const void *b)
{
    return *(const uint16_t *)a - *(const uint16_t *)b;
}

static int compare_costs(const void *a, const void *b)
{
    return (int)total_of(*(const struct cost *)a) - (int)total_of(*(const struct cost *)b);
}

/* Returns the time in which a node reaches a majority, given its pings to `count` peers. Sorts them. */
static uint16_t time_to_majority(const struct observations *seen, uint16_t *pings_ms, uint32_t count)
{
    uint32_t needed = (seen->peers_count + 1) / 2; /* the node itself makes the majority complete */
    qsort(pings_ms, count, sizeof(*pings_ms), compare_durations);
    return count < needed ? FRAME_DELAY_MAX_MS : pings_ms[needed - 1];
}

/* Returns what the sender of `report` knows of its pings to a node. */
static struct frame_link link_in(const struct frame_health *report, node_id id)
{
    for (uint32_t i = 0; i < report->links_count; i++)
        if (report->links[i].to == id)
            return report->links[i];
    return (struct frame_link){.pings.at_most_ms = FRAME_DELAY_MAX_MS, .distance_ms = FRAME_DELAY_MAX_MS};
}

/* ---- a slow node ------------------------------------------------------------------------------ */

/* Returns the least that this node costs. A node that stutters cannot time itself, so the pings are its peers'. */
static struct cost own_cost(const struct observations *seen)
{
    uint16_t pings_ms[NODE_MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < seen->peers_count; i++)
        if (seen->peers[i].report != NULL)
            pings_ms[count++] = link_in(seen->peers[i].report, seen->self).pings.at_least_ms;
    return (struct cost){seen->syncs.at_least_ms, seen->reads.at_least_ms, time_to_majority(seen, pings_ms, count)};
}

/* Returns the most that the sender of `report` costs. */
static struct cost cost_of_peer(const struct observations *seen, const struct frame_health *report)
{
    uint16_t pings_ms[ARRAY_LEN(report->links)];
    for (uint32_t i = 0; i < report->links_count; i++)
        pings_ms[i] = report->links[i].pings.at_most_ms;
    return (struct cost){report->syncs_ms, report->reads_ms, time_to_majority(seen, pings_ms, report->links_count)};
}

/* Returns the rank of the peer with which this node compares itself, among the `count` that answer; 1 is the fastest.
 * That peer completes a majority of the cluster without this node, so only a minority can be much slower. If the peers
 * are a majority only with this node, it is the slowest, so that the loss of a node does not cure another. Returns 0 if
 * they are fewer, or if one node is no minority. */
static uint32_t rank_to_compare(const struct observations *seen, uint32_t count)
{
    uint32_t majority = (seen->peers_count + 1) / 2 + 1;
    if (count + 1 < majority || seen->peers_count < 2)
        return 0;
    return MIN(count, majority);
}

static bool find_majority_cost(const struct observations *seen, struct cost *ret)
{
    struct cost costs[NODE_MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < seen->peers_count; i++)
        if (seen->peers[i].report != NULL)
            costs[count++] = cost_of_peer(seen, seen->peers[i].report);
    uint32_t rank = rank_to_compare(seen, count);
    if (rank == 0)
        return false;

    qsort(costs, count, sizeof(*costs), compare_costs);
    *ret = costs[rank - 1];
    return true;
}

/* Returns the part of the pings that this node's place explains: the time in which it has reached a majority at best.
 * Both ends of a link remember that, so a restart does not turn a sick node into a far one. */
static uint32_t distance_of(const struct observations *seen)
{
    uint16_t distances_ms[NODE_MEMBERS_MAX];
    for (uint32_t i = 0; i < seen->peers_count; i++) {
        const struct observed_peer *peer = &seen->peers[i];
        distances_ms[i] = peer->distance_ms;
        if (peer->report != NULL)
            distances_ms[i] = MIN(distances_ms[i], link_in(peer->report, seen->self).distance_ms);
    }
    return seen->has_zone ? time_to_majority(seen, distances_ms, seen->peers_count) : 0;
}

static int64_t excess_of(const struct node_verdict *verdict)
{
    return (int64_t)verdict->own_ms - verdict->others_ms;
}

/* Returns the verdict that blames the part of the cost which exceeds that of the others most. */
static struct node_verdict blame(struct cost own, struct cost others)
{
    const struct node_verdict parts[] = {
        {.cause = NODE_SLOW_SYNCS, .own_ms = own.syncs_ms, .others_ms = others.syncs_ms},
        {.cause = NODE_SLOW_READS, .own_ms = own.reads_ms, .others_ms = others.reads_ms},
        {.cause = NODE_SLOW_PINGS, .own_ms = own.pings_ms, .others_ms = others.pings_ms},
    };
    const struct node_verdict *worst = &parts[0];
    for (size_t i = 1; i < ARRAY_LEN(parts); i++)
        if (excess_of(&parts[i]) > excess_of(worst))
            worst = &parts[i];
    return *worst;
}

static struct node_verdict judge_speed(const struct observations *seen)
{
    struct cost others;
    if (!find_majority_cost(seen, &others))
        return (struct node_verdict){.cause = NODE_WELL};

    struct cost own = own_cost(seen);
    if (is_much_longer(total_of(own), total_of(others) + distance_of(seen)))
        return blame(own, others);
    if (is_much_longer(total_of(own), total_of(others)))
        return (struct node_verdict){.cause = NODE_FAR, .own_ms = own.pings_ms, .others_ms = others.pings_ms};
    return (struct node_verdict){.cause = NODE_WELL};
}

/* A disk that hangs gives no sample, so the wait itself is compared with the syncs and waits of the peers. Only the
 * part of it counts that is older than their reports: their disks may have begun to hang at the same moment. */
static bool hangs_alone(const struct observations *seen)
{
    uint16_t waits_ms[NODE_MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < seen->peers_count; i++) {
        const struct frame_health *report = seen->peers[i].report;
        if (report != NULL)
            waits_ms[count++] = MAX(report->syncs_ms, report->waited_ms);
    }
    uint32_t rank = rank_to_compare(seen, count);
    if (rank == 0 || seen->hung_ms <= VERDICT_REPORT_AGE_MS)
        return false;

    qsort(waits_ms, count, sizeof(*waits_ms), compare_durations);
    return is_much_longer(seen->hung_ms - VERDICT_REPORT_AGE_MS, waits_ms[rank - 1]);
}

/* ---- a bad link ------------------------------------------------------------------------------- */

/* Judges the link to `peer`. It is bad if the way over a third node is much shorter. That node then reaches both ends,
 * and should lead (Ng et al., "Omni-Paxos", EuroSys 2023, section 2).
 *
 * A cut link is one whose ping never ends. Requests fail on it, so one such third node is enough. A delay can be chance
 * instead: a peer that loses packets is slow now for one node, now for another. So most third nodes must agree. */
static struct node_verdict judge_link(const struct observations *seen, const struct observed_peer *peer)
{
    bool is_cut = peer->report == NULL;
    struct node_verdict ret = {
        .cause = is_cut ? NODE_CUT_LINK : NODE_SLOW_LINK, .own_ms = peer->pings.at_least_ms, .peer = peer->id};
    uint32_t thirds = 0, detours = 0;
    for (uint32_t i = 0; i < seen->peers_count; i++) {
        const struct observed_peer *third = &seen->peers[i];
        if (third == peer || third->report == NULL)
            continue;

        thirds++;
        uint32_t detour_ms = third->pings.at_most_ms + link_in(third->report, peer->id).pings.at_most_ms;
        if (is_much_longer(ret.own_ms, detour_ms) && detours++ == 0) {
            ret.others_ms = detour_ms;
            ret.third = third->id;
        }
    }

    uint32_t by_chance = is_cut ? 0 : thirds / 2;
    return detours > by_chance ? ret : (struct node_verdict){.cause = NODE_WELL};
}

/* ---- the verdict ------------------------------------------------------------------------------ */

static bool is_fast_or_far(const struct node_verdict *verdict)
{
    return verdict->cause == NODE_WELL || verdict->cause == NODE_FAR;
}

struct node_verdict verdict_of(const struct observations *seen)
{
    struct node_verdict ret = judge_speed(seen);
    if (is_fast_or_far(&ret) && hangs_alone(seen))
        ret = (struct node_verdict){.cause = NODE_HUNG_DISK, .own_ms = seen->hung_ms};

    uint32_t cut_links = 0;
    for (uint32_t i = 0; i < seen->peers_count; i++) {
        if (seen->peers[i].is_slow)
            continue; /* it takes the blame for its links, and its clients avoid it */
        struct node_verdict link = judge_link(seen, &seen->peers[i]);
        cut_links += link.cause == NODE_CUT_LINK;
        if (link.cause != NODE_WELL && is_fast_or_far(&ret))
            ret = link;
    }
    ret.cut_links = cut_links;
    return ret;
}

void verdict_describe(const struct node_verdict *verdict, char *ret_text, size_t size)
{
    uint32_t own_ms = verdict->own_ms, others_ms = MAX(verdict->others_ms, 1u); /* "0 ms" would look like no value */
    switch (verdict->cause) {
    case NODE_SLOW_SYNCS:
        (void)snprintf(ret_text, size, "syncs take %u ms, %u ms on the others", own_ms, others_ms);
        break;
    case NODE_SLOW_READS:
        (void)snprintf(ret_text, size, "reads take %u ms, %u ms on the others", own_ms, others_ms);
        break;
    case NODE_SLOW_PINGS:
    case NODE_FAR:
        (void)snprintf(ret_text, size, "pings take %u ms, %u ms between the others", own_ms, others_ms);
        break;
    case NODE_HUNG_DISK:
        (void)snprintf(ret_text, size, "the disk has not answered for %u ms", own_ms);
        break;
    case NODE_SLOW_LINK:
        (void)snprintf(ret_text, size, "pings to node %" PRIu64 " take %u ms, %u ms by way of node %" PRIu64,
                       verdict->peer, own_ms, others_ms, verdict->third);
        break;
    case NODE_CUT_LINK:
        (void)snprintf(ret_text, size, "it does not reach node %" PRIu64 ", although node %" PRIu64 " reaches both",
                       verdict->peer, verdict->third);
        break;
    case NODE_WELL:
    case NODE_CAUSES:
        (void)snprintf(ret_text, size, "it is well");
        break;
    }
}

const char *node_cause_slug(enum node_cause cause)
{
    static const char *const slugs[NODE_CAUSES] = {
        [NODE_WELL] = "none",           [NODE_FAR] = "distance",      [NODE_SLOW_SYNCS] = "syncs",
        [NODE_SLOW_READS] = "reads",    [NODE_SLOW_PINGS] = "pings",  [NODE_HUNG_DISK] = "hung_disk",
        [NODE_SLOW_LINK] = "slow_link", [NODE_CUT_LINK] = "cut_link",
    };
    assert(cause < NODE_CAUSES);
    return slugs[cause];
}
