/* SPDX-License-Identifier: Apache-2.0 */
/* The simulator of the core: one group of up to five nodes with small limits and all faults of
 * the model. No order of events may violate V1 to V17. */
#include <stdio.h>

#include "base/check.h"
#include "simulate.h"

struct drawn {
    unsigned nodes, voters, spare;
    bool has_cuts, has_crashes, has_stalls, has_configs, has_links, has_odd;
    bool lost; /* a disk was lost, or the end of a log; a second loss would be too much for the
                * group */
    unsigned tags;
};

static unsigned any_node(struct rng *rng, const struct drawn *d)
{
    return (unsigned)rng_between(rng, 1, d->nodes);
}

/* Chooses some of the faults, because with all of them at once hardly anything would succeed. */
static void draw_faults(struct rng *rng, struct drawn *d)
{
    d->has_cuts = rng_below(rng, 2) == 0;
    d->has_crashes = rng_below(rng, 3) > 0;
    d->has_stalls = rng_below(rng, 2) == 0;
    d->has_configs = rng_below(rng, 2) == 0;
    d->has_links = rng_below(rng, 2) == 0;
    d->has_odd = rng_below(rng, 2) == 0;
}

static void draw_cluster(struct rng *rng, struct buf *line, void *state)
{
    struct drawn *d = state;
    draw_faults(rng, d);
    static const unsigned voters[] = {1, 2, 3, 3, 3, 3, 3, 4, 5, 5};
    d->voters = voters[rng_below(rng, ARRAY_LEN(voters))];
    unsigned learners = rng_below(rng, 4) == 0 ? 1 : 0;
    d->spare = rng_below(rng, 3) == 0 ? 1 : 0;
    d->nodes = d->voters + learners + d->spare;
    buf_append_string(line, "cluster voters=");
    for (unsigned i = 1; i <= d->voters; i++)
        buf_printf(line, "%s%u", i > 1 ? "," : "", i);
    if (learners > 0)
        buf_printf(line, " learners=%u", d->voters + 1);
    if (d->spare > 0)
        buf_printf(line, " spare=%u", d->voters + learners + 1);
    buf_printf(line, " seed=%llu", (unsigned long long)rng_below(rng, 1000000));
    if (rng_below(rng, 2) == 0)
        buf_append_string(line, " base=10:1");
    if (rng_below(rng, 2) == 0)
        buf_printf(line, " append_entries=%u inflight_packets=%u", (unsigned)rng_between(rng, 1, 5),
                   (unsigned)rng_between(rng, 1, 4));
    if (rng_below(rng, 4) == 0)
        buf_printf(line, " append_bytes=100 inflight_bytes=200 uncommitted_bytes=%u apply_bytes=50",
                   (unsigned)rng_between(rng, 100, 1000));
    if (rng_below(rng, 6) == 0)
        buf_append_string(line, " unapplied_entries=4");
    if (rng_below(rng, 2) == 0)
        buf_append_string(line, " lazy_commit=1");
    buf_put_u8(line, '\n');
    /* The floor: a node that applied at least this index can get a delta, the others need a full install. */
    for (unsigned i = 1; i <= d->nodes && rng_below(rng, 8) > 0; i++)
        buf_printf(line, "floor %u to=%u\n", i, (unsigned)rng_below(rng, 30));
}

static void draw_tick(struct rng *rng, struct buf *line, void *state)
{
    if (rng_below(rng, 3) == 0)
        buf_printf(line, "tick %u %u\n", any_node(rng, state), (unsigned)rng_between(rng, 1, 20));
    else
        buf_printf(line, "tick all %u\n", (unsigned)rng_between(rng, 1, 6));
}

static void draw_deliver(struct rng *rng, struct buf *line, void *state)
{
    switch (rng_below(rng, 4)) {
    case 0:
        buf_append_string(line, "deliver *->*\n");
        break;
    case 1:
        buf_printf(line, "deliver *->%u n=%u\n", any_node(rng, state), (unsigned)rng_between(rng, 1, 4));
        break;
    default:
        buf_printf(line, "deliver %u->%u n=%u\n", any_node(rng, state), any_node(rng, state),
                   (unsigned)rng_between(rng, 1, 4));
    }
}

static void draw_settle(struct rng *rng, struct buf *line, void *state)
{
    (void)rng;
    (void)state;
    buf_append_string(line, "settle max=500\n");
}

static void draw_persist(struct rng *rng, struct buf *line, void *state)
{
    buf_printf(line, "persist %u %u\n", any_node(rng, state), (unsigned)rng_between(rng, 1, 4));
}

static void draw_apply(struct rng *rng, struct buf *line, void *state)
{
    buf_printf(line, "apply %u %u\n", any_node(rng, state), (unsigned)rng_between(rng, 1, 8));
}

static void draw_propose(struct rng *rng, struct buf *line, void *state)
{
    struct drawn *d = state;
    unsigned count = (unsigned)rng_between(rng, 1, 3);
    if (rng_below(rng, 8) == 0)
        count = 20;
    /* The leader accepts it, the others refuse it. */
    for (unsigned i = 1; i <= d->nodes; i++)
        buf_printf(line, "propose %u \"p\" count=%u size=%u\n", i, count, (unsigned)rng_between(rng, 1, 60));
}

static void draw_read(struct rng *rng, struct buf *line, void *state)
{
    struct drawn *d = state;
    buf_printf(line, "read %u tag=%u\n", any_node(rng, d), ++d->tags);
}

static void draw_campaign(struct rng *rng, struct buf *line, void *state)
{
    buf_printf(line, "campaign %u\n", any_node(rng, state));
}

static void draw_crash(struct rng *rng, struct buf *line, void *state)
{
    unsigned node = any_node(rng, state);
    switch (rng_below(rng, 3)) {
    case 0:
        buf_printf(line, "crash %u lose=none\n", node);
        break;
    case 1:
        buf_printf(line, "crash %u lose=torn:%u\n", node, (unsigned)rng_between(rng, 1, 3));
        break;
    default:
        buf_printf(line, "crash %u lose=unsynced\n", node);
    }
}

static void draw_restart(struct rng *rng, struct buf *line, void *state)
{
    buf_printf(line, "restart %u\n", any_node(rng, state));
}

static void draw_cut(struct rng *rng, struct buf *line, void *state)
{
    struct drawn *d = state;
    unsigned a = any_node(rng, d), b = any_node(rng, d);
    if (rng_below(rng, 2) == 0) {
        buf_printf(line, "cut %u->%u\n", a, b);
        return;
    }
    /* One node against all others. */
    buf_printf(line, "cut %u|", a);
    bool first = true;
    for (unsigned i = 1; i <= d->nodes; i++) {
        if (i != a)
            buf_printf(line, "%s%u", first ? "" : ",", i);
        first = i != a ? false : first;
    }
    if (first)
        buf_printf(line, "%u", a);
    buf_put_u8(line, '\n');
}

static void draw_heal(struct rng *rng, struct buf *line, void *state)
{
    (void)rng;
    (void)state;
    buf_append_string(line, "heal\n");
}

static void draw_link(struct rng *rng, struct buf *line, void *state)
{
    static const char *const verbs[] = {"drop", "drop", "dup", "dup", "reorder", "reorder", "hold", "release"};
    buf_printf(line, "%s %u->%u n=%u\n", verbs[rng_below(rng, ARRAY_LEN(verbs))], any_node(rng, state),
               any_node(rng, state), (unsigned)rng_between(rng, 1, 3));
}

static void draw_transfer(struct rng *rng, struct buf *line, void *state)
{
    struct drawn *d = state;
    unsigned to = any_node(rng, d);
    for (unsigned i = 1; i <= d->nodes; i++)
        buf_printf(line, "transfer %u to=%u\n", i, to);
}

static void draw_config(struct rng *rng, struct buf *line, void *state)
{
    struct drawn *d = state;
    static const char *const changes[] = {"+voter", "+voter", "-voter", "+learner"};
    unsigned a = any_node(rng, d), b = any_node(rng, d);
    const char *change_a = changes[rng_below(rng, ARRAY_LEN(changes))];
    const char *change_b = changes[rng_below(rng, ARRAY_LEN(changes))];
    bool two = rng_below(rng, 2) == 0;
    for (unsigned i = 1; i <= d->nodes; i++) {
        buf_printf(line, "config %u %s=%u", i, change_a, a);
        if (two)
            buf_printf(line, " %s=%u", change_b, b);
        buf_put_u8(line, '\n');
    }
}

static void draw_compact(struct rng *rng, struct buf *line, void *state)
{
    buf_printf(line, "compact %u\n", any_node(rng, state));
}

static void draw_stall(struct rng *rng, struct buf *line, void *state)
{
    buf_printf(line, "%s %u\n", rng_below(rng, 3) == 0 ? "stall" : "unstall", any_node(rng, state));
}

static void draw_pause(struct rng *rng, struct buf *line, void *state)
{
    buf_printf(line, "%s %u\n", rng_below(rng, 3) == 0 ? "pause" : "resume", any_node(rng, state));
}

/* The first write of the queue fails and the process stops. The data may be on disk or not. */
static void draw_persist_fail(struct rng *rng, struct buf *line, void *state)
{
    buf_printf(line, "persist-fail %u keep=%u\n", any_node(rng, state), (unsigned)rng_below(rng, 2));
}

/* Loses the end of a log or a whole disk. At most once per run, only if a quorum keeps its data,
 * and rarely, because most runs should have all their nodes. */
static void draw_lose(struct rng *rng, struct buf *line, void *state)
{
    struct drawn *d = state;
    if (d->lost || d->voters < 3 || rng_below(rng, 4) != 0)
        return;
    d->lost = true;
    unsigned node = any_node(rng, d);
    buf_printf(line, "crash %u lose=none\n", node);
    if (rng_below(rng, 3) == 0)
        buf_printf(line, "wipe %u\n", node);
    else
        buf_printf(line, "forget-log %u to=%u\n", node, (unsigned)rng_between(rng, 0, 25));
}

/* In the middle of a run: any quorum must work without the other nodes. */
static void draw_survive(struct rng *rng, struct buf *line, void *state)
{
    if (rng_below(rng, 4) == 0)
        buf_printf(line, "survive without=%u within=1500\n", any_node(rng, state));
}

static void draw_fill(struct rng *rng, struct buf *line, void *state)
{
    if (rng_below(rng, 4) == 0)
        buf_printf(line, "cold %u on=%u\n", any_node(rng, state), rng_below(rng, 3) > 0);
    else
        buf_printf(line, "fill %u n=%u\n", any_node(rng, state), (unsigned)rng_between(rng, 1, 3));
}

/* Ends or breaks an install that is being sent to the node. */
static void end_streams(struct rng *rng, struct buf *line, const struct drawn *d, unsigned to)
{
    const char *verb = rng_below(rng, 3) == 0 ? "stream-fail" : "stream-end";
    for (unsigned i = 1; i <= d->nodes; i++)
        if (i != to)
            buf_printf(line, "%s %u->%u\n", verb, i, to);
}

static void draw_stream(struct rng *rng, struct buf *line, void *state)
{
    end_streams(rng, line, state, any_node(rng, state));
}

/* A node misses entries. When it returns, the log entries that it needs are compacted, or must
 * be read from disk. */
static void draw_laggard(struct rng *rng, struct buf *line, void *state)
{
    struct drawn *d = state;
    unsigned node = any_node(rng, d);
    bool is_compacted = rng_below(rng, 4) > 0;
    buf_printf(line, "crash %u lose=none\n", node);
    for (int i = 0; i < 2; i++) { /* the entries of the first round are durably applied after the
                                   * second */
        draw_propose(rng, line, state);
        buf_append_string(line, "settle max=500\n");
    }
    buf_printf(line, "drop *->%u\n", node);
    for (unsigned i = 1; i <= d->nodes; i++)
        buf_printf(line, is_compacted ? "compact %u\n" : "cold %u\n", i);
    buf_printf(line, "restart %u\n", node);
    for (unsigned i = (unsigned)rng_below(rng, 10); i > 0; i--)
        buf_printf(line, "tick all 1\ndeliver *->*\npersist %u\n", node);
    if (!is_compacted)
        buf_printf(line, "fill %u\n", any_node(rng, d));
    else if (rng_below(rng, 2) == 0)
        end_streams(rng, line, d, node);
}

static void draw_odd(struct rng *rng, struct buf *line, void *state)
{
    struct drawn *d = state;
    unsigned node = any_node(rng, d), peer = any_node(rng, d);
    switch (rng_below(rng, 7)) {
    case 0:
        buf_printf(line, "may-lead %u %s\n", node, (const char *[]){"yes=0", "yes=1", "last=1"}[rng_below(rng, 3)]);
        break;
    case 1:
        buf_printf(line, "forget-leader %u\n", node);
        break;
    case 2:
        buf_printf(line, "unreachable %u peer=%u\n", node, peer);
        break;
    case 3:
        buf_printf(line, "full %u peer=%u\n", node, peer);
        break;
    case 4:
        buf_printf(line, "floor %u to=%u\n", node, (unsigned)rng_between(rng, 0, 20));
        break;
    case 5:
        buf_printf(line, "timeout %u %u\n", node, rng_below(rng, 3) == 0 ? 0 : (unsigned)rng_between(rng, 15, 29));
        break;
    default:
        buf_printf(line, "skew %u %s\n", node, rng_below(rng, 2) == 0 ? "0.5" : "2");
    }
}

static void draw_command(struct rng *rng, struct buf *line, void *state, unsigned step)
{
    (void)step;
    const struct drawn *d = state;
    const struct choice choices[] = {
        {18, draw_tick},
        {30, draw_deliver},
        {8, draw_settle},
        {16, draw_persist},
        {12, draw_apply},
        {12, draw_propose},
        {5, draw_read},
        {1, draw_campaign},
        {d->has_crashes ? 3 : 0, draw_crash},
        {d->has_crashes ? 2 : 0, draw_laggard},
        {d->has_crashes ? 1 : 0, draw_persist_fail},
        {d->has_crashes ? 1 : 0, draw_lose},
        {6, draw_restart},
        {d->has_cuts ? 2 : 0, draw_cut},
        {4, draw_heal},
        {d->has_links ? 8 : 0, draw_link},
        {2, draw_transfer},
        {d->has_configs ? 3 : 0, draw_config},
        {3, draw_compact},
        {d->has_stalls ? 3 : 0, draw_stall},
        {d->has_stalls ? 3 : 0, draw_pause},
        {d->has_odd ? 5 : 0, draw_odd},
        {4, draw_stream},
        {4, draw_fill},
        {1, draw_survive},
    };
    choose(rng, line, state, choices, ARRAY_LEN(choices));
}

static const struct generator generator = {
    .name = "core",
    .backend = &backend_core,
    .cluster = draw_cluster,
    .command = draw_command,
    .state_bytes = sizeof(struct drawn),
    .steps_min = 60,
    .steps_max = 500,
    .converge_ticks = 1500,
    .menu = "tick deliver settle persist apply propose read campaign crash restart cut heal drop dup "
            "reorder hold release transfer config compact stall unstall pause resume persist-fail wipe "
            "forget-log survive cold fill may-lead forget-leader unreachable full stream-fail "
            "stream-end floor timeout skew ELECTION DELTA FULL",
};

int main(int argc, char **argv)
{
    return simulate_main(&generator, argc, argv);
}
