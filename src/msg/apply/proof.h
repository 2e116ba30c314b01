/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and removes the rows of proofs (proof.c). For use inside src/msg. Thread: any, with a batch of its own. */
#ifndef MSG_APPLY_PROOF_H
#define MSG_APPLY_PROOF_H

#include "store/proofs.h"

/* Finds the first proof of this scope that covers log_index.
 * Errors: ERR_NOT_FOUND, and those of store_visit_proofs */
MUST_USE enum err proofs_find(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                              enum purge_scope scope, uint64_t log_index, struct row_proof *ret);
/* When the records of deletes and of ended delete jobs expire up to the log index `floor`, this function removes the
 * proofs up to `floor` too. But some jobs do not expire, such as a job that still blocks a user, and their status needs
 * a proof. A proof covers all earlier deletes, so the last proof up to `floor` is kept in each scope.
 *
 * Adds the removals to `batch`. Sets *ret_removed_hash to the sum of the hashes of the removed rows, which the caller
 * subtracts from the digest. If batch is NULL, the rows are only read, to check them for damage.
 * Errors: those of store_visit_proofs */
MUST_USE enum err proofs_remove_old(struct store *store, struct store_batch *batch, uint32_t slot, uint64_t floor,
                                    struct hash128 *ret_removed_hash, struct why *why);
/* Lowers *floor until it passes at most WORK_FLOOR_PROOFS proofs of each scope after old_floor.
 * Errors: those of store_visit_proofs */
MUST_USE enum err proofs_limit_floor(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                     uint64_t old_floor, uint64_t *floor);

#endif
