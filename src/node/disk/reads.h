/* SPDX-License-Identifier: Apache-2.0 */
/* Prefetches rows (../README.md, "How rows are prefetched"). Private to the module. Thread: loop. */
#ifndef NODE_READS_H
#define NODE_READS_H

#include "base/blob.h"
#include "base/why.h"
#include "node/disk/background.h"
#include "node/state/group.h"

struct prefetch; /* the reads for one command or call */
/* A function that makes the reads which some work will need, only to fill the caches. It ignores their results and
 * errors, which the work meets again. Thread: loop or background */
typedef void reads_function(struct node *node, slot_id slot, uint64_t arg);

void reads_new(struct node *node);
/* Call it after background_free. All prefetches of reads_check and reads_fetch must be released. */
void reads_free(struct node *node);
void reads_turn(struct node *node); /* continues the prefetches; call disk_hand_over afterwards */
bool reads_are_idle(const struct node *node);

/* Reports a new log entry. If lookups have recently needed the disk, prefetches the entry's rows while it is
 * replicated. Deletes and edits are left out. */
void reads_for_new_entry(struct group *group, raft_index index, struct blob *command);
/* Prefetches the rows of the group's parked entries. Calls disk_resume when the first entry's rows are read. */
void reads_for_parked(struct group *group);

/* Checks that the rows that a command needs are not damaged.
 *
 * Returns NULL if the result is known at once; *ret_err and why then have it. Otherwise returns a prefetch, and
 * prefetch_result gives the result later. The caller owns the prefetch until prefetch_release.
 * Errors: ERR_CORRUPT       a row is damaged
 *         ERR_DISK_FAILED   the node will stop */
struct prefetch *reads_check(struct group *group, struct blob *command, enum err *ret_err, struct why *why);
/* Prefetches the rows that the function `read` looks up, so that the loop can then read them without blocking. arg is
 * passed on to `read`.
 *
 * First calls `read` without blocking, and returns NULL if its rows are in memory. Otherwise a read thread calls it
 * again, and the caller owns the returned prefetch until prefetch_release. */
struct prefetch *reads_fetch(struct group *group, reads_function *read, uint64_t arg);
/* Removes from a command the payloads that must not reach the Raft log, such as those of blocked users. Deciding that
 * takes rows of the store, and this function never waits for the disk:
 * - If the rows are in memory, it returns NULL. *ret is a copy of the command without those payloads, which the caller
 *   owns, or NULL if there is nothing to remove.
 * - Otherwise it returns a prefetch that reads the rows, and *ret is NULL. The caller must try again when the prefetch
 *   has ended, and owns the prefetch until prefetch_release. */
struct prefetch *reads_withhold(struct group *group, struct blob *command, struct blob **ret);
/* Returns the result of a prefetch.
 * Errors: ERR_WOULD_WAIT (the prefetch has not ended), and those of reads_check */
MUST_USE enum err prefetch_result(const struct prefetch *prefetch, struct why *why);
/* Gives up the caller's hold on a prefetch, and cancels its queued reads. NULL is allowed. */
void prefetch_release(struct prefetch *prefetch);

/* State of reads_are_ready, for periodic work of the loop that reads rows of a slot. The owner zeroes it, and frees it
 * after background_free. */
struct reads_gate {
    struct node_background_task task;
    slot_id slot;
    uint64_t arg;
    reads_function *read;
    uint32_t rounds; /* prefetches since reads_are_ready last returned true */
    bool is_reading;
};
/* Returns true if the work can be done now: the rows that `read` needs are in memory, or were prefetched
 * NODE_PREFETCH_ROUNDS times. Otherwise starts a prefetch and returns false; ask again later. */
bool reads_are_ready(struct reads_gate *gate, struct group *group, reads_function *read, uint64_t arg);

#endif
