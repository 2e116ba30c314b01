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

static bool is_much_longer(uint32_t ms, uint32_t other_ms)
{
    return ms > VERDICT_FACTOR * other_ms && ms > other_ms + VERDICT_MARGIN_MS;
}

static int compare_durations(const void *a, const void *b)
{
    return *(const uint16_t *)a - *(const uint16_t *)b;
}

/* Returns the rank-th shortest of `count` delays, or FRAME_DELAY_MAX_MS if there are too few. Sorts them. */
static uint16_t nth_shortest(uint16_t *delays_ms, uint32_t count, uint32_t rank)
{
    qsort(delays_ms, count, sizeof(*delays_ms), compare_durations);
    return count < rank ? FRAME_DELAY_MAX_MS : delays_ms[rank - 1];
}

static uint32_t majority_of(const struct observations *seen)
{
    return (seen->peers_count + 1) / 2 + 1;
}

/* Returns what the sender of `report` knows of its pings to a node. */
static struct frame_link link_in(const struct frame_health *report, node_id id)
{
    for (uint32_t i = 0; i < report->links_count; i++)
        if (report->links[i].to == id)
            return report->links[i];
    return (struct frame_link){.pings.at_most_ms = FRAME_DELAY_MAX_MS, .distance_ms = FRAME_DELAY_MAX_MS};
}

/* ---- load -------------------------------------------------------------------------------------- */

static bool is_of_disk(enum node_cause cause)
{
    return cause == NODE_SLOW_SYNCS || cause == NODE_SLOW_READS || cause == NODE_HUNG_DISK;
}

static bool may_do_more(const struct frame_health *slow, const struct frame_health *fast, enum frame_work_kind kind,
                        uint16_t light)
{
    return slow->work[kind].at_most > light && slow->work[kind].at_most >= fast->work[kind].at_least;
}

/* Returns whether work can explain why the sender of `slow` has this delay, and that of `fast` does not.
 *
 * A full queue looks just like a fault. But among equal nodes, the one that does more has the longer queue. So a
 * faster peer is evidence of a fault only if it does more of each kind of work that can cause the delay. There is no
 * tolerance, because near the limit a few percent make all the difference. */
static bool is_due_to_work(const struct node_verdict *delay, const struct frame_health *slow,
                           const struct frame_health *fast)
{
    /* Syncs can exhaust a limit of IOPS; health.c has allowed for their bytes. Here both bounds favor a verdict, because
     * the replicas of a slot sync for the same entries, and a slow disk combines more of them. */
    if (is_of_disk(delay->cause))
        return slow->work[FRAME_WORK_SYNCS].at_least > fast->work[FRAME_WORK_SYNCS].at_most;

    /* A lack of CPU time delays a ping only by a few of the loop's pauses. Those within the margin are not seen. */
    bool can_lack_cpu = !is_much_longer(delay->own_ms, slow->pauses_ms + VERDICT_MARGIN_MS);
    bool fills_link = may_do_more(slow, fast, FRAME_WORK_SENT, VERDICT_LIGHT_KIB) ||
                      may_do_more(slow, fast, FRAME_WORK_RECEIVED, VERDICT_LIGHT_KIB);
    return (can_lack_cpu && may_do_more(slow, fast, FRAME_WORK_CPU, VERDICT_LIGHT_CPU_MS)) ||
           (fills_link && delay->cause != NODE_PAUSES);
}

/* ---- a slow node ------------------------------------------------------------------------------ */

/* Returns what a link adds to the delay with the cause NODE_FAR or NODE_SLOW_PINGS. If the nodes have zones, the
 * distance of a link is no part of its pings: a place is then no fault, and excuses none. */
static uint16_t delay_of_link(const struct observations *seen, enum node_cause cause, uint16_t ping_ms,
                              uint16_t distance_ms)
{
    if (!seen->has_zone)
        distance_ms = 0;
    if (cause == NODE_FAR)
        return distance_ms;
    return ping_ms == FRAME_DELAY_MAX_MS ? ping_ms : ping_ms - MIN(ping_ms, distance_ms);
}

/* Returns the least time in which a majority reaches this node, or 0 if none does. A node cannot time the pings that
 * wait for it, so they are its peers'. */
static uint16_t own_time_to_majority(const struct observations *seen, enum node_cause cause)
{
    uint16_t delays_ms[NODE_MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < seen->peers_count; i++) {
        const struct observed_peer *peer = &seen->peers[i];
        if (!peer->answers)
            continue;

        /* Both ends of a link remember its distance, so a restart does not turn a sick node into a far one. */
        struct frame_link link = link_in(peer->report, seen->self);
        uint16_t distance_ms = MIN(peer->distance_ms, link.distance_ms);
        delays_ms[count++] = delay_of_link(seen, cause, link.pings.at_least_ms, distance_ms);
    }
    uint16_t ret = nth_shortest(delays_ms, count, majority_of(seen) - 1);
    return ret == FRAME_DELAY_MAX_MS ? 0 : ret;
}

/* Returns the upper bound of a delay of the sender of `report`. */
static uint16_t delay_of_peer(const struct observations *seen, const struct frame_health *report, enum node_cause cause)
{
    if (cause == NODE_SLOW_SYNCS)
        return report->syncs_ms;
    if (cause == NODE_SLOW_READS)
        return report->reads_ms;
    if (cause == NODE_PAUSES)
        return report->pauses_ms;
    if (cause == NODE_HUNG_DISK)
        return MAX(report->syncs_ms, report->waited_ms);

    uint16_t delays_ms[ARRAY_LEN(report->links)];
    for (uint32_t i = 0; i < report->links_count; i++)
        delays_ms[i] = delay_of_link(seen, cause, report->links[i].pings.at_most_ms, report->links[i].distance_ms);
    return nth_shortest(delays_ms, report->links_count, majority_of(seen) - 1);
}

/* Returns the delay within which a majority of the cluster stays without this node. So only a minority can be much
 * slower. A peer that is down counts with its last report, so that a restart neither cures nor condemns another. */
static uint16_t delay_of_majority(const struct observations *seen, enum node_cause cause)
{
    uint16_t delays_ms[NODE_MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < seen->peers_count; i++)
        if (seen->peers[i].report != NULL)
            delays_ms[count++] = delay_of_peer(seen, seen->peers[i].report, cause);
    return nth_shortest(delays_ms, count, majority_of(seen));
}

/* Returns whether slow pings may just have waited behind large messages of this node. Pings come once a second, so
 * they can meet regular bursts again and again, and miss those of a busier peer. A slow link delays every ping. */
static bool is_due_to_bursts(const struct observations *seen, const struct node_verdict *delay, uint32_t rest_ms)
{
    const struct frame_work *work = seen->own.work;
    if (delay->cause != NODE_SLOW_PINGS || delay->own_ms >= VERDICT_HARM_MS ||
        MAX(work[FRAME_WORK_SENT].at_most, work[FRAME_WORK_RECEIVED].at_most) < VERDICT_BURST_KIB)
        return false;

    uint16_t steady_ms[NODE_MEMBERS_MAX];
    uint32_t count = 0;
    for (const struct observed_peer *peer = seen->peers; peer < seen->peers + seen->peers_count; peer++)
        if (peer->answers)
            steady_ms[count++] = delay_of_link(seen, NODE_SLOW_PINGS, peer->steady_ms, peer->distance_ms);
    return !is_much_longer(nth_shortest(steady_ms, count, majority_of(seen) - 1) + rest_ms, delay->others_ms + rest_ms);
}

/* Judges one delay of this node. */
static struct node_verdict judge_delay(const struct observations *seen, enum node_cause cause, uint32_t own_ms)
{
    /* What a request waits for besides is added to both sides: a delay that is small beside that does not matter. */
    static const enum node_cause parts[] = {NODE_SLOW_SYNCS, NODE_SLOW_READS, NODE_SLOW_PINGS};
    uint32_t rest_ms = cause == NODE_FAR ? 0 : own_time_to_majority(seen, NODE_FAR);
    for (size_t i = 0; i < ARRAY_LEN(parts) && cause != NODE_HUNG_DISK; i++) /* a hang cannot wait for their pings */
        rest_ms += parts[i] == cause ? 0 : delay_of_majority(seen, parts[i]);

    /* The thread that times the disk stands still whenever the process does, as under a CPU quota. Pings show that. */
    if (is_of_disk(cause))
        rest_ms += own_time_to_majority(seen, NODE_SLOW_PINGS);

    struct node_verdict ret = {.cause = cause, .own_ms = own_ms, .others_ms = delay_of_majority(seen, cause)};
    if (!is_much_longer(own_ms + rest_ms, ret.others_ms + rest_ms))
        return (struct node_verdict){.cause = NODE_WELL};
    if (cause == NODE_FAR || verdict_fitness(&ret) <= verdict_fitness(&seen->in_force))
        return ret;

    if (is_due_to_bursts(seen, &ret, rest_ms))
        return seen->in_force;

    /* A worse verdict needs a faster peer that works harder. Load does not end a verdict either: the node has given its
     * slots away, and would get them back only because the cluster has recovered. */
    for (uint32_t i = 0; i < seen->peers_count; i++) {
        const struct observed_peer *peer = &seen->peers[i];
        if (peer->answers && !is_due_to_work(&ret, &seen->own, peer->report) &&
            is_much_longer(own_ms + rest_ms, delay_of_peer(seen, peer->report, cause) + rest_ms))
            return ret;
    }
    return seen->in_force;
}

/* ---- a bad link ------------------------------------------------------------------------------- */

/* Judges the link to `peer`. It is bad if the way over a third node is much shorter. That node then reaches both ends,
 * and should lead (Ng et al., "Omni-Paxos", EuroSys 2023, section 2).
 *
 * A cut link is one whose ping never ends. Requests fail on it, so one such third node is enough. A delay can be chance
 * instead: a peer that loses packets is slow now for one node, now for another. So most third nodes must agree. */
static struct node_verdict judge_link(const struct observations *seen, const struct observed_peer *peer)
{
    bool is_cut = !peer->answers;
    struct node_verdict ret = {
        .cause = is_cut ? NODE_CUT_LINK : NODE_SLOW_LINK, .own_ms = peer->pings.at_least_ms, .peer = peer->id};
    uint32_t pauses_ms = is_cut ? 0 : peer->report->pauses_ms; /* a ping over any link can meet them */
    uint32_t thirds = 0, detours = 0;
    for (uint32_t i = 0; i < seen->peers_count; i++) {
        const struct observed_peer *third = &seen->peers[i];
        if (third == peer || !third->answers)
            continue;

        thirds++;
        if (!is_cut && verdict_fitness(&ret) > verdict_fitness(&seen->in_force) &&
            (is_due_to_work(&ret, &seen->own, third->report) || is_due_to_work(&ret, peer->report, third->report)))
            continue;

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

enum fitness verdict_fitness(const struct node_verdict *verdict)
{
    if (verdict->cause == NODE_WELL)
        return FITNESS_WELL;
    if (verdict->cause == NODE_FAR || verdict->own_ms < VERDICT_HARM_MS)
        return FITNESS_SLOWER;
    return verdict->cause == NODE_SLOW_LINK || verdict->cause == NODE_CUT_LINK ? FITNESS_BAD_LINK : FITNESS_SLOW;
}

static void keep_worse(struct node_verdict *kept, struct node_verdict other)
{
    if (verdict_fitness(&other) > verdict_fitness(kept))
        *kept = other;
}

struct node_verdict verdict_of(const struct observations *seen)
{
    struct node_verdict ret = {.cause = NODE_WELL};
    if (seen->peers_count < 2)
        return ret; /* one node is no minority, and a link has no way around it */

    keep_worse(&ret, judge_delay(seen, NODE_SLOW_SYNCS, seen->syncs_ms));
    keep_worse(&ret, judge_delay(seen, NODE_SLOW_READS, seen->reads_ms));
    keep_worse(&ret, judge_delay(seen, NODE_SLOW_PINGS, own_time_to_majority(seen, NODE_SLOW_PINGS)));
    keep_worse(&ret, judge_delay(seen, NODE_FAR, own_time_to_majority(seen, NODE_FAR)));

    /* A disk that hangs gives no sample. The disks of the peers may have begun to hang too, since their last reports. */
    if (seen->hung_ms > VERDICT_REPORT_AGE_MS)
        keep_worse(&ret, judge_delay(seen, NODE_HUNG_DISK, seen->hung_ms - VERDICT_REPORT_AGE_MS));

    /* Few pings meet a pause. A short one matters only if it is frequent, and then they do. */
    if (seen->pauses_ms >= VERDICT_HARM_MS)
        keep_worse(&ret, judge_delay(seen, NODE_PAUSES, seen->pauses_ms));

    uint32_t cut_links = 0;
    for (uint32_t i = 0; i < seen->peers_count; i++) {
        if (seen->peers[i].is_slow)
            continue; /* it takes the blame for its links, and its clients avoid it */
        struct node_verdict link = judge_link(seen, &seen->peers[i]);
        cut_links += link.cause == NODE_CUT_LINK;
        keep_worse(&ret, link);
    }
    ret.cut_links = cut_links;
    return ret;
}

void verdict_describe(const struct node_verdict *verdict, char *ret_text, size_t size)
{
    uint32_t own_ms = verdict->own_ms, others_ms = MAX(verdict->others_ms, 1u); /* "0 ms" would look like no value */
    switch (verdict->cause) {
    case NODE_SLOW_SYNCS:
    case NODE_SLOW_READS:
    case NODE_PAUSES:
        (void)snprintf(ret_text, size, "%s take %u ms, %u ms on the others", node_cause_slug(verdict->cause), own_ms,
                       others_ms);
        break;
    case NODE_SLOW_PINGS:
    case NODE_FAR:
        (void)snprintf(ret_text, size, "pings take %u ms, %u ms between the others", own_ms, others_ms);
        break;
    case NODE_HUNG_DISK:
        (void)snprintf(ret_text, size, "the disk has not answered for over %u ms", own_ms);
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
