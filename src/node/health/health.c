/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the recent delays of this node and the reports of its peers, and acts on the verdict (health.h). Nothing here
 * is stored, so a node that starts is well. */
#include "node/health/health.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/health/alarm.h"
#include "node/health/verdict.h"
#include "node/limits.h"
#include "node/state/node_state.h"
#include "sys/log.h"

enum {
    WINDOW = 20,       /* samples that are kept of each delay; there is about one a second */
    AT_LEAST_RANK = 4, /* the lower bound of a delay is the fourth longest sample, */
    AT_MOST_RANK = 2,  /* and the upper bound the second longest, so that one outlier does not count */
    KNOWN_AFTER = 6,   /* pings have no upper bound before there are this many samples */

    SILENT_S = 3,     /* the report of a peer that has owed an answer for this many seconds is out of date */
    CUT_S = 5,        /* the link may be cut. If the peer is dead instead, the other peers have said so by then */
    STALE_S = 20,     /* a peer that last called itself slow is no longer excused by that */
    LATE_MS = 1000,   /* a ping that takes this long is more than an outlier */
    OUTAGE_MS = 2000, /* one that takes this long is an outage, */
    OUTAGE_MEMORY_MS = 120000, /* and two outages within this time are a habit */

    HOPELESS_MS = 8000, /* a disk batch has a few syncs, so even at a second each it takes less */

    PAUSE_MS = 50, /* a tick that is later than this has met a pause */

    TRANSFER_SYNC_MS = 250, /* a transfer of leadership may need six syncs in a row, and times out after 1.5 s */

    READ_MEMORY_S = 300, /* see forget_old_read */

    WRITE_BYTES_PER_US = 50, /* a large write may take as long as this rate needs, and not count as a slow sync */

    PROBATION_FIRST_MS = 10000, /* a verdict outlasts its cause by this time, */
    PROBATION_GROWTH = 4,       /* which grows by this factor with each relapse, */
    PROBATION_MAX_MS = 300000,  /* up to this limit */
    FORGIVEN_MS = 600000,       /* a node that has been well for this long has no relapse, but a first verdict */
};

/* Who should rather lead: a node gives way to a voter with a lower number. FITNESS_CUT is added for each cut
 * link, so the voter that reaches most nodes leads, and the verdict decides among equals. The numbers are sent to
 * peers. */
enum fitness { FITNESS_WELL, FITNESS_FAR, FITNESS_BAD_LINK, FITNESS_SLOW, FITNESS_CUT, FITNESS_UNWILLING = UINT8_MAX };
enum { CUTS_MAX = NODE_MEMBERS_MAX / 2 }; /* a node with more reaches no majority */
static_assert(FITNESS_CUT * (CUTS_MAX + 1) < FITNESS_UNWILLING, "every fitness fits into a byte");

struct samples {
    uint16_t values[WINDOW]; /* a ring */
    uint8_t count, next;
};

/* The syncs or the reads of this node. Each second gives one sample, which is their mean. */
struct disk_delays {
    struct samples window;
    uint64_t total_us, count; /* in this second */
    uint16_t latest_ms;       /* the sample of the last second that had any */
    uint32_t idle_s;          /* since that second */
};

/* This node's pings to a peer. Times are those of world.boot_ms. */
struct link {
    node_id peer; /* 0: unused */
    struct samples window;
    uint16_t distance_ms;
    uint64_t asked_ms;  /* the oldest ping without an answer; 0: there is none */
    uint32_t waited_s;  /* for that answer. It is counted, so that a pause of this node does not add to it */
    uint64_t outage_ms; /* when the last outage ended; 0: there was none */
    bool has_report;
    struct frame_health report;
};

struct health {
    struct disk_delays syncs, reads;
    struct samples pauses; /* of the loop; each sample is their sum in a second */
    uint64_t paused_ms;    /* that sum in this second */
    uint64_t ticked_ms;    /* when the last tick ran; 0: none has */
    struct link links[NODE_MEMBERS_MAX];
    /* How many links are cut now, and were in each recent second. The highest number counts, so that a cut which keeps
     * returning moves no leaders. It has no probation, because a healed cut must not outweigh a present fault. */
    uint32_t cut_links;
    struct samples cuts;
    uint16_t waited_ms; /* see health_note_wait */
    bool is_ready;
    uint64_t pardons; /* how often an operator has cleared the alarm */

    struct node_verdict verdict;
    uint64_t probation_ms; /* 0: the node has always been well */
    uint64_t trusted_ms;   /* when the last probation ends or ended */
};

void health_new(struct node *node)
{
    node->health = alloc_zero(sizeof(*node->health));
}

void health_free(struct node *node)
{
    free(node->health);
}

/* ---- samples ---------------------------------------------------------------------------------- */

static uint16_t clamp_delay(uint64_t ms)
{
    return (uint16_t)MIN(ms, (uint64_t)FRAME_DELAY_MAX_MS);
}

static void window_add(struct samples *window, uint16_t value)
{
    window->values[window->next] = value;
    window->next = (window->next + 1) % WINDOW;
    window->count = MIN(window->count + 1, WINDOW);
}

static struct frame_delay window_bounds(const struct samples *window)
{
    uint16_t longest_ms[AT_LEAST_RANK] = {0}; /* in descending order */
    for (size_t i = 0; i < WINDOW; i++) {
        uint16_t ms = window->values[i];
        for (size_t rank = 0; rank < AT_LEAST_RANK; rank++) {
            uint16_t shorter_ms = MIN(ms, longest_ms[rank]);
            longest_ms[rank] = MAX(ms, longest_ms[rank]);
            ms = shorter_ms;
        }
    }
    return (struct frame_delay){.at_least_ms = longest_ms[AT_LEAST_RANK - 1],
                                .at_most_ms = longest_ms[AT_MOST_RANK - 1]};
}

static uint16_t window_most(const struct samples *window)
{
    uint16_t ret = 0;
    for (size_t i = 0; i < WINDOW; i++)
        ret = MAX(ret, window->values[i]);
    return ret;
}

static void end_second(struct disk_delays *delays)
{
    if (delays->count > 0)
        delays->latest_ms = clamp_delay(delays->total_us / delays->count / 1000);
    window_add(&delays->window, delays->count > 0 ? delays->latest_ms : 0);
    delays->idle_s = delays->count > 0 ? 0 : delays->idle_s + 1;
    delays->total_us = delays->count = 0;
}

/* An idle disk gives no sign of being slow. But it has not become fast either, so its upper bound stays. */
static struct frame_delay disk_bounds(const struct disk_delays *delays)
{
    struct frame_delay ret = window_bounds(&delays->window);
    ret.at_most_ms = MAX(ret.at_most_ms, delays->latest_ms);
    return ret;
}

/* The replicas of a slot sync together, so a node's last sync is recent when it matters. But a node whose rows are all
 * cached may never read again, and its last read would excuse every slow peer. */
static void forget_old_read(struct disk_delays *reads)
{
    if (reads->idle_s > READ_MEMORY_S)
        reads->latest_ms = 0;
}

void health_note_sync(struct node *node, uint64_t took_us, uint64_t bytes)
{
    node->health->syncs.total_us += took_us - MIN(took_us, bytes / WRITE_BYTES_PER_US);
    node->health->syncs.count++;
}

void health_tick(struct node *node)
{
    struct health *health = node->health;
    uint64_t due_ms = health->ticked_ms + node->options.tick_ms;
    if (health->ticked_ms != 0 && node->now_ms > due_ms + PAUSE_MS)
        health->paused_ms += node->now_ms - due_ms;
    health->ticked_ms = node->now_ms;
}

void health_note_ready(struct node *node, bool is_ready)
{
    node->health->is_ready = is_ready;
}

/* ---- pings ------------------------------------------------------------------------------------ */

static uint64_t boot_now(const struct node *node)
{
    return node->world.boot_ms(node->world.arg);
}

/* Returns the link to a member. A new member takes the place of one that has left. */
static struct link *link_to(const struct node *node, node_id id)
{
    struct link *links = node->health->links;
    for (size_t i = 0; i < NODE_MEMBERS_MAX; i++)
        if (links[i].peer == id)
            return &links[i];

    size_t i = 0;
    while (links[i].peer != 0 && node_find_peer(node, links[i].peer) != NULL)
        i++;
    links[i] = (struct link){.peer = id, .distance_ms = FRAME_DELAY_MAX_MS};
    return &links[i];
}

/* One outage is no reason to distrust a peer: it costs as much as a crash. So a late answer counts only for the upper
 * bound. But it fills the lower bound too if outages repeat, however few of the samples they are. */
static void record_answer(struct link *link, uint64_t answered_ms, uint64_t now_ms)
{
    /* A single ping gets lost whenever a connection is made anew. That is no delay. */
    bool is_outage = now_ms - link->asked_ms >= OUTAGE_MS;
    uint16_t took_ms = clamp_delay(now_ms - (is_outage ? link->asked_ms : answered_ms));
    unsigned weight = took_ms >= LATE_MS ? AT_MOST_RANK : 1;
    if (is_outage) {
        if (link->outage_ms != 0 && link->asked_ms - link->outage_ms < OUTAGE_MEMORY_MS)
            weight = AT_LEAST_RANK;
        link->outage_ms = now_ms;
    }

    for (unsigned i = 0; i < weight; i++)
        window_add(&link->window, took_ms);
    link->distance_ms = MIN(link->distance_ms, took_ms);
    link->asked_ms = link->waited_s = 0;
}

static uint16_t waited_ms_of(const struct link *link, uint64_t now_ms)
{
    return link->waited_s == 0 ? 0 : clamp_delay(now_ms - link->asked_ms);
}

/* A ping that has no answer yet counts only for the upper bound. */
static struct frame_delay ping_bounds(const struct link *link, uint64_t now_ms)
{
    struct frame_delay ret = window_bounds(&link->window);
    bool is_known = link->window.count >= KNOWN_AFTER;
    ret.at_most_ms = is_known ? MAX(ret.at_most_ms, waited_ms_of(link, now_ms)) : FRAME_DELAY_MAX_MS;
    return ret;
}

/* Returns the last report of a member other than this node, or NULL if it does not answer. */
static const struct frame_health *report_of(const struct node *node, const struct peer *peer)
{
    const struct link *link = link_to(node, peer->member.id);
    return link->has_report && link->waited_s < SILENT_S ? &link->report : NULL;
}

static bool is_self(const struct node *node, const struct peer *peer)
{
    return peer->member.id == node->options.id;
}

/* ---- what follows from the verdict -------------------------------------------------------------- */

static enum fitness fitness_of(enum node_cause cause)
{
    static const enum fitness table[NODE_CAUSES] = {
        [NODE_WELL] = FITNESS_WELL,          [NODE_FAR] = FITNESS_FAR,           [NODE_SLOW_SYNCS] = FITNESS_SLOW,
        [NODE_SLOW_READS] = FITNESS_SLOW,    [NODE_SLOW_PINGS] = FITNESS_SLOW,   [NODE_HUNG_DISK] = FITNESS_SLOW,
        [NODE_SLOW_LINK] = FITNESS_BAD_LINK, [NODE_CUT_LINK] = FITNESS_BAD_LINK, [NODE_PAUSES] = FITNESS_SLOW,
    };
    return table[cause];
}

/* A node that is stopping, or whose disk has hung for long, could not commit anything. */
static bool cannot_lead(const struct node *node)
{
    return node->has_begun_drain || node->health->waited_ms > HOPELESS_MS;
}

static enum fitness own_fitness(const struct node *node)
{
    if (cannot_lead(node) || time_is_lacking(node) || node->has_damaged_table)
        return FITNESS_UNWILLING;

    const struct health *health = node->health;
    return fitness_of(health->verdict.cause) + FITNESS_CUT * MIN(window_most(&health->cuts), (uint16_t)CUTS_MAX);
}

static enum fitness fitness_of_peer(const struct node *node, const struct peer *peer)
{
    const struct frame_health *report = report_of(node, peer);
    if (report == NULL || peer->is_link_broken || peer->state != MEMBERS_ACTIVE)
        return FITNESS_UNWILLING;
    return report->fitness;
}

bool health_is_well(const struct node *node, node_id id)
{
    const struct peer *peer = node_find_peer(node, id);
    if (id == node->options.id)
        return own_fitness(node) == FITNESS_WELL;
    return peer != NULL && fitness_of_peer(node, peer) == FITNESS_WELL;
}

bool health_can_transfer(const struct node *node, const struct peer *peer)
{
    /* Without writes, the last syncs may be long past, and a failed transfer delays no one. */
    const struct disk_delays *syncs = &node->health->syncs;
    if (syncs->idle_s >= WINDOW)
        return true;
    return MAX(disk_bounds(syncs).at_most_ms, link_to(node, peer->member.id)->report.syncs_ms) <= TRANSFER_SYNC_MS;
}

bool health_is_unwilling(const struct node *node, node_id id)
{
    const struct peer *peer = node_find_peer(node, id);
    if (id == node->options.id)
        return own_fitness(node) == FITNESS_UNWILLING;
    return peer == NULL || fitness_of_peer(node, peer) == FITNESS_UNWILLING;
}

static bool is_sending_install(const struct group *group)
{
    struct raft_status status;
    raft_status(group->raft, &status);
    for (uint32_t i = 0; i < status.peers_count; i++)
        if (status.peers[i].install_session != 0)
            return true;
    return false;
}

enum raft_may_lead health_may_lead(const struct group *group)
{
    const struct node *node = group->node;
    enum fitness fitness = own_fitness(node);
    if (fitness == FITNESS_WELL)
        return RAFT_LEAD_YES;
    if (fitness == FITNESS_UNWILLING)
        return cannot_lead(node) ? RAFT_LEAD_NO : RAFT_LEAD_LAST;

    /* An install may itself make its sender slow. If each sender then gave way, each would begin it again. */
    if (is_sending_install(group))
        return RAFT_LEAD_YES;

    /* Give way only to a better voter. Without one, this node must also accept a leadership that is handed to it. */
    for (uint32_t i = 0; i < node->peers_count; i++) {
        const struct peer *peer = &node->peers[i];
        if (!is_self(node, peer) && raft_is_voter(group->raft, peer->member.id) &&
            fitness_of_peer(node, peer) < fitness)
            return RAFT_LEAD_LAST;
    }
    return RAFT_LEAD_YES;
}

/* Whether this node would slow its clients down. With a bad link it does not, once a third node leads. */
static bool is_slow(const struct node *node)
{
    return fitness_of(node->health->verdict.cause) == FITNESS_SLOW;
}

/* Whether a majority of the cluster is ready and not slow. So clients never avoid more than a minority. */
static bool can_others_serve(const struct node *node)
{
    uint32_t serving = 0;
    for (uint32_t i = 0; i < node->peers_count; i++) {
        const struct peer *peer = &node->peers[i];
        const struct frame_health *report = is_self(node, peer) ? NULL : report_of(node, peer);
        serving += report != NULL && report->is_serving;
    }
    return serving > node->peers_count / 2;
}

struct node_verdict health_verdict(const struct node *node)
{
    return node->health->verdict;
}

bool node_is_avoided(const struct node *node)
{
    return atomic_load_explicit(&node->is_avoided, memory_order_relaxed);
}

/* ---- reports ---------------------------------------------------------------------------------- */

void health_send(struct node *node, node_id to, struct frame_clock *clock)
{
    const struct health *health = node->health;
    const struct store_identity *identity = store_identity(node->store);
    struct frame_health *report = &clock->health;
    report->process = identity->incarnation + identity->boot + (health->pardons << 32);
    report->fitness = own_fitness(node);
    report->is_serving = health->is_ready && !node->has_begun_drain && !is_slow(node);
    report->syncs_ms = disk_bounds(&health->syncs).at_most_ms;
    report->reads_ms = disk_bounds(&health->reads).at_most_ms;
    report->waited_ms = health->waited_ms;
    report->pauses_ms = window_bounds(&health->pauses).at_most_ms;

    static_assert((int)FRAME_LINKS_MAX >= (int)NODE_MEMBERS_MAX, "a report has room for all peers");
    uint64_t now_ms = boot_now(node);
    for (uint32_t i = 0; i < node->peers_count; i++) {
        if (is_self(node, &node->peers[i]))
            continue;
        const struct link *link = link_to(node, node->peers[i].member.id);
        report->links[report->links_count++] =
            (struct frame_link){link->peer, ping_bounds(link, now_ms), link->distance_ms};
    }

    struct link *link = link_to(node, to);
    if (link->asked_ms == 0)
        link->asked_ms = clock->asked_ms;
}

void health_receive(struct node *node, node_id from, const struct frame_clock *clock)
{
    struct link *link = link_to(node, from);

    /* The peer has begun anew. The time for which it was down is no fault of the new process. */
    if (!link->has_report || link->report.process != clock->health.process)
        *link = (struct link){.peer = from, .distance_ms = link->distance_ms};
    link->has_report = true;
    link->report = clock->health;
    node_find_peer(node, from)->is_unwilling = clock->health.fitness == FITNESS_UNWILLING;

    uint64_t now_ms = boot_now(node);
    if (link->asked_ms != 0 && clock->answered_ms >= link->asked_ms && clock->answered_ms <= now_ms)
        record_answer(link, clock->answered_ms, now_ms);
}

/* ---- the verdict ------------------------------------------------------------------------------ */

static bool calls_itself_slow(const struct frame_health *report)
{
    return report->fitness != FITNESS_UNWILLING && report->fitness % FITNESS_CUT == FITNESS_SLOW;
}

static bool is_hung(const struct health *health)
{
    return health->waited_ms > NODE_DISK_SLOW_MS;
}

static struct node_verdict judge(const struct node *node)
{
    const struct health *health = node->health;
    const struct peer *self = node_find_peer(node, node->options.id);
    struct observations seen = {.self = node->options.id,
                                .has_zone = self != NULL && self->zone[0] != '\0',
                                .hung_ms = is_hung(health) ? health->waited_ms : 0,
                                .syncs = disk_bounds(&health->syncs),
                                .reads = disk_bounds(&health->reads),
                                .pauses = window_bounds(&health->pauses)};

    uint64_t now_ms = boot_now(node);
    for (uint32_t i = 0; i < node->peers_count; i++) {
        const struct peer *peer = &node->peers[i];
        if (is_self(node, peer))
            continue;
        const struct link *link = link_to(node, peer->member.id);
        struct frame_delay pings = ping_bounds(link, now_ms);
        if (link->waited_s >= CUT_S)
            pings.at_least_ms = waited_ms_of(link, now_ms);
        bool is_peer_slow = calls_itself_slow(&link->report) && link->waited_s < STALE_S;
        seen.peers[seen.peers_count++] = (struct observed_peer){.id = peer->member.id,
                                                                .pings = pings,
                                                                .distance_ms = link->distance_ms,
                                                                .is_slow = is_peer_slow,
                                                                .report = report_of(node, peer)};
    }
    return verdict_of(&seen);
}

/* Sets the verdict in force from the one that was just reached. A node may look well only because it has less to do
 * now. So each relapse makes the next probation longer, and leaders do not move back and forth. Returns whether
 * the node is on probation: the verdict in force is an earlier one. */
static bool update_verdict(struct node *node, const struct node_verdict *reached)
{
    struct health *health = node->health;
    bool is_milder = reached->cause == NODE_WELL || (is_slow(node) && fitness_of(reached->cause) != FITNESS_SLOW);
    if (is_milder && node->now_ms < health->trusted_ms)
        return true;
    if (reached->cause == NODE_WELL) {
        health->verdict = *reached;
        return false;
    }

    if (health->verdict.cause == NODE_WELL) {
        bool is_relapse = health->probation_ms != 0 && node->now_ms - health->trusted_ms < FORGIVEN_MS;
        health->probation_ms =
            is_relapse ? MIN(health->probation_ms * PROBATION_GROWTH, PROBATION_MAX_MS) : PROBATION_FIRST_MS;
    }
    health->verdict = *reached;
    health->trusted_ms = node->now_ms + health->probation_ms;
    return false;
}

/* Tells the operator of the verdict in force. A far node is where it was meant to be, so it has no alarm. */
static void announce(struct node *node, bool has_changed, bool is_on_probation)
{
    const struct health *health = node->health;
    char reason[NODE_NOTICE_MAX_BYTES];
    if (health->verdict.cause == NODE_WELL) {
        if (has_changed) {
            log_info("node", "this node is well again");
            alarm_end(node, NODE_ALARM_DEGRADED);
        }
        return;
    }

    verdict_describe(&health->verdict, reason, sizeof(reason));
    if (health->verdict.cause == NODE_FAR) {
        if (has_changed)
            log_info("node", "this node is far from the others, which lead if they can", "why=%s", LOG_QUOTED(reason));
        alarm_end(node, NODE_ALARM_DEGRADED);
        return;
    }

    if (has_changed)
        log_warn("node", "this node is degraded, and others lead if they can", "why=%s", LOG_QUOTED(reason));
    if (is_on_probation) {
        alarm_hold(node, NODE_ALARM_DEGRADED, "%s; unless that recurs, the node is trusted again in %" PRIu64 " s",
                   reason, (health->trusted_ms - node->now_ms + 999) / 1000);
    } else {
        alarm_hold(node, NODE_ALARM_DEGRADED, "%s", reason);
    }
}

/* An operator who has repaired the node clears its alarm. The node then begins anew, as after a start: it forgets its
 * samples and relapses, and makes its peers forget their pings to it. */
static void pardon_if_cleared(struct node *node)
{
    struct health *health = node->health;
    bool had_alarm = fitness_of(health->verdict.cause) > FITNESS_FAR;
    if (!had_alarm || alarm_is_raised(node, NODE_ALARM_DEGRADED))
        return;

    *health =
        (struct health){.waited_ms = health->waited_ms, .is_ready = health->is_ready, .pardons = health->pardons + 1};
}

/* Returns whether this node's fitness has changed. */
static bool renew_verdict(struct node *node)
{
    enum fitness before = fitness_of(node->health->verdict.cause);
    pardon_if_cleared(node);
    struct node_verdict reached = judge(node);
    node->health->cut_links = reached.cut_links;
    bool is_on_probation = update_verdict(node, &reached);

    bool has_changed = fitness_of(node->health->verdict.cause) != before;
    announce(node, has_changed, is_on_probation);
    atomic_store_explicit(&node->is_avoided, is_slow(node) && can_others_serve(node), memory_order_relaxed);
    return has_changed;
}

bool health_note_wait(struct node *node, uint64_t waited_ms)
{
    bool was_hung = is_hung(node->health), could_not_lead = cannot_lead(node);
    node->health->waited_ms = clamp_delay(waited_ms);

    bool has_changed = is_hung(node->health) != was_hung || cannot_lead(node) != could_not_lead;
    if (has_changed)
        (void)renew_verdict(node);
    return has_changed;
}

bool health_each_second(struct node *node)
{
    struct health *health = node->health;
    store_take_file_reads(node->store, &health->reads.count, &health->reads.total_us);
    end_second(&health->syncs);
    end_second(&health->reads);
    forget_old_read(&health->reads);
    window_add(&health->pauses, clamp_delay(health->paused_ms));
    health->paused_ms = 0;

    /* The ping that this very turn has sent cannot have an answer yet. */
    uint64_t now_ms = boot_now(node);
    for (size_t i = 0; i < NODE_MEMBERS_MAX; i++)
        health->links[i].waited_s += health->links[i].asked_ms != 0 && health->links[i].asked_ms < now_ms;

    bool had_cuts = window_most(&health->cuts) > 0;
    bool has_changed = renew_verdict(node);
    window_add(&health->cuts, (uint16_t)health->cut_links);

    /* A degraded node gives way or not according to its peers, whose fitness may have changed. */
    return has_changed || had_cuts || health->verdict.cause != NODE_WELL;
}
