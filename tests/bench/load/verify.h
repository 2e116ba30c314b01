/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: compares the stored messages with the journal of a run (journal.h). */
#ifndef LOAD_VERIFY_H
#define LOAD_VERIFY_H

#include "load/journal.h"
#include "load/options.h"

struct verify_result {
    uint64_t channels, acknowledged, found, deleted, unknown, unknown_stored, foreign;
    /* counts of errors, by the rule that was broken (see verify.c) */
    uint64_t lost, stored_twice, wrong_payload, wrong_place, undeleted, refused_stored, disordered, unexplained_holes,
        unrecorded;
};

/* Reads every channel of the journal, and compares it with the journal. Reads are linearizable; with is_local, the
 * replica of each target is read instead, and gets time to catch up. `strict` means that the journal is complete, so
 * a message that it does not list is a violation. Prints the first violations on stderr, and counts all in
 * *ret_result.
 * Errors: ERR_IO and others if a channel cannot be read. */
MUST_USE enum err verify_run(const struct bench_options *options, const char *path, struct journal *journal,
                             bool strict, bool is_local, struct verify_result *ret_result, struct why *why);
uint64_t verify_faults(const struct verify_result *result);

#endif
