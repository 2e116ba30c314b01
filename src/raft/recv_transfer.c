/* SPDX-License-Identifier: Apache-2.0 */
/* The receiver's side of a transfer of leadership (transfer.c). With TAKE_OVER the leader asks this node to start an
 * election at once, without a pre-vote. */
#include "raft/internal.h"

/* Starts the election, if the request comes from this node's leader and this node may campaign. */
enum err recv_take_over(struct raft *raft, const struct raft_packet *packet)
{
    if (raft->role != RAFT_FOLLOWER || raft->leader != packet->from || !election_is_fit(raft))
        return ERR_IGNORED;
    election_start(raft, /* pre */ false, /* transfer */ true);
    return OK;
}
