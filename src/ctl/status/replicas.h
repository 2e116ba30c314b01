/* SPDX-License-Identifier: Apache-2.0 */
/* Private to this directory: the replicas of all slots, as the reply to /v1/slots describes them.
 * Thread: main. */
#ifndef CTL_REPLICAS_H
#define CTL_REPLICAS_H

#include "ctl/common/command.h"

struct ctl_replica {
    bool is_known;     /* whether match_index and applied_index are known; if not, they are 0 */
    bool is_lag_known; /* likewise */
    uint64_t slot, node;
    uint64_t match_index, applied_index; /* the last log entry that the replica has stored, and that it has applied */
    uint64_t lag;                        /* in log entries */
    /* The progress of an install on this replica. All are 0 if none runs. */
    uint64_t transfer_bytes, transfer_total_bytes, eta_ms;
    const char *role, *state, *consistency_check_result; /* borrowed from the reply to /v1/slots */
};

/* Calls on_replica for every replica in `slots`, the reply to /v1/slots. For a slot without a leader, it is called
 * once, with the state "leaderless". For a slot whose leader did not answer, it is called only for the leader, with
 * the state "unseen". */
void ctl_each_replica(const json_t *slots, void (*on_replica)(const struct ctl_replica *replica, void *arg), void *arg);
/* True if the replica is in the state "replicate" and lags by at most max_lag entries. */
bool ctl_replica_is_current(const struct ctl_replica *replica, uint64_t max_lag);
json_t *ctl_replica_json(const struct ctl_replica *replica); /* the caller frees the result */
/* Appends the progress of a transfer to the replica: "45 % of 1.2 GiB (540.0 MiB), 12 s left", or "-" if none runs. */
void ctl_append_transfer(const struct ctl_replica *replica, struct buf *out);

#endif
