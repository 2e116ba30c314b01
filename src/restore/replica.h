/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/restore: the replica of a slot in the data directory of a stopped node. Not thread-safe. */
#ifndef RESTORE_REPLICA_H
#define RESTORE_REPLICA_H

#include "restore/restore.h"

struct replica {
    const struct restore_source *source; /* borrowed; NULL: no data directory has a usable replica of the slot */
    uint32_t slot;
    /* The last entry that the rows reflect, the last entry known to be committed, and the last readable entry of the
     * log. applied <= committed <= last. */
    struct raft_pos applied, committed, last;
    uint64_t known_ms; /* the log has every write that was acknowledged before this time; 0: unknown */
    bool has_lost_log; /* the node had acknowledged entries after `last` */
    /* The end of a log that cannot be applied, because the disk has lost the rows between `applied` and its beginning.
     * Otherwise 0. */
    struct raft_pos unusable_end;
};

/* Whether a log that ends at `a` is more up to date than one that ends at `b` (Raft thesis, section 3.6.1). */
static inline bool pos_is_newer(struct raft_pos a, struct raft_pos b)
{
    return a.term != b.term ? a.term > b.term : a.index > b.index;
}

/* A callback that receives the rows of a slot, in the pieces that msg_backup_next returns. */
typedef enum err rows_taker(void *arg, struct bytes rows, struct why *why);

/* Examines the replica of `slot` in the data directory `source`, and describes in *ret how recent it is. The restore
 * uses this to choose the newest replica. If the directory has no data of the slot, returns OK with ret->source NULL.
 * Errors: as the reads of store.h; ERR_CORRUPT also if the replica is quarantined, or an install is unfinished.
 * ret->last is set even after an error, so that the caller can tell whether the unusable replica was the newest one. */
MUST_USE enum err replica_survey(const struct restore_source *source, uint32_t slot, struct replica *ret,
                                 struct why *why);
/* Calls `take` with the rows that the replica has once its log is applied up to `through`, and checks them against
 * their digest. scratch is needed only if `through` is above replica->applied.index. *ret_counts gets the numbers
 * of messages and channels, and the hash of the rows. Errors: those of take, msg_apply and msg_backup_next. */
MUST_USE enum err replica_read(const struct replica *replica, uint64_t through, const struct restore_stores *scratch,
                               rows_taker *take, void *arg, struct backup_counts *ret_counts, struct why *why);

#endif
