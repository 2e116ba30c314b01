/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and removes the rows of proofs (proof.c). For use inside src/msg. Thread: any, with a batch of its own. */
#ifndef MSG_APPLY_PROOF_H
#define MSG_APPLY_PROOF_H

#include "store/proofs.h"

/* Finds the first proof of this scope that covers log_index.
 * Errors: ERR_NOT_FOUND, and those of store_visit_proofs */
MUST_USE enum err proofs_find(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                              enum purge_scope scope, uint64_t log_index, struct row_proof *ret);
/* Adds to the batch the removal of the proofs that were recorded up to the log index `floor`, except the last of
 * each scope. That one still covers the jobs that stay below the floor because they block a user. With batch NULL,
 * only reads the rows. Sets *ret_gone to the sum of their hashes. Errors: those of store_visit_proofs */
MUST_USE enum err proofs_remove_old(struct store *store, struct store_batch *batch, uint32_t slot, uint64_t floor,
                                    struct hash128 *ret_gone, struct why *why);

#endif
