/* SPDX-License-Identifier: Apache-2.0 */
/* Brings the rows that a command needs into memory before it is applied, so that the loop and the disk thread do not
 * wait for tables. It changes only caches: a command has the same effect with and without it. Private to the module.
 * Thread: loop. */
#ifndef NODE_READS_H
#define NODE_READS_H

#include "base/blob.h"
#include "base/why.h"
#include "node/engine/background.h"
#include "node/engine/group.h"

struct look; /* the lookups of one command or call that have not ended */
/* Makes the reads of some work, and ignores their results. Thread: loop or background */
typedef void reads_function(struct node *node, slot_id slot, uint64_t arg);

void reads_new(struct node *node);
void reads_free(struct node *node); /* after background_free. All looks of reads_check must be released */
void reads_turn(struct node *node); /* continues the looks; then call disk_hand_over */
bool reads_are_idle(const struct node *node);

/* An entry was added to the log. If reads are slow at present, its rows are read while it is replicated. */
void reads_expect(struct group *group, raft_index index, struct blob *command);
/* The group has parked entries (disk.h). Reads their rows, and calls disk_resume when those of the first one are read. */
void reads_for_parked(struct group *group);

/* Finds out whether the rows of a command can be read. Returns NULL if that is known at once: *ret_err and why have the
 * result. Otherwise the caller owns the look until look_release.
 * Errors: ERR_CORRUPT, ERR_DISK_FAILED  the node ends */
struct look *reads_check(struct group *group, struct blob *command, enum err *ret_err, struct why *why);
/* Returns NULL if all that `read` reads is in memory. Otherwise a read thread calls it, and the caller owns the look. */
struct look *reads_fetch(struct group *group, reads_function *read, uint64_t arg);
/* Errors: ERR_WOULD_WAIT  it has not ended; as reads_check */
MUST_USE enum err look_result(const struct look *look, struct why *why);
void look_release(struct look *look); /* cancels the reads that have not begun. NULL is allowed */

/* For periodic work of the loop that reads rows of a slot. The owner zeroes it, and frees it after background_free. */
struct reads_gate {
    struct node_background_job job;
    slot_id slot;
    uint64_t arg;
    reads_function *read;
    uint32_t rounds; /* of a read thread, since the work was last done */
    bool is_reading;
};
/* Whether the work can be done now: its rows are in memory, or a read thread has read them NODE_LOOK_ROUNDS times.
 * Otherwise a read thread reads them; ask again later. */
bool reads_pass(struct reads_gate *gate, struct group *group, reads_function *read, uint64_t arg);

#endif
