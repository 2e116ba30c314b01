/* SPDX-License-Identifier: Apache-2.0 */
/* The simulator of whole nodes: a few slots, channels and clients, small limits, and two or
 * three kinds of faults at a time. README.md lists the invariants. A seed first chooses its
 * kinds of faults, because with all of them hardly any command would succeed. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "node_sim.h"
#include "simulate.h"

enum { CHANNELS = 5, KINDS_MAX = 40, MIB = 1 << 20, WIDE_ONE_OF = 47 };

struct drawn {
    unsigned nodes, founders, slots, seq_guess, numbers; /* nodes: including those that may join */
    bool has_network, has_cuts, has_crashes, has_writes, has_slow, has_clocks, has_single_steps;
    bool has_log_limits, has_forget, has_reads, has_members, has_damage, has_versions, has_restores;
    bool has_full_disks, has_stuck_slot, has_slow_reads, has_expiry;
    bool is_wide;    /* see draw_wide_cluster */
    unsigned spares; /* of the nodes: they take the place of those that lose their volumes */
    unsigned loss, dup, reorder, delay;
};

static unsigned any_node(struct rng *rng, const struct drawn *d)
{
    return (unsigned)rng_between(rng, 1, d->nodes);
}

static bool one_in(struct rng *rng, unsigned n)
{
    return rng_below(rng, n) == 0;
}

static char any_channel(struct rng *rng)
{
    return (char)('a' + rng_below(rng, CHANNELS));
}

static void draw_faults(struct rng *rng, struct drawn *d)
{
    d->has_network = one_in(rng, 2);
    d->has_cuts = one_in(rng, 3);
    d->has_crashes = one_in(rng, 2);
    d->has_writes = one_in(rng, 5);
    d->has_reads = one_in(rng, 6);
    d->has_damage = d->nodes > 2 && one_in(rng, 4);
    d->has_slow = one_in(rng, 5);
    d->has_clocks = one_in(rng, 5);
    d->has_single_steps = one_in(rng, 2);
    d->has_log_limits = one_in(rng, 2);
    d->has_forget = d->nodes > 2 && one_in(rng, 4);
    d->has_full_disks = one_in(rng, 4);
    d->has_stuck_slot = d->founders > 1 && d->slots > 1 && one_in(rng, 5);
    d->loss = d->has_network ? (unsigned)rng_below(rng, 30) : 0;
    d->dup = d->has_network ? (unsigned)rng_below(rng, 20) : 0;
    d->reorder = d->has_network ? (unsigned)rng_below(rng, 30) : 0;
    d->delay = d->has_network && one_in(rng, 2) ? (unsigned)rng_below(rng, 400) : 0;
}

/* During an upgrade: some founders run an older build. */
static void draw_levels(struct rng *rng, struct buf *line, const struct drawn *d)
{
    unsigned old = (unsigned)rng_between(rng, 1, LEVEL_NEWEST - 1);
    for (unsigned i = 0; d->has_versions && i < d->founders; i++)
        buf_printf(line, "%s%u", i == 0 ? " levels=" : ",", one_in(rng, 3) ? (unsigned)LEVEL_NEWEST : old);
}

/* From a cache that keeps nearly nothing to one that is only cold. */
static void draw_slow_reads_of(struct rng *rng, struct buf *line, unsigned node)
{
    static const unsigned delays[] = {0, 0, 1, 5, 50, 300, 3000}, evictions[] = {1, 3, 10, 30, 1000};
    unsigned delay = delays[rng_below(rng, ARRAY_LEN(delays))];
    buf_printf(line, "slow-reads %u %u evict=%u\n", node, delay, evictions[rng_below(rng, ARRAY_LEN(evictions))]);
}

static void draw_slow_reads(struct rng *rng, struct buf *line, void *state)
{
    unsigned node = any_node(rng, state);
    if (one_in(rng, 2))
        draw_slow_reads_of(rng, line, node);
    else
        buf_printf(line, "%s %u reads=1\n", one_in(rng, 3) ? "stall" : "unstall", node);
}

/* More nodes than replicas, and enough slots for the balancer to care. Each node then knows some leaders only from
 * reports. Such a seed has no faults, and ends with a hot channel on a narrow link. */
static void draw_wide_cluster(struct rng *rng, struct buf *line, struct drawn *d, unsigned seed)
{
    *d = (struct drawn){.nodes = 5, .founders = 5, .slots = (unsigned)rng_between(rng, 11, 16), .is_wide = true};
    buf_printf(line, "cluster voters=1,2,3,4,5 on=node slots=%u seed=%u members=1 replicas=3\n", d->slots, seed);
}

static void draw_cluster(struct rng *rng, struct buf *line, void *state)
{
    struct drawn *d = state;
    static const unsigned nodes[] = {1, 2, 3, 3, 3, 3, 3, 3, 3, 4, 5};
    static const unsigned slots[] = {1, 1, 1, 2, 2, 3, 4};
    d->nodes = nodes[rng_below(rng, ARRAY_LEN(nodes))];
    d->slots = slots[rng_below(rng, ARRAY_LEN(slots))];
    d->founders = d->nodes;
    d->has_members = d->nodes > 1 && one_in(rng, 3);
    if (d->has_members)
        d->nodes += (unsigned)rng_below(rng, 8 - d->nodes > 3 ? 3 : 8 - d->nodes);
    d->spares = d->has_members && d->founders > 2 && one_in(rng, 2) ? MIN(WORLD_NODES_MAX - d->nodes, 3u) : 0;
    d->nodes += d->spares;
    draw_faults(rng, d);
    unsigned seed = (unsigned)rng_below(rng, 1000000);
    if (seed % WIDE_ONE_OF == 0) {
        draw_wide_cluster(rng, line, d, seed);
        return;
    }

    buf_append_string(line, "cluster voters=");
    for (unsigned i = 1; i <= d->founders; i++)
        buf_printf(line, "%s%u", i > 1 ? "," : "", i);
    d->has_slow_reads = seed % 3 == 0;
    d->has_expiry = d->has_clocks || seed % 5 < 2;
    buf_printf(line, " on=node slots=%u seed=%u", d->slots, seed);
    if (seed % 2 == 0) /* an hour, or more than 32 bits of milliseconds */
        buf_append_string(line, seed % 4 == 0 ? " uptime=3600000" : " uptime=5000000000");
    if (d->has_log_limits)
        buf_printf(line, " log_keep=%u", (unsigned)rng_below(rng, 9));
    if (d->has_stuck_slot || one_in(rng, 5))
        buf_printf(line, " log_max=%u", (unsigned)rng_between(rng, 1000, 4000));
    if (d->has_full_disks && one_in(rng, 2))
        buf_printf(line, " ballast=%u", 256 * MIB);
    if (d->has_forget && one_in(rng, 2))
        buf_append_string(line, " suspect=1");
    if (d->has_members)
        buf_printf(line, " members=1 joiners=%u replicas=%u", d->nodes - d->founders - d->spares,
                   one_in(rng, 4) ? 5 : 3);
    if (d->has_members && one_in(rng, 2)) {
        buf_append_string(line, " zones=");
        for (unsigned i = 0; i < d->nodes; i++)
            buf_put_u8(line, "aabbc"[rng_below(rng, 5)]);
    }
    if (d->spares > 0)
        buf_printf(line, " spares=%u", d->spares);
    d->has_versions = d->has_members && one_in(rng, 3);
    d->has_restores = one_in(rng, 5);
    draw_levels(rng, line, d);
    if (d->has_members && one_in(rng, 2)) /* removes the rows of moved slots early */
        buf_printf(line, " leave_delay=%u", (unsigned)rng_between(rng, 1, 4000));
    if (one_in(rng, 3)) /* removes delete records as soon as every member has applied them,
                         * including learners */
        buf_printf(line, " delete_keep=%u", (unsigned)rng_between(rng, 1, 20000));
    if (one_in(rng, 4))
        buf_printf(line, " erase=%u", (unsigned)rng_between(rng, 1000, 60000));
    if (one_in(rng, 3))
        buf_printf(line, " append_entries=%u inflight_packets=%u", (unsigned)rng_between(rng, 1, 5),
                   (unsigned)rng_between(rng, 1, 4));
    if (one_in(rng, 4))
        buf_printf(line, " append_bytes=300 inflight_bytes=600 uncommitted_bytes=%u apply_bytes=200",
                   (unsigned)rng_between(rng, 200, 3000));
    if (one_in(rng, 6))
        buf_append_string(line, " unapplied_entries=4");
    if (one_in(rng, 3))
        buf_printf(line, " dedup_window=%u", (unsigned)rng_between(rng, 4000, 60000));
    if (one_in(rng, 8))
        buf_append_string(line, " submit=2");
    if (d->has_log_limits && one_in(rng, 2)) /* raises the floor, so that a delta is not
                                              * sufficient */
        buf_printf(line, " delete_log=%u", (unsigned)rng_between(rng, 1, 4));
    if (d->has_log_limits && one_in(rng, 2))
        buf_append_string(line, " chunk_rows=3");
    buf_put_u8(line, '\n');
    /* Otherwise it begins without leaders. With more founders, some hold no replica of a slot. */
    if ((!d->has_members || d->founders <= 3) && one_in(rng, 2))
        buf_printf(line, "%select %u\n", d->has_members ? "run 100\n" : "", (unsigned)rng_between(rng, 1, d->founders));
    for (unsigned node = 1; d->has_slow_reads && node <= d->nodes; node++)
        draw_slow_reads_of(rng, line, node);
}

/* ---- time ------------------------------------------------------------------------------------------ */
static void draw_run(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *d = state;
    static const unsigned lengths[] = {1, 20, 100, 100, 300, 300, 1000, 1000, 3000};
    buf_printf(line, "run %u", lengths[rng_below(rng, ARRAY_LEN(lengths))]);
    if (d->loss > 0)
        buf_printf(line, " loss=%u", d->loss);
    if (d->dup > 0)
        buf_printf(line, " dup=%u", d->dup);
    if (d->reorder > 0)
        buf_printf(line, " reorder=%u", d->reorder);
    if (d->delay > 0)
        buf_printf(line, " delay=%u", d->delay);
    buf_put_u8(line, '\n');
}

static void draw_tick(struct rng *rng, struct buf *line, void *state)
{
    if (one_in(rng, 3))
        buf_printf(line, "tick %u %u\n", any_node(rng, state), (unsigned)rng_between(rng, 1, 20));
    else
        buf_printf(line, "tick all %u\n", (unsigned)rng_between(rng, 1, 6));
}

static void draw_step(struct rng *rng, struct buf *line, void *state)
{
    switch (rng_below(rng, 6)) {
    case 0:
        draw_tick(rng, line, state);
        break;
    case 1:
    case 2:
        buf_printf(line, "disk %u %u\n", any_node(rng, state), (unsigned)rng_between(rng, 1, 3));
        break;
    case 3:
        buf_printf(line, "deliver *->%u n=%u\n", any_node(rng, state), (unsigned)rng_between(rng, 1, 6));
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
    buf_append_string(line, "settle\n");
}

/* ---- clients ---------------------------------------------------------------------------------------- */
static void draw_timeout(struct rng *rng, struct buf *line)
{
    static const unsigned timeouts[] = {1, 50, 300, 1000, 10000, 30000, 30000};
    if (one_in(rng, 4))
        buf_printf(line, " timeout=%u", timeouts[rng_below(rng, ARRAY_LEN(timeouts))]);
}

static const char *any_user(struct rng *rng)
{
    return one_in(rng, 2) ? "ann" : "bob";
}

static void draw_user(struct rng *rng, struct buf *line, void *state)
{
    if (one_in(rng, 4)) {
        buf_printf(line, "unblock %u %s\n", any_node(rng, state), any_user(rng));
        return;
    }
    bool is_one = !one_in(rng, 3);
    buf_printf(line, "erase-user %u %s", any_node(rng, state),
               is_one           ? any_user(rng)
               : one_in(rng, 2) ? "ann+bob"
                                : "all");
    if (is_one && one_in(rng, 4))
        buf_append_string(line, " block=1");
    if (one_in(rng, is_one ? 4 : 2)) {
        const char *key = one_in(rng, 2) ? "id" : "prefix";
        buf_printf(line, " %s=%c", key, any_channel(rng));
    }
    if (one_in(rng, 6))
        buf_printf(line, " type=%u", (unsigned)rng_between(rng, 1, 2));
    if (one_in(rng, 5))
        buf_printf(line, " age=%u", (unsigned)rng_below(rng, 500));
    if (one_in(rng, 5))
        buf_printf(line, " since=%u", (unsigned)rng_below(rng, 3000));
    if (one_in(rng, 2))
        buf_append_string(line, " forget=1");
    if (one_in(rng, 5))
        buf_append_string(line, one_in(rng, 3) ? " erase=1" : " erase=1 marks=1");
    buf_put_u8(line, '\n');
}

/* Mostly after a delete of all messages, and with the time for it. */
static void draw_forget_channel(struct rng *rng, struct buf *line, void *state)
{
    char channel = any_channel(rng);
    if (!one_in(rng, 4))
        buf_printf(line, "delete %u %c all\nrun 300\n", any_node(rng, state), channel);
    buf_printf(line, "forget %u %c%s\n", any_node(rng, state), channel, one_in(rng, 5) ? " erase=1" : "");
}

static void draw_consume(struct rng *rng, struct buf *line, void *state)
{
    static const char *const extras[] = {"",        "",          " begin=1", " back=3",  " late=1",  " other=1",
                                         " none=1", " prefix=a", " owner=x", " owner=y", " remove=1"};
    const struct drawn *d = state;
    unsigned node = any_node(rng, state), name = (unsigned)rng_below(rng, 2), slot = (unsigned)rng_below(rng, d->slots);
    buf_printf(line, "consume %u c%u slot=%u%s\n", node, name, slot, extras[rng_below(rng, ARRAY_LEN(extras))]);
}

static void draw_send(struct rng *rng, struct buf *line, void *state)
{
    struct drawn *d = state;
    unsigned count = one_in(rng, 3) ? (unsigned)rng_between(rng, 2, 9) : 1;
    if (one_in(rng, 20)) /* enough for a range tombstone */
        count = (unsigned)rng_between(rng, 40, 64);
    buf_printf(line, "send %u %c \"m\" count=%u", any_node(rng, d), any_channel(rng), count);
    if (one_in(rng, 2))
        buf_printf(line, " no=k%u", one_in(rng, 8) ? (unsigned)rng_below(rng, 3) : ++d->numbers);
    if (one_in(rng, 2))
        buf_printf(line, " from=%s", any_user(rng));
    if (one_in(rng, 10))
        buf_printf(line, " expect_last=%u", (unsigned)rng_below(rng, 12));
    if (one_in(rng, 20))
        buf_printf(line, " size=%u", (unsigned)rng_between(rng, 1, 700));
    else if (count == 1 && one_in(rng, 4))
        buf_append_string(line, " size=800 forge=1");
    if (d->has_expiry && one_in(rng, 3))
        buf_printf(line, " ttl=%u", one_in(rng, 4) ? 86400 : (unsigned)rng_between(rng, 1, 40));
    draw_timeout(rng, line);
    buf_put_u8(line, '\n');
    d->seq_guess += count;
}

static void draw_retry(struct rng *rng, struct buf *line, void *state)
{
    buf_printf(line, "retry %u back=%u", any_node(rng, state), (unsigned)rng_between(rng, 1, 8));
    draw_timeout(rng, line);
    buf_put_u8(line, '\n');
}

/* Most edits are of the newest messages, which few deletes have reached, and which get several of them. */
static void draw_edit(struct rng *rng, struct buf *line, void *state)
{
    buf_printf(line, "edit %u", any_node(rng, state));
    if (one_in(rng, 5)) {
        buf_printf(line, " again=%u", (unsigned)rng_between(rng, 1, 5));
    } else {
        buf_printf(line, " %c", any_channel(rng));
        buf_printf(line, " back:%u", (unsigned)rng_between(rng, 1, one_in(rng, 3) ? 30 : 3));
    }
    if (one_in(rng, 12))
        buf_printf(line, " version=%u", (unsigned)rng_between(rng, 1, 3));
    buf_append_string(line, one_in(rng, 6) ? " erase=1" : "");
    draw_timeout(rng, line);
    buf_put_u8(line, '\n');
}

static void draw_growth(struct rng *rng, struct buf *line, void *state, char channel)
{
    static const char *const extras[] = {"",       "",         "", "", " size=0", " again=3", " again=4 size=0",
                                         " gap=1", " size=900"};
    static const char *const closes[] = {"complete",
                                         "complete",
                                         "complete form=wraps",
                                         "stopped form=nothing",
                                         "stopped form=replaces",
                                         "abandoned form=nothing"};
    buf_printf(line, "grow %u %c", any_node(rng, state), channel);
    buf_printf(line, " skip=%u", one_in(rng, 3) ? (unsigned)rng_below(rng, 3) : 0);
    buf_append_string(line, extras[rng_below(rng, ARRAY_LEN(extras))]);
    if (one_in(rng, 4))
        buf_printf(line, " close=%s", closes[rng_below(rng, ARRAY_LEN(closes))]);
    draw_timeout(rng, line);
    buf_put_u8(line, '\n');
}

/* Answers keep to two channels, so that most steps find an open message. Some race with a delete or a reader. */
static void draw_answer(struct rng *rng, struct buf *line, void *state)
{
    struct drawn *d = state;
    char channel = (char)('a' + rng_below(rng, 2));
    if (one_in(rng, 2)) {
        buf_printf(line, "send %u %c \"m\"", any_node(rng, d), channel);
        buf_printf(line, " open=%u", one_in(rng, 3) ? 3600 : (unsigned)rng_between(rng, 1, 20));
        buf_printf(line, " answers=%u", (unsigned)rng_below(rng, 4));
        buf_printf(line, " no=k%u", one_in(rng, 8) ? (unsigned)rng_below(rng, 3) : ++d->numbers);
        if (one_in(rng, 2))
            buf_printf(line, " from=%s", any_user(rng));
        if (d->has_expiry && one_in(rng, 6))
            buf_printf(line, " ttl=%u", (unsigned)rng_between(rng, 1, 40));
        buf_append_string(line, "\nrun 100\n");
        d->seq_guess++;
    }
    if (one_in(rng, 3)) {
        buf_printf(line, "sync %u %c", any_node(rng, d), channel);
        buf_printf(line, " %s\n", one_in(rng, 2) ? "feed" : "tail");
    }
    if (one_in(rng, 8))
        buf_printf(line, "delete %u %c tail:1 clamp=1\n", any_node(rng, d), channel);
    for (uint64_t left = rng_between(rng, 1, 3); left > 0; left--) {
        draw_growth(rng, line, state, channel);
        buf_append_string(line, left > 1 ? "run 100\n" : "");
    }
}

/* Messages with their times, mostly with seqs and holes, or with marks. They are often repeated after a delete. */
static void draw_import(struct rng *rng, struct buf *line, void *state)
{
    static const char *const times[] = {" age=last", " age=last",    " age=last", " age=100000",
                                        " age=2000", " ahead=20000", ""};
    struct drawn *d = state;
    unsigned count = (unsigned)rng_between(rng, 1, 8);
    char channel = any_channel(rng);
    buf_printf(line, "send %u %c \"i\" count=%u", any_node(rng, d), channel, count);
    buf_append_string(line, times[rng_below(rng, ARRAY_LEN(times))]);
    if (one_in(rng, 5))
        buf_printf(line, " seq=%u", (unsigned)rng_between(rng, 1, d->seq_guess / CHANNELS + 3));
    else if (!one_in(rng, 5) && count % 3 != 0)
        buf_append_string(line, " seq=next");
    else if (count < 8)
        buf_printf(line, " mark=%u adjust=%u", count, (unsigned)rng_below(rng, 2));
    if (one_in(rng, 2))
        buf_printf(line, " holes=%u", (unsigned)rng_below(rng, 1u << count));
    if (one_in(rng, 2))
        buf_printf(line, " no=k%u", one_in(rng, 3) ? (unsigned)rng_below(rng, 3) : ++d->numbers);
    if (one_in(rng, 2))
        buf_printf(line, " from=%s", any_user(rng));
    buf_put_u8(line, '\n');
    d->seq_guess += count;
    if (one_in(rng, 2))
        return;
    bool forgets = one_in(rng, 4);
    buf_printf(line, "run 300\ndelete %u %c %s\nrun 300\n", any_node(rng, d), channel, forgets ? "all" : "tail:2");
    if (forgets)
        buf_printf(line, "forget %u %c\nrun 300\n", any_node(rng, d), channel);
    buf_printf(line, "retry %u\n", any_node(rng, d));
}

/* What can happen to a message before its sender is erased. */
static void draw_earlier_removal(struct rng *rng, struct buf *line, const struct drawn *d, const char *user)
{
    unsigned node = any_node(rng, d);
    char channel = any_channel(rng);
    buf_printf(line, "send %u %c \"m\" count=2 from=%s\nrun 200\n", node, channel, user);
    switch (rng_below(rng, 8)) {
    case 0:
        buf_printf(line, "erase-user %u %s\nrun 1500\n", node, user);
        break;
    case 1:
        buf_printf(line, "delete %u %c all clamp=1\nrun 200\nforget %u %c\n", node, channel, node, channel);
        break;
    case 2 ... 4:
        buf_printf(line, "edit %u %c back:1\n", node, channel);
        break;
    default:
        buf_printf(line, "delete %u %c tail:2 clamp=1\n", node, channel);
    }
}

/* An erasure of a user, while deletes of that user and of others wait for their purge. */
static void draw_erasure(struct rng *rng, struct buf *line, void *state)
{
    static const unsigned pauses[] = {0, 300, 1200, 4000, 12000};
    const char *user = any_user(rng);
    for (unsigned i = (unsigned)rng_between(rng, 1, 5); i > 0; i--)
        draw_earlier_removal(rng, line, state, one_in(rng, 2) ? user : "eve");

    buf_printf(line, "run %u\n", pauses[rng_below(rng, ARRAY_LEN(pauses))]);
    buf_printf(line, "erase-user %u %s erase=1", any_node(rng, state), user);
    buf_printf(line, " marks=%d\n", !one_in(rng, 3));
    for (unsigned i = (unsigned)rng_below(rng, 3); i > 0; i--) {
        buf_printf(line, "run %u\n", (unsigned)rng_below(rng, 30));
        buf_printf(line, "send %u", any_node(rng, state));
        buf_printf(line, " %c \"i\" from=%s age=last seq=next\n", any_channel(rng), user);
    }
    buf_printf(line, "run %u\n", pauses[rng_below(rng, ARRAY_LEN(pauses))]);
}

static void draw_delete(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *d = state;
    unsigned most = d->seq_guess / CHANNELS + 3;
    buf_printf(line, "delete %u %c ", any_node(rng, d), any_channel(rng));
    switch (rng_below(rng, 8)) {
    case 0:
        buf_append_string(line, "all clamp=1");
        break;
    case 1:
        buf_printf(line, "tail:%u clamp=1", (unsigned)rng_between(rng, 1, 4));
        break;
    case 2: {
        unsigned a = (unsigned)rng_between(rng, 1, most), b = a + (unsigned)rng_below(rng, 4);
        unsigned c = b + 2 + (unsigned)rng_below(rng, 4);
        buf_printf(line, "%u-%u,%u-%u clamp=1", a, b, c, c + (unsigned)rng_below(rng, 5));
        break;
    }
    default: {
        unsigned a = (unsigned)rng_between(rng, 1, most);
        buf_printf(line, "%u-%u clamp=%u", a, a + (unsigned)rng_below(rng, one_in(rng, 6) ? 150 : 8),
                   one_in(rng, 4) ? 0 : 1);
    }
    }
    if (one_in(rng, 5))
        buf_append_string(line, " erase=1");
    draw_timeout(rng, line);
    buf_put_u8(line, '\n');
}

static void draw_read(struct rng *rng, struct buf *line, void *state)
{
    static const char *const levels[] = {"linearizable", "linearizable", "leader", "local"};
    buf_printf(line, "read %u %c level=%s", any_node(rng, state), any_channel(rng),
               levels[rng_below(rng, ARRAY_LEN(levels))]);
    if (one_in(rng, 3))
        buf_append_string(line, " own=1");
    draw_timeout(rng, line);
    buf_put_u8(line, '\n');
}

/* A reader comes online, for one answer or for several. */
static void draw_sync(struct rng *rng, struct buf *line, void *state)
{
    static const char *const readers[] = {"phone", "tail", "feed"};
    const char *reader = readers[rng_below(rng, ARRAY_LEN(readers))];
    char channel = any_channel(rng);
    for (unsigned left = one_in(rng, 3) ? 3 : 1; left > 0; left--) {
        buf_printf(line, "sync %u %c %s", any_node(rng, state), channel, reader);
        buf_printf(line, " read=%u", (unsigned)rng_below(rng, 30));
        if (one_in(rng, 3))
            buf_append_string(line, " local=1");
        if (one_in(rng, 3))
            buf_printf(line, " bytes=%u", one_in(rng, 2) ? 1 : (unsigned)rng_between(rng, 1, 1000));
        if (one_in(rng, 3))
            buf_printf(line, reader[0] == 't' ? " events=%u" : " back=%u", (unsigned)rng_below(rng, 5));
        buf_append_string(line, left > 1 ? "\nrun 100\n" : "\n");
    }
}

/* ---- roles --------------------------------------------------------------------------------------------- */
static void draw_role(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *d = state;
    unsigned slot = (unsigned)rng_below(rng, d->slots);
    switch (rng_below(rng, 8)) {
    case 0:
        buf_printf(line, "campaign %u %u\n", any_node(rng, d), slot);
        break;
    case 1: { /* a clean stop and a start */
        unsigned node = any_node(rng, d);
        buf_printf(line, "drain %u\nrun %u\ncrash %u lose=none\nrestart %u\n", node,
                   (unsigned)rng_between(rng, 1, 3000), node, node);
        break;
    }
    default:
        buf_printf(line, "transfer %u slot=%u to=%u\n", any_node(rng, d), slot, any_node(rng, d));
    }
}

/* ---- members --------------------------------------------------------------------------------------- */
/* Nodes refuse changes that are impossible. */
static void draw_member(struct rng *rng, struct buf *line, void *state)
{
    static const char *const others[] = {"remove", "remove", "drain", "undrain", "undrain", "plan", "cancel"};
    const struct drawn *d = state;
    unsigned at = any_node(rng, d), id = any_node(rng, d);
    if (one_in(rng, 8)) { /* loses its disk, but not during a change, and returns under its old id */
        buf_printf(line, one_in(rng, 2) ? "run 11000\n" : "");
        buf_printf(line, "crash %u lose=none\nwipe %u\n", id, id);
        if (one_in(rng, 2))
            buf_printf(line, "restart %u\n", id);
        return;
    }
    if (!one_in(rng, 3)) {
        buf_printf(line, "member %u %s id=%u\n", at, others[rng_below(rng, ARRAY_LEN(others))], id);
        return;
    }
    if (d->nodes > d->founders)
        id = (unsigned)rng_between(rng, d->founders + 1, d->nodes);
    if (!one_in(rng, 4))
        buf_printf(line, "restart %u\n", id);
    buf_printf(line, "member %u add id=%u", at, id);
    if (one_in(rng, 3))
        buf_printf(line, " replaces=%u", any_node(rng, d));
    buf_put_u8(line, '\n');
}

/* Changes the number of replicas. Another change, or a cancel, may follow before or after the slots have moved. */
static void draw_replicas(struct rng *rng, struct buf *line, void *state)
{
    static const unsigned counts[] = {1, 2, 2, 3, 3, 3, 4, 5, 5, 7};
    const struct drawn *d = state;
    unsigned at = (unsigned)rng_between(rng, 1, d->founders);
    do {
        buf_printf(line, "member %u plan replicas=%u\n", at, counts[rng_below(rng, ARRAY_LEN(counts))]);
        buf_printf(line, "run %u\n", (unsigned)rng_below(rng, 6000));
        if (one_in(rng, 4))
            buf_printf(line, "member %u cancel\n", at);
    } while (one_in(rng, 2));
}

/* A backup, or a restore from all backups and the disks of some nodes. Neither changes the cluster. */
static void draw_restore(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *d = state;
    unsigned first = any_node(rng, d), disks = (unsigned)rng_between(rng, 0, d->nodes);
    if (one_in(rng, 2)) {
        buf_printf(line, "%s %u\n", one_in(rng, 2) ? "backup" : "differential", first);
        return;
    }
    buf_append_string(line, "restore");
    for (unsigned i = 0; i < disks; i++)
        buf_printf(line, "%c%u", i > 0 ? ',' : ' ', (first + i - 1) % d->nodes + 1);
    buf_put_u8(line, '\n');
}

static void draw_version(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *d = state;
    unsigned node = any_node(rng, d);
    if (one_in(rng, 4)) {
        buf_printf(line, "member %u finalize\n", node);
        return;
    }
    unsigned level = one_in(rng, 3) ? (unsigned)rng_between(rng, 2, LEVEL_NEWEST) : (unsigned)LEVEL_NEWEST;
    buf_printf(line, "build %u %u\n%s %u\n", node, level, one_in(rng, 2) ? "drain" : "crash", node);
    buf_printf(line, "run %u\ncrash %u lose=none\nrestart %u\n", (unsigned)rng_between(rng, 1, 2000), node, node);
}

/* ---- faults -------------------------------------------------------------------------------------------- */
static void draw_crash(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *d = state;
    unsigned node = any_node(rng, d), all = one_in(rng, 12) ? d->nodes : 1;
    for (unsigned i = 0; i < all; i++) { /* sometimes a power cut of all nodes */
        buf_printf(line, "crash %u ", all > 1 ? i + 1 : node);
        switch (rng_below(rng, 3)) {
        case 0:
            buf_append_string(line, "lose=none");
            break;
        case 1:
            buf_printf(line, "lose=torn:%u", (unsigned)rng_between(rng, 1, 3));
            break;
        default:
            buf_append_string(line, "lose=unsynced");
        }
        buf_append_string(line, one_in(rng, 3) ? " job=1" : "");
        buf_append_string(line, one_in(rng, 3) ? " tear=1\n" : "\n");
    }
    for (unsigned peer = 1; all == 1 && peer <= d->nodes; peer++)
        if (peer != node && one_in(rng, 2))
            buf_printf(line, "link-down %u peer=%u gone=1\n", peer, node);
}

static void draw_restart(struct rng *rng, struct buf *line, void *state)
{
    buf_printf(line, "restart %u\n", any_node(rng, state));
}

static void draw_cut(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *d = state;
    unsigned a = any_node(rng, d);
    if (one_in(rng, 2)) {
        buf_printf(line, "cut %u->%u\n", a, any_node(rng, d));
        return;
    }
    if (d->nodes == 1)
        return;
    buf_printf(line, "cut %u|", a);
    bool first = true;
    for (unsigned i = 1; i <= d->nodes; i++) {
        if (i == a)
            continue;
        buf_printf(line, "%s%u", first ? "" : ",", i);
        first = false;
    }
    buf_put_u8(line, '\n');
}

static void draw_cut_slot(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *d = state;
    buf_printf(line, "cut slot=%u\n", (unsigned)rng_below(rng, d->slots));
}

static void draw_heal(struct rng *rng, struct buf *line, void *state)
{
    (void)rng;
    (void)state;
    buf_append_string(line, "heal\n");
}

static void draw_link(struct rng *rng, struct buf *line, void *state)
{
    static const char *const verbs[] = {"drop", "drop",    "dup",  "dup",    "reorder", "reorder",
                                        "hold", "release", "clog", "unclog", "unclog"};
    const char *verb = verbs[rng_below(rng, ARRAY_LEN(verbs))];
    const struct drawn *d = state;
    unsigned a = any_node(rng, state), b = any_node(rng, state);
    if (one_in(rng, 8) && d->nodes > 1)
        buf_printf(line, "link-down %u peer=%u\n", a, b == a ? (unsigned)node_after(a, 2) : b);
    else if (strcmp(verb, "release") == 0) /* one link seldom has a packet that is held */
        buf_append_string(line, "release *->*\n");
    else if (verb[1] == 'l' || verb[1] == 'n') /* clog, unclog */
        buf_printf(line, "%s %u->%u\n", verb, a, b);
    else
        buf_printf(line, "%s %u->%u n=%u\n", verb, a, b, (unsigned)rng_between(rng, 1, 3));
}

static void draw_disk_fault(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *d = state;
    unsigned node = any_node(rng, state);
    const char *outcome = one_in(rng, 2) ? "present" : "absent";
    unsigned n = (unsigned)rng_between(rng, 1, 4);
    if (d->has_reads && (!d->has_writes || one_in(rng, 3))) {
        buf_printf(line, "fail-read %u n=%u\n", node, (unsigned)rng_between(rng, 1, 40));
        return;
    }
    switch (rng_below(rng, 4)) {
    case 0:
        buf_printf(line, "fail-sync %u %s n=%u\n", node, outcome, n);
        break;
    case 1:
        buf_printf(line, "fail-promise %u n=%u\n", node, n);
        break;
    default:
        buf_printf(line, "fail-write %u %s n=%u\n", node, outcome, n);
    }
}

/* Families in the order of their probability. Messages are damaged most often. */
static const char *const families[] = {"messages",   "messages", "messages", "channels", "deleted", "dedup",
                                       "delete_log", "indexes",  "slots",    "log",      "log"};
enum { DATA_FAMILIES = 7 }; /* the first ones, which an install replaces */

/* Two nodes are damaged while both are down: their rows, their logs, or one of each. The bits in the logs are mostly in
 * two entries that were just written. */
static void draw_two_damaged(struct rng *rng, struct buf *line, const struct drawn *d, bool is_same)
{
    enum { ENTRY_BYTES = 1200 };
    unsigned first = any_node(rng, d), nodes[] = {first, (unsigned)node_after(first, d->nodes)};
    unsigned logs = one_in(rng, 6) ? 1 : 2 * (unsigned)rng_below(rng, 2);
    unsigned row = (unsigned)rng_below(rng, ENTRY_BYTES);
    const char *family = families[rng_below(rng, DATA_FAMILIES)];
    for (unsigned i = 0; i < logs; i++) /* in two slots, if there are two */
        buf_printf(line, "send %u %c \"m\" size=1000\nsettle\n", first, "bd"[i]);
    for (unsigned i = 0; i < ARRAY_LEN(nodes); i++) {
        if (i >= logs || one_in(rng, 6))
            buf_printf(line, "flush %u\n", nodes[i]);
        buf_printf(line, "crash %u lose=none\ndamage %u %s row=%u bit=%u%s\n", nodes[i], nodes[i],
                   i < logs ? "log" : family, row, (unsigned)rng_below(rng, 4000), is_same ? " same=1" : "");
        row += one_in(rng, 4) ? 0 : ENTRY_BYTES + (unsigned)rng_below(rng, 100);
    }
    buf_printf(line, "restart %u\nrestart %u\n", nodes[0], nodes[1]);
}

static void draw_damage(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *d = state;
    unsigned node = any_node(rng, d);
    if (one_in(rng, 3)) {
        buf_printf(line, "check %u\n", node);
        return;
    }
    if (one_in(rng, 3)) {
        draw_two_damaged(rng, line, d, false);
        return;
    }
    if (one_in(rng, 3)) {
        const char *family = families[rng_below(rng, DATA_FAMILIES)];
        buf_printf(line, "spoil %u %s row=%u rows=%u\n", node, family, (unsigned)rng_below(rng, 400),
                   1 + (unsigned)rng_below(rng, 20));
        if (one_in(rng, 2))
            buf_printf(line, "compact %u %s\n", node, family);
        return;
    }
    buf_printf(line, "flush %u\ncrash %u lose=none\ndamage %u %s row=%u bit=%u\n", node, node, node,
               families[rng_below(rng, ARRAY_LEN(families))], (unsigned)rng_below(rng, 400),
               (unsigned)rng_below(rng, 4000));
    if (!one_in(rng, 4))
        buf_printf(line, "restart %u\n", node);
}

/* Loses written data: everything since some moment of the node's last start, or the end of one
 * slot's log. */
static void draw_forget(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *d = state;
    unsigned node = any_node(rng, d);
    if (one_in(rng, 2)) {
        buf_printf(line, "keep-disk %u\n", node);
        return;
    }
    buf_printf(line, "crash %u lose=none\n", node);
    if (one_in(rng, 4))
        buf_printf(line, "forget-log %u %u to=%u\n", node, (unsigned)rng_below(rng, d->slots),
                   (unsigned)rng_below(rng, 60));
    else
        buf_printf(line, "cut-log %u\n", node);
    if (!one_in(rng, 4))
        buf_printf(line, "restart %u\n", node);
}

/* Copies a data directory, and may restore the copy later. */
static void draw_old_copy(struct rng *rng, struct buf *line, void *state)
{
    unsigned node = any_node(rng, state);
    if (one_in(rng, 4)) { /* all steps at once, because separately they are seldom completed */
        buf_printf(line,
                   "keep-disk %u\ncrash %u lose=none\nrestart %u\nrun 3000\ncrash %u lose=none\n"
                   "roll-back %u\nrestart %u\n",
                   node, node, node, node, node, node);
        return;
    }
    if (one_in(rng, 2)) {
        buf_printf(line, "keep-disk %u\n", node);
        if (one_in(rng, 2))
            buf_printf(line, "crash %u lose=none\nrestart %u\n", node, node);
        return;
    }
    buf_printf(line, "crash %u lose=none\nroll-back %u\n", node, node);
    if (!one_in(rng, 3))
        buf_printf(line, "restart %u\n", node);
}

static void draw_slow(struct rng *rng, struct buf *line, void *state)
{
    static const unsigned delays[] = {0, 0, 0, 5, 50, 300, 2000};
    unsigned node = any_node(rng, state);
    switch (rng_below(rng, 4)) {
    case 0:
        buf_printf(line, "stall %u\n", node);
        break;
    case 1:
        buf_printf(line, "unstall %u\n", node);
        break;
    default:
        buf_printf(line, "slow %u %u\n", node, delays[rng_below(rng, ARRAY_LEN(delays))]);
    }
}

/* Nothing, too little for a file of the log, less than the reserve of compactions, less than the hard mark, or less
 * than the soft mark. */
static unsigned any_free_bytes(struct rng *rng)
{
    static const unsigned left[] = {0, 0, 0, 1000, 6000, MIB, 50 * MIB, 500 * MIB};
    return left[rng_below(rng, ARRAY_LEN(left))];
}

static void draw_fill_at(struct rng *rng, struct buf *line, unsigned node, const char *step)
{
    unsigned free_bytes = any_free_bytes(rng);
    buf_printf(line, "disk-space %u free=%u at=%s n=%u\n", node, free_bytes, step,
               one_in(rng, 2) ? 0 : (unsigned)rng_below(rng, 20));
}

/* A disk fills, mostly during a step of its node, or has space again. */
static void draw_full_disk(struct rng *rng, struct buf *line, void *state)
{
    static const char *const steps[] = {"write", "apply", "flush", "install", "purge", "job"};
    unsigned node = any_node(rng, state);
    switch (rng_below(rng, 16)) {
    case 0:
        buf_printf(line, "disk-space %u free=%u\n", node, any_free_bytes(rng));
        break;
    case 1:
        draw_fill_at(rng, line, node, "check");
        buf_printf(line, "check %u\n", node);
        break;
    case 2:
        draw_fill_at(rng, line, node, "purge");
        buf_printf(line, "compact %u messages job=1\n", node);
        break;
    case 3 ... 8:
        draw_fill_at(rng, line, node, steps[rng_below(rng, ARRAY_LEN(steps))]);
        break;
    default:
        buf_printf(line, "disk-space %u\nrestart %u\n", node, node);
    }
}

/* Retention by age and number. Clocks jump, and all replicas must delete the same messages. */
static void draw_retain(struct rng *rng, struct buf *line, void *state)
{
    buf_printf(line, "retain %u %c", any_node(rng, state), any_channel(rng));
    if (one_in(rng, 2))
        buf_printf(line, " age=%u", (unsigned)rng_between(rng, 1, 60) * 1000);
    if (one_in(rng, 2))
        buf_printf(line, " messages=%u", (unsigned)rng_between(rng, 1, 20));
    if (one_in(rng, 3))
        buf_append_string(line, " override=1");
    else if (one_in(rng, 2))
        buf_append_string(line, " spare=1");
    if (!one_in(rng, 4))
        buf_append_string(line, " ordered=1");
    buf_put_u8(line, '\n');
}

/* Rules overlap, and are shortened, lengthened and removed. Some times lie beyond the schedule of a leader. */
static void draw_rule(struct rng *rng, struct buf *line, void *state)
{
    static const char *const limits[] = {"age", "idle"};
    unsigned node = any_node(rng, state);
    buf_printf(line, "rule %u r%u", node, (unsigned)rng_below(rng, 3));
    if (!one_in(rng, 3))
        buf_printf(line, " prefix=%c", any_channel(rng));
    if (one_in(rng, 6))
        buf_printf(line, " type=%u", (unsigned)rng_between(rng, 1, 2));
    for (size_t i = 0; i < ARRAY_LEN(limits); i++)
        if (one_in(rng, 2))
            buf_printf(line, " %s=%u", limits[i], one_in(rng, 4) ? 86400000 : (unsigned)rng_between(rng, 1, 60) * 1000);
    if (one_in(rng, 3))
        buf_printf(line, " messages=%u", (unsigned)rng_between(rng, 1, 20));
    buf_put_u8(line, '\n');
}

/* Holds overlap, and about half of them are lifted again. */
static void draw_legal_hold(struct rng *rng, struct buf *line, void *state)
{
    unsigned node = any_node(rng, state);
    buf_printf(line, "legal-hold %u h%u", node, (unsigned)rng_below(rng, 2));
    if (one_in(rng, 2)) {
        buf_append_string(line, " lift=1");
    } else if (!one_in(rng, 3)) {
        const char *key = one_in(rng, 2) ? "id" : "prefix";
        buf_printf(line, " %s=%c", key, any_channel(rng));
    }
    buf_put_u8(line, '\n');
}

/* Minutes to years. */
static uint64_t any_span_ms(struct rng *rng)
{
    static const uint64_t units_ms[] = {60000, 3600000, 3600000, 86400000, 365 * 86400000ull};
    return rng_between(rng, 1, 8) * units_ms[rng_below(rng, ARRAY_LEN(units_ms))];
}

static void draw_lasting_sends(struct rng *rng, struct buf *line, const struct drawn *d)
{
    static const unsigned ttls[] = {20, 600, 7200, 90000, 90000, 40 * 86400};
    for (int i = 0; i < 4; i++)
        buf_printf(line, "send %u %c \"t\" count=2 ttl=%u\n", any_node(rng, d), any_channel(rng),
                   ttls[rng_below(rng, ARRAY_LEN(ttls))]);
    buf_append_string(line, "run 500\n");
}

/* All clocks are wrong for up to an hour, while nodes restart, and clients send and sync. */
static void draw_wrong_hour(struct rng *rng, struct buf *line, const struct drawn *d)
{
    static const char *const readers[] = {"phone", "tail", "feed"};
    const char *sign = one_in(rng, 3) ? "-" : "";
    uint64_t error_ms = any_span_ms(rng);
    draw_lasting_sends(rng, line, d);
    for (unsigned id = 1; id <= d->nodes; id++)
        buf_printf(line, "wall %u %s%llu\n", id, sign, LLU(error_ms));

    for (uint64_t rounds = rng_between(rng, 1, 3); rounds > 0; rounds--) {
        bool restarts = one_in(rng, 2);
        for (unsigned id = 1; restarts && id <= d->founders; id++)
            buf_printf(line, "crash %u lose=none\nrestart %u\n", id, id);
        buf_append_string(line, "run 13000\n");
        draw_lasting_sends(rng, line, d);
        for (size_t i = 0; i < ARRAY_LEN(readers); i++)
            buf_printf(line, "sync %u %c %s\n", any_node(rng, d), any_channel(rng), readers[i]);
        buf_printf(line, "run 500\nelapse %llu\n", LLU(rng_below(rng, 1150000)));
    }

    if (one_in(rng, 6))
        buf_printf(line, "trust %u\n", any_node(rng, d));
    for (unsigned id = 1; id <= d->nodes; id++)
        buf_printf(line, "wall %u right\n", id);
}

static void draw_clock(struct rng *rng, struct buf *line, void *state)
{
    static const char *const rates[] = {"0.5", "0.8", "1", "1.3", "2"};
    static const uint64_t jumps[] = {60000, 3600000, 40ull * 86400000, 3650ull * 86400000};
    const struct drawn *d = state;
    unsigned node = any_node(rng, d);
    /* Most of the time only a minority has wrong clocks: the last ones of the founders. */
    unsigned few = d->founders > 2 && !one_in(rng, 30) ? (d->founders - 1) / 2 : d->founders;
    unsigned wrong = d->founders - (unsigned)rng_below(rng, few);
    if (one_in(rng, 12)) {
        draw_wrong_hour(rng, line, d);
    } else if (one_in(rng, 16)) {
        draw_lasting_sends(rng, line, d);
        buf_printf(line, "freeze %llu off=%d\n", LLU(any_span_ms(rng)), one_in(rng, 2));
    } else if (one_in(rng, 4))
        buf_printf(line, "wall %u right\n", wrong);
    else if (one_in(rng, 2))
        buf_printf(line, "wall %u %s%llu\n", wrong, one_in(rng, 2) ? "-" : "",
                   LLU(rng_below(rng, jumps[rng_below(rng, ARRAY_LEN(jumps))])));
    else
        buf_printf(line, "skew %u %s\n", node, rates[rng_below(rng, ARRAY_LEN(rates))]);
}

static void draw_pause(struct rng *rng, struct buf *line, void *state)
{
    buf_printf(line, "%s %u\n", one_in(rng, 3) ? "pause" : "resume", any_node(rng, state));
}

/* Ends the faults of a majority while the others keep theirs. */
static void draw_serve(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *d = state;
    unsigned left = d->nodes / 2 + 1, first = any_node(rng, d);
    buf_append_string(line, "serve ");
    for (unsigned i = 0; i < left; i++)
        buf_printf(line, "%s%u", i > 0 ? "," : "", (first + i - 1) % d->nodes + 1);
    buf_put_u8(line, '\n');
}

/* A running node misses a delete, and the others purge it from their logs. `settle` takes no time, so the install
 * that follows can begin and end between two ticks. */
static void draw_absence(struct rng *rng, struct buf *line, const struct drawn *d)
{
    unsigned away = any_node(rng, d), other = (unsigned)node_after(away, d->nodes);
    char channel = any_channel(rng);
    buf_printf(line, "send %u %c \"m\"\nrun 3000\n", other, channel);
    for (unsigned i = 1; i <= d->nodes; i++)
        if (i != away)
            buf_printf(line, "cut %u|%u\n", away, i);
    buf_printf(line, "run 5000\ndelete %u %c all clamp=1 erase=1\nrun 15000\nheal\n", other, channel);
    if (d->has_full_disks)
        draw_fill_at(rng, line, away, "install");
    for (unsigned i = one_in(rng, 2) ? 3 : 0; i > 0; i--)
        buf_append_string(line, "tick all 1\nsettle\n");
    if (d->has_full_disks)
        buf_append_string(line, "run 5000\n");
}

/* A member returns with an old copy of its data directory, which has messages that were deleted since, or with an empty
 * one. It may be cut off at first, or start twice. Clients use it, and mostly an operator removes it. */
static void draw_wrong_directory(struct rng *rng, struct buf *line, const struct drawn *d)
{
    unsigned node = (unsigned)rng_between(rng, 1, d->founders), other = (unsigned)node_after(node, d->founders);
    char channel = any_channel(rng);
    buf_printf(line, "quiet\nsend %u %c \"m\"\nrun 1000\nkeep-disk %u\n", other, channel, node);
    buf_printf(line, "crash %u lose=none\nrestart %u\nrun 4000\n", node, node);
    buf_printf(line, "delete %u %c all clamp=1 erase=1\nrun 4000\n", other, channel);
    buf_printf(line, "crash %u lose=none\nrun 3000\n%s %u\n", node, one_in(rng, 3) ? "wipe" : "roll-back", node);
    for (unsigned i = 1, is_cut = one_in(rng, 2); is_cut && i <= d->nodes; i++)
        if (i != node && !one_in(rng, 4))
            buf_printf(line, "cut %u|%u\n", node, i);
    for (unsigned starts = (unsigned)rng_between(rng, 1, 2); starts > 0; starts--) {
        buf_printf(line, "crash %u lose=none\nrestart %u\nrun %u\n", node, node, (unsigned)rng_below(rng, 5000));
        buf_printf(line, "send %u %c \"m\"\nread %u %c\nread %u %c level=local\nrun 1000\nheal\n", node, channel, node,
                   channel, node, channel);
    }
    if (!one_in(rng, 3))
        buf_printf(line, "run 10000\nmember %u remove id=%u\nrun 1000\n", other, node);
}

/* A node loses its volume. Then the old one may return, or the same or another node loses one, before, during or after
 * the replacement. */
static void draw_volume(struct rng *rng, struct buf *line, void *state)
{
    static const unsigned pauses[] = {0, 500, 2000, 3000, 4000, 6000, 20000};
    const struct drawn *d = state;
    unsigned node = (unsigned)rng_between(rng, 1, d->founders), other = (unsigned)node_after(node, d->founders);
    buf_printf(line, "%slose %u\n", one_in(rng, 2) ? "heal\nrun 10000\n" : "", node);
    buf_printf(line, "delete %u %c tail:2 clamp=1 erase=1\n", other, any_channel(rng));
    buf_printf(line, "run %u\n", pauses[rng_below(rng, ARRAY_LEN(pauses))]);
    switch (rng_below(rng, 8)) {
    case 0 ... 1:
        buf_printf(line, "return %u\n", node);
        break;
    case 4:
        buf_printf(line, "lose %u\nrun %u\nreturn %u\n", node, pauses[rng_below(rng, ARRAY_LEN(pauses))], node);
        break;
    case 5:
        buf_printf(line, "member %u cancel\nrun 1000\n", other);
        break;
    case 2:
        buf_printf(line, "lose %u\n", node);
        break;
    case 3:
        buf_printf(line, "lose %u force=1\nrun 20000\nquiet\n", other);
        break;
    }
}

static void draw_quiet(struct rng *rng, struct buf *line, bool is_stuck)
{
    buf_append_string(line, is_stuck ? "quiet stuck=1" : "quiet");
    if (one_in(rng, 2)) /* beyond the deadline of purges, or also the retention of delete records */
        buf_printf(line, " days=%u", one_in(rng, 2) ? 2 : 40);
    buf_put_u8(line, '\n');
}

/* The slot of a channel loses its majority, with entries that it cannot commit. The others write many files of the log,
 * with or without purges. A change of members would need all slots, so it ends before. */
static void draw_stuck_slot(struct rng *rng, struct buf *line, const struct drawn *d)
{
    char channel = any_channel(rng);
    bool purges = one_in(rng, 2);
    if (d->has_members || one_in(rng, 2))
        buf_append_string(line, "quiet\n");
    if (purges)
        buf_printf(line, "delete %u %c 1-3 clamp=1 erase=1\nsettle\n", any_node(rng, d), channel);
    buf_printf(line, "cut slot=%u\n", channel_slot((struct channel){2, bytes_of(&channel, 1)}, d->slots));
    buf_printf(line, "send %u %c \"m\" size=%u\n", any_node(rng, d), channel, (unsigned)rng_between(rng, 1, 20000));
    for (unsigned i = (unsigned)rng_between(rng, 10, 50); i > 0; i--) {
        unsigned node = any_node(rng, d);
        channel = any_channel(rng);
        buf_printf(line, "send %u %c \"m\" size=12000\nrun 300\n", node, channel);
        if (one_in(rng, 3))
            buf_printf(line, "delete %u %c all clamp=1 erase=%d\n", node, channel, purges);
    }
    draw_quiet(rng, line, true);
}

/* Two replicas of a slot are damaged, which may leave only one. No other fault keeps that one behind. Clients may meet
 * the damage; the periodic check finds the rest. */
static void draw_last_copy(struct rng *rng, struct buf *line, struct drawn *d)
{
    buf_append_string(line, "quiet days=2\n");
    draw_send(rng, line, d);
    buf_append_string(line, "run 1000\n");
    draw_two_damaged(rng, line, d, true);
    for (unsigned i = (unsigned)rng_below(rng, 6); i > 0; i--) {
        buf_append_string(line, "run 2000\n");
        if (one_in(rng, 2))
            draw_delete(rng, line, d);
        else
            draw_read(rng, line, d);
    }
    buf_append_string(line, "quiet days=2\n");
}

/* A fault of one node or one link, at any strength that a user would notice; or all nodes are equally slow;
 * or one channel is hot. */
static void draw_sickness(struct rng *rng, struct buf *line, const struct drawn *d)
{
    unsigned node = (unsigned)rng_between(rng, 1, d->founders), other = (unsigned)node_after(node, d->founders);
    unsigned ms = (unsigned)rng_between(rng, 50, one_in(rng, 2) ? 100 : 1000);
    switch (rng_below(rng, 10)) {
    case 0:
        buf_printf(line, "sick %u syncs=%u\n", node, ms);
        break;
    case 1:
        buf_printf(line, "sick %u reads=%u\n", node, ms);
        break;
    case 2:
        buf_printf(line, "sick %u pings=%u\n", node, ms);
        break;
    case 3: /* it runs a tenth of the time, or more */
        buf_printf(line, "sick %u freeze=450 every=%u\n", node,
                   one_in(rng, 2) ? 500 : 50 * (unsigned)rng_between(rng, 10, 80));
        break;
    case 4:
        buf_printf(line, "sick %u freeze=%u every=12000\n", node, (unsigned)rng_between(rng, 4, 8) * 1000);
        break;
    case 5:
        buf_printf(line, "sick %u to=%u cut=1\n", node, other);
        break;
    case 6:
        buf_printf(line, "sick %u to=%u pings=%u\n", node, other, ms);
        break;
    case 7: {
        static const char *const resources[] = {"network", "network", "cpu", "cpu", "disk"};
        const char *resource = resources[rng_below(rng, ARRAY_LEN(resources))];
        buf_printf(line, "hot %s at=%u channel=%u\n", resource, node, ms);
        break;
    }
    default: {
        bool is_disk = one_in(rng, 2); /* after 8 s no node leads, and a disk batch can have four parts */
        buf_printf(line, "sick all %s=%u\n", is_disk ? "syncs" : "pings", is_disk ? MIN(2 * ms, 1900u) : MIN(ms, 400u));
    }
    }
}

/* The hot channel is mostly in slot 0, whose leader collects the reports of who leads. They are then late too. */
static void draw_narrow_link(struct rng *rng, struct buf *line, const struct drawn *d)
{
    unsigned node = any_node(rng, d), channel = (unsigned)rng_below(rng, 1000);
    for (bool is_any_slot = one_in(rng, 4); !is_any_slot; channel++) {
        char id[16];
        (void)snprintf(id, sizeof(id), "hot%u", channel);
        if (channel_slot((struct channel){2, bytes_of_string(id)}, d->slots) == 0)
            break;
    }
    buf_printf(line, "hot network at=%u channel=%u mbit=30 lag=%u\n", node, channel,
               (unsigned)rng_between(rng, 2000, 2500));
}

/* Half of the seeds end their faults without a request, the others under requests. Some have a last fault before: a
 * slot without a majority, two damaged replicas, a wrong data directory, or a node that returns.
 * Some end with a sick node, a check of the replicas, or full disks. */
static void draw_last(struct rng *rng, struct buf *line, void *state)
{
    struct drawn *d = state;
    if (d->is_wide) {
        draw_narrow_link(rng, line, d);
        return;
    }

    bool is_quiet = one_in(rng, 2);
    if (!is_quiet)
        draw_serve(rng, line, state);
    if (d->has_stuck_slot)
        draw_stuck_slot(rng, line, d);
    else if (d->has_damage && !d->has_members && !one_in(rng, 3))
        draw_last_copy(rng, line, d);
    else if (d->has_members && d->founders > 2 && one_in(rng, 2))
        draw_wrong_directory(rng, line, d);
    else if (d->nodes > 2 && one_in(rng, d->has_full_disks ? 2 : 5))
        draw_absence(rng, line, d);
    if (is_quiet)
        draw_quiet(rng, line, false);
    if (d->nodes > 2 && one_in(rng, 4)) {
        unsigned down_ms = (unsigned)rng_below(rng, 20000);
        buf_printf(line, "rolling down=%u kill=%d\n", down_ms, one_in(rng, 2));
    }
    if (d->founders > 2 && one_in(rng, 6))
        draw_sickness(rng, line, d);
    else if (one_in(rng, 5))
        buf_printf(line, "audit %u\n", (unsigned)rng_below(rng, 100000));
    else if (d->has_full_disks && one_in(rng, 2))
        buf_printf(line, "serve-full %u\n", (one_in(rng, 2) ? 1 : 500) * MIB);
    else if (is_quiet)
        buf_append_string(line, "outlast\n");
}

static void draw_command(struct rng *rng, struct buf *line, void *state, unsigned step)
{
    const struct drawn *d = state;
    (void)step;
    if (d->is_wide)
        return;

    const struct choice choices[] = {
        {22, draw_run},
        {d->has_single_steps ? 30 : 0, draw_step},
        {4, draw_settle},
        {16, draw_send},
        {6, draw_retry},
        {4, draw_import},
        {7, draw_delete},
        {9, draw_edit},
        {8, draw_answer},
        {2, draw_user},
        {one_in(rng, 2) ? 1 : 0, draw_erasure},
        {2, draw_forget_channel},
        {3, draw_consume},
        {9, draw_read},
        {5, draw_sync},
        {2, draw_role},
        {d->has_members ? 8 : 0, draw_member},
        {d->has_members ? 2 : 0, draw_replicas},
        {d->spares > 0 ? 2 : 0, draw_volume},
        {d->has_versions ? 6 : 0, draw_version},
        {d->has_restores ? 5 : 0, draw_restore},
        {d->has_crashes ? 3 : 0, draw_crash},
        {d->has_crashes || d->has_writes || d->has_reads ? 6 : 0, draw_restart},
        {d->has_cuts ? 3 : 0, draw_cut},
        {d->has_stuck_slot ? 1 : 0, draw_cut_slot},
        {d->has_cuts || d->has_network || d->has_stuck_slot ? 4 : 0, draw_heal},
        {d->has_network ? 6 : 0, draw_link},
        {d->has_writes || d->has_reads ? 2 : 0, draw_disk_fault},
        {d->has_damage ? 4 : 0, draw_damage},
        {d->has_damage && d->has_members ? 6 : 0, draw_old_copy},
        {d->has_forget ? 4 : 0, draw_forget},
        {d->has_slow ? 4 : 0, draw_slow},
        {d->has_slow_reads ? 6 : 0, draw_slow_reads},
        {d->has_full_disks ? 6 : 0, draw_full_disk},
        {d->has_clocks ? 3 : 0, draw_clock},
        {d->has_expiry ? 2 : 0, draw_retain},
        {d->has_expiry ? 3 : 0, draw_rule},
        {d->has_expiry ? 3 : 0, draw_legal_hold},
        {d->has_cuts ? 2 : 0, draw_pause},
        {one_in(rng, 2) ? 1 : 0, draw_serve},
    };
    choose(rng, line, state, choices, ARRAY_LEN(choices));
}

static const struct generator generator = {
    .name = "node",
    .backend = &backend_node,
    .cluster = draw_cluster,
    .command = draw_command,
    .state_bytes = sizeof(struct drawn),
    .steps_min = 60,
    .steps_max = 400,
    .converge_ticks = 900,
    .last = draw_last,
    .menu = "run tick disk deliver settle send retry delete erase-user unblock forget read retain campaign "
            "transfer drain member consume CONSUMED rule elapse freeze HIDDEN READER_PASSED_HIDDEN CAUGHT_UP "
            "TTL_EXPIRED AGE_EXPIRED IDLE_EXPIRED "
            "legal-hold HOLD_REFUSED JOB_HELD SENDERS_NAMED SENDERS_DROPPED "
            "build wipe crash restart forget-log link-down cut heal drop dup reorder hold release clog "
            "unclog "
            "backup differential restore fail-write fail-sync fail-promise fail-read damage "
            "keep-disk spoil SERVED_BESIDE_DAMAGE compact flush "
            "cut-log roll-back check "
            "audit slow slow-reads APPLY_PAUSED APPLY_STALLED "
            "stall "
            "disk-space wall skew pause serve ELECTION DELTA FULL INSTALLED FINALIZED LOST_ROW AMNESIA "
            "QUARANTINE PURGED ERASED_BESIDE_OTHERS USER_DELETED FORGOTTEN RESTORED RESTORED_TAIL RESTORE_DROPS "
            "OLDER_ERASED OLDER_RETURNED "
            "quiet QUIET_DAYS QUIET_REPAIR QUIET_STUCK outlast OUTLASTED serve-full FULL_ENDS_NODE "
            "FULL_IN_WRITE FULL_IN_APPLY FULL_IN_FLUSH FULL_IN_INSTALL FULL_IN_PURGE FULL_IN_CHECK "
            "FULL_IN_JOB ROWS_ONE_SLOT ROWS_TWO_SLOTS LOGS_TWO_SLOTS ROW_AND_LOG "
            "disk_full old_data_directory new_data_directory ANSWERED "
            "sync READER_BEHIND READER_GAP READER_SCAN READER_EMPTIED READER_REMOTE WAITER_REMOTE WAITER_UNLISTED "
            "edit EDITED EDITED_AGAIN EDIT_REPEATED EDIT_REFUSED READER_EDITED WORKER_EDITED "
            "grow GROWN CLOSED LAPSED GROW_REFUSED ANSWER_DELETED READER_GROWN WORKER_CLOSED "
            "sick SICK ALL_SICK hot HOT rolling ROLLED MORE_REPLICAS FEWER_REPLICAS REPLICAS_CANCELLED "
            "lose return REPLACED LOST_MAJORITY LOST_IN_CHANGE RETURNED_BEFORE RETURNED_DURING RETURNED_AFTER "
            "IMPORT_ERASED IMPORT_OVERTAKEN "
            "HOLE IMPORT_KNOWN IMPORT_DELETED seq_taken seq_skipped timestamp_too_early timestamp_in_future "
            "REFUSED UNKNOWN",
};

int main(int argc, char **argv)
{
    return simulate_main(&generator, argc, argv);
}
