/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the text of a scenario with its back end. Used by the scenario runner and the simulators. */
#ifndef SIM_SCENARIO_H
#define SIM_SCENARIO_H

#include <stdio.h>

#include "base/buf.h"
#include "tally.h"

struct scenario_result {
    bool ok;
    char name[128];
    unsigned line;  /* line number of the failure */
    char text[256]; /* text of that line */
    char error[600];
    char invariant[16];    /* "V7", "I12" ...: the first word of the error, if it names an
                            * invariant */
    struct buf transcript; /* owned */
    struct tally tally;    /* commands that had an effect, and events of the back end */
};

/* Runs a text and adds `converge` if it has none. Always fills *ret. The transcript costs a
 * fifth of the time and is created only if wanted. */
void scenario_run(const char *name, const char *text, bool wants_transcript, struct scenario_result *ret);
/* Prints the failure and the last 50 events. */
void scenario_report(const struct scenario_result *result, FILE *out);
void scenario_result_done(struct scenario_result *result);

#endif
