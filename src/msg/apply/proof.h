/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and removes the rows of proofs (proof.c). For use inside src/msg. Thread: any, with a batch of its own. */
#ifndef MSG_APPLY_PROOF_H
#define MSG_APPLY_PROOF_H

#include "store/proofs.h"

/* Finds the first proof of this scope that covers log_index.
 * Errors: ERR_NOT_FOUND, and those of store_visit_proofs */
MUST_USE enum err proofs_find(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                              enum purge_scope scope, uint64_t log_index, struct row_proof *ret);
/* Removes old proofs when the floor rises: those that were recorded up to the log index `floor`. The last of them in
 * each scope stays, because it may still be asked for: a delete job that bans a user from sending is kept however old
 * it is, and takes the time of its purge from a proof.
 *
 * Adds the removals to `batch`, and sets *ret_removed_hash to the sum of the hashes of the removed rows. Pass batch
 * NULL to only read the rows, which finds damage before a command is logged.
 * Errors: those of store_visit_proofs */
MUST_USE enum err proofs_remove_old(struct store *store, struct store_batch *batch, uint32_t slot, uint64_t floor,
                                    struct hash128 *ret_removed_hash, struct why *why);

#endif
