/* SPDX-License-Identifier: Apache-2.0 */
/* Shared by the simulators: a generator draws commands from a seed and runs them. A failing run is kept as
 * a scenario and shortened. */
#ifndef SIM_SIMULATE_H
#define SIM_SIMULATE_H

#include "base/buf.h"
#include "base/rng.h"
#include "language.h"

struct generator {
    const char *name;
    const struct backend *backend;
    /* Appends the `cluster` line, with a newline. */
    void (*cluster)(struct rng *rng, struct buf *line, void *state);
    /* Appends one command line, with a newline. step counts from 0. */
    void (*command)(struct rng *rng, struct buf *line, void *state, unsigned step);
    size_t state_bytes; /* zeroed before each seed */
    unsigned steps_min, steps_max;
    unsigned converge_ticks;
    /* Appends the last commands, before all faults end. May be NULL. */
    void (*last)(struct rng *rng, struct buf *line, void *state);
    /* Commands and events, separated by blanks. Each must occur in at least one of a thousand seeds. */
    const char *menu;
};

/* main() of a simulator: [--seed S] [--count N] [--seconds S] [--out DIR] [--cluster OPTIONS,
 * appended to each cluster line] [--print] [--first: stops at the first seed that fails, and
 * only prints it]. Prints the seeds, the number of seeds in which each event occurred, then "N
 * passed, N failed". With 1000 seeds or more, an event of the menu that never occurred is a
 * failure too. */
int simulate_main(const struct generator *generator, int argc, char **argv);

/* A function that appends a line, with its weight in the random choice. */
struct choice {
    unsigned weight;
    void (*draw)(struct rng *rng, struct buf *line, void *state);
};
void choose(struct rng *rng, struct buf *line, void *state, const struct choice *choices, size_t count);

#endif
