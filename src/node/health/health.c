/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the recent delays of this node and the reports of its peers, and acts on the verdict (health.h). Nothing here
 * is stored, so a node that starts is well. */
#include "node/health/health.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "node/health/alarm.h"
#include "node/health/verdict.h"
#include "node/limits.h"
#include "node/state/node_state.h"
#include "sys/log.h"

enum {
    WINDOW = 20,       /* samples that count for each delay; there is about one a second */
    WORK_WINDOW = 28,  /* work is remembered until the pings that it has delayed have left the windows of the peers */
    AT_LEAST_RANK = 4, /* the lower bound of a delay is the fourth longest sample, */
    AT_MOST_RANK = 2,  /* and the upper bound the second longest, so that one outlier does not count */
    KNOWN_AFTER = 6,   /* pings have no upper bound before there are this many samples */

    SILENT_S = 3,     /* the report of a peer that has owed an answer for this many seconds is out of date */
    CUT_S = 5,        /* the link may be cut. If the peer is dead instead, the other peers have said so by then */
    OUTAGE_MS = 2000, /* a ping that takes this long is an outage, */
    OUTAGE_MEMORY_MS = 120000, /* and two outages within this time are a habit */

    HOPELESS_MS = 8000, /* a disk batch has a few syncs, so even at a second each it takes less */

    TRANSFER_SYNC_MS = 250, /* a transfer of leadership may need six syncs in a row, and times out after 1.5 s */

    READ_MEMORY_S = 300, /* for so long, the last read from a file counts */

    LIGHT_DISK_BYTES = 2 << 20, /* every disk manages this much in a second, */
    READ_BYTES = 32 << 10,      /* also if each read from a file counts as this size */

    PROBATION_FIRST_MS = 10000, /* a verdict outlasts its cause by this time, */
    PROBATION_GROWTH = 4,       /* which grows by this factor with each relapse, */
    PROBATION_MAX_MS = 300000,  /* up to this limit. A verdict that returns later than that is no relapse */
};

enum { CUTS_MAX = NODE_MEMBERS_MAX / 2 }; /* a node with more reaches no majority */
static_assert(FITNESS_CUT * (CUTS_MAX + 1) < FITNESS_UNWILLING, "every fitness fits into a byte");

struct samples {
    uint16_t values[WORK_WINDOW]; /* a ring */
    uint8_t count, next;
};

/* The syncs or the reads of this node. Each second gives one sample, which is their mean. */
struct disk_delays {
    struct samples window, unloaded; /* for the upper bound, and for the lower one: see end_second */
    uint64_t total_us, count;        /* in this second */
    uint16_t latest_ms;              /* the sample of the last second that had any */
    uint32_t idle_s;                 /* since that second */
};

/* This node's pings to a peer. Times are those of world.boot_ms. */
struct link {
    node_id peer; /* 0: unused */
    struct samples window;
    uint16_t distance_ms;
    uint64_t asked_ms;  /* the oldest ping without an answer; 0: there is none */
    uint32_t waited_s;  /* for that answer. It is counted, so that a pause of this node does not add to it */
    uint32_t silent_s;  /* of these, since it last answered any ping. On a full link, answers are late but steady */
    uint64_t outage_ms; /* when the last outage ended; 0: there was none */
    bool has_report;
    struct frame_health report;
};

struct health {
    struct disk_delays syncs, reads;
    struct samples pauses; /* of the loop; each sample is the longest in a second */
    uint64_t paused_ms;    /* the longest in this second */
    uint64_t turned_ms;    /* when the last turn began; 0: none has */
    struct samples work[FRAME_WORK_KINDS];
    struct stats_usage usage; /* at the last sample, */
    uint64_t sampled_ms;      /* which was at this time; 0: there was none */
    uint64_t log_bytes;       /* in this second */
    uint64_t disk_load_s;     /* for so many seconds, this node's own bytes can explain a slow disk */
    struct link links[NODE_MEMBERS_MAX];
    /* How many links are cut now, and were in each recent second. The highest number counts, so that a cut which keeps
     * returning moves no leaders. It has no probation, because a healed cut must not outweigh a present fault. */
    uint32_t cut_links;
    struct samples cuts;
    uint16_t waited_ms; /* see health_note_wait */
    bool is_ready;
    uint64_t pardons; /* how often an operator has cleared the alarm */

    struct node_verdict verdict;
    uint64_t probation_ms;
    uint64_t trusted_ms; /* when the last probation ends or ended */
    uint64_t eased_ms;   /* when the verdict last became milder; 0: never */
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
    window->next = (window->next + 1) % WORK_WINDOW;
    window->count = MIN(window->count + 1, WINDOW);
}

/* Returns the rank-th highest of the newest `count` samples; 1 is the highest. */
static uint16_t window_rank(const struct samples *window, size_t count, size_t rank)
{
    uint16_t highest[AT_LEAST_RANK] = {0}; /* in descending order */
    for (size_t age = 1; age <= count; age++) {
        uint16_t value = window->values[(window->next + WORK_WINDOW - age) % WORK_WINDOW];
        for (size_t i = 0; i < rank && value > highest[rank - 1]; i++) {
            uint16_t lower = MIN(value, highest[i]);
            highest[i] = MAX(value, highest[i]);
            value = lower;
        }
    }
    return highest[rank - 1];
}

static struct frame_delay window_bounds(const struct samples *window)
{
    return (struct frame_delay){window_rank(window, WINDOW, AT_LEAST_RANK), window_rank(window, WINDOW, AT_MOST_RANK)};
}

/* While the disk is loaded, a sample can keep the verdict in force, but not make it worse. With repeats_latest, so can
 * the last sample in a second without a new one. */
static void end_second(const struct health *health, struct disk_delays *delays, bool repeats_latest)
{
    if (delays->count > 0)
        delays->latest_ms = clamp_delay(delays->total_us / delays->count / 1000);
    uint16_t ms = delays->count > 0 ? delays->latest_ms : 0;
    uint16_t keeping_ms = (uint16_t)MIN(repeats_latest ? delays->latest_ms : ms, health->verdict.own_ms);
    window_add(&delays->window, ms);
    window_add(&delays->unloaded, health->disk_load_s > 0 || delays->count == 0 ? keeping_ms : ms);
    delays->idle_s = delays->count > 0 ? 0 : delays->idle_s + 1;
    delays->total_us = delays->count = 0;
}

/* An idle disk gives no sign of being slow. But it has not become fast either, so its upper bound stays. */
static uint16_t disk_at_most(const struct disk_delays *delays)
{
    return MAX(window_bounds(&delays->window).at_most_ms, delays->latest_ms);
}

void health_note_sync(struct node *node, uint64_t took_us, uint64_t bytes)
{
    node->health->log_bytes += bytes;
    node->health->syncs.total_us += took_us;
    node->health->syncs.count++;
}

/* A CPU quota stops the process in each period, and the ticks may always miss that. So a busy loop turns more often. */
uint64_t health_next_turn_ms(const struct node *node, uint64_t next_tick_ms)
{
    bool is_busy = window_rank(&node->health->work[FRAME_WORK_CPU], 1, 1) > VERDICT_LIGHT_CPU_MS;
    return is_busy ? MIN(next_tick_ms, node->health->turned_ms + VERDICT_MARGIN_MS) : next_tick_ms;
}

void health_note_turn(struct node *node, uint64_t next_tick_ms)
{
    struct health *health = node->health;
    uint64_t due_ms = health_next_turn_ms(node, next_tick_ms);
    if (health->turned_ms != 0 && node->now_ms > due_ms)
        health->paused_ms = MAX(health->paused_ms, node->now_ms - due_ms);
    health->turned_ms = node->now_ms;
}

void health_note_ready(struct node *node, bool is_ready)
{
    node->health->is_ready = is_ready;
}

/* Samples the work of the last second. Call it before end_second. */
static void sample_work(struct node *node)
{
    struct health *health = node->health;
    struct stats_usage now = stats_get_usage(node), last = health->sampled_ms == 0 ? now : health->usage;
    uint64_t elapsed_ms = node->now_ms - health->sampled_ms;
    const uint64_t done[] = {[FRAME_WORK_CPU] = (now.cpu_us - last.cpu_us) / 1000,
                             [FRAME_WORK_SENT] = (now.sent_bytes - last.sent_bytes) / 1024,
                             [FRAME_WORK_RECEIVED] = (now.received_bytes - last.received_bytes) / 1024};
    for (size_t kind = 0; kind < ARRAY_LEN(done); kind++)
        window_add(&health->work[kind], clamp_delay(done[kind] * 1000 / elapsed_ms));
    window_add(&health->work[FRAME_WORK_SYNCS], clamp_delay(health->syncs.count));

    /* Reads can fill a queue only if they take much time in all. A burst of writes occupies the disk for a while. */
    uint64_t reads = 2 * health->reads.total_us / 1000 >= elapsed_ms ? health->reads.count : 0;
    uint64_t load_s = (now.disk_bytes - last.disk_bytes + health->log_bytes + reads * READ_BYTES) / LIGHT_DISK_BYTES;
    health->disk_load_s = MIN(MAX(load_s + 1, health->disk_load_s) - 1, (uint64_t)AT_LEAST_RANK);
    health->log_bytes = 0;
    health->usage = now;
    health->sampled_ms = node->now_ms;
}

/* The upper bound spreads the busiest seconds over as many as a verdict needs: a burst also delays the pings after it. */
static struct frame_work work_bounds(const struct samples *work)
{
    uint32_t busiest = 0;
    for (size_t rank = 1; rank <= AT_LEAST_RANK; rank++)
        busiest += window_rank(work, WORK_WINDOW, rank);
    return (struct frame_work){window_rank(work, WINDOW, AT_LEAST_RANK), (uint16_t)(busiest / AT_LEAST_RANK)};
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
    unsigned weight = 1;
    if (is_outage) {
        bool is_habit = link->outage_ms != 0 && link->asked_ms - link->outage_ms < OUTAGE_MEMORY_MS;
        weight = is_habit ? AT_LEAST_RANK : AT_MOST_RANK;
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
    return link->has_report && link->silent_s < SILENT_S ? &link->report : NULL;
}

static bool is_self(const struct node *node, const struct peer *peer)
{
    return peer->member.id == node->options.id;
}

/* ---- what follows from the verdict -------------------------------------------------------------- */

/* A node that is stopping, or whose disk has hung for long, could not commit anything. */
static bool cannot_lead(const struct node *node)
{
    return node->has_begun_drain || node->health->waited_ms > HOPELESS_MS;
}

static enum fitness own_fitness(const struct node *node)
{
    if (node->has_announced_stop || cannot_lead(node) || time_is_lacking(node) || node->has_damaged_table)
        return FITNESS_UNWILLING;

    const struct health *health = node->health;
    uint16_t cuts = window_rank(&health->cuts, WINDOW, 1);
    return verdict_fitness(&health->verdict) + FITNESS_CUT * MIN(cuts, (uint16_t)CUTS_MAX);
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
    return MAX(disk_at_most(syncs), link_to(node, peer->member.id)->report.syncs_ms) <= TRANSFER_SYNC_MS;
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
    return verdict_fitness(&node->health->verdict) == FITNESS_SLOW;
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

static void fill_report(const struct node *node, struct frame_health *report)
{
    const struct health *health = node->health;
    const struct store_identity *identity = store_identity(node->store);
    report->process = identity->incarnation + identity->boot + (health->pardons << 32);
    report->fitness = own_fitness(node);
    report->is_serving = health->is_ready && !node->has_begun_drain && !is_slow(node);
    report->syncs_ms = disk_at_most(&health->syncs);
    report->reads_ms = disk_at_most(&health->reads);
    report->waited_ms = health->waited_ms;
    report->pauses_ms = window_rank(&health->pauses, WORK_WINDOW, AT_MOST_RANK);
    for (size_t kind = 0; kind < FRAME_WORK_KINDS; kind++)
        report->work[kind] = work_bounds(&health->work[kind]);
}

void health_send(struct node *node, node_id to, struct frame_clock *clock)
{
    struct frame_health *report = &clock->health;
    fill_report(node, report);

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
    if (clock->answered_ms != 0 && clock->answered_ms <= now_ms)
        link->silent_s = 0;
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
                                .in_force = health->verdict,
                                .hung_ms = is_hung(health) && health->disk_load_s == 0 ? health->waited_ms : 0,
                                .syncs_ms = window_bounds(&health->syncs.unloaded).at_least_ms,
                                .reads_ms = window_bounds(&health->reads.unloaded).at_least_ms,
                                .pauses_ms = window_bounds(&health->pauses).at_least_ms};
    fill_report(node, &seen.own);

    uint64_t now_ms = boot_now(node);
    for (uint32_t i = 0; i < node->peers_count; i++) {
        const struct peer *peer = &node->peers[i];
        if (is_self(node, peer))
            continue;
        const struct link *link = link_to(node, peer->member.id);
        struct frame_delay pings = ping_bounds(link, now_ms);
        if (link->waited_s >= CUT_S)
            pings.at_least_ms = waited_ms_of(link, now_ms);
        struct observed_peer *observed = &seen.peers[seen.peers_count++];
        *observed = (struct observed_peer){.id = peer->member.id, .pings = pings, .distance_ms = link->distance_ms};
        observed->steady_ms = window_rank(&link->window, AT_LEAST_RANK, AT_LEAST_RANK);
        observed->is_slow = calls_itself_slow(&link->report) && link->waited_s < WINDOW;
        observed->answers = report_of(node, peer) != NULL;
        observed->report = link->has_report ? &link->report : NULL;
    }
    return verdict_of(&seen);
}

/* Sets the verdict in force from the one that was just reached. A node may look well only because it has less to do
 * now. So each relapse makes the next probation longer, and leaders do not move back and forth. Returns whether
 * the node is on probation: the verdict in force is an earlier one. */
static bool update_verdict(struct node *node, const struct node_verdict *reached)
{
    struct health *health = node->health;
    enum fitness before = verdict_fitness(&health->verdict), after = verdict_fitness(reached);
    if (after < before && node->now_ms < health->trusted_ms)
        return true;

    if (after < before) {
        health->eased_ms = node->now_ms;
    } else if (after > before) {
        bool is_relapse = health->eased_ms != 0 && node->now_ms - health->eased_ms < PROBATION_MAX_MS;
        health->probation_ms =
            is_relapse ? MIN(health->probation_ms * PROBATION_GROWTH, PROBATION_MAX_MS) : PROBATION_FIRST_MS;
    }
    health->verdict = *reached;
    health->trusted_ms = node->now_ms + health->probation_ms;
    return false;
}

/* Tells the operator of the verdict in force. A node that is only slower needs no repair, so it has no alarm. */
static void announce(struct node *node, bool has_changed, bool is_on_probation)
{
    const struct health *health = node->health;
    enum fitness fitness = verdict_fitness(&health->verdict);
    char reason[NODE_NOTICE_MAX_BYTES];
    verdict_describe(&health->verdict, reason, sizeof(reason));
    if (fitness <= FITNESS_SLOWER) {
        if (!has_changed)
            return;
        if (fitness == FITNESS_WELL)
            log_info("node", "this node is well again");
        else
            log_info("node", "this node is slower than the others, which lead if they can", "why=%s",
                     LOG_QUOTED(reason));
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
    if (verdict_fitness(&health->verdict) <= FITNESS_SLOWER || alarm_is_raised(node, NODE_ALARM_DEGRADED))
        return;

    *health =
        (struct health){.waited_ms = health->waited_ms, .is_ready = health->is_ready, .pardons = health->pardons + 1};
}

/* Returns whether this node's fitness has changed. */
static bool renew_verdict(struct node *node)
{
    enum fitness before = verdict_fitness(&node->health->verdict);
    pardon_if_cleared(node);
    struct node_verdict reached = judge(node);
    node->health->cut_links = reached.cut_links;
    bool is_on_probation = update_verdict(node, &reached);

    bool has_changed = verdict_fitness(&node->health->verdict) != before;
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
    sample_work(node);

    /* The slower a disk is, the fewer syncs it ends. While it is busy, that is no sign that it has recovered. */
    bool is_still_slow = health->verdict.cause == NODE_SLOW_SYNCS && health->waited_ms > 0;
    end_second(health, &health->syncs, /* repeats_latest */ is_still_slow);
    end_second(health, &health->reads, /* repeats_latest */ false);
    window_add(&health->pauses, clamp_delay(health->paused_ms));
    health->paused_ms = 0;

    /* The replicas of a slot sync together, so a node's last sync is recent when it matters. But a node whose rows are
     * all cached may never read again, and its last read would excuse every slow peer. */
    if (health->reads.idle_s > READ_MEMORY_S)
        health->reads.latest_ms = 0;

    /* The ping that this very turn has sent cannot have an answer yet. */
    uint64_t now_ms = boot_now(node);
    for (struct link *link = health->links; link < health->links + NODE_MEMBERS_MAX; link++) {
        bool has_waited = link->asked_ms != 0 && link->asked_ms < now_ms;
        link->waited_s += has_waited;
        link->silent_s += has_waited;
    }

    bool had_cuts = window_rank(&health->cuts, WINDOW, 1) > 0;
    bool has_changed = renew_verdict(node);
    window_add(&health->cuts, (uint16_t)health->cut_links);

    /* A degraded node gives way or not according to its peers, whose fitness may have changed. */
    return has_changed || had_cuts || health->verdict.cause != NODE_WELL;
}
