/* SPDX-License-Identifier: Apache-2.0 */
/* The part of GET /metrics about slots and replicas. Each node reports its own Raft logs. Only the leader of a slot
 * reports its replicas, so a sum over all nodes counts each replica once. */
#include <inttypes.h>
#include <string.h>

#include "http/request/limits.h"
#include "http/cluster/metrics.h"

/* A gauge with one series for each slot that this node holds. */
struct slot_gauge {
    const char *name, *help;
    size_t offset;     /* of a uint64_t in struct node_slot */
    bool needs_counts; /* the value comes from the store, so it is unknown while the store cannot be read */
};

#define FIELD(name) .offset = offsetof(struct node_slot, name)

/* The requirements prescribe these names. They stay, although Prometheus reserves the suffix _count for histograms. */
static const struct slot_gauge slot_gauges[] = {
    {"raft_log_count", "Entries in the Raft log of the slot.", FIELD(log_count)},
    {"raft_log_size_bytes",
     "Size of the entries in the Raft log of the slot. It is an estimate after a restart or a removal of entries.",
     FIELD(log_bytes)},
    {"raft_log_first_index",
     "Index of the first entry in the Raft log of the slot; the last index plus 1 if the log is empty.",
     FIELD(first_index)},
    {"raft_log_last_index", "Index of the last entry that was added to the Raft log of the slot.", FIELD(last_index)},
    {"raft_log_applied_index", "Index of the last entry of the slot that this node has applied.", FIELD(applied_index)},
    {"message_delete_records_count",
     "Records in the delete log of the slot, including those of expired and edited messages.", FIELD(delete_log_count),
     .needs_counts = true},
};

/* The deletes that one node has not applied yet, summed over the slots that this node leads. */
struct delete_backlog {
    node_id node;
    uint64_t count, oldest_ms; /* oldest_ms: when the oldest missing record was written; 0: none */
    bool is_unknown;           /* the records cannot be read */
};

/* The totals over all slots. */
struct sums {
    /* Numbers of slots; write_slot_totals explains each. */
    uint64_t led, without_leader, at_risk, amnesia, quarantined, undecided;
    uint64_t lagging;                                           /* replicas for which is_lagging holds */
    uint64_t states[NODE_DOWN + 1], checked[NODE_DIVERGED + 1]; /* replicas by state, and by last comparison */
    struct delete_backlog backlogs[NODE_MEMBERS_MAX];
    uint32_t backlogs_count;
    bool may_read_disk, has_skipped_disk_read; /* the event loop must not wait for the disk */
};

static const char *const state_names[] = {[NODE_PROBE] = "probe",
                                          [NODE_REPLICATE] = "replicate",
                                          [NODE_DELTA] = "delta",
                                          [NODE_FULL] = "full",
                                          [NODE_DOWN] = "down"};
static const char *const checked_names[] = {
    [NODE_UNCHECKED] = "unchecked", [NODE_CHECKED_OK] = "ok", [NODE_DIVERGED] = "diverged"};

/* Returns the entry for a node in sums->backlogs, and adds it if it is new. Returns NULL if the array is full. */
static struct delete_backlog *find_or_add_backlog(struct sums *sums, node_id node)
{
    for (uint32_t i = 0; i < sums->backlogs_count; i++)
        if (sums->backlogs[i].node == node)
            return &sums->backlogs[i];
    if (sums->backlogs_count == NODE_MEMBERS_MAX)
        return NULL;

    struct delete_backlog *backlog = &sums->backlogs[sums->backlogs_count++];
    *backlog = (struct delete_backlog){.node = node};
    return backlog;
}

/* For the metrics deletes_pending*: counts the deletes that one replica of a slot has not applied yet, and adds them to
 * the total of the replica's node. This node leads the slot, and finds the deletes in its own delete log. */
static void add_pending_deletes(struct node *node, const struct node_slot *slot, const struct node_replica *replica,
                                struct sums *sums)
{
    struct delete_backlog *backlog = find_or_add_backlog(sums, replica->node); /* NULL: too many nodes */
    if (backlog == NULL || replica->applied_index >= slot->applied_index)
        return;

    /* Without has_counts, a delete_log_count of 0 means that the number could not be read, not that the delete log
     * is empty. The backlog is then unknown. */
    backlog->is_unknown |= !slot->has_counts;
    if (slot->delete_log_count == 0)
        return;

    /* To keep GET /metrics cheap, at most HTTP_SCRAPE_MAX_DELETES records are counted for a node. But the age of the
     * oldest pending delete must cover all slots. So after that limit is reached, still read one record of each
     * slot, only for its time. */
    uint64_t countable_max = HTTP_SCRAPE_MAX_DELETES - backlog->count;
    uint64_t read_max = MAX(countable_max, 1);
    uint64_t count = 0, oldest_ms = 0;
    enum err err =
        node_count_deletes(node, slot->slot, replica->applied_index, read_max, sums->may_read_disk, &count, &oldest_ms,
                           /* why */ NULL);
    if (err != OK) {
        sums->has_skipped_disk_read |= err == ERR_WOULD_WAIT;
        backlog->is_unknown = true; /* the series for the replica's node are left out */
        return;
    }

    backlog->count += MIN(count, countable_max);
    if (count > 0 && (backlog->oldest_ms == 0 || oldest_ms < backlog->oldest_ms))
        backlog->oldest_ms = oldest_ms;
}

/* Returns whether the replica counts as too far behind its leader, for the metric replica_lag_count. */
static bool is_lagging(const struct node *node, const struct node_replica *replica)
{
    /* A learner begins empty, so its lag is expected. */
    if (replica->learner)
        return false;

    /* This leader has never heard from the replica, so its lag is unknown. It counts only if it is known to be down. */
    if (replica->unheard)
        return replica->state == NODE_DOWN;

    return replica->lag > node_lag_threshold(node);
}

/* Adds a slot that this node leads, and its other replicas, to the sums. */
static void add_led_slot(struct request *req, const struct node_slot *slot, struct sums *sums)
{
    struct node *node = http_node(req->http);
    uint32_t voters_count = 0, live_voters_count = 0;
    sums->led++;
    sums->undecided += slot->undecided;

    for (uint32_t i = 0; i < slot->replicas_count; i++) {
        const struct node_replica *replica = &slot->replicas[i];
        voters_count += !replica->learner;
        live_voters_count += !replica->learner && replica->state != NODE_DOWN;

        if (replica->node == node_self(node))
            continue;
        sums->states[replica->state]++;
        sums->checked[replica->checked]++;
        sums->lagging += is_lagging(node, replica);
        add_pending_deletes(node, slot, replica, sums);
    }

    /* A slot is at risk if a voter is down, and one more failure would leave it without a majority. A slot with one or
     * two voters tolerates no failure by design, so it is not counted. */
    uint32_t majority = voters_count / 2 + 1;
    if (voters_count > 2 && live_voters_count < voters_count && live_voters_count <= majority)
        sums->at_risk++;
}

/* Adds one slot to the sums. A slot whose leadership is being transferred (in_handover) counts as having a leader. */
static void add_slot(struct request *req, const struct node_slot *slot, struct sums *sums)
{
    sums->without_leader += slot->leader == 0 && !slot->in_handover;
    sums->amnesia += slot->amnesia;
    sums->quarantined += slot->quarantined;
    if (slot->leader == node_self(http_node(req->http)))
        add_led_slot(req, slot, sums);
}

static void write_gauge(struct buf *out, const char *prefix, const char *name, const char *help, uint64_t value)
{
    metrics_write(out, prefix, name, "gauge", help, value);
}

/* Writes the totals of the other nodes' replicas in the slots that this node leads. */
static void write_replica_totals(struct buf *out, const char *prefix, const struct sums *sums)
{
    metrics_head(out, prefix, "replicas", "gauge",
                 "Follower replicas of slots led by this node, by state: replicate (the normal state), probe (the "
                 "leader finds out what the follower lacks), delta or full (in a catch-up), or down.");
    for (size_t i = 0; i < ARRAY_LEN(state_names); i++)
        buf_printf(out, "%sreplicas{state=\"%s\"} %" PRIu64 "\n", prefix, state_names[i], sums->states[i]);

    metrics_head(out, prefix, "replicas_compared", "gauge",
                 "Follower replicas of slots led by this node, by the result of their last comparison: ok, diverged "
                 "or unchecked.");
    for (size_t i = 0; i < ARRAY_LEN(checked_names); i++)
        buf_printf(out, "%sreplicas_compared{result=\"%s\"} %" PRIu64 "\n", prefix, checked_names[i], sums->checked[i]);

    write_gauge(out, prefix, "replica_lag_count",
                "In slots led by this node, the replicas that lag by more than cluster.replica_lag_threshold, "
                "or are down with an unknown lag. Replicas that are still being added do not count.",
                sums->lagging);
}

/* Writes, for each node, whether it is up and how many deletes it has not applied yet. This node always counts as up.
 * If a node's deletes could not be counted (is_unknown), their series are left out. */
static void write_node_gauges(struct request *req, const char *prefix, struct sums *sums)
{
    struct buf *out = &req->out;
    struct node_cluster *cluster = arena_alloc(&req->arena, sizeof(*cluster));
    node_get_cluster(http_node(req->http), cluster);

    /* So far, sums has only the nodes that follow a slot led by this node. Add the others, to report 0 for them. */
    for (uint32_t i = 0; i < cluster->peers_count; i++)
        (void)find_or_add_backlog(sums, cluster->peers[i].id);
    uint64_t now_ms = node_time_ms(http_node(req->http));

    metrics_head(out, prefix, "peer_up", "gauge", "1 if this node has heard from the other node recently.");
    for (uint32_t i = 0; i < cluster->peers_count; i++)
        buf_printf(out, "%speer_up{peer=\"%" PRIu64 "\"} %d\n", prefix, cluster->peers[i].id,
                   cluster->peers[i].up || cluster->peers[i].self);

    metrics_head(out, prefix, "deletes_pending", "gauge",
                 "Deletes that a replica has not reported as applied, in slots led by this node. At most 1000.");
    for (uint32_t i = 0; i < sums->backlogs_count; i++)
        if (!sums->backlogs[i].is_unknown)
            buf_printf(out, "%sdeletes_pending{replica=\"%" PRIu64 "\"} %" PRIu64 "\n", prefix, sums->backlogs[i].node,
                       sums->backlogs[i].count);

    metrics_head(out, prefix, "deletes_pending_oldest_seconds", "gauge",
                 "Age of the oldest pending delete (see deletes_pending); 0 if there is none.");
    for (uint32_t i = 0; i < sums->backlogs_count; i++) {
        uint64_t oldest_ms = sums->backlogs[i].oldest_ms;
        uint64_t age_ms = oldest_ms == 0 || oldest_ms > now_ms ? 0 : now_ms - oldest_ms;
        if (sums->backlogs[i].is_unknown)
            continue;
        buf_printf(out, "%sdeletes_pending_oldest_seconds{replica=\"%" PRIu64 "\"} %" PRIu64 ".%03" PRIu64 "\n", prefix,
                   sums->backlogs[i].node, age_ms / 1000, age_ms % 1000);
    }
}

static void write_slot_totals(struct buf *out, const char *prefix, const struct sums *sums, uint32_t slots_count)
{
    write_gauge(out, prefix, "slots", "Slots in the cluster.", slots_count);
    write_gauge(out, prefix, "slots_led", "Slots led by this node.", sums->led);
    write_gauge(out, prefix, "slots_without_leader", "Slots without a leader, as far as this node knows.",
                sums->without_leader);
    write_gauge(out, prefix, "slots_at_risk",
                "Slots led by this node that would lose their majority with one more node down.", sums->at_risk);
    write_gauge(out, prefix, "slots_amnesia",
                "Slots in which this node must not vote for a leader, because it has lost part of its Raft log.",
                sums->amnesia);
    write_gauge(out, prefix, "slots_quarantined",
                "Slots that this node does not serve, because its replica differs from the majority.",
                sums->quarantined);
    write_gauge(out, prefix, "slots_undecided",
                "Slots led by this node whose replicas differ, with no majority for one version. New messages "
                "are refused.",
                sums->undecided);
}

/* Writes one gauge of the table slot_gauges, with a series for each slot of which this node has a replica and knows
 * the value. `slots` has the state of every slot. */
static void write_slot_gauge(struct buf *out, const char *prefix, const struct slot_gauge *gauge,
                             const struct node_slot *slots, uint32_t slots_count)
{
    metrics_head(out, prefix, gauge->name, "gauge", gauge->help);

    for (uint32_t i = 0; i < slots_count; i++) {
        if (!slots[i].holds || (gauge->needs_counts && !slots[i].has_counts))
            continue;

        uint64_t value;
        memcpy(&value, (const char *)&slots[i] + gauge->offset, sizeof(value));
        buf_printf(out, "%s%s{slot=\"%u\"} %" PRIu64 "\n", prefix, gauge->name, i, value);
    }
}

/* Writes the lag of the other replicas in each slot that this node (`self`) leads. A replica whose lag is unknown is
 * left out. `slots` has the state of every slot. */
static void write_replica_lags(struct buf *out, const char *prefix, node_id self, const struct node_slot *slots,
                               uint32_t slots_count)
{
    metrics_head(out, prefix, "replica_lag_entries", "gauge",
                 "Log entries that a replica lacks, in slots led by this node.");
    for (uint32_t i = 0; i < slots_count; i++) {
        if (slots[i].leader != self)
            continue;
        for (uint32_t j = 0; j < slots[i].replicas_count; j++) {
            const struct node_replica *replica = &slots[i].replicas[j];
            if (replica->node != self && node_is_lag_known(&slots[i], replica))
                buf_printf(out, "%sreplica_lag_entries{slot=\"%u\",replica=\"%" PRIu64 "\"} %" PRIu64 "\n", prefix, i,
                           replica->node, replica->lag);
        }
    }
}

bool metrics_write_slots(struct request *req, const char *prefix)
{
    struct node *node = http_node(req->http);
    struct buf *out = &req->out;
    uint32_t slots_count = node_slot_count(node);
    struct node_slot *slots = arena_alloc(&req->arena, slots_count * sizeof(*slots));
    struct sums *sums = arena_zero(&req->arena, sizeof(*sums));
    sums->may_read_disk = req->is_long;

    /* On the event loop, a value that is only on disk cannot be read. Normally this function then returns false, to be
     * retried on a disk-read thread. But if the disk is slow, a retry would delay the whole reply, so the value is left
     * out instead. */
    bool may_retry = !req->is_long && !metrics_is_disk_slow(req);

    for (uint32_t i = 0; i < slots_count; i++) {
        memset(&slots[i], 0, sizeof(slots[i]));
        slots[i].slot = i;
        bool exists = sums->may_read_disk ? node_get_slot(node, i, &slots[i]) : node_try_get_slot(node, i, &slots[i]);
        if (!exists)
            slots[i].replicas_count = 0;
        add_slot(req, &slots[i], sums);

        if (may_retry && (sums->has_skipped_disk_read || !slots[i].has_counts))
            return false;
    }

    for (size_t i = 0; i < ARRAY_LEN(slot_gauges); i++)
        write_slot_gauge(out, prefix, &slot_gauges[i], slots, slots_count);

    write_replica_lags(out, prefix, node_self(node), slots, slots_count);
    write_slot_totals(out, prefix, sums, slots_count);
    write_replica_totals(out, prefix, sums);
    write_node_gauges(req, prefix, sums);
    return true;
}
