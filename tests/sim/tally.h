/* SPDX-License-Identifier: Apache-2.0 */
/* Counts in how many runs each event happened: a command that had an effect, or an event of the
 * back end. This shows faults that are on the menu but never occur. */
#ifndef SIM_TALLY_H
#define SIM_TALLY_H

#include <stdint.h>

enum { TALLY_MAX = 192, TALLY_NAME_MAX = 24 };

struct tally {
    struct {
        char name[TALLY_NAME_MAX];
        uint64_t times;
    } items[TALLY_MAX];
    unsigned count;
};

/* Aborts if there are more than TALLY_MAX names. */
void tally_add(struct tally *tally, const char *name, uint64_t times);
/* Adds a run: each event counts once. */
void tally_add_run(struct tally *tally, const struct tally *run);
uint64_t tally_get(const struct tally *tally, const char *name); /* 0: never */
void tally_print(const struct tally *tally);                     /* to stdout, a few lines */

#endif
