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

/* Whether a cost includes the distance of a link, which is its shortest ping so far. Without the distances, nodes in
 * several zones compare like nodes side by side: a place is then no fault, and excuses none. */
enum distances { WITH_DISTANCES, WITHOUT_DISTANCES };

static uint16_t ping_cost(uint16_t ping_ms, uint16_t distance_ms, enum distances distances)
{
    if (distances == WITH_DISTANCES || ping_ms == FRAME_DELAY_MAX_MS)
        return ping_ms;
    return ping_ms - MIN(ping_ms, distance_ms);
}

/* Both ends of a link remember its distance, so a restart does not turn a sick node into a far one. */
static uint16_t distance_to(const struct observations *seen, const struct observed_peer *peer)
{
    return MIN(peer->distance_ms, link_in(peer->report, seen->self).distance_ms);
}

/* Returns the time in which this node has at best reached a majority. */
static uint32_t own_distance(const struct observations *seen)
{
    uint16_t distances_ms[NODE_MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < seen->peers_count; i++)
        if (seen->peers[i].report != NULL)
            distances_ms[count++] = distance_to(seen, &seen->peers[i]);
    return time_to_majority(seen, distances_ms, count);
}

/* Returns the least that this node costs. A node cannot time the pings that wait for it, so they are its peers'. */
static struct cost own_cost(const struct observations *seen, enum distances distances)
{
    uint16_t pings_ms[NODE_MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < seen->peers_count; i++) {
        const struct observed_peer *peer = &seen->peers[i];
        if (peer->report == NULL)
            continue;
        uint16_t ping_ms = link_in(peer->report, seen->self).pings.at_least_ms;
        pings_ms[count++] = ping_cost(ping_ms, distance_to(seen, peer), distances);
    }
    return (struct cost){seen->syncs.at_least_ms, seen->reads.at_least_ms, time_to_majority(seen, pings_ms, count)};
}

/* Returns the most that the sender of `report` costs. */
static struct cost cost_of_peer(const struct observations *seen, const struct frame_health *report,
                                enum distances distances)
{
    uint16_t pings_ms[ARRAY_LEN(report->links)];
    for (uint32_t i = 0; i < report->links_count; i++)
        pings_ms[i] = ping_cost(report->links[i].pings.at_most_ms, report->links[i].distance_ms, distances);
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

/* Finds the cost within which a majority of the cluster stays. Returns false if that is not known. */
static bool find_majority_cost(const struct observations *seen, enum distances distances, struct cost *ret)
{
    struct cost costs[NODE_MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < seen->peers_count; i++)
        if (seen->peers[i].report != NULL)
            costs[count++] = cost_of_peer(seen, seen->peers[i].report, distances);
    uint32_t rank = rank_to_compare(seen, count);
    if (rank == 0)
        return false;

    qsort(costs, count, sizeof(*costs), compare_costs);
    *ret = costs[rank - 1];
    return true;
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

/* Finds out whether this node is slow. The distances are excused only if the operator has given the nodes zones. */
static struct node_verdict judge_speed(const struct observations *seen)
{
    struct cost others;
    enum distances distances = seen->has_zone ? WITHOUT_DISTANCES : WITH_DISTANCES;
    if (!find_majority_cost(seen, distances, &others))
        return (struct node_verdict){.cause = NODE_WELL};

    /* Both sides get this node's distance back, because a delay that is small beside it does not matter. */
    struct cost own = own_cost(seen, distances);
    uint32_t distance_ms = seen->has_zone ? own_distance(seen) : 0;
    own.pings_ms += distance_ms;
    others.pings_ms += distance_ms;
    if (is_much_longer(total_of(own), total_of(others)))
        return blame(own, others);

    /* It is far if only the distances make it much slower. They are known even just after its start. */
    bool is_far = distance_ms != FRAME_DELAY_MAX_MS && find_majority_cost(seen, WITH_DISTANCES, &others) &&
                  is_much_longer(total_of(own), total_of(others));
    if (is_far)
        return (struct node_verdict){.cause = NODE_FAR, .own_ms = own.pings_ms, .others_ms = others.pings_ms};
    return (struct node_verdict){.cause = NODE_WELL};
}

/* ---- a node that stands still ----------------------------------------------------------------- */

/* Returns the delay within which a majority of the cluster stays, or FRAME_DELAY_MAX_MS if that is not known. */
static uint16_t majority_delay(const struct observations *seen, uint16_t (*delay_of)(const struct frame_health *report))
{
    uint16_t delays_ms[NODE_MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < seen->peers_count; i++)
        if (seen->peers[i].report != NULL)
            delays_ms[count++] = delay_of(seen->peers[i].report);

    uint32_t rank = rank_to_compare(seen, count);
    qsort(delays_ms, count, sizeof(*delays_ms), compare_durations);
    return rank == 0 ? FRAME_DELAY_MAX_MS : delays_ms[rank - 1];
}

static uint16_t disk_wait_of(const struct frame_health *report)
{
    return MAX(report->syncs_ms, report->waited_ms);
}

static uint16_t pauses_of(const struct frame_health *report)
{
    return report->pauses_ms;
}

/* Judges the delays that the costs miss. A disk that hangs gives no sample, and few pings meet a short pause. */
static struct node_verdict judge_stalls(const struct observations *seen)
{
    /* The disks of the peers may have begun to hang too, since their last reports. */
    uint32_t hung_ms = seen->hung_ms - MIN(seen->hung_ms, (uint32_t)VERDICT_REPORT_AGE_MS);
    if (is_much_longer(hung_ms, majority_delay(seen, disk_wait_of)))
        return (struct node_verdict){.cause = NODE_HUNG_DISK, .own_ms = seen->hung_ms};

    uint32_t own_ms = seen->pauses.at_least_ms, others_ms = majority_delay(seen, pauses_of);
    if (own_ms >= VERDICT_PAUSES_MS && is_much_longer(own_ms, others_ms))
        return (struct node_verdict){.cause = NODE_PAUSES, .own_ms = own_ms, .others_ms = others_ms};
    return (struct node_verdict){.cause = NODE_WELL};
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
    uint32_t pauses_ms = peer->report == NULL ? 0 : peer->report->pauses_ms; /* a ping over any link can meet them */
    uint32_t thirds = 0, detours = 0;
    for (uint32_t i = 0; i < seen->peers_count; i++) {
        const struct observed_peer *third = &seen->peers[i];
        if (third == peer || third->report == NULL)
            continue;

        thirds++;
        uint32_t detour_ms = third->pings.at_most_ms + link_in(third->report, peer->id).pings.at_most_ms + pauses_ms;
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
    struct node_verdict stall = judge_stalls(seen);
    if (stall.cause != NODE_WELL && is_fast_or_far(&ret))
        ret = stall;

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
    case NODE_PAUSES:
        (void)snprintf(ret_text, size, "pauses take %u ms of a second, %u ms on the others", own_ms, others_ms);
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
        [NODE_SLOW_LINK] = "slow_link", [NODE_CUT_LINK] = "cut_link", [NODE_PAUSES] = "pauses",
    };
    assert(cause < NODE_CAUSES);
    return slugs[cause];
}
