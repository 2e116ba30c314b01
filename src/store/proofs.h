/* SPDX-License-Identifier: Apache-2.0 */
/* The rows that say when all nodes had purged a slot's deletes (struct row_proof). They are replicated, so every
 * replica gives the same time for a delete. Thread: as store.h. */
#ifndef STORE_PROOFS_H
#define STORE_PROOFS_H

#include "store/store.h"

void store_put_proof(struct store_batch *batch, uint32_t slot, const struct row_proof *row);
void store_remove_proof(struct store_batch *batch, uint32_t slot, const struct row_proof *row);

typedef bool store_proof_visitor(void *arg, const struct row_proof *row); /* returns false to stop */
/* Finds the proofs of this scope which show that the delete at log_index has been purged. Calls visit for each, oldest
 * first, until it returns false.
 * Errors: ERR_CORRUPT, ERR_DISK_FAILED, ERR_WOULD_WAIT */
MUST_USE enum err store_visit_proofs(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                     enum purge_scope scope, uint64_t log_index, store_proof_visitor *visit, void *arg);

#endif
