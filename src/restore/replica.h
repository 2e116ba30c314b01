/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/restore: the replica of a slot in the data directory of a stopped node. Thread: one. */
#ifndef RESTORE_REPLICA_H
#define RESTORE_REPLICA_H

#include "restore/restore.h"

struct replica {
    const struct restore_source *source; /* borrowed; NULL: no directory has the whole slot */
    uint32_t slot;
    /* Its rows, the last entry that it knows to be committed, and its last entry that can be read. Each is at least the
     * one before. */
    struct raft_pos applied, committed, last;
    uint64_t known_ms; /* its log has every write that was acknowledged before this time; 0: it cannot tell */
    bool has_lost_log; /* it has acknowledged entries after `last` */
};

/* Whether a log that ends at `a` is more up to date than one that ends at `b` (Raft thesis, section 3.6.1). */
static inline bool pos_is_newer(struct raft_pos a, struct raft_pos b)
{
    return a.term != b.term ? a.term > b.term : a.index > b.index;
}

/* Gets rows of a slot as msg_snapshot_next returns them. */
typedef enum err rows_taker(void *arg, struct bytes rows, struct why *why);

/* Describes the replica of a slot. Errors: as the reads of store.h */
MUST_USE enum err replica_survey(const struct restore_source *source, uint32_t slot, struct replica *ret,
                                 struct why *why);
/* Passes on the rows that the replica has once its log is applied up to `through`, and checks them against their digest.
 * scratch is needed only if `through` is above replica->applied. Errors: those of take, msg_apply and msg_snapshot_next */
MUST_USE enum err replica_read(const struct replica *replica, uint64_t through, const struct restore_stores *scratch,
                               rows_taker *take, void *arg, struct why *why);

#endif
