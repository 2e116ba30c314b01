/* SPDX-License-Identifier: Apache-2.0 */
/* Majorities of the voters. A joint configuration needs one of the old and one of the new voters (thesis 4.3). */
#ifndef RAFT_QUORUM_H
#define RAFT_QUORUM_H

#include "raft/types.h"

enum quorum_vote { QUORUM_PENDING, QUORUM_WON, QUORUM_LOST };

/* Callbacks that return the index of a voter (0: unknown), or its vote (1: yes, -1: no, 0: unknown). */
typedef uint64_t quorum_index_of(const void *arg, node_id voter);
typedef int quorum_ballot_of(const void *arg, node_id voter);

/* Highest index that a majority has reached. An empty list gives UINT64_MAX, so that it does not limit the index of a
 * joint configuration. */
uint64_t quorum_majority_index(const node_id *voters, uint8_t count, quorum_index_of *index_of, const void *arg);
enum quorum_vote quorum_majority_vote(const node_id *voters, uint8_t count, quorum_ballot_of *ballot_of,
                                      const void *arg);
/* The same two computations for a whole configuration, which may be joint. Without voters they return 0 and
 * QUORUM_PENDING. */
uint64_t quorum_index(const struct raft_config *config, quorum_index_of *index_of, const void *arg);
enum quorum_vote quorum_vote(const struct raft_config *config, quorum_ballot_of *ballot_of, const void *arg);

#endif
