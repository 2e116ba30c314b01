/* SPDX-License-Identifier: Apache-2.0 */
/* Draws how nodes start for the first time (founding_backend.c). */
#include "base/check.h"
#include "simulate.h"

struct drawn {
    unsigned nodes, slots;
    unsigned aside; /* a node whose folder was put aside; 0: none */
    bool has_wipes, has_lone_nodes;
};

static bool one_in(struct rng *rng, unsigned n)
{
    return rng_below(rng, n) == 0;
}

static unsigned any_node(struct rng *rng, const struct drawn *drawn)
{
    return (unsigned)rng_between(rng, 1, drawn->nodes);
}

static void draw_cluster(struct rng *rng, struct buf *line, void *state)
{
    struct drawn *drawn = state;
    static const unsigned nodes[] = {1, 2, 3, 3, 3, 3, 3, 5};
    drawn->nodes = nodes[rng_below(rng, ARRAY_LEN(nodes))];
    drawn->has_wipes = one_in(rng, 3);
    drawn->has_lone_nodes = !one_in(rng, 3);
    drawn->slots = (unsigned)rng_between(rng, 1, 3);
    buf_printf(line, "cluster nodes=%u on=founding slots=%u seed=%u%s\n", drawn->nodes, drawn->slots,
               (unsigned)rng_below(rng, 1000000), drawn->nodes > 3 && one_in(rng, 2) ? " replicas=3" : "");
    if (drawn->has_lone_nodes) /* often only one has data: then the others are added to it */
        buf_printf(line, "start %u alone=1\nrun 3200\nsend 1 count=3\ncopy 1\n",
                   one_in(rng, 2) ? 1 : any_node(rng, drawn));
}

static void draw_start(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *drawn = state;
    buf_printf(line, "start %u%s\n", any_node(rng, drawn), drawn->has_lone_nodes && one_in(rng, 8) ? " alone=1" : "");
}

static void draw_crash(struct rng *rng, struct buf *line, void *state)
{
    buf_printf(line, "crash %u%s\n", any_node(rng, state), one_in(rng, 2) ? " lose=unsynced" : "");
}

static void draw_run(struct rng *rng, struct buf *line, void *state)
{
    static const unsigned lengths[] = {1, 5, 20, 50, 100, 100, 200, 1000, 3000, 10000};
    (void)state;
    buf_printf(line, "run %u", lengths[rng_below(rng, ARRAY_LEN(lengths))]);
    if (one_in(rng, 2))
        buf_printf(line, " delay=%u", (unsigned)rng_between(rng, 10, 3000));
    if (one_in(rng, 4))
        buf_printf(line, " loss=%u", (unsigned)rng_between(rng, 1, 40));
    if (one_in(rng, 4))
        buf_printf(line, " disk=%u", (unsigned)rng_between(rng, 1, 200));
    buf_append_string(line, "\n");
}

static void draw_client(struct rng *rng, struct buf *line, void *state)
{
    buf_printf(line, "%s %u\n", one_in(rng, 4) ? "read" : "send", any_node(rng, state));
}

static void draw_cut(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *drawn = state;
    unsigned one = any_node(rng, drawn), other = any_node(rng, drawn);
    if (one == other || one_in(rng, 3))
        buf_append_string(line, "heal\n");
    else
        buf_printf(line, "cut %u|%u\n", one, other);
}

static void draw_disk(struct rng *rng, struct buf *line, void *state)
{
    struct drawn *drawn = state;
    unsigned id = any_node(rng, drawn);
    if (drawn->aside != 0 && one_in(rng, 2)) {
        buf_printf(line, "crash %u\nreturn %u\n", drawn->aside, drawn->aside);
        drawn->aside = 0;
        return;
    }
    const char *verb = !drawn->has_wipes || one_in(rng, 3) ? "restore" : one_in(rng, 2) ? "wipe" : "aside";
    drawn->aside = verb[0] == 'a' ? id : drawn->aside;
    buf_printf(line, "crash %u\n%s %u\n", id, verb, id);
}

static void start_all(struct buf *line, const struct drawn *drawn)
{
    buf_append_string(line, "heal\ncrash 1\n");
    for (unsigned id = 1; id <= drawn->nodes; id++)
        buf_printf(line, "start %u\n", id);
}

/* Lets the cluster grow first. */
static void draw_relapse(struct rng *rng, struct buf *line, void *state)
{
    static const char *const kinds[] = {"", " alone=1", " alone=1 empty=1"};
    start_all(line, state);
    buf_printf(line, "run %u\nrelapse 1%s\n", (unsigned)rng_between(rng, 2000, 15000),
               kinds[rng_below(rng, ARRAY_LEN(kinds))]);
}

/* A restored node begins out of reach of the others, and may get a message before they meet it. */
static void draw_drill(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *drawn = state;
    unsigned id = any_node(rng, drawn);
    buf_printf(line, "crash %u\nrestore %u\n", id, id);
    for (unsigned other = 1; other <= drawn->nodes; other++)
        if (other != id)
            buf_printf(line, "cut %u|%u\n", id, other);
    buf_printf(line, "start %u%s\nrun %u\n%s %u\nheal\n", id, one_in(rng, 2) ? " alone=1" : "",
               (unsigned)rng_between(rng, 2000, 15000), one_in(rng, 3) ? "read" : "send", id);
}

static void draw_mistake(struct rng *rng, struct buf *line, void *state)
{
    start_all(line, state);
    buf_printf(line, "run 5000\nmistake %u alone=%d cut=%d wait=%u\n", any_node(rng, state), !one_in(rng, 3),
               one_in(rng, 2), (unsigned)rng_below(rng, 15000));
}

/* Restores part `part` of `count` on the node. With is_sloppy, it may be a wrong one, or none. */
static void draw_part(struct rng *rng, struct buf *line, unsigned id, unsigned part, unsigned count, bool is_sloppy)
{
    enum { OTHER_PART, OTHER_COUNT, OTHER_MARGIN, OTHER_SOURCE, NO_PART, RIGHT };
    uint64_t fault = is_sloppy && one_in(rng, 2) ? rng_below(rng, RIGHT) : RIGHT;
    if (fault == NO_PART) {
        buf_printf(line, "wipe %u\n", id);
        return;
    }
    buf_printf(line, "restore %u%s part=%u of=%u%s\n", id, fault == OTHER_SOURCE ? "" : " from=backup",
               fault == OTHER_PART ? part % count + 1 : part, fault == OTHER_COUNT ? count + 1 : count,
               fault == OTHER_MARGIN ? " margin=20" : "");
}

/* The cluster is restored on its first nodes, in parts, while these are killed now and then. The other nodes keep their
 * old data, and are off or out of reach. */
static void draw_disaster(struct rng *rng, struct buf *line, void *state)
{
    const struct drawn *drawn = state;
    unsigned listed = one_in(rng, 3) ? any_node(rng, drawn) : drawn->nodes;
    unsigned count = (unsigned)rng_between(rng, 1, MIN(listed, drawn->slots));
    unsigned first = (unsigned)rng_below(rng, listed), source = any_node(rng, drawn);
    bool is_sloppy = one_in(rng, 3), is_partition = one_in(rng, 2);
    if (!one_in(rng, 4)) {
        start_all(line, drawn);
        buf_printf(line, "run 6000\nsend %u count=4\n", source);
    }

    buf_printf(line, "crash %u\nbackup %u\nstart %u\n", source, source, source);
    for (unsigned id = 1; id <= drawn->nodes; id++) {
        if (id <= listed || !is_partition)
            buf_printf(line, "crash %u\n", id);
        for (unsigned other = 1; id > listed && is_partition && other <= listed; other++)
            buf_printf(line, "cut %u|%u\n", id, other);
    }
    for (unsigned i = 0; i < listed; i++) {
        unsigned id = (first + i) % listed + 1;
        if (i < count || (is_sloppy && one_in(rng, 4)))
            draw_part(rng, line, id, i % count + 1, count, is_sloppy);
        else
            buf_printf(line, "wipe %u\n", id);
    }

    for (unsigned round = (unsigned)rng_between(rng, 1, 4); round > 0; round--) {
        for (unsigned id = 1; id <= listed; id++)
            buf_printf(line, "start %u upto=%u\n", id, listed);
        draw_run(rng, line, state);
        if (one_in(rng, 2))
            draw_client(rng, line, state);
        if (round > 1)
            draw_crash(rng, line, state);
    }
}

static void draw_command(struct rng *rng, struct buf *line, void *state, unsigned step)
{
    const struct drawn *drawn = state;
    (void)step;
    const struct choice choices[] = {
        {12, draw_start},   {4, draw_crash}, {12, draw_run},
        {5, draw_client},   {3, draw_cut},   {drawn->has_wipes ? 3 : 1, draw_disk},
        {1, draw_relapse},  {1, draw_drill}, {1, draw_mistake},
        {2, draw_disaster},
    };
    choose(rng, line, state, choices, ARRAY_LEN(choices));
}

static const struct generator generator = {
    .name = "founding",
    .backend = &backend_founding,
    .cluster = draw_cluster,
    .command = draw_command,
    .state_bytes = sizeof(struct drawn),
    .steps_min = 5,
    .steps_max = 40,
    .converge_ticks = 600,
    .menu = "start crash wipe aside return restore backup mistake copy relapse cut heal run send read BEGUN GROWN "
            "DISPUTED RESTORED IN_PARTS WRONG_PARTS REPLACED",
};

int main(int argc, char **argv)
{
    return simulate_main(&generator, argc, argv);
}
